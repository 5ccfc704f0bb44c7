//! Special file names in commands: `-`, `~/NAME` and `file:NAME`.

use std::path::{self, Path, PathBuf};

/// Returns true for `-`: standard input for `load`, and standard output for `dump`. Other commands
/// refuse it.
pub(crate) fn is_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Expands a leading `~/` to the home directory, if that is known.
pub(crate) fn expand_home(name: &str) -> String {
    let rest = name
        .strip_prefix('~')
        .filter(|rest| rest.is_empty() || rest.starts_with(path::is_separator));
    let Some(rest) = rest else { return name.to_owned() };
    let home = std::env::home_dir().filter(|home| home.is_absolute());
    home.and_then(|home| Some(home.to_str()?.to_owned() + rest)).unwrap_or_else(|| name.to_owned())
}

/// Returns the file that a value such as `file:~/times.txt` names, if it names one.
pub(crate) fn named_by(value: &str) -> Option<PathBuf> {
    value.strip_prefix(FILE_PREFIX).map(|name| expand_home(name).into())
}

/// The prefix of a value that names a file: `latency file:PATH`.
pub(super) const FILE_PREFIX: &str = "file:";
