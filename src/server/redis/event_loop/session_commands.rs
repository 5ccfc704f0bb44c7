//! Commands on a client's own session: `HELLO`, `SELECT`, transactions, and its settings under `CLIENT`.

use bytes::Bytes;

use super::server_commands::REDIS_VERSION;
use crate::server::redis::commands::{OK, RespResult, SYNTAX, authenticate, integer, is, map, parse_keys, shown};
use crate::server::redis::engine::{JobKind, args_size};
use crate::server::redis::resp::{MAX_WORDS, Protocol, Resp};
use crate::server::redis::session::{ReplyMode, RespSession, Transaction};
use crate::types::{DATABASES, parse_integer};

pub fn select(args: &[Bytes], session: &mut RespSession) -> RespResult {
    let index = i32::try_from(integer(&args[1])?)
        .map_err(|_| format!("ERR value is out of range, value must between {} and {}", i32::MIN, i32::MAX))?;
    let database = u8::try_from(index).ok().filter(|index| *index < DATABASES);
    session.database = database.ok_or("ERR DB index is out of range")?;
    Ok(OK)
}

pub fn hello(args: &[Bytes], session: &mut RespSession) -> RespResult {
    let protocol = match args.get(1).map(|version| parse_integer(version)) {
        None => session.protocol,
        Some(Some(2)) => Protocol::Resp2,
        Some(Some(3)) => Protocol::Resp3,
        Some(Some(_)) => return Err("NOPROTO unsupported protocol version".to_owned()),
        Some(None) => return Err("ERR Protocol version is not an integer or out of range".to_owned()),
    };

    let mut user = &b"default"[..];
    let mut name = session.name.clone();
    let mut options = args.get(2..).unwrap_or_default();
    while let [option, rest @ ..] = options {
        match rest {
            [given, _password, rest @ ..] if is(option, "auth") => {
                user = &given[..];
                options = rest;
            }
            [given, rest @ ..] if is(option, "setname") => {
                name = parse_name(given)?;
                options = rest;
            }
            _ => return Err(format!("ERR Syntax error in HELLO option '{}'", shown(option))),
        }
    }
    authenticate(user)?;

    // The session changes only now, so a `HELLO` that fails has no effect.
    session.name = name;
    session.protocol = protocol;
    Ok(map([
        ("server", Resp::bulk("redis")),
        ("version", Resp::bulk(REDIS_VERSION)),
        ("proto", Resp::Integer(protocol_version(session))),
        ("id", Resp::Integer(session.id as i64)),
        ("mode", Resp::bulk("standalone")),
        ("role", Resp::bulk("master")),
        ("modules", Resp::Array(Vec::new())),
    ]))
}

pub fn protocol_version(session: &RespSession) -> i64 {
    if session.protocol == Protocol::Resp3 { 3 } else { 2 }
}

pub fn quit(session: &mut RespSession) -> RespResult {
    session.is_closing = true;
    Ok(OK)
}

pub fn reset(session: &mut RespSession) -> RespResult {
    session.protocol = Protocol::default();
    session.database = 0;
    session.name.clear();
    session.end_transaction();
    if session.reply_mode == ReplyMode::Off {
        session.reply_mode = ReplyMode::On;
    }
    Ok(Resp::Simple("RESET"))
}

pub fn multi(session: &mut RespSession) -> RespResult {
    if session.transaction.is_some() {
        return Err("ERR MULTI calls can not be nested".to_owned());
    }
    session.transaction = Some(Transaction::default());
    Ok(OK)
}

pub fn exec(session: &mut RespSession) -> Result<JobKind, String> {
    let transaction = session.transaction.take().ok_or("ERR EXEC without MULTI")?;
    // The watches end even if the transaction has failed.
    let watched = session.watched.take();
    if transaction.has_failed {
        return Err("EXECABORT Transaction discarded because of previous errors.".to_owned());
    }
    Ok(JobKind::Transaction { watched, steps: transaction.steps })
}

pub fn discard(session: &mut RespSession) -> RespResult {
    if session.transaction.is_none() {
        return Err("ERR DISCARD without MULTI".to_owned());
    }
    session.end_transaction();
    Ok(OK)
}

pub fn watch(args: &[Bytes], session: &mut RespSession) -> Result<JobKind, String> {
    if session.transaction.is_some() {
        return Err("ERR WATCH inside MULTI is not allowed".to_owned());
    }
    // A client may watch about as many keys as fit into one request.
    if session.watched.borrow().len() + args.len() > MAX_WORDS {
        return Err("ERR too many keys are watched".to_owned());
    }

    // The count is not reset when the watches end, so it may still be that of earlier ones.
    if session.watched.borrow().is_empty() {
        session.watched_bytes = 0;
    }
    session.watched_bytes += args_size(args);
    Ok(JobKind::Watch { keys: parse_keys(&args[1..])?, into: session.watched.clone() })
}

pub fn unwatch(session: &mut RespSession) -> RespResult {
    session.watched.take();
    Ok(OK)
}

pub fn getname(session: &RespSession) -> RespResult {
    Ok(if session.name.is_empty() { Resp::Nil } else { Resp::bulk(session.name.clone()) })
}

pub fn setname(args: &[Bytes], session: &mut RespSession) -> RespResult {
    session.name = parse_name(&args[2])?;
    Ok(OK)
}

/// Parses a client's name. It must be a single word, because `CLIENT LIST` separates fields by spaces.
fn parse_name(arg: &[u8]) -> Result<String, &'static str> {
    if !arg.iter().all(u8::is_ascii_graphic) {
        return Err("ERR Client names cannot contain spaces, newlines or special characters.");
    }
    Ok(shown(arg))
}

/// `CLIENT NO-EVICT` is accepted, but has no effect: the client can still be evicted for its memory.
pub fn no_evict(args: &[Bytes]) -> RespResult {
    if is(&args[2], "on") || is(&args[2], "off") { Ok(OK) } else { Err(SYNTAX.to_owned()) }
}

/// `CLIENT REPLY`. The new mode applies to this command's own reply too.
pub fn reply(args: &[Bytes], session: &mut RespSession) -> RespResult {
    session.reply_mode = match &args[2] {
        mode if is(mode, "on") => ReplyMode::On,
        mode if is(mode, "off") || (is(mode, "skip") && session.reply_mode == ReplyMode::Off) => ReplyMode::Off,
        mode if is(mode, "skip") => ReplyMode::SkipNext,
        _ => return Err(SYNTAX.to_owned()),
    };
    Ok(OK)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::redis::watched_keys::WatchedKeys;
    use crate::types::Key;

    #[test]
    fn watched_keys_are_limited() {
        let mut session = RespSession::default();
        let (watched_keys, key) = (WatchedKeys::default(), Key::new("k").unwrap());
        session.watched.replace((2..MAX_WORDS).map(|_| watched_keys.watch(&key, None)).collect());
        assert!(matches!(watch(&["watch", "a"].map(Bytes::from), &mut session), Ok(JobKind::Watch { .. })));
        let refused = watch(&["watch", "a", "b"].map(Bytes::from), &mut session);
        assert!(refused.is_err());
    }
}
