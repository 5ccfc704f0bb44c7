//! `cargo simulate`: its text and JSON output, and invalid arguments.
//!
//! These tests run an example. `cargo test` builds it, but `cargo test --test integration` does
//! not.

use std::env::consts::EXE_SUFFIX;
use std::path::Path;
use std::process::Command;

use crate::cli::{parsed, text};

/// The program that `cargo simulate` runs, in `folder`.
pub(super) fn program(folder: &Path) -> Command {
    let path = Path::new(env!("CARGO_BIN_EXE_kvsim"))
        .with_file_name(format!("examples/simulate{EXE_SUFFIX}"));
    assert!(
        path.exists(),
        "{} is missing: run `cargo build --example simulate` with this profile",
        path.display()
    );
    let mut command = Command::new(path);
    command.current_dir(folder);
    command
}

fn simulate(flags: &str) -> (Option<i32>, String, String) {
    let output = program(&std::env::temp_dir()).args(flags.split_whitespace()).output();
    let output = output.unwrap_or_else(|error| panic!("the program does not run: {error}"));
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

#[test]
fn campaign_prints_summary() {
    let (code, out, said) = simulate("--seeds 1..5 --ops 100");
    assert_eq!((code, said.as_str()), (Some(0), ""), "{out}");

    for line in [
        "4 seeds, 1 to 4, profile default\n",
        "400 operations: ",
        " faults: ",
        "campaign hash ",
        "no violation\n",
    ] {
        assert!(out.contains(line), "{line} in {out}");
    }

    let (_, again, _) = simulate("--seeds 1..5 --ops 100 --threads 7");
    let hash =
        |out: &str| out.lines().find(|line| line.starts_with("campaign hash")).map(str::to_owned);
    assert_eq!(hash(&out), hash(&again));
}

#[test]
fn seed_flag_runs_single_seed() {
    let (code, out, said) = simulate("--seed 3 --ops 50 --nodes 4 --profile network --format json");
    assert_eq!((code, said.as_str()), (Some(0), ""));
    let summary = parsed(out.trim_end());
    let [command, profile, seed, seeds, ops] =
        ["command", "profile", "first_seed", "seeds", "ops"].map(|name| summary[name].clone());
    assert_eq!(command, "simulate");
    assert_eq!((profile, seed, seeds, ops), ("network".into(), 3.into(), 1.into(), 50.into()));
    assert_eq!(
        (&summary["ok"], summary["violations"].as_array().map(Vec::len)),
        (&true.into(), Some(0))
    );
}

#[test]
fn story_plays_only_its_steps() {
    let summary = |story: &str| {
        let (code, out, said) =
            simulate(&format!("--seed 3 --ops 50 --profile network --format json --story {story}"));
        assert_eq!((code, said.as_str()), (Some(0), ""));
        parsed(out.trim_end())
    };
    assert_eq!(summary("nodes=3,end=999")["ops"], 0);
    assert_eq!(summary("nodes=3,end=999,0")["ops"], 1);
}

#[test]
fn campaign_stops_after_duration() {
    let (code, out, _) = simulate("--for 200ms --ops 10 --format json");
    assert_eq!(code, Some(0));
    // Without the duration it would play exactly its default number of seeds.
    assert_ne!(parsed(out.trim_end())["seeds"], 1_000, "{out}");
}

#[test]
fn timed_campaign_starts_at_given_seed() {
    let (code, out, said) = simulate("--seeds 500..1000000000 --for 200ms --ops 10 --format json");
    assert_eq!((code, said.as_str()), (Some(0), ""));
    assert_eq!(parsed(out.trim_end())["first_seed"], 500, "{out}");
}

#[test]
fn invalid_arguments_are_rejected() {
    for (flags, why) in [
        ("--seeds 5..5", "A..B"),
        ("--seeds five", "A..B"),
        ("--seeds 1..3 --seed 2", "--seed cannot be used with"),
        ("--gate ci --seed 2", "--seed cannot be used with"),
        ("--gate ci --seeds 1..3", "cannot be used with"),
        ("--for 1m --minutes 1", "cannot be used with"),
        ("--for 1m --seed 2", "--seed cannot be used with"),
        ("--for 10", "a duration above zero"),
        ("--story nodes=3,end=9,4", "--story requires --seed"),
        ("--seed 2 --story 4", "expected the story"),
        ("--seed 2 --ops 5 --story nodes=3,end=999,500", "--story names step 500"),
        ("--seed 2 --story nodes=3,end=9,plan=1", "--story belongs to another run"),
        ("--seed 2 --story nodes=3,end=0,0", "--story names step 0"),
        ("--nodes 0", "requires --nodes of at least 1"),
        ("--sync always", "unexpected argument '--sync'"),
        ("--save a.html", "--save requires --seed"),
        ("--profile nonsense", "possible values: default"),
        ("--format csv", "possible values: text, json"),
    ] {
        let (code, out, said) = simulate(flags);
        assert_eq!((code, out.as_str()), (Some(2), ""), "{flags}");
        assert!(said.starts_with("error[KV-E401]: "), "{flags}: {said}");
        assert!(said.contains(why), "{flags}: {said}");
    }
}

#[test]
fn save_keeps_an_existing_file() {
    let folder = tempfile::tempdir().unwrap();
    let old = folder.path().join("old.html");
    std::fs::write(&old, "old").unwrap();
    let output =
        program(folder.path()).args(["--seed", "1", "--save", "old.html"]).output().unwrap();
    assert_eq!((output.status.code(), text(&output.stdout).as_str()), (Some(1), ""));
    assert!(text(&output.stderr).contains("the file exists"), "{}", text(&output.stderr));
    assert_eq!(std::fs::read_to_string(&old).unwrap(), "old");
}

/// A single node has no replica to recover from. With two nodes, only one votes.
#[test]
#[ignore = "slow"]
fn smallest_clusters_pass_campaigns() {
    for nodes in [1, 2] {
        let (code, out, said) = simulate(&format!("--nodes {nodes} --seeds 1..41 --ops 300"));
        assert_eq!(code, Some(0), "{out}{said}");
    }
}

/// A script could not tell the exit code 1 from a violation.
#[test]
fn closed_pipe_keeps_the_exit_code() {
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut program = program(&std::env::temp_dir());
    let status = program.args(["--seed", "3", "--ops", "10"]).stdout(writer).status().unwrap();
    assert_eq!(status.code(), Some(0));
}
