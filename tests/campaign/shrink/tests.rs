use kvsim_core::types::Violation;

use super::*;
use crate::plan::{NemesisOp, PlanOp, PlanRequest};
use crate::profile::Profile;

/// Fails where `is_it` holds of the plan.
fn fails(is_it: impl Fn(&SeedPlan) -> bool) -> impl Fn(&SeedPlan) -> SeedOutcome {
    move |plan| {
        let violation = Violation::described(Invariant::Kv1, "it is gone");
        SeedOutcome {
            violation: if is_it(plan) { Some(violation) } else { None },
            steps: plan.steps.len(),
            ..SeedOutcome::default()
        }
    }
}

fn has_kill(plan: &SeedPlan) -> bool {
    plan.steps.iter().any(|step| matches!(step, PlanStep::Nemesis(NemesisOp::Kill { .. })))
}

fn writes(plan: &SeedPlan) -> usize {
    plan.steps
        .iter()
        .filter(|step| matches!(step, PlanStep::Request(PlanRequest { op: PlanOp::Put(..), .. })))
        .count()
}

/// A plan with what the tests look for.
fn plan() -> SeedPlan {
    let mut plans = (1..).map(|seed| SeedPlan::draw(seed, Profile::Default, Some(6), 200));
    plans.find(|plan| has_kill(plan) && writes(plan) > 20).unwrap()
}

fn shrunk(plan: &SeedPlan, play: &dyn Fn(&SeedPlan) -> SeedOutcome) -> Story {
    shrink(plan, Invariant::Kv1, plan.steps.len(), play, &|| false)
}

#[test]
fn shrink_removes_irrelevant_steps() {
    let play = fails(|plan| has_kill(plan) && writes(plan) >= 2 && plan.config.nodes >= 3);
    let plan = plan();
    let story = shrunk(&plan, &play);
    let small = story.part_of(&plan);
    assert_eq!((story.actions.len(), writes(&small), small.config.nodes), (3, 2, 3));
    assert_eq!(play(&small).violation.unwrap().invariant, Invariant::Kv1);
    assert_eq!(story, shrunk(&plan, &play), "the same anywhere");
}

#[test]
fn story_is_read_as_it_is_written() {
    let story = Story {
        nodes: 3,
        plan: None,
        end: 240,
        has_rare_branches: true,
        has_outage: true,
        actions: vec![17, 230],
    };
    assert_eq!(story.to_string(), "nodes=3,end=240,rare-branches,outage,17,230");
    assert_eq!(story.to_string().parse(), Ok(story));
    for wrong in ["", "17,230", "nodes=0,end=1", "nodes=3", "nodes=3,end=1,x", "nodes=3,end=1,"] {
        assert!(wrong.parse::<Story>().is_err(), "{wrong}");
    }
}

#[test]
fn shrink_keeps_same_invariant() {
    let play = |plan: &SeedPlan| {
        let invariant = if writes(plan) > 10 { Invariant::Kv1 } else { Invariant::Kv2 };
        let violation = Violation::described(invariant, "it is gone");
        SeedOutcome {
            violation: Some(violation),
            steps: plan.steps.len(),
            ..SeedOutcome::default()
        }
    };
    let plan = plan();
    let small = shrunk(&plan, &play).part_of(&plan);
    assert_eq!((writes(&small), play(&small).violation.unwrap().invariant), (11, Invariant::Kv1));
}

#[test]
fn shrink_stops_when_cancelled() {
    let play = fails(|_| true);
    let plan = plan();
    let story = shrink(&plan, Invariant::Kv1, plan.steps.len(), &play, &|| true);
    assert_eq!(story.part_of(&plan).steps, plan.steps);
}

#[test]
fn shrink_stops_at_its_limit() {
    let tries = std::cell::Cell::new(0);
    let play = |plan: &SeedPlan| {
        tries.set(tries.get() + 1);
        SeedOutcome { messages: MAX_MESSAGES / 4, ..fails(has_kill)(plan) }
    };
    let plan = plan();
    shrink(&plan, Invariant::Kv1, plan.steps.len(), &play, &|| false);
    assert_eq!(tries.get(), 4);
}

/// Shrinking continues until no single step can be removed.
#[test]
fn shrink_reaches_minimal_plan() {
    let restart = |number: usize| PlanStep::Nemesis(NemesisOp::Restart(number.to_string()));
    let even: Vec<PlanStep> = (0..100).step_by(2).map(restart).collect();
    let play = fails(|plan| even.iter().all(|step| plan.steps.contains(step)));
    let plan = SeedPlan { steps: (0..100).map(restart).collect(), ..plan() };
    assert_eq!(shrunk(&plan, &play).part_of(&plan).steps, even);
}

#[test]
fn printed_story_fits_only_its_plan() {
    let [plan, longer] = [50, 51].map(|ops| SeedPlan::draw(1, Profile::Network, None, ops));
    let story: Story = Story::new(&plan).to_string().parse().unwrap();
    assert_eq!(story.check(&plan), Ok(()));
    assert!(story.check(&longer).is_err_and(|problem| problem.contains("another run")));
}
