//! Records a session for `save` and `kvsim ui`.
//!
//! The recorder only looks: a run has the same event hash with it and without it. A recording follows from the run alone,
//! so a replay makes the same one again. Commands and answers are the exception; they are kept apart, in a transcript
//! that moves over to the replayed cluster.

mod keys;
mod logs;
mod state;
mod tape;
mod traffic;

use std::collections::VecDeque;

use self::keys::TypedKeys;
use self::logs::LogRecorder;
use self::state::StateRecorder;
use self::tape::{GroupId, Sample, Tape};
use super::trace::TraceEvent;
use crate::api::recording::{
    Activity, AsText, OperationStart, RecordedEvent, Recording, RecordingHeader, ShortKey, ShortValue, TimedEvent,
};
use crate::api::{Error, OpReport, WriteSummary};
use crate::cluster::check::ack_history::AckHistory;
use crate::cluster::world::World;
use crate::cluster::{Cluster, push_bounded};
use crate::protocol::envelope::{Envelope, OperationId, RequestId};
use crate::types::{Key, Level, NodeId, Value, Version, escape};

#[derive(Debug, Default)]
pub(in crate::cluster) struct Recorder {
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
    pub is_client_turn: bool,
    typed: TypedKeys,
    /// The numbers of writes lost to conflicts and to clock skew that were recorded.
    losses: [u64; 2],
}

#[doc(hidden)]
impl Cluster {
    /// Starts to record.
    pub fn start_recording(&mut self) {
        self.recorder = Some(Box::new(Recorder { is_state_stale: true, ..Recorder::default() }));
        self.record(Recorder::between_commands);
    }

    /// Returns the recording so far. It has no events unless [`Cluster::start_recording`] was called.
    pub fn recording(&self, title: &str) -> Recording {
        let mut events = Vec::new();
        let mut only_counted = 0;
        if let Some(Recorder { transcript, tape, typed, .. }) = self.recorder.as_deref() {
            events.extend(transcript.iter().map(|(_, event)| event.clone()));
            events.extend(tape.events(self.world.now).chain(typed.events.iter().cloned()));
            only_counted = tape.only_counted();
        }
        events.sort_by_key(|event| (event.virtual_us, event.sequence));

        let seed = Some(self.world.config.seed.to_string());
        let event_hash = Some(format!("{:016x}", self.event_hash()));
        let header =
            RecordingHeader { title: title.to_owned(), seed, event_hash, virtual_us: self.world.now, only_counted };
        Recording { header, events }
    }

    /// Returns the counts of everything since the recording began.
    pub fn activity(&self) -> Activity {
        self.recorder.as_ref().map(|recorder| recorder.tape.totals()).unwrap_or_default()
    }

    /// Adds a command, an answer or a part of a lesson to the transcript. `event` is called only while recording.
    pub fn narrate(&mut self, event: impl FnOnce() -> RecordedEvent) {
        let position = self.transcript_position() + 1;
        self.record(|recorder, world| {
            recorder.between_commands(world);
            let event = TimedEvent { virtual_us: world.now, sequence: recorder.tape.sequence, event: event() };
            push_bounded(&mut recorder.transcript, (position, event), MAX_TRANSCRIPT);
        });
    }

    /// Replaces the last entry of the transcript, and keeps its time.
    pub fn amend_transcript(&mut self, event: RecordedEvent) {
        self.record(|recorder, _| {
            if let Some((_, last)) = recorder.transcript.back_mut() {
                last.event = event;
            }
        });
    }

    /// Returns the position of the last entry of the transcript.
    pub fn transcript_position(&self) -> u64 {
        self.recorder.as_ref().and_then(|recorder| recorder.transcript.back()).map_or(0, |(position, _)| *position)
    }

    /// Takes the transcript of the cluster that this one has replayed: the entries before position `end` and up to now.
    pub fn take_transcript(&mut self, original: &mut Cluster, end: u64) {
        let (Some(new), Some(old)) = (&mut self.recorder, &mut original.recorder) else { return };
        new.transcript = std::mem::take(&mut old.transcript);
        new.transcript.retain(|(position, event)| *position < end && event.virtual_us <= self.world.now);
        // The replay may have fewer events than the original. No entry may sort after events that are still to come.
        for (_, event) in &mut new.transcript {
            event.sequence = event.sequence.min(new.tape.sequence);
        }
    }

    /// Calls `act` if the cluster is recording.
    #[inline]
    pub(in crate::cluster) fn record<T>(&mut self, act: impl FnOnce(&mut Recorder, &World) -> T) -> Option<T> {
        // Campaigns do not record, and are some percent slower with this code inside their loop.
        #[cold]
        #[inline(never)]
        fn out_of_line<T>(act: impl FnOnce() -> T) -> T {
            act()
        }
        self.recorder.as_deref_mut().map(|recorder| out_of_line(|| act(recorder, &self.world)))
    }
}

impl Recorder {
    pub fn between_commands(&mut self, world: &World) {
        self.typed_left = TYPED_PER_COMMAND;
        self.logs.commits_left = COMMITS_PER_COMMAND;
        self.record_untyped_writes(world);
        self.record_state(world, true);
    }

    /// Records what a command has changed, before time moves on.
    pub fn before_event(&mut self, world: &World) {
        if self.is_state_stale {
            self.record_state(world, false);
        }
    }

    pub fn after_event(&mut self, world: &World) {
        self.record_state(world, false);
    }

    fn record_state(&mut self, world: &World, is_forced: bool) {
        if std::mem::take(&mut self.is_state_stale) {
            self.state.record_shape(world, &mut self.tape);
        }
        // A mark follows the state that it describes, so that state must not wait for the rate limit.
        let is_forced = is_forced || !self.marks.is_empty();
        self.state.record_details(world, &mut self.tape, is_forced);
        self.logs.record(world, &mut self.tape, is_forced);
        self.tape.keep(world.now, self.marks.drain(..));
    }

    pub fn on_trace(&mut self, world: &World, event: &TraceEvent) {
        let (kind, what) = match event.kind {
            "commit" | "upkeep" => {
                self.is_state_stale |= event.what == "failed";
                self.logs.on_commit(world, &mut self.tape);
                self.state.figures_limit.has_changed = true;
                return;
            }
            "hint" => return self.on_hint(world, event),
            "suspect" | "refuted" | "dead" | "return" | "left" | "removed" | "depose" => {
                self.state.views_limit.has_changed = true;
                return;
            }
            "fault" | "heal" | "stage" | "change" | "stop" => {
                self.is_state_stale = true;
                return;
            }
            "kill" if event.what.is_empty() => ("fault", "is killed"),
            "kill" => ("fault", "loses power"),
            "restart" => {
                if let Some(node) = event.node {
                    self.record_keys(world, node, "restart");
                }
                ("heal", "restarts")
            }
            "elect" => ("election", &*format!("is elected leader of term {}", event.number)),
            "add" => ("ring", "begins to join the ring"),
            "remove" => ("ring", "begins to leave the ring"),
            _ => return,
        };

        self.is_state_stale = true;
        let label = event.node.map(|node| world.label(node)).unwrap_or_default();
        self.marks.push(mark(kind, format!("{label} {what}")));
    }

    fn on_hint(&mut self, world: &World, event: &TraceEvent) {
        self.state.figures_limit.has_changed = true;
        let key = event.key.as_ref().filter(|key| self.follows(key));
        let (Some(node), Some(target), Some(key)) = (event.node, event.peer, key) else { return };

        let node = world.shared_label(node);
        let target = world.shared_label(target);
        let group = GroupId::Single(self.tape.sequence);
        self.tape.offer(group, Sample::TypedKeys);
        self.tape.push(group, world.now, || RecordedEvent::Hint { node, target, key: text(key), what: event.what });
    }

    /// Records that a message leaves, and returns its number.
    pub fn on_send(&mut self, world: &World, envelope: &Envelope) -> u32 {
        self.tape.count(world.now, Activity { messages: u64::from(envelope.travels()), ..Activity::default() });
        // The numbers wrap around to 1, since 0 is `UNRECORDED`.
        self.messages = self.messages.checked_add(1).unwrap_or(1);
        let id = self.messages;
        let op = operation_of(envelope);
        let group = op.map_or(GroupId::Message(id), GroupId::Operation);

        // A message of an operation stays or goes with that operation. Any other is sampled on its own.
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
            return UNRECORDED;
        }

        let from = world.shared_label(envelope.from);
        let to = world.shared_label(envelope.to);
        let what = envelope.name();
        let key = envelope.key().map(text);
        let version = envelope.body.version().map(AsText);
        self.tape.push(group, world.now, || RecordedEvent::Send { id, from, to, what, op, key, version });
        id
    }

    /// Records that the message with the number `id` has arrived or is lost.
    pub fn on_arrive(&mut self, world: &World, envelope: &Envelope, id: u32, trace_kind: &str) {
        if id == UNRECORDED {
            return;
        }
        let fate = match trace_kind {
            "drop" => "dropped",
            "cut" => "cut",
            _ => "delivered",
        };
        let group = operation_of(envelope).map_or(GroupId::Message(id), GroupId::Operation);
        self.tape.push(group, world.now, || RecordedEvent::Arrive { id, fate });
    }

    pub fn on_start(
        &mut self,
        world: &World,
        OperationId(op): OperationId,
        coordinator: NodeId,
        (what, key, value): (&'static str, &Key, Option<&Value>),
        level: Level,
    ) {
        let is_typed = !self.is_client_turn && self.typed_left > 0;
        let replicas = world.topology.replicas(key.token()).as_slice();
        self.tape.start_operation(op, is_typed);
        if is_typed {
            self.typed_left -= 1;
            self.follow(world, key, replicas);
        } else {
            self.logs.commits_left = 0;
        }

        let node = world.shared_label(coordinator);
        let needed = level.need(replicas.len());
        let replicas = replicas.iter().map(|node| world.shared_label(*node)).collect();
        let token = format!("{:016x}", key.token().0);
        let key = text(key);
        let value = value.map(ShortValue::text);
        let start = OperationStart { op, node, what, key, token, value, replicas, needed, sample: !is_typed };
        self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::Start(Box::new(start)));
    }

    /// Counts an operation that no node took.
    pub fn on_refused(&mut self, world: &World) {
        self.tape.count(world.now, Activity { failed: 1, ..Activity::default() });
    }

    #[cold]
    pub fn on_end(
        &mut self,
        world: &World,
        OperationId(op): OperationId,
        key: &Key,
        outcome: &'static str,
        answer: &Result<OpReport, Error>,
    ) {
        let (acks, version, value, missed) = match answer {
            Ok(OpReport::Written(write)) => (write.acks.clone(), Some(write.version), None, None),
            Ok(OpReport::Read(read)) => (read.acks.clone(), read.version, read.value.as_ref(), read.missed.as_ref()),
            Err(
                Error::WriteTimeout { acks, .. } | Error::ReadTimeout { acks, .. } | Error::ReplicaDisks { acks, .. },
            ) => (acks.clone(), None, None, None),
            Err(_) => (Vec::new(), None, None, None),
        };
        let value = value.map(ShortValue::text);
        let error = answer.as_ref().err().map(|error| error.code().name());
        let end = RecordedEvent::End { op, outcome, acks, version: version.map(AsText), value, error };
        self.tape.push(GroupId::Operation(op), world.now, || end);

        // A read has a version too, but `writer_of` must find only the operation that wrote it.
        let is_write = matches!(answer, Ok(OpReport::Written(_)));
        self.tape.end_operation(op, if is_write { version } else { None });

        let ok = u64::from(answer.is_ok());
        let failed = u64::from(answer.is_err());
        let stale = u64::from(missed.is_some());
        self.tape.count(world.now, Activity { ok, failed, stale, ..Activity::default() });

        let name = ShortKey(key.clone());
        if let Some(missed) = missed {
            let describe = || format!("stale read of {name}: {} was already acknowledged", written(&missed.write));
            self.mark_operation(world, op, key, Sample::Stale, &[None, Some(missed.write.version)], describe);
        } else if let Err(error) = answer {
            let describe = || format!("{name}: {}", error.diagnostic().summary());
            self.mark_operation(world, op, key, Sample::Failed, &[None], describe);
        }
    }

    /// Records the writes that are lost by the acknowledgement of `op`.
    #[cold]
    pub fn on_losses(&mut self, world: &World, OperationId(op): OperationId, acks: &AckHistory) {
        let kinds = [(&acks.lost_to_conflict, "neither write saw the other"), (&acks.lost_to_skew, "a clock is wrong")];
        let known = std::mem::replace(&mut self.losses, kinds.map(|(losses, _)| losses.count));
        for ((losses, why), known) in kinds.into_iter().zip(known) {
            if losses.count <= known {
                continue;
            }
            let Some(loss) = losses.newest.back() else { continue };
            self.tape.count(world.now, Activity { lost: losses.count - known, ..Activity::default() });
            let describe = || {
                let lost = written(&world.write_summary(&loss.lost));
                let winner = written(&world.write_summary(&loss.winner));
                format!("lost write of {}: {lost} is hidden by {winner}; {why}", ShortKey(loss.key.clone()))
            };
            let versions = [Some(loss.lost.version), Some(loss.winner.version)];
            self.mark_operation(world, op, &loss.key, Sample::Lost, &versions, describe);
        }
    }

    /// Marks `op`, and keeps the operations that are involved: the writers of `versions`, and for `None` itself.
    fn mark_operation(
        &mut self,
        world: &World,
        op: u64,
        key: &Key,
        sample: Sample,
        versions: &[Option<Version>],
        describe: impl FnOnce() -> String,
    ) {
        let rank = self.tape.draw(sample);
        // A typed operation is shown anyway, so it gets its mark even if the sample does not take it.
        if rank.is_none() && !self.tape.is_typed(op) {
            return;
        }

        let writer = |version: &Option<Version>| version.map_or(Some(op), |version| self.tape.writer_of(version));
        let involved: Vec<Option<u64>> = versions.iter().map(writer).collect();
        if let Some(rank) = rank {
            // With one rank they all leave the sample at the same time.
            for &op in involved.iter().flatten() {
                self.tape.place(GroupId::Operation(op), sample, rank);
            }
        }

        let kind = match sample {
            Sample::Stale => "stale",
            Sample::Lost => "lost",
            _ => "failed",
        };
        let key = Some(text(key));
        let ops = involved.into_iter().map_while(|op| op).collect();
        self.tape.push(GroupId::Operation(op), world.now, || RecordedEvent::Mark { kind, text: describe(), key, ops });
    }

    pub fn on_explained(&mut self, OperationId(op): OperationId) {
        self.tape.explain_operation(op);
    }
}

fn mark(kind: &'static str, text: String) -> RecordedEvent {
    RecordedEvent::Mark { kind, text, key: None, ops: Vec::new() }
}

fn text(key: &Key) -> AsText<ShortKey> {
    AsText(ShortKey(key.clone()))
}

fn written(write: &WriteSummary) -> String {
    let otherwise = if write.is_deletion { "a delete" } else { "a long value" };
    write.value.as_ref().map_or_else(|| otherwise.to_owned(), |value| escape::abbreviated(value))
}

fn operation_of(envelope: &Envelope) -> Option<u64> {
    if let RequestId::Task { operation, .. } = envelope.request_id { Some(operation.0) } else { None }
}

/// The number of a message that is not recorded.
pub(in crate::cluster) const UNRECORDED: u32 = 0;
/// The further operations of a `load` or a long `mput` are sampled like those of simulated clients.
const TYPED_PER_COMMAND: u32 = 16;
/// Enough for the typed operations of a command, on three replicas.
const COMMITS_PER_COMMAND: u32 = 3 * TYPED_PER_COMMAND;
const MAX_TRANSCRIPT: usize = 10_000;
