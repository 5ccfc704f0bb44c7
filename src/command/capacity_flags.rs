//! Flags for simulated node capacity, cache misses and hedged reads. They are part of
//! [`ClusterFlags`](super::cluster_flags::ClusterFlags).

use std::fmt;

use kvsim_core::types::Duration;
use kvsim_sim::cluster::{Capacity, ClusterConfig, ServiceTime};

use super::numbers::duration_literal;
use super::units;

/// The capacity flags. Each is `None` unless it was given.
#[derive(clap::Args, Clone, Copy, PartialEq, Debug, Default)]
#[command(next_help_heading = HEADING)]
pub struct CapacityFlags {
    /// Requests per second that each simulated node can serve [default: no limit]
    #[arg(long, value_name = "N", value_parser = rate)]
    pub capacity: Option<u64>,

    /// Whether requests take a fixed or a random time (needs `--capacity`) [default: fixed]
    #[arg(long, value_name = "fixed|exp", value_parser = service)]
    service: Option<ServiceTime>,

    /// Bandwidth of each node, such as `100MB/s` (needs `--capacity`) [default: no limit]
    #[arg(long, value_name = "RATE", value_parser = bandwidth)]
    bandwidth: Option<u64>,

    /// Requests that a node queues before it drops new ones (needs `--capacity`) [default: 10000]
    #[arg(long, value_name = "N", value_parser = queue)]
    queue: Option<usize>,

    /// Drop queued requests that are older than this (needs `--capacity`) [default: off]
    #[arg(long, value_name = "D|off", value_parser = delay)]
    shed: Option<DelayOrOff>,

    /// Time that a cache miss adds to a read [default: 1ms]
    #[arg(long, value_name = "D", value_parser = miss_cost)]
    pub miss_cost: Option<Duration>,

    #[command(flatten)]
    pub hedge: HedgeFlag,
}

/// `--hedge`, which a real node takes too.
#[derive(clap::Args, Clone, Copy, PartialEq, Debug, Default)]
#[command(next_help_heading = HEADING)]
pub struct HedgeFlag {
    /// Ask more replicas if a read takes longer than this [default: 10ms]
    #[arg(id = "hedge", long, value_name = "D|off", value_parser = delay)]
    value: Option<DelayOrOff>,
}

/// A delay, or `None` for the word `off`.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct DelayOrOff(pub(super) Option<Duration>);

impl DelayOrOff {
    /// Returns the value as [`delay`] parses it.
    fn literal(self) -> String {
        match self.0 {
            Some(delay) => duration_literal(delay),
            None => "off".to_owned(),
        }
    }
}

impl CapacityFlags {
    /// Returns the flags that reproduce `config`, omitting defaults.
    pub fn from_config(config: &ClusterConfig) -> CapacityFlags {
        let defaults = ClusterConfig::default();
        // The rate has no default, so any will do here.
        let default_capacity = Capacity::new(1);
        let capacity = config.capacity.unwrap_or(default_capacity);
        CapacityFlags {
            capacity: config.capacity.map(|capacity| capacity.rate),
            service: unless_default(capacity.service, default_capacity.service),
            bandwidth: capacity.bandwidth,
            miss_cost: unless_default(config.miss_cost, defaults.miss_cost),
            queue: unless_default(capacity.queue, default_capacity.queue),
            shed: unless_default(capacity.shed, default_capacity.shed).map(DelayOrOff),
            hedge: HedgeFlag {
                value: unless_default(config.hedge, defaults.hedge).map(DelayOrOff),
            },
        }
    }

    /// Fills in unset flags from `other`.
    pub(crate) fn or(self, other: CapacityFlags) -> CapacityFlags {
        CapacityFlags {
            capacity: self.capacity.or(other.capacity),
            service: self.service.or(other.service),
            bandwidth: self.bandwidth.or(other.bandwidth),
            miss_cost: self.miss_cost.or(other.miss_cost),
            queue: self.queue.or(other.queue),
            shed: self.shed.or(other.shed),
            hedge: HedgeFlag { value: self.hedge.value.or(other.hedge.value) },
        }
    }

    /// Returns an error for a flag that would have no effect.
    pub(crate) fn validate(&self) -> Result<(), String> {
        if self.capacity.is_some() {
            return Ok(());
        }

        // Only `--miss-cost` and `--hedge` work without a capacity.
        let dependent_flags =
            CapacityFlags { miss_cost: None, hedge: HedgeFlag::default(), ..*self };
        match dependent_flags.given().next() {
            Some((name, _)) => {
                Err(format!("`--{name}` needs a capacity, such as `--capacity 1000`"))
            }
            None => Ok(()),
        }
    }

    /// Returns the name and the value of each flag that was given.
    fn given(self) -> impl Iterator<Item = (&'static str, String)> {
        let flags = [
            ("capacity", self.capacity.map(|rate| rate.to_string())),
            ("service", self.service.map(|service| service.name().to_owned())),
            ("bandwidth", self.bandwidth.map(|bytes| format!("{bytes}B/s"))),
            ("miss-cost", self.miss_cost.map(duration_literal)),
            ("queue", self.queue.map(|length| length.to_string())),
            ("shed", self.shed.map(DelayOrOff::literal)),
            ("hedge", self.hedge.value.map(DelayOrOff::literal)),
        ];
        flags.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }

    /// Returns the capacity of each node; `None` if nodes never get busy.
    pub(crate) fn node_capacity(&self) -> Option<Capacity> {
        let defaults = Capacity::new(self.capacity?);
        Some(Capacity {
            service: self.service.unwrap_or(defaults.service),
            bandwidth: self.bandwidth,
            queue: self.queue.unwrap_or(defaults.queue),
            shed: self.shed.and_then(|shed| shed.0),
            ..defaults
        })
    }
}

impl HedgeFlag {
    /// Returns the delay before a hedged read; `None` if hedging is off.
    pub(crate) fn delay(&self) -> Option<Duration> {
        match self.value {
            Some(DelayOrOff(delay)) => delay,
            None => ClusterConfig::default().hedge,
        }
    }
}

impl From<HedgeFlag> for CapacityFlags {
    fn from(hedge: HedgeFlag) -> CapacityFlags {
        CapacityFlags { hedge, ..CapacityFlags::default() }
    }
}

/// Formats the given flags as command-line arguments, each preceded by a space.
impl fmt::Display for CapacityFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.given().try_for_each(|(name, value)| write!(f, " --{name} {value}"))
    }
}

fn unless_default<T: PartialEq>(value: T, default: T) -> Option<T> {
    if value == default { None } else { Some(value) }
}

pub(super) fn rate(text: &str) -> Result<u64, &'static str> {
    up_to_a_million(text).ok_or("expected requests per second from 1 to 1M")
}

pub(super) fn queue(text: &str) -> Result<usize, &'static str> {
    up_to_a_million(text)
        .map(|length| length as usize)
        .ok_or("expected a number of requests from 1 to 1M")
}

/// Parses 1 to 1M. Virtual time has microsecond resolution, and a full queue must fit in memory.
fn up_to_a_million(text: &str) -> Option<u64> {
    units::count(text)
        .or(units::whole_number(text))
        .filter(|number| (1..=1_000_000).contains(number))
}

fn service(text: &str) -> Result<ServiceTime, &'static str> {
    ServiceTime::ALL
        .into_iter()
        .find(|service| service.name() == text)
        .ok_or("expected `fixed` or `exp`")
}

fn bandwidth(text: &str) -> Result<u64, &'static str> {
    units::bandwidth(text)
        .filter(|rate| *rate >= 1_000)
        .ok_or("expected a rate of at least `1KB/s`, such as `100MB/s` or `1Gbit/s`")
}

fn miss_cost(text: &str) -> Result<Duration, &'static str> {
    units::duration(text)
        .filter(|cost| *cost <= Duration::SECOND)
        .ok_or("expected a duration from `0ms` to `1s`")
}

pub(super) fn delay(text: &str) -> Result<DelayOrOff, &'static str> {
    if text == "off" {
        return Ok(DelayOrOff(None));
    }
    match units::duration(text) {
        Some(delay) if (Duration::from_micros(1)..=MAX_DELAY).contains(&delay) => {
            Ok(DelayOrOff(Some(delay)))
        }
        _ => Err("expected a duration from `1us` to `1h`, or `off`"),
    }
}

const HEADING: &str = "Busy nodes (see `kvsim guide load`)";
/// The longest timeout of an operation.
const MAX_DELAY: Duration = Duration::from_secs(3_600);
