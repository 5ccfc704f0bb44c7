//! Counts keys per node, in batches of a few thousand. The sums are integers, so thread order cannot affect them.

use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use kvsim_core::types::MAX_VALUE_CAP;
use xxhash_rust::xxh3::xxh3_64;

use super::hashing::KeyLocator;
use crate::calculators::layout::normalized;
use crate::calculators::{Pool, QueryContext};
use crate::command::{CommandError, bulk, escape, files, paths, units};

/// The keys to count.
pub enum KeySource {
    /// `key:000000000000` and so on. With `zipf`, the i-th key counts 1/i^zipf.
    Numbered { count: u64, zipf: Option<f64> },
    /// A file with one key per line. A tab ends the key, so `dump` output works too.
    File(PathBuf),
    /// The hashes of the session's keys.
    Session(Vec<u64>),
}

/// A key's hash and its weight.
type WeightedHash = (u64, u64);

impl KeySource {
    /// Returns `None` if no keys were asked for.
    pub fn read(context: &QueryContext<'_>) -> Result<Option<KeySource>, CommandError> {
        let query = context.query;
        let zipf = query.value("--zipf", "a number from 0 to 5", units::exponent)?;

        let own = match query.text("--keys") {
            Some("session") => {
                let keys = context.key_sizes()?;
                KeySource::Session(keys.iter().map(|(token, _)| token.0).collect())
            }
            Some(text) if let Some(path) = paths::named_by(text) => KeySource::File(path),
            _ => {
                let count = |text: &str| units::count(text).filter(|count| (1..=10_000_000_000).contains(count));
                let count = query.value("--keys", "a number from 1 to 10000M, file:PATH or session", count)?;
                // `--zipf` alone also asks for keys.
                let count = count.or(zipf.and(Some(1_000_000)));
                return Ok(count.map(|count| KeySource::Numbered { count, zipf }));
            }
        };
        if zipf.is_some() {
            return Err(query.error("--zipf needs a number of keys", "in a file, repeat the popular keys").into());
        }
        Ok(Some(own))
    }

    /// Returns the number of keys. For a file, this is an estimate based on its size.
    pub fn rough_count(&self) -> u64 {
        match self {
            KeySource::Numbered { count, .. } => *count,
            KeySource::File(path) => fs::metadata(path).map_or(0, |file| file.len() / 16),
            KeySource::Session(hashes) => hashes.len() as u64,
        }
    }

    /// Returns the key count and each locator's per-node shares. Each locator is paired with its node count.
    pub fn count(
        &self,
        context: &QueryContext<'_>,
        locators: &[(&KeyLocator, usize)],
    ) -> Result<(u64, Vec<Vec<f64>>), CommandError> {
        let totals: Vec<_> = locators.iter().map(|(_, nodes)| Mutex::new(vec![0_u128; *nodes])).collect();
        let add = |keys: &[WeightedHash]| {
            for ((locator, nodes), totals) in locators.iter().zip(&totals) {
                // Sum locally, to lock once per batch instead of once per key.
                let mut sums = vec![0_u64; *nodes];
                for (hash, weight) in keys {
                    locator.count(*hash, *weight, &mut sums);
                }
                let mut totals = totals.lock().unwrap_or_else(PoisonError::into_inner);
                for (total, sum) in totals.iter_mut().zip(sums) {
                    *total += u128::from(sum);
                }
            }
        };
        let in_parts = |count: u64, keys: &(dyn Fn(Range<u64>) -> Vec<WeightedHash> + Sync)| {
            let part = |part: usize| {
                let first = part as u64 * PART_KEYS;
                add(&keys(first..count.min(first + PART_KEYS)));
            };
            context.pool.map("keys", count.div_ceil(PART_KEYS) as usize, part).map(|_| count)
        };
        let add_hashes = |hashes: &[u64]| {
            in_parts(hashes.len() as u64, &|part| part.map(|index| (hashes[index as usize], 1)).collect())
        };

        let count = match self {
            KeySource::Numbered { count, zipf } => in_parts(*count, &|part| numbered(part, *zipf))?,
            KeySource::File(path) => read_file(path, &context.pool, add_hashes)?,
            KeySource::Session(hashes) => add_hashes(hashes)?,
        };
        if count == 0 {
            return context.refuse("there are no keys to count", "try --keys 1M");
        }

        let totals = totals.into_iter().map(|totals| totals.into_inner().unwrap_or_else(PoisonError::into_inner));
        let shares = totals.map(|totals| normalized(&Vec::from_iter(totals.iter().map(|total| *total as f64))));
        Ok((count, shares.collect()))
    }
}

fn numbered(numbers: Range<u64>, zipf: Option<f64>) -> Vec<WeightedHash> {
    let mut key = format!("key:{:012}", numbers.start).into_bytes();
    let next = |number: u64| {
        let hash = xxh3_64(&key);
        // Increment the digits in place to avoid formatting each key.
        for digit in key.iter_mut().rev() {
            *digit = if *digit == b'9' { b'0' } else { *digit + 1 };
            if *digit != b'0' {
                break;
            }
        }
        let weight = zipf.map_or(1, |zipf| (libm::exp(-zipf * libm::log(number as f64 + 1.0)) * FULL_WEIGHT) as u64);
        (hash, weight)
    };
    numbers.map(next).collect()
}

/// Hands the hashes of a file's keys to `add`, a million at a time, and returns their number.
fn read_file(path: &Path, pool: &Pool, add: impl Fn(&[u64]) -> Result<u64, CommandError>) -> Result<u64, CommandError> {
    let failure = |problem, remedy| CommandError::File {
        path: escape::abbreviated(path.as_os_str().as_encoded_bytes()),
        problem,
        changed: "nothing was counted".to_owned(),
        remedy,
    };
    let unreadable = |error: io::Error| failure(error.to_string(), files::read_hint(&error));
    let mut reader = BufReader::new(files::open(path).map_err(unreadable)?);

    let mut line = Vec::new();
    let mut hashes = Vec::new();
    let mut count = 0;
    // Without the limit, a file with no line breaks would be read into memory whole.
    while reader.by_ref().take(MAX_LINE as u64 + 1).read_until(b'\n', &mut line).map_err(unreadable)? > 0 {
        pool.check()?;
        if line.len() > MAX_LINE {
            return Err(failure("a line is too long".to_owned(), "put one key on each line"));
        }

        if count == 0 && hashes.is_empty() {
            files::strip_byte_order_mark(&mut line).map_err(unreadable)?;
        }
        let quoted = bulk::quoted_field(&line).map(|(key, _)| key);
        let key = quoted.as_deref().or_else(|| line.split(|byte| matches!(byte, b'\t' | b'\r' | b'\n')).next());
        if let Some(key) = key
            && !key.is_empty()
        {
            hashes.push(xxh3_64(key));
        }
        line.clear();

        if hashes.len() == 1 << 20 {
            count += add(&std::mem::take(&mut hashes))?;
        }
    }
    Ok(count + add(&hashes)?)
}

/// Small enough for a batch to fit in the CPU cache.
const PART_KEYS: u64 = 1 << 13;
/// The weight of the most popular key. The sum of a part fits a `u64`.
const FULL_WEIGHT: f64 = (1_u64 << 50) as f64;
/// The longest line of a dump.
const MAX_LINE: usize = bulk::max_line(MAX_VALUE_CAP);
