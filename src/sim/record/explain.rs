//! Presents the trace for the `events`, `step` and `explain` commands.
//!
//! An event is shown as its node, a one-word kind and the details: `node3 suspect node1 phi 8.1`.
//! The meaning of an event's `number` depends on its kind. For the events of a client operation it
//! is the operation's id; `describe_number` lists the others.

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{NodeId, Time};

use super::digest::NO_OPERATION;
use super::trace::{EventKind as Kind, EventTopic, Trace, TraceEvent};
use crate::api::{
    Error, EventReport, Explanation, MessageEnd, OpReport, TracedMessage, TracedPhase,
    TracedStorage,
};
use crate::world::World;
use crate::world::observation::FaultUnit;

impl Trace {
    /// Reconstructs the course of a finished operation from the trace.
    pub(crate) fn explain(
        &self,
        world: &World,
        id: OperationId,
        key: &[u8],
        started: Time,
        answer: Result<OpReport, Error>,
    ) -> Result<Explanation, Error> {
        let placement = world.locate(key)?;
        let (coordinator, messages) = self.messages_of(world, id);

        // Find the replicas that got no message because the coordinator believes them to be dead.
        let mut taken_for_dead = Vec::new();
        for name in &placement.replicas {
            if messages.iter().all(|message| message.to != *name)
                && let Some(coordinator) = coordinator
                && let Ok(node) = world.hosts.find(name)
                && !world.hosts.is_believed_alive(coordinator, node)
            {
                taken_for_dead.push(name.clone());
            }
        }

        let hints = self.latest(usize::MAX, None, Some(Kind::Hint));
        let hints = hints
            .into_iter()
            .filter(|event| event.number == id.0 && event.what == EventTopic::HintKept);
        let coordinator_name = match coordinator {
            Some(node) => world.hosts.name(node),
            None => String::new(),
        };
        Ok(Explanation {
            phases: self.phases(id),
            taken_for_dead,
            hinted: world.hosts.names_of(hints.flat_map(|event| &event.peer)),
            placement,
            levels: world.config.levels,
            coordinator: coordinator_name,
            started,
            took: world.now.since(started),
            messages,
            storage: TracedStorage::default(),
            answer,
        })
    }

    /// Returns the phases that a request has begun, as far as they are still in the trace.
    pub(crate) fn phases(&self, id: OperationId) -> Vec<TracedPhase> {
        let mut phases = Vec::new();
        for event in self.latest(usize::MAX, None, Some(Kind::Phase)) {
            if event.number == id.0
                && let EventTopic::Phase(phase) = event.what
            {
                // A phase event keeps its round trips in the `digest` field.
                phases.push(TracedPhase { phase, started: event.at, round_trips: event.digest });
            }
        }
        phases
    }

    /// Returns the messages of all operations on `key` that are still in the trace, in the order of
    /// sending.
    pub(crate) fn messages_about(&self, world: &World, key: &[u8]) -> Vec<TracedMessage> {
        let mut messages = Vec::new();
        for start in self.latest(usize::MAX, None, Some(Kind::Start)) {
            if start.key.as_ref().is_some_and(|other| other.bytes() == key) {
                let (_, operation_messages) = self.messages_of(world, OperationId(start.number));
                messages.extend(operation_messages);
            }
        }
        messages.sort_by_key(|message| message.sent);
        messages
    }

    /// Returns the coordinator of an operation, and its messages in the order of sending.
    fn messages_of(&self, world: &World, id: OperationId) -> (Option<NodeId>, Vec<TracedMessage>) {
        let mut coordinator = None;
        let mut messages = Vec::new();
        for event in self.latest(usize::MAX, None, None) {
            if event.number != id.0 {
                continue;
            }
            let &TraceEvent { at, node: Some(node), kind, what, version, .. } = event else {
                continue;
            };
            if kind == Kind::Start {
                coordinator = Some(node);
            }

            let EventTopic::Message(what) = what else { continue };
            let message = |from, to, end| TracedMessage {
                sent: at,
                end,
                from: world.hosts.name(from),
                to: world.hosts.name(to),
                kind: what,
                version,
            };
            match (kind, event.peer) {
                (Kind::Send | Kind::Duplicate, Some(peer)) => {
                    messages.push(message(node, peer, MessageEnd::InFlight))
                }
                (Kind::Local, Some(_)) => {
                    messages.push(message(node, node, MessageEnd::Arrived(at)))
                }
                (Kind::Deliver | Kind::Drop | Kind::Cut, Some(peer)) => {
                    // Here `node` is the receiver. The trace does not say which message this was,
                    // so take the oldest one in flight that matches.
                    let from = world.hosts.name(peer);
                    let to = world.hosts.name(node);
                    let is_match = |sent: &TracedMessage| {
                        sent.from == from
                            && sent.to == to
                            && sent.kind == what
                            && sent.end == MessageEnd::InFlight
                    };
                    if let Some(message) = messages.iter_mut().find(|sent| is_match(sent)) {
                        message.end = if kind == Kind::Deliver {
                            MessageEnd::Arrived(at)
                        } else {
                            MessageEnd::Lost(at)
                        };
                    }
                }
                _ => {}
            }
        }
        (coordinator, messages)
    }
}

impl TracedMessage {
    /// Sorts messages by arrival or loss time, or by send time if they are still in flight.
    pub fn in_order(messages: &[TracedMessage]) -> Vec<(Time, &TracedMessage)> {
        let time = |message: &TracedMessage| match message.end {
            MessageEnd::InFlight => message.sent,
            MessageEnd::Arrived(at) | MessageEnd::Lost(at) => at,
        };
        let mut timed: Vec<_> = messages.iter().map(|message| (time(message), message)).collect();
        timed.sort_by_key(|(at, _)| *at);
        timed
    }
}

/// Describes the number of an event, whose meaning depends on the kind.
fn describe_number(&TraceEvent { kind, what, number, unit, .. }: &TraceEvent) -> Option<String> {
    let counted = |one, many| format!("{number} {}", if number == 1 { one } else { many });
    Some(match kind {
        // A message of a ring change or a hint has its request's id, with the `NO_OPERATION` bit
        // set. A message between agents has only that bit, and shows no number.
        Kind::Send
        | Kind::Deliver
        | Kind::Local
        | Kind::Drop
        | Kind::Cut
        | Kind::Duplicate
        | Kind::Phase
            if number != NO_OPERATION =>
        {
            format!("#{}", number & !NO_OPERATION)
        }
        Kind::Start | Kind::Answer => format!("#{number}"),
        // The number is 0 if the hint event names no operation.
        Kind::Hint if number > 0 => format!("#{number}"),
        Kind::Elect => format!("term {number}: becomes leader"),
        Kind::Depose => format!("term {number}: steps down"),
        // The trace stores integers: phi in thousandths, and faults as `FaultUnit` says.
        Kind::Suspect => format!("phi {:.1}", number as f64 / 1_000.0),
        Kind::Refuted | Kind::Return => format!("incarnation {number}"),
        Kind::Raise => format!("its own incarnation to {number}"),
        Kind::Commit => format!("for {}", counted("reply", "replies")),
        Kind::Change if what == EventTopic::Repaired => counted("version", "versions"),
        Kind::Stage | Kind::Change | Kind::Replan => format!("epoch {number}"),
        Kind::Add => format!("{number} tokens"),
        Kind::Restart => counted("record", "records"),
        Kind::Fault => match unit? {
            FaultUnit::Probability => format!("{}%", number as f64 / 10_000.0),
            FaultUnit::Factor => format!("{}x", number as f64 / 1_000_000.0),
            FaultUnit::Offset => format!("by {} ms", number as f64 / 1_000.0),
            FaultUnit::Side => number.to_string(),
        },
        _ => return None,
    })
}

/// Describes an event as a line for `events` and `step`.
pub(crate) fn event_report(world: &World, event: &TraceEvent) -> EventReport {
    // In a change event the peer is the node that the change is about, so its name comes first.
    // Only in a takeover does the peer come last, as in other events.
    let is_peer_first = event.kind == Kind::Change && event.what != EventTopic::TakenOver;
    let topic = event.what.name();

    let mut words = Vec::new();
    if is_peer_first && let Some(peer) = event.peer {
        words.push(world.hosts.name(peer));
    }
    if !topic.is_empty() {
        words.push(topic.to_owned());
    }
    if let Some(key) = &event.key {
        words.push(key.bytes().escape_ascii().to_string());
    }
    if !is_peer_first && let Some(peer) = event.peer {
        words.push(describe_peer(event.kind, world.hosts.name(peer)));
    }
    words.extend(describe_number(event));

    let node = event.node.map(|node| world.hosts.name(node));
    EventReport { at: event.at, node, kind: event.kind.name(), detail: words.join(" ") }
}

/// Describes the role of the other node in an event, given its name.
fn describe_peer(kind: Kind, peer: String) -> String {
    match kind {
        Kind::Send | Kind::Duplicate => format!("to {peer}"),
        Kind::Deliver | Kind::Local | Kind::Drop | Kind::Cut | Kind::Change => {
            format!("from {peer}")
        }
        Kind::Dead => format!("{peer} was suspected and stayed silent"),
        Kind::Refuted => format!("{peer} is up after all,"),
        Kind::Return => format!("{peer} is up again,"),
        Kind::Left => format!("{peer} is leaving"),
        Kind::Removed => format!("{peer} is permanently removed"),
        Kind::Hint => format!("for {peer}"),
        _ => peer,
    }
}
