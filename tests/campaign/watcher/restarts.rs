//! The state that a node must have after a restart. [`durability`](super::durability) checks the
//! writes that it has confirmed; the rest is here.
//!
//! - After any crash, the node has its last vote, or a later term (ELECT-1).
//! - After any crash, the node has the epoch of its last `Fenced` (KV-2).
//! - After any crash, the node has the floors, promises and ballots that it has confirmed in its
//!   epoch (KV-2).
//! - After a kill with all records written, or a power loss with all synced, the node has exactly
//!   its old state (WAL-3).
//!
//! After the start, the store is also compared with its log, and recounts its totals. A damaged
//! disk ends all promises.

use std::collections::{BTreeMap, VecDeque};

use kvsim_core::protocol::agent::AgentMessage;
use kvsim_core::protocol::election::ElectionMessage;
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::{Reply, Request};
use kvsim_core::ring::topology::TopologyRecord;
use kvsim_core::storage::store::Store;
use kvsim_core::types::{
    Entry, Epoch, Invariant, Key, NodeId, RangeFloor, TokenRange, Version, Violation,
};
use kvsim_sim::check::disks::written_promises;
use kvsim_sim::check::rules::election::VoterPromises;
use kvsim_sim::check::rules::shown;
use kvsim_sim::check::truth::promises_in_memory;
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::world::observation::Crash;

use super::Watcher;
use super::probes::Probe;

/// The promises of one node.
#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The term and the candidate of its last vote.
    vote: Option<(u64, NodeId)>,
    fenced: Epoch,
    /// The bounds that it was asked for and has not confirmed yet, with the sender and the request.
    unanswered: Vec<((NodeId, RequestId), Epoch, Bound)>,
    /// The last bounds that it has confirmed, the oldest first.
    confirmed: VecDeque<(Epoch, Bound)>,
    /// Its state at a crash that could take nothing.
    whole: Option<StoredState>,
}

/// Versions up to which a replica refuses writes.
#[derive(Debug)]
enum Bound {
    Floors(Vec<RangeFloor>),
    Ballot(Key, Version),
}

/// All that a node keeps in its log.
#[derive(Debug)]
struct StoredState {
    entries: BTreeMap<Key, Entry>,
    floors: Vec<RangeFloor>,
    topology: TopologyRecord,
    votes: Option<VoterPromises>,
    incarnation: u64,
    is_recovering: bool,
}

impl Promises {
    /// Notes a request that the node is about to serve.
    pub fn on_request(&mut self, envelope: &Envelope, request: &Request) {
        let of_ranges = |ranges: &[TokenRange], floor, promised| {
            Bound::Floors(
                ranges.iter().map(|range| RangeFloor { range: *range, floor, promised }).collect(),
            )
        };
        let bound = match request {
            Request::Promise { ranges, version, .. } => of_ranges(ranges, Version::ZERO, *version),
            Request::RaiseFloor { ranges, version, .. } => of_ranges(ranges, *version, *version),
            Request::Sync { floors, .. } => Bound::Floors(
                floors.iter().map(|piece| RangeFloor { promised: piece.floor, ..*piece }).collect(),
            ),
            Request::Prepare { key, ballot, .. } => Bound::Ballot(key.clone(), *ballot),
            // These may discard ranges, with their bounds.
            Request::Discard { .. } => return self.forget_bounds(),
            Request::Absorb { floors, .. } if !floors.is_empty() => return self.forget_bounds(),
            _ => return,
        };
        self.unanswered.push(((envelope.from, envelope.request_id), request.epoch(), bound));
    }

    /// Notes the promise in a message that leaves the node.
    pub fn on_sent(&mut self, sent: &Envelope) {
        match &sent.body {
            Body::Agent(AgentMessage::Election(ElectionMessage::VoteAnswer {
                term,
                granted: true,
            })) => {
                self.vote = Some((*term, sent.to));
            }
            Body::Agent(AgentMessage::Election(ElectionMessage::VoteRequest { term, .. })) => {
                self.vote = Some((*term, sent.from));
            }
            Body::Answer(Ok(Reply::Fenced { epoch, .. })) => self.fenced = self.fenced.max(*epoch),
            Body::Answer(answer) => {
                let request = (sent.to, sent.request_id);
                let is_answered = |(id, ..): &(_, _, _)| *id == request;
                // A refusal may be that of any copy of the request. A reply follows a sync that
                // covers the first.
                if answer.is_err() {
                    self.unanswered.retain(|open| !is_answered(open));
                } else if let Some(index) = self.unanswered.iter().position(is_answered) {
                    let (_, epoch, bound) = self.unanswered.remove(index);
                    self.confirmed.push_back((epoch, bound));
                    self.confirmed.drain(..self.confirmed.len().saturating_sub(MAX_BOUNDS));
                }
            }
            _ => {}
        }
    }

    fn forget_bounds(&mut self) {
        self.unanswered.clear();
        self.confirmed.clear();
    }

    /// Returns the first promise that a node which has just started does not keep.
    fn broken(&self, store: &Store, votes: VoterPromises, cleared: Version) -> Option<Violation> {
        if let Some((term, candidate)) = self.vote
            && votes.term <= term
            && (votes.term, votes.vote) != (term, Some(candidate))
        {
            let expected = format!("its vote of term {term}");
            return Some(Violation::new(Invariant::Elect1, "restarts", votes, expected));
        }
        if store.epoch() < self.fenced {
            let expected = format!("the confirmed epoch {}", self.fenced.0);
            return Some(Violation::new(
                Invariant::Kv2,
                "restarts",
                format!("epoch {}", store.epoch().0),
                expected,
            ));
        }
        let expected =
            self.confirmed.iter().find_map(|(_, bound)| bound.missing_in(store, cleared))?;
        Some(Violation::new(Invariant::Kv2, "restarts", "a lower one or none", expected))
    }
}

impl Bound {
    /// Describes the part of it that a store lacks. All data was `cleared` up to that version.
    fn missing_in(&self, store: &Store, cleared: Version) -> Option<String> {
        match self {
            Bound::Floors(floors) => {
                // A clear refuses the same writes, so a store logs no promise below it.
                let is_cleared =
                    |due: &RangeFloor| due.floor == Version::ZERO && due.promised <= cleared;
                let RangeFloor { range, floor, promised } =
                    floors.iter().find(|due| !is_cleared(due) && !covers(store, due))?;
                Some(format!(
                    "the confirmed floor {floor} and promise {promised} from token {}",
                    range.first.0
                ))
            }
            Bound::Ballot(key, ballot) => {
                // A floor that has collected the ballot refuses the same writes.
                let range = TokenRange::single(key.token());
                let floor = RangeFloor { range, floor: Version::ZERO, promised: *ballot };
                if store.key_ballot(key).max(store.floor(key)) >= *ballot || covers(store, &floor) {
                    return None;
                }
                Some(format!("the confirmed ballot {ballot} of {}", shown(key)))
            }
        }
    }
}

/// Returns true if a store has at least this floor and this promise at every token of their range.
fn covers(store: &Store, due: &RangeFloor) -> bool {
    let tokens = |range: TokenRange| u128::from(range.last.0 - range.first.0) + 1;
    let pieces = store.floors(&[due.range]);
    let high_enough =
        pieces.iter().filter(|piece| piece.floor >= due.floor && piece.promised >= due.promised);
    due.promised == Version::ZERO
        || high_enough.map(|piece| tokens(piece.range)).sum::<u128>() == tokens(due.range)
}

impl StoredState {
    /// Returns the state of a running node; `None` if its log cannot be read.
    fn capture(world: &WorldView, node: NodeId) -> Option<StoredState> {
        let replica = world.hosts.process(node)?.replica();
        let store = replica.store();
        let mut entries = BTreeMap::new();
        store.each_entry(&mut |key, entry| _ = entries.insert(key, entry)).ok()?;

        // The same floors may be cut into other pieces.
        let mut floors = store.floors(&[TokenRange::ALL]);
        floors.dedup_by(|next, last| {
            let is_alike = (next.floor, next.promised) == (last.floor, last.promised);
            let continues = is_alike && next.range.first.0 == last.range.last.0 + 1;
            if continues {
                last.range.last = next.range.last;
            }
            continues
        });
        Some(StoredState {
            entries,
            floors,
            topology: replica.topology().record().clone(),
            votes: written_promises(store),
            incarnation: store.incarnation(),
            is_recovering: replica.is_recovering(),
        })
    }

    /// Names the first part of this state that a restarted node has lost. It has the state `after`,
    /// and these `votes`.
    fn difference(
        &self,
        after: &StoredState,
        votes: VoterPromises,
        is_alone: bool,
    ) -> Option<String> {
        let mut keys = self.entries.keys().chain(after.entries.keys());
        if let Some(key) = keys.find(|key| self.entries.get(*key) != after.entries.get(*key)) {
            return Some(format!("another entry of {}", shown(key)));
        }
        // The only node may take back its place in the ring.
        let has_reclaimed = is_alone && after.topology.epoch > self.topology.epoch;
        let part = if after.floors != self.floors {
            "other floors or promises"
        } else if after.topology != self.topology && !has_reclaimed {
            "another topology"
        } else if self.votes.is_some_and(|old| old != votes) {
            "another term, vote or accepted topology"
        } else if after.incarnation < self.incarnation {
            "a lower incarnation"
        } else if self.is_recovering && !after.is_recovering {
            "no sign of its lost data"
        } else {
            return None;
        };
        Some(part.to_owned())
    }
}

impl Watcher {
    /// Notes the state of a node that is about to die.
    pub fn note_stored_state(&mut self, world: &WorldView, node: NodeId, crash: Crash) {
        let Some(replica) = world.hosts.process(node).map(|process| process.replica()) else {
            return;
        };
        let promises = self.promises.entry(node).or_default();
        promises.unanswered.clear();
        // A new topology may have discarded their ranges.
        promises.confirmed.retain(|(epoch, _)| *epoch == replica.topology_epoch());

        let end = replica.store().written_end();
        let loses_nothing =
            if crash == Crash::Kill { end.is_some() } else { world.is_synced(node, end) };
        promises.whole = if loses_nothing { StoredState::capture(world, node) } else { None };
    }

    /// Checks the state with which a process has started.
    pub fn check_recovered_state(&mut self, world: &WorldView, node: NodeId) {
        let Some(process) = world.hosts.process(node) else { return };
        let Some(promises) = self.promises.get_mut(&node) else { return };
        let votes = promises_in_memory(process.agent());
        let mut found = recount(world, node);
        let cleared = world.topology.record().cleared_before;
        found.extend(
            promises.broken(process.replica().store(), votes, cleared).map(|it| it.by(&[node])),
        );

        if let Some(before) = promises.whole.take()
            && let Some(after) = StoredState::capture(world, node)
        {
            if let Some(difference) = before.difference(&after, votes, world.hosts.ids().len() == 1)
            {
                let expected = "its state from before the crash";
                found.push(
                    Violation::new(Invariant::Wal3, "restarts", difference, expected).by(&[node]),
                );
            }
            self.hit(Probe::WholeStateCompared, 1);
        }
        self.findings.extend(found);
    }
}

/// Compares a store with its log, and recounts its totals. A log that cannot be read is left to
/// `check`.
fn recount(world: &WorldView, node: NodeId) -> Vec<Violation> {
    let sound = world.hosts.store(node).filter(|store| store.failure().is_none());
    let differences = sound.and_then(|store| store.verify().ok()).unwrap_or_default();
    differences.into_iter().map(|it| it.by(&[node])).collect()
}

/// The bounds that are kept for each node. A crash endangers the newest ones, which mostly cover
/// the older.
const MAX_BOUNDS: usize = 16;
