//! Rejects flags that would have no effect, and allows shared flags before the subcommand.
//!
//! The *shared* flags ([`SharedFlags`]) come in groups, and each subcommand declares the groups
//! that it uses. clap rejects the other flags. But the *modes* `--demo`, `--engine` and `--connect`
//! use even fewer flags than their subcommand, so this module lists the groups of each mode.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command};

use super::setting_flags;
use super::shared::{
    BailFlag, ConnectFlags, EngineFlags, EphemeralFlag, FormatFlag, SaveFlag, SharedFlags,
    TrustFlag,
};
use crate::benchmark;

/// Moves the subcommand ahead of any leading shared flags, so that clap parses them as the
/// subcommand's flags: `kvsim --seed 7 run FILE` becomes `kvsim run --seed 7 FILE`.
///
/// Returns the subcommand's name. Returns `None` and moves nothing if there is no subcommand, or if
/// anything but shared flags precedes it.
pub(super) fn move_subcommand_first(
    program: &Command,
    arguments: &mut [OsString],
) -> Option<String> {
    let shared = flags_of(SHARED);
    // The first argument is the program's name.
    let mut index = 1;
    loop {
        let word = arguments.get(index)?.to_string_lossy();
        // As at the prompt, the name may be in any case.
        if let Some(subcommand) = program.find_subcommand(word.to_ascii_lowercase()) {
            arguments[index] = subcommand.get_name().into();
            arguments[1..=index].rotate_right(1);
            return Some(subcommand.get_name().to_owned());
        }

        // Skip a shared flag and its value. Any other word ends the search.
        let (name, has_inline_value) = match word.split_once('=') {
            Some((name, _)) => (name, true),
            None => (&*word, false),
        };
        let flag = find(&shared, name)?;
        let takes_next_word = flag.get_action().takes_values() && !has_inline_value;
        index += if takes_next_word { 2 } else { 1 };
    }
}

/// Returns a clearer message than clap's if `error` concerns a shared flag that `subcommand` does
/// not declare.
pub(super) fn undeclared_flag(subcommand: &str, error: &clap::Error) -> Option<String> {
    if error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let flag = error.get(ContextKind::InvalidArg)?.to_string();
    let is_shared = find(&flags_of(SHARED), &flag).is_some();
    if is_shared { Some(format!("`{subcommand}` does not take `{flag}`")) } else { None }
}

/// Returns an error message if a flag was given that `--demo`, `--engine` or `--connect` would
/// ignore.
///
/// `matches` has the arguments of the subcommand, or those of the program if there is none.
pub(super) fn ignored_flag(subcommand: Option<&str>, matches: &ArgMatches) -> Option<String> {
    // A default value does not count as given.
    let is_given = |id: &str| {
        matches.ids().any(|present| present == id)
            && matches.value_source(id) == Some(ValueSource::CommandLine)
    };

    // Find the mode, and the groups of flags that it accepts.
    let (mode, groups): (&str, &[&[FlagGroup]]) = match subcommand {
        None if is_given("demo") => ("--demo", &[DEMO]),
        Some("run") if is_given("demo") => ("run --demo", &[DEMO, &[TrustFlag::augment_args]]),
        Some("benchmark") if is_given("engine") => ("benchmark --engine", &[ENGINE]),
        Some("benchmark") if is_given("connect") => ("benchmark --connect", &[CONNECT]),
        _ if is_given("engine") => ("--engine", &[ENGINE, SESSION, &[EphemeralFlag::augment_args]]),
        _ if is_given("connect") => ("--connect", &[CONNECT, SESSION]),
        _ => return None,
    };

    let accepted_flags = flags_of(&groups.concat());
    let is_accepted = |id: &str| {
        // Real engines run fixed workloads, so `--ops` is the only benchmark flag that applies.
        id == "ops" || accepted_flags.get_arguments().any(|flag| flag.get_id() == id)
    };
    let all_flags = flags_of(&[&[benchmark::Flags::augment_args as FlagGroup], SHARED].concat());
    let ignored = all_flags.get_arguments().find(|flag| {
        let id = flag.get_id().as_str();
        is_given(id) && !is_accepted(id)
    })?;

    let name = match ignored.get_long() {
        Some(name) => format!("`--{name}`"),
        // The positional argument of `benchmark` has no `--name`.
        None => "a WORKLOAD".to_owned(),
    };
    Some(format!("`{mode}` does not take {name}"))
}

/// A group of flags, given as the clap function that adds them to a command.
type FlagGroup = fn(Command) -> Command;

/// Returns a command that has only the flags of `groups`.
fn flags_of(groups: &[FlagGroup]) -> Command {
    groups.iter().fold(Command::new("flags"), |command, add| add(command))
}

/// Finds a flag by its name with the dashes.
fn find<'a>(flags: &'a Command, name: &str) -> Option<&'a Arg> {
    let long = name.strip_prefix("--")?;
    flags.get_arguments().find(|flag| flag.get_long() == Some(long))
}

/// All shared flags.
const SHARED: &[FlagGroup] = &[SharedFlags::augment_args, setting_flags::all];
/// The flags that `--demo` accepts. Each chapter of the demo configures its own cluster.
const DEMO: &[FlagGroup] = &[setting_flags::seed, SaveFlag::augment_args];
/// The flags that `--engine` accepts.
const ENGINE: &[FlagGroup] = &[
    EngineFlags::augment_args,
    setting_flags::for_engines,
    setting_flags::for_clients,
    FormatFlag::augment_args,
];
/// The flags that `--connect` accepts.
const CONNECT: &[FlagGroup] =
    &[ConnectFlags::augment_args, setting_flags::for_clients, FormatFlag::augment_args];
/// The flags that `--engine` and `--connect` also accept, except in a benchmark.
const SESSION: &[FlagGroup] =
    &[BailFlag::augment_args, TrustFlag::augment_args, SaveFlag::augment_args];
