//! The plan of one seed: a list of steps that is drawn before anything runs, so that a failing plan
//! can be played again without some of them.
//!
//! Each seed turns on a random part of the faults that its [profile](super::profile::Profile)
//! allows, at a random intensity (Groce et al., "Swarm Testing", 2012): a fault that is always on
//! hides the bugs that need its absence.
//!
//! Caveat: a step may be refused when its time comes, such as the removal of a node that never
//! joined. That is intended.

use std::fmt;

use kvsim_core::ring::Zone;
use kvsim_core::types::{Duration, Level, named_enum};
use kvsim_sim::api::{
    AdminCommand, DiskCorruption, DiskFault, Error, Fault, FaultInjection, HealScope,
};
use kvsim_sim::cluster::{AdminJob, Cluster, ClusterConfig, TestOptions, Trap, TrapEffect};
use kvsim_sim::world::disk_faults::DiskFailure;

/// The plan of one seed.
#[derive(Clone, Debug)]
pub struct SeedPlan {
    /// The cluster at the start, with the seed.
    pub config: ClusterConfig,
    /// The limits, timers and switches that only tests change.
    pub test_options: TestOptions,
    /// The steps, in order.
    pub steps: Vec<PlanStep>,
    /// If set, only a quorum is healed after the steps, and the other nodes suffer this fault.
    pub outage: Option<LastingFault>,
    /// True if the logs of all nodes are damaged at the very end.
    pub damages_all: bool,
    /// If set, this alone brings stale replicas up to date, and has to do all of that.
    pub only: Option<Mechanism>,
}

/// A way in which a replica gets the writes that it has missed. Where all three work, each hides
/// the bugs of the others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mechanism {
    /// Hinted handoff.
    Hints,
    /// Read repair.
    ReadRepair,
    /// Anti-entropy.
    Repair,
}

impl SeedPlan {
    /// Returns the number of requests.
    pub fn ops(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, PlanStep::Request(_))).count()
    }
}

/// The lasting fault of the nodes outside a healed quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LastingFault {
    /// They are dead.
    Dead,
    /// They send, and receive nothing.
    Deaf,
    /// They receive, and nothing that they send arrives.
    Mute,
}

/// One step of a plan. It is displayed as the command that does it.
#[derive(Clone, PartialEq, Debug)]
pub enum PlanStep {
    /// A client sends a request. The plan does not wait for the answer.
    Request(PlanRequest),
    /// Virtual time moves on.
    Advance(Duration),
    /// Something breaks, heals or changes.
    Nemesis(NemesisOp),
    /// Every invariant is checked.
    Check,
}

/// The request of a client.
#[derive(Clone, PartialEq, Debug)]
pub struct PlanRequest {
    /// The key. Each key is used at one level only.
    pub key: String,
    /// The consistency level.
    pub level: Level,
    /// The coordinator, if not the first replica.
    pub via: Option<String>,
    /// The operation.
    pub op: PlanOp,
}

impl PlanRequest {
    /// Returns true if its key is checked for linearizability: it is used at quorum, without
    /// deletes and expiry.
    pub(super) fn is_in_history(&self) -> bool {
        self.level == Level::Quorum
            && !self.key.starts_with('d')
            && !matches!(self.op, PlanOp::Hot(..) | PlanOp::Transaction(..))
    }
}

/// An operation on a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PlanOp {
    /// Writes the [value](value_of) of this number, which no other put writes, perhaps with a time
    /// to live.
    Put(u64, Option<Duration>),
    /// Reads the key.
    Get,
    /// Deletes the key.
    Delete,
    /// A request for a hot key. If it writes a value, that is the one of this number.
    Hot(HotOp, u64),
    /// A request for some keys of a set. The number chooses them, and the value.
    Transaction(TransactionOp, u64),
}

named_enum! {
    /// The kind of a request for a hot key. Its name is the form of its command.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum HotOp {
        /// A plain get.
        Get = "get KEY",
        /// A plain put.
        Put = "put KEY NEW",
        /// A plain delete.
        Delete = "del KEY",
        /// A put if the key has the value that was seen last.
        IfValue = "put KEY NEW --if (last seen)",
        /// A put if the key has the version that was seen last.
        IfVersion = "put KEY NEW --if-version (last seen)",
        /// A put if the key has no value.
        IfAbsent = "put KEY NEW --if-absent",
        /// A delete if the key has the value that was seen last.
        DeleteIfValue = "del KEY --if (last seen)",
        /// An increment by one.
        Increment = "incr KEY",
    }
}

named_enum! {
    /// The kind of a request of the profile `transactions`. Its name describes it.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum TransactionOp {
        /// A plain get.
        Get = "get one",
        /// A plain put.
        Put = "put one",
        /// A conditional write.
        PutIf = "put one, if it is as last seen,",
        /// A transaction that only reads.
        ReadAll = "in a transaction, read all",
        /// A transaction that returns the value of one key, and writes some.
        ReadWrite = "in a transaction, read one and write some",
        /// A transaction that reads nothing.
        WriteAll = "in a transaction, write two",
        /// A transaction with a condition.
        WriteIf = "in a transaction, if one is as last seen, write some",
        /// A transaction that moves 1 from one account to another.
        Transfer = "in a transaction, move 1 between two",
        /// A transaction that reads all accounts.
        Audit = "in a transaction, add up all",
        /// A transaction that reads one key, and so needs no validation.
        ReadOne = "in a transaction, read one",
        /// A transaction that writes one key, and so needs no record.
        WriteOne = "in a transaction, write one",
        /// A transaction that replaces the value of one key, and returns the old value.
        Swap = "in a transaction, read and overwrite one",
    }
}

impl TransactionOp {
    pub(super) fn is_on_accounts(self) -> bool {
        matches!(self, TransactionOp::Transfer | TransactionOp::Audit)
    }
}

/// The inverse of [`value_of`]. Any other value gives a number that no put writes.
pub(super) fn number_of(value: &[u8]) -> u64 {
    str::from_utf8(value)
        .ok()
        .and_then(|text| text.trim_end_matches('.').parse().ok())
        .unwrap_or(u64::MAX)
}

/// Returns the value that stands for a number: its digits and up to 22 dots, so that short values
/// overwrite long ones.
pub(crate) fn value_of(number: u64) -> String {
    format!("{number}{}", ".".repeat((number * 7 % 23) as usize))
}

/// A fault or an admin command: an operation of the "nemesis", as Jepsen calls the process that
/// disturbs a test.
#[derive(Clone, PartialEq, Debug)]
pub enum NemesisOp {
    /// Turns a fault on.
    Fault(Fault),
    /// Sets the clocks of all nodes this many microseconds ahead of virtual time.
    SkewAll(i64),
    /// Flips a bit in this percentage of gossip messages.
    Corrupt(f64),
    /// Kills the process of `node`. A `power_loss` also takes what its disk had not synced.
    Kill { node: String, power_loss: bool },
    /// Stops a node gracefully, or kills it if it is paused.
    Stop(String),
    /// Cuts the power of `node`, and does `damage` to its disk.
    Damage { node: String, damage: DiskCorruption },
    /// Makes the disk of a node fail in a way that the prompt does not have.
    FailDisk(String, DiskFailure),
    /// Flips a bit in a live record of a node, which goes on running.
    RotRecord(String),
    /// Lets later power losses take directory entries that were not synced.
    VolatileNames,
    /// Copies the files of a node.
    BackUp(String),
    /// Starts a node again.
    Restart(String),
    /// Resumes a paused node.
    Resume(String),
    /// Ends faults.
    Heal(HealScope),
    /// Sets a fault that waits for one message.
    Trap(Trap),
    /// Deletes all data.
    Clear,
    /// Adds a node of this weight, to the given zone or else to the smallest.
    Join(String, f64, Option<Zone>),
    /// Removes `nodes` in one ring change; with `force` as dead ones.
    Leave { nodes: Vec<String>, force: bool },
    /// Runs anti-entropy.
    Repair,
    /// Runs anti-entropy, after an appointment of new voters if the nodes can elect no leader.
    ForceRepair,
    /// Gives these admin commands at the same moment, as several operators do. Each waits for its
    /// own result.
    Together(Vec<NemesisOp>),
}

impl NemesisOp {
    /// Returns the name under which it is counted.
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
            NemesisOp::SkewAll(_) => "skew of all nodes",
            NemesisOp::Corrupt(_) => "corrupt gossip",
            NemesisOp::Kill { power_loss: true, .. } => "power loss",
            NemesisOp::Kill { .. } => "kill",
            NemesisOp::Stop(_) => "graceful stop",
            NemesisOp::Damage { damage, .. } => damage.name(),
            NemesisOp::FailDisk(_, failure) => failure.name(),
            NemesisOp::RotRecord(_) => "rotten record",
            NemesisOp::VolatileNames => "volatile directory entries",
            NemesisOp::BackUp(_) => "backup",
            NemesisOp::Restart(_) => "restart",
            NemesisOp::Resume(_) => "resume",
            NemesisOp::Heal(_) => "heal",
            NemesisOp::Join(..) => "join",
            NemesisOp::Trap(_) => "trap",
            NemesisOp::Clear => "clear",
            NemesisOp::Leave { force: true, .. } => "forced removal",
            NemesisOp::Leave { .. } => "removal",
            NemesisOp::Repair => "repair",
            NemesisOp::ForceRepair => "forced repair",
            NemesisOp::Together(_) => "commands at once",
        }
    }

    /// Returns true if it cuts the power of a node, now or later.
    pub(super) fn cuts_power(&self) -> bool {
        matches!(
            self,
            NemesisOp::Kill { power_loss: true, .. }
                | NemesisOp::Fault(Fault::ScheduledKill { power_loss: true, .. })
                | NemesisOp::Trap(Trap { effect: TrapEffect::Kill { power_loss: true, .. }, .. })
        )
    }

    /// Returns the admin command that it stands for, if it may be one of
    /// [several](NemesisOp::Together).
    pub(super) fn command(&self) -> Option<AdminCommand> {
        Some(match self {
            NemesisOp::Join(node, weight, zone) => AdminCommand::AddNode {
                name: node.clone(),
                weight: *weight,
                zone: zone.clone(),
                via: None,
            },
            NemesisOp::Leave { nodes, force } => {
                AdminCommand::RemoveNodes { names: nodes.clone(), force: *force }
            }
            NemesisOp::Repair => AdminCommand::Repair,
            NemesisOp::ForceRepair => AdminCommand::ForceRepair,
            NemesisOp::Clear => AdminCommand::ClearData,
            _ => return None,
        })
    }

    /// Applies it to a cluster.
    pub(super) fn apply(&self, cluster: &mut Cluster) -> Result<(), Error> {
        match self {
            NemesisOp::Fault(fault) => _ = cluster.inject(fault.clone())?,
            NemesisOp::SkewAll(us) => cluster.rig().skew_all(*us),
            NemesisOp::Corrupt(percent) => cluster.rig().corrupt_gossip(*percent),
            NemesisOp::Kill { node, power_loss: false } => cluster.kill(node)?,
            NemesisOp::Kill { node, power_loss: true } => cluster.power_loss(node)?,
            NemesisOp::Stop(node) => match cluster.stop_node(node) {
                Err(Error::NodePaused { .. }) => cluster.kill(node)?,
                result => _ = result?,
            },
            // With an older topology the node would act on that until it meets a witness, which no
            // contract covers.
            NemesisOp::Damage { node, damage: DiskCorruption::Backup }
                if !cluster.world_view().hosts.has_current_backup(node) =>
            {
                cluster.kill(node)?
            }
            NemesisOp::Damage { node, damage } => cluster.rig().damage_disk(node, *damage)?,
            NemesisOp::FailDisk(node, failure) => cluster.rig().fail_disk(node, *failure)?,
            NemesisOp::RotRecord(node) => cluster.rig().rot_record(node)?,
            NemesisOp::VolatileNames => cluster.rig().make_names_volatile(),
            NemesisOp::BackUp(node) => cluster.rig().back_up(node)?,
            NemesisOp::Restart(node) => _ = cluster.restart(node)?,
            NemesisOp::Resume(node) => cluster.resume(node)?,
            NemesisOp::Heal(scope) => cluster.heal(*scope),
            NemesisOp::Trap(trap) => cluster.rig().set_trap(trap.clone())?,
            NemesisOp::Join(..) | NemesisOp::Leave { .. } | NemesisOp::Clear => {
                let Some(command) = self.command() else { unreachable!("{self} is a command") };
                AdminJob::launch(cluster, command)?
            }
            NemesisOp::Repair => _ = cluster.repair()?,
            NemesisOp::ForceRepair | NemesisOp::Together(_) => {
                unreachable!("the run starts these, because it has to poll them")
            }
        }
        Ok(())
    }
}

impl fmt::Display for NemesisOp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NemesisOp::Fault(fault) => write!(f, "{fault}"),
            NemesisOp::SkewAll(us) => write!(f, "skew every node {us:+}us"),
            NemesisOp::Corrupt(percent) => write!(f, "flip a bit in {percent}% of gossip"),
            NemesisOp::Kill { node, power_loss: true } => write!(f, "kill {node} --power-loss"),
            NemesisOp::Kill { node, .. } => write!(f, "kill {node}"),
            NemesisOp::Stop(node) => write!(f, "kill {node} --graceful"),
            NemesisOp::Damage { node, damage } => match damage {
                DiskCorruption::Rot => {
                    write!(f, "kill {node} --power-loss, and flip a bit in its log")
                }
                DiskCorruption::Wiped => {
                    write!(f, "kill {node} --power-loss, and remove its files")
                }
                DiskCorruption::Backup => {
                    write!(f, "kill {node}, and restore its backup unless its ring has changed")
                }
            },
            NemesisOp::FailDisk(node, failure) => write!(f, "on the disk of {node}, {failure}"),
            NemesisOp::RotRecord(node) => {
                write!(f, "flip a bit in a live record of {node}, which goes on running")
            }
            NemesisOp::VolatileNames => {
                write!(f, "from now on, a power loss may take unsynced directory entries")
            }
            NemesisOp::BackUp(node) => write!(f, "back up the files of {node}"),
            NemesisOp::Restart(node) => write!(f, "restart {node}"),
            NemesisOp::Resume(node) => write!(f, "resume {node}"),
            NemesisOp::Heal(scope) => write!(f, "heal {}", scope.name()),
            NemesisOp::Join(node, weight, None) => write!(f, "addnode {node} --weight {weight}"),
            NemesisOp::Join(node, weight, Some(zone)) => {
                write!(f, "addnode {node} --weight {weight} --zone {zone}")
            }
            NemesisOp::Trap(trap) => write!(f, "{trap}"),
            NemesisOp::Clear => write!(f, "clear --data"),
            NemesisOp::Leave { nodes, force: true } => {
                write!(f, "removenode {} --force", nodes.join(" "))
            }
            NemesisOp::Leave { nodes, .. } => write!(f, "removenode {}", nodes.join(" ")),
            NemesisOp::Repair => write!(f, "repair"),
            NemesisOp::ForceRepair => write!(f, "repair --force"),
            NemesisOp::Together(ops) => {
                let ops: Vec<String> = ops.iter().map(NemesisOp::to_string).collect();
                write!(f, "at once: {}", ops.join(", "))
            }
        }
    }
}

impl fmt::Display for PlanStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PlanStep::Request(PlanRequest { key, level, via, op }) => {
                match *op {
                    PlanOp::Put(value, None) => write!(f, "put {key} {}", value_of(value)),
                    PlanOp::Put(value, Some(ttl)) => {
                        write!(
                            f,
                            "put {key} {} --ttl {}ms",
                            value_of(value),
                            ttl.as_micros() / 1_000
                        )
                    }
                    PlanOp::Get => write!(f, "get {key}"),
                    PlanOp::Delete => write!(f, "del {key}"),
                    PlanOp::Transaction(kind, number) => {
                        write!(f, "{} of the keys {key}* (#{number})", kind.name())
                    }
                    PlanOp::Hot(kind, number) => f.write_str(
                        &kind.name().replace("KEY", key).replace("NEW", &value_of(number)),
                    ),
                }?;
                write!(f, " --consistency {}", level.name())?;
                if let Some(node) = via {
                    write!(f, " --via {node}")?;
                }
                Ok(())
            }
            PlanStep::Advance(time) => write!(f, "advance {}us", time.as_micros()),
            PlanStep::Nemesis(op) => write!(f, "{op}"),
            PlanStep::Check => write!(f, "check"),
        }
    }
}
