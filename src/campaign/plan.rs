//! What one seed does: a list of steps that is drawn before anything runs, so that a failing one can be played again without
//! some of them.
//!
//! Each seed turns on a random part of what its [profile](super::profile::Profile) allows, at random intensity (Groce et al., "Swarm Testing",
//! 2012): a fault that is always there hides what needs its absence.
//!
//! Caveat: a step may be refused when its time comes, as the removal of a node that never joined. That is part of it.

use std::fmt;

use crate::cluster::{DiskCorruption, DiskFault, Fault, HealScope, Trap};
use crate::storage::log::SyncPolicy;
use crate::types::{Level, Limits, Time};

/// One seed's run.
#[derive(Clone, Debug)]
pub struct SeedPlan {
    /// Where the cluster's own randomness comes from.
    pub seed: u64,
    /// Nodes at the start, `node1` and so on.
    pub nodes: u32,
    /// Copies of each key.
    pub copies: u8,
    /// Tokens a node.
    pub vnodes: u16,
    /// At how many bytes a log's segment is closed.
    pub segment_bytes: u32,
    /// Whether a damaged log is cut (`--recover prefix`), or refused and its node removed.
    pub recover_prefix: bool,
    /// When logs are synced.
    pub sync: SyncPolicy,
    /// How long a hint is kept.
    pub hints_for: Time,
    /// How often the leader repairs.
    pub repair_every: Time,
    /// The most hints that a node keeps.
    pub max_hints: usize,
    /// Values in each node's cache.
    pub cache_entries: usize,
    /// Sizes of pages, windows and steps.
    pub limits: Limits,
    /// Whether nodes take rare branches on purpose.
    pub rare_branches: bool,
    /// What happens, in order.
    pub steps: Vec<PlanStep>,
    /// If set, only a quorum is healed after the steps, and this becomes of the other nodes.
    pub outage: Option<Outage>,
    /// Whether the logs of all nodes are damaged at the very end.
    pub damages_all: bool,
}

/// The lasting fault of the nodes outside a healed quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outage {
    /// They are dead.
    Dead,
    /// They send, and receive nothing.
    Deaf,
    /// They receive, and nothing that they send arrives.
    Mute,
}

/// One thing that happens.
#[derive(Clone, PartialEq, Debug)]
pub enum PlanStep {
    /// A client asks; nobody waits for its answer.
    Request(PlanRequest),
    /// Virtual time goes on.
    Advance(Time),
    /// Something breaks, heals or changes.
    Nemesis(NemesisOp),
    /// Every invariant is checked.
    Check,
}

/// What a client asks.
#[derive(Clone, PartialEq, Debug)]
pub struct PlanRequest {
    /// The key. Keys of different levels have different names.
    pub key: String,
    /// Its level.
    pub level: Level,
    /// Its coordinator, if not the first replica.
    pub via: Option<String>,
    /// What it wants.
    pub op: PlanOp,
}

/// What a client wants.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlanOp {
    /// To write the [value](value_of) of this number, which no other put writes, perhaps with a time to live.
    Put(u64, Option<Time>),
    /// To read.
    Get,
    /// To delete.
    Delete,
}

/// What an operator or bad luck does. Displayed as what is typed for it.
#[derive(Clone, PartialEq, Debug)]
pub enum NemesisOp {
    /// A fault is turned on, and stays on.
    Fault(Fault),
    /// A bit of so many of 100 gossip messages is flipped.
    Corrupt(f64),
    /// A process ends; with its power, what its disk had not synced.
    Kill {
        /// The node.
        node: String,
        /// Whether its power fails.
        power_loss: bool,
    },
    /// A node loses its power, and its disk is damaged.
    Damage {
        /// The node.
        node: String,
        /// How.
        damage: DiskCorruption,
    },
    /// A process starts again.
    Restart(String),
    /// A process that stood still goes on.
    Resume(String),
    /// Faults end.
    Heal(HealScope),
    /// A fault waits for one message.
    Trap(Trap),
    /// All data is deleted.
    Clear,
    /// A node of this weight joins.
    Join(String, f64),
    /// A node leaves.
    Leave {
        /// The node.
        node: String,
        /// Whether it is taken to be dead.
        force: bool,
    },
    /// Anti-entropy.
    Repair,
}

/// Returns the value that stands for a number: its digits and up to 22 dots, so that short values overwrite long ones.
pub fn value_of(number: u64) -> String {
    format!("{number}{}", ".".repeat((number * 7 % 23) as usize))
}

impl PlanRequest {
    /// Whether its key has a history that can be judged: at quorum, and without deletes and expiry.
    pub(super) fn is_in_history(&self) -> bool {
        self.level == Level::Quorum && !self.key.starts_with('d')
    }
}

impl NemesisOp {
    /// One word, for counts.
    pub fn name(&self) -> &'static str {
        match self {
            NemesisOp::Fault(fault) => match fault {
                Fault::Partition { is_one_way: true, .. } => "partition one way",
                Fault::Partition { .. } => "partition",
                Fault::Drop { .. } => "drop",
                Fault::Duplicate { .. } => "duplicate",
                Fault::Latency(_) => "latency",
                Fault::Slow { .. } => "slow",
                Fault::Skew { .. } => "skew",
                Fault::Pause { .. } => "pause",
                Fault::ScheduledKill { .. } => "kill at a stage",
                Fault::Disk { fault: Some(DiskFault::Full), .. } => "disk full",
                Fault::Disk { fault: Some(DiskFault::Slow), .. } => "disk slow",
                Fault::Disk { .. } => "disk failing",
            },
            NemesisOp::Corrupt(_) => "corrupt gossip",
            NemesisOp::Kill { power_loss: true, .. } => "power loss",
            NemesisOp::Kill { .. } => "kill",
            NemesisOp::Damage { damage, .. } => damage.name(),
            NemesisOp::Restart(_) => "restart",
            NemesisOp::Resume(_) => "resume",
            NemesisOp::Heal(_) => "heal",
            NemesisOp::Join(..) => "join",
            NemesisOp::Trap(_) => "trap",
            NemesisOp::Clear => "clear",
            NemesisOp::Leave { force: true, .. } => "forced removal",
            NemesisOp::Leave { .. } => "removal",
            NemesisOp::Repair => "repair",
        }
    }

    /// Whether it is no fault, but ends or mends some.
    pub fn mends(&self) -> bool {
        matches!(self, NemesisOp::Restart(_) | NemesisOp::Resume(_) | NemesisOp::Heal(_) | NemesisOp::Repair)
    }
}

impl fmt::Display for NemesisOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NemesisOp::Fault(fault) => write!(f, "{fault}"),
            NemesisOp::Corrupt(percent) => write!(f, "flip a bit in {percent}% of gossip"),
            NemesisOp::Kill { node, power_loss: true } => write!(f, "kill {node} --power-loss"),
            NemesisOp::Kill { node, .. } => write!(f, "kill {node}"),
            NemesisOp::Damage { node, damage: DiskCorruption::Rot } => {
                write!(f, "kill {node} --power-loss, and flip a bit in its log")
            }
            NemesisOp::Damage { node, damage: DiskCorruption::Wiped } => {
                write!(f, "kill {node} --power-loss, and remove its files")
            }
            NemesisOp::Restart(node) => write!(f, "restart {node}"),
            NemesisOp::Resume(node) => write!(f, "resume {node}"),
            NemesisOp::Heal(scope) => write!(f, "heal {}", scope.name()),
            NemesisOp::Join(node, weight) => write!(f, "addnode {node} --weight {weight}"),
            NemesisOp::Trap(trap) => write!(f, "{trap}"),
            NemesisOp::Clear => write!(f, "clear --data"),
            NemesisOp::Leave { node, force: true } => write!(f, "removenode {node} --force"),
            NemesisOp::Leave { node, .. } => write!(f, "removenode {node}"),
            NemesisOp::Repair => write!(f, "repair"),
        }
    }
}

impl fmt::Display for PlanStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PlanStep::Request(PlanRequest { key, level, via, op: wish }) => {
                match wish {
                    PlanOp::Put(number, None) => write!(f, "put {key} {}", value_of(*number)),
                    PlanOp::Put(number, Some(ttl)) => {
                        write!(f, "put {key} {} --ttl {}ms", value_of(*number), ttl.0 / 1_000)
                    }
                    PlanOp::Get => write!(f, "get {key}"),
                    PlanOp::Delete => write!(f, "del {key}"),
                }?;
                write!(f, " --consistency {}", level.name())?;
                via.iter().try_for_each(|node| write!(f, " --via {node}"))
            }
            PlanStep::Advance(time) => write!(f, "advance {}us", time.0),
            PlanStep::Nemesis(disturbance) => write!(f, "{disturbance}"),
            PlanStep::Check => write!(f, "check"),
        }
    }
}

impl SeedPlan {
    /// How many questions it has.
    pub fn ops(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, PlanStep::Request(_))).count()
    }

    /// How many disturbances it has.
    pub fn nemesis_ops(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, PlanStep::Nemesis(_))).count()
    }
}
