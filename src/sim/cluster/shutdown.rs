//! The graceful end of a session whose data outlives it. Nodes that are down or paused stay so.

use kvsim_core::types::{Duration, ErrorCode};

use super::Cluster;
use super::effects::MAX_WAIT;
use crate::api::{Error, HealScope};

/// The time between two looks for unfinished work. Each visits all nodes.
const POLL_EVERY: Duration = Duration::MILLISECOND;

impl Cluster {
    /// Stops the clients, gives requests, hints and a ring change up to ten virtual seconds to finish, and runs the
    /// compactions that are due. An interrupt skips the rest. Call [`Cluster::close`] afterwards in any case.
    ///
    /// # Errors
    /// A real disk has failed meanwhile, so that `close` cannot sync its log.
    #[doc(hidden)]
    pub fn shut_down(&mut self) -> Result<(), Error> {
        let healthy = self.world.ids_where(|id, _| self.world.is_responsive(id) && self.world.is_readable(id));
        let deadline = self.world.now.plus(MAX_WAIT);
        self.end_arrivals();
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

    fn has_unfinished_work(&self) -> bool {
        let world = &self.world;
        let mut running = world.processes().filter(|(id, _)| world.is_responsive(*id));
        let has_work = running.any(|(id, process)| {
            let can_take = |to| world.is_responsive(to) && world.is_readable(to) && !world.are_partitioned(id, to);
            process.node.operations().next().is_some() || process.node.hints().targets().any(can_take)
        });
        let is_changing = !self.changes.is_idle() && self.changes.blocked(world).is_none();
        has_work || is_changing || self.workload.running.is_some() || !world.clients.open.is_empty()
    }
}
