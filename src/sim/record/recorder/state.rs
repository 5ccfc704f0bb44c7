//! Records the state of the cluster on the [`Tape`], the list of events that a browser page plays.
//! Each part is compared with its last recorded event, and is recorded only if it differs:
//!
//! | part | content | recorded |
//! |---|---|---|
//! | *shape* | the ring, the faults, and each node's state | at every change |
//! | *figures* | each node's metrics | within a [`RateLimit`] |
//! | *views* | each node's beliefs about the members and the leader | within a [`RateLimit`] |
//! | queues | the length of each node's request queue | as [`QueueSamples`] |
//!
//! The last three are the *details*. A *forced* recording (`is_forced`) does not wait for their
//! limits, as long as a separate budget lasts. The recorder forces one, for example, between
//! commands. All times are virtual.

use std::collections::BTreeMap;

use kvsim_core::types::{Duration, NodeId, Time};

use super::mark;
use super::tape::Tape;
use crate::api::Fault;
use crate::api::recording::{
    Hues, MarkKind, NodeName, NodeView, RecordedEvent, figures_event, network_event, view_of,
};
use crate::world::World;

/// The state as it was recorded last, and the limits on recording it again.
#[derive(Debug, Default)]
pub(super) struct StateRecorder {
    ring: Option<RecordedEvent>,
    pub hues: Hues,
    faults: Vec<Fault>,
    nodes: BTreeMap<NodeId, RecordedEvent>,
    figures: BTreeMap<NodeId, RecordedEvent>,
    views: BTreeMap<NodeName, NodeView>,
    queues: QueueSamples,
    pub figures_limit: RateLimit,
    pub views_limit: RateLimit,
}

/// The lengths of the queues change with every request, so they are sampled. The interval doubles
/// after every [`SAMPLES_PER_DOUBLING`] samples.
#[derive(Debug, Default)]
struct QueueSamples {
    last: Option<RecordedEvent>,
    /// The number of samples recorded.
    count: u64,
    /// The time at which the next sample is due.
    next: Time,
}

/// Limits the bytes recorded for a state that can change all the time.
///
/// It is a token bucket that holds [`BURST_BYTES`], and regains one byte every [`MICROS_PER_BYTE`].
/// The size of a recording is known only afterwards, so a recording may overdraw the bucket. The
/// next one then waits until the debt is paid.
#[derive(Debug, Default)]
pub(super) struct RateLimit {
    /// True if the state may have changed since it was recorded. The owner sets it.
    pub has_changed: bool,
    /// The earliest time of the next recording.
    next: Time,
    /// The time at which the bucket is full again.
    full_at: Time,
    /// The bytes of forced recordings. They bypass the bucket, up to [`MAX_FORCED_BYTES`].
    pub forced_bytes: u64,
}

impl RateLimit {
    /// Calls `record` if the state has changed and the limit allows it, and returns true if it did.
    /// `record` returns the number of bytes recorded.
    #[inline]
    pub fn run(&mut self, now: Time, is_forced: bool, record: impl FnOnce() -> usize) -> bool {
        if self.is_due(now) || (self.has_changed && is_forced) {
            return self.record_and_charge(now, is_forced, record);
        }
        false
    }

    /// Returns true if something has changed, and the limit allows recording it.
    #[inline]
    fn is_due(&self, now: Time) -> bool {
        self.has_changed && now >= self.next
    }

    /// Calls `record`, and charges its bytes to the forced budget if possible, or else to the
    /// bucket. Returns false without calling `record` if neither has room.
    #[cold]
    fn record_and_charge(
        &mut self,
        now: Time,
        is_forced: bool,
        record: impl FnOnce() -> usize,
    ) -> bool {
        if is_forced && self.forced_bytes < MAX_FORCED_BYTES {
            self.forced_bytes += record() as u64;
        } else if now >= self.next {
            let refill_time = Duration::from_micros(record() as u64 * MICROS_PER_BYTE);
            self.full_at = self.full_at.max(now) + refill_time;
            // Any debt is paid when only the refill of one whole bucket is left.
            let has_room_at = self.full_at - Duration::from_micros(BURST_BYTES * MICROS_PER_BYTE);
            self.next = has_room_at.max(now + MIN_INTERVAL);
        } else {
            return false;
        }
        self.has_changed = false;
        true
    }
}

impl StateRecorder {
    /// Records the ring, the faults and the state of each node, where they have changed.
    pub fn record_shape(&mut self, world: &World, tape: &mut Tape) {
        let ring = RecordedEvent::ring_in(&world.topology, &mut self.hues);
        tape.add_permanent(world.now, if_new(self.ring.replace(ring.clone()), ring));

        let old = std::mem::replace(&mut self.faults, world.faults());
        let new = &self.faults;
        tape.add_permanent(world.now, if_new(Some(network_event(&old)), network_event(new)));

        // Forget the removed nodes, and record the state and the faults of the others.
        self.nodes.retain(|id, _| world.hosts.contains(*id));
        for (id, host) in world.hosts.iter() {
            let faults =
                world.faults.active_on(*id, &world.hosts).iter().map(Fault::short).collect();
            let node =
                RecordedEvent::Node { node: host.name.clone(), state: world.state(*id), faults };
            tape.add_permanent(world.now, if_new(self.nodes.insert(*id, node.clone()), node));
        }

        // Put a mark on the page's timeline for each fault that has ended or begun.
        let ended = old
            .iter()
            .filter(|fault| !new.contains(fault))
            .map(|fault| mark(MarkKind::Heal, format!("ended: {fault}")));
        let begun = new
            .iter()
            .filter(|fault| !old.contains(fault))
            .map(|fault| mark(MarkKind::Fault, fault.to_string()));
        tape.add_permanent(world.now, ended.chain(begun));

        // A new shape may change the details too.
        self.figures_limit.has_changed = true;
        self.views_limit.has_changed = true;
    }

    /// Records the figures after `node` has handled a write. If they must wait for the rate limit,
    /// tells the page that the node's figures are outdated.
    pub fn after_write(&mut self, world: &World, tape: &mut Tape, node: NodeId, is_forced: bool) {
        self.figures_limit.has_changed = true;
        let is_recorded = self.record_figures(world, tape, is_forced);
        if !is_recorded {
            self.note_figures_outdated(world, tape, node);
        }
    }

    /// Records the figures that have changed. Returns false if no change was noted, or if the rate
    /// limit holds them back.
    fn record_figures(&mut self, world: &World, tape: &mut Tape, is_forced: bool) -> bool {
        let name_of = |id| world.hosts.shared_name(id);
        self.figures_limit.run(world.now, is_forced, || {
            let changed = world.hosts.running().filter_map(|(id, _, process)| {
                let event = figures_event(&process.node, name_of);
                if_new(self.figures.insert(id, event.clone()), event)
            });
            tape.add_permanent(world.now, changed)
        })
    }

    /// Tells the page that a node's recorded figures are outdated, unless it was told already. The
    /// node is then *uncounted* until its next figures.
    #[inline]
    pub fn note_figures_outdated(&mut self, world: &World, tape: &mut Tape, node: NodeId) {
        // Forget the last figures, so that the next ones are recorded even if they are the same.
        if self.figures.remove(&node).is_some() {
            self.figures_limit.has_changed = true;
            let event = RecordedEvent::Uncounted { node: world.hosts.shared_name(node) };
            tape.add_permanent(world.now, [event]);
        }
    }

    /// Records the lengths of the queues, if they have changed and a sample is due.
    #[cold]
    fn record_queues(&mut self, world: &World, tape: &mut Tape, is_forced: bool) {
        let samples = &mut self.queues;
        let may_force = is_forced && samples.count < MAX_FORCED_SAMPLES;
        if world.now < samples.next && !may_force {
            return;
        }

        let doublings = (samples.count / SAMPLES_PER_DOUBLING).min(u32::BITS.into());
        samples.next = world.now + Duration::from_micros(MIN_INTERVAL.as_micros() << doublings);

        let busy = world.hosts.values().filter(|host| host.queue.len() > 0);
        let event = RecordedEvent::Queues {
            lengths: busy.map(|host| (host.name.clone(), host.queue.len())).collect(),
            capacity: capacity_of_only_node(world),
        };
        if let Some(event) = if_new(samples.last.replace(event.clone()), event) {
            samples.count += 1;
            tape.add_permanent(world.now, [event]);
        }
    }

    /// Returns true if requests may be waiting in queues, which needs nodes with a capacity.
    #[inline]
    fn has_queues(&self, world: &World) -> bool {
        // The queues still drain after the capacity is turned off.
        world.config.capacity.is_some() || self.queues.last.is_some()
    }

    /// Records the figures, queues and views that have changed, subject to their limits.
    pub fn record_details(&mut self, world: &World, tape: &mut Tape, is_forced: bool) {
        self.record_figures(world, tape, is_forced);
        if self.has_queues(world) {
            self.record_queues(world, tape, is_forced);
        }
        self.record_views(world, tape, is_forced);
    }

    fn record_views(&mut self, world: &World, tape: &mut Tape, is_forced: bool) {
        let name_of = |id| world.hosts.shared_name(id);
        self.views_limit.run(world.now, is_forced, || {
            let old = std::mem::take(&mut self.views);
            // Nodes with equal views share one event.
            let mut changed: BTreeMap<NodeView, Vec<NodeName>> = BTreeMap::new();
            for (id, name, process) in world.hosts.running() {
                let view = view_of(&process.node, world.monotonic(), name_of);
                if old.get(name) != Some(&view) {
                    changed.entry(view.clone()).or_default().push(name_of(id));
                }
                self.views.insert(name_of(id), view);
            }
            let events =
                changed.into_iter().map(|(view, nodes)| RecordedEvent::Beliefs { nodes, view });
            tape.add_permanent(world.now, events)
        });
    }

    /// Notes that the views have changed if a node has a new term, or has found or lost its leader.
    /// Nodes report no event for that.
    pub fn check_view(&mut self, world: &World, id: NodeId) {
        let (Some(agent), Some(host)) = (world.hosts.agent(id), world.hosts.get(id)) else {
            return;
        };
        let is_recorded = self.views.get(&host.name).is_some_and(|view| {
            view.leader.is_some() == agent.leader().is_some()
                && view.term == agent.election().term()
        });
        if !is_recorded {
            self.views_limit.has_changed = true;
        }
    }
}

fn capacity_of_only_node(world: &World) -> Option<u64> {
    let [member] = world.ring_members() else { return None };
    let rate = world.config.capacity?.rate as f64;
    Some((rate * world.hosts.get(member.id)?.weight).round() as u64)
}

/// Returns `event` unless it equals the one recorded `last`.
fn if_new(last: Option<RecordedEvent>, event: RecordedEvent) -> Option<RecordedEvent> {
    if last.as_ref() == Some(&event) { None } else { Some(event) }
}

/// The time in which a [`RateLimit`] regains one byte: 40 KB in ten minutes.
const MICROS_PER_BYTE: u64 = 15_000;
const BURST_BYTES: u64 = 30_000;
/// The minimum time between two unforced recordings of the same part.
const MIN_INTERVAL: Duration = Duration::from_millis(20);
const MAX_FORCED_BYTES: u64 = 500_000;
/// The queues have a sample every 20 ms for two busy seconds, and about a thousand samples in ten
/// busy minutes.
const SAMPLES_PER_DOUBLING: u64 = 100;
const MAX_FORCED_SAMPLES: u64 = 1_000;
