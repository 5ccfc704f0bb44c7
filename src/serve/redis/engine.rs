//! What does a cluster's work for the endpoint: jobs in, answers out.

use std::time::Duration;

use bytes::Bytes;
use tokio::sync::oneshot::Sender;

use super::commands::{DELETE_ALL, Handler, RedisCommand, StoreCall};
use super::error::ServeError;
use super::watched_keys::KeyWatch;
use crate::command::render::counted;
use crate::command::{CommandError, ParsedCommand, Response};
use crate::error::Error;
use crate::serve::service::{FoundValue, KeyListing, QuorumInfo, WriteResult};
use crate::sim::recording::RecordedEvent;
use crate::types::{Key, KeyCounts, Time, Value, stored_key};
use crate::wire::resp::Resp;

/// A cluster at work. The endpoint's thread calls it, and waits for nothing else: no call takes long.
pub(super) trait RedisEngine {
    /// Takes a job. Those of one client are answered in any order, but have their effect in the order in which they came.
    fn begin(&mut self, job: Job);

    /// Takes a question that came by HTTP. It and the jobs that are begun with it have their effects in any order.
    fn ask(&mut self, question: HttpCall);

    /// The client is gone, and hears no answers: what only it wanted need not go on.
    fn forget(&mut self, client: u64);

    /// Works on what was begun and asked, and gives the answers that are there.
    fn work(&mut self, answer: &mut dyn FnMut(ReplyTo, JobReply));

    /// After what time it has to work again though nothing was begun. `None`: it waits for jobs, or wakes the endpoint itself.
    fn idles(&mut self) -> Option<Duration>;

    /// What it can tell of itself at once, for `INFO`.
    fn facts(&self) -> EngineStats;

    /// Ends it in good order: what was acknowledged is synced, unless it is in memory. A last line for people.
    fn end(self: Box<Self>) -> Result<String, ServeError>;
}

/// Who has asked, and which of its requests it is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct ReplyTo {
    /// Where the endpoint finds the client.
    pub(super) place: usize,
    /// The client's number, which no other had or will have.
    pub(super) client: u64,
    /// Counted from 0 for each client.
    pub(super) request: u64,
}

/// What a client wants done.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) ticket: ReplyTo,
    pub(super) work: JobKind,
}

#[derive(Debug)]
pub(super) enum JobKind {
    /// One command. Answered by its reply.
    One(RedisCall),
    /// `EXEC`: nobody else's command runs between these. Answered by one list, or by none if a watched key has changed.
    Transaction { watched: Vec<KeyWatch>, steps: Vec<TxStep> },
    /// `WATCH`. Answered by what is watched.
    Watch(Vec<Key>),
}

/// A command of a transaction.
#[derive(Debug)]
pub(super) enum TxStep {
    /// It has nothing to do with keys, and was answered.
    Ready(Resp),
    Call(RedisCall),
}

/// A command on keys, or on all of them, with as many words as it takes.
#[derive(Debug)]
pub(super) struct RedisCall {
    pub(super) spec: &'static RedisCommand,
    /// Its name too.
    pub(super) words: Vec<Bytes>,
    /// Of a command on the whole store.
    pub(super) store: Option<StoreCall>,
    /// Which the client has selected.
    pub(super) database: u8,
}

impl RedisCall {
    /// A command and as many words as it takes.
    pub(super) fn new(spec: &'static RedisCommand, words: Vec<Bytes>) -> RedisCall {
        let store = match &spec.run {
            Handler::Store(read) => Some(read(&words).unwrap_or_else(StoreCall::Refused)),
            _ => None,
        };
        RedisCall { spec, words, store, database: 0 }
    }

    /// Has the command run on this database: its keys are named as they are stored.
    pub(super) fn select(&mut self, database: u8) {
        self.database = database;
        for key in self.spec.keys_mut(&mut self.words) {
            if let Some(stored) = stored_key(database, key) {
                *key = stored.into();
            }
        }
    }

    /// `FLUSHDB` where other databases have keys: deletes these.
    pub(super) fn delete_all(keys: &[Key]) -> RedisCall {
        let words = keys.iter().map(|key| Bytes::copy_from_slice(key.bytes()));
        RedisCall::new(&DELETE_ALL, [Bytes::new()].into_iter().chain(words).collect())
    }
}

#[derive(Debug)]
pub(super) enum JobReply {
    Reply(Resp),
    Watched(Vec<KeyWatch>),
}

/// What is asked by HTTP, and where the answer goes. Who asks may be gone by then.
#[derive(Debug)]
pub(super) enum HttpCall {
    /// The value of a key.
    Read { key: Key, reply: Sender<Result<(Option<FoundValue>, QuorumInfo), Error>> },
    /// To write a value, or nothing for a delete, and how long it stays.
    Write { key: Key, value: Option<Value>, ttl: Option<Time>, reply: Sender<Result<(WriteResult, QuorumInfo), Error>> },
    /// At most so many keys behind this one, in (token, key) order, and whether there are more.
    List { after: Option<Key>, limit: usize, reply: Sender<(Vec<KeyListing>, bool)> },
    /// The present state, for the page in the browser.
    Picture { reply: Sender<Vec<RecordedEvent>> },
    /// To carry out a statement of the prompt, which is not on keys.
    Operate { statement: ParsedCommand, reply: Sender<Result<Response, CommandError>> },
}

/// Figures of an engine that cost nothing to know.
#[derive(Clone, Debug)]
pub(super) struct EngineStats {
    /// `fast` or `realtime`.
    pub(super) mode: &'static str,
    pub(super) nodes: usize,
    pub(super) nodes_up: usize,
    pub(super) copies: u8,
    /// See [`count_keys`].
    pub(super) databases: KeyCounts,
    /// Bytes of all logs.
    pub(super) log_bytes: u64,
    /// Whether they are real files.
    pub(super) is_on_disk: bool,
    /// By how much its time lags behind that of the machine, which cannot keep up.
    pub(super) behind: Time,
}

/// The last line on a cluster in memory.
pub(super) const FORGOTTEN: &str = "ended; what was in memory is gone";

/// The last line on a cluster on disk.
pub(super) fn synced(logs: usize) -> String {
    format!("{} synced", counted(logs as u64, "log"))
}

impl EngineStats {
    /// Keys of all databases.
    pub(super) fn keys(&self) -> u64 {
        self.databases.iter().map(|(_, count)| count.keys).sum()
    }
}

/// Whether no other database has a key, by what nodes hold of which `down` are not among them. With so many down that a
/// key could be on these alone it is not known.
pub(super) fn has_only(database: u8, held: &KeyCounts, copies: u8, down: usize) -> bool {
    down <= usize::from(copies / 2) && held.iter().all(|(other, _)| other == database)
}

/// Keys with a value, by database. `first` are the first [`MAX_COUNTED`] of the store, and whether there are more. Then it is
/// an estimate, by what the nodes that are up hold.
pub(super) fn count_keys(
    first: (Vec<KeyListing>, bool),
    held: &KeyCounts,
    copies: u8,
    nodes: usize,
    up: usize,
) -> KeyCounts {
    let (listed, has_more) = first;
    if has_more {
        let copies = usize::from(copies).min(nodes) * up;
        return held.map(|held| (held * nodes as u64).div_ceil(copies.max(1) as u64));
    }
    let mut counts = KeyCounts::default();
    for KeyListing { key, expires, .. } in listed.iter().filter(|listed| listed.visible) {
        let count = counts.of_mut(key);
        count.keys += 1;
        count.expiring += u64::from(*expires);
    }
    counts
}

/// Keys that are counted one by one, which takes no longer than another command.
pub(super) const MAX_COUNTED: usize = 1_000;
