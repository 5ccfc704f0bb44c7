//! Commands on when a value goes. Redis counts in milliseconds since 1970, and so do they.

use bytes::Bytes;

use super::super::working_set::{LiveValue, WorkingSet};
use super::numbers::integer;
use super::{SYNTAX, is, key, shown, word};
use crate::types::Time;
use crate::wire::resp::Resp;

/// When a value is to go, as a client says it.
#[derive(Clone, Copy)]
pub(super) struct ExpiryArg<'a> {
    text: &'a [u8],
    /// In milliseconds.
    unit: i64,
    is_absolute: bool,
}

impl ExpiryArg<'_> {
    pub(super) fn seconds(text: &[u8]) -> ExpiryArg<'_> {
        ExpiryArg { text, unit: 1_000, is_absolute: false }
    }

    pub(super) fn milliseconds(text: &[u8]) -> ExpiryArg<'_> {
        ExpiryArg { text, unit: 1, is_absolute: false }
    }

    /// The option at `at` and the word behind it: one of the same kind may have been `said` before.
    pub(super) fn read<'a>(
        words: &'a [Bytes],
        at: usize,
        said: Option<ExpiryArg<'_>>,
    ) -> Result<ExpiryArg<'a>, String> {
        let option = word(words, at);
        let kinds = [("ex", false), ("px", false), ("exat", true), ("pxat", true)];
        let kind = kinds.iter().find(|(name, _)| is(option, name));
        let text = words.get(at + 1).map(Bytes::as_ref);
        let (Some((name, is_absolute)), Some(text)) = (kind, text) else { return Err(SYNTAX.to_owned()) };
        let unit = if name.starts_with('e') { 1_000 } else { 1 };
        let is_other = |said: ExpiryArg<'_>| said.unit != unit || said.is_absolute != *is_absolute;
        if said.is_some_and(is_other) {
            return Err(SYNTAX.to_owned());
        }
        Ok(ExpiryArg { text, unit, is_absolute: *is_absolute })
    }

    /// When that is by the engine's clock. `command`: who asks.
    pub(super) fn time(self, command: &str, view: &WorkingSet) -> Result<Time, String> {
        let number = integer(self.text)?;
        let base = if self.is_absolute { 0 } else { now(view) };
        let at = number.checked_mul(self.unit).filter(|_| number > 0).and_then(|ms| ms.checked_add(base));
        Ok(time_of(at.ok_or_else(|| invalid(command))?, view))
    }
}

fn invalid(command: &str) -> String {
    format!("ERR invalid expire time in '{command}' command")
}

/// Milliseconds since 1970.
fn now(view: &WorkingSet) -> i64 {
    (view.unix_of(view.now()).0 / 1_000) as i64
}

/// By the engine's clock; what was before 1970 is over, as anything before now.
fn time_of(ms: i64, view: &WorkingSet) -> Time {
    view.time_of(Time(ms.max(0).unsigned_abs().saturating_mul(1_000)))
}

/// When a value goes, in milliseconds since 1970.
fn goes(held: &LiveValue, view: &WorkingSet) -> Option<i64> {
    held.expires.map(|at| (view.unix_of(at).0 / 1_000) as i64)
}

pub(super) fn expire(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    expire_at(words, "expire", 1_000, now(view), view)
}

pub(super) fn pexpire(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    expire_at(words, "pexpire", 1, now(view), view)
}

pub(super) fn expireat(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    expire_at(words, "expireat", 1_000, 0, view)
}

pub(super) fn pexpireat(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    expire_at(words, "pexpireat", 1, 0, view)
}

/// Under which condition a value's end is moved.
#[derive(Default)]
struct ExpireCondition {
    if_none: bool,
    if_some: bool,
    if_later: bool,
    if_earlier: bool,
}

impl ExpireCondition {
    fn read(words: &[Bytes]) -> Result<ExpireCondition, String> {
        let mut condition = ExpireCondition::default();
        for option in words.iter().skip(3) {
            if is(option, "nx") {
                condition.if_none = true;
            } else if is(option, "xx") {
                condition.if_some = true;
            } else if is(option, "gt") {
                condition.if_later = true;
            } else if is(option, "lt") {
                condition.if_earlier = true;
            } else {
                return Err(format!("ERR Unsupported option {}", shown(option, option.len())));
            }
        }
        if condition.if_none && (condition.if_some || condition.if_later || condition.if_earlier) {
            return Err("ERR NX and XX, GT or LT options at the same time are not compatible".to_owned());
        }
        if condition.if_later && condition.if_earlier {
            return Err("ERR GT and LT options at the same time are not compatible".to_owned());
        }
        Ok(condition)
    }

    /// Whether it lets `when` take the place of `before`. A value that never goes does so later than any.
    fn holds(&self, when: i64, before: Option<i64>) -> bool {
        let fails = (self.if_none && before.is_some())
            || (self.if_some && before.is_none())
            || (self.if_later && before.is_none_or(|before| when <= before))
            || (self.if_earlier && before.is_some_and(|before| when >= before));
        !fails
    }
}

/// Moves a value's end to `base` and so many of `unit`, both in milliseconds. Options are looked at first.
fn expire_at(words: &[Bytes], command: &str, unit: i64, base: i64, view: &mut WorkingSet) -> Result<Resp, String> {
    let condition = ExpireCondition::read(words)?;
    let when = integer(word(words, 2))?.checked_mul(unit).and_then(|ms| ms.checked_add(base));
    let when = when.ok_or_else(|| invalid(command))?;
    let key = key(words, 1)?;
    let Some(held) = view.get(&key)? else { return Ok(Resp::Integer(0)) };
    if !condition.holds(when, goes(&held, view)) {
        return Ok(Resp::Integer(0));
    }
    let expires = time_of(when, view);
    view.put(key, held.value, Some(expires))?;
    Ok(Resp::Integer(1))
}

pub(super) fn persist(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    let key = key(words, 1)?;
    match view.get(&key)? {
        Some(LiveValue { value, expires: Some(_) }) => {
            view.put(key, value, None)?;
            Ok(Resp::Integer(1))
        }
        _ => Ok(Resp::Integer(0)),
    }
}

pub(super) fn ttl(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    let base = now(view);
    tell(words, view, |at| ((at - base).max(0) + 500) / 1_000)
}

pub(super) fn pttl(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    let base = now(view);
    tell(words, view, |at| (at - base).max(0))
}

pub(super) fn expiretime(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    tell(words, view, |at| (at + 500) / 1_000)
}

pub(super) fn pexpiretime(words: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    tell(words, view, |at| at)
}

fn tell(words: &[Bytes], view: &WorkingSet, shape: impl Fn(i64) -> i64) -> Result<Resp, String> {
    let Some(held) = view.get(&key(words, 1)?)? else { return Ok(Resp::Integer(NO_KEY)) };
    Ok(Resp::Integer(goes(&held, view).map_or(NEVER, shape)))
}

const NO_KEY: i64 = -2;
const NEVER: i64 = -1;
