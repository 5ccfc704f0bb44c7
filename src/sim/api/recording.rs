//! The format of a recording: the events from which the web page draws a session.
//!
//! A put, for example, is a `Start`, a `Send` and an `Arrive` for each message, a `Store` for each
//! replica, and an `End`. The field `op` names the client operation that an event belongs to, and
//! the `id` of a `Send` is repeated by its `Arrive`.
//!
//! The page reads the events as JSON. A test generates its TypeScript types,
//! `src/page/web/src/events.ts`, from the types here.

mod placement;
mod present;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::{fmt, ops::AddAssign, sync::Arc};

use serde::{Deserialize, Serialize, Serializer};

pub(crate) use self::placement::{Hues, SampleChange, content_id};
pub use self::placement::{KeySample, MAX_NAMED_KEYS, Movement, RingMember};
pub use self::present::{Pulse, PulseMessage, TrafficSecond};
use kvsim_core::node::Node;
use kvsim_core::protocol::membership::MemberState;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::types::{Key, NodeId, Time, Value, Version, escape};

use super::report::{Fault, LogLoss, LogRecord};
use crate::api::NodeState;

/// A session, or the present state of real nodes.
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Recording {
    /// Its title and end.
    #[serde(flatten)]
    pub header: RecordingHeader,
    /// The events, in the order in which they happened.
    pub events: Vec<TimedEvent>,
}

impl Recording {
    /// Returns the recording of a single moment.
    pub fn from_state(title: String, events: Vec<RecordedEvent>) -> Recording {
        let events = events
            .into_iter()
            .map(|event| TimedEvent { virtual_us: Time(0), sequence: 0, event })
            .collect();
        Recording { header: RecordingHeader { title, ..RecordingHeader::default() }, events }
    }
}

/// The title and the end of a [`Recording`].
#[derive(Clone, Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct RecordingHeader {
    /// The title of the chapter or script; may be empty.
    pub title: String,
    /// The seed in decimal digits, since a JSON number does not hold 64 bits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<String>,
    /// The hash that `clock` shows at the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event_hash: Option<String>,
    /// The time of the end.
    #[cfg_attr(test, ts(as = "u64"))]
    pub virtual_us: Time,
    /// The number of notable operations whose messages did not fit into the recording. Notable are
    /// stale reads, conflicts, lost writes, failures, and the requests of `explain`.
    pub only_counted: u64,
}

/// An event and its time.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct TimedEvent {
    /// The time.
    #[cfg_attr(test, ts(as = "u64"))]
    pub virtual_us: Time,
    /// Orders events of the same time.
    #[serde(skip)]
    pub sequence: u64,
    /// The event.
    #[serde(flatten)]
    pub event: RecordedEvent,
}

/// A node's name.
pub type NodeName = Arc<str>;

/// An event of a recording.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub enum RecordedEvent {
    /// A command begins.
    Command { text: String },
    /// A command's output, for a fixed-width font. A command can have none or several.
    Answer {
        text: String,
        ok: bool,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        #[cfg_attr(test, ts(as = "Option<_>"))]
        plots: Vec<PlotImage>,
    },
    /// A chapter begins, reusing the previous chapter's cluster.
    Chapter { text: String },
    /// The picture of the paragraph, question or exercise that directly follows.
    Scene {
        name: SceneName,
        /// The title of the picture.
        #[serde(skip_serializing_if = "Option::is_none")]
        headline: Option<String>,
        /// The name and the coordinator of each client, if the picture has two.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        #[cfg_attr(test, ts(as = "Option<_>"))]
        clients: Vec<(String, String)>,
    },
    /// A paragraph of a chapter.
    Say { text: String, conclusion: bool },
    /// A multiple-choice question.
    Question(QuizQuestion),
    /// An exercise.
    Exercise { text: String, hint: String, solution: Vec<String> },
    /// The student answers the last question.
    Choice { choice: usize },
    /// All goals of the last exercise are met, by the student's `own` moves or by the lesson's.
    Solved { goals: Vec<String>, own: bool },
    /// A lesson replies to the student, for example with a hint.
    Feedback { text: String },
    /// A command asks for the place of a key, or for the ring.
    Focus {
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<AsText<ShortKey>>,
    },
    /// The current ring, and during a ring change the `next` one. Rings that look the same have the
    /// same `id`.
    Ring {
        id: String,
        epoch: u64,
        replicas: u8,
        members: Vec<RingMember>,
        #[serde(skip_serializing_if = "Option::is_none")]
        next: Option<Vec<RingMember>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        stage: Option<&'static str>,
    },
    /// The sample of keys has changed. Equal samples have the same `id`.
    Keys {
        id: String,
        #[serde(skip)]
        change: Arc<SampleChange>,
    },
    /// Nodes have joined or left, and keys have moved.
    Moved {
        id: String,
        #[serde(skip)]
        movement: Arc<Movement>,
    },
    /// The active network faults.
    Network { partitions: Vec<Sides>, faults: Vec<String> },
    /// A node's state and faults.
    Node {
        node: NodeName,
        #[cfg_attr(test, ts(type = "string"))]
        state: NodeState,
        faults: Vec<String>,
    },
    /// The view that all `nodes` now share. A node that names itself is the leader.
    Beliefs {
        nodes: Vec<NodeName>,
        #[serde(flatten)]
        view: NodeView,
    },
    /// A node's key count, WAL size, and hints per target.
    Figures {
        node: NodeName,
        keys: u64,
        /// The number of values with a TTL, if there are any. `keys` counts them also after they
        /// have expired.
        #[serde(skip_serializing_if = "Option::is_none")]
        expiring: Option<u64>,
        log_bytes: u64,
        #[serde(skip_serializing_if = "Option::is_none")]
        hints: Option<BTreeMap<NodeName, u64>>,
    },
    /// A node's counts are unknown until its next `Figures` event.
    Uncounted { node: NodeName },
    /// Simulated clients begin or end. They begin no request after `until_us`, if that is set.
    Clients {
        running: bool,
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, ts(as = "Option<u64>"))]
        until_us: Option<Time>,
    },
    /// The number of requests that wait at each node. Nodes without any are left out.
    Queues {
        lengths: BTreeMap<NodeName, usize>,
        /// The requests per second that a cluster of one healthy node can serve. With more nodes,
        /// that depends on the requests.
        #[serde(skip_serializing_if = "Option::is_none")]
        capacity: Option<u64>,
    },
    /// The tail of a node's WAL.
    Log {
        node: NodeName,
        total: usize,
        /// True if `records` directly follow those of the node's previous `Log` event.
        continues: bool,
        records: Vec<LogRecord>,
        /// The sequence number of the last fsynced record.
        synced: u64,
        /// The sequence numbers of newly obsolete records.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        #[cfg_attr(test, ts(as = "Option<_>"))]
        obsolete: Vec<u64>,
        /// The records that a crash has lost. Only in the first event after the crash, and in the
        /// first after the restart.
        #[serde(skip_serializing_if = "Option::is_none")]
        lost: Option<Box<LogLoss>>,
    },
    /// A node's cache has changed.
    Cache {
        node: NodeName,
        #[serde(flatten)]
        figures: Box<CacheFigures>,
    },
    /// An operation begins.
    Start(Box<OperationStart>),
    /// An operation's client receives the reply. More of the operation's messages may follow.
    End {
        op: u64,
        #[cfg_attr(test, ts(type = "'ok' | 'failed' | 'indeterminate'"))]
        outcome: &'static str,
        acks: Vec<NodeName>,
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<AsText<Version>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<AsText<ShortValue>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        error: Option<&'static str>,
    },
    /// The keys of a transaction's commit. `omitted` counts those that are not listed.
    Commit {
        op: u64,
        keys: Vec<KeyReplicas>,
        omitted: usize,
        /// The page needs the `Store` events of these keys from this [`TimedEvent::sequence`] on.
        #[serde(skip)]
        first_store: u64,
    },
    /// An attempt of a commit creates its transaction record: the hidden key that decides whether
    /// the transaction's writes take effect.
    Record {
        op: u64,
        #[serde(flatten)]
        record: KeyReplicas,
    },
    /// A commit enters a new phase. So does a request that found an *intent*: a value that an
    /// unfinished transaction has placed on a key.
    Phase { op: u64, name: &'static str, round_trips: u8 },
    /// A message is sent. Background messages have no `op`, and are only sampled.
    Send {
        id: u32,
        from: NodeName,
        to: NodeName,
        what: &'static str,
        #[serde(skip_serializing_if = "Option::is_none")]
        op: Option<u64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<AsText<ShortKey>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<AsText<Version>>,
    },
    /// A message arrives or is lost. A duplicated message has two of these events.
    Arrive {
        id: u32,
        #[cfg_attr(test, ts(type = "'delivered' | 'dropped' | 'cut'"))]
        fate: &'static str,
    },
    /// A node's copy of a key changes. Without `value` it is a tombstone, and without `version` it
    /// is gone.
    Store {
        node: NodeName,
        key: AsText<ShortKey>,
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<AsText<Version>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<AsText<ShortValue>>,
        #[serde(skip_serializing_if = "Option::is_none")]
        #[cfg_attr(test, ts(as = "Option<u64>"))]
        expires_us: Option<Time>,
        /// The old value and that of the intent. Boxed, since a recording has many events and few
        /// intents.
        #[serde(skip_serializing_if = "Option::is_none")]
        intent: Option<Box<[Option<AsText<ShortValue>>; 2]>>,
        cause: &'static str,
    },
    /// The `Store` event with this version is superseded. The recording may lack the new version.
    Replaced {
        node: NodeName,
        key: AsText<ShortKey>,
        #[serde(skip_serializing_if = "Option::is_none")]
        version: Option<AsText<Version>>,
    },
    /// A node stores a hint, or is done with it.
    Hint { node: NodeName, target: NodeName, key: AsText<ShortKey>, what: &'static str },
    /// A notable moment that the page can jump to. `ops` has the lost write or stale read, then the
    /// newer write.
    Mark {
        kind: MarkKind,
        text: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<AsText<ShortKey>>,
        ops: Vec<u64>,
    },
    /// Counts for the last `ms` milliseconds.
    Counts {
        ms: u64,
        #[serde(flatten)]
        counts: Activity,
    },
}

impl RecordedEvent {
    /// Returns the ring of a topology.
    pub fn ring(topology: &Topology) -> RecordedEvent {
        RecordedEvent::ring_in(topology, &mut Hues::default())
    }

    pub(crate) fn ring_in(topology: &Topology, hues: &mut Hues) -> RecordedEvent {
        let record = topology.record();
        let all_members = topology.nodes();
        let members = hues.paint(&record.members, &all_members);
        RecordedEvent::Ring {
            id: content_id(&(&members, record.replicas)),
            epoch: record.epoch.0,
            replicas: record.replicas,
            members,
            next: record.change.as_ref().map(|(_, members)| hues.paint(members, &all_members)),
            stage: topology.stage().map(Stage::name),
        }
    }
}

/// What the page shows with its circle of nodes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum SceneName {
    /// The ring, with its tokens and keys.
    Ring,
    /// The nodes alone.
    Cluster,
    /// The replicas that acknowledged a key's last write, and those that answered its last read.
    Quorums,
    /// The requests of two clients, in order of time.
    Race,
    /// Each node's view of a silent node.
    Gossip,
    /// The cache and the log of a node.
    Inside,
    /// The keys, the intents and the record of a transaction.
    Commit,
    /// The goodput of the clients.
    Load,
    /// The keys that a join or a removal moves.
    Movement,
}

/// A plot of an answer.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct PlotImage {
    /// The text for screen readers.
    pub title: String,
    /// A whole SVG file. It is shared, since a live page copies the recording for each update.
    pub svg: Arc<str>,
}

/// The state of a node's cache.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct CacheFigures {
    /// The number of values.
    pub entries: usize,
    /// The maximum number of values.
    pub capacity: usize,
    pub hits: u64,
    pub misses: u64,
    /// The most recently used keys, newest first.
    pub newest: Vec<AsText<ShortKey>>,
    /// The least recently used key, unless the cache is empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oldest: Option<AsText<ShortKey>>,
}

/// The request of a client.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct OperationStart {
    /// The operation's number.
    pub op: u64,
    /// The coordinator.
    pub node: NodeName,
    /// The kind of operation.
    #[cfg_attr(test, ts(type = "'put' | 'get' | 'del' | 'commit'"))]
    pub what: &'static str,
    /// The key.
    pub key: AsText<ShortKey>,
    /// The key's hash, in 16 hexadecimal digits.
    pub token: String,
    /// The value of a put.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<AsText<ShortValue>>,
    /// The key's replicas, in preference order.
    pub replicas: Vec<NodeName>,
    /// The number of replicas that must answer.
    pub needed: usize,
    /// True if the operation is shown as one sample of many; false if a person typed it.
    pub sample: bool,
}

/// A key and the nodes that store it.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct KeyReplicas {
    /// The key.
    pub key: AsText<ShortKey>,
    /// Its replicas, in preference order.
    pub replicas: Vec<NodeName>,
}

/// A multiple-choice question.
#[derive(Clone, PartialEq, Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct QuizQuestion {
    /// The question.
    pub text: String,
    /// The possible answers.
    pub choices: Vec<String>,
    /// The index of the right one. A handout does not know it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub correct: Option<usize>,
    /// The explanation that follows the answer.
    pub why: String,
}

/// The sides of a partition.
#[derive(Clone, PartialEq, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Sides {
    /// The nodes of each side.
    pub sides: Vec<Vec<String>>,
    /// True if only messages from the first side to the second are lost.
    pub one_way: bool,
}

/// A node's view of the others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct NodeView {
    /// The leader that it knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeName>,
    /// The newest term that it knows.
    pub term: u64,
    /// The candidate that it has voted for in that term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vote: Option<NodeName>,
    /// The nodes that it suspects.
    pub suspects: Vec<NodeName>,
    /// The nodes that it believes dead, or that have announced their shutdown.
    pub dead: Vec<NodeName>,
}

/// Counts of all requests, including those that have no events of their own. A request with its
/// retries counts once.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Activity {
    /// Attempts that have begun, if the nodes have a capacity. Here each retry counts.
    #[serde(skip_serializing_if = "is_zero")]
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub arrived: u64,
    /// Requests that succeeded.
    pub ok: u64,
    /// Requests that had no effect.
    pub failed: u64,
    /// Writes that may or may not take effect.
    #[serde(skip_serializing_if = "is_zero")]
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub indeterminate: u64,
    /// Stale reads.
    pub stale: u64,
    /// Conflicts.
    #[serde(skip_serializing_if = "is_zero")]
    #[cfg_attr(test, ts(as = "Option<_>", optional))]
    pub conflict: u64,
    /// Lost writes, less those that a hint or a delayed message has brought back.
    pub lost: i64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl AddAssign for Activity {
    fn add_assign(&mut self, other: Activity) {
        self.arrived += other.arrived;
        self.ok += other.ok;
        self.failed += other.failed;
        self.indeterminate += other.indeterminate;
        self.stale += other.stale;
        self.conflict += other.conflict;
        self.lost += other.lost;
    }
}

/// The reason for a [`RecordedEvent::Mark`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum MarkKind {
    /// A node begins to join or to leave.
    Ring,
    Election,
    Fault,
    Heal,
    /// A read has missed an acknowledged write.
    Stale,
    /// Two writes were accepted, and neither saw the other.
    Conflict,
    /// An earlier write hides an acknowledged one.
    Lost,
    /// An operation has ended with an error.
    Failed,
}

/// Serializes a value through `Display`. Most events are never saved, so formatting is deferred.
#[derive(Clone, PartialEq, Debug)]
pub struct AsText<T>(pub T);

impl<T: fmt::Display> Serialize for AsText<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

/// Displays a key. A long key is truncated, and gets a hash suffix to distinguish it from similar
/// keys.
#[derive(Clone, PartialEq, Debug)]
pub struct ShortKey(pub Key);

impl fmt::Display for ShortKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_short(f, self.0.bytes())?;
        if self.0.bytes().len() > MAX_TEXT {
            write!(f, "{:08x}..", self.0.token().0 >> 32)?;
        }
        Ok(())
    }
}

/// Displays a value, and stores only the prefix that is shown.
#[derive(Clone, PartialEq, Debug)]
pub struct ShortValue(Value);

impl ShortValue {
    /// Keeps the beginning of `value`.
    pub(crate) fn text(value: &Value) -> AsText<ShortValue> {
        // One byte more than is shown lets `write_short` see that the value goes on.
        let prefix = match value.get(..=MAX_TEXT) {
            Some(prefix) => Value::from(prefix),
            None => value.clone(),
        };
        AsText(ShortValue(prefix))
    }
}

impl fmt::Display for ShortValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_short(f, &self.0)
    }
}

/// Writes up to [`MAX_TEXT`] bytes, escaped, and `..` if there are more.
fn write_short(f: &mut fmt::Formatter<'_>, bytes: &[u8]) -> fmt::Result {
    // The cut must not split a UTF-8 character. One has up to three continuation bytes, each of the
    // form 10xxxxxx.
    let is_inside_char = |at: &usize| bytes.get(*at).is_some_and(|byte| byte & 0xc0 == 0x80);
    let end = (MAX_TEXT - 3..=MAX_TEXT).rev().find(|at| !is_inside_char(at)).unwrap_or(MAX_TEXT);
    let prefix = &bytes[..end.min(bytes.len())];

    // Backslashes are doubled, so that they cannot be taken for the start of an escape.
    let parts: Vec<_> = prefix.split(|byte| *byte == b'\\').map(escape::escaped).collect();
    f.write_str(&parts.join("\\\\"))?;
    f.write_str(if bytes.len() > MAX_TEXT { ".." } else { "" })
}

/// Bytes of a key or value that are shown.
const MAX_TEXT: usize = 64;

/// Returns the event for the network's part of `faults`.
pub(crate) fn network_event(faults: &[Fault]) -> RecordedEvent {
    let partitions = faults.iter().filter_map(|fault| match fault {
        Fault::Partition { sides, is_one_way } => {
            Some(Sides { sides: sides.clone(), one_way: *is_one_way })
        }
        _ => None,
    });
    let faults =
        faults.iter().filter(|fault| fault.node().is_none()).map(Fault::to_string).collect();
    RecordedEvent::Network { partitions: partitions.collect(), faults }
}

/// Returns the event that counts a node's keys, log bytes and hints.
pub fn figures_event(node: &Node, name_of: impl Fn(NodeId) -> NodeName) -> RecordedEvent {
    let stats = node.replica().store().stats();

    let mut hints: BTreeMap<NodeId, u64> = BTreeMap::new();
    for (target, _) in node.hints().iter() {
        *hints.entry(target).or_default() += 1;
    }
    let hints = Some(hints.into_iter().map(|(target, count)| (name_of(target), count)).collect());

    let expiring = if stats.expiring > 0 { Some(stats.expiring) } else { None };
    RecordedEvent::Figures {
        node: name_of(node.id()),
        keys: stats.keys,
        expiring,
        log_bytes: stats.counters.log_bytes,
        hints,
    }
}

/// Returns a node's view of the others. `now` is its monotonic time.
pub fn view_of(node: &Node, now: Time, name_of: impl Fn(NodeId) -> NodeName) -> NodeView {
    let agent = node.agent();
    let (mut suspects, mut dead) = (Vec::new(), Vec::new());
    for (id, .., state) in agent.membership().states(now) {
        match state {
            MemberState::Up => {}
            MemberState::Suspect => suspects.push(name_of(id)),
            MemberState::Down | MemberState::Left => dead.push(name_of(id)),
        }
    }
    let election = agent.election();
    NodeView {
        leader: agent.leader().map(&name_of),
        term: election.term(),
        vote: election.hard_state().vote.map(&name_of),
        suspects,
        dead,
    }
}
