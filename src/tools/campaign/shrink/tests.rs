use super::*;
use crate::tools::campaign::plan::{NemesisOp, PlanOp, PlanRequest};
use crate::tools::campaign::profile::Profile;
use crate::types::Time;

/// Fails where `is_it` holds of the plan.
fn fails(is_it: impl Fn(&SeedPlan) -> bool) -> impl Fn(&SeedPlan) -> SeedOutcome {
    move |plan| {
        let violation = Violation { what: "KV-1 it is gone".to_owned(), at: Time(0), steps: plan.steps.len() };
        SeedOutcome { violation: Some(violation).filter(|_| is_it(plan)), ..SeedOutcome::default() }
    }
}

fn has_kill(plan: &SeedPlan) -> bool {
    plan.steps.iter().any(|step| matches!(step, PlanStep::Nemesis(NemesisOp::Kill { .. })))
}

fn writes(plan: &SeedPlan) -> usize {
    plan.steps.iter().filter(|step| matches!(step, PlanStep::Request(PlanRequest { op: PlanOp::Put(..), .. }))).count()
}

/// A plan with what the tests look for.
fn plan() -> SeedPlan {
    let plans = (1..).map(|seed| SeedPlan::draw(seed, Profile::Default, Some(6), 200));
    plans.into_iter().find(|plan| has_kill(plan) && writes(plan) > 20).unwrap()
}

#[test]
fn shrink_removes_irrelevant_steps() {
    let play = fails(|plan| has_kill(plan) && writes(plan) >= 2 && plan.config.nodes >= 3);
    let plan = plan();
    let small = shrink(&plan, &play(&plan).violation.unwrap(), &play, &|| false);
    assert_eq!((small.steps.len(), writes(&small), small.config.nodes), (3, 2, 3));
    assert_eq!(play(&small).violation.unwrap().invariant(), "KV-1");
    let again = shrink(&plan, &play(&plan).violation.unwrap(), &play, &|| false);
    assert_eq!(small.steps, again.steps, "the same anywhere");
}

#[test]
fn shrink_keeps_same_invariant() {
    let play = |plan: &SeedPlan| {
        let what = if writes(plan) > 10 { "KV-1 it is gone" } else { "KV-2 it is not durable" };
        let violation = Violation { what: what.to_owned(), at: Time(0), steps: plan.steps.len() };
        SeedOutcome { violation: Some(violation), ..SeedOutcome::default() }
    };
    let plan = plan();
    let small = shrink(&plan, &play(&plan).violation.unwrap(), &play, &|| false);
    assert_eq!((writes(&small), play(&small).violation.unwrap().invariant()), (11, "KV-1"));
}

#[test]
fn shrink_stops_when_cancelled() {
    let play = fails(|_| true);
    let plan = plan();
    let small = shrink(&plan, &play(&plan).violation.unwrap(), &play, &|| true);
    assert_eq!(small.steps, plan.steps);
}

#[test]
fn shrink_stops_at_its_limit() {
    let tries = std::cell::Cell::new(0);
    let play = |plan: &SeedPlan| {
        tries.set(tries.get() + 1);
        SeedOutcome { messages: MAX_MESSAGES / 4, ..fails(has_kill)(plan) }
    };
    let plan = plan();
    shrink(&plan, &fails(has_kill)(&plan).violation.unwrap(), &play, &|| false);
    assert_eq!(tries.get(), 4);
}

/// Shrinking continues until no single step can be removed.
#[test]
fn shrink_reaches_minimal_plan() {
    let passes = |times: &[u64]| times.iter().map(|time| PlanStep::Advance(Time(*time))).collect::<Vec<_>>();
    let (all, even): (Vec<u64>, Vec<u64>) = ((0..1_000).collect(), (0..1_000).step_by(2).collect());
    let is_even = |step: &&PlanStep| matches!(step, PlanStep::Advance(time) if time.0 % 2 == 0);
    let play = fails(|plan| plan.steps.iter().filter(is_even).count() == even.len());
    let plan = SeedPlan { steps: passes(&all), ..plan() };
    assert_eq!(shrink(&plan, &play(&plan).violation.unwrap(), &play, &|| false).steps, passes(&even));
}
