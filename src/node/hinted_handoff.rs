//! Hinted handoff: versions are kept for replicas that missed them, and sent when those are back.

use super::{Node, NodeEvent, Now};
use crate::protocol::envelope::{Body, OperationId, RequestId};
use crate::protocol::hints::{HintOutcome, Hints};
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::types::{Entry, Key, NodeId, Time};

impl Node {
    /// Keeps a version for `target`, which did not get it from `operation`.
    pub(super) fn keep_hint(&mut self, now: &Now, operation: OperationId, target: NodeId, key: Key, entry: Entry) {
        let is_astray = !self.topology().is_replica(target, key.token());
        let end = self.hints.keep(target, key.clone(), entry, now.monotonic);
        if self.is_observed {
            self.tell(NodeEvent::Hint { target, key, operation: Some(operation), end });
        }
        // The operation may have planned with an older ring.
        if is_astray {
            self.redirect_hints();
        }
        self.plan_hint_check(now);
    }

    /// What is kept is looked at now and then while there is any.
    fn plan_hint_check(&mut self, now: &Now) {
        self.hint_check_at = match self.hints.is_empty() {
            true => Time::NEVER,
            false => self.hint_check_at.min(now.monotonic.plus(Hints::CHECK_EVERY)),
        };
    }

    pub(super) fn check_hints(&mut self, now: &Now) {
        self.hint_check_at = Time::NEVER;
        for (target, key) in self.hints.expire(now.monotonic) {
            self.tell_ended(target, key, HintOutcome::Expired);
        }
        self.deliver_hints(now);
        self.plan_hint_check(now);
    }

    /// Sends what falls due to replicas that are believed alive.
    pub(super) fn deliver_hints(&mut self, now: &Now) {
        let membership = self.agent.membership();
        let due = self.hints.due(now.monotonic, |target| membership.is_up(target));
        let epoch = self.replica.topology_epoch();
        for hint in due {
            let request = Request::Put { epoch, key: hint.key, entry: hint.entry, origin: Origin::Hint };
            self.send(hint.target, RequestId::Hint { run: self.run, id: hint.id }, Body::Request(request));
        }
    }

    /// What a replica says to a hint.
    pub(super) fn on_hint_answer(&mut self, now: &Now, from: NodeId, id: u64, answer: Result<Reply, Refusal>) {
        let served = answer.as_ref().ok().and_then(Reply::token);
        let is_its = |(target, key, _): (NodeId, &Key, _)| target == from && served.is_none_or(|it| it == key.token());
        if !self.hints.kept(id).is_some_and(is_its) {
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
                let topology = self.topology();
                self.send(from, RequestId::Hint { run: self.run, id }, Body::Request(Request::Fence { topology }));
            }
            Err(_) if planted!(L22) => self.end_hint(id, HintOutcome::Delivered),
            Err(_) => return,
        }
        self.deliver_hints(now);
    }

    /// The ring is another: hints follow their keys.
    pub(super) fn redirect_hints(&mut self) {
        let topology = self.topology();
        if topology.stage().is_none() {
            self.hints.redirect(&topology);
        }
    }

    fn end_hint(&mut self, id: u64, end: HintOutcome) {
        if let Some((target, key)) = self.hints.end(id, end) {
            self.tell_ended(target, key, end);
        }
    }

    fn tell_ended(&mut self, target: NodeId, key: Key, end: HintOutcome) {
        if self.is_observed {
            self.tell(NodeEvent::Hint { target, key, operation: None, end: Some(end) });
        }
    }
}
