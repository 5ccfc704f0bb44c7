//! The flags and settings of a benchmark.

use std::path::PathBuf;

use clap::{ValueEnum, value_parser};
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{DEFAULT_MAX_VALUE, MAX_NODES, named_enum};
use kvsim_sim::cluster::ClusterConfig;

use super::workers::RunLength;
use crate::command::numbers::{bytes, grouped};
use crate::command::{UsageError, units};

/// The flags of `kvsim benchmark` itself.
#[derive(clap::Args, Clone, Debug)]
#[command(after_long_help = NOTES)]
pub struct Flags {
    /// Workloads to run [default: write read mixed durable durable_64]
    #[arg(value_enum, value_name = "WORKLOAD")]
    pub workloads: Vec<BenchWorkload>,

    /// Run all workloads
    #[arg(long, conflicts_with = "workloads")]
    pub all: bool,

    /// Operations per workload [default: as many as fit in one second]
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..=MAX_OPS))]
    pub ops: Option<u64>,

    /// Number of keys (at most 100 MB in total, counting every replica)
    #[arg(
        long,
        value_name = "N",
        default_value_t = DEFAULT_KEYS,
        value_parser = value_parser!(u32).range(1..=MAX_KEYS)
    )]
    pub keys: u32,

    /// Size of a value, in bytes or with a unit such as `KiB`
    #[arg(
        long,
        value_name = "SIZE",
        default_value_t = DEFAULT_VALUE_BYTES,
        value_parser = value_size
    )]
    pub value_size: usize,

    /// Number of threads that call the library
    #[arg(
        long,
        value_name = "N",
        default_value_t = DEFAULT_THREADS,
        value_parser = value_parser!(u16).range(1..=MAX_THREADS)
    )]
    pub threads: u16,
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
    /// A benchmark workload.
    #[derive(ValueEnum, Clone, Copy, PartialEq, Eq, Debug)]
    #[value(rename_all = "snake_case")]
    pub enum BenchWorkload {
        /// Puts
        Write = "write",
        /// Gets
        Read = "read",
        /// Half puts, half gets
        Mixed = "mixed",
        /// One more node joins (simulated cluster only)
        Addnode = "addnode",
        /// WAL records read at startup (library only)
        Recovery = "recovery",
        /// Puts that wait for the disk, whatever `--sync` says (library only)
        Durable = "durable",
        /// The same from 64 threads
        #[value(name = "durable_64")]
        Durable64 = "durable_64",
    }
}

named_enum! {
    /// The store that a workload runs on.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Target {
        /// A simulated cluster in memory, like the prompt's.
        Simulated = "simulated",
        /// The library's embedded store, with real files.
        Library = "library",
    }
}

impl BenchWorkload {
    /// Returns true if the workload sends gets. Such a workload starts with warm caches, and
    /// reports their hit rate.
    pub fn has_gets(self) -> bool {
        matches!(self, Self::Read | Self::Mixed)
    }

    /// Returns true if the workload's puts wait for their fsyncs under every `--sync`.
    pub fn is_durable(self) -> bool {
        matches!(self, Self::Durable | Self::Durable64)
    }

    fn runs_on(self, target: Target) -> bool {
        match self {
            Self::Write | Self::Read | Self::Mixed => true,
            Self::Addnode => target == Target::Simulated,
            Self::Recovery | Self::Durable | Self::Durable64 => target == Target::Library,
        }
    }
}

/// The settings of a benchmark.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The cluster that each workload starts. Its seed also chooses the keys and values.
    pub cluster: ClusterConfig,
    /// The workloads with their targets, in the order in which they run.
    pub workloads: Vec<(Target, BenchWorkload)>,
    /// The length of each measurement, excluding its setup.
    pub length: RunLength,
    /// Keys, at least 1.
    pub keys: u32,
    /// Bytes of each value.
    pub value_bytes: usize,
    /// Client threads of the library, at least 1.
    pub threads: usize,
    /// The format of the results.
    pub format: Format,
    /// The parent of the scratch directory.
    pub temporary: PathBuf,
}

impl Settings {
    /// The default of `--nodes`. It exceeds the replication factor, so that not every node has
    /// every key.
    pub const DEFAULT_NODES: usize = 5;

    /// Returns the settings of the prompt's `benchmark [OPS]`: the default workloads, on the
    /// simulated cluster only.
    pub fn simulated(ops: Option<u64>, cluster: ClusterConfig, format: Format) -> Settings {
        Settings {
            cluster,
            workloads: supported(Target::Simulated, &DEFAULT_WORKLOADS).collect(),
            length: RunLength::new(ops),
            keys: DEFAULT_KEYS,
            value_bytes: DEFAULT_VALUE_BYTES,
            threads: usize::from(DEFAULT_THREADS),
            format,
            temporary: std::env::temp_dir(),
        }
    }

    /// Returns the settings of `kvsim benchmark`, which runs each workload on every target that
    /// supports it.
    pub fn new(flags: &Flags, cluster: ClusterConfig, format: Format) -> Settings {
        let selected: &[BenchWorkload] = if flags.all {
            &BenchWorkload::ALL
        } else if flags.workloads.is_empty() {
            &DEFAULT_WORKLOADS
        } else {
            &flags.workloads
        };

        Settings {
            workloads: Target::ALL.iter().flat_map(|&target| supported(target, selected)).collect(),
            keys: flags.keys,
            value_bytes: flags.value_size,
            threads: usize::from(flags.threads),
            ..Settings::simulated(flags.ops, cluster, format)
        }
    }

    /// Checks that the cluster can run the workloads, and that the data is within
    /// [`MAX_DATA_BYTES`].
    pub fn validate(&self) -> Result<(), UsageError> {
        let refuse = |problem: &str, hint: &str| {
            Err(UsageError::BadSetting {
                command: "benchmark",
                problem: problem.to_owned(),
                hint: hint.to_owned(),
            })
        };

        if self.cluster.nodes == 0 {
            return refuse(
                "a benchmark needs at least one node",
                "start kvsim with `--nodes 1` or more, or add a node with `addnode node1`",
            );
        }

        if self.cluster.nodes >= MAX_NODES
            && self.workloads.contains(&(Target::Simulated, BenchWorkload::Addnode))
        {
            let problem =
                format!("`addnode` would exceed the limit of {} nodes", grouped(MAX_NODES as u64));
            return refuse(&problem, "lower `--nodes`, or name other workloads");
        }

        let replicas = self.replicas();
        let needed = self.read_quorum().max(self.write_quorum());
        if needed > replicas {
            let problem = format!(
                "the consistency level needs {needed} replicas, but each key has {replicas}"
            );
            return refuse(
                &problem,
                "choose a lower consistency level, or use more nodes and replicas",
            );
        }

        let data_bytes = u64::from(self.keys) * self.value_bytes as u64 * replicas as u64;
        if data_bytes > MAX_DATA_BYTES {
            let limit = bytes(MAX_DATA_BYTES);
            let problem = format!(
                "the values and their replicas take {} bytes, but the limit is {limit}",
                grouped(data_bytes)
            );
            return refuse(&problem, "lower `--keys` or `--value-size`");
        }
        Ok(())
    }

    /// Returns the number of threads that run a workload.
    pub fn threads_for(&self, target: Target, workload: BenchWorkload) -> usize {
        match (target, workload) {
            (Target::Simulated, _) | (_, BenchWorkload::Recovery) => 1,
            (_, BenchWorkload::Durable64) => 64,
            _ => self.threads,
        }
    }

    /// Returns the sync policy of a workload.
    pub fn sync_for(&self, workload: BenchWorkload) -> SyncPolicy {
        if workload.is_durable() { SyncPolicy::Always } else { self.cluster.sync }
    }

    /// Returns the effective number of replicas per key.
    pub fn replicas(&self) -> usize {
        usize::from(self.cluster.replicas).min(self.cluster.nodes)
    }

    /// Returns the number of replicas that must answer a read.
    pub fn read_quorum(&self) -> usize {
        self.cluster.levels.read.need(self.replicas())
    }

    /// Returns the number of replicas that must acknowledge a write.
    pub fn write_quorum(&self) -> usize {
        self.cluster.levels.write.need(self.replicas())
    }
}

/// Pairs `target` with each of the `workloads` that can run on it.
fn supported(
    target: Target,
    workloads: &[BenchWorkload],
) -> impl Iterator<Item = (Target, BenchWorkload)> {
    let workloads = workloads.iter().filter(move |workload| workload.runs_on(target));
    workloads.map(move |&workload| (target, workload))
}

fn value_size(text: &str) -> Result<usize, String> {
    match units::size(text) {
        Some(size) if size <= DEFAULT_MAX_VALUE as u64 => Ok(size as usize),
        _ => Err(format!("expected {} (at most 1 MiB)", units::SIZE_FORM)),
    }
}

/// Explains the results, at the end of `--help`.
const NOTES: &str = "\
Each workload runs on a temporary cluster, so your data is not touched. The simulated cluster is \
the one that the prompt uses, and the library is `KeyValueStore` with real files. Times are \
wall-clock times. Half of the operations take at most p50, and 99% take at most p99. The mean \
throughput is followed by that of the slowest and the fastest round of 100 ms. A warning says if \
the machine was busy.

See `kvsim guide speed` for the method. To measure the simulated nodes in virtual time, use \
`kvsim sweep`.";

const DEFAULT_WORKLOADS: [BenchWorkload; 5] = [
    BenchWorkload::Write,
    BenchWorkload::Read,
    BenchWorkload::Mixed,
    BenchWorkload::Durable,
    BenchWorkload::Durable64,
];
/// More than the default cache holds, so that reads both hit and miss.
const DEFAULT_KEYS: u32 = 10_000;
const DEFAULT_VALUE_BYTES: usize = 100;
const DEFAULT_THREADS: u16 = 2;
/// The limit on keys × value size × replicas, because the simulated cluster keeps its WALs in
/// memory. Keep in sync with the `--keys` help and `guide/speed.md`.
const MAX_DATA_BYTES: u64 = 100_000_000;
/// A day's work on one machine.
const MAX_OPS: u64 = 1_000_000_000;
/// Bounds the memory used for keys and verification.
const MAX_KEYS: i64 = 10_000_000;
/// More threads would mostly measure the scheduler.
const MAX_THREADS: i64 = 256;
