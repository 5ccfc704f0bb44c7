//! Decides whether the open exercise is solved, and keeps the student's attempt at it.

use std::io;

use super::{Ending, Lesson};
use crate::command::CommandError;
use crate::command::numbers::{counted, duration_literal};
use crate::repl::console::Console;
use crate::repl::lessons::homework::{Attempt, Outcome};
use crate::repl::lessons::screen::print;
use crate::session::save::SavedScript;
use crate::session::simulation::Bookmark;

impl Lesson {
    /// Returns to `before` if homework could not repeat the statement that has run since.
    pub(super) fn undo_what_cannot_be_graded(
        &mut self,
        before: Bookmark,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        // Only the time of `watch` gets past the budget.
        let reason = if let Some(error) = self.simulation.overdraft() {
            self.simulation.despite_interrupt(|simulation| simulation.return_to(before))?;
            format!("The command is undone, because {}.", error.diagnostic().message)
        } else if self.simulation.undo_stopped_command(before)? {
            "In a lesson, a command that was stopped is undone.".to_owned()
        } else {
            return Ok(());
        };
        self.baseline.follow_shape(&self.simulation)?;
        Ok(self.say(&reason, console)?)
    }

    /// Ends the exercise if its goals are met. Without a page, the lesson then continues.
    pub(in crate::repl::lessons) fn check_exercise(
        &mut self,
        console: &mut Console,
    ) -> Result<(), CommandError> {
        if self.open_exercise().is_none() {
            return Ok(());
        }
        self.baseline.follow_shape(&self.simulation)?;
        if !self.unmet_goals().is_empty() {
            return Ok(());
        }
        let lapsed = self.lapsed_goals()?;
        if !lapsed.is_empty() {
            self.show_goals(console)?;
            return Ok(self.say(&format!("Not solved yet: {}.", lapsed.join("; ")), console)?);
        }

        let own_moves = self.own_moves();
        let is_own = own_moves.is_some();
        match own_moves {
            Some(moves) => self.keep_attempt(moves, Outcome::Solved),
            None => self.keep_skip(Vec::new()),
        }
        self.show_goals(console)?;
        self.record_solved(is_own);
        self.announce(if is_own { "=> Solved." } else { SOLVED_BY_LESSON }, console)?;
        if console.has_page {
            self.solved_at = self.simulation.bookmark();
            return Ok(());
        }
        self.play_from(self.step + 1, console)
    }

    /// Prints the `verdict` on a solved exercise, once the answer file has it.
    pub(super) fn announce(&mut self, verdict: &str, console: &mut Console) -> io::Result<()> {
        self.carry_later_solutions(console);
        self.keep_answers(console)?;
        print(verdict, console)?;
        self.show_score(console)
    }

    /// Returns the goals that keep the current exercise from being solved.
    pub(in crate::repl::lessons) fn missing_goals(&mut self) -> Result<Vec<String>, CommandError> {
        self.baseline.follow_shape(&self.simulation)?;
        let unmet = self.unmet_goals();
        if unmet.is_empty() { self.lapsed_goals() } else { Ok(unmet) }
    }

    fn unmet_goals(&self) -> Vec<String> {
        self.goals().into_iter().filter(|goal| !goal.is_met).map(|goal| goal.text).collect()
    }

    /// Returns the goals that no longer hold after the time of `# settle:`. That time passes on a
    /// copy of the cluster, so that the student can go on from the present.
    fn lapsed_goals(&self) -> Result<Vec<String>, CommandError> {
        let Some(exercise) = self.exercise() else { return Ok(Vec::new()) };
        let Some(settle) = exercise.settle else { return Ok(Vec::new()) };
        let time = duration_literal(settle);
        let Some(later) = self.simulation.cluster_after(settle, self.course.budget)? else {
            let budget = counted(self.course.budget, "event");
            return Ok(vec![format!("the goals must last for {time}, which takes over {budget}")]);
        };
        let lapsed = exercise.goals.iter().filter_map(|goal| goal.lapse(&later, &self.baseline));
        Ok(lapsed.map(|goal| format!("\"{goal}\" holds now, but not {time} later")).collect())
    }

    /// Returns the student's answers and moves so far, as the file that `--answer` grades.
    pub fn write_homework(&self) -> SavedScript {
        let mut homework = self.homework.clone();
        if let Some(moves) = self.unsuccessful_moves() {
            let attempt = Attempt::new(moves, Outcome::Open);
            homework.attempt(self.first_on_cluster(), self.place(), attempt);
        }
        homework.write(&self.course.chapters)
    }

    pub(super) fn keep_attempt(&mut self, moves: Vec<String>, outcome: Outcome) {
        self.homework.attempt(self.first_on_cluster(), self.place(), Attempt::new(moves, outcome));
    }

    pub(super) fn keep_open_attempt(&mut self) {
        if let Some(moves) = self.unsuccessful_moves() {
            self.keep_attempt(moves, Outcome::Open);
        }
    }

    /// Keeps the `failed` moves, which are undone, and what the lesson has played in their place.
    pub(super) fn keep_skip(&mut self, failed: Vec<String>) {
        let played = self.simulation.lines_since_checkpoint();
        self.keep_attempt(failed, Outcome::Skipped { played });
    }

    pub(super) fn unsuccessful_moves(&self) -> Option<Vec<String>> {
        // A broken lesson may have stopped in the middle of a replay.
        self.open_exercise().filter(|_| self.ending != Some(Ending::Broken))?;
        self.own_moves()
    }

    /// Returns the student's moves in the current exercise, or `None` if the lesson has made some.
    fn own_moves(&self) -> Option<Vec<String>> {
        let simulation = &self.simulation;
        if simulation.has_lesson_moved() { None } else { Some(simulation.lines_since_checkpoint()) }
    }
}

const SOLVED_BY_LESSON: &str = "=> Solved by the lesson, so it does not count as your solution.";
