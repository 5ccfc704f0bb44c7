//! Checks that keys are stored on the right nodes (MOVE), that acknowledged writes and deletes
//! survive (KV-1, KV-7), that no node holds an unwritten value or a failed write (KV-4, KV-6), and
//! that replicas are equal after a repair (REP-2).
//!
//! A *copy* is one node's entry for one key, and a key's *replicas* are the nodes that should have
//! one. The codes name the invariants of `kvsim guide testing`. The [`AckHistory`] knows each key's
//! newest acknowledged write, and the replicas that *confirmed* it to the coordinator. The write is
//! *destroyed*, and may be missing, once power losses have taken it from all of them.
//!
//! The check has two passes:
//!
//! 1. `read_copies` reads every copy on a node, checks that it may exist at all, and counts it in
//!    the [`CopyCensus`].
//! 2. The census is compared with the acknowledged writes: by `check_stable_ring` or
//!    `check_changing_ring`, and then by `check_acknowledged`.
//!
//! A missing copy is excused if its node is unreadable, if a power loss took it, or if it is a
//! purged tombstone. The node's [floor](kvsim_core::protocol#terms) then stands for the delete.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::node::Replica;
use kvsim_core::ring::Ring;
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{Epoch, Invariant, Key, Level, NodeId, Replicas, Version, Violation};

use super::{NextStep, StateCheck};
use crate::api::CheckReport;
use crate::check::Checkers;
use crate::check::ack_history::{AckHistory, AckedWrite, KeyHistory};
use crate::check::rules::values::{UNWRITTEN_ENTRY, WRITTEN_ENTRY};
use crate::check::rules::{asked, is_majority, needed, shortfall, shown, shown_version};
use crate::check::truth::knows_deleted;
use crate::world::World;

/// The copies of every key on the readable nodes.
struct CopyCensus<'a> {
    world: &'a World,
    acks: &'a AckHistory,
    /// The copies on nodes that are not, or not yet, replicas of their key. Copies on replicas are
    /// not kept here, but looked up in the node's store when they are needed.
    other_copies: BTreeMap<Key, Vec<(NodeId, Version)>>,
    /// For each key, in the order of [`AckHistory::keys`], the number of replicas that hold its
    /// acknowledged version or a newer one.
    up_to_date_counts: Vec<u8>,
    /// The number of all copies.
    total: u64,
    /// The nodes that are down, or whose log has failed. They may hold anything.
    unreadable: BTreeSet<NodeId>,
    /// The nodes that a forced removal has taken off the ring, until their loss is written off.
    removed_by_force: &'a [NodeId],
    /// The keys whose replicas must be equal after a repair (REP-2).
    repaired_keys: BTreeSet<Key>,
    /// The stored or returned values that no client has written (KV-4).
    unwritten: Vec<Violation>,
    /// The copies of failed puts (KV-6).
    failed: Vec<Violation>,
}

/// The newest acknowledged write of a key, as the census has found it.
struct CountedWrite<'a> {
    key: &'a Key,
    history: &'a KeyHistory,
    write: &'a AckedWrite,
    /// The number of replicas that hold this version or a newer one.
    up_to_date: usize,
}

impl StateCheck<'_> {
    /// Reads every copy once, and then compares the copies with the acknowledged writes. Returns
    /// `None` if the check is to stop, which `next_step` decides before each long step.
    pub(super) fn check_copies(
        &self,
        report: &mut CheckReport,
        next_step: NextStep<'_>,
    ) -> Option<()> {
        let world = self.world;
        let acks = &self.checkers.acks;
        let mut census = CopyCensus::new(world, self.checkers);
        for (id, name, process) in world.hosts.running() {
            if world.hosts.is_readable(id) {
                next_step()?;
                let cleared_before = process.replica().topology().record().cleared_before;
                self.read_copies(id, name, cleared_before, &mut census, report);
            }
        }

        // Where the copies must be depends on whether the ring is changing.
        next_step()?;
        if self.ring_change.is_none() {
            census.check_stable_ring(report);
        } else {
            census.check_changing_ring(self.checkers.change_began, report);
        }
        census.check_acknowledged(report);

        // Once the history has forgotten which entries clients wrote, KV-4 covers nothing.
        let checked = if acks.forgets_entries { 0 } else { acks.reads + census.total };
        report.add("KV-4", checked, census.unwritten);
        report.add("KV-6", self.checkers.values.failed.len() as u64, census.failed);
        Some(())
    }

    /// Adds the copies on `node` to the census, and checks that each may exist (KV-4, KV-6, KV-7).
    fn read_copies(
        &self,
        node: NodeId,
        name: &str,
        cleared_before: Version,
        census: &mut CopyCensus<'_>,
        report: &mut CheckReport,
    ) {
        let result = self.world.hosts.each_entry(node, &mut |key, entry| {
            let violation = |invariant: Invariant, found: &str, expected: &str| {
                let subject = format!("{name}: holds version {} of {}", entry.version, shown(&key));
                Violation::new(invariant, subject, found, expected)
            };
            if self.checkers.values.failed.contains(&entry.version) {
                census.failed.push(violation(Invariant::Kv6, "a copy of a failed put", "none"));
            }
            if entry.version <= cleared_before {
                let found = "a copy from before a clear";
                let expected = format!("only versions above {cleared_before}");
                report.violations.push(violation(Invariant::Kv7, found, &expected));
            }
            if !self.checkers.acks.is_written(&key, &entry, self.world.latest_clock()) {
                census.unwritten.push(violation(Invariant::Kv4, UNWRITTEN_ENTRY, WRITTEN_ENTRY));
            }

            if self.must_be_equal(&key) {
                census.repaired_keys.insert(key.clone());
            }
            census.add(node, key, entry.version);
        });

        if let Err(error) = result {
            let subject = format!("{name}: reads its keys");
            let found = format!("an error ({error})");
            let violation = Violation::new(Invariant::Move6, subject, found, "a readable store");
            report.add("MOVE-6", 0, [violation]);
        }
    }

    /// Returns true if the replicas of `key` must be equal: a repair has reached every node, and
    /// since it began there was no write or hint of `key`, and no start, stop or ring change.
    fn must_be_equal(&self, key: &Key) -> bool {
        let Some((repair_start, epoch)) = self.checkers.last_full_repair else { return false };
        self.checkers.last_puts.for_key(key) < repair_start
            && self.world.faults.last_disruption <= repair_start
            && epoch == self.world.topology.epoch()
    }
}

impl<'a> CopyCensus<'a> {
    fn new(world: &'a World, checkers: &'a Checkers) -> CopyCensus<'a> {
        let Checkers { acks, removed_by_force, .. } = checkers;
        let unreadable =
            world.hosts.ids().copied().filter(|id| !world.hosts.is_readable(*id)).collect();
        CopyCensus {
            world,
            acks,
            other_copies: BTreeMap::new(),
            up_to_date_counts: vec![0; acks.keys().count()],
            total: 0,
            unreadable,
            removed_by_force,
            repaired_keys: BTreeSet::new(),
            unwritten: acks.unwritten_reads.clone(),
            failed: Vec::new(),
        }
    }

    /// Counts a copy that `node` holds.
    fn add(&mut self, node: NodeId, key: Key, version: Version) {
        self.total += 1;
        if !self.world.topology.replicas(key.token()).contains(node) {
            self.other_copies.entry(key).or_default().push((node, version));
        } else if let Some(position) = self.acks.position_if_current(&key, version) {
            self.up_to_date_counts[position] += 1;
        }
    }

    /// Returns the newest acknowledged write of each key.
    fn writes(&self) -> impl Iterator<Item = CountedWrite<'_>> {
        self.acks.keys().zip(&self.up_to_date_counts).filter_map(|((key, history), count)| {
            let write = history.acked.as_ref()?;
            Some(CountedWrite { key, history, write, up_to_date: usize::from(*count) })
        })
    }

    /// Returns all copies of a key: first those on its replicas, then those on other nodes.
    fn copies(&self, key: &Key) -> impl Iterator<Item = (NodeId, Version)> {
        let replica_copies =
            self.readable_replicas(key).filter_map(|node| Some((node, self.version(node, key)?)));
        replica_copies.chain(self.other_copies.get(key).into_iter().flatten().copied())
    }

    /// Returns the version of `key` on `node`, or `None` if the node has none or cannot be read.
    fn version(&self, node: NodeId, key: &Key) -> Option<Version> {
        if self.unreadable.contains(&node) { None } else { self.world.hosts.version_at(node, key) }
    }

    /// Returns true if `node` can be read, and has `version` of `key` or a newer one.
    fn holds(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.version(node, key).is_some_and(|held| held >= version)
    }

    /// Returns the replicas of a key that can be read.
    fn readable_replicas(&self, key: &Key) -> impl Iterator<Item = NodeId> {
        let replicas = self.world.topology.replicas(key.token()).as_slice();
        replicas.iter().copied().filter(|id| !self.unreadable.contains(id))
    }

    /// Checks that the copies are on their replicas and nowhere else (MOVE-6), that deletes last
    /// (KV-7), and that the replicas of the `repaired_keys` are equal (REP-2).
    fn check_stable_ring(&self, report: &mut CheckReport) {
        let now = self.world.latest_clock();
        self.check_orphans(report);

        let live = self.writes().filter(|counted| !counted.history.may_be_gone(now));
        report.add_each("MOVE-6 (copies)", live.map(|counted| self.check_count(counted)));

        let deletes = self.acks.acked().filter(|(key, write)| self.is_lasting_delete(key, write));
        let results = deletes.map(|(key, delete)| self.check_deleted(key, delete.version));
        report.add_each("KV-7", results);

        report.add_each("REP-2", self.repaired_keys.iter().map(|key| self.check_equal(key)));
    }

    /// Checks that a ring change keeps every acknowledged write readable (MOVE-1 to MOVE-3).
    fn check_changing_ring(&self, began: Epoch, report: &mut CheckReport) {
        let record = self.world.topology.record();
        let Some((stage, members)) = &record.change else { return };
        // A forced removal is not checked, since it does not copy from the dead nodes.
        if !record.dead.is_empty() {
            return;
        }

        let next_ring = Ring::from_members(members, record.replicas);
        let live_writes = self.acks.live(self.world.latest_clock());
        let writes = live_writes.filter(|(key, write)| !self.acks.is_destroyed(key, write));
        let results =
            writes.map(|(key, write)| self.check_move(key, write, *stage, began, &next_ring));
        report.add_each("MOVE-1 to MOVE-3", results);
    }

    /// MOVE-6: checks that nodes hold only keys of which they are replicas.
    fn check_orphans(&self, report: &mut CheckReport) {
        let world = self.world;
        // A node may keep keys that it has not handed over yet, if it knows that it has them or has
        // missed the end of a ring change. They get a note instead of a violation.
        let is_behind = |replica: &Replica| {
            replica.has_foreign_data() || replica.topology().epoch() < world.topology.epoch()
        };

        let mut pending: BTreeMap<NodeId, u64> = BTreeMap::new();
        let mut violations = Vec::new();
        for (key, holders) in &self.other_copies {
            for &(id, _) in holders {
                if world.topology.is_replica(id, key.token()) {
                    continue;
                }
                if world.hosts.process(id).is_some_and(|process| is_behind(process.replica())) {
                    *pending.entry(id).or_default() += 1;
                    continue;
                }

                let replicas =
                    world.hosts.names_of(world.topology.replicas(key.token()).as_slice());
                let subject = format!("{}: holds {}", world.hosts.name(id), shown(key));
                let found = "a copy that it does not own";
                let expected = format!("copies only on {}", replicas.join(" "));
                violations.push(Violation::new(Invariant::Move6, subject, found, expected));
            }
        }
        report.add("MOVE-6 (no orphans)", self.total, violations);

        for (id, keys) in pending {
            let noun = if keys == 1 { "key" } else { "keys" };
            report
                .notes
                .push(format!("{} still has to hand over {keys} {noun}", world.hosts.name(id)));
        }
    }

    /// MOVE-6: checks that enough replicas hold a write. That means all of them if every replica
    /// confirmed it, and otherwise as many as confirmed it and have been replicas ever since. A
    /// replica that has lost the write in a power loss is excused.
    fn check_count(&self, counted: CountedWrite<'_>) -> Option<Violation> {
        let CountedWrite { key, write, up_to_date, .. } = counted;
        let replicas = self.world.topology.replicas(key.token());
        let keeps = |node| !self.acks.has_lost(node, key, write.version);
        let due = write.copies_due(replicas, keeps);
        // A replica that cannot be read may hold one of the copies.
        let unreadable = replicas.len() - self.readable_replicas(key).count();
        let required = due.saturating_sub(unreadable);
        // `required` may include a replica that joined later. If power losses had destroyed the
        // write by then, that replica could not get it.
        if up_to_date >= required || self.acks.is_destroyed(key, write) {
            return None;
        }

        let subject = format!("version {} of {}", write.version, shown(key));
        let found = format!("it on {up_to_date} of {} replicas", replicas.len());
        Some(Violation::new(Invariant::Move6, subject, found, required))
    }

    /// Returns true for a delete that a majority has confirmed, unless one of the confirming nodes
    /// has lost it in a power loss.
    fn is_lasting_delete(&self, key: &Key, write: &AckedWrite) -> bool {
        if !write.is_tombstone {
            return false;
        }
        let Some((_, level)) = write.guarantee else { return false };
        let has_lost = |node: &NodeId| self.acks.has_lost(*node, key, write.version);
        is_majority(level) && !write.confirmed().as_slice().iter().any(has_lost)
    }

    /// KV-7: checks that no quorum could return a value from before a delete.
    fn check_deleted(&self, key: &Key, deleted: Version) -> Option<Violation> {
        let world = self.world;
        // A recovering replica answers no reads, so it cannot be part of the quorum.
        let is_stale =
            |id: &NodeId| !world.hosts.is_recovering(*id) && !self.holds(*id, key, deleted);
        let stale: Vec<NodeId> = self.readable_replicas(key).filter(is_stale).collect();
        if stale.len() < asked(Level::Quorum, world.topology.replicas(key.token())) {
            return None;
        }

        // The stale replicas are a quorum. That does harm only if one of them still shows a value.
        let (id, version) = self.copies(key).find(|&(id, _)| {
            stale.contains(&id)
                && self.shows_value(id, key)
                && !self.is_hidden_by_floor(id, key, deleted)
        })?;
        let subject = format!("{}: shows a value of {}", world.hosts.name(id), shown(key));
        Some(Violation::new(
            Invariant::Kv7,
            subject,
            format!("version {version}"),
            format!("the delete of version {deleted}"),
        ))
    }

    /// Returns true if `node` has a value of `key` that is neither deleted nor expired.
    fn shows_value(&self, node: NodeId, key: &Key) -> bool {
        let Some(store) = self.world.hosts.store(node) else { return false };
        let Ok(Some(entry)) = store.peek(key) else { return false };
        entry.visible(self.world.now).is_some()
    }

    /// Returns true if `node`'s copy from before the delete `version` is harmless, because a
    /// replica's floor stands for that delete. The floor hides the copy from every read that asks
    /// both nodes, and refuses the copy if `node` hands it over.
    fn is_hidden_by_floor(&self, node: NodeId, key: &Key, version: Version) -> bool {
        self.may_lack_delete(node, key, version)
            && self.readable_replicas(key).any(|replica| self.has_floor(replica, key, version))
    }

    /// Returns true if `node` has one of three valid reasons to lack the delete `version`:
    ///
    /// - It is a former owner, and never got the delete. It discarded its old copy, but the copy
    ///   reappears if corruption destroys the WAL record of that discard.
    /// - It is a new owner, and never got the delete. It accepts an old put until the first page of
    ///   copied data brings the floor.
    /// - It lost the delete in a power loss.
    fn may_lack_delete(&self, node: NodeId, key: &Key, version: Version) -> bool {
        let is_former_owner = !self.world.topology.is_replica(node, key.token());
        is_former_owner
            || self.world.hosts.is_new_owner(node, key)
            || self.acks.has_lost(node, key, version)
    }

    /// Returns true if `node` has no entry of `key`, and a floor at or above `version`.
    fn has_floor(&self, node: NodeId, key: &Key, version: Version) -> bool {
        let Some(store) = self.world.hosts.store(node) else { return false };
        let Ok(lookup) = store.version(store.epoch(), key) else { return false };
        lookup.found.is_none() && version <= lookup.floor
    }

    /// REP-2: checks that the replicas of a key are equal.
    fn check_equal(&self, key: &Key) -> Option<Violation> {
        let newest = self.copies(key).map(|(_, version)| version).max()?;
        let may_be_deleted = self.acks.may_be_deleted_since(key, newest, self.world.latest_clock());

        let mut versions = BTreeSet::new();
        for node in self.readable_replicas(key) {
            // Each replica purges a tombstone or an expired value in its own time, once a floor
            // covers it.
            let has_purged = may_be_deleted && knows_deleted(self.world, node, key, newest);
            if !has_purged {
                versions.insert(self.version(node, key));
            }
        }
        if versions.len() <= 1 {
            return None;
        }

        let mut copies = Vec::new();
        for node in self.readable_replicas(key) {
            let version = shown_version(self.version(node, key));
            copies.push(format!("{version} on {}", self.world.hosts.name(node)));
        }
        let subject = format!("the replicas of {} after a repair", shown(key));
        let found = copies.join(" and ");
        Some(Violation::new(Invariant::Rep2, subject, found, "the same version on all"))
    }

    /// Checks that an acknowledged write stays readable while its key moves from its `old` owners
    /// to its `new` ones, in a change that `began` at this epoch:
    ///
    /// ```text
    /// stage              Fencing  Copying  ReadBoth  Retiring
    /// writes need        both     both     both      new       (MOVE-1)
    /// reads ask the new                    yes       yes       (MOVE-2)
    /// reads ask the old  yes      yes      yes                 (MOVE-3)
    /// ```
    fn check_move(
        &self,
        key: &Key,
        write: &AckedWrite,
        stage: Stage,
        began: Epoch,
        next_ring: &Ring,
    ) -> Option<Violation> {
        // Skip a write that was recovered from disk, because its epoch and level are unknown.
        let (epoch, level) = write.guarantee?;
        let version = write.version;
        let old = self.world.topology.ring().owners(key.token());
        let new = next_ring.owners(key.token());

        // Each stage takes one epoch, so the write's epoch tells in which stage it was made.
        let stages_before_write = epoch.0.checked_sub(self.world.topology.first_epoch().0);
        let is_from_change = epoch >= began;

        // MOVE-1: both the old and the new owners must confirm a write made before `Retiring`.
        if stages_before_write.is_some_and(|stages| stages < Stage::Retiring as u64) {
            for (ring, owners) in [("old", old), ("new", new)] {
                if let Some((holders, required)) = missing_confirmations(write, level, owners) {
                    let subject = format!("version {version} of {} was acknowledged", shown(key));
                    let found = format!("it confirmed by {holders} of the {ring} replicas");
                    return Some(Violation::new(Invariant::Move1, subject, found, required));
                }
            }
        }

        // The other two checks expect a quorum of copies, so they skip a write that never had one.
        let had_quorum = needed(level, old) >= needed(Level::Quorum, old)
            && missing_confirmations(write, Level::Quorum, old).is_none();
        if !had_quorum {
            return None;
        }

        // MOVE-2: a quorum of the new owners must have the write before reads ask them. For a write
        // made during the change, the copies that its own level asked for are enough too.
        let due_level = if is_from_change { level } else { Level::Quorum };
        // A leaver cannot hand over what it has lost. Then every quorum must still meet a copy.
        let has_left_without =
            |node: &NodeId| !new.contains(*node) && self.acks.has_lost(*node, key, version);
        let is_excused = |holders: usize| {
            old.as_slice().iter().any(has_left_without)
                && holders + needed(Level::Quorum, new) > new.len()
        };
        if stage >= Stage::ReadBoth
            && let Some((holders, _)) = self.missing_copies(key, version, Level::Quorum, new)
            && !is_excused(holders)
            && let Some((holders, required)) = self.missing_copies(key, version, due_level, new)
        {
            let subject = format!("the new replicas of {} serve reads", shown(key));
            let found = format!("version {version} on {holders} of them");
            return Some(Violation::new(Invariant::Move2, subject, found, required));
        }

        // MOVE-3: the old owners must keep the write until reads no longer ask them.
        if stage < Stage::Retiring
            && let Some((holders, required)) = self.missing_copies(key, version, Level::Quorum, old)
        {
            let subject = format!("the old replicas of {} still serve reads", shown(key));
            let found = format!("version {version} on {holders} of them");
            return Some(Violation::new(Invariant::Move3, subject, found, required));
        }
        None
    }

    /// If too few `owners` hold `version` for `level`, returns how many do and how many should.
    fn missing_copies(
        &self,
        key: &Key,
        version: Version,
        level: Level,
        owners: &Replicas,
    ) -> Option<(usize, usize)> {
        // A node that cannot be read may hold the version. One that has lost it to a power loss is
        // not at fault.
        shortfall(level, owners, |node| {
            self.holds(node, key, version)
                || self.unreadable.contains(&node)
                || self.acks.has_lost(node, key, version)
        })
    }

    /// KV-1: checks that some node holds each acknowledged version, or a newer one.
    fn check_acknowledged(&self, report: &mut CheckReport) {
        let mut checked = 0;
        let mut unverified = 0_u64;
        let mut violations = Vec::new();
        for CountedWrite { key, history, write, up_to_date } in self.writes() {
            checked += 1;
            let is_held = up_to_date > 0 || self.copies(key).any(|(_, held)| held >= write.version);
            if is_held || self.may_be_purged(key, history, write.version) {
                continue;
            }

            if self.may_be_on_unreadable_node(key, write) {
                unverified += 1;
            } else if !self.acks.is_destroyed(key, write) {
                violations.push(self.lost_write(key, write));
            }
        }
        report.add("KV-1", checked, violations);

        if unverified > 0 {
            let versions = if unverified == 1 { "version is" } else { "versions are" };
            report.notes.push(format!(
                "{unverified} acknowledged {versions} only on nodes that are down or failed"
            ));
        }
    }

    /// Returns true if the key may have been deleted, and its tombstone purged. Then no older
    /// copy may remain, except one that a floor hides, such as a copy restored from a backup.
    fn may_be_purged(&self, key: &Key, history: &KeyHistory, version: Version) -> bool {
        self.copies(key).all(|(node, _)| self.is_hidden_by_floor(node, key, version))
            && history.may_be_gone(self.world.latest_clock())
    }

    /// Returns true if a node that cannot be read has confirmed `write`, is a replica of `key`, or
    /// may have been one until its forced removal.
    fn may_be_on_unreadable_node(&self, key: &Key, write: &AckedWrite) -> bool {
        self.unreadable.iter().any(|&node| {
            write.confirmed().contains(node)
                || self.world.topology.is_replica(node, key.token())
                || self.world.topology.record().dead.contains(&node)
                || self.removed_by_force.contains(&node)
        })
    }

    /// Describes an acknowledged write that no node holds (KV-1).
    fn lost_write(&self, key: &Key, write: &AckedWrite) -> Violation {
        let newest = self.copies(key).map(|(_, version)| version).max();
        let holders = self.world.hosts.names_of(write.confirmed().as_slice()).join(" ");
        let subject = format!("the newest copy of {}", shown(key));
        let expected = format!("the acknowledged version {} (it was on {holders})", write.version);
        Violation::new(Invariant::Kv1, subject, shown_version(newest), expected)
    }
}

/// If too few `owners` have confirmed `write` for `level`, returns how many have and how many
/// should.
fn missing_confirmations(
    write: &AckedWrite,
    level: Level,
    owners: &Replicas,
) -> Option<(usize, usize)> {
    shortfall(level, owners, |node| write.confirmed().contains(node))
}
