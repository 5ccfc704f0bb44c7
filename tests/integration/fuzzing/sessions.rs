//! Two promises of a session, for random scripts: looking changes nothing, and `back` undoes exactly one change.
//!
//! Each runs scripts that differ in a few commands, and compares what they print.

use kvsim::Duration;
use kvsim::repl::{LineSource, OutputFormat, Printer, SessionOptions, run_into};
use kvsim_sim::cluster::ClusterConfig;
use serde_json::Value;

use super::scripts::{FORMS, LOOKS, Written, command, config};
use super::supply::Supply;

/// The bytes choose a script, and a command that only looks for each of its lines. These change no other output.
pub fn judge_looks(bytes: &[u8]) {
    let mut supply = Supply(bytes);
    let options = options(&mut supply);
    let (mut plain, mut looking) = (String::new(), String::new());
    let mut may_be_in_transaction = false;
    while !supply.is_empty() {
        let form = supply.one_of(FORMS);
        may_be_in_transaction |= form.starts_with("begin") && !form.contains("commit");
        // Going back may undo a commit.
        may_be_in_transaction |= form.starts_with("back") || form.starts_with("goto");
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

/// The bytes choose a script and a last command. If that changes the cluster or a transaction, `back` undoes it and no
/// more. Otherwise `back` undoes the change before it.
pub fn judge_back(bytes: &[u8]) {
    let mut supply = Supply(bytes);
    let options = options(&mut supply);
    let form = supply.one_of(FORMS).rsplit("; ").next().unwrap();
    let last = command(form, &mut supply);
    if last.contains(';') || ["back", "goto"].iter().any(|name| last.starts_with(name)) {
        return;
    }
    let mut script = String::new();
    while !supply.is_empty() {
        let form = supply.one_of(FORMS);
        script += &(command(form, &mut supply) + "\n");
    }

    // Every run has as many lines, since errors name theirs.
    let run = |change: &str, last: &str, back: &str| {
        let script = format!("{script}{change}\n{MARK}\n{last}\n{MARK}\n{back}\n{MARK}\n{EVERYTHING}");
        let [_, last, back, state] = parts(&script, &options).try_into().unwrap();
        assert!(back.iter().all(|object| object["ok"] == true), "{back:?}\n{options:?}\n{script}");
        (last, state)
    };
    let change = "advance 1ms";
    let (_, before_change) = run("", "", "");
    let (_, before_last) = run(change, "", "");
    let (answers, after_last) = run(change, &last, "");
    let (_, undone) = run(change, &last, "back");

    let first = |state: &[Value], name: &str| state.iter().find(|object| object["command"] == name).cloned().unwrap();
    let is_in_transaction = first(&before_last, "commit")["code"] != "KV-E401";
    let has_played = first(&after_last, "clock") != first(&before_last, "clock");
    let is_read =
        ["get ", "mget ", "exists ", "explain get ", "check --history"].iter().any(|name| last.starts_with(name));
    // A commit that fails has ended its transaction, and a switch that fails has spoiled one.
    let is_change = last.contains("commit") || last.starts_with("switch");
    let is_refused = !has_played && answers.iter().any(|object| object["ok"] == false) && !is_change;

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

/// Short timeouts end commits in their middle, so that intents are left.
fn options(supply: &mut Supply<'_>) -> SessionOptions {
    let timeout = Duration::from_millis(supply.one_of(&[1_000, 1_000, 4, 5, 6, 7, 12]));
    let config = ClusterConfig { timeout, ..config(supply) };
    let nodes = Some(supply.one_of(&[3, 5]));
    SessionOptions { config, nodes, format: OutputFormat::Json, ..SessionOptions::default() }
}

/// Runs a script, and returns its answers, errors and notes, cut at each [`MARK`].
fn parts(script: &str, options: &SessionOptions) -> Vec<Vec<Value>> {
    let written = Written::default();
    let output = Printer::to(OutputFormat::Json, Box::new(written.clone()), Box::new(written.clone()));
    // A disk that the script has broken cannot be synced at the end.
    drop(run_into(&SessionOptions { input: LineSource::Text(script.to_owned()), ..options.clone() }, output));

    let object = |line: &str| serde_json::from_str(line).unwrap_or_else(|_| Value::from(line));
    let objects: Vec<Value> = written.text().lines().map(object).collect();
    objects.split(|object| object["command"] == "timing").map(<[Value]>::to_vec).collect()
}

/// A command that no script has, and that does nothing.
const MARK: &str = "timing off";

/// Shows the cluster and the transactions. The kills reveal which records were written.
const EVERYTHING: &str = "clock; stats; metrics; consistency; nodes; commit; commit; commit; switch; \
    kill node1; kill node2; kill node3; restart node1; restart node2; restart node3; mget k1 k2 k3 k4; clock; \
    check --history\n";
