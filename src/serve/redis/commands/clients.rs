//! `CLIENT` and its subcommands: what a connection says of itself, and asks of the others.

use bytes::Bytes;

use super::super::clients::{ClientFilter, ClientsCall};
use super::super::server::ServerInfo;
use super::super::session::{ReplyMode, RespSession, SessionEffect};
use super::numbers::integer_or;
use super::{SYNTAX, is, shown, word};
use crate::wire::resp::Resp;

pub(super) fn id(_: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    SessionEffect::Reply(Resp::Integer(session.id as i64))
}

pub(super) fn getname(_: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    let name = Some(&session.name).filter(|name| !name.is_empty());
    SessionEffect::Reply(name.map_or(Resp::Nil, |name| Resp::bulk(name.clone())))
}

pub(super) fn setname(words: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    done(name(word(words, 2), "Client names").map(|name| session.name = name))
}

/// What a client may say of itself: it is shown in lines of words.
pub(super) fn name(text: &[u8], what: &str) -> Result<String, String> {
    match std::str::from_utf8(text) {
        Ok(name) if text.iter().all(u8::is_ascii_graphic) => Ok(name.to_owned()),
        _ => Err(format!("ERR {what} cannot contain spaces, newlines or special characters.")),
    }
}

pub(super) fn info(_: &[Bytes], _: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    SessionEffect::Clients(ClientsCall::Info)
}

pub(super) fn list(words: &[Bytes], _: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    let mut chosen = ClientFilter::default();
    let read = match words.get(2..).unwrap_or_default() {
        [] => Ok(()),
        [option, kind] if is(option, "type") => read_type(kind, &mut chosen),
        [option, ids @ ..] if is(option, "id") && !ids.is_empty() => {
            let ids = ids.iter().map(|id| read_id(id, "ERR Invalid client ID"));
            ids.collect::<Result<_, _>>().map(|ids| chosen.ids = Some(ids))
        }
        _ => Err(SYNTAX.to_owned()),
    };
    match read {
        Ok(()) => SessionEffect::Clients(ClientsCall::List(chosen)),
        Err(error) => SessionEffect::Reply(Resp::Error(error)),
    }
}

pub(super) fn kill(words: &[Bytes], _: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    let call = match words.get(2..).unwrap_or_default() {
        [address] => Ok(ClientsCall::KillOne(text(address))),
        options => read_kill(options),
    };
    match call {
        Ok(call) => SessionEffect::Clients(call),
        Err(error) => SessionEffect::Reply(Resp::Error(error)),
    }
}

fn read_kill(words: &[Bytes]) -> Result<ClientsCall, String> {
    let (mut chosen, mut skips_me) = (ClientFilter::default(), true);
    let (options, rest) = words.as_chunks::<2>();
    for [option, argument] in options {
        if is(option, "id") {
            chosen.ids = Some(vec![read_id(argument, "ERR client-id should be greater than 0")?]);
        } else if is(option, "type") {
            read_type(argument, &mut chosen)?;
        } else if is(option, "addr") {
            chosen.address = Some(text(argument));
        } else if is(option, "laddr") {
            chosen.local = Some(text(argument));
        } else if is(option, "user") {
            if argument.as_ref() != b"default" {
                return Err(format!("ERR No such user '{}'", shown(argument, argument.len())));
            }
        } else if is(option, "skipme") && (is(argument, "yes") || is(argument, "no")) {
            skips_me = is(argument, "yes");
        } else {
            return Err(SYNTAX.to_owned());
        }
    }
    if rest.is_empty() { Ok(ClientsCall::Kill { chosen, skips_me }) } else { Err(SYNTAX.to_owned()) }
}

fn read_id(text: &[u8], wrong: &str) -> Result<u64, String> {
    let id = integer_or(text, wrong)?;
    u64::try_from(id).ok().filter(|id| *id > 0).ok_or_else(|| wrong.to_owned())
}

fn read_type(kind: &[u8], chosen: &mut ClientFilter) -> Result<(), String> {
    if ["master", "replica", "slave", "pubsub"].iter().any(|name| is(kind, name)) {
        chosen.nobody = true;
    } else if !is(kind, "normal") {
        return Err(format!("ERR Unknown client type '{}'", shown(kind, kind.len())));
    }
    Ok(())
}

/// Nobody is evicted: to be left out is granted.
pub(super) fn on_or_off(words: &[Bytes], _: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    let is_either = ["on", "off"].iter().any(|either| is(word(words, 2), either));
    done(if is_either { Ok(()) } else { Err(SYNTAX.to_owned()) })
}

/// Itself it is answered only if commands are from now on.
pub(super) fn reply(words: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    let option = word(words, 2);
    session.silence = if is(option, "on") {
        ReplyMode::No
    } else if is(option, "off") || (is(option, "skip") && session.silence == ReplyMode::All) {
        ReplyMode::All
    } else if is(option, "skip") {
        ReplyMode::Next
    } else {
        return done(Err(SYNTAX.to_owned()));
    };
    done(Ok(()))
}

fn text(word: &[u8]) -> String {
    String::from_utf8_lossy(word).into_owned()
}

fn done(result: Result<(), String>) -> SessionEffect {
    SessionEffect::Reply(result.map_or_else(Resp::Error, |()| Resp::Simple("OK")))
}
