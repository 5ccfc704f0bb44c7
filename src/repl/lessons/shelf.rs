//! The lessons that a student has left in this session. They keep their answers and moves.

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

    /// Takes the lesson that plays these chapters. A file that has changed is another lesson.
    pub fn take(&mut self, chapters: &[Chapter]) -> Option<Lesson> {
        let wanted = &chapters[0];
        let index = self.0.iter().position(|lesson| {
            let first = &lesson.course.chapters[0];
            first.number == wanted.number && first.script == wanted.script
        })?;
        Some(self.0.remove(index))
    }

    pub fn last(&self) -> Option<&Lesson> {
        self.0.last()
    }
}

/// Each has a cluster in memory. This is room for the whole course, and for some files.
const MAX_LESSONS: usize = 32;
