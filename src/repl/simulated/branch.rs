//! The ways to change the course of a session: to go on from its past, and to replay it with another ring.
//!
//! `config vnodes` is no entry of the undo log, since all entries have run on the present ring. The session keeps the
//! earlier rings beside the log, and `back` returns to one by another replay.
//!
//! On another ring the same commands may end differently: a put may find two dead replicas. So a session with a data
//! directory is played in memory first. It replaces the files only if it has no fault, every request succeeds on both
//! rings, and every key has the value that it has now. Equal values alone say nothing of TTLs, or of the number of copies.

use std::mem;

use kvsim_core::types::{Key, Time};
use kvsim_sim::api::recording::{RecordedEvent, Transcript};
use kvsim_sim::api::{CopyState, Setting, SettingChange};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use super::{Picture, SimSession};
use crate::command::numbers::{counted, duration_literal, timespan};
use crate::command::{CommandError, ProgressFn, Response, UsageError, escape};
use crate::repl::Printer;
use crate::repl::undo::UndoEntry;

/// A course of the session that was left.
pub struct Branch {
    entries: Vec<UndoEntry>,
    transcript: Transcript,
    script: String,
    earlier_rings: Vec<EarlierRing>,
}

/// The ring before a `config vnodes`.
#[derive(Clone)]
pub struct EarlierRing {
    vnodes: u16,
    /// The number of entries of the undo log before the command.
    entries: usize,
    /// The command as it was typed.
    text: String,
}

impl SimSession {
    /// Keeps the first `commands` of the transcript, and stops the last of them at `time`. A lesson's own commands stay.
    ///
    /// Returns a sentence on the dropped part, if there is one. After an error nothing is changed.
    pub fn continue_from(&mut self, commands: usize, time: Time) -> Result<Option<String>, CommandError> {
        self.undo.check_complete()?;
        let transcript = self.cluster.transcript();
        let is_command = |event: &RecordedEvent| matches!(event, RecordedEvent::Command { .. });
        let positions: Vec<u64> =
            transcript.iter().filter(|(_, timed)| is_command(&timed.event)).map(|(position, _)| *position).collect();
        let kept = commands.max(positions.partition_point(|position| *position <= self.checkpoint_position));
        let end = positions.get(kept).copied().unwrap_or(u64::MAX);
        let (count, until, end) = self.undo.find_moment(&self.cluster, end, time);
        let dropped = positions.iter().filter(|position| **position >= end).count();
        if dropped == 0 && until.is_none() {
            return Ok(None);
        }

        let entries = self.undo.entries.clone();
        self.undo.rewind(&mut self.cluster, count, until, &mut |_| Ok(()))?;
        // A command that cannot stop in its middle is gone too.
        let uncut = entries[..count].get(self.undo.entries.len());
        self.cluster.set_transcript(transcript.clone(), uncut.map_or(end, |entry| entry.position));
        let dropped = dropped + usize::from(uncut.is_some());
        if let (Some(time), None) = (until, uncut) {
            self.record_command(&format!("goto {}", duration_literal(time.since_start())));
        }
        let mut lines = self.script.lines[..self.script.checkpoint].to_owned();
        // The entries have run on the last ring, so the new script changes to that one first.
        let earlier_rings = mem::take(&mut self.earlier_rings);
        if let (Some(first), Some(last)) = (earlier_rings.first(), earlier_rings.last()) {
            lines += &format!("{}\n", last.text);
            self.earlier_rings.push(EarlierRing {
                vnodes: first.vnodes,
                entries: self.undo.checkpoint,
                ..last.clone()
            });
        }
        lines += &self.undo.script();
        let dropped = dropped.max(entries.len() - count);
        let script = mem::replace(&mut self.script.lines, lines);
        self.branches.push_back(Branch { entries, transcript, script, earlier_rings });
        self.picture = Picture::Ring(None);

        let what = if dropped == 0 { "the time after it".to_owned() } else { counted(dropped as u64, "later command") };
        Ok(Some(format!("Continued from {}, and dropped {what}.", timespan(self.cluster.now().since_start()))))
    }

    /// Returns to the branch that was left last. The present one goes to the other end of the queue, so none is lost.
    pub fn restore_branch(&mut self) -> Result<(), CommandError> {
        let Some(branch) = self.branches.back() else { return Ok(()) };
        self.undo.check_complete()?;
        let transcript = self.cluster.transcript();
        let entries = mem::replace(&mut self.undo.entries, branch.entries.clone());
        if let Err(error) = self.undo.rewind(&mut self.cluster, branch.entries.len(), None, &mut |_| Ok(())) {
            self.undo.entries = entries;
            return Err(error);
        }

        if let Some(branch) = self.branches.pop_back() {
            self.cluster.set_transcript(branch.transcript, u64::MAX);
            let script = mem::replace(&mut self.script.lines, branch.script);
            let earlier_rings = mem::replace(&mut self.earlier_rings, branch.earlier_rings);
            self.branches.push_front(Branch { entries, transcript, script, earlier_rings });
            self.picture = Picture::Ring(None);
        }
        Ok(())
    }

    /// Moves the page's sliders: the session begins anew with this ring. After an error nothing is changed.
    pub fn replay_with(&mut self, vnodes: u16, replicas: u8) -> Result<(), CommandError> {
        *self = *self.replayed(vnodes, replicas, self.undo.entries.len()).map_err(for_another_ring)?;
        // The new script names the ring in its first line, so it has no `config vnodes` to undo.
        self.earlier_rings.clear();
        Ok(())
    }

    /// Executes a `config vnodes` that was typed as `text`. After an error nothing is changed.
    pub fn set_vnodes(&mut self, vnodes: u16, text: &str) -> Result<Response, CommandError> {
        let old = self.cluster.config().vnodes;
        let (members, share_before) = (self.cluster.members(), largest_share(&self.cluster));
        let had_requests = !self.cluster.requests_in_flight().is_empty();
        self.change_vnodes(vnodes).map_err(for_another_ring)?;

        if self.earlier_rings.len() == MAX_EARLIER_RINGS {
            self.earlier_rings.remove(0);
        }
        let commands = self.undo.entries.len();
        self.earlier_rings.push(EarlierRing { vnodes: old, entries: commands, text: text.to_owned() });
        self.script.push(text);
        self.record_command(text);

        let mut change = SettingChange::new(Setting::Vnodes(old), Setting::Vnodes(vnodes));
        if self.cluster.members() != members {
            let now = self.cluster.members().join(", ");
            change.notes.push(format!("note: a ring change has ended differently this time. The nodes are: {now}."));
        }
        if had_requests {
            change.notes.push("note: the read that was in flight is dropped.".to_owned());
        }
        if self.undo.has_directory() {
            change
                .notes
                .push("note: the data directory now has this ring. Later sessions cannot change it.".to_owned());
        }
        Ok(Response::Replayed { change, commands, largest_share: [share_before, largest_share(&self.cluster)] })
    }

    /// Goes on with a replay of the whole session on another ring, unless a data directory would lose anything by it.
    fn change_vnodes(&mut self, vnodes: u16) -> Result<(), CommandError> {
        let refusal = |why, remedy| Err(CommandError::CannotChangeRing { why, remedy });
        if self.undo.has_inherited_data() {
            return refusal("the data directory is from an earlier session, and keeps its ring".to_owned(), IN_MEMORY);
        }
        if self.undo.has_directory()
            && let Some(fault) = self.undo.first_fault()
        {
            let why =
                format!("after the fault '{}', the data directory could lose a write", escape::abbreviated(fault));
            return refusal(why, "type back until it has undone that command, or run kvsim --ephemeral");
        }

        let new = self.replayed(vnodes, self.cluster.config().replicas, self.undo.entries.len())?;
        if self.undo.has_directory() {
            if has_unsuccessful_request(&self.cluster) || has_unsuccessful_request(&new.cluster) {
                let why = "a request has not succeeded on one of the rings, so the data directory could lose a write";
                return refusal(why.to_owned(), IN_MEMORY);
            }
            if let Some(key) = differing_key(&self.cluster, &new.cluster) {
                let key = escape::abbreviated(key.bytes());
                return refusal(format!("'{key}' would not keep its value in the data directory"), IN_MEMORY);
            }
        }
        self.go_on_with(new)
    }

    /// Undoes the last `count` changes, each `config vnodes` among them. Returns the commands that are undone.
    pub(super) fn undo_changes(&mut self, count: usize, bar: ProgressFn<'_>) -> Result<Vec<String>, CommandError> {
        self.undo.check_complete()?;
        // Each change with the entries and the rings before it. A ring was changed before the entry of the same index.
        let rings = self.earlier_rings.iter().enumerate().map(|(nth, ring)| (ring.entries, nth));
        let rings_before = |entry: usize| self.earlier_rings.partition_point(|ring| ring.entries <= entry);
        let mut changes = Vec::from_iter(rings.chain(self.undo.changes().into_iter().map(|at| (at, rings_before(at)))));
        changes.sort_unstable();
        let first = changes.len().checked_sub(count).and_then(|at| changes.get(at));
        let &(entries, rings) = first.ok_or(UsageError::NothingToUndo { asked: count, there: changes.len() })?;
        let Some(ring) = self.earlier_rings.get(rings) else { return self.undo.back(&mut self.cluster, count, bar) };

        let text = |&(entry, nth): &(usize, usize)| match self.earlier_rings.get(nth) {
            Some(ring) if ring.entries == entry => ring.text.clone(),
            _ => self.undo.entries[entry].text.clone(),
        };
        let undone = changes[changes.len() - count..].iter().map(text).collect();
        self.change_ring(ring.vnodes, entries)?;
        self.earlier_rings.truncate(rings);
        Ok(undone)
    }

    /// Undoes everything since the checkpoint, if the ring has changed since. Returns false if it has not.
    pub(super) fn restore_first_ring(&mut self) -> Result<bool, CommandError> {
        let Some(first) = self.earlier_rings.first() else { return Ok(false) };
        self.change_ring(first.vnodes, self.undo.checkpoint)?;
        self.earlier_rings.clear();
        Ok(true)
    }

    /// Keeps each `config vnodes` behind the entries that are left after a `goto`. That moves time, and leaves the ring.
    pub(super) fn keep_rings(&mut self) {
        // A write that is stopped can run on no other ring, so `back` must undo it before the ring.
        let kept = self.undo.first_stopped_write().unwrap_or(self.undo.entries.len());
        for ring in &mut self.earlier_rings {
            ring.entries = ring.entries.min(kept);
        }
    }

    /// Goes on with a replay of the first `count` entries on another ring.
    fn change_ring(&mut self, vnodes: u16, count: usize) -> Result<(), CommandError> {
        let new = self.replayed(vnodes, self.cluster.config().replicas, count)?;
        self.go_on_with(new)
    }

    /// Replaces the session by one in memory. The script and the data directory go on.
    fn go_on_with(&mut self, mut new: Box<SimSession>) -> Result<(), CommandError> {
        if self.undo.has_directory() {
            self.undo.hand_over_directory(&mut new.undo, &mut self.cluster)?;
            self.cluster.set_transcript(new.cluster.transcript(), u64::MAX);
            mem::swap(&mut self.cluster, &mut new.cluster);
        }
        new.script = mem::take(&mut self.script);
        *self = *new;
        Ok(())
    }

    /// Returns a new session in memory that has run the first `count` entries with another ring.
    fn replayed(&self, vnodes: u16, replicas: u8, count: usize) -> Result<Box<SimSession>, CommandError> {
        let (config, commands) = self.undo.commands(count, self.cluster.now())?;
        let (mut new, _) = SimSession::open(ClusterConfig { vnodes, replicas, ..config }, Backing::Memory)?;
        new.set_interrupt(&self.undo.interrupt);
        new.title.clone_from(&self.title);

        // The replay has its own answers, but the text of a lesson stays between them.
        let mut lesson = self.cluster.transcript();
        lesson.retain(|(_, timed)| is_lesson_text(&timed.event));
        // The new index of each entry. A command that is refused this time makes none.
        let mut indices = Vec::new();
        let mut commands = commands.into_iter();
        for index in 0..=count {
            indices.push(new.undo.entries.len());
            if index == self.undo.checkpoint {
                new.narrate_until(&mut lesson, self.checkpoint_position);
                new.set_checkpoint();
            }
            new.narrate_until(&mut lesson, self.undo.entries.get(index).map_or(u64::MAX, |entry| entry.position));
            if let Some((text, command, effect)) = commands.next() {
                new.record_command(&text);
                new.undo.is_scripted = self.undo.entries[index].is_scripted;
                let answer = new.undo.execute(&mut new.cluster, &text, command, effect, &mut |_| Ok(()));
                if self.undo.interrupt.is_set() {
                    return Err(CommandError::stopped_unchanged("the replay"));
                }
                new.script.push(&text);
                new.record_answer(answer.as_ref());
                new.report_ended_clients(&mut Printer::silent())?;
            }
        }

        let moved = |ring: &EarlierRing| Some(EarlierRing { entries: *indices.get(ring.entries)?, ..ring.clone() });
        new.earlier_rings = self.earlier_rings.iter().filter_map(moved).collect();
        Ok(new)
    }

    /// Moves the entries up to `position` from `transcript` into the recording.
    fn narrate_until(&mut self, transcript: &mut Transcript, position: u64) {
        while let Some((_, timed)) = transcript.pop_front_if(|(at, _)| *at <= position) {
            self.cluster.narrate(|| timed.event);
        }
    }
}

fn is_lesson_text(event: &RecordedEvent) -> bool {
    matches!(event, RecordedEvent::Say { .. } | RecordedEvent::Question(_) | RecordedEvent::Exercise { .. })
}

/// Rewords an error of going back for a user who has asked for another ring.
fn for_another_ring(error: CommandError) -> CommandError {
    match error {
        CommandError::CannotUndo { why, remedy } => CommandError::CannotChangeRing { why, remedy },
        CommandError::Stopped { .. } => CommandError::stopped_unchanged("the replay"),
        other => other,
    }
}

fn has_unsuccessful_request(cluster: &Cluster) -> bool {
    let counts = cluster.world_view().operation_counts();
    counts.failed + counts.indeterminate > 0
}

/// Returns a key whose newest value is not the same in both clusters, or cannot be read on one of its replicas.
fn differing_key(old: &Cluster, new: &Cluster) -> Option<Key> {
    let newest = |cluster: &Cluster, key: &Key| {
        let copies = cluster.copies_of(key.bytes()).ok()?;
        let is_known = copies.iter().all(|copy| copy.state != CopyState::Unknown);
        is_known.then(|| copies.into_iter().max_by_key(|copy| copy.version).and_then(|copy| copy.value))
    };
    let mut keys = [old, new].into_iter().flat_map(|cluster| cluster.world_view().stored_keys().keys);
    keys.find(|key| newest(old, key).is_none_or(|value| newest(new, key) != Some(value)))
}

fn largest_share(cluster: &Cluster) -> f64 {
    cluster.ring().owners.iter().map(|owner| owner.primary).fold(0.0, f64::max)
}

const IN_MEMORY: &str = "type exit, and run kvsim --ephemeral for a cluster in memory";
/// `back` undoes at most so many `config vnodes`.
const MAX_EARLIER_RINGS: usize = 1_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{parse, split};

    fn session() -> Box<SimSession> {
        SimSession::open(ClusterConfig { nodes: 3, vnodes: 1, ..ClusterConfig::default() }, Backing::Memory).unwrap().0
    }

    fn run(session: &mut SimSession, line: &str) {
        let parsed = parse(split::statements(line.as_bytes()).unwrap().next().unwrap().unwrap()).unwrap();
        session.record_command(line);
        session.execute(parsed, line, &mut Printer::silent()).unwrap();
    }

    #[test]
    fn goto_leaves_ring_for_back_to_undo() {
        let mut session = session();
        ["advance 5ms", "put a 1"].iter().for_each(|line| run(&mut session, line));
        session.set_vnodes(4, "config vnodes 4").unwrap();
        ["goto 2ms", "put b 1"].iter().for_each(|line| run(&mut session, line));
        assert_eq!(session.cluster.config().vnodes, 4);
        assert_eq!(session.undo_changes(2, &mut |_| Ok(())).unwrap(), ["config vnodes 4", "put b 1"]);
        assert_eq!((session.cluster.config().vnodes, session.cluster.now()), (1, Time(2_000)));
    }

    #[test]
    fn back_undoes_stopped_write_before_ring() {
        let mut session = session();
        run(&mut session, "put a 1");
        session.set_vnodes(4, "config vnodes 4").unwrap();
        run(&mut session, "goto 1us");

        let error = session.set_vnodes(8, "config vnodes 8").unwrap_err().to_string();
        assert!(error.contains("on another ring: 'put a 1' was stopped") && error.contains("type back"), "{error}");
        for undone in ["put a 1", "config vnodes 4"] {
            assert_eq!(session.undo_changes(1, &mut |_| Ok(())).unwrap(), [undone]);
        }
        session.set_vnodes(8, "config vnodes 8").unwrap();
    }

    #[test]
    fn script_of_branch_keeps_ring() {
        let mut session = session();
        ["put a 1", "put b 1"].iter().for_each(|line| run(&mut session, line));
        session.set_vnodes(4, "config vnodes 4").unwrap();
        session.continue_from(1, session.cluster.now()).unwrap();
        assert!(session.script.lines.ends_with("--vnodes 1 --seed 1\nconfig vnodes 4\nput a 1\n"));
    }
}
