//! `kvsim benchmark --curve`: throughput versus the number of nodes, and latency versus load.
//!
//! Unlike the rest of the benchmark, the curves use virtual time. They depend on the nodes'
//! [`Capacity`](kvsim_sim::cluster::Capacity), and are the same on every machine. Each point uses a
//! new simulated cluster, whose clients send half puts and half gets. Throughput is measured as
//! *goodput*: the successful requests per second.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use indicatif::ProgressBar;
use kvsim_core::types::Duration;
use kvsim_sim::api::{ClientsOptions, Error, Load, LoadInterval, MAX_RATE, StorageError};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig, MAX_CLIENTS};

use super::flags::{Curve, Settings};
use crate::command::findings::{Figure, FigureTable, Findings, Plot, Scale};
use crate::command::numbers::{counted, grouped, percent, plural, timespan};
use crate::command::progress_bar;
use crate::command::settings::{defaults, difference, flags};

impl Curve {
    /// The default of `--capacity`.
    pub const DEFAULT_CAPACITY: u64 = 1_000;
    /// The minimum `--capacity`. Below it, even a few queued requests would time out.
    pub const MIN_CAPACITY: u64 = 100;
    /// The default of `--nodes` for [`Curve::Nodes`].
    pub const DEFAULT_MAX_NODES: usize = 48;

    /// Measures the curve on clusters like that of `settings`, which must have a capacity.
    /// Setting `stop` ends it with an [interrupt](Error::is_interrupt).
    pub fn measure(self, settings: &Settings, stop: &Arc<AtomicBool>) -> Result<Findings, Error> {
        let experiment =
            Experiment { settings, stop, progress: progress_bar::new(0, "{wide_bar} {pos}/{len}") };
        let findings = match self {
            Curve::Nodes => experiment.throughput_by_nodes(),
            Curve::Load => experiment.latency_by_load(),
        };
        experiment.progress.finish_and_clear();
        findings
    }
}

struct Experiment<'a> {
    settings: &'a Settings,
    stop: &'a Arc<AtomicBool>,
    /// Counts the points. It is shown on a terminal only.
    progress: ProgressBar,
}

impl Experiment<'_> {
    /// Saturates clusters of increasing size.
    fn throughput_by_nodes(&self) -> Result<Findings, Error> {
        let sizes = self.cluster_sizes();
        self.progress.set_length(sizes.len() as u64);

        let mut headline = String::new();
        let mut rows = Vec::new();
        let mut points = Vec::new();
        let mut is_always_saturated = true;
        for nodes in sizes {
            let run = self.saturate(nodes)?;
            // The headline describes the largest cluster that was measured.
            headline = throughput_of(nodes, &run);
            rows.push(vec![
                Figure::count("nodes", "nodes", nodes as u64),
                goodput(&run),
                Figure::number("per_node", "per\nnode", run.goodput() / nodes as f64),
                failures(&run),
                busiest(&run),
            ]);
            points.push((nodes as f64, run.goodput()));
            if utilisation(&run) < BUSY {
                is_always_saturated = false;
            }

            // The clients are now the bottleneck, so further points would be misleadingly flat.
            if run.is_at_client_limit() {
                break;
            }
        }

        let plot = Plot {
            title: "requests per second".to_owned(),
            x_label: "nodes".to_owned(),
            y_scale: Scale::Linear,
            curves: vec![(String::new(), points)],
            bands: Vec::new(),
        };
        let mut findings = self.findings(headline, rows, plot);
        if !is_always_saturated {
            findings.remarks.push(idle_nodes_remark());
        }
        Ok(findings)
    }

    /// Returns the sizes to measure: 1, 2, 3, 6, 12 and so on, and finally `--nodes`.
    fn cluster_sizes(&self) -> Vec<usize> {
        let max_nodes = self.settings.cluster.nodes;
        let mut sizes = Vec::new();
        let mut nodes = 1;
        while nodes < max_nodes {
            // A level that needs more replicas than there are nodes would fail every request.
            if self.settings.replicas_needed(nodes) <= nodes {
                sizes.push(nodes);
            }
            nodes = if nodes < 3 { nodes + 1 } else { nodes * 2 };
        }
        sizes.push(max_nodes);
        sizes
    }

    /// Finds the peak throughput, then offers each fraction of it in [`LOADS`].
    fn latency_by_load(&self) -> Result<Findings, Error> {
        self.progress.set_length(1 + LOADS.len() as u64);
        let nodes = self.settings.cluster.nodes;
        let peak = self.saturate(nodes)?;

        let mut rows = Vec::new();
        let mut p50_points = Vec::new();
        let mut p99_points = Vec::new();
        for load in LOADS {
            let rate = ((peak.goodput() * load) as usize).clamp(1, MAX_RATE);
            let time_to_offer = Duration::SECOND * REQUESTS_PER_LOAD / rate as u64;
            let run = self.run(nodes, Load::Rate(rate), time_to_offer.min(MAX_DURATION))?;

            rows.push(vec![
                Figure::count("offered", "offered\nper second", rate as u64),
                goodput(&run),
                failures(&run),
                latency("p50_us", "p50", run.p50),
                latency("p99_us", "p99", run.p99),
                busiest(&run),
            ]);
            if let Some(p50) = run.p50 {
                p50_points.push((rate as f64, milliseconds(p50)));
            }
            if let Some(p99) = run.p99 {
                p99_points.push((rate as f64, milliseconds(p99)));
            }
        }

        let plot = Plot {
            title: "latency of successful requests (ms)".to_owned(),
            x_label: "offered requests per second".to_owned(),
            y_scale: Scale::Log,
            curves: vec![("p50".to_owned(), p50_points), ("p99".to_owned(), p99_points)],
            bands: Vec::new(),
        };
        let mut findings = self.findings(throughput_of(nodes, &peak), rows, plot);
        if utilisation(&peak) < BUSY {
            findings.remarks.push(idle_nodes_remark());
        }
        Ok(findings)
    }

    /// Measures the peak throughput of `nodes` nodes. Each client waits for a response before its
    /// next request, so it takes many clients to keep [`QUEUED_WORK`] waiting per node.
    fn saturate(&self, nodes: usize) -> Result<LoadInterval, Error> {
        // The time that a node spends on one request.
        let cost_micros = match self.settings.cluster.capacity {
            Some(capacity) => capacity.mean_cost(self.settings.value_bytes).as_micros().max(1),
            None => 1,
        };

        let clients_per_node = (QUEUED_WORK.as_micros() / cost_micros).max(1) as usize;
        let clients = (clients_per_node * nodes).min(MAX_CLIENTS);
        let duration = Duration::from_micros(cost_micros * REQUESTS_PER_NODE);
        self.run(nodes, Load::Clients(clients), duration.clamp(MIN_DURATION, MAX_DURATION))
    }

    /// Measures one point: runs `load` on a new cluster for `duration`.
    fn run(&self, nodes: usize, load: Load, duration: Duration) -> Result<LoadInterval, Error> {
        let config = ClusterConfig { nodes, ..self.settings.cluster.clone() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory)?;
        cluster.records().keep_only_counts();
        cluster.session().set_interrupt(Arc::clone(self.stop));

        cluster.start_clients(ClientsOptions {
            keys: self.settings.keys.into(),
            value_size: self.settings.value_bytes,
            duration,
            ..ClientsOptions::new(load)
        })?;
        while !self.stop.load(Ordering::Relaxed) && cluster.step() {
            if let Some(report) = cluster.clients().take_report() {
                self.progress.inc(1);
                // Successes from queues that drain after the run would push goodput above capacity.
                return Ok(report.without_late_successes());
            }
        }
        Err(StorageError::Interrupted.into())
    }

    /// Assembles the result of a curve, with a remark that describes the simulated cluster.
    fn findings(&self, headline: String, rows: Vec<Vec<Figure>>, plot: Plot) -> Findings {
        let Settings { keys, value_bytes, .. } = *self.settings;
        let ClusterConfig { nodes, replicas, levels, .. } = self.settings.cluster;
        // These settings are described in words, and the others as flags.
        let described = ClusterConfig { nodes, replicas, levels, ..defaults() };
        let consistency = if levels.read == levels.write {
            levels.read.name().to_owned()
        } else {
            format!("{} for reads and {} for writes", levels.read.name(), levels.write.name())
        };
        let setup = format!(
            "Simulated with `{}`, {}, consistency {} and {} of {}.",
            flags(difference(&described, &self.settings.cluster)),
            plural(replicas.into(), "replica"),
            consistency,
            counted(keys.into(), "key"),
            counted(value_bytes as u64, "byte"),
        );
        let table = Some(FigureTable { field: "rows", rows });
        Findings { headline, table, plot: Some(plot), remarks: vec![setup], ..Findings::default() }
    }
}

/// Describes the throughput of a `run` meant to saturate `nodes` nodes.
fn throughput_of(nodes: usize, run: &LoadInterval) -> String {
    let verb = if nodes == 1 { "serves" } else { "serve" };
    let subject = format!("{} {verb}", plural(nodes, "simulated node"));
    let rate = grouped(run.goodput().round() as u64);
    if run.is_at_client_limit() {
        format!(
            "{subject} at least {rate} requests per second. That is the limit of the simulated \
             clients, so lower `--capacity` to find the limit of the nodes."
        )
    } else if utilisation(run) < BUSY {
        format!(
            "{subject} at least {rate} requests per second. No node was fully busy, so their limit \
             may be higher."
        )
    } else {
        format!("{subject} about {rate} requests per second.")
    }
}

fn goodput(run: &LoadInterval) -> Figure {
    Figure::number("goodput", "successes\nper second", run.goodput())
}

fn failures(run: &LoadInterval) -> Figure {
    Figure::count("failures", "failures", run.failures)
}

fn busiest(run: &LoadInterval) -> Figure {
    Figure::new("utilisation", "busiest\nnode", utilisation(run), percent(utilisation(run)))
}

fn utilisation(run: &LoadInterval) -> f64 {
    run.busiest.as_ref().map_or(0.0, |busiest| busiest.utilisation)
}

/// Returns the cell of a percentile, or a dash if there is none.
fn latency(field: &'static str, heading: &'static str, time: Option<Duration>) -> Figure {
    let text = match time {
        Some(time) => timespan(time),
        None => "-".to_owned(),
    };
    Figure::new(field, heading, time.map(|time| time.as_micros()), text)
}

fn milliseconds(time: Duration) -> f64 {
    time.as_micros() as f64 / 1_000.0
}

/// Returns the remark for a run that failed to saturate a node.
fn idle_nodes_remark() -> String {
    let rate = grouped(MAX_RATE as u64);
    format!(
        "Where no node is nearly 100% busy, requests were dropped or the clients reached their \
         limit of {rate} per second."
    )
}

/// The utilisation at which a node counts as saturated.
const BUSY: f64 = 0.9;
/// The offered loads, as fractions of peak throughput.
const LOADS: [f64; 8] = [0.1, 0.3, 0.5, 0.7, 0.8, 0.9, 0.95, 1.05];
/// The requests to offer at each load, enough for a hundred samples above the 99th percentile. At a
/// low rate, [`MAX_DURATION`] ends the run after fewer. Keep in sync with `--help`.
const REQUESTS_PER_LOAD: u64 = 10_000;
/// A throughput run lasts as long as a node needs for this many requests, within the bounds below.
const REQUESTS_PER_NODE: u64 = 2_000;
/// The work to keep queued per node, enough to hide network latency.
const QUEUED_WORK: Duration = Duration::from_millis(10);
/// Runs must be long enough to amortise ramp-up, but simulating idle nodes also costs time.
const MIN_DURATION: Duration = Duration::from_millis(500);
const MAX_DURATION: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use kvsim_sim::api::NodeUtilisation;

    use super::*;

    #[test]
    fn headline_tells_whose_limit_it_is() {
        let headline = |requests, utilisation| {
            let busiest = Some(NodeUtilisation { node: "node1".to_owned(), utilisation, queue: 0 });
            let run = LoadInterval {
                to: Duration::SECOND,
                offered: requests,
                successes: requests,
                busiest,
                ..Default::default()
            };
            throughput_of(6, &run)
        };

        assert_eq!(
            headline(2_000, 0.99),
            "6 simulated nodes serve about 2,000 requests per second."
        );
        assert!(
            headline(2_000, 0.5)
                .contains("at least 2,000 requests per second. No node was fully busy")
        );
        assert!(headline(99_000, 0.95).contains("the limit of the simulated clients"));
    }
}
