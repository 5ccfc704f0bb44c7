//! Undo by replay: `back` and `goto`.
//!
//! A run follows from its seed, the files that it found and its commands (DET-1). So kvsim reaches an earlier state by
//! executing the commands before it again, on a new cluster. Commands that changed nothing are left out. A command that
//! was stopped in the middle is stopped at the same place. The event hash proves after each command that the replay is exact.
//!
//! On a data directory the replay is a [rewrite] that starts from a [`Snapshot`]. If it fails or is stopped, the session
//! goes on with the old cluster and the old files.
//!
//! Caveats: a file that was loaded is read again, and has to be as it was. The commands are kept with their values, as
//! long as the session lasts.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use xxhash_rust::xxh3::Xxh3;

use super::interrupt::CtrlC;
use super::snapshot::Snapshot;
use crate::answers::{PastCommand, SessionHistory};
use crate::cluster::{Backing, Cluster, ClusterConfig, Fault, ReplayPoint};
use crate::command::{Command, CommandError, ProgressFn, Response, UsageError, escape, execute, repeat};
use crate::storage::directory::{LockedDir, rewrite};
use crate::storage::disk::MemoryDisk;
use crate::types::Time;

/// The commands so far.
#[derive(Debug)]
pub(super) struct UndoLog {
    /// How the cluster was made.
    config: ClusterConfig,
    /// The data directory, and its state before the cluster was opened.
    directory: Option<(LockedDir, io::Result<Snapshot>)>,
    /// Why a rewrite could be neither committed nor rolled back. The next start may then discard what is written now.
    failure: Option<String>,
    done: Vec<UndoEntry>,
    /// Commands that the cluster refused without any event, each with the length of `done` then. `inevitable` needs them.
    refused: Vec<(usize, UndoEntry)>,
    /// True if `dump` is to read its keys and write no file.
    pub(super) is_dry_run: bool,
    /// The number of commands that a lesson has played. They cannot be undone.
    checkpoint: usize,
}

/// A command that changed something.
#[derive(Clone, Debug)]
struct UndoEntry {
    /// As it was typed.
    text: String,
    command: Command,
    /// The hash of the file that it loaded.
    file: Option<u64>,
    /// Where it was stopped.
    stop: Option<ReplayPoint>,
    began: Time,
    /// The event hash at its end.
    hash: u64,
    /// Its position in the transcript of the recording.
    position: u64,
}

impl UndoEntry {
    /// Returns why the file that it loaded cannot be loaded again.
    fn changed_file(&self) -> Option<String> {
        let Command::Load { path, .. } = &self.command else { return None };
        (self.file.is_none() || hash_of(path).ok() != self.file)
            .then(|| format!("{} has changed since it was loaded, or is a pipe", escape::path(path)))
    }
}

/// What was taken back, and the cluster without it.
pub(super) struct Rewound {
    /// As they were typed, in order.
    pub(super) undone: Vec<String>,
    pub(super) cluster: Cluster,
    /// The position in the transcript of the first command that was undone.
    pub(super) transcript_end: u64,
}

impl UndoLog {
    /// Starts a journal for a cluster that is about to be opened, in `directory` or in memory.
    pub(super) fn new(config: ClusterConfig, directory: Option<&LockedDir>) -> UndoLog {
        let directory = directory.map(|locked| (locked.clone(), Snapshot::take(&*locked.disk)));
        UndoLog {
            config,
            directory,
            failure: None,
            done: Vec::new(),
            refused: Vec::new(),
            is_dry_run: false,
            checkpoint: 0,
        }
    }

    /// Executes a command, and notes it if it changes anything.
    pub(super) fn execute(
        &mut self,
        cluster: &mut Cluster,
        (text, command): (String, Command),
        progress: ProgressFn<'_>,
    ) -> Result<Response, CommandError> {
        if !matches!(command, Command::Exit) {
            self.check_sound()?;
        }
        let (before, began) = (mark(cluster), cluster.now());
        let file = if let Command::Load { path, .. } = &command { hash_of(path).ok() } else { None };
        cluster.begin_command(None);
        let answer = if self.is_dry_run && matches!(command, Command::Dump { .. }) {
            repeat(cluster, command.clone(), progress);
            Ok(Response::Clock { now: cluster.now(), event_hash: cluster.event_hash() })
        } else {
            execute(cluster, command.clone(), progress)
        };
        let (stopped, looks) = cluster.stopped();
        // How far a dump came may have depended on where it wrote to.
        let stop = if matches!(command, Command::Dump { .. }) { Some(looks) } else { stopped };
        if !is_inspection(&command) {
            let done = UndoEntry {
                text,
                command,
                file,
                stop: stop.map(ReplayPoint::Poll),
                began,
                hash: cluster.event_hash(),
                position: cluster.transcript_position(),
            };
            if answer.is_ok() || mark(cluster) != before {
                self.done.push(done);
            } else if matches!(answer, Err(CommandError::Cluster(_))) {
                self.refused.push((self.done.len(), done));
            }
        }
        answer
    }

    /// Returns the session for replays in memory. An error is a sentence with a hint.
    pub(super) fn history(&mut self, event_hash: u64) -> Result<SessionHistory<'_>, String> {
        let files = MemoryDisk::new();
        if let Some((_, snapshot)) = &mut self.directory {
            let restored = match snapshot {
                Ok(snapshot) if snapshot.size() > MAX_REPLAYED_BYTES => Err("it is too large".to_owned()),
                Ok(snapshot) => snapshot.restore(&files).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            restored.map_err(|why| format!("the data directory cannot be replayed: {why}; try kvsim --ephemeral"))?;
        }
        let refused = self.refused.iter().map(|(place, done)| (*place, done));
        let mut all: Vec<_> = refused.chain(self.done.iter().enumerate()).collect();
        all.sort_by_key(|(place, _)| *place);
        if let Some(why) = all.iter().find_map(|(_, done)| done.changed_file()) {
            return Err(format!("{why}; restore the file"));
        }
        let commands = all.into_iter().map(|(_, UndoEntry { text, command, stop, .. })| PastCommand {
            text,
            command,
            stop: *stop,
        });
        Ok(SessionHistory { config: &self.config, files, commands: commands.collect(), event_hash })
    }

    /// Ends an `advance` that was played in parts since `began`, and notes it.
    pub(super) fn end_advance(&mut self, cluster: &mut Cluster, text: String, began: Time) {
        cluster.advance(Time(0));
        cluster.begin_command(None);
        let command = Command::Advance { duration: cluster.now().since(began) };
        let (hash, position) = (cluster.event_hash(), cluster.transcript_position());
        self.done.push(UndoEntry { text, command, file: None, stop: None, began, hash, position });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.done.is_empty()
    }

    pub(super) fn set_checkpoint(&mut self) {
        self.checkpoint = self.done.len();
    }

    /// Undoes the commands since the checkpoint, if there are any.
    pub(super) fn return_to_checkpoint(&mut self, interrupt: &CtrlC) -> Result<Option<Rewound>, CommandError> {
        (self.done.len() > self.checkpoint)
            .then(|| self.rewind(self.checkpoint, None, interrupt, &mut |_| Ok(())))
            .transpose()
    }

    /// Takes back the last `count` commands that were no mere questions, and what followed them.
    pub(super) fn back(
        &mut self,
        count: usize,
        interrupt: &CtrlC,
        progress: ProgressFn<'_>,
    ) -> Result<Rewound, CommandError> {
        let counted: Vec<usize> = (self.checkpoint..self.done.len())
            .filter(|at| self.done.get(*at).is_some_and(|done| !is_read(&done.command)))
            .collect();
        let first = counted.len().checked_sub(count).and_then(|at| counted.get(at));
        let Some(first) = first.copied() else {
            return Err(UsageError::NothingToUndo { asked: count, there: counted.len() }.into());
        };
        self.rewind(first, None, interrupt, progress)
    }

    /// Goes back to `time`, which is past: the command that was under way then is stopped there.
    pub(super) fn go_to(
        &mut self,
        time: Time,
        interrupt: &CtrlC,
        progress: ProgressFn<'_>,
    ) -> Result<Rewound, CommandError> {
        let count = self.done.partition_point(|done| done.began < time);
        if self.checkpoint > 0 && count <= self.checkpoint {
            let why = "the lesson has played up to a later time".to_owned();
            return Err(CommandError::CannotUndo { why, remedy: "type again to start over" });
        }
        self.rewind(count, Some(time), interrupt, progress)
    }

    /// Keeps the first `count` commands, the last of them only `until` then.
    fn rewind(
        &mut self,
        count: usize,
        until: Option<Time>,
        interrupt: &CtrlC,
        progress: ProgressFn<'_>,
    ) -> Result<Rewound, CommandError> {
        self.check_sound()?;
        let replayed = self.reset().and_then(|backing| self.replay(backing, count, until, interrupt, progress));
        if let Some((locked, _)) = &self.directory {
            let end = if replayed.is_ok() { rewrite::commit } else { rewrite::recover };
            self.failure = end(&*locked.disk).err().map(|error| error.to_string());
            self.check_sound()?;
        }
        let cluster = replayed?;
        self.refused.retain(|(place, _)| *place < count || *place == count && until.is_none());
        let transcript_end = self.done.get(count).map_or(u64::MAX, |done| done.position);
        let undone = self.done.drain(count..).filter(|done| !matches!(done.command, Command::Check { .. }));
        let undone = undone.map(|done| done.text).collect();
        if let (Some(last), Some(time)) = (self.done.last_mut(), until) {
            (last.stop, last.hash) = (Some(ReplayPoint::Time(time)), cluster.event_hash());
        }
        Ok(Rewound { undone, cluster, transcript_end })
    }

    fn check_sound(&self) -> Result<(), CommandError> {
        self.failure.clone().map_or(Ok(()), |why| Err(CommandError::UndoFailed { why }))
    }

    /// Returns files that are as the session found them.
    fn reset(&mut self) -> Result<Backing, CommandError> {
        let Some((locked, snapshot)) = &mut self.directory else { return Ok(Backing::Memory) };
        let snapshot = snapshot.as_mut().map_err(|error| CommandError::CannotUndo {
            why: format!("the data directory could not be copied at the start ({error})"),
            remedy: "next time, set TMPDIR to a place with room for it",
        })?;
        let restored = rewrite::begin(&*locked.disk).and_then(|()| snapshot.restore(&*locked.disk));
        restored.map_err(|error| CommandError::CannotUndo { why: error.to_string(), remedy: NEEDS_ROOM })?;
        Ok(Backing::Directory { locked: locked.clone(), copies: None, vnodes: None })
    }

    /// Opens a cluster, and executes the first `count` commands on it.
    fn replay(
        &self,
        backing: Backing,
        count: usize,
        until: Option<Time>,
        interrupt: &CtrlC,
        progress: ProgressFn<'_>,
    ) -> Result<Cluster, CommandError> {
        let (mut cluster, _) = Cluster::open(self.config.clone(), backing)?;
        if failed_disks(&cluster) > 0 {
            return Err(CommandError::CannotUndo { why: "the disk is full".to_owned(), remedy: NEEDS_ROOM });
        }
        cluster.set_interrupt(interrupt.flag());
        cluster.start_recording();
        for (nth, done) in (1..=count).zip(&self.done) {
            if let Some(why) = done.changed_file() {
                return Err(CommandError::CannotUndo {
                    why,
                    remedy: "restore the file, or go back to before the load",
                });
            }
            let cut = until.filter(|_| nth == count).map(|time| (time, failed_disks(&cluster)));
            cluster.begin_command(cut.map(|(time, _)| ReplayPoint::Time(time)).or(done.stop));
            repeat(&mut cluster, done.command.clone(), progress);
            cluster.begin_command(None);
            // They were reported when they ended.
            drop(cluster.take_clients());
            if interrupt.is_set() {
                return Err(CommandError::Stopped { command: "going back", holds: ": nothing was changed".to_owned() });
            }
            let is_exact = match cut {
                None => cluster.event_hash() == done.hash,
                // No hash is known for the middle of a command. Only the real disk can have changed its course.
                Some((time, failed)) => cluster.now() >= time && failed_disks(&cluster) <= failed,
            };
            if !is_exact {
                let why = format!("'{}' ends differently this time", escape::abbreviated(done.text.as_bytes()));
                let remedy = "free some space if the disk is full, or go back to before that command";
                return Err(CommandError::CannotUndo { why, remedy });
            }
        }
        Ok(cluster)
    }
}

/// Counts the nodes whose log has failed while no disk fault is injected.
fn failed_disks(cluster: &Cluster) -> usize {
    let failed = cluster.nodes().into_iter().filter(|node| matches!(node.state, "read-only" | "stopped"));
    failed.filter(|node| !node.faults.iter().any(|fault| matches!(fault, Fault::Disk { .. }))).count()
}

/// Each thread of `inevitable` holds a copy of the files, and recovers it for every replay.
const MAX_REPLAYED_BYTES: u64 = 32 << 20;
const NEEDS_ROOM: &str = "check that the disk has room for a second copy of the data";

/// What differs where a command that failed has changed something.
fn mark(cluster: &Cluster) -> (Time, u64) {
    (cluster.now(), cluster.event_hash())
}

/// Whether a command leaves the cluster as it is, whatever comes of it.
pub(super) fn is_inspection(command: &Command) -> bool {
    use Command as C;
    #[rustfmt::skip]
    let only_looks = matches!(
        command,
        C::PlanAddNode { .. } | C::PlanRemoveNode { .. } | C::Where { .. } | C::Keys { .. } | C::Count | C::Nodes
        | C::Show | C::Stats | C::Status { .. } | C::Members { .. } | C::Leader | C::Ring { .. } | C::Metrics
        | C::Events { .. } | C::Clock | C::Consistency { read: None, write: None } | C::ClearScreen | C::Timing { .. }
        | C::History { .. } | C::Help { .. } | C::Exit
    );
    only_looks
}

/// Reads change caches and clocks, and `check` flushes logs, but nobody means them by what is to be taken back.
fn is_read(command: &Command) -> bool {
    matches!(
        command,
        Command::Get { .. }
            | Command::GetMany { .. }
            | Command::Exists { .. }
            | Command::ExplainGet { .. }
            | Command::Dump { .. }
            | Command::Check { .. }
    )
}

fn hash_of(path: &Path) -> io::Result<u64> {
    if !path.metadata()?.is_file() {
        // A pipe can be read only once, and that is for `load`.
        return Err(io::ErrorKind::NotSeekable.into());
    }
    let (mut file, mut hash, mut buffer) = (File::open(path)?, Xxh3::new(), vec![0; 1 << 16]);
    loop {
        match file.read(&mut buffer)? {
            0 => return Ok(hash.digest()),
            read => hash.update(buffer.get(..read).unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests;
