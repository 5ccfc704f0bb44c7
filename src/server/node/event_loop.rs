//! The event loop: passes all queued inputs to the [`Node`], writes their WAL records in one group
//! commit, and sends the outputs.
//!
//! Every request is answered: when its operation ends, at its deadline, or when the node stops. No
//! output leaves before the commit that it depends on. The thread blocks only on the disk;
//! meanwhile inputs wait in a bounded queue.

mod changes;
mod events;
mod inquiries;
mod operations;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};

use log::warn;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use self::changes::PendingChanges;
pub use self::changes::{RpcReply, no_leader};
use self::events::LoggedState;
use self::operations::PendingOperations;
pub use self::operations::QueuedRequests;

use kvsim_core::error::outcome::NodeFacts;
use kvsim_core::node::{Node, NodeEvent, NodeOutput, Now, RestoreWait};
use kvsim_core::protocol::agent::AgentMessage;
use kvsim_core::protocol::envelope::{Body, OperationId, RequestId};
use kvsim_core::protocol::wire::{Envelope, Frame, PeerAddr, PeerList};
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::clock::time::{MonotonicClock, wall_clock};
use kvsim_core::types::{Duration, NodeId, Time};
use kvsim_sim::api::Error;

use super::NodeError;
use super::address_book::AddressBook;
use super::data_dir::NodeDir;
use super::peers::{BATCH_BYTES, Peers};
use crate::engine::live::messages::{ClusterId, Decision};
use crate::engine::live::{FOUNDER, Identity};
use crate::server::service::ClientConnection;

/// An input to the event loop. A permit holds its share of the queue's
/// [`ByteBudget`](crate::server::limits::ByteBudget).
pub enum NodeInput {
    /// Messages from peers.
    Frames(Vec<Frame>, OwnedSemaphorePermit),
    /// A client's request, or its batch.
    Requests(QueuedRequests, OwnedSemaphorePermit),
    /// A rare task, such as a status page or an RPC.
    Run(Box<dyn FnOnce(&mut NodeLoop) + Send>),
    /// A request to found or join a cluster. Only an undecided process acts on it.
    Decide(QueuedDecision),
}

/// A [`Decision`] that waits to be carried out.
pub struct QueuedDecision {
    pub decision: Decision,
    pub client: ClientConnection,
    pub reply: oneshot::Sender<Result<(), Error>>,
}

/// The reason for a node's exit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NodeExit {
    /// The process got a signal.
    Stopped,
    /// The node was removed from the ring.
    Left,
    /// The cluster aborted the node's join.
    JoinAborted,
}

/// A running node.
pub struct NodeLoop {
    node: Node,
    dir: NodeDir,
    addresses: AddressBook,
    operations: PendingOperations,
    changes: PendingChanges,
    is_stopping: bool,
    /// True once the node's join can no longer be aborted.
    is_member: bool,
    peers: Peers,
    clock: MonotonicClock,
    /// The time at which the addresses are next sent to all peers.
    announce_at: Time,
    /// The nodes that were out of the ring at the last announcement.
    removed: BTreeSet<NodeId>,
    /// The time at which this node saw that it is out of the ring.
    left_at: Option<Time>,
    logged: LoggedState,
}

impl NodeLoop {
    /// Opens node `id`, which advertises `address`. Without an ID, it founds a new cluster.
    pub fn open(dir: NodeDir, id: Option<NodeId>, address: &str) -> Result<NodeLoop, NodeError> {
        let is_founder = id.is_none();
        let me = id.unwrap_or(FOUNDER);
        let clock = MonotonicClock::start();
        let now = Now::new(clock.now(), wall_clock());

        let mut addresses = dir.load_addresses()?;
        addresses.set_own(PeerAddr {
            node: me,
            name: dir.name.to_string(),
            address: address.into(),
            since: now.wall,
        });
        let others: Vec<&PeerAddr> = addresses.0.values().filter(|peer| peer.node != me).collect();

        // The peer through which a new node joins.
        let contact = others.first().map(|peer| peer.node);
        let node = dir.open_node(me, is_founder, contact, now)?;

        let mut peers = Peers {
            cluster: dir.cluster(),
            own_address: address.to_owned(),
            users: dir.settings.users.clone(),
            links: BTreeMap::new(),
        };
        for peer in others {
            peers.set_address(peer.clone());
        }
        // If this fails, the peers send their addresses again.
        let _ = dir.save_addresses(&addresses);

        let mut event_loop = NodeLoop {
            node,
            dir,
            addresses,
            operations: PendingOperations::default(),
            changes: PendingChanges::default(),
            is_stopping: false,
            is_member: false,
            peers,
            clock,
            announce_at: Time(0),
            removed: BTreeSet::new(),
            left_at: None,
            logged: LoggedState::default(),
        };
        // Nodes listen on this machine only, so they all read the same clock.
        event_loop.node.share_clock();
        event_loop.update_membership();
        Ok(event_loop)
    }

    /// Returns the cluster ID and the node ID.
    pub fn identity(&self) -> Identity {
        Identity { cluster: self.dir.cluster(), node: Some(self.me()) }
    }

    fn cluster(&self) -> ClusterId {
        ClusterId(self.dir.cluster())
    }

    fn now(&self) -> Now {
        Now::new(self.clock.now(), wall_clock())
    }

    fn me(&self) -> NodeId {
        self.node.replica().id()
    }

    /// Returns the newest committed topology that the node knows.
    pub fn topology(&self) -> Arc<Topology> {
        self.node.replica().topology()
    }

    /// Runs until the node is stopped or leaves the ring, then fsyncs and closes its WAL.
    pub fn run(mut self, inputs: &Receiver<NodeInput>) -> Result<NodeExit, Error> {
        // A node that is alone has no leader to wait for.
        if matches!(&*self.topology().nodes(), [only] if only.id == self.me()) {
            self.node.hurry(&self.now());
        }

        loop {
            self.receive_inputs(inputs);
            let now = self.now();
            if self.node.wake_at() <= now.monotonic {
                self.node.on_time(&now);
            }
            self.flush_outputs();

            if !self.is_member {
                self.update_membership();
            }
            self.log_changes();
            self.retry_rpcs();
            if self.announce_at <= now.monotonic {
                self.announce(now.monotonic);
            }
            if let Some(exit) = self.poll_exit(now.monotonic) {
                self.close()?;
                return Ok(exit);
            }
        }
    }

    /// Begins a graceful shutdown, which lets running operations finish.
    pub fn stop(&mut self) {
        if !self.is_stopping {
            self.is_stopping = true;
            self.node.leave(&self.now());
        }
    }

    /// Returns the exit reason once the node is ready to exit. A removed node first lingers.
    fn poll_exit(&mut self, now: Time) -> Option<NodeExit> {
        let me = self.me();
        let agent = self.node.agent();
        let is_idle = self.node.operations().all(|operation| operation == OperationId::BACKGROUND);
        let is_removed = self.is_removed(me) || agent.membership().is_removed(me);

        // A node in the ring exits only on request, once its clients have their responses.
        if !is_removed {
            return if self.is_stopping && is_idle { Some(NodeExit::Stopped) } else { None };
        }
        // It is out of the ring before it became a member, so its join was aborted.
        if !self.is_member && !self.is_stopping {
            return Some(NodeExit::JoinAborted);
        }

        // The node may know of its removal only from gossip. Fetch the topology that removed it, so
        // that it also knows after a restart.
        if self.left_at.is_none() {
            self.fetch_topology();
        }

        // Linger, because peers may still send requests, and it may be leading its own removal.
        let linger = if agent.change().is_some() { MAX_LINGER } else { LINGER };
        let left_at = *self.left_at.get_or_insert(now);
        if now >= left_at + linger && is_idle { Some(NodeExit::Left) } else { None }
    }

    /// Asks all peers for their committed topology.
    fn fetch_topology(&self) {
        let me = self.me();
        for &to in self.addresses.0.keys().filter(|node| **node != me) {
            self.send_all(&[Envelope {
                from: me,
                run: self.node.run(),
                wal: None,
                future: None,
                to,
                request_id: RequestId::Agent,
                body: Body::Agent(AgentMessage::Fetch),
            }]);
        }
    }

    /// Returns true if `node` was in the ring, and is no longer.
    fn is_removed(&self, node: NodeId) -> bool {
        self.topology().has_removed(node)
    }

    /// Records durably that the node is a member, once its join can no longer be aborted.
    fn update_membership(&mut self) {
        self.is_member |= self.node.replica().is_member();
        if self.is_member {
            // On failure, the next committed topology triggers a retry.
            let _ = self.dir.directory.set_has_nodes(true);
        }
    }

    /// Waits for an input or the node's next timer, then handles a batch of queued inputs.
    fn receive_inputs(&mut self, inputs: &Receiver<NodeInput>) {
        let wake_at = self.node.wake_at().min(self.announce_at);
        let wait = wake_at.since(self.now().monotonic);
        let max_wait = if self.changes.queued.is_empty() { MAX_WAIT } else { RPC_RETRY };
        match inputs.recv_timeout(wait.min(max_wait).into()) {
            Ok(input) => self.on_input(input),
            Err(RecvTimeoutError::Timeout) => return,
            Err(RecvTimeoutError::Disconnected) => return self.stop(),
        }

        // Batch further inputs into one group commit. The limit keeps a flood from starving it.
        for _ in 0..MAX_INPUTS_PER_COMMIT {
            let Ok(input) = inputs.try_recv() else { return };
            self.on_input(input);
        }
    }

    fn on_input(&mut self, input: NodeInput) {
        match input {
            NodeInput::Frames(frames, _permit) => {
                for frame in frames {
                    match frame {
                        Frame::Envelope(envelope) => {
                            self.node.receive(&self.now(), Box::new(envelope))
                        }
                        Frame::Peers(PeerList(peers)) => self.merge_addresses(&peers),
                    }
                }
            }
            NodeInput::Requests(requests, _permit) => self.on_requests(requests),
            NodeInput::Run(task) => task(self),
            // A node never changes its cluster.
            NodeInput::Decide(queued) => _ = queued.reply.send(Ok(())),
        }
    }

    /// Merges addresses into the address book, then saves and announces any change.
    pub fn merge_addresses(&mut self, peers: &[PeerAddr]) {
        let me = self.me();
        let own_address = self.addresses.get(me).cloned();
        let changed = self.addresses.merge(peers);
        if changed.is_empty() {
            return;
        }

        for &node in &changed {
            if node != me
                && let Some(peer) = self.addresses.get(node)
            {
                self.peers.set_address(peer.clone());
            }
        }

        // The address with the later timestamp wins a merge. If an earlier process of this node had
        // a clock that was ahead, its old address has just won. Put the current one back.
        if changed.contains(&me)
            && let Some(own_address) = own_address
        {
            self.addresses.set_own(own_address);
        }

        let _ = self.dir.save_addresses(&self.addresses);
        // Announce the change in this loop iteration.
        self.announce_at = Time(0);
    }

    /// Sends all addresses to all peers, since a node may be new or may have moved. Also forgets
    /// removed nodes, and saves the [WAL positions](kvsim_core::protocol::witness) that the peers
    /// have reported.
    fn announce(&mut self, now: Time) {
        self.announce_at = now + ANNOUNCE_INTERVAL;
        self.dir.save_marks(&self.node);

        // A removed node is forgotten one announcement later: it has to hear of its removal first.
        for node in mem::take(&mut self.removed) {
            if self.is_removed(node) {
                self.peers.links.remove(&node);
                self.addresses.0.remove(&node);
            }
        }
        self.removed =
            self.addresses.0.keys().copied().filter(|node| self.is_removed(*node)).collect();

        let mut frame = Vec::new();
        if PeerList(self.addresses.to_vec()).encode(&mut frame).is_ok() {
            for &node in self.peers.links.keys() {
                self.peers.send(node, frame.clone());
            }
        }
    }

    /// Alternates between handling outputs and committing until both are done.
    fn flush_outputs(&mut self) {
        let mut envelopes = Vec::new();
        let mut outputs = Vec::new();
        loop {
            self.node.swap_outputs(&mut outputs);
            let has_outputs = !outputs.is_empty();
            for output in outputs.drain(..) {
                self.on_output(output, &mut envelopes);
            }

            // A commit begins only after the node has received all messages to itself.
            if has_outputs {
                continue;
            }

            // Send first, so that the peers sync while this node does. The node itself holds back
            // whatever depends on the commit.
            self.send_all(&envelopes);
            envelopes.clear();
            if self.node.begin_commit().is_none() {
                return;
            }
            self.node.commit(|| Now::new(self.clock.now(), wall_clock()));
        }
    }

    /// Carries out an output of the node. A message to a peer is added to `envelopes`.
    fn on_output(&mut self, output: NodeOutput, envelopes: &mut Vec<Envelope>) {
        match output {
            NodeOutput::Send(envelope) if envelope.to == self.me() => {
                self.node.receive(&self.now(), envelope)
            }
            NodeOutput::Send(envelope) => envelopes.push(*envelope),
            NodeOutput::Answer(answer) => self.on_answer(*answer),
            NodeOutput::Conclusion(operation, conclusion) => {
                self.on_conclusion(operation, *conclusion)
            }
            NodeOutput::Event(NodeEvent::Agent(event)) => self.on_agent_event(event),
            NodeOutput::Event(NodeEvent::RolledBack { witness }) => warn!(
                "{} has seen a newer log of this node, so this one may be from a backup; \
                 recovering the rest from the other replicas, if there are any",
                self.name(witness)
            ),
            NodeOutput::Event(_) => {}
        }
    }

    /// Sends messages in as few batches as their size allows.
    fn send_all(&self, envelopes: &[Envelope]) {
        let mut batches: BTreeMap<NodeId, Vec<u8>> = BTreeMap::new();
        for envelope in envelopes {
            let batch = batches.entry(envelope.to).or_default();
            if let Err(error) = envelope.encode(batch) {
                self.peers.report_unsent(envelope.to, &self.name(envelope.to), error);
            }
            if batch.len() >= BATCH_BYTES {
                self.peers.send(envelope.to, mem::take(batch));
            }
        }
        for (to, batch) in batches {
            self.peers.send(to, batch);
        }
    }

    /// Records a clean shutdown in the WAL, and closes it.
    fn close(self) -> Result<(), Error> {
        let store = self.node.replica().store();
        // The close record asserts that all earlier records are durable, so fsync first.
        // The final fsync reports any WAL failure.
        let _ = store.sync();
        let _ = store.log_close(self.now().wall);
        // Record that the WAL has every acknowledged write.
        let _ = store.log_boot(None);
        store.sync()?;

        self.dir.save_marks(&self.node);
        self.peers.finish();
        Ok(())
    }
}

impl NodeFacts for NodeLoop {
    fn name(&self, node: NodeId) -> String {
        if let Some(name) = self.topology().name(node) {
            return name.to_string();
        }
        // A node that is not in the ring may still be in the address book.
        match self.addresses.get(node) {
            Some(peer) => peer.name.clone(),
            None => node.0.to_string(),
        }
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.node.agent().membership().is_up(node)
    }

    fn is_recovering(&self, node: NodeId) -> bool {
        self.node.agent().is_recovering(node)
    }

    fn restore_wait(&self, node: NodeId) -> RestoreWait {
        self.node.restore_wait(&[node])
    }
}

const MAX_INPUTS_PER_COMMIT: usize = 1_024;
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);
/// How long a removed node keeps listening, unless it leads its own removal.
const LINGER: Duration = Duration::from_secs(2);
/// How long a removed node may take to finish the removal that it leads.
const MAX_LINGER: Duration = Duration::from_secs(15);
/// The interval at which queued RPCs are tried again.
const RPC_RETRY: Duration = Duration::from_millis(20);
/// The longest sleep of the loop.
const MAX_WAIT: Duration = Duration::SECOND;
