use super::*;

/// Otherwise `EXPIREAT` for a minute from now would delete the key at once.
#[test]
fn absolute_times_follow_a_clock_that_was_set_back() {
    let now = Time(7_200_000_000);
    assert_eq!(unix_time(now, Time(3_600_000_000)), Time(3_600_000_000));
    assert_eq!(unix_time(now, now.since(Time(3))), now);
}
