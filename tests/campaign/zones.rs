//! Gives some plans zones, and makes their nodes die zone by zone.
//!
//! The draws have a stream of their own, so the plans of the other seeds stay the same.

use std::collections::BTreeMap;
use std::mem;

use kvsim_core::ring::Zone;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_sim::api::zone_layout::ZoneLayout;

use super::draw::pick;
use super::plan::{NemesisOp, PlanStep, SeedPlan};
use super::variations::first_nodes;

/// Adds zones to one plan in three.
pub(super) fn add_to(plan: &mut SeedPlan) {
    let rng = &mut RngStreams::new(plan.config.seed).stream("zones");
    if rng.below(3) > 0 {
        return;
    }
    plan.config.zones = match rng.below(5) {
        // Joins create the other zones.
        0 => ZoneLayout::InTurn(1),
        1 => ZoneLayout::InTurn(2),
        2 => ZoneLayout::Sizes(vec![1, 3, 2]),
        _ => ZoneLayout::InTurn(3),
    };

    let mut zones: BTreeMap<String, Zone> =
        first_nodes(plan).into_iter().zip(plan.config.zones.zones()).collect();
    // The plan restarts only the nodes that it has killed itself.
    let mut also_killed: Vec<String> = Vec::new();
    for mut step in mem::take(&mut plan.steps) {
        let mut extra = Vec::new();
        match &mut step {
            PlanStep::Nemesis(NemesisOp::Kill { node, power_loss }) if rng.below(3) == 0 => {
                for other in others_in_zone(&zones, node) {
                    extra.push(NemesisOp::Kill { node: other.clone(), power_loss: *power_loss });
                    also_killed.push(other);
                }
            }
            PlanStep::Nemesis(NemesisOp::Restart(_) | NemesisOp::Heal(_)) => {
                extra.extend(also_killed.drain(..).map(NemesisOp::Restart));
            }
            PlanStep::Nemesis(op) => place_joiners(op, &mut zones, rng),
            _ => {}
        }
        plan.steps.push(step);
        plan.steps.extend(extra.into_iter().map(PlanStep::Nemesis));
    }
}

fn others_in_zone(zones: &BTreeMap<String, Zone>, node: &str) -> Vec<String> {
    let others =
        zones.iter().filter(|(other, zone)| *other != node && zones.get(node) == Some(zone));
    others.map(|(other, _)| other.clone()).collect()
}

/// Names a zone for most joins of `op`. The cluster chooses for the others.
fn place_joiners(op: &mut NemesisOp, zones: &mut BTreeMap<String, Zone>, rng: &mut Rng) {
    match op {
        NemesisOp::Together(ops) => {
            for op in ops {
                place_joiners(op, zones, rng);
            }
        }
        NemesisOp::Join(node, _, zone) if rng.below(4) > 0 => {
            let chosen = Zone::new(pick(rng, &["a", "b", "c", "new"]));
            zones.insert(node.clone(), chosen.clone());
            *zone = Some(chosen);
        }
        _ => {}
    }
}
