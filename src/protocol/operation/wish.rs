//! Steps for drivers that cannot do them while they hold the machine.

use std::sync::Arc;

use super::{Operation, Outcome, Step};
use crate::protocol::message::Request;
use crate::topology::Topology;
use crate::types::{NodeId, Time, Version};

/// A [`Step`] that borrows nothing.
#[derive(Debug)]
pub enum OwnedStep {
    /// [`Step::Send`], or [`Step::SendTopology`] with the driver's topology.
    Send(NodeId, Request),
    /// [`Step::Replan`].
    Replan(Arc<Topology>),
    /// [`Step::NewVersion`].
    NewVersion(Version),
    /// [`Step::Hint`].
    Hint(NodeId),
    /// [`Step::Answer`].
    Answer(Outcome),
    /// [`Step::Wait`], and until when.
    Wait(Time),
    /// [`Step::Drained`].
    Drained,
}

impl Operation {
    /// As [`Operation::poll`]. `topology` is what the driver knows.
    pub fn poll_owned(&mut self, topology: impl FnOnce() -> Arc<Topology>) -> OwnedStep {
        match self.poll() {
            Step::Send { to, request } => OwnedStep::Send(to, request.clone()),
            Step::SendTopology { to } => OwnedStep::Send(to, Request::Fence { topology: topology() }),
            Step::Replan(topology) => OwnedStep::Replan(topology),
            Step::NewVersion { above } => OwnedStep::NewVersion(above),
            Step::Hint { target } => OwnedStep::Hint(target),
            Step::Answer(outcome) => OwnedStep::Answer(outcome),
            Step::Wait => OwnedStep::Wait(self.wake_at()),
            Step::Drained => OwnedStep::Drained,
        }
    }
}
