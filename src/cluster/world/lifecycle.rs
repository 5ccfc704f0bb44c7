//! The life of a node's process: creation, kill, power loss, disk corruption, restart and removal.
//!
//! # Power loss
//! Each node has its own wrapper around the cluster's disk. The wrapper knows what the node has synced in virtual
//! time; syncs of the real host do not count. A power loss cuts the files back to that, and may leave a torn tail.
//!
//! Unless the sync policy is `always`, acknowledged writes may be gone. The node sees a new boot id, as on a real
//! machine, and starts as *recovering*: it takes writes but answers no reads until it has merged each of its ranges
//! with enough intact replicas to overlap every write quorum. If too few are intact, it waits until all replicas are
//! up and merges what they have.
//!
//! Caveat: the ack history learns what was lost only when the node restarts. Until then its copies are not checked.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::host::Host;
use crate::api::{DiskCorruption, Error, PowerLossReport, RestartReport};
use crate::cluster::Cluster;
use crate::cluster::check::ack_history::UnsyncedLoss;
use crate::cluster::check::probes::Probe;
use crate::cluster::data_dir::files_remain;
use crate::cluster::record::trace::TraceEvent;
use crate::node::{Durability, Node, NodeConfig};
use crate::protocol::agent::Agent;
use crate::protocol::hlc::is_from_future;
use crate::protocol::witness::Witness;
use crate::ring::Member;
use crate::ring::topology::{Topology, TopologyCache};
use crate::storage::StorageError;
use crate::storage::disk::Disk;
use crate::storage::log::SyncPolicy;
use crate::storage::store::{Lookup, RecoveredState};
use crate::types::{Key, Level, NodeId, Time, Version};

/// The least time between two clock records, so that they stay a small part of a log.
const CLOCK_INTERVAL: Time = Time(100_000);
/// The same for a served cluster, whose time passes even without requests.
const SERVED_CLOCK_INTERVAL: Time = Time(10 * Time::SECOND.0);

impl Cluster {
    /// Kills a node's process. Records that its log had not handed to the operating system are lost.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    pub fn kill(&mut self, label: &str) -> Result<(), Error> {
        let id = self.world.find(label)?;
        self.checkers.probe_crash(&self.world, id);
        if !self.stop_process(id) {
            return Err(Error::NodeDown { label: label.to_owned() });
        }
        self.after_kill(id, "");
        Ok(())
    }

    /// Cuts a node's power. Its files lose a random part of the unsynced bytes, and may end in garbage.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down. After a disk error the node is down, with partly cut files.
    pub fn power_loss(&mut self, label: &str) -> Result<PowerLossReport, Error> {
        let id = self.world.find_running(label)?;
        self.stop_before_loss(id, "power loss");

        let disk = self.world.dir.disk_of(label);
        // Injected faults are meant for the node, not for the simulator's own writes.
        disk.clear_faults();
        // The new boot id comes first: a node that has lost data without knowing it would answer reads.
        self.world.dir.count_power_loss(label)?;
        let cut = disk.power_loss_torn(&mut || self.world.crash_rng.next_u64());
        let unsynced_bytes = cut.map_err(|error| StorageError::writing(label, &error))?;

        self.apply_disk_fault(id);
        Ok(PowerLossReport { node: label.to_owned(), unsynced_bytes })
    }

    /// Kills a node, and notes what it has, so that the checkers can tell what its disk loses next.
    fn stop_before_loss(&mut self, id: NodeId, what: &'static str) {
        let held = self.versions_and_floors_at(id);
        self.checkers.probe_crash(&self.world, id);
        self.stop_process(id);
        self.checkers.on_power_loss(id);

        if let Some(host) = self.world.nodes.get_mut(&id) {
            host.held_at_power_loss = Some((Arc::clone(&self.world.topology), held));
        }
        self.after_kill(id, what);
    }

    /// Returns the version of each key on a node. For a deleted key whose tombstone is purged, that is the floor.
    fn versions_and_floors_at(&self, id: NodeId) -> BTreeMap<Key, Version> {
        let Some(store) = self.world.store(id) else { return BTreeMap::new() };

        let mut versions = self.world.versions_at(id);
        for (key, _) in self.checkers.acks.keys().filter(|(_, history)| history.may_be_gone(self.world.latest_clock()))
        {
            if let Ok(Lookup { found: None, floor, .. }) = store.version(store.epoch(), key) {
                versions.insert(key.clone(), floor);
            }
        }
        versions
    }

    /// Copies the synced part of a running node's files, for [`DiskCorruption::Backup`].
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    pub fn back_up(&mut self, label: &str) -> Result<(), Error> {
        let id = self.world.find_running(label)?;
        let image = self.world.dir.disk_of(label).durable_image(label);
        let files = image.map_err(|error| StorageError::writing(label, &error))?.dump();

        let epoch = self.world.process(id).and_then(|process| process.replica().mark()).map(|mark| mark.epoch);
        if let Some(host) = self.world.nodes.get_mut(&id) {
            host.backup = epoch.map(|epoch| (epoch, files));
        }
        Ok(())
    }

    /// Returns true if a node is up and has a backup with its present topology.
    pub(crate) fn has_current_backup(&self, label: &str) -> bool {
        let Some(host) = self.world.find(label).ok().and_then(|id| self.world.nodes.get(&id)) else { return false };
        let Some((epoch, _)) = &host.backup else { return false };
        host.process.as_ref().is_some_and(|process| *epoch == process.replica().topology_epoch())
    }

    /// Cuts a node's power and corrupts its disk. This is for tests and campaigns.
    ///
    /// The next start refuses the disk (E101 to E107). With `recover_prefix` it keeps the intact part and restores the
    /// rest from other replicas. A flipped bit in the last record goes unnoticed, because it looks like a torn tail.
    /// A backup is put back without a reboot, and only the other nodes can notice it. Without one, the disk is wiped.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    pub fn damage_disk(&mut self, label: &str, damage: DiskCorruption) -> Result<(), Error> {
        let id = self.world.find_running(label)?;

        // The damage may erase the incarnation from the disk, so the checkers note it first.
        let incarnation = self.keep_incarnation(id);
        if let Some(host) = self.world.nodes.get_mut(&id) {
            host.was_disk_damaged = true;
        }
        if let Some(observer) = &mut self.checkers.observer {
            observer.memberships.on_disk(id, incarnation);
            observer.memberships.on_created(id);
        }

        if damage == DiskCorruption::Backup {
            self.stop_before_loss(id, "");
        } else {
            self.power_loss(label)?;
        }
        self.checkers.on_damage(id);

        // An injected disk fault would fail the simulator's own writes, so it is off until they are done.
        let disk = self.world.dir.disk_of(label);
        disk.clear_faults();
        let damaged = match damage {
            DiskCorruption::Rot => self.flip_a_bit(&*disk, label),
            DiskCorruption::Wiped => disk.remove_dir_all(label),
            DiskCorruption::Backup => self.put_back(&*disk, id),
        };
        damaged.map_err(|error| StorageError::writing(label, &error))?;
        self.apply_disk_fault(id);

        self.note(TraceEvent { what: damage.name(), ..self.world.event_at(id, "fault") });
        Ok(())
    }

    fn put_back(&self, disk: &dyn Disk, id: NodeId) -> std::io::Result<()> {
        let label = self.world.label(id);
        disk.remove_dir_all(&label)?;
        disk.create_dir(&label)?;

        if let Some((_, files)) = self.world.nodes.get(&id).and_then(|host| host.backup.as_ref()) {
            for (name, bytes) in files {
                let file = disk.create(name)?;
                file.append(bytes)?;
                file.sync()?;
            }
        }
        disk.sync_dir(&label)
    }

    fn flip_a_bit(&mut self, disk: &dyn Disk, label: &str) -> std::io::Result<()> {
        let mut below = |len: usize| self.world.crash_rng.below(len.max(1) as u64) as usize;
        let segments: Vec<String> = disk.list(label)?.into_iter().filter(|name| name.ends_with(".wal")).collect();
        let Some(segment) = segments.get(below(segments.len())) else { return Ok(()) };

        let file = disk.open(&format!("{label}/{segment}"))?;
        let mut bytes = vec![0; file.size()? as usize];
        file.read_at(0, &mut bytes)?;

        let at = below(bytes.len());
        let Some(byte) = bytes.get_mut(at) else { return Ok(()) };
        *byte ^= 1 << below(8);

        // A file cannot be overwritten in place, so it is cut at the changed byte and the rest is appended again.
        file.truncate(at as u64)?;
        file.append(&bytes[at..])?;
        file.sync()
    }

    fn after_kill(&mut self, id: NodeId, what: &'static str) {
        self.note(TraceEvent { what, ..self.world.event_at(id, "kill") });
        self.discard_deferred(id);
        self.orphan_clients_of(id);
    }

    /// Starts the process of a node that is down or whose log has failed. It does not wait for the node to settle.
    pub(crate) fn restart_process(&mut self, label: &str) -> Result<(NodeId, RestartReport), Error> {
        let id = self.world.find(label)?;
        if self.world.faults.is_paused(id) {
            return Err(Error::NodePaused { label: label.to_owned() });
        }
        if self.world.log_error(id).is_some() {
            // A failed log stays stopped for the life of its process, so that process has to end first.
            self.kill(label)?;
        } else if !self.world.is_down(id) {
            return Err(Error::NodeUp { label: label.to_owned() });
        }

        // An error is held back until the checkers have seen whether the node refused its disk.
        let started = self.replace_log_if_missing(label).and_then(|missing| {
            let config = self.node_config(id, label);
            Ok((missing, self.start_process(config, &mut TopologyCache::default())?.log))
        });
        let is_refused = matches!(&started, Err(Error::Storage(error)) if error.is_damage());
        self.checkers.on_restart(&self.world, id, is_refused);
        let (missing, log) = started?;

        self.checkers.hit(Probe::TornTail, u64::from(log.torn.is_some()));
        let has_noticed_damage = log.set_aside.is_some() || log.lacks_end || missing.is_some();
        self.account_for_losses(id, has_noticed_damage);
        self.note(TraceEvent { number: log.records, ..self.world.event_at(id, "restart") });

        let mut notes = self.world.dir.directory.take_notes();
        notes.extend(missing);
        notes.extend(log.note(label));
        if self.world.has_lost_vote(id) {
            let lost_vote = "it has lost synced records. It neither votes nor serves until the leader has restored it.";
            notes.push(format!("note: {label}: {lost_vote}"));
        }
        Ok((id, RestartReport { node: label.to_owned(), records: log.records, notes }))
    }

    /// Tells the checkers what a restarted node has lost to a power loss or a corrupt disk.
    fn account_for_losses(&mut self, id: NodeId, has_noticed_damage: bool) {
        let Some(host) = self.world.nodes.get_mut(&id) else { return };
        if host.was_disk_damaged && !has_noticed_damage {
            // The node took the damage for a torn tail, or runs on a backup. It may have lost a vote without knowing.
            host.has_lost_unnoticed = true;
            if let Some(observer) = &mut self.checkers.observer {
                observer.elections.on_lost(id);
            }
            if self.world.topology.record().voters == [id] {
                // No other voter remembers the terms that it has led, so it may lead an earlier one next.
                self.world.ready_term = 0;
            }
        }

        let Some((topology, held)) = host.held_at_power_loss.take() else { return };
        host.was_disk_damaged = false;

        let kept = self.versions_and_floors_at(id);
        for (key, had) in held {
            let kept = kept.get(&key).copied().unwrap_or(Version::ZERO);
            let quorum = Level::Quorum.need(topology.replicas(key.token()).len());
            let was_only_replica = quorum == 1 && topology.is_replica(id, key.token());
            self.checkers.acks.on_power_loss(key, UnsyncedLoss { node: id, had, kept, quorum, was_only_replica });
        }
    }

    /// Creates a node with an empty log. A founder gets the first topology, a joiner an empty one and a contact.
    pub(crate) fn create_node(
        &mut self,
        member: &Member,
        topology: Arc<Topology>,
        contact: Option<NodeId>,
    ) -> Result<(), Error> {
        let id = member.id;
        self.world.dir.vacate(&member.label)?;
        self.insert_host(member);
        self.checkers.on_created(id);
        self.checkers.on_faults_changed(&self.world);

        let config = NodeConfig { topology, contact, ..self.node_config(id, &member.label) };
        if let Err(error) = self.start_process(config, &mut TopologyCache::default()) {
            self.world.nodes.remove(&id);
            return Err(match error {
                Error::Storage(error) => error.during_creation().into(),
                other => other,
            });
        }

        self.note(TraceEvent { number: u64::from(member.vnodes), ..self.world.event_at(id, "add") });
        Ok(())
    }

    pub(crate) fn insert_host(&mut self, member: &Member) {
        self.world.labels.insert(member.id, Arc::clone(&member.label));
        self.world.nodes.insert(member.id, Host { label: Arc::clone(&member.label), ..Host::default() });
    }

    pub(crate) fn empty_topology(&self) -> Arc<Topology> {
        Arc::new(Topology::empty(self.world.config.replicas, self.world.config.vnodes))
    }

    /// Returns the configuration of a node that starts from its log alone.
    pub(crate) fn node_config(&mut self, id: NodeId, label: &str) -> NodeConfig {
        let generation = self.world.nodes.get(&id).map_or(0, |host| host.generation);
        NodeConfig {
            disk: self.world.dir.disk_of(label),
            id,
            label: label.into(),
            uid: self.world.dir.uid(label),
            store: self.world.config.store_options(),
            topology: self.empty_topology(),
            contact: None,
            agent: self.world.config.agents.clone(),
            hints: self.world.config.hints,
            // The operator sees that the node is alone, and says so: no other node could have counted its lost vote.
            newest_term: (self.world.nodes.len() == 1).then_some(self.world.elected_term),
            witness: Witness::default(),
            boot: self.world.dir.boot_id(label),
            is_first: generation == 0,
            rng: self.world.streams.stream(&format!("start {generation} of node {}", id.0)),
        }
    }

    /// Opens a node on its disk and runs it on its host.
    pub(crate) fn start_process(
        &mut self,
        config: NodeConfig,
        cache: &mut TopologyCache,
    ) -> Result<RecoveredState, Error> {
        let id = config.id;
        let now = self.world.now;
        let (mut node, recovered) = Node::open(config, &self.world.time_at(id), cache)?;
        node.observe();
        node.set_limits(self.world.config.limits);
        node.set_rare_branches(self.world.config.rare_branches);
        node.set_asks_all_once(self.world.config.asks_all_once);

        let newest = recovered.newest.unwrap_or(Version::ZERO);
        self.world.newest = self.world.newest.max(newest).max(node.replica().topology().record().cleared_before);
        // The node's clock follows no version from the future.
        let is_followed = !is_from_future(newest, self.world.clients_now_at(id));
        self.checkers.values.on_started(id, if is_followed { newest } else { Version::ZERO });

        self.world.faults.last_disruption = now;
        if let Some(host) = self.world.nodes.get_mut(&id) {
            host.start(node, now);
        }
        self.checkers.on_faults_changed(&self.world);
        self.handle_outputs(id);
        Ok(recovered)
    }

    /// Like [`Cluster::end_process`], but first saves the progress of a change that the node leads.
    fn stop_process(&mut self, id: NodeId) -> bool {
        if let Some((change, machine)) = self.world.agent(id).and_then(Agent::change) {
            self.changes.on_abandoned(change, machine.moved().clone(), machine.percent());
        }
        self.end_process(id)
    }

    /// Drops the process of a node. Returns false if it had none.
    fn end_process(&mut self, id: NodeId) -> bool {
        if self.world.nodes.get(&id).is_some_and(|host| host.full_disk().is_some()) {
            // Its incarnation is not durable, so the next process may gossip the same one.
            self.keep_incarnation(id);
            self.checkers.on_created(id);
        }

        let was_up = !self.world.is_down(id);
        if let Some(process) = self.world.nodes.get_mut(&id).and_then(|host| host.process.take()) {
            self.world.faults.last_disruption = self.world.now;
            // The metrics cover the whole session, so the counts must outlive the process.
            self.metrics.hints_of_gone.add(&process.node.end());
        }
        self.checkers.on_faults_changed(&self.world);
        was_up
    }

    /// Saves and returns the incarnation on a disk that is about to lose it.
    fn keep_incarnation(&mut self, id: NodeId) -> u64 {
        let incarnation = self.world.incarnation_on_disk(id).unwrap_or_default();
        let highest = self.world.had_incarnations.entry(id).or_default();
        *highest = incarnation.max(*highest);
        incarnation
    }

    /// Stops the nodes that the topology no longer names. Deletes their files, or moves them aside during recovery.
    /// Returns notes for the operator.
    pub(crate) fn remove_former_members(&mut self) -> Vec<String> {
        let mut notes = Vec::new();
        let has_nodes = !self.world.topology.nodes().is_empty();
        let former = self.world.ids_where(|id, _| self.world.topology.label(id).is_none());

        let is_noted = self.world.dir.directory.set_has_nodes(has_nodes).is_ok();
        // The files stay until the next opening if that opening might still ask for them.
        let may_delete = if has_nodes { former.is_empty() || self.is_topology_durable() } else { is_noted };

        for id in former {
            self.orphan_clients_of(id);
            self.forget_faults_of(id);
            self.world.faults.last_disruption = self.world.now;
            if id >= self.world.topology.record().next_node {
                // It never became a member, so the next joiner gets its id.
                self.keep_incarnation(id);
            }

            // This closes the files before they are deleted.
            self.end_process(id);
            let Some(Host { label, .. }) = self.world.nodes.remove(&id) else { continue };
            if may_delete && let Err(why) = self.world.dir.remove(&label) {
                notes.push(files_remain(&label, &why));
            }
            self.note(self.world.event_at(id, "stop"));
        }
        notes
    }

    /// Makes the current topology durable in the log of some member. Returns false if no member can do that.
    ///
    /// A leader that has finished another leader's change may hold the topology only in memory.
    fn is_topology_durable(&self) -> bool {
        let members =
            self.world.topology.nodes().into_iter().filter_map(|member| Some(self.world.process(member.id)?.replica()));
        let mut adopters = members.filter(|replica| replica.topology().epoch() >= self.world.topology.epoch());
        adopters.any(|replica| replica.has_synced_epoch() || replica.commit(Durability::Synced).is_ok())
    }

    /// Writes the virtual time to every log, at most once per interval. The next session resumes after that time.
    pub(crate) fn log_clock(&mut self) {
        let now = self.world.now;
        let interval = if self.world.is_served { SERVED_CLOCK_INTERVAL } else { CLOCK_INTERVAL };
        if now.since(self.world.clock_logged) < interval {
            return;
        }

        self.world.clock_logged = now;
        for id in self.world.ids_where(|id, _| self.world.is_responsive(id)) {
            self.with_node(id, |node, _| node.note_clock(now));
        }
    }

    /// Syncs the real files, unless the policy is `never`. The shell calls this before each prompt.
    ///
    /// The nodes do not count it as their own sync, so a simulated power loss still takes their unsynced bytes.
    pub fn sync_host(&mut self) -> Result<(), Error> {
        if self.world.config.sync == SyncPolicy::Never {
            return Ok(());
        }

        for host in self.world.nodes.values() {
            let Some(process) = &host.process else { continue };
            if let Err((file, error)) = self.world.dir.disk_of(&host.label).sync_inner() {
                // The log stops after a failed sync, because a later success would prove nothing.
                return Err(process.replica().store().stop(&file, &error).into());
            }
        }
        Ok(())
    }

    /// Syncs and closes every log, and returns their number. Logs that have already failed are skipped.
    pub fn close(self) -> Result<usize, Error> {
        let closed = self.seal_logs()?;
        self.save_marks();
        self.note_closed();
        Ok(closed)
    }

    /// Leaves the logs as [`Cluster::close`] does, but keeps the cluster.
    pub(crate) fn seal_logs(&self) -> Result<usize, Error> {
        let mut closed = 0;
        for store in
            self.world.nodes.keys().filter_map(|id| self.world.store(*id)).filter(|store| store.failure().is_none())
        {
            store.sync()?;

            // If an append fails, the sync reports it.
            let _ = store.log_clock(self.world.now);
            let sealed = store.sync().and_then(|()| {
                // The close record says that everything before it is synced, so it needs a sync on both sides.
                let _ = store.log_close(self.world.now.plus(Time(1)));
                store.sync()
            });
            // On a full disk only these records are missing, and no client asked for them.
            if !matches!(sealed, Err(StorageError::DiskFull { .. })) {
                sealed?;
            }
            closed += 1;
        }
        Ok(closed)
    }
}
