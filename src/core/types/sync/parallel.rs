//! Spreads a few pieces of work over short-lived threads.
//!
//! A thread pool would be no faster for work as long as an fsync, and would not survive a `fork`.

use std::iter;
use std::panic::resume_unwind;

use super::{Mutex, PoisonError, thread};

/// Calls `work` for each item, on at most `max_threads` threads including this one. Returns the
/// results in any order.
///
/// With one thread the calls are in order. If the OS cannot create a thread, the others do its
/// share.
pub fn map_in_parallel<T: Send, R: Send>(
    items: Vec<T>,
    max_threads: usize,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let threads = max_threads.min(items.len());
    if threads < 2 {
        return items.into_iter().map(work).collect();
    }

    // The threads take items from one queue until it is empty.
    let queue = Mutex::new(items);
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).pop();
    let work_off = || iter::from_fn(next).map(&work).collect::<Vec<_>>();
    thread::scope(|scope| {
        let others: Vec<_> = (1..threads).filter_map(|_| try_spawn(scope, work_off)).collect();

        // This thread does its share before it waits for the others.
        let mut results = work_off();
        for other in others {
            match other.join() {
                Ok(other_results) => results.extend(other_results),
                Err(panic) => resume_unwind(panic),
            }
        }
        results
    })
}

/// Spawns a scoped thread. Returns `None` if the OS cannot create one.
fn try_spawn<'scope, T: Send + 'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    work: impl FnOnce() -> T + Send + 'scope,
) -> Option<thread::ScopedJoinHandle<'scope, T>> {
    #[cfg(shuttle)]
    return Some(scope.spawn(work));
    #[cfg(not(shuttle))]
    thread::Builder::new().spawn_scoped(scope, work).ok()
}
