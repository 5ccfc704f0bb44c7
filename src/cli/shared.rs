//! The flags that subcommands share: their values, which subcommand supports which, and the settings that they make.

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args, Command, ValueHint, value_parser};

use crate::api::latency::Latency;
use crate::benchmark;
use crate::cluster::ClusterConfig;
use crate::command::capacity_flags::CapacityFlags;
use crate::command::script_header::ScriptHeader;
use crate::command::{self, CommandError, UsageError, grammar, paths, units};
use crate::engine::{EngineKind, EngineSettings};
use crate::server::node;
use crate::shell::{LineSource, OutputFormat, SessionOptions};
use crate::storage::log::SyncPolicy;
use crate::types::{Level, Levels, MAX_COPIES, MAX_NODES, MAX_VALUE_CAP, MAX_VNODES, Time};

#[derive(Args, Debug)]
#[command(next_help_heading = "Shared options")]
pub(super) struct SharedFlags {
    /// Store data in this directory, and load any existing data
    #[arg(long, value_name = "DIR", global = true, value_parser = path(), value_hint = ValueHint::DirPath)]
    pub(super) data_dir: Option<PathBuf>,

    /// Keep nothing on disk
    #[arg(long, global = true, conflicts_with = "data_dir")]
    ephemeral: bool,

    /// Number of nodes in a new cluster; 0 for none [default: 3; 5 for benchmark]
    #[arg(long, value_name = "N", global = true, value_parser = value_parser!(u16).range(0..=MAX_NODES as i64))]
    pub(super) nodes: Option<u16>,

    /// Replicas per key [default: 3]
    #[arg(long, value_name = "N", global = true, value_parser = value_parser!(u8).range(1..=MAX_COPIES as i64))]
    pub(super) replicas: Option<u8>,

    /// Virtual nodes (tokens) per node [default: 128]
    #[arg(long, value_name = "N", global = true, value_parser = value_parser!(u16).range(1..=i64::from(MAX_VNODES)))]
    pub(super) vnodes: Option<u16>,

    /// Cache size per node, in values [default: 1000]
    #[arg(long, value_name = "N", global = true, value_parser = value_parser!(u32).range(..=MAX_CACHE_ENTRIES))]
    cache_entries: Option<u32>,

    /// When to sync logs to disk; interval means every 100 ms
    #[arg(long, value_name = "POLICY", global = true, default_value = "interval", value_parser = one_of(SyncPolicy::ALL, SyncPolicy::name))]
    sync: SyncPolicy,

    /// How many replicas must answer a read or a write. Also accepts a number, strong (quorum) or eventual (one)
    /// [default: quorum; on a real engine, its own]
    #[arg(long, value_name = "LEVEL", global = true, value_parser = level(), ignore_case = true)]
    consistency: Option<Level>,

    /// Consistency level for reads only
    #[arg(long, value_name = "LEVEL", global = true, value_parser = level(), ignore_case = true)]
    read: Option<Level>,

    /// Consistency level for writes and deletes only
    #[arg(long, value_name = "LEVEL", global = true, value_parser = level(), ignore_case = true)]
    write: Option<Level>,

    /// Timeout per operation, in virtual time on a simulated cluster
    #[arg(long, value_name = "D", global = true, default_value = "1s", value_parser = timeout)]
    timeout: Time,

    /// Random seed [default: 1]
    #[arg(long, value_name = "N", global = true)]
    pub(super) seed: Option<u64>,

    /// With `prefix`: rebuild a damaged or missing log from its intact part and the other replicas. With `alone`: the
    /// same for a `kvsim node` whose cluster has no other node
    #[arg(long, value_name = "HOW", global = true, value_parser = ["prefix", "alone"], conflicts_with = "ephemeral")]
    pub(super) recover: Option<String>,

    /// Maximum size of a value
    #[arg(long, value_name = "SIZE", global = true, default_value = "1MiB", value_parser = max_value)]
    max_value: usize,

    /// Message latency, in ms or with a unit: const:MS, uniform:FROM,TO, exp:RATE, pareto:XM,ALPHA, mix:P%PART+.. or file:PATH
    #[arg(long, value_name = "SPEC", global = true, value_parser = latency)]
    latency: Option<Latency>,

    /// Output format; json prints one object per line, csv is for benchmark only
    #[arg(long, value_name = "FORMAT", global = true, default_value = "text", value_parser = one_of(benchmark::Format::ALL, benchmark::Format::name))]
    pub(super) format: benchmark::Format,

    /// Stop a script at its first error
    #[arg(long, global = true)]
    bail: bool,

    /// Let scripts and lessons read and write any file
    #[arg(long, global = true)]
    pub(super) trust: bool,

    /// Save the run as a replay page (.html), a script (.kvsim), events (.jsonl), a picture (.svg) or a history (.edn)
    #[arg(long, value_name = "FILE", global = true, value_parser = path(), value_hint = ValueHint::FilePath)]
    pub(super) save: Option<PathBuf>,

    /// Start a real cluster of this store on this machine. A script can run on several, to compare them
    #[arg(long, value_name = "NAME,..", global = true, value_delimiter = ',', value_parser = engine())]
    pub(super) engine: Vec<EngineChoice>,

    /// With --engine: pass a setting on to the store's own program; may be repeated
    #[arg(long, value_name = "NAME=VALUE", global = true, value_parser = setting)]
    pub(super) set: Vec<(String, String)>,

    /// Use a cluster that you run: etcd://HOST:PORT, valkey://HOST:PORT or redis://HOST:PORT (with TLS: etcds:// and so on)
    #[arg(long, value_name = "URL", global = true)]
    pub(super) connect: Option<String>,

    /// With --connect: the room that kvsim's load may take in the store [default: a tenth of what is free]
    #[arg(long, value_name = "SIZE", global = true, value_parser = room)]
    pub(super) room: Option<u64>,

    #[command(flatten)]
    pub(super) capacity: CapacityFlags,
}

/// A value of `--engine`. `None` stands for the simulated cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct EngineChoice(pub(super) Option<EngineKind>);

impl SharedFlags {
    /// Fills in the flags that were not given from the `# with:` line of a script.
    pub(super) fn default_to(&mut self, header: ScriptHeader) {
        self.nodes = self.nodes.or(header.nodes);
        self.replicas = self.replicas.or(header.replicas);
        self.vnodes = self.vnodes.or(header.vnodes);
        self.seed = self.seed.or(header.seed);
        self.latency = self.latency.take().or(header.latency);
        self.capacity = self.capacity.or(header.capacity);
    }

    pub(super) fn config(&self) -> ClusterConfig {
        let defaults = ClusterConfig::default();
        ClusterConfig {
            replicas: self.replicas.unwrap_or(defaults.replicas),
            vnodes: self.vnodes.unwrap_or(defaults.vnodes),
            cache_entries: self.cache_entries.map_or(defaults.cache_entries, |entries| entries as usize),
            sync: self.sync,
            levels: Levels {
                read: self.read.or(self.consistency).unwrap_or_default(),
                write: self.write.or(self.consistency).unwrap_or_default(),
            },
            timeout: self.timeout,
            seed: self.seed.unwrap_or(defaults.seed),
            max_value: self.max_value,
            recover_prefix: self.recover.is_some(),
            latency: self.latency.clone().unwrap_or(Latency::NETWORK),
            capacity: self.capacity.node_capacity(),
            resends: self.capacity.resends(),
            ..defaults
        }
    }

    /// Returns the data directory: none with `--ephemeral`, else `--data-dir`, else `default`.
    fn directory(&self, default: Option<PathBuf>) -> Option<PathBuf> {
        if self.ephemeral { None } else { self.data_dir.clone().or(default) }
    }

    pub(super) fn session(&self, input: LineSource, format: OutputFormat) -> SessionOptions {
        // Only the prompt has a default directory. A script must name its own.
        let default = if matches!(input, LineSource::Standard | LineSource::Prompt) {
            let from_environment = std::env::var_os("KVSIM_DATA_DIR").filter(|name| !name.is_empty());
            Some(from_environment.map_or("./kvsim-data".into(), |name| expanded(name.into())))
        } else {
            None
        };

        SessionOptions {
            config: self.config(),
            copies: self.replicas,
            vnodes: self.vnodes,
            nodes: self.nodes.map(usize::from),
            directory: self.directory(default),
            format,
            bail: self.bail,
            input,
            save: self.save.clone(),
            trusts_scripts: self.trust,
        }
    }

    /// Returns true if `--engine` or `--connect` was given.
    pub(super) fn is_real(&self) -> bool {
        !self.engine.is_empty() || self.connect.is_some()
    }

    pub(super) fn engine_settings(&self) -> EngineSettings {
        EngineSettings {
            nodes: self.nodes.map(usize::from),
            replicas: self.replicas.map(usize::from),
            read: self.read.or(self.consistency),
            write: self.write.or(self.consistency),
            timeout: self.timeout,
            options: self.set.clone(),
            room: self.room,
        }
    }

    pub(super) fn node(&self, flags: node::NodeFlags, print: fn(&str)) -> node::NodeSettings {
        let data_dir = self.directory(Some(format!("./kvsim-node-{}", flags.port).into()));
        let is_alone = self.recover.as_deref() == Some("alone");
        node::NodeSettings {
            flags,
            data_dir,
            copies: self.replicas,
            vnodes: self.vnodes,
            config: self.config().settings(),
            is_alone,
            print,
        }
    }

    pub(super) fn benchmark(&self, flags: benchmark::Flags) -> benchmark::Settings {
        let is_by_nodes = flags.curve == Some(benchmark::Curve::Nodes);
        let defaults = benchmark::Settings::new(flags);
        let ClusterConfig { replicas: copies, vnodes, sync, seed, .. } = self.config();
        let nodes = self
            .nodes
            .map_or(if is_by_nodes { benchmark::Curve::DEFAULT_MAX_NODES } else { defaults.nodes }, usize::from);
        benchmark::Settings {
            nodes,
            copies,
            vnodes,
            sync,
            seed,
            level: self.consistency.unwrap_or_default(),
            format: self.format,
            ..defaults
        }
    }
}

/// Returns true if a subcommand supports a shared flag, named without its dashes.
fn supports(subcommand: &str, flag: &str) -> bool {
    if let Some(spec) = super::queries::find(subcommand) {
        return flag == "format" || spec.flag(&format!("--{flag}")).is_some();
    }

    let among = |flags: &str| flags.split(' ').any(|listed| listed == flag);
    let session = "consistency read write timeout format bail trust save";
    let is_of_queues = among("capacity service bandwidth miss_cost queue shed");
    match subcommand {
        // A real engine has its own settings.
        "--engine" => among(session) || among("engine set nodes replicas ephemeral"),
        "--connect" => among(session) || among("connect room"),
        "benchmark --engine" => among("consistency read write timeout format engine set nodes replicas"),
        "benchmark --connect" => among("consistency read write timeout format connect room"),
        "benchmark" if among("engine set connect room") => true,
        // Apart from that, only the prompt and scripts run on a real engine.
        _ if subcommand != "run" && among("engine set connect room") => false,
        // Each chapter has its own cluster, and the output is text.
        "demo" | "--demo" => among("seed save"),
        "run --demo" => among("seed save trust"),
        "lesson" => among("format save trust"),
        "ui" => !among("format bail"),
        // Its files are temporary, and each workload chooses its cache.
        "benchmark" => {
            is_of_queues || among("nodes replicas vnodes sync consistency seed format save hedge resend_budget")
        }
        // It runs no cluster.
        "check" => among("format save"),
        // It is one node, with the machine's clock and network.
        "node" => !is_of_queues && !among("nodes seed latency format bail trust save"),
        // The nodes have their own settings.
        "client" => among("vnodes consistency read write timeout format bail trust"),
        "completions" | "guide" | "man" | "help" => false,
        _ => true,
    }
}

/// Returns the definitions of the shared flags that a subcommand does not support.
pub(super) fn unsupported_flags(subcommand: &str) -> Vec<Arg> {
    let shared = SharedFlags::augment_args(Command::new("shared"));
    shared.get_arguments().filter(|flag| !supports(subcommand, flag.get_id().as_str())).cloned().collect()
}

/// Returns the definitions of the shared flags whose general help is untrue for a subcommand, each with its own help.
pub(super) fn reworded_flags(subcommand: &str) -> Vec<Arg> {
    let reword = |flag: &Arg| {
        let help = match (subcommand, flag.get_id().as_str()) {
            ("benchmark", "nodes") => "Number of nodes [default: 5]",
            ("benchmark", "save") => "With --curve: save it as a page (.html) or a picture (.svg)",
            ("benchmark", "capacity") => "With --curve: requests that each node serves per second [default: 1000]",
            ("benchmark", "engine") => {
                "Instead, measure a new cluster of this store, with fixed workloads on 1,000 keys. This and --connect take --ops, but no other option that shapes the load"
            }
            ("check", "save") => "Save the verdict as a page (.html)",
            _ => return None,
        };
        Some(flag.clone().help(help))
    };
    SharedFlags::augment_args(Command::new("shared")).get_arguments().filter_map(reword).collect()
}

/// Returns the error for the first shared flag that was given to a subcommand which does not support it.
pub(super) fn find_unsupported(matches: &ArgMatches) -> Option<String> {
    let (subcommand, inner) = match matches.subcommand() {
        Some(("run", inner)) if inner.get_flag("demo") => ("run --demo", inner),
        Some(subcommand) => subcommand,
        None if matches.get_flag("demo") => ("--demo", matches),
        None => ("run", matches),
    };

    // A shared flag may stand before or after the subcommand. A default value does not count as given.
    let is_given = |id: &str| [matches, inner].iter().any(|at| at.value_source(id) == Some(ValueSource::CommandLine));
    let real = ["--engine", "--connect"].into_iter().find(|flag| is_given(&flag[2..]));
    let subcommand = &match (subcommand, real) {
        ("run", Some(real)) => real.to_owned(),
        ("benchmark", Some(real)) if let Some(flag) = find_embedded_only(inner) => {
            return Some(format!("benchmark {real} does not take {flag}"));
        }
        ("benchmark", Some(real)) => format!("benchmark {real}"),
        _ => subcommand.to_owned(),
    };
    let flag = unsupported_flags(subcommand).into_iter().find(|flag| is_given(flag.get_id().as_str()))?;
    Some(format!("{subcommand} does not take --{}", flag.get_long().unwrap_or_default()))
}

/// Returns the first of benchmark's own arguments that was given, and that a real engine's fixed workloads cannot follow.
fn find_embedded_only(given: &ArgMatches) -> Option<String> {
    let own = benchmark::Flags::augment_args(Command::new("benchmark"));
    let is_given = |id: &str| id != "ops" && given.value_source(id) == Some(ValueSource::CommandLine);
    let flag = own.get_arguments().find(|flag| is_given(flag.get_id().as_str()))?;
    Some(flag.get_long().map_or("a WORKLOAD".to_owned(), |name| format!("--{name}")))
}

/// Returns a parser of the names of `all`. The help and the completions list them.
fn one_of<T: Copy + Send + Sync + 'static, const N: usize>(
    all: [T; N],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    let parse = move |word: String| all.into_iter().find(|value| name(*value) == word).ok_or("unknown name");
    PossibleValuesParser::new(all.map(name)).try_map(parse)
}

/// Returns a parser of a path. A shell leaves the `~` of `--save=~/a.html` to the program.
fn path() -> impl TypedValueParser<Value = PathBuf> {
    let refusal = "expected a name: standard output cannot be used here";
    PathBufValueParser::new()
        .try_map(move |path| if paths::is_stream(&path) { Err(refusal) } else { Ok(expanded(path)) })
}

fn expanded(path: PathBuf) -> PathBuf {
    path.to_str().map(paths::expand_home).map_or(path, PathBuf::from)
}

/// Returns a parser of a consistency level, by any of its names.
fn level() -> impl TypedValueParser<Value = Level> {
    let names = Level::ALL.map(|level| PossibleValue::new(level.name()).aliases(grammar::level_aliases(level)));
    PossibleValuesParser::new(names).try_map(|word| grammar::level(&word).ok_or("unknown name"))
}

fn engine() -> impl TypedValueParser<Value = EngineChoice> {
    let names = EngineKind::ALL.map(EngineKind::name).into_iter().chain(["sim"]);
    PossibleValuesParser::new(names).map(|name| EngineChoice(EngineKind::ALL.into_iter().find(|it| it.name() == name)))
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn timeout(text: &str) -> Result<Time, String> {
    let timeout = units::duration(text).filter(|time| (Time(1)..=MAX_TIMEOUT).contains(time));
    timeout.ok_or_else(|| format!("expected {}, above zero and at most 1h", units::DURATION_FORM))
}

fn latency(text: &str) -> Result<Latency, String> {
    command::latency::read(text).map_err(|error| match error {
        CommandError::Usage(UsageError::BadLatency { at, expected, .. }) => {
            format!("at character {at}: expected {expected}")
        }
        // clap adds the code and the value. Its tip is printed as the hint.
        CommandError::File { problem, remedy, .. } => format!("{problem}\n  tip: {remedy}"),
        error => error.to_string(),
    })
}

fn room(text: &str) -> Result<u64, String> {
    units::size(text).ok_or_else(|| format!("expected {}", units::SIZE_FORM))
}

fn max_value(text: &str) -> Result<usize, String> {
    let size = units::size(text).filter(|size| (1..=MAX_VALUE_CAP as u64).contains(size));
    size.map(|size| size as usize).ok_or_else(|| format!("expected {}, at most 16MiB", units::SIZE_FORM))
}

/// The limit of `--cache-entries`. More would take gigabytes for the bookkeeping alone.
const MAX_CACHE_ENTRIES: i64 = 10_000_000;
/// The limit of `--timeout`. An unanswered request is simulated event by event for this long.
const MAX_TIMEOUT: Time = Time(3_600 * Time::SECOND.0);
