use super::*;
use crate::answers::testing::ask;
use crate::campaign::plan::{PlanStep, SeedPlan};
use crate::campaign::profile::Profile;
use crate::campaign::seed_run::{play, play_branch};
use crate::types::rng::Rng;

fn jumps(hits: impl Fn(u64, u64) -> u64) -> Vec<u64> {
    let measure = |moment, round| Ok(HitRate { hits: hits(moment, round), trials: 200 });
    ChanceCurve::measure(1_000_000, measure).unwrap().jumps.iter().map(|jump| jump.moment).collect()
}

#[test]
fn three_jumps_are_found_among_a_million_moments() {
    let causes = [17, 400_003, 999_999];
    assert_eq!(jumps(|moment, _| 20 + 60 * causes.iter().filter(|cause| **cause < moment).count() as u64), causes);
}

#[test]
fn a_slope_or_a_jump_that_does_not_repeat_is_no_cause() {
    assert!(jumps(|moment, _| moment / 5_000).is_empty());
    assert!(jumps(|moment, round| if moment > 77 && round == 0 { 200 } else { 100 }).is_empty());
}

#[test]
fn an_interval_holds_the_true_chance_19_times_in_20() {
    let mut rng = Rng::from_seed(1);
    let rates = (0..2_000).map(|_| HitRate { hits: (0..200).filter(|_| rng.unit() < 0.3).count() as u64, trials: 200 });
    let held = rates.map(HitRate::interval).filter(|(low, high)| (*low..*high).contains(&0.3)).count();
    assert!((1_860..1_940).contains(&held), "{held}");
    let shown = [0, 1, 999, 1_000].map(|hits| HitRate { hits, trials: 1_000 }.to_string());
    assert_eq!(shown, ["0 %", "<1 %", ">99 %", "100 %"]);
}

#[test]
fn other_faults_keep_the_past_and_the_requests() {
    let plan = SeedPlan::draw(4, Profile::BeyondBudget, None, 200);
    let requests = |plan: &SeedPlan| -> Vec<_> {
        let request =
            |step: &PlanStep| if let PlanStep::Request(ask) = step { Some((ask.key.clone(), ask.op)) } else { None };
        plan.steps.iter().filter_map(request).collect()
    };
    let other = |kept| plan.with_other_faults(Profile::BeyondBudget, None, kept, Rng::from_seed(kept as u64));
    for kept in 0..40 {
        let other = other(kept);
        assert_eq!(other.steps[..kept], plan.steps[..kept]);
        assert_ne!(other.steps, plan.steps);
        assert_eq!(requests(&other), requests(&plan));
    }
    assert!((0..40).any(|kept| other(kept).outage != plan.outage));
    let healing = other(plan.steps.len() + 1);
    assert_eq!((&healing.steps, healing.outage), (&plan.steps, plan.outage));
}

#[test]
fn a_replay_of_a_seed_is_the_run_of_simulate() {
    let loses_one =
        |plan: &SeedPlan| count(&play_branch(plan, Branch::default(), &|_| false).unwrap().0).starts_with("1 lost");
    let plan = (1..200).map(|seed| SeedPlan::draw(seed, Profile::BeyondBudget, None, 30)).find(loses_one).unwrap();
    let (branch, violation) = play_branch(&plan, Branch::default(), &|_| false).unwrap();
    let errors: u64 = play(&plan).answers.iter().filter(|(code, _)| **code != "ok").map(|(_, count)| count).sum();
    let expected = if errors == 0 { "1 lost".to_owned() } else { format!("1 lost, {errors} refused") };
    assert_eq!((count(&branch), violation), (expected, None));
}

#[test]
fn the_cause_in_a_seed_is_a_fault() {
    let headline = ask("inevitable --seed 4 --profile beyond-budget --ops 30 --trials 10").unwrap().headline;
    assert!(headline.contains(" to 100 % at ") && headline.contains(": 'kill node"), "{headline}");
}

#[test]
fn wrong_flags_are_refused() {
    for flags in ["", "--seed 1 --profile x", "--seed 1 --ops 0", "--seed 1 --nodes 0", "--seed 1 --trials 0"] {
        assert_eq!(ask(&format!("inevitable {flags}")).unwrap_err().code(), Some("KV-E401"), "{flags}");
    }
}
