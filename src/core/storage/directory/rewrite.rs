//! Replaces all files of a data directory, so that a crash leaves the old files or the new ones.
//!
//! It works like the rollback journal of SQLite. [`begin`] moves the old files to `_UNDO/`, the
//! caller writes new ones in their place, and [`commit`] renames one marker. After a failure or a
//! crash, [`recover`] looks at that marker:
//!
//! - No marker: some old files may be in `_UNDO/`. `recover` moves them back.
//! - `_UNDO.begun`: all old files are in `_UNDO/`. `recover` removes the new ones and the marker,
//!   then moves the old ones back.
//! - `_UNDO.done`: the new files are complete and synced. `recover` removes `_UNDO/`, then the
//!   marker.
//!
//! Files with names that kvsim does not use stay where they are.

use std::io;

use super::{FORMAT, LOCK, TEMPORARY, is_note};
use crate::storage::disk::{Disk, if_found};
use crate::storage::wal::files::FileName;
use crate::types::check_name;

/// Lists the cluster's files: FORMAT, the metadata files and the WALs.
pub fn files(disk: &dyn Disk) -> io::Result<Vec<String>> {
    let mut files = disk.list("")?;
    files.retain(|name| is_cluster_file(name));
    for dir in node_dirs(disk)? {
        let wals = disk.list(&dir)?.into_iter().filter(|name| FileName::parse(name).is_some());
        files.extend(wals.map(|name| format!("{dir}/{name}")));
    }
    Ok(files)
}

/// Moves the [`files`] aside. They must be closed, and [`clean_up`] must have succeeded.
pub fn begin(disk: &dyn Disk) -> io::Result<()> {
    disk.create_dir(OLD)?;
    disk.sync_dir("")?;
    for name in files(disk)? {
        disk.rename(&name, &format!("{OLD}/{}", name.replace('/', SEPARATOR)))?;
    }

    // All moves must be durable before the marker: with it, `recover` removes every file that is
    // still in place.
    disk.sync_dir(OLD)?;
    sync_dirs(disk)?;
    disk.create(BEGUN)?;
    disk.sync_dir("")
}

/// Durably commits the files written since [`begin`]. After an error [`recover`] may find either
/// state.
pub fn commit(disk: &dyn Disk) -> io::Result<()> {
    // The new files must be durable before the marker is renamed: then `recover` removes the old
    // ones.
    for name in files(disk)? {
        disk.open(&name)?.sync()?;
    }
    sync_dirs(disk)?;
    disk.rename(BEGUN, DONE)?;
    recover(disk)
}

/// Completes a committed rewrite, or rolls back an uncommitted one. Safe to interrupt and repeat.
pub fn recover(disk: &dyn Disk) -> io::Result<()> {
    if !is_unfinished(disk)? {
        return Ok(());
    }

    // Make the marker durable before acting on it, so that a power loss cannot bring the other
    // marker back.
    disk.sync_dir("")?;
    if is_committed(disk)? {
        // The old files only take up space now, so the next start or rewrite can try again.
        let _ = clean_up(disk);
        return Ok(());
    }

    if disk.contains(BEGUN)? {
        remove_new_files(disk)?;
    }
    restore_old_files(disk)
}

/// Removes the files written since [`begin`], and then its marker.
fn remove_new_files(disk: &dyn Disk) -> io::Result<()> {
    if !has_old_format(disk)? {
        // The current files may be the only copy.
        return Err(io::Error::other(format!(
            "{BEGUN} exists, but the old files in {OLD} are missing"
        )));
    }
    for name in files(disk)? {
        disk.remove(&name)?;
    }
    sync_dirs(disk)?;

    // Remove the marker before restoring old files, or a repeated recovery would delete them as new
    // ones.
    disk.remove(BEGUN)?;
    disk.sync_dir("")
}

/// Moves the files in `_UNDO/` back, and removes that directory.
fn restore_old_files(disk: &dyn Disk) -> io::Result<()> {
    // The moves into `_UNDO/` must be durable before the moves back.
    disk.sync_dir(OLD)?;
    for old in disk.list(OLD)? {
        let name = original_name(&old).ok_or(io::ErrorKind::InvalidFilename)?;
        create_parent(disk, &name)?;
        disk.rename(&format!("{OLD}/{old}"), &name)?;
    }
    sync_dirs(disk)?;
    disk.remove_dir_all(OLD)?;
    disk.sync_dir("")
}

/// Returns `true` if a rewrite has passed its commit point, and is not cleaned up yet.
pub fn is_committed(disk: &dyn Disk) -> io::Result<bool> {
    disk.contains(DONE)
}

/// Removes the old files of a committed rewrite, if any are left.
pub fn clean_up(disk: &dyn Disk) -> io::Result<()> {
    if !is_committed(disk)? {
        return Ok(());
    }
    disk.remove_dir_all(OLD)?;
    disk.sync_dir("")?;
    // The marker goes last. Without it, recovery would move the old files back over the new ones.
    disk.remove(DONE)?;
    disk.sync_dir("")
}

/// Durably creates the node directory that contains the file `name`.
pub fn create_parent(disk: &dyn Disk, name: &str) -> io::Result<()> {
    let Some((dir, _)) = name.split_once('/') else { return Ok(()) };
    disk.create_dir(dir)?;
    disk.sync_dir("")
}

/// Returns `true` if a rewrite has left files behind for [`recover`].
pub(super) fn is_unfinished(disk: &dyn Disk) -> io::Result<bool> {
    if !disk.contains(&format!("{OLD}/"))? && !disk.contains(DONE)? {
        return Ok(false);
    }
    // Without one of these files the directory is not ours. LOCK alone is not enough, because it
    // may have been deleted after the crash.
    Ok(disk.contains(LOCK)? || disk.contains(FORMAT)? || has_old_format(disk)?)
}

/// Returns the name that the file `old` in `_UNDO/` had before, or `None` if [`begin`] cannot have
/// moved it there.
pub(super) fn original_name(old: &str) -> Option<String> {
    match old.split_once(SEPARATOR) {
        Some((dir, file)) if check_name(dir).is_ok() && FileName::parse(file).is_some() => {
            Some(format!("{dir}/{file}"))
        }
        None if is_cluster_file(old) => Some(old.to_owned()),
        _ => None,
    }
}

fn has_old_format(disk: &dyn Disk) -> io::Result<bool> {
    Ok(if_found(disk.list(OLD))?.is_some_and(|names| names.iter().any(|name| name == FORMAT)))
}

/// Returns `true` for FORMAT, a metadata file, or the temporary file of either.
fn is_cluster_file(name: &str) -> bool {
    name.trim_end_matches(TEMPORARY) == FORMAT || is_note(name)
}

fn node_dirs(disk: &dyn Disk) -> io::Result<Vec<String>> {
    let names = disk.list("")?;
    let dirs = names.iter().filter_map(|name| name.strip_suffix('/'));
    Ok(dirs.filter(|dir| check_name(dir).is_ok()).map(str::to_owned).collect())
}

/// Fsyncs the data directory and the node directories. Removes empty ones, which would look like
/// lost WALs.
fn sync_dirs(disk: &dyn Disk) -> io::Result<()> {
    for dir in node_dirs(disk)? {
        disk.sync_dir(&dir)?;
        if disk.list(&dir)?.is_empty() {
            disk.remove_dir_all(&dir)?;
        }
    }
    disk.sync_dir("")
}

pub(super) const OLD: &str = "_UNDO";
pub(super) const BEGUN: &str = "_UNDO.begun";
pub(super) const DONE: &str = "_UNDO.done";
/// Replaces `/` in the names of old files. Node names cannot contain it.
const SEPARATOR: &str = "+";

#[cfg(test)]
mod tests;
