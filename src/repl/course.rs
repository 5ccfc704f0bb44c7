//! The lessons of a session: opening and leaving them, and finding the student's homework.

use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::SessionOptions;
use super::console::Console;
use super::lessons::{self, Chapter, Ending, Lesson, SeenSteps, Shelf, SolvedLessons};
use crate::command::CommandError;
use crate::session::Session;
use crate::session::save::{self, SaveTarget, SavedScript};

/// All that a session knows of lessons.
pub(super) struct Classroom {
    /// The open lesson. It has its own session, and takes all commands until it is left.
    pub lesson: Option<Lesson>,
    shelf: Shelf,
    pub solved: SolvedLessons,
    seen_steps: SeenSteps,
    /// The chapters of `kvsim ui FILE`, if that file is a lesson.
    pub file_lesson: Option<Rc<[Chapter]>>,
    /// True at a terminal and on the page, where a handout has an answer file.
    pub is_attended: bool,
    /// The file of `--save`, until the handout on the command line has taken it.
    pub answer_path: Option<PathBuf>,
    /// True for `--ephemeral`: the student's progress does not go to disk.
    is_ephemeral: bool,
}

/// The parts of the session around its lessons.
pub(super) struct Host<'a> {
    pub console: &'a mut Console,
    /// The user's own session, which a lesson leaves alone.
    pub session: &'a mut dyn Session,
    /// The file of `--save`, which a handout may take for its answers.
    pub save_at_end: &'a mut Option<SaveTarget>,
}

impl Host<'_> {
    fn is_used(&mut self) -> bool {
        self.session.simulation().is_some_and(|simulation| simulation.has_run_commands())
    }
}

impl Classroom {
    pub fn new(options: &SessionOptions) -> Classroom {
        Classroom {
            lesson: None,
            shelf: Shelf::default(),
            solved: SolvedLessons::default(),
            seen_steps: SeenSteps::default(),
            file_lesson: None,
            is_attended: options.is_interactive(),
            answer_path: None,
            is_ephemeral: options.is_ephemeral,
        }
    }

    /// Shares the student's progress with their other sessions. Only a page has steps to keep.
    pub fn remember_progress(&mut self, has_page: bool) {
        if self.is_ephemeral {
            return;
        }
        self.solved = SolvedLessons::for_user();
        if has_page {
            self.seen_steps = SeenSteps::for_user();
        }
    }

    /// Plays a lesson up to its first question or exercise, or returns to where the user left it.
    pub fn open(&mut self, chapters: Rc<[Chapter]>, host: &mut Host) -> Result<(), CommandError> {
        // Close the old lesson first, so that Ctrl-C returns to the user's own cluster.
        if let Some(lesson) = self.lesson.take() {
            self.shelf.put(lesson);
        }
        if let Some(lesson) = self.shelf.take(&chapters) {
            return self.lesson.insert(lesson).resume(host.console);
        }

        let is_recording = host
            .session
            .simulation()
            .is_some_and(|simulation| simulation.cluster().inspect().is_recording());
        let Some(path) = self.answer_path_for(&chapters[0], host) else {
            self.lesson = Some(self.seen_steps.open(chapters, is_recording, host.console)?);
            return Ok(());
        };
        self.lesson = Some(lessons::open_handout(chapters, &path, is_recording, host.console)?);
        // The file of `--save` belongs to this handout now.
        self.answer_path.take_if(|named| *named == path);
        host.save_at_end.take_if(|target| target.path() == path);
        Ok(())
    }

    /// Returns the file that keeps the answers to a lesson, if it gets one.
    fn answer_path_for(&mut self, chapter: &Chapter, host: &mut Host) -> Option<PathBuf> {
        let default = chapter.answer_file().filter(|_| self.is_attended)?;
        if let Some(path) = self.shelf.release(chapter) {
            return Some(path);
        }
        let has_own_session = host.is_used();
        let target = host.save_at_end.as_ref().filter(|it| it.is_script() && !has_own_session);
        let named = self.answer_path.clone().or(target.map(|target| target.path().to_owned()));
        named.or((!self.is_ephemeral).then_some(default))
    }

    /// Opens the lesson of `kvsim ui FILE`, or returns to it.
    pub fn open_file_lesson(&mut self, host: &mut Host) -> Result<(), CommandError> {
        let Some(chapters) = self.file_lesson.clone() else { return Ok(()) };
        let opened = self.open(chapters, host);
        self.follow(host)?;
        opened
    }

    /// Returns the lesson of `kvsim ui FILE`, whether it is open or not.
    pub fn lesson_of_file(&mut self) -> Option<&mut Lesson> {
        let chapters = self.file_lesson.clone()?;
        self.all().find(|lesson| lesson.plays(&chapters))
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Lesson> {
        self.lesson.iter_mut().chain(self.shelf.iter_mut())
    }

    /// Notes the step of the open lesson that the page shows.
    pub fn keep_seen_step(&mut self, step: usize) {
        if let Some(lesson) = &mut self.lesson {
            lesson.seen_step = Some(step);
            self.seen_steps.keep(lesson);
        }
    }

    /// Brings the answer file of the open lesson up to date.
    pub fn keep_answers(&mut self, console: &mut Console) -> io::Result<()> {
        self.lesson.as_mut().map_or(Ok(()), |lesson| lesson.keep_answers(console))
    }

    /// Keeps `save` from replacing the answer file of a handout.
    pub fn check_not_answer_file(&mut self, path: &Path) -> Result<(), CommandError> {
        let mut files = self.all().filter_map(|lesson| lesson.answer_file());
        if files.any(|file| save::resolved(file.path()) == save::resolved(path)) {
            let problem = "it takes your answers to a handout after every move";
            return Err(save::not_written(path, problem, "choose another name"));
        }
        Ok(())
    }

    /// Says at the end of the session where the answers are, after a last attempt to write them.
    pub fn close_answer_files(&mut self, console: &mut Console) {
        for closing in self.all().filter_map(Lesson::close_answer_file) {
            console.output.notice(&closing);
        }
    }

    /// Keeps the work on the open lesson, ticks it if it is solved, and closes it if it has ended.
    pub fn follow(&mut self, host: &mut Host) -> Result<(), CommandError> {
        self.keep_answers(host.console)?;
        if let Some(number) = self.lesson.as_ref().and_then(Lesson::solved_number) {
            self.solved.insert(number);
        }
        let Some(lesson) = self.lesson.take_if(|lesson| lesson.ending.is_some()) else {
            return Ok(());
        };
        let (ending, ends_course) = (lesson.ending, lesson.ends_course());
        let has_answer_file = lesson.answer_file().is_some();
        self.shelf.put(lesson);
        if let Some(Ending::Next(number)) = ending {
            let opened = self.open(lessons::built_in(number)?.into(), host);
            // Ctrl-C may have ended the next lesson too.
            self.follow(host)?;
            return opened;
        }

        // After `kvsim lesson`, no banner has introduced the session's cluster. But a student might
        // take this line to be about their answers.
        if !host.session.keeps_data() && !has_answer_file {
            host.console.output.notice("This cluster is in memory, so it saves no data.");
        }
        if ends_course {
            lessons::print_ending(&self.solved.numbers(), host.console)?;
        }
        Ok(())
    }

    /// Returns the student's work on the open lesson. It can still be saved after the lesson has
    /// ended, unless there is a session on the user's own cluster to save.
    pub fn homework(&self, host: &mut Host) -> Option<SavedScript> {
        if self.lesson.is_none() && host.is_used() {
            return None;
        }
        let lesson = self.lesson.as_ref().or(self.shelf.last())?;
        if lesson.has_tasks() { Some(lesson.write_homework()) } else { None }
    }

    /// Returns the homework for `--save`. If the user has run commands on their own cluster, this
    /// closes the open lesson, so that those are saved instead.
    pub fn final_homework(&mut self, host: &mut Host) -> Option<SavedScript> {
        let of_file = self.lesson_of_file().filter(|lesson| lesson.has_tasks());
        let homework = of_file.map(|lesson| lesson.write_homework());
        if host.is_used() {
            self.lesson = None;
        }
        homework.or_else(|| self.homework(host))
    }
}
