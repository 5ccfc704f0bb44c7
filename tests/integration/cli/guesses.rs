//! What an unknown word does at the prompt, and what its hint offers.

use serde_json::Value;

use crate::cli::{answers_and_errors, kvsim, run, text};

/// Types `lines` at the prompt. Returns the answers and the errors.
fn typed(lines: &[&str]) -> (Vec<Value>, Vec<Value>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let output = kvsim(directory.path())
        .env("XDG_STATE_HOME", directory.path())
        .args(["--interactive", "--ephemeral", "--format", "json"])
        .write_stdin(lines.join("\n") + "\n")
        .output()
        .expect("the program");
    answers_and_errors(&output)
}

/// Returns true if a put succeeds after `lines`.
fn accepts_put_after(lines: &[&str]) -> bool {
    let (responses, _) = typed(&[lines, &["put a 1"]].concat());
    responses.last().is_some_and(|response| response["command"] == "put")
}

/// Returns the hint for the last line of `commands`.
fn hint(commands: &str) -> String {
    let errors = text(&run(commands, &[]).stderr);
    let hint = errors.lines().rev().find_map(|line| line.strip_prefix("hint: "));
    hint.expect(&errors).to_owned()
}

#[test]
fn unknown_word_alone_changes_nothing() {
    for line in ["login", "multi", "swich nodes", "begn \"a\"b", "  MULTI # a comment"] {
        assert!(accepts_put_after(&[line]), "{line}");
    }
    assert!(accepts_put_after(&["begin t1", "switch", "swich t1"]));

    let (responses, _) = typed(&["begin t1", "put a 1", "switch", "swich t1", "commit t1"]);
    assert_eq!(responses.last().expect("a response")["writes"], 1);
}

#[test]
fn misspelt_begin_guards_what_nobody_watches() {
    assert!(!accepts_put_after(&["multi; get a"]));
    assert!(!accepts_put_after(&["begin a b"]));
    assert!(!text(&run("multi\nput a 1", &[]).stdout).contains("PUT"));
}

#[test]
fn unknown_word_spoils_an_open_transaction() {
    let (_, errors) = typed(&["begin", "put a 1", "login", "commit"]);
    assert_eq!(errors.last().expect("an error")["code"], "KV-E141");
}

#[test]
fn guessed_line_is_accepted() {
    for (setup, slip, meant) in [
        ("", "crash node1,node2", "kill node1,node2"),
        ("kill node1", "start all", "restart all"),
        ("pause node1", "unpause all", "resume all"),
        ("", "list nodes", "nodes"),
        ("", "ls user:*", "keys user:*"),
        ("", "add node node4", "addnode node4"),
        ("", "replicas 5", "config replicas 5"),
        ("", "start clients", "clients"),
        ("clients", "stop clients", "clients stop"),
        ("clients", "stop", "clients stop"),
        ("put a 1", "rewind", "back"),
        ("", "sleep 5", "advance 5s"),
        ("", "scan 0 MATCH user:*", "keys user:*"),
        ("", "expire a 5", "help ttl"),
        ("", "kvsim get a", "get a"),
    ] {
        assert_eq!(hint(&format!("{setup}\n{slip}")), format!("did you mean `{meant}`?"));
        assert!(run(&format!("{setup}\n{meant}"), &[]).status.success(), "{meant}");
    }
}

#[test]
fn line_that_does_not_parse_gets_the_usage() {
    for (slip, usage) in [
        ("pt a", "put KEY VALUE"),
        ("isolate", "partition A,B [| C]"),
        ("setex a 5", "put KEY VALUE --ttl Ns"),
        ("kvsim demo --no-pause", "demo [N]"),
    ] {
        assert_eq!(hint(slip), format!("did you mean `{usage}`?"), "{slip}");
    }
}

#[test]
fn natural_guess_leads_somewhere() {
    for (guess, lead) in [
        ("faults", "`help faults`"),
        ("powerloss", "`kill --power-loss`"),
        ("top", "`watch`"),
        ("compact", "`help compaction`"),
        ("freeze node1", "`pause node1`"),
        ("delay 5ms", "`latency 5ms`"),
        ("retry", "`clients --retries N`"),
        ("load 100", "`fill N`"),
        ("reset --nodes 6", "`config nodes N`"),
        ("latency node1 80ms", "`slow ID Nx`"),
        ("scale 6", "`config nodes 6`"),
    ] {
        assert!(hint(guess).contains(lead), "{guess}: {}", hint(guess));
    }
}

#[test]
fn refused_switch_alone_changes_nothing_without_a_transaction() {
    assert!(accepts_put_after(&["switch t1"]));
    assert!(accepts_put_after(&["switch a b"]));
    assert!(accepts_put_after(&["switch t1", "kill node1", "back"]));
    assert!(!accepts_put_after(&["switch t1; get a"]));
    assert!(!text(&run("switch t1\nput a 1", &[]).stdout).contains("PUT"));

    let (_, errors) = typed(&["begin t1", "put a 1", "switch", "switch t2", "commit t1"]);
    assert_eq!(errors.last().expect("an error")["code"], "KV-E141");
}

#[test]
fn shell_hint_keeps_what_the_command_is_for() {
    for (words, lead) in [
        ("setnx lock me", "`kvsim put KEY VALUE --if-absent`"),
        ("decr stock", "`kvsim incr KEY -1`"),
        ("flushall", "`clear --data`"),
        ("expire a 5", "`kvsim help ttl`"),
        ("put cert -----BEGIN", "put `--` before it"),
    ] {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let output = kvsim(directory.path()).args(words.split(' ')).output().expect("the program");
        assert!(text(&output.stderr).contains(lead), "{words}: {output:?}");
    }
}

#[test]
fn usage_hint_fits_the_slip() {
    for (slip, expected) in [
        ("put name Alice Johnson", "quote the value: \"Alice Johnson\""),
        ("explain put name Alice B Johnson", "quote the value: \"Alice B Johnson\""),
        ("set a 1 EX 5", "did you mean `put a 1 --ttl 5s`?"),
        ("get a b", "use `mget` for several keys, or quote the key"),
        ("advance", "usage: advance D, as in `advance 5s`"),
        ("put a 1 --ttl 5", "usage: put KEY VALUE --ttl D"),
        ("put a 1 --ttl", "see `help put`"),
        ("clients many", "usage: clients [N|stop]; see also `clients --rate R`"),
    ] {
        assert_eq!(hint(slip), expected, "{slip}");
    }
}

#[test]
fn guesses_about_load_lead_to_its_flags() {
    for (guess, lead) in [
        ("config retries 3", "`clients --retries"),
        ("sweep retries 0 3", "`clients --retries"),
        ("clients 500/s", "`clients --rate R`"),
        ("poweroff", "`kill --power-loss`"),
    ] {
        assert!(hint(guess).contains(lead), "{guess}: {}", hint(guess));
    }
}
