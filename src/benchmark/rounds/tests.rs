use super::*;

fn spread(counts: &[u64], elapsed_ms: u64) -> Option<(u64, u64)> {
    let elapsed = Duration::from_millis(elapsed_ms);
    let spread = RoundCounts(counts.to_vec()).spread(counts.iter().sum(), elapsed)?;
    Some((spread.min, spread.max))
}

#[test]
fn threads_count_into_the_same_rounds() {
    let counts = |ends: &[u64]| {
        let mut counts = RoundCounts::default();
        for end in ends {
            counts.record(Duration::from_millis(*end));
        }
        counts
    };
    let mut sum = counts(&[0, 99, 100]);
    sum.merge(&counts(&[50, 350]));
    assert_eq!(sum.0, [3, 1, 0, 1]);
}

#[test]
fn spread_spans_slowest_and_fastest_round() {
    assert_eq!(spread(&[50, 20, 70, 40], 400), Some((200, 700)));
    assert_eq!(spread(&[50, 40, 10], 300), Some((100, 500)));
}

/// The last operation of a timed run always ends after the deadline.
#[test]
fn last_round_includes_the_remainder() {
    assert_eq!(spread(&[100, 100, 1], 201), Some((1_000, 1_000)));
    assert_eq!(spread(&[100, 100, 200], 250), Some((1_000, 2_000)));
}

#[test]
fn stall_is_a_round_without_operations() {
    assert_eq!(spread(&[30, 0, 30], 300), Some((0, 300)));
    assert_eq!(spread(&[30], 400), Some((0, 300)));
}

#[test]
fn short_run_has_no_spread() {
    assert_eq!(spread(&[100, 99], 199), None);
    assert_eq!(spread(&[1], 0), None);
    assert_eq!(Spread::cell(None, 199), "(run too short)");
}

#[test]
fn failed_run_has_no_spread() {
    assert_eq!(spread(&[], 1_000), None);
    assert_eq!(Spread::cell(None, 0), "-");
}
