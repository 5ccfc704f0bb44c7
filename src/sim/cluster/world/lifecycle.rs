//! The node lifecycle: creation, kill, power loss, disk corruption, restart and removal.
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

use std::sync::Arc;

use kvsim_core::node::{Node, NodeConfig};
use kvsim_core::protocol::election::HardState;
use kvsim_core::protocol::witness::Witness;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Topology, TopologyCache};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{self, Note};
use kvsim_core::storage::disk::Disk;
use kvsim_core::storage::store::{RecoveredState, Store};
use kvsim_core::storage::wal::{SyncPolicy, Wal};
use kvsim_core::types::{Duration, NodeId, Version};

use super::World;
use super::disks::{files_remain, flip_bit};
use super::host::Host;
use super::observation::{Crash, Observation, Sink};
use crate::api::{DiskCorruption, Error};

impl World {
    /// Ends the process of a node that is up. Its files stay as they are, apart from a record that
    /// has rotted under it.
    pub(crate) fn crash(&mut self, id: NodeId, crash: Crash, sink: &mut impl Sink) {
        let Some((file, offset, bit)) = self.take_rot(id) else {
            return self.crash_process(id, crash, sink);
        };
        self.begin_damage(id, sink);
        let crash = if crash == Crash::Kill { Crash::Rollback } else { crash };
        self.crash_process(id, crash, sink);
        // The shared disk has no injected faults. If it fails, the node has lost less than the
        // checkers allow.
        let _ = self.dir.disk().open(&file).and_then(|file| flip_bit(&*file, offset, bit));
        sink.observe(self, Observation::Damaged { node: id, damage: DiskCorruption::Rot });
    }

    fn begin_damage(&mut self, id: NodeId, sink: &mut impl Sink) {
        sink.observe(self, Observation::Damaging(id));
        if let Some(host) = self.nodes.get_mut(&id) {
            host.was_disk_damaged = true;
        }
    }

    fn crash_process(&mut self, id: NodeId, crash: Crash, sink: &mut impl Sink) {
        sink.observe(self, Observation::Crashing { node: id, crash });
        self.remember_log(id, crash);
        self.end_process(id, sink);
        sink.observe(self, Observation::Crashed { node: id, crash });

        self.discard_deferred(id, sink);
        self.orphan_clients_of(id);
    }

    /// Cuts the power of a node that is up. Returns the number of bytes that it had not synced.
    pub(crate) fn cut_power(&mut self, id: NodeId, sink: &mut impl Sink) -> Result<u64, Error> {
        self.crash(id, Crash::PowerLoss, sink);

        let label = &self.label(id);
        let disk = self.dir.disk_of(label);
        // Injected faults are meant for the node, not for the simulator's own writes.
        disk.clear_faults();
        // The new boot id comes first: a node that has lost data without knowing it would answer
        // reads.
        self.dir.count_power_loss(label)?;
        let cut = disk.power_loss_torn(&mut || self.crash_rng.next_u64());
        let unsynced_bytes = cut.map_err(|error| StorageError::writing(label, &error))?;
        self.lose_unsynced_names(label);

        self.apply_disk_fault(id);
        Ok(unsynced_bytes)
    }

    /// Implements [`Rig::back_up`](crate::cluster::Rig::back_up).
    pub(crate) fn back_up(&mut self, label: &str) -> Result<(), Error> {
        let id = self.find_running(label)?;
        let image = self.dir.disk_of(label).durable_image(label);
        let files = image.map_err(|error| StorageError::writing(label, &error))?.dump();

        let epoch =
            self.process(id).and_then(|process| process.replica().mark()).map(|mark| mark.epoch);
        if let Some(host) = self.nodes.get_mut(&id) {
            host.backup = epoch.map(|epoch| (epoch, files));
        }
        Ok(())
    }

    /// Returns true if a node is up and has a backup with its present topology.
    pub(crate) fn has_current_backup(&self, label: &str) -> bool {
        let Some(host) = self.find(label).ok().and_then(|id| self.nodes.get(&id)) else {
            return false;
        };
        let Some((epoch, _)) = &host.backup else { return false };
        host.process.as_ref().is_some_and(|process| *epoch == process.replica().topology_epoch())
    }

    /// Crashes a node that is up, and corrupts its disk.
    pub(crate) fn damage_disk(
        &mut self,
        id: NodeId,
        damage: DiskCorruption,
        sink: &mut impl Sink,
    ) -> Result<(), Error> {
        let label = &self.label(id);
        self.begin_damage(id, sink);

        if damage == DiskCorruption::Backup {
            self.crash(id, Crash::Rollback, sink);
        } else {
            self.cut_power(id, sink)?;
        }

        // An injected disk fault would fail the simulator's own writes, so it is off until they are
        // done.
        let disk = self.dir.disk_of(label);
        disk.clear_faults();
        let damaged = match damage {
            DiskCorruption::Rot => self.rot(&*disk, label),
            DiskCorruption::Wiped => wipe(&*disk, label),
            DiskCorruption::Backup => self.put_back(&*disk, id),
        };
        self.apply_disk_fault(id);

        // The files may be damaged even if a step has failed.
        sink.observe(self, Observation::Damaged { node: id, damage });
        damaged.map_err(|error| StorageError::writing(label, &error).into())
    }

    fn put_back(&self, disk: &dyn Disk, id: NodeId) -> std::io::Result<()> {
        let label = self.label(id);
        wipe(disk, &label)?;
        disk.create_dir(&label)?;
        disk.sync_dir("")?;

        if let Some((_, files)) = self.nodes.get(&id).and_then(|host| host.backup.as_ref()) {
            for (name, bytes) in files {
                let file = disk.create(name)?;
                file.append(bytes)?;
                file.sync()?;
            }
        }
        disk.sync_dir(&label)
    }

    /// Flips a random bit in a node's log, but none that would take an accepted topology unnoticed.
    ///
    /// Damage to the records of the last sync looks like a torn tail, and is outside the fault
    /// contract. The checkers allow for a write or a vote that is lost in this way. But if an epoch
    /// gets two topologies, no invariant holds.
    fn rot(&mut self, disk: &dyn Disk, label: &str) -> std::io::Result<()> {
        let segments: Vec<String> =
            disk.list(label)?.into_iter().filter(|name| name.ends_with(".wal")).collect();
        let accepted = |state: RecoveredState| HardState::decode_positions(&state.ballot?)?.2;
        let before = self
            .dir
            .after_power_loss(label, self.store_options())
            .and_then(|(_, state)| accepted(state));

        // This terminates, because a corrupt segment header is always detected.
        loop {
            let index = self.crash_rng.below(segments.len().max(1) as u64) as usize;
            let Some(segment) = segments.get(index) else {
                return Ok(());
            };
            let file = disk.open(&format!("{label}/{segment}"))?;
            let size = file.size()?;
            let offset = self.crash_rng.below(size.max(1));
            if size == 0 {
                return Ok(());
            }
            let bit = self.crash_rng.below(8);
            flip_bit(&*file, offset, bit)?;

            let Some((_, state)) = self.dir.after_power_loss(label, self.store_options()) else {
                return Ok(());
            };
            if state.wal.set_aside.is_some() || state.wal.lacks_end || accepted(state) == before {
                return Ok(());
            }

            // This flip would lose an accepted topology unnoticed, so undo it and try another.
            flip_bit(&*file, offset, bit)?;
        }
    }

    /// Notes that a node has restarted. Returns true if it has not detected that its disk was
    /// corrupted.
    pub(crate) fn note_restart(&mut self, id: NodeId, has_noticed_damage: bool) -> bool {
        let Some(host) = self.nodes.get_mut(&id) else { return false };
        let is_unaware = host.was_disk_damaged && !has_noticed_damage;
        host.was_disk_damaged = false;

        if is_unaware {
            // The node mistook corruption for a torn write, or runs on a backup. It may unknowingly
            // have lost a vote.
            host.has_lost_unnoticed = true;
            if self.topology.record().voters == [id] {
                // No other voter remembers the terms that it has led, so it may lead an earlier one
                // next.
                self.ready_term = 0;
            }
        }
        is_unaware
    }

    /// Returns true if some node has started on a corrupt disk without noticing.
    pub(crate) fn has_unnoticed_loss(&self) -> bool {
        self.nodes.values().any(|host| host.has_lost_unnoticed)
    }

    pub(crate) fn insert_host(&mut self, member: &Member, sink: &mut impl Sink) {
        self.labels.insert(member.id, Arc::clone(&member.label));
        self.nodes.insert(member.id, Host { label: Arc::clone(&member.label), ..Host::default() });
        self.update_cuts();
        sink.observe(self, Observation::HostAdded(member.id));
    }

    pub(crate) fn empty_topology(&self) -> Arc<Topology> {
        Arc::new(Topology::empty(self.config.replicas, self.config.vnodes))
    }

    /// Returns the configuration of a node that starts from its log alone.
    pub(crate) fn node_config(&mut self, id: NodeId, label: &str) -> NodeConfig {
        let generation = self.nodes.get(&id).map_or(0, |host| host.generation);
        // Generations begin anew in each session. With an earlier run's random numbers, a node
        // could repeat its versions.
        let stream = match self.reopened_after {
            Some((time, term)) => {
                format!("start {generation} of node {} after {} in term {term}", id.0, time.0)
            }
            None => format!("start {generation} of node {}", id.0),
        };

        NodeConfig {
            disk: self.dir.disk_of(label),
            id,
            label: label.into(),
            uid: self.dir.uid(label),
            store: self.store_options(),
            opened: None,
            topology: self.empty_topology(),
            contact: None,
            agent: self.test_options.agents.clone(),
            hints: self.config.hints,
            hedge: self.config.hedge,
            newest_term: None,
            is_alone: false,
            witness: Witness::default(),
            boot: self.dir.boot_id(label),
            is_first: generation == 0 && self.reopened_after.is_none(),
            rng: self.streams.stream(&stream),
        }
    }

    /// Opens a node on its disk and runs it on its host. Its first outputs stay queued.
    pub(crate) fn start_process(
        &mut self,
        config: NodeConfig,
        cache: &mut TopologyCache,
        sink: &mut impl Sink,
    ) -> Result<RecoveredState, Error> {
        let id = config.id;
        let now = self.now;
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
        if let Some(host) = self.nodes.get_mut(&id) {
            host.start(node, now);
            host.note_recovery(&recovered.wal);
        }
        sink.observe(self, Observation::ProcessStarted { node: id, newest });
        Ok(recovered)
    }

    /// Drops the process of a node, if it has one.
    fn end_process(&mut self, id: NodeId, sink: &mut impl Sink) {
        if self.is_down(id) {
            return;
        }

        sink.observe(self, Observation::ProcessEnding(id));
        if let Some(process) = self.nodes.get_mut(&id).and_then(|host| host.process.take()) {
            self.faults.last_disruption = self.now;
            sink.observe(self, Observation::ProcessEnded { node: id, hints: &process.node.end() });
        }
        self.empty_queue(id, sink);
    }

    /// Stops the nodes that the topology no longer names. Deletes their files, or moves them aside
    /// during recovery. Returns notes for the operator.
    pub(crate) fn remove_former_members(&mut self, sink: &mut impl Sink) -> Vec<String> {
        let mut notes = Vec::new();
        let has_nodes = !self.topology.nodes().is_empty();
        let former = self.ids_where(|id, _| self.topology.label(id).is_none());

        let is_noted = self.dir.directory.set_has_nodes(has_nodes).is_ok();
        // The files stay until the next opening if that opening might still ask for them.
        let may_delete = has_nodes || is_noted;

        for id in former {
            self.orphan_clients_of(id);
            self.forget_faults_of(id, sink);
            self.faults.last_disruption = self.now;
            sink.observe(self, Observation::HostRemoving(id));

            // This closes the files before they are deleted.
            self.end_process(id, sink);
            let Some(Host { label, .. }) = self.nodes.remove(&id) else { continue };
            if may_delete && let Err(why) = self.dir.remove(&label) {
                notes.push(files_remain(&label, &why));
            }
            sink.observe(self, Observation::HostRemoved(id));
        }
        notes
    }

    /// Implements [`SessionControl::sync_host`](crate::cluster::SessionControl::sync_host).
    pub(crate) fn sync_host(&mut self) -> Result<(), Error> {
        if self.config.sync == SyncPolicy::Never {
            return Ok(());
        }

        let mut result = Ok(());
        for host in self.nodes.values() {
            let Some(process) = &host.process else { continue };
            if let Err((file, error)) = self.dir.disk_of(&host.label).sync_inner() {
                let store = process.replica().store();
                let is_first_failure = store.failure().is_none();
                // The log stops after a failed sync, because a later success would prove nothing.
                let failure = store.stop_unsynced(&file, &error);
                if is_first_failure && result.is_ok() {
                    result = Err(failure.into());
                }
            }
        }
        result
    }

    /// Syncs and closes every log that has not failed, and returns their number. The nodes keep
    /// running.
    ///
    /// # Errors
    /// The first failure. The other logs are sealed nevertheless.
    pub(crate) fn seal_logs(&self) -> Result<usize, Error> {
        let stores = self
            .nodes
            .keys()
            .filter_map(|id| self.store(*id))
            .filter(|store| store.failure().is_none());
        let results: Vec<_> = stores.map(|store| self.seal(store)).collect();
        let sealed = results.len();
        for result in results {
            result?;
        }
        Ok(sealed)
    }

    fn seal(&self, store: &Store) -> Result<(), StorageError> {
        store.sync()?;

        // If an append fails, the sync reports it.
        let _ = store.log_clock(self.now);
        let sealed = store.sync().and_then(|()| {
            // The close record says that everything before it is synced, so it needs a sync on both
            // sides.
            let _ = store.log_close(self.now + Duration::from_micros(1));
            store.sync()
        });
        // On a full disk only these records are missing, and no client asked for them.
        if matches!(sealed, Err(StorageError::DiskFull { .. })) { Ok(()) } else { sealed }
    }

    /// Saves how far each log is synced. A failure is no error: older marks only miss more
    /// rollbacks.
    pub(crate) fn save_marks(&self) {
        let directory = &self.dir.directory;
        let mut marks = Witness::from_text(&directory.read_note(Note::Marks).unwrap_or_default());

        // A node that is down cannot tell its mark, so it keeps the saved one.
        marks.retain(|node| self.nodes.contains_key(&node) && self.is_down(node));
        for (id, process) in self.processes() {
            if let Some(mark) = process.replica().mark() {
                marks.observe(id, process.node.run(), mark);
            }
        }

        let _ = directory.update_note(Note::Marks, &marks.to_text());
    }

    /// Notes where and when the logs end. The cluster must write nothing afterwards.
    pub(crate) fn note_closed(&self) {
        // Without nodes there is nothing to resume.
        if self.nodes.is_empty() {
            return;
        }

        let state = |host: &Host| {
            Some((host.label.to_string(), host.process.as_ref()?.replica().synced_state()?))
        };
        let wals = self.nodes.values().filter_map(state).collect();
        self.dir.directory.note_closed(&wals, Some(self.now));
    }

    /// Marks a member's missing log as lost, so that the node starts empty and recovering. Returns
    /// a note for the operator.
    ///
    /// Without `recover_prefix` a missing log is an error, like a missing segment.
    pub(crate) fn replace_log(&self, label: &str) -> Result<String, Error> {
        self.dir.directory.replace_missing_wal(label, self.config.recover_prefix)?;
        Ok(directory::missing_wal_note(label))
    }

    /// Calls [`World::replace_log`] if a node has no log.
    pub(crate) fn replace_log_if_missing(&self, label: &str) -> Result<Option<String>, Error> {
        if Wal::exists(&*self.dir.disk(), label)? {
            Ok(None)
        } else {
            self.replace_log(label).map(Some)
        }
    }
}

/// Removes the directory of a node, so that no later power loss brings back any of its entries.
fn wipe(disk: &dyn Disk, label: &str) -> std::io::Result<()> {
    disk.sync_dir(label)?;
    disk.remove_dir_all(label)?;
    disk.sync_dir("")
}
