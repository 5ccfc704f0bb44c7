//! Keeps the parsed rows of a `load` in a [`Spool`].
//!
//! A pipe can be read only once, and a file may change. So whatever needs the rows reads them from
//! here. A row is a record of little-endian numbers and two strings of bytes:
//!
//! ```text
//! line: u64 | TTL in microseconds, or 0: u64 | key length: u16 | value length: u32 | key | value
//! ```

use std::io::{self, BufReader, BufWriter, Read, Write};

use kvsim_core::types::Duration;

use super::input::{FileProblem, Pair, ParsedPair};
use crate::command::spool::{Spool, SpoolReader};

/// Appends rows to a spool, which nothing else may write to meanwhile.
pub struct RowWriter {
    spool: BufWriter<Spool>,
    start: u64,
    count: u64,
}

/// The rows of one file, in its order. Clones share them.
#[derive(Clone)]
pub struct SpooledRows {
    records: SpoolReader,
    count: u64,
}

impl RowWriter {
    pub fn new(spool: &Spool) -> RowWriter {
        let start = spool.size();
        RowWriter { spool: BufWriter::with_capacity(BUFFER_BYTES, spool.clone()), start, count: 0 }
    }

    /// Appends a row whose key and value are within the limits of the store.
    pub fn push(&mut self, Pair { line, key, value, ttl }: &ParsedPair) -> io::Result<()> {
        // No TTL is zero.
        let ttl = ttl.map_or(0, |ttl| ttl.as_micros());
        let key_length = u16::try_from(key.len()).expect("the key has been checked");
        let value_length = u32::try_from(value.len()).expect("the value has been checked");

        self.spool.write_all(&line.to_le_bytes())?;
        self.spool.write_all(&ttl.to_le_bytes())?;
        self.spool.write_all(&key_length.to_le_bytes())?;
        self.spool.write_all(&value_length.to_le_bytes())?;
        self.spool.write_all(key)?;
        self.spool.write_all(value)?;
        self.count += 1;
        Ok(())
    }

    pub fn finish(mut self) -> io::Result<SpooledRows> {
        self.spool.flush()?;
        Ok(SpooledRows { records: self.spool.get_ref().since(self.start), count: self.count })
    }
}

impl SpooledRows {
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Reads the rows from the first. Nothing may be read after an error.
    pub fn iter(&self) -> impl Iterator<Item = io::Result<Pair>> + use<> {
        let mut reader = BufReader::with_capacity(BUFFER_BYTES, self.records.clone());
        (0..self.count).map(move |_| read_pair(&mut reader))
    }
}

/// Describes an `error` of the spool.
pub fn spool_problem(error: &io::Error) -> FileProblem {
    FileProblem {
        problem: format!("its rows cannot be kept in a temporary file ({error})"),
        remedy: "set `TMPDIR` to a directory with enough space",
    }
}

fn read_pair(reader: &mut impl Read) -> io::Result<Pair> {
    let line = u64::from_le_bytes(read_array(reader)?);
    let ttl = u64::from_le_bytes(read_array(reader)?);
    let mut key = vec![0; u16::from_le_bytes(read_array(reader)?).into()];
    let mut value = vec![0; u32::from_le_bytes(read_array(reader)?) as usize];
    reader.read_exact(&mut key)?;
    reader.read_exact(&mut value)?;
    let ttl = (ttl > 0).then(|| Duration::from_micros(ttl));
    Ok(Pair { line, key, value, ttl })
}

pub fn read_array<const N: usize>(reader: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    reader.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Each access to a large spool takes two system calls, which a thousand small rows share.
pub const BUFFER_BYTES: usize = 64 << 10;
