//! Turns observations into the events of the [trace](super). An event is *hashed* into the run's
//! event hash, and *kept* for display. *Chatter*, routine gossip and heartbeats, is only hashed,
//! unless a paused node has missed it.
//!
//! The words of an event are hashed too, so changing one here changes the hash of every seed.

use kvsim_core::node::{Durability, NodeEvent};
use kvsim_core::protocol::agent::{AgentEvent, LeaderTask};
use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::protocol::membership::MembershipEvent;
use kvsim_core::protocol::ring_change::{Change, ChangeOutcome};
use kvsim_core::types::{NodeId, Partition, Time};

use super::EventTopic::{self, Words};
use super::{EventKind, Trace, TraceEvent};
use crate::api::stats::OpStatus;
use crate::api::{Error, OperationKind, stage_name};
use crate::record::digest::{message_digest, message_number};
use crate::world::World;
use crate::world::observation::{ChangeOrigin, Crash, FaultUnit, LossCause, Observation, Sink};

/// The digest of an event that does not hash the contents of its message.
const NO_DIGEST: u64 = 0;

/// The two ends of a message: the `node` at which an event happens, and its `peer`.
#[derive(Clone, Copy)]
struct Ends {
    node: NodeId,
    peer: NodeId,
}

impl Ends {
    fn at_sender(envelope: &Envelope) -> Ends {
        Ends { node: envelope.from, peer: envelope.to }
    }

    fn at_receiver(envelope: &Envelope) -> Ends {
        Ends { node: envelope.to, peer: envelope.from }
    }
}

impl Sink for Trace {
    #[inline(always)]
    fn observe(&mut self, world: &World, observation: Observation) {
        let now = world.now;
        match observation {
            Observation::Sent { envelope, .. } => {
                if envelope.travels() {
                    let ends = Ends::at_sender(envelope);
                    let digest = message_digest(envelope);
                    self.record_message(now, envelope, ends, EventKind::Send, digest);
                }
            }
            Observation::Duplicated(envelope) => {
                let ends = Ends::at_sender(envelope);
                self.record_message(now, envelope, ends, EventKind::Duplicate, NO_DIGEST);
            }
            Observation::Receiving { envelope, number, .. } if envelope.travels() => {
                // The message was hashed when it was sent, so its number identifies it.
                self.hash_numbers([now.0, number]);
                self.keep_message(now, envelope, Ends::at_receiver(envelope), EventKind::Deliver);
            }
            // A node's message to itself has no send event.
            Observation::Receiving { envelope, .. } => {
                let ends = Ends::at_receiver(envelope);
                self.record_message(now, envelope, ends, EventKind::Local, NO_DIGEST);
            }
            // Even chatter is kept here, to show all that a paused node has missed.
            Observation::Lost { envelope, cause: LossCause::Unread, .. } => {
                let ends = Ends::at_receiver(envelope);
                self.record(message_event(now, envelope, ends, EventKind::Drop));
            }
            Observation::Lost { envelope, cause, .. } => {
                let kind = if cause == LossCause::Cut { EventKind::Cut } else { EventKind::Drop };
                self.record_message(now, envelope, Ends::at_receiver(envelope), kind, NO_DIGEST);
            }
            Observation::Partitioned(partition) => self.record_partition(now, partition),
            // These are frequent and make no event, so skip the call of `event_of`.
            Observation::Stepping
            | Observation::Stepped
            | Observation::Playing(_)
            | Observation::Played
            | Observation::Received(_) => {}
            _ => {
                if let Some(event) = event_of(world, observation) {
                    self.record(event);
                }
            }
        }
    }
}

impl Trace {
    /// Hashes a message, and keeps it among the latest events.
    fn record_message(
        &mut self,
        now: Time,
        envelope: &Envelope,
        Ends { node, peer }: Ends,
        kind: EventKind,
        digest: u64,
    ) {
        let numbers = [now.0, node.0.into(), peer.0.into(), message_number(envelope), digest];
        self.hash_fields(numbers, kind, EventTopic::Message(envelope.kind()), envelope.key());
        self.keep_message(now, envelope, Ends { node, peer }, kind);
    }

    /// Keeps a message unless it is chatter: three idle nodes send a hundred of those per second.
    ///
    /// A delivery has its own copy of the details, because the send event may be evicted first.
    #[inline(always)]
    fn keep_message(&mut self, now: Time, envelope: &Envelope, ends: Ends, kind: EventKind) {
        if !self.is_hash_only && !envelope.is_chatter() {
            self.total += 1;
            self.keep(message_event(now, envelope, ends, kind));
        }
    }

    /// Adds an event for each node, with the number of its side.
    fn record_partition(&mut self, now: Time, partition: &Partition) {
        let what =
            if partition.is_one_way { "partition, one way: side" } else { "partition: side" };
        for (side, number) in partition.sides.iter().zip(1..) {
            for &node in side {
                self.record(TraceEvent {
                    what: Words(what),
                    number,
                    unit: Some(FaultUnit::Side),
                    ..event_at(now, node, EventKind::Fault)
                });
            }
        }
    }
}

/// Returns the event for an observation that is not about a message, if it has one.
#[expect(clippy::too_many_lines, reason = "one arm for each variant")]
fn event_of(world: &World, observation: Observation) -> Option<TraceEvent> {
    let now = world.now;
    let at = |node, kind| event_at(now, node, kind);
    let epoch = world.topology.epoch().0;

    Some(match observation {
        Observation::Committed { node, result } => {
            let what = if result.failure.is_some() {
                "failed"
            } else if result.durability == Durability::Synced {
                "synced"
            } else {
                "written"
            };
            TraceEvent {
                what: Words(what),
                number: result.replies as u64,
                ..at(node, EventKind::Commit)
            }
        }
        Observation::Reported { node, event } => node_event(now, node, event)?,

        Observation::Requested { id, client } => {
            let what = OperationKind::from_op(&client.request.op).name();
            TraceEvent {
                what: Words(what),
                key: Some(client.request.key.clone()),
                number: id.0,
                ..at(client.coordinator, EventKind::Start)
            }
        }
        Observation::Answered { id, client, answer } => {
            let what = match OpStatus::from_result(answer) {
                OpStatus::Failed if answer.as_ref().is_err_and(Error::is_unanswered) => {
                    EventTopic::ReadUnanswered
                }
                status => Words(status.name()),
            };
            TraceEvent {
                what,
                key: Some(client.request.key.clone()),
                number: id.0,
                ..at(client.coordinator, EventKind::Answer)
            }
        }

        Observation::Created(member) => {
            TraceEvent { number: member.vnodes.into(), ..at(member.id, EventKind::Add) }
        }
        Observation::Recovered { node, log } => {
            TraceEvent { number: log.records, ..at(node, EventKind::Open) }
        }
        Observation::Restarted { node, log, .. } => {
            TraceEvent { number: log.records, ..at(node, EventKind::Restart) }
        }
        Observation::Leaving(node) => at(node, EventKind::Remove),
        Observation::HostRemoved(node) => at(node, EventKind::Stop),

        Observation::Crashed { node, crash: Crash::PowerLoss } => {
            TraceEvent { what: Words("power loss"), ..at(node, EventKind::Kill) }
        }
        Observation::Crashed { node, .. } => at(node, EventKind::Kill),
        Observation::Damaged { node, damage } => {
            TraceEvent { what: Words(damage.name()), ..at(node, EventKind::Fault) }
        }
        Observation::TrapSprung { node, .. } => {
            TraceEvent { what: Words("trap"), ..at(node, EventKind::Fault) }
        }
        Observation::FaultChanged { node, name, amount, unit, is_on } => {
            let kind = if is_on { EventKind::Fault } else { EventKind::Heal };
            TraceEvent {
                node,
                what: Words(name),
                number: amount,
                unit,
                ..TraceEvent::new(now, kind)
            }
        }

        Observation::VotersAppointed(node) => TraceEvent {
            what: Words("voters appointed"),
            number: epoch,
            ..at(node, EventKind::Change)
        },
        Observation::TopologyChanged { node, .. } => TraceEvent {
            what: Words(stage_name(world.topology.stage())),
            number: epoch,
            ..at(node, EventKind::Stage)
        },
        Observation::ChangeTakenOver { leader, from } => TraceEvent {
            what: EventTopic::TakenOver,
            peer: Some(from),
            number: epoch,
            ..at(leader, EventKind::Change)
        },
        Observation::ChangeLost { leader, origin } => {
            let is_complete = false;
            TraceEvent {
                what: end_topic(origin, is_complete),
                number: epoch,
                ..at(leader, EventKind::Change)
            }
        }
        Observation::ChangeEnded { leader, origin, outcome, .. } => {
            let peer = match *origin {
                ChangeOrigin::Task(LeaderTask::HandOff(node) | LeaderTask::Restore(node)) => {
                    Some(node)
                }
                _ => None,
            };
            // A repair shows how many keys it has copied, and any other change shows the epoch.
            let number = match outcome {
                ChangeOutcome::Complete(moved) if origin.is_repair() => {
                    moved.pairs.values().map(|pair| pair.keys).sum()
                }
                _ => epoch,
            };
            let is_complete = matches!(outcome, ChangeOutcome::Complete(_));
            TraceEvent {
                what: end_topic(origin, is_complete),
                peer,
                number,
                ..at(leader, EventKind::Change)
            }
        }
        _ => return None,
    })
}

fn node_event(now: Time, node: NodeId, event: &NodeEvent) -> Option<TraceEvent> {
    let at = |kind| event_at(now, node, kind);
    Some(match *event {
        NodeEvent::Agent(AgentEvent::Membership(ref event)) => {
            let (kind, peer, number) = membership_event(event);
            TraceEvent { peer, number, ..at(kind) }
        }
        NodeEvent::Agent(AgentEvent::Elected { term }) => {
            TraceEvent { number: term, ..at(EventKind::Elect) }
        }
        NodeEvent::Agent(AgentEvent::Deposed { term }) => {
            TraceEvent { number: term, ..at(EventKind::Depose) }
        }
        NodeEvent::Replanned(epoch) => TraceEvent { number: epoch.0, ..at(EventKind::Replan) },
        NodeEvent::Hint { target, ref key, operation, end } => {
            let number = operation.map_or(0, |id| id.0);
            TraceEvent {
                what: end.map_or(EventTopic::HintKept, |outcome| Words(outcome.name())),
                peer: Some(target),
                key: Some(key.clone()),
                number,
                ..at(EventKind::Hint)
            }
        }
        NodeEvent::RolledBack { witness } => TraceEvent {
            what: Words("log rolled back"),
            peer: Some(witness),
            ..at(EventKind::Fault)
        },
        NodeEvent::Maintained(is_done) => {
            TraceEvent { what: Words(if is_done { "" } else { "failed" }), ..at(EventKind::Upkeep) }
        }
        NodeEvent::Phase { operation, phase, round_trips } => TraceEvent {
            what: EventTopic::Phase(phase),
            number: operation.0,
            digest: round_trips.into(),
            ..at(EventKind::Phase)
        },
        NodeEvent::Agent(_) | NodeEvent::Versioned { .. } | NodeEvent::Adopted => return None,
        NodeEvent::Blocked(_) | NodeEvent::Applied(_) => return None,
    })
}

/// Returns the trace's kind, peer and number for a gossip event. The number is the incarnation, phi
/// in thousandths, or 0 if the event has neither.
fn membership_event(event: &MembershipEvent) -> (EventKind, Option<NodeId>, u64) {
    match *event {
        MembershipEvent::Joined { node } => (EventKind::Meet, Some(node), 0),
        MembershipEvent::Suspected { node, phi } => {
            (EventKind::Suspect, Some(node), (phi * 1_000.0) as u64)
        }
        MembershipEvent::Refuted { node, incarnation } => {
            (EventKind::Refuted, Some(node), incarnation)
        }
        MembershipEvent::Died { node } => (EventKind::Dead, Some(node), 0),
        MembershipEvent::Returned { node, incarnation } => {
            (EventKind::Return, Some(node), incarnation)
        }
        MembershipEvent::Left { node } => (EventKind::Left, Some(node), 0),
        MembershipEvent::Removed { node } => (EventKind::Removed, Some(node), 0),
        MembershipEvent::Raised { incarnation } => (EventKind::Raise, None, incarnation),
    }
}

/// Returns the topic of the end of a change.
fn end_topic(origin: &ChangeOrigin, is_complete: bool) -> EventTopic {
    use ChangeOrigin::{Operator, Resumed, Task};
    let (complete, aborted) = match origin {
        Operator(Change::Add(_)) => ("joining complete", "joining aborted"),
        Operator(Change::Remove(_) | Change::ForceRemove(_)) => {
            ("leaving complete", "leaving aborted")
        }
        Operator(Change::Clear(_)) => ("clearing complete", "clearing aborted"),
        Operator(Change::HandOff(_)) | Task(LeaderTask::HandOff(_)) => {
            ("has handed over", "could not hand over")
        }
        Operator(Change::Restore(_)) | Task(LeaderTask::Restore(_)) => ("restored", "not restored"),
        Operator(Change::Repair) | Task(LeaderTask::Repair) => {
            return if is_complete { EventTopic::Repaired } else { Words("repair aborted") };
        }
        Task(LeaderTask::ReplaceVoters) => ("voters replaced", "voters not replaced"),
        Resumed => ("resumed change complete", "resumed change aborted"),
    };
    Words(if is_complete { complete } else { aborted })
}

/// Describes a message as `node` sees it.
#[inline(always)]
fn message_event(
    now: Time,
    envelope: &Envelope,
    Ends { node, peer }: Ends,
    kind: EventKind,
) -> TraceEvent {
    TraceEvent {
        what: EventTopic::Message(envelope.kind()),
        peer: Some(peer),
        key: envelope.key().cloned(),
        number: message_number(envelope),
        version: envelope.body.version(),
        ..event_at(now, node, kind)
    }
}

fn event_at(now: Time, node: NodeId, kind: EventKind) -> TraceEvent {
    TraceEvent { node: Some(node), ..TraceEvent::new(now, kind) }
}
