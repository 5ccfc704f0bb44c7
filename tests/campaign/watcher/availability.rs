//! AV-1: an operation succeeds if enough of its replicas were up, reachable and fast enough,
//! whatever else is broken.
//!
//! The checker derives what must work from the injected faults, not from what nodes say. An excuse
//! ends with its fault: an operation that began during a partition must not time out if the
//! partition ended in the first half of its time.
//!
//! Caveats: a coordinator refuses at once if it believes that too few replicas are alive (KV-6).
//! That is wrong only after gossip has had time to correct it. A write may stay indeterminate if a
//! clear, or a repair that collects tombstones, overtakes it: replicas then refuse its version, and
//! it cannot take a new one because a client may have read it. If the clocks are then set back, the
//! floor is from the future and the write does take a new version, perhaps too late. A write that
//! no replica has applied does take a new one, and may fail only if each of its versions is
//! overtaken or hidden. An update is not judged once it has waited for another, or needed a second
//! ballot: that uses up its time. Nor is a read, if it asks no more replicas within [`MAX_HEDGE`].
//! A replica that was overloaded or shed a request during the operation does not count. A slow link
//! still delivers old answers after it has healed. They look like a long queue, to which no
//! coordinator sends a request again, so an operation that gets such an answer must succeed only
//! with its first ones. A node whose join was aborted is not part of the cluster, and members may
//! ignore it. It owes nothing to later clients.

use std::collections::BTreeMap;

use kvsim_core::node::ClientAnswer;
use kvsim_core::protocol::envelope::{Envelope, RequestId};
use kvsim_core::protocol::operation::{MAX_NEW_VERSIONS, Outcome};
use kvsim_core::ring::topology::Topology;
use kvsim_core::types::{Duration, Epoch, Invariant, NodeId, Replicas, Time, Violation};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{DiskFault, Fault};
use kvsim_sim::check::rules::{asked, shown};
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::probes::Probe;

impl Watcher {
    /// Checks the answer to an operation that its coordinator got at the time `started`, when it
    /// knew `epoch`.
    pub fn check_available(
        &mut self,
        world: &WorldView,
        coordinator: NodeId,
        answer: &ClientAnswer,
        (started, epoch): (Time, Epoch),
    ) {
        // The limits on loss and latency assume that an operation has a second for its retries.
        if world.config.timeout < Duration::SECOND {
            return;
        }

        // These are the excuses for an overtaken write; see the caveats of this module.
        let overtaken = self.overtaken.get(&answer.operation);
        let is_overtaken = overtaken
            .zip(answer.written.as_ref())
            .is_some_and(|(all, last)| all.contains_key(&last.version));
        // A version that one from the future has hidden uses up a restart too.
        let times_overtaken =
            overtaken.map_or(0, BTreeMap::len) + usize::from(answer.retried_for_skew);
        let half_time = started + world.config.timeout / 2;
        let was_refused_late =
            overtaken.is_some_and(|all| all.values().any(|refused| *refused > half_time));
        let was_held_up = world.faults.clock_set_back > half_time && was_refused_late;

        let hedges_in_time = world.config.hedge.is_some_and(|hedge| hedge <= MAX_HEDGE);
        let how = match &answer.outcome {
            Ok(Outcome::Stored { .. } | Outcome::Found { .. }) => {
                self.hit(
                    Probe::ServedDespiteFaults,
                    u64::from(!world.faults.are_off(world.network)),
                );
                return;
            }
            Ok(Outcome::Contended { .. }) => return,
            _ if self.aborted_joins.get(&coordinator).is_some_and(|aborted| *aborted < started) => {
                return;
            }
            _ if self.is_contended(answer.operation) || self.has_missed_its_turn(answer) => return,
            Ok(Outcome::Indeterminate(_)) if began_with_read(answer) && !hedges_in_time => return,
            Ok(Outcome::Indeterminate(_)) if is_overtaken || was_held_up => return,
            Ok(Outcome::Indeterminate(_)) => "does not complete",
            Ok(Outcome::Failed(_))
                if is_overtaken && times_overtaken > usize::from(MAX_NEW_VERSIONS) =>
            {
                return;
            }
            Ok(Outcome::Failed(_)) | Err(_) => "refuses",
        };

        // The operation has failed. That is a violation if all that it needed was in order before
        // it began; or, if it has used all its time, early enough for the retries.
        let impairments = &self.impairments;
        let has_timed_out = world.has_passed(started, world.config.timeout);
        let has_retried = has_timed_out && impairments.ended(&[Impairment::Degraded]) < half_time;
        let reachable_by = if has_retried { half_time } else { started };

        // The coordinator has missed the removal, and so still needs a node that has fallen silent.
        let is_believed_gone =
            |node| answer.outcome.is_err() && world.has_heard_of_its_removal(node);
        let is_usable = |node: &&NodeId| {
            let looks_busy =
                self.late_answers.get(&(coordinator, **node)).is_some_and(|at| *at >= started);
            let reachable_by = if looks_busy { started } else { reachable_by };
            impairments.reachable_since(world, coordinator, **node, answer) < reachable_by
                && impairments.willing_since(**node, answer) < started
                && !is_believed_gone(**node)
                && !world.was_overloaded(**node, started)
                && !world.has_shed_late_arrival(**node, started)
        };
        let is_enough = |set: Replicas| {
            set.as_slice().iter().filter(is_usable).count() >= asked(answer.level, &set)
        };
        let able_since = impairments
            .present_since(world, coordinator)
            .max(impairments.ended(&[Impairment::RolledBack(coordinator)]));
        let is_able =
            able_since < started && impairments.ended(&[Impairment::Network]) < reachable_by;
        if is_able && self.moves.owners_since(epoch, answer.key.token()).all(is_enough) {
            let kind = if answer.is_write { "write" } else { "read" };
            let operation =
                format!("the {kind} of {} at {}", shown(&answer.key), answer.level.name());
            let subject = format!("{how} {operation} that began at {} us", started.0);
            let expected = "success, since it could reach enough replicas";
            self.findings.push(
                Violation::new(Invariant::Av1, subject, "an error", expected).by(&[coordinator]),
            );
        }
    }

    /// Checks that a removed node has answered its clients before it is stopped. A request that
    /// loses its coordinator has no answer, so [`Watcher::check_available`] would not see it.
    pub fn check_clients_answered(&mut self, world: &WorldView, node: NodeId) {
        if world.hosts.is_down(node) || self.aborted_joins.contains_key(&node) {
            return;
        }

        let clients = self.exchanges.keys().filter_map(|operation| world.client(*operation));
        let waiting = clients.filter(|client| client.coordinator == node).count();
        if waiting > 0 {
            let subject = "stops after its removal";
            let found = format!("{waiting} waiting clients");
            self.findings.push(Violation::new(Invariant::Av1, subject, found, "none").by(&[node]));
        }
    }

    /// Notes an answer that has taken more than half of an operation's time.
    pub fn note_if_late(&mut self, world: &WorldView, answer: &Envelope) {
        if let RequestId::Task { sent, .. } = answer.request_id
            && world.monotonic().since(sent) > world.config.timeout / 2
        {
            self.late_answers.insert((answer.to, answer.from), world.now);
        }
    }

    /// Notes a joiner that is out of the ring without having been a member.
    pub fn note_aborted_join(&mut self, world: &WorldView, before: &Topology) {
        let joiners =
            before.nodes().into_iter().filter(|node| !before.record().members.contains(node));
        let aborted = joiners.filter(|joiner| world.topology.has_removed(joiner.id));
        self.aborted_joins.extend(aborted.map(|joiner| (joiner.id, world.now)));
    }

    /// Notes that a fault or a process has begun or ended.
    pub fn on_faults_changed(&mut self, world: &WorldView) {
        // Confirmations age first: once a node counts as impaired, the time for which it has run is
        // no longer known.
        for (node, confirmations) in &mut self.confirmed {
            confirmations.age(self.impairments.running_since(world, *node), world.now);
        }
        self.impairments.update(world);
    }

    /// AV-2: checks that a node does not spin: its timer must do the work for which it woke up.
    pub fn check_timer(&mut self, world: &WorldView, node: NodeId) -> Option<Violation> {
        let (last, count) = self.timer_bursts.entry(node).or_default();
        // A timer that is still due fires again in the next microsecond.
        *count = if world.now.since(*last) <= Duration::from_micros(1) {
            count.saturating_add(1)
        } else {
            0
        };
        *last = world.now;
        if *count != MAX_TIMER_BURST {
            return None;
        }
        let found = format!("{MAX_TIMER_BURST} timers in as many microseconds");
        Some(Violation::new(Invariant::Av2, "never rests", found, "a pause").by(&[node]))
    }
}

/// A reason why something need not work.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Impairment {
    /// The node is down, paused, or so slow that operations may not succeed in time.
    Absent(NodeId),
    /// Its disk is full or fails, or that has stopped its log.
    Disk(NodeId),
    /// It answers no reads, because it may have lost data.
    Recovering(NodeId),
    /// It serves nothing and its ring may be old, because it has lost synced records.
    RolledBack(NodeId),
    /// A partition separates the first node from the second.
    Cut(NodeId, NodeId),
    /// The network loses or delays so much that retries may not succeed in time.
    Network,
    /// It loses or delays anything, so that an operation may need all its time.
    Degraded,
    /// Gossip is lost or damaged at random.
    Gossip,
}

/// The history of the injected faults.
#[derive(Debug, Default)]
pub(super) struct Impairments {
    /// The last end of each impairment; [`Time::NEVER`] while it lasts.
    ended: BTreeMap<Impairment, Time>,
}

impl Impairments {
    /// Returns the last end of any of `impairments`: 0 if there never was one, [`Time::NEVER`] if
    /// one lasts.
    pub fn ended(&self, impairments: &[Impairment]) -> Time {
        impairments
            .iter()
            .filter_map(|impairment| self.ended.get(impairment).copied())
            .max()
            .unwrap_or_default()
    }

    /// Returns the time since which `node` has run at full speed on a sound disk.
    fn running_since(&self, world: &WorldView, node: NodeId) -> Time {
        let slow_until = world.slow_until(node).unwrap_or(Time::NEVER);
        self.present_since(world, node).max(slow_until)
    }

    /// Like [`Impairments::running_since`], but the node may be a little slow.
    fn present_since(&self, world: &WorldView, node: NodeId) -> Time {
        if world.hosts.ids().any(|other| *other == node) {
            self.ended(&[Impairment::Absent(node), Impairment::Disk(node)])
        } else {
            Time::NEVER
        }
    }

    /// Returns the time since which the coordinator of an operation could reach `replica`.
    fn reachable_since(
        &self,
        world: &WorldView,
        coordinator: NodeId,
        replica: NodeId,
        answer: &ClientAnswer,
    ) -> Time {
        let cuts = [Impairment::Cut(coordinator, replica), Impairment::Cut(replica, coordinator)];
        let reachable = self.present_since(world, replica).max(self.ended(&cuts));
        if answer.outcome.is_ok() {
            return reachable;
        }
        // A refusal goes by the coordinator's view, which is wrong only after gossip has had time
        // to correct it.
        let gossip = self.ended(&[Impairment::Network, Impairment::Gossip]);
        reachable.max(gossip).max(self.present_since(world, coordinator)) + world.belief_bound()
    }

    /// Returns the time since which `replica` has had no reason to refuse an operation. One that
    /// refuses is not asked again.
    fn willing_since(&self, replica: NodeId, answer: &ClientAnswer) -> Time {
        let reads = answer.is_update || began_with_read(answer);
        let recovered =
            if reads { self.ended(&[Impairment::Recovering(replica)]) } else { Time(0) };
        recovered.max(self.ended(&[Impairment::RolledBack(replica), Impairment::Disk(replica)]))
    }

    fn update(&mut self, world: &WorldView) {
        let mut lasting: Vec<Impairment> =
            world.network.cuts().iter().map(|(from, to)| Impairment::Cut(*from, *to)).collect();
        let mut add_if = |is_on: bool, impairment: Impairment| {
            if is_on {
                lasting.push(impairment);
            }
        };
        let (loss, latency) = (world.network.loss_rate(), world.network.latency());
        let max_delay_ms = if loss > 0.0 { FAST_MS } else { TOLERATED_MS };
        add_if(loss > MAX_LOSS || !is_within(latency, max_delay_ms), Impairment::Network);
        add_if(loss > 0.0 || !is_within(latency, FAST_MS), Impairment::Degraded);
        add_if(loss > 0.0 || world.network.damage_rate() > 0.0, Impairment::Gossip);
        let tolerated_factor =
            if loss == 0.0 && *latency == Latency::NETWORK { TOLERATED_FACTOR } else { 1.0 };
        for &node in world.hosts.ids() {
            let disk = Impairment::Disk(node);
            add_if(world.hosts.is_down(node), Impairment::Absent(node));
            // Healing the disk does not revive a log that has failed, so then this lasts until the
            // process ends.
            add_if(
                world.hosts.wal_error(node).is_some() && self.ended(&[disk]) == Time::NEVER,
                disk,
            );
            add_if(world.faults.has_rotten_record(node), disk);
            add_if(world.hosts.has_lost_vote(node), Impairment::RolledBack(node));
            add_if(world.hosts.is_recovering(node), Impairment::Recovering(node));
            for fault in world.faults.active_on(node, world.hosts) {
                let impairment = match fault {
                    Fault::Disk { fault: Some(DiskFault::Full | DiskFault::Failing), .. } => disk,
                    Fault::Slow { factor, .. } if factor <= tolerated_factor => {
                        Impairment::Degraded
                    }
                    Fault::Disk { .. } | Fault::Pause { .. } | Fault::Slow { .. } => {
                        Impairment::Absent(node)
                    }
                    _ => continue,
                };
                add_if(true, impairment);
            }
        }

        // Every impairment ends. Those that still last are then set back to `NEVER`.
        for (impairment, ended) in self.ended.iter_mut().filter(|(_, ended)| **ended == Time::NEVER)
        {
            // A commit that began on a slow node takes all its time.
            let slow_until = if let Impairment::Absent(node) = impairment {
                world.slow_until(*node)
            } else {
                None
            };
            *ended = slow_until.unwrap_or_default().max(world.now);
        }
        self.ended.extend(lasting.into_iter().map(|impairment| (impairment, Time::NEVER)));
    }
}

/// Returns true for a get, and for a delete. A delete reads first, which may use up its time.
fn began_with_read(answer: &ClientAnswer) -> bool {
    answer.written.as_ref().is_none_or(|entry| entry.value.is_none())
}

/// Returns true if a message takes at most `max_ms`. With an exponential tail, the mean must be at
/// most [`FAST_MS`].
fn is_within(latency: &Latency, max_ms: f64) -> bool {
    match latency {
        Latency::Constant { ms } | Latency::Uniform { to: ms, .. } => *ms <= max_ms,
        Latency::Exponential { rate } => 1.0 / rate <= FAST_MS,
        other => *other == Latency::NETWORK,
    }
}

/// Operations must still succeed if this share of messages is lost. They try twenty times in their
/// second.
const MAX_LOSS: f64 = 0.1;
/// The longest delay of a message with which that holds.
const FAST_MS: f64 = 5.0;
/// The longest delay if no message is lost. An operation then has time for ten round trips.
const TOLERATED_MS: f64 = 50.0;
/// The most that a node may be slower in an otherwise sound network. A message then takes 10 ms,
/// and a sync 20 ms.
const TOLERATED_FACTOR: f64 = 20.0;
/// The latest hedge with which a read must get past a silent replica in time.
const MAX_HEDGE: Duration = Duration::from_millis(50);
/// No work of a node takes this many steps without a pause.
const MAX_TIMER_BURST: u32 = 1_000;
