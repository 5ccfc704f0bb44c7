//! Group commit: what is staged while a commit runs shares the next. And the store's upkeep, which follows commits.

use std::mem;

use super::{Durability, Node, NodeEvent, Now};
use crate::protocol::agent::DurableWrite;
use crate::protocol::envelope::RequestId;
use crate::protocol::message::{Refusal, Reply};
use crate::storage::log::{LogPosition, SYNC_INTERVAL};
use crate::types::{NodeId, Time};

/// What waits for a commit.
#[derive(Debug)]
pub(super) enum Deferred {
    /// A reply leaves.
    Reply(NodeId, RequestId, Reply),
    /// The agent may act on what it promised.
    Promise(DurableWrite),
}

/// The commit that runs, and what waits for the next.
#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    running: Option<CommitGroup>,
    next: CommitGroup,
    /// When what was committed has waited for a whole interval, by the monotonic clock.
    sync_at: Option<Time>,
}

/// What one commit is for.
#[derive(Debug, Default)]
struct CommitGroup {
    held: Vec<Deferred>,
    /// The last log position that it commits as the policy says.
    upto: Option<LogPosition>,
    is_synced: bool,
    is_wanted: bool,
}

impl CommitGroup {
    fn add(&mut self, durability: Durability, held: Option<Deferred>) {
        self.is_wanted = true;
        match durability {
            Durability::None => {}
            Durability::Policy(position) => self.upto = self.upto.max(Some(position)),
            Durability::Synced => self.is_synced = true,
        }
        self.held.extend(held);
    }

    fn durability(&self) -> Durability {
        match self.upto {
            _ if self.is_synced => Durability::Synced,
            Some(position) => Durability::Policy(position),
            None => Durability::None,
        }
    }

    /// Whether it commits what `durability` asks for.
    fn covers(&self, durability: Durability) -> bool {
        matches!(durability, Durability::Policy(position) if self.upto >= Some(position))
    }
}

/// How a commit ended.
#[derive(Debug)]
pub struct CommitResult {
    /// What it was for.
    pub durability: Durability,
    /// Replies that left with it.
    pub replies: usize,
    /// Why the log did not take it.
    pub failure: Option<Refusal>,
}

impl Node {
    /// Holds something back until what it depends on is committed. Without it only the commit is wanted.
    pub(super) fn hold(&mut self, durability: Durability, held: Option<Deferred>) {
        match &mut self.commits.running {
            Some(running) if running.covers(durability) => running.held.extend(held),
            _ => self.commits.next.add(durability, held),
        }
    }

    /// Begins a commit, which [`Node::commit`] ends, if something waits for one and none runs. Returns how deep it goes.
    pub fn begin_commit(&mut self) -> Option<Durability> {
        if self.commits.running.is_some() || !self.commits.next.is_wanted {
            return None;
        }
        let running = self.commits.running.insert(mem::take(&mut self.commits.next));
        Some(running.durability())
    }

    /// Ends the commit that runs: writes or syncs what was staged, and lets go what waited for it, as it was or as the refusal
    /// of a log that failed. `None` if none runs.
    pub fn commit(&mut self, now: &Now) -> Option<CommitResult> {
        let mut batch = self.commits.running.take()?;
        let durability = batch.durability();
        // Persist before replying: until this returns no acknowledgement leaves.
        let committed = self.replica.commit(durability);
        let mut replies = 0;
        for held in batch.held.drain(..) {
            match held {
                Deferred::Reply(to, about, reply) => {
                    replies += 1;
                    self.answer(to, about, committed.clone().map(|()| reply));
                }
                Deferred::Promise(promise) if may_act(&promise, &committed) => {
                    self.with_agent(now, |agent, now, _, out| agent.on_durable(now, &promise, out));
                }
                Deferred::Promise(_) => {}
            }
        }
        if self.commits.next.held.is_empty() {
            // Saves an allocation for each commit.
            self.commits.next.held = batch.held;
        }
        let interval = if planted!(L17) { Time(1_000 * SYNC_INTERVAL.0) } else { SYNC_INTERVAL };
        let sync_at = self.commits.sync_at.get_or_insert(now.monotonic.plus(interval));
        self.maintenance_at = self.maintenance_at.min(*sync_at);
        Some(CommitResult { durability, replies, failure: committed.err() })
    }

    /// The planted bug L14: sends the replies that wait, although no commit of this process has ended.
    #[cfg(kvsim_bugs)]
    pub fn release_replies(&mut self) {
        let batches = self.commits.running.iter_mut().chain([&mut self.commits.next]);
        let replies = batches.flat_map(|batch| batch.held.extract_if(.., |held| matches!(held, Deferred::Reply(..))));
        for held in replies.collect::<Vec<_>>() {
            let Deferred::Reply(to, about, reply) = held else { continue };
            self.answer(to, about, Ok(reply));
        }
    }

    /// Notes in the log how far time has come: the next start goes on after it.
    pub fn note_clock(&mut self, time: Time) {
        // A log that has failed takes nothing more; every request is told so.
        if let Ok(position) = self.replica.store().log_clock(time) {
            self.hold(Durability::Policy(position), None);
        }
    }

    pub(super) fn maintain(&mut self, now: &Now) {
        if self.takes_rare_branch(10) {
            self.replica.store().close_segment();
        }
        let store = self.replica.store();
        let was_merging = store.is_merging();
        let is_due = self.commits.sync_at.take_if(|at| *at <= now.monotonic).is_some();
        // A failure stops the log, and every later request is told so.
        let is_done = store.maintain_by_timer(now.wall, is_due).is_ok();
        let goes_on = was_merging || store.is_merging();
        let merge_at = if goes_on { now.monotonic.plus(MERGE_EVERY) } else { Time::NEVER };
        self.maintenance_at = merge_at.min(self.commits.sync_at.unwrap_or(Time::NEVER));
        self.tell(NodeEvent::Maintained(is_done));
    }
}

/// Whether the agent may act on a promise after this commit. An incarnation serves only to be heard: a node whose disk is full
/// tells one that its log does not hold, for else the others would take it for dead, and nobody could read from it. If its
/// next run tells the same one, that run hears of this one and takes a higher. A vote is never told before it is durable.
pub(super) fn may_act(promise: &DurableWrite, committed: &Result<(), Refusal>) -> bool {
    match promise {
        DurableWrite::Ballot { .. } => committed.is_ok(),
        DurableWrite::Incarnation(_) => matches!(committed, Ok(()) | Err(Refusal::ReadOnly)),
    }
}

/// Between two steps of a merge, of a thousand records each: so it keeps up with the fastest writers, and nobody waits for long.
const MERGE_EVERY: Time = Time(5_000);
