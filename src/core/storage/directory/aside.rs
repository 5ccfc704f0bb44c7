//! Removes a node's directory, or moves it aside.
//!
//! Recovery relies on the files it finds, which an operator may have mixed up. So it does not
//! delete a node's directory, but *moves it aside*: it renames the directory to
//! `_ASIDE.<name>.<number>` and tells the user. A new node does the same with an existing directory
//! of its name. kvsim never loads or removes a directory that was moved aside.

use super::{Directory, display_path, rewrite};
use crate::storage::disk::if_found;
use crate::storage::wal::Wal;
use crate::storage::wal::files::FileName;
use crate::storage::{StorageError, lock};

/// Whether recovery has finished, and the pending notices.
#[derive(Debug, Default)]
pub(super) struct AsideState {
    is_recovered: bool,
    /// A notice to the user for each moved directory.
    notes: Vec<String>,
}

impl Directory {
    /// Removes the directory of a node that has left, durably. Its files must be closed.
    ///
    /// Before [`Directory::finish_recovery`] the directory is moved aside instead, and so is one
    /// with a *foreign* file, whose name is not that of a WAL file, or with a corrupt file that
    /// `--recover prefix` has set aside.
    pub fn remove_node(&self, name: &str) -> Result<(), StorageError> {
        // The records behind the corruption may be the last copies of their writes.
        if self.has_file(name, |file| matches!(file, Some(FileName::SetAside))) {
            self.move_with_note(name, "has the `.damaged` file of a corrupt log")?;
            return Ok(());
        }

        // After recovery, deleting is safe: the caller ran this node and saw it leave.
        let is_recovered = lock(&self.aside).is_recovered;
        if is_recovered && !self.has_foreign_files(name) {
            return Wal::remove(&*self.disk, name);
        }
        self.vacate(name)?;
        Ok(())
    }

    /// Moves aside a directory that belongs to no member, and adds a notice. Returns `true` if it
    /// existed.
    pub fn vacate(&self, name: &str) -> Result<bool, StorageError> {
        self.move_with_note(name, "belongs to no member")
    }

    /// Moves a member's directory aside if it is marked as removed, so that a new WAL can begin
    /// there.
    ///
    /// The marker alone does not justify deleting: it names no cluster, and anyone could have
    /// created it.
    pub fn vacate_if_removed(&self, name: &str) -> Result<(), StorageError> {
        if Wal::is_removed(&*self.disk, name)? {
            self.move_with_note(name, "is marked as removed")?;
        }
        Ok(())
    }

    /// Ends the recovery: from now on [`Directory::remove_node`] deletes. Returns
    /// [`Directory::take_notes`].
    pub fn finish_recovery(&self) -> Vec<String> {
        self.upgrade_format();
        lock(&self.aside).is_recovered = true;
        self.take_notes()
    }

    /// Returns the pending notices about directories that were moved aside.
    pub(crate) fn notes(&self) -> Vec<String> {
        lock(&self.aside).notes.clone()
    }

    /// Like [`Directory::notes`], but also clears them.
    pub fn take_notes(&self) -> Vec<String> {
        std::mem::take(&mut lock(&self.aside).notes)
    }

    fn has_foreign_files(&self, name: &str) -> bool {
        self.has_file(name, |file| file.is_none())
    }

    fn has_file(&self, name: &str, is_wanted: fn(Option<FileName>) -> bool) -> bool {
        let Ok(files) = self.disk.list(name) else { return false };
        files.iter().any(|file| is_wanted(FileName::parse(file)))
    }

    /// Moves the directory `name` aside, and adds a notice that says `why`. Returns `true` if it
    /// existed.
    fn move_with_note(&self, name: &str, why: &str) -> Result<bool, StorageError> {
        // Open the directory instead of comparing names, because some file systems ignore case.
        let listing = if_found(self.disk.list(name))
            .map_err(|error| StorageError::reading(name, 0, &error))?;
        if listing.is_none() {
            return Ok(false);
        }

        // To undo commands, the prompt replays its session inside a `rewrite`. The replay gets here
        // with a copy of a directory that the first run already moved aside, so delete the copy.
        let exists = |entry: &str| {
            self.disk.contains(entry).map_err(|error| StorageError::reading(name, 0, &error))
        };
        let first_aside = format!("{}/", aside_name(name, 1));
        let is_already_saved = exists(rewrite::BEGUN)? && exists(&first_aside)?;
        if is_already_saved && !self.has_foreign_files(name) {
            Wal::remove(&*self.disk, name)?;
            return Ok(true);
        }

        let new_path = self.move_aside(name)?;
        let note = format!(
            "the directory {name} {why}, so it was moved to {new_path}; delete it if you do not \
             need it"
        );
        lock(&self.aside).notes.push(note);
        Ok(true)
    }

    /// Moves a node's directory aside, atomically and durably. Returns the new path for display.
    fn move_aside(&self, name: &str) -> Result<String, StorageError> {
        let entries = self.disk.list("").map_err(|error| StorageError::reading(name, 0, &error))?;
        // Some file systems ignore case.
        let is_free = |candidate: &String| {
            !entries.iter().any(|entry| entry.trim_end_matches('/').eq_ignore_ascii_case(candidate))
        };
        let mut candidates = (1..).map(|number| aside_name(name, number));
        let aside = candidates.find(is_free).expect("the candidates never end");

        self.update(&aside, |disk| {
            disk.sync_dir(name)?;
            disk.rename(name, &aside)?;
            disk.sync_dir("")
        })?;
        Ok(display_path(&self.path.join(aside)))
    }
}

fn aside_name(name: &str, number: u64) -> String {
    format!("{PREFIX}{name}.{number}")
}

/// The name prefix of a directory that was moved aside. Names cannot start with `_`.
pub(super) const PREFIX: &str = "_ASIDE.";
