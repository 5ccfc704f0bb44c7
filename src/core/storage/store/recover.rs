//! Opens a store: replays its log into an empty table.

use super::*;

/// The state that a store has recovered from its log, apart from the table.
#[derive(Debug, Default)]
pub struct RecoveredState {
    /// The report of the log's recovery.
    pub wal: WalRecovery,
    /// The last adopted topology, encoded.
    pub topology: Option<Vec<u8>>,
    /// The newest version in the log.
    pub newest: Option<Version>,
    /// The version up to which all ranges were cleared. After a crash it may be ahead of the topology.
    pub cleared_before: Option<Version>,
    /// The time of the newest clock record.
    pub clock: Time,
    /// The newest time of any entry or clock record.
    pub time: Time,
    /// `true` if the node has lost data that it has not merged back yet.
    pub recovering: bool,
    /// `true` if the log ends before the point that it is known to have reached. The store does not set this.
    pub is_rolled_back: bool,
    /// The last ballot, encoded.
    pub ballot: Option<Vec<u8>>,
    /// The highest incarnation, or 0 before the first.
    pub incarnation: u64,
}

impl RecoveredState {
    /// Returns the note for the user about the node `label`, if its log is rolled back.
    pub fn rollback_note(&self, label: &str) -> Option<String> {
        let what = "its log was rolled back, perhaps restored from a backup";
        self.is_rolled_back.then(|| {
            format!("note: {label}: {what}. The node recovers the rest from other replicas, if there are any.")
        })
    }
}

impl Store {
    /// Opens or creates a store. It replays the whole log.
    ///
    /// # Errors
    /// The log is damaged, foreign or unreadable: see [`Wal::open`].
    pub fn open(
        disk: Arc<dyn Disk>,
        identity: WalIdentity,
        options: StoreOptions,
    ) -> Result<(Store, RecoveredState), StorageError> {
        let table = Table::new(options.shards);
        let compacting = CompactionState::new(options.wal.segment_bytes);
        let mut control = ControlRecords::default();
        let mut state = RecoveredState::default();
        let mut epoch = Epoch(0);
        let mut has_updates = false;

        let (wal, report) = Wal::open(disk, identity, options.wal, &mut |at, record| {
            state.newest = state.newest.max(replay(&table, &mut control, at, &record.body));
            match record.body {
                RecordBody::Version { key, entry } => {
                    has_updates |= ballots::is_update(&key, &entry);
                    state.time = state.time.max(entry.version.time);
                }
                RecordBody::Clock { time } => state.time = state.time.max(time),
                RecordBody::Topology { encoded } => {
                    // Only a topology raises the epoch. The discards before it carry the new epoch already.
                    epoch = record.epoch;
                    state.topology = Some(encoded);
                }
                RecordBody::Discard { ranges, upto } if ranges == [TokenRange::ALL] && upto < Version::MAX => {
                    state.cleared_before = Some(upto);
                }
                RecordBody::Ballot { encoded } => state.ballot = Some(encoded),
                _ => {}
            }
        })?;

        let LatestRecords { time: clock, lost, incarnation, .. } = control.latest;
        let recovering = lost != LostData::Nothing;
        let store = Store {
            wal,
            table,
            cache: Mutex::new(Cache::new(options.cache)),
            epoch: AtomicU64::new(epoch.0),
            has_updates: AtomicBool::new(has_updates),
            control: Mutex::new(control),
            compacting: Mutex::new(compacting),
            read_ahead: Mutex::default(),
            compaction_records: Limits::DEFAULT.compaction_records,
        };
        Ok((store, RecoveredState { wal: report, clock, recovering, incarnation, ..state }))
    }
}

/// Applies one record. Returns the version in it, if it has one.
pub(super) fn replay(table: &Table, control: &mut ControlRecords, at: Location, body: &RecordBody) -> Option<Version> {
    if let RecordBody::Version { key, entry } = body {
        let mut shard = table.lock(key.token());
        // An entry is appended only if it supersedes the old one, so at equal versions the later record won the tie.
        if shard.get(key).is_none_or(|old| old.version <= entry.version) {
            shard.insert(key, Slot::new(entry, at));
        }
        return Some(entry.version);
    }

    control.add(at, body);
    match *body {
        RecordBody::Discard { ref ranges, upto } => {
            for range in ranges {
                for (mut shard, part) in table.lock_parts(*range) {
                    for (_, slot) in shard.discard(part, upto) {
                        control.add_discarded(slot.at.segment, slot.version.time);
                    }
                }
            }
            // `Version::MAX` only stands for "all". No write has that version, so it must not count as the newest.
            (upto < Version::MAX).then_some(upto)
        }
        RecordBody::Floor { range, version } => {
            for (mut shard, part) in table.lock_parts(range) {
                shard.raise_floor(part, version);
            }
            Some(version)
        }
        RecordBody::Promise { range, version } => {
            for (mut shard, part) in table.lock_parts(range) {
                shard.promised.raise(part, version);
            }
            Some(version)
        }
        _ => None,
    }
}
