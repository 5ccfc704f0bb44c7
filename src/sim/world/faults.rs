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
//! A method that injects a fault has three steps: it changes that state, tells the observers with
//! `note_fault`, and returns a [`FaultReport`] for the operator.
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
use super::disk_faults::DiskFailure;
use super::event::SimEvent;
use super::hosts::Hosts;
use super::network::{Network, partition_fault};
use super::observation::{FaultUnit, LossCause, Observation, Sink};
use super::trap::{Trap, TrapEffect, TrapEvent, TrapFate};
use crate::api::latency::Latency;
use crate::api::{Capacity, DiskFault, Error, Fault, FaultReport, KillStage};

/// The factor by which a slow disk is slower: 7.5 ms to write a batch and 100 ms to sync it, like a
/// dying disk.
const SLOW_DISK: f64 = 100.0;
/// The number of messages that can wait for a paused process. As with a full socket buffer, later
/// ones are lost.
const MAX_WAITING: usize = 10_000;
/// The capacity of a node while a campaign heals, in requests per second. It is high enough that
/// healing never keeps a node busy for long.
const AMPLE_CAPACITY: u64 = 20_000;

/// The faults of single nodes, and the lasting effects of past faults.
#[derive(Debug, Default)]
pub struct Faults {
    /// The factor by which each slow node is slower.
    slow: BTreeMap<NodeId, f64>,
    paused: BTreeMap<NodeId, PausedInbox>,
    kills: BTreeMap<NodeId, ScheduledKill>,

    /// Clock offsets in microseconds.
    skew: BTreeMap<NodeId, i64>,
    /// The lowest offset that any clock has ever had, at most 0. It stays when the skew ends,
    /// because the versions from that clock stay too.
    pub(crate) lowest_skew: i64,
    /// The highest such offset, at least 0.
    pub(crate) highest_skew: i64,
    /// The time at which the skews that have ended lose their effect. Until then, versions from a
    /// clock that was ahead may still lie in the future.
    pub(crate) skew_effects_end: Time,
    /// The last time at which a clock was set back.
    pub clock_set_back: Time,

    disks: BTreeMap<NodeId, DiskFault>,
    /// The failure modes of those failing disks that do not simply fail every fsync.
    pub(super) disk_failures: BTreeMap<NodeId, DiskFailure>,
    /// The running nodes that have a record with bit rot.
    pub(super) rotten: BTreeSet<NodeId>,
    /// The end of the last commit or read that a slow disk began. Healing the disk does not shorten
    /// it.
    pub(crate) slow_until: Time,

    /// The traps that have not sprung yet, each with its node.
    traps: Vec<(NodeId, Trap)>,
    /// The messages that traps hold back. A trap adds at most one.
    held_messages: Vec<HeldMessage>,
    /// The number of held messages that were released because their receiver entered a new term.
    pub released_by_term: u64,

    /// The last time at which a fault began or ended.
    last_change: Time,
    /// The last time at which a process started or ended, or the voters changed.
    pub last_disruption: Time,
    /// The last arrival of a message that takes longer than a round of gossip. Healing does not
    /// hurry the messages that are on their way.
    pub last_late_arrival: Time,
}

/// A kill that waits for a ring change to reach a stage.
#[derive(Clone, Copy, Debug)]
struct ScheduledKill {
    at: KillStage,
    power_loss: bool,
}

/// The events that wait for a paused process.
#[derive(Debug, Default)]
struct PausedInbox {
    events: Vec<SimEvent>,
    /// The number of network messages among them.
    messages: usize,
}

/// A message that a trap holds back. It arrives `delay` after its `receiver` has entered a later
/// election term than `term`.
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

    /// Returns true if no fault loses or delays anything. Duplicates, clock skew and scheduled
    /// kills may still be active.
    pub fn delay_nothing(&self, network: &Network) -> bool {
        let are_disks_healthy = self.disks.is_empty() && self.rotten.is_empty();
        network.is_reliable() && self.slow.is_empty() && are_disks_healthy && self.paused.is_empty()
    }

    /// Returns the active faults of one node.
    pub fn active_on(&self, id: NodeId, hosts: &Hosts) -> Vec<Fault> {
        let mut faults = Vec::new();
        if self.is_paused(id) {
            faults.push(Fault::Pause { node: hosts.name(id) });
        }
        if let Some(&factor) = self.slow.get(&id) {
            faults.push(Fault::Slow { node: hosts.name(id), factor });
        }
        if let Some(&us) = self.skew.get(&id) {
            faults.push(Fault::Skew { node: hosts.name(id), us });
        }
        if let Some(&fault) = self.disks.get(&id) {
            faults.push(Fault::Disk { node: hosts.name(id), fault: Some(fault) });
        }
        if let Some(&ScheduledKill { at, power_loss }) = self.kills.get(&id) {
            faults.push(Fault::ScheduledKill { node: hosts.name(id), at, power_loss });
        }
        faults
    }

    /// Returns true if a node is not slow, not paused, and has no disk fault.
    pub(crate) fn is_unimpaired(&self, id: NodeId) -> bool {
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
        if self.skew.is_empty() { self.skew_effects_end } else { Time::NEVER }
    }

    /// Replaces the clock offset of a node. An offset of 0 ends the skew.
    fn set_skew(&mut self, node: NodeId, us: i64, now: Time) {
        // The versions from the old clock stay in the future until virtual time reaches that
        // clock's last reading. Other clocks follow such versions by up to `MAX_AHEAD`.
        if let Some(old_us) = self.skew.remove(&node) {
            let last_reading = now + Duration::from_micros(old_us.max(0).unsigned_abs());
            self.skew_effects_end = self.skew_effects_end.max(last_reading + MAX_AHEAD);
        }

        if us != 0 {
            self.skew.insert(node, us);
            self.lowest_skew = self.lowest_skew.min(us);
            self.highest_skew = self.highest_skew.max(us);
        }
    }

    /// Returns the factor by which a node is slower.
    pub(crate) fn slowness(&self, node: NodeId) -> f64 {
        self.slow.get(&node).copied().unwrap_or(1.0)
    }

    /// Returns the factor by which a node's commits and disk reads are slower.
    pub(crate) fn disk_slowness(&self, node: NodeId) -> f64 {
        match self.disks.get(&node) {
            Some(DiskFault::Slow) => self.slowness(node) * SLOW_DISK,
            _ => self.slowness(node),
        }
    }

    pub(crate) fn is_paused(&self, node: NodeId) -> bool {
        !self.paused.is_empty() && self.paused.contains_key(&node)
    }

    /// Returns true if an event is for a paused process.
    pub(crate) fn delays(&self, event: &SimEvent) -> bool {
        // This runs for every event, and usually no process is paused.
        !self.paused.is_empty() && event.node().is_some_and(|node| self.paused.contains_key(&node))
    }

    /// Returns the events that wait for paused processes, and the messages that traps hold back.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = &SimEvent> {
        let deferred_events = self.paused.values().flat_map(|inbox| &inbox.events);
        let held_arrivals = self.held_messages.iter().map(|message| &message.arrival);
        deferred_events.chain(held_arrivals)
    }

    /// Counts down the traps of `nodes` that wait for `event`, until one reaches 0. Returns the
    /// index of that trap.
    fn count_down_traps(&mut self, nodes: &[NodeId], event: TrapEvent) -> Option<usize> {
        for (index, (node, trap)) in self.traps.iter_mut().enumerate() {
            if nodes.contains(node) && trap.event == event {
                trap.nth = trap.nth.saturating_sub(1);
                if trap.nth == 0 {
                    return Some(index);
                }
            }
        }
        None
    }

    /// Removes the scheduled kill of a node. If it had one, returns whether it is a power loss.
    pub(crate) fn take_kill(&mut self, node: NodeId) -> Option<bool> {
        self.kills.remove(&node).map(|kill| kill.power_loss)
    }
}

/// Network faults.
impl World {
    /// Implements [`Cluster::partition`](crate::cluster::Cluster::partition).
    pub(crate) fn partition(
        &mut self,
        sides: &[Vec<String>],
        is_one_way: bool,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let mut partition = Partition { sides: Vec::new(), is_one_way };
        let mut seen_nodes = BTreeSet::new();
        for side in sides {
            let mut nodes = BTreeSet::new();
            for name in side {
                nodes.insert(self.hosts.find(name)?);
            }
            if let Some(&duplicate) = nodes.intersection(&seen_nodes).next() {
                return Err(Error::TwoSides { label: self.hosts.name(duplicate) });
            }
            seen_nodes.extend(&nodes);
            partition.sides.push(nodes);
        }

        // If only one side was given, the network adds the other.
        let partition = self.network.partition(partition, &self.hosts);
        self.faults.last_change = self.now;
        sink.observe(self, Observation::Partitioned(&partition));

        let mut report = self.fault_report(partition_fault(&partition, &self.hosts), true);
        let bystanders = self.hosts.ids().filter(|id| !partition.contains(**id));
        report.bystanders = self.hosts.names_of(bystanders);
        Ok(report)
    }

    /// Implements [`Cluster::drop_messages`](crate::cluster::Cluster::drop_messages).
    pub(crate) fn drop_messages(&mut self, percent: f64, sink: &mut impl Sink) -> FaultReport {
        let is_on = percent > 0.0;
        self.network.set_drop(percent);
        let amount = millionths(percent / 100.0);
        self.note_fault_amount(None, "drop", amount, Some(FaultUnit::Probability), is_on, sink);
        self.fault_report(Fault::Drop { percent }, is_on)
    }

    /// Delivers `percent` of all messages twice; 0 ends the fault.
    pub(crate) fn duplicate_messages(&mut self, percent: f64, sink: &mut impl Sink) -> FaultReport {
        let is_on = percent > 0.0;
        self.network.set_duplicate(percent);
        let amount = millionths(percent / 100.0);
        self.note_fault_amount(
            None,
            "duplicate",
            amount,
            Some(FaultUnit::Probability),
            is_on,
            sink,
        );
        self.fault_report(Fault::Duplicate { percent }, is_on)
    }

    /// Implements [`Rig::corrupt_gossip`](crate::cluster::Rig::corrupt_gossip).
    pub(crate) fn corrupt_gossip(&mut self, percent: f64, sink: &mut impl Sink) {
        self.network.set_corrupt(percent);
        self.note_fault_amount(None, "corrupt", millionths(percent), None, percent > 0.0, sink);
    }

    /// Sets the latency that messages have without a fault. Returns a note if a fault hides it.
    pub(crate) fn set_normal_latency(&mut self, latency: Latency) -> Option<String> {
        // Messages with the old latency are still under way, so the checkers' deadlines start anew.
        self.faults.last_disruption = self.now;
        let fault = self.network.set_default_latency(latency)?;
        Some(format!("`latency {fault}` stays in effect until `heal`"))
    }

    /// Replaces the latency of messages.
    pub(crate) fn set_latency(&mut self, latency: Latency, sink: &mut impl Sink) -> FaultReport {
        self.network.set_latency(Some(latency.clone()));
        self.note_fault(None, "latency", true, sink);
        self.fault_report(Fault::Latency(latency), true)
    }
}

/// Slow nodes, clock skew and disk faults. They belong to the host, so they can be ended while its
/// node is down.
impl World {
    /// Implements [`Cluster::slow`](crate::cluster::Cluster::slow).
    pub(crate) fn slow(
        &mut self,
        name: &str,
        factor: f64,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let is_on = factor != 1.0;
        let id = if is_on { self.hosts.find_running(name)? } else { self.hosts.find(name)? };

        if is_on {
            self.faults.slow.insert(id, factor);
        } else {
            self.faults.slow.remove(&id);
        }
        self.network.set_slow(id, factor);
        let amount = millionths(factor);
        self.note_fault_amount(Some(id), "slow", amount, Some(FaultUnit::Factor), is_on, sink);

        let mut report = self.fault_report(Fault::Slow { node: name.to_owned(), factor }, is_on);
        if !is_on {
            report.notes.extend(self.disk_note(id));
        }
        Ok(report)
    }

    /// Implements [`Cluster::skew`](crate::cluster::Cluster::skew).
    pub(crate) fn skew(
        &mut self,
        name: &str,
        us: i64,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let is_on = us != 0;
        let id = if is_on { self.hosts.find_running(name)? } else { self.hosts.find(name)? };
        self.set_clock(id, us, sink);

        let mut report = self.fault_report(Fault::Skew { node: name.to_owned(), us }, is_on);
        if is_on {
            report.notes.extend(self.stopped_clock_note(id));
        } else {
            report.notes.extend(self.future_versions_note());
        }
        Ok(report)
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

    /// Returns a note if a clock that was ahead has left versions in the future.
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
        let ids: Vec<NodeId> = self.hosts.ids().copied().collect();
        for id in ids {
            self.set_clock(id, us, sink);
        }
    }

    fn set_clock(&mut self, id: NodeId, us: i64, sink: &mut impl Sink) {
        if us < self.faults.skew(id) {
            self.faults.clock_set_back = self.now;
            sink.observe(self, Observation::ClockSetBack(id));
        }
        self.faults.set_skew(id, us, self.now);

        let kind = match us {
            ..0 => "clock behind",
            0 => "clock",
            1.. => "clock ahead",
        };
        let is_on = us != 0;
        let amount = us.unsigned_abs();
        self.note_fault_amount(Some(id), kind, amount, Some(FaultUnit::Offset), is_on, sink);
    }

    /// Implements [`Cluster::set_disk`](crate::cluster::Cluster::set_disk).
    pub(crate) fn set_disk(
        &mut self,
        name: &str,
        fault: Option<DiskFault>,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let id = self.hosts.find(name)?;
        let is_on = fault.is_some();

        if let Some(fault) = fault {
            self.faults.disks.insert(id, fault);
            self.hosts.note_disk_fault(id);
        } else {
            self.faults.disks.remove(&id);
        }
        self.faults.disk_failures.remove(&id);
        self.apply_disk_fault(id);

        let kind = match fault {
            Some(DiskFault::Full) => "disk full",
            Some(DiskFault::Slow) => "disk slow",
            Some(DiskFault::Failing) => "disk failing",
            None => "disk",
        };
        self.note_fault(Some(id), kind, is_on, sink);

        let mut report = self.fault_report(Fault::Disk { node: name.to_owned(), fault }, is_on);
        if !is_on {
            report.notes.extend(self.disk_note(id));
        }
        Ok(report)
    }

    /// Passes a node's disk fault to its disk wrapper.
    pub(crate) fn apply_disk_fault(&mut self, id: NodeId) {
        let disk = self.dir.disk_of(&self.hosts.name(id));
        disk.clear_faults();
        if let Some(failure) = self.faults.disk_failures.get(&id) {
            failure.apply(&disk);
            return;
        }
        match self.faults.disks.get(&id) {
            Some(DiskFault::Full) => disk.set_room(Some(0)),
            Some(DiskFault::Failing) => disk.fail_syncs(SyncFault::Always),
            // A slow disk fails nothing. `schedule_commit` makes its commits take longer.
            Some(DiskFault::Slow) | None => {}
        }
    }
}

/// Pauses.
impl World {
    /// Implements [`Cluster::pause`](crate::cluster::Cluster::pause).
    pub(crate) fn pause(&mut self, name: &str, sink: &mut impl Sink) -> Result<FaultReport, Error> {
        let id = self.hosts.find_running(name)?;
        if self.faults.is_paused(id) {
            return Err(Error::NodePaused { label: name.to_owned() });
        }

        self.faults.paused.insert(id, PausedInbox::default());
        self.note_fault(Some(id), "pause", true, sink);
        // A paused coordinator cannot time its requests out, so its clients need their own timers.
        self.clients.orphan(id, self.now, &mut self.queue);
        Ok(self.fault_report(Fault::Pause { node: name.to_owned() }, true))
    }

    /// Ends the pause of a node. Also returns the events that have waited for it, which the caller
    /// must play at once.
    pub(crate) fn resume(
        &mut self,
        name: &str,
        sink: &mut impl Sink,
    ) -> Result<(FaultReport, Vec<SimEvent>), Error> {
        let id = self.hosts.find_running(name)?;
        let Some(inbox) = self.faults.paused.remove(&id) else {
            return Err(Error::NotPaused { label: name.to_owned() });
        };
        let messages = inbox.messages as u64;
        self.note_fault_amount(Some(id), "pause", messages, None, false, sink);

        let mut report = self.fault_report(Fault::Pause { node: name.to_owned() }, false);
        report.waited = Some(messages);
        Ok((report, inbox.events))
    }

    /// Queues an event for its paused process.
    pub(crate) fn defer(&mut self, event: SimEvent, sink: &mut impl Sink) {
        let Some(node) = event.node() else { return };
        let Some(inbox) = self.faults.paused.get_mut(&node) else { return };

        // Only network messages count towards the limit. Timers and commits must not be dropped,
        // because nothing would repeat them.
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
        let Some(inbox) = self.faults.paused.remove(&id) else { return };
        for event in inbox.events {
            self.discard(event, sink);
        }
    }

    /// Drops an event for a paused process, and reports the loss if the event carries a message.
    fn discard(&mut self, event: SimEvent, sink: &mut impl Sink) {
        match event {
            SimEvent::Arrive { envelope, number, .. } if envelope.travels() => {
                self.lose_message(&envelope, number, LossCause::Unread, sink);
            }
            SimEvent::DiskRead { envelope, number } => {
                self.report_loss(&envelope, number, LossCause::Unsent, sink);
            }
            _ => {}
        }
    }
}

/// Scheduled kills and traps. Each strikes once.
impl World {
    /// Kills a node once, when a ring change reaches a stage. Healing cancels it.
    ///
    /// The node dies when the leader learns that the stage is committed. Messages sent before that
    /// still arrive.
    pub(crate) fn kill_at(
        &mut self,
        name: &str,
        at: KillStage,
        power_loss: bool,
        sink: &mut impl Sink,
    ) -> Result<FaultReport, Error> {
        let id = self.hosts.find_running(name)?;
        self.faults.kills.insert(id, ScheduledKill { at, power_loss });
        self.note_fault(Some(id), at.description(), true, sink);
        Ok(self.fault_report(Fault::ScheduledKill { node: name.to_owned(), at, power_loss }, true))
    }

    /// Schedules the kills that wait for `stage`, which a ring change has just reached.
    pub(crate) fn trigger_scheduled_kills(&mut self, stage: Option<Stage>) {
        // The kill is an event of its own, because the outputs of a node are being handled right
        // now.
        for (&node, kill) in &self.faults.kills {
            if kill.at.stage() == stage {
                self.queue.schedule(self.now, SimEvent::ScheduledKill { node });
            }
        }
    }

    /// Implements [`Rig::set_trap`](crate::cluster::Rig::set_trap).
    pub(crate) fn set_trap(&mut self, trap: Trap) -> Result<(), Error> {
        let node = self.hosts.find(&trap.node)?;
        self.faults.traps.retain(|(old_node, old)| *old_node != node || old.event != trap.event);
        self.faults.traps.push((node, trap));
        Ok(())
    }

    /// Counts a message at the traps of its sender and receiver. If one *springs*, because this is
    /// the message that it waits for, applies its effect. Otherwise the message arrives after
    /// `delay`.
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
            TrapEffect::Delay(extra_delay) => TrapFate::Arrives(delay + extra_delay),
            // A held message waits for its receiver's next term, but a node that is down has none.
            TrapEffect::Hold(_) if self.hosts.is_down(envelope.to) => TrapFate::Arrives(delay),
            TrapEffect::Hold(extra_delay) => TrapFate::Held(extra_delay),
            TrapEffect::Repeat(extra_delay) => {
                self.network.count_duplicate();
                sink.observe(self, Observation::Duplicated(envelope));
                let duplicate = SimEvent::Arrive {
                    envelope: Box::new(envelope.clone()),
                    is_damaged: false,
                    number,
                };
                self.queue.schedule(self.now + delay + extra_delay, duplicate);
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
        self.faults.held_messages.push(HeldMessage { receiver, term, delay, arrival });
    }

    /// Releases the messages that were held for a node in an earlier term.
    #[inline]
    pub(super) fn release_in_new_term(&mut self, id: NodeId) {
        // This runs after every step of a node, and usually no message is held.
        if self.faults.held_messages.is_empty() {
            return;
        }
        let term = self.hosts.term_of(id);
        let count = self.release_held(|message| message.receiver == id && message.term < term);
        self.faults.released_by_term += count;
    }

    /// Schedules the arrival of the held messages that are due, and returns their number.
    fn release_held(&mut self, is_due: impl Fn(&HeldMessage) -> bool) -> u64 {
        let mut count = 0;
        for message in self.faults.held_messages.extract_if(.., |message| is_due(message)) {
            self.queue.schedule(self.now + message.delay, message.arrival);
            self.faults.last_change = self.now;
            count += 1;
        }
        count
    }

    /// Springs the trap that waits for this fsync of `node`, if any. The node then dies at the time
    /// `ends`, just before the fsync completes.
    pub(crate) fn spring_sync_trap(&mut self, node: NodeId, ends: Time, sink: &mut impl Sink) {
        let Some((_, trap)) = self.take_trap(&[node], TrapEvent::DiskSync, sink) else { return };
        if let TrapEffect::Kill { power_loss, down_for } = trap.effect {
            self.queue.schedule(ends, SimEvent::Crash { node, power_loss, down_for });
        }
    }

    /// Counts `event` at the traps of `nodes`. Removes and returns the first trap that springs.
    fn take_trap(
        &mut self,
        nodes: &[NodeId],
        event: TrapEvent,
        sink: &mut impl Sink,
    ) -> Option<(NodeId, Trap)> {
        let index = self.faults.count_down_traps(nodes, event)?;
        let (node, trap) = self.faults.traps.remove(index);
        self.faults.last_change = self.now;
        sink.observe(self, Observation::TrapSprung { node, trap: &trap });
        Some((node, trap))
    }
}

/// Ending faults.
impl World {
    /// Implements [`Rig::end_campaign_faults`](crate::cluster::Rig::end_campaign_faults).
    pub(crate) fn end_campaign_faults(&mut self, sink: &mut impl Sink) {
        self.faults.traps.clear();
        self.release_held(|_| true);

        // Overload ends like any other fault. Requests still pass through the queues.
        if let Some(capacity) = &mut self.config.capacity {
            *capacity = Capacity::new(AMPLE_CAPACITY);
        }

        self.test_options.rare_branches = false;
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
                self.note_fault(None, "partition", false, sink);
            }
            Fault::Drop { .. } => _ = self.drop_messages(0.0, sink),
            Fault::Duplicate { .. } => _ = self.duplicate_messages(0.0, sink),
            Fault::Latency(_) => {
                self.network.set_latency(None);
                self.note_fault(None, "latency", false, sink);
            }
            // These calls cannot fail: the faults of their nodes were just listed.
            Fault::Slow { node: name, .. } => _ = self.slow(name, 1.0, sink),
            Fault::Skew { node: name, .. } => _ = self.skew(name, 0, sink),
            Fault::Disk { node: name, .. } => _ = self.set_disk(name, None, sink),
            Fault::Pause { .. } => {}
            Fault::ScheduledKill { node: name, at, .. } => {
                let Ok(id) = self.hosts.find(name) else { return };
                self.faults.kills.remove(&id);
                self.note_fault(Some(id), at.description(), false, sink);
            }
        }
    }

    /// Drops the faults of a node that has left the cluster.
    pub(crate) fn forget_faults_of(&mut self, id: NodeId, sink: &mut impl Sink) {
        self.discard_deferred(id, sink);
        self.faults.slow.remove(&id);
        self.faults.set_skew(id, 0, self.now);
        self.faults.disks.remove(&id);
        self.faults.disk_failures.remove(&id);
        self.faults.rotten.remove(&id);
        self.faults.kills.remove(&id);
        self.faults.traps.retain(|(node, _)| *node != id);
        // Its id may be given to another node.
        self.release_held(|message| message.receiver == id);
        self.network.set_slow(id, 1.0);
    }
}

/// Reports.
impl World {
    /// Tells the observers that a fault has begun or ended, on one `node` or on the whole cluster.
    pub(super) fn note_fault(
        &mut self,
        node: Option<NodeId>,
        kind: &'static str,
        is_on: bool,
        sink: &mut impl Sink,
    ) {
        self.note_fault_amount(node, kind, 0, None, is_on, sink);
    }

    /// Like [`World::note_fault`], for a fault with an amount. The trace shows the amount only if
    /// it has a `unit`.
    fn note_fault_amount(
        &mut self,
        node: Option<NodeId>,
        kind: &'static str,
        amount: u64,
        unit: Option<FaultUnit>,
        is_on: bool,
        sink: &mut impl Sink,
    ) {
        self.faults.last_change = self.now;
        sink.observe(self, Observation::FaultChanged { node, name: kind, amount, unit, is_on });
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

    /// Returns a note if a fault has stopped a node's log, or has left its disk busy for a second
    /// or more.
    pub(crate) fn disk_note(&self, id: NodeId) -> Option<String> {
        let name = self.hosts.name(id);
        if self.hosts.wal_error(id).is_some() {
            return Some(format!(
                "the log of {name} accepts no writes until you run `restart {name}`"
            ));
        }
        let seconds = self.disk_busy_for(id).as_micros() / Duration::SECOND.as_micros();
        if seconds == 0 {
            return None;
        }
        Some(format!(
            "{name} is still busy with a slow disk write; `advance {}s` lets it finish",
            seconds + 1
        ))
    }

    /// Returns the active faults: network faults first, then each node's.
    pub fn faults(&self) -> Vec<Fault> {
        let mut faults = self.network.faults(&self.hosts);
        for &id in self.hosts.ids() {
            faults.extend(self.faults.active_on(id, &self.hosts));
        }
        faults
    }

    /// Names everything that may disturb clients now: the faults, the nodes that are down, and a
    /// ring change.
    pub(crate) fn disturbances(&self) -> Vec<String> {
        let mut disturbances: Vec<String> = self.faults().iter().map(Fault::to_string).collect();
        for name in self.hosts.down_nodes() {
            disturbances.push(format!("{name} down"));
        }
        if self.topology.stage().is_some() {
            disturbances.push("ring change".to_owned());
        }
        disturbances
    }

    /// Returns the last time at which a fault has changed, or a process has started or ended.
    pub(crate) fn last_disturbance(&self) -> Time {
        self.faults.last_change.max(self.faults.last_disruption)
    }

    /// Returns the time since which no fault has changed and no slow commit has run. Returns `None`
    /// while the network is unreliable or corrupts gossip.
    pub fn network_sound_since(&self) -> Option<Time> {
        let is_sound = self.network.is_reliable() && self.network.damage_rate() <= 0.0;
        if !is_sound {
            return None;
        }
        Some(self.faults.last_change.max(self.faults.slow_until))
    }

    /// Returns an upper bound of all times that a clock has shown so far.
    pub fn latest_clock(&self) -> Time {
        self.now + Duration::from_micros(self.faults.highest_skew.unsigned_abs())
    }
}

/// Converts a fraction to an integer for the trace.
fn millionths(number: f64) -> u64 {
    (number * 1_000_000.0).round() as u64
}
