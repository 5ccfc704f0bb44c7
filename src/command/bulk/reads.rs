//! Reads many keys in batches, for `dump` and for the check of `load`.
//!
//! Each batch begins with [agreed reads](kvsim_core::node::agreed_reads), where the backend has
//! them. The keys that those do not settle get gets.

use std::collections::VecDeque;

use kvsim_core::node::agreed_reads::AgreedRead;
use kvsim_core::types::{CacheMode, Key, Level};
use kvsim_sim::api::{Error, KeyAction, KeyRequest, OpReport, ReadReport, RequestOptions};

use super::window::MAX_BYTES;
use crate::command::{CommandBackend, CommandError};

/// Sizes each batch to about [`MAX_BYTES`]. A scan does not report the sizes of values, so it
/// assumes that the next ones are like the last.
pub(super) struct KeyReader {
    options: RequestOptions,
    batch_size: usize,
    /// The number of gets at once. It begins at 1, because their values may be large.
    gets: usize,
}

impl KeyReader {
    pub fn new(options: &RequestOptions) -> KeyReader {
        // Reading every key through the caches would evict the values that clients use.
        let options = RequestOptions { cache: CacheMode::Peek, ..options.clone() };
        KeyReader { options, batch_size: FIRST_BATCH, gets: 1 }
    }

    pub fn level(&self) -> Option<Level> {
        self.options.level
    }

    /// Reads `keys`, and passes each to `on_read` with its reply, in order. A report has only the
    /// key, its value and its TTL.
    pub fn read(
        &mut self,
        backend: &mut dyn CommandBackend,
        mut keys: &[Vec<u8>],
        mut on_read: impl FnMut(&Key, Result<ReadReport, Error>) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        while !keys.is_empty() {
            let done = self.read_batch(backend, keys, &mut on_read)?;
            keys = &keys[done..];
        }
        Ok(())
    }

    /// Reads the first of `keys`, and returns their number.
    fn read_batch(
        &mut self,
        backend: &mut dyn CommandBackend,
        keys: &[Vec<u8>],
        mut on_read: impl FnMut(&Key, Result<ReadReport, Error>) -> Result<(), CommandError>,
    ) -> Result<usize, CommandError> {
        check_goes_on(backend)?;
        let keys = keys.iter().take(self.batch_size).map(Key::new);
        let keys = keys.collect::<Result<Vec<_>, _>>().map_err(Error::from)?;
        // `--via` asks for the view of one coordinator, which only its gets have.
        let agreed = match self.options.via {
            None => backend.read_agreed(&keys, self.options.level),
            Some(_) => None,
        };
        let agreed = agreed.unwrap_or_else(|| keys.iter().map(|_| None).collect());

        let disputed = keys.iter().zip(&agreed).filter(|(_, read)| read.is_none());
        let mut disputed: VecDeque<&Key> = disputed.map(|(key, _)| key).collect();
        let mut replies = VecDeque::new();
        let mut bytes = 0;
        let count = agreed.len();
        for (key, read) in keys.iter().zip(agreed) {
            if read.is_none() && replies.is_empty() {
                replies = self.get(backend, &mut disputed)?;
            }
            let read = match read {
                Some(read) => Ok(report(key, &read)),
                None => replies.pop_front().expect("a batch answers its first get"),
            };
            bytes += read.as_ref().map_or(0, value_bytes);
            on_read(key, read)?;
        }

        self.batch_size = fitting(bytes, count).min(count * GROWTH).min(MAX_BATCH);
        Ok(count)
    }

    /// Sends gets for the first of `keys`, and removes those that have a reply.
    fn get(
        &mut self,
        backend: &mut dyn CommandBackend,
        keys: &mut VecDeque<&Key>,
    ) -> Result<VecDeque<Result<ReadReport, Error>>, CommandError> {
        check_goes_on(backend)?;
        let get = |key: &&Key| KeyRequest {
            key: (*key).clone(),
            action: KeyAction::Get,
            options: self.options.clone(),
        };
        let replies = backend.call_batch(keys.iter().take(self.gets).map(get).collect());
        let replies: VecDeque<_> =
            replies.into_iter().map(|it| it.map(OpReport::into_read)).collect();
        keys.drain(..replies.len());

        let bytes = replies.iter().flatten().map(value_bytes).sum();
        self.gets = fitting(bytes, replies.len()).min(backend.max_batch());
        Ok(replies)
    }
}

fn check_goes_on(backend: &mut dyn CommandBackend) -> Result<(), CommandError> {
    if backend.must_stop() {
        return Err(CommandError::stopped("dump", ", so no file was written"));
    }
    Ok(())
}

fn report(key: &Key, read: &AgreedRead) -> ReadReport {
    ReadReport {
        key: key.bytes().to_vec(),
        value: read.value().cloned(),
        ttl: read.entry.as_ref().and_then(|entry| entry.ttl(read.now)).map(Into::into),
        ..ReadReport::default()
    }
}

fn value_bytes(read: &ReadReport) -> usize {
    read.value.as_ref().map_or(0, |value| value.len())
}

/// Returns how many values fit into a batch, if `count` of them have so many `bytes`.
fn fitting(bytes: usize, count: usize) -> usize {
    let mean_bytes = (bytes / count.max(1)).max(1);
    (MAX_BYTES / mean_bytes).max(1)
}

const FIRST_BATCH: usize = 256;
/// A batch has at most this many times the keys of the last one. Replicas cut their replies if
/// their disks are slow, and what the others have read beyond that point is wasted.
const GROWTH: usize = 4;
/// Enough to make the cost of a round trip negligible.
const MAX_BATCH: usize = 4_096;
