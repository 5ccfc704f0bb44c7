//! Queues that keep only their newest items.

use std::collections::VecDeque;

/// Appends `item`. If the queue already holds `max` items, evicts and returns the oldest.
#[inline]
pub fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, max: usize) -> Option<T> {
    let oldest = if queue.len() >= max { queue.pop_front() } else { None };
    queue.push_back(item);
    oldest
}
