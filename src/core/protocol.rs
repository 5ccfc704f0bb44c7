//! The messages between nodes, and the state machines that decide what to send.
//!
//! This module does no I/O and reads no clock: time and randomness are arguments, and effects are
//! returned. That lets the simulator, `kvsim node` and the embedded store, called *drivers* here,
//! run the same code.
//!
//! | to learn | see |
//! |---|---|
//! | how a put or a get runs, with retries and read repair | [`operation`] |
//! | how retries and hedged reads are limited under load | [`resends`] |
//! | how hints and streams yield to clients | [`pacing`] |
//! | how several keys change atomically | [`transaction`] |
//! | when enough replicas have answered | [`quorum`] |
//! | how a write gets its version | [`hlc`] |
//! | how a replica gets missed writes | [`hints`], and anti-entropy in [`ring_change`] |
//! | which nodes are up | [`membership`], [`detector`] |
//! | which node leads, and which topology is committed | [`election`] |
//! | how data moves when nodes join or leave | [`ring_change`] |
//! | how a node combines membership, election and ring changes | [`agent`] |
//! | how a node learns that its WAL is from a backup | [`witness`] |
//! | the messages themselves | [`message`], [`envelope`] |
//!
//! # Terms
//! - **Epoch**: the version number of the topology, which consists of the ring, the voters and any
//!   change in progress.
//! - **Fence**: a [request](message::Request::Fence) that makes a replica persist a topology and
//!   refuse all requests from older epochs. The epoch acts as a fencing token.
//! - **[Floor](crate::types::RangeFloor)**: a range's garbage-collection watermark. If a replica
//!   lacks a key, every version of it at or below the floor counts as deleted, so tombstones up to
//!   the floor can be purged. Before the floor rises to a version, the replicas **promise** to
//!   refuse writes up to that version.
//! - **[Lineage](crate::types::Lineage)**: the ids of a key's most recent writes. They tell a
//!   retried *update* (an atomic read-modify-write) whether it has already taken effect.
//! - **Run**: the lifetime of a node's process, from one start to the next crash or shutdown.
//! - **[Witness](witness)**: a node that remembers how far a peer's WAL was synced, and can thus
//!   detect a rollback.
//!
//! # Tests
//! `operation`, `hints`, `membership`, `election` and `ring_change` have golden scripts in their
//! `scripts/` directories (see `src/core/protocol/testing.rs`). The first four, `quorum`, `hlc` and
//! `detector` have property tests. `tests/integration/cluster/ring_change.rs` runs ring changes on
//! real replicas, and campaigns run all machines together.

pub mod agent;
pub(crate) mod detector;
pub mod election;
pub mod envelope;
pub mod hints;
pub mod hlc;
pub mod membership;
pub mod message;
pub mod operation;
pub mod pacing;
pub(crate) mod quorum;
pub(crate) mod resends;
pub mod ring_change;
#[cfg(test)]
mod testing;
pub mod transaction;
pub mod wire;
pub mod witness;
