//! Compaction: rewrites a *run* of adjacent closed segments without their obsolete records
//! (Bitcask's "merge").
//!
//! Each call to [`Store::maintain`] runs one step in one of these states:
//!
//! ```text
//!       run                        all shards                     all
//!       chosen                     scanned                        copied
//! idle --------> find live records -----------> copy to new file --------> fsync, rename
//!   ^                                                  | error                   |
//!   +--------------------------------------------------+-------------------------+
//! ```
//!
//! [`runs`] chooses the run. A record is either an *entry* (a write to a key) or a *control
//! record*. Records keep their order, and one is dropped only if a replay of the WAL does not need
//! it.
//!
//! # Entries
//! - A *hidden* entry is one that a later record has replaced or discarded. It is always dropped.
//!   The later record is fsynced first, or a power loss could lose both.
//! - A *droppable* entry is a tombstone or an expired value at or below its
//!   [floor](super#floors-and-promises). It is dropped only if no older segment has a hidden entry.
//!   Say that segment 1 has `put a`, and segment 2 has `del a`. If a compaction of segment 2 alone
//!   dropped the tombstone, a replay would bring `a` back.
//!
//! # Control records
//! - A *full discard* deletes all earlier entries, floors and promises in some token ranges. It is
//!   dropped only together with all of those. So the run must start at the oldest segment, and must
//!   keep no earlier floor or promise.
//! - A floor, a promise or a *clear* (a discard up to some version) is dropped once it is no longer
//!   the highest anywhere in its range. A floor also replaces a promise that is not above it.
//! - Of any other kind, only the newest record is kept.
//!
//! # Concurrency and cost
//! Concurrent writes are safe: they never go into the run, so they can only make more of it
//! obsolete. The table switches to the copies only once they are readable, so an abandoned
//! compaction changes nothing.
//!
//! Compaction scans the whole table, and holds the run's live keys in memory (about 40 bytes each).

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use super::control::{has_range, is_floor, is_full_discard, segment_total};
use super::runs::{CompactionChoice, SegmentUsage, choose};
use super::*;
use crate::storage::wal::CompactionWriter;

/// The running compaction, and the trigger for the next one.
#[derive(Debug)]
pub struct CompactionState {
    pub running: Option<Compaction>,
    /// The record capacity of a segment, in bytes.
    capacity: u64,
    /// The WAL at the last search for a run. Searching again is pointless until it changes.
    last_search: Option<WalShape>,
    /// The bytes of live entries at the last search. Deletes free many bytes but barely grow the
    /// WAL, so a drop in this number triggers a search too.
    last_live_bytes: u64,
}

impl CompactionState {
    pub fn new(segment_bytes: u32) -> CompactionState {
        let capacity = u64::from(segment_bytes).saturating_sub(HEADER_BYTES as u64);
        CompactionState { running: None, capacity, last_search: None, last_live_bytes: 0 }
    }
}

/// The properties of a WAL that decide whether a search for a run can find something new.
#[derive(Debug, PartialEq)]
struct WalShape {
    /// The ordinals of all segments.
    ordinals: Vec<u32>,
    /// The number of discards, floors and promises so far.
    range_changes: u64,
    /// The size of the open segment, in steps of 1 / [`SEARCHES`] of its capacity.
    filled_steps: u64,
}

impl WalShape {
    fn new(segments: &[SegmentInfo], range_changes: u64, capacity: u64) -> WalShape {
        let step_bytes = (capacity / SEARCHES).max(1);
        let filled_steps = match segments.last() {
            Some(open) => u64::from(open.bytes) / step_bytes,
            None => 0,
        };
        let ordinals = segments.iter().map(|info| info.segment).collect();
        WalShape { ordinals, range_changes, filled_steps }
    }
}

/// A compaction in progress.
#[derive(Debug)]
pub struct Compaction {
    writer: CompactionWriter,
    /// The ordinals of the input segments.
    run: RangeInclusive<u32>,
    /// `true` if droppable entries can be dropped, because no older segment has a hidden entry.
    drops_entries: bool,
    /// `true` while full discards can be dropped: the run begins the WAL, and no floor or promise
    /// was kept so far.
    drops_discards: bool,
    records: CompactionRecords,
}

/// The live records of a run, grouped by compaction progress.
#[derive(Debug, Default)]
struct CompactionRecords {
    /// The number of shards scanned so far.
    shards_scanned: usize,
    /// The records left to copy. Sorted in reverse WAL order once all shards are scanned.
    pending: Vec<(Location, PendingRecord)>,
    /// The copied records, in WAL order.
    copied: Vec<(Location, CopiedRecord)>,
    /// The dropped entries, to remove from the table once the run is replaced.
    dropped_entries: Vec<(Location, Key)>,
    /// The newest time of a dropped entry.
    newest_dropped: Time,
    /// The dropped discards, floors and promises.
    dropped_controls: Vec<(Location, RecordBody)>,
}

#[derive(Debug)]
enum PendingRecord {
    Entry(Key),
    /// It may still be dropped, once it has been read.
    Control,
}

/// Identifies a copied record, so that its location can be updated.
#[derive(Debug)]
enum CopiedRecord {
    Entry(Key),
    Control(Box<RecordBody>),
}

impl Store {
    /// Sets the number of records copied per compaction step.
    pub(crate) fn set_compaction_step(&mut self, records: usize) {
        self.compaction_records = records;
    }

    /// Makes the next record begin a new segment, however small the open one is.
    pub(crate) fn close_segment(&self) {
        self.wal.close_segment();
    }

    /// Lets the next maintenance look for a run, even if the WAL has not changed since a compaction
    /// failed.
    pub(crate) fn retry_compaction(&self) {
        lock(&self.compacting).last_search = None;
    }

    /// Returns `true` if a compaction is running, which further calls to [`Store::maintain`] will
    /// finish.
    pub(crate) fn is_compacting(&self) -> bool {
        self.compacting.try_lock().is_ok_and(|compacting| compacting.running.is_some())
    }

    /// Runs all due compactions. Checks `must_stop` between steps.
    ///
    /// # Errors
    /// As for [`Store::maintain`].
    pub fn finish_compactions(&self, must_stop: impl Fn() -> bool) -> Result<(), StorageError> {
        while !must_stop() {
            let was_compacting = self.is_compacting();
            let is_sync_due = false;
            self.maintain_by_timer(is_sync_due)?;
            if !was_compacting && !self.is_compacting() {
                break;
            }
        }
        Ok(())
    }

    /// Runs one bounded compaction step, unless another thread is running one.
    pub(super) fn compaction_step(&self) -> Result<(), StorageError> {
        let Some(mut compacting) = try_lock(&self.compacting) else { return Ok(()) };
        if compacting.running.is_none() {
            compacting.running = self.start_compaction(&mut compacting)?;
        }

        // Take the state, so that an early return on error abandons the compaction.
        let Some(mut compaction) = compacting.running.take() else { return Ok(()) };
        if compaction.records.shards_scanned < self.table.shards() {
            self.find_live_records(&mut compaction);
        } else {
            let result = self.copy_records(&mut compaction);
            let is_done = result.inspect_err(|error| self.wal.stop_if_damaged(error))?;
            if is_done {
                return self.replace_run(compaction);
            }
        }
        compacting.running = Some(compaction);
        Ok(())
    }

    /// Starts a compaction if a run is worth it. May close the open segment to get one.
    fn start_compaction(
        &self,
        compacting: &mut CompactionState,
    ) -> Result<Option<Compaction>, StorageError> {
        // If the first search closes the open segment, a second one follows at once, because an
        // idle store may get no further call.
        for _ in 0..2 {
            let Some(segments) = self.try_start_search(compacting) else { break };
            let is_cluttered = self.is_cluttered(compacting.capacity);
            match choose(&segments, compacting.capacity, is_cluttered) {
                CompactionChoice::Compaction { run, is_clean_before } => {
                    return Ok(Some(Compaction {
                        writer: self.wal.start_compaction(&run)?,
                        run: run[0]..=run[run.len() - 1],
                        drops_entries: is_clean_before,
                        drops_discards: run[0] == segments[0].segment,
                        records: CompactionRecords::default(),
                    }));
                }
                CompactionChoice::Close => self.close_segment_now()?,
                CompactionChoice::Wait => break,
            }
        }
        Ok(None)
    }

    /// Closes the open segment without waiting for the next write.
    fn close_segment_now(&self) -> Result<(), StorageError> {
        // A segment counts as closed only once its successor is written, so give that a no-op.
        self.wal.close_segment();
        self.log_noop()?;
        self.wal.write()?;
        Ok(())
    }

    /// Returns `true` if droppable entries take up too much of the table, and so of the memory.
    fn is_cluttered(&self, segment_capacity: u64) -> bool {
        let (entries, droppable) = self.table.len_and(|shard| shard.droppable);
        let allowance = segment_capacity / CLUTTER_ALLOWANCE_BYTES;
        let needed = entries - droppable;
        droppable > needed / CLUTTER_PARTS + allowance
    }

    /// Records the start of a search for a run, and returns the usage of each segment, oldest
    /// first. Returns `None` if little has changed since the last search.
    fn try_start_search(&self, compacting: &mut CompactionState) -> Option<Vec<SegmentUsage>> {
        let segments = self.wal.segments();
        let range_changes = self.control().changes;
        let shape = WalShape::new(&segments, range_changes, compacting.capacity);

        // Compare with the last search, and skip this one if it would find nothing new.
        let last_shape = compacting.last_search.as_ref();
        let is_same_shape = last_shape == Some(&shape);
        let has_range_changes = last_shape.is_none_or(|last| last.range_changes != range_changes);
        compacting.last_search = Some(shape);

        let live_bytes = self.table.kept_bytes();
        let last_live_bytes = compacting.last_live_bytes;
        let has_shrunk = live_bytes < last_live_bytes - last_live_bytes / SHRINK_PARTS;
        if is_same_shape && !has_shrunk {
            return None;
        }
        compacting.last_live_bytes = live_bytes;
        Some(self.measure_segments(&segments, has_range_changes))
    }

    /// Adds up the needed and the obsolete bytes of each segment. `has_range_changes` is `true` if
    /// a discard, floor or promise may have been logged since the last call.
    fn measure_segments(
        &self,
        segments: &[SegmentInfo],
        has_range_changes: bool,
    ) -> Vec<SegmentUsage> {
        let entries = self.table.usage();
        let mut control = self.control();
        // Floors and promises become outdated only through another discard, floor or promise.
        if has_range_changes {
            control.find_outdated(|body| is_in_force(&self.table, body));
        }

        let controls = control.usage();
        let mut usages = Vec::with_capacity(segments.len());
        for info in segments {
            let entry_usage = segment_total(&entries, info);
            let control_usage = segment_total(&controls, info);
            let outdated = segment_total(&control.outdated, info);
            usages.push(SegmentUsage {
                segment: info.segment,
                closed: info.closed,
                payload: u64::from(info.bytes).saturating_sub(HEADER_BYTES as u64),
                kept: entry_usage.kept + control_usage.kept.saturating_sub(outdated),
                droppable: entry_usage.droppable,
                discards: control_usage.droppable,
                hidden: control.hidden_bytes(info, &entries),
            });
        }
        usages
    }

    /// Scans the next shards for records in the run. After the last shard, adds the control records
    /// and sorts.
    fn find_live_records(&self, compaction: &mut Compaction) {
        let Compaction { run, drops_entries, records, .. } = compaction;
        let max_keys = KEYS_PER_RECORD * self.compaction_records;
        let mut keys = 0;
        while keys < max_keys && records.shards_scanned < self.table.shards() {
            let shard = self.table.lock_shard(records.shards_scanned);
            for (key, slot) in shard.within(TokenRange::ALL) {
                if !run.contains(&slot.at.segment) {
                    continue;
                }
                if shard.is_droppable(key, &slot) && *drops_entries {
                    records.newest_dropped = records.newest_dropped.max(slot.version.time);
                    records.dropped_entries.push((slot.at, key.clone()));
                } else {
                    records.pending.push((slot.at, PendingRecord::Entry(key.clone())));
                }
            }
            keys += shard.len();
            records.shards_scanned += 1;
        }

        if records.shards_scanned == self.table.shards() {
            records
                .pending
                .extend(self.control().live_in(run).map(|at| (at, PendingRecord::Control)));
            // Reversed, so that `pop` returns the records in WAL order.
            records.pending.sort_unstable_by_key(|(at, _)| Reverse(*at));
        }
    }

    /// Copies the next records that a replay needs. Returns `true` at the end of the run.
    fn copy_records(&self, compaction: &mut Compaction) -> Result<bool, StorageError> {
        let mut count = 0;
        let mut bytes = 0;
        while count < self.compaction_records && bytes < STEP_BYTES {
            let Some((at, pending)) = compaction.records.pending.pop() else { return Ok(true) };
            count += 1;
            bytes += at.length;

            let record = match pending {
                PendingRecord::Entry(key) => CopiedRecord::Entry(key),
                PendingRecord::Control => match self.read_or_drop_control(compaction, at)? {
                    Some(body) => CopiedRecord::Control(Box::new(body)),
                    None => continue,
                },
            };
            compaction.records.copied.push((at, record));
            compaction.writer.keep(at)?;
        }
        Ok(false)
    }

    /// Reads the control record at `at`. Returns it if a replay needs it, and drops it otherwise.
    fn read_or_drop_control(
        &self,
        compaction: &mut Compaction,
        at: Location,
    ) -> Result<Option<RecordBody>, StorageError> {
        let body = self.wal.read(at)?.body;
        if !has_range(&body) {
            // This is no discard, floor or promise, so only the newest of its kind counts. A newer
            // one may have been logged during the compaction.
            let is_latest = self.latest(body.kind()) == Some(at);
            return Ok(if is_latest { Some(body) } else { None });
        }

        let is_needed = if is_full_discard(&body) {
            !compaction.drops_discards
        } else {
            is_in_force(&self.table, &body)
        };
        if !is_needed {
            compaction.records.dropped_controls.push((at, body));
            return Ok(None);
        }

        // A later discard may reset part of this floor or promise, so keep all later discards.
        if is_floor(&body) {
            compaction.drops_discards = false;
        }
        Ok(Some(body))
    }

    /// Replaces the run with its copy, and updates the table and the control records.
    fn replace_run(&self, compaction: Compaction) -> Result<(), StorageError> {
        let Compaction { mut writer, run, records, .. } = compaction;

        // Flush first, so that a full disk fails only the compaction. A failed append below would
        // stop the WAL.
        writer.flush()?;

        // After a restart the clock resumes from the newest time in the WAL. Log the newest time of
        // a dropped entry, so that the clock cannot issue that entry's version again.
        let newest = records.newest_dropped.max(self.control().discarded_in(&run));
        self.log_time(newest)?;

        // The newer records that replace the dropped ones may not be on disk yet.
        self.wal.sync()?;

        // Suppose that one of those newer records is corrupted later. Recovery could mistake it for
        // a torn write and cut it off, and with the old entry gone, the key would silently vanish.
        // Every record states how far the WAL was fsynced, so a no-op rules out a torn write.
        self.log_noop()?;
        self.wal.sync()?;

        // Switch to the copies.
        let mut copied = records.copied.into_iter();
        let mut output_segment = None;
        self.wal.finish_compaction(writer, &mut |from, to| {
            output_segment = Some(to.segment);
            // The WAL reports the records in the order in which they were copied, so this finds the
            // next one.
            match copied.find(|(at, _)| *at == from) {
                Some((_, CopiedRecord::Entry(key))) => {
                    self.table.lock(key.token()).relocate(&key, from, to)
                }
                Some((_, CopiedRecord::Control(body))) => self.control().relocate(from, to, &body),
                None => unreachable!("the log moved a record at {from} that was not kept"),
            }
        })?;

        // Forget the records that were not copied.
        for (at, key) in records.dropped_entries {
            let mut shard = self.table.lock(key.token());
            // The key may have been written again during the compaction. That entry must stay.
            if shard.get(&key).is_some_and(|slot| slot.at == at) {
                shard.remove(&key);
                self.cache().remove(&key);
            }
        }

        let mut control = self.control();
        control.finish_compaction(&run, output_segment, newest);
        for (at, body) in &records.dropped_controls {
            control.remove_live(*at, body);
        }
        Ok(())
    }
}

/// Returns `true` if a floor, promise or clear is still the highest somewhere in its range. Any
/// other record counts as in force.
pub(super) fn is_in_force(table: &Table, body: &RecordBody) -> bool {
    match *body {
        RecordBody::Discard { ref ranges, upto } => {
            for (shard, part) in ranges.iter().flat_map(|range| table.lock_parts(*range)) {
                if shard.cleared.pieces(part).any(|(_, cleared)| cleared == upto) {
                    return true;
                }
            }
            false
        }
        RecordBody::Floor { range, version } => {
            table.any_piece(range, |_, piece| piece.floor == version)
        }
        RecordBody::Promise { range, version } => {
            table.any_piece(range, |_, piece| piece.promised == version && piece.floor < version)
        }
        _ => true,
    }
}

/// Scanning this many table keys costs about as much as copying one record.
const KEYS_PER_RECORD: usize = 10;
/// A step also ends after this many bytes: about what a disk reads and writes in ten milliseconds.
const STEP_BYTES: u32 = 1 << 20;
/// The number of searches for a run while the open segment fills up.
const SEARCHES: u64 = 16;
/// Search again when the live bytes have shrunk by 1 / `SHRINK_PARTS`.
const SHRINK_PARTS: u64 = 8;
/// The table is *cluttered* if its droppable entries exceed 1 / `CLUTTER_PARTS` of the others, plus
/// an allowance.
const CLUTTER_PARTS: u64 = 8;
/// The allowance is one entry per this many segment bytes: about a thousand for 64 MiB segments.
const CLUTTER_ALLOWANCE_BYTES: u64 = 64 << 10;
