//! One node's view of which nodes are up, and the gossip that makes all views agree.
//!
//! ```text
//!     phi reaches                not refuted
//!     the threshold              in time
//! Up ---------------> Suspect ---------------> Down       any state --shutdown--> Left
//! ^                      |                      |                                  |
//! +----------------------+----------------------+-------a higher incarnation-------+
//! ```
//!
//! *Phi* is a suspicion level that grows while a member is silent. An *incarnation* is a counter
//! that a node raises when it starts or refutes a suspicion. Removal is final in any state.
//!
//! # Guarantees
//! The codes are the names under which the simulator checks them.
//!
//! - All connected nodes see a crash within [`MembershipOptions::detection_bound`] (MEM-1).
//! - A running, reachable node is not declared dead. A paused or isolated observer accuses nobody
//!   (MEM-2).
//! - Only a node itself raises its incarnation (MEM-3).
//! - A removed node never returns. Views agree within [`MembershipOptions::healing_bound`] after a
//!   partition (MEM-4).
//! - A corrupt message is dropped entirely (MEM-5).
//!
//! # How it works
//! A node keeps a *record* of each member: its incarnation, heartbeat and state. Each *round*
//! (100 ms by default) the node increments its own heartbeat, and sends its records, the *digest*,
//! to one random member. Occasionally it also probes a silent member. The receiver replies with any
//! newer records (`exchange.rs`). A higher incarnation wins; within one incarnation, the later
//! heartbeat and the worse state win (`record.rs`).
//!
//! Each node is an *observer*: it runs a [failure detector](super::detector) on every member's
//! heartbeats, direct or relayed, and *convicts* a member whose phi reaches the threshold. That
//! member is gossiped as a suspect, and refutes by persisting a higher incarnation. If it does not,
//! any observer that has convicted it declares it dead: after one suspicion timeout if a second
//! observer agrees, otherwise after two (`member.rs`; Dadgar et al., "Lifeguard", 2018).
//!
//! The observer may be the faulty one. If its timer fires late, it assumes that it was paused and
//! discounts that time. While it hears from nobody, it acts on its verdicts but does not gossip
//! them.
//!
//! Gossip carries no ownership, only the epoch of each member's topology.
//!
//! # Caveats
//! A node that starts without a contact discovers nobody. Messages are checksummed, but not
//! authenticated. A departed node is eventually *forgotten*, which means left out of digests. A
//! member that has missed the departure then learns of it from the reply to its own digest.

mod exchange;
mod member;
mod options;
mod record;
mod wire;

use std::sync::Arc;

use self::member::RemoteMember;
use self::record::{MemberRecord, MemberUpdate};
use crate::types::{Duration, Epoch, MAX_NODES, NodeId, Time};

pub use self::options::MembershipOptions;
pub use self::record::{DataHealth, MemberState};
pub use self::wire::MAX_MESSAGE_BYTES;

/// The maximum number of members that a node tracks. Ids are never reused, so departed members
/// accumulate.
const MAX_KNOWN: usize = 64 * MAX_NODES;
/// The number of rounds in which a node with news about itself (a start, a refutation, a departure)
/// gossips to several members.
const URGENT_ROUNDS: u8 = 3;

/// The gossip state of one node. Time and randomness are arguments; effects go to a
/// [`MembershipOutbox`].
#[derive(Clone, Debug)]
pub struct Membership {
    me: NodeId,
    name: Arc<str>,
    options: MembershipOptions,
    /// This node's record. Its incarnation is the durable one; while that is 0, the node sends
    /// nothing.
    own_record: MemberRecord,
    /// The incarnation that the node will gossip once it is durable.
    wanted_incarnation: u64,
    /// The last incarnation that the node has asked the driver to persist.
    requested_incarnation: u64,
    /// All other members, ascending by id. A sorted message is merged in one pass, without search
    /// or allocation.
    members: Vec<RemoteMember>,
    /// The members that were up and recently heard in the last round. Digests go to these first.
    responsive: Vec<NodeId>,
    /// The members that were silent, suspect or dead in the last round. Probes go to these.
    doubtful: Vec<NodeId>,
    /// The new suspects of this round. They are told, so that they can refute.
    new_suspects: Vec<NodeId>,
    wake_at: Time,
    /// The time of the last message from anybody.
    last_contact: Time,
    /// The first id of the next digest, if the members do not fit into one message.
    cursor: NodeId,
    /// The number of [urgent rounds](URGENT_ROUNDS) that are left.
    urgent_rounds: u8,
    /// The number of corrupt or invalid messages received.
    dropped: u64,
    incarnations_seen: u64,
    /// Reused buffers for the updates of an incoming and of an outgoing message.
    incoming: Vec<MemberUpdate>,
    outgoing: Vec<MemberUpdate>,
}

/// The effects of a call, in order. The *driver*, the caller that does the I/O, empties the outbox
/// after each call.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct MembershipOutbox {
    /// The messages to send. Losing one does no harm, because gossip repeats itself.
    pub messages: Vec<(NodeId, Vec<u8>)>,
    pub events: Vec<MembershipEvent>,
    /// The node's next incarnation: sync it, then call [`Membership::on_incarnation_durable`]. A
    /// later one replaces an earlier one.
    pub persist_incarnation: Option<u64>,
}

/// A change in one node's view.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum MembershipEvent {
    /// A member was heard of for the first time.
    Joined { node: NodeId },
    /// A member has become a suspect. `phi` is this node's own; it is low if another observer made
    /// the accusation.
    Suspected { node: NodeId, phi: f64 },
    /// A suspect has shown that it is alive.
    Refuted { node: NodeId, incarnation: u64 },
    /// A suspect has not refuted in time.
    Died { node: NodeId },
    /// A member that was dead or had left is back.
    Returned { node: NodeId, incarnation: u64 },
    /// A member has announced that it is leaving.
    Left { node: NodeId },
    /// A member is removed permanently. If it is this node, it sends nothing more.
    Removed { node: NodeId },
    /// This node raises its incarnation to refute gossip about itself. Others learn of it once it
    /// is durable.
    Raised { incarnation: u64 },
}

/// One node's view of one member.
#[derive(Clone, PartialEq, Debug)]
pub struct MemberView {
    pub node: NodeId,
    /// The member's name, once it is known.
    pub name: Option<Arc<str>>,
    pub state: MemberState,
    /// See [`Arrivals::phi`](super::detector::Arrivals::phi). It is 0 for the node itself.
    pub phi: f64,
    /// Zero until gossip about the member arrives.
    pub incarnation: u64,
    /// The epoch of the member's topology, as last heard.
    pub epoch: Epoch,
}

/// The latest state that a member has gossiped about itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SelfReport {
    /// Zero until gossip about the member arrives.
    pub incarnation: u64,
    /// The epoch of its topology.
    pub epoch: Epoch,
    pub condition: DataHealth,
}

impl Membership {
    /// Starts the gossip of `me`.
    ///
    /// `incarnation` is the one in its WAL, or 0 at the first start. The node takes the next one,
    /// and is silent until that is durable. `known` are the initial members, with their names if
    /// known; they count as up until they prove silent. Only the first node of a cluster may start
    /// without any.
    pub fn new(
        me: NodeId,
        name: Arc<str>,
        incarnation: u64,
        known: impl IntoIterator<Item = (NodeId, Option<Arc<str>>)>,
        options: MembershipOptions,
        now: Time,
    ) -> Membership {
        let mut membership = Membership {
            me,
            name,
            options,
            own_record: MemberRecord::default(),
            wanted_incarnation: incarnation.saturating_add(1),
            requested_incarnation: 0,
            members: Vec::new(),
            responsive: Vec::new(),
            doubtful: Vec::new(),
            new_suspects: Vec::new(),
            wake_at: now,
            last_contact: now,
            cursor: NodeId(0),
            urgent_rounds: URGENT_ROUNDS,
            dropped: 0,
            incarnations_seen: 0,
            incoming: Vec::new(),
            outgoing: Vec::new(),
        };
        for (node, name) in known {
            membership.meet(node, name, now);
        }
        membership
    }

    /// Adds a member that is not known from gossip: the contact for joining, or a member of the
    /// topology.
    pub(crate) fn meet(&mut self, node: NodeId, name: Option<Arc<str>>, now: Time) {
        let Some(member) = self.member_or_insert(node, now) else { return };
        if name.is_some() {
            member.name = name;
        }
    }

    /// Returns the time at which [`Membership::on_time`] is due; never, once the node is removed.
    pub(crate) fn wake_at(&self) -> Time {
        if self.own_record.removed { Time::NEVER } else { self.wake_at }
    }

    /// Runs one round if it is due: checks all members for failure, then gossips.
    pub fn on_time(&mut self, now: Time, rng: &mut dyn FnMut() -> u64, out: &mut MembershipOutbox) {
        if now < self.wake_at() {
            return;
        }
        self.request_incarnation(out);
        self.notice_pause(now);

        // The next round is one interval away, give or take an eighth. The jitter keeps nodes that
        // started together from gossiping in lockstep.
        let jitter = self.options.interval.as_micros() / 4;
        let shortest_wait = self.options.interval.as_micros() - jitter / 2;
        self.wake_at = now + Duration::from_micros(shortest_wait + rng() % jitter.max(1));

        // The node is silent until its incarnation is durable. Otherwise a restart could use the
        // same one again.
        if self.own_record.incarnation > 0 {
            self.own_record.heartbeat += 1;
            self.run_detector(now, out);
            self.send_digest(now, rng, out);
        }
    }

    /// Reports that the node's `incarnation` is synced. From now on it is gossiped.
    pub fn on_incarnation_durable(&mut self, incarnation: u64) {
        if incarnation > self.own_record.incarnation {
            self.own_record.incarnation = incarnation;
            self.urgent_rounds = URGENT_ROUNDS;
        }
    }

    /// Announces this node's departure: to several members immediately, then in every round until
    /// it stops. All members know after [`MembershipOptions::dissemination`].
    pub(crate) fn leave(
        &mut self,
        now: Time,
        rng: &mut dyn FnMut() -> u64,
        out: &mut MembershipOutbox,
    ) {
        self.own_record.state = MemberState::Left;
        self.urgent_rounds = URGENT_ROUNDS;
        self.own_record.heartbeat += 1;
        if self.own_record.incarnation > 0 {
            self.send_digest(now, rng, out);
        }
    }

    /// Removes `node` permanently, and gossips that. No incarnation brings it back, and its id is
    /// not reused.
    pub fn remove(&mut self, node: NodeId, now: Time, out: &mut MembershipOutbox) {
        if self.is_removed(node) {
            return;
        }
        if node == self.me {
            self.own_record.removed = true;
        } else {
            let Some(member) = self.member_or_insert(node, now) else { return };
            member.record.removed = true;
            member.ended_at = now;
        }
        out.events.push(MembershipEvent::Removed { node });
    }

    /// Gossips the epoch of the node's topology, so that members that lag can fetch it.
    pub(crate) fn set_epoch(&mut self, epoch: Epoch) {
        if epoch != self.own_record.epoch {
            self.own_record.epoch = epoch;
            // Other nodes take the epoch only from a record with a later heartbeat.
            self.own_record.heartbeat += 1;
        }
    }

    /// Gossips the health of the node's data, so that the leader can act on it.
    pub(crate) fn set_condition(&mut self, condition: DataHealth) {
        if condition != self.own_record.condition {
            self.own_record.condition = condition;
            // Other nodes take the condition only from a record with a later heartbeat.
            self.own_record.heartbeat += 1;
        }
    }

    /// Returns the id, the incarnation and the state of each member in the
    /// [view](Membership::view). O(members).
    pub fn states(&self, now: Time) -> impl Iterator<Item = (NodeId, u64, MemberState)> {
        let others = self
            .visible_members(now)
            .map(|member| (member.node, member.record.incarnation, member.state()));
        let this_node = if self.own_record.removed {
            None
        } else {
            Some((self.me, self.own_record.incarnation, self.own_record.state))
        };
        others.chain(this_node)
    }

    /// Returns all members that are not removed or forgotten, ascending by id, this node included.
    /// O(members).
    pub fn view(&self, now: Time) -> Vec<MemberView> {
        let mut view: Vec<MemberView> =
            self.visible_members(now).map(|member| member.view(now, &self.options)).collect();
        if !self.own_record.removed {
            let MemberRecord { state, incarnation, epoch, .. } = self.own_record;
            let name = Some(Arc::clone(&self.name));
            let index = view.partition_point(|member| member.node < self.me);
            view.insert(
                index,
                MemberView { node: self.me, name, state, phi: 0.0, incarnation, epoch },
            );
        }
        view
    }

    /// Returns `true` if `node` is a member that is up or suspect, so that it is worth asking.
    pub fn is_up(&self, node: NodeId) -> bool {
        self.believed_record(node).is_some_and(|record| record.is_up())
    }

    /// Returns `true` if `node` was removed permanently.
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.believed_record(node).is_some_and(|record| record.removed)
    }

    /// Returns the newest epoch among the other members that are up, and a member that has it.
    /// O(members).
    pub(crate) fn newest_epoch(&self) -> Option<(Epoch, NodeId)> {
        let live_members = self.members.iter().filter(|member| member.believed_record().is_up());
        live_members
            .map(|member| (member.record.epoch, member.node))
            .max_by_key(|(epoch, _)| *epoch)
    }

    /// Returns the latest state that `node` has gossiped about itself. O(log members).
    pub fn self_report(&self, node: NodeId) -> SelfReport {
        let MemberRecord { incarnation, epoch, condition, .. } =
            self.believed_record(node).unwrap_or_default();
        SelfReport { incarnation, epoch, condition }
    }

    /// Returns this node's durable incarnation, or 0 while it has none.
    pub fn incarnation(&self) -> u64 {
        self.own_record.incarnation
    }

    /// Returns the number of new member incarnations seen so far.
    pub(crate) fn incarnations_seen(&self) -> u64 {
        self.incarnations_seen
    }

    /// Returns the number of messages that were dropped as corrupt or invalid.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Returns `true` if the node has heard nobody for so long that the fault is probably its own.
    pub(crate) fn is_isolated(&self, now: Time) -> bool {
        now.since(self.last_contact) >= self.options.isolation
    }

    fn position(&self, node: NodeId) -> Result<usize, usize> {
        self.members.binary_search_by_key(&node, |member| member.node)
    }

    fn member(&self, node: NodeId) -> Option<&RemoteMember> {
        self.members.get(self.position(node).ok()?)
    }

    /// Returns the member, after adding it if it is new. Returns `None` for this node, and if the
    /// list is full.
    fn member_or_insert(&mut self, node: NodeId, now: Time) -> Option<&mut RemoteMember> {
        match self.position(node) {
            Ok(index) => self.members.get_mut(index),
            Err(_) if node == self.me || self.members.len() >= MAX_KNOWN => None,
            Err(index) => Some(self.members.insert_mut(index, RemoteMember::new(node, now))),
        }
    }

    /// Returns the record of `node`, which may be this node, with the state that this node
    /// believes.
    fn believed_record(&self, node: NodeId) -> Option<MemberRecord> {
        if node == self.me {
            Some(self.own_record)
        } else {
            self.member(node).map(RemoteMember::believed_record)
        }
    }

    /// Returns the other members that users see: those that are neither removed nor forgotten.
    fn visible_members(&self, now: Time) -> impl Iterator<Item = &RemoteMember> {
        let members = self.members.iter().filter(|member| !member.record.removed);
        members.filter(move |member| {
            // A member from `meet` is not gossiped until it is heard of, but users see it.
            let is_unheard = member.record.incarnation == 0;
            is_unheard || member.is_gossiped(now, &self.options)
        })
    }

    /// Asks the driver to persist the wanted incarnation, unless it has been asked already.
    fn request_incarnation(&mut self, out: &mut MembershipOutbox) {
        if self.wanted_incarnation > self.requested_incarnation && !self.own_record.removed {
            self.requested_incarnation = self.wanted_incarnation;
            out.persist_incarnation = Some(self.wanted_incarnation);
        }
    }

    /// Assumes that this node was paused if its timer is more than a round late. It could not hear
    /// heartbeats meanwhile, so the pause does not count as silence of the other members.
    fn notice_pause(&mut self, now: Time) {
        let late = now.since(self.wake_at);
        if late > self.options.interval {
            self.discount_pause(late, now);
            self.wake_at = now;
        }
    }

    fn discount_pause(&mut self, pause: Duration, now: Time) {
        self.last_contact = (self.last_contact + pause).min(now);
        for member in &mut self.members {
            member.discount_pause(pause, now);
        }
    }

    /// Runs the failure detector on all members, and sorts them into this round's gossip targets.
    fn run_detector(&mut self, now: Time, out: &mut MembershipOutbox) {
        let is_isolated = self.is_isolated(now);
        self.responsive.clear();
        self.doubtful.clear();
        for member in &mut self.members {
            let event = member.run_detector(now, is_isolated, &self.options);
            if let Some(MembershipEvent::Suspected { node, .. }) = event {
                self.new_suspects.push(node);
            }
            out.events.extend(event);

            // Skip members that have left or were removed. A dead member is still probed, so that
            // the sides of a healed partition meet again.
            if member.record.has_ended() {
                continue;
            }
            if member.is_silent(now, &self.options) || member.state() != MemberState::Up {
                self.doubtful.push(member.node);
            } else {
                self.responsive.push(member.node);
            }
        }
    }
}

#[cfg(test)]
mod tests;
