//! The flags of [settings]. They are generated from the table, because a derived struct cannot
//! give each subcommand its own subset.

use std::ffi::OsStr;

use clap::builder::{PossibleValue, TypedValueParser};
use clap::{Arg, ArgMatches, Command};
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_sim::api::ClusterConfig;

use crate::benchmark;
use crate::command::settings::{self, Change, Override, Overrides, SETTINGS, Scope, Setting};
use crate::command::{FileAccess, latency};

/// Adds the flags of the settings that `subcommand` takes.
pub(super) fn for_subcommand(subcommand: Command) -> Command {
    match subcommand.get_name() {
        "run" | "sweep" | "ui" => all(subcommand),
        "demo" => seed(subcommand),
        "benchmark" => add(subcommand, |setting| {
            setting.change != Change::Startup && !matches!(setting.name, "zones" | "max-value")
        }),
        "node" => add(subcommand, |setting| setting.scope >= Scope::Nodes),
        "client" => for_clients(subcommand),
        "balance" => add(subcommand, |setting| setting.name == "replicas"),
        _ => subcommand,
    }
}

pub(super) fn all(command: Command) -> Command {
    add(command, |_| true)
}

pub(super) fn seed(command: Command) -> Command {
    add(command, |setting| setting.name == "seed")
}

pub(super) fn for_engines(command: Command) -> Command {
    add(command, sizes_engine)
}

/// Returns true for a setting that sizes a real cluster which kvsim starts.
pub(super) fn sizes_engine(setting: &Setting) -> bool {
    matches!(setting.name, "nodes" | "replicas")
}

pub(super) fn for_clients(command: Command) -> Command {
    add(command, |setting| setting.scope == Scope::Clients)
}

/// Returns the configuration of `subcommand` if no setting is given.
pub(super) fn defaults(subcommand: &str) -> ClusterConfig {
    let usual = settings::defaults();
    match subcommand {
        "benchmark" => ClusterConfig { nodes: benchmark::Settings::DEFAULT_NODES, ..usual },
        // Only a simulated node can leave the real fsyncs to its session.
        "node" => ClusterConfig { sync: SyncPolicy::Always, ..usual },
        _ => usual,
    }
}

/// Returns the settings that were given as flags.
pub(super) fn given(matches: &ArgMatches) -> Overrides {
    // The lookup fails if the subcommand lacks the flag, or has one of its own with that name.
    let value = |setting: &Setting| matches.try_get_one::<Override>(setting.name).ok().flatten();
    SETTINGS.iter().filter_map(value).cloned().collect()
}

pub(super) fn add(command: Command, takes: impl Fn(&Setting) -> bool) -> Command {
    let defaults = defaults(command.get_name());
    let flag = |setting: &'static Setting| {
        Arg::new(setting.name)
            .long(setting.name)
            .value_name(setting.value_name)
            .value_parser(SettingParser(setting))
            .hide_possible_values(true)
            .help(format!("{} [default: {}]", setting.help, setting.value(&defaults)))
            .help_heading("Settings")
    };
    command.args(SETTINGS.iter().filter(|setting| takes(setting)).map(flag))
}

/// Parses the value of a setting, and offers its choices to the shell's completion.
#[derive(Clone)]
struct SettingParser(&'static Setting);

impl TypedValueParser for SettingParser {
    type Value = Override;

    fn parse_ref(
        &self,
        command: &Command,
        flag: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Override, clap::Error> {
        let SettingParser(setting) = *self;
        let parse = move |text: &str| {
            // A remedy gets the form of clap's own tips.
            latency::parse_flag(setting, text, &FileAccess::Any).map_err(|error| {
                match error.remedy {
                    Some(remedy) => format!("{}\n  tip: {remedy}", error.problem),
                    None => error.problem,
                }
            })
        };
        parse.parse_ref(command, flag, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        let choices = self.0.choices;
        if choices.is_empty() {
            return None;
        }
        Some(Box::new(choices.iter().copied().map(PossibleValue::new)))
    }
}
