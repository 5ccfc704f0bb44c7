//! Detects a node directory that comes from a copy of the data directory.
//!
//! Suppose that a user copies the data directory, runs `clear --data` on the copy, and moves one of
//! its node directories back. That *foreign* WAL has the right cluster id, and the newest topology
//! in any WAL wins, so it would clear all keys of the original.
//!
//! But a WAL cannot grow while its data directory is closed. A clean shutdown therefore records
//! each WAL's end in the `_CLOSED` marker. The next open rejects any longer WAL, and removes the
//! marker before appending. The marker also tells it that all files are synced.
//!
//! A simulated cluster also records its virtual time there, because a node that is down cannot log
//! it. After its checksum line, the marker has:
//!
//! ```text
//! time=MICROSECONDS                    only for a simulated cluster
//! NAME EPOCH SEQUENCE TOPOLOGY_HASH    one line for each node
//! ```
//!
//! # Caveats
//! - There is no marker after a crash, and it lists no WALs if a node was down or its WAL had
//!   stopped. Any length is then accepted. A power cut soon after the shutdown may take the marker
//!   too, and then counts as a crash just before it.
//! - A shorter foreign WAL without a newer or conflicting topology passes for a backup.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use super::{
    DirListing, Directory, Note, create_temporary, temporary_name, with_checksum, write_temporary,
};
use crate::storage::StorageError;
use crate::storage::store::StoreOptions;
use crate::types::{Epoch, Time};

/// The state of a WAL: its last topology and its length.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct WalState {
    epoch: Epoch,
    /// The number of its last record.
    sequence: u64,
    /// Needed because two copies can reach the same epoch by different changes.
    topology_hash: u64,
}

impl WalState {
    /// Describes a WAL whose last record has the number `sequence`, and whose last `topology` has
    /// this `epoch`.
    pub fn new(epoch: Epoch, topology: &[u8], sequence: u64) -> WalState {
        WalState { epoch, sequence, topology_hash: xxh3_64(topology) }
    }
}

/// The contents of the shutdown marker.
#[derive(Debug, Default)]
pub struct ClosedWals {
    /// The state of each node's WAL at the last clean close. It is empty if that is unknown.
    wals: BTreeMap<String, WalState>,
    /// The virtual time at which a simulated cluster was closed.
    pub time: Option<Time>,
}

impl ClosedWals {
    /// Returns `true` if the directory was closed cleanly, with all WALs working and synced.
    pub fn is_known(&self) -> bool {
        !self.wals.is_empty()
    }

    /// Returns the `options` for the first opening of the WAL of `name`.
    pub fn options_for(&self, name: &str, options: &StoreOptions) -> StoreOptions {
        let mut options = options.clone();
        options.wal.closed_at = self.wals.get(name).map(|wal| wal.sequence);
        options
    }

    /// Fails with E105 if the WAL of `name` has gained records since shutdown, or has a topology
    /// that no WAL had.
    ///
    /// The length is ignored if the WAL `is_recovering`, because opening it may have appended a
    /// data loss record.
    pub fn check(
        &self,
        name: &str,
        found: WalState,
        is_recovering: bool,
    ) -> Result<(), StorageError> {
        let has_grown = match self.wals.get(name) {
            Some(closed) => (found.epoch, found.sequence) > (closed.epoch, closed.sequence),
            None => false,
        };
        if self.is_foreign_topology(found) || (has_grown && !is_recovering) {
            return Err(StorageError::FromCopy { label: name.to_owned() });
        }
        Ok(())
    }

    /// Returns `true` if the marker proves that no WAL had the topology of `found`.
    fn is_foreign_topology(&self, found: WalState) -> bool {
        // The marker has only the last topology of each WAL, so a WAL that closed in a later epoch
        // may have had any topology in the epoch of `found`.
        let may_have_had = |closed: &WalState| {
            closed.epoch > found.epoch || closed.topology_hash == found.topology_hash
        };
        self.is_known() && !self.wals.values().any(may_have_had)
    }
}

impl Directory {
    /// Writes the shutdown marker. The `wals` must be fsynced and take no more appends.
    ///
    /// It lists the `wals` only if they cover every node directory, because an omitted WAL could
    /// contain anything. Errors are ignored: the next open then proceeds as after a crash.
    pub fn note_closed(&self, wals: &BTreeMap<String, WalState>, time: Option<Time>) {
        let Ok(listing) = DirListing::read(&*self.disk, &self.path) else { return };
        let mut lines = String::new();
        if let Some(time) = time {
            lines += &format!("{TIME_PREFIX}{}\n", time.0);
        }
        if listing.names.iter().all(|name| wals.contains_key(name)) {
            for (name, wal) in wals {
                let WalState { epoch, sequence, topology_hash } = wal;
                lines += &format!("{name} {} {sequence} {topology_hash}\n", epoch.0);
            }
        }
        if !lines.is_empty() {
            // No fsync is needed, because the checksum reveals a torn marker.
            let name = Note::Closed.name();
            let _ = create_temporary(&*self.disk, name, &with_checksum(&lines))
                .map(drop)
                .and_then(|()| self.disk.rename(&temporary_name(name), name));
        }
    }

    /// Replaces the marks at shutdown. A power cut may bring back those that were saved before, as
    /// if it had come just before the shutdown. Errors are ignored for the same reason.
    pub fn note_last_marks(&self, marks: &str) {
        let name = Note::Marks.name();
        // A file that is too large to be kvsim's stays, for the next opening to report.
        if self.read_note(Note::Marks).is_ok_and(|saved| saved != marks) {
            let _ = write_temporary(&*self.disk, name, marks)
                .and_then(|()| self.disk.rename(&temporary_name(name), name));
        }
    }

    /// Reads the shutdown marker. A corrupt marker is ignored, because it could reject a valid WAL.
    pub fn closed_wals(&self) -> Result<ClosedWals, StorageError> {
        let text = self.read_checked_note(Note::Closed)?;
        Ok(text.as_deref().and_then(parse_marker).unwrap_or_default())
    }

    /// Durably removes the shutdown marker. Call it before any append, or that WAL would look
    /// foreign after a crash.
    pub fn forget_closed(&self) -> Result<(), StorageError> {
        let name = Note::Closed.name();
        self.update(name, |disk| {
            if disk.contains(name)? {
                disk.remove(name)?;
                disk.sync_dir("")?;
            }
            Ok(())
        })
    }
}

fn parse_marker(text: &str) -> Option<ClosedWals> {
    let mut closed = ClosedWals::default();
    for line in text.lines() {
        if let Some(micros) = line.strip_prefix(TIME_PREFIX) {
            closed.time = Some(Time(micros.parse().ok()?));
        } else {
            let (name, wal) = parse_line(line)?;
            closed.wals.insert(name, wal);
        }
    }
    Some(closed)
}

/// Parses one line of the marker into a node's name and WAL state.
fn parse_line(line: &str) -> Option<(String, WalState)> {
    let (name, numbers) = line.split_once(' ')?;
    let numbers: Vec<u64> =
        numbers.split(' ').map(|word| word.parse().ok()).collect::<Option<_>>()?;
    let [epoch, sequence, topology_hash] = numbers[..] else { return None };
    Some((name.to_owned(), WalState { epoch: Epoch(epoch), sequence, topology_hash }))
}

/// Starts the line with the time, in microseconds. No name contains `=`.
const TIME_PREFIX: &str = "time=";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::directory::{ClockKind, Manifest};
    use crate::storage::disk::MemoryDisk;
    use crate::types::sync::Arc;

    fn wal(epoch: u64, topology: &str, sequence: u64) -> WalState {
        WalState::new(Epoch(epoch), topology.as_bytes(), sequence)
    }

    #[test]
    fn incomplete_or_damaged_note_is_ignored() {
        let fresh = Manifest { clock: ClockKind::Virtual, replicas: 3, vnodes: 8, cluster_uid: 1 };
        let (directory, _) = Directory::on_disk(Arc::new(MemoryDisk::new()), &fresh).unwrap();
        let wals = BTreeMap::from([("a".to_owned(), wal(5, "five", 50))]);

        directory.note_closed(&wals, None);
        assert_eq!(directory.closed_wals().unwrap().wals, wals);

        let damaged = directory.read_note(Note::Closed).unwrap().replace(" 50 ", " 40 ");
        directory.write_note(Note::Closed, &damaged).unwrap();
        assert!(directory.closed_wals().unwrap().wals.is_empty());

        directory.disk.create_dir("down").unwrap();
        directory.note_closed(&wals, None);
        assert!(directory.closed_wals().unwrap().wals.is_empty());
    }

    #[test]
    fn grown_or_foreign_log_is_refused() {
        let wals = [("a".to_owned(), wal(5, "five", 50)), ("b".to_owned(), wal(4, "four", 40))];
        let closed = ClosedWals { wals: wals.into(), time: None };

        let accepts = |name, found| closed.check(name, found, false).is_ok();
        assert!(accepts("a", wal(5, "five", 50)));
        assert!(accepts("b", wal(4, "four", 40)));
        assert!(accepts("a", wal(5, "five", 49)), "backups");
        assert!(accepts("a", wal(3, "three", 90)), "backups");
        assert!(accepts("left", wal(3, "three", 90)), "a backup of a node that has left");
        assert!(!accepts("a", wal(5, "five", 51)), "it has grown");
        assert!(!accepts("b", wal(5, "five", 1)), "it has grown");
        assert!(!accepts("a", wal(5, "other", 1)), "a foreign topology");
        assert!(!accepts("new", wal(6, "six", 1)), "a foreign topology");
        assert!(closed.check("a", wal(5, "five", 51), true).is_ok());
        assert!(closed.check("a", wal(6, "six", 1), true).is_err());
        assert!(ClosedWals::default().check("a", wal(6, "six", 1), false).is_ok());
    }
}
