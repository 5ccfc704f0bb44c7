//! Keeps the rows of a `load` between its check and its puts.
//!
//! A pipe can be read only once, and a file may change after the check. So the parsed rows wait in
//! memory or, if they are many, in an anonymous temporary file.

use std::collections::{HashMap, HashSet};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::iter;

use kvsim_core::types::Duration;
use tempfile::SpooledTempFile;
use xxhash_rust::xxh3::xxh3_128;

use super::input::Pair;

pub struct Spool {
    file: BufWriter<SpooledTempFile>,
    /// The last line of each key. A hash stands for the key, to save memory. Collisions are
    /// negligible at 128 bits.
    last_lines: HashMap<u128, u64>,
    /// The lines whose key comes again later.
    superseded: HashSet<u64>,
}

impl Default for Spool {
    fn default() -> Spool {
        Spool {
            file: BufWriter::new(SpooledTempFile::new(MAX_BYTES_IN_MEMORY)),
            last_lines: HashMap::new(),
            superseded: HashSet::new(),
        }
    }
}

impl Spool {
    pub fn push(&mut self, Pair { line, key, value, ttl }: &Pair) -> io::Result<()> {
        self.superseded.extend(self.last_lines.insert(xxh3_128(key), *line));
        // No TTL is zero.
        let ttl = ttl.map_or(0, |ttl| ttl.as_micros());
        for number in [*line, ttl, key.len() as u64, value.len() as u64] {
            self.file.write_all(&number.to_le_bytes())?;
        }
        self.file.write_all(key)?;
        self.file.write_all(value)
    }

    /// Returns the number of different keys.
    pub fn keys(&self) -> u64 {
        self.last_lines.len() as u64
    }

    /// Returns the number of rows.
    pub fn rows(&self) -> u64 {
        self.keys() + self.superseded.len() as u64
    }

    /// Returns the last row of each key, in the order of the file.
    pub fn last_rows(&mut self) -> io::Result<impl Iterator<Item = io::Result<Pair>>> {
        self.file.rewind()?;
        let mut reader = BufReader::new(self.file.get_mut());
        let superseded = &self.superseded;
        let rows = iter::from_fn(move || read_pair(&mut reader).transpose());
        Ok(rows.filter(|row| !row.as_ref().is_ok_and(|pair| superseded.contains(&pair.line))))
    }
}

fn read_pair(reader: &mut impl BufRead) -> io::Result<Option<Pair>> {
    if reader.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut numbers = [[0; 8]; 4];
    reader.read_exact(numbers.as_flattened_mut())?;
    let [line, ttl, key_length, value_length] = numbers.map(u64::from_le_bytes);
    let key = read_bytes(reader, key_length)?;
    let value = read_bytes(reader, value_length)?;
    let ttl = (ttl > 0).then(|| Duration::from_micros(ttl));
    Ok(Some(Pair { line, key, value, ttl }))
}

fn read_bytes(reader: &mut impl Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length as usize];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// More rows move to a temporary file.
const MAX_BYTES_IN_MEMORY: usize = 16 << 20;
