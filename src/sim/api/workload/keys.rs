//! Chooses the key of each request of `clients`. Keys are numbers here: first come the keys that
//! the clients read and write, from 0, and then any read-only keys.

use kvsim_core::types::rng::Rng;
use xxhash_rust::xxh3::xxh3_64;

use crate::api::report::{ClientsOptions, Preset};

/// The keys of one run.
#[derive(Debug)]
pub(super) struct KeyChooser {
    /// The named workload, if any.
    preset: Option<Preset>,
    /// The exponent of the Zipf distribution. With 0, all keys are equally popular.
    zipf: f64,
    /// The number of writable keys. It grows when an insert is acknowledged.
    count: u64,
    /// The number of read-only keys.
    pub read_only: u64,
    /// The key of the next insert.
    next_new: u64,
}

impl KeyChooser {
    pub fn new(options: &ClientsOptions) -> KeyChooser {
        let ClientsOptions { preset, zipf, keys: count, .. } = *options;
        KeyChooser {
            preset,
            zipf,
            count,
            read_only: 0,
            next_new: if preset == Some(Preset::YcsbLoad) { 0 } else { count },
        }
    }

    /// Draws a writable or a read-only key.
    pub fn existing(&self, rng: &mut Rng) -> u64 {
        self.draw(self.count + self.read_only, rng)
    }

    /// Returns `key` if it may be written, or else draws one that may.
    pub fn writable(&self, key: u64, rng: &mut Rng) -> u64 {
        if key < self.count { key } else { self.draw(self.count, rng) }
    }

    /// Draws one of the first `count` keys.
    fn draw(&self, count: u64, rng: &mut Rng) -> u64 {
        match self.preset {
            _ if self.zipf == 0.0 => rng.below(count),
            None => zipf_rank(count, self.zipf, rng) - 1,
            // Workload D prefers the latest keys.
            Some(Preset::YcsbD) => count - zipf_rank(count, self.zipf, rng),
            // YCSB draws from a fixed number of ranks, and hashes the rank to a key. So however
            // many keys there are, the hottest gets at least the share of rank 1, which is 3.8 %.
            Some(_) => xxh3_64(&zipf_rank(YCSB_RANKS, self.zipf, rng).to_le_bytes()) % count,
        }
    }

    /// Returns the key of an insert.
    pub fn next_new(&mut self) -> u64 {
        let key = self.next_new;
        self.next_new += 1;
        key
    }

    /// Records an acknowledged write. If it was an insert, its key can be drawn from now on.
    pub fn on_written(&mut self, key: u64) {
        self.count = self.count.max(key + 1);
    }

    /// Returns true once [`Preset::YcsbLoad`] has issued its last key.
    pub fn is_loaded(&self) -> bool {
        self.preset == Some(Preset::YcsbLoad) && self.next_new >= self.count
    }
}

/// Draws a rank from 1 to `ranks`, where rank i has a weight of 1/i^`exponent`.
///
/// Uses rejection sampling, which needs no table (Devroye, "Non-Uniform Random Variate Generation",
/// 1986, chapter 2). The envelope is 1 up to x = 1, and 1/x^`exponent` from there.
fn zipf_rank(ranks: u64, exponent: f64, rng: &mut Rng) -> u64 {
    let power = 1.0 - exponent;
    // The general formulas divide by `power`. Near 0 they tend to the logarithm and its inverse.
    let is_harmonic = power.abs() < 1e-9;
    // The area under the envelope is 1 up to x = 1, and `tail` from there to the last rank.
    let tail = if is_harmonic {
        libm::log(ranks as f64)
    } else {
        (libm::pow(ranks as f64, power) - 1.0) / power
    };

    loop {
        // Draw a point under the envelope. A negative area stands for the part up to x = 1.
        let area = rng.unit() * (1.0 + tail) - 1.0;
        if area < 0.0 {
            return 1;
        }

        // Find the x at which the tail has this area, and round it up to a rank.
        let x =
            if is_harmonic { libm::exp(area) } else { libm::pow(1.0 + area * power, 1.0 / power) };
        let rank = (x as u64).saturating_add(1).min(ranks);

        // Accept the rank with the ratio of its weight to the envelope at x.
        if rng.unit() < libm::pow(x / rank as f64, exponent) {
            return rank;
        }
    }
}

/// `ITEM_COUNT` of YCSB's `ScrambledZipfianGenerator`.
const YCSB_RANKS: u64 = 10_000_000_000;
