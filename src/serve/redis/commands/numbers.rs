//! Numbers, as Redis reads them, and commands on values that are some.

use bytes::Bytes;

use super::super::working_set::WorkingSet;
use super::{NO_INTEGER, key, word};
use crate::types::{Value, parse_integer};
use crate::wire::resp::{DIGITS, Resp, decimal};

/// A number of 64 bits, in the one way it can be written: without a plus, a space, or a zero in front.
pub(super) fn integer(text: &[u8]) -> Result<i64, String> {
    integer_or(text, NO_INTEGER)
}

/// As [`integer`], with the words for what is none.
pub(super) fn integer_or(text: &[u8], wrong: &str) -> Result<i64, String> {
    parse_integer(text).ok_or_else(|| wrong.to_owned())
}

pub(super) fn incr(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    add(words, 1, view)
}

pub(super) fn decr(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    add(words, -1, view)
}

pub(super) fn incrby(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    add(words, integer(word(words, 2))?, view)
}

pub(super) fn decrby(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    let less = integer(word(words, 2))?.checked_neg().ok_or("ERR decrement would overflow")?;
    add(words, less, view)
}

fn add(words: &[Bytes], more: i64, view: &mut WorkingSet) -> Result<Resp, String> {
    let key = key(words, 1)?;
    let (number, expires) = match view.get(&key)? {
        Some(held) => (integer(&held.value)?, held.expires),
        None => (0, None),
    };
    let sum = number.checked_add(more).ok_or("ERR increment or decrement would overflow")?;
    view.put(key, Value::from(decimal(sum, &mut [0; DIGITS])), expires)?;
    Ok(Resp::Integer(sum))
}
