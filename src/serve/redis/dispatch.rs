//! From bytes to jobs: what a client sent is cut into requests, looked up, and answered at once where it concerns the
//! connection or the server alone; the rest is the engine's.
//!
//! A client that does not take its answers is not read from beyond [`MAX_UNSENT`] bytes of them, or [`MAX_WAITING`]
//! requests that are not answered. How long a value is, is known once it is read. So the requests for values that are under way
//! are limited by how long the client's last answers were: to about [`MAX_UNSENT`] bytes, but never to fewer than
//! [`MIN_VALUES`], and never to more than [`MAX_VALUES`], for the next ones may be longer. A client has one request on all keys
//! under way. One answer may be of any length.
//!
//! What is no request is answered with what is wrong with it, and ends the connection, as with Redis; one that speaks HTTP,
//! which a page of the web can make a browser do, is closed at once.

use bytes::Bytes;

use super::commands::{self, Handler};
use super::connection::{Connection, MAX_UNSENT};
use super::engine::{Job, JobKind, RedisCall, ReplyTo, TxStep};
use super::event_loop::RespLoop;
use super::server::RespCounters;
use super::session::SessionEffect;
use crate::wire::resp::Resp;

impl RespLoop {
    /// Reads from a client, and takes its requests. How many.
    pub(super) fn take_requests(&mut self, place: usize) -> usize {
        self.receive(place);
        for taken in 0..MAX_REQUESTS {
            let Some(client) = self.clients.get_mut(place).and_then(Option::as_mut) else { return taken };
            if !client.may_ask() {
                return taken;
            }
            match client.requests.next_request() {
                Ok(Some(words)) => self.take_request(place, words),
                Ok(None) => {
                    client.has_more = false;
                    client.is_ending |= client.has_said_all;
                    return taken;
                }
                Err(malformed) => {
                    self.server.counters.malformed += 1;
                    let number = client.owe();
                    client.answer(number, Resp::Error(format!("ERR {malformed}")));
                    client.is_ending = true;
                    return taken;
                }
            }
        }
        MAX_REQUESTS
    }

    fn take_request(&mut self, place: usize, words: Vec<Bytes>) {
        self.server.counters.commands += 1;
        let Some(client) = self.clients.get_mut(place).and_then(Option::as_mut) else { return };
        if is_http(&words) {
            self.server.counters.malformed += 1;
            self.server.counters.http += 1;
            client.is_gone = true;
            return;
        }
        client.session.asked = self.server.now;
        let number = client.owe();
        let ticket = ReplyTo { place, client: client.session.id, request: number };
        match commands::look_up(&words, client.session.last) {
            Ok(spec) => self.take_call(ticket, RedisCall::new(spec, words)),
            Err(error) => {
                let error = client.session.break_transaction(&words, error);
                self.refuse(ticket, error);
            }
        }
    }

    fn take_call(&mut self, ticket: ReplyTo, mut call: RedisCall) {
        let Some(client) = self.clients.get_mut(ticket.place).and_then(Option::as_mut) else { return };
        client.session.last = Some(call.spec);
        let is_queued = client.session.transaction.is_some();
        // One that is queued runs on the database that is selected by then.
        if !is_queued {
            call.select(client.session.database);
        }
        match &call.spec.run {
            Handler::Session { at_once, .. } if is_queued && !at_once => self.queue(ticket, call),
            Handler::Session { run, .. } => {
                let effect = run(&call.words, &mut client.session, &self.server);
                // `HELLO` is answered in the version that it chose. `EXEC` is answered whole, whatever `CLIENT REPLY` says in it.
                client.speak_anew(ticket.request);
                client.heed_silence();
                self.take_effect(ticket, effect);
            }
            _ if is_queued => self.queue(ticket, call),
            // It is to tell, or to find, what came before it has made of it.
            Handler::Server(_) | Handler::Store(_) if client.waiting() > 1 => client.put_off = Some((ticket, call)),
            Handler::Server(run) => {
                self.server.engine = self.engine.facts();
                let reply = run(&call.words, &self.server);
                self.answer(ticket, reply);
            }
            Handler::Keys { .. } | Handler::Store(_) => {
                // What is done with all keys, or by an operator, may take long, and what follows is to see it.
                client.stalled = call.store.is_some().then_some(ticket.request);
                if call.spec.reads(&call.words) {
                    client.expect_value();
                }
                self.engine.begin(Job { ticket, work: JobKind::One(call) });
                self.note_leaving(ticket.place);
            }
        }
    }

    /// Takes what a client has put off, once all that came before it is answered. Whether there was something.
    pub(super) fn take_put_off(&mut self, place: usize) -> bool {
        let client = self.clients.get_mut(place).and_then(Option::as_mut);
        let put_off = client.filter(|client| client.is_next_put_off()).and_then(|client| client.put_off.take());
        let Some((ticket, call)) = put_off else { return false };
        self.take_call(ticket, call);
        true
    }

    fn queue(&mut self, ticket: ReplyTo, call: RedisCall) {
        let transaction = self.client(ticket).and_then(|client| client.session.transaction.as_mut());
        let reply = transaction.map_or(Resp::Nil, |transaction| transaction.add(call));
        self.answer(ticket, reply);
    }

    fn take_effect(&mut self, ticket: ReplyTo, effect: SessionEffect) {
        match effect {
            SessionEffect::Reply(reply) => {
                self.server.counters.errors += u64::from(matches!(reply, Resp::Error(_)));
                self.answer(ticket, reply);
            }
            SessionEffect::Clients(call) => {
                let reply = self.answer_on_clients(ticket, &call);
                self.answer(ticket, reply);
            }
            SessionEffect::ResetFigures => {
                self.server.counters = RespCounters::default();
                self.answer(ticket, Resp::Simple("OK"));
            }
            SessionEffect::Close(reply) => {
                self.answer(ticket, reply);
                if let Some(client) = self.client(ticket) {
                    client.is_ending = true;
                }
            }
            SessionEffect::Watch(keys) => {
                // `EXEC` needs to know what they were.
                if let Some(client) = self.client(ticket) {
                    client.stalled = Some(ticket.request);
                }
                self.engine.begin(Job { ticket, work: JobKind::Watch(keys) });
            }
            SessionEffect::Execute { watched, calls } => {
                let Some(client) = self.client(ticket) else { return };
                client.expect_value();
                let before = client.session.database;
                let steps = calls.into_iter().map(|call| self.step(ticket, call)).collect();
                if let Some(client) = self.client(ticket).filter(|client| client.session.database != before) {
                    client.stalled = Some(ticket.request);
                    client.session.selected_before = Some((ticket.request, before));
                }
                self.engine.begin(Job { ticket, work: JobKind::Transaction { watched, steps } });
            }
        }
    }

    /// A command of a transaction: what has nothing to do with keys is done first.
    fn step(&mut self, ticket: ReplyTo, mut call: RedisCall) -> TxStep {
        call.select(self.client(ticket).map_or(0, |client| client.session.database));
        match &call.spec.run {
            Handler::Server(run) => {
                self.server.engine = self.engine.facts();
                TxStep::Ready(run(&call.words, &self.server))
            }
            Handler::Session { run, .. } => {
                let Some(client) = self.clients.get_mut(ticket.place).and_then(Option::as_mut) else {
                    return TxStep::Ready(Resp::Nil);
                };
                let effect = run(&call.words, &mut client.session, &self.server);
                client.speak_anew(ticket.request);
                TxStep::Ready(match effect {
                    SessionEffect::Reply(reply) => reply,
                    SessionEffect::Clients(call) => self.answer_on_clients(ticket, &call),
                    // The others are not queued, but for this one.
                    _ => {
                        self.server.counters = RespCounters::default();
                        Resp::Simple("OK")
                    }
                })
            }
            Handler::Keys { .. } | Handler::Store(_) => TxStep::Call(call),
        }
    }

    fn client(&mut self, ticket: ReplyTo) -> Option<&mut Connection> {
        self.clients.get_mut(ticket.place).and_then(Option::as_mut)
    }

    fn answer(&mut self, ticket: ReplyTo, reply: Resp) {
        if let Some(client) = self.client(ticket) {
            client.answer(ticket.request, reply);
        }
    }

    fn refuse(&mut self, ticket: ReplyTo, error: String) {
        self.server.counters.errors += 1;
        self.answer(ticket, Resp::Error(error));
    }
}

impl Connection {
    /// Whether more is read of what it sends.
    pub(super) fn may_send(&self) -> bool {
        !self.has_more && self.may_ask()
    }

    /// Whether another request of it is looked at.
    pub(super) fn may_ask(&self) -> bool {
        let max_values = (MAX_UNSENT / self.recent_length().max(1)).clamp(MIN_VALUES, MAX_VALUES);
        let takes_answers =
            self.unsent() < MAX_UNSENT && self.waiting() < MAX_WAITING && self.values_awaited() < max_values;
        takes_answers && self.stalled.is_none() && self.put_off.is_none() && !self.is_ending && !self.is_gone
    }

    /// Whether it has left so much untaken that it is not read from, and had not when this was last asked.
    pub(super) fn is_newly_held_back(&mut self) -> bool {
        let was_held_back = self.is_held_back;
        self.is_held_back = self.unsent() >= MAX_UNSENT;
        self.is_held_back && !was_held_back
    }

    /// Whether it has something left that can be gone on with at once.
    pub(super) fn wants_a_turn(&self) -> bool {
        self.is_next_put_off() || (self.may_ask() && (self.has_more || self.is_readable))
    }

    /// Whether all that came before the request that was put off is answered.
    fn is_next_put_off(&self) -> bool {
        self.put_off.is_some() && self.waiting() == 1
    }
}

/// What a browser says first, or next: a request line, or a header. Nothing of that is a command of Redis.
fn is_http(words: &[Bytes]) -> bool {
    let first = words.first().map(Bytes::as_ref).unwrap_or_default();
    let has_method = HTTP_METHODS.iter().any(|method| first == method.as_bytes());
    let is_request_line = has_method && words.len() == 3 && words.last().is_some_and(|last| last.starts_with(b"HTTP/"));
    is_request_line || first.eq_ignore_ascii_case(b"host:") || (first.eq_ignore_ascii_case(b"post") && words.len() > 1)
}

/// `GET` is Redis's too, but never with three words.
const HTTP_METHODS: [&str; 10] =
    ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "CONNECT", "TRACE", "PATCH", "PRI"];
/// Requests of one client in one turn.
const MAX_REQUESTS: usize = 1_024;
/// Requests of one client that are not answered yet.
const MAX_WAITING: usize = 10_000;
/// Requests for values that one client may have under way, however long its last answers were.
const MIN_VALUES: usize = 4;
/// And however short they were: 256 MiB, if all of the next ones are values of 1 MiB.
const MAX_VALUES: usize = 256;
