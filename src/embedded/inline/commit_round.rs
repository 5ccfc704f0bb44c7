//! Replies held back until the logs they depend on are committed, each log once.

use std::iter;

use super::NodeTable;
use crate::node::{Durability, Staged};
use crate::protocol::message::{Refusal, Reply};
use crate::sync::{Arc, Guard};
use crate::types::NodeId;

/// What was staged since the last commit. `T` says whose reply it is. Nothing is allocated while nothing is held back.
pub(super) struct CommitRound<T> {
    nodes: Guard<Arc<NodeTable>>,
    /// What `nodes` was before: a node that left since may have staged a reply that is held back here.
    earlier: Vec<Guard<Arc<NodeTable>>>,
    held: Vec<HeldReply<T>>,
    /// Each touched log, and how far it must be committed. A handful: searched in order.
    logs: Vec<(NodeId, Durability)>,
}

struct HeldReply<T> {
    whose: T,
    from: NodeId,
    answer: Result<Reply, Refusal>,
}

/// What became of a request on its way.
pub(super) enum InlineDelivery {
    /// It arrived, and the answer can be heard.
    Answered(Result<Staged, Refusal>),
    /// It arrived, and the answer was lost.
    Unheard(Result<Staged, Refusal>),
    /// It was lost.
    Lost,
}

/// What came of a request.
pub(super) enum ReplyStatus {
    /// The answer.
    Answered(Reply),
    /// One that is held back.
    Held,
    /// No answer will come.
    InVain,
}

impl<T> CommitRound<T> {
    /// Nothing is held back. The round keeps the replicas of `nodes` alive.
    pub(super) fn new(nodes: Guard<Arc<NodeTable>>) -> CommitRound<T> {
        CommitRound { nodes, earlier: Vec::new(), held: Vec::new(), logs: Vec::new() }
    }

    /// The replicas the round can reach.
    pub(super) fn nodes(&self) -> &NodeTable {
        &self.nodes
    }

    /// Reaches the replicas of `nodes` from here on.
    pub(super) fn see(&mut self, nodes: Guard<Arc<NodeTable>>) {
        let before = std::mem::replace(&mut self.nodes, nodes);
        if !self.is_empty() {
            self.earlier.push(before);
        }
    }

    /// Gives the answer of `from` if it depends on no log, else holds it back until its log is committed. A refusal is held
    /// back too: it is heard together with the acknowledgements that were under way, not before them.
    #[inline]
    pub(super) fn take(&mut self, whose: T, from: NodeId, delivery: InlineDelivery) -> ReplyStatus {
        let answer = match delivery {
            InlineDelivery::Answered(Ok(Staged { reply, durability: Durability::None })) => {
                return ReplyStatus::Answered(reply);
            }
            InlineDelivery::Answered(Ok(Staged { reply, durability })) => {
                self.commit_later(from, durability);
                Ok(reply)
            }
            InlineDelivery::Answered(Err(refusal)) => Err(refusal),
            InlineDelivery::Unheard(staged) => {
                if let Ok(Staged { durability: durability @ (Durability::Policy(_) | Durability::Synced), .. }) = staged
                {
                    self.commit_later(from, durability);
                }
                return ReplyStatus::InVain;
            }
            InlineDelivery::Lost => return ReplyStatus::InVain,
        };
        self.held.push(HeldReply { whose, from, answer });
        ReplyStatus::Held
    }

    fn commit_later(&mut self, from: NodeId, durability: Durability) {
        match self.logs.iter_mut().find(|(node, _)| *node == from) {
            Some((_, deepest)) => *deepest = durability.max(*deepest),
            None => self.logs.push((from, durability)),
        }
    }

    /// Whether no reply is held back, and no log to be committed.
    pub(super) fn is_empty(&self) -> bool {
        self.held.is_empty() && self.logs.is_empty()
    }

    /// Commits every touched log, then delivers every answer: as it was, or as the refusal of a log that failed.
    pub(super) fn settle(&mut self, mut deliver: impl FnMut(T, NodeId, Result<Reply, Refusal>)) {
        let mut failed: Vec<(NodeId, Refusal)> = Vec::new();
        let replica = |node| iter::once(&self.nodes).chain(&self.earlier).find_map(|nodes| nodes.get(node));
        // Logs that another thread is writing come last: by then it has often written this round's records too.
        self.logs.retain(|(node, durability)| {
            let committed =
                replica(*node).map_or(Some(Err(Refusal::Stopped)), |replica| replica.try_commit(*durability));
            failed.extend(committed.as_ref().and_then(|committed| Some((*node, committed.clone().err()?))));
            committed.is_none()
        });
        for (node, durability) in self.logs.drain(..) {
            let committed = replica(node).map_or(Err(Refusal::Stopped), |replica| replica.commit(durability));
            failed.extend(committed.err().map(|refusal| (node, refusal)));
        }
        self.earlier.clear();
        for HeldReply { whose, from, answer } in self.held.drain(..) {
            let failure = failed.iter().find(|(node, _)| *node == from);
            let answer = answer.and_then(|reply| failure.map_or(Ok(reply), |(_, refusal)| Err(refusal.clone())));
            deliver(whose, from, answer);
        }
    }
}
