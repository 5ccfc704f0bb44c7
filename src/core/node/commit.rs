//! Group commit. A write is first only *staged* in memory, and its reply waits for a *commit*,
//! which writes or fsyncs the WAL. Everything staged while one commit is running shares the next,
//! so one fsync serves many writes. Commits also schedule the store's maintenance.
//!
//! ```text
//! add --> next group --begin--> running group --take_running--> the node does the I/O, and
//!                                                               releases the effects --> finish
//! ```

use super::{Durability, Now};
use crate::protocol::agent::DurableWrite;
use crate::protocol::envelope::RequestId;
use crate::protocol::message::{Refusal, Reply};
use crate::storage::store::Store;
use crate::storage::wal::{SYNC_INTERVAL, WalPosition};
use crate::types::{Duration, ErrorCode, NodeId, Time};

/// The pause between compaction steps: short enough to keep up with writers, while letting requests
/// run in between.
const COMPACT_EVERY: Duration = Duration::from_millis(5);
/// The retry delay for background work after a non-fatal disk error.
pub(super) const DISK_RETRY_AFTER: Duration = Duration::SECOND;

/// An effect that waits for a commit.
#[derive(Debug)]
pub(super) enum Deferred {
    /// Send this reply.
    Reply(NodeId, RequestId, Reply),
    /// Tell the agent that this write is durable.
    Agent(DurableWrite),
}

/// The running commit and the next one.
#[derive(Debug)]
pub(super) struct GroupCommit {
    running: Option<CommitGroup>,
    next: CommitGroup,
    /// When the periodic fsync is due: one interval after the oldest unsynced commit.
    sync_at: Option<Time>,
    /// When maintenance is next due; never until something has been committed.
    maintenance_at: Time,
}

/// The work of one commit.
#[derive(Debug, Default)]
struct CommitGroup {
    deferred: Vec<Deferred>,
    /// The strongest durability requested; `None` if nothing is waiting.
    durability: Option<Durability>,
    /// The highest position requested with [`Durability::Policy`].
    covered: Option<WalPosition>,
}

impl CommitGroup {
    /// Returns true if this commit is known to provide `durability`. Never true for `Synced`, which
    /// has no position to compare.
    fn covers(&self, durability: Durability) -> bool {
        match (durability, self.covered) {
            (Durability::Policy(position), Some(covered)) => position <= covered,
            _ => false,
        }
    }
}

impl GroupCommit {
    pub(super) fn new() -> GroupCommit {
        GroupCommit {
            running: None,
            next: CommitGroup::default(),
            sync_at: None,
            maintenance_at: Time::NEVER,
        }
    }

    /// Requests a commit with `durability`, and defers an effect until it completes. Joins the
    /// running commit if that already covers the WAL position.
    pub(super) fn add(&mut self, durability: Durability, deferred: Option<Deferred>) {
        let group = match &mut self.running {
            Some(running) if running.covers(durability) => running,
            _ => &mut self.next,
        };

        group.durability = group.durability.max(Some(durability));
        if let Durability::Policy(position) = durability {
            group.covered = group.covered.max(Some(position));
        }
        if let Some(deferred) = deferred {
            group.deferred.push(deferred);
        }
    }

    /// Starts the next commit and returns its durability, unless a commit is running or none is
    /// needed.
    pub(super) fn begin(&mut self) -> Option<Durability> {
        if self.running.is_some() {
            return None;
        }
        let durability = self.next.durability?;
        self.running = Some(std::mem::take(&mut self.next));
        Some(durability)
    }

    /// Takes the running commit: the durability to provide, and the effects to release afterwards.
    pub(super) fn take_running(&mut self) -> Option<(Durability, Vec<Deferred>)> {
        let group = self.running.take()?;
        Some((group.durability?, group.deferred))
    }

    /// Schedules maintenance after a commit. `drained` is the emptied list from `take_running`.
    /// The next group reuses it, which saves an allocation.
    pub(super) fn finish(&mut self, now: &Now, drained: Vec<Deferred>) {
        if self.next.deferred.is_empty() {
            self.next.deferred = drained;
        }

        // The interval counts from the oldest unsynced commit, so later commits do not postpone the
        // fsync.
        let sync_at = self.sync_at.get_or_insert(now.monotonic + SYNC_INTERVAL);
        self.maintenance_at = self.maintenance_at.min(*sync_at);
    }

    pub(super) fn maintenance_at(&self) -> Time {
        self.maintenance_at
    }

    /// Runs one maintenance step (periodic fsync, compaction) and schedules the next. Returns
    /// `false` on error.
    pub(super) fn maintain(&mut self, now: &Now, store: &Store) -> bool {
        let was_compacting = store.is_compacting();
        let is_sync_due = self.sync_at.take_if(|at| *at <= now.monotonic).is_some();
        let result = store.maintain_by_timer(is_sync_due);
        let is_ok = result.is_ok();

        let compact_at = if was_compacting || store.is_compacting() {
            now.monotonic + COMPACT_EVERY
        } else {
            Time::NEVER
        };
        self.maintenance_at = compact_at.min(self.sync_at.unwrap_or(Time::NEVER));

        // Retry only transient errors. A failed WAL stays failed, and a retry on a full disk would
        // only fill it again.
        if result.is_err_and(|error| error.code() != ErrorCode::DiskFull)
            && store.failure().is_none()
        {
            store.retry_compaction();
            self.maintenance_at = self.sync_at.unwrap_or(now.monotonic + DISK_RETRY_AFTER);
        }
        is_ok
    }
}

/// The result of a commit.
#[derive(Debug)]
pub struct CommitResult {
    pub durability: Durability,
    /// The number of replies that waited for it.
    pub replies: usize,
    /// Why the commit failed, if it did.
    pub failure: Option<Refusal>,
}
