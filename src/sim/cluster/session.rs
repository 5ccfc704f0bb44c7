//! Session support: interrupting commands, waiting for their [effects](super::effects), and shutting down.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use kvsim_core::types::{Duration, ErrorCode, Key, Time};

use super::Cluster;
use super::effects::{Effects, find_misjudged, is_electing, is_misjudged};
use super::interrupt::{InterruptState, ReplayPoint};
use crate::api::{Error, HealScope, WriteReport};

/// The longest wait. Gossip and an election together need less, unless faults disturb them.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// The time between two looks for unfinished work. Each visits all nodes.
const POLL_EVERY: Duration = Duration::MILLISECOND;

impl Cluster {
    /// Makes `flag` interrupt [`advance`](Cluster::advance) and admin commands. They stop between two events, so the
    /// cluster stays consistent. Full key scans, and a restart that is still replaying its WAL, end without a result.
    #[doc(hidden)]
    pub fn set_interrupt(&mut self, flag: Arc<AtomicBool>) {
        self.world.interrupt = flag;
    }

    /// Marks the start of a command. A replayed command stops at `planned`.
    #[doc(hidden)]
    pub fn begin_command(&mut self, planned: Option<ReplayPoint>) {
        self.interrupt = InterruptState::new(planned);
        self.replies.begin_command();
        self.observers.effects = Some(Effects::default());
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.between_commands(&self.world);
        }
    }

    /// Returns the poll at which the last command was interrupted, if it was, and its number of polls.
    #[doc(hidden)]
    pub fn stopped(&self) -> (Option<u64>, u64) {
        self.interrupt.stopped()
    }

    /// Waits up to ten virtual seconds for the direct effects since [`Cluster::begin_command`]. Before the first
    /// command, waits for the cluster to start up.
    #[doc(hidden)]
    pub fn await_effects(&mut self) {
        let Effects { needs_gossip, needs_leader, .. } =
            *self.observers.effects.get_or_insert_with(Effects::of_opening);
        let deadline = self.world.now.plus(MAX_WAIT);

        let awaits_replica = |Cluster { world, observers, workload, .. }: &Cluster| {
            observers.effects.as_ref().is_some_and(|effects| effects.awaits_replica(world, workload.is_running()))
        };
        // Like the wait for the client's answer, this short one ignores Ctrl-C.
        while awaits_replica(self) && self.step_before(deadline) {}
        while needs_leader && is_electing(&self.world) && !self.is_interrupted() && self.step_before(deadline) {}

        // A search takes O(nodes²), so it is not repeated after each event.
        while needs_gossip && let Some((observer, node)) = find_misjudged(&self.world) {
            while is_misjudged(&self.world, observer, node) {
                if self.is_interrupted() || !self.step_before(deadline) {
                    return;
                }
            }
        }
    }

    fn step_before(&mut self, deadline: Time) -> bool {
        self.world.has_event_by(deadline) && self.step_until_stop()
    }

    /// Adds to `report` the replicas that stored the write after it was acknowledged.
    #[doc(hidden)]
    pub fn add_late_replicas(&self, report: &mut WriteReport) {
        let Ok(key) = Key::new(&report.key) else { return };
        let has_write = |node| match self.world.held_of(node, &key) {
            Some((version, is_written)) if version == report.version => is_written,
            // An update that was retried keeps its id under a newer version.
            _ => self.world.entry_at(node, &key).flatten().is_some_and(|entry| entry.id() == report.version),
        };
        let others = report.replicas.iter().filter(|node| !report.acks.contains(node));
        report.late = others.filter(|node| self.world.find(node).is_ok_and(has_write)).cloned().collect();
    }

    /// Fsyncs the real files, unless the policy is `never`. The REPL calls this before each prompt.
    ///
    /// This fsync is invisible to the nodes, so a simulated power loss still discards their unsynced bytes.
    #[doc(hidden)]
    pub fn sync_host(&mut self) -> Result<(), Error> {
        self.world.sync_host()
    }

    /// Stops the clients, gives requests, hints and a ring change up to ten virtual seconds to finish, and runs the
    /// compactions that are due. An interrupt skips the rest. Call [`Cluster::close`] afterwards in any case.
    ///
    /// # Errors
    /// A real disk has failed meanwhile, so `close` cannot fsync its WAL.
    #[doc(hidden)]
    pub fn shut_down(&mut self) -> Result<(), Error> {
        let healthy = self.world.ids_where(|id, _| self.world.is_responsive(id) && self.world.is_readable(id));
        let deadline = self.world.now.plus(MAX_WAIT);
        self.workload.end_arrivals(&mut self.world);
        while self.has_unfinished_work() && self.world.now < deadline && !self.is_interrupted() {
            self.advance_part(self.world.now.plus(POLL_EVERY));
        }

        // Injected faults end with the session. They must not keep the real files from being synced.
        self.heal(HealScope::Disk);
        for store in healthy.iter().filter_map(|id| self.world.store(*id)) {
            // A failed compaction leaves the log as it was, or stops it.
            let _ = store.finish_compactions(|| self.is_interrupted());
        }

        // A log on a full disk has synced what it acknowledged.
        let failed = healthy.into_iter().filter(|id| self.world.has_real_disk_failure(*id));
        let error = failed.filter_map(|id| self.world.wal_error(id)).find(|it| it.code() != ErrorCode::DiskFull);
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Fsyncs and closes every healthy WAL, and returns how many there were.
    #[doc(hidden)]
    pub fn close(self) -> Result<usize, Error> {
        let closed = self.world.seal_logs();
        self.world.save_marks();
        self.world.note_closed();
        closed
    }

    fn has_unfinished_work(&self) -> bool {
        let world = &self.world;
        let mut running = world.processes().filter(|(id, _)| world.is_responsive(*id));
        let has_work = running.any(|(id, process)| {
            let can_take = |to| world.is_responsive(to) && world.is_readable(to) && !world.are_partitioned(id, to);
            process.node.operations().next().is_some() || process.node.hints().targets().any(can_take)
        });
        let is_changing = !self.changes.is_idle() && self.changes.blocked(world).is_none();
        has_work || is_changing || self.workload.is_running() || !world.clients.open.is_empty()
    }
}
