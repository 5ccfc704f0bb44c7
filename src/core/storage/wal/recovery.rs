//! WAL recovery after a crash or restart.
//!
//! Recovery validates everything before it modifies any file, so a rejected WAL is left untouched.
//! The rules are:
//!
//! - Sequence numbers must be contiguous across segments. A compacted segment covers a range of
//!   them; leftover compaction inputs within that range are removed.
//! - The segment that the `.newest` marker names must exist.
//! - An invalid header is corruption, because a header is fsynced before the file gets its final
//!   name. A file with no trace of a segment is foreign, and is never touched.
//! - An invalid record in a closed segment is corruption, because a segment is fsynced before the
//!   next is created.
//! - A compacted segment without its trailer is corrupt.
//! - An invalid record in the last segment is a *hole*. It is corruption if a later valid record
//!   proves that it was fsynced. Otherwise it is a torn write, and the WAL is truncated there.
//! - Corruption is an error. `--recover prefix` instead sets the rest of the WAL aside, and logs
//!   the data loss.
//! - An I/O error always fails recovery, even with `--recover prefix`. It is never treated as the
//!   end of the WAL.
//!
//! Empty *marker* files hold what the WAL cannot say itself. `.newest` names the newest segment,
//! `UNSYNCED` says that an fsync has failed, and a [`LossMarker`] remembers a data loss until the
//! WAL has a record of it.
//!
//! Recovery fsyncs everything it keeps, so the replayed data is durable. Every step is idempotent,
//! so a crash during recovery is safe. Only a WAL that is just as a clean shutdown has left it
//! needs no fsync.
//!
//! After a failed fsync, Linux keeps the pages cached but never writes them (Rebello et al., "Can
//! Applications Recover from fsync Failures?", 2020), and the process may die before it records the
//! failure. Recovery therefore always rewrites the *unproven* records in place: those that no later
//! record's `synced` field covers. If the pages were evicted in the meantime, those records are
//! gone. That looks like a harmless torn write, so only the `UNSYNCED` marker reveals the loss.

mod prefix;
mod scan;

use std::collections::VecDeque;
use std::io;

use super::files::{LossMarker, WalFiles, mark_newest, marker_name, unsynced_name};
use super::segments::Segment;
use super::{Location, SyncPolicy, Wal, WalIdentity, WalOptions, WrittenEnd, ordinal};
use crate::storage::StorageError;
use crate::storage::disk::{Disk, DiskFile};
use crate::storage::record::{self, LostData, Record, RecordBody, RecordHeader, SegmentHeader};
use crate::types::sync::Arc;
use scan::{WalDamage, WalScan};

/// The outcome of WAL recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalRecovery {
    /// The number of records kept.
    pub records: u64,
    /// The last sequence number.
    pub last_sequence: u64,
    /// The torn write that was truncated, if any.
    pub torn: Option<TornTail>,
    /// The name under which `--recover prefix` saved the corrupt file.
    pub set_aside: Option<String>,
    /// `true` if the newest segment was missing, and `--recover prefix` kept the others.
    pub lacks_end: bool,
    /// Set if the disk was full, in which case the WAL opens stopped (read-only).
    pub failure: Option<StorageError>,
}

/// A torn write that recovery truncated from the end of a WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// The number of bytes truncated.
    pub bytes: u64,
    /// The sequence number of the last intact record.
    pub after: u64,
    /// `true` if the bytes could all belong to one record.
    pub is_one_record: bool,
}

impl WalRecovery {
    /// Returns a notice that tells the user what node `name` lost, or `None` if nothing was lost.
    pub fn note(&self, name: &str) -> Option<String> {
        let kept = format!("{} records kept", self.records);
        let rest = "the node recovers the rest from other replicas, if there are any";
        if let Some(file) = &self.set_aside {
            return Some(format!(
                "the log of {name} was corrupt ({kept}), so the file was moved to {file}; {rest}"
            ));
        }
        if self.lacks_end {
            return Some(format!("the newest log segment of {name} is missing ({kept}); {rest}"));
        }

        let TornTail { bytes, after, is_one_record } = self.torn?;
        let what = if is_one_record { "last record" } else { "end" };
        Some(format!(
            "{name} dropped an incomplete {what} from its log ({bytes} bytes after record \
             {after}; {kept})"
        ))
    }
}

/// Recovers or creates a WAL. Returns its closed segments (oldest first), its end, and a report.
pub(super) fn recover(
    disk: &dyn Disk,
    identity: &WalIdentity,
    options: &WalOptions,
    replay: &mut dyn FnMut(Location, Record),
) -> Result<(Vec<Segment>, WrittenEnd, WalRecovery), StorageError> {
    let directory = &identity.directory;
    let files = prepare_directory(disk, directory, options)?;

    // Replay the valid records.
    let mut past = PastRuns { known_loss: LostData::Nothing, has_acked_unsynced: false };
    let WalScan { mut segments, superseded, unproven, epoch, mut report, damage } =
        WalScan::run(disk, identity, &files.segments, &options.interrupt, &mut |at, record| {
            past.observe(&record);
            replay(at, record);
        })?;

    // Find out what was lost. `Promises` means fsynced records, and ranks above `Writes`, which
    // means only unsynced records.
    report.lacks_end = lacks_end(&files);
    let mut loss = files.loss;
    if let Some(error) = corruption(directory, damage.as_ref(), &report) {
        if !options.recover_prefix {
            return Err(error);
        }
        loss = Some(LossMarker::Promises);
    }
    let has_lost_writes = past.has_lost_writes(&files, &report, options.sync);
    if has_lost_writes {
        loss = loss.max(Some(LossMarker::Writes));
    }

    let tail = match segments.last() {
        Some(last) => Some(read_tail(disk, last, &unproven)?),
        None => None,
    };

    let is_durable = options.closed_at == Some(report.last_sequence)
        && report.torn.is_none()
        && loss.is_none()
        && !files.is_unsynced
        && superseded.is_empty();

    // Validation has passed. No file is modified before this point. Mark any loss first, so that a
    // crash during the later steps cannot hide it.
    remove(disk, &files.temporaries)?;
    if let Some(damage) = &damage {
        report.set_aside = Some(prefix::set_aside(disk, directory, &files, damage)?);
    } else if report.lacks_end {
        Wal::mark_lost(disk, directory)?;
    } else if has_lost_writes && files.loss.is_none() {
        // The torn write is the only evidence of the loss, and we are about to truncate it.
        let name = marker_name(directory, LossMarker::Writes);
        disk.create(&name).map_err(|error| StorageError::creating(&name, &error))?;
    }

    // Make the directory listing durable before acting on it: the crash may have happened between
    // renaming a compacted segment and the directory fsync.
    if !is_durable {
        disk.sync_dir(directory).map_err(|error| StorageError::writing(directory, &error))?;
    }
    remove(disk, &superseded)?;

    // Cut off a torn write, and make the rest durable.
    let last_file = match (segments.last_mut(), tail) {
        (Some(last), _) if is_durable => {
            Some(disk.open(&last.name).map_err(|error| StorageError::writing(&last.name, &error))?)
        }
        (Some(last), Some(tail)) => Some(make_durable(disk, last, &tail, &mut report)?),
        _ => None,
    };
    if loss.is_some()
        && let Some(error) = report.failure.take()
    {
        // The disk is full, so the loss cannot be logged.
        return Err(error);
    }
    if files.is_unsynced && report.failure.is_none() {
        remove(disk, &[unsynced_name(directory)])?;
    }

    // Append to the last segment, or to a new one. A compacted segment takes no appends.
    let (file, segment) = if let Some(file) = last_file
        && let Some(segment) = segments.pop_if(|last| last.header.compacted_upto.is_none())
    {
        (file, segment)
    } else {
        let header = SegmentHeader::after(identity.uid, report.last_sequence, epoch);
        let segment = Segment::new(directory, ordinal(files.segments.len()), header);
        (segment.create(disk, directory)?, segment)
    };
    let mut end = WrittenEnd { segment, file, last_sequence: report.last_sequence };

    match mark_newest(disk, directory, end.segment.header.first_sequence, &files.newest) {
        // A node must be able to start on a full disk. A stale marker is safe; a crash can leave
        // one too.
        Err(StorageError::DiskFull { .. }) if loss.is_none() => {}
        result => result?,
    }

    // Move the loss from its marker into the WAL, which can take records now.
    if let Some(loss) = loss {
        // Make the new `.newest` marker durable first. The old one may name a missing segment,
        // which only the loss marker excuses.
        disk.sync_dir(directory).map_err(|error| StorageError::writing(directory, &error))?;
        prefix::log_loss(&mut end, loss, epoch, replay)?;
        prefix::remove_markers(disk, directory)?;
        report.last_sequence = end.last_sequence;
    }
    Ok((segments, end, report))
}

/// The replayed facts about earlier runs that decide whether a torn write is data loss.
struct PastRuns {
    /// The loss that the WAL has recorded already.
    known_loss: LostData,
    /// `true` if the last run acknowledged writes before it fsynced them.
    has_acked_unsynced: bool,
}

impl PastRuns {
    #[inline]
    fn observe(&mut self, record: &Record) {
        match record.body {
            RecordBody::Recovering { lost } => self.known_loss = lost,
            RecordBody::Boot { boot } => self.has_acked_unsynced = boot.is_some(),
            _ => {}
        }
    }

    /// Returns `true` if a failed fsync may have dropped acknowledged writes, and the WAL records
    /// no loss yet.
    fn has_lost_writes(&self, files: &WalFiles, report: &WalRecovery, sync: SyncPolicy) -> bool {
        // After a failed fsync the page cache can lose data without a reboot, so the boot id would
        // not reveal the loss.
        let is_dropped = files.is_unsynced && report.torn.is_some();
        // The previous run may have used a weaker sync policy than this one.
        let may_be_acked = self.has_acked_unsynced || sync != SyncPolicy::Always;
        // Do not overwrite the record of a worse loss.
        is_dropped && may_be_acked && self.known_loss == LostData::Nothing
    }
}

/// Returns `true` if the segment that the `.newest` marker names is missing. It does not count as
/// missing if an interrupted `--recover prefix` has moved it aside, which leaves a loss marker.
fn lacks_end(files: &WalFiles) -> bool {
    let Some(marked) = files.newest.last() else { return false };
    let is_missing = files.segments.last().is_none_or(|last| last < marked);
    is_missing && files.loss != Some(LossMarker::Promises)
}

/// Returns the error for a WAL that is corrupt or lacks its newest segment.
fn corruption(
    directory: &str,
    damage: Option<&WalDamage>,
    report: &WalRecovery,
) -> Option<StorageError> {
    match damage {
        Some(damage) => Some(damage.error.clone()),
        None if report.lacks_end => Some(StorageError::MissingSegment {
            directory: directory.to_owned(),
            after: report.last_sequence,
        }),
        None => None,
    }
}

/// Creates the directory if necessary, and lists it. Fails on a foreign file or a removal marker.
fn prepare_directory(
    disk: &dyn Disk,
    directory: &str,
    options: &WalOptions,
) -> Result<WalFiles, StorageError> {
    if options.closed_at.is_none() {
        // Fsync even if it exists: an earlier run may have crashed between these two calls.
        let created = disk.create_dir(directory).and_then(|()| disk.sync_dir(""));
        created.map_err(|error| StorageError::writing(directory, &error))?;
    }
    let files = WalFiles::list(disk, directory)?;
    if let Some(file) = files.unexpected.first() {
        return Err(StorageError::Foreign { file: file.clone() });
    }
    Ok(files)
}

/// The end of the last segment, which recovery rewrites in place.
struct UnprovenTail {
    offset: u32,
    /// The unproven records, and the trailer if the segment has one.
    bytes: Vec<u8>,
}

/// Reads a segment from the first of the `unproven` offsets to its last valid record.
fn read_tail(
    disk: &dyn Disk,
    segment: &Segment,
    unproven: &VecDeque<u32>,
) -> Result<UnprovenTail, StorageError> {
    let offset = unproven.front().copied().unwrap_or(segment.bytes);
    let mut bytes = segment
        .open(disk)?
        .read(offset.into(), (segment.bytes - offset).into())
        .map_err(|error| StorageError::reading(&segment.name, offset, &error))?;

    // Verify again, because the page cache may have evicted these bytes since the scan.
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        match RecordHeader::read(rest).and_then(|header| header.verify(rest, segment.seed)) {
            Ok(length) => rest = &rest[length..],
            Err(error) => {
                let at = segment.bytes - rest.len() as u32;
                return Err(StorageError::damaged(&segment.name, at, error));
            }
        }
    }

    if segment.header.has_trailer() {
        bytes.extend(record::trailer(segment.seed, segment.bytes));
    }
    Ok(UnprovenTail { offset, bytes })
}

/// Truncates the `last` segment to its valid prefix, rewrites its unproven records, and fsyncs it.
fn make_durable(
    disk: &dyn Disk,
    last: &mut Segment,
    tail: &UnprovenTail,
    report: &mut WalRecovery,
) -> Result<Arc<dyn DiskFile>, StorageError> {
    let file = truncate(disk, last).map_err(|error| StorageError::writing(&last.name, &error))?;
    let write_error = |error| StorageError::writing(&last.name, &error);
    match file.rewrite(tail.offset.into(), &tail.bytes).map_err(write_error) {
        // A node must be able to start on a full disk. It is then read-only, as after any failed
        // write.
        Err(error @ StorageError::DiskFull { .. }) => report.failure = Some(error),
        result => result?,
    }
    // Fsync even if nothing was truncated: after a process crash the tail may be only in the page
    // cache.
    file.sync().map_err(write_error)?;
    Ok(file)
}

/// Truncates a segment file to its valid prefix. A truncated compacted segment gets a new trailer.
fn truncate(disk: &dyn Disk, segment: &mut Segment) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.open(&segment.name)?;
    let keeps_trailer = segment.header.has_trailer() && !segment.lacks_trailer;
    if !keeps_trailer && file.size()? > u64::from(segment.bytes) {
        file.truncate(u64::from(segment.bytes))?;
    }
    if segment.lacks_trailer {
        file.append(&record::trailer(segment.seed, segment.bytes))?;
        segment.lacks_trailer = false;
    }
    Ok(file)
}

fn remove(disk: &dyn Disk, names: &[String]) -> Result<(), StorageError> {
    for name in names {
        disk.remove(name).map_err(|error| StorageError::writing(name, &error))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
