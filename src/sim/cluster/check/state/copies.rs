//! Checks that keys are stored on the right nodes (MOVE), that acknowledged writes and deletes
//! survive (KV-1, KV-7), that no node holds an unwritten value or a failed write (KV-4, KV-6), and
//! that replicas are equal after a repair (REP-2).

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::node::Replica;
use kvsim_core::ring::Ring;
use kvsim_core::ring::topology::Stage;
use kvsim_core::types::{Invariant, Key, Level, NodeId, Version, Violation};

use super::{NextStep, StateCheck};
use crate::api::CheckReport;
use crate::cluster::check::ack_history::{AckHistory, AckedWrite};
use crate::cluster::check::rules::values::{UNWRITTEN_ENTRY, WRITTEN_ENTRY};
use crate::cluster::check::rules::{asked, is_majority, needed, shortfall, shown, shown_version};
use crate::cluster::world::World;

/// The copies of every key on the readable nodes.
struct CopyCensus<'a> {
    world: &'a World,
    acks: &'a AckHistory,
    /// The copies on nodes that are not, or not yet, replicas of their key. The others are looked
    /// up when they are needed.
    elsewhere: BTreeMap<Key, Vec<(NodeId, Version)>>,
    /// The number of all copies.
    total: u64,
    /// The nodes that are down, or whose log has failed. They may hold anything.
    unreadable: BTreeSet<NodeId>,
}

impl StateCheck<'_> {
    pub(super) fn check_copies(
        &self,
        report: &mut CheckReport,
        next_step: NextStep<'_>,
    ) -> Option<()> {
        let world = self.world;
        let acks = &self.checkers.acks;
        let failed_puts = &self.checkers.values.failed;
        let unreadable = world.nodes.keys().copied().filter(|id| !world.is_readable(*id)).collect();
        let mut census =
            CopyCensus { world, acks, elsewhere: BTreeMap::new(), total: 0, unreadable };

        // Every value, whether stored or returned by a read, must have been written by a client
        // (KV-4).
        let mut unwritten = acks.unwritten_reads.clone();
        let mut failed = Vec::new();
        let mut repaired = BTreeSet::new();
        // For each key of the ack history, the replicas that hold its acknowledged version or a
        // newer one.
        let mut current = vec![0_u8; acks.keys().count()];
        for (id, label, process) in world.running().filter(|(id, ..)| world.is_readable(*id)) {
            next_step()?;
            let cleared_before = process.replica().topology().record().cleared_before;
            let read = world.each_version(id, &mut |key, entry| {
                census.total += 1;
                let copy =
                    || format!("{label}: holds version {} of {}", entry.version, shown(&key));
                if failed_puts.contains(&entry.version) {
                    failed.push(Violation::new(
                        Invariant::Kv6,
                        copy(),
                        "a copy of a failed put",
                        "none",
                    ));
                }
                if entry.version <= cleared_before {
                    let expected = format!("only versions above {cleared_before}");
                    report.violations.push(Violation::new(
                        Invariant::Kv7,
                        copy(),
                        "a copy from before a clear",
                        expected,
                    ));
                }
                if !acks.is_written(&key, &entry, world.latest_clock()) {
                    unwritten.push(Violation::new(
                        Invariant::Kv4,
                        copy(),
                        UNWRITTEN_ENTRY,
                        WRITTEN_ENTRY,
                    ));
                }
                if self.must_be_equal(&key) {
                    repaired.insert(key.clone());
                }
                if !world.topology.replicas(key.token()).contains(id) {
                    census.elsewhere.entry(key).or_default().push((id, entry.version));
                } else if let Some(position) = acks.position_if_current(&key, entry.version) {
                    current[position] += 1;
                }
            });
            if let Err(error) = read {
                let subject = format!("{label}: reads its keys");
                let found = format!("an error ({error})");
                let violation =
                    Violation::new(Invariant::Move6, subject, found, "a readable store");
                report.add("MOVE-6", 0, [violation]);
            }
        }

        next_step()?;
        let record = world.topology.record();
        let now = world.latest_clock();
        let acked = || {
            let counted = acks.keys().zip(&current);
            counted.filter_map(|((key, history), copies)| {
                Some((key, history, history.acked.as_ref()?, usize::from(*copies)))
            })
        };
        if self.ring_change.is_none() {
            census.check_orphans(report);
            let live = acked().filter(|(_, history, ..)| !history.may_be_gone(now));
            report.add_each(
                "MOVE-6 (copies)",
                live.map(|(key, _, write, copies)| census.check_count(key, write, copies)),
            );
            let deletes = acks.acked().filter(|(key, write)| census.is_lasting_delete(key, write));
            report.add_each(
                "KV-7",
                deletes.map(|(key, delete)| census.check_deleted(key, delete.version)),
            );
            report.add_each("REP-2", repaired.iter().map(|key| census.check_equal(key)));
        } else if let Some((stage, members)) = &record.change
            && record.dead.is_empty()
        {
            // A forced removal is not checked, since it does not ask the dead.
            let next = Ring::from_members(members, record.replicas);
            let writes = acks.live(now).filter(|(key, write)| !acks.is_destroyed(key, write));
            let results = writes.map(|(key, write)| census.check_move(key, write, *stage, &next));
            report.add_each("MOVE-1 to MOVE-3", results);
        }

        census.check_acknowledged(
            acked().map(|(key, _, write, copies)| (key, write, copies)),
            report,
        );
        let checked = if acks.forgets_entries { 0 } else { acks.reads + census.total };
        report.add("KV-4", checked, unwritten);
        report.add("KV-6", failed_puts.len() as u64, failed);
        Some(())
    }

    /// Returns true if a repair has reached every node, and there was no write or hint of `key`,
    /// and no start, stop or ring change since.
    fn must_be_equal(&self, key: &Key) -> bool {
        self.checkers.equal_since.is_some_and(|(since, epoch)| {
            self.checkers.last_puts.for_key(key) < since
                && self.world.faults.last_disruption <= since
                && epoch == self.world.topology.epoch()
        })
    }
}

impl CopyCensus<'_> {
    /// Returns the copies of a key: first those on its replicas.
    fn copies(&self, key: &Key) -> impl Iterator<Item = (NodeId, Version)> {
        let owned = self.readable(key).filter_map(|node| Some((node, self.version(node, key)?)));
        owned.chain(self.elsewhere.get(key).into_iter().flatten().copied())
    }

    fn version(&self, node: NodeId, key: &Key) -> Option<Version> {
        if self.unreadable.contains(&node) { None } else { self.world.version_at(node, key) }
    }

    /// Returns the replicas of a key that can be read.
    fn readable(&self, key: &Key) -> impl Iterator<Item = NodeId> {
        self.world
            .topology
            .replicas(key.token())
            .as_slice()
            .iter()
            .copied()
            .filter(|id| !self.unreadable.contains(id))
    }

    /// MOVE-6: checks that nodes hold only keys of which they are replicas.
    fn check_orphans(&self, report: &mut CheckReport) {
        let world = self.world;
        // A node keeps what it has not handed over yet. Then it knows that, or has missed the end
        // of a change.
        let is_behind = |replica: &Replica| {
            replica.has_foreign_data() || replica.topology().epoch() < world.topology.epoch()
        };

        let mut pending: BTreeMap<NodeId, u64> = BTreeMap::new();
        let mut violations = Vec::new();
        for (key, holders) in &self.elsewhere {
            for &(id, _) in holders {
                if world.topology.is_replica(id, key.token()) {
                    continue;
                }
                if world.process(id).is_some_and(|process| is_behind(process.replica())) {
                    *pending.entry(id).or_default() += 1;
                    continue;
                }

                let replicas = world.labels_of(world.topology.replicas(key.token()).as_slice());
                let subject = format!("{}: holds {}", world.label(id), shown(key));
                let found = "a copy that it does not own";
                let expected = format!("copies only on {}", replicas.join(" "));
                violations.push(Violation::new(Invariant::Move6, subject, found, expected));
            }
        }
        report.add("MOVE-6 (no orphans)", self.total, violations);

        for (id, keys) in pending {
            let noun = if keys == 1 { "key" } else { "keys" };
            report.notes.push(format!("{} still has to hand over {keys} {noun}", world.label(id)));
        }
    }

    /// MOVE-6: checks that a write is on as many replicas as confirmed it, or on all. It is on
    /// `copies` of them.
    fn check_count(&self, key: &Key, write: &AckedWrite, copies: usize) -> Option<Violation> {
        let replicas = self.world.topology.replicas(key.token());
        let due = write.copies_due(replicas, |node| !self.acks.has_lost(node, key, write.version));
        // A replica that cannot be read may hold one of the copies.
        let due = due.saturating_sub(replicas.len() - self.readable(key).count());
        // A later joiner cannot get a write that power losses destroyed.
        if copies >= due || self.acks.is_destroyed(key, write) {
            return None;
        }

        let subject = format!("version {} of {}", write.version, shown(key));
        let found = format!("it on {copies} of {} replicas", replicas.len());
        Some(Violation::new(Invariant::Move6, subject, found, due))
    }

    /// Returns true for a delete that a majority has confirmed, and of which no power loss has
    /// taken a copy.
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
        let is_stale =
            |id: &NodeId| !world.is_recovering(*id) && self.version(*id, key) < Some(deleted);
        let stale: Vec<NodeId> = self.readable(key).filter(is_stale).collect();
        if stale.len() < asked(Level::Quorum, world.topology.replicas(key.token())) {
            return None;
        }

        // The stale replicas are a quorum. That does harm only if one of them still shows a value.
        let entry = |id| world.store(id)?.peek(key).ok()?;
        let shows = |id| {
            stale.contains(&id) && entry(id).is_some_and(|entry| entry.visible(world.now).is_some())
        };
        let (id, version) =
            self.copies(key).find(|(id, _)| shows(*id) && !self.is_overruled(*id, key, deleted))?;
        let subject = format!("{}: shows a value of {}", world.label(id), shown(key));
        Some(Violation::new(
            Invariant::Kv7,
            subject,
            format!("version {version}"),
            format!("the delete of version {deleted}"),
        ))
    }

    /// Returns true if `node` cannot have the delete `version`, and the floor of a replica stands
    /// for it. That floor hides the old copy from every read that asks both, and refuses it in a
    /// hand-off.
    fn is_overruled(&self, node: NodeId, key: &Key, version: Version) -> bool {
        let has_floor = |other| {
            let lookup =
                self.world.store(other).and_then(|store| store.version(store.epoch(), key).ok());
            lookup.is_some_and(|lookup| lookup.found.is_none() && version <= lookup.floor)
        };
        // A former owner never got the delete. Its old copy reappears if corruption destroyed its
        // discard record.
        let is_former_owner = !self.world.topology.is_replica(node, key.token());
        // Nor did a new owner. It takes an old put until the first page brings the floor.
        let has_missed = is_former_owner || self.world.is_new_owner(node, key);
        (has_missed || self.acks.has_lost(node, key, version)) && self.readable(key).any(has_floor)
    }

    /// REP-2: checks that the replicas of a key are equal.
    fn check_equal(&self, key: &Key) -> Option<Violation> {
        // Each replica purges a tombstone or an expired value in its own time, once a floor covers
        // it.
        let newest = self.copies(key).map(|(_, version)| version).max()?;
        let is_gone = self.acks.may_be_deleted_since(key, newest, self.world.latest_clock());
        let has_purged = |node: &NodeId| {
            is_gone
                && self
                    .world
                    .sound_replica(*node)
                    .is_some_and(|it| it.knows_deleted(key, newest).is_some())
        };
        let keeping = self.readable(key).filter(|node| !has_purged(node));
        let versions: BTreeSet<Option<Version>> =
            keeping.map(|node| self.version(node, key)).collect();
        if versions.len() <= 1 {
            return None;
        }

        let copy = |node: NodeId| {
            format!("{} on {}", shown_version(self.version(node, key)), self.world.label(node))
        };
        let copies: Vec<String> = self.readable(key).map(copy).collect();
        let subject = format!("the replicas of {} after a repair", shown(key));
        let found = copies.join(" and ");
        Some(Violation::new(Invariant::Rep2, subject, found, "the same version on all"))
    }

    /// Checks that the replicas serving reads during a ring change have an acknowledged write
    /// (MOVE-1 to MOVE-3).
    fn check_move(
        &self,
        key: &Key,
        write: &AckedWrite,
        stage: Stage,
        next: &Ring,
    ) -> Option<Violation> {
        let (epoch, level) = write.guarantee?;
        let version = write.version;
        let name = shown(key);
        let old = self.world.topology.ring().owners(key.token());
        let new = next.owners(key.token());
        let is_confirmed = |level, owners| {
            shortfall(level, owners, |node| write.confirmed().contains(node)).is_none()
        };

        // Writes go to both rings during the first three epochs of a change.
        let into_change = epoch.0.checked_sub(self.world.topology.first_epoch().0);
        if matches!(into_change, Some(0..3)) {
            for (which, owners) in [("old", old), ("new", new)] {
                if let Some((having, wanted)) =
                    shortfall(level, owners, |node| write.confirmed().contains(node))
                {
                    let subject = format!("version {version} of {name} was acknowledged");
                    let found = format!("it confirmed by {having} of the {which} replicas");
                    return Some(Violation::new(Invariant::Move1, subject, found, wanted));
                }
            }
        }

        // The remaining checks require a quorum of copies, which a write below a quorum may never
        // have had.
        if needed(level, old) < needed(Level::Quorum, old) || !is_confirmed(Level::Quorum, old) {
            return None;
        }
        // A node that cannot be read may hold it. One that has lost it to a power loss is not at
        // fault.
        let holds =
            |node| self.version(node, key) >= Some(version) || self.unreadable.contains(&node);
        let short = |level, owners| {
            shortfall(level, owners, |id| holds(id) || self.acks.has_lost(id, key, version))
        };
        // Of a write from within the change, the new owners need no more copies than its level
        // asked for.
        let due = if into_change.is_some() { level } else { Level::Quorum };
        if stage >= Stage::ReadBoth
            && short(Level::Quorum, new).is_some()
            && let Some((having, wanted)) = short(due, new)
        {
            let subject = format!("the new replicas of {name} serve reads");
            return Some(Violation::new(
                Invariant::Move2,
                subject,
                format!("version {version} on {having} of them"),
                wanted,
            ));
        }

        // Reads no longer ask the old owners, so those may drop their copies.
        if stage >= Stage::Retiring {
            return None;
        }
        let (having, wanted) = short(Level::Quorum, old)?;
        let subject = format!("the old replicas of {name} still serve reads");
        Some(Violation::new(
            Invariant::Move3,
            subject,
            format!("version {version} on {having} of them"),
            wanted,
        ))
    }

    /// KV-1: checks that some node holds each acknowledged version, or a newer one. Each write
    /// comes with the number of replicas that do.
    fn check_acknowledged<'a>(
        &self,
        writes: impl Iterator<Item = (&'a Key, &'a AckedWrite, usize)>,
        report: &mut CheckReport,
    ) {
        let world = self.world;
        let mut unseen = 0_u64;
        let results = writes.map(|(key, write, copies)| {
            let version = write.version;
            // A tombstone can be purged once nothing older is left. A backup may bring that back.
            let is_purged =
                || self.copies(key).all(|(node, _)| self.is_overruled(node, key, version));
            if copies > 0
                || self.copies(key).any(|(_, held)| held >= version)
                || (is_purged() && self.acks.get(key)?.may_be_gone(world.latest_clock()))
            {
                return None;
            }

            let may_hold = |id: &NodeId| {
                write.confirmed().contains(*id) || world.topology.is_replica(*id, key.token())
            };
            if self.unreadable.iter().any(may_hold) {
                unseen += 1;
            } else if !self.acks.is_destroyed(key, write) {
                let newest = self.copies(key).map(|(_, version)| version).max();
                let holders = world.labels_of(write.confirmed().as_slice()).join(" ");
                let subject = format!("the newest copy of {}", shown(key));
                let expected = format!("the acknowledged version {version} (it was on {holders})");
                return Some(Violation::new(
                    Invariant::Kv1,
                    subject,
                    shown_version(newest),
                    expected,
                ));
            }
            None
        });
        report.add_each("KV-1", results);

        if unseen > 0 {
            report.notes.push(format!(
                "{unseen} acknowledged versions are only on nodes that are down or failed"
            ));
        }
    }
}
