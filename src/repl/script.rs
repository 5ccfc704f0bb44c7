//! Runs scripts: a file, a pipe, the text of `-c`, or the file of `source`.
//!
//! Each line runs under a [`LineDriver`], which adds the line number to errors and restricts the
//! file access of an untrusted script. It passes the results on to an *outer* [`Driver`]: a
//! [`Batch`] for the top-level script, and for `source` the driver that ran that command.

use std::path::Path;
use std::{io, mem};

use kvsim_sim::history::Verdict;

use super::driver::Driver;
use super::editor::LineEditor;
use super::lessons::Staging;
use super::lines::{Script, unreadable};
use super::{Flow, Printer, Repl, SessionStatus, lessons};
use crate::command::grammar::JournalCommand;
use crate::command::{
    Command, CommandError, CommandResult, FileAccess, ParsedCommand, Response, UsageError, files,
};
use crate::command::{directive, paths, script_header};
use crate::session::input::parse_line;
use crate::session::save;

/// The driver of the top-level script. It counts the failures that determine the exit code.
#[derive(Default)]
pub struct Batch {
    /// True to stop at the first failure.
    pub bail: bool,
    failures: u64,
    /// How many of the failures are history checks that could neither prove nor refute
    /// linearizability.
    undecided: u64,
    /// The verdict of the latest history check, cleared by any later command except `save`.
    pub last_verdict: Option<Verdict>,
}

impl Batch {
    pub fn new(bail: bool) -> Batch {
        Batch { bail, ..Batch::default() }
    }

    /// Lets the clients finish, or stops them if they have no end. Returns the exit status for the
    /// script's `result`.
    pub fn finish(
        mut self,
        repl: &mut Repl,
        result: Result<Flow, CommandError>,
    ) -> Result<SessionStatus, CommandError> {
        match result {
            // A broken pipe is not an error, but warn that later writes did not run.
            Err(CommandError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
                if repl.session.keeps_data() {
                    repl.console.output.notice(
                        "Stopped because standard output was closed. No further command has run.",
                    );
                }
            }
            Err(error) => return Err(error),
            Ok(Flow::Interrupted) => return Ok(SessionStatus::Interrupted),
            Ok(_) => {
                repl.console.finish_clients(&mut *repl.session, &mut self);
                if repl.console.interrupt.is_set() {
                    return Ok(SessionStatus::Interrupted);
                }
                repl.console.stop_clients(&mut *repl.session, &mut self);
            }
        }

        Ok(match self.failures {
            0 => SessionStatus::Done,
            failures if failures == self.undecided => SessionStatus::Undecided,
            _ => SessionStatus::Failed,
        })
    }
}

impl Driver for Batch {
    fn judge(&mut self, result: &CommandResult) {
        let has_succeeded = result.as_ref().is_ok_and(Response::ok);
        if !has_succeeded {
            self.failures += 1;
        }

        match result {
            Ok(Response::Judged { verdict, .. }) => {
                if verdict.is_linearizable().is_none() {
                    self.undecided += 1;
                }
                self.last_verdict = Some((**verdict).clone());
            }
            Ok(Response::Saved { .. }) => {}
            _ => self.last_verdict = None,
        }
    }

    fn bails(&self) -> bool {
        self.bail && self.failures > 0
    }
}

/// Runs `source FILE` for the driver `outer`. An `exit` in the file ends only the file.
pub fn source(repl: &mut Repl, path: &Path, outer: &mut dyn Driver) -> Result<Flow, CommandError> {
    let script = Script::open(path, repl.trusts_scripts)?;
    let for_shell = paths::for_shell(path);
    // Canonicalise the path to detect cycles through aliases.
    let path = save::resolved(path);
    let name = &script.name;
    if repl.sourcing.contains(&path) || repl.sourcing.len() >= MAX_SOURCE_DEPTH {
        let problem = format!(
            "scripts source each other in a cycle, or are nested more than {MAX_SOURCE_DEPTH} deep"
        );
        return Err(CommandError::file(
            name,
            &problem,
            "it was not run",
            "remove this `source` command",
        ));
    }

    if let Ok(header) = script_header::from_file(&path, &script.access)
        && !header.is_empty()
    {
        repl.console.output.note(&format!(
            "`source` runs on this cluster; use `kvsim run {for_shell}` to apply the `# with:` line"
        ));
    }

    repl.sourcing.push(path);
    let was_unsolicited = mem::replace(&mut repl.console.output.is_unsolicited, true);
    let flow = run(repl, script, outer);
    repl.console.output.is_unsolicited = was_unsolicited;
    repl.sourcing.pop();
    match flow {
        Ok(Flow::Exit) => Ok(Flow::Continue),
        other => other,
    }
}

/// Runs the lines of a script. `outer` handles confirmations and evaluates the results.
pub fn run(repl: &mut Repl, script: Script, outer: &mut dyn Driver) -> Result<Flow, CommandError> {
    let flow = run_lines(repl, script, outer);
    repl.console.output.flush()?;
    flow
}

fn run_lines(
    repl: &mut Repl,
    script: Script,
    outer: &mut dyn Driver,
) -> Result<Flow, CommandError> {
    let Script { name, access, input, is_file, .. } = script;
    // The cluster has opened by now, so only the header of a file can have been applied to it.
    let mut is_header = is_file;
    let has_data_dir =
        repl.session.simulation().is_some_and(|simulation| simulation.data_dir().is_some());
    // Only a trusted script may delete a data directory.
    let may_reset = !has_data_dir || matches!(access, FileAccess::Any);
    let mut comments = Comments::default();
    let mut chapters: u64 = 0;

    for (number, line) in (1..).zip(input) {
        let line = match line {
            Ok(line) => line,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {
                return Ok(repl.console.stop_at(Some(number)));
            }
            Err(error) => return Err(unreadable(&name, &error, number - 1)),
        };
        let text = line.bytes.as_slice();

        // Comments become narration in the recording. They are collected up to the next command,
        // because a paragraph or a question takes several lines.
        let is_comment_or_blank = matches!(text.trim_ascii_start(), [] | [b'#', ..]);
        if is_comment_or_blank && comments.text.len() + text.len() < MAX_COMMENT_BYTES {
            comments.push(number, text);
        } else {
            comments.narrate(repl, &access);
        }

        let is_directive = |mark| {
            is_comment_or_blank && directive::count(mark, &String::from_utf8_lossy(text)) > 0
        };
        is_header &= is_comment_or_blank;
        if !is_header && chapters < 2 && is_directive("# with:") {
            repl.console.output.note(&format!(
                "line {number} is ignored, because `# with:` applies only at the top of a file for \
                 `kvsim run FILE`"
            ));
        }
        if is_directive("# chapter:") {
            chapters += 1;
            if chapters == 2 {
                repl.console.output.note(
                    "a script runs all chapters on one cluster; `kvsim run --demo` gives each its \
                     own",
                );
            }
        }

        let mut driver = LineDriver { outer, access: &access, may_reset, number };
        let flow = repl.run_statements(parse_line(text), &mut driver)?;
        if flow != Flow::Continue || outer.bails() {
            return Ok(flow);
        }
        // The next read may block, so nothing may stay in the buffer.
        if !line.has_next {
            repl.console.output.flush()?;
        }
    }
    comments.narrate(repl, &access);
    Ok(Flow::Continue)
}

/// The comments of a script since its last command.
#[derive(Default)]
struct Comments {
    text: String,
    first_line: u64,
    staging: Staging,
}

impl Comments {
    fn push(&mut self, number: u64, line: &[u8]) {
        if self.text.is_empty() {
            self.first_line = number;
        }
        self.text.push_str(&String::from_utf8_lossy(line));
        self.text.push('\n');
    }

    /// Parses the comments as a lesson, and moves its title, paragraphs and questions to the
    /// session's recording.
    fn narrate(&mut self, repl: &mut Repl, access: &FileAccess) {
        if self.text.is_empty() {
            return;
        }
        let text = mem::take(&mut self.text);
        let Some(simulation) = repl.current().simulation() else { return };

        let has_directive = |mark| directive::count(mark, &text) > 0;
        match lessons::read_part(&text, self.first_line, "", access, &mut self.staging) {
            Ok(chapters) => {
                for chapter in chapters {
                    for event in chapter.steps.iter().filter_map(|step| step.event()) {
                        simulation.narrate(event);
                    }
                    if simulation.title.is_empty() {
                        simulation.title = chapter.title;
                    }
                }
            }
            Err(problem) if has_directive("# scene:") || has_directive("# headline:") => {
                repl.console.output.note(&problem);
            }
            // An ordinary comment may resemble another mark, such as `# hint:`, by chance.
            Err(_) => {}
        }
    }
}

/// The driver of one line.
struct LineDriver<'a> {
    outer: &'a mut dyn Driver,
    access: &'a FileAccess,
    may_reset: bool,
    /// The line number.
    number: u64,
}

impl Driver for LineDriver<'_> {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        if matches!(parsed.command, Command::Journal(JournalCommand::Reset { .. }))
            && !self.may_reset
        {
            let instead = files::TRUST_HINT.to_owned();
            return Err(UsageError::NotHere {
                command: "reset",
                place: "a script on a data directory",
                instead,
            }
            .into());
        }
        self.allow_in_script(parsed)?;
        self.access.check(parsed)
    }

    fn allow_in_script(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        self.outer.allow_in_script(parsed)
    }

    fn editor(&mut self) -> Option<&mut LineEditor> {
        self.outer.editor()
    }

    fn show_unrelated(
        &mut self,
        output: &mut Printer,
        name: Option<&str>,
        result: &CommandResult,
    ) -> io::Result<()> {
        self.outer.show_unrelated(output, name, result)
    }

    fn judge(&mut self, result: &CommandResult) {
        self.outer.judge(result);
    }

    fn bails(&self) -> bool {
        self.outer.bails()
    }

    fn line(&self) -> Option<u64> {
        Some(self.number)
    }

    fn may_buffer(&self) -> bool {
        true
    }
}

const MAX_SOURCE_DEPTH: usize = 16;
/// The maximum comment size recorded between two commands.
const MAX_COMMENT_BYTES: usize = 16 << 10;
