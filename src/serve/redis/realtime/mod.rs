//! The engine of `--realtime`: the simulated cluster, paced by the wall clock. Injected latencies delay answers, faults bite.
//!
//! # Promise
//! Virtual time is that of the wall clock since the start, counted on from where a data directory was left. What falls due is
//! played when it does; where this machine cannot keep up, virtual time lags behind, is never moved over anything, and by how
//! much is told ([`EngineStats::behind`]). What clients want waits then: they cannot make it lag by much. Logs are synced as the
//! policy says, by the wall clock.
//!
//! Jobs of all clients are under way at once, each an [async function](jobs), and have their effects [one after the
//! other](locks). One is polled when something that it waits for has come about.
//!
//! # Caveats
//! - What is done by hand at a node (its clock set wrong, its disk slow) is simulated; its files are real.
//! - While the process is not running, virtual time stands still: so do the lifetimes of keys in a data directory.

mod context;
mod jobs;
mod locks;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use self::context::{Reactor, TaskContext};
use super::engine::{
    EngineStats, FORGOTTEN, HttpCall, Job, JobReply, MAX_COUNTED, RedisEngine, ReplyTo, count_keys, synced,
};
use super::error::ServeError;
use super::watched_keys::WatchedKeys;
use crate::clock::time::{MonotonicClock, ProcessClock};
use crate::cluster::Cluster;
use crate::storage::log::SyncPolicy;
use crate::types::Time;

/// Where the engine has the time from.
pub(super) trait TimeSource {
    /// Since the start.
    fn elapsed(&self) -> Time;

    /// Microseconds since 1970.
    fn unix(&self) -> Time;
}

/// The clocks of this machine.
pub(super) struct WallClock(MonotonicClock);

impl WallClock {
    /// From now on.
    pub(super) fn start() -> WallClock {
        WallClock(MonotonicClock::start())
    }
}

impl TimeSource for WallClock {
    fn elapsed(&self) -> Time {
        self.0.now()
    }

    fn unix(&self) -> Time {
        ProcessClock::new().now()
    }
}

/// See the module's page.
pub(super) struct RealtimeEngine<P> {
    shared: Rc<RefCell<Reactor>>,
    pace: P,
    /// Virtual time at the start.
    started: Time,
    max_value: usize,
    new: Vec<Job>,
    questions: Vec<HttpCall>,
    tasks: BTreeMap<u64, LocalTask>,
    next_task: u64,
    watched_keys: WatchedKeys,
    synced: LastSync,
}

/// When the host's files were synced last, and what had been done with them by then.
#[derive(Debug)]
struct LastSync {
    at: Time,
    work: u64,
}

/// The answer to a client, and which one; nothing where a question has answered by itself.
type TaskOutput = Option<(ReplyTo, JobReply)>;

/// A job that was not answered yet, or a question.
struct LocalTask {
    client: Option<u64>,
    is_forgotten: Rc<Cell<bool>>,
    future: Pin<Box<dyn Future<Output = TaskOutput>>>,
}

impl<P: TimeSource> RealtimeEngine<P> {
    /// On a cluster that is open.
    pub(super) fn new(mut cluster: Cluster, pace: P, max_value: usize) -> RealtimeEngine<P> {
        cluster.serve_exclusively();
        RealtimeEngine {
            started: Time(cluster.now().0.saturating_sub(pace.elapsed().0)),
            shared: Rc::new(RefCell::new(Reactor::new(cluster))),
            pace,
            max_value,
            new: Vec::new(),
            questions: Vec::new(),
            tasks: BTreeMap::new(),
            next_task: 0,
            watched_keys: WatchedKeys::default(),
            synced: LastSync { at: Time(0), work: 0 },
        }
    }

    fn shared(&self) -> RefMut<'_, Reactor> {
        self.shared.borrow_mut()
    }

    /// What virtual time is to be.
    fn due(&self) -> Time {
        self.started.plus(self.pace.elapsed())
    }

    /// Plays what falls due until now, or as much as there is time for in a turn.
    fn play(&mut self, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        let (until, began) = (self.due(), self.pace.elapsed());
        for played in 1_u64.. {
            if !self.shared().cluster.play_next(until) {
                return self.go_on(answer);
            }
            self.shared().deliver_answers();
            self.go_on(answer);
            if played.is_multiple_of(LOOKS_EVERY) && self.pace.elapsed().since(began) > LONGEST_TURN {
                return;
            }
        }
    }

    /// Begins a task, which goes on until it has to wait.
    fn spawn<F: Future<Output = TaskOutput> + 'static>(
        &mut self,
        client: Option<u64>,
        task: impl FnOnce(TaskContext) -> F,
        answer: &mut dyn FnMut(ReplyTo, JobReply),
    ) {
        let (id, is_forgotten) = (self.next_task, Rc::new(Cell::new(false)));
        self.next_task += 1;
        let context = TaskContext {
            job: id,
            shared: Rc::clone(&self.shared),
            max_value: self.max_value,
            watched_keys: self.watched_keys.clone(),
            is_forgotten: Rc::clone(&is_forgotten),
        };
        self.tasks.insert(id, LocalTask { client, is_forgotten, future: Box::pin(task(context)) });
        self.shared().ready.push_back(id);
        self.go_on(answer);
    }

    /// Has tasks go on until all of them wait.
    fn go_on(&mut self, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        loop {
            let (due, unix) = (self.due(), self.pace.unix());
            let next = {
                let mut shared = self.shared();
                shared.unix = unix;
                if due.since(shared.cluster.now()) <= MAX_BEHIND {
                    shared.begin_operations();
                }
                shared.ready.pop_front()
            };
            let Some(id) = next else { return };
            self.poll(id, answer);
        }
    }

    fn poll(&mut self, id: u64, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        let Some(task) = self.tasks.get_mut(&id) else { return };
        let polled = task.future.as_mut().poll(&mut std::task::Context::from_waker(Waker::noop()));
        if let Poll::Ready(answered) = polled {
            self.tasks.remove(&id);
            answered.into_iter().for_each(|(ticket, given)| answer(ticket, given));
        }
    }

    /// The nodes sync in their own time, which may lag behind. What fails stops the log that it is of.
    fn sync(&mut self) {
        let (now, work) = (self.pace.elapsed(), self.shared().cluster.disk_work());
        let is_due = now.since(self.synced.at) >= SYNCED_EVERY && work != self.synced.work;
        if is_due && self.shared().cluster.config().sync == SyncPolicy::Interval {
            self.synced = LastSync { at: now, work };
            // Its clients are told so.
            let _ = self.shared().cluster.sync_host();
        }
    }
}

impl<P: TimeSource> RedisEngine for RealtimeEngine<P> {
    fn begin(&mut self, job: Job) {
        self.new.push(job);
    }

    fn ask(&mut self, question: HttpCall) {
        self.questions.push(question);
    }

    fn forget(&mut self, client: u64) {
        let its = self.tasks.values().filter(|task| task.client == Some(client));
        its.for_each(|task| task.is_forgotten.set(true));
    }

    fn work(&mut self, answer: &mut dyn FnMut(ReplyTo, JobReply)) {
        self.play(answer);
        for question in std::mem::take(&mut self.questions) {
            let task = async |context| {
                jobs::answer(context, question).await;
                None
            };
            self.spawn(None, task, answer);
        }
        for job in std::mem::take(&mut self.new) {
            let ticket = job.ticket;
            self.spawn(Some(ticket.client), async move |context| Some((ticket, jobs::run(context, job).await)), answer);
        }
        let looking: Vec<u64> = self.shared().looking.iter().copied().collect();
        for task in looking {
            self.poll(task, answer);
            self.go_on(answer);
        }
        self.sync();
    }

    fn idles(&mut self) -> Option<Duration> {
        let next = self.shared().cluster.next_event_at()?;
        Some(Duration::from_micros(next.since(self.due()).0))
    }

    fn facts(&self) -> EngineStats {
        let cluster = &self.shared().cluster;
        let (glance, copies) = (cluster.quick_stats(), cluster.config().copies);
        let first = cluster.list(None, MAX_COUNTED);
        EngineStats {
            mode: "realtime",
            nodes: glance.nodes,
            nodes_up: glance.nodes_up,
            copies,
            databases: count_keys(first, &glance.held, copies, glance.nodes, glance.nodes_up),
            log_bytes: glance.log_bytes,
            is_on_disk: glance.is_on_disk,
            behind: self.due().since(cluster.now()),
        }
    }

    fn end(mut self: Box<Self>) -> Result<String, ServeError> {
        self.tasks.clear();
        let Some(Reactor { cluster, .. }) = Rc::into_inner(self.shared).map(RefCell::into_inner) else {
            unreachable!("only tasks share the cluster");
        };
        if !cluster.quick_stats().is_on_disk {
            return Ok(FORGOTTEN.to_owned());
        }
        Ok(synced(cluster.close()?))
    }
}

/// How far time may lag behind before operations have to wait.
const MAX_BEHIND: Time = Time(20_000);
/// What the policy `interval` promises.
const SYNCED_EVERY: Time = Time(100_000);
/// How long the others wait in a turn for what falls due, and after how many events that is looked at.
const LONGEST_TURN: Time = Time(5_000);
const LOOKS_EVERY: u64 = 64;

#[cfg(test)]
mod tests;
