//! Jobs on keys, done together on one view: what they read, what they do, what they write. Whoever has an engine fetches the
//! entries and sends the writes.

use std::collections::BTreeMap;
use std::mem::take;

use super::commands::Handler;
use super::engine::{Job, JobKind, JobReply, RedisCall, ReplyTo, TxStep};
use super::watched_keys::{KeyWatch, WatchedKeys};
use super::working_set::{QueuedWrite, WorkingSet};
use crate::types::{Entry, Key, Time};
use crate::wire::resp::Resp;

/// See the module's page. Used again and again: it keeps its memory.
#[derive(Debug)]
pub(super) struct JobBatch {
    jobs: Vec<Job>,
    view: WorkingSet,
    watched_keys: WatchedKeys,
    /// One for each command that ran, in order.
    replies: Vec<Resp>,
    endings: Vec<ReplyShape>,
    /// Errors of writes, by number, in Redis's words.
    failed: BTreeMap<usize, String>,
}

/// What becomes of the replies to a job's commands.
#[derive(Debug)]
enum ReplyShape {
    /// There is one, and it is the answer.
    One,
    /// They are a list.
    List,
    /// There are none.
    Ready(JobReply),
}

impl JobBatch {
    /// Nothing to do, on values of at most `max_value` bytes.
    pub(super) fn new(max_value: usize, watched_keys: WatchedKeys) -> JobBatch {
        let view = WorkingSet::new(max_value);
        JobBatch {
            jobs: Vec::new(),
            view,
            watched_keys,
            replies: Vec::new(),
            endings: Vec::new(),
            failed: BTreeMap::new(),
        }
    }

    /// Takes jobs without commands on the whole store, at `now` by the engine's clock, which is `unix` microseconds since
    /// 1970. Gives the keys to be read, each once.
    pub(super) fn begin(&mut self, jobs: Vec<Job>, now: Time, unix: Time) -> Vec<Key> {
        self.view.begin(now, unix);
        let mut keys = Vec::new();
        for job in &jobs {
            job.for_each_read(&mut |key| {
                if self.view.expect(&key) {
                    keys.push(key);
                }
            });
        }
        self.jobs = jobs;
        keys
    }

    /// What was read of one of the keys. An error is in Redis's words.
    pub(super) fn note(&mut self, key: &Key, read: Result<Option<Entry>, String>) {
        self.view.note(key, read);
    }

    /// Runs all commands. Gives what they write, in order.
    pub(super) fn run(&mut self) -> &[QueuedWrite] {
        self.replies.clear();
        self.endings.clear();
        for job in &self.jobs {
            let ending = match &job.work {
                JobKind::One(call) => {
                    self.replies.push(call.run(self.replies.len(), &mut self.view));
                    ReplyShape::One
                }
                JobKind::Watch(keys) => ReplyShape::Ready(watch(keys, &self.view, &self.watched_keys)),
                JobKind::Transaction { watched, steps } => match has_changed(watched, &self.view) {
                    Ok(false) => {
                        for call in steps.iter().filter_map(TxStep::call) {
                            self.replies.push(call.run(self.replies.len(), &mut self.view));
                        }
                        ReplyShape::List
                    }
                    Ok(true) => ReplyShape::Ready(JobReply::Reply(Resp::NilArray)),
                    Err(error) => ReplyShape::Ready(JobReply::Reply(Resp::Error(error))),
                },
            };
            self.endings.push(ending);
        }
        self.watched_keys.note_writes(self.view.writes().iter().map(|write| &write.key));
        self.view.writes()
    }

    /// Write number `nth` did not succeed. An error is in Redis's words.
    pub(super) fn fail(&mut self, nth: usize, error: &str) {
        self.failed.insert(nth, error.to_owned());
    }

    /// Answers the commands whose writes did not succeed. An error is of one write: where others of the command were done, or
    /// may have been, it says so.
    fn answer_failed(&mut self) {
        let failed = take(&mut self.failed);
        let mut first = 0;
        for writes in self.view.writes().chunk_by(|one, next| one.command == next.command) {
            let errors = failed.range(first..first + writes.len());
            let unchanged =
                errors.clone().filter(|(_, error)| error.contains(UNCHANGED) || error.starts_with(BUSY)).count();
            for (nth, error) in errors {
                let Some(QueuedWrite { command, key, .. }) = writes.get(nth - first) else { continue };
                let readers = self.readers_behind(*command, key);
                let error = if readers.iter().any(|(_, is_write)| *is_write) {
                    in_part(error, "a write of this key did not succeed, and another that followed from it may have")
                } else if unchanged < writes.len() {
                    in_part(error, &format!("{unchanged} of {} keys did not change", writes.len()))
                } else {
                    error.clone()
                };
                for number in readers.into_iter().map(|(number, _)| number).chain([*command]) {
                    if let Some(reply) = self.replies.get_mut(number) {
                        *reply = Resp::Error(error.clone());
                    }
                }
            }
            first += writes.len();
        }
    }

    /// The commands behind this one that have read the key, and whether they write. They read a value that may not be there,
    /// and perhaps wrote what they made of it: then it is there all the same.
    fn readers_behind(&self, command: usize, key: &Key) -> Vec<(usize, bool)> {
        let ran = self.jobs.iter().zip(&self.endings).filter(|(_, ending)| !matches!(ending, ReplyShape::Ready(_)));
        let calls = ran.flat_map(|(job, _)| job.calls()).enumerate().skip(command + 1);
        let behind = calls.filter(|(_, call)| call.spec.reads(&call.words) && call.keys().any(|of| of == *key));
        behind.map(|(number, call)| (number, call.spec.is_write())).collect()
    }

    /// Ends it: gives the answers of all jobs, in order.
    pub(super) fn end(&mut self, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        if !self.failed.is_empty() {
            self.answer_failed();
        }
        let mut replies = self.replies.drain(..);
        for (job, ending) in take(&mut self.jobs).into_iter().zip(self.endings.drain(..)) {
            let answered = match (ending, job.work) {
                (ReplyShape::Ready(ready), _) => ready,
                (ReplyShape::List, JobKind::Transaction { steps, .. }) => {
                    let each = steps.into_iter().map(|step| match step {
                        TxStep::Ready(reply) => reply,
                        TxStep::Call(_) => replies.next().unwrap_or(Resp::Nil),
                    });
                    JobReply::Reply(Resp::Array(each.collect()))
                }
                _ => JobReply::Reply(replies.next().unwrap_or(Resp::Nil)),
            };
            answer(job.ticket, answered);
        }
    }
}

impl Job {
    /// Its commands that are no more than announced: those of `EXEC` that were answered before are none.
    fn calls(&self) -> impl Iterator<Item = &RedisCall> {
        let (one, steps) = match &self.work {
            JobKind::One(call) => (Some(call), &[][..]),
            JobKind::Transaction { steps, .. } => (None, &steps[..]),
            JobKind::Watch(_) => (None, &[][..]),
        };
        one.into_iter().chain(steps.iter().filter_map(TxStep::call))
    }

    /// Whether a command of it needs more than keys.
    pub(super) fn has_store_call(&self) -> bool {
        self.calls().any(|call| call.store.is_some())
    }

    /// Every key it is about, and whether it may write that.
    pub(super) fn for_each_key(&self, note: &mut dyn FnMut(Key, bool)) {
        for call in self.calls() {
            call.keys().for_each(|key| note(key, call.spec.is_write()));
        }
        match &self.work {
            JobKind::Transaction { watched, .. } => watched.iter().for_each(|watched| note(watched.key.clone(), false)),
            JobKind::Watch(keys) => keys.iter().for_each(|key| note(key.clone(), false)),
            JobKind::One(_) => {}
        }
    }

    fn for_each_read(&self, note: &mut dyn FnMut(Key)) {
        for call in self.calls().filter(|call| call.spec.reads(&call.words)) {
            call.keys().for_each(&mut *note);
        }
        match &self.work {
            JobKind::Transaction { watched, .. } => watched.iter().for_each(|watched| note(watched.key.clone())),
            JobKind::Watch(keys) => keys.iter().for_each(|key| note(key.clone())),
            JobKind::One(_) => {}
        }
    }
}

impl TxStep {
    fn call(&self) -> Option<&RedisCall> {
        match self {
            TxStep::Call(call) => Some(call),
            TxStep::Ready(_) => None,
        }
    }
}

impl RedisCall {
    /// The keys it names, but for those that are none: the command refuses them itself.
    fn keys(&self) -> impl Iterator<Item = Key> {
        self.spec.keys(&self.words).filter_map(|word| Key::new(word).ok())
    }

    fn run(&self, number: usize, view: &mut WorkingSet) -> Resp {
        view.run(number);
        match &self.spec.run {
            Handler::Keys { apply, .. } => apply(&self.words, view).unwrap_or_else(Resp::Error),
            // The others are done elsewhere.
            _ => Resp::Nil,
        }
    }
}

/// An error that says, instead of that nothing was changed, what was not.
fn in_part(error: &str, what: &str) -> String {
    match error.split_once(' ') {
        Some((_, told)) if told.contains(UNCHANGED) => format!("KV-E202 {}", told.replace(UNCHANGED, what)),
        Some((BUSY, told)) => format!("KV-E202 {}", told.replacen("; ", &format!(": {what}; "), 1)),
        _ => error.to_owned(),
    }
}

/// What errors say of a write that no replica has.
const UNCHANGED: &str = "nothing was changed";
/// The code of a request that was not started. Reads get the same words, so they lack [`UNCHANGED`].
const BUSY: &str = "KV-E203";

fn watch(keys: &[Key], view: &WorkingSet, watched_keys: &WatchedKeys) -> JobReply {
    let each = keys.iter().map(|key| Ok(watched_keys.watch(key, view.version(key)?)));
    match each.collect::<Result<Vec<_>, String>>() {
        Ok(watched) => JobReply::Watched(watched),
        Err(error) => JobReply::Reply(Resp::Error(error)),
    }
}

fn has_changed(watched: &[KeyWatch], view: &WorkingSet) -> Result<bool, String> {
    for watch in watched {
        if watch.has_changed(view.version(&watch.key)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use crate::error::Error;

    #[test]
    fn a_busy_write_beside_others_of_its_command_is_indeterminate() {
        let error = super::in_part(&Error::Busy { in_flight: 9 }.to_string(), "some were written");
        assert!(error.starts_with("KV-E202 busy") && error.contains(": some were written; try again"), "{error}");
    }
}
