//! Random numbers that are the same on every machine: xoshiro256++ (Blackman and Vigna, "Scrambled
//! Linear Pseudorandom Number Generators", 2021), seeded through SplitMix64 (Steele, Lea and Flood,
//! 2014).
//!
//! One seed gives a stream for each purpose. Drawing from one stream never affects another, so a
//! cluster with a slower disk sees the same network. The generator is not cryptographic.

use rand_xoshiro::Xoshiro256PlusPlus;
use rand_xoshiro::rand_core::{Rng as _, SeedableRng};
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The independent random streams of one seed, one for each purpose.
#[derive(Clone, Copy, Debug)]
pub struct RngStreams {
    seed: u64,
}

impl RngStreams {
    /// Creates the streams of `seed`.
    pub fn new(seed: u64) -> RngStreams {
        RngStreams { seed }
    }

    /// Returns a new generator for `purpose`.
    pub fn stream(&self, purpose: &str) -> Rng {
        Rng::from_seed(self.number(purpose))
    }

    /// Returns a new generator for one event. `facts` distinguish it from other events of the same
    /// `kind`.
    pub fn for_event(&self, kind: &str, facts: &[u64]) -> Rng {
        let mut seed = self.number(kind);
        for fact in facts {
            seed = xxh3_64_with_seed(&fact.to_le_bytes(), seed);
        }
        Rng::from_seed(seed)
    }

    /// Returns a fixed number for `purpose`, such as an identity.
    pub fn number(&self, purpose: &str) -> u64 {
        xxh3_64_with_seed(purpose.as_bytes(), self.seed)
    }
}

/// A xoshiro256++ generator. Its period is 2^256 - 1.
///
/// Implements its own distributions, because `rand`'s may change between versions.
#[derive(Clone, Debug)]
pub struct Rng(Xoshiro256PlusPlus);

impl Rng {
    /// Creates a generator whose state is the first four outputs of SplitMix64 from `seed`.
    pub fn from_seed(seed: u64) -> Rng {
        Rng(Xoshiro256PlusPlus::seed_from_u64(seed))
    }

    /// Returns the next 64 bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number in `0.0..1.0`, with 53 random bits.
    pub fn unit(&mut self) -> f64 {
        (self.next_u64() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// Returns a uniform number in `0..bound`, or 0 if `bound` is 0 (Lemire, "Fast Random Integer
    /// Generation in an Interval", 2019).
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 {
            return 0;
        }

        // The upper half of a draw times `bound` is in `0..bound`. Of all 2^64 draws, 2^64 mod
        // `bound` are rejected, because otherwise some results would be more likely than others.
        let threshold = bound.wrapping_neg() % bound;
        loop {
            let product = u128::from(self.next_u64()) * u128::from(bound);
            if product as u64 >= threshold {
                return (product >> 64) as u64;
            }
        }
    }
}

#[cfg(test)]
mod tests;
