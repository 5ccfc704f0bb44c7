use proptest::prelude::*;

use super::*;

fn version(time: u64, coordinator: u32, counter: u32) -> Version {
    Version { time: Time(time), coordinator: NodeId(coordinator), counter }
}

#[test]
fn follows_advancing_physical_time() {
    let mut clock = HybridClock::new(NodeId(4));
    assert_eq!(clock.next(Time(10)), version(10, 4, 0));
    assert_eq!(clock.next(Time(12)), version(12, 4, 0));
}

#[test]
fn counter_increments_while_time_stalls() {
    let mut clock = HybridClock::new(NodeId(4));
    assert_eq!(clock.next(Time(10)), version(10, 4, 0));
    assert_eq!(clock.next(Time(10)), version(10, 4, 1));
    assert_eq!(clock.next(Time(3)), version(10, 4, 2));
}

#[test]
fn lower_coordinator_needs_no_time_bump() {
    let mut clock = HybridClock::new(NodeId(4));
    clock.observe(Time(0), version(10, 3, 9));
    assert_eq!(clock.next(Time(10)), version(10, 4, 0));
}

#[test]
fn ignores_versions_beyond_max_ahead() {
    let mut clock = HybridClock::new(NodeId(4));
    clock.observe(Time(10), version(11 + MAX_AHEAD.as_micros(), 3, 0));
    assert_eq!(clock.next(Time(10)), version(10, 4, 0));
    clock.observe(Time(10), version(10 + MAX_AHEAD.as_micros(), 3, 0));
    assert_eq!(clock.next(Time(10)), version(10 + MAX_AHEAD.as_micros(), 4, 0));
}

#[test]
fn higher_coordinator_bumps_time() {
    let mut clock = HybridClock::new(NodeId(4));
    clock.observe(Time(0), version(10, 5, 9));
    assert_eq!(clock.next(Time(10)), version(11, 4, 0));
}

#[test]
fn counter_overflow_bumps_time() {
    let mut clock = HybridClock::new(NodeId(4));
    clock.observe(Time(0), version(10, 4, u32::MAX));
    assert_eq!(clock.next(Time(10)), version(11, 4, 0));
}

#[test]
fn first_version_is_above_zero() {
    assert!(HybridClock::new(NodeId(0)).next(Time(0)) > Version::ZERO);
}

#[test]
fn older_version_is_ignored() {
    let mut clock = HybridClock::new(NodeId(4));
    clock.next(Time(10));
    clock.observe(Time(0), version(9, 9, 9));
    assert_eq!(clock.next(Time(10)), version(10, 4, 1));
}

/// Small ranges, so that times, coordinators and full counters collide.
fn any_version() -> impl Strategy<Value = Version> {
    (0..6u64, 0..4u32, prop_oneof![0..3u32, Just(u32::MAX)])
        .prop_map(|(time, node, counter)| version(time, node, counter))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn versions_increase_strictly(
        me in 0..4u32,
        events in prop::collection::vec((prop::option::of(any_version()), 0..6u64), 1..60),
    ) {
        let mut clock = HybridClock::new(NodeId(me));
        let mut highest = Version::ZERO;
        for (seen, now) in events {
            if let Some(seen) = seen {
                clock.observe(Time(0), seen);
                highest = highest.max(seen);
            }
            let given = clock.next(Time(now));
            prop_assert!(given > highest, "{given} is not above {highest}");
            prop_assert_eq!(given.coordinator, NodeId(me));
            prop_assert!(given.time >= Time(now), "runs behind physical time");
            // The clock stays within a microsecond of physical time or the highest version seen.
            prop_assert!(given.time <= Time(now).max(highest.time + Duration::from_micros(1)));
            highest = given;
        }
    }
}

#[test]
fn restart_never_reuses_version() {
    let mut clock = HybridClock::new(NodeId(4));
    let known = clock.next(Time(9));
    let mut lost = vec![clock.next(Time(9)), clock.next(Time(10))];
    for salt in [1, 2, u32::MAX] {
        let mut again = HybridClock::new(NodeId(4));
        again.observe(Time(0), known);
        again.restart(salt);
        let given = [again.next(Time(3)), again.next(Time(3)), again.next(Time(10))];
        assert!(known < given[0], "{given:?}");
        assert!(given.is_sorted(), "{given:?}");
        assert!(given.iter().all(|version| !lost.contains(version)), "{given:?} {lost:?}");
        lost.push(given[0]);
    }
}

/// A restarted clock may see its own earlier version late, because it ignores a future version in
/// the WAL.
#[test]
fn two_runs_that_meet_an_own_version_late_issue_different_versions() {
    let [first, second] = [1, 2].map(|salt| {
        let mut clock = HybridClock::new(NodeId(4));
        clock.restart(salt);
        clock.observe(Time(3), version(10, 4, 7));
        clock.next(Time(3))
    });

    assert_ne!(first, second);
}

const HOUR: u64 = 3_600_000_000;

#[test]
fn step_back_repeats_no_version() {
    let mut clock = HybridClock::new(NodeId(4));
    let earlier = [clock.next(Time(10)), clock.next(Time(HOUR))];
    let again = [clock.next(Time(10)), clock.next(Time(HOUR))];
    assert_eq!(again.map(|version| version.time), [Time(10), Time(HOUR)]);
    assert!(again.iter().all(|version| !earlier.contains(version)), "{again:?}");
}

#[test]
fn step_back_repeats_no_skipped_counter() {
    let mut clock = HybridClock::new(NodeId(4));
    clock.restart(9);
    clock.observe(Time(HOUR - 1), version(HOUR, 4, 7));
    let earlier = clock.next(Time(HOUR - 1));
    clock.next(Time(10));
    assert_ne!(clock.next(Time(HOUR)), earlier);
}

#[test]
fn clock_does_not_follow_future_version() {
    let (mut clock, future) = (HybridClock::new(NodeId(4)), version(HOUR, 9, 9));
    let above = [clock.next_above(Time(10), future), clock.next_above(Time(10), future)];
    assert!(future < above[0], "{above:?}");
    assert!(above[0] < above[1], "{above:?}");
    assert_eq!(clock.next(Time(10)), version(10, 4, 0));

    clock.observe(Time(HOUR), above[0]);
    assert_ne!(clock.next(Time(HOUR)), above[1]);
}

#[test]
fn known_future_disables_skew_allowance() {
    let mut clock = HybridClock::new(NodeId(4));
    clock.observe_time(Time(0), Time::after_start(MAX_AHEAD));
    assert_eq!((clock.future(), clock.horizon(Time(0))), (None, Time::after_start(MAX_AHEAD)));

    clock.observe(Time(0), version(HOUR, 9, 9));
    assert_eq!((clock.future(), clock.horizon(Time(HOUR - 1))), (Some(Time(HOUR)), Time(HOUR - 1)));

    clock.observe(Time(HOUR), Version::ZERO);
    assert_eq!((clock.future(), clock.horizon(Time(HOUR))), (None, Time(HOUR) + MAX_AHEAD));
}

/// A clear relies on `newest`, and would otherwise miss the version.
#[test]
fn newest_outlives_a_clock_that_passes_it_and_returns() {
    let at = |seconds| Time::after_start(Duration::from_secs(seconds));
    let ahead = Version { time: at(100), ..Version::ZERO };
    let mut clock = HybridClock::new(NodeId(1));
    clock.observe(at(1), ahead);
    clock.observe(at(200), Version::ZERO);
    clock.next(at(2));

    assert_eq!(clock.newest(), ahead);
}

/// A clock that stands still, or that follows a peer, repeats its timestamps in each run. With a
/// hundred versions in a run, a salt of 16 bits would fail in one pair of runs in 300.
#[test]
fn runs_whose_salts_share_the_low_bits_repeat_no_version() {
    let (peer, future) = (version(10, 9, 0), version(HOUR, 9, 0));
    let mut issued = std::collections::BTreeSet::new();
    for salt in [0x0100_0007, 0x0200_0007, 0x3300_0008] {
        let mut clock = HybridClock::new(NodeId(4));
        clock.restart(salt);
        for round in 0..100 {
            if round == 50 {
                clock.observe(Time(0), peer);
            }
            assert!(issued.insert(clock.next(Time(0))), "salt {salt}");
            assert!(issued.insert(clock.next_above(Time(0), future)), "salt {salt}");
        }
    }
}
