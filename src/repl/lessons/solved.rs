//! Remembers which built-in lessons are solved.
//!
//! The prompt and the page share one file, which has a lesson's number on each line. It is only
//! appended to, so that two sessions never overwrite each other. The course works without the file,
//! so its errors are ignored.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use crate::command::files;
use crate::repl::editor::state_file;

/// Far more than the numbers of all lessons take. The page reads the file twice a second.
const MAX_BYTES: u64 = 4_096;

/// The numbers of the solved lessons. The default is for scripts, and uses no file.
#[derive(Default)]
pub(crate) struct SolvedLessons {
    in_session: BTreeSet<usize>,
    file: Option<PathBuf>,
}

impl SolvedLessons {
    /// Returns the solved lessons of the user, in this and all other sessions.
    pub(crate) fn for_user() -> SolvedLessons {
        SolvedLessons { in_session: BTreeSet::new(), file: state_file("solved-lessons") }
    }

    /// Returns the numbers. Reads the file each time, because another session may have added some.
    pub(crate) fn numbers(&self) -> BTreeSet<usize> {
        let mut numbers = self.in_session.clone();
        let mut bytes = Vec::new();
        if let Some(path) = &self.file
            && File::open(path)
                .and_then(|file| file.take(MAX_BYTES).read_to_end(&mut bytes))
                .is_ok()
        {
            let text = String::from_utf8_lossy(&bytes);
            numbers.extend(text.lines().filter_map(|line| line.parse::<usize>().ok()));
        }
        numbers
    }

    pub(crate) fn insert(&mut self, number: usize) {
        if let Some(path) = &self.file
            && !self.numbers().contains(&number)
        {
            let _ = append(path, number);
        }
        self.in_session.insert(number);
    }
}

fn append(path: &Path, number: usize) -> io::Result<()> {
    fs::create_dir_all(files::parent(path))?;
    let mut file = OpenOptions::new().append(true).create(true).open(path)?;
    // The line break comes first, because a corrupt file may end in the middle of a line.
    file.write_all(format!("\n{number}").as_bytes())
}
