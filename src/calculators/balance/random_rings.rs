//! The load distribution over rings with random node names.
//!
//! The gaps between random tokens are proportional to independent exponential variables. With one replica, a node's
//! share is proportional to their sum, which is gamma distributed, so sampling a ring takes one draw per node. With
//! more replicas, neighbouring shares are correlated, so the rings are actually built.

use kvsim_core::ring::Ring;
use kvsim_core::types::rng::{Rng, RngStreams};

use super::hashing::KeyLocator;
use crate::calculators::QueryContext;
use crate::calculators::layout::{NodeLayout, normalized};
use crate::command::CommandError;

/// Loads in many random rings, sorted.
pub struct RandomRings {
    /// The loads of single nodes.
    pub loads: Vec<f64>,
    /// The highest load of each ring.
    pub fullest: Vec<f64>,
}

impl RandomRings {
    pub fn draw(
        context: &QueryContext<'_>,
        layout: &NodeLayout,
        vnodes: u64,
        copies: u8,
        rings: usize,
    ) -> Result<RandomRings, CommandError> {
        let fair = layout.fair_shares(copies);
        let seed = RngStreams::new(context.seed).number("rings");
        let rings = context.pool.map("random rings", rings, |ring| {
            let shares = if copies == 1 {
                let mut rng = Rng::from_seed(seed.wrapping_add(ring as u64));
                normalized(&Vec::from_iter(layout.tokens(vnodes).map(|tokens| gamma(tokens as f64, &mut rng))))
            } else {
                KeyLocator::Ring(Ring::of_members(&layout.random_members(vnodes, seed, ring), copies)).shares(layout)
            };
            let loads = loads(&shares, &fair);
            let fullest = loads.iter().copied().fold(0.0, f64::max);
            let keeps_loads = ring * loads.len() < MAX_LOADS;
            (fullest, keeps_loads.then_some(loads))
        })?;

        let fullest = sorted(rings.iter().map(|(fullest, _)| *fullest));
        let loads = sorted(rings.into_iter().filter_map(|(_, loads)| loads).flatten());
        Ok(RandomRings { loads, fullest })
    }
}

/// Returns each node's load: its share divided by its fair share.
pub fn loads(shares: &[f64], fair: &[f64]) -> Vec<f64> {
    shares.iter().zip(fair).map(|(share, fair)| share / fair).collect()
}

/// Returns the standard deviation of loads from the fair load, 1.
pub fn spread(loads: &[f64]) -> f64 {
    (loads.iter().map(|load| (load - 1.0) * (load - 1.0)).sum::<f64>() / loads.len() as f64).sqrt()
}

/// Returns the `share` quantile of a sorted sample.
pub fn quantile(sorted: &[f64], share: f64) -> f64 {
    sorted[((sorted.len() - 1) as f64 * share).round() as usize]
}

pub fn sorted(numbers: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let mut numbers = Vec::from_iter(numbers);
    numbers.sort_unstable_by(f64::total_cmp);
    numbers
}

/// Draws from a gamma distribution whose shape is at least 1, by Cheng's rejection method (Applied Statistics, 1977).
fn gamma(shape: f64, rng: &mut Rng) -> f64 {
    let root = (2.0 * shape - 1.0).sqrt();
    loop {
        let first = rng.unit();
        let second = rng.unit();
        let exponent = libm::log(first / (1.0 - first)) / root;
        let candidate = shape * libm::exp(exponent);
        if shape + (shape + root) * exponent - candidate > libm::log(4.0 * first * first * second) {
            return candidate;
        }
    }
}

/// The quantiles that bound a 99 % interval.
pub const INTERVAL: [f64; 2] = [0.005, 0.995];
/// After this many samples, only each ring's maximum load is kept.
const MAX_LOADS: usize = 500_000;
