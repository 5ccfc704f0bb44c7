//! Requests to a replica, its replies, and its refusals. The order of the variants is part of the
//! wire format, so this overview lists the requests in the order of their use.
//!
//! Requests are idempotent, so the sender repeats one until it gets a reply. A refused put has not
//! been applied, except that after [`Refusal::Stopped`] or [`Refusal::ReadOnly`] it may have
//! reached the disk.
//!
//! # From a coordinator, for a client
//! ```text
//! put, delete   Put to the live replicas
//! get           Get to one replica, Version to the rest of a quorum; then Put to stale replicas
//! update        Prepare, then Put: an atomic read-modify-write by Paxos, with a version as ballot
//! ```
//!
//! # From the leader, for a join
//! The leader moves a *page* of entries at a time from one replica, the *donor*, to another. Each
//! stage of a [ring change](super::ring_change) begins with a `Fence`, which carries its topology.
//!
//! ```text
//! Fencing    Fence
//! Copying    Fence; for each page, Page to the donor and Absorb to the new node; Sync
//! ReadBoth   Fence
//! Retiring   Fence; [Digest]; for each page, push; Sync; Discard to the old owners
//! new ring   Fence
//! ```
//!
//! A *push* sends only what the receiver lacks: `Page` gets the donor's versions, `Confirm` asks
//! the receiver which are missing, `Entries` gets those from the donor, and `Absorb` delivers them.
//!
//! # From the leader, for a repair
//! A repair makes the owners of a range equal, and then raises the range's [floor](super#terms):
//! the version up to which a missing key counts as deleted, so that tombstones can be purged.
//!
//! ```text
//! Fence, Digest   find the ranges that differ or have tombstones
//! Promise         the owners refuse writes up to the future floor
//! Digest ...      compare again, and narrow down the differences
//! push ...        between the owners that differ, with a Drop after Confirm if needed
//! Promise         again, to make the owners fsync
//! RaiseFloor
//! ```
//!
//! A repair that cannot raise floors sends no `Promise`, and may end with `Expire`. The other two
//! requests, `Floors` and `Restored`, involve a replica that has lost data.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::membership::DataHealth;
use crate::ring::topology::Topology;
use crate::types::{
    CacheMode, Entry, Epoch, Key, RangeDigest, RangeFloor, Time, Token, TokenRange, Version,
};

/// A request to a replica.
///
/// `epoch` is the epoch of the sender's topology, and must equal the replica's. Lists of ranges are
/// ascending and disjoint. Lists of keys are at most one [page](crate::types::Limits::page_keys)
/// long. A lost request is sent again; for a lost read, the coordinator also asks another replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// From a coordinator, for a client's put or delete, a read repair or a hint: store `entry`,
    /// which may be a tombstone, unless you have a newer one.
    Put { epoch: Epoch, key: Key, entry: Entry, origin: Origin },
    /// From a coordinator, for a read: return your entry for `key`, with its value.
    Get { epoch: Epoch, key: Key, cache: CacheMode },
    /// From a coordinator that gets the value from another replica: return only the version of your
    /// entry.
    Version { epoch: Epoch, key: Key },
    /// From the leader at each stage of a ring change, and from a coordinator that got
    /// [`Refusal::Behind`]: persist `topology` before you answer anything else, and refuse requests
    /// from older epochs from now on.
    Fence { topology: Arc<Topology> },
    /// From the leader to a donor, to copy or compare `ranges`: return the page of entries that
    /// follows the key `after`. Without `values`, return only their versions.
    Page { epoch: Epoch, ranges: Arc<[TokenRange]>, after: Option<Key>, values: bool },
    /// From the leader to a donor: return the entries of `keys`, which a `Confirm` found missing
    /// elsewhere; as many as fit into a page.
    Entries { epoch: Epoch, keys: Vec<Key> },
    /// From the leader to a replica that still has deleted values, because it missed or lost their
    /// tombstones. Another replica has purged those tombstones, and reported each key with its
    /// floor in [`Reply::Missing`]. Drop each key's value if it is at or below that floor.
    Drop { epoch: Epoch, deleted: Vec<(Key, Version)> },
    /// From the leader to a replica that gains or lacks `entries`: merge them by version. The first
    /// page of a range carries the donor's `floors` and promises; the receiver makes the same
    /// promises before it merges.
    Absorb { epoch: Epoch, floors: Vec<RangeFloor>, entries: Vec<(Key, Entry)> },
    /// From the leader, with another replica's `versions`: name the keys that you lack or have in
    /// an older version.
    Confirm { epoch: Epoch, versions: Vec<(Key, Version)> },
    /// From the leader to a replica that has absorbed pages: make them durable, and take the
    /// donors' `floors` for the ranges that are now complete. The floors come last, because a
    /// replica would refuse the donors' older values once it had them.
    Sync { epoch: Epoch, floors: Vec<RangeFloor> },
    /// From the leader to every owner, to compare them cheaply: return a digest for each group of
    /// ranges. The groups do not overlap.
    Digest { epoch: Epoch, groups: Vec<Arc<[TokenRange]>> },
    /// From the leader to every owner, before it compares them to raise a floor: refuse puts and
    /// hints at or below `version` from now on, unless they change nothing. If no floor follows, no
    /// harm is done: all clocks soon pass `version`.
    ///
    /// Once the owners have exchanged their differences, the leader sends the same promise again.
    /// This makes them fsync, like `Sync`. An owner that has lost data since the first promise
    /// refuses the second, and the leader then raises no floor.
    Promise { epoch: Epoch, ranges: Arc<[TokenRange]>, version: Version },
    /// From the leader to every owner, once all have promised, converged and fsynced: raise the
    /// floor to `version`. At or below it a missing key counts as deleted, so tombstones can be
    /// purged. An owner that misses this gets the next floor.
    RaiseFloor { epoch: Epoch, ranges: Arc<[TokenRange]>, version: Version },
    /// From the leader to a recovering replica whose ranges have been rebuilt: answer reads again,
    /// and vote again.
    Restored { epoch: Epoch },
    /// From the leader to a replica that has handed `ranges` over: drop their data. A late
    /// duplicate is harmless, because its epoch no longer matches.
    Discard { epoch: Epoch, ranges: Arc<[TokenRange]> },
    /// From the leader to every owner that answers, when a repair cannot raise floors: replace the
    /// values that have expired `by` this time with tombstones of the same version. An owner that
    /// misses this gets the next one.
    Expire { epoch: Epoch, by: Time },
    /// From the leader to a donor that is recovering, and so sends no pages of values: return the
    /// floors and promises of `ranges`. A donor that has lost synced records returns its promises
    /// but floors of zero: a floor would declare its missing keys deleted, and they may be lost.
    Floors { epoch: Epoch, ranges: Arc<[TokenRange]> },
    /// From the coordinator of an update: raise the ballot of `key` to `ballot` durably, and return
    /// your entry.
    Prepare { epoch: Epoch, key: Key, ballot: Version },
}

impl Request {
    /// Returns the epoch of the sender's topology.
    pub fn epoch(&self) -> Epoch {
        match self {
            Request::Fence { topology } => topology.epoch(),
            Request::Put { epoch, .. }
            | Request::Get { epoch, .. }
            | Request::Version { epoch, .. }
            | Request::Page { epoch, .. }
            | Request::Entries { epoch, .. }
            | Request::Drop { epoch, .. }
            | Request::Absorb { epoch, .. }
            | Request::Confirm { epoch, .. }
            | Request::Sync { epoch, .. }
            | Request::Digest { epoch, .. }
            | Request::Promise { epoch, .. }
            | Request::RaiseFloor { epoch, .. }
            | Request::Expire { epoch, .. }
            | Request::Floors { epoch, .. }
            | Request::Prepare { epoch, .. }
            | Request::Restored { epoch }
            | Request::Discard { epoch, .. } => *epoch,
        }
    }
}

/// The source of the entry in a [`Request::Put`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Origin {
    /// A client's write, which may not be on any replica yet.
    Client,
    /// A hint that a coordinator kept for an unreachable replica. It may be the only copy.
    Hint,
    /// A read repair, which copies the entry from another replica.
    ReadRepair,
    /// A client's write that is sent again in a new epoch. A replica refuses it at or below its
    /// floor or promise, even if it already has the entry. That prevents this race:
    ///
    /// 1. During a ring change, a new owner acknowledges a write. The write is below the range's
    ///    floor, but the new owner has not received that floor yet.
    /// 2. No old owner has answered. They know the floor, and would refuse the write.
    /// 3. The new owners take over, and their acknowledgements alone make the put succeed.
    /// 4. The entry is dropped, because it is below the floor. An acknowledged write is lost.
    Unconfirmed,
    /// The second round of an update. The entry's version is the ballot that a majority has
    /// prepared.
    Accept,
}

/// A replica's reply to a request that it has carried out.
///
/// A reply is sent only after the WAL position that it depends on is committed. If it is lost, the
/// sender repeats the request. `token` identifies the key that was served, and `ballot` is that
/// key's highest ballot, or zero.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// To `Put`: the replica has this version, or the `newer` one that hides it.
    Stored { token: Token, newer: Option<Version>, ballot: Version },
    /// To `Get` and `Prepare`: the replica's entry. If it has none, `floor` is the floor of the
    /// key's range: any entry at or below it, on any replica, was deleted.
    Value { token: Token, entry: Option<Entry>, floor: Version, ballot: Version },
    /// To `Version`: like `Value`, but with only the entry's version.
    Version { token: Token, version: Option<Version>, floor: Version, ballot: Version },
    /// To `Fence`: the replica is durably at `epoch`, which may be newer than the request's.
    ///
    /// `newest` is the [newest version](super::hlc::HybridClock::newest) that its node knows. To
    /// delete all data (`clear --data`), the leader drops every entry up to the highest of these.
    Fenced { epoch: Epoch, condition: DataHealth, newest: Version },
    /// To `Page` with values, and to `Entries`: entries in (token, key) order, and whether `more`
    /// follow. A first page carries the `floors` of its ranges: no replica may get a range without
    /// its floor. To `Floors`: the `floors`, without entries.
    Page { entries: Vec<(Key, Entry)>, more: bool, floors: Vec<RangeFloor> },
    /// To `Page` without values: versions in (token, key) order, and whether `more` follow.
    Versions { versions: Vec<(Key, Version)>, more: bool },
    /// To `Absorb`.
    Absorbed {
        /// The number of keys in the page that have a value.
        arrived: u64,
        /// How many of those keys were new to the replica.
        fresh: u64,
        /// The size of the arrived keys and their values.
        bytes: u64,
        /// The size of the fresh keys and their values.
        fresh_bytes: u64,
        /// The number of entries that changed the replica, tombstones included.
        applied: u64,
    },
    /// To `Confirm`: the `keys` that the replica lacks or has in an older version, in the order of
    /// the request. `deleted` has the keys that it lacks because their tombstones were collected,
    /// each with the floor that proves it. A replica that has lost synced records leaves `deleted`
    /// empty.
    Missing { keys: Vec<Key>, deleted: Vec<(Key, Version)> },
    /// To `Drop`: the number of values that the replica still had.
    Dropped { dropped: u64 },
    /// To `Digest`: digests of committed data, in the order of the request, and the replica's wall
    /// clock.
    Digests { digests: Vec<RangeDigest>, now: Time },
    /// To `Sync`, `Restored`, `Discard`, `Expire`, `Promise` and `RaiseFloor`: done, durably.
    Done,
}

impl Reply {
    /// Returns the ballot of the key that the replica served, if the request was about one key.
    pub fn ballot(&self) -> Option<Version> {
        match self {
            Reply::Stored { ballot, .. }
            | Reply::Value { ballot, .. }
            | Reply::Version { ballot, .. } => Some(*ballot),
            _ => None,
        }
    }

    /// Returns the token of the key that the replica served, if the request was about one key.
    pub fn token(&self) -> Option<Token> {
        match self {
            Reply::Stored { token, .. }
            | Reply::Value { token, .. }
            | Reply::Version { token, .. } => Some(*token),
            _ => None,
        }
    }
}

/// The reason why a replica did not carry out a request. If it is lost, the sender repeats the
/// request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Refusal {
    /// The request has an older epoch than the replica. The sender plans again with the replica's
    /// `topology`.
    Stale { topology: Arc<Topology> },
    /// The replica is still at the older `epoch`. The sender sends a `Fence`, then repeats the
    /// request.
    Behind { epoch: Epoch },
    /// The node is not a replica of the key in this epoch (RING-6). Only a faulty sender gets this.
    NotReplica,
    /// The version is at or below `floor`. Either that is the range's floor and the key is missing,
    /// so it may have been deleted since; or it is a [promise](Request::Promise). The put needs a
    /// higher version.
    BelowFloor { floor: Version },
    /// The node may have lost acknowledged data, and refuses reads until it is restored. If it has
    /// lost synced records it refuses puts too, because it may have forgotten a newer epoch.
    Recovering,
    /// A ring change's request was meant for an earlier run of this node. The leader repeats the
    /// current stage.
    Restarted,
    /// The disk is full. The node answers reads, but takes no write until it restarts (E120).
    ReadOnly,
    /// A write or an fsync failed, or the WAL is corrupt, so the node acknowledges nothing more
    /// (E121). Also returned if a disk read failed, in which case a retry may succeed.
    Stopped,
}
