//! Checks that each committed topology is a legal successor of the previous one: it has the next
//! epoch (ELECT-1), a ring change passes through its [stages](Stage) in order (MOVE-4), and only
//! one change runs at a time (MOVE-5).
//!
//! The exception is an [appointment](kvsim_core::protocol::election#an-appointment): after most
//! voters are lost, a survivor names new ones. It skips many epochs, and builds on the last
//! commit that the survivor knows of. So it may undo a step that the survivor has missed.

use std::fmt::Display;

use kvsim_core::protocol::election::APPOINTMENT_GAP;
use kvsim_core::ring::topology::{Stage, TopologyRecord};
use kvsim_core::types::{Invariant, Violation};

/// Checks that `next` may be committed right after `last`. The violation names no node.
pub fn wrong_step(last: &TopologyRecord, next: &TopologyRecord) -> Option<Violation> {
    // The survivor counts the gap from its own epoch, which may be behind `last`. So half of the
    // gap is enough to recognize an appointment.
    let is_appointment = next.epoch.0 > last.epoch.0 + APPOINTMENT_GAP / 2;
    if next.epoch.0 != last.epoch.0 + 1 && !is_appointment {
        let found = format!("epoch {}", next.epoch.0);
        return Some(violation(last, Invariant::Elect1, found, last.epoch.0 + 1));
    }
    // Node ids are never reused. But of two appointments, the second may skip from a lower id.
    if next.next_node < last.next_node && !is_appointment {
        let found = format!("the next node id {}", next.next_node.0);
        let expected = format!("at least {}", last.next_node.0);
        return Some(violation(last, Invariant::Elect1, found, expected));
    }
    if next.cleared_before < last.cleared_before {
        let found = format!("a clear up to version {}", next.cleared_before);
        let expected = format!("at least {}", last.cleared_before);
        return Some(violation(last, Invariant::Elect1, found, expected));
    }
    wrong_stage(last, next, is_appointment)
}

/// Checks that the ring changes only through the stages, and one change at a time.
fn wrong_stage(
    last: &TopologyRecord,
    next: &TopologyRecord,
    is_appointment: bool,
) -> Option<Violation> {
    let same_ring = next.members == last.members;
    // `members` is the old ring until a change ends. `change` has its stage and the new ring.
    match (&last.change, &next.change) {
        // No change is in progress.
        (None, None) => {
            // An empty ring has no data to move, so its first members need no stages.
            if same_ring || last.members.is_empty() {
                return None;
            }
            let expected = "a change that goes through the stages";
            Some(violation(last, Invariant::Move4, "a new ring at once", expected))
        }

        // A change begins.
        (None, Some((stage, _))) => {
            if *stage == Stage::Fencing && same_ring {
                return None;
            }
            let ring = if same_ring { "the old" } else { "a new" };
            let found = format!("a change that begins at stage {} on {ring} ring", stage.name());
            let expected = format!("stage {} on the old ring", Stage::Fencing.name());
            Some(violation(last, Invariant::Move4, found, expected))
        }

        // A change continues.
        (Some((from, new_members)), Some((to, next_new_members))) => {
            if new_members != next_new_members || !same_ring {
                let expected = "the first one to end before it";
                return Some(violation(last, Invariant::Move5, "a second ring change", expected));
            }
            let is_next_stage = STAGES.windows(2).any(|pair| pair == [*from, *to]);
            // The survivor may have missed stages. From Retiring on, the old ring misses writes, so
            // its appointment must then be one in which reads ask the new owners.
            let goes_back =
                is_appointment && to < from && (*from < Stage::Retiring || *to == Stage::ReadBoth);
            if from == to || is_next_stage || goes_back {
                return None;
            }
            let found = format!("stage {}", to.name());
            let expected = format!("stage {} or the next one", from.name());
            Some(violation(last, Invariant::Move4, found, expected))
        }

        // A change ends.
        (Some((stage, new_members)), None) => {
            let is_complete = *stage == Stage::Retiring && next.members == *new_members;
            // A change may be aborted before reads ask the new owners, and at any stage if it would
            // leave no node.
            let may_abort = *stage < Stage::ReadBoth || new_members.is_empty();
            // An appointment may abort the change later, in two cases: the survivor has missed
            // ReadBoth, or all nodes of the new ring are lost, so that none is appointed as voter.
            let is_new_ring_lost =
                new_members.iter().all(|member| !next.voters.contains(&member.id));
            let appointment_may_abort =
                is_appointment && (*stage == Stage::ReadBoth || is_new_ring_lost);
            let is_legal_abort = same_ring && (may_abort || appointment_may_abort);
            if is_complete || is_legal_abort {
                return None;
            }
            let found = format!("a change that ends at stage {}", stage.name());
            let expected = "the new ring after the last stage, or the old ring before reads ask \
                            the new replicas";
            Some(violation(last, Invariant::Move4, found, expected))
        }
    }
}

/// Describes a wrong successor of `last`.
fn violation(
    last: &TopologyRecord,
    invariant: Invariant,
    found: impl Display,
    expected: impl Display,
) -> Violation {
    let subject = format!("the topology after epoch {}", last.epoch.0);
    Violation::new(invariant, subject, found, expected)
}

/// The order of the stages. It is repeated here, so that the check does not trust the nodes' code.
const STAGES: [Stage; 4] = [Stage::Fencing, Stage::Copying, Stage::ReadBoth, Stage::Retiring];

#[cfg(test)]
mod tests;
