//! Situations that a campaign has to have been in, counted where a cluster that is watched meets them. A campaign that
//! finds nothing proves little unless it was there: FoundationDB's `CODE_PROBE` and Antithesis' "sometimes" ask the same
//! of a simulation.
//!
//! Caveat: only what one run of the cluster shows is counted. Crashes at each step of the disk are tried by the tests of
//! [`storage`](crate::storage).

use std::collections::BTreeMap;

use super::{Checkers, Cluster, NodeId, Simulation};
use crate::protocol::hints::HintOutcome;
use crate::protocol::message::Refusal;
use crate::topology::Stage;
use crate::types::{Version, named_enum};

named_enum! {
    /// A situation that the simulation has to reach.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum Probe {
        /// A start found an incomplete last record, and cut it.
        TornTail = "torn tail recovered",
        /// A read brought a replica up to date.
        ReadRepair = "read that repaired",
        /// The replicas that a read asked held three versions or more.
        ThreeVersions = "three versions met",
        /// A hint was kept for so long that it was dropped.
        HintExpired = "hint expired",
        /// A merge of segments left a tombstone out.
        TombstoneCollected = "tombstone collected",
        /// A replica refused a version that is at or below its floor.
        BelowFloor = "version refused by a floor",
        /// A node died while a ring change was fencing.
        CrashAtFencing = "crash while fencing",
        /// The same, copying.
        CrashAtCopying = "crash while copying",
        /// The same, reading from both rings.
        CrashAtReading = "crash while reading both",
        /// The same, retiring the old owners.
        CrashAtRetiring = "crash while retiring",
        /// A node died while it was recovering what a power loss took.
        CrashInRecovery = "crash during recovery",
        /// A recovering node refused a read.
        KeptOutOfReads = "recovering node kept out of reads",
        /// A node was told something by the leader of a term that is over.
        StaleLeader = "stale leader refused",
        /// A suspect was up after all.
        SuspicionRefuted = "suspicion refuted",
        /// A log became read-only.
        DiskFull = "disk full",
        /// A log stopped.
        SyncFailed = "sync failed",
        /// A write was acknowledged by no more replicas than it needed.
        ExactQuorum = "write at exactly W",
        /// A read at ONE missed what had been acknowledged before.
        StaleAtOne = "stale read at ONE",
        /// A write was lost because clocks were wrong.
        LostToSkew = "write lost to skew",
        /// An operation succeeded while a fault was on.
        ServedDespiteFaults = "success despite faults",
        /// A hint reached its replica.
        HintDelivered = "hint delivered",
        /// A hint was dropped because its node kept as many as it may.
        NoRoomForHint = "no room for a hint",
        /// A node that had lost data answered reads again.
        Restored = "node restored",
        /// A transfer needed more than one page.
        SecondPage = "second page",
        /// A read found a value that had expired.
        ExpiredValue = "expired value read",
        /// A node coordinated an operation on a key of which it is no replica.
        ForeignCoordinator = "coordinator without a copy",
        /// The voters agreed to clear all data.
        Cleared = "data cleared",
        /// A [trap](super::Trap) killed a node.
        CrashAtMessage = "crash at a chosen message",
        /// A trap lost a message.
        ChosenMessageLost = "chosen message lost",
        /// A quorum recovered while the other nodes stayed out.
        QuorumAlone = "quorum recovered alone",
        /// Every log was damaged at once, and no key was lost.
        AllLogsDamaged = "all logs damaged",
    }
}

impl Cluster {
    /// How often each situation was met since the observer was [turned on](Cluster::watch); those that never were are
    /// missing.
    pub fn probes(&self) -> BTreeMap<Probe, u64> {
        let Some(watch) = &self.checkers.observer else { return BTreeMap::new() };
        let counted = [
            (Probe::ReadRepair, self.clients.metrics.read_repairs),
            (Probe::HintExpired, self.hint_counts().ended(HintOutcome::Expired)),
            (Probe::NoRoomForHint, self.hint_counts().ended(HintOutcome::NoRoom)),
            (Probe::Cleared, u64::from(self.topology.record().cleared_before > Version::ZERO)),
            (Probe::LostToSkew, self.checkers.acks.lost_to_skew.count),
            (Probe::StaleAtOne, self.checkers.values.stale),
        ];
        let counted = counted.into_iter().chain(watch.probes.iter().map(|(probe, count)| (*probe, *count)));
        counted.filter(|(_, count)| *count > 0).collect()
    }
}

impl Checkers {
    pub(super) fn hit(&mut self, probe: Probe, count: u64) {
        if let Some(watch) = self.observer.as_mut().filter(|_| count > 0) {
            *watch.probes.entry(probe).or_default() += count;
        }
    }

    /// The process of `node` is about to die.
    pub(super) fn probe_crash(&mut self, sim: &Simulation, node: NodeId) {
        let stage = sim.topology.stage().map(|stage| match stage {
            Stage::Fencing => Probe::CrashAtFencing,
            Stage::Copying => Probe::CrashAtCopying,
            Stage::ReadBoth => Probe::CrashAtReading,
            Stage::Retiring => Probe::CrashAtRetiring,
        });
        let Some(process) = sim.nodes.get(&node).and_then(|node| node.process.as_ref()) else { return };
        let recovering = process.replica().is_recovering().then_some(Probe::CrashInRecovery);
        stage.into_iter().chain(recovering).for_each(|probe| self.hit(probe, 1));
    }

    /// A replica refuses what it was asked.
    pub(super) fn probe_refusal(&mut self, refusal: &Refusal) {
        match refusal {
            Refusal::BelowFloor { .. } => self.hit(Probe::BelowFloor, 1),
            Refusal::Recovering => self.hit(Probe::KeptOutOfReads, 1),
            _ => {}
        }
    }

    /// What a log was given did not reach its disk.
    pub(super) fn probe_failed_log(&mut self, refusal: &Refusal) {
        self.hit(if matches!(refusal, Refusal::ReadOnly) { Probe::DiskFull } else { Probe::SyncFailed }, 1);
    }
}
