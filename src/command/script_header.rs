//! The line `# with: --nodes 5` among a script's first comments: the cluster that the script is written for.
//!
//! A script cannot choose the data directory or the sync policy. The person who runs it does.

use std::io::{BufRead, BufReader, Read};
use std::ops::RangeInclusive;
use std::path::Path;
use std::str::FromStr;

use super::capacity_flags::CapacityFlags;
use super::files::TRUST_HINT;
use super::paths;
use super::{FileAccess, escape, latency};
use crate::api::latency::Latency;
use crate::cluster::ClusterConfig;
use crate::types::{MAX_COPIES, MAX_NODES, MAX_VNODES};

/// The cluster settings that a script may choose.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct ScriptHeader {
    /// `--nodes`
    pub nodes: Option<u16>,
    /// `--replicas`
    pub replicas: Option<u8>,
    /// `--vnodes`
    pub vnodes: Option<u16>,
    /// `--seed`
    pub seed: Option<u64>,
    /// `--latency`
    pub latency: Option<Latency>,
    /// `--capacity` and the flags that go with it.
    pub capacity: CapacityFlags,
}

/// The number of nodes of a new cluster, unless a flag or a script chooses another.
pub const DEFAULT_NODES: usize = 3;

impl ScriptHeader {
    /// Returns the configuration of the script's cluster. `seed` applies unless the header names one.
    pub fn into_config(self, seed: u64) -> ClusterConfig {
        let usual = ClusterConfig::default();
        ClusterConfig {
            nodes: self.nodes.map_or(DEFAULT_NODES, usize::from),
            seed: self.seed.unwrap_or(seed),
            replicas: self.replicas.unwrap_or(usual.replicas),
            vnodes: self.vnodes.unwrap_or(usual.vnodes),
            latency: self.latency.unwrap_or(usual.latency),
            capacity: self.capacity.node_capacity(),
            resends: self.capacity.resends(),
            ..usual
        }
    }

    /// Reads the header of the script at `path`.
    ///
    /// Returns an empty header for a pipe, which can be read only once, and for an unreadable file, which fails when it
    /// runs.
    pub fn from_file(path: &Path, access: &FileAccess) -> Result<ScriptHeader, String> {
        if !path.is_file() {
            return Ok(ScriptHeader::default());
        }
        let Ok(file) = std::fs::File::open(path) else { return Ok(ScriptHeader::default()) };

        for line in BufReader::new(file.take(MAX_HEADER)).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line);
            // Some editors begin a file with a byte order mark.
            let line = line.trim_start_matches('\u{feff}');
            if let Some(flags) = line.strip_prefix("# with:") {
                return ScriptHeader::read(flags, access);
            }
            if !line.starts_with('#') {
                break;
            }
        }
        Ok(ScriptHeader::default())
    }

    /// Parses the flags that follow `# with:`.
    pub fn read(flags: &str, access: &FileAccess) -> Result<ScriptHeader, String> {
        let mut header = ScriptHeader::default();
        let mut words = flags.split_whitespace();
        while let Some(flag) = words.next() {
            let (name, value) = match flag.split_once('=') {
                Some(name_and_value) => name_and_value,
                None => (flag, words.next().unwrap_or_default()),
            };
            let wrong = || format!("`# with:` has an invalid value: {name} {}", escape::abbreviated(value.as_bytes()));
            match name {
                "--nodes" => header.nodes = Some(number(value, 0..=MAX_NODES as u16).ok_or_else(wrong)?),
                "--replicas" => header.replicas = Some(number(value, 1..=MAX_COPIES as u8).ok_or_else(wrong)?),
                "--vnodes" => header.vnodes = Some(number(value, 1..=MAX_VNODES).ok_or_else(wrong)?),
                "--seed" => header.seed = Some(number(value, 0..=u64::MAX).ok_or_else(wrong)?),
                "--latency" => {
                    // The header is part of the script, so it may read only the files that the script's commands may.
                    if let Some(path) = paths::named_by(value) {
                        let name = escape::abbreviated(path.as_os_str().as_encoded_bytes());
                        let refusal = |rule| format!("`# with:` names {name}, but {rule} ({TRUST_HINT})");
                        access.check_read(&path).map_err(refusal)?;
                    }
                    header.latency = Some(latency::read(value).map_err(|_| wrong())?);
                }
                _ if let Some(result) = header.capacity.set(name, value) => {
                    result.map_err(|expected| format!("{} ({expected})", wrong()))?;
                }
                _ => {
                    let name = escape::abbreviated(name.as_bytes());
                    return Err(format!("`# with:` does not take {name}: only {ALLOWED}"));
                }
            }
        }
        header.capacity.validate().map_err(|problem| format!("`# with:` {problem}"))?;
        Ok(header)
    }
}

fn number<T: FromStr + PartialOrd>(text: &str, range: RangeInclusive<T>) -> Option<T> {
    text.parse().ok().filter(|number| range.contains(number))
}

const ALLOWED: &str = "--nodes, --replicas, --vnodes, --seed, --latency, and the flags of kvsim guide load";
/// The header must lie within this many bytes of the start of a script.
const MAX_HEADER: u64 = 16 << 10;

#[cfg(test)]
mod tests;
