//! The data movement of a ring change: the necessary minimum, the prediction of a dry run, and the
//! actual transfers.
//!
//! All numbers cover the same keys: those that have a value at the end of the change. The minimum
//! uses the naive owner function, which shares no code with the ring, so it also checks the ring.
//!
//! A [`MoveTracker`] follows one join or removal:
//!
//! 1. [`MoveTracker::new`] computes from the stored keys how many copies must move.
//! 2. In the simulator, `on_request` sees each page of entries that a node receives, and notes the
//!    copies that the change did not require.
//! 3. At the end, the leader has counted the transfers from each donor to each receiver (`pairs`).
//!    In a quiet cluster they match the prediction. But clients may have written directly to the
//!    new replicas, or a leader may have died before it counted a page. Then
//!    [`MoveTracker::recount`] takes a new list of the keys, and counts them on their new replicas.
//! 4. [`MoveTracker::report`] compares the numbers, and adds what would have moved if each key were
//!    placed on node `hash mod N` (*by modulo*) instead of on a ring.
//!
//! A dry run ([`RingPlan`]) only takes step 1, and predicts the transfers.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::protocol::message::Request;
use kvsim_core::protocol::ring_change::{Change, TransferStats};
use kvsim_core::ring::naive::NaiveRing;
use kvsim_core::ring::topology::Topology;
use kvsim_core::ring::{Member, Ring, has_zones};
use kvsim_core::types::prose::first_names;
use kvsim_core::types::{
    Duration, Epoch, Key, MAX_REPLICAS, NodeId, Replicas, Time, Token, TokenRange, Value, Version,
};

use super::critical_zones::newly_critical_zones;
use super::fair_share::fair_shares_of_members;
use super::summary::{
    ALL_REPLICAS, NodeLoad, balance, copies_by_node, primary_shares, saturating_sum, shares,
};
use crate::api::{
    Error, NewPrimaries, PairReport, PlannedMember, PlannedStatus, PlannedTraffic, RepairReport,
    ReplicaShortage, RingChangeReport, RingPlan, StoredKeys,
};

/// With fewer keys, the share that gets a new primary is mostly noise.
const MIN_KEYS: usize = 100;
/// The maximum number of lost or moved keys listed in a report.
const NAMED_KEYS: usize = 10;

/// Compares the transfers of a ring change with the ones that are necessary.
#[derive(Debug)]
pub struct MoveTracker {
    before: MemberSet,
    after: MemberSet,
    /// The configured number of replicas.
    replicas: u8,
    /// The nodes that join or leave.
    pub members: Vec<Member>,
    /// The report, with only the fields that follow from the keys and the rings filled in.
    expected: RingChangeReport,
    /// The number of keys that `expected` covers.
    key_count: usize,
    /// The copies that a [recount](MoveTracker::recount) has found on their new replicas; `None`
    /// without a recount.
    arrived: Option<u64>,
    /// The keys of the [report](MoveTracker::report), by their old and new primary.
    pub primaries: PrimaryMoves,
    /// Needless copies, each as its key and its receiver: the receiver is no replica of the key, or
    /// the joining or leaving nodes are not the reason for the copy.
    between_others: BTreeSet<(Key, NodeId)>,
    /// Copies sent to a node that already was a replica, and so had missed the write.
    caught_up: BTreeSet<(Key, NodeId)>,
    /// True once the change has given up on nodes, so that their ranges may go to heirs.
    pub(crate) has_given_up: bool,
    /// The copies that went to heirs, which keep them in place of replicas that are given up.
    inherited: BTreeSet<(Key, NodeId)>,
    /// Copies that had expired when they arrived, and so do not count as moved.
    expired: BTreeSet<(Key, NodeId)>,
    /// The tombstones that have arrived. One donor may have replaced an expired value with a
    /// tombstone of the same version, while another still sends the value. If the tombstone comes
    /// first, the receiver does not count the value, so the value must stay out of `expired`.
    tombstones: BTreeSet<(Key, Version, NodeId)>,
}

/// Key counts per (old primary, new primary). Keys that stay have the same node twice.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PrimaryMoves {
    pub on_ring: BTreeMap<(NodeId, NodeId), u64>,
    pub by_modulo: BTreeMap<(NodeId, NodeId), u64>,
}

impl PrimaryMoves {
    fn totals(&self) -> NewPrimaries {
        let moved = |pairs: &BTreeMap<(NodeId, NodeId), u64>| {
            pairs.iter().filter(|((old, new), _)| old != new).map(|(_, keys)| keys).sum()
        };
        let keys = self.on_ring.values().sum();
        NewPrimaries { keys, on_ring: moved(&self.on_ring), by_modulo: moved(&self.by_modulo) }
    }
}

impl MoveTracker {
    /// Starts tracking a change of the ring of `topology`. Returns `None` if no node joins or
    /// leaves.
    pub fn open(topology: &Topology, change: &Change, stored: &StoredKeys) -> Option<MoveTracker> {
        let before = &topology.record().members;
        let mut after = before.clone();
        match change {
            Change::Add(member) => after.push(member.clone()),
            Change::Remove(node) => after.retain(|member| member.id != *node),
            Change::ForceRemove(nodes) => after.retain(|member| !nodes.contains(&member.id)),
            _ => return None,
        }
        Some(MoveTracker::new(before, &after, topology.record().replicas, stored))
    }

    /// Counts the keys that must move when the members `before` become the members `after`.
    pub fn new(
        before: &[Member],
        after: &[Member],
        replicas: u8,
        stored: &StoredKeys,
    ) -> MoveTracker {
        // The nodes that join or leave are those that only the larger ring has.
        let (smaller, larger) =
            if before.len() > after.len() { (after, before) } else { (before, after) };
        let members: Vec<Member> =
            larger.iter().filter(|member| !smaller.contains(member)).cloned().collect();
        let old = MemberSet::new(before, replicas);
        let new = MemberSet::new(after, replicas);
        let keys = &stored.keys;

        let KeyMoves { moved_keys, minimum, modulo_moved, primaries } = old.moves_to(&new, keys);
        let named_keys = old.few_moved_keys(&new, keys);

        let shares = larger.iter().zip(fair_shares_of_members(larger, replicas.into()));
        let fair_share: f64 =
            shares.filter(|(member, _)| members.contains(member)).map(|(_, share)| share).sum();
        // If too few nodes stay for all replicas, some copies are dropped instead of moved.
        let dropped_share = if new.replicas < old.replicas {
            1.0 - new.replicas as f64 / old.replicas as f64
        } else {
            0.0
        };

        // With no more nodes than replicas, every node holds every key, whatever its weight.
        let is_fully_replicated = larger.len() <= usize::from(replicas);
        let placement_matters = keys.len() >= MIN_KEYS && smaller.len() > 1 && !is_fully_replicated;
        let new_primaries = if placement_matters { Some(primaries.totals()) } else { None };

        let zone = match &members[..] {
            [joiner] if after.contains(joiner) && has_zones(after) => Some(joiner.zone.to_string()),
            _ => None,
        };

        let expected = RingChangeReport {
            zone,
            critical_zones: newly_critical_zones(before, after, replicas),
            nodes: members.iter().map(|member| member.name.to_string()).collect(),
            tokens: members.iter().map(|member| u32::from(member.vnodes)).sum(),
            moved_keys,
            named_keys,
            minimum,
            // The nodes' own counts would include the copies that a paused node has yet to drop.
            copies: (keys.len() * old.replicas.max(new.replicas)) as u64,
            fair_share,
            ideal_share: (fair_share - dropped_share).max(0.0),
            modulo_moved,
            new_primaries,
            ..RingChangeReport::default()
        };

        MoveTracker {
            before: old,
            after: new,
            replicas,
            members,
            expected,
            key_count: keys.len(),
            arrived: None,
            primaries,
            between_others: BTreeSet::new(),
            caught_up: BTreeSet::new(),
            has_given_up: false,
            inherited: BTreeSet::new(),
            expired: BTreeSet::new(),
            tombstones: BTreeSet::new(),
        }
    }

    /// Observes a request of the change that arrives at the node `to`.
    pub(crate) fn on_request(&mut self, to: NodeId, request: &Request, now: Time) {
        let Request::Absorb { entries, .. } = request else { return };

        // Entries arrive in token order, so most have the same owners as the previous one. Copies
        // in this range are known to be necessary, and need no lookup.
        let mut necessary_range: Option<TokenRange> = None;
        for (key, entry) in entries.iter() {
            if entry.value.is_none() {
                self.tombstones.insert((key.clone(), entry.version, to));
                continue;
            }
            if entry.visible(now).is_none() {
                if !self.tombstones.contains(&(key.clone(), entry.version, to)) {
                    self.expired.insert((key.clone(), to));
                }
                continue;
            }

            let token = key.token();
            if necessary_range.is_some_and(|range| range.contains(token)) {
                continue;
            }

            let old = self.before.ring.owners(token);
            let new = self.after.ring.owners(token);
            if old.contains(to) && new.contains(to) {
                self.caught_up.insert((key.clone(), to));
            } else if self.has_given_up && !old.contains(to) && !new.contains(to) {
                self.inherited.insert((key.clone(), to));
            } else if self.is_necessary(to, old, new) {
                let last = self.before.ring.arc_end(token).min(self.after.ring.arc_end(token));
                necessary_range = Some(TokenRange { first: token, last });
            } else {
                self.between_others.insert((key.clone(), to));
            }
        }
    }

    /// Returns true if this change requires a copy to `receiver` of a key whose replicas change
    /// from `old` to `new`: the receiver is the joiner, or a leaving node was a replica.
    fn is_necessary(&self, receiver: NodeId, old: Replicas, new: Replicas) -> bool {
        if !new.contains(receiver) {
            return false;
        }
        self.members.iter().any(|member| {
            let loses_key = old.contains(member.id) && !new.contains(member.id);
            member.id == receiver || loses_key
        })
    }

    /// Returns true if the transfers in `pairs`, or the number of `copies` that all nodes hold
    /// after the change, differ from the prediction.
    pub fn needs_recount(&self, pairs: &[PairReport], copies: u64) -> bool {
        self.transferred(pairs) != self.expected.minimum
            || copies != (self.key_count * self.after.replicas) as u64
    }

    /// Counts again with the keys that are `stored` after the change. `holds` tells whether a node
    /// has a key.
    pub fn recount(&mut self, stored: &StoredKeys, holds: impl Fn(NodeId, &Key) -> bool) {
        let current =
            MoveTracker::new(&self.before.members, &self.after.members, self.replicas, stored);
        // `current` lists the nodes in another order.
        self.expected = RingChangeReport { nodes: self.expected.nodes.clone(), ..current.expected };
        self.key_count = current.key_count;
        self.primaries = current.primaries;

        let mut arrived = 0;
        for key in &stored.keys {
            let old = self.before.ring.owners(key.token());
            let gainers = self.after.ring.owners(key.token()).without(&old);
            arrived += gainers.as_slice().iter().filter(|node| holds(**node, key)).count() as u64;
        }
        self.arrived = Some(arrived);
    }

    /// Reports the completed change. `topology` is the one after it, and `lost` has the keys whose
    /// newest version was lost in a forced removal.
    pub fn report(
        &self,
        topology: &Topology,
        pairs: Vec<PairReport>,
        lost: &[Key],
        took: Duration,
    ) -> RingChangeReport {
        let mut report = self.with_transfers(pairs, topology.epoch());
        report.took = took.into();
        report.lost_keys = Some(lost.len() as u64);
        report.lost = lost.iter().take(NAMED_KEYS).map(|key| key.bytes().to_vec()).collect();

        let members = &topology.record().members;
        let is_removal = members.iter().all(|member| !self.members.contains(member));
        if is_removal
            && let Some(shortage) = ReplicaShortage::of(members.len(), topology.record().replicas)
        {
            report.notes.push(format!("{shortage}, because too few nodes are left"));
        }

        // The remaining notes explain why the transfers do not add up to the copies that moved.
        let expired = total_copies(&report.pairs) - report.transferred;
        if expired > 0 {
            let values = counted(expired as usize, "expired value was", "expired values were");
            report.notes.push(format!("{values} sent too, but not counted as moved"));
        }
        if !self.inherited.is_empty() {
            let copies = counted(self.inherited.len(), "copy was", "copies were");
            report.notes.push(format!("{copies} sent again, because the new replicas had died"));
        }
        if !self.caught_up.is_empty() {
            let copies =
                counted(self.caught_up.len(), "copy went to a replica", "copies went to replicas");
            report.notes.push(format!("{copies} that had missed a write"));
        } else if report.transferred > report.copied + self.inherited.len() as u64 {
            let note =
                "some transfers do not count as moved, such as missed writes or deleted keys";
            report.notes.push(note.to_owned());
        }
        if report.transferred < report.copied {
            let note = "some copies arrived otherwise, from clients or in an earlier change";
            report.notes.push(note.to_owned());
        }
        report
    }

    /// Returns the old and the new primary of a key: first on the ring, then with `hash mod N`
    /// placement.
    pub(crate) fn primaries_of(&self, key: &Key) -> Option<[(NodeId, NodeId); 2]> {
        self.before.primaries(&self.after, key)
    }

    /// Returns the members before and after the change.
    pub(crate) fn rings(&self) -> [&[Member]; 2] {
        [&self.before.members, &self.after.members]
    }

    /// Returns the `expected` report, completed with the transfers in `pairs`.
    fn with_transfers(&self, pairs: Vec<PairReport>, epoch: Epoch) -> RingChangeReport {
        let transferred = self.transferred(&pairs);
        let copied = self.arrived.unwrap_or(transferred);
        let between_others = Some(self.between_others.len() as u64);
        RingChangeReport {
            copied,
            transferred,
            between_others,
            pairs,
            epoch,
            ..self.expected.clone()
        }
    }

    /// Returns the number of copies in `pairs` that had not expired.
    fn transferred(&self, pairs: &[PairReport]) -> u64 {
        total_copies(pairs).saturating_sub(self.expired.len() as u64)
    }
}

/// Returns `count` followed by the text for `one` or for `many`.
fn counted(count: usize, one: &str, many: &str) -> String {
    let noun = if count == 1 { one } else { many };
    format!("{count} {noun}")
}

fn total_copies(pairs: &[PairReport]) -> u64 {
    saturating_sum(pairs.iter().map(|pair| pair.keys))
}

/// Names the keys that a forced removal of nodes has lost, if there are any.
pub(crate) fn lost_keys_note(node_names: &str, lost: &[Key]) -> Option<String> {
    if lost.is_empty() {
        return None;
    }
    let keys: Vec<_> = lost.iter().map(|key| key.bytes().escape_ascii().to_string()).collect();
    let count = counted(keys.len(), "key", "keys");
    let first_keys = first_names(&keys, NAMED_KEYS);
    Some(format!("the newest version of {count} ({first_keys}) was lost with {node_names}"))
}

/// Warns a session that has written below a majority, if a ring change has copied without the
/// `replicas`.
pub fn weak_write_note(replicas: &[String]) -> Option<String> {
    if replicas.is_empty() {
        return None;
    }
    Some(format!(
        "the keys were copied without {}, so even a read at `all` can miss a write that did not \
         wait for a majority",
        first_names(replicas, NAMED_KEYS)
    ))
}

/// Returns the replicas under the placement that consistent hashing replaced: node `hash mod N` and
/// the next ones. `members` must be sorted by name.
pub(super) fn owners_by_modulo(members: &[Member], replicas: usize, token: Token) -> Replicas {
    let Some(first) = token.0.checked_rem(members.len() as u64) else { return Replicas::NONE };
    let (before, from) = members.split_at(first as usize);
    from.iter().chain(before).take(replicas).map(|member| member.id).collect()
}

/// The members before or after a change, with two ways to place keys on them.
#[derive(Debug)]
struct MemberSet {
    ring: NaiveRing,
    /// Sorted by name.
    members: Vec<Member>,
    /// The replicas per key: fewer than configured if there are too few members.
    replicas: usize,
}

impl MemberSet {
    fn new(members: &[Member], replicas: u8) -> MemberSet {
        let ring = NaiveRing::new(members, replicas);
        let mut members = members.to_vec();
        members.sort_by(|one, other| one.name.cmp(&other.name));
        MemberSet { ring, replicas: members.len().min(replicas.into()).min(MAX_REPLICAS), members }
    }

    fn by_modulo(&self, key: &Key) -> Replicas {
        owners_by_modulo(&self.members, self.replicas, key.token())
    }

    /// Returns the primaries of a key here and `after`: first on the ring, then with `hash mod N`
    /// placement.
    fn primaries(&self, after: &MemberSet, key: &Key) -> Option<[(NodeId, NodeId); 2]> {
        let on_ring = primary_pair(self.ring.owners(key.token()), after.ring.owners(key.token()))?;
        let by_modulo = primary_pair(self.by_modulo(key), after.by_modulo(key))?;
        Some([on_ring, by_modulo])
    }

    /// Returns the keys that get a new replica, in byte order, or none if there are more than
    /// [`NAMED_KEYS`].
    fn few_moved_keys(&self, after: &MemberSet, keys: &[Key]) -> Vec<Vec<u8>> {
        let mut moved_keys = Vec::new();
        for key in keys {
            if gained(self.ring.owners(key.token()), after.ring.owners(key.token())) == 0 {
                continue;
            }
            if moved_keys.len() == NAMED_KEYS {
                return Vec::new();
            }
            moved_keys.push(key.bytes().to_vec());
        }
        moved_keys.sort_unstable();
        moved_keys
    }

    /// Counts the moves of `keys` from these members to those `after`.
    ///
    /// Keys between the same tokens on both rings move together, as do keys with the same
    /// remainders under `hash mod N`. So it suffices to group the keys and place one per group.
    fn moves_to(&self, after: &MemberSet, keys: &[Key]) -> KeyMoves {
        let mut moves = KeyMoves::default();

        // A position never falls as the token grows. So two tokens have the same sum only if they
        // have the same position on the old ring, and on the new ring too.
        let arc = |token| self.ring.position(token) + after.ring.position(token);
        for (key, group_size) in groups(keys, arc) {
            let (old, new) = (self.ring.owners(key.token()), after.ring.owners(key.token()));
            let copies = gained(old, new);
            if copies > 0 || old.len() != new.len() {
                moves.moved_keys += group_size;
            }
            moves.minimum += copies * group_size;
            if let Some(pair) = primary_pair(old, new) {
                *moves.primaries.on_ring.entry(pair).or_default() += group_size;
            }
        }

        // A hash modulo this product determines its remainders for both the old and the new N.
        let period = (self.members.len().max(1) * after.members.len().max(1)) as u64;
        for (key, group_size) in groups(keys, |token| (token.0 % period) as usize) {
            let (old, new) = (self.by_modulo(key), after.by_modulo(key));
            moves.modulo_moved += gained(old, new) * group_size;
            if let Some(pair) = primary_pair(old, new) {
                *moves.primaries.by_modulo.entry(pair).or_default() += group_size;
            }
        }
        moves
    }
}

/// Groups `keys` by `group_of(token)`, a small index. Returns one key and the size of each group.
fn groups(keys: &[Key], group_of: impl Fn(Token) -> usize) -> impl Iterator<Item = (&Key, u64)> {
    let mut groups = Vec::new();
    for key in keys {
        let group = group_of(key.token());
        if group >= groups.len() {
            groups.resize(group + 1, None);
        }
        let (_, size) = groups[group].get_or_insert((key, 0));
        *size += 1;
    }
    groups.into_iter().flatten()
}

/// Returns the old and the new primary of a key, unless one of the rings is empty.
fn primary_pair(old: Replicas, new: Replicas) -> Option<(NodeId, NodeId)> {
    Some((*old.as_slice().first()?, *new.as_slice().first()?))
}

/// Returns the number of copies that a key needs when its owners change.
fn gained(old: Replicas, new: Replicas) -> u64 {
    new.without(&old).len() as u64
}

/// The effect of a change on some keys. The fields are as in [`RingChangeReport`].
#[derive(Default)]
struct KeyMoves {
    moved_keys: u64,
    minimum: u64,
    modulo_moved: u64,
    primaries: PrimaryMoves,
}

/// Reads a node's value of a key.
type ValueOf<'a> = &'a dyn Fn(NodeId, &Key) -> Result<Option<Value>, Error>;

impl RingPlan {
    /// Predicts the effect of a join or removal on the ring of `topology` and the `stored` keys.
    /// O(keys).
    pub(crate) fn new(
        topology: &Topology,
        change: &Change,
        stored: &StoredKeys,
        is_up: &dyn Fn(NodeId) -> bool,
        value_of: ValueOf<'_>,
    ) -> Result<RingPlan, Error> {
        let Some(tracker) = MoveTracker::open(topology, change, stored) else {
            unreachable!("nodes join or leave")
        };
        let joins = matches!(change, Change::Add(_));

        // The plan lists all nodes that are members before or after the change.
        let before = &topology.record().members;
        let mut all_members: Vec<&Member> = before.iter().collect();
        let mut after: Vec<Member> = before.to_vec();
        if joins {
            all_members.extend(&tracker.members);
            after.extend_from_slice(&tracker.members);
        } else {
            after.retain(|member| !tracker.members.contains(member));
        }
        let new_ring = Ring::from_members(&after, topology.record().replicas);

        // A joiner has no share before the change, and a leaving node has none after it.
        let shares_before = primary_shares(topology.ring());
        let shares_after = primary_shares(&new_ring);
        let replica_shares_after = shares(&new_ring, ALL_REPLICAS);
        let copies_before = copies_by_node(&stored.keys, topology.ring(), ALL_REPLICAS);
        let copies_after = copies_by_node(&stored.keys, &new_ring, ALL_REPLICAS);
        let mut members = Vec::new();
        for member in &all_members {
            let status = if !before.contains(member) {
                PlannedStatus::Joining
            } else if !after.contains(member) {
                PlannedStatus::Leaving
            } else if !is_up(member.id) {
                PlannedStatus::Down
            } else {
                PlannedStatus::Valid
            };
            members.push(PlannedMember {
                id: member.name.to_string(),
                status,
                ring: shares_before.get(&member.id).copied().unwrap_or_default(),
                pending: shares_after.get(&member.id).copied().unwrap_or_default(),
                pending_effective: replica_shares_after
                    .get(&member.id)
                    .copied()
                    .unwrap_or_default(),
                copies: copies_before.get(&member.id).copied().unwrap_or_default(),
                pending_copies: copies_after.get(&member.id).copied().unwrap_or_default(),
            });
        }
        members.sort_by(|one, other| one.id.cmp(&other.id));

        // Predict the transfers.
        let moved = planned_transfers(topology, &new_ring, &stored.keys, is_up, value_of)?;
        let name_of = |id: NodeId| match all_members.iter().find(|member| member.id == id) {
            Some(member) => member.name.to_string(),
            None => String::new(),
        };
        let report = tracker.with_transfers(PairReport::all(&moved, name_of), topology.epoch());

        // An empty ring has one range without owners, which hides no keys.
        let are_all_down = |owners: &Replicas| {
            !owners.is_empty() && !owners.as_slice().iter().any(|node| is_up(*node))
        };
        let has_unlisted_keys = topology.ring().ranges().any(|(_, owners)| are_all_down(owners));

        let balance_of = |members: &[Member], copies: &BTreeMap<NodeId, u64>| {
            let loads = members.iter().map(|member| NodeLoad {
                tokens: member.vnodes,
                zone: Some(&member.zone),
                copies: copies.get(&member.id).copied().unwrap_or(0),
                // A joiner is not up yet, but will be.
                is_up: is_up(member.id) || !before.contains(member),
            });
            balance(loads, topology.record().replicas.into())
        };
        let fair_shares = fair_shares_of_members(&after, topology.record().replicas.into());
        let loads = after.iter().zip(fair_shares).filter_map(|(member, share)| {
            let is_counted = is_up(member.id) || !before.contains(member);
            let copies = copies_after.get(&member.id).filter(|_| is_counted)?;
            Some((member, *copies as f64 / share))
        });
        let fullest = loads.max_by(|(_, one), (_, other)| one.total_cmp(other));
        let is_zoned = has_zones(before) || has_zones(&after);
        let zones: BTreeSet<_> = tracker.members.iter().map(|it| it.zone.to_string()).collect();
        Ok(RingPlan {
            zones: if is_zoned { zones.into_iter().collect() } else { Vec::new() },
            fullest_after: fullest.map(|(member, _)| member.name.to_string()),
            joins,
            is_forced: matches!(change, Change::ForceRemove(_)),
            change: report,
            members,
            balance_before: balance_of(before, &stored.copies),
            balance_after: balance_of(&after, &copies_after),
            shortage: ReplicaShortage::of(after.len(), topology.record().replicas),
            has_unlisted_keys,
            missing_copies: 0,
        })
    }

    /// Returns the names of the members that stay, and are down.
    pub fn staying_down(&self) -> Vec<String> {
        let down = self.members.iter().filter(|member| member.status == PlannedStatus::Down);
        down.map(|member| member.id.clone()).collect()
    }

    /// Returns the bytes of keys and values that would move.
    pub fn bytes(&self) -> u64 {
        self.change.pairs.iter().map(|pair| pair.bytes).sum()
    }

    /// Returns the node that would send the most bytes. Ties go to the first name.
    pub fn busiest_sender(&self) -> Option<PlannedTraffic> {
        self.busiest(|pair| &pair.from)
    }

    /// Returns the node that would receive the most bytes. Ties go to the first name.
    pub fn busiest_receiver(&self) -> Option<PlannedTraffic> {
        self.busiest(|pair| &pair.to)
    }

    fn busiest(&self, side: fn(&PairReport) -> &str) -> Option<PlannedTraffic> {
        let mut traffic: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
        for pair in &self.change.pairs {
            let (bytes, keys) = traffic.entry(side(pair)).or_default();
            *bytes += pair.bytes;
            *keys += pair.keys;
        }

        // Compare by bytes, then by keys. `max_by_key` returns the last of equal elements, so
        // reverse the order to get the first name.
        let (name, (bytes, keys)) = traffic.into_iter().rev().max_by_key(|(_, sum)| *sum)?;
        Some(PlannedTraffic { id: name.to_owned(), keys, bytes })
    }
}

/// Adds up the copies that each donor would send to each receiver, if `new_ring` replaced the ring
/// of `topology`.
fn planned_transfers(
    topology: &Topology,
    new_ring: &Ring,
    keys: &[Key],
    is_up: &dyn Fn(NodeId) -> bool,
    value_of: ValueOf<'_>,
) -> Result<TransferStats, Error> {
    let mut stats = TransferStats::default();
    for key in keys {
        let old = topology.replicas(key.token());
        let new = new_ring.owners(key.token());
        for (donor, receiver) in transfers(old, new, is_up) {
            let pair = stats.pairs.entry((donor, receiver)).or_default();
            pair.keys += 1;
            if let Some(value) = value_of(donor, key)? {
                pair.bytes += (key.bytes().len() + value.len()) as u64;
            }
        }
    }
    Ok(stats)
}

/// Returns the donor and the receiver of each new copy of a key.
///
/// A new owner copies from the replica that it replaces. If it replaces none, or that replica is
/// down, it merges the old replicas that are up, and the one with the lowest ID counts as the
/// donor.
fn transfers(
    old: &Replicas,
    new: &Replicas,
    is_up: &dyn Fn(NodeId) -> bool,
) -> Vec<(NodeId, NodeId)> {
    let losers = old.without(new);
    let gainers = new.without(old);

    let mut transfers = Vec::new();
    for (nth, &gainer) in gainers.as_slice().iter().enumerate() {
        let donor = match losers.as_slice().get(nth) {
            Some(replaced) if is_up(*replaced) => Some(replaced),
            _ => old.as_slice().iter().filter(|node| is_up(**node)).min(),
        };
        if let Some(&donor) = donor {
            transfers.push((donor, gainer));
        }
    }
    transfers
}

impl PairReport {
    /// Lists the data that each donor sent to each receiver, with the nodes' names.
    pub(crate) fn all(
        moved: &TransferStats,
        name_of: impl Fn(NodeId) -> String,
    ) -> Vec<PairReport> {
        let mut reports = Vec::new();
        for (&(from, to), pair) in &moved.pairs {
            reports.push(PairReport {
                from: name_of(from),
                to: name_of(to),
                keys: pair.keys,
                bytes: pair.bytes,
            });
        }
        reports
    }
}

impl RepairReport {
    /// Reports a completed repair, with the nodes' names.
    pub(crate) fn new(
        moved: &TransferStats,
        name_of: impl Fn(NodeId) -> String,
        took: Duration,
    ) -> RepairReport {
        let pairs =
            PairReport::all(moved, &name_of).into_iter().filter(|pair| pair.keys > 0).collect();
        let left_out = moved.left_out.iter().copied().map(name_of).collect();
        RepairReport { pairs, left_out, compared: moved.compared, took: took.into() }
    }
}

#[cfg(test)]
mod tests;
