//! The flags that describe a simulated cluster. The command line and a script's `# with:` line both
//! take them.
//!
//! Some subcommands accept only a few of these flags. Such a flag has a struct of its own, like
//! [`SeedFlag`], which those subcommands can flatten into their arguments.

use clap::{Args, value_parser};
use kvsim_core::types::{MAX_NODES, MAX_REPLICAS};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::zone_layout::ZoneLayout;
use kvsim_sim::cluster::ClusterConfig;

use super::capacity_flags::CapacityFlags;
use super::{CommandError, UsageError, latency, settings};

/// The settings of a simulated cluster. Each is `None` unless its flag was given.
#[derive(Args, Clone, PartialEq, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(crate) struct ClusterFlags {
    #[command(flatten)]
    pub nodes: NodesFlag,

    /// Spread the nodes of a new cluster over N zones, or over zones of these sizes, such as
    /// `1,4,4`
    #[arg(long, value_name = "N|SIZES")]
    pub zones: Option<ZoneLayout>,

    #[command(flatten)]
    pub replicas: ReplicasFlag,

    #[command(flatten)]
    pub vnodes: VnodesFlag,

    #[command(flatten)]
    pub seed: SeedFlag,

    /// Message latency, in ms or with a unit: `const:MS`, `uniform:FROM,TO`, `exp:RATE`,
    /// `pareto:XM,ALPHA`, `mix:P%PART+..` or `file:PATH`
    #[arg(long, value_name = "SPEC", value_parser = parse_latency)]
    pub latency: Option<Latency>,

    #[command(flatten)]
    pub capacity: CapacityFlags,
}

/// `--nodes`
#[derive(Args, Clone, PartialEq, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(crate) struct NodesFlag {
    /// Number of nodes in a new cluster [default: 3]
    #[arg(
        id = "nodes",
        long,
        value_name = "N",
        value_parser = value_parser!(u16).range(0..=MAX_NODES as i64)
    )]
    pub value: Option<u16>,
}

/// `--replicas`
#[derive(Args, Clone, PartialEq, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(crate) struct ReplicasFlag {
    /// Replicas per key [default: 3]
    #[arg(
        id = "replicas",
        long,
        value_name = "N",
        value_parser = value_parser!(u8).range(1..=MAX_REPLICAS as i64)
    )]
    pub value: Option<u8>,
}

/// `--vnodes`
#[derive(Args, Clone, PartialEq, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(crate) struct VnodesFlag {
    /// Virtual nodes per node [default: 128]
    #[arg(id = "vnodes", long, value_name = "N", value_parser = settings::vnodes)]
    pub value: Option<u16>,
}

/// `--seed`
#[derive(Args, Clone, PartialEq, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(crate) struct SeedFlag {
    /// Random seed [default: 1]
    #[arg(id = "seed", long, value_name = "N")]
    pub value: Option<u64>,
}

impl ClusterFlags {
    /// Fills in unset flags from `other`.
    pub(crate) fn or(self, other: ClusterFlags) -> ClusterFlags {
        ClusterFlags {
            nodes: NodesFlag { value: self.nodes.value.or(other.nodes.value) },
            zones: self.zones.or(other.zones),
            replicas: ReplicasFlag { value: self.replicas.value.or(other.replicas.value) },
            vnodes: VnodesFlag { value: self.vnodes.value.or(other.vnodes.value) },
            seed: SeedFlag { value: self.seed.value.or(other.seed.value) },
            latency: self.latency.or(other.latency),
            capacity: self.capacity.or(other.capacity),
        }
    }

    /// Rejects flags that contradict each other.
    pub(crate) fn validate(&self) -> Result<(), String> {
        if let Some(zones) = &self.zones {
            let requested = self.nodes.value.map(usize::from);
            let needed = zones.closest_size(requested.unwrap_or(DEFAULT_NODES));
            if needed > MAX_NODES {
                return Err(format!("`--zones {zones}` needs more than {MAX_NODES} nodes"));
            }
            if let Some(requested) = requested
                && requested != needed
            {
                return Err(format!("`--zones {zones}` needs {needed} nodes, not {requested}"));
            }
        }
        self.capacity.validate()
    }

    /// Applies the given flags on top of `defaults`.
    pub(crate) fn config(&self, defaults: ClusterConfig) -> ClusterConfig {
        let zones = self.zones.clone().unwrap_or(defaults.zones);
        let nodes = match self.nodes.value {
            Some(nodes) => usize::from(nodes),
            None => zones.closest_size(defaults.nodes),
        };
        ClusterConfig {
            nodes,
            zones,
            replicas: self.replicas.value.unwrap_or(defaults.replicas),
            vnodes: self.vnodes.value.unwrap_or(defaults.vnodes),
            seed: self.seed.value.unwrap_or(defaults.seed),
            latency: self.latency.clone().unwrap_or(defaults.latency),
            miss_cost: self.capacity.miss_cost.unwrap_or(defaults.miss_cost),
            capacity: self.capacity.node_capacity(),
            hedge: self.capacity.hedge.delay(),
            ..defaults
        }
    }
}

/// Parses the value of `--latency`, and reads the file that it names.
pub(super) fn parse_latency(text: &str) -> Result<Latency, String> {
    latency::read(text).map_err(|error| match error {
        CommandError::Usage(UsageError::BadLatency { at, expected, .. }) => {
            format!("expected {expected} at character {at}")
        }
        // This text becomes part of a usage error, which has its own code and repeats the path. The
        // command line prints a "tip:" line as the hint.
        CommandError::File { problem, remedy, .. } => format!("{problem}\n  tip: {remedy}"),
        error => error.to_string(),
    })
}

/// The default number of nodes in a new cluster.
pub(crate) const DEFAULT_NODES: usize = 3;
/// The `--help` heading for flags shared by several subcommands.
pub(crate) const SHARED: &str = "Shared options";
