//! The engine of `--fast`: the embedded store, without delays. All jobs of a turn are done in the turn.
//!
//! What is read is read once for all of the turn's jobs, then they run one after the other on what was read and on what the
//! ones before them wrote, then all is written: each log that is touched is committed once. Nobody else writes the keys
//! meanwhile. Many reads are shared out among [`ReaderPool`]. A command on the whole store divides the turn: what came before it
//! is written first. So does a `WATCH` behind writes, whose versions it has to see. A transaction with a command on the
//! whole store is done step by step.
//!
//! A line of the prompt is carried out on a thread of its own, for a node takes its time to come or go; in a transaction it is
//! one of the steps, and everybody waits.

mod admin;
mod questions;
mod readers;

use std::mem::take;
use std::num::NonZero;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::Duration;

use super::batch::JobBatch;
use super::commands::StoreCall;
use super::engine::{
    EngineStats, FORGOTTEN, HttpCall, Job, JobKind, JobReply, MAX_COUNTED, RedisCall, RedisEngine, ReplyTo, TxStep,
    count_keys, has_only, synced,
};
use super::error::ServeError;
use super::keyspace::{Keyspace, stored_keys};
use super::prompt;
use super::watched_keys::WatchedKeys;
use crate::command::ParsedCommand;
use crate::embedded::{BatchWrite, KeyValueStore};
use crate::error::Error;
use crate::types::{Key, Time, Token};
use crate::wire::resp::Resp;
use readers::ReaderPool;

/// See the module's page.
pub(super) struct FastEngine {
    store: KeyValueStore,
    jobs: Vec<Job>,
    questions: Vec<HttpCall>,
    stretch: JobBatch,
    watched_keys: WatchedKeys,
    readers: ReaderPool,
    /// Lines of the prompt that are being carried out.
    lines: usize,
    /// What came of them.
    told: (Sender<LineReply>, Receiver<LineReply>),
    wake: Arc<dyn Fn() + Send + Sync>,
}

/// The answer to a line of the prompt.
type LineReply = (ReplyTo, Resp);

impl FastEngine {
    /// On a store that is open. `wake` is called when there is work though nobody has asked.
    pub(super) fn new(store: KeyValueStore, max_value: usize, wake: impl Fn() + Send + Sync + 'static) -> FastEngine {
        let watched_keys = WatchedKeys::default();
        FastEngine {
            store,
            jobs: Vec::new(),
            questions: Vec::new(),
            stretch: JobBatch::new(max_value, watched_keys.clone()),
            watched_keys,
            readers: ReaderPool::new(thread::available_parallelism().map_or(1, NonZero::get).min(MAX_READERS)),
            lines: 0,
            told: channel(),
            wake: Arc::new(wake),
        }
    }

    /// Jobs of which some divide the turn.
    fn run_divided(&mut self, jobs: Vec<Job>, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        let mut together = Vec::new();
        for job in jobs {
            if divides(&job) {
                self.run(take(&mut together), answer);
            }
            if let JobKind::One(RedisCall { store: Some(StoreCall::Prompt { line }), .. }) = &job.work {
                if let Err(refused) = self.begin_line(job.ticket, line.to_vec()) {
                    answer(job.ticket, JobReply::Reply(Resp::Error(in_redis_words(&refused))));
                }
            } else if job.has_store_call() {
                let answered = self.run_alone(job.ticket, job.work);
                answer(job.ticket, JobReply::Reply(answered));
            } else {
                together.push(job);
            }
        }
        self.run(together, answer);
    }

    fn run(&mut self, jobs: Vec<Job>, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        if jobs.is_empty() {
            return;
        }
        let now = self.store.now();
        let stretch = &mut self.stretch;
        let keys = stretch.begin(jobs, now, now);
        let turn = self.store.batch();
        self.readers.read(&turn, keys, |key, read| stretch.note(key, read.map_err(|error| in_redis_words(&error))));
        let writes = stretch.run().iter().map(|write| BatchWrite {
            key: write.key.clone(),
            value: write.value.clone(),
            expires: write.expires,
        });
        // Persist before replying: all of the turn's answers wait for its commits.
        let written = if writes.len() > 0 { turn.write(writes) } else { Vec::new() };
        for (nth, result) in written.iter().enumerate() {
            if let Err(error) = result {
                stretch.fail(nth, &in_redis_words(error));
            }
        }
        drop(turn);
        stretch.end(answer);
    }

    /// A command on the whole store, or a transaction that has one.
    fn run_alone(&mut self, ticket: ReplyTo, work: JobKind) -> Resp {
        match work {
            JobKind::One(RedisCall { store: Some(call), database, .. }) => self.perform(ticket, &call, database),
            JobKind::Transaction { watched, steps } => {
                match self.run_one(ticket, JobKind::Transaction { watched, steps: Vec::new() }) {
                    JobReply::Reply(Resp::Array(_)) | JobReply::Watched(_) => {}
                    JobReply::Reply(called_off) => return called_off,
                }
                let replies = steps.into_iter().map(|step| match step {
                    TxStep::Ready(reply) => reply,
                    TxStep::Call(call) => self.run_alone(ticket, JobKind::One(call)),
                });
                Resp::Array(replies.collect())
            }
            other => match self.run_one(ticket, other) {
                JobReply::Reply(reply) => reply,
                JobReply::Watched(_) => Resp::Nil,
            },
        }
    }

    fn begin_line(&mut self, ticket: ReplyTo, line: Vec<u8>) -> Result<(), Error> {
        if self.lines >= MAX_LINES {
            return Err(Error::Busy { in_flight: self.lines });
        }
        let (store, watched_keys) = (self.store.clone(), self.watched_keys.clone());
        let (tell, wake) = (self.told.0.clone(), Arc::clone(&self.wake));
        let thread = thread::Builder::new().name("operator".to_owned()).spawn(move || {
            // Nobody listens any more where the endpoint has ended.
            let _ = tell.send((ticket, carry_out(&store, &watched_keys, &line)));
            wake();
        });
        thread.map_err(|_| Error::Busy { in_flight: self.lines })?;
        self.lines += 1;
        Ok(())
    }

    fn run_one(&mut self, ticket: ReplyTo, work: JobKind) -> JobReply {
        let mut answered = JobReply::Reply(Resp::Nil);
        self.run(vec![Job { ticket, work }], &mut |_, answer| answered = answer);
        answered
    }

    fn perform(&mut self, ticket: ReplyTo, call: &StoreCall, database: u8) -> Resp {
        match call {
            StoreCall::Look(look) => look.answer(self, database),
            // The nodes that are down are looked at too.
            StoreCall::FlushDatabase if !has_only(database, &self.store.sizes().held, 0, 0) => {
                let keys = stored_keys(self, database);
                self.run_alone(ticket, JobKind::One(RedisCall::delete_all(&keys)))
            }
            StoreCall::FlushAll | StoreCall::FlushDatabase => match self.store.try_clear_data() {
                Ok(()) => Resp::Simple("OK"),
                Err(error) => Resp::Error(in_redis_words(&error)),
            },
            StoreCall::Prompt { line } => carry_out(&self.store, &self.watched_keys, line),
            StoreCall::Refused(error) => Resp::Error(error.clone()),
        }
    }
}

impl Keyspace for FastEngine {
    fn page(&mut self, from: Token, limit: usize) -> (Vec<Key>, Option<Token>) {
        self.store.page(from, limit)
    }
}

impl RedisEngine for FastEngine {
    fn begin(&mut self, job: Job) {
        self.jobs.push(job);
    }

    fn ask(&mut self, question: HttpCall) {
        self.questions.push(question);
    }

    /// Whatever was begun is brought to its end.
    fn forget(&mut self, _client: u64) {}

    fn work(&mut self, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        while let Ok((ticket, reply)) = self.told.1.try_recv() {
            self.lines -= 1;
            answer(ticket, JobReply::Reply(reply));
        }
        self.answer_questions();
        let jobs = take(&mut self.jobs);
        if jobs.iter().any(divides) {
            self.run_divided(jobs, answer);
        } else {
            self.run(jobs, answer);
        }
    }

    fn idles(&mut self) -> Option<Duration> {
        None
    }

    fn facts(&self) -> EngineStats {
        let sizes = self.store.sizes();
        let first = self.store.list(None, MAX_COUNTED);
        EngineStats {
            mode: "fast",
            nodes: sizes.nodes,
            nodes_up: sizes.up,
            copies: sizes.copies,
            databases: count_keys(first, &sizes.served, sizes.copies, sizes.nodes, sizes.up),
            log_bytes: sizes.log_bytes,
            is_on_disk: sizes.is_on_disk,
            behind: Time(0),
        }
    }

    fn end(self: Box<Self>) -> Result<String, ServeError> {
        if !self.store.sizes().is_on_disk {
            return Ok(FORGOTTEN.to_owned());
        }
        self.store.sync().map_err(Error::from)?;
        Ok(synced(self.store.server_count()))
    }
}

/// Carries out a line of the prompt.
fn carry_out(store: &KeyValueStore, watched_keys: &WatchedKeys, line: &[u8]) -> Resp {
    let each = prompt::statements(line).into_iter().map(|statement| {
        let ParsedCommand { spec, command, .. } = statement?;
        admin::perform(store, watched_keys, spec.name, command)
    });
    prompt::reply(each.collect())
}

/// Whether what came before has to be written before this is run.
fn divides(job: &Job) -> bool {
    matches!(job.work, JobKind::Watch(_)) || job.has_store_call()
}

/// An error of the cluster, its code first.
fn in_redis_words(error: &Error) -> String {
    error.to_string()
}

/// Threads that read: more do not find work, unless there are many more nodes than is usual here.
const MAX_READERS: usize = 8;
/// Lines of the prompt at once, each of which has a thread: more than operators type.
const MAX_LINES: usize = 64;
