//! Commands on the connection, and those that need neither keys nor anything else.

use bytes::Bytes;

use super::super::server::ServerInfo;
use super::super::session::{ReplyMode, RespSession, SessionEffect};
use super::super::working_set::WorkingSet;
use super::numbers::{integer, integer_or};
use super::{SYNTAX, clients, is, shown, word, wrong_number};
use crate::types::{DATABASES, Time};
use crate::wire::resp::{Protocol, Resp};

pub(super) fn ping(words: &[Bytes], _: &mut WorkingSet) -> Result<Resp, String> {
    match words {
        [_] => Ok(Resp::Simple("PONG")),
        [_, text] => Ok(Resp::Bulk(text.clone())),
        _ => Err(wrong_number("ping")),
    }
}

pub(super) fn echo(words: &[Bytes], _: &mut WorkingSet) -> Result<Resp, String> {
    Ok(words.get(1).map_or(Resp::Nil, |text| Resp::Bulk(text.clone())))
}

pub(super) fn time(_: &[Bytes], view: &mut WorkingSet) -> Result<Resp, String> {
    let Time(now) = view.unix_of(view.now());
    let parts = [now / Time::SECOND.0, now % Time::SECOND.0];
    Ok(Resp::Array(parts.map(|part| Resp::bulk(part.to_string())).into()))
}

pub(super) fn select(words: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    SessionEffect::Reply(match database(word(words, 1)) {
        Ok(database) => {
            session.database = database;
            Resp::Simple("OK")
        }
        Err(error) => Resp::Error(error),
    })
}

fn database(number: &[u8]) -> Result<u8, String> {
    let number = integer(number)?;
    if i32::try_from(number).is_err() {
        return Err(format!("ERR value is out of range, value must between {} and {}", i32::MIN, i32::MAX));
    }
    let database = u8::try_from(number).ok().filter(|database| *database < DATABASES);
    database.ok_or_else(|| "ERR DB index is out of range".to_owned())
}

/// There are no passwords: the one user that there is may say any.
pub(super) fn auth(words: &[Bytes], _: &mut WorkingSet) -> Result<Resp, String> {
    match words {
        [_, _] => Err("ERR AUTH <password> called without any password configured for the default user. \
                       Are you sure your configuration is correct?"
            .to_owned()),
        [_, user, _] => authenticate(user).map(|()| Resp::Simple("OK")),
        _ => Err(SYNTAX.to_owned()),
    }
}

fn authenticate(user: &[u8]) -> Result<(), String> {
    let is_known = user == b"default";
    is_known.then_some(()).ok_or_else(|| "WRONGPASS invalid username-password pair or user is disabled.".to_owned())
}

pub(super) fn hello(words: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    SessionEffect::Reply(greet(words, session).unwrap_or_else(Resp::Error))
}

fn greet(words: &[Bytes], session: &mut RespSession) -> Result<Resp, String> {
    let mut protocol = session.protocol;
    if words.len() > 1 {
        let version = integer_or(word(words, 1), "ERR Protocol version is not an integer or out of range")?;
        protocol = match version {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => return Err("NOPROTO unsupported protocol version".to_owned()),
        };
    }
    let (mut user, mut name) = (None, None);
    let mut options = words.get(2..).unwrap_or_default();
    while let [option, rest @ ..] = options {
        options = match rest {
            [who, _, rest @ ..] if is(option, "auth") => {
                user = Some(who);
                rest
            }
            [own, rest @ ..] if is(option, "setname") => {
                name = Some(clients::name(own, "Client names")?);
                rest
            }
            _ => return Err(format!("ERR Syntax error in HELLO option '{}'", shown(option, option.len()))),
        };
    }
    user.map_or(Ok(()), |user| authenticate(user))?;
    session.name = name.unwrap_or_else(|| std::mem::take(&mut session.name));
    session.protocol = protocol;
    let number = if protocol == Protocol::Resp3 { 3 } else { 2 };
    let pairs = [
        ("server", Resp::bulk("redis")),
        ("version", Resp::bulk(super::server::REDIS_VERSION)),
        ("proto", Resp::Integer(number)),
        ("id", Resp::Integer(session.id as i64)),
        ("mode", Resp::bulk("standalone")),
        ("role", Resp::bulk("master")),
        ("modules", Resp::Array(Vec::new())),
    ];
    Ok(Resp::Map(pairs.into_iter().map(|(name, value)| (Resp::bulk(name), value)).collect()))
}

pub(super) fn quit(_: &[Bytes], _: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    SessionEffect::Close(Resp::Simple("OK"))
}

pub(super) fn reset(_: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    session.protocol = Protocol::default();
    session.database = 0;
    session.name.clear();
    session.transaction = None;
    session.watched.clear();
    if session.silence == ReplyMode::All {
        session.silence = ReplyMode::No;
    }
    SessionEffect::Reply(Resp::Simple("RESET"))
}
