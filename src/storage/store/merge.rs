//! Merging: rewriting adjacent closed segments without what no longer counts (Bitcask, Sheehy and Smith 2010).
//!
//! A merge takes the run of segments that gives back the most, if at least half of it is garbage and the rest fits
//! one segment; [`runs`] chooses it. The youngest closed segment is mostly left alone: what lives there
//! was written last, in many loads is overwritten soonest, and would be copied only to die (Rosenblum and Ousterhout,
//! "The Design and Implementation of a Log-Structured File System", 1992). Of a run it asks the table what lives
//! there, and copies that, a bounded number of records a step; the rest is not read. Then the log puts the copy in the
//! place of the run. The run's records keep their order and their place among the segments, so a replay meets them as
//! before, without those left out. What may be left out is what a replay does not miss:
//!
//! - **A version** that the table does not mean. A later record replaced or discarded it, and that one is in the log:
//!   it is synced before the run is removed (else a power loss could take both the old version and the new).
//! - **A droppable version**, that is a tombstone, or a value that has expired, at or below its floor; but only when no
//!   older segment has a version that the table does not mean. An older value of its key would be one: it is then in the
//!   run, and left out too. Otherwise the next replay could bring it back.
//! - **A discard**, but only from the oldest segment on: all it can act upon is in the run, before it. The versions
//!   among that are left out, as the table does not mean them. A floor before it may have to be kept (when another
//!   part of its range still has it), and would then reach too far: so after a floor that is kept, discards are too.
//!   The same goes for a promise.
//! - **A floor, a promise, or a clearing**, that at no token of its range is the highest still in force. Where it was
//!   raised over, a replay takes the higher one, whatever the order; where it was discarded, the discard is later. A floor
//!   is as good as a promise.
//! - **A topology, clock, recovering, boot, ballot or incarnation record** but the newest of its kind.
//!
//! The table is asked shard by shard, and whatever changes afterwards only makes more garbage: nothing is ever written into
//! a run. A record that was kept moves in the table when the copy can be read, if the table still means it; until
//! then, and if the merge fails, everything is where it was.
//!
//! Caveats: the keys of a run's live records are held in memory while it is merged, some 40 bytes each. Each merge walks the
//! whole table, a bounded number of keys a step, with a shard locked meanwhile. What is droppable stays in the table until
//! its merge.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::super::log::{MergeWriter, SegmentInfo};
use super::super::table::{Shard, Usage};
use super::control::is_floor;
use super::runs::{HEADER, MergeChoice, SegmentUsage, choose};
use super::*;
use crate::sync::TryLockError;

/// The merge under way, and when to look for the next.
#[derive(Debug)]
pub(super) struct MergeState {
    pub(super) running: Option<Merge>,
    /// What a segment has room for.
    room: u64,
    /// How the log was when no run was worth merging, or when merging one failed.
    looked: Option<LogState>,
}

impl MergeState {
    pub(super) fn new(segment_bytes: u32) -> MergeState {
        MergeState { running: None, room: u64::from(segment_bytes).saturating_sub(HEADER), looked: None }
    }
}

/// As long as this stays, so does what is worth merging, nearly: the segments, changes that made garbage, and how many
/// small steps the open segment has grown.
type LogState = (Vec<u32>, u64, u64);

/// A run of segments being rewritten.
#[derive(Debug)]
pub(super) struct Merge {
    writer: MergeWriter,
    /// The first of them, and the last.
    run: RangeInclusive<u32>,
    /// Whether nothing in the log is older than the run.
    oldest: bool,
    /// Whether what is droppable goes.
    drops: bool,
    /// How many of the table's shards were asked.
    asked: usize,
    /// The records that may count and are not copied yet, once all were asked in the log's order from the end on.
    left: Vec<(Location, Left)>,
    /// Whether a floor or a promise was kept.
    floor_kept: bool,
    /// Where the kept records were, in log order.
    kept: Vec<(Location, MovedRecord)>,
    /// Droppable versions left out: the table forgets them when the run is gone.
    dropped: Vec<(Location, Key)>,
    /// Discards, floors and promises left out.
    controls: Vec<(Location, Body)>,
    /// The newest time of these versions.
    newest: Time,
}

/// What a record is that is not copied yet.
#[derive(Debug)]
enum Left {
    /// The version of this key.
    Version(Key),
    /// A control record.
    Control,
}

/// What has to be told when a record moves.
#[derive(Debug)]
enum MovedRecord {
    /// The table, where the version of this key is.
    Version(Key),
    /// The control records.
    Control(Box<Body>),
}

impl Store {
    /// Sets how many records one step of a merge copies.
    pub fn set_merge_step(&mut self, records: usize) {
        self.merge_records = records;
    }

    /// Has the next record begin a new segment, however small the open one is.
    pub fn close_segment(&self) {
        self.log.close_segment();
    }

    /// A bounded part of a merge: looks for one, asks the table, copies, or finishes. Nothing if another thread is at it.
    pub(super) fn merge_step(&self, now: Time) -> Result<(), StorageError> {
        let mut merging = match self.merging.try_lock() {
            Ok(merging) => merging,
            Err(TryLockError::WouldBlock) => return Ok(()),
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
        };
        if merging.running.is_none() && !planted!(L21) {
            merging.running = self.start_merge(&mut merging, now)?;
        }
        // Taken out, so that an error leaves no merge behind; the log forgets its copy.
        let Some(mut merge) = merging.running.take() else {
            return Ok(());
        };
        if merge.asked < self.table.shards() {
            self.ask(&mut merge);
        } else if self.copy(&mut merge)? {
            return self.finish_merge(merge);
        }
        merging.running = Some(merge);
        Ok(())
    }

    fn start_merge(&self, merging: &mut MergeState, now: Time) -> Result<Option<Merge>, StorageError> {
        let Some(contents) = self.contents(merging) else { return Ok(None) };
        let (run, is_clean_before) = match choose(&contents, merging.room, self.is_cluttered(merging.room)) {
            MergeChoice::Merge { run, is_clean_before } => (run, is_clean_before),
            MergeChoice::Close => {
                // The next record begins another segment: this one, unless somebody is faster.
                self.log.close_segment();
                self.note_time(now)?;
                self.log.write()?;
                return Ok(None);
            }
            MergeChoice::Wait => return Ok(None),
        };
        let (Some(first), Some(last)) = (run.first(), run.last()) else { return Ok(None) };
        Ok(Some(Merge {
            writer: self.log.start_merge(&run)?,
            run: *first..=*last,
            oldest: Some(*first) == contents.first().map(|oldest| oldest.segment),
            drops: is_clean_before,
            asked: 0,
            left: Vec::new(),
            floor_kept: false,
            kept: Vec::new(),
            dropped: Vec::new(),
            controls: Vec::new(),
            newest: Time(0),
        }))
    }

    /// What each segment holds, oldest first; nothing when that was looked at before.
    fn contents(&self, merging: &mut MergeState) -> Option<Vec<SegmentUsage>> {
        let segments = self.log.segments();
        let grown = segments.last().map_or(0, |open| u64::from(open.bytes) / (merging.room / LOOKS).max(1));
        let state = (segments.iter().map(|segment| segment.segment).collect(), self.control().changes, grown);
        if merging.looked.as_ref() == Some(&state) {
            return None;
        }
        let has_changed = merging.looked.as_ref().is_none_or(|(_, changes, _)| *changes != state.1);
        merging.looked = Some(state);
        let versions = self.table.usage();
        let mut control = self.control();
        if has_changed {
            control.find_outdated(|body| self.is_in_force(body));
        }
        let controls: BTreeMap<u32, Usage> = control.usage().collect();
        let content = |info: &SegmentInfo| {
            let versions = versions.get(&info.segment).copied().unwrap_or_default();
            let controls = controls.get(&info.segment).copied().unwrap_or_default();
            SegmentUsage {
                segment: info.segment,
                closed: info.closed,
                payload: payload(info),
                kept: versions.kept + controls.kept.saturating_sub(control.outdated_in(info.segment)),
                droppable: versions.droppable,
                discards: controls.droppable,
                hidden: hidden_in(info, versions, &control),
            }
        };
        Some(segments.iter().map(content).collect())
    }

    /// Whether the table holds too much that is droppable, beside what lives and what a segment has room for.
    fn is_cluttered(&self, room: u64) -> bool {
        let (droppable, lasting) = self.table.droppable();
        droppable > lasting / CLUTTER_PARTS + room / CLUTTER_ROOM
    }

    /// Asks the next shards what lives in the run; at the end of them the records that may count are in order.
    fn ask(&self, merge: &mut Merge) {
        let Merge { run, drops, asked, left, dropped, newest, .. } = merge;
        let mut keys = 0;
        while keys < KEYS_PER_RECORD * self.merge_records && *asked < self.table.shards() {
            let shard = self.table.lock_shard(*asked);
            for (key, slot) in shard.recorded_in(run) {
                if shard.is_droppable(key, &slot) && (*drops || planted!(B10)) {
                    *newest = slot.version.time.max(*newest);
                    dropped.push((slot.at, key.clone()));
                } else {
                    left.push((slot.at, Left::Version(key.clone())));
                }
            }
            keys += shard.len();
            *asked += 1;
        }
        if *asked == self.table.shards() {
            left.extend(self.control().places_in(run).map(|at| (at, Left::Control)));
            left.sort_unstable_by_key(|(at, _)| Reverse(*at));
        }
    }

    /// Copies the next records that count. True at the end of the run.
    fn copy(&self, merge: &mut Merge) -> Result<bool, StorageError> {
        let (mut records, mut bytes) = (0, 0);
        while records < self.merge_records && bytes < STEP_BYTES {
            let Some((at, record)) = merge.left.pop() else { return Ok(true) };
            (records, bytes) = (records + 1, bytes + at.length);
            match record {
                Left::Version(key) => merge.kept.push((at, MovedRecord::Version(key))),
                Left::Control => {
                    let body = self.log.read(at)?.body;
                    if !self.counts(merge, at, &body) {
                        // Any other was uncounted when a newer one came.
                        if matches!(body, Body::Discard { .. }) || is_floor(&body) {
                            merge.controls.push((at, body));
                        }
                        continue;
                    }
                    merge.floor_kept |= is_floor(&body);
                    merge.kept.push((at, MovedRecord::Control(Box::new(body))));
                }
            }
            merge.writer.keep(at)?;
        }
        Ok(false)
    }

    /// Whether a replay would miss the control record. See the module's page.
    fn counts(&self, merge: &Merge, at: Location, body: &Body) -> bool {
        match body {
            Body::Discard { upto: Version::MAX, .. } => !merge.oldest || merge.floor_kept,
            Body::Discard { .. } | Body::Floor { .. } | Body::Promise { .. } => self.is_in_force(body),
            Body::Topology { .. } => self.control().topology == Some(at),
            Body::Clock { .. } => self.control().clock.is_some_and(|(newest, _)| newest == at),
            Body::Recovering { .. } => self.control().recovering.is_some_and(|(newest, _)| newest == at),
            Body::Boot { .. } => self.control().boot.is_some_and(|(newest, _)| newest == at),
            Body::Ballot { .. } => self.control().ballot == Some(at),
            Body::Incarnation { .. } => self.control().incarnation.is_some_and(|(newest, _)| newest == at),
            Body::Version { .. } => false,
        }
    }

    /// Returns whether a floor, a promise or a clearing is still the highest anywhere in its range.
    fn is_in_force(&self, body: &Body) -> bool {
        match body {
            Body::Discard { ranges, upto } => self.any_piece(ranges, |shard, part| shard.cleared(part), *upto),
            Body::Floor { range, version } => self.any_piece(&[*range], |shard, part| shard.floors(part), *version),
            Body::Promise { range, version } => self.any_piece(&[*range], |shard, part| shard.promises(part), *version),
            _ => true,
        }
    }

    /// Whether the floors that `of` gives are exactly `floor` anywhere in `ranges`.
    fn any_piece(
        &self,
        ranges: &[TokenRange],
        of: impl Fn(&Shard, TokenRange) -> Vec<(TokenRange, Version)>,
        floor: Version,
    ) -> bool {
        let mut parts = ranges.iter().flat_map(|range| self.table.parts(*range));
        parts.any(|(index, part)| of(&self.table.lock_shard(index), part).iter().any(|(_, held)| *held == floor))
    }

    fn finish_merge(&self, merge: Merge) -> Result<(), StorageError> {
        let Merge { writer, run, kept, dropped, controls, newest, .. } = merge;
        // A new session resumes after the newest version in the log. It must not give one again that was left out.
        let discarded = self.control().discarded_in(&run);
        let noted = newest.max(discarded);
        self.note_time(noted)?;
        // What made garbage of the rest may be staged only.
        self.log.sync()?;
        let (mut kept, mut output) = (kept.into_iter(), None);
        self.log.finish_merge(writer, &mut |from, to| {
            output = Some(to.segment);
            if let Some((_, MovedRecord::Version(later))) = kept.as_slice().get(LOOKAHEAD) {
                self.table.prefetch(later.token());
            }
            match kept.find(|(at, _)| *at == from) {
                Some((_, MovedRecord::Version(key))) => self.table.lock(key.token()).relocate(&key, from, to),
                Some((_, MovedRecord::Control(body))) => self.control().relocate(from, to, &body),
                None => debug_assert!(false, "the log moved a record at {from} that was not kept"),
            }
        })?;
        for (at, key) in dropped {
            let mut shard = self.table.lock(key.token());
            if let Some(slot) = shard.get(&key).filter(|slot| slot.at == at) {
                shard.remove(&key);
                self.cache.remove(&key, slot.version, slot.cached);
            }
        }
        let mut control = self.control();
        control.note_merged(&run, output, noted);
        controls.iter().for_each(|(at, body)| control.left_out(*at, body));
        Ok(())
    }
}

fn payload(segment: &SegmentInfo) -> u64 {
    u64::from(segment.bytes).saturating_sub(HEADER)
}

/// Bytes of versions that the table, which uses so much of the segment, does not mean.
pub(super) fn hidden_in(segment: &SegmentInfo, used: Usage, control: &ControlRecords) -> u64 {
    payload(segment).saturating_sub(used.kept + used.droppable + control.bytes_in(segment.segment))
}

/// Looking at so many keys of the table takes as long as copying one record.
const KEYS_PER_RECORD: usize = 10;
/// A step ends after this many bytes, too: about what a disk reads and writes in ten milliseconds.
const STEP_BYTES: u32 = 1 << 20;
/// So far ahead of a record that moves its key is looked up: what that waits for is fetched meanwhile.
const LOOKAHEAD: usize = 32;
/// The log is looked at again when the open segment has grown by this part of a segment.
const LOOKS: u64 = 16;
/// Too much is droppable when it is more than this part of the versions that live,
const CLUTTER_PARTS: u64 = 8;
/// and one more for each so many bytes of a segment: a thousand where it has 64 MiB.
const CLUTTER_ROOM: u64 = 64 << 10;
