//! Dispatches requests. Commands on the connection or the server run at once; all others become jobs for the engine.
//!
//! An invalid request gets an error reply; then the connection is closed, as in Redis. A connection that speaks HTTP is closed
//! without a reply, because a web page can make a browser send that.

use bytes::Bytes;

use super::{RespLoop, client_commands, server_commands, session_commands};
use crate::server::redis::commands::{self, Handler, LoopCommand, RespResult};
use crate::server::redis::engine::{Job, JobKind, RedisCall, ReplyTo, TxStep};
use crate::server::redis::resp::Resp;

impl RespLoop {
    /// Reads from a client and dispatches its requests. Returns their number.
    pub fn dispatch_requests(&mut self, slot: usize) -> usize {
        let received = self.connections.at(slot).receive(&mut self.read_buffer);
        self.server.counters.received_bytes += received as u64;

        for count in 0..MAX_REQUESTS {
            let connection = self.connections.at(slot);
            if !connection.accepts_requests() {
                return count;
            }
            match connection.parser.next_request() {
                Ok(Some(args)) => self.dispatch_request(slot, args),
                Ok(None) => {
                    connection.input.has_unparsed = false;
                    // The end of the stream counts only now, so that the requests before it are still answered.
                    connection.session.is_closing |= connection.input.is_at_end;
                    return count;
                }
                Err(malformed) => {
                    self.server.counters.malformed += 1;
                    let request = connection.begin_request();
                    connection.reply(request, Resp::Error(format!("ERR {malformed}")));
                    connection.session.is_closing = true;
                    return count;
                }
            }
        }
        MAX_REQUESTS
    }

    /// Dispatches a request. The parser yields no empty ones.
    fn dispatch_request(&mut self, slot: usize, args: Vec<Bytes>) {
        let connection = self.connections.at(slot);
        let counters = &mut self.server.counters;
        counters.commands += 1;
        if is_http(&args) {
            counters.malformed += 1;
            counters.http += 1;
            connection.is_dead = true;
            return;
        }

        connection.session.last_active = self.server.now;
        let request = connection.begin_request();
        let reply_to = ReplyTo { slot, client: connection.session.id, request, bytes: 0 };
        match commands::look_up(&args, connection.session.last_command) {
            Ok(command) => self.dispatch(reply_to, RedisCall::new(command, args)),
            Err(error) => {
                counters.errors += 1;
                let reply = connection.session.reject(&args[0], error);
                connection.reply(reply_to.request, reply);
            }
        }
    }

    /// Dispatches a client's deferred request if it is due. Returns true if it was.
    pub fn dispatch_deferred(&mut self, slot: usize) -> bool {
        let connection = self.connections.at(slot);
        if !connection.is_deferred_due() {
            return false;
        }
        let Some((reply_to, call)) = connection.deferred.take() else { return false };
        self.dispatch(reply_to, call);
        true
    }

    fn dispatch(&mut self, reply_to: ReplyTo, mut call: RedisCall) {
        let connection = self.connections.at(reply_to.slot);
        connection.session.last_command = Some(call.command);
        if let Some(transaction) = &mut connection.session.transaction
            && !call.command.is_immediate()
        {
            let reply = transaction.queue(call);
            connection.reply(reply_to.request, reply);
            return;
        }
        // Commands on the server or on the whole store must see the effects of the client's earlier requests.
        if (call.command.is_on_server() || call.store.is_some()) && connection.replies.pending() > 1 {
            connection.deferred = Some((reply_to, call));
            return;
        }

        call.select(connection.session.database);
        let result = match call.command.handler {
            Handler::Keys { .. } | Handler::Store(_) => return self.begin_call(reply_to, call),
            Handler::Loop(command) => self.run_in_loop(reply_to.slot, command, &call.args),
            Handler::Exec => match session_commands::exec(&mut connection.session) {
                Ok(kind) => return self.begin_watch_or_exec(reply_to, kind),
                Err(error) => Err(error),
            },
            Handler::Watch => match session_commands::watch(&call.args, &mut connection.session) {
                Ok(kind) => return self.begin_watch_or_exec(reply_to, kind),
                Err(error) => Err(error),
            },
        };

        // No job was started, so the engine will not answer this request.
        self.server.counters.errors += u64::from(result.is_err());
        let connection = self.connections.at(reply_to.slot);
        connection.update_newest_reply(false);
        connection.reply(reply_to.request, result.unwrap_or_else(Resp::Error));
    }

    /// Runs a command that does not need the engine, for the client in `slot`.
    fn run_in_loop(&mut self, slot: usize, command: LoopCommand, args: &[Bytes]) -> RespResult {
        let session = &mut self.connections.at(slot).session;
        match command {
            LoopCommand::ClientGetName => session_commands::getname(session),
            LoopCommand::ClientId => Ok(Resp::Integer(session.id as i64)),
            LoopCommand::ClientInfo => client_commands::info(self, slot),
            LoopCommand::ClientKill => client_commands::kill(args, self, slot),
            LoopCommand::ClientList => client_commands::list(args, self),
            LoopCommand::ClientNoEvict => session_commands::no_evict(args),
            LoopCommand::ClientReply => session_commands::reply(args, session),
            LoopCommand::ClientSetName => session_commands::setname(args, session),
            LoopCommand::ConfigGet => Ok(server_commands::config_get(args, self.server_info())),
            LoopCommand::ConfigResetStat => server_commands::config_resetstat(&mut self.server),
            LoopCommand::ConfigRewrite => Ok(Resp::Error(server_commands::NO_CONFIG_FILE.to_owned())),
            LoopCommand::ConfigSet => Ok(server_commands::config_set(args, self.server_info())),
            LoopCommand::Discard => session_commands::discard(session),
            LoopCommand::Hello => session_commands::hello(args, session),
            LoopCommand::Info => Ok(server_commands::info(args, self.server_info())),
            LoopCommand::Multi => session_commands::multi(session),
            LoopCommand::Quit => session_commands::quit(session),
            LoopCommand::Reset => session_commands::reset(session),
            LoopCommand::Select => session_commands::select(args, session),
            LoopCommand::Unwatch => session_commands::unwatch(session),
        }
    }

    fn begin_call(&mut self, reply_to: ReplyTo, call: RedisCall) {
        let connection = self.connections.at(reply_to.slot);
        // A command on the whole store may take long, and later requests must see its effect.
        connection.blocked_on = call.store.is_some().then_some(reply_to.request);
        if call.reads() {
            connection.replies.expect_value();
        }
        self.begin_job(reply_to, JobKind::One(call));
        self.note_half_closed(reply_to.slot);
    }

    fn begin_watch_or_exec(&mut self, reply_to: ReplyTo, mut kind: JobKind) {
        let ReplyTo { slot, request, .. } = reply_to;
        if let JobKind::Transaction { steps, .. } = &mut kind {
            let database = self.connections.at(slot).session.database;
            // The steps that need no engine run now, in order, so a `SELECT` applies to the steps after it.
            for step in steps {
                let TxStep::Call(call) = step else { continue };
                call.select(self.connections.at(slot).session.database);
                if let Handler::Loop(command) = call.command.handler {
                    let result = self.run_in_loop(slot, command, &call.args);
                    *step = TxStep::Ready(result.unwrap_or_else(Resp::Error));
                }
            }
            let connection = self.connections.at(slot);
            connection.replies.expect_value();
            // A step may have been `HELLO`.
            connection.update_newest_reply(true);
            // The database of later requests depends on whether the transaction is aborted.
            if connection.session.database != database {
                connection.blocked_on = Some(request);
                connection.session.database_before = Some((request, database));
            }
        } else {
            // A later `EXEC` needs the watches.
            self.connections.at(slot).blocked_on = Some(request);
        }
        self.begin_job(reply_to, kind);
    }

    fn begin_job(&mut self, reply_to: ReplyTo, kind: JobKind) {
        let reply_to = ReplyTo { bytes: kind.size(), ..reply_to };
        self.connections.begin_job(reply_to);
        self.jobs.push(Job { reply_to, kind });
    }
}

/// Returns true for an HTTP request line or `Host` header, or the TLS handshake of HTTPS. None is a Redis command.
fn is_http(args: &[Bytes]) -> bool {
    let first = &args[0];
    let has_method = HTTP_METHODS.iter().any(|method| first == method.as_bytes());
    let is_request_line = has_method && args.len() == 3 && args[2].starts_with(b"HTTP/");
    // A page chooses parts of a handshake, such as the session ticket, and could put commands there.
    let is_tls = first.starts_with(b"\x16\x03");
    is_request_line
        || is_tls
        || first.eq_ignore_ascii_case(b"host:")
        || (first.eq_ignore_ascii_case(b"post") && args.len() > 1)
}

/// Redis has a `GET` too, but never with three words.
const HTTP_METHODS: [&str; 10] =
    ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "CONNECT", "TRACE", "PATCH", "PRI"];
/// The most requests of one client in one turn.
const MAX_REQUESTS: usize = 1_024;
