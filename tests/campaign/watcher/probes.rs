//! Probes: counters of rare situations, kept while the watcher is on.
//!
//! A campaign that finds no violation proves little unless it has reached these situations.
//! FoundationDB's `CODE_PROBE` and Antithesis' "sometimes" assertions ask the same of a simulation.
//!
//! Caveat: they count only what a run of the cluster shows. The tests of `storage` try a crash at
//! each step of the disk.

use std::collections::BTreeMap;

use kvsim_core::node::ClientAnswer;
use kvsim_core::protocol::agent::AgentMessage;
use kvsim_core::protocol::election::ElectionMessage::PreVoteAnswer;
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Refusal, Request};
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::types::{ErrorCode, Key, Level, NodeId, Version, named_enum};
use kvsim_sim::api::HintOutcome;
use kvsim_sim::check::rules::membership::MemberBelief;
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::cluster::{Trap, TrapEffect, TrapEvent};
use kvsim_sim::world::disk_faults::DiskFailure;

use super::Watcher;
use super::convergence::stale_replica;

named_enum! {
    /// A situation that the simulation has to reach.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum Probe {
        /// A start found an incomplete last record, and cut it.
        TornTail = "torn tail recovered",
        /// A power loss undid the creation, the renaming or the removal of a file.
        NameLost = "directory entry lost",
        /// A node restarted after a crash that could take nothing, and all its state was compared.
        WholeStateCompared = "whole state compared after a restart",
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
        /// A node died while a ring change was copying.
        CrashAtCopying = "crash while copying",
        /// A node died while reads asked both rings.
        CrashAtReading = "crash while reading both",
        /// A node died while a ring change was retiring the old owners.
        CrashAtRetiring = "crash while retiring",
        /// A node died while it was recovering data lost in a power loss.
        CrashInRecovery = "crash during recovery",
        /// The last running node died in a zone of several nodes, while other zones exist.
        ZoneDown = "whole zone down",
        /// A voter that stays a member gave its seat to a node of a zone with fewer voters.
        VoterSwapped = "voter swapped",
        /// The voter that gave up its seat was the leader.
        LeaderSwapped = "leader swapped out",
        /// A node died while it waited for a sync of its log.
        CrashBeforeSync = "crash before a sync",
        /// A recovering node refused a read.
        KeptOutOfReads = "recovering node kept out of reads",
        /// A node learned from another that its log had lost synced records.
        RollbackNoticed = "rolled-back log noticed",
        /// A node got a message from the leader of an earlier term.
        StaleLeader = "stale leader refused",
        /// A node got a pre-vote for its next term that was granted in an earlier one.
        OutdatedPreVote = "pre-vote of an earlier term refused",
        /// A member got a client's request from a node that had left before the member's start.
        RemovedBeforeRestart = "removed coordinator served after a restart",
        /// A node believed another dead that runs, but has heard of its own removal. It counts once
        /// per run.
        RemovalMissed = "removed node believed dead",
        /// A former owner dropped a copy that a recovering owner had purged.
        PurgedByRecoveringOwner = "copy dropped that a recovering owner had purged",
        /// An aborting change sent entries back to an old owner that had lost them.
        HandedBack = "copies handed back",
        /// A forced removal began while the removal of another node was fencing.
        ForcedAtFencing = "forced removal while a removal fences",
        /// The same while that removal was copying.
        ForcedAtCopying = "forced removal while a removal copies",
        /// The same while reads asked both rings.
        ForcedAtReading = "forced removal while a removal reads both",
        /// The same while that removal was retiring its node.
        ForcedAtRetiring = "forced removal while a removal retires",
        /// A node was sent entries to keep, because all their owners were given up.
        KeptByHeir = "copies sent to an heir",
        /// A forced repair appointed new voters.
        ForcedRepair = "voters appointed by a forced repair",
        /// A node was restored from other replicas, and lacks a write that it had lost alone.
        RestoredAfterLoss = "node restored after the loss of an only copy",
        /// A suspected node proved to be up.
        SuspicionRefuted = "suspicion refuted",
        /// A log became read-only.
        DiskFull = "disk full",
        /// A log stopped.
        SyncFailed = "sync failed",
        /// A log had stopped on a disk whose later syncs lie, when its process ended.
        LyingSync = "log stopped by a lying disk",
        /// A replica refused a request, because a read of its log had failed.
        ReadFailed = "read failed",
        /// A running node had found a damaged record and stopped, when its process ended.
        RotNoticed = "rot noticed by a running node",
        /// A write was acknowledged by no more replicas than it needed.
        ExactQuorum = "write at exactly W",
        /// A read had to find a write, although one of their levels is below a majority.
        OverlapBelowMajority = "overlap checked below a majority",
        /// A read missed an acknowledged write.
        StaleRead = "stale read",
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
        /// A [`Trap`] killed a node.
        CrashAtMessage = "crash at a chosen message",
        /// A trap lost a message.
        ChosenMessageLost = "chosen message lost",
        /// A trap held a message until its receiver had entered a later term.
        HeldUntilNextTerm = "message held until the next term",
        /// A quorum recovered while the other nodes stayed out.
        QuorumAlone = "quorum recovered alone",
        /// Every log was damaged at once, and no key was lost.
        AllLogsDamaged = "all logs damaged",
        /// A ring change began to copy while the replicas of a key differed.
        UnequalAtCopying = "copying from unequal replicas",
        /// A ring change began to copy the data of several nodes that leave.
        SeveralLeave = "several nodes leave at once",
        /// A node ignored a request of the copy until the timeout. It counts once per run.
        SilentAtCopying = "node silent while copying",
        /// A node ignored a request of the handover until the timeout. It counts once per run.
        SilentAtRetiring = "node silent while retiring",
        /// A quorum read of a moving key found different versions.
        UnequalWhileMoving = "read of a partial write to a moving key",
        /// Hints alone brought the replicas up to date.
        HintsAlone = "only hints",
        /// Read repair alone did.
        ReadRepairAlone = "only read repair",
        /// One pass of anti-entropy alone did.
        RepairAlone = "only repair",
        /// A request found the queue of its node full.
        QueueFull = "queue full",
        /// A queued request was dropped because its operation was too old.
        RequestShed = "request shed",
        /// A transaction on several keys has committed, and its history is judged.
        JudgedCommit = "judged commit of several keys",
        /// A dump took a key from a quorum that agreed, and that was checked.
        AgreedRead = "key dumped by agreement",
        /// A dump had to leave a key to a get.
        DisputedRead = "key of a dump left to a get",
        /// The steady load at the end of a seed kept the nodes busy.
        LoadNearCapacity = "steady load near capacity",
    }
}

impl Watcher {
    /// Returns the number of hits of each probe that has any.
    pub fn all_probes(&self, world: &WorldView) -> BTreeMap<Probe, u64> {
        // The cluster counts these anyway, so they are not hit one by one.
        let counted = [
            (Probe::NameLost, world.lost_names()),
            (Probe::HeldUntilNextTerm, world.faults.released_by_term),
            (Probe::ReadRepair, world.read_repairs()),
            (Probe::HintExpired, world.hint_counts().ended(HintOutcome::Expired)),
            (Probe::NoRoomForHint, world.hint_counts().ended(HintOutcome::NoRoom)),
            (Probe::Cleared, u64::from(world.topology.record().cleared_before > Version::ZERO)),
            (Probe::LostToSkew, world.anomalies().lost_to_skew),
            (Probe::StaleRead, world.anomalies().stale_reads),
            (Probe::QueueFull, world.queue_counts().overflowed),
            (Probe::RequestShed, world.queue_counts().shed),
        ];
        counted.into_iter().filter(|(_, count)| *count > 0).chain(self.probes.clone()).collect()
    }

    pub fn hit(&mut self, probe: Probe, count: u64) {
        // A probe without a hit gets no entry, so that `all_probes` leaves it out.
        if count > 0 {
            *self.probes.entry(probe).or_default() += count;
        }
    }

    /// Counts the situation in which the process of `node` is about to die.
    pub fn probe_crash(&mut self, world: &WorldView, node: NodeId) {
        let Some(process) = world.hosts.process(node) else { return };
        self.hit(Probe::CrashInRecovery, u64::from(process.replica().is_recovering()));
        self.hit(Probe::ZoneDown, u64::from(is_last_of_zone(world, node)));
        if let Some(error) = world.hosts.wal_error(node) {
            let lies = matches!(world.faults.disk_failure(node), Some(DiskFailure::OneSync { .. }));
            self.hit(Probe::LyingSync, u64::from(lies && error.code() == ErrorCode::WriteFailed));
            self.hit(Probe::RotNoticed, u64::from(error.is_damage()));
        }
        match world.topology.stage() {
            Some(Stage::Fencing) => self.hit(Probe::CrashAtFencing, 1),
            Some(Stage::Copying) => self.hit(Probe::CrashAtCopying, 1),
            Some(Stage::ReadBoth) => self.hit(Probe::CrashAtReading, 1),
            Some(Stage::Retiring) => self.hit(Probe::CrashAtRetiring, 1),
            None => {}
        }
    }

    /// Counts the refusal of a request by a replica.
    pub fn probe_refusal(&mut self, refusal: &Refusal) {
        self.hit(Probe::BelowFloor, u64::from(matches!(refusal, Refusal::BelowFloor { .. })));
        self.hit(Probe::KeptOutOfReads, u64::from(matches!(refusal, Refusal::Recovering)));
    }

    /// Counts the situation in which a node gets a message that it trusts.
    pub fn probe_message(&mut self, world: &WorldView, envelope: &Envelope) {
        let Envelope { from, to, request_id, .. } = *envelope;
        match &envelope.body {
            Body::Agent(AgentMessage::Election(PreVoteAnswer {
                term,
                prospective,
                granted: true,
            })) => {
                let own_term = world.hosts.term_of(to);
                let is_outdated = *term < own_term && *prospective == own_term + 1;
                self.hit(Probe::OutdatedPreVote, u64::from(is_outdated));
            }
            Body::Request(Request::Absorb { epoch, entries, .. }) => {
                let Some((key, _)) = entries.first() else { return };
                let sets: Vec<_> = self.moves.write_sets(*epoch, key.token()).collect();
                self.hit(Probe::KeptByHeir, u64::from(sets.iter().all(|set| !set.contains(to))));
                let [old, new] = &sets[..] else { return };
                // Without a gainer, or in a forced removal, old owners also send to each other.
                let is_from_gainer =
                    !new.without(old).is_empty() && world.topology.record().dead.is_empty();
                self.hit(Probe::HandedBack, u64::from(is_from_gainer && old.contains(to)));
            }
            Body::Request(_) if matches!(request_id, RequestId::Task { .. }) => {
                let at_start = self.topologies_at_start.get(&to);
                let has_left = at_start.is_some_and(|topology| topology.has_removed(from));
                self.hit(Probe::RemovedBeforeRestart, u64::from(has_left));
            }
            _ => {}
        }
    }

    /// Counts the running nodes that are dead in a `view`, and know that they were removed.
    pub fn probe_view(&mut self, world: &WorldView, view: &[MemberBelief]) {
        for &MemberBelief { node, .. } in view.iter().filter(|belief| belief.is_dead) {
            if world.has_heard_of_its_removal(node) {
                self.probes.insert(Probe::RemovalMissed, 1);
            }
        }
    }

    /// Counts the situation in which a former owner drops this version of `key`.
    pub fn probe_drop(&mut self, world: &WorldView, key: &Key, version: Version) {
        let owners = world.topology.replicas(key.token()).as_slice().iter();
        let mut replicas = owners.filter_map(|node| Some(world.hosts.process(*node)?.replica()));
        let has_purged = replicas.any(|replica| {
            replica.is_recovering() && replica.knows_deleted(key, version).is_some()
        });
        self.hit(Probe::PurgedByRecoveringOwner, u64::from(has_purged));
    }

    /// Counts a commit that did not reach the disk.
    pub fn probe_failed_log(&mut self, refusal: &Refusal) {
        let probe =
            if matches!(refusal, Refusal::ReadOnly) { Probe::DiskFull } else { Probe::SyncFailed };
        self.hit(probe, 1);
    }

    /// Counts a coordinator that is no replica of its key.
    pub fn probe_coordinator(&mut self, world: &WorldView, coordinator: NodeId, key: &Key) {
        if !world.topology.is_replica(coordinator, key.token()) {
            self.hit(Probe::ForeignCoordinator, 1);
        }
    }

    /// Counts the situation in which the ring change of the newest topology begins to copy.
    pub fn probe_copying(&mut self, world: &WorldView) {
        let record = world.topology.record();
        let Some((Stage::Copying, next)) = &record.change else { return };
        self.hit(Probe::UnequalAtCopying, u64::from(stale_replica(world, |_| true).is_some()));
        self.hit(Probe::SeveralLeave, u64::from(next.len() + 1 < record.members.len()));
    }

    /// Counts the voters that the newest topology has swapped out to spread the voters over the
    /// zones. The `leader` has committed it.
    pub fn probe_voter_swap(&mut self, world: &WorldView, leader: NodeId, before: &Topology) {
        let old = &before.record().voters;
        let new = &world.topology.record().voters;
        let is_appointment = world.topology.epoch() != before.epoch().next();
        if is_appointment || old.len() != new.len() {
            return;
        }

        let members = world.ring_members();
        let old_voters = || members.iter().filter(|member| old.contains(&member.id));
        let seats =
            |member: &Member| old_voters().filter(|voter| voter.zone == member.zone).count();
        let newcomers =
            members.iter().filter(|member| new.contains(&member.id) && !old.contains(&member.id));
        let Some(fewest_seats) = newcomers.map(seats).min() else { return };
        for voter in old_voters() {
            if !new.contains(&voter.id) && seats(voter) > fewest_seats + 1 {
                self.hit(Probe::VoterSwapped, 1);
                self.hit(Probe::LeaderSwapped, u64::from(voter.id == leader));
            }
        }
    }

    /// Counts a node that has confirmed the fence of a stage, and then stopped answering.
    pub fn probe_silence(&mut self, world: &WorldView, leader: NodeId, node: NodeId) {
        let probe = match world.topology.stage() {
            Some(Stage::Copying) => Probe::SilentAtCopying,
            Some(Stage::Retiring) => Probe::SilentAtRetiring,
            _ => return,
        };
        let Some(traffic) = self.change_traffic.get(&leader) else { return };
        if traffic.has_stalled(world, node) {
            self.probes.insert(probe, 1);
        }
    }

    /// Counts the situation that a successful read has found.
    pub fn probe_read(&mut self, answer: &ClientAnswer) {
        self.hit(Probe::ThreeVersions, u64::from(answer.versions_seen > 2));
        if answer.versions_seen > 1 && answer.level == Level::Quorum {
            let sets: Vec<_> =
                self.moves.write_sets(answer.planned.epoch, answer.key.token()).collect();
            let is_moving = matches!(&sets[..], [old, new] if old != new);
            self.hit(Probe::UnequalWhileMoving, u64::from(is_moving));
        }
    }

    /// Counts a trap that has sprung.
    pub fn probe_trap(&mut self, trap: &Trap) {
        let is_at_sync = trap.event == TrapEvent::DiskSync;
        match trap.effect {
            TrapEffect::Kill { .. } if is_at_sync => self.hit(Probe::CrashBeforeSync, 1),
            TrapEffect::Lose if !is_at_sync => self.hit(Probe::ChosenMessageLost, 1),
            _ => {}
        }
    }
}

/// Returns the situation of a forced removal that begins now, if another removal is under way on
/// a ring with fewer than three replicas.
pub(crate) fn forced_removal_probe(world: &WorldView) -> Option<Probe> {
    let record = world.topology.record();
    let (stage, next) = record.change.as_ref()?;
    let is_removal = next.len() < record.members.len() && record.dead.is_empty();
    if !is_removal || usize::from(record.replicas).min(next.len()) >= 3 {
        return None;
    }
    Some(match stage {
        Stage::Fencing => Probe::ForcedAtFencing,
        Stage::Copying => Probe::ForcedAtCopying,
        Stage::ReadBoth => Probe::ForcedAtReading,
        Stage::Retiring => Probe::ForcedAtRetiring,
    })
}

/// Returns true if there are other zones, and the other nodes of the zone of `node` are all down.
fn is_last_of_zone(world: &WorldView, node: NodeId) -> bool {
    let members = world.ring_members();
    let Some(own) = members.iter().find(|member| member.id == node) else { return false };
    let zone: Vec<_> = members.iter().filter(|member| member.zone == own.zone).collect();
    (2..members.len()).contains(&zone.len())
        && zone.iter().all(|member| member.id == node || world.hosts.process(member.id).is_none())
}
