//! One observer's account of one other member: what is said of it, how its heartbeats come, and how long it has been
//! doubted.

use std::sync::Arc;

use super::MembershipOptions;
use super::outbox::MembershipEvent;
use super::record::{MemberRecord, MemberState, MemberUpdate};
use crate::protocol::detector::ArrivalWindow;
use crate::types::{NodeId, Time};

/// An account of a member.
#[derive(Clone, Debug)]
pub(super) struct RemoteMember {
    pub(super) node: NodeId,
    pub(super) label: Option<Arc<str>>,
    pub(super) record: MemberRecord,
    pub(super) arrivals: ArrivalWindow,
    doubt: Suspicion,
    /// What the observer concludes while it hears nobody at all: acted on here, told to nobody, void at the member's
    /// next heartbeat.
    unvoiced: MemberState,
    /// When it was learned that the member left or was removed.
    ended: Time,
}

/// How a suspicion stands.
#[derive(Clone, Copy, Debug)]
struct Suspicion {
    since: Time,
    /// The observer's own detector convicts.
    first_hand: bool,
    /// Another observer's does.
    seconded: bool,
}

/// What one round of judgement is based on.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoundInput<'a> {
    pub(super) now: Time,
    /// Whether the observer has heard nobody for a while: the fault is likely its own.
    pub(super) isolated: bool,
    pub(super) options: &'a MembershipOptions,
}

impl RemoteMember {
    pub(super) fn new(node: NodeId, label: Option<Arc<str>>, record: MemberRecord, now: Time) -> RemoteMember {
        let doubt = Suspicion { since: now, first_hand: false, seconded: false };
        RemoteMember {
            node,
            label,
            record,
            arrivals: ArrivalWindow::new(now),
            doubt,
            unvoiced: MemberState::Up,
            ended: now,
        }
    }

    /// What the observer believes, of others' word and its own.
    pub(super) fn standing(&self) -> MemberState {
        self.record.standing.max(self.unvoiced)
    }

    /// Whether others are told of the member: it was heard of, and did not end long ago.
    pub(super) fn is_told(&self, now: Time, options: &MembershipOptions) -> bool {
        let over = self.record.removed || self.record.standing == MemberState::Left;
        let forgotten = over && now.since(self.ended) >= options.forget_after;
        (self.record.incarnation > 0 || self.record.removed) && !forgotten
    }

    /// Whether people are shown the member.
    pub(super) fn is_shown(&self, now: Time, options: &MembershipOptions) -> bool {
        !self.record.removed && (self.record.incarnation == 0 || self.is_told(now, options))
    }

    pub(super) fn rumour(&self) -> MemberUpdate {
        MemberUpdate { node: self.node, record: self.record, first_hand: self.doubt.first_hand }
    }

    /// Another node tells of the member.
    pub(super) fn hear(
        &mut self,
        told: &MemberUpdate,
        now: Time,
        options: &MembershipOptions,
    ) -> Option<MembershipEvent> {
        let (before, was_removed) = (self.standing(), self.record.removed);
        let was_ended = was_removed || self.record.standing == MemberState::Left;
        let suspected = self.record.standing == MemberState::Suspect;
        let mut record = told.record;
        // After a partition the other side calls dead a member that this side has heard all the time. It gets time to refute.
        let is_obituary = record.standing == MemberState::Down && record.incarnation == self.record.incarnation;
        if is_obituary && before < MemberState::Down && !self.is_silent(now, options) {
            record.standing = MemberState::Suspect;
        }
        let news = self.record.merge(&record);
        if news.beat {
            if news.reborn || before >= MemberState::Down {
                // The silence in between is no rhythm, and would make the next one seem usual.
                self.arrivals = ArrivalWindow::new(now);
            } else {
                self.arrivals.record(now, &options.detector);
            }
            self.unvoiced = MemberState::Up;
            self.doubt.first_hand = false;
        }
        let is_suspect = self.record.standing == MemberState::Suspect;
        if is_suspect && (news.reborn || !suspected) {
            self.doubt = Suspicion { since: now, first_hand: false, seconded: false };
        }
        self.doubt.seconded |= told.first_hand && told.record.incarnation == self.record.incarnation;
        if !was_ended && (self.record.removed || self.record.standing == MemberState::Left) {
            self.ended = now;
        }
        if self.record.removed {
            return (!was_removed).then_some(MembershipEvent::Removed { node: self.node });
        }
        self.change(before, now, options)
    }

    /// One round's judgement of the member's silence.
    pub(super) fn judge(&mut self, hearing: RoundInput<'_>) -> Option<MembershipEvent> {
        let RoundInput { now, isolated, options } = hearing;
        if self.record.removed || self.record.standing >= MemberState::Down {
            return None;
        }
        let before = self.standing();
        let convicted = self.arrivals.phi(now, &options.detector) >= options.detector.convict_at;
        self.doubt.first_hand = convicted && !isolated;
        if convicted && isolated {
            self.judge_alone(now, options);
        } else if convicted {
            self.judge_aloud(now, options);
        }
        self.change(before, now, options)
    }

    /// Whether the observer has doubts of its own, or shares those of others: not the one to speak to first.
    pub(super) fn is_doubtful(&self, now: Time, options: &MembershipOptions) -> bool {
        self.is_silent(now, options) || self.standing() != MemberState::Up
    }

    fn is_silent(&self, now: Time, options: &MembershipOptions) -> bool {
        self.arrivals.phi(now, &options.detector) >= options.detector.convict_at / 4.0
    }

    /// The observer was deaf or asleep for `off`: that is not held against the member.
    pub(super) fn forgive(&mut self, off: Time, now: Time) {
        self.arrivals.forgive(off, now);
        self.doubt.since = self.doubt.since.plus(off).min(now).max(self.doubt.since);
    }

    /// Removes the member for good.
    pub(super) fn remove(&mut self, now: Time) -> Option<MembershipEvent> {
        let newly = !self.record.removed;
        if newly {
            self.record.removed = true;
            self.ended = now;
        }
        newly.then_some(MembershipEvent::Removed { node: self.node })
    }

    fn judge_aloud(&mut self, now: Time, options: &MembershipOptions) {
        if self.record.standing == MemberState::Up {
            self.record.standing = MemberState::Suspect;
            self.doubt = Suspicion { since: now, first_hand: true, seconded: false };
            return;
        }
        let patience = if self.doubt.seconded { options.suspicion } else { options.lone_suspicion() };
        if now.since(self.doubt.since) >= patience {
            self.record.standing = MemberState::Down;
        }
    }

    fn judge_alone(&mut self, now: Time, options: &MembershipOptions) {
        match self.unvoiced {
            MemberState::Up => {
                self.unvoiced = MemberState::Suspect;
                self.doubt.since = now;
            }
            _ if now.since(self.doubt.since) >= options.lone_suspicion() => self.unvoiced = MemberState::Down,
            _ => {}
        }
    }

    fn change(&self, before: MemberState, now: Time, options: &MembershipOptions) -> Option<MembershipEvent> {
        let (node, incarnation) = (self.node, self.record.incarnation);
        match (before, self.standing()) {
            (before, after) if before == after => None,
            (MemberState::Suspect, MemberState::Up) => Some(MembershipEvent::Refuted { node, incarnation }),
            (_, MemberState::Up) => Some(MembershipEvent::Returned { node, incarnation }),
            (_, MemberState::Suspect) => {
                Some(MembershipEvent::Suspected { node, phi: self.arrivals.phi(now, &options.detector) })
            }
            (_, MemberState::Down) => Some(MembershipEvent::Died { node }),
            (_, MemberState::Left) => Some(MembershipEvent::Left { node }),
        }
    }
}
