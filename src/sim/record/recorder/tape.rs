//! Bounded storage for the events of a recording.
//!
//! Every state change is kept permanently. Operations and messages are far more numerous, so the
//! tape shows only some of them, and counts the outcomes of all. Their events form *groups*, such
//! as all events of one operation, which are kept or dropped as a whole. A group is kept while it
//! is one of these:
//!
//! - *Typed*: one of the last operations that the user's own commands started.
//! - In a [`Pool`], a random sample of one kind of group. Each kind has its own, so that common
//!   kinds do not crowd out rare ones. The *marked* pools hold the operations of special interest,
//!   such as stale reads.
//! - *Recent*: running, or one of the last operations to end. A group that is only recent is not
//!   shown. It is kept because a write may turn out to be lost later, and must then join a pool.
//!
//! # Sampling
//! Each group that is offered to a pool draws a random *rank*, and the pool keeps the groups at
//! or above its `min_rank`. When the pool is full, it raises `min_rank` and drops the groups
//! below, so it stays a uniform sample (adaptive sampling: Wegman; Flajolet 1990).
//!
//! Everything shares one byte budget. When it runs out, the unmarked pools shrink first, then the
//! largest marked one. Each keeps a minimum.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::io;

use kvsim_core::types::{ByToken, Time, Version, scatter};
use xxhash_rust::xxh3::xxh3_64;

use super::series::TimeSeries;
use crate::api::recording::{Activity, RecordedEvent, TimedEvent};
use crate::bounded::push_bounded;

#[derive(Debug, Default)]
pub(super) struct Tape {
    /// The sequence number of the next event.
    pub(super) sequence: u64,
    permanent: Vec<TimedEvent>,
    permanent_bytes: usize,
    /// A hash map, because every message is looked up here, and most are not found.
    groups: HashMap<GroupId, EventGroup, ByToken<0>>,
    pools: BTreeMap<Pool, PoolState>,
    /// The operations that ended last.
    recent: VecDeque<u64>,
    /// The operations that were typed last, in ascending order.
    typed: VecDeque<u64>,
    /// The counts of all outcomes, by span of time.
    activity: TimeSeries<Activity>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum GroupId {
    /// The sending and the arrival of a message that belongs to no operation.
    Message(u32),
    /// One event, by its sequence number.
    Single(u64),
    /// All events of a client operation.
    Operation(u64),
}

impl GroupId {
    /// Returns the group of message `id`, which may belong to an operation.
    pub fn for_message(id: u32, op: Option<u64>) -> GroupId {
        match op {
            Some(op) => GroupId::Operation(op),
            None => GroupId::Message(id),
        }
    }
}

impl Hash for GroupId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_u64(scatter(match *self {
            GroupId::Message(id) => id.into(),
            // Flip the bits, so that these do not collide with the message of the same number.
            GroupId::Single(number) | GroupId::Operation(number) => !number,
        }));
    }
}

/// Events that stay or go together.
#[derive(Debug, Default)]
struct EventGroup {
    events: Vec<TimedEvent>,
    admission: Option<Admission>,
    /// The size of its events, while it is in a pool.
    bytes: usize,
    /// True if the user ran the operation with `explain`.
    is_explained: bool,
    is_typed: bool,
    is_recent: bool,
    /// The version that an acknowledged write gave its key.
    version: Option<Version>,
}

/// A group's random priority within a pool. The lowest ranks are dropped first.
type Rank = u32;

/// A place in a pool. Groups with the same admission leave the pool together. Admissions are
/// ordered by pool first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Admission {
    pool: Pool,
    rank: Rank,
}

/// The pools. An operation that qualifies for two goes to the one that is listed later.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Pool {
    /// Gossip and heartbeats.
    Gossip,
    /// Gossip between nodes that disagree on who is suspect or dead.
    Rumors,
    /// Messages of elections, hints, repairs and ring changes.
    Background,
    /// Hints and background messages for the keys of typed operations.
    TypedKeys,
    /// Any client operation. The pools after this one are marked.
    Operations,
    Failed,
    /// Stale reads.
    Stale,
    Conflict,
    /// Lost writes.
    Lost,
    Explained,
}

impl Pool {
    /// Returns true for the pools of anomalies, failures and explained operations.
    fn is_marked(self) -> bool {
        self > Pool::Operations
    }

    /// Returns the size above which the pool shrinks.
    fn max_bytes(self, is_over_budget: bool) -> usize {
        if is_over_budget {
            return match self {
                Pool::Gossip | Pool::Rumors | Pool::Background => 5_000,
                _ => 15_000,
            };
        }
        match self {
            Pool::Rumors => 15_000,
            Pool::Gossip | Pool::Background | Pool::TypedKeys => 55_000,
            Pool::Operations => 130_000,
            Pool::Failed | Pool::Stale | Pool::Conflict | Pool::Lost | Pool::Explained => {
                usize::MAX
            }
        }
    }
}

#[derive(Debug, Default)]
struct PoolState {
    /// The number of ranks drawn so far, whether or not their groups were kept.
    offered: u64,
    bytes: usize,
    /// The lowest rank that is kept.
    min_rank: Rank,
}

impl EventGroup {
    /// Returns true if the group's events appear in the recording.
    fn is_shown(&self) -> bool {
        self.is_typed || self.admission.is_some()
    }
}

impl Tape {
    /// Assigns an event its position in the global order.
    pub fn timed(&mut self, at: Time, event: RecordedEvent) -> TimedEvent {
        let sequence = self.sequence;
        self.sequence += 1;
        TimedEvent { virtual_us: at, sequence, event }
    }

    /// Adds events that are never dropped. Returns their size in bytes.
    pub fn add_permanent(
        &mut self,
        at: Time,
        events: impl IntoIterator<Item = RecordedEvent>,
    ) -> usize {
        let before = self.permanent_bytes;
        for event in events {
            self.permanent_bytes += json_len(&event);
            let event = self.timed(at, event);
            self.permanent.push(event);
            self.shrink();
        }
        self.permanent_bytes - before
    }

    /// Adds an event to a group, if the group is still there.
    pub fn add_to_group(&mut self, id: GroupId, at: Time, event: impl FnOnce() -> RecordedEvent) {
        let Some(group) = self.groups.get_mut(&id) else { return };
        let event = event();
        // Measuring an event means serializing it. That can wait until the group joins a pool.
        let bytes = if group.admission.is_some() { json_len(&event) } else { 0 };
        group.events.push(TimedEvent { virtual_us: at, sequence: self.sequence, event });
        self.sequence += 1;
        if let Some(Admission { pool, .. }) = group.admission {
            group.bytes += bytes;
            self.grow(pool, bytes);
        }
    }

    /// Returns true if a group exists and can hold another message. Groups need a limit, because an
    /// operation with a long timeout may resend its requests any number of times.
    pub fn accepts_message(&self, id: GroupId) -> bool {
        self.groups.get(&id).is_some_and(|group| group.events.len() < MAX_GROUP_EVENTS)
    }

    /// Returns true if a group contains a message's send event.
    pub fn has_message(&self, group: GroupId, message: u32) -> bool {
        let is_sending = |timed: &TimedEvent| {
            matches!(
                timed.event,
                RecordedEvent::Send { id, .. } if id == message
            )
        };
        self.groups.get(&group).is_some_and(|group| group.events.iter().rev().any(is_sending))
    }

    /// Asks a pool to take one more candidate, which gets a random rank. Returns `None` if the rank
    /// is too low. A pool's first candidate gets the highest rank, so it is never dropped.
    pub fn request_admission(&mut self, pool: Pool) -> Option<Admission> {
        let state = self.pools.entry(pool).or_default();
        // A hash stands in for a random number. Drawing one from the simulation would make a
        // recorded run differ from an unrecorded one.
        let rank = if state.offered == 0 {
            Rank::MAX
        } else {
            xxh3_64(&state.offered.to_le_bytes()) as Rank
        };
        state.offered += 1;
        if rank >= state.min_rank { Some(Admission { pool, rank }) } else { None }
    }

    /// Offers a group to a pool. If the pool accepts, the group is created as needed.
    pub fn offer_to_pool(&mut self, id: GroupId, pool: Pool) {
        if let Some(admission) = self.request_admission(pool) {
            self.admit(id, admission);
        }
    }

    /// Puts a group into the pool of `admission`. Does nothing if the group is in a pool that is
    /// listed later, or already has at least that rank in this one.
    pub fn admit(&mut self, id: GroupId, admission: Admission) {
        let group = self.groups.entry(id).or_default();
        if group.admission.is_some_and(|current| current >= admission) {
            return;
        }

        // Take the group's bytes out of its old pool, or measure them for the first time.
        match group.admission.replace(admission) {
            Some(old) => self.pools.entry(old.pool).or_default().bytes -= group.bytes,
            None => group.bytes = group.events.iter().map(|timed| json_len(&timed.event)).sum(),
        }
        let bytes = group.bytes;
        self.grow(admission.pool, bytes);
    }

    fn grow(&mut self, pool: Pool, bytes: usize) {
        self.pools.entry(pool).or_default().bytes += bytes;
        self.shrink();
    }

    /// Drops detail until everything is within its limits, or at its minimum.
    fn shrink(&mut self) {
        loop {
            let sampled: usize = self.pools.values().map(|state| state.bytes).sum();
            let typed = self.typed.len() * TYPED_OPERATION_BYTES;
            let is_over_budget = self.permanent_bytes + typed + sampled > BUDGET_BYTES;

            let oversized = self.pools.iter_mut().filter(|(pool, state)| {
                let can_shrink = state.min_rank < Rank::MAX;
                can_shrink && state.bytes > pool.max_bytes(is_over_budget)
            });
            // Take the largest unmarked pool, or else the largest marked one.
            let victim = oversized.max_by_key(|(pool, state)| (!pool.is_marked(), state.bytes));
            let Some((pool, state)) = victim else { return };

            // Drop an eighth of a marked pool, because small steps use the budget well. Drop half
            // of any other, because every step makes `kvsim ui` send its page the events again.
            let divisor = if pool.is_marked() { 8 } else { 2 };
            state.min_rank += (Rank::MAX - state.min_rank).div_ceil(divisor);

            self.groups.retain(|_, group| {
                if let Some(admission) = group.admission
                    && admission.pool == *pool
                    && admission.rank < state.min_rank
                {
                    group.admission = None;
                    state.bytes -= group.bytes;
                }
                group.is_shown() || group.is_recent
            });
        }
    }

    pub fn explain_operation(&mut self, op: u64) {
        self.offer_to_pool(GroupId::Operation(op), Pool::Explained);
        self.update_group(op, |group| group.is_explained = true);
    }

    /// Returns the number of marked operations that the recording counts but does not show: those
    /// offered to a marked pool, less those that are kept.
    pub fn only_counted(&self) -> u64 {
        let is_shown =
            |op: &u64| self.groups.get(&GroupId::Operation(*op)).is_some_and(EventGroup::is_shown);

        // Count the explained operations, and the marks whose first operation is shown.
        let mut kept = 0;
        for group in self.groups.values().filter(|group| group.is_shown()) {
            if group.is_explained {
                kept += 1;
            }
            for timed in &group.events {
                if let RecordedEvent::Mark { ops, .. } = &timed.event
                    && ops.first().is_some_and(is_shown)
                {
                    kept += 1;
                }
            }
        }

        let marked = self.pools.iter().filter(|(pool, _)| pool.is_marked());
        let offered: u64 = marked.map(|(_, state)| state.offered).sum();
        offered.saturating_sub(kept)
    }

    /// Creates the group of a new operation, and offers it to the pool of all operations.
    pub fn start_operation(&mut self, op: u64, is_typed: bool) {
        let group = EventGroup {
            events: Vec::with_capacity(INITIAL_GROUP_CAPACITY),
            is_typed,
            is_recent: true,
            ..EventGroup::default()
        };
        self.groups.insert(GroupId::Operation(op), group);
        self.offer_to_pool(GroupId::Operation(op), Pool::Operations);
        if is_typed && let Some(oldest) = push_bounded(&mut self.typed, op, MAX_TYPED_OPERATIONS) {
            self.update_group(oldest, |group| group.is_typed = false);
        }
    }

    /// Notes the version that an operation has `written`. Its group stays at least while it is
    /// among the last [`RECENT_OPERATIONS`] to end.
    pub fn end_operation(&mut self, op: u64, written: Option<Version>) {
        self.update_group(op, |group| group.version = written);
        if let Some(oldest) = push_bounded(&mut self.recent, op, RECENT_OPERATIONS) {
            self.update_group(oldest, |group| group.is_recent = false);
        }
    }

    /// Changes the group of `op`, and drops it if it is no longer needed.
    fn update_group(&mut self, op: u64, change: impl FnOnce(&mut EventGroup)) {
        let Some(group) = self.groups.get_mut(&GroupId::Operation(op)) else { return };
        change(group);
        if !group.is_shown() && !group.is_recent {
            self.groups.remove(&GroupId::Operation(op));
        }
    }

    pub fn has_operation(&self, op: u64) -> bool {
        self.groups.contains_key(&GroupId::Operation(op))
    }

    pub fn is_typed(&self, op: u64) -> bool {
        self.typed.binary_search(&op).is_ok()
    }

    /// Finds the operation that wrote a version, if it is still there.
    pub fn writer_of(&self, version: Version) -> Option<u64> {
        let writers = self.groups.iter().filter_map(|(id, group)| match id {
            GroupId::Operation(op) if group.version == Some(version) => Some(*op),
            _ => None,
        });
        writers.max()
    }

    /// Adds outcomes to the counts. If there are too many spans of time, doubles their length.
    pub fn count(&mut self, at: Time, activity: Activity) {
        self.activity.add(at, activity);
        while self.activity.spans.len() > MAX_SPANS {
            self.activity.double_spans();
        }
    }

    /// Returns the events that are shown, unsorted.
    pub fn events(&self, now: Time) -> impl Iterator<Item = TimedEvent> {
        let grouped =
            self.groups.values().filter(|group| group.is_shown()).flat_map(|group| &group.events);

        // The counts of a span come at its end, after all other events of that moment.
        let counts = self.activity.spans.iter().map(move |&(span, counts)| {
            let start = self.activity.start(span).min(now).0;
            let end = self.activity.start(span + 1).min(now).0;
            let event = RecordedEvent::Counts { ms: (end - start).div_ceil(1_000).max(1), counts };
            TimedEvent { virtual_us: Time(end), sequence: u64::MAX, event }
        });
        self.permanent.iter().chain(grouped).cloned().chain(counts)
    }
}

/// Returns the size of an event in a file, with its time and a separator.
fn json_len(event: &RecordedEvent) -> usize {
    let mut counter = ByteCounter(r#""virtual_us":600000000,,"#.len());
    match serde_json::to_writer(&mut counter, event) {
        Ok(()) => counter.0,
        Err(_) => 0,
    }
}

/// Counts the bytes that are written to it, and keeps none.
struct ByteCounter(usize);

impl io::Write for ByteCounter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The last operations that were typed are all kept; older ones only in pools.
const MAX_TYPED_OPERATIONS: usize = 150;
/// Operations that can still be marked after their end.
const RECENT_OPERATIONS: usize = 2_048;
const INITIAL_GROUP_CAPACITY: usize = 18;
const MAX_GROUP_EVENTS: usize = 120;
const MAX_SPANS: usize = 320;
/// The share of the events in a saved page of 1 MB. The rest goes to the page's code (250 KB), the
/// counts (30 KB) and a transcript.
const BUDGET_BYTES: usize = 685_000;
/// The usual size of a typed operation with its command and answer.
const TYPED_OPERATION_BYTES: usize = 2_500;

#[cfg(test)]
mod tests;
