//! Keeps the step that the page has shown last of each lesson, for the next start of kvsim.
//!
//! Each lesson has a small file, named after the hash of its text, so a changed lesson begins anew.
//! The file has the cluster's first chapter and the step. Lessons work without it, so its errors
//! are ignored. A handout has its answer file instead.

use std::fs::{self, File};
use std::io::Read;
use std::path::PathBuf;
use std::rc::Rc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{Course, Lesson};
use crate::command::{CommandError, files};
use crate::repl::console::Console;
use crate::repl::editor::state_file;
use crate::repl::lessons::chapters::{self, Chapter, ChapterStep as Step};

/// The default keeps nothing.
#[derive(Default)]
pub(crate) struct SeenSteps {
    directory: Option<PathBuf>,
}

impl SeenSteps {
    pub fn for_user() -> SeenSteps {
        SeenSteps { directory: state_file("lesson-steps") }
    }

    pub fn keep(&self, lesson: &Lesson) {
        if let (Some(path), Some(step)) = (self.file(&lesson.course.chapters), lesson.seen_step) {
            let text = format!("{} {step}\n", lesson.first_on_cluster());
            let _ = fs::create_dir_all(files::parent(&path)).and_then(|()| fs::write(path, text));
        }
    }

    /// Opens a lesson at the step that was seen last. The questions before it are revealed, and the
    /// exercises take their own solution.
    pub fn open(
        &self,
        chapters: Rc<[Chapter]>,
        records: bool,
        console: &mut Console,
    ) -> Result<Lesson, CommandError> {
        let Some((chapter, step)) = self.read(&chapters) else {
            return Lesson::open(chapters, records, console);
        };
        let mut lesson = Course { records, ..Course::new(chapters) }.open(chapter, console)?;
        while lesson.steps_shown() <= step && lesson.can_pass_step() {
            lesson.try_word("next", console)?;
        }
        lesson.seen_step = Some(step.min(lesson.steps_shown().saturating_sub(1)));
        Ok(lesson)
    }

    fn read(&self, chapters: &[Chapter]) -> Option<(usize, usize)> {
        let mut text = String::new();
        File::open(self.file(chapters)?).ok()?.take(MAX_BYTES).read_to_string(&mut text).ok()?;
        let (chapter, step) = text.trim().split_once(' ')?;
        let chapter = chapter.parse().ok().filter(|chapter| *chapter < chapters.len())?;
        Some((chapters::first_on_cluster(chapters, chapter), step.parse().ok()?))
    }

    fn file(&self, chapters: &[Chapter]) -> Option<PathBuf> {
        let Chapter { script, number, is_handout: false, .. } = &chapters[0] else { return None };
        let hash = xxh3_64_with_seed(script.as_bytes(), number.unwrap_or(0) as u64);
        Some(self.directory.as_ref()?.join(format!("{hash:016x}")))
    }
}

impl Lesson {
    /// Counts the paragraphs, questions and exercises that this cluster has had.
    fn steps_shown(&self) -> usize {
        let chapters = &self.course.chapters[self.first_on_cluster()..=self.chapter];
        let steps = chapters.iter().flat_map(|chapter| &chapter.steps);
        steps.filter(|step| step.is_shown()).count() - self.steps_ahead()
    }

    /// Returns true if `next` leads on without the student, and on the same cluster.
    fn can_pass_step(&self) -> bool {
        match self.step() {
            Some(Step::Exercise(exercise)) => !exercise.solution.is_empty(),
            Some(_) => true,
            None => self.has_next_chapter() && self.course.chapters[self.chapter + 1].continues,
        }
    }
}

const MAX_BYTES: u64 = 64;
