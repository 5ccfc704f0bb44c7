//! A student's answers and moves, and the file that `save` writes of them:
//!
//! ```text
//! # answer to question 1: Which reads can be stale?
//! b  # Reads that ask two replicas
//!
//! # answer to exercise 1: Make a read of apple stale.
//! kill node2
//! put apple v2
//! ```
//!
//! Questions and exercises are *tasks*. Each has a [`Marker`], which counts the tasks of its kind
//! through all chapters. Its text is only for the reader, so a teacher can reword a task later.

use std::collections::BTreeMap;
use std::fmt;

use super::chapters::{Chapter, ChapterStep, letter};
use crate::session::input::parse_line;
use crate::session::save::SavedScript;

/// The indices of a chapter and of one of its steps.
pub(super) type Place = (usize, usize);

/// What a student has done at each task of a lesson.
#[derive(Clone, Default)]
pub(super) struct Homework {
    choices: BTreeMap<Place, usize>,
    attempts: BTreeMap<Place, Attempt>,
}

#[derive(Clone)]
struct Attempt {
    moves: Vec<String>,
    has_solved: bool,
}

/// The name of a task in a saved file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Marker {
    Question(usize),
    Exercise(usize),
}

/// A question or an exercise of a lesson.
pub(super) struct Task<'a> {
    pub marker: Marker,
    pub place: Place,
    pub step: &'a ChapterStep,
}

impl Homework {
    pub fn choose(&mut self, place: Place, choice: usize) {
        self.choices.insert(place, choice);
    }

    /// Keeps the moves of an attempt. One that has failed never replaces a solution, so that it is
    /// safe to try an exercise once more.
    pub fn attempt(&mut self, place: Place, moves: Vec<String>, has_solved: bool) {
        if has_solved || (self.solution(place).is_none() && !moves.is_empty()) {
            self.attempts.insert(place, Attempt { moves, has_solved });
        }
    }

    /// Returns the moves with which the student has solved an exercise.
    pub fn solution(&self, place: Place) -> Option<&[String]> {
        let attempt = self.attempts.get(&place)?;
        if attempt.has_solved { Some(&attempt.moves) } else { None }
    }

    /// Writes the file. A task without an answer has its marker too.
    pub fn write(&self, chapters: &[Chapter]) -> SavedScript {
        let mut sections = Vec::new();
        for Task { marker, place, step } in tasks(chapters) {
            let mut section = format!("# answer to {marker}: {}\n", step.task_text());
            if let ChapterStep::Question(question) = step
                && let Some(&choice) = self.choices.get(&place)
            {
                section += &format!("{}  # {}\n", letter(choice), question.choices[choice]);
            }
            for line in self.attempts.get(&place).iter().flat_map(|attempt| &attempt.moves) {
                section += &format!("{line}\n");
            }
            sections.push(section);
        }

        let moves = self.attempts.values().flat_map(|attempt| &attempt.moves);
        let caveats = moves
            .filter(|line| opens_file(line))
            .map(|line| format!("`{line}` opens a file, so grading will refuse it"));
        SavedScript { text: sections.join("\n"), caveats: caveats.collect() }
    }
}

/// Returns the questions and exercises, in order.
pub(super) fn tasks(chapters: &[Chapter]) -> Vec<Task<'_>> {
    let (mut questions, mut exercises) = (0, 0);
    let mut tasks = Vec::new();
    for (chapter, Chapter { steps, .. }) in chapters.iter().enumerate() {
        for (index, step) in steps.iter().enumerate() {
            let marker = match step {
                ChapterStep::Question(_) => {
                    questions += 1;
                    Marker::Question(questions)
                }
                ChapterStep::Exercise(_) => {
                    exercises += 1;
                    Marker::Exercise(exercises)
                }
                _ => continue,
            };
            tasks.push(Task { marker, place: (chapter, index), step });
        }
    }
    tasks
}

impl Marker {
    /// Returns the marker that a line is. Letter case and spaces do not matter.
    pub fn parse(line: &[u8]) -> Option<Marker> {
        let comment = line.trim_ascii_start().strip_prefix(b"#")?;
        let name = comment.split(|byte| *byte == b':').next()?;
        let name = str::from_utf8(name).ok()?.to_ascii_lowercase();
        match name.split_whitespace().collect::<Vec<_>>()[..] {
            ["answer", "to", "question", number] => number.parse().ok().map(Marker::Question),
            ["answer", "to", "exercise", number] => number.parse().ok().map(Marker::Exercise),
            _ => None,
        }
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Marker::Question(number) => write!(f, "question {number}"),
            Marker::Exercise(number) => write!(f, "exercise {number}"),
        }
    }
}

fn opens_file(line: &str) -> bool {
    parse_line(line.as_bytes()).any(|input| input.parsed.is_ok_and(|parsed| parsed.opens_file()))
}
