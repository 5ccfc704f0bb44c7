//! Writes the [journal](super::journal) of a session as a script, for `save FILE.kvsim`:
//!
//! ```text
//! # with: --nodes 3 --replicas 3 --vnodes 128 --seed 7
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
use kvsim_core::types::Levels;
use kvsim_sim::api::Spoils;
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::zone_layout::ZoneLayout;
use kvsim_sim::cluster::ClusterConfig;

use super::Simulation;
use super::journal::{Action, Entry, Impact, MAX_JOURNAL_MIB, Stop};
use crate::command::capacity_flags::CapacityFlags;
use crate::command::escape;
use crate::command::numbers::duration_literal;
use crate::session::save::SavedScript;

/// Returns the script that repeats the session up to its current state, without undone commands.
pub fn write(simulation: &Simulation) -> SavedScript {
    let Simulation { initial_config, recovered_members, journal, player, .. } = simulation;
    let mut caveats = flag_caveats(initial_config);
    caveats.extend(session_caveats(simulation));
    let mut text = if has_zones(recovered_members) {
        header_with_joins(initial_config, recovered_members)
    } else {
        header(initial_config)
    };

    // Write a line per statement, and track the `vnodes` that the script has at that line.
    let mut vnodes = initial_config.vnodes;
    for entry in journal.past() {
        let Some(typed) = &entry.typed else { continue };
        let Some(line) = line(entry) else { continue };
        caveats.extend(caveat(entry));
        if let Some(new_vnodes) = entry.vnodes() {
            vnodes = new_vnodes;
        }

        let comment = typed.comment;
        let Some(time) = entry.stopped_at() else {
            text += &format!("{line}{comment}\n");
            continue;
        };

        // `goto` stopped this command halfway, so the script runs it and then goes back to that
        // time. But `config vnodes` replays the whole session on another ring, which changes its
        // timing, and the time is from the last replay. So first switch to the session's final
        // `vnodes`.
        if vnodes != player.ring().vnodes {
            vnodes = player.ring().vnodes;
            text += &format!("config vnodes {vnodes}{comment}\n");
        }
        let time = duration_literal(time.since_start());
        text += &format!("{line}{comment}\ngoto {time}{comment}\n");
    }

    text.extend(caveats.iter().map(|caveat| format!("# note: {caveat}\n")));
    text += &format!("# event hash {:016x}\n", player.cluster.inspect().event_hash());
    SavedScript { text, caveats: caveats.into_iter().collect() }
}

/// Returns the reasons why the session as a whole cannot be reproduced.
fn session_caveats(simulation: &Simulation) -> Vec<String> {
    let mut caveats = Vec::new();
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
    // The journal has failed to keep a copy of a file that a command read.
    if simulation.journal.inputs.error().is_some() {
        let caveat = "the script works only while the files that it reads are unchanged";
        caveats.push(caveat.to_owned());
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
    match &entry.action {
        Action::Nothing => None,
        Action::Execute(..) | Action::ReadAll(_) | Action::SetVnodes(_) => {
            Some(entry.text().to_owned())
        }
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
    let problem = match entry.action {
        // `ReadAll` is a `dump`. A dump to standard output (`-`) creates no file.
        Action::ReadAll(_) if entry.text().split(' ').any(|word| word == "-") => return None,
        Action::ReadAll(_) => "fails while its file exists",
        // The user pressed Ctrl-C.
        Action::Execute(..) if matches!(entry.stop, Some(Stop::Poll(_))) => {
            "was stopped, and the script runs it to its end"
        }
        _ if entry.input.is_some() => "needs its file to be unchanged",
        _ => return None,
    };
    Some(format!("`{}` {problem}", entry.text()))
}

/// Returns the `# with:` line for `config`, and a `consistency` command if one is needed.
fn header(config: &ClusterConfig) -> String {
    let ClusterConfig { nodes, replicas, vnodes, seed, levels: Levels { read, write }, .. } =
        config;
    let defaults = ClusterConfig::default();
    let mut text =
        format!("# with: --nodes {nodes} --replicas {replicas} --vnodes {vnodes} --seed {seed}");
    if config.zones != defaults.zones {
        text += &format!(" --zones {}", config.zones);
    }
    if config.latency != defaults.latency {
        text += &format!(" --latency {}", config.latency);
    }
    for setting in super::stored_settings::non_default(config) {
        text += &format!(" --{setting}");
    }
    text += &format!("{}\n", CapacityFlags::from_config(config));
    if config.levels != defaults.levels {
        text += &format!("consistency --read {} --write {}\n", read.name(), write.name());
    }
    text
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

/// Returns a caveat for the settings that the header cannot fully express.
fn flag_caveats(config: &ClusterConfig) -> BTreeSet<String> {
    let defaults = ClusterConfig::default();
    let mut flags = String::new();
    if config.timeout != defaults.timeout {
        flags += &format!(" --timeout {}us", config.timeout.as_micros());
    }
    if config.max_value != defaults.max_value {
        flags += &format!(" --max-value {}", config.max_value);
    }

    let mut caveats = BTreeSet::new();
    if !flags.is_empty() {
        caveats.insert(format!(
            "the script cannot hold some flags, so run it with `{}`",
            flags.trim_start()
        ));
    }
    if matches!(config.latency, Latency::Measured { .. }) {
        caveats.insert(format!("the script needs the file of `--latency {}`", config.latency));
    }
    caveats
}
