//! Commands on keys and their values, which are all strings.

use bytes::Bytes;

use super::expiry::{ExpiryUnit, expiry_unit};
use super::{
    Handler, OK, RedisCommand, RespResult, SYNTAX, command_name, integer, is, parse_key, parse_keys, table, wrong_arity,
};
use crate::server::redis::resp::{DIGITS, Resp, decimal};
use crate::server::redis::working_set::WorkingSet;
use crate::types::{Key, Time, Value};

pub fn get(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    value_reply(&parse_key(&args[1])?, keys)
}

pub fn mget(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    args[1..].iter().map(|arg| value_reply(&parse_key(arg)?, keys)).collect::<Result<_, _>>().map(Resp::Array)
}

fn value_reply(key: &Key, keys: &WorkingSet) -> RespResult {
    Ok(keys.get(key)?.map_or(Resp::Nil, |live| Resp::Value(live.value)))
}

/// `SET` reads its key only if it has options.
pub const SET: Handler = Handler::Keys { reads: |args| args.len() > 3, writes: true, run: set };

pub fn set(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    if let [_, key, value] = args {
        return keys.put(parse_key(key)?, value[..].into(), None).map(|()| OK);
    }
    let options = SetOptions::parse(&args[3..], true)?;
    let expires = options.deadline(args, keys)?;
    let key = parse_key(&args[1])?;
    let old = keys.get(&key)?;
    let is_allowed = if old.is_some() { !options.if_absent } else { !options.if_present };
    if is_allowed {
        let kept = old.as_ref().and_then(|old| old.expires).filter(|_| options.keeps_ttl);
        keys.put(key, args[2][..].into(), expires.or(kept))?;
    }
    let old = old.filter(|_| options.returns_old).map_or(Resp::Nil, |old| Resp::Value(old.value));
    Ok(if is_allowed && !options.returns_old { OK } else { old })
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
        let (mut options, mut args) = (SetOptions::default(), args.iter());
        while let Some(arg) = args.next() {
            match arg {
                _ if is_set && is(arg, "nx") && !options.if_present => options.if_absent = true,
                _ if is_set && is(arg, "xx") && !options.if_absent => options.if_present = true,
                _ if is_set && is(arg, "get") => options.returns_old = true,
                _ if is_set && is(arg, "keepttl") && options.expiry.is_none() => options.keeps_ttl = true,
                _ if !is_set && is(arg, "persist") && options.expiry.is_none() => options.persists = true,
                _ if options.keeps_ttl || options.persists => return Err(SYNTAX),
                _ => {
                    let unit = expiry_unit(arg).filter(|unit| options.expiry.is_none_or(|(before, _)| before == *unit));
                    options.expiry = Some(unit.zip(args.next()).ok_or(SYNTAX)?);
                }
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
    keys.put(key, args[2][..].into(), None).map(|()| Resp::Integer(1))
}

/// `SETEX` and `PSETEX`.
pub fn setex(args: &[Bytes], keys: &mut WorkingSet, unit: ExpiryUnit) -> RespResult {
    let expires = unit.deadline(&args[2], args, keys)?;
    keys.put(parse_key(&args[1])?, args[3][..].into(), Some(expires)).map(|()| OK)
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
    keys.put(key, args[2][..].into(), None).map(|()| old)
}

pub fn mset(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    parse_pairs(args, keys)?.into_iter().try_for_each(|(key, value)| keys.put(key, value, None)).map(|()| OK)
}

pub fn msetnx(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let pairs = parse_pairs(args, keys)?;
    for (key, _) in &pairs {
        if keys.exists(key)? {
            return Ok(Resp::Integer(0));
        }
    }
    pairs.into_iter().try_for_each(|(key, value)| keys.put(key, value, None)).map(|()| Resp::Integer(1))
}

/// Parses keys with their values and checks them all, so that a command writes either all or none.
fn parse_pairs(args: &[Bytes], keys: &WorkingSet) -> Result<Vec<(Key, Value)>, String> {
    let (pairs, []) = args[1..].as_chunks::<2>() else { return Err(wrong_arity(&command_name(args))) };
    let parsed = pairs.iter().map(|[key, value]| Ok((parse_key(key)?, value[..].into())));
    let parsed = parsed.collect::<Result<_, String>>()?;
    pairs.iter().try_for_each(|[_, value]| keys.check_length(value.len()))?;
    keys.check_room(pairs.iter().map(|[_, value]| value.len()).sum()).map(|()| parsed)
}

pub fn strlen(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    Ok(Resp::Integer(keys.get(&parse_key(&args[1])?)?.map_or(0, |live| live.value.len() as i64)))
}

pub fn append(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let key = parse_key(&args[1])?;
    let old = keys.get(&key)?;
    let (start, expires) = old.as_ref().map_or((&[][..], None), |old| (&old.value[..], old.expires));
    let length = start.len() + args[2].len();
    keys.check_length(length)?;
    keys.put(key, [start, &args[2]].concat().into(), expires).map(|()| Resp::Integer(length as i64))
}

pub fn decrby(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    add(args, keys, integer(&args[2])?.checked_neg().ok_or("ERR decrement would overflow")?)
}

/// Adds to the number under a key, or to 0 if there is none. The key keeps its expiry.
pub fn add(args: &[Bytes], keys: &mut WorkingSet, increment: i64) -> RespResult {
    let key = parse_key(&args[1])?;
    let old = keys.get(&key)?;
    let number = old.as_ref().map_or(Ok(0), |old| integer(&old.value))?;
    let sum = number.checked_add(increment).ok_or("ERR increment or decrement would overflow")?;
    keys.put(key, decimal(sum, &mut [0; DIGITS]).into(), old.and_then(|old| old.expires)).map(|()| Resp::Integer(sum))
}

pub fn del(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let named = parse_keys(&args[1..])?;
    // If one key cannot be read, none is deleted.
    named.iter().try_for_each(|key| keys.exists(key).map(drop))?;
    let mut deleted = 0;
    for key in named {
        if keys.exists(&key)? {
            keys.delete(key);
            deleted += 1;
        }
    }
    Ok(Resp::Integer(deleted))
}

/// Deletes keys without reading them. Clients cannot send it: `FLUSHDB` runs it if other databases have keys too.
pub static DELETE_ALL: RedisCommand = table::writing("flushdb", -1, &[], table::ALL, |args, keys| {
    parse_keys(&args[1..])?.into_iter().for_each(|key| keys.delete(key));
    Ok(OK)
});

pub fn exists(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let count = |key: &Key| keys.exists(key).map(i64::from);
    parse_keys(&args[1..])?.iter().map(count).sum::<Result<_, _>>().map(Resp::Integer)
}

pub fn type_of(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    Ok(Resp::Simple(if keys.exists(&parse_key(&args[1])?)? { "string" } else { "none" }))
}
