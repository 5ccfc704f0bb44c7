//! The simulated cluster as a [`Backend`]. Virtual time passes while a request has no answer, and only then.

use super::backend::{Answer, Backend, Request};
use super::error::CommandError;
use super::latency;
use super::parse::FaultCommand;
use super::response::Response;
use crate::cluster::{self, Cluster, Done, Explanation, OperationId, Undertaking};
use crate::error::Error;
use crate::types::Time;

/// A request that a simulated cluster works on.
#[derive(Debug)]
pub enum Pending {
    /// A client's.
    Operation(OperationId),
    /// An administrator's.
    Admin(Box<Undertaking>),
}

impl Backend for Cluster {
    type Pending = Pending;

    fn start(&mut self, request: Request<'_>) -> Result<Pending, Error> {
        let operation = match request {
            Request::Get(key, options) => self.start_get(key, options),
            Request::Put(key, value, options) => self.start_put(key, value, options),
            Request::Delete(key, options) => self.start_delete(key, options),
            Request::Admin(order) => return Ok(Pending::Admin(Box::new(self.undertake(order)?))),
        };
        operation.map(Pending::Operation)
    }

    fn poll(&mut self, pending: &mut Pending) -> Option<Result<Answer, Error>> {
        match pending {
            Pending::Operation(id) => Some(self.take_answer(*id)?.map(Answer::Operation)),
            Pending::Admin(job) => {
                let done = Cluster::poll(self, job)?;
                Some(done.map(|done| {
                    Answer::Done(match done {
                        Done::Added(report) => Response::NodeAdded(report),
                        Done::Removed(report) => Response::NodeRemoved(report),
                        Done::Restarted(report) => Response::Restarted(report),
                        Done::Repaired(report) => Response::Repaired(report),
                        Done::Cleared(keys) => Response::Cleared(keys),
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
        operation: &Pending,
        key: &[u8],
        began: Time,
        answer: Result<cluster::Answer, Error>,
    ) -> Result<Explanation, Error> {
        let Pending::Operation(id) = operation else { unreachable!("only operations are explained") };
        self.tell(*id, key, began, answer)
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
