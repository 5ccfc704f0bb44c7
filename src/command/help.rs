//! The text of `help`, built from the grammar and the topics.

use super::alternative;
use super::grammar::{self, HelpGroup, SPECS, Spec};
use super::render::{flow, fold};
use super::topics::{self, TOPICS, Topic};

/// The subject of `help`.
#[derive(Clone, Copy, Debug)]
pub enum HelpSubject {
    /// All commands.
    Everything,
    /// One command.
    Command(&'static Spec),
    /// A term from the glossary.
    Topic(&'static Topic),
}

impl HelpSubject {
    /// Finds the command or topic with this name, ignoring case.
    /// Given several words, it falls back to the first known one.
    pub fn find(name: &str) -> Option<HelpSubject> {
        let find = |word: &str| {
            grammar::find(word).map(HelpSubject::Command).or_else(|| topics::find(word).map(HelpSubject::Topic))
        };
        find(&name.replace(' ', "-")).or_else(|| name.split([' ', '-']).find_map(find))
    }
}

/// The width of help: one column less than an ordinary terminal.
const WIDTH: usize = 79;
/// The columns for the name of a group.
const INDENT: usize = 7;

const FOOTER: &str = "help COMMAND or TOPIC explains it, with an example. ; separates commands, # begins a comment.";

/// Returns the lines of help for a window of `width` columns.
pub fn text(subject: HelpSubject, width: usize) -> Vec<String> {
    let width = width.min(WIDTH);
    match subject {
        HelpSubject::Everything => overview(width),
        HelpSubject::Command(spec) => explain(spec, width),
        HelpSubject::Topic(topic) => {
            let more = format!("More, in your shell: kvsim guide {}", topic.page);
            [fold(&topic.text, width, 0), example(topic.example, width), vec![more]].concat()
        }
    }
}

/// Returns the lines that `help` adds on live nodes: they say which commands need a simulated cluster.
pub fn simulated_only(subject: HelpSubject, width: usize) -> Vec<String> {
    let (prefix, width) = ("Simulated only: ", width.min(WIDTH));
    match subject {
        HelpSubject::Everything => {
            let names = SPECS.iter().map(|spec| spec.name).filter(|name| alternative(name).is_some());
            flow(prefix, names, ", ", width)
        }
        HelpSubject::Command(spec) => {
            alternative(spec.name).map_or_else(Vec::new, |instead| fold(&format!("{prefix}{instead}"), width, 0))
        }
        HelpSubject::Topic(_) => Vec::new(),
    }
}

/// Lists every command without its flags, in groups: at most 24 lines of 80 columns.
fn overview(width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for group in HelpGroup::ALL {
        let usages = SPECS.iter().filter(|spec| spec.group == group).map(Spec::short_usage);
        lines.extend(flow(&format!("{:<INDENT$}", group.name()), usages, "   ", width));
    }
    let names = TOPICS.iter().filter_map(|topic| topic.names.first());
    lines.extend(flow(&format!("{:<INDENT$}", "topics"), names, "  ", width));
    lines.push(String::new());
    lines.extend(fold(FOOTER, width, 0));
    lines
}

/// Returns an empty line and the example.
fn example(line: &str, width: usize) -> Vec<String> {
    [vec![String::new()], fold(&format!("Example: {line}"), width, "Example: ".len())].concat()
}

/// Explains one command: usage, other names, what it does, flags, and an example that works now.
fn explain(spec: &Spec, width: usize) -> Vec<String> {
    let mut lines = flow("", spec.usage().split_inclusive("] ").map(str::trim_end), " ", width);
    lines.extend(fold(spec.summary, width, 0));
    if !spec.aliases.is_empty() {
        lines.push(format!("Also: {}", spec.aliases.join(", ")));
    }
    if !spec.flags.is_empty() {
        lines.push(String::new());
    }
    let widest = spec.flags.iter().map(|flag| flag.usage().len()).max().unwrap_or(0);
    for flag in spec.flags {
        lines.extend(fold(&format!("  {:<widest$}  {}", flag.usage(), flag.summary), width, widest + 4));
    }
    if let Some(topic) = topics::find(spec.name) {
        lines.push(String::new());
        lines.extend(fold(&topic.text, width, 0));
    }
    lines.extend(example(spec.example, width));
    lines
}
