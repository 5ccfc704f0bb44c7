//! Disk fault injection: a full disk, read errors, failing or lying fsyncs, and a crash at a chosen
//! step.
//!
//! It wraps any disk. Every call that changes something is a numbered step. A test runs a scenario
//! once to count its steps, and then once for each step with a crash there. The wrapper also tracks
//! how much of each file was synced, so it can simulate a power loss by truncating the files, even
//! real ones.
//!
//! Bytes that a file had when the wrapper first opened it count as synced. Directory entries count
//! as durable at once; [`MemoryDisk`] models their loss.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};

use super::{Disk, DiskFile, MemoryDisk, is_inside};
use crate::storage::lock;
use crate::types::sync::{Arc, Mutex};

/// A failure mode of fsync.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum SyncFault {
    /// Fsyncs succeed.
    #[default]
    None,
    /// The next fsync fails. Later fsyncs of that file report success and sync nothing, as Linux
    /// did ("fsyncgate").
    OnceThenLie,
    /// Every fsync fails.
    Always,
}

/// A failure mode of reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReadFault {
    /// Reads succeed.
    #[default]
    None,
    /// The next read is an I/O error.
    Once,
    /// Every read is an I/O error.
    Error,
    /// Every read fills half of its buffer and then fails.
    Short,
}

/// The effect of the step during which the machine crashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CrashEffect {
    /// The step has no effect.
    Nothing,
    /// An append writes half of its bytes. Other steps have no effect.
    Half,
    /// The step has its whole effect, but reports an error.
    Whole,
}

/// A disk with injected faults.
#[derive(Debug)]
pub struct FaultyDisk {
    inner: Arc<dyn Disk>,
    state: Arc<Mutex<FaultState>>,
}

impl FaultyDisk {
    /// Wraps `inner`, without any fault yet.
    pub fn new(inner: Arc<dyn Disk>) -> FaultyDisk {
        FaultyDisk { inner, state: Arc::default() }
    }

    /// Sets the free space, or removes the limit. An append that does not fit writes what fits and
    /// then fails.
    pub fn set_room(&self, bytes: Option<u64>) {
        lock(&self.state).free_bytes = bytes;
    }

    /// Sets how fsyncs of files and directories fail from now on.
    pub fn fail_syncs(&self, fault: SyncFault) {
        self.fail_syncs_after(0, fault);
    }

    /// Sets how fsyncs fail after `good` more have succeeded.
    pub fn fail_syncs_after(&self, good: u64, fault: SyncFault) {
        let mut state = lock(&self.state);
        state.good_syncs = good;
        state.sync_fault = fault;
    }

    /// Sets how reads fail from now on.
    pub fn fail_reads(&self, fault: ReadFault) {
        self.fail_reads_after(0, fault);
    }

    /// Sets how reads fail after `good` more have succeeded.
    pub fn fail_reads_after(&self, good: u64, fault: ReadFault) {
        let mut state = lock(&self.state);
        state.good_reads = good;
        state.read_fault = fault;
    }

    /// Simulates bit rot: reads of an open file see one flipped bit. The file itself is unchanged.
    pub fn set_rot(&self, name: &str, offset: u64, bit: u64) {
        let mut state = lock(&self.state);
        state.rot =
            state.files.get(name).map(|file| BitFlip { file: Arc::clone(file), offset, bit });
    }

    /// Clears the bit rot. Returns its file, offset and bit, unless the file has since been removed
    /// or replaced.
    pub fn take_rot(&self) -> Option<(String, u64, u64)> {
        let mut state = lock(&self.state);
        let BitFlip { file: flipped_file, offset, bit } = state.rot.take()?;
        let (name, _) = state.files.iter().find(|(_, file)| Arc::ptr_eq(file, &flipped_file))?;
        Some((name.clone(), offset, bit))
    }

    /// Suspends or resumes read faults, including their countdown.
    pub fn hide_read_faults(&self, are_hidden: bool) {
        lock(&self.state).hides_read_faults = are_hidden;
    }

    /// Clears all space, read and fsync faults. Lost data stays lost.
    pub fn clear_faults(&self) {
        let mut state = lock(&self.state);
        state.free_bytes = None;
        state.good_syncs = 0;
        state.sync_fault = SyncFault::None;
        state.good_reads = 0;
        state.read_fault = ReadFault::None;
        for synced in state.files.values() {
            lock(synced).is_lying = false;
        }
    }

    /// Schedules a crash during `step`, counted from 0. All later calls fail.
    pub fn crash_at(&self, step: u64, effect: CrashEffect) {
        lock(&self.state).crash = Some((step, effect));
    }

    /// Returns the number of steps so far.
    pub fn steps(&self) -> u64 {
        lock(&self.state).steps
    }

    /// Returns `true` if the scheduled crash has happened.
    pub fn crashed(&self) -> bool {
        lock(&self.state).has_crashed
    }

    /// Truncates every file to its synced length and ends all faults. Returns the number of
    /// unsynced bytes.
    pub fn power_loss(&self) -> io::Result<u64> {
        self.lose_unsynced(|_, _, _| Ok(Vec::new()))
    }

    /// Like [`FaultyDisk::power_loss`], but leaves a torn write: a random prefix of the unsynced
    /// bytes, ending in garbage.
    pub fn power_loss_torn(&self, random: &mut dyn FnMut() -> u64) -> io::Result<u64> {
        self.lose_unsynced(|file, synced, unsynced| {
            let mut tail = file.read(synced, random() % (unsynced + 1))?;
            let intact = random() % (tail.len() as u64 + 1);
            for byte in &mut tail[intact as usize..] {
                *byte ^= random() as u8;
            }
            Ok(tail)
        })
    }

    /// Returns a copy of the files in `dir` as a power loss would leave them now. It triggers no
    /// fault.
    pub fn durable_image(&self, dir: &str) -> io::Result<MemoryDisk> {
        let image = MemoryDisk::new();
        for name in self.inner.list(dir)?.into_iter().filter(|name| !name.ends_with('/')) {
            let name = format!("{dir}/{name}");
            let file = self.inner.open(&name)?;
            let durable = self.synced(&name)?.min(file.size()?);
            image.plant(&name, &file.read(0, durable)?);
        }
        Ok(image)
    }

    /// Returns the number of a file's bytes that are certain to survive a power loss.
    pub fn synced(&self, name: &str) -> io::Result<u64> {
        let synced = lock(&self.state).files.get(name).map(|synced| lock(synced).bytes);
        match synced {
            Some(bytes) => Ok(bytes),
            // The wrapper has not opened this file, so all its bytes count as synced.
            None => self.inner.open(name)?.size(),
        }
    }

    /// Replaces the unsynced bytes of each file by `tail(file, synced length, unsynced length)`.
    fn lose_unsynced(
        &self,
        mut tail: impl FnMut(&dyn DiskFile, u64, u64) -> io::Result<Vec<u8>>,
    ) -> io::Result<u64> {
        let mut total = 0;
        // Taking the whole state also ends all faults.
        for (name, synced) in std::mem::take(&mut *lock(&self.state)).files {
            let file = self.inner.open(&name)?;
            let synced = lock(&synced).bytes;
            let unsynced = file.size()?.saturating_sub(synced);
            if unsynced > 0 {
                total += unsynced;
                let tail = tail(&*file, synced, unsynced)?;
                file.truncate(synced)?;
                file.append(&tail)?;
                file.sync()?;
            }
        }
        Ok(total)
    }

    fn wrap(&self, name: &str, inner: Arc<dyn DiskFile>) -> io::Result<Arc<dyn DiskFile>> {
        let initial_state = SyncState { bytes: inner.size()?, is_lying: false };
        // A known file keeps its state. Otherwise opening it again would make its unsynced bytes
        // durable.
        let synced = lock(&self.state)
            .files
            .entry(name.to_owned())
            .or_insert_with(|| Arc::new(Mutex::new(initial_state)))
            .clone();
        Ok(Arc::new(FaultyFile { inner, synced, state: Arc::clone(&self.state) }))
    }
}

impl Disk for FaultyDisk {
    fn create(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        self.wrap(name, step(&self.state, || self.inner.create(name))?)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        lock(&self.state).check_alive()?;
        self.wrap(name, self.inner.open(name)?)
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        lock(&self.state).check_alive()?;
        self.inner.list(dir)
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        step(&self.state, || self.inner.create_dir(dir))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        step(&self.state, || {
            self.inner.rename(from, to)?;

            // A renamed file keeps its sync state. A renamed directory must have been synced, so
            // its files are forgotten.
            let files = &mut lock(&self.state).files;
            let moved = files.remove(from);
            files.retain(|name, _| name != to && !is_inside(name, from));
            if let Some(synced) = moved {
                files.insert(to.to_owned(), synced);
            }
            Ok(())
        })
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        step(&self.state, || {
            self.inner.remove(name)?;
            lock(&self.state).files.remove(name);
            Ok(())
        })
    }

    fn remove_dir_all(&self, dir: &str) -> io::Result<()> {
        step(&self.state, || {
            self.inner.remove_dir_all(dir)?;
            lock(&self.state).files.retain(|name, _| !is_inside(name, dir));
            Ok(())
        })
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        step(&self.state, || {
            lock(&self.state).next_sync()?;
            self.inner.sync_dir(dir)
        })
    }
}

#[derive(Debug, Default)]
struct FaultState {
    /// The free space; `None` if it is unlimited.
    free_bytes: Option<u64>,
    /// The number of fsyncs that still succeed before `sync_fault` applies.
    good_syncs: u64,
    sync_fault: SyncFault,
    /// The number of reads that still succeed before `read_fault` applies.
    good_reads: u64,
    read_fault: ReadFault,
    rot: Option<BitFlip>,
    hides_read_faults: bool,
    /// The step during which the machine crashes, and how much of that step takes effect.
    crash: Option<(u64, CrashEffect)>,
    steps: u64,
    has_crashed: bool,
    /// The files that the wrapper has opened, by name.
    files: BTreeMap<String, Arc<Mutex<SyncState>>>,
}

/// A bit that reads see flipped, although the file is unchanged.
#[derive(Debug)]
struct BitFlip {
    file: Arc<Mutex<SyncState>>,
    /// The offset of the byte in the file.
    offset: u64,
    /// The number of the bit in that byte.
    bit: u64,
}

impl FaultState {
    fn check_alive(&self) -> io::Result<()> {
        if self.has_crashed { Err(crash()) } else { Ok(()) }
    }

    /// Counts a step. Returns its effect if the machine crashes during it.
    fn next_step(&mut self) -> io::Result<Option<CrashEffect>> {
        self.check_alive()?;
        let effect = match self.crash {
            Some((step, effect)) if step == self.steps => Some(effect),
            _ => None,
        };
        self.steps += 1;
        self.has_crashed = effect.is_some();
        Ok(effect)
    }

    /// Counts an append of `length` bytes. Returns how many of them reach the disk, and the result
    /// to report.
    fn next_append(&mut self, length: usize) -> io::Result<(usize, io::Result<()>)> {
        match self.next_step()? {
            Some(CrashEffect::Nothing) => return Err(crash()),
            Some(CrashEffect::Half) => return Ok((length / 2, Err(crash()))),
            Some(CrashEffect::Whole) => return Ok((length, Err(crash()))),
            None => {}
        }

        if let Some(free_bytes) = &mut self.free_bytes {
            if *free_bytes < length as u64 {
                let written_bytes = std::mem::take(free_bytes) as usize;
                return Ok((written_bytes, Err(ErrorKind::StorageFull.into())));
            }
            *free_bytes -= length as u64;
        }
        Ok((length, Ok(())))
    }

    /// Counts a read, and returns its fault.
    fn next_read(&mut self) -> io::Result<ReadFault> {
        self.check_alive()?;
        if self.hides_read_faults {
            return Ok(ReadFault::None);
        }
        if self.good_reads > 0 {
            self.good_reads -= 1;
            return Ok(ReadFault::None);
        }

        let fault = self.read_fault;
        if fault == ReadFault::Once {
            self.read_fault = ReadFault::None;
        }
        Ok(fault)
    }

    /// Returns the offset and the bit that a read of `file` sees flipped.
    fn rot_in(&self, file: &Arc<Mutex<SyncState>>) -> Option<(u64, u64)> {
        let rot = self.rot.as_ref()?;
        if self.hides_read_faults || !Arc::ptr_eq(&rot.file, file) {
            return None;
        }
        Some((rot.offset, rot.bit))
    }

    /// Counts an fsync, and returns its result.
    fn next_sync(&mut self) -> io::Result<()> {
        if self.good_syncs > 0 {
            self.good_syncs -= 1;
            return Ok(());
        }

        match self.sync_fault {
            SyncFault::None => return Ok(()),
            SyncFault::OnceThenLie => self.sync_fault = SyncFault::None,
            SyncFault::Always => {}
        }
        Err(io::Error::other("injected sync failure"))
    }
}

/// Counts a step and performs it, unless the machine crashes first.
fn step<T>(state: &Mutex<FaultState>, perform: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let effect = lock(state).next_step()?;
    match effect {
        None => perform(),
        Some(CrashEffect::Whole) => {
            perform()?;
            Err(crash())
        }
        Some(CrashEffect::Nothing | CrashEffect::Half) => Err(crash()),
    }
}

/// The durable length of a file, as the wrapper tracks it.
#[derive(Debug)]
struct SyncState {
    bytes: u64,
    /// Set when an fsync of the file fails. Later fsyncs report success and do nothing, until all
    /// unsynced bytes are written again.
    is_lying: bool,
}

#[derive(Debug)]
struct FaultyFile {
    inner: Arc<dyn DiskFile>,
    synced: Arc<Mutex<SyncState>>,
    state: Arc<Mutex<FaultState>>,
}

impl DiskFile for FaultyFile {
    fn size(&self) -> io::Result<u64> {
        lock(&self.state).check_alive()?;
        self.inner.size()
    }

    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let (length, result) = lock(&self.state).next_append(bytes.len())?;
        self.inner.append(&bytes[..length])?;
        result
    }

    fn rewrite(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        step(&self.state, || {
            if lock(&self.state)
                .free_bytes
                .is_some_and(|free_bytes| free_bytes < bytes.len() as u64)
            {
                return Err(ErrorKind::StorageFull.into());
            }
            self.inner.rewrite(offset, bytes)?;

            // Fsyncs work again once all unsynced bytes have been rewritten.
            let mut synced = lock(&self.synced);
            let end = offset + bytes.len() as u64;
            if offset <= synced.bytes && end == self.inner.size()? {
                synced.is_lying = false;
            }
            Ok(())
        })
    }

    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        let mut state = lock(&self.state);
        let fault = state.next_read()?;
        let rot = state.rot_in(&self.synced);
        drop(state);

        match fault {
            ReadFault::None => {
                self.inner.read_at(offset, buffer)?;
                if let Some((rot_offset, bit)) = rot
                    && let Some(index) = rot_offset.checked_sub(offset)
                    && let Some(byte) = buffer.get_mut(index as usize)
                {
                    *byte ^= 1 << bit;
                }
                Ok(())
            }
            ReadFault::Once | ReadFault::Error => Err(io::Error::other("injected read failure")),
            ReadFault::Short => {
                let half = buffer.len() / 2;
                self.inner.read_at(offset, &mut buffer[..half])?;
                Err(ErrorKind::UnexpectedEof.into())
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        step(&self.state, || {
            // Read the size first, because fsync guarantees nothing about concurrent appends.
            let size = self.inner.size()?;
            let result = lock(&self.state).next_sync();
            let mut synced = lock(&self.synced);
            if result.is_err() {
                synced.is_lying = true;
            }
            if !synced.is_lying {
                self.inner.sync()?;
                synced.bytes = size;
            }
            result
        })
    }

    fn truncate(&self, size: u64) -> io::Result<()> {
        step(&self.state, || {
            self.inner.truncate(size)?;
            let mut synced = lock(&self.synced);
            synced.bytes = synced.bytes.min(size);
            Ok(())
        })
    }
}

fn crash() -> io::Error {
    io::Error::other("the machine is down")
}
