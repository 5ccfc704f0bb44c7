//! Runs a batch of jobs on one [`WorkingSet`]. The engine does the I/O between the steps: it fetches the keys that
//! [`JobBatch::begin`] returns, stores the writes that [`JobBatch::run`] returns, and passes their results to
//! [`JobBatch::finish`].

use std::collections::BTreeMap;

use super::commands::{Handler, OK};
use super::engine::{Job, JobKind, RedisCall, ReplyTo, TxStep};
use super::watched_keys::WatchedKeys;
use super::working_set::{QueuedWrite, WorkingSet};
use crate::api::{Diagnostic, Error, ErrorCode};
use crate::server::redis::resp::Resp;
use crate::types::{Key, Time};

/// Jobs that run together. A batch can be reused, and keeps its memory.
pub struct JobBatch {
    pub keys: WorkingSet,
    watched_keys: WatchedKeys,
    jobs: Vec<Job>,
    /// For each job, its reply if it ran no commands: a `WATCH`, or an aborted `EXEC`.
    early_replies: Vec<Option<Resp>>,
    /// The reply of each command that ran, in order.
    replies: Vec<Resp>,
}

impl JobBatch {
    /// Returns an empty batch that accepts values of up to `max_value` bytes.
    pub fn new(max_value: usize, watched_keys: WatchedKeys) -> JobBatch {
        let keys = WorkingSet::new(max_value);
        JobBatch { keys, watched_keys, jobs: Vec::new(), early_replies: Vec::new(), replies: Vec::new() }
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

    /// Runs all commands, and returns their writes in order.
    pub fn run(&mut self) -> &[QueuedWrite] {
        for Job { kind, .. } in &self.jobs {
            self.keys.job_bytes = 0;
            let early_reply = self.handle_watches(kind).unwrap_or_else(|error| Some(Resp::Error(error)));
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
        }

        self.watched_keys.note_writes(self.keys.writes.iter().map(|write| &write.key));
        &self.keys.writes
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

    /// Takes the results of the writes, in their order, and passes the reply of each job to `reply`.
    pub fn finish<T>(&mut self, results: Vec<Result<T, Error>>, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        let mut failed = BTreeMap::new();
        for (nth, result) in results.iter().enumerate() {
            if let Err(error) = result {
                failed.insert(nth, error.diagnostic());
            }
        }
        if !failed.is_empty() {
            self.report_failures(&failed);
        }

        // The replies are in the order of the commands, so each job takes as many as it has run.
        let mut replies = self.replies.drain(..);
        for (job, early_reply) in self.jobs.drain(..).zip(self.early_replies.drain(..)) {
            let mut next = || replies.next().unwrap_or(Resp::Nil);
            let result = early_reply.unwrap_or_else(|| match job.kind {
                JobKind::Transaction { steps, .. } => {
                    let step_reply = |step| if let TxStep::Ready(reply) = step { reply } else { next() };
                    Resp::Array(steps.into_iter().map(step_reply).collect())
                }
                _ => next(),
            });
            reply(job.reply_to, result);
        }
    }

    /// Replaces the replies of the commands that depend on a failed write. The store's error is about one write, so it is
    /// reworded if other writes of the command succeeded, or may have.
    fn report_failures(&mut self, failed: &BTreeMap<usize, Diagnostic>) {
        let mut first = 0;
        for writes in self.keys.writes.chunk_by(|one, next| one.command == next.command) {
            let errors = failed.range(first..first + writes.len());
            let unchanged = errors.clone().filter(|(_, error)| !error.is_indeterminate).count();
            for (nth, error) in errors {
                let QueuedWrite { command, key, .. } = &self.keys.writes[*nth];
                let readers = self.later_readers(*command, key);
                let error = if readers.iter().any(|(_, is_write)| *is_write) {
                    partial(error, "a write of this key did not succeed, but a later write based on it may have")
                } else if unchanged < writes.len() {
                    partial(error, &format!("{unchanged} of {} keys did not change", writes.len()))
                } else {
                    error.to_string()
                };
                for (index, _) in readers {
                    self.replies[index] = Resp::Error(error.clone());
                }
                self.replies[*command] = Resp::Error(error);
            }
            first += writes.len();
        }
    }

    /// Returns the index of each command after `command` that has read `key`, and true if it writes. Those commands saw a value
    /// that may not be stored; if one wrote something derived from it, the failed write has had an effect after all.
    fn later_readers(&self, command: usize, key: &Key) -> Vec<(usize, bool)> {
        let ran = self.jobs.iter().zip(&self.early_replies).filter(|(_, early_reply)| early_reply.is_none());
        let later = ran.flat_map(|(job, _)| job.kind.calls()).enumerate().skip(command + 1);
        let readers = later.filter(|(_, call)| call.reads() && call.keys().any(|read| read == *key));
        readers.map(|(index, call)| (index, call.command.is_write())).collect()
    }
}

/// Rewords an error that rules out an effect into one with an unknown outcome (E202), which gives `detail` instead.
fn partial(error: &Diagnostic, detail: &str) -> String {
    if error.is_indeterminate {
        return error.to_string();
    }
    let message = format!("{}: {detail}", error.message);
    Diagnostic { hint: error.hint.clone(), ..Diagnostic::new(ErrorCode::Timeout, message) }.to_string()
}

/// The most keys to fetch at once. Their values are in memory before the [`WorkingSet`] can refuse them.
pub const KEYS_PER_FETCH: usize = 256;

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
        let results = batch.run().iter().map(|_| Ok(())).collect();
        batch.finish(results, &mut |_, reply| replies.push(reply));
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
        let error = super::partial(&Error::Busy { in_flight: 9 }.diagnostic(), "some were written");
        assert!(error.starts_with("KV-E202 busy") && error.contains(": some were written; try again"), "{error}");
    }
}
