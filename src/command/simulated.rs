//! The simulated cluster as a [`Backend`]. Virtual time passes while a request has no answer, and only then.

use super::backend::{Backend, BackendReply, BackendRequest};
use super::error::CommandError;
use super::latency;
use super::parse::FaultCommand;
use super::response::Response;
use crate::cluster::{self, AdminJob, AdminResult, Cluster, Explanation, OperationId};
use crate::error::Error;
use crate::types::Time;

/// A request that a simulated cluster works on.
#[derive(Debug)]
pub enum SimulatedRequest {
    /// A client's.
    Operation(OperationId),
    /// An administrator's.
    Admin(Box<AdminJob>),
}

impl Backend for Cluster {
    type Pending = SimulatedRequest;

    fn start(&mut self, request: BackendRequest<'_>) -> Result<SimulatedRequest, Error> {
        let operation = match request {
            BackendRequest::Get(key, options) => self.start_get(key, options),
            BackendRequest::Put(key, value, options) => self.start_put(key, value, options),
            BackendRequest::Delete(key, options) => self.start_delete(key, options),
            BackendRequest::Admin(order) => return Ok(SimulatedRequest::Admin(Box::new(self.start_admin(order)?))),
        };
        operation.map(SimulatedRequest::Operation)
    }

    fn poll(&mut self, pending: &mut SimulatedRequest) -> Option<Result<BackendReply, Error>> {
        match pending {
            SimulatedRequest::Operation(id) => Some(self.take_answer(*id)?.map(BackendReply::Operation)),
            SimulatedRequest::Admin(job) => {
                let done = Cluster::poll_admin(self, job)?;
                Some(done.map(|done| {
                    BackendReply::Done(match done {
                        AdminResult::Added(report) => Response::NodeAdded(report),
                        AdminResult::Removed(report) => Response::NodeRemoved(report),
                        AdminResult::Restarted(report) => Response::Restarted(report),
                        AdminResult::Repaired(report) => Response::Repaired(report),
                        AdminResult::Cleared(keys) => Response::Cleared(keys),
                    })
                }))
            }
        }
    }

    fn cluster(&mut self) -> &mut Cluster {
        self
    }

    fn explanation(
        &mut self,
        operation: &SimulatedRequest,
        key: &[u8],
        began: Time,
        answer: Result<cluster::OpReport, Error>,
    ) -> Result<Explanation, Error> {
        let SimulatedRequest::Operation(id) = operation else { unreachable!("only operations are explained") };
        self.explain(*id, key, began, answer)
    }
}

pub(super) fn kill(cluster: &mut Cluster, node: String, power_loss: bool) -> Result<Response, Error> {
    if power_loss {
        let report = cluster.power_loss(&node)?;
        return Ok(Response::PowerLost { report, now: cluster.now() });
    }
    cluster.kill(&node)?;
    Ok(Response::Killed { node, now: cluster.now() })
}

pub(super) fn fault(cluster: &mut Cluster, fault: FaultCommand) -> Result<Response, CommandError> {
    Ok(Response::Faulted(match fault {
        FaultCommand::KillAt { id, at, power_loss } => cluster.kill_at(&id, at, power_loss)?,
        FaultCommand::Pause { id } => cluster.pause(&id)?,
        FaultCommand::Resume { id } => cluster.resume(&id)?,
        FaultCommand::Partition { sides, is_one_way } => cluster.partition(&sides, is_one_way)?,
        FaultCommand::Heal { scope } => return Ok(Response::Healed(cluster.heal(scope))),
        FaultCommand::Drop { percent } => cluster.drop_messages(percent),
        FaultCommand::Duplicate { percent } => cluster.duplicate_messages(percent),
        FaultCommand::Latency { spec } => cluster.set_latency(latency::read(&spec)?),
        FaultCommand::Slow { id, factor } => cluster.slow(&id, factor)?,
        FaultCommand::Skew { id, us } => cluster.skew(&id, us)?,
        FaultCommand::Disk { id, fault } => cluster.set_disk(&id, fault)?,
    }))
}
