use super::{Claim, claims, judge, latency};
use crate::answers::distribution::TimeCounter;
use crate::answers::testing::{ask, with_context};

fn computed(source: &str) -> Vec<Claim> {
    with_context(&format!("validate {source}"), |context| claims(context).unwrap())
}

/// Returns true if the verdict is red with the figure 5 % lower, and with it 5 % higher.
fn notices_five_percent(claim: &Claim) -> bool {
    [0.95, 1.05].iter().all(|factor| {
        let findings = judge(&[Claim { ours: claim.ours * factor, ..claim.clone() }]);
        findings.has_failed && findings.tables[0].rows[0].iter().any(|cell| cell.text.starts_with("DIFFERS"))
    })
}

#[test]
fn a_figure_that_is_off_by_five_percent_is_red() {
    let claims = [computed("tail"), computed("backblaze")].concat();
    assert!(!judge(&claims).has_failed && claims.iter().all(notices_five_percent));
    assert!(judge(&[Claim { ours: f64::NAN, ..claims[0].clone() }]).has_failed);
    assert!(ask("validate nothing").is_err());
}

#[test]
#[ignore = "forty million trials: .ci/run runs it"]
fn all_figures_are_green_and_each_table_notices_five_percent() {
    let claims = computed("");
    for table in claims.chunk_by(|one, next| one.source == next.source) {
        assert!(!judge(table).has_failed && table.iter().any(notices_five_percent), "{}", table[0].source);
    }
}

#[test]
fn the_tolerance_is_three_standard_errors_and_half_a_digit() {
    for (published, standard_error, tolerance) in
        [("45.5", 1.0, 3.05), ("202", 0.0, 0.5), ("99.99 %", 0.0, 5e-5), ("7.354e-12", 0.0, 5e-16)]
    {
        let claim = Claim { published, standard_error, ..computed("tail").remove(0) };
        assert!((claim.tolerance() / tolerance - 1.0).abs() < 1e-9, "{published}");
    }
}

/// With exactly 0.1 % stale reads each step stops with P(Poisson(50) <= 50) = 0.5375: a geometric distribution.
#[test]
fn the_search_stops_at_its_first_lucky_sample() {
    let mut counter = TimeCounter::new();
    counter.add(&[0; 999]);
    counter.add(&[1_000_000]);
    let (mean, deviation) = latency::stepwise_search(&counter.distribution(), 1.0);
    assert!((mean - 0.4625 / 0.5375).abs() < 1e-3 && (deviation - 0.4625_f64.sqrt() / 0.5375).abs() < 1e-3);
}
