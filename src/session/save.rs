//! `save FILE` and `--save FILE`. The file extension selects the format.
//!
//! A [`SaveTarget`] is created first, so that a bad path fails before any work is done. One of its
//! `write` methods then saves a session, its script, its history (the operations that clients
//! saw), or findings (a command's result, such as that of a sweep).

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use kvsim_sim::Cluster;
use kvsim_sim::api::recording::{RecordedEvent, Recording};
use kvsim_sim::history::{self, HistoryFormat, RecordedHistory};

use super::verdict;
use crate::command::files::{is_data_dir, parent, persist_new, sync_name, temporary_beside};
use crate::command::findings::Findings;
use crate::command::numbers::grouped;
use crate::command::paths::{file_name, for_shell};
use crate::command::{CommandError, Response, escape};
use crate::page::{self, FindingsPage, PageData, svg};

/// A session in every form in which it can be saved.
pub struct SessionExport {
    /// One recording, or for a script with chapters one per chapter.
    pub recordings: Vec<Recording>,
    /// The script, or the reason why there is none.
    pub script: Result<SavedScript, &'static str>,
    /// The picture for a .svg file.
    pub drawing: Drawing,
}

/// A picture, and what it shows.
#[derive(Clone)]
pub struct Drawing {
    /// Completes the sentence "It shows ..".
    pub subject: &'static str,
    pub svg: String,
}

impl Drawing {
    /// Draws the ring as it is now, perhaps with the position of a key.
    pub fn of_ring(cluster: &Cluster, key: Option<&[u8]>) -> Drawing {
        let subject = match key {
            Some(_) => "the ring, and the key of the last `where` or `ring`",
            None => "the ring",
        };
        Drawing { subject, svg: svg::ring(cluster, key) }
    }
}

/// The commands of a session.
pub struct SavedScript {
    pub text: String,
    /// The reasons why the script alone cannot reproduce the session.
    pub caveats: Vec<String>,
}

/// A file that has been checked and may be written.
pub struct SaveTarget {
    path: PathBuf,
    format: FileFormat,
    /// True if the file existed, and the user has agreed to overwrite it.
    may_replace: bool,
}

/// The format that a file's extension selects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileFormat {
    Page,
    Script,
    Picture,
    Edn,
    JsonLines,
}

impl SaveTarget {
    /// Validates a path. If the file exists, asks `confirm`, and fails with the hint `remedy` if
    /// the user declines.
    pub fn new(
        path: &Path,
        remedy: &'static str,
        confirm: impl FnOnce(&str) -> bool,
    ) -> Result<Self, CommandError> {
        let Some(format) = FileFormat::from_path(path) else {
            let endings = "use the extension .html (a page), .kvsim (the commands), .svg (a \
                           picture), or .edn or .jsonl (the history)";
            return Err(not_written(path, "unknown file extension", endings));
        };

        // Check writability up front, before doing the work.
        if let Err(error) = tempfile::tempfile_in(parent(path)) {
            let problem = format!("its directory cannot be written ({})", error.kind());
            return Err(not_written(path, &problem, "choose another directory"));
        }

        // Unlike `exists`, this also sees a symbolic link whose target is missing.
        let exists = path.symlink_metadata().is_ok();
        if exists && !confirm(&format!("Overwrite {}? [y/N] ", escape::path(path))) {
            return Err(not_written(path, "the file exists", remedy));
        }
        Ok(SaveTarget { path: path.to_owned(), format, may_replace: exists })
    }

    /// Checks the program's `--save`, before the run. Asks `confirm` if the file exists.
    pub fn from_flag(
        path: &Path,
        data_dir: Option<&Path>,
        confirm: fn(&str) -> bool,
    ) -> Result<SaveTarget, CommandError> {
        check_outside(path, data_dir)?;
        SaveTarget::new(path, REMOVE_IT, confirm)
    }

    /// Refuses the formats that only a simulated session has.
    pub fn check_for_engine(&self) -> Result<(), CommandError> {
        if self.is_history() || self.format == FileFormat::Page {
            return Ok(());
        }
        let endings = "use the extension .edn or .jsonl (the history), or .html (its verdict)";
        Err(not_written(
            &self.path,
            "a session on a real engine cannot be saved in this format",
            endings,
        ))
    }

    /// Returns true if the extension selects a format of the history.
    pub fn is_history(&self) -> bool {
        matches!(self.format, FileFormat::Edn | FileFormat::JsonLines)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn is_picture(&self) -> bool {
        self.format == FileFormat::Picture
    }

    pub fn is_script(&self) -> bool {
        self.format == FileFormat::Script
    }

    pub fn write_script(&self, script: SavedScript) -> Result<Response, CommandError> {
        let hint = format!("Run `kvsim run {}` to replay it.", for_shell(&self.path));
        self.write_text(&script.text, &hint, script.caveats)
    }

    /// Saves a student's answers to a lesson.
    pub fn write_homework(&self, homework: SavedScript) -> Result<Response, CommandError> {
        let hint = "It has your answers and moves, which `kvsim lesson --answer` can grade.";
        self.write_text(&homework.text, hint, homework.caveats)
    }

    /// Saves the history that was recorded on the store named `store`. An HTML target gets the
    /// verdict instead: the result of checking that history.
    pub fn write_history(
        &self,
        mut recorded: RecordedHistory,
        store: &str,
    ) -> Result<Response, CommandError> {
        self.check_for_engine()?;
        let replaced = recorded.replace_older_data();
        let recorded = &recorded;
        let mut notes = verdict::caveats(recorded);
        if replaced > 0 {
            notes.push(format!(
                "stand-ins replace the keys and values that this session did not write ({})",
                grouped(replaced as u64)
            ));
        }
        if recorded.operations.is_empty() {
            let mut problem = "the history is empty".to_owned();
            for note in &notes {
                problem.push_str("; ");
                problem.push_str(note);
            }
            let remedy = "`put` and `get` some new keys, or run `clients`";
            return Err(not_written(&self.path, &problem, remedy));
        }

        let format = match self.format {
            FileFormat::Page => {
                let command = format!("kvsim> check  # on {store}");
                let page = FindingsPage::from_verdict(&command, recorded, &notes);
                return self.write_text(&page::html(&PageData::Findings(&page)), OPEN_IT, vec![]);
            }
            FileFormat::Edn => HistoryFormat::Edn,
            _ => HistoryFormat::JsonLines,
        };
        let hint = "It has the history of what the clients saw, in Jepsen's format.";
        self.write_text(&history::write(recorded, format), hint, notes)
    }

    /// Like [`SaveTarget::from_flag`], for the result of a sweep.
    pub fn for_findings(
        path: &Path,
        confirm: fn(&str) -> bool,
    ) -> Result<SaveTarget, CommandError> {
        if !matches!(FileFormat::from_path(path), Some(FileFormat::Page | FileFormat::Picture)) {
            let endings = "use the extension .html or .svg, or print a table with `--format csv`";
            return Err(not_written(path, "a result cannot be saved in this format", endings));
        }
        SaveTarget::from_flag(path, None, confirm)
    }

    /// Saves a session atomically. If only the final directory fsync fails, the new file remains.
    pub fn write(&self, export: SessionExport) -> Result<Response, CommandError> {
        let SessionExport { recordings, script, drawing } = export;
        match self.format {
            FileFormat::Edn | FileFormat::JsonLines => {
                Err(not_written(&self.path, "this run has no history", "save it as .html"))
            }
            FileFormat::Picture => {
                self.write_text(&drawing.svg, &format!("It shows {}.", drawing.subject), vec![])
            }
            FileFormat::Script => {
                let script =
                    script.map_err(|why| not_written(&self.path, why, "save it as .html"))?;
                self.write_script(script)
            }
            FileFormat::Page => {
                let mut notes = Vec::new();
                if recordings.iter().any(has_answers) {
                    notes.push(
                        "the page has the answers; `kvsim guide lessons` shows how to make a \
                         handout"
                            .to_owned(),
                    );
                }
                let html = page::html(&PageData::saved(&recordings));
                self.write_text(&html, OPEN_IT, notes)
            }
        }
    }

    /// Saves the result of `command`, as [`SaveTarget::write`] saves a session.
    pub fn write_findings(
        &self,
        command: &str,
        findings: &Findings,
    ) -> Result<Response, CommandError> {
        let (text, hint) = match self.format {
            FileFormat::Picture if findings.plots.is_empty() => {
                let remedy = "see `kvsim help measures` for what each measure needs";
                return Err(not_written(&self.path, "nothing was measured", remedy));
            }
            FileFormat::Picture => (
                svg::findings(command, findings),
                "It shows the plot. A .html file also has the table.",
            ),
            _ => (page::html(&PageData::Findings(&FindingsPage::new(command, findings))), OPEN_IT),
        };
        self.write_text(&text, hint, vec![])
    }

    /// Writes the file durably. The response shows `hint` and `notes` to the user.
    fn write_text(
        &self,
        text: &str,
        hint: &str,
        notes: Vec<String>,
    ) -> Result<Response, CommandError> {
        let remedy = "check the name, the permissions and the free space";
        write_atomically(&self.path, text.as_bytes(), self.may_replace)
            .map_err(|error| not_written(&self.path, &error.to_string(), remedy))?;
        sync_name(&resolved(&self.path))?;
        Ok(Response::Saved {
            path: escape::path(&self.path),
            bytes: text.len() as u64,
            what: hint.to_owned(),
            notes,
        })
    }
}

/// Writes a file so that a crash leaves either the old or the new one.
pub fn write_atomically(path: &Path, bytes: &[u8], may_replace: bool) -> io::Result<()> {
    // The rename would replace a symbolic link itself, and not the file that it points to.
    let path = resolved(path);
    let mut file = temporary_beside(&path)?;
    // Keep the permissions of a file that is replaced.
    match path.metadata() {
        Ok(old) if old.is_file() => file.as_file().set_permissions(old.permissions())?,
        Ok(_) => return Err(io::Error::other("it is not a regular file")),
        Err(_) => {}
    }

    file.as_file_mut().write_all(bytes)?;
    // Sync before the rename, or a power loss could leave an incomplete file in place of the
    // old one.
    file.as_file().sync_all()?;
    if may_replace {
        file.persist(&path)?;
        return Ok(());
    }
    // The user has not agreed to overwrite a file that has appeared since the check.
    persist_new(file, &path)
}

impl FileFormat {
    /// Returns `None` if the extension is missing or unknown.
    fn from_path(path: &Path) -> Option<FileFormat> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "html" => Some(FileFormat::Page),
            "kvsim" => Some(FileFormat::Script),
            "svg" => Some(FileFormat::Picture),
            "edn" => Some(FileFormat::Edn),
            "jsonl" => Some(FileFormat::JsonLines),
            _ => None,
        }
    }
}

fn has_answers(recording: &Recording) -> bool {
    recording.events.iter().any(|timed| match &timed.event {
        RecordedEvent::Exercise { solution, .. } => !solution.is_empty(),
        RecordedEvent::Question(question) => question.correct.is_some(),
        _ => false,
    })
}

/// Returns true if the extension of `path` selects a script.
pub fn is_script(path: &Path) -> bool {
    FileFormat::from_path(path) == Some(FileFormat::Script)
}

/// Rejects a new file inside a data directory, because kvsim refuses to open a directory with
/// unknown files.
pub fn check_outside(path: &Path, data_dir: Option<&Path>) -> Result<(), CommandError> {
    // If the directory cannot be resolved, the attempt to write there reports the problem.
    let Ok(directory) = parent(&resolved(path)).canonicalize() else { return Ok(()) };
    let session_dir = data_dir.and_then(|data_dir| data_dir.canonicalize().ok());

    for ancestor in directory.ancestors() {
        if Some(ancestor) == session_dir.as_deref() || is_data_dir(ancestor) {
            let problem = "this is inside the data directory";
            return Err(not_written(path, problem, "choose a path outside it"));
        }
    }
    Ok(())
}

/// Prepends `prefix` to the file name.
pub fn add_prefix(path: &mut PathBuf, prefix: &str) {
    if !prefix.is_empty()
        && let Some(name) = path.file_name()
    {
        let mut prefixed = OsString::from(prefix);
        prefixed.push(name);
        path.set_file_name(prefixed);
    }
}

/// Follows symbolic links, if the file exists.
pub fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

pub fn not_written(path: &Path, problem: &str, remedy: &'static str) -> CommandError {
    CommandError::file(&file_name(path), problem, "no file was written", remedy)
}

const REMOVE_IT: &str = "choose another name, or remove it";
const OPEN_IT: &str = "Open it in a browser. It needs no other file.";
