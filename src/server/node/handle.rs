//! The HTTP server's handle to the node. It queues each request for the event loop, and awaits the
//! response. Until the event loop runs, an [`EmptyNode`] responds instead.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use kvsim_core::error::outcome::leaver_note;
use kvsim_core::node::NodeOutage;
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::protocol::wire::{Frames, PeerAddr};
use kvsim_core::types::{Duration, Epoch, Key, NodeId};
use kvsim_sim::api::recording::Recording;
use kvsim_sim::api::{AdminCommand, Diagnostic, Error, ErrorCode, KeyRequest, OpReport};
use tokio::sync::{oneshot, watch};

use super::empty_node::EmptyNode;
use super::event_loop::{NodeInput, NodeLoop, QueuedDecision, QueuedRequests, RpcReply, no_leader};
use super::peers::MAX_QUEUED_BYTES;
use super::rpc::RpcError;
use crate::engine::live::bulk::{Finding, Inquiry};
use crate::engine::live::connecting::never_connected;
use crate::engine::live::messages::{
    Decision, MembersPage, RingPage, Rpc, RpcRequest, RpcResponse, StatusPage, decode, encode,
};
use crate::engine::live::{Identity, is_node_address};
use crate::server::limits::ByteBudget;
use crate::server::service::{ClientConnection, KeyListing, Phase, Service};
use crate::users::Users;

/// The sending end of the event loop's queue.
#[derive(Clone)]
pub struct NodeHandle {
    pub phase: watch::Sender<Phase>,
    pub inputs: SyncSender<NodeInput>,
    pub users: Users,
    budget: ByteBudget,
    empty: Arc<EmptyNode>,
}

impl NodeHandle {
    /// Returns the handle of a process that is starting, and the receiving end of its queue.
    pub fn new(empty: EmptyNode, users: Users) -> (NodeHandle, Receiver<NodeInput>) {
        let (sender, receiver) = sync_channel(MAX_INPUTS);
        let handle = NodeHandle {
            phase: watch::Sender::new(Phase::Starting),
            inputs: sender,
            users,
            budget: ByteBudget::new(MAX_QUEUED_BYTES),
            empty: Arc::new(empty),
        };
        (handle, receiver)
    }

    fn current_phase(&self) -> Phase {
        *self.phase.borrow()
    }

    /// Returns the node's identity, or E203 if the event loop does not run.
    fn running(&self) -> Result<Identity, Error> {
        match self.current_phase() {
            Phase::Running(identity) => Ok(identity),
            Phase::Starting | Phase::Joining => Err(NodeOutage::Joining.into()),
            Phase::Undecided => Err(self.empty.refusal()),
        }
    }

    /// Asks the node to stop gracefully, if it still runs.
    pub fn stop(&self) {
        let _ = self.inputs.send(NodeInput::Run(Box::new(NodeLoop::stop)));
    }

    /// Queues `task` for the node's thread. The receiver fails if the node ends before the task has
    /// sent its result.
    fn queue<T: Send + 'static>(
        &self,
        task: impl FnOnce(&mut NodeLoop, oneshot::Sender<T>) + Send + 'static,
    ) -> Result<oneshot::Receiver<T>, Error> {
        let (reply, answer) = oneshot::channel();
        // `send` would block a thread of the HTTP server while the queue is full.
        self.inputs
            .try_send(NodeInput::Run(Box::new(|node| task(node, reply))))
            .map_err(|_| OVERLOADED)?;
        Ok(answer)
    }

    /// Runs `read` on the node's thread, and awaits its result. Fails if the node is overloaded or
    /// gone.
    async fn inspect<T: Send + 'static>(
        &self,
        read: impl FnOnce(&NodeLoop) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let result = self.queue(|node, reply| _ = reply.send(read(node)))?;
        result.await.map_err(|_| OVERLOADED)
    }

    /// Queues `requests` as one input, and returns their future results.
    fn start(
        &self,
        requests: Vec<KeyRequest>,
        timeout: Option<Duration>,
        client: ClientConnection,
    ) -> Result<Vec<impl Future<Output = Result<OpReport, Error>> + use<>>, Error> {
        self.running()?;
        let bytes = requests.iter().map(KeyRequest::size).sum();
        let permit = self.budget.reserve(bytes).ok_or(OVERLOADED)?;

        let mut results = Vec::with_capacity(requests.len());
        let with_reply = |request: KeyRequest| {
            let (reply, outcome) = oneshot::channel();
            let is_write = request.action.is_write();
            results.push(async move { outcome.await.unwrap_or_else(|_| Err(abandoned(is_write))) });
            (request, reply)
        };
        let requests = requests.into_iter().map(with_reply).collect();
        let queued = QueuedRequests { requests, timeout, client };
        self.inputs.try_send(NodeInput::Requests(queued, permit)).map_err(|_| OVERLOADED)?;
        Ok(results)
    }

    /// Answers an RPC. If another node leads, forwards it there, unless it was forwarded already.
    async fn call(&self, rpc: Rpc, client: ClientConnection) -> Result<RpcResponse, Error> {
        let me = self.running()?;
        let request = rpc.request.clone();
        let answer = self.queue(|node, reply| node.on_rpc(request, client, reply))?;
        let Ok(result) = answer.await else { return Err(unanswered("the node has stopped")) };
        match result? {
            RpcReply::Done(response) => Ok(response),
            RpcReply::Redirect(leader) if rpc.forwards == 0 => {
                self.forward(rpc, me.cluster, leader).await
            }
            // Two nodes that each consider the other the leader would otherwise loop.
            RpcReply::Redirect(_) => Err(no_leader("the leader changed during the request")),
        }
    }

    /// Removes the dead nodes `names`. If another node is leaving, its removal ends first, and the
    /// answer says how.
    async fn remove_by_force(
        &self,
        names: Vec<String>,
        client: ClientConnection,
    ) -> Result<RpcResponse, Error> {
        self.running()?;
        let before = self.inspect(NodeLoop::topology).await?;
        let leaver = before.record().leaver();
        let leaver = leaver.filter(|leaver| !names.iter().any(|name| **name == *leaver.name));

        let request = RpcRequest::Change(AdminCommand::RemoveNodes { names, force: true });
        let mut result = self.call(Rpc::new(request.clone()), client.clone()).await;
        let Some(leaver) = leaver else { return result };

        // A leaver that was the leader cannot go on to the forced removal, so ask its successor.
        if result.is_err() && self.inspect(NodeLoop::topology).await?.has_removed(leaver.id) {
            result = self.call(Rpc::new(request), client).await;
        }
        if let Ok(RpcResponse::Removed(reply)) = &mut result
            && let Ok(after) = self.inspect(NodeLoop::topology).await
        {
            reply.notes.insert(0, leaver_note(leaver, &after.record().members));
        }
        result
    }

    /// Forwards an RPC to the leader of `cluster`, and awaits its response.
    async fn forward(
        &self,
        rpc: Rpc,
        cluster: u64,
        leader: PeerAddr,
    ) -> Result<RpcResponse, Error> {
        let identity = Identity { cluster, node: Some(leader.node) };
        let address = leader.address.clone();
        let users = self.users.clone();
        let forwarded =
            tokio::task::spawn_blocking(move || rpc.forward(&users, &address, identity));

        // The RPC timeout is minutes long, so use gossip to detect a hung leader.
        let answer = tokio::select! {
            answer = forwarded => {
                answer.map_err(|_| unanswered("forwarding to the leader was interrupted"))?
            }
            () = self.await_down(leader.node) => {
                let why = format!("the leader at {} stopped responding", leader.address);
                return Err(unanswered(&why));
            }
        };
        answer.map_err(|error| forwarding_error(error, &leader.address))
    }

    /// Returns when gossip says that `node` is down.
    async fn await_down(&self, node: NodeId) {
        loop {
            tokio::time::sleep(LEADER_POLL).await;
            let Ok(page) = self.members().await else { continue };
            let mut members = page.members.iter();
            if members.any(|member| member.number == node && member.state == MemberState::Down) {
                return;
            }
        }
    }
}

/// Returns the error of a request that the event loop has left unanswered when it exited. Its
/// outcome is unknown.
fn abandoned(is_write: bool) -> Error {
    if is_write {
        Error::WriteTimeout { needed: 1, acks: Vec::new(), missing: Vec::new() }
    } else {
        Error::ReadTimeout { needed: 1, acks: Vec::new(), missing: Vec::new() }
    }
}

/// Returns the error of an RPC that was forwarded to the leader at `address`.
fn forwarding_error(error: RpcError, address: &str) -> Error {
    let why = format!("{address} did not respond ({error})");
    match error {
        RpcError::Refused(diagnostic) | RpcError::Malformed(diagnostic) => {
            Error::External(diagnostic)
        }
        RpcError::OtherNode | RpcError::OtherUser => no_leader(&why),
        RpcError::Transport(error) if never_connected(&error).is_some() => no_leader(&why),
        RpcError::Transport(_) => unanswered(&why),
    }
}

/// Returns E204 for an RPC that the leader may have received. It must not say that nothing was
/// changed.
fn unanswered(why: &str) -> Error {
    let error = Diagnostic::new(
        ErrorCode::NoLeader,
        format!("{why}, so the change may or may not take effect"),
    );
    Error::External(Diagnostic {
        is_indeterminate: true,
        ..error.hint("check the ring with `GET /ring`, then try again")
    })
}

impl Service for NodeHandle {
    async fn request(
        &self,
        request: KeyRequest,
        timeout: Option<Duration>,
        client: ClientConnection,
    ) -> Result<OpReport, Error> {
        self.start(vec![request], timeout, client)?.remove(0).await
    }

    async fn requests(
        &self,
        requests: Vec<KeyRequest>,
        timeout: Duration,
        client: ClientConnection,
    ) -> Result<Vec<Result<OpReport, Error>>, Error> {
        // The last result tends to come last, so in this order the task is seldom woken.
        let mut results = Vec::with_capacity(requests.len());
        for result in self.start(requests, Some(timeout), client)?.into_iter().rev() {
            results.push(result.await);
        }
        results.reverse();
        Ok(results)
    }

    async fn inquire(&self, inquiry: Inquiry) -> Result<Finding, Error> {
        self.running()?;
        self.inspect(move |node| node.inquire(inquiry)).await
    }

    async fn status(&self) -> Result<StatusPage, Error> {
        match self.current_phase() {
            Phase::Running(_) => self.inspect(NodeLoop::status_page).await,
            phase => Ok(self.empty.status_page(phase)),
        }
    }

    async fn ring(&self) -> Result<RingPage, Error> {
        match self.current_phase() {
            Phase::Running(_) => self.inspect(NodeLoop::ring_page).await,
            _ => Ok(self.empty.ring_page()),
        }
    }

    async fn members(&self) -> Result<MembersPage, Error> {
        match self.current_phase() {
            Phase::Running(_) => self.inspect(NodeLoop::members_page).await,
            _ => Ok(MembersPage { epoch: Epoch(0), members: Vec::new() }),
        }
    }

    async fn snapshot(&self) -> Result<Recording, Error> {
        match self.current_phase() {
            Phase::Running(_) => self.inspect(NodeLoop::snapshot).await,
            _ => Ok(self.empty.snapshot()),
        }
    }

    async fn metrics(&self) -> Result<String, Error> {
        match self.current_phase() {
            Phase::Running(_) => self.inspect(NodeLoop::metrics).await,
            _ => Ok(String::new()),
        }
    }

    async fn health(&self) -> Result<(), Error> {
        self.running()?;
        match self.inspect(NodeLoop::outage).await? {
            Some(outage) => Err(outage.into()),
            None => Ok(()),
        }
    }

    async fn keys(
        &self,
        after: Option<Key>,
        limit: usize,
    ) -> Result<(Vec<KeyListing>, bool), Error> {
        self.running()?;
        self.inspect(move |node| node.keys(after.as_ref(), limit)).await
    }

    async fn change(
        &self,
        change: AdminCommand,
        client: ClientConnection,
    ) -> Result<RpcResponse, Error> {
        match change {
            AdminCommand::RemoveNodes { names, force: true } => {
                self.remove_by_force(names, client).await
            }
            change => self.call(Rpc::new(RpcRequest::Change(change)), client).await,
        }
    }

    async fn decide(&self, decision: Decision, client: ClientConnection) -> Result<(), Error> {
        let (reply, result) = oneshot::channel();
        let queued = QueuedDecision { decision, client, reply };
        self.inputs.try_send(NodeInput::Decide(queued)).map_err(|_| OVERLOADED)?;
        result.await.map_err(|_| OVERLOADED)?
    }

    fn phase(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    async fn receive_frames(&self, bytes: Vec<u8>) -> bool {
        let Ok(frames) = Frames::new(&bytes).collect() else { return false };
        // Drop frames if the queue is full or closed. The protocol tolerates message loss.
        if let Some(permit) = self.budget.reserve(bytes.len()) {
            let _ = self.inputs.try_send(NodeInput::Frames(frames, permit));
        }
        true
    }

    async fn receive_rpc(&self, body: Vec<u8>, client: ClientConnection) -> Result<Vec<u8>, Error> {
        let rpc: Rpc =
            decode(&body).map_err(|why| no_leader(&format!("the request is invalid ({why})")))?;
        if let RpcRequest::Join { address, .. } = &rpc.request {
            if !is_node_address(address) {
                return Err(Error::NoNodeAddress);
            }
            if self.current_phase() == Phase::Undecided {
                self.decide(Decision::Found, client.clone()).await?;
            }
        }
        Ok(encode(&self.call(rpc, client).await?).to_string().into_bytes())
    }
}

/// The capacity of the queue of inputs.
const MAX_INPUTS: usize = 65_536;
const OVERLOADED: Error = Error::NotServing { why: "it is overloaded or shutting down" };
const LEADER_POLL: std::time::Duration = std::time::Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    #[test]
    fn forwarded_change_is_indeterminate_once_connected() {
        let error = |kind: ErrorKind| {
            forwarding_error(RpcError::Transport(ureq::Error::Io(kind.into())), "leader")
        };
        assert!(error(ErrorKind::ConnectionReset).is_indeterminate());
        let refused = ureq::Error::Io(ErrorKind::ConnectionRefused.into());
        let refused = RpcError::Transport(crate::engine::live::connecting::marked(refused));
        assert!(!forwarding_error(refused, "leader").is_indeterminate());
        let timeout =
            |step| forwarding_error(RpcError::Transport(ureq::Error::Timeout(step)), "leader");
        assert!(timeout(ureq::Timeout::RecvResponse).is_indeterminate());
        assert!(!timeout(ureq::Timeout::Connect).is_indeterminate());
    }
}
