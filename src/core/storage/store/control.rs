//! Control records: every WAL record that is not a write to a key.
//!
//! There are two groups:
//!
//! - Node state, where only the newest record of each kind counts: the topology, the clock, the
//!   recovering flag, the boot id, the *ballot* (election state) and the gossip incarnation.
//! - Changes to token ranges, where many records count at once: *discards*, which drop the entries
//!   of ranges, and [floors and promises](super#floors-and-promises).
//!
//! They are appended under the [`ControlRecords`] lock. That struct also tracks their locations and
//! sizes, from which [compaction] learns what to keep and what it can reclaim.
//! Maps "by segment" are keyed by [`Location::segment`].

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::*;
use crate::storage::record::{KIND_BALLOT, KIND_INCARNATION};
use crate::storage::table::{Usage, UsageBySegment};

/// The node's state, from the newest control record of each kind. See [`RecordBody`] for the
/// meaning of the values.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LatestRecords {
    /// The location of the newest record, by [`RecordBody::kind`].
    pub locations: BTreeMap<u8, Location>,
    pub time: Time,
    pub lost: LostData,
    pub boot: Option<u128>,
    pub incarnation: u64,
    pub is_ballot_lost: bool,
}

/// The control records of one WAL. A record is *live* until a newer one supersedes it or a
/// compaction drops it.
#[derive(Debug, Default)]
pub struct ControlRecords {
    pub latest: LatestRecords,
    /// The locations of the live records.
    live: BTreeSet<Location>,
    /// The bytes of the live records. Discards of whole ranges count as droppable, and all other
    /// records as kept.
    usage: UsageBySegment,
    /// The bytes of superseded records, by segment.
    superseded: BTreeMap<u32, u64>,
    /// The newest timestamp of a discarded entry, by segment. A compaction logs it before dropping
    /// the entries, because the clock must resume after it at the next start.
    discarded: BTreeMap<u32, Time>,
    /// The number of live floors and promises.
    pub floors: u64,
    /// The live floors and promises that [`ControlRecords::find_outdated`] has not found outdated.
    floors_in_force: BTreeMap<Location, RecordBody>,
    /// The bytes of outdated floors and promises, by segment. They count in `usage`, but compaction
    /// will drop them.
    pub outdated: BTreeMap<u32, u64>,
    /// The end of the newest record. A duplicate request logs nothing, but the original's record
    /// may still be staged, so its reply waits until this position is committed.
    pub position: WalPosition,
    /// The number of discards, floors and promises so far. Each may have made records obsolete, so
    /// compaction looks for work again when this number grows.
    pub changes: u64,
}

impl ControlRecords {
    /// Registers a control record that was appended or replayed.
    pub fn add(&mut self, at: Location, body: &RecordBody) {
        self.position = at.into();
        self.add_live(at, body);
        match body {
            RecordBody::Discard { .. } | RecordBody::Floor { .. } | RecordBody::Promise { .. } => {
                // These apply to ranges, so a newer one of the same kind does not simply supersede
                // them.
                self.changes += 1;
                return;
            }
            RecordBody::Clock { time } => self.latest.time = *time,
            RecordBody::Recovering { lost } => self.latest.lost = *lost,
            RecordBody::Boot { boot } => self.latest.boot = *boot,
            RecordBody::Ballot { encoded } => self.latest.is_ballot_lost = encoded.is_empty(),
            RecordBody::Incarnation { incarnation } => self.latest.incarnation = *incarnation,
            RecordBody::Topology { .. } | RecordBody::Version { .. } => {}
        }

        if let Some(old) = self.latest.locations.insert(body.kind(), at) {
            self.remove_live(old, body);
            add_bytes(&mut self.superseded, old);
        }
    }

    /// Registers that a compaction has moved a record.
    pub fn relocate(&mut self, from: Location, to: Location, body: &RecordBody) {
        match self.latest.locations.get_mut(&body.kind()) {
            Some(latest) if *latest != from => {
                // A newer record has superseded it during the compaction.
                add_bytes(&mut self.superseded, to);
                return;
            }
            Some(latest) => *latest = to,
            None => {}
        }
        self.remove_live(from, body);
        self.add_live(to, body);
    }

    /// Returns the kept and droppable bytes of live records, by segment.
    pub fn usage(&self) -> BTreeMap<u32, Usage> {
        let mut by_segment: BTreeMap<u32, Usage> = self.usage.0.iter().copied().collect();
        // A discard may reset part of an earlier floor or promise, so compaction keeps it with that
        // record. While there is any floor or promise, count no discard as droppable.
        if self.floors > 0 {
            for usage in by_segment.values_mut() {
                *usage = Usage { kept: usage.bytes(), droppable: 0 };
            }
        }
        by_segment
    }

    /// Counts the floors and promises that are no longer in force as `outdated`. A higher one may
    /// have replaced them, or a discard may have reset them.
    pub fn find_outdated(&mut self, is_in_force: impl Fn(&RecordBody) -> bool) {
        for (at, _) in self.floors_in_force.extract_if(.., |_, body| !is_in_force(body)) {
            add_bytes(&mut self.outdated, at);
        }
    }

    /// Returns the bytes of a segment's *hidden* entries, which a later record has replaced or
    /// discarded. They are what remains besides control records and the table's live `entries`.
    pub fn hidden_bytes(&self, info: &SegmentInfo, entries: &BTreeMap<u32, Usage>) -> u64 {
        let live_controls = self.usage.get(info.segment).bytes();
        let controls = live_controls + segment_total(&self.superseded, info);
        let live_entries = segment_total(entries, info).bytes();
        // The table and the control records count staged records too, which the segment's length
        // does not include.
        u64::from(info.bytes).saturating_sub(HEADER_BYTES as u64 + live_entries + controls)
    }

    /// Returns the locations of the live records in these segments, in WAL order.
    pub fn live_in(&self, segments: &RangeInclusive<u32>) -> impl Iterator<Item = Location> {
        let start = Location { segment: *segments.start(), offset: 0, length: 0 };
        self.live.range(start..).take_while(|at| at.segment <= *segments.end()).copied()
    }

    /// Records that an entry in `segment` with this `time` was discarded.
    pub fn add_discarded(&mut self, segment: u32, time: Time) {
        let newest = self.discarded.entry(segment).or_insert(time);
        *newest = time.max(*newest);
    }

    /// Returns the newest time of a discarded entry whose record is in these segments.
    pub fn discarded_in(&self, segments: &RangeInclusive<u32>) -> Time {
        self.discarded.range(segments.clone()).map(|(_, newest)| *newest).max().unwrap_or_default()
    }

    /// Records that these segments were compacted into `output`, which is `None` if no record was
    /// kept.
    ///
    /// The compaction has logged `logged_time`, the newest timestamp among the entries it dropped.
    /// If a newer entry was discarded after that, its record was copied, so `output` inherits its
    /// timestamp.
    pub fn finish_compaction(
        &mut self,
        segments: &RangeInclusive<u32>,
        output: Option<u32>,
        logged_time: Time,
    ) {
        let newest = self.discarded_in(segments);
        self.discarded.retain(|segment, _| !segments.contains(segment));
        self.outdated.retain(|segment, _| !segments.contains(segment));
        // `output` may be one of `segments`. Keep the bytes that `relocate` has counted for it.
        self.superseded
            .retain(|segment, _| Some(*segment) == output || !segments.contains(segment));
        if let Some(output) = output
            && newest > logged_time
        {
            self.add_discarded(output, newest);
        }
    }

    /// Registers that a record is live.
    fn add_live(&mut self, at: Location, body: &RecordBody) {
        self.live.insert(at);
        if is_floor(body) {
            self.floors += 1;
            self.floors_in_force.insert(at, body.clone());
        }
        self.usage.count(at, is_full_discard(body), u64::wrapping_add);
    }

    /// Registers that a record is no longer live.
    pub fn remove_live(&mut self, at: Location, body: &RecordBody) {
        self.live.remove(&at);
        self.floors_in_force.remove(&at);
        if is_floor(body) {
            self.floors -= 1;
        }
        self.usage.count(at, is_full_discard(body), u64::wrapping_sub);
    }
}

/// Returns `true` for a record that applies to token ranges: a discard, a floor or a promise.
pub fn has_range(body: &RecordBody) -> bool {
    matches!(body, RecordBody::Discard { .. }) || is_floor(body)
}

/// Returns `true` for a floor or a promise.
pub fn is_floor(body: &RecordBody) -> bool {
    matches!(body, RecordBody::Floor { .. } | RecordBody::Promise { .. })
}

/// Returns `true` for a discard of whole ranges, as opposed to a clear up to some version.
pub fn is_full_discard(body: &RecordBody) -> bool {
    matches!(body, RecordBody::Discard { upto: Version::MAX, .. })
}

/// Adds the length of the record at `at` to the sum of its segment.
pub fn add_bytes(sums: &mut BTreeMap<u32, u64>, at: Location) {
    *sums.entry(at.segment).or_default() += u64::from(at.length);
}

/// Returns a segment's entry in `sums`, or zero.
pub fn segment_total<T: Copy + Default>(sums: &BTreeMap<u32, T>, info: &SegmentInfo) -> T {
    sums.get(&info.segment).copied().unwrap_or_default()
}

impl Store {
    /// Logs the node's recovering flag if it has changed. Fsync before replying.
    pub fn set_recovering(&self, recovering: bool) -> StoreResult<WalPosition> {
        let lost = if recovering { LostData::Unsynced } else { LostData::Nothing };
        let is_change = |latest: &LatestRecords| {
            let was_recovering = latest.lost != LostData::Nothing;
            was_recovering != recovering
        };
        Ok(self.log_if(RecordBody::Recovering { lost }, is_change)?)
    }

    /// Logs that the node is recovering because it has lost synced records. Fsync before replying.
    pub(crate) fn set_rolled_back(&self) -> StoreResult<WalPosition> {
        let lost = LostData::Synced;
        Ok(self.log_if(RecordBody::Recovering { lost }, |latest| latest.lost != lost)?)
    }

    /// Returns `true` if the node is recovering from a power loss, and from nothing worse.
    pub(crate) fn has_lost_only_unsynced(&self) -> bool {
        // A stopped WAL may have failed to record a worse loss.
        self.failure().is_none() && self.control().latest.lost == LostData::Unsynced
    }

    /// Returns the id of the machine boot during which the node last acknowledged unsynced writes,
    /// or `None` if no such write is at risk. A reboot since then may have lost those writes.
    pub fn boot(&self) -> Option<u128> {
        self.control().latest.boot
    }

    /// Logs that unsynced writes are acknowledged during `boot` (never 0). `None` logs that the WAL
    /// has all of them.
    ///
    /// Fsync before the next acknowledgement.
    pub fn log_boot(&self, boot: Option<u128>) -> StoreResult<WalPosition> {
        Ok(self.log_if(RecordBody::Boot { boot }, |latest| latest.boot != boot)?)
    }

    /// Reads the last ballot from the WAL. Returns `None` before the first.
    pub(crate) fn ballot(&self) -> Result<Option<Vec<u8>>, StorageError> {
        // The lock keeps a compaction from moving the record.
        let control = self.control();
        let Some(&at) = control.latest.locations.get(&KIND_BALLOT) else { return Ok(None) };
        match self.wal.read(at)?.body {
            RecordBody::Ballot { encoded } => Ok(Some(encoded)),
            // The checksum passed, so this is a bug, not corruption.
            _ => panic!("the ballot should be at {at}, but the log has another record there"),
        }
    }

    /// Like [`Store::ballot`], but returns `None` while the ballot is only staged. For the
    /// simulator's checkers, which must not cause writes.
    pub fn written_ballot(&self) -> Result<Option<Vec<u8>>, StorageError> {
        // Reading a staged record would write it first.
        let is_staged = self.latest(KIND_BALLOT).is_some_and(|at| self.wal.is_staged(at));
        if is_staged { Ok(None) } else { self.ballot() }
    }

    /// Returns the file of the last ballot, and the offset at which the record ends. For checkers.
    pub fn ballot_end(&self) -> Option<(Arc<str>, u64)> {
        self.end_of(KIND_BALLOT)
    }

    /// Like [`Store::ballot_end`], for the last incarnation.
    pub fn incarnation_end(&self) -> Option<(Arc<str>, u64)> {
        self.end_of(KIND_INCARNATION)
    }

    /// Like [`Store::ballot_end`], for the entry of `key`.
    pub fn entry_end(&self, key: &Key) -> Option<(Arc<str>, u64)> {
        let at = self.table.lock(key.token()).current(key)?.at;
        self.record_end(at)
    }

    /// Like [`Store::ballot_end`], for the whole WAL; `None` unless all of it is written.
    pub fn written_end(&self) -> Option<(Arc<str>, u64)> {
        self.wal.written_end()
    }

    /// Returns `true` if the last ballot is empty: the node has lost its votes.
    pub(crate) fn is_ballot_lost(&self) -> bool {
        self.control().latest.is_ballot_lost
    }

    /// Logs the node's election state. An empty `ballot` means that the state was lost.
    ///
    /// Fsync, under every policy, before any response that depends on it.
    pub fn log_ballot(&self, ballot: &[u8]) -> StoreResult<WalPosition> {
        let record = RecordBody::Ballot { encoded: ballot.to_vec() };
        let mut control = self.control();
        self.append(&mut control, self.epoch(), record)?;
        Ok(control.position)
    }

    /// Returns the highest logged incarnation, or 0 before the first.
    pub fn incarnation(&self) -> u64 {
        self.control().latest.incarnation
    }

    /// Logs the node's incarnation, if it is higher than the last. Fsync, under every policy,
    /// before announcing it.
    pub fn log_incarnation(&self, incarnation: u64) -> StoreResult<WalPosition> {
        let record = RecordBody::Incarnation { incarnation };
        Ok(self.log_if(record, |latest| latest.incarnation < incarnation)?)
    }

    /// Logs the time, if it is later than the last.
    pub fn log_clock(&self, time: Time) -> StoreResult<WalPosition> {
        Ok(self.log_time(time)?)
    }

    /// Logs a clock record at shutdown, even if the clock has not advanced or was set back.
    ///
    /// Fsync before and after. The record then proves that all earlier records were fsynced, so
    /// recovery can distinguish their corruption from a torn write.
    pub fn log_close(&self, time: Time) -> StoreResult<()> {
        let mut control = self.control();
        let record = RecordBody::Clock { time: time.max(control.latest.time) };
        Ok(self.append(&mut control, self.epoch(), record)?)
    }

    pub(super) fn log_time(&self, time: Time) -> Result<WalPosition, StorageError> {
        self.log_if(RecordBody::Clock { time }, |latest| latest.time < time)
    }

    /// Appends a record that changes no state. Its `synced` field still records how far the WAL is
    /// fsynced.
    pub(super) fn log_noop(&self) -> Result<(), StorageError> {
        let mut control = self.control();
        let record = RecordBody::Clock { time: control.latest.time };
        self.append(&mut control, self.epoch(), record)
    }

    pub(super) fn control(&self) -> MutexGuard<'_, ControlRecords> {
        lock(&self.control)
    }

    /// Appends a control record.
    pub(super) fn append(
        &self,
        control: &mut ControlRecords,
        epoch: Epoch,
        body: RecordBody,
    ) -> Result<(), StorageError> {
        let at = self.wal.append(epoch, &body)?;
        control.add(at, &body);
        Ok(())
    }

    /// Appends `body` if it `is_new`. Either way, returns the position to commit.
    fn log_if(
        &self,
        body: RecordBody,
        is_new: impl Fn(&LatestRecords) -> bool,
    ) -> Result<WalPosition, StorageError> {
        let mut control = self.control();
        if is_new(&control.latest) {
            self.append(&mut control, self.epoch(), body)?;
        }
        Ok(control.position)
    }

    /// Returns the location of the newest record of a kind.
    pub(super) fn latest(&self, kind: u8) -> Option<Location> {
        self.control().latest.locations.get(&kind).copied()
    }

    fn end_of(&self, kind: u8) -> Option<(Arc<str>, u64)> {
        self.record_end(self.latest(kind)?)
    }

    fn record_end(&self, at: Location) -> Option<(Arc<str>, u64)> {
        Some((self.wal.file_of(at)?, u64::from(at.offset) + u64::from(at.length)))
    }
}
