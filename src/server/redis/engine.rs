//! The interface between the event loop and the cluster behind it: jobs go in, replies come out.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot::Sender;

use super::commands::{DELETE_ALL, Handler, RedisCommand, StoreCall};
use super::watched_keys::KeyWatch;
use crate::api::recording::RecordedEvent;
use crate::api::{Diagnostic, Error, KeyRequest, OpReport};
use crate::command::{CommandError, ParsedCommand, Response};
use crate::server::redis::resp::Resp;
use crate::server::service::{KeyListing, ListedKeys};
use crate::types::{Key, KeyCounts, Time, stored_key};

/// A cluster that runs the clients' jobs. The event loop calls it on its own thread, so no call may take long.
pub trait RedisEngine {
    /// Starts `jobs` and `calls`, continues earlier work, and passes the replies that are ready to `reply`.
    ///
    /// A client's jobs take effect in order, but may be answered in any order. HTTP calls are not ordered with the jobs.
    fn work(&mut self, jobs: Vec<Job>, calls: Vec<HttpCall>, reply: &mut dyn FnMut(ReplyTo, Resp));

    /// Tells the engine that a client has disconnected, so that it may stop that client's work early.
    fn cancel(&mut self, _client: u64) {}

    /// Returns the time until [`work`](Self::work) is due without new jobs, or `None` if the engine wakes the loop itself.
    fn idle_time(&self) -> Option<Duration> {
        None
    }

    /// Returns the figures for `INFO`.
    fn stats(&self) -> EngineStats;

    /// Stops the engine and syncs its logs. Returns their number, or `None` if the cluster is in memory.
    fn shut_down(self: Box<Self>) -> Result<Option<usize>, Error>;
}

/// The request that a reply belongs to.
#[derive(Clone, Copy, Debug, Default)]
pub struct ReplyTo {
    /// The connection's index in the event loop. Slots are reused.
    pub slot: usize,
    /// The client's ID, which is never reused.
    pub client: u64,
    /// The number of the request on its connection, from 0.
    pub request: u64,
    /// The memory that the request holds until it is answered, in bytes.
    pub bytes: usize,
}

/// A request that the engine has to run.
pub struct Job {
    pub reply_to: ReplyTo,
    pub kind: JobKind,
}

pub enum JobKind {
    /// A single command.
    One(RedisCall),
    /// `EXEC`. No other client's command runs between the steps. If a watched key has changed, none runs.
    Transaction { watched: Vec<KeyWatch>, steps: Vec<TxStep> },
    /// `WATCH`. The engine reads the versions of `keys`, and adds the watches to the session's list.
    Watch { keys: Vec<Key>, into: Rc<RefCell<Vec<KeyWatch>>> },
}

/// A command in a transaction.
pub enum TxStep {
    /// The reply to a command that did not need the engine.
    Ready(Resp),
    Call(RedisCall),
}

impl JobKind {
    /// Returns the commands that the engine has to run, in order.
    pub fn calls(&self) -> impl Iterator<Item = &RedisCall> {
        let one = if let JobKind::One(call) = self { Some(call) } else { None };
        let steps = if let JobKind::Transaction { steps, .. } = self { &steps[..] } else { &[] };
        let queued = steps.iter().filter_map(|step| if let TxStep::Call(call) = step { Some(call) } else { None });
        one.into_iter().chain(queued)
    }

    /// Returns the keys whose versions `WATCH` or `EXEC` needs.
    pub fn watched_keys(&self) -> impl Iterator<Item = Key> {
        let old = if let JobKind::Transaction { watched, .. } = self { &watched[..] } else { &[] };
        let new = if let JobKind::Watch { keys, .. } = self { &keys[..] } else { &[] };
        old.iter().map(|watch| &watch.key).chain(new).cloned()
    }

    /// Returns the approximate memory that the job holds, in bytes.
    pub fn size(&self) -> usize {
        let keys = self.watched_keys().map(|key| key.bytes().len() + ARG_OVERHEAD);
        self.calls().map(RedisCall::size).chain(keys).sum()
    }

    /// Returns true if one of the commands works on the whole store.
    pub fn has_store_call(&self) -> bool {
        self.calls().any(|call| call.store.is_some())
    }
}

/// A command with its arguments, whose number has been checked.
pub struct RedisCall {
    pub command: &'static RedisCommand,
    /// The arguments, beginning with the command's name.
    pub args: Vec<Bytes>,
    /// The parsed arguments, if the command works on the whole store.
    pub store: Option<StoreCall>,
    pub database: u8,
}

impl RedisCall {
    /// Returns a call on database 0.
    pub fn new(command: &'static RedisCommand, args: Vec<Bytes>) -> RedisCall {
        let store = match command.handler {
            Handler::Store(parse) => Some(parse(&args).unwrap_or_else(StoreCall::Invalid)),
            _ => None,
        };
        RedisCall { command, args, store, database: 0 }
    }

    /// Returns a call that deletes these stored keys.
    pub fn delete_all(keys: impl Iterator<Item = Key>) -> RedisCall {
        let keys = keys.map(|key| Bytes::copy_from_slice(key.bytes()));
        // The empty argument stands for the command's name.
        RedisCall::new(&DELETE_ALL, [Bytes::new()].into_iter().chain(keys).collect())
    }

    /// Binds the call to a database, by giving its keys that database's prefix.
    pub fn select(&mut self, database: u8) {
        self.database = database;
        for index in self.command.key_indexes(self.args.len()) {
            if let Some(stored) = stored_key(database, &self.args[index]) {
                self.args[index] = stored.into();
            }
        }
    }

    /// Returns the valid keys among the arguments. The command itself rejects the others.
    pub fn keys(&self) -> impl Iterator<Item = Key> {
        self.command.key_indexes(self.args.len()).filter_map(|index| Key::new(&self.args[index]).ok())
    }

    /// Returns the approximate memory that the call holds, in bytes.
    pub fn size(&self) -> usize {
        args_size(&self.args)
    }

    /// Returns true if the command needs the values of its keys.
    pub fn reads(&self) -> bool {
        matches!(self.command.handler, Handler::Keys { reads, .. } if reads(&self.args))
    }
}

/// Returns the approximate memory that these arguments hold, in bytes.
pub fn args_size(args: &[Bytes]) -> usize {
    args.iter().map(|arg| arg.len() + ARG_OVERHEAD).sum()
}

/// An HTTP request for the engine, with the channel for its result. The receiver may be gone by then.
pub enum HttpCall {
    /// Carries out a get, a put or a delete, at the server's consistency level.
    Request { request: KeyRequest, reply: Sender<Result<OpReport, Error>> },
    /// Lists at most `limit` keys behind `after`, in (token, key) order.
    List { after: Option<Key>, limit: usize, reply: Sender<ListedKeys> },
    /// Describes the present state, for the page in the browser.
    Snapshot { reply: Sender<Vec<RecordedEvent>> },
    /// Executes a statement of the prompt that is not on keys.
    Execute { statement: ParsedCommand, reply: Sender<Result<Response, CommandError>> },
}

/// The figures of an engine that are cheap to collect.
#[derive(Clone, Debug, Default)]
pub struct EngineStats {
    /// `fast` or `realtime`.
    pub mode: &'static str,
    pub nodes: usize,
    pub nodes_up: usize,
    /// The error that has stopped some node. It is unknown for simulated nodes.
    pub failure: Option<Diagnostic>,
    pub copies: u8,
    /// The keys of each database: see [`count_keys`].
    pub databases: KeyCounts,
    /// The size of all logs, in bytes.
    pub log_bytes: u64,
    pub is_on_disk: bool,
    /// The time by which the simulation lags behind the wall clock.
    pub lag: Time,
}

/// Returns true if no database but `database` has a key, given the keys `stored` on the nodes. Returns false if so many nodes
/// are `down` that a key could be on them alone.
pub fn is_only_database(database: u8, stored: &KeyCounts, copies: u8, down: usize) -> bool {
    down <= usize::from(copies / 2) && stored.iter().all(|(other, _)| other == database)
}

/// Counts the keys of each database. The count is exact if `first`, the first [`MAX_COUNTED`] keys, are all there are.
/// Otherwise it is estimated from the copies `stored` on the nodes that are `up`.
pub fn count_keys(first: ListedKeys, stored: &KeyCounts, copies: u8, nodes: usize, up: usize) -> KeyCounts {
    let (listed, has_more) = first;
    if has_more {
        // The nodes that are up hold about `up / nodes` of all copies. A key has at most one copy per node.
        let copies = usize::from(copies).min(nodes) * up;
        return stored.map(|stored| (stored * nodes as u64).div_ceil(copies.max(1) as u64));
    }

    let mut counts = KeyCounts::default();
    for KeyListing { key, expires, .. } in listed.iter().filter(|listed| listed.visible) {
        let count = counts.of_mut(key);
        count.keys += 1;
        count.expiring += u64::from(*expires);
    }
    counts
}

/// The most keys that `INFO` counts one by one. That takes no longer than other commands.
pub const MAX_COUNTED: usize = 1_000;
/// The approximate memory of an argument besides its content, in bytes.
const ARG_OVERHEAD: usize = 64;
