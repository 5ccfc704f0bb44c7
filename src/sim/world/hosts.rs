//! All hosts of a cluster, and what can be seen on them: names, processes, beliefs and data.
//!
//! A *host* is a simulated machine with its disk. A node is *up* while its host runs a *process*.
//! The process has a replica, which stores the data, and an *agent*, which runs gossip and
//! elections. A node's *log* is its WAL.
//!
//! Only [`Hosts`] changes a host. Other code can read a host, and borrow its process or its queue.
//!
//! The queries take no virtual time and change nothing. A query that also needs the clock, the
//! committed topology or the faults belongs to the [`World`](super::World).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvsim_core::error::outcome;
use kvsim_core::node::{MemberHealth, Node, Rejection, Replica};
use kvsim_core::protocol::agent::Agent;
use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Stage, Topology};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::store::Store;
use kvsim_core::storage::wal::WalRecovery;
use kvsim_core::types::{Entry, ErrorCode, Key, NodeId, Time, TokenRange, Value, Version};

use super::capacity::RequestQueue;
use super::disks::ClusterDir;
use super::host::{Backup, Host, HostProcess};
use super::node_map::NodeMap;
use super::observation::Crash;
use crate::api::recording::NodeName;
use crate::api::{Absence, Error};

/// The hosts, ordered by node id.
///
/// Every host has an entry in `names`, and that entry stays when the host is removed.
#[derive(Debug, Default)]
pub struct Hosts {
    hosts: NodeMap<Host>,
    /// The name of every node that ever existed, for the trace.
    names: NodeMap<Arc<str>>,
}

impl Hosts {
    /// Adds a host that is down.
    pub(super) fn insert(&mut self, member: &Member, weight: f64, now: Time) {
        self.names.insert(member.id, Arc::clone(&member.name));
        let host =
            Host { name: Arc::clone(&member.name), weight, added_at: now, ..Host::default() };
        self.hosts.insert(member.id, host);
    }

    /// Returns the size of a node's machine as a multiple of the usual one. The ring can differ: a
    /// sole node that has lost its files founds a ring with the usual number of virtual nodes.
    pub fn weight(&self, id: NodeId) -> f64 {
        self.get(id).map_or(1.0, |host| host.weight)
    }

    /// Sizes the cache of a running node by its weight. Returns the number of values evicted.
    pub(crate) fn size_cache(&mut self, id: NodeId, usual_entries: usize) -> usize {
        let Some(host) = self.hosts.get_mut(&id) else { return 0 };
        let entries = host.cache_entries(usual_entries);
        host.node_mut().map_or(0, |node| node.set_cache_entries(entries))
    }

    pub(crate) fn remove(&mut self, id: NodeId) -> Option<Host> {
        self.hosts.remove(&id)
    }

    #[inline]
    pub(crate) fn get(&self, id: NodeId) -> Option<&Host> {
        self.hosts.get(&id)
    }

    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.hosts.contains_key(&id)
    }

    pub(crate) fn len(&self) -> usize {
        self.hosts.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Returns the nodes that have a host, up or down, in ascending order.
    pub fn ids(&self) -> std::slice::Iter<'_, NodeId> {
        self.hosts.keys()
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&NodeId, &Host)> {
        self.hosts.iter()
    }

    pub(crate) fn values(&self) -> std::slice::Iter<'_, Host> {
        self.hosts.values()
    }

    /// Returns the nodes that are up.
    pub(crate) fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.hosts.values_mut().filter_map(Host::node_mut)
    }

    /// Returns the ids of the hosts that pass `filter`, ascending.
    pub(crate) fn ids_where(&self, filter: impl Fn(NodeId, &Host) -> bool) -> Vec<NodeId> {
        self.iter().filter(|(id, host)| filter(**id, host)).map(|(id, _)| *id).collect()
    }
}

/// Changes. They have no effect on a host that has been removed.
impl Hosts {
    /// Runs `node` as the host's next process. `log` is what it has found on the disk.
    pub(crate) fn start(&mut self, id: NodeId, node: Node, log: &WalRecovery, now: Time) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.start(node, now);
            host.note_recovery(log);
        }
    }

    /// Remembers the records that the imminent `crash` of a node may destroy.
    pub(super) fn remember_log(&mut self, id: NodeId, crash: Crash, now: Time, dir: &ClusterDir) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.remember_log(crash, now, dir);
        }
    }

    /// Takes the process of a node, which is down afterwards.
    pub(crate) fn take_process(&mut self, id: NodeId) -> Option<HostProcess> {
        self.hosts.get_mut(&id)?.process.take()
    }

    /// Notes that a node has left the ring, and only finishes the operations that it coordinates.
    pub(crate) fn retire(&mut self, id: NodeId) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.is_retiring = true;
        }
    }

    /// Makes sure that the operator never restarts these nodes.
    pub(crate) fn give_up(&mut self, nodes: &BTreeSet<NodeId>) {
        for id in nodes {
            if let Some(host) = self.hosts.get_mut(id) {
                host.is_given_up = true;
            }
        }
    }

    /// Counts a client that waits for `coordinator`.
    pub(crate) fn add_client(&mut self, coordinator: NodeId) {
        if let Some(host) = self.hosts.get_mut(&coordinator) {
            host.in_flight += 1;
        }
    }

    /// Undoes [`Hosts::add_client`].
    pub(crate) fn remove_client(&mut self, coordinator: NodeId) {
        if let Some(host) = self.hosts.get_mut(&coordinator) {
            // The host may be a later one with the same id.
            host.in_flight = host.in_flight.saturating_sub(1);
        }
    }

    #[inline]
    pub(super) fn queue_mut(&mut self, id: NodeId) -> Option<&mut RequestQueue> {
        Some(&mut self.hosts.get_mut(&id)?.queue)
    }

    /// Keeps the disk of a node busy until `ends`. Returns false if the node is down.
    pub(super) fn occupy_disk(&mut self, id: NodeId, ends: Time, is_slow: bool) -> bool {
        let Some(host) = self.hosts.get_mut(&id) else { return false };
        let Some(process) = &mut host.process else { return false };
        process.disk_idle_at = process.disk_idle_at.max(ends);
        if is_slow {
            host.slow_until = process.disk_idle_at;
        }
        true
    }

    /// Keeps `files` as the backup of a node that is up.
    pub(super) fn set_backup(&mut self, id: NodeId, files: BTreeMap<String, Vec<u8>>) {
        let mark = self.process(id).and_then(|process| process.replica().mark());
        if let Some(host) = self.hosts.get_mut(&id) {
            host.backup = mark.map(|mark| Backup { epoch: mark.epoch, files });
        }
    }

    /// Notes that a disk fault is injected, for [`Hosts::has_real_disk_failure`].
    pub(super) fn note_disk_fault(&mut self, id: NodeId) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.had_disk_fault = true;
        }
    }

    /// Notes that a node's disk is about to be damaged, for [`Hosts::note_restart`].
    pub(crate) fn note_disk_damage(&mut self, id: NodeId) {
        if let Some(host) = self.hosts.get_mut(&id) {
            host.was_disk_damaged = true;
        }
    }

    /// Notes that a node has restarted. Returns true if its disk was damaged and the node has not
    /// noticed: it mistook the damage for a torn write, or runs on a backup.
    pub(crate) fn note_restart(&mut self, id: NodeId, has_noticed_damage: bool) -> bool {
        let Some(host) = self.hosts.get_mut(&id) else { return false };
        let was_damaged = std::mem::take(&mut host.was_disk_damaged);
        if !was_damaged || has_noticed_damage {
            return false;
        }
        host.has_lost_unnoticed = true;
        true
    }
}

/// Names.
impl Hosts {
    /// Returns the name of every node that ever existed.
    pub(crate) fn names(&self) -> &NodeMap<Arc<str>> {
        &self.names
    }

    /// Returns the name of a node, or its id if it never had a host.
    pub fn name(&self, node: NodeId) -> String {
        match self.names.get(&node) {
            Some(name) => String::from(&**name),
            None => node.0.to_string(),
        }
    }

    pub(crate) fn names_of<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<String> {
        nodes.into_iter().map(|node| self.name(*node)).collect()
    }

    /// Like [`Hosts::name`], but shares the string instead of copying it.
    pub(crate) fn shared_name(&self, node: NodeId) -> NodeName {
        self.names.get(&node).cloned().unwrap_or_else(|| self.name(node).into())
    }

    pub(crate) fn shared_names(&self, nodes: &[NodeId]) -> Vec<NodeName> {
        nodes.iter().map(|node| self.shared_name(*node)).collect()
    }

    /// Returns the names of all nodes, sorted.
    pub(crate) fn members(&self) -> Vec<String> {
        let mut names = self.names_of(self.ids());
        names.sort_unstable();
        names
    }

    /// Returns the names of the nodes that are down.
    pub fn down_nodes(&self) -> Vec<String> {
        self.names_of(self.ids().filter(|id| self.is_down(**id)))
    }

    /// Returns the names of the nodes that a forced removal has abandoned for good, but that have
    /// not left the ring yet.
    pub(crate) fn given_up(&self) -> Vec<String> {
        self.names_of(&self.ids_where(|_, host| host.is_given_up && !host.is_retiring))
    }

    /// Returns the node with exactly this name, or E133.
    pub(crate) fn find(&self, name: &str) -> Result<NodeId, Error> {
        match self.iter().find(|(_, host)| *host.name == *name) {
            Some((id, _)) => Ok(*id),
            None => Err(Error::UnknownNode { label: name.to_owned(), known: self.members() }),
        }
    }

    /// Like [`Hosts::find`], but returns E136 if the node is down.
    pub(crate) fn find_running(&self, name: &str) -> Result<NodeId, Error> {
        let id = self.find(name)?;
        if self.is_down(id) { Err(Error::NodeDown { label: name.to_owned() }) } else { Ok(id) }
    }

    /// Finds the coordinator that a client names with `--via`. Returns E133 for a node that is
    /// unknown or has left the ring, and E136 for one that is down or does not serve clients.
    pub(crate) fn find_coordinator(&self, name: &str) -> Result<NodeId, Error> {
        let id = self.find(name)?;
        match self.get(id) {
            Some(host) if host.is_retiring => {
                Err(Error::UnknownNode { label: name.into(), known: self.members() })
            }
            Some(host) if host.is_serving() => Ok(id),
            _ => Err(Error::NodeDown { label: name.to_owned() }),
        }
    }

    /// Converts the rejection of an admin command into an error with node names instead of ids.
    pub(crate) fn rejected(&self, rejection: Rejection) -> Error {
        outcome::rejected(rejection, &|node| self.name(node))
    }
}

/// Processes and their disks.
impl Hosts {
    /// Returns the process of a node that is up.
    pub fn process(&self, id: NodeId) -> Option<&HostProcess> {
        self.get(id)?.process.as_ref()
    }

    pub(crate) fn process_mut(&mut self, id: NodeId) -> Option<&mut HostProcess> {
        self.hosts.get_mut(&id)?.process.as_mut()
    }

    /// Returns the process of a node if it is still the one with the start number `generation`.
    pub(crate) fn same_process(&self, id: NodeId, generation: u64) -> Option<&HostProcess> {
        let host = self.get(id)?;
        if host.generation == generation { host.process.as_ref() } else { None }
    }

    /// Returns the processes of the nodes that are up.
    pub fn processes(&self) -> impl Iterator<Item = (NodeId, &HostProcess)> {
        self.iter().filter_map(|(id, host)| Some((*id, host.process.as_ref()?)))
    }

    /// Returns the nodes that are up, each with its name.
    pub(crate) fn running(&self) -> impl Iterator<Item = (NodeId, &str, &HostProcess)> {
        self.iter().filter_map(|(id, host)| Some((*id, &*host.name, host.process.as_ref()?)))
    }

    /// Returns true if a node has no process.
    pub fn is_down(&self, id: NodeId) -> bool {
        self.process(id).is_none()
    }

    /// Returns true if the process that sent a message no longer runs.
    pub(super) fn has_sender_ended(&self, envelope: &Envelope) -> bool {
        self.process(envelope.from).is_none_or(|process| process.node.run() != envelope.run)
    }

    /// Returns true if a node is up and has lost data that is not restored yet.
    pub fn is_recovering(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(Host::is_recovering)
    }

    /// Returns the replica of a node that is up and is not recovering lost data.
    pub fn sound_replica(&self, node: NodeId) -> Option<&Replica> {
        self.process(node).map(HostProcess::replica).filter(|replica| !replica.is_recovering())
    }

    /// Returns the store of a node that is up.
    pub fn store(&self, id: NodeId) -> Option<&Store> {
        Some(self.process(id)?.replica().store())
    }

    /// Returns true if a node is up and its log has not failed. After a failure, the store's memory
    /// may have entries that never reached the disk.
    pub fn is_readable(&self, node: NodeId) -> bool {
        self.store(node).is_some_and(|store| store.failure().is_none())
    }

    /// Returns the error that has stopped the log of a node that is up.
    pub fn wal_error(&self, id: NodeId) -> Option<StorageError> {
        self.store(id)?.failure()
    }

    /// Returns the reason why the log of a node takes no writes, if there is one.
    pub(crate) fn wal_absence(&self, id: NodeId) -> Option<Absence> {
        let is_full = self.wal_error(id)?.code() == ErrorCode::DiskFull;
        Some(if is_full { Absence::ReadOnly } else { Absence::Stopped })
    }

    /// Returns true if the log of a node has stopped, and no injected fault explains that.
    pub(crate) fn has_real_disk_failure(&self, id: NodeId) -> bool {
        self.wal_error(id).is_some() && self.get(id).is_some_and(|host| !host.had_disk_fault)
    }

    /// Returns E120 if every node that is up has a full disk. Then no node can take a write or
    /// vote.
    pub(crate) fn check_disk_space(&self) -> Result<(), Error> {
        let is_up_with_space = |host: &Host| host.process.is_some() && host.full_disk().is_none();
        if self.values().any(is_up_with_space) {
            return Ok(());
        }

        // If all nodes are down, a full disk is not the reason why nothing can be written.
        let names: Vec<String> = self.processes().map(|(id, _)| self.name(id)).collect();
        if names.is_empty() { Ok(()) } else { Err(Error::DiskFull { nodes: names }) }
    }

    /// Returns the size of the logs of the nodes that are up.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.processes().map(|(_, process)| process.replica().store().log_bytes()).sum()
    }

    /// Returns true if a node is up, and its last backup was taken under its present topology.
    pub fn has_current_backup(&self, name: &str) -> bool {
        let Ok(id) = self.find(name) else { return false };
        let Some(Host { backup: Some(backup), process: Some(process), .. }) = self.get(id) else {
            return false;
        };
        backup.epoch == process.replica().topology_epoch()
    }

    /// Returns true if some node has started on a corrupt disk without noticing.
    pub fn has_unnoticed_loss(&self) -> bool {
        self.values().any(|host| host.has_lost_unnoticed)
    }
}

/// Each node's own view of the membership, the election and the topology.
impl Hosts {
    /// Returns the agent of a node that is up.
    pub fn agent(&self, node: NodeId) -> Option<&Agent> {
        self.process(node).map(HostProcess::agent)
    }

    /// Returns the agents of the nodes that are up.
    pub fn agents(&self) -> impl Iterator<Item = (NodeId, &Agent)> {
        self.running().map(|(id, _, process)| (id, process.agent()))
    }

    /// Returns true if the failure detector of `observer` considers `node` alive.
    pub fn is_believed_alive(&self, observer: NodeId, node: NodeId) -> bool {
        self.agent(observer).is_some_and(|agent| agent.membership().is_up(node))
    }

    /// Returns the health of a member as the simulator's operator sees it. The operator knows
    /// whether the node is up, so the node is never a mere suspect.
    pub(crate) fn health_of(&self, id: NodeId) -> MemberHealth {
        MemberHealth {
            is_up: !self.is_down(id),
            is_suspect: false,
            has_lost_vote: self.has_lost_vote(id),
            is_recovering: self.is_recovering(id),
        }
    }

    /// Returns the current term of a node, or 0 if it is down.
    pub fn term_of(&self, node: NodeId) -> u64 {
        self.agent(node).map_or(0, |agent| agent.election().hard_state().term)
    }

    pub(crate) fn is_ready_to_lead(&self, node: NodeId) -> bool {
        self.agent(node).is_some_and(|agent| agent.election().is_ready_to_propose())
    }

    /// Returns true if a node is up but neither votes nor serves, because it has lost synced
    /// records.
    pub fn has_lost_vote(&self, node: NodeId) -> bool {
        self.agent(node).is_some_and(|agent| agent.election().has_lost_vote())
    }

    /// Returns the topology that `node` has adopted.
    pub fn topology_at(&self, node: NodeId) -> Option<Arc<Topology>> {
        Some(self.process(node)?.replica().topology())
    }

    /// Returns true if a ring change is making `node` a replica of `key`, and has not finished
    /// copying the data. This goes by the topology that `node` has adopted.
    pub fn is_new_owner(&self, node: NodeId, key: &Key) -> bool {
        let Some(topology) = self.topology_at(node) else { return false };
        matches!(topology.stage(), Some(Stage::Fencing | Stage::Copying))
            && topology.is_replica(node, key.token())
            && !topology.ring().owners(key.token()).contains(node)
    }
}

/// Keys and versions.
impl Hosts {
    /// Returns `(version, is_written)` for `key` on a running node. `is_written` is false while the
    /// entry is only *staged*: buffered in memory, and not yet written to the log.
    pub fn held_of(&self, node: NodeId, key: &Key) -> Option<(Version, bool)> {
        let store = self.store(node)?;
        let lookup = store.version(store.epoch(), key).ok()?;
        Some((lookup.found?, lookup.staged.is_none()))
    }

    /// Returns the version of `key` on a running node.
    pub fn version_at(&self, node: NodeId, key: &Key) -> Option<Version> {
        self.held_of(node, key).map(|(version, _)| version)
    }

    /// Returns a node's entry of `key`, or `Some(None)` if it has none.
    ///
    /// Returns `None` if the node is down or cannot read its log, or if the entry is only staged
    /// and would not survive a kill.
    pub fn entry_at(&self, node: NodeId, key: &Key) -> Option<Option<Entry>> {
        if self.held_of(node, key).is_some_and(|(_, is_written)| !is_written) {
            return None;
        }
        self.store(node)?.peek(key).ok()
    }

    /// Reads a node's value of a key, bypassing its cache.
    pub(crate) fn stored_value(&self, node: NodeId, key: &Key) -> Result<Option<Value>, Error> {
        let Some(store) = self.store(node) else { return Ok(None) };
        Ok(store.peek(key)?.and_then(|entry| entry.value))
    }

    /// Returns the newest entry of `key` on the nodes that can read it.
    pub(crate) fn newest_entry(&self, key: &Key) -> Option<Entry> {
        let entries = self.ids().filter_map(|node| self.store(*node)?.peek(key).ok()?);
        entries.max_by_key(|entry| entry.version)
    }

    /// Calls `visit` with every entry of a node that is up, in the order of its log. It bypasses
    /// the cache and the counters.
    pub(crate) fn each_entry(
        &self,
        id: NodeId,
        visit: &mut dyn FnMut(Key, Entry),
    ) -> Result<(), StorageError> {
        let Some(store) = self.store(id) else { return Ok(()) };
        store.each_entry(visit)
    }

    /// Returns the version of each key on a node that is up, including tombstones.
    pub fn versions_at(&self, id: NodeId) -> BTreeMap<Key, Version> {
        let Some(store) = self.store(id) else { return BTreeMap::new() };
        let (versions, _) = store.versions(&[TokenRange::ALL], None, usize::MAX);
        versions.into_iter().collect()
    }

    /// Returns the newest version of each key on the nodes that are up and not `leaving`, including
    /// tombstones.
    pub fn newest_versions(&self, leaving: &[NodeId]) -> BTreeMap<Key, Version> {
        let mut newest: BTreeMap<Key, Version> = BTreeMap::new();
        for &id in self.ids().filter(|id| !leaving.contains(id)) {
            for (key, version) in self.versions_at(id) {
                let known = newest.entry(key).or_insert(version);
                *known = version.max(*known);
            }
        }
        newest
    }
}
