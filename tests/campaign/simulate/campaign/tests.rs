use kvsim::simulator::{Invariant, Violation};
use kvsim::{Cluster, Level, SyncPolicy, Time};
use kvsim_campaign::plan::{Mechanism, NemesisOp, PlanOp, PlanRequest, PlanStep, SeedPlan};
use kvsim_campaign::profile::Profile;
use kvsim_campaign::watcher::probes::Probe;
use kvsim_core::types::Duration;
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{Capacity, DiskCorruption, Fault, MessageEnd, MessageKind, TracedMessage};
use kvsim_sim::cluster::{Backing, ClusterConfig, TestOptions};

use super::*;

const PROFILES: [Profile; 6] = [
    Profile::Default,
    Profile::Network,
    Profile::Disk,
    Profile::Membership,
    Profile::Skew,
    Profile::BeyondBudget,
];

fn settings(seeds: (u64, u64), profile: Profile, ops: u32, threads: u16) -> CampaignConfig {
    let flags = CampaignFlags {
        seeds: Some(seeds),
        duration: None,
        minutes: None,
        gate: None,
        profile,
        ops,
        story: None,
        threads: Some(threads),
    };
    CampaignConfig::new(&flags, None, None, true)
}

fn summary(settings: &CampaignConfig) -> (CampaignStatus, serde_json::Value, String) {
    let (mut results, mut asides) = (Vec::new(), Vec::new());
    let ending =
        run(settings, TextStyle::default(), &AtomicBool::new(false), &mut results, &mut asides)
            .unwrap();
    (ending, serde_json::from_slice(&results).unwrap(), String::from_utf8(asides).unwrap())
}

#[test]
fn seed_determines_plan() {
    let draw = |seed| SeedPlan::draw(seed, Profile::Default, None, 300);
    assert_eq!(format!("{:?}", draw(7)), format!("{:?}", draw(7)));
    assert_ne!(draw(7).steps, draw(8).steps);
    assert_eq!(draw(7).ops(), 300);
    assert_eq!(SeedPlan::draw(7, Profile::Default, Some(9), 300).config.nodes, 9);
}

/// Each seed uses only a subset of its profile's faults.
#[test]
fn profile_selects_faults() {
    let names = |profile, seeds: std::ops::Range<u64>| {
        let plans = seeds.map(|seed| SeedPlan::draw(seed, profile, None, 400));
        let steps = plans.flat_map(|plan| plan.steps);
        let of = |step| {
            if let PlanStep::Nemesis(disturbance) = step { Some(disturbance.name()) } else { None }
        };
        steps.filter_map(of).collect::<std::collections::BTreeSet<_>>()
    };

    let all = names(Profile::Default, 1..200);
    assert_eq!(all.len(), 36, "{all:?}");
    assert!(names(Profile::Default, 3..4).len() < all.len());
    assert!(
        !names(Profile::Network, 1..100)
            .iter()
            .any(|name| name.contains("kill") || name.contains("disk"))
    );
    assert!(names(Profile::Skew, 1..50).contains("skew"));
}

#[test]
fn seed_with_one_mechanism_has_no_other() {
    let plans = (1..200).map(|seed| SeedPlan::draw(seed, Profile::Default, None, 200));

    let mut met = Vec::new();
    for (only, plan) in plans.filter_map(|plan| Some((plan.only?, plan))) {
        let reads = plan
            .steps
            .iter()
            .any(|step| matches!(step, PlanStep::Request(it) if it.op == PlanOp::Get));
        let repairs = plan.steps.iter().any(|step| step.to_string().contains("repair"));
        assert_eq!(
            (plan.config.hints.is_on, reads),
            (only == Mechanism::Hints, only == Mechanism::ReadRepair)
        );
        assert_eq!(plan.config.repair_every, None);
        assert!(!repairs || only == Mechanism::Repair);
        met.push(only);
    }

    assert!(
        [Mechanism::Hints, Mechanism::ReadRepair, Mechanism::Repair]
            .iter()
            .all(|it| met.contains(it))
    );
}

#[test]
fn two_nodes_leave_at_once() {
    let is_pair = |step: &PlanStep| {
        matches!(
            step,
            PlanStep::Nemesis(NemesisOp::Leave { nodes, .. }) if nodes.len() == 2
        )
    };
    let plans = (1..=100).map(|seed| SeedPlan::draw(seed, Profile::Membership, None, 400));
    let mut outcomes =
        plans.filter(|plan| plan.steps.iter().any(is_pair)).map(|plan| seed_run::play(&plan));
    assert!(outcomes.any(|outcome| outcome.probes.contains_key(&Probe::SeveralLeave)));
}

/// Otherwise a race would vanish whenever the shrinker leaves out an earlier request.
#[test]
fn earlier_request_does_not_change_later_delays() {
    let latency = |draws_per_message, keys: [Option<&str>; 2]| {
        let drawn = SeedPlan::draw_plain(1, Profile::Network, Some(3), 1);
        let test_options =
            TestOptions { draws_per_message, rare_branches: false, ..drawn.test_options };
        let put = |key: &str| PlanRequest {
            key: key.to_owned(),
            level: Level::All,
            via: None,
            op: PlanOp::Put(1, None),
        };
        let steps = keys.iter().flat_map(|key| {
            [
                key.map(put).map(PlanStep::Request),
                Some(PlanStep::Advance(Duration::from_millis(50))),
            ]
        });
        seed_run::play(&SeedPlan { test_options, steps: steps.flatten().collect(), ..drawn })
            .latency
            .as_micros()
    };

    let adds_up = |per_message| {
        let [first, second, both] = [[Some("a"), None], [None, Some("b")], [Some("a"), Some("b")]]
            .map(|keys| latency(per_message, keys));
        first + second == both
    };
    assert_eq!((adds_up(true), adds_up(false)), (true, false));
}

/// Plays a few short seeds, which is quick even without optimisation.
#[track_caller]
fn assert_few_seeds_are_clean(profile: Profile) {
    let (ending, summary, story) = summary(&settings((1, 4), profile, 100, 1));
    assert_eq!(ending, CampaignStatus::Clean, "{story}");
    assert!(summary["faults"].as_u64() > Some(0), "{summary}");
    assert!(summary["answers"]["ok"].as_u64() > Some(0), "{summary}");
}

#[test]
fn few_seeds_of_default_are_clean() {
    assert_few_seeds_are_clean(Profile::Default);
}

#[test]
fn few_seeds_of_network_are_clean() {
    assert_few_seeds_are_clean(Profile::Network);
}

#[test]
fn few_seeds_of_disk_are_clean() {
    assert_few_seeds_are_clean(Profile::Disk);
}

#[test]
fn few_seeds_of_membership_are_clean() {
    assert_few_seeds_are_clean(Profile::Membership);
}

#[test]
fn few_seeds_of_skew_are_clean() {
    assert_few_seeds_are_clean(Profile::Skew);
}

#[test]
fn few_seeds_of_beyond_budget_are_clean() {
    assert_few_seeds_are_clean(Profile::BeyondBudget);
}

#[test]
fn few_seeds_of_updates_are_clean() {
    assert_few_seeds_are_clean(Profile::Updates);
}

#[test]
fn few_seeds_of_transactions_are_clean() {
    assert_few_seeds_are_clean(Profile::Transactions);
}

/// The service of 24 seeds of each of [`PROFILES`]: successes, their mean latency in microseconds,
/// messages, terms, and virtual seconds. A node can get worse in all of these and violate no
/// invariant. Find out why one has changed before you change it here.
const SERVICE: [[u64; 5]; 6] = [
    [7_012, 31_239, 152_181, 68, 487],
    [9_142, 28_859, 104_252, 32, 253],
    [5_548, 14_976, 93_030, 60, 252],
    [7_500, 32_993, 95_385, 68, 558],
    [8_877, 25_054, 109_682, 63, 280],
    [5_973, 11_881, 115_674, 98, 266],
];
/// The changes of [`SERVICE`] that are accepted, in percent. Other random delays alone move the
/// counts a little.
const TOLERANCE: [u64; 5] = [3, 20, 10, 20, 10];

/// Runs 24 seeds of each profile with all checkers on. Together they must hit every probe but
/// the rarest.
#[test]
#[ignore = "slow"]
fn all_profiles_run_clean() {
    let mut service = Vec::new();

    let mut met = std::collections::BTreeSet::new();
    for profile in PROFILES {
        let (ending, summary, story) = summary(&settings((1, 25), profile, 400, 2));
        assert_eq!(
            (ending, &summary["ok"]),
            (CampaignStatus::Clean, &true.into()),
            "{} {story}",
            profile.name()
        );
        // A seed with transactions reads their keys once more at its end.
        assert!(summary["seeds"] == 24, "{summary}");
        assert!(summary["ops"].as_u64() >= Some(9_600), "{summary}");
        let [faults, checks] = ["faults", "checks"].map(|name| summary[name].as_u64().unwrap());
        assert!(faults > 240, "{summary}");
        assert!(checks > 100_000, "{summary}");
        assert!(summary["mended"]["heal"].as_u64() > Some(0));
        assert!(summary["faults_by_kind"]["heal"].is_null());

        let number = |value: &serde_json::Value| value.as_u64().unwrap();
        let [latency, messages, terms, took] =
            ["total_latency_us", "messages", "terms", "virtual_us"]
                .map(|name| number(&summary[name]));
        let successes = number(&summary["answers"]["ok"]);
        service.push([
            successes,
            latency / successes,
            messages,
            terms,
            took / Duration::SECOND.as_micros(),
        ]);
        met.extend(summary["probes"].as_object().unwrap().keys().cloned());
    }

    let mut counts =
        service.iter().flatten().zip(SERVICE.iter().flatten()).zip(TOLERANCE.iter().cycle());
    assert!(
        counts
            .all(|((found, expected), percent)| found.abs_diff(*expected) * 100
                <= expected * percent),
        "{service:?}"
    );

    // These take more seeds than there is time for here.
    let rare = [
        Probe::StaleLeader,
        Probe::SeveralLeave,
        Probe::RotNoticed,
        Probe::LeaderSwapped,
        Probe::RemovalMissed,
        Probe::PurgedByRecoveringOwner,
        Probe::HandedBack,
        Probe::RestoredAfterLoss,
        Probe::ForcedAtFencing,
        Probe::ForcedAtCopying,
    ];
    let wanted = Probe::ALL.into_iter().filter(|probe| !rare.contains(probe)).map(Probe::name);
    let unmet: Vec<_> = wanted.filter(|name| !met.contains(*name)).collect();
    assert_eq!(unmet, [""; 0]);
}

/// No profile draws a latency with a heavy tail, where a few messages arrive long after the others.
#[test]
#[ignore = "slow"]
fn heavy_tailed_latency_only_costs_availability() {
    let latency = Latency::parse("mix:90%pareto:.3,1.5+10%const:80").unwrap();
    let heavy_tail = PlanStep::Nemesis(NemesisOp::Fault(Fault::Latency(latency)));
    for seed in 1..=12 {
        let mut plan = SeedPlan::draw_plain(seed, Profile::Network, Some(5), 400);
        // The plan's own steps heal the network, so the fault is injected repeatedly.
        plan.steps = plan.steps.chunks(50).collect::<Vec<_>>().join(&heavy_tail);

        let outcome = seed_run::play(&plan);
        assert_eq!(outcome.violation, None, "seed {seed}");
        for code in outcome.answers.keys() {
            assert!(["ok", "KV-E201", "KV-E202"].contains(code), "seed {seed}: {code}");
        }
    }
}

/// DET-1: the hash depends on the seeds, not on the number of threads or the order in which they
/// finish.
#[test]
#[ignore = "slow"]
fn campaign_hash_ignores_thread_count() {
    let hash = |seeds, threads| {
        let (_, summary, _) = summary(&settings(seeds, Profile::Default, 60, threads));
        summary["campaign_hash"].as_str().unwrap().to_owned()
    };
    assert_eq!(hash((1, 13), 1), hash((1, 13), 5));
    assert_ne!(hash((1, 13), 1), hash((2, 14), 1));
}

/// DET-1 across machines and versions: any engine change that alters a run changes these hashes.
#[test]
fn seed_hashes_are_pinned() {
    let hashes: Vec<String> = (1..=10)
        .map(|seed| {
            let profile = PROFILES[seed as usize % PROFILES.len()];
            format!("{:016x}", seed_run::play(&SeedPlan::draw(seed, profile, None, 200)).hash)
        })
        .collect();
    assert_eq!(hashes, PINNED);
}

const PINNED: [&str; 10] = [
    "ad4a9a8936810f5a",
    "55a68a6b62086c28",
    "6ff7d4d38a067f09",
    "e5d8753a47937b14",
    "80de4ef78753e86b",
    "931b03691fed2ad6",
    "f9f89d9283cdb0d0",
    "7fc0b47a5de372e9",
    "8eb48f84b48ae172",
    "332b299827cda90f",
];

#[test]
fn stopped_campaign_reports_progress() {
    let (mut results, mut asides) = (Vec::new(), Vec::new());
    let settings = settings((1, 1_000_000), Profile::Default, 60, 2);
    let ending =
        run(&settings, TextStyle::default(), &AtomicBool::new(true), &mut results, &mut asides)
            .unwrap();
    let summary: serde_json::Value = serde_json::from_slice(&results).unwrap();
    assert_eq!(
        (ending, &summary["seeds"], &summary["ok"]),
        (CampaignStatus::Stopped, &0.into(), &false.into())
    );
    assert_eq!(summary["stopped"], true);
    let (mut told, settings) = (Vec::new(), CampaignConfig { json: false, ..settings });
    run(&settings, TextStyle::default(), &AtomicBool::new(true), &mut told, &mut asides).unwrap();
    assert!(String::from_utf8(told).unwrap().contains("stopped: no violation so far"));
}

/// Plays seeds 1 to 99, of which those that `fail` report a violation. Returns the output.
fn output_with_failures(json: bool, threads: u16, fails: fn(u64) -> bool) -> String {
    let settings = CampaignConfig { json, ..settings((1, 100), Profile::Network, 1, threads) };
    let play = |seed: u64| {
        let invariant = if seed.is_multiple_of(2) { Invariant::Kv1 } else { Invariant::Mem2 };
        let violation = fails(seed).then(|| Violation::described(invariant, "planted"));
        SeedOutcome { violation, ..SeedOutcome::default() }
    };
    let (mut out, mut err) = (Vec::new(), Vec::new());
    let stop = AtomicBool::new(false);
    let status = run_with(&settings, TextStyle::default(), &stop, [&mut out, &mut err], &play);
    assert_eq!(status.unwrap(), CampaignStatus::Violated);
    String::from_utf8(out).unwrap()
}

#[test]
fn campaign_lists_each_failing_seed() {
    let fails = |seed| [7, 40, 99].contains(&seed);

    let text = output_with_failures(false, 3, fails);
    assert!(text.contains("99 seeds, 1 to 99"), "{text}");
    assert_eq!(text.matches("to reproduce: cargo simulate --seed ").count(), 3, "{text}");
    let list = "seed 7 violates MEM-2\nseed 40 violates KV-1\nseed 99 violates MEM-2\n";
    assert!(text.ends_with(list), "{text}");

    let summary: serde_json::Value =
        serde_json::from_str(&output_with_failures(true, 3, fails)).unwrap();
    let violations = summary["violations"].as_array().unwrap().iter();
    let listed: Vec<_> =
        violations.map(|it| format!("{} {}", it["seed"], it["invariant"])).collect();
    assert_eq!(listed, ["7 \"MEM-2\"", "40 \"KV-1\"", "99 \"MEM-2\""]);
}

#[test]
fn common_failure_ends_campaign_at_same_seed() {
    for threads in [1, 5] {
        let text = output_with_failures(false, threads, |seed| seed.is_multiple_of(2));
        assert!(text.contains("40 seeds, 1 to 40"), "{text}");
        let end = "seed 40 violates KV-1\na campaign ends when 20 seeds have failed\n";
        assert!(text.ends_with(end), "{text}");
    }
}

#[test]
fn undecided_seed_does_not_count_as_passed() {
    let ending = |seeds: u64, undecided: &[u64]| {
        let mut campaign = Campaign::default();
        for seed in 1..=seeds {
            campaign.add(
                seed,
                seed_run::SeedOutcome {
                    is_undecided: undecided.contains(&seed),
                    ..Default::default()
                },
            );
        }

        let settings = settings((1, seeds + 1), Profile::Updates, 1, 1);
        let json: serde_json::Value =
            serde_json::from_slice(&report::json(&settings, &campaign)).unwrap();
        let mut page = TextWriter::new(TextStyle::default());
        report::text(&mut page, &settings, &campaign);
        let text = String::from_utf8(page.into_bytes()).unwrap();
        let [ok, first] = [&json["ok"], &json["first_undecided"]];
        format!("{:?}, ok {ok}, first {first}: {}", campaign.status(), text.lines().last().unwrap())
    };

    let endings =
        [ending(100, &[]), ending(100, &[7, 8, 9]), ending(100, &[6, 7, 8, 9]), ending(1, &[1])];
    insta::assert_snapshot!(endings.join("\n"), @"
    Clean, ok true, first null: no violation
    Clean, ok true, first 7: no violation found; 3 of 100 seeds unchecked
    Undecided, ok false, first 6: undecided: 4 of 100 seeds unchecked; \
        a campaign passes with at most 3%
    Undecided, ok false, first 1: undecided: 1 of 1 seed unchecked; \
        a campaign passes with at most 3%
    ");
}

/// Nothing comes after the last number there is.
#[test]
fn max_seed_does_not_overflow() {
    for threads in [1, 3] {
        let (ending, summary, _) =
            summary(&settings((u64::MAX - 1, u64::MAX), Profile::Network, 10, threads));
        assert_eq!((ending, &summary["seeds"]), (CampaignStatus::Clean, &1.into()));

        let flags = CampaignFlags {
            seeds: None,
            duration: None,
            minutes: None,
            gate: None,
            profile: Profile::Network,
            ops: 10,
            story: None,
            threads: None,
        };
        let last = CampaignConfig {
            threads: threads.into(),
            ..CampaignConfig::new(&flags, Some(u64::MAX), None, true)
        };

        let (mut results, mut asides) = (Vec::new(), Vec::new());
        run(&last, TextStyle::default(), &AtomicBool::new(false), &mut results, &mut asides)
            .unwrap();
        assert_eq!(serde_json::from_slice::<serde_json::Value>(&results).unwrap()["seeds"], 1);
    }
}

#[test]
fn invalid_config_is_violation() {
    let mut plan = SeedPlan::draw(1, Profile::Network, None, 10);
    plan.config.replicas = 0;
    let outcome = seed_run::play(&plan);
    assert!(outcome.violation.is_some(), "{outcome:?}");
}

/// A future voter loses its hard state at any moment of a removal, also while it becomes a voter.
#[test]
#[ignore = "slow"]
fn wiped_future_voter_leaves_a_way_out() {
    let stranded = |nodes| {
        let played = (0..40).map(|moment| {
            let steps = vec![
                PlanStep::Advance(Duration::SECOND),
                PlanStep::Nemesis(NemesisOp::Leave {
                    nodes: vec!["node1".to_owned()],
                    force: false,
                }),
                PlanStep::Advance(Duration::from_millis(moment)),
                PlanStep::Nemesis(NemesisOp::Damage {
                    node: "node2".to_owned(),
                    damage: DiskCorruption::Wiped,
                }),
            ];
            let drawn = SeedPlan::draw_plain(7, Profile::Default, Some(nodes), 1);
            let config =
                ClusterConfig { vnodes: 8, replicas: 3, recover_prefix: true, ..drawn.config };
            seed_run::play(&SeedPlan { config, steps, ..drawn })
        });
        let outcomes: Vec<seed_run::SeedOutcome> = played.collect();
        let found: Vec<_> =
            outcomes.iter().filter_map(|outcome| outcome.violation.as_ref()).collect();
        assert!(found.is_empty(), "{found:?}");
        outcomes.iter().filter(|outcome| outcome.is_stranded).count()
    };

    for nodes in [2, 3] {
        let count = stranded(nodes);
        assert_eq!(count, 0, "{nodes} nodes");
    }
}

/// The one put keeps node2 busy for five seconds, and the faults end just after it has begun.
#[test]
fn work_that_began_on_a_slow_node_outlasts_the_healing() {
    let steps = vec![
        PlanStep::Advance(Duration::SECOND),
        PlanStep::Nemesis(NemesisOp::Fault(Fault::Slow {
            node: "node2".to_owned(),
            factor: 1_000.0,
        })),
        PlanStep::Request(PlanRequest {
            key: "quorum1".to_owned(),
            level: Level::Quorum,
            via: None,
            op: PlanOp::Put(7, None),
        }),
        PlanStep::Advance(Duration::from_millis(200)),
    ];
    let drawn = SeedPlan::draw_plain(5, Profile::Network, Some(3), 1);
    let mut config = drawn.config;
    config.replicas = 3;
    config.capacity = Some(Capacity::new(200));
    config.repair_every = None;
    config.hints.is_on = false;
    let only = Some(Mechanism::ReadRepair);
    let outcome = seed_run::play(&SeedPlan { config, steps, only, outage: None, ..drawn });
    assert_eq!(outcome.violation, None);
}

/// The wiped node2 founds a ring in which it has weight 1, but its machine stays small.
#[test]
fn steady_load_fits_the_smallest_machine() {
    let node2 = || "node2".to_owned();
    let steps = vec![
        PlanStep::Advance(Duration::SECOND),
        PlanStep::Nemesis(NemesisOp::Leave { nodes: vec!["node1".to_owned()], force: false }),
        PlanStep::Advance(Duration::SECOND),
        PlanStep::Nemesis(NemesisOp::Join(node2(), 0.25, None)),
        PlanStep::Advance(Duration::SECOND),
        PlanStep::Nemesis(NemesisOp::Damage { node: node2(), damage: DiskCorruption::Wiped }),
    ];
    let mut busy_loads = 0;
    // The seed draws the load, and one load in eight is near the capacity.
    for seed in 0..16 {
        let drawn = SeedPlan::draw_plain(seed, Profile::Disk, Some(1), 1);
        let config =
            ClusterConfig { vnodes: 16, replicas: 3, recover_prefix: true, ..drawn.config };
        let plan = SeedPlan { config, steps: steps.clone(), only: None, outage: None, ..drawn };
        let outcome = seed_run::play(&plan);
        assert_eq!(outcome.violation, None);
        busy_loads += outcome.probes.get(&Probe::LoadNearCapacity).unwrap_or(&0);
    }
    assert!(busy_loads > 0);
}

#[test]
fn failure_report_matches_snapshot() {
    let plan = SeedPlan::draw_plain(5, Profile::Network, Some(3), 30);
    let ask = |wish| {
        PlanStep::Request(PlanRequest {
            key: "quorum1".to_owned(),
            level: Level::Quorum,
            via: None,
            op: wish,
        })
    };
    let steps = vec![
        ask(PlanOp::Put(7, None)),
        PlanStep::Advance(Duration::from_micros(1_500)),
        PlanStep::Nemesis(NemesisOp::Kill { node: "node2".to_owned(), power_loss: true }),
        ask(PlanOp::Get),
    ];
    let config = ClusterConfig {
        vnodes: 8,
        recover_prefix: false,
        sync: SyncPolicy::Never,
        replicas: 3,
        ..plan.config.clone()
    };
    let small = SeedPlan { config, steps, ..plan.clone() };
    let mut outcome = seed_run::play(&small);
    assert_eq!(outcome.violation, None);
    let violation =
        Violation::described(Invariant::Kv1, "quorum1: acknowledged version 5.1.0 is gone");
    outcome.violation = Some(violation.happened_at(outcome.healing[3].0));
    let message = TracedMessage {
        sent: Time(10),
        end: MessageEnd::Arrived(Time(900)),
        from: "node1".to_owned(),
        to: "node3".to_owned(),
        kind: MessageKind::Put,
        version: None,
    };
    outcome.messages_about = Some(("quorum1".to_owned(), vec![message]));
    let mut page = TextWriter::new(TextStyle::default());
    let settings = settings((1, 9), Profile::Network, 30, 1);
    report::violation(&mut page, &settings, 5, outcome.violation.as_ref().unwrap());
    report::story(&mut page, TextStyle::default().width, [&plan, &small], &outcome);
    report::replay(&mut page, &settings, 5, &"nodes=3,end=4,outage,0,2,3".parse().unwrap());
    insta::assert_snapshot!(String::from_utf8(page.into_bytes()).unwrap(), @"
    KV-1 quorum1: acknowledged version 5.1.0 is gone
    to reproduce: cargo simulate --seed 5 --profile network --ops 30
    shrunk from 30 operations and 5 other steps to 2 operations and 1 other step: \
        3 nodes, 3 replicas, 8 vnodes per node, --sync never --cache-entries 3 --repair 3s

            0 µs  put quorum1 7... --consistency quorum
          1.5 ms  kill node2 --power-loss
          1.5 ms  get quorum1 --consistency quorum
          1.5 ms  (the steps have ended; the cluster must recover)
          1.5 ms  heal all
          1.5 ms  the other nodes must now continue without node2
          1.5 ms  wait for a leader, equal replicas, no hints and merged logs
         1.001 s  heal network
         1.001 s  put, get and del 1 key --consistency quorum
         1.001 s  KV-1 quorum1: acknowledged version 5.1.0 is gone

    the last messages about quorum1:

                node1   node3
       900 µs      ├──────►│     put (sent 10 µs)

    to play only these steps (add --save FILE.html to watch them):
      cargo simulate --seed 5 --profile network --ops 30 --story nodes=3,end=4,outage,0,2,3
    ");
}

/// An interrupt would end the replay of so many records, and leave the node down.
#[test]
fn restart_without_waiting_replays_a_long_log() {
    let config = ClusterConfig { nodes: 1, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    for number in 0..10_100_u32 {
        cluster.put(number.to_le_bytes(), "", &Default::default()).unwrap();
    }
    cluster.kill("node1").unwrap();
    drop(cluster.without_waiting(|cluster| cluster.restart("node1")));
    assert_eq!(cluster.inspect().count(), 10_100);
}

mod long {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn campaign_below_floor_fails() {
        let flags = CampaignFlags {
            seeds: None,
            gate: Some(CoverageGate::Ci),
            ops: 1,
            duration: None,
            minutes: None,
            profile: Profile::Network,
            story: None,
            threads: None,
        };

        let (ending, summary, _) = summary(&CampaignConfig::new(&flags, None, Some(1), true));
        assert_eq!(
            (ending, &summary["ok"], &summary["seeds"]),
            (CampaignStatus::BelowFloor, &false.into(), &2_000.into())
        );
        assert_eq!(summary["below_floor"].as_array().unwrap().len(), 21, "{summary}");
    }
}
