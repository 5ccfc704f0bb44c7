//! The keys that a batch of commands works on.
//!
//! Every key that a command will read is fetched before the first command runs. The commands then see those entries and each
//! other's writes. The writes go to the store when all commands have run.
//!
//! A short request can name more data than there is memory. So the set keeps values only up to a limit in bytes. Of further
//! keys it keeps all but the value, which is enough for `DEL`, `EXISTS` and `WATCH`.

use std::collections::{HashMap, HashSet};

use crate::api::Error;
use crate::server::limits::MAX_CLIENT_MEMORY;
use crate::server::redis::resp::MAX_REQUEST_BYTES;
use crate::types::{ByToken, Entry, Key, LimitError, Time, Value, Version};

/// The entries that a batch has fetched, and the writes that its commands have made. Errors are texts of error replies.
#[derive(Debug, Default)]
pub struct WorkingSet {
    /// The time of the batch on the engine's clock. All expiry times are on that clock too.
    pub now: Time,
    /// The same moment in microseconds since 1970.
    unix_now: Time,
    max_value: usize,
    /// An entry that the batch has written has no version yet, and shows [`Version::MAX`].
    entries: HashMap<Key, Result<Option<Entry>, String>, ByToken<0>>,
    /// The bytes of the fetched values in `entries`.
    fetched_bytes: usize,
    /// The keys whose values did not fit. Their entries have an empty value.
    omitted: HashSet<Key, ByToken<0>>,
    /// The writes, in order.
    pub writes: Vec<QueuedWrite>,
    /// The index in the batch of the command that runs.
    pub running: usize,
    /// The bytes of the values that the running job has put.
    pub job_bytes: usize,
}

/// A value that is neither deleted nor expired.
pub struct LiveValue {
    pub value: Value,
    pub expires: Option<Time>,
}

/// A write that has not been sent to the store yet.
#[derive(Debug)]
pub struct QueuedWrite {
    /// The index in the batch of the command that made it.
    pub command: usize,
    pub key: Key,
    /// `None` deletes the key.
    pub value: Option<Value>,
    pub expires: Option<Time>,
}

impl WorkingSet {
    /// Returns an empty set that accepts values of up to `max_value` bytes.
    pub fn new(max_value: usize) -> WorkingSet {
        WorkingSet { max_value, ..WorkingSet::default() }
    }

    /// Empties the set for a new batch, and keeps its memory.
    pub fn begin(&mut self, now: Time, unix_now: Time) {
        self.now = now;
        self.unix_now = unix_now;
        self.fetched_bytes = 0;
        self.entries.clear();
        self.omitted.clear();
        self.writes.clear();
    }

    /// Announces that a command will read `key`. Returns false if that was known.
    pub fn announce(&mut self, key: &Key) -> bool {
        let before = self.entries.len();
        self.entries.entry(key.clone()).or_insert(Ok(None));
        self.entries.len() > before
    }

    /// Stores the result of fetching an announced key.
    pub fn load(&mut self, key: &Key, mut fetched: Result<Option<Entry>, Error>) {
        if let Ok(Some(Entry { value: Some(value), .. })) = &mut fetched {
            if self.fetched_bytes + value.len() <= MAX_CLIENT_MEMORY {
                self.fetched_bytes += value.len();
            } else {
                *value = Value::default();
                self.omitted.insert(key.clone());
            }
        }
        if let Some(entry) = self.entries.get_mut(key) {
            *entry = fetched.map_err(|error| error.to_string());
        }
    }

    /// Returns the value of an announced key. Fails if the key could not be fetched, or its value did not fit.
    pub fn get(&self, key: &Key) -> Result<Option<LiveValue>, String> {
        let Some(entry) = self.entry(key)? else { return Ok(None) };
        let Some(value) = entry.visible(self.now) else { return Ok(None) };
        if self.omitted.contains(key) {
            return Err(READS_TOO_LARGE.to_owned());
        }
        Ok(Some(LiveValue { value: value.clone(), expires: entry.expires }))
    }

    /// Returns true if an announced key has a value. Fails if the key could not be fetched.
    pub fn exists(&self, key: &Key) -> Result<bool, String> {
        Ok(self.entry(key)?.is_some_and(|entry| entry.visible(self.now).is_some()))
    }

    /// Returns the version that `WATCH` compares: that of the live value, or [`Version::MAX`] after any write in this batch.
    pub fn version(&self, key: &Key) -> Result<Option<Version>, String> {
        let entry = self.entry(key)?.filter(|entry| entry.version == Version::MAX || entry.visible(self.now).is_some());
        Ok(entry.map(Entry::id))
    }

    fn entry(&self, key: &Key) -> Result<Option<&Entry>, String> {
        debug_assert!(self.entries.contains_key(key), "{key:?} was not announced");
        match self.entries.get(key) {
            Some(Ok(entry)) => Ok(entry.as_ref()),
            Some(Err(error)) => Err(error.clone()),
            None => Ok(None),
        }
    }

    /// Writes a value, or deletes the key if `expires` has passed. Fails if the value is too long, or the job has put too much.
    pub fn put(&mut self, key: Key, value: Value, expires: Option<Time>) -> Result<(), String> {
        self.check_length(value.len())?;
        self.check_room(value.len())?;
        self.job_bytes += value.len();

        if expires.is_some_and(|at| at <= self.now) {
            self.delete(key);
        } else {
            self.write(key, Some(value), expires);
        }
        Ok(())
    }

    /// Fails if the job may not put `bytes` more. Each `APPEND` of a byte makes a whole new value, so a small transaction
    /// could fill any memory.
    pub fn check_room(&self, bytes: usize) -> Result<(), String> {
        let fits = self.job_bytes + bytes <= MAX_REQUEST_BYTES;
        if fits { Ok(()) } else { Err("ERR the transaction writes more than 64 MiB; split it".to_owned()) }
    }

    /// Fails with E131 if a value of `len` bytes is too long.
    pub fn check_length(&self, len: usize) -> Result<(), String> {
        let max = self.max_value;
        if len <= max { Ok(()) } else { Err(format!("ERR {}", LimitError::Value { len, max })) }
    }

    pub fn delete(&mut self, key: Key) {
        self.write(key, None, None);
    }

    fn write(&mut self, key: Key, value: Option<Value>, expires: Option<Time>) {
        // A key that was not announced needs no entry, because no command of the batch reads it.
        if let Some(entry) = self.entries.get_mut(&key) {
            *entry = Ok(Some(Entry::new(value.clone(), Version::MAX, expires)));
            self.omitted.remove(&key);
        }
        self.writes.push(QueuedWrite { command: self.running, key, value, expires });
    }

    /// Converts microseconds since 1970 to the engine's clock.
    pub fn engine_time(&self, unix: Time) -> Time {
        // `since` stops at zero, so this adds the difference or subtracts it, whichever applies.
        self.now.plus(unix.since(self.unix_now)).since(self.unix_now.since(unix))
    }

    /// Converts a time on the engine's clock to microseconds since 1970.
    pub fn unix_time(&self, at: Time) -> Time {
        self.unix_now.plus(at.since(self.now)).since(self.now.since(at))
    }
}

const READS_TOO_LARGE: &str =
    "OOM the commands read more than 256 MiB at once, so this one has not run; ask for less at once";
