//! What an unknown word does at the prompt, and what its hint offers.

use serde_json::Value;

use crate::cli::{kvsim, objects, run, text};

/// Types `lines` at the prompt. Returns the objects on standard output and on standard error.
fn typed(lines: &[&str]) -> (Vec<Value>, Vec<Value>) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let output = kvsim(directory.path())
        .env("XDG_STATE_HOME", directory.path())
        .args(["--interactive", "--ephemeral", "--format", "json"])
        .write_stdin(lines.join("\n") + "\n")
        .output()
        .expect("the program");
    (objects(&output.stdout), objects(&output.stderr))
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
fn line_that_would_fail_is_not_offered() {
    for (slip, similar) in [
        ("pt a", "put"),
        ("stop", "kill"),
        ("stop clients", "kill"),
        ("crash node9", "kill"),
        ("isolate all", "partition"),
        ("exec", "commit"),
        ("network slow", "latency"),
        ("setex a 5", "put"),
    ] {
        assert_eq!(hint(slip), format!("type `help {similar}` to see a similar command"), "{slip}");
    }

    let (_, errors) = typed(&["swich t1"]);
    assert!(errors[0]["message"].as_str().expect("a message").contains("`help switch`"));
}

#[test]
fn usage_hint_fits_the_slip() {
    for (slip, expected) in [
        ("put name Alice Johnson", "quote the value: \"Alice Johnson\""),
        ("explain put name Alice B Johnson", "quote the value: \"Alice B Johnson\""),
        ("set a 1 EX 5", "did you mean `put a 1 --ttl 5s`?"),
        ("get a b", "use `mget` for several keys, or quote the key"),
        ("slow node2", "usage: slow ID .. Nx, as in `slow node2 10x`"),
        ("put a 1 --ttl 5", "usage: put KEY VALUE --ttl D"),
        ("put a 1 --ttl", "see `help put`"),
        ("clients many", "usage: clients [N|stop]"),
    ] {
        assert_eq!(hint(slip), expected, "{slip}");
    }
}
