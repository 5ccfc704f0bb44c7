use std::collections::BTreeMap;

use super::*;
use crate::api::{FaultSpan, ReadReport};

const DRAWS: u64 = 100_000;

fn success() -> OpReport {
    OpReport::Read(ReadReport::default())
}

fn open_loop() -> ClientsOptions {
    ClientsOptions { duration: Duration::SECOND, ..ClientsOptions::new(Load::Rate(1_000)) }
}

/// Plays requests that all succeed. Returns the attempts of each: the number of the key, and the
/// size of a put's value.
fn play(options: ClientsOptions, requests: u64) -> Vec<Vec<(u64, Option<usize>)>> {
    let mut workload = Workload::new(options, Time(0));
    let rng = &mut Rng::from_seed(1);
    let mut played = Vec::new();
    while played.len() < requests as usize && !workload.is_over(Duration::ZERO) {
        let mut attempts = Vec::new();
        let mut next = Some((workload.begin(Duration::ZERO, rng), Duration::ZERO));
        while let Some((request, _)) = next {
            let (key, action) = workload.attempt(&request);
            attempts.push((
                key["kvsim:client:".len()..].parse().unwrap(),
                action.value().map(|value| value.len()),
            ));
            next = workload.on_answer(request, Ok(&success()), Duration::ZERO, rng);
        }
        played.push(attempts);
    }
    played
}

/// Returns the share of each number among all.
fn shares(numbers: impl Iterator<Item = u64> + Clone) -> BTreeMap<u64, f64> {
    let one = 1.0 / numbers.clone().count() as f64;
    let mut shares = BTreeMap::new();
    numbers.for_each(|number| *shares.entry(number).or_default() += one);
    shares
}

/// Allows four standard errors.
#[track_caller]
fn assert_share(found: f64, expected: f64) {
    let error = (expected * (1.0 - expected) / DRAWS as f64).sqrt();
    assert!((found - expected).abs() <= 4.0 * error + 1e-9, "{found}, not {expected}");
}

#[test]
fn zipf_matches_its_definition() {
    for (keys, zipf) in
        [(1, 0.99), (10, 0.0), (10, 0.5), (10, 1.0), (1_000, 0.99), (10, 1.5), (10, 5.0)]
    {
        let played = play(ClientsOptions { keys, zipf, ..open_loop() }, DRAWS);
        let shares = shares(played.iter().map(|attempts| attempts[0].0));
        let weight = |key: u64| ((key + 1) as f64).powf(-zipf);
        let total: f64 = (0..keys).map(weight).sum();
        for key in (0..keys.min(10)).chain([keys - 1]) {
            assert_share(shares.get(&key).copied().unwrap_or(0.0), weight(key) / total);
        }
        assert!(shares.keys().all(|key| *key < keys));
    }
}

/// The sum of all weights is the constant `ZETAN` of YCSB's `ScrambledZipfianGenerator`.
#[test]
fn ycsb_has_its_hottest_keys() {
    let played = play(
        ClientsOptions {
            keys: 1_000_000,
            ..ClientsOptions::from_preset(Load::Rate(1), Preset::YcsbC)
        },
        DRAWS,
    );
    let mut shares: Vec<f64> =
        shares(played.iter().map(|attempts| attempts[0].0)).into_values().collect();
    shares.sort_by(|a, b| b.total_cmp(a));

    for (rank, share) in (1..=4).zip(shares) {
        assert_share(share, f64::from(rank).powf(-0.99) / 26.469_028_201_783_02);
    }
}

/// Compares with the files of YCSB, if `KVSIM_TEST_DATA` has them, and else with the table in its
/// paper.
#[test]
fn ycsb_mixes_match_its_files() {
    let in_paper = [
        (Preset::YcsbA, "readproportion=0.5 updateproportion=0.5 requestdistribution=zipfian"),
        (Preset::YcsbB, "readproportion=0.95 updateproportion=0.05 requestdistribution=zipfian"),
        (Preset::YcsbC, "readproportion=1 requestdistribution=zipfian"),
        (Preset::YcsbD, "readproportion=0.95 insertproportion=0.05 requestdistribution=latest"),
        (
            Preset::YcsbF,
            "readproportion=0.5 readmodifywriteproportion=0.5 requestdistribution=zipfian",
        ),
    ];

    for (ycsb, mix) in in_paper {
        let text = match std::env::var("KVSIM_TEST_DATA") {
            Ok(data) => ["workload_template", &ycsb.name().replace("ycsb-", "workload")]
                .map(|name| std::fs::read_to_string(format!("{data}/ycsb/{name}")).unwrap())
                .join("\n"),
            Err(_) => {
                format!("recordcount=1000 fieldcount=10 fieldlength=100 {mix}").replace(' ', "\n")
            }
        };
        // A workload's own lines come later, and replace those of the template.
        let properties: BTreeMap<&str, &str> =
            text.lines().filter_map(|line| line.trim().split_once('=')).collect();
        let number = |name| properties.get(name).map_or(0.0, |text| text.parse::<f64>().unwrap());

        let options = ClientsOptions::from_preset(Load::Rate(1), ycsb);
        assert_eq!(options.keys as f64, number("recordcount"));
        let size = Some((number("fieldcount") * number("fieldlength")) as usize);
        let mut newest = options.keys - 1;
        let mut kinds = Vec::new();
        let mut reads_of_newest = 0;
        for attempts in play(options, DRAWS) {
            kinds.push(match attempts[..] {
                [(key, None)] if key <= newest => 0,
                [(key, value)] if key <= newest && value == size => 1,
                [(key, value)] if key == newest + 1 && value == size => 2,
                [(read, None), (written, value)] if read == written && value == size => 3,
                _ => panic!("{attempts:?}"),
            });
            reads_of_newest += u64::from(attempts == [(newest, None)]);
            newest = newest.max(attempts[0].0);
        }

        let shares = shares(kinds.into_iter());
        for (kind, name) in (0..).zip([
            "readproportion",
            "updateproportion",
            "insertproportion",
            "readmodifywriteproportion",
        ]) {
            assert_share(shares.get(&kind).copied().unwrap_or(0.0), number(name));
        }
        assert_eq!(
            reads_of_newest > DRAWS / 12,
            properties["requestdistribution"] == "latest",
            "{ycsb:?}"
        );
    }
}

#[test]
fn ycsb_load_writes_each_key_once() {
    let played = play(ClientsOptions::from_preset(Load::Clients(1), Preset::YcsbLoad), DRAWS);
    assert_eq!(played, (0..1_000).map(|key| vec![(key, Some(1_000))]).collect::<Vec<_>>());
}

/// Lets every attempt of one request fail. Returns the waits before its retries.
fn fail(workload: &mut Workload, rng: &mut Rng) -> Vec<Duration> {
    let mut waits = Vec::new();
    let mut request = workload.begin(Duration::ZERO, rng);
    while let Some((next, wait)) =
        workload.on_answer(request, Err(&Error::NoNodes), Duration::ZERO, rng)
    {
        request = next;
        waits.push(wait);
    }
    waits
}

#[test]
fn backoff_doubles_with_full_jitter() {
    let options = ClientsOptions { retries: 3, backoff: Duration::from_millis(1), ..open_loop() };
    let mut workload = Workload::new(options, Time(0));
    let rng = &mut Rng::from_seed(1);
    let waits: Vec<Vec<Duration>> = (0..1_000).map(|_| fail(&mut workload, rng)).collect();

    assert!(waits.iter().all(|waits| waits.len() == 3));

    for (retry, limit) in [1_000, 2_000, 4_000].into_iter().enumerate() {
        let all = || waits.iter().map(|waits| waits[retry].as_micros());
        assert!(all().min() < Some(limit / 50));
        assert!((limit * 49 / 50..limit).contains(&all().max().unwrap()));
    }
}

#[test]
fn successes_earn_retries() {
    let options = ClientsOptions { retries: 100, retry_budget: Some(0.25), ..open_loop() };
    let mut workload = Workload::new(options, Time(0));
    let rng = &mut Rng::from_seed(1);

    for (successes, retries) in [(0, 10), (3, 0), (5, 2), (1_000, 10)] {
        for _ in 0..successes {
            let request = workload.begin(Duration::ZERO, rng);
            workload.on_answer(request, Ok(&success()), Duration::ZERO, rng);
        }
        assert_eq!(fail(&mut workload, rng).len(), retries);
    }
}

#[test]
fn retried_request_counts_once() {
    let options = ClientsOptions { reads: 0.0, retries: 1, ..open_loop() };
    let mut workload = Workload::new(options, Time(0));
    let rng = &mut Rng::from_seed(1);
    let timeout = Error::WriteTimeout { needed: 1, acks: Vec::new(), missing: Vec::new() };

    for second in [Ok(&success()), Err(&Error::NoNodes)] {
        let request = workload.begin(Duration::from_micros(100), rng);
        let (_, first_try) = workload.attempt(&request);
        let (request, _) =
            workload.on_answer(request, Err(&timeout), Duration::from_micros(500), rng).unwrap();
        assert_ne!(
            workload.attempt(&request).1.value(),
            first_try.value(),
            "a history needs unique values"
        );
        assert!(workload.on_answer(request, second, Duration::from_micros(900), rng).is_none());
    }
    workload.end_interval(Duration::SECOND, None);

    let ClientsReport { operations, total, .. } = workload.report(Duration::SECOND);
    let put = operations[0];
    assert_eq!(
        (put.ok, put.failed, put.indeterminate, put.max),
        (1, 0, 1, Duration::from_micros(800))
    );
    assert_eq!((total.offered, total.attempts, total.successes, total.failures), (2, 4, 1, 1));
}

#[test]
fn late_arrival_counts_in_its_interval() {
    let options = ClientsOptions { every: Some(Duration::from_millis(600)), ..open_loop() };
    let mut workload = Workload::new(options, Time(0));
    let rng = &mut Rng::from_seed(1);
    workload.end_interval(workload.interval_end().unwrap(), None);
    for at in [0, 599_999, 600_000] {
        workload.begin(Duration::from_micros(at), rng);
    }
    workload.end_interval(workload.interval_end().unwrap(), None);

    assert_eq!(workload.interval_end(), None);

    let intervals = workload.report(Duration::SECOND).intervals;
    assert_eq!(
        intervals.iter().map(|it| (it.to.as_micros(), it.offered)).collect::<Vec<_>>(),
        [(600_000, 2), (1_000_000, 1)]
    );
}

#[test]
fn fault_log_cuts_spans_to_the_run() {
    let mut log = FaultLog::new(Time(100));
    for (at, faults) in [(100, "a"), (110, "a b"), (120, "b"), (130, "b a"), (190, "b c")] {
        log.update(Time(at), faults.split(' ').map(str::to_owned).collect());
    }
    let span = |fault: &str, from, to| FaultSpan {
        fault: fault.to_owned(),
        from: Duration::from_micros(from),
        to: Duration::from_micros(to),
    };

    assert_eq!(
        log.until(Duration::from_micros(50)),
        [span("a", 0, 20), span("b", 10, 50), span("a", 30, 50)]
    );
}

#[test]
fn probes_are_never_overwritten() {
    let mut workload =
        Workload::new(ClientsOptions { reads: 0.0, has_probes: true, ..open_loop() }, Time(0));
    let rng = &mut Rng::from_seed(1);
    let mut new_keys = std::collections::BTreeSet::new();

    for _ in 0..DRAWS {
        let request = workload.begin(Duration::ZERO, rng);
        let (key, _) = workload.attempt(&request);
        if key.starts_with("kvsim:client:once:") {
            assert_ne!(workload.attempt(&request).0, key, "a retry must not write the key again");
            assert!(new_keys.insert(key));
        }
        workload.on_answer(request, Ok(&success()), Duration::ZERO, rng);
    }

    assert_share(new_keys.len() as f64 / DRAWS as f64, 1.0 / 8.0);
    assert_share(
        workload.report(Duration::SECOND).operations[1].ok as f64 / DRAWS as f64,
        1.0 / 16.0,
    );
}

#[test]
fn names_of_clients_are_recognised_exactly() {
    let presets = Preset::ALL.map(|preset| ClientsOptions { preset: Some(preset), ..open_loop() });
    let probes = ClientsOptions { has_probes: true, ..open_loop() };
    for options in presets.into_iter().chain([probes]) {
        let mut workload = Workload::new(ClientsOptions { reads: 0.0, ..options }, Time(1_500));
        let rng = &mut Rng::from_seed(1);
        for _ in 0..200 {
            let request = workload.begin(Duration::ZERO, rng);
            let (key, _) = workload.attempt(&request);
            assert!(is_named_by_clients(key.as_bytes()), "{key}");
        }
    }

    for name in [
        "",
        "mine",
        "007",
        "+7",
        "-7",
        "7 ",
        "7.1",
        "7:1",
        "counter:",
        "counter:8",
        "counter:a.1",
        "counter:1.2.3",
        "once:1",
        "twice:1.2",
        "18446744073709551616",
    ] {
        assert!(!is_named_by_clients(format!("{KEY_PREFIX}{name}").as_bytes()), "{name}");
    }
    assert!(!is_named_by_clients(b"7"));
}
