//! Reads all keys as `dump` does, in the middle of the faults.

use kvsim_core::types::{Key, Level};

use super::SeedRun;
use crate::watcher::probes::Probe;

/// More dumps would use up the read faults that are meant for the clients.
pub(super) const STEPS_PER_DUMP: usize = 16;

impl SeedRun<'_> {
    /// Takes an agreed read of each key. The cluster compares it with the acknowledged writes
    /// (KV-3, KV-4). The other keys would get gets, which the clients try all the time.
    pub(super) fn dump(&mut self) {
        let key = |name: &String| Key::new(name).expect("the keys of a plan are short");
        let keys: Vec<Key> = self.clients.keys.iter().map(key).collect();
        let mut rest = &keys[..];
        while !rest.is_empty() {
            let reads = self.cluster.read_agreed(rest, Some(Level::Quorum));
            rest = &rest[reads.len()..];
            for read in reads {
                let probe = if read.is_some() { Probe::AgreedRead } else { Probe::DisputedRead };
                *self.outcome.probes.entry(probe).or_default() += 1;
            }
        }
    }
}
