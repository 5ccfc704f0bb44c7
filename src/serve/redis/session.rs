//! What a connection is and has said of itself.

use std::net::SocketAddr;

use bytes::Bytes;

use super::clients::ClientsCall;
use super::commands::RedisCommand;
use super::engine::RedisCall;
use super::watched_keys::KeyWatch;
use crate::types::{Key, Time};
use crate::wire::resp::{MAX_REQUEST_BYTES, Protocol, Resp};

/// See the module's page.
#[derive(Debug)]
pub(super) struct RespSession {
    /// The client's number.
    pub(super) id: u64,
    pub(super) address: SocketAddr,
    pub(super) protocol: Protocol,
    /// `CLIENT SETNAME`.
    pub(super) name: String,
    /// `SELECT`.
    pub(super) database: u8,
    /// A transaction under way has selected another database, which does not count if it is called off: its request, and the
    /// database before.
    pub(super) selected_before: Option<(u64, u8)>,
    /// `CLIENT REPLY`.
    pub(super) silence: ReplyMode,
    /// When it connected, and when it last asked, by the endpoint's clock.
    pub(super) connected: Time,
    pub(super) asked: Time,
    /// The command that it asked last.
    pub(super) last: Option<&'static RedisCommand>,
    /// What `MULTI` has begun.
    pub(super) transaction: Option<Transaction>,
    pub(super) watched: Vec<KeyWatch>,
}

/// Which commands are not answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ReplyMode {
    No,
    /// The one that comes next.
    Next,
    /// The one that runs.
    This,
    /// All until it is said otherwise.
    All,
}

/// Commands that wait for `EXEC`.
#[derive(Debug, Default)]
pub(super) struct Transaction {
    pub(super) calls: Vec<RedisCall>,
    /// Words queued, as bytes: there is a limit.
    pub(super) bytes: usize,
    /// One of them was refused: `EXEC` will be, too.
    pub(super) is_broken: bool,
}

/// What a command on the connection comes to.
#[derive(Debug)]
pub(super) enum SessionEffect {
    Reply(Resp),
    /// The connection ends behind the reply.
    Close(Resp),
    /// `EXEC`.
    Execute {
        watched: Vec<KeyWatch>,
        calls: Vec<RedisCall>,
    },
    /// `WATCH`.
    Watch(Vec<Key>),
    /// `CLIENT LIST` and the like.
    Clients(ClientsCall),
    /// `CONFIG RESETSTAT`.
    ResetFigures,
}

impl RespSession {
    /// A client that has just connected.
    pub(super) fn new(id: u64, address: SocketAddr, now: Time) -> RespSession {
        RespSession {
            id,
            address,
            protocol: Protocol::default(),
            name: String::new(),
            database: 0,
            selected_before: None,
            silence: ReplyMode::No,
            connected: now,
            asked: now,
            last: None,
            transaction: None,
            watched: Vec::new(),
        }
    }

    /// Another command has come. Whether it is answered.
    pub(super) fn begin_command(&mut self) -> bool {
        self.silence = match self.silence {
            ReplyMode::Next => ReplyMode::This,
            ReplyMode::This => ReplyMode::No,
            lasting => lasting,
        };
        self.is_answered()
    }

    /// Whether the command that runs is answered.
    pub(super) fn is_answered(&self) -> bool {
        self.silence == ReplyMode::No
    }

    /// A request is answered. An `EXEC` that was called off has not selected a database.
    pub(super) fn on_answer(&mut self, request: u64, reply: &Resp) {
        let selected = self.selected_before.take_if(|(exec, _)| *exec == request);
        if let Some((_, before)) = selected.filter(|_| !matches!(reply, Resp::Array(_))) {
            self.database = before;
        }
    }

    /// A command was refused: `EXEC` will be, too. One that is itself the refused one ends the transaction. What is answered.
    pub(super) fn break_transaction(&mut self, words: &[Bytes], error: String) -> String {
        if !words.first().is_some_and(|name| name.eq_ignore_ascii_case(b"exec")) {
            self.transaction.iter_mut().for_each(|transaction| transaction.is_broken = true);
            return error;
        }
        self.transaction = None;
        self.watched.clear();
        format!("EXECABORT Transaction discarded because of: {}", error.trim_start_matches("ERR "))
    }
}

impl Transaction {
    /// Queues a command.
    pub(super) fn add(&mut self, call: RedisCall) -> Resp {
        self.bytes += call.words.iter().map(|word| word.len() + WORD_COST).sum::<usize>();
        if self.bytes > MAX_REQUEST_BYTES {
            self.is_broken = true;
            self.calls.clear();
            return Resp::Error("ERR the transaction is too large".to_owned());
        }
        // What it waits with is not to keep alive all that arrived with it.
        let words = call.words.iter().map(|word| Bytes::copy_from_slice(word)).collect();
        self.calls.push(RedisCall { words, ..call });
        Resp::Simple("QUEUED")
    }
}

/// What a queued word takes besides its bytes, about.
const WORD_COST: usize = 64;
