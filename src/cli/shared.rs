//! Flag groups shared by subcommands, and the settings built from them.
//!
//! A subcommand accepts either all flags of a group or none, so some groups hold a single flag. The
//! flags of settings are in [`setting_flags`](super::setting_flags).

use std::path::PathBuf;

use clap::builder::{PathBufValueParser, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueHint};
use kvsim_sim::api::ClusterConfig;

use crate::benchmark;
use crate::command::settings::Overrides;
use crate::command::{paths, units};
use crate::engine::{EngineKind, EngineSettings, EngineUrl};
use crate::repl::{LineSource, OutputFormat, SessionOptions, SimulationOptions};
use crate::server::node;
use crate::users::Users;

/// All shared flags, as accepted by the prompt and scripts. Other subcommands accept a subset.
#[derive(Args, Clone, Debug, Default)]
pub(super) struct SharedFlags {
    #[command(flatten)]
    pub(super) storage: StorageFlags,

    /// The settings that the flags and a script's header give. A sweep has only those of the flags.
    #[arg(skip)]
    pub(super) settings: Overrides,
    /// The settings of that header.
    #[arg(skip)]
    pub(super) header: Overrides,

    /// The configuration that results from `settings`.
    #[arg(skip)]
    pub(super) config: ClusterConfig,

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

    #[command(flatten)]
    pub(super) other_users: OtherUsersFlag,
}

/// `--allow-other-users`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct OtherUsersFlag {
    /// Let every user of this machine read and change the keys of a node or of `--engine`
    #[arg(id = "allow-other-users", long)]
    pub(super) value: bool,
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

/// `--format`
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = SHARED)]
pub(super) struct FormatFlag {
    /// Output format (`json` prints one object per line, and `csv` is for `benchmark`, `sweep` and
    /// `--answer`)
    #[arg(
        id = "format",
        long,
        value_name = "FORMAT",
        default_value = "text",
        value_parser = format()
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
    /// Returns the data directory: none with `--ephemeral`, else `--data-dir`, else `default`.
    fn directory(&self, default: Option<PathBuf>) -> Option<PathBuf> {
        if self.storage.ephemeral.value { None } else { self.storage.data_dir.clone().or(default) }
    }

    /// Returns the options of a prompt or a script that reads its lines from `input`.
    pub(super) fn session(&self, input: LineSource, format: OutputFormat) -> SessionOptions {
        // The prompt shares its default directory with the commands from the shell. A script must
        // name its own.
        let has_default =
            matches!(input, LineSource::Standard | LineSource::Prompt | LineSource::Shell(_));
        let from_environment = match std::env::var_os("KVSIM_DATA_DIR") {
            Some(path) if !path.is_empty() => Some(expanded(path.into())),
            _ => None,
        };
        let has_storage_flag = self.storage.ephemeral.value || self.storage.data_dir.is_some();
        let ignores_environment = !has_default && from_environment.is_some() && !has_storage_flag;
        let has_named_directory = self.storage.data_dir.is_some() || from_environment.is_some();
        let default = if has_default {
            Some(from_environment.unwrap_or("./kvsim-data".into()))
        } else {
            None
        };

        SessionOptions {
            simulation: SimulationOptions {
                given: self.settings.clone(),
                ..SimulationOptions::new(self.config.clone())
            },
            directory: self.directory(default),
            is_ephemeral: self.storage.ephemeral.value,
            ignores_environment,
            format,
            bail: self.bail.value,
            input,
            only_reads: false,
            has_named_directory,
            save: self.save.value.clone(),
            trusts_scripts: self.trust.value,
        }
    }

    pub(super) fn has_engine_or_connect(&self) -> bool {
        !self.engines.engine.is_empty() || self.connection.connect.is_some()
    }

    pub(super) fn engine_settings(&self) -> EngineSettings {
        let ClusterConfig { nodes, replicas, levels, timeout, .. } = self.config;
        // A real engine has its own defaults.
        EngineSettings {
            nodes: self.settings.if_given("nodes", nodes),
            replicas: self.settings.if_given("replicas", replicas.into()),
            read: self.settings.if_given("read", levels.read),
            write: self.settings.if_given("write", levels.write),
            timeout,
            options: self.engines.set.clone(),
            room: self.connection.room,
            allows_other_users: self.engines.other_users.value,
        }
    }

    /// Returns the settings of `kvsim node`.
    pub(super) fn node(&self, flags: node::NodeFlags, users: Users) -> node::NodeSettings {
        let data_dir = self.directory(Some(format!("./kvsim-node-{}", flags.port).into()));
        let is_alone = self.storage.recover.as_deref() == Some("alone");
        node::NodeSettings {
            flags,
            data_dir,
            replicas: self.settings.if_given("replicas", self.config.replicas),
            vnodes: self.settings.if_given("vnodes", self.config.vnodes),
            config: self.config.clone(),
            is_alone,
            users,
        }
    }

    /// Returns the settings of `kvsim benchmark`.
    pub(super) fn benchmark(&self, flags: &benchmark::Flags) -> benchmark::Settings {
        benchmark::Settings::new(flags, self.config.clone(), self.format.value)
    }
}

fn format() -> impl TypedValueParser<Value = benchmark::Format> {
    PossibleValuesParser::new(benchmark::Format::NAMES)
        .try_map(|name| benchmark::Format::from_name(&name).ok_or("unknown name"))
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

/// Returns a parser of an engine's name. `sim` matches no [`EngineKind`], and so becomes `None`.
fn engine() -> impl TypedValueParser<Value = EngineChoice> {
    let names = EngineKind::NAMES.into_iter().chain(["sim"]);
    PossibleValuesParser::new(names).map(|name| EngineChoice(EngineKind::from_name(&name)))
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

/// The `--help` heading for flags shared by several subcommands.
const SHARED: &str = "Shared options";
