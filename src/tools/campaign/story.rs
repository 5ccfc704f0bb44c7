//! A story: the part of a seed's plan that is left after [shrinking](super::shrink). Its text is the value of `--story`.
//!
//! Time passes as in the whole plan, so each step that is left happens at its old time.

use std::fmt;
use std::str::FromStr;

use super::plan::{PlanStep, SeedPlan};
use crate::types::MAX_NODES;

/// A part of a plan. Steps are numbered from 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Story {
    /// The number of nodes at the start.
    pub nodes: usize,
    /// The first step that is not played.
    pub end: usize,
    /// False to turn the plan's rare branches off.
    pub has_rare_branches: bool,
    /// False to heal all nodes at once.
    pub has_outage: bool,
    /// The requests, faults and admin commands that are played, ascending.
    pub actions: Vec<usize>,
}

impl Story {
    /// Returns the story that is all of `plan`.
    pub fn of(plan: &SeedPlan) -> Story {
        Story {
            nodes: plan.config.nodes,
            end: plan.steps.len(),
            has_rare_branches: plan.config.rare_branches,
            has_outage: plan.outage.is_some(),
            actions: (0..plan.steps.len()).filter(|number| is_action(&plan.steps[*number])).collect(),
        }
    }

    /// Returns the numbers of the steps of `plan` that are played.
    pub fn steps(&self, plan: &SeedPlan) -> impl Iterator<Item = usize> {
        let is_played = |number: &usize| !is_action(&plan.steps[*number]) || self.actions.binary_search(number).is_ok();
        (0..self.end.min(plan.steps.len())).filter(is_played)
    }

    /// Ends the story before the step `end`.
    pub fn cut(&mut self, end: usize) {
        self.end = end;
        self.actions.retain(|number| *number < end);
    }

    /// Returns this part of `plan`.
    pub fn part_of(&self, plan: &SeedPlan) -> SeedPlan {
        let mut config = plan.config.clone();
        config.nodes = self.nodes;
        config.rare_branches &= self.has_rare_branches;
        let steps = self.steps(plan).map(|number| plan.steps[number].clone()).collect();
        SeedPlan { config, steps, outage: plan.outage.filter(|_| self.has_outage), ..*plan }
    }
}

fn is_action(step: &PlanStep) -> bool {
    matches!(step, PlanStep::Request(_) | PlanStep::Nemesis(_))
}

/// Writes one word without spaces, such as `nodes=3,end=240,outage,17,230`.
impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nodes={},end={}", self.nodes, self.end)?;
        for (word, _) in [(RARE_BRANCHES, self.has_rare_branches), (OUTAGE, self.has_outage)].iter().filter(|it| it.1) {
            write!(f, ",{word}")?;
        }
        self.actions.iter().try_for_each(|number| write!(f, ",{number}"))
    }
}

impl FromStr for Story {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Story, &'static str> {
        parse(text).ok_or("expected the story that a failing seed has printed, such as nodes=3,end=240,17,230")
    }
}

fn parse(text: &str) -> Option<Story> {
    let mut words = text.split(',');
    let mut setting = |name: &str| words.next()?.strip_prefix(name)?.parse::<usize>().ok();
    let nodes = setting("nodes=").filter(|nodes| (1..=MAX_NODES).contains(nodes))?;
    let end = setting("end=")?;

    let mut story = Story { nodes, end, has_rare_branches: false, has_outage: false, actions: Vec::new() };
    for word in words {
        match word {
            RARE_BRANCHES => story.has_rare_branches = true,
            OUTAGE => story.has_outage = true,
            number => story.actions.push(number.parse().ok()?),
        }
    }
    story.actions.sort_unstable();
    Some(story)
}

const RARE_BRANCHES: &str = "rare-branches";
const OUTAGE: &str = "outage";
