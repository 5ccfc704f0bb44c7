//! The engine of `--realtime`: the simulated cluster, paced by the wall clock. Latencies delay the replies, and faults apply.
//!
//! # Promise
//! Virtual time follows the wall clock, continuing from where a data directory was left. Events are played when they fall due.
//! If the machine cannot keep up, virtual time lags ([`EngineStats::lag`]) but skips nothing, and clients' operations wait so
//! that they do not add to the lag. Logs are synced by the wall clock, as the policy says.
//!
//! Each job is an [async function](jobs), run by a small executor on the event loop's thread. All are in progress at once, and
//! [locks] make them take effect as if one ran after the other.
//!
//! # Caveats
//! - Faults such as a wrong clock or a slow disk are simulated, but the files are real.
//! - Virtual time stands still while the process is not running, so keys in a data directory do not expire meanwhile.

mod context;
mod jobs;
mod locks;
#[cfg(test)]
mod tests;

use std::cell::{RefCell, RefMut};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use self::context::{Reactor, TaskContext, WaitLists};
use super::engine::{EngineStats, HttpCall, Job, MAX_COUNTED, RedisEngine, ReplyTo, count_keys};
use super::watched_keys::WatchedKeys;
use crate::api::Error;
use crate::cluster::Cluster;
use crate::server::redis::resp::Resp;
use crate::storage::log::SyncPolicy;
use crate::types::Time;
use crate::types::clock::time::{MonotonicClock, wall_clock};

/// The engine's clocks. Tests replace them.
pub trait TimeSource {
    /// Returns the time since the start.
    fn elapsed(&self) -> Time;

    /// Returns the microseconds since 1970.
    fn unix(&self) -> Time;
}

impl TimeSource for MonotonicClock {
    fn elapsed(&self) -> Time {
        self.now()
    }

    fn unix(&self) -> Time {
        wall_clock()
    }
}

/// Runs jobs on the simulated cluster.
pub struct RealtimeEngine<C> {
    reactor: Rc<RefCell<Reactor>>,
    clock: C,
    /// The virtual time at the start.
    started: Time,
    /// The unfinished tasks by ID, each with the request that it answers, unless it is an HTTP call.
    tasks: BTreeMap<u64, (Option<ReplyTo>, TaskFuture)>,
    next_task: u64,
    /// The elapsed time at the last sync of the host's files, and the cluster's count of disk work then.
    last_sync: (Time, u64),
}

type TaskFuture = Pin<Box<dyn Future<Output = Option<Resp>>>>;

impl<C: TimeSource> RealtimeEngine<C> {
    pub fn new(mut cluster: Cluster, clock: C, max_value: usize) -> RealtimeEngine<C> {
        cluster.serve_exclusively();
        let started = cluster.now().since(clock.elapsed());
        let watched_keys = WatchedKeys::default();
        let waits = WaitLists::default();
        let reactor = Rc::new(RefCell::new(Reactor { cluster, unix: Time(0), max_value, watched_keys, waits }));
        RealtimeEngine { reactor, clock, started, tasks: BTreeMap::new(), next_task: 0, last_sync: (Time(0), 0) }
    }

    fn reactor(&self) -> RefMut<'_, Reactor> {
        self.reactor.borrow_mut()
    }

    /// Returns the virtual time that corresponds to the wall clock.
    fn due(&self) -> Time {
        self.started.plus(self.clock.elapsed())
    }

    /// Plays the events that are due, for at most [`MAX_TURN`].
    fn play(&mut self, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        let until = self.due();
        let began = self.clock.elapsed();
        for played in 1_u64.. {
            if !self.reactor().cluster.play_next(until) {
                self.run_ready(reply);
                return;
            }
            self.reactor().collect_results();
            self.run_ready(reply);
            if played.is_multiple_of(EVENTS_PER_CHECK) && self.clock.elapsed().since(began) > MAX_TURN {
                return;
            }
        }
    }

    /// Starts a task, and runs it until it has to wait.
    fn spawn(
        &mut self,
        reply_to: Option<ReplyTo>,
        task: impl AsyncFnOnce(TaskContext) -> Option<Resp> + 'static,
        reply: &mut dyn FnMut(ReplyTo, Resp),
    ) {
        let id = self.next_task;
        self.next_task += 1;
        let context = TaskContext { id, reactor: Rc::clone(&self.reactor) };
        self.tasks.insert(id, (reply_to, Box::pin(task(context))));
        self.reactor().waits.ready.push_back(id);
        self.run_ready(reply);
    }

    /// Polls the tasks that are ready, until all wait.
    fn run_ready(&mut self, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        loop {
            let mut reactor = self.reactor();
            let lag = self.due().since(reactor.cluster.now());
            reactor.unix = self.clock.unix();
            // New operations make more events, which would add to the lag.
            if lag <= MAX_LAG {
                reactor.start_operations();
            }
            let Some(id) = reactor.waits.ready.pop_front() else { return };
            // The task borrows the reactor itself.
            drop(reactor);
            self.poll(id, reply);
        }
    }

    /// Polls the tasks that wait for a condition of the cluster.
    fn poll_conditions(&mut self, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        let polling = self.reactor().waits.polling.clone();
        for id in polling {
            self.poll(id, reply);
            self.run_ready(reply);
        }
    }

    fn poll(&mut self, id: u64, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        let Some((reply_to, future)) = self.tasks.get_mut(&id) else { return };
        // No waker is needed: the reactor lists the tasks that can continue.
        if let Poll::Ready(result) = future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            if let Some(reply_to) = *reply_to
                && let Some(result) = result
            {
                reply(reply_to, result);
            }
            self.tasks.remove(&id);
            self.reactor().waits.cancelled.remove(&id);
        }
    }

    /// Syncs the host's files by the wall clock, because the nodes' own syncs follow virtual time, which may lag.
    fn sync(&mut self) {
        let cluster = &mut self.reactor.borrow_mut().cluster;
        let (last_time, last_work) = self.last_sync;
        let now = self.clock.elapsed();
        let work = cluster.world().disk_work;
        if now.since(last_time) >= SYNC_INTERVAL && work != last_work && cluster.config().sync == SyncPolicy::Interval {
            self.last_sync = (now, work);
            // A failed sync stops its log, and clients get that error.
            _ = cluster.sync_host();
        }
    }
}

impl<C: TimeSource> RedisEngine for RealtimeEngine<C> {
    fn work(&mut self, jobs: Vec<Job>, calls: Vec<HttpCall>, reply: &mut dyn FnMut(ReplyTo, Resp)) {
        self.play(reply);
        if !jobs.is_empty() || !calls.is_empty() {
            // Older jobs go first, or a stream of new admin commands could keep the leader busy for ever.
            self.poll_conditions(reply);
        }

        for call in calls {
            let task = async move |context| {
                jobs::answer_http(&context, call).await;
                None
            };
            self.spawn(None, task, reply);
        }
        for Job { reply_to, kind } in jobs {
            self.spawn(Some(reply_to), async move |context| Some(jobs::run(&context, kind).await), reply);
        }

        self.poll_conditions(reply);
        self.sync();
    }

    fn cancel(&mut self, client: u64) {
        let own = self.tasks.iter().filter(|(_, (reply_to, _))| reply_to.is_some_and(|to| to.client == client));
        self.reactor().waits.cancelled.extend(own.map(|(id, _)| id));
    }

    fn idle_time(&self) -> Option<Duration> {
        let next = self.reactor().cluster.world().next_event_at()?;
        Some(Duration::from_micros(next.since(self.due()).0))
    }

    fn stats(&self) -> EngineStats {
        let cluster = &self.reactor().cluster;
        let stats = cluster.world().quick_stats();
        let copies = cluster.config().replicas;
        let lag = self.due().since(cluster.now());
        let databases =
            count_keys(cluster.world().list(None, MAX_COUNTED), &stats.held, copies, stats.nodes, stats.nodes_up);
        EngineStats {
            mode: "realtime",
            nodes: stats.nodes,
            nodes_up: stats.nodes_up,
            failure: None,
            copies,
            databases,
            log_bytes: stats.log_bytes,
            is_on_disk: stats.is_on_disk,
            lag,
        }
    }

    fn shut_down(mut self: Box<Self>) -> Result<Option<usize>, Error> {
        self.tasks.clear();
        let Some(Reactor { cluster, .. }) = Rc::into_inner(self.reactor).map(RefCell::into_inner) else {
            unreachable!("only tasks share the cluster");
        };
        if !cluster.world().quick_stats().is_on_disk {
            return Ok(None);
        }
        cluster.close().map(Some)
    }
}

/// The lag beyond which no operation is started.
const MAX_LAG: Time = Time(20_000);
/// The time between syncs that the policy `interval` promises.
const SYNC_INTERVAL: Time = Time(100_000);
/// The longest time that a turn spends on playing events, while the clients wait.
const MAX_TURN: Time = Time(5_000);
/// The number of events between two looks at the clock.
const EVENTS_PER_CHECK: u64 = 64;
