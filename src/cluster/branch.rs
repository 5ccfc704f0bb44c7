//! Replays that continue with other random numbers from some moment on, and record the bad endings for clients.
//!
//! A run is a sequence of numbered moments: a command begins, an event is played, a message is sent, a commit begins. A
//! [`Fork`] replaces every random generator just before one moment. So two forks at neighbouring moments differ only in
//! the luck of the moment between them.
//!
//! Caveat: a delay is drawn when its message is sent. Messages in flight and timers that are set keep their times.

use std::collections::BTreeMap;

use super::{Cluster, OpReport, OperationId, SimEvent, Simulation};
use crate::error::Error;
use crate::protocol::envelope::Envelope;
use crate::types::rng::RngStreams;
use crate::types::{Key, NodeId, Time, Version, escape, named_enum};

/// The point at which a replay leaves the original run.
#[derive(Clone, Copy, Debug)]
pub struct Fork {
    /// The first moment with other random numbers.
    pub moment: u64,
    /// The source of these numbers.
    pub streams: RngStreams,
}

named_enum! {
    /// A kind of bad ending, the worst first.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum BadEndingKind {
        /// An invariant does not hold.
        Violation = "violation",
        /// An acknowledged write is lost: to a conflict, a wrong clock, power losses or a forced removal.
        Lost = "lost",
        /// A read misses the newest write, which was acknowledged before the read began.
        Stale = "stale",
        /// A request is refused or times out.
        Refused = "refused",
    }
}

/// A bad ending. It is equal in all replays in which the same request ends in the same way.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct BadEnding {
    /// Its kind.
    pub kind: BadEndingKind,
    /// The request that it happened to.
    pub request: RequestName,
}

/// Names a request in every replay.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct RequestName {
    /// The number of its command; `None` for a write that was on disk at the start.
    pub command: Option<usize>,
    /// Its key; `None` stands for all requests of simulated clients, whose keys are random.
    pub key: Option<Key>,
}

/// The state and the results of one replay.
#[derive(Debug, Default)]
pub struct Branch {
    /// The number of moments so far.
    pub moments: u64,
    /// The first moment of each step.
    pub steps: Vec<u64>,
    /// Each bad ending, with the first moment after it and its time.
    pub endings: BTreeMap<BadEnding, (u64, Time)>,
    /// The moments that were asked for, each with its time and what happened.
    pub described: BTreeMap<u64, (Time, String)>,
    /// The point at which it leaves the original run, if it does.
    pub fork: Option<Fork>,
    pub(super) is_client_turn: bool,
    pub(super) command: Option<usize>,
    last_command: Option<usize>,
    /// The command that started the simulated clients.
    pub(super) clients_command: Option<usize>,
    open: BTreeMap<OperationId, RequestName>,
    acknowledged: BTreeMap<Key, BTreeMap<Version, RequestName>>,
}

impl Branch {
    /// Returns a replay that leaves the original run at `fork`.
    pub fn at(fork: Fork) -> Branch {
        Branch { fork: Some(fork), ..Branch::default() }
    }

    /// Returns an exact replay that describes these moments.
    pub fn describing(moments: impl Iterator<Item = u64>) -> Branch {
        Branch { described: moments.map(|moment| (moment, Default::default())).collect(), ..Branch::default() }
    }

    /// Records a bad ending, unless it is already known.
    pub fn note(&mut self, kind: BadEndingKind, request: RequestName, now: Time) {
        self.endings.entry(BadEnding { kind, request }).or_insert((self.moments, now));
    }

    pub(super) fn on_request(&mut self, id: OperationId, key: &Key) {
        let (command, key) = if self.is_client_turn { (self.clients_command, None) } else { (self.command, Some(key)) };
        if command.is_some() {
            self.open.insert(id, RequestName { command, key: key.cloned() });
        }
    }

    pub(super) fn on_error(&mut self, id: OperationId, error: &Error, now: Time) {
        // An unknown node is a typing mistake.
        if let Some(request) = self.open.remove(&id).filter(|_| !matches!(error, Error::UnknownNode { .. })) {
            self.note(BadEndingKind::Refused, request, now);
        }
    }

    fn newest_write(&self, key: &Key) -> Option<&RequestName> {
        self.acknowledged.get(key)?.values().next_back()
    }

    fn on_lost(&mut self, key: &Key, version: Version, now: Time) {
        if let Some(request) = self.acknowledged.get(key).and_then(|writes| writes.get(&version)) {
            self.note(BadEndingKind::Lost, request.clone(), now);
        }
    }
}

impl Cluster {
    /// Makes a cluster that was just opened a replay.
    pub(crate) fn start_branch(&mut self, mut branch: Branch) {
        for (key, history) in self.checkers.acks.keys() {
            let name = || RequestName { command: None, key: Some(key.clone()) };
            let writes = history.acked.iter().map(|write| (write.version, name()));
            branch.acknowledged.insert(key.clone(), writes.collect());
        }
        self.branch = Some(Box::new(branch));
    }

    /// Ends a replay, and returns its results.
    pub(crate) fn into_branch(self) -> Branch {
        *self.branch.unwrap_or_default()
    }

    /// Begins a step of a replay. Its requests are named by `command`, and ignored if that is `None`.
    pub(crate) fn begin_step(&mut self, command: Option<usize>, text: impl FnOnce() -> String) {
        self.with_branch(|branch, _| {
            (branch.command, branch.last_command) = (command, command.or(branch.last_command));
            branch.steps.push(branch.moments);
        });
        self.next_moment();
        self.describe_moment(|_| text());
    }

    /// Returns true between two steps of a replay if `ending` has happened or can no longer happen.
    pub(crate) fn has_decided(&self, ending: &BadEnding) -> bool {
        let (Some(branch), BadEnding { kind, request }) = (&self.branch, ending) else { return false };
        let is_over = |key| {
            branch.last_command >= request.command
                && branch.open.values().all(|open| open != request)
                && (*kind != BadEndingKind::Lost || branch.newest_write(key) != Some(request))
        };
        branch.endings.contains_key(ending) || request.key.as_ref().is_some_and(is_over)
    }

    #[inline]
    pub(super) fn with_branch(&mut self, act: impl FnOnce(&mut Branch, &Simulation)) {
        if let Some(branch) = &mut self.branch {
            act(branch, &self.simulation);
        }
    }

    #[inline]
    pub(super) fn next_moment(&mut self) {
        let Some(branch) = &mut self.branch else { return };
        branch.moments += 1;
        if let Some(fork) = branch.fork.filter(|fork| fork.moment == branch.moments - 1) {
            self.reseed(fork.streams);
        }
    }

    #[inline]
    pub(super) fn describe_moment(&mut self, text: impl FnOnce(&Simulation) -> String) {
        self.with_branch(|branch, simulation| {
            if let Some(description) = branch.described.get_mut(&branch.moments.wrapping_sub(1)) {
                *description = (simulation.now, text(simulation));
            }
        });
    }

    /// Replaces every generator. Nodes and clients that start later take theirs from `streams` too.
    #[cold]
    fn reseed(&mut self, streams: RngStreams) {
        self.streams = streams;
        self.simulation.network.reseed(&streams);
        self.disk_rng = streams.stream("disk");
        self.crash_rng = streams.stream("crash");
        if let Some(clients) = &mut self.workload.running {
            clients.rng = streams.stream("clients");
        }
        for node in self.simulation.nodes.running_mut() {
            node.set_rng(streams.stream(&format!("node {}", node.id().0)));
        }
    }

    /// Records the bad endings that come with an answer.
    pub(super) fn note_mishaps(&mut self, id: OperationId, key: &Key, answer: &Result<OpReport, Error>) {
        let Some(branch) = &mut self.branch else { return };
        let (acks, now) = (&self.checkers.acks, self.simulation.now);
        match answer.as_ref().map(|answer| (answer, branch.open.remove(&id))) {
            Err(error) => branch.on_error(id, error, now),
            Ok((OpReport::Read(read), Some(request))) if read.missed.is_some() => {
                branch.note(BadEndingKind::Stale, request, now);
            }
            Ok((OpReport::Written(write), Some(request))) => {
                branch.acknowledged.entry(key.clone()).or_default().insert(write.version, request);
                // One write causes at most one loss.
                let losses = acks.lost_to_conflict.newest.back().into_iter().chain(acks.lost_to_skew.newest.back());
                losses.for_each(|loss| branch.on_lost(&loss.key, loss.lost.version, now));
            }
            Ok(_) => {}
        }
    }

    /// Records the writes that power losses took from all nodes, and the newest writes of the keys that were `lost`
    /// with `removed` nodes.
    pub(super) fn note_lost_writes(&mut self, removed: &[NodeId], lost: &[Key]) {
        let Some(branch) = &mut self.branch else { return };
        let (acks, sim) = (&self.checkers.acks, &self.simulation);
        for request in lost.iter().filter_map(|key| branch.newest_write(key).cloned()).collect::<Vec<_>>() {
            branch.note(BadEndingKind::Lost, request, sim.now);
        }
        let held = sim.newest_versions(removed);
        for (key, history) in acks.keys().filter(|(_, history)| !history.may_be_gone(sim.now)) {
            let Some(write) = history.acked.as_ref().filter(|write| acks.is_destroyed(key, write)) else { continue };
            let mut down = sim.nodes.keys().filter(|id| sim.is_down(**id) && !removed.contains(id));
            if held.get(key) < Some(&write.version) && !down.any(|id| sim.topology.is_replica(*id, key.token())) {
                branch.on_lost(key, write.version, sim.now);
            }
        }
    }
}

impl Simulation {
    pub(super) fn describe_event(&self, event: &SimEvent) -> String {
        match event {
            SimEvent::Arrive { envelope, .. } => self.describe_message(envelope, "arrives"),
            SimEvent::Committed { node, .. } => format!("{} ends a write to its disk", self.label(*node)),
            SimEvent::Timer { node, .. } => format!("a timer of {} rings", self.label(*node)),
            SimEvent::ScheduledKill { node } | SimEvent::Crash { node, .. } => {
                format!("{} is killed", self.label(*node))
            }
            SimEvent::Reboot { node } => format!("{} starts again", self.label(*node)),
            SimEvent::ClientTimeout(_) => "a client gives up".to_owned(),
            SimEvent::ClientRequest { .. } | SimEvent::ClientTurn => "a client sends a request".to_owned(),
        }
    }

    pub(super) fn describe_message(&self, envelope: &Envelope, fate: &str) -> String {
        let key = envelope.key().map(|key| format!(" {}", escape::abbreviated(key.bytes()))).unwrap_or_default();
        let (from, to) = (self.label(envelope.from), self.label(envelope.to));
        format!("message '{}{key}' from {from} to {to} {fate}", envelope.name())
    }
}

pub(super) fn takes(time: Time) -> String {
    format!("takes {:.2} ms", time.0 as f64 / 1_000.0)
}

#[cfg(test)]
mod tests;
