//! `save FILE` and `--save FILE`: the ending of the name decides what is written.

use std::fs::{self, File};
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use super::prompt;
use crate::command::findings::Findings;
use crate::command::{CommandError, Query, Response, escape};
use crate::page::{self, FindingsPage, PageData, svg};
use crate::sim::recording::{RecordedEvent, Recording};

/// A session in every form in which it can be saved.
pub(super) struct SessionExport {
    /// One for each chapter.
    pub(super) recordings: Vec<Recording>,
    /// The script with notes on what it lacks, or why there is none.
    pub(super) script: Result<(String, Vec<String>), &'static str>,
    pub(super) svg: String,
}

/// A file that may be written.
#[derive(Debug)]
pub(super) struct SaveTarget {
    path: PathBuf,
    format: FileFormat,
    may_replace: bool,
}

#[derive(Clone, Copy, Debug)]
enum FileFormat {
    Page,
    Script,
    Events,
    Svg,
}

impl SaveTarget {
    /// Checks the name of `--save`, before the run. Asks on a terminal if the file exists.
    pub(super) fn of_flag(path: &Path, data_dir: Option<&Path>) -> Result<SaveTarget, CommandError> {
        check_outside(path, data_dir)?;
        SaveTarget::new(path, REMOVE_IT, confirm_on_terminal)
    }

    /// Checks a name. If the file exists, `confirm` is asked a question, and `remedy` is the hint after a no.
    pub(super) fn new(
        path: &Path,
        remedy: &'static str,
        confirm: impl FnOnce(&str) -> bool,
    ) -> Result<SaveTarget, CommandError> {
        let format = match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            Some("html") => FileFormat::Page,
            Some("kvsim") => FileFormat::Script,
            Some("jsonl") => FileFormat::Events,
            Some("svg") => FileFormat::Svg,
            _ => {
                let endings =
                    "end it with .html (a page), .kvsim (the commands), .jsonl (the events) or .svg (a picture)";
                return Err(not_written(path, "the name has no known ending", endings));
            }
        };
        if let Err(error) = tempfile::tempfile_in(parent(path)) {
            return Err(not_written(
                path,
                &format!("its directory cannot be written ({})", error.kind()),
                "choose another place",
            ));
        }
        let exists = path.symlink_metadata().is_ok();
        if exists && !confirm(&format!("Overwrite {}? [y/N] ", escape::path(path))) {
            return Err(not_written(path, "the file exists", remedy));
        }
        Ok(SaveTarget { path: path.to_owned(), format, may_replace: exists })
    }

    /// Writes the file. After an error there is no new file, and an old one is as it was.
    pub(super) fn write(&self, export: SessionExport) -> Result<Response, CommandError> {
        let mut events = export.recordings.iter().flat_map(|recording| &recording.events);
        let spoils = events
            .any(|timed| matches!(&timed.event, RecordedEvent::Exercise { solution, .. } if !solution.is_empty()));
        let spoiler =
            spoils.then(|| "the page has the solutions; for homework, remove the `# solution:` lines".to_owned());
        let (text, notes) = match self.format {
            FileFormat::Page => {
                (page::html(&PageData::Saved { recordings: &export.recordings }), Vec::from_iter(spoiler))
            }
            FileFormat::Events => (page::json_lines(&export.recordings), Vec::new()),
            FileFormat::Svg => (export.svg, Vec::new()),
            FileFormat::Script => export.script.map_err(|why| not_written(&self.path, why, "save it as .html"))?,
        };
        let name = escape::word(self.path.as_os_str().as_encoded_bytes());
        let what = match self.format {
            FileFormat::Page => OPEN_IT.to_owned(),
            FileFormat::Script => format!("kvsim run {name} plays it again"),
            FileFormat::Events => "kvsim guide page describes the events".to_owned(),
            FileFormat::Svg => "it shows the last explain, where, ring or plot".to_owned(),
        };
        self.write_text(&text, what, notes)
    }

    fn write_text(&self, text: &str, what: String, notes: Vec<String>) -> Result<Response, CommandError> {
        let failed = |error: io::Error| {
            not_written(&self.path, &error.to_string(), "check the name, the permissions and the space")
        };
        self.write_whole(text.as_bytes()).map_err(failed)?;
        Ok(Response::Saved { path: escape::path(&self.path), bytes: text.len() as u64, what, notes })
    }

    fn write_whole(&self, bytes: &[u8]) -> io::Result<()> {
        let path = resolved(&self.path);
        let mut file = tempfile::Builder::new().make_in(parent(&path), |path| File::create_new(path))?;
        if let Ok(old) = path.metadata() {
            if !old.is_file() {
                return Err(io::Error::other("it is not a plain file"));
            }
            file.as_file().set_permissions(old.permissions())?;
        }
        file.as_file_mut().write_all(bytes)?;
        file.as_file().sync_all()?;
        let persisted = if self.may_replace { file.persist(&path) } else { file.persist_noclobber(&path) };
        persisted.map(drop).map_err(|error| error.error)
    }
}

/// The file that `--save` of a query names.
pub(super) struct FindingsTarget {
    file: SaveTarget,
    /// The command line, without the flags that change no figure.
    command: String,
}

impl FindingsTarget {
    /// Checks the name, if there is one. The query was typed after `prompt`. `confirm` is asked if the file exists.
    pub(super) fn new(
        query: &Query,
        prompt: &str,
        data_dir: Option<&Path>,
        confirm: impl FnOnce(&str) -> bool,
    ) -> Result<Option<FindingsTarget>, CommandError> {
        let Some(path) = query.text("--save").map(Path::new) else { return Ok(None) };
        if !matches!(path.extension().unwrap_or_default().to_ascii_lowercase().to_str(), Some("html" | "svg")) {
            let endings = "end it with .html (a page) or .svg (a picture)";
            return Err(not_written(path, "an answer cannot be saved with this ending", endings));
        }
        check_outside(path, data_dir)?;
        let mut words = vec![prompt.to_owned(), query.spec.name.to_owned()];
        words.extend(query.arguments.iter().map(|argument| escape::word(argument.as_bytes())));
        for (name, value) in query.flags.iter().filter(|(name, _)| !["--save", "--threads"].contains(name)) {
            words.push((*name).to_owned());
            words.extend(query.spec.flag(name).and_then(|flag| flag.value).map(|_| escape::word(value.as_bytes())));
        }
        Ok(Some(FindingsTarget { file: SaveTarget::new(path, REMOVE_IT, confirm)?, command: words.join(" ") }))
    }

    /// Writes the file, whole or not at all.
    pub(super) fn write(&self, findings: &Findings) -> Result<Response, CommandError> {
        let (text, what) = match self.file.format {
            FileFormat::Svg => (svg::findings(findings), "it shows the plots; a .html file also has the tables"),
            _ => (page::html(&PageData::Findings(&FindingsPage::new(&self.command, findings))), OPEN_IT),
        };
        self.file.write_text(&text, what.to_owned(), Vec::new())
    }
}

/// Asks a question outside the prompt. Without a terminal the answer is no.
pub(super) fn confirm_on_terminal(question: &str) -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal() && prompt::confirm(question)
}

/// Refuses a new file in the data directory: the next start would not open a directory with a foreign file.
pub(super) fn check_outside(path: &Path, data_dir: Option<&Path>) -> Result<(), CommandError> {
    let (Ok(parent), own) =
        (fs::canonicalize(parent(&resolved(path))), data_dir.and_then(|own| own.canonicalize().ok()))
    else {
        return Ok(());
    };
    let is_data_dir =
        |dir: &Path| Some(dir) == own.as_deref() || ["FORMAT", "LOCK"].iter().all(|name| dir.join(name).is_file());
    if parent.ancestors().any(is_data_dir) {
        return Err(not_written(path, "this is inside the data directory", "choose a place outside it"));
    }
    Ok(())
}

/// Follows symbolic links, if the file exists.
fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub(super) fn not_written(path: &Path, problem: &str, remedy: &'static str) -> CommandError {
    let path = escape::abbreviated(path.as_os_str().as_encoded_bytes());
    CommandError::File { path, problem: problem.to_owned(), changed: "no file was written".to_owned(), remedy }
}

const REMOVE_IT: &str = "choose another name, or remove it";
const OPEN_IT: &str = "open it in a browser; it needs no other file";
