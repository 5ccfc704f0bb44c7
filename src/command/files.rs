//! File access for commands: the script sandbox, and helpers for reading and writing.
//!
//! Scripts and lessons are untrusted. A script may read visible files below its own directory and
//! below the working directory, and create new, visible files below the working directory. Paths
//! are checked after resolving symlinks. The user's own commands are not confined, and neither is a
//! script that the user runs with `--trust`.
//!
//! `~/` is expanded before the check, so it cannot be used to escape the sandbox.
//!
//! The check runs before the file is opened. A script cannot exploit that gap, because no command
//! creates a link.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::path::{Component, Path, PathBuf};

use kvsim_core::storage::directory::{self, FORMAT, LOCK};
use tempfile::NamedTempFile;

use super::paths::is_stream;
use super::{CommandError, ParsedCommand, decoding, escape};

/// The files that commands may use. This depends on their source: the user or a script.
#[derive(Clone, Debug, Default)]
pub enum FileAccess {
    /// Any file that the user can access.
    #[default]
    Any,
    /// The files that a script may use.
    Confined {
        /// The script's directory, with symlinks resolved. `None` for a pipe.
        script_dir: Option<PathBuf>,
    },
}

impl FileAccess {
    /// Returns the access of the script at `path`, or of one on standard input.
    pub(crate) fn for_script(path: Option<&Path>, is_trusted: bool) -> FileAccess {
        if is_trusted {
            return FileAccess::Any;
        }
        // Only a regular file has a script directory. For a symlink such as /dev/stdin, the parent
        // would be /dev.
        let script_dir = match path {
            Some(path) if path.symlink_metadata().is_ok_and(|metadata| metadata.is_file()) => {
                parent(path).canonicalize().ok()
            }
            _ => None,
        };
        FileAccess::Confined { script_dir }
    }

    /// Checks every file that a command names.
    ///
    /// # Errors
    /// E402 for the first file that the command may not use.
    pub(crate) fn check(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        for path in &parsed.files {
            let is_written = parsed.command.treatment().written_file() == Some(path);
            let Err(rule) = self.check_path(path, is_written) else { continue };

            let name = escape::abbreviated(path.as_os_str().as_encoded_bytes());
            let remedy = match rule {
                ONLY_NEW_FILES if parsed.spec.name == "save" => EXISTING_SAVE_HINT,
                ONLY_NEW_FILES => EXISTING_FILE_HINT,
                _ => TRUST_HINT,
            };
            return Err(CommandError::file(&name, rule, "the command was not run", remedy));
        }
        Ok(())
    }

    /// Returns the rule that using `path` would break.
    fn check_path(&self, path: &Path, is_written: bool) -> Result<(), &'static str> {
        if is_stream(path) {
            let is_confined = matches!(self, FileAccess::Confined { .. });
            if is_confined && !is_written {
                return Err("a script may not read standard input");
            }
            return Ok(());
        }
        if is_written { self.check_create(path) } else { self.check_read(path) }
    }

    /// Returns the rule that reading `path` would break. A missing file breaks no rule, because
    /// the command reports that error itself.
    pub(super) fn check_read(&self, path: &Path) -> Result<(), &'static str> {
        let FileAccess::Confined { script_dir } = self else { return Ok(()) };
        let mut roots = working_dir().into_iter().chain(script_dir.clone());
        let target = match resolve(path) {
            Some(target) if roots.any(|root| is_visible_below(&target, &root)) => target,
            _ => return Err(ONLY_VISIBLE_FILES),
        };

        // A FIFO or a device may never end.
        let is_special =
            target.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir());
        if is_special { Err("a script may read only regular files") } else { Ok(()) }
    }

    /// Returns the rule that writing `path` would break.
    fn check_create(&self, path: &Path) -> Result<(), &'static str> {
        let FileAccess::Confined { .. } = self else { return Ok(()) };
        let target = match (resolve(path), working_dir()) {
            (Some(target), Some(root)) if is_visible_below(&target, &root) => target,
            _ => return Err("a script may create only visible files below the working directory"),
        };

        if target.exists() {
            return Err(ONLY_NEW_FILES);
        }
        // A file with the name of the removal marker would make a node's WAL count as removed.
        if target.ancestors().any(is_data_dir) {
            return Err("a script may not write into a data directory");
        }
        Ok(())
    }
}

/// A file or a pipe that a command reads.
pub(crate) struct InputFile {
    pub reader: Box<dyn BufRead>,
    /// The size in bytes, or 0 if that is unknown.
    pub size: u64,
}

/// Opens a file, or standard input for `-`.
pub(crate) fn open_input(path: &Path) -> io::Result<InputFile> {
    if is_stream(path) {
        return Ok(InputFile { reader: Box::new(io::stdin().lock()), size: 0 });
    }
    let file = open(path)?;
    let size = file.metadata()?.len();
    Ok(InputFile { reader: Box::new(BufReader::with_capacity(READ_BYTES, file)), size })
}

/// Opens a file for reading.
pub(crate) fn open(path: &Path) -> io::Result<File> {
    // Unix would open a directory and fail at the first read. Windows would say that access is
    // denied.
    if path.is_dir() {
        return Err(io::Error::new(ErrorKind::IsADirectory, "it is a directory"));
    }
    File::open(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => io::Error::new(ErrorKind::NotFound, "the file does not exist"),
        _ => error,
    })
}

/// Returns the hint for a file that cannot be read.
pub(crate) fn read_hint(error: &io::Error) -> &'static str {
    match error.kind() {
        ErrorKind::InvalidData => "save it as UTF-8",
        ErrorKind::NotFound | ErrorKind::IsADirectory => "check the path",
        _ => "check the file and its permissions",
    }
}

/// Reads a whole file as text whose lines end in LF. Fails if it is larger than 16 MiB.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    let max_bytes = MAX_TEXT_MIB << 20;
    let mut bytes = Vec::new();
    // Read one extra byte to detect an oversized file.
    open(path)?.take(max_bytes + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > max_bytes {
        return Err(io::Error::other(format!("the file is larger than {MAX_TEXT_MIB} MiB")));
    }

    let mut text = String::new();
    for (number, line) in (1..).zip(decoding::script_lines(decoding::decoded(&bytes[..])?)) {
        let line = line.map_err(|error| decoding::on_line(number, error))?;
        text.push_str(decoding::text(&line)?);
        text.push('\n');
    }
    Ok(text)
}

/// Creates a hidden temporary file next to `path`, which is deleted on drop. The caller fsyncs and
/// renames it, so a crash never leaves a partial file at `path`.
pub(crate) fn temporary_beside(path: &Path) -> io::Result<NamedTempFile> {
    // tempfile's default permissions would be owner-only.
    tempfile::Builder::new()
        .prefix(".kvsim-")
        .suffix(".tmp")
        .make_in(parent(path), |path| File::create_new(path))
}

/// Renames a temporary `file` to `path`, unless something has that name.
pub(crate) fn persist_new(file: NamedTempFile, path: &Path) -> io::Result<()> {
    match file.persist_noclobber(path) {
        Ok(_) => Ok(()),
        Err(refusal) if refusal.error.kind() == ErrorKind::AlreadyExists => Err(refusal.error),
        // Some file systems have neither hard links nor a rename that refuses to replace. Their
        // error codes differ, and any other cause fails the second way too.
        Err(refusal) => claim_and_rename(refusal.file, path),
    }
}

/// Takes the name `path` with an empty file, so that the rename can replace only that. A crash
/// between the two steps leaves the empty file.
fn claim_and_rename(file: NamedTempFile, path: &Path) -> io::Result<()> {
    File::create_new(path)?;
    if let Err(refusal) = file.persist(path) {
        // The empty file would pass for a dump without keys. The rename's error says more than this
        // one could.
        let _ = fs::remove_file(path);
        return Err(refusal.error);
    }
    Ok(())
}

/// Fsyncs the parent directory of `path`. Otherwise a power loss could undo the rename that created
/// `path`.
pub(crate) fn sync_name(path: &Path) -> Result<(), CommandError> {
    directory::sync_name(path).map_err(|error| {
        CommandError::file(
            &escape::path(path),
            &error.to_string(),
            "a power loss may remove the file",
            "check the disk",
        )
    })
}

/// Returns the directory that contains `path`.
pub(crate) fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

/// Returns true if `dir` looks like a data directory.
pub(crate) fn is_data_dir(dir: &Path) -> bool {
    dir.join(FORMAT).is_file() && dir.join(LOCK).is_file()
}

fn working_dir() -> Option<PathBuf> {
    Path::new(".").canonicalize().ok()
}

/// Canonicalises `path`, which need not exist. Returns `None` for an overlong path, a broken
/// symlink, or `..` after a missing directory.
fn resolve(path: &Path) -> Option<PathBuf> {
    if path.as_os_str().len() > MAX_PATH_BYTES {
        return None;
    }

    // With `.` in front, a relative path has an ancestor that exists.
    let path = Path::new(".").join(path);
    let existing = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok())?;
    let missing = path.strip_prefix(existing).ok()?;

    // `canonicalize` needs an existing path. Missing components cannot be symlinks, so append them
    // as is.
    let mut target = existing.canonicalize().ok()?;
    for part in missing.components() {
        let Component::Normal(name) = part else { return None };
        target.push(name);
    }
    Some(target)
}

/// Returns true if `path` is under `root`, with no hidden component below `root`.
fn is_visible_below(path: &Path, root: &Path) -> bool {
    path.starts_with(root)
        && !path.ancestors().take_while(|ancestor| *ancestor != root).any(is_hidden)
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
        || has_hidden_flag(path)
}

/// Returns true for `AppData` and the like.
#[cfg(windows)]
fn has_hidden_flag(path: &Path) -> bool {
    use std::os::windows::fs::MetadataExt;
    const FILE_ATTRIBUTE_HIDDEN: u32 = 0x2;
    path.metadata().is_ok_and(|metadata| metadata.file_attributes() & FILE_ATTRIBUTE_HIDDEN != 0)
}

/// Returns true for `~/Library` and the like.
#[cfg(target_os = "macos")]
fn has_hidden_flag(path: &Path) -> bool {
    use std::os::macos::fs::MetadataExt;
    path.metadata().is_ok_and(|metadata| metadata.st_flags() & libc::UF_HIDDEN != 0)
}

#[cfg(not(any(windows, target_os = "macos")))]
fn has_hidden_flag(_: &Path) -> bool {
    false
}

const ONLY_VISIBLE_FILES: &str =
    "a script may read only visible files below its own directory and the working directory";
const ONLY_NEW_FILES: &str = "a script may not overwrite a file";
/// Trust alone would not help: `dump` never overwrites.
const EXISTING_FILE_HINT: &str = "remove the file, or choose another name";
const EXISTING_SAVE_HINT: &str =
    "choose another name, or start kvsim with `--trust` and use `save FILE --yes`";
/// The hint for a file that a script may not use.
pub(crate) const TRUST_HINT: &str = "if you trust the script, start kvsim with `--trust`";
/// The limit of a file that is read whole. It holds a few million latencies, or the longest lesson.
pub(crate) const MAX_TEXT_MIB: u64 = 16;
/// The size of each read from an input file. A thousand small rows share a system call.
const READ_BYTES: usize = 64 << 10;
/// The longest path that Linux takes. It bounds the work of [`resolve`].
const MAX_PATH_BYTES: usize = 4_096;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rename_without_links_replaces_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new");
        let write = |text| {
            let file = temporary_beside(&path).unwrap();
            fs::write(&file, text).unwrap();
            claim_and_rename(file, &path)
        };
        write("first").unwrap();
        assert_eq!(write("second").unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::read(&path).unwrap(), b"first");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[cfg(unix)]
    #[test]
    fn failed_rename_gives_the_name_back() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new");
        let file = temporary_beside(&path).unwrap();
        fs::remove_file(&file).unwrap();
        claim_and_rename(file, &path).unwrap_err();
        assert!(!path.exists());
    }
}
