//! Records the tail of each node's WAL, and its [cache](super::caches), within a shared byte
//! budget.
//!
//! The page that plays a recording shows the last records of each WAL. A [`LogTail`] follows one
//! WAL's files, and writes a [`RecordedEvent::Log`] to the [`Tape`] when they have changed. The
//! event either *continues* the recorded tail with the new records, or replaces it.
//!
//! Reads bypass the node's disk wrapper, so they hit no injected faults, force no flush, and work
//! while it is down.

use kvsim_core::protocol::election::{HardState, LOST_VOTE};
use kvsim_core::storage::record::{LostData, Record, RecordBody};
use kvsim_core::storage::store::ObsoleteRecords;
use kvsim_core::storage::wal::{NewRecords, WalFollower};

use super::caches::CacheRecorder;
use super::keys::shown_value;
use super::state::RateLimit;
use super::tape::Tape;
use crate::api::recording::{NodeName, RecordedEvent, ShortKey, ShortValue};
use crate::api::{LogLoss, LogRecord};
use crate::world::World;
use crate::world::host::Host;

#[derive(Debug, Default)]
pub(super) struct LogRecorder {
    /// One for each of the world's hosts, in the same order.
    tails: Vec<LogTail>,
    pub(super) limit: RateLimit,
}

/// The end of one node's WAL, and how much of it the recording has.
#[derive(Debug, Default)]
struct LogTail {
    node_name: NodeName,
    follower: WalFollower,
    /// The state of the node when its log was last read.
    last_read: Option<LogState>,
    /// The last [`MAX_RECORDS`] records, the oldest first.
    records: Vec<TailRecord>,
    /// The number of records in the whole log.
    total: usize,
    /// The number of records at the end of the log that the recording has without a gap.
    recorded: usize,
    /// The sequence number of the last synced record.
    synced: u64,
    cache: CacheRecorder,
}

#[derive(Debug)]
struct TailRecord {
    record: Record,
    /// True if an event has listed the record as obsolete, which means that compaction can free it.
    is_marked_obsolete: bool,
}

/// The log is read again only when this has changed.
#[derive(Clone, Copy, PartialEq, Debug)]
struct LogState {
    /// The generation of the node's process.
    generation: u64,
    /// The size of the log, or `None` while the node is down.
    bytes: Option<u64>,
}

/// How a log has changed since it was last read.
enum Growth {
    /// This many records were appended.
    Added(usize),
    /// The log was read from its beginning, so any record may be new.
    Reread,
}

impl LogRecorder {
    /// Records changed WALs and caches, subject to the rate limit. `is_forced` bypasses the limit
    /// and records longer tails, until such events have used up [`MAX_FORCED_BYTES`].
    pub fn record(&mut self, world: &World, tape: &mut Tape, is_forced: bool) {
        self.limit.has_changed |= is_forced;
        let is_forced = is_forced && self.limit.forced_bytes < MAX_FORCED_BYTES;
        self.limit.run(world.now, is_forced, || {
            let length = if is_forced {
                let share = RECORDS_OF_ALL_NODES / world.hosts.len().max(1);
                share.clamp(MIN_RECORDS, MAX_RECORDS)
            } else {
                MIN_RECORDS
            };

            self.tails.resize_with(world.hosts.len(), LogTail::default);
            let tails = self.tails.iter_mut().zip(world.hosts.values());
            // The log comes first, because its update resets the cache recorder too when the node's
            // process has changed.
            let events = tails.flat_map(|(tail, host)| {
                [tail.update(world, host, length), tail.cache.update(host)]
            });
            tape.add_permanent(world.now, events.flatten())
        });
    }
}

impl LogTail {
    /// Returns an event that gives the recording the last `length` records of the log, or `None` if
    /// the recording is up to date.
    fn update(&mut self, world: &World, host: &Host, length: usize) -> Option<RecordedEvent> {
        let starts_over = self.must_start_over(host);
        if starts_over {
            *self = LogTail { node_name: host.name.clone(), ..LogTail::default() };
        }
        let growth = self.read(world, host);

        // For a node that is down, finding the last synced record takes a scan. Its files stay as
        // they are, so that is done only once.
        let old_synced = self.synced;
        if starts_over || host.process.is_some() {
            self.synced = world.dir.synced_sequence(host, &self.follower);
        }

        // Continue the recorded tail if at most `length` records are new, and the tail then has at
        // least `length` records. Otherwise replace it by the last `length` records.
        let length = length.min(self.records.len());
        let (count, continues) = match growth {
            Growth::Added(count) if count <= length && self.recorded + count >= length => {
                (count, true)
            }
            Growth::Added(_) | Growth::Reread => (length, false),
        };
        self.recorded = if continues { self.recorded + count } else { count };

        let has_same_records = continues && count == 0;
        if has_same_records && self.synced == old_synced {
            return None;
        }

        let new_records = &self.records[self.records.len() - count..];
        let records = new_records.iter().map(|new| describe(world, &new.record)).collect();
        let obsolete = if has_same_records { Vec::new() } else { self.newly_obsolete(continues) };

        // Only the first event after a crash or a restart describes the loss.
        let written = self.records.last().map_or(0, |last| last.record.sequence);
        let lost =
            if starts_over { describe_loss(world, host, written, MAX_LOST_RECORDS) } else { None };
        Some(RecordedEvent::Log {
            node: host.name.clone(),
            total: self.total,
            continues,
            records,
            synced: self.synced,
            obsolete,
            lost: lost.map(Box::new),
        })
    }

    /// Returns true if the log must be read from its beginning: another node has taken this
    /// position in the list of hosts, or the node has crashed or started, which may cut the log.
    fn must_start_over(&self, host: &Host) -> bool {
        let Some(last) = self.last_read else { return true };
        let was_up = last.bytes.is_some();
        self.node_name != host.name
            || last.generation != host.generation
            || was_up != host.process.is_some()
    }

    /// Returns the sequence numbers of the recorded records that are obsolete. If the event
    /// `continues` the tail, the records that an earlier event has listed are left out.
    fn newly_obsolete(&mut self, continues: bool) -> Vec<u64> {
        let mut obsolete = ObsoleteRecords::default();
        for TailRecord { record, .. } in &self.records {
            obsolete.push(&record.body);
        }

        let unrecorded = self.records.len().saturating_sub(self.recorded);
        let mut numbers = Vec::new();
        let recorded = self.records.iter_mut().zip(obsolete.finish()).skip(unrecorded);
        for (TailRecord { record, is_marked_obsolete }, obsolete_bytes) in recorded {
            let is_reported = continues && *is_marked_obsolete;
            if obsolete_bytes.is_some() && !is_reported {
                numbers.push(record.sequence);
                *is_marked_obsolete = true;
            }
        }
        numbers
    }

    /// Reads the new records into `self.records`, if the log has changed.
    fn read(&mut self, world: &World, host: &Host) -> Growth {
        let bytes = host.process.as_ref().map(|process| process.replica().store().log_bytes());
        let state = LogState { generation: host.generation, bytes };
        if self.last_read == Some(state) {
            return Growth::Added(0);
        }
        self.last_read = Some(state);

        let disk = world.dir.disk();
        let NewRecords { continues, count, last } = match &host.process {
            Some(process) => {
                process.replica().store().follow_wal(&mut self.follower, &*disk, MAX_RECORDS)
            }
            None => self.follower.read(
                &*disk,
                &world.dir.directory.wal_identity(&host.name),
                MAX_RECORDS,
            ),
        };

        if !continues {
            self.records = Vec::new();
            self.total = 0;
        }
        self.total += count;
        let unmarked = |record| TailRecord { record, is_marked_obsolete: false };
        self.records.extend(last.into_iter().map(unmarked));
        self.records.drain(..self.records.len().saturating_sub(MAX_RECORDS));
        if continues { Growth::Added(count) } else { Growth::Reread }
    }
}

/// Describes the records that a host lost in its last crash, and lists the last `limit` of them.
/// `written` is the sequence number of the last record in its files. Returns `None` if the host has
/// not crashed, or was killed without losing a record, which is the usual case.
pub(crate) fn describe_loss(
    world: &World,
    host: &Host,
    written: u64,
    limit: usize,
) -> Option<LogLoss> {
    let crashed = host.crashed_log.as_ref()?;
    // The last record that survived. Once the node has restarted, its files have newer ones too.
    let after = crashed.recovered.unwrap_or(written);
    let count = crashed.appended.saturating_sub(after);
    let power_loss = crashed.is_power_loss;
    if !power_loss && count == 0 {
        return None;
    }

    let first_lost = crashed.records.partition_point(|record| record.sequence <= after);
    let lost = &crashed.records[first_lost..];
    let shown = &lost[lost.len().saturating_sub(limit)..];
    let records = shown.iter().map(|record| describe(world, record)).collect();
    Some(LogLoss { at: crashed.at, power_loss, after, count, records })
}

/// Describes a record, for the page and for the prompt.
pub(crate) fn describe(
    world: &World,
    &Record { sequence, epoch, ref body, .. }: &Record,
) -> LogRecord {
    let (kind, text) = match body {
        RecordBody::Version { key, entry } => {
            let kind = if key.is_ballot() {
                "prepare"
            } else if entry.intent().is_some() {
                "intent"
            } else if entry.value.is_some() {
                "put"
            } else {
                "delete"
            };
            let value = match shown_value(key, entry) {
                Some(value) => ShortValue::text(&value).0.to_string(),
                None => String::new(),
            };
            return LogRecord::Write(
                sequence,
                kind,
                value,
                ShortKey(key.clone()).to_string(),
                entry.version.to_string(),
            );
        }
        RecordBody::Discard { ranges, .. } => ("discard", format!("ranges: {}", ranges.len())),
        RecordBody::Floor { version, .. } => ("floor", format!("up to version {version}")),
        RecordBody::Promise { version, .. } => ("promise", format!("up to version {version}")),
        RecordBody::Topology { .. } => ("ring", format!("epoch {}", epoch.0)),
        RecordBody::Clock { time } => ("clock", format!("{} ms", time.0 / 1_000)),
        RecordBody::Recovering { lost: LostData::Nothing } => ("recovery", "ends".to_owned()),
        RecordBody::Recovering { .. } => ("recovery", "begins".to_owned()),
        RecordBody::Boot { boot: Some(boot) } => ("boot", boot.to_string()),
        RecordBody::Boot { boot: None } => ("boot", "marker removed: no write at risk".to_owned()),
        RecordBody::Ballot { encoded } => ("ballot", describe_ballot(world, encoded)),
        RecordBody::Incarnation { incarnation } => ("incarnation", incarnation.to_string()),
    };
    LogRecord::Control(sequence, kind, text)
}

/// Describes a node's election state: its term and its vote.
fn describe_ballot(world: &World, encoded: &[u8]) -> String {
    match HardState::decode_positions(encoded) {
        Some((term, Some(node), _)) => format!("term {term}, vote for {}", world.hosts.name(node)),
        Some((term, None, _)) => format!("term {term}"),
        None if encoded == LOST_VOTE => "term and vote lost".to_owned(),
        None => "unreadable".to_owned(),
    }
}

/// The bounds on the records in one event. An event within the rate limit uses the lower bound.
const MIN_RECORDS: usize = 3;
const MAX_RECORDS: usize = 20;
/// A forced event has its node's share of this many records, within those bounds.
const RECORDS_OF_ALL_NODES: usize = 200;
const MAX_LOST_RECORDS: usize = 5;
/// Enough for some 500 writes typed at the prompt. Later ones wait for the rate limit.
const MAX_FORCED_BYTES: u64 = 200_000;
