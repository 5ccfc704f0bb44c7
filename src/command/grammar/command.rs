//! [`Command`]: the meaning of a statement, as the table builds it from the arguments.

use std::path::{Path, PathBuf};

use super::HelpSubject;
use super::query::Query;
use crate::api::{ClientsOptions, DiskFault, FailedStep, HealScope, KillStage, RequestOptions, Spoils};
use crate::types::{KeyChange, Level, Time};

/// A parsed command. Each variant is documented by its syntax. A field `verbose` stands for `--verbose`.
#[derive(Clone, Debug)]
pub enum Command {
    /// `addnode ID [--weight W] [--via NODE]`. An ordinary node has weight 1.
    AddNode { id: String, weight: f64, via: Option<String> },
    /// `removenode ID .. [--force]`. With `force` the nodes are down, and their data is copied from the survivors.
    RemoveNode { ids: Vec<String>, force: bool },
    /// `plan addnode ID [--weight W]`
    PlanAddNode { id: String, weight: f64 },
    /// `plan removenode ID ..`
    PlanRemoveNode { ids: Vec<String> },
    /// `compare`, `balance` and `plan --bandwidth`, which the calculators answer.
    Query(Query),
    /// `repair`
    Repair,
    /// `explain put KEY VALUE`
    ExplainPut { key: Vec<u8>, value: Vec<u8>, options: RequestOptions, verbose: bool },
    /// `explain get KEY`
    ExplainGet { key: Vec<u8>, options: RequestOptions, verbose: bool },
    /// `explain incr KEY [N]`, and `explain put KEY VALUE` with a condition
    ExplainChange { key: Vec<u8>, change: KeyChange, options: RequestOptions, verbose: bool },
    /// A command that begins or ends a transaction.
    Transaction(TransactionCommand),
    /// `put KEY VALUE`
    Put { key: Vec<u8>, value: Vec<u8>, options: RequestOptions },
    /// `get KEY [-q]`. With `quiet` only the value is printed.
    Get { key: Vec<u8>, quiet: bool, options: RequestOptions },
    /// `del KEY`
    Delete { key: Vec<u8>, options: RequestOptions },
    /// `put` or `del` with `--if OLD`, `--if-absent` or `--if-version V`; and `incr KEY [N]`
    Change { key: Vec<u8>, change: KeyChange, options: RequestOptions },
    /// `exists KEY`
    Exists { key: Vec<u8>, options: RequestOptions },
    /// `mput KEY VALUE ..`
    PutMany { pairs: Vec<(Vec<u8>, Vec<u8>)>, options: RequestOptions },
    /// `mget KEY ..`
    GetMany { keys: Vec<Vec<u8>>, options: RequestOptions },
    /// `fill N`
    Fill { keys: usize, options: RequestOptions },
    /// `load FILE [--overwrite]`. Only a cluster that kvsim has not started keeps its values unless it `overwrites`.
    Load { path: PathBuf, options: RequestOptions, overwrites: bool },
    /// `where KEY`
    Where { key: Vec<u8>, verbose: bool },
    /// `keys [NODE]`
    Keys { node: Option<String> },
    /// `count`
    Count,
    /// `clear`
    ClearScreen,
    /// `clear --data [--yes]`. It is `confirmed` by `--yes`, or at the terminal.
    ClearData { confirmed: bool },
    /// `nodes`
    Nodes,
    /// `show`
    Show,
    /// `show NODE` or `show KEY`. Unless it `is_key`, the name of a node wins.
    ShowNamed { name: Vec<u8>, is_key: bool, verbose: bool },
    /// `stats`
    Stats,
    /// `members [--as NODE]`
    Members { seen_by: Option<String> },
    /// `leader`
    Leader,
    /// `ring [KEY] [--tokens]`
    Ring { key: Option<Vec<u8>>, tokens: bool, verbose: bool },
    /// `metrics`
    Metrics,
    /// `kill ID [--power-loss]`
    Kill { id: String, power_loss: bool },
    /// `restart ID`
    Restart { id: String },
    /// A command that injects a fault, or ends one.
    Fault(FaultCommand),
    /// `advance D`, and `wait failover` on a simulated cluster
    Advance { duration: Time },
    /// `clients N [--mix R/W] [--for D] [--consistency L]`
    Clients(ClientsOptions),
    /// `clock`
    Clock,
    /// `events [N] [--node ID] [--kind K]`: the latest `limit` events that match.
    Events { limit: usize, node: Option<String>, kind: Option<String> },
    /// `consistency [L] [--read L] [--write L]`: sets the default levels.
    Consistency { read: Option<Level>, write: Option<Level> },
    /// `check [--all] [--history]`. With `lists` every invariant is listed.
    Check { lists: bool, judges_history: bool },
    /// `timing on|off`
    Timing { on: bool },
    /// `step [N]`
    Step { count: u64 },
    /// `back [N]`
    Back { count: usize },
    /// `goto TIME`
    GoTo { time: Time },
    /// `history [N]`
    History { limit: usize },
    /// `demo [N]`
    Demo { chapter: Option<u64> },
    /// `benchmark [OPS]`
    Benchmark { ops: Option<u64> },
    /// `dump FILE`
    Dump { path: PathBuf, options: RequestOptions },
    /// `save FILE [--yes]`. The extension decides the format. If `confirmed`, an existing file is overwritten.
    Save { path: PathBuf, confirmed: bool },
    /// `source FILE`
    Source { path: PathBuf },
    /// `lesson [N|FILE]`. Without a name the lessons are listed.
    Lesson { name: Option<String> },
    /// `help [WORD]`
    Help { about: HelpSubject },
    /// `exit`
    Exit,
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
    /// A step that has failed before it could be executed, such as a line that cannot be parsed. It has no syntax.
    Fail(Spoils, FailedStep),
}

/// A command that breaks the network, a clock, a disk or a process, or repairs it.
#[derive(Clone, Debug)]
pub enum FaultCommand {
    /// `kill ID --at STAGE [--power-loss]`
    KillAt { id: String, at: KillStage, power_loss: bool },
    /// `pause ID`
    Pause { id: String },
    /// `resume ID`
    Resume { id: String },
    /// `partition A,B | C`, or one way: `partition A -> B`. A single side is cut off from all other nodes.
    Partition { sides: Vec<Vec<String>>, is_one_way: bool },
    /// `heal [network|disk|clock|all]`
    Heal { scope: HealScope },
    /// `drop P%`
    Drop { percent: f64 },
    /// `duplicate P%`
    Duplicate { percent: f64 },
    /// `latency SPEC`
    Latency { spec: String },
    /// `slow ID Nx`
    Slow { id: String, factor: f64 },
    /// `skew ID +D`. The clock is `us` microseconds ahead.
    Skew { id: String, us: i64 },
    /// `disk ID full|slow|failing|ok`. The fault is `None` for `ok`.
    Disk { id: String, fault: Option<DiskFault> },
}

impl Command {
    /// Returns the keys that the command names.
    pub fn keys(&self) -> Vec<&[u8]> {
        match self {
            Command::Put { key, .. }
            | Command::Get { key, .. }
            | Command::Delete { key, .. }
            | Command::Change { key, .. }
            | Command::Exists { key, .. }
            | Command::ExplainPut { key, .. }
            | Command::ExplainChange { key, .. }
            | Command::ExplainGet { key, .. }
            | Command::Ring { key: Some(key), .. }
            | Command::Where { key, .. } => vec![key],
            Command::PutMany { pairs, .. } => pairs.iter().map(|(key, _)| key.as_slice()).collect(),
            Command::GetMany { keys, .. } => keys.iter().map(Vec::as_slice).collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the names of the existing nodes that the command acts on, or sends its requests to.
    pub fn nodes_mut(&mut self) -> Vec<&mut String> {
        use FaultCommand as F;
        match self {
            Command::Kill { id, .. }
            | Command::Restart { id }
            | Command::Fault(F::KillAt { id, .. } | F::Pause { id } | F::Resume { id })
            | Command::Fault(F::Slow { id, .. } | F::Skew { id, .. } | F::Disk { id, .. }) => vec![id],
            Command::Fault(F::Partition { sides, .. }) => sides.iter_mut().flatten().collect(),
            Command::RemoveNode { ids, .. } | Command::PlanRemoveNode { ids } => ids.iter_mut().collect(),
            Command::Put { options, .. }
            | Command::Get { options, .. }
            | Command::Delete { options, .. }
            | Command::Change { options, .. }
            | Command::Exists { options, .. }
            | Command::PutMany { options, .. }
            | Command::GetMany { options, .. }
            | Command::Fill { options, .. }
            | Command::Load { options, .. }
            | Command::Dump { options, .. }
            | Command::Transaction(TransactionCommand::Commit { options, .. })
            | Command::Transaction(TransactionCommand::Explain { options, .. })
            | Command::ExplainChange { options, .. }
            | Command::ExplainPut { options, .. }
            | Command::ExplainGet { options, .. } => options.via.iter_mut().collect(),
            Command::AddNode { via: node, .. }
            | Command::Keys { node }
            | Command::Events { node, .. }
            | Command::Members { seen_by: node } => node.iter_mut().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the file that the command writes.
    pub fn written_file(&self) -> Option<&Path> {
        match self {
            Command::Dump { path, .. } | Command::Save { path, .. } => Some(path),
            Command::Query(query) => query.text("--save").map(Path::new),
            _ => None,
        }
    }
}
