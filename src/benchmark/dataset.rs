//! The keys and values of a benchmark.
//!
//! Keys are generated up front. The benchmark gives each write a number, its *generation*, and the
//! value follows from the key's number and the generation. So a read can tell which write it has
//! found:
//!
//! ```text
//! | key number (4 bytes) | generation (4 bytes) | a slice of the noise, selected by both |
//! ```
//!
//! The *noise* is one buffer of random bytes, so building a value costs one copy, and checking it
//! one comparison. A value of less than 8 bytes has no room for the generation, and is always the
//! same.

use kvsim_core::types::rng::{Rng, RngStreams};

use super::flags::Settings;

/// Keys by number, and their values by generation.
#[derive(Debug)]
pub struct Dataset {
    keys: Vec<[u8; KEY_BYTES]>,
    /// The random bytes from which the values are cut.
    noise: Vec<u8>,
    value_bytes: usize,
    streams: RngStreams,
}

impl Dataset {
    pub fn new(settings: &Settings) -> Dataset {
        let streams = RngStreams::new(settings.cluster.seed);
        let mut rng = streams.stream("noise");
        let words = (settings.value_bytes + NOISE_OFFSETS).div_ceil(8);
        Dataset {
            keys: (0..settings.keys).map(key).collect(),
            noise: (0..words).flat_map(|_| rng.next_u64().to_le_bytes()).collect(),
            value_bytes: settings.value_bytes,
            streams,
        }
    }

    /// Returns the number of keys. They are numbered from 0.
    pub fn len(&self) -> u32 {
        self.keys.len() as u32
    }

    /// Returns the key with a number below [`Dataset::len`].
    pub fn key(&self, number: u32) -> &[u8] {
        &self.keys[number as usize]
    }

    /// Returns the generator that chooses the keys of one thread.
    pub fn order(&self, thread: usize) -> Rng {
        self.streams.stream(&format!("keys of thread {thread}"))
    }

    /// Picks a key uniformly at random.
    pub fn choose(&self, rng: &mut Rng) -> u32 {
        rng.below(u64::from(self.len())) as u32
    }

    /// Replaces `value` by the value of a key in a generation.
    pub fn fill(&self, key: u32, generation: u32, value: &mut Vec<u8>) {
        let generation = self.stored_generation(generation);
        value.clear();
        value.extend(key.to_le_bytes());
        value.extend(generation.to_le_bytes());
        value.extend(self.noise_of(key, generation));
        value.truncate(self.value_bytes);
    }

    /// Returns the generation of a value that was read, or an error if the key never had this
    /// value.
    pub fn generation(&self, key: u32, value: Option<&[u8]>) -> Result<u32, String> {
        let Some(value) = value else {
            return Err(format!("{} is missing", String::from_utf8_lossy(self.key(key))));
        };

        // Take the generation from the header, then compare the value with the one of that
        // generation. A value that is shorter than the header has generation 0.
        let (header, noise) = value.split_at(value.len().min(HEADER_BYTES));
        let generation = match *header {
            [_, _, _, _, a, b, c, d] => u32::from_le_bytes([a, b, c, d]),
            _ => 0,
        };
        let expected_header = [key.to_le_bytes(), generation.to_le_bytes()];
        let was_written = value.len() == self.value_bytes
            && expected_header.as_flattened().starts_with(header)
            && noise == self.noise_of(key, generation);
        if !was_written {
            return Err(format!(
                "{} has a value that was not written",
                String::from_utf8_lossy(self.key(key))
            ));
        }
        Ok(generation)
    }

    /// Returns the generation that a read finds after a write of `generation`: the same one, or 0
    /// if the values are too short to hold a generation.
    pub fn stored_generation(&self, generation: u32) -> u32 {
        if self.value_bytes < HEADER_BYTES { 0 } else { generation }
    }

    /// Returns the bytes that follow the header in the value of a key in a generation.
    fn noise_of(&self, key: u32, generation: u32) -> &[u8] {
        let start = key.wrapping_add(generation.wrapping_mul(31)) as usize % NOISE_OFFSETS;
        &self.noise[start..start + self.value_bytes.saturating_sub(HEADER_BYTES)]
    }
}

/// Returns `key:` and twelve digits, like the keys of redis-benchmark.
fn key(number: u32) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    key.copy_from_slice(format!("key:{number:012}").as_bytes());
    key
}

const KEY_BYTES: usize = 16;
/// The size of the value header: key number and generation.
const HEADER_BYTES: usize = 8;
/// The number of offsets at which a value's slice of the noise can begin.
const NOISE_OFFSETS: usize = 4_096;

#[cfg(test)]
mod tests;
