//! The thread that a node is: it takes in what arrives, has the [`Node`] do what follows, commits once for all of it, and
//! hands on what came of it.
//!
//! # Promise
//! Every question is answered: when its operation ends, at its deadline, or when the node stops. Nothing leaves before the
//! commit that it depends on.
//!
//! # Caveats
//! The thread waits for the disk, and for nothing else. While it does, what arrives waits in a queue of bounded length.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use serde_json::Value as Json;
use tokio::sync::{mpsc::UnboundedSender, oneshot};

use super::super::service::{self, CallOptions};
use super::NodeSettings;
use super::address_book::AddressBook;
use super::backlog::BytePermit;
use super::changes::QueuedRpc;
use super::data_dir::is_member;
use super::operations::{ClientReply, KeyAction, Operations};
use super::peers::{BATCH_BYTES, Peers};
use super::words::RpcRequest;
use crate::clock::time::{MonotonicClock, ProcessClock};
use crate::error::Error;
use crate::node::{self, Node, NodeOutput, Now};
use crate::protocol::agent::{self, AgentEvent, ChangeId};
use crate::protocol::envelope::{Body, RequestId};
use crate::storage::directory::{Directory, Note};
use crate::sync::Arc;
use crate::topology::Topology;
use crate::types::{Key, NodeId, Time};
use crate::wire::{Envelope, Frame, PeerAddr, PeerList};

/// Where an answer goes. Nobody may be there any more.
pub(super) type Responder<T> = oneshot::Sender<T>;

/// What comes to a node.
pub(super) enum NodeInput {
    /// From other nodes.
    Frames(Vec<Frame>, BytePermit),
    /// From a client.
    Ask { key: Key, ask: KeyAction, terms: CallOptions, reply: ClientReply, _place: BytePermit },
    /// Reads the state of the node.
    Inspect(Box<dyn FnOnce(&NodeLoop) + Send>),
    /// From another node, or from a process that is to be one.
    Call(RpcRequest, Responder<Result<RpcReply, Error>>),
    /// Nothing more comes: what is under way ends.
    Stop,
}

/// What is said to a call.
#[derive(Debug)]
pub(super) enum RpcReply {
    /// It is done; these are the words.
    Done(Json),
    /// The leader is another, and where.
    Elsewhere(PeerAddr),
}

/// A change that somebody waits for.
#[derive(Debug)]
pub(super) struct AwaitedChange {
    pub(super) change: ChangeId,
    pub(super) wish: ChangePurpose,
    pub(super) reply: Responder<Result<RpcReply, Error>>,
}

/// What a change is for.
#[derive(Debug)]
pub(super) enum ChangePurpose {
    /// An operator's wish: answered when the change is over.
    Operator(service::AdminChange),
    /// A process is to be this node: answered when that is agreed on.
    Join(NodeId),
}

/// How a node has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NodeExit {
    /// It was told to.
    Stopped,
    /// It is in the ring no more.
    Left,
    /// It was to join, and the ring has gone on without it.
    CalledOff,
}

/// One node at work.
pub(super) struct NodeLoop {
    pub(super) node: Node,
    pub(super) label: Arc<str>,
    pub(super) addresses: AddressBook,
    pub(super) operations: Operations,
    pub(super) directory: Directory,
    pub(super) settings: Arc<NodeSettings>,
    peers: Peers,
    wall: ProcessClock,
    steady: MonotonicClock,
    inputs: Receiver<NodeInput>,
    /// The change that somebody waits for.
    pub(super) asked: Option<AwaitedChange>,
    /// Wishes that wait for their turn.
    pub(super) calls: VecDeque<QueuedRpc>,
    /// When the others are told again where this node is.
    announce_at: Time,
    /// Who was seen to be out of the ring when that was done last.
    gone: BTreeSet<NodeId>,
    pub(super) is_stopping: bool,
    /// Whether the ring cannot do without it: see [`is_member`].
    pub(super) is_member: bool,
    /// When it was seen that the node is out of the ring.
    left_at: Option<Time>,
}

impl NodeLoop {
    pub(super) fn new(
        node: Node,
        label: Arc<str>,
        directory: Directory,
        addresses: AddressBook,
        settings: Arc<NodeSettings>,
        (inputs, notes): (Receiver<NodeInput>, UnboundedSender<String>),
        steady: MonotonicClock,
    ) -> NodeLoop {
        let peers = Peers::new(directory.format.cluster_uid, notes);
        let mut engine = NodeLoop {
            node,
            label,
            addresses,
            operations: Operations::default(),
            directory,
            settings,
            peers,
            wall: ProcessClock::new(),
            steady,
            inputs,
            asked: None,
            calls: VecDeque::new(),
            announce_at: Time(0),
            gone: BTreeSet::new(),
            is_stopping: false,
            is_member: false,
            left_at: None,
        };
        engine.note_membership();
        let me = engine.me();
        engine.addresses.iter().filter(|listing| listing.node != me).for_each(|known| engine.peers.set_address(known));
        engine.save_addresses();
        engine
    }

    /// The number of its cluster, in hexadecimal.
    pub(super) fn cluster(&self) -> String {
        format!("{:016x}", self.directory.format.cluster_uid)
    }

    pub(super) fn now(&self) -> Now {
        Now::new(self.steady.now(), self.wall.now())
    }

    pub(super) fn me(&self) -> NodeId {
        self.node.replica().id()
    }

    /// The topology that the node knows to be agreed on.
    pub(super) fn topology(&self) -> Arc<Topology> {
        self.node.replica().topology()
    }

    /// Works until it is stopped, or is out of the ring. Then the log is synced and closed.
    pub(super) fn run(mut self) -> Result<NodeExit, Error> {
        let now = self.now();
        if self.is_alone() {
            self.node.hurry(&now);
        }
        loop {
            self.receive_inputs();
            let now = self.now();
            if self.node.wake_at() <= now.monotonic {
                self.node.on_time(&now);
            }
            self.flush_outputs();
            if !self.is_member {
                self.note_membership();
            }
            self.retry_calls();
            self.announce(now);
            if let Some(ending) = self.ending(now) {
                return self.close().map(|()| ending);
            }
        }
    }

    /// Whether nobody else is in the ring: then there is no leader to wait for.
    fn is_alone(&self) -> bool {
        matches!(&*self.topology().nodes(), [only] if only.id == self.me())
    }

    /// Whether it was told to stop, or is out of the ring, and what it had to do is done.
    fn ending(&mut self, now: Now) -> Option<NodeExit> {
        let is_out = self.is_out();
        if is_out && !self.is_member && !self.is_stopping {
            return Some(NodeExit::CalledOff);
        }
        if is_out {
            // Others may yet ask what it answered, and it may lead the change that takes it out.
            if self.left_at.is_none() {
                self.fetch_farewell();
            }
            let left_at = *self.left_at.get_or_insert(now.monotonic);
            let is_needed = self.node.agent().change().is_some() && now.monotonic < left_at.plus(LONGEST_FAREWELL);
            let is_done = now.monotonic >= left_at.plus(FAREWELL) && self.node.tasks().len() == 0 && !is_needed;
            return is_done.then_some(NodeExit::Left);
        }
        (self.is_stopping && self.node.tasks().len() == 0).then_some(NodeExit::Stopped)
    }

    /// Whether the ring has gone on without it: by its topology, or because gossip says so.
    fn is_out(&self) -> bool {
        let topology = self.topology();
        let is_out = self.me() < topology.record().next_node && topology.label(self.me()).is_none();
        is_out || self.node.agent().membership().is_removed(self.me())
    }

    /// Notes, durably, that the ring cannot do without the node from here on.
    fn note_membership(&mut self) {
        self.is_member |= is_member(&self.topology(), self.me());
        if self.is_member {
            // Where it fails it is tried again with the next topology.
            let _ = self.directory.set_has_nodes(true);
        }
    }

    /// Who heard by gossip that it is out asks for the topology which says so: the next start is to know.
    fn fetch_farewell(&self) {
        let others = self.addresses.iter().map(|listing| listing.node).filter(|node| *node != self.me());
        for to in others {
            let body = Body::Agent(agent::AgentMessage::Fetch);
            self.send_all(&[Envelope { from: self.me(), to, request_id: RequestId::Agent, body }]);
        }
    }

    /// Waits for what comes next, until the node has something to do, and takes in all that is there.
    fn receive_inputs(&mut self) {
        let wait = self.node.wake_at().min(self.announce_at).since(self.now().monotonic);
        let longest = if self.calls.is_empty() { LONGEST_WAIT } else { TURN_CHECK };
        match self.inputs.recv_timeout(Duration::from_micros(wait.0.min(longest.0))) {
            Ok(input) => self.on_input(input),
            Err(RecvTimeoutError::Timeout) => return,
            Err(RecvTimeoutError::Disconnected) => return self.stop(),
        }
        for _ in 0..MAX_AT_ONCE {
            let Ok(input) = self.inputs.try_recv() else { return };
            self.on_input(input);
        }
    }

    fn on_input(&mut self, input: NodeInput) {
        match input {
            NodeInput::Frames(frames, _place) => frames.into_iter().for_each(|frame| self.on_frame(frame)),
            NodeInput::Ask { key, ask, terms, reply, .. } => self.on_ask(key, ask, terms, reply),
            NodeInput::Inspect(look) => look(self),
            NodeInput::Call(wish, reply) => self.on_call(wish, reply),
            NodeInput::Stop => self.stop(),
        }
    }

    fn stop(&mut self) {
        if !self.is_stopping {
            self.is_stopping = true;
            self.node.leave(&self.now());
        }
    }

    pub(super) fn is_serving(&self) -> bool {
        self.is_member && self.node.replica().store().failure().is_none()
    }

    fn on_frame(&mut self, frame: Frame) {
        match frame {
            Frame::Envelope(envelope) => self.node.receive(&self.now(), envelope),
            Frame::Peers(PeerList(told)) => self.learn(&told),
        }
    }

    /// Others have told where somebody is.
    pub(super) fn learn(&mut self, told: &[PeerAddr]) {
        let me = self.me();
        let own = self.addresses.get(me).cloned();
        let news = self.addresses.learn(told);
        for listing in news.iter().filter_map(|node| self.addresses.get(*node)).filter(|listing| listing.node != me) {
            self.peers.set_address(listing);
        }
        if let Some(own) = own.filter(|_| news.contains(&me)) {
            // An earlier process of this node had a clock that was ahead.
            self.addresses.settle(me, &own.label, &own.address, own.since);
        }
        if !news.is_empty() {
            self.save_addresses();
            self.announce_at = Time(0);
        }
    }

    fn save_addresses(&self) {
        // What is not kept is told again.
        let _ = self.directory.write_note(Note::Peers, &self.addresses.to_text());
    }

    /// Tells the others where this node is, and where they are: one may be new, or have moved.
    fn announce(&mut self, now: Now) {
        if now.monotonic < self.announce_at {
            return;
        }
        self.announce_at = now.monotonic.plus(ANNOUNCED_EVERY);
        self.forget_removed();
        let mut frame = Vec::new();
        // A book of listings that were taken in has no flaw.
        if self.addresses.book().encode(&mut frame).is_ok() {
            self.peers.send_to_all(&frame);
        }
    }

    /// Who is out of the ring since the last time is not sent anything any more. Not at once: it has to hear that it is out.
    fn forget_removed(&mut self) {
        let topology = self.topology();
        let is_gone = |node: NodeId| node < topology.record().next_node && topology.label(node).is_none();
        let forgotten = std::mem::take(&mut self.gone);
        self.peers.forget(|node| forgotten.contains(&node) && is_gone(node));
        self.addresses.retain(|node| !(forgotten.contains(&node) && is_gone(node)));
        self.gone = self.addresses.iter().map(|listing| listing.node).filter(|node| is_gone(*node)).collect();
    }

    /// What a node is called, for people.
    pub(super) fn name(&self, node: NodeId) -> String {
        let topology = self.topology();
        let label = topology.label(node).map(|label| label.to_string());
        label
            .or_else(|| self.addresses.get(node).map(|known| known.label.clone()))
            .unwrap_or_else(|| node.0.to_string())
    }

    /// Hands on what came of all that was taken in. Commits share what is staged until then.
    fn flush_outputs(&mut self) {
        let (mut envelopes, mut outputs) = (Vec::new(), Vec::new());
        loop {
            self.node.swap_outputs(&mut outputs);
            let is_quiet = outputs.is_empty();
            for output in outputs.drain(..) {
                match output {
                    NodeOutput::Send(envelope) if envelope.to == self.me() => self.node.receive(&self.now(), envelope),
                    NodeOutput::Send(envelope) => envelopes.push(envelope),
                    NodeOutput::Answer(answer) => self.on_answer(*answer),
                    NodeOutput::Event(node::NodeEvent::Agent(event)) => self.on_event(event),
                    NodeOutput::Event(_) => {}
                }
            }
            // Not before it has heard all that it says to itself.
            if is_quiet && self.node.begin_commit().is_none() {
                return self.send_all(&envelopes);
            }
            self.node.commit(&self.now());
        }
    }

    /// Sends what came of one commit: to each node at once, or in parts.
    fn send_all(&self, envelopes: &[Envelope]) {
        let mut batches: BTreeMap<NodeId, Vec<u8>> = BTreeMap::new();
        for envelope in envelopes {
            let batch = batches.entry(envelope.to).or_default();
            // What cannot be a frame, a page that is too long, is lost: its deadline is told.
            let _ = envelope.encode(batch);
            if batch.len() >= BATCH_BYTES {
                self.peers.send(envelope.to, std::mem::take(batch));
            }
        }
        for (to, batch) in batches {
            self.peers.send(to, batch);
        }
    }

    fn on_event(&mut self, event: AgentEvent) {
        match event {
            AgentEvent::Committed(topology) => {
                self.note_membership();
                self.answer_joiner(&topology);
            }
            AgentEvent::ChangeEnded { change, ended } => self.on_change_ended(change, ended),
            AgentEvent::ChangeAbandoned { change, .. } => self.on_change_left(change),
            _ => {}
        }
    }

    /// Says in the log that all is well with it, and closes it.
    fn close(self) -> Result<(), Error> {
        let store = self.node.replica().store();
        // A log that has failed says so when it is synced. The clock's record tells that those before it were: then damage
        // there is no torn end.
        let _ = store.sync();
        let _ = store.log_clock(self.now().wall);
        let _ = store.log_boot(None);
        store.sync()?;
        self.peers.finish();
        Ok(())
    }
}

/// Inputs that share a commit.
const MAX_AT_ONCE: usize = 1_024;
/// How often the others are told where this node is.
const ANNOUNCED_EVERY: Time = Time(5_000_000);
/// How long a node that is out of the ring still listens.
const FAREWELL: Time = Time(2_000_000);
/// How long it does at most, while it leads the change that takes it out.
const LONGEST_FAREWELL: Time = Time(15_000_000);
/// Looks this often at least whether those who wait for their turn may begin.
const TURN_CHECK: Time = Time(20_000);
/// Looks for a stop this often at least.
const LONGEST_WAIT: Time = Time(1_000_000);
