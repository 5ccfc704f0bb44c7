//! The loops around [`Cluster::step`]: each runs events until a time, a reply or a command's
//! [effects](super::effects).
//!
//! Most loops can end early, by an *interrupt*: Ctrl-C, or the [`ReplayPoint`] that
//! `interrupt.planned` sets for a replayed command. A replay point is a virtual time, or a number
//! of calls to `is_interrupted`.

use std::mem;
use std::task::Poll;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Duration, ErrorCode, Time};

use super::effects::{Effects, find_misjudged, is_electing, is_misjudged};
use super::{Cluster, ReplayPoint};
use crate::api::{Error, EventReport, HealScope, OpReport};
use crate::world::observation::{Observation, Sink};

/// The longest wait for a command's effects, or for a shutdown. Gossip and an election together
/// need less, unless faults disturb them.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The time between two searches for unfinished work in a shutdown. Each visits all nodes.
const POLL_EVERY: Duration = Duration::MILLISECOND;

/// The longest virtual time that one `step` takes. Idle nodes only gossip, and the trace does not
/// keep that.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Runs events until `poll` is ready.
    pub(super) fn run_until<T>(&mut self, mut poll: impl FnMut(&mut Cluster) -> Poll<T>) -> T {
        loop {
            match poll(self) {
                Poll::Ready(result) => return result,
                Poll::Pending => {
                    assert!(self.step(), "a pending request has a timer or a message in the queue")
                }
            }
        }
    }

    /// Runs events until a started operation has finished.
    #[doc(hidden)]
    pub fn wait(&mut self, id: OperationId) -> Result<OpReport, Error> {
        self.run_until(|cluster| match cluster.take_answer(id) {
            Some(answer) => Poll::Ready(answer),
            None => Poll::Pending,
        })
    }

    /// Like [`Cluster::advance`], but calls `progress` with the virtual time after each event. An
    /// interrupt stops both.
    #[doc(hidden)]
    pub fn advance_with_progress(&mut self, duration: Duration, mut progress: impl FnMut(Time)) {
        let end = self.world.now + duration;
        let until = if let Some(ReplayPoint::Time(at)) = self.interrupt.planned {
            end.min(at)
        } else {
            end
        };
        self.world.expect_time(until);
        while self.world.queue.has_event_by(until) {
            if self.is_interrupted() {
                // After Ctrl-C, finish this instant, so that a shorter `advance` does the same.
                if !matches!(self.interrupt.planned, Some(ReplayPoint::Time(_))) {
                    self.advance_part(self.world.now);
                }
                return self.world.end_wait();
            }
            self.step();
            progress(self.world.now);
        }

        // No event is left before `until`, but the clock has yet to get there.
        self.advance_part(until);
    }

    /// Advances virtual time to `until`, ignoring interrupts. A time in the past changes nothing.
    #[doc(hidden)]
    pub fn advance_part(&mut self, until: Time) {
        while self.world.queue.has_event_by(until) {
            self.step();
        }
        self.observers.observe(&self.world, Observation::Stepping);
        self.world.move_clock(until);
    }

    /// Runs the next event, and returns true if there was one. If a replayed command must stop at a
    /// time before that event, only moves the clock to that time, and returns false.
    pub(super) fn step_until_stop(&mut self) -> bool {
        if let Some(ReplayPoint::Time(at)) = self.interrupt.planned
            && !self.world.queue.has_event_by(at)
        {
            self.advance_part(at);
            return false;
        }
        self.step()
    }

    /// Like [`Cluster::step_until_stop`], but only for an event that is due by `deadline`.
    fn step_before(&mut self, deadline: Time) -> bool {
        self.world.queue.has_event_by(deadline) && self.step_until_stop()
    }

    /// Returns true if the running command should stop: Ctrl-C was pressed, or its [`ReplayPoint`]
    /// is reached.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupt.poll(&self.world)
    }

    /// Runs a command up to its first wait, and lets it continue in the background. Unlike an
    /// interrupt, this does not cut short the work before that wait, such as WAL replay.
    #[doc(hidden)]
    pub fn without_waiting<T>(&mut self, command: impl FnOnce(&mut Cluster) -> T) -> T {
        let never_waited = mem::replace(&mut self.interrupt.never_waits, true);
        let result = command(self);
        self.interrupt.never_waits = never_waited;
        result
    }

    /// Runs until the trace has `count` new events, and returns them.
    ///
    /// It returns more if one step adds several, and fewer after [`STEP_TIMEOUT`] or an interrupt.
    #[doc(hidden)]
    pub fn step_events(&mut self, count: u64) -> Vec<EventReport> {
        let before = self.observers.trace.total();
        let until = self.world.now + STEP_TIMEOUT;
        while self.observers.trace.total() - before < count && self.world.queue.has_event_by(until)
        {
            if self.is_interrupted() || !self.step_until_stop() {
                break;
            }
        }

        let added = (self.observers.trace.total() - before) as usize;
        self.inspect().last_events(added, None, None).expect("only a node filter can fail")
    }

    /// Runs events until the current operations have heard from all their replicas or timed out.
    #[doc(hidden)]
    pub fn finish_operations(&mut self) {
        // Operations that start later are not waited for. Simulated clients would keep starting new
        // ones.
        let Some(newest) = self.running_operations().max() else { return };
        while self.running_operations().any(|operation| operation <= newest) {
            if !self.step_until_stop() {
                break;
            }
        }
    }

    /// Returns the client operations that the responsive nodes coordinate.
    fn running_operations(&self) -> impl Iterator<Item = OperationId> {
        self.world
            .hosts
            .processes()
            .filter(|(id, _)| self.world.is_responsive(*id))
            .flat_map(|(_, process)| process.node.operations())
            .filter(|operation| *operation != OperationId::BACKGROUND)
    }

    /// Stops the simulated clients from sending, and runs events until their last request has
    /// finished. An interrupt ends only that wait. Returns false if no clients are running.
    #[doc(hidden)]
    pub fn stop_clients(&mut self) -> bool {
        let were_running = self.workload.is_running();
        self.workload.end_arrivals(&mut self.world);
        // This ends, because each attempt has a timeout and none is repeated.
        while self.workload.is_running() && !self.is_interrupted() {
            self.step_until_stop();
        }
        were_running
    }

    /// Runs events until the simulated clients have ended. Endless ones begin no further request,
    /// but unlike stopped ones they finish their retries, without which more would fail. Calls
    /// `progress` with the virtual time after each event. An interrupt ends the wait.
    #[doc(hidden)]
    pub fn finish_clients(&mut self, mut progress: impl FnMut(Time)) {
        self.workload.end_endless_load(&mut self.world);
        // `ycsb-load` and a trace end at a time that is not known in advance.
        if let Some(end) = self.workload.end()
            && end < Time::NEVER
        {
            self.world.expect_time(end);
        }
        while self.workload.is_running() && !self.is_interrupted() {
            self.step_until_stop();
            progress(self.world.now);
        }
        self.world.end_wait();
    }

    /// Waits up to ten virtual seconds for the direct effects since
    /// [`begin_command`](super::SessionControl::begin_command). Before the first command, waits for
    /// the cluster to start up.
    #[doc(hidden)]
    pub fn await_effects(&mut self) {
        let Effects { needs_gossip, needs_leader, .. } =
            *self.observers.effects.get_or_insert_with(Effects::for_opening);
        let deadline = self.world.now + MAX_WAIT;

        // Wait for the replicas that still owe a reply. Like the wait for the client's answer, this
        // short one ignores Ctrl-C.
        while self.awaits_replica() {
            if !self.step_before(deadline) {
                break;
            }
        }

        while needs_leader && is_electing(&self.world) {
            if self.is_interrupted() || !self.step_before(deadline) {
                break;
            }
        }

        // Wait until no `observer` believes a reachable `node` dead. Finding such a pair takes
        // O(nodes²), so wait for one pair at a time instead of searching after each event.
        while needs_gossip && let Some((observer, node)) = find_misjudged(&self.world) {
            while is_misjudged(&self.world, observer, node) {
                if self.is_interrupted() || !self.step_before(deadline) {
                    return;
                }
            }
        }
    }

    fn awaits_replica(&self) -> bool {
        let Some(effects) = &self.observers.effects else { return false };
        effects.awaits_replica(&self.world, self.workload.is_running())
    }

    /// Stops the clients, gives requests, hints and a ring change up to ten virtual seconds to
    /// finish, and runs the compactions that are due. An interrupt skips the rest. Call
    /// [`Cluster::close`] afterwards in any case.
    ///
    /// # Errors
    /// A real disk has failed meanwhile, so `close` cannot fsync its WAL.
    #[doc(hidden)]
    pub fn shut_down(&mut self) -> Result<(), Error> {
        let world = &self.world;
        let healthy_nodes =
            world.hosts.ids_where(|id, _| world.is_responsive(id) && world.hosts.is_readable(id));

        let deadline = self.world.now + MAX_WAIT;
        self.workload.end_arrivals(&mut self.world);
        while self.has_unfinished_work() && self.world.now < deadline && !self.is_interrupted() {
            self.advance_part(self.world.now + POLL_EVERY);
        }

        // Injected faults end with the session. They must not keep the real files from being
        // synced.
        self.heal(HealScope::Disk);
        for store in healthy_nodes.iter().filter_map(|id| self.world.hosts.store(*id)) {
            // A failed compaction leaves the WAL as it was, or stops it, which the next loop sees.
            let _ = store.finish_compactions(|| self.is_interrupted());
        }

        for id in healthy_nodes {
            // A full disk is no error here, because its WAL has synced all acknowledged writes.
            if self.world.hosts.has_real_disk_failure(id)
                && let Some(error) = self.world.hosts.wal_error(id)
                && error.code() != ErrorCode::DiskFull
            {
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Returns true while clients, operations, deliverable hints or a ring change are left.
    fn has_unfinished_work(&self) -> bool {
        let world = &self.world;
        for (id, process) in world.hosts.processes() {
            if !world.is_responsive(id) {
                continue;
            }
            let can_take_hint = |target| {
                world.is_responsive(target)
                    && world.hosts.is_readable(target)
                    && !world.network.are_partitioned(id, target)
            };
            let has_operations = process.node.operations().next().is_some();
            if has_operations || process.node.hints().targets().any(can_take_hint) {
                return true;
            }
        }

        let is_changing = !self.changes.is_idle() && self.changes.blocked(world).is_none();
        is_changing || self.workload.is_running() || !world.clients.open.is_empty()
    }
}
