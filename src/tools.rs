//! Commands that start clusters or models of their own: `kvsim benchmark`, the campaigns and the calculators.

pub mod benchmark;
pub mod calculators;
pub mod campaign;
