use proptest::prelude::*;

use super::*;

const OPTIONS: DetectorOptions = DetectorOptions {
    convict_at: 8.0,
    first_interval: Duration::from_millis(100),
    least_mean: Duration::from_millis(1),
    most_mean: Duration::SECOND,
    longest_interval: Duration::SECOND,
};

/// The first microsecond after `last` at which `arrivals` convicts.
fn conviction(arrivals: &Arrivals, last: Time, options: &DetectorOptions) -> Duration {
    let (mut before, mut after) = (0, 10_000_000_000);
    while after - before > 1 {
        let middle = (before + after) / 2;
        let convicts =
            arrivals.phi(last + Duration::from_micros(middle), options) >= options.convict_at;
        if convicts { after = middle } else { before = middle }
    }
    Duration::from_micros(after)
}

fn regular(interval: u64, beats: u64) -> (Arrivals, Time) {
    let mut arrivals = Arrivals::new(Time(0));
    for beat in 1..=beats {
        arrivals.record(Time(beat * interval), &OPTIONS);
    }
    (arrivals, Time(beats * interval))
}

#[test]
fn convicts_after_18_42_mean_intervals() {
    for interval in [1_000, 37_000, 100_000, 900_000] {
        let (arrivals, last) = regular(interval, 200);
        let means = conviction(&arrivals, last, &OPTIONS).as_micros() as f64 / interval as f64;
        assert!((means - 18.420_68).abs() < 18.42 * 0.001, "{means} means of {interval} us");
    }
}

#[test]
fn conviction_formula_matches_phi() {
    let (arrivals, last) = regular(50_000, 100);
    let measured = conviction(&arrivals, last, &OPTIONS);
    assert!(
        measured
            .as_micros()
            .abs_diff(OPTIONS.conviction_after(Duration::from_millis(50)).as_micros())
            <= 1
    );
    assert_eq!(
        DetectorOptions::default().conviction_after(Duration::from_millis(100)),
        Duration::from_micros(1_842_068)
    );
}

#[test]
fn irregular_heartbeats_use_mean_interval() {
    let mut arrivals = Arrivals::new(Time(0));
    let mut now = Time(0);
    for beat in 0..128 {
        now += Duration::from_micros(if beat % 2 == 0 { 20_000 } else { 180_000 });
        arrivals.record(now, &OPTIONS);
    }
    let means = conviction(&arrivals, now, &OPTIONS).as_micros() as f64 / 100_000.0;

    // The last interval is a long one, and has the highest weight.
    assert!((18.42..18.42 * 1.01).contains(&means), "{means}");
}

/// An unweighted mean would hardly move after so many heartbeats.
#[test]
fn mean_adapts_to_new_rate() {
    for (old, new) in [(100_000, 200_000), (200_000, 100_000)] {
        let (mut arrivals, mut now) = regular(old, 10_000);
        for _ in 0..200 {
            now += Duration::from_micros(new);
            arrivals.record(now, &OPTIONS);
        }
        let means = conviction(&arrivals, now, &OPTIONS).as_micros() as f64 / new as f64;
        assert!((means - 18.42).abs() < 18.42 * 0.05, "{means} means of {new} us");
    }
}

#[test]
fn new_peer_uses_first_interval() {
    let arrivals = Arrivals::new(Time(5));
    let silence = conviction(&arrivals, Time(5), &OPTIONS);
    assert!(silence.as_micros().abs_diff(1_842_068) <= 1, "{silence:?}");
}

#[test]
fn burst_does_not_cause_early_conviction() {
    let mut arrivals = Arrivals::new(Time(0));
    for _ in 0..1_000 {
        arrivals.record(Time(7), &OPTIONS);
    }
    assert!(conviction(&arrivals, Time(7), &OPTIONS) >= Duration::from_micros(18_420));
}

#[test]
fn old_partition_does_not_delay_detection() {
    let (mut arrivals, last) = regular(100_000, 64);
    let healed = last + Duration::from_secs(3_600);
    arrivals.record(healed, &OPTIONS);
    let means = conviction(&arrivals, healed, &OPTIONS).as_micros() as f64 / 100_000.0;
    assert!(means < 18.42 * 1.15, "{means}");
}

/// A restarted observer hears an old heartbeat of a dead peer, and a second later the last one.
#[test]
fn late_heartbeat_delays_conviction_within_bound() {
    let options = DetectorOptions::default();
    let mut arrivals = Arrivals::new(Time(0));
    arrivals.record(Time::after_start(Duration::SECOND), &options);
    assert_eq!(
        conviction(&arrivals, Time::after_start(Duration::SECOND), &options),
        Duration::from_micros(4_605_171)
    );
}

#[test]
fn observer_pause_does_not_raise_phi() {
    let (mut arrivals, last) = regular(100_000, 64);
    let now = last + Duration::from_millis(10_050);
    arrivals.discount_pause(Duration::from_secs(10), now);
    assert!((arrivals.phi(now, &OPTIONS) - 0.5 / std::f64::consts::LN_10).abs() < 1e-9);
    arrivals.discount_pause(Duration::MAX, now);
    assert_eq!(arrivals.phi(now, &OPTIONS), 0.0);
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        ..ProptestConfig::with_cases(500)
    })]

    /// The running mean matches a weighted sum over all intervals.
    #[test]
    fn mean_matches_naive_model(
        intervals in prop::collection::vec(prop_oneof![0..300_000u64, 0..5_000_000u64], 0..300),
        silence in 0..20_000_000u64,
    ) {
        let mut arrivals = Arrivals::new(Time(0));
        let mut samples: Vec<(f64, f64)> = Vec::new();
        let mut now = Time(0);
        for interval in intervals {
            now += Duration::from_micros(interval);
            arrivals.record(now, &OPTIONS);
            if samples.len() >= 64 {
                for (weight, _) in &mut samples {
                    *weight *= 63.0 / 64.0;
                }
            }
            samples.push((1.0, interval.min(1_000_000) as f64));
        }
        let weights: f64 = samples.iter().map(|(weight, _)| weight).sum();
        let sum: f64 = samples.iter().map(|(weight, interval)| weight * interval).sum();
        let mean = if samples.is_empty() { 100_000.0 } else { (sum / weights).max(1_000.0) };
        let phi = arrivals.phi(now + Duration::from_micros(silence), &OPTIONS);
        let expected = silence as f64 / mean / std::f64::consts::LN_10;
        prop_assert!((phi - expected).abs() <= 1e-9 * expected.max(1.0), "{phi} is not {expected}");
    }

    /// Longer silence is never less suspicious, and a clock that runs back does no harm.
    #[test]
    fn phi_rises_with_silence(
        times in prop::collection::vec(0..10_000_000u64, 0..100),
        a: u32,
        b: u32,
    ) {
        let mut arrivals = Arrivals::new(Time(0));
        for time in times {
            arrivals.record(Time(time), &OPTIONS);
        }
        let (early, late) = (a.min(b), a.max(b));
        let [early, late] = [early, late].map(|time| arrivals.phi(Time(u64::from(time)), &OPTIONS));
        prop_assert!(early >= 0.0);
        prop_assert!(early <= late);
        prop_assert!(late.is_finite());
    }
}
