//! [`Command`]: the parsed form of a statement.
//!
//! Each variant of a group is documented by its syntax. A field `verbose` stands for `--verbose`.

use std::path::{Path, PathBuf};

use kvsim_core::ring::Zone;
use kvsim_core::types::{Duration, Level, Time};
use kvsim_sim::api::balance::BalanceOptions;
use kvsim_sim::api::{ClientsOptions, DiskFault, HealScope, KeyAction, KillStage, RequestOptions};

use crate::command::settings::{Override, Setting};
use crate::command::sweep::Sweep;

/// A parsed command, grouped by who handles it. The groups up to `Simulator` go to the executor.
///
/// Each handler matches its group without a wildcard, so a new command does not compile until it
/// is handled.
#[derive(Clone, Debug)]
pub enum Command {
    Data(DataCommand),
    Bulk(BulkCommand),
    Transaction(TransactionCommand),
    Inspect(InspectCommand),
    Operator(OperatorCommand),
    Fault(FaultCommand),
    Simulator(SimulatorCommand),
    Nested(NestedCommand),
    Console(ConsoleCommand),
    Journal(JournalCommand),
    /// `help [WORD]`. The words are empty, or lead to a subject of the index.
    Help {
        words: String,
    },
    /// `check --history`. Each kind of session judges the history that it has recorded.
    CheckHistory,
}

/// A command on named keys. It runs on every backend, and can be part of a transaction.
#[derive(Clone, Debug)]
pub enum DataCommand {
    /// `put KEY VALUE` and `del KEY`, with or without a condition, and `incr KEY [N]`. The action
    /// is never a get or a transaction.
    Write { key: Vec<u8>, action: KeyAction, options: RequestOptions },
    /// `get KEY [-q]`. With `quiet` only the value is printed.
    Get { key: Vec<u8>, quiet: bool, options: RequestOptions },
    /// `exists KEY`
    Exists { key: Vec<u8>, options: RequestOptions },
    /// `ttl KEY`
    Ttl { key: Vec<u8>, options: RequestOptions },
    /// `del KEY ..`, with several keys
    DeleteMany { keys: Vec<Vec<u8>>, options: RequestOptions },
    /// `mput KEY VALUE ..`
    PutMany { pairs: Vec<(Vec<u8>, Vec<u8>)>, options: RequestOptions },
    /// `mget KEY ..`
    GetMany { keys: Vec<Vec<u8>>, options: RequestOptions },
}

/// A command on all keys, or on the keys in a file. It runs on every backend, but not inside a
/// transaction.
#[derive(Clone, Debug)]
pub enum BulkCommand {
    /// `fill N [--overwrite]`. A key with a different value is kept unless `overwrites` is set.
    Fill { keys: usize, options: RequestOptions, overwrites: bool },
    /// `load FILE [--overwrite]`. A different value refuses the file unless `overwrites` is set.
    Load { path: PathBuf, layout: FileLayout, options: RequestOptions, overwrites: bool },
    /// `dump FILE`
    Dump { path: PathBuf, format: Option<FileFormat>, options: RequestOptions },
    /// `keys [PREFIX*]`
    Keys { prefix: Vec<u8> },
    /// `count`
    Count,
}

kvsim_core::types::named_enum! {
    /// A format of `load` and `dump` other than kvsim's native format.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum FileFormat {
        /// Comma-separated values, quoted as in RFC 4180.
        Csv = "csv",
        /// Tab-separated values, with the same quoting.
        Tsv = "tsv",
        /// One JSON object per line.
        JsonLines = "jsonl",
    }
}

impl FileFormat {
    /// Infers the format from the file extension. `.tsv` means kvsim's native format.
    pub(crate) fn from_path(path: &Path) -> Option<FileFormat> {
        match path.extension()?.to_ascii_lowercase().to_str()? {
            "csv" => Some(FileFormat::Csv),
            "jsonl" | "ndjson" => Some(FileFormat::JsonLines),
            _ => None,
        }
    }
}

kvsim_core::types::named_enum! {
    /// The character between the cells of a CSV file.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum Delimiter {
        /// The delimiter of RFC 4180, which `dump` writes.
        Comma = ",",
        /// The delimiter of spreadsheets in languages with a decimal comma.
        Semicolon = ";",
        /// The default delimiter of sqlite3.
        Bar = "|",
    }
}

impl Delimiter {
    pub(crate) fn byte(self) -> u8 {
        self.name().as_bytes()[0]
    }
}

/// The flags that tell `load` where a file has its keys and values.
#[derive(Clone, Debug, Default)]
pub struct FileLayout {
    /// `--as`
    pub format: Option<FileFormat>,
    /// `--delimiter`
    pub delimiter: Option<Delimiter>,
    /// `--key`
    pub key: Option<String>,
    /// `--value`
    pub value: Option<String>,
    /// `--no-header`
    pub no_header: bool,
}

/// The file of `clients --trace`.
#[derive(Clone, Debug)]
pub struct TraceFile {
    /// The file.
    pub path: PathBuf,
    /// The layout of a table, with its format and the column of its keys. Without one, each line is
    /// a key.
    pub table: Option<FileLayout>,
    /// `--time`: a column, perhaps with a unit.
    pub time: Option<String>,
    /// `--op`
    pub op: Option<String>,
    /// `--size`
    pub size: Option<String>,
    /// `--rate`, to which the times are scaled.
    pub rate: Option<usize>,
}

impl TraceFile {
    /// Returns true if playing it may change the user's keys.
    pub fn writes(&self) -> bool {
        self.op.is_some() || self.size.is_some()
    }
}

/// A command that begins or ends a transaction. Without a `name`, it acts on the current one.
#[derive(Clone, Debug)]
pub enum TransactionCommand {
    /// `begin [NAME]`
    Begin { name: Option<String> },
    /// `switch [NAME]`. Without a name, later commands belong to no transaction.
    Switch { name: Option<String> },
    /// `abort [NAME]`
    Abort { name: Option<String> },
    /// `commit [NAME]`
    Commit { name: Option<String>, options: RequestOptions },
    /// `explain commit [NAME]`
    Explain { name: Option<String>, options: RequestOptions, verbose: bool },
}

/// A command that inspects the ring or the nodes.
#[derive(Clone, Debug)]
pub enum InspectCommand {
    /// `where KEY`
    Where { key: Vec<u8>, verbose: bool },
    /// `keys NODE`
    KeysOn { name: String },
    /// `nodes`
    Nodes,
    /// `show`
    Show,
    /// `show NODE` or `show KEY [--key]`. A node name takes precedence, unless `--key` sets
    /// `is_key`.
    ShowNamed { name: Vec<u8>, is_key: bool, verbose: bool },
    /// `stats`
    Stats,
    /// `ring [KEY] [--tokens]`
    Ring { key: Option<Vec<u8>>, tokens: bool, verbose: bool },
    /// `balance [--nodes N] [--vnodes LIST] [--replicas N]`
    Balance(BalanceOptions),
    /// `members [--as NODE]`
    Members { seen_by: Option<String> },
    /// `leader`
    Leader,
    /// `metrics`
    Metrics,
}

/// An administrative command: it changes the ring, all the data or a setting, or plans a change.
#[derive(Clone, Debug)]
pub enum OperatorCommand {
    /// `addnode ID [--weight W] [--zone Z] [--via NODE]`. An ordinary node has weight 1.
    AddNode { name: String, weight: f64, zone: Option<Zone>, via: Option<String> },
    /// `removenode ID .. [--force]`. With `force` the nodes are down, and their data is copied from
    /// the survivors.
    RemoveNode { names: Vec<String>, force: bool },
    /// `plan addnode ID .. [--weight W] [--zone Z]`
    PlanAddNode { names: Vec<String>, weight: f64, zone: Option<Zone> },
    /// `plan removenode ID ..`
    PlanRemoveNode { names: Vec<String> },
    /// `repair [--force]`
    Repair { force: bool },
    /// `clear --data [--yes]`. It is `confirmed` by `--yes`, or at the terminal.
    ClearData { confirmed: bool },
    /// `restart ID ..`. The words are a [list of nodes](crate::command::node_list).
    Restart { words: Vec<String> },
    /// `consistency [L] [--read L] [--write L]`: sets the default levels.
    Consistency { read: Option<Level>, write: Option<Level> },
}

/// A command that injects or heals a network, clock, disk or process fault.
#[derive(Clone, Debug)]
pub enum FaultCommand {
    /// `kill ID ..`, `pause ID ..` and so on. The words are a [list of
    /// nodes](crate::command::node_list).
    OnNodes { words: Vec<String>, fault: NodeFault },
    /// `kill --random N`
    OnRandomNodes { count: usize, fault: NodeFault },
    /// `partition A,B | C`, or one way: `partition A -> B`. A single side is cut off from all other
    /// nodes.
    Partition { sides: Vec<Vec<String>>, is_one_way: bool },
    /// `heal [network|disk|clock|all]`
    Heal { scope: HealScope },
    /// `drop P%`
    Drop { percent: f64 },
    /// `duplicate P%`
    Duplicate { percent: f64 },
    /// `latency SPEC`
    Latency { spec: String },
}

/// The fault that a command injects into each of its nodes, or ends.
#[derive(Clone, Copy, Debug)]
pub enum NodeFault {
    /// `kill ID .. [--at STAGE] [--power-loss]`
    Kill { at: Option<KillStage>, power_loss: bool },
    /// `kill ID .. --graceful`
    Stop,
    /// `pause ID ..`
    Pause,
    /// `resume ID ..`
    Resume,
    /// `slow ID .. Nx`
    Slow { factor: f64 },
    /// `skew ID .. +D`. The clock is `us` microseconds ahead.
    Skew { us: i64 },
    /// `disk ID .. full|slow|failing|ok`. The fault is `None` for `ok`.
    Disk { fault: Option<DiskFault> },
}

/// A command that needs virtual time or the state of the simulator. On a real backend, a few of
/// them work in real time.
#[derive(Clone, Debug)]
pub enum SimulatorCommand {
    /// `advance D`
    Advance { duration: Duration },
    /// `wait failover`
    WaitFailover,
    /// `step [N]`
    Step { count: u64 },
    /// `goto TIME`
    GoTo { time: Time },
    /// `clients N [--mix R/W] [--for D] [--consistency L] [--trace FILE]`
    Clients(ClientsOptions, Option<Box<TraceFile>>),
    /// `clients stop`
    StopClients,
    /// `config [NAME]`
    ShowSettings { only: Option<&'static Setting> },
    /// `config NAME VALUE`, for a setting that can change while the cluster runs
    Configure(Override),
    /// `clock`
    Clock,
    /// `events [N] [--node ID] [--kind K]`: the latest `limit` events that match.
    Events { limit: usize, name: Option<String>, kind: Option<String> },
    /// `log NODE [N] [--all]`: the last `limit` records of the WAL; without `all`, only writes.
    Log { name: String, limit: usize, all: bool },
    /// `cache NODE [N]`: the `limit` most recently used values.
    Cache { name: String, limit: usize },
    /// `check [--all]`. If `lists_all` is set, prints every invariant.
    Check { lists_all: bool },
    /// `explain put KEY VALUE`, `explain get KEY` and `explain incr KEY [N]`.
    Explain { key: Vec<u8>, action: KeyAction, options: RequestOptions, verbose: bool },
}

/// A command that runs lines of its own. The REPL handles it.
#[derive(Clone, Debug)]
pub enum NestedCommand {
    /// `source FILE`
    Source { path: PathBuf },
    /// `lesson [N|FILE]`. Without a name the lessons are listed.
    Lesson { name: Option<String> },
    /// `demo [N]`
    Demo { chapter: Option<u64> },
}

/// A command that needs the terminal or a person's consent. The console handles it.
#[derive(Clone, Debug)]
pub enum ConsoleCommand {
    /// `clear`
    ClearScreen,
    /// `timing on|off`
    Timing { on: bool },
    /// `history [N]`
    History { limit: usize },
    /// `exit`
    Exit,
    /// `watch [COMMAND]`. The `line` is one valid command that only looks at the cluster.
    Watch { line: Option<String> },
    /// `save FILE [--yes]`. The extension decides the format. If `confirmed`, an existing file is
    /// overwritten.
    Save { path: PathBuf, confirmed: bool },
    /// `benchmark [OPS]`
    Benchmark { ops: Option<u64> },
}

/// A command that replays or discards the journal of a simulation. The simulation handles it.
#[derive(Clone, Debug)]
pub enum JournalCommand {
    /// `back [N]`
    Back { count: usize },
    /// `redo [N]`. Without a count it returns to the present.
    Redo { count: Option<usize> },
    /// `reset [--yes]`. It is `confirmed` by `--yes`, or at the terminal.
    Reset { confirmed: bool },
    /// `config NAME VALUE`, for a setting of the cluster's shape: replays the session on a new
    /// cluster. In a data directory, it must be `confirmed` by `--yes` or at the terminal.
    Reshape { change: Override, confirmed: bool },
    /// `sweep NAME VALUE..`, where the name is a setting
    Sweep(Sweep),
}

impl Command {
    /// Returns the keys that the command names.
    pub(crate) fn keys(&self) -> Vec<&[u8]> {
        match self {
            Command::Data(command) => command.keys(),
            other => Vec::from_iter(other.treatment().key),
        }
    }

    /// Returns the names of the existing nodes that the command acts on, or sends its requests to.
    ///
    /// A role such as `@leader` is replaced by a node's name only in these fields. The matches have
    /// no wildcard, so that a new command cannot be overlooked.
    pub(crate) fn nodes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Command::Data(command) => command.options_mut().via.iter_mut().collect(),
            Command::Bulk(command) => command.nodes_mut(),
            Command::Transaction(command) => command.nodes_mut(),
            Command::Inspect(command) => command.nodes_mut(),
            Command::Operator(command) => command.nodes_mut(),
            Command::Fault(command) => command.nodes_mut(),
            Command::Simulator(command) => command.nodes_mut(),
            Command::Nested(_)
            | Command::Console(_)
            | Command::Journal(_)
            | Command::Help { .. }
            | Command::CheckHistory => Vec::new(),
        }
    }
}

impl DataCommand {
    fn keys(&self) -> Vec<&[u8]> {
        match self {
            Self::Write { key, .. }
            | Self::Get { key, .. }
            | Self::Exists { key, .. }
            | Self::Ttl { key, .. } => vec![key],
            Self::PutMany { pairs, .. } => pairs.iter().map(|(key, _)| key.as_slice()).collect(),
            Self::GetMany { keys, .. } | Self::DeleteMany { keys, .. } => {
                keys.iter().map(Vec::as_slice).collect()
            }
        }
    }

    fn options_mut(&mut self) -> &mut RequestOptions {
        match self {
            Self::Write { options, .. }
            | Self::Get { options, .. }
            | Self::Exists { options, .. }
            | Self::Ttl { options, .. }
            | Self::DeleteMany { options, .. }
            | Self::PutMany { options, .. }
            | Self::GetMany { options, .. } => options,
        }
    }
}

impl BulkCommand {
    fn nodes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Fill { options, .. }
            | Self::Load { options, .. }
            | Self::Dump { options, .. } => options.via.iter_mut().collect(),
            Self::Keys { .. } | Self::Count => Vec::new(),
        }
    }
}

impl TransactionCommand {
    fn nodes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Commit { options, .. } | Self::Explain { options, .. } => {
                options.via.iter_mut().collect()
            }
            Self::Begin { .. } | Self::Switch { .. } | Self::Abort { .. } => Vec::new(),
        }
    }
}

impl InspectCommand {
    fn nodes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::KeysOn { name } => vec![name],
            Self::Members { seen_by } => seen_by.iter_mut().collect(),
            Self::Where { .. }
            | Self::Nodes
            | Self::Show
            | Self::ShowNamed { .. }
            | Self::Stats
            | Self::Ring { .. }
            | Self::Balance(_)
            | Self::Leader
            | Self::Metrics => Vec::new(),
        }
    }
}

impl OperatorCommand {
    fn nodes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::AddNode { via, .. } => via.iter_mut().collect(),
            Self::RemoveNode { names, .. } | Self::PlanRemoveNode { names } => {
                names.iter_mut().collect()
            }
            Self::Restart { words } => words.iter_mut().collect(),
            Self::PlanAddNode { .. }
            | Self::Repair { .. }
            | Self::ClearData { .. }
            | Self::Consistency { .. } => Vec::new(),
        }
    }
}

impl FaultCommand {
    fn nodes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::OnNodes { words, .. } => words.iter_mut().collect(),
            Self::Partition { sides, .. } => sides.iter_mut().flatten().collect(),
            Self::OnRandomNodes { .. }
            | Self::Heal { .. }
            | Self::Drop { .. }
            | Self::Duplicate { .. }
            | Self::Latency { .. } => Vec::new(),
        }
    }
}

impl SimulatorCommand {
    fn nodes_mut(&mut self) -> Vec<&mut String> {
        match self {
            Self::Explain { options, .. } => options.via.iter_mut().collect(),
            Self::Log { name, .. } | Self::Cache { name, .. } => vec![name],
            Self::Events { name, .. } => name.iter_mut().collect(),
            Self::Advance { .. }
            | Self::WaitFailover
            | Self::Step { .. }
            | Self::GoTo { .. }
            | Self::Clients(..)
            | Self::StopClients
            | Self::ShowSettings { .. }
            | Self::Configure(_)
            | Self::Clock
            | Self::Check { .. } => Vec::new(),
        }
    }
}
