//! The queueing model. With a [`Capacity`], each node serves its requests one at a time, in arrival
//! order.
//!
//! To *charge* work is to keep the node busy for the time that the work takes, multiplied on a slow
//! node and divided by the node's weight. A request goes through these steps:
//!
//! 1. [`World::enqueue`] puts it into its receiver's queue.
//! 2. [`World::serve_next`] charges its service time and its bytes, and schedules a `Served` event.
//! 3. At that event, [`World::handle_served`] lets the node handle the request.
//! 4. [`World::departure_delay`] charges the bytes of the reply, which leaves only after that time.
//! 5. [`World::end_service`] waits until all charged work is done, and starts the next request.
//!
//! Every request is queued, including hints, pages of a ring change, and a node's requests to
//! itself. The exceptions are fences, which announce a new topology, and the *preload*, which
//! writes the keys of simulated clients before they start. Replies, coordination, gossip and votes
//! are not queued, so overload never looks like node failure. The queue drops a request in three
//! cases, which the sender sees as message loss:
//!
//! - Copy: the request is a re-send of one that is queued or in service.
//! - Overflow: the request finds the queue full, by request count or by bytes.
//! - Shed: the request reaches the head when its client's operation is too old. The request's own
//!   time in the queue would not do, because a re-send starts again from zero.
//!
//! Caveat: a reply that is still being charged is already in the network, so it survives if its
//! sender is killed.

use std::collections::{BTreeSet, VecDeque};

use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::message::Request;
use kvsim_core::types::{Duration, Epoch, NodeId, Time};

use super::World;
use super::event::SimEvent;
use super::observation::{LossCause, Sink};
use super::queue::EventId;
use super::work::WorkMeter;
use crate::api::latency::exponential;
use crate::api::{
    Capacity, MessageKind, NodeLoadReport, NodeQueueReport, QueueCounts, ServiceTime,
};

/// The requests at one host, and the work that it has done.
#[derive(Debug, Default)]
pub(crate) struct RequestQueue {
    waiting: VecDeque<QueuedRequest>,
    /// The bytes of the keys and values in `waiting`.
    waiting_bytes: usize,
    in_service: Option<Service>,
    /// The identities of the waiting requests and of the one in service, to recognize re-sends.
    identities: BTreeSet<RequestIdentity>,
    pub(super) work: WorkMeter,
    /// The time at which the bytes of the last charged reply are sent. No reply leaves earlier.
    reply_at: Time,
    /// The last time at which a request overflowed, was shed because of its wait in the queue, or
    /// ended later than [`MAX_DELAY`] after its arrival.
    overloaded_at: Option<Time>,
    /// The last time at which a request was shed that had already been too old when it arrived.
    shed_late_arrival_at: Option<Time>,
}

#[derive(Debug)]
struct QueuedRequest {
    envelope: Box<Envelope>,
    /// The number that identifies its message in observations.
    number: u64,
    identity: RequestIdentity,
    arrived: Time,
    /// The start of its client's operation. Hints and ring changes have none, and are never shed.
    operation_start: Option<Time>,
}

/// The service of one request.
#[derive(Debug)]
struct Service {
    /// The request, until the node has handled it.
    request: Option<QueuedRequest>,
    identity: RequestIdentity,
    arrived: Time,
    /// The pending `Served` event, at the end of the service time or of the reply's transfer.
    timer: EventId,
}

/// The fields that a request shares with its re-sends.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct RequestIdentity {
    sender: NodeId,
    id: RequestId,
    kind: MessageKind,
    epoch: Epoch,
}

impl RequestQueue {
    /// Returns the number of requests that wait, without the one in service.
    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns true while a request that had arrived by `time` waits or is in service.
    pub(crate) fn has_request_from(&self, time: Time) -> bool {
        // The one in service arrived first.
        self.in_service.as_ref().is_some_and(|service| service.arrived <= time)
    }

    /// Returns the time for which the host has worked until `now`.
    pub(crate) fn busy_time(&self, now: Time) -> Duration {
        self.work.busy_time(now)
    }
}

impl World {
    /// Queues a message for its receiver, which must be up. Returns `None` if the message was
    /// queued or dropped. A message that bypasses the queue is returned, for the caller to deliver.
    pub(super) fn enqueue(
        &mut self,
        envelope: Box<Envelope>,
        number: u64,
        sink: &mut impl Sink,
    ) -> Option<Box<Envelope>> {
        // Only requests wait, and not even all of them: fences and the preload are free.
        let Some(capacity) = &self.config.capacity else { return Some(envelope) };
        let Body::Request(request) = &envelope.body else { return Some(envelope) };
        if matches!(request, Request::Fence { .. }) {
            return Some(envelope);
        }
        let mut operation_start = None;
        if let RequestId::Task { operation, .. } = &envelope.request_id {
            if self.clients.preload.contains(&operation.0) {
                return Some(envelope);
            }
            // A write may reach its last replica after the client has its reply. The operation's
            // start is forgotten by then, so its age counts from now.
            operation_start = match self.clients.open.get(operation) {
                Some(client) => Some(client.started),
                None => Some(self.now),
            };
        }

        let identity = RequestIdentity {
            sender: envelope.from,
            id: without_send_time(envelope.request_id),
            kind: envelope.kind(),
            epoch: request.epoch(),
        };

        let node = envelope.to;
        let queue = self.hosts.queue_mut(node)?;
        self.queue_counts.arrived += 1;

        // Drop the request if it is a copy, or if the queue is full.
        if queue.identities.contains(&identity) {
            self.queue_counts.copies += 1;
            self.report_loss(&envelope, number, LossCause::Queue, sink);
            return None;
        }
        if queue.waiting.len() >= capacity.queue || queue.waiting_bytes >= MAX_QUEUED_BYTES {
            self.queue_counts.overflowed += 1;
            queue.overloaded_at = Some(self.now);
            self.report_loss(&envelope, number, LossCause::Queue, sink);
            return None;
        }

        queue.identities.insert(identity);
        queue.waiting_bytes += envelope.body.data_bytes();
        queue.waiting.push_back(QueuedRequest {
            envelope,
            number,
            identity,
            arrived: self.now,
            operation_start,
        });
        if queue.in_service.is_none() {
            self.serve_next(node, sink);
        }
        None
    }

    /// Begins to serve the next request in a node's queue, after shedding any that are too old.
    fn serve_next(&mut self, node: NodeId, sink: &mut impl Sink) {
        // Requests that were queued before the capacity was turned off are served at once.
        let capacity = self.config.capacity.unwrap_or(Capacity::new(u64::MAX));
        let now = self.now;
        let cost_factor = self.cost_factor(node);
        while let Some(queue) = self.hosts.queue_mut(node)
            && let Some(request) = queue.waiting.pop_front()
        {
            let QueuedRequest { identity, arrived, operation_start, number, .. } = request;
            let bytes = request.envelope.body.data_bytes();
            queue.waiting_bytes -= bytes;

            // Shed the request if its operation is too old.
            if let Some(start) = operation_start
                && let Some(max_age) = capacity.shed
                && now.since(start) > max_age
            {
                queue.identities.remove(&identity);
                // A slow network makes even an idle node shed, which is no overload.
                if arrived.since(start) > max_age {
                    queue.shed_late_arrival_at = Some(now);
                } else {
                    queue.overloaded_at = Some(now);
                }
                self.queue_counts.shed += 1;
                self.report_loss(&request.envelope, number, LossCause::Queue, sink);
                continue;
            }

            // Charge its cost. The node handles the request when that time is over.
            let mut service_us = capacity.mean_service_us();
            if capacity.service == ServiceTime::Exponential {
                if self.test_options.draws_per_message {
                    self.service_rng = self.streams.for_event("service", &[now.0, node.0.into()]);
                }
                service_us *= exponential(&mut self.service_rng);
            }
            let cost_us = service_us + capacity.transfer_us(bytes);
            queue.work.charge(now, cost_us * cost_factor);
            let timer = self.queue.schedule(queue.work.free_at(), SimEvent::Served { node });
            queue.in_service = Some(Service { request: Some(request), identity, arrived, timer });
            return;
        }
    }

    /// Lets the node handle the request in service. Returns false if it has done so at an earlier
    /// `Served` event, and this event only ends the transfer of the reply.
    pub(crate) fn handle_served(&mut self, node: NodeId, sink: &mut impl Sink) -> bool {
        let Some(queue) = self.hosts.queue_mut(node) else { return false };
        let Some(service) = &mut queue.in_service else { return false };
        let Some(request) = service.request.take() else { return false };
        self.queue_counts.served += 1;
        let is_damaged = false;
        self.receive(request.envelope, is_damaged, request.number, sink);
        true
    }

    /// Ends the service of a request and begins the next. If the bytes of its reply are still being
    /// charged, it schedules another `Served` event instead.
    pub(crate) fn end_service(&mut self, node: NodeId, sink: &mut impl Sink) {
        let Some(queue) = self.hosts.queue_mut(node) else { return };
        let Some(service) = &mut queue.in_service else { return };
        if queue.work.free_at() > self.now {
            service.timer = self.queue.schedule(queue.work.free_at(), SimEvent::Served { node });
            return;
        }

        if self.now.since(service.arrived) > MAX_DELAY {
            queue.overloaded_at = Some(self.now);
        }
        queue.identities.remove(&service.identity);
        queue.in_service = None;
        self.serve_next(node, sink);
    }

    /// Charges the sender of a reply for its bytes. Returns the time for which the message waits
    /// before it leaves.
    #[inline]
    pub(super) fn departure_delay(&mut self, envelope: &Envelope) -> Duration {
        let Some(capacity) = &self.config.capacity else { return Duration::ZERO };
        let Body::Answer(_) = &envelope.body else { return Duration::ZERO };

        let transfer_us = capacity.transfer_us(envelope.body.data_bytes());
        let cost_factor = self.cost_factor(envelope.from);
        let Some(queue) = self.hosts.queue_mut(envelope.from) else { return Duration::ZERO };
        if transfer_us > 0.0 {
            queue.work.charge(self.now, transfer_us * cost_factor);
            queue.reply_at = queue.work.free_at();
        }
        queue.reply_at.since(self.now)
    }

    /// Returns how many times longer than usual some work takes on `node`.
    fn cost_factor(&self, node: NodeId) -> f64 {
        self.faults.slowness(node) / self.hosts.weight(node)
    }

    /// Loses the requests of a node whose process has ended.
    pub(super) fn empty_queue(&mut self, node: NodeId, sink: &mut impl Sink) {
        let Some(queue) = self.hosts.queue_mut(node) else { return };
        let mut old_queue = std::mem::take(queue);
        // The work done so far stays with the host.
        queue.work = old_queue.work.after_kill(self.now);

        if let Some(service) = old_queue.in_service {
            self.queue.cancel(service.timer);
            old_queue.waiting.extend(service.request);
        }
        for QueuedRequest { envelope, number, .. } in old_queue.waiting {
            self.queue_counts.lost_by_kill += 1;
            self.report_loss(&envelope, number, LossCause::Queue, sink);
        }
    }

    /// Returns true if, at the time `since` or later, a node's queue has overflowed, or has held a
    /// request until it was shed or for longer than [`MAX_DELAY`].
    pub fn was_overloaded(&self, node: NodeId, since: Time) -> bool {
        let Some(host) = self.hosts.get(node) else { return false };
        let queue = &host.queue;
        // The request in service is the oldest.
        let is_late = queue
            .in_service
            .as_ref()
            .is_some_and(|service| self.now.since(service.arrived) > MAX_DELAY);
        is_late || queue.overloaded_at.is_some_and(|at| at >= since)
    }

    /// Returns true if, at the time `since` or later, a node has shed a request that was already
    /// too old when it arrived.
    pub fn has_shed_late_arrival(&self, node: NodeId, since: Time) -> bool {
        let Some(host) = self.hosts.get(node) else { return false };
        host.queue.shed_late_arrival_at.is_some_and(|at| at >= since)
    }

    /// Returns the load on a node during the last second, or `None` if the node is down.
    pub(crate) fn recent_load(&self, node: NodeId) -> Option<NodeLoadReport> {
        let host = self.hosts.get(node).filter(|host| host.process.is_some())?;
        let (requests, utilisation) = host.queue.work.last_second(self.now);
        let queue = self.config.capacity.map(|_| NodeQueueReport {
            utilisation,
            length: host.queue.len(),
            is_overloaded: self.was_overloaded(node, self.now - Duration::SECOND),
        });
        Some(NodeLoadReport { requests, queue })
    }

    /// Returns the fates of all requests that have reached a queue.
    pub fn queue_counts(&self) -> QueueCounts {
        let mut queued = 0;
        for host in self.hosts.values() {
            let queue = &host.queue;
            queued += queue.len() as u64;
            // A request in service counts as queued until its node has handled it.
            if queue.in_service.as_ref().is_some_and(|service| service.request.is_some()) {
                queued += 1;
            }
        }
        QueueCounts { queued, ..self.queue_counts }
    }
}

/// Returns the part of a request id that its re-sends share.
pub(super) fn without_send_time(mut id: RequestId) -> RequestId {
    if let RequestId::Task { sent, .. } | RequestId::Hint { sent, .. } = &mut id {
        *sent = Time(0);
    }
    id
}

/// A node that delays a request for longer counts as overloaded. An operation has time for a few
/// such delays.
const MAX_DELAY: Duration = Duration::from_millis(100);
/// A queue is also limited by bytes, because ten thousand large values would not fit into memory.
const MAX_QUEUED_BYTES: usize = 256 << 20;
