//! Parses the commands on the whole store. The engine runs them.

use bytes::Bytes;

use super::{SYNTAX, StoreCall, integer, is};
use crate::command::escape;
use crate::server::redis::keyspace::KeyQuery;
use crate::types::Key;

pub fn keys(args: &[Bytes]) -> Result<StoreCall, String> {
    Ok(StoreCall::Query(KeyQuery::Keys { pattern: parse_pattern(&args[1])? }))
}

pub fn scan(args: &[Bytes]) -> Result<StoreCall, String> {
    let cursor = parse_cursor(&args[1]).ok_or("ERR invalid cursor")?;

    let mut pattern = None;
    let mut count = DEFAULT_COUNT;
    let mut has_type = true;
    for option in args[2..].chunks(2) {
        match option {
            [name, number] if is(name, "count") => {
                count = usize::try_from(integer(number)?).ok().filter(|count| *count > 0).ok_or(SYNTAX)?;
            }
            [name, text] if is(name, "match") => pattern = Some(parse_pattern(text)?),
            [name, kind] if is(name, "type") => has_type = is(kind, "string"),
            _ => return Err(SYNTAX.to_owned()),
        }
    }
    Ok(StoreCall::Query(KeyQuery::Scan { cursor, pattern, count, has_type }))
}

/// Parses a cursor like C's `strtoul`, which Redis uses: the empty string is 0, and -1 is the largest number.
fn parse_cursor(arg: &[u8]) -> Option<u64> {
    let number = if arg.is_empty() { 0 } else { str::from_utf8(arg).ok()?.parse::<i128>().ok()? };
    let cursor = u64::try_from(number.unsigned_abs()).ok()?;
    Some(if number < 0 { cursor.wrapping_neg() } else { cursor })
}

fn parse_pattern(arg: &[u8]) -> Result<Bytes, &'static str> {
    if arg.len() > MAX_PATTERN_BYTES { Err("ERR the pattern is too long") } else { Ok(Bytes::copy_from_slice(arg)) }
}

/// Checks the arguments of `FLUSHALL` or `FLUSHDB`, and returns `call`.
pub fn flush(args: &[Bytes], call: StoreCall) -> Result<StoreCall, String> {
    let is_valid = args.len() <= 2 && args[1..].iter().all(|mode| is(mode, "async") || is(mode, "sync"));
    if is_valid { Ok(call) } else { Err(SYNTAX.to_owned()) }
}

/// `KVSIM`. A single argument with a space in it is a whole line for the prompt; otherwise each argument is one word.
pub fn kvsim(args: &[Bytes]) -> Result<StoreCall, String> {
    Ok(StoreCall::Prompt(match &args[1..] {
        [line] if line.contains(&b' ') => line.clone(),
        words => words.iter().map(|word| prompt_word(word)).collect::<Vec<_>>().join(" ").into(),
    }))
}

/// Quotes a word for the prompt. The client's own quotes are lost by now, so a word that begins with `--` is taken as a flag.
fn prompt_word(word: &[u8]) -> String {
    match word.strip_prefix(b"--") {
        Some(flag) if escape::word(flag).as_bytes() == flag => format!("--{}", escape::escaped(flag)),
        _ => escape::word(word),
    }
}

/// Limits the cost of matching every key: four bytes for each byte of the longest key.
const MAX_PATTERN_BYTES: usize = 4 * Key::MAX_LEN;
/// The `COUNT` of a `SCAN` that gives none, as in Redis.
const DEFAULT_COUNT: usize = 10;
