//! Fault injection. A fault stays active until it is turned off or healed.
//!
//! - Partition: messages between the sides are lost, including those in flight.
//! - Drop, duplicate: a share of the messages is lost, or arrives twice.
//! - Latency: messages have a different latency.
//! - Slow: a node's messages, commits and [requests](super::capacity) take a multiple of their
//!   time.
//! - Skew: a node's clock is wrong; it issues versions and expires values by that clock.
//! - Pause: a process stands still; its messages and timers wait in order, and run when it resumes.
//! - Scheduled kill: a node dies when a ring change reaches a stage.
//! - Disk: if it is full, appends fail; if failing, fsyncs fail; if slow, commits take a hundred
//!   times as long.
//! - [`Trap`]: one chosen message is lost, delayed, held or repeated, or its node is killed; or a
//!   node dies before an fsync.
//!
//! The [`Network`] keeps the faults that affect all nodes, and [`Faults`] keeps those of single
//! nodes. A node's [disk wrapper](kvsim_core::storage::disk::FaultyDisk) carries out its disk
//! faults. Slowness, skew and disk faults belong to the host and outlive its process; a pause ends
//! with the process.
//!
//! Caveat: a WAL stopped by a disk fault stays stopped until its node restarts, because a later
//! success proves nothing.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::protocol::hlc::MAX_AHEAD;
use kvsim_core::ring::topology::Stage;
use kvsim_core::storage::disk::SyncFault;
use kvsim_core::types::{Duration, NodeId, Partition, Time};

use super::World;
use super::capacity::Capacity;
use super::disk_faults::DiskFailure;
use super::event::SimEvent;
use super::hosts::Hosts;
use super::network::{Network, partition_fault};
use super::observation::{FaultUnit, LossCause, Observation, Sink};
use super::trap::{Trap, TrapEffect, TrapEvent, TrapFate};
use crate::api::latency::Latency;
use crate::api::{DiskFault, Error, Fault, FaultReport, KillStage};

/// The factor by which a slow disk is slower: 7.5 ms to write a batch and 100 ms to sync it, like a
/// dying disk.
const SLOW_DISK: f64 = 100.0;
/// The number of messages that can wait for a paused process. As with a full socket buffer, later
/// ones are lost.
const MAX_WAITING: usize = 10_000;
/// The requests per second of a node while a campaign heals. No work of the healing keeps it busy
/// for long.
const AMPLE_CAPACITY: u64 = 20_000;

/// The faults of single nodes, and what past faults have left behind.
#[derive(Debug, Default)]
pub struct Faults {
    slow: BTreeMap<NodeId, f64>,
    /// Clock offsets in microseconds.
    skew: BTreeMap<NodeId, i64>,
    /// The lowest and the highest offset that any clock has had. Versions and floors outlive the
    /// fault.
    pub(crate) skew_range: (i64, i64),
    /// The time at which no version or clock is ahead any more because of a skew that has ended.
    pub(crate) skew_outlived: Time,
    /// The last time at which a clock was set back.
    pub clock_set_back: Time,
    disks: BTreeMap<NodeId, DiskFault>,
    /// The failing disks that do not simply fail every sync.
    pub(super) disk_failures: BTreeMap<NodeId, DiskFailure>,
    /// The running nodes under which a record has rotted.
    pub(super) rotten: BTreeSet<NodeId>,
    paused: BTreeMap<NodeId, PausedInbox>,
    /// The stage at which each node dies, and true if it loses power.
    kills: BTreeMap<NodeId, (KillStage, bool)>,
    traps: Vec<(NodeId, Trap)>,
    /// The messages that traps hold back. A trap adds at most one.
    held: Vec<HeldMessage>,
    /// The number of those that their receivers' next terms have released.
    pub released_by_term: u64,
    /// The last time at which a fault began or ended.
    changed: Time,
    /// The end of the last commit or read that a slow disk began. Healing the disk does not shorten
    /// it.
    pub(crate) slow_until: Time,
    /// The last time at which a process started or ended, or the voters changed.
    pub last_disruption: Time,
}

/// The events that wait for a paused process.
#[derive(Debug, Default)]
struct PausedInbox {
    events: Vec<SimEvent>,
    /// The number of network messages among them.
    messages: usize,
}

/// A message that arrives `delay` after its `receiver` has left `term`.
#[derive(Debug)]
struct HeldMessage {
    receiver: NodeId,
    term: u64,
    delay: Duration,
    arrival: SimEvent,
}

impl Faults {
    /// Returns true if [`World::faults`] would list none. It does not allocate.
    pub fn are_off(&self, network: &Network) -> bool {
        self.delay_nothing(network)
            && !network.has_duplicates()
            && self.skew.is_empty()
            && self.kills.is_empty()
    }

    /// Returns true if no fault loses or delays anything. Duplicates, wrong clocks and kills that
    /// are yet to come do not.
    pub fn delay_nothing(&self, network: &Network) -> bool {
        let are_disks_sound = self.disks.is_empty() && self.rotten.is_empty();
        network.is_reliable() && self.slow.is_empty() && are_disks_sound && self.paused.is_empty()
    }

    /// Returns the faults of one node.
    pub fn of_node(&self, id: NodeId, hosts: &Hosts) -> Vec<Fault> {
        let node = || hosts.label(id);

        let pause = self.paused.get(&id).map(|_| Fault::Pause { node: node() });
        let slow = self.slow.get(&id).map(|&factor| Fault::Slow { node: node(), factor });
        let skew = self.skew.get(&id).map(|&us| Fault::Skew { node: node(), us });
        let disk =
            self.disks.get(&id).map(|&fault| Fault::Disk { node: node(), fault: Some(fault) });
        let kill = self.kills.get(&id).map(|&(at, power_loss)| Fault::ScheduledKill {
            node: node(),
            at,
            power_loss,
        });
        [pause, slow, skew, disk, kill].into_iter().flatten().collect()
    }

    /// Like [`Faults::delay_nothing`], for the faults of one node.
    pub(crate) fn is_prompt(&self, id: NodeId) -> bool {
        !self.slow.contains_key(&id) && !self.disks.contains_key(&id) && !self.is_paused(id)
    }

    pub(crate) fn has_disk_fault(&self, id: NodeId) -> bool {
        self.disks.contains_key(&id)
    }

    /// Returns a disk's failure mode, or `None` if it is healthy or fails every fsync.
    pub fn disk_failure(&self, id: NodeId) -> Option<DiskFailure> {
        self.disk_failures.get(&id).copied()
    }

    /// Returns true if a record has suffered bit rot during the node's current process.
    pub fn has_rotten_record(&self, id: NodeId) -> bool {
        self.rotten.contains(&id)
    }

    /// Returns how far the clock of a node is ahead, in microseconds.
    pub(crate) fn skew(&self, node: NodeId) -> i64 {
        self.skew.get(&node).copied().unwrap_or(0)
    }

    /// Returns the time from which skews have no effect any more; [`Time::NEVER`] while a clock is
    /// wrong.
    pub(crate) fn clocks_right_since(&self) -> Time {
        if self.skew.is_empty() { self.skew_outlived } else { Time::NEVER }
    }

    /// Ends the skew of a node. Its versions stay ahead until the other clocks have reached its
    /// last reading.
    fn end_skew(&mut self, node: NodeId, now: Time) {
        if let Some(us) = self.skew.remove(&node) {
            let reading = now + Duration::from_micros(us.max(0).unsigned_abs());
            self.skew_outlived = self.skew_outlived.max(reading + MAX_AHEAD);
        }
    }

    /// Returns the factor by which a node is slower.
    pub(crate) fn slowness(&self, node: NodeId) -> f64 {
        self.slow.get(&node).copied().unwrap_or(1.0)
    }

    /// Returns the factor by which a node's commits and disk reads are slower.
    pub(crate) fn disk_slowness(&self, node: NodeId) -> f64 {
        let disk = if self.disks.get(&node) == Some(&DiskFault::Slow) { SLOW_DISK } else { 1.0 };
        self.slowness(node) * disk
    }

    pub(crate) fn is_paused(&self, node: NodeId) -> bool {
        !self.paused.is_empty() && self.paused.contains_key(&node)
    }

    /// Returns true if an event is for a paused process.
    pub(crate) fn delays(&self, event: &SimEvent) -> bool {
        // This runs for every event, and usually no process is paused.
        !self.paused.is_empty() && event.node().is_some_and(|node| self.paused.contains_key(&node))
    }

    /// Returns the events that wait for paused processes, or for their receivers' next terms.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &SimEvent> {
        self.paused
            .values()
            .flat_map(|inbox| &inbox.events)
            .chain(self.held.iter().map(|held| &held.arrival))
    }

    /// Removes the scheduled kill of a node. If it had one, returns whether it is a power loss.
    pub(crate) fn take_kill(&mut self, node: NodeId) -> Option<bool> {
        self.kills.remove(&node).map(|(_, power_loss)| power_loss)
    }
}

impl World {
    /// Implements [`Cluster::partition`](crate::cluster::Cluster::partition).
    pub(crate) fn partition(
        &mut self,
        sides: &[Vec<String>],
        is_one_way: bool,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let mut partition = Partition { sides: Vec::new(), is_one_way };
        let mut named = BTreeSet::new();
        for side in sides {
            let nodes = side
                .iter()
                .map(|label| self.hosts.find(label))
                .collect::<Result<BTreeSet<NodeId>, _>>()?;
            if let Some(twice) = nodes.iter().find(|node| !named.insert(**node)) {
                return Err(Error::TwoSides { label: self.hosts.label(*twice) });
            }
            partition.sides.push(nodes);
        }

        let complete = self.network.partition(partition, &self.hosts);
        self.faults.changed = self.now;
        sink.observe(self, Observation::Partitioned(&complete));

        let bystanders =
            self.hosts.labels_of(self.hosts.ids().filter(|id| !complete.contains(**id)));
        let fault = partition_fault(&complete, &self.hosts);
        Ok(FaultReport { bystanders, ..self.fault_report(fault, true) })
    }

    /// Implements [`Cluster::drop_messages`](crate::cluster::Cluster::drop_messages).
    pub(crate) fn drop_messages(&mut self, percent: f64, sink: &mut impl Sink) -> FaultReport {
        let is_on = percent > 0.0;
        self.network.set_drop(percent);
        let amount = millionths(percent / 100.0);
        self.note_fault(None, "drop", amount, Some(FaultUnit::Probability), is_on, sink);
        self.fault_report(Fault::Drop { percent }, is_on)
    }

    /// Delivers `percent` of all messages twice; 0 ends the fault.
    pub(crate) fn duplicate_messages(&mut self, percent: f64, sink: &mut impl Sink) -> FaultReport {
        let is_on = percent > 0.0;
        self.network.set_duplicate(percent);
        let amount = millionths(percent / 100.0);
        self.note_fault(None, "duplicate", amount, Some(FaultUnit::Probability), is_on, sink);
        self.fault_report(Fault::Duplicate { percent }, is_on)
    }

    /// Implements [`Rig::corrupt_gossip`](crate::cluster::Rig::corrupt_gossip).
    pub(crate) fn corrupt_gossip(&mut self, percent: f64, sink: &mut impl Sink) {
        self.network.set_corrupt(percent);
        self.note_fault(None, "corrupt", millionths(percent), None, percent > 0.0, sink);
    }

    /// Replaces the latency of messages.
    pub(crate) fn set_latency(&mut self, latency: Latency, sink: &mut impl Sink) -> FaultReport {
        self.network.set_latency(Some(latency.clone()));
        self.note_fault(None, "latency", 0, None, true, sink);
        self.fault_report(Fault::Latency(latency), true)
    }

    /// Implements [`Cluster::slow`](crate::cluster::Cluster::slow).
    pub(crate) fn slow(
        &mut self,
        label: &str,
        factor: f64,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let is_on = factor != 1.0;
        // The fault outlives the process, so it can be ended while the node is down.
        let id = if is_on { self.hosts.find_running(label) } else { self.hosts.find(label) }?;

        set_or_remove(&mut self.faults.slow, id, is_on.then_some(factor));
        self.network.set_slow(id, factor);
        self.note_fault(Some(id), "slow", millionths(factor), Some(FaultUnit::Factor), is_on, sink);
        let notes = if is_on { Vec::new() } else { self.disk_note(id).into_iter().collect() };
        Ok(FaultReport {
            notes,
            ..self.fault_report(Fault::Slow { node: label.to_owned(), factor }, is_on)
        })
    }

    /// Implements [`Cluster::skew`](crate::cluster::Cluster::skew).
    pub(crate) fn skew(
        &mut self,
        label: &str,
        us: i64,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let is_on = us != 0;
        let id = if is_on { self.hosts.find_running(label) } else { self.hosts.find(label) }?;
        self.set_clock(id, us, sink);
        let note = if is_on { self.stopped_clock_note(id) } else { self.future_versions_note() };
        Ok(FaultReport {
            notes: note.into_iter().collect(),
            ..self.fault_report(Fault::Skew { node: label.to_owned(), us }, is_on)
        })
    }

    /// Returns a note if a clock was set back by more than the time that has passed.
    fn stopped_clock_note(&self, id: NodeId) -> Option<String> {
        let skew = self.faults.skew(id);
        if skew >= 0 || skew.unsigned_abs() <= self.now.0 {
            return None;
        }
        let seconds = (skew.unsigned_abs() - self.now.0).div_ceil(Duration::SECOND.as_micros());
        Some(format!("a clock cannot go below 0, so the full skew needs `advance {seconds}s`"))
    }

    /// Returns a note on what a clock that was ahead has left behind.
    pub(crate) fn future_versions_note(&self) -> Option<String> {
        let ahead = self.newest.time.since(self.now);
        if ahead <= MAX_AHEAD {
            return None;
        }

        let seconds = ahead.as_micros().div_ceil(Duration::SECOND.as_micros());
        Some(format!(
            "the skew has left versions up to {seconds} s in the future, so until then a \
             `put` of those keys takes two rounds and twice the capacity"
        ))
    }

    /// Implements [`Rig::skew_all`](crate::cluster::Rig::skew_all).
    pub(crate) fn skew_all(&mut self, us: i64, sink: &mut impl Sink) {
        for id in self.hosts.ids_where(|_, _| true) {
            self.set_clock(id, us, sink);
        }
    }

    fn set_clock(&mut self, id: NodeId, us: i64, sink: &mut impl Sink) {
        let is_on = us != 0;
        if us < self.faults.skew(id) {
            self.faults.clock_set_back = self.now;
            sink.observe(self, Observation::ClockSetBack(id));
        }

        let faults = &mut self.faults;
        faults.end_skew(id, self.now);
        set_or_remove(&mut faults.skew, id, is_on.then_some(us));
        let (lowest, highest) = faults.skew_range;
        faults.skew_range = (lowest.min(us), highest.max(us));

        let what = match us {
            ..0 => "clock behind",
            0 => "clock",
            1.. => "clock ahead",
        };
        self.note_fault(Some(id), what, us.unsigned_abs(), Some(FaultUnit::Offset), is_on, sink);
    }

    /// Implements [`Cluster::set_disk`](crate::cluster::Cluster::set_disk).
    pub(crate) fn set_disk(
        &mut self,
        label: &str,
        fault: Option<DiskFault>,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let id = self.hosts.find(label)?;
        let is_on = fault.is_some();
        set_or_remove(&mut self.faults.disks, id, fault);
        if let Some(host) = self.hosts.get_mut(id) {
            host.had_disk_fault |= is_on;
        }
        self.faults.disk_failures.remove(&id);
        self.apply_disk_fault(id);

        let what = match fault {
            Some(DiskFault::Full) => "disk full",
            Some(DiskFault::Slow) => "disk slow",
            Some(DiskFault::Failing) => "disk failing",
            None => "disk",
        };
        self.note_fault(Some(id), what, 0, None, is_on, sink);

        let notes = if is_on { Vec::new() } else { self.disk_note(id).into_iter().collect() };
        Ok(FaultReport {
            notes,
            ..self.fault_report(Fault::Disk { node: label.to_owned(), fault }, is_on)
        })
    }

    /// Passes a node's disk fault to its disk wrapper.
    pub(crate) fn apply_disk_fault(&mut self, id: NodeId) {
        let disk = self.dir.disk_of(&self.hosts.label(id));
        disk.clear_faults();
        if let Some(failure) = self.faults.disk_failures.get(&id) {
            return failure.apply(&disk);
        }
        match self.faults.disks.get(&id) {
            Some(DiskFault::Full) => disk.set_room(Some(0)),
            Some(DiskFault::Failing) => disk.fail_syncs(SyncFault::Always),
            // A slow disk fails nothing. `schedule_commit` makes its commits take longer.
            Some(DiskFault::Slow) | None => {}
        }
    }

    /// Implements [`Cluster::pause`](crate::cluster::Cluster::pause).
    pub(crate) fn pause(
        &mut self,
        label: &str,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let id = self.hosts.find_running(label)?;
        if self.faults.is_paused(id) {
            return Err(Error::NodePaused { label: label.to_owned() });
        }

        self.faults.paused.insert(id, PausedInbox::default());
        self.note_fault(Some(id), "pause", 0, None, true, sink);
        self.clients.orphan(id, self.now, &mut self.queue);
        Ok(self.fault_report(Fault::Pause { node: label.to_owned() }, true))
    }

    /// Ends the pause of a node. Also returns the events that have waited for it, which the caller
    /// must play at once.
    pub(crate) fn resume(
        &mut self,
        label: &str,
        sink: &mut impl Sink,
    ) -> Result<(FaultReport, Vec<SimEvent>), Error> {
        let id = self.hosts.find_running(label)?;
        let inbox =
            self.faults.paused.remove(&id).ok_or(Error::NotPaused { label: label.to_owned() })?;
        let waited = inbox.messages as u64;
        self.note_fault(Some(id), "pause", waited, None, false, sink);

        let report = FaultReport {
            waited: Some(waited),
            ..self.fault_report(Fault::Pause { node: label.to_owned() }, false)
        };
        Ok((report, inbox.events))
    }

    /// Queues an event for its paused process.
    pub(crate) fn defer(&mut self, event: SimEvent, sink: &mut impl Sink) {
        let Some(inbox) = event.node().and_then(|node| self.faults.paused.get_mut(&node)) else {
            return;
        };

        // Only network messages can be lost. The node would never get a lost timer or commit again.
        if event.is_in_flight() {
            if inbox.messages >= MAX_WAITING {
                self.discard(event, sink);
                return;
            }
            inbox.messages += 1;
        }
        inbox.events.push(event);
    }

    /// Ends the pause of a process that has died. The waiting events are lost.
    pub(crate) fn discard_deferred(&mut self, id: NodeId, sink: &mut impl Sink) {
        let inbox = self.faults.paused.remove(&id).unwrap_or_default();
        for event in inbox.events {
            self.discard(event, sink);
        }
    }

    fn discard(&mut self, event: SimEvent, sink: &mut impl Sink) {
        match event {
            SimEvent::Arrive { envelope, number, .. } if envelope.travels() => {
                self.lose_message(&envelope, number, LossCause::Unread, sink);
            }
            SimEvent::DiskRead { envelope, number } => {
                let cause = LossCause::Unsent;
                sink.observe(self, Observation::Lost { envelope: &envelope, number, cause });
            }
            _ => {}
        }
    }

    /// Kills a node once, when a ring change reaches a stage. Healing cancels it.
    ///
    /// The node dies when the leader learns that the stage is committed. Messages sent before that
    /// still arrive.
    pub(crate) fn kill_at(
        &mut self,
        label: &str,
        at: KillStage,
        power_loss: bool,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let id = self.hosts.find_running(label)?;
        self.faults.kills.insert(id, (at, power_loss));
        self.note_fault(Some(id), at.description(), 0, None, true, sink);
        Ok(self.fault_report(Fault::ScheduledKill { node: label.to_owned(), at, power_loss }, true))
    }

    pub(crate) fn trigger_scheduled_kills(&mut self, stage: Option<Stage>) {
        // The kill is an event of its own, because the outputs of a node are being handled right
        // now.
        for (&node, (at, _)) in &self.faults.kills {
            if at.stage() == stage {
                self.queue.schedule(self.now, SimEvent::ScheduledKill { node });
            }
        }
    }

    /// Implements [`Rig::set_trap`](crate::cluster::Rig::set_trap).
    pub(crate) fn set_trap(&mut self, trap: Trap) -> Result<(), Error> {
        let node = self.hosts.find(&trap.node)?;
        self.faults.traps.retain(|(at, set)| (*at, set.event) != (node, trap.event));
        self.faults.traps.push((node, trap));
        Ok(())
    }

    /// Shows a message to the traps, and springs the first one that waits for it.
    pub(crate) fn spring_trap(
        &mut self,
        envelope: &Envelope,
        delay: Duration,
        number: u64,
        sink: &mut impl Sink,
    ) -> TrapFate {
        let event = TrapEvent::Message(envelope.kind());
        let Some((node, trap)) = self.take_trap(&[envelope.from, envelope.to], event, sink) else {
            return TrapFate::Arrives(delay);
        };

        match trap.effect {
            TrapEffect::Lose => TrapFate::Lost,
            TrapEffect::Delay(more) => TrapFate::Arrives(delay + more),
            // A node that is down has no term.
            TrapEffect::Hold(_) if self.hosts.is_down(envelope.to) => TrapFate::Arrives(delay),
            TrapEffect::Hold(more) => TrapFate::Held(more),
            TrapEffect::Repeat(more) => {
                self.network.count_duplicate();
                sink.observe(self, Observation::Duplicated(envelope));
                let duplicate = SimEvent::Arrive {
                    envelope: Box::new(envelope.clone()),
                    is_damaged: false,
                    number,
                };
                self.queue.schedule(self.now + delay + more, duplicate);
                TrapFate::Arrives(delay)
            }
            TrapEffect::Kill { power_loss, down_for } => {
                // A sender dies at once. A receiver dies one microsecond after the arrival, so it
                // gets the message.
                let wait = if node == envelope.to {
                    delay + Duration::from_micros(1)
                } else {
                    Duration::ZERO
                };
                self.queue
                    .schedule(self.now + wait, SimEvent::Crash { node, power_loss, down_for });
                TrapFate::Arrives(delay)
            }
        }
    }

    /// Keeps the `arrival` of a message until `delay` after its receiver has entered a later term.
    pub(super) fn hold(&mut self, receiver: NodeId, delay: Duration, arrival: SimEvent) {
        let term = self.hosts.term_of(receiver);
        self.faults.held.push(HeldMessage { receiver, term, delay, arrival });
    }

    /// Lets the messages go that were held for a node in an earlier term.
    #[inline]
    pub(super) fn release_in_new_term(&mut self, id: NodeId) {
        // This runs after every step of a node, and usually no message is held.
        if !self.faults.held.is_empty() {
            let term = self.hosts.term_of(id);
            self.faults.released_by_term +=
                self.release(|held| held.receiver == id && held.term < term);
        }
    }

    /// Schedules the arrival of the held messages that are due, and returns their number.
    fn release(&mut self, is_due: impl Fn(&HeldMessage) -> bool) -> u64 {
        let mut released = 0;
        for HeldMessage { delay, arrival, .. } in
            self.faults.held.extract_if(.., |held| is_due(held))
        {
            self.queue.schedule(self.now + delay, arrival);
            self.faults.changed = self.now;
            released += 1;
        }
        released
    }

    /// Shows the traps a sync of `node` that would be done at `ends`.
    pub(crate) fn spring_sync_trap(&mut self, node: NodeId, ends: Time, sink: &mut impl Sink) {
        let sprung = self.take_trap(&[node], TrapEvent::DiskSync, sink);
        if let Some((_, Trap { effect: TrapEffect::Kill { power_loss, down_for }, .. })) = sprung {
            self.queue.schedule(ends, SimEvent::Crash { node, power_loss, down_for });
        }
    }

    /// Counts an event called `name` at the traps of `nodes`, and removes the first trap that has
    /// waited for it.
    fn take_trap(
        &mut self,
        nodes: &[NodeId],
        event: TrapEvent,
        sink: &mut impl Sink,
    ) -> Option<(NodeId, Trap)> {
        let traps = &mut self.faults.traps;
        let mut sprung = None;
        for (index, (node, trap)) in traps.iter_mut().enumerate() {
            if nodes.contains(node) && trap.event == event {
                // `nth` counts down to the event at which the trap springs.
                trap.nth = trap.nth.saturating_sub(1);
                if trap.nth == 0 {
                    sprung = Some(index);
                    break;
                }
            }
        }

        let (node, trap) = traps.remove(sprung?);
        self.faults.changed = self.now;
        sink.observe(self, Observation::TrapSprung { node, trap: &trap });
        Some((node, trap))
    }

    /// Implements [`Rig::end_campaign_faults`](crate::cluster::Rig::end_campaign_faults).
    pub(crate) fn end_campaign_faults(&mut self, sink: &mut impl Sink) {
        self.faults.traps.clear();
        self.release(|_| true);
        self.test_options.rare_branches = false;
        // Overload ends like any other fault. Requests still pass through the queues.
        self.config.capacity = self.config.capacity.map(|_| Capacity::new(AMPLE_CAPACITY));
        for node in self.hosts.nodes_mut() {
            node.set_rare_branches(false);
        }
        self.end_unnoticed_rot();
        self.corrupt_gossip(0.0, sink);
    }

    /// Ends one of [`World::faults`]. A pause is left to [`World::resume`].
    pub(crate) fn end_fault(&mut self, fault: &Fault, sink: &mut impl Sink) {
        match fault {
            Fault::Partition { .. } => {
                self.network.end_partitions();
                self.note_fault(None, "partition", 0, None, false, sink);
            }
            Fault::Drop { .. } => drop(self.drop_messages(0.0, sink)),
            Fault::Duplicate { .. } => drop(self.duplicate_messages(0.0, sink)),
            Fault::Latency(_) => {
                self.network.set_latency(None);
                self.note_fault(None, "latency", 0, None, false, sink);
            }
            // These calls cannot fail: the faults of their nodes were just listed.
            Fault::Slow { node, .. } => drop(self.slow(node, 1.0, sink)),
            Fault::Skew { node, .. } => drop(self.skew(node, 0, sink)),
            Fault::Disk { node, .. } => drop(self.set_disk(node, None, sink)),
            Fault::Pause { .. } => {}
            Fault::ScheduledKill { node, at, .. } => {
                let Ok(id) = self.hosts.find(node) else { return };
                self.faults.kills.remove(&id);
                self.note_fault(Some(id), at.description(), 0, None, false, sink);
            }
        }
    }

    /// Drops the faults of a node that has left the cluster.
    pub(crate) fn forget_faults_of(&mut self, id: NodeId, sink: &mut impl Sink) {
        self.discard_deferred(id, sink);
        self.faults.slow.remove(&id);
        self.faults.end_skew(id, self.now);
        self.faults.disks.remove(&id);
        self.faults.disk_failures.remove(&id);
        self.faults.rotten.remove(&id);
        self.faults.kills.remove(&id);
        self.faults.traps.retain(|(node, _)| *node != id);
        // Its id may be given to another node.
        self.release(|held| held.receiver == id);
        self.network.set_slow(id, 1.0);
    }

    pub(super) fn note_fault(
        &mut self,
        node: Option<NodeId>,
        name: &'static str,
        amount: u64,
        unit: Option<FaultUnit>,
        is_on: bool,
        sink: &mut impl Sink,
    ) {
        self.faults.changed = self.now;
        sink.observe(self, Observation::FaultChanged { node, name, amount, unit, is_on });
    }

    fn fault_report(&self, fault: Fault, is_on: bool) -> FaultReport {
        FaultReport {
            fault,
            is_on,
            bystanders: Vec::new(),
            waited: None,
            notes: Vec::new(),
            now: self.now,
        }
    }

    /// Returns a note on what the faults of a node have left behind on its disk.
    pub(crate) fn disk_note(&self, id: NodeId) -> Option<String> {
        let label = self.hosts.label(id);
        if self.hosts.wal_error(id).is_some() {
            return Some(format!(
                "the log of {label} accepts no writes until you run `restart {label}`"
            ));
        }
        let seconds = self.disk_busy_for(id).as_micros() / Duration::SECOND.as_micros();
        if seconds == 0 {
            return None;
        }
        Some(format!(
            "{label} is still busy with a slow disk write; `advance {}s` lets it finish",
            seconds + 1
        ))
    }

    /// Returns the active faults: network faults first, then each node's.
    pub fn faults(&self) -> Vec<Fault> {
        let mut faults = self.network.faults(&self.hosts);
        faults.extend(self.hosts.ids().flat_map(|id| self.faults.of_node(*id, &self.hosts)));
        faults
    }

    /// Names everything that may disturb clients now: the faults, the nodes that are down, and a
    /// ring change.
    pub(crate) fn disturbances(&self) -> Vec<String> {
        let faults = self.faults().into_iter().map(|fault| fault.to_string());
        let down = self.hosts.down_nodes().into_iter().map(|node| format!("{node} down"));
        let mut disturbances: Vec<String> = faults.chain(down).collect();
        if self.topology.stage().is_some() {
            disturbances.push("ring change".to_owned());
        }
        disturbances
    }

    /// Returns the time since which the network has been reliable and no slow commit has run;
    /// `None` during a fault.
    pub(crate) fn network_sound_since(&self) -> Option<Time> {
        let is_sound = self.network.is_reliable() && self.network.damage_rate() <= 0.0;
        is_sound.then_some(self.faults.changed.max(self.faults.slow_until))
    }

    /// Returns an upper bound of all times that a clock has shown so far.
    pub(crate) fn latest_clock(&self) -> Time {
        // The range starts at (0, 0) and only grows, so its upper end is never negative.
        let (_, highest) = self.faults.skew_range;
        self.now + Duration::from_micros(highest.unsigned_abs())
    }
}

fn set_or_remove<T>(map: &mut BTreeMap<NodeId, T>, id: NodeId, value: Option<T>) {
    if let Some(value) = value {
        map.insert(id, value);
    } else {
        map.remove(&id);
    }
}

/// Converts a fraction to an integer for the trace.
fn millionths(number: f64) -> u64 {
    (number * 1_000_000.0).round() as u64
}
