//! A command finishes what it starts, and so does `exit`. The golden script `direct_effects` has
//! the cases in memory.

use std::fs;
use std::path::Path;

use crate::cli::{json, kvsim, text};

/// Runs a session in a data directory, and returns both streams.
fn session(folder: &Path, commands: &str, flags: &[&str]) -> String {
    let output = kvsim(folder)
        .args(["--data-dir", "d", "-c", commands])
        .args(flags)
        .output()
        .expect("the program");
    text(&output.stdout) + &text(&output.stderr)
}

/// Runs two sessions in one directory, and checks what each says.
#[track_caller]
fn assert_sessions(flags: &[&str], sessions: [(&str, &[&str]); 2]) {
    let folder = tempfile::tempdir().expect("a folder");
    for (commands, expected) in sessions {
        let said = session(folder.path(), commands, flags);
        assert!(expected.iter().all(|part| said.contains(part)), "{commands}\n{said}");
    }
}

/// Returns the virtual microseconds that `command` takes after `before`.
fn duration(before: &str, command: &str) -> u64 {
    let (answers, _) = json(&format!("{before}; clock; {command}; clock"), &[]);
    let clocks = answers.iter().filter(|answer| answer["command"] == "clock");
    let times: Vec<_> = clocks.map(|clock| clock["virtual_us"].as_u64().expect("a time")).collect();
    times[1] - times[0]
}

#[test]
fn put_waits_for_no_faulty_replica_and_no_other_client() {
    for before in [
        "slow node3 100x",
        "disk node3 slow",
        "pause node3",
        "kill node3",
        "partition node3",
        "clients 50",
    ] {
        assert!(duration(before, "put apple red") < 4_000, "{before}");
    }
}

#[test]
fn faults_and_inspection_take_no_time() {
    assert_eq!(
        duration(
            "clients 5 --for 1s; drop 100%; advance 5s",
            "drop 0%; kill node1; show; stats; leader; check"
        ),
        0
    );
}

#[test]
fn wait_for_gossip_is_bounded() {
    assert!((9_900_000..=10_000_000).contains(&duration("drop 100%; advance 5s", "heal disk")));
}

#[test]
fn exit_delivers_writes_and_hints() {
    for commands in [
        "slow node3 100x; put apple red",
        "kill node3; put apple red; restart node3",
        "latency 80ms; put apple red --consistency one",
    ] {
        assert_sessions(
            &[],
            [(commands, &["The data is saved in d.\n"]), ("show", &["1 key, stored as 3 copies"])],
        );
    }
}

#[test]
fn exit_ends_clients_and_transactions_and_leaves_killed_nodes() {
    let commands = "kill node3; clients 5; advance 10ms; begin; put apple red";
    let said = ["requests succeeded", "t1 was not committed", "The data is saved in d.\n"];
    assert_sessions(&[], [(commands, &said), ("get apple; leader", &["(nil)", "is the leader"])]);
}

#[test]
fn exit_finishes_a_join() {
    let folder = tempfile::tempdir().expect("a folder");
    let said = session(folder.path(), "fill 20; goto 1s; addnode node4; goto 1005ms", &[]);
    assert!(
        said.split_once("node4 joins").is_some_and(|(_, later)| later.contains("Node added")),
        "{said}"
    );
}

#[test]
fn reopening_names_client_keys_separately() {
    // Without a quorum, the exit cannot delete them.
    let commands = "put apple red; clients 1 --keys 20 --for 10ms; advance 1s; kill all";
    let said = ["restored with 1 key plus 20 client keys from d"];
    assert_sessions(&[], [(commands, &[]), ("clock", &said)]);
}

#[test]
fn exit_compacts() {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("docs.tsv"), format!("doc\t{}\n", "x".repeat(500_000)).repeat(8))
        .expect("a file");
    for _ in 0..5 {
        session(folder.path(), "load docs.tsv", &["--nodes", "1"]);
    }
    let files = fs::read_dir(folder.path().join("d/node1")).expect("a log");
    let bytes: u64 =
        files.map(|file| file.and_then(|file| file.metadata()).expect("a file").len()).sum();
    assert!((500_000..14_000_000).contains(&bytes), "{bytes}");
}

#[test]
fn forced_removal_reports_its_losses_after_reopening() {
    let commands = "addnode node4; addnode node5; fill 20; kill node2; kill node3 --at reading; \
                    removenode node2 --force";
    let said = [
        "the unfinished removal of node2 is now complete",
        "was lost with node2",
        "to `removenode --force`",
    ];
    assert_sessions(
        &["--replicas", "1"],
        [(commands, &["(node2 leaves); the next start"]), ("check", &said)],
    );
}

#[test]
fn removal_that_was_only_proposed_is_reported_after_reopening() {
    let commands =
        "addnode node4; fill 20; kill node2; advance 5s; partition node3; removenode node2 --force";
    assert_sessions(
        &["--replicas", "1"],
        [(commands, &["a change is only 5% done"]), ("count", &["was lost with node2"])],
    );
}

#[test]
fn goto_stops_in_the_wait_of_a_restart() {
    let (answers, _) = json("kill node3; goto 5s; restart node3; goto 5001ms; clock", &[]);
    assert_eq!(answers.last().expect("the clock")["virtual_us"], 5_001_000);
}

#[test]
fn healed_skew_does_not_move_the_next_session() {
    let commands = "put session alive --ttl 30m; skew node3 +1h; put other old --via node3; heal";
    let later = "put other new; mget session other; check";
    assert_sessions(
        &[],
        [(commands, &["in the future"]), (later, &["session = alive\nother = new", " hold"])],
    );
}

#[test]
fn clients_name_the_write_backs_of_a_hot_key() {
    let says = |keys| {
        let commands = format!("clients --rate 800 --keys {keys} --for 2s; advance 4s");
        text(&crate::cli::run(&commands, &["--capacity", "1000"]).stdout).contains("write-backs")
    };
    assert!(says(1));
    assert!(!says(1_000));
}
