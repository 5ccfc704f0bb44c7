//! Commands on the expiry of keys. Like Redis, they calculate in milliseconds since 1970.

use bytes::Bytes;

use super::{RespResult, command_name, integer, is, parse_key, shown};
use crate::server::redis::resp::Resp;
use crate::server::redis::working_set::{LiveValue, WorkingSet};
use crate::types::Time;

/// The way in which a client gives a time: in seconds or milliseconds, from now or since 1970.
#[derive(Clone, Copy, PartialEq)]
pub struct ExpiryUnit {
    millis: i64,
    is_absolute: bool,
}

pub const EX: ExpiryUnit = ExpiryUnit { millis: 1_000, is_absolute: false };
pub const PX: ExpiryUnit = ExpiryUnit { millis: 1, is_absolute: false };
pub const EXAT: ExpiryUnit = ExpiryUnit { millis: 1_000, is_absolute: true };
pub const PXAT: ExpiryUnit = ExpiryUnit { millis: 1, is_absolute: true };

/// Returns the unit that an option of `SET` or `GETEX` names.
pub fn expiry_unit(option: &[u8]) -> Option<ExpiryUnit> {
    let units = [("ex", EX), ("px", PX), ("exat", EXAT), ("pxat", PXAT)];
    units.into_iter().find_map(|(name, unit)| is(option, name).then_some(unit))
}

impl ExpiryUnit {
    /// Parses a positive `number` of this unit into a time on the engine's clock. An error names the command of `args`.
    pub fn deadline(self, number: &[u8], args: &[Bytes], keys: &WorkingSet) -> Result<Time, String> {
        let number = integer(number)?;
        if number <= 0 {
            return Err(invalid_time(args));
        }
        let at = self.to_unix_millis(number, keys).ok_or_else(|| invalid_time(args))?;
        Ok(engine_time(at, keys))
    }

    /// Converts a number of this unit to milliseconds since 1970, or returns `None` on overflow.
    fn to_unix_millis(self, number: i64, keys: &WorkingSet) -> Option<i64> {
        number.checked_mul(self.millis)?.checked_add(self.origin(keys))
    }

    /// Returns the time that the unit counts from, in milliseconds since 1970.
    fn origin(self, keys: &WorkingSet) -> i64 {
        if self.is_absolute { 0 } else { unix_millis(keys.now, keys) }
    }
}

fn invalid_time(args: &[Bytes]) -> String {
    format!("ERR invalid expire time in '{}' command", command_name(args))
}

fn unix_millis(at: Time, keys: &WorkingSet) -> i64 {
    (keys.unix_time(at).0 / 1_000) as i64
}

fn engine_time(unix_millis: i64, keys: &WorkingSet) -> Time {
    keys.engine_time(Time(unix_millis.max(0).unsigned_abs().saturating_mul(1_000)))
}

/// `EXPIRE`, `PEXPIRE`, `EXPIREAT` and `PEXPIREAT`.
pub fn expire(args: &[Bytes], keys: &mut WorkingSet, unit: ExpiryUnit) -> RespResult {
    const CONDITIONS: [&str; 4] = ["nx", "xx", "gt", "lt"];
    let options = &args[3..];
    if let Some(unknown) = options.iter().find(|option| !CONDITIONS.iter().any(|name| is(option, name))) {
        return Err(format!("ERR Unsupported option {}", shown(unknown)));
    }
    let [nx, xx, gt, lt] = CONDITIONS.map(|name| options.iter().any(|option| is(option, name)));
    if nx && (xx || gt || lt) {
        return Err("ERR NX and XX, GT or LT options at the same time are not compatible".to_owned());
    }
    if gt && lt {
        return Err("ERR GT and LT options at the same time are not compatible".to_owned());
    }

    let new = unit.to_unix_millis(integer(&args[2])?, keys).ok_or_else(|| invalid_time(args))?;
    let key = parse_key(&args[1])?;
    let Some(live) = keys.get(&key)? else { return Ok(Resp::Integer(0)) };
    let is_allowed = match live.expires.map(|at| unix_millis(at, keys)) {
        Some(old) => !nx && (!gt || new > old) && (!lt || new < old),
        // No expiry counts as later than any.
        None => !xx && !gt,
    };
    if !is_allowed {
        return Ok(Resp::Integer(0));
    }

    // The expiry is part of the entry, so the value is written again with it.
    keys.put(key, live.value, Some(engine_time(new, keys)))?;
    Ok(Resp::Integer(1))
}

pub fn persist(args: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let key = parse_key(&args[1])?;
    let Some(LiveValue { value, expires: Some(_) }) = keys.get(&key)? else { return Ok(Resp::Integer(0)) };
    keys.put(key, value, None)?;
    Ok(Resp::Integer(1))
}

/// `TTL`, `PTTL`, `EXPIRETIME` and `PEXPIRETIME`. They round to the nearest unit.
pub fn ttl(args: &[Bytes], keys: &mut WorkingSet, unit: ExpiryUnit) -> RespResult {
    let Some(live) = keys.get(&parse_key(&args[1])?)? else { return Ok(Resp::Integer(NO_KEY)) };
    let Some(expires) = live.expires else { return Ok(Resp::Integer(NO_EXPIRY)) };
    let millis = (unix_millis(expires, keys) - unit.origin(keys)).max(0);
    Ok(Resp::Integer((millis + unit.millis / 2) / unit.millis))
}

const NO_KEY: i64 = -2;
const NO_EXPIRY: i64 = -1;
