//! The query subcommands, such as `kvsim compare`. They are built from the prompt's grammar, so both take the same
//! flags.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, ValueHint};

use super::shared::FormatFlag;
use crate::command::grammar::{ArgKind, Flag, HelpGroup, SPECS, Spec};
use crate::command::{Query, paths};

pub(super) fn specs() -> impl Iterator<Item = &'static Spec> {
    SPECS.iter().filter(|spec| spec.group == HelpGroup::Choose)
}

pub(super) fn find(name: &str) -> Option<&'static Spec> {
    specs().find(|spec| spec.name == name)
}

pub(super) fn subcommand(spec: &'static Spec) -> Command {
    let first_sentence = spec.summary.split_once(". ").map_or(spec.summary, |(first, _)| first);

    let own = Command::new(spec.name).args(spec.flags.iter().map(flag_arg));
    FormatFlag::augment_args(own)
        .about(first_sentence.trim_end_matches('.'))
        .long_about(spec.summary)
        .visible_aliases(spec.aliases)
        .after_help(format!("Example: kvsim {}\nMore: kvsim guide answers", spec.example))
}

/// Converts a flag of the prompt's grammar for clap.
fn flag_arg(flag: &Flag) -> Arg {
    // The prompt's summaries begin in lower case, and clap's with a capital.
    let (first, rest) = flag.summary.split_at(1);
    let arg = Arg::new(id(flag)).long(id(flag)).help(first.to_uppercase() + rest);
    match flag.value {
        Some(value) if value.kind == ArgKind::Path => arg.value_name(value.name).value_hint(ValueHint::FilePath),
        // The query checks its own values. clap would report a negative number as an unknown flag.
        Some(value) => arg.value_name(value.name).allow_negative_numbers(true),
        None => arg.action(ArgAction::SetTrue),
    }
}

/// Returns the query that was typed, if the subcommand is one.
pub fn read(matches: &ArgMatches) -> Option<Query> {
    let (name, matches) = matches.subcommand()?;
    let spec = find(name)?;

    let typed = |flag: &Flag| {
        // clap gives an absent switch the value `false`. A query would take any value to mean that it was given.
        if matches.value_source(id(flag)) != Some(ValueSource::CommandLine) {
            return None;
        }
        let value = matches.get_raw(id(flag))?.next()?;
        let value = value.to_string_lossy();
        let is_path = flag.value.is_some_and(|value| value.kind == ArgKind::Path);
        Some((flag.name, if is_path { paths::expand_home(&value) } else { value.into_owned() }))
    };
    Some(Query { spec, arguments: Vec::new(), flags: spec.flags.iter().filter_map(typed).collect() })
}

fn id(flag: &Flag) -> &'static str {
    flag.name.trim_start_matches('-')
}
