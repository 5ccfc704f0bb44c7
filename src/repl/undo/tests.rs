use std::fs;
use std::sync::atomic::Ordering;

use super::*;
use crate::command::grammar::SPECS;
use crate::command::render::{TextStyle, text};
use crate::command::{ParsedCommand, parse, split};

/// A cluster, its undo log, and the hash of its events after each command that was kept.
struct World {
    cluster: Cluster,
    undo: UndoLog,
    hashes: Vec<u64>,
    /// The answers of the requests that `goto` had left in flight.
    ended: Vec<Result<Response, CommandError>>,
}

impl World {
    fn new() -> World {
        World::in_directory(None)
    }

    fn in_directory(path: Option<&Path>) -> World {
        let config = ClusterConfig { nodes: 4, vnodes: 16, ..ClusterConfig::default() };
        let locked = path.map(|path| LockedDir::lock(path).unwrap());
        let backing = locked.map_or(Backing::Memory, |locked| Backing::Directory {
            locked,
            replicas: None,
            vnodes: None,
            new_uid: 7,
        });
        let undo = UndoLog::new(config.clone(), &backing);
        let (cluster, _) = Cluster::open(config, backing).unwrap();
        let hashes = vec![cluster.event_hash()];
        World { cluster, undo, hashes, ended: Vec::new() }
    }

    fn run(&mut self, line: &str) -> Result<Response, CommandError> {
        let statement = split::statements(line.as_bytes()).unwrap().next().unwrap().unwrap();
        let ParsedCommand { command, effect, .. } = parse(statement).unwrap();
        let kept = self.undo.entries.len();
        let answer = self.undo.execute(&mut self.cluster, line, command, effect, &mut |_| Ok(()));
        drop(self.cluster.take_clients());
        self.ended.extend(std::iter::from_fn(|| take_ended(&mut self.cluster)).map(|(_, answer)| answer));
        if self.undo.entries.len() > kept {
            self.hashes.push(self.cluster.event_hash());
        }
        answer
    }

    fn run_all(&mut self, lines: &[&str]) {
        lines.iter().for_each(|line| drop(self.run(line)));
    }

    fn back(&mut self, count: usize) -> Vec<String> {
        self.undo.back(&mut self.cluster, count, &mut |_| Ok(())).unwrap()
    }

    fn go_to(&mut self, time: u64) -> Vec<String> {
        self.undo.go_to(&mut self.cluster, Time(time), &mut |_| Ok(())).unwrap()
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

#[test]
#[ignore = "slow"]
fn replay_reproduces_every_prefix() {
    let mut world = World::new();
    world.run_all(&LINES);
    let kept: Vec<&str> = world.undo.entries.iter().map(|done| &*done.text).collect();
    assert_eq!(kept, LINES);
    for (count, hash) in world.hashes.iter().enumerate() {
        let again = world.undo.replay(Backing::Memory, count, None, &mut |_| Ok(())).unwrap();
        assert_eq!(
            again.event_hash(),
            *hash,
            "after {:?}",
            count.checked_sub(1).map(|last| &world.undo.entries[last].text)
        );
    }
}

#[test]
fn back_restores_state_for_new_commands() {
    let mut world = World::new();
    world.run_all(&["put apple 1", "removenode node4"]);
    let before = world.hashes[1];
    world.run_all(&["get apple", "show", "check"]);
    assert_eq!(
        world.back(1),
        ["removenode node4", "get apple"],
        "reads are not counted, and what changed nothing not kept"
    );
    assert_eq!(world.cluster.event_hash(), before);
    assert_eq!(world.cluster.members().len(), 4);
    world.run("removenode node1").unwrap();
    assert_eq!(world.cluster.members(), ["node2", "node3", "node4"]);
    assert_eq!(world.back(2), ["put apple 1", "removenode node1"]);
    assert_eq!(world.cluster.event_hash(), world.hashes[0]);
    let error = world.undo.back(&mut world.cluster, 1, &mut |_| Ok(())).err().unwrap();
    assert!(error.to_string().starts_with("KV-E401 there is nothing to undo"), "{error}");
}

#[test]
fn goto_restores_past_state() {
    let mut world = World::new();
    world.run_all(&["put apple 1", "kill node2", "clients 5 --for 1s", "advance 10s"]);
    let mut other = World::new();
    other.run_all(&["put apple 1", "kill node2", "clients 5 --for 1s"]);
    let start = other.cluster.now();
    other.cluster.advance(Time(3_000_000).since(start));
    assert_eq!(world.go_to(3_000_000), Vec::<String>::new(), "the command under way was stopped there");
    assert_eq!(world.cluster.now(), Time(3_000_000));
    assert_eq!(world.cluster.members(), other.cluster.members());
    // From there on it goes as it did.
    let rest = Time(13_000_000).since(world.cluster.now());
    world.cluster.advance(rest);
    other.cluster.advance(Time(13_000_000).since(other.cluster.now()));
    assert_eq!(world.cluster.event_hash(), other.cluster.event_hash());
    assert_eq!(world.go_to(0), ["put apple 1", "kill node2", "clients 5 --for 1s", "advance 10s"]);
    assert_eq!(world.cluster.event_hash(), world.hashes[0]);
}

#[test]
#[ignore = "slow"]
fn goto_never_stays_behind_its_time() {
    let mut world = World::new();
    world.run_all(&LINES);
    let mut starts = Vec::from_iter(world.undo.entries.iter().map(|entry| entry.began.0));
    starts.push(world.cluster.now().0);
    for &[start, end] in starts.array_windows().rev().filter(|[start, end]| end - start > 1) {
        let middle = start.midpoint(end);
        world.go_to(middle);
        assert!([start, middle].contains(&world.cluster.now().0), "{:?} for {middle}", world.cluster.now());
    }
}

#[test]
fn stopped_request_goes_on_as_it_did() {
    for line in ["put a 2", "get a", "del a", "incr a", "explain put a 2"] {
        let mut world = World::new();
        world.run_all(&["put a 1", line]);
        let (began, ended) = (world.undo.entries[1].began, world.cluster.now());
        let hash = world.cluster.event_hash();

        world.go_to(began.0.midpoint(ended.0));
        assert_eq!(world.cluster.requests_in_flight().len(), 1, "{line}");
        while world.cluster.now() < ended || !world.cluster.requests_in_flight().is_empty() {
            assert!(world.cluster.step());
        }
        assert_eq!((world.cluster.now(), world.cluster.event_hash()), (ended, hash), "{line}");
        assert!(take_ended(&mut world.cluster).is_some_and(|(_, answer)| answer.is_ok()), "{line}");
    }
}

#[test]
fn stopped_command_sends_no_further_request() {
    let mut world = World::new();
    world.run("mput a 1 b 2").unwrap();
    world.go_to(1);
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
        ("exists a", "exists", "true\nread from"),
        ("get a -q", "get", "1\n\n"),
        ("mget a b", "get", "get a, a request of the stopped command, has ended:\n1\n"),
        ("dump -", "get", "get a, a request of the stopped command, has ended:\n1\n"),
        ("fill 2", "put", "put key1, a request of the stopped command, has ended:\n"),
    ] {
        let mut world = World::new();
        world.run_all(&["put a 1", line]);
        world.go_to(world.undo.entries[1].began.0 + 1);
        world.cluster.advance(Duration::from_millis(20));

        let (command, answer) = take_ended(&mut world.cluster).unwrap();
        let printed = String::from_utf8(text::render(&answer.unwrap(), TextStyle::default())).unwrap() + "\n";
        assert!(command == name && printed.starts_with(start), "{line}: {command} {printed}");
    }
}

#[test]
fn join_goes_on_after_goto() {
    let mut world = World::new();
    world.run_all(&["fill 20", "addnode node5"]);
    let middle = world.undo.entries[1].began.0.midpoint(world.cluster.now().0);

    assert_eq!(world.go_to(middle), [""; 0]);
    assert_eq!(world.cluster.now(), Time(middle));
    assert!(world.cluster.change_under_way().is_some());
    world.run("advance 1s").unwrap();
    assert!(world.cluster.change_under_way().is_none());
    assert_eq!(world.cluster.ring().owners.len(), 5);
    assert!(matches!(world.run("keys node5"), Ok(Response::Keys { keys, .. }) if !keys.is_empty()));
}

#[test]
fn join_that_has_not_begun_is_undone() {
    let mut world = World::new();
    world.run("addnode node5").unwrap();
    assert_eq!(world.go_to(1), ["addnode node5"]);
    assert_eq!(world.cluster.now(), Time(0));
    world.run("advance 1s").unwrap();
    assert_eq!(world.cluster.members().len(), 4);
}

#[test]
fn step_of_transaction_is_undone_whole() {
    let mut world = World::new();
    world.run_all(&["put a 1", "begin", "incr a"]);
    let began = world.undo.entries[2].began;
    assert_eq!(world.go_to(began.0 + 1), ["incr a"]);
    assert_eq!(world.cluster.now(), began);
}

#[test]
#[ignore = "slow"]
fn sum_holds_wherever_the_coordinator_dies() {
    const TRANSFER: [&str; 5] = ["mput a 100 b 100", "begin", "incr a -10", "incr b 10", "commit"];
    let mut world = World::new();
    world.run_all(&TRANSFER);
    let mut balances = Vec::new();
    for time in (world.undo.entries[4].began.0 + 1..world.cluster.now().0).step_by(700) {
        let mut world = World::new();
        world.run_all(&TRANSFER);
        world.go_to(time);
        let coordinator = world.cluster.requests_in_flight().remove(0).coordinator;
        assert!(world.run("commit t1").is_err_and(|error| error.to_string().contains("still in flight")));
        world.run_all(&[&format!("kill {coordinator}"), "advance 3s"]);
        assert!(matches!(&world.ended[..], [Err(CommandError::Cluster(error))] if error.is_indeterminate()));

        let Ok(Response::GetMany(reads)) = world.run("mget a b") else { panic!("no answer at {time}") };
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
    let state = |world: &World| (world.cluster.now(), world.cluster.event_hash());
    for spec in SPECS.iter().filter(|spec| spec.effect == Effect::Looks) {
        let before = state(&world);
        let command = spec.example.rsplit("; ").next().unwrap();
        drop(world.run(command));
        assert_eq!(state(&world), before, "{command}");
    }
}

#[test]
fn stopped_waits_can_run_on_another_cluster() {
    for line in ["advance 1s", "wait failover", "step 20"] {
        let mut world = World::new();
        world.run_all(&["kill node2", line]);
        let now = Time(world.cluster.now().0 - 1);
        world.go_to(now.0);
        let (_, commands) = world.undo.commands(2, now).unwrap();
        assert!(commands[1].0.starts_with("advance "), "{line}");
    }
}

/// The replay stops the command at the same point as Ctrl-C did.
#[test]
fn interrupted_command_replays_identically() {
    let mut world = World::new();
    let interrupt = CtrlC::default();
    world.cluster.set_interrupt(interrupt.flag());
    world.run_all(&["mput a 1 b 2 c 3", "advance 1s"]);
    interrupt.flag().store(true, Ordering::Relaxed);
    let error = world.run("addnode node5").unwrap_err();
    assert!(matches!(error, CommandError::Stopped { .. }), "{error}");
    interrupt.set(false);
    world.run("advance 3s").unwrap();
    assert_eq!(world.cluster.members().len(), 5);
    let hash = world.cluster.event_hash();
    let again = world.undo.replay(Backing::Memory, world.undo.entries.len(), None, &mut |_| Ok(())).unwrap();
    assert_eq!(again.event_hash(), hash);
}

#[test]
fn replay_rereads_loads_and_skips_dumps() {
    let folder = tempfile::tempdir().unwrap();
    let (loaded, dumped) = (folder.path().join("in.tsv"), folder.path().join("out.tsv"));
    fs::write(&loaded, "a\t1\nb\t2\n").unwrap();
    let mut world = World::new();
    world.run(&format!("load \"{}\"", loaded.display())).unwrap();
    world.run(&format!("dump \"{}\"", dumped.display())).unwrap();
    world.run("put c 3").unwrap();
    fs::remove_file(&dumped).unwrap();
    assert_eq!(world.back(1), ["put c 3"]);
    assert_eq!((world.cluster.event_hash(), dumped.exists()), (world.hashes[2], false));
    fs::write(&loaded, "a\t1\nb\t3\n").unwrap();
    world.run("put c 4").unwrap();
    let error = world.undo.back(&mut world.cluster, 1, &mut |_| Ok(())).err().unwrap().to_string();
    assert!(error.contains("has changed since it was loaded, or is a pipe: nothing was changed"), "{error}");
}

fn contents(world: &World, path: &Path) -> Vec<(Vec<u8>, String)> {
    let names = rewrite::files(&*world.undo.directory.as_ref().unwrap().0.disk).unwrap();
    names.into_iter().map(|name| (fs::read(path.join(&name)).unwrap(), name)).collect()
}

#[test]
fn back_restores_data_directory_bytes() {
    let folder = tempfile::tempdir().unwrap();
    World::in_directory(Some(folder.path())).run_all(&["put yesterday 1", "advance 1s", "kill node1 --power-loss"]);
    let mut world = World::in_directory(Some(folder.path()));
    let mut earlier = Vec::new();
    for line in LINES.iter().filter(|line| !["get", "clients", "nobody"].iter().any(|word| line.contains(word))) {
        earlier.push(contents(&world, folder.path()));
        drop(world.run(line));
    }
    for files in earlier.iter().rev().skip(1).step_by(2) {
        let undone = world.back(2);
        assert!(contents(&world, folder.path()) == *files, "before {undone:?}");
    }
    assert!(LockedDir::lock(folder.path()).is_err(), "the session still has the lock");
}

#[test]
fn failed_replay_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let mut world = World::in_directory(Some(folder.path()));
    world.run_all(&["put a 1", "addnode node5", "put b 2"]);
    let (before, stopped) = (contents(&world, folder.path()), CtrlC::default());
    stopped.set(true);
    world.undo.entries[1].hash ^= 1;
    for (interrupt, reason) in [(stopped, "stopped"), (CtrlC::default(), "'addnode node5' has a different result")] {
        world.undo.interrupt = interrupt;
        let error = world.undo.back(&mut world.cluster, 1, &mut |_| Ok(())).err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
        assert!(contents(&world, folder.path()) == before);
    }
    world.run("put c 3").unwrap();
    drop(world);
    assert_eq!(World::in_directory(Some(folder.path())).cluster.count(), 3);
}

#[test]
fn failed_hand_over_keeps_the_directory() {
    let folder = tempfile::tempdir().unwrap();
    let mut world = World::in_directory(Some(folder.path()));
    world.run_all(&["put a 1", "put b 2"]);
    let before = contents(&world, folder.path());
    let mut other = World::new();
    other.run_all(&["put c 3"]);
    other.undo.entries[0].hash ^= 1;

    assert!(world.undo.hand_over_directory(&mut other.undo, &mut world.cluster).is_err());
    assert!(contents(&world, folder.path()) == before);
    assert_eq!(world.back(1), ["put b 2"]);
    drop(world);
    assert_eq!(World::in_directory(Some(folder.path())).cluster.count(), 1);
}

/// A command that is left out of the undo log must change nothing: `check` once did.
#[test]
#[ignore = "slow"]
fn replay_is_exact_after_every_example() {
    let others = ["load", "dump", "demo", "benchmark", "lesson", "save", "source"];
    for spec in crate::command::grammar::SPECS.iter().filter(|spec| !others.contains(&spec.name)) {
        let mut world = World::new();
        world.run("advance 4ms").unwrap();
        spec.example.split("; ").for_each(|line| drop(world.run(line)));
        world.run_all(&["disk node1 full", "disk node2 full", "disk node3 full", "mget a b c", "advance 1ms"]);
        assert_eq!(world.back(1), ["advance 1ms"], "{}", spec.example);
    }
}

#[test]
fn back_keeps_backup_in_data_directory() {
    let (data, elsewhere) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let mut world = World::in_directory(Some(data.path()));
    world.run_all(&["put apple 1"]);
    let (backup, segment) = (data.path().join("node1.bak"), "00000000000000000001.wal");
    fs::create_dir(&backup).unwrap();
    fs::copy(data.path().join("node1").join(segment), backup.join(segment)).unwrap();

    let error = world.undo.back(&mut world.cluster, 1, &mut |_| Ok(())).unwrap_err().to_string();
    assert!(error.starts_with("KV-E142") && error.contains("node1.bak"), "{error}");
    assert!(backup.join(segment).exists());

    fs::rename(&backup, elsewhere.path().join("node1.bak")).unwrap();
    assert_eq!(world.back(1), ["put apple 1"]);
}

#[test]
fn full_log_reaches_only_its_own_end() {
    let mut world = World::new();
    world.run_all(&["put apple red"]);
    world.undo.bytes = MAX_LOG_BYTES;
    let end = world.cluster.now();
    world.run_all(&["put apple green", "put apple blue"]);
    assert_eq!((world.undo.entries.len(), world.undo.unlogged()), (1, 2));

    let back = world.undo.back(&mut world.cluster, 1, &mut |_| Ok(())).unwrap_err().to_string();
    assert!(back.contains(&format!("which end at {}", duration_literal(end.since_start()))), "{back}");
    assert!(world.undo.go_to(&mut world.cluster, end.plus(Duration::from_micros(1)), &mut |_| Ok(())).is_err());

    world.go_to(end.0);
    let Ok(Response::Get { read, .. }) = world.run("get apple") else { panic!("no value") };
    assert_eq!(read.value.as_deref(), Some(&b"red"[..]));
    world.run_all(&["put apple black"]);
    assert_eq!(world.back(1), ["put apple black"]);
}

#[test]
fn stopped_rewind_keeps_the_directory() {
    let directory = tempfile::tempdir().unwrap();
    let mut world = World::in_directory(Some(directory.path()));
    world.run("put apple 1").unwrap();
    let World { cluster, undo, .. } = world;
    cluster.close().unwrap();
    drop(undo);

    let mut world = World::in_directory(Some(directory.path()));
    world.run("put cherry 1").unwrap();
    world.undo.interrupt.set(true);
    let error = world.undo.back(&mut world.cluster, 1, &mut |_| Ok(())).unwrap_err();
    assert!(matches!(error, CommandError::Stopped { command: "going back", .. }), "{error}");
    world.run("put grape 1").unwrap();
    let World { cluster, undo, .. } = world;
    cluster.close().unwrap();
    drop(undo);

    assert_eq!(World::in_directory(Some(directory.path())).cluster.count(), 3);
}
