//! Injected faults and their reports.

use std::fmt;

use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{Time, named_enum, serde_by_name};
use serde::{Serialize, Serializer};

use super::{OverruledWrite, fields};
use crate::api::latency::Latency;

/// An injected fault. It is displayed as the command that turns it on.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(untagged)]
pub enum Fault {
    /// No message gets from one side to another.
    Partition {
        /// The nodes of each side. A single side is cut off from all other nodes, including those
        /// that join later. Otherwise a node on no side can talk to all.
        sides: Vec<Vec<String>>,
        /// True if only messages from the first side to the second are lost.
        #[serde(rename = "one_way")]
        is_one_way: bool,
    },
    /// Messages are lost.
    Drop {
        /// The share of messages, from 0 to 100.
        #[serde(rename = "probability", serialize_with = "fields::probability")]
        percent: f64,
    },
    /// Messages arrive twice.
    Duplicate {
        /// The share of messages, from 0 to 100.
        #[serde(rename = "probability", serialize_with = "fields::probability")]
        percent: f64,
    },
    /// Messages have this latency instead of the configured one.
    #[serde(serialize_with = "fields::latency")]
    Latency(Latency),
    /// A node's network and disk are slower.
    Slow {
        /// The node.
        node: String,
        /// The factor by which its delays grow.
        factor: f64,
    },
    /// A node's clock is wrong.
    Skew {
        /// The node.
        node: String,
        /// The clock's offset in microseconds: positive if it is ahead.
        #[serde(rename = "skew_us")]
        us: i64,
    },
    /// A node's process is paused.
    Pause {
        /// The node.
        node: String,
    },
    /// A node dies when a ring change reaches a stage.
    ScheduledKill {
        /// The node.
        node: String,
        /// The stage.
        at: KillStage,
        /// True if the node also loses power.
        power_loss: bool,
    },
    /// A node's disk is faulty.
    Disk {
        /// The node.
        node: String,
        /// The fault; `None` if it has just ended.
        #[serde(rename = "disk", serialize_with = "serialize_disk")]
        fault: Option<DiskFault>,
    },
}

named_enum! {
    /// The stage of a ring change at which a node dies.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum KillStage {
        /// Both rings take writes, and coordinators with the old ring are refused.
        Fencing = "fencing",
        /// The new owners copy.
        Copying = "copying",
        /// Reads ask a quorum of both rings.
        Reading = "reading",
        /// The old owners hand over the remaining data.
        Retiring = "retiring",
        /// The ring is the new one, or the old one again.
        Settled = "settled",
    }
}

serde_by_name!(KillStage);

named_enum! {
    /// A fault of a running node's disk.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum DiskFault {
        /// Appends fail.
        Full = "full",
        /// Commits take a hundred times as long.
        Slow = "slow",
        /// Every fsync fails.
        Failing = "failing",
    }
}

named_enum! {
    /// Corruption of a stopped node's disk.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum DiskCorruption {
        /// A bit flips in the WAL.
        Rot = "bit rot",
        /// All files are gone.
        Wiped = "disk wiped",
        /// The files are restored from the last backup.
        Backup = "backup put back",
    }
}

named_enum! {
    /// The group of faults that `heal` ends.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum HealScope {
        /// Partitions, losses, duplicates, latencies.
        Network = "network",
        /// Disk faults.
        Disk = "disk",
        /// Clock skew.
        Clock = "clock",
        /// All of these, and also slow nodes, paused nodes and scheduled kills.
        All = "all",
    }
}

/// The result of turning a fault on or off.
#[derive(Clone, Debug)]
pub struct FaultReport {
    /// The fault as it is now.
    pub fault: Fault,
    /// True if the fault is now on.
    pub is_on: bool,
    /// For a partition, the nodes that are on no side.
    pub bystanders: Vec<String>,
    /// For a pause that has ended, the number of messages that were waiting, if the backend knows
    /// it.
    pub waited: Option<u64>,
    /// Sentences about effects that outlast the fault.
    pub notes: Vec<String>,
    /// The current time.
    pub now: Time,
}

/// The result of `heal`.
#[derive(Clone, Debug, Serialize)]
pub struct HealReport {
    /// The faults that it ended.
    #[serde(serialize_with = "fields::texts")]
    pub ended: Vec<Fault>,
    /// The conflicts that were not reported yet, once no partition is left.
    pub conflicts: Vec<OverruledWrite>,
    /// Their number. If they are many, `conflicts` has only the latest.
    #[serde(skip)]
    pub conflict_count: u64,
    /// Sentences about effects that outlast the faults.
    #[serde(skip)]
    pub notes: Vec<String>,
}

impl Fault {
    /// Returns true if healing `scope` ends this fault.
    pub fn is_in(&self, scope: HealScope) -> bool {
        let fault_scope = match self {
            Self::Partition { .. }
            | Self::Drop { .. }
            | Self::Duplicate { .. }
            | Self::Latency(_) => HealScope::Network,
            Self::Skew { .. } => HealScope::Clock,
            Self::Disk { .. } => HealScope::Disk,
            Self::Slow { .. } | Self::Pause { .. } | Self::ScheduledKill { .. } => HealScope::All,
        };
        scope == HealScope::All || scope == fault_scope
    }

    /// Returns a short description that omits the node's name.
    pub fn short(&self) -> String {
        match self {
            Fault::Slow { factor, .. } => format!("slow {factor}x"),
            Fault::Skew { us, .. } => format!("clock {}", signed(*us)),
            Fault::Pause { .. } => "paused".to_owned(),
            Fault::ScheduledKill { at, .. } => at.description().to_owned(),
            Fault::Disk { fault, .. } => format!("disk {}", disk_state(*fault)),
            network => network.to_string(),
        }
    }

    /// Returns the affected node, or `None` for a network fault.
    pub fn node(&self) -> Option<&str> {
        match self {
            Self::Slow { node, .. } | Self::Skew { node, .. } | Self::Disk { node, .. } => {
                Some(node)
            }
            Self::Pause { node } | Self::ScheduledKill { node, .. } => Some(node),
            Self::Partition { .. }
            | Self::Drop { .. }
            | Self::Duplicate { .. }
            | Self::Latency(_) => None,
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Fault::Partition { sides, is_one_way } => {
                let sides: Vec<String> = sides.iter().map(|side| side.join(",")).collect();
                write!(f, "partition {}", sides.join(if *is_one_way { " -> " } else { " | " }))
            }
            Fault::Drop { percent } => write!(f, "drop {percent}%"),
            Fault::Duplicate { percent } => write!(f, "duplicate {percent}%"),
            Fault::Latency(latency) => write!(f, "latency {latency}"),
            Fault::Slow { node, factor } => write!(f, "slow {node} {factor}x"),
            Fault::Skew { node, us } => write!(f, "skew {node} {}", signed(*us)),
            Fault::Pause { node } => write!(f, "pause {node}"),
            Fault::ScheduledKill { node, at, power_loss } => {
                let flag = if *power_loss { " --power-loss" } else { "" };
                write!(f, "kill {node} --at {}{flag}", at.name())
            }
            Fault::Disk { node, fault } => {
                write!(f, "disk {node} {}", disk_state(*fault))
            }
        }
    }
}

fn disk_state(fault: Option<DiskFault>) -> &'static str {
    match fault {
        Some(fault) => fault.name(),
        None => "ok",
    }
}

fn serialize_disk<S: Serializer>(
    fault: &Option<DiskFault>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(disk_state(*fault))
}

impl KillStage {
    /// Returns the description shown in the trace and by `nodes`.
    pub(crate) fn description(self) -> &'static str {
        match self {
            KillStage::Fencing => "dies at fencing",
            KillStage::Copying => "dies at copying",
            KillStage::Reading => "dies at reading",
            KillStage::Retiring => "dies at retiring",
            KillStage::Settled => "dies at settled",
        }
    }

    /// Returns the stage of the topology, or `None` for `Settled`. Both enums list the stages in
    /// the same order.
    pub(crate) fn stage(self) -> Option<Stage> {
        Stage::ALL.get(self as usize).copied()
    }
}

/// Formats an offset in microseconds as the `skew` command accepts it.
fn signed(offset: i64) -> String {
    let sign = if offset < 0 { '-' } else { '+' };
    match offset.unsigned_abs() {
        us if us.is_multiple_of(1_000_000) => format!("{sign}{}s", us / 1_000_000),
        us if us.is_multiple_of(1_000) => format!("{sign}{}ms", us / 1_000),
        us => format!("{sign}{us}us"),
    }
}
