//! Ring changes and repairs: everything that moves data between replicas, as polled state machines
//! without I/O.
//!
//! A [`RingChange`] runs one of three machines:
//!
//! - `rebalance` adds or removes nodes, clears the data, or replaces voters.
//! - `rejoin` brings a node up to date that was away, or has lost data.
//! - `repair` runs anti-entropy, and raises [floors](super#terms) so that tombstones can be purged.
//!
//! The *driver* is the code that runs the change on the leader. It calls [`RingChange::poll`] and
//! carries out each [`ChangeStep`] until the change is done. It passes replies to
//! [`RingChange::on_reply`], and calls [`RingChange::on_time`] so that requests are resent.
//!
//! # Terms
//! - **Phase**: one step of a machine, such as fence, stream or sync. The module of each machine
//!   opens with a diagram. A machine decides only which phase comes next and how to handle a silent
//!   node; the module `run` sends the requests.
//! - **[Stage]**: one of the four topologies through which a join or a removal passes. Each stage
//!   has its own phases.
//! - **[Fence](super#terms)**: the phase in which nodes adopt the change's topology. If a node
//!   restarts, the work is repeated from the last fence.
//! - **Stream**: a copy of ranges from a *donor* to a *receiver*, page by page. Streams merge by
//!   version, so they race harmlessly with writes and can be restarted at any time.
//! - **Silent**: a node that has let a request time out, or has refused it.
//!
//! Caveats: the driver must run one change at a time. Requests are resent indefinitely, but a
//! silent node delays a phase only for [`SILENCE_TIMEOUT`], unless no majority remains without it.
//!
//! Tests: the golden scripts in `scripts/` show each machine step by step, on fake replicas; start
//! with `scripts/join`. `tests/integration/cluster/ring_change.rs` runs all machines on real
//! replicas, with reordered messages and in some tests with lost and duplicated ones.
//! `repair/tests.rs` covers range splitting.

mod rebalance;
mod rejoin;
mod repair;
mod run;
mod stream;
mod stream_queue;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::rebalance::Rebalance;
use self::rejoin::{Rejoin, RejoinKind};
use self::repair::Repair;
pub use self::run::RESEND_AFTER;
use self::run::{ChangePhase, ChangeRun};
use super::message::{Refusal, Reply, Request};
use crate::ring::Member;
use crate::ring::topology::{Stage, Topology};
use crate::types::{Duration, Limits, NodeId, Time, Version};

/// A change that a leader can run.
#[derive(Clone, Debug)]
pub enum Change {
    /// A node joins the ring. Its id must be the topology's `next_node`.
    Add(Member),
    /// A node hands over its data and leaves the ring.
    Remove(NodeId),
    /// Permanently failed nodes leave the ring together. The survivors re-replicate the data.
    ForceRemove(BTreeSet<NodeId>),
    /// All replicas drop every entry at or below this version (`clear --data`). If a node reports a
    /// newer version at the fence, that version is used instead.
    Clear(Version),
    /// A node whose ranges moved while it was down hands its remaining data to the new owners, then
    /// discards it.
    HandOff(NodeId),
    /// A node that lost data merges its ranges from the other replicas, and then answers reads
    /// again. No client request may be in progress; otherwise see [`RingChange::restore_online`].
    ///
    /// If too few replicas are healthy, the node merges from all of them. Writes that no replica
    /// has kept are lost ([`TransferStats::possible_loss`]).
    Restore(NodeId),
    /// Synchronizes the reachable replicas. If all members are healthy, it also raises the floors
    /// of the ranges with tombstones, so that those tombstones can be purged.
    Repair,
}

/// The driver's next action.
#[derive(Debug)]
pub enum ChangeStep {
    /// Commit this topology, then call [`RingChange::on_published`].
    Publish(Arc<Topology>),
    /// Send `request` to the node `to`. Pass its answer, with `id`, to [`RingChange::on_reply`].
    Send { to: NodeId, id: u64, request: Request },
    /// Wait for a reply, or until [`RingChange::wake_at`].
    Wait,
    /// The change has ended.
    Done(ChangeOutcome),
}

/// The result of a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangeOutcome {
    /// The change has taken effect.
    Complete(TransferStats),
    /// The change was rolled back, because it needed the unresponsive node `silent`.
    Aborted { silent: NodeId },
}

/// The data that a change moved, counted on arrival.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransferStats {
    /// The data moved, by (donor, receiver).
    pub pairs: BTreeMap<(NodeId, NodeId), PairStats>,
    /// The nodes that a repair or a clear left out because they did not answer.
    pub left_out: BTreeSet<NodeId>,
    /// The old replicas that a join or a removal would have copied from, had they answered.
    pub copied_without: BTreeSet<NodeId>,
    /// The counters of a repair.
    pub compared: RepairStats,
    /// True if a restore found too few healthy replicas to rule out the loss of acknowledged
    /// writes.
    pub possible_loss: bool,
}

impl TransferStats {
    /// Adds the data moved under an earlier leader. [`RingChange::resume`] never counts a key
    /// twice.
    pub fn add_earlier(&mut self, earlier: TransferStats) {
        for (pair, moved) in earlier.pairs {
            self.add(pair, moved);
        }
        self.copied_without.extend(earlier.copied_without);
        self.possible_loss |= earlier.possible_loss;
    }

    fn add(&mut self, pair: (NodeId, NodeId), moved: PairStats) {
        let sum = self.pairs.entry(pair).or_default();
        sum.keys += moved.keys;
        sum.bytes += moved.bytes;
    }
}

/// The counters of a repair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairStats {
    /// Groups of ranges that have the same owners.
    pub groups: u64,
    /// Digests requested from owners.
    pub digests: u64,
    /// Tombstones that every owner has synced, and may now drop.
    pub tombstones: u64,
    /// Values that a replica dropped because they were deleted while it was away.
    pub dropped: u64,
}

/// The data that one donor sent to one receiver.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PairStats {
    /// Distinct keys with a value. A repair counts the entries that the receiver lacked, tombstones
    /// included.
    pub keys: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
}

/// The time without a reply after which a node counts as silent. It is long, because requests queue
/// for seconds at an overloaded node, and an overloaded cluster must be able to grow.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);
/// Replaces [`SILENCE_TIMEOUT`] for a node that is believed dead. The node may be back already, so
/// this is long enough to send it a request five times.
pub const DEAD_NODE_TIMEOUT: Duration = Duration::from_millis(500);

/// A change in progress. The driver polls it, and feeds it replies and time.
#[derive(Debug)]
pub struct RingChange {
    run: ChangeRun,
    machine: ChangeMachine,
}

#[derive(Debug)]
enum ChangeMachine {
    Rebalance(Rebalance),
    Rejoin(Rejoin),
    Repair(Repair),
}

impl RingChange {
    /// Starts `change` on `topology`, which must have no change in progress.
    pub fn new(topology: Arc<Topology>, change: Change, now: Time) -> RingChange {
        assert!(topology.stage().is_none(), "one change at a time");
        // A join or a removal fills in the topology of its first stage, and publishes it below.
        // The other changes keep the ring as it is, and return early.
        let mut record = topology.next_record();
        match change {
            Change::Add(member) => {
                assert_eq!(member.id, record.next_node, "node numbers are never reused");
                record.next_node = NodeId(member.id.0 + 1);
                let mut members = record.members.clone();
                members.push(member);
                record.change = Some((Stage::Fencing, members));
            }
            Change::Remove(leaver) => {
                let mut members = topology.record().members.clone();
                members.retain(|member| member.id != leaver);
                record.change = Some((Stage::Fencing, members));
            }
            Change::ForceRemove(dead) => {
                let mut members = topology.record().members.clone();
                members.retain(|member| !dead.contains(&member.id));
                record.change = Some((Stage::Fencing, members));
                record.dead = dead.into_iter().collect();
            }
            Change::Clear(before) => {
                return Rebalance::clearing(before).start_at_fence(topology, now);
            }
            Change::HandOff(node) => {
                return Rejoin::new(node, RejoinKind::HandOff).start(topology, now);
            }
            Change::Restore(node) => {
                return Rejoin::new(node, RejoinKind::OfflineRestore).start(topology, now);
            }
            Change::Repair => return RingChange::repair_before(topology, Time::NEVER, now),
        }
        Rebalance::default().start(Arc::new(Topology::new(record)), now)
    }

    /// Continues the change that is in progress in `topology`, after a crash of the leader or of
    /// the whole process.
    pub fn resume(topology: Arc<Topology>, now: Time) -> RingChange {
        assert!(topology.stage().is_some(), "there is a change to resume");
        Rebalance::resumed().start(topology, now)
    }

    /// Starts a change that updates the voters and leaves the ring as it is.
    pub(crate) fn replace_voters(topology: Arc<Topology>, now: Time) -> RingChange {
        Rebalance::default().start_at_fence(topology, now)
    }

    /// Starts a [`Change::Restore`] in a cluster that serves clients. It publishes the same ring
    /// under the next epoch.
    ///
    /// If too few replicas are healthy, a silent replica may have the only copy of a write, so the
    /// change aborts. `node` then stays recovering, and the driver tries again later.
    pub(crate) fn restore_online(topology: Arc<Topology>, node: NodeId, now: Time) -> RingChange {
        Rejoin::new(node, RejoinKind::OnlineRestore).start(topology, now)
    }

    /// Starts a [`Change::Repair`] that raises no floor above `max_floor`. All writes with an
    /// earlier timestamp must have ended.
    pub(crate) fn repair_before(topology: Arc<Topology>, max_floor: Time, now: Time) -> RingChange {
        Repair::new(max_floor).start(topology, now)
    }

    /// Raises the floors of all ranges to `floor` without comparing the replicas. All owners must
    /// hold every earlier write.
    pub fn collect_garbage(topology: Arc<Topology>, floor: Time, now: Time) -> RingChange {
        Repair::without_comparison(floor).start(topology, now)
    }

    /// Sets how much is compared and streamed at once.
    pub fn set_limits(&mut self, limits: Limits) {
        self.run.limits = limits;
    }

    /// Advances the clock. The timeouts of requests sent from now on start at `now`.
    pub(crate) fn set_time(&mut self, now: Time) {
        self.run.now = self.run.now.max(now);
    }

    /// Returns the driver's next action.
    pub fn poll(&mut self) -> ChangeStep {
        let run = &mut self.run;
        loop {
            if let Some(step) = run.poll() {
                return step;
            }
            if !run.is_phase_complete() {
                return ChangeStep::Wait;
            }

            let has_advanced = match &mut self.machine {
                ChangeMachine::Rebalance(rebalance) => rebalance.advance(run),
                ChangeMachine::Rejoin(rejoin) => rejoin.advance(run),
                ChangeMachine::Repair(repair) => {
                    repair.advance(run);
                    true
                }
            };
            if !has_advanced {
                return ChangeStep::Wait;
            }
        }
    }

    /// Reports that the topology of the last [`ChangeStep::Publish`] is now the leader's.
    pub fn on_published(&mut self) {
        if self.run.phase != ChangePhase::Publishing {
            return;
        }
        match self.machine {
            // A restore fences only the nodes of its first fence, so it does not wait for other
            // nodes that are down. The other nodes learn the topology through gossip.
            ChangeMachine::Rejoin(_) => self.run.fence_again(),
            _ => self.run.fence_all(),
        }
    }

    /// Returns true if request `id` went to `node` and has no answer yet.
    pub fn awaits(&self, node: NodeId, id: u64) -> bool {
        self.run.inflight.get(&id).is_some_and(|sent| sent.to == node)
    }

    /// Reports that `node` has restarted since its previous answer.
    ///
    /// The restart may have lost whatever the node had received or confirmed, so the work is
    /// repeated from the last fence.
    pub(crate) fn on_restart(&mut self, node: NodeId) {
        match &mut self.machine {
            ChangeMachine::Rebalance(_) => {}
            ChangeMachine::Rejoin(rejoin) => rejoin.on_restart(node),
            ChangeMachine::Repair(repair) => repair.on_restart(),
        }
        self.run.silent.remove(&node);
        self.run.fence_again();
    }

    /// Handles the reply to request `id`. Late and repeated replies are harmless.
    pub fn on_reply(&mut self, from: NodeId, id: u64, answer: Result<Reply, Refusal>) {
        if !self.awaits(from, id) {
            return;
        }

        let run = &mut self.run;
        if let Err(refusal) = &answer
            && !matches!(refusal, Refusal::Behind { .. })
        {
            if matches!(refusal, Refusal::Recovering) {
                run.recovering.insert(from);
            }
            // The node cannot serve the request, so it counts as silent. It may be able to after a
            // restart, so the request stays in flight and is resent.
            self.on_silence(from);
            return;
        }

        let Some(mut sent) = run.inflight.remove(&id) else { return };
        run.pace.on_answer(run.now, from, run.now.since(sent.first_sent));
        let Ok(reply) = answer else {
            // The node's topology is outdated. With this flag, `run` sends it a fence in place of
            // the request.
            sent.is_behind = true;
            run.send_again(sent);
            return;
        };
        run.on_progress(from);

        // The node has answered that fence, so it has the topology now. Send the request itself.
        if sent.is_behind {
            run.on_fenced(from, reply);
            sent.is_behind = false;
            run.send_again(sent);
            return;
        }

        // A handover skips silent nodes, and may probe them with a fence. If one answers, it is
        // back but has missed its streams, so repeat the handover.
        if let (Reply::Fenced { .. }, ChangeMachine::Rebalance(rebalance)) = (&reply, &self.machine)
            && rebalance.handover(run).is_some()
        {
            run.fence_all();
            return;
        }

        if let Some(stream) = sent.stream {
            run.on_stream_reply(stream, &sent.request, reply);
            return;
        }

        match (reply, &mut self.machine) {
            (Reply::Digests { digests, .. }, ChangeMachine::Rebalance(rebalance)) => {
                rebalance.on_digests(run, from, &sent.request, digests);
            }
            (Reply::Digests { digests, now }, ChangeMachine::Repair(repair)) => {
                repair.on_digests(from, &sent.request, digests, now);
            }
            // This ignores all replies but those to a fence, since the others only acknowledge.
            (reply, _) => run.on_fenced(from, reply),
        }
    }

    /// Records the latency of a client request to `node`. Streams [slow down](super::pacing) when
    /// clients are waiting.
    pub(crate) fn on_client_answer(&mut self, now: Time, node: NodeId, took: Duration) {
        self.run.pace.on_client_answer(now, node, took);
    }

    /// Returns the latest time at which [`RingChange::on_time`] must be called.
    pub fn wake_at(&self) -> Time {
        self.run.wake_at()
    }

    /// Resends unanswered requests, and returns the nodes that have timed out. The change then
    /// continues without them, aborts, or keeps waiting for them.
    ///
    /// A node times out after [`SILENCE_TIMEOUT`] if the driver believes that it `is_up`, and
    /// otherwise after [`DEAD_NODE_TIMEOUT`].
    pub fn on_time(&mut self, now: Time, is_up: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        let timed_out = self.run.on_time(now, is_up);
        for &node in &timed_out {
            self.on_silence(node);
            if let ChangeMachine::Rebalance(rebalance) = &self.machine {
                rebalance.probe_silent_nodes(&mut self.run);
            }
        }
        timed_out
    }

    /// Handles a node that has timed out, or refused a request.
    fn on_silence(&mut self, node: NodeId) {
        let run = &mut self.run;
        let is_new = run.silent.insert(node);
        // During a fence, the machine decides later, once every node has replied or is silent.
        if matches!(run.phase, ChangePhase::Fence | ChangePhase::Over(_)) {
            return;
        }
        match &mut self.machine {
            ChangeMachine::Rebalance(rebalance) => rebalance.on_silence(run, node, is_new),
            ChangeMachine::Rejoin(rejoin) => rejoin.on_silence(run, node, is_new),
            ChangeMachine::Repair(repair) => repair.on_silence(run, node),
        }
    }

    /// Stops relying on `nodes`, which the operator has stopped permanently. Does nothing unless a
    /// join or a removal is in one of its stages.
    pub(crate) fn give_up_on(&mut self, nodes: &BTreeSet<NodeId>) {
        let run = &mut self.run;
        if run.topology.stage().is_none() || nodes.is_subset(&run.given_up) {
            return;
        }
        run.given_up.extend(nodes);
        run.silent.extend(nodes);

        // Repeat the stage, whose work may have relied on these nodes. A stage that is not
        // committed yet begins with a fence anyway.
        if !matches!(run.phase, ChangePhase::Publish | ChangePhase::Publishing) {
            run.fence_all();
        }
    }

    /// Returns the nodes that the change has [given up on](RingChange::give_up_on).
    pub fn given_up(&self) -> &BTreeSet<NodeId> {
        &self.run.given_up
    }

    /// Returns what has moved so far.
    pub fn moved(&self) -> &TransferStats {
        &self.run.moved
    }

    /// Returns the topology that the change published last, or is about to publish.
    pub fn topology(&self) -> &Arc<Topology> {
        &self.run.topology
    }

    /// Returns the stage of that topology: `None` before the first stage and after the last.
    pub fn stage(&self) -> Option<Stage> {
        self.run.topology.stage()
    }

    /// Returns the progress, from 0 to 100. Streams take most of the time, so they take most of the
    /// scale.
    pub fn percent(&self) -> u8 {
        let phase = &self.run.phase;
        if matches!(phase, ChangePhase::Over(_)) {
            return 100;
        }

        // Each stage has a fixed share. Only streaming, which takes longest, advances within it.
        let streamed = |from: usize, to: usize| {
            from + (to - from) * self.run.finished_streams / self.run.streams.len().max(1)
        };
        let percent = match self.stage() {
            Some(Stage::Fencing) => 5,
            Some(Stage::Copying) => match phase {
                ChangePhase::Stream | ChangePhase::Sync => streamed(10, 70),
                _ => 10,
            },
            Some(Stage::ReadBoth) => 75,
            Some(Stage::Retiring) => match phase {
                ChangePhase::Stream | ChangePhase::Sync | ChangePhase::Finish => streamed(80, 95),
                _ => 80,
            },
            // A repair, a rejoin and a clear have no stages. A join or a removal ends here too.
            None => match phase {
                ChangePhase::Fence | ChangePhase::Digest | ChangePhase::Promise
                    if self.is_repair() =>
                {
                    10
                }
                ChangePhase::Stream => streamed(10, 90),
                _ => 95,
            },
        };
        u8::try_from(percent).unwrap_or(100)
    }

    /// Returns true if the ring is final: once its topology is committed, the change only has to
    /// announce it.
    pub(crate) fn only_announces(&self) -> bool {
        self.stage().is_none()
            && matches!(&self.machine, ChangeMachine::Rebalance(machine) if !machine.has_to_clear())
    }

    /// Returns true if this is a [`Change::Repair`].
    pub(crate) fn is_repair(&self) -> bool {
        matches!(self.machine, ChangeMachine::Repair(_))
    }

    /// Returns the silent nodes that block the change. The set is empty as long as the change also
    /// awaits a node that is not silent.
    pub fn waits_for(&self) -> BTreeSet<NodeId> {
        let pending: BTreeSet<NodeId> = self.run.inflight.values().map(|sent| sent.to).collect();
        if !pending.is_subset(&self.run.silent) {
            return BTreeSet::new();
        }
        &pending - &self.run.given_up
    }
}

#[cfg(test)]
mod tests;
