//! Reads a log back after a crash.
//!
//! Recovery first reads and judges everything, and only then changes files. So a refused log is left as it was.
//!
//! - The sequence numbers of the segments must have no gap. A merged segment covers a range of them. Inputs of the
//!   merge that are still there lie inside that range, and are removed.
//! - The segment that a marker file names as the newest must be there.
//! - A bad header is damage, because it is synced before the file gets its name. But a file that shows no sign of
//!   having been a segment is foreign, and is never touched.
//! - A bad record before the last segment is damage, because a segment is synced before the next is created.
//! - A merged segment without its trailer is damage.
//! - A bad record in the last segment is a *hole*. If a valid record after it says that the hole was synced, it is
//!   damage too. Otherwise it is the torn end of unsynced writes, and the log is truncated there.
//! - Damage is refused. With `--recover prefix`, everything from it on is set aside instead, and a record says that
//!   the node has lost data.
//! - A read error refuses the log. It is never taken for the end of the log, nor cut off by `--recover prefix`.
//!
//! Recovery syncs all that it keeps, so the node serves nothing that a power loss could still take. Every step can be
//! repeated, so a crash during recovery is one more crash to recover from.
//!
//! After a failed sync, Linux keeps the bytes in its cache but never writes them (Rebello et al., "Can Applications
//! Recover from fsync Failures?", 2020). A process may be killed before it can leave word of that. So every start writes
//! the last records once more, in place: those of which no later record says that they were synced. If the cache has
//! dropped some meanwhile, the log has a torn end, and the marker of the failed sync tells that apart from a kill.
//!
//! Damage to the very last records looks like a crash, if no later record says that they were synced.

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
use scan::WalScan;

/// The report of a log's recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WalRecovery {
    /// The number of records kept.
    pub records: u64,
    /// The last sequence number.
    pub last_sequence: u64,
    /// The incomplete end that was cut off.
    pub torn: Option<TornTail>,
    /// The copy of the damaged file that `--recover prefix` made.
    pub set_aside: Option<String>,
    /// `true` if the newest segment was missing, and `--recover prefix` has kept the others.
    pub lacks_end: bool,
    /// The error of a full disk, if the log starts out stopped.
    pub failure: Option<StorageError>,
}

/// The bytes that recovery cut off the end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// Their number.
    pub bytes: u64,
    /// The sequence number of the record before them.
    pub after: u64,
    /// `true` if they can be the beginning of a single record.
    pub is_one_record: bool,
}

impl WalRecovery {
    /// Returns the note for the user about the node `label`, or `None` if nothing was lost.
    pub fn note(&self, label: &str) -> Option<String> {
        let kept = format!("{} records kept", self.records);
        let rest = "the node recovers the rest from other replicas, if there are any";
        if let Some(file) = &self.set_aside {
            return Some(format!("note: {label}: moved the damaged file to {file}. {kept}; {rest}."));
        }
        if self.lacks_end {
            return Some(format!("note: {label}: its newest segment is missing. {kept}; {rest}."));
        }

        let TornTail { bytes, after, is_one_record } = self.torn?;
        let what = if is_one_record { "last record" } else { "end" };
        Some(format!("note: {label}: dropped an incomplete {what} ({bytes} bytes after seq {after}). {kept}."))
    }
}

/// Recovers or creates a log. Returns its closed segments (oldest first), its end, and a report.
pub(super) fn recover(
    disk: &dyn Disk,
    identity: &WalIdentity,
    options: &WalOptions,
    replay: &mut dyn FnMut(Location, Record),
) -> Result<(Vec<Segment>, WrittenEnd, WalRecovery), StorageError> {
    let directory = &identity.directory;
    let files = prepare_directory(disk, directory)?;
    let mut known_loss = LostData::Nothing;
    let mut has_acked_unsynced = false;
    let WalScan { mut segments, superseded, unproven, epoch, mut report, damage } =
        WalScan::run(disk, identity, &files.segments, &options.interrupt, &mut |at, record| {
            match record.body {
                RecordBody::Recovering { lost } => known_loss = lost,
                RecordBody::Boot { boot } => has_acked_unsynced = boot.is_some(),
                _ => {}
            }
            replay(at, record);
        })?;

    // With a loss marker, an interrupted `--recover prefix` has set the newest segments aside.
    report.lacks_end = files.newest.last() > files.segments.last() && files.loss != Some(LossMarker::Promises);
    let error = match &damage {
        Some(damage) => Some(damage.error.clone()),
        None if report.lacks_end => {
            Some(StorageError::MissingSegment { directory: directory.clone(), after: report.last_sequence })
        }
        None => None,
    };
    let loss = match error {
        Some(error) if !options.recover_prefix => return Err(error),
        Some(_) => Some(LossMarker::Promises),
        None => files.loss,
    };
    // The cache may have dropped the bytes of a failed sync without a reboot, so the boot id would not show the loss.
    // The run that wrote them may have had a weaker policy than this one.
    let may_be_acked = has_acked_unsynced || options.sync != SyncPolicy::Always;
    let is_dropped = files.is_unsynced && report.torn.is_some() && may_be_acked;
    // A new record of a loss would replace one of a worse loss.
    let has_lost_writes = is_dropped && known_loss == LostData::Nothing;
    let loss = loss.max(has_lost_writes.then_some(LossMarker::Writes));
    let unproven = segments.last().map(|last| read_end(disk, last, &unproven)).transpose()?;

    // The log is accepted. Only from here on may files change.
    remove(disk, &files.temporaries)?;
    if let Some(damage) = &damage {
        report.set_aside = Some(prefix::set_aside(disk, directory, &files, damage)?);
    } else if report.lacks_end {
        Wal::mark_lost(disk, directory)?;
    } else if has_lost_writes && files.loss.is_none() {
        // The torn end is the only evidence, and it is about to be cut off.
        let name = marker_name(directory, LossMarker::Writes);
        disk.create(&name).map_err(|error| StorageError::creating(&name, &error))?;
    }

    // The names must be durable before anything is removed or truncated because of them: the last crash may have come
    // between the rename of a merged segment and the sync of the directory.
    disk.sync_dir(directory).map_err(|error| StorageError::writing(directory, &error))?;
    remove(disk, &superseded)?;

    let last = segments.last_mut().zip(unproven);
    let last_file = last.map(|(last, end)| make_durable(disk, last, &end, &mut report)).transpose()?;
    if let Some(full) = report.failure.take_if(|_| loss.is_some()) {
        // The loss could not be logged.
        return Err(full);
    }
    if files.is_unsynced && report.failure.is_none() {
        remove(disk, &[unsynced_name(directory)])?;
    }
    // A merged segment takes no appends.
    let open_segment = segments.pop_if(|last| last.header.compacted_upto.is_none());
    let (file, segment) = match last_file.zip(open_segment) {
        Some(last) => last,
        None => {
            let header = SegmentHeader::after(identity.uid, report.last_sequence, epoch);
            let segment = Segment::new(directory, ordinal(files.segments.len()), header);
            (segment.create(disk, directory)?, segment)
        }
    };
    let mut end = WrittenEnd { segment, file, last_sequence: report.last_sequence };

    match mark_newest(disk, directory, end.segment.header.first_sequence, &files.newest) {
        // A node must start on a full disk. The marker stays behind, as it may after a crash.
        Err(StorageError::DiskFull { .. }) if loss.is_none() => {}
        marked => marked?,
    }

    if let Some(loss) = loss {
        // The marker of a segment that is gone must not outlive the loss marker.
        disk.sync_dir(directory).map_err(|error| StorageError::writing(directory, &error))?;
        prefix::log_loss(&mut end, loss, epoch, replay)?;
        prefix::remove_markers(disk, directory)?;
        report.last_sequence = end.last_sequence;
    }
    Ok((segments, end, report))
}

/// Creates the directory if necessary, and lists it. Refuses a foreign file, and the marker of a removal.
fn prepare_directory(disk: &dyn Disk, directory: &str) -> Result<WalFiles, StorageError> {
    // Synced even if it exists: an earlier start may have been killed between these two calls.
    let created = disk.create_dir(directory).and_then(|()| disk.sync_dir(""));
    created.map_err(|error| StorageError::writing(directory, &error))?;
    let files = WalFiles::list(disk, directory)?;
    if let Some(file) = files.unexpected.first() {
        return Err(StorageError::Foreign { file: file.clone() });
    }
    Ok(files)
}

/// Returns the offset and the bytes of the `unproven` records of a segment, with its trailer if it has one.
fn read_end(disk: &dyn Disk, segment: &Segment, unproven: &VecDeque<u32>) -> Result<(u32, Vec<u8>), StorageError> {
    let offset = unproven.front().copied().unwrap_or(segment.bytes);
    let end = segment.open(disk)?.read(offset.into(), (segment.bytes - offset).into());
    let mut end = end.map_err(|error| StorageError::reading(&segment.name, offset, &error))?;

    // The cache may have dropped some of these bytes since the scan.
    let mut rest = &end[..];
    while !rest.is_empty() {
        let length = RecordHeader::read(rest).and_then(|header| header.verify(rest, segment.seed));
        let damaged = |error| StorageError::damaged(&segment.name, segment.bytes - rest.len() as u32, error);
        rest = &rest[length.map_err(damaged)?..];
    }
    if segment.header.has_trailer() {
        end.extend(record::trailer(segment.seed, segment.bytes));
    }
    Ok((offset, end))
}

/// Cuts the `last` segment to its good part, writes its unproven end once more, and syncs it.
fn make_durable(
    disk: &dyn Disk,
    last: &mut Segment,
    (offset, end): &(u32, Vec<u8>),
    report: &mut WalRecovery,
) -> Result<Arc<dyn DiskFile>, StorageError> {
    let file = truncate(disk, last).map_err(|error| StorageError::writing(&last.name, &error))?;
    let failed = |error| StorageError::writing(&last.name, &error);
    match file.rewrite((*offset).into(), end).map_err(failed) {
        // A node must start on a full disk. It serves reads then, as after any failed write.
        Err(full @ StorageError::DiskFull { .. }) => report.failure = Some(full),
        rewritten => rewritten?,
    }
    // Also if nothing was cut: after a kill, the last records may have reached only the operating system.
    file.sync().map_err(failed)?;
    Ok(file)
}

/// Truncates a segment's file to its good part. The rest of a merged segment gets a new trailer.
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
