//! The responses of commands, as data. [`render`](super::render) turns them into text or JSON.

use std::collections::BTreeMap;

use kvsim_core::types::{Duration, Key, Levels, Time, Value, named_enum};
use kvsim_sim::api::balance::BalanceReport;
use kvsim_sim::api::{
    Activity, AdminResult, CacheReport, ChangeUnderWay, CheckReport, ClientsOptions, ClientsReport,
    ClientsSample, ClusterConfig, ConfigEffects, Diagnostic, EventReport, Explanation,
    FailoverReport, Fault, FaultReport, HealReport, InFlightReport, LeaderReport, LogReport,
    MembersReport, MetricsReport, NodeCounters, OperationKind, Placement, PowerLossReport, Preload,
    ReadReport, ReplicaCopy, RingPlan, RingReport, ServersReport, StatsReport, StatusReport,
    WriteReport, fields,
};
use kvsim_sim::history::Verdict;
use serde::Serialize;

use super::caveats::Caveats;
use super::index::HelpSubject;
use super::measures::Measure;
use super::settings::{Setting, SettingReport, SettingValue};
use super::spool::SpoolReader;
use super::sweep::SweepReport;

/// The response of one command. The doc of each variant names the command. `now` is always virtual
/// time, and `notes` are sentences for the user. With `verbose`, the text also has hashes, versions
/// and epochs.
///
/// The serialized fields are the JSON that users see, so their names and order must not change. A
/// skipped variant has computed fields, and needs an arm in [`json`](super::render::json).
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum Response {
    /// `addnode`, `removenode`, `restart`, `repair` and `clear --data`
    #[serde(skip)]
    Admin(AdminResult),
    /// `plan`, with at least one step
    #[serde(skip)]
    Planned(Vec<RingPlan>),
    /// `balance`
    Balance(BalanceReport),
    /// `sweep`, and the benchmarks and comparisons of real engines
    #[serde(skip)]
    Findings(Box<super::findings::Findings>),
    /// `explain` for a put, get, incr or commit. `put` is the value written. For a commit, `key` is
    /// the transaction name.
    #[serde(skip)]
    Explained {
        operation: OperationKind,
        key: Vec<u8>,
        put: Option<Vec<u8>>,
        explanation: Box<Explanation>,
        /// The error of the request with its hint, if it has failed.
        failure: Option<Diagnostic>,
        verbose: bool,
    },
    /// `begin`, `switch`, `commit`, `abort`, or a command on keys in a transaction
    Transaction(TransactionResponse),
    /// A command on the servers of a real store
    #[serde(skip)]
    Store(StoreResponse),
    /// `put`
    #[serde(skip)]
    Put(PutResponse),
    /// `get`. With `quiet` only the value is printed.
    #[serde(skip)]
    Get { read: ReadReport, quiet: bool },
    /// `del`
    #[serde(skip)]
    Deleted(WriteReport),
    /// `exists`
    #[serde(skip)]
    Exists(ReadReport),
    /// `ttl`
    #[serde(skip)]
    Ttl(ReadReport),
    /// One of the requests that `goto` left in flight when it stopped a command such as `mput`
    #[serde(skip)]
    Part { operation: OperationKind, key: Key, response: Box<Response> },
    /// `mput`
    #[serde(skip)]
    PutMany(Vec<KeyResult<PutResponse>>),
    /// `mget`
    #[serde(skip)]
    GetMany(Vec<KeyResult<ReadReport>>),
    /// `del` with several keys
    #[serde(skip)]
    DeleteMany(Vec<KeyResult<WriteReport>>),
    /// `fill`: the keys that it has written and those that it has kept, its total duration, and the
    /// keys' prefix
    Filled {
        keys: u64,
        #[serde(skip_serializing_if = "is_zero")]
        kept: u64,
        #[serde(rename = "virtual_us")]
        took: Duration,
        #[serde(skip)]
        prefix: String,
    },
    /// `load`
    Loaded(LoadReport),
    /// `where`
    Where {
        #[serde(flatten, serialize_with = "fields::key")]
        key: Vec<u8>,
        #[serde(flatten)]
        placement: Placement,
        #[serde(skip)]
        verbose: bool,
    },
    /// `keys`: the user's keys in byte order, and the number of the others. The notes name the
    /// nodes that were not asked.
    #[serde(skip)]
    Keys { keys: Vec<Vec<u8>>, client_keys: u64, notes: Vec<String> },
    /// `count`. The notes name the nodes that were not asked.
    Count {
        #[serde(rename = "count")]
        keys: u64,
        client_keys: u64,
        #[serde(skip)]
        notes: Vec<String>,
    },
    /// `clear`
    ClearScreen,
    /// `nodes`, with the ring change in progress
    #[serde(skip)]
    Nodes { nodes: Vec<StatusReport>, network_faults: Vec<Fault>, change: Option<ChangeUnderWay> },
    /// `show`
    Show(StatsReport),
    /// `show NODE`: the keys whose primary it is, and its other keys, each in byte order
    #[serde(skip)]
    NodeKeys { node: String, primaries: Vec<Vec<u8>>, others: Vec<Vec<u8>> },
    /// `show KEY`, with the replicas in preference order
    KeyCopies {
        #[serde(flatten, serialize_with = "fields::key")]
        key: Vec<u8>,
        copies: Vec<ReplicaCopy>,
        #[serde(skip)]
        verbose: bool,
    },
    /// `stats`
    Stats(StatsReport),
    /// `log`
    #[serde(skip)]
    Log(Box<LogReport>),
    /// `cache`
    #[serde(skip)]
    Cache(CacheReport),
    /// `members`
    Members(MembersReport),
    /// `leader`, with a `hint` if there is none
    Leader {
        #[serde(flatten)]
        report: LeaderReport,
        #[serde(skip)]
        hint: Option<String>,
    },
    /// `ring`, drawn around `key`. With `tokens` every token is listed instead.
    Ring {
        #[serde(flatten)]
        ring: RingReport,
        #[serde(skip)]
        key: Option<Key>,
        #[serde(skip)]
        tokens: bool,
        #[serde(skip)]
        verbose: bool,
    },
    /// `metrics`
    Metrics(MetricsReport),
    /// `metrics` on live nodes
    #[serde(skip)]
    NodeCounters(Vec<NodeCounters>),
    /// `kill`, with the requests in flight that the node was coordinating
    Killed {
        node: String,
        #[serde(rename = "virtual_us")]
        now: Time,
        #[serde(rename = "in_flight", skip_serializing_if = "Vec::is_empty")]
        orphans: Vec<InFlightReport>,
    },
    /// `kill --graceful`. Unless it `is_clean`, the node has crashed on the way.
    #[serde(skip)]
    Stopped { node: String, is_clean: bool, now: Time },
    /// `kill --power-loss`
    #[serde(skip)]
    PowerLost { report: PowerLossReport, orphans: Vec<InFlightReport>, now: Time },
    /// A command on a list of nodes, with the notes on all of them. `zone` is set if the list was
    /// one zone.
    #[serde(skip)]
    EachNode { zone: Option<String>, results: Vec<NodeResult>, notes: Vec<String> },
    /// `partition`, `drop`, `slow`, `pause`, `resume` and the other fault commands
    #[serde(skip)]
    Faulted(FaultReport),
    /// `heal`
    Healed(HealReport),
    /// `advance`, with what the nodes did and the clients saw meanwhile
    Advanced {
        #[serde(skip)]
        activity: Vec<Activity>,
        #[serde(skip_serializing_if = "Option::is_none")]
        clients: Option<ClientsSample>,
        #[serde(rename = "virtual_us")]
        now: Time,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        in_flight: Vec<InFlightReport>,
        #[serde(rename = "ring_change", skip_serializing_if = "Option::is_none")]
        change: Option<ChangeUnderWay>,
    },
    /// `step`
    Stepped {
        events: Vec<EventReport>,
        #[serde(rename = "virtual_us")]
        now: Time,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        in_flight: Vec<InFlightReport>,
    },
    /// `back`, `redo`, or `goto` into the past, with the undone or redone commands as they were
    /// typed
    Travelled {
        #[serde(skip)]
        direction: Direction,
        #[serde(skip)]
        commands: Vec<String>,
        #[serde(rename = "virtual_us")]
        now: Time,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        in_flight: Vec<InFlightReport>,
        #[serde(rename = "ring_change", skip_serializing_if = "Option::is_none")]
        change: Option<ChangeUnderWay>,
        #[serde(skip)]
        notes: Vec<String>,
    },
    /// `reset`, with the nodes of the new cluster
    Reset { nodes: Vec<String> },
    /// `clients`, when they start. In real time, `until` counts from now.
    #[serde(skip)]
    ClientsStarted {
        options: Box<ClientsOptions>,
        until: Time,
        preload: Option<Preload>,
        reading: Option<TraceReading>,
    },
    /// `clients`, when they have ended
    #[serde(skip)]
    ClientsEnded(Box<ClientsReport>),
    /// `sweep`
    #[serde(skip)]
    Swept(Box<SweepReport>),
    /// `config`, and `config NAME`
    #[serde(skip)]
    Settings(Vec<SettingReport>),
    /// `config NAME VALUE`
    #[serde(skip)]
    Configured(SettingChange),
    /// `config NAME VALUE` that has replayed the session on a new cluster.
    #[serde(skip)]
    Replayed { change: SettingChange, replayed: ReplayReport },
    /// `clock`
    Clock {
        #[serde(rename = "virtual_us")]
        now: Time,
        #[serde(serialize_with = "fields::hex")]
        event_hash: u64,
    },
    /// `events`
    #[serde(skip)]
    Events(Vec<EventReport>),
    /// `consistency`. `set` is true if a level was given.
    #[serde(skip)]
    Consistency { levels: Levels, set: bool, notes: Vec<String> },
    /// `check`. With `lists` every invariant is listed.
    #[serde(skip)]
    Checked { report: CheckReport, lists: bool },
    /// The verdict on whether a session's history is linearizable
    #[serde(skip)]
    Judged { verdict: Box<Verdict>, notes: Vec<String> },
    /// `timing`
    Timing { on: bool },
    /// `history`: numbered lines, oldest first. Empty without a terminal.
    #[serde(skip)]
    History(Vec<(usize, String)>),
    /// `dump`. The notes name the nodes that were not asked. With `-` as its file, the `lines` are
    /// for standard output.
    Dumped {
        #[serde(flatten)]
        size: DumpSize,
        /// The number of keys that were skipped, because they belong to the background clients.
        client_keys: u64,
        /// The keys of another store that kvsim cannot read, by their kind. They fail the command.
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        omitted: BTreeMap<String, u64>,
        /// True if the keys may be from different moments. That fails the command too.
        #[serde(rename = "torn", skip_serializing_if = "std::ops::Not::not")]
        is_torn: bool,
        #[serde(skip)]
        lines: Option<SpoolReader>,
        #[serde(skip)]
        notes: Vec<String>,
    },
    /// `demo` and `lesson`: lines to show as they are
    #[serde(skip)]
    Demonstrated(Vec<String>),
    /// Such lines, for a title or a conclusion
    #[serde(skip)]
    Emphasised(Vec<String>),
    /// `save`. The path is escaped, `what` says how to use the file, and the notes say why a replay
    /// may differ.
    Saved {
        path: String,
        bytes: u64,
        #[serde(skip)]
        what: String,
        #[serde(skip)]
        notes: Vec<String>,
    },
    /// `kvsim lesson --answer`
    Marked(Box<Grade>),
    /// `benchmark`. It prints its wall-clock results itself.
    Benchmarked {
        ops: Option<u64>,
        #[serde(skip)]
        succeeded: bool,
    },
    /// `help`
    #[serde(skip)]
    Help(HelpSubject),
    /// `help` on kvsim's live nodes, which also names the commands that only the simulator has.
    #[serde(skip)]
    HelpOnNodes(HelpSubject),
    /// `exit`: the session ends.
    Exit,
}

named_enum! {
    /// The direction of a move through the journal. The name labels the affected commands.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Direction {
        /// `back` or `goto`
        Back = "undone",
        /// `redo`
        Forward = "redone",
    }
}

/// The response of a command about the transaction `name`. `current` is the one that later commands
/// belong to.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub enum TransactionResponse {
    /// `begin`
    Begun {
        #[serde(rename = "transaction")]
        name: String,
    },
    /// `switch`, with the names of all open transactions
    Switched {
        #[serde(rename = "transaction")]
        name: Option<String>,
        open: Vec<String>,
    },
    /// A command on keys. If it `is_quiet`, only the values are printed.
    Accessed {
        #[serde(rename = "transaction")]
        name: String,
        #[serde(rename = "keys")]
        accesses: Vec<KeyAccess>,
        #[serde(skip)]
        is_quiet: bool,
    },
    /// `commit`, with the numbers of keys that it has read and written
    Committed {
        #[serde(rename = "transaction")]
        name: String,
        reads: usize,
        writes: usize,
        current: Option<String>,
        #[serde(rename = "virtual_us")]
        took: Duration,
    },
    /// `abort`
    Aborted {
        #[serde(rename = "transaction")]
        name: String,
        writes: usize,
        current: Option<String>,
    },
}

/// The grade of one student's file.
#[derive(Debug, Default, Serialize)]
pub struct Grade {
    pub file: String,
    pub solved: usize,
    pub exercises: usize,
    /// The unmet goals of all exercises.
    pub missing: Vec<String>,
    pub results: Vec<ExerciseResult>,
    pub questions: Vec<QuestionResult>,
    pub refused: Vec<RefusedMove>,
    /// The answers that fit their task badly, or fit none.
    pub warnings: Vec<String>,
    /// The reason why the file has no results.
    pub error: Option<String>,
}

/// A line of a student's file that was not run.
#[derive(Debug, Serialize)]
pub struct RefusedMove {
    pub line: u64,
    pub command: String,
    pub reason: String,
    pub hint: Option<String>,
}

/// The grade of one exercise.
#[derive(Debug, Serialize)]
pub struct ExerciseResult {
    pub task: String,
    pub solved: bool,
    /// False if the student stopped at an earlier exercise.
    pub reached: bool,
    /// The goals that were not met.
    pub missing: Vec<String>,
    /// True if the student's session went on without the student's moves.
    pub skipped: bool,
    /// True if it then played the lesson's solution, which does not count.
    pub solution_played: bool,
}

/// The grade of one question.
#[derive(Debug, Serialize)]
pub struct QuestionResult {
    pub question: String,
    /// The student's letter.
    pub choice: Option<char>,
    /// `None` if the lesson is a handout, which does not know the answer.
    pub right: Option<bool>,
}

/// A real store's response, where it has less detail than the simulator's.
#[derive(Debug)]
pub enum StoreResponse {
    /// `nodes`
    Nodes(ServersReport),
    /// `show` and `stats`
    Stats(ServersReport),
    /// `where`
    Where { key: Vec<u8>, replicas: Vec<String> },
    /// `leader`
    Leader(String),
    /// `resume`
    Resumed(String),
    /// `advance`
    Waited { duration: Duration, clients: Option<Box<ClientsSample>> },
    /// `wait failover`
    Settled(FailoverReport),
}

/// A read or a buffered write in a transaction.
#[derive(Debug, Serialize)]
pub struct KeyAccess {
    #[serde(flatten, serialize_with = "fields::key")]
    pub key: Vec<u8>,
    #[serde(flatten, serialize_with = "fields::value")]
    pub value: Option<Value>,
    #[serde(rename = "write")]
    pub is_write: bool,
}

/// The response of one put.
#[derive(Debug)]
pub struct PutResponse {
    pub value: Value,
    pub report: WriteReport,
    /// The time to live, if there is one and it runs in virtual time.
    pub ttl: Option<Duration>,
}

/// The result for one of several keys. Each key succeeds or fails by itself.
#[derive(Debug)]
pub struct KeyResult<T> {
    pub key: Vec<u8>,
    pub result: Result<T, Diagnostic>,
}

/// The result for one of several nodes. Each node succeeds or fails by itself.
#[derive(Debug)]
pub struct NodeResult {
    pub node: String,
    pub result: Result<Response, Diagnostic>,
}

/// The size of a dump.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct DumpSize {
    /// The number of keys.
    pub keys: u64,
    /// The number of keys that have a TTL.
    pub ttls: u64,
    /// The number of keys that the scan listed, but that had no value when they were read.
    pub missing: u64,
    /// The number of cells that gained an apostrophe, so that no spreadsheet runs them.
    #[serde(skip)]
    pub guarded: u64,
    /// A hash of the keys and values, by which a replay tells whether it has read the same.
    #[serde(skip)]
    pub hash: u64,
    /// The bytes of all lines.
    #[serde(skip)]
    pub bytes: u64,
}

/// The result of a `load`.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize)]
pub struct LoadReport {
    /// The number of different keys.
    pub keys: u64,
    /// The number of records.
    pub lines: u64,
    /// The number of keys that have a TTL.
    pub ttls: u64,
    /// The size of the file.
    #[serde(skip)]
    pub bytes: u64,
    /// Notes on how the file was parsed.
    #[serde(skip)]
    pub notes: Vec<String>,
    /// The total duration of the puts.
    #[serde(rename = "virtual_us")]
    pub took: Duration,
}

impl Response {
    /// Returns false if the response reports a failure: a violated invariant, a failed key, an
    /// unsolved exercise.
    pub fn ok(&self) -> bool {
        match self {
            Response::PutMany(results) => results.iter().all(|key| key.result.is_ok()),
            Response::GetMany(results) => results.iter().all(|key| key.result.is_ok()),
            Response::DeleteMany(results) => results.iter().all(|key| key.result.is_ok()),
            Response::EachNode { results, .. } => results.iter().all(|node| node.result.is_ok()),
            Response::Checked { report, .. } => report.violations.is_empty(),
            Response::Judged { verdict, .. } => verdict.is_linearizable() == Some(true),
            Response::Dumped { omitted, is_torn, .. } => omitted.is_empty() && !is_torn,
            Response::Findings(findings) => !findings.has_failed,
            Response::Explained { explanation, .. } => explanation.answer.is_ok(),
            Response::ClientsEnded(report) => {
                !report.has_only_failures() && report.stopped_by.is_none()
            }
            Response::Marked(grade) => grade.error.is_none() && grade.solved == grade.exercises,
            Response::Benchmarked { succeeded, .. } => *succeeded,
            _ => true,
        }
    }

    /// Returns the lines of `dump -`. They take the place of the response on standard output.
    pub(crate) fn dumped_lines(&self) -> Option<SpoolReader> {
        match self {
            Response::Dumped { lines, .. } => lines.clone(),
            _ => None,
        }
    }

    /// Returns the notes that go with the response.
    pub(crate) fn notes(&self) -> &[String] {
        match self {
            Response::Admin(AdminResult::Added(report) | AdminResult::Removed(report)) => {
                &report.notes
            }
            Response::Admin(AdminResult::Restarted(report)) => &report.notes,
            Response::Admin(AdminResult::Reappointed { notes, .. }) => notes,
            Response::Faulted(report) => &report.notes,
            Response::Healed(report) => &report.notes,
            Response::Checked { report, .. } => &report.notes,
            Response::Show(report) | Response::Stats(report) => &report.notes,
            Response::Members(report) => &report.notes,
            Response::Balance(report) => &report.notes,
            Response::Configured(change) | Response::Replayed { change, .. } => {
                &change.effects.notes
            }
            Response::Loaded(load) => &load.notes,
            Response::Consistency { notes, .. } | Response::EachNode { notes, .. } => notes,
            Response::Dumped { notes, .. }
            | Response::Judged { notes, .. }
            | Response::Travelled { notes, .. } => notes,
            Response::Keys { notes, .. }
            | Response::Count { notes, .. }
            | Response::Saved { notes, .. } => notes,
            _ => &[],
        }
    }
}

/// The result of `config NAME VALUE`.
#[derive(Clone, Debug)]
pub struct SettingChange {
    pub old: SettingValue,
    pub new: SettingReport,
    pub effects: ConfigEffects,
}

impl SettingChange {
    /// Returns the report of a change without side effects.
    pub(crate) fn new(setting: &'static Setting, old: &ClusterConfig, new: &ClusterConfig) -> Self {
        let effects = ConfigEffects::default();
        SettingChange { old: setting.value(old), new: setting.report(new), effects }
    }
}

/// The result of replaying a session on a cluster of another shape.
#[derive(Clone, Debug, Serialize)]
pub struct ReplayReport {
    /// The number of commands that were replayed, without inspections.
    pub commands: usize,
    /// The number of those that now succeed, fail or read differently.
    pub differences: usize,
    #[serde(skip)]
    pub before: ClusterSummary,
    #[serde(flatten)]
    pub after: ClusterSummary,
    /// The measures of both clusters, for the requests that have ended so far.
    #[serde(skip)]
    pub measures: Vec<Comparison>,
}

impl ReplayReport {
    /// Returns the comparison of a measure, which must be one of those compared.
    pub(crate) fn measure(&self, name: &str) -> Comparison {
        let found = self.measures.iter().find(|compared| compared.measure.name == name);
        *found.expect("`config` compares this measure")
    }
}

/// What was skipped or changed in reading a trace.
#[derive(Clone, Debug, Default, Serialize)]
pub struct TraceReading {
    /// The number of rows that are older than an earlier one.
    pub late: u64,
    /// The number of rows with each unknown operation.
    pub skipped: BTreeMap<String, u64>,
    /// The number of sizes that were cut to `max_value`.
    pub cut: u64,
    #[serde(skip)]
    pub max_value: usize,
    /// True if a table has further columns, and `--time` is missing.
    pub ignores_times: bool,
    /// The same for `--op`.
    pub ignores_operations: bool,
    /// True if each line was taken as a key, but has fields with spaces between them.
    pub has_fields: bool,
}

impl TraceReading {
    /// Stands for the words for which `skipped` has no room.
    pub const OTHER_WORDS: &str = "other words";
}

/// The numbers by which `config` compares two clusters, besides the measures.
#[derive(Clone, Debug, Serialize)]
pub struct ClusterSummary {
    /// The number of nodes now. The JSON field `nodes` is the setting: their number at the start.
    #[serde(rename = "members")]
    pub nodes: usize,
    /// The largest share of the ring that a node owns; 0 without nodes.
    pub largest_share: f64,
    /// The number of keys on the nodes that are up.
    pub keys: u64,
    /// The number of the clients' requests that have not ended, which the measures leave out.
    #[serde(skip)]
    pub waiting: u64,
    /// Those that touch the measures.
    #[serde(skip)]
    pub caveats: Caveats,
}

/// The values of a measure on the old cluster and on the new one.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    pub measure: &'static Measure,
    pub before: Option<f64>,
    pub after: Option<f64>,
}

impl Comparison {
    pub(crate) fn differs(&self) -> bool {
        self.before != self.after
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A callback that a long command calls periodically.
pub(crate) type ProgressFn<'a> = &'a mut dyn FnMut(Milestone);

/// The progress of a long command.
#[derive(Clone, Copy, Debug)]
pub enum Milestone {
    /// The bytes that `load` has parsed, and the total, which is 0 if unknown.
    Parsed(u64, u64),
    /// The keys that `load` has stored, and the total.
    Loaded(u64, u64),
    /// The keys that `fill` has written, and the total.
    Filled(u64, u64),
    /// The keys that `dump` has read, and the total.
    Dumped(u64, u64),
    /// The percentage done of a ring change, a repair or a `check`.
    Percent(u8),
    /// The finished runs of a sweep, and the total.
    Ran(u64, u64),
    /// The keys that `check` has read back or `load` or `fill` has compared, and the total.
    Checked(u64, u64),
    /// The virtual time that `advance` or `goto` has covered, and the total.
    Advanced(Duration, Duration),
}
