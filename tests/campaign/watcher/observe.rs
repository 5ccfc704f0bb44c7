//! Reads the observations of the world, and gives each to the checks that need it.

use kvsim_core::node::{ClientAnswer, CommitResult, NodeEvent};
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::hlc::is_from_future;
use kvsim_core::protocol::membership::MembershipEvent;
use kvsim_core::protocol::message::{Reply, Request};
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::protocol::ring_change::{Change, ChangeOutcome};
use kvsim_core::types::{ErrorCode, Key, NodeId, Version};
use kvsim_sim::api::{Error, HintOutcome};
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::world::event::SimEvent;
use kvsim_sim::world::host::HostProcess;
use kvsim_sim::world::observation::{ChangeOrigin, Crash, Observation};

use super::Watcher;
use super::control_plane::StateBefore;
use super::probes::Probe;
use super::values::IncomingVersion;

/// The state from before the event that is being played, for comparison with the state after it.
#[derive(Debug, Default)]
pub struct EventNotes {
    /// The node that handles the event.
    node: Option<NodeId>,
    involves_agent: bool,
    /// The node's tombstones, if its maintenance is due.
    tombstones: u64,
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

impl Watcher {
    /// Checks one observation, and adds to the findings.
    pub fn on_observation(&mut self, world: &WorldView, observation: Observation) {
        match observation {
            Observation::Playing(event) => self.on_playing(world, event),
            Observation::Played => self.on_played(world),

            Observation::Sent { envelope, .. } => self.on_outgoing(world, envelope),
            Observation::Receiving { envelope, is_damaged, is_trusted: true, .. } => {
                self.on_receiving(world, envelope, is_damaged)
            }
            Observation::Received(node) => self.on_received(world, node),
            Observation::Committed {
                result: CommitResult { failure: Some(refusal), .. }, ..
            } => self.probe_failed_log(refusal),
            Observation::Reported { node, event } => self.on_node_event(world, node, event),

            Observation::Requested { id, client } => {
                self.begin_exchange(world, id, client);
                self.overlaps.on_requested(world, id, client);
                self.probe_coordinator(world, client.coordinator, &client.request.key);
            }
            Observation::Decided { node, answer } => self.on_decided(world, node, answer),
            Observation::Answered { id, .. } => {
                self.end_exchange(id);
                self.overlaps.on_answered(id);
            }

            Observation::HostAdded(node) => {
                // Its id may have belonged to a node that never joined, or one that the only log
                // has forgotten.
                self.gossip.on_created(node);
                self.confirmed.remove(&node);
                self.promises.remove(&node);
                self.on_faults_changed(world);
            }
            Observation::HostRemoving(node) => {
                self.check_clients_answered(world, node);
                self.before_removal(world, node);
            }
            Observation::ProcessStarted { node, newest } => {
                self.on_process_started(world, node, newest)
            }
            Observation::ProcessEnding(node) => self.before_process_end(world, node),
            Observation::ProcessEnded { node, .. } => {
                self.forget_process(node);
                self.on_faults_changed(world);
            }
            Observation::Restarted { node, log, is_unaware } => {
                self.on_restart(world, node, false);
                self.hit(Probe::TornTail, u64::from(log.torn.is_some()));
                self.note_lost_votes(world, node, is_unaware);
            }
            Observation::RestartFailed { node, error } => {
                self.on_restart(
                    world,
                    node,
                    matches!(error, Error::Storage(error) if error.is_damage()),
                );
            }

            Observation::Crashing { node, crash } => {
                self.probe_crash(world, node);
                self.note_stored_state(world, node, crash);
                self.before_crash(world, crash);
            }
            Observation::Crashed { node, crash: Crash::PowerLoss | Crash::Rollback } => {
                self.on_power_loss(world, node)
            }
            Observation::Damaging(node) => self.before_damage(world, node),
            Observation::Damaged { node, .. } => self.on_damage(node),
            Observation::Partitioned(_) | Observation::FaultChanged { .. } => {
                self.on_faults_changed(world)
            }
            Observation::ClockSetBack(node) => self.versions.on_clock_set_back(node),
            Observation::TrapSprung { trap, .. } => {
                self.on_faults_changed(world);
                self.probe_trap(trap);
            }
            Observation::TrapKilled => self.hit(Probe::CrashAtMessage, 1),

            Observation::Founded => self.on_founded(world),
            Observation::TopologyChanged { node, before } => {
                self.probe_copying(world);
                self.probe_voter_swap(world, node, before);
                self.note_aborted_join(world, before);
                self.overlaps.on_topology_changed(world, node, before);
                self.on_topology_changed(world, before);
            }
            Observation::ChangeEnded { leader, origin, outcome, started } => {
                self.check_silence(world, leader, outcome, started);
                if let (ChangeOrigin::Operator(Change::Clear(_)), ChangeOutcome::Complete(moved)) =
                    (origin, outcome)
                {
                    let mut found = self.check_clear_covers(world, started);
                    if found.is_none() && moved.left_out.is_empty() {
                        found = self.check_clear_is_known(world);
                    }
                    self.findings.extend(found);
                }
            }
            Observation::VotersAppointed(node) => self.check_appointment(world, node),
            Observation::WritingOff(dead) => {
                self.on_forced_removal(world, dead, &world.hosts.newest_versions(dead))
            }
            _ => {}
        }
    }

    fn on_playing(&mut self, world: &WorldView, event: &SimEvent) {
        self.is_timer = matches!(event, SimEvent::Timer { .. });
        if let SimEvent::Timer { node, .. } = *event {
            let found = self.check_timer(world, node);
            self.findings.extend(found);
        }
        self.event.node = event.node();
        self.event.involves_agent = involves_agent(world, event);
        // An operator's command comes between two events, and may have led to a proposal.
        if let Some(node) = self.event.node {
            self.check_proposal(world, node);
        }

        // The probe looks for tombstones that maintenance purges, so they are counted only if
        // maintenance is due.
        if let SimEvent::Timer { node, .. } = *event
            && world
                .hosts
                .process(node)
                .is_some_and(|process| process.node.maintenance_at() <= world.monotonic())
        {
            self.event.tombstones = tombstones(world, node);
        }
    }

    fn on_played(&mut self, world: &WorldView) {
        let Some(node) = self.event.node.take() else { return };
        let before = std::mem::take(&mut self.event.tombstones);
        if before > 0 {
            self.hit(Probe::TombstoneCollected, before.saturating_sub(tombstones(world, node)));
        }
        self.after_event(world, node, self.event.involves_agent);
    }

    fn on_outgoing(&mut self, world: &WorldView, envelope: &Envelope) {
        match &envelope.body {
            Body::Request(_) if !matches!(envelope.request_id, RequestId::Change { .. }) => {
                *self.replica_requests.entry(envelope.kind()).or_default() += 1;
            }
            Body::Answer(Err(refusal)) => self.probe_refusal(refusal),
            Body::Answer(Ok(Reply::Page { more, .. } | Reply::Versions { more, .. })) => {
                self.hit(Probe::SecondPage, u64::from(*more));
            }
            _ => {}
        }

        self.promises.entry(envelope.from).or_default().on_sent(envelope);
        self.on_reply(world, envelope);
        self.on_send(world, envelope);
    }

    fn on_receiving(&mut self, world: &WorldView, envelope: &Envelope, is_damaged: bool) {
        self.on_trusted(world, envelope);
        self.probe_message(world, envelope);
        let node = envelope.to;
        match &envelope.body {
            Body::Request(request) => {
                self.promises.entry(node).or_default().on_request(envelope, request);
                self.before_serving(world, envelope, request);
                self.before_request(world, node, request);
                self.event.message = Some(MessageNotes::Request {
                    sender: (envelope.from, envelope.request_id),
                    versions: self.before_merge(world, envelope),
                    may_end_recovery: matches!(request, Request::Restored { .. })
                        && world.hosts.is_recovering(node),
                });
            }
            Body::Answer(answer) => {
                self.note_answer(world, envelope, answer);
                self.note_if_late(world, envelope);
                self.check_sent_value(world, envelope);

                // The node forgets a hint once it is delivered, so the hint is copied before the
                // node sees the answer.
                if let Some(process) = world.hosts.process(node)
                    && let Some(id) =
                        process.node.hints().answered_by(envelope.from, envelope.request_id)
                    && let Some((target, key, version)) = process.node.hints().kept(id)
                {
                    let hint = (target, key.clone(), version);
                    self.event.message = Some(MessageNotes::HintAnswer {
                        hint,
                        delivered: hints_delivered(process),
                    });
                }
            }
            Body::Agent(message) => {
                self.event.message =
                    self.before_message(world, node, message, is_damaged).map(MessageNotes::Agent);
            }
            Body::RolledBack { .. } => {}
        }
    }

    fn on_received(&mut self, world: &WorldView, node: NodeId) {
        let Some(message) = self.event.message.take() else { return };
        match message {
            MessageNotes::Request { sender, versions, may_end_recovery } => {
                self.after_merge(world, node, sender, versions);
                if may_end_recovery && !world.hosts.is_recovering(node) {
                    self.on_restored(world, node);
                }
            }
            MessageNotes::Agent(before) => self.after_message(world, node, before),
            MessageNotes::HintAnswer { hint, delivered } => {
                if world
                    .hosts
                    .process(node)
                    .is_some_and(|process| hints_delivered(process) > delivered)
                {
                    self.on_hint_delivered(node, hint);
                }
            }
        }
    }

    fn on_node_event(&mut self, world: &WorldView, node: NodeId, event: &NodeEvent) {
        self.check_event(world, node, event);
        match event {
            NodeEvent::Agent(AgentEvent::Membership(MembershipEvent::Refuted { .. })) => {
                self.hit(Probe::SuspicionRefuted, 1)
            }
            NodeEvent::Agent(AgentEvent::Elected { term }) => self.on_elected(world, node, *term),
            NodeEvent::Agent(AgentEvent::Committed(topology)) => {
                self.on_committed(world, node, topology)
            }
            // An update has taken its version a round earlier, and the node's own replica may have
            // gone on since.
            NodeEvent::Versioned { key, entry, .. } if entry.lineage.is_none() => {
                self.check_new_version(world, node, key, entry.version)
            }
            NodeEvent::Blocked(operation) => self.on_blocked(*operation),
            NodeEvent::RolledBack { .. } => self.on_rollback_noticed(world, node),
            _ => {}
        }
    }

    fn on_decided(&mut self, world: &WorldView, node: NodeId, answer: &ClientAnswer) {
        match &answer.outcome {
            Ok(Outcome::Stored { .. }) => {
                self.on_acknowledged(world, node, answer);
                let is_exact = answer.confirmed.len() == usize::from(answer.planned.needed);
                self.hit(Probe::ExactQuorum, u64::from(is_exact));
                self.on_stored(world, node, answer);
            }
            Ok(Outcome::Found { .. }) => {
                self.probe_read(answer);
                self.check_overlap(world, node, answer);
            }
            Ok(Outcome::Failed(_)) => self.check_failed_put(world, node, answer),
            Ok(Outcome::Indeterminate(_) | Outcome::Contended { .. }) | Err(_) => {}
        }

        // The client may have given up already.
        let Some(client) = world.client(answer.operation) else { return };
        self.check_outcome(world, answer, client);
        self.check_available(world, node, answer, (client.started, client.epoch));
        if let Ok(Outcome::Found { entry: Some(entry), .. }) = &answer.outcome {
            self.on_returned(node, answer, entry.version);
            let is_expired = entry.value.is_some() && entry.visible(world.now_at(node)).is_none();
            self.hit(Probe::ExpiredValue, u64::from(is_expired));
        }
    }

    fn on_process_started(&mut self, world: &WorldView, node: NodeId, newest: Version) {
        self.check_recovered_state(world, node);
        self.topologies_at_start.extend(world.hosts.topology_at(node).map(|it| (node, it)));
        // The node's clock follows no version from the future.
        let is_followed = !is_from_future(newest, world.now_at(node));
        self.versions.on_started(node, if is_followed { newest } else { Version::ZERO });
        self.on_faults_changed(world);
    }

    fn before_process_end(&mut self, world: &WorldView, node: NodeId) {
        if world.hosts.wal_error(node).is_some_and(|error| error.code() == ErrorCode::DiskFull) {
            // Its incarnation is not durable, so the next process may gossip the same one.
            self.gossip.on_created(node);
        }
    }

    /// Forgets what a process knew that has ended.
    fn forget_process(&mut self, node: NodeId) {
        self.hint_traffic.remove(&node);
        self.change_traffic.remove(&node);
        self.peers.remove(&node);
        self.transfers.remove(&node);
    }
}

/// Returns true if `event`, which is about to be played, may change the state of an agent.
fn involves_agent(world: &WorldView, event: &SimEvent) -> bool {
    match event {
        SimEvent::Timer { node, .. } => {
            world.hosts.agent(*node).is_some_and(|agent| agent.wake_at() <= world.monotonic())
        }
        SimEvent::Committed { .. } => true,
        SimEvent::Arrive { envelope, .. } => {
            envelope.body.is_topology() || matches!(envelope.body, Body::Agent(_))
        }
        _ => false,
    }
}

fn tombstones(world: &WorldView, node: NodeId) -> u64 {
    world.hosts.store(node).map_or(0, |store| store.stats().counters.tombstones)
}

fn hints_delivered(process: &HostProcess) -> u64 {
    process.node.hints().counts().ended(HintOutcome::Delivered)
}
