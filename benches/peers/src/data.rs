//! The keys and values.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

pub const VALUE_BYTES: usize = 100;

/// Returns 16 bytes. Neighbouring numbers give distant keys, as hashed ids are.
pub fn key(number: u64) -> Vec<u8> {
    [scatter(number), number].map(u64::to_be_bytes).concat()
}

/// Returns bytes that do not compress.
pub fn value(number: u64, round: u64) -> Vec<u8> {
    let words: [[u8; 8]; VALUE_BYTES.div_ceil(8)] =
        std::array::from_fn(|index| scatter(number << 8 | round << 4 | index as u64).to_le_bytes());
    words.as_flattened()[..VALUE_BYTES].to_vec()
}

/// Returns a key of 16 characters and a value, which need no quotes at the prompt.
pub fn text_pair(number: u64) -> (String, String) {
    (format!("{:016x}", scatter(number)), format!("{number:0VALUE_BYTES$}"))
}

/// Writes the first [text pairs](text_pair) to a file, with a tab between a key and its value.
pub fn write_pairs(path: &Path, count: u64) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    for (key, value) in (0..count).map(text_pair) {
        writeln!(file, "{key}\t{value}")?;
    }
    file.flush()
}

/// Mixes the bits of a number, by a multiplication with 2^64 divided by the golden ratio.
pub fn scatter(number: u64) -> u64 {
    let product = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ product >> 32
}
