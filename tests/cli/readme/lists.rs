//! Generates the guide's lists from the prompt grammar and the CLI arguments. They are lists rather than tables, so
//! that they are readable in a terminal.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction};
use kvsim::Duration;
use kvsim::internals::cli::clap_command;
use kvsim::internals::cluster::EventKind;
use kvsim::internals::command::{HelpGroup, SPECS, fold};
use kvsim::internals::protocol::{ELECTION_BOUND, MembershipOptions};

/// What lists there are, sorted.
pub(crate) const NAMES: [&str; 6] =
    ["arguments", "bounds", "commands", "flags of commands", "kinds of events", "shared flags"];

/// The list of that name, in Markdown.
pub(crate) fn named(name: &str) -> Option<String> {
    match name {
        "arguments" => Some(program()),
        "bounds" => Some(bounds()),
        "commands" => Some(commands()),
        "flags of commands" => Some(flags_of_commands()),
        "kinds of events" => Some(EventKind::ALL.iter().map(|kind| item(0, kind.name(), kind.meaning())).collect()),
        "shared flags" => Some(shared_flags()),
        _ => None,
    }
}

/// Every command of the prompt, in the groups of `help`.
fn commands() -> String {
    let group = |group: HelpGroup| {
        let specs = SPECS.iter().filter(|spec| spec.group == group);
        let items = specs.map(|spec| {
            let aliases: Vec<String> = spec.aliases.iter().map(|alias| format!("`{alias}`")).collect();
            let also = if aliases.is_empty() { String::new() } else { format!(" Also: {}.", aliases.join(", ")) };
            item(0, &spec.short_usage(), &format!("{}{also}", spec.summary))
        });
        format!("**{}**\n\n{}", group.name(), items.collect::<String>())
    };
    HelpGroup::ALL.map(group).join("\n")
}

/// Every flag of those commands, with the commands that take it.
fn flags_of_commands() -> String {
    let mut takers: BTreeMap<(String, &str), Vec<&str>> = BTreeMap::new();
    for spec in SPECS {
        for flag in spec.flags {
            takers.entry((flag.usage(), flag.summary)).or_default().push(spec.name);
        }
    }
    let each = takers.into_iter();
    each.map(|((usage, summary), commands)| item(0, &usage, &format!("{summary} ({})", commands.join(", ")))).collect()
}

/// In what time the nodes notice and agree, by the bounds that the machines promise.
fn bounds() -> String {
    let options = MembershipOptions::default();
    let seconds = |time: Duration| format!("{:.1} s", time.as_micros().div_ceil(100_000) as f64 / 10.0);
    let rows: [(&str, [Duration; 2]); 4] = [
        ("all connected nodes have heard some news", [3, 100].map(|nodes| options.dissemination(nodes))),
        ("all connected nodes know that a node is dead", [3, 100].map(|nodes| options.detection_bound(nodes))),
        ("a majority of the voters has a leader", [ELECTION_BOUND; 2]),
        ("all views agree after a partition", [3, 100].map(|nodes| options.healing_bound(nodes))),
    ];
    let rows = rows.map(|(what, [few, many])| format!("| {what} | {} | {} |\n", seconds(few), seconds(many)));
    format!("| at the latest after | 3 nodes | 100 nodes |\n|---|--:|--:|\n{}", rows.concat())
}

/// What the program itself takes, then each of its commands with what is its own.
fn program() -> String {
    let program = clap_command();
    let own = program.get_arguments().filter(|argument| !is_shared(argument));
    let mut list: String =
        own.map(|argument| item(0, &format!("kvsim {}", usage(argument)), &about(argument))).collect();
    for action in program.get_subcommands() {
        let own = || action.get_arguments().filter(|argument| !is_shared(argument));
        let places: String = own().filter(|own| own.is_positional()).map(|own| format!(" {}", usage(own))).collect();
        let summary = action.get_about().map(ToString::to_string).unwrap_or_default();
        list.push_str(&item(0, &format!("kvsim {}{places}", action.get_name()), &summary));
        // The flags of a command that the prompt has too are listed with that.
        own()
            .filter(|_| action.get_after_help().is_none())
            .for_each(|argument| list.push_str(&item(2, &usage(argument), &about(argument))));
    }
    list
}

/// The flags that stand before or after a command alike.
fn shared_flags() -> String {
    let program = clap_command();
    let shared = program.get_arguments().filter(|argument| is_shared(argument));
    shared.map(|argument| item(0, &usage(argument), &about(argument))).collect()
}

/// Only the groups of shared flags have a heading.
fn is_shared(argument: &Arg) -> bool {
    argument.get_help_heading().is_some()
}

/// An argument as it is typed: `--nodes N`, `FILE`, `[RESULT]..`.
fn usage(argument: &Arg) -> String {
    let value = argument.get_value_names().unwrap_or_default().join(" ");
    let names =
        [argument.get_short().map(|short| format!("-{short}")), argument.get_long().map(|long| format!("--{long}"))];
    if argument.is_positional() {
        let repeats = matches!(argument.get_action(), ArgAction::Append);
        let place = if argument.is_required_set() { value } else { format!("[{value}]") };
        return if repeats { format!("{place}..") } else { place };
    }
    let flag = names.into_iter().flatten().collect::<Vec<_>>().join(", ");
    if argument.get_action().takes_values() { format!("{flag} {value}") } else { flag }
}

/// What an argument does, the words it may be and what it is by default.
fn about(argument: &Arg) -> String {
    let mut about = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let words = argument.get_possible_values();
    let takes = argument.get_action().takes_values();
    let explained = words.iter().any(|word| word.get_help().is_some());
    if takes && explained {
        let each = words.iter().map(|word| {
            format!("`{}`: {}", word.get_name(), word.get_help().map(ToString::to_string).unwrap_or_default())
        });
        about.push_str(&format!(". {}", each.collect::<Vec<_>>().join("; ")));
    } else if takes && words.len() > 1 {
        let each: Vec<String> = words.iter().map(|word| format!("`{}`", word.get_name())).collect();
        about.push_str(&format!(": {}", each.join(", ")));
    }
    let defaults = argument.get_default_values();
    if takes && !defaults.is_empty() {
        let defaults: Vec<_> = defaults.iter().map(|default| default.to_string_lossy()).collect();
        about.push_str(&format!(" [default: {}]", defaults.join(" ")));
    }
    about
}

/// An item of a list, `indent` columns in. Brackets would make links, and `<` tags.
fn item(indent: usize, name: &str, text: &str) -> String {
    let text = text.replace('[', "(").replace(']', ")");
    assert!(!text.contains('<'), "{text}");
    let lines = fold(&format!("{:indent$}- `{name}`: {text}", ""), WIDTH, indent + 2);
    lines.join("\n") + "\n"
}

const WIDTH: usize = 80;
