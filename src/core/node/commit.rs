//! Group commit: everything that is staged while one commit runs shares the next. Also the store's maintenance, which
//! follows commits.

use super::{Durability, Node, NodeEvent, Now};
use crate::protocol::agent::DurableWrite;
use crate::protocol::envelope::RequestId;
use crate::protocol::message::{Refusal, Reply};
use crate::storage::wal::SYNC_INTERVAL;
use crate::types::{Duration, ErrorCode, NodeId, Time};

/// The pause between two merge steps of a thousand records each. The merge keeps up with the fastest writers, and no
/// request waits long for it.
const MERGE_EVERY: Duration = Duration::from_millis(5);
/// The pause before background work is tried again, after a disk error that has not stopped the log.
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
#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    running: Option<CommitGroup>,
    next: CommitGroup,
    /// The monotonic time at which the oldest unsynced commit is one sync interval old.
    sync_at: Option<Time>,
}

/// The work of one commit.
#[derive(Debug, Default)]
struct CommitGroup {
    deferred: Vec<Deferred>,
    /// The strongest durability that was asked for; `None` if nothing waits.
    wanted: Option<Durability>,
    /// The strongest one below [`Durability::Synced`]: the commit includes the log up to this position.
    covered: Option<Durability>,
}

impl GroupCommit {
    /// Asks for a commit with `durability`, and defers an effect until it is done. The running commit is enough if it
    /// includes the log position.
    pub(super) fn add(&mut self, durability: Durability, deferred: Option<Deferred>) {
        // `Synced` names no position, so no running commit is known to include its records. It waits for the next.
        let position = matches!(durability, Durability::Policy(_)).then_some(durability);
        let group = match &mut self.running {
            Some(running) if position.is_some() && running.covered >= position => running,
            _ => &mut self.next,
        };

        group.wanted = group.wanted.max(Some(durability));
        group.covered = group.covered.max(position);
        if let Some(deferred) = deferred {
            group.deferred.push(deferred);
        }
    }
}

/// The result of a commit.
#[derive(Debug)]
pub struct CommitResult {
    pub durability: Durability,
    /// The number of replies that waited for it.
    pub replies: usize,
    /// The reason why the log did not take it.
    pub failure: Option<Refusal>,
}

impl Node {
    /// Starts a commit if one is needed and none is running, and returns its durability. [`Node::commit`] ends it.
    pub fn begin_commit(&mut self) -> Option<Durability> {
        if self.commits.running.is_some() {
            return None;
        }
        let durability = self.commits.next.wanted?;
        self.commits.running = Some(std::mem::take(&mut self.commits.next));
        Some(durability)
    }

    /// Ends the running commit: writes or syncs the log, and releases the deferred effects. If the log fails, the
    /// replies become refusals. Returns `None` if no commit is running.
    ///
    /// It reads the `clock` after the disk is done: the timeouts of the released messages count from then.
    pub fn commit(&mut self, clock: impl FnOnce() -> Now) -> Option<CommitResult> {
        let mut group = self.commits.running.take()?;
        let durability = group.wanted?;

        // Persist before replying: no acknowledgement leaves until this returns.
        let committed = self.replica.commit(durability);
        self.update_claim();
        let now = &clock();

        let mut replies = 0;
        for deferred in group.deferred.drain(..) {
            match (deferred, &committed) {
                (Deferred::Reply(to, request_id, reply), _) => {
                    replies += 1;
                    self.answer(to, request_id, committed.clone().map(|()| reply));
                }
                // A node with a full disk announces its incarnation anyway. Otherwise the others would declare it dead,
                // and nobody could read from it. If its next run takes the same incarnation, that run hears of this one
                // and takes a higher. A vote never leaves before it is durable.
                (Deferred::Agent(write), Ok(()))
                | (Deferred::Agent(write @ DurableWrite::Incarnation(_)), Err(Refusal::ReadOnly)) => {
                    self.with_agent(now, |agent, now, _, out| agent.on_durable(now, &write, out));
                }
                (Deferred::Agent(_), Err(_)) => {}
            }
        }
        if self.commits.next.deferred.is_empty() {
            // Saves an allocation per commit.
            self.commits.next.deferred = group.deferred;
        }

        // The interval counts from the oldest unsynced commit, so later commits do not postpone the sync.
        let sync_at = self.commits.sync_at.get_or_insert(now.monotonic.plus(SYNC_INTERVAL));
        self.maintenance_at = self.maintenance_at.min(*sync_at);
        Some(CommitResult { durability, replies, failure: committed.err() })
    }

    /// Records `time` in the log, so that the next run continues after it.
    pub fn note_clock(&mut self, time: Time) {
        // The error is not lost: a failed log refuses every later request.
        if let Ok(position) = self.replica.store().log_clock(time) {
            self.commits.add(Durability::Policy(position), None);
        }
    }

    /// Runs one step of the store's maintenance: interval sync, expiry and merging.
    pub(super) fn maintain(&mut self, now: &Now) {
        if self.takes_rare_branch(10) {
            self.replica.store().close_segment();
        }

        let store = self.replica.store();
        let was_compacting = store.is_compacting();
        let is_sync_due = self.commits.sync_at.take_if(|at| *at <= now.monotonic).is_some();
        let maintained = store.maintain_by_timer(is_sync_due);
        let is_done = maintained.is_ok();

        let merge_at =
            if was_compacting || store.is_compacting() { now.monotonic.plus(MERGE_EVERY) } else { Time::NEVER };
        self.maintenance_at = merge_at.min(self.commits.sync_at.unwrap_or(Time::NEVER));
        // A failed log refuses every later request. On a full disk, another try would only fill it again.
        if maintained.is_err_and(|error| error.code() != ErrorCode::DiskFull) && store.failure().is_none() {
            store.retry_compaction();
            self.maintenance_at = self.commits.sync_at.unwrap_or(now.monotonic.plus(DISK_RETRY_AFTER));
        }
        self.update_claim();
        self.schedule_sweep(now);
        self.emit(NodeEvent::Maintained(is_done));
    }
}
