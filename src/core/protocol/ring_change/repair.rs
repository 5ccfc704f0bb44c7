//! Anti-entropy: compares the owners (replicas) of each range by digests, copies the entries that
//! differ, and lets the owners purge tombstones.
//!
//! One *pass* goes through these [phases](ChangePhase). It goes on without a *silent* node, one
//! that has timed out or refused a request.
//!
//! ```text
//! Fence --> Digest --> [Promise --> Digest]    if floors will rise
//!                  --> [Digest ...]            narrow down
//!                  --> Stream --> Sync
//!                  --> [Finish]                raise floors, or expire values
//! ```
//!
//! # Comparing
//! The comparison is top-down, as in a Merkle tree. Ranges with the same owners form a group, and
//! each owner sends a digest of the group. If the digests differ, the group is split into
//! [parts](crate::types::Limits::repair_parts), recursively, until a part has few entries or cannot
//! be split. Only those parts are streamed, so identical owners cost one round trip each, and a
//! missing entry costs a few more.
//!
//! # Purging tombstones
//! A [floor](crate::protocol#terms) is a version up to which a missing key counts as deleted, so
//! tombstones up to the floor can be purged without a grace period. That is safe only if every
//! owner has every write that the floor covers. So for each group with tombstones:
//!
//! 1. The pass takes the time of its first digests as the new floor, or its caller's limit if that
//!    is earlier.
//! 2. The owners *promise* durably to refuse writes up to that floor. Otherwise a delayed write
//!    could reach one owner after the comparison, and the other owners would count it as deleted.
//! 3. The pass compares the owners again, streams the differences, and has the owners fsync.
//! 4. The owners raise their floors.
//!
//! No floor is raised if any member is silent, is recovering lost data, or holds data outside its
//! own ranges, because even a former owner may have a write that the owners lack. Promises that no
//! floor follows are harmless.
//!
//! A pass that cannot raise floors still frees space by replacing expired values with tombstones.
//! It uses the slowest clock of at least two owners, so that a single fast clock cannot destroy a
//! value.
//!
//! # Caveats
//! - A digest is not a snapshot, so a write in flight may cause a needless stream.
//! - If some replicas store a put and others refuse it because of their promise, the put may be
//!   indeterminate.
//! - For each group, the report counts the tombstones of the owner that has the most.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;

use super::run::{ChangePhase, ChangeRun};
use super::stream::{StreamKind, StreamPlan};
use super::{ChangeMachine, RingChange};
use crate::protocol::message::Request;
use crate::ring::topology::Topology;
use crate::types::{Epoch, NodeId, RangeDigest, Time, Token, TokenRange, Version};

/// The state of one repair pass.
#[derive(Debug, Default)]
pub struct Repair {
    groups: Vec<OwnerGroup>,
    /// The parts that are being compared, by their first token.
    parts: BTreeMap<Token, DigestPart>,
    /// The parts whose digests differ, and that will not be split further.
    unequal_parts: Vec<DigestPart>,
    /// The wall-clock time of the new floors. It starts as the caller's limit, and the first
    /// digests lower it to the slowest owner's clock.
    floor: Time,
    /// True if the fence has found all members healthy, and none has fallen silent since.
    may_raise_floors: bool,
    /// True if an owner has reported tombstones or expired values.
    has_dead_entries: bool,
    comparison: Comparison,
    /// True if the caller knows that a comparison would find no difference.
    owners_are_equal: bool,
}

/// The progress of the comparison. It tells the rounds of [`ChangePhase::Digest`] apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Comparison {
    /// The first digests decide the floor, and the groups that get it.
    #[default]
    FirstRound,
    /// The floors are chosen. Further digests only find the parts that differ.
    Narrowing,
    /// The owners are known to be equal, so they send no digests and make no promises.
    Skipped,
}

/// All ranges that have the same owners.
#[derive(Debug)]
struct OwnerGroup {
    /// The owners that are not silent.
    owners: Vec<NodeId>,
    ranges: Vec<TokenRange>,
    /// True if the pass intends to raise the floor of these ranges.
    gets_floor: bool,
    /// The largest number of purgeable tombstones at any one owner.
    tombstones: u64,
}

/// Some ranges of a group, and the digests that have arrived for them.
#[derive(Debug)]
struct DigestPart {
    /// The index in [`Repair::groups`].
    group: usize,
    ranges: Arc<[TokenRange]>,
    digests: BTreeMap<NodeId, RangeDigest>,
}

impl Repair {
    /// Returns a repair that raises no floor above `floor`.
    pub fn new(floor: Time) -> Repair {
        Repair { floor, ..Repair::default() }
    }

    /// Like [`Repair::new`], for owners that are known to hold the same entries.
    pub fn without_comparison(floor: Time) -> Repair {
        Repair { owners_are_equal: true, ..Repair::new(floor) }
    }

    /// Starts by fencing all nodes.
    pub fn start(self, topology: Arc<Topology>, now: Time) -> RingChange {
        let mut run = ChangeRun::new(topology, now);
        run.fence_all();
        RingChange { run, machine: ChangeMachine::Repair(self) }
    }

    /// Starts the next phase once the current one is complete. A repair never waits for a silent
    /// node.
    pub fn advance(&mut self, run: &mut ChangeRun) {
        match run.phase {
            ChangePhase::Fence => self.start_comparing(run),
            ChangePhase::Digest if self.comparison == Comparison::FirstRound => {
                self.request_promises(run);
            }
            // Compare again, because an old write may have arrived between the first digests and
            // the promise.
            ChangePhase::Promise => self.compare_groups(run, |group| group.gets_floor),
            ChangePhase::Digest => self.narrow_down(run),
            ChangePhase::Stream => self.sync_owners(run),
            ChangePhase::Sync if self.may_raise_floors => self.raise_floors(run),
            // Expiry needs two owners' clocks, so that a single fast clock cannot destroy a value.
            ChangePhase::Sync if self.has_dead_entries && self.owners().len() > 1 => {
                self.expire_values(run);
            }
            _ => run.complete(),
        }
    }

    /// Continues without `node`, and without raising floors.
    pub fn on_silence(&mut self, run: &mut ChangeRun, node: NodeId) {
        for group in &mut self.groups {
            group.owners.retain(|&owner| owner != node);
        }
        self.may_raise_floors = false;
        run.moved.left_out.insert(node);
        run.leave_out(node);
    }

    /// Forgets all comparisons, because a node has restarted. The promises stay, and are harmless.
    pub fn on_restart(&mut self) {
        *self = Repair { owners_are_equal: self.owners_are_equal, ..Repair::new(self.floor) };
    }

    /// Records the digests that `from` sent in reply to `request`. `now` is that node's wall clock.
    pub fn on_digests(
        &mut self,
        from: NodeId,
        request: &Request,
        digests: Vec<RangeDigest>,
        now: Time,
    ) {
        let Request::Digest { groups: requested_parts, .. } = request else { return };
        // The first digests set the floor. The slowest clock decides, so that no owner sees a floor
        // in its future.
        if self.comparison == Comparison::FirstRound {
            self.floor = self.floor.min(now);
            self.has_dead_entries |= digests.iter().any(|digest| digest.tombstones > 0);
        }

        for (ranges, digest) in requested_parts.iter().zip(digests) {
            if let Some(range) = ranges.first()
                && let Some(part) = self.parts.get_mut(&range.first)
            {
                part.digests.insert(from, digest);
            }
        }
    }

    /// Returns the owners that are not silent.
    fn owners(&self) -> BTreeSet<NodeId> {
        self.groups.iter().flat_map(|group| &group.owners).copied().collect()
    }

    /// Groups the ranges by their owners, and requests the first digests. Aborts if no node has
    /// answered the fence.
    fn start_comparing(&mut self, run: &mut ChangeRun) {
        if run.fenced.is_empty()
            && let Some(&silent) = run.fence_targets.first()
        {
            run.end_aborted(silent);
            return;
        }

        // A floor declares every missing key deleted, so the comparison must see every write. It
        // could miss one if a node is silent, has lost data, or holds data outside its own ranges.
        self.may_raise_floors =
            run.silent.is_empty() && run.recovering.is_empty() && run.with_foreign_data.is_empty();
        let skips_comparison = self.owners_are_equal && self.may_raise_floors;

        let mut by_owners: BTreeMap<Vec<NodeId>, Vec<TokenRange>> = BTreeMap::new();
        for (range, owners) in run.topology.ring().ranges() {
            let mut owners = owners.as_slice().to_vec();
            owners.sort_unstable();
            by_owners.entry(owners).or_default().push(range);
        }
        for (mut owners, ranges) in by_owners {
            owners.retain(|owner| !run.silent.contains(owner));
            self.groups.push(OwnerGroup {
                owners,
                ranges: join_adjacent(ranges),
                // Without digests, every group gets a floor. Otherwise `choose_floors` decides.
                gets_floor: skips_comparison,
                tombstones: 0,
            });
        }

        run.moved.left_out = run.silent.clone();
        run.moved.compared.groups = self.groups.len() as u64;

        // Equal owners need neither digests nor streams, so the empty plan leads on to the sync.
        if skips_comparison {
            self.comparison = Comparison::Skipped;
            run.stream(StreamPlan::default())
        } else {
            self.compare_groups(run, |_| true)
        }
    }

    /// Requests digests for all ranges of the selected groups.
    fn compare_groups(&mut self, run: &mut ChangeRun, is_selected: impl Fn(&OwnerGroup) -> bool) {
        for (index, group) in self.groups.iter().enumerate() {
            if !is_selected(group) {
                continue;
            }
            // A sole owner has nothing to compare with, but its digest also reports its clock and
            // its tombstones.
            let chunks = group.ranges.chunks(run.limits.digest_ranges);
            self.parts.extend(chunks.filter_map(|ranges| new_part(index, ranges.into())));
        }
        self.request_digests(run);
    }

    /// Asks each owner for its missing digests of `parts`. The parts are batched into requests of
    /// at most `digest_ranges` ranges.
    fn request_digests(&self, run: &mut ChangeRun) {
        let mut batches: BTreeMap<NodeId, Vec<Arc<[TokenRange]>>> = BTreeMap::new();
        let mut full_batches = Vec::new();
        for part in self.parts.values() {
            for owner in &self.groups[part.group].owners {
                if part.digests.contains_key(owner) {
                    continue;
                }

                let batch = batches.entry(*owner).or_default();
                let batch_len: usize = batch.iter().map(|ranges| ranges.len()).sum();
                if batch_len + part.ranges.len() > run.limits.digest_ranges {
                    full_batches.push((*owner, mem::take(batch)));
                }
                batch.push(Arc::clone(&part.ranges));
                run.moved.compared.digests += 1;
            }
        }

        let epoch = run.topology.epoch();
        let batches = full_batches.into_iter().chain(batches);
        run.enter(
            ChangePhase::Digest,
            batches.map(|(owner, groups)| (owner, Request::Digest { epoch, groups })),
        );
    }

    /// Asks the owners of the groups that get a floor to refuse older writes. If there are no such
    /// groups, continues the comparison.
    fn request_promises(&mut self, run: &mut ChangeRun) {
        self.comparison = Comparison::Narrowing;
        self.choose_floors();

        let promises = self.promise_requests(run.topology.epoch());
        if promises.is_empty() {
            self.narrow_down(run);
        } else {
            run.enter(ChangePhase::Promise, promises);
        }
    }

    /// Chooses the groups that get a floor: those with tombstones or ballots, and those whose
    /// owners have different floors, because one of them has missed an earlier raise.
    fn choose_floors(&mut self) {
        if !self.may_raise_floors {
            return;
        }

        // Add up the digests of each group's parts, for each owner. A large cluster has tens of
        // thousands of groups and as many parts, so each part is visited only once.
        let mut sums_by_group: Vec<Vec<RangeDigest>> = Vec::new();
        for group in &self.groups {
            sums_by_group.push(vec![RangeDigest::default(); group.owners.len()]);
        }
        for part in self.parts.values() {
            let owners = &self.groups[part.group].owners;
            for (sum, owner) in sums_by_group[part.group].iter_mut().zip(owners) {
                sum.add(part.digests.get(owner).copied().unwrap_or_default());
            }
        }

        for (group, sums) in self.groups.iter_mut().zip(sums_by_group) {
            group.tombstones = sums.iter().map(RangeDigest::deleted).max().unwrap_or(0);
            group.gets_floor = sums.iter().any(|sum| sum.tombstones > 0)
                || sums.windows(2).any(|pair| pair[0].floors != pair[1].floors);
        }
    }

    fn floor_version(&self) -> Version {
        Version { time: self.floor, ..Version::ZERO }
    }

    fn promise_requests(&self, epoch: Epoch) -> BTreeMap<NodeId, Request> {
        let version = self.floor_version();
        self.floor_requests(|ranges| Request::Promise { epoch, ranges, version })
    }

    /// Builds one `request` per owner, covering its ranges that get a floor. Builds none if the
    /// pass may not raise floors.
    fn floor_requests(
        &self,
        request: impl Fn(Arc<[TokenRange]>) -> Request,
    ) -> BTreeMap<NodeId, Request> {
        if !self.may_raise_floors {
            return BTreeMap::new();
        }

        let mut by_owner: BTreeMap<NodeId, Vec<TokenRange>> = BTreeMap::new();
        for group in self.groups.iter().filter(|group| group.gets_floor) {
            for &owner in &group.owners {
                by_owner.entry(owner).or_default().extend(&group.ranges);
            }
        }
        by_owner
            .into_iter()
            .map(|(owner, ranges)| (owner, request(join_adjacent(ranges).into())))
            .collect()
    }

    /// Splits the parts whose digests differ and compares the pieces. When nothing is left to
    /// split, starts streaming.
    fn narrow_down(&mut self, run: &mut ChangeRun) {
        for part in mem::take(&mut self.parts).into_values() {
            let owners = self.groups[part.group].owners.iter();
            let digests: Vec<&RangeDigest> =
                owners.filter_map(|owner| part.digests.get(owner)).collect();
            if digests.windows(2).all(|pair| pair[0].holds_same(pair[1])) {
                continue;
            }

            // If an owner has no entries here, it needs the whole part, and splitting cannot help.
            let has_empty_owner = digests.iter().any(|digest| digest.versions == 0);
            let is_small =
                digests.iter().all(|digest| digest.versions <= run.limits.repair_versions);
            let pieces = cut(&part.ranges, run.limits.repair_parts);
            if is_small || has_empty_owner || pieces.len() < 2 {
                self.unequal_parts.push(part);
            } else {
                self.parts
                    .extend(pieces.into_iter().filter_map(|ranges| new_part(part.group, ranges)));
            }
        }

        if !self.parts.is_empty() {
            self.request_digests(run);
            return;
        }

        let mut plan = StreamPlan::default();
        for part in &self.unequal_parts {
            let owners = &self.groups[part.group].owners;
            // Digests do not say which owner is right, so each one sends to all the others.
            for &range in part.ranges.iter() {
                plan.add(StreamKind::Repair, owners, owners, range);
            }
        }
        run.stream(plan);
    }

    /// Makes the owners fsync, because a floor asserts that everything it covers is durable on all
    /// of them.
    fn sync_owners(&self, run: &mut ChangeRun) {
        let epoch = run.topology.epoch();
        let requests = if self.comparison == Comparison::Skipped {
            self.floor_requests(|_| Request::Sync { epoch, floors: Vec::new() })
        } else {
            // Repeating the promise forces an fsync. It also reveals an owner that has lost data
            // since its first promise: that owner refuses, and so no floor is raised.
            self.promise_requests(epoch)
        };
        run.sync(requests);
    }

    /// Raises the floors of the chosen groups, which lets their owners purge the tombstones.
    fn raise_floors(&self, run: &mut ChangeRun) {
        run.moved.compared.tombstones = self.groups.iter().map(|group| group.tombstones).sum();

        let epoch = run.topology.epoch();
        let version = self.floor_version();
        let requests = self.floor_requests(|ranges| Request::RaiseFloor { epoch, ranges, version });
        run.enter(ChangePhase::Finish, requests);
    }

    /// Tells the owners to replace expired values with tombstones.
    fn expire_values(&self, run: &mut ChangeRun) {
        let request = Request::Expire { epoch: run.topology.epoch(), by: self.floor };
        let requests = self.owners().into_iter().map(|owner| (owner, request.clone()));
        run.enter(ChangePhase::Finish, requests);
    }
}

/// Returns a part without digests, and its key in [`Repair::parts`].
fn new_part(group: usize, ranges: Arc<[TokenRange]>) -> Option<(Token, DigestPart)> {
    Some((ranges.first()?.first, DigestPart { group, ranges, digests: BTreeMap::new() }))
}

/// Sorts disjoint ranges and joins those that touch.
fn join_adjacent(mut ranges: Vec<TokenRange>) -> Vec<TokenRange> {
    ranges.sort_unstable();
    ranges.dedup_by(|next, previous| {
        let touches = previous.last.0.checked_add(1) == Some(next.first.0);
        if touches {
            previous.last = next.last;
        }
        touches
    });
    ranges
}

/// Splits `ranges` into at most `max` lists. Returns fewer than two if they cannot be split.
fn cut(ranges: &[TokenRange], max: usize) -> Vec<Arc<[TokenRange]>> {
    let [TokenRange { first, last }] = ranges else {
        let ranges_per_list = ranges.len().div_ceil(max).max(1);
        return ranges.chunks(ranges_per_list).map(Arc::from).collect();
    };

    // A single range is cut by tokens. The last piece may end at the highest token, so the sums
    // must not overflow.
    let width = (last.0 - first.0) / max as u64 + 1;
    let mut pieces: Vec<Arc<[TokenRange]>> = Vec::new();
    let mut start = first.0;
    loop {
        let end = start.saturating_add(width - 1).min(last.0);
        pieces.push(Arc::from([TokenRange { first: Token(start), last: Token(end) }]));
        match start.checked_add(width) {
            Some(next) if next <= last.0 => start = next,
            _ => return pieces,
        }
    }
}

#[cfg(test)]
mod tests;
