//! Runs a [`Script`] in a session, line by line: the session's own input, or the file of `source`.

use std::path::Path;
use std::{io, mem};

use super::{Flow, LineContext, LineOrigin, Session};
use crate::command::cluster_flags::ClusterFlags;
use crate::command::script_header;
use crate::command::{CommandError, FileAccess};
use crate::repl::lines::{Script, ScriptLine, unreadable};
use crate::repl::simulated::TYPED_BY_LESSON;
use crate::repl::{lessons, save};

impl Session {
    /// Runs `source FILE`. An `exit` in the file ends only the file.
    pub(super) fn source(&mut self, path: &Path, context: LineContext) -> Result<Flow, CommandError> {
        let script = Script::open(path, self.trusts_scripts)?;
        // The resolved path reveals a cycle through another name of the same file.
        let path = save::resolved(path);
        let name = &script.name;
        if self.sourcing.contains(&path) || self.sourcing.len() >= MAX_SOURCE_DEPTH {
            let problem =
                format!("scripts source each other in a cycle, or are nested more than {MAX_SOURCE_DEPTH} deep");
            return Err(CommandError::file(name, &problem, "it was not run", "remove this source command"));
        }
        if script_header::from_file(&path, &script.access).is_ok_and(|header| header != ClusterFlags::default()) {
            self.output.note(&format!("source runs on this cluster; kvsim run {name} applies the `# with:` line"));
        }

        self.sourcing.push(path);
        let flow = self.run_script(script, context);
        self.sourcing.pop();
        flow.map(|flow| if flow == Flow::Exit { Flow::Continue } else { flow })
    }

    /// Runs every line of a script; with `bail`, up to the first error.
    pub fn run_script(&mut self, script: Script, context: LineContext) -> Result<Flow, CommandError> {
        let flow = self.run_lines(script, context);
        self.poll_sync_timer(context)?;
        self.output.flush()?;
        flow
    }

    fn run_lines(&mut self, script: Script, context: LineContext) -> Result<Flow, CommandError> {
        let mut comments = String::new();
        let mut chapters: u64 = 0;
        let mut number = 0;
        for input in script.input {
            let ScriptLine { bytes: line, has_next } = match input {
                Ok(line) => line,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(self.stop_at(Some(number + 1))),
                Err(error) => return Err(unreadable(&script.name, &error, number)),
            };
            number += 1;
            let context = LineContext { number: Some(number), access: Some(&script.access), has_next, ..context };
            if !has_next {
                self.output.flush()?;
            }

            let mut text = line.as_slice();
            if number == 1 {
                text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
            }

            // Comments are collected up to the next command, since a paragraph or a question takes several lines.
            let is_comment = text.trim_ascii_start().first().is_none_or(|first| *first == b'#');
            if is_comment && comments.len() + text.len() < MAX_COMMENT_BYTES {
                comments.extend([&String::from_utf8_lossy(text), "\n"]);
            } else if !comments.is_empty() {
                self.record_comments(&mem::take(&mut comments), &script.access);
            }

            // The lesson that marks an answer types these lines itself. They would run twice.
            if context.origin == LineOrigin::Answer && text.trim_ascii_end().ends_with(TYPED_BY_LESSON.as_bytes()) {
                continue;
            }
            if text.starts_with(b"# chapter:") {
                chapters += 1;
                if chapters == 2 {
                    self.output.note("a script runs all chapters on one cluster; kvsim run --demo gives each its own");
                }
            }

            let flow = self.run(text, context)?;
            if flow != Flow::Continue || (context.bail && self.failures > 0) {
                return Ok(flow);
            }
        }

        self.record_comments(&comments, &script.access);
        Ok(Flow::Continue)
    }

    /// Adds the title, paragraphs and questions among the comments to the recording. A mistake in them is no error here.
    fn record_comments(&mut self, comments: &str, access: &FileAccess) {
        let Some(simulated) = self.subject.simulated() else { return };
        for chapter in lessons::read(comments, "", access).unwrap_or_default() {
            for step in &chapter.steps {
                simulated.record_step(step);
            }
            if simulated.title.is_empty() {
                simulated.title = chapter.title;
            }
        }
    }
}

const MAX_SOURCE_DEPTH: usize = 16;
/// The limit of the comments between two commands that are recorded.
const MAX_COMMENT_BYTES: usize = 16 << 10;
/// Some editors put these bytes at the beginning of a file.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";
