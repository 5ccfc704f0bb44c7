//! The rules that a run must obey. They share no code with the nodes that they check.
//!
//! Rules take plain facts, such as replies, disk contents and membership views, and return a
//! [`Violation`](kvsim_core::types::Violation) for each broken invariant.

pub mod election;
pub mod membership;
pub mod moves;
pub mod values;

use std::fmt::Display;

use kvsim_core::types::{Key, Level, NodeId, Replicas, Version};

/// A function that tells whether a node holds the version in question.
pub trait Holds: Fn(NodeId) -> bool {}

impl<F: Fn(NodeId) -> bool> Holds for F {}

/// Returns the number of `owners` that `level` needs; all of them if it asks for more.
pub fn needed(level: Level, owners: &Replicas) -> usize {
    asked(level, owners).min(owners.len())
}

/// Returns the number of replies that `level` asks for, which may exceed the number of `owners`.
pub fn asked(level: Level, owners: &Replicas) -> usize {
    // This repeats `Level::need` on purpose: a bug there must not hide itself here.
    match level {
        Level::One => 1,
        Level::Two => 2,
        Level::Three => 3,
        Level::Four => 4,
        Level::Five => 5,
        Level::Six => 6,
        Level::Seven => 7,
        Level::Quorum => owners.len() / 2 + 1,
        Level::All => owners.len().max(1),
    }
}

/// If too few `owners` hold a version for `level`, returns how many do and how many should.
pub fn shortfall(level: Level, owners: &Replicas, holds: impl Holds) -> Option<(usize, usize)> {
    let needed = needed(level, owners);
    // Asking a node may mean reading its disk, so no more are asked than necessary.
    let holders = owners.as_slice().iter().filter(|node| holds(**node)).take(needed).count();
    if holders < needed { Some((holders, needed)) } else { None }
}

/// Returns true for the levels that are a majority of any number of replicas.
pub fn is_majority(level: Level) -> bool {
    matches!(level, Level::Quorum | Level::All)
}

/// Formats a key for a violation message.
pub fn shown(key: &Key) -> impl Display {
    let prefix = if key.is_ballot() { "the ballot of " } else { "" };
    format!("{prefix}{}", key.bytes().escape_ascii())
}

/// Formats an optional version for a violation message.
pub fn shown_version(version: Option<Version>) -> String {
    match version {
        Some(version) => format!("version {version}"),
        None => "no version".to_owned(),
    }
}
