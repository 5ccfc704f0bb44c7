//! The text of `help`, built from the grammar and the topics.

use super::RealCluster;
use super::grammar::{self, ArgKind, HelpGroup, HelpSubject, SPECS, Spec};
use super::measures::{MEASURES, Role};
use super::topics::{self, TOPICS};
use super::wrap::{flow, fold};

/// The width of help: one column less than an ordinary terminal.
pub(crate) const WIDTH: usize = 79;
/// The width of the usage column. Longer usages get their own line.
const USAGE_WIDTH: usize = 21;

/// The commands that a bare `help` lists. They fill one screen, so a new one must replace another.
const BASICS: [&str; 18] = [
    "put",
    "get",
    "del",
    "fill",
    "nodes",
    "show",
    "stats",
    "ring",
    "cache",
    "log",
    "addnode",
    "removenode",
    "kill",
    "restart",
    "back",
    "benchmark",
    "demo",
    "exit",
];
/// The rows below the basic commands: a usage and its description.
const MORE_HELP: [(&str, &str); 3] = [
    ("help all", "list all commands: faults, time, lessons and more"),
    ("help put", "explain a command, with an example"),
    ("help quorum", "explain a term"),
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
const MEASURE_GROUPS: [(&str, &[Role]); 3] = [
    ("Outcomes", &[Role::Outcome, Role::Detail]),
    ("Anomalies", &[Role::Anomaly]),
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
                      WORD` explains a command or a term.";

/// Returns the lines of help for a window of `width` columns.
pub fn text(subject: HelpSubject, width: usize) -> Vec<String> {
    let width = width.min(WIDTH);
    match subject {
        HelpSubject::Basics => basics(width),
        HelpSubject::Engine => engine_basics(width),
        HelpSubject::Everything => everything(width),
        HelpSubject::Command(spec) => explain(spec, width),
        HelpSubject::Measures => measures(width),
        HelpSubject::Topic(topic) => {
            let more = format!("For more, run `kvsim guide {}` in your shell.", topic.page);
            [fold(&topic.text, width, 0), example(topic.example, width), fold(&more, width, 0)]
                .concat()
        }
    }
}

/// Returns the lines that `help` adds on live nodes: they say which commands need a simulated
/// cluster.
pub(crate) fn simulated_only(subject: HelpSubject, width: usize) -> Vec<String> {
    let width = width.min(WIDTH);
    match subject {
        HelpSubject::Basics => list_simulated(BASICS.into_iter().filter_map(grammar::find), width),
        HelpSubject::Everything => list_simulated(SPECS.iter(), width),
        HelpSubject::Command(spec) => match RealCluster::Nodes.alternative(spec) {
            Some(instead) => {
                fold(&format!("This command needs a simulated cluster.\nhint: {instead}"), width, 0)
            }
            None => Vec::new(),
        },
        HelpSubject::Engine | HelpSubject::Topic(_) | HelpSubject::Measures => Vec::new(),
    }
}

/// Lists the commands among `specs` that live nodes do not support.
fn list_simulated(specs: impl Iterator<Item = &'static Spec>, width: usize) -> Vec<String> {
    let unsupported = specs.filter(|spec| RealCluster::Nodes.alternative(spec).is_some());
    flow("Simulated only: ", unsupported.map(|spec| spec.name), ", ", width)
}

/// Lists the basic commands, on one screen of 80 by 24.
fn basics(width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for spec in BASICS.into_iter().filter_map(grammar::find) {
        lines.extend(row(&spec.short_usage(), spec.brief, width));
    }
    lines.push(String::new());
    for (usage, brief) in MORE_HELP {
        lines.extend(row(usage, brief, width));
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
        lines.push(group.heading().to_owned());
        for spec in SPECS.iter().filter(|spec| spec.group == group) {
            lines.extend(row(&spec.short_usage(), spec.brief, width));
        }
        lines.push(String::new());
    }

    lines.push("Terms".to_owned());
    let terms = TOPICS.iter().filter_map(|topic| topic.names.first());
    lines.extend(flow("  ", terms.chain(&["measures"]), ", ", width));
    lines.push(String::new());
    lines.extend(fold(SYNTAX, width, 0));
    lines
}

/// Lists the measures, each with its unit and its definition.
fn measures(width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for (heading, roles) in MEASURE_GROUPS {
        lines.push(heading.to_owned());
        for measure in MEASURES.iter().filter(|measure| roles.contains(&measure.role)) {
            let definition = format!("({}) {}", measure.unit.name(), measure.sentence);
            lines.extend(row(measure.name, &definition, width));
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
    lines
}
