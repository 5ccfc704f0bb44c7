//! The script header: a leading comment such as `# with: --nodes 5`, which describes the cluster to
//! run on.
//!
//! Only the user can choose the data directory; a script cannot.

use std::error::Error;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;

use clap::error::{ContextKind, ErrorKind};
use clap::{Args, Command, FromArgMatches};
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::prose::list;
use kvsim_sim::cluster::ClusterConfig;

use super::cluster_flags::{ClusterFlags, parse_latency};
use super::files::TRUST_HINT;
use super::{FileAccess, escape, paths, settings};

/// The flags that a script can give.
#[derive(Args, Clone, PartialEq, Debug, Default)]
pub(crate) struct ScriptHeader {
    #[command(flatten)]
    pub cluster: ClusterFlags,

    #[arg(long, value_parser = settings::sync)]
    pub sync: Option<SyncPolicy>,

    #[arg(long, value_parser = settings::cache_entries)]
    pub cache_entries: Option<usize>,
}

impl ScriptHeader {
    /// Applies the given flags on top of `defaults`.
    pub(crate) fn config(&self, defaults: ClusterConfig) -> ClusterConfig {
        let sync = self.sync.unwrap_or(defaults.sync);
        let cache_entries = self.cache_entries.unwrap_or(defaults.cache_entries);
        ClusterConfig { sync, cache_entries, ..self.cluster.config(defaults) }
    }
}

/// Reads the header of the script at `path`.
///
/// Returns no flags for a pipe, which can be read only once, and for an unreadable file, which
/// fails when it runs.
pub(crate) fn from_file(path: &Path, access: &FileAccess) -> Result<ScriptHeader, String> {
    if !path.is_file() {
        return Ok(ScriptHeader::default());
    }
    let Ok(file) = std::fs::File::open(path) else { return Ok(ScriptHeader::default()) };

    // Search the comments at the start of the script.
    let reader = BufReader::new(file.take(MAX_HEADER));
    for line in reader.split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line);
        // Some editors begin a file with a byte order mark.
        let line = line.trim_start_matches('\u{feff}');
        if let Some(flags) = line.strip_prefix("# with:") {
            return read(flags, access);
        }
        if !line.starts_with('#') {
            break;
        }
    }
    Ok(ScriptHeader::default())
}

/// Parses the flags that follow `# with:`.
pub fn read(flags: &str, access: &FileAccess) -> Result<ScriptHeader, String> {
    // The header is part of the script, so it may read only the files that the script's commands
    // may.
    let access = access.clone();
    let confined_latency = move |text: &str| {
        if let Some(path) = paths::named_by(text) {
            access.check_read(&path).map_err(|rule| format!("{rule}; {TRUST_HINT}"))?;
        }
        parse_latency(text)
    };

    let command =
        Command::new("with").no_binary_name(true).disable_help_flag(true).args_override_self(true);
    let mut parser =
        ScriptHeader::augment_args(command).mut_args(|flag| match flag.get_id().as_str() {
            "latency" => flag.value_parser(confined_latency.clone()),
            // Otherwise the -1 of `--nodes -1` would be reported as an unknown flag.
            _ => flag.allow_negative_numbers(true),
        });

    let header = parser
        .try_get_matches_from_mut(flags.split_whitespace())
        .and_then(|matches| ScriptHeader::from_arg_matches(&matches))
        .map_err(|error| describe(&error, &parser))?;
    header.cluster.validate().map_err(|problem| format!("in the `# with:` line, {problem}"))?;
    Ok(header)
}

/// Formats a one-line error, since clap's message assumes a command line.
fn describe(error: &clap::Error, parser: &Command) -> String {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    // clap names a flag together with its placeholder: `--nodes <N>`.
    let argument = context(ContextKind::InvalidArg);
    let flag = escape::abbreviated(argument.split(' ').next().unwrap_or_default().as_bytes());

    if error.kind() == ErrorKind::UnknownArgument {
        let known_flags: Vec<_> = parser
            .get_arguments()
            .filter_map(|flag| Some(format!("`--{}`", flag.get_long()?)))
            .collect();
        return format!("`# with:` does not take '{flag}', only {}", list(&known_flags));
    }

    // The source is the error of the value parser, which runs only if there is a value.
    let Some(reason) = error.source() else {
        return format!("`# with:` needs a value for `{flag}`");
    };
    let reason = reason.to_string().replace("\n  tip: ", "; ");
    let value = escape::abbreviated(context(ContextKind::InvalidValue).as_bytes());
    format!("`# with:` has the invalid value '{value}' for `{flag}` ({reason})")
}

/// The header must lie within this many bytes of the start of a script.
const MAX_HEADER: u64 = 16 << 10;

#[cfg(test)]
mod tests;
