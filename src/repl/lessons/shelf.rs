//! The lessons that a student has left in this session. They keep their answers and moves.

use std::path::PathBuf;

use super::{Chapter, Lesson};
use crate::session::save;

/// The lessons that were put aside, the most recent one last.
#[derive(Default)]
pub(crate) struct Shelf(Vec<Lesson>);

impl Shelf {
    pub fn put(&mut self, lesson: Lesson) {
        if self.0.len() == MAX_LESSONS {
            self.0.remove(0);
        }
        self.0.push(lesson);
    }

    /// Takes the lesson that plays these chapters.
    pub fn take(&mut self, chapters: &[Chapter]) -> Option<Lesson> {
        let index = self.0.iter().position(|lesson| lesson.plays(chapters))?;
        Some(self.0.remove(index))
    }

    /// Closes an older version of the handout of `chapter`, and returns the path of its answers.
    pub fn release(&mut self, chapter: &Chapter) -> Option<PathBuf> {
        let file_of = |chapter: &Chapter| chapter.path.as_deref().map(save::resolved);
        let is_older = |lesson: &Lesson| {
            lesson.answer_file().is_some()
                && file_of(&lesson.course.chapters[0]) == file_of(chapter)
        };
        let older = self.0.remove(self.0.iter().position(is_older)?);
        older.answer_file().map(|file| file.path().to_owned())
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = &mut Lesson> {
        self.0.iter_mut()
    }

    pub fn last(&self) -> Option<&Lesson> {
        self.0.last()
    }
}

/// Each has a cluster in memory. This is room for the whole course, and for some files.
const MAX_LESSONS: usize = 32;
