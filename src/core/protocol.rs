//! The messages between nodes, and the state machines that decide what to send.
//!
//! Code belongs here if it decides something and needs no clock, lock, disk or socket. Time and randomness are
//! arguments, and effects are returned. So the simulator, `kvsim node` and the embedded store run the same code.
//!
//! | to learn | see |
//! |---|---|
//! | how a put or a get runs, with retries and read repair | [`operation`] |
//! | which retries and hedged reads a busy replica is spared | [`resends`] |
//! | how hints and copies yield to clients | [`pacing`] |
//! | how several keys change atomically | [`transaction`] |
//! | when enough replicas have answered | [`quorum`] |
//! | how a write gets its version | [`hlc`] |
//! | how a replica gets the writes that it missed | [`hints`], and anti-entropy in [`ring_change`] |
//! | which nodes are up | [`membership`], [`detector`] |
//! | which node leads, and which topology is committed | [`election`] |
//! | how data moves when nodes join or leave | [`ring_change`] |
//! | how one node combines the last three | [`agent`] |
//! | how a node learns that its log is from a backup | [`witness`] |
//! | the messages themselves | [`message`], [`envelope`] |
//!
//! Tests: `operation`, `hints`, `membership`, `election` and `ring_change` have golden scripts in their folders
//! `scripts/` (see `src/core/protocol/testing.rs`). The first four, `quorum`, `hlc` and `detector` have property tests,
//! in or below their folders. `tests/integration/cluster/ring_change.rs` runs ring changes on real replicas. `agent`
//! has no scripts: `agent/tests.rs` and `agent/tests/` run several agents against each other. Campaigns run all
//! machines together.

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
pub mod resends;
pub mod ring_change;
#[cfg(test)]
mod testing;
pub mod transaction;
pub mod wire;
pub mod witness;
