//! The frames that `kvsim node` processes exchange.
//!
//! Only the conversion between messages and bytes belongs here. Sockets are in `server`.
//!
//! [`Frames`] reads what [`Envelope::encode`] and [`PeerList::encode`] wrote, and reports any other
//! bytes as a [`FrameError`]. Bit flips and truncation are detected, and nothing is decoded before
//! its checksum is verified. Each message has exactly one encoding: padded numbers and trailing
//! bytes are rejected.
//!
//! # Format
//! Numbers are little-endian. Frames follow each other without a separator.
//!
//! | bytes | field |
//! |---|---|
//! | 3 | `KVW` |
//! | 1 | [`VERSION`] |
//! | 1 | kind: 1 for an envelope, 2 for a peer list |
//! | 4 | length of the content, at most [`MAX_CONTENT_BYTES`] |
//! | any | content (postcard) |
//! | 8 | xxh3-64 of everything before it |
//!
//! The content is made of the types in `protocol`. If you change one of them, raise [`VERSION`].
//!
//! # Caveats
//! - A checksum is not a signature. Peers are trusted, except for input that would break the
//!   reader: keys, names, topologies and lists of ranges must be within their limits and in order.
//! - A corrupt length can make a frame look [`FrameError::Incomplete`], so a reader that waits
//!   needs a deadline.
//! - A decoded message takes less than a hundred times the memory of its frame. Decoding a topology
//!   also computes its rings.
//!
//! Tests: `tests.rs` (pinned bytes, every truncation and bit flip) and
//! `tests/integration/fuzzing/frames.rs`.

mod content;
mod frame;
#[cfg(test)]
mod tests;

pub use content::{MAX_CONTENT_BYTES, PeerAddr, PeerList, are_valid_ranges};
pub use frame::{Frame, FrameError, Frames, VERSION};

pub use crate::protocol::envelope::Envelope;
