mod directory;
mod files;
mod interrupts;
mod power_cut;

use std::collections::BTreeSet;
use std::fs;

use kvsim_core::types::Time;

use super::*;
use crate::command::grammar::SPECS;
use crate::command::render::{TextStyle, text};
use crate::command::take_ended;
use crate::session::input::parse_line;
use crate::session::progress::NoProgress;

/// A simulation, and what it has reported.
struct World {
    simulation: Simulation,
    /// The answers of the requests that `goto` had left in flight.
    ended: Vec<CommandResult>,
}

impl World {
    fn new() -> World {
        World::open(None)
    }

    fn open(directory: Option<DataDir>) -> World {
        World::with_nodes(4, directory)
    }

    fn with_nodes(nodes: usize, directory: Option<DataDir>) -> World {
        // Small segments make the nodes compact their WALs.
        let test_options = TestOptions { segment_bytes: 16 << 10, ..TestOptions::default() };
        let config = ClusterConfig { nodes, vnodes: 16, ..ClusterConfig::default() };
        let options = SimulationOptions { test_options, ..SimulationOptions::new(config) };
        World {
            simulation: Simulation::open(&options, directory, false, CtrlC::default()).unwrap().0,
            ended: Vec::new(),
        }
    }

    fn cluster(&mut self) -> &mut Cluster {
        &mut self.simulation.player.cluster
    }

    fn outcome(&self, index: usize) -> journal::Outcome {
        self.simulation.journal.done()[index].outcome
    }

    fn run(&mut self, line: &str) -> CommandResult {
        self.run_with_progress(line, &mut NoProgress)
    }

    fn run_with_progress(&mut self, line: &str, progress: &mut dyn Progress) -> CommandResult {
        let input = parse_line(line.as_bytes()).next().unwrap();
        let result = self.simulation.execute(input.typed, input.parsed.ok().unwrap(), progress);
        for report in self.simulation.take_reports() {
            if let Report::Ended(_, result) = report {
                self.ended.push(*result);
            }
        }
        result
    }

    fn run_all(&mut self, lines: &[&str]) {
        lines.iter().for_each(|line| drop(self.run(line)));
    }

    fn error(&mut self, line: &str) -> String {
        self.run(line).unwrap_err().to_string()
    }

    /// Returns the commands that `line` has undone or redone.
    fn travel(&mut self, line: &str) -> Vec<String> {
        let Response::Travelled { commands, .. } = self.run(line).unwrap() else {
            panic!("{line} has not travelled")
        };
        commands
    }

    fn back(&mut self, count: usize) -> Vec<String> {
        self.travel(&format!("back {count}"))
    }

    fn go_to(&mut self, time: u64) -> Vec<String> {
        self.travel(&format!("goto {time}us"))
    }
}

/// All that a session can do to a cluster, refusals too.
const LINES: [&str; 22] = [
    "put apple 1",
    "put apple 2 --consistency all",
    "mput a 1 b 2 c 3 d 4",
    "get apple",
    "clients 20 --for 300ms",
    "advance 100ms",
    "addnode node5",
    "kill node2",
    "removenode nobody",
    "advance 2s",
    "put banana 3 --ttl 1s",
    "partition node1 | node3,node4",
    "consistency one",
    "put cherry 4",
    "step 5",
    "heal",
    "restart node2",
    "kill node3 --power-loss",
    "restart node3",
    "repair",
    "removenode node5",
    "clear --data --yes",
];

/// Returns the microseconds that the first election takes.
fn session_start() -> u64 {
    World::new().cluster().now().0
}

#[test]
#[ignore = "slow"]
fn redo_reproduces_every_prefix() {
    let mut world = World::new();
    world.run_all(&LINES);
    let hash = world.cluster().inspect().event_hash();

    assert_eq!(world.go_to(session_start()), LINES);

    let mut redone = Vec::new();
    while world.simulation.can_redo() {
        redone.extend(world.travel("redo 1"));
    }

    assert_eq!(redone, LINES);
    assert_eq!(world.cluster().inspect().event_hash(), hash);
}

#[test]
fn back_restores_state_for_new_commands() {
    let mut world = World::new();
    world.run_all(&["put apple 1", "removenode node4"]);
    let before = world.outcome(0).fingerprint.unwrap().event_hash;
    world.run_all(&["get apple", "show", "check"]);

    assert_eq!(
        world.back(1),
        ["removenode node4", "get apple"],
        "reads are not counted, and what changed nothing not kept"
    );
    assert_eq!(world.cluster().inspect().event_hash(), before);
    assert_eq!(world.cluster().members().len(), 4);

    world.run("removenode node1").unwrap();
    assert_eq!(world.cluster().members(), ["node2", "node3", "node4"]);

    assert_eq!(world.back(2), ["put apple 1", "removenode node1"]);
    assert_eq!(
        world.cluster().inspect().event_hash(),
        World::new().cluster().inspect().event_hash()
    );

    let error = world.run("back").unwrap_err();
    assert!(error.to_string().starts_with("KV-E401 there is nothing to undo"), "{error}");
}

#[test]
fn goto_restores_past_state() {
    let mut world = World::new();
    world.run_all(&["put apple 1", "kill node2", "clients 5 --for 1s", "advance 10s"]);
    let mut other = World::new();
    other.run_all(&["put apple 1", "kill node2", "clients 5 --for 1s"]);
    let start = other.cluster().now();
    other.cluster().advance(Time(3_000_000).since(start));

    assert_eq!(
        world.go_to(3_000_000),
        Vec::<String>::new(),
        "the command under way was stopped there"
    );
    assert_eq!(world.cluster().now(), Time(3_000_000));
    assert_eq!(world.cluster().members(), other.cluster().members());

    // From there on it goes as it did.
    let rest = Time(13_000_000).since(world.cluster().now());
    world.cluster().advance(rest);
    other.cluster().advance(rest);
    assert_eq!(world.cluster().inspect().event_hash(), other.cluster().inspect().event_hash());

    assert_eq!(
        world.go_to(session_start()),
        ["put apple 1", "kill node2", "clients 5 --for 1s", "advance 10s"]
    );
    assert_eq!(
        world.cluster().inspect().event_hash(),
        World::new().cluster().inspect().event_hash()
    );
}

#[test]
#[ignore = "slow"]
fn goto_never_stays_behind_its_time() {
    let mut world = World::new();
    world.run_all(&LINES);
    let mut starts: Vec<_> =
        world.simulation.journal.past().map(|entry| entry.outcome.began.0).collect();
    starts.push(world.cluster().now().0);

    for &[start, end] in starts.array_windows().rev().filter(|[start, end]| end - start > 1) {
        let middle = start.midpoint(end);
        world.go_to(middle);
        assert!(
            [start, middle].contains(&world.cluster().now().0),
            "{:?} for {middle}",
            world.cluster().now()
        );
    }
}

#[test]
fn stopped_request_goes_on_as_it_did() {
    for line in ["put a 2", "get a", "del a", "incr a", "explain put a 2"] {
        let mut world = World::new();
        world.run_all(&["put a 1", line]);
        let (began, ended) = (world.outcome(1).began, world.cluster().now());
        let hash = world.cluster().inspect().event_hash();

        world.go_to(began.0.midpoint(ended.0));
        assert_eq!(world.cluster().inspect().requests_in_flight().len(), 1, "{line}");

        while world.cluster().now() < ended
            || !world.cluster().inspect().requests_in_flight().is_empty()
        {
            assert!(world.cluster().step());
        }
        assert_eq!(
            (world.cluster().now(), world.cluster().inspect().event_hash()),
            (ended, hash),
            "{line}"
        );
        assert!(take_ended(world.cluster()).is_some_and(|(_, answer)| answer.is_ok()), "{line}");
    }
}

#[test]
fn stopped_command_sends_no_further_request() {
    let mut world = World::new();
    world.run("mput a 1 b 2").unwrap();
    world.go_to(session_start() + 1);
    world.run_all(&["advance 100ms", "put c 3"]);

    // A later replay stops it at the same place, and does not report it again.
    world.back(1);
    world.run("advance 100ms").unwrap();

    assert!(matches!(&world.ended[..], [Ok(Response::Part { key, .. })] if key.bytes() == b"a"));
    assert!(matches!(world.run("count"), Ok(Response::Count { keys: 1, .. })));
}

#[test]
fn stopped_request_answers_for_its_command() {
    for (line, name, start) in [
        ("exists a", "exists", "true\nRead from"),
        ("get a -q", "get", "1\n\n"),
        ("mget a b", "get", "`get a`, a request of the stopped command, has ended:\n1\n"),
        ("dump - --via node1", "get", "`get a`, a request of the stopped command, has ended:\n1\n"),
        ("fill 1", "put", "`put key1`, a request of the stopped command, has ended:\n"),
    ] {
        let mut world = World::new();
        world.run_all(&["put a 1", line]);
        world.go_to(world.outcome(1).began.0 + 1);
        world.cluster().advance(Duration::from_millis(20));

        let (command, answer) = take_ended(world.cluster()).unwrap();
        let printed =
            String::from_utf8(text::render(&answer.unwrap(), TextStyle::default())).unwrap() + "\n";
        assert_eq!(command, name, "{line}: {command} {printed}");
        assert!(printed.starts_with(start), "{line}: {command} {printed}");
    }
}

#[test]
fn join_goes_on_after_goto() {
    let mut world = World::new();
    world.run_all(&["fill 20", "addnode node5"]);
    let middle = world.outcome(1).began.0.midpoint(world.cluster().now().0);

    assert_eq!(world.go_to(middle), [""; 0]);
    assert_eq!(world.cluster().now(), Time(middle));
    assert!(world.cluster().inspect().change_under_way().is_some());

    world.run("advance 1s").unwrap();
    assert!(world.cluster().inspect().change_under_way().is_none());
    assert_eq!(world.cluster().inspect().ring().owners.len(), 5);
    assert!(matches!(world.run("keys node5"), Ok(Response::Keys { keys, .. }) if !keys.is_empty()));
}

#[test]
fn join_that_has_not_begun_is_undone() {
    let mut world = World::new();
    world.run_all(&["kill node1", "addnode node5"]);
    assert_eq!(world.go_to(session_start() + 1), ["addnode node5"]);
    assert_eq!(world.cluster().now(), Time(session_start()));
    world.run("advance 1s").unwrap();
    assert_eq!(world.cluster().members().len(), 4);
}

#[test]
fn step_of_transaction_is_undone_whole() {
    let mut world = World::new();
    world.run_all(&["put a 1", "begin", "incr a"]);
    let began = world.outcome(2).began;
    assert_eq!(world.go_to(began.0 + 1), ["incr a"]);
    assert_eq!(world.cluster().now(), began);
}

#[test]
fn sum_holds_wherever_the_coordinator_dies() {
    const TRANSFER: [&str; 5] = ["mput a 100 b 100", "begin", "incr a -10", "incr b 10", "commit"];
    let mut world = World::new();
    world.run_all(&TRANSFER);

    let mut balances = Vec::new();
    for time in (world.outcome(4).began.0 + 1..world.cluster().now().0).step_by(700) {
        let mut world = World::new();
        world.run_all(&TRANSFER);
        world.go_to(time);
        let coordinator = world.cluster().inspect().requests_in_flight().remove(0).coordinator;
        assert!(
            world
                .run("commit t1")
                .is_err_and(|error| error.to_string().contains("still in flight"))
        );

        world.run_all(&[&format!("kill {coordinator}"), "advance 3s"]);
        assert!(matches!(
            &world.ended[..],
            [Err(error)] if error.diagnostic().is_indeterminate
        ));

        let Ok(Response::GetMany(reads)) = world.run("mget a b") else {
            panic!("no answer at {time}")
        };
        let values = reads.into_iter().map(|read| read.result.unwrap().value.unwrap().to_vec());
        balances.push(String::from_utf8(values.collect::<Vec<_>>().join(&b' ')).unwrap());
    }

    balances.dedup();
    assert_eq!(balances, ["100 100", "90 110"]);
}

/// A command that claimed to only look would be missing from every replay.
#[test]
fn commands_that_look_change_nothing() {
    let mut world = World::new();
    world.run("put apple 1").unwrap();
    let state = |world: &mut World| (world.cluster().now(), world.cluster().inspect().event_hash());
    for spec in SPECS.iter().filter(|spec| spec.effect == Effect::Looks) {
        let before = state(&mut world);
        let command = spec.example.rsplit("; ").next().unwrap();
        drop(world.run(command));
        assert_eq!(state(&mut world), before, "{command}");
    }
}

#[test]
fn stopped_waits_can_run_on_another_cluster() {
    for line in ["advance 1s", "wait failover", "step 20"] {
        let mut world = World::new();
        world.run_all(&["kill node2", line]);
        let now = Time(world.cluster().now().0 - 1);
        world.go_to(now.0);
        world.run("config vnodes 4").unwrap();
        assert_eq!(world.cluster().now(), now, "{line}");
    }
}

/// The replay stops the command at the same point as Ctrl-C did.
#[test]
fn interrupted_command_replays_identically() {
    let mut world = World::new();
    let interrupt = world.simulation.interrupt.clone();
    world.run_all(&["mput a 1 b 2 c 3", "advance 1s"]);

    interrupt.set(true);
    let error = world.run("addnode node5").unwrap_err();
    assert!(matches!(error, CommandError::Stopped { .. }), "{error}");

    interrupt.set(false);
    world.run("advance 3s").unwrap();
    assert_eq!(world.cluster().members().len(), 5);

    let hash = world.cluster().inspect().event_hash();
    world.back(2);
    world.travel("redo");
    assert_eq!(world.cluster().inspect().event_hash(), hash);
}

#[test]
fn replayed_dump_skips_client_keys() {
    let mut world = World::new();
    world.run_all(&["mput kvsim:client:0 1 mine 2", "dump -", "put c 3"]);
    let dumped = world.outcome(1).fingerprint.unwrap().event_hash;

    assert_eq!(world.back(1), ["put c 3"]);
    assert_eq!(world.cluster().inspect().event_hash(), dumped);
}

#[test]
fn replay_touches_no_files() {
    let folder = tempfile::tempdir().unwrap();
    let (loaded, dumped) = (folder.path().join("in.tsv"), folder.path().join("out.tsv"));
    fs::write(&loaded, "a\t1\nb\t2\n").unwrap();

    let mut world = World::new();
    world.run(&format!("load '{}'", loaded.display())).unwrap();
    world.run(&format!("dump '{}'", dumped.display())).unwrap();
    world.run("put c 3").unwrap();
    fs::remove_file(&loaded).unwrap();
    fs::remove_file(&dumped).unwrap();

    assert_eq!(world.back(1), ["put c 3"]);
    assert_eq!(
        (world.cluster().inspect().event_hash(), dumped.exists()),
        (world.outcome(1).fingerprint.unwrap().event_hash, false)
    );
}

#[test]
fn replay_reads_each_version_of_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("input");
    let load = format!("load '{}'", file.display());
    let latency = format!("latency 'file:{}'", file.display());
    let mut world = World::new();
    for (line, content, is_valid) in [
        (&load, "a\t1\nbad\nc\t3\n", false),
        (&latency, "bad\n", false),
        (&latency, "2\n3\n", true),
        (&load, "a\t1\nb\t2\nc\t3", true),
    ] {
        fs::write(&file, content).unwrap();
        assert_eq!(world.run(line).is_ok(), is_valid, "{content}");
    }
    fs::remove_file(&file).unwrap();

    let hash = world.cluster().inspect().event_hash();
    world.back(2);
    assert_eq!(world.cluster().inspect().count(), 0);
    world.travel("redo");
    assert_eq!(world.cluster().inspect().event_hash(), hash);

    assert!(world.simulation.export(&mut NoProgress).is_ok());
    let replayed = world.run("config vnodes 4").unwrap();
    assert!(
        matches!(replayed, Response::Replayed { change, .. } if change.effects.notes.is_empty())
    );
}

/// A command that is left out of a replay must change nothing: `check` once did.
#[test]
#[ignore = "slow"]
fn replay_is_exact_after_every_example() {
    let others = ["load", "dump", "demo", "benchmark", "lesson", "save", "source"];
    for spec in crate::command::grammar::SPECS.iter().filter(|spec| !others.contains(&spec.name)) {
        let mut world = World::new();
        world.run("advance 4ms").unwrap();
        spec.example.split("; ").for_each(|line| drop(world.run(line)));
        world.run_all(&[
            "disk node1 full",
            "disk node2 full",
            "disk node3 full",
            "mget a b c",
            "advance 1ms",
        ]);
        assert_eq!(world.back(1), ["advance 1ms"], "{}", spec.example);
    }
}

#[test]
fn full_journal_refuses_undo_but_still_redoes() {
    let mut world = World::new();
    world.run_all(&["put apple red", "put apple green", "back"]);
    let fill = |world: &mut World| {
        world.simulation.add_answered("x".repeat(journal::MAX_JOURNAL_MIB << 19).into(), None, None)
    };
    fill(&mut world);
    let reports = world.simulation.take_reports();
    assert!(matches!(&reports[..], [Report::Note(note)] if note.contains("journal is full")));
    assert_eq!(world.travel("redo"), ["put apple green"]);

    world.back(1);
    fill(&mut world);
    world.run("put apple blue").unwrap();
    assert!(world.error("redo").contains("nothing to redo"));
    for line in ["back", "goto 8ms", "config vnodes 4"] {
        assert!(world.error(line).contains("have filled the journal"), "{line}");
    }
    assert!(script::write(&world.simulation).caveats[0].contains("filled the journal"));
}

#[test]
fn discarded_commands_free_their_space() {
    let mut journal = Journal::default();
    // The journal counts a text twice, so this entry fills half of it.
    let text = "x".repeat(journal::MAX_JOURNAL_MIB << 18);
    for _ in 0..2 {
        journal.push(Entry::new(text.clone().into(), Action::Nothing));
        assert!(!journal.is_full());
        journal.move_to(0, Vec::new());
        journal.discard_undone();
    }
}

#[test]
fn checkpoint_limits_undo() {
    let mut world = World::new();
    world.run("put a 1").unwrap();
    world.simulation.set_checkpoint();
    assert_eq!(world.simulation.count_changes(), 0);
    assert!(!world.simulation.return_to_checkpoint().unwrap());

    world.run("put b 2").unwrap();
    assert!(world.simulation.count_changes() > 0);
    assert!(world.simulation.return_to_checkpoint().unwrap());
    assert_eq!(world.cluster().inspect().count(), 1);
}

/// `config vnodes` compares these digests to name the commands whose result has changed.
#[test]
fn digest_depends_on_the_value_read() {
    for read in ["get a", "mget a b", "explain get a", "incr a", "explain incr a"] {
        let mut world = World::new();
        world.run_all(&["put a 1", read, "put a 2", read]);
        let [first, second] = [1, 3].map(|index| world.outcome(index).result);
        assert!(first != second, "{read}");
        assert!(!first.has_failed, "{read}");
    }
}

#[test]
fn partly_failed_mput_discards_undone_commands() {
    let mut world = World::new();
    world.run_all(&["kill node1", "kill node2", "advance 1ms", "back"]);

    assert!(!world.run("mput a 1 b 2 c 3 d 4 e 5 f 6").unwrap().ok());
    assert!(world.cluster().inspect().count() > 0);
    assert!(!world.simulation.can_redo());
}

#[test]
fn script_warns_only_about_a_dump_to_a_file() {
    let directory = tempfile::tempdir().unwrap();
    let mut world = World::new();
    world.run("dump -").unwrap();
    assert!(script::write(&world.simulation).caveats.is_empty());

    world.run(&format!("dump '{}'", directory.path().join("a.tsv").display())).unwrap();
    assert!(script::write(&world.simulation).caveats[0].contains("fails while its file exists"));
}

#[test]
fn missing_file_keeps_its_error_in_a_replay() {
    let mut world = World::new();
    world.error("load missing.tsv");
    let entry = &world.simulation.journal.done()[0];
    assert!(matches!(entry.action, Action::Spoil(_) | Action::Nothing));
    assert!(entry.answer.is_some());
}

#[test]
fn every_explain_names_a_moment_inside_its_request() {
    for lines in [
        "explain put a 2",
        "explain get a",
        "explain incr a",
        "begin; get a; explain commit",
        "begin; mput a 1 b 2; explain commit",
    ] {
        let mut world = World::new();
        world.run_all(&["put a 1", "advance 1s"]);
        let explained = lines
            .split("; ")
            .map(|line| world.run(line).unwrap())
            .collect::<Vec<_>>()
            .pop()
            .unwrap();

        let printed = String::from_utf8(text::render(&explained, TextStyle::default())).unwrap();
        let goto = printed.lines().find_map(|line| line.split_once("` goes back")).unwrap().0;
        assert_eq!(world.travel(goto.strip_prefix('`').unwrap()), [""; 0]);
        assert_eq!(world.cluster().inspect().requests_in_flight().len(), 1, "{lines}");
    }
}

#[test]
fn goto_keeps_the_ring() {
    let mut world = World::new();
    world.run_all(&["advance 50ms", "put a 1", "config vnodes 4"]);
    let hash = world.cluster().inspect().event_hash();

    assert_eq!(world.go_to(20_000), ["put a 1"]);
    assert_eq!(world.cluster().config().vnodes, 4);

    assert_eq!(world.back(1), ["config vnodes 4"]);
    assert_eq!((world.cluster().config().vnodes, world.cluster().now()), (16, Time(20_000)));

    world.travel("redo");
    assert_eq!(
        (world.cluster().config().vnodes, world.cluster().inspect().event_hash()),
        (4, hash)
    );
}

#[test]
fn inexact_replay_is_refused() {
    let mut world = World::new();
    world.run("put a 1").unwrap();
    // The journal does not know of this.
    world.cluster().kill("node1").unwrap();
    world.run_all(&["put b 2", "put c 3"]);

    assert!(world.error("back").contains("`put b 2` has a different result"));
    assert_eq!(world.cluster().inspect().count(), 3);
}
