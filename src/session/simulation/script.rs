//! Writes the [journal](super::journal) of a session as a script, for `save FILE.kvsim`:
//!
//! ```text
//! # with: --nodes 5 --seed 7
//! put apple red
//! kill node1
//! get apple
//! # event hash a8e69369ed5f9fc0
//! ```
//!
//! An exact replay ends with the same event hash. A *caveat* is a reason why the replay may differ
//! from the session. Each becomes a `# note:` line before the hash.

use std::collections::BTreeSet;

use kvsim_core::ring::{Member, has_zones};
use kvsim_sim::api::Spoils;
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::zone_layout::ZoneLayout;
use kvsim_sim::cluster::ClusterConfig;

use super::Simulation;
use super::journal::{Action, Entry, Impact, MAX_JOURNAL_MIB};
use crate::command::grammar::FileUse;
use crate::command::numbers::duration_literal;
use crate::command::{escape, settings};
use crate::session::input::TYPED_BY_LESSON;
use crate::session::save::SavedScript;

/// Returns the script that repeats the session up to its current state, without undone commands.
pub fn write(simulation: &Simulation) -> SavedScript {
    let Simulation { initial_config, recovered_members, journal, player, .. } = simulation;
    let mut caveats: BTreeSet<_> = session_caveats(simulation).into_iter().collect();
    let mut text = if has_zones(recovered_members) {
        header_with_joins(initial_config, recovered_members)
    } else {
        header(initial_config)
    };

    for entry in script_order(journal.past()) {
        let lines = lines_of(entry);
        if !lines.is_empty() {
            caveats.extend(caveat(entry));
        }
        text.extend(lines.into_iter().map(|line| line + "\n"));
    }

    text.extend(caveats.iter().map(|caveat| format!("# note: {caveat}\n")));
    text += &format!("# event hash {:016x}\n", player.cluster.inspect().event_hash());
    SavedScript { text, caveats: caveats.into_iter().collect() }
}

impl Simulation {
    /// Counts the commands that have had an effect since the checkpoint, and their bytes.
    pub fn size_since_checkpoint(&self) -> (usize, usize) {
        let recent = self.journal.past().skip(self.journal.checkpoint());
        let commands = recent.filter(|entry| entry.had_effect());
        (commands.clone().count(), commands.map(|entry| entry.text().len()).sum())
    }

    /// Returns the lines that repeat what has changed the cluster since the checkpoint.
    pub fn lines_since_checkpoint(&self) -> Vec<String> {
        let recent = self.journal.past().skip(self.journal.checkpoint());
        let entries = script_order(recent.filter(|entry| entry.had_effect()));
        entries.into_iter().flat_map(lines_of).collect()
    }

    /// Returns true if a lesson has typed some of those lines.
    pub fn has_lesson_moved(&self) -> bool {
        let mut recent = self.journal.past().skip(self.journal.checkpoint());
        recent.any(|entry| {
            entry.had_effect() && entry.typed.as_ref().is_some_and(|typed| typed.is_by_lesson)
        })
    }
}

/// Returns the lines that repeat an entry, with their comments. The script may need none.
fn lines_of(entry: &Entry) -> Vec<String> {
    let (Some(typed), Some(line)) = (&entry.typed, line(entry)) else { return Vec::new() };
    let comment = if typed.is_by_lesson { TYPED_BY_LESSON } else { "" };
    let mut lines = vec![format!("{line}{comment}")];
    // `goto` stopped this command halfway, so the script goes back to that time.
    if let Some(time) = entry.stopped_at() {
        lines.push(format!("goto {}{comment}", duration_literal(time.since_start())));
    }
    lines
}

/// Moves every later change of shape before the first command that `goto` has stopped. The time of
/// that stop is from the last replay, and would be a different point on any other shape.
fn script_order<'a>(past: impl Iterator<Item = &'a Entry>) -> Vec<&'a Entry> {
    let mut entries: Vec<_> = past.collect();
    if let Some(first_stopped) = entries.iter().position(|entry| entry.stopped_at().is_some()) {
        // The sort is stable.
        entries[first_stopped..].sort_by_key(|entry| entry.shape().is_none());
    }
    entries
}

/// Returns the reasons why the session as a whole cannot be reproduced.
fn session_caveats(simulation: &Simulation) -> Vec<String> {
    let mut caveats = Vec::new();
    if let latency @ Latency::Measured { .. } = &simulation.initial_config.latency {
        caveats.push(format!("the script needs the file of `--latency {latency}`"));
    }
    if let Some(directory) = &simulation.directory {
        if !directory.is_new() {
            let caveat = "the script is not a backup, because it lacks the keys that the data \
                          directory held at the start; `dump` saves all keys";
            caveats.push(caveat.to_owned());
        }
        if directory.disk.error().is_some() {
            let caveat = "the disk failed during this session, and the script does not repeat that";
            caveats.push(caveat.to_owned());
        }
    }
    if simulation.journal.is_full() {
        caveats.push(format!(
            "the script ends where the commands had filled the journal of {MAX_JOURNAL_MIB} MiB"
        ));
    }
    caveats
}

/// Returns the line that repeats an entry, or `None` if the script does not need it.
fn line(entry: &Entry) -> Option<String> {
    let has_failed_without_effect =
        entry.outcome.result.has_failed && entry.outcome.impact == Impact::None;
    if has_failed_without_effect {
        return None;
    }
    if let Some(duration) = entry.interrupted_wait() {
        return Some(format!("advance {}", duration_literal(duration)));
    }
    match &entry.action {
        Action::Nothing => None,
        Action::Execute(..) | Action::Reshape(_) => Some(entry.text().to_owned()),
        Action::Spoil(step) => {
            // This step failed, which spoils a transaction: it can no longer commit. In a script
            // the step might succeed, so write a line that always fails to the same effect.
            // `word` is neither a command nor a valid transaction name, so each line is rejected.
            // A rejected line spoils the current transaction. If there is none, its first word
            // decides: `begin` opens a spoiled one, and `switch` spoils all that are open.
            let word = escape::quoted(format!("failed: {}", step.text()).as_bytes());
            Some(match entry.outcome.spoiled? {
                Spoils::Current => word,
                Spoils::New => format!("begin {word}"),
                Spoils::All => format!("switch {word}"),
            })
        }
    }
}

/// Returns the reason why the line of an entry may behave differently in the script.
fn caveat(entry: &Entry) -> Option<String> {
    let Action::Execute(command, _) = &entry.action else { return None };
    let problem = match command.treatment().file {
        _ if entry.was_interrupted() && entry.interrupted_wait().is_none() => {
            "was stopped, and the script runs it to its end"
        }
        FileUse::Writes(_) => "fails while its file exists",
        FileUse::ReadsStream { .. } => "needs the same standard input, and `--trust`",
        FileUse::Reads if entry.file.is_some() => "needs its file to be unchanged",
        FileUse::NoFile | FileUse::Reads | FileUse::WritesStream { .. } => return None,
    };
    Some(format!("`{}` {problem}", entry.text()))
}

/// Returns the `# with:` line for `config`, unless all its settings have their defaults.
fn header(config: &ClusterConfig) -> String {
    let flags = settings::flags(settings::difference(&settings::defaults(), config));
    if flags.is_empty() { flags } else { format!("# with: {flags}\n") }
}

/// Returns the header of an empty cluster, and an `addnode` for each of the `members`. A data
/// directory may hold members in zones that `--zones` cannot describe.
fn header_with_joins(config: &ClusterConfig, members: &[Member]) -> String {
    let empty = ClusterConfig { nodes: 0, zones: ZoneLayout::default(), ..config.clone() };
    let mut text = header(&empty);
    for Member { name, vnodes, zone, .. } in members {
        text += &format!("addnode {name} --zone {zone}");
        if *vnodes != config.vnodes {
            text += &format!(" --weight {}", f64::from(*vnodes) / f64::from(config.vnodes));
        }
        text.push('\n');
    }
    text
}
