//! Checks that the table matches the WAL (WAL-3), the cache matches the table (CACHE-1), and the
//! read counters add up (STAT-1).
//!
//! The WAL is replayed naively, independently of [`Store::open`], and compared with the in-memory
//! state. This blocks the store and needs about as much memory as its table.
//!
//! [`NaiveReplay`] computes the expected state from the records, and [`StoreCheck`] compares one
//! part of the store after the other with it. The [store](super) explains slots, floors, promises
//! and droppable entries, and [`control`] the records that are not writes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use super::control::{add_bytes, is_floor, segment_total};
use super::*;
use crate::storage::cache::CacheStats;
use crate::storage::key_map::KeyMap;
use crate::storage::table::{Usage, digest_of, total_usage};
use crate::types::{Invariant, Token, Violation};

impl Store {
    /// Rereads the whole WAL and compares it with the in-memory state, for checkers. Takes all
    /// locks and changes nothing. No commit may run concurrently.
    ///
    /// Returns the first 100 differences.
    ///
    /// # Errors
    /// The WAL has failed or cannot be read.
    pub fn verify(&self) -> Result<Vec<Violation>, StorageError> {
        let _compacting = lock(&self.compacting);
        let control = self.control();
        let shards: Vec<_> = self.table.lock_each().collect();

        let mut replay = NaiveReplay {
            entries: shards.iter().map(|_| KeyMap::default()).collect(),
            ..NaiveReplay::default()
        };
        self.wal
            .scan(&mut |at, record| replay.apply(&self.table, at, record.epoch, record.body))?;
        // The table has the staged records already, but the files do not.
        let mut has_staged = false;
        self.wal.scan_staged(&mut |at, record| {
            has_staged = true;
            replay.apply(&self.table, at, record.epoch, record.body);
        })?;

        let mut differences = Vec::new();
        let report = &mut |violation: Violation| {
            if differences.len() < MAX_DIFFERENCES {
                differences.push(violation);
            }
        };
        let check = StoreCheck { store: self, shards: &shards, replay, has_staged };
        check.entries(report);
        check.floors(report);
        check.shard_counts(report);
        check.internal_totals(&control, report);
        check.latest_records(&control, report);
        check.control_bytes(&control, report);
        check.hidden_bytes(&control, report);
        check.ties(report)?;
        check.cache(report)?;
        Ok(differences)
    }
}

/// The state that a WAL describes, computed naively.
#[derive(Default)]
struct NaiveReplay {
    /// The entries of each shard.
    entries: Vec<KeyMap<Slot>>,
    /// The bytes of replaced and discarded entries, by segment.
    hidden_bytes: BTreeMap<u32, u64>,
    /// Pairs of an earlier and a later record with the same key and version.
    ties: Vec<(Location, Location)>,
    /// The discards, floors and promises, in WAL order.
    range_records: Vec<(Location, RecordBody)>,
    /// The changes of floors and of promises, in WAL order.
    floors: Vec<(TokenRange, Change)>,
    promises: Vec<(TokenRange, Change)>,
    /// The floors that discards up to a version have set. They are never reset.
    cleared: Vec<(TokenRange, Change)>,
    epoch: Epoch,
    latest: LatestRecords,
}

/// What a record does to the floor or the promise of a range.
#[derive(Clone, Copy)]
enum Change {
    Raise(Version),
    Reset,
}

impl NaiveReplay {
    /// Replays the record at `at`. `table` is used only to map tokens to shards.
    fn apply(&mut self, table: &Table, at: Location, epoch: Epoch, body: RecordBody) {
        // Remember where the control records are. Of most kinds, only the latest one counts.
        match body {
            RecordBody::Version { .. } => {}
            RecordBody::Discard { .. } | RecordBody::Floor { .. } | RecordBody::Promise { .. } => {
                self.range_records.push((at, body.clone()))
            }
            _ => {
                self.latest.locations.insert(body.kind(), at);
            }
        }

        match body {
            RecordBody::Version { key, entry } => {
                self.write(table.index(key.token()), &key, Slot::new(&entry, at));
            }
            RecordBody::Discard { ranges, upto } => self.discard(table, &ranges, upto),
            RecordBody::Floor { range, version } => {
                self.floors.push((range, Change::Raise(version)))
            }
            RecordBody::Promise { range, version } => {
                self.promises.push((range, Change::Raise(version)))
            }
            RecordBody::Topology { .. } => self.epoch = epoch,
            RecordBody::Clock { time } => self.latest.time = time,
            RecordBody::Recovering { lost } => self.latest.lost = lost,
            RecordBody::Boot { boot } => self.latest.boot = boot,
            RecordBody::Ballot { encoded } => self.latest.is_ballot_lost = encoded.is_empty(),
            RecordBody::Incarnation { incarnation } => self.latest.incarnation = incarnation,
        }
    }

    /// Removes the entries in `ranges` up to the version `upto`. With [`Version::MAX`], the floors
    /// and promises of those ranges are reset. Any other `upto` becomes their permanent floor.
    fn discard(&mut self, table: &Table, ranges: &[TokenRange], upto: Version) {
        let is_full = upto == Version::MAX;
        // A full discard of a single token spares the Paxos ballots that share that token.
        let is_kept_ballot = |key: &Key| {
            is_full && key.is_ballot() && ranges.contains(&TokenRange::single(key.token()))
        };
        for (shard, part) in ranges.iter().flat_map(|range| table.parts(*range)) {
            let is_discarded = |key: &Key, slot: &Slot| {
                part.contains(key.token()) && slot.version <= upto && !is_kept_ballot(key)
            };
            for (_, slot) in self.entries[shard].extract_if(is_discarded) {
                add_bytes(&mut self.hidden_bytes, slot.at);
            }
        }

        for &range in ranges {
            if is_full {
                self.floors.push((range, Change::Reset));
                self.promises.push((range, Change::Reset));
            } else {
                self.cleared.push((range, Change::Raise(upto)));
            }
        }
    }

    /// Applies a write. The higher version wins, or the later record if the versions are equal.
    fn write(&mut self, shard: usize, key: &Key, new: Slot) {
        let old = self.entries[shard].get_or_insert_with(key, || new);
        let is_first_write = old.at == new.at;
        if is_first_write {
            return;
        }
        if old.version > new.version {
            add_bytes(&mut self.hidden_bytes, new.at);
            return;
        }

        if old.version == new.version {
            self.ties.push((old.at, new.at));
        }
        add_bytes(&mut self.hidden_bytes, old.at);
        *old = new;
    }

    fn floor(&self, token: Token) -> Version {
        highest(&self.floors, token).max(highest(&self.cleared, token))
    }

    /// Returns every token at which a floor or a promise may change.
    fn edges(&self) -> BTreeSet<Token> {
        let mut edges = BTreeSet::from([Token(0), Token(u64::MAX)]);
        for (range, _) in self.floors.iter().chain(&self.promises).chain(&self.cleared) {
            let next = Token(range.last.0.saturating_add(1));
            edges.extend([range.first, range.last, next]);
        }
        edges
    }
}

/// Returns the highest version that `changes` have set at `token` since the last reset.
fn highest(changes: &[(TokenRange, Change)], token: Token) -> Version {
    let mut highest = Version::ZERO;
    for &(range, change) in changes {
        if range.contains(token) {
            highest = match change {
                Change::Raise(version) => highest.max(version),
                Change::Reset => Version::ZERO,
            };
        }
    }
    highest
}

/// The comparison of a locked store with its WAL. Each method passes its differences to `report`.
struct StoreCheck<'a> {
    store: &'a Store,
    shards: &'a [ShardGuard<'a>],
    replay: NaiveReplay,
    /// True if some records are still in the WAL's buffer, and not in its files.
    has_staged: bool,
}

impl StoreCheck<'_> {
    fn slots(&self) -> impl Iterator<Item = (&Key, Slot)> {
        self.shards.iter().flat_map(|shard| shard.within(TokenRange::ALL))
    }

    /// Returns the slot that the WAL gives `key`.
    fn logged(&self, key: &Key) -> Option<&Slot> {
        self.replay.entries[self.store.table.index(key.token())].get(key)
    }

    /// Compares the slot of each key.
    fn entries(&self, report: &mut dyn FnMut(Violation)) {
        let mut common_keys = 0;
        for (key, logged) in self.replay.entries.iter().flat_map(KeyMap::iter) {
            let key_text = key.bytes().escape_ascii();
            let in_memory = self.shards[self.store.table.index(key.token())].get(key);
            if in_memory.is_some() {
                common_keys += 1;
            }

            let difference = match in_memory {
                Some(slot) if slot == *logged => continue,
                Some(slot) if slot.version == logged.version => "another location or expiry",
                Some(_) => "another version",
                None => "no version",
            };
            let subject = format!("{key_text} in the table");
            report(Violation::new(Invariant::Wal3, subject, difference, as_logged(logged.version)));
        }

        let table_keys: usize = self.shards.iter().map(|shard| shard.len()).sum();
        if common_keys == table_keys {
            return;
        }
        // The table has entries that the WAL lacks. Report them in key order.
        let keys = self.slots().map(|(key, _)| key);
        let unlogged: BTreeSet<_> = keys.filter(|key| self.logged(key).is_none()).collect();
        for key in unlogged {
            report(Violation::new(
                Invariant::Wal3,
                format!("{} in the table", key.bytes().escape_ascii()),
                "an entry",
                as_logged("none"),
            ));
        }
    }

    /// Compares the floor and the promise wherever they may change.
    fn floors(&self, report: &mut dyn FnMut(Violation)) {
        for token in self.replay.edges() {
            let shard = &self.shards[self.store.table.index(token)];
            let floor = self.replay.floor(token);
            // Puts are rejected up to the bound, which is the higher of floor and promise.
            let bound = floor.max(highest(&self.replay.promises, token));
            let comparisons =
                [("floor", shard.floor(token), floor), ("promise", shard.bound(token), bound)];
            for (what, in_memory, logged) in comparisons {
                if in_memory != logged {
                    report(Violation::new(
                        Invariant::Wal3,
                        format!("the {what} at token {}", token.0),
                        in_memory,
                        as_logged(logged),
                    ));
                }
            }
        }
    }

    /// Recounts the keys, the digest and the bytes of each shard from the WAL.
    fn shard_counts(&self, report: &mut dyn FnMut(Violation)) {
        for (index, entries) in self.replay.entries.iter().enumerate() {
            let mut keys = 0;
            let mut expiring = 0;
            let mut tombstones = 0;
            let mut ballots = 0;
            let mut digest = RangeDigest::default();
            let mut usage = BTreeMap::<u32, Usage>::new();
            for (key, slot) in entries.iter() {
                let floor = self.replay.floor(key.token());
                let bytes = usage.entry(slot.at.segment).or_default();
                let is_ballot = slot.tombstone && key.is_ballot();
                tombstones += u64::from(slot.tombstone);
                ballots += u64::from(is_ballot);

                // A droppable entry counts as neither a key nor a part of the digest.
                let is_droppable =
                    slot.is_dead(floor.time) && slot.version <= floor && !slot.has_intent;
                if is_droppable {
                    bytes.droppable += u64::from(slot.at.length);
                    continue;
                }

                bytes.kept += u64::from(slot.at.length);
                digest.add(RangeDigest {
                    versions: 1,
                    tombstones: slot.tombstone.into(),
                    ballots: is_ballot.into(),
                    sum: digest_of(key, slot.version),
                    floors: 0,
                });
                // Hidden keys hold ballots and transaction records, and are not the clients' keys.
                if !slot.tombstone && !key.is_hidden() {
                    keys += 1;
                }
                if !slot.tombstone && slot.expires.is_some() {
                    expiring += 1;
                }
            }

            let shard = &self.shards[index];
            let usage: Vec<_> = usage.into_iter().collect();
            // The recount takes no value as expired, so compare with the digest at time 0.
            let agrees = shard.keys() == keys
                && shard.expiring == expiring
                && shard.tombstones == tombstones
                && shard.ballots == ballots
                && shard.digest(Time(0)) == digest
                && shard.usage.0 == usage;
            if !agrees {
                report(Violation::new(
                    Invariant::Wal3,
                    format!("shard {index}"),
                    "other counts of keys or bytes",
                    "those of the log",
                ));
            }
        }
    }

    /// Recounts the internal totals that no response exposes.
    fn internal_totals(&self, control: &ControlRecords, report: &mut dyn FnMut(Violation)) {
        let mut compare = |what: &str, in_memory: u64, counted: usize| {
            if in_memory != counted as u64 {
                report(Violation::new(
                    Invariant::Wal3,
                    format!("the total of {what}"),
                    in_memory,
                    counted,
                ));
            }
        };
        for shard in self.shards {
            let mut droppable = 0;
            let mut updated = 0;
            let mut unfinished = 0;
            for (key, slot) in shard.within(TokenRange::ALL) {
                if shard.is_droppable(key, &slot) {
                    droppable += 1;
                }
                if key.is_hidden() || slot.has_lineage {
                    updated += 1;
                }
                if slot.is_unfinished(key) {
                    unfinished += 1;
                }
            }

            compare("droppable entries", shard.droppable, droppable);
            compare("updated keys", shard.updated, updated);
            compare("intents and records", shard.unfinished, unfinished);
        }

        let floors = self.replay.range_records.iter().filter(|(_, body)| is_floor(body));
        compare("floors and promises", control.floors, floors.count());
    }

    /// Compares the epoch, and the control records of which only the latest counts.
    fn latest_records(&self, control: &ControlRecords, report: &mut dyn FnMut(Violation)) {
        if self.store.epoch() != self.replay.epoch || control.latest != self.replay.latest {
            let what = "epoch, topology, clock, recovering, boot, ballot and incarnation";
            report(Violation::new(Invariant::Wal3, what, "a difference", "those of the log"));
        }
    }

    /// Compares the bytes of the control records in each segment.
    fn control_bytes(&self, control: &ControlRecords, report: &mut dyn FnMut(Violation)) {
        let mut recounted = ControlRecords::default();
        for (at, body) in &self.replay.range_records {
            recounted.add(*at, body);
        }
        let mut usage = recounted.usage();
        for at in self.replay.latest.locations.values() {
            usage.entry(at.segment).or_default().kept += u64::from(at.length);
        }
        if control.usage() != usage {
            report(Violation::new(
                Invariant::Wal3,
                "the control records",
                "another size",
                "that in the log",
            ));
        }
    }

    /// Compares the bytes of replaced and discarded entries. If a segment wrongly had none,
    /// compaction could purge a later tombstone while the deleted value is still in the WAL.
    fn hidden_bytes(&self, control: &ControlRecords, report: &mut dyn FnMut(Violation)) {
        let entries = total_usage(self.shards.iter().map(|shard| &**shard));
        for info in self.store.wal.segments() {
            // The count is exact only for a segment whose records are all written.
            if !info.closed && self.has_staged {
                continue;
            }
            let segment = info.segment;
            let in_memory = control.hidden_bytes(&info, &entries);
            let logged = segment_total(&self.replay.hidden_bytes, &info);
            if in_memory != logged {
                report(Violation::new(
                    Invariant::Wal3,
                    format!("segment {segment}"),
                    format!("{in_memory} bytes of hidden versions"),
                    logged,
                ));
            }
        }
    }

    /// Checks the records that have the same key and version. A replay keeps the later one without
    /// comparing the entries, so the later entry must [supersede](Entry::supersedes) the earlier.
    fn ties(&self, report: &mut dyn FnMut(Violation)) -> Result<(), StorageError> {
        for (old, new) in &self.replay.ties {
            let old = self.store.wal.peek(*old)?.body;
            let new = self.store.wal.peek(*new)?.body;
            if let RecordBody::Version { entry: old, .. } = old
                && let RecordBody::Version { key, entry: new } = new
                && !new.supersedes(&old)
            {
                let key_text = key.bytes().escape_ascii();
                let version = new.version;
                report(Violation::new(
                    Invariant::Wal3,
                    format!("{key_text} at {version}"),
                    "a later record that loses the tie",
                    "none",
                ));
            }
        }
        Ok(())
    }

    /// Checks the cache's counters, values and weight (its size, in the unit of its limit).
    fn cache(&self, report: &mut dyn FnMut(Violation)) -> Result<(), StorageError> {
        let cache = self.store.cache();
        let CacheStats { hits, misses, weight: total, limit, .. } = cache.stats();
        let reads: u64 = self.shards.iter().map(|shard| shard.reads).sum();
        if reads != hits + misses {
            report(Violation::new(
                Invariant::Stat1,
                "the cache",
                format!("{hits} hits and {misses} misses"),
                format!("{reads} in all"),
            ));
        }

        // Each cached value must be the one in the WAL.
        let mut weight = 0;
        for (key, cached) in cache.iter() {
            weight += limit.weight(cached);
            let logged = match self.logged(key) {
                Some(logged) if !logged.tombstone => {
                    CachedValue::from_entry(&entry_in(key, *logged, |at| self.store.wal.peek(at))?)
                }
                _ => None,
            };
            if logged.as_ref() != Some(cached) {
                report(Violation::new(
                    Invariant::Cache1,
                    format!("{} in the cache", key.bytes().escape_ascii()),
                    "another value",
                    "that in the log",
                ));
            }
        }

        let capacity = limit.capacity();
        if weight > capacity {
            let unit = if let CacheLimit::Bytes(_) = limit { "bytes" } else { "values" };
            report(Violation::new(
                Invariant::Cache1,
                "the cache",
                format!("{weight} {unit}"),
                format!("at most {capacity}"),
            ));
        }
        if total != weight {
            report(Violation::new(
                Invariant::Cache1,
                "the total weight of the cache",
                total,
                weight,
            ));
        }
        Ok(())
    }
}

fn as_logged(expected: impl Display) -> String {
    format!("{expected} as in the log")
}

/// Without a limit, a store that differs everywhere would fill the memory with violations.
const MAX_DIFFERENCES: usize = 100;
