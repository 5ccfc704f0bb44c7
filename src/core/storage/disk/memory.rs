//! An in-memory file system that models what survives a crash.
//!
//! The disk tracks what is durable: the bytes of each file at its last fsync, and the entries of
//! each directory at its last `sync_dir`. As on a real disk, data survives a power loss only if
//! both its bytes and its name were synced. The `after_*` methods return the disk that a machine
//! would find on restart.
//!
//! Torn writes and garbage tails are modelled by [`FaultyDisk`](super::FaultyDisk).

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use super::{Disk, DiskFile, is_inside};
use crate::storage::lock;
use crate::types::sync::{Arc, Mutex};

/// Files in memory. A clone shares the files; an image from an `after_*` method shares nothing.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    tree: Arc<Mutex<DirTree>>,
}

impl MemoryDisk {
    /// Creates an empty disk.
    pub fn new() -> MemoryDisk {
        MemoryDisk::default()
    }

    /// Returns the disk after the process is killed: everything is there, but nothing has become
    /// more durable.
    #[must_use]
    pub fn after_kill(&self) -> MemoryDisk {
        let original = lock(&self.tree);
        let mut tree = original.clone();

        // The clone still shares its files with the original, so copy them. All references to one
        // file get the same copy. `original` keeps the files alive, so no address is reused.
        let mut copies = BTreeMap::new();
        for inode in tree.inodes_mut() {
            let Inode::File(file) = inode else { continue };
            let copy = copies
                .entry(Arc::as_ptr(file))
                .or_insert_with(|| Arc::new(Mutex::new(lock(file).clone())));
            *file = Arc::clone(copy);
        }
        MemoryDisk { tree: Arc::new(Mutex::new(tree)) }
    }

    /// Returns the disk after a power loss: the synced bytes of the files whose names were synced
    /// too.
    #[must_use]
    pub fn after_power_loss(&self) -> MemoryDisk {
        self.after_power_loss_choosing(&mut || false)
    }

    /// Returns the disk after a power loss that keeps all names, but only the synced bytes. It
    /// exposes a rename that comes before the fsync of its file.
    #[must_use]
    pub fn after_power_loss_keeping_names(&self) -> MemoryDisk {
        self.after_power_loss_choosing(&mut || true)
    }

    /// Returns the disk after a power loss that keeps the synced bytes, and each unsynced change of
    /// a directory for which `choose` returns `true`.
    #[must_use]
    pub fn after_power_loss_choosing(&self, choose: &mut dyn FnMut() -> bool) -> MemoryDisk {
        let tree = lock(&self.tree);
        let mut entries = tree.durable.clone();
        for (name, change) in &tree.pending {
            if choose() {
                entries.apply(name, change);
            }
        }

        let image = MemoryDisk::new();
        for (name, inode) in &entries.inodes {
            // A directory sorts before its entries, so this drops everything below a directory that
            // was lost.
            if !lock(&image.tree).visible.is_dir(parent(name)) {
                continue;
            }
            let inode = match inode {
                Inode::File(file) => Inode::File(synced_file(lock(file).durable())),
                Inode::Directory => Inode::Directory,
            };
            image.insert_durable(name, inode);
        }
        image
    }

    /// Simulates a power loss in place, for the entries of `dir` only. Keeps each unsynced change
    /// for which `choose` returns `true`, and returns the number lost.
    pub fn lose_unsynced_names(&self, dir: &str, choose: &mut dyn FnMut() -> bool) -> u64 {
        let DirTree { visible, durable, pending } = &mut *lock(&self.tree);
        let mut lost = 0;
        for (name, change) in pending.extract_if(.., |(name, _)| parent(name) == dir) {
            if choose() {
                durable.apply(&name, &change);
            } else {
                lost += 1;
            }
        }

        // Only the durable entries of `dir` remain visible.
        visible.inodes.retain(|name, _| parent(name) != dir);
        for (name, inode) in &durable.inodes {
            if parent(name) == dir {
                visible.inodes.insert(name.clone(), inode.clone());
            }
        }
        lost
    }

    /// Returns the bytes of all files, by name.
    pub fn dump(&self) -> BTreeMap<String, Vec<u8>> {
        let mut files = BTreeMap::new();
        for (name, inode) in &lock(&self.tree).visible.inodes {
            if let Inode::File(file) = inode {
                files.insert(name.clone(), lock(file).bytes.clone());
            }
        }
        files
    }

    /// Creates or replaces a file and its directory, durably.
    pub fn plant(&self, name: &str, bytes: &[u8]) {
        if let Some((dir, _)) = name.rsplit_once('/') {
            self.insert_durable(dir, Inode::Directory);
        }
        self.insert_durable(name, Inode::File(synced_file(bytes.to_vec())));
    }

    fn insert_durable(&self, name: &str, inode: Inode) {
        let mut tree = lock(&self.tree);
        tree.visible.inodes.insert(name.to_owned(), inode.clone());
        tree.durable.inodes.insert(name.to_owned(), inode);
    }
}

impl Disk for MemoryDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        let file = synced_file(Vec::new());
        let mut tree = lock(&self.tree);
        tree.visible.check_free(name)?;
        tree.change(name, DirChange::Create(Inode::File(Arc::clone(&file))));
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(lock(&self.tree).visible.file(name)?)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let tree = lock(&self.tree);
        tree.visible.check_dir(dir)?;
        let mut names = Vec::new();
        for (name, inode) in tree.visible.inodes.iter().filter(|(name, _)| parent(name) == dir) {
            let last_part = name[dir.len()..].trim_start_matches('/').to_owned();
            let is_dir = matches!(inode, Inode::Directory);
            names.push(if is_dir { last_part + "/" } else { last_part });
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        let mut tree = lock(&self.tree);
        if !tree.visible.is_dir(dir) {
            tree.visible.check_free(dir)?;
        }
        tree.change(dir, DirChange::Create(Inode::Directory));
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut tree = lock(&self.tree);
        // A file may replace another, but a directory needs a free name.
        let inode = if tree.visible.is_dir(from) {
            tree.visible.check_free(to)?;
            Inode::Directory
        } else {
            let file = tree.visible.file(from)?;
            tree.visible.check_dir(parent(to))?;
            Inode::File(file)
        };
        tree.change(to, DirChange::RenameFrom(from.to_owned(), inode));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut tree = lock(&self.tree);
        tree.visible.file(name)?;
        tree.change(name, DirChange::Remove);
        Ok(())
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        lock(&self.tree).change(dir, DirChange::Remove);
        Ok(())
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        let DirTree { visible, durable, pending } = &mut *lock(&self.tree);
        visible.check_dir(dir)?;
        for (name, change) in pending.extract_if(.., |(name, _)| parent(name) == dir) {
            durable.apply(&name, &change);
        }
        Ok(())
    }
}

/// The entries of all directories, as a reader sees them and as a power loss would leave them.
#[derive(Clone, Debug, Default)]
struct DirTree {
    visible: DirEntries,
    durable: DirEntries,
    /// The changes that lead from `durable` to `visible`. An fsync of the name's directory makes a
    /// change durable.
    pending: Vec<(String, DirChange)>,
}

impl DirTree {
    /// Changes the entry `name` visibly, but not yet durably.
    fn change(&mut self, name: &str, change: DirChange) {
        self.visible.apply(name, &change);
        self.pending.push((name.to_owned(), change));
    }

    /// Returns every reference to an inode: visible, durable or pending.
    fn inodes_mut(&mut self) -> impl Iterator<Item = &mut Inode> {
        let pending = self.pending.iter_mut().filter_map(|(_, change)| match change {
            DirChange::Create(inode) | DirChange::RenameFrom(_, inode) => Some(inode),
            DirChange::Remove => None,
        });
        self.visible.inodes.values_mut().chain(self.durable.inodes.values_mut()).chain(pending)
    }
}

#[derive(Clone, Debug)]
enum Inode {
    File(Arc<Mutex<FileContent>>),
    Directory,
}

impl Inode {
    fn is_same(&self, other: &Inode) -> bool {
        match (self, other) {
            (Inode::File(file), Inode::File(other)) => Arc::ptr_eq(file, other),
            (Inode::Directory, Inode::Directory) => true,
            _ => false,
        }
    }
}

#[derive(Clone, Debug)]
enum DirChange {
    Create(Inode),
    /// Moves this inode from the given name.
    RenameFrom(String, Inode),
    /// Removes a file, or a directory with everything in it.
    Remove,
}

/// Files and directories by their full names. The root is implied.
#[derive(Clone, Debug, Default)]
struct DirEntries {
    inodes: BTreeMap<String, Inode>,
}

impl DirEntries {
    fn file(&self, name: &str) -> io::Result<Arc<Mutex<FileContent>>> {
        match self.inodes.get(name) {
            Some(Inode::File(file)) => Ok(Arc::clone(file)),
            _ => Err(ErrorKind::NotFound.into()),
        }
    }

    fn is_dir(&self, name: &str) -> bool {
        name.is_empty() || matches!(self.inodes.get(name), Some(Inode::Directory))
    }

    fn check_dir(&self, dir: &str) -> io::Result<()> {
        if self.is_dir(dir) { Ok(()) } else { Err(ErrorKind::NotFound.into()) }
    }

    /// Checks that an entry `name` can be created.
    fn check_free(&self, name: &str) -> io::Result<()> {
        if self.inodes.contains_key(name) {
            Err(ErrorKind::AlreadyExists.into())
        } else {
            self.check_dir(parent(name))
        }
    }

    /// Applies a change. A rename has no effect if its source did not survive a power loss.
    fn apply(&mut self, name: &str, change: &DirChange) {
        match change {
            DirChange::Create(inode) => {
                self.inodes.insert(name.to_owned(), inode.clone());
            }
            DirChange::RenameFrom(from, inode) => {
                // The name may have gone back to an older file, which no disk would move instead.
                if !self.inodes.get(from).is_some_and(|found| found.is_same(inode)) {
                    return;
                }

                // Entries are kept by their full names, so those inside a directory are renamed
                // with it.
                let inside: Vec<_> =
                    self.inodes.extract_if(.., |other, _| is_inside(other, from)).collect();
                for (old, inode) in inside {
                    self.inodes.insert(format!("{name}{}", &old[from.len()..]), inode);
                }
                self.inodes.remove(from);
                self.inodes.insert(name.to_owned(), inode.clone());
            }
            DirChange::Remove => {
                self.inodes.retain(|other, _| other != name && !is_inside(other, name))
            }
        }
    }
}

/// Returns the directory part of `name`, which is `""` at the top.
fn parent(name: &str) -> &str {
    name.rsplit_once('/').map_or("", |(dir, _)| dir)
}

#[derive(Clone, Debug)]
struct FileContent {
    bytes: Vec<u8>,
    /// The number of `bytes` that survive a power loss.
    synced: usize,
    /// Durable bytes that an unsynced truncation has cut off. A power loss brings them back.
    cut: Vec<u8>,
}

impl FileContent {
    fn durable(&self) -> Vec<u8> {
        [&self.bytes[..self.synced], &self.cut].concat()
    }
}

fn synced_file(bytes: Vec<u8>) -> Arc<Mutex<FileContent>> {
    Arc::new(Mutex::new(FileContent { synced: bytes.len(), bytes, cut: Vec::new() }))
}

impl DiskFile for Mutex<FileContent> {
    fn size(&self) -> io::Result<u64> {
        Ok(lock(self).bytes.len() as u64)
    }

    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        lock(self).bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // An fsync never fails on this disk, so there is nothing to rewrite.
        assert!(
            lock(self).bytes[offset as usize..].starts_with(bytes),
            "a rewrite changes the file"
        );
        Ok(())
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let content = lock(self);
        let start = usize::try_from(offset).map_err(|_| ErrorKind::UnexpectedEof)?;
        let end = start.saturating_add(buffer.len());
        let bytes = content.bytes.get(start..end).ok_or(ErrorKind::UnexpectedEof)?;
        buffer.copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut content = lock(self);
        content.synced = content.bytes.len();
        content.cut.clear();
        Ok(())
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        let mut content = lock(self);
        let size = usize::try_from(size).map_err(|_| ErrorKind::InvalidInput)?;
        if size < content.synced {
            // The truncation is not durable before the next fsync, so the bytes are kept for a
            // power loss.
            content.cut = content.durable().split_off(size);
            content.synced = size;
        }
        content.bytes.resize(size, 0);
        Ok(())
    }
}
