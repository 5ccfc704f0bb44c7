//! The preconditions of a leader's decisions in a ring change or a repair.
//!
//! - The next stage, or the new ring: a majority of the old and of the new owners of each moving
//!   range has confirmed the fence (MOVE-4).
//! - Giving up on a node, or leaving it out: it has refused a request, or left one unanswered for
//!   the timeout, or a forced removal has named it; some fault has hit it, the leader or the
//!   network (AV-2).
//! - The success of a clear: it covers every write that was acknowledged before it; every member
//!   has confirmed it (KV-7).
//! - Sending a request again: the last try is as old as the resend interval (AV-3).

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::protocol::agent::{Agent, ChangeId};
use kvsim_core::protocol::envelope::{Envelope, RequestId};
use kvsim_core::protocol::message::{Refusal, Reply};
use kvsim_core::protocol::ring_change::{
    ChangeOutcome, DEAD_NODE_TIMEOUT, RESEND_AFTER, SILENCE_TIMEOUT,
};
use kvsim_core::types::{Duration, Epoch, Invariant, NodeId, Time, Violation};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::check::rules::shown;
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::availability::Impairment;
use super::votes::minority;

/// The requests of the last change that one process has led.
#[derive(Debug, Default)]
pub(super) struct ChangeTraffic {
    change: Option<ChangeId>,
    /// The requests without an answer. The checker cannot see that a request was withdrawn, so that
    /// one stays here.
    open: BTreeMap<u64, OpenRequest>,
    /// The nodes that have refused a request, or answered one after the timeout.
    failed: BTreeSet<NodeId>,
    /// The nodes that the leader has believed dead during the change.
    believed_dead: BTreeSet<NodeId>,
    /// The nodes that have timed out in an earlier change, and not answered since.
    unresponsive: BTreeSet<NodeId>,
    /// True if a node has reported a lost vote. The change may then abort in its name.
    has_lost_vote: bool,
    /// The nodes that have reported a loss of data, in a reply that the leader still awaited.
    pub recovering: BTreeSet<NodeId>,
}

#[derive(Debug)]
struct OpenRequest {
    to: NodeId,
    first_sent: Time,
    last_sent: Time,
    is_fence: bool,
}

impl ChangeTraffic {
    /// Returns true if `sent` is a request of a change that has not left its sender before.
    pub fn is_new(&self, sent: &Envelope) -> bool {
        let RequestId::Change { change, id, .. } = sent.request_id else { return false };
        self.change != Some(change) || !self.open.contains_key(&id)
    }

    /// Checks a request that leaves its sender.
    pub fn on_sent(&mut self, world: &WorldView, sent: &Envelope) -> Option<Violation> {
        let RequestId::Change { change, id, .. } = sent.request_id else { return None };
        if self.change != Some(change) {
            self.start(world, change);
        }
        if world.hosts.agent(sent.from).is_some_and(|leader| !leader.membership().is_up(sent.to)) {
            self.on_death(sent.to);
        }

        let Some(open) = self.open.get_mut(&id) else {
            let open = OpenRequest {
                to: sent.to,
                first_sent: world.now,
                last_sent: world.now,
                is_fence: sent.body.is_topology(),
            };
            self.open.insert(id, open);
            return None;
        };
        let waited = world.now.since(open.last_sent);
        open.last_sent = world.now;
        if waited >= RESEND_AFTER {
            return None;
        }
        let subject = format!("sends '{}' again", sent.name());
        let [found, expected] =
            [waited, RESEND_AFTER].map(|time| format!("a wait of {} us", time.as_micros()));
        Some(Violation::new(Invariant::Av3, subject, found, expected).by(&[sent.from, sent.to]))
    }

    /// Forgets the last change, except for the nodes that have timed out.
    fn start(&mut self, world: &WorldView, change: ChangeId) {
        let mut unresponsive = std::mem::take(&mut self.unresponsive);
        let overdue = self.open.values().filter(|open| self.is_overdue(world, open));
        unresponsive.extend(overdue.map(|open| open.to));
        *self = ChangeTraffic {
            change: Some(change),
            believed_dead: unresponsive.clone(),
            unresponsive,
            ..ChangeTraffic::default()
        };
    }

    /// Notes that the leader believes `node` to be dead, which shortens its timeout.
    pub fn on_death(&mut self, node: NodeId) {
        self.believed_dead.insert(node);
    }

    fn timeout_for(&self, node: NodeId) -> Duration {
        if self.believed_dead.contains(&node) { DEAD_NODE_TIMEOUT } else { SILENCE_TIMEOUT }
    }

    fn is_overdue(&self, world: &WorldView, request: &OpenRequest) -> bool {
        world.has_passed(request.first_sent, self.timeout_for(request.to))
    }

    /// Returns true if a request other than a fence has timed out, or will before its next try.
    pub fn has_stalled(&self, world: &WorldView, node: NodeId) -> bool {
        let timeout = self.timeout_for(node) - RESEND_AFTER;
        self.open.values().any(|open| {
            // A request that is no longer sent was withdrawn.
            let is_current = !world.has_passed(open.last_sent, RESEND_AFTER * 2);
            open.to == node
                && !open.is_fence
                && is_current
                && world.has_passed(open.first_sent, timeout)
        })
    }

    /// Notes an answer that is about to arrive.
    pub fn on_answer(
        &mut self,
        world: &WorldView,
        envelope: &Envelope,
        answer: &Result<Reply, Refusal>,
    ) {
        let RequestId::Change { change, id, .. } = envelope.request_id else { return };
        if self.change != Some(change) {
            return;
        }
        self.unresponsive.remove(&envelope.from);
        self.has_lost_vote |=
            matches!(answer, Ok(Reply::Fenced { condition, .. }) if condition.lost_vote);
        let reports_loss = match answer {
            Ok(Reply::Fenced { condition, .. }) => condition.recovering,
            Ok(_) => false,
            Err(refusal) => matches!(refusal, Refusal::Recovering),
        };
        let running = world.hosts.agent(envelope.to).and_then(Agent::change);
        if reports_loss && running.is_some_and(|(_, change)| change.awaits(envelope.from, id)) {
            self.recovering.insert(envelope.from);
        }
        let is_refused =
            answer.as_ref().is_err_and(|refusal| !matches!(refusal, Refusal::Behind { .. }));
        // A refused request is sent again, so it stays open.
        if is_refused || self.open.remove(&id).is_some_and(|open| self.is_overdue(world, &open)) {
            self.failed.insert(envelope.from);
        }
    }

    /// Checks the nodes that `leader` calls silent at the end of its change.
    pub fn on_ended(
        &self,
        world: &WorldView,
        leader: NodeId,
        outcome: &ChangeOutcome,
    ) -> Option<Violation> {
        let has_failed = |node: &NodeId| {
            self.failed.contains(node)
                || world.is_given_up(*node)
                || self.open.values().any(|open| open.to == *node && self.is_overdue(world, open))
        };
        let node = match outcome {
            // The last node is also called silent if it stays because it has data.
            ChangeOutcome::Aborted { .. }
                if self.has_lost_vote || world.topology.nodes().len() <= 1 =>
            {
                return None;
            }
            ChangeOutcome::Aborted { silent } if has_failed(silent) => return None,
            ChangeOutcome::Aborted { silent } => *silent,
            ChangeOutcome::Complete(moved) => {
                *moved.left_out.iter().find(|node| !has_failed(node))?
            }
        };
        let subject = "the first node calls the second silent";
        let found = "only answers in time";
        let expected = "a refusal, or no answer within the timeout";
        Some(Violation::new(Invariant::Av2, subject, found, expected).by(&[leader, node]))
    }
}

impl Watcher {
    /// Checks the fence of the newest topology, whose successor `leader` has just committed.
    pub(super) fn check_fence(&self, world: &WorldView, leader: NodeId) -> Option<Violation> {
        let topology = world.topology;
        let epoch = topology.epoch();
        // The answers may have come before the watcher was turned on.
        self.moves.record(Epoch(epoch.0.checked_sub(1)?))?;
        if self.moves.record(epoch.next()).is_none() || self.moves.is_abort(epoch.next()) {
            return None;
        }

        // A forced removal may take away a majority of the old owners.
        let is_forced = !topology.record().dead.is_empty();
        let mut sets = Vec::new();
        for moved in topology.moves() {
            sets.push(moved.new.as_slice());
            if !is_forced {
                sets.push(moved.old.as_slice());
            }
        }

        let has_confirmed = |node| self.fenced.get(&node).is_some_and(|fenced| *fenced >= epoch);
        // If owners were given up, all others are enough.
        let is_settled = |node: &NodeId| has_confirmed(*node) || world.is_given_up(*node);
        let mut unsettled = sets.into_iter().filter(|owners| !owners.iter().all(is_settled));
        let (found, expected) =
            unsettled.find_map(|owners| minority(owners, "owners fenced", has_confirmed))?;
        let subject = format!("ends the stage of epoch {}", epoch.0);
        Some(Violation::new(Invariant::Move4, subject, found, expected).by(&[leader]))
    }

    /// Checks that a clear has deleted all that was acknowledged before it `started`.
    pub fn check_clear_covers(&self, world: &WorldView, started: Time) -> Option<Violation> {
        let cleared = world.topology.record().cleared_before;
        for (key, held) in world.hosts.newest_versions(&[]) {
            let Some(write) = world.acks.newest(&key) else { continue };
            if write.version == held && write.at() < started && held > cleared {
                let subject = format!("a clear up to version {cleared}");
                let found = format!("an earlier write of {}", shown(&key));
                return Some(Violation::new(Invariant::Kv7, subject, found, "none"));
            }
        }
        None
    }

    /// Checks that no member can acknowledge a write below the clear that has just succeeded.
    pub fn check_clear_is_known(&self, world: &WorldView) -> Option<Violation> {
        let mut members = world.topology.record().members.iter().map(|member| member.id);
        let node = members.find(|node| self.fenced.get(node) < Some(&world.topology.epoch()))?;
        Some(
            Violation::new(Invariant::Kv7, "a clear that has succeeded", "no confirmation", "one")
                .by(&[node]),
        )
    }

    /// Checks the nodes that `leader` has called silent in a change that began at the time
    /// `started`.
    pub fn check_silence(
        &mut self,
        world: &WorldView,
        leader: NodeId,
        outcome: &ChangeOutcome,
        started: Time,
    ) {
        let silent = match outcome {
            ChangeOutcome::Aborted { silent } => *silent,
            ChangeOutcome::Complete(moved) => {
                let Some(node) = moved.left_out.first() else { return };
                *node
            }
        };

        let is_calm = world.faults.delay_nothing(world.network)
            && world.network_sound_since().is_some_and(|since| since < started)
            && !world.was_overloaded(silent, started);
        let was_sound = |node| {
            let faults =
                [Impairment::Absent(node), Impairment::Disk(node), Impairment::Recovering(node)];
            world.hosts.process(node).is_some() && self.impairments.ended(&faults) < started
        };
        // The last node is also called silent if it stays because it has data.
        let has_peers = world.topology.nodes().len() > 1;
        if is_calm
            && has_peers
            && was_sound(silent)
            && was_sound(leader)
            && world.config.latency == Latency::NETWORK
        {
            let finding = Violation::new(
                Invariant::Av2,
                "the first node calls the second silent",
                "no fault",
                "one during the change",
            )
            .by(&[leader, silent]);
            self.findings.push(finding);
        }
    }
}
