//! `sweep` at the prompt: replays the journal with other values of one setting. The replays run in
//! memory, on copies of the files with which the session began, so the session stays as it is.

use kvsim_core::types::{Diagnostic, ErrorCode};
use kvsim_sim::cluster::{Backing, ClusterConfig};

use super::Simulation;
use super::journal::{Action, Entry};
use super::player::Player;
use super::replay::ReplayError;
use crate::command::grammar::SimulatorCommand;
use crate::command::settings::{self, Change, Conflict, Override};
use crate::command::sweep::{Sweep, SweepReport, invalid, invalid_value, is_failed_request};
use crate::command::{Command, CommandError, CommandResult, Effect, Response, UsageError};
use crate::session::progress::Progress;
use crate::session::sweep::{self, MeasureFn};

impl Simulation {
    /// Runs a sweep whose one varied name is a setting.
    pub(super) fn sweep(
        &self,
        sweep: Sweep,
        typed: &str,
        progress: &mut dyn Progress,
    ) -> CommandResult {
        let varied = &sweep.varied[0];
        let setting = settings::named(&varied.name);
        let mut past = self.replayable_past().map_err(cannot_sweep)?;
        past.retain(Entry::had_effect);
        check_not_overruled(&sweep, &past)?;
        if setting.change == Change::Shape {
            self.check_began_empty(setting.name)?;
        }

        let mut configs = Vec::new();
        let mut late_changes = Vec::new();
        for value in &varied.values {
            let change = setting
                .parse(value)
                .map_err(|expected| invalid_value(setting.name, value, &expected))?;
            let (config, late_change) = self.apply_at_start(change)?;
            configs.push(config);
            late_changes.push(late_change);
        }

        let Simulation { directory, interrupt, .. } = self;
        let test_options = self.cluster().world_view().test_options;
        let experiment = |combination: usize, config, measure: MeasureFn| {
            let backing = match directory {
                Some(directory) => directory.scratch_copy(interrupt).map_err(cannot_sweep)?,
                None => Backing::Memory,
            };
            let is_recording = false;
            let (mut player, _) =
                Player::open(config, test_options.clone(), backing, is_recording, interrupt)?;
            for entry in past.iter().take_while(|_| !interrupt.is_set()) {
                play(&mut player, entry, late_changes[combination].as_ref())?;
            }
            measure(&mut player.cluster);
            Ok(())
        };

        let mut show = |milestone| progress.show(milestone);
        let runs = sweep::run(&sweep, &configs, interrupt, &mut show, experiment)?;
        let command = format!("kvsim> {typed}");
        Ok(Response::Swept(Box::new(SweepReport { sweep, command, is_replay: true, runs })))
    }

    /// Returns the configuration with which a replay starts.
    ///
    /// A setting such as `queue` cannot exist before the session has set a capacity. It is then
    /// returned too, to be applied later.
    fn apply_at_start(
        &self,
        change: Override,
    ) -> Result<(ClusterConfig, Option<Override>), UsageError> {
        let start = &*self.player.start;
        // As on a command line, `--read all` refines a varied `consistency`.
        match self.given.refining(change.setting).and([change.clone()]).apply(start) {
            Ok(config) => Ok((config, None)),
            Err(Conflict::NoCapacity(_)) if self.cluster().config().capacity.is_some() => {
                Ok((start.clone(), Some(change)))
            }
            Err(conflict) => Err(conflict.into()),
        }
    }

    /// Fails if the session has begun with data, whose shape cannot change.
    fn check_began_empty(&self, name: &str) -> Result<(), CommandError> {
        let Some(directory) = &self.directory else { return Ok(()) };
        if directory.is_new() {
            return Ok(());
        }
        let why =
            format!("{} comes from an earlier session, so `{name}` is fixed", directory.name());
        let remedy = "repeat the experiment in `kvsim --ephemeral`";
        Err(cannot_sweep(ReplayError::impossible(why, remedy)))
    }
}

/// Plays a copy of an entry, and then makes the `late_change` if that has become possible.
///
/// Fails if the command has a new error, unless that is a failed request or `dump`.
fn play(
    player: &mut Player,
    original: &Entry,
    late_change: Option<&Override>,
) -> Result<(), CommandError> {
    let mut entry = original.clone();
    player.play(&mut entry, &mut |_| {});
    player.reports.clear();

    let code = entry.outcome.result.code;
    let is_new_error = code.is_some() && code != original.outcome.result.code;
    // A `dump` that finds too few replicas reports that as a problem of its file.
    let is_read = matches!(entry.action, Action::Execute(_, Effect::Reads));
    let is_failed_dump = is_read && code == Some(ErrorCode::File);
    if let Some(difference) = player.differences.pop()
        && is_new_error
        && !is_failed_request(code)
        && !is_failed_dump
    {
        let hint = "sweep other values, or use `--seeds 1` if the seed is the cause";
        return Err(Diagnostic::new(code, difference).hint(hint).into());
    }

    if let Some(change) = late_change
        && let Ok(config) = change.apply(player.cluster.config())
    {
        player.cluster.session().configure(config);
    }
    Ok(())
}

/// Fails if the session itself sets the varied setting.
fn check_not_overruled(sweep: &Sweep, past: &[Entry]) -> Result<(), UsageError> {
    for entry in past {
        let Action::Execute(command, _) = &entry.action else { continue };
        if let Some(name) = sweep.overruled_by(&command.treatment().settings) {
            let problem =
                format!("this session sets `{name}` itself, with `{}`", entry.short_text());
            let hint = match command {
                Command::Simulator(SimulatorCommand::Clients(..)) => {
                    "go `back` to before that command, and type it again without `--consistency`"
                }
                _ => "go `back` to before that command, and continue without it",
            };
            return Err(invalid(problem, hint));
        }
    }
    Ok(())
}

fn cannot_sweep(error: ReplayError) -> CommandError {
    error.trying_to("sweep this session")
}
