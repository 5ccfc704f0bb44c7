//! Time travel: `back`, `goto` and `redo`.
//!
//! Nothing is ever reversed. Each command chooses a list of entries from the
//! [journal](super::journal), and [`Simulation::rebuild`] replays that list on a new cluster. The
//! diagram leaves out the entries of the travel commands themselves.
//!
//! ```text
//!                                         cursor
//!                 done                      v undone         detour
//! at first        put a  get a  put b  get b|
//! after `back`    put a  get a              | put b  get b
//! after `get c`   put a  get a              | put b  get b   get c
//! after `redo`    put a  get a  put b  get b|
//! ```
//!
//! The *past* is what the present cluster has run: the done entries, and then the detour. `back`
//! and `redo` count only [changes](Simulation::is_change), and take the reads between them along.
//! The entries before the *checkpoint*, such as those of a lesson, cannot be undone.
//!
//! While the web page lets time run, its `advance` is missing from the journal, so all travel
//! starts with [`Simulation::stop_time`]. `Simulation::execute` does that for typed commands. The
//! methods that the page or a lesson calls directly do it themselves.

use std::iter;

use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::recording::RecordedEvent;
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};

use super::Simulation;
use super::journal::{
    Action, Branch, Entry, Impact, MAX_JOURNAL_MIB, Stop, command_texts, missing_commands,
};
use super::replay::{Limits, NEW_SESSION, ReplayError, replay};
use crate::command::numbers::{counted, duration_literal, timespan};
use crate::command::response::Direction;
use crate::command::{CommandError, CommandResult, Effect, Response, UsageError};
use crate::session::progress::{NoProgress, Progress};

/// A point in the past: the id of the entry that ends there.
#[derive(Clone, Copy)]
pub struct Bookmark(u64);

/// What becomes of a command that was running at the time to go back to, and cannot stop there.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unstoppable {
    Undo,
    Keep,
}

impl Simulation {
    /// Undoes the last `count` changes, and everything after them.
    pub(super) fn back(&mut self, count: usize, progress: &mut dyn Progress) -> CommandResult {
        if count == 0 {
            return Ok(self.travelled(Direction::Back, Vec::new()));
        }

        let past = self.replayable_past().map_err(cannot_go_back)?;
        let changes = self.changes(&past, self.journal.checkpoint());
        let Some(&first_undone) = changes.iter().nth_back(count - 1) else {
            return Err(
                UsageError::NothingToUndo { requested: count, available: changes.len() }.into()
            );
        };

        self.undo(&past, first_undone, [], progress).map_err(cannot_go_back)?;
        Ok(self.went_back(&past))
    }

    /// Goes back to `time`. The command that was running then stops there, or is undone if it
    /// cannot stop.
    pub(super) fn go_back_to(&mut self, time: Time, progress: &mut dyn Progress) -> CommandResult {
        let past = self.replayable_past().map_err(cannot_go_back)?;
        let time = self.target_of(time);
        if time < self.earliest() {
            let time = duration_literal(time.since_start());
            let earliest = duration_literal(self.earliest().since_start());
            let why = format!(
                "{time} is before {earliest}, the earliest time that this session can return to"
            );
            let remedy = "choose a later time, or `goto 0` for the start";
            return Err(cannot_go_back(ReplayError::impossible(why, remedy)));
        }

        let begun_count = past.partition_point(|entry| entry.outcome.began < time);
        self.undo_after(&past, begun_count, time, Unstoppable::Undo, progress)
            .map_err(cannot_go_back)?;
        Ok(self.went_back(&past))
    }

    /// Replays the next `count` undone changes. Without `count`, replays all that was undone.
    pub fn redo(&mut self, count: Option<usize>, progress: &mut dyn Progress) -> CommandResult {
        self.stop_time();
        if count == Some(0) {
            return Ok(self.travelled(Direction::Forward, Vec::new()));
        }

        let undone = self.journal.undone();
        if undone.is_empty() {
            let requested = count.unwrap_or(1);
            return Err(UsageError::NothingToRedo { requested, available: 0 }.into());
        }
        let changes = self.changes(undone, 0);
        // If `goto` has undone only reads, they count as one change, so that they can be redone.
        let available = changes.len().max(1);
        let count = count.unwrap_or(available);
        if count > available {
            return Err(UsageError::NothingToRedo { requested: count, available }.into());
        }

        self.check_may_travel().map_err(|error| error.trying_to("redo"))?;

        // Stop just before the first change that stays undone.
        let redone = match changes.get(count) {
            Some(&next_change) => &undone[..next_change],
            None => undone,
        };
        let commands = command_texts(redone);
        // The new past leaves out the detour.
        let new_past = [self.journal.done(), redone].concat();
        let cursor = new_past.len();
        self.rebuild(self.config_for(&new_past), cursor, new_past, progress)
            .map_err(|error| error.trying_to("redo"))?;
        Ok(self.travelled(Direction::Forward, commands))
    }

    /// Refuses time travel while the user is in a transaction whose `begin` failed in the detour.
    ///
    /// Take `back; begin; put a 1; redo; put b 2; commit`, where `begin` fails. It still opens a
    /// transaction, which refuses all steps. But `redo` would drop that `begin` with the detour,
    /// and `put b 2` would then take effect on its own.
    fn check_may_travel(&self) -> Result<(), ReplayError> {
        if let Some(begin) = self.journal.failed_begin()
            && self.cluster().transactions().failed_step().is_some()
        {
            let why =
                format!("`{}` has failed, and its transaction is still open", begin.short_text());
            let remedy = "run `abort` first, which keeps the undone commands";
            return Err(ReplayError::impossible(why, remedy));
        }
        Ok(())
    }

    pub fn may_travel(&self) -> bool {
        self.check_may_travel().is_ok()
    }

    /// Counts the changes that `back` can undo.
    pub fn count_changes(&self) -> usize {
        self.changes(self.journal.past(), self.journal.checkpoint()).len()
    }

    pub fn can_redo(&self) -> bool {
        !self.journal.undone().is_empty()
    }

    /// Returns a confirmation prompt if `goto` would undo or discard several commands in a data
    /// directory.
    pub fn question_before_goto(&self, time: Time) -> Option<String> {
        let directory = self.directory.as_ref()?.name();
        if time > self.cluster().now() {
            // The user may mistake a forward `goto` for `redo`.
            let undone = self.journal.describe_undone()?;
            if command_texts(self.journal.undone()).len() <= 1 {
                return None;
            }
            return Some(format!(
                "This discards {undone}, which `redo` would bring back. Continue?"
            ));
        }

        let is_start = time == Time::default();
        let time = self.target_of(time);
        let is_reachable = is_start || (self.earliest()..self.cluster().now()).contains(&time);
        if !is_reachable {
            return None;
        }

        // A command is undone, in whole or in part, if it ends after `time` or begins right then.
        let later_entries = self
            .journal
            .past()
            .filter(|entry| entry.outcome.ended > time || entry.outcome.began == time);
        let count = command_texts(later_entries).len();
        if count <= 1 {
            return None;
        }
        let commands = counted(count as u64, "command");
        Some(format!("Undo {commands}? This also changes the data in {directory}."))
    }

    /// Goes back to a point that the user has chosen on the web page's timeline. The point is at
    /// `time`, after the first `commands` commands of the page's recording. The last of those is
    /// never dropped: it stops there, or runs to its end if it cannot stop. Before a fault, it also
    /// runs to its end if a stop would leave some of its keys out.
    ///
    /// Returns a summary of what was undone, unless that point is the present.
    pub fn continue_from(
        &mut self,
        commands: usize,
        time: Time,
        is_for_fault: bool,
    ) -> Result<Option<String>, CommandError> {
        self.stop_time();
        let past = self.replayable_past().map_err(cannot_go_back)?;

        let begun_count = start_of_last_commands(&past, self.count_commands_after(commands));

        let mut time = time.max(self.earliest());
        let running = past[..begun_count].iter().rfind(|entry| entry.is_command());
        if let Some(entry @ Entry { outcome, .. }) = running {
            // A command that stops at its very first instant has sent nothing.
            time = time.max(outcome.ended.min(outcome.began + Duration::from_micros(1)));
            if is_for_fault && entry.has_many_keys() {
                time = time.max(outcome.ended);
            }
        }
        let has_undone = self
            .undo_after(&past, begun_count, time, Unstoppable::Keep, &mut NoProgress)
            .map_err(cannot_go_back)?;
        if !has_undone {
            return Ok(None);
        }
        let commands_before = past.iter().filter(|entry| entry.is_command()).count();
        let commands_now = self.journal.past().filter(|entry| entry.is_command()).count();
        let dropped = commands_before - commands_now;

        // If the last command was stopped halfway, add a `goto` entry that shows where. The entry
        // has no action, because the stopped command itself remembers when to stop.
        let now = self.cluster().now().since_start();
        if self.journal.past().next_back().is_some_and(|last| last.stopped_at().is_some()) {
            self.add(Entry::new(format!("goto {}", duration_literal(now)).into(), Action::Nothing));
        }

        let what = if dropped == 0 {
            "the time after it".to_owned()
        } else {
            counted(dropped as u64, "later command")
        };
        Ok(Some(format!("Continued from {}, and dropped {what}.", timespan(now))))
    }

    /// Returns true if a fault cannot strike within the last command.
    pub fn last_command_has_many_keys(&self) -> bool {
        self.journal.past().rfind(|entry| entry.is_command()).is_some_and(Entry::has_many_keys)
    }

    /// Lets time run until the requests or the ring change of a stopped command have ended. A
    /// fault can block a ring change for good, so the wait has a limit.
    pub fn run_until_stopped_work_ends(&mut self) {
        let deadline = self.cluster().now() + MAX_OUTCOME_WAIT;
        let is_under_way = |cluster: &Cluster| {
            let inspector = cluster.inspect();
            !inspector.requests_in_flight().is_empty() || inspector.change_under_way().is_some()
        };
        while is_under_way(self.cluster())
            && self.cluster().now() < deadline
            && !self.interrupt.is_set()
        {
            let is_automatic = true;
            self.run_time(OUTCOME_STEP, is_automatic);
            self.report_finished_work();
        }
        self.stop_time();
    }

    /// Returns the session so far, for [`Simulation::restore`].
    pub fn branch(&self) -> Branch {
        self.journal.branch()
    }

    /// Replays the session of `branch` in place of the present one. Unlike `redo`, this still works
    /// after a change.
    pub fn restore(&mut self, branch: Branch) -> Result<(), CommandError> {
        self.stop_time();
        let present = self.journal.switch_to(branch);
        let replayed = self.replayable_past().and_then(|past| {
            self.rebuild(self.config_for(&past), self.journal.cursor(), past, &mut NoProgress)
        });
        if replayed.is_err() {
            self.journal.switch_to(present);
        }
        replayed.map_err(|error| error.trying_to("undo"))
    }

    /// Counts the commands of the page's recording after its first `commands`. A long recording has
    /// dropped the first commands of the journal, so only a count from the end suits both.
    fn count_commands_after(&self, commands: usize) -> usize {
        let events = self.recording().events;
        let all =
            events.iter().filter(|timed| matches!(timed.event, RecordedEvent::Command { .. }));
        all.count().saturating_sub(commands)
    }

    /// Makes the present the earliest state that `back` and `goto` can reach.
    pub fn set_checkpoint(&mut self) {
        self.stop_time();
        self.journal.set_checkpoint();
    }

    /// Goes back to the checkpoint, and leaves nothing to redo. If no command since the checkpoint
    /// had an effect, those commands stay in the past, and this returns false.
    pub fn return_to_checkpoint(&mut self) -> Result<bool, CommandError> {
        self.return_to_first(self.journal.checkpoint())
    }

    /// Returns a copy of the cluster as it was at the checkpoint, in the present shape. The session
    /// must have no data directory.
    pub fn cluster_at_checkpoint(&self) -> Result<Cluster, CommandError> {
        self.copy_of_cluster(self.journal.checkpoint())
    }

    /// Replays the first `entries` of the past in memory, in the present shape.
    pub(super) fn copy_of_cluster(&self, entries: usize) -> Result<Cluster, CommandError> {
        let mut past = self.replayable_past().map_err(cannot_go_back)?;
        let config = self.config_for(&past);
        past.truncate(entries);
        self.replay_in_memory(config, &mut past).map_err(cannot_go_back)
    }

    /// Replays `past` beside the session, and sets the outcomes of its entries.
    pub(super) fn replay_in_memory(
        &self,
        config: ClusterConfig,
        past: &mut [Entry],
    ) -> Result<Cluster, ReplayError> {
        let options = self.cluster().world_view().test_options;
        let (memory, is_recording) = (Backing::Memory, false);
        let limits = Limits { interrupt: &self.interrupt, budget: self.budget };
        let copy = replay(config, options, memory, is_recording, past, limits, &mut NoProgress)?;
        self.effort.discard(&copy.cluster);
        Ok(copy.cluster)
    }

    /// Identifies the configuration with which the cluster has started.
    pub fn shape_hash(&self) -> u64 {
        self.player.start_hash
    }

    /// Returns the end of the last change that did more than wait. A change of shape does not
    /// count, because it applies from the start.
    pub fn time_of_last_change(&self) -> Time {
        let last = self.journal.past().rfind(|entry| {
            entry.outcome.impact == Impact::Change
                && matches!(entry.action, Action::Execute(_, Effect::Writes))
        });
        last.map(|entry| entry.outcome.ended).unwrap_or_default()
    }

    /// Returns the end of the last entry, if there is one.
    pub fn bookmark(&self) -> Option<Bookmark> {
        self.journal.past().next_back().map(|entry| Bookmark(entry.id))
    }

    /// Returns false if the user has gone back to before `bookmark`.
    pub fn has_passed(&self, bookmark: Bookmark) -> bool {
        self.count_entries_until(bookmark).is_some()
    }

    /// Like [`Simulation::return_to_checkpoint`], for a bookmark that has been passed.
    pub fn return_to(&mut self, bookmark: Bookmark) -> Result<bool, CommandError> {
        match self.count_entries_until(bookmark) {
            Some(count) => self.return_to_first(count),
            None => Ok(false),
        }
    }

    /// Returns to `before` if Ctrl-C has stopped the next command, unless that was a wait.
    pub fn undo_stopped_command(&mut self, before: Bookmark) -> Result<bool, CommandError> {
        let Some(last) = self.journal.past().next_back() else { return Ok(false) };
        if last.id <= before.0 || !last.was_interrupted() || last.interrupted_wait().is_some() {
            return Ok(false);
        }
        self.despite_interrupt(|simulation| simulation.return_to(before))
    }

    fn count_entries_until(&self, Bookmark(id): Bookmark) -> Option<usize> {
        self.journal.past().position(|entry| entry.id == id).map(|index| index + 1)
    }

    /// Keeps the first `count` entries of the past, and discards the others if any had an effect.
    pub(super) fn return_to_first(&mut self, count: usize) -> Result<bool, CommandError> {
        self.stop_time();
        let mut past = self.replayable_past().map_err(cannot_go_back)?;
        let has_changed = past.split_off(count).iter().any(Entry::had_effect);
        if has_changed {
            // Some of the kept entries may be in the detour, which the cursor cannot enter.
            self.journal.discard_undone();
            let cursor = past.len();
            self.rebuild(self.config_for(&past), cursor, past, &mut NoProgress)
                .map_err(cannot_go_back)?;
        }
        self.journal.discard_undone();
        Ok(has_changed)
    }

    /// Returns a copy of the past. Fails if the journal has not kept all that a replay needs.
    pub(super) fn replayable_past(&self) -> Result<Vec<Entry>, ReplayError> {
        if self.journal.is_full() {
            let why =
                format!("this session's commands have filled the journal of {MAX_JOURNAL_MIB} MiB");
            return Err(ReplayError::impossible(why, NEW_SESSION));
        }
        Ok(self.journal.past().cloned().collect())
    }

    /// Returns the configuration with which a replay of `past` starts. The last change of shape in
    /// `past` applies from the very beginning.
    pub(super) fn config_for(&self, past: &[Entry]) -> ClusterConfig {
        past.iter().rev().find_map(Entry::shape).unwrap_or(&self.initial_config).clone()
    }

    /// Returns the time that `goto` goes to. A cluster takes some time to start, so zero stands for
    /// the start of the session.
    fn target_of(&self, time: Time) -> Time {
        if time == Time::default() { self.earliest() } else { time }
    }

    /// Returns the earliest time that `goto` can reach.
    fn earliest(&self) -> Time {
        match self.journal.past().nth(self.journal.checkpoint()) {
            Some(first) => first.outcome.began,
            None => self.cluster().now(),
        }
    }

    /// Goes back to the point at `time` where `begun_count` entries of `past` had begun. The time
    /// alone would be ambiguous, because an entry may take no time. Returns false if there is
    /// nothing to undo.
    ///
    /// ```text
    ///                                  v time
    /// past:      | put a | put b | advance 5s | put c |     begun_count = 3
    /// new past:  | put a | put b | adv.|                    kept_count = 2, then a stopped copy
    /// ```
    fn undo_after(
        &mut self,
        past: &[Entry],
        begun_count: usize,
        time: Time,
        unstoppable: Unstoppable,
        progress: &mut dyn Progress,
    ) -> Result<bool, ReplayError> {
        // Keep the entries that had also ended by `time`, and at least those before the checkpoint.
        let ended_count = past[..begun_count].partition_point(|entry| entry.outcome.ended <= time);
        let kept_count = ended_count.max(self.journal.checkpoint());
        let Some(undone @ [first_undone, ..]) = past.get(kept_count..) else { return Ok(false) };

        // Undoing a change of shape would replay the past on another cluster, where commands take
        // different times and `time` is a different point. So copies of those changes stay.
        let shape_copies =
            undone.iter().filter(|entry| entry.shape().is_some()).map(Entry::without_outcome);

        // Try to stop the command that was running at `time`.
        let began = first_undone.outcome.began;
        let was_running = kept_count < begun_count && began < time;
        if was_running {
            let stop = Some(Stop::After(time.since(began)));
            let stopped_copy = Entry { stop, ..first_undone.without_outcome() };
            let copies = iter::once(stopped_copy).chain(shape_copies.clone());
            match self.undo(past, kept_count, copies, progress) {
                Ok(()) => return Ok(true),
                Err(ReplayError::CannotStop) if unstoppable == Unstoppable::Keep => {
                    let end = first_undone.outcome.ended;
                    return self.undo_after(past, begun_count, end, unstoppable, progress);
                }
                Err(ReplayError::CannotStop) => {}
                Err(error) => return Err(error),
            }
        }
        self.undo(past, kept_count, shape_copies, progress)?;
        Ok(true)
    }

    /// Undoes `past[kept_count..]`, by replaying the entries before it. The replay ends with the
    /// given `copies` of undone entries, which go to the detour.
    fn undo(
        &mut self,
        past: &[Entry],
        kept_count: usize,
        copies: impl IntoIterator<Item = Entry>,
        progress: &mut dyn Progress,
    ) -> Result<(), ReplayError> {
        self.check_may_travel()?;
        self.check_disk()?;

        let new_past: Vec<_> = past[..kept_count].iter().cloned().chain(copies).collect();
        // An undo never moves the cursor forward: kept entries of an earlier detour stay a detour.
        let cursor = kept_count.min(self.journal.cursor());
        self.rebuild(self.config_for(&new_past), cursor, new_past, progress)
    }

    /// Refuses a replay after a real disk has failed.
    pub(super) fn check_disk(&self) -> Result<(), ReplayError> {
        if let Some(directory) = &self.directory
            && let Some(error) = directory.disk.error()
        {
            let why = format!(
                "the disk failed during this session ({error}), and a replay cannot repeat that"
            );
            return Err(ReplayError::impossible(why, NEW_SESSION));
        }
        Ok(())
    }

    /// Returns the response of `back` or `goto`, given the past before that command.
    fn went_back(&mut self, earlier_past: &[Entry]) -> Response {
        if let Some(directory) = &self.directory {
            self.note(format!(
                "this also changes the data in {}, and cannot be redone after you exit",
                directory.name()
            ));
        }
        self.travelled(Direction::Back, missing_commands(earlier_past, self.journal.past()))
    }

    /// Describes the state after `commands` were undone or redone.
    fn travelled(&self, direction: Direction, commands: Vec<String>) -> Response {
        let cluster = self.cluster();
        let mut notes = Vec::new();
        if let Some(undone) = self.journal.describe_undone() {
            if let Some(name) = cluster.transactions().current() {
                notes.push(format!("{name} is open, and has only the steps before this point"));
            }
            notes.push(format!("`redo` brings back {undone}, unless you change something first"));
        }
        let in_flight = cluster.inspect().requests_in_flight();
        Response::Travelled {
            direction,
            commands,
            now: cluster.now(),
            in_flight,
            change: cluster.inspect().change_under_way(),
            notes,
        }
    }

    /// Returns the indices of the entries that `back` and `redo` count, from `first` on. Of the
    /// changes of one gesture, only the first counts.
    fn changes<'a>(
        &self,
        entries: impl IntoIterator<Item = &'a Entry>,
        first: usize,
    ) -> Vec<usize> {
        let mut changes = Vec::new();
        let mut last_gesture = None;
        for (index, entry) in entries.into_iter().enumerate().skip(first) {
            if !self.is_change(entry) {
                continue;
            }
            let gesture = entry.typed.as_ref().and_then(|typed| typed.gesture);
            if gesture.is_none() || gesture != last_gesture {
                changes.push(index);
            }
            last_gesture = gesture;
        }
        changes
    }

    /// Returns true for a command that changed something or tried to, such as a write that failed.
    fn is_change(&self, entry: &Entry) -> bool {
        let least = if self.counts_reads { Impact::Read } else { Impact::Attempt };
        entry.is_command() && entry.outcome.impact >= least
    }
}

/// Returns the index of the entry with which the last `count` commands of `past` begin.
fn start_of_last_commands(past: &[Entry], count: usize) -> usize {
    let newest_first = (0..past.len()).rev().filter(|index| past[*index].is_command());
    newest_first.take(count).last().unwrap_or(past.len())
}

fn cannot_go_back(error: ReplayError) -> CommandError {
    error.trying_to("go back")
}

const MAX_OUTCOME_WAIT: Duration = Duration::from_secs(120);
const OUTCOME_STEP: Duration = Duration::from_millis(10);
