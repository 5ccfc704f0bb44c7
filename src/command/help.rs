//! The texts of `help`, made of the grammar and the topics.

use super::availability;
use super::grammar::{HelpGroup, SPECS, Spec};
use super::render::{flow, fold};
use super::topics::{self, TOPICS, Topic};

/// What `help` is asked about.
#[derive(Clone, Copy, Debug)]
pub enum HelpSubject {
    /// All commands.
    Everything,
    /// One of them.
    Command(&'static Spec),
    /// A word of the subject.
    Topic(&'static Topic),
}

impl HelpSubject {
    /// Finds the command or topic of that name, in any case. Of several words (`read repair`) the first known one counts.
    pub fn find(name: &str) -> Option<HelpSubject> {
        let find = |word: &str| {
            super::grammar::find(word).map(HelpSubject::Command).or_else(|| topics::find(word).map(HelpSubject::Topic))
        };
        find(&name.replace(' ', "-")).or_else(|| name.split([' ', '-']).find_map(find))
    }
}

/// The width help is set in: an ordinary terminal's, less one column.
const WIDTH: usize = 79;
/// Columns of the group's name.
const INDENT: usize = 7;

const FOOTER: &str = "help COMMAND or TOPIC explains it, with an example. ; separates commands, # begins a comment.";

/// The overview, a command or a topic, for a window of `width` columns.
pub fn text(about: HelpSubject, width: usize) -> Vec<String> {
    let width = width.min(WIDTH);
    match about {
        HelpSubject::Everything => overview(width),
        HelpSubject::Command(spec) => explain(spec, width),
        HelpSubject::Topic(topic) => {
            let mut lines = fold(&topic.text, width, 0);
            lines.push(String::new());
            lines.extend(example(topic.example, width));
            lines.push(format!("More, in your shell: kvsim guide {}", topic.page));
            lines
        }
    }
}

/// What is to be added where the nodes are processes of their own: that a command, or some of all, are not for them.
pub fn not_live(about: HelpSubject, width: usize) -> Vec<String> {
    let width = width.min(WIDTH);
    match about {
        HelpSubject::Topic(_) => Vec::new(),
        HelpSubject::Everything => flow("Simulated only: ", &availability::simulated_only(), ", ", width),
        HelpSubject::Command(spec) => {
            let instead = availability::alternative(spec.name).map(|instead| format!("Simulated only: {instead}"));
            instead.map_or_else(Vec::new, |text| fold(&text, width, 0))
        }
    }
}

/// Lists every command without its flags, in groups: at most 24 lines of 80 columns.
fn overview(width: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for group in HelpGroup::ALL {
        let name = group.name();
        let usages: Vec<String> = SPECS.iter().filter(|spec| spec.group == group).map(Spec::short_usage).collect();
        lines.extend(flow(&format!("{name:<INDENT$}"), &usages, "   ", width));
    }
    let names: Vec<String> = TOPICS.iter().filter_map(|topic| topic.names.first()).map(|name| (*name).into()).collect();
    lines.extend(flow(&format!("{:<INDENT$}", "topics"), &names, "  ", width));
    lines.push(String::new());
    lines.extend(fold(FOOTER, width, 0));
    lines
}

fn example(line: &str, width: usize) -> Vec<String> {
    fold(&format!("Example: {line}"), width, "Example: ".len())
}

/// Explains one command: usage, other names, what it does, flags, and an example that works now.
fn explain(spec: &Spec, width: usize) -> Vec<String> {
    let parts: Vec<_> = spec.usage().split_inclusive("] ").map(|part| part.trim_end().to_owned()).collect();
    let mut lines = flow("", &parts, " ", width);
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
    lines.push(String::new());
    lines.extend(example(spec.example, width));
    lines
}
