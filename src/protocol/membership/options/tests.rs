use super::*;

const DEFAULT: fn() -> MembershipOptions = MembershipOptions::default;

#[test]
fn default_bounds_match_readme() {
    let options = DEFAULT();
    assert_eq!(options.conviction(), Time(1_842_068));
    assert_eq!(options.dissemination(1), Time(200_000));
    assert_eq!(options.dissemination(100), Time(900_000));
    assert_eq!(options.detection_bound(2), Time(3_742_068));
    assert_eq!(options.detection_bound(100), Time(4_342_068));
    assert_eq!(options.healing_bound(100), Time(5_000_000));
}

#[test]
fn bounds_follow_options() {
    let slow = MembershipOptions { interval: Time(200_000), ..DEFAULT() };
    assert_eq!(slow.dissemination(100), Time(1_800_000));
    let patient = MembershipOptions { suspicion: Time(1_000_000), ..DEFAULT() };
    assert_eq!(patient.detection_bound(2).since(DEFAULT().detection_bound(2)), Time(400_000));
}

/// Otherwise no suspect could refute in time, or an isolated observer would accuse everybody.
#[test]
fn default_options_are_consistent() {
    let MembershipOptions { interval, detector, suspicion, isolation, probe_one_in, forget_after } = DEFAULT();
    assert!(Time(1_000) <= interval && interval <= Time(60 * Time::SECOND.0));
    assert!(suspicion.0 >= 4 * interval.0 && forget_after >= suspicion);
    assert!(isolation.0 >= 2 * interval.0 && isolation < DEFAULT().conviction());
    assert!(probe_one_in > 0);
    let DetectorOptions { convict_at, first_interval, least_mean, most_mean, longest_interval } = detector;
    assert!(convict_at.is_finite() && convict_at > 0.0);
    assert!([interval, least_mean, first_interval, most_mean, longest_interval, Time(u32::MAX.into())].is_sorted());
}
