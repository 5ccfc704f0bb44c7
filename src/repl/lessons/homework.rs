//! A student's answers and moves, and the file that `save` writes of them:
//!
//! ```text
//! # answer to question 1: Which reads can be stale?
//! b  # Reads that ask two replicas
//!
//! # answer to exercise 1: Make a read of apple stale.
//! kill node2
//! put apple v2
//! # solved
//!
//! # answer to exercise 2: Repair it.
//! get pear
//! # skipped
//! repair  # typed by the lesson
//! ```
//!
//! Questions and exercises are *tasks*. Each has a [`Marker`], which counts the tasks of its kind
//! through all chapters. A comment says how the session got past an exercise, so that grading can
//! take the same way. A skip undoes the moves before it, and the lesson may then play its solution.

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
    /// What the student has written into the file, such as a name: below the marker of a task, or
    /// at the top.
    comments: BTreeMap<Option<Place>, String>,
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
pub(super) struct Attempt {
    pub moves: Vec<String>,
    pub outcome: Outcome,
    /// False if the attempt is from a file, and its replay has not ended as the file says. It stays
    /// in the file, but nothing builds on it.
    pub is_confirmed: bool,
}

#[derive(Clone, PartialEq)]
pub(super) enum Outcome {
    Open,
    Solved,
    /// The moves were undone, and the lesson has `played` these lines of a solution, if any.
    Skipped {
        played: Vec<String>,
    },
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

    pub fn choice(&self, place: Place) -> Option<usize> {
        self.choices.get(&place).copied()
    }

    pub fn keep_comments(&mut self, place: Option<Place>, lines: &[String]) {
        self.comments.insert(place, lines.iter().map(|line| format!("{line}\n")).collect());
    }

    /// Returns to the runs of `earlier`, and keeps the choices.
    pub fn restore_tries(&mut self, earlier: &Homework) {
        self.runs.clone_from(&earlier.runs);
    }

    /// Takes the best run of `other` on the cluster of chapter `first`, as an earlier run.
    pub fn adopt(&mut self, first: usize, other: &Homework) {
        if let (Some(own), Some(other)) = (self.runs.get_mut(&first), other.runs.get(&first)) {
            own.earlier.clone_from(other.best());
        }
    }

    /// Returns the last exercise that the file solves on the cluster of `place`.
    pub fn last_solved(&self, place: Place) -> Option<Place> {
        let mut attempts = self.runs_at(place)?.best().iter();
        attempts.rfind(|(_, attempt)| attempt.has_solved()).map(|(place, _)| *place)
    }

    /// Like [`Homework::start_over`], but goes on from the run that has done best before `place`.
    pub fn take_up(&mut self, first: usize, place: Place) {
        let Runs { current, earlier } = self.runs.entry(first).or_default();
        let progress = |run: &Run| {
            let before = run.range(..place).map(|(_, attempt)| attempt);
            let passed = before.clone().filter_map(Attempt::passing_lines).count();
            (passed, before.filter(|attempt| attempt.has_solved()).count())
        };
        let mut base =
            if progress(earlier) > progress(current) { earlier } else { current }.clone();
        base.split_off(&place);
        self.start_over(first, place);
        self.runs.entry(first).or_default().current = base;
    }

    /// Begins a new run at `place`, on the cluster that the chapter `first` opens.
    pub fn start_over(&mut self, first: usize, place: Place) {
        let runs = self.runs.entry(first).or_default();
        runs.earlier = runs.best().clone();
        runs.current.retain(|attempted, _| *attempted < place);
    }

    /// Keeps the moves of an attempt on the cluster that the chapter `first` opens.
    pub fn attempt(&mut self, first: usize, place: Place, attempt: Attempt) {
        let is_repeated =
            self.runs.get(&first).is_some_and(|runs| runs.current.contains_key(&place));
        if is_repeated {
            self.start_over(first, place);
        }
        if attempt.outcome != Outcome::Open || !attempt.moves.is_empty() {
            self.runs.entry(first).or_default().current.insert(place, attempt);
        }
    }

    /// Returns the lines with which the current run has got past an exercise.
    pub fn passing_lines(&self, place: Place) -> Option<&[String]> {
        self.current_attempt(place)?.passing_lines()
    }

    /// Returns the way in which the current run has left an exercise.
    pub fn outcome(&self, place: Place) -> Option<&Outcome> {
        self.current_attempt(place).map(|attempt| &attempt.outcome)
    }

    /// Returns the moves of an exercise at which the current run has stopped.
    pub fn open_moves(&self, place: Place) -> &[String] {
        match self.current_attempt(place) {
            Some(Attempt { moves, outcome: Outcome::Open, is_confirmed: true }) => moves,
            _ => &[],
        }
    }

    /// Returns the moves with which any run has solved an exercise.
    pub fn earlier_solution(&self, place: Place) -> Option<&[String]> {
        let Runs { current, earlier } = self.runs_at(place)?;
        let mut attempts = [current, earlier].into_iter().filter_map(|run| run.get(&place));
        attempts.find(|attempt| attempt.has_solved())?.passing_lines()
    }

    /// Returns true if the file solves an exercise.
    pub fn has_solved(&self, place: Place) -> bool {
        self.saved_attempt(place).is_some_and(Attempt::has_solved)
    }

    fn current_attempt(&self, place: Place) -> Option<&Attempt> {
        self.runs_at(place)?.current.get(&place)
    }

    fn saved_attempt(&self, place: Place) -> Option<&Attempt> {
        self.runs_at(place)?.best().get(&place)
    }

    fn runs_at(&self, (chapter, _): Place) -> Option<&Runs> {
        self.runs.range(..=chapter).next_back().map(|(_, runs)| runs)
    }

    /// Writes the file. A task without an answer has its marker too.
    pub fn write(&self, chapters: &[Chapter]) -> SavedScript {
        let comments = |place| self.comments.get(&place).filter(|text| !text.is_empty());
        let mut sections: Vec<String> = comments(None).into_iter().cloned().collect();
        let mut caveats = Vec::new();
        for Task { marker, place, step } in tasks(chapters) {
            let mut section = format!("# answer to {marker}: {}\n", step.task_text());
            section.extend(comments(Some(place)).cloned());
            if let ChapterStep::Question(question) = step
                && let Some(choice) = self.choice(place)
            {
                section += &format!("{}  # {}\n", letter(choice), question.choices[choice]);
            }
            for line in self.saved_attempt(place).into_iter().flat_map(Attempt::lines) {
                section += &format!("{line}\n");
            }
            sections.push(section);
            if !self.has_solved(place) && self.earlier_solution(place).is_some() {
                caveats.push(format!(
                    "the file has your best try from start to end, which did not solve {marker}"
                ));
            }
        }

        let attempts = self.runs.values().flat_map(|runs| runs.best().values());
        let refused = attempts
            .flat_map(Attempt::lines)
            .filter(|line| opens_file(line))
            .map(|line| format!("`{line}` opens a file, so grading will refuse it"));
        caveats.extend(refused);
        SavedScript { text: sections.join("\n"), caveats }
    }
}

impl Attempt {
    pub fn new(moves: Vec<String>, outcome: Outcome) -> Attempt {
        Attempt { moves, outcome, is_confirmed: true }
    }

    fn has_solved(&self) -> bool {
        self.is_confirmed && self.outcome == Outcome::Solved
    }

    fn passing_lines(&self) -> Option<&[String]> {
        match &self.outcome {
            Outcome::Solved if self.is_confirmed => Some(&self.moves),
            Outcome::Skipped { played } if self.is_confirmed => Some(played),
            _ => None,
        }
    }

    /// Returns its lines in the file.
    fn lines(&self) -> Vec<&str> {
        let mut lines: Vec<&str> = self.moves.iter().map(String::as_str).collect();
        match &self.outcome {
            Outcome::Open => {}
            Outcome::Solved => lines.push(SOLVED),
            Outcome::Skipped { played } => {
                lines.push(SKIPPED);
                lines.extend(played.iter().map(String::as_str));
            }
        }
        lines
    }
}

impl Runs {
    /// Returns the run that has solved more exercises, or else tried more, or else the current one.
    fn best(&self) -> &Run {
        let score =
            |run: &Run| (run.values().filter(|attempt| attempt.has_solved()).count(), run.len());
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
    /// Returns the marker that a line is, and the text after it. Letter case, spaces and
    /// punctuation do not matter.
    pub fn parse(line: &[u8]) -> Option<(Marker, String)> {
        let comment = String::from_utf8_lossy(line.trim_ascii_start().strip_prefix(b"#")?);
        let parts = comment.split(|it: char| !it.is_ascii_alphanumeric());
        let words: Vec<&str> = parts.filter(|word| !word.is_empty()).take(4).collect();
        let [answer, to, kind, digits] = words[..] else { return None };
        let number = digits.parse().ok()?;
        let marker = match [answer, to, kind].join(" ").to_lowercase().as_str() {
            "answer to question" => Marker::Question(number),
            "answer to exercise" => Marker::Exercise(number),
            _ => return None,
        };

        let (_, rest) = comment.split_once(digits)?;
        let text = rest.trim_start().strip_prefix([':', '.', ')']).unwrap_or(rest);
        Some((marker, text.trim().to_owned()))
    }

    pub fn kind(self) -> &'static str {
        match self {
            Marker::Question(_) => "question",
            Marker::Exercise(_) => "exercise",
        }
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Marker::Question(number) | Marker::Exercise(number)) = self;
        write!(f, "{} {number}", self.kind())
    }
}

fn opens_file(line: &str) -> bool {
    parse_line(line.as_bytes()).any(|input| input.parsed.is_ok_and(|parsed| parsed.opens_file()))
}

pub(super) const SOLVED: &str = "# solved";
pub(super) const SKIPPED: &str = "# skipped";
