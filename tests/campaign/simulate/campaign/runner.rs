//! Plays many seeds on all cores, and goes on after a violation until [`MAX_FAILURES`] have failed.
//!
//! Seeds are begun and counted in order. So the failing seeds are the same on every machine, and so
//! is the campaign's hash. Some seeds are played twice, and must give the same hash (DET-1).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};
use std::{sync::mpsc, thread};

use kvsim::simulator::{Invariant, Violation};
use kvsim_campaign::seed_run::{SeedOutcome, play};

use super::{CampaignConfig, CampaignStatus, gate::Totals};

/// A campaign that has ended.
#[derive(Debug, Default)]
pub(super) struct Campaign {
    /// The sums over all seeds, up to the first that was not played.
    pub totals: Totals,
    /// The seeds that failed, in order.
    pub failed: Vec<FailedSeed>,
    /// The first seed with an [unchecked history](SeedOutcome::is_undecided).
    pub first_undecided: Option<u64>,
    /// The time that it took, by the wall clock.
    pub elapsed: Duration,
    /// True if it was interrupted.
    pub is_stopped: bool,
    /// The requirements of the gate that it has missed. An interrupted campaign is not measured
    /// against its gate.
    pub lacks: Vec<String>,
}

/// A seed that has violated an invariant.
#[derive(Debug)]
pub(super) struct FailedSeed {
    pub seed: u64,
    pub violation: Violation,
    /// The number of steps of its plan that may have led to the violation.
    pub steps: usize,
}

impl Campaign {
    /// Adds the outcome of the next seed.
    pub fn add(&mut self, seed: u64, outcome: SeedOutcome) {
        self.totals.add(&outcome);
        if outcome.is_undecided && self.first_undecided.is_none() {
            self.first_undecided = Some(seed);
        }
        if let Some(violation) = outcome.violation {
            self.failed.push(FailedSeed { seed, violation, steps: outcome.steps });
        }
    }

    /// Returns true if so many seeds have failed that the campaign ends.
    pub fn has_given_up(&self) -> bool {
        self.failed.len() == MAX_FAILURES
    }

    pub fn status(&self) -> CampaignStatus {
        if !self.failed.is_empty() {
            CampaignStatus::Violated
        } else if self.is_stopped {
            CampaignStatus::Stopped
        } else if !self.lacks.is_empty() {
            CampaignStatus::BelowFloor
        } else if self.totals.is_undecided() {
            CampaignStatus::Undecided
        } else {
            CampaignStatus::Clean
        }
    }
}

/// Calls `play` with the seeds of `config`, and `progress` after each. Setting `stop` ends it after
/// the seeds under way.
#[expect(clippy::disallowed_methods, reason = "the duration of a campaign is the user's time")]
pub(super) fn play_all(
    config: &CampaignConfig,
    stop: &AtomicBool,
    play: &(impl Fn(u64) -> SeedOutcome + Sync),
    mut progress: impl FnMut(&Campaign),
) -> Campaign {
    let started = Instant::now();
    let first = *config.seeds.start();
    let taken = AtomicU64::new(0);
    let take_seed = &|| {
        let is_over = stop.load(Relaxed)
            || config.duration.is_some_and(|duration| started.elapsed() >= duration);
        if is_over {
            return None;
        }
        let seed = first.checked_add(taken.fetch_add(1, Relaxed))?;
        config.seeds.contains(&seed).then_some(seed)
    };

    let mut campaign = Campaign::default();
    thread::scope(|scope| {
        let (sender, receiver) = mpsc::sync_channel(config.threads);
        // The last thread gets the original sender. So the channel closes when all threads have
        // ended.
        for sender in std::iter::repeat_n(sender, config.threads) {
            scope.spawn(move || {
                while let Some(seed) = take_seed() {
                    if sender.send((seed, play(seed))).is_err() {
                        break;
                    }
                }
            });
        }

        // Outcomes arrive in any order, and are added in the order of their seeds.
        let mut early = BTreeMap::new();
        let mut next = first;
        for (seed, outcome) in receiver {
            early.insert(seed, outcome);
            while let Some(outcome) = early.remove(&next) {
                campaign.add(next, outcome);
                progress(&campaign);
                // Higher seeds may be under way. Counting them would make the totals depend on
                // timing. Their threads end when they find the channel closed.
                if campaign.has_given_up() {
                    return;
                }
                next = next.saturating_add(1);
            }
        }
    });

    let is_stopped = stop.load(Relaxed);
    let lacks = match config.gate {
        Some(gate) if !is_stopped => gate.lacks(&campaign.totals),
        _ => Vec::new(),
    };
    Campaign { elapsed: started.elapsed(), is_stopped, lacks, ..campaign }
}

pub(super) fn play_seed(config: &CampaignConfig, seed: u64) -> SeedOutcome {
    let plan = config.plan(seed);
    let mut outcome = play(&plan);
    if outcome.violation.is_none() && seed.is_multiple_of(TWICE_EVERY) {
        let one = outcome.hash;
        let other = play(&plan).hash;
        if one != other {
            let differs = Violation::new(
                Invariant::Det1,
                "the hash of a second run",
                format!("{other:016x}"),
                format!("{one:016x}"),
            );
            outcome.violation = Some(differs);
        }
    }
    outcome
}

/// If this many seeds fail, the bug is common, and more seeds would only take time.
pub(super) const MAX_FAILURES: usize = 20;
/// One seed in this many is played twice.
const TWICE_EVERY: u64 = 50;
