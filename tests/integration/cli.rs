//! Helpers that run the `kvsim` binary and parse its output.

mod advance;
mod anomalies;
mod availability;
mod balance;
pub(crate) mod bank;
mod benchmark;
mod caveats;
mod check;
mod comparisons;
mod course;
mod demo;
mod directory;
mod effects;
mod error_hints;
mod exit;
mod files;
mod graceful;
mod guesses;
mod hangup;
mod help;
mod homework;
mod interrupt;
mod json;
mod kill;
mod leftovers;
mod lessons;
mod measures;
mod mechanisms;
mod old_directories;
mod partitions;
mod pipes;
mod planning;
mod platforms;
mod privacy;
mod prompt;
mod random_kills;
mod readme;
mod released_directories;
mod render;
mod replay;
mod save;
mod saved_scripts;
mod scenes;
mod scripts;
mod second_day;
mod settings;
mod shell;
mod simulate;
mod skew;
mod summaries;
mod sweep;
mod trace;
mod traffic;
mod ui;
mod zones;

use std::path::Path;
use std::process::Output;

use assert_cmd::Command;
use serde_json::Value;

/// The variable that names the directory of the history and the solved lessons.
pub(crate) const STATE_HOME: &str = if cfg!(windows) { "LOCALAPPDATA" } else { "XDG_STATE_HOME" };

/// The program in `folder`, without the user's environment.
pub(crate) fn kvsim(folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.current_dir(folder).env_remove("KVSIM_DATA_DIR");
    command.env(STATE_HOME, env!("CARGO_TARGET_TMPDIR"));
    command
}

/// What `kvsim -c COMMANDS FLAGS` prints and returns, in memory.
pub(crate) fn run(commands: &str, flags: &[&str]) -> Output {
    kvsim(&std::env::temp_dir()).args(["-c", commands]).args(flags).output().expect("the program")
}

/// Its answers and its errors, as objects.
pub(crate) fn json(commands: &str, flags: &[&str]) -> (Vec<Value>, Vec<Value>) {
    let output = run(commands, &[flags, &["--format", "json"]].concat());
    answers_and_errors(&output)
}

/// Sorts the objects of a run. Those on standard error count as errors, after the others.
pub(crate) fn answers_and_errors(output: &Output) -> (Vec<Value>, Vec<Value>) {
    // The answer of `explain` has the message of its operation's error.
    let is_answer = |object: &Value| object["message"].is_null() || object["operation"].is_string();
    let (answers, errors) = objects(&output.stdout).into_iter().partition::<Vec<_>, _>(is_answer);
    (answers, [errors, objects(&output.stderr)].concat())
}

/// The objects among the lines of a stream.
pub(crate) fn objects(stream: &[u8]) -> Vec<Value> {
    text(stream).lines().filter(|line| line.starts_with('{')).map(parsed).collect()
}

/// A line of JSON.
pub(crate) fn parsed(line: &str) -> Value {
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"))
}

/// A stream as text.
pub(crate) fn text(stream: &[u8]) -> String {
    String::from_utf8(stream.to_vec()).expect("text")
}

/// The names of an object's fields, sorted.
pub(crate) fn fields(object: &Value) -> Vec<&str> {
    let mut names: Vec<&str> =
        object.as_object().expect("an object").keys().map(String::as_str).collect();
    names.sort_unstable();
    names
}
