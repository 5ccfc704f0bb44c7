//! Removes the directory of a node, or moves it aside.
//!
//! Recovery judges from the files that it finds, and somebody may have mixed them up. So it never deletes a node's
//! directory: it renames it to `_ASIDE.<label>.<number>` and says so. kvsim never reads or removes such a directory.
//! A new node does the same with a directory that has its name.

use super::{Directory, rewrite, shown};
use crate::storage::disk::if_found;
use crate::storage::wal::Wal;
use crate::storage::wal::files::FileName;
use crate::storage::{StorageError, lock};

/// The state of moving directories aside.
#[derive(Debug, Default)]
pub(super) struct AsideState {
    is_recovered: bool,
    /// A note for each directory that was moved.
    notes: Vec<String>,
}

impl Directory {
    /// Removes the directory of a node that has left, durably. Its files must be closed.
    ///
    /// Before [`Directory::finish_recovery`] the directory is moved aside instead, and so is one with a foreign file.
    pub fn remove_node(&self, label: &str) -> Result<(), StorageError> {
        // After the recovery, the caller has run this node itself and has seen it leave.
        let is_recovered = lock(&self.aside).is_recovered;
        if is_recovered && !self.has_foreign_files(label) {
            return Wal::remove(&*self.disk, label);
        }
        self.vacate(label)?;
        Ok(())
    }

    /// Moves aside a directory that belongs to no member, with a note. Returns `true` if there was one.
    pub fn vacate(&self, label: &str) -> Result<bool, StorageError> {
        self.move_with_note(label, "belongs to no member")
    }

    /// Moves a member's directory aside if it is marked as removed, so that a new log can begin there.
    ///
    /// The marker proves nothing: it names no cluster, and anybody may have put it there.
    pub fn vacate_if_removed(&self, label: &str) -> Result<(), StorageError> {
        if Wal::is_removed(&*self.disk, label)? {
            self.move_with_note(label, "is marked as removed")?;
        }
        Ok(())
    }

    /// Ends the recovery: from now on [`Directory::remove_node`] deletes. Returns [`Directory::take_notes`].
    pub fn finish_recovery(&self) -> Vec<String> {
        lock(&self.aside).is_recovered = true;
        self.take_notes()
    }

    /// Returns a note for each directory that was moved aside since the notes were last taken.
    pub(crate) fn notes(&self) -> Vec<String> {
        lock(&self.aside).notes.clone()
    }

    /// Like [`Directory::notes`], and forgets them.
    pub fn take_notes(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.aside).notes)
    }

    fn has_foreign_files(&self, label: &str) -> bool {
        self.disk.list(label).is_ok_and(|names| names.iter().any(|name| FileName::parse(name).is_none()))
    }

    fn move_with_note(&self, label: &str, why: &str) -> Result<bool, StorageError> {
        // The disk resolves the name, because some file systems ignore case.
        let listing = if_found(self.disk.list(label)).map_err(|error| StorageError::reading(label, 0, &error))?;
        if listing.is_none() {
            return Ok(false);
        }

        let has = |name: &str| self.disk.contains(name).map_err(|error| StorageError::reading(label, 0, &error));
        // An undo repeats the session on a copy of the files. The first run has kept the original.
        if has(rewrite::BEGUN)? && has(&format!("{}/", aside_name(label, 1)))? && !self.has_foreign_files(label) {
            Wal::remove(&*self.disk, label)?;
            return Ok(true);
        }

        let place = self.move_aside(label)?;
        let note =
            format!("note: the directory {label} {why}, and was moved to {place}. Delete it if you do not need it.");
        lock(&self.aside).notes.push(note);
        Ok(true)
    }

    /// Moves the directory of a node aside, in one durable step. Returns its new path, for a message.
    fn move_aside(&self, label: &str) -> Result<String, StorageError> {
        let names = self.disk.list("").map_err(|error| StorageError::reading(label, 0, &error))?;
        // Some file systems ignore case.
        let is_free = |name: &String| !names.iter().any(|taken| taken.trim_end_matches('/').eq_ignore_ascii_case(name));
        let aside = (1..).map(|number| aside_name(label, number)).find(is_free).unwrap_or_default();

        self.update(&aside, |disk| {
            disk.sync_dir(label)?;
            disk.rename(label, &aside)?;
            disk.sync_dir("")
        })?;
        Ok(shown(&self.path.join(aside)))
    }
}

fn aside_name(label: &str, number: u64) -> String {
    format!("{PREFIX}{label}.{number}")
}

/// The beginning of the name of a directory that was moved aside. No label can begin with `_`.
pub(super) const PREFIX: &str = "_ASIDE.";
