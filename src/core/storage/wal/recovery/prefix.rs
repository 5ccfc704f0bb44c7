//! `--recover prefix`: keeps the WAL up to the corruption, and records that the rest was lost.
//!
//! 1. [`set_aside`] creates a marker file. It then saves the corrupt segment and the later ones as
//!    `NAME.damaged-N`, so no data is deleted.
//! 2. The caller truncates the corrupt segment to its valid prefix, if it has one.
//! 3. [`log_loss`] appends the loss to the WAL.
//! 4. [`remove_markers`] removes the marker.
//!
//! Any recovery that finds a marker runs the last two steps, so a crash between truncating and
//! logging cannot hide the loss.

use std::io;

use super::scan::WalDamage;
use crate::storage::StorageError;
use crate::storage::disk::{Disk, if_found};
use crate::storage::record::{self, LostData, Record, RecordBody};
use crate::storage::wal::files::{self, LossMarker, WalFiles};
use crate::storage::wal::{Location, WrittenEnd};
use crate::types::Epoch;

/// Sets everything from `damage` on aside, and returns the name of the corrupt file's copy.
///
/// The caller then fsyncs the directory, and truncates the corrupt file to its valid prefix.
pub fn set_aside(
    disk: &dyn Disk,
    directory: &str,
    wal: &WalFiles,
    damage: &WalDamage,
) -> Result<String, StorageError> {
    let first_sequence = wal.segments[damage.index];
    let corrupt_file = files::segment_name(directory, first_sequence);
    let copy = unused_name(wal, &corrupt_file);

    let move_files = || -> io::Result<()> {
        // This marker says that synced records are lost, which may include election votes.
        if wal.loss != Some(LossMarker::Promises) {
            disk.create(&files::marker_name(directory, LossMarker::Promises))?;
        }
        // Make the marker durable before the corruption is removed. Sync even if the marker already
        // existed, because an earlier attempt may have crashed just before this line.
        disk.sync_dir(directory)?;

        // A file with a valid prefix stays in the WAL, so it is copied.
        if damage.has_valid_prefix {
            let temporary = files::temporary_name(directory, first_sequence);
            copy_file(disk, &corrupt_file, &temporary)?;
            disk.rename(&temporary, &copy)?;
            // Make the copy durable before the later segments go. Without them the corruption may
            // look like a torn write, which a recovery after a crash would truncate without a copy.
            disk.sync_dir(directory)?;
        }

        for &later_first in &wal.segments[damage.index + 1..] {
            let later = files::segment_name(directory, later_first);
            disk.rename(&later, &unused_name(wal, &later))?;
        }

        // A file without a valid prefix is moved as a whole.
        if !damage.has_valid_prefix {
            disk.rename(&corrupt_file, &copy)?;
        }
        Ok(())
    };
    move_files().map_err(|error| StorageError::writing(&corrupt_file, &error))?;
    Ok(copy)
}

/// Durably logs that the node has lost data, and possibly its votes. Appends the records at `end`,
/// and passes them to `replay` like those that the scan has found.
pub fn log_loss(
    end: &mut WrittenEnd,
    loss: LossMarker,
    epoch: Epoch,
    replay: &mut dyn FnMut(Location, Record),
) -> Result<(), StorageError> {
    let bodies = match loss {
        LossMarker::Writes => vec![RecordBody::Recovering { lost: LostData::Unsynced }],
        LossMarker::Promises => vec![
            RecordBody::Recovering { lost: LostData::Synced },
            // An empty ballot means that the votes are lost.
            RecordBody::Ballot { encoded: Vec::new() },
        ],
    };

    for body in bodies {
        let sequence = end.last_sequence + 1;
        let synced = end.last_sequence;
        let mut bytes = Vec::new();
        record::encode(&mut bytes, end.segment.seed, sequence, synced, epoch, &body);
        let written = end.file.append(&bytes).and_then(|()| end.file.sync());
        written.map_err(|error| StorageError::writing(&end.segment.name, &error))?;

        replay(end.segment.allocate(bytes.len() as u32), Record { sequence, synced, epoch, body });
        end.last_sequence = sequence;
    }
    Ok(())
}

/// Removes the loss markers, durably. The loss must be in the WAL by now.
pub fn remove_markers(disk: &dyn Disk, directory: &str) -> Result<(), StorageError> {
    for marker in LossMarker::ALL.map(|loss| files::marker_name(directory, loss)) {
        let write_error = |error: io::Error| StorageError::writing(&marker, &error);
        if if_found(disk.remove(&marker)).map_err(write_error)?.is_some() {
            disk.sync_dir(directory).map_err(write_error)?;
        }
    }
    Ok(())
}

/// Returns the name for the next copy of `file`.
fn unused_name(wal: &WalFiles, file: &str) -> String {
    let mut names = (1_u64..).map(|number| format!("{file}.damaged-{number}"));
    names.find(|name| !wal.set_aside.contains(name)).expect("the names never end")
}

/// Copies a file and fsyncs the copy, but not its directory.
fn copy_file(disk: &dyn Disk, from: &str, to: &str) -> io::Result<()> {
    let source = disk.open(from)?;
    let target = disk.create(to)?;
    let size = source.size()?;
    for offset in (0..size).step_by(COPY_BYTES) {
        let length = (size - offset).min(COPY_BYTES as u64);
        target.append(&source.read(offset, length)?)?;
    }
    target.sync()
}

/// The copy buffer size.
const COPY_BYTES: usize = 1 << 20;
