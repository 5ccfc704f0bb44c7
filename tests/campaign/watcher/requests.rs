//! The precondition of each request to a replica, checked as it leaves.
//!
//! - Any request: its epoch is committed; the topology of a `Fence` is the committed one (RING-7).
//! - Any request of a change: the sender has led the change's term, and knows no later one unless
//!   it announces a final ring (ELECT-2).
//! - `Put`, `Get`, `Version`, `Prepare`, `Absorb`, `Confirm`, `Drop`: the receiver takes writes of
//!   each key at that epoch, or the key needs an heir (RING-6).
//! - `Page` of values, `Floors`, `Digest`, `Promise`, `RaiseFloor`: the receiver owns both ends of
//!   each range (RING-6).
//! - `Entries`, `Confirm`, `Absorb`, `Drop`: it has at most a page of keys (AV-2).
//! - `Promise`: the receiver has reported a clock at or after the version (KV-7).
//! - `Expire`: the receiver and another node have reported clocks at or after the time (KV-4).
//! - `Discard`: the receiver owns neither end of a range at that epoch (MOVE-3).
//! - `RaiseFloor`: the owners of each range's first token have promised twice; all owners are equal
//!   below it, and no other node has a copy (KV-7).
//! - `Drop`, `Absorb`, `Sync`: a repair or a clear has raised each floor in it (KV-7).
//!
//! [`values`](super::values) checks the entries in a request, [`moves`](super::moves) the copies
//! that a `Discard` drops, and [`durability`](super::durability) the data of a node that is
//! `Restored`.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::protocol::envelope::{Envelope, RequestId};
use kvsim_core::protocol::message::Request;
use kvsim_core::types::{
    Epoch, Invariant, Key, NodeId, Time, Token, TokenRange, Version, Violation,
};
use kvsim_sim::check::rules::{shown, shown_version};
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::values::replica_at_epoch;

/// The invariant that a request violates, the found value and the expected one.
type Objection = (Invariant, String, String);

/// The promises and floors so far.
#[derive(Debug, Default)]
pub(super) struct FloorHistory {
    /// The requests at which each node has promised each version.
    promised: BTreeMap<(Version, NodeId), Vec<RequestId>>,
    /// The latest clock that each node has reported with its digests.
    clocks: BTreeMap<NodeId, Time>,
    /// The receivers of each floor. A repeated request is not checked, since the owners go on
    /// meanwhile.
    raised: BTreeMap<Version, BTreeSet<NodeId>>,
}

impl FloorHistory {
    /// Returns the history for a watcher that is turned on now.
    pub fn new(world: &WorldView) -> FloorHistory {
        let pieces = world
            .hosts
            .processes()
            .flat_map(|(_, process)| process.replica().store().floors(&[TokenRange::ALL]));
        FloorHistory {
            raised: pieces.map(|piece| (piece.floor, BTreeSet::new())).collect(),
            ..FloorHistory::default()
        }
    }

    pub fn on_promise(&mut self, node: NodeId, request: RequestId, version: Version) {
        let requests = self.promised.entry((version, node)).or_default();
        if !requests.contains(&request) {
            requests.push(request);
        }
    }

    pub fn on_clock(&mut self, node: NodeId, now: Time) {
        let latest = self.clocks.entry(node).or_default();
        *latest = now.max(*latest);
    }

    /// Describes the reason why `time` may not have come, if fewer than `needed` nodes or not
    /// `node` have reported it.
    fn unreported(
        &self,
        invariant: Invariant,
        node: NodeId,
        time: Time,
        needed: usize,
    ) -> Option<Objection> {
        let reporters: Vec<NodeId> =
            self.clocks.iter().filter(|(_, now)| **now >= time).map(|(id, _)| *id).collect();
        if reporters.len() >= needed && reporters.contains(&node) {
            return None;
        }
        let found = format!("{} clocks that have reached {} us", reporters.len(), time.0);
        Some((invariant, found, format!("at least {needed}, with that of the receiver")))
    }

    pub fn on_cleared(&mut self, version: Version) {
        self.raised.entry(version).or_default();
    }
}

impl Watcher {
    /// Checks a request that leaves its sender.
    pub(super) fn check_request(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        request: &Request,
    ) -> Option<Violation> {
        let (invariant, found, expected) = self
            .wrong_epoch(world, sent.from, request)
            .or_else(|| self.wrong_leader(world, sent, request))
            .or_else(|| too_many_keys(world, request))
            .or_else(|| self.wrong_receiver(world, sent.to, request))
            .or_else(|| self.wrong_content(world, sent.to, request))?;
        Some(
            Violation::new(invariant, format!("sends '{}'", sent.name()), found, expected)
                .by(&[sent.from, sent.to]),
        )
    }

    fn wrong_epoch(
        &self,
        world: &WorldView,
        sender: NodeId,
        request: &Request,
    ) -> Option<Objection> {
        let epoch = request.epoch();
        // A leader may act on its commit before it reports it. The report is checked too.
        let record = self.moves.record(epoch).or_else(|| {
            let own = world.hosts.agent(sender)?.election().committed().record();
            if own.epoch == epoch { Some(own) } else { None }
        });
        let is_committed = match (record, request) {
            (Some(record), Request::Fence { topology }) => record == topology.record(),
            (Some(_), _) => true,
            (None, _) => self.moves.precedes_chain(epoch),
        };
        if is_committed {
            return None;
        }
        let found = format!("an uncommitted topology of epoch {}", epoch.0);
        Some((Invariant::Ring7, found, "a committed one".to_owned()))
    }

    fn wrong_leader(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        request: &Request,
    ) -> Option<Objection> {
        let RequestId::Change { change, .. } = sent.request_id else { return None };
        // A leader that has removed itself may be gone before its last messages leave.
        let term = world.hosts.agent(sent.from)?.election().hard_state().term;
        if term != change.term {
            // A deposed leader may still announce a final ring.
            let is_final =
                self.moves.record(request.epoch()).is_some_and(|record| record.change.is_none());
            if is_final && matches!(request, Request::Fence { .. }) {
                return None;
            }
            let found = format!("a change of term {}", change.term);
            return Some((Invariant::Elect2, found, format!("term {term}")));
        }
        let second = self.elections.on_leader(sent.from, term);
        second.map(|_| (Invariant::Elect1, format!("two leaders of term {term}"), "one".to_owned()))
    }

    fn wrong_receiver(
        &self,
        world: &WorldView,
        to: NodeId,
        request: &Request,
    ) -> Option<Objection> {
        let epoch = request.epoch();
        let foreign_range = |ranges: &[TokenRange]| {
            let mut ends = ranges.iter().flat_map(|range| [range.first, range.last]);
            if !ends.any(|token| self.owns(to, epoch, token) == Some(false)) {
                return None;
            }
            let found = format!("a range that it does not own at epoch {}", epoch.0);
            Some((Invariant::Ring6, found, "only its own".to_owned()))
        };
        let not_kept = |key: &Key| {
            if self.needs_heir(world, epoch, key) { None } else { self.not_owned(to, epoch, key) }
        };
        match request {
            Request::Put { key, .. }
            | Request::Get { key, .. }
            | Request::Version { key, .. }
            | Request::Prepare { key, .. } => self.not_owned(to, epoch, key),
            Request::Absorb { entries, .. } => entries.iter().find_map(|(key, _)| not_kept(key)),
            Request::Confirm { versions, .. } => versions.iter().find_map(|(key, _)| not_kept(key)),
            Request::Drop { deleted, .. } => {
                deleted.iter().find_map(|(key, _)| self.not_owned(to, epoch, key))
            }
            Request::Page { ranges, values: true, .. }
            | Request::Floors { ranges, .. }
            | Request::Promise { ranges, .. }
            | Request::RaiseFloor { ranges, .. } => foreign_range(ranges),
            // The last node is asked for a digest when it owns nothing any more.
            Request::Digest { groups, .. } if self.moves.record(epoch)?.change.is_none() => {
                groups.iter().find_map(|ranges| foreign_range(ranges))
            }
            // A former owner lists and sends its entries too.
            _ => None,
        }
    }

    fn wrong_content(
        &mut self,
        world: &WorldView,
        to: NodeId,
        request: &Request,
    ) -> Option<Objection> {
        let epoch = request.epoch();
        match request {
            Request::Absorb { floors, .. } | Request::Sync { floors, .. } => {
                self.never_raised(floors.iter().map(|piece| piece.floor))
            }
            Request::Promise { version, .. } => {
                self.floor_history.unreported(Invariant::Kv7, to, version.time, 1)
            }
            Request::Expire { by, .. } => self.floor_history.unreported(Invariant::Kv4, to, *by, 2),
            Request::Drop { deleted, .. } => {
                self.never_raised(deleted.iter().map(|(_, floor)| *floor))
            }
            Request::Discard { ranges, .. } => {
                let mut ends = ranges.iter().flat_map(|range| [range.first, range.last]);
                if !ends.any(|token| self.owns(to, epoch, token) == Some(true)) {
                    return None;
                }
                let found = format!("a range that it owns at epoch {}", epoch.0);
                Some((Invariant::Move3, found, "only others".to_owned()))
            }
            Request::RaiseFloor { ranges, version, .. } => {
                let is_first = self.floor_history.raised.entry(*version).or_default().insert(to);
                if !is_first {
                    return None;
                }
                ranges.iter().find_map(|range| self.early_floor(world, to, epoch, *range, *version))
            }
            // These only read, or are checked at the receiver.
            Request::Put { .. }
            | Request::Get { .. }
            | Request::Version { .. }
            | Request::Prepare { .. }
            | Request::Fence { .. }
            | Request::Page { .. }
            | Request::Entries { .. }
            | Request::Confirm { .. }
            | Request::Digest { .. }
            | Request::Floors { .. }
            | Request::Restored { .. } => None,
        }
    }

    /// Returns true if `node` takes writes of `token` at `epoch`; `None` if that epoch is unknown.
    fn owns(&self, node: NodeId, epoch: Epoch, token: Token) -> Option<bool> {
        self.moves.record(epoch)?;
        Some(self.moves.write_sets(epoch, token).any(|owners| owners.contains(node)))
    }

    fn not_owned(&self, node: NodeId, epoch: Epoch, key: &Key) -> Option<Objection> {
        if self.owns(node, epoch, key.token())? {
            return None;
        }
        let found = format!("{} for a node that is no replica at epoch {}", shown(key), epoch.0);
        Some((Invariant::Ring6, found, "one".to_owned()))
    }

    fn never_raised(&self, mut floors: impl Iterator<Item = Version>) -> Option<Objection> {
        let floor = floors.find(|floor| {
            *floor > Version::ZERO && !self.floor_history.raised.contains_key(floor)
        })?;
        Some((
            Invariant::Kv7,
            format!("the floor {floor}"),
            "one that a repair or a clear has raised".to_owned(),
        ))
    }

    /// Describes the reason why `node` may not take every key that it lacks at or below `floor` for
    /// deleted.
    fn early_floor(
        &self,
        world: &WorldView,
        node: NodeId,
        epoch: Epoch,
        range: TokenRange,
        floor: Version,
    ) -> Option<Objection> {
        let owners = self.moves.stable_owners(epoch, range.first)?;
        // The first promise comes before the comparison, and the second makes its result durable.
        let has_promised = |owner: &&NodeId| {
            self.floor_history
                .promised
                .get(&(floor, **owner))
                .is_some_and(|requests| requests.len() > 1)
        };
        let bound = owners.as_slice().iter().filter(has_promised).count();
        if bound < owners.len() {
            return Some((
                Invariant::Kv7,
                format!("the promises of {bound} owners for {floor}"),
                owners.len().to_string(),
            ));
        }

        // An owner may have lost data since the leader has compared it.
        let is_whole = |owner| !self.is_damaged(owner) && world.hosts.is_readable(owner);
        let intact =
            |owner| replica_at_epoch(world, owner, epoch).filter(|replica| is_whole(replica.id()));
        let replica = intact(node)?;
        // The range may join several that have other owners, so all nodes are looked at.
        // One that has left has handed its foreign data over, but keeps it until it stops.
        let has_left = |node| self.written_off.contains(&node) || world.topology.has_removed(node);
        let others = world.hosts.ids().filter(|other| !has_left(**other));
        for other in others.filter_map(|other| intact(*other)) {
            let (versions, _) = other.store().versions(&[range], None, usize::MAX);
            for (key, version) in versions.into_iter().filter(|(_, it)| *it <= floor) {
                if self.owns(other.id(), epoch, key.token()) == Some(false) {
                    let found = format!(
                        "a copy of {} on {}, a former owner",
                        shown(&key),
                        world.hosts.name(other.id())
                    );
                    return Some((Invariant::Kv7, found, "it handed over first".to_owned()));
                }
                let held = world.hosts.version_at(node, &key);
                // Without a tombstone, or a value that may have expired, the key is just as absent.
                let is_lasting = || {
                    let entry = world.hosts.entry_at(other.id(), &key).flatten();
                    entry.is_some_and(|entry| entry.value.is_some() && entry.expires.is_none())
                };
                let lacks = match held {
                    Some(held) => held < version,
                    None => replica.knows_deleted(&key, version).is_none() && is_lasting(),
                };
                if lacks {
                    let found = format!(
                        "{} of {} below the floor {floor}",
                        shown_version(held),
                        shown(&key)
                    );
                    return Some((Invariant::Kv7, found, version.to_string()));
                }
            }
        }
        None
    }
}

fn too_many_keys(world: &WorldView, request: &Request) -> Option<Objection> {
    let keys = match request {
        Request::Entries { keys, .. } => keys.len(),
        Request::Absorb { entries, .. } => entries.len(),
        Request::Confirm { versions: keys, .. } | Request::Drop { deleted: keys, .. } => keys.len(),
        _ => 0,
    };
    let limit = world.test_options.limits.page_keys;
    if keys <= limit {
        return None;
    }
    Some((Invariant::Av2, format!("{keys} keys"), format!("at most {limit}")))
}
