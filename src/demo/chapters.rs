//! Chapters: scripts of the prompt with a few marked comments, so that `kvsim run` plays them too.
//!
//! | line | what it is |
//! |---|---|
//! | `# chapter: TITLE` | a chapter begins, with a cluster of its own |
//! | `# with: --nodes 5` | the cluster's shape |
//! | `#: TEXT` | sentences; lines that follow each other are one paragraph |
//! | `#= TEXT` | what the chapter has shown |
//! | `COMMAND  # answers not shown` | a command whose answers are left out |

use crate::command::shape::Shape;

/// A chapter.
#[derive(Debug)]
pub struct Chapter {
    /// Its title, a question if possible.
    pub title: String,
    pub(super) shape: Shape,
    pub(super) steps: Vec<Step>,
}

#[derive(PartialEq, Debug)]
pub(super) enum Step {
    /// A paragraph.
    Say(String),
    /// What the chapter has shown.
    Conclude(String),
    /// A line typed at the prompt, and whether its answers are left out.
    Type(String, bool),
}

/// The chapters of `kvsim demo`.
pub fn tour() -> Vec<Chapter> {
    // A test reads it: it is as it should be.
    read(include_str!("tour.kvsim"), "").unwrap_or_default()
}

/// The chapters in a script. One without marks is a chapter of that `name`. An error says what is wrong, and where.
pub fn read(script: &str, name: &str) -> Result<Vec<Chapter>, String> {
    let mut chapters: Vec<Chapter> = Vec::new();
    let new = |title: &str| Chapter { title: title.to_owned(), shape: Shape::default(), steps: Vec::new() };
    for (nth, line) in script.trim_start_matches('\u{feff}').lines().enumerate() {
        let line = line.trim();
        if let Some(title) = line.strip_prefix("# chapter:") {
            chapters.push(new(title.trim()));
            continue;
        }
        let is_mark = ["#:", "#=", "# with:"].iter().any(|mark| line.starts_with(mark));
        if line.is_empty() || line.starts_with('#') && !is_mark {
            continue;
        }
        if chapters.is_empty() {
            chapters.push(new(name));
        }
        let Some(chapter) = chapters.last_mut() else { continue };
        if let Some(shape) = Shape::of_line(line) {
            chapter.shape = shape.map_err(|problem| format!("line {}: {problem}", nth + 1))?;
        } else if let Some(text) = line.strip_prefix("#:") {
            match chapter.steps.last_mut() {
                Some(Step::Say(said)) => *said = format!("{said} {}", text.trim()),
                _ => chapter.steps.push(Step::Say(text.trim().to_owned())),
            }
        } else if let Some(text) = line.strip_prefix("#=") {
            chapter.steps.push(Step::Conclude(text.trim().to_owned()));
        } else {
            chapter.steps.push(Step::Type(line.to_owned(), line.ends_with("# answers not shown")));
        }
    }
    if chapters.is_empty() { Err("there is no command in it".to_owned()) } else { Ok(chapters) }
}

/// What is said when all was seen.
pub(super) const CLOSING: &[&str] = &[
    "--- That was it. Now you, at the prompt of kvsim: ---",
    "put apple 1; kill node2; get apple; restart node2",
    "explain get apple     shows every message",
    "addnode node4         moves a share of the keys",
    "help                  lists commands and topics; help quorum explains one",
];
