//! Grades the file of `kvsim lesson --answer`.
//!
//! In [homework](super::homework), each exercise has its own moves, and gets its own result. The
//! commands of a script without markers apply to each exercise in turn, so there the first unsolved
//! exercise takes all that are left.

use std::collections::BTreeMap;

use kvsim_sim::api::recording::QuizQuestion;

use super::chapters::{Chapter, ChapterStep, letter, parse_choice};
use super::homework::{Marker, Place, Task, tasks};
use super::player::{Lesson, TYPED_BY_LESSON};
use crate::command::files::MAX_TEXT_MIB;
use crate::command::response::{ExerciseResult, QuestionResult};
use crate::command::{CommandError, ParsedCommand, Response, Work};
use crate::repl::console::Console;
use crate::repl::driver::{Driver, not_here};
use crate::repl::lines::{Script, unreadable};
use crate::session::input::{Input, parse_line};

/// A line of the file that has a statement.
struct Line {
    number: u64,
    bytes: Vec<u8>,
}

/// The lines of a file.
#[derive(Default)]
struct Answers {
    /// Those before any marker.
    unmarked: Vec<Line>,
    marked: BTreeMap<Marker, Vec<Line>>,
}

/// The unmet goals of each exercise that was reached, and not solved.
type Missing = BTreeMap<Place, Vec<String>>;

/// Runs `script` as a student's answer to the lesson `name`, and returns the results.
pub fn grade(
    chapters: Vec<Chapter>,
    name: &str,
    script: Script,
    console: &mut Console,
) -> Result<Response, CommandError> {
    let file = script.name.clone();
    let answers = Answers::read(script, &chapters)?;
    let is_recorded = false;
    let mut lesson = Lesson::open(chapters, is_recorded, console)?;

    let missing = if answers.marked.is_empty() {
        if !skip_to_exercise(&mut lesson, console)? {
            return Err(not_graded(name, "it has no exercise with an unmet goal"));
        }
        play_in_turn(&mut lesson, &answers.unmarked, console)?
    } else {
        play_each(&mut lesson, &answers, console)?
    };

    let mut exercises = Vec::new();
    let mut questions = Vec::new();
    for Task { marker, place, step } in tasks(&lesson.course.chapters) {
        match step {
            ChapterStep::Question(_) if answers.marked.is_empty() => {}
            ChapterStep::Question(question) => {
                let choice = choice_in(answers.lines_of(marker), question)
                    .map_err(|problem| not_graded(&file, &problem))?;
                questions.push(judge_choice(question, choice));
            }
            _ => {
                let solved = lesson.homework.has_solved(place);
                exercises.push(ExerciseResult {
                    task: step.task_text().to_owned(),
                    solved,
                    reached: solved || missing.contains_key(&place),
                    missing: missing.get(&place).cloned().unwrap_or_default(),
                });
            }
        }
    }
    Ok(Response::Marked {
        solved: exercises.iter().filter(|result| result.solved).count(),
        exercises: exercises.len(),
        missing: missing.into_values().flatten().collect(),
        results: exercises,
        questions,
    })
}

impl Answers {
    /// Reads a file, and checks that its markers fit the lesson.
    fn read(script: Script, chapters: &[Chapter]) -> Result<Answers, CommandError> {
        let known: Vec<Marker> = tasks(chapters).iter().map(|task| task.marker).collect();
        let mut answers = Answers::default();
        let mut section = None;
        let mut size = 0;
        for (number, line) in (1..).zip(script.input) {
            let bytes = line.map_err(|error| unreadable(&script.name, &error, 0))?.bytes;
            let refusal =
                |problem: String| not_graded(&script.name, &format!("line {number}: {problem}"));
            size += bytes.len() as u64 + 1;
            if size > MAX_TEXT_MIB << 20 {
                return Err(refusal(format!("the file is larger than {MAX_TEXT_MIB} MiB")));
            }

            if let Some(marker) = Marker::parse(&bytes) {
                if !known.contains(&marker) {
                    return Err(refusal(format!("the lesson has no {marker}")));
                }
                if answers.marked.insert(marker, Vec::new()).is_some() {
                    return Err(refusal(format!("{marker} has a second answer")));
                }
                if let Some(Line { number, .. }) = answers.unmarked.first() {
                    let problem = format!("line {number} has a command before the first marker");
                    return Err(not_graded(&script.name, &problem));
                }
                section = Some(marker);
            } else if is_students(&bytes) {
                let lines = match section {
                    Some(marker) => answers.marked.entry(marker).or_default(),
                    None => &mut answers.unmarked,
                };
                lines.push(Line { number, bytes });
            }
        }
        Ok(answers)
    }

    fn lines_of(&self, marker: Marker) -> &[Line] {
        self.marked.get(&marker).map_or(&[], Vec::as_slice)
    }
}

/// Returns true if a line has a statement of the student's. The script of a whole session also has
/// the lesson's own commands, which the lesson runs again by itself.
fn is_students(line: &[u8]) -> bool {
    !line.trim_ascii_end().ends_with(TYPED_BY_LESSON.as_bytes())
        && parse_line(line).next().is_some()
}

/// Plays each exercise with its own moves.
fn play_each(
    lesson: &mut Lesson,
    answers: &Answers,
    console: &mut Console,
) -> Result<Missing, CommandError> {
    let markers: BTreeMap<Place, Marker> =
        tasks(&lesson.course.chapters).iter().map(|task| (task.place, task.marker)).collect();
    let mut missing = Missing::new();
    while skip_to_exercise(lesson, console)? {
        let place = lesson.place();
        for (line, input) in statements(answers.lines_of(markers[&place])) {
            run_move(lesson, line, input, console)?;
            // The lesson has moved on, and the other moves are not meant for its next exercise.
            if lesson.place() != place {
                break;
            }
        }
        if lesson.place() != place {
            continue;
        }

        missing.insert(place, lesson.unmet_goals());
        if lesson.exercise().is_some_and(|exercise| exercise.solution.is_empty()) {
            // The rest of the chapter was written for a cluster that cannot be reached.
            lesson.skip_rest_of_chapter();
        } else {
            lesson.try_word("next", console)?;
        }
    }
    Ok(missing)
}

/// Plays a script without markers.
fn play_in_turn(
    lesson: &mut Lesson,
    lines: &[Line],
    console: &mut Console,
) -> Result<Missing, CommandError> {
    for (line, input) in statements(lines) {
        run_move(lesson, line, input, console)?;
        if !skip_to_exercise(lesson, console)? {
            return Ok(Missing::new());
        }
    }
    Ok(Missing::from([(lesson.place(), lesson.unmet_goals())]))
}

/// Returns each statement with the number of its line.
fn statements(lines: &[Line]) -> impl Iterator<Item = (u64, Input)> {
    lines.iter().flat_map(|line| parse_line(&line.bytes).map(|input| (line.number, input)))
}

fn run_move(
    lesson: &mut Lesson,
    line: u64,
    input: Input,
    console: &mut Console,
) -> Result<(), CommandError> {
    lesson.run(input, &mut Solution { line }, console)?;
    if console.interrupt.is_set() {
        return Err(CommandError::stopped_unchanged(Work::Grading));
    }
    Ok(())
}

/// Skips ahead to an exercise, across chapters if necessary. Returns false if no exercise is left.
fn skip_to_exercise(lesson: &mut Lesson, console: &mut Console) -> Result<bool, CommandError> {
    while lesson.exercise().is_none() && (lesson.step().is_some() || lesson.has_next_chapter()) {
        lesson.try_word("next", console)?;
    }
    Ok(lesson.exercise().is_some())
}

/// Returns the choice that the `lines` under a question's marker make, if they make one.
fn choice_in(lines: &[Line], question: &QuizQuestion) -> Result<Option<usize>, String> {
    let mut statements = statements(lines);
    let Some((line, input)) = statements.next() else { return Ok(None) };
    if let Some((line, _)) = statements.next() {
        return Err(format!("line {line}: a question takes only one answer"));
    }
    match parse_choice(&input.typed.text, Some(question)) {
        Some(choice) if choice < question.choices.len() => Ok(Some(choice)),
        _ => {
            let last = letter(question.choices.len() - 1);
            Err(format!("line {line}: the answer must be a letter from a to {last}"))
        }
    }
}

fn judge_choice(question: &QuizQuestion, choice: Option<usize>) -> QuestionResult {
    QuestionResult {
        question: question.text.clone(),
        choice: choice.map(letter),
        right: question.correct.map(|correct| choice == Some(correct)),
    }
}

fn not_graded(file: &str, problem: &str) -> CommandError {
    let remedy = "`kvsim guide lessons` describes the format";
    CommandError::file(file, problem, "nothing was graded", remedy)
}

/// The [`Driver`] of a solution that is being graded. It refuses the commands that need a terminal,
/// run other lines or open a file.
struct Solution {
    /// The number of the script's current line.
    line: u64,
}

impl Driver for Solution {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        if parsed.command.needs_terminal() || parsed.command.runs_lines() || parsed.opens_file() {
            return Err(not_here(parsed.spec.name, "a solution"));
        }
        Ok(())
    }

    fn line(&self) -> Option<u64> {
        Some(self.line)
    }
}
