//! Versions only rise, on every thread and whatever the machine's clock does.

use super::*;

fn version_at(time: u64, coordinator: u32, counter: u32) -> Version {
    Version { time: Time(time), coordinator: NodeId(coordinator), counter }
}

/// Versions also rise while the wall clock stands still.
#[test]
fn versions_rise_despite_clock_step_back() {
    let clock = ProcessClock::new();
    let first = clock.version_at(Time(1_000));
    let mut last = first;
    for wall in std::iter::repeat_n(1_000, 10_000).chain([500, 999, 1_000, 2_000]) {
        let next = clock.version_at(Time(wall));
        assert!(next > last, "{next} after {last} at {wall}");
        last = next;
    }
    assert_eq!(first, Version { time: Time(1_000), coordinator: COORDINATOR, counter: 0 });
    assert_eq!(last, Version { time: Time(2_000), coordinator: COORDINATOR, counter: 0 });
}

#[test]
fn next_version_exceeds_observed_versions() {
    for seen in [
        version_at(7, 0, 0),
        version_at(7, 0, 4_095),
        version_at(7, 0, 4_096),
        version_at(7, 9, 0),
        version_at(7, 9, u32::MAX),
    ] {
        let clock = ProcessClock::new();
        clock.observe(seen);
        let next = clock.version_at(Time(0));
        assert!(next > seen, "{next} after {seen}");
    }
}

#[test]
fn observing_older_version_is_noop() {
    let clock = ProcessClock::new();
    clock.observe(version_at(100, 0, 5));
    clock.observe(version_at(99, 9, 4_000));
    assert_eq!(
        clock.version_at(Time(0)),
        Version { time: Time(100), coordinator: COORDINATOR, counter: 6 }
    );
}

#[test]
fn time_never_lags_observed_version() {
    let clock = ProcessClock::new();
    let ahead = Time(wall_clock().0 + 3_600_000_000);
    clock.observe(Version { time: ahead, coordinator: NodeId(1), counter: 0 });
    assert!(clock.now() >= ahead);
    assert!(clock.version().time >= ahead);
}

#[test]
fn versions_are_unique_across_threads() {
    let clock = ProcessClock::new();
    let mut all: Vec<Version> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..4)
            .map(|_| scope.spawn(|| (0..5_000).map(|_| clock.version()).collect::<Vec<_>>()))
            .collect();
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    });
    all.sort();
    all.dedup();
    assert_eq!(all.len(), 20_000);
}

#[test]
fn time_advances_after_step_back() {
    let (clock, second, hour) = (ProcessClock::new(), Duration::SECOND, Duration::from_secs(3_600));
    let before = wall_clock() + hour;
    assert_eq!(clock.now_at(before, || second), before);
    let set_back = before - hour + second;
    assert_eq!(clock.now_at(set_back, || second + second), before + second);
}

/// A thread sleeps for a second after it has read the monotonic clock, and another thread writes
/// meanwhile.
#[test]
fn descheduled_thread_does_not_skew_clock() {
    let (clock, second) = (ProcessClock::new(), Duration::SECOND);
    let start = Time(clock.started.load(Ordering::Relaxed));
    clock.now_at(start, || {
        clock.version_at(start + second);
        Duration::ZERO
    });
    assert_eq!(clock.now_at(start + second, || second), start + second);
}

/// A store that is opened after the clock was set back finds such a version in its WAL.
#[test]
fn time_advances_from_future_version() {
    let (clock, ahead) = (ProcessClock::new(), wall_clock() + Duration::from_secs(3_600));
    clock.observe(Version { time: ahead, ..Version::ZERO });
    assert!(
        clock.now_at(wall_clock(), || clock.elapsed() + Duration::SECOND)
            >= ahead + Duration::SECOND
    );
}

#[test]
fn versions_rise_after_clock_overflow() {
    let clock = ProcessClock::new();
    let versions: Vec<Version> = (0..10_000).map(|_| clock.version_at(Time::NEVER)).collect();
    assert!(versions.is_sorted_by(|one, next| one < next));
    assert!(clock.now_at(Time::NEVER, || Duration::SECOND) < Time(TIME_MAX));
}
