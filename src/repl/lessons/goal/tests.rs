use kvsim_sim::cluster::ClusterConfig;

use super::*;
use crate::command::measures::{MEASURES, Period, Unit};
use crate::command::settings::{self, SETTINGS};
use crate::session::input::parse_line;
use crate::session::progress::NoProgress;
use crate::session::simulation::{Simulation, SimulationOptions};
use crate::session::{CtrlC, Session};

/// A cluster during an exercise.
struct Trial {
    simulation: Simulation,
    interrupt: CtrlC,
    baseline: Baseline,
}

impl Trial {
    /// Runs `setup` on a new cluster, and begins the exercise.
    fn new(nodes: usize, setup: &str) -> Trial {
        let options = SimulationOptions::new(ClusterConfig { nodes, ..settings::defaults() });
        let interrupt = CtrlC::default();
        let (simulation, _) = Simulation::open(&options, None, false, interrupt.clone()).unwrap();
        let baseline = Baseline::capture(&simulation);
        let mut trial = Trial { simulation, interrupt, baseline };
        trial.run(setup);
        trial.simulation.set_checkpoint();
        trial.baseline = Baseline::capture(&trial.simulation);
        trial
    }

    fn run(&mut self, line: &str) {
        let session: &mut dyn Session = &mut self.simulation;
        for input in parse_line(line.as_bytes()) {
            session.run(input, &mut NoProgress).unwrap();
        }
        self.baseline.follow_shape(&self.simulation).unwrap();
    }

    fn status(&self, goal: &str) -> GoalStatus {
        ExerciseGoal::parse(goal).unwrap().status(&self.simulation, &self.baseline)
    }

    fn meets(&self, goal: &str) -> bool {
        self.status(goal).is_met
    }
}

#[test]
fn clients_count_only_after_the_baseline() {
    let mut trial = Trial::new(1, "clients; advance 1s");
    assert!(!trial.meets("p50 < 1s"));
    trial.run("advance 1s");
    assert!(trial.meets("p50 < 1s"));
    assert!(ExerciseGoal::parse("p99 < 5").is_err());
}

#[test]
fn clients_count_only_after_the_last_change() {
    let mut trial = Trial::new(1, "clients");
    trial.run("advance 1s; config cache-entries 1");
    assert!(trial.status("p50 < 1s").text.ends_with("(no `advance` since the last change)"));
    trial.run("advance 1s; get apple; config vnodes 4");
    assert!(trial.meets("p50 < 1s"));
}

#[test]
fn baseline_follows_a_change_of_shape() {
    let mut trial = Trial::new(5, "fill 50");
    for line in ["config vnodes 1", "back"] {
        trial.run(line);
        assert!(trial.meets("moved = 0"), "{line}");
    }
    trial.run("config vnodes 1; addnode node6; addnode node7");
    assert!(trial.meets("moved > 0"));
}

#[test]
fn unknown_node_has_no_believers_to_count() {
    let trial = Trial::new(3, "");
    assert!(trial.meets("declared node1 dead = 0"));
    assert!(!trial.meets("declared nod1 dead = 0"));
}

#[test]
fn interrupt_does_not_change_a_measure() {
    let mut trial = Trial::new(1, "put apple red");
    trial.run("addnode node2");
    trial.interrupt.set(true);
    assert!(!trial.meets("moved < 20%"));
}

#[test]
fn every_rate_and_percentile_needs_enough_requests() {
    let of_clients = MEASURES.iter().filter(|it| it.period == Period::Clients);
    let goals: Vec<String> = of_clients
        .filter(|measure| measure.unit != Unit::Count)
        .map(|measure| match measure.unit {
            Unit::Micros => format!("{} >= 0ms", measure.name),
            _ => format!("{} >= 0", measure.name),
        })
        .collect();

    let mut trial = Trial::new(1, "clients --rate 5000 --keys 10; advance 1s");
    trial.run("advance 10ms");
    for goal in &goals {
        let status = trial.status(goal);
        assert!(!status.is_met && status.text.contains("too few requests"), "{status:?}");
    }
    trial.run("advance 100ms");
    assert!(trial.meets("p50 >= 0ms") && !trial.meets("p99 >= 0ms"));
    trial.run("advance 2500ms");
    for goal in &goals {
        assert!(trial.meets(goal), "{:?}", trial.status(goal));
    }
}

#[test]
fn every_setting_is_a_goal() {
    let trial = Trial::new(3, "config capacity 100");
    for setting in SETTINGS {
        let (name, value) = (setting.name, setting.value(trial.simulation.cluster().config()));
        assert!(trial.meets(&format!("{name} = {value}")), "{name}");
        assert!(!trial.meets(&format!("{name} != {value}")), "{name}");
    }
}

#[test]
fn settings_are_compared_by_their_meaning() {
    let mut trial = Trial::new(3, "config capacity 100; config cache-entries 1000");
    let status = trial.status("cache-entries <= 120");
    assert_eq!(status.text, "cache-entries: at most 120 (now 1000)");
    // `off` is no duration, so it is neither short nor long.
    assert!(!trial.meets("shed < 1s") && !trial.meets("shed > 1s") && trial.meets("shed != 1s"));

    trial.run("config cache-entries 99; config shed 500ms; consistency one");
    for goal in ["cache-entries <= 120", "cache-entries < 1k", "shed < 1s", "read = 1"] {
        assert!(trial.meets(goal), "{goal}");
    }
    for goal in ["sync < always", "shed > off", "cache-entries = many"] {
        assert!(ExerciseGoal::parse(goal).is_err(), "{goal}");
    }
}

#[test]
fn measure_wins_over_the_setting_of_its_name() {
    let mut trial = Trial::new(3, "");
    trial.run("addnode node4");
    assert!(trial.meets("nodes = 4"));
}

#[test]
fn zone_is_down_when_all_its_nodes_are() {
    let mut trial = Trial::new(2, "addnode node3 --zone b");
    assert!(trial.meets("state of zone:a = up"));
    trial.run("kill node1");
    assert!(!trial.meets("state of zone:a = up") && !trial.meets("state of zone:a = down"));
    trial.run("kill node2");
    assert!(trial.meets("state of zone:a = down") && trial.meets("state of zone:b = up"));
}

#[test]
fn last_read_can_differ_from_the_newest_value() {
    let mut trial = Trial::new(3, "put a 1 --consistency all; get a");
    assert!(!trial.meets("read of a = 1"));
    trial.run("kill node2; put a 2; restart node2; get a --via node2 --consistency one; get b");
    assert!(trial.meets("read of a = 1") && trial.meets("value of a = 2"));
    assert!(trial.meets("read of b = (nil)"));
}

#[test]
fn last_read_counts_for_any_key() {
    for setup in ["put a 1 --ttl 1h", "begin; put a 1; put b 2; commit"] {
        let mut trial = Trial::new(3, setup);
        trial.run("get a");
        assert!(trial.meets("read of a = 1"), "{setup}");
    }
}

#[test]
fn levels_are_compared_by_their_replicas() {
    let mut trial = Trial::new(5, "config write all");
    for goal in ["write = 3", "write = all", "write > quorum", "read = 2", "consistency != 2"] {
        assert!(trial.meets(goal), "{goal}");
    }
    trial.run("config replicas 5");
    assert!(!trial.meets("write = 3") && trial.meets("read = 3"));
}

#[test]
fn tombstones_and_hints_wait_for_a_node() {
    let mut trial = Trial::new(3, "put a 1");
    assert!(trial.meets("tombstones = 0") && trial.meets("hints_waiting = 0"));
    trial.run("kill node3; del a; advance 3s");
    assert!(trial.meets("tombstones = 2") && trial.meets("hints_waiting = 1"));
    trial.run("restart node3; advance 3s; repair; advance 1s");
    assert!(trial.meets("tombstones = 0") && trial.meets("hints_waiting = 0"));
}

#[test]
fn small_side_keeps_its_term() {
    let mut trial = Trial::new(5, "");
    assert!(trial.meets("reach of node1 = 5"));
    trial.run("partition node1,node2; advance 5s");
    for goal in
        ["reach of node1 = 2", "reach of node3 = 3", "term of node1 = 1", "term of node3 > 1"]
    {
        assert!(trial.meets(goal), "{goal}");
    }
}
