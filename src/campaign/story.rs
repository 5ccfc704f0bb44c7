//! A failing seed as people can read it: what was violated, the fewest steps that still do it, the messages about the key, and
//! the command that plays it again.

use super::flags::CampaignConfig;
use super::plan::{PlanStep, SeedPlan};
use super::seed_run::{SeedOutcome, Violation};
use crate::cluster::TracedMessage;
use crate::command::render::{self, TextStyle, TextWriter, counted, timespan};
use crate::types::Time;

/// The story of `plan`, which was shrunk to `small`.
pub(super) fn tell(
    page: &mut TextWriter,
    look: TextStyle,
    settings: &CampaignConfig,
    plan: &SeedPlan,
    small: &SeedPlan,
    outcome: &SeedOutcome,
) {
    let Some(violation) = &outcome.violation else { return };
    page.error(&violation.what);
    page.line(&format!(
        "shrunk from {} to {}: {} nodes, {} copies, {} tokens a node, --sync {}{}",
        size(plan),
        size(small),
        small.nodes,
        small.copies,
        small.vnodes,
        small.sync.name(),
        if small.recover_prefix { " --recover prefix" } else { "" },
    ));
    page.line("");
    steps(page, small, outcome, violation, look.width);
    if let Some((key, messages)) = &outcome.messages_about {
        page.line("");
        page.line(&format!("the last messages about {key}:"));
        page.line("");
        diagram(page, look, messages);
    }
    page.line("");
    page.line(&format!("again: kvsim simulate {}", flags(settings, plan)));
    page.line(&format!("cause: kvsim inevitable {}", flags(settings, plan)));
}

/// Lists the steps up to the violation, with those of the healing and without those that only let time pass.
fn steps(page: &mut TextWriter, plan: &SeedPlan, outcome: &SeedOutcome, violation: &Violation, width: usize) {
    let planned = outcome.step_times.iter().zip(&plan.steps).filter(|(_, step)| !matches!(step, PlanStep::Advance(_)));
    let all = planned.map(|(at, step)| (*at, step.to_string())).chain(outcome.healing.iter().cloned());
    for (at, text) in all.filter(|(at, _)| *at <= violation.at).chain([(violation.at, violation.what.clone())]) {
        let mut time = timespan(at);
        for line in render::fold(&text, width.saturating_sub(TIME_WIDTH + 2).max(TIME_WIDTH), 0) {
            page.row(&format!("{:>TIME_WIDTH$}  {line}", std::mem::take(&mut time)));
        }
    }
}

fn diagram(page: &mut TextWriter, look: TextStyle, messages: &[TracedMessage]) {
    let shown = &messages[messages.len().saturating_sub(MAX_MESSAGES)..];
    let mut nodes: Vec<&str> = shown.iter().flat_map(|message| [&*message.from, &*message.to]).collect();
    nodes.sort_unstable();
    nodes.dedup();
    render::diagram(page, &nodes, shown, Time(0), look.width);
}

/// Returns the flags that name the run, on any machine.
fn flags(settings: &CampaignConfig, plan: &SeedPlan) -> String {
    let mut flags = format!("--seed {} --profile {}", plan.seed, settings.profile.name());
    if let Some(nodes) = settings.nodes {
        flags += &format!(" --nodes {nodes}");
    }
    flags + &format!(" --ops {}", settings.ops)
}

fn size(plan: &SeedPlan) -> String {
    let (operations, faults) = (plan.ops() as u64, plan.nemesis_ops() as u64);
    format!("{} and {}", counted(operations, "operation"), counted(faults, "fault"))
}

/// The key that a violation names.
pub(super) fn key_of<'a>(violation: &Violation, keys: impl IntoIterator<Item = &'a String>) -> Option<String> {
    let words: Vec<&str> = violation.what.split(|c: char| !c.is_alphanumeric()).collect();
    keys.into_iter().find(|key| words.contains(&key.as_str())).cloned()
}

const TIME_WIDTH: usize = 12;
/// What fits two screens.
const MAX_MESSAGES: usize = 60;
