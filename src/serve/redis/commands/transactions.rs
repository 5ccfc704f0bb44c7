//! `MULTI` and what belongs to it.

use std::mem::take;

use bytes::Bytes;

use super::super::server::ServerInfo;
use super::super::session::{RespSession, SessionEffect, Transaction};
use super::all_keys;
use crate::wire::resp::{MAX_WORDS, Resp};

pub(super) fn multi(_: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    if session.transaction.is_some() {
        return refused("ERR MULTI calls can not be nested");
    }
    session.transaction = Some(Transaction::default());
    SessionEffect::Reply(Resp::Simple("OK"))
}

pub(super) fn exec(_: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    let Some(transaction) = session.transaction.take() else { return refused("ERR EXEC without MULTI") };
    let watched = take(&mut session.watched);
    if transaction.is_broken {
        return refused("EXECABORT Transaction discarded because of previous errors.");
    }
    SessionEffect::Execute { watched, calls: transaction.calls }
}

pub(super) fn discard(_: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    if session.transaction.take().is_none() {
        return refused("ERR DISCARD without MULTI");
    }
    session.watched.clear();
    SessionEffect::Reply(Resp::Simple("OK"))
}

pub(super) fn watch(words: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    if session.transaction.is_some() {
        return refused("ERR WATCH inside MULTI is not allowed");
    }
    if session.watched.len() + words.len() > MAX_WATCHED {
        return refused("ERR too many keys are watched");
    }
    match all_keys(words.iter().skip(1)) {
        Ok(keys) => SessionEffect::Watch(keys),
        Err(error) => SessionEffect::Reply(Resp::Error(error)),
    }
}

pub(super) fn unwatch(_: &[Bytes], session: &mut RespSession, _: &ServerInfo) -> SessionEffect {
    session.watched.clear();
    SessionEffect::Reply(Resp::Simple("OK"))
}

/// Of one client: as many as a request has words.
const MAX_WATCHED: usize = MAX_WORDS;

fn refused(error: &str) -> SessionEffect {
    SessionEffect::Reply(Resp::Error(error.to_owned()))
}
