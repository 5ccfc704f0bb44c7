//! Parses a latency distribution as users type it, and reads the file that it may name.

use std::path::Path;
use std::{fmt, io};

use kvsim_sim::api::latency::Latency;

use super::files::TRUST_HINT;
use super::paths::FILE_PREFIX;
use super::settings::{Override, Setting};
use super::{CommandError, FileAccess, UsageError, escape, files, paths};

/// Parses `const:1`, `file:PATH` and so on.
///
/// # Errors
/// E401 says what was expected, and where. E402 says what is wrong with the file.
pub fn read(spec: &str) -> Result<Latency, CommandError> {
    read_with(spec, files::read_text)
}

/// Parses the value of a setting's flag. Unlike [`Setting::parse`], this reads the file of
/// `--latency file:PATH`, if `access` allows that.
pub(crate) fn parse_flag(
    setting: &'static Setting,
    text: &str,
    access: &FileAccess,
) -> Result<Override, FlagError> {
    let ("latency", Some(path)) = (setting.name, paths::named_by(text)) else {
        return Ok(setting.parse(text)?);
    };
    access.check_read(&path).map_err(|rule| FlagError {
        problem: rule.to_string(),
        remedy: Some(TRUST_HINT.to_owned()),
    })?;
    match read(text) {
        Ok(latency) => Ok(Override::new(setting, move |config| config.latency = latency.clone())),
        // This text becomes part of a usage error, which has its own code and repeats the path.
        Err(CommandError::File { problem, remedy, .. }) => {
            Err(FlagError { problem, remedy: Some(remedy.to_string()) })
        }
        Err(error) => Err(error.to_string().into()),
    }
}

/// What is wrong with the value of a flag. It displays as one line.
pub(crate) struct FlagError {
    pub problem: String,
    pub remedy: Option<String>,
}

impl From<String> for FlagError {
    fn from(problem: String) -> FlagError {
        FlagError { problem, remedy: None }
    }
}

impl fmt::Display for FlagError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.remedy {
            Some(remedy) => write!(f, "{}; {remedy}", self.problem),
            None => f.write_str(&self.problem),
        }
    }
}

/// Like [`read`], but gets the text of a file from `read_text`.
pub(super) fn read_with(
    spec: &str,
    read_text: impl FnOnce(&Path) -> io::Result<String>,
) -> Result<Latency, CommandError> {
    let Some(path) = paths::named_by(spec) else {
        return Latency::parse(spec).map_err(|error| {
            let typed = escape::escaped(spec.as_bytes());
            UsageError::BadLatency { typed, at: error.at, expected: error.expected }.into()
        });
    };

    // The name stays as it was typed, because a saved script repeats it.
    let name = escape::abbreviated(spec.strip_prefix(FILE_PREFIX).unwrap_or(spec).as_bytes());
    let file_error =
        |problem: String, remedy| CommandError::file(&name, &problem, "no latency was set", remedy);

    if paths::is_stream(&path) {
        let problem = "latencies cannot be read from standard input".to_owned();
        return Err(file_error(problem, "give a file instead of `-`"));
    }

    let text = read_text(&path)
        .map_err(|error| file_error(error.to_string(), files::read_hint(&error)))?;
    Latency::measured(&name, &text).map_err(|error| {
        let problem = format!("line {} is invalid (expected {})", error.at, error.expected);
        file_error(
            problem,
            "write one latency in milliseconds per line, and start comments with `#`",
        )
    })
}
