//! The engine of `--fast`: the embedded store, without delays. It finishes the jobs of a turn within that turn.
//!
//! The jobs form one [`JobBatch`]: their keys are read once, by a [`ReaderPool`], and each log is committed once for all their
//! single writes. Nobody else writes meanwhile. A command on the whole store ends the batch, because it has to see the earlier writes.
//! So does `WATCH`, which needs their versions. A transaction with a command on the whole store runs step by step.
//!
//! A `KVSIM` line runs on a thread of its own, because adding or removing a node takes long. In a transaction it is one of the
//! steps, and all clients wait.

mod admin;
mod readers;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::mem::take;
use std::num::NonZero;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use bytes::Bytes;

use self::readers::ReaderPool;
use super::batch::{JobBatch, KEYS_PER_FETCH};
use super::commands::{OK, StoreCall};
use super::engine::{self, EngineStats, HttpCall, Job, JobKind, MAX_COUNTED, RedisCall, RedisEngine, ReplyTo, TxStep};
use super::watched_keys::{KeyWatch, WatchedKeys};
use super::{keyspace, prompt};
use crate::api::Error;
use crate::api::{Backend, KeyAction, KeyRequest, OpReport, WriteReport};
use crate::embedded::StoreBackend;
use crate::embedded::{BatchWrite, KeyValueStore};
use crate::server::redis::resp::Resp;
use crate::types::clock::time::wall_clock;
use crate::types::{Key, Time};

/// Runs jobs on the embedded store.
pub struct FastEngine {
    store: KeyValueStore,
    batch: JobBatch,
    watched_keys: WatchedKeys,
    /// Each line gets a clone.
    backend: StoreBackend,
    readers: ReaderPool,
    /// The number of `KVSIM` lines that run on threads.
    running_lines: usize,
    /// The channel for their replies.
    line_replies: (Sender<LineReply>, Receiver<LineReply>),
    wake: Arc<dyn Fn() + Send + Sync>,
}

type LineReply = (ReplyTo, Resp);

impl FastEngine {
    /// Returns an engine on `store`. It calls `wake` when a reply becomes ready outside of a turn.
    pub fn new(store: KeyValueStore, max_value: usize, wake: impl Fn() + Send + Sync + 'static) -> FastEngine {
        let watched_keys = WatchedKeys::default();
        let batch = JobBatch::new(max_value, watched_keys.clone());
        let readers = ReaderPool::new(thread::available_parallelism().map_or(1, NonZero::get).min(MAX_READERS));
        let watchers = watched_keys.clone();
        let backend = StoreBackend::new(store.clone(), move |key| watchers.note_writes([key]));
        let wake = Arc::new(wake);
        FastEngine { store, batch, watched_keys, backend, readers, running_lines: 0, line_replies: channel(), wake }
    }

    fn run_batch(&mut self, jobs: Vec<Job>, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        if jobs.is_empty() {
            return;
        }

        let now = self.store.now();
        let keys = self.batch.begin(jobs, now, unix_time(now, wall_clock()));
        // `access` is held from the first read to the last write, so that no single request comes between them.
        let access = self.store.batch();
        for keys in keys.chunks(KEYS_PER_FETCH) {
            self.readers.read(&access, keys.to_vec(), |key, fetched| self.batch.keys.load(key, fetched));
        }

        // Persist before replying: `commit` and `write` return after the commits of the logs.
        for group in self.batch.run() {
            let results = match group.transaction(&self.batch.keys) {
                Some(transaction) => vec![access.commit(transaction)],
                None => access.write(self.batch.keys.writes[group.writes.clone()].iter().map(|write| BatchWrite {
                    key: write.key.clone(),
                    value: write.value.clone(),
                    expires: write.expires,
                })),
            };
            for (write, result) in group.writes.zip(results) {
                if let Err(error) = result {
                    self.batch.fail(write, &error);
                }
            }
        }
        drop(access);
        self.batch.finish(reply);
    }

    /// Runs a job on keys as a batch of its own.
    fn run_on_keys(&mut self, kind: JobKind) -> Resp {
        let mut result = Resp::Nil;
        self.run_batch(vec![Job { reply_to: ReplyTo::default(), kind }], &mut |_, reply| result = reply);
        result
    }

    /// Runs a transaction that has a command on the whole store, one step after the other.
    fn run_steps(&mut self, watched: Vec<KeyWatch>, steps: Vec<TxStep>) -> Resp {
        // A transaction without steps only checks the watched keys. Any reply but an array ends it.
        let checked = self.run_on_keys(JobKind::Transaction { watched, steps: Vec::new() });
        let Resp::Array(_) = checked else { return checked };

        let replies = steps.into_iter().map(|step| match step {
            TxStep::Ready(reply) => reply,
            TxStep::Call(call) => self.run_call(call),
        });
        Resp::Array(replies.collect())
    }

    fn run_call(&mut self, mut call: RedisCall) -> Resp {
        let pager = |from, limit| self.store.page(from, limit);
        // These counts include the nodes whose logs have failed.
        let is_only_database = |database| engine::is_only_database(database, &self.store.sizes().held, 0, 0);
        match call.store.take() {
            None => self.run_on_keys(JobKind::One(call)),
            Some(StoreCall::Query(query)) => query.answer(&pager, call.database),
            // A clear would empty the other databases too, so this one's keys are deleted by name.
            Some(StoreCall::FlushDatabase) if !is_only_database(call.database) => {
                let delete = RedisCall::delete_all(keyspace::all_keys(&pager, call.database));
                self.run_on_keys(JobKind::One(delete))
            }
            Some(StoreCall::FlushAll | StoreCall::FlushDatabase) => match self.store.try_clear_data() {
                Ok(()) => OK,
                Err(error) => Resp::Error(error.to_string()),
            },
            Some(StoreCall::Prompt(line)) => run_line(self.backend.clone(), &line),
            Some(StoreCall::Invalid(error)) => Resp::Error(error),
        }
    }

    /// Starts a thread for a `KVSIM` line. Returns false if too many run, or if the system refuses the thread.
    fn spawn_line(&mut self, reply_to: ReplyTo, line: Bytes) -> bool {
        if self.running_lines >= MAX_LINES {
            return false;
        }

        let backend = self.backend.clone();
        let replies = self.line_replies.0.clone();
        let wake = Arc::clone(&self.wake);
        let run = move || {
            // This fails only if the server has ended.
            _ = replies.send((reply_to, run_line(backend, &line)));
            wake();
        };
        if thread::Builder::new().name("operator".to_owned()).spawn(run).is_err() {
            return false;
        }
        self.running_lines += 1;
        true
    }

    /// Answers HTTP calls. Their reads and writes are batched like those of commands.
    fn answer_http(&mut self, calls: Vec<HttpCall>) {
        let mut keys = Vec::new();
        let mut read_replies = Vec::new();
        let mut writes = Vec::new();
        let mut write_replies = Vec::new();
        let now = self.store.now();
        for call in calls {
            match call {
                HttpCall::Request { request: KeyRequest { key, action, options }, reply } => {
                    let value = match action {
                        KeyAction::Get => {
                            keys.push(key);
                            read_replies.push(reply);
                            continue;
                        }
                        KeyAction::Put(value) => Some(value),
                        KeyAction::Delete => None,
                        action @ (KeyAction::Change(_) | KeyAction::Transaction(_)) => {
                            // It reads and writes under a lock of its own, so it cannot be a part of the batch.
                            _ = reply.send(self.backend.call(KeyRequest { key, action, options }));
                            continue;
                        }
                    };
                    writes.push(BatchWrite { key, value, expires: options.ttl.map(|ttl| now.plus(ttl)) });
                    write_replies.push(reply);
                }
                HttpCall::List { after, limit, reply } => _ = reply.send(self.store.list(after.as_ref(), limit)),
                HttpCall::Snapshot { reply } => _ = reply.send(self.backend.state_events()),
                HttpCall::Execute { statement, reply } => {
                    // If there is no thread for it, `reply` is dropped, as when the server ends.
                    let mut backend = self.backend.clone();
                    _ = thread::Builder::new().spawn(move || _ = reply.send(admin::run(&mut backend, statement)));
                }
            }
        }

        let access = self.store.batch();
        for (result, reply) in access.read_with_acks(&keys).into_iter().zip(read_replies) {
            _ = reply.send(result.map(OpReport::Read));
        }

        // The reply to a delete says whether the key existed, so these keys are read first.
        let deletes: Vec<Key> =
            writes.iter().filter(|write| write.value.is_none()).map(|write| write.key.clone()).collect();
        let reads = access.read_with_acks(&deletes).into_iter().zip(deletes);
        let found: BTreeSet<Key> = reads.filter_map(|(read, key)| read.ok()?.value.map(|_| key)).collect();
        let existed: Vec<bool> = writes.iter().map(|write| found.contains(&write.key)).collect();

        // Deleting a key that is absent is no change. Any other delete changes the version.
        self.watched_keys.note_writes(writes.iter().filter(|write| write.value.is_some()).map(|write| &write.key));
        // Persist before replying: `write_with_acks` returns after the commits.
        for ((result, existed), reply) in access.write_with_acks(writes).into_iter().zip(existed).zip(write_replies) {
            _ = reply.send(result.map(|report| OpReport::Written(WriteReport { existed, ..report })));
        }
    }
}

impl RedisEngine for FastEngine {
    fn work(&mut self, jobs: Vec<Job>, calls: Vec<HttpCall>, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        for (reply_to, result) in self.line_replies.1.try_iter() {
            self.running_lines -= 1;
            reply(reply_to, result);
        }
        if !calls.is_empty() {
            self.answer_http(calls);
        }

        let ends_batch = |kind: &JobKind| matches!(kind, JobKind::Watch { .. }) || kind.has_store_call();
        if !jobs.iter().any(|job| ends_batch(&job.kind)) {
            self.run_batch(jobs, reply);
            return;
        }

        let mut batch = Vec::new();
        for Job { reply_to, kind } in jobs {
            if ends_batch(&kind) {
                self.run_batch(take(&mut batch), reply);
            }
            // `WATCH` ends a batch too, but it can be the first job of the next one.
            let is_alone = kind.has_store_call();
            match kind {
                JobKind::One(RedisCall { store: Some(StoreCall::Prompt(line)), .. }) => {
                    if !self.spawn_line(reply_to, line) {
                        reply(reply_to, Resp::Error(Error::Busy { in_flight: self.running_lines }.to_string()));
                    }
                }
                JobKind::One(call) if is_alone => reply(reply_to, self.run_call(call)),
                JobKind::Transaction { watched, steps } if is_alone => reply(reply_to, self.run_steps(watched, steps)),
                kind => batch.push(Job { reply_to, kind }),
            }
        }
        self.run_batch(batch, reply);
    }

    fn stats(&self) -> EngineStats {
        let sizes = self.store.sizes();
        let first = self.store.list(None, MAX_COUNTED);
        EngineStats {
            mode: "fast",
            nodes: sizes.nodes,
            nodes_up: sizes.up,
            failure: sizes.failure.as_ref().map(Error::diagnostic),
            copies: sizes.copies,
            databases: engine::count_keys(first, &sizes.served, sizes.copies, sizes.nodes, sizes.up),
            log_bytes: sizes.log_bytes,
            is_on_disk: sizes.is_on_disk,
            lag: Time(0),
        }
    }

    fn shut_down(self: Box<Self>) -> Result<Option<usize>, Error> {
        if !self.store.sizes().is_on_disk {
            return Ok(None);
        }
        self.store.sync()?;
        Ok(Some(self.store.server_count()))
    }
}

fn run_line(mut backend: StoreBackend, line: &[u8]) -> Resp {
    let mut output = prompt::LineOutput::default();
    for statement in prompt::statements(line) {
        output.push(&statement.and_then(|statement| admin::run(&mut backend, statement)));
    }
    output.into_reply()
}

/// Returns the time that clients mean by `EXPIREAT`. It is the store's time `now`, unless the `wall` clock was set back.
fn unix_time(now: Time, wall: Time) -> Time {
    // Two readings always differ a little, and then `PEXPIRETIME` would not give back what `PEXPIREAT` has set.
    if now.since(wall) > Time::SECOND { wall } else { now }
}

/// The most threads that read. More would find work only with unusually many nodes.
const MAX_READERS: usize = 8;
/// The most `KVSIM` lines that run at once, each on its own thread.
const MAX_LINES: usize = 64;
