//! Hinted handoff: keeps entries for replicas that missed them, and delivers them when those are back.

use super::{Node, NodeEvent, Now};
use crate::protocol::envelope::{Body, OperationId, RequestId};
use crate::protocol::hints::{Hint, HintOutcome, PutAttempt};
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::types::{Entry, Key, NodeId, Time};

impl Node {
    /// Keeps `entry` for `target`, which the `put` of `operation` did not reach.
    pub(super) fn keep_hint(
        &mut self,
        now: &Now,
        (operation, put): (OperationId, PutAttempt),
        target: NodeId,
        key: Key,
        entry: Entry,
    ) {
        let end = self.hints.keep(target, key.clone(), entry, put, now.monotonic);
        // The operation may have been planned with an older ring.
        if !self.replica.topology().is_replica(target, key.token()) {
            self.redirect_hints();
        }
        if self.is_observed {
            self.emit(NodeEvent::Hint { target, key, operation: Some(operation), end });
        }
        self.schedule_hint_check(now);
    }

    fn schedule_hint_check(&mut self, now: &Now) {
        if self.hints.is_empty() {
            self.hint_check_at = Time::NEVER;
        } else {
            // An earlier check stays, or a stream of new hints would postpone it for ever.
            self.hint_check_at = self.hint_check_at.min(self.hints.next_check(now.monotonic));
        }
    }

    /// Drops the expired hints, and sends those that are due.
    pub(super) fn check_hints(&mut self, now: &Now) {
        self.hint_check_at = Time::NEVER;
        for id in self.hints.expired(now.monotonic) {
            self.end_hint(id, HintOutcome::Expired);
        }
        self.deliver_hints(now);
        self.schedule_hint_check(now);
    }

    /// Sends the due hints to the replicas that are believed alive.
    pub(super) fn deliver_hints(&mut self, now: &Now) {
        let due = self.hints.due(now.monotonic, |target| self.agent.membership().is_up(target));
        for (id, Hint { target, key, entry, .. }) in due {
            // The target would refuse it. The end of the ring change redirects the hint.
            if !self.replica.topology().is_replica(target, key.token()) {
                continue;
            }
            let request = Request::Put { epoch: self.replica.topology_epoch(), key, entry, origin: Origin::Hint };
            self.send(target, RequestId::Hint { run: self.run, id, sent: now.monotonic }, Body::Request(request));
        }
    }

    pub(super) fn on_hint_answer(
        &mut self,
        now: &Now,
        from: NodeId,
        (id, sent): (u64, Time),
        answer: Result<Reply, Refusal>,
    ) {
        self.hints.on_answer(now.monotonic, from, sent);
        self.schedule_hint_check(now);

        let Some((target, key, _)) = self.hints.kept(id) else { return };
        // Only an answer from the hint's target, and about its key, may end the hint.
        let served = answer.as_ref().ok().and_then(Reply::token);
        if target != from || served.is_some_and(|token| token != key.token()) {
            return;
        }

        match answer {
            Ok(Reply::Stored { .. }) => self.end_hint(id, HintOutcome::Delivered),
            Ok(_) => self.hints.retry(id),
            Err(Refusal::BelowFloor { .. }) => self.end_hint(id, HintOutcome::TooOld),
            Err(Refusal::Stale { topology }) => {
                self.hints.retry(id);
                self.adopt(now, &topology);
            }
            Err(Refusal::Behind { .. }) => {
                self.send_topology(from, RequestId::Hint { run: self.run, id, sent: now.monotonic })
            }
            // The hint stays. Sending it again at once would get the same refusal.
            Err(_) => return,
        }
        self.deliver_hints(now);
    }

    /// Ends the hint that a put has left for a replica, if this is that replica's late confirmation of the put.
    pub(super) fn on_late_confirmation(&mut self, from: NodeId, request: RequestId, answer: &Result<Reply, Refusal>) {
        if let Ok(Reply::Stored { token, .. }) = answer
            && let Some(id) = self.hints.answered_by(from, request)
            && self.hints.kept(id).is_some_and(|(_, key, _)| key.token() == *token)
        {
            self.end_hint(id, HintOutcome::Delivered);
        }
    }

    /// Moves hints to the current replicas of their keys, unless a ring change is running.
    pub(super) fn redirect_hints(&mut self) {
        let topology = self.replica.topology();
        if topology.stage().is_none() {
            self.hints.redirect(&topology);
        }
    }

    fn end_hint(&mut self, id: u64, outcome: HintOutcome) {
        let Some(Hint { target, key, .. }) = self.hints.end(id, outcome) else { return };
        if self.is_observed {
            self.emit(NodeEvent::Hint { target, key, operation: None, end: Some(outcome) });
        }
    }
}
