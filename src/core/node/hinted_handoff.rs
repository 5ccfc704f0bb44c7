//! Hinted handoff: stores the writes that a replica missed, and delivers them when the replica is
//! back.
//!
//! [`Hints`] holds the hints, and decides which are due and which have expired. This module sends a
//! due hint to its *target* as a put, and acts on the reply.

use super::local::Local;
use super::{NodeEvent, Now};
use crate::protocol::envelope::{Body, OperationId, RequestId};
use crate::protocol::hints::{Hint, HintOptions, HintOutcome, Hints, PutAttempt};
use crate::protocol::membership::Membership;
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::ring::topology::Topology;
use crate::types::sync::Arc;
use crate::types::{Entry, Key, NodeId, Time};

/// A node's hints, and the timer that drives their delivery.
#[derive(Debug)]
pub(super) struct HintedHandoff {
    pub hints: Hints,
    /// When to check for due and expired hints; never while there are no hints.
    check_at: Time,
}

impl HintedHandoff {
    pub(super) fn new(options: HintOptions) -> HintedHandoff {
        HintedHandoff { hints: Hints::new(options), check_at: Time::NEVER }
    }

    pub(super) fn wake_at(&self) -> Time {
        self.check_at
    }

    /// Stores `entry` as a hint for `target`, which `put` did not reach. The hint remembers `put`,
    /// in case `target` [confirms it late](Self::on_late_confirmation). Returns false if the hint
    /// is dropped at once, such as for lack of room.
    pub(super) fn keep(
        &mut self,
        now: &Now,
        local: &mut Local,
        (operation, put): (OperationId, PutAttempt),
        target: NodeId,
        key: Key,
        entry: Entry,
    ) -> bool {
        let end = self.hints.keep(target, key.clone(), entry, put, now.monotonic);
        // The operation may have chosen `target` from an older ring.
        if !local.replica.topology().is_replica(target, key.token()) {
            self.redirect(local);
        }
        if local.is_observed {
            local.emit(NodeEvent::Hint { target, key, operation: Some(operation), end });
        }
        self.schedule_check(now);
        end.is_none()
    }

    /// Drops the expired hints, and sends those that are due.
    pub(super) fn on_time(&mut self, now: &Now, local: &mut Local, membership: &Membership) {
        if self.check_at > now.monotonic {
            return;
        }
        self.check_at = Time::NEVER;
        for id in self.hints.expired(now.monotonic) {
            self.end(local, id, HintOutcome::Expired);
        }
        self.deliver(now, local, membership);
        self.schedule_check(now);
    }

    /// Sends the due hints to the replicas that are believed alive.
    pub(super) fn deliver(&mut self, now: &Now, local: &mut Local, membership: &Membership) {
        let due = self.hints.due(now.monotonic, |target| membership.is_up(target));
        for (id, Hint { target, key, entry, .. }) in due {
            // A ring change has taken the key from the target, which would refuse the hint. The
            // hint is redirected to the key's new replicas when the change ends.
            if !local.replica.topology().is_replica(target, key.token()) {
                continue;
            }
            let request = Request::Put {
                epoch: local.replica.topology_epoch(),
                key,
                entry,
                origin: Origin::Hint,
            };
            let request_id = RequestId::Hint { run: local.run(), id, sent: now.monotonic };
            local.send(target, request_id, Body::Request(request));
        }
    }

    /// Handles the reply to hint `id`, which left at the time `sent`. If the target has a newer
    /// topology, returns it: the caller adopts that topology, then [delivers](Self::deliver) again.
    pub(super) fn on_reply(
        &mut self,
        now: &Now,
        local: &mut Local,
        membership: &Membership,
        from: NodeId,
        (id, sent): (u64, Time),
        answer: Result<Reply, Refusal>,
    ) -> Option<Arc<Topology>> {
        self.hints.on_answer(now.monotonic, from, sent);
        self.schedule_check(now);

        let (target, key, _) = self.hints.kept(id)?;
        // Only a reply from the hint's target, for the hint's key, may remove the hint.
        let reply_token = answer.as_ref().ok().and_then(Reply::token);
        if target != from || reply_token.is_some_and(|token| token != key.token()) {
            return None;
        }

        match answer {
            Ok(Reply::Stored { .. }) => self.end(local, id, HintOutcome::Delivered),
            Ok(_) => self.hints.retry(id),
            // The target no longer accepts a version this old.
            Err(Refusal::BelowFloor { .. }) => self.end(local, id, HintOutcome::TooOld),
            // This node's topology is older than the target's.
            Err(Refusal::Stale { topology }) => {
                self.hints.retry(id);
                return Some(topology);
            }
            // The target's topology is older. Its reply to the new one arrives here under the same
            // hint id, and the `Ok(_)` arm then retries the hint.
            Err(Refusal::Behind { .. }) => {
                let request_id = RequestId::Hint { run: local.run(), id, sent: now.monotonic };
                local.send_topology(from, request_id);
            }
            // Keep the hint for later. An immediate retry would get the same refusal.
            Err(_) => return None,
        }
        self.deliver(now, local, membership);
        None
    }

    /// Removes a hint if this reply is a late acknowledgement of the original put.
    pub(super) fn on_late_confirmation(
        &mut self,
        local: &mut Local,
        from: NodeId,
        request: RequestId,
        answer: &Result<Reply, Refusal>,
    ) {
        if let Ok(Reply::Stored { token, .. }) = answer
            && let Some(id) = self.hints.answered_by(from, request)
            && self.hints.kept(id).is_some_and(|(_, key, _)| key.token() == *token)
        {
            self.end(local, id, HintOutcome::Delivered);
        }
    }

    /// Moves hints to the current replicas of their keys, unless a ring change is running.
    pub(super) fn redirect(&mut self, local: &Local) {
        let topology = local.replica.topology();
        if topology.stage().is_none() {
            self.hints.redirect(&topology);
        }
    }

    fn schedule_check(&mut self, now: &Now) {
        if self.hints.is_empty() {
            self.check_at = Time::NEVER;
        } else {
            // Keep an earlier check, or a stream of new hints would postpone it forever.
            self.check_at = self.check_at.min(self.hints.next_check(now.monotonic));
        }
    }

    /// Removes hint `id`, and tells observers why.
    fn end(&mut self, local: &mut Local, id: u64, outcome: HintOutcome) {
        let Some(Hint { target, key, .. }) = self.hints.end(id, outcome) else { return };
        if local.is_observed {
            local.emit(NodeEvent::Hint { target, key, operation: None, end: Some(outcome) });
        }
    }
}
