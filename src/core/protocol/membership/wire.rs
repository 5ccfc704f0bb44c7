//! The encoding of gossip.
//!
//! ```text
//! version: 1 byte | checksum: 8 bytes | header | updates | names | wanted names
//! ```
//!
//! The checksum is the xxh3-64 of all that follows it, which is encoded with postcard. An *update*
//! is the record of one member. It identifies the member by id, so names travel separately.
//!
//! The whole message is checked before any of it is used: size, version, checksum, counts, order,
//! names, and that no bytes are left over. Decoding puts the updates into a list that the caller
//! reuses.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::record::MemberUpdate;
use crate::types::{MAX_NODES, NodeId, check_name};

/// The maximum number of updates in one message. The rest wait for the next gossip round.
pub const MAX_UPDATES: usize = MAX_NODES;
/// The maximum number of names that one message carries or asks for. Each node needs each name
/// only once.
pub const MAX_NAMES: usize = 128;
/// The size of the longest message, in bytes. It allows 64 for the fixed part, 36 for an update, 5
/// and 64 for an id with its name, and 5 for the id of a wanted name.
pub const MAX_MESSAGE_BYTES: usize = 64 + MAX_UPDATES * 36 + MAX_NAMES * (5 + 64 + 5);

const VERSION: u8 = 1;
/// The size of version and checksum, in bytes.
const PREFIX: usize = 9;

/// The purpose of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum GossipKind {
    /// The sender's records for a range of ids. In each gossip round, a node sends a digest to one
    /// member, and to those that it has just begun to suspect. The next round repeats a lost one.
    Digest,
    /// The reply to a digest: the newer records and the names that the digest's sender lacks. If it
    /// is lost, a later exchange repeats them.
    Answer,
    /// The reply to an `Answer` that asks for names. If it is lost, the next message asks again.
    Names,
}

/// The fixed part of a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GossipHeader {
    pub kind: GossipKind,
    /// The sender's own record.
    pub sender: MemberUpdate,
    /// A digest covers the ids `first..=last`. The sender has nothing to gossip about ids that it
    /// omits.
    pub first: NodeId,
    pub last: NodeId,
}

/// A message without its updates. Those are passed separately, so that their list can be reused.
#[derive(PartialEq, Eq, Debug)]
pub struct Gossip<'a> {
    pub head: GossipHeader,
    pub names: Vec<(NodeId, &'a str)>,
    /// The members whose names the sender lacks.
    pub wants: Vec<NodeId>,
}

/// Why a message was dropped. No part of a dropped message is used.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum InvalidGossip {
    TooLong,
    Version,
    Checksum,
    Content,
}

impl<'a> Gossip<'a> {
    /// Encodes the message with `updates`.
    pub fn encode(&self, updates: &[MemberUpdate]) -> Vec<u8> {
        let mut bytes =
            Vec::with_capacity(PREFIX + 32 + updates.len() * 12 + self.names.len() * 24);
        bytes.push(VERSION);
        // Leave space for the checksum, which is filled in below.
        bytes.resize(PREFIX, 0);

        let content = (&self.head, updates, &self.names, &self.wants);
        postcard::serialize_with_flavor(&content, &mut bytes)
            .expect("numbers, names and lists always encode into a vector");

        let checksum = xxh3_64(&bytes[PREFIX..]).to_le_bytes();
        bytes[1..PREFIX].copy_from_slice(&checksum);
        bytes
    }

    /// Decodes and validates a message. Overwrites `updates` with the message's updates, ascending
    /// by id.
    pub fn decode(
        from: NodeId,
        bytes: &'a [u8],
        updates: &mut Vec<MemberUpdate>,
    ) -> Result<Gossip<'a>, InvalidGossip> {
        let mut rest = checked_body(bytes)?;
        let mut gossip = Gossip { head: take(&mut rest)?, names: Vec::new(), wants: Vec::new() };
        take_list(&mut rest, MAX_UPDATES, updates)?;
        take_list(&mut rest, MAX_NAMES, &mut gossip.names)?;
        take_list(&mut rest, MAX_NAMES, &mut gossip.wants)?;

        let covered = gossip.head.first..=gossip.head.last;
        let is_valid = rest.is_empty()
            && gossip.head.sender.node == from
            && updates.is_sorted_by(|one, next| one.node < next.node)
            && updates.iter().all(|update| covered.contains(&update.node) && update.node != from)
            && gossip.names.iter().all(|(_, name)| check_name(name).is_ok());
        if is_valid { Ok(gossip) } else { Err(InvalidGossip::Content) }
    }
}

/// Checks the size, the version and the checksum, and returns the bytes that follow them.
fn checked_body(bytes: &[u8]) -> Result<&[u8], InvalidGossip> {
    if bytes.len() > MAX_MESSAGE_BYTES {
        return Err(InvalidGossip::TooLong);
    }
    let rest = bytes.strip_prefix(&[VERSION]).ok_or(InvalidGossip::Version)?;
    let (checksum, body) = rest.split_first_chunk().ok_or(InvalidGossip::Checksum)?;
    if xxh3_64(body) == u64::from_le_bytes(*checksum) {
        Ok(body)
    } else {
        Err(InvalidGossip::Checksum)
    }
}

/// Decodes one value from the start of `bytes`, and advances past it.
fn take<'a, T: Deserialize<'a>>(bytes: &mut &'a [u8]) -> Result<T, InvalidGossip> {
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|_| InvalidGossip::Content)?;
    *bytes = rest;
    Ok(value)
}

/// Decodes a list into `into`. A count above `max` is refused before anything is allocated for it.
fn take_list<'a, T: Deserialize<'a>>(
    bytes: &mut &'a [u8],
    max: usize,
    into: &mut Vec<T>,
) -> Result<(), InvalidGossip> {
    let count = take::<usize>(bytes)?;
    if count > max {
        return Err(InvalidGossip::Content);
    }

    into.clear();
    for _ in 0..count {
        into.push(take(bytes)?);
    }
    Ok(())
}

#[cfg(test)]
mod tests;
