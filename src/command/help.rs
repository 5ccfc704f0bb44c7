//! The text of `help`, built from the [index](super::index).

use super::grammar::{self, ArgKind, Flag, HelpGroup, SPECS, Spec};
use super::index::HelpSubject;
use super::measures::{MEASURES, Measure, Role};
use super::settings::{self, Setting};
use super::suggest::first_word;
use super::topics::{self, TOPICS, Topic};
use super::wrap::{flow, fold};
use super::{RealCluster, index};

/// The width of help: one column less than an ordinary terminal.
pub(crate) const WIDTH: usize = 79;
/// The width of the usage column. Longer usages get their own line.
const USAGE_WIDTH: usize = 21;

/// A bare `help` fills one screen, so a new row must replace another. It lists these commands,
const BASICS: [&str; 9] =
    ["put", "get", "del", "fill", "addnode", "show", "ring", "stats", "benchmark"];
/// then the steps of an experiment, each with what it does there,
const EXPERIMENT: [(&str, &str); 7] = [
    ("clients", "start clients that read and write in the background"),
    ("kill node1", "crash a node (`restart node1` brings it back)"),
    ("partition node1", "cut a node off (`heal` ends that)"),
    ("advance 5s", "let time pass, and see what the clients saw"),
    ("nodes", "show the nodes, and what is wrong with them"),
    ("config nodes 6", "ask \"what if?\": replay it all on another cluster"),
    ("back", "undo the last change"),
];
/// and then the ways to more.
const MORE_HELP: [(&str, &str); 3] = [
    ("demo", "watch a short tour"),
    ("help WORD", "explain a command, a setting or a term, or search"),
    ("help all", "list all commands (`exit` leaves kvsim)"),
];
/// The rows of a bare `help` on a real engine, where some commands behave differently.
const ON_ENGINES: [(&str, &str); 16] = [
    ("put KEY VALUE", "write a key (`get` reads it, and `del` deletes it)"),
    ("where KEY", "name the replicas of a key"),
    ("nodes", "show the nodes, with their roles and addresses"),
    ("addnode ID", "add a node (`removenode` removes one)"),
    ("kill ID", "crash a node (`restart` starts it again)"),
    ("pause ID", "freeze a node (`resume` unfreezes it)"),
    ("partition ID", "cut a node off from the others"),
    ("latency D", "delay the messages between the nodes"),
    ("heal", "end partitions and delays"),
    ("wait failover", "wait until a failed node is replaced"),
    ("clients N", "start clients that read and write in the background"),
    ("advance D", "wait for some time"),
    ("check", "look for lost writes and stale reads"),
    ("save FILE", "save the history (.edn, .jsonl) or its verdict (.html)"),
    ("exit", "leave kvsim"),
    ("help COMMAND", "explain a command"),
];
const ABOUT_ENGINES: &str = "An ID can be a role: `@leader`, `@primary:KEY`, `@replica:KEY` or \
                             `@last`. kvsim breaks and resizes only a cluster that it started. For \
                             more, run `kvsim guide engines` in your shell.";
/// The headings of `help measures`, each with the roles of its measures.
const MEASURE_GROUPS: [(&str, &[Role]); 4] = [
    ("Outcomes", &[Role::Outcome, Role::Detail]),
    ("Anomalies", &[Role::Anomaly]),
    ("Only with `--measure`", &[Role::OnRequest]),
    ("For the goals of lessons", &[Role::Goal]),
];
const ABOUT_MEASURES: &str = "In a sweep, the clients' measures describe the whole run of the \
                              last `clients`, as its report does. `clients --warmup` leaves out \
                              its beginning. In the goal of a lesson, they describe the last \
                              `advance`. Without clients, `hit_rate` and `stale_share` describe \
                              your own reads. The other counts are for the whole session. A \
                              measure without data is empty.";
const NODE_LISTS: &str = "You can name several nodes, a zone (`zone:a`) or `all`. The last two \
                          skip the nodes to which the command does not apply.";
const EXAMPLE: &str = "Example: ";
const SYNTAX: &str = "A semicolon separates commands, and # begins a comment. Quote a value that \
                      has spaces. An apostrophe inside a word is an ordinary character. `help \
                      WORD` explains a word, or searches for it.";

/// Returns the lines of help for a window of `width` columns.
pub fn text(subject: HelpSubject, width: usize) -> Vec<String> {
    let width = width.min(WIDTH);
    match subject {
        HelpSubject::Basics => basics(width),
        HelpSubject::Engine => engine_basics(width),
        HelpSubject::Everything => everything(width),
        HelpSubject::Command(spec) => explain(spec, width),
        HelpSubject::Measures => measures(width),
        HelpSubject::Topic(topic) => term(topic, width),
        HelpSubject::Setting(setting) => {
            [vec![setting.usage()], fold(&about_setting(setting), width, 0)].concat()
        }
        HelpSubject::Group(group) => commands_of(group, width),
        HelpSubject::Flag(name) => flag(name, width),
        HelpSubject::Measure(measure) => {
            let more = "`sweep --measure` takes it, and `help measures` lists the others.";
            [measure_row(measure, width), fold(more, width, 0)].concat()
        }
        HelpSubject::Page(page) => {
            let text = format!("Run `kvsim guide {}` in your shell: {}.", page.name, page.about);
            fold(&text, width, 0)
        }
        HelpSubject::Matches(entries) => {
            let mut lines = fold("Nothing has this name. The best matches are:", width, 0);
            for entry in entries.into_iter().flatten() {
                lines.extend(row(&entry.usage, entry.summary, width));
            }
            lines
        }
    }
}

/// Returns the lines that `help` adds on live nodes: they say which commands need a simulated
/// cluster.
pub(crate) fn simulated_only(subject: HelpSubject, width: usize) -> Vec<String> {
    let width = width.min(WIDTH);
    match subject {
        HelpSubject::Basics => {
            let rows = EXPERIMENT.iter().chain(&MORE_HELP).map(|(line, _)| first_word(line));
            list_simulated(BASICS.into_iter().chain(rows).filter_map(grammar::find), width)
        }
        HelpSubject::Group(group) => {
            list_simulated(SPECS.iter().filter(|spec| spec.group == group), width)
        }
        HelpSubject::Everything => list_simulated(SPECS.iter(), width),
        HelpSubject::Command(spec) => match RealCluster::Nodes.alternative(spec) {
            Some(instead) => {
                fold(&format!("This command needs a simulated cluster.\nhint: {instead}"), width, 0)
            }
            None => Vec::new(),
        },
        _ => Vec::new(),
    }
}

/// Lists the commands among `specs` that live nodes do not support.
fn list_simulated(specs: impl Iterator<Item = &'static Spec>, width: usize) -> Vec<String> {
    let unsupported = specs.filter(|spec| RealCluster::Nodes.alternative(spec).is_some());
    flow("Simulated only: ", unsupported.map(|spec| spec.name), ", ", width)
}

/// Lists the basic commands, on one screen of 80 by 24.
fn basics(width: usize) -> Vec<String> {
    let mut lines = vec!["Use the store".to_owned()];
    for spec in BASICS.into_iter().filter_map(grammar::find) {
        lines.extend(row(&spec.short_usage(), spec.brief, width));
    }
    for (heading, rows) in [("Break it under load", &EXPERIMENT[..]), ("Learn more", &MORE_HELP)] {
        lines.push(heading.to_owned());
        lines.extend(rows.iter().flat_map(|(usage, brief)| row(usage, brief, width)));
    }
    lines
}

/// Lists the basic commands of a real engine.
fn engine_basics(width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (usage, brief) in ON_ENGINES {
        lines.extend(row(usage, brief, width));
    }
    lines.push(String::new());
    lines.extend(fold(ABOUT_ENGINES, width, 0));
    lines
}

/// Lists all commands under their headings, then the terms.
fn everything(width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for group in HelpGroup::ALL {
        lines.extend(commands_of(group, width));
        lines.push(String::new());
    }

    lines.push("Terms".to_owned());
    let terms = TOPICS.iter().filter_map(|topic| topic.names.first());
    lines.extend(flow("  ", terms.chain(&["measures"]), ", ", width));
    lines.push(String::new());
    lines.extend(fold(SYNTAX, width, 0));
    lines
}

fn commands_of(group: HelpGroup, width: usize) -> Vec<String> {
    let mut lines = vec![group.heading().to_owned()];
    for spec in SPECS.iter().filter(|spec| spec.group == group) {
        lines.extend(row(&spec.short_usage(), spec.brief, width));
    }
    lines
}

/// Explains a term, and names the settings that go with it.
fn term(topic: &Topic, width: usize) -> Vec<String> {
    let mut lines = fold(&topic.text, width, 0);
    lines.extend(example(topic.example, width));
    for setting in topic.names.iter().filter_map(|name| settings::find(name)) {
        let text = format!("`{}`: {}.", setting.usage(), setting.help);
        lines.extend(fold(&text, width, 0));
    }

    // A reader must be able to tell why this is the answer to their word.
    let shown = lines.join(" ").to_lowercase();
    let other_names: Vec<_> =
        topic.names.iter().copied().filter(|it| !shown.contains(it)).collect();
    if !other_names.is_empty() {
        lines.extend(flow("Related words: ", other_names, ", ", width));
    }
    let more = format!("For more, run `kvsim guide {}` in your shell.", topic.page);
    lines.extend(fold(&more, width, 0));
    lines
}

fn about_setting(setting: &'static Setting) -> String {
    let default = setting.value(&settings::defaults());
    let when = if setting.replays() { "replays the session" } else { "applies from now on" };
    format!(
        "{}. The default is `{default}`. A change {when}, and `sweep {name} ..` compares several \
         values. The flag `--{name}` sets it at the start.",
        setting.help,
        name = setting.name
    )
}

/// Explains a flag, once for all commands in which it means the same.
fn flag(name: &str, width: usize) -> Vec<String> {
    let mut meanings: Vec<(&Flag, Vec<&str>)> = Vec::new();
    for (spec, flag) in index::commands_with(name) {
        match meanings.iter_mut().find(|(other, _)| other.summary == flag.summary) {
            Some((_, commands)) => commands.push(spec.name),
            None => meanings.push((flag, vec![spec.name])),
        }
    }
    let explain = |(flag, commands): (&Flag, Vec<&str>)| {
        let usage = format!("{} {}", commands.join("|"), flag.usage());
        [fold(&usage, width, 0), fold(&format!("  {}", flag.summary), width, 2)].concat()
    };
    meanings.into_iter().flat_map(explain).collect()
}

fn measure_row(measure: &Measure, width: usize) -> Vec<String> {
    row(measure.name, &format!("({}) {}", measure.unit.name(), measure.sentence), width)
}

/// Lists the measures, each with its unit and its definition.
fn measures(width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (heading, roles) in MEASURE_GROUPS {
        lines.push(heading.to_owned());
        for measure in MEASURES.iter().filter(|measure| roles.contains(&measure.role)) {
            lines.extend(measure_row(measure, width));
        }
        lines.push(String::new());
    }
    lines.extend(fold(ABOUT_MEASURES, width, 0));
    lines
}

/// Formats a usage and its description as two columns. The description moves to the next line
/// unless two spaces fit between them.
fn row(usage: &str, brief: &str, width: usize) -> Vec<String> {
    // In a narrow window, the usage column would take more than half of each line.
    let column = USAGE_WIDTH + 4; // two spaces on each side
    let indent = if width < 2 * column { 6 } else { column };
    let usage = format!("  {usage}");
    if usage.len() + 2 <= indent {
        fold(&format!("{usage:indent$}{brief}"), width, indent)
    } else {
        [vec![usage], fold(&format!("{:indent$}{brief}", ""), width, indent)].concat()
    }
}

/// Returns an empty line and the example.
fn example(line: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    // A line breaks between two commands, unless one alone is too long.
    for commands in flow(EXAMPLE, line.split("; "), "; ", width) {
        lines.extend(fold(&commands, width, EXAMPLE.len()));
    }
    lines
}

/// Explains one command: usage, other names, what it does, flags, and an example.
fn explain(spec: &Spec, width: usize) -> Vec<String> {
    // The usage breaks only after a closing bracket, so a flag stays together with its value.
    let mut lines = flow("", spec.usage().split_inclusive("] ").map(str::trim_end), " ", width);
    lines.extend(fold(spec.summary, width, 0));
    if spec.takes(ArgKind::Nodes) {
        lines.extend(fold(NODE_LISTS, width, 0));
    }
    if !spec.aliases.is_empty() {
        lines.push(format!("You can also type `{}`.", spec.aliases.join("` or `")));
    }

    if !spec.flags.is_empty() {
        lines.push(String::new());
    }
    let widest = spec.flags.iter().map(|flag| flag.usage().len()).max().unwrap_or(0);
    for flag in spec.flags {
        lines.extend(fold(
            &format!("  {:<widest$}  {}", flag.usage(), flag.summary),
            width,
            widest + 4,
        ));
    }

    if let Some(topic) = topics::find(spec.name) {
        lines.push(String::new());
        lines.extend(fold(&topic.text, width, 0));
    }
    lines.extend(example(spec.example, width));
    if let Some(others) = spec.other_commands() {
        lines.extend(fold(&format!("See also {others}."), width, 0));
    }
    lines
}
