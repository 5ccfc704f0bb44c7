use super::*;

const DEFAULT: fn() -> MembershipOptions = MembershipOptions::default;

#[test]
fn default_bounds_match_readme() {
    let options = DEFAULT();
    assert_eq!(options.conviction(), Duration::from_micros(1_842_068));
    assert_eq!(options.dissemination(1), Duration::from_millis(200));
    assert_eq!(options.dissemination(100), Duration::from_millis(900));
    assert_eq!(options.detection_bound(2), Duration::from_micros(3_742_068));
    assert_eq!(options.detection_bound(100), Duration::from_micros(4_342_068));
    assert_eq!(options.healing_bound(100), Duration::from_secs(5));
}

#[test]
fn bounds_follow_options() {
    let slow = MembershipOptions { interval: Duration::from_millis(200), ..DEFAULT() };
    assert_eq!(slow.dissemination(100), Duration::from_millis(1_800));

    let patient = MembershipOptions { suspicion: Duration::SECOND, ..DEFAULT() };
    assert_eq!(
        patient.detection_bound(2) - DEFAULT().detection_bound(2),
        Duration::from_millis(400)
    );
}

/// Otherwise no suspect could refute in time, or an isolated observer would accuse everybody.
#[test]
fn default_options_are_consistent() {
    let MembershipOptions { interval, detector, suspicion, isolation, probe_one_in, forget_after } =
        DEFAULT();
    assert!(Duration::from_millis(1) <= interval);
    assert!(interval <= Duration::from_secs(60));
    assert!(suspicion >= interval * 4);
    assert!(forget_after >= suspicion);
    assert!(isolation >= interval * 2);
    assert!(isolation < DEFAULT().conviction());
    assert!(probe_one_in > 0);

    let DetectorOptions { convict_at, first_interval, least_mean, most_mean, longest_interval } =
        detector;
    assert!(convict_at.is_finite());
    assert!(convict_at > 0.0);
    assert!([interval, least_mean, first_interval, most_mean, longest_interval].is_sorted());
}
