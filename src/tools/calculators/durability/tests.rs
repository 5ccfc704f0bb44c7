use super::*;
use crate::command::findings::FigureTable;
use crate::tools::calculators::testing::{ask, *};
use crate::types::rng::Rng;

fn ring(nodes: u64, vnodes: u64, copies: usize) -> ReplicaSets {
    ReplicaSets::ring(&NodeLayout::numbered(nodes).members(vnodes), copies)
}

fn table(flags: &str) -> FigureTable {
    ask(&format!("durability {flags}")).unwrap().tables.remove(0)
}

/// The probability is the share of all sets of dead nodes that contain every replica of some range.
#[test]
fn loss_probability_matches_brute_force() {
    let ring = crate::ring::Ring::new(&NodeLayout::numbered(10).members(2), 3);
    let loses =
        |dead: &u32| ring.ranges().any(|(_, owners)| owners.as_slice().iter().all(|node| dead & (1 << node.0) != 0));
    let losing = (0..1_024_u32).filter(|dead| dead.count_ones() == 4).filter(loses).count();
    assert_eq!(numbers(&table("--nodes 10 --vnodes 2 --dead 4"), "loss"), [losing as f64 / 210.0]);
}

#[test]
fn defaults_come_from_session() {
    let headline = ask_about(&session(), "durability").headline;
    assert!(headline.starts_with("If 2 of 5 nodes die") && headline.contains("assumes 2 replicas, 8 virtual nodes,"));
}

#[test]
fn one_replica_has_no_repair() {
    // So much data would take more than 30 days to copy.
    for flags in ["--nodes 1", "--nodes 6 --replicas 1 --copysets 2"] {
        let findings = ask(&format!("durability {flags} --data 1000PB")).unwrap();
        assert!(findings.headline.ends_with("every failure loses data."), "{}", findings.headline);
        assert!(numbers(&findings.tables[0], "copying_hours").is_empty());
        let remarks = findings.remarks.concat();
        assert!(!remarks.contains("repair") && !remarks.contains("shares keys"), "{remarks}");
    }
    assert!(ask("durability --nodes 1").unwrap().headline.starts_with("If the only node dies,"));
}

#[test]
fn single_replica_set_has_no_ranking() {
    let says = |nodes: u64| {
        let remarks = ask(&format!("durability --nodes {nodes} --vnodes 1,16")).unwrap().remarks.concat();
        ["ranking", "to a new node"].map(|words| remarks.contains(words))
    };
    assert_eq!([3, 6].map(says), [[false, true], [true, false]]);
}

#[test]
fn formulas_agree_with_enumeration() {
    let circles = (1..=10).flat_map(|nodes| (1..=nodes.min(7)).map(move |copies| ring(nodes, 1, copies as usize)));
    for sets in circles.chain([1, 2, 3, 4, 6].map(|copies| ReplicaSets::copysets(12, copies, 1, 1))) {
        sets.by_formula()
            .into_iter()
            .zip(sets.by_enumeration())
            .for_each(|(found, exact)| assert_near(found, exact, 1e-12));
    }
    assert!(ring(5_000, 1, 3).by_formula().windows(2).all(|pair| pair[1] > pair[0] - 1e-8));
}

#[test]
fn sampling_agrees_with_enumeration() {
    for sets in [ring(14, 3, 3), ring(14, 8, 5), ReplicaSets::copysets(13, 2, 2, 1)] {
        let curve = with_seed(1, |context| sets.by_sampling(context, 4_000)).unwrap();
        for (dead, exact) in sets.by_enumeration().into_iter().enumerate() {
            let error = curve.error(|curve| curve[dead]).unwrap();
            assert!(
                error <= 0.02 * exact && (curve.chances[dead] - exact).abs() <= 4.0 * error + 1e-3 * exact,
                "{dead}"
            );
        }
    }
}

/// Sampling does not round a tiny probability to zero, and does not report a large one as certain.
#[test]
fn extreme_samples_have_nonzero_error() {
    let rare = table("--nodes 200 --dead 8 --replicas 7 --vnodes 1,2 --trials 1k");
    assert_eq!(cells(&rare, "method"), ["exact", "sampled"]);
    assert_near(numbers(&rare, "loss")[1], numbers(&rare, "sets")[1] * sets::all_dead(7, 8, 200), 0.02);
    assert!(numbers(&rare, "loss_error")[0] > 0.0);
    let likely = table("--nodes 60 --dead 50% --vnodes 16 --trials 1k");
    assert_eq!([numbers(&likely, "loss"), numbers(&likely, "loss_error")], [[1.0], [0.001]]);
}

/// With three replicas, each permutation of the nodes adds two to the scatter width.
#[test]
fn copyset_count_follows_scatter_width() {
    let table = table("--nodes 99 --vnodes 1 --copysets 2,3,6 --trials 1k");
    assert_eq!(cells(&table, "sets"), [99, 33, 66, 99]);
    assert_eq!(cells(&table, "method"), ["exact"; 4]);
    assert_eq!(ReplicaSets::copysets(5_000, 3, 2, 1).sets.len(), 1_667);
}

#[test]
fn annual_loss_matches_simulated_failures() {
    let (sets, mut rng) = (ring(12, 2, 2), Rng::from_seed(1));
    let mut loses = || {
        let (mut now, mut repaired_at) = (0.0, [0.0; 12]);
        loop {
            now -= libm::log(1.0 - rng.unit()) / 12.0;
            let node = rng.below(12) as usize;
            if now > 1.0 {
                return false;
            } else if repaired_at[node] < now {
                repaired_at[node] = now + 3.0 / 365.0;
            }
            if sets.sets.iter().any(|set| repaired_at[set[0] as usize] > now && repaired_at[set[1] as usize] > now) {
                return true;
            }
        }
    };
    let played = (0..20_000).filter(|_| loses()).count() as f64 / 20_000.0;
    let table = table("--nodes 12 --vnodes 2 --replicas 2 --failures 100% --repair 3d --data 1B");
    assert_near(numbers(&table, "loss_per_year")[0], played, 0.04);
}

/// Backblaze counts failures in fixed periods, and so misses those that overlap across two periods.
#[test]
fn annual_loss_is_four_times_backblaze_figure() {
    let curve: Vec<f64> = (0..=20).map(|dead| f64::from(dead >= 4)).collect();
    assert_near(loss_per_year(&curve, 0.00405, 6.5 / 365.0), 4.0 * 7.354e-12, 0.001);
}

#[test]
fn copy_time_agrees_with_plan() {
    let mut cluster = session();
    cluster.kill("big").unwrap();
    let [plan, risk] = ["plan removenode big", "durability"]
        .map(|command| ask_about(&cluster, &format!("{command} --vnodes 8 --data 2TB --bandwidth 1GB/s")));
    assert_eq!(numbers(&risk.tables[0], "copying_hours"), numbers(&plan.tables[0], "hours"));
    // Without a spare node, a new one gets everything. A copyset holds a third here.
    assert_eq!(numbers(&table("--nodes 3 --vnodes 4 --data 360GB"), "copying_hours"), [1.0]);
    assert_eq!(numbers(&table("--nodes 9 --vnodes 1 --copysets 2 --data 1080GB"), "copying_hours")[1], 1.0);
}

#[test]
fn ranking_depends_on_repair_delay() {
    let year =
        |wait| numbers(&table(&format!("--nodes 100 --vnodes 1,64 --trials 1k --repair {wait}")), "loss_per_year");
    let (at_once, late) = (year("0s"), year("7d"));
    assert!(at_once[1] < at_once[0] && late[1] > 10.0 * late[0], "{at_once:?} {late:?}");
}

#[test]
fn keys_without_quorum_are_counted() {
    let headline = ask("durability --nodes 6 --dead 2 --vnodes 4").unwrap().headline;
    assert!(headline.contains("is 0 %, and 20.0 % of the keys have no quorum"), "{headline}");
    for (copies, dead) in (1..=6).flat_map(|copies| (0..=6).map(move |dead| (copies, dead))) {
        let failures = Vec::from_iter((0..64_u32).filter(|nodes| nodes.count_ones() == dead));
        let blocked = failures.iter().filter(|nodes| 2 * (*nodes % (1 << copies)).count_ones() >= copies).count();
        assert_near(without_quorum(copies as usize, dead as usize, 6), blocked as f64 / failures.len() as f64, 1e-12);
    }
}

#[test]
fn extreme_inputs_are_answered_or_rejected() {
    let year = |flags| numbers(&table(flags), "loss_per_year")[0];
    assert_near(year("--nodes 1"), 1.0 - libm::exp(-0.05), 1e-9);
    assert_eq!(year("--nodes 5 --failures 0%"), 0.0);
    assert_near(year("--nodes 10k --vnodes 1 --replicas 1 --failures 100% --repair 30d"), 1.0, 1e-9);
    assert_eq!(numbers(&table("--nodes 9 --dead 2"), "loss"), [0.0; 3]);
    assert_eq!(numbers(&table("--nodes 9 --dead 9"), "loss"), [1.0; 3]);
    assert_refused("durability --nodes 9 --dead 10", "from 0 to 9");
    assert_refused("durability --nodes 2 --replicas 3", "from 1 to 2");
    assert_refused("durability --repair 31d", "up to 30d");
    assert_refused("durability --data 1000PB", "more than 30 days");
    assert_refused("durability --nodes 10k --vnodes 1k", "fewer --vnodes");
}

#[test]
fn results_depend_on_seed_not_threads() {
    let loss = |flags| numbers(&table(&format!("--nodes 30 --dead 5 --vnodes 4 --trials 1k {flags}")), "loss");
    assert_eq!(loss("--threads 1"), loss("--threads 3"));
    assert_ne!(loss("--seed 1"), loss("--seed 2"));
}

#[test]
fn extreme_probabilities_are_readable() {
    let headline = ask("durability --nodes 200 --dead 100 --vnodes 2 --trials 1k").unwrap().headline;
    assert!(headline.contains("is over 99.70 %,"), "{headline}");
    assert_eq!(super::shown((5e-8, None)), "1 in 20.0 million");
}
