//! The flags that several commands share, and the settings that they make.

use std::path::PathBuf;

use clap::{Arg, Args, Command, value_parser};

use super::values::{format, latency, level, max_value, one_of, sync_policy, timeout};
use crate::cluster::ClusterConfig;
use crate::command::script_header::ScriptHeader;
use crate::serve::{client, node, redis};
use crate::shell::{LineSource, LiveOptions, OutputFormat, SessionOptions};
use crate::sim::latency::Latency;
use crate::storage::log::SyncPolicy;
use crate::types::{Level, Levels, MAX_COPIES, MAX_NODES, MAX_VNODES, Time};
use crate::{bench, campaign};

#[derive(Args, Debug)]
#[command(next_help_heading = "Shared options")]
pub(super) struct SharedFlags {
    /// Keep the data in this directory, and recover what is there
    #[arg(long, value_name = "DIR", global = true)]
    pub(super) data_dir: Option<PathBuf>,

    /// Keep nothing on disk
    #[arg(long, global = true, conflicts_with = "data_dir")]
    ephemeral: bool,

    /// Nodes of a new cluster; 0 for none [default: 3; 5 for serve and benchmark]
    #[arg(long, value_name = "N", global = true, value_parser = value_parser!(u16).range(0..=MAX_NODES as i64))]
    pub(super) nodes: Option<u16>,

    /// Replicas of each key [default: 3]
    #[arg(long, value_name = "N", global = true, value_parser = value_parser!(u8).range(1..=MAX_COPIES as i64))]
    pub(super) replicas: Option<u8>,

    /// Virtual nodes (tokens) of each node [default: 128]
    #[arg(long, value_name = "N", global = true, value_parser = value_parser!(u16).range(1..=i64::from(MAX_VNODES)))]
    pub(super) vnodes: Option<u16>,

    /// Values in each node's cache
    #[arg(long, value_name = "N", global = true, default_value_t = 1_000, value_parser = value_parser!(u32).range(..=MAX_CACHE_ENTRIES))]
    cache_entries: u32,

    /// When logs are synced; interval is every 100 ms
    #[arg(long, value_name = "POLICY", global = true, default_value = "interval", value_parser = one_of(["always", "interval", "never"], sync_policy))]
    sync: SyncPolicy,

    /// How many replicas must answer a read or a write
    #[arg(long, value_name = "LEVEL", global = true, default_value = "quorum", value_parser = level(), ignore_case = true)]
    consistency: Level,

    /// The same for reads only
    #[arg(long, value_name = "LEVEL", global = true, value_parser = level(), ignore_case = true)]
    read: Option<Level>,

    /// The same for writes and deletes only
    #[arg(long, value_name = "LEVEL", global = true, value_parser = level(), ignore_case = true)]
    write: Option<Level>,

    /// Time limit of an operation. It is virtual, except for node and client
    #[arg(long, value_name = "D", global = true, default_value = "1s", value_parser = timeout)]
    timeout: Time,

    /// Seed of all randomness [default: 1]
    #[arg(long, value_name = "N", global = true)]
    pub(super) seed: Option<u64>,

    /// With `prefix`: keep what comes before the damage in a damaged log
    #[arg(long, value_name = "HOW", global = true, value_parser = ["prefix"], conflicts_with = "ephemeral")]
    pub(super) recover: Option<String>,

    /// The largest value
    #[arg(long, value_name = "SIZE", global = true, default_value = "1MiB", value_parser = max_value)]
    max_value: usize,

    /// How long messages take, in ms or with a unit: const:MS, uniform:FROM,TO, exp:RATE, pareto:XM,ALPHA, mix:P%PART+.. or file:PATH
    #[arg(long, value_name = "SPEC", global = true, value_parser = latency)]
    latency: Option<Latency>,

    /// Form of the output; json is one object a line, csv is for benchmark
    #[arg(long, value_name = "FORMAT", global = true, default_value = "text", value_parser = one_of(["text", "json", "csv"], format))]
    pub(super) format: bench::Format,

    /// Stop a script at its first error
    #[arg(long, global = true)]
    bail: bool,

    /// Save the run: .html is a page that plays it, .kvsim the commands, .jsonl the events, .svg a picture
    #[arg(long, value_name = "FILE", global = true)]
    pub(super) save: Option<PathBuf>,
}

impl SharedFlags {
    /// What a session is to be.
    pub(super) fn options(self, input: LineSource) -> SessionOptions {
        let (seed, format, levels) = (self.seed(), self.text_or_json(), self.levels());
        let directory = match input {
            _ if self.ephemeral => None,
            LineSource::Standard => self.data_dir.or_else(|| Some(default_directory())),
            _ => self.data_dir,
        };
        let defaults = ClusterConfig::default();
        let config = ClusterConfig {
            copies: self.replicas.unwrap_or(defaults.copies),
            vnodes: self.vnodes.unwrap_or(defaults.vnodes),
            cache_entries: usize::try_from(self.cache_entries).unwrap_or(usize::MAX),
            sync: self.sync,
            levels,
            timeout: self.timeout,
            seed,
            max_value: self.max_value,
            recover_prefix: self.recover.is_some(),
            latency: self.latency.unwrap_or(Latency::NETWORK),
            ..defaults
        };
        SessionOptions {
            config,
            copies: self.replicas,
            vnodes: self.vnodes,
            nodes: self.nodes.map(usize::from),
            directory,
            format,
            bail: self.bail,
            input,
            save: self.save,
        }
    }

    /// What a script says of its cluster counts where no flag does.
    pub(super) fn default_to(&mut self, shape: ScriptHeader) {
        self.nodes = self.nodes.or(shape.nodes);
        self.replicas = self.replicas.or(shape.replicas);
        self.vnodes = self.vnodes.or(shape.vnodes);
        self.seed = self.seed.or(shape.seed);
        self.latency = self.latency.take().or(shape.latency);
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed.unwrap_or(1)
    }

    fn levels(&self) -> Levels {
        Levels { read: self.read.unwrap_or(self.consistency), write: self.write.unwrap_or(self.consistency) }
    }

    pub(super) fn node(self, flags: node::NodeFlags) -> node::NodeSettings {
        let levels = self.levels();
        let node::NodeFlags { port, id, join } = flags;
        let directory = || PathBuf::from(format!("./kvsim-node-{port}"));
        node::NodeSettings {
            port,
            label: id,
            join,
            data_dir: if self.ephemeral { None } else { Some(self.data_dir.unwrap_or_else(directory)) },
            copies: self.replicas,
            vnodes: self.vnodes,
            cache_entries: usize::try_from(self.cache_entries).unwrap_or(usize::MAX),
            sync: self.sync,
            levels,
            timeout: self.timeout,
            max_value: self.max_value,
            recover_prefix: self.recover.is_some(),
        }
    }

    pub(super) fn serve(self, flags: &redis::ServeFlags) -> redis::ServeSettings {
        let (seed, levels) = (self.seed(), self.levels());
        redis::ServeSettings {
            is_fast: flags.fast,
            redis: flags.redis,
            http: flags.http,
            max_clients: usize::try_from(flags.max_clients).unwrap_or(usize::MAX),
            data_dir: self.data_dir.filter(|_| !self.ephemeral),
            nodes: self.nodes.map_or(SERVED_NODES, usize::from),
            copies: self.replicas,
            vnodes: self.vnodes,
            cache_entries: usize::try_from(self.cache_entries).unwrap_or(usize::MAX),
            sync: self.sync,
            levels,
            max_value: self.max_value,
            recover_prefix: self.recover.is_some(),
            timeout: self.timeout,
            seed,
            latency: self.latency.unwrap_or(ClusterConfig::default().latency),
        }
    }

    pub(super) fn client(self, flags: client::ClientFlags) -> LiveOptions {
        let client::ClientFlags { peers, is_static, commands } = flags;
        let vnodes = self.vnodes.unwrap_or(ClusterConfig::default().vnodes);
        LiveOptions {
            settings: client::ClientSettings { peers, is_static, vnodes, levels: self.levels(), timeout: self.timeout },
            format: self.text_or_json(),
            bail: self.bail,
            input: commands.map_or(LineSource::Standard, LineSource::Text),
        }
    }

    pub(super) fn text_or_json(&self) -> OutputFormat {
        if self.format == bench::Format::Json { OutputFormat::Json } else { OutputFormat::Text }
    }

    pub(super) fn campaign(&self, flags: &campaign::CampaignFlags) -> campaign::CampaignConfig {
        campaign::CampaignConfig::new(flags, self.seed, self.nodes, self.format == bench::Format::Json)
    }

    /// The settings of a benchmark: those of the shared flags that it takes.
    pub(super) fn settings(&self, flags: bench::Flags) -> bench::Settings {
        let defaults = bench::Settings::new(flags);
        bench::Settings {
            nodes: self.nodes.map_or(defaults.nodes, usize::from),
            copies: self.replicas.unwrap_or(defaults.copies),
            vnodes: self.vnodes.unwrap_or(defaults.vnodes),
            sync: self.sync,
            level: self.consistency,
            seed: self.seed(),
            format: self.format,
            ..defaults
        }
    }
}

/// The shared flags' definitions.
pub(super) fn shared() -> Vec<Arg> {
    SharedFlags::augment_args(Command::new("shared")).get_arguments().cloned().collect()
}

/// Only the prompt, or what is piped into it, looks at the environment: a script says where its data is.
fn default_directory() -> PathBuf {
    let named = std::env::var_os("KVSIM_DATA_DIR").filter(|name| !name.is_empty());
    named.map_or_else(|| PathBuf::from(DEFAULT_DIRECTORY), PathBuf::from)
}

/// The data directory of the prompt.
const DEFAULT_DIRECTORY: &str = "./kvsim-data";
/// Nodes of a new cluster that is served.
const SERVED_NODES: usize = 5;
/// Cached values a node: more would take gigabytes for the bookkeeping alone.
const MAX_CACHE_ENTRIES: i64 = 10_000_000;
