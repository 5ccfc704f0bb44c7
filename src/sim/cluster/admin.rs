//! Admin commands: add or remove nodes, restart a node, repair the replicas, delete all data.
//!
//! Every command runs as an [`AdminJob`], which is polled between events. The blocking methods run
//! events until the job is done. Campaigns poll several jobs at once, so each job receives its own
//! result, and a job that had to wait is validated again in case the ring has changed.

pub(super) mod job;
pub(super) mod settle;
pub(super) mod validate;
mod voters;
pub(super) mod wait;

use self::job::AdminJob;
use super::Cluster;
use crate::api::{AdminCommand, AdminResult, Error, RepairReport, RestartReport, RingChangeReport};

impl Cluster {
    /// Like [`Cluster::force_remove_node`], for several nodes in one change.
    ///
    /// Several nodes can leave together only when all of them are down. Removing them one by one
    /// may be impossible, because each removal could need the others.
    #[doc(hidden)]
    pub fn force_remove_nodes(
        &mut self,
        names: &[impl AsRef<str>],
    ) -> Result<RingChangeReport, Error> {
        let names = names.iter().map(|name| name.as_ref().to_owned()).collect();
        self.run_removal(AdminCommand::RemoveNodes { names, force: true })
    }

    /// Runs an [`AdminCommand::RemoveNodes`] until it is done.
    pub(super) fn run_removal(&mut self, removal: AdminCommand) -> Result<RingChangeReport, Error> {
        let result = self.run_admin(removal)?;
        if let AdminResult::Removed(report) = result {
            Ok(report)
        } else {
            unreachable!("{result:?}")
        }
    }

    /// Restarts a node that is down or whose WAL has failed. The node replays its WAL and hands
    /// over the ranges that it no longer owns.
    ///
    /// # Errors
    /// E136 if the node is up, or a forced removal has given up on it. E101, E102 and others if its
    /// WAL is corrupt or missing, in which case the node stays down.
    pub fn restart(&mut self, name: &str) -> Result<RestartReport, Error> {
        let result = self.restart_together(&[name.to_owned()], &mut |_| {}).remove(0)?;
        if let AdminResult::Restarted(report) = result {
            Ok(report)
        } else {
            unreachable!("{result:?}")
        }
    }

    /// Runs anti-entropy repair: the replicas of every range compare digests and exchange the
    /// versions that differ.
    ///
    /// Unresponsive nodes are skipped and listed in the report. Afterwards, tombstones that all
    /// replicas of a range hold may be purged.
    ///
    /// # Errors
    /// E135 if there are no nodes, E136 if none responds, E301 during a ring change.
    pub fn repair(&mut self) -> Result<RepairReport, Error> {
        let result = self.run_admin(AdminCommand::Repair)?;
        if let AdminResult::Repaired(report) = result {
            Ok(report)
        } else {
            unreachable!("{result:?}")
        }
    }

    /// Like [`Cluster::repair`], but first appoints new voters if all members run and cannot elect
    /// a leader.
    #[doc(hidden)]
    pub fn force_repair(&mut self) -> Result<AdminResult, Error> {
        self.run_admin(AdminCommand::ForceRepair)
    }

    /// Deletes all keys on all nodes with one topology entry. Returns the number of keys that were
    /// visible.
    #[doc(hidden)]
    pub fn clear_data(&mut self) -> Result<u64, Error> {
        let result = self.run_admin(AdminCommand::ClearData)?;
        if let AdminResult::Cleared(keys) = result { Ok(keys) } else { unreachable!("{result:?}") }
    }

    /// Starts a command and plays events until it is done.
    pub(super) fn run_admin(&mut self, command: AdminCommand) -> Result<AdminResult, Error> {
        let mut job = self.start_admin(command)?;
        self.run_until(|cluster| job.poll(cluster))
    }

    /// Validates a command and starts it, without advancing virtual time.
    #[doc(hidden)]
    pub fn start_admin(&mut self, command: AdminCommand) -> Result<AdminJob, Error> {
        AdminJob::start(self, command)
    }

    /// Like [`Cluster::add_node`], but returns as soon as the leader has begun the change.
    #[doc(hidden)]
    pub fn start_add_node(&mut self, name: &str, weight: f64) -> Result<(), Error> {
        AdminJob::launch(
            self,
            AdminCommand::AddNode { name: name.to_owned(), weight, zone: None, via: None },
        )
    }

    /// Like [`Cluster::remove_node`], but returns as soon as the leader has begun the change.
    #[doc(hidden)]
    pub fn start_remove_node(&mut self, name: &str) -> Result<(), Error> {
        let names = vec![name.to_owned()];
        AdminJob::launch(self, AdminCommand::RemoveNodes { names, force: false })
    }

    /// Like [`Cluster::force_remove_node`], but returns as soon as the leader has begun the change.
    #[doc(hidden)]
    pub fn start_force_remove_node(&mut self, name: &str) -> Result<(), Error> {
        let names = vec![name.to_owned()];
        AdminJob::launch(self, AdminCommand::RemoveNodes { names, force: true })
    }
}

#[cfg(test)]
mod tests;
