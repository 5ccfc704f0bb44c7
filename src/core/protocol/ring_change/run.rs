//! [`ChangeRun`] is the state that the three [machines](super) (rebalance, rejoin and repair) have
//! in common: the phase, the requests in flight, the replies to the [fence](crate::protocol#terms)
//! and the streams that copy data.
//!
//! ```text
//! Publish --poll--> Publishing --committed--> Fence --> Digest --> Promise --> Stream
//!                                                   --> Sync --> Finish --> Over
//! ```
//!
//! After `Fence`, each machine skips or repeats phases as it needs. One phase runs like this:
//!
//! 1. The machine starts it with one call, such as [`ChangeRun::fence`], which queues its requests.
//! 2. [`ChangeRun::poll`] hands each request to the *driver*, the caller that does the I/O.
//! 3. A request stays in flight until it is answered, and [`ChangeRun::on_time`] has it resent. A
//!    node that times out or refuses becomes *silent*, and the machine decides whether to go on
//!    without it.
//! 4. Once [`ChangeRun::is_phase_complete`], the machine starts the next phase.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::stream::{Stream, StreamPlan};
use super::stream_queue::StreamQueue;
use super::{ChangeOutcome, ChangeStep, DEAD_NODE_TIMEOUT, SILENCE_TIMEOUT, TransferStats};
use crate::protocol::message::{Reply, Request};
use crate::protocol::pacing::StreamPace;
use crate::ring::topology::{Topology, TopologyRecord};
use crate::types::{Duration, Level, Limits, NodeId, Replicas, Time, TokenRange, Version};

/// An unanswered request is sent again after this time.
pub const RESEND_AFTER: Duration = Duration::from_millis(100);

/// The current phase of a change. Each stage of a rebalance goes through several phases.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChangePhase {
    /// The topology has yet to be handed to the driver.
    Publish,
    /// The driver is committing the topology.
    Publishing,
    /// Nodes durably raise their epoch, which shuts out coordinators with an older topology.
    Fence,
    /// Owners send digests of their ranges.
    Digest,
    /// Owners promise to refuse old writes.
    Promise,
    /// Donors send pages to receivers.
    Stream,
    /// Receivers fsync the streamed data.
    Sync,
    /// The last requests: discard ranges, end a recovery, raise floors, or expire values.
    Finish,
    /// The change has ended.
    Over(ChangeOutcome),
}

/// A request that has not been answered.
#[derive(Debug)]
pub struct InflightRequest {
    pub to: NodeId,
    pub request: Request,
    /// The index of the stream that it belongs to.
    pub stream: Option<usize>,
    /// True if the node refused the request because the node's topology is outdated. A fence is
    /// then sent in place of the request, until the node has caught up.
    pub is_behind: bool,
    /// The start of the request's timeout. Until the request is first sent this is [`Time::NEVER`],
    /// which is later than any other time, so the request cannot time out.
    pub first_sent: Time,
    /// The start of the wait for the next resend.
    last_sent: Time,
}

/// The progress of one change.
#[derive(Debug)]
pub struct ChangeRun {
    pub topology: Arc<Topology>,
    pub phase: ChangePhase,
    pub moved: TransferStats,
    /// Monotonic time, which is not comparable with versions.
    pub now: Time,
    pub limits: Limits,
    pub pace: StreamPace,
    /// The unanswered requests of this phase, by id.
    pub inflight: BTreeMap<u64, InflightRequest>,
    /// The ids of the requests that are due to be sent or resent.
    due: BTreeSet<u64>,
    next_id: u64,
    /// The nodes that the last fence was sent to, ascending.
    pub fence_targets: Vec<NodeId>,
    /// The nodes that have answered that fence.
    pub fenced: BTreeSet<NodeId>,
    /// The nodes that have timed out or refused a request, until they answer again. Nodes that are
    /// removed by force are silent from the start.
    pub silent: BTreeSet<NodeId>,
    /// The nodes that the change no longer waits for, because the operator has since asked to
    /// remove them by force. They become silent too.
    pub given_up: BTreeSet<NodeId>,
    /// The nodes that reported that they lost data, at a fence or in a refusal.
    pub recovering: BTreeSet<NodeId>,
    /// The nodes that reported at a fence that they lost their vote.
    pub lost_vote: BTreeSet<NodeId>,
    /// The nodes that reported at a fence that they may hold data outside their ranges.
    pub with_foreign_data: BTreeSet<NodeId>,
    /// The newest version that a node reported at a fence.
    pub newest: Version,
    /// The streams of the last `Stream` phase.
    pub streams: Vec<Stream>,
    /// Decides which of the streams starts next.
    stream_queue: StreamQueue,
    pub finished_streams: usize,
}

impl ChangeRun {
    /// Returns a run that is about to publish `topology`.
    pub fn new(topology: Arc<Topology>, now: Time) -> ChangeRun {
        ChangeRun {
            silent: topology.record().dead.iter().copied().collect(),
            topology,
            phase: ChangePhase::Publish,
            moved: TransferStats::default(),
            now,
            limits: Limits::DEFAULT,
            pace: StreamPace::default(),
            inflight: BTreeMap::new(),
            due: BTreeSet::new(),
            next_id: 0,
            fence_targets: Vec::new(),
            fenced: BTreeSet::new(),
            given_up: BTreeSet::new(),
            recovering: BTreeSet::new(),
            lost_vote: BTreeSet::new(),
            with_foreign_data: BTreeSet::new(),
            newest: Version::ZERO,
            streams: Vec::new(),
            stream_queue: StreamQueue::default(),
            finished_streams: 0,
        }
    }

    /// Returns the driver's next action, if this phase has one. Starts streams while the limit
    /// allows.
    pub fn poll(&mut self) -> Option<ChangeStep> {
        while self.phase == ChangePhase::Stream
            && let Some(index) = self.stream_queue.start(&self.streams, self.limits.streams)
        {
            let first_request = self.streams[index].start();
            self.continue_stream(index, first_request);
        }

        while let Some(id) = self.due.pop_first() {
            // The request may have been answered or withdrawn since it became due.
            let Some(sent) = self.inflight.get_mut(&id) else { continue };
            sent.last_sent = self.now;

            // Streams yield to clients, so the pace may hold back a stream's new request. It
            // becomes due again like a lost request, but its timeout does not start yet.
            let is_new_stream_request = sent.stream.is_some() && sent.first_sent == Time::NEVER;
            if is_new_stream_request && !self.pace.admit(self.now, sent.to) {
                continue;
            }

            // The first send starts the timeout, and a resend leaves it as it is.
            sent.first_sent = sent.first_sent.min(self.now);
            let request =
                if sent.is_behind { fence_request(&self.topology) } else { sent.request.clone() };
            return Some(ChangeStep::Send { to: sent.to, id, request });
        }

        match &self.phase {
            ChangePhase::Publish => {
                self.phase = ChangePhase::Publishing;
                Some(ChangeStep::Publish(Arc::clone(&self.topology)))
            }
            ChangePhase::Over(outcome) => Some(ChangeStep::Done(outcome.clone())),
            _ => None,
        }
    }

    /// Returns true if the phase has nothing left to wait for.
    pub fn is_phase_complete(&self) -> bool {
        let is_settled = |node| self.fenced.contains(node) || self.silent.contains(node);
        match self.phase {
            ChangePhase::Fence => self.fence_targets.iter().all(is_settled),
            ChangePhase::Stream => self.finished_streams == self.streams.len(),
            _ => self.inflight.is_empty(),
        }
    }

    /// Starts `phase` with `requests`. Replies to the requests of earlier phases are ignored from
    /// now on.
    pub fn enter(
        &mut self,
        phase: ChangePhase,
        requests: impl IntoIterator<Item = (NodeId, Request)>,
    ) {
        self.phase = phase;
        self.inflight.clear();
        for (to, request) in requests {
            self.send(to, request, None);
        }
    }

    /// Publishes the topology of `record`.
    pub fn publish(&mut self, record: TopologyRecord) {
        self.topology = Arc::new(Topology::new(record));
        self.enter(ChangePhase::Publish, []);
    }

    /// Sends the topology to `targets`.
    pub fn fence(&mut self, targets: Vec<NodeId>) {
        let request = fence_request(&self.topology);
        self.enter(ChangePhase::Fence, targets.iter().map(|&node| (node, request.clone())));
        self.fence_targets = targets;
        self.fenced.clear();
    }

    /// Sends the topology to the targets of the last fence.
    pub fn fence_again(&mut self) {
        self.fence(self.fence_targets.clone());
    }

    /// Sends the topology to all nodes, except those that are removed by force.
    pub fn fence_all(&mut self) {
        let record = self.topology.record();
        // A change that can abort does so if it lacks a majority, so it counts the nodes that it
        // has given up like other silent ones.
        let can_abort = record.change.is_some() && record.can_abort();
        let mut targets = Vec::new();
        for member in self.topology.nodes() {
            let is_skipped = self.given_up.contains(&member.id) && !can_abort;
            if !record.dead.contains(&member.id) && !is_skipped {
                targets.push(member.id);
            }
        }
        self.fence(targets);
    }

    /// Starts the streams of `plan`, except those from or to a silent node.
    pub fn stream(&mut self, plan: StreamPlan) {
        let is_responsive = |stream: &Stream| {
            !self.silent.contains(&stream.donor) && !self.silent.contains(&stream.receiver)
        };
        self.streams = plan.into_streams(self.topology.epoch()).filter(is_responsive).collect();
        self.stream_queue = StreamQueue::new(self.streams.len());
        self.finished_streams = 0;
        self.enter(ChangePhase::Stream, []);
    }

    /// Sends each receiver of a stream a [`Request::Sync`] with its donors' floors. `requests` may
    /// name further nodes, or give a receiver another request instead. Skips silent nodes.
    pub fn sync(&mut self, mut requests: BTreeMap<NodeId, Request>) {
        let epoch = self.topology.epoch();
        for stream in &self.streams {
            let request = requests
                .entry(stream.receiver)
                .or_insert(Request::Sync { epoch, floors: Vec::new() });
            if let Request::Sync { floors, .. } = request {
                floors.extend(&stream.floors);
            }
        }
        requests.retain(|node, _| !self.silent.contains(node));
        self.enter(ChangePhase::Sync, requests);
    }

    /// Tells nodes to drop the ranges that they have lost. Silent nodes do so when they return.
    pub fn discard(&mut self, mut lost: BTreeMap<NodeId, Vec<TokenRange>>) {
        let epoch = self.topology.epoch();
        lost.retain(|node, ranges| !ranges.is_empty() && !self.silent.contains(node));
        let discards = lost
            .into_iter()
            .map(|(node, ranges)| (node, Request::Discard { epoch, ranges: ranges.into() }));
        self.enter(ChangePhase::Finish, discards);
    }

    /// Ends the change successfully.
    pub fn complete(&mut self) {
        self.enter(ChangePhase::Over(ChangeOutcome::Complete(self.moved.clone())), []);
    }

    /// Ends the change unsuccessfully, because it cannot do without the node `silent`.
    pub fn end_aborted(&mut self, silent: NodeId) {
        self.enter(ChangePhase::Over(ChangeOutcome::Aborted { silent }), []);
    }

    /// Queues a request for the driver. `stream` is the index of the stream that sends it, if any.
    pub fn send(&mut self, to: NodeId, request: Request, stream: Option<usize>) {
        self.queue(InflightRequest {
            to,
            request,
            stream,
            is_behind: false,
            first_sent: Time::NEVER,
            last_sent: self.now,
        });
    }

    /// Queues a request again under a new id, with a fresh timeout.
    pub fn send_again(&mut self, sent: InflightRequest) {
        self.queue(InflightRequest { first_sent: Time::NEVER, last_sent: self.now, ..sent });
    }

    fn queue(&mut self, request: InflightRequest) {
        self.inflight.insert(self.next_id, request);
        self.due.insert(self.next_id);
        self.next_id += 1;
    }

    /// Returns the time of the next resend.
    pub fn wake_at(&self) -> Time {
        self.inflight
            .values()
            .map(|sent| sent.last_sent + RESEND_AFTER)
            .min()
            .unwrap_or(Time::NEVER)
    }

    /// Queues the resends that are due. Returns the nodes that have timed out.
    pub fn on_time(&mut self, now: Time, is_up: impl Fn(NodeId) -> bool) -> Vec<NodeId> {
        self.now = self.now.max(now);
        let mut timed_out = Vec::new();
        for (&id, sent) in &self.inflight {
            if sent.last_sent + RESEND_AFTER <= self.now {
                self.due.insert(id);
            }
            let timeout = if is_up(sent.to) { SILENCE_TIMEOUT } else { DEAD_NODE_TIMEOUT };
            if sent.first_sent + timeout <= self.now && !timed_out.contains(&sent.to) {
                timed_out.push(sent.to);
            }
        }
        timed_out
    }

    /// Records that a node has served a request. Its other requests may be queued behind it, so
    /// their timeouts restart.
    pub fn on_progress(&mut self, node: NodeId) {
        self.silent.remove(&node);
        for sent in self.inflight.values_mut().filter(|sent| sent.to == node) {
            // A request that was never sent stays at `Time::NEVER`.
            sent.first_sent = sent.first_sent.max(self.now);
        }
    }

    /// Records a reply to a fence. Ignores other replies.
    pub fn on_fenced(&mut self, from: NodeId, reply: Reply) {
        let Reply::Fenced { epoch, condition, newest } = reply else { return };
        if epoch < self.topology.epoch() {
            return;
        }

        self.fenced.insert(from);
        self.newest = self.newest.max(newest);
        if condition.recovering {
            self.recovering.insert(from);
        }
        if condition.lost_vote {
            self.lost_vote.insert(from);
        }
        if condition.has_foreign_data {
            self.with_foreign_data.insert(from);
        }
    }

    /// Passes the reply to `request` on to the stream with that `index`.
    pub fn on_stream_reply(&mut self, index: usize, request: &Request, reply: Reply) {
        let next = self.streams[index].on_reply(request, reply, &mut self.moved);
        self.continue_stream(index, next);
    }

    /// Sends the `next` request of a stream, or ends the stream if there is none.
    fn continue_stream(&mut self, index: usize, next: Option<(NodeId, Request)>) {
        match next {
            Some((to, request)) => self.send(to, request, Some(index)),
            None => {
                self.stream_queue.end(&self.streams[index]);
                self.finished_streams += 1;
            }
        }
    }

    /// Returns the streams that are running or have yet to start.
    pub fn unfinished_streams(&self) -> impl Iterator<Item = &Stream> {
        let running = self.inflight.values().filter_map(|sent| self.streams.get(sent.stream?));
        running.chain(self.stream_queue.unstarted().map(|index| &self.streams[index]))
    }

    /// Continues without `node`: withdraws its requests and ends its streams.
    pub fn leave_out(&mut self, node: NodeId) {
        self.inflight.retain(|_, sent| {
            // A running stream has one request in flight, to its donor or to its receiver. The
            // stream ends if `node` is either of them.
            if let Some(index) = sent.stream
                && self.streams[index].involves(node)
            {
                self.stream_queue.end(&self.streams[index]);
                self.finished_streams += 1;
                return false;
            }
            sent.to != node
        });

        // A cancelled stream has no first request, so it counts as finished when its turn comes.
        for index in self.stream_queue.unstarted() {
            if self.streams[index].involves(node) {
                self.streams[index].cancel();
            }
        }
    }

    /// Returns the nodes of `set` that are not silent.
    pub fn responsive(&self, set: &Replicas) -> Replicas {
        set.as_slice().iter().copied().filter(|node| !self.silent.contains(node)).collect()
    }

    /// Returns true if a majority of `set` is responsive, or `set` is empty. A majority overlaps
    /// every quorum write.
    pub fn has_majority(&self, set: &Replicas) -> bool {
        set.is_empty() || self.responsive(set).len() >= Level::Quorum.need(set.len())
    }

    /// Returns the silent nodes among the targets of the last fence, ascending.
    pub fn silent_targets(&self) -> impl Iterator<Item = NodeId> {
        self.fence_targets.iter().copied().filter(|node| self.silent.contains(node))
    }
}

/// Returns the request that brings a node to `topology`.
pub fn fence_request(topology: &Arc<Topology>) -> Request {
    Request::Fence { topology: Arc::clone(topology) }
}
