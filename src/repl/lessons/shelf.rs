//! The lessons that a student has left in this session. They keep their answers and moves.

use std::path::Path;

use super::{Chapter, Lesson};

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

    /// Lets go of an answer file, which an older version of its handout may still have.
    pub fn release(&mut self, path: &Path) {
        self.0.retain(|lesson| lesson.answer_file().is_none_or(|file| file.path() != path));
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
