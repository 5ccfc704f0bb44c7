//! The nodes' files: creating a cluster, and recovering one from its logs.
//!
//! A new cluster gets its first nodes in one step. Its directory counts as created once all their logs hold the first
//! topology; a start that is cut off earlier begins anew (see [`Directory`](crate::storage::directory::Directory)).
//!
//! Recovery reads only the logs. Each holds the last topology that its node adopted, and the newest of these wins.
//! Every node is brought to that topology, and a change that it names is resumed. A node directory that it does not
//! name is left over from a removal or a failed join, and is moved aside.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Cluster;
use super::admin::WaitTimer;
use super::world::disks::{ClusterDir, files_remain};
use super::world::host::Host;
use super::world::observation::{Observation, Sink};
use crate::api::{Error, OpenReport};
use crate::node::{Durability, NodeConfig};
use crate::protocol::election::HardState;
use crate::protocol::witness::Witness;
use crate::ring::Member;
use crate::ring::topology::{Stage, Topology, TopologyCache, founding_voters};
use crate::storage::StorageError;
use crate::storage::directory::{self, ClosedLogs, IncompleteLogs, LogState, LogSummary, Note};
use crate::storage::log::{Log, LogOptions, LogRecovery};
use crate::types::{MAX_NODES, NodeId, Time};

/// The result of reading all logs once.
#[derive(Debug, Default)]
struct ClusterScan {
    /// The newest topology in any log.
    newest: Option<Arc<Topology>>,
    /// The newest term in any log.
    term: u64,
    /// The newest time in any log.
    time: Time,
    cache: TopologyCache,
    closed: ClosedLogs,
    logs: BTreeMap<String, LogRecovery>,
    /// Node directories that the newest topology does not name.
    leftovers: Vec<String>,
}

impl ClusterDir {
    /// Reads every log once. An incomplete log is an error, unless it is left over from a removal.
    fn scan(&self, labels: &[String], options: &LogOptions) -> Result<ClusterScan, StorageError> {
        let mut scan = ClusterScan { closed: self.directory.closed_logs()?, ..ClusterScan::default() };
        let mut incomplete = IncompleteLogs::default();
        let mut without_log = Vec::new();
        for label in labels {
            if !Log::exists(&*self.disk(), label)? {
                without_log.push(label.clone());
            } else if let Err(error) = self.scan_log(label, options.clone(), &mut scan) {
                incomplete.defer(label, error)?;
            }
        }

        let members = scan.newest.as_ref().map(|newest| newest.nodes()).unwrap_or_default();
        let members: Vec<&str> = members.iter().map(|member| &*member.label).collect();
        incomplete.refuse_needed(&members)?;
        if scan.newest.is_none() {
            directory::expect_empty_cluster(Some(&self.directory), &without_log)?;
        }

        scan.leftovers = labels.iter().filter(|label| !members.contains(&label.as_str())).cloned().collect();
        Ok(scan)
    }

    /// Adds one log to `scan`, unless reading it fails.
    fn scan_log(&self, label: &str, options: LogOptions, scan: &mut ClusterScan) -> Result<(), StorageError> {
        let log = LogSummary::read(self.disk(), self.directory.log_identity(label), options)?;
        scan.time = scan.time.max(log.time);
        let vote = log.ballot.and_then(|encoded| HardState::decode(&encoded));
        scan.term = scan.term.max(vote.map_or(0, |vote| vote.term));

        let topology = log.topology.and_then(|encoded| scan.cache.decode(&encoded));
        if let Some(topology) = &topology {
            let state = LogState::new(topology.epoch(), &topology.encode(), log.recovery.last_sequence);
            scan.closed.check(label, state, log.is_recovering)?;
        }

        // `None` is below every epoch, so a log without a topology never wins.
        if scan.newest.as_ref().map(|newest| newest.epoch()) < topology.as_ref().map(|topology| topology.epoch()) {
            scan.newest = topology;
        }
        scan.logs.insert(label.to_owned(), log.recovery);
        Ok(())
    }
}

impl Cluster {
    /// Creates the first nodes of a new cluster, named `node1`, `node2` and so on.
    pub(super) fn create(&mut self) -> Result<(), Error> {
        let given = self.world.config.nodes;
        if given > MAX_NODES {
            return Err(Error::Setting { setting: "the number of nodes", given, least: 0, most: MAX_NODES });
        }

        let member = |id| Ok(Member { id: NodeId(id), label: format!("node{id}").into(), vnodes: self.vnodes(1.0)? });
        let members = (1..).take(given).map(member).collect::<Result<Vec<_>, Error>>()?;
        self.create_founders(&members)?;
        self.hurry_election();

        // The directory counts as created only now that all logs hold the first topology.
        self.world.dir.directory.finish_creation()?;
        Ok(self.world.dir.directory.set_has_nodes(given > 0)?)
    }

    /// Creates nodes in an empty ring. Each starts with a topology that names them all, so no data has to move.
    pub(super) fn create_founders(&mut self, members: &[Member]) -> Result<(), Error> {
        let Some(last) = members.last() else { return Ok(()) };

        let mut record = self.world.topology.record().clone();
        record.epoch = record.epoch.next();
        record.next_node = NodeId(last.id.0 + 1);
        record.voters = founding_voters(members);
        record.members = members.to_vec();

        let empty = std::mem::replace(&mut self.world.topology, Arc::new(Topology::new(record)));
        for member in members {
            let topology = Arc::clone(&self.world.topology);
            if let Err(error) = self.create_node(member, topology, None) {
                // The ring must not name a node that does not exist.
                self.world.topology = empty;
                return Err(error);
            }
        }
        Ok(())
    }

    /// Restarts the cluster from the node directories `labels`, and waits until it has settled.
    pub(super) fn recover(&mut self, labels: &[String], report: &mut OpenReport) -> Result<(), Error> {
        let mut scan = self.world.dir.scan(labels, &self.world.config.store_options().log)?;
        self.find_logs(&scan, report)?;

        // The note of the last close must go before any log grows. After a crash, that log would not match the note.
        self.world.dir.directory.forget_closed()?;
        self.start_recovered(&mut scan, report)?;

        // Leftovers go only now: the one log with the newest topology may belong to a node that has left.
        let has_nodes = scan.newest.as_ref().is_some_and(|newest| !newest.nodes().is_empty());
        // The files of the last node stay as long as FORMAT says that there is one.
        if self.world.dir.directory.set_has_nodes(has_nodes).is_ok() || has_nodes {
            for label in &scan.leftovers {
                if let Err(why) = self.world.dir.remove(label) {
                    report.notes.push(files_remain(label, &why));
                }
            }
        }

        let Some(newest) = scan.newest else { return Ok(()) };
        if newest.record().voters.is_empty() {
            self.appoint_voters()?;
            self.await_leader()?;
        }
        self.hurry_election();
        // All nodes have the newest topology now, which completes a clearing that only some logs had.
        self.observers.checkers.acks.on_cleared(newest.record().cleared_before);

        // The leader resumes the change that the topology names. If that removes the last node, no leader remains.
        if has_nodes {
            match self.await_leader() {
                Err(Error::Storage(StorageError::DiskFull { file })) => {
                    report.notes.push(self.become_read_only(&file).to_owned());
                    return Ok(());
                }
                Err(error) if !self.world.nodes.is_empty() => return Err(error),
                _ => {}
            }
        }
        let mut timer = WaitTimer::new(self.world.now);
        self.run_until(|cluster| cluster.poll_change(&mut timer, cluster.has_no_change()))?;

        let tasks_before = self.changes.tasks_ended;
        let nodes = self.world.ids_where(|_, _| true);
        let mut timer = WaitTimer::new(self.world.now);
        let notes = self.run_until(|cluster| cluster.poll_settled(&nodes, tasks_before, &mut timer))?;
        report.notes.extend(notes);
        Ok(())
    }

    /// Saves how far each log is synced. A failure is no error: older marks only miss more rollbacks.
    pub(super) fn save_marks(&self) {
        let directory = &self.world.dir.directory;
        let mut marks = Witness::from_text(&directory.read_note(Note::Marks).unwrap_or_default());

        // A node that is down cannot tell its mark, so it keeps the saved one.
        marks.retain(|node| self.world.nodes.contains_key(&node) && self.world.is_down(node));
        for (id, process) in self.world.processes() {
            if let Some(mark) = process.replica().mark() {
                marks.observe(id, process.node.run(), mark);
            }
        }

        let _ = directory.update_note(Note::Marks, &marks.to_text());
    }

    /// Notes where the logs end. The cluster must write nothing afterwards.
    pub(super) fn note_closed(&self) {
        let state = |host: &Host| Some((host.label.to_string(), host.process.as_ref()?.replica().synced_state()?));
        self.world.dir.directory.note_closed(&self.world.nodes.values().filter_map(state).collect());
    }

    /// Reports the log of each node that the newest topology names. Refuses or replaces one that is missing.
    fn find_logs(&self, scan: &ClusterScan, report: &mut OpenReport) -> Result<(), Error> {
        let Some(newest) = &scan.newest else { return Ok(()) };
        for member in newest.nodes() {
            let label = &*member.label;
            let is_joiner = !newest.record().members.contains(&member);

            // A member's log holds at least a topology, so an empty log is not the one that it left.
            match scan.logs.get(label).filter(|log| log.records > 0 || is_joiner) {
                Some(log) => {
                    report.notes.extend(log.note(label));
                    report.recovered.push((label.to_owned(), log.records));
                }
                // The old owners still hold all that a joiner may have acknowledged, and it is copied again.
                None if is_joiner && matches!(newest.stage(), Some(Stage::Fencing | Stage::Copying)) => {
                    self.world.dir.directory.vacate_if_removed(label)?;
                }
                None => report.notes.push(self.replace_log(label)?),
            }
        }
        Ok(())
    }

    /// Starts every node that the newest topology names, and brings it to that topology.
    fn start_recovered(&mut self, scan: &mut ClusterScan, report: &mut OpenReport) -> Result<(), Error> {
        let Some(newest) = &scan.newest else { return Ok(()) };

        // Time resumes after the newest record, so that no version is issued twice.
        self.world.now = self.world.now.max(scan.time.plus(Time(1)));
        self.world.config.replicas = newest.record().copies;
        self.world.config.vnodes = newest.record().vnodes;
        self.world.topology = Arc::clone(newest);

        let marks = Witness::from_text(&self.world.dir.directory.read_note(Note::Marks)?);
        for member in newest.nodes() {
            let label = &*member.label;
            self.world.insert_host(&member, &mut self.observers);

            // Each node checks its own log. It needs no marks of the others, which would take memory for every pair.
            let mut witness = marks.clone();
            witness.retain(|node| node == member.id);
            let config =
                NodeConfig { newest_term: Some(scan.term), witness, ..self.world.node_config(member.id, label) };

            let recovered = self.start_process(config, &mut scan.cache)?;
            report.notes.extend(recovered.rollback_note(label));
            self.observers.observe(&self.world, Observation::Recovered { node: member.id, log: &recovered.log });
        }

        self.observers.checkers.recover_ack_history(&self.world)?;
        for member in newest.nodes() {
            self.fence(member.id, newest)?;
        }
        Ok(())
    }

    /// Makes a node adopt `topology` durably. A full disk is no error, because the other nodes may still serve.
    fn fence(&mut self, id: NodeId, topology: &Arc<Topology>) -> Result<(), Error> {
        self.with_node(id, |node, now| node.adopt(now, topology));
        let is_durable =
            self.world.process(id).is_none_or(|process| process.replica().commit(Durability::Synced).is_ok());
        if is_durable {
            return Ok(());
        }

        match self.world.log_error(id) {
            Some(StorageError::DiskFull { .. }) => Ok(()),
            Some(failure) => Err(Error::Storage(failure)),
            None => Err(Error::NodeDown { label: self.world.label(id) }),
        }
    }

    /// Stops all logs after the shared disk had no room for `file`, and returns a note for the operator.
    ///
    /// Logs with a few bytes left stop too, so that no write reaches only some replicas. Reads need no leader.
    fn become_read_only(&self, file: &str) -> &'static str {
        for (_, process) in self.world.processes() {
            process.replica().store().stop(file, &std::io::ErrorKind::StorageFull.into());
        }
        "the disk is full: the cluster is read-only; free some space, then reopen the directory"
    }

    /// Marks a member's missing log as lost, so that the node starts empty and recovering. Returns a note for the
    /// operator.
    ///
    /// Without `recover_prefix` a missing log is an error, like a missing segment.
    fn replace_log(&self, label: &str) -> Result<String, Error> {
        self.world.dir.directory.replace_missing_log(label, self.world.config.recover_prefix)?;
        Ok(directory::missing_log_note(label))
    }

    /// Calls [`Cluster::replace_log`] if a node has no log.
    pub(super) fn replace_log_if_missing(&self, label: &str) -> Result<Option<String>, Error> {
        if Log::exists(&*self.world.dir.disk(), label)? { Ok(None) } else { self.replace_log(label).map(Some) }
    }
}

#[cfg(test)]
mod tests;
