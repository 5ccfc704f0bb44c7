//! The script header: leading comments such as `# with: --nodes 5`, which describe the cluster to
//! run on.
//!
//! It takes every [setting](super::settings), and nothing else: only the user can choose the data
//! directory.

use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use kvsim_core::types::prose::list;

use super::settings::{self, Overrides, SETTINGS};
use super::{FileAccess, decoding, directive, escape, latency};

/// Returns the first lines of the script at `path`, which are needed before its cluster opens.
///
/// Returns nothing for a pipe, which can be read only once, and for an unreadable file, which
/// fails when it runs.
pub(crate) fn beginning(path: &Path) -> String {
    let file = path.is_file().then(|| File::open(path).ok()).flatten();
    let reader = file.map(|file| decoding::decoded(BufReader::new(file.take(MAX_HEADER))));
    let Some(Ok(reader)) = reader else { return String::new() };

    let lines = decoding::script_lines(reader).map_while(Result::ok);
    lines.map(|line| String::from_utf8_lossy(line.trim_ascii()).into_owned() + "\n").collect()
}

/// Reads the header of the script at `path`.
pub(crate) fn from_file(path: &Path, access: &FileAccess) -> Result<Overrides, String> {
    let mut flags = String::new();
    for line in beginning(path).lines().map(str::trim_ascii) {
        if let Some(more) = directive::text_after("# with:", line) {
            flags.extend([more, " "]);
        } else if !line.starts_with('#') && !line.is_empty() {
            break;
        }
    }
    read(&flags, access)
}

/// Parses the flags that follow `# with:`. The header is part of the script, so it may read only
/// the files that the script's commands may.
pub fn read(flags: &str, access: &FileAccess) -> Result<Overrides, String> {
    let mut given = Vec::new();
    let mut words = flags.split_whitespace();
    while let Some(word) = words.next() {
        let (flag, inline_value) = match word.split_once('=') {
            Some((flag, value)) => (flag, Some(value)),
            None => (word, None),
        };
        let setting =
            flag.strip_prefix("--").and_then(settings::find).ok_or_else(|| unknown_flag(flag))?;
        let Some(value) = inline_value.or_else(|| words.next()) else {
            return Err(format!("`# with:` needs a value for `{flag}`"));
        };

        given.push(latency::parse_flag(setting, value, access).map_err(|reason| {
            let value = escape::abbreviated(value.as_bytes());
            format!("`# with:` has the invalid value '{value}' for `{flag}` ({reason})")
        })?);
    }

    let header: Overrides = given.into_iter().collect();
    match header.apply(&settings::defaults()) {
        Ok(_) => Ok(header),
        Err(conflict) => Err(format!("in the `# with:` line, {}", conflict.describe("--"))),
    }
}

fn unknown_flag(flag: &str) -> String {
    let flag = escape::abbreviated(flag.as_bytes());
    let known: Vec<_> = SETTINGS.iter().map(|setting| format!("`--{}`", setting.name)).collect();
    format!("`# with:` does not take '{flag}', only {}", list(&known))
}

/// The header must lie within this many bytes of the start of a script.
const MAX_HEADER: u64 = 16 << 10;

#[cfg(test)]
mod tests;
