//! `kill --graceful` on a simulated cluster.

use serde_json::Value;

use crate::cli::{json, run, text};

/// Returns the clients' report of a rolling restart, and the verdict of `check`.
fn rolling_restart(how: &str, flags: &[&str]) -> (Value, Value) {
    let one = |nth| format!("kill node{nth} {how}; advance 500ms; restart node{nth}; advance 1s; ");
    let restarts: String = (1..=4).map(one).collect();
    let commands =
        format!("clients --rate 1000 --keys 50; advance 1s; {restarts}clients stop; check");
    let (replies, errors) = json(&commands, &[&["--nodes=4"], flags].concat());
    assert_eq!(errors, [] as [Value; 0]);
    let [.., report, checked] = &replies[..] else { panic!("{replies:?}") };
    (report.clone(), checked.clone())
}

#[test]
fn rolling_restart_fails_no_request() {
    for flags in [&[][..], &["--capacity=2000"]] {
        let (report, checked) = rolling_restart("--graceful", flags);
        assert_eq!(report["total"]["failures"], 0, "{flags:?}: {report}");
        assert_eq!(checked["ok"], true);
        assert!(rolling_restart("", flags).0["total"]["failures"].as_u64() > Some(0));
    }
}

#[test]
fn others_know_at_once() {
    for before in ["advance 1s", "put a 1", "advance 1s; kill node2; restart node2"] {
        let is_seen_as_left = |how| {
            let output = run(&format!("{before}; kill node2 {how}; advance 50ms; members"), &[]);
            text(&output.stdout).contains("node2   left")
        };
        assert_eq!(["--graceful", ""].map(is_seen_as_left), [true, false], "{before}");
    }
}

#[test]
fn log_is_synced() {
    let has_unsynced = |how| {
        let put = "advance 1s; put a 1 --consistency all";
        let output = run(&format!("{put}; kill node1 {how}; log node1"), &[]);
        text(&output.stdout).contains("not synced")
    };
    assert_eq!(["--graceful", ""].map(has_unsynced), [false, true]);
}

#[test]
fn back_undoes_it_and_lists_of_nodes_work() {
    let commands = "put a 1; kill all --graceful; back; get a; kill --random 2 --graceful; heal";
    let output = run(commands, &["--nodes=7"]);
    let out = text(&output.stdout);
    assert!(output.status.success() && out.contains("Stopped ") && out.contains("\n1\n"), "{out}");
    assert_eq!(out.matches("has stopped gracefully").count(), 2, "{out}");
}

#[test]
fn failed_log_is_no_graceful_stop() {
    let (replies, _) =
        json("put a 1; disk node1 failing; put a 2; advance 10ms; kill node1 --graceful", &[]);
    assert_eq!(replies.last().unwrap()["graceful"], false, "{replies:?}");
}

#[test]
fn it_is_refused_where_no_process_could_do_it() {
    for (commands, cause) in [
        ("kill node1 --graceful --power-loss", "cannot be used with `--graceful`"),
        ("kill node1 --graceful --at copying", "cannot be used with `--graceful`"),
        ("pause node1; kill node1 --graceful", "paused"),
        ("kill node1; kill node1 --graceful", "down"),
    ] {
        let output = run(commands, &[]);
        assert!(text(&output.stderr).contains(cause), "{commands}: {output:?}");
        assert!(!text(&output.stdout).contains("gracefully"), "{commands}: {output:?}");
    }
}
