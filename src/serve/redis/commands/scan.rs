//! The words of commands on all keys. What they come to is in [`keyspace`](super::super::keyspace).

use bytes::Bytes;

use super::super::keyspace::KeyQuery;
use super::super::working_set::WorkingSet;
use super::numbers::integer;
use super::{Handler, Reads, RedisCommand, SYNTAX, StoreCall, all_keys, is, word};
use crate::types::Key;
use crate::wire::resp::Resp;

pub(super) fn dbsize(_: &[Bytes]) -> Result<StoreCall, String> {
    Ok(StoreCall::Look(KeyQuery::Count))
}

pub(super) fn keys(words: &[Bytes]) -> Result<StoreCall, String> {
    Ok(StoreCall::Look(KeyQuery::Keys { pattern: pattern(word(words, 1))? }))
}

pub(super) fn randomkey(_: &[Bytes]) -> Result<StoreCall, String> {
    Ok(StoreCall::Look(KeyQuery::Random))
}

pub(super) fn scan(words: &[Bytes]) -> Result<StoreCall, String> {
    let cursor = cursor(word(words, 1)).ok_or("ERR invalid cursor")?;
    let (mut wanted, mut count, mut has_type) = (None, DEFAULT_COUNT, true);
    let (options, rest) = words.get(2..).unwrap_or_default().as_chunks::<2>();
    for [option, argument] in options {
        if is(option, "count") {
            count = usize::try_from(integer(argument)?).ok().filter(|count| *count > 0).ok_or(SYNTAX)?;
        } else if is(option, "match") {
            wanted = Some(pattern(argument)?);
        } else if is(option, "type") {
            has_type = is(argument, "string");
        } else {
            return Err(SYNTAX.to_owned());
        }
    }
    if !rest.is_empty() {
        return Err(SYNTAX.to_owned());
    }
    Ok(StoreCall::Look(KeyQuery::Scan { cursor, pattern: wanted, count, has_type }))
}

/// A cursor as Redis reads it, with C's `strtoul`: nothing is 0, and -1 the last one.
fn cursor(word: &[u8]) -> Option<u64> {
    let number = if word.is_empty() { 0 } else { std::str::from_utf8(word).ok()?.parse::<i128>().ok()? };
    let cursor = u64::try_from(number.unsigned_abs()).ok()?;
    Some(if number < 0 { cursor.wrapping_neg() } else { cursor })
}

/// A pattern, and no longer than it takes to say what a key may be: it is held against each.
fn pattern(text: &[u8]) -> Result<Bytes, String> {
    if text.len() > LONGEST_PATTERN {
        return Err("ERR the pattern is too long".to_owned());
    }
    Ok(Bytes::copy_from_slice(text))
}

pub(super) fn flushall(words: &[Bytes]) -> Result<StoreCall, String> {
    flush(words, StoreCall::FlushAll)
}

pub(super) fn flushdb(words: &[Bytes]) -> Result<StoreCall, String> {
    flush(words, StoreCall::FlushDatabase)
}

fn flush(words: &[Bytes], call: StoreCall) -> Result<StoreCall, String> {
    match words {
        [_] => Ok(call),
        [_, how] if is(how, "async") || is(how, "sync") => Ok(call),
        _ => Err(SYNTAX.to_owned()),
    }
}

/// Deletes keys that are there. No client's command: what `FLUSHDB` comes to where other databases have keys.
pub(in super::super) static DELETE_ALL: RedisCommand = RedisCommand {
    name: "flushdb",
    arity: -1,
    flags: &[],
    keys: (1, -1, 1),
    run: Handler::Keys { reads: Reads::Never, writes: true, apply: delete_all },
};

fn delete_all(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    all_keys(words.iter().skip(1))?.into_iter().for_each(|key| view.delete(key));
    Ok(Resp::Simple("OK"))
}

/// In bytes: that of the longest key with four for each of its bytes.
const LONGEST_PATTERN: usize = 4 * Key::MAX_LEN;
/// As Redis has it.
const DEFAULT_COUNT: usize = 10;
