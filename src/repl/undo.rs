//! Undo by replay: `back` and `goto`.
//!
//! A run follows from its seed, the files that it found and its commands. So kvsim reaches an earlier state by
//! executing the commands before it again, on a new cluster. Commands that only look, and those that were refused before
//! they reached the cluster, are left out. A command that was stopped in the middle is stopped at the same place. After
//! each command the event hash proves that the replay is exact.
//!
//! On a data directory the replay is a [rewrite] that starts from a [`Snapshot`]. If it fails or is stopped, the
//! session goes on with the old cluster and the old files.
//!
//! A file that was loaded is read again, so it must not change. The commands stay in memory with their values, up to
//! a limit. A replay needs every command from the start, so after that limit only the moments before it can be reached.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;

use kvsim_core::storage::directory::{LockedDir, rewrite};
use kvsim_core::storage::disk::Disk;
use kvsim_core::types::{Duration, ErrorCode, Time};
use kvsim_sim::api::{Fault, Spoils};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig, ReplayPoint};
use tempfile::SpooledTempFile;
use xxhash_rust::xxh3::Xxh3;

use super::CtrlC;
use crate::command::grammar::{BulkCommand, TimeCommand, TransactionCommand};
use crate::command::numbers::{counted, duration_literal};
use crate::command::{
    Command, CommandError, Effect, ProgressFn, Response, UsageError, escape, execute, paths, repeat, step_text,
    take_ended,
};

/// The commands that have changed a session's cluster.
#[derive(Default)]
pub struct UndoLog {
    config: ClusterConfig,
    /// The data directory, and its state before the cluster was opened.
    directory: Option<(LockedDir, io::Result<Snapshot>)>,
    /// The id that the cluster got if its directory was new.
    new_uid: u64,
    /// The error of a rewrite that was neither committed nor rolled back. The next start may discard later writes.
    failure: Option<String>,
    pub entries: Vec<UndoEntry>,
    /// The memory that the entries take.
    bytes: usize,
    /// The commands after the entries, for which there was no room.
    unlogged: Option<UnloggedCommands>,
    /// The number of entries that a lesson has played. They cannot be undone.
    pub checkpoint: usize,
    /// The flag that stops a replay.
    pub interrupt: CtrlC,
    /// True while the commands come from a script, and not from a person or a lesson.
    pub is_scripted: bool,
}

#[derive(Clone, Copy)]
struct UnloggedCommands {
    count: usize,
    /// The start of the first.
    since: Time,
}

/// A command that a replay must repeat.
#[derive(Clone)]
pub struct UndoEntry {
    /// The command as it was typed.
    pub text: String,
    command: Command,
    effect: Effect,
    impact: Impact,
    /// True if it came from a script.
    pub is_scripted: bool,
    /// The hash of the file that it loaded.
    file: Option<u64>,
    /// The point at which it was stopped.
    stop: Option<ReplayPoint>,
    began: Time,
    /// The event hash at its end.
    hash: u64,
    /// Its position in the transcript of the recording.
    pub position: u64,
}

/// What has come of a logged command, as `back` sees it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Impact {
    /// It has changed the cluster or a transaction, even if it failed. `back` counts these.
    Change,
    /// It has only read keys. That takes time, and changes caches.
    Read,
    /// The cluster has refused it at once. That may show in counters and in the history.
    None,
}

impl UndoEntry {
    /// Returns the entry of a command that has just ended on `cluster`.
    fn new(cluster: &Cluster, text: &str, command: Command, effect: Effect, began: Time) -> UndoEntry {
        let hash = cluster.event_hash();
        let position = cluster.transcript_position();
        UndoEntry {
            text: text.to_owned(),
            command,
            effect,
            impact: Impact::Change,
            is_scripted: false,
            file: None,
            stop: None,
            began,
            hash,
            position,
        }
    }

    /// Returns the memory that it takes. Its command holds the words of its text once more.
    fn bytes(&self) -> usize {
        size_of::<UndoEntry>() + 2 * self.text.len()
    }

    /// Returns the reason why the file that it loaded cannot be loaded again.
    fn changed_file(&self) -> Option<String> {
        let Command::Bulk(BulkCommand::Load { path, .. }) = &self.command else { return None };
        if self.file.is_some() && hash_of(path) == self.file {
            return None;
        }
        Some(format!("{} has changed since it was loaded, or is a pipe", escape::path(path)))
    }
}

/// A command as it was typed, as it was parsed, and with its effect.
type LoggedCommand = (String, Command, Effect);

/// The commands that were undone, as they were typed and in their order.
type Undone = Result<Vec<String>, CommandError>;

impl UndoLog {
    /// Starts the log of a cluster that is about to be opened on `backing`.
    pub fn new(config: ClusterConfig, backing: &Backing) -> UndoLog {
        let Backing::Directory { locked, new_uid, .. } = backing else {
            return UndoLog { config, ..UndoLog::default() };
        };
        let directory = Some((locked.clone(), Snapshot::take(&*locked.disk)));
        UndoLog { config, directory, new_uid: *new_uid, ..UndoLog::default() }
    }

    /// Executes a command, and logs it if it changes anything.
    pub fn execute(
        &mut self,
        cluster: &mut Cluster,
        text: &str,
        command: Command,
        effect: Effect,
        progress: ProgressFn<'_>,
    ) -> Result<Response, CommandError> {
        // After a failed rewrite, the next start may discard new writes.
        self.check_sound()?;

        let began = cluster.now();
        let hash_before = cluster.event_hash();
        let changes_before = cluster.transactions().changes();
        let file = if let Command::Bulk(BulkCommand::Load { path, .. }) = &command { hash_of(path) } else { None };
        let is_scripted = self.is_scripted;
        end_series_before(&command, effect, is_scripted, cluster);
        cluster.begin_command(None);
        let answer = execute(cluster, command.clone(), progress);

        // A command that failed may still have played events, or have spoiled or ended a transaction.
        let has_played = cluster.now() != began || cluster.event_hash() != hash_before;
        let impact = match &answer {
            _ if cluster.transactions().changes() != changes_before => Impact::Change,
            _ if effect == Effect::Looks => return answer,
            Err(error) if !has_played && is_refusal(error, cluster) => return answer,
            Err(_) if !has_played => Impact::None,
            _ if effect == Effect::Reads => Impact::Read,
            _ => Impact::Change,
        };
        let command = match (&answer, cluster.transactions().failed_step()) {
            // A refused step has only spoiled its transaction. Its replay needs no file, and must read no key.
            (Err(CommandError::Usage(_)), Some(step)) if !has_played && step_text(&command).is_some() => {
                Command::Transaction(TransactionCommand::Fail(Spoils::Current, step.clone()))
            }
            _ => command,
        };

        // A dump may have ended early because of its file, which a replay does not write.
        let (stopped, polls) = cluster.stopped();
        let last_poll = if matches!(command, Command::Bulk(BulkCommand::Dump { .. })) { Some(polls) } else { stopped };
        let stop = last_poll.map(ReplayPoint::Poll);
        self.log(UndoEntry {
            impact,
            is_scripted,
            file,
            stop,
            ..UndoEntry::new(cluster, text, command, effect, began)
        });
        answer
    }

    /// Ends an `advance` that was played in parts since `began`, and logs it.
    pub fn end_advance(&mut self, cluster: &mut Cluster, text: &str, began: Time) {
        // Only with this last step do the parts give the same event hash as the one `advance` that a replay runs.
        cluster.advance(Duration::ZERO);
        cluster.begin_command(None);
        let command = Command::Time(TimeCommand::Advance { duration: cluster.now().since(began) });
        self.log(UndoEntry::new(cluster, text, command, Effect::Waits, began));
    }

    fn log(&mut self, entry: UndoEntry) {
        if self.bytes < MAX_LOG_BYTES {
            self.bytes += entry.bytes();
            self.entries.push(entry);
        } else {
            self.unlogged.get_or_insert(UnloggedCommands { count: 0, since: entry.began }).count += 1;
        }
    }

    /// Returns the number of commands that a replay would need, with those for which the log had no room.
    pub fn logged(&self) -> usize {
        self.entries.len() + self.unlogged()
    }

    /// Returns the number of commands for which the log had no room.
    pub fn unlogged(&self) -> usize {
        self.unlogged.map_or(0, |unlogged| unlogged.count)
    }

    /// Says how far the log reaches, if it is full.
    pub fn reach(&self) -> Option<String> {
        let end = duration_literal(self.unlogged?.since.since_start());
        let commands = counted(self.entries.len() as u64, "command");
        Some(format!("only the first {commands} of this session are kept, which end at {end}"))
    }

    /// Refuses a full log.
    pub fn check_complete(&self) -> Result<(), CommandError> {
        self.reach().map_or(Ok(()), |why| Err(cannot_undo(&why, "use goto with that time, or with an earlier one")))
    }

    /// Returns the indices of the entries that `back` counts.
    pub fn changes(&self) -> Vec<usize> {
        let entries = self.entries.iter().enumerate().skip(self.checkpoint);
        entries.filter(|(_, entry)| entry.impact == Impact::Change).map(|(at, _)| at).collect()
    }

    /// Undoes the last `count` commands that changed the cluster or a transaction, and everything after them.
    pub fn back(&mut self, cluster: &mut Cluster, count: usize, progress: ProgressFn<'_>) -> Undone {
        self.check_complete()?;
        let changes = self.changes();
        let first = changes.len().checked_sub(count).and_then(|at| changes.get(at));
        let first = first.ok_or(UsageError::NothingToUndo { asked: count, there: changes.len() })?;
        self.rewind(cluster, *first, None, progress)
    }

    /// Goes back to a past `time`. The command that was running then is stopped there, or undone if it cannot stop.
    pub fn go_to(&mut self, cluster: &mut Cluster, time: Time, progress: ProgressFn<'_>) -> Undone {
        if self.unlogged.is_some_and(|unlogged| unlogged.since < time) {
            self.check_complete()?;
        }
        let count = self.entries.partition_point(|entry| entry.began < time);
        if self.checkpoint > 0 && count <= self.checkpoint {
            return Err(cannot_undo("the lesson's own commands cannot be undone", "type again to start over"));
        }
        self.rewind(cluster, count, Some(time), progress)
    }

    /// Finds the moment at a past `time` that comes before the transcript's entry `end`. It is never before the checkpoint.
    ///
    /// Returns the arguments `count` and `until` of [`UndoLog::rewind`], and the first entry of the transcript that goes.
    pub fn find_moment(&self, cluster: &Cluster, end: u64, time: Time) -> (usize, Option<Time>, u64) {
        let count = self.entries.partition_point(|entry| entry.position < end).max(self.checkpoint);
        let ended = self.entries.get(count).map_or(cluster.now(), |next| next.began);
        match self.entries[self.checkpoint..count].last() {
            Some(last) if time < ended && time <= last.began => self.find_moment(cluster, last.position, time),
            Some(_) if time < ended => (count, Some(time), end),
            _ => (count, None, end),
        }
    }

    /// Returns the lines of a script that repeats the entries after the checkpoint.
    pub fn script(&self) -> String {
        let lines = |entry: &UndoEntry| {
            let Some(ReplayPoint::Time(time)) = entry.stop else { return format!("{}\n", entry.text) };
            // A command may end exactly where it was stopped. The `goto` must go back all the same.
            let goes_on = matches!(entry.command, Command::Time(TimeCommand::Advance { duration }) if entry.began.plus(duration) > time);
            let beyond = if goes_on { "" } else { "advance 1us\n" };
            format!("{}\n{beyond}goto {}\n", entry.text, duration_literal(time.since_start()))
        };
        self.entries[self.checkpoint..].iter().map(lines).collect()
    }

    /// Returns the index of the first command that was stopped in the middle of a change.
    pub fn first_stopped_write(&self) -> Option<usize> {
        self.entries.iter().position(|entry| entry.stop.is_some() && entry.effect == Effect::Writes)
    }

    /// Returns the first configuration and the first `count` commands, to run them on another cluster. `now` is the end
    /// of the last entry.
    ///
    /// A stopped command would not stop at the same place there. If it wrote nothing, it becomes an `advance` of the time
    /// that it took. Otherwise the session is refused.
    pub fn commands(&self, count: usize, now: Time) -> Result<(ClusterConfig, Vec<LoggedCommand>), CommandError> {
        self.check_complete()?;
        if let Some(why) = self.entries[..count].iter().find_map(UndoEntry::changed_file) {
            return Err(cannot_undo(&why, "restore the file, or go back to before the load"));
        }
        if let Some(stopped) = self.first_stopped_write().and_then(|index| self.entries[..count].get(index)) {
            let why = format!("'{}' was stopped in the middle", escape::abbreviated(stopped.text.as_bytes()));
            return Err(cannot_undo(&why, "type back until it has undone that command, then change the ring"));
        }
        let ends = self.entries.iter().skip(1).map(|next| next.began).chain([now]);
        let command = |(entry, ended): (&UndoEntry, Time)| match (entry.stop, ended.since(entry.began)) {
            (Some(_), duration) => (
                format!("advance {}", duration_literal(duration)),
                Command::Time(TimeCommand::Advance { duration }),
                Effect::Waits,
            ),
            (None, _) => (entry.text.clone(), entry.command.clone(), entry.effect),
        };
        Ok((self.config.clone(), self.entries.iter().zip(ends).take(count).map(command).collect()))
    }

    /// Returns the first command that has injected or healed a fault, as it was typed.
    pub fn first_fault(&self) -> Option<&[u8]> {
        let is_fault = |entry: &&UndoEntry| matches!(entry.command, Command::Fault(_)) && entry.impact != Impact::None;
        self.entries.iter().find(is_fault).map(|entry| entry.text.as_bytes())
    }

    pub fn has_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// Returns true if the session may have found data in its directory, which its commands cannot bring back.
    pub fn has_inherited_data(&self) -> bool {
        self.directory.as_ref().is_some_and(|(_, found)| !found.as_ref().is_ok_and(|found| found.files.is_empty()))
    }

    /// Gives the data directory to the log of a session in memory, and replaces `cluster` by a replay of that log in the
    /// directory. After an error this log keeps the directory, and `cluster` its files.
    pub fn hand_over_directory(&mut self, to: &mut UndoLog, cluster: &mut Cluster) -> Result<(), CommandError> {
        self.check_sound()?;
        to.check_complete()?;
        to.directory = self.directory.take();
        to.new_uid = self.new_uid;
        let rewound = to.rewind(cluster, to.entries.len(), None, &mut |_| Ok(()));
        if rewound.is_err() {
            self.directory = to.directory.take();
            self.failure = to.failure.take();
        }
        rewound.map(drop)
    }

    /// Replaces `cluster` by one that has run the first `count` entries, the last of them only `until` that time. If that one
    /// cannot stop there, it is undone too.
    pub fn rewind(&mut self, cluster: &mut Cluster, count: usize, until: Option<Time>, bar: ProgressFn<'_>) -> Undone {
        self.check_sound()?;
        self.check_only_own_logs(cluster)?;

        // An error must not return here: the old files may have been moved aside, and have to come back first.
        let replayed = self.reset().and_then(|backing| self.replay(backing, count, until, bar));
        let ended = self.entries.get(count).map_or(cluster.now(), |next| next.began);
        let is_operator = self.entries[..count].last().is_some_and(|last| matches!(last.command, Command::Operator(_)));
        let cannot_stop = |(replayed, time): (&Cluster, Time)| {
            // An operator's command goes on only as a ring change. Otherwise it would vanish without a word.
            replayed.now() > time || (is_operator && time < ended && replayed.change_under_way().is_none())
        };
        let is_undone = count > self.checkpoint && replayed.as_ref().ok().zip(until).is_some_and(cannot_stop);
        if let Some((locked, _)) = &self.directory {
            let end = if replayed.is_ok() && !is_undone { rewrite::commit } else { rewrite::recover };
            self.failure = end(&*locked.disk).err().map(|error| error.to_string());
            self.check_sound()?;
        }

        let mut replayed = replayed?;
        if is_undone {
            drop(replayed);
            return self.rewind(cluster, count - 1, None, bar);
        }
        let first_undone = self.entries.get(count).map_or(u64::MAX, |entry| entry.position);
        replayed.set_transcript(cluster.transcript(), first_undone);
        *cluster = replayed;

        let undone = self.entries.split_off(count).into_iter();
        self.bytes = self.entries.iter().map(UndoEntry::bytes).sum();
        self.unlogged = None;
        if let (Some(last), Some(time)) = (self.entries.last_mut(), until) {
            // A later replay has to stop this command at the same time, and then finds the present hash.
            last.stop = Some(ReplayPoint::Time(time));
            last.hash = cluster.event_hash();
        }
        Ok(undone.filter(|entry| entry.impact != Impact::None).map(|entry| entry.text).collect())
    }

    fn check_interrupt(&self) -> Result<(), CommandError> {
        if self.interrupt.is_set() { Err(CommandError::stopped_unchanged("going back")) } else { Ok(()) }
    }

    /// Refuses to go on after a rewrite that was neither committed nor rolled back.
    fn check_sound(&self) -> Result<(), CommandError> {
        match &self.failure {
            Some(why) => Err(CommandError::UndoFailed { why: why.clone() }),
            None => Ok(()),
        }
    }

    /// Refuses logs that somebody has put into the data directory since the start, such as a backup. A rewrite would
    /// delete them.
    fn check_only_own_logs(&self, cluster: &Cluster) -> Result<(), CommandError> {
        let Some((locked, _)) = &self.directory else { return Ok(()) };
        let files = rewrite::files(&*locked.disk).map_err(|error| cannot_undo(&error.to_string(), NEEDS_ROOM))?;
        let nodes = cluster.members();
        let mut directories = files.iter().filter_map(|name| name.split_once('/'));
        match directories.find(|(directory, _)| !nodes.iter().any(|node| node == directory)) {
            Some((directory, _)) => {
                let why = format!("that would delete the logs in {directory}, which belong to no node");
                Err(cannot_undo(&why, "move that directory out of the data directory"))
            }
            None => Ok(()),
        }
    }

    /// Returns a backing whose files are as the session found them.
    fn reset(&mut self) -> Result<Backing, CommandError> {
        let Some((locked, snapshot)) = &mut self.directory else { return Ok(Backing::Memory) };
        let snapshot = snapshot.as_mut().map_err(|error| {
            let why = format!("the data directory could not be copied at the start ({error})");
            cannot_undo(&why, "next time, set TMPDIR to a directory with enough space")
        })?;

        let restored = rewrite::begin(&*locked.disk).and_then(|()| snapshot.restore(&*locked.disk, &self.interrupt));
        let backing =
            Backing::Directory { locked: locked.clone(), replicas: None, vnodes: None, new_uid: self.new_uid };
        self.check_interrupt()?;
        restored.map(|()| backing).map_err(|error| cannot_undo(&error.to_string(), NEEDS_ROOM))
    }

    /// Opens a cluster, and executes the first `count` entries on it.
    fn replay(
        &self,
        backing: Backing,
        count: usize,
        until: Option<Time>,
        progress: ProgressFn<'_>,
    ) -> Result<Cluster, CommandError> {
        let opened = Cluster::open_interruptible(self.config.clone(), backing, self.interrupt.flag());
        // An interrupt may also end a wait of the opening, with the error of that wait.
        self.check_interrupt()?;
        let (mut cluster, _) = opened?;
        if failed_disks(&cluster) > 0 {
            return Err(cannot_undo("the disk is full", NEEDS_ROOM));
        }
        cluster.start_recording();

        for (nth, entry) in (1..=count).zip(&self.entries) {
            if let Some(why) = entry.changed_file() {
                return Err(cannot_undo(&why, "restore the file, or go back to before the load"));
            }

            // Only the last command is cut short.
            let cut_at = if nth == count { until } else { None };
            let cut = cut_at.map(|time| (time, failed_disks(&cluster)));
            // A step that stopped halfway would leave a transaction without it, and the commit would apply the rest.
            let is_step = matches!(entry.command, Command::Data(_)) && cluster.transactions().current().is_some();
            end_series_before(&entry.command, entry.effect, entry.is_scripted, &mut cluster);
            cluster.begin_command(cut_at.map(ReplayPoint::Time).or(entry.stop).filter(|_| !is_step));
            repeat(&mut cluster, entry.command.clone(), progress);
            cluster.begin_command(None);
            // Clients and requests were reported when they first ended.
            drop(cluster.take_clients());
            while take_ended(&mut cluster).is_some() {}
            self.check_interrupt()?;

            let is_exact = match cut {
                None => cluster.event_hash() == entry.hash,
                // No hash is known for the middle of a command. Only the real disk can have changed its course.
                Some((time, failed_before)) => cluster.now() >= time && failed_disks(&cluster) <= failed_before,
            };
            if !is_exact {
                let why = format!(
                    "'{}' has a different result when it is replayed",
                    escape::abbreviated(entry.text.as_bytes())
                );
                return Err(cannot_undo(
                    &why,
                    "free some space if the disk is full, or go back to before that command",
                ));
            }
        }
        Ok(cluster)
    }
}

/// A copy of the files of a data directory, in memory or, if it is large, in a temporary file without a name.
struct Snapshot {
    /// The name and size of each file, in the order of `bytes`.
    files: Vec<(String, u64)>,
    bytes: SpooledTempFile,
}

impl Snapshot {
    fn take(disk: &dyn Disk) -> io::Result<Snapshot> {
        let mut files = Vec::new();
        let mut bytes = SpooledTempFile::new(MAX_SNAPSHOT_IN_MEMORY);
        let mut buffer = vec![0; CHUNK_BYTES];
        for name in rewrite::files(disk)? {
            let file = disk.open(&name)?;
            let size = file.size()?;
            for (offset, length) in chunks(size) {
                file.read_at(offset, &mut buffer[..length])?;
                bytes.write_all(&buffer[..length])?;
            }
            files.push((name, size));
        }
        Ok(Snapshot { files, bytes })
    }

    /// Writes the files to `disk`, which must have none of them. They are not synced: [`rewrite::commit`] does that.
    fn restore(&mut self, disk: &dyn Disk, interrupt: &CtrlC) -> io::Result<()> {
        self.bytes.rewind()?;
        let mut buffer = vec![0; CHUNK_BYTES];
        for (name, size) in &self.files {
            rewrite::create_parent(disk, name)?;
            let file = disk.create(name)?;
            for (_, length) in chunks(*size) {
                if interrupt.is_set() {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                self.bytes.read_exact(&mut buffer[..length])?;
                file.append(&buffer[..length])?;
            }
        }
        Ok(())
    }
}

/// Returns the offset and the length of each part of a file of `size` bytes.
fn chunks(size: u64) -> impl Iterator<Item = (u64, usize)> {
    (0..size).step_by(CHUNK_BYTES).map(move |at| (at, (size - at).min(CHUNK_BYTES as u64) as usize))
}

/// Ends a script's series of plain requests, unless `command` is one more. One that only looks ends none, since a replay
/// lacks it.
fn end_series_before(command: &Command, effect: Effect, is_scripted: bool, cluster: &mut Cluster) {
    let continues = is_scripted && matches!(command, Command::Data(_));
    if effect != Effect::Looks && !continues {
        cluster.end_series();
    }
}

fn cannot_undo(why: &str, remedy: &'static str) -> CommandError {
    CommandError::CannotUndo { why: why.to_owned(), remedy }
}

/// Counts the nodes whose log has failed while no disk fault is injected.
fn failed_disks(cluster: &Cluster) -> usize {
    let failed = cluster.nodes().into_iter().filter(|node| node.state.has_failed_log());
    failed.filter(|node| !node.faults.iter().any(|fault| matches!(fault, Fault::Disk { .. }))).count()
}

/// Returns true for an error that has not come from the cluster, and has not stopped a command in its middle.
pub fn is_refusal(error: &CommandError, cluster: &Cluster) -> bool {
    match error {
        CommandError::Usage(_) | CommandError::File { .. } => true,
        CommandError::Stopped { .. } => cluster.stopped().0.is_none(),
        error => error.code() == Some(ErrorCode::StepFailed),
    }
}

/// Returns the hash of a plain file. A pipe has none: it can be read only once, and that is for `load`.
fn hash_of(path: &Path) -> Option<u64> {
    if paths::is_stream(path) || !path.is_file() {
        return None;
    }
    let mut file = File::open(path).ok()?;
    let mut hash = Xxh3::new();
    let mut buffer = vec![0; 1 << 16];
    while let count @ 1.. = file.read(&mut buffer).ok()? {
        hash.update(&buffer[..count]);
    }
    Some(hash.digest())
}

/// The limit of the entries: a few hundred thousand short commands.
const MAX_LOG_BYTES: usize = 64 << 20;
/// A chunk stays in the processor's cache from its read to its write.
const CHUNK_BYTES: usize = 256 << 10;
/// The bytes of a snapshot that stay in memory. Data that a person has typed fits, and needs no room on a disk.
const MAX_SNAPSHOT_IN_MEMORY: usize = 32 << 20;
const NEEDS_ROOM: &str = "check that the disk has room for a second copy of the data";

#[cfg(test)]
mod tests;
