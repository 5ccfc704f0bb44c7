//! WAL-3 and CACHE-1, checked: the log read again and folded in the plainest way, against table, counts and cache.
//!
//! The fold here shares no code with the one that opening uses: maps and lists, no shards, nothing incremental. It is
//! told what it may rely upon (a later record wins a tie) and then checks that as well, by reading both records.
//!
//! Caveats: everything else waits while it runs, O(log + cache) reads; memory grows with the keys, twice.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use super::super::log::SegmentInfo;
use super::super::table::{Usage, digest_of};
use super::merge::hidden_in;
use super::*;
use crate::sync::PoisonError;
use crate::types::{KeyCounts, Token};

impl Store {
    /// WAL-3, CACHE-1 and STAT-1: reads the whole log again, folds it, and compares it with table, digests, counts and
    /// cache. Each difference is a sentence that begins with the invariant (the first 100 of them); none is health.
    /// Writes what is staged first; an error is a log that cannot be read or has failed. Holds every lock: for checkers.
    pub fn verify(&self) -> Result<Vec<String>, StorageError> {
        let _merging = self.merging.lock().unwrap_or_else(PoisonError::into_inner);
        let control = self.control();
        let shards = self.table.lock_all();
        self.log.write()?;
        let mut naive = NaiveReplay::default();
        self.log.scan(&mut |at, record| naive.apply(at, record))?;
        let mut check = StoreCheck { differences: Vec::new(), naive, shards: &shards, control: &control };
        check.versions();
        check.floors(&self.table);
        check.counts(&self.table);
        check.control(self.epoch());
        check.hidden(&self.log.segments());
        self.check_ties(&mut check)?;
        self.check_cache(&mut check)?;
        Ok(check.differences)
    }

    fn check_ties(&self, check: &mut StoreCheck<'_>) -> Result<(), StorageError> {
        for (old, new) in std::mem::take(&mut check.naive.ties) {
            let (old, new) = (self.log.read(old)?, self.log.read(new)?);
            if let (Body::Version { entry: old, .. }, Body::Version { key, entry: new }) = (old.body, new.body)
                && !new.supersedes(&old)
            {
                check.differs(
                    "WAL-3",
                    format!("the log has {} at {} twice, and the later one loses the tie", shown(&key), new.version),
                );
            }
        }
        Ok(())
    }

    fn check_cache(&self, check: &mut StoreCheck<'_>) -> Result<(), StorageError> {
        let stats = self.cache.stats();
        if stats.entries > self.cache.capacity() {
            check.differs(
                "CACHE-1",
                format!("the cache holds {} values, {} at most", stats.entries, self.cache.capacity()),
            );
        }
        let reads: u64 = check.shards.iter().map(|shard| shard.reads).sum();
        if reads != stats.hits + stats.misses {
            check.differs("STAT-1", format!("{reads} reads, but {} hits and {} misses", stats.hits, stats.misses));
        }
        let (mut reached, mut differ) = (0, Vec::new());
        for (key, slot) in check.shards.iter().flat_map(|shard| shard.within(TokenRange::ALL)) {
            let Some(cached) = self.cache.peek(key, slot.version, slot.cached) else { continue };
            reached += 1;
            let value = match check.naive.versions.get(key) {
                Some(slot) if !slot.tombstone => Some(self.read_value(key, slot.at)?),
                _ => None,
            };
            if value.as_ref() != Some(&cached) {
                differ.push(format!("the cache has another value of {} than the log", shown(key)));
            }
        }
        differ.into_iter().for_each(|how| check.differs("CACHE-1", how));
        if reached != stats.entries {
            let lost = stats.entries.abs_diff(reached);
            check.differs("CACHE-1", format!("the cache has {lost} values that the table does not lead to"));
        }
        Ok(())
    }
}

/// The log's records folded without any cleverness.
#[derive(Default)]
struct NaiveReplay {
    versions: BTreeMap<Key, Slot>,
    /// Bytes of the others in the log, by segment.
    hidden: BTreeMap<u32, u64>,
    /// Records of one key with one version: the earlier and the later.
    ties: Vec<(Location, Location)>,
    /// In log order: raised to a floor, or forgotten.
    floors: Vec<(TokenRange, Option<Version>)>,
    /// The same of what was promised.
    promises: Vec<(TokenRange, Option<Version>)>,
    cleared: Vec<(TokenRange, Version)>,
    epoch: Epoch,
    topology: Option<Location>,
    clock: Option<(Location, Time)>,
    recovering: Option<(Location, bool)>,
    boot: Option<(Location, Option<u128>)>,
    ballot: Option<Location>,
    incarnation: Option<(Location, u64)>,
    /// Discards, floors and promises.
    lasting: Vec<(Location, Body)>,
}

impl NaiveReplay {
    fn apply(&mut self, at: Location, record: Record) {
        if matches!(record.body, Body::Discard { .. } | Body::Floor { .. } | Body::Promise { .. }) {
            self.lasting.push((at, record.body.clone()));
        }
        match record.body {
            Body::Version { key, entry } => {
                let slot = Slot::new(&entry, at, CacheIndex::NONE);
                match self.versions.get(&key) {
                    Some(held) if held.version > slot.version => return self.hide(at),
                    Some(held) if held.version == slot.version => self.ties.push((held.at, at)),
                    _ => {}
                }
                if let Some(old) = self.versions.insert(key, slot) {
                    self.hide(old.at);
                }
            }
            Body::Discard { ranges, upto } => {
                let is_discarded = |key: &Key, slot: &mut Slot| {
                    slot.version <= upto && ranges.iter().any(|range| range.contains(key.token()))
                };
                let discarded: Vec<Slot> = self.versions.extract_if(.., is_discarded).map(|(_, slot)| slot).collect();
                discarded.iter().for_each(|slot| self.hide(slot.at));
                for range in ranges {
                    if upto == Version::MAX {
                        self.floors.push((range, None));
                        self.promises.push((range, None));
                    } else {
                        self.cleared.push((range, upto));
                    }
                }
            }
            Body::Floor { range, version } => self.floors.push((range, Some(version))),
            Body::Promise { range, version } => self.promises.push((range, Some(version))),
            Body::Topology { .. } => {
                self.epoch = record.epoch;
                self.topology = Some(at);
            }
            Body::Clock { time } => self.clock = Some((at, time)),
            Body::Recovering { recovering } => self.recovering = Some((at, recovering)),
            Body::Boot { boot } => self.boot = Some((at, boot)),
            Body::Ballot { .. } => self.ballot = Some(at),
            Body::Incarnation { incarnation } => self.incarnation = Some((at, incarnation)),
        }
    }

    fn hide(&mut self, at: Location) {
        *self.hidden.entry(at.segment).or_default() += u64::from(at.length);
    }

    fn floor(&self, token: Token) -> Version {
        let cleared = self.cleared.iter().filter(|(range, _)| range.contains(token)).map(|(_, upto)| *upto);
        cleared.fold(raised(&self.floors, token), Version::max)
    }

    /// Up to where puts are refused.
    fn bound(&self, token: Token) -> Version {
        self.floor(token).max(raised(&self.promises, token))
    }

    /// Every token at which a floor or a promise may change.
    fn edges(&self) -> BTreeSet<Token> {
        let floors = self.floors.iter().chain(&self.promises).map(|(range, _)| range);
        let ranges = floors.chain(self.cleared.iter().map(|(range, _)| range));
        let behind = |range: &TokenRange| range.last.0.checked_add(1).map(Token);
        let edges = ranges.flat_map(|range| [Some(range.first), Some(range.last), behind(range)]);
        edges.flatten().chain([Token(0), Token(u64::MAX)]).collect()
    }
}

/// The highest of `changes` at `token` since it was last forgotten there.
fn raised(changes: &[(TokenRange, Option<Version>)], token: Token) -> Version {
    let here = changes.iter().filter(|(range, _)| range.contains(token));
    here.fold(Version::ZERO, |raised, (_, change)| change.map_or(Version::ZERO, |to| raised.max(to)))
}

/// The comparison of one naive fold with the store.
struct StoreCheck<'a> {
    differences: Vec<String>,
    naive: NaiveReplay,
    shards: &'a [ShardGuard<'a>],
    control: &'a ControlRecords,
}

/// As people know it.
fn shown(key: &Key) -> impl Display + '_ {
    key.bytes().escape_ascii()
}

impl StoreCheck<'_> {
    fn differs(&mut self, invariant: &str, how: String) {
        if self.differences.len() < MAX_DIFFERENCES {
            self.differences.push(format!("{invariant} {how}"));
        }
    }

    fn versions(&mut self) {
        let mut table = BTreeMap::new();
        for shard in self.shards {
            let versions = shard.within(TokenRange::ALL);
            table.extend(versions.map(|(key, slot)| (key.clone(), Slot { cached: CacheIndex::NONE, ..slot })));
        }
        let log = std::mem::take(&mut self.naive.versions);
        for (key, slot) in &log {
            match table.get(key) {
                None => self
                    .differs("WAL-3", format!("the table lacks {} at {}, which the log has", shown(key), slot.version)),
                Some(held) if held != slot => {
                    let how = if held.version == slot.version { "another place or expiry" } else { "another version" };
                    self.differs("WAL-3", format!("the table has {} at {}, the log {how}", shown(key), held.version));
                }
                Some(_) => {}
            }
        }
        for key in table.keys().filter(|key| !log.contains_key(*key)) {
            self.differs("WAL-3", format!("the table has {}, which the log lacks", shown(key)));
        }
        self.naive.versions = log;
    }

    fn floors(&mut self, table: &Table) {
        for token in self.naive.edges() {
            let only = TokenRange { first: token, last: token };
            for (index, _) in table.parts(only) {
                let (held, logged) = (self.shards[index].floor(token), self.naive.floor(token));
                if held != logged {
                    self.differs("WAL-3", format!("the floor at token {} is {held}, by the log {logged}", token.0));
                }
                let (held, logged) = (self.shards[index].bound(token), self.naive.bound(token));
                if held != logged {
                    self.differs("WAL-3", format!("the promise at token {} is {held}, by the log {logged}", token.0));
                }
            }
        }
    }

    fn counts(&mut self, table: &Table) {
        let versions = std::mem::take(&mut self.naive.versions);
        let mut ahead = versions.iter().peekable();
        for (index, part) in table.parts(TokenRange::ALL) {
            let (mut databases, mut tombstones, mut digest) = (KeyCounts::default(), 0, RangeDigest::default());
            let mut usage = BTreeMap::<u32, Usage>::new();
            while let Some((key, slot)) = ahead.next_if(|(key, _)| part.contains(key.token())) {
                let floor = self.naive.floor(key.token());
                let droppable = slot.is_dead(floor.time) && slot.version <= floor;
                tombstones += u64::from(slot.tombstone);
                if !slot.tombstone && !droppable {
                    let count = databases.of_mut(key);
                    count.keys += 1;
                    count.expiring += u64::from(slot.expires.is_some());
                }
                if !droppable {
                    digest.versions += 1;
                    digest.tombstones += u64::from(slot.tombstone);
                    digest.sum = digest.sum.wrapping_add(digest_of(key, slot.version));
                }
                let of = usage.entry(slot.at.segment).or_default();
                *(if droppable { &mut of.droppable } else { &mut of.kept }) += u64::from(slot.at.length);
            }
            let shard = &self.shards[index];
            let held = (*shard.databases(), shard.tombstones(), shard.digest(Time(0)), shard.usage());
            let logged = (databases, tombstones, digest, usage);
            if held != logged {
                self.differs("WAL-3", format!("shard {index} counts other keys, tombstones or bytes than the log has"));
            }
        }
        self.naive.versions = versions;
    }

    /// What merges go by: without it a tombstone could go before what it deletes.
    fn hidden(&mut self, segments: &[SegmentInfo]) {
        let mut usage = BTreeMap::<u32, Usage>::new();
        for (segment, of) in self.shards.iter().flat_map(|shard| shard.usage()) {
            usage.entry(segment).or_default().add(of);
        }
        for segment in segments {
            let held = hidden_in(segment, usage.get(&segment.segment).copied().unwrap_or_default(), self.control);
            let logged = self.naive.hidden.get(&segment.segment).copied().unwrap_or_default();
            if held != logged {
                let number = segment.segment;
                self.differs("WAL-3", format!("segment {number} hides {held} bytes of versions, by the log {logged}"));
            }
        }
    }

    fn control(&mut self, epoch: Epoch) {
        let ControlRecords { topology, clock, recovering, boot, ballot, incarnation, .. } = *self.control;
        let held = (epoch, topology, clock, recovering, boot, ballot, incarnation);
        let NaiveReplay { epoch, topology, clock, recovering, boot, ballot, incarnation, .. } = self.naive;
        let logged = (epoch, topology, clock, recovering, boot, ballot, incarnation);
        if held != logged {
            let what = "epoch, topology, clock, recovering, boot, ballot and incarnation";
            self.differs("WAL-3", format!("{what} are not all as the log says"));
        }
        let mut again = ControlRecords::new();
        for (at, body) in &self.naive.lasting {
            again.note(*at, body);
        }
        let clock = clock.map(|(at, _)| at);
        let recovering = recovering.map(|(at, _)| at);
        let boot = boot.map(|(at, _)| at);
        let incarnation = incarnation.map(|(at, _)| at);
        let notes = [topology, clock, recovering, boot, ballot, incarnation];
        let mut logged: BTreeMap<u32, Usage> = again.usage().collect();
        for at in notes.into_iter().flatten() {
            logged.entry(at.segment).or_default().kept += u64::from(at.length);
        }
        let held: BTreeMap<u32, Usage> = self.control.usage().collect();
        if held != logged {
            self.differs("WAL-3", "the control records take other bytes than the log says".to_owned());
        }
    }
}

/// A store that differs everywhere would otherwise fill the memory with sentences.
const MAX_DIFFERENCES: usize = 100;
