//! A replica: serves requests from its store. It is thread-safe, and never waits for another node.
//!
//! A request takes two steps. [`Replica::stage`] checks the epoch, applies the request and buffers
//! its WAL records. It returns the reply and the durability that the reply requires, which
//! [`Replica::commit`] then provides. This lets a caller stage many requests and commit each WAL
//! once.
//!
//! # Fencing
//! A *fence* makes the replica *adopt* a newer topology, and refuse requests from older epochs. The
//! replica checks a request's epoch twice. It first compares it with its topology, which a refusal
//! can pass on to the sender. The store then checks again under the shard lock, because another
//! thread may have applied a fence in between. Until a new epoch is fsynced, every reply waits for
//! that fsync.
//!
//! # Lost data
//! A replica that may have lost acknowledged writes is restricted until the leader has restored it:
//!
//! ```text
//! serving --unsynced writes may be lost--> recovering (refuses reads) -------------+
//!  ^   |                                       | synced records are lost           |
//!  |   |                                       v                                   |
//!  |   +---synced records are lost-------> rolled back (no reads, puts or vote) ---+
//!  +-----------------------------------restored------------------------------------+
//! ```
//!
//! Both restricted states count as [recovering](Replica::is_recovering). A rolled-back replica also
//! has [`LOST_VOTE`] as its election state, which the store calls its *ballot*. That is unrelated
//! to the ballot of a key, which belongs to the Paxos rounds of an update.
//!
//! For *floor*, *promise*, *update* and *lineage*, see the protocol's
//! [terms](crate::protocol#terms).

mod foreign_ranges;
mod transfer;

use self::foreign_ranges::may_leave_foreign_data;
use crate::protocol::election::{HardState, LOST_VOTE};
use crate::protocol::membership::DataHealth;
use crate::protocol::message::{Origin, Refusal, Reply, Request};
use crate::protocol::witness::{WalMark, Witness};
use crate::ring::topology::{Stage, Topology, TopologyCache};
use crate::storage::StorageError;
use crate::storage::cache::CacheLimit;
use crate::storage::directory::WalState;
use crate::storage::disk::Disk;
use crate::storage::store::{Lookup, PutResult, RecoveredState, Store, StoreOptions, StoreRefusal};
use crate::storage::wal::{SyncPolicy, WalIdentity, WalPosition};
use crate::types::ErrorCode;
use crate::types::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use crate::types::sync::{Arc, ArcSwap, Mutex, PoisonError};
use crate::types::{Entry, Epoch, Key, Limits, NodeId, Time, Version};

/// A reply that may be sent once `durability` is reached.
#[derive(Debug)]
pub struct Staged {
    pub reply: Reply,
    pub durability: Durability,
}

impl Staged {
    /// Returns the reply, unless it has to wait for a commit.
    #[inline]
    pub(crate) fn if_committed(self) -> Option<Reply> {
        if self.durability == Durability::None { Some(self.reply) } else { None }
    }

    /// Returns a reply that depends on the WAL up to `position`, if given.
    fn after(position: Option<WalPosition>, reply: Reply) -> Staged {
        let durability = match position {
            Some(position) => Durability::Policy(position),
            None => Durability::None,
        };
        Staged { reply, durability }
    }

    /// Returns a reply that waits for an fsync of the whole WAL.
    fn synced(reply: Reply) -> Staged {
        Staged { reply, durability: Durability::Synced }
    }
}

/// How much of the WAL a reply depends on, ordered from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Durability {
    /// The reply needs no commit.
    None,
    /// The WAL up to this position, as durable as the sync policy promises.
    Policy(WalPosition),
    /// The whole WAL, fsynced regardless of policy.
    Synced,
}

/// One node's replica.
#[derive(Debug)]
pub struct Replica {
    id: NodeId,
    store: Store,
    topology: ArcSwap<Topology>,
    /// Ensures that one topology is adopted at a time.
    adopting: Mutex<()>,
    unsynced_epoch: UnsyncedEpoch,
    recovering: AtomicBool,
    has_foreign_data: AtomicBool,
    limits: Limits,
}

impl Replica {
    /// Opens the WAL in the directory `name`. Adopts its latest topology, or `topology` if that is
    /// newer. Replicas that share `cache` share one copy of each topology.
    ///
    /// # Errors
    /// Fails if WAL recovery fails, or the newer topology cannot be written.
    pub fn open(
        disk: Arc<dyn Disk>,
        id: NodeId,
        name: &str,
        uid: u64,
        options: StoreOptions,
        topology: Arc<Topology>,
        cache: &mut TopologyCache,
    ) -> Result<(Replica, RecoveredState), StorageError> {
        let opened = Store::open(disk, WalIdentity { directory: name.to_owned(), uid }, options)?;
        Replica::start(id, opened, topology, cache)
    }

    /// Like [`Replica::open`], on a store that has just been opened.
    pub fn start(
        id: NodeId,
        (store, recovered): (Store, RecoveredState),
        topology: Arc<Topology>,
        cache: &mut TopologyCache,
    ) -> Result<(Replica, RecoveredState), StorageError> {
        // Begin with the topology in the WAL, or an empty one.
        let wal_topology = recovered.topology.as_deref().and_then(|bytes| cache.decode(bytes));
        let wal_topology = wal_topology.unwrap_or_else(|| {
            let record = topology.record();
            Arc::new(Topology::empty(record.replicas, record.vnodes))
        });
        let replica = Replica {
            id,
            store,
            topology: ArcSwap::from(wal_topology),
            adopting: Mutex::new(()),
            unsynced_epoch: UnsyncedEpoch::none(),
            recovering: AtomicBool::new(recovered.recovering),
            has_foreign_data: AtomicBool::new(false),
            limits: Limits::DEFAULT,
        };
        replica.look_for_foreign_data();

        if topology.epoch() > replica.store.epoch() {
            replica.adopt_durably(&topology)?;
        }
        Ok((replica, recovered))
    }

    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the store, for maintenance, statistics and checkers.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the adopted topology.
    pub fn topology(&self) -> Arc<Topology> {
        self.topology.load_full()
    }

    /// Returns the epoch of the adopted topology.
    pub fn topology_epoch(&self) -> Epoch {
        self.topology.load().epoch()
    }

    /// Returns `true` if the node is in its ring, and its join can no longer be aborted.
    pub fn is_member(&self) -> bool {
        let topology = self.topology();
        let me = self.id();
        // A joiner becomes a member only when the change ends, but from these stages on the change
        // cannot abort.
        let is_past_abort = matches!(topology.stage(), Some(Stage::ReadBoth | Stage::Retiring));
        topology.record().members.iter().any(|member| member.id == me)
            || (is_past_abort && topology.name(me).is_some())
    }

    /// Returns the health of the replica's data, which the leader must know.
    pub fn condition(&self) -> DataHealth {
        let lost_vote = self.store.is_ballot_lost();
        DataHealth {
            has_foreign_data: self.has_foreign_data(),
            recovering: self.is_recovering(),
            lost_vote,
        }
    }

    /// Fsyncs the WAL and returns its state, which the data directory records on close. Returns
    /// `None` if the WAL has failed, because its end is then unknown.
    pub fn synced_state(&self) -> Option<WalState> {
        let store = self.store();
        let topology = self.topology();
        if store.failure().is_some() || store.sync().is_err() {
            return None;
        }
        Some(WalState::new(topology.epoch(), &topology.encode(), store.synced_sequence()))
    }

    pub(super) fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
        self.store.set_compaction_step(limits.compaction_records);
    }

    /// Changes the sync policy. After an error the WAL has failed, and acknowledges no more writes.
    pub(super) fn set_sync(&mut self, policy: SyncPolicy, boot: u128) -> Result<(), StorageError> {
        // Fsync acknowledged writes before erasing the boot id. Otherwise a power loss could
        // persist the erasure but lose a write, and the node would never know.
        self.store.sync()?;
        self.begin_boot(boot, policy != SyncPolicy::Always)?;
        self.store.set_sync(policy);
        Ok(())
    }

    pub(super) fn resize_cache(&mut self, limit: CacheLimit) -> usize {
        self.store.resize_cache(limit)
    }
}

/// Serving requests.
impl Replica {
    /// Applies `request` and buffers its WAL records, without committing them. May block on disk
    /// I/O. `now` is the wall-clock time, used for expiry.
    ///
    /// # Errors
    /// The [`Refusal`] for the sender.
    pub fn stage(&self, now: Time, request: &Request) -> Result<Staged, Refusal> {
        match self.apply(now, request) {
            Ok(staged) if self.has_synced_epoch() => Ok(staged),
            // The epoch is not on disk yet, so the reply waits for an fsync. Otherwise a crash
            // could undo the epoch, and the replica would accept stale senders again.
            Ok(Staged { reply, .. }) => Ok(Staged::synced(reply)),
            // `apply` reports every epoch mismatch as "the replica is `Behind`". If in fact the
            // sender is behind, it gets the newer topology.
            Err(Refusal::Behind { epoch }) if request.epoch() < epoch => {
                Err(Refusal::Stale { topology: self.topology() })
            }
            Err(refusal) => Err(refusal),
        }
    }

    /// Provides the durability that a staged reply needs. The reply must not leave before this
    /// returns.
    ///
    /// # Errors
    /// [`Refusal::ReadOnly`] or [`Refusal::Stopped`], to be sent in place of the reply.
    pub fn commit(&self, durability: Durability) -> Result<(), Refusal> {
        match durability {
            Durability::None => Ok(()),
            Durability::Policy(position) => Ok(self.store.commit(position)?),
            Durability::Synced => Ok(self.unsynced_epoch.sync(&self.store)?),
        }
    }

    /// Like [`Replica::commit`], but returns `None` instead of waiting for another WAL writer.
    pub(crate) fn try_commit(&self, durability: Durability) -> Option<Result<(), Refusal>> {
        let Durability::Policy(position) = durability else { return Some(self.commit(durability)) };
        let committed = self.store.try_commit(position)?;
        Some(committed.map_err(Refusal::from))
    }

    /// Returns true if the sync policy makes [`Replica::commit`] wait for an fsync.
    #[inline]
    pub(crate) fn awaits_fsync(&self, durability: Durability) -> bool {
        matches!(durability, Durability::Policy(position) if self.store.awaits_fsync(position))
    }

    /// Carries out a request on the store. The requests that move ranges are in [`transfer`].
    fn apply(&self, now: Time, request: &Request) -> Result<Staged, Refusal> {
        match request {
            Request::Put { epoch, key, entry, origin } => self.put(*epoch, key, entry, *origin),
            Request::Get { epoch, key, cache } => {
                self.check_readable(*epoch, key)?;
                let Lookup { found, floor, staged } = self.store.get(*epoch, key, *cache)?;
                let ballot = self.store.key_ballot(key);
                let reply = Reply::Value { token: key.token(), entry: found, floor, ballot };
                Ok(Staged::after(staged, reply))
            }
            Request::Prepare { epoch, key, ballot } => {
                self.check_readable(*epoch, key)?;
                let Lookup { found, floor, .. } = self.store.prepare(*epoch, key, *ballot)?;
                let reply = Reply::Value {
                    token: key.token(),
                    entry: found,
                    floor,
                    ballot: self.store.key_ballot(key),
                };
                // Fsync the ballot under every policy. A replica takes puts while it recovers from
                // a power loss. Had it forgotten the ballot, it would vote for a put below it.
                Ok(Staged::synced(reply))
            }
            Request::Version { epoch, key } => {
                self.check_readable(*epoch, key)?;
                let Lookup { found, floor, staged } = self.store.version(*epoch, key)?;
                let ballot = self.store.key_ballot(key);
                let reply = Reply::Version { token: key.token(), version: found, floor, ballot };
                Ok(Staged::after(staged, reply))
            }
            Request::Fence { topology } => {
                self.adopt(topology)?;
                // A replica has no clock. Its node fills in the newest version.
                let reply = Reply::Fenced {
                    epoch: self.store.epoch(),
                    condition: self.condition(),
                    newest: Version::ZERO,
                };
                Ok(Staged::after(None, reply))
            }
            Request::Absorb { epoch, floors, entries } => self.absorb(*epoch, floors, entries),
            Request::Confirm { epoch, versions } => self.confirm(*epoch, versions),
            _ => self.transfer(now, request),
        }
    }

    /// Stores an entry, unless the key has a newer one. The reply reports any newer version, and
    /// the key's ballot.
    fn put(
        &self,
        epoch: Epoch,
        key: &Key,
        entry: &Entry,
        origin: Origin,
    ) -> Result<Staged, Refusal> {
        self.check_writable(epoch, key)?;

        let tombstone = self.as_cleared(entry);
        let entry = tombstone.as_ref().unwrap_or(entry);
        let result = match origin {
            Origin::Client | Origin::Hint | Origin::Accept => self.store.put(epoch, key, entry)?,
            // This put is refused at or below the promise, even if the store has the entry.
            Origin::Unconfirmed => {
                self.store.check_promise(epoch, key, entry.version)?;
                self.store.put(epoch, key, entry)?
            }
            Origin::ReadRepair => self.store.absorb(epoch, key, entry)?,
        };
        // The WAL position that the reply must wait for, and the version that hides the entry.
        let (position, newer) = match result {
            PutResult::Applied { position, .. } => (Some(position), None),
            PutResult::Superseded { held, staged } if held > entry.version => (staged, Some(held)),
            PutResult::Superseded { staged, .. } => (staged, None),
        };

        let is_superseded_update = entry.lineage.is_some() && newer.is_some();
        let ballot = if is_superseded_update {
            self.rival_ballot(epoch, key, entry.version)
        } else {
            self.store.key_ballot(key)
        };
        Ok(Staged::after(position, Reply::Stored { token: key.token(), newer, ballot }))
    }

    /// Returns the ballot to report to an update at `version`, if the key has a newer entry. The
    /// update counts the reply as a vote, unless this ballot is above `version`.
    ///
    /// The key's own ballot is not enough, because a rival update can win and leave no trace: a
    /// plain put replaces the rival's entry, and a floor then purges the rival's ballot. So an
    /// update at or below the floor or the promise never gets a vote.
    fn rival_ballot(&self, epoch: Epoch, key: &Key, version: Version) -> Version {
        let ballot = self.store.key_ballot(key);
        match self.store.check_promise(epoch, key, version) {
            // `limit` is at least the version of the newer entry.
            Err(StoreRefusal::BelowFloor(limit)) => ballot.max(limit),
            _ => ballot,
        }
    }

    /// Returns a tombstone to store in place of `entry`, if its value was written before the last
    /// clear. An update may have rewritten that value at a version above the clear, which would
    /// otherwise bring it back.
    #[inline]
    fn as_cleared(&self, entry: &Entry) -> Option<Entry> {
        // Only an update's entry has a lineage, so a plain put need not load the topology.
        entry.lineage.as_ref()?;
        entry.after_clear(self.topology.load().record().cleared_before)
    }

    fn check_replica(&self, epoch: Epoch, key: &Key) -> Result<(), Refusal> {
        let topology = self.topology.load();
        check_epoch(epoch, topology.epoch())?;
        if topology.is_replica(self.id, key.token()) { Ok(()) } else { Err(Refusal::NotReplica) }
    }

    fn check_readable(&self, epoch: Epoch, key: &Key) -> Result<(), Refusal> {
        self.check_replica(epoch, key)?;
        if self.is_recovering() { Err(Refusal::Recovering) } else { Ok(()) }
    }

    /// A recovering replica takes puts, unless it may have been rolled back. The lost records could
    /// then include a newer topology, in which the write belongs on other replicas.
    #[inline]
    fn check_writable(&self, epoch: Epoch, key: &Key) -> Result<(), Refusal> {
        self.check_replica(epoch, key)?;

        // A rollback is recorded as a lost vote.
        if self.is_recovering() && self.store.is_ballot_lost() {
            return Err(Refusal::Recovering);
        }
        // A failed WAL cannot record a rollback, so assume one. The store alone would not refuse
        // every put, because it needs no write to acknowledge an entry that it already has.
        if self.is_recovering()
            && let Some(failure) = self.store.failure()
        {
            return Err(failure.into());
        }
        Ok(())
    }
}

/// Adopting topologies.
impl Replica {
    /// Raises the epoch to that of `topology`, if it is newer. The caller must fsync.
    fn adopt(&self, topology: &Arc<Topology>) -> Result<(), StoreRefusal> {
        let _one_at_a_time = self.adopting.lock().unwrap_or_else(PoisonError::into_inner);
        if topology.epoch() <= self.store.epoch() {
            return Ok(());
        }

        let previous = self.topology.load();
        let may_have_foreign_data =
            self.has_foreign_data() || may_leave_foreign_data(&previous, topology);
        self.has_foreign_data.store(may_have_foreign_data, Ordering::Release);

        // Order matters. Set the unsynced epoch first, so that no reply in the new epoch is sent
        // before the fsync. Publish the topology before the store's epoch, so that a sender refused
        // by the store gets the new topology.
        self.unsynced_epoch.begin(topology.epoch());
        self.topology.store(Arc::clone(topology));
        let cleared_before = topology.record().cleared_before;
        if cleared_before > previous.record().cleared_before {
            self.store.clear_rewritten(cleared_before)?;
        }
        self.store.raise_epoch(topology.epoch(), &topology.encode(), cleared_before)?;
        self.unsynced_epoch.set_logged(topology.epoch());

        if may_have_foreign_data && topology.stage().is_none() {
            self.look_for_foreign_data();
        }
        Ok(())
    }

    /// Adopts a topology and fsyncs it. Used at startup.
    pub(super) fn adopt_durably(&self, topology: &Arc<Topology>) -> Result<(), StorageError> {
        self.adopt(topology).map_err(storage_error)?;
        self.unsynced_epoch.sync(&self.store)
    }

    /// Returns `true` if the adopted topology is on disk.
    pub fn has_synced_epoch(&self) -> bool {
        self.unsynced_epoch.is_none()
    }

    /// Returns `true` if the replica may hold *foreign data*: entries outside its ranges that it
    /// has not handed over. These may be the only copies, so the replica keeps them until the
    /// leader tells it to discard them.
    pub fn has_foreign_data(&self) -> bool {
        self.has_foreign_data.load(Ordering::Acquire)
    }

    /// Updates [`Replica::has_foreign_data`]. During a ring change it assumes the worst, because
    /// old data may lie in a range that the node gains. O(keys).
    fn look_for_foreign_data(&self) {
        let topology = self.topology.load();
        // `holds_any` also finds a range that has a floor but no entries. If the node gained that
        // range again, the leftover floor would refuse the owners' entries.
        let has_foreign_data = topology.stage().is_some()
            || self.store.holds_any(|range| !topology.ring().owns_all(self.id, range));
        self.has_foreign_data.store(has_foreign_data, Ordering::Release);
    }
}

/// Tracks an adopted epoch until it is on disk. Other threads may fsync at any point:
///
/// ```text
/// none --begin--> adopting --set_logged--> logged --sync--> none
/// ```
///
/// The atomic holds [`Self::NONE`], or twice the epoch, with [`Self::LOGGED`] as the lowest bit.
#[derive(Debug)]
struct UnsyncedEpoch(AtomicU64);

impl UnsyncedEpoch {
    const NONE: u64 = 0;
    const LOGGED: u64 = 1;

    fn none() -> UnsyncedEpoch {
        UnsyncedEpoch(AtomicU64::new(Self::NONE))
    }

    fn is_none(&self) -> bool {
        self.0.load(Ordering::Acquire) == Self::NONE
    }

    /// Begins to adopt `epoch`. Its record is not in the WAL yet, so an fsync may miss it.
    fn begin(&self, epoch: Epoch) {
        self.0.store(epoch.0 * 2, Ordering::Release);
    }

    /// Notes that the record of `epoch` is in the WAL, so the next fsync covers it.
    fn set_logged(&self, epoch: Epoch) {
        self.0.store((epoch.0 * 2) | Self::LOGGED, Ordering::Release);
    }

    /// Fsyncs the WAL, and forgets the epoch if it was logged before the fsync began.
    fn sync(&self, store: &Store) -> Result<(), StorageError> {
        let before = self.0.load(Ordering::Acquire);
        store.sync()?;

        if before & Self::LOGGED != 0 {
            // The exchange fails if another adoption has begun since, which needs its own fsync.
            let _ =
                self.0.compare_exchange(before, Self::NONE, Ordering::AcqRel, Ordering::Acquire);
        }
        Ok(())
    }
}

/// Detecting and recording lost data.
impl Replica {
    /// Returns `true` if the replica may not answer reads yet: see [`Refusal::Recovering`].
    pub fn is_recovering(&self) -> bool {
        self.recovering.load(Ordering::Acquire)
    }

    /// Records durably that acknowledged data may be lost. The replica answers no reads until it is
    /// rebuilt.
    pub fn mark_recovering(&self) -> Result<(), StorageError> {
        self.recovering.store(true, Ordering::Release);
        self.store.set_recovering(true).map_err(storage_error)?;
        self.store.sync()
    }

    /// Detects a power loss since the last run, and prepares to detect the next one.
    ///
    /// A run that acknowledges unsynced writes logs the id of the machine's current `boot`, and a
    /// clean stop erases it. So if the WAL has the id of another boot, the machine went down during
    /// such a run. Acknowledged writes may then be lost, and the replica needs a restore.
    pub(crate) fn begin_boot(&self, boot: u128, acks_unsynced: bool) -> Result<(), StorageError> {
        let logged = self.store.boot();
        // This comes first: once the old boot id is replaced, nothing else shows that writes may be
        // lost.
        if logged.is_some_and(|logged| logged != boot) {
            self.mark_recovering()?;
        }

        let current = if acks_unsynced { Some(boot) } else { None };
        if current == logged {
            return Ok(());
        }
        self.store.log_boot(current).map_err(storage_error)?;
        self.store.sync()
    }

    /// Returns the WAL's *mark*: how far it is synced, for a [`Witness`] to remember. Returns
    /// `None` while the replica is recovering or its topology is unsynced.
    pub fn mark(&self) -> Option<WalMark> {
        if self.is_recovering() || !self.has_synced_epoch() {
            return None;
        }
        Some(WalMark { epoch: self.store.epoch(), sequence: self.store.synced_sequence() })
    }

    /// Detects a rollback at startup. If the WAL ends before the position that `witness` remembers,
    /// records the loss on disk and in `recovered`.
    pub(crate) fn check_mark(
        &self,
        witness: &Witness,
        recovered: &mut RecoveredState,
    ) -> Result<(), StorageError> {
        let Some(mark) = self.mark() else { return Ok(()) };
        let Some(witnessed_mark) = witness.mark(self.id) else { return Ok(()) };
        if mark >= witnessed_mark {
            return Ok(());
        }

        recovered.is_rolled_back = true;
        // The lost records may have held a vote. If the node voted again, it could vote twice in
        // one term.
        recovered.ballot = Some(LOST_VOTE.to_vec());
        self.mark_rolled_back()?;
        self.store.sync()
    }

    /// Marks the WAL as having lost synced records. The replica refuses reads and puts until it is
    /// restored. The caller must fsync.
    pub fn mark_rolled_back(&self) -> Result<(), StorageError> {
        self.recovering.store(true, Ordering::Release);
        self.store.set_rolled_back().map_err(storage_error)?;
        self.store.log_ballot(LOST_VOTE).map_err(storage_error)?;
        Ok(())
    }

    /// Lets a node that has lost its vote take part in elections again. It logs a vote for itself
    /// in `term`, so that it votes only in later terms.
    ///
    /// Safe only if none of the node's votes can be in flight, and none was in a later term.
    pub(crate) fn replace_lost_vote(
        &self,
        recovered: &mut RecoveredState,
        term: u64,
    ) -> Result<(), StorageError> {
        if recovered.ballot.as_deref() == Some(LOST_VOTE) {
            let hard_state = HardState { term, vote: Some(self.id), accepted: None }.encode();
            self.store.log_ballot(&hard_state).map_err(storage_error)?;
            self.store.sync()?;
            recovered.ballot = Some(hard_state);
        }
        Ok(())
    }
}

fn check_epoch(request_epoch: Epoch, epoch: Epoch) -> Result<(), Refusal> {
    if request_epoch == epoch { Ok(()) } else { Err(Refusal::Behind { epoch }) }
}

impl From<StoreRefusal> for Refusal {
    /// Maps an epoch mismatch to [`Refusal::Behind`]. [`Replica::stage`] corrects that if the
    /// sender is the stale one.
    fn from(refusal: StoreRefusal) -> Refusal {
        match refusal {
            StoreRefusal::Epoch(epoch) => Refusal::Behind { epoch },
            StoreRefusal::BelowFloor(floor) => Refusal::BelowFloor { floor },
            StoreRefusal::Wal(error) => error.into(),
        }
    }
}

impl From<StorageError> for Refusal {
    fn from(error: StorageError) -> Refusal {
        if error.code() == ErrorCode::DiskFull { Refusal::ReadOnly } else { Refusal::Stopped }
    }
}

fn storage_error(refusal: StoreRefusal) -> StorageError {
    let StoreRefusal::Wal(error) = refusal else {
        unreachable!("control records have no epoch and no floor")
    };
    error
}

#[cfg(test)]
mod tests;
