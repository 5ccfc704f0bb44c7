//! The lessons of a session: opening and leaving them, and finding the student's homework.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::Repl;
use super::lessons::{self, Chapter, Ending, Lesson};
use crate::command::CommandError;
use crate::session::save::{self, SavedScript};

impl Repl {
    /// Plays a lesson up to its first question or exercise, or returns to where the user left it.
    pub(super) fn open_lesson(&mut self, chapters: Rc<[Chapter]>) -> Result<(), CommandError> {
        // Close the old lesson first, so that Ctrl-C returns to the user's own cluster.
        if let Some(lesson) = self.lesson.take() {
            self.shelf.put(lesson);
        }
        if let Some(lesson) = self.shelf.take(&chapters) {
            return self.lesson.insert(lesson).resume(&mut self.console);
        }

        let is_recording = self
            .session
            .simulation()
            .is_some_and(|simulation| simulation.cluster().inspect().is_recording());
        let Some(path) = self.answer_path_for(&chapters[0]) else {
            self.lesson = Some(self.seen_steps.open(chapters, is_recording, &mut self.console)?);
            return Ok(());
        };
        self.lesson =
            Some(lessons::open_handout(chapters, &path, is_recording, &mut self.console)?);
        // The file of `--save` belongs to this handout now.
        self.answer_path.take_if(|named| *named == path);
        self.save_at_end.take_if(|target| target.path() == path);
        Ok(())
    }

    /// Returns the file that keeps the answers to a lesson, if it gets one.
    fn answer_path_for(&mut self, chapter: &Chapter) -> Option<PathBuf> {
        let default = chapter.answer_file().filter(|_| self.is_attended)?;
        if let Some(path) = self.shelf.release(chapter) {
            return Some(path);
        }
        let has_own_session = self.has_used_own_cluster();
        let target = self.save_at_end.as_ref().filter(|it| it.is_script() && !has_own_session);
        let named = self.answer_path.clone().or(target.map(|target| target.path().to_owned()));
        named.or((!self.is_ephemeral).then_some(default))
    }

    /// Opens the lesson of `kvsim ui FILE`, or returns to it.
    pub(super) fn open_file_lesson(&mut self) -> Result<(), CommandError> {
        let Some(chapters) = self.file_lesson.clone() else { return Ok(()) };
        let opened = self.open_lesson(chapters);
        self.follow_lesson()?;
        opened
    }

    /// Returns the lesson of `kvsim ui FILE`, whether it is open or not.
    pub(super) fn lesson_of_file(&mut self) -> Option<&mut Lesson> {
        let chapters = self.file_lesson.as_ref()?;
        self.lesson.iter_mut().chain(self.shelf.iter_mut()).find(|lesson| lesson.plays(chapters))
    }

    /// Notes the step of the open lesson that the page shows.
    pub(super) fn keep_seen_step(&mut self, step: usize) {
        if let Some(lesson) = &mut self.lesson {
            lesson.seen_step = Some(step);
            self.seen_steps.keep(lesson);
        }
    }

    /// Brings the answer file of the open lesson up to date.
    pub(super) fn keep_answers(&mut self) -> io::Result<()> {
        self.lesson.as_mut().map_or(Ok(()), |lesson| lesson.keep_answers(&mut self.console))
    }

    /// Keeps `save` from replacing the answer file of a handout.
    pub(super) fn check_not_answer_file(&mut self, path: &Path) -> Result<(), CommandError> {
        let lessons = self.lesson.iter_mut().chain(self.shelf.iter_mut());
        let mut files = lessons.filter_map(|lesson| lesson.answer_file());
        if files.any(|file| save::resolved(file.path()) == save::resolved(path)) {
            let problem = "it takes your answers to a handout after every move";
            return Err(save::not_written(path, problem, "choose another name"));
        }
        Ok(())
    }

    /// Says at the end of the session where the answers are, after a last attempt to write them.
    pub(super) fn close_answer_files(&mut self) {
        let lessons = self.lesson.iter_mut().chain(self.shelf.iter_mut());
        for closing in lessons.filter_map(Lesson::close_answer_file) {
            self.console.output.notice(&closing);
        }
    }

    /// Keeps the work on the open lesson, ticks it if it is solved, and closes it if it has ended.
    pub(super) fn follow_lesson(&mut self) -> Result<(), CommandError> {
        self.keep_answers()?;
        if let Some(number) = self.lesson.as_ref().and_then(Lesson::solved_number) {
            self.solved_lessons.insert(number);
        }
        let Some(lesson) = self.lesson.take_if(|lesson| lesson.ending.is_some()) else {
            return Ok(());
        };
        let (ending, ends_course) = (lesson.ending, lesson.ends_course());
        let has_answer_file = lesson.answer_file().is_some();
        self.shelf.put(lesson);
        if let Some(Ending::Next(number)) = ending {
            let opened = self.open_lesson(lessons::built_in(number)?.into());
            // Ctrl-C may have ended the next lesson too.
            self.follow_lesson()?;
            return opened;
        }

        // After `kvsim lesson`, no banner has introduced the session's cluster. But a student might
        // take this line to be about their answers.
        if !self.session.keeps_data() && !has_answer_file {
            self.console.output.notice("This cluster is in memory, so it saves no data.");
        }
        if ends_course {
            lessons::print_ending(&self.solved_lessons.numbers(), &mut self.console)?;
        }
        Ok(())
    }

    pub(super) fn has_used_own_cluster(&mut self) -> bool {
        self.session.simulation().is_some_and(|simulation| simulation.has_run_commands())
    }

    /// Returns the student's work on the open lesson. It can still be saved after the lesson has
    /// ended, unless there is a session on the user's own cluster to save.
    pub(super) fn homework(&mut self) -> Option<SavedScript> {
        if self.lesson.is_none() && self.has_used_own_cluster() {
            return None;
        }
        let lesson = self.lesson.as_ref().or(self.shelf.last())?;
        if lesson.has_tasks() { Some(lesson.write_homework()) } else { None }
    }
}
