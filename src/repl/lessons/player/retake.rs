//! Goes to any task of a handout: for `again N`, and to go on from the answer file.
//!
//! A new cluster silently replays the steps before the task, with the student's moves. Retaking an
//! exercise begins a new try, because the later exercises on its cluster build on it. A question
//! changes no cluster, so it is only a *detour*, after which the student is back where they were.

use kvsim_sim::api::recording::RecordedEvent;

use super::{Course, Ending, Lesson};
use crate::command::CommandError;
use crate::repl::console::Console;
use crate::repl::lessons::chapters::ChapterStep as Step;
use crate::repl::lessons::goal::Baseline;
use crate::repl::lessons::homework::{Homework, Outcome, Place, Task, tasks};
use crate::repl::lessons::screen::print;
use crate::session::input::parse_line;

/// The state to which the student returns from a question.
pub(super) struct Detour {
    place: Place,
    homework: Homework,
}

impl Lesson {
    /// Goes to the task with this number, counted from 1.
    pub(super) fn retake(
        &mut self,
        number: usize,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        if !self.is_handout() {
            let text = "`again N` is for handouts. Here, `again` starts over.";
            return Ok(self.say(text, console)?);
        }
        let tasks = tasks(&self.course.chapters);
        let Some(&Task { place, step, .. }) = tasks.get(number.wrapping_sub(1)) else {
            let text = format!("`again N` takes the number of a task, from 1 to {}.", tasks.len());
            self.show_tasks(console)?;
            return Ok(self.say(&text, console)?);
        };
        let is_question = matches!(step, Step::Question(_));

        self.keep_open_attempt();
        let (chapter, step) = self.place();
        let detour = self.detour.take().unwrap_or_else(|| Detour {
            place: (chapter, step + usize::from(self.is_solved())),
            homework: self.homework.clone(),
        });
        self.homework.restore_tries(&detour.homework);
        self.homework.take_up(self.course.first_on_cluster(place.0), place);
        if is_question {
            self.go_to(place, console)?;
            self.detour = Some(detour).filter(|detour| detour.place != place);
            return Ok(());
        }

        let reachable = self.reachable(place);
        self.go_to(reachable, console)?;
        if reachable != place {
            self.say(&format!("Task {number} builds on this one, which comes first."), console)?;
        }
        Ok(())
    }

    /// Goes on after a question: back from a detour, or else to the next step.
    pub(super) fn leave_question(&mut self, console: &mut Console) -> Result<(), CommandError> {
        let Some(Detour { place, homework }) = self.detour.take() else {
            return self.play_from(self.step + 1, console);
        };
        self.homework.restore_tries(&homework);
        print("You are back where you were.", console)?;
        self.return_to(place, console)
    }

    /// Goes as far towards `place` as the student had got, and repeats the moves of the exercise
    /// that was open there.
    pub(super) fn return_to(
        &mut self,
        place: Place,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        let place = self.reachable(place);
        let moves = self.homework.open_moves(place).to_vec();
        self.go_to(place, console)?;
        if moves.is_empty() || self.place() != place {
            return Ok(());
        }
        self.replay_moves(&moves, console)?;
        self.say("Your moves so far are made again. `again` undoes them.", console)?;
        self.check_exercise(console)?;
        Ok(self.show_progress(console)?)
    }

    /// Tries the moves with which an earlier try has solved the open exercise. Returns false if
    /// there are none, or if they do not solve it now.
    pub(super) fn solve_as_before(&mut self, console: &mut Console) -> Result<bool, CommandError> {
        let Some(moves) = self.homework.earlier_solution(self.place()).map(<[_]>::to_vec) else {
            return Ok(false);
        };
        self.undo_moves()?;
        self.replay_moves(&moves, console)?;
        if self.missing_goals()?.is_empty() {
            self.say("Your earlier solution stays.", console)?;
            self.check_exercise(console)?;
            return Ok(true);
        }
        self.simulation.return_to_checkpoint()?;
        self.say("Your earlier solution does not work on this cluster.", console)?;
        Ok(false)
    }

    /// Plays the student's later solutions after the one that was just found, on a copy of the
    /// lesson. If they still work, the saved try gains this exercise at once.
    pub(super) fn carry_later_solutions(&mut self, console: &mut Console) {
        if !self.is_handout() || self.course.is_graded || !self.is_unsaved_solution() {
            return;
        }
        let Some(last) = self.homework.last_solved(self.place()) else { return };
        let last_key = console.last_key.take();
        let carried = console.muted(|console| {
            let course = Course { records: false, is_graded: true, ..self.course.clone() };
            let mut copy = course.prepare(self.chapter, console)?;
            copy.homework = self.homework.clone();
            copy.return_to((self.chapter, self.step + 1), console)?;
            while copy.place() <= last && copy.ending.is_none() {
                copy.try_word("next", console)?;
            }
            Ok::<_, CommandError>(copy.homework)
        });
        console.last_key = last_key;
        // After Ctrl-C, the student can still go through those exercises.
        if let Ok(carried) = carried {
            self.homework.adopt(self.first_on_cluster(), &carried);
        }
    }

    /// Returns `place`, or the first exercise before it on its cluster that is still open.
    fn reachable(&self, place: Place) -> Place {
        let first = self.course.first_on_cluster(place.0);
        let is_open = |task: &Task| {
            matches!(task.step, Step::Exercise(_))
                && ((first, 0)..place).contains(&task.place)
                && self.homework.passing_lines(task.place).is_none()
        };
        tasks(&self.course.chapters).into_iter().find(is_open).map_or(place, |task| task.place)
    }

    /// Plays up to `place` on a new cluster. Shows only the steps since the task before it.
    fn go_to(&mut self, place: Place, console: &mut Console) -> Result<(), CommandError> {
        let (chapter, step) = place;
        let steps = &self.course.chapters[chapter].steps[..step];
        let shown = steps.iter().rposition(Step::is_task).map_or(0, |task| task + 1);
        self.homework.start_over(self.course.first_on_cluster(chapter), place);

        let mut play = || {
            self.renew_cluster(chapter, console)?;
            self.replay_until((chapter, shown), console)?;
            if shown == 0 {
                return self.play_chapter(chapter, console);
            }
            self.show_title(console)?;
            self.play_from(shown, console)
        };
        play().inspect_err(|_| self.ending = Some(Ending::Broken))
    }

    /// Silently plays the steps before `end` on a new cluster, as the current try has gone.
    pub(super) fn replay_until(
        &mut self,
        end: Place,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        let chapters = self.course.chapters.clone();
        for chapter in self.first_on_cluster()..=end.0 {
            self.chapter = chapter;
            for (index, step) in chapters[chapter].steps.iter().enumerate() {
                if (chapter, index) == end {
                    break;
                }
                if index == 0 {
                    self.narrate_chapter();
                }
                self.step = index;
                console.muted(|console| self.replay_step(step, console))?;
            }
        }
        Ok(())
    }

    fn replay_step(&mut self, step: &Step, console: &mut Console) -> Result<(), CommandError> {
        self.show(step, console)?;
        match step {
            Step::Type(line, is_quiet) => self.run_scripted_line(line, *is_quiet, console)?,
            Step::Question(_) => {
                if let Some(choice) = self.homework.choice(self.place()) {
                    self.simulation.narrate(RecordedEvent::Choice { choice });
                }
            }
            Step::Exercise(_) => {
                self.baseline = Baseline::capture(&self.simulation);
                self.hand_over();
                let moves = self.homework.passing_lines(self.place()).unwrap_or_default().to_vec();
                self.replay_moves(&moves, console)?;
                self.simulation.set_budget(None);

                let is_own = self.homework.outcome(self.place()) == Some(&Outcome::Solved);
                if is_own || !moves.is_empty() {
                    self.record_solved(is_own);
                }
            }
            Step::Scene(_) | Step::Say(_) | Step::Conclude(_) => {}
        }
        Ok(())
    }

    /// Silently makes moves at the current exercise, with the rights of a graded file.
    fn replay_moves(
        &mut self,
        moves: &[String],
        console: &mut Console,
    ) -> Result<(), CommandError> {
        for input in moves.iter().flat_map(|line| parse_line(line.as_bytes())) {
            console.muted(|console| self.run_saved(input, console))?;
            if console.interrupt.is_set() {
                return Err(self.stop());
            }
        }
        self.baseline.follow_shape(&self.simulation)
    }
}
