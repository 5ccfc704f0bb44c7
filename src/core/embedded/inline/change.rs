//! Runs ring changes, and the [fence](crate::protocol#terms) that makes every node adopt a
//! topology.
//!
//! A replica serves a request at once, but a [`CommitRound`] holds back each reply that depends on
//! the replica's WAL, and each refusal. Committing the round releases them.

use std::num::NonZero;

use super::InlineDriver;
use super::commit_round::CommitRound;
use crate::node::Staged;
use crate::protocol::message::{Refusal, Request};
use crate::protocol::ring_change::{ChangeOutcome, ChangeStep, RingChange};
use crate::ring::topology::Topology;
use crate::types::NodeId;
use crate::types::sync::{Arc, map_in_parallel, thread};

/// The number of consecutive waits without a successful reply after which a change is stuck. Each
/// wait skips to the next resend, so together they last twice the change's silence timeout.
/// In-process replicas reply immediately, so only a failed WAL can cause this.
const MAX_IDLE_WAITS: u32 = 100;

impl InlineDriver {
    /// Runs a ring change to completion. A joining node must already be in the driver's table of
    /// nodes.
    ///
    /// `on_progress` sees the change after each published stage and each commit of the WALs.
    ///
    /// # Errors
    /// Returns a node whose WAL has failed, if the change can neither finish nor abort without it.
    /// The change then remains in progress, and must be resumed before the next one.
    pub(crate) fn change(
        &self,
        mut change: RingChange,
        mut on_progress: impl FnMut(&RingChange),
    ) -> Result<ChangeOutcome, NodeId> {
        let mut round = CommitRound::new(self);
        // The waits since the last successful reply, and the last node that refused a request.
        let mut idle_waits = 0;
        let mut failed_node = None;
        loop {
            // The requests are collected first, so that they can be delivered in parallel.
            let mut requests = Vec::new();
            let mut step = change.poll();
            while let ChangeStep::Send { to, id, request } = step {
                requests.push((to, id, request));
                step = change.poll();
            }

            // Deliver them, and pass on the replies that need no commit.
            let mut has_replies = false;
            for (to, id, staged) in self.deliver_all(requests, &mut round) {
                if let Some(reply) = round.reply_or_hold(id, to, staged) {
                    has_replies = true;
                    idle_waits = 0;
                    change.on_reply(to, id, Ok(reply));
                }
            }

            match step {
                ChangeStep::Publish(topology) => {
                    self.adopt(topology);
                    change.on_published();
                    on_progress(&change);
                }
                ChangeStep::Done(outcome) => return Ok(outcome),
                // The loop above has taken every request.
                ChangeStep::Send { .. } => {}
                // The new replies may end the wait, so the change is polled again first.
                ChangeStep::Wait if has_replies => {}
                // No reply is waiting for a commit, so none will arrive. Skip to the change's next
                // timer.
                ChangeStep::Wait if round.is_empty() => {
                    idle_waits += 1;
                    let is_up = |_node| true;
                    change.on_time(change.wake_at(), is_up);
                    round.refresh();
                }
                // Commit the WALs, which releases the held replies.
                ChangeStep::Wait => {
                    round.commit(|id, from, answer| {
                        if answer.is_ok() {
                            idle_waits = 0;
                        } else {
                            failed_node = Some(from);
                        }
                        change.on_reply(from, id, answer);
                    });
                    round.refresh();
                    on_progress(&change);
                }
            }

            if idle_waits > MAX_IDLE_WAITS
                && let Some(node) = failed_node
            {
                return Err(node);
            }
        }
    }

    /// Delivers requests in parallel, on one thread per CPU, because a change spends most of its
    /// time copying data. Takes each request with its receiver and its id, and returns both with
    /// the reply.
    fn deliver_all(
        &self,
        requests: Vec<(NodeId, u64, Request)>,
        round: &mut CommitRound<u64>,
    ) -> Vec<(NodeId, u64, Result<Staged, Refusal>)> {
        if requests.iter().any(|(to, ..)| round.nodes.get(*to).is_none()) {
            // The node may have joined since the round began.
            round.refresh();
        }

        let now = self.clock.now();
        let deliver = |(to, id, request)| (to, id, round.stage(to, now, &request));
        let processors = thread::available_parallelism().map_or(1, NonZero::get);
        map_in_parallel(requests, processors.min(self.max_threads), deliver)
    }

    /// Makes every node persist `topology`, and refuse requests from older epochs from then on.
    ///
    /// # Errors
    /// Returns the first node that failed. The remaining nodes are still fenced.
    pub fn fence(&self, topology: &Arc<Topology>) -> Result<(), NodeId> {
        self.adopt(Arc::clone(topology));
        let request = Request::Fence { topology: Arc::clone(topology) };
        let mut round = CommitRound::new(self);
        for node in self.nodes.load().iter().map(|replica| replica.id()) {
            // A reply that `send` returns at once is a success, and can be ignored: the round holds
            // back all refusals. The node identifies each reply, so the tag is `()`.
            round.send((), node, self.clock.now(), &request);
        }

        let mut failed_nodes: Vec<NodeId> = Vec::new();
        round.commit(|(), node, answer| {
            if answer.is_err() {
                failed_nodes.push(node);
            }
        });
        match failed_nodes.first() {
            Some(&node) => Err(node),
            None => Ok(()),
        }
    }
}
