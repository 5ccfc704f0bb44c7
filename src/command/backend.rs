//! The target of commands: a simulated cluster, the embedded store, or live nodes.
//!
//! A [`BackendRequest`] takes time: it is started, then polled for its reply. All other calls return at once. Commands
//! that a backend lacks are refused earlier (see [`alternative`](super::alternative)), so it need not implement them.

use super::parse::FaultCommand;
use super::{CommandError, Response, UsageError, latency};
use crate::api::error::reword_for_plan;
use crate::api::{
    AdminCommand, AdminResult, ChangeUnderWay, Error, LeaderReport, MembersReport, NodeReport, OpReport, Placement,
    ReadReport, ReplicaCopy, RequestOptions, RingPlan, RingReport, StatsReport, StatusReport, WriteReport,
};
use crate::cluster::{AdminJob, Cluster, OperationId};
use crate::types::{Levels, Time};

/// A request that takes time.
#[derive(Debug)]
pub enum BackendRequest<'a> {
    /// Reads a key.
    Get(&'a [u8], &'a RequestOptions),
    /// Writes a value.
    Put(&'a [u8], &'a [u8], &'a RequestOptions),
    /// Deletes a key.
    Delete(&'a [u8], &'a RequestOptions),
    /// Changes the ring, or all of the data.
    Admin(AdminCommand),
}

/// The reply to a [`BackendRequest`].
#[derive(Debug)]
pub enum BackendReply {
    /// The report of a get, a put or a delete.
    Operation(OpReport),
    /// The response to an admin command.
    Done(Response),
}

/// A cluster that executes commands. By default each method asks the simulated [`Backend::cluster`].
pub trait Backend {
    /// A request that was started.
    type Pending;

    /// Starts a request. An error means that nothing was sent.
    fn start(&mut self, request: BackendRequest<'_>) -> Result<Self::Pending, Error>;

    /// Returns the reply to a request, once it has arrived.
    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<BackendReply, Error>>;

    /// Returns the simulated cluster.
    fn cluster(&mut self) -> &mut Cluster {
        unreachable!("a backend refuses the commands that it does not have before they are executed")
    }

    /// Lets time pass while a request has no reply.
    fn pass_time(&mut self) {
        assert!(self.cluster().step(), "a request without an answer has a timer or a message in the queue");
    }

    /// Returns true if the user has interrupted the running command.
    fn must_stop(&mut self) -> bool {
        self.cluster().is_interrupted()
    }

    /// Returns the time by which values expire, or `None` if it is not known here.
    fn time(&mut self) -> Option<Time> {
        Some(self.cluster().now())
    }

    /// Returns the size of the largest value that can be put, in bytes.
    fn max_value(&mut self) -> usize {
        self.cluster().config().max_value
    }

    /// Returns the number of virtual nodes of a node of weight 1.
    fn base_vnodes(&mut self) -> u16 {
        self.cluster().config().vnodes
    }

    /// Returns the default consistency levels.
    fn levels(&mut self) -> Levels {
        self.cluster().config().levels
    }

    /// Sets the default consistency levels.
    fn set_levels(&mut self, levels: Levels) {
        self.cluster().set_levels(levels);
    }

    /// Returns all keys that have a value, or those that one node holds, in byte order.
    fn key_list(&mut self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        self.cluster().keys(node)
    }

    /// Returns the number of keys that have a value.
    fn key_count(&mut self) -> Result<u64, Error> {
        Ok(self.cluster().count())
    }

    /// Returns the nodes that are down, which `key_list` and `key_count` leave out.
    fn nodes_not_asked(&mut self) -> Vec<String> {
        self.cluster().down_nodes()
    }

    /// Returns the replicas of a key.
    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        self.cluster().locate(key)
    }

    /// Returns what each replica of a key holds. It repairs nothing.
    fn replica_copies(&mut self, key: &[u8]) -> Result<Vec<ReplicaCopy>, CommandError> {
        Ok(self.cluster().copies_of(key)?)
    }

    /// Waits until the acknowledged writes have reached their other replicas too, if the backend can tell.
    fn finish_writes(&mut self) {}

    /// Returns the state of each node.
    fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        Ok(self.stats_report()?.nodes)
    }

    /// Returns statistics of balance, caches and logs.
    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        Ok(self.cluster().stats())
    }

    /// Returns the members as they are, or as the node `seen_by` sees them.
    fn status_reports(&mut self, seen_by: Option<&str>) -> Result<Vec<StatusReport>, Error> {
        let cluster = self.cluster();
        seen_by.map_or_else(|| Ok(cluster.status()), |node| cluster.status_seen_by(node))
    }

    /// Returns the current ring.
    fn ring_report(&mut self) -> RingReport {
        self.cluster().ring()
    }

    /// Returns the ring change in progress.
    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        self.cluster().change_under_way()
    }

    /// Returns the metrics of operations, messages and disks.
    fn metrics_report(&mut self) -> Result<Response, Error> {
        Ok(Response::Metrics(self.cluster().metrics()))
    }

    /// Returns the membership view of every node, or of the node `seen_by`.
    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        self.cluster().member_views(seen_by)
    }

    /// Returns the leader, or the reason why there is none.
    fn leader_report(&mut self) -> Result<LeaderReport, Error> {
        Ok(self.cluster().leader())
    }

    /// Returns what adding a node would move.
    fn addition_plan(&mut self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        self.cluster().plan_add_node(label, weight).map_err(reword_for_plan)
    }

    /// Returns what removing nodes would move.
    fn removal_plan(&mut self, labels: &[String]) -> Result<RingPlan, Error> {
        self.cluster().plan_remove_nodes(labels).map_err(reword_for_plan)
    }

    /// Kills a node.
    fn kill_node(&mut self, node: String, power_loss: bool) -> Result<Response, Error> {
        let cluster = self.cluster();
        if power_loss {
            return Ok(Response::PowerLost { report: cluster.power_loss(&node)?, now: cluster.now() });
        }
        cluster.kill(&node)?;
        Ok(Response::Killed { node, now: cluster.now() })
    }

    /// Injects a fault, or ends one.
    fn inject_fault(&mut self, fault: FaultCommand) -> Result<Response, CommandError> {
        let cluster = self.cluster();
        Ok(Response::Faulted(match fault {
            FaultCommand::KillAt { id, at, power_loss } => cluster.kill_at(&id, at, power_loss)?,
            FaultCommand::Pause { id } => cluster.pause(&id)?,
            FaultCommand::Resume { id } => cluster.resume(&id)?,
            FaultCommand::Partition { mut sides, is_one_way } => {
                if let [side] = &sides[..] {
                    let rest: Vec<String> = cluster.members().into_iter().filter(|node| !side.contains(node)).collect();
                    sides.push(Some(rest).filter(|rest| !rest.is_empty()).ok_or(UsageError::NoOtherSide)?);
                }
                cluster.partition(&sides, is_one_way)?
            }
            FaultCommand::Heal { scope } => return Ok(Response::Healed(cluster.heal(scope))),
            FaultCommand::Drop { percent } => cluster.drop_messages(percent),
            FaultCommand::Duplicate { percent } => cluster.duplicate_messages(percent),
            FaultCommand::Latency { spec } => cluster.set_latency(latency::read(&spec)?),
            FaultCommand::Slow { id, factor } => cluster.slow(&id, factor)?,
            FaultCommand::Skew { id, us } => cluster.skew(&id, us)?,
            FaultCommand::Disk { id, fault } => cluster.set_disk(&id, fault)?,
        }))
    }

    /// Returns the id under which the simulated cluster traces a request, if it is a get, a put or a delete.
    fn operation_id(_pending: &Self::Pending) -> Option<OperationId> {
        None
    }
}

/// Starts a request, and waits for its reply.
pub(super) fn call(backend: &mut impl Backend, request: BackendRequest<'_>) -> Result<BackendReply, Error> {
    let mut pending = backend.start(request)?;
    loop {
        if let Some(answer) = backend.poll(&mut pending) {
            return answer;
        }
        backend.pass_time();
    }
}

impl BackendReply {
    /// Unwraps the reply to a get.
    pub(super) fn read(self) -> ReadReport {
        match self {
            BackendReply::Operation(OpReport::Read(report)) => report,
            other => unreachable!("not the reply to a get: {other:?}"),
        }
    }

    /// Unwraps the reply to a put or a delete.
    pub(super) fn written(self) -> WriteReport {
        match self {
            BackendReply::Operation(OpReport::Written(report)) => report,
            other => unreachable!("not the reply to a write: {other:?}"),
        }
    }

    /// Unwraps the reply to an admin command.
    pub(super) fn done(self) -> Response {
        match self {
            BackendReply::Done(response) => response,
            other => unreachable!("not the reply to an admin command: {other:?}"),
        }
    }
}

/// A request in progress on a simulated cluster.
#[derive(Debug)]
pub enum SimulatedRequest {
    /// A get, a put or a delete.
    Operation(OperationId),
    /// An admin command.
    Admin(Box<AdminJob>),
}

/// Virtual time passes while a request has no reply, and only then.
impl Backend for Cluster {
    type Pending = SimulatedRequest;

    fn start(&mut self, request: BackendRequest<'_>) -> Result<SimulatedRequest, Error> {
        let operation = match request {
            BackendRequest::Get(key, options) => self.start_get(key, options),
            BackendRequest::Put(key, value, options) => self.start_put(key, value, options),
            BackendRequest::Delete(key, options) => self.start_delete(key, options),
            BackendRequest::Admin(command) => return Ok(SimulatedRequest::Admin(Box::new(self.start_admin(command)?))),
        };
        operation.map(SimulatedRequest::Operation)
    }

    fn poll(&mut self, pending: &mut SimulatedRequest) -> Option<Result<BackendReply, Error>> {
        let response = |result| match result {
            AdminResult::Added(report) => Response::NodeAdded(report),
            AdminResult::Removed(report) => Response::NodeRemoved(report),
            AdminResult::Restarted(report) => Response::Restarted(report),
            AdminResult::Repaired(report) => Response::Repaired(report),
            AdminResult::Cleared(keys) => Response::Cleared(keys),
        };
        match pending {
            SimulatedRequest::Operation(id) => Some(self.take_answer(*id)?.map(BackendReply::Operation)),
            SimulatedRequest::Admin(job) => Some(self.poll_admin(job)?.map(response).map(BackendReply::Done)),
        }
    }

    fn cluster(&mut self) -> &mut Cluster {
        self
    }

    fn finish_writes(&mut self) {
        self.finish_operations();
    }

    fn operation_id(pending: &SimulatedRequest) -> Option<OperationId> {
        if let SimulatedRequest::Operation(id) = pending { Some(*id) } else { None }
    }
}
