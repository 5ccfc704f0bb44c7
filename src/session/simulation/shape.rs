//! Changes of the cluster's *shape*, such as `config replicas 5`, and of the settings that a node
//! reads when it starts.
//!
//! A running cluster cannot change these settings. So the session is replayed on a cluster that has
//! had the new value from the start, and the user learns what came out differently. The command
//! itself goes into the journal, where [`Simulation::config_for`] finds it and `back` can undo it.
//!
//! A data directory that this session has created is rebuilt from its empty snapshot. An older one
//! cannot be, because no journal has produced its data.

use std::mem;

use kvsim_sim::cluster::{Cluster, ClusterConfig};

use super::Simulation;
use super::journal::{Action, Entry, command_texts};
use super::replay::ReplayError;
use crate::command::caveats::Caveats;
use crate::command::execute::unreachable_level;
use crate::command::measures::{MEASURES, Measure, Reading, Role};
use crate::command::numbers::counted;
use crate::command::response::{ClusterSummary, Comparison, ReplayReport, SettingChange};
use crate::command::settings::{self, Change, Override, SettingReport};
use crate::command::{CommandError, CommandResult, Effect, Response, UsageError};
use crate::session::progress::Progress;

impl Simulation {
    /// Replays the session on a cluster that starts with this `change`.
    pub(super) fn reshape(
        &mut self,
        change: &Override,
        confirmed: bool,
        progress: &mut dyn Progress,
    ) -> CommandResult {
        let config = change.apply(&self.player.start).map_err(UsageError::from)?;
        let mut report = SettingChange::new(change.setting, &self.player.start, &config);
        let before = summary(self.cluster());
        let mut measures = measure(self.cluster());
        if config == *self.player.start {
            let replayed = ReplayReport {
                commands: 0,
                differences: 0,
                after: before.clone(),
                before,
                measures,
            };
            return Ok(Response::Replayed { change: report, replayed });
        }

        self.check_directory(&report, &config, confirmed)?;
        let had_written = self.cluster().inspect().has_written();
        let past = self.replayable_past().map_err(cannot_replay)?;
        let commands = command_texts(past.iter().filter(|entry| entry.shape().is_none())).len();
        self.rebuild(config, self.journal.cursor(), past, progress).map_err(cannot_replay)?;

        let after = summary(self.cluster());
        for (old, new) in measures.iter_mut().zip(measure(self.cluster())) {
            old.after = new.after;
        }
        let differences = mem::take(&mut self.player.differences);
        let replayed =
            ReplayReport { commands, differences: differences.len(), before, after, measures };
        report.effects.notes = first_differences(differences);
        let ring = self.cluster().inspect().ring();
        report.effects.notes.extend(unreachable_level(&ring, self.cluster().config().levels));
        if let Some(directory) = &self.directory
            && had_written
        {
            let path = directory.name();
            self.note(format!(
                "this has replaced the data in {path}; `back` undoes it until you exit"
            ));
        }
        Ok(Response::Replayed { change: report, replayed })
    }

    /// Returns a confirmation prompt if `change` would rebuild keys in the data directory.
    pub fn question_before_reshape(&self, change: &Override) -> Option<String> {
        let directory = self.directory.as_ref().filter(|directory| directory.is_new())?;
        let config = change.apply(&self.player.start).ok()?;
        if config == *self.player.start || !self.cluster().inspect().has_written() {
            return None;
        }
        Some(format!("Replay this session, and replace the data in {}?", directory.name()))
    }

    /// Returns a confirmation prompt if writes that have succeeded would fail with the replicas of
    /// `change`, for example because their level is a larger number. This takes a replay.
    pub fn question_before_fewer_replicas(&self, change: &Override) -> Option<String> {
        let start = &self.player.start;
        let config = change.apply(start).ok().filter(|new| new.replicas < start.replicas)?;
        let replicas = counted(config.replicas.into(), "replica");
        let mut past = self.replayable_past().ok()?;
        self.replay_in_memory(config, &mut past).ok()?;

        let is_undone = |(old, new): &(&Entry, &Entry)| {
            matches!(old.action, Action::Execute(_, Effect::Writes))
                && !old.outcome.result.has_failed
                && new.outcome.result.has_failed
        };
        let mut undone = self.journal.past().zip(&past).filter(is_undone);
        let first = undone.next()?.0.short_text();
        let others = match undone.count() {
            0 => String::new(),
            count => format!(" and {}", counted(count as u64, "later write")),
        };
        Some(format!("With {replicas}, `{first}`{others} would fail. Replay the session anyway?"))
    }

    /// Fails unless the data directory, if there is one, may be rebuilt with `config`.
    fn check_directory(
        &self,
        change: &SettingChange,
        config: &ClusterConfig,
        confirmed: bool,
    ) -> Result<(), CommandError> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let path = directory.name();
        if !directory.is_new() {
            let why = format!("{path} comes from an earlier session, whose commands are not known");
            let remedy = remedy_for_old_directory(change, config);
            return Err(cannot_replay(ReplayError::impossible(why, remedy)));
        }

        self.check_disk().map_err(cannot_replay)?;
        if !confirmed && self.cluster().inspect().has_written() {
            let line = format!("config {} {}", change.new.setting.name, change.new.value);
            return Err(UsageError::BadSetting {
                command: "config",
                problem: format!("`{line}` rebuilds the data in {path}, so it needs confirmation"),
                hint: format!("confirm with `{line} --yes`"),
            }
            .into());
        }
        Ok(())
    }
}

/// Says how to get a cluster with `config`, if the data directory cannot be rebuilt.
fn remedy_for_old_directory(change: &SettingChange, config: &ClusterConfig) -> String {
    let SettingReport { setting, value, .. } = &change.new;
    if setting.change == Change::Startup {
        return format!("exit, and start kvsim again with `--{} {value}`", setting.name);
    }
    let defaults = settings::defaults();
    let shape = settings::difference(&defaults, config)
        .filter(|(setting, _)| matches!(setting.change, Change::Shape | Change::Startup));
    let command = format!("kvsim --ephemeral {}", settings::flags(shape));
    format!(
        "to try it in memory, run `{}` in your shell; to keep your keys, `dump` them, and `load` \
         them into a new directory with these flags",
        command.trim_end()
    )
}

/// Returns the measures that `config` compares.
fn compared() -> Vec<&'static Measure> {
    // `failed` also covers the earlier runs of clients, and the keys of one command.
    let is_compared = |measure: &&Measure| {
        measure.role == Role::Anomaly
            || matches!(measure.name, "goodput" | "error_share" | "p99" | "failed")
    };
    MEASURES.iter().filter(is_compared).collect()
}

/// Takes those measures, as if nothing had changed.
fn measure(cluster: &Cluster) -> Vec<Comparison> {
    let reading = Reading::of_whole_run(cluster);
    let compare = |measure: &'static Measure| {
        let value = measure.value(&reading);
        Comparison { measure, before: value, after: value }
    };
    compared().into_iter().map(compare).collect()
}

fn summary(cluster: &Cluster) -> ClusterSummary {
    let ring = cluster.inspect().ring();
    ClusterSummary {
        nodes: ring.owners.len(),
        largest_share: ring.owners.iter().map(|owner| owner.primary).fold(0.0, f64::max),
        keys: cluster.inspect().count(),
        waiting: cluster.inspect().workload().unfinished(),
        caveats: Caveats::of_run(cluster).touching(&compared()),
    }
}

/// Keeps the first few notes on results that differ, and counts the others.
fn first_differences(mut notes: Vec<String>) -> Vec<String> {
    notes.dedup();
    if notes.len() > MAX_DIFFERENCES {
        let more = counted((notes.len() - MAX_DIFFERENCES) as u64, "more command");
        notes.truncate(MAX_DIFFERENCES);
        notes.push(format!("the result also differs for {more}"));
    }
    notes
}

fn cannot_replay(error: ReplayError) -> CommandError {
    error.trying_to("replay the session on another cluster")
}

/// The maximum number of differing results to list.
const MAX_DIFFERENCES: usize = 5;
