//! Ctrl-C at any moment of any command leaves a session that can be replayed.

use super::*;
use crate::command::Work;

/// Each command that can be stopped, after the commands that it needs. FILE is a new file, and ROWS
/// a file to load.
const STOPPABLE: [(&[&str], &str); 26] = [
    (&[], "fill 300"),
    (&[], "load ROWS"),
    (&[], "dump FILE"),
    (&[], "dump -"),
    (&["kill node1"], "dump FILE"),
    (&[], "keys"),
    (&[], "count"),
    (&[], "show"),
    (&[], "log node1"),
    (&[], "mput a 1 b 2 c 3"),
    (&[], "check"),
    (&["put a 1"], "check --history"),
    (&[], "advance 1s"),
    (&["kill @leader"], "wait failover"),
    (&[], "step 50"),
    (&[], "clients 5 --keys 300"),
    (&["clients 5 --keys 5", "advance 10ms"], "clients stop"),
    (&[], "addnode node5"),
    (&[], "removenode node4"),
    (&["kill node4"], "removenode node4 --force"),
    (&[], "repair"),
    (&[], "clear --data --yes"),
    (&["kill node1"], "restart node1"),
    (&["kill all"], "restart all"),
    (&["partition node1", "advance 5s"], "heal"),
    (&["pause node1", "advance 5s"], "resume node1"),
];

#[test]
fn every_stopped_command_can_be_replayed() {
    for (setup, line) in STOPPABLE {
        let chances = stop_and_replay(40, setup, line, None);
        for chance in BTreeSet::from([0, 1, chances / 2, chances.saturating_sub(1), chances]) {
            stop_and_replay(40, setup, line, Some(chance));
        }
    }
}

#[test]
fn script_repeats_a_stopped_wait_exactly() {
    for (line, chance) in [("advance 1000h", 500), ("goto 1000h", 77), ("wait failover", 3)] {
        let mut world = World::new();
        // Many events share an instant, and Ctrl-C comes between two of them.
        world.run_all(&["latency const:1", "clients 5 --keys 5"]);
        world.cluster().session().interrupt_after(chance);
        world.run(line).unwrap_err();
        world.simulation.interrupt.set(false);

        let script = script::write(&world.simulation);
        assert!(script.caveats.is_empty() && !script.text.contains(line), "{}", script.text);
        let mut again = World::new();
        again.run_all(&script.text.lines().filter(|it| !it.starts_with('#')).collect::<Vec<_>>());
        let hash = |world: &mut World| world.cluster().inspect().event_hash();
        assert_eq!(hash(&mut again), hash(&mut world), "{}", script.text);
    }
}

/// Only the recovery of a long log looks for Ctrl-C.
#[test]
#[ignore = "slow"]
fn restart_that_is_stopped_within_a_log_can_be_replayed() {
    for chance in [1, 2, 4] {
        stop_and_replay(20_000, &["kill all"], "restart all", Some(chance));
    }
}

/// Runs `line` on a cluster with that many `keys`, presses Ctrl-C after `chance` checks for it, and
/// replays the session. Returns the number of checks.
fn stop_and_replay(keys: u32, setup: &[&str], line: &str, chance: Option<u64>) -> u64 {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    fs::write(path("rows"), (0..300).map(|n| format!("row{n}\t1\n")).collect::<String>()).unwrap();
    let quoted = |name| format!("'{}'", path(name).display());
    let line = line.replace("FILE", &quoted("new")).replace("ROWS", &quoted("rows"));

    let mut world = World::new();
    world.run(&format!("fill {keys}")).unwrap();
    setup.iter().for_each(|line| drop(world.run(line).unwrap()));

    let interrupt = world.simulation.interrupt.clone();
    let before = world.cluster().session().interrupt_checks();
    match chance {
        Some(0) => interrupt.set(true),
        Some(chance) => world.cluster().session().interrupt_after(chance),
        None => {}
    }
    let result = world.run(&line);
    assert!(chance.is_some() || result.is_ok(), "{line}: {result:?}");
    if let Err(CommandError::Stopped { work, .. }) = &result {
        let is_named = matches!(work, Work::Command(name) if line.starts_with(name));
        assert!(is_named || *work == Work::UnnamedCommand, "{line} is called {work}");
    }
    let checks = world.cluster().session().interrupt_checks() - before;
    // A press that has not come yet must not stop the next command.
    world.cluster().session().interrupt_after(0);
    interrupt.set(false);

    world.run("advance 100ms").unwrap();
    let hash = world.cluster().inspect().event_hash();
    world.run("advance 1ms").unwrap();
    let undone = world.run("back");
    assert!(undone.is_ok(), "{line}, stopped after {chance:?} of {checks}: {undone:?}");
    assert_eq!(world.cluster().inspect().event_hash(), hash, "{line}, {chance:?}");
    checks
}
