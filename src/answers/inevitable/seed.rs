//! `inevitable --seed N`: a seed of `kvsim simulate`.

use std::panic;

use super::{CauseSearch, choose, name, trials};
use crate::answers::QueryContext;
use crate::campaign::plan::{PlanStep, SeedPlan};
use crate::campaign::profile::Profile;
use crate::campaign::seed_run::{Violation, play_branch};
use crate::campaign::{DEFAULT_OPS, MAX_OPS};
use crate::cluster::{BadEndingKind, Branch, Cluster, RequestName};
use crate::command::CommandError;
use crate::command::findings::Findings;
use crate::types::MAX_NODES;

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    let QueryContext { query, seed, ref pool, .. } = *context;
    if !query.has("--seed") {
        let problem =
            "there is no run to explain; name a script or a --seed, or type it at the prompt after a bad ending";
        return Err(query.error(problem).into());
    }
    let profiles = format!("one of {}", Profile::ALL.map(Profile::name).join(", "));
    let named = |text: &str| Profile::ALL.into_iter().find(|profile| profile.name() == text);
    let profile = query.value("--profile", &profiles, named)?.unwrap_or_default();
    let nodes = query.count("--nodes", 1..=MAX_NODES as u64)?.map(|nodes| nodes as u32);
    let ops = query.count("--ops", 1..=MAX_OPS as u64)?.unwrap_or(DEFAULT_OPS.into());
    let trials = trials(query)?.unwrap_or(100);

    let plan = SeedPlan::draw(seed, profile, nodes, ops);
    let played = play_branch(&plan, Branch::default(), &|_| pool.check().is_err())?;
    pool.check()?;
    let violation = played.1.clone();
    let invariant = violation.as_ref().map(Violation::invariant);
    let original = &with_violation(played, invariant);
    // The first ending has the shortest replays.
    let ending = choose(query, original, |kind, moment| (kind, moment), "try another --seed or --profile")?;
    let mut requests = plan.steps.iter().filter(|step| matches!(step, PlanStep::Request(_)));
    let request = ending.request.command.and_then(|nth| requests.nth(nth)).map(|step| format!("'{step}'"));
    let name = name(ending.kind, request.as_deref().or(invariant).unwrap_or_default());

    let replay = |branch: Branch, is_done: &dyn Fn(&Cluster) -> bool| {
        let other = branch.fork.map(|fork| {
            let kept = original.steps.partition_point(|first| *first < fork.moment);
            plan.with_other_faults(profile, nodes, kept, fork.streams.stream("faults"))
        });
        Ok(with_violation(play_branch(other.as_ref().unwrap_or(&plan), branch, is_done)?, invariant))
    };
    // A panic was printed once, and would be for every replay.
    let hook = (invariant == Some("PANIC")).then(panic::take_hook).inspect(|_| panic::set_hook(Box::new(|_| {})));
    let searched = CauseSearch { pool, seed, trials, original, ending, name }.run(&replay);
    hook.into_iter().for_each(panic::set_hook);
    let (mut findings, _) = searched?;
    findings.remarks.extend(violation.as_ref().map(|violation| format!("The violation: {}", violation.what)));
    findings.remarks.push(format!("This is seed {seed} of kvsim simulate. A replay keeps its requests. Later faults, delays and losses are drawn anew."));
    Ok(findings)
}

/// Adds the violation of a run to its bad endings, if it is a violation of `invariant`.
fn with_violation((mut branch, violation): (Branch, Option<Violation>), invariant: Option<&str>) -> Branch {
    if let Some(violation) = violation.filter(|violation| Some(violation.invariant()) == invariant) {
        branch.note(BadEndingKind::Violation, RequestName::default(), violation.at);
    }
    branch
}
