//! Test helpers that run queries and read their results.

use kvsim_sim::api::RequestOptions;
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};
use serde_json::Value;

use super::{QueryContext, answer};
use crate::command::findings::{FigureTable, Findings};
use crate::command::grammar::SessionCommand;
use crate::command::{Command, CommandError, Query, parse, split};

/// Returns four nodes of 8 tokens and `big` with 16, which hold two copies of 200 keys.
pub fn session() -> Cluster {
    let config = ClusterConfig { nodes: 4, vnodes: 8, replicas: 2, ..ClusterConfig::default() };
    let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    cluster.add_node("big", 2.0).unwrap();
    for number in 0..200 {
        cluster.put(format!("k{number}").as_bytes(), &vec![b'v'; number], &RequestOptions::default()).unwrap();
    }
    cluster
}

/// Answers a line as the prompt does.
pub fn ask_about(cluster: &Cluster, line: &str) -> Findings {
    answer(&parsed(line).unwrap(), Some(cluster), Default::default()).unwrap()
}

pub fn with_seed<T>(seed: u64, work: impl FnOnce(&QueryContext<'_>) -> T) -> T {
    with_context(&format!("balance --seed {seed}"), work)
}

pub fn cells(table: &FigureTable, field: &str) -> Vec<Value> {
    table.rows.iter().map(|row| row.iter().find(|cell| cell.field == field).unwrap().value.clone()).collect()
}

pub fn numbers(table: &FigureTable, field: &str) -> Vec<f64> {
    cells(table, field).iter().filter_map(Value::as_f64).collect()
}

#[track_caller]
pub fn assert_near(found: f64, expected: f64, relative: f64) {
    assert!((found - expected).abs() <= relative * expected, "{found} is not {expected}");
}

#[track_caller]
pub fn assert_refused(line: &str, reason: &str) {
    let error = ask(line).unwrap_err().to_string();
    assert!(error.contains(reason), "{line}: {error}");
}

/// Answers a line as the program does.
pub fn ask(line: &str) -> Result<Findings, CommandError> {
    answer(&parsed(line)?, None, Default::default())
}

/// Returns the JSON of an answer.
pub fn ask_json(line: &str) -> serde_json::Value {
    let response = crate::command::Response::Findings(Box::new(ask(line).unwrap()));
    serde_json::from_slice(&crate::command::render::json::render("", &response)).unwrap()
}

pub fn with_context<T>(line: &str, act: impl FnOnce(&QueryContext<'_>) -> T) -> T {
    act(&QueryContext::new(&parsed(line).unwrap(), None, Default::default()).unwrap())
}

pub fn parsed(line: &str) -> Result<Query, CommandError> {
    let statement = split::statements(line.as_bytes())?.next().unwrap()?;
    let Command::Session(SessionCommand::Query(query)) = parse(statement)?.command else {
        panic!("{line} is no query")
    };
    Ok(query)
}
