//! Commands on connections: `HELLO`, `SELECT`, `CLIENT`, transactions, and those that need no state, such as `PING`.

use bytes::Bytes;

use super::server::REDIS_VERSION;
use super::{OK, RespResult, SYNTAX, integer, is, map, parse_keys, shown, wrong_arity};
use crate::server::redis::connection::Connection;
use crate::server::redis::engine::{JobKind, args_size};
use crate::server::redis::event_loop::{RespLoop, ServerInfo};
use crate::server::redis::resp::{MAX_WORDS, Protocol, Resp};
use crate::server::redis::session::{ReplyMode, RespSession, Transaction};
use crate::server::redis::working_set::WorkingSet;
use crate::types::{DATABASES, Time, parse_integer};

pub fn ping(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    match args {
        [_] => Ok(Resp::Simple("PONG")),
        [_, text] => Ok(Resp::Bulk(text.clone())),
        _ => Err(wrong_arity("ping")),
    }
}

pub fn time(_: &[Bytes], keys: &mut WorkingSet) -> RespResult {
    let Time(now) = keys.unix_time(keys.now);
    let seconds = now / Time::SECOND.0;
    let micros = now % Time::SECOND.0;
    Ok(Resp::Array(vec![Resp::bulk(seconds.to_string()), Resp::bulk(micros.to_string())]))
}

pub fn select(args: &[Bytes], session: &mut RespSession) -> RespResult {
    let index = i32::try_from(integer(&args[1])?)
        .map_err(|_| format!("ERR value is out of range, value must between {} and {}", i32::MIN, i32::MAX))?;
    let database = u8::try_from(index).ok().filter(|index| *index < DATABASES);
    session.database = database.ok_or("ERR DB index is out of range")?;
    Ok(OK)
}

pub fn auth(args: &[Bytes], _: &mut WorkingSet) -> RespResult {
    match args {
        [_, _] => Err("ERR AUTH <password> called without any password configured for the default user. \
                       Are you sure your configuration is correct?"
            .to_owned()),
        [_, user, _] => authenticate(user),
        _ => Err(SYNTAX.to_owned()),
    }
}

/// Accepts the only user, `default`, with any password.
fn authenticate(user: &[u8]) -> RespResult {
    if user == b"default" {
        Ok(OK)
    } else {
        Err("WRONGPASS invalid username-password pair or user is disabled.".into())
    }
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

fn protocol_version(session: &RespSession) -> i64 {
    if session.protocol == Protocol::Resp3 { 3 } else { 2 }
}

pub fn quit(_: &[Bytes], session: &mut RespSession) -> RespResult {
    session.is_closing = true;
    Ok(OK)
}

pub fn reset(_: &[Bytes], session: &mut RespSession) -> RespResult {
    session.protocol = Protocol::default();
    session.database = 0;
    session.name.clear();
    session.end_transaction();
    if session.reply_mode == ReplyMode::Off {
        session.reply_mode = ReplyMode::On;
    }
    Ok(Resp::Simple("RESET"))
}

pub fn multi(_: &[Bytes], session: &mut RespSession) -> RespResult {
    if session.transaction.is_some() {
        return Err("ERR MULTI calls can not be nested".to_owned());
    }
    session.transaction = Some(Transaction::default());
    Ok(OK)
}

pub fn exec(_: &[Bytes], session: &mut RespSession) -> Result<JobKind, String> {
    let transaction = session.transaction.take().ok_or("ERR EXEC without MULTI")?;
    // The watches end even if the transaction has failed.
    let watched = session.watched.take();
    if transaction.has_failed {
        return Err("EXECABORT Transaction discarded because of previous errors.".to_owned());
    }
    Ok(JobKind::Transaction { watched, steps: transaction.steps })
}

pub fn discard(_: &[Bytes], session: &mut RespSession) -> RespResult {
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

pub fn unwatch(_: &[Bytes], session: &mut RespSession) -> RespResult {
    session.watched.take();
    Ok(OK)
}

pub fn getname(_: &[Bytes], session: &mut RespSession) -> RespResult {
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
pub fn no_evict(args: &[Bytes], _: &mut RespSession) -> RespResult {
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

/// `CLIENT INFO`.
pub fn info(_: &[Bytes], event_loop: &mut RespLoop, slot: usize) -> RespResult {
    Ok(Resp::Text(client_line(event_loop.connections.at(slot), &event_loop.server)))
}

/// `CLIENT LIST`.
pub fn list(args: &[Bytes], RespLoop { connections, server, .. }: &mut RespLoop, _: usize) -> RespResult {
    let mut filter = ClientFilter::default();
    match &args[2..] {
        [] => {}
        [option, kind] if is(option, "type") => filter.matches_none = !is_normal_type(kind)?,
        [option, ids @ ..] if is(option, "id") && !ids.is_empty() => {
            filter.ids = Some(ids.iter().map(|id| parse_id(id)).collect::<Option<_>>().ok_or("ERR Invalid client ID")?);
        }
        _ => return Err(SYNTAX.to_owned()),
    }
    let listed = connections.iter().filter(|(_, connection)| filter.matches(&connection.session, server));
    Ok(Resp::Text(listed.map(|(_, connection)| client_line(connection, server)).collect()))
}

/// `CLIENT KILL`, with an address or with filters.
pub fn kill(args: &[Bytes], event_loop: &mut RespLoop, slot: usize) -> RespResult {
    let mut filter = ClientFilter::default();
    // The form with only an address may close the caller too, and is not answered with a number.
    if let [address] = &args[2..] {
        let killed = close_matching(event_loop, &ClientFilter { address: Some(&address[..]), ..filter }, slot, false);
        return Ok(if killed > 0 { OK } else { Resp::Error("ERR No such client".to_owned()) });
    }

    let mut skips_me = true;
    for option in args[2..].chunks(2) {
        match option {
            [name, id] if is(name, "id") => {
                filter.ids = Some(vec![parse_id(id).ok_or("ERR client-id should be greater than 0")?]);
            }
            [name, kind] if is(name, "type") => filter.matches_none |= !is_normal_type(kind)?,
            [name, address] if is(name, "addr") => filter.address = Some(&address[..]),
            [name, address] if is(name, "laddr") => filter.local_address = Some(&address[..]),
            [name, user] if is(name, "user") && user == "default" => {}
            [name, user] if is(name, "user") => return Err(format!("ERR No such user '{}'", shown(user))),
            [name, flag] if is(name, "skipme") && (is(flag, "yes") || is(flag, "no")) => skips_me = is(flag, "yes"),
            _ => return Err(SYNTAX.to_owned()),
        }
    }
    Ok(Resp::Integer(close_matching(event_loop, &filter, slot, skips_me)))
}

/// Closes the connections that match, and returns their number. The `caller` gets its reply before it is closed.
fn close_matching(event_loop: &mut RespLoop, filter: &ClientFilter<'_>, caller: usize, skips_caller: bool) -> i64 {
    let RespLoop { connections, server, .. } = event_loop;
    let matching = connections.iter().filter(|(_, other)| !other.is_dead && filter.matches(&other.session, server));
    let slots: Vec<_> = matching.map(|(slot, _)| slot).filter(|slot| !(skips_caller && *slot == caller)).collect();
    for &slot in &slots {
        if slot == caller {
            connections.at(slot).session.is_closing = true;
        } else {
            connections.kill(slot);
        }
    }
    slots.len() as i64
}

/// Selects the clients that meet all given conditions.
#[derive(Default)]
struct ClientFilter<'a> {
    ids: Option<Vec<u64>>,
    address: Option<&'a [u8]>,
    local_address: Option<&'a [u8]>,
    /// Set for a type that no client has here, such as `replica`.
    matches_none: bool,
}

impl ClientFilter<'_> {
    fn matches(&self, session: &RespSession, server: &ServerInfo) -> bool {
        !self.matches_none
            && self.ids.as_ref().is_none_or(|ids| ids.contains(&session.id))
            && self.address.is_none_or(|address| address == session.address.as_bytes())
            && self.local_address.is_none_or(|address| address == server.address.to_string().as_bytes())
    }
}

fn parse_id(arg: &[u8]) -> Option<u64> {
    u64::try_from(parse_integer(arg)?).ok().filter(|id| *id > 0)
}

fn is_normal_type(kind: &[u8]) -> Result<bool, String> {
    let is_known = ["normal", "master", "replica", "slave", "pubsub"].iter().any(|name| is(kind, name));
    if is_known { Ok(is(kind, "normal")) } else { Err(format!("ERR Unknown client type '{}'", shown(kind))) }
}

/// Returns a client's line in `CLIENT LIST`.
fn client_line(connection: &Connection, server: &ServerInfo) -> String {
    let session @ RespSession { id, address, name, database, transaction, .. } = &connection.session;
    let local = server.address;
    let age = server.now.since(session.connected).0 / Time::SECOND.0;
    let idle = server.now.since(session.last_active).0 / Time::SECOND.0;
    let flags = if transaction.is_some() { 'x' } else { 'N' };
    let queued = transaction.as_ref().map_or(-1, |transaction| transaction.steps.len() as i64);
    let watched = session.watched.borrow().len();
    let unsent = connection.replies.unsent();
    let command = session.last_command.map_or("NULL", |command| command.name);
    let protocol = protocol_version(session);
    format!(
        "id={id} addr={address} laddr={local} name={name} age={age} idle={idle} flags={flags} db={database} sub=0 psub=0 \
         ssub=0 multi={queued} watch={watched} omem={unsent} cmd={command} user=default resp={protocol}\n"
    )
}
