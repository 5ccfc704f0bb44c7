//! Reads the observations of the world, and gives each to the checks that need it.

use std::collections::BTreeMap;

use super::Checkers;
use super::ack_history::WriteStart;
use super::convergence::stale_replica;
use super::probes::Probe;
use super::watcher::values::IncomingVersion;
use super::watcher::{StateBefore, involves_agent};
use crate::api::Error;
use crate::cluster::OPERATOR;
use crate::cluster::world::World;
use crate::cluster::world::clients::PendingClient;
use crate::cluster::world::event::SimEvent;
use crate::cluster::world::host::HostProcess;
use crate::cluster::world::observation::{Crash, LossCause, Observation, Sink};
use crate::node::{ClientOp, CommitResult, NodeEvent};
use crate::protocol::agent::AgentEvent;
use crate::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use crate::protocol::hints::HintOutcome;
use crate::protocol::hlc::is_from_future;
use crate::protocol::membership::MembershipEvent;
use crate::protocol::message::{Origin, Reply, Request};
use crate::protocol::ring_change::ChangeOutcome;
use crate::ring::topology::Stage;
use crate::types::{Key, NodeId, Version};

/// The checkers' notes about a running node. They end with its process.
#[derive(Debug, Default)]
pub(in crate::cluster) struct ProcessNotes {
    /// The state of the ack history at the start of each write that the node coordinates.
    pub write_starts: BTreeMap<OperationId, Box<WriteStart>>,
    /// The reads of values that it has served. STAT-1 compares this with the store's own count.
    pub values_read: u64,
    /// The damaged messages that it has received. MEM-5 compares this with the agent's own count.
    pub damaged_heard: u64,
}

/// The state from before the event that is being played, for comparison with the state after it.
#[derive(Debug, Default)]
pub(in crate::cluster) struct EventNotes {
    /// The node that handles the event, if the watcher is on.
    node: Option<NodeId>,
    involves_agent: bool,
    /// The node's tombstones, if its maintenance is due.
    tombstones: u64,
    /// The node that has received a get, unless it has refused it.
    reader: Option<NodeId>,
    message: Option<MessageNotes>,
}

/// The facts about a message that are needed after its receiver has consumed it.
#[derive(Debug)]
enum MessageNotes {
    Request {
        sender: (NodeId, RequestId),
        versions: Vec<IncomingVersion>,
        may_end_recovery: bool,
    },
    Agent(StateBefore),
    /// The answer to a hint, and the number of hints that its keeper had delivered before.
    HintAnswer {
        hint: (NodeId, Key, Version),
        delivered: u64,
    },
}

impl Sink for Checkers {
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn observe(&mut self, world: &World, observation: Observation) {
        match observation {
            Observation::Playing(event) => self.on_playing(world, event),
            Observation::Played => self.on_played(world),

            Observation::Sent { envelope, .. } => self.on_outgoing(world, envelope),
            Observation::Duplicated(Envelope { body: Body::Request(Request::Put { entry, .. }), .. })
                if !world.is_served =>
            {
                self.values.duplicated.insert(entry.version);
            }
            Observation::Lost { envelope, cause: LossCause::TooLong, .. } => self.on_too_long(world, envelope),
            Observation::Receiving { envelope, is_damaged, is_trusted: true, .. } => {
                self.on_receiving(world, envelope, is_damaged)
            }
            Observation::Received(node) => self.on_received(world, node),
            Observation::Committed { result: CommitResult { failure: Some(refusal), .. }, .. } => {
                self.probe_failed_log(refusal)
            }
            Observation::Reported { node, event } => self.on_node_event(world, node, event),

            Observation::Requested { id, client: client @ PendingClient { coordinator, request, .. } } => {
                self.begin_exchange(world, id, client);
                self.probe_coordinator(world, *coordinator, &request.key);
                self.on_request(world, id, &request.key, request.level);
                // It names its entry only after a round trip, in which later writes may have ended.
                if let ClientOp::Change { .. } = request.op {
                    let replicas = world.topology.replicas(request.key.token()).as_slice().iter().copied().collect();
                    self.on_write_start(world, *coordinator, id, &request.key, replicas);
                }
            }
            Observation::Decided { node, answer } => self.on_decided(world, node, answer),
            Observation::Answered { id, client, .. } => {
                self.end_exchange(id);
                self.on_answered(world, id, client.coordinator, world.now.since(client.started));
            }

            Observation::HostAdded(node) => {
                self.on_created(node);
                self.on_faults_changed(world);
            }
            Observation::HostRemoving(node) => self.before_removal(world, node),
            Observation::ProcessStarted { node, newest } => self.on_process_started(world, node, newest),
            Observation::ProcessEnding(node) => self.before_process_end(world, node),
            Observation::ProcessEnded { node, .. } => {
                self.processes.remove(&node);
                self.forget_process(node);
                self.on_faults_changed(world);
            }
            Observation::Restarted { node, log, is_unaware } => {
                self.on_restart(world, node, false);
                self.hit(Probe::TornTail, u64::from(log.torn.is_some()));
                self.account_for_losses(world, node, is_unaware);
            }
            Observation::RestartFailed { node, error } => {
                self.on_restart(world, node, matches!(error, Error::Storage(error) if error.is_damage()));
            }

            Observation::Crashing { node, crash } => self.before_crash(world, node, crash),
            Observation::Crashed { node, crash: Crash::PowerLoss | Crash::Rollback } => self.on_power_loss(node),
            Observation::Damaging(node) => self.before_damage(world, node),
            Observation::Damaged { node, .. } => self.on_damage(node),
            Observation::Partitioned(_) | Observation::FaultChanged { .. } => self.on_faults_changed(world),
            Observation::ClockSetBack(node) => self.values.on_clock_set_back(node),
            Observation::TrapSprung { trap, .. } => {
                self.on_faults_changed(world);
                self.probe_trap(trap);
            }
            Observation::TrapKilled => self.hit(Probe::CrashAtMessage, 1),

            Observation::Founded | Observation::VotersAppointed => self.on_committed(world, OPERATOR, &world.topology),
            Observation::TopologyChanged { before, .. } => {
                self.probe_copying(world);
                self.on_topology_changed(world, before);
            }
            Observation::ChangeEnded { leader, kind, outcome, started } => {
                self.check_silence(world, leader, outcome, started);
                if let (true, ChangeOutcome::Complete(moved)) = (kind.is_repair(), outcome) {
                    // Replicas must be equal only after a repair that has left out no node.
                    self.equal_since = moved.left_out.is_empty().then_some((started, world.topology.epoch()));
                }
            }
            _ => {}
        }
    }
}

impl Checkers {
    fn on_playing(&mut self, world: &World, event: &SimEvent) {
        let Some(watcher) = &mut self.watcher else { return };
        watcher.is_timer = matches!(event, SimEvent::Timer { .. });
        if let SimEvent::Timer { node, .. } = *event {
            self.violations.report(world, watcher.check_timer(world, node));
        }
        self.event.node = event.node();
        self.event.involves_agent = involves_agent(world, event);

        // The probe looks for tombstones that maintenance purges, so they are counted only if maintenance is due.
        if let SimEvent::Timer { node, .. } = *event
            && world.process(node).is_some_and(|process| process.node.maintenance_at() <= world.monotonic())
        {
            self.event.tombstones = tombstones(world, node);
        }
    }

    fn on_played(&mut self, world: &World) {
        if let Some(reader) = self.event.reader.take()
            && let Some(notes) = self.processes.get_mut(&reader)
        {
            notes.values_read += 1;
        }

        let Some(node) = self.event.node.take() else { return };
        let before = std::mem::take(&mut self.event.tombstones);
        if before > 0 {
            self.hit(Probe::TombstoneCollected, before.saturating_sub(tombstones(world, node)));
        }
        self.after_event(world, node, self.event.involves_agent);
    }

    fn on_outgoing(&mut self, world: &World, envelope: &Envelope) {
        match &envelope.body {
            Body::Answer(Err(refusal)) => {
                // A refused get has read no value.
                self.event.reader = None;
                self.probe_refusal(refusal);
            }
            Body::Answer(Ok(Reply::Page { more, .. } | Reply::Versions { more, .. })) => {
                self.hit(Probe::SecondPage, u64::from(*more));
            }
            _ => {}
        }

        self.on_reply(world, envelope);
        self.on_send(world, envelope);
    }

    fn on_receiving(&mut self, world: &World, envelope: &Envelope, is_damaged: bool) {
        self.on_trusted(world, envelope);
        let node = envelope.to;
        match &envelope.body {
            Body::Request(request) => {
                match request {
                    Request::Put { key, origin, .. } if *origin != Origin::ReadRepair => self.on_put(world, key),
                    Request::Prepare { key, .. } => self.on_put(world, &key.ballot()),
                    Request::Get { .. } => self.event.reader = Some(node),
                    _ => {}
                }

                if self.watcher.is_some() {
                    self.before_serving(world, envelope, request);
                    self.before_request(world, node, request);
                    self.event.message = Some(MessageNotes::Request {
                        sender: (envelope.from, envelope.request_id),
                        versions: self.before_merge(world, envelope),
                        may_end_recovery: matches!(request, Request::Restored { .. }) && world.is_recovering(node),
                    });
                }
            }
            Body::Answer(answer) => {
                self.note_answer(world, envelope, answer);
                self.on_replica_answer(world, envelope);

                // The node forgets a hint once it is delivered, so the hint is copied before the node sees the answer.
                if let RequestId::Hint { id, .. } = envelope.request_id
                    && self.watcher.is_some()
                    && let Some(process) = world.process(node)
                    && let Some((target, key, version)) = process.node.hints().kept(id)
                {
                    let hint = (target, key.clone(), version);
                    self.event.message = Some(MessageNotes::HintAnswer { hint, delivered: hints_delivered(process) });
                }
            }
            Body::Agent(message) => {
                self.event.message = self.before_message(world, node, message, is_damaged).map(MessageNotes::Agent);
                if is_damaged && let Some(notes) = self.processes.get_mut(&node) {
                    notes.damaged_heard += 1;
                }
            }
            Body::RolledBack { .. } => {}
        }
    }

    /// Notes that a replica gets an entry which no other may have yet.
    fn on_put(&mut self, world: &World, key: &Key) {
        match &mut self.watcher {
            Some(watcher) => _ = watcher.last_puts.insert(key.clone(), world.now),
            None => self.last_put = world.now,
        }
    }

    fn on_received(&mut self, world: &World, node: NodeId) {
        let Some(message) = self.event.message.take() else { return };
        match message {
            MessageNotes::Request { sender, versions, may_end_recovery } => {
                self.after_merge(world, node, sender, versions);
                if may_end_recovery && !world.is_recovering(node) {
                    self.on_restored(world, node);
                }
            }
            MessageNotes::Agent(before) => self.after_message(world, node, before),
            MessageNotes::HintAnswer { hint, delivered } => {
                if world.process(node).is_some_and(|process| hints_delivered(process) > delivered) {
                    self.on_hint_delivered(world, node, hint);
                }
            }
        }
    }

    fn on_node_event(&mut self, world: &World, node: NodeId, event: &NodeEvent) {
        self.check_event(world, node, event);
        match event {
            NodeEvent::Agent(AgentEvent::Membership(MembershipEvent::Refuted { .. })) => {
                self.hit(Probe::SuspicionRefuted, 1)
            }
            NodeEvent::Agent(AgentEvent::Elected { term }) => self.on_elected(world, node, *term),
            NodeEvent::Agent(AgentEvent::Committed(topology)) => self.on_committed(world, node, topology),
            NodeEvent::Versioned { operation, key, entry, replicas } => {
                self.on_version(world, node, *operation, key, entry, *replicas)
            }
            NodeEvent::Blocked(operation) => self.on_blocked(*operation),
            NodeEvent::Applied(answer) => self.on_applied(world, answer),
            NodeEvent::RolledBack { .. } => self.on_rollback_noticed(world, node),
            _ => {}
        }
    }

    /// Counts the situation in which the ring change of the newest topology begins to copy.
    fn probe_copying(&mut self, world: &World) {
        let record = world.topology.record();
        let (Some(_), Some((Stage::Copying, next))) = (&self.watcher, &record.change) else { return };
        self.hit(Probe::UnequalAtCopying, u64::from(stale_replica(world, |_| true).is_some()));
        self.hit(Probe::SeveralLeave, u64::from(next.len() + 1 < record.members.len()));
    }

    fn on_process_started(&mut self, world: &World, node: NodeId, newest: Version) {
        // The node's clock follows no version from the future.
        let is_followed = !is_from_future(newest, world.clients_now_at(node));
        self.values.on_started(node, if is_followed { newest } else { Version::ZERO });

        self.processes.insert(node, ProcessNotes::default());
        self.on_faults_changed(world);
    }
}

fn tombstones(world: &World, node: NodeId) -> u64 {
    world.store(node).map_or(0, |store| store.stats().tombstones)
}

fn hints_delivered(process: &HostProcess) -> u64 {
    process.node.hints().counts().ended(HintOutcome::Delivered)
}
