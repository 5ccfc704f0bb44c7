//! Log compaction: rewrites adjacent closed segments without their garbage (Bitcask's "merge").
//!
//! [`runs`] chooses a *run* of segments. The merge asks the table which records in the run are live, and copies those,
//! a bounded number in each step. It reads nothing else. Then the log puts the copy in the run's place. The records keep
//! their order, so a replay gives the same state. A record is dropped only if a replay does not need it:
//!
//! - **A hidden entry**, which a later record has replaced or discarded. That record is synced before the run is removed,
//!   and a further record says so. Otherwise a power loss, or unnoticed damage, could take both entries.
//! - **A droppable entry** (a tombstone or an expired value at or below its floor), but only if no older segment has a
//!   hidden entry. That could be an older value of the same key, which the next replay would bring back.
//! - **A discard of whole ranges**, but only if the run begins with the oldest segment: then all that it applies to is in
//!   the run and is dropped too. After a floor or a promise that is kept, discards are kept too, because they may limit it.
//! - **A floor, promise or clearing** that is no longer the highest at any token of its range. A floor covers a promise.
//! - **Any other control record** that is not the newest of its kind.
//!
//! The table is asked shard by shard. Later changes only make more garbage, because nothing is ever written into a run.
//! The table points to the copies only when they can be read, so a failed merge leaves everything as it was.
//!
//! A merge holds the keys of the run's live records in memory, about 40 bytes each. It walks the whole table, a bounded
//! number of keys in each step.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use super::control::{is_floor, is_full_discard, of_segment};
use super::runs::{CompactionChoice, SegmentUsage, choose};
use super::*;
use crate::storage::wal::CompactionWriter;

/// The running merge, and the trigger for the next one.
#[derive(Debug)]
pub struct CompactionState {
    pub running: Option<Compaction>,
    /// The bytes of records that fit into a segment.
    room: u64,
    /// The state at the last search for a run: the segments, [`ControlRecords::changes`], and the open segment's size in
    /// coarse steps. While it stays the same, another search would find nearly the same.
    last_search: Option<(Vec<u32>, u64, u64)>,
    /// The live bytes of entries at that search. Deletes make much garbage and hardly any log, so they show only here.
    last_live: u64,
}

impl CompactionState {
    pub fn new(segment_bytes: u32) -> CompactionState {
        let room = u64::from(segment_bytes).saturating_sub(HEADER_BYTES as u64);
        CompactionState { running: None, room, last_search: None, last_live: 0 }
    }
}

/// A merge in progress.
#[derive(Debug)]
pub struct Compaction {
    writer: CompactionWriter,
    /// The ordinals of the input segments.
    run: RangeInclusive<u32>,
    /// `true` if droppable entries are dropped.
    drops_entries: bool,
    /// `true` while discards can be dropped: the run begins the log, and no floor or promise was kept so far.
    drops_discards: bool,
    records: CompactionRecords,
}

/// The live records of a run, by what the merge has done with them.
#[derive(Debug, Default)]
struct CompactionRecords {
    /// The number of shards that were asked for their records.
    shards_asked: usize,
    /// The records that are not copied yet, with the key of an entry or `None` for a control record. When all shards
    /// were asked, they are in reverse log order.
    pending: Vec<(Location, Option<Key>)>,
    /// The copied records, in log order.
    copied: Vec<(Location, MovedRecord)>,
    /// The dropped entries. The table forgets them when the run is gone.
    dropped_entries: Vec<(Location, Key)>,
    /// The newest time of a dropped entry.
    newest_dropped: Time,
    /// The dropped discards, floors and promises.
    dropped_controls: Vec<(Location, RecordBody)>,
}

/// A copied record, with all that is needed to update its location.
#[derive(Debug)]
enum MovedRecord {
    Entry(Key),
    Control(Box<RecordBody>),
}

impl Store {
    /// Sets how many records one step of a merge copies.
    pub(crate) fn set_compaction_step(&mut self, records: usize) {
        self.compaction_records = records;
    }

    /// Makes the next record begin a new segment, however small the open one is.
    pub(crate) fn close_segment(&self) {
        self.wal.close_segment();
    }

    /// Lets the next maintenance look for a run, even if the log has not changed since a merge failed.
    pub(crate) fn retry_compaction(&self) {
        lock(&self.compacting).last_search = None;
    }

    /// Returns `true` if a merge is running, which more calls of [`Store::maintain`] will finish.
    pub(crate) fn is_compacting(&self) -> bool {
        self.compacting.try_lock().is_ok_and(|compacting| compacting.running.is_some())
    }

    /// Runs all merges that are due, or until `must_stop` says so between two steps.
    ///
    /// # Errors
    /// As for [`Store::maintain`].
    pub fn finish_compactions(&self, must_stop: impl Fn() -> bool) -> Result<(), StorageError> {
        while !must_stop() {
            let was_compacting = self.is_compacting();
            self.maintain_by_timer(false)?;
            if !was_compacting && !self.is_compacting() {
                break;
            }
        }
        Ok(())
    }

    /// Does one bounded step of a merge, unless another thread is doing one.
    pub(super) fn compaction_step(&self) -> Result<(), StorageError> {
        let Some(mut compacting) = try_lock(&self.compacting) else { return Ok(()) };
        if compacting.running.is_none() {
            compacting.running = self.start_compaction(&mut compacting)?;
        }

        // Taken out, so that an error abandons the merge.
        let Some(mut compaction) = compacting.running.take() else { return Ok(()) };
        if compaction.records.shards_asked < self.table.shards() {
            self.find_live_records(&mut compaction);
        } else if self.copy_records(&mut compaction).inspect_err(|error| self.wal.stop_if_damaged(error))? {
            return self.finish_compaction(compaction);
        }
        compacting.running = Some(compaction);
        Ok(())
    }

    fn start_compaction(&self, compacting: &mut CompactionState) -> Result<Option<Compaction>, StorageError> {
        // The second search follows a close. The caller may not come back before the next write, and none may come.
        for _ in 0..2 {
            let Some(segments) = self.segment_usage(compacting) else { break };
            let (entries, droppable) = self.table.len_and(|shard| shard.droppable);
            let is_cluttered = droppable > (entries - droppable) / CLUTTER_PARTS + compacting.room / CLUTTER_ROOM;

            match choose(&segments, compacting.room, is_cluttered) {
                CompactionChoice::Compaction { run, is_clean_before } => {
                    return Ok(Some(Compaction {
                        writer: self.wal.start_compaction(&run)?,
                        run: run[0]..=run[run.len() - 1],
                        drops_entries: is_clean_before,
                        drops_discards: run[0] == segments[0].segment,
                        records: CompactionRecords::default(),
                    }));
                }
                CompactionChoice::Close => {
                    // The next record begins a new segment. This is one, in case no other comes.
                    self.wal.close_segment();
                    self.log_noop()?;
                    // The segment counts as closed only when its successor is written.
                    self.wal.write()?;
                }
                CompactionChoice::Wait => break,
            }
        }
        Ok(None)
    }

    /// Returns the usage of each segment, oldest first, or `None` if little has changed since the last call.
    fn segment_usage(&self, compacting: &mut CompactionState) -> Option<Vec<SegmentUsage>> {
        let segments = self.wal.segments();
        let changes = self.control().changes;
        let grown = segments.last().map_or(0, |open| u64::from(open.bytes) / (compacting.room / SEARCHES).max(1));
        let ordinals = segments.iter().map(|info| info.segment).collect();
        let last = compacting.last_search.replace((ordinals, changes, grown));
        let live = self.table.kept_bytes();
        let has_shrunk = live < compacting.last_live - compacting.last_live / SHRINK_PARTS;
        if last == compacting.last_search && !has_shrunk {
            return None;
        }
        compacting.last_live = live;

        let entries = self.table.usage();
        let mut control = self.control();
        // Only a discard, a floor or a promise can put another one out of force.
        if last.is_none_or(|(_, last_changes, _)| last_changes != changes) {
            control.find_outdated(|body| is_in_force(&self.table, body));
        }

        let controls = control.usage();
        let usage = |info: &SegmentInfo| SegmentUsage {
            segment: info.segment,
            closed: info.closed,
            payload: u64::from(info.bytes).saturating_sub(HEADER_BYTES as u64),
            kept: of_segment(&entries, info).kept
                + of_segment(&controls, info).kept.saturating_sub(of_segment(&control.outdated, info)),
            droppable: of_segment(&entries, info).droppable,
            discards: of_segment(&controls, info).droppable,
            hidden: control.hidden_bytes(info, &entries),
        };
        Some(segments.iter().map(usage).collect())
    }

    /// Asks the next shards for their records in the run. After the last shard it adds the control records, and sorts.
    fn find_live_records(&self, Compaction { run, drops_entries, records, .. }: &mut Compaction) {
        let mut keys = 0;
        while keys < KEYS_PER_RECORD * self.compaction_records && records.shards_asked < self.table.shards() {
            let shard = self.table.lock_shard(records.shards_asked);
            for (key, slot) in shard.within(TokenRange::ALL).filter(|(_, slot)| run.contains(&slot.at.segment)) {
                if shard.is_droppable(key, &slot) && *drops_entries {
                    records.newest_dropped = records.newest_dropped.max(slot.version.time);
                    records.dropped_entries.push((slot.at, key.clone()));
                } else {
                    records.pending.push((slot.at, Some(key.clone())));
                }
            }
            keys += shard.len();
            records.shards_asked += 1;
        }

        if records.shards_asked == self.table.shards() {
            records.pending.extend(self.control().live_in(run).map(|at| (at, None)));
            // Reversed, so that `pop` returns the records in log order.
            records.pending.sort_unstable_by_key(|(at, _)| Reverse(*at));
        }
    }

    /// Copies the next records that a replay needs. Returns `true` at the end of the run.
    fn copy_records(
        &self,
        Compaction { writer, drops_discards, records, .. }: &mut Compaction,
    ) -> Result<bool, StorageError> {
        let mut count = 0;
        let mut bytes = 0;
        while count < self.compaction_records && bytes < STEP_BYTES {
            let Some((at, key)) = records.pending.pop() else { return Ok(true) };
            count += 1;
            bytes += at.length;

            let record = match key {
                Some(key) => MovedRecord::Entry(key),
                None => match self.wal.read(at)?.body {
                    body @ (RecordBody::Discard { .. } | RecordBody::Floor { .. } | RecordBody::Promise { .. }) => {
                        let is_needed =
                            if is_full_discard(&body) { !*drops_discards } else { is_in_force(&self.table, &body) };
                        if !is_needed {
                            records.dropped_controls.push((at, body));
                            continue;
                        }
                        // A later discard may limit this floor or promise, so the discards stay from here on.
                        if is_floor(&body) {
                            *drops_discards = false;
                        }
                        MovedRecord::Control(Box::new(body))
                    }
                    body if self.latest(body.kind()) == Some(at) => MovedRecord::Control(Box::new(body)),
                    // A newer record has superseded it during the merge.
                    _ => continue,
                },
            };
            records.copied.push((at, record));
            writer.keep(at)?;
        }
        Ok(false)
    }

    fn finish_compaction(&self, Compaction { mut writer, run, records, .. }: Compaction) -> Result<(), StorageError> {
        // First, so that a full disk fails only the merge. If it refused the records below, the log would stop.
        writer.flush()?;

        // The next session resumes after the newest time in the log. It must not assign a dropped version again.
        let newest = records.newest_dropped.max(self.control().discarded_in(&run));
        self.log_time(newest)?;
        // The records that turned the rest into garbage may be only staged.
        self.wal.sync()?;
        // Damage to those records must not pass for a torn tail. Recovery would cut them off without a word, and a key
        // whose old entry is gone too would count as deleted.
        self.log_noop()?;
        self.wal.sync()?;

        let mut copied = records.copied.into_iter();
        let mut output = None;
        self.wal.finish_compaction(writer, &mut |from, to| {
            output = Some(to.segment);
            // The log reports the records in the order in which they were copied, so this finds the next one.
            match copied.find(|(at, _)| *at == from) {
                Some((_, MovedRecord::Entry(key))) => self.table.lock(key.token()).relocate(&key, from, to),
                Some((_, MovedRecord::Control(body))) => self.control().relocate(from, to, &body),
                None => debug_assert!(false, "the log moved a record at {from} that was not kept"),
            }
        })?;

        for (at, key) in records.dropped_entries {
            let mut shard = self.table.lock(key.token());
            // The key may have been written again during the merge. That entry must stay.
            if shard.get(&key).is_some_and(|slot| slot.at == at) {
                shard.remove(&key);
                self.cache().remove(&key);
            }
        }

        let mut control = self.control();
        control.finish_compaction(&run, output, newest);
        for (at, body) in &records.dropped_controls {
            control.uncount(*at, body);
        }
        Ok(())
    }
}

/// Returns `true` if a floor, a promise or a clearing is still the highest anywhere in its range.
pub(super) fn is_in_force(table: &Table, body: &RecordBody) -> bool {
    match *body {
        RecordBody::Discard { ref ranges, upto } => {
            let mut parts = ranges.iter().flat_map(|range| table.lock_parts(*range));
            parts.any(|(shard, part)| shard.cleared.pieces(part).any(|(_, cleared)| cleared == upto))
        }
        RecordBody::Floor { range, version } => table.any_piece(range, |_, piece| piece.floor == version),
        RecordBody::Promise { range, version } => {
            table.any_piece(range, |_, piece| piece.promised == version && piece.floor < version)
        }
        _ => true,
    }
}

/// Looking at this many keys of the table takes as long as copying one record.
const KEYS_PER_RECORD: usize = 10;
/// A step also ends after this many bytes: about what a disk reads and writes in ten milliseconds.
const STEP_BYTES: u32 = 1 << 20;
/// The number of searches for a run while the open segment fills up.
const SEARCHES: u64 = 16;
/// Another search is due when the live bytes have lost one part in so many.
const SHRINK_PARTS: u64 = 8;
/// The table is *cluttered* if it has more than one droppable entry for every so many others,
const CLUTTER_PARTS: u64 = 8;
/// plus one for every so many bytes of a segment: a thousand for segments of 64 MiB.
const CLUTTER_ROOM: u64 = 64 << 10;
