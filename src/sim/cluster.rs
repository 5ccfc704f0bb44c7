//! The simulated cluster: the nodes, their network and their disks, in virtual time from one seed.
//!
//! A [`Cluster`] is a discrete-event simulator. Each host has a disk and, while it is up, a node:
//! the same code that `kvsim node` runs on sockets. Events are message arrivals, finished commits
//! and timers. One thread runs them in time order, breaking ties by scheduling order. The simulator
//! makes no protocol decisions.
//!
//! Every blocking call starts something, then calls [`Cluster::step`] until it is done.
//! [`Cluster::put`] hands a request to a coordinator (`requests.rs`), and [`Cluster::add_node`]
//! hands a command to the leader (`admin/job.rs`).
//!
//! - [`World`] owns the hosts, network, disks, faults, clock and event queue. It reports what
//!   happens as observations.
//! - `Observers` owns the consumers of observations: the [checkers](crate::check), the
//!   [trace and metrics](crate::record), and the client history.
//! - `Replies` owns the replies that have not been collected yet.
//! - `WorkloadState` owns the simulated background clients.
//! - `ChangeLog` owns the ring change in progress, and the results of earlier ones.
//! - `OpenTransactions` owns the transactions that are open at the prompt.
//! - `InterruptState` owns the point at which the running command stops.
//!
//! No part calls back into [`Cluster`]. `dispatch.rs` routes each event, and each output of a node,
//! to the right part. Only the cluster runs events. Other work belongs to types that borrow its
//! parts: [`Clients`] tracks requests, [`Inspector`] builds reports, [`Records`] controls
//! recording, [`SessionControl`] serves the prompt, and [`Rig`] injects the faults that only tests
//! use.
//!
//! Caveats: a client is co-located with its coordinator, so its request and the reply take no
//! network time. A killed node is silent. All nodes share one real machine, so simulated replicas
//! do not protect against losing its disk.
//!
//! Tests: `tests/integration/cluster/` has one file per topic. Campaigns (`tests/campaign`) inject
//! random faults while a watcher checks every event through `view.rs`.

mod admin;
mod agreed_reads;
mod availability;
mod backend;
mod builder;
mod change;
mod data_dir;
mod dispatch;
mod effects;
mod faults;
mod history;
mod inspect;
mod interrupt;
mod lifecycle;
pub mod observers;
mod plan;
mod preload;
mod recording;
mod replies;
mod requests;
mod rig;
mod session;
mod stepping;
pub mod view;
mod workload;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvsim_core::node::{ClientOp, NodeOutput};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, Key, LimitError, Time, Value};

use self::interrupt::InterruptState;
use self::observers::Observers;
use self::view::WorldView;
use crate::api::zone_layout::ZoneLayout;
use crate::api::{
    AdminCommand, AdminResult, CheckReport, Error, OpReport, OpenReport, OpenTransactions,
    Placement, ReadReport, RequestOptions, RingChangeReport, WriteReport,
};
use crate::world::World;
use crate::world::disks::ClusterDir;
use crate::world::event::SimEvent;
use crate::world::observation::{LossCause, Observation, Sink};

pub use crate::api::workload::MAX_CLIENTS;
pub use crate::api::workload::{Slot, TracedAction, TracedRequest};
pub use crate::api::{Capacity, ClusterConfig, ServiceTime};
pub use crate::record::trace::EventKind;
pub use crate::world::clients::MAX_IN_FLIGHT;
pub use crate::world::config::{Backing, Purpose, TestOptions};
pub use crate::world::trap::{Trap, TrapEffect, TrapEvent};
pub use admin::job::AdminJob;
pub use builder::ClusterBuilder;
pub use inspect::Inspector;
pub use interrupt::ReplayPoint;
pub use recording::Records;
pub use requests::Clients;
pub use rig::Rig;
pub use session::SessionControl;
pub use workload::{Measurement, ReadCounts, Trace, WorkloadState};

/// A simulated cluster that you can break. It runs on the caller's thread, and the same seed gives
/// the same run.
///
/// ```
/// use std::time::Duration;
///
/// use kvsim_sim::{Cluster, ErrorCode, HealScope, RequestOptions};
///
/// let mut cluster = Cluster::builder().nodes(3).seed(7).build()?;
/// let usual = RequestOptions::default();
/// cluster.put("apple", "red", &usual)?;
///
/// // The side with one node has no quorum. The other side keeps serving.
/// cluster.partition(&[vec!["node1"], vec!["node2", "node3"]])?;
/// let via =
///     |node: &str| RequestOptions { via: Some(node.to_owned()), ..RequestOptions::default() };
/// assert_eq!(cluster.get("apple", &via("node1")).unwrap_err().code(), ErrorCode::Timeout);
/// cluster.put("apple", "green", &via("node2"))?;
///
/// cluster.heal(HealScope::All);
/// cluster.advance(Duration::from_secs(1));
/// assert_eq!(cluster.get("apple", &usual)?.value.as_deref(), Some(&b"green"[..]));
/// assert!(cluster.check().violations.is_empty());
/// # Ok::<(), kvsim_sim::Error>(())
/// ```
///
/// - To read and write: [`get`](Self::get), [`put`](Self::put), [`delete`](Self::delete).
/// - To have several requests in flight: [`start_get`](Self::start_get),
///   [`start_put`](Self::start_put), [`take_answer`](Self::take_answer).
/// - To move virtual time: [`advance`](Self::advance), [`step`](Self::step), [`now`](Self::now).
/// - To break a node: [`kill`](Self::kill), [`power_loss`](Self::power_loss),
///   [`pause`](Self::pause), [`slow`](Self::slow), [`skew`](Self::skew),
///   [`set_disk`](Self::set_disk).
/// - To break the network: [`partition`](Self::partition),
///   [`partition_one_way`](Self::partition_one_way), [`drop_messages`](Self::drop_messages).
/// - To recover: [`restart`](Self::restart), [`resume`](Self::resume), [`heal`](Self::heal),
///   [`repair`](Self::repair).
/// - To change the ring: [`add_node`](Self::add_node), [`remove_node`](Self::remove_node),
///   [`force_remove_node`](Self::force_remove_node).
/// - To look inside: [`members`](Self::members), [`locate`](Self::locate), [`peek`](Self::peek),
///   [`check`](Self::check).
///
/// Virtual time passes in `advance` and `step`, and while a call waits for its result. By default,
/// a request times out after one virtual second.
#[derive(Debug)]
pub struct Cluster {
    world: World,
    observers: Observers,
    changes: change::ChangeLog,
    replies: replies::Replies,
    workload: WorkloadState,
    transactions: OpenTransactions,
    interrupt: InterruptState,
    /// An empty buffer for the outputs of nodes, kept to avoid allocations.
    outputs: Vec<NodeOutput>,
}

impl Cluster {
    /// Returns a builder with the default settings.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder(ClusterConfig { nodes: 3, ..ClusterConfig::default() })
    }

    /// Recovers the cluster that `backing` holds, or creates one with `config.nodes` nodes if it
    /// holds none.
    ///
    /// # Errors
    /// E401 if a setting is out of range, E140 if it contradicts the directory, or a storage error
    /// for a corrupt WAL.
    #[doc(hidden)]
    pub fn open(config: ClusterConfig, backing: Backing) -> Result<(Cluster, OpenReport), Error> {
        Cluster::open_with(config, TestOptions::default(), backing, Arc::default())
    }

    /// Like [`Cluster::open`], with test options and an
    /// [interrupt flag](SessionControl::set_interrupt).
    #[doc(hidden)]
    pub fn open_with(
        mut config: ClusterConfig,
        test_options: TestOptions,
        backing: Backing,
        interrupt: Arc<AtomicBool>,
    ) -> Result<(Cluster, OpenReport), Error> {
        config.validate()?;
        let purpose = backing.purpose();
        let (dir, names) = ClusterDir::open(&mut config, backing)?;
        let mut report = OpenReport { is_new: dir.directory.is_new, ..OpenReport::default() };

        let mut cluster = Cluster {
            world: World::new(config, test_options, dir, interrupt),
            observers: Observers::default(),
            changes: Default::default(),
            replies: Default::default(),
            workload: Default::default(),
            transactions: Default::default(),
            interrupt: InterruptState::default(),
            outputs: Vec::new(),
        };

        if report.is_new {
            data_dir::create(&mut cluster)?;
        } else {
            data_dir::recover(&mut cluster, &names, purpose, &mut report)?;
            let members = cluster.world_view().ring_members().to_vec();
            cluster.world.config.nodes = members.len();
            cluster.world.config.zones = ZoneLayout::from_members(&members);
            // Save how far each WAL is synced. The next start can then recognise an older copy of a
            // WAL, even if this session is killed. After a mere read such a copy lacks no write.
            if purpose != Purpose::OneRead {
                cluster.world.save_marks();
            }
        }
        report.notes.extend(cluster.world.dir.directory.finish_recovery());
        cluster.world.events.add_ring(&cluster.world.topology.record().members);
        Ok((cluster, report))
    }

    /// Writes a value and waits for the reply.
    pub fn put(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let id = self.start_put(key, value, options)?;
        self.wait(id).map(OpReport::into_written)
    }

    /// Reads a key and waits for the reply.
    pub fn get(
        &mut self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<ReadReport, Error> {
        let id = self.start_get(key, options)?;
        self.wait(id).map(OpReport::into_read)
    }

    /// Deletes a key and waits for the reply. Reads the key first, at the same level, to set
    /// [`WriteReport::existed`].
    pub fn delete(
        &mut self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<WriteReport, Error> {
        let id = self.start_delete(key, options)?;
        self.wait(id).map(OpReport::into_written)
    }

    /// Adds a node with `weight` times `vnodes` tokens to the smallest
    /// [zone](ClusterBuilder::zones), and waits until the ring has changed.
    pub fn add_node(&mut self, name: &str, weight: f64) -> Result<RingChangeReport, Error> {
        let result = self.run_admin(AdminCommand::AddNode {
            name: name.to_owned(),
            weight,
            zone: None,
            via: None,
        })?;
        if let AdminResult::Added(report) = result {
            Ok(report)
        } else {
            unreachable!("{result:?}")
        }
    }

    /// Moves a node's data to the other nodes, removes it, and waits until the ring has changed.
    ///
    /// # Errors
    /// E133 for an unknown node, E302 for the last node if it holds keys. E136 for a node that is
    /// down, which only [`Cluster::force_remove_node`] removes.
    pub fn remove_node(&mut self, name: &str) -> Result<RingChangeReport, Error> {
        self.run_removal(AdminCommand::RemoveNodes { names: vec![name.to_owned()], force: false })
    }

    /// Like [`Cluster::remove_node`], but also removes a node that is down. Its data is then copied
    /// from the other replicas, so a write that only this node held is lost.
    pub fn force_remove_node(&mut self, name: &str) -> Result<RingChangeReport, Error> {
        self.force_remove_nodes(&[name])
    }

    /// Runs the next event. Returns false if there is none.
    pub fn step(&mut self) -> bool {
        self.observers.observe(&self.world, Observation::Stepping);
        let Some((at, event)) = self.world.queue.pop() else { return false };
        self.world.move_clock(at);
        let exceeds_limit = self.world.events.add(&event);

        // The link is checked on arrival, so a partition also loses the messages that were already
        // under way.
        if let SimEvent::Arrive { envelope, number, .. } = &event
            && self.world.network.is_cut(envelope.from, envelope.to)
        {
            self.world.lose_message(envelope, *number, LossCause::Cut, &mut self.observers);
        } else if self.world.faults.delays(&event) {
            // The event's node is paused.
            self.world.defer(event, &mut self.observers);
        } else {
            self.play(event);
        }
        if exceeds_limit {
            self.halt();
        }
        self.observers.observe(&self.world, Observation::Stepped);
        true
    }

    /// Advances virtual time by `duration`, running the events that fall due.
    pub fn advance(&mut self, duration: impl Into<std::time::Duration>) {
        self.advance_with_progress(Duration::from(duration.into()), |_| {});
    }

    /// Starts a put without waiting. It proceeds as virtual time passes; [`Cluster::take_answer`]
    /// returns its result.
    pub fn start_put(
        &mut self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let value = value.as_ref();
        let max = self.world.config.max_value;
        if value.len() > max {
            return Err(LimitError::Value { len: value.len(), max }.into());
        }

        let key = Key::new(key.as_ref())?;
        let put = ClientOp::Put { value: Some(value.into()), expires: None };
        self.start_op(key, put, options)
    }

    /// Starts a get without waiting, like [`Cluster::start_put`].
    pub fn start_get(
        &mut self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        self.start_op(Key::new(key.as_ref())?, ClientOp::Get, options)
    }

    /// Starts a delete without waiting.
    #[doc(hidden)]
    pub fn start_delete(
        &mut self,
        key: impl AsRef<[u8]>,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        self.start_op(Key::new(key.as_ref())?, ClientOp::Delete, options)
    }

    /// Takes the result of a started operation, if it has finished.
    pub fn take_answer(&mut self, id: OperationId) -> Option<Result<OpReport, Error>> {
        self.replies.take(id)
    }

    /// Returns the virtual time.
    pub fn now(&self) -> Time {
        self.world.now
    }

    /// Returns the names of all nodes, sorted.
    pub fn members(&self) -> Vec<String> {
        self.world.hosts.members()
    }

    /// Returns the hash, the token and the preference list of a key.
    pub fn locate(&self, key: impl AsRef<[u8]>) -> Result<Placement, Error> {
        self.world.locate(key.as_ref())
    }

    /// Returns the value of `key` on one node, without side effects. Returns `Some(None)` if the
    /// node has no value, and `None` if the node is not running or is still writing the value.
    pub fn peek(&self, name: &str, key: impl AsRef<[u8]>) -> Option<Option<Value>> {
        self.world.peek(name, key.as_ref())
    }

    /// Checks every invariant against the current state. `kvsim guide testing` lists them.
    pub fn check(&mut self) -> CheckReport {
        let mut should_continue = |_percent| true;
        session::check_state(&self.world, &self.changes, &mut self.observers, &mut should_continue)
            .expect("only the callback can stop a check")
    }

    /// Fsyncs and closes every healthy WAL.
    #[doc(hidden)]
    pub fn close(self) -> Result<(), Error> {
        let closed = self.world.seal_logs();
        self.world.note_closed();
        closed
    }
}

/// Access for the program and the tests.
#[doc(hidden)]
impl Cluster {
    /// Returns the configuration. In a recovered cluster, `nodes`, `zones`, `replicas` and `vnodes`
    /// come from the directory.
    pub fn config(&self) -> &ClusterConfig {
        &self.world.config
    }

    /// Returns the prompt's open transactions.
    pub fn transactions(&self) -> &OpenTransactions {
        &self.transactions
    }

    /// Returns a read-only view of the hosts, the network and the disks.
    pub fn world_view(&self) -> WorldView<'_> {
        WorldView::new(&self.world, &self.observers.checkers, &self.observers.metrics)
    }

    pub fn inspect(&self) -> Inspector<'_> {
        let Cluster { world, observers, changes, replies, workload, .. } = self;
        Inspector { world, observers, changes, replies, workload }
    }

    pub fn clients(&mut self) -> Clients<'_> {
        let Cluster { world, observers, replies, workload, .. } = self;
        Clients { world, observers, replies, workload }
    }

    pub fn records(&mut self) -> Records<'_> {
        let Cluster { world, observers, .. } = self;
        Records { world, observers }
    }

    pub fn session(&mut self) -> SessionControl<'_> {
        let Cluster { world, observers, changes, replies, interrupt, .. } = self;
        SessionControl { world, observers, changes, replies, interrupt }
    }

    pub fn rig(&mut self) -> Rig<'_> {
        let Cluster { world, observers, changes, .. } = self;
        Rig { world, observers, changes }
    }
}

#[cfg(test)]
mod tests;
