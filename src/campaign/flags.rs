//! What to try: the command line's flags, and the settings they make.

use std::num::NonZero;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::value_parser;

use super::gate::CoverageGate;
use super::profile::Profile;
use crate::command::{grammar::ArgKind, units};

/// The flags of `kvsim simulate` itself.
#[derive(clap::Args, Clone, Debug)]
pub struct CampaignFlags {
    /// Seeds from A up to, but without, B; --seed N plays one alone [default: 1..1001]
    #[arg(long, value_name = "A..B", value_parser = seeds, conflicts_with_all = ["duration", "minutes"])]
    pub seeds: Option<(u64, u64)>,

    /// Play seeds from 1 on, for this long: 90s, 10m, 1h
    #[arg(long = "for", value_name = "D", value_parser = duration, conflicts_with = "minutes")]
    pub duration: Option<Duration>,

    /// The same as --for, in minutes
    #[arg(long, value_name = "M", value_parser = value_parser!(u32).range(1..=MAX_MINUTES))]
    pub minutes: Option<u32>,

    /// Fail unless the campaign was large and met enough dangerous situations
    #[arg(long, value_enum, value_name = "GATE", conflicts_with_all = ["seeds", "duration", "minutes"])]
    pub gate: Option<CoverageGate>,

    /// Which faults there are
    #[arg(long, value_enum, value_name = "PROFILE", default_value_t = Profile::Default)]
    pub profile: Profile,

    /// Operations of each seed
    #[arg(long, value_name = "N", default_value_t = DEFAULT_OPS, value_parser = value_parser!(u32).range(1..=MAX_OPS))]
    pub ops: u32,

    /// Seeds played at once [default: one a core]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=MAX_THREADS))]
    pub threads: Option<u16>,
}

impl CampaignFlags {
    /// Whether they say which seeds are played.
    pub fn selects_seeds(&self) -> bool {
        self.seeds.is_some() || self.duration.is_some() || self.minutes.is_some() || self.gate.is_some()
    }
}

/// A campaign.
#[derive(Clone, Debug)]
pub struct CampaignConfig {
    /// The seeds.
    pub seeds: RangeInclusive<u64>,
    /// When no further seed is begun.
    pub duration: Option<Duration>,
    /// What the campaign has to have done.
    pub gate: Option<CoverageGate>,
    /// What may go wrong.
    pub profile: Profile,
    /// Nodes at the start; each seed's own choice if not said.
    pub nodes: Option<u16>,
    /// Operations a seed.
    pub ops: u32,
    /// Seeds played at once.
    pub threads: usize,
    /// Whether results are objects.
    pub json: bool,
}

impl CampaignConfig {
    /// The settings that `flags` make, with those of the shared flags that mean something here.
    pub fn new(flags: &CampaignFlags, seed: Option<u64>, nodes: Option<u16>, json: bool) -> CampaignConfig {
        let duration = flags.duration.or(flags.minutes.map(|minutes| Duration::from_mins(minutes.into())));
        let seeds = match (seed, flags.seeds, duration) {
            (Some(seed), ..) => seed..=seed,
            (None, Some((first, end)), _) => first..=end - 1,
            (None, None, Some(_)) => 1..=u64::MAX,
            (None, None, None) => 1..=flags.gate.map_or(DEFAULT_SEEDS, CoverageGate::seeds),
        };
        let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
        let CampaignFlags { gate, profile, ops, threads, .. } = *flags;
        CampaignConfig { seeds, duration, gate, profile, nodes, ops, threads: threads.map_or(cores, usize::from), json }
    }
}

fn seeds(text: &str) -> Result<(u64, u64), String> {
    let form = || "it is A..B, as 1..1001: from A up to, not including, B".to_owned();
    let (first, end) = text.split_once("..").ok_or_else(form)?;
    let (first, end) = (first.parse().map_err(|_| form())?, end.parse().map_err(|_| form())?);
    if first < end { Ok((first, end)) } else { Err(form()) }
}

fn duration(text: &str) -> Result<Duration, String> {
    let time = units::duration(text).filter(|time| time.0 > 0);
    time.map(|time| Duration::from_micros(time.0)).ok_or_else(|| format!("it is {}", ArgKind::Lifetime.name()))
}

const DEFAULT_SEEDS: u64 = 1_000;
const MAX_MINUTES: i64 = 7 * 24 * 60;
pub(crate) const DEFAULT_OPS: u32 = 1_000;
pub(crate) const MAX_OPS: i64 = 1_000_000;
const MAX_THREADS: i64 = 256;
