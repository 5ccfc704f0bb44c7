//! The journal: everything that was typed in a session, and a cursor. `back`, `goto` and `redo`
//! move the cursor, and *replay* the entries before it on a new cluster.
//!
//! ```text
//!               done     cursor      undone
//! entries:  put a  put b   |   del a  kill node1     <- `redo` replays the undone entries
//! detour:                  +-- back 2  get a         <- and drops the detour
//! ```
//!
//! While there are undone entries, new entries go to the *detour*, so that the user can look around
//! and still `redo`. The cluster has run the *past*: the done entries, and then the detour. The
//! next command that [changes](Impact::Change) the cluster discards the undone entries, and the
//! detour takes their place.
//!
//! `goto` can also put copies of undone entries into the detour. To reach a time in the middle of a
//! command, it undoes that command, and adds a copy of it that [stops](Stop) at that time.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use kvsim_core::types::{Duration, ErrorCode, Time};
use kvsim_sim::api::RequestSender;
use kvsim_sim::api::{ClusterConfig, Spoils};

use super::narration::Narration;
use crate::command::grammar::TimeUse;
use crate::command::numbers::counted;
use crate::command::{Command, CommandError, Effect, InputSpool, KeptFile, escape};
use crate::session::input::{LostStep, Typed, entered_by};

/// The commands of a session.
#[derive(Default)]
pub struct Journal {
    entries: Vec<Entry>,
    /// The number of `entries` that are not undone.
    cursor: usize,
    detour: Vec<Entry>,
    /// The number of entries at the start that cannot be undone, such as those of a lesson.
    checkpoint: usize,
    last_id: u64,
    /// The approximate size of all entries.
    bytes: usize,
    /// The rows and texts that the entries have read from their files.
    pub inputs: InputSpool,
}

/// A copy of a journal's entries, to which the session can return after it has gone another way.
pub struct Branch {
    entries: Vec<Entry>,
    cursor: usize,
    detour: Vec<Entry>,
}

/// A command, valid or not, or a paragraph of text between commands.
#[derive(Clone, Default)]
pub struct Entry {
    /// Identifies the entry and its copies.
    pub id: u64,
    /// The command as it was typed. A paragraph has none.
    pub typed: Option<Typed>,
    /// True for the `advance` of time that ran by itself on the page. Only replays and scripts
    /// need it. To the user it is no command, so recordings omit it and `back` does not count it.
    pub is_automatic: bool,
    pub action: Action,
    /// `None` if the action runs to its end.
    pub stop: Option<Stop>,
    /// What the action has learnt from its file.
    pub file: Option<KeptFile>,
    /// The response, if a replay cannot reproduce it.
    pub answer: Option<Arc<Narration>>,
    /// The outcome of the entry's last run.
    pub outcome: Outcome,
}

/// The action that replays an entry.
#[derive(Clone, Default)]
pub enum Action {
    #[default]
    Nothing,
    Execute(Command, Effect),
    /// Spoils the transaction that a refused command belonged to, so that it cannot commit.
    Spoil(LostStep),
    /// A change of shape, such as `config replicas 5`, with the configuration that results. The
    /// whole replay starts with that of the last such entry.
    Reshape(Arc<ClusterConfig>),
}

/// The point at which a command ends early.
#[derive(Clone, Copy, PartialEq)]
pub enum Stop {
    /// The command noticed Ctrl-C at this check for an interrupt, counted from 0.
    Poll(u64),
    /// `goto` stopped the command this long after its start.
    After(Duration),
}

/// The effects of running an entry. A replay on another shape may give it another outcome.
#[derive(Clone, Copy, Default)]
pub struct Outcome {
    pub began: Time,
    pub ended: Time,
    pub impact: Impact,
    pub result: ResultDigest,
    /// The transactions that its failure has spoiled.
    pub spoiled: Option<Spoils>,
    /// `None` before the first run.
    pub fingerprint: Option<Fingerprint>,
}

/// The hash of all simulated events up to the end of an entry. A replay that starts with the same
/// configuration must reach the same hash.
#[derive(Clone, Copy, PartialEq)]
pub struct Fingerprint {
    /// The hash of the configuration that the cluster started with.
    pub start_hash: u64,
    pub event_hash: u64,
}

/// The extent of an entry's effects. Each level includes the previous ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Impact {
    /// No effect, as with an inspection. A replay skips the entry, unless it uses another shape or
    /// makes a recording for the page.
    #[default]
    None,
    /// A read or a refusal, which may change caches and counters. A replay must run it, and `back`
    /// lists it among the undone commands.
    Read,
    /// A write that has certainly failed, or a read or a refusal that has changed a transaction.
    /// `back N` counts it as one of its N commands.
    Attempt,
    /// A change, which discards the undone entries.
    Change,
}

/// The part of a result that should not depend on the shape. A replay on another shape compares it,
/// to tell the user which results differ.
#[derive(Clone, Copy, PartialEq, Default)]
pub struct ResultDigest {
    pub has_failed: bool,
    pub code: Option<ErrorCode>,
    /// The hash of the values that were read or computed.
    pub values: u64,
}

impl Journal {
    /// Returns the entries that the cluster has run: the done ones, and then the detour.
    pub fn past(&self) -> impl DoubleEndedIterator<Item = &Entry> + Clone {
        self.done().iter().chain(&self.detour)
    }

    /// Returns the entries before the cursor.
    pub fn done(&self) -> &[Entry] {
        &self.entries[..self.cursor]
    }

    /// Returns the entries after the cursor.
    pub fn undone(&self) -> &[Entry] {
        &self.entries[self.cursor..]
    }

    pub fn cursor(&self) -> usize {
        self.cursor
    }

    pub fn checkpoint(&self) -> usize {
        self.checkpoint
    }

    /// Returns true if the journal accepts no more entries, which leaves the past incomplete.
    pub fn is_full(&self) -> bool {
        self.bytes >= MAX_JOURNAL_MIB << 20
    }

    /// Appends an entry without discarding undone ones. Does nothing if the journal is full.
    pub fn push(&mut self, entry: Entry) {
        if self.is_full() {
            return;
        }
        self.bytes += entry.bytes();
        self.last_id += 1;
        let entry = Entry { id: self.last_id, ..entry };
        if self.undone().is_empty() {
            self.entries.push(entry);
            self.cursor += 1;
        } else {
            self.detour.push(entry);
        }
    }

    /// Describes what `redo` would restore, if anything.
    pub fn describe_undone(&self) -> Option<String> {
        let first = self.undone().iter().find(|entry| entry.had_effect())?;
        Some(match missing_commands(self.undone(), &self.detour).len() {
            // A `goto` has stopped the only undone command, so the detour has a copy of it.
            0 => format!("the rest of `{}`", first.short_text()),
            count => counted(count as u64, "undone command"),
        })
    }

    /// Returns the last failed `begin` or `switch` in the detour.
    pub fn failed_begin(&self) -> Option<&Entry> {
        self.detour
            .iter()
            .rfind(|entry| entry.outcome.spoiled.is_some() && entered_by(entry.text()).is_some())
    }

    /// Discards the undone entries, and moves the detour into their place.
    pub fn discard_undone(&mut self) {
        // A full journal may have dropped entries. It must stay full, so that nobody takes its past
        // for complete.
        if !self.is_full() {
            self.bytes -= self.undone().iter().map(Entry::bytes).sum::<usize>();
        }
        self.entries.truncate(self.cursor);
        self.entries.append(&mut self.detour);
        self.cursor = self.entries.len();
    }

    /// Prevents the entries so far from being undone.
    pub fn set_checkpoint(&mut self) {
        self.discard_undone();
        self.checkpoint = self.cursor;
    }

    pub fn branch(&self) -> Branch {
        Branch { entries: self.entries.clone(), cursor: self.cursor, detour: self.detour.clone() }
    }

    /// Replaces all entries with those of `branch`, and returns the old ones.
    pub fn switch_to(&mut self, branch: Branch) -> Branch {
        Branch {
            entries: mem::replace(&mut self.entries, branch.entries),
            cursor: mem::replace(&mut self.cursor, branch.cursor),
            detour: mem::replace(&mut self.detour, branch.detour),
        }
    }

    /// Moves the cursor after a replay of `past`. `past[..cursor]` replaces the done entries, since
    /// it has their new outcomes, and the rest of `past` becomes the detour.
    pub fn move_to(&mut self, cursor: usize, mut past: Vec<Entry>) {
        self.detour = past.split_off(cursor);
        self.entries.splice(..cursor, past);
        self.cursor = cursor;
        self.bytes = self.entries.iter().chain(&self.detour).map(Entry::bytes).sum();
    }
}

/// Returns the text of the commands among `entries` that had an effect.
pub fn command_texts<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> Vec<String> {
    let commands = entries.into_iter().filter(|entry| entry.is_command() && entry.had_effect());
    commands.map(|entry| entry.text().to_owned()).collect()
}

/// Like [`command_texts`], but leaves out the entries that are also in `others`.
pub fn missing_commands<'a>(
    entries: impl IntoIterator<Item = &'a Entry>,
    others: impl IntoIterator<Item = &'a Entry>,
) -> Vec<String> {
    let other_ids: BTreeSet<u64> = others.into_iter().map(|entry| entry.id).collect();
    command_texts(entries.into_iter().filter(|entry| !other_ids.contains(&entry.id)))
}

impl Entry {
    pub fn new(typed: Typed, action: Action) -> Entry {
        Entry { typed: Some(typed), action, ..Entry::default() }
    }

    /// Returns a copy that counts as never run, so that a replay gives it a new outcome.
    pub fn without_outcome(&self) -> Entry {
        Entry { outcome: Outcome::default(), ..self.clone() }
    }

    /// Returns false for a paragraph, and for an automatic `advance`.
    pub fn is_command(&self) -> bool {
        self.typed.is_some() && !self.is_automatic
    }

    /// Returns true if the command sends its requests bit by bit, so that a stop drops the rest.
    pub fn has_many_keys(&self) -> bool {
        let Action::Execute(command, _) = &self.action else { return false };
        matches!(command.treatment().sender, Some(RequestSender::ManyKeys))
    }

    /// Returns true if the command's output is hidden.
    pub fn is_quiet(&self) -> bool {
        self.typed.as_ref().is_some_and(|typed| typed.is_quiet)
    }

    pub fn had_effect(&self) -> bool {
        self.outcome.impact > Impact::None
    }

    pub fn text(&self) -> &str {
        self.typed.as_ref().map_or("", |typed| &typed.text)
    }

    /// Returns the step that a transaction loses if the `command` of this entry has failed.
    pub fn lost_step(&self, command: &Command, error: &CommandError) -> Option<LostStep> {
        LostStep::from_command(command, self.typed.as_ref()?, error)
    }

    /// Returns the text for use in a sentence.
    pub fn short_text(&self) -> String {
        escape::abbreviated(self.text().as_bytes())
    }

    /// Returns the time at which `goto` stopped the entry. Returns `None` if it finished before its
    /// stop, as it may in a replay on another shape.
    pub fn stopped_at(&self) -> Option<Time> {
        let Outcome { began, ended, .. } = self.outcome;
        let is_stopped = self.stop == Some(Stop::After(ended.since(began)));
        if is_stopped { Some(ended) } else { None }
    }

    /// Returns true if Ctrl-C has stopped the command.
    pub fn was_interrupted(&self) -> bool {
        matches!(self.stop, Some(Stop::Poll(_)))
    }

    /// Returns the time that has passed, if this is a wait that Ctrl-C has stopped.
    pub fn interrupted_wait(&self) -> Option<Duration> {
        let Action::Execute(command, _) = &self.action else { return None };
        let is_wait = matches!(command.treatment().time, TimeUse::Waits | TimeUse::WaitsOrTravels);
        let Outcome { began, ended, .. } = self.outcome;
        if is_wait && self.was_interrupted() { Some(ended.since(began)) } else { None }
    }

    /// Returns the configuration that results from this entry, if it is a change of shape.
    pub fn shape(&self) -> Option<&ClusterConfig> {
        if let Action::Reshape(config) = &self.action { Some(config) } else { None }
    }

    fn bytes(&self) -> usize {
        let answer = self.answer.as_ref().map_or(0, |answer| answer.bytes());
        // Count the text twice, because the parsed command holds a copy.
        ENTRY_BYTES + 2 * self.text().len() + answer
    }
}

/// The journal's size limit: about 300,000 short commands.
pub const MAX_JOURNAL_MIB: usize = 128;
/// About the size of an entry. `size_of` would make the limit depend on the machine.
const ENTRY_BYTES: usize = 384;
