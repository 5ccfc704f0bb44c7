//! Records the end of each node's write-ahead log.
//!
//! It reads the files below the node's own disk. So it meets no injected fault, makes no log write early, and sees the
//! log of a node that is down.

use super::keys::shown_value;
use super::state::RateLimit;
use super::tape::Tape;
use crate::api::recording::{Label, LogRecord, RecordedEvent, ShortKey, ShortValue};
use crate::cluster::World;
use crate::cluster::world::host::Host;
use crate::protocol::election::HardState;
use crate::storage::log::{LogFollower, LogIdentity, NewRecords};
use crate::storage::record::{LostData, Record, RecordBody};

#[derive(Debug, Default)]
pub(super) struct LogRecorder {
    tails: Vec<LogTail>,
    limit: RateLimit,
    /// The number of commits of this command that are still recorded at once, so that slow motion shows each.
    pub(super) commits_left: u32,
}

#[derive(Debug, Default)]
struct LogTail {
    node: Label,
    follower: LogFollower,
    /// The generation of the node's process and the size of its log when it was last read; no size while it is down.
    seen: Option<(u64, Option<u64>)>,
    records: Vec<LogRecord>,
    total: usize,
    /// The number of last records that the recording has without a gap.
    recorded: usize,
}

impl LogRecorder {
    pub fn on_commit(&mut self, world: &World, tape: &mut Tape) {
        self.limit.has_changed = true;
        if self.commits_left > 0 {
            self.commits_left -= 1;
            self.record(world, tape, true);
        }
    }

    /// Records the logs that have changed, as often as the limit allows.
    pub fn record(&mut self, world: &World, tape: &mut Tape, is_forced: bool) {
        self.limit.has_changed |= is_forced;
        let is_forced = is_forced && self.limit.forced < MAX_FORCED_BYTES;
        self.limit.run(world.now, is_forced, || {
            let share = if is_forced { RECORDS_OF_ALL_NODES / world.nodes.len().max(1) } else { 0 };
            let wanted = share.clamp(MIN_RECORDS, MAX_RECORDS);
            self.tails.resize_with(world.nodes.len(), LogTail::default);
            let tails = self.tails.iter_mut().zip(world.nodes.values());
            tape.keep(world.now, tails.filter_map(|(tail, host)| tail.update(world, host, wanted)))
        });
    }
}

impl LogTail {
    /// Returns the event after which the recording has the last `wanted` records, unless it has them.
    fn update(&mut self, world: &World, host: &Host, wanted: usize) -> Option<RecordedEvent> {
        let size = host.process.as_ref().map(|process| process.replica().store().stats().log_bytes);
        // A start may cut the log, and a tail may now stand for another node. Then the log is read from its beginning.
        let is_same_process =
            self.seen.map(|(seen, old)| (seen, old.is_some())) == Some((host.generation, size.is_some()));
        if self.node != host.label || !is_same_process {
            *self = LogTail { node: host.label.clone(), ..LogTail::default() };
        }

        let seen = Some((host.generation, size));
        let has_changed = self.seen != seen;
        self.seen = seen;
        let added = if has_changed { self.read(world) } else { Some(0) };

        // The event continues the recording only if the new records fit into it, and make up `wanted` with the recorded
        // ones. Otherwise it begins anew with the last `wanted` records.
        let wanted = wanted.min(self.records.len());
        let added = added.filter(|added| *added <= wanted && self.recorded + added >= wanted);
        self.recorded = added.map_or(wanted, |added| self.recorded + added);
        if added == Some(0) {
            return None;
        }

        let first = self.records.len() - added.unwrap_or(wanted);
        let records = self.records[first..].to_vec();
        Some(RecordedEvent::Log { node: host.label.clone(), total: self.total, continues: added.is_some(), records })
    }

    /// Returns the number of new records; `None` if the log was read from its beginning.
    fn read(&mut self, world: &World) -> Option<usize> {
        let identity = LogIdentity { directory: self.node.to_string(), uid: world.dir.uid(&self.node) };
        let NewRecords { continues, count, last } = self.follower.read(&*world.dir.disk(), &identity, MAX_RECORDS);

        if !continues {
            self.records = Vec::new();
            self.total = 0;
        }
        self.total += count;
        self.records.extend(last.into_iter().map(|record| describe(world, record)));
        self.records.drain(..self.records.len().saturating_sub(MAX_RECORDS));
        continues.then_some(count)
    }
}

fn describe(world: &World, Record { sequence, epoch, body, .. }: Record) -> LogRecord {
    let (kind, text) = match body {
        RecordBody::Version { key, entry } => {
            let kind = match &entry.value {
                _ if key.is_ballot() => "prepare",
                _ if entry.intent().is_some() => "intent",
                Some(_) => "put",
                None => "delete",
            };
            let value =
                shown_value(&key, &entry).map(|value| ShortValue::text(&value).0.to_string()).unwrap_or_default();
            return LogRecord::Write(sequence, kind, value, ShortKey(key).to_string(), entry.version.to_string());
        }
        RecordBody::Discard { ranges, .. } => ("discard", format!("ranges: {}", ranges.len())),
        RecordBody::Floor { version, .. } => ("floor", format!("up to version {version}")),
        RecordBody::Promise { version, .. } => ("promise", format!("up to version {version}")),
        RecordBody::Topology { .. } => ("ring", format!("epoch {}", epoch.0)),
        RecordBody::Clock { time } => ("clock", format!("{} ms", time.0 / 1_000)),
        RecordBody::Recovering { lost: LostData::Nothing } => ("recovery", "ends".to_owned()),
        RecordBody::Recovering { .. } => ("recovery", "begins".to_owned()),
        RecordBody::Boot { boot } => ("boot", boot.map_or("all is synced".to_owned(), |boot| boot.to_string())),
        RecordBody::Ballot { encoded } => {
            let (term, vote, _) = HardState::decode_positions(&encoded).unwrap_or_default();
            let vote = vote.map(|node| format!(", vote for {}", world.label(node))).unwrap_or_default();
            ("ballot", format!("term {term}{vote}"))
        }
        RecordBody::Incarnation { incarnation } => ("incarnation", incarnation.to_string()),
    };
    LogRecord::Control(sequence, kind, text)
}

/// The records of one event: few under load or with many nodes, more after a command.
const MIN_RECORDS: usize = 3;
const MAX_RECORDS: usize = 20;
const RECORDS_OF_ALL_NODES: usize = 200;
/// Enough for some 500 typed writes. Later ones wait for the rate limit.
const MAX_FORCED_BYTES: u64 = 200_000;
