//! Carries out the outputs of nodes: sends messages through the network, and schedules commits and
//! timers.
//!
//! A message takes this path. The parts in brackets are waits that most messages skip.
//!
//! ```text
//! send -> [disk read] -> transmit -> `Arrive` event -> deliver -> [receiver's queue] -> receive
//! ```
//!
//! `send` gives each message a serial `number`, by which the observers follow it. Commits and
//! timers carry the `generation` of their process, so that they do nothing after a restart.

use std::collections::BTreeMap;

use kvsim_core::node::{Durability, Node, Now};
use kvsim_core::protocol::agent::AgentMessage;
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::membership::MembershipOptions;
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{Duration, NodeId, Time};
use rayon::prelude::*;

use super::event::SimEvent;
use super::network::{MessageFate, Traffic, scale};
use super::observation::{LossCause, Observation, Sink};
use super::trap::TrapFate;
use super::{BOOTED_BEFORE, World};
use crate::api::latency::Latency;

impl World {
    /// Calls `act` on a node, and leaves its outputs queued. Returns `None` if the node is down.
    pub(crate) fn step_node<T>(
        &mut self,
        id: NodeId,
        act: impl FnOnce(&mut Node, &Now) -> T,
    ) -> Option<T> {
        let now = self.time_at(id);
        // Injected read faults apply only while the node's own code runs.
        self.expose_reads(id, true);
        let result = self.hosts.process_mut(id).map(|process| act(&mut process.node, &now));
        self.expose_reads(id, false);
        result
    }

    /// Like [`World::step_node`], for several nodes that only read, each with its own input. Omits
    /// the nodes that are down.
    pub(crate) fn read_nodes<I: Send, T: Send>(
        &mut self,
        inputs: BTreeMap<NodeId, I>,
        read: impl Fn(&Node, &Now, I) -> T + Sync,
    ) -> BTreeMap<NodeId, T> {
        let ids: Vec<NodeId> = inputs.keys().copied().collect();
        ids.iter().for_each(|id| self.expose_reads(*id, true));

        let with_time = |(id, input)| (id, (self.time_at(id), input));
        let mut inputs: BTreeMap<_, _> = inputs.into_iter().map(with_time).collect();
        let readers = self.hosts.nodes_mut().filter_map(|node| {
            let id = node.replica().id();
            inputs.remove(&id).map(|(now, input)| (id, node, now, input))
        });
        let readers: Vec<_> = readers.collect();
        let read = |(id, node, now, input): (_, &mut Node, _, _)| (id, read(node, &now, input));
        // A simulated disk numbers its steps, so there the order must be fixed.
        let results = if self.dir.directory.is_locked() {
            readers.into_par_iter().map(read).collect()
        } else {
            readers.into_iter().map(read).collect()
        };

        ids.iter().for_each(|id| self.expose_reads(*id, false));
        results
    }

    /// Schedules the next commit and the next timer of a node whose outputs have all been carried
    /// out.
    pub(crate) fn schedule_work(&mut self, id: NodeId, sink: &mut impl Sink) {
        // The node may have entered a new term, for which a trap holds a message back.
        self.release_in_new_term(id);

        let Some(host) = self.hosts.get(id) else { return };
        let generation = host.generation;
        let Some(process) = self.hosts.process_mut(id) else { return };
        if let Some(durability) = process.node.begin_commit() {
            self.schedule_commit(id, generation, durability, sink);
        }

        let Some(process) = self.hosts.process_mut(id) else { return };
        // A timer that is due now stays: an input in the same microsecond must not postpone it.
        if process.timer.is_some_and(|timer| timer.at() <= self.now) {
            return;
        }
        // The node counts in monotonic time, which is `BOOTED_BEFORE` ahead of virtual time.
        let wake_at = process.node.wake_at() - BOOTED_BEFORE;
        // A timer in the same microsecond could keep time from moving.
        let at = wake_at.max(self.now + Duration::from_micros(1));
        self.queue.reset(&mut process.timer, at, SimEvent::Timer { node: id, generation });
    }

    fn schedule_commit(
        &mut self,
        id: NodeId,
        generation: u64,
        durability: Durability,
        sink: &mut impl Sink,
    ) {
        let syncs = self.config.sync == SyncPolicy::Always || durability == Durability::Synced;
        let latency = if syncs { &Latency::SYNC } else { &Latency::WRITE };
        if self.test_options.draws_per_message {
            self.disk_rng = self.streams.for_event("commit", &[self.now.0, id.0.into()]);
        }
        let healthy_latency = latency.sample(&mut self.disk_rng);
        let ends = self.start_disk_io(id, healthy_latency);

        if syncs {
            // A trap's kill is scheduled first, so it runs before the commit of the same time.
            self.spring_sync_trap(id, ends, sink);
        }
        self.queue.schedule(ends, SimEvent::Committed { node: id, generation });
    }

    /// Starts a commit or a read that takes `healthy_latency` on a healthy disk. Returns its end.
    pub(super) fn start_disk_io(&mut self, id: NodeId, healthy_latency: Duration) -> Time {
        let slowness = self.faults.disk_slowness(id);
        let ends = self.now + scale(healthy_latency, slowness);
        let is_slow = slowness > 1.0;

        let is_up = self.hosts.occupy_disk(id, ends, is_slow);
        if is_up && is_slow {
            self.faults.slow_until = self.faults.slow_until.max(ends);
        }
        ends
    }

    /// Completes a commit, which releases the replies that waited for it. Returns false if its
    /// process is gone, or has no commit running.
    pub(crate) fn finish_commit(
        &mut self,
        id: NodeId,
        generation: u64,
        sink: &mut impl Sink,
    ) -> bool {
        if self.hosts.same_process(id, generation).is_none() {
            return false;
        }

        let Some(result) = self.step_node(id, |node, now| node.commit(|| *now)).flatten() else {
            return false;
        };
        sink.observe(self, Observation::Committed { node: id, result: &result });
        true
    }

    /// Wakes a node. Returns false if the process that set the timer is gone.
    pub(crate) fn fire_timer(&mut self, id: NodeId, generation: u64) -> bool {
        if self.hosts.same_process(id, generation).is_none() {
            return false;
        }
        if let Some(process) = self.hosts.process_mut(id) {
            process.timer = None;
        }
        self.step_node(id, Node::on_time);
        true
    }

    /// Sends a message. A reply whose value has to be read from disk first waits for that read.
    pub(crate) fn send(&mut self, envelope: Box<Envelope>, sink: &mut impl Sink) {
        self.last_message += 1;
        let number = self.last_message;
        // Observers compare a reply with the state of its node, so they see it before it waits.
        sink.observe(self, Observation::Sent { envelope: &envelope, number });
        if let Some(ends) = self.hold_reply(&envelope) {
            self.queue.schedule(ends, SimEvent::DiskRead { envelope, number });
        } else {
            self.transmit(envelope, number, sink);
        }
    }

    /// Releases a reply that has waited for the disk, unless its sender's process has ended.
    pub(crate) fn finish_disk_read(
        &mut self,
        envelope: Box<Envelope>,
        number: u64,
        sink: &mut impl Sink,
    ) {
        if self.hosts.has_sender_ended(&envelope) {
            return self.report_loss(&envelope, number, LossCause::Unsent, sink);
        }
        self.release_reply(&envelope);
        self.transmit(envelope, number, sink);
    }

    /// Hands a message to the network. A node's message to itself bypasses the network.
    fn transmit(&mut self, mut envelope: Box<Envelope>, number: u64, sink: &mut impl Sink) {
        let Envelope { from, to, request_id, .. } = *envelope;
        let departure = self.now + self.departure_delay(&envelope);
        if !envelope.travels() {
            let arrival = SimEvent::Arrive { envelope, is_damaged: false, number };
            self.queue.schedule(departure, arrival);
            return;
        }

        // Optionally make the message's fate independent of earlier random draws.
        if self.test_options.draws_per_message {
            let [subject, version] = identity(&envelope);
            let facts = [self.now.0, from.0.into(), to.0.into(), subject, version];
            self.network.reseed(self.streams.for_event(envelope.name(), &facts));
        }

        // Only gossip travels as bytes, so only gossip can be corrupted.
        let mut is_damaged = false;
        if let Body::Agent(AgentMessage::Gossip { bytes, .. }) = &mut envelope.body
            && let Some(damaged_bytes) = self.network.damage(bytes)
        {
            *bytes = damaged_bytes.into();
            is_damaged = true;
        }

        // The network loses the message, or draws its delay.
        let (delay, duplicate_delay) = match self.network.send(from, to, self.traffic(request_id)) {
            MessageFate::InFlight { delay, duplicate_delay } => (delay, duplicate_delay),
            MessageFate::Dropped => {
                return self.report_loss(&envelope, number, LossCause::Dropped, sink);
            }
            MessageFate::Cut => return self.report_loss(&envelope, number, LossCause::Cut, sink),
        };

        // A message that does not fit into a frame is lost, and so is its duplicate.
        if envelope.body.data_bytes() > self.test_options.limits.frame_bytes {
            if duplicate_delay.is_some() {
                self.network.count_dropped();
            }
            return self.lose_message(&envelope, number, LossCause::TooLong, sink);
        }

        let longest_delay = delay.max(duplicate_delay.unwrap_or_default());
        if longest_delay > MembershipOptions::default().interval {
            let latest = &mut self.faults.last_late_arrival;
            *latest = (departure + longest_delay).max(*latest);
        }

        if let Some(duplicate_delay) = duplicate_delay {
            sink.observe(self, Observation::Duplicated(&envelope));
            let duplicate = SimEvent::Arrive { envelope: envelope.clone(), is_damaged, number };
            self.queue.schedule(departure + duplicate_delay, duplicate);
        }

        // A trap may still delay, lose or hold the original.
        let total_delay = departure.since(self.now) + delay;
        match self.spring_trap(&envelope, total_delay, number, sink) {
            TrapFate::Arrives(delay) => {
                let arrival = SimEvent::Arrive { envelope, is_damaged, number };
                self.queue.schedule(self.now + delay, arrival);
            }
            TrapFate::Lost => self.lose_message(&envelope, number, LossCause::Dropped, sink),
            TrapFate::Held(delay) => {
                self.hold(to, delay, SimEvent::Arrive { envelope, is_damaged, number });
            }
        }
    }

    /// Returns the class of the messages with this request id.
    fn traffic(&self, request_id: RequestId) -> Traffic {
        match request_id {
            RequestId::Agent => Traffic::Control,
            RequestId::Task { operation, .. } if self.clients.preload.contains(&operation.0) => {
                Traffic::Preload
            }
            _ => Traffic::Data,
        }
    }

    /// Gives a message to its receiver. Returns false if it has to wait in a queue, or is lost
    /// because the receiver is down, has restarted since it sent the message to itself, or is
    /// already reading its disk for it.
    pub(crate) fn deliver(
        &mut self,
        envelope: Box<Envelope>,
        is_damaged: bool,
        number: u64,
        sink: &mut impl Sink,
    ) -> bool {
        let is_down = self.hosts.is_down(envelope.to);
        if envelope.travels() {
            if is_down {
                self.network.count_dropped();
            } else {
                self.network.count_delivered();
            }
        }

        // A node's message to itself never leaves its memory, so it dies with its process.
        if is_down || (!envelope.travels() && self.hosts.has_sender_ended(&envelope)) {
            self.report_loss(&envelope, number, LossCause::Dropped, sink);
            return false;
        }
        if self.repeats_waiting_get(&envelope) {
            self.report_loss(&envelope, number, LossCause::Redundant, sink);
            return false;
        }
        let Some(envelope) = self.enqueue(envelope, number, sink) else { return false };
        self.receive(envelope, is_damaged, number, sink);
        true
    }

    /// Lets a node that is up handle a message. If it is a get that misses the cache, a disk read
    /// begins.
    #[inline]
    pub(super) fn receive(
        &mut self,
        envelope: Box<Envelope>,
        is_damaged: bool,
        number: u64,
        sink: &mut impl Sink,
    ) {
        let id = envelope.to;
        let Some(process) = self.hosts.process(id) else { return };
        let is_trusted = !process.node.ignores(&envelope);
        if let Some(version) = envelope.body.version() {
            self.newest = self.newest.max(version);
        }
        if let Body::Request(_) = envelope.body
            && !matches!(self.traffic(envelope.request_id), Traffic::Preload)
            && let Some(queue) = self.hosts.queue_mut(id)
        {
            queue.work.count_request(self.now);
        }

        sink.observe(
            self,
            Observation::Receiving { envelope: &envelope, number, is_damaged, is_trusted },
        );
        self.look_up_value(&envelope);
        self.step_node(id, |node, now| node.receive(now, envelope));
        sink.observe(self, Observation::Received(id));
    }

    /// Loses a message that the network has already accepted.
    pub(crate) fn lose_message(
        &mut self,
        envelope: &Envelope,
        number: u64,
        cause: LossCause,
        sink: &mut impl Sink,
    ) {
        self.network.count_dropped();
        self.report_loss(envelope, number, cause, sink);
    }

    /// Reports a lost message, without changing the network's counts.
    pub(super) fn report_loss(
        &self,
        envelope: &Envelope,
        number: u64,
        cause: LossCause,
        sink: &mut impl Sink,
    ) {
        sink.observe(self, Observation::Lost { envelope, number, cause });
    }
}

/// Returns a message's subject and version counter, which distinguish it from others on the same
/// link in the same microsecond. Operation ids are unsuitable, because they change when a campaign
/// shrinks a failing run by removing an earlier operation.
fn identity(envelope: &Envelope) -> [u64; 2] {
    let subject = match (&envelope.body, envelope.request_id) {
        (_, RequestId::Change { id, .. }) => id,
        (Body::Request(_), _) => envelope.key().map_or(0, |key| key.token().0),
        (Body::Answer(Ok(reply)), _) => reply.token().map_or(0, |token| token.0),
        _ => 0,
    };
    [subject, envelope.body.version().map_or(0, |version| version.counter.into())]
}
