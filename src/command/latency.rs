//! Parses a latency distribution as users type it, and reads the file that it may name.

use std::fs::File;
use std::io::{self, Read};

use super::{CommandError, UsageError, escape};
use crate::sim::latency::Latency;

/// The prefix of a file name.
pub(super) const FILE: &str = "file:";
/// The largest file of latencies, in bytes. It holds a few million of them.
const MAX_FILE: u64 = 16 << 20;

/// Parses `const:1`, `file:PATH` and so on.
///
/// # Errors
/// E401 says what was expected, and where. E402 says what is wrong with the file.
pub fn read(spec: &str) -> Result<Latency, CommandError> {
    let Some(path) = spec.strip_prefix(FILE) else {
        return Latency::parse(spec).map_err(|error| {
            let typed = escape::escaped(spec.as_bytes());
            UsageError::BadLatency { typed, at: error.at, expected: error.expected }.into()
        });
    };
    let name = escape::abbreviated(path.as_bytes());
    let failure = |problem: String, remedy| CommandError::file(&name, &problem, "no latency was set", remedy);
    let text = read_file(path).map_err(|error| failure(error.to_string(), "check the name and the permissions"))?;
    Latency::measured(&name, &text).map_err(|error| {
        let problem = format!("line {} is wrong, expected {}", error.at, error.expected);
        failure(problem, "write one number of milliseconds a line, and # before a heading")
    })
}

fn read_file(path: &str) -> io::Result<String> {
    let text = io::read_to_string(File::open(path)?.take(MAX_FILE + 1))?;
    if text.len() as u64 > MAX_FILE { Err(io::Error::other("is larger than 16 MiB")) } else { Ok(text) }
}
