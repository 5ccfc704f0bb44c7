//! The subject in short: what `help quorum` says, with a command that shows it. The texts are the guide's glossary.

use std::sync::LazyLock;

use super::grammar::{SPECS, Spec};
use super::suggest;
use crate::guide;

/// A word of the subject, explained.
#[derive(Debug)]
pub struct Topic {
    /// What it is called; the first name is listed.
    pub names: Vec<&'static str>,
    /// The guide's page that has more.
    pub page: &'static str,
    /// What it is, in at most three lines.
    pub text: String,
    /// A line that shows it, on a new cluster of three nodes.
    pub example: &'static str,
}

/// The topic of that name, in any case.
pub fn find(name: &str) -> Option<&'static Topic> {
    TOPICS.iter().find(|topic| topic.names.iter().any(|known| known.eq_ignore_ascii_case(name)))
}

/// The name of a command or a topic that is nearest to `typed`.
pub(super) fn nearest(typed: &str) -> Option<&'static str> {
    let names = TOPICS.iter().flat_map(|topic| &topic.names).copied();
    suggest::nearest(typed, SPECS.iter().flat_map(Spec::names).chain(names))
}

/// Every topic, in the order in which one best reads them. Of those that share their name with a command, `help` shows both.
pub static TOPICS: LazyLock<Vec<Topic>> =
    LazyLock::new(|| guide::page("glossary").unwrap_or_default().split("\n## ").filter_map(read).collect());

/// Reads a section of the glossary: names, text, example and page, a paragraph each.
fn read(section: &'static str) -> Option<Topic> {
    let [names, text, example, more] = section.split("\n\n").collect::<Vec<_>>()[..] else { return None };
    let (example, page) = (example.trim_matches('`'), more.rsplit(' ').next()?.trim_matches(['`', '\n']));
    Some(Topic { names: names.split(", ").collect(), page, text: text.replace('\n', " "), example })
}

#[cfg(test)]
mod tests;
