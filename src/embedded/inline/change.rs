//! Ring changes, and the fence that brings every node to a topology.

use std::num::NonZero;
use std::panic::resume_unwind;
use std::{iter, mem};

use super::commit_round::{CommitRound, InlineDelivery, ReplyStatus};
use super::{InjectedFaults, InlineDriver};
use crate::protocol::message::Request;
use crate::protocol::ring_change::{ChangeOutcome, ChangeStep, RingChange};
use crate::sync::{Arc, Mutex, PoisonError, thread};
use crate::topology::Topology;
use crate::types::NodeId;

impl InlineDriver {
    /// Runs a ring change to its end. `on_progress` sees it after each stage that is published and each round of
    /// answers, `on_request` what is asked of whom. A node that joins must have been inserted.
    ///
    /// An error is a node without which the change can neither end nor be aborted, because its log has failed, or because
    /// it is silent. The change then stays under way: a later one has to go on with it first.
    pub fn change(
        &self,
        mut change: RingChange,
        mut on_progress: impl FnMut(&RingChange),
        on_request: &mut dyn FnMut(NodeId, &Request),
    ) -> Result<ChangeOutcome, NodeId> {
        let mut round = CommitRound::new(self.nodes.load());
        let mut fruitless = 0;
        let mut silent = None;
        let mut requests = Vec::new();
        loop {
            let step = match change.poll() {
                ChangeStep::Send { to, id, request } => {
                    on_request(to, &request);
                    requests.push(Sent { to, id, request });
                    continue;
                }
                step => step,
            };
            let mut is_answered = false;
            for (Sent { to, id, .. }, delivery) in self.deliver_all(mem::take(&mut requests), &mut round) {
                match round.take(id, to, delivery) {
                    ReplyStatus::Answered(reply) => {
                        is_answered = true;
                        change.on_reply(to, id, Ok(reply));
                    }
                    ReplyStatus::Held => {}
                    ReplyStatus::InVain => silent = Some(to),
                }
            }
            if is_answered {
                fruitless = 0;
            }
            match step {
                ChangeStep::Publish(topology) => {
                    self.adopt(topology);
                    change.on_published();
                    on_progress(&change);
                }
                ChangeStep::Done(ended) => return Ok(ended),
                _ if is_answered => {}
                _ if round.is_empty() => {
                    fruitless += 1;
                    change.on_time(change.wake_at());
                    round.see(self.nodes.load());
                }
                _ => {
                    round.settle(|id, from, answer| {
                        match &answer {
                            Ok(_) => fruitless = 0,
                            Err(_) => silent = Some(from),
                        }
                        change.on_reply(from, id, answer);
                    });
                    round.see(self.nodes.load());
                    on_progress(&change);
                }
            }
            if let Some(node) = silent.filter(|_| fruitless > MAX_FRUITLESS_WAITS) {
                return Err(node);
            }
        }
    }

    /// Delivers all of them at once, on a thread for each processor: nearly all the time of a change goes to its pages.
    fn deliver_all(&self, requests: Vec<Sent>, round: &mut CommitRound<u64>) -> Vec<(Sent, InlineDelivery)> {
        if requests.iter().any(|sent| round.nodes().get(sent.to).is_none()) {
            // It may have joined since the round began.
            round.see(self.nodes.load());
        }
        let (nodes, from, now) = (round.nodes(), leader(round), self.clock.now());
        let deliver = |sent: Sent| {
            let delivery = self.deliver(nodes, from, sent.to, now, &sent.request);
            (sent, delivery)
        };
        let threads = thread::available_parallelism().map_or(1, NonZero::get).min(requests.len());
        if threads < 2 {
            return requests.into_iter().map(deliver).collect();
        }
        let left = Mutex::new(requests);
        let next = || left.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let work = || iter::from_fn(next).map(deliver).collect::<Vec<_>>();
        thread::scope(|scope| {
            // Where the system gives no thread this one does it all.
            let helper = |_| crate::sync::try_spawn(scope, work);
            let helpers: Vec<_> = (1..threads).filter_map(helper).collect();
            let own = work();
            let helped =
                helpers.into_iter().flat_map(|helper| helper.join().unwrap_or_else(|panic| resume_unwind(panic)));
            own.into_iter().chain(helped).collect()
        })
    }

    /// Brings every node to `topology`, durably: from here on none of them takes a request of an older one. An error
    /// is the first node that did not get there; all were asked.
    pub fn fence(&self, topology: &Arc<Topology>) -> Result<(), NodeId> {
        self.adopt(Arc::clone(topology));
        let request = Request::Fence { topology: Arc::clone(topology) };
        let mut round = CommitRound::new(self.nodes.load());
        let mut behind = None;
        for replica in self.nodes.load().iter() {
            let node = replica.id();
            if let ReplyStatus::InVain = self.ask((), leader(&round), node, self.clock.now(), &request, &mut round) {
                behind.get_or_insert(node);
            }
        }
        round.settle(|(), node, answer| {
            if answer.is_err() {
                behind.get_or_insert(node);
            }
        });
        behind.map_or(Ok(()), Err)
    }
}

/// A request of a ring change, and its number.
struct Sent {
    to: NodeId,
    id: u64,
    request: Request,
}

/// From where a ring change is carried out.
fn leader<T>(round: &CommitRound<T>) -> NodeId {
    round.nodes().faults().and_then(InjectedFaults::leader).unwrap_or(NodeId(0))
}

/// Replicas in one process answer at once, so a change that waited so often without an answer but refusals waits for
/// logs that have failed, or for nodes that are silent. Beyond ten times its patience with one.
const MAX_FRUITLESS_WAITS: u32 = 100;
