//! The simulated cluster: the nodes, their network and their disks, in virtual time from one seed.
//!
//! A [`Cluster`] is a discrete-event simulator. Each host has a disk and, while it is up, a node: the same code that
//! `kvsim node` runs on sockets. Events are arriving messages, finished commits and timers. One thread plays them in the
//! order of their times, and in the order of scheduling if the times are equal. Virtual time moves only inside the
//! methods of [`Cluster`].
//!
//! A client's request goes to a coordinator: the node that the client names, or else the first replica that is up.
//! Messages travel through the network, and a commit takes as long as the disk needs. With a [`Capacity`], requests
//! also wait in their node's queue. No decision of the protocol belongs here.
//!
//! | part | holds |
//! |---|---|
//! | `world/` | hosts, network, disks, queue and faults. It emits observations, and knows no other part |
//! | `check/` | the checkers, which read the observations |
//! | `record/` | the trace, the metrics and the recording, which read them too |
//! | `requests.rs`, `workload.rs`, `history.rs` | the clients, and what they saw |
//! | `admin/`, `change.rs`, `faults.rs`, `settings.rs` | the operator |
//! | `effects.rs`, `shutdown.rs` | the time that passes after a command, and at the end of a session |
//!
//! [`Cluster`] owns these parts, and `dispatch.rs` passes each event between them. `observers.rs` joins the world to its
//! readers; `checking.rs` and `recording.rs` have the commands that ask these. Tests may add one reader from outside
//! the crate, which sees the world through `view.rs`; `rig.rs` has their commands.
//!
//! Caveats: a client sits beside its coordinator, so its request and the answer take no network time. A killed node
//! is silent. All nodes share the real machine, so simulated copies do not protect against the loss of its disk.
//!
//! Tests: `tests/integration/cluster/` drives it from outside, one file per topic. The golden scripts of
//! `tests/integration/cli/scripts.rs` pin the output. `tests.rs` in the subfolders covers recovery, data movement,
//! forks and the checkers. Campaigns (`tests/campaign`) run all of it under random faults, while the watcher
//! (`tests/campaign/watcher`) checks every event.

mod admin;
mod backend;
mod builder;
mod change;
pub mod check;
mod checking;
mod data_dir;
mod dispatch;
mod effects;
mod faults;
mod history;
mod in_flight;
mod inspect;
mod lifecycle;
mod membership_view;
pub mod observers;
pub mod record;
mod recording;
mod requests;
mod rig;
mod settings;
mod shutdown;
mod storage_view;
pub mod view;
mod workload;
pub mod world;

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

use kvsim_core::node::NodeOutput;
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, Time};

use self::observers::Observers;
use self::world::World;
use self::world::event::SimEvent;
use self::world::observation::{LossCause, Observation, Sink};
use crate::api::{Error, OpReport, OpenReport};

pub use crate::api::workload::MAX_CLIENTS;
pub use admin::job::AdminJob;
pub use builder::ClusterBuilder;
pub use record::trace::EventKind;
pub use requests::MAX_IN_FLIGHT;
pub use world::capacity::{Capacity, ServiceTime};
pub use world::config::{Backing, ClusterConfig, TestOptions};
pub use world::delays;
pub use world::trap::{Trap, TrapEffect, TrapEvent};

/// The point at which a replayed command stops, so that it ends as it did the first time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplayPoint {
    /// At this call of `Cluster::is_interrupted`, counted from 0.
    Poll(u64),
    /// At this virtual time. Later events are not played.
    Time(Time),
}

/// The state of [`Cluster::is_interrupted`] during one command.
#[derive(Debug, Default)]
struct InterruptState {
    planned: Option<ReplayPoint>,
    polls: Cell<u64>,
    /// The first poll that returned true.
    stopped_at: Cell<Option<u64>>,
    /// The oldest request that the command has left in flight.
    first_left_request: Option<OperationId>,
}

impl InterruptState {
    fn poll(&self, flag: &AtomicBool, now: Time) -> bool {
        let InterruptState { planned, polls, stopped_at, .. } = self;
        // The calls are counted, so that a replay can stop at the same one.
        let poll = polls.replace(polls.get() + 1);
        let is_planned = planned.is_some_and(|planned| match planned {
            ReplayPoint::Poll(at) => poll >= at,
            ReplayPoint::Time(at) => now >= at,
        });

        let stops = is_planned || flag.load(Ordering::Relaxed);
        if stops && stopped_at.get().is_none() {
            stopped_at.set(Some(poll));
        }
        stops
    }
}

/// A simulated cluster that you can break. It runs on the caller's thread, and the same seed gives the same run.
///
/// ```
/// # mod kvsim { pub use {kvsim_core::Duration, kvsim_sim::{Cluster, api as simulator}}; }
/// use kvsim::simulator::{ErrorCode, HealScope, RequestOptions};
/// use kvsim::{Cluster, Duration};
///
/// let mut cluster = Cluster::builder().nodes(3).seed(7).build()?;
/// let usual = RequestOptions::default();
/// cluster.put(b"apple", b"red", &usual)?;
///
/// // The side with one node has no quorum. The other side goes on.
/// cluster.partition(&[vec!["node1"], vec!["node2", "node3"]], false)?;
/// let via = |node: &str| RequestOptions { via: Some(node.to_owned()), ..RequestOptions::default() };
/// assert_eq!(cluster.get(b"apple", &via("node1")).unwrap_err().code(), ErrorCode::Timeout);
/// cluster.put(b"apple", b"green", &via("node2"))?;
///
/// cluster.heal(HealScope::All);
/// cluster.advance(Duration::SECOND);
/// assert_eq!(cluster.get(b"apple", &usual)?.value.as_deref(), Some(&b"green"[..]));
/// assert!(cluster.check().violations.is_empty());
/// # Ok::<(), kvsim::simulator::Error>(())
/// ```
///
/// | to | call |
/// |---|---|
/// | read and write | [`get`](Self::get), [`put`](Self::put), [`delete`](Self::delete) |
/// | have several requests in flight | [`start_get`](Self::start_get), [`start_put`](Self::start_put), [`take_answer`](Self::take_answer) |
/// | move virtual time | [`advance`](Self::advance), [`step`](Self::step), [`now`](Self::now) |
/// | break a node | [`kill`](Self::kill), [`power_loss`](Self::power_loss), [`pause`](Self::pause), [`slow`](Self::slow), [`skew`](Self::skew), [`set_disk`](Self::set_disk) |
/// | break the network | [`partition`](Self::partition), [`drop_messages`](Self::drop_messages) |
/// | recover | [`restart`](Self::restart), [`resume`](Self::resume), [`heal`](Self::heal), [`repair`](Self::repair) |
/// | change the ring | [`add_node`](Self::add_node), [`remove_node`](Self::remove_node) |
/// | look inside | [`members`](Self::members), [`locate`](Self::locate), [`peek`](Self::peek), [`check`](Self::check) |
///
/// Virtual time moves in `advance` and `step`, and while a call waits for its result. A request times out after one
/// virtual second. The types of these methods are in `kvsim::simulator`.
#[derive(Debug)]
pub struct Cluster {
    world: World,
    observers: Observers,
    changes: change::ChangeLog,
    /// The answers that their callers have not taken yet. Boxed, because a map moves its entries.
    answers: BTreeMap<OperationId, Box<Result<OpReport, Error>>>,
    stopped_requests: in_flight::StoppedRequests,
    workload: workload::WorkloadState,
    transactions: crate::api::OpenTransactions,
    interrupt: InterruptState,
    /// An empty buffer for the outputs of nodes, kept to avoid allocations.
    outputs: Vec<NodeOutput>,
}

impl Cluster {
    /// Recovers the cluster that `backing` holds, or creates one with `config.nodes` nodes if it holds none.
    ///
    /// # Errors
    /// E401 for a setting out of range, E140 for one that contradicts the directory, and the errors of damaged logs.
    #[doc(hidden)]
    pub fn open(config: ClusterConfig, backing: Backing) -> Result<(Cluster, OpenReport), Error> {
        Cluster::open_with(config, TestOptions::default(), backing, Arc::default())
    }

    /// Like [`Cluster::open`], with test options and an [interrupt flag](Cluster::set_interrupt).
    #[doc(hidden)]
    pub fn open_with(
        mut config: ClusterConfig,
        test_options: TestOptions,
        backing: Backing,
        interrupt: Arc<AtomicBool>,
    ) -> Result<(Cluster, OpenReport), Error> {
        config.validate()?;
        let (dir, labels) = world::disks::ClusterDir::open(&mut config, backing)?;
        let mut report = OpenReport { is_new: dir.directory.is_new, ..OpenReport::default() };

        let mut cluster = Cluster {
            world: World::new(config, test_options, dir, interrupt),
            observers: Observers::default(),
            changes: Default::default(),
            answers: BTreeMap::new(),
            stopped_requests: Default::default(),
            workload: Default::default(),
            transactions: Default::default(),
            interrupt: InterruptState::default(),
            outputs: Vec::new(),
        };

        if report.is_new {
            data_dir::create(&mut cluster)?;
        } else {
            data_dir::recover(&mut cluster, &labels, &mut report)?;
            // This session may be killed. The marks must show already that a copy from before it is old.
            cluster.world.save_marks();
        }
        report.notes.extend(cluster.world.dir.directory.finish_recovery());
        Ok((cluster, report))
    }

    /// Plays the next event. Returns false if there is none.
    pub fn step(&mut self) -> bool {
        self.observers.observe(&self.world, Observation::Stepping);
        let Some((at, event)) = self.world.queue.pop() else { return false };
        self.world.now = self.world.now.max(at);

        // The link is checked on arrival, so a partition also loses the messages that were already under way.
        if let SimEvent::Arrive { envelope, number, .. } = &event
            && self.world.network.is_cut(envelope.from, envelope.to)
        {
            self.world.lose_message(envelope, *number, LossCause::Cut, &mut self.observers);
        } else if self.world.faults.delays(&event) {
            self.world.defer(event, &mut self.observers);
        } else {
            self.play(event);
        }
        self.observers.observe(&self.world, Observation::Stepped);
        true
    }

    /// Advances virtual time by `duration` and plays the events that fall due.
    pub fn advance(&mut self, duration: Duration) {
        self.advance_with_progress(duration, |_| {});
    }

    /// Like [`Cluster::advance`], but calls `progress` with the virtual time after each event. An interrupt stops both.
    #[doc(hidden)]
    pub fn advance_with_progress(&mut self, duration: Duration, mut progress: impl FnMut(Time)) {
        let end = self.world.now.plus(duration);
        let until = if let Some(ReplayPoint::Time(at)) = self.interrupt.planned { end.min(at) } else { end };
        while self.world.has_event_by(until) {
            if self.is_interrupted() {
                self.log_clock();
                return;
            }
            self.step();
            progress(self.world.now);
        }

        // No event is left before `until`, but the clock has yet to get there.
        self.advance_part(until);
        self.log_clock();
    }

    /// Advances virtual time to `until`, ignoring interrupts. Any number of parts followed by `advance(Duration::ZERO)`
    /// give the same event hash as one [`advance`](Cluster::advance). A time in the past changes nothing.
    #[doc(hidden)]
    pub fn advance_part(&mut self, until: Time) {
        while self.world.has_event_by(until) {
            self.step();
        }
        self.observers.observe(&self.world, Observation::Stepping);
        self.world.now = self.world.now.max(until);
    }

    /// Makes `flag` interrupt [`advance`](Cluster::advance) and admin commands. They stop between two events, so the
    /// cluster stays consistent. The commands that look at all keys, and a restart that still replays its log, end without
    /// a result.
    #[doc(hidden)]
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.world.interrupt = flag;
    }

    /// Returns true if the running command should stop: the flag is set, or its [`ReplayPoint`] is reached.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupt.poll(&self.world.interrupt, self.world.now)
    }

    /// Marks the start of a command. A replayed command stops at `planned`.
    #[doc(hidden)]
    pub fn begin_command(&mut self, planned: Option<ReplayPoint>) {
        self.interrupt = InterruptState { planned, ..InterruptState::default() };
        self.observers.effects = Some(effects::Effects::default());
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.between_commands(&self.world);
        }
    }

    /// Runs a command that returns at its first wait, and goes on in the background. Unlike an interrupt, this does not stop
    /// the work before that wait, such as the replay of a log.
    #[doc(hidden)]
    pub fn without_waiting<T>(&mut self, command: impl FnOnce(&mut Cluster) -> T) -> T {
        let planned = self.interrupt.planned.replace(ReplayPoint::Poll(0));
        let result = command(self);
        self.interrupt.planned = planned;
        result
    }

    /// Returns the poll at which the last command was interrupted, if it was, and its number of polls.
    #[doc(hidden)]
    pub fn stopped(&self) -> (Option<u64>, u64) {
        (self.interrupt.stopped_at.get(), self.interrupt.polls.get())
    }

    /// Plays events until `poll` is ready. Every blocking call waits here.
    fn run_until<T>(&mut self, mut poll: impl FnMut(&mut Cluster) -> Poll<T>) -> T {
        loop {
            match poll(self) {
                Poll::Ready(result) => return result,
                Poll::Pending => assert!(self.step(), "a pending request has a timer or a message in the queue"),
            }
        }
    }
}

/// Appends `item`. A queue that had `max` items already gives up its oldest one, which is returned.
#[inline]
fn push_bounded<T>(queue: &mut VecDeque<T>, item: T, max: usize) -> Option<T> {
    let oldest = if queue.len() >= max { queue.pop_front() } else { None };
    queue.push_back(item);
    oldest
}
