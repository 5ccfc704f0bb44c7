//! The verdict of `check --history`: its text, its JSON and its exit codes.

use kvsim::command::Response;
use kvsim::command::render::{self, TextStyle};
use kvsim_sim::history::{Verdict, judge};
use serde_json::{Value, json};

use super::{kvsim, objects, parsed, run, text};
use crate::histories::{json_verdict, reader};

/// Parses events of the form `PROCESS TYPE F KEY VALUE`. Each happens a millisecond after the one
/// before.
fn events(lines: &[&str]) -> Vec<Value> {
    let event = |(number, line): (u64, &&str)| {
        let [process, kind, function, key, value] = line.splitn(5, ' ').collect::<Vec<_>>()[..]
        else {
            panic!()
        };
        json!({
            "process": parsed(process), "type": kind, "f": function,
            "key": key, "value": parsed(value), "time": number * 1_000_000,
        })
    };
    (0..).zip(lines).map(event).collect()
}

fn verdict(lines: &[&str]) -> Verdict {
    judge(&reader::operations(&events(lines)))
}

fn rendered(verdict: Verdict) -> String {
    let response = Response::Judged { verdict: Box::new(verdict), notes: Vec::new() };
    text(&render::text::render(&response, TextStyle::default()))
}

const ANOMALIES: &[&str] = &[
    "0 invoke write apple 1",
    "0 ok write apple 1",
    "0 invoke delete apple null",
    "0 ok delete apple null",
    "1 invoke read apple null",
    "1 ok read apple 1",
    "0 invoke write fig 1",
    "0 info write fig 1",
    "1 invoke read fig null",
    "1 ok read fig 1",
    "2 invoke read fig null",
    "2 ok read fig null",
    r#"1 invoke cas pear [null,"\u001b[2J"]"#,
    r#"1 fail cas pear [null,"\u001b[2J"]"#,
    "2 invoke read pear null",
    r#"2 ok read pear "\u001b[2J""#,
    "2 invoke read plum null",
    "2 ok read plum null",
];

#[test]
fn exit_code_follows_the_verdict() {
    let stale = "put a 1 --consistency all; partition node3; put a 2 --via node1; \
                 get a --via node3 --consistency one";
    for (commands, code, verdict) in [
        ("put a 1", 0, "The history is linearizable"),
        (stale, 1, "The history is not linearizable"),
        ("put a 1 --ttl 5s", 3, "Undecided"),
    ] {
        let output = run(&format!("{commands}; check --history"), &[]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(text(&output.stdout).lines().any(|line| line.starts_with(verdict)), "{output:?}");
    }
}

#[test]
fn outage_needs_an_unserved_request() {
    for (commands, has_outage) in [
        ("fill 20; get key1", false),
        ("slow node2 100x; put a 1 --consistency all", false),
        ("put a word; incr a; put a 1 --if 2; get a --via nobody", false),
        ("clients 5 --keys 20 --for 1s; advance 20ms", false),
        ("partition node1; put a 1 --via node1; heal", true),
    ] {
        let printed = text(&run(&format!("{commands}; check --history"), &[]).stdout);
        assert!(printed.contains("linearizable"), "{printed}");
        assert_eq!(printed.contains("outage"), has_outage, "{printed}");
    }
}

#[test]
fn violations_are_drawn() {
    let printed = rendered(verdict(ANOMALIES));
    insta::assert_snapshot!(printed);
}

#[test]
fn json_has_verdict_and_proof() {
    let expected = json!({
        "command": "check",
        "ok": false,
        "linearizable": false,
        "done": 3,
        "failed": 0,
        "indeterminate": 0,
        "keys": 1,
        "violated_keys": ["apple"],
        "undecided_keys": [],
        "unread_keys": 0,
        "conflict_count": null,
        "lost_writes": 1,
        "vanished_values": 0,
        "stale_reads": 1,
        "max_staleness_us": 1_000,
        "unchecked_writes": 0,
        "written_once": { "checked": 0, "lost": 0 },
        "left_out_keys": [],
        "history_is_full": false,
        "read_outage": null,
        "write_outage": null,
        "violations": [{ "key": "apple", "operations": [
            { "line": 1, "process": 0, "type": "ok", "f": "write", "value": "1" },
            { "line": 3, "process": 0, "type": "ok", "f": "delete", "value": null },
            { "line": 5, "process": 1, "type": "ok", "f": "read", "value": "1" },
        ] }],
    });
    assert_eq!(json_verdict(&events(&ANOMALIES[..6])), expected);
}

/// A thousand writes overlap. The two reads after them disagree, but the search learns that only
/// after trying each order.
#[test]
#[ignore = "slow"]
fn hard_history_is_undecided() {
    let writes =
        |kind| (0..1_000).map(move |client| format!("{client} {kind} write k {}", client % 999));
    let reads = ["0 invoke read k null", "0 ok read k 1", "0 invoke read k null", "0 ok read k 2"]
        .map(str::to_owned);
    let events: Vec<String> = writes("invoke").chain(writes("ok")).chain(reads).collect();
    let printed = rendered(verdict(&events.iter().map(String::as_str).collect::<Vec<_>>()));
    assert!(printed.starts_with("Undecided: the search for a valid order gave up.\n"), "{printed}");
}

#[test]
fn unconfirmed_clear_is_no_lost_write() {
    let script = "fill 3; disk node3 failing; clear --data --yes; heal; restart node3; advance 9s; \
                  check --history";
    let output = kvsim(&std::env::temp_dir())
        .args(["--format", "json", "-c", script])
        .output()
        .expect("kvsim runs");
    let answers = [objects(&output.stdout), objects(&output.stderr)].concat();
    let answer = |command: &str| {
        answers.iter().find(|answer| answer["command"] == command).expect("it has answered")
    };
    assert_eq!(answer("clear")["code"], "KV-E202");
    assert_eq!(answer("check")["lost_writes"], 0, "{}", answer("check"));
}
