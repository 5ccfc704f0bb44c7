//! A topology is an immutable snapshot of the cluster's members, its ring, and any ring change in
//! progress. It tells a coordinator which replicas a read or write needs.
//!
//! Topologies are numbered by *epoch*. A coordinator plans from its own copy, and a replica rejects
//! requests from another epoch, so a node never serves a range that it does not own (RING-6).
//!
//! When a node joins or leaves, [`Ring::diff`] gives the ranges that move. `protocol::ring_change`
//! then takes the cluster through four [stages](Stage), each with its own epoch:
//!
//! ```text
//! old ring --> Fencing --> Copying --> ReadBoth --> Retiring --> new ring
//!     ^           |           |
//!     +-----------+-----------+ abort
//! ```
//!
//! A moving range has an old and a new replica set. The stage determines which of them an operation
//! needs:
//!
//! | stage | writes need | reads need |
//! |---|---|---|
//! | Fencing, Copying | old and new | old |
//! | ReadBoth | old and new | old and new |
//! | Retiring | new | new |
//!
//! The consistency level applies to each set separately. An empty set is skipped, so the first node
//! of a cluster serves requests from the first stage on. A range that does not move has one set
//! throughout; only its preference order may change, at Retiring.
//!
//! Caveats: creating a topology computes both rings, which takes milliseconds for the largest
//! clusters. Planning costs a ring lookup, plus a binary search during a change. It neither
//! allocates nor locks.
//!
//! Tests: `ring/topology/tests.rs` compares all plans with a naive ring;
//! `ring/topology/voters/tests.rs` covers the choice of voters;
//! `tests/integration/fuzzing/messages.rs` decodes corrupt records.

#[cfg(test)]
mod tests;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::ring::{Member, RangeMove, Ring, Zone, has_zones};
pub use voters::{MAX_VOTERS, founding_voters};

use crate::types::{
    Epoch, Level, MAX_NODES, MAX_REPLICAS, MAX_VNODES, NodeId, Replicas, Token, TokenRange,
    Version, check_name, named_enum,
};

named_enum! {
    /// The stage of a ring change. See the table in `protocol/ring_change/rebalance.rs`.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    pub enum Stage {
        /// Replicas adopt the new epoch, which *fences* (rejects) coordinators that still write
        /// only to the old owners.
        Fencing = "fencing",
        /// The new owners copy the moving ranges from the old owners.
        Copying = "copying",
        /// The copy is complete, and reads consult both the old and the new owners.
        #[serde(rename = "reading both")]
        ReadBoth = "reading both",
        /// Only the new owners serve requests. The old owners hand over any remaining data and
        /// discard the ranges.
        Retiring = "retiring",
    }
}

/// A set of replicas and how many of them must reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Need {
    /// The replicas to ask, in preference order.
    pub replicas: Replicas,
    /// The number of replies required.
    pub need: u8,
}

/// The plan of a write: it goes to every replica of both sets, and enough of each must acknowledge
/// it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WritePlan {
    /// The epoch of the topology that made the plan.
    pub epoch: Epoch,
    /// The current owners.
    pub current: Need,
    /// The next owners, while a change moves this token.
    pub next: Option<Need>,
}

impl WritePlan {
    /// Returns `true` if it needs more than half of each set.
    pub(crate) fn is_majority(&self) -> bool {
        self.current.is_majority() && self.next.as_ref().is_none_or(Need::is_majority)
    }
}

/// The plan of a read: enough replicas of each set must reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadPlan {
    /// The epoch of the topology that made the plan.
    pub epoch: Epoch,
    /// The current owners.
    pub current: Need,
    /// The next owners, at [`Stage::ReadBoth`] where this token moves.
    pub next: Option<Need>,
    /// True if the level is a majority of every set that takes writes. Read repair then finishes
    /// before the response.
    pub blocking_repair: bool,
}

/// The reason why an operation has no plan. Nothing was sent or changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NoPlan {
    /// The ring has no member (E135).
    NoNodes,
    /// The level needs `need` replies, but the key has fewer `replicas` (E201).
    TooFewReplicas {
        /// The replies that the level needs.
        need: u8,
        /// The key's replicas.
        replicas: Replicas,
    },
}

/// The form of a topology that is logged and sent to nodes. The rings are computed from it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TopologyRecord {
    /// The topology's sequence number.
    pub epoch: Epoch,
    /// The replication factor.
    #[serde(rename = "copies")]
    pub replicas: u8,
    /// Virtual nodes per unit of weight.
    pub vnodes: u16,
    /// The id of the next node to join. Ids are never reused, so it exceeds every member's id.
    pub next_node: NodeId,
    /// Versions at or below this are gone (`clear --data`).
    pub cleared_before: Version,
    /// The nodes that elect the leader and accept topologies, ascending; at most [`MAX_VOTERS`].
    /// Empty in a cluster without elections.
    pub voters: Vec<NodeId>,
    /// The members of the current ring, sorted by id.
    pub members: Vec<Member>,
    /// The change in progress: its stage, and the members of the next ring.
    pub change: Option<(Stage, Vec<Member>)>,
    /// The nodes that this change removes by force, sorted by id. They are permanently down and are
    /// never contacted.
    pub dead: Vec<NodeId>,
}

/// The members and rings of one epoch.
///
/// ```
/// use kvsim_core::ring::{Member};
/// use kvsim_core::ring::topology::{Stage, Topology};
/// use kvsim_core::types::{Epoch, Key, NodeId};
/// use kvsim_core::Level;
///
/// let member = |id, name: &str| Member::new(NodeId(id), name, 128);
/// let mut record = Topology::empty(3, 128).record().clone();
/// record.epoch = Epoch(1);
/// record.next_node = NodeId(3);
/// record.members = vec![member(1, "a"), member(2, "b")];
/// let before = Topology::new(record.clone());
///
/// // In the next topology c is joining: it receives writes, but no reads until it has copied
/// // its data.
/// record.epoch = Epoch(2);
/// record.next_node = NodeId(4);
/// record.change = Some((Stage::Copying, vec![member(1, "a"), member(2, "b"), member(3, "c")]));
/// let joining = Topology::new(record);
///
/// let token = Key::new(*b"apple").unwrap().token();
/// assert_eq!(before.write_plan(token, Level::Quorum).unwrap().current.need, 2);
/// let next = joining.write_plan(token, Level::Quorum).unwrap().next.unwrap();
/// assert!(next.replicas.contains(NodeId(3)));
/// let (read, _) = joining.read_and_repair_plans(token, Level::Quorum).unwrap();
/// assert_eq!(read.next, None);
/// ```
#[derive(Debug)]
pub struct Topology {
    record: TopologyRecord,
    ring: Ring,
    change: Option<RingTransition>,
}

/// Decoded topologies, keyed by their encoding. Most WALs of a cluster end with the same topology,
/// and in a large cluster each decode costs megabytes and milliseconds.
#[derive(Debug, Default)]
pub struct TopologyCache(BTreeMap<Vec<u8>, Arc<Topology>>);

impl TopologyCache {
    /// Returns a cache that shares `topology` with every WAL that holds it.
    pub fn holding(topology: &Arc<Topology>) -> TopologyCache {
        TopologyCache(BTreeMap::from([(topology.encode(), Arc::clone(topology))]))
    }

    /// Like [`Topology::decode`], but equal bytes share one topology.
    pub fn decode(&mut self, bytes: &[u8]) -> Option<Arc<Topology>> {
        if !self.0.contains_key(bytes) {
            let topology = Topology::decode(bytes)?;
            self.0.insert(bytes.to_vec(), Arc::new(topology));
        }
        self.0.get(bytes).cloned()
    }
}

/// A ring change in progress.
#[derive(Debug)]
struct RingTransition {
    stage: Stage,
    /// The next ring.
    ring: Ring,
    /// The ranges that move, ascending.
    moves: Vec<RangeMove>,
}

impl Topology {
    /// Returns the topology of a new cluster: no members, epoch 0. Nodes are numbered from 1, so
    /// that every version is above [`Version::ZERO`].
    pub fn empty(replicas: u8, vnodes: u16) -> Topology {
        Topology::new(TopologyRecord {
            epoch: Epoch(0),
            replicas,
            vnodes,
            next_node: NodeId(1),
            cleared_before: Version::ZERO,
            voters: Vec::new(),
            members: Vec::new(),
            change: None,
            dead: Vec::new(),
        })
    }

    /// Sorts the members of `record` by id and computes its rings. The record must be valid; use
    /// [`Topology::decode`] for untrusted input.
    pub fn new(mut record: TopologyRecord) -> Topology {
        record.members.sort_by_key(|member| member.id);
        let ring = Ring::from_members(&record.members, record.replicas);
        let change = record.change.as_mut().map(|(stage, members)| {
            members.sort_by_key(|member| member.id);
            let next = Ring::from_members(members, record.replicas);
            RingTransition { stage: *stage, moves: ring.diff(&next), ring: next }
        });
        Topology { record, ring, change }
    }

    /// Returns the record that the topology was made from.
    pub fn record(&self) -> &TopologyRecord {
        &self.record
    }

    /// Returns a copy of the record with the next epoch, from which to make the next topology.
    pub fn next_record(&self) -> TopologyRecord {
        TopologyRecord { epoch: self.epoch().next(), ..self.record.clone() }
    }

    /// Encodes the record for a WAL, with postcard. If a member is outside the default zone, the
    /// zones of all members follow the record.
    pub fn encode(&self) -> Vec<u8> {
        self.record.encode()
    }

    /// Decodes a topology. Returns `None` unless `bytes` are exactly one record within all limits.
    /// The record is checked before any ring is computed, so hostile bytes cost no more than a
    /// valid cluster would.
    pub fn decode(bytes: &[u8]) -> Option<Topology> {
        TopologyRecord::decode(bytes).map(Topology::new)
    }

    /// Returns the topology's epoch.
    pub fn epoch(&self) -> Epoch {
        self.record.epoch
    }

    /// Returns the current ring.
    pub fn ring(&self) -> &Ring {
        &self.ring
    }

    /// Returns the ranges of the current ring with their replicas, ascending.
    pub fn ranges(&self) -> impl Iterator<Item = (TokenRange, &Replicas)> {
        self.ring.ranges()
    }

    /// Returns the stage of the change in progress.
    pub fn stage(&self) -> Option<Stage> {
        self.change.as_ref().map(|change| change.stage)
    }

    /// Returns the epoch at which the current change began (stages have consecutive epochs), or
    /// this epoch if none.
    pub fn first_epoch(&self) -> Epoch {
        let Some(stage) = self.stage() else { return self.epoch() };
        let earlier_stages = stage as u64;
        Epoch(self.epoch().0.saturating_sub(earlier_stages))
    }

    /// Returns the ranges that the change in progress moves, ascending.
    pub fn moves(&self) -> &[RangeMove] {
        match &self.change {
            Some(change) => &change.moves,
            None => &[],
        }
    }

    /// Returns the ranges of the current ring that `node` does not own, ascending.
    pub(crate) fn foreign_ranges(&self, node: NodeId) -> impl Iterator<Item = TokenRange> {
        self.ring()
            .ranges()
            .filter(move |(_, owners)| !owners.contains(node))
            .map(|(range, _)| range)
    }

    /// Returns true if each key is stored on only one node.
    pub fn has_single_copies(&self) -> bool {
        self.record.replicas == 1 || self.record.members.len() == 1
    }

    /// Returns the nodes of both rings, sorted by id and deduplicated. A reweighted node has its
    /// old weight.
    pub fn nodes(&self) -> Vec<Member> {
        let mut nodes: Vec<Member> = self.record.all_members().cloned().collect();
        // The sort is stable, so a node that is in both rings keeps its entry from the current
        // ring.
        nodes.sort_by_key(|member| member.id);
        nodes.dedup_by_key(|member| member.id);
        nodes
    }

    /// Returns the member called `name` in either ring. Case is ignored, because names are
    /// directory names.
    pub fn find(&self, name: &str) -> Option<&Member> {
        self.record.all_members().find(|member| member.name.eq_ignore_ascii_case(name))
    }

    /// Returns the name of `node`, if it is in either ring.
    pub fn name(&self, node: NodeId) -> Option<&Arc<str>> {
        self.record.all_members().find(|member| member.id == node).map(|member| &member.name)
    }

    /// Returns true if `node` was once a member or joining, and no longer is. Removal is permanent.
    #[inline]
    pub fn has_removed(&self, node: NodeId) -> bool {
        // Fast path, because this runs for every message: until a node leaves, node n is the n-th
        // member.
        let members = &self.record.members;
        let index = (node.0 as usize).wrapping_sub(1);
        if members.get(index).is_some_and(|member| member.id == node) {
            return false;
        }

        let is_member = members.binary_search_by_key(&node, |member| member.id).is_ok();
        !is_member && node < self.record.next_node && self.name(node).is_none()
    }

    /// Returns the replicas that serve reads of `token` (the new ones from Retiring on), in
    /// preference order.
    pub fn replicas(&self, token: Token) -> &Replicas {
        let (current, _) = self.replica_sets(token);
        current
    }

    /// Returns true if `node` receives the writes of `token`, as a current or a next owner. A node
    /// may hold only such tokens (RING-6).
    pub fn is_replica(&self, node: NodeId, token: Token) -> bool {
        let (current, next) = self.replica_sets(token);
        current.contains(node) || next.is_some_and(|next| next.contains(node))
    }

    /// Plans a write of `token` at `level`.
    pub fn write_plan(&self, token: Token, level: Level) -> Result<WritePlan, NoPlan> {
        self.plan_write(self.replica_sets(token), level)
    }

    /// Plans a read, and the write of its read repair. That write needs a majority whatever the
    /// level, so that the next majority read sees it too.
    pub fn read_and_repair_plans(
        &self,
        token: Token,
        level: Level,
    ) -> Result<(ReadPlan, WritePlan), NoPlan> {
        let sets = self.replica_sets(token);
        Ok((self.plan_read(sets, level)?, self.plan_write(sets, Level::Quorum)?))
    }

    /// Replans a write that started under an older topology.
    ///
    /// If the ring has shrunk below the level, the plan requires all replicas instead of failing.
    /// If no member is left, it returns a plan that cannot be met, not an error. The operation then
    /// fails by itself, and reports whether it has already stored anything.
    pub(crate) fn next_write_plan(&self, token: Token, level: Level) -> WritePlan {
        if let Ok(plan) = self.write_plan(token, level) {
            return plan;
        }
        if let Ok(plan) = self.write_plan(token, Level::All) {
            return plan;
        }
        WritePlan { epoch: self.epoch(), current: Need::UNMEETABLE, next: None }
    }

    /// Like [`Topology::next_write_plan`], for a read.
    pub(crate) fn next_read_and_repair_plans(
        &self,
        token: Token,
        level: Level,
    ) -> (ReadPlan, WritePlan) {
        if let Ok(plans) = self.read_and_repair_plans(token, level) {
            return plans;
        }
        if let Ok(plans) = self.read_and_repair_plans(token, Level::All) {
            return plans;
        }

        let read = ReadPlan {
            epoch: self.epoch(),
            current: Need::UNMEETABLE,
            next: None,
            blocking_repair: false,
        };
        (read, self.next_write_plan(token, level))
    }

    fn plan_write(
        &self,
        (current, next): (&Replicas, Option<&Replicas>),
        level: Level,
    ) -> Result<WritePlan, NoPlan> {
        let current = Need::at(level, current)?;
        let next = next.map(|next| Need::at(level, next)).transpose()?;
        Ok(WritePlan { epoch: self.epoch(), current, next })
    }

    fn plan_read(
        &self,
        (current, next): (&Replicas, Option<&Replicas>),
        level: Level,
    ) -> Result<ReadPlan, NoPlan> {
        let current = Need::at(level, current)?;
        // The repair is a write, so it needs a majority of the next owners too. A read waits for it
        // only if the level is a majority of both sets. For example, while a key goes from one
        // replica to two, a read at `one` must not wait for both.
        let is_next_majority = next.is_none_or(|next| level.is_majority_of(next.len()));
        let blocking_repair = current.is_majority() && is_next_majority;

        // Before ReadBoth the next owners may still lack data, so a read does not ask them.
        let next = match next {
            Some(next) if self.stage() == Some(Stage::ReadBoth) => Some(Need::at(level, next)?),
            _ => None,
        };
        Ok(ReadPlan { epoch: self.epoch(), current, next, blocking_repair })
    }

    /// Returns the current replicas, and the next ones if they must receive writes too.
    fn replica_sets(&self, token: Token) -> (&Replicas, Option<&Replicas>) {
        let Some(change) = &self.change else { return (self.ring.owners(token), None) };
        if change.stage == Stage::Retiring {
            return (change.ring.owners(token), None);
        }

        let index = change.moves.partition_point(|moved| moved.range.last < token);
        let moved = match change.moves.get(index) {
            Some(moved) if moved.range.contains(token) => moved,
            _ => return (self.ring.owners(token), None),
        };

        // A set is empty if its ring has no members. It could never meet a level, so it is left
        // out.
        if moved.old.is_empty() {
            (&moved.new, None)
        } else if moved.new.is_empty() {
            (&moved.old, None)
        } else {
            (&moved.old, Some(&moved.new))
        }
    }
}

/// Serializes as the bytes of [`Topology::encode`].
impl Serialize for Topology {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.encode())
    }
}

/// Deserializes from borrowed bytes, by [`Topology::decode`].
impl<'de> Deserialize<'de> for Topology {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Topology, D::Error> {
        Topology::decode(<&[u8]>::deserialize(deserializer)?)
            .ok_or_else(|| de::Error::custom("invalid topology"))
    }
}

impl Need {
    /// One reply from no replicas.
    const UNMEETABLE: Need = Need { replicas: Replicas::NONE, need: 1 };

    /// Returns how many of `replicas` must reply at `level`.
    fn at(level: Level, replicas: &Replicas) -> Result<Need, NoPlan> {
        if replicas.is_empty() {
            return Err(NoPlan::NoNodes);
        }
        // The cast is exact: no level needs more than `MAX_REPLICAS` replies.
        let need = level.need(replicas.len()) as u8;
        if usize::from(need) > replicas.len() {
            return Err(NoPlan::TooFewReplicas { need, replicas: *replicas });
        }
        Ok(Need { replicas: *replicas, need })
    }

    fn is_majority(&self) -> bool {
        usize::from(self.need) > self.replicas.len() / 2
    }
}

impl TopologyRecord {
    /// Like [`Topology::decode`], without computing the rings. This suits a WAL in which only the
    /// last topology counts.
    pub fn decode(bytes: &[u8]) -> Option<TopologyRecord> {
        let (mut record, rest): (TopologyRecord, _) = postcard::take_from_bytes(bytes).ok()?;

        // The zones follow the record, in the order of `all_members`.
        if !rest.is_empty() {
            let zones: Vec<Zone> = postcard::from_bytes(rest).ok()?;
            let next = record.change.iter_mut().flat_map(|(_, members)| members);
            for (member, zone) in record.members.iter_mut().chain(next).zip(zones) {
                member.zone = zone;
            }
        }

        // Require the canonical encoding, which rejects trailing bytes and padded integers.
        if record.is_valid() && record.encode() == bytes { Some(record) } else { None }
    }

    fn encode(&self) -> Vec<u8> {
        let bytes = if has_zones(&self.members) || has_zones(self.next_members()) {
            let zones: Vec<&Zone> = self.all_members().map(|member| &member.zone).collect();
            postcard::to_vec(&(self, zones))
        } else {
            postcard::to_vec(self)
        };
        bytes.expect("a record of plain numbers, text and lists")
    }

    /// Returns the members of the next ring; without a change in progress, those of the current
    /// ring.
    pub fn next_members(&self) -> &[Member] {
        match &self.change {
            Some((_, members)) => members,
            None => &self.members,
        }
    }

    /// Returns the current members, then those of the next ring.
    fn all_members(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().chain(self.change.iter().flat_map(|(_, members)| members))
    }

    /// Returns true if all limits hold, all lists are sorted, and each id has one name and one
    /// zone across both rings.
    fn is_valid(&self) -> bool {
        let has_valid_settings = (1..=MAX_REPLICAS).contains(&usize::from(self.replicas))
            && (1..=MAX_VNODES).contains(&self.vnodes);
        let has_valid_rings = is_valid_ring(&self.members) && is_valid_ring(self.next_members());
        let has_valid_voters = self.voters.len() <= MAX_VOTERS
            && self.voters.iter().all(|voter| *voter < self.next_node)
            && self.voters.is_sorted_by(|a, b| a < b);
        if !(has_valid_settings
            && has_valid_rings
            && has_valid_voters
            && self.has_valid_identities())
        {
            return false;
        }

        // This comes last, because it searches both rings for each dead node. Their sizes are
        // within the limit by now.
        self.dead.is_sorted_by(|a, b| a < b) && self.dead.iter().all(|node| self.is_leaving(*node))
    }

    /// Returns true if all ids, names and zones are valid, and both rings agree on them.
    fn has_valid_identities(&self) -> bool {
        let identities: BTreeSet<_> =
            self.all_members().map(|member| (member.id, &member.name, &member.zone)).collect();
        for (id, name, zone) in &identities {
            if *id >= self.next_node || check_name(name).is_err() || !zone.is_valid() {
                return false;
            }
        }

        // A node that is in both rings counts once in `identities`, so any repeat is a conflict.
        let ids: BTreeSet<_> = identities.iter().map(|(id, ..)| id).collect();
        let names: BTreeSet<_> =
            identities.iter().map(|(_, name, _)| name.to_ascii_lowercase()).collect();
        ids.len() == identities.len() && names.len() == identities.len()
    }

    /// Returns true if `node` is in the current ring, but not in the next.
    fn is_leaving(&self, node: NodeId) -> bool {
        self.members.iter().any(|member| member.id == node)
            && !self.next_members().iter().any(|member| member.id == node)
    }
}

/// Returns true if `members` are sorted by id and within the limits of a ring.
fn is_valid_ring(members: &[Member]) -> bool {
    members.len() <= MAX_NODES
        && members.is_sorted_by(|a, b| a.id < b.id)
        && members.iter().all(|member| (1..=MAX_VNODES).contains(&member.vnodes))
}
