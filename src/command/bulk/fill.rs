//! `fill N`: puts `key1` = `value1` and so on.
//!
//! Without `--overwrite` it first looks for keys that have another value, and leaves them alone. A
//! value that another client writes after that look can be replaced.

use std::collections::BTreeSet;

use kvsim_core::types::{Key, Value};
use kvsim_sim::api::{Error, RequestOptions};

use super::KEYS_PER_REPORT;
use super::window::{FailedPut, PutWindow};
use crate::command::numbers::counted;
use crate::command::response::{Milestone, ProgressFn, Response};
use crate::command::{CommandBackend, CommandError};

/// Puts the keys in order. Stops at the first key that cannot be put.
pub(in crate::command) fn fill(
    backend: &mut dyn CommandBackend,
    keys: usize,
    overwrites: bool,
    options: &RequestOptions,
    progress: ProgressFn<'_>,
) -> Result<Response, CommandError> {
    if !(1..=MAX_FILL).contains(&keys) {
        let setting = "the number of keys";
        return Err(Error::Setting { setting, given: keys, least: 1, most: MAX_FILL }.into());
    }
    let total = keys as u64;
    let kept = if overwrites { BTreeSet::new() } else { conflicts(backend, total, progress) };

    let put_error =
        |FailedPut { number, last_sent, cause }| CommandError::Fill { number, last_sent, cause };
    let mut puts = PutWindow::default();
    for number in 1..=total {
        if backend.must_stop() {
            break;
        }
        let (key, value) = row(number);
        if !kept.contains(&key) {
            puts.put(backend, number, key.bytes(), &value, options).map_err(put_error)?;
        }
        if number.is_multiple_of(KEYS_PER_REPORT) {
            progress(Milestone::Filled(number, total));
        }
    }

    puts.finish(backend).map_err(put_error)?;
    let (keys, kept) = (puts.acknowledged, kept.len() as u64);
    if keys + kept < total {
        return Err(CommandError::stopped("fill", format!(" after {}", counted(keys, "key"))));
    }
    Ok(Response::Filled { keys, kept, took: puts.took, prefix: String::new() })
}

/// Returns those of the first `total` keys that have another value.
fn conflicts(
    backend: &mut dyn CommandBackend,
    total: u64,
    progress: ProgressFn<'_>,
) -> BTreeSet<Key> {
    let numbers = (1..=total).inspect(|number| {
        if number.is_multiple_of(KEYS_PER_REPORT) {
            progress(Milestone::Checked(*number, total));
        }
    });
    backend.conflicts(&mut numbers.map(row))
}

fn row(number: u64) -> (Key, Value) {
    let key = Key::new(format!("key{number}")).expect("the key is short");
    (key, format!("value{number}").as_bytes().into())
}

/// The key limit, because all keys are held in memory.
const MAX_FILL: usize = 1_000_000;
