//! The values that a trace needs: those that it writes, and those that it expects to find.

use std::collections::HashMap;
use std::io;

use kvsim_core::types::Key;
use kvsim_sim::api::ClusterConfig;

use super::bad_field;
use super::operations::Operation;
use super::spooled::{Head, SpooledTrace};
use crate::command::bulk::input::FileProblem;
use crate::command::bulk::load::{MAX_MEMORY_GIB, fits_into_memory, memory_for};

/// The keys that a trace writes, deletes, or reads with a size.
#[derive(Default)]
pub(super) struct KeySizes {
    keys: HashMap<Box<[u8]>, Sizes>,
    /// The least memory that their copies need.
    memory: u64,
    written_bytes: u64,
    largest_written: u32,
}

#[derive(Clone, Copy)]
struct Sizes {
    /// The size of its value before the trace; 0 if the trace changes it before it tells one.
    first: u32,
    largest: u32,
}

impl KeySizes {
    pub fn add(
        &mut self,
        key: &[u8],
        Head { operation, size, .. }: Head,
    ) -> Result<(), FileProblem> {
        let (first, written) = match operation {
            Operation::Read if size == 0 => return Ok(()),
            Operation::Read => (size, 0),
            Operation::Write => (0, size),
            Operation::Delete => (0, 0),
        };
        self.written_bytes += u64::from(written);
        self.largest_written = self.largest_written.max(written);
        if let Some(Sizes { largest, .. }) = self.keys.get_mut(key) {
            *largest = written.max(*largest);
            return Ok(());
        }
        self.keys.insert(key.into(), Sizes { first, largest: first.max(written) });
        self.memory += memory_for(key.len());
        check(self.memory, 1)
    }

    /// Fails unless each key fits at its largest. Each value has at least `value_size` bytes.
    pub fn check_memory(
        &self,
        value_size: usize,
        config: &ClusterConfig,
    ) -> Result<(), FileProblem> {
        let size = |sizes: &Sizes| (sizes.largest as usize).clamp(value_size, config.max_value);
        let memory = self.keys.iter().map(|(key, sizes)| memory_for(key.len() + size(sizes)));
        check(memory.sum(), config.replicas)
    }

    /// Returns the keys that are read before they are changed, with their sizes, in byte order.
    pub fn read_first(&self, max_value: usize) -> Vec<(Key, usize)> {
        let read = self.keys.iter().filter(|(_, sizes)| sizes.first > 0);
        let mut keys: Vec<(Key, usize)> = read
            .filter_map(|(key, it)| Some((Key::new(key).ok()?, max_value.min(it.first as usize))))
            .collect();
        keys.sort_unstable_by(|(one, _), (other, _)| one.bytes().cmp(other.bytes()));
        keys
    }

    pub fn mean_written(&self, writes: u64) -> usize {
        (self.written_bytes / writes.max(1)) as usize
    }

    /// Counts the writes among the `rows`, and the keys to preload, that are above `max_value`.
    pub fn count_above(&self, max_value: usize, rows: &SpooledTrace) -> io::Result<u64> {
        let is_above = |size: u32| size as usize > max_value;
        let mut count = self.keys.values().filter(|sizes| is_above(sizes.first)).count() as u64;
        if is_above(self.largest_written) {
            for head in rows.heads() {
                let Head { operation, size, .. } = head?;
                count += u64::from(operation == Operation::Write && is_above(size));
            }
        }
        Ok(count)
    }
}

/// Parses a number of bytes. Logs have `-` or nothing for a row without a value.
pub(super) fn parse(line: u64, text: &str) -> Result<u32, FileProblem> {
    if matches!(text, "" | "-") {
        return Ok(0);
    }
    // A program that saves a column with gaps may write `512.0`.
    match text.parse::<f64>() {
        Ok(size) if size >= 0.0 && size.fract() == 0.0 => Ok(size as u32),
        _ => Err(bad_field(line, text, "a size", "give `--size` a column with numbers of bytes")),
    }
}

fn check(memory: u64, copies: u8) -> Result<(), FileProblem> {
    if fits_into_memory(memory, copies.into()) {
        return Ok(());
    }
    Err(FileProblem {
        problem: format!("the copies of its keys exceed the simulator's {MAX_MEMORY_GIB} GiB"),
        remedy: "play a part of the log, or cut its sizes with `config max-value`",
    })
}
