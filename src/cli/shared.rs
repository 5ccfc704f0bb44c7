//! Flag groups shared by subcommands, and the settings built from them.
//!
//! A subcommand accepts either all flags of a group or none, so some groups hold a single flag. The
//! groups that describe a simulated cluster are in [`crate::command::cluster_flags`].

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueHint};
use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{Duration, Level, Levels, MAX_VALUE_CAP};
use kvsim_sim::api::SettingName;
use kvsim_sim::cluster::ClusterConfig;

use crate::benchmark;
use crate::command::cluster_flags::{ClusterFlags, SHARED};
use crate::command::{paths, settings, units};
use crate::engine::{EngineKind, EngineSettings, EngineUrl};
use crate::repl::{LineSource, OutputFormat, SessionOptions};
use crate::server::node;

/// All shared flags, as accepted by the prompt and scripts. Other subcommands accept a subset.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct SharedFlags {
    #[command(flatten)]
    pub(super) storage: StorageFlags,

    #[command(flatten)]
    pub(super) cluster: ClusterFlags,

    #[command(flatten)]
    pub(super) request: RequestFlags,

    #[command(flatten)]
    pub(super) format: FormatFlag,

    #[command(flatten)]
    pub(super) bail: BailFlag,

    #[command(flatten)]
    pub(super) trust: TrustFlag,

    #[command(flatten)]
    pub(super) save: SaveFlag,

    #[command(flatten)]
    pub(super) engines: EngineFlags,

    #[command(flatten)]
    pub(super) connection: ConnectFlags,
}

/// The flags for a node's data.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct StorageFlags {
    /// Store data in this directory, and load any existing data
    #[arg(
        long,
        value_name = "DIR",
        value_parser = path(),
        value_hint = ValueHint::DirPath,
        conflicts_with = "ephemeral"
    )]
    pub(super) data_dir: Option<PathBuf>,

    #[command(flatten)]
    pub(super) ephemeral: EphemeralFlag,

    /// `prefix` rebuilds a corrupt or missing log from its intact part and the other replicas.
    /// `alone` does the same for a `kvsim node` whose cluster has no other node
    #[arg(
        long,
        value_name = "HOW",
        value_parser = ["prefix", "alone"],
        conflicts_with = "ephemeral"
    )]
    pub(super) recover: Option<String>,

    #[command(flatten)]
    pub(super) cache_entries: CacheEntriesFlag,

    /// Maximum size of a value [default: 1MiB]
    #[arg(long, value_name = "SIZE", value_parser = max_value)]
    pub(super) max_value: Option<usize>,

    #[command(flatten)]
    pub(super) sync: SyncFlag,
}

/// The defaults of a request.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct RequestFlags {
    /// How many replicas must respond to a read or a write. Also accepts a number, `strong`
    /// (quorum) or `eventual` (one) [default: quorum, or a real engine's own]
    #[arg(long, value_name = "LEVEL", value_parser = level(), ignore_case = true)]
    consistency: Option<Level>,

    /// Consistency level for reads only
    #[arg(long, value_name = "LEVEL", value_parser = level(), ignore_case = true)]
    read: Option<Level>,

    /// Consistency level for writes and deletes only
    #[arg(long, value_name = "LEVEL", value_parser = level(), ignore_case = true)]
    write: Option<Level>,

    /// Timeout per operation, in virtual time on a simulated cluster [default: 1s]
    #[arg(long, value_name = "D", value_parser = settings::timeout)]
    timeout: Option<Duration>,
}

/// The flags for a real cluster that kvsim starts.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct EngineFlags {
    /// Start a real cluster of this store on this machine. A script can run on several, to compare
    /// them
    #[arg(long, value_name = "NAME,..", value_delimiter = ',', value_parser = engine())]
    pub(super) engine: Vec<EngineChoice>,

    /// With `--engine`, pass a setting to the store's server (may be repeated)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting)]
    pub(super) set: Vec<(String, String)>,
}

/// The flags for connecting to an external cluster.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct ConnectFlags {
    /// Use a cluster that you run: etcd://HOST:PORT, valkey://HOST:PORT, redis://HOST:PORT or
    /// kvsim://HOST:PORT (with TLS: etcds:// and so on)
    #[arg(long, value_name = "URL")]
    pub(super) connect: Option<String>,

    /// With `--connect`, the space that kvsim may use in the store [default: a tenth of what is
    /// free]
    #[arg(long, value_name = "SIZE", value_parser = room)]
    pub(super) room: Option<u64>,
}

/// `--ephemeral`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct EphemeralFlag {
    /// Keep nothing on disk
    #[arg(id = "ephemeral", long)]
    pub(super) value: bool,
}

/// `--cache-entries`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct CacheEntriesFlag {
    /// Cache size per node, in values [default: 1000]
    #[arg(id = "cache-entries", long, value_name = "N", value_parser = settings::cache_entries)]
    pub(super) value: Option<usize>,
}

/// `--sync`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct SyncFlag {
    /// When to sync logs to disk (`interval` means every 100 ms) [default: interval]
    #[arg(
        id = "sync",
        long,
        value_name = "POLICY",
        value_parser = one_of(SyncPolicy::ALL, SyncPolicy::name)
    )]
    pub(super) value: Option<SyncPolicy>,
}

/// `--format`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct FormatFlag {
    /// Output format (`json` prints one object per line, and `csv` is only for `benchmark`)
    #[arg(
        id = "format",
        long,
        value_name = "FORMAT",
        default_value = "text",
        value_parser = one_of(benchmark::Format::ALL, benchmark::Format::name)
    )]
    pub(super) value: benchmark::Format,
}

/// `--bail`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct BailFlag {
    /// Stop a script at its first error
    #[arg(id = "bail", long)]
    pub(super) value: bool,
}

/// `--trust`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct TrustFlag {
    /// Let scripts and lessons read and write any file
    #[arg(id = "trust", long)]
    pub(super) value: bool,
}

/// `--save`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct SaveFlag {
    /// Save the run as a replay page (.html), a script (.kvsim), a picture (.svg) or a history
    /// (.edn, .jsonl)
    #[arg(
        id = "save",
        long,
        value_name = "FILE",
        value_parser = path(),
        value_hint = ValueHint::FilePath
    )]
    pub(super) value: Option<PathBuf>,
}

/// A value of `--engine`. `None` stands for the simulated cluster.
#[derive(Clone, Copy, Debug)]
pub(super) struct EngineChoice(pub(super) Option<EngineKind>);

impl EngineChoice {
    pub(super) fn is_real(self) -> bool {
        self.0.is_some()
    }
}

impl EngineFlags {
    /// Returns true if `--engine` names a single engine, and that is not the simulated cluster.
    pub(super) fn has_one_real_engine(&self) -> bool {
        self.engine.len() == 1 && self.engine[0].is_real()
    }
}

impl ConnectFlags {
    /// Returns the URL of `--connect`. An invalid one has been rejected with the other arguments.
    pub(super) fn url(&self) -> Option<EngineUrl> {
        EngineUrl::parse(self.connect.as_deref()?).ok()
    }
}

impl SharedFlags {
    /// Returns the configuration of a cluster, with defaults for the flags that were not given.
    pub(super) fn config(&self) -> ClusterConfig {
        let SharedFlags { storage, request, cluster, .. } = self;
        let defaults = ClusterConfig::default();
        ClusterConfig {
            // `session` passes on `--nodes` separately, because a data directory may have nodes
            // already.
            nodes: defaults.nodes,
            cache_entries: storage.cache_entries.value.unwrap_or(defaults.cache_entries),
            sync: storage.sync.value.unwrap_or(defaults.sync),
            max_value: storage.max_value.unwrap_or(defaults.max_value),
            recover_prefix: storage.recover.is_some(),
            levels: Levels {
                read: request.read.or(request.consistency).unwrap_or_default(),
                write: request.write.or(request.consistency).unwrap_or_default(),
            },
            timeout: request.timeout.unwrap_or(defaults.timeout),
            ..cluster.config(defaults)
        }
    }

    /// Returns the data directory: none with `--ephemeral`, else `--data-dir`, else `default`.
    fn directory(&self, default: Option<PathBuf>) -> Option<PathBuf> {
        if self.storage.ephemeral.value { None } else { self.storage.data_dir.clone().or(default) }
    }

    /// Returns the options of a prompt or a script that reads its lines from `input`.
    pub(super) fn session(&self, input: LineSource, format: OutputFormat) -> SessionOptions {
        // Only the prompt has a default directory. A script must name its own.
        let is_prompt = matches!(input, LineSource::Standard | LineSource::Prompt);
        let from_environment = match std::env::var_os("KVSIM_DATA_DIR") {
            Some(path) if !path.is_empty() => Some(expanded(path.into())),
            _ => None,
        };
        let has_storage_flag = self.storage.ephemeral.value || self.storage.data_dir.is_some();
        let ignores_environment = !is_prompt && from_environment.is_some() && !has_storage_flag;
        let default =
            if is_prompt { Some(from_environment.unwrap_or("./kvsim-data".into())) } else { None };

        // A data directory stores these two settings, but a flag overrides them.
        let mut set_by_flags = Vec::new();
        if self.storage.sync.value.is_some() {
            set_by_flags.push(SettingName::Sync);
        }
        if self.storage.cache_entries.value.is_some() {
            set_by_flags.push(SettingName::CacheEntries);
        }

        SessionOptions {
            set_by_flags,
            config: self.config(),
            test_options: Default::default(),
            replicas: self.cluster.replicas.value,
            vnodes: self.cluster.vnodes.value,
            nodes: self.cluster.nodes.value.map(usize::from),
            zones: self.cluster.zones.clone(),
            directory: self.directory(default),
            ignores_environment,
            format,
            bail: self.bail.value,
            input,
            save: self.save.value.clone(),
            trusts_scripts: self.trust.value,
        }
    }

    pub(super) fn has_engine_or_connect(&self) -> bool {
        !self.engines.engine.is_empty() || self.connection.connect.is_some()
    }

    pub(super) fn engine_settings(&self) -> EngineSettings {
        EngineSettings {
            nodes: self.cluster.nodes.value.map(usize::from),
            replicas: self.cluster.replicas.value.map(usize::from),
            read: self.request.read.or(self.request.consistency),
            write: self.request.write.or(self.request.consistency),
            timeout: self.config().timeout,
            options: self.engines.set.clone(),
            room: self.connection.room,
        }
    }

    /// Returns the settings of `kvsim node`.
    pub(super) fn node(&self, flags: node::NodeFlags) -> node::NodeSettings {
        let data_dir = self.directory(Some(format!("./kvsim-node-{}", flags.port).into()));
        let is_alone = self.storage.recover.as_deref() == Some("alone");
        node::NodeSettings {
            flags,
            data_dir,
            replicas: self.cluster.replicas.value,
            vnodes: self.cluster.vnodes.value,
            config: self.config().settings(),
            is_alone,
        }
    }

    /// Returns the settings of `kvsim benchmark`.
    pub(super) fn benchmark(&self, flags: &benchmark::Flags) -> benchmark::Settings {
        let default_nodes = match flags.curve {
            Some(benchmark::Curve::Nodes) => benchmark::Curve::DEFAULT_MAX_NODES,
            _ => benchmark::Settings::DEFAULT_NODES,
        };
        let nodes = self.cluster.nodes.value.map_or(default_nodes, usize::from);
        benchmark::Settings::new(flags, ClusterConfig { nodes, ..self.config() }, self.format.value)
    }
}

/// Returns a parser of the names of `all`. The help and the completions list them.
fn one_of<T: Copy + Send + Sync + 'static, const N: usize>(
    all: [T; N],
    name: fn(T) -> &'static str,
) -> impl TypedValueParser<Value = T> {
    let parse = move |word: String| {
        all.into_iter().find(|value| name(*value) == word).ok_or("unknown name")
    };
    PossibleValuesParser::new(all.map(name)).try_map(parse)
}

/// Returns a path parser that expands `~`, which shells do not do in `--save=~/a.html`.
fn path() -> impl TypedValueParser<Value = PathBuf> {
    let refusal = "expected a name, because standard output cannot be used here";
    PathBufValueParser::new().try_map(move |path| {
        if paths::is_stream(&path) { Err(refusal) } else { Ok(expanded(path)) }
    })
}

fn expanded(path: PathBuf) -> PathBuf {
    match path.to_str() {
        Some(text) => PathBuf::from(paths::expand_home(text)),
        None => path,
    }
}

/// Returns a parser of a consistency level, by any of its names.
fn level() -> impl TypedValueParser<Value = Level> {
    let names = Level::ALL
        .map(|level| PossibleValue::new(level.name()).aliases(units::level_aliases(level)));
    PossibleValuesParser::new(names).try_map(|word| units::level(&word).ok_or("unknown name"))
}

/// Returns a parser of an engine's name. `sim` matches no [`EngineKind`], and so becomes `None`.
fn engine() -> impl TypedValueParser<Value = EngineChoice> {
    let names = EngineKind::ALL.map(EngineKind::name).into_iter().chain(["sim"]);
    PossibleValuesParser::new(names)
        .map(|name| EngineChoice(EngineKind::ALL.into_iter().find(|kind| kind.name() == name)))
}

fn setting(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE"),
    }
}

fn room(text: &str) -> Result<u64, String> {
    units::size(text).ok_or_else(|| format!("expected {}", units::SIZE_FORM))
}

fn max_value(text: &str) -> Result<usize, String> {
    match units::size(text) {
        Some(size) if (1..=MAX_VALUE_CAP as u64).contains(&size) => Ok(size as usize),
        _ => Err(format!("expected {}, at most 16MiB", units::SIZE_FORM)),
    }
}
