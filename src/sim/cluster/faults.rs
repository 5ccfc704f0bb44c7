//! The commands that inject and end faults. The [world](crate::world::faults) carries them out.

use std::task::Poll;

use kvsim_core::storage::wal::SyncPolicy;
use kvsim_core::types::{Duration, NodeId, Time};

use super::Cluster;
use crate::api::{
    DiskFault, Error, Fault, FaultInjection, FaultReport, HealReport, HealScope, PowerLossReport,
};
use crate::check::ack_history::loss_reports;
use crate::world::host::Host;
use crate::world::observation::Crash;

/// Five rounds of gossip.
const MIN_UPTIME: Duration = Duration::from_millis(500);

/// Fault injection. A method that takes a name returns E133 for an unknown node, and E136 if it
/// needs the node's process and the node is down.
impl Cluster {
    /// Kills a node's process. WAL records not yet handed to the operating system are lost.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    pub fn kill(&mut self, name: &str) -> Result<(), Error> {
        let id = self.changes.prepare_crash(&self.world, name)?;
        self.replies.before_crash(&self.world, id);
        self.world.crash(id, Crash::Kill, &mut self.observers);
        Ok(())
    }

    /// Draws `count` different nodes that are not down, each with the same chance. The seed decides
    /// which. Returns `None`, and draws nothing, if there are too few.
    pub fn draw_running_nodes(&mut self, count: usize) -> Option<Vec<String>> {
        let mut names: Vec<&str> = self.world.hosts.running().map(|(_, name, _)| name).collect();
        if count > names.len() {
            return None;
        }

        let mut drawn = Vec::new();
        for _ in 0..count {
            let index = self.world.victim_rng.below(names.len() as u64) as usize;
            drawn.push(names.swap_remove(index).to_owned());
        }
        Some(drawn)
    }

    /// Cuts a node's power. Its files lose a random part of the unsynced bytes, and may end in
    /// garbage.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down. A disk error leaves it down, with
    /// partly truncated files.
    pub fn power_loss(&mut self, name: &str) -> Result<(), Error> {
        self.cut_power(name).map(drop)
    }

    /// Cuts the network between `sides`, in both directions.
    ///
    /// A single side is cut off from all other nodes, including those that join later. With more
    /// sides, unlisted nodes can reach everyone. Partitions are cumulative. Returns E401 if a node
    /// is on two sides.
    pub fn partition(&mut self, sides: &[Vec<impl AsRef<str>>]) -> Result<(), Error> {
        let sides = sides.iter().map(|side| owned_names(side)).collect();
        self.inject(Fault::Partition { sides, is_one_way: false }).map(drop)
    }

    /// Like [`Cluster::partition`], but loses only the messages that the nodes in `from` send to
    /// the nodes in `to`.
    pub fn partition_one_way(
        &mut self,
        from: &[impl AsRef<str>],
        to: &[impl AsRef<str>],
    ) -> Result<(), Error> {
        let sides = vec![owned_names(from), owned_names(to)];
        self.inject(Fault::Partition { sides, is_one_way: true }).map(drop)
    }

    /// Drops `percent` of all messages; 0 ends the fault.
    pub fn drop_messages(&mut self, percent: f64) {
        self.world.drop_messages(percent, &mut self.observers);
    }

    /// Makes a node's messages and commits take `factor` times as long; 1 ends the fault.
    pub fn slow(&mut self, name: &str, factor: f64) -> Result<(), Error> {
        self.world.slow(name, factor, &mut self.observers).map(drop)
    }

    /// Sets a node's clock `us` microseconds ahead of virtual time, or behind it if negative; 0
    /// ends the fault.
    pub fn skew(&mut self, name: &str, us: i64) -> Result<(), Error> {
        self.world.skew(name, us, &mut self.observers).map(drop)
    }

    /// Sets or clears a node's disk fault. A failed WAL stays stopped until the node restarts.
    pub fn set_disk(&mut self, name: &str, fault: Option<DiskFault>) -> Result<(), Error> {
        self.world.set_disk(name, fault, &mut self.observers).map(drop)
    }

    /// Pauses a node's process. Up to 10,000 messages to it are queued until it resumes. Returns
    /// E136 if it is already paused.
    pub fn pause(&mut self, name: &str) -> Result<(), Error> {
        self.world.pause(name, &mut self.observers).map(drop)
    }

    /// Resumes a paused node, which handles all waiting events at once. Returns E136 if it is not
    /// paused.
    pub fn resume(&mut self, name: &str) -> Result<(), Error> {
        self.resume_node(name).map(drop)
    }

    /// Ends the faults in `scope`. Does not restart nodes.
    pub fn heal(&mut self, scope: HealScope) {
        self.heal_faults(scope);
    }

    /// Runs events while a node that is stopping `must_wait`. Returns false if another fault has
    /// ended its process meanwhile.
    fn keep_stopping(&mut self, id: NodeId, must_wait: impl Fn(&Host, Time) -> bool) -> bool {
        self.run_until(|Cluster { world, .. }| match world.hosts.get(id) {
            Some(host) if host.is_stopping() && must_wait(host, world.now) => Poll::Pending,
            host => Poll::Ready(host.is_some_and(Host::is_stopping)),
        })
    }
}

impl FaultInjection for Cluster {
    fn kill_node(&mut self, name: &str) -> Result<(), Error> {
        self.kill(name)
    }

    fn stop_node(&mut self, name: &str) -> Result<bool, Error> {
        let id = self.world.hosts.find_running(name)?;
        if self.world.faults.is_paused(id) {
            return Err(Error::NodePaused { label: name.to_owned() });
        }
        let Some(process) = self.world.hosts.process_mut(id) else { return Ok(false) };
        process.is_stopping = true;

        // The others heed a goodbye only from a process that they have heard of. Unlike a real one,
        // a simulated process may be only microseconds old.
        let known_at = process.started + MIN_UPTIME;
        if !self.keep_stopping(id, |_, now| now < known_at) {
            return Ok(false);
        }
        self.with_node(id, |node, now| node.leave(now));
        // Each request ends at its timeout.
        if !self.keep_stopping(id, |host, _| host.is_coordinating()) {
            return Ok(false);
        }

        // As after a change to this policy, the log is synced, and says that it has every write.
        let boot = self.world.dir.boot_id(name);
        let process = self.world.hosts.process_mut(id);
        let is_synced =
            process.is_some_and(|it| it.node.set_sync(SyncPolicy::Always, boot).is_ok());
        self.kill(name)?;
        Ok(is_synced)
    }

    fn cut_power(&mut self, name: &str) -> Result<PowerLossReport, Error> {
        let id = self.changes.prepare_crash(&self.world, name)?;
        self.replies.before_crash(&self.world, id);
        // A store records a boot id only while it acknowledges unsynced writes.
        let syncs_always = self.world.hosts.store(id).is_some_and(|store| store.boot().is_none());
        let unsynced_bytes = self.world.cut_power(id, &mut self.observers)?;
        Ok(PowerLossReport { node: name.to_owned(), unsynced_bytes, syncs_always })
    }

    fn inject(&mut self, fault: Fault) -> Result<FaultReport, Error> {
        let Cluster { world, observers, .. } = self;
        match fault {
            Fault::Partition { sides, is_one_way } => {
                world.partition(&sides, is_one_way, observers)
            }
            Fault::Drop { percent } => Ok(world.drop_messages(percent, observers)),
            Fault::Duplicate { percent } => Ok(world.duplicate_messages(percent, observers)),
            Fault::Latency(latency) => Ok(world.set_latency(latency, observers)),
            Fault::Slow { node: name, factor } => world.slow(&name, factor, observers),
            Fault::Skew { node: name, us } => world.skew(&name, us, observers),
            Fault::Pause { node: name } => world.pause(&name, observers),
            Fault::ScheduledKill { node: name, at, power_loss } => {
                world.kill_at(&name, at, power_loss, observers)
            }
            Fault::Disk { node: name, fault } => world.set_disk(&name, fault, observers),
        }
    }

    fn resume_node(&mut self, name: &str) -> Result<FaultReport, Error> {
        let (report, waiting) = self.world.resume(name, &mut self.observers)?;
        self.observers.expect_gossip();
        for event in waiting {
            self.play(event);
        }
        Ok(report)
    }

    fn heal_faults(&mut self, scope: HealScope) -> HealReport {
        let ended: Vec<Fault> =
            self.world.faults().into_iter().filter(|fault| fault.is_in(scope)).collect();
        self.observers.expect_gossip();

        // Paused nodes resume last, so that they find the cluster healthy.
        for fault in &ended {
            self.world.end_fault(fault, &mut self.observers);
        }
        for fault in &ended {
            if let Fault::Pause { node: name } = fault {
                // This fails if resuming an earlier node has completed this node's removal.
                let _ = self.resume(name);
            }
        }

        // Report all new conflicts: writes that were accepted without seeing each other, of which
        // one has won. While a partition remains, each side keeps its own version, so none has won.
        let (conflict_count, conflicts) = if self.world.network.is_partitioned() {
            (0, Vec::new())
        } else {
            self.observers.checkers.acks.report_all_conflicts()
        };

        let notes = self.notes_after_heal(scope, &ended);
        let conflicts = loss_reports(&self.world, conflicts.iter());
        HealReport { ended, conflicts, conflict_count, notes }
    }
}

impl Cluster {
    /// Returns notes on the effects that outlast the `ended` faults: stopped WALs and busy disks,
    /// nodes that are still down, and versions that a skewed clock has put into the future.
    fn notes_after_heal(&self, scope: HealScope, ended: &[Fault]) -> Vec<String> {
        let mut notes = Vec::new();
        if matches!(scope, HealScope::Disk | HealScope::All) {
            notes.extend(self.world.hosts.ids().filter_map(|id| self.world.disk_note(*id)));
        }
        if scope == HealScope::All {
            // Suggest no restart for a node that `removenode --force` is removing.
            let given_up = self.world.hosts.given_up();
            for name in self.world.hosts.down_nodes() {
                if !given_up.contains(&name) {
                    notes.push(format!("{name} is still down; `restart {name}` brings it back"));
                }
            }
        }
        if ended.iter().any(|fault| matches!(fault, Fault::Skew { .. })) {
            notes.extend(self.world.future_versions_note());
        }
        notes
    }
}

fn owned_names(names: &[impl AsRef<str>]) -> Vec<String> {
    names.iter().map(|name| name.as_ref().to_owned()).collect()
}
