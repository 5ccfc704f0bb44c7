//! The flags and settings of a benchmark.

use std::path::PathBuf;
use std::time::Duration;

use clap::{ValueEnum, value_parser};
use kvsim_core::storage::log::SyncPolicy;
use kvsim_core::types::{DEFAULT_MAX_VALUE, Level, MAX_COPIES, MAX_NODES, named_enum};

use crate::command::units;

/// The flags of `kvsim benchmark` itself.
#[derive(clap::Args, Clone, Debug)]
pub struct Flags {
    /// Workloads to run [default: put get simulated addnode write read mixed]
    #[arg(value_enum, value_name = "WORKLOAD")]
    pub workloads: Vec<BenchWorkload>,

    /// Run all workloads
    #[arg(long, conflicts_with = "workloads")]
    pub all: bool,

    /// Instead, draw a curve of simulated nodes that get busy, in virtual time
    #[arg(long, value_enum, conflicts_with_all = ["workloads", "all", "ops", "threads", "in_flight"])]
    pub curve: Option<Curve>,

    /// Operations per workload [default: as many as fit in 1.5 seconds]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=MAX_OPS))]
    pub ops: Option<u64>,

    /// Number of keys
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=MAX_KEYS))]
    pub keys: u32,

    /// The size of a value, in bytes or with a unit such as KiB
    #[arg(long, value_name = "SIZE", default_value_t = 100, value_parser = value_size)]
    pub value_size: usize,

    /// Client threads of the embedded store
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u16).range(1..=MAX_THREADS))]
    pub threads: u16,

    /// Puts per batch in write_batched
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = value_parser!(u16).range(1..=MAX_IN_FLIGHT))]
    pub in_flight: u16,
}

named_enum! {
    /// `--format`.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub enum Format {
        /// A table for people.
        #[default]
        Text = "text",
        /// One object.
        Json = "json",
        /// A header, and one line per workload.
        Csv = "csv",
    }
}

named_enum! {
    /// A load that is measured.
    #[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
    #[value(rename_all = "snake_case")]
    pub enum BenchWorkload {
        /// Puts on the prompt's simulated cluster
        Put = "put",
        /// Gets on the simulated cluster
        Get = "get",
        /// Half puts, half gets on the simulated cluster
        Simulated = "simulated",
        /// Conditional writes on the simulated cluster
        SimulatedCas = "simulated_cas",
        /// One more node joins the simulated cluster
        Addnode = "addnode",
        /// Puts on the library's embedded store, one at a time
        Write = "write",
        /// Puts, --in-flight at a time
        WriteBatched = "write_batched",
        /// Gets from the cache
        Read = "read",
        /// Gets from the log files, with the cache off
        ReadCold = "read_cold",
        /// Half puts, half gets
        Mixed = "mixed",
        /// Transactions that read and write two keys
        Transaction = "transaction",
        /// Log records read at startup
        Recovery = "recovery",
    }
}

named_enum! {
    /// A figure of the simulated cluster as a function of another.
    #[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Curve {
        /// Throughput against the number of nodes, up to --nodes (48)
        Nodes = "nodes",
        /// Latency against the offered load
        Load = "load",
    }
}

impl BenchWorkload {
    /// Returns true if it runs on the simulated cluster, and false if on the embedded store.
    pub fn is_simulated(self) -> bool {
        matches!(self, Self::Put | Self::Get | Self::Simulated | Self::SimulatedCas | Self::Addnode)
    }
}

/// The settings of a benchmark.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The workloads, in the order in which they run.
    pub workloads: Vec<BenchWorkload>,
    /// Operations per workload, at least 1. With `None`, each workload runs for `duration`.
    pub ops: Option<u64>,
    /// The wall-clock time per workload, including its setup.
    pub duration: Duration,
    /// Keys, at least 1.
    pub keys: u32,
    /// Bytes of each value.
    pub value_bytes: usize,
    /// Client threads of the embedded store, at least 1.
    pub threads: usize,
    /// Operations of a batch, at least 1.
    pub in_flight: usize,
    /// Nodes, at least 1.
    pub nodes: usize,
    /// Copies of each key, if there are so many nodes.
    pub copies: u8,
    /// Virtual nodes per node.
    pub vnodes: u16,
    /// The sync policy of the logs.
    pub sync: SyncPolicy,
    /// The consistency level of reads and writes.
    pub level: Level,
    /// The seed that chooses keys and values.
    pub seed: u64,
    /// The format of the results.
    pub format: Format,
    /// The parent of the scratch directory.
    pub temporary: PathBuf,
}

impl Settings {
    /// Returns the settings of the flags, and defaults for the rest.
    pub fn new(flags: Flags) -> Settings {
        let workloads = if flags.all {
            BenchWorkload::ALL.into()
        } else if flags.workloads.is_empty() {
            DEFAULT_WORKLOADS.into()
        } else {
            flags.workloads
        };
        Settings {
            workloads,
            ops: flags.ops,
            duration: DEFAULT_DURATION,
            keys: flags.keys,
            value_bytes: flags.value_size,
            threads: usize::from(flags.threads),
            in_flight: usize::from(flags.in_flight),
            nodes: DEFAULT_NODES,
            copies: 3,
            vnodes: 128,
            sync: SyncPolicy::default(),
            level: Level::default(),
            seed: 1,
            format: Format::default(),
            temporary: std::env::temp_dir(),
        }
    }

    /// Checks that the settings fit each other. An error is a sentence for the user.
    pub fn validate(&self) -> Result<(), String> {
        if self.nodes == 0 {
            return Err("benchmark requires --nodes of at least 1".to_owned());
        }

        if self.nodes >= MAX_NODES && self.workloads.contains(&BenchWorkload::Addnode) {
            let most = MAX_NODES - 1;
            return Err(format!("the workload addnode requires --nodes of at most {most}; name other workloads"));
        }

        let needed = self.quorum();
        let copies = self.copies_held();
        if needed > copies {
            let level = self.level.name();
            return Err(format!("--consistency {level} needs {needed} replicas, but each key has {copies}"));
        }
        Ok(())
    }

    /// Returns the number of replicas that each key really has.
    pub fn copies_held(&self) -> usize {
        usize::from(self.copies).clamp(1, MAX_COPIES).min(self.nodes)
    }

    /// Returns the share of all copies that one more node should get, from 0 to 1.
    pub fn fair_share(&self) -> f64 {
        1.0 / (self.nodes + 1) as f64
    }

    /// Returns the operations in one call of a workload.
    pub fn in_flight_of(&self, workload: BenchWorkload) -> usize {
        if workload == BenchWorkload::WriteBatched { self.in_flight } else { 1 }
    }

    /// Returns the number of threads that a workload runs on.
    pub fn threads_of(&self, workload: BenchWorkload) -> usize {
        if workload.is_simulated() || workload == BenchWorkload::Recovery { 1 } else { self.threads }
    }

    /// Returns the number of replicas that must answer.
    pub fn quorum(&self) -> usize {
        self.level.need(self.copies_held())
    }
}

fn value_size(text: &str) -> Result<usize, String> {
    let size = units::size(text).filter(|size| *size <= DEFAULT_MAX_VALUE as u64);
    size.map(|size| size as usize).ok_or_else(|| format!("expected {}, at most 1MiB", units::SIZE_FORM))
}

const DEFAULT_WORKLOADS: [BenchWorkload; 7] = {
    use BenchWorkload::{Addnode, Get, Mixed, Put, Read, Simulated, Write};
    [Put, Get, Simulated, Addnode, Write, Read, Mixed]
};
/// The default workloads take less than ten seconds together. `addnode` ends with its join.
const DEFAULT_DURATION: Duration = Duration::from_millis(1_500);
/// More than the replicas of a key, so that not every node has every key.
const DEFAULT_NODES: usize = 5;
/// A day's work on one machine.
const MAX_OPS: u64 = 1_000_000_000;
/// The keys and their checks are in memory beside the store.
const MAX_KEYS: i64 = 10_000_000;
/// Far more than cores: beyond it the figures are those of the scheduler.
const MAX_THREADS: i64 = 256;
/// `set_many` never has more puts in flight.
const MAX_IN_FLIGHT: i64 = 256;
