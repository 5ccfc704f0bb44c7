//! Records the end of each node's write-ahead log.
//!
//! It reads the files below the node's own disk. So it meets no injected fault, makes no log write early, and sees the
//! log of a node that is down.

use std::collections::VecDeque;

use super::state::{RateLimit, json_len};
use super::tape::Tape;
use crate::cluster::Simulation;
use crate::cluster::host::Host;
use crate::protocol::election::HardState;
use crate::sim::recording::{Label, LogRecord, RecordedEvent, ShortKey, ShortValue};
use crate::storage::log::{LogFollower, LogIdentity};
use crate::storage::record::{Body, Record};

#[derive(Debug, Default)]
pub(super) struct LogRecorder {
    tails: Vec<LogTail>,
    pub(super) limit: RateLimit,
    /// The number of commits of this command that are still recorded at once, so that slow motion shows each.
    pub(super) commits_left: u32,
}

#[derive(Debug, Default)]
struct LogTail {
    node: Label,
    follower: LogFollower,
    /// The number of the node's process and the size of its log when it was last read; no size while it is down.
    seen: Option<(u64, Option<u64>)>,
    records: Vec<LogRecord>,
    total: usize,
    /// The number of last records that the recording has without a gap.
    recorded: usize,
}

impl LogRecorder {
    pub(super) fn on_commit(&mut self, simulation: &Simulation, tape: &mut Tape) {
        self.limit.has_changed = true;
        if self.commits_left > 0 {
            self.commits_left -= 1;
            self.record(simulation, tape, true);
        }
    }

    /// Records the logs that have changed, as often as the limit allows.
    pub(super) fn record(&mut self, simulation: &Simulation, tape: &mut Tape, is_forced: bool) {
        self.limit.has_changed |= is_forced;
        let is_forced = is_forced && self.limit.forced < MAX_FORCED_BYTES;
        self.limit = std::mem::take(&mut self.limit).run(simulation.now, is_forced, || {
            let share = if is_forced { RECORDS_OF_ALL_NODES / simulation.nodes.len().max(1) } else { 0 };
            self.tails.resize_with(simulation.nodes.len(), LogTail::default);
            let mut bytes = 0;
            for (tail, host) in self.tails.iter_mut().zip(simulation.nodes.values()) {
                if let Some(event) = tail.update(simulation, host, share.clamp(MIN_RECORDS, MAX_RECORDS)) {
                    bytes += json_len(&event);
                    tape.keep(simulation.now, event);
                }
            }
            bytes
        });
    }
}

impl LogTail {
    /// Returns the event after which the recording has the last `wanted` records, unless it has them.
    fn update(&mut self, simulation: &Simulation, host: &Host, wanted: usize) -> Option<RecordedEvent> {
        let size = host.process.as_ref().map(|process| process.replica().store().stats().log_bytes);
        let is_same_process =
            self.seen.is_some_and(|(life, old)| life == host.generation && old.is_some() == size.is_some());
        if self.node != host.label || !is_same_process {
            *self = LogTail { node: host.label.clone(), ..LogTail::default() };
        }
        let has_changed = self.seen.replace((host.generation, size)) != self.seen;
        let added = if has_changed { self.read(simulation) } else { Some(0) };
        let wanted = wanted.min(self.records.len());
        let added = added.filter(|added| *added <= wanted && self.recorded + added >= wanted);
        self.recorded = added.map_or(wanted, |added| self.recorded + added);
        (added != Some(0)).then(|| RecordedEvent::Log {
            node: host.label.clone(),
            total: self.total,
            continues: added.is_some(),
            records: self.records[self.records.len() - added.unwrap_or(wanted)..].to_vec(),
        })
    }

    /// Returns the number of new records; `None` if the log was read from its beginning.
    fn read(&mut self, simulation: &Simulation) -> Option<usize> {
        let identity = LogIdentity { directory: self.node.to_string(), uid: simulation.dir.uid(&self.node) };
        let (mut last, mut count) = (VecDeque::new(), 0);
        let continues = self.follower.read(&*simulation.dir.disk(), &identity, &mut |record| {
            count += 1;
            last.push_back(record);
            if last.len() > MAX_RECORDS {
                last.pop_front();
            }
        });
        if !continues {
            (self.records, self.total) = (Vec::new(), 0);
        }
        self.total += count;
        self.records.extend(last.into_iter().map(|record| describe(simulation, record)));
        self.records.drain(..self.records.len().saturating_sub(MAX_RECORDS));
        continues.then_some(count)
    }
}

fn describe(simulation: &Simulation, Record { sequence, epoch, body, .. }: Record) -> LogRecord {
    let (kind, text) = match body {
        Body::Version { key, entry } => {
            let kind = if entry.value.is_some() { "put" } else { "delete" };
            let value = entry.value.map(|value| ShortValue::text(&value).0.to_string()).unwrap_or_default();
            return LogRecord::Write(sequence, kind, value, ShortKey(key).to_string(), entry.version.to_string());
        }
        Body::Discard { ranges, .. } => ("discard", format!("ranges: {}", ranges.len())),
        Body::Floor { version, .. } => ("floor", format!("up to version {version}")),
        Body::Promise { version, .. } => ("promise", format!("up to version {version}")),
        Body::Topology { .. } => ("ring", format!("epoch {}", epoch.0)),
        Body::Clock { time } => ("clock", format!("{} ms", time.0 / 1_000)),
        Body::Recovering { recovering } => ("recovery", if recovering { "begins" } else { "ends" }.to_owned()),
        Body::Boot { boot } => ("boot", boot.map_or("all is synced".to_owned(), |boot| boot.to_string())),
        Body::Ballot { encoded } => {
            let (term, vote, _) = HardState::decode_positions(&encoded).unwrap_or_default();
            let vote = vote.map(|node| format!(", vote for {}", simulation.label(node))).unwrap_or_default();
            ("ballot", format!("term {term}{vote}"))
        }
        Body::Incarnation { incarnation } => ("incarnation", incarnation.to_string()),
    };
    LogRecord::Control(sequence, kind, text)
}

/// The records of one event: few under load or with many nodes, more after a command.
const MIN_RECORDS: usize = 3;
const MAX_RECORDS: usize = 20;
const RECORDS_OF_ALL_NODES: usize = 200;
/// Enough for some 500 typed writes. Later ones wait for the rate limit.
const MAX_FORCED_BYTES: u64 = 200_000;
