//! Golden scripts: each `tests/integration/cli/scripts/NAME.kvsim` is run by the program itself,
//! and what it prints, results and errors in the order a terminal would show them, is compared with
//! the snapshot `NAME.snap` beside it.
//!
//! A script's first comment says what to look at and why. Flags that `# with:` does not accept
//! follow `# flags:`. After an intended change, regenerate the snapshots and review them with
//! `git diff`:
//!
//! ```text
//! INSTA_UPDATE=always cargo test golden -- --include-ignored
//! ```

use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::panic;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/integration/cli/scripts")
}

fn scripts() -> Vec<PathBuf> {
    let entries = fs::read_dir(folder()).expect("tests/integration/cli/scripts");
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "kvsim"));
    paths.sort();
    paths
}

/// What the script prints on both streams, and its exit code.
fn run(script: &Path) -> String {
    let text = fs::read_to_string(script).expect("a script");
    let flags = text.lines().find_map(|line| line.strip_prefix("# flags: ")).unwrap_or("");
    let mut merged = tempfile::tempfile().expect("a temporary file");
    let stream = |file: &File| Stdio::from(file.try_clone().expect("a second handle"));
    let status = Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .args(["run", script.file_name().and_then(|name| name.to_str()).expect("a name")])
        .args(flags.split_whitespace())
        .current_dir(folder())
        .stdin(Stdio::null())
        .stdout(stream(&merged))
        .stderr(stream(&merged))
        .status()
        .expect("the program");
    merged.rewind().expect("a file that can be read again");
    let mut output = String::new();
    merged.read_to_string(&mut output).expect("text");
    // Windows has its own words for a missing file.
    let missing_file = io::Error::from_raw_os_error(2).to_string();
    let output = output.replace(&missing_file, "No such file or directory (os error 2)");
    output + &format!("exit code {}\n", status.code().expect("an exit code, not a signal"))
}

/// The scripts that take more than a second without optimisation.
const SLOW: [&str; 13] = [
    "clients",
    "deleted_key",
    "hundred_nodes",
    "leader_dies",
    "leader_dies_midway",
    "node_dies",
    "node_joins",
    "overload",
    "percentiles",
    "power_of_all",
    "stale_reads",
    "stuck_change",
    "two_percentiles",
];

#[test]
fn scripts_match_golden_output() {
    let is_slow =
        |script: &PathBuf| SLOW.iter().any(|name| script.ends_with(format!("{name}.kvsim")));
    compare_with_golden_output(scripts().into_iter().filter(|script| !is_slow(script)));
}

#[test]
#[ignore = "slow"]
fn slow_scripts_match_golden_output() {
    compare_with_golden_output(SLOW.iter().map(|name| folder().join(format!("{name}.kvsim"))));
}

fn compare_with_golden_output(scripts: impl Iterator<Item = PathBuf>) {
    let mut differing = Vec::new();
    for script in scripts {
        let name = script.file_stem().and_then(|name| name.to_str()).expect("a name");
        let output = run(&script);
        // Continue after a mismatch, so that one run prints every diff.
        if panic::catch_unwind(|| assert_golden(name, &output)).is_err() {
            differing.push(name.to_owned());
        }
    }
    assert!(
        differing.is_empty(),
        "the output of these scripts has changed: {}",
        differing.join(", ")
    );
}

/// Compares `output` with `scripts/NAME.snap`, and prints a diff if they differ.
pub(super) fn assert_golden(name: &str, output: &str) {
    let mut settings = insta::Settings::clone_current();
    settings.set_snapshot_path("scripts");
    settings.set_prepend_module_to_snapshot(false);
    settings.set_omit_expression(true);
    settings.bind(|| insta::assert_snapshot!(name, output));
}

#[test]
fn scripts_start_with_comment() {
    assert!(!scripts().is_empty());
    for script in scripts() {
        let text = fs::read_to_string(&script).expect("a script");
        assert!(text.starts_with("# "), "{}", script.display());
        assert!(text.len() > 40, "{}", script.display());
    }
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn script_output_is_deterministic() {
        for script in scripts() {
            assert_eq!(run(&script), run(&script), "{}", script.display());
        }
    }
}
