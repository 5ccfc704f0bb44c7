//! The parts of a simulation: an event queue in virtual time, a network with delays and faults, a hashed trace, the
//! format of recordings, and the checkers' rules.
//!
//! Nothing here knows about a cluster; [`Cluster`](crate::cluster::Cluster) puts the parts together. Nothing here reads
//! a clock, and every random number comes from a labelled stream, so equal seeds give equal runs.
//!
//! Tests: `tests.rs` beside `latency`, `network`, `queue`, `trace` and each checker; `tests/cli_save.rs` for recordings.

pub mod checkers;
pub mod delays;
pub mod latency;
pub mod network;
pub mod queue;
pub mod recording;
pub mod trace;

use std::collections::VecDeque;

/// Appends `item`. A queue that had `max` items already gives up its oldest one, which is returned.
pub(crate) fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, max: usize) -> Option<T> {
    let oldest = if queue.len() >= max { queue.pop_front() } else { None };
    queue.push_back(item);
    oldest
}
