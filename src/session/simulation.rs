//! A simulated cluster with the [`journal`] of its session.
//!
//! The journal is the only record of the past. `back`, `goto`, `redo`, a change of
//! shape such as `config replicas 5`, and the page's timeline replay a part of it on a new cluster,
//! which then replaces the old one. `save` writes it as a [`script`], or replays it on a scratch
//! cluster to get a *recording*: the events that the browser page plays back.
//!
//! [`Simulation::execute`] turns each command into an [`Entry`]. The [`Player`] runs the entry on
//! the cluster, and the journal keeps it. The entry's [`Action`] tells a replay what to do, which
//! is not always to run the command again. In those cases the entry keeps the original response.
//!
//! Tests: `simulation/tests.rs`, the golden scripts `undo` and `redo`,
//! `tests/integration/fuzzing/sessions.rs` and `tests/integration/fuzzing/model.rs`.

mod budget;
mod data_dir;
mod early_input;
mod journal;
mod narration;
mod player;
mod replay;
mod script;
mod shape;
pub mod stored_settings;
mod sweep;
mod time_travel;

use std::mem;
use std::path::Path;
use std::sync::Arc;

use kvsim_core::ring::Member;
use kvsim_core::storage::disk::Disk;
use kvsim_core::types::{Duration, ErrorCode, Time};
use kvsim_sim::api::recording::{Pulse, RecordedEvent, Recording};
use kvsim_sim::api::workload::KEY_PREFIX;
use kvsim_sim::api::{Backend, Error, KeyCount, OpenReport};
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig, TestOptions};

use self::budget::{Budget, Effort};
pub use self::data_dir::DataDir;
pub use self::early_input::EarlyInput;
pub use self::journal::Branch;
use self::journal::{Action, Entry, Impact, Journal};
use self::narration::{Narration, Picture};
use self::player::Player;
use self::replay::{Limits, ReplayError, replay};
pub use self::time_travel::Bookmark;
use super::input::{LostStep, Typed};
use super::progress::{Progress, Report};
use super::save::{Drawing, SaveTarget, SessionExport};
use super::{CtrlC, Session};
use crate::command::grammar::{JournalCommand, SimulatorCommand};
use crate::command::numbers::{counted, duration_literal};
use crate::command::settings::{self, Overrides};
use crate::command::{
    self, Command, CommandBackend, CommandError, CommandFile, CommandResult, Effect, ParsedCommand,
    Response, UsageError,
};
use crate::page::svg;

/// A simulated cluster that can go back in time.
pub struct Simulation {
    player: Player,
    journal: Journal,
    /// The configuration before the first entry.
    initial_config: ClusterConfig,
    /// The members at that time, if they were recovered from a data directory.
    recovered_members: Vec<Member>,
    /// The configuration from the flags alone, without a data directory's settings. For `reset`.
    fresh_config: ClusterConfig,
    /// Those flags.
    given: Overrides,
    directory: Option<DataDir>,
    interrupt: CtrlC,
    budget: Option<Budget>,
    effort: Effort,
    /// The unfinished `advance` entry of [`Simulation::run_time`], for the page or `watch`.
    running_advance: Option<Entry>,
    /// The input for the next `load` of its pipe.
    pub early_input: Option<EarlyInput>,
    /// The title of the recording.
    pub title: String,
    /// True if `back` and `redo` count a read as a change, as they do in an exercise.
    pub counts_reads: bool,
}

/// The settings that a simulation starts with.
#[derive(Clone, Debug)]
pub struct SimulationOptions {
    /// The configuration of a new cluster.
    pub config: ClusterConfig,
    /// The settings in `config` that the user has given. They override those that a data directory
    /// has stored, and must agree with its shape.
    pub given: Overrides,
    /// The options that no flag sets.
    pub test_options: TestOptions,
}

impl SimulationOptions {
    /// Returns the options for `config`, which a data directory may overrule.
    pub fn new(config: ClusterConfig) -> SimulationOptions {
        let test_options = TestOptions::default();
        SimulationOptions { config, given: Overrides::default(), test_options }
    }
}

impl Default for SimulationOptions {
    fn default() -> SimulationOptions {
        SimulationOptions::new(settings::defaults())
    }
}

impl Simulation {
    /// Opens a cluster in a directory or in memory. If `is_recording`, the cluster records as it
    /// runs, so that `save` needs no replay.
    pub fn open(
        options: &SimulationOptions,
        directory: Option<DataDir>,
        is_recording: bool,
        interrupt: CtrlC,
    ) -> Result<(Simulation, OpenReport), Error> {
        let SimulationOptions { config: fresh_config, given, test_options } = options.clone();

        // A data directory remembers the settings of earlier sessions.
        let mut config = fresh_config.clone();
        let mut backing = Backing::Memory;
        let mut warning = None;
        if let Some(directory) = &directory {
            warning = stored_settings::load(&*directory.disk, &given, &mut config)?;
            let replicas = given.if_given("replicas", config.replicas);
            backing = directory.backing(replicas, given.if_given("vnodes", config.vnodes));
        }

        let (player, mut opened) =
            Player::open(config, test_options, backing, is_recording, &interrupt)?;
        opened.notes.extend(warning);

        // A replay must begin with the cluster as it opened, which may differ from the flags.
        let initial_config = player.cluster.config().clone();
        let recovered_members = match &directory {
            Some(directory) if !directory.is_new() => {
                player.cluster.world_view().ring_members().to_vec()
            }
            _ => Vec::new(),
        };

        let simulation = Simulation {
            player,
            journal: Journal::default(),
            initial_config,
            recovered_members,
            fresh_config,
            given,
            directory,
            interrupt,
            budget: None,
            effort: Effort::default(),
            running_advance: None,
            early_input: None,
            title: String::new(),
            counts_reads: false,
        };
        Ok((simulation, opened))
    }

    pub fn cluster(&self) -> &Cluster {
        &self.player.cluster
    }

    pub fn data_dir(&self) -> Option<&Path> {
        self.directory.as_ref().map(|directory| &*directory.path)
    }

    /// Returns true if a command in the past did more than inspect the cluster.
    pub fn has_run_commands(&self) -> bool {
        self.journal
            .past()
            .any(|entry| matches!(entry.action, Action::Execute(..)) && entry.had_effect())
    }
}

impl Session for Simulation {
    fn backend(&mut self) -> &mut dyn CommandBackend {
        &mut self.player.cluster
    }

    fn simulation(&mut self) -> Option<&mut Simulation> {
        Some(self)
    }

    /// Runs a command, and adds it to the journal.
    fn execute(
        &mut self,
        typed: Typed,
        parsed: ParsedCommand,
        progress: &mut dyn Progress,
    ) -> CommandResult {
        self.stop_time();
        if let Some(directory) = &self.directory {
            directory.check_usable()?;
            check_spares_keys(&parsed.command)?;
        }

        // Commands that replay the journal are handled here. All others go to `apply`.
        let now = self.cluster().now();
        let old_transaction = self.cluster().transactions().current().map(str::to_owned);
        let mut result = match parsed.command {
            Command::Journal(command) => match command {
                JournalCommand::Back { count } => self.back(count, progress),
                JournalCommand::Redo { count } => self.redo(count, progress),
                JournalCommand::Reshape { change, confirmed } => {
                    self.reshape(&change, confirmed, progress)
                }
                JournalCommand::Reset { confirmed } => self.reset(confirmed, progress),
                JournalCommand::Sweep(sweep) => self.sweep(sweep, &typed.text, progress),
            },
            Command::Simulator(SimulatorCommand::GoTo { time }) if time < now => {
                self.go_back_to(time, progress)
            }
            // A `goto` to the present must not count as a change, which would discard the commands
            // that an earlier `goto` has undone.
            Command::Simulator(SimulatorCommand::GoTo { time }) if time == now => {
                Ok(self.present())
            }
            _ if self.budget.is_some() => return self.apply_within_budget(typed, parsed, progress),
            _ => return self.apply(typed, parsed, progress),
        };

        // Tell the user if the travel has left their transaction.
        if let Ok(Response::Travelled { notes, .. }) = &mut result
            && let Some(name) = old_transaction
            && self.cluster().transactions().current() != Some(&name)
        {
            notes.push(format!("you are no longer in {name}"));
        }

        // A replay must not run these commands again. Their entry keeps only the response, and for
        // a change of shape the configuration that the cluster now starts with.
        let action = match result {
            Ok(Response::Replayed { .. }) => Action::Reshape(Arc::clone(&self.player.start)),
            _ => Action::Nothing,
        };
        self.add(Entry { answer: self.capture(&result), ..Entry::new(typed, action) });
        result
    }

    fn take_reports(&mut self) -> Vec<Report> {
        mem::take(&mut self.player.reports)
    }

    fn finish_clients(&mut self, progress: &mut dyn Progress) {
        if !self.is_usable() {
            return;
        }
        let cluster = &mut self.player.cluster;
        let end = cluster.inspect().workload().end().unwrap_or(Time::NEVER);
        let start = cluster.now();
        let mut show = |milestone| {
            // Only clients with `--for` end at a time that is known in advance.
            if end < Time::NEVER {
                progress.show(milestone);
            }
        };
        cluster.finish_clients(command::time_progress(start, end.since(start), &mut show));
        self.player.report_ended();
    }

    fn stop_clients(&mut self) {
        self.stop_time();
        if !self.is_usable() {
            return;
        }
        self.despite_interrupt(|it| it.player.cluster.stop_clients());
        self.player.report_ended();
    }

    fn keys_to_clear(&mut self) -> Result<KeyCount, Error> {
        Ok(self.cluster().inspect().key_count())
    }

    fn save(&mut self, target: &SaveTarget, progress: &mut dyn Progress) -> CommandResult {
        self.stop_time();
        self.player.cluster.sync()?;
        if target.is_history() {
            target.write_history(self.cluster().inspect().history(), "a simulated cluster")
        } else if target.is_script() {
            target.write_script(script::write(self))
        } else {
            target.write(self.export(progress)?)
        }
    }

    fn close(self: Box<Self>) -> Result<Option<String>, CommandError> {
        let Some(directory) = self.directory else { return Ok(None) };
        directory.check_usable()?;
        // The log of a node that is down needs no closing: its real file is synced before output.
        self.player.cluster.close()?;
        Ok(Some(format!("The data is saved in {}.", directory.name())))
    }
}

impl Simulation {
    /// Executes a command on the present cluster, and adds it to the journal.
    fn apply(
        &mut self,
        typed: Typed,
        parsed: ParsedCommand,
        progress: &mut dyn Progress,
    ) -> CommandResult {
        let opens_file = parsed.opens_file();
        let ParsedCommand { command, effect, .. } = parsed;
        let stops_clients = command.treatment().stops_clients;

        // Run the command. If it reads a file or a pipe, the entry keeps what replays need.
        let mut entry = Entry::new(typed, Action::Nothing);
        let hash_before = self.cluster().inspect().event_hash();
        let mut on_progress = |milestone| progress.show(milestone);
        let mut file = CommandFile::new(&self.journal.inputs);
        file.early_rows = EarlyInput::take_for(&mut self.early_input, &command);
        let result =
            self.player.play_command(&mut entry, &command, effect, &mut file, &mut on_progress);
        entry.file = file.kept;
        let has_run_events = self.cluster().inspect().event_hash() != hash_before;
        let has_taken_time = entry.outcome.ended != entry.outcome.began;

        // Choose the action that replays the command.
        if let Err(error) = &result
            && !has_run_events
            && !has_taken_time
            && never_started(error, &entry, effect, opens_file)
        {
            // A replay would not meet the same Ctrl-C or file error, so it must skip the command.
            // It only repeats the harm that the failure did to a transaction.
            entry.action = match entry.lost_step(&command, error) {
                Some(step) => Action::Spoil(step),
                None => Action::Nothing,
            };
            entry.answer = self.capture(&result);
        } else {
            entry.action = Action::Execute(command, effect);
        }
        self.push(entry);

        if stops_clients {
            for report in self.take_reports() {
                progress.report(report)?;
            }
        }
        self.store_setting(&result);
        self.explain_restored_nodes(&result);
        result
    }

    /// Adds a note if a command may have failed because the nodes come from an earlier session, as
    /// when `addnode node4` finds that node4 exists.
    fn explain_restored_nodes(&mut self, result: &CommandResult) {
        let Some(directory) = &self.directory else { return };
        if directory.is_new() {
            return;
        }
        let Err(error) = result else { return };

        let was_restored = |name: &str| {
            self.recovered_members.iter().any(|member| member.name.eq_ignore_ascii_case(name))
        };
        let is_surprising = match error.cluster_error() {
            Some(Error::NodeExists { label: name }) => was_restored(name),
            Some(Error::UnknownNode { label: name, .. }) => !was_restored(name),
            _ => false,
        };
        if is_surprising {
            let path = directory.name();
            self.note(format!(
                "this cluster was restored from {path}; to start fresh, {START_FRESH}"
            ));
        }
    }

    /// Journals a statement that was handled or rejected without reaching the cluster.
    ///
    /// `step` is given if the statement failed and may belong to a transaction. That *spoils* the
    /// transaction, so that it cannot commit without the statement.
    pub fn add_answered(
        &mut self,
        typed: Typed,
        step: Option<LostStep>,
        result: Option<&CommandResult>,
    ) {
        let answer = result.and_then(|result| self.capture(result));
        let action = match step {
            Some(step) => Action::Spoil(step),
            None => Action::Nothing,
        };
        self.add(Entry { answer, ..Entry::new(typed, action) });
    }

    /// Adds narration, such as a paragraph or a question, to the recording.
    pub fn narrate(&mut self, event: RecordedEvent) {
        self.add(Entry {
            answer: Some(Arc::new(Narration { events: vec![event], picture: None })),
            ..Entry::default()
        });
    }

    /// Advances virtual time. All calls up to the next command count as one `advance`. It
    /// [`is_automatic`](Entry::is_automatic) unless a command has asked for it.
    pub fn run_time(&mut self, duration: Duration, is_automatic: bool) {
        let mut entry = match self.running_advance.take() {
            Some(entry) => entry,
            None => self.begin_advance(is_automatic),
        };
        let cluster = &mut self.player.cluster;
        cluster.advance_part(cluster.now() + duration);

        // The entry stands for all calls so far.
        let duration = cluster.now().since(entry.outcome.began);
        entry.typed = Some(format!("advance {}", duration_literal(duration)).into());
        entry.action = Action::Execute(
            Command::Simulator(SimulatorCommand::Advance { duration }),
            Effect::Waits,
        );
        if entry.is_command() {
            cluster.records().amend_narration(narration::command(entry.text()));
        }
        self.running_advance = Some(entry);
    }

    /// Returns the pulse since the last call, if the cluster is recording.
    pub fn take_pulse(&mut self) -> Option<Pulse> {
        self.player.cluster.records().take_pulse()
    }

    /// Ends the `advance` of [`Simulation::run_time`] if background work has finished, so that its
    /// reports need not wait for the next command.
    pub fn report_finished_work(&mut self) {
        let ended = self.player.take_ended();
        if !ended.is_empty() {
            self.stop_time();
            self.player.report(ended);
        }
    }

    /// Starts the entry that [`Simulation::run_time`] extends.
    fn begin_advance(&mut self, is_automatic: bool) -> Entry {
        self.discard_undone();
        // The response is empty, and `run_time` fills in the text and the action.
        let mut entry =
            Entry { answer: Some(Arc::default()), ..Entry::new(Typed::default(), Action::Nothing) };
        entry.is_automatic = is_automatic;
        entry.outcome.impact = Impact::Change;
        let may_stop = false;
        self.player.begin(&mut entry, may_stop);
        self.player.cluster.clients().begin_advance();
        entry
    }

    /// Ends the `advance` of [`Simulation::run_time`], if there is one.
    pub fn stop_time(&mut self) {
        let Some(mut entry) = self.running_advance.take() else { return };
        self.player.cluster.clients().end_advance();
        self.player.end(&mut entry, None);
        self.push(entry);
    }

    /// Executes a command that only looks. The journal does not get it, so the `advance` of
    /// [`Simulation::run_time`] continues. No transaction may be current, because a refused command
    /// would spoil it behind the journal's back.
    pub fn look(&mut self, command: Command) -> CommandResult {
        if let Some(directory) = &self.directory {
            directory.check_usable()?;
        }
        self.player.look(command)
    }

    /// Returns the response of an `advance` that has nothing to report but the present state.
    pub fn present(&self) -> Response {
        let cluster = self.cluster();
        Response::Advanced {
            activity: Vec::new(),
            clients: None,
            now: cluster.now(),
            in_flight: cluster.inspect().requests_in_flight(),
            change: cluster.inspect().change_under_way(),
        }
    }

    /// Returns the live recording.
    pub fn recording(&self) -> Recording {
        self.cluster().inspect().recording(&self.title)
    }

    /// Returns the session as a recording, a script and a picture. Without a live recording, this
    /// replays the session on a scratch cluster.
    pub fn export(&mut self, progress: &mut dyn Progress) -> Result<SessionExport, CommandError> {
        let scratch = if self.cluster().inspect().is_recording() {
            None
        } else {
            Some(self.replay_for_recording(progress).map_err(cannot_save)?)
        };

        let Player { cluster, picture, .. } = scratch.as_ref().unwrap_or(&self.player);
        let recording = cluster.inspect().recording(&self.title);
        let drawing = match picture {
            Picture::Ring(key) => Drawing::of_ring(cluster, key.as_deref()),
            Picture::Movement => match svg::last_movement(&recording) {
                Some(svg) => Drawing { subject: "the keys that the last ring change moved", svg },
                None => Drawing::of_ring(cluster, None),
            },
            Picture::Drawn(drawing) => drawing.clone(),
        };
        Ok(SessionExport { recordings: vec![recording], script: Ok(script::write(self)), drawing })
    }

    /// Returns false if nothing may be written to the data directory any more.
    fn is_usable(&self) -> bool {
        self.directory.as_ref().is_none_or(|directory| directory.check_usable().is_ok())
    }

    /// Runs `work` even if Ctrl-C has ended the session. A further Ctrl-C stops it.
    pub fn despite_interrupt<T>(&mut self, work: impl FnOnce(&mut Simulation) -> T) -> T {
        let was_interrupted = self.interrupt.is_set();
        self.interrupt.set(false);
        let result = work(self);
        if was_interrupted {
            self.interrupt.set(true);
        }
        result
    }

    /// Deletes the keys of the clients from a persistent cluster, lets it finish its in-flight
    /// work, and reports the outcome. Nothing may be saved or checked afterwards.
    pub fn shut_down(&mut self) -> Result<(), CommandError> {
        let Some(directory) = &self.directory else { return Ok(()) };
        directory.check_usable()?;
        // What is left goes at the end of the next session with clients.
        if let Ok(deleted @ 1..) =
            self.despite_interrupt(|it| it.player.cluster.delete_client_keys())
        {
            let keys = counted(deleted, "key");
            self.note(format!("deleted {keys} under '{KEY_PREFIX}', the prefix of `clients`"));
        }

        let result = self.player.cluster.shut_down();
        self.player.report_ended();

        if let Some(change) = self.cluster().inspect().change_under_way() {
            let rest = if change.stage.is_some() {
                "; the next start continues it or rolls it back"
            } else {
                ""
            };
            self.note(format!("a change is only {}% done ({}){rest}", change.percent, change.what));
        }
        Ok(result?)
    }

    /// Starts again with a new cluster and an empty journal.
    fn reset(&mut self, confirmed: bool, progress: &mut dyn Progress) -> CommandResult {
        if self.directory.is_some() && !confirmed {
            return Err(UsageError::NotConfirmed { command: "reset", form: "reset" }.into());
        }

        // A new cluster is the replay of no entries.
        let config = self.fresh_config.clone();
        let options = self.player.cluster.world_view().test_options;
        let is_recording = self.cluster().inspect().is_recording();
        let limits = Limits { interrupt: &self.interrupt, budget: None };
        let build =
            |backing| replay(config, options, backing, is_recording, &mut [], limits, progress);
        let result = match &mut self.directory {
            Some(directory) => directory.reset(&self.player.cluster.members(), build),
            None => build(Backing::Memory),
        };
        self.player = result.map_err(|error| error.trying_to("reset"))?;

        self.journal = Journal::default();
        self.initial_config = self.fresh_config.clone();
        self.recovered_members.clear();
        Ok(Response::Reset { nodes: self.cluster().members() })
    }

    /// Replaces the cluster with a replay of `past`, and moves the journal to `cursor`. On error,
    /// the old cluster and journal remain.
    fn rebuild(
        &mut self,
        config: ClusterConfig,
        cursor: usize,
        mut past: Vec<Entry>,
        progress: &mut dyn Progress,
    ) -> Result<(), ReplayError> {
        let is_recording = self.cluster().inspect().is_recording();
        let options = self.player.cluster.world_view().test_options;
        let interrupt = &self.interrupt;
        let limits = Limits { interrupt, budget: self.budget };
        let disk = self.directory.as_ref().map(|directory| Arc::clone(&directory.disk));
        let build = |backing| {
            let player =
                replay(config, options, backing, is_recording, &mut past, limits, progress)?;
            if let Some(disk) = disk {
                store_settings(&*disk, &past, player.cluster.config())?;
            }
            Ok(player)
        };
        let result = match &mut self.directory {
            Some(directory) => directory.rebuild(&self.player.cluster.members(), interrupt, build),
            None => build(Backing::Memory),
        };
        if let Err(ReplayError::OverBudget(budget)) = result {
            self.effort.waste(budget);
        }
        let replaced = mem::replace(&mut self.player, result?);
        self.effort.discard(&replaced.cluster);
        self.journal.move_to(cursor, past);
        Ok(())
    }

    /// Replays the session in memory with recording enabled.
    fn replay_for_recording(&mut self, progress: &mut dyn Progress) -> Result<Player, ReplayError> {
        let mut past = self.replayable_past()?;
        let backing = match &self.directory {
            Some(directory) => directory.scratch_copy(&self.interrupt)?,
            None => Backing::Memory,
        };
        let options = self.player.cluster.world_view().test_options;
        let config = self.config_for(&past);
        let is_recording = true;
        let limits = Limits { interrupt: &self.interrupt, budget: None };
        replay(config, options, backing, is_recording, &mut past, limits, progress)
    }

    /// Stores a changed setting in the data directory, and says how long it lasts.
    fn store_setting(&mut self, result: &CommandResult) {
        let Some(directory) = &self.directory else { return };
        let stored = match result {
            Ok(Response::Configured(change)) => stored_settings::store(
                &*directory.disk,
                change.new.setting,
                self.cluster().config(),
            ),
            Ok(Response::Consistency { set: true, .. }) => Ok(false),
            _ => return,
        };
        self.note(match stored {
            Ok(true) => format!("{} keeps this setting for later sessions", directory.name()),
            Ok(false) => "this setting lasts for this session only".to_owned(),
            Err(error) => format!(
                "this setting lasts for this session only, because it could not be stored: {error}"
            ),
        });
    }

    /// Returns `result` in the form that a recording shows, for an entry whose replay will not
    /// produce that result again.
    fn capture(&self, result: &CommandResult) -> Option<Arc<Narration>> {
        Some(Arc::new(Narration::from_result(result, self.cluster())))
    }

    /// Plays an entry that executes no command, and adds it to the journal.
    fn add(&mut self, mut entry: Entry) {
        self.stop_time();
        self.player.play(&mut entry, &mut |_| {});
        self.push(entry);
    }

    /// Adds an entry that has been played to the journal.
    fn push(&mut self, entry: Entry) {
        if entry.outcome.impact == Impact::Change {
            self.discard_undone();
        }

        let was_full = self.journal.is_full();
        self.journal.push(entry);
        if self.journal.is_full() && !was_full {
            self.note(
                "the journal is full, so `back` no longer works and `save` cannot write a script \
                 of the whole session"
                    .to_owned(),
            );
        }
    }

    fn discard_undone(&mut self) {
        if let Some(undone) = self.journal.describe_undone() {
            self.note(format!("this change discards {undone}, so `redo` is no longer possible"));
        }
        self.journal.discard_undone();
    }

    fn note(&mut self, text: String) {
        self.player.reports.push(Report::Note(text));
    }
}

/// Returns true if Ctrl-C or a problem with its file kept the command of `entry` from starting.
/// The caller has checked that no event ran and no time passed.
fn never_started(error: &CommandError, entry: &Entry, effect: Effect, opens_file: bool) -> bool {
    if let CommandError::Stopped { .. } = error {
        // If the entry notes where Ctrl-C struck, a replay can run the command and stop it there
        // too. An inspection has no effect to repeat.
        return entry.stop.is_none() || effect == Effect::Looks;
    }
    match error.code() {
        Some(ErrorCode::Usage | ErrorCode::StepFailed) => opens_file,
        // Once the file is open, the cause may be the cluster, and another shape may succeed.
        Some(ErrorCode::File) => entry.file.is_none(),
        _ => false,
    }
}

/// Stores the settings that the `entries` have changed, with their values in `config`. A replay
/// applies them only to the cluster.
fn store_settings(
    disk: &dyn Disk,
    entries: &[Entry],
    config: &ClusterConfig,
) -> Result<(), ReplayError> {
    for entry in entries {
        if let Action::Execute(Command::Simulator(SimulatorCommand::Configure(change)), _) =
            &entry.action
        {
            stored_settings::store(disk, change.setting, config).map_err(data_dir::disk_failed)?;
        }
    }
    Ok(())
}

/// Converts the error of a replay for `save`, and suggests the way to save that needs no replay.
fn cannot_save(error: ReplayError) -> CommandError {
    let error = match error {
        ReplayError::Impossible { why, .. } => ReplayError::impossible(
            why,
            "start kvsim with `--save FILE`, which records the session as it runs",
        ),
        other => other,
    };
    error.trying_to("save the session")
}

/// The two ways to leave a restored cluster behind.
pub const START_FRESH: &str = "use `kvsim --ephemeral`, or `reset`, which deletes all data";

#[cfg(test)]
mod tests;

/// Refuses a trace that would replace the keys of a data directory with made-up values.
fn check_spares_keys(command: &Command) -> Result<(), UsageError> {
    match command {
        Command::Simulator(SimulatorCommand::Clients(_, Some(trace))) if trace.writes() => {
            Err(UsageError::NotHere {
                command: if trace.op.is_some() { "clients --op" } else { "clients --size" },
                place: "a data directory",
                instead: "it writes made-up values to your keys, so run `kvsim --ephemeral`"
                    .to_owned(),
            })
        }
        _ => Ok(()),
    }
}
