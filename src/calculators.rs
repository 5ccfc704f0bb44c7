//! Sizing calculators: quorum sizes, the number of virtual nodes, and the duration of a ring change.
//!
//! Each command is a module with one function, from a `QueryContext` to [`Findings`]. Its flags are in the grammar. The
//! same seed gives the same results on every machine and with any number of threads: work is split into numbered parts,
//! each with its own random stream, and all math functions come from `libm`.
//!
//! `kvsim guide answers` explains the models.
//!
//! Tests: `tests.rs` of each command; `tests/integration/cli/calculators.rs` runs the examples of their help;
//! `calculators/tests` compares the results with the simulated cluster and with published ones.

mod balance;
mod compare;
mod distribution;
mod layout;
mod limits;
mod plan;
mod pool;
mod staleness;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvsim_core::types::{Key, Token};
use kvsim_sim::cluster::Cluster;

use crate::command::findings::{Figure, FigureTable, Findings, Plot, Scale};
use crate::command::{CommandError, Query};
use pool::Pool;

/// A batch of this size takes tens of milliseconds to read.
const KEYS_PER_PART: usize = 10_000;

/// A query, with the cluster, the seed and the threads that answer it.
struct QueryContext<'a> {
    query: &'a Query,
    /// The session's cluster, whose settings are the defaults for omitted flags.
    cluster: Option<&'a Cluster>,
    seed: u64,
    pool: Pool,
}

impl<'a> QueryContext<'a> {
    fn new(query: &'a Query, cluster: Option<&'a Cluster>, interrupt: Arc<AtomicBool>) -> Result<Self, CommandError> {
        let given = query.count("--seed", 0..=u64::MAX)?;
        let seed = given.or(cluster.map(|cluster| cluster.config().seed)).unwrap_or(1);
        Ok(QueryContext { query, cluster, seed, pool: Pool::new(query, interrupt)? })
    }

    /// Returns each session key's token and size (key plus value), sorted by token.
    fn key_sizes(&self) -> Result<Vec<(Token, u64)>, CommandError> {
        let Some(cluster) = self.cluster else { return Ok(Vec::new()) };
        let stored = cluster.world_view().scan_keys();
        self.pool.check()?;
        let keys = stored?.keys;

        let size_of = cluster.world_view().size_reader();
        let parts = Vec::from_iter(keys.chunks(KEYS_PER_PART));
        let read = |part: usize| {
            let with_size = |key: &Key| Some(size_of(key).transpose()?.map(|size| (key.token(), size)));
            parts[part].iter().filter_map(with_size).collect::<Result<Vec<_>, _>>()
        };
        let mut sizes = Vec::new();
        for part in self.pool.map("reading the keys", parts.len(), read)? {
            sizes.extend(part?);
        }
        sizes.sort_unstable();
        Ok(sizes)
    }

    /// Returns E401. `problem` says what is wrong, and `hint` what to do.
    fn refuse<T>(&self, problem: impl Into<String>, hint: impl Into<String>) -> Result<T, CommandError> {
        Err(self.query.error(problem, hint).into())
    }
}

/// Answers a query, about the session's cluster if there is one. `plan` needs one. The cluster is not changed.
///
/// Errors are E401 for an invalid value, E402 for a file, and [`CommandError::Stopped`] once `interrupt` is set.
pub fn answer(query: &Query, cluster: Option<&Cluster>, interrupt: Arc<AtomicBool>) -> Result<Findings, CommandError> {
    let context = QueryContext::new(query, cluster, interrupt)?;
    match (query.spec.name, cluster) {
        ("compare", _) => compare::answer(&context),
        ("balance", _) => balance::answer(&context),
        ("plan", Some(cluster)) => plan::answer(&context, cluster),
        (name, _) => unreachable!("{name} is no query, or is one only in a session"),
    }
}

fn table(field: &'static str, title: &str, key_columns: usize, rows: Vec<Vec<Figure>>) -> FigureTable {
    FigureTable { field, title: title.to_owned(), key_columns, rows }
}

/// Returns a plot of named curves. `labels` are those of the vertical and the horizontal axis.
fn line_plot(labels: [&str; 2], scales: (Scale, Scale), curves: Vec<Curve>) -> Plot {
    Plot::Lines { title: labels[0].to_owned(), x_label: labels[1].to_owned(), scales, curves, bands: Vec::new() }
}

/// Returns a plot of bars, each with its label, its length and the text beside it.
fn bar_plot(title: &str, bars: Vec<(String, f64, String)>, limit: Option<(f64, &str)>) -> Plot {
    Plot::Bars { title: title.to_owned(), bars, limit: limit.map(|(at, label)| (at, label.to_owned())) }
}

/// A name, and points from left to right.
type Curve = (String, Vec<(f64, f64)>);
