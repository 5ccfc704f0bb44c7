//! The calculators: `compare` and `balance` as subcommands and at the prompt, and `plan --bandwidth`.

#![expect(clippy::expect_used, reason = "a test that cannot run the program must say so")]

use std::fs;
use std::path::Path;
use std::process::Output;

use kvsim::command::split::statements;

use crate::cli::{json, kvsim, objects, run, text};

/// Runs the program with the words of `line`.
fn program(line: &str, folder: &Path) -> Output {
    let statement = statements(line.as_bytes()).expect("words").flatten().next().expect("a statement");
    kvsim(folder).args(statement.words.iter().map(|word| text(&word.bytes))).output().expect("the program")
}

#[test]
#[ignore = "slow"]
fn help_examples_run_and_plot() {
    let folder = tempfile::tempdir().expect("a directory");
    for name in ["compare", "balance"] {
        let help = text(&program(&format!("{name} --help"), folder.path()).stdout);
        let (_, example) = help.split_once("Example: kvsim ").expect("an example");
        let output = program(&format!("{} --save {name}.svg", example.lines().next().expect("a line")), folder.path());
        assert!(output.status.success(), "{name}: {}", text(&output.stderr));
        let is_drawn = |c| c == '█' || ('\u{2801}'..='\u{28ff}').contains(&c);
        assert!(text(&output.stdout).contains(is_drawn), "{name} has no plot");
        assert!(fs::read_to_string(folder.path().join(format!("{name}.svg"))).expect("a file").contains("</svg>"));
    }
}

#[test]
fn latency_file_gives_documented_json() {
    let folder = tempfile::tempdir().expect("a directory");
    fs::write(folder.path().join("times.txt"), "1\n1\n1\n9\n").expect("a file");
    let output =
        program("--replicas 2 predict --reads all --latency file:times.txt --trials 10k --format json", folder.path());
    let answer = objects(&output.stdout).remove(0);
    let row = &answer["rows"][3];
    let fields =
        "n r w fresh_at_0 t_999_ms read_p50_ms read_p999_ms write_p50_ms write_p999_ms survives_reads survives_writes";
    let figures: Vec<_> = fields.split(' ').map(|field| row[field].as_f64().expect(field)).collect();
    assert_eq!(figures, [2.0, 2.0, 2.0, 1.0, 0.0, 10.0, 18.0, 10.0, 18.0, 0.0, 0.0]);
    assert_eq!(answer["command"], "compare");
}

/// It does not change the session.
#[test]
fn compare_uses_session_settings() {
    let (answers, _) = json("latency exp:2; clock; compare --trials 2k; clock", &["--nodes", "2", "--seed", "9"]);
    let alone = program("compare --latency exp:2 --replicas 2 --seed 9 --trials 2k --format json", Path::new("."));
    assert_eq!(answers[2]["rows"], objects(&alone.stdout)[0]["rows"]);
    assert_eq!(answers[1], answers[3]);
}

#[test]
fn wrong_arguments_exit_with_2() {
    for line in
        ["compare --trials x", "compare --nodes 3", "--bail balance", "balance --format csv", "-c count compare"]
    {
        let output = program(line, Path::new("."));
        assert_eq!((output.status.code(), output.stdout.len()), (Some(2), 0), "{line}");
    }
    assert_eq!(run("compare --trials x", &[]).status.code(), Some(1));
}

#[test]
fn missing_latency_file_is_one_error() {
    let folder = tempfile::tempdir().expect("a directory");
    for line in ["--latency file:no -c count", "compare --latency file:no"] {
        let said = text(&program(line, folder.path()).stderr);
        assert_eq!((said.matches("KV-E").count(), said.lines().count()), (1, 2), "{said}");
        assert!(said.trim_end().ends_with("hint: check the name and the permissions"), "{said}");
    }
}

/// The plan for a dead node reports the data that has no live copy.
#[test]
fn plan_handles_several_and_dead_nodes() {
    let (answers, _) = json("fill 20; plan removenode node1 node2 --vnodes 4 --bandwidth 10Gbps", &[]);
    let answer = &answers[1];
    assert_eq!((answer["ids"][1].as_str(), answer["bytes_per_second"].as_u64()), (Some("node2"), Some(1_250_000_000)));
    // The estimate is for one replica. The session has three, so it still knows the keys of the dead node.
    let dead = run("fill 20; kill node3; plan removenode node3 --replicas 1 --vnodes 4", &[]);
    assert!(text(&dead.stdout).contains("has no live copy"));
}

#[test]
fn plan_is_saved_with_its_plot() {
    let folder = tempfile::tempdir().expect("a directory");
    let output = program("-c 'fill 20; plan addnode --vnodes 4 --save plan.svg'", folder.path());
    assert!(text(&output.stdout).contains('█'), "{}", text(&output.stderr));
    assert!(fs::read_to_string(folder.path().join("plan.svg")).expect("a file").contains("</svg>"));
}

#[test]
fn plan_as_subcommand_points_to_the_prompt() {
    let output = program("plan addnode --bandwidth 1KB/s", Path::new("."));
    assert_eq!(output.status.code(), Some(2));
    assert!(
        text(&output.stderr).contains("hint: type it at the prompt, or: echo 'plan addnode --bandwidth 1KB/s' | kvsim")
    );
}

#[test]
fn save_into_data_directory_is_rejected() {
    let folder = tempfile::tempdir().expect("a directory");
    assert!(program("--data-dir data -c count", folder.path()).status.success());
    assert!(text(&program("balance --save data/a.svg", folder.path()).stderr).contains("inside the data directory"));
}

#[test]
fn plan_says_that_it_misses_the_keys_of_dead_nodes() {
    let plan = |faults| {
        let commands = format!("fill 20; {faults}; plan addnode --vnodes 8 --bandwidth 1KB/s");
        let output = crate::cli::run(&commands, &["--replicas", "2"]);
        text(&output.stdout) + &text(&output.stderr)
    };
    let remark = "No figure counts the keys whose replicas are all down.";
    assert!(!plan("kill node1").contains(remark));
    assert!(plan("kill node1; kill node2").contains(remark));
    assert!(plan("kill node1; kill node2; kill node3").contains("no node that is up holds a key\nhint: restart node1"));
}

#[test]
fn compare_names_what_it_leaves_out_of_the_session() {
    let headline = |commands: &str, flags: &[&str]| {
        let (answers, _) = crate::cli::json(&format!("{commands}; compare --trials 1k"), flags);
        answers.last().and_then(|answer| answer["answer"].as_str()).unwrap_or_default().to_owned()
    };
    assert!(headline("latency const:2", &[]).ends_with("(--reads hedge:10ms)."));
    let flags = ["--capacity", "100", "--resend-budget", "off", "--sync", "always", "--timeout", "1ms"];
    let said = headline("slow node1 10x; kill node2", &flags);
    let ignored = "--capacity 100, --resend-budget, --sync always, --timeout 1ms, slow node1 10x, dead node node2.";
    assert!(said.ends_with(ignored), "{said}");
}

#[test]
fn plan_mentions_keys_without_a_live_replica() {
    for (replicas, is_mentioned) in [("1", true), ("2", false)] {
        let output = crate::cli::run("fill 20; kill node1; plan removenode node1", &["--replicas", replicas]);
        assert_eq!(crate::cli::text(&output.stdout).contains("replicas are all down"), is_mentioned, "{output:?}");
    }
}

/// Three nodes with three replicas hold every key, whatever their weights.
#[test]
fn balance_limits_the_fair_share() {
    let flags = ["balance", "--nodes", "3", "--weights", "2", "--vnodes", "4"];
    let printed = text(&kvsim(&std::env::temp_dir()).args(flags).output().unwrap().stdout);
    assert!(printed.contains("has 1.00 times its fair share"), "{printed}");
}
