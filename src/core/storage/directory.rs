//! The data directory: its lock, its FORMAT file, and the nodes in it.
//!
//! | name | content |
//! |---|---|
//! | `LOCK` | the id of the process that has locked the directory, and maybe its [`LockHolder`] |
//! | `FORMAT` | the [`Manifest`], and whether the directory has nodes |
//! | `FORMAT.tmp` | the FORMAT of a directory that is being created, or the next FORMAT |
//! | `PEERS`, `PEERS.tmp` | for `kvsim node`: the last known addresses of the other nodes |
//! | `_BOOTS`, `_BOOTS.tmp` | for simulated nodes: how often each has lost power |
//! | `_CLOCK`, `_CLOCK.tmp` | for simulated nodes: the virtual time to resume at after a crash |
//! | `_MARKS`, `_MARKS.tmp` | how far the WAL of each node is known to have been synced |
//! | `_CLOSED`, `_CLOSED.tmp` | from a clean close until the next opening: where each WAL ends |
//! | `_SETTINGS`, `_SETTINGS.tmp` | for simulated nodes: the settings that `config` has stored |
//! | `_UNDO/`, `_UNDO.*` | the old files in a [`rewrite`]: `back`, `goto`, `redo` or `reset` |
//! | `_ASIDE.<name>.<number>/` | a node's directory that a recovery or a join has moved aside |
//! | `<name>/` | the WAL of that node |
//!
//! A directory with any other file is rejected, because it may belong to another program. OS files
//! such as `.DS_Store` are ignored.
//!
//! # Creation
//! FORMAT.tmp is written and synced. Then the first nodes are created, until each WAL durably holds
//! the first topology. Last, [`Directory::finish_creation`] renames FORMAT.tmp to FORMAT. No client
//! is served before that, so an interrupted creation loses nothing and starts again:
//!
//! | found | meaning | action |
//! |---|---|---|
//! | FORMAT | a complete directory | it is opened; a FORMAT.tmp beside it is removed |
//! | a valid FORMAT.tmp | an interrupted creation | it is removed, and the nodes are moved aside |
//! | a torn FORMAT.tmp, no node | a creation that was interrupted earlier | it is removed |
//! | nodes, but neither of the above | foreign or corrupt | it is rejected (E103) |
//! | nothing | a new directory | |
//!
//! FORMAT says `nodes: some` once the first node is durable, and until just before the last one is
//! removed. This distinguishes a directory that lost all its WALs from an empty cluster. A crash
//! may leave `none` although nodes exist; the next start corrects that with
//! [`Directory::set_has_nodes`].
//!
//! # Versions
//! FORMAT is written in version 3. Version 2 differs only in that its WALs have no zones, so it is
//! read alike, and replaced when the directory has opened.
//!
//! # Untrusted directories
//! Opening a directory never changes a file outside it. [`RealDisk`] follows no symbolic links and
//! rejects paths that escape. A directory that contains a link or a special file is rejected before
//! it is modified.

mod aside;
mod closing;
mod locking;
pub mod rewrite;
mod wals;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use self::aside::AsideState;
pub use self::closing::{ClosedWals, WalState};
use self::locking::DirLock;
pub use self::locking::LockHolder;
pub use self::wals::{
    IncompleteWals, WalSummary, expect_empty_cluster, missing_wal_note, wal_identity,
};
use super::disk::{Disk, DiskFile, RealDisk, if_found};
use super::record::{HEADER_BYTES, HeaderError, SegmentHeader};
use super::wal::files::WalFiles;
use super::{StorageError, lock};
use crate::types::sync::{Arc, Mutex};
use crate::types::{NodeId, check_name, named_enum};

named_enum! {
    /// The source of a session's time. Versions from different kinds are not comparable, so a
    /// directory uses only one.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum ClockKind {
        /// A simulated clock that moves only through commands.
        Virtual = "virtual",
        /// The machine's clock.
        Wall = "wall",
    }
}

/// The settings that a data directory was created with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Manifest {
    /// The kind of clock.
    pub clock: ClockKind,
    /// The replication factor.
    pub replicas: u8,
    /// Virtual nodes per unit of weight.
    pub vnodes: u16,
    /// Distinguishes this cluster's nodes from those of another: see [`node_uid`].
    pub cluster_uid: u64,
}

named_enum! {
    /// A small metadata file in the data directory. A leading `_` keeps its name apart from the
    /// nodes' directories, because no node's name can begin with one.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Note {
        /// The addresses of the other nodes.
        Peers = "PEERS",
        /// The number of power losses of each simulated node.
        Boots = "_BOOTS",
        /// A virtual time that a simulated cluster has not passed, in microseconds.
        Clock = "_CLOCK",
        /// How far each node's WAL was fsynced. A shorter WAL was restored from a backup.
        Marks = "_MARKS",
        /// Where each node's WAL ended at a clean shutdown. A longer WAL comes from a copy of the
        /// directory.
        Closed = "_CLOSED",
        /// The settings that `config` has stored for later sessions of the simulator.
        Settings = "_SETTINGS",
    }
}

impl Note {
    /// Returns the file's contents, or an empty string if it does not exist. Fails with E103 if
    /// the file is too large to be kvsim's.
    pub fn read(self, disk: &dyn Disk) -> Result<String, StorageError> {
        let name = self.name();
        let exists = disk.contains(name).map_err(|error| StorageError::reading(name, 0, &error))?;
        if !exists {
            return Ok(String::new());
        }

        // A session copies each file before it replaces it, which could fill the disk.
        let size = disk.open(name).and_then(|file| file.size());
        if size.is_ok_and(|size| size > MAX_NOTE_BYTES) {
            return Err(StorageError::Foreign { file: name.to_owned() });
        }
        read_text(disk, name, MAX_NOTE_BYTES)
    }

    /// Replaces the file's contents atomically and durably.
    pub fn write(self, disk: &dyn Disk, text: &str) -> io::Result<()> {
        write_temporary(disk, self.name(), text)?;
        rename_temporary(disk, self.name())
    }
}

/// A data directory that this process has locked. The lock is held as long as a clone lives.
#[derive(Clone, Debug)]
pub struct LockedDir {
    /// The directory's files.
    pub disk: Arc<dyn Disk>,
    path: PathBuf,
    lock: Option<Arc<DirLock>>,
}

impl LockedDir {
    /// Creates the directory if it is missing, locks it, and recovers from an interrupted rewrite
    /// of its WALs.
    ///
    /// # Errors
    /// E110 if another process has locked it, E103 if it holds a foreign file, E104 if an older
    /// kvsim wrote it, E120 or E122 if it cannot be created.
    pub fn lock(path: &Path) -> Result<LockedDir, StorageError> {
        LockedDir::lock_as(path, None)
    }

    /// Like [`LockedDir::lock`], and tells the processes that find the directory locked which kind
    /// of session has it.
    pub fn lock_as(path: &Path, holder: Option<LockHolder>) -> Result<LockedDir, StorageError> {
        create_if_missing(path).map_err(|error| match error.kind() {
            ErrorKind::NotADirectory | ErrorKind::AlreadyExists => {
                StorageError::Foreign { file: display_path(path) }
            }
            _ => StorageError::creating(&display_path(path), &error),
        })?;

        let disk = Arc::new(RealDisk::new(path).map_err(|error| listing_error(path, &error))?);
        if !rewrite::is_unfinished(&*disk).map_err(|error| listing_error(path, &error))? {
            // Check before locking too, so that no LOCK file is left in a foreign directory.
            DirListing::read(&*disk, path)?;
        }
        refuse_old_formats(&disk, path)?;

        let lock = Some(Arc::new(DirLock::acquire(&disk, path, holder)?));
        // Recovery moves and removes files, so reject links first.
        check_files(&disk, path)?;
        rewrite::recover(&*disk)
            .map_err(|error| StorageError::creating(&display_path(path), &error))?;
        Ok(LockedDir { disk, path: path.to_owned(), lock })
    }
}

/// An open data directory. Dropping it releases the lock.
#[derive(Debug)]
pub struct Directory {
    /// The directory's files.
    pub disk: Arc<dyn Disk>,
    /// The settings that it was created with.
    pub format: Manifest,
    /// `true` if it was created just now, and so needs [`Directory::finish_creation`].
    pub is_new: bool,
    path: PathBuf,
    /// FORMAT's `nodes` line; `None` after a failed update.
    has_nodes: Mutex<Option<bool>>,
    aside: Mutex<AsideState>,
    /// `None` on a disk that no other process can reach.
    lock: Option<Arc<DirLock>>,
}

impl Directory {
    /// Opens the data directory at `path`. Returns it with the sorted names of its nodes.
    ///
    /// If it is missing, empty or incomplete, it is created with `settings`.
    ///
    /// # Errors
    /// E110 if another process has locked it, E106 if its clock differs from that of `settings`,
    /// E103 if it holds a foreign file, E104 if its format is unsupported, E101 if FORMAT is
    /// corrupt, E120 or E122 if it cannot be created.
    pub fn open(
        path: &Path,
        settings: &Manifest,
    ) -> Result<(Directory, Vec<String>), StorageError> {
        Directory::open_locked(LockedDir::lock(path)?, settings)
    }

    /// Like [`Directory::open`], without a lock, on a disk that no other process can reach.
    pub fn on_disk(
        disk: Arc<dyn Disk>,
        settings: &Manifest,
    ) -> Result<(Directory, Vec<String>), StorageError> {
        Directory::open_locked(LockedDir { disk, path: PathBuf::new(), lock: None }, settings)
    }

    /// Like [`Directory::open`], for a directory that is locked already.
    pub fn open_locked(
        locked_dir: LockedDir,
        settings: &Manifest,
    ) -> Result<(Directory, Vec<String>), StorageError> {
        let LockedDir { disk, path, lock } = locked_dir;
        let DirListing { has_format, has_format_tmp, mut names } = DirListing::read(&*disk, &path)?;
        let (format, has_nodes) =
            if has_format { read_format(&*disk, FORMAT)? } else { (*settings, false) };
        let directory = Directory {
            disk,
            format,
            is_new: !has_format,
            path,
            has_nodes: Mutex::new(Some(has_nodes)),
            aside: Mutex::new(AsideState::default()),
            lock,
        };

        if !has_format {
            // Move the nodes of an interrupted creation aside before replacing FORMAT.tmp. After a
            // crash, nodes without a valid FORMAT.tmp would make the directory look foreign.
            for name in names.drain(..) {
                directory.remove_node(&name)?;
            }
        }

        // Begin the creation of a new directory, or remove the leftover of an update of FORMAT.
        directory.update(FORMAT, |disk| {
            if !has_format {
                if has_format_tmp {
                    // The previous run may have moved nodes aside and crashed before the directory
                    // fsync.
                    disk.sync_dir("")?;
                }
                write_temporary(disk, FORMAT, &format.to_text(has_nodes))?;
            } else if has_format_tmp {
                disk.remove(FORMAT_TMP)?;
            }

            // Fsync even if FORMAT exists, because its creator may have crashed right after the
            // rename. A power loss would then bring FORMAT.tmp back, and the next start would move
            // the nodes aside. If there is a shutdown marker, its removal brings that fsync.
            if has_format && disk.contains(Note::Closed.name())? {
                return Ok(());
            }
            disk.sync_dir("")
        })?;

        if format.clock != settings.clock {
            let is_simulated = format.clock == ClockKind::Virtual;
            return Err(StorageError::OtherClock {
                directory: display_path(&directory.path),
                is_simulated,
            });
        }
        Ok((directory, names))
    }

    /// Makes a new directory permanent: from now on a restart recovers its nodes.
    ///
    /// Call it when each node durably holds the first topology, and before any client is served.
    pub fn finish_creation(&self) -> Result<(), StorageError> {
        self.update(FORMAT, |disk| rename_temporary(disk, FORMAT))
    }

    /// Records durably in FORMAT whether there are nodes. Does nothing if FORMAT says so already.
    ///
    /// Pass `true` once a node's WAL durably holds a topology that names it. Pass `false` once
    /// every WAL holds a topology without nodes, and before the last WAL is removed.
    pub fn set_has_nodes(&self, has_nodes: bool) -> Result<(), StorageError> {
        let mut state = lock(&self.has_nodes);
        if *state == Some(has_nodes) {
            return Ok(());
        }

        // Leave `None` on failure, because either version of FORMAT may then be on disk.
        *state = None;
        self.replace_format(has_nodes)?;
        *state = Some(has_nodes);
        Ok(())
    }

    /// Rewrites a FORMAT of an earlier version. A failure is ignored, because a directory must open
    /// even on a full disk, and the next start tries again.
    fn upgrade_format(&self) {
        let has_nodes = self.has_nodes();
        let text = read_text(&*self.disk, FORMAT, MAX_FORMAT_BYTES);
        if text.is_ok_and(|text| text != self.format.to_text(has_nodes)) {
            let _ = self.replace_format(has_nodes);
        }
    }

    fn replace_format(&self, has_nodes: bool) -> Result<(), StorageError> {
        self.update(FORMAT, |disk| {
            write_temporary(disk, FORMAT, &self.format.to_text(has_nodes))?;
            disk.sync_dir("")?;
            rename_temporary(disk, FORMAT)
        })
    }

    /// Returns `true` if FORMAT says that there are nodes.
    pub fn has_nodes(&self) -> bool {
        *lock(&self.has_nodes) == Some(true)
    }

    /// Fails with E102 if FORMAT says that there are nodes. Call it when no WAL was found.
    pub fn expect_no_nodes(&self) -> Result<(), StorageError> {
        if self.has_nodes() {
            Err(StorageError::AllWalsGone { directory: display_path(&self.path) })
        } else {
            Ok(())
        }
    }

    /// Fails with E106 if the directory belongs to a `kvsim node` process. Such a directory holds
    /// the WAL of only one member, so the embedded store would consider the other WALs lost.
    pub(crate) fn refuse_live_node(&self) -> Result<(), StorageError> {
        let has_peers = !self.read_note(Note::Peers)?.is_empty();
        if has_peers {
            Err(StorageError::OfLiveNode { directory: display_path(&self.path) })
        } else {
            Ok(())
        }
    }

    /// Returns the contents of a metadata file, or an empty string if it does not exist.
    pub fn read_note(&self, note: Note) -> Result<String, StorageError> {
        note.read(&*self.disk)
    }

    /// Replaces a metadata file atomically and durably.
    pub fn write_note(&self, note: Note, text: &str) -> Result<(), StorageError> {
        self.update(note.name(), |disk| note.write(disk, text))
    }

    /// Like [`Directory::write_note`], but skips the write if the contents are unchanged.
    pub fn update_note(&self, note: Note, text: &str) -> Result<(), StorageError> {
        if self.read_note(note)? == text { Ok(()) } else { self.write_note(note, text) }
    }

    /// Like [`Directory::write_note`], with a checksum in the first line.
    pub fn write_checked_note(&self, note: Note, text: &str) -> Result<(), StorageError> {
        self.write_note(note, &with_checksum(text))
    }

    /// Reads a file written by [`Directory::write_checked_note`]. Returns `None` if it is missing
    /// or corrupt.
    pub fn read_checked_note(&self, note: Note) -> Result<Option<String>, StorageError> {
        let contents = self.read_note(note)?;
        let Some((first_line, text)) = contents.split_once('\n') else { return Ok(None) };
        if first_line == checksum_line(text) { Ok(Some(text.to_owned())) } else { Ok(None) }
    }

    /// Returns `true` if a lock keeps other processes out, as it does for real files.
    pub fn is_locked(&self) -> bool {
        self.lock.is_some()
    }

    /// Checks that the next start would find this same data directory (FILE-1). Creation must have
    /// finished.
    pub fn verify(&self) -> Result<(), StorageError> {
        if !DirListing::read(&*self.disk, &self.path)?.has_format {
            return Err(StorageError::NoFormat { directory: display_path(&self.path) });
        }
        let (format, _) = read_format(&*self.disk, FORMAT)?;
        if format == self.format {
            Ok(())
        } else {
            Err(StorageError::DamagedFormat { file: FORMAT.to_owned() })
        }
    }

    /// Fails with E140 if a flag that the user gave differs from the setting that the directory was
    /// created with.
    pub fn check_flags(
        &self,
        replicas: Option<u8>,
        vnodes: Option<u16>,
    ) -> Result<(), StorageError> {
        let check = |setting, given: Option<u64>, kept| match given {
            Some(given) if given != kept => Err(StorageError::Contradiction {
                setting,
                given,
                kept,
                directory: display_path(&self.path),
            }),
            _ => Ok(()),
        };
        check("replicas", replicas.map(u64::from), self.format.replicas.into())?;
        check("vnodes", vnodes.map(u64::from), self.format.vnodes.into())
    }

    /// Runs `write`, which changes the file `name`. An I/O error is reported with that file's path.
    fn update(
        &self,
        name: &str,
        write: impl FnOnce(&dyn Disk) -> io::Result<()>,
    ) -> Result<(), StorageError> {
        write(&*self.disk)
            .map_err(|error| StorageError::creating(&display_path(&self.path.join(name)), &error))
    }
}

/// Returns the number that identifies a node in every segment of its WAL.
///
/// It detects files from another node, or from a node with the same name in another cluster.
pub fn node_uid(cluster_uid: u64, name: &str, node: NodeId) -> u64 {
    xxh3_64_with_seed(&[name.as_bytes(), &node.0.to_le_bytes()].concat(), cluster_uid)
}

impl Manifest {
    /// Returns the text of FORMAT. It ends with a checksum against bit rot and editing.
    ///
    /// ```text
    /// kvsim data directory
    /// format: 3
    /// clock: virtual
    /// copies: 3
    /// vnodes: 128
    /// cluster: <16 hex digits>
    /// nodes: some
    /// check: <16 hex digits>
    /// ```
    fn to_text(self, has_nodes: bool) -> String {
        self.to_text_in(FORMAT_VERSION, has_nodes)
    }

    fn to_text_in(self, version: u32, has_nodes: bool) -> String {
        let nodes = if has_nodes { "some" } else { "none" };
        let Manifest { clock, replicas, vnodes, cluster_uid: uid } = self;
        let clock = clock.name();
        let text = format!(
            "{TITLE}\nformat: {version}\nclock: {clock}\ncopies: {replicas}\n\
             vnodes: {vnodes}\ncluster: {uid:016x}\nnodes: {nodes}\n"
        );
        format!("{text}check: {:016x}\n", xxh3_64_with_seed(text.as_bytes(), 0))
    }

    /// Parses FORMAT into the manifest, and whether the directory has nodes. Returns `None` unless
    /// `text` is exactly what [`Manifest::to_text`] writes, in a known version.
    fn from_text(text: &str) -> Option<(Manifest, bool)> {
        let field =
            |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let format = Manifest {
            clock: ClockKind::ALL.into_iter().find(|kind| Some(kind.name()) == field("clock"))?,
            replicas: field("copies")?.parse().ok()?,
            vnodes: field("vnodes")?.parse().ok()?,
            cluster_uid: u64::from_str_radix(field("cluster")?, 16).ok()?,
        };
        let has_nodes = field("nodes")? == "some";
        // Re-encoding verifies the checksum and every other byte at once.
        let is_intact = (OLDEST_VERSION..=FORMAT_VERSION)
            .any(|version| format.to_text_in(version, has_nodes) == text);
        if is_intact { Some((format, has_nodes)) } else { None }
    }
}

/// The entries of a data directory.
#[derive(Debug, Default)]
struct DirListing {
    has_format: bool,
    has_format_tmp: bool,
    /// The names of the nodes' directories.
    names: Vec<String>,
}

impl DirListing {
    /// Lists the directory. Fails with E103 if it is not a data directory.
    fn read(disk: &dyn Disk, path: &Path) -> Result<DirListing, StorageError> {
        let entries = disk.list("").map_err(|error| listing_error(path, &error))?;
        let is_rewriting =
            entries.iter().any(|entry| entry == rewrite::BEGUN || entry == rewrite::DONE);

        let mut listing = DirListing::default();
        for entry in &entries {
            let is_undo_file = is_rewriting && entry.starts_with(rewrite::OLD);
            let is_aside = entry.starts_with(aside::PREFIX);
            if entry == LOCK || is_note(entry) || is_undo_file || is_aside {
                continue;
            }

            if entry == FORMAT {
                listing.has_format = true;
            } else if entry == FORMAT_TMP {
                listing.has_format_tmp = true;
            } else if let Some(name) = entry.strip_suffix('/')
                && check_name(name).is_ok()
            {
                listing.names.push(name.to_owned());
            } else {
                return Err(StorageError::Foreign { file: display_path(&path.join(entry)) });
            }
        }

        listing.check_format(disk, path)?;
        Ok(listing)
    }

    /// Fails with E103 if there are nodes without FORMAT, unless their creation was interrupted.
    fn check_format(&self, disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
        if self.has_format || self.names.is_empty() {
            return Ok(());
        }

        // If another process is creating the directory, it may have renamed FORMAT.tmp to FORMAT
        // since the listing. Accept that here, because locking will fail anyway.
        let is_incomplete = self.has_format_tmp
            && (read_format(disk, FORMAT_TMP).is_ok() || disk.open(FORMAT).is_ok());
        if is_incomplete {
            return Ok(());
        }

        // The directory is rejected either way. A segment shows that it is a data directory that
        // has lost its FORMAT.
        for name in &self.names {
            if !WalFiles::list(disk, name)?.segments.is_empty() {
                return Err(StorageError::NoFormat { directory: display_path(path) });
            }
        }
        Err(StorageError::Foreign { file: display_path(&path.join(&self.names[0])) })
    }
}

/// Fails with E104 if FORMAT or any segment has an old format.
///
/// A refused directory must stay unchanged, so this runs first: locking writes to LOCK, and
/// recovery may repair one node's WAL before it reads the next. All other errors are ignored here,
/// because without the lock another process may be changing the files.
fn refuse_old_formats(disk: &RealDisk, path: &Path) -> Result<(), StorageError> {
    for name in list_files(disk, path).unwrap_or_default() {
        let is_old = if name.ends_with(".wal") {
            let header = disk.open(&name).and_then(|file| file.read(0, HEADER_BYTES as u64));
            header.is_ok_and(|header| SegmentHeader::decode(&header) == Err(HeaderError::Older))
        } else {
            name == FORMAT && matches!(read_format(disk, FORMAT), Err(StorageError::Older { .. }))
        };
        if is_old {
            return Err(StorageError::Older { file: display_path(&path.join(name)) });
        }
    }
    Ok(())
}

/// Fails with E103 if the directory holds a link or a special file, or if `_UNDO/` holds a foreign
/// file.
///
/// Hard links are checked only here, at startup, so that a hard-link backup does not stop a running
/// node.
fn check_files(disk: &RealDisk, path: &Path) -> Result<(), StorageError> {
    for name in list_files(disk, path)? {
        let file = display_path(&path.join(&name));
        // A non-UTF-8 name fails this lookup. It is rejected later as a foreign file.
        let is_plain = if_found(disk.is_plain(&name))
            .map_err(|error| StorageError::reading(&file, 0, &error))?;
        if is_plain == Some(false) {
            return Err(StorageError::NotPlain { file });
        }
    }
    Ok(())
}

/// Lists the files of the directory, of its nodes and of `_UNDO/`. Fails with E103 if `_UNDO/`
/// holds a foreign file.
fn list_files(disk: &RealDisk, path: &Path) -> Result<Vec<String>, StorageError> {
    let mut names = disk.list("").map_err(|error| listing_error(path, &error))?;

    // Descend only into the directories that kvsim may have created.
    let mut dirs = Vec::new();
    for name in &names {
        if let Some(dir) = name.strip_suffix('/')
            && (dir == rewrite::OLD || check_name(dir).is_ok())
        {
            dirs.push(dir.to_owned());
        }
    }
    for dir in dirs {
        let files = disk
            .list(&dir)
            .map_err(|error| StorageError::reading(&display_path(&path.join(&dir)), 0, &error))?;
        for name in files {
            if dir == rewrite::OLD && rewrite::original_name(&name).is_none() {
                return Err(StorageError::Foreign {
                    file: display_path(&path.join(dir).join(name)),
                });
            }
            names.push(format!("{dir}/{name}"));
        }
    }

    names.retain(|name| !name.ends_with('/'));
    Ok(names)
}

/// Returns `true` for the name of a [`Note`] or of its temporary file.
fn is_note(name: &str) -> bool {
    Note::ALL.iter().any(|note| note.name() == name.trim_end_matches(TEMPORARY))
}

fn display_path(path: &Path) -> String {
    path.display().to_string()
}

/// Converts a failure to open or list the directory.
fn listing_error(path: &Path, error: &io::Error) -> StorageError {
    match error.kind() {
        ErrorKind::NotADirectory => StorageError::Foreign { file: display_path(path) },
        _ => StorageError::reading(&display_path(path), 0, error),
    }
}

/// Creates the directory durably and for its owner alone, unless it exists.
fn create_if_missing(path: &Path) -> io::Result<()> {
    let is_missing = |dir: &&Path| !dir.as_os_str().is_empty() && !dir.exists();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let mut builder = fs::DirBuilder::new();
    // On Windows it inherits the access rules of its parent.
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    builder.recursive(true).create(path)?;
    missing.into_iter().try_for_each(sync_name)
}

/// Makes the name of a new file or directory durable.
pub fn sync_name(path: &Path) -> io::Result<()> {
    // The parent of a relative path with one part is empty, which cannot be opened.
    let parent = match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    RealDisk::new(parent)?.sync_dir("")
}

/// Reads FORMAT or FORMAT.tmp. Returns the manifest, and whether the directory has nodes.
fn read_format(disk: &dyn Disk, name: &str) -> Result<(Manifest, bool), StorageError> {
    let text = read_text(disk, name, MAX_FORMAT_BYTES)?;
    let file = name.to_owned();
    let mut lines = text.lines();
    let title = lines.next();
    let version = lines.next().and_then(|line| line.strip_prefix("format: ")?.parse().ok());

    // Check the version first, because another version's FORMAT would fail to parse and look
    // corrupt.
    if title == Some(TITLE)
        && let Some(found) = version
    {
        if found > FORMAT_VERSION && !has_damaged_version(&text, found) {
            return Err(StorageError::Newer { file, found, known: FORMAT_VERSION });
        }
        if found < OLDEST_VERSION && !has_damaged_version(&text, found) {
            return Err(StorageError::Older { file });
        }
    }

    // A FORMAT without the title counts as corrupt, not as foreign, because the hint for a foreign
    // file would have the user remove FORMAT.
    Manifest::from_text(&text).ok_or(StorageError::DamagedFormat { file })
}

/// Returns `true` if the version number `found` in FORMAT is corrupt: the checksum matches once a
/// known version replaces it.
fn has_damaged_version(text: &str, found: u32) -> bool {
    (OLDEST_VERSION..=FORMAT_VERSION).any(|known| {
        let repaired = text.replacen(&format!("format: {found}"), &format!("format: {known}"), 1);
        Manifest::from_text(&repaired).is_some()
    })
}

fn with_checksum(text: &str) -> String {
    format!("{}\n{text}", checksum_line(text))
}

fn checksum_line(text: &str) -> String {
    format!("check: {:016x}", xxh3_64(text.as_bytes()))
}

/// Reads at most `limit` bytes of a file.
fn read_text(disk: &dyn Disk, name: &str, limit: u64) -> Result<String, StorageError> {
    let bytes = disk.open(name).and_then(|file| file.read(0, file.size()?.min(limit)));
    let bytes = bytes.map_err(|error| StorageError::reading(name, 0, &error))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Writes and fsyncs `<name>.tmp`, replacing an old one.
fn write_temporary(disk: &dyn Disk, name: &str, text: &str) -> io::Result<()> {
    create_temporary(disk, name, text)?.sync()
}

/// Like [`write_temporary`], without the fsync.
fn create_temporary(disk: &dyn Disk, name: &str, text: &str) -> io::Result<Arc<dyn DiskFile>> {
    let temporary = temporary_name(name);
    if disk.contains(&temporary)? {
        disk.remove(&temporary)?;
    }
    let file = disk.create(&temporary)?;
    file.append(text.as_bytes())?;
    Ok(file)
}

fn temporary_name(name: &str) -> String {
    format!("{name}{TEMPORARY}")
}

/// Renames `<name>.tmp` to `name`, durably.
fn rename_temporary(disk: &dyn Disk, name: &str) -> io::Result<()> {
    disk.rename(&temporary_name(name), name)?;
    disk.sync_dir("")
}

pub const LOCK: &str = "LOCK";
pub const FORMAT: &str = "FORMAT";
const FORMAT_TMP: &str = "FORMAT.tmp";
/// The first line of FORMAT.
const TITLE: &str = "kvsim data directory";
/// The version of FORMAT, and of the directory's layout, that this code writes.
const FORMAT_VERSION: u32 = 3;
/// The oldest version that it reads.
const OLDEST_VERSION: u32 = 2;
/// The suffix of a file that is being written.
const TEMPORARY: &str = ".tmp";
/// The size limit of a metadata file: enough for one line per node in the largest cluster.
const MAX_NOTE_BYTES: u64 = 1 << 20;
/// The read limit for FORMAT.
const MAX_FORMAT_BYTES: u64 = 4_096;

#[cfg(test)]
mod tests;
