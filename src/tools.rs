//! Commands that start clusters or models of their own: `kvsim benchmark` and the calculators.

pub mod benchmark;
pub mod calculators;
