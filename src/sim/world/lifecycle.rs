//! The node lifecycle: creation, kill, power loss, disk damage, restart, removal and shutdown.
//!
//! # Power loss
//! Each node has its own wrapper around the cluster's disk, which tracks what the node has fsynced
//! in virtual time; real fsyncs do not count. A power loss truncates the files to that point, and
//! may leave a torn write.
//!
//! Unless the sync policy is `always`, acknowledged writes may be gone. The node sees a new boot
//! id, as on a real machine, and starts as *recovering*: it takes writes but answers no reads until
//! it has merged each of its ranges with enough intact replicas to overlap every write quorum. If
//! too few are intact, it waits until all replicas are up and merges what they have.
//!
//! # Shutdown
//! Closing the cluster takes two steps, so that the next opening can detect lost records:
//! 1. [`World::seal_logs`] ends each log with a record which proves that the rest was synced.
//! 2. [`World::note_closed`] saves each log's *mark*, the position up to which it is synced, and
//!    writes the *shutdown marker*, a file that says where the logs end.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::node::{Node, NodeConfig};
use kvsim_core::protocol::witness::Witness;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Topology, TopologyCache};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{self, Note};
use kvsim_core::storage::store::{RecoveredState, Store, StoreOptions};
use kvsim_core::storage::wal::Wal;
use kvsim_core::types::{Duration, NodeId, Version};

use super::World;
use super::disks::files_remain;
use super::host::Host;
use super::observation::{Crash, Observation, Sink};
use crate::api::{DiskCorruption, Error};

impl World {
    /// Crashes a node that is up. Its files stay as they are, unless it has bit rot. With
    /// bit rot, observers see a [`Crash::Kill`] as a [`Crash::Rollback`].
    pub(crate) fn crash(&mut self, id: NodeId, crash: Crash, sink: &mut impl Sink) {
        match self.take_rot(id) {
            None => self.stop_abruptly(id, crash, sink),
            // So far only the node's reads have seen the flipped bit. It reaches the file now, so
            // even a plain kill loses synced records. The checkers must not be told `Kill`, which
            // promises that the files are unchanged.
            Some((file, offset, bit)) => {
                self.begin_damage(id, sink);
                let crash = if crash == Crash::Kill { Crash::Rollback } else { crash };
                self.stop_abruptly(id, crash, sink);
                self.dir.persist_rot(&file, offset, bit);
                sink.observe(self, Observation::Damaged { node: id, damage: DiskCorruption::Rot });
            }
        }
    }

    /// The part of a crash that changes no file: drops the process and abandons its clients.
    fn stop_abruptly(&mut self, id: NodeId, crash: Crash, sink: &mut impl Sink) {
        sink.observe(self, Observation::Crashing { node: id, crash });
        self.hosts.remember_log(id, crash, self.now, &self.dir);
        self.drop_process(id, sink);
        sink.observe(self, Observation::Crashed { node: id, crash });

        // Drop the events that waited for a paused process, and let its clients time out.
        self.discard_deferred(id, sink);
        self.clients.orphan(id, self.now, &mut self.queue);
    }

    /// Drops the process of a node, if it has one.
    fn drop_process(&mut self, id: NodeId, sink: &mut impl Sink) {
        if self.hosts.is_down(id) {
            return;
        }

        sink.observe(self, Observation::ProcessEnding(id));
        if let Some(process) = self.hosts.take_process(id) {
            self.faults.last_disruption = self.now;
            sink.observe(self, Observation::ProcessEnded { node: id, hints: &process.node.end() });
        }
        self.empty_queue(id, sink);
    }

    /// Cuts the power of a node that is up. Returns the number of bytes that it had not synced.
    pub(crate) fn cut_power(&mut self, id: NodeId, sink: &mut impl Sink) -> Result<u64, Error> {
        self.crash(id, Crash::PowerLoss, sink);
        let result = self.dir.cut_power(&self.hosts.name(id));
        // Even a failed attempt has cleared the disk's injected fault, so put it back.
        self.apply_disk_fault(id);
        Ok(result?)
    }

    /// Copies the synced part of a running node's files, for [`DiskCorruption::Backup`].
    pub(crate) fn back_up(&mut self, name: &str) -> Result<(), Error> {
        let id = self.hosts.find_running(name)?;
        let image = self.dir.disk_of(name).durable_image(name);
        let files = image.map_err(|error| StorageError::writing(name, &error))?.dump();
        self.hosts.set_backup(id, files);
        Ok(())
    }

    /// Crashes a node that is up, and damages its disk.
    pub(crate) fn damage_disk(
        &mut self,
        id: NodeId,
        damage: DiskCorruption,
        sink: &mut impl Sink,
    ) -> Result<(), Error> {
        let name = &self.hosts.name(id);
        self.begin_damage(id, sink);

        // A backup is restored while the machine stays on. The boot id thus stays the same, and
        // does not warn the node that it has lost writes.
        if damage == DiskCorruption::Backup {
            self.crash(id, Crash::Rollback, sink);
        } else {
            self.cut_power(id, sink)?;
        }

        let backup = self.hosts.get(id).and_then(|host| host.backup.as_ref());
        let files = backup.map(|backup| &backup.files);
        let result = self.dir.corrupt(name, damage, files, self.store_options());
        self.apply_disk_fault(id);

        // The files may be damaged even if a step has failed.
        sink.observe(self, Observation::Damaged { node: id, damage });
        result.map_err(|error| StorageError::writing(name, &error).into())
    }

    fn begin_damage(&mut self, id: NodeId, sink: &mut impl Sink) {
        sink.observe(self, Observation::Damaging(id));
        self.hosts.note_disk_damage(id);
    }

    /// Notes that a node has restarted. Returns true if it has not noticed that its disk was
    /// damaged.
    pub(crate) fn note_restart(&mut self, id: NodeId, has_noticed_damage: bool) -> bool {
        let is_unaware = self.hosts.note_restart(id, has_noticed_damage);

        // The node may have lost its term. If it is the only voter, it may be elected in an earlier
        // term next. The simulator ignores leaders below `ready_term`, so that must start over.
        if is_unaware && self.topology.record().voters == [id] {
            self.ready_term = 0;
        }
        is_unaware
    }

    pub(crate) fn insert_host(&mut self, member: &Member, sink: &mut impl Sink) {
        let weight = f64::from(member.vnodes) / f64::from(self.topology.record().vnodes);
        self.hosts.insert(member, weight, self.now);
        self.network.update_cuts(&self.hosts);
        sink.observe(self, Observation::HostAdded(member.id));
    }

    pub(crate) fn store_options(&self) -> StoreOptions {
        let mut options = self.config.store_options();
        options.shards = self.test_options.table_shards;
        options.wal.segment_bytes = self.test_options.segment_bytes;
        options
    }

    pub(crate) fn empty_topology(&self) -> Arc<Topology> {
        Arc::new(Topology::empty(self.config.replicas, self.config.vnodes))
    }

    /// Returns the configuration of a node that starts from its log alone.
    pub(crate) fn node_config(&mut self, id: NodeId, name: &str) -> NodeConfig {
        let generation = self.hosts.get(id).map_or(0, |host| host.generation);
        // This label seeds the node's random numbers. It must differ for each start, or the node
        // could repeat its versions. `generation` counts only this session's starts, so a reopened
        // cluster adds where its logs ended.
        let seed_label = match self.reopened_after {
            Some((time, term)) => {
                format!("start {generation} of node {} after {} in term {term}", id.0, time.0)
            }
            None => format!("start {generation} of node {}", id.0),
        };

        NodeConfig {
            disk: self.dir.disk_of(name),
            id,
            name: name.into(),
            uid: self.dir.uid(name),
            store: self.store_options(),
            opened: None,
            topology: self.empty_topology(),
            contact: None,
            agent: self.config.agent_options(),
            hints: self.config.hints,
            hedge: self.config.hedge,
            newest_term: None,
            is_alone: false,
            witness: Witness::default(),
            boot: self.dir.boot_id(name),
            is_first: generation == 0 && self.reopened_after.is_none(),
            rng: self.streams.stream(&seed_label),
        }
    }

    /// Opens a node on its disk and runs it on its host. The caller must handle the node's first
    /// outputs.
    pub(crate) fn start_process(
        &mut self,
        config: NodeConfig,
        cache: &mut TopologyCache,
        sink: &mut impl Sink,
    ) -> Result<RecoveredState, Error> {
        let id = config.id;
        let now = self.now;
        // Injected read faults apply only while the node's own code runs.
        self.expose_reads(id, true);
        let opened = Node::open(config, &self.time_at(id), cache);
        self.expose_reads(id, false);
        let (mut node, recovered) = opened?;
        node.observe();
        node.set_limits(self.test_options.limits);
        node.set_rare_branches(self.test_options.rare_branches);

        let newest = recovered.newest.unwrap_or(Version::ZERO);
        let cleared_before = node.replica().topology().record().cleared_before;
        self.newest = self.newest.max(newest).max(cleared_before);

        self.faults.last_disruption = now;
        self.events.add_recovery(recovered.writes);
        self.hosts.start(id, node, &recovered.wal, now);
        self.hosts.size_cache(id, self.config.cache_entries);
        sink.observe(self, Observation::ProcessStarted { node: id, newest });
        Ok(recovered)
    }

    /// Records a member's missing log as lost, so that the node starts empty and recovering.
    /// Returns a note for the operator.
    ///
    /// Without `recover_prefix` a missing log is an error, like a missing segment.
    pub(crate) fn replace_log(&self, name: &str) -> Result<String, Error> {
        self.dir.directory.replace_missing_wal(name, self.config.recover_prefix)?;
        Ok(directory::missing_wal_note(name))
    }

    /// Calls [`World::replace_log`] if a node has no log.
    pub(crate) fn replace_log_if_missing(&self, name: &str) -> Result<Option<String>, Error> {
        if Wal::exists(&*self.dir.disk(), name)? {
            Ok(None)
        } else {
            self.replace_log(name).map(Some)
        }
    }

    /// Stops the nodes that the topology no longer names, and removes their files. Returns notes
    /// for the operator.
    pub(crate) fn remove_former_members(&mut self, sink: &mut impl Sink) -> Vec<String> {
        let mut notes = Vec::new();
        let has_nodes = !self.topology.nodes().is_empty();
        let former_members = self.hosts.ids_where(|id, _| self.topology.name(id).is_none());

        // The files of the last node must stay until the directory records that it has no nodes.
        // Otherwise the next opening would report them as missing.
        let is_recorded = self.dir.directory.set_has_nodes(has_nodes).is_ok();
        let may_delete = has_nodes || is_recorded;

        for id in former_members {
            self.clients.orphan(id, self.now, &mut self.queue);
            self.forget_faults_of(id, sink);
            self.faults.last_disruption = self.now;
            sink.observe(self, Observation::HostRemoving(id));

            // This closes the files before they are deleted.
            self.drop_process(id, sink);
            let Some(Host { name, .. }) = self.hosts.remove(id) else { continue };
            if may_delete && let Err(why) = self.dir.remove(&name) {
                notes.push(files_remain(&name, &why));
            }
            sink.observe(self, Observation::HostRemoved(id));
        }
        notes
    }

    /// Syncs and closes every log that has not failed. The nodes keep running.
    ///
    /// # Errors
    /// The first failure. The other logs are sealed nevertheless.
    pub(crate) fn seal_logs(&self) -> Result<(), Error> {
        let mut result = Ok(());
        for (_, process) in self.hosts.processes() {
            let store = process.replica().store();
            if store.failure().is_none() {
                result = result.and(self.seal(store));
            }
        }
        Ok(result?)
    }

    /// Syncs a log, and ends it with a close record.
    fn seal(&self, store: &Store) -> Result<(), StorageError> {
        // The close record says that everything before it is synced, so it comes after a sync.
        store.sync()?;

        // It is a clock record, dated one tick ahead, and the next session resumes after that time.
        // If the append fails, the sync reports it.
        let _ = store.log_close(self.now + Duration::from_micros(1));
        let sealed = store.sync();
        // On a full disk only that record is missing, and no client asked for it.
        if matches!(sealed, Err(StorageError::DiskFull { .. })) { Ok(()) } else { sealed }
    }

    /// Saves each log's mark. If the next opening finds a log behind its mark, the log was rolled
    /// back. Failures are ignored, because older marks only detect fewer rollbacks.
    pub(crate) fn save_marks(&self) {
        let _ = self.dir.directory.update_note(Note::Marks, &self.marks().to_text());
    }

    fn marks(&self) -> Witness {
        // If the file cannot be read, at most the marks of the nodes that are down are lost. If the
        // error persists, saving fails too and leaves the file for the next opening to report.
        let saved_text = self.dir.directory.read_note(Note::Marks).unwrap_or_default();
        let mut marks = Witness::from_text(&saved_text);

        // A node that is down cannot tell its mark, so it keeps the saved one.
        marks.retain(|node| self.hosts.contains(node) && self.hosts.is_down(node));
        for (id, process) in self.hosts.processes() {
            if let Some(mark) = process.replica().mark() {
                marks.observe(id, process.node.run(), mark);
            }
        }
        marks
    }

    /// Writes the marks, and the shutdown marker with the time. The cluster must write nothing
    /// afterwards.
    pub(crate) fn note_closed(&self) {
        self.dir.directory.note_last_marks(&self.marks().to_text());
        // Without nodes there is nothing to resume.
        if self.hosts.is_empty() {
            return;
        }

        let mut wals = BTreeMap::new();
        for (_, name, process) in self.hosts.running() {
            if let Some(state) = process.replica().synced_state() {
                wals.insert(name.to_owned(), state);
            }
        }
        self.dir.directory.note_closed(&wals, Some(self.now));
    }
}
