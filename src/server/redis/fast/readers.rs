//! Spreads the reads of a batch over threads, one for each core.
//!
//! A key's value comes from its first replica, through that replica's cache and log. So all keys with the same first replica go
//! to one thread: two threads on one cache and one file would contend for memory more than they help each other.
//!
//! # Caveats
//! Threads beyond the number of nodes stay idle.

use std::cmp::Reverse;

use rayon::{ThreadPool, ThreadPoolBuilder};

use crate::api::Error;
use crate::embedded::ExclusiveBatch;
use crate::types::{Entry, Key};

#[cfg(test)]
mod tests;

/// The threads that read.
pub struct ReaderPool {
    /// The threads besides the caller's, if there are any.
    others: Option<ThreadPool>,
}

type KeyRead = Result<Option<Entry>, Error>;

/// The keys that one thread reads, and the results.
#[derive(Default)]
struct ReaderShare {
    keys: Vec<Key>,
    reads: Vec<KeyRead>,
}

impl ReaderPool {
    /// Returns a pool of `threads`, counting the caller's. If the system refuses threads, the caller reads alone.
    pub fn new(threads: usize) -> ReaderPool {
        let others = threads.saturating_sub(1);
        // Asked for 0 threads, rayon would choose a number itself.
        if others == 0 {
            return ReaderPool { others: None };
        }
        let builder = ThreadPoolBuilder::new().num_threads(others).thread_name(|nth| format!("reader{nth}"));
        ReaderPool { others: builder.build().ok() }
    }

    /// Reads each key, and passes the results to `load` in any order.
    pub fn read(&self, batch: &ExclusiveBatch<'_>, keys: Vec<Key>, mut load: impl FnMut(&Key, KeyRead)) {
        let mut shares = self.share_out(batch, keys);
        let read = |share: &mut ReaderShare| share.reads = batch.read(&share.keys);
        match (&self.others, &mut shares[..]) {
            (Some(others), [own, rest @ ..]) if !rest.is_empty() => others.in_place_scope(|scope| {
                for share in rest {
                    scope.spawn(move |_| read(share));
                }
                read(own);
            }),
            (_, shares) => {
                for share in shares {
                    read(share);
                }
            }
        }

        for ReaderShare { keys, reads } in shares {
            for (key, result) in keys.iter().zip(reads) {
                load(key, result);
            }
        }
    }

    fn share_out(&self, batch: &ExclusiveBatch<'_>, keys: Vec<Key>) -> Vec<ReaderShare> {
        let threads = 1 + self.others.as_ref().map_or(0, ThreadPool::current_num_threads);
        let count = threads.min(keys.len() / MIN_SHARE);
        if count <= 1 {
            return vec![ReaderShare { keys, reads: Vec::new() }];
        }

        let mut shares: Vec<ReaderShare> = (0..count).map(|_| ReaderShare::default()).collect();
        for key in keys {
            let node = batch.first_replica(&key).map_or(0, |node| node.0 as usize);
            shares[node % count].keys.push(key);
        }
        // The largest share is the caller's, since that thread is awake already.
        shares.sort_by_key(|share| Reverse(share.keys.len()));
        shares
    }
}

/// The fewest keys for another thread. Reading them takes several times as long as waking it.
const MIN_SHARE: usize = 64;
