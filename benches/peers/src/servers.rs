//! Three processes of `kvsim node` beside three of etcd.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value as Json;

use crate::programs::output_of;
use crate::table::{Plan, median, print_head, print_row};

const ENGINE_CLIENTS: u64 = 16;

/// Both stores sync a write on a majority before they answer, and read from a majority.
pub fn compare_with_etcd(plan: &Plan, program: &Path) -> Result<()> {
    let rounds = plan.repeat(|| {
        Ok([run_clients(program, "--engine kvsim")?, run_clients(program, "--engine etcd")?])
    })?;

    print_head(
        plan,
        &format!("Three processes, {ENGINE_CLIENTS} clients, half puts and half gets"),
    );
    for (index, work) in
        ["requests per second", "p99 of a put, ms", "p99 of a get, ms"].into_iter().enumerate()
    {
        let of = |store: usize| median(rounds.iter().map(|round| round[store][index]));
        print_row(work, of(0), "etcd", of(1));
    }
    Ok(())
}

/// Returns the requests per second, and the p99 of puts and of gets in milliseconds.
fn run_clients(program: &Path, flags: &str) -> Result<[f64; 3]> {
    let script = format!("clients {ENGINE_CLIENTS} --for 5s");
    let output = output_of(
        Command::new(program).args(flags.split(' ')).args(["--format", "json", "-c", &script]),
    )?;
    let report: Json =
        serde_json::from_str(output.lines().last().context("the clients have no report")?)?;
    let number = |path: &str| {
        report
            .pointer(path)
            .and_then(Json::as_f64)
            .with_context(|| format!("no {path} in {report}"))
    };
    let requests = number("/operations/0/ok")? + number("/operations/1/ok")?;
    Ok([
        requests * 1e6 / number("/took_us")?,
        number("/operations/0/p99_us")? / 1e3,
        number("/operations/1/p99_us")? / 1e3,
    ])
}
