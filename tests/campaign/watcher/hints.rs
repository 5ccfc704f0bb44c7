//! The precondition of each hint that is sent, and the moments at which one has to be (HINT-3).
//!
//! - When a hint is kept, its node has no more hints than it may keep.
//! - When a hint is sent, its target is believed alive, and has no more hints in flight than the
//!   window.
//! - When a target is back, has taken a hint, or has caught up, a hint is in flight, if there is
//!   one for it and the target's last answer was quick or is old.
//! - When a target names a newer topology, the keeper adopts it.
//!
//! A timer sends hints every second, so without these rules a late hint would show only as a slow
//! recovery.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::{Envelope, RequestId};
use kvsim_core::protocol::hints::Hints;
use kvsim_core::protocol::message::{Refusal, Reply, Request};
use kvsim_core::protocol::pacing::{MAX_PAUSE, QUICK_ANSWER};
use kvsim_core::types::{Epoch, Invariant, NodeId, Time, Violation};
use kvsim_sim::cluster::view::WorldView;

/// The hints that one process has sent.
#[derive(Debug, Default)]
pub(super) struct HintTraffic {
    /// The time at which each unanswered hint was sent, by its id.
    in_flight: BTreeMap<u64, Time>,
    /// The targets that must have a hint in flight at the end of this event, each with the epoch
    /// that it has named.
    due: Vec<(NodeId, Epoch)>,
    /// The targets whose last answer was slow, each with the time of that answer. The keeper may
    /// pause their hints.
    slow: BTreeMap<NodeId, Time>,
}

impl HintTraffic {
    /// Checks a request, if it is a hint.
    pub fn on_sent(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        request: &Request,
    ) -> Option<Violation> {
        let (RequestId::Hint { id, .. }, Request::Put { .. }) = (sent.request_id, request) else {
            return None;
        };
        let hints = world.hosts.process(sent.from)?.node.hints();
        self.in_flight.insert(id, world.now);
        self.in_flight.retain(|id, _| hints.kept(*id).is_some());

        let finding = |found, expected| {
            Violation::new(Invariant::Hint3, "sends a hint", found, expected)
                .by(&[sent.from, sent.to])
        };
        // A hint that has waited for a second counts as lost.
        let count = self
            .sent_to(hints, sent.to)
            .filter(|at| !world.has_passed(*at, Hints::CHECK_EVERY))
            .count();
        let window = world.test_options.limits.hint_window;
        if count > window {
            return Some(finding(format!("{count} in flight"), format!("at most {window}")));
        }
        if world.hosts.is_believed_alive(sent.from, sent.to) {
            return None;
        }
        Some(finding("a target that it believes dead".to_owned(), "a live one".to_owned()))
    }

    /// Notes an answer that the keeper is about to handle.
    pub fn on_answer(
        &mut self,
        world: &WorldView,
        envelope: &Envelope,
        answer: &Result<Reply, Refusal>,
    ) {
        let RequestId::Hint { run, id, sent } = envelope.request_id else { return };
        let Some(process) = world.hosts.process(envelope.to) else { return };
        if run != process.node.run() {
            return;
        }
        if world.monotonic().since(sent) > QUICK_ANSWER {
            self.slow.insert(envelope.from, world.now);
        } else {
            self.slow.remove(&envelope.from);
        }
        if process.node.hints().kept(id).is_none() {
            return;
        }
        let named = match answer {
            Err(Refusal::Stale { topology }) => topology.epoch(),
            Ok(_) | Err(Refusal::BelowFloor { .. }) => Epoch(0),
            // The hint waits for the topology to arrive, or for the timer.
            Err(_) => return,
        };
        self.in_flight.remove(&id);
        self.due.push((envelope.from, named));
    }

    /// Notes that the keeper believes `target` alive again.
    pub fn on_return(&mut self, target: NodeId) {
        self.due.push((target, Epoch(0)));
    }

    /// Checks that `keeper` has sent the hints that this event has made due.
    pub fn after_event(&mut self, world: &WorldView, keeper: NodeId) -> Option<Violation> {
        for (target, named) in std::mem::take(&mut self.due) {
            let process = world.hosts.process(keeper)?;
            let hints = process.node.hints();
            let topology = process.replica().topology();
            if topology.epoch() < named {
                let found = format!("epoch {}", topology.epoch().0);
                return Some(
                    Violation::new(Invariant::Hint3, "is told of a newer ring", found, named.0)
                        .by(&[keeper, target]),
                );
            }

            // During a ring change, hints for former owners may fill the window.
            let may_send =
                topology.stage().is_none() && world.hosts.is_believed_alive(keeper, target);
            let has_hint =
                hints.iter().any(|(to, key)| to == target && topology.is_replica(to, key.token()));
            let may_pause =
                self.slow.get(&target).is_some_and(|at| !world.has_passed(*at, MAX_PAUSE));
            if may_send && !may_pause && has_hint && self.sent_to(hints, target).next().is_none() {
                let finding = Violation::new(
                    Invariant::Hint3,
                    "keeps hints",
                    "none in flight",
                    "the next one",
                );
                return Some(finding.by(&[keeper, target]));
            }
        }
        None
    }

    /// Returns the times at which the hints in flight to `target` were sent.
    fn sent_to(&self, hints: &Hints, target: NodeId) -> impl Iterator<Item = Time> {
        let is_for_target = move |id: u64| hints.kept(id).is_some_and(|(to, ..)| to == target);
        self.in_flight.iter().filter(move |(id, _)| is_for_target(**id)).map(|(_, at)| *at)
    }
}

/// Checks the running totals by which `keeper` limits the bytes of its hints.
pub(super) fn check_bytes(world: &WorldView, keeper: NodeId) -> Option<Violation> {
    let mut totals = world.hosts.process(keeper)?.node.hints().recount();
    let (target, total, recount) = totals.find(|(_, total, recount)| total != recount)?;
    Some(
        Violation::new(Invariant::Hint1, "the bytes of its hints", total, recount)
            .by(&[keeper, target]),
    )
}

/// Checks the number of hints that `keeper` has.
pub(super) fn check_capacity(world: &WorldView, keeper: NodeId) -> Option<Violation> {
    let kept = world.hosts.process(keeper)?.node.hints().counts().pending;
    let capacity = world.config.hints.capacity;
    if kept <= capacity as u64 {
        return None;
    }
    let expected = format!("at most {capacity}");
    Some(Violation::new(Invariant::Hint3, "keeps hints", kept, expected).by(&[keeper]))
}
