//! Carries out the outputs of nodes: sends messages through the network, and schedules commits and timers.
//!
//! The checkers and the recorder see each message here, before and after its receiver handles it.

use std::collections::BTreeMap;

use super::BOOTED_BEFORE;
use super::delays::Delays;
use super::event::SimEvent;
use super::host::{HostProcess, is_in_own_topology};
use super::network::{MessageFate, Traffic, times};
use crate::api::Error;
use crate::api::latency::Latency;
use crate::cluster::Cluster;
use crate::cluster::check::probes::Probe;
use crate::cluster::record::recorder::UNRECORDED;
use crate::cluster::record::trace::TraceEvent;
use crate::node::{CommitResult, Durability, Node, NodeEvent, NodeOutput, Now};
use crate::protocol::agent::AgentMessage;
use crate::protocol::envelope::{Body, Envelope, RequestId};
use crate::protocol::hints::HintOutcome;
use crate::protocol::message::{Origin, Reply, Request};
use crate::storage::log::SyncPolicy;
use crate::types::rng::Rng;
use crate::types::{NodeId, Time};

/// The delays that [`Cluster::set_delays`] has set.
#[derive(Debug)]
pub(crate) struct RequestDelays {
    delays: Delays,
    data_centres: BTreeMap<NodeId, usize>,
    rng: Rng,
}

impl RequestDelays {
    /// Draws the delay of a message, if it is part of a read or a write.
    fn of(&mut self, envelope: &Envelope) -> Option<Time> {
        let latency = match &envelope.body {
            Body::Request(Request::Put { .. }) => &self.delays.write,
            Body::Answer(Ok(Reply::Stored { .. })) => &self.delays.ack,
            Body::Request(Request::Get { .. } | Request::Version { .. }) => &self.delays.read,
            Body::Answer(Ok(Reply::Value { .. } | Reply::Version { .. })) => &self.delays.response,
            _ => return None,
        };

        let is_remote = self.data_centres.get(&envelope.from) != self.data_centres.get(&envelope.to);
        let extra = if is_remote { self.delays.remote } else { Time(0) };
        Some(latency.sample(&mut self.rng).plus(extra))
    }
}

impl Cluster {
    /// Gives the messages of reads and writes their own delays, which replace those of the network and the disks.
    ///
    /// `data_centres` assigns each node to a data centre. Returns E133 for an unknown node.
    pub(crate) fn set_delays(&mut self, delays: Delays, data_centres: &[(&str, usize)]) -> Result<(), Error> {
        let data_centres = data_centres.iter().map(|(label, number)| Ok((self.world.find(label)?, *number)));
        let data_centres = data_centres.collect::<Result<_, Error>>()?;
        self.world.delays =
            Some(Box::new(RequestDelays { delays, data_centres, rng: self.world.streams.stream("delays") }));
        Ok(())
    }

    /// Calls `act` on a node and carries out its outputs. Returns `None` if the node is down.
    pub(crate) fn with_node<T>(&mut self, id: NodeId, act: impl FnOnce(&mut Node, &Now) -> T) -> Option<T> {
        let result = self.step_node(id, act)?;
        self.handle_outputs(id);
        Some(result)
    }

    /// Calls `act` on a node and leaves its outputs queued, so that observers can look first.
    fn step_node<T>(&mut self, id: NodeId, act: impl FnOnce(&mut Node, &Now) -> T) -> Option<T> {
        let now = self.world.time_at(id);
        self.world.process_mut(id).map(|process| act(&mut process.node, &now))
    }

    /// Carries out all outputs of a node, then schedules its next commit and its next timer.
    pub(crate) fn handle_outputs(&mut self, id: NodeId) {
        // All nodes share one buffer. A nested call finds it taken, and uses a new one.
        let mut outputs = std::mem::take(&mut self.outputs);
        let now = self.world.now;

        // Handling an output may call the node again, or remove it. So each round looks the node up anew.
        while let Some(host) = self.world.nodes.get_mut(&id) {
            let generation = host.generation;
            let Some(mut process) = host.process.as_mut() else { break };
            process.node.swap_outputs(&mut outputs);

            if outputs.is_empty() {
                if let Some(durability) = process.node.begin_commit() {
                    self.schedule_commit(id, generation, durability);
                    let Some(same) = self.world.nodes.get_mut(&id).and_then(|host| host.process.as_mut()) else {
                        break;
                    };
                    process = same;
                }

                // A timer that is due now stays: an input in the same microsecond must not postpone it.
                if process.timer.is_none_or(|timer| timer.at() > now) {
                    // The node counts in monotonic time. A timer in the same microsecond could keep time from moving.
                    let at = process.node.wake_at().since(BOOTED_BEFORE).max(now.plus(Time(1)));
                    self.world.queue.reset(&mut process.timer, at, SimEvent::Timer { node: id, generation });
                }
                break;
            }

            for output in outputs.drain(..) {
                match output {
                    NodeOutput::Send(envelope) => self.send(envelope),
                    NodeOutput::Answer(answer) => self.on_outcome(id, &answer),
                    NodeOutput::Event(event) => self.on_node_event(id, event),
                }
            }
        }
        self.outputs = outputs;
    }

    fn schedule_commit(&mut self, id: NodeId, generation: u64, durability: Durability) {
        let slowness = self.world.faults.disk_slowness(id);
        let syncs = self.world.config.sync == SyncPolicy::Always || durability == Durability::Synced;
        let latency = if syncs { &Latency::SYNC } else { &Latency::WRITE };
        // The delays of `set_delays` replace those of the disks.
        let delay = if self.world.delays.is_some() {
            Time(0)
        } else {
            times(latency.sample(&mut self.world.disk_rng), slowness)
        };
        let ends = self.world.now.plus(delay);

        if slowness > 1.0
            && let Some(host) = self.world.nodes.get_mut(&id)
        {
            host.slow_until = ends;
            self.world.faults.slow_until = self.world.faults.slow_until.max(ends);
        }

        if syncs {
            // Of two events at one time, the one that was scheduled first is played first.
            self.spring_sync_trap(id, ends);
        }
        self.world.queue.schedule(ends, SimEvent::Committed { node: id, generation });
    }

    /// Returns the process of a node, unless it has been killed or replaced since `generation`.
    fn same_process(&mut self, id: NodeId, generation: u64) -> Option<&mut HostProcess> {
        self.world.nodes.get_mut(&id).filter(|host| host.generation == generation)?.process.as_mut()
    }

    /// Completes a commit, which releases the replies that waited for it.
    pub(crate) fn on_committed(&mut self, id: NodeId, generation: u64) {
        if self.same_process(id, generation).is_none() {
            return;
        }
        self.world.disk_work += 1;

        let Some(CommitResult { durability, replies, failure }) = self.step_node(id, Node::commit).flatten() else {
            return;
        };

        let success = if durability == Durability::Synced { "synced" } else { "written" };
        let what = if failure.is_some() { "failed" } else { success };
        self.note(TraceEvent { what, number: replies as u64, ..self.world.event_at(id, "commit") });
        if let Some(refusal) = &failure {
            self.checkers.probe_failed_log(refusal);
        }

        self.handle_outputs(id);
    }

    pub(crate) fn on_timer(&mut self, id: NodeId, generation: u64) {
        let Some(process) = self.same_process(id, generation) else { return };
        process.timer = None;

        // The probe looks for tombstones that maintenance purges, so they are counted only if maintenance is due.
        let may_collect = process.node.maintenance_at() <= self.world.monotonic() && self.is_watched();
        let tombstones = |cluster: &Cluster| cluster.world.store(id).map_or(0, |store| store.stats().tombstones);
        let before = if may_collect { tombstones(self) } else { 0 };

        self.with_node(id, Node::on_time);
        self.record(|recorder, world| recorder.after_agent(world, id));
        if before > 0 {
            self.checkers.hit(Probe::TombstoneCollected, before.saturating_sub(tombstones(self)));
        }
    }

    /// Sends a message. A node's message to itself bypasses the network.
    fn send(&mut self, mut envelope: Envelope) {
        let Envelope { from, to, request_id, .. } = envelope;
        self.observe_outgoing(&envelope);
        let number = self.record(|recorder, world| recorder.on_send(world, &envelope)).unwrap_or(UNRECORDED);
        if !envelope.travels() {
            self.world.queue.schedule(self.world.now, SimEvent::Arrive { envelope, is_damaged: false, number });
            return;
        }

        self.note_message(&envelope, [from, to], "send", envelope.digest());
        self.checkers.on_send(&self.world, &envelope);

        let mut is_damaged = false;
        if let Body::Agent(AgentMessage::Gossip { bytes, .. }) = &mut envelope.body
            && let Some(damaged) = self.world.network.damage(bytes)
        {
            *bytes = damaged.into();
            is_damaged = true;
        }

        let traffic = if matches!(request_id, RequestId::Agent) { Traffic::Control } else { Traffic::Data };
        let (delay, again) = match self.world.network.send(from, to, traffic) {
            MessageFate::Dropped => return self.note_end(&envelope, number, "drop"),
            MessageFate::Cut => return self.note_end(&envelope, number, "cut"),
            MessageFate::InFlight { delay, again } => (delay, again),
        };

        if envelope.body.data_bytes() > self.world.config.limits.frame_bytes {
            self.checkers.on_too_long(&self.world, &envelope);
            // The network has counted the duplicate too.
            if again.is_some() {
                self.world.network.arrived(false);
            }
            return self.lose_message(&envelope, number, "drop");
        }

        if let Some(delay) = again {
            self.note_message(&envelope, [from, to], "duplicate", 0);
            let duplicate = SimEvent::Arrive { envelope: envelope.clone(), is_damaged, number };
            self.world.queue.schedule(self.world.now.plus(delay), duplicate);
        }

        let delay = self.world.delays.as_mut().and_then(|delays| delays.of(&envelope)).unwrap_or(delay);
        let Some(delay) = self.spring_trap(&envelope, delay, number) else {
            return self.lose_message(&envelope, number, "drop");
        };
        self.world.queue.schedule(self.world.now.plus(delay), SimEvent::Arrive { envelope, is_damaged, number });
    }

    /// Shows a message to the move tracker and the checkers before it is sent, also if it is for the sender itself.
    fn observe_outgoing(&mut self, envelope: &Envelope) {
        match (&envelope.body, envelope.request_id) {
            (Body::Request(request), RequestId::Change { change, .. }) => {
                if let Some(tracker) = self.changes.tracker_mut(change) {
                    tracker.on_request(envelope.to, request, self.world.now);
                }
            }
            (Body::Answer(Err(refusal)), _) => {
                self.refusals += 1;
                self.checkers.probe_refusal(refusal);
            }
            (Body::Answer(Ok(Reply::Page { more, .. } | Reply::Versions { more, .. })), _) => {
                self.checkers.hit(Probe::SecondPage, u64::from(*more));
            }
            _ => {}
        }
        self.checkers.on_reply(&self.world, envelope);
    }

    /// Delivers a message, or drops it if its receiver is down.
    pub(crate) fn arrive(&mut self, envelope: Envelope, is_damaged: bool, number: u32) {
        let id = envelope.to;
        let is_up = !self.world.is_down(id);
        if envelope.travels() {
            self.world.network.arrived(is_up);
        }
        if !is_up {
            return self.note_end(&envelope, number, "drop");
        }

        self.note_end(&envelope, number, if envelope.travels() { "deliver" } else { "local" });
        if let Some(version) = envelope.body.version() {
            self.world.newest = self.world.newest.max(version);
        }

        if self.world.process(id).is_some_and(|process| process.node.distrusts(&envelope)) {
            // The node ignores the content, so there is no effect to check.
            self.with_node(id, |node, now| node.receive(now, envelope));
            return;
        }

        match &envelope.body {
            Body::RolledBack { .. } => {
                self.with_node(id, |node, now| node.receive(now, envelope));
            }
            Body::Request(_) => self.deliver_request(envelope),
            Body::Answer(_) => self.deliver_answer(envelope),
            Body::Agent(_) => self.deliver_agent_message(envelope, is_damaged),
        }
    }

    /// Gives a request to its replica. The checkers and the recorder look at the replica before and after.
    fn deliver_request(&mut self, envelope: Envelope) {
        let Body::Request(request) = &envelope.body else { return };
        let id = envelope.to;

        // The node consumes the message, so everything that is needed afterwards is taken from it first.
        self.checkers.before_request(&self.world, id, request);
        let incoming = self.is_watched().then(|| self.checkers.before_merge(&self.world, &envelope));
        let sender = (envelope.from, envelope.request_id);
        let may_end_recovery = matches!(request, Request::Restored { .. }) && self.world.is_recovering(id);
        if matches!(request, Request::Put { origin: Origin::Client | Origin::Hint, .. }) {
            self.checkers.last_put = self.world.now;
        }
        let is_get = matches!(request, Request::Get { .. });
        let refusals = self.refusals;
        let write = self.record(|recorder, world| recorder.before_request(world, &envelope));

        self.step_node(id, |node, now| node.receive(now, envelope));

        if let Some(Some(write)) = write {
            self.record(|recorder, world| recorder.after_request(world, id, write));
        }
        self.checkers.after_merge(&self.world, id, sender, incoming.unwrap_or_default());
        if may_end_recovery && !self.world.is_recovering(id) {
            self.checkers.on_restored(&self.world, id);
        }

        self.handle_outputs(id);
        // A refused get has read no value. A refusal is counted when it is sent, so this must follow the outputs.
        if let Some(process) = self.world.process_mut(id) {
            process.values_read += u64::from(is_get && self.refusals == refusals);
        }
    }

    /// Gives a message to the agent of its receiver. The checkers look at the agent before and after.
    fn deliver_agent_message(&mut self, envelope: Envelope, is_damaged: bool) {
        let Body::Agent(message) = &envelope.body else { return };
        let id = envelope.to;

        let before = self.checkers.before_message(&self.world, id, message, is_damaged);
        if let Some(process) = self.world.process_mut(id) {
            process.damaged_heard += u64::from(is_damaged);
        }

        self.step_node(id, |node, now| node.receive(now, envelope));

        self.record(|recorder, world| recorder.after_agent(world, id));
        self.checkers.after_message(&self.world, id, before);
        self.handle_outputs(id);
    }

    fn deliver_answer(&mut self, envelope: Envelope) {
        let id = envelope.to;
        self.observe_answer(&envelope);

        // The node forgets a hint once it is delivered, so the hint is copied before the node sees the answer.
        let delivered = |process: &HostProcess| process.node.hints().counts().ended(HintOutcome::Delivered);
        let hint = match envelope.request_id {
            RequestId::Hint { id: hint, .. } if self.is_watched() => self.world.process(id).and_then(|process| {
                let (target, key, version) = process.node.hints().kept(hint)?;
                Some(((target, key.clone(), version), delivered(process)))
            }),
            _ => None,
        };

        self.with_node(id, |node, now| node.receive(now, envelope));

        if let Some((hint, delivered_before)) = hint
            && self.world.process(id).map(delivered) > Some(delivered_before)
        {
            self.checkers.on_hint_delivered(&self.world, id, hint);
        }
    }

    /// Shows a replica's answer to the checkers and the metrics, just before its receiver handles it.
    fn observe_answer(&mut self, &Envelope { from, to, request_id, ref body, .. }: &Envelope) {
        let Some(HostProcess { node, .. }) = self.world.process(to) else { return };
        if request_id.run().is_some_and(|run| run != node.run()) {
            // The answer is meant for an earlier process of this node.
            self.metrics.late_answers += 1;
            return;
        }

        match (body, request_id) {
            (Body::Answer(Ok(Reply::Value { entry: Some(entry), .. })), _) => {
                let Some(task) = node.task_of(&request_id) else { return };
                self.checkers.check_entry(&self.world, from, task.key(), entry);
            }
            (Body::Answer(Ok(Reply::Stored { .. })), RequestId::Task { .. }) => {
                let Some(task) = node.task_of(&request_id) else { return };
                match task.write() {
                    // The write was recorded when its client got the answer, so a later confirmation is added here.
                    Some((key, version)) if task.is_answered() && self.world.keeps_confirmed(from, key) => {
                        self.checkers.acks.on_confirmed(key, version, from);
                    }
                    // A read sends a put only to repair a replica. A duplicate of the answer must not count again.
                    None if !task.has_confirmed(from) => self.metrics.read_repairs += 1,
                    _ => {}
                }
            }
            (Body::Answer(Ok(Reply::Stored { .. })), RequestId::Hint { id, .. }) => {
                let Some((target, key, version)) = node.hints().kept(id) else { return };
                if target == from && self.world.keeps_confirmed(from, key) {
                    self.checkers.acks.on_confirmed(key, version, from);
                }
            }
            _ => {}
        }
    }

    fn on_node_event(&mut self, id: NodeId, event: NodeEvent) {
        match event {
            NodeEvent::Agent(event) => self.on_agent_event(id, event),
            NodeEvent::Versioned { operation, key, entry, replicas } => {
                self.on_version(id, operation, &key, &entry, replicas);
            }
            NodeEvent::Adopted => {
                let Some(process) = self.world.process_mut(id) else { return };
                process.is_serving = is_in_own_topology(&process.node);
            }
            NodeEvent::Replanned(epoch) => {
                self.note(TraceEvent { number: epoch.0, ..self.world.event_at(id, "replan") })
            }
            NodeEvent::Hint { target, key, operation, end } => {
                let what = end.map_or("kept", HintOutcome::name);
                let number = operation.map_or(0, |id| id.0);
                self.note(TraceEvent {
                    what,
                    peer: Some(target),
                    key: Some(key),
                    number,
                    ..self.world.event_at(id, "hint")
                });
            }
            NodeEvent::RolledBack { witness } => {
                self.note(TraceEvent {
                    what: "log rolled back",
                    peer: Some(witness),
                    ..self.world.event_at(id, "fault")
                });
                self.checkers.on_rollback_noticed(&self.world, id);
            }
            NodeEvent::Maintained(is_done) => {
                self.note(TraceEvent {
                    what: if is_done { "" } else { "failed" },
                    ..self.world.event_at(id, "upkeep")
                });
                self.world.disk_work += 1;
            }
        }
    }

    /// Loses a message that the network has already accepted.
    pub(crate) fn lose_message(&mut self, envelope: &Envelope, number: u32, kind: &'static str) {
        self.world.network.arrived(false);
        self.note_end(envelope, number, kind);
    }

    /// Records that a message has arrived or is lost.
    fn note_end(&mut self, envelope: &Envelope, number: u32, kind: &'static str) {
        self.record(|recorder, world| recorder.on_arrive(world, envelope, number, kind));
        self.note_message(envelope, [envelope.to, envelope.from], kind, 0);
    }

    /// Adds a message to the trace. Chatter counts only in the hash: three idle nodes send a hundred a second.
    fn note_message(&mut self, envelope: &Envelope, [node, peer]: [NodeId; 2], kind: &'static str, digest: u64) {
        if self.trace.is_hash_only() || envelope.is_chatter() {
            let numbers = [self.world.now.0, node.0.into(), peer.0.into(), envelope.number(), digest];
            self.trace.hash_fields(numbers, [kind, envelope.name()], envelope.key());
        } else {
            self.trace.record(TraceEvent { digest, ..envelope.describe(self.world.event_at(node, kind), peer) });
        }
    }
}
