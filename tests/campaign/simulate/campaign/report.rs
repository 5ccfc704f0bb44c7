//! The summary of a campaign, as text and as JSON, and the report of a failing seed.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kvsim::Time;
use kvsim::command::numbers::{counted, grouped, timespan};
use kvsim::command::render::json::line as json_line;
use kvsim::command::render::{TextWriter, diagram};
use kvsim::command::settings::difference;
use kvsim::command::wrap::fold;
use kvsim::simulator::Violation;
use kvsim_campaign::plan::{PlanStep, SeedPlan};
use kvsim_campaign::seed_run::SeedOutcome;
use kvsim_campaign::story::Story;
use kvsim_campaign::watcher::probes::Probe;
use kvsim_core::types::Duration;
use kvsim_sim::cluster::ClusterConfig;
use serde_json::{Value, json};

use super::gate::MAX_UNDECIDED_PERCENT;
use super::{
    CampaignConfig, CampaignStatus,
    runner::{Campaign, FailedSeed, MAX_FAILURES},
};

/// Writes the summary as text.
pub(super) fn text(page: &mut TextWriter, config: &CampaignConfig, campaign: &Campaign) {
    let totals = &campaign.totals;
    let seeds = match (totals.seeds, config.seeds.start()) {
        (0, _) => "no seeds".to_owned(),
        (1, first) => format!("seed {first}"),
        (count, first) => format!("{} seeds, {first} to {}", grouped(count), first + count - 1),
    };
    if !campaign.failed.is_empty() {
        page.line("");
    }
    page.lead(&format!("{seeds}, profile {}", config.profile.name()));

    page.line(&format!("{}: {}", counted(totals.ops(), "operation"), ranked(&totals.answers)));
    page.line(&format!("{}: {}", counted(totals.faults(), "fault"), ranked(&totals.faults)));
    page.line(&format!("recovery actions: {}", ranked(&totals.mended)));
    let probes = totals.probes.iter().map(|(probe, count)| (probe.name(), *count)).collect();
    page.line(&format!(
        "{} of {} probes: {}",
        totals.probes.len(),
        Probe::ALL.len(),
        ranked(&probes)
    ));
    if !totals.unmet().is_empty() {
        page.line(&format!("never hit: {}", totals.unmet().join(", ")));
    }
    let successes = totals.answers.get("ok").copied().unwrap_or(0);
    if let Some(mean) = totals.latency_us.checked_div(successes) {
        page.line(&format!("mean latency of a success: {}", timespan(Duration::from_micros(mean))));
    }
    let work = [
        counted(totals.messages, "message"),
        counted(totals.terms, "term"),
        counted(totals.checks, "check"),
    ];
    page.line(&work.join(", "));
    if totals.stranded > 0 {
        let why = "no running member knew the ring";
        page.line(&format!("{} could not be healed: {why}", grouped(totals.stranded)));
    }
    if let Some(first) = campaign.first_undecided {
        let seeds = counted(totals.undecided, "seed");
        page.line(&format!(
            "unchecked: in {seeds} the search for an order gave up on a key, first in seed {first}"
        ));
    }

    let rate = totals.seeds as f64 / campaign.elapsed.as_secs_f64().max(f64::EPSILON);
    let simulated = timespan(Duration::from_micros(totals.virtual_us));
    let wall = timespan(campaign.elapsed.into());
    let threads = counted(config.threads as u64, "thread");
    page.line(&format!(
        "{simulated} virtual, {wall} wall-clock on {threads}, {rate:.1} seeds per second"
    ));
    page.line(&format!("campaign hash {:016x}", totals.hash));

    if campaign.failed.is_empty() {
        page.lead(&verdict_without_violation(campaign));
    }
    for FailedSeed { seed, violation, .. } in &campaign.failed {
        page.error(&format!("seed {seed} violates {}", violation.invariant.name()));
    }
    if campaign.has_given_up() {
        page.line(&format!("a campaign ends when {MAX_FAILURES} seeds have failed"));
    }
    for lack in &campaign.lacks {
        page.error(&format!("below the minimum for --gate: {lack}"));
    }
}

fn verdict_without_violation(campaign: &Campaign) -> String {
    let totals = &campaign.totals;
    let unchecked =
        format!("{} of {} unchecked", grouped(totals.undecided), counted(totals.seeds, "seed"));
    if campaign.is_stopped {
        "stopped: no violation so far".to_owned()
    } else if totals.is_undecided() {
        format!("undecided: {unchecked}; a campaign passes with at most {MAX_UNDECIDED_PERCENT}%")
    } else if totals.undecided > 0 {
        format!("no violation found; {unchecked}")
    } else {
        "no violation".to_owned()
    }
}

/// Lists the counts that are not zero, the largest first, and equal ones by name.
fn ranked(counts: &BTreeMap<&str, u64>) -> String {
    let mut counts: Vec<_> = counts.iter().filter(|(_, count)| **count > 0).collect();
    // The sort is stable, so equal counts keep the order of the map.
    counts.sort_by_key(|(_, count)| Reverse(**count));
    let each: Vec<String> =
        counts.into_iter().map(|(name, count)| format!("{} {name}", grouped(*count))).collect();
    if each.is_empty() { "none".to_owned() } else { each.join(", ") }
}

/// Returns the summary as one line of JSON.
pub(super) fn json(config: &CampaignConfig, campaign: &Campaign) -> Vec<u8> {
    let totals = &campaign.totals;
    let probes: Value = totals.probes.iter().map(|(probe, count)| (probe.name(), *count)).collect();
    let violations = campaign.failed.iter().map(|FailedSeed { seed, violation, .. }| {
        json!({
            "seed": seed,
            "invariant": violation.invariant.name(),
            "what": violation,
        })
    });
    json_line(&json!({
        "command": "simulate",
        "ok": campaign.status() == CampaignStatus::Clean,
        "stopped": campaign.is_stopped,
        "profile": config.profile.name(),
        "first_seed": config.seeds.start(),
        "seeds": totals.seeds,
        "ops": totals.ops(),
        "answers": totals.answers,
        "faults": totals.faults(),
        "faults_by_kind": totals.faults,
        "mended": totals.mended,
        "messages": totals.messages,
        "checks": totals.checks,
        "terms": totals.terms,
        "total_latency_us": totals.latency_us,
        "probes": probes,
        "stranded": totals.stranded,
        "undecided": totals.undecided,
        "first_undecided": campaign.first_undecided,
        "probes_unmet": totals.unmet(),
        "below_floor": campaign.lacks,
        "violations": violations.collect::<Value>(),
        "campaign_hash": format!("{:016x}", totals.hash),
        "virtual_us": totals.virtual_us,
        "elapsed_us": campaign.elapsed.as_micros() as u64,
    }))
}

/// Writes the violation of a failing seed, and the command that plays the seed again.
pub(super) fn violation(
    page: &mut TextWriter,
    config: &CampaignConfig,
    seed: u64,
    violation: &Violation,
) {
    page.error(&violation.to_string());
    page.line(&format!("to reproduce: {}", command(config, seed, config.story.as_ref())));
}

/// Writes the command that plays only the `story` of a seed.
pub(super) fn replay(page: &mut TextWriter, config: &CampaignConfig, seed: u64, story: &Story) {
    page.line("");
    page.line("to play only these steps (add --save FILE.html to watch them):");
    // A folded command could not be pasted.
    page.row(&format!("  {}", command(config, seed, Some(story))));
}

fn command(config: &CampaignConfig, seed: u64, story: Option<&Story>) -> String {
    let nodes = config.nodes.map(|nodes| format!(" --nodes {nodes}")).unwrap_or_default();
    let story = story.map(|story| format!(" --story {story}")).unwrap_or_default();
    format!(
        "cargo simulate --seed {seed} --profile {}{nodes} --ops {}{story}",
        config.profile.name(),
        config.ops
    )
}

/// Writes the steps that lead to a violation, and the last messages about the key that was used
/// last. `plans` are the seed's own and the shrunk one, and `run` is the outcome of the latter.
pub(super) fn story(page: &mut TextWriter, width: usize, plans: [&SeedPlan; 2], run: &SeedOutcome) {
    let Some(violation) = &run.violation else { return };
    let happened = violation.at.unwrap_or(run.took);
    let [_, small] = plans;
    let [before, after] = plans.map(|plan| {
        let others = plan.steps.iter().filter(|step| matches!(step, PlanStep::Nemesis(_))).count();
        format!(
            "{} and {}",
            counted(plan.ops() as u64, "operation"),
            counted(others as u64, "other step")
        )
    });
    let ClusterConfig { nodes, replicas, vnodes, sync, seed, recover_prefix, .. } = small.config;
    let described =
        ClusterConfig { nodes, replicas, vnodes, sync, seed, ..ClusterConfig::default() };
    let nodes = counted(nodes as u64, "node");
    let cluster =
        format!("{nodes}, {replicas} replicas, {vnodes} vnodes per node, --sync {}", sync.name());
    let recover = if recover_prefix { " --recover prefix" } else { "" };
    let others: String = difference(&described, &small.config)
        .map(|(setting, value)| format!(" --{} {value}", setting.name))
        .collect();
    page.line(&format!("shrunk from {before} to {after}: {cluster}{recover}{others}"));
    page.line("");

    let planned = run
        .step_times
        .iter()
        .zip(&small.steps)
        .filter(|(_, step)| !matches!(step, PlanStep::Advance(_)));
    let turn = run
        .healing
        .first()
        .map(|(at, _)| (*at, "(the steps have ended; the cluster must recover)".to_owned()));
    let steps = planned
        .map(|(at, step)| (*at, step.to_string()))
        .chain(turn)
        .chain(run.healing.iter().cloned());
    // A violation may be found long after it happened. The steps in between did not lead to it.
    let leading = steps.filter(|(at, _)| *at <= happened);
    for (at, text) in leading.chain([(happened, violation.to_string())]) {
        // Only the first line of a folded step shows the time.
        let mut time = timespan(at.since_start());
        for line in fold(&text, width.saturating_sub(TIME_WIDTH + 2).max(TIME_WIDTH), 0) {
            page.row(&format!("{:>TIME_WIDTH$}  {line}", std::mem::take(&mut time)));
        }
    }

    if let Some((key, messages)) = &run.messages_about {
        page.line("");
        page.line(&format!("the last messages about {key}:"));
        page.line("");
        let last = &messages[messages.len().saturating_sub(MAX_MESSAGES)..];
        let nodes: BTreeSet<&str> =
            last.iter().flat_map(|message| [&*message.from, &*message.to]).collect();
        diagram(page, &nodes.into_iter().collect::<Vec<_>>(), last, Time(0), width);
    }
}

const TIME_WIDTH: usize = 12;
/// As many messages as fit two screens.
const MAX_MESSAGES: usize = 60;
