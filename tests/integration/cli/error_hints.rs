//! Checks that error hints work. Each test provokes an error, checks its hint, follows the hint,
//! and expects success.
//!
//! A trial is named after its code, as `e133_..` for KV-E133. A code without a trial fails
//! `every_code_has_a_trial`.

#![cfg(unix)]

mod directories;
mod nodes;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::cli::{run, text};

#[test]
fn every_code_has_a_trial() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (codes, trials) =
        (numbers_after("KV-E", &root.join("src")), numbers_after("fn e", &root.join("tests")));
    assert!(codes.contains("133"), "{codes:?}");
    assert_eq!(codes, trials);
}

/// Returns the numbers of three digits that follow `prefix` in the Rust files below `path`.
fn numbers_after(prefix: &str, path: &Path) -> BTreeSet<String> {
    if path.is_dir() {
        return fs::read_dir(path)
            .unwrap()
            .flat_map(|entry| numbers_after(prefix, &entry.unwrap().path()))
            .collect();
    }
    let is_rust = path.extension().is_some_and(|extension| extension == "rs");
    let source = if is_rust { fs::read_to_string(path).unwrap() } else { String::new() };
    let numbers = source.split(prefix).skip(1).filter_map(|rest| rest.get(..3));
    numbers
        .filter(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
        .map(str::to_owned)
        .collect()
}

/// Checks that `stderr` has exactly one error, with this `code`, and that its hint contains
/// `advice`.
#[track_caller]
fn assert_advises(stderr: &str, code: &str, advice: &str) {
    let errors: Vec<&str> = stderr.lines().filter_map(|line| line.strip_prefix("error[")).collect();
    assert!(matches!(errors[..], [only] if only.starts_with(code)), "{stderr}");
    assert!(
        stderr.lines().any(|line| line.starts_with("hint: ") && line.contains(advice)),
        "{stderr}"
    );
}

/// Returns the text of a FORMAT file as junk, empty, cut within its first line, cut later, and
/// edited.
fn damaged_formats(intact: &str) -> [String; 5] {
    let cut = |len: usize| intact[..len].to_owned();
    [
        "junk\n".to_owned(),
        String::new(),
        cut(5),
        cut(intact.len() / 2),
        intact.replace("copies: 3", "copies: 2"),
    ]
}

/// Runs a session whose last command fails, and then the commands `next`, none of which may fail.
#[track_caller]
fn advised(failing: &str, code: &str, advice: &str, next: &str) {
    assert_advises(&text(&run(&format!("{failing}\n{next}"), &[]).stderr), code, advice);
    assert_advises(&text(&run(failing, &[]).stderr), code, advice);
}

/// Like [`advised`], for a hint that has exactly these `commands` in backticks. After them the last
/// command of `failing` succeeds.
#[track_caller]
fn retried(failing: &str, code: &str, commands: &str) {
    let last = failing.rsplit("; ").next().unwrap();
    advised(failing, code, &format!("`{commands}`"), &format!("{commands}; {last}"));
}

/// Runs `setup` and a `command` that fails. Then types what its hint suggests, whatever that is,
/// and expects the command to succeed.
#[track_caller]
fn followed(flags: &[&str], setup: &str, command: &str, code: &str) {
    let stderr = |script: String| text(&run(&script, flags).stderr);
    let failed = stderr(format!("{setup}\n{command}"));
    let (_, hint) = failed.rsplit_once("hint: run `").expect(&failed);
    let (commands, _) = hint.split_once('`').expect(&failed);
    assert_advises(&stderr(format!("{setup}\n{command}\n{commands}; {command}")), code, commands);
}

#[test]
fn e120_full_disks_take_writes_after_restart() {
    retried("disk node2 full; put a 1 --consistency all", "KV-E120", "heal disk; restart node2");
}

#[test]
fn e121_failed_disks_take_writes_after_restart() {
    let failing = "config sync always; disk node1 failing; disk node2 failing; put a 1 --via node3";
    retried(failing, "KV-E121", "heal disk; restart node1; restart node2");
}

#[test]
fn e130_valid_key_is_accepted() {
    advised("put '' 1", "KV-E130", "choose another key", "put a 1");
}

#[test]
fn e131_higher_limit_admits_value() {
    assert_advises(
        &text(&run("put a 123", &["--max-value", "2"]).stderr),
        "KV-E131",
        "raise `--max-value`",
    );
    assert!(run("put a 123", &["--max-value", "3"]).status.success());
}

#[test]
fn e132_valid_name_is_accepted() {
    let stderr = text(&run("addnode ../x", &[]).stderr);
    assert!(stderr.contains("1 to 63 characters from A-Z a-z 0-9 . _ -"), "{stderr}");
    let longest = format!("addnode Az09._-{}", "x".repeat(56));
    advised("addnode ../x", "KV-E132", "choose another name", &longest);
}

#[test]
fn e133_listed_node_exists() {
    advised("kill node9", "KV-E133", "the nodes are node1, ", "kill node1");
}

#[test]
fn e139_condition_on_present_value_holds() {
    advised(
        "put a 1; put a 3 --if 2",
        "KV-E139",
        "a condition on the current value",
        "put a 3 --if 1",
    );
}

#[test]
fn e141_spoiled_transaction_is_begun_again() {
    let output = run(
        "begin; put a 1; incr; put b 1; abort; begin; put b 1; incr; commit; begin; put b 1; \
         commit",
        &[],
    );

    let stderr = text(&output.stderr);
    assert!(
        stderr.contains("failed (KV-E401)\nhint: run `abort`, then `begin` again\n"),
        "{stderr}"
    );
    assert!(
        stderr.contains("nothing was changed\nhint: run `begin`, and repeat all its steps\n"),
        "{stderr}"
    );
    assert!(text(&output.stdout).contains("[t3] COMMIT"));
}

/// The natural reactions to an unknown outcome must not lead to a hint to begin again.
#[test]
fn e202_commit_is_never_to_be_begun_again() {
    let unknown = "mput a 1 b 1; begin; incr a; incr b; pause node1; commit --via node1";
    for next in ["commit", "abort", "abort t1", "switch t1"] {
        let stderr = text(&run(&format!("{unknown}; {next}"), &[]).stderr);
        let last_hint = stderr.lines().rfind(|line| line.starts_with("hint:"));
        assert_eq!(
            last_hint,
            Some("hint: retry with `commit t1`, because `begin` could run it twice"),
            "{stderr}"
        );
    }

    let folder = tempfile::tempdir().unwrap();
    let stderr = text(&run(unknown, &["--data-dir", folder.path().to_str().unwrap()]).stderr);
    assert!(
        stderr.contains("note: t1 may or may not have committed, and another session cannot"),
        "{stderr}"
    );
}

#[test]
fn e201_update_needs_its_majority_back() {
    let failing = "kill node2; kill node3; advance 5s; incr a --consistency one";
    retried(failing, "KV-E201", "restart node2; restart node3");
    assert!(!text(&run(failing, &[]).stderr).contains("--consistency"));
}

#[test]
fn e202_increment_is_settled_by_a_get() {
    for incr in ["incr", "explain incr"] {
        let output = run(&format!("latency const:300; {incr} a --via node1"), &[]);
        assert_advises(
            &text(&[output.stdout, output.stderr].concat()),
            "KV-E202",
            "`get` the key with `--consistency quorum`",
        );
    }
}

/// The coordinator is paused, and then a majority is. The first repeat fails, and must not claim
/// that t1 is aborted.
#[test]
fn e202_commit_can_be_repeated() {
    let failing = "put a 1; begin; incr a; pause node1; commit --via node1";
    advised(
        failing,
        "KV-E202",
        "repeat it with `commit t1`, which cannot apply it twice",
        "heal; commit t1",
    );
    advised(
        "begin; put a 1; pause node1; commit --via node1",
        "KV-E202",
        "a second time",
        "heal; commit t1",
    );

    let output = run(
        &format!(
            "{failing}\npause node2; commit t1 --via node3\nheal; commit t1; commit t1; get a -q"
        ),
        &[],
    );
    let stderr = text(&output.stderr);
    assert!(
        stderr.contains("t1 may have committed already, and its repeat has failed: no quorum"),
        "{stderr}"
    );
    assert!(!stderr.contains("nothing was changed"), "{stderr}");
    assert!(stderr.contains("no open transaction is called 't1'"), "{stderr}");
    assert!(text(&output.stdout).ends_with("\n2\n"), "{}", text(&output.stdout));
}

#[test]
fn e134_another_name_is_free() {
    advised("addnode NODE1", "KV-E134", "`nodes` lists the names", "nodes; addnode node4");
}

#[test]
fn e135_first_node_serves() {
    retried(
        "removenode node1; removenode node2; removenode node3; put a 1",
        "KV-E135",
        "addnode node1",
    );
}

#[test]
fn e136_named_command_changes_node_state() {
    retried("kill node1; get a --via node1", "KV-E136", "restart node1");
    retried("restart node1", "KV-E136", "kill node1");
    retried("resume node1", "KV-E136", "pause node1");
    retried("kill node3; removenode node3", "KV-E136", "restart node3");

    for (failing, command) in [
        ("kill node3; removenode node3", "removenode node3 --force"),
        ("kill node1; kill node2; removenode node1 --force", "removenode node1 node2 --force"),
    ] {
        advised(failing, "KV-E136", command, &format!("{command}; put a 1"));
    }

    advised(
        "removenode node2 node3 --force",
        "KV-E136",
        "a command of its own",
        "removenode node2",
    );
}

#[test]
fn e136_resumed_node_shows_its_view() {
    retried("pause node1; members --as node1", "KV-E136", "resume node1");
}

#[test]
fn e136_aborted_change_succeeds_later() {
    retried(
        "addnode node4; put a 1; kill node3; removenode node4",
        "KV-E136",
        "restart node3; advance 10s",
    );
    retried(
        "addnode node4; put a 1; partition node3 | node1,node2,node4; removenode node4",
        "KV-E136",
        "heal; advance 10s",
    );
    retried("pause node3; removenode node3", "KV-E136", "heal; advance 10s");
    let full_disk = "addnode node4; put a 1; put b 1; disk node3 full; removenode node4";
    retried(full_disk, "KV-E136", "heal; restart node3; advance 10s");
}

#[test]
fn e136_hint_ends_slowness_anywhere() {
    for (faults, command) in [
        ("slow node4 10000x; kill node1 --power-loss; restart node1", "addnode zz"),
        (
            "slow node3 10000x; disk node3 slow; put a 1 --via node1; advance 20s; heal",
            "removenode node3",
        ),
        ("slow node2 10000x", "clear --data --yes"),
    ] {
        followed(&["--nodes", "4", "--vnodes", "8"], faults, command, "KV-E136");
    }
}

#[test]
fn e136_restart_unblocks_recovery() {
    let failing = "put a 1; kill node2 --power-loss; kill node3; advance 10s; restart node2; \
                   advance 5s; addnode node4";
    assert!(text(&run(failing, &[]).stderr).contains("node2 has lost data"));
    retried(failing, "KV-E136", "restart node3");
}

#[test]
fn e136_lost_change_succeeds_once_the_old_leader_is_back() {
    followed(&[], "partition node1", "removenode node2", "KV-E136");
}

#[test]
fn restart_that_finishes_a_removal_reports_no_crash() {
    let commands = "disk node3 full; pause node2; removenode node3; heal; restart node3";
    let output = text(&run(commands, &[]).stdout);

    assert!(output.contains("Node removed: node3"), "{output}");
    assert!(!output.contains("gone down"), "{output}");
}

#[test]
fn refused_explain_is_named_as_typed() {
    for (name, arguments) in [("explain get", "a"), ("explain put", "a 1"), ("explain incr", "a")] {
        let errors = text(&run(&format!("begin; {name} {arguments}"), &[]).stderr);
        assert!(errors.contains(&format!("`{name}` is not allowed")), "{errors}");
    }
}

#[test]
fn e137_number_can_be_incremented() {
    let store = kvsim::KeyValueStore::new();
    store.add_server("a").unwrap();
    store.set("visits", "many").unwrap();
    let error = store.increment("visits", 1).unwrap_err().to_string();
    assert!(error.starts_with("KV-E137"), "{error}");
    assert!(error.contains("; set it to an integer"), "{error}");
    store.set("visits", "1").unwrap();
    assert_eq!(store.increment("visits", 1).unwrap(), 2);
}

#[test]
fn e137_smaller_number_avoids_overflow() {
    let store = kvsim::KeyValueStore::new();
    store.add_server("a").unwrap();
    store.set("visits", i64::MAX.to_string()).unwrap();
    let error = store.increment("visits", 1).unwrap_err().to_string();
    assert!(error.starts_with("KV-E137"), "{error}");
    assert!(error.contains("; set it to another number"), "{error}");
    store.set("visits", "1").unwrap();
    assert_eq!(store.increment("visits", 1).unwrap(), 2);
}

#[test]
fn e201_lower_level_or_restart_succeeds() {
    let failing = "kill node1; kill node2; advance 10s; put a 1";
    advised(failing, "KV-E201", "--consistency 1", "put a 1 --consistency 1");
    advised(
        "consistency 7; put a 1",
        "KV-E201",
        "so lower the consistency level",
        "put a 1 --consistency 3",
    );
    retried(failing, "KV-E201", "restart node1; restart node2");
}

const COMMIT: &str = "begin; mput a 1 b 1; commit";

#[test]
fn e201_partitioned_commit_succeeds_via_another_node() {
    for wait in ["1ms", "10s"] {
        let failing =
            format!("partition node1 | node2,node3; advance {wait}; {COMMIT} --via node1");
        advised(&failing, "KV-E201", "`--via NODE`", &format!("{COMMIT} --via node2"));
        advised(
            &failing,
            "KV-E201",
            "heal network",
            &format!("heal network; {COMMIT} --via node1"),
        );
    }
}

#[test]
fn e201_slow_commit_succeeds_with_higher_timeout() {
    let slow = format!("latency 300ms; {COMMIT}");
    let stderr = text(&run(&slow, &[]).stderr).to_string();
    assert_advises(&stderr, "KV-E201", "config timeout 5s");
    assert!(run(&format!("config timeout 5s; {slow}"), &[]).status.success());
    assert!(!stderr.contains("restart"), "{stderr}");
    assert!(run(&slow, &["--timeout", "2s"]).status.success());
}

#[test]
fn e202_paused_nodes_are_to_be_resumed() {
    let failing = "pause node2; pause node3; put a 1 --via node1";
    retried(failing, "KV-E202", "resume node2; resume node3");
}

/// All three nodes have lost power, and node1 is back.
const AFTER_POWER_LOSS: &str = "put a 1 --consistency all; advance 1s; kill node1 --power-loss; \
                                kill node2 --power-loss; kill node3 --power-loss; restart node1";

#[test]
fn e201_recovering_replicas_name_awaited_node() {
    let two_up = format!("{AFTER_POWER_LOSS}; restart node2; advance 5s");
    for request in ["get a", "incr a"] {
        retried(&format!("{two_up}; {request}"), "KV-E201", "restart node3");
    }

    let removal = "removenode node3 --force";
    advised(
        &format!("{two_up}; get a"),
        "KV-E201",
        removal,
        &format!("{removal}; advance 10s; get a"),
    );
    retried(&format!("{two_up}; {removal}; get a"), "KV-E201", "advance 10s");
    let commit = format!("{two_up}; begin; put a 2; put b 2; commit");

    advised(&commit, "KV-E201", "restart node3", "restart node3; begin; put a 2; put b 2; commit");
    assert!(
        text(&run(&format!("{two_up}; members"), &[]).stdout)
            .contains("node2 is running, but recovering")
    );
}

/// The only replica that is up would refuse a read at a lower level too.
#[test]
fn e201_lone_recovering_replica_names_the_others() {
    retried(&format!("{AFTER_POWER_LOSS}; get a"), "KV-E202", "restart node2; restart node3");
    let failing = format!("{AFTER_POWER_LOSS}; advance 20s; get a");
    retried(&failing, "KV-E201", "restart node2; restart node3");
    let removal = "removenode node2 node3 --force";
    advised(&failing, "KV-E201", removal, &format!("{removal}; advance 10s; get a"));
    assert!(!text(&run(&failing, &[]).stderr).contains("--consistency"));
}

#[test]
fn e202_put_can_be_written_again() {
    let again = "restart node2; put a 1 --consistency all";
    advised(
        "kill node2; put a 1 --consistency all",
        "KV-E202",
        "`restart node2`, then write it again",
        again,
    );
    advised(
        "kill node2; get a --consistency all",
        "KV-E202",
        "lower the consistency level",
        "get a --consistency quorum",
    );
}

#[test]
fn note_names_the_end_of_a_slow_commit() {
    let slow = "disk node1 slow; slow node1 1000x; put a 1; advance 2s";

    for cure in ["heal", "heal disk; slow node1 1x", "slow node1 1x; disk node1 ok"] {
        let stdout = text(&run(&format!("{slow}; {cure}"), &["--sync", "always"]).stdout);
        let note = stdout
            .lines()
            .last()
            .unwrap()
            .strip_prefix("note: node1 is still busy with a slow disk write; `");
        let advance = note.and_then(|note| note.strip_suffix("` lets it finish")).expect(&stdout);
        let cured = run(
            &format!("{slow}; {cure}; {advance}; put a 2 --consistency all"),
            &["--sync", "always"],
        );
        assert!(cured.status.success(), "{}", text(&cured.stderr));
    }
}

#[test]
fn e203_suggested_commands_drain_a_busy_coordinator() {
    let overload = "config nodes 1; config capacity 1; \
                    clients --rate 25000 --mix 0/100 --keys 1 --for 200ms; advance 200ms; get a";
    retried(overload, "KV-E203", "config capacity off; advance 10s");
}

#[test]
fn e204_suggested_commands_elect_leader() {
    let majority_down = "kill node1; kill node2; advance 10s; repair";
    retried(majority_down, "KV-E204", "restart node1; restart node2");
    retried(majority_down, "KV-E204", "removenode node1 node2 --force");
    retried("pause node1; pause node2; advance 10s; repair", "KV-E204", "heal; advance 10s");
    retried("partition node1 | node2 | node3; advance 10s; repair", "KV-E204", "heal; advance 10s");
}

/// `heal` returns to the latency of the flag, and waiting alone elects nobody.
#[test]
fn e204_hint_ends_latency_of_flag() {
    for latency in ["300ms", "2s", "uniform:400,600"] {
        for setup in ["", "drop 5%"] {
            followed(&["--latency", latency], setup, "addnode node4", "KV-E204");
        }
    }
}

#[test]
fn e204_hint_gives_the_role_of_leader_a_node() {
    followed(&["--latency", "300ms"], "", "kill @leader", "KV-E204");
    for setup in ["kill @leader", "pause all"] {
        followed(&[], setup, "slow @leader 2x", "KV-E204");
    }
}

#[test]
fn e202_hint_ends_every_fault_of_a_replica() {
    for setup in ["kill node2; partition node2", "disk node2 full; kill node2", "slow node1 9999x"]
    {
        followed(&[], setup, "put a 1 --consistency all --via node1", "KV-E202");
    }
}

#[test]
fn e301_change_without_a_leader_names_the_fault() {
    let stuck = "kill node2; partition node3; removenode node3; addnode node4";
    assert!(text(&run(stuck, &[]).stderr).ends_with("run `heal; advance 10s` to let it finish\n"));
}

#[test]
fn e301_restart_and_heal_unblock_change() {
    let failing = "addnode node4; addnode node5; kill node3 --at reading; \
                   partition node1 -> node4; addnode node6";
    advised(
        failing,
        "KV-E301",
        "heal network; restart node3",
        "heal network; restart node3; advance 10s; addnode node7",
    );
}

#[test]
fn e301_restarted_node_unblocks_change() {
    let advice = "run `restart node2`";
    advised(BLOCKED_CHANGE, "KV-E301", advice, "restart node2; advance 10s; addnode node5");
}

#[test]
fn e301_forced_removal_unblocks_change() {
    let advice = "removenode node2 --force";
    advised(BLOCKED_CHANGE, "KV-E301", advice, &format!("{advice}; addnode node5; check"));
}

/// No command pauses a node during a change. So the test blocks the change first, and then pauses
/// the node.
#[test]
fn e301_resumed_node_unblocks_change() {
    let failing = format!("{BLOCKED_CHANGE}; pause node1; restart node2; addnode node5");
    let stderr =
        text(&run(&format!("{failing}\nresume node1; advance 10s; addnode node5"), &[]).stderr);
    let (_, after_first) = stderr.split_once("removenode node2 --force`)\n").unwrap();
    assert_advises(after_first, "KV-E301", "run `resume node1`");
    assert!(after_first.starts_with("error[KV-E301]: line 1:"), "{stderr}");
}

#[test]
fn e301_healed_network_elects_leader() {
    let failing = "kill node1 --at reading; partition node2 | node3; addnode node4";
    advised(failing, "KV-E301", "heal; advance 10s", "heal; advance 10s; addnode node5");
}

#[test]
fn e302_addnode_or_delete_allows_removal() {
    let failing = "put a 1; removenode node2; removenode node3; removenode node1";
    advised(failing, "KV-E302", "add another node first", "addnode node4; removenode node1");
    advised(failing, "KV-E302", "delete the keys", "del a; removenode node1");
    let with_clients = "config nodes 1; clients; removenode node1";
    retried(with_clients, "KV-E302", "clients stop; clear --data --yes");
}

#[test]
fn e401_suggested_command_runs() {
    for (failing, command) in [
        ("pt apple 2", "put apple 2"),
        ("clear --data", "clear --data --yes"),
        ("put b 1; back 99", "back 1"),
    ] {
        advised(failing, "KV-E401", command, command);
    }
}

/// One of two nodes dies when the change can no longer be rolled back.
const BLOCKED_CHANGE: &str = "removenode node3; kill node2 --at reading; addnode node4";
