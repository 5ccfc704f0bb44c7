//! The topics of `help`, such as `help quorum`. Their texts come from the guide's glossary.

use std::sync::LazyLock;

use crate::guide;

/// A term with a short explanation.
#[derive(Debug)]
pub struct Topic {
    /// The term and its synonyms. `help` lists the first.
    pub names: Vec<&'static str>,
    /// The guide page with details.
    pub page: &'static str,
    /// The explanation, at most three lines long.
    pub text: String,
    /// Commands that demonstrate the term on a new cluster of three nodes.
    pub example: &'static str,
}

/// Returns the topic with this name, ignoring case.
pub(crate) fn find(name: &str) -> Option<&'static Topic> {
    TOPICS.iter().find(|topic| topic.names.iter().any(|known| known.eq_ignore_ascii_case(name)))
}

/// All topics, in the best order for reading. If a command has the same name as a topic, `help`
/// shows both.
pub(crate) static TOPICS: LazyLock<Vec<Topic>> = LazyLock::new(|| {
    let glossary = guide::page("glossary").expect("the glossary is compiled into the guide");
    glossary.split("\n## ").filter_map(read).collect()
});

/// Reads a section of the glossary, after its `## `. Returns `None` unless it has four paragraphs:
///
/// ```text
/// quorum, majority
///
/// A quorum is a majority of a key's replicas: ..
///
/// `explain put apple 1; explain get apple`
///
/// More: `kvsim guide PAGE`
/// ```
fn read(section: &'static str) -> Option<Topic> {
    let paragraphs: Vec<&str> = section.split("\n\n").collect();
    let [names, text, example, more] = paragraphs[..] else { return None };

    let example = example.trim_matches('`');
    // The page is the last word of the section.
    let page = more.rsplit(' ').next()?.trim_matches(['`', '\n']);
    Some(Topic { names: names.split(", ").collect(), page, text: text.replace('\n', " "), example })
}

#[cfg(test)]
mod tests;
