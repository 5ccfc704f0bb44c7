//! Commands on keys and their values, which are all strings.

use bytes::Bytes;

use super::expiry::{ExpiryUnit, expiry_unit};
use super::{Handler, OK, RespResult, SYNTAX, command_name, integer, is, parse_key, parse_keys, wrong_arity};
use crate::server::redis::resp::{DIGITS, Resp, decimal};
use crate::server::redis::working_set::WorkingSet;
use crate::types::{Key, Time, Value};

pub fn get(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    value_reply(&parse_key(&args[1])?, keys)
}

pub fn mget(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let mut values = Vec::new();
    for arg in &args[1..] {
        values.push(value_reply(&parse_key(arg)?, keys)?);
    }
    Ok(Resp::Array(values))
}

fn value_reply(key: &Key, keys: &WorkingSet) -> RespResult {
    Ok(keys.get(key)?.map_or(Resp::Nil, |live| Resp::Value(live.value)))
}

/// `SET` reads its key only if it has options.
pub const SET: Handler = Handler::Keys { reads: |args| args.len() > 3, writes: true, run: set };

pub fn set(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    // Without options the key was not fetched, so it must not be read.
    if let [_, key, value] = args {
        keys.put(parse_key(key)?, value[..].into(), None)?;
        return Ok(OK);
    }

    let options = SetOptions::parse(&args[3..], true)?;
    let expires = options.deadline(args, keys)?;
    let key = parse_key(&args[1])?;
    let old = keys.get(&key)?;
    let is_allowed = if old.is_some() { !options.if_absent } else { !options.if_present };
    if is_allowed {
        let kept = if options.keeps_ttl { old.as_ref().and_then(|old| old.expires) } else { None };
        keys.put(key, args[2][..].into(), expires.or(kept))?;
    }

    if options.returns_old {
        return Ok(old.map_or(Resp::Nil, |old| Resp::Value(old.value)));
    }
    Ok(if is_allowed { OK } else { Resp::Nil })
}

pub fn getex(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let options = SetOptions::parse(&args[2..], false)?;
    let key = parse_key(&args[1])?;
    let Some(live) = keys.get(&key)? else { return Ok(Resp::Nil) };
    let expires = options.deadline(args, keys)?;
    if expires.is_some() || (options.persists && live.expires.is_some()) {
        keys.put(key, live.value.clone(), expires)?;
    }
    Ok(Resp::Value(live.value))
}

/// The options of `SET` and `GETEX`.
#[derive(Default)]
struct SetOptions<'a> {
    if_absent: bool,
    if_present: bool,
    returns_old: bool,
    keeps_ttl: bool,
    persists: bool,
    /// The number is parsed later, so that errors come in the same order as from Redis.
    expiry: Option<(ExpiryUnit, &'a Bytes)>,
}

impl SetOptions<'_> {
    /// Parses the options of `SET` if `is_set`, else those of `GETEX`. An option may be repeated, but not contradicted.
    fn parse(args: &[Bytes], is_set: bool) -> Result<SetOptions<'_>, &'static str> {
        let mut options = SetOptions::default();
        let mut args = args.iter();
        while let Some(arg) = args.next() {
            if is_set && is(arg, "nx") && !options.if_present {
                options.if_absent = true;
            } else if is_set && is(arg, "xx") && !options.if_absent {
                options.if_present = true;
            } else if is_set && is(arg, "get") {
                options.returns_old = true;
            } else if is_set && is(arg, "keepttl") && options.expiry.is_none() {
                options.keeps_ttl = true;
            } else if !is_set && is(arg, "persist") && options.expiry.is_none() {
                options.persists = true;
            } else {
                // A flag that contradicts an earlier option ends up here too, and fails because it is not a unit.
                let unit = expiry_unit(arg).ok_or(SYNTAX)?;
                let has_other_unit = options.expiry.is_some_and(|(before, _)| before != unit);
                if has_other_unit || options.keeps_ttl || options.persists {
                    return Err(SYNTAX);
                }
                let number = args.next().ok_or(SYNTAX)?;
                options.expiry = Some((unit, number));
            }
        }
        Ok(options)
    }

    fn deadline(&self, args: &[Bytes], keys: &WorkingSet) -> Result<Option<Time>, String> {
        self.expiry.map(|(unit, number)| unit.deadline(number, args, keys)).transpose()
    }
}

pub fn setnx(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let key = parse_key(&args[1])?;
    if keys.exists(&key)? {
        return Ok(Resp::Integer(0));
    }
    keys.put(key, args[2][..].into(), None)?;
    Ok(Resp::Integer(1))
}

/// `SETEX` and `PSETEX`.
pub fn setex(args: &[Bytes], keys: &mut WorkingSet, unit: ExpiryUnit) -> RespResult {
    let expires = unit.deadline(&args[2], args, keys)?;
    keys.put(parse_key(&args[1])?, args[3][..].into(), Some(expires))?;
    Ok(OK)
}

pub fn getdel(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let key = parse_key(&args[1])?;
    let Some(live) = keys.get(&key)? else { return Ok(Resp::Nil) };
    keys.delete(key);
    Ok(Resp::Value(live.value))
}

pub fn getset(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let key = parse_key(&args[1])?;
    let old = value_reply(&key, keys)?;
    keys.put(key, args[2][..].into(), None)?;
    Ok(old)
}

pub fn mset(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    for (key, value) in parse_pairs(args, keys)? {
        keys.put(key, value, None)?;
    }
    Ok(OK)
}

pub fn msetnx(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let pairs = parse_pairs(args, keys)?;
    for (key, _) in &pairs {
        if keys.exists(key)? {
            return Ok(Resp::Integer(0));
        }
    }
    for (key, value) in pairs {
        keys.put(key, value, None)?;
    }
    Ok(Resp::Integer(1))
}

/// Parses keys with their values and checks them all, so that a command writes either all or none.
fn parse_pairs(args: &[Bytes], keys: &WorkingSet) -> Result<Vec<(Key, Value)>, String> {
    let (pairs, []) = args[1..].as_chunks::<2>() else { return Err(wrong_arity(&command_name(args))) };
    let mut parsed: Vec<(Key, Value)> = Vec::new();
    for [key, value] in pairs {
        parsed.push((parse_key(key)?, value[..].into()));
    }

    for [_, value] in pairs {
        keys.check_length(value.len())?;
    }
    keys.check_room(pairs.iter().map(|[_, value]| value.len()).sum())?;
    Ok(parsed)
}

pub fn strlen(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let live = keys.get(&parse_key(&args[1])?)?;
    Ok(Resp::Integer(live.map_or(0, |live| live.value.len() as i64)))
}

pub fn append(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let key = parse_key(&args[1])?;
    let old = keys.get(&key)?;
    let start = old.as_ref().map_or(&[][..], |old| &old.value[..]);
    let expires = old.as_ref().and_then(|old| old.expires);

    let length = start.len() + args[2].len();
    // `put` checks this too, but only after the value has been copied.
    keys.check_length(length)?;
    keys.put(key, [start, &args[2]].concat().into(), expires)?;
    Ok(Resp::Integer(length as i64))
}

pub fn decrby(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let increment = integer(&args[2])?.checked_neg().ok_or("ERR decrement would overflow")?;
    add(args, keys, increment)
}

/// Adds to the number under a key, or to 0 if there is none. The key keeps its expiry.
pub fn add(args: &[Bytes], keys: &mut WorkingSet, increment: i64) -> RespResult {
    let key = parse_key(&args[1])?;
    let old = keys.get(&key)?;
    let number = old.as_ref().map_or(Ok(0), |old| integer(&old.value))?;
    let sum = number.checked_add(increment).ok_or("ERR increment or decrement would overflow")?;
    let expires = old.and_then(|old| old.expires);
    keys.put(key, decimal(sum, &mut [0; DIGITS]).into(), expires)?;
    Ok(Resp::Integer(sum))
}

pub fn del(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let named = parse_keys(&args[1..])?;
    // If one key cannot be read, none is deleted.
    for key in &named {
        keys.exists(key)?;
    }

    let mut deleted = 0;
    for key in named {
        if keys.exists(&key)? {
            keys.delete(key);
            deleted += 1;
        }
    }
    Ok(Resp::Integer(deleted))
}

pub fn exists(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let mut count = 0;
    for key in parse_keys(&args[1..])? {
        if keys.exists(&key)? {
            count += 1;
        }
    }
    Ok(Resp::Integer(count))
}

pub fn type_of(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    Ok(Resp::Simple(if keys.exists(&parse_key(&args[1])?)? { "string" } else { "none" }))
}
