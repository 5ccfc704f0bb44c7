//! What a handout adds to a lesson: its answer file, and the list of its tasks.

use std::io;

use super::{Course, Lesson};
use crate::command::numbers::counted;
use crate::command::{CommandError, escape};
use crate::page::{Handout, TaskStatus};
use crate::repl::console::Console;
use crate::repl::lessons::answer_file::AnswerFile;
use crate::repl::lessons::chapters::{ChapterStep as Step, letter};
use crate::repl::lessons::homework::{Homework, Outcome, Place, Task, tasks};
use crate::repl::lessons::screen::{print, print_indented};

impl Lesson {
    /// Opens a handout at `place`, or at its start. `file` has the `homework` so far.
    pub(in crate::repl::lessons) fn with_answers(
        course: Course,
        file: AnswerFile,
        homework: Homework,
        place: Option<Place>,
        console: &mut Console,
    ) -> Result<Lesson, CommandError> {
        let mut lesson = course.prepare(0, console)?;
        lesson.homework = homework;
        lesson.answer_file = Some(file);
        lesson.write_answer_file();
        match place {
            Some(place) => lesson.return_to(place, console)?,
            None => lesson.play_chapter(0, console)?,
        }

        // This comes last, where it cannot have scrolled out of sight.
        if !lesson.is_at_end() {
            if place.is_some() {
                lesson.show_tasks(console)?;
            }
            print(&lesson.whereabouts(), console)?;
        }
        Ok(lesson)
    }

    pub fn is_handout(&self) -> bool {
        self.course.chapters[0].is_handout
    }

    pub fn answer_file(&self) -> Option<&AnswerFile> {
        self.answer_file.as_ref()
    }

    /// Brings the answer file up to date, and tells if that has begun or ceased to fail.
    pub fn keep_answers(&mut self, console: &mut Console) -> io::Result<()> {
        let has_failed = |lesson: &Lesson| lesson.answer_file().map(|it| it.problem().is_some());
        let before = has_failed(self);
        self.write_answer_file();
        if has_failed(self) == before { Ok(()) } else { print(&self.whereabouts(), console) }
    }

    /// Writes the answer file for the last time. Returns the line that says how that went.
    pub fn close_answer_file(&mut self) -> Option<String> {
        self.write_answer_file();
        let file = self.answer_file.take()?;
        Some(match file.problem() {
            None => format!("Your answers are in {}.", file.name()),
            Some(problem) => {
                format!("warning: {} lacks your last answers ({problem}).", file.name())
            }
        })
    }

    fn write_answer_file(&mut self) {
        let Some(mut file) = self.answer_file.take() else { return };
        file.write(&self.write_homework().text);
        self.answer_file = Some(file);
    }

    /// Says where the answers are.
    pub fn whereabouts(&self) -> String {
        let Some(file) = &self.answer_file else {
            return "`save NAME.kvsim` keeps your answers.".to_owned();
        };
        let name = file.name();
        match file.problem() {
            None => {
                format!("Your answers are saved in {name} after every move. Hand in that file.")
            }
            Some(problem) => format!(
                "warning: your answers are not being saved in {name} ({problem}). Keep them with \
                 `save NAME.kvsim` in a folder that you can write."
            ),
        }
    }

    /// Says how many exercises count, which may be those of an earlier try.
    pub(super) fn show_score(&mut self, console: &mut Console) -> io::Result<()> {
        if !self.is_handout() {
            return Ok(());
        }
        let mut exercises = tasks(&self.course.chapters);
        exercises.retain(|task| matches!(task.step, Step::Exercise(_)));
        let solved = exercises.iter().filter(|task| self.homework.has_solved(task.place)).count();
        let all = counted(exercises.len() as u64, "exercise");
        print(&format!("Your answers solve {solved} of {all}."), console)?;
        if self.is_unsaved_solution() {
            self.say(EARLIER_TRY_COUNTS, console)?;
        }
        Ok(())
    }

    /// Returns true if the student has just solved an exercise that the saved try has not.
    pub(super) fn is_unsaved_solution(&self) -> bool {
        self.homework.outcome(self.place()) == Some(&Outcome::Solved)
            && !self.homework.has_solved(self.place())
    }

    /// Says how the student can return to the handout, and where the answers are.
    pub(super) fn show_farewell(&self, console: &mut Console) -> io::Result<()> {
        print(&self.whereabouts(), console)?;
        let Some(path) = &self.course.chapters[0].path else { return Ok(()) };
        let path = escape::word(path.as_os_str().as_encoded_bytes());
        print(&format!("`lesson {path}` returns to the handout."), console)
    }

    /// Lists the tasks, with the answers that count.
    pub(super) fn show_tasks(&self, console: &mut Console) -> io::Result<()> {
        print("", console)?;
        for (number, TaskStatus { text, status, .. }) in (1..).zip(self.task_statuses()) {
            let label = format!("{number:>3}  {status:12}  ");
            print_indented(&format!("{label}{text}"), label.len(), console)?;
        }
        Ok(())
    }

    fn task_statuses(&self) -> Vec<TaskStatus> {
        let status = |Task { place, step, .. }| {
            let choice = self.homework.choice(place);
            let (is_done, status) = match (step, choice) {
                (Step::Question(_), Some(choice)) => (true, format!("answered {}", letter(choice))),
                (Step::Question(_), None) => (false, "not answered".to_owned()),
                _ if self.homework.has_solved(place) => (true, "solved".to_owned()),
                _ => (false, "not solved".to_owned()),
            };
            TaskStatus { text: step.task_text().to_owned(), status, is_done, choice }
        };
        tasks(&self.course.chapters).into_iter().map(status).collect()
    }

    /// Returns the line that tells the student what to type at the current step.
    pub(super) fn help_in_handout(&self) -> String {
        let Some(number) = self.task_number() else {
            let end = if self.has_next_chapter() {
                "chapter: type `next`"
            } else {
                "handout: `next` finishes"
            };
            return format!("[end of the {end}, or `again N` retakes task N]");
        };
        let words = match self.step() {
            Some(Step::Question(_)) => "a letter, `next`",
            _ => "a command, `hint`, `back`, `again`, `next`",
        };
        let count = tasks(&self.course.chapters).len();
        format!("[task {number} of {count}: type {words} or `leave`]")
    }

    /// Returns the number of the current step among the tasks, if it is one.
    pub(super) fn task_number(&self) -> Option<usize> {
        let index = tasks(&self.course.chapters).iter().position(|it| it.place == self.place())?;
        Some(index + 1)
    }

    /// Returns what the page shows of a handout.
    pub fn handout(&self) -> Option<Handout> {
        if !self.is_handout() {
            return None;
        }
        let start = (self.first_on_cluster(), 0);
        let earlier = tasks(&self.course.chapters).partition_point(|task| task.place < start);
        let file = self.answer_file.as_ref();
        let name = file.and_then(|file| file.path().file_name());
        Some(Handout {
            file: file.map(AnswerFile::name),
            download: name.map_or("answers.kvsim".into(), |name| name.to_string_lossy().into()),
            problem: file.and_then(AnswerFile::problem).map(str::to_owned),
            answers: self.write_homework().text,
            tasks: self.task_statuses(),
            first_task: earlier + 1,
        })
    }
}

const EARLIER_TRY_COUNTS: &str = "This solution does not count yet, because your solutions of \
                                  later exercises do not work after it. Your answers keep those, \
                                  until this try has solved as many.";
