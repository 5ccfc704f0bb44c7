//! The table of settings.

use std::ops::RangeInclusive;
use std::sync::Arc;

use kvsim_core::storage::wal::{SYNC_INTERVAL, SyncPolicy};
use kvsim_core::types::{
    Duration, Level, Levels, MAX_NODES, MAX_REPLICAS, MAX_VALUE_CAP, MAX_VNODES,
};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::zone_layout::ZoneLayout;
use kvsim_sim::api::{Capacity, ClusterConfig, PHI_THRESHOLDS, ServiceTime};

use super::value::{
    OFF, ON, ON_OR_OFF, SettingValue as Value, count, duration, level, on_or_off, one_of, or_off,
};
use super::{Change, Edit, Scope, Setting};
use crate::command::numbers::{counted, duration_literal, plural, size_literal};
use crate::command::{paths, units};

/// All settings, in the order in which they are listed and applied.
pub const SETTINGS: &[Setting] = &[
    // The shape of the cluster.
    Setting {
        name: "nodes",
        help: "Number of nodes in a new cluster",
        change: Change::Shape,
        parse: |text| {
            let nodes = count(text, "nodes", 0..=MAX_NODES as u64)?;
            edit(move |config| config.nodes = nodes as usize)
        },
        get: |config| Value::Number(Some(config.nodes as u64)),
        meaning: |config| format!("The cluster starts with {}", plural(config.nodes, "node")),
        ..USUAL
    },
    Setting {
        name: "zones",
        value_name: "N|SIZES",
        help: "Spread the nodes of a new cluster over N zones, or over zones of these sizes, such \
               as `1,4,4`",
        change: Change::Shape,
        parse: |text| {
            let zones: ZoneLayout = text.parse()?;
            edit(move |config| config.zones = zones.clone())
        },
        get: |config| Value::Text(config.zones.to_string()),
        meaning: |config| {
            format!("The cluster starts with {}", plural(config.zones.count(), "zone"))
        },
        ..USUAL
    },
    Setting {
        name: "replicas",
        help: "Replicas per key",
        choices: &["1", "2", "3", "4", "5", "6", "7"],
        change: Change::Shape,
        scope: Scope::Nodes,
        parse: |text| {
            let replicas = count(text, "replicas", 1..=MAX_REPLICAS as u64)?;
            edit(move |config| config.replicas = replicas as u8)
        },
        get: |config| Value::Number(Some(config.replicas.into())),
        meaning: |config| format!("Each key has {}", plural(config.replicas.into(), "replica")),
        ..USUAL
    },
    Setting {
        name: "vnodes",
        help: "Virtual nodes per node",
        choices: &["1", "2", "3", "4", "8", "16", "32", "64", "128", "256"],
        change: Change::Shape,
        scope: Scope::Nodes,
        parse: |text| {
            let vnodes = count(text, "virtual nodes", 1..=MAX_VNODES.into())?;
            edit(move |config| config.vnodes = vnodes as u16)
        },
        get: |config| Value::Number(Some(config.vnodes.into())),
        meaning: |config| {
            format!("Each node has {}", counted(config.vnodes.into(), "virtual node"))
        },
        ..USUAL
    },
    Setting {
        name: "seed",
        help: "Random seed",
        change: Change::Shape,
        parse: |text| {
            let seed = units::whole_number(text).ok_or("expected a whole number below 2^64")?;
            edit(move |config| config.seed = seed)
        },
        get: |config| Value::Number(Some(config.seed)),
        meaning: |config| format!("All randomness comes from seed {}", config.seed),
        ..USUAL
    },
    // Requests.
    Setting {
        name: "consistency",
        value_name: "LEVEL",
        help: "How many replicas must respond to a read or a write: a number, `quorum`, `all`, \
               `strong` (quorum) or `eventual` (one). A real engine has its own default",
        choices: &Level::NAMES,
        scope: Scope::Clients,
        stands_for: &["read", "write"],
        parse: |text| {
            let level = level(text)?;
            edit(move |config| config.levels = Levels::both(level))
        },
        get: |config| match config.levels {
            Levels { read, write } if read == write => Value::Text(read.name().to_owned()),
            _ => Value::Text("mixed".to_owned()),
        },
        meaning: |config| match config.levels {
            Levels { read, write } if read == write => waits_for("A request", read),
            _ => "Reads and writes have different levels".to_owned(),
        },
        ..USUAL
    },
    Setting {
        name: "read",
        value_name: "LEVEL",
        help: "Consistency level for reads only",
        choices: &Level::NAMES,
        scope: Scope::Clients,
        parse: |text| {
            let level = level(text)?;
            edit(move |config| config.levels.read = level)
        },
        get: |config| Value::Text(config.levels.read.name().to_owned()),
        meaning: |config| waits_for("A read", config.levels.read),
        ..USUAL
    },
    Setting {
        name: "write",
        value_name: "LEVEL",
        help: "Consistency level for writes and deletes only",
        choices: &Level::NAMES,
        scope: Scope::Clients,
        parse: |text| {
            let level = level(text)?;
            edit(move |config| config.levels.write = level)
        },
        get: |config| Value::Text(config.levels.write.name().to_owned()),
        meaning: |config| waits_for("A write", config.levels.write),
        ..USUAL
    },
    Setting {
        name: "timeout",
        value_name: "D",
        help: "Timeout per operation, in virtual time on a simulated cluster",
        scope: Scope::Clients,
        parse: |text| {
            let timeout = duration(text, WAITS)?;
            edit(move |config| config.timeout = timeout)
        },
        get: |config| Value::Duration(Some(config.timeout)),
        meaning: |config| format!("A request times out after {}", duration_literal(config.timeout)),
        ..USUAL
    },
    Setting {
        name: "hedge",
        value_name: "D|off",
        help: "Ask more replicas if a read takes longer than this",
        choices: &["1ms", "10ms", "off"],
        scope: Scope::Nodes,
        parse: |text| {
            let delay = or_off(text, duration(text, WAITS))?;
            edit(move |config| config.hedge = delay)
        },
        get: |config| Value::Duration(config.hedge),
        meaning: |config| match config.hedge {
            Some(delay) => format!("A read asks more replicas after {}", duration_literal(delay)),
            None => "Reads are not hedged".to_owned(),
        },
        ..USUAL
    },
    Setting {
        name: "latency",
        value_name: "SPEC",
        help: "Message latency, in ms or with a unit: `const:MS`, `uniform:FROM,TO`, `exp:RATE`, \
               `pareto:XM,ALPHA`, `mix:P%PART+..` or `file:PATH`",
        choices: &[LAN, "const:1", "uniform:1,3", "exp:2"],
        parse: |text| {
            let latency = latency(text)?;
            edit(move |config| config.latency = latency.clone())
        },
        get: |config| match &config.latency {
            latency if *latency == Latency::NETWORK => Value::Text(LAN.to_owned()),
            latency => Value::Text(latency.to_string()),
        },
        meaning: |config| match &config.latency {
            latency if *latency == Latency::NETWORK => {
                "A message normally takes about 0.5 ms".to_owned()
            }
            latency => format!("The normal latency is {latency}, in milliseconds"),
        },
        ..USUAL
    },
    // Storage.
    Setting {
        name: "sync",
        value_name: "POLICY",
        help: "When a node syncs its log: `always`, `interval` (every 100 ms) or `never`",
        choices: &SyncPolicy::NAMES,
        change: Change::Stored,
        scope: Scope::Nodes,
        parse: |text| {
            let policy = SyncPolicy::from_name(text).ok_or_else(|| one_of(&SyncPolicy::NAMES))?;
            edit(move |config| config.sync = policy)
        },
        get: |config| Value::Text(config.sync.name().to_owned()),
        meaning: |config| match config.sync {
            SyncPolicy::Always => "A node syncs its log before it acknowledges a write".to_owned(),
            SyncPolicy::Interval => {
                format!("A node syncs its log every {}", duration_literal(SYNC_INTERVAL))
            }
            SyncPolicy::Never => "A node does not sync its log for writes".to_owned(),
        },
        ..USUAL
    },
    Setting {
        name: "cache-entries",
        help: "Cache size per node, in values",
        change: Change::Stored,
        scope: Scope::Nodes,
        parse: |text| {
            let entries = count(text, "values", 0..=MAX_CACHE_ENTRIES)?;
            edit(move |config| config.cache_entries = entries as usize)
        },
        get: |config| Value::Number(Some(config.cache_entries as u64)),
        meaning: |config| {
            format!("Each node caches {}", counted(config.cache_entries as u64, "value"))
        },
        ..USUAL
    },
    Setting {
        name: "miss-cost",
        value_name: "D",
        help: "Time that a cache miss adds to a read",
        parse: |text| {
            let cost = duration(text, Duration::ZERO..=Duration::SECOND)?;
            edit(move |config| config.miss_cost = cost)
        },
        get: |config| Value::Duration(Some(config.miss_cost)),
        meaning: |config| format!("A cache miss takes {}", duration_literal(config.miss_cost)),
        ..USUAL
    },
    Setting {
        name: "max-value",
        value_name: "SIZE",
        help: "Maximum size of a value",
        scope: Scope::Nodes,
        parse: |text| match units::size(text) {
            Some(size) if (1..=MAX_VALUE_CAP as u64).contains(&size) => {
                edit(move |config| config.max_value = size as usize)
            }
            _ => Err(format!("expected {}, at most 16MiB", units::SIZE_FORM)),
        },
        get: |config| Value::Size(config.max_value as u64),
        meaning: |config| format!("A value has at most {}", size_literal(config.max_value as u64)),
        ..USUAL
    },
    // The mechanisms that deal with failures.
    Setting {
        name: "phi",
        help: "The failure detector's threshold, from 3 to 12: a lower one suspects sooner, and \
               errs more often",
        choices: &["3", "8", "12"],
        change: Change::Startup,
        parse: |text| match text.parse() {
            Ok(phi) if PHI_THRESHOLDS.contains(&phi) => edit(move |config| config.phi = phi),
            _ => {
                let (least, most) = PHI_THRESHOLDS.into_inner();
                Err(format!("expected a whole number from {least} to {most}"))
            }
        },
        get: |config| Value::Number(Some(config.phi.into())),
        meaning: |config| format!("A silent node is suspected at phi {}", config.phi),
        ..USUAL
    },
    Setting {
        name: "hints",
        value_name: "on|off",
        help: "Whether coordinators keep hints for the replicas that miss a write",
        choices: &ON_OR_OFF,
        change: Change::Startup,
        parse: |text| {
            let is_on = on_or_off(text)?;
            edit(move |config| config.hints.is_on = is_on)
        },
        get: |config| Value::Text(if config.hints.is_on { ON } else { OFF }.to_owned()),
        meaning: |config| {
            let how_many = if config.hints.is_on { "" } else { " no" };
            format!("Nodes keep{how_many} hints for absent replicas")
        },
        ..USUAL
    },
    Setting {
        name: "repair",
        value_name: "D|off",
        help: "Time between the repairs that the leader starts on its own",
        choices: &["10s", "60s", "off"],
        change: Change::Startup,
        parse: |text| {
            let period = or_off(text, duration(text, REPAIR_PERIODS))?;
            edit(move |config| config.repair_every = period)
        },
        get: |config| Value::Duration(config.repair_every),
        meaning: |config| match config.repair_every {
            Some(period) => format!("A repair runs every {}", duration_literal(period)),
            None => "A repair runs only if you type `repair`".to_owned(),
        },
        ..USUAL
    },
    // Busy nodes.
    Setting {
        name: "capacity",
        value_name: "N|off",
        help: "Requests per second that each simulated node can serve (see `kvsim guide load`)",
        choices: &["100", "1000", "off"],
        parse: |text| match or_off(text, count(text, "requests per second", UP_TO_A_MILLION))? {
            Some(rate) => {
                edit(move |config| config.capacity = Some(Capacity { rate, ..capacity(config) }))
            }
            None => edit(|config| config.capacity = None),
        },
        get: |config| Value::Number(config.capacity.map(|capacity| capacity.rate)),
        meaning: |config| match config.capacity {
            Some(capacity) => {
                format!("Each node serves {} per second", counted(capacity.rate, "request"))
            }
            None => "Nodes never get busy".to_owned(),
        },
        ..USUAL
    },
    Setting {
        name: "service",
        value_name: "fixed|exp",
        help: "Whether requests take a fixed or a random time (needs `--capacity`)",
        choices: &ServiceTime::NAMES,
        needs_capacity: true,
        parse: |text| {
            let service =
                ServiceTime::from_name(text).ok_or_else(|| one_of(&ServiceTime::NAMES))?;
            edit_capacity(move |capacity| capacity.service = service)
        },
        get: |config| Value::Text(capacity(config).service.name().to_owned()),
        meaning: |config| match capacity(config).service {
            ServiceTime::Fixed => "A busy node takes the same time for each request".to_owned(),
            ServiceTime::Exponential => "A busy node has exponential service times".to_owned(),
        },
        ..USUAL
    },
    Setting {
        name: "bandwidth",
        value_name: "RATE|off",
        help: "Bandwidth of each node, such as `100MB/s` (needs `--capacity`)",
        choices: &["100MB/s", "1Gbit/s", "off"],
        needs_capacity: true,
        parse: |text| {
            let expected = "expected a rate of at least `1KB/s`, such as `100MB/s` or `1Gbit/s`";
            let rate = units::bandwidth(text).filter(|rate| *rate >= 1_000);
            let rate = or_off(text, rate.ok_or(expected.to_owned()))?;
            edit_capacity(move |capacity| capacity.bandwidth = rate)
        },
        get: |config| Value::Bandwidth(capacity(config).bandwidth),
        meaning: |config| match capacity(config).bandwidth {
            Some(rate) => format!("Each node transfers {} per second", size_literal(rate)),
            None => "Bandwidth is unlimited".to_owned(),
        },
        ..USUAL
    },
    Setting {
        name: "queue",
        help: "Requests that a node queues before it drops new ones (needs `--capacity`)",
        needs_capacity: true,
        parse: |text| {
            let length = count(text, "requests", UP_TO_A_MILLION)?;
            edit_capacity(move |capacity| capacity.queue = length as usize)
        },
        get: |config| Value::Number(Some(capacity(config).queue as u64)),
        meaning: |config| {
            let length = capacity(config).queue as u64;
            format!("{} can wait at a busy node", counted(length, "request"))
        },
        ..USUAL
    },
    Setting {
        name: "shed",
        value_name: "D|off",
        help: "Drop queued requests that are older than this (needs `--capacity`)",
        choices: &["10ms", "100ms", "off"],
        needs_capacity: true,
        parse: |text| {
            let age = or_off(text, duration(text, WAITS))?;
            edit_capacity(move |capacity| capacity.shed = age)
        },
        get: |config| Value::Duration(capacity(config).shed),
        meaning: |config| match capacity(config).shed {
            Some(age) => {
                format!("A queue drops requests that are older than {}", duration_literal(age))
            }
            None => "There is no load shedding".to_owned(),
        },
        ..USUAL
    },
];

/// The fields that a row may leave out.
const USUAL: Setting = Setting {
    name: "",
    value_name: "N",
    help: "",
    choices: &[],
    change: Change::Live,
    scope: Scope::Simulator,
    stands_for: &[],
    needs_capacity: false,
    parse: |_| unreachable!("every row has a parser"),
    get: |_| unreachable!("every row has a value"),
    meaning: |_| unreachable!("every row has a meaning"),
};

fn edit(assign: impl Fn(&mut ClusterConfig) + Send + Sync + 'static) -> Result<Edit, String> {
    Ok(Arc::new(assign))
}

/// Like [`edit`], for a part of the capacity. It has no effect on nodes without one.
fn edit_capacity(assign: impl Fn(&mut Capacity) + Send + Sync + 'static) -> Result<Edit, String> {
    edit(move |config| {
        if let Some(capacity) = &mut config.capacity {
            assign(capacity);
        }
    })
}

/// Returns the capacity of the nodes. Without one, its parts have their defaults, and the rate is
/// meaningless.
fn capacity(config: &ClusterConfig) -> Capacity {
    config.capacity.unwrap_or(Capacity::new(1))
}

/// Parses any latency but `file:`, which only [some sources](crate::command::latency::parse_flag)
/// may read.
fn latency(text: &str) -> Result<Latency, String> {
    if text == LAN {
        return Ok(Latency::NETWORK);
    }
    if paths::named_by(text).is_some() {
        return Err("only `--latency` and the command `latency` read a file".to_owned());
    }
    Latency::parse(text)
        .map_err(|error| format!("expected {} at character {}", error.expected, error.at))
}

fn waits_for(subject: &str, level: Level) -> String {
    match level {
        Level::Quorum => format!("{subject} waits for a quorum of the replicas"),
        Level::One => format!("{subject} waits for one replica"),
        _ => format!("{subject} waits for {} replicas", level.name()),
    }
}

/// The name of the default latency, which is that of a local network.
const LAN: &str = "lan";
/// An unanswered request is simulated event by event for as long as its timeout.
const WAITS: RangeInclusive<Duration> = Duration::from_micros(1)..=Duration::from_secs(3_600);
/// A ring change waits for the repair that is running, so there must be time between two.
const REPAIR_PERIODS: RangeInclusive<Duration> = Duration::SECOND..=Duration::from_secs(86_400);
/// Virtual time has microsecond resolution, and a full queue must fit in memory.
const UP_TO_A_MILLION: RangeInclusive<u64> = 1..=1_000_000;
/// More would take gigabytes for the bookkeeping alone.
const MAX_CACHE_ENTRIES: u64 = 10_000_000;
