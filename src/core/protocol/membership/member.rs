//! One observer's knowledge of one other member: its record, its heartbeats, and how long it has
//! been a suspect.
//!
//! The observer's [failure detector](crate::protocol::detector) turns the member's silence into a
//! suspicion level, *phi*, and *convicts* the member when phi reaches a threshold. A convicted
//! member becomes a suspect. It is declared dead unless it *refutes* in time, by gossiping a higher
//! incarnation. An observer that hears from nobody is *isolated*: the fault is probably its own, so
//! it keeps its verdicts to itself.

use std::sync::Arc;

use super::record::MemberState::{self, Down, Left, Suspect, Up};
use super::record::{MemberRecord, MemberUpdate};
use super::{MemberView, MembershipEvent, MembershipOptions};
use crate::protocol::detector::Arrivals;
use crate::types::{Duration, NodeId, Time};

/// Another member, as one observer knows it.
#[derive(Clone, Debug)]
pub struct RemoteMember {
    pub node: NodeId,
    pub name: Option<Arc<str>>,
    pub record: MemberRecord,
    /// The time at which the observer learned that the member has left or was removed.
    pub ended_at: Time,
    /// The timing of the member's heartbeats, from which phi is computed.
    arrivals: Arrivals,
    suspicion: Suspicion,
    /// The verdict that the observer reached while it was isolated. It affects the believed state,
    /// but is not gossiped. The member's next heartbeat resets it to `Up`.
    local_state: MemberState,
}

#[derive(Clone, Copy, Debug, Default)]
struct Suspicion {
    since: Time,
    /// Set if this observer's detector convicts the member.
    first_hand: bool,
    /// Set if another observer's detector does, which halves the time to refute.
    seconded: bool,
}

impl RemoteMember {
    /// Creates a member that has not been heard of yet.
    pub fn new(node: NodeId, now: Time) -> RemoteMember {
        let record = MemberRecord::default();
        let arrivals = Arrivals::new(now);
        let suspicion = Suspicion { since: now, ..Suspicion::default() };
        RemoteMember {
            node,
            name: None,
            record,
            ended_at: now,
            arrivals,
            suspicion,
            local_state: Up,
        }
    }

    /// Returns the state that the observer believes: the worse of the gossiped one and its own
    /// verdict.
    pub fn state(&self) -> MemberState {
        self.record.state.max(self.local_state)
    }

    /// Returns the record with the [believed state](RemoteMember::state).
    pub fn believed_record(&self) -> MemberRecord {
        MemberRecord { state: self.state(), ..self.record }
    }

    pub fn view(&self, now: Time, options: &MembershipOptions) -> MemberView {
        let MemberRecord { state, incarnation, epoch, .. } = self.believed_record();
        let phi = self.phi(now, options);
        MemberView { node: self.node, name: self.name.clone(), state, phi, incarnation, epoch }
    }

    /// Returns the member's record as it is gossiped.
    pub fn update(&self) -> MemberUpdate {
        MemberUpdate { node: self.node, record: self.record, first_hand: self.suspicion.first_hand }
    }

    /// Returns `true` if gossip includes the member. It omits members that were never heard of or
    /// departed long ago.
    pub fn is_gossiped(&self, now: Time, options: &MembershipOptions) -> bool {
        let is_forgotten =
            self.record.has_ended() && now.since(self.ended_at) >= options.forget_after;
        let was_heard_of = self.record.incarnation > 0 || self.record.removed;
        was_heard_of && !is_forgotten
    }

    /// Returns `true` if a live member is this late only once in a hundred times.
    pub fn is_silent(&self, now: Time, options: &MembershipOptions) -> bool {
        self.phi(now, options) >= SILENT_PHI
    }

    /// Merges gossip about the member. Returns an event if the believed state changes.
    pub fn merge(
        &mut self,
        update: &MemberUpdate,
        now: Time,
        options: &MembershipOptions,
    ) -> Option<MembershipEvent> {
        let old_record = self.record;
        let old_state = self.state();
        let mut incoming = update.record;

        // When a partition heals, the other side reports members as dead that this side has heard
        // all along. Treat such a member as a suspect, so that it can refute. If it fails to,
        // accept the report: a member whose disk has failed cannot refute, and the views must still
        // agree (MEM-4).
        let has_failed_to_refute = old_record.state == Suspect
            && now.since(self.suspicion.since) >= options.lone_suspicion();
        let is_reported_dead = incoming.state == Down
            && incoming.incarnation == old_record.incarnation
            && old_state < Down;
        if is_reported_dead && !self.is_silent(now, options) && !has_failed_to_refute {
            incoming.state = Suspect;
        }
        self.record.merge(&incoming);

        // A later heartbeat or incarnation is a sign of life, even if another node relayed it.
        let has_new_incarnation = self.record.incarnation > old_record.incarnation;
        if has_new_incarnation || self.record.heartbeat > old_record.heartbeat {
            if has_new_incarnation || old_state >= Down {
                // The member has restarted, refuted or returned. The time since its last heartbeat
                // is not its usual interval, and would make the next silence look normal.
                self.arrivals = Arrivals::new(now);
            } else {
                self.arrivals.record(now, &options.detector);
            }
            self.local_state = Up;
            self.suspicion.first_hand = false;
        }

        // Only a new suspicion starts the timeout, or repeated gossip would postpone it forever.
        if self.record.state == Suspect && (has_new_incarnation || old_record.state != Suspect) {
            self.suspicion = Suspicion { since: now, ..Suspicion::default() };
        }
        // A suspicion of an earlier incarnation is already refuted, so it does not count as
        // confirmation.
        if update.first_hand && incoming.incarnation == self.record.incarnation {
            self.suspicion.seconded = true;
        }

        if self.record.has_ended() && !old_record.has_ended() {
            self.ended_at = now;
        }
        if self.record.removed {
            if old_record.removed {
                return None;
            }
            return Some(MembershipEvent::Removed { node: self.node });
        }
        self.event(old_state, now, options)
    }

    /// Runs the failure detector, once per gossip round. Returns an event if the believed state
    /// changes.
    pub fn run_detector(
        &mut self,
        now: Time,
        is_isolated: bool,
        options: &MembershipOptions,
    ) -> Option<MembershipEvent> {
        if self.record.removed || self.record.state >= Down {
            return None;
        }

        let is_convicted = self.phi(now, options) >= options.detector.convict_at;
        self.suspicion.first_hand = is_convicted && !is_isolated;
        if !is_convicted {
            return None;
        }

        // A convicted member becomes a suspect first, and is declared dead after the timeout.
        let old_state = self.state();
        if is_isolated {
            // The observer changes nothing that it gossips, and does not rely on other observers.
            if self.local_state == Up {
                self.local_state = Suspect;
                self.suspicion.since = now;
            } else if now.since(self.suspicion.since) >= options.lone_suspicion() {
                self.local_state = Down;
            }
        } else if self.record.state == Up {
            self.record.state = Suspect;
            self.suspicion = Suspicion { since: now, first_hand: true, seconded: false };
        } else {
            let timeout =
                if self.suspicion.seconded { options.suspicion } else { options.lone_suspicion() };
            if now.since(self.suspicion.since) >= timeout {
                self.record.state = Down;
            }
        }
        self.event(old_state, now, options)
    }

    /// Shortens the member's silence and its time as a suspect by `pause`, during which the
    /// observer itself could not listen.
    pub fn discount_pause(&mut self, pause: Duration, now: Time) {
        self.arrivals.discount_pause(pause, now);
        // The start of the suspicion moves forwards, but not past `now` and never backwards.
        self.suspicion.since = (self.suspicion.since + pause).min(now).max(self.suspicion.since);
    }

    fn phi(&self, now: Time, options: &MembershipOptions) -> f64 {
        self.arrivals.phi(now, &options.detector)
    }

    /// Returns the event for the change from `old_state` to the believed state, if they differ.
    fn event(
        &self,
        old_state: MemberState,
        now: Time,
        options: &MembershipOptions,
    ) -> Option<MembershipEvent> {
        let state = self.state();
        if state == old_state {
            return None;
        }

        let node = self.node;
        let incarnation = self.record.incarnation;
        Some(match state {
            Up if old_state == Suspect => MembershipEvent::Refuted { node, incarnation },
            Up => MembershipEvent::Returned { node, incarnation },
            Suspect => MembershipEvent::Suspected { node, phi: self.phi(now, options) },
            Down => MembershipEvent::Died { node },
            Left => MembershipEvent::Left { node },
        })
    }
}

/// The phi from which a member counts as silent. It does not follow the conviction threshold,
/// because a much lower one would be reached between two ordinary heartbeats.
const SILENT_PHI: f64 = 2.0;
