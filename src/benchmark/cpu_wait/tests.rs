use super::*;

/// Returns the share of a thread that reads the clock every 10 µs, whenever it `is_running`.
fn share(is_running: impl Fn(u64) -> bool) -> f64 {
    let readings = (0..).step_by(10).filter(|us| is_running(*us));
    waiting_share(readings.map(Duration::from_micros))
}

#[test]
fn interrupts_are_not_waiting() {
    assert_eq!(share(|us| us % 1_000 < 950), 0.0);
}

#[test]
fn steady_competitor_takes_half() {
    let share = share(|us| us % 10_000 <= 5_000);
    assert!((share - 0.5).abs() < 1e-9, "{share}");
}

#[test]
fn gap_past_the_end_counts_in_full() {
    let share = share(|us| us <= 50_000 || us >= 200_000);
    assert!((share - 0.75).abs() < 1e-9, "{share}");
}

#[test]
fn one_busy_probe_warns() {
    assert_eq!(warning([]), None);
    assert_eq!(warning([0.0, 0.19, 0.03]), None);
    assert_eq!(
        warning([0.0, 0.57, 0.2]).unwrap(),
        "warning: the machine was busy (57% CPU wait), so the results may be too slow"
    );
}
