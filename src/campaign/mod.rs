//! `kvsim simulate`: whole clusters under random faults, seed by seed, every invariant checked.
//!
//! A seed is a [`Plan`](plan::Plan): the questions of clients, and what breaks, heals and changes between them. It is
//! [played](seed_run) on a [`Cluster`] whose every event is judged; then all is healed, and the cluster
//! has to become whole: everyone answers, the replicas are equal, a node can join. What is asked at quorum without deletes is
//! judged as a history, too (the zone check of [`history`](crate::sim::checkers::history)).
//!
//! A seed that fails is [shrunk](shrink), and told as a story with the command that plays it again, on any machine.
//!
//! Caveats: a run is as good as its judges, which see one process. Disks are in memory here. After a power loss under another
//! policy than `always`, a clear or a wrong clock, the rest of the history is not judged; what was acknowledged is.

pub mod plan;
pub mod profile;
pub mod seed_run;
pub mod shrink;

mod clients;
mod draw;
mod flags;
mod gate;
mod report;
mod runner;
mod story;

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use indicatif::{ProgressBar, ProgressStyle};

pub use flags::{CampaignConfig, CampaignFlags};
pub(crate) use flags::{DEFAULT_OPS, MAX_OPS};
pub use gate::CoverageGate;

use crate::cluster::Cluster;
use crate::command::render::{TextStyle, TextWriter, grouped};
use report::Totals;

/// How a campaign ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CampaignStatus {
    /// No seed failed.
    Clean,
    /// One did.
    Violated,
    /// None did, but too little was tried.
    BelowFloor,
    /// It was stopped before its last seed, and none had failed.
    Stopped,
}

/// Plays a campaign. The summary, and the story of a failing seed, go to `results`; in JSON the story goes to `asides`. A
/// progress line is on standard error if that is a terminal. `stop` ends it after the seeds under way.
pub fn run(
    settings: &CampaignConfig,
    look: TextStyle,
    stop: &AtomicBool,
    results: &mut dyn Write,
    asides: &mut dyn Write,
) -> io::Result<CampaignStatus> {
    let bar = progress_bar(settings);
    let campaign = runner::play_all(settings, stop, &mut |totals| advance(&bar, totals));
    let mut page = TextWriter::new(look);
    if let Some((_, plan, violation)) = &campaign.failed {
        bar.set_message("a seed has failed: looking for a smaller run that fails in the same way");
        let small = shrink::shrink(plan, violation, &seed_run::play, &|| stop.load(Ordering::Relaxed));
        bar.finish_and_clear();
        story::tell(&mut page, look, settings, plan, &small, &seed_run::play_with_trace(&small));
    }
    bar.finish_and_clear();
    if settings.json {
        asides.write_all(&page.into_bytes())?;
        results.write_all(&report::json(settings, &campaign))?;
    } else {
        if campaign.failed.is_some() {
            page.line("");
        }
        report::text(&mut page, settings, &campaign);
        results.write_all(&page.into_bytes())?;
    }
    results.flush()?;
    Ok(match &campaign.failed {
        Some(_) => CampaignStatus::Violated,
        None if campaign.is_stopped => CampaignStatus::Stopped,
        None if !campaign.lacks(settings).is_empty() => CampaignStatus::BelowFloor,
        None => CampaignStatus::Clean,
    })
}

/// Plays the first seed with a recorder, and returns its cluster; `None` if that does not start.
pub fn record(settings: &CampaignConfig) -> Option<Cluster> {
    seed_run::record(&settings.plan(*settings.seeds.start()))
}

fn progress_bar(settings: &CampaignConfig) -> ProgressBar {
    let bar = match settings.duration {
        Some(_) => ProgressBar::new_spinner(),
        None => ProgressBar::new(settings.seeds.end() - settings.seeds.start() + 1),
    };
    let template = if settings.duration.is_some() { "{elapsed} {msg}" } else { "{msg} {bar:30} {percent:>3} %" };
    bar.with_style(ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()))
}

fn advance(bar: &ProgressBar, totals: &Totals) {
    bar.set_position(totals.seeds);
    bar.set_message(format!(
        "{} seeds, {} operations, {} faults",
        grouped(totals.seeds),
        grouped(totals.ops()),
        grouped(totals.faults())
    ));
}

#[cfg(test)]
mod tests;
