//! The precondition of each request to a replica, checked as it leaves.
//!
//! | request | precondition | invariant |
//! |---|---|---|
//! | any | its epoch is committed; the topology of a `Fence` is the committed one | RING-7 |
//! | any of a change | the sender has led the change's term, and knows no later one unless it announces a final ring | ELECT-2 |
//! | `Put`, `Get`, `Version`, `Absorb` | the receiver takes writes of each key at that epoch | RING-6 |
//! | `Discard` | the receiver owns neither end of a range at that epoch | MOVE-3 |
//! | `RaiseFloor` | the owners of each range's first token were asked to promise; all owners are equal below it, and no other node has a copy | KV-7 |
//! | `Drop`, `Absorb`, `Sync` | a repair or a clear has raised each floor in it | KV-7 |
//!
//! [`values`](super::values) checks the entries in a request, [`moves`](super::moves) the copies that a `Discard` drops,
//! and [`durability`](super::durability) the data of a node that is `Restored`.

use std::collections::{BTreeMap, BTreeSet};

use super::Watcher;
use super::values::replica_at_epoch;
use crate::cluster::check::rules::{Finding, shown, shown_version};
use crate::cluster::world::World;
use crate::protocol::envelope::{Envelope, RequestId};
use crate::protocol::message::Request;
use crate::types::{Epoch, Key, NodeId, Token, TokenRange, Version};

/// The invariant that a request violates, the found value and the expected one.
type Objection = (&'static str, String, String);

/// The promises and floors so far.
#[derive(Debug, Default)]
pub(super) struct FloorHistory {
    /// The nodes that were asked to promise each version.
    promised: BTreeMap<Version, BTreeSet<NodeId>>,
    /// The receivers of each floor. A repeated request is not checked, since the owners go on meanwhile.
    raised: BTreeMap<Version, BTreeSet<NodeId>>,
}

impl FloorHistory {
    /// Returns the history for a watcher that is turned on now.
    pub fn of(world: &World) -> FloorHistory {
        let pieces = world.running().flat_map(|(.., process)| process.replica().store().floors(&[TokenRange::ALL]));
        FloorHistory { raised: pieces.map(|piece| (piece.floor, BTreeSet::new())).collect(), ..FloorHistory::default() }
    }

    pub fn on_promise(&mut self, node: NodeId, version: Version) {
        self.promised.entry(version).or_default().insert(node);
    }

    pub fn on_cleared(&mut self, version: Version) {
        self.raised.entry(version).or_default();
    }
}

impl Watcher {
    /// Checks a request that leaves its sender.
    pub(super) fn check_request(&mut self, world: &World, sent: &Envelope, request: &Request) -> Option<Finding> {
        let (invariant, found, expected) = self
            .wrong_epoch(world, sent.from, request)
            .or_else(|| self.wrong_leader(world, sent, request))
            .or_else(|| self.wrong_content(world, sent.to, request))?;
        Some(Finding::new(invariant, &[sent.from, sent.to], format!("sends '{}'", sent.name()), found, expected))
    }

    fn wrong_epoch(&self, world: &World, sender: NodeId, request: &Request) -> Option<Objection> {
        let epoch = request.epoch();
        // A leader may act on its commit before it reports it. The report is checked too.
        let own = || Some(world.agent(sender)?.election().committed().record()).filter(|record| record.epoch == epoch);
        let is_committed = match (self.moves.record(epoch).or_else(own), request) {
            (Some(record), Request::Fence { topology }) => record == topology.record(),
            (Some(_), _) => true,
            (None, _) => self.moves.precedes_chain(epoch),
        };
        let found = || format!("an uncommitted topology of epoch {}", epoch.0);
        (!is_committed).then(|| ("RING-7", found(), "a committed one".to_owned()))
    }

    fn wrong_leader(&mut self, world: &World, sent: &Envelope, request: &Request) -> Option<Objection> {
        let RequestId::Change { change, .. } = sent.request_id else { return None };
        // A leader that has removed itself may be gone before its last messages leave.
        let term = world.agent(sent.from)?.election().hard_state().term;
        if term != change.term {
            // A deposed leader may still announce a final ring.
            let is_final = self.moves.record(request.epoch()).is_some_and(|record| record.change.is_none());
            let announces = is_final && matches!(request, Request::Fence { .. });
            return (!announces)
                .then(|| ("ELECT-2", format!("a change of term {}", change.term), format!("term {term}")));
        }
        let second = self.elections.on_leader(sent.from, term);
        second.map(|_| ("ELECT-1", format!("two leaders of term {term}"), "one".to_owned()))
    }

    fn wrong_content(&mut self, world: &World, to: NodeId, request: &Request) -> Option<Objection> {
        let epoch = request.epoch();
        match request {
            Request::Put { key, .. } | Request::Get { key, .. } | Request::Version { key, .. } => {
                self.not_owned(to, epoch, key)
            }
            Request::Absorb { floors, entries, .. } => {
                let foreign = entries.iter().find_map(|(key, _)| self.not_owned(to, epoch, key));
                foreign.or_else(|| self.never_raised(floors.iter().map(|piece| piece.floor)))
            }
            Request::Sync { floors, .. } => self.never_raised(floors.iter().map(|piece| piece.floor)),
            Request::Drop { deleted, .. } => self.never_raised(deleted.iter().map(|(_, floor)| *floor)),
            Request::Discard { ranges, .. } => {
                let mut ends = ranges.iter().flat_map(|range| [range.first, range.last]);
                let found = || format!("a range that it owns at epoch {}", epoch.0);
                ends.any(|token| self.owns(to, epoch, token) == Some(true))
                    .then(|| ("MOVE-3", found(), "only others".to_owned()))
            }
            Request::RaiseFloor { ranges, version, .. } => {
                let is_first = self.floor_history.raised.entry(*version).or_default().insert(to);
                let mut unchecked = ranges.iter().filter(|_| is_first);
                unchecked.find_map(|range| self.early_floor(world, to, epoch, *range, *version))
            }
            // These only read, or refuse more writes, or are checked at the receiver.
            Request::Fence { .. }
            | Request::Page { .. }
            | Request::Entries { .. }
            | Request::Confirm { .. }
            | Request::Digest { .. }
            | Request::Floors { .. }
            | Request::Promise { .. }
            | Request::Expire { .. }
            | Request::Restored { .. } => None,
        }
    }

    /// Returns true if `node` takes writes of `token` at `epoch`; `None` if that epoch is unknown.
    fn owns(&self, node: NodeId, epoch: Epoch, token: Token) -> Option<bool> {
        self.moves.record(epoch)?;
        Some(self.moves.write_sets(epoch, token).any(|owners| owners.contains(node)))
    }

    fn not_owned(&self, node: NodeId, epoch: Epoch, key: &Key) -> Option<Objection> {
        let found = || format!("{} for a node that is no replica at epoch {}", shown(key), epoch.0);
        (!self.owns(node, epoch, key.token())?).then(|| ("RING-6", found(), "one".to_owned()))
    }

    fn never_raised(&self, mut floors: impl Iterator<Item = Version>) -> Option<Objection> {
        let floor = floors.find(|floor| *floor > Version::ZERO && !self.floor_history.raised.contains_key(floor))?;
        Some(("KV-7", format!("the floor {floor}"), "one that a repair or a clear has raised".to_owned()))
    }

    /// Describes the reason why `node` may not take every key that it lacks at or below `floor` for deleted.
    fn early_floor(
        &self,
        world: &World,
        node: NodeId,
        epoch: Epoch,
        range: TokenRange,
        floor: Version,
    ) -> Option<Objection> {
        let owners = self.moves.stable_owners(epoch, range.first)?;
        let promised = self.floor_history.promised.get(&floor);
        let asked = owners.as_slice().iter().filter(|owner| promised.is_some_and(|all| all.contains(owner))).count();
        if asked < owners.len() {
            return Some(("KV-7", format!("the promises of {asked} owners for {floor}"), owners.len().to_string()));
        }

        // An owner may have lost data since the leader has compared it.
        let is_unaware = |owner| world.nodes.get(&owner).is_some_and(|host| host.has_lost_unnoticed);
        let intact =
            |owner| replica_at_epoch(world, owner, epoch).filter(|_| !is_unaware(owner) && world.is_readable(owner));
        let replica = intact(node)?;
        // The range may join several that have other owners, so all nodes are looked at.
        world.nodes.keys().filter_map(|other| intact(*other)).find_map(|other| {
            let covered =
                other.store().versions(&[range], None, usize::MAX).0.into_iter().filter(|(_, it)| *it <= floor);
            covered.into_iter().find_map(|(key, version)| {
                if self.owns(other.id(), epoch, key.token()) == Some(false) {
                    let found = format!("a copy of {} on {}, a former owner", shown(&key), world.label(other.id()));
                    return Some(("KV-7", found, "it handed over first".to_owned()));
                }
                let held = world.version_at(node, &key);
                // Without a tombstone, or a value that may have expired, the key is just as absent.
                let is_lasting = || {
                    let entry = world.entry_at(other.id(), &key).flatten();
                    entry.is_some_and(|entry| entry.value.is_some() && entry.expires.is_none())
                };
                let lacks = match held {
                    Some(held) => held < version,
                    None => replica.knows_deleted(&key, version).is_none() && is_lasting(),
                };
                lacks.then(|| {
                    let found = format!("{} of {} below the floor {floor}", shown_version(held), shown(&key));
                    ("KV-7", found, version.to_string())
                })
            })
        })
    }
}
