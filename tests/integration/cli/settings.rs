//! `config` and `clients stop`.

use std::path::Path;

use kvsim::command::numbers::grouped;
use serde_json::Value;

use crate::cli::{json, kvsim, run, text};

/// Returns the last answer of commands that must all succeed, and leave every invariant intact.
fn last(commands: &str, flags: &[&str]) -> Value {
    let (mut answers, errors) = json(&format!("{commands}; check"), flags);
    assert!(errors.iter().all(|error| error["ok"] != false), "{errors:?}");
    let checked = answers.pop().unwrap();
    assert_eq!(checked["ok"], true, "{checked}");
    answers.pop().unwrap()
}

fn printed(commands: &str, flags: &[&str]) -> String {
    let output = run(commands, flags);
    text(&output.stdout) + &text(&output.stderr)
}

/// A value for each setting that is not its default.
const SETTINGS: [(&str, &str); 23] = [
    ("nodes", "5"),
    ("zones", "2,3"),
    ("replicas", "2"),
    ("vnodes", "4"),
    ("seed", "7"),
    ("consistency", "all"),
    ("read", "1"),
    ("write", "two"),
    ("timeout", "2m"),
    ("hedge", "off"),
    ("latency", "exp:2"),
    ("sync", "never"),
    ("cache-entries", "2k"),
    ("miss-cost", "3ms"),
    ("max-value", "1KB"),
    ("phi", "5"),
    ("hints", "off"),
    ("repair", "10s"),
    ("capacity", "1k"),
    ("service", "exp"),
    ("bandwidth", "1Gbit/s"),
    ("queue", "7"),
    ("shed", "0.5s"),
];

#[test]
fn config_takes_the_values_of_flags() {
    let names = kvsim::command::settings::SETTINGS.iter().map(|setting| setting.name);
    assert!(names.eq(SETTINGS.map(|(name, _)| name)));

    let flags = SETTINGS.map(|(name, value)| format!("--{name}={value}"));
    let commands = SETTINGS.map(|(name, value)| format!("config {name} {value}; ")).concat();
    assert_eq!(
        last(&format!("{commands}config"), &[]),
        last("config", &flags.each_ref().map(String::as_str))
    );
    let count = SETTINGS.len();
    assert_eq!(last(&format!("{commands}back {count}; config"), &[]), last("config", &[]));
}

#[test]
fn invalid_setting_changes_nothing() {
    for line in [
        "config trust 1",
        "config sync 1",
        "config vnodes 0",
        "config queue 5",
        "config zones 1000,1000",
        "config latency file:Cargo.toml",
        "clients stop",
    ] {
        let output = printed(&format!("{line}; back"), &[]);
        assert_eq!(output.matches("KV-E401").count(), 2, "{output}");
    }
}

/// One node keeps running, one restarts, and one joins.
#[test]
fn cache_size_applies_to_all_nodes() {
    let flags = ["--nodes", "2", "--replicas", "1", "--vnodes", "16"];
    let reads =
        format!("mget{}", (1..=30).map(|number| format!(" key{number}")).collect::<String>());
    let commands = format!(
        "fill 30; kill node2; config cache-entries 1; restart node2; addnode node3; {reads}; \
         {reads}"
    );
    assert_eq!(last(&format!("{commands}; metrics"), &flags)["cache_hits"], 0);
    assert_eq!(last(&format!("fill 30; {reads}; config cache-entries 1"), &flags)["evicted"], 28);
}

/// The boot record makes a node distrust its log exactly if it may have acknowledged writes that
/// were not synced.
#[test]
fn power_loss_follows_the_sync_policy() {
    const PUT: &str = "put a 1 --consistency all";
    const LOSS: &str = "kill node1 --power-loss";

    for (from, commands, is_synced, is_restored) in [
        ("never", format!("{PUT}; config sync always; {LOSS}"), true, false),
        ("never", format!("config sync always; {PUT}; {LOSS}"), true, false),
        ("never", format!("{PUT}; pause node1; config sync always; {LOSS}"), true, false),
        (
            "never",
            format!("{PUT}; kill node1; config sync always; restart node1; {LOSS}"),
            true,
            false,
        ),
        ("never", format!("{PUT}; {LOSS}; config sync always"), false, true),
        ("never", format!("config sync interval; {PUT}; advance 200ms; {LOSS}"), true, true),
        ("always", format!("config sync never; {PUT}; {LOSS}"), false, true),
    ] {
        let output = printed(
            &format!("advance 1s; {commands}; restart node1; check"),
            &["--sync", from, "--vnodes", "4"],
        );
        let found =
            ["no acknowledged write is lost", "so it copied", "cannot know", "invariant holds"]
                .map(|it| output.contains(it));
        assert_eq!(
            found,
            [is_synced, is_restored, is_synced && is_restored, true],
            "{commands}\n{output}"
        );
    }
}

#[test]
fn sync_always_is_not_advised_twice() {
    let output = printed("explain put a 1; log node3", &["--sync", "always"]);
    assert!(output.contains("only after its sync"), "{output}");
    assert!(!output.contains("config sync always"), "{output}");
}

#[test]
fn hedge_applies_to_running_nodes() {
    let took = |hedge| {
        let read =
            last(&format!("put a 1; config hedge {hedge}; pause node1; get a --via node2"), &[]);
        read["virtual_us"].as_u64().unwrap()
    };
    assert!(took("30ms") >= took("5ms") + 20_000);
}

/// Some requests lose their coordinator, and the others wait for replicas.
#[test]
fn open_requests_keep_their_timeout() {
    let stuck = "pause node3; clients 8 --for 1ms --consistency all; advance 50ms";
    for timeout in ["10ms", "5s"] {
        let report =
            last(&format!("{stuck}; config timeout {timeout}; kill node1; clients stop"), &[]);
        assert!(
            (1_000_000..1_010_000).contains(&report["virtual_us"].as_u64().unwrap()),
            "{report}"
        );
    }
}

#[test]
fn queues_drain_without_capacity() {
    let report = last(
        "config capacity 10; clients 20 --for 1ms; advance 5ms; config capacity off; clients stop",
        &[],
    );
    assert_eq!(report["total"]["failures"], 0, "{report}");
}

#[test]
fn stop_does_not_wait_for_backoff() {
    let clients = "clients --rate 100 --for 1h --consistency all --retries 9 --backoff 1m";
    let (answers, _) = json(
        &format!("config timeout 10ms; pause node3; {clients}; advance 100ms; clients stop"),
        &[],
    );
    let report = answers.last().unwrap();
    assert!(report["virtual_us"].as_u64().unwrap() < 150_000, "{report}");
    assert_eq!(report["total"]["to_us"], 100_000);
    assert_eq!(report["total"]["failures"], report["total"]["offered"]);
}

/// Requests are under way at the stop, and end after it.
#[test]
fn rates_agree_with_counts() {
    for clients in ["clients --rate 1000", "clients 4 --retries 1"] {
        let commands = format!("{clients} --for 10s; advance 5ms; clients stop");
        let report = last(&commands, &[]);
        let ok: u64 = report["operations"]
            .as_array()
            .unwrap()
            .iter()
            .map(|kind| kind["ok"].as_u64().unwrap())
            .sum();
        assert_eq!(
            [&report["total"]["successes"], &report["total"]["offered"]],
            [ok, ok],
            "{report}"
        );

        // In so short a run, the late successes are many, and are reported apart.
        let timely = ok - report["late_successes"].as_u64().unwrap();
        let seconds = report["total"]["to_us"].as_f64().unwrap() / 1e6;
        let [rate, goodput] =
            [ok, timely].map(|count| grouped((count as f64 / seconds).round() as u64));
        let output = printed(&commands, &[]);
        for part in [
            format!("\n{timely} requests succeeded in 5.0 ms ({goodput} per second)"),
            format!("{rate} requests offered, {rate} attempts, {goodput} successes"),
        ] {
            assert!(output.contains(&part), "{part}: {output}");
        }
    }
}

#[test]
fn report_names_successes_of_draining_queue() {
    let report = |rate| {
        printed(
            &format!("clients --rate {rate} --mix 100/0 --for 1s; advance 3s"),
            &["--nodes", "1", "--capacity", "100"],
        )
    };
    let overloaded = report(150);
    for part in [" s (98 per second)", "more succeeded only after the load had ended."] {
        assert!(overloaded.contains(part), "{overloaded}");
    }
    assert!(!report(50).contains("after the load"));
}

#[test]
fn goto_reaches_a_moment_inside_stop() {
    let commands =
        "pause node3; clients 2 --consistency all; advance 5ms; clients stop; goto 500500us; clock";
    let (answers, _) = json(commands, &[]);
    let clock = answers.iter().find(|answer| answer["command"] == "clock");
    assert_eq!(clock.unwrap()["virtual_us"], 500_500);
}

#[test]
fn report_has_no_row_of_zeros() {
    let output = printed("clients 1 --mix 0/100; advance 5ms; clients stop; metrics", &[]);
    for zeros in ["\nget ", "\ndel ", "0 failed", "0 may or may not", "stale", "Stale"] {
        assert!(!output.contains(zeros), "{zeros}: {output}");
    }
}

const SHAPES: [(&str, &str); 5] =
    [("nodes", "5"), ("zones", "2,2"), ("replicas", "2"), ("vnodes", "16"), ("seed", "2")];

#[test]
fn shape_replays_the_session() {
    let session = "put a 1; addnode extra; config read one; kill node2";
    for (name, value) in SHAPES {
        let replayed = last(&format!("{session}; config {name} {value}; clock"), &[]);
        assert_eq!(replayed, last(&format!("{session}; clock"), &[&format!("--{name}={value}")]));
        let undone =
            last(&format!("{session}; config {name} {value}; advance 1s; back 2; clock"), &[]);
        assert_eq!(undone, last(&format!("{session}; clock"), &[]), "{name}");
    }
}

/// The `goto` stops the `advance`, which came before the changes.
#[test]
fn goto_and_save_keep_every_change_of_shape() {
    let folder = tempfile::tempdir().unwrap();
    let changes = SHAPES.map(|(name, value)| format!("config {name} {value}; ")).concat();
    let session = format!("put a 1; advance 1s; {changes}goto 500ms; put b 1");
    let flags = ["--zones=2,2", "--replicas=2", "--vnodes=16", "--seed=2"];
    let expected = last("put a 1; goto 500ms; put b 1; clock", &flags);
    assert_eq!(last(&format!("{session}; clock"), &[]), expected);

    kvsim(folder.path()).args(["-c", &session, "--save", "a.kvsim"]).assert().success();
    let script = std::fs::read_to_string(folder.path().join("a.kvsim")).unwrap();
    assert_eq!(last(&format!("{script}clock"), &[]), expected, "{script}");
}

#[test]
fn saved_header_has_every_setting() {
    let folder = tempfile::tempdir().unwrap();
    let flags = SETTINGS.map(|(name, value)| format!("--{name}={value}"));
    let json_of = |arguments: &[&str]| {
        let output = kvsim(folder.path()).args(["--format", "json"]).args(arguments).output();
        text(&output.unwrap().stdout)
    };
    let arguments = ["-c", "put a 1; config; clock", "--save", "a.kvsim"];
    let first = json_of(&[&arguments[..], &flags.each_ref().map(String::as_str)].concat());
    assert_eq!(json_of(&["run", "a.kvsim"]), first);
}

#[test]
fn latency_setting_outlasts_heal() {
    let took = |commands: &str| {
        last(&format!("{commands}; get a --consistency all"), &[])["virtual_us"].as_u64().unwrap()
    };
    assert!((40_000..45_000).contains(&took("config latency const:20")));
    assert!((10_000..15_000).contains(&took("latency const:5; config latency const:20")));
    assert!((40_000..45_000).contains(&took("latency const:5; config latency const:20; heal")));
    assert!(took("config latency const:20; config latency lan") < 5_000);
}

/// Runs a session on the data directory in `folder`, and returns all that it prints.
fn on_directory(folder: &Path, commands: &str, flags: &[&str]) -> String {
    let output =
        kvsim(folder).args(["--data-dir", "data", "-c", commands]).args(flags).output().unwrap();
    text(&output.stdout) + &text(&output.stderr)
}

#[test]
fn new_directory_changes_shape_after_confirmation() {
    let folder = tempfile::tempdir().unwrap();
    let run = |commands| on_directory(folder.path(), commands, &[]);
    let output = run("put a 1; config nodes 6; config nodes; config zones 2,2 --yes");
    assert!(output.contains("\nnodes 3\n"), "{output}");
    assert!(output.contains("confirm with `config nodes 6 --yes`"), "{output}");
    assert_eq!(output.matches("`back` undoes it until you exit").count(), 1, "{output}");

    let reopened = run("get a -q; config zones; config nodes");
    assert!(reopened.starts_with("1\nzones 2,2\n"), "{reopened}");
    assert!(reopened.contains("\nnodes 4\n"), "{reopened}");
}

#[test]
fn older_directory_keeps_its_shape() {
    let folder = tempfile::tempdir().unwrap();
    let run = |commands: &str| on_directory(folder.path(), commands, &[]);
    on_directory(folder.path(), "put a 1", &["--replicas", "2"]);
    let before = run("config; get a -q; nodes");

    for change in ["nodes 5", "zones 3", "replicas 3", "vnodes 4", "seed 2"] {
        let output = run(&format!("config {change} --yes; back"));
        assert!(output.contains("KV-E142") && output.contains("nothing to undo"), "{output}");

        // The command of the hint gives the cluster that was asked for.
        let (name, _) = change.split_once(' ').unwrap();
        let hinted = output.split('`').find(|part| part.starts_with("kvsim ")).unwrap();
        let flags: Vec<_> = hinted.split(' ').skip(1).collect();
        assert!(printed(&format!("config {name}"), &flags).starts_with(change), "{hinted}");
    }
    assert_eq!(run("config; get a -q; nodes"), before);
    assert!(run("config replicas 2").contains("as before"));
    assert!(run("reset --yes; config replicas 1 --yes").contains("has 1 replica (was 3)"));
}

#[test]
fn directory_stores_two_settings() {
    let folder = tempfile::tempdir().unwrap();
    let run = |commands, flags: &[&str]| on_directory(folder.path(), commands, flags);
    let first = run(
        "config sync always; config cache-entries 2; config timeout 2s; config sync never; back",
        &[],
    );
    assert_eq!(
        ["for later sessions", "for this session only"].map(|text| first.matches(text).count()),
        [3, 1]
    );

    // A flag wins even if it names the default, but only for its own session.
    assert!(run("clock", &["--sync", "interval"]).contains("quorum 2, cache-entries 2, seed"));
    let second = run("config timeout; save a.kvsim", &[]);
    assert!(second.starts_with("timeout 1s"), "{second}");
    assert!(second.contains(", sync always, cache-entries 2,"), "{second}");
    let replay = kvsim(folder.path()).args(["run", "a.kvsim"]).output().unwrap();
    assert!(text(&replay.stderr).contains(", sync always, cache-entries 2,"));

    std::fs::write(folder.path().join("data/_SETTINGS"), "sync alwaxs\n").unwrap();
    assert!(run("config sync always", &[]).contains("corrupt"));
    assert!(!run("clock", &[]).contains("corrupt"));
}

#[test]
fn reset_needs_confirmation_and_trust() {
    let folder = tempfile::tempdir().unwrap();
    let run = |commands| on_directory(folder.path(), commands, &[]);
    assert!(run("put a 1; addnode node4; config sync always; reset").contains("`reset --yes`"));
    let script = |flags: &[&str]| {
        let mut program = kvsim(folder.path());
        text(
            &program
                .args(["--data-dir", "data"])
                .args(flags)
                .write_stdin("put b 1; reset --yes; back")
                .output()
                .unwrap()
                .stderr,
        )
    };
    assert!(script(&[]).contains("--trust"));
    assert!(run("count").starts_with("1 key"));

    assert!(script(&["--trust"]).contains("nothing to undo"));
    let after = run("count");
    assert!(after.starts_with("0 keys\nSimulating 3 nodes, "), "{after}");
    assert!(after.contains("(3 replicas, quorum 2, seed 1)"), "{after}");
    // A later undo starts from the new cluster.
    run("put old 1");
    run("reset --yes; put a 1; put b 1; back");
    assert!(run("keys").starts_with("a\n1 key"));
}

#[test]
fn goto_before_the_session_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    on_directory(folder.path(), "advance 10s", &[]);
    let output = on_directory(folder.path(), "put a 1; goto 2s; count; back", &[]);
    for part in ["the earliest time", "\n1 key", "cannot be redone after you exit"] {
        assert!(output.contains(part), "{output}");
    }
}

/// On the other ring, other nodes have the roles. With one replica, no node is `@replica`.
#[test]
fn replay_resolves_roles_again() {
    let session = "put apple 1; kill @primary:apple; restart @last; pause @replica:apple; \
                   resume @last; dump - --via @leader; kill @leader";
    let without_dump = session.replace("dump - --via @leader; ", "");
    for (session, name, from, to) in [
        (session, "vnodes", "128", "2"),
        (session, "seed", "1", "4"),
        (&without_dump, "replicas", "1", "3"),
    ] {
        let clock = |commands: &str, value| {
            let flags = ["--nodes", "5", &format!("--{name}"), value];
            let output = text(&run(&format!("{commands}; clock"), &flags).stdout);
            output.lines().last().unwrap().to_owned()
        };
        let replayed = clock(&format!("{session}; config {name} {to}"), from);
        assert_eq!(replayed, clock(session, to), "{name}");
    }
}

#[test]
fn failed_dump_spoils_its_transaction_in_a_replay() {
    let output = printed("begin; put a 1; dump - --via @last; config seed 2; commit; count", &[]);
    assert!(output.contains("\n0 keys\n"), "{output}");
}

#[test]
fn name_of_a_setting_leads_to_config() {
    assert!(printed("replicas 5", &[]).contains("did you mean `config replicas 5`?"));
    for (name, _) in SETTINGS {
        assert!(run(&format!("help {name}"), &[]).status.success(), "{name}");
    }
}

#[test]
fn fewer_replicas_warn_of_a_level_that_needs_more() {
    let warning = "writes will fail, because a key has only 2 replicas";
    assert!(printed("consistency --write 3; config replicas 2", &[]).contains(warning));
    assert!(!printed("consistency --write all; config replicas 2", &[]).contains("will fail"));
}
