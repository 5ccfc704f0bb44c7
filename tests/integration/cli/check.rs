//! `kvsim check FILE`: its text, its JSON and its exit codes.

use std::fs;
use std::path::Path;

use serde_json::json;

use super::{kvsim, objects, text};

/// Returns the exit code, the standard output and the standard error of a check of `history`.
fn check(history: &str, flags: &[&str]) -> (Option<i32>, String, String) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fs::write(directory.path().join("history"), history).expect("the history is written");
    let output = kvsim(directory.path()).args(["check", "history"]).args(flags).output().expect("kvsim runs");
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Returns JSON Lines. An event is `PROCESS TYPE F KEY VALUE`, and happens a millisecond after the one before.
fn history(events: &[&str]) -> String {
    let line = |(number, event): (u64, &&str)| {
        let [process, kind, function, key, value] = event.splitn(5, ' ').collect::<Vec<_>>()[..] else { panic!() };
        let time = number * 1_000_000;
        format!(
            r#"{{"process":{process},"type":"{kind}","f":"{function}","key":"{key}","value":{value},"time":{time}}}"#
        )
    };
    (0..).zip(events).map(line).collect::<Vec<_>>().join("\n")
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
fn linearizable_history_exits_with_0() {
    let (code, printed, _) = check(&history(&[&ANOMALIES[..2], &ANOMALIES[4..6]].concat()), &[]);
    assert_eq!((code, printed.lines().next()), (Some(0), Some("linearizable")));
}

#[test]
fn history_without_a_read_exits_with_3() {
    let (code, printed, _) = check(&history(&ANOMALIES[..4]), &[]);
    assert!(code == Some(3) && printed.starts_with("undecided: no read succeeded"), "{printed}");
}

#[test]
fn violations_are_drawn() {
    let (code, printed, errors) = check(&history(ANOMALIES), &[]);
    assert_eq!((code, errors.as_str()), (Some(1), ""));
    insta::assert_snapshot!(printed);
}

#[test]
fn json_has_verdict_and_proof() {
    let (code, printed, _) = check(&history(&ANOMALIES[..6]), &["--format", "json"]);
    let expected = json!({
        "command": "check", "ok": false, "linearizable": false, "done": 3, "failed": 0, "indeterminate": 0, "keys": 1,
        "violated_keys": ["apple"], "undecided_keys": [], "unread_keys": 0,
        "lost_writes": 1, "vanished_values": 0, "stale_reads": 1, "max_staleness_us": 1_000,
        "unchecked_writes": 0, "written_once": { "checked": 0, "lost": 0 }, "left_out_keys": [], "history_is_full": false,
        "read_outage": { "from_us": 4_000, "length_us": 1_000, "key": null },
        "write_outage": { "from_us": 0, "length_us": 1_000, "key": null },
        "violations": [{ "key": "apple", "operations": [
            { "line": 1, "process": 0, "type": "ok", "f": "write", "value": "1" },
            { "line": 3, "process": 0, "type": "ok", "f": "delete", "value": null },
            { "line": 5, "process": 1, "type": "ok", "f": "read", "value": "1" },
        ] }],
    });
    assert_eq!((code, objects(printed.as_bytes())), (Some(1), vec![expected]));
}

/// A thousand writes overlap. The two reads after them disagree, but the search learns that only after trying each order.
#[test]
#[ignore = "slow"]
fn hard_history_exits_with_3() {
    let writes = |kind| (0..1_000).map(move |client| format!("{client} {kind} write k {}", client % 999));
    let reads = ["0 invoke read k null", "0 ok read k 1", "0 invoke read k null", "0 ok read k 2"].map(str::to_owned);
    let events: Vec<String> = writes("invoke").chain(writes("ok")).chain(reads).collect();
    let (code, printed, _) = check(&history(&Vec::from_iter(events.iter().map(String::as_str))), &[]);
    assert_eq!((code, printed.lines().next()), (Some(3), Some("undecided")), "{printed}");
}

#[test]
fn early_read_suggests_an_initial_value() {
    let advises = |operations: &[&str]| {
        let events = Vec::from_iter(operations.iter().flat_map(|it| [format!("0 invoke {it}"), format!("0 ok {it}")]));
        let (code, printed, _) = check(&history(&Vec::from_iter(events.iter().map(String::as_str))), &[]);
        (code, printed.contains("if the key had a value when the test began"))
    };
    assert_eq!(advises(&["read k 0"]), (Some(1), true));
    assert_eq!(advises(&["cas k [0,0]"]), (Some(1), true));
    assert_eq!(advises(&["read k 0", "write k 1", "write k 0"]), (Some(1), true));
    assert_eq!(advises(&["initial k 0", "read k 0", "write k 1", "write k 0"]), (Some(0), false));
    // The write has replaced any initial value, so the hint would not help.
    assert_eq!(advises(&["write k 1", "read k 0"]), (Some(1), false));
}

#[test]
fn malformed_history_exits_with_2() {
    let (code, printed, errors) = check(&history(&["0 invoke read k null", "0 done read k 1"]), &[]);
    assert_eq!((code, printed.as_str()), (Some(2), ""));
    let expected = "KV-E402 history: line 2: the field 'type' must be one of invoke, ok, fail, info, not 'done' \
                    (a timeout is info): nothing was checked\nhint: kvsim guide histories shows the format\n";
    assert_eq!(errors, expected);
    assert!(kvsim::guide::page("histories").is_some());
}

#[test]
fn directory_gets_the_command_that_checks_it() {
    let folder = tempfile::tempdir().unwrap();
    let output = kvsim(folder.path()).args(["check", "."]).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).ends_with("run kvsim --data-dir DIR -c check\n"), "{}", text(&output.stderr));
}

/// The histories of Knossos (<https://github.com/jepsen-io/knossos>), in the directories `good` and `bad`.
#[test]
#[ignore = "slow"]
fn recorded_histories_get_known_verdicts() {
    let Some(data) = std::env::var_os("KVSIM_TEST_DATA") else {
        eprintln!("skipped: KVSIM_TEST_DATA names no directory with recorded histories");
        return;
    };
    let (mut judged, mut undecided) = (0, 0);
    for (directory, code) in [("good", 0), ("bad", 1)] {
        for entry in fs::read_dir(Path::new(&data).join("histories").join(directory)).unwrap() {
            let path = entry.unwrap().path();
            let output = kvsim(&std::env::temp_dir()).arg("check").arg(&path).output().unwrap();
            // Knossos passes a history in which nothing has succeeded. That proves nothing.
            let has_success = fs::read_to_string(&path).unwrap().contains(":type :ok");
            let code = if has_success { code } else { 3 };
            assert_eq!(output.status.code(), Some(code), "{}: {}", path.display(), text(&output.stderr));
            undecided += u32::from(!has_success);
            judged += 1;
        }
    }
    assert_eq!((judged, undecided), (120, 4));
}

#[test]
fn saved_page_draws_the_proof() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let page = directory.path().join("proof.html");
    let (code, ..) = check(&history(ANOMALIES), &["--save", page.to_str().expect("a name")]);
    let page = fs::read_to_string(page).expect("the page is written");
    assert_eq!(code, Some(1));
    assert!(page.contains("key apple: no order of these") && page.contains("A bar spans from a request"));
}

#[test]
fn unconfirmed_clear_is_no_lost_write() {
    let script = "fill 3; disk node3 failing; clear --data --yes; heal; restart node3; advance 9s; check --history";
    let output = kvsim(&std::env::temp_dir()).args(["--format", "json", "-c", script]).output().expect("kvsim runs");
    let answers = [objects(&output.stdout), objects(&output.stderr)].concat();
    let answer = |command: &str| answers.iter().find(|answer| answer["command"] == command).expect("it has answered");
    assert_eq!(answer("clear")["code"], "KV-E202");
    assert_eq!(answer("check")["lost_writes"], 0, "{}", answer("check"));
}
