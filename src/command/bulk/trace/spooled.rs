//! Keeps the rows of a trace in a [`Spool`], as records with little-endian numbers:
//!
//! ```text
//! time in microseconds: u64 | operation: u8 | size: u32 | key length: u16 | key
//! ```

use std::io::{self, BufReader, BufWriter, Read, Write};

use super::operations::Operation;
use crate::command::bulk::spooled_rows::{BUFFER_BYTES, read_array};
use crate::command::spool::{Spool, SpoolReader};

/// A row without its key.
#[derive(Clone, Copy)]
pub(super) struct Head {
    /// The microseconds since the first row. They never decrease.
    pub at: u64,
    pub operation: Operation,
    pub size: u32,
}

/// Appends rows to a spool, which nothing else may write to meanwhile.
pub(super) struct TraceWriter {
    spool: BufWriter<Spool>,
    start: u64,
    count: u64,
}

/// The rows of one trace, in its order.
pub(super) struct SpooledTrace {
    records: SpoolReader,
    count: u64,
}

pub(super) struct TraceReader {
    records: BufReader<SpoolReader>,
    key: Vec<u8>,
}

impl TraceWriter {
    pub fn new(spool: &Spool) -> TraceWriter {
        let start = spool.size();
        TraceWriter {
            spool: BufWriter::with_capacity(BUFFER_BYTES, spool.clone()),
            start,
            count: 0,
        }
    }

    pub fn push(&mut self, Head { at, operation, size }: Head, key: &[u8]) -> io::Result<()> {
        let key_length = u16::try_from(key.len()).expect("the key has been checked");
        self.spool.write_all(&at.to_le_bytes())?;
        self.spool.write_all(&[operation as u8])?;
        self.spool.write_all(&size.to_le_bytes())?;
        self.spool.write_all(&key_length.to_le_bytes())?;
        self.count += 1;
        self.spool.write_all(key)
    }

    pub fn finish(mut self) -> io::Result<SpooledTrace> {
        self.spool.flush()?;
        Ok(SpooledTrace { records: self.spool.get_ref().since(self.start), count: self.count })
    }
}

impl SpooledTrace {
    pub fn reader(&self) -> TraceReader {
        let records = BufReader::with_capacity(BUFFER_BYTES, self.records.clone());
        TraceReader { records, key: Vec::new() }
    }

    pub fn heads(&self) -> impl Iterator<Item = io::Result<Head>> + use<> {
        let mut reader = self.reader();
        (0..self.count).map(move |_| reader.read())
    }
}

impl TraceReader {
    /// Reads the next row. Nothing may be read after an error.
    pub fn read(&mut self) -> io::Result<Head> {
        let at = u64::from_le_bytes(read_array(&mut self.records)?);
        let [code] = read_array(&mut self.records)?;
        let size = u32::from_le_bytes(read_array(&mut self.records)?);
        self.key.resize(u16::from_le_bytes(read_array(&mut self.records)?).into(), 0);
        self.records.read_exact(&mut self.key)?;

        let mut operations = [Operation::Read, Operation::Write, Operation::Delete].into_iter();
        let operation =
            operations.find(|it| *it as u8 == code).ok_or(io::ErrorKind::InvalidData)?;
        Ok(Head { at, operation, size })
    }

    /// Returns the key of the row that was read last.
    pub fn key(&self) -> &[u8] {
        &self.key
    }
}
