//! The page's ways to change the course of a session: to go on from its past, and to replay it with another ring.

use std::mem;

use super::{Picture, SimSession};
use crate::api::recording::{RecordedEvent, Transcript};
use crate::cluster::{Backing, ClusterConfig};
use crate::command::CommandError;
use crate::command::numbers::{counted, duration_literal, timespan};
use crate::shell::Printer;
use crate::shell::undo::UndoEntry;
use crate::types::Time;

/// A course of the session that was left.
pub struct Branch {
    entries: Vec<UndoEntry>,
    transcript: Transcript,
    script: String,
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
        let lines = self.script.lines[..self.script.checkpoint].to_owned() + &self.undo.script();
        let dropped = dropped.max(entries.len() - count);
        self.branches.push_back(Branch { entries, transcript, script: mem::replace(&mut self.script.lines, lines) });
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
            self.branches.push_front(Branch { entries, transcript, script });
            self.picture = Picture::Ring(None);
        }
        Ok(())
    }

    /// Runs the commands that have changed the cluster on a new one in memory. After an error nothing is changed.
    pub fn replay_with(&mut self, vnodes: u16, replicas: u8) -> Result<(), CommandError> {
        let (config, commands) = self.undo.commands(self.cluster.now())?;
        let (mut new, _) = SimSession::open(ClusterConfig { vnodes, replicas, ..config }, Backing::Memory)?;
        new.set_interrupt(&self.undo.interrupt);
        new.title.clone_from(&self.title);

        for (text, command, effect) in commands {
            new.record_command(&text);
            let answer = new.undo.execute(&mut new.cluster, &text, command, effect, &mut |_| Ok(()));
            if self.undo.interrupt.is_set() {
                return Err(CommandError::stopped_unchanged("the replay"));
            }
            new.script.push(&text);
            new.record_answer(answer.as_ref());
            new.report_ended_clients(&mut Printer::silent())?;
        }
        *self = *new;
        Ok(())
    }
}
