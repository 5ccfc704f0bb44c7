//! The query subcommands, such as `kvsim compare`. They are built from the prompt's grammar, so both take the same
//! flags.

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint};

use crate::command::Query;
use crate::command::grammar::{ArgKind, Flag, HelpGroup, SPECS, Spec};

pub(super) fn specs() -> impl Iterator<Item = &'static Spec> {
    SPECS.iter().filter(|spec| spec.group == HelpGroup::Choose || spec.name == "plan")
}

pub(super) fn find(name: &str) -> Option<&'static Spec> {
    specs().find(|spec| spec.name == name)
}

pub(super) fn subcommand(spec: &'static Spec) -> Command {
    let arguments = spec.arguments.iter().map(|argument| {
        let arg = Arg::new(argument.name).value_name(argument.name).required(!argument.optional);
        if spec.repeats > 0 && argument.optional { arg.num_args(1..) } else { arg }
    });
    let flags = spec.flags.iter().map(|flag| {
        let (first, rest) = flag.summary.split_at(1);
        let arg = Arg::new(id(flag)).long(id(flag)).help(first.to_uppercase() + rest);
        match flag.value {
            Some(value) if value.kind == ArgKind::Path => arg.value_name(value.name).value_hint(ValueHint::FilePath),
            Some(value) => arg.value_name(value.name).allow_negative_numbers(true),
            None => arg.action(ArgAction::SetTrue),
        }
    });
    Command::new(spec.name)
        .about(spec.summary.split_once(". ").map_or(spec.summary, |(first, _)| first).trim_end_matches('.'))
        .long_about(spec.summary)
        .visible_aliases(spec.aliases)
        .args(arguments)
        .args(flags)
        .after_help(format!("Example: kvsim {}\nMore: kvsim guide answers", spec.example))
}

/// Returns the query that was typed, if the subcommand is one. A shared flag in front of the subcommand counts too.
pub(super) fn read(matches: &ArgMatches) -> Option<Query> {
    let (name, matches) = matches.subcommand()?;
    let spec = find(name)?;
    let typed = |id| {
        let is_typed = matches.value_source(id) == Some(ValueSource::CommandLine);
        matches.get_raw(id).filter(|_| is_typed).into_iter().flatten().map(|value| value.to_string_lossy().into_owned())
    };
    let arguments = spec.arguments.iter().flat_map(|argument| typed(argument.name)).collect();
    let flags = spec.flags.iter().filter_map(|flag| Some((flag.name, typed(id(flag)).next()?))).collect();
    Some(Query { spec, arguments, flags })
}

fn id(flag: &Flag) -> &'static str {
    flag.name.trim_start_matches('-')
}
