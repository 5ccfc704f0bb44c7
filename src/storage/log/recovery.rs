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
//! - A merged segment without the trailer that its header announces is damage.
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
//! Recover from fsync Failures?", 2020). So a start that finds the marker of such a failure copies the last segment to a
//! new file. A process that is killed between the failure and its marker leaves none.
//!
//! Damage to the very last records looks like a crash, if no later record says that they were synced.

mod prefix;
mod scan;

use std::io;

use super::files::{LogFiles, LossMarker, mark_newest, mark_unsynced, marker_name, temporary_name, unsynced_name};
use super::segments::Segment;
use super::writer::WrittenEnd;
use super::{Location, Log, LogIdentity, LogOptions, LogRecovery, SyncPolicy, ordinal};
use crate::storage::StorageError;
use crate::storage::disk::{Disk, DiskFile};
use crate::storage::record::{self, LostData, Record, RecordBody, SegmentHeader};
use crate::types::sync::Arc;
use scan::LogScan;

/// Recovers or creates a log. Returns its closed segments (oldest first), its end, and a report.
pub(super) fn recover(
    disk: &dyn Disk,
    identity: &LogIdentity,
    options: &LogOptions,
    replay: &mut dyn FnMut(Location, Record),
) -> Result<(Vec<Segment>, WrittenEnd, LogRecovery), StorageError> {
    let directory = &identity.directory;
    let files = prepare_directory(disk, directory)?;
    let mut known_loss = LostData::Nothing;
    let LogScan { mut segments, superseded, epoch, mut report, damage } =
        LogScan::run(disk, identity, &files.segments, &options.interrupt, &mut |at, record| {
            if let RecordBody::Recovering { lost } = record.body {
                known_loss = lost;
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
    let is_dropped = files.is_unsynced && report.torn.is_some() && options.sync != SyncPolicy::Always;
    // A new record of a loss would replace one of a worse loss.
    let has_lost_writes = is_dropped && known_loss == LostData::Nothing;
    let loss = loss.max(has_lost_writes.then_some(LossMarker::Writes));

    // The log is accepted. Only from here on may files change.
    remove(disk, &files.temporaries)?;
    if let Some(damage) = &damage {
        report.set_aside = Some(prefix::set_aside(disk, directory, &files, damage)?);
    } else if report.lacks_end {
        Log::mark_lost(disk, directory)?;
    } else if has_lost_writes && files.loss.is_none() {
        // The torn end is the only evidence, and it is about to be cut off.
        let name = marker_name(directory, LossMarker::Writes);
        disk.create(&name).map_err(|error| StorageError::creating(&name, &error))?;
    }

    // The names must be durable before anything is removed or truncated because of them: the last crash may have come
    // between the rename of a merged segment and the sync of the directory.
    disk.sync_dir(directory).map_err(|error| StorageError::writing(directory, &error))?;
    remove(disk, &superseded)?;
    if files.is_unsynced {
        rewrite(disk, directory, segments.last())?;
    }

    let mark_failure = |error: &StorageError| {
        if matches!(error, StorageError::FlushFailed { .. }) {
            mark_unsynced(disk, directory);
        }
    };
    let last_file = match segments.last_mut() {
        Some(last) => {
            let file = truncate(disk, last).map_err(|error| StorageError::writing(&last.name, &error));
            Some(file.inspect_err(mark_failure)?)
        }
        None => None,
    };
    // A merged segment takes no appends.
    let open_segment = segments.pop_if(|last| last.header.merged_upto.is_none());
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
        prefix::log_loss(&mut end, loss, epoch, replay).inspect_err(mark_failure)?;
        prefix::remove_markers(disk, directory)?;
        report.last_sequence = end.last_sequence;
    }
    Ok((segments, end, report))
}

/// Creates the directory if necessary, and lists it. Refuses a foreign file, and the marker of a removal.
fn prepare_directory(disk: &dyn Disk, directory: &str) -> Result<LogFiles, StorageError> {
    // Synced even if it exists: an earlier start may have been killed between these two calls.
    let created = disk.create_dir(directory).and_then(|()| disk.sync_dir(""));
    created.map_err(|error| StorageError::writing(directory, &error))?;
    let files = LogFiles::list(disk, directory)?;
    if let Some(file) = files.unexpected.first() {
        return Err(StorageError::Foreign { file: file.clone() });
    }
    Ok(files)
}

/// Replaces the file of the `last` segment by a synced copy, and removes the marker of the failed sync.
fn rewrite(disk: &dyn Disk, directory: &str, last: Option<&Segment>) -> Result<(), StorageError> {
    if let Some(last) = last {
        let copy = temporary_name(directory, last.header.first_sequence);
        let replaced = prefix::copy_file(disk, &last.name, &copy)
            .and_then(|()| disk.rename(&copy, &last.name))
            .and_then(|()| disk.sync_dir(directory));
        replaced.map_err(|error| StorageError::creating(&copy, &error))?;
    }
    remove(disk, &[unsynced_name(directory)])
}

/// Truncates a segment's file to its good part, and syncs it. The rest of a merged segment gets a new trailer.
fn truncate(disk: &dyn Disk, segment: &mut Segment) -> io::Result<Arc<dyn DiskFile>> {
    let file = disk.open(&segment.name)?;
    let keeps_trailer = segment.header.has_trailer && !segment.lacks_trailer;
    if !keeps_trailer && file.size()? > u64::from(segment.bytes) {
        file.truncate(u64::from(segment.bytes))?;
    }
    if segment.lacks_trailer {
        file.append(&record::trailer(segment.seed, segment.bytes))?;
        segment.lacks_trailer = false;
    }
    // Also if nothing was cut: after a kill, the last records may have reached only the operating system.
    file.sync()?;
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
