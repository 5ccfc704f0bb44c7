//! The commands on keys as subcommands: `kvsim put apple red`.
//!
//! They are generated from the prompt's grammar. clap only tells the program's flags from the
//! command's words, and the prompt's parser checks those.

use std::ffi::OsString;

use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches, value_parser};

use super::setting_flags;
use super::shared::{ConnectFlags, FormatFlag, SharedFlags, StorageFlags};
use crate::command::grammar::{self, Flag, Need, SPECS, Spec};
use crate::command::help;
use crate::command::index::HelpSubject;
use crate::command::split::{Statement, Word};
use crate::command::wrap::fold;
use crate::repl;

/// A command on keys, with the program's flags.
#[derive(Clone, Debug)]
pub(super) struct KeyCommand {
    pub statement: Statement,
    pub shared: SharedFlags,
}

/// The shared flags that the commands take, besides the settings.
#[derive(Args)]
struct Flags {
    #[command(flatten)]
    storage: StorageFlags,
    #[command(flatten)]
    format: FormatFlag,
    #[command(flatten)]
    connection: ConnectFlags,
}

impl KeyCommand {
    /// Returns the command of the program's `matches`, unless they have another subcommand or none.
    pub fn from_matches(matches: &ArgMatches) -> Result<Option<KeyCommand>, clap::Error> {
        let Some((name, matches)) = matches.subcommand() else { return Ok(None) };
        let Some(spec) = find(name) else { return Ok(None) };

        let mut words = vec![Word { bytes: name.into(), quoted: false }];
        // The shell has removed the quotes, so these words are taken as they are.
        let values = |id| {
            let values = matches.get_many::<OsString>(id).into_iter().flatten();
            values.map(|value| Word { bytes: value.as_encoded_bytes().into(), quoted: true })
        };
        words.extend(values(ARGUMENTS));
        for flag in spec.flags.iter().filter(|flag| matches.contains_id(id_of(flag))) {
            words.push(Word { bytes: flag.name.into(), quoted: false });
            words.extend(values(id_of(flag)));
        }

        let Flags { storage, format, connection } = Flags::from_arg_matches(matches)?;
        let shared = SharedFlags { storage, format, connection, ..SharedFlags::default() };
        Ok(Some(KeyCommand { statement: Statement { words, commented: false }, shared }))
    }
}

/// Returns the command on keys that has this name or alias.
pub(super) fn find(name: &str) -> Option<&'static Spec> {
    grammar::find(name).filter(|spec| spec.need == Need::Data)
}

/// Returns a subcommand for each name and alias.
pub(super) fn subcommands() -> Vec<Command> {
    let mut subcommands = Vec::new();
    for spec in SPECS.iter().filter(|spec| spec.need == Need::Data) {
        // A clap alias would hide the name that was typed, which the check of `remove node2` needs.
        for name in spec.names() {
            let subcommand = Command::new(name).about(description(spec));
            subcommands.push(subcommand.hide(name != spec.name).defer(add_arguments));
        }
    }
    subcommands
}

fn add_arguments(subcommand: Command) -> Command {
    let spec = find(subcommand.get_name()).expect("the subcommand is named after a command");
    let arguments = Arg::new(ARGUMENTS)
        .value_names(spec.arguments.iter().map(|argument| argument.name))
        .num_args(1..)
        .hide(spec.arguments.is_empty())
        .action(ArgAction::Append)
        .allow_negative_numbers(true)
        .value_parser(value_parser!(OsString));

    let subcommand = subcommand.arg(arguments).args(spec.flags.iter().map(flag));
    // The command's own `--consistency` takes the place of the setting.
    let subcommand = setting_flags::add(subcommand, |setting| {
        spec.flag(&format!("--{}", setting.name)).is_none()
    });
    // This replaces the description with the doc comment of `Flags`.
    let subcommand = Flags::augment_args(subcommand);
    subcommand.about(description(spec)).long_about(spec.summary).override_help(help_text(spec))
}

fn description(spec: &Spec) -> String {
    let (first, rest) = spec.brief.split_at(1);
    first.to_uppercase() + rest
}

fn flag(flag: &'static Flag) -> Arg {
    let id = id_of(flag);
    let argument = Arg::new(id).help(flag.summary).value_parser(value_parser!(OsString));
    let argument = match id.parse::<char>() {
        Ok(letter) => argument.short(letter),
        Err(_) => argument.long(id),
    };
    match flag.value {
        Some(value) => argument.value_name(value.name).allow_hyphen_values(true),
        None => argument.action(ArgAction::Set).num_args(0),
    }
}

fn id_of(flag: &'static Flag) -> &'static str {
    flag.name.trim_start_matches('-')
}

/// Returns the prompt's help for a command, and what is different in the shell.
fn help_text(spec: &'static Spec) -> String {
    let width = repl::stdout_style().width;
    let mut lines = help::text(HelpSubject::Command(spec), width);
    lines.push(String::new());
    let in_shell = format!(
        "In your shell, `kvsim {}` uses the prompt's cluster, or that of `--data-dir` or \
         `--connect`. Reading a key that has no value exits with 4.",
        spec.name
    );
    lines.extend(fold(&in_shell, width.min(help::WIDTH), 0));
    lines.join("\n") + "\n"
}

/// The id of the command's arguments.
const ARGUMENTS: &str = "arguments";
