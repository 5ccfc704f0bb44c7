//! A command that names a file is replayed like any other, but without its file.

use super::*;
use crate::command::Milestone;

/// Runs a `config` command, and returns its notes on the results that differ.
fn differences(world: &mut World, line: &str) -> String {
    let Response::Replayed { change, .. } = world.run(line).unwrap() else {
        panic!("{line} has not replayed")
    };
    change.effects.notes.join("\n")
}

#[test]
fn config_compares_the_outcome_of_a_dump() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.tsv");
    let mut world = World::new();
    world.run_all(&["fill 40", "kill node3"]);
    world.run(&format!("dump '{}'", path.display())).unwrap();
    assert_eq!(differences(&mut world, "config vnodes 4"), "");

    let notes = differences(&mut world, "config replicas 1");
    assert!(notes.contains("now fails") && notes.contains("too few replicas"), "{notes}");

    fs::remove_file(&path).unwrap();
    let notes = differences(&mut world, "config replicas 3");
    assert!(notes.contains("now succeeds, but a replay writes no file"), "{notes}");
    assert!(!path.exists());
}

#[test]
fn dump_that_failed_at_once_is_replayed() {
    let mut world = World::new();
    world.run_all(&["config replicas 1", "fill 40", "kill node3"]);
    world.error("dump -");
    assert!(differences(&mut world, "config replicas 3").contains("`dump -` now succeeds"));
}

#[test]
fn config_compares_the_values_of_a_dump() {
    let mut world = World::new();
    world.run_all(&["fill 40", "kill node3", "removenode node3 --force"]);
    world.run("dump -").unwrap();
    let notes = differences(&mut world, "config replicas 1");
    assert!(notes.contains("`dump -` now has another result"), "{notes}");
}

#[test]
fn dump_that_never_opened_its_file_does_not_open_it_in_a_replay() {
    let folder = tempfile::tempdir().unwrap();
    let mut world = World::with_nodes(1, None);
    world.error(&format!("dump '{}' --via @replica:a", folder.path().join("a.tsv").display()));
    assert!(world.simulation.journal.done()[0].file.is_none());

    assert!(differences(&mut world, "config nodes 3").contains("now succeeds"));
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
}

#[test]
fn sweep_goes_on_after_a_dump_has_failed() {
    let mut world = World::new();
    world.run_all(&["fill 40", "kill node3"]);
    world.run("dump -").unwrap();
    world.run("sweep replicas 1 3 --seeds 1").unwrap();
}

/// Creates a file while a `dump` runs.
struct Intruder<'a>(&'a Path);

impl Progress for Intruder<'_> {
    fn show(&mut self, _: Milestone) {
        fs::write(self.0, "mine").unwrap();
    }

    fn report(&mut self, _: Report) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn replay_repeats_the_failure_of_a_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.tsv");
    let mut world = World::new();
    world.run("fill 2000").unwrap();
    let line = format!("dump '{}'", path.display());
    let error = world.run_with_progress(&line, &mut Intruder(&path)).unwrap_err();
    assert!(error.to_string().contains("already exists"), "{error}");

    assert_eq!(differences(&mut world, "config vnodes 4"), "");
    assert!(world.outcome(1).result.has_failed);
    assert_eq!(fs::read(path).unwrap(), b"mine");
}

#[test]
fn replay_judges_the_rows_by_its_own_limit() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("a\t1\nb\t{}\nc\t3\n", "x".repeat(20_000))).unwrap();
    let config = ClusterConfig { nodes: 3, max_value: 100, ..ClusterConfig::default() };
    let options = SimulationOptions::new(config.clone());
    let simulation = Simulation::open(&options, None, false, CtrlC::default()).unwrap().0;
    let mut world = World { simulation, ended: Vec::new() };
    world.error(&format!("load '{}'", file.path().display()));
    drop(file);

    for (max_value, keys) in [(20_000, 3), (19_999, 0)] {
        let past = world.simulation.replayable_past().ok().unwrap();
        let config = ClusterConfig { max_value, ..config.clone() };
        assert!(world.simulation.rebuild(config, 1, past, &mut NoProgress).is_ok());
        assert_eq!(world.cluster().inspect().count(), keys);
    }
}
