//! What nodes want done: messages carried through the network, commits that take as long as the disk does, timers. And
//! what observers learn of it.

use std::collections::BTreeMap;
use std::mem;

use super::branch::takes;
use super::event::SimEvent;
use super::host::{Host, HostProcess};
use super::probes::Probe;
use super::recorder::UNRECORDED;
use super::{Cluster, NodeId, Simulation};
use crate::error::Error;
use crate::node::{self, CommitResult, Durability, Node, NodeOutput, Now};
use crate::protocol::agent;
use crate::protocol::envelope::{Body, Envelope, RequestId};
use crate::protocol::hints::HintOutcome;
use crate::protocol::message::{Origin, Reply, Request};
use crate::sim::delays::Delays;
use crate::sim::latency::Latency;
use crate::sim::network::{MessageFate, Traffic, times};
use crate::sim::trace::TraceEvent;
use crate::storage::log::SyncPolicy;
use crate::types::rng::Rng;
use crate::types::{Time, Version};

/// How long commits take.
#[derive(Debug)]
pub(super) struct CommitDelays {
    always_sync: bool,
    pub(super) rng: Rng,
}

impl CommitDelays {
    pub(super) fn new(policy: SyncPolicy, rng: Rng) -> CommitDelays {
        CommitDelays { always_sync: policy == SyncPolicy::Always, rng }
    }

    fn of(&mut self, durability: Durability) -> Time {
        let syncs = self.always_sync || durability == Durability::Synced;
        if syncs { Latency::SYNC.sample(&mut self.rng) } else { Latency::WRITE.sample(&mut self.rng) }
    }
}

/// The delays that [`Cluster::set_delays`] has set.
#[derive(Debug)]
pub(super) struct RequestDelays {
    delays: Delays,
    data_centres: BTreeMap<NodeId, usize>,
    rng: Rng,
}

impl RequestDelays {
    /// Returns the delay of a message, if it is part of a read or a write.
    fn of(&mut self, envelope: &Envelope) -> Option<Time> {
        let latency = match &envelope.body {
            Body::Request(Request::Put { .. }) => &self.delays.write,
            Body::Answer(Ok(Reply::Stored { .. })) => &self.delays.ack,
            Body::Request(Request::Get { .. } | Request::Version { .. }) => &self.delays.read,
            Body::Answer(Ok(Reply::Value { .. } | Reply::Version { .. })) => &self.delays.response,
            _ => return None,
        };
        let is_remote = self.data_centres.get(&envelope.from) != self.data_centres.get(&envelope.to);
        Some(latency.sample(&mut self.rng).plus(if is_remote { self.delays.remote } else { Time(0) }))
    }
}

impl Cluster {
    /// Gives the messages of reads and writes their own delays, in place of the network's and the disks'.
    ///
    /// `data_centres` gives each node the number of its data centre. An unknown node is E133.
    pub fn set_delays(&mut self, delays: Delays, data_centres: &[(&str, usize)]) -> Result<(), Error> {
        let data_centres = data_centres.iter().map(|(label, number)| Ok((self.find(label)?, *number)));
        let data_centres = data_centres.collect::<Result<_, Error>>()?;
        self.delays = Some(Box::new(RequestDelays { delays, data_centres, rng: self.streams.stream("delays") }));
        Ok(())
    }

    /// Has a node that is up do something, and carries out what it wants then.
    pub(super) fn with_node<T>(&mut self, id: NodeId, act: impl FnOnce(&mut Node, &Now) -> T) -> Option<T> {
        let done = self.simulation.step_node(id, act)?;
        self.handle_outputs(id);
        Some(done)
    }

    /// Does what the node wants done, and sees to it that it is called when its commit ends, and when it wants to be.
    fn handle_outputs(&mut self, id: NodeId) {
        // One queue serves all nodes. What an output leads to may need another.
        let mut outputs = mem::take(&mut self.outputs);
        while let Some(host) = self.simulation.nodes.get_mut(&id) {
            let life = host.generation;
            let Some(mut process) = host.process.as_mut() else { break };
            process.node.swap_outputs(&mut outputs);
            if outputs.is_empty() {
                if let Some(durability) = process.node.begin_commit() {
                    self.schedule_commit(id, life, durability);
                    let Some(same) = self.simulation.nodes.get_mut(&id).and_then(|host| host.process.as_mut()) else {
                        break;
                    };
                    process = same;
                }
                // One that is due rings before time passes: what came in its very microsecond does not put it off.
                if process.timer.is_none_or(|timer| timer.at() > self.simulation.now) {
                    let until = process.node.wake_at().since(BOOTED_BEFORE).max(self.simulation.now.plus(Time(1)));
                    self.queue.reset(&mut process.timer, until, SimEvent::Timer { node: id, life });
                }
                break;
            }
            for output in outputs.drain(..) {
                match output {
                    NodeOutput::Send(envelope) => self.send(envelope),
                    NodeOutput::Answer(answer) => self.on_outcome(id, *answer),
                    NodeOutput::Event(event) => self.on_node_event(id, event),
                }
            }
        }
        self.outputs = outputs;
    }

    fn schedule_commit(&mut self, id: NodeId, life: u64, durability: Durability) {
        self.next_moment();
        let slowness = self.simulation.faults.disk_slowness(id);
        let delay = if self.delays.is_some() { Time(0) } else { times(self.commits.of(durability), slowness) };
        self.describe_moment(|simulation| format!("a write to the disk of {} {}", simulation.label(id), takes(delay)));
        let ends = self.simulation.now.plus(delay);
        if slowness > 1.0
            && let Some(host) = self.simulation.nodes.get_mut(&id)
        {
            host.slow_until = ends;
            self.simulation.faults.slow_until = self.simulation.faults.slow_until.max(ends);
        }
        self.queue.schedule(ends, SimEvent::Committed { node: id, life });
    }

    /// The disk has done its part: what waited for it leaves.
    pub(super) fn on_committed(&mut self, id: NodeId, life: u64) {
        if self.simulation.nodes.get_mut(&id).and_then(|host| host.of_life(life)).is_none() {
            #[cfg(kvsim_bugs)]
            if planted!(L14) {
                self.with_node(id, |node, _| node.release_replies());
            }
            return;
        }
        self.disk_work += 1;
        let committed = self.simulation.step_node(id, |node, now| node.commit(now)).flatten();
        let Some(CommitResult { durability, replies, failure }) = committed else { return };
        let what = match (&failure, durability) {
            (Some(_), _) => "failed",
            (None, Durability::Synced) => "synced",
            (None, _) => "written",
        };
        self.note(TraceEvent { node: Some(id), what, number: replies as u64, ..self.event("commit") });
        if let Some(refusal) = &failure {
            self.checkers.probe_failed_log(refusal);
        }
        self.handle_outputs(id);
    }

    pub(super) fn on_timer(&mut self, id: NodeId, life: u64) {
        let Some(process) = self.simulation.nodes.get_mut(&id).and_then(|host| host.of_life(life)) else { return };
        process.timer = None;
        let is_upkeep = process.node.maintenance_at() <= self.monotonic();
        let before = if is_upkeep { self.tombstones_of(id) } else { 0 };
        self.with_node(id, Node::on_time);
        self.record(|recorder, simulation| recorder.after_agent(simulation, id));
        if before > 0 {
            self.checkers.hit(Probe::TombstoneCollected, before.saturating_sub(self.tombstones_of(id)));
        }
    }

    /// Where an observer counts them.
    fn tombstones_of(&self, id: NodeId) -> u64 {
        let process =
            self.simulation.nodes.get(&id).and_then(|host| host.process.as_ref()).filter(|_| self.is_watched());
        process.map_or(0, |process| process.replica().store().stats().tombstones)
    }

    /// Sends a message. What a node says to itself does not go through the network.
    fn send(&mut self, mut envelope: Envelope) {
        let Envelope { from, to, request_id: about, .. } = envelope;
        match (&envelope.body, about) {
            (Body::Request(request), RequestId::Change { change, .. }) => self.count_request(change, to, request),
            (Body::Answer(Err(refusal)), _) => {
                self.refusals += 1;
                self.checkers.probe_refusal(refusal);
            }
            (Body::Answer(Ok(Reply::Page { more, .. } | Reply::Versions { more, .. })), _) => {
                self.checkers.hit(Probe::SecondPage, u64::from(*more));
            }
            _ => {}
        }
        self.checkers.on_reply(&self.simulation, &envelope);
        let number = self.record(|recorder, simulation| recorder.on_send(simulation, &envelope)).unwrap_or(UNRECORDED);
        if !envelope.travels() {
            self.queue.schedule(self.simulation.now, SimEvent::Arrive { envelope, is_damaged: false, number });
            return;
        }
        let traffic = if matches!(about, RequestId::Agent) { Traffic::Control } else { Traffic::Data };
        self.note_message(&envelope, [from, to], "send", envelope.digest());
        self.checkers.on_send(&self.simulation, &envelope);
        self.next_moment();
        // This stands unless the message gets on its way.
        self.describe_moment(|simulation| simulation.describe_message(&envelope, "is dropped"));
        let is_damaged = self.simulation.damage(&mut envelope);
        match self.simulation.network.send(from, to, traffic) {
            MessageFate::Dropped => self.note_end(&envelope, number, "drop"),
            MessageFate::Cut => self.note_end(&envelope, number, "cut"),
            MessageFate::InFlight { delay, again } => {
                if let Some(delay) = again {
                    self.note_message(&envelope, [from, to], "duplicate", 0);
                    let envelope = envelope.clone();
                    self.queue
                        .schedule(self.simulation.now.plus(delay), SimEvent::Arrive { envelope, is_damaged, number });
                }
                let delay = self.delays.as_mut().and_then(|delays| delays.of(&envelope)).unwrap_or(delay);
                let Some(delay) = self.spring_trap(&envelope, delay) else {
                    self.simulation.network.arrived(false);
                    return self.note_end(&envelope, number, "drop");
                };
                self.describe_moment(|simulation| {
                    let copy = again.map(|delay| format!(", and a duplicate {}", takes(delay))).unwrap_or_default();
                    let fate = if is_damaged { "is damaged".to_owned() } else { takes(delay) + &copy };
                    simulation.describe_message(&envelope, &fate)
                });
                self.queue.schedule(self.simulation.now.plus(delay), SimEvent::Arrive { envelope, is_damaged, number });
            }
        }
    }

    /// Whether it is a message that arrives where nothing gets through: then it is lost.
    pub(super) fn is_lost_to_cuts(&mut self, event: &SimEvent) -> bool {
        match event {
            SimEvent::Arrive { envelope, number, .. } if self.simulation.network.is_cut(envelope.from, envelope.to) => {
                self.simulation.network.arrived(false);
                self.note_end(envelope, *number, "cut");
                true
            }
            _ => false,
        }
    }

    /// A message is at its end.
    pub(super) fn arrive(&mut self, envelope: Envelope, is_damaged: bool, number: u32) {
        let id = envelope.to;
        let is_heard = !self.is_down(id);
        if envelope.travels() {
            self.simulation.network.arrived(is_heard);
        }
        let kind = match (is_heard, envelope.travels()) {
            (false, _) => "drop",
            (true, true) => "deliver",
            (true, false) => "local",
        };
        self.note_end(&envelope, number, kind);
        if !is_heard {
            return;
        }
        if let Some(version) = envelope.body.version() {
            self.simulation.newest = self.simulation.newest.max(version);
        }
        match &envelope.body {
            Body::Request(request) => {
                self.checkers.before_request(&self.simulation, id, request);
                let incoming = self.is_watched().then(|| self.checkers.before_merge(&self.simulation, &envelope));
                let asker = (envelope.from, envelope.request_id);
                let is_recovering = |cluster: &Cluster| cluster.nodes.get(&id).is_some_and(Host::is_recovering);
                let ends_restore = matches!(request, Request::Restored { .. }) && is_recovering(self);
                if matches!(request, Request::Put { origin: Origin::Client | Origin::Hint, .. }) {
                    self.checkers.last_put = self.simulation.now;
                }
                let (is_get, refusals) = (matches!(request, Request::Get { .. }), self.refusals);
                let write = self.record(|recorder, simulation| recorder.before_request(simulation, &envelope));
                self.simulation.step_node(id, |node, now| node.receive(now, envelope));
                if let Some(Some(write)) = write {
                    self.record(|recorder, simulation| recorder.after_request(simulation, id, write));
                }
                self.checkers.after_merge(&self.simulation, id, asker, incoming.unwrap_or_default());
                if ends_restore && !is_recovering(self) {
                    self.checkers.on_restored(&self.simulation, id);
                }
                self.handle_outputs(id);
                let is_read = is_get && self.refusals == refusals;
                if let Some(process) = self.simulation.process_mut(id) {
                    process.values_read += u64::from(is_read);
                }
            }
            Body::Answer(_) => self.deliver_answer(envelope),
            Body::Agent(message) => {
                let before = self.checkers.before_message(&self.simulation, id, message, is_damaged);
                if let Some(process) = self.simulation.process_mut(id) {
                    process.damaged_heard += u64::from(is_damaged);
                }
                self.simulation.step_node(id, |node, now| node.receive(now, envelope));
                self.record(|recorder, simulation| recorder.after_agent(simulation, id));
                self.checkers.after_message(&self.simulation, id, before);
                self.handle_outputs(id);
            }
        }
    }

    fn deliver_answer(&mut self, envelope: Envelope) {
        let id = envelope.to;
        self.account_for(&envelope);
        let delivered = |process: &HostProcess| process.node.hints().counts().ended(HintOutcome::Delivered);
        let hint = match envelope.request_id {
            RequestId::Hint { id: hint, .. } if self.is_watched() => self.process(id).and_then(|process| {
                let (target, key, version) = process.node.hints().kept(hint)?;
                Some(((target, key.clone(), version), delivered(process)))
            }),
            _ => None,
        };
        self.with_node(id, |node, now| node.receive(now, envelope));
        if let Some((hint, _)) = hint.filter(|(_, before)| self.process(id).map(delivered) > Some(*before)) {
            self.checkers.on_hint_delivered(&self.simulation, id, hint);
        }
    }

    /// An answer is about to be heard: what it says of the data counts.
    fn account_for(&mut self, envelope: &Envelope) {
        let (from, about) = (envelope.from, envelope.request_id);
        let process = self.simulation.nodes.get(&envelope.to).and_then(|host| host.process.as_ref());
        let Some(node) = process.map(|process| &process.node) else { return };
        if about.run().is_some_and(|run| run != node.run()) {
            self.clients.metrics.late_answers += 1;
            return;
        }
        if let Body::Answer(Ok(Reply::Value { entry: Some(entry), .. })) = &envelope.body
            && let Some(task) = node.task_of(&about)
        {
            self.checkers.check_entry(&self.simulation, from, task.key(), entry);
        }
        if !matches!(envelope.body, Body::Answer(Ok(Reply::Stored { .. }))) {
            return;
        }
        match about {
            RequestId::Task { .. } => match node.task_of(&about).map(|task| (task, task.write())) {
                Some((task, Some((key, version)))) if task.is_answered() => {
                    self.checkers.acks.on_confirmed(key, version, from)
                }
                Some((task, None)) if !task.has_confirmed(from) => self.clients.wrote_back(),
                _ => {}
            },
            RequestId::Hint { id, .. } => match node.hints().kept(id) {
                Some((target, key, version)) if target == from => self.checkers.acks.on_confirmed(key, version, from),
                _ => {}
            },
            RequestId::Change { .. } | RequestId::Agent => {}
        }
    }

    /// A node tells what it has done.
    fn on_node_event(&mut self, id: NodeId, event: node::NodeEvent) {
        match event {
            node::NodeEvent::Agent(event) => self.on_agent_event(id, event),
            node::NodeEvent::Versioned { operation, key, entry, replicas } => {
                self.on_versioned(id, operation, &key, &entry, replicas);
            }
            node::NodeEvent::Adopted => {
                if let Some(process) = self.simulation.process_mut(id) {
                    process.look_at_ring();
                }
            }
            node::NodeEvent::Replanned(epoch) => {
                self.note(TraceEvent { node: Some(id), number: epoch.0, ..self.event("replan") });
            }
            node::NodeEvent::Hint { target, key, operation, end } => self.note(TraceEvent {
                node: Some(id),
                what: end.map_or("kept", |end| end.name()),
                peer: Some(target),
                key: Some(key),
                number: operation.map_or(0, |operation| operation.0),
                ..self.event("hint")
            }),
            node::NodeEvent::Maintained(is_done) => {
                let what = if is_done { "" } else { "failed" };
                self.note(TraceEvent { node: Some(id), what, ..self.event("upkeep") });
                self.disk_work += 1;
            }
        }
    }

    /// Notes that a message has arrived or is lost.
    fn note_end(&mut self, envelope: &Envelope, number: u32, kind: &'static str) {
        self.record(|recorder, simulation| recorder.on_arrive(simulation, envelope, number, kind));
        self.note_message(envelope, [envelope.to, envelope.from], kind, 0);
    }

    fn note_message(&mut self, envelope: &Envelope, [node, peer]: [NodeId; 2], kind: &'static str, digest: u64) {
        if self.trace.is_hash_only() || envelope.is_chatter() {
            let numbers = [self.simulation.now.0, node.0.into(), peer.0.into(), envelope.number(), digest];
            self.trace.hash_fields(numbers, [kind, envelope.name()], envelope.key());
        } else {
            self.trace.record(TraceEvent { digest, ..self.message_event(node, peer, kind, envelope) });
        }
    }
}

impl Simulation {
    /// What time it is for a node.
    pub(super) fn time_at(&self, node: NodeId) -> Now {
        let newest = if self.is_served { self.newest } else { Version::ZERO };
        Now { monotonic: self.monotonic(), wall: self.now_at(node), shared: self.clients_now_at(node), newest }
    }

    fn step_node<T>(&mut self, id: NodeId, act: impl FnOnce(&mut Node, &Now) -> T) -> Option<T> {
        let now = self.time_at(id);
        self.process_mut(id).map(|process| act(&mut process.node, &now))
    }

    /// The clock that nobody sets: for what nodes measure, and for nothing else.
    pub(super) fn monotonic(&self) -> Time {
        self.now.plus(BOOTED_BEFORE)
    }

    pub(super) fn process(&self, id: NodeId) -> Option<&HostProcess> {
        self.nodes.get(&id)?.process.as_ref()
    }

    pub(super) fn process_mut(&mut self, id: NodeId) -> Option<&mut HostProcess> {
        self.nodes.get_mut(&id)?.process.as_mut()
    }

    /// Gossip may be damaged on the way. Whether it was.
    fn damage(&mut self, envelope: &mut Envelope) -> bool {
        if let Body::Agent(agent::AgentMessage::Gossip { bytes, .. }) = &mut envelope.body
            && let Some(damaged) = self.network.damage(bytes)
        {
            *bytes = damaged.into();
            return true;
        }
        false
    }

    /// The trace's account of a message, seen at `node`.
    pub(super) fn message_event(
        &self,
        node: NodeId,
        peer: NodeId,
        kind: &'static str,
        envelope: &Envelope,
    ) -> TraceEvent {
        TraceEvent {
            node: Some(node),
            what: envelope.name(),
            peer: Some(peer),
            key: envelope.key().cloned(),
            number: envelope.number(),
            version: envelope.body.version(),
            ..self.event(kind)
        }
    }
}

/// Monotonic clocks are ahead of all others by so much: a node that takes one for the other does not pass unseen.
const BOOTED_BEFORE: Time = Time(1_000 * Time::SECOND.0);
