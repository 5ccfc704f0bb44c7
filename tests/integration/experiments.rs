//! The experiments of `kvsim guide experiments`, with one test for each.
//!
//! Other tests show that kvsim is safe; these show that it teaches the truth. Each runs the program
//! as a user does, over several seeds and settings, and checks a direction or a formula that does
//! not come from the simulator. If one fails, find out whether the prediction or the simulator is
//! wrong before you change either. The output of a failed test lists its command lines.

mod cache;
mod failures;
mod load;
mod replication;
mod ring;
mod scaling;
mod wal;

use std::path::Path;

use serde_json::Value;

use crate::cli::{json, kvsim, parsed, text};

const SEEDS: [u64; 3] = [1, 2, 3];
/// The field of a sweep's run, and of the clients' report, that has the goodput.
const GOODPUT: &str = "goodput_per_second";

/// The JSON output of one run of the program.
struct Session {
    replies: Vec<Value>,
    errors: Vec<Value>,
}

impl Session {
    /// Runs commands that must all succeed. Requests of background clients may still fail.
    #[track_caller]
    fn run(seed: u64, flags: &str, commands: &str) -> Session {
        let session = Session::run_with_errors(seed, flags, commands);
        assert!(session.errors.is_empty(), "{:?}", session.errors);
        session
    }

    fn run_with_errors(seed: u64, flags: &str, commands: &str) -> Session {
        let flags = format!("--seed {seed} {flags}");
        println!("kvsim {flags} -c '{commands}'");
        let (replies, mut errors) = json(commands, &flags.split_whitespace().collect::<Vec<_>>());
        errors.retain(|error| error["ok"] == false);
        Session { replies, errors }
    }

    fn all(&self, command: &str) -> Vec<&Value> {
        self.replies.iter().filter(|reply| reply["command"] == command).collect()
    }

    #[track_caller]
    fn last(&self, command: &str) -> &Value {
        let Some(reply) = self.all(command).pop() else { panic!("no reply to {command}") };
        reply
    }

    /// Returns the report of the last run of `clients`.
    #[track_caller]
    fn report(&self) -> &Value {
        let report = self.last("clients");
        assert!(number(&report["total"]["successes"]) > 0.0, "{report}");
        report
    }

    /// Returns one of that report's numbers for all requests.
    #[track_caller]
    fn total(&self, field: &str) -> f64 {
        number(&self.report()["total"][field])
    }

    /// Returns one of that report's numbers for puts or for gets.
    #[track_caller]
    fn operation(&self, name: &str, field: &str) -> f64 {
        number(&find(&self.report()["operations"], "name", name)[field])
    }

    /// Returns the successful requests per second.
    fn goodput(&self) -> f64 {
        number(&self.report()[GOODPUT])
    }

    /// Returns the share of the time for which the busiest node worked.
    fn utilisation(&self) -> f64 {
        number(&self.report()["total"]["busiest"]["utilisation"])
    }
}

/// Returns the runs of a sweep over `commands`.
#[track_caller]
fn sweep(flags: &str, commands: &str) -> Vec<Value> {
    println!("kvsim sweep {flags} -c '{commands}'");
    let arguments: Vec<&str> = flags.split_whitespace().chain(["-c", commands]).collect();
    sweep_in(&std::env::temp_dir(), &arguments)
}

/// Returns the runs of `kvsim sweep` in `folder`. There is at least one.
#[track_caller]
fn sweep_in(folder: &Path, arguments: &[&str]) -> Vec<Value> {
    let mut command = kvsim(folder);
    let output =
        command.args(["sweep", "--format", "json"]).args(arguments).output().expect("the program");
    assert!(output.status.success(), "{}", text(&output.stderr));
    let runs = list(&parsed(&text(&output.stdout))["runs"]).to_vec();
    assert!(!runs.is_empty());
    runs
}

/// Returns the mean of a `field` over the runs in which the varied `name` has this `value`.
#[track_caller]
fn mean(runs: &[Value], (name, value): (&str, u32), field: &str) -> f64 {
    let selected = runs.iter().filter(|run| run[name] == value);
    let values: Vec<f64> = selected.map(|run| number(&run[field])).collect();
    values.iter().sum::<f64>() / values.len() as f64
}

#[track_caller]
fn number(value: &Value) -> f64 {
    let Some(number) = value.as_f64() else { panic!("{value} is not a number") };
    number
}

#[track_caller]
fn list(value: &Value) -> &[Value] {
    let Some(list) = value.as_array() else { panic!("{value} is not a list") };
    list
}

/// Returns the object of a list whose `field` is `name`.
fn find<'a>(objects: &'a Value, field: &str, name: &str) -> &'a Value {
    let object = list(objects).iter().find(|object| object[field] == name);
    object.unwrap_or_else(|| panic!("no {name} in {objects}"))
}

#[track_caller]
fn assert_near(found: f64, expected: f64, percent: f64) {
    let is_near = (found - expected).abs() <= expected * percent / 100.0;
    assert!(is_near, "{found} is not within {percent}% of {expected}");
}
