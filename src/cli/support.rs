//! The refusal of a flag that would have no effect, and shared flags in front of the subcommand.
//!
//! clap refuses a flag that the subcommand does not declare. `--demo`, `--engine` and `--connect` narrow a subcommand
//! further, so each declares its groups here.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};

use super::shared::{
    BailFlag, ConnectFlags, EngineFlags, EphemeralFlag, FormatFlag, RequestFlags, SaveFlag, SharedFlags, TrustFlag,
};
use crate::benchmark;
use crate::command::cluster_flags::{NodesFlag, ReplicasFlag, SeedFlag};

/// Moves the subcommand in front of the shared flags that stand before it, so that it parses them as its own.
///
/// Returns its name, if only shared flags stand before it.
pub(super) fn move_subcommand_first(program: &Command, typed: &mut [OsString]) -> Option<String> {
    let shared = flags_of(&[SharedFlags::augment_args]);
    let mut at = 1;
    loop {
        let word = typed.get(at)?.to_string_lossy();
        if let Some(subcommand) = program.find_subcommand(&*word) {
            typed[1..=at].rotate_right(1);
            return Some(subcommand.get_name().to_owned());
        }
        let (name, is_joined) = word.split_once('=').map_or((&*word, false), |(name, _)| (name, true));
        let takes_next_word = find(&shared, name)?.get_action().takes_values() && !is_joined;
        at += 1 + usize::from(takes_next_word);
    }
}

/// Returns the problem if `error` is about a shared flag that `subcommand` does not declare. clap only calls it unexpected.
pub(super) fn undeclared_flag(subcommand: &str, error: &clap::Error) -> Option<String> {
    let flag = error.get(ContextKind::InvalidArg).filter(|_| error.kind() == ErrorKind::UnknownArgument)?.to_string();
    find(&flags_of(&[SharedFlags::augment_args]), &flag)?;
    Some(format!("{subcommand} does not take {flag}"))
}

/// Returns the problem if a flag was given that `--demo`, `--engine` or `--connect` would ignore.
///
/// `given` has the arguments of the subcommand, or those of the program if there is none.
pub(super) fn ignored_flag(subcommand: Option<&str>, given: &ArgMatches) -> Option<String> {
    // A default value does not count as given.
    let is_given =
        |id: &str| given.ids().any(|it| it == id) && given.value_source(id) == Some(ValueSource::CommandLine);
    let (mode, groups): (&str, &[&[FlagGroup]]) = match subcommand {
        None if is_given("demo") => ("--demo", &[DEMO]),
        Some("run") if is_given("demo") => ("run --demo", &[DEMO, &[TrustFlag::augment_args]]),
        Some("benchmark") if is_given("engine") => ("benchmark --engine", &[STARTED]),
        Some("benchmark") if is_given("connect") => ("benchmark --connect", &[CONNECTED]),
        _ if is_given("engine") => ("--engine", &[STARTED, SESSION, &[EphemeralFlag::augment_args]]),
        _ if is_given("connect") => ("--connect", &[CONNECTED, SESSION]),
        _ => return None,
    };

    let taken = flags_of(&groups.concat());
    // The workloads on a real engine are fixed: of benchmark's own arguments, they follow only --ops.
    let is_taken = |flag: &Arg| flag.get_id() == "ops" || taken.get_arguments().any(|it| it.get_id() == flag.get_id());
    let all = flags_of(&[benchmark::Flags::augment_args, SharedFlags::augment_args]);
    let ignored = all.get_arguments().find(|flag| is_given(flag.get_id().as_str()) && !is_taken(flag))?;
    let name = ignored.get_long().map_or("a WORKLOAD".to_owned(), |name| format!("--{name}"));
    Some(format!("{mode} does not take {name}"))
}

/// Adds the flags of one group to a command.
type FlagGroup = fn(Command) -> Command;

fn flags_of(groups: &[FlagGroup]) -> Command {
    groups.iter().fold(Command::new("flags"), |command, add| add(command))
}

/// Finds a flag by its name with the dashes.
fn find<'a>(flags: &'a Command, name: &str) -> Option<&'a Arg> {
    let long = name.strip_prefix("--")?;
    flags.get_arguments().find(|flag| flag.get_long() == Some(long))
}

/// Each chapter has its own cluster, and the output is text.
const DEMO: &[FlagGroup] = &[SeedFlag::augment_args, SaveFlag::augment_args];
/// A real engine has its own settings for the rest.
const STARTED: &[FlagGroup] = &[
    EngineFlags::augment_args,
    NodesFlag::augment_args,
    ReplicasFlag::augment_args,
    RequestFlags::augment_args,
    FormatFlag::augment_args,
];
const CONNECTED: &[FlagGroup] = &[ConnectFlags::augment_args, RequestFlags::augment_args, FormatFlag::augment_args];
const SESSION: &[FlagGroup] = &[BailFlag::augment_args, TrustFlag::augment_args, SaveFlag::augment_args];
