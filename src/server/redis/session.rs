//! The state that commands keep for a client: protocol version, database, transaction and watched keys.

use std::cell::RefCell;
use std::rc::Rc;

use bytes::Bytes;

use super::commands::RedisCommand;
use super::engine::{RedisCall, TxStep};
use super::watched_keys::KeyWatch;
use crate::server::redis::resp::{MAX_REQUEST_BYTES, Protocol, Resp};
use crate::types::Time;

/// The state of one client. Its times are on the event loop's clock.
#[derive(Default)]
pub struct RespSession {
    pub id: u64,
    pub address: String,
    pub protocol: Protocol,
    /// The name from `CLIENT SETNAME`.
    pub name: String,
    pub database: u8,
    /// The database to return to if the running `EXEC`, which contains a `SELECT`, is aborted; with that request's number.
    pub database_before: Option<(u64, u8)>,
    pub reply_mode: ReplyMode,
    pub connected: Time,
    pub last_active: Time,
    pub last_command: Option<&'static RedisCommand>,
    /// The transaction that `MULTI` has opened.
    pub transaction: Option<Transaction>,
    pub watched: Rc<RefCell<Vec<KeyWatch>>>,
    /// The approximate memory of `watched` in bytes, unless that is empty.
    pub watched_bytes: usize,
    /// No further request is read, and the connection closes after the last reply.
    pub is_closing: bool,
}

/// The setting of `CLIENT REPLY`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ReplyMode {
    #[default]
    On,
    /// Neither the current command nor the next gets a reply.
    SkipNext,
    /// The current command gets no reply.
    Skip,
    Off,
}

/// The commands that wait for `EXEC`.
#[derive(Default)]
pub struct Transaction {
    pub steps: Vec<TxStep>,
    /// The approximate memory of the steps, in bytes.
    bytes: usize,
    /// A command was rejected, so `EXEC` will fail.
    pub has_failed: bool,
}

impl RespSession {
    /// Returns about the memory that the client's commands have left here, in bytes.
    pub fn size(&self) -> usize {
        // A transaction that became too large has dropped its steps, but still has their count of bytes.
        let queued = match &self.transaction {
            Some(transaction) if !transaction.steps.is_empty() => transaction.bytes,
            _ => 0,
        };
        let watched = if self.watched.borrow().is_empty() { 0 } else { self.watched_bytes };
        self.name.len() + queued + watched
    }

    /// Moves on to the next command.
    pub fn begin_command(&mut self) {
        self.reply_mode = match self.reply_mode {
            ReplyMode::SkipNext => ReplyMode::Skip,
            ReplyMode::Skip => ReplyMode::On,
            lasting => lasting,
        };
    }

    /// Takes note of the engine's reply to a request. If it aborts an `EXEC`, the `SELECT`s in that are undone.
    pub fn on_reply(&mut self, request: u64, reply: &Resp) {
        let Some((_, database)) = self.database_before.take_if(|(exec, _)| *exec == request) else { return };
        // Only a transaction that has run is answered with an array.
        if !matches!(reply, Resp::Array(_)) {
            self.database = database;
        }
    }

    /// Takes note of a command that is unknown or has the wrong arity, and returns its error reply. It makes an open
    /// transaction fail; if it is `EXEC` itself, it ends the transaction.
    pub fn reject(&mut self, name: &[u8], error: String) -> Resp {
        if name.eq_ignore_ascii_case(b"exec") {
            self.end_transaction();
            let reason = error.trim_start_matches("ERR ");
            return Resp::Error(format!("EXECABORT Transaction discarded because of: {reason}"));
        }
        if let Some(transaction) = &mut self.transaction {
            transaction.has_failed = true;
        }
        Resp::Error(error)
    }

    /// Discards the open transaction and all watches.
    pub fn end_transaction(&mut self) {
        self.transaction = None;
        self.watched.take();
    }
}

impl Transaction {
    /// Queues a command, and returns the reply to it.
    pub fn queue(&mut self, call: RedisCall) -> Resp {
        self.bytes += call.size();
        if self.bytes > MAX_REQUEST_BYTES {
            self.has_failed = true;
            self.steps = Vec::new();
            return Resp::Error("ERR the transaction is too large".to_owned());
        }
        // Without a copy, the arguments would keep the whole receive buffer alive.
        let args = call.args.iter().map(|arg| Bytes::copy_from_slice(arg)).collect();
        self.steps.push(TxStep::Call(RedisCall { args, ..call }));
        Resp::Simple("QUEUED")
    }
}
