//! Records a session for `save` and `kvsim ui`.
//!
//! The recorder only looks: a run has the same event hash with it and without it. It follows from the run alone, so a
//! replay makes the same recording again. Commands and answers are the exception; they are kept apart, in a transcript
//! that moves over to the replayed cluster.

mod keys;
mod logs;
mod state;
mod tape;
mod traffic;

use std::collections::VecDeque;

pub use state::{figures_event, network_event, view_of};

use super::ack_history::AckHistory;
use super::{Cluster, OpReport, OperationId, Simulation, WriteSummary};
use crate::error::Error;
use crate::node::Node;
use crate::protocol::envelope::{Envelope, RequestId};
use crate::sim::recording::{
    Activity, AsText, Label, OperationStart, RecordedEvent, Recording, RecordingHeader, ShortKey, ShortValue,
    TimedEvent,
};
use crate::sim::trace::TraceEvent;
use crate::types::{Key, Level, NodeId, Value, Version, escape};
use keys::TypedKeys;
use logs::LogRecorder;
use state::StateRecorder;
use tape::{GroupId, Sample, Tape};

#[derive(Debug, Default)]
pub(super) struct Recorder {
    tape: Tape,
    state: StateRecorder,
    logs: LogRecorder,
    /// True if the ring, a fault or the state of a node may have changed.
    is_state_stale: bool,
    /// Marks that wait for that change to be recorded.
    marks: Vec<RecordedEvent>,
    /// Commands, answers and paragraphs, each with its position. The oldest are dropped.
    transcript: VecDeque<(u64, TimedEvent)>,
    messages: u32,
    /// The number of operations of this command that still count as typed.
    typed_left: u32,
    /// True while a simulated client starts its operation.
    pub(super) is_client_turn: bool,
    typed: TypedKeys,
    /// The writes lost to conflicts and to clock skew that were recorded.
    losses: [u64; 2],
}

impl Cluster {
    /// Starts to record.
    pub fn start_recording(&mut self) {
        self.recorder = Some(Box::new(Recorder { is_state_stale: true, ..Recorder::default() }));
        self.record(Recorder::between_commands);
    }

    /// Returns the recording so far. It has no events unless [`Cluster::start_recording`] was called.
    pub fn recording(&self, title: &str) -> Recording {
        let mut events = Vec::new();
        if let Some(recorder) = &self.recorder {
            events.extend(recorder.transcript.iter().map(|(_, event)| event.clone()));
            events.extend(recorder.tape.events(self.now).chain(recorder.typed.events.iter().cloned()));
        }
        events.sort_by_key(|event| (event.virtual_us, event.sequence));
        let (seed, event_hash) = (Some(self.config.seed.to_string()), Some(format!("{:016x}", self.event_hash())));
        let only_counted = self.recorder.as_ref().map_or(0, |recorder| recorder.tape.only_counted());
        Recording {
            header: RecordingHeader { title: title.to_owned(), seed, event_hash, virtual_us: self.now, only_counted },
            events,
        }
    }

    /// Returns the counts of everything since the recording began.
    pub fn activity(&self) -> Activity {
        self.recorder.as_ref().map(|recorder| recorder.tape.totals()).unwrap_or_default()
    }

    /// Adds a command, an answer or a part of a lesson to the transcript. `event` is called only while recording.
    pub fn narrate(&mut self, event: impl FnOnce() -> RecordedEvent) {
        let position = self.transcript_position() + 1;
        self.record(|recorder, simulation| {
            recorder.between_commands(simulation);
            let event = TimedEvent { virtual_us: simulation.now, sequence: recorder.tape.sequence, event: event() };
            recorder.transcript.push_back((position, event));
            if recorder.transcript.len() > MAX_TRANSCRIPT {
                recorder.transcript.pop_front();
            }
        });
    }

    /// Replaces the last entry of the transcript, and keeps its time.
    pub fn amend_transcript(&mut self, event: RecordedEvent) {
        if let Some((_, last)) = self.recorder.as_mut().and_then(|recorder| recorder.transcript.back_mut()) {
            last.event = event;
        }
    }

    /// Returns the position of the last entry of the transcript.
    pub fn transcript_position(&self) -> u64 {
        self.recorder.as_ref().and_then(|recorder| recorder.transcript.back()).map_or(0, |(position, _)| *position)
    }

    /// Takes the transcript of the cluster that this one has replayed: the entries before position `end` and up to now.
    pub fn take_transcript(&mut self, original: &mut Cluster, end: u64) {
        let (Some(new), Some(old)) = (&mut self.recorder, &mut original.recorder) else { return };
        new.transcript = std::mem::take(&mut old.transcript);
        new.transcript.retain(|(position, event)| *position < end && event.virtual_us <= self.simulation.now);
        new.transcript.iter_mut().for_each(|(_, event)| event.sequence = event.sequence.min(new.tape.sequence));
    }

    #[inline]
    pub(super) fn record<T>(&mut self, act: impl FnOnce(&mut Recorder, &Simulation) -> T) -> Option<T> {
        // Campaigns do not record, and are some percent slower with this code inside their loop.
        #[cold]
        #[inline(never)]
        fn apart<T>(act: impl FnOnce() -> T) -> T {
            act()
        }
        self.recorder.as_deref_mut().map(|recorder| apart(|| act(recorder, &self.simulation)))
    }
}

impl Recorder {
    pub(super) fn between_commands(&mut self, simulation: &Simulation) {
        self.typed_left = TYPED_PER_COMMAND;
        self.logs.commits_left = COMMITS_PER_COMMAND;
        self.record_untyped_writes(simulation);
        self.record_state(simulation, true);
    }

    /// Records what a command has changed, before time moves on.
    pub(super) fn before_event(&mut self, simulation: &Simulation) {
        if self.is_state_stale {
            self.record_state(simulation, false);
        }
    }

    pub(super) fn after_event(&mut self, simulation: &Simulation) {
        self.record_state(simulation, false);
    }

    fn record_state(&mut self, simulation: &Simulation, is_forced: bool) {
        if std::mem::take(&mut self.is_state_stale) {
            self.state.record_shape(simulation, &mut self.tape);
        }
        self.state.record_details(simulation, &mut self.tape, is_forced || !self.marks.is_empty());
        self.logs.record(simulation, &mut self.tape, is_forced || !self.marks.is_empty());
        self.marks.drain(..).for_each(|mark| self.tape.keep(simulation.now, mark));
    }

    pub(super) fn on_trace(&mut self, simulation: &Simulation, event: &TraceEvent) {
        let node = || event.node.map(|node| simulation.label(node)).unwrap_or_default();
        let (kind, text) = match event.kind {
            "commit" | "upkeep" => {
                self.is_state_stale |= event.what == "failed";
                self.logs.on_commit(simulation, &mut self.tape);
                return self.state.figures_limit.has_changed = true;
            }
            "hint" => return self.on_hint(simulation, event),
            "suspect" | "refuted" | "dead" | "return" | "left" | "removed" | "depose" => {
                return self.state.views_limit.has_changed = true;
            }
            "fault" | "heal" | "stage" | "change" | "stop" => return self.is_state_stale = true,
            "kill" if event.what.is_empty() => ("fault", format!("{} is killed", node())),
            "kill" => ("fault", format!("{} loses its power", node())),
            "restart" => {
                event.node.into_iter().for_each(|node| self.record_keys(simulation, node, "restart"));
                ("heal", format!("{} starts again", node()))
            }
            "elect" => ("election", format!("{} is elected leader of term {}", node(), event.number)),
            "add" => ("ring", format!("{} begins to join the ring", node())),
            "remove" => ("ring", format!("{} begins to leave the ring", node())),
            _ => return,
        };
        self.is_state_stale = true;
        self.marks.push(mark(kind, text));
    }

    fn on_hint(&mut self, simulation: &Simulation, event: &TraceEvent) {
        self.state.figures_limit.has_changed = true;
        if let (Some(node), Some(target), Some(key)) = (event.node, event.peer, &event.key)
            && self.follows(key)
        {
            let [node, target] = [node, target].map(|id| simulation.shared_label(id));
            self.push(simulation, None, RecordedEvent::Hint { node, target, key: text(key), what: event.what });
        }
    }

    /// Records that a message leaves, and returns its number.
    pub(super) fn on_send(&mut self, simulation: &Simulation, envelope: &Envelope) -> u32 {
        self.tape.count(simulation.now, Activity { messages: u64::from(envelope.travels()), ..Activity::default() });
        self.messages = self.messages.checked_add(1).unwrap_or(1);
        let (id, op) = (self.messages, operation_of(envelope));
        let group = op.map_or(GroupId::Message(id), GroupId::Operation);
        match op {
            Some(_) => {}
            None if !envelope.travels() => {}
            None if envelope.is_chatter() => self.tape.offer(group, Sample::Gossip),
            None if envelope.key().is_some_and(|key| self.follows(key)) => self.tape.offer(group, Sample::TypedKeys),
            None => self.tape.offer(group, Sample::Background),
        }
        if !self.tape.has_room(group) {
            return UNRECORDED;
        }
        self.tape.push(group, simulation.now, || RecordedEvent::Send {
            id,
            from: simulation.shared_label(envelope.from),
            to: simulation.shared_label(envelope.to),
            what: envelope.name(),
            op,
            key: envelope.key().map(text),
            version: envelope.body.version().map(AsText),
        });
        id
    }

    pub(super) fn on_arrive(&mut self, simulation: &Simulation, envelope: &Envelope, id: u32, trace_kind: &str) {
        if id != UNRECORDED {
            let fate = match trace_kind {
                "drop" => "dropped",
                "cut" => "cut",
                _ => "delivered",
            };
            let group = operation_of(envelope).map_or(GroupId::Message(id), GroupId::Operation);
            self.tape.push(group, simulation.now, || RecordedEvent::Arrive { id, fate });
        }
    }

    pub(super) fn after_agent(&mut self, simulation: &Simulation, node: NodeId) {
        self.state.check_leader(simulation, node);
    }

    /// Adds an event about a key to its operation, or without one to the sample for typed keys.
    fn push(&mut self, simulation: &Simulation, op: Option<u64>, event: RecordedEvent) {
        let group = op.map_or(GroupId::Single(self.tape.sequence), GroupId::Operation);
        if op.is_none() {
            self.tape.offer(group, Sample::TypedKeys);
        }
        self.tape.push(group, simulation.now, || event);
    }

    pub(super) fn on_start(
        &mut self,
        simulation: &Simulation,
        OperationId(op): OperationId,
        coordinator: NodeId,
        (what, key, value): (&'static str, &Key, Option<&Value>),
        level: Level,
    ) {
        let is_typed = !self.is_client_turn && self.typed_left > 0;
        let replicas = simulation.topology.replicas(key.token()).as_slice();
        self.tape.start_operation(op, is_typed);
        if is_typed {
            self.typed_left -= 1;
            self.follow(simulation, key, replicas);
        } else {
            self.logs.commits_left = 0;
        }
        let start = OperationStart {
            op,
            node: simulation.shared_label(coordinator),
            what,
            key: text(key),
            token: format!("{:016x}", key.token().0),
            value: value.map(ShortValue::text),
            replicas: replicas.iter().map(|node| simulation.shared_label(*node)).collect(),
            needed: level.need(replicas.len()),
            sample: !is_typed,
        };
        self.push(simulation, Some(op), RecordedEvent::Start(Box::new(start)));
    }

    /// Counts an operation that no node took.
    pub(super) fn on_refused(&mut self, simulation: &Simulation) {
        self.tape.count(simulation.now, Activity { failed: 1, ..Activity::default() });
    }

    #[cold]
    pub(super) fn on_end(
        &mut self,
        simulation: &Simulation,
        OperationId(op): OperationId,
        key: &Key,
        outcome: &'static str,
        answer: &Result<OpReport, Error>,
    ) {
        let (acks, version, value, missed) = match answer {
            Ok(OpReport::Written(write)) => (write.acks.clone(), Some(write.version), None, None),
            Ok(OpReport::Read(read)) => (read.acks.clone(), read.version, read.value.as_ref(), read.missed.as_ref()),
            Err(Error::WriteTimeout { acks, .. } | Error::ReadTimeout { acks, .. }) => (acks.clone(), None, None, None),
            Err(_) => (Vec::new(), None, None, None),
        };
        let (value, error) = (value.map(ShortValue::text), answer.as_ref().err().map(Error::code));
        self.push(
            simulation,
            Some(op),
            RecordedEvent::End { op, outcome, acks, version: version.map(AsText), value, error },
        );
        self.tape.end_operation(op, version.filter(|_| matches!(answer, Ok(OpReport::Written(_)))));
        let [ok, failed, stale] = [answer.is_ok(), answer.is_err(), missed.is_some()].map(u64::from);
        self.tape.count(simulation.now, Activity { ok, failed, stale, ..Activity::default() });
        let name = ShortKey(key.clone());
        if let Some(missed) = missed {
            let describe = || format!("stale read of {name}: {} was acknowledged before", written(&missed.write));
            self.mark_operation(simulation, op, key, Sample::Stale, [None, Some(missed.write.version)], describe);
        } else if let Err(error) = answer {
            let describe = || format!("{name}: {}", error.to_string().split("; ").next().unwrap_or_default());
            self.mark_operation(simulation, op, key, Sample::Failed, [None], describe);
        }
    }

    /// Records the writes that the acknowledgement of `op` has made lost.
    #[cold]
    pub(super) fn on_losses(&mut self, simulation: &Simulation, OperationId(op): OperationId, ledger: &AckHistory) {
        let kinds =
            [(&ledger.lost_to_conflict, "neither write saw the other"), (&ledger.lost_to_skew, "a clock is wrong")];
        let known = std::mem::replace(&mut self.losses, kinds.map(|(losses, _)| losses.count));
        for ((losses, why), known) in kinds.into_iter().zip(known) {
            let Some(loss) = losses.newest.back().filter(|_| losses.count > known) else { continue };
            self.tape.count(simulation.now, Activity { lost: losses.count - known, ..Activity::default() });
            let describe = || {
                let [lost, winner] = [&loss.lost, &loss.winner].map(|write| written(&simulation.write_summary(write)));
                format!("lost write of {}: {lost} is hidden by {winner}; {why}", ShortKey(loss.key.clone()))
            };
            let versions = [Some(loss.lost.version), Some(loss.winner.version)];
            self.mark_operation(simulation, op, &loss.key, Sample::Lost, versions, describe);
        }
    }

    /// Marks `op`, and keeps the operations that are involved: the writers of `versions`, and for `None` itself.
    fn mark_operation<const N: usize>(
        &mut self,
        simulation: &Simulation,
        op: u64,
        key: &Key,
        sample: Sample,
        versions: [Option<Version>; N],
        describe: impl FnOnce() -> String,
    ) {
        let rank = self.tape.draw(sample);
        if rank.is_none() && !self.tape.is_typed(op) {
            return;
        }
        let involved = versions.map(|version| version.map_or(Some(op), |version| self.tape.writer_of(version)));
        let ops: Vec<u64> = involved.into_iter().map_while(|op| op).collect();
        if let Some(rank) = rank {
            involved.into_iter().flatten().for_each(|op| self.tape.place(GroupId::Operation(op), sample, rank));
        }
        let kind = match sample {
            Sample::Stale => "stale",
            Sample::Lost => "lost",
            _ => "failed",
        };
        self.push(simulation, Some(op), RecordedEvent::Mark { kind, text: describe(), key: Some(text(key)), ops });
    }

    pub(super) fn on_explained(&mut self, OperationId(op): OperationId) {
        self.tape.explain_operation(op);
    }
}

impl Simulation {
    fn shared_label(&self, node: NodeId) -> Label {
        self.labels.get(&node).cloned().unwrap_or_else(|| self.label(node).into())
    }

    fn running_nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter_map(|host| Some(&host.process.as_ref()?.node))
    }
}

fn mark(kind: &'static str, text: String) -> RecordedEvent {
    RecordedEvent::Mark { kind, text, key: None, ops: Vec::new() }
}

fn text(key: &Key) -> AsText<ShortKey> {
    AsText(ShortKey(key.clone()))
}

fn written(write: &WriteSummary) -> String {
    match &write.value {
        Some(value) => escape::abbreviated(value),
        None if write.is_deletion => "a delete".to_owned(),
        None => "a long value".to_owned(),
    }
}

fn operation_of(envelope: &Envelope) -> Option<u64> {
    if let RequestId::Task { operation, .. } = envelope.request_id { Some(operation.0) } else { None }
}

/// The number of a message that is not recorded.
pub(super) const UNRECORDED: u32 = 0;
/// The further operations of a `load` or a long `mput` are sampled like those of simulated clients.
const TYPED_PER_COMMAND: u32 = 16;
/// Enough for the typed operations of a command, on three replicas.
const COMMITS_PER_COMMAND: u32 = 3 * TYPED_PER_COMMAND;
const MAX_TRANSCRIPT: usize = 10_000;
