//! A story: the part of a seed's plan that is left after [shrinking](super::shrink). Its text is
//! the value of `--story`.
//!
//! Time passes as in the whole plan, so each step that is left happens at its old time.

use std::fmt;
use std::str::FromStr;

use kvsim_core::types::MAX_NODES;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::plan::{PlanStep, SeedPlan};

/// A part of a plan. Steps are numbered from 0.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Story {
    /// The number of nodes at the start.
    pub nodes: usize,
    /// The checksum of the plan whose steps it names. A story that was written by hand may have
    /// none.
    pub plan: Option<u32>,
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
    pub(crate) fn new(plan: &SeedPlan) -> Story {
        Story {
            nodes: plan.config.nodes,
            plan: Some(checksum(plan)),
            end: plan.steps.len(),
            has_rare_branches: plan.test_options.rare_branches,
            has_outage: plan.outage.is_some(),
            actions: (0..plan.steps.len())
                .filter(|number| is_action(&plan.steps[*number]))
                .collect(),
        }
    }

    /// Checks that it is a part of `plan`.
    ///
    /// # Errors
    /// It was made for another plan, or names a step that is no request, fault or admin command
    /// before its end.
    pub fn check(&self, plan: &SeedPlan) -> Result<(), String> {
        if self.plan.is_some_and(|own| own != checksum(plan)) {
            let remedy =
                "use the whole command that was printed with it, and the same version of kvsim";
            return Err(format!("--story belongs to another run: {remedy}"));
        }
        for &number in &self.actions {
            if number >= self.end || !plan.steps.get(number).is_some_and(is_action) {
                return Err(format!(
                    "--story names step {number}, which is no request or fault before its end"
                ));
            }
        }
        Ok(())
    }

    /// Returns the numbers of the steps of `plan` that are played.
    pub(crate) fn steps(&self, plan: &SeedPlan) -> impl Iterator<Item = usize> {
        let is_played = |number: &usize| {
            !is_action(&plan.steps[*number]) || self.actions.binary_search(number).is_ok()
        };
        (0..self.end.min(plan.steps.len())).filter(is_played)
    }

    /// Ends the story before the step `end`.
    pub(crate) fn cut(&mut self, end: usize) {
        self.end = end;
        self.actions.retain(|number| *number < end);
    }

    /// Returns this part of `plan`.
    pub fn part_of(&self, plan: &SeedPlan) -> SeedPlan {
        let mut config = plan.config.clone();
        config.nodes = self.nodes;
        let mut test_options = plan.test_options.clone();
        test_options.rare_branches &= self.has_rare_branches;
        let steps = self.steps(plan).map(|number| plan.steps[number].clone()).collect();
        let outage = if self.has_outage { plan.outage } else { None };
        SeedPlan { config, test_options, steps, outage, ..*plan }
    }
}

/// Hashes the steps of a plan. They depend on the seed, the flags and the version of kvsim.
fn checksum(plan: &SeedPlan) -> u32 {
    plan.steps.iter().fold(0, |hash, step| xxh3_64_with_seed(step.to_string().as_bytes(), hash))
        as u32
}

fn is_action(step: &PlanStep) -> bool {
    matches!(step, PlanStep::Request(_) | PlanStep::Nemesis(_))
}

/// Writes one word without spaces, such as `nodes=3,end=240,plan=5f3a90c1,outage,17,230`.
impl fmt::Display for Story {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "nodes={},end={}", self.nodes, self.end)?;
        if let Some(checksum) = self.plan {
            write!(f, ",plan={checksum:08x}")?;
        }
        if self.has_rare_branches {
            write!(f, ",{RARE_BRANCHES}")?;
        }
        if self.has_outage {
            write!(f, ",{OUTAGE}")?;
        }
        for number in &self.actions {
            write!(f, ",{number}")?;
        }
        Ok(())
    }
}

impl FromStr for Story {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Story, &'static str> {
        parse(text).ok_or(
            "expected the story that a failing seed has printed, such as nodes=3,end=240,17,230",
        )
    }
}

fn parse(text: &str) -> Option<Story> {
    let mut words = text.split(',');
    let mut setting = |name: &str| words.next()?.strip_prefix(name)?.parse::<usize>().ok();
    let nodes = setting("nodes=").filter(|nodes| (1..=MAX_NODES).contains(nodes))?;
    let end = setting("end=")?;

    let mut story = Story {
        nodes,
        plan: None,
        end,
        has_rare_branches: false,
        has_outage: false,
        actions: Vec::new(),
    };
    for word in words {
        match word {
            RARE_BRANCHES => story.has_rare_branches = true,
            OUTAGE => story.has_outage = true,
            _ if let Some(digits) = word.strip_prefix("plan=") => {
                story.plan = Some(u32::from_str_radix(digits, 16).ok()?)
            }
            number => story.actions.push(number.parse().ok()?),
        }
    }
    story.actions.sort_unstable();
    Some(story)
}

const RARE_BRANCHES: &str = "rare-branches";
const OUTAGE: &str = "outage";
