//! `# with: --nodes 5`: the cluster that a script is written for, said among the comments at its top.
//!
//! Where data lies, and what becomes of it, is for whoever runs the script to say.

use std::io::{BufRead, BufReader, Read};
use std::ops::RangeInclusive;
use std::path::Path;
use std::str::FromStr;

use super::{escape, latency};
use crate::sim::latency::Latency;
use crate::types::{MAX_COPIES, MAX_NODES, MAX_VNODES};

/// What a script may say of its cluster.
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
}

impl ScriptHeader {
    /// Of the script in a file. What is no plain file may be read only once, and is not looked at; nor is one that cannot be
    /// read, since running it will say why.
    pub fn from_file(path: &Path) -> Result<ScriptHeader, String> {
        let is_plain = path.metadata().is_ok_and(|metadata| metadata.is_file());
        let Some(file) = std::fs::File::open(path).ok().filter(|_| is_plain) else {
            return Ok(ScriptHeader::default());
        };
        let lines = BufReader::new(file.take(MAX_HEADER)).split(b'\n').map_while(Result::ok);
        for line in lines {
            let line = String::from_utf8_lossy(&line).into_owned();
            let line = line.trim_start_matches('\u{feff}');
            match ScriptHeader::from_line(line) {
                Some(shape) => return shape,
                None if line.starts_with('#') => {}
                None => break,
            }
        }
        Ok(ScriptHeader::default())
    }

    /// What a line says of it; nothing if it is another line.
    pub fn from_line(line: &str) -> Option<Result<ScriptHeader, String>> {
        line.strip_prefix("# with:").map(ScriptHeader::read)
    }

    /// Reads the flags behind `# with:`.
    pub fn read(flags: &str) -> Result<ScriptHeader, String> {
        let mut shape = ScriptHeader::default();
        let mut words = flags.split_whitespace();
        while let Some(flag) = words.next() {
            let (name, value) = flag.split_once('=').unwrap_or_else(|| (flag, words.next().unwrap_or_default()));
            let wrong = || format!("`# with:` has an invalid value: {name} {}", escape::abbreviated(value.as_bytes()));
            match name {
                "--nodes" => shape.nodes = Some(number(value, 0..=MAX_NODES as u16).ok_or_else(wrong)?),
                "--replicas" => shape.replicas = Some(number(value, 1..=MAX_COPIES as u8).ok_or_else(wrong)?),
                "--vnodes" => shape.vnodes = Some(number(value, 1..=MAX_VNODES).ok_or_else(wrong)?),
                "--seed" => shape.seed = Some(number(value, 0..=u64::MAX).ok_or_else(wrong)?),
                "--latency" => shape.latency = Some(latency::read(value).map_err(|_| wrong())?),
                _ => {
                    return Err(format!(
                        "`# with:` does not take {}: only {ALLOWED}",
                        escape::abbreviated(name.as_bytes())
                    ));
                }
            }
        }
        Ok(shape)
    }
}

fn number<T: FromStr + PartialOrd>(text: &str, range: RangeInclusive<T>) -> Option<T> {
    text.parse().ok().filter(|number| range.contains(number))
}

const ALLOWED: &str = "--nodes, --replicas, --vnodes, --seed and --latency";
/// Bytes of a script in which the line is looked for.
const MAX_HEADER: u64 = 16 << 10;

#[cfg(test)]
mod tests;
