//! Plays the seeds that the flags select, and reports the totals and the failing seeds.

mod gate;
mod report;
mod runner;

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{num::NonZero, ops::RangeInclusive, time::Duration};

use clap::value_parser;
use indicatif::{ProgressBar, ProgressStyle};
use kvsim::Cluster;
use kvsim::command::grammar::ArgKind;
use kvsim::command::numbers::{counted, grouped};
use kvsim::command::render::{TextStyle, TextWriter};
use kvsim::command::units::duration as parse_duration;
use kvsim_campaign::plan::SeedPlan;
use kvsim_campaign::profile::Profile;
use kvsim_campaign::seed_run::SeedOutcome;
use kvsim_campaign::story::Story;
use kvsim_campaign::{seed_run, shrink};

use self::gate::CoverageGate;
use self::runner::{Campaign, FailedSeed};

/// The flags that choose the seeds and their faults.
#[derive(clap::Args, Clone, Debug)]
pub struct CampaignFlags {
    /// Run seeds A to B, excluding B; --seed N runs a single seed [default: 1..1001]
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    pub seeds: Option<(u64, u64)>,

    /// Run seeds for this long, starting at 1 or at the first of --seeds: 90s, 10m, 1h
    #[arg(
        long = "for",
        value_name = "D",
        value_parser = parse_time_limit,
        conflicts_with = "minutes"
    )]
    pub duration: Option<Duration>,

    /// The same as --for, in minutes
    #[arg(long, value_name = "M", value_parser = value_parser!(u32).range(1..=MAX_MINUTES))]
    pub minutes: Option<u32>,

    /// Fail unless the campaign ran enough seeds and faults, and hit enough coverage probes
    #[arg(
        long,
        value_enum,
        value_name = "GATE",
        conflicts_with_all = ["seeds", "duration", "minutes"]
    )]
    pub gate: Option<CoverageGate>,

    /// Kinds of faults to inject
    #[arg(long, value_enum, value_name = "PROFILE", default_value_t = Profile::Default)]
    pub profile: Profile,

    /// Operations per seed
    #[arg(
        long,
        value_name = "N",
        default_value_t = DEFAULT_OPS,
        value_parser = value_parser!(u32).range(1..=MAX_OPS)
    )]
    pub ops: u32,

    /// Play only these steps of --seed N, as the report of a failing seed names them
    #[arg(long, value_name = "STEPS")]
    pub story: Option<Story>,

    /// Seeds to run in parallel [default: one per core]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=MAX_THREADS))]
    pub threads: Option<u16>,
}

impl CampaignFlags {
    /// Returns true if a flag selects the seeds.
    pub fn selects_seeds(&self) -> bool {
        self.seeds.is_some()
            || self.duration.is_some()
            || self.minutes.is_some()
            || self.gate.is_some()
    }
}

fn parse_seeds(text: &str) -> Result<(u64, u64), &'static str> {
    let seeds =
        text.split_once("..").and_then(|(first, end)| first.parse().ok().zip(end.parse().ok()));
    seeds
        .filter(|(first, end)| first < end)
        .ok_or("expected A..B with A less than B, such as 1..1001 (B is excluded)")
}

fn parse_time_limit(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text).filter(|time| time.as_micros() > 0);
    time.map(Duration::from).ok_or_else(|| format!("expected {}", ArgKind::Lifetime.name()))
}

/// The settings of a campaign.
#[derive(Clone, Debug)]
pub struct CampaignConfig {
    seeds: RangeInclusive<u64>,
    /// No seed is begun after this time.
    duration: Option<Duration>,
    gate: Option<CoverageGate>,
    profile: Profile,
    /// The number of nodes at the start; `None` leaves it to each seed.
    nodes: Option<u16>,
    /// The number of operations of a seed.
    ops: u32,
    /// The part of the seed that is played; `None` for all of it.
    story: Option<Story>,
    threads: usize,
    json: bool,
}

impl CampaignConfig {
    /// Combines the flags with `--seed`, `--nodes` and `--format`.
    pub fn new(
        flags: &CampaignFlags,
        seed: Option<u64>,
        nodes: Option<u16>,
        json: bool,
    ) -> CampaignConfig {
        let CampaignFlags { gate, profile, ops, .. } = *flags;
        let duration =
            flags.duration.or(flags.minutes.map(|minutes| Duration::from_mins(minutes.into())));
        let seeds = match (seed, flags.seeds, duration) {
            (Some(seed), ..) => seed..=seed,
            (None, Some((first, end)), _) => first..=end - 1,
            (None, None, Some(_)) => 1..=u64::MAX,
            (None, None, None) => 1..=gate.map_or(DEFAULT_SEEDS, |gate| gate.minimum().0),
        };
        let threads = match flags.threads {
            Some(threads) => usize::from(threads),
            None => std::thread::available_parallelism().map_or(1, NonZero::get),
        };
        CampaignConfig {
            seeds,
            duration,
            gate,
            profile,
            nodes,
            ops,
            story: flags.story.clone(),
            threads,
            json,
        }
    }

    /// Checks that the story, if there is one, fits its seed.
    ///
    /// # Errors
    /// Those of [`Story::check`].
    pub fn validate(&self) -> Result<(), String> {
        let Some(story) = &self.story else { return Ok(()) };
        story.check(&self.whole_plan(*self.seeds.start()))
    }

    fn plan(&self, seed: u64) -> SeedPlan {
        let whole = self.whole_plan(seed);
        match &self.story {
            Some(story) => story.part_of(&whole),
            None => whole,
        }
    }

    fn whole_plan(&self, seed: u64) -> SeedPlan {
        SeedPlan::draw(seed, self.profile, self.nodes.map(u32::from), u64::from(self.ops))
    }
}

/// The result of a campaign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CampaignStatus {
    /// No seed failed, and few have an unchecked history.
    Clean,
    /// A seed violated an invariant.
    Violated,
    /// No seed failed, but the campaign did less than its gate requires.
    BelowFloor,
    /// No seed failed, but too many have an unchecked history.
    Undecided,
    /// No seed failed, but the campaign was interrupted.
    Stopped,
}

/// Plays a campaign. Setting `stop` ends it after the seeds under way.
///
/// The summary goes to `out`. So do the reports of failing seeds, except with JSON: then they go to
/// `err`. A progress bar is drawn on standard error if that is a terminal. A reader that stops
/// early, such as `head`, does not change the status.
pub fn run(
    config: &CampaignConfig,
    style: TextStyle,
    stop: &AtomicBool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> io::Result<CampaignStatus> {
    run_with(config, style, stop, [out, err], &|seed| runner::play_seed(config, seed))
}

/// Like [`run`], with the function that plays a seed.
fn run_with(
    config: &CampaignConfig,
    style: TextStyle,
    stop: &AtomicBool,
    [out, err]: [&mut dyn Write; 2],
    play: &(impl Fn(u64) -> SeedOutcome + Sync),
) -> io::Result<CampaignStatus> {
    let bar = progress_bar(config);
    let mut reported = 0;
    let mut written = Ok(());
    let campaign = runner::play_all(config, stop, play, |Campaign { totals, failed, .. }| {
        let seeds = counted(totals.seeds, "seed");
        let ops = grouped(totals.ops());
        let faults = grouped(totals.faults());
        bar.set_position(totals.seeds);
        bar.set_message(format!("{seeds}, {ops} operations, {faults} faults"));

        // A campaign may take hours, so a failure is reported at once.
        if let Some(failure) = failed.get(reported)
            && written.is_ok()
        {
            let stream = if config.json { &mut *err } else { &mut *out };
            let is_first = reported == 0;
            written =
                bar.suspend(|| report_failure(config, style, failure, is_first, stop, stream));
            reported += 1;
        }
    });
    bar.finish_and_clear();

    match written.and_then(|()| report_summary(config, style, &campaign, out)) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(campaign.status()),
    }
}

fn progress_bar(config: &CampaignConfig) -> ProgressBar {
    let (bar, template) = match config.duration {
        Some(_) => (ProgressBar::new_spinner(), "{elapsed} {msg}"),
        None => (
            ProgressBar::new(config.seeds.end() - config.seeds.start() + 1),
            "{msg} {bar:30} {percent:>3}%",
        ),
    };
    bar.with_style(
        ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()),
    )
}

fn report_summary(
    config: &CampaignConfig,
    style: TextStyle,
    campaign: &Campaign,
    out: &mut dyn Write,
) -> io::Result<()> {
    if config.json {
        out.write_all(&report::json(config, campaign))?;
    } else {
        let mut page = TextWriter::new(style);
        report::text(&mut page, config, campaign);
        out.write_all(&page.into_bytes())?;
    }
    out.flush()
}

/// Prints the violation and its seed at once. Shrinking can take minutes, so only the first failure
/// of a campaign is followed by its shrunk run.
fn report_failure(
    config: &CampaignConfig,
    style: TextStyle,
    failure: &FailedSeed,
    is_first: bool,
    stop: &AtomicBool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut page = TextWriter::new(style);
    if !is_first {
        page.line("");
    }
    report::violation(&mut page, config, failure.seed, &failure.violation);
    out.write_all(&page.into_bytes())?;
    out.flush()?;

    if is_first {
        report_shrunk_run(config, style, failure, stop, out)?;
    }
    out.flush()
}

fn report_shrunk_run(
    config: &CampaignConfig,
    style: TextStyle,
    &FailedSeed { seed, ref violation, steps }: &FailedSeed,
    stop: &AtomicBool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let bar = ProgressBar::new_spinner()
        .with_message("shrinking it to a smaller run with the same failure");
    let plan = config.whole_plan(seed);
    let play = |plan: &SeedPlan| {
        bar.tick();
        seed_run::play(plan)
    };
    let is_stopped = || stop.load(Ordering::Relaxed);
    let story = match &config.story {
        Some(story) => story.clone(),
        None => shrink::shrink(&plan, violation.invariant, steps, &play, &is_stopped),
    };
    let small = story.part_of(&plan);
    bar.finish_and_clear();

    // Seeds are played without a trace, for speed. The report needs one, so the small plan is
    // played again.
    let traced = seed_run::play_with_trace(&small);
    let mut page = TextWriter::new(style);
    report::story(&mut page, style.width, [&plan, &small], &traced);
    report::replay(&mut page, config, seed, &story);
    if config.story.is_none() && is_stopped() {
        page.line("shrinking was stopped, so fewer steps may be enough");
    }
    out.write_all(&page.into_bytes())
}

/// Plays the first seed with a recorder, and returns its cluster; `None` if that does not start.
pub fn record(config: &CampaignConfig) -> Option<Cluster> {
    seed_run::record(&config.plan(*config.seeds.start()))
}

const DEFAULT_SEEDS: u64 = 1_000;
const MAX_MINUTES: i64 = 7 * 24 * 60;
const DEFAULT_OPS: u32 = 1_000;
const MAX_OPS: i64 = 1_000_000;
const MAX_THREADS: i64 = 256;

#[cfg(test)]
mod tests;
