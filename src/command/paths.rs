//! File names in commands and errors, including the special `-`, `~/NAME` and `file:NAME`.

use std::path::{self, Path, PathBuf};

use super::escape;
use crate::quoting::shell_word;

/// Returns true for `-`: standard input for `load` and `kvsim run`, and standard output for `dump`.
/// Other commands refuse it.
pub(crate) fn is_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Expands a leading `~/` to the home directory, if that is known.
pub(crate) fn expand_home(name: &str) -> String {
    let Some(rest) = name.strip_prefix('~') else { return name.to_owned() };

    // `~alice` is an ordinary file name.
    let means_home = rest.is_empty() || rest.starts_with(path::is_separator);
    if means_home
        && let Some(home) = std::env::home_dir()
        && home.is_absolute()
        && let Some(home) = home.to_str()
    {
        return format!("{home}{rest}");
    }
    name.to_owned()
}

/// Returns the file that a value such as `file:~/times.txt` names, if it names one.
pub(crate) fn named_by(value: &str) -> Option<PathBuf> {
    value.strip_prefix(FILE_PREFIX).map(|name| expand_home(name).into())
}

/// Returns a path as errors show it: escaped, and truncated if it is long.
pub(crate) fn file_name(path: &Path) -> String {
    escape::abbreviated(path.as_os_str().as_encoded_bytes())
}

/// Returns a path as one word of a command that a hint offers for the shell.
pub(crate) fn for_shell(path: &Path) -> String {
    // A leading hyphen would make it a flag.
    let name = path.to_string_lossy();
    shell_word(&if name.starts_with('-') { format!("./{name}") } else { name.into_owned() })
}

/// The prefix of a value that names a file: `latency file:PATH`.
pub(super) const FILE_PREFIX: &str = "file:";
