//! The grades of `kvsim lesson --answer`: as text, or as the rows of a gradebook.

use super::TextWriter;
use crate::command::formula;
use crate::command::numbers::counted;
use crate::command::response::{ExerciseResult, Grade, QuestionResult, RefusedMove};

/// Writes each total, and the results that it counts.
pub(super) fn text(out: &mut TextWriter, grade: &Grade) {
    if let Some(error) = &grade.error {
        return out.error(&format!("{} was not graded: {error}", grade.file));
    }
    exercises(out, grade);
    questions(out, grade);
    for refused in &grade.refused {
        out.line(&format!("Refused: {}", refusal(refused)));
        if let Some(hint) = &refused.hint {
            out.line(&format!("hint: {hint}"));
        }
    }
    for warning in &grade.warnings {
        out.warning(&format!("warning: {warning}"));
    }
}

fn exercises(out: &mut TextWriter, Grade { solved, results, .. }: &Grade) {
    if !results.is_empty() {
        out.lead(&format!("Solved {solved} of {}.", counted(results.len() as u64, "exercise")));
    }
    for ExerciseResult { task, solved, reached, missing, skipped, solution_played } in results {
        let result = match (solved, reached) {
            (true, _) => "Solved",
            (false, true) => "Not solved",
            (false, false) => "Not reached",
        };
        out.line(&format!("{result}: {task}"));
        for goal in missing {
            out.line(&format!("Missing: {goal}"));
        }
        if *solution_played {
            out.line("The lesson played its solution.");
        } else if *skipped {
            out.line("The student skipped it.");
        }
    }
}

fn questions(out: &mut TextWriter, grade: &Grade) {
    let (right, judged) = count_right(&grade.questions);
    if judged > 0 {
        let all = counted(judged as u64, "question");
        out.lead(&format!("Answered {right} of {all} correctly."));
    }
    for QuestionResult { question, choice, right } in &grade.questions {
        let result = match (choice, right) {
            (None, _) => "Not answered".to_owned(),
            (Some(letter), Some(true)) => format!("Right ({letter})"),
            (Some(letter), Some(false)) => format!("Wrong ({letter})"),
            (Some(letter), None) => format!("Not judged ({letter})"),
        };
        out.line(&format!("{result}: {question}"));
    }
}

/// Returns the number of right answers, and of the questions that have one.
fn count_right(questions: &[QuestionResult]) -> (usize, usize) {
    let verdicts = questions.iter().filter_map(|result| result.right);
    (verdicts.clone().filter(|is_right| *is_right).count(), verdicts.count())
}

fn refusal(RefusedMove { line, command, reason, .. }: &RefusedMove) -> String {
    format!("line {line}, `{command}`: {reason}")
}

/// The columns of a CSV file with one row for each student's file.
pub(crate) struct Gradebook {
    pub exercises: usize,
    pub questions: usize,
}

impl Gradebook {
    pub fn header(&self) -> Vec<u8> {
        let mut names = vec!["file".to_owned()];
        names.extend((1..=self.exercises).map(|number| format!("exercise_{number}")));
        names.extend((1..=self.questions).map(|number| format!("question_{number}")));
        let rest = ["solved", "exercises", "right", "questions", "remarks", "error"];
        names.extend(rest.map(str::to_owned));
        csv_line(names)
    }

    /// A task has 1 or 0 points. A cell is empty if nothing was judged, so that a file which could
    /// not be read does not pass for one without a right answer.
    pub fn row(&self, grade: &Grade) -> Vec<u8> {
        let points = |verdict: Option<bool>| verdict.map(usize::from);
        let exercise =
            |index| points(grade.results.get(index).map(|it: &ExerciseResult| it.solved));
        let question =
            |index| points(grade.questions.get(index).and_then(|it: &QuestionResult| it.right));
        let (right, judged) = count_right(&grade.questions);
        let totals = [grade.solved, grade.exercises, right, judged];
        let numbers = (0..self.exercises)
            .map(exercise)
            .chain((0..self.questions).map(question))
            .chain(totals.map(|total| grade.error.is_none().then_some(total)));

        let mut cells = vec![formula::as_text(&grade.file)];
        cells.extend(numbers.map(|number| number.map(|it| it.to_string()).unwrap_or_default()));
        cells.push(formula::as_text(&remarks(grade).join("; ")));
        cells.push(formula::as_text(grade.error.as_deref().unwrap_or_default()));
        csv_line(cells)
    }
}

/// Returns what a teacher should know beside the points.
fn remarks(grade: &Grade) -> Vec<String> {
    let played = (1..).zip(&grade.results).filter(|(_, result)| result.solution_played);
    let played = played.map(|(number, _)| format!("exercise {number}: the solution was played"));
    let refused = grade.refused.iter().map(|it| format!("refused {}", refusal(it)));
    grade.warnings.iter().cloned().chain(played).chain(refused).collect()
}

fn csv_line(cells: Vec<String>) -> Vec<u8> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(cells).expect("a vector takes every write");
    writer.into_inner().expect("a vector takes every write")
}
