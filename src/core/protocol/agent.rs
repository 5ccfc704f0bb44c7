//! One node's control plane: which nodes are alive, who leads, and which topology is in force.
//!
//! An [`Agent`] connects three independent state machines: [`Membership`], [`Election`] and, on the
//! leader, [`RingChange`](super::ring_change::RingChange). `leader.rs` shows the leader's states.
//!
//! ```text
//! Membership --who is up, who lost data--> RingChange --proposed topology--> Election
//!     ^                                        ^                                |
//!     +--------members and epoch---------------+-------committed topology-------+
//! ```
//!
//! The voters elect the leader, and the other nodes learn of it through gossip. The leader
//! distributes each committed topology in a [fence](super#terms). A node that missed it sees the
//! newer epoch in gossip, and fetches the topology.
//!
//! A *change* is one run of a `RingChange`, such as a join, a removal or a repair. A *task* is a
//! change that the leader starts on its own, without an operator ([`LeaderTask`]).
//!
//! The agent does no I/O. Time and randomness are arguments, effects go into an [`AgentOutbox`],
//! and whatever depends on the disk waits for [`Agent::on_durable`].
//!
//! Caveat: only the topology defines membership; gossip merely says who is up. A node outside the
//! topology has either not joined yet or been removed. Node ids only increase, so a node whose id
//! the topology has already handed out was removed.
//!
//! Tests: `agent/tests.rs` runs several agents against each other; `agent/tests/leader_tasks.rs`
//! covers the leader's tasks.

mod leader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(crate) use leader::ChangeRequest;
pub use leader::{ChangeId, LeaderTask, awaited_by};

use super::election::{
    Election, ElectionEvent, ElectionMessage, ElectionOptions, ElectionOutbox, HardState,
    TopologyOrder,
};
use super::membership::{
    DataHealth, MemberView, Membership, MembershipEvent, MembershipOptions, MembershipOutbox,
};
use super::ring_change::{ChangeOutcome, TransferStats};
use crate::ring::topology::{Topology, TopologyRecord};
use crate::types::{Duration, Limits, NodeId, Time};

/// A message between agents. Each may be lost, late, repeated or reordered.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum AgentMessage {
    /// The sender's view of who is up. It is sent to a random peer in every gossip round, and as
    /// the reply. If it is lost, the next round repeats it.
    ///
    /// `bytes` is encoded, with a checksum. `leader` is the newest term and leader that the sender
    /// knows: this is how nodes without a vote learn them.
    Gossip { bytes: Arc<[u8]>, leader: Option<(u64, NodeId)> },
    /// A message between voters.
    Election(ElectionMessage),
    /// Requests the topology of a peer that has gossiped a newer epoch. If it is lost, the node
    /// asks again after the next gossip round.
    Fetch,
    /// The reply to `Fetch`: the committed topology that the sender has adopted. If it is lost, the
    /// `Fetch` is repeated.
    Topology(Arc<Topology>),
}

/// A record that the node must fsync, whatever the sync policy, and then confirm with
/// [`Agent::on_durable`].
#[derive(Clone, Debug)]
pub(crate) enum DurableWrite {
    /// The node's election state: its term, vote and accepted topology. This is not the Paxos
    /// ballot of a key. `serial` numbers these writes.
    Ballot { serial: u64, ballot: HardState },
    /// The node's incarnation number in the gossip.
    Incarnation(u64),
}

/// An event at a node, for the driver and for traces.
#[derive(Clone, Debug)]
pub enum AgentEvent {
    /// The node's view of another node has changed.
    Membership(MembershipEvent),
    /// The node has won the election of `term`. It may not propose yet.
    Elected { term: u64 },
    /// The node leads `term` and may propose, because earlier proposals are committed. `resumed` is
    /// the unfinished change that it takes over.
    Leads { term: u64, resumed: Option<ChangeId> },
    /// The node no longer leads `term`.
    Deposed { term: u64 },
    /// This topology is committed. The node's replica must adopt it.
    Committed(Arc<Topology>),
    /// The leader has started `task` on its own, as `change`.
    ChangeBegun { change: ChangeId, task: LeaderTask },
    /// A change that this node ran has ended.
    ChangeEnded { change: ChangeId, ended: ChangeOutcome },
    /// The node no longer leads, and leaves `change` to the next leader, at `percent` (0 to 100).
    ChangeAbandoned { change: ChangeId, moved: TransferStats, percent: u8 },
}

/// The effects of a call. The driver empties it.
#[derive(Debug, Default)]
pub(crate) struct AgentOutbox {
    /// Messages to send.
    pub messages: Vec<(NodeId, AgentMessage)>,
    /// Records to sync, in order.
    pub writes: Vec<DurableWrite>,
    /// Events, in order.
    pub events: Vec<AgentEvent>,
    /// Requests of the running change. Send them after handling the events: the leader's own
    /// replica must adopt a topology before the others hear of it.
    pub requests: Vec<ChangeRequest>,
}

/// The intervals and timeouts of a node's agent, which runs gossip, elections, ring changes and
/// repairs.
#[derive(Clone, Debug)]
pub struct AgentOptions {
    /// Gossip and failure detection.
    pub membership: MembershipOptions,
    /// Elections.
    pub election: ElectionOptions,
    /// The time between two repairs that a leader starts on its own. With `None` it starts none.
    pub repair_every: Option<Duration>,
}

impl Default for AgentOptions {
    fn default() -> AgentOptions {
        AgentOptions {
            membership: MembershipOptions::default(),
            election: ElectionOptions::default(),
            repair_every: Some(Duration::from_secs(60)),
        }
    }
}

impl AgentOptions {
    /// Returns the time of the next periodic repair, if the last one has ended `now`.
    fn next_repair(&self, now: Time) -> Time {
        self.repair_every.map_or(Time::NEVER, |every| now + every)
    }
}

/// The control plane's state, as recovered from a node's WAL.
#[derive(Clone, Debug)]
pub struct DurableState {
    /// The term, vote and accepted topology; `None` if they were lost.
    pub ballot: Option<HardState>,
    /// The last incarnation number; 0 before the first.
    pub incarnation: u64,
}

/// The driver's source of random numbers.
type RandomBits<'a> = &'a mut dyn FnMut() -> u64;

/// The control plane of one node.
#[derive(Debug)]
pub struct Agent {
    me: NodeId,
    membership: Membership,
    election: Election,
    /// The committed topology that the node's replica has adopted.
    adopted: Arc<Topology>,
    /// The earliest time for the next `Fetch`.
    fetch_at: Time,
    /// The change that this node runs as the leader.
    active: Option<leader::ActiveChange>,
    /// The number of changes that this node has begun since it started.
    changes_led: u64,
    /// The nodes that have timed out in a change, and not answered since. Gossip is not enough to
    /// know them: behind a one-way partition, a node is heard but cannot be reached.
    unresponsive: BTreeSet<NodeId>,
    /// The newest term in which this node was ready to propose.
    ready_term: Option<u64>,
    /// The tasks that ran recently, and must not run again before `backoff_until`. Each has the
    /// incarnation of the node that it served, because a restart of that node ends the backoff.
    backoffs: BTreeMap<LeaderTask, u64>,
    /// The end of all `backoffs`. If each task had its own, one task's backoff could end while
    /// another runs. Slow tasks that fail would take turns forever, and starve the operator.
    backoff_until: Time,
    /// The time of the leader's next repair.
    repair_at: Time,
    options: AgentOptions,
    limits: Limits,
}

impl Agent {
    /// Creates the agent of `me`. At first it knows the members of `adopted`, and the `contact`
    /// that it joins through.
    #[expect(clippy::too_many_arguments, reason = "what a node starts with")]
    pub fn new(
        me: NodeId,
        name: Arc<str>,
        durable: DurableState,
        adopted: Arc<Topology>,
        contact: Option<NodeId>,
        options: AgentOptions,
        now: Time,
        rng: RandomBits,
    ) -> Agent {
        let members = adopted.nodes().into_iter().map(|member| (member.id, Some(member.name)));
        let peers = members.chain(contact.map(|node| (node, None)));
        let mut membership =
            Membership::new(me, name, durable.incarnation, peers, options.membership, now);
        membership.set_epoch(adopted.epoch());
        Agent {
            me,
            membership,
            election: Election::new(
                me,
                durable.ballot,
                Arc::clone(&adopted),
                options.election,
                now,
                rng,
            ),
            adopted,
            fetch_at: now,
            active: None,
            changes_led: 0,
            unresponsive: BTreeSet::new(),
            ready_term: None,
            backoffs: BTreeMap::new(),
            backoff_until: now,
            repair_at: now,
            options,
            limits: Limits::DEFAULT,
        }
    }

    /// Returns the latest time at which [`Agent::on_time`] must be called.
    pub fn wake_at(&self) -> Time {
        let change = match self.change() {
            Some((_, machine)) => machine.wake_at(),
            None => Time::NEVER,
        };
        self.membership.wake_at().min(self.election.wake_at()).min(change)
    }

    /// Runs whatever is due: a gossip round, a heartbeat, a campaign, a resend or a leader task.
    pub(crate) fn on_time(&mut self, now: Time, rng: RandomBits, out: &mut AgentOutbox) {
        self.with_membership(out, |membership, effects| membership.on_time(now, rng, effects));
        self.with_election(now, out, |election, effects| election.on_time(now, rng, effects));
        self.on_change_time(now, out);
        self.fetch_newer_topology(now, out);
        self.start_due_task(now, out);
    }

    /// Handles a message from another agent.
    pub(crate) fn on_message(
        &mut self,
        now: Time,
        from: NodeId,
        msg: AgentMessage,
        rng: RandomBits,
        out: &mut AgentOutbox,
    ) {
        match msg {
            AgentMessage::Gossip { bytes, leader } => {
                self.on_gossip(now, from, &bytes, leader, out)
            }
            AgentMessage::Election(message) => {
                self.with_election(now, out, |election, effects| {
                    election.on_message(now, from, message, rng, effects)
                });
            }
            AgentMessage::Fetch => {
                out.messages.push((from, AgentMessage::Topology(Arc::clone(&self.adopted))))
            }
            AgentMessage::Topology(topology) => {
                if topology.epoch() > self.adopted.epoch() {
                    out.events.push(AgentEvent::Committed(topology));
                }
            }
        }
    }

    /// Passes gossip to the membership, and the `leader` that it names to the election.
    fn on_gossip(
        &mut self,
        now: Time,
        from: NodeId,
        bytes: &[u8],
        leader: Option<(u64, NodeId)>,
        out: &mut AgentOutbox,
    ) {
        let dropped_before = self.membership.dropped();
        self.with_membership(out, |membership, effects| {
            membership.on_gossip(now, from, bytes, effects)
        });
        self.reject_removed_nodes(now, out);

        // Corrupt gossip is dropped entirely (MEM-5), including the leader that it names.
        if self.membership.dropped() != dropped_before {
            return;
        }

        let Some((term, leader)) = leader else { return };
        self.with_election(now, out, |election, effects| {
            election.learn_leader(term, leader, effects)
        });
        // The sender claims to lead. If its term is over, it may need to be told.
        if leader == from {
            self.with_election(now, out, |election, effects| {
                election.correct_leader(term, leader, effects)
            });
        }
    }

    /// Handles a message from a removed node without trusting it. The replies tell that node of its
    /// removal.
    pub(crate) fn turn_away(
        &mut self,
        now: Time,
        from: NodeId,
        msg: AgentMessage,
        out: &mut AgentOutbox,
    ) {
        match msg {
            AgentMessage::Gossip { bytes, .. } => {
                self.with_membership(out, |membership, effects| {
                    // If this node has restarted since the removal, its membership has forgotten
                    // the removal. Repeat it, so that the reply announces it.
                    membership.remove(from, now, effects);
                    membership.on_gossip(now, from, &bytes, effects);
                })
            }
            AgentMessage::Fetch => {
                out.messages.push((from, AgentMessage::Topology(Arc::clone(&self.adopted))))
            }
            AgentMessage::Election(_) | AgentMessage::Topology(_) => {}
        }
    }

    /// Reports that `write`, and all writes before it, are synced.
    pub(crate) fn on_durable(&mut self, now: Time, write: &DurableWrite, out: &mut AgentOutbox) {
        match *write {
            DurableWrite::Ballot { serial, .. } => {
                self.with_election(now, out, |election, effects| {
                    election.on_durable(now, serial, effects)
                });
            }
            DurableWrite::Incarnation(incarnation) => {
                self.membership.on_incarnation_durable(incarnation)
            }
        }
    }

    /// Reports that the node's replica has adopted the committed `topology`. Removes departed nodes
    /// from gossip.
    pub(crate) fn on_adopted(
        &mut self,
        now: Time,
        topology: &Arc<Topology>,
        rng: RandomBits,
        out: &mut AgentOutbox,
    ) {
        if topology.epoch() <= self.adopted.epoch() {
            return;
        }

        self.adopted = Arc::clone(topology);
        self.membership.set_epoch(topology.epoch());
        for member in topology.nodes() {
            self.membership.meet(member.id, Some(member.name), now);
        }
        for member in self.view(now) {
            if topology.has_removed(member.node) {
                self.with_membership(out, |membership, effects| {
                    membership.remove(member.node, now, effects)
                });
            }
        }

        self.with_election(now, out, |election, effects| {
            election.learn(now, Arc::clone(topology), rng, effects)
        });
    }

    /// Sets what the node gossips about its own data.
    pub(crate) fn set_condition(&mut self, condition: DataHealth) {
        self.membership.set_condition(condition);
    }

    /// Reports that the node has lost synced records. See [`Election::lose_vote`].
    pub(crate) fn on_rolled_back(&mut self, now: Time, out: &mut AgentOutbox) {
        self.with_election(now, out, Election::lose_vote);
    }

    /// Reports that the leader of `term` has restored the node. See [`Election::regain_vote`].
    pub(crate) fn on_restored(
        &mut self,
        now: Time,
        term: u64,
        rng: RandomBits,
        out: &mut AgentOutbox,
    ) {
        self.with_election(now, out, |election, effects| {
            election.regain_vote(now, term, rng, effects)
        });
    }

    /// Announces an orderly shutdown. See [`Membership::leave`].
    pub(crate) fn leave(&mut self, now: Time, rng: RandomBits, out: &mut AgentOutbox) {
        self.with_membership(out, |membership, effects| membership.leave(now, rng, effects));
    }

    /// Appoints other voters. See [`Election::appoint`].
    pub(crate) fn appoint(
        &mut self,
        now: Time,
        record: TopologyRecord,
        lost_up_to: TopologyOrder,
        rng: RandomBits,
        out: &mut AgentOutbox,
    ) {
        self.with_election(now, out, |election, effects| {
            election.appoint(now, record, lost_up_to, rng, effects)
        });
    }

    /// Makes the node campaign at the next chance, without waiting for the election timeout.
    pub(crate) fn campaign_soon(&mut self, now: Time) {
        self.election.hurry(now);
    }

    /// Returns this node's view of all nodes.
    pub fn view(&self, now: Time) -> Vec<MemberView> {
        self.membership.view(now)
    }

    /// Returns the newest topology that was passed to [`Agent::on_adopted`].
    pub fn adopted(&self) -> &Arc<Topology> {
        &self.adopted
    }

    /// Returns the gossip state.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// Returns the election state.
    pub fn election(&self) -> &Election {
        &self.election
    }

    /// Returns the leader known to this node, unless it is believed dead. Non-voters know the
    /// leader only from gossip, which keeps circulating after a crash.
    pub fn leader(&self) -> Option<NodeId> {
        let leader = self.election.leader()?;
        let is_alive = if leader == self.me {
            self.election.is_leader()
        } else {
            self.membership.is_up(leader)
        };
        if is_alive { Some(leader) } else { None }
    }

    /// Keeps removed nodes out of the view (MEM-4). Peers that missed a removal still gossip about
    /// the node, and a recently started agent would mistake it for a new member.
    fn reject_removed_nodes(&mut self, now: Time, out: &mut AgentOutbox) {
        use MembershipEvent::{Died, Joined, Left};

        // Withdraw the events that announce such nodes, then remove the nodes again.
        let mut removed_nodes = Vec::new();
        out.events.retain(|event| match *event {
            AgentEvent::Membership(Joined { node } | Died { node } | Left { node })
                if self.adopted.has_removed(node) =>
            {
                removed_nodes.push(node);
                false
            }
            _ => true,
        });

        for node in removed_nodes {
            self.with_membership(out, |membership, effects| membership.remove(node, now, effects));
        }
    }

    /// Fetches a newer topology from a live member, at most once per [`FETCH_EVERY`].
    fn fetch_newer_topology(&mut self, now: Time, out: &mut AgentOutbox) {
        if now >= self.fetch_at
            && let Some((epoch, node)) = self.membership.newest_epoch()
            && epoch > self.adopted.epoch()
        {
            self.fetch_at = now + FETCH_EVERY;
            out.messages.push((node, AgentMessage::Fetch));
        }
    }

    /// Calls the membership and moves its effects to `out`.
    fn with_membership(
        &mut self,
        out: &mut AgentOutbox,
        call: impl FnOnce(&mut Membership, &mut MembershipOutbox),
    ) {
        let mut effects = MembershipOutbox::default();
        let incarnations_before = self.membership.incarnations_seen();
        call(&mut self.membership, &mut effects);

        let leader = self.leader().map(|leader| (self.election.term(), leader));
        for (to, bytes) in effects.messages {
            out.messages.push((to, AgentMessage::Gossip { bytes: bytes.into(), leader }));
        }

        // A task may have failed only because a peer was down. So when a peer restarts or returns,
        // all tasks may run again at once.
        let is_back = |event: &MembershipEvent| matches!(event, MembershipEvent::Returned { .. });
        let has_new_incarnation = self.membership.incarnations_seen() != incarnations_before;
        if has_new_incarnation || effects.events.iter().any(is_back) {
            self.backoffs.clear();
        }

        out.events.extend(effects.events.into_iter().map(AgentEvent::Membership));
        if let Some(incarnation) = effects.persist_incarnation {
            out.writes.push(DurableWrite::Incarnation(incarnation));
        }
    }

    /// Calls the election, moves its effects to `out`, and reacts to commits and leadership
    /// changes.
    fn with_election(
        &mut self,
        now: Time,
        out: &mut AgentOutbox,
        call: impl FnOnce(&mut Election, &mut ElectionOutbox),
    ) {
        let mut effects = ElectionOutbox::default();
        call(&mut self.election, &mut effects);
        let first_new = out.events.len();
        out.append(effects);
        let news = leader::ElectionNews::from_events(&out.events[first_new..]);
        self.follow_election(now, news, out);
    }
}

impl AgentOutbox {
    fn append(&mut self, effects: ElectionOutbox) {
        for (to, message) in effects.messages {
            self.messages.push((to, AgentMessage::Election(message)));
        }
        if let Some((serial, ballot)) = effects.persist {
            self.writes.push(DurableWrite::Ballot { serial, ballot });
        }
        self.events.extend(effects.events.into_iter().map(|event| match event {
            ElectionEvent::Elected { term } => AgentEvent::Elected { term },
            ElectionEvent::Deposed { term } => AgentEvent::Deposed { term },
            ElectionEvent::Committed(topology) => AgentEvent::Committed(topology),
        }));
    }
}

/// The minimum interval between topology fetches: one gossip round at the default rate.
const FETCH_EVERY: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests;
