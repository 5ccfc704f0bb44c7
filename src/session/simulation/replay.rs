//! Rebuilds a cluster by running the entries of the [journal](super::journal) again.
//!
//! A run is determined by its seed, initial files and commands. An entry that has run has a
//! *fingerprint*: the hash of all events up to its end, and of the configuration at the start. The
//! replay must reach the same hash. If the configuration has changed, as after `config replicas 5`,
//! that check is skipped, and the entries get new outcomes.

use kvsim_sim::cluster::{Backing, ClusterConfig, TestOptions};

use super::budget::Budget;
use super::journal::{Action, Entry, Impact};
use super::player::Player;
use crate::command::Hints;
use crate::command::{Command, CommandError, Work};
use crate::session::interrupt::{self, CtrlC};
use crate::session::progress::Progress;

/// A replay failure. The session is unchanged, except after `DirectoryLost`.
pub enum ReplayError {
    /// Ctrl-C interrupted the replay.
    Interrupted,
    /// The commands need more events than the budget has.
    OverBudget(Budget),
    /// `goto` targets a command that cannot be stopped partway.
    CannotStop,
    /// The cluster cannot be rebuilt. `why` and `remedy` are shown to the user.
    Impossible { why: String, remedy: String },
    /// The disk failed while the files were being replaced.
    DirectoryLost(String),
}

/// What can stop a replay.
#[derive(Clone, Copy)]
pub struct Limits<'a> {
    pub interrupt: &'a CtrlC,
    pub budget: Option<Budget>,
}

/// Opens a cluster, runs `entries` on it, and updates their outcomes. If `is_recording`, the
/// cluster records its events for the web page.
pub fn replay(
    config: ClusterConfig,
    test_options: &TestOptions,
    backing: Backing,
    is_recording: bool,
    entries: &mut [Entry],
    Limits { interrupt, budget }: Limits<'_>,
    progress: &mut dyn Progress,
) -> Result<Player, ReplayError> {
    let opened = Player::open(config, test_options.clone(), backing, is_recording, interrupt);
    // Check this first, because an interrupt can make opening fail with an unrelated error.
    check_interrupt(interrupt)?;
    let (mut player, _) = opened.map_err(|error| {
        let diagnostic = Hints::PROMPT.diagnose(&error);
        ReplayError::impossible(diagnostic.message, diagnostic.hint.unwrap_or_default())
    })?;
    Budget::impose(budget, &mut player.cluster);
    Budget::check(budget, &player.cluster).map_err(ReplayError::OverBudget)?;

    for entry in entries {
        let expected = entry.outcome.fingerprint;
        let is_same_shape =
            expected.is_some_and(|expected| expected.start_hash == player.start_hash);
        // A command that changed nothing matters only to a recording.
        if is_same_shape && entry.outcome.impact == Impact::None && !is_recording {
            continue;
        }

        player.play(entry, &mut |milestone| progress.show(milestone));
        // The user saw these reports when the entry first ran.
        player.reports.clear();
        check_interrupt(interrupt)?;
        Budget::check(budget, &player.cluster).map_err(ReplayError::OverBudget)?;

        if is_same_shape && entry.outcome.fingerprint != expected {
            let why =
                format!("`{}` has a different result when it is replayed", entry.short_text());
            return Err(ReplayError::impossible(why, NEW_SESSION));
        }

        // To reach a time in the middle of a command, `goto` adds a copy of the entry with a
        // `stop`. That copy has no fingerprint yet. Check that it really has stopped early.
        let is_new_stop = expected.is_none() && entry.stop.is_some();
        if is_new_stop && (entry.stopped_at().is_none() || is_lost_by_stop(entry, &player)) {
            return Err(ReplayError::CannotStop);
        }
    }
    Ok(player)
}

/// Returns true for an admin command that was stopped before it had begun its ring change. A begun
/// change would continue in the background, but this command is lost.
fn is_lost_by_stop(entry: &Entry, player: &Player) -> bool {
    matches!(entry.action, Action::Execute(Command::Operator(_), _))
        && entry.outcome.result.has_failed
        && player.cluster.inspect().change_under_way().is_none()
}

pub fn check_interrupt(interrupt: &CtrlC) -> Result<(), ReplayError> {
    if interrupt.is_set() { Err(ReplayError::Interrupted) } else { Ok(()) }
}

impl ReplayError {
    pub fn impossible(why: impl ToString, remedy: impl ToString) -> ReplayError {
        ReplayError::Impossible { why: why.to_string(), remedy: remedy.to_string() }
    }

    /// Converts this into a user-facing error about `action`.
    pub fn trying_to(self, action: &'static str) -> CommandError {
        match self {
            ReplayError::Interrupted | ReplayError::CannotStop => interrupt::stopped(Work::Replay),
            ReplayError::OverBudget(budget) => budget.exceeded(),
            ReplayError::Impossible { why, remedy } => {
                CommandError::CannotReplay { action, why, remedy }
            }
            ReplayError::DirectoryLost(why) => CommandError::UndoFailed { why },
        }
    }
}

/// The remedy for a temporary file that could not be written.
pub const LARGER_TMPDIR: &str = "next time, set `TMPDIR` to a directory with enough space";
/// The remedy for a journal that cannot be replayed.
pub const NEW_SESSION: &str = "continue without undo; it works again in the next session";
