//! Rebalancing: moves the cluster from one ring to the next, while it keeps serving reads and
//! writes.
//!
//! Only the token ranges whose replica set differs between the two rings move.
//! [`Ring::diff`](crate::Ring::diff) computes them, and [`Topology::moves`] holds the result. On a
//! join, the new node copies each range that it gains from the replica that it displaces, which
//! later discards the range. All other data stays where it is.
//!
//! A range's *old owners* are its replicas in the old ring, and its *new owners* those in the new
//! ring. A *gainer* is only a new owner, and a *loser* only an old one. The [parent module](super)
//! defines phase, stream, donor and receiver.
//!
//! Nodes cannot all switch rings at the same instant, so the leader takes them through four stages:
//!
//! ```text
//! old ring --> Fencing --> Copying --> ReadBoth --> Retiring --> new ring
//!    ^            |           |
//!    +------------+-----------+  abort: a required node is silent (it has timed out or refused)
//! ```
//!
//! | stage | writes go to | reads ask | purpose |
//! |---|---|---|---|
//! | Fencing | old and new owners | old | no more writes can bypass the new owners |
//! | Copying | old and new | old | the new owners receive the existing data, and fsync it |
//! | ReadBoth | old and new | old and new | no more reads can rely on the old owners alone |
//! | Retiring | new | new | the old owners push what the new ones lack, then discard the range |
//!
//! Each stage is a topology with the next *epoch*, or version number. The leader first *publishes*
//! it, which commits it through Raft. It then *fences* the nodes: each persists the topology, and
//! from then on refuses requests from older epochs. Once a majority of both the old and the new
//! owners of every moving range is fenced, an outdated coordinator cannot reach a quorum, and the
//! stage's work can begin. [`Rebalance::advance`] lists every transition. If the leader crashes,
//! its successor resumes from the committed stage.
//!
//! # Special cases
//! - **A removal** aborts if the leaving node falls silent before ReadBoth, because it may hold the
//!   only copy of a write at level ONE. It also aborts if none of the remaining nodes can vote.
//! - **An abort** leaves the gainers with copies that they do not own. If an old owner has lost
//!   data, those may be the only ones, so the gainers first *hand back* what the old owners lack.
//!   A joiner then stops, and a member hands its copies off like any other foreign data.
//! - **The last node** may leave only if it holds no value, which is checked after the Retiring
//!   fence. This is the only abort after ReadBoth. It is safe because the new ring is empty, so no
//!   read can have relied on a new owner.
//! - **A forced removal** takes dead nodes out of the ring. They may be most of a range's old
//!   owners, so a fence needs a majority of the new owners only. Every new owner merges from all
//!   surviving old owners, so that every quorum holds the newest surviving version. The removal
//!   aborts if a silent survivor may have the last copy of a quorum write.
//! - **A stuck change** waits for nodes that are down: it has reached ReadBoth and lacks a majority
//!   of some range, or its [handover] needs them. It waits until they return, or the operator asks
//!   to remove them by force. The change then *gives up* on those nodes, and requires all other
//!   owners instead of a majority. The forced removal runs afterwards, as a separate change. The
//!   decision is not persisted, so a new leader must be told again.
//! - **Clearing the data** (`clear --data`) **and replacing voters** have no stages: fence, publish
//!   one topology, and fence again.

mod handover;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::handover::{Direction, awaited_node, handovers};
use super::run::{ChangePhase, ChangeRun, fence_request};
use super::stream::{StreamKind, StreamPlan};
use super::{ChangeMachine, RingChange};
use crate::protocol::message::Request;
use crate::ring::RangeMove;
use crate::ring::topology::{Stage, Topology, TopologyRecord};
use crate::types::{Level, NodeId, RangeDigest, Replicas, Time, TokenRange, Version};

/// The state of a rebalance. The current stage and phase, and the requests in flight, are in
/// [`ChangeRun`].
#[derive(Debug, Default)]
pub struct Rebalance {
    /// True once this leader has started to copy, or an earlier leader may have. Keys can then
    /// arrive a second time, and must not be counted twice.
    has_copied: bool,
    /// The silent node that caused an abort.
    aborted_by: Option<NodeId>,
    clear: Clear,
    /// The digests that old and new owners have sent since the fence of [`Stage::Retiring`].
    digests: BTreeMap<NodeId, BTreeMap<TokenRange, RangeDigest>>,
}

/// The progress of `clear --data`.
#[derive(Clone, Copy, Debug, Default)]
enum Clear {
    /// The change is not a clear, or the clear has aborted.
    #[default]
    None,
    /// After the fence, a topology is to be published that deletes at least up to `before`.
    Due { before: Version },
    /// That topology is published.
    Published,
}

impl Rebalance {
    /// Returns the machine for a change that an earlier leader has begun.
    pub fn resumed() -> Rebalance {
        Rebalance { has_copied: true, ..Rebalance::default() }
    }

    /// Creates a machine that clears at least the entries up to `before`.
    pub fn clearing(before: Version) -> Rebalance {
        Rebalance { clear: Clear::Due { before }, ..Rebalance::default() }
    }

    /// Returns true for a clear that has not published its topology yet.
    pub fn has_to_clear(&self) -> bool {
        matches!(self.clear, Clear::Due { .. })
    }

    /// Starts by fencing all nodes with `topology`, which is committed.
    pub fn start_at_fence(self, topology: Arc<Topology>, now: Time) -> RingChange {
        let mut change = self.start(topology, now);
        change.run.fence_all();
        change
    }

    /// Starts by publishing `topology`.
    pub fn start(self, topology: Arc<Topology>, now: Time) -> RingChange {
        RingChange { run: ChangeRun::new(topology, now), machine: ChangeMachine::Rebalance(self) }
    }

    /// Starts the next phase once the current one is complete. Returns false if the change has to
    /// wait.
    pub fn advance(&mut self, run: &mut ChangeRun) -> bool {
        let stage = run.topology.stage();
        if self.is_handing_back(run) {
            return advance_hand_back(run);
        }
        let is_retiring = stage == Some(Stage::Retiring) && run.phase == ChangePhase::Fence;
        if is_retiring && awaited_node(run, Direction::Forward).is_some() {
            return false;
        }
        if run.phase == ChangePhase::Fence
            && let Some(node) = missing_at_fence(run)
        {
            // From ReadBoth on, the change only goes forward, so it has to wait for the node.
            if !can_abort(run) {
                return false;
            }
            self.abort(run, node);
            return true;
        }
        if let Some(node) = remaining_node_without_vote(run) {
            self.abort(run, node);
            return true;
        }

        match (stage, &run.phase) {
            (Some(Stage::Fencing), ChangePhase::Fence) => publish_stage(run, Stage::Copying),
            (Some(Stage::Copying), ChangePhase::Fence) => self.start_copying(run),
            // The receivers fsync, because the copies must be durable before a read relies on them.
            (Some(Stage::Copying), ChangePhase::Stream) => run.sync(BTreeMap::new()),
            (Some(Stage::Copying), ChangePhase::Sync) => publish_stage(run, Stage::ReadBoth),
            (Some(Stage::ReadBoth), ChangePhase::Fence) => publish_stage(run, Stage::Retiring),
            (Some(Stage::Retiring), ChangePhase::Fence) => self.start_retiring(run),
            (Some(Stage::Retiring), ChangePhase::Digest) => self.push_differences(run),
            (Some(Stage::Retiring), ChangePhase::Stream) => self.sync_new_owners(run),
            // Only now, after the new owners' fsync, is it safe to delete the old copies.
            (Some(Stage::Retiring), ChangePhase::Sync) => discard_lost_ranges(run),
            (Some(Stage::Retiring), ChangePhase::Finish) => publish_new_ring(run),
            // No stage: the new ring or an abort is published, or this change has no stages.
            (None, ChangePhase::Fence) => match self.clear {
                Clear::Due { before } => self.publish_clear(run, before),
                Clear::None | Clear::Published => self.finish(run),
            },
            _ => return false,
        }
        true
    }

    /// Handles a silent node: aborts, switches donors, skips the node, or waits. `is_new` is false
    /// if the node was silent already.
    pub fn on_silence(&mut self, run: &mut ChangeRun, node: NodeId, is_new: bool) {
        let is_receiver = run.unfinished_streams().any(|stream| stream.receiver == node);
        let is_donor = run.unfinished_streams().any(|stream| stream.donor == node);
        // A handover cannot abort. It skips the node if it can, and otherwise waits.
        if let Some(direction) = self.handover(run) {
            if awaited_node(run, direction).is_none() {
                run.leave_out(node);
            }
            return;
        }

        match (run.topology.stage(), &run.phase) {
            // The copy cannot do without a receiver or the leaving node.
            (Some(Stage::Copying), ChangePhase::Stream)
                if is_receiver || is_required_leaver(run, node) =>
            {
                self.abort(run, node)
            }
            // Plan the copy again, with other donors.
            (Some(Stage::Copying), ChangePhase::Stream) if is_donor && is_new => {
                self.start_copying(run)
            }
            (Some(Stage::Copying), ChangePhase::Sync) => self.abort(run, node),
            // A node that misses its discard hands the ranges off when it returns.
            (_, ChangePhase::Finish) => run.leave_out(node),
            _ => {}
        }
    }

    /// Returns the direction of the [handover] whose ranges are being compared, pushed or fsynced.
    pub fn handover(&self, run: &ChangeRun) -> Option<Direction> {
        let is_transferring = match run.phase {
            ChangePhase::Digest => !is_last_node_leaving(run),
            ChangePhase::Stream | ChangePhase::Sync => true,
            _ => false,
        };
        if !is_transferring {
            None
        } else if self.is_handing_back(run) {
            Some(Direction::Back)
        } else if run.topology.stage() == Some(Stage::Retiring) {
            Some(Direction::Forward)
        } else {
            None
        }
    }

    /// Fences the skipped nodes again if a handover has to wait. One of them may have recovered,
    /// whereas the node that the change is waiting for may never return.
    pub fn probe_silent_nodes(&self, run: &mut ChangeRun) {
        let Some(direction) = self.handover(run) else { return };
        if awaited_node(run, direction).is_none() {
            return;
        }

        // A silent node with a request in flight needs no probe, because that request is resent.
        let left_out: Vec<NodeId> = run
            .silent_targets()
            .filter(|&node| run.inflight.values().all(|sent| sent.to != node))
            .collect();
        for node in left_out {
            run.send(node, fence_request(&run.topology), None);
        }
    }
}

/// [`Stage::Copying`]: the gainers receive their ranges.
impl Rebalance {
    fn start_copying(&mut self, run: &mut ChangeRun) {
        match self.plan_copies(run) {
            Ok(plan) => {
                run.moved.copied_without.extend(skipped_donors(run));
                run.stream(plan);
            }
            Err(node) => self.abort(run, node),
        }
        self.has_copied = true;
    }

    /// Plans the streams of [`Stage::Copying`]. An error names a silent node that is needed.
    fn plan_copies(&self, run: &ChangeRun) -> Result<StreamPlan, NodeId> {
        let mut plan = StreamPlan::default();
        for moved in run.topology.moves() {
            let gainers = moved.new.without(&moved.old);
            let losers = losers(moved);
            if let Some(survivor) = needed_survivor(run, &moved.old) {
                return Err(survivor);
            }

            // The first gainer replaces the first loser, and so on, while there are losers left.
            for (index, &gainer) in gainers.as_slice().iter().enumerate() {
                if run.silent.contains(&gainer) {
                    return Err(gainer);
                }
                let replaced = losers.as_slice().get(index);
                let donors = choose_donors(run, &moved.old, replaced)?;
                for &donor in &donors {
                    let kind = self.copy_kind(run, donor, donors.len());
                    plan.add(kind, &[donor], &[gainer], moved.range);
                }
            }

            if is_forced(run) {
                // A write may now be on a single survivor, which a new quorum could miss. So the
                // survivors push to each other.
                let survivors = moved.old.without(&losers);
                plan.add(StreamKind::Push, survivors.as_slice(), survivors.as_slice(), moved.range);
                // Without survivors, only foreign data can be left, such as that of an heir.
                if survivors.is_empty() {
                    let holders: Vec<NodeId> = run.with_foreign_data.iter().copied().collect();
                    plan.add(StreamKind::Push, &holders, moved.new.as_slice(), moved.range);
                }
            } else if gainers.is_empty() {
                // Nobody replaces the owners that lose this range, so they push to those that keep
                // it.
                plan.add(StreamKind::Push, losers.as_slice(), moved.new.as_slice(), moved.range);
            }
        }
        plan_foreign_data(run, &mut plan)?;
        Ok(plan)
    }

    /// Chooses how a gainer copies from `donor`, which is one of its `donor_count` donors.
    fn copy_kind(&self, run: &ChangeRun, donor: NodeId, donor_count: usize) -> StreamKind {
        if is_forced(run) && run.recovering.contains(&donor) {
            // A forced removal needs every survivor, but one that has lost data refuses to send
            // pages of values. `Push` asks only for pages of versions, and then for single entries.
            StreamKind::Push
        } else if donor_count > 1 || self.has_copied {
            // A key may arrive twice. `Merge` is like `Copy`, but counts it once in the statistics.
            StreamKind::Merge
        } else {
            StreamKind::Copy
        }
    }
}

/// [`Stage::Retiring`]: the final *handover* from the losers to the new owners. Its phases are:
///
/// 1. `Digest`, after a large copy only: both sides send a checksum of each range.
/// 2. `Stream`: unless those match, each loser lists its keys and pushes what a new owner lacks.
/// 3. `Sync`: the new owners fsync.
///
/// The losers then discard their ranges. The last node of a ring has nobody to hand over to, and
/// its digest decides whether it may leave.
impl Rebalance {
    fn start_retiring(&mut self, run: &mut ChangeRun) {
        // The stage is repeated when a node restarts, and the restart may have invalidated that
        // node's digests.
        self.digests.clear();

        let record = run.topology.record();
        let copied_keys: u64 = run.moved.pairs.values().map(|pair| pair.keys).sum();
        if is_last_node_leaving(run) {
            // Ask whether the node holds any value, for `on_digests` to decide. No write can
            // succeed after the fence, so this digest is final.
            let request =
                Request::Digest { epoch: record.epoch, groups: vec![Arc::from([TokenRange::ALL])] };
            let requests: Vec<_> =
                record.members.iter().map(|member| (member.id, request.clone())).collect();
            run.enter(ChangePhase::Digest, requests);
        } else if copied_keys > run.limits.page_keys as u64 {
            // The keys fill more than one page, and listing them all can cost more than the copy
            // did. So compare digests first, and list only the ranges that differ.
            request_digests(run);
        } else {
            self.push_differences(run);
        }
    }

    /// Handles the digests that `node` sent in reply to `request`.
    pub fn on_digests(
        &mut self,
        run: &mut ChangeRun,
        node: NodeId,
        request: &Request,
        digests: Vec<RangeDigest>,
    ) {
        if is_last_node_leaving(run) {
            // The last node must stay if it holds a value, or may have lost one.
            let has_value = digests.iter().any(|digest| digest.versions > digest.tombstones);
            if has_value || run.recovering.contains(&node) {
                self.abort(run, node);
            } else {
                // There is nothing to hand over. An empty plan moves on to the next phase.
                run.stream(StreamPlan::default());
            }
        } else if let Request::Digest { groups, .. } = request {
            // Each group is a single range, so there is one digest per range.
            let ranges = groups.iter().flat_map(|group| group.iter().copied());
            self.digests.entry(node).or_default().extend(ranges.zip(digests));
        }
    }

    /// Streams each range from its losers to its new owners, unless their digests match.
    ///
    /// A loser accepts no writes after the fence, and a new owner fsyncs before it sends a digest.
    /// So matching digests prove as much as a key-by-key comparison.
    fn push_differences(&self, run: &mut ChangeRun) {
        let mut plan = StreamPlan::default();
        for handover in handovers(run, Direction::Forward) {
            for &loser in handover.givers.as_slice() {
                for &keeper in handover.keepers.as_slice() {
                    if !self.digests_match(loser, keeper, handover.range) {
                        plan.add(StreamKind::Push, &[loser], &[keeper], handover.range);
                    }
                }
            }
        }
        run.stream(plan);
    }

    /// Returns true if both nodes have sent a digest of `range`, and hold the same entries in it.
    fn digests_match(&self, loser: NodeId, owner: NodeId, range: TokenRange) -> bool {
        match (self.digest(loser, range), self.digest(owner, range)) {
            (Some(old), Some(new)) => old.holds_same(new),
            _ => false,
        }
    }

    fn digest(&self, node: NodeId, range: TokenRange) -> Option<&RangeDigest> {
        self.digests.get(&node)?.get(&range)
    }

    /// Makes the receivers fsync. Nodes that only sent digests are asked too, to detect whether
    /// they have restarted since.
    fn sync_new_owners(&self, run: &mut ChangeRun) {
        let sync = Request::Sync { epoch: run.topology.epoch(), floors: Vec::new() };
        run.sync(self.digests.keys().map(|&node| (node, sync.clone())).collect());
    }
}

/// Topologies without a stage.
impl Rebalance {
    /// Ends the change after the fence of its last topology. If the voters have to change, it
    /// publishes them instead, and is called again after that fence.
    fn finish(&self, run: &mut ChangeRun) {
        if matches!(self.clear, Clear::Published) {
            // A node that missed this fence could still acknowledge a write below the cleared
            // version. Report such nodes, so that the caller treats the clear as indeterminate.
            run.moved.left_out = run.silent.clone();
        }
        if let Some(silent) = self.aborted_by {
            run.end_aborted(silent);
            return;
        }

        let record = run.topology.next_record();
        match next_voters(run, &record) {
            Some(voters) => run.publish(TopologyRecord { voters, ..record }),
            None => run.complete(),
        }
    }

    /// Publishes a clear, if every member reported its newest version at the fence.
    ///
    /// Like Cassandra's `TRUNCATE`, this needs every member: clock skew is unbounded, and a write
    /// at level ONE may exist on any single node.
    fn publish_clear(&mut self, run: &mut ChangeRun, before: Version) {
        if let Some(&silent) = run.silent.first() {
            self.clear = Clear::None;
            run.end_aborted(silent);
            return;
        }
        self.clear = Clear::Published;
        let record = run.topology.next_record();
        run.publish(TopologyRecord {
            cleared_before: record.cleared_before.max(before).max(run.newest),
            ..record
        });
    }
}

/// Aborting.
impl Rebalance {
    /// Begins the way back to the old ring, because the change cannot do without the node `silent`.
    fn abort(&mut self, run: &mut ChangeRun, silent: NodeId) {
        self.aborted_by = Some(silent);
        // An owner that has lost data becomes silent by refusing to be a donor, but it can receive.
        run.silent.retain(|node| !(run.recovering.contains(node) && run.fenced.contains(node)));
        // The hand-back depends on which owners have lost data by now, and a fence tells that.
        if run.phase != ChangePhase::Fence {
            run.fence_all();
        }
    }

    /// Returns true from the decision to abort until the old ring is published.
    fn is_handing_back(&self, run: &ChangeRun) -> bool {
        self.aborted_by.is_some() && run.topology.stage().is_some()
    }
}

/// Starts the next phase of an abort. Returns false if it has to wait.
fn advance_hand_back(run: &mut ChangeRun) -> bool {
    match run.phase {
        ChangePhase::Fence if awaited_node(run, Direction::Back).is_some() => return false,
        ChangePhase::Fence => start_hand_back(run),
        ChangePhase::Stream => run.sync(BTreeMap::new()),
        // A joiner stops when it sees this ring.
        ChangePhase::Sync => {
            let record = run.topology.next_record();
            run.publish(TopologyRecord { change: None, dead: Vec::new(), ..record });
        }
        _ => return false,
    }
    true
}

/// Has the gainers push the ranges that are at risk to the old owners. Mostly there are none.
fn start_hand_back(run: &mut ChangeRun) {
    let mut plan = StreamPlan::default();
    for handover in handovers(run, Direction::Back) {
        if handover.is_at_risk {
            let (gainers, keepers) = (handover.givers.as_slice(), handover.keepers.as_slice());
            plan.add(StreamKind::Push, gainers, keepers, handover.range);
        }
    }
    run.stream(plan);
}

/// Has a leaving node push its foreign data to the owners, because it could not hand that off
/// later. An error names a silent owner that is needed.
fn plan_foreign_data(run: &ChangeRun, plan: &mut StreamPlan) -> Result<(), NodeId> {
    let mut holders = run.with_foreign_data.iter().copied();
    let Some(leaver) = holders.find(|node| is_required_leaver(run, *node)) else { return Ok(()) };

    // A removal moves none of these ranges.
    for (range, owners) in run.topology.ranges().filter(|(_, owners)| !owners.contains(leaver)) {
        if !run.has_majority(owners) {
            return Err(owners.without(&run.responsive(owners)).as_slice()[0]);
        }
        plan.add(StreamKind::Push, &[leaver], owners.as_slice(), range);
    }
    Ok(())
}

/// Returns the silent old owners whose writes the copy would have read if they had answered. A
/// write that is on less than a majority may now be on too few of the new owners.
fn skipped_donors(run: &ChangeRun) -> Vec<NodeId> {
    let mut skipped = Vec::new();
    for moved in run.topology.moves() {
        // An owner that keeps the range keeps its writes, but a longer list of owners needs more.
        let needs_all = is_forced(run) || moved.new.len() > moved.old.len();
        let donors = if needs_all { moved.old } else { losers(moved) };
        skipped.extend(donors.without(&run.responsive(&donors)).as_slice());
    }
    skipped
}

/// Returns a silent node that the fence cannot do without.
///
/// During a stage, the fence needs the leaving node and a majority of both the old and the new
/// owners of every moving range.
///
/// A topology without a stage needs only one node, whose WAL informs the others after a restart. If
/// no node had it, a restart would forget the decision, although the caller has meanwhile deleted
/// files that the WALs still refer to.
fn missing_at_fence(run: &ChangeRun) -> Option<NodeId> {
    if run.topology.stage().is_some() {
        run.silent_targets()
            .find(|&node| is_required_leaver(run, node) || is_needed_for_majority(run, node))
    } else if run.fenced.is_empty() {
        run.silent_targets().next()
    } else {
        None
    }
}

/// Returns true if `node` is among the old or the new owners of a moving range, and those owners
/// lack a majority.
fn is_needed_for_majority(run: &ChangeRun, node: NodeId) -> bool {
    for moved in run.topology.moves() {
        if moved.new.contains(node) && !run.has_majority(&moved.new) {
            return true;
        }
        // A forced removal may have taken away most of the old owners.
        if !is_forced(run) && moved.old.contains(node) && !run.has_majority(&moved.old) {
            return true;
        }
    }
    false
}

/// Returns the node to blame for an abort if every member of the new ring has lost its election
/// state, and so may not vote. That ring could never elect a leader. Returns `None` once the change
/// can no longer abort.
fn remaining_node_without_vote(run: &ChangeRun) -> Option<NodeId> {
    let record = run.topology.record();
    let has_elections = !record.voters.is_empty();
    if !can_abort(run) || !has_elections {
        return None;
    }

    let members = record.next_members();
    if members.iter().any(|member| !run.lost_vote.contains(&member.id)) {
        return None;
    }
    members.first().map(|member| member.id)
}

/// Returns a silent node among the `old` owners that a forced removal cannot do without, because a
/// quorum write may be on none of those that respond, or those may have lost it. The new owners
/// could form a quorum without that write.
fn needed_survivor(run: &ChangeRun, old: &Replicas) -> Option<NodeId> {
    let may_lack_writes =
        |node: &&NodeId| run.silent.contains(node) || run.recovering.contains(node);
    let doubtful = old.as_slice().iter().filter(may_lack_writes).count();
    if !is_forced(run) || doubtful < Level::Quorum.need(old.len()) {
        return None;
    }
    let silent = old.without(&run.responsive(old));
    silent.as_slice().iter().copied().find(|node| !run.topology.record().dead.contains(node))
}

/// Chooses the `old` owners that a gainer copies from, so that every new quorum has all
/// acknowledged writes (MOVE-2). An error names a silent node that is needed.
///
/// The `replaced` loser is enough, because the gainer takes its place in every quorum. If that
/// loser is silent, the gainer merges from a majority of the old owners. A gainer that replaces
/// nobody merges from all that respond, which must be a majority too.
fn choose_donors(
    run: &ChangeRun,
    old: &Replicas,
    replaced: Option<&NodeId>,
) -> Result<Vec<NodeId>, NodeId> {
    let responsive = run.responsive(old);

    // After a forced removal, a single survivor may hold all that is left of a write.
    if is_forced(run) {
        return Ok(responsive.as_slice().to_vec());
    }

    if let Some(&replaced) = replaced
        && responsive.contains(replaced)
    {
        return Ok(vec![replaced]);
    }

    if !run.has_majority(old)
        && let Some(&silent) = old.without(&responsive).as_slice().first()
    {
        return Err(silent);
    }
    let count = if replaced.is_some() { Level::Quorum.need(old.len()) } else { old.len() };
    Ok(responsive.as_slice().iter().copied().take(count).collect())
}

/// Requests a digest of each moving range from its losers and its new owners.
fn request_digests(run: &mut ChangeRun) {
    let mut ranges: BTreeMap<NodeId, Vec<Arc<[TokenRange]>>> = BTreeMap::new();
    for moved in run.topology.moves() {
        let losers = run.responsive(&losers(moved));
        if losers.is_empty() {
            continue;
        }
        let owners = run.responsive(&moved.new);
        for &node in losers.as_slice().iter().chain(owners.as_slice()) {
            ranges.entry(node).or_default().push(Arc::from([moved.range]));
        }
    }

    let epoch = run.topology.epoch();
    let mut requests = Vec::new();
    for (node, ranges) in ranges {
        for groups in ranges.chunks(run.limits.digest_ranges) {
            requests.push((node, Request::Digest { epoch, groups: groups.to_vec() }));
        }
    }
    run.enter(ChangePhase::Digest, requests);
}

/// Returns true if an unforced removal empties the ring.
fn is_last_node_leaving(run: &ChangeRun) -> bool {
    run.topology.record().next_members().is_empty() && !is_forced(run)
}

/// Tells each loser to delete the ranges that it has handed over.
fn discard_lost_ranges(run: &mut ChangeRun) {
    let mut lost: BTreeMap<NodeId, Vec<TokenRange>> = BTreeMap::new();
    for handover in handovers(run, Direction::Forward) {
        for &loser in handover.givers.as_slice() {
            lost.entry(loser).or_default().push(handover.range);
        }
    }
    run.discard(lost);
}

fn publish_stage(run: &mut ChangeRun, stage: Stage) {
    let record = run.topology.next_record();
    run.publish(TopologyRecord { change: Some((stage, record.next_members().to_vec())), ..record });
}

fn publish_new_ring(run: &mut ChangeRun) {
    let record = run.topology.next_record();
    let mut record = TopologyRecord {
        members: record.next_members().to_vec(),
        change: None,
        dead: Vec::new(),
        ..record
    };

    // A node that has left the ring no longer votes.
    if let Some(voters) = next_voters(run, &record) {
        record.voters = voters;
    }
    run.publish(record);
}

/// Returns the new list of voters for `record`, or `None` if it stays the same.
fn next_voters(run: &ChangeRun, record: &TopologyRecord) -> Option<Vec<NodeId>> {
    let is_alive = |node: NodeId| !run.silent.contains(&node);
    let has_lost_vote = |node: NodeId| run.lost_vote.contains(&node);
    record.next_voters(&is_alive, &has_lost_vote)
}

/// Returns the old owners that lose the range.
fn losers(moved: &RangeMove) -> Replicas {
    moved.old.without(&moved.new)
}

/// Returns true in the stages before any read depends on the new owners.
fn can_abort(run: &ChangeRun) -> bool {
    matches!(run.topology.stage(), Some(Stage::Fencing | Stage::Copying))
}

/// Returns true if the change removes dead nodes by force.
fn is_forced(run: &ChangeRun) -> bool {
    !run.topology.record().dead.is_empty()
}

/// Returns true if `node` leaves without force, and the change can still abort. It may hold the
/// only copy of a write.
fn is_required_leaver(run: &ChangeRun, node: NodeId) -> bool {
    can_abort(run)
        && !is_forced(run)
        && run.topology.record().next_members().iter().all(|member| member.id != node)
}
