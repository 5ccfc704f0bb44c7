//! Schedules the streams of a phase, so that all nodes work in parallel but none runs more than a
//! few streams.
//!
//! ```text
//! waiting <--a node is at its limit-- ready --start--> running --end--> finished
//!    +--a stream of that node ends------^
//! ```
//!
//! Each stream has one page in flight, so the per-node limit bounds the work queued ahead of a
//! client request. The duration of a phase depends on the busiest node, not on the number of
//! streams.

use std::collections::{BTreeMap, BTreeSet};

use super::stream::Stream;
use crate::types::NodeId;

/// The cluster-wide limit on running streams. Their pages pass through the leader: 64 MiB at the
/// usual page size.
const MAX_RUNNING: usize = 256;

/// The streams that have not ended, by their index in the phase's list.
#[derive(Debug, Default)]
pub struct StreamQueue {
    /// The streams that may be able to start.
    ready: BTreeSet<usize>,
    /// The streams blocked by each node's limit. They are reconsidered only when one of its streams
    /// ends.
    waiting: BTreeMap<NodeId, Vec<usize>>,
    /// The number of running streams that each node sends or receives.
    load: BTreeMap<NodeId, usize>,
    running: usize,
}

impl StreamQueue {
    /// Returns a queue of `count` streams, none of which has started.
    pub fn new(count: usize) -> StreamQueue {
        StreamQueue { ready: (0..count).collect(), ..StreamQueue::default() }
    }

    /// Returns a stream whose nodes both run fewer than `per_node`. It runs until
    /// [`StreamQueue::end`].
    pub fn start(&mut self, streams: &[Stream], per_node: usize) -> Option<usize> {
        while self.running < MAX_RUNNING {
            let index = self.ready.pop_first()?;
            let nodes = [streams[index].donor, streams[index].receiver];
            let is_full = |node: &NodeId| self.load.get(node).is_some_and(|load| *load >= per_node);
            if let Some(full_node) = nodes.into_iter().find(is_full) {
                self.waiting.entry(full_node).or_default().push(index);
                continue;
            }

            for node in nodes {
                *self.load.entry(node).or_default() += 1;
            }
            self.running += 1;
            return Some(index);
        }
        None
    }

    /// Records the end of a running stream.
    pub fn end(&mut self, stream: &Stream) {
        self.running -= 1;
        for node in [stream.donor, stream.receiver] {
            self.load.entry(node).and_modify(|load| *load -= 1);
            self.ready.extend(self.waiting.remove(&node).unwrap_or_default());
        }
    }

    /// Returns the streams that have yet to start.
    pub fn unstarted(&self) -> impl Iterator<Item = usize> {
        self.ready.iter().chain(self.waiting.values().flatten()).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::super::stream::{StreamKind, StreamPlan};
    use super::*;
    use crate::types::{Epoch, TokenRange};

    /// Runs equally long streams between all pairs of nodes. Returns the streams of each round.
    fn rounds(nodes: u32, per_node: usize) -> Vec<Vec<[NodeId; 2]>> {
        let nodes: Vec<NodeId> = (1..=nodes).map(NodeId).collect();
        let mut plan = StreamPlan::default();
        plan.add(StreamKind::Merge, &nodes, &nodes, TokenRange::ALL);
        let streams: Vec<Stream> = plan.into_streams(Epoch(1)).collect();

        let mut queue = StreamQueue::new(streams.len());
        let mut rounds = Vec::new();
        while queue.unstarted().next().is_some() {
            let running: Vec<usize> =
                std::iter::from_fn(|| queue.start(&streams, per_node)).collect();
            assert!(!running.is_empty());
            running.iter().for_each(|index| queue.end(&streams[*index]));
            rounds.push(
                running
                    .iter()
                    .map(|index| [streams[*index].donor, streams[*index].receiver])
                    .collect(),
            );
        }
        rounds
    }

    #[test]
    fn all_nodes_work_within_their_limit() {
        let rounds = rounds(20, 2);
        assert_eq!(rounds.concat().len(), 20 * 19);
        // Each node has 38 streams, so no order takes fewer than 19 rounds.
        assert!(rounds.len() < 2 * 19, "{} rounds", rounds.len());
        for round in rounds {
            let load = |node| round.iter().filter(|pair| pair.contains(&NodeId(node))).count();
            assert!((1..=20).all(|node| load(node) <= 2), "{round:?}");
        }
    }

    #[test]
    fn leader_holds_a_limited_number_of_pages() {
        assert_eq!(rounds(40, 100).iter().map(Vec::len).max(), Some(MAX_RUNNING));
    }
}
