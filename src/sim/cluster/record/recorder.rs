//! Records a session for `save` and `kvsim ui`.
//!
//! The recorder is passive, so it does not change the event hash. Replaying a run produces the same
//! recording.
//!
//! [`Recorder::observe`] turns the world's observations into events on a [`Tape`], which bounds
//! their size by sampling. The *page* plays these events in a browser. They are:
//!
//! - Operations and their messages.
//! - The versions of [keys] on each replica.
//! - The *shape* of the cluster (ring, faults, node states), whenever it changes: see [state].
//! - Details, within rate limits: the nodes' *figures* (metrics) and views, their [logs], and a
//!   [sample] of the keys.
//! - *Marks*, which flag a point on the page's timeline, such as a fault or a stale read.
//!
//! # Typed operations
//! A `put apple red` at the prompt deserves every detail, but a `load` of a million keys does not.
//! So the first [`TYPED_PER_COMMAND`] operations of a user's command count as *typed*. They are
//! recorded in full, and their keys are *followed* from then on. All other operations are sampled.
//!
//! The page shows typed operations in slow motion, so their details must not wait for a rate limit.
//! Each command therefore has a small *allowance* of changes that are recorded at once. The first
//! operation that is not typed cancels the allowance.

mod caches;
mod held;
mod keys;
pub(in crate::cluster) mod logs;
mod sample;
mod series;
pub(in crate::cluster) mod state;
mod tape;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use kvsim_core::node::{ClientOp, NodeEvent};
use kvsim_core::protocol::agent::AgentEvent;
use kvsim_core::protocol::envelope::{Body, Envelope, OperationId, RequestId};
use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::protocol::membership::MembershipEvent;
use kvsim_core::protocol::message::{Origin, Reply, Request};
use kvsim_core::types::{Key, KeyChange, NodeId, Version, escape};

use self::held::HeldVersions;
use self::keys::{PendingWrite, TypedKeys};
use self::logs::LogRecorder;
use self::sample::KeySampler;
use self::state::StateRecorder;
use self::tape::{GroupId, Sample, Tape};
use crate::api::movement::MoveTracker;
use crate::api::recording::{
    Activity, AsText, MarkKind, Movement, OperationStart, RecordedEvent, Recording,
    RecordingHeader, ShortKey, ShortValue, TimedEvent, content_id,
};
use crate::api::stats::OpStatus;
use crate::api::{AnomalyCounts, Error, OpReport, OperationKind, RingChangeReport, WriteSummary};
use crate::cluster::check::ack_history::{AckHistory, write_summary};
use crate::cluster::push_bounded;
use crate::cluster::world::World;
use crate::cluster::world::clients::PendingClient;
use crate::cluster::world::event::SimEvent;
use crate::cluster::world::observation::{Crash, LossCause, Observation};

#[derive(Debug, Default)]
pub(in crate::cluster) struct Recorder {
    tape: Tape,
    state: StateRecorder,
    logs: LogRecorder,
    sampler: KeySampler,
    /// True if the ring, a fault or the state of a node may have changed.
    is_shape_outdated: bool,
    /// The marks to add after the next recording of the state.
    pending_marks: Vec<RecordedEvent>,
    /// The latest texts that the page shows: commands, their output, and paragraphs of prose.
    narration: VecDeque<TimedEvent>,
    /// The number of messages that were sent before the recording began.
    earlier_messages: u64,
    /// The request that a node is receiving, if it may change a key.
    pending_write: Option<PendingWrite>,
    /// The node whose agent (gossip and elections) is handling a message or a timer.
    active_agent: Option<NodeId>,
    /// The number of operations that this command has started itself.
    command_operations: u32,
    /// True while a simulated client starts its operation.
    is_client_turn: bool,
    /// The running operations of simulated clients, and of the *preload* that writes their keys
    /// before a run. `on_end` does not count these.
    background_operations: BTreeSet<u64>,
    typed_keys: TypedKeys,
    held_versions: HeldVersions,
    /// The numbers of anomalies that the recording has counted so far.
    anomalies: AnomalyCounts,
}

impl Recorder {
    /// Starts a recording from the current state.
    pub fn new(world: &World) -> Recorder {
        let mut recorder = Recorder {
            is_shape_outdated: true,
            earlier_messages: world.last_message,
            ..Recorder::default()
        };
        recorder.sampler.reset_from(world);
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

        let header = RecordingHeader {
            title: title.to_owned(),
            seed: Some(world.config.seed.to_string()),
            event_hash: Some(format!("{event_hash:016x}")),
            virtual_us: world.now,
            only_counted: self.tape.only_counted(),
        };
        Recording { header, events }
    }

    /// Records the state after a setting has changed, which may have fsynced WALs or emptied
    /// caches.
    pub fn on_configured(&mut self, world: &World) {
        self.is_shape_outdated = true;
        self.on_disk_work(world);
    }

    /// Counts a request that has ended.
    pub fn count_request(&mut self, world: &World, status: OpStatus) {
        let mut activity = Activity::default();
        match status {
            OpStatus::Ok => activity.ok = 1,
            OpStatus::Failed => activity.failed = 1,
            OpStatus::Indeterminate => activity.indeterminate = 1,
        }
        self.tape.count(world.now, activity);
    }

    /// Records an observation. `checker` has the anomalies that were found so far.
    // Test campaigns do not record, and are some percent slower with this code inside their loop.
    #[inline(never)]
    pub fn observe(&mut self, world: &World, observation: Observation, checker: &AckHistory) {
        match observation {
            // The event loop. A command may have changed the shape between two steps, which must be
            // recorded before time moves on.
            Observation::Stepping if self.is_shape_outdated => self.record_state(world),
            Observation::Stepped => self.record_state(world),
            Observation::Playing(SimEvent::ClientTurn(_)) => self.is_client_turn = true,
            Observation::Playing(&SimEvent::Timer { node, generation }) => {
                let is_current = world.hosts.same_process(node, generation).is_some();
                self.active_agent = if is_current { Some(node) } else { None };
            }
            Observation::Played => {
                self.is_client_turn = false;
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
                if let Some(write) = self.pending_write.take() {
                    self.record_figures_after_write(world, node);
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
            Observation::Refused(_) if !self.is_client_turn => {
                self.count_request(world, OpStatus::Failed)
            }
            Observation::Clients { until } => {
                let event = RecordedEvent::Clients { running: until.is_some(), until_us: until };
                self.tape.keep(world.now, [event]);
            }
            Observation::Requested { id, client } => self.on_start(world, id, client),
            Observation::Answered { id, client, answer } => {
                self.on_end(world, id, answer);
                self.mark_stale_or_failed(world, id, &client.request.key, answer);
                self.mark_hidden_writes(world, id, checker);
                self.count_anomalies(world, checker);
                self.sampler.on_answer(world, client, OpStatus::from_result(answer));
            }

            // Changes to the shape.
            Observation::Created(member) => {
                self.mark_node(world, member.id, MarkKind::Ring, "begins to join the ring")
            }
            Observation::Leaving(node) => {
                self.mark_node(world, node, MarkKind::Ring, "begins to leave the ring")
            }
            Observation::Crashed { node, crash: Crash::PowerLoss } => {
                self.sampler.has_lost_power = true;
                self.state.note_figures_outdated(world, &mut self.tape, node);
                self.mark_node(world, node, MarkKind::Fault, "loses power");
            }
            Observation::Crashed { node, .. } => {
                self.state.note_figures_outdated(world, &mut self.tape, node);
                self.mark_node(world, node, MarkKind::Fault, "is killed");
            }
            Observation::Restarted { node, .. } => {
                self.sampler.on_restart(world, node);
                self.record_keys(world, node, "restart");
                self.mark_node(world, node, MarkKind::Heal, "restarts");
                self.count_anomalies(world, checker);
            }
            Observation::Moved { tracker, report } => {
                self.on_moved(world, tracker, report);
                self.count_anomalies(world, checker);
            }
            Observation::ChangeEnded { origin, .. } if origin.is_clear() => {
                self.sampler.reset_from(world);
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
        self.pending_write = self.before_request(world, envelope);

        // Without an allowance, most puts leave `pending_write` empty, so nothing is recorded after
        // them. Tell the page now that the receiver's figures are outdated.
        let is_put = matches!(envelope.body, Body::Request(Request::Put { .. }));
        if is_put && self.logs.allowance == 0 {
            self.state.note_figures_outdated(world, &mut self.tape, envelope.to);
        }

        self.active_agent = match envelope.body {
            Body::Agent(_) => Some(envelope.to),
            _ => None,
        };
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
                self.tape.push(GroupId::Operation(op), world.now, event);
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

    /// Records which keys a join or a removal has moved.
    fn on_moved(&mut self, world: &World, tracker: &MoveTracker, report: &RingChangeReport) {
        // A removal by force may have lost keys.
        self.sampler.reset_from(world);
        let replicas = world.topology.record().replicas;
        if let Some(movement) = Movement::new(tracker, report, self.sampler.sample(), replicas) {
            self.pending_marks.push(RecordedEvent::Moved {
                id: content_id(&movement),
                movement: Arc::new(movement),
            });
        }
    }

    /// Notes that a node's WAL, and with it the node's figures, may have changed.
    fn on_disk_work(&mut self, world: &World) {
        self.logs.on_change(world, &mut self.tape);
        self.state.figures_limit.has_changed = true;
    }

    /// Records the figures after `node` has handled a write: at once while the command has
    /// allowance left, and otherwise when the rate limit permits.
    fn record_figures_after_write(&mut self, world: &World, node: NodeId) {
        self.state.figures_limit.has_changed = true;
        let is_forced = self.logs.allowance > 0;
        self.state.record_figures(world, &mut self.tape, is_forced);

        let is_held_back = self.state.figures_limit.has_changed;
        if is_held_back {
            self.state.note_figures_outdated(world, &mut self.tape, node);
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
        self.logs.allowance = ALLOWANCE_PER_COMMAND;
        self.record_untyped_writes(world);
        self.record_shape(world);
        let is_forced = true;
        self.record_details(world, is_forced);
    }

    /// Adds a text for the page to show, such as a command or its output.
    pub fn narrate(&mut self, world: &World, event: RecordedEvent) {
        self.between_commands(world);
        let event = TimedEvent { virtual_us: world.now, sequence: self.tape.sequence, event };
        push_bounded(&mut self.narration, event, MAX_NARRATION);
    }

    /// Replaces the last narrated event, and keeps its time.
    pub fn amend_narration(&mut self, event: RecordedEvent) {
        if let Some(last) = self.narration.back_mut() {
            last.event = event;
        }
    }

    /// Records the changes of state, and then the pending marks.
    fn record_state(&mut self, world: &World) {
        self.record_shape(world);
        // A mark follows the state that it describes, so that state must not wait for the rate
        // limits.
        let is_forced = !self.pending_marks.is_empty();
        self.record_details(world, is_forced);
    }

    fn record_shape(&mut self, world: &World) {
        if std::mem::take(&mut self.is_shape_outdated) {
            self.state.record_shape(world, &mut self.tape);
            // A restart, a failed write and the removal of a node take versions away without a
            // request.
            self.record_all_replaced(world);
        }
    }

    /// Records the details, and then the pending marks. `is_forced` bypasses the rate limits.
    fn record_details(&mut self, world: &World, is_forced: bool) {
        self.state.record_details(world, &mut self.tape, is_forced);
        self.logs.record(world, &mut self.tape, is_forced);
        self.sampler.record(world, &mut self.tape, is_forced);
        if !self.pending_marks.is_empty() {
            self.tape.keep(world.now, self.pending_marks.drain(..));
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
        self.tape.offer(group, Sample::TypedKeys);
        self.tape.push(group, world.now, || RecordedEvent::Hint {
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
            self.logs.on_change(world, &mut self.tape);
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
        // message is sampled on its own.
        if op.is_none() && envelope.travels() {
            let sample = if envelope.is_chatter() {
                Sample::Gossip
            } else if envelope.key().is_some_and(|key| self.follows(key)) {
                Sample::TypedKeys
            } else {
                Sample::Background
            };
            self.tape.offer(group, sample);
        }
        if !self.tape.has_room(group) {
            return;
        }

        let from = world.hosts.shared_name(envelope.from);
        let to = world.hosts.shared_name(envelope.to);
        let what = envelope.name();
        let key = envelope.key().map(key_text);
        let version = envelope.body.version().map(AsText);
        self.tape.push(group, world.now, || RecordedEvent::Send {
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
        let id = self.message_id(number);
        let group = GroupId::for_message(id, operation_of(envelope));
        if self.tape.has_message(group, id) {
            self.tape.push(group, world.now, || RecordedEvent::Arrive { id, fate });
        }
    }

    /// Records the start of an operation, and decides whether it is typed.
    fn on_start(&mut self, world: &World, OperationId(op): OperationId, client: &PendingClient) {
        let request = &client.request;
        let key = &request.key;

        // Background operations are not counted when they end. A simulated client counts a request
        // itself, after its last attempt. A preload's burst would dwarf the run on the timeline.
        let is_background = self.is_client_turn || world.clients.preload.contains(&op);
        if is_background {
            self.background_operations.insert(op);
        } else {
            self.command_operations = self.command_operations.saturating_add(1);
        }

        let is_typed = !is_background && self.command_operations <= TYPED_PER_COMMAND;
        let replicas = world.topology.replicas(key.token()).as_slice();
        self.tape.start_operation(op, is_typed);
        if is_typed {
            self.follow(world, key, replicas);
        } else {
            self.logs.allowance = 0;
        }

        let node = world.hosts.shared_name(client.coordinator);
        let what = OperationKind::from_op(&request.op).name();
        let needed = request.level.need(replicas.len());
        let replicas = world.hosts.shared_names(replicas);
        let token = format!("{:016x}", key.token().0);
        let key = key_text(key);
        let value = match &request.op {
            ClientOp::Put { value, .. }
            | ClientOp::Change { change: KeyChange::Write { value, .. }, .. } => {
                value.as_ref().map(ShortValue::text)
            }
            _ => None,
        };
        let start = OperationStart {
            op,
            node,
            what,
            key,
            token,
            value,
            replicas,
            needed,
            sample: !is_typed,
        };
        self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::Start(Box::new(start)));

        if is_typed && let ClientOp::Transaction(transaction) = &request.op {
            self.follow_commit(world, op, transaction);
        }
    }

    /// Records the end of an operation, and counts it unless it is a background operation.
    fn on_end(
        &mut self,
        world: &World,
        OperationId(op): OperationId,
        answer: &Result<OpReport, Error>,
    ) {
        let (acks, version, value) = match answer {
            Ok(OpReport::Written(write)) => (write.acks.clone(), Some(write.version), None),
            Ok(OpReport::Read(read)) => (read.acks.clone(), read.version, read.value.as_ref()),
            Err(
                Error::WriteTimeout { acks, .. }
                | Error::ReadTimeout { acks, .. }
                | Error::ReplicaDisks { acks, .. },
            ) => (acks.iter().map(|node| node.as_str().into()).collect(), None, None),
            Ok(OpReport::Committed(_)) | Err(_) => (Vec::new(), None, None),
        };
        let status = OpStatus::from_result(answer);
        let value = value.map(ShortValue::text);
        let error = answer.as_ref().err().map(|error| error.code().name());
        self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::End {
            op,
            outcome: status.name(),
            acks,
            version: version.map(AsText),
            value,
            error,
        });

        // A read has a version too, but `writer_of` must find only the operation that wrote it.
        let is_write = matches!(answer, Ok(OpReport::Written(_)));
        self.tape.end_operation(op, if is_write { version } else { None });

        if !self.background_operations.remove(&op) {
            self.count_request(world, status);
        }
    }

    /// Marks `op` if it was a stale read, or ended with an error.
    fn mark_stale_or_failed(
        &mut self,
        world: &World,
        OperationId(op): OperationId,
        key: &Key,
        answer: &Result<OpReport, Error>,
    ) {
        let short_key = ShortKey(key.clone());
        if let Ok(OpReport::Read(read)) = answer
            && let Some(missed) = &read.missed
        {
            let describe = || {
                let write = describe_write(&missed.write);
                format!("stale read of {short_key}: {write} was already acknowledged")
            };
            let involved = [Involved::Itself, Involved::WriterOf(missed.write.version)];
            self.mark_operation(world, op, key, Sample::Stale, &involved, describe);
        } else if let Err(error) = answer {
            let describe = || format!("{short_key}: {}", error.diagnostic().summary());
            self.mark_operation(world, op, key, Sample::Failed, &[Involved::Itself], describe);
        }
    }

    /// Marks `op` if its acknowledgement has revealed a lost write or a conflict. In both, one
    /// write (the winner) hides another (the loser).
    fn mark_hidden_writes(
        &mut self,
        world: &World,
        OperationId(op): OperationId,
        checker: &AckHistory,
    ) {
        // `count_anomalies` runs after this, so a count above the recorded one means a new anomaly.
        let log = &checker.anomalies;
        let (writes, sample, what, why) = if log.lost_to_skew.count > self.anomalies.lost_to_skew {
            (&log.lost_to_skew, Sample::Lost, "lost write of", "a clock is wrong")
        } else if log.conflicts.count > self.anomalies.conflicts {
            (&log.conflicts, Sample::Conflict, "conflict on", "neither write saw the other")
        } else {
            return;
        };
        let Some(hidden) = writes.recent.back() else { return };

        let describe = || {
            let key = ShortKey(hidden.key.clone());
            let loser = describe_write(&write_summary(world, &hidden.loser));
            let winner = describe_write(&write_summary(world, &hidden.winner));
            format!("{what} {key}: {loser} is hidden by {winner}, because {why}")
        };
        let involved = [hidden.loser.version, hidden.winner.version].map(Involved::WriterOf);
        self.mark_operation(world, op, &hidden.key, sample, &involved, describe);
    }

    /// Adds the anomalies since the last call to the counts.
    fn count_anomalies(&mut self, world: &World, checker: &AckHistory) {
        let counts = checker.anomalies.counts();
        let before = std::mem::replace(&mut self.anomalies, counts);
        if counts != before {
            let activity = Activity {
                stale: counts.stale_reads - before.stale_reads,
                conflict: counts.conflicts - before.conflicts,
                lost: counts.lost_writes as i64 - before.lost_writes as i64,
                ..Activity::default()
            };
            self.tape.count(world.now, activity);
        }
    }

    /// Adds a mark to the events of `op`. If `sample` accepts the mark, the tape also keeps the
    /// `involved` operations, so that the page can show their messages.
    fn mark_operation(
        &mut self,
        world: &World,
        op: u64,
        key: &Key,
        sample: Sample,
        involved: &[Involved],
        describe: impl FnOnce() -> String,
    ) {
        // The rank is `None` if the sample declines. A typed operation is shown anyway, so it still
        // gets its mark.
        let rank = self.tape.draw(sample);
        let is_shown = rank.is_some() || self.tape.is_typed(op);
        if !is_shown || !self.tape.has_operation(op) {
            return;
        }

        // A writer is `None` if the tape has dropped it already.
        let mut operations: Vec<Option<u64>> = Vec::new();
        for operation in involved {
            operations.push(match *operation {
                Involved::Itself => Some(op),
                Involved::WriterOf(version) => self.tape.writer_of(version),
            });
        }
        if let Some(rank) = rank {
            // A sample drops its lowest ranks first, so these are kept or dropped together.
            for &op in operations.iter().flatten() {
                self.tape.place(GroupId::Operation(op), sample, rank);
            }
        }

        let kind = match sample {
            Sample::Stale => MarkKind::Stale,
            Sample::Conflict => MarkKind::Conflict,
            Sample::Lost => MarkKind::Lost,
            _ => MarkKind::Failed,
        };
        let key = Some(key_text(key));
        // A position in `ops` has a meaning (the loser, then the winner, say). So the list ends at
        // the first dropped writer instead of skipping it.
        let ops = operations.into_iter().map_while(|op| op).collect();
        self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::Mark {
            kind,
            text: describe(),
            key,
            ops,
        });
    }

    /// Notes that the user has run `op` with `explain`.
    pub fn on_explained(&mut self, OperationId(op): OperationId) {
        self.tape.explain_operation(op);
    }
}

/// An operation that a mark refers to.
#[derive(Clone, Copy)]
enum Involved {
    /// The marked operation.
    Itself,
    /// The operation that wrote this version.
    WriterOf(Version),
}

fn mark(kind: MarkKind, text: String) -> RecordedEvent {
    RecordedEvent::Mark { kind, text, key: None, ops: Vec::new() }
}

fn key_text(key: &Key) -> AsText<ShortKey> {
    AsText(ShortKey(key.clone()))
}

fn describe_write(write: &WriteSummary) -> String {
    match &write.value {
        Some(value) => escape::abbreviated(value),
        None if write.is_deletion => "a delete".to_owned(),
        None => "a long value".to_owned(),
    }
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

/// The number of operations of one command that count as typed. The further ones of a `load` or a
/// long `mput` are sampled like those of simulated clients.
const TYPED_PER_COMMAND: u32 = 16;
/// One change on each of three replicas, for every typed operation.
const ALLOWANCE_PER_COMMAND: u32 = 3 * TYPED_PER_COMMAND;
const MAX_NARRATION: usize = 10_000;

#[cfg(test)]
mod tests;
