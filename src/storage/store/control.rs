//! What is known of the log's control records, and what the store notes for the next start.
//!
//! They come one at a time, behind the lock of [`ControlRecords`], which also remembers where they are: a merge keeps those that
//! still count.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::super::table::Usage;
use super::*;
use crate::sync::{MutexGuard, PoisonError};

/// What is known of the log's control records: all but versions.
#[derive(Debug)]
pub(super) struct ControlRecords {
    /// The newest topology.
    pub(super) topology: Option<Location>,
    /// The newest clock record, and what it says: only a later time is noted.
    pub(super) clock: Option<(Location, Time)>,
    /// The newest record of whether the node is recovering, and what it says.
    pub(super) recovering: Option<(Location, bool)>,
    /// The newest record of the boot, and what it says.
    pub(super) boot: Option<(Location, Option<u128>)>,
    /// The newest ballot.
    pub(super) ballot: Option<Location>,
    /// Whether it is one without content.
    is_ballot_forgotten: bool,
    /// The newest incarnation record, and what it says: only a higher one is noted.
    pub(super) incarnation: Option<(Location, u64)>,
    /// Bytes of control records that count, by segment. Those of discards, floors and promises all do until a merge drops
    /// them; discards of everything are the droppable ones.
    usage: BTreeMap<u32, Usage>,
    /// Bytes of control records that no longer count, by segment.
    stale: BTreeMap<u32, u64>,
    /// Where those that count are.
    places: BTreeSet<Location>,
    /// The newest time of a version that was discarded, by the segment that its record is in. It may be nowhere else.
    discarded: BTreeMap<u32, Time>,
    /// Records of floors and promises in the log.
    floors: u64,
    /// Those of them that were still in force at the last look.
    floors_in_force: BTreeMap<Location, Body>,
    /// Bytes of the others, by segment. They are part of `usage`, but a merge will leave them out.
    outdated: BTreeMap<u32, u64>,
    /// The end of the newest control record. Whoever asks for a change that is made already has to wait for its record
    /// nevertheless.
    pub(super) position: LogPosition,
    /// Discards, floors and promises so far: each may have made garbage of records.
    pub(super) changes: u64,
}

impl ControlRecords {
    pub(super) fn new() -> ControlRecords {
        let start = Location { segment: 0, offset: 0, length: 0 };
        ControlRecords {
            topology: None,
            clock: None,
            recovering: None,
            boot: None,
            ballot: None,
            is_ballot_forgotten: false,
            incarnation: None,
            usage: BTreeMap::new(),
            stale: BTreeMap::new(),
            places: BTreeSet::new(),
            discarded: BTreeMap::new(),
            floors: 0,
            floors_in_force: BTreeMap::new(),
            outdated: BTreeMap::new(),
            position: start.into(),
            changes: 0,
        }
    }

    /// Takes note of a control record at `at`.
    pub(super) fn note(&mut self, at: Location, body: &Body) {
        self.position = at.into();
        self.count(at, body);
        let superseded = match body {
            Body::Topology { .. } => self.topology.replace(at),
            Body::Clock { time } => self.clock.replace((at, *time)).map(|(old, _)| old),
            Body::Recovering { recovering } => self.recovering.replace((at, *recovering)).map(|(old, _)| old),
            Body::Boot { boot } => self.boot.replace((at, *boot)).map(|(old, _)| old),
            Body::Ballot { encoded } => {
                self.is_ballot_forgotten = encoded.is_empty();
                self.ballot.replace(at)
            }
            Body::Incarnation { incarnation } => self.incarnation.replace((at, *incarnation)).map(|(old, _)| old),
            Body::Discard { .. } | Body::Floor { .. } | Body::Promise { .. } => {
                self.changes += 1;
                None
            }
            Body::Version { .. } => Some(at),
        };
        if let Some(old) = superseded {
            self.uncount(old, body);
            *self.stale.entry(old.segment).or_default() += u64::from(old.length);
        }
    }

    /// Takes note that a merge moved the record of `body`.
    pub(super) fn relocate(&mut self, from: Location, to: Location, body: &Body) {
        let place = match body {
            Body::Topology { .. } => self.topology.as_mut(),
            Body::Clock { .. } => self.clock.as_mut().map(|(at, _)| at),
            Body::Recovering { .. } => self.recovering.as_mut().map(|(at, _)| at),
            Body::Boot { .. } => self.boot.as_mut().map(|(at, _)| at),
            Body::Ballot { .. } => self.ballot.as_mut(),
            Body::Incarnation { .. } => self.incarnation.as_mut().map(|(at, _)| at),
            Body::Discard { .. } | Body::Floor { .. } | Body::Promise { .. } | Body::Version { .. } => None,
        };
        match place {
            Some(place) if *place == from => *place = to,
            // No longer the newest of its kind: not counted any more either.
            Some(_) => {
                *self.stale.entry(to.segment).or_default() += u64::from(to.length);
                return;
            }
            None => {}
        }
        self.uncount(from, body);
        self.count(to, body);
    }

    /// Takes note that a merge left out the record of `body`, a discard, a floor or a promise.
    pub(super) fn left_out(&mut self, at: Location, body: &Body) {
        self.uncount(at, body);
    }

    /// Bytes of control records by segment, as a merge will keep or drop them.
    pub(super) fn usage(&self) -> impl Iterator<Item = (u32, Usage)> {
        // A floor that is kept has the discards behind it kept.
        let certain = |Usage { kept, droppable }| match self.floors {
            0 => Usage { kept, droppable },
            _ => Usage { kept: kept + droppable, droppable: 0 },
        };
        self.usage.iter().map(move |(segment, usage)| (*segment, certain(*usage)))
    }

    /// Finds the floors and promises that are in force no longer.
    pub(super) fn find_outdated(&mut self, is_in_force: impl Fn(&Body) -> bool) {
        for (at, _) in self.floors_in_force.extract_if(.., |_, body| !is_in_force(body)) {
            *self.outdated.entry(at.segment).or_default() += u64::from(at.length);
        }
    }

    /// Returns the bytes of such records in a segment.
    pub(super) fn outdated_in(&self, segment: u32) -> u64 {
        self.outdated.get(&segment).copied().unwrap_or_default()
    }

    /// Bytes of all control records in a segment.
    pub(super) fn bytes_in(&self, segment: u32) -> u64 {
        let counted = self.usage.get(&segment).map_or(0, |usage| usage.kept + usage.droppable);
        counted + self.stale.get(&segment).copied().unwrap_or_default()
    }

    /// Where records that count are in these segments, in the log's order.
    pub(super) fn places_in(&self, segments: &RangeInclusive<u32>) -> impl Iterator<Item = Location> {
        let start = |segment| Location { segment, offset: 0, length: 0 };
        let behind = self.places.range(start(*segments.start())..);
        behind.take_while(|at| at.segment <= *segments.end()).copied()
    }

    /// Takes note of versions that are discarded.
    pub(super) fn note_discarded(&mut self, dropped: &[(Key, Slot)]) {
        for (_, Slot { at, version, .. }) in dropped {
            let newest = self.discarded.entry(at.segment).or_default();
            *newest = version.time.max(*newest);
        }
    }

    /// No version that was discarded has a later time, of those whose records are in these segments.
    pub(super) fn discarded_in(&self, segments: &RangeInclusive<u32>) -> Time {
        self.discarded.range(segments.clone()).map(|(_, newest)| *newest).max().unwrap_or_default()
    }

    /// Takes note that these segments are merged into `output`, if anything of them was kept. Versions that were discarded
    /// before the merge ended are gone, and the log has `noted`, their newest time. A version that was discarded since has
    /// a copy in the output.
    pub(super) fn note_merged(&mut self, segments: &RangeInclusive<u32>, output: Option<u32>, noted: Time) {
        let newest = self.discarded_in(segments);
        self.discarded.retain(|segment, _| !segments.contains(segment));
        self.outdated.retain(|segment, _| !segments.contains(segment));
        self.stale.retain(|segment, _| Some(*segment) == output || !segments.contains(segment));
        if let Some(output) = output.filter(|_| newest > noted) {
            let held = self.discarded.entry(output).or_default();
            *held = newest.max(*held);
        }
    }

    fn count(&mut self, at: Location, body: &Body) {
        self.places.insert(at);
        if is_floor(body) {
            self.floors += 1;
            self.floors_in_force.insert(at, body.clone());
        }
        self.usage.entry(at.segment).or_default().add(weight(at, body));
    }

    fn uncount(&mut self, at: Location, body: &Body) {
        self.places.remove(&at);
        self.floors_in_force.remove(&at);
        self.floors -= u64::from(is_floor(body));
        if let Some(usage) = self.usage.get_mut(&at.segment) {
            usage.subtract(weight(at, body));
            if *usage == Usage::default() {
                self.usage.remove(&at.segment);
            }
        }
    }

    /// Whether the node is recovering, as far as noted.
    pub(super) fn recovering(&self) -> bool {
        self.recovering.is_some_and(|(_, noted)| noted)
    }

    /// The highest incarnation noted; 0 before the first.
    pub(super) fn incarnation(&self) -> u64 {
        self.incarnation.map_or(0, |(_, noted)| noted)
    }

    /// The highest time noted.
    pub(super) fn time(&self) -> Time {
        self.clock.map_or(Time(0), |(_, time)| time)
    }
}

/// Whether a discard behind the record, if that is kept, has to be kept too.
pub(super) fn is_floor(body: &Body) -> bool {
    matches!(body, Body::Floor { .. } | Body::Promise { .. })
}

/// The bytes of a control record.
fn weight(at: Location, body: &Body) -> Usage {
    let bytes = u64::from(at.length);
    match body {
        Body::Discard { upto: Version::MAX, .. } => Usage { kept: 0, droppable: bytes },
        _ => Usage { kept: bytes, droppable: 0 },
    }
}

impl Store {
    /// Notes in the log whether the node is recovering. To be synced before answering.
    pub fn set_recovering(&self, recovering: bool) -> Result<LogPosition, StoreRefusal> {
        let mut control = self.control();
        if control.recovering() == recovering {
            return Ok(control.position);
        }
        Ok(self.note(&mut control, self.epoch(), Body::Recovering { recovering })?)
    }

    /// The boot of the machine in which writes were last acknowledged before they were synced, unless it is known that
    /// none of them was lost.
    pub fn boot(&self) -> Option<u128> {
        self.control().boot.and_then(|(_, boot)| boot)
    }

    /// Notes in the log that writes are acknowledged before they are synced, in this `boot` (not 0); with `None` that
    /// all that were are in the log before this note. To be synced before the next acknowledgement.
    pub fn log_boot(&self, boot: Option<u128>) -> Result<LogPosition, StoreRefusal> {
        let mut control = self.control();
        if control.boot.and_then(|(_, noted)| noted) == boot {
            return Ok(control.position);
        }
        Ok(self.note(&mut control, self.epoch(), Body::Boot { boot })?)
    }

    /// The last ballot noted, read from the log; `None` before the first.
    pub fn ballot(&self) -> Result<Option<Vec<u8>>, StorageError> {
        // Under the lock a merge cannot move the record while it is read.
        let control = self.control();
        let Some(at) = control.ballot else {
            return Ok(None);
        };
        match self.log.read(at)? {
            Record { body: Body::Ballot { encoded }, .. } => Ok(Some(encoded)),
            // The record's checksum is right, so not the disk is at fault but this program.
            _ => panic!("the ballot should be at {at}, but the log has another record there"),
        }
    }

    /// The last ballot noted, if it is the operating system's already; else `None`. For checkers: nothing is written.
    pub fn written_ballot(&self) -> Result<Option<Vec<u8>>, StorageError> {
        let is_staged = self.control().ballot.is_some_and(|at| self.log.is_staged(at));
        if is_staged { Ok(None) } else { self.ballot() }
    }

    /// Where the last ballot noted ends: the file, and the offset behind it there. For checkers.
    pub fn ballot_end(&self) -> Option<(Arc<str>, u64)> {
        let at = self.control().ballot?;
        self.end_of(at)
    }

    /// Where the last incarnation noted ends. For checkers.
    pub fn incarnation_end(&self) -> Option<(Arc<str>, u64)> {
        let (at, _) = self.control().incarnation?;
        self.end_of(at)
    }

    fn end_of(&self, at: Location) -> Option<(Arc<str>, u64)> {
        Some((self.log.file_of(at)?, u64::from(at.offset) + u64::from(at.length)))
    }

    /// Whether the last ballot noted is one without content: what the node promised is lost.
    pub fn is_ballot_lost(&self) -> bool {
        self.control().is_ballot_forgotten
    }

    /// Notes in the log what the node promised in elections, in place of what it noted before. To be synced, under
    /// every policy, before any answer that rests on the promise. Without content it says that the promise is lost.
    pub fn log_ballot(&self, ballot: &[u8]) -> Result<LogPosition, StoreRefusal> {
        let mut control = self.control();
        Ok(self.note(&mut control, self.epoch(), Body::Ballot { encoded: ballot.to_vec() })?)
    }

    /// The highest incarnation noted; 0 before the first.
    pub fn incarnation(&self) -> u64 {
        self.control().incarnation()
    }

    /// Notes in the log which life of the node this is. One that is noted already, or a lower one, is not noted again.
    /// To be synced, under every policy, before it is told to anyone.
    pub fn log_incarnation(&self, incarnation: u64) -> Result<LogPosition, StoreRefusal> {
        let mut control = self.control();
        if incarnation <= control.incarnation() {
            return Ok(control.position);
        }
        Ok(self.note(&mut control, self.epoch(), Body::Incarnation { incarnation })?)
    }

    /// Notes in the log how far time has come. A time that is noted already is not noted again.
    pub fn log_clock(&self, time: Time) -> Result<LogPosition, StoreRefusal> {
        Ok(self.note_time(time)?)
    }

    pub(super) fn note_time(&self, time: Time) -> Result<LogPosition, StorageError> {
        let mut control = self.control();
        if time <= control.time() {
            return Ok(control.position);
        }
        self.note(&mut control, self.epoch(), Body::Clock { time })
    }

    pub(super) fn control(&self) -> MutexGuard<'_, ControlRecords> {
        // Its one invariant, that bytes are counted where records are, a panic can only have left out of date.
        self.control.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs a control record.
    pub(super) fn note(
        &self,
        control: &mut ControlRecords,
        epoch: Epoch,
        body: Body,
    ) -> Result<LogPosition, StorageError> {
        let at = self.log.append(epoch, &body)?;
        control.note(at, &body);
        Ok(at.into())
    }
}
