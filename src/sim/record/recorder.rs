//! Records a session for `save` and `kvsim ui`.
//!
//! The recorder is passive, so it does not change the event hash. Replaying a run produces the same
//! recording.
//!
//! [`Recorder::observe`] turns the world's [observations](crate::world::observation) into
//! events on a [`Tape`]. The *page* plays these events in a browser. To bound its size, the tape
//! stores an event in one of two ways:
//!
//! - Permanently, if it describes the state of the cluster. Its *shape* (ring, faults, node states)
//!   is recorded at every change. What changes all the time, such as the nodes' *figures* (metrics)
//!   and WALs, is recorded within rate limits.
//! - In a *group*, such as all events of one operation. A new group is offered to the [`Pool`] for
//!   its kind, which keeps a random selection of whole groups.
//!
//! A `put apple red` at the prompt deserves every detail, but a `load` of a million keys does not.
//! So the first few operations of a user's command count as *typed*: the tape keeps the latest of
//! them even if no pool does, and the recorder *follows* their keys from then on.
//!
//! This file handles messages and changes of state. [`Recorder`] has further methods in
//! [operations] (client operations and their anomalies) and [keys] (the versions on each replica).
//!
//! The tape samples the whole session, so it keeps less and less of the present. A live page gets
//! that from [pulse] and [traffic], which keep nothing for long.

mod caches;
mod held;
mod keys;
pub(crate) mod logs;
mod operations;
pub(crate) mod own_texts;
mod pulse;
pub(crate) mod sample;
mod series;
pub(crate) mod state;
mod tape;
mod traffic;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use kvsim_core::node::NodeEvent;
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::protocol::envelope::{Body, Envelope, MessageKind, OperationId, RequestId};
use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::protocol::membership::{MemberState, MembershipEvent};
use kvsim_core::protocol::message::{Origin, Reply, Request};
use kvsim_core::types::{Key, NodeId, Time};

use self::held::HeldVersions;
use self::keys::{PendingWrite, TypedKeys};
use self::logs::LogRecorder;
use self::operations::TYPED_PER_COMMAND;
use self::own_texts::OwnTexts;
use self::pulse::PulseSampler;
use self::sample::KeySampler;
use self::state::StateRecorder;
use self::tape::{GroupId, Pool, Tape};
use self::traffic::Traffic;
use crate::api::movement::MoveTracker;
use crate::api::recording::{
    AsText, Hues, MarkKind, Movement, Pulse, RecordedEvent, Recording, RecordingHeader, ShortKey,
    TimedEvent, content_id,
};
use crate::api::stats::OpStatus;
use crate::api::{AnomalyCounts, RingChangeReport};
use crate::bounded::push_bounded;
use crate::check::ack_history::AckHistory;
use crate::world::World;
use crate::world::event::SimEvent;
use crate::world::observation::{Crash, LossCause, Observation};

#[derive(Debug, Default)]
pub(crate) struct Recorder {
    tape: Tape,
    state: StateRecorder,
    logs: LogRecorder,
    /// The keys that the page draws as dots on the ring.
    key_sampler: KeySampler,
    step: CurrentStep,
    allowance: Allowance,
    /// True if the ring, a fault or the state of a node may have changed.
    is_shape_outdated: bool,
    /// A *mark* flags a point on the page's timeline, such as a fault. These marks wait until the
    /// state that they describe has been recorded.
    pending_marks: Vec<RecordedEvent>,
    /// The latest texts that the page shows: commands, their output, and paragraphs of prose.
    narration: VecDeque<TimedEvent>,
    /// The number of messages that were sent before the recording began.
    earlier_messages: u64,
    /// The number of operations that this command has started itself.
    command_operations: u32,
    /// The running operations of simulated clients, and of the *preload* that writes their keys
    /// before a run. `on_end` does not count these.
    background_operations: BTreeSet<u64>,
    pub(crate) typed_keys: TypedKeys,
    held_versions: HeldVersions,
    pub(crate) own_texts: OwnTexts,
    /// The numbers of anomalies that the recording has counted so far.
    anomalies: AnomalyCounts,
    /// Absent until a live page asks for its first pulse.
    pulse: Option<PulseSampler>,
    pub(crate) traffic: Traffic,
}

/// What the recorder carries from one observation to a later one. The observations of one step of
/// the simulation arrive in this order:
///
/// ```text
/// Stepping
///   Playing               sets `is_client_turn`, or `active_agent` for a timer
///     Receiving           sets `pending_write` and `active_agent` for a message
///     Received            takes both, and looks at what has changed
///     Sent, Requested..   `Requested` and `Refused` read `is_client_turn`
///   Played                clears `is_client_turn`, and takes a timer's `active_agent`
/// Stepped
/// ```
#[derive(Debug, Default)]
struct CurrentStep {
    /// True while a simulated client starts its operation.
    is_client_turn: bool,
    /// The request that a node is receiving, if it may change a key.
    pending_write: Option<PendingWrite>,
    /// The node whose agent (gossip and elections) is handling a message or a timer.
    active_agent: Option<NodeId>,
}

/// How many more changes to a WAL or a cache the running command may record without waiting for the
/// rate limit, so that the page can show typed operations in slow motion. While any remain, the
/// figures after a write do not wait either. The first operation that is not typed cancels them.
#[derive(Debug, Default)]
struct Allowance(u32);

impl Allowance {
    /// One change on each of three replicas, for every typed operation.
    const PER_COMMAND: Allowance = Allowance(3 * TYPED_PER_COMMAND);
    const NONE: Allowance = Allowance(0);

    fn remains(&self) -> bool {
        self.0 > 0
    }

    fn spend_one(&mut self) {
        self.0 -= 1;
    }
}

impl Recorder {
    /// Starts a recording from the current state.
    pub fn new(world: &World) -> Recorder {
        let mut recorder = Recorder {
            is_shape_outdated: true,
            earlier_messages: world.last_message,
            own_texts: OwnTexts::new(!world.dir.directory.is_new),
            ..Recorder::default()
        };
        recorder.key_sampler.reset_from(world);
        recorder.between_commands(world);
        recorder
    }

    /// Returns the recording so far.
    pub fn recording(&self, world: &World, title: &str, event_hash: u64) -> Recording {
        let mut events: Vec<TimedEvent> = self.narration.iter().cloned().collect();
        events.extend(self.tape.events(world.now));
        events.extend(self.typed_keys.events.iter().cloned());

        // Leave out a transaction's commit if the `store` events of its keys have been dropped. The
        // page would show those keys as empty.
        events.retain(|timed| match timed.event {
            RecordedEvent::Commit { first_store, .. } => {
                first_store >= self.typed_keys.complete_from()
            }
            _ => true,
        });
        events.sort_by_key(|event| (event.virtual_us, event.sequence));
        for timed in &mut events {
            self.own_texts.redact(&mut timed.event);
        }

        let header = RecordingHeader {
            title: title.to_owned(),
            seed: Some(world.config.seed.to_string()),
            event_hash: Some(format!("{event_hash:016x}")),
            virtual_us: world.now,
            only_counted: self.tape.only_counted(),
        };
        Recording { header, events }
    }

    pub fn take_pulse(&mut self, world: &World) -> Pulse {
        self.pulse.get_or_insert_default().finish(world)
    }

    /// Notes that a setting has changed, which may have fsynced WALs or emptied caches.
    pub fn on_configured(&mut self, world: &World) {
        self.is_shape_outdated = true;
        self.on_disk_work(world);
    }

    /// Records an observation. `checker` has the anomalies that were found so far.
    // Test campaigns do not record, and are some percent slower with this code inside their loop.
    #[inline(never)]
    pub fn observe(&mut self, world: &World, observation: Observation, checker: &AckHistory) {
        match observation {
            // The event loop. A command may have changed the shape between two steps, which must be
            // recorded before time moves on.
            Observation::Stepping if self.is_shape_outdated => self.record_due_changes(world),
            Observation::Stepped => self.record_due_changes(world),
            Observation::Playing(SimEvent::ClientTurn(_)) => self.step.is_client_turn = true,
            Observation::Playing(&SimEvent::Timer { node, generation }) => {
                let is_current = world.hosts.same_process(node, generation).is_some();
                self.step.active_agent = if is_current { Some(node) } else { None };
            }
            Observation::Played => {
                self.step.is_client_turn = false;
                self.after_agent(world);
            }

            // Messages, and what the nodes do about them.
            Observation::Sent { envelope, number } => self.on_send(world, envelope, number),
            Observation::Lost { envelope, number, cause } => {
                let fate = if cause == LossCause::Cut { "cut" } else { "dropped" };
                self.on_arrive(world, envelope, number, fate);
            }
            Observation::Receiving { envelope, number, is_trusted, .. } => {
                self.on_arrive(world, envelope, number, "delivered");
                if is_trusted {
                    self.before_receiving(world, envelope);
                }
            }
            Observation::Received(node) => {
                if let Some(write) = self.step.pending_write.take() {
                    let is_forced = self.allowance.remains();
                    self.state.after_write(world, &mut self.tape, node, is_forced);
                    self.after_request(world, node, write);
                }
                self.after_agent(world);
            }
            Observation::Committed { result, .. } => {
                self.is_shape_outdated |= result.failure.is_some();
                self.on_disk_work(world);
            }
            Observation::Reported { node, event } => self.on_node_event(world, node, event),

            // Client requests. A simulated client counts its refused requests itself.
            Observation::Refused(_) if !self.step.is_client_turn => {
                self.count_request(world, OpStatus::Failed)
            }
            Observation::Clients { until } => {
                let until_us = until.filter(|until| *until < Time::NEVER);
                let event = RecordedEvent::Clients { running: until.is_some(), until_us };
                self.tape.add_permanent(world.now, [event]);
            }
            Observation::Requested { id, client } => self.on_start(world, id, client),
            Observation::Answered { id, client, answer } => {
                self.on_answer(world, id, client, answer, checker)
            }

            // Changes to the shape.
            Observation::Created(member) => {
                self.mark_node(world, member.id, MarkKind::Ring, "begins to join the ring")
            }
            Observation::Leaving(node) => {
                self.mark_node(world, node, MarkKind::Ring, "begins to leave the ring")
            }
            Observation::Crashed { node, crash: Crash::PowerLoss } => {
                self.key_sampler.has_lost_power = true;
                self.state.note_figures_outdated(world, &mut self.tape, node);
                self.mark_node(world, node, MarkKind::Fault, "loses power");
            }
            Observation::Crashed { node, .. } => {
                self.state.note_figures_outdated(world, &mut self.tape, node);
                self.mark_node(world, node, MarkKind::Fault, "is killed");
            }
            Observation::Restarted { node, .. } => {
                self.key_sampler.on_restart(world, node);
                self.record_keys(world, node, "restart");
                self.mark_node(world, node, MarkKind::Heal, "restarts");
                self.count_anomalies(world, checker);
            }
            Observation::Moved { tracker, report } => {
                self.on_moved(world, tracker, report);
                self.count_anomalies(world, checker);
            }
            Observation::ChangeEnded { origin, .. } if origin.is_clear() => {
                self.key_sampler.reset_from(world);
                self.is_shape_outdated = true;
            }
            Observation::HostRemoved(_)
            | Observation::Damaged { .. }
            | Observation::Partitioned(_)
            | Observation::FaultChanged { .. }
            | Observation::TrapSprung { .. }
            | Observation::Founded
            | Observation::TopologyChanged { .. }
            | Observation::ChangeTakenOver { .. }
            | Observation::ChangeEnded { .. } => self.is_shape_outdated = true,
            _ => {}
        }
    }

    /// Notes what a message may change, so that the change can be recorded once it is handled.
    fn before_receiving(&mut self, world: &World, envelope: &Envelope) {
        self.step.pending_write = self.before_request(world, envelope);

        // Without an allowance, the figures after a put may have to wait for the rate limit. Tell
        // the page now that the receiver's figures are outdated.
        let is_put = matches!(envelope.body, Body::Request(Request::Put { .. }));
        if is_put && !self.allowance.remains() {
            self.state.note_figures_outdated(world, &mut self.tape, envelope.to);
        }

        self.step.active_agent = match envelope.body {
            Body::Agent(_) => Some(envelope.to),
            _ => None,
        };
    }

    /// Looks for a change in the view of the node whose agent has just run, if any.
    fn after_agent(&mut self, world: &World) {
        if let Some(node) = self.step.active_agent.take() {
            self.state.check_view(world, node);
        }
    }

    fn on_node_event(&mut self, world: &World, node: NodeId, event: &NodeEvent) {
        match event {
            NodeEvent::Maintained(is_ok) => {
                self.is_shape_outdated |= !is_ok;
                self.on_disk_work(world);
            }
            NodeEvent::Hint { target, key, end, .. } => {
                self.on_hint(world, node, *target, key, *end)
            }
            &NodeEvent::Phase { operation: OperationId(op), phase, round_trips } => {
                let event = || RecordedEvent::Phase { op, name: phase.name(), round_trips };
                self.tape.add_to_group(GroupId::Operation(op), world.now, event);
            }
            NodeEvent::RolledBack { .. } => self.is_shape_outdated = true,
            NodeEvent::Agent(AgentEvent::Elected { term }) => {
                let what = format!("is elected leader of term {term}");
                self.mark_node(world, node, MarkKind::Election, &what);
            }
            NodeEvent::Agent(AgentEvent::Membership(
                MembershipEvent::Joined { .. } | MembershipEvent::Raised { .. },
            )) => {}
            NodeEvent::Agent(AgentEvent::Membership(_) | AgentEvent::Deposed { .. }) => {
                self.state.views_limit.has_changed = true;
            }
            _ => {}
        }
    }

    pub(crate) fn hues(&self) -> Hues {
        self.state.hues.clone()
    }

    /// Records which keys a join or a removal has moved.
    fn on_moved(&mut self, world: &World, tracker: &MoveTracker, report: &RingChangeReport) {
        // A removal by force may have lost keys.
        self.key_sampler.reset_from(world);
        let replicas = world.topology.record().replicas;
        let (sample, hues) = (self.key_sampler.sample(), &mut self.state.hues);
        if let Some(movement) = Movement::new(tracker, report, sample, replicas, hues) {
            self.pending_marks.push(RecordedEvent::Moved {
                id: content_id(&movement),
                movement: Arc::new(movement),
            });
        }
    }

    /// Notes that a node's WAL, and with it the node's figures, may have changed.
    fn on_disk_work(&mut self, world: &World) {
        self.on_wal_or_cache_change(world);
        self.state.figures_limit.has_changed = true;
    }

    /// Notes that a WAL or a cache may have changed, and records it at once if the allowance lasts.
    fn on_wal_or_cache_change(&mut self, world: &World) {
        self.logs.limit.has_changed = true;
        if self.allowance.remains() {
            self.allowance.spend_one();
            let is_forced = true;
            self.logs.record(world, &mut self.tape, is_forced);
        }
    }

    /// Queues a mark such as `node1 is killed`.
    fn mark_node(&mut self, world: &World, node: NodeId, kind: MarkKind, what: &str) {
        self.is_shape_outdated = true;
        self.pending_marks.push(mark(kind, format!("{} {what}", world.hosts.name(node))));
    }

    /// Records all that the last command has changed, and resets the limits for the next one.
    pub fn between_commands(&mut self, world: &World) {
        self.command_operations = 0;
        self.allowance = Allowance::PER_COMMAND;
        self.record_untyped_writes(world);
        let is_forced = true;
        self.record_changes(world, is_forced);
    }

    /// Adds a text for the page to show, such as a command or its output.
    pub fn narrate(&mut self, world: &World, event: RecordedEvent) {
        self.between_commands(world);
        self.own_texts.on_narration(&event);
        let event = TimedEvent { virtual_us: world.now, sequence: self.tape.sequence, event };
        push_bounded(&mut self.narration, event, MAX_NARRATION);
    }

    /// Replaces the last narrated event, and keeps its time.
    pub fn amend_narration(&mut self, event: RecordedEvent) {
        if let Some(last) = self.narration.back_mut() {
            last.event = event;
        }
    }

    /// Records the changes of state that the rate limits permit. A mark follows the state that it
    /// describes, so a pending mark bypasses the limits.
    fn record_due_changes(&mut self, world: &World) {
        let is_forced = !self.pending_marks.is_empty();
        self.record_changes(world, is_forced);
    }

    /// Records the shape, then the rate-limited state, and then the pending marks. `is_forced`
    /// bypasses the rate limits.
    fn record_changes(&mut self, world: &World, is_forced: bool) {
        if std::mem::take(&mut self.is_shape_outdated) {
            self.state.record_shape(world, &mut self.tape);
            // A restart, a failed write and the removal of a node take versions away without a
            // request.
            self.record_all_replaced(world);
        }

        self.state.record_details(world, &mut self.tape, is_forced);
        self.logs.record(world, &mut self.tape, is_forced);
        self.key_sampler.record(world, &mut self.tape, is_forced);

        if !self.pending_marks.is_empty() {
            self.tape.add_permanent(world.now, self.pending_marks.drain(..));
        }
    }

    /// Records a hint that `node` has for `target`. `end` says how the hint has ended, or is `None`
    /// if the node keeps it.
    fn on_hint(
        &mut self,
        world: &World,
        node: NodeId,
        target: NodeId,
        key: &Key,
        end: Option<HintOutcome>,
    ) {
        self.state.figures_limit.has_changed = true;
        if !self.follows(key) {
            self.state.note_figures_outdated(world, &mut self.tape, node);
            return;
        }

        let node = world.hosts.shared_name(node);
        let target = world.hosts.shared_name(target);
        let what = match end {
            Some(outcome) => outcome.name(),
            None => "kept",
        };
        let group = GroupId::Single(self.tape.sequence);
        self.tape.offer_to_pool(group, Pool::TypedKeys);
        self.tape.add_to_group(group, world.now, || RecordedEvent::Hint {
            node,
            target,
            key: key_text(key),
            what,
        });
    }

    /// Returns the id of a message in the recording. Ids begin at 1, and wrap around.
    fn message_id(&self, number: u64) -> u32 {
        number.wrapping_sub(self.earlier_messages) as u32
    }

    fn on_send(&mut self, world: &World, envelope: &Envelope, number: u64) {
        // A replica that replies with a value has used its cache, which is recorded with the logs.
        if matches!(envelope.body, Body::Answer(Ok(Reply::Value { .. }))) {
            self.on_wal_or_cache_change(world);
        }

        let id = self.message_id(number);
        let op = operation_of(envelope);
        let group = GroupId::for_message(id, op);

        // A transaction keeps its state in a hidden key, its record. Follow that key too.
        if let Some(op) = op
            && let Body::Request(Request::Put { key, origin: Origin::Client, .. }) = &envelope.body
            && key.is_record()
        {
            self.follow_record(world, op, key);
        }

        // The tape keeps or drops an operation's messages together with the operation. Any other
        // message is a group of its own.
        if op.is_none() && envelope.travels() {
            let pool = if is_rumor(world, envelope) {
                Pool::Rumors
            } else if envelope.is_chatter() {
                Pool::Gossip
            } else if envelope.key().is_some_and(|key| self.follows(key)) {
                Pool::TypedKeys
            } else {
                Pool::Background
            };
            self.tape.offer_to_pool(group, pool);
        }
        if !self.tape.accepts_message(group) {
            return;
        }

        let from = world.hosts.shared_name(envelope.from);
        let to = world.hosts.shared_name(envelope.to);
        let what = envelope.name();
        let key = envelope.key().map(key_text);
        let version = envelope.body.version().map(AsText);
        self.tape.add_to_group(group, world.now, || RecordedEvent::Send {
            id,
            from,
            to,
            what,
            op,
            key,
            version,
        });
    }

    /// Records that a message has arrived or is lost, if its sending is recorded.
    fn on_arrive(&mut self, world: &World, envelope: &Envelope, number: u64, fate: &'static str) {
        if let Some(pulse) = &mut self.pulse {
            pulse.on_arrive(envelope, number, fate);
        }

        let id = self.message_id(number);
        let group = GroupId::for_message(id, operation_of(envelope));
        if self.tape.has_message(group, id) {
            self.tape.add_to_group(group, world.now, || RecordedEvent::Arrive { id, fate });
        }
    }

    /// Returns the sequence number of the next event.
    #[cfg(test)]
    pub(crate) fn sequence(&self) -> u64 {
        self.tape.sequence
    }
}

fn mark(kind: MarkKind, text: String) -> RecordedEvent {
    RecordedEvent::Mark { kind, text, key: None, ops: Vec::new() }
}

fn key_text(key: &Key) -> AsText<ShortKey> {
    AsText(ShortKey(key.clone()))
}

/// Returns true for gossip between two running nodes that disagree on who is suspect or dead.
fn is_rumor(world: &World, envelope: &Envelope) -> bool {
    let doubts_of = |id| {
        let states = world.hosts.agent(id)?.membership().states(world.monotonic());
        let doubts = states.filter(|(.., state)| *state != MemberState::Up);
        Some(doubts.map(|(id, .., state)| (id, state)))
    };
    envelope.kind() == MessageKind::Gossip
        && doubts_of(envelope.from)
            .zip(doubts_of(envelope.to))
            .is_some_and(|(from, to)| from.ne(to))
}

/// Returns the client operation that a message belongs to, if any.
fn operation_of(envelope: &Envelope) -> Option<u64> {
    match envelope.request_id {
        RequestId::Task { operation, .. } if operation != OperationId::BACKGROUND => {
            Some(operation.0)
        }
        _ => None,
    }
}

const MAX_NARRATION: usize = 10_000;
