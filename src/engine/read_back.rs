//! Rereads every key in a history of requests, and adds the reads to that history, so that the
//! checker can tell a lost write from a late one.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;

use kvsim_core::types::{CacheMode, Key, Level};
use kvsim_sim::api::{Error, ErrorCode, KeyAction};

use super::adapter::{Client, Request, Retry};
use super::workload::SharedHistory;

/// A queue of keys to read, shared by several clients.
pub struct ReadBack<'a> {
    history: &'a SharedHistory,
    level: Level,
    retry: &'a Retry,
    keys: Vec<Key>,
    /// The index of the next key.
    next: AtomicUsize,
    /// The number of keys that were read successfully.
    successes: AtomicUsize,
    timeouts: AtomicUsize,
}

impl<'a> ReadBack<'a> {
    pub fn new(history: &'a SharedHistory, level: Level, retry: &'a Retry) -> ReadBack<'a> {
        let keys =
            history.recorder().keys().iter().filter_map(|key| Key::new(&**key).ok()).collect();
        ReadBack {
            history,
            level,
            retry,
            keys,
            next: 0.into(),
            successes: 0.into(),
            timeouts: 0.into(),
        }
    }

    /// Reads with `client`, plus `new_clients` on threads of their own if there are many keys.
    /// `progress` gets the number of keys begun and the total. Returns the number of unread keys.
    pub fn run(
        &self,
        client: &mut dyn Client,
        new_clients: impl Iterator<Item = Box<dyn Client>>,
        progress: &mut dyn FnMut(u64, u64),
    ) -> usize {
        thread::scope(|scope| {
            for mut client in new_clients.take(self.keys.len() / KEYS_PER_CLIENT) {
                // If a thread cannot start, the others read its keys.
                let _ = thread::Builder::new()
                    .spawn_scoped(scope, move || while self.read_next(&mut *client) {});
            }
            while self.read_next(client) {
                progress(
                    self.next.load(Relaxed).min(self.keys.len()) as u64,
                    self.keys.len() as u64,
                );
            }
        });
        self.keys.len() - self.successes.load(Relaxed)
    }

    /// Reads one key. Returns false when reading should stop.
    fn read_next(&self, client: &mut dyn Client) -> bool {
        // Without a limit, a cluster that is down would take one timeout for each key.
        if self.retry.is_interrupted() || self.timeouts.load(Relaxed) >= MAX_TIMEOUTS {
            return false;
        }
        let Some(key) = self.keys.get(self.next.fetch_add(1, Relaxed)) else { return false };
        let get =
            Request { cache: CacheMode::Peek, ..Request::new(key, &KeyAction::Get, self.level) };
        match self.history.call(client, &get) {
            Ok(_) => {
                self.successes.fetch_add(1, Relaxed);
            }
            Err(error) if may_have_timed_out(&error) => {
                self.timeouts.fetch_add(1, Relaxed);
            }
            Err(_) => {}
        }
        true
    }
}

fn may_have_timed_out(error: &Error) -> bool {
    // If no node answered, the client tried several, and may have timed out on them.
    matches!(error, Error::NoNodeAnswered { .. }) || error.code() == ErrorCode::Timeout
}

/// The maximum number of additional clients. One client would need minutes for a workload's keys on
/// a slow network.
pub const MAX_NEW_CLIENTS: usize = 7;
/// One additional client is started for every this many keys.
const KEYS_PER_CLIENT: usize = 100;
/// Reading stops after this many timeouts.
const MAX_TIMEOUTS: usize = 10;
