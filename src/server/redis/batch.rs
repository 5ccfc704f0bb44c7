//! Runs a batch of jobs on one [`WorkingSet`]. The engine does the I/O between the steps: it fetches the keys that
//! [`JobBatch::begin`] returns, stores the writes that [`JobBatch::run`] returns, reports those that [fail](JobBatch::fail),
//! and calls [`JobBatch::finish`].
//!
//! The writes of one job are stored by a transaction if there are several. The engine keeps other writes of their keys away,
//! so it needs no conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::commands::{DELETE_ALL, Handler, OK};
use super::engine::{Job, JobKind, RedisCall, ReplyTo, TxStep};
use super::watched_keys::WatchedKeys;
use super::working_set::{QueuedWrite, WorkingSet};
use crate::api::{Diagnostic, Error, ErrorCode};
use crate::server::redis::resp::Resp;
use crate::types::{Expiry, Key, KeyWrite, Time, Transaction};

/// Jobs that run together. A batch can be reused, and keeps its memory.
pub struct JobBatch {
    pub keys: WorkingSet,
    watched_keys: WatchedKeys,
    jobs: Vec<Job>,
    /// For each job, its reply if it ran no commands: a `WATCH`, or an aborted `EXEC`.
    early_replies: Vec<Option<Resp>>,
    /// The reply of each command that ran, in order.
    replies: Vec<Resp>,
    groups: Vec<WriteGroup>,
    /// The error of each failed write, by its index. That of a transaction is at its first write.
    failed: BTreeMap<usize, Diagnostic>,
}

/// Writes of a batch that are stored together.
#[derive(Clone, Debug)]
pub struct WriteGroup {
    /// Their indexes in the [`WorkingSet`].
    pub writes: Range<usize>,
    /// The indexes of their jobs, if they are one transaction. Empty if each write succeeds or fails by itself.
    jobs: Vec<usize>,
}

impl WriteGroup {
    /// Returns the transaction that makes these writes of `keys`, or `None` if they are separate.
    pub fn transaction(&self, keys: &WorkingSet) -> Option<Transaction> {
        let write = |QueuedWrite { key, value, expires, .. }: &QueuedWrite| {
            (key.clone(), KeyWrite { value: value.clone(), expiry: expires.map_or(Expiry::Never, Expiry::At) })
        };
        // Of two writes of one key, the map keeps the later.
        let writes = || keys.writes[self.writes.clone()].iter().map(write).collect();
        (!self.jobs.is_empty()).then(|| Transaction { writes: writes(), ..Transaction::default() })
    }
}

impl JobBatch {
    /// Returns an empty batch that accepts values of up to `max_value` bytes.
    pub fn new(max_value: usize, watched_keys: WatchedKeys) -> JobBatch {
        let keys = WorkingSet::new(max_value);
        JobBatch {
            keys,
            watched_keys,
            jobs: Vec::new(),
            early_replies: Vec::new(),
            replies: Vec::new(),
            groups: Vec::new(),
            failed: BTreeMap::new(),
        }
    }

    /// Takes jobs that have no command on the whole store. Returns the keys to fetch, each once. Fetch and load at most
    /// [`KEYS_PER_FETCH`] at a time.
    pub fn begin(&mut self, jobs: Vec<Job>, now: Time, unix_now: Time) -> Vec<Key> {
        self.keys.begin(now, unix_now);
        self.jobs = jobs;

        // If not all values fit, the largest requests go without.
        let mut smallest_first: Vec<&Job> = self.jobs.iter().collect();
        smallest_first.sort_by_key(|job| job.reply_to.bytes.checked_ilog2());
        let mut needed = Vec::new();
        for Job { kind, .. } in smallest_first {
            let read = kind.calls().filter(|call| call.reads()).flat_map(RedisCall::keys);
            for key in read.chain(kind.watched_keys()) {
                if self.keys.announce(&key) {
                    needed.push(key);
                }
            }
        }
        needed
    }

    /// Runs all commands, and returns their writes. Store the groups in order.
    pub fn run(&mut self) -> Vec<WriteGroup> {
        self.groups.clear();
        for (job, Job { kind, .. }) in self.jobs.iter().enumerate() {
            self.keys.job_bytes = 0;
            let first_write = self.keys.writes.len();
            let early_reply = check_size(kind).and_then(|()| self.handle_watches(kind));
            let early_reply = early_reply.unwrap_or_else(|error| Some(Resp::Error(error)));
            if early_reply.is_none() {
                for call in kind.calls() {
                    let Handler::Keys { run, .. } = call.command.handler else {
                        unreachable!("others are not batched")
                    };
                    // Each write records its command, so that a failed write can replace that command's reply.
                    self.keys.running = self.replies.len();
                    self.replies.push(run(&call.args, &mut self.keys).unwrap_or_else(Resp::Error));
                }
            }
            self.early_replies.push(early_reply);
            let writes = first_write..self.keys.writes.len();
            let is_atomic = writes.len() > 1 && !is_flush(kind);
            add_writes(&mut self.groups, writes, is_atomic.then_some(job));
        }

        self.watched_keys.note_writes(self.keys.writes.iter().map(|write| &write.key));
        self.groups.clone()
    }

    /// Creates the watches of a `WATCH`, or checks those of an `EXEC`. Returns a reply if the job ends with that.
    fn handle_watches(&self, kind: &JobKind) -> Result<Option<Resp>, String> {
        match kind {
            JobKind::One(_) => {}
            JobKind::Watch { keys, into } => {
                let watches = keys.iter().map(|key| Ok(self.watched_keys.watch(key, self.keys.version(key)?)));
                // If one key could not be fetched, none is watched.
                let watches = watches.collect::<Result<Vec<_>, String>>()?;
                into.borrow_mut().extend(watches);
                return Ok(Some(OK));
            }
            JobKind::Transaction { watched, .. } => {
                for watch in watched {
                    if watch.has_changed(self.keys.version(&watch.key)?) {
                        return Ok(Some(Resp::NilArray));
                    }
                }
            }
        }
        Ok(None)
    }

    /// Notes that the write with this index has failed, or the transaction that begins with it.
    pub fn fail(&mut self, write: usize, error: &Error) {
        self.failed.insert(write, error.diagnostic());
    }

    /// Passes the reply of each job to `reply`.
    pub fn finish(&mut self, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        let failed_jobs = if self.failed.is_empty() { BTreeMap::new() } else { self.report_failures() };

        // The replies are in the order of the commands, so each job takes as many as it has run.
        let mut replies = self.replies.drain(..);
        for (index, (job, early_reply)) in self.jobs.drain(..).zip(self.early_replies.drain(..)).enumerate() {
            let mut next = || replies.next().unwrap_or(Resp::Nil);
            let result = early_reply.unwrap_or_else(|| match job.kind {
                JobKind::Transaction { steps, .. } => {
                    let step_reply = |step| if let TxStep::Ready(reply) = step { reply } else { next() };
                    Resp::Array(steps.into_iter().map(step_reply).collect())
                }
                _ => next(),
            });
            reply(job.reply_to, failed_jobs.get(&index).cloned().map_or(result, Resp::Error));
        }
    }

    /// Replaces the replies of the commands that depend on a failed write. Returns the errors of the jobs whose transaction
    /// has failed: each is the job's whole reply.
    fn report_failures(&mut self) -> BTreeMap<usize, String> {
        let failed = std::mem::take(&mut self.failed);
        let mut failed_jobs = BTreeMap::new();
        for WriteGroup { writes, jobs } in std::mem::take(&mut self.groups) {
            for (&first, error) in failed.range(writes.clone()) {
                if jobs.is_empty() {
                    let error = self.with_siblings(first, error, &failed);
                    self.report_failure(first..first + 1, &error);
                } else {
                    let error = self.report_failure(writes.clone(), error);
                    failed_jobs.extend(jobs.iter().map(|job| (*job, error.clone())));
                }
            }
        }
        failed_jobs
    }

    /// The store's error is about one write. Rewords it if other writes of its command succeeded, or may have.
    fn with_siblings(&self, write: usize, error: &Diagnostic, failed: &BTreeMap<usize, Diagnostic>) -> Diagnostic {
        let command = self.keys.writes[write].command;
        let first = self.keys.writes.partition_point(|other| other.command < command);
        let end = self.keys.writes.partition_point(|other| other.command <= command);
        let unchanged = failed.range(first..end).filter(|(_, error)| !error.is_indeterminate).count();
        let all = end - first;
        if unchanged < all {
            partial(error, &format!("{unchanged} of {all} keys did not change"))
        } else {
            error.clone()
        }
    }

    /// Gives an error to the first command of some failed writes, and to each later command that has read one of their
    /// keys. Returns that error.
    fn report_failure(&mut self, writes: Range<usize>, error: &Diagnostic) -> String {
        let writes = &self.keys.writes[writes];
        let first = writes[0].command;
        let last = writes[writes.len() - 1].command;
        let keys: BTreeSet<&Key> = writes.iter().map(|write| &write.key).collect();

        let ran = self.jobs.iter().zip(&self.early_replies).filter(|(_, early_reply)| early_reply.is_none());
        let later = ran.flat_map(|(job, _)| job.kind.calls()).enumerate().skip(first + 1);
        let readers =
            Vec::from_iter(later.filter(|(_, call)| call.reads() && call.keys().any(|key| keys.contains(&key))));
        // They saw a value that may not be stored. If one wrote something derived from it, the failed write has had an
        // effect after all.
        let error = if readers.iter().any(|(index, call)| *index > last && call.command.is_write()) {
            partial(error, "a write of this key did not succeed, but a later write based on it may have").to_string()
        } else {
            error.to_string()
        };
        for index in readers.iter().map(|(index, _)| *index).chain([first]) {
            self.replies[index] = Resp::Error(error.clone());
        }
        error
    }
}

/// Adds the writes of one job to the groups. They are a transaction if the job is named.
fn add_writes(groups: &mut Vec<WriteGroup>, writes: Range<usize>, job: Option<usize>) {
    // Small transactions are joined, so that they share a record and the commits of the logs.
    let fits = |last: &WriteGroup| match job {
        Some(_) => !last.jobs.is_empty() && last.writes.len() + writes.len() <= MAX_JOINED_WRITES,
        None => last.jobs.is_empty(),
    };
    match groups.last_mut() {
        _ if writes.is_empty() => {}
        Some(last) if fits(last) => {
            last.writes.end = writes.end;
            last.jobs.extend(job);
        }
        _ => groups.push(WriteGroup { writes, jobs: Vec::from_iter(job) }),
    }
}

/// Returns true for the deletes of a `FLUSHDB`. They may be too many for a transaction.
fn is_flush(kind: &JobKind) -> bool {
    matches!(kind, JobKind::One(call) if std::ptr::eq(call.command, &DELETE_ALL))
}

/// Refuses a job that may write more keys than a transaction can, before any of its commands runs.
fn check_size(kind: &JobKind) -> Result<(), String> {
    if kind.size() <= SMALL_JOB_BYTES || is_flush(kind) {
        return Ok(());
    }
    let keys: BTreeSet<Key> = kind.calls().filter(|call| call.command.is_write()).flat_map(RedisCall::keys).collect();
    Transaction::check_size(keys.len(), keys.iter()).map_err(|error| format!("ERR {error}"))
}

/// Rewords an error that rules out an effect into one with an unknown outcome (E202), which gives `detail` instead.
fn partial(error: &Diagnostic, detail: &str) -> Diagnostic {
    if error.is_indeterminate {
        return error.clone();
    }
    let message = format!("{}: {detail}", error.message);
    Diagnostic { hint: error.hint.clone(), is_indeterminate: true, ..Diagnostic::new(ErrorCode::Timeout, message) }
}

/// The most keys to fetch at once. Their values are in memory before the [`WorkingSet`] can refuse them.
pub const KEYS_PER_FETCH: usize = 256;
/// The most writes of several jobs in one transaction, far below its limits.
const MAX_JOINED_WRITES: usize = 1_000;
/// A job of this [size](JobKind::size) is within the limits of a transaction, whatever its keys.
const SMALL_JOB_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::server::redis::commands::look_up;
    use crate::types::{Entry, Value, Version};

    /// Runs the commands as one batch, on a store in which every key has a value of 1 MiB.
    fn run_on_large_values<const N: usize>(commands: [String; N]) -> Vec<Resp> {
        let jobs = commands.map(|line| {
            let args: Vec<Bytes> = line.split(' ').map(|word| word.to_owned().into()).collect();
            let kind = JobKind::One(RedisCall::new(look_up(&args, None).unwrap(), args));
            Job { reply_to: ReplyTo { bytes: kind.size(), ..ReplyTo::default() }, kind }
        });
        let (mut batch, mut replies) = (JobBatch::new(1 << 20, WatchedKeys::default()), Vec::new());
        let entry = Entry::new(Some(Value::from(vec![0; 1 << 20])), Version::ZERO, None);
        for key in batch.begin(jobs.into(), Time(0), Time(0)) {
            batch.keys.load(&key, Ok(Some(entry.clone())));
        }
        batch.run();
        batch.finish(&mut |_, reply| replies.push(reply));
        replies
    }

    fn on_300_keys(command: &str) -> String {
        (0..300).fold(command.to_owned(), |line, key| format!("{line} {key}"))
    }

    #[test]
    fn largest_read_fails_with_oom() {
        let replies = run_on_large_values([on_300_keys("mget"), "strlen other".to_owned()]);
        assert!(matches!(&replies[0], Resp::Error(error) if error.starts_with("OOM ")));
        assert_eq!(replies[1], Resp::Integer(1 << 20));
    }

    #[test]
    fn exists_and_del_need_no_values() {
        let [exists, del, mget] = ["exists", "del", "mget"].map(on_300_keys);
        let replies = run_on_large_values([exists, del, "set 299 new".to_owned(), mget]);
        assert_eq!(replies[..2], [Resp::Integer(300), Resp::Integer(300)]);
        assert!(matches!(&replies[3], Resp::Array(values) if values[299] == Resp::Value(b"new"[..].into())));
    }

    #[test]
    fn busy_partial_write_is_indeterminate() {
        let error = super::partial(&Error::Busy { in_flight: 9 }.diagnostic(), "some were written").to_string();
        assert!(error.starts_with("KV-E202 busy") && error.contains(": some were written; try again"), "{error}");
    }
}
