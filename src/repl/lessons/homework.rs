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
    /// By the first chapter of each cluster.
    runs: BTreeMap<usize, Runs>,
}

/// The attempts at the exercises that share a cluster. Each builds on those before it, so the file
/// must not mix the attempts of two runs.
#[derive(Clone, Default)]
struct Runs {
    current: Run,
    /// The best earlier run, which makes it safe to try once more.
    earlier: Run,
}

type Run = BTreeMap<Place, Attempt>;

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

    /// Begins a new run at `place`, on the cluster that the chapter `first` opens.
    pub fn start_over(&mut self, first: usize, place: Place) {
        let runs = self.runs.entry(first).or_default();
        runs.earlier = runs.best().clone();
        runs.current.retain(|attempted, _| *attempted < place);
    }

    /// Keeps the moves of an attempt on the cluster that the chapter `first` opens.
    pub fn attempt(&mut self, first: usize, place: Place, moves: Vec<String>, has_solved: bool) {
        let is_repeated =
            self.runs.get(&first).is_some_and(|runs| runs.current.contains_key(&place));
        if is_repeated {
            self.start_over(first, place);
        }
        if has_solved || !moves.is_empty() {
            let run = &mut self.runs.entry(first).or_default().current;
            run.insert(place, Attempt { moves, has_solved });
        }
    }

    /// Returns the moves with which the student has solved an exercise in the current run.
    pub fn solution(&self, place: Place) -> Option<&[String]> {
        let attempt = self.runs_at(place)?.current.get(&place)?;
        if attempt.has_solved { Some(&attempt.moves) } else { None }
    }

    /// Returns true if the file solves an exercise.
    pub fn has_solved(&self, place: Place) -> bool {
        self.saved_attempt(place).is_some_and(|attempt| attempt.has_solved)
    }

    fn saved_attempt(&self, place: Place) -> Option<&Attempt> {
        self.runs_at(place)?.best().get(&place)
    }

    fn runs_at(&self, (chapter, _): Place) -> Option<&Runs> {
        self.runs.range(..=chapter).next_back().map(|(_, runs)| runs)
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
            for line in self.saved_attempt(place).iter().flat_map(|attempt| &attempt.moves) {
                section += &format!("{line}\n");
            }
            sections.push(section);
        }

        let attempts = self.runs.values().flat_map(|runs| runs.best().values());
        let caveats = attempts
            .flat_map(|attempt| &attempt.moves)
            .filter(|line| opens_file(line))
            .map(|line| format!("`{line}` opens a file, so grading will refuse it"));
        SavedScript { text: sections.join("\n"), caveats: caveats.collect() }
    }
}

impl Runs {
    /// Returns the run that has solved more exercises, or else tried more, or else the current one.
    fn best(&self) -> &Run {
        let score =
            |run: &Run| (run.values().filter(|attempt| attempt.has_solved).count(), run.len());
        if score(&self.earlier) > score(&self.current) { &self.earlier } else { &self.current }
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
    /// Returns the marker that a line is. Letter case, spaces and punctuation do not matter.
    pub fn parse(line: &[u8]) -> Option<Marker> {
        let comment = line.trim_ascii_start().strip_prefix(b"#")?.to_ascii_lowercase();
        let parts = comment.split(|byte| !byte.is_ascii_alphanumeric());
        let words: Vec<&[u8]> = parts.filter(|word| !word.is_empty()).take(4).collect();
        let [b"answer", b"to", kind, number] = words[..] else { return None };
        let number = str::from_utf8(number).ok()?.parse().ok()?;
        match kind {
            b"question" => Some(Marker::Question(number)),
            b"exercise" => Some(Marker::Exercise(number)),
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
