//! Delivers requests to replicas, and holds their replies back until each touched WAL is committed
//! once.
//!
//! To *stage* a request, a replica applies it and buffers its WAL records. Its reply may be
//! released only once those records are committed. So the driver calls [`CommitRound::send`] for
//! every request that is ready, and then [`CommitRound::commit`], which releases the replies. That
//! is one *round*.

use std::{iter, mem};

use super::{InlineDriver, NodeTable};
use crate::node::{Durability, Staged};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::storage::disk::MAX_PARALLEL_SYNCS;
use crate::types::sync::{Arc, Guard};
use crate::types::{NodeId, Time};

/// The requests staged since the last commit. A tag `T` identifies each reply. Allocates only if a
/// reply is held back.
pub struct CommitRound<'a, T> {
    driver: &'a InlineDriver,
    /// The reachable replicas, which this guard keeps alive.
    pub nodes: Guard<Arc<NodeTable>>,
    /// The earlier values of `nodes`. A node may leave while its reply is held back, and `commit`
    /// must still find its WAL.
    old_tables: Vec<Guard<Arc<NodeTable>>>,
    /// The replies that are held back, with their tags and senders.
    held_replies: Vec<(T, NodeId, Result<Reply, Refusal>)>,
    /// Each touched WAL, and how far it must be committed. There are few, so a linear search
    /// suffices.
    wals: Vec<(NodeId, Durability)>,
}

impl<'a, T> CommitRound<'a, T> {
    pub fn new(driver: &'a InlineDriver) -> Self {
        CommitRound {
            driver,
            nodes: driver.nodes(),
            old_tables: Vec::new(),
            held_replies: Vec::new(),
            wals: Vec::new(),
        }
    }

    /// Switches to the driver's current table of nodes.
    pub fn refresh(&mut self) {
        let before = mem::replace(&mut self.nodes, self.driver.nodes());
        if !self.is_empty() {
            self.old_tables.push(before);
        }
    }

    /// Stages a request, and returns its reply unless that is held back.
    #[inline]
    pub fn send(&mut self, tag: T, to: NodeId, now: Time, request: &Request) -> Option<Reply> {
        if self.nodes.get(to).is_none() {
            // The node may have joined since the round began.
            self.refresh();
        }
        self.reply_or_hold(tag, to, self.stage(to, now, request))
    }

    /// Stages a request at the replica `to`. Pass the result to [`CommitRound::reply_or_hold`].
    #[inline]
    pub fn stage(&self, to: NodeId, now: Time, request: &Request) -> Result<Staged, Refusal> {
        let Some(replica) = self.nodes.get(to) else {
            // A node leaves the table only after a topology without it is published. So the sender
            // normally has an older topology, and gets the current one to plan again.
            let topology = self.driver.topology.load_full();
            return Err(if topology.name(to).is_some() {
                Refusal::Stopped
            } else {
                Refusal::Stale { topology }
            });
        };
        replica.stage(now, request)
    }

    /// Returns the reply of `from` if it depends on no WAL, and otherwise holds it back. A refusal
    /// is held back too, so that it does not overtake the acknowledgements that are already held.
    #[inline]
    pub fn reply_or_hold(
        &mut self,
        tag: T,
        from: NodeId,
        staged: Result<Staged, Refusal>,
    ) -> Option<Reply> {
        let answer = match staged {
            Ok(Staged { reply, durability: Durability::None }) => return Some(reply),
            Ok(Staged { reply, durability }) => {
                self.commit_later(from, durability);
                Ok(reply)
            }
            Err(refusal) => Err(refusal),
        };
        self.held_replies.push((tag, from, answer));
        None
    }

    fn commit_later(&mut self, from: NodeId, durability: Durability) {
        match self.wals.iter_mut().find(|(node, _)| *node == from) {
            Some((_, highest)) => *highest = durability.max(*highest),
            None => self.wals.push((from, durability)),
        }
    }

    /// Returns true if no reply is held back.
    pub fn is_empty(&self) -> bool {
        self.held_replies.is_empty()
    }

    /// Commits every touched WAL, then passes on every reply. A reply from a WAL that failed
    /// becomes a refusal.
    pub fn commit(&mut self, mut on_answer: impl FnMut(T, NodeId, Result<Reply, Refusal>)) {
        let mut failed: Vec<(NodeId, Refusal)> = Vec::new();
        let find_replica = |node| {
            iter::once(&self.nodes).chain(&self.old_tables).find_map(|nodes| nodes.get(node))
        };

        // Fsyncs are slow, so all threads share them. The steps below then only get the results.
        let mut unsynced = Vec::new();
        for &(node, durability) in &self.wals {
            if let Some(replica) = find_replica(node)
                && replica.awaits_fsync(durability)
            {
                unsynced.push((replica, durability));
            }
        }
        if !unsynced.is_empty() {
            let max_threads = self.driver.max_threads.min(MAX_PARALLEL_SYNCS);
            self.driver.group_commit.wait_for(&unsynced, max_threads);
        }

        // Commit the WALs that are free, and keep those that another thread is writing.
        self.wals.retain(|&(node, durability)| {
            match find_replica(node).and_then(|replica| replica.try_commit(durability)) {
                Some(Ok(())) => false,
                Some(Err(refusal)) => {
                    failed.push((node, refusal));
                    false
                }
                None => true,
            }
        });

        // Then wait for the rest. By now the other thread has often written this round's records.
        for (node, durability) in self.wals.drain(..) {
            let committed = match find_replica(node) {
                Some(replica) => replica.commit(durability),
                None => Err(Refusal::Stopped),
            };
            if let Err(refusal) = committed {
                failed.push((node, refusal));
            }
        }

        // Old tables keep withdrawn replicas alive, which blocks a server's removal.
        self.old_tables.clear();

        // Release the replies. A replica whose commit failed must not acknowledge anything.
        for (tag, from, answer) in self.held_replies.drain(..) {
            let failure = failed.iter().find(|(node, _)| *node == from);
            match failure {
                Some((_, refusal)) if answer.is_ok() => on_answer(tag, from, Err(refusal.clone())),
                _ => on_answer(tag, from, answer),
            }
        }
    }
}
