//! Faults that the prompt does not have, added to a drawn plan.
//!
//! Each takes the place of a plain fault, or goes along with one. So it stays within the profile
//! and the fault budget of the plan. Each has a stream of its own, and is on in half of the seeds.

use kvsim_core::types::Duration;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_sim::api::{DiskCorruption, Fault, MessageKind};
use kvsim_sim::cluster::{Trap, TrapEffect, TrapEvent};
use kvsim_sim::world::disk_faults::DiskFailure;

use super::draw::pick;
use super::plan::{NemesisOp, PlanStep, SeedPlan};

/// Draws the rare faults of a seed, and adds them to its plan.
pub(super) fn add_to(plan: &mut SeedPlan) {
    let streams = RngStreams::new(plan.config.seed);
    let mut draw = |stream: &str, add: fn(&mut SeedPlan, &mut Rng)| {
        let rng = &mut streams.stream(stream);
        if rng.below(2) == 0 {
            add(plan, rng);
        }
    };
    draw("lying syncs", add_lying_syncs);
    draw("failing reads", add_failing_reads);
    draw("rotten records", rot_before_crash);
    draw("volatile names", |plan, _| add_volatile_names(plan));
    draw("held messages", hold_messages);
}

/// Lets a sync fail once, and restarts the node soon, while the disk still lies.
fn add_lying_syncs(plan: &mut SeedPlan, rng: &mut Rng) {
    for (index, node) in some_disk_faults(plan, rng) {
        let failure = DiskFailure::OneSync { good: pick(rng, &[0, 0, 1, 2, 3, 5]) };
        plan.steps[index] = PlanStep::Nemesis(NemesisOp::FailDisk(node.clone(), failure));
        let later = (index + pick(rng, &[5, 20, 60])).min(plan.steps.len());
        plan.steps.insert(later, PlanStep::Nemesis(NemesisOp::Restart(node)));
    }
}

fn add_failing_reads(plan: &mut SeedPlan, rng: &mut Rng) {
    for (index, node) in some_disk_faults(plan, rng) {
        let failure = if rng.below(2) == 0 {
            DiskFailure::Reads
        } else {
            DiskFailure::OneRead { good: rng.below(8) }
        };
        plan.steps[index] = PlanStep::Nemesis(NemesisOp::FailDisk(node, failure));
    }
}

/// Lets the bit rot of a plan strike some time before its node dies.
fn rot_before_crash(plan: &mut SeedPlan, rng: &mut Rng) {
    let rot = plan.steps.iter().enumerate().find_map(|(index, step)| match step {
        PlanStep::Nemesis(NemesisOp::Damage { node, damage: DiskCorruption::Rot }) => {
            Some((index, node.clone()))
        }
        _ => None,
    });
    let Some((crash, node)) = rot else { return };

    // The plan allows the damage only with the members that it has at the crash.
    let is_barrier = |step: &PlanStep| match step {
        PlanStep::Nemesis(NemesisOp::Restart(other)) => *other == node,
        PlanStep::Nemesis(op) => {
            matches!(op, NemesisOp::Join(..) | NemesisOp::Leave { .. } | NemesisOp::Together(_))
        }
        _ => false,
    };
    let earliest =
        plan.steps[..crash].iter().rposition(is_barrier).map_or(0, |barrier| barrier + 1);
    let start = crash.saturating_sub(pick(rng, &[30, 100, 200])).max(earliest.midpoint(crash));
    plan.steps[crash] =
        PlanStep::Nemesis(NemesisOp::Kill { node: node.clone(), power_loss: rng.below(2) == 0 });
    plan.steps.insert(start, PlanStep::Nemesis(NemesisOp::RotRecord(node)));
}

/// Lets the power losses of a plan take directory entries too.
fn add_volatile_names(plan: &mut SeedPlan) {
    let first =
        plan.steps.iter().position(|step| matches!(step, PlanStep::Nemesis(op) if op.cuts_power()));
    if let Some(first) = first {
        plan.steps.insert(first, PlanStep::Nemesis(NemesisOp::VolatileNames));
    }
}

/// Sets traps that hold a message back, before faults that may end a term.
fn hold_messages(plan: &mut SeedPlan, rng: &mut Rng) {
    for index in (0..plan.steps.len()).rev() {
        let may_end_term = matches!(
            plan.steps[index],
            PlanStep::Nemesis(
                NemesisOp::Kill { .. }
                    | NemesisOp::Fault(Fault::Partition { .. } | Fault::Pause { .. })
            )
        );
        if may_end_term && rng.below(2) == 0 {
            let node = format!("node{}", 1 + rng.below(plan.config.nodes as u64));
            // The receiver still campaigns, has just won, or has begun to lead.
            let effect =
                TrapEffect::Hold(Duration::from_micros(pick(rng, &[1, 1, 2_000, 5_000, 20_000])));
            let trap = Trap { node, event: TrapEvent::Message(pick(rng, &HELD)), nth: 1, effect };
            plan.steps.insert(index, PlanStep::Nemesis(NemesisOp::Trap(trap)));
        }
    }
}

/// Draws a third of the steps that give a disk a fault, each with its node. The last comes first,
/// so that a step which is inserted after one moves none of the others.
fn some_disk_faults(plan: &SeedPlan, rng: &mut Rng) -> Vec<(usize, String)> {
    let mut chosen = Vec::new();
    for (index, step) in plan.steps.iter().enumerate().rev() {
        if let PlanStep::Nemesis(NemesisOp::Fault(Fault::Disk { node, .. })) = step
            && rng.below(3) == 0
        {
            chosen.push((index, node.clone()));
        }
    }
    chosen
}

/// The messages that belong to one term: those of elections, and those between a leader and the
/// replicas.
const HELD: [MessageKind; 16] = [
    MessageKind::PreVote,
    MessageKind::AskForVote,
    MessageKind::Vote,
    MessageKind::Heartbeat,
    MessageKind::Propose,
    MessageKind::Progress,
    MessageKind::Fence,
    MessageKind::Fenced,
    MessageKind::Absorb,
    MessageKind::Sync,
    MessageKind::Done,
    MessageKind::Restored,
    MessageKind::Discard,
    MessageKind::Digests,
    MessageKind::Promise,
    MessageKind::RaiseFloor,
];
