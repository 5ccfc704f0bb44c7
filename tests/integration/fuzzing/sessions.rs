//! The promises of a session, for random scripts: looking changes nothing, `back` undoes exactly
//! one change, `redo` returns, and a transaction stays whole.
//!
//! Each runs scripts that differ in a few commands, and compares what they print.

use kvsim::repl::{LineSource, OutputFormat, Printer, SessionOptions, SimulationOptions, run_into};
use kvsim_core::types::Duration;
use kvsim_sim::cluster::ClusterConfig;
use serde_json::Value;

use super::scripts::{FORMS, LOOKS, Written, command, config};
use super::supply::Supply;

/// The bytes choose a script, and a command that only looks for each of its lines. These change no
/// other output.
pub fn judge_looks(bytes: &[u8]) {
    let mut supply = Supply(bytes);
    let options = options(&mut supply);
    let (mut plain, mut looking) = (String::new(), String::new());
    let mut may_be_in_transaction = false;
    while !supply.is_empty() {
        let form = supply.one_of(FORMS);
        may_be_in_transaction |= form.starts_with("begin") && !form.contains("commit");
        // Going back may undo a commit, and even a failed `switch` enters a transaction.
        may_be_in_transaction |=
            ["back", "goto", "redo", "switch"].iter().any(|name| form.contains(name));
        let line = command(form, &mut supply);
        // In a transaction these two are steps, which fail.
        let look = match supply.one_of(LOOKS) {
            "count" | "keys" if may_be_in_transaction => "stats".to_owned(),
            form => command(form, &mut supply),
        };
        plain += &format!("{line}\n{MARK}; {MARK}\n");
        looking += &format!("{line}\n{MARK}; {look}; {MARK}\n");
    }

    let outside_marks = |script: &str| -> Vec<String> {
        let parts = parts(&format!("{script}{EVERYTHING}"), &options);
        parts.into_iter().step_by(2).flatten().map(|object| object.to_string()).collect()
    };
    let (expected, found) = (outside_marks(&plain), outside_marks(&looking));
    for (expected, found) in expected.iter().zip(&found) {
        assert_eq!(expected, found, "{options:?}\n{looking}");
    }
    assert_eq!(expected.len(), found.len(), "{options:?}\n{looking}");
}

/// The bytes choose a script and a last command. If that changes the cluster or a transaction,
/// `back` undoes it and no more. Otherwise `back` undoes the change before it.
pub fn judge_back(bytes: &[u8]) {
    let mut supply = Supply(bytes);
    let options = options(&mut supply);
    let form = supply.one_of(FORMS).rsplit("; ").next().unwrap();
    let last = command(form, &mut supply);
    if last.contains(';')
        || ["back", "goto", "redo", "reset"].iter().any(|name| last.starts_with(name))
    {
        return;
    }
    let mut script = String::new();
    while !supply.is_empty() {
        let form = supply.one_of(FORMS);
        script += &(command(form, &mut supply) + "\n");
    }

    // Every run has as many lines, since errors name theirs.
    let run = |change: &str, last: &str, back: &str| {
        let script =
            format!("{script}{change}\n{MARK}\n{last}\n{MARK}\n{back}\n{MARK}\n{EVERYTHING}");
        let [_, last, back, state] = parts(&script, &options).try_into().unwrap();
        assert!(back.iter().all(|object| object["ok"] != false), "{back:?}\n{options:?}\n{script}");
        // Only a session that has gone back has notes on what it discards.
        (last, state.into_iter().filter(Value::is_object).collect::<Vec<_>>())
    };
    let change = "advance 1ms";
    let (_, before_change) = run("", "", "");
    let (_, before_last) = run(change, "", "");
    let (answers, after_last) = run(change, &last, "");
    let (_, undone) = run(change, &last, "back");

    let first = |state: &[Value], name: &str| {
        state.iter().find(|object| object["command"] == name).cloned().unwrap()
    };
    let is_in_transaction = first(&before_last, "commit")["code"] != "KV-E401";
    let has_played = first(&after_last, "clock") != first(&before_last, "clock");
    // `check --history` stops the clients, which is a change.
    let has_stopped_clients = answers.iter().any(|object| object["command"] == "clients");
    let reads = ["get ", "mget ", "exists ", "ttl ", "explain get ", "check --history"];
    let is_read = reads.iter().any(|name| last.starts_with(name)) && !has_stopped_clients;
    // A commit that fails has ended its transaction, and a switch that fails has spoiled one.
    let is_change = last.contains("commit") || last.starts_with("switch");
    let is_refused =
        !has_played && answers.iter().any(|object| object["ok"] == false) && !is_change;

    let story = format!("{options:?}\n{script}{change}\n{last}\nback");
    if after_last == before_last {
        // It may count, as `heal` does without a fault, or not, as `stats`.
        assert!(undone == before_last || undone == before_change, "{story}");
    } else if !is_in_transaction && (is_read || is_refused) {
        assert_eq!(undone, before_change, "{story}");
    } else {
        assert_eq!(undone, before_last, "{story}");
    }
}

/// The bytes choose a script, in memory or in a reopened directory. Going back and returning in its
/// middle changes no later output, and nothing that the next session finds.
pub fn judge_redo(bytes: &[u8]) {
    let mut supply = Supply(bytes);
    let options = options(&mut supply);
    let has_directory = supply.flag();
    let count = supply.one_of(&[1, 2, 3, 5, 8]);
    let time = supply.one_of(&["15ms", "19ms", "27ms", "1s"]);
    let files = tempfile::tempdir().unwrap();
    let file = files.path().join("pairs.tsv");
    std::fs::write(&file, "k1\t7\nk5\t8\n").unwrap();

    let load = format!("load '{}' --overwrite", file.display());
    let dump = format!("dump '{}'", file.with_extension("dump").display());

    let mut lines = Vec::new();
    while !supply.is_empty() {
        lines.push(match supply.one_of(FORMS) {
            "load missing.tsv" => load.clone(),
            "dump missing/file.tsv" => dump.clone(),
            form => command(form, &mut supply),
        });
    }

    let prepare = || {
        drop(std::fs::remove_file(file.with_extension("dump")));
        let directory = files.path().join("data");
        drop(std::fs::remove_dir_all(&directory));
        let options =
            SessionOptions { directory: has_directory.then_some(directory), ..options.clone() };
        parts("put k1 5", &options);
        options
    };
    // On a directory, a failed command on a file ends the script. Leave out each one that does.
    let first_to_end_script = |lines: &[String]| {
        let marked: String = lines.iter().map(|line| format!("{line}\n{MARK}\n")).collect();
        Some(parts(&marked, &prepare()).len() - 1).filter(|finished| *finished < lines.len())
    };
    while has_directory && let Some(index) = first_to_end_script(&lines) {
        lines.remove(index);
    }
    let later = lines.split_off(lines.len() * 3 / 4).join("\n");
    let earlier = lines.join("\n");

    let run = |trip: &str| {
        let options = prepare();
        // After the `advance` nothing is left undone, so the trip starts in the present.
        let script =
            format!("{earlier}\nadvance 1s\n{MARK}\n{trip}\n{MARK}\n{later}\n{EVERYTHING}");
        let [_, trip, rest] = parts(&script, &options).try_into().unwrap();
        let is_failed_replay = |object: &Value| {
            object["code"] == "KV-E142" && !object.to_string().contains("earliest")
        };
        assert!(!trip.iter().any(is_failed_replay), "{trip:?}\n{options:?}\n{script}");
        [rest, parts(EVERYTHING, &options).concat()].concat()
    };
    let expected = run("");
    for trip in [
        format!("back {count}; redo {count}"),
        format!("goto {time}; redo"),
        "back; get k1; puf; back; redo".into(),
    ] {
        assert!(run(&trip) == expected, "{options:?} {has_directory}\n{earlier}\n{trip}\n{later}");
    }
}

/// The bytes choose transfers between two accounts, and what happens around them and between their
/// steps.
pub fn judge_bank(bytes: &[u8]) {
    #[rustfmt::skip]
    const AROUND: &[&str] = &[
        "back", "back 2", "back 3", "back 7", "redo", "redo 1", "redo 2", "goto 12ms", "goto 20ms",
        "goto 31ms", "goto 1s", "config vnodes 3 --yes", "config vnodes 8 --yes",
        "config replicas 5 --yes", "config seed 9 --yes",
        "config sync always", "config timeout 5ms", "abort", "kill NODE", "kill node4; kill node5",
        "restart NODE", "advance 1s", "exit", "exit",
    ];
    #[rustfmt::skip]
    const BETWEEN: &[&str] = &[
        "", "", "", "", "", "back; redo;", "back 3; get a; redo;", "config vnodes 2 --yes;",
        "kill NODE;", "count;", "icnr b;",
    ];
    let mut supply = Supply(bytes);
    let folder = tempfile::tempdir().unwrap();
    let config =
        ClusterConfig { vnodes: 8, seed: supply.byte().into(), ..ClusterConfig::default() };
    let directory = supply.flag().then(|| folder.path().to_owned());
    let options = SessionOptions { directory, ..json_session(5, config) };

    let mut script = String::new();
    while !supply.is_empty() {
        let between = supply.one_of(BETWEEN);
        let begin = supply.one_of(&["begin", "begin", "begin t", "multi"]);
        let form = format!("{begin}; incr a -10; {between} incr b 10; commit");
        for form in [form.as_str(), supply.one_of(AROUND), supply.one_of(AROUND)] {
            script += &(command(form, &mut supply) + "\n");
        }
    }
    let restarts = "restart node1; restart node2; restart node3; restart node4; restart node5";
    let audit = format!("switch; config timeout 1s; {restarts}; advance 10s; {MARK}; get a; get b");
    // Some sessions end without an audit, with commands undone or a commit in flight.
    let sessions: Vec<_> = script.split("exit").collect();
    for (number, session) in (1..).zip(&sessions) {
        if options.directory.is_some() && number < sessions.len() {
            parts(session, &options);
            continue;
        }
        let reads = parts(&format!("{session}\n{audit}"), &options).pop().unwrap();
        let balance = |read: &Value| {
            assert_eq!(read["ok"], true, "{read}\n{options:?}\n{script}");
            read["value"].as_str().map_or(0, |value| value.parse::<i64>().unwrap())
        };
        let balances: Vec<_> =
            reads.iter().filter(|read| read["command"] == "get").map(balance).collect();
        assert_eq!(balances[0], -balances[1], "{options:?}\n{script}");
    }
}

/// Returns the options of a session in memory, with JSON output.
pub(super) fn json_session(nodes: usize, config: ClusterConfig) -> SessionOptions {
    let simulation = SimulationOptions::new(ClusterConfig { nodes, ..config });
    SessionOptions { simulation, format: OutputFormat::Json, ..SessionOptions::default() }
}

/// Short timeouts end commits in their middle, so that intents are left.
fn options(supply: &mut Supply<'_>) -> SessionOptions {
    let timeout = Duration::from_millis(supply.one_of(&[1_000, 1_000, 4, 5, 6, 7, 12]));
    let config = ClusterConfig { timeout, ..config(supply) };
    json_session(supply.one_of(&[3, 5]), config)
}

/// Runs a script, and returns its answers, errors and notes, cut at each [`MARK`].
pub(super) fn parts(script: &str, options: &SessionOptions) -> Vec<Vec<Value>> {
    let written = Written::default();
    let output =
        Printer::to(OutputFormat::Json, Box::new(written.clone()), Box::new(written.clone()));
    run_into(
        &SessionOptions { input: LineSource::Text(script.to_owned()), ..options.clone() },
        output,
    )
    .unwrap();

    let object = |line: &str| serde_json::from_str(line).unwrap_or_else(|_| Value::from(line));
    let objects: Vec<Value> = written.text().lines().map(object).collect();
    objects.split(|object| object["command"] == "timing").map(<[Value]>::to_vec).collect()
}

/// A command that no script has, and that does nothing.
pub(super) const MARK: &str = "timing off";

/// Shows the cluster and the transactions. The kills reveal which records were written.
const EVERYTHING: &str = "clock; stats; metrics; consistency; nodes; commit; commit; commit; \
                          switch; kill node1; kill node2; kill node3; restart node1; \
                          restart node2; restart node3; mget k1 k2 k3 k4; clock; check --history\n";
