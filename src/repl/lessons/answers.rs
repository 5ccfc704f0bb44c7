//! Reads a student's file for grading, and finds the task of each answer in it.
//!
//! The teacher may have changed the lesson since the handout. So an answer belongs to the task that
//! has its marker's text. Only without such a task does its number decide.

use std::collections::{BTreeMap, BTreeSet};

use super::chapters::{Chapter, marks_handout};
use super::homework::{Marker, Place, SKIPPED, SOLVED, Task, tasks};
use crate::command::escape;
use crate::command::files::MAX_TEXT_MIB;
use crate::repl::lines::Script;
use crate::session::input::TYPED_BY_LESSON;
use crate::session::input::parse_line;

/// The content of a student's file.
#[derive(Default)]
pub(super) struct Answers {
    /// The lines of a script without markers.
    pub unmarked: Vec<Line>,
    pub has_markers: bool,
    /// True if some marker has the text of a task.
    pub names_a_task: bool,
    /// The comments before the first marker.
    pub comments: Vec<String>,
    pub by_task: BTreeMap<Place, Answer>,
    /// The answers that fit their task badly, or fit none.
    pub warnings: Vec<String>,
}

/// The lines under one marker.
#[derive(Default)]
pub(super) struct Answer {
    /// The student's own moves, or choice.
    pub lines: Vec<Line>,
    /// `None` if the exercise was still open, or the file does not say.
    pub passed: Option<Passed>,
    /// The solution that the lesson played after a skip.
    pub played: Vec<Line>,
    pub comments: Vec<String>,
}

/// The way in which the student's session has got past an exercise.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Passed {
    Solved,
    Skipped,
}

/// A line of the file.
pub(super) struct Line {
    pub number: u64,
    pub bytes: Vec<u8>,
}

/// A marker with its answer.
struct Section {
    line: u64,
    marker: Marker,
    /// The text of the task as the student saw it; may be empty.
    text: String,
    answer: Answer,
}

impl Answers {
    /// Reads the answers to `chapters`. The error says why the file cannot be graded.
    pub fn read(script: Script, chapters: &[Chapter]) -> Result<Answers, String> {
        let mut answers = Answers::default();
        let mut sections: Vec<Section> = Vec::new();
        let mut markers = BTreeSet::new();
        let mut size = 0;
        for (number, line) in (1..).zip(script.input) {
            let bytes = line.map_err(|error| error.to_string())?.bytes;
            if number == 1 && bytes.starts_with(b"<") {
                return Err("it is a saved page or picture; hand in the .kvsim file".to_owned());
            }
            if number == 1 && str::from_utf8(&bytes).is_ok_and(marks_handout) {
                return Err("it is the handout itself; hand in the .answers.kvsim file".to_owned());
            }
            size += bytes.len() as u64 + 1;
            if size > MAX_TEXT_MIB << 20 {
                return Err(format!("the file is larger than {MAX_TEXT_MIB} MiB"));
            }

            if let Some((marker, text)) = Marker::parse(&bytes) {
                if !markers.insert(marker) {
                    return Err(format!("line {number}: {marker} has a second answer"));
                }
                if let Some(Line { number, .. }) = answers.unmarked.first() {
                    return Err(format!("line {number} has a command before the first marker"));
                }
                sections.push(Section { line: number, marker, text, answer: Answer::default() });
            } else if let Some(section) = sections.last_mut() {
                section.answer.add(Line { number, bytes });
            } else if is_students(&bytes) {
                answers.unmarked.push(Line { number, bytes });
            } else {
                answers.comments.extend(Line { number, bytes }.comment());
            }
        }

        answers.has_markers = !sections.is_empty();
        answers.assign(sections, &tasks(chapters));
        Ok(answers)
    }

    /// Returns true if a task after `place` has an answer, up to the end of the chapter `last`.
    pub fn go_on(&self, (chapter, step): Place, last: usize) -> bool {
        let mut later = self.by_task.range((chapter, step + 1)..(last + 1, 0));
        later.any(|(_, answer)| !answer.is_empty())
    }

    /// Returns false if the file does not say how its exercises ended, like one written by hand.
    pub fn tell_outcomes(&self) -> bool {
        self.by_task.values().any(|answer| answer.passed.is_some())
    }

    /// Gives each section's answer to its task.
    fn assign(&mut self, sections: Vec<Section>, tasks: &[Task]) {
        let by_text = match_texts(&sections, tasks);
        self.names_a_task = !by_text.is_empty();
        let taken: BTreeSet<Place> = by_text.values().copied().collect();
        for Section { line, marker, text, answer } in sections {
            if let Some(place) = by_text.get(&marker) {
                self.by_task.insert(*place, answer);
                continue;
            }
            if answer.is_empty() {
                continue;
            }

            let is_free = |task: &&Task| task.marker == marker && !taken.contains(&task.place);
            let Some(task) = tasks.iter().find(is_free) else {
                self.warnings.push(format!("line {line}: the answer to {marker} fits no task"));
                continue;
            };
            if !text.is_empty() && comparable(&text) != comparable(task.step.task_text()) {
                let text = escape::abbreviated(text.as_bytes());
                self.warnings.push(format!(
                    "line {line}: graded as {marker} by its number, but it answers '{text}'"
                ));
            }
            self.by_task.insert(task.place, answer);
        }
    }
}

impl Answer {
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty() && self.passed.is_none()
    }

    fn add(&mut self, line: Line) {
        let is = |note: &str| line.bytes.trim_ascii().eq_ignore_ascii_case(note.as_bytes());
        let is_skipped = self.passed == Some(Passed::Skipped);
        if is(SKIPPED) {
            self.passed = Some(Passed::Skipped);
        } else if is(SOLVED) {
            self.passed.get_or_insert(Passed::Solved);
        } else if is_skipped && has_statement(&line.bytes) {
            self.played.push(line);
        } else if is_students(&line.bytes) {
            self.lines.push(line);
        } else {
            self.comments.extend(line.comment());
        }
    }
}

impl Line {
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes).into_owned()
    }

    fn comment(&self) -> Option<String> {
        self.bytes.trim_ascii_start().starts_with(b"#").then(|| self.text())
    }
}

/// Returns the place of the task for each marker whose text tells it.
fn match_texts(sections: &[Section], tasks: &[Task]) -> BTreeMap<Marker, Place> {
    let key = |marker: Marker, text: &str| (marker.kind(), comparable(text));
    let mut alike: BTreeMap<_, (Vec<Marker>, Vec<&Task>)> = BTreeMap::new();
    for task in tasks {
        alike.entry(key(task.marker, task.step.task_text())).or_default().1.push(task);
    }
    for Section { marker, text, .. } in sections.iter().filter(|it| !it.text.is_empty()) {
        if let Some((markers, _)) = alike.get_mut(&key(*marker, text)) {
            markers.push(*marker);
        }
    }

    // Tasks may share a text. If the file has another count of them, their order proves nothing.
    let mut places = BTreeMap::new();
    for (mut markers, tasks) in alike.into_values() {
        if markers.len() == tasks.len() {
            markers.sort();
            places.extend(markers.into_iter().zip(tasks.iter().map(|task| task.place)));
        }
    }
    places
}

/// Returns a task's text without what a student's editor or a teacher's line breaks may change.
fn comparable(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").to_lowercase()
}

/// Returns true if a line has a statement of the student's. The script of a whole session also has
/// the lesson's own commands, which the lesson runs again by itself.
fn is_students(line: &[u8]) -> bool {
    !line.trim_ascii_end().ends_with(TYPED_BY_LESSON.as_bytes()) && has_statement(line)
}

fn has_statement(line: &[u8]) -> bool {
    parse_line(line).next().is_some()
}
