//! The example `visits` is killed in the middle and started again.

use std::env;
use std::io::{BufRead, BufReader, Lines};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

#[expect(dead_code, reason = "its `main` has a directory of its own")]
#[path = "../../../examples/visits.rs"]
mod visits;

/// Tells the child process its directory.
const DIRECTORY: &str = "KVSIM_TEST_VISITS_DIRECTORY";

#[test]
#[ignore = "slow"]
fn visit_count_survives_kill() {
    let directory = tempfile::tempdir().unwrap();
    let (mut program, mut lines) = start(directory.path());
    assert_eq!(next_number(&mut lines, " visits before"), 0);
    let counted = next_number(&mut lines, " visits");
    program.kill().unwrap();
    program.wait().unwrap();

    let (mut program, mut lines) = start(directory.path());
    let kept = next_number(&mut lines, " visits before");
    assert!(kept >= counted, "{kept} of {counted} visits are left");
    let total = format!("{} visits, 100 sessions", kept + 8 * 250);
    assert!(lines.any(|line| line.unwrap() == total));
    assert!(program.wait().unwrap().success());
}

/// The child process. Does nothing when run as a test.
#[test]
#[ignore = "the process that is killed"]
fn program() {
    if let Some(directory) = env::var_os(DIRECTORY) {
        visits::run(Path::new(&directory)).unwrap();
    }
}

fn start(directory: &Path) -> (Child, Lines<BufReader<ChildStdout>>) {
    let mut child = Command::new(env::current_exe().unwrap())
        .args(["--exact", "embedded::example_visits::program", "--ignored", "--nocapture"])
        .env(DIRECTORY, directory)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = child.stdout.take().unwrap();
    (child, BufReader::new(output).lines())
}

/// The number before `unit` on the next line that ends so.
fn next_number(lines: &mut Lines<BufReader<ChildStdout>>, unit: &str) -> u64 {
    let number = |line: String| line.strip_suffix(unit)?.rsplit(' ').next()?.parse().ok();
    lines.find_map(|line| number(line.unwrap())).unwrap()
}
