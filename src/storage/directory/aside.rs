//! Removes the directory of a node, or moves it aside.
//!
//! Recovery judges from the files that it finds, and somebody may have mixed them up. So it never deletes a node's
//! directory: it renames it to `_ASIDE.<label>.<number>` and says so. kvsim never reads or removes such a directory.

use super::{Directory, rewrite, shown};
use crate::storage::log::Log;
use crate::storage::{StorageError, lock};

impl Directory {
    /// Removes the directory of a node that is no member, durably. Its files must be closed.
    ///
    /// Before [`Directory::finish_recovery`] the directory is moved aside instead.
    pub fn remove_node(&self, label: &str) -> Result<(), StorageError> {
        let mut notes = lock(&self.recovery_notes);
        let Some(notes) = notes.as_mut() else { return Log::remove(&*self.disk, label) };
        let has = |name: &str| self.disk.contains(name).map_err(|error| StorageError::reading(label, 0, &error));
        // An undo repeats the recovery on a copy of the files. The first recovery has kept the original.
        if has(rewrite::BEGUN)? && has(&format!("{}/", aside_name(label, 1)))? {
            return Log::remove(&*self.disk, label);
        }
        if let Some(place) = self.move_aside(label)? {
            notes.push(format!(
                "note: the directory {label} belongs to no member, and was moved to {place}. Delete it if you do not need it."
            ));
        }
        Ok(())
    }

    /// Moves the directory of a node aside, in one durable step. Its files must be closed.
    ///
    /// Returns its new path, for a message, or `None` if there is no such directory.
    pub fn move_aside(&self, label: &str) -> Result<Option<String>, StorageError> {
        let names = self.disk.list("").map_err(|error| StorageError::reading(label, 0, &error))?;
        if !names.contains(&format!("{label}/")) {
            return Ok(None);
        }
        // Some file systems ignore case.
        let is_free = |name: &String| !names.iter().any(|taken| taken.trim_end_matches('/').eq_ignore_ascii_case(name));
        let aside = (1..).map(|number| aside_name(label, number)).find(is_free).unwrap_or_default();
        self.update(&aside, |disk| {
            disk.sync_dir(label)?;
            disk.rename(label, &aside)?;
            disk.sync_dir("")
        })?;
        Ok(Some(shown(&self.path.join(aside))))
    }

    /// Ends the recovery: from now on [`Directory::remove_node`] deletes. Returns a note for each directory that it has
    /// moved aside.
    pub fn finish_recovery(&self) -> Vec<String> {
        lock(&self.recovery_notes).take().unwrap_or_default()
    }
}

fn aside_name(label: &str, number: u64) -> String {
    format!("{PREFIX}{label}.{number}")
}

/// The beginning of the name of a directory that was moved aside. No label can begin with `_`.
pub(super) const PREFIX: &str = "_ASIDE.";
