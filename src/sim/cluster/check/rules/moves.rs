//! Checks that each committed topology is a legal successor of the previous one (MOVE-4, MOVE-5).

use kvsim_core::protocol::election::APPOINTMENT_GAP;
use kvsim_core::ring::topology::{Stage, TopologyRecord};
use kvsim_core::types::{Invariant, Violation};

/// Checks that `next` may be committed right after `last`. The finding names no node.
pub fn wrong_step(last: &TopologyRecord, next: &TopologyRecord) -> Option<Violation> {
    let wrong = |invariant: Invariant, found: &str, expected: &str| {
        Some(Violation::new(
            invariant,
            format!("the topology after epoch {}", last.epoch.0),
            found,
            expected,
        ))
    };
    // An appointment of voters leaves out epochs. It is made from an earlier topology, perhaps from
    // before an aborted join.
    let is_appointment = next.epoch.0 > last.epoch.0 + APPOINTMENT_GAP / 2;
    if next.epoch.0 != last.epoch.0 + 1 && !is_appointment {
        return wrong(
            Invariant::Elect1,
            &format!("epoch {}", next.epoch.0),
            &(last.epoch.0 + 1).to_string(),
        );
    }
    if next.next_node < last.next_node && !is_appointment {
        return wrong(
            Invariant::Elect1,
            &format!("the next node id {}", next.next_node.0),
            &format!("at least {}", last.next_node.0),
        );
    }
    if next.cleared_before < last.cleared_before {
        let found = format!("a clear up to version {}", next.cleared_before);
        return wrong(Invariant::Elect1, &found, &format!("at least {}", last.cleared_before));
    }

    let same_ring = next.members == last.members;
    match (&last.change, &next.change) {
        // An empty ring has no data to move, so its first members need no stages.
        (None, None) if same_ring || last.members.is_empty() => None,
        (None, None) => {
            wrong(Invariant::Move4, "a new ring at once", "a change that goes through the stages")
        }
        (None, Some((Stage::Fencing, _))) if same_ring => None,
        (None, Some((stage, _))) => {
            let ring = if same_ring { "the old" } else { "a new" };
            let found = format!("a change that begins at stage {} on {ring} ring", stage.name());
            wrong(
                Invariant::Move4,
                &found,
                &format!("stage {} on the old ring", Stage::Fencing.name()),
            )
        }
        (Some((_, coming)), Some((_, other))) if coming != other || !same_ring => {
            wrong(Invariant::Move5, "a second ring change", "the first one to end before it")
        }
        (Some((from, _)), Some((to, _)))
            if from == to || STAGES.windows(2).any(|pair| pair == [*from, *to]) =>
        {
            None
        }
        // No survivor has heard of the last stage.
        (Some((Stage::Retiring, _)), Some((Stage::ReadBoth, _))) if is_appointment => None,
        (Some((from, _)), Some((to, _))) => wrong(
            Invariant::Move4,
            &format!("stage {}", to.name()),
            &format!("stage {} or the next one", from.name()),
        ),
        (Some((Stage::Retiring, coming)), None) if next.members == *coming => None,
        // A change may be aborted before reads ask the new owners, and at any stage if it would
        // leave no node.
        (Some((stage, coming)), None)
            if same_ring && (*stage < Stage::ReadBoth || coming.is_empty()) =>
        {
            None
        }
        // An appointment also aborts it if no survivor has heard of ReadBoth, or if the new ring
        // has no survivor. Then that ring has none of the voters.
        (Some((stage, coming)), None)
            if same_ring
                && is_appointment
                && (*stage == Stage::ReadBoth
                    || coming.iter().all(|member| !next.voters.contains(&member.id))) =>
        {
            None
        }
        (Some((stage, _)), None) => {
            let found = format!("a change that ends at stage {}", stage.name());
            let expected = "the new ring after the last stage, or the old ring before reads ask \
                            the new replicas";
            wrong(Invariant::Move4, &found, expected)
        }
    }
}

/// The order of the stages, stated apart from the code that is checked.
const STAGES: [Stage; 4] = [Stage::Fencing, Stage::Copying, Stage::ReadBoth, Stage::Retiring];

#[cfg(test)]
mod tests;
