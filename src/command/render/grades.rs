//! The text of `kvsim lesson --answer`: each total, and the results that it counts.

use super::TextWriter;
use crate::command::numbers::counted;
use crate::command::response::{ExerciseResult, QuestionResult};

pub(super) fn text(
    out: &mut TextWriter,
    solved: usize,
    exercises: &[ExerciseResult],
    questions: &[QuestionResult],
) {
    if !exercises.is_empty() {
        out.lead(&format!("Solved {solved} of {}.", counted(exercises.len() as u64, "exercise")));
    }
    for ExerciseResult { task, solved, reached, missing } in exercises {
        let result = match (solved, reached) {
            (true, _) => "Solved",
            (false, true) => "Not solved",
            (false, false) => "Not reached",
        };
        out.line(&format!("{result}: {task}"));
        for goal in missing {
            out.line(&format!("Missing: {goal}"));
        }
    }

    let verdicts: Vec<bool> = questions.iter().filter_map(|result| result.right).collect();
    if !verdicts.is_empty() {
        let right = verdicts.iter().filter(|is_right| **is_right).count();
        let all = counted(verdicts.len() as u64, "question");
        out.lead(&format!("Answered {right} of {all} correctly."));
    }
    for QuestionResult { question, choice, right } in questions {
        let result = match (choice, right) {
            (None, _) => "Not answered".to_owned(),
            (Some(letter), Some(true)) => format!("Right ({letter})"),
            (Some(letter), Some(false)) => format!("Wrong ({letter})"),
            (Some(letter), None) => format!("Not judged ({letter})"),
        };
        out.line(&format!("{result}: {question}"));
    }
}
