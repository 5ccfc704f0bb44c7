//! The library: `KeyValueStore` on real files and threads.
//!
//! `embedded/process` is a program of its own, because it forks.

mod api;
mod closures;
mod directory;
mod durability;
mod example_visits;
mod iteration;
mod kill;
mod reclaim;
mod threads;
mod transactions;
mod updates;
