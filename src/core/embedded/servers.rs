//! Adds and removes servers, and clears the store: the calls that change the topology.
//!
//! Each such call takes the ring lock, and runs on the calling thread. A [`RingGuard`] parameter is
//! proof of that lock. The usual steps are:
//!
//! 1. [`StoreInner::changeable_topology`] cleans up after an earlier change that has failed.
//! 2. [`StoreInner::change`] runs the [`RingChange`]. It aborts if it needs a *silent* server: one
//!    that refuses its requests, which in a store means that its WAL has failed.
//! 3. [`StoreInner::retire`] drops a server that has left the ring, and removes its files.

use std::collections::BTreeSet;

use super::inner::StoreInner;
use super::locks::RingGuard;
use super::{Error, KeyValueStore, listing};
use crate::error::Error as ClusterError;
use crate::error::outcome;
use crate::node::{self, MemberHealth, Rejection, Replica};
use crate::protocol::ring_change::{Change, ChangeOutcome, RingChange, TransferStats};
use crate::ring::topology::{Topology, TopologyRecord};
use crate::ring::{Member, weighted_vnodes};
use crate::storage::wal::Wal;
use crate::types::sync::atomic::Ordering;
use crate::types::sync::{Arc, PoisonError, thread};
use crate::types::{Key, MAX_NODES, MAX_VNODES, NodeId, check_name};

/// The result of a ring change or one of its steps; by default, the data that it moved.
type ChangeResult<T = TransferStats> = Result<T, ClusterError>;

impl KeyValueStore {
    /// Adds a server and waits until it holds its share of the keys. Returns false if it already
    /// exists. Waits for any ring change on another thread first.
    ///
    /// Concurrent reads and writes keep working. Only the keys that the new server gains are
    /// copied. An existing directory with the same name is moved aside, with a
    /// [note](KeyValueStore::recovery_notes).
    ///
    /// # Errors
    /// E132: the name is invalid (use 1 to 63 of `A-Z a-z 0-9 . _ -`), or Windows forbids it for a
    /// directory. E134: another server's name differs only in case. E401: there are already 1,024
    /// servers. E120 to E122: the WAL cannot be created. These leave the servers unchanged. E120 or
    /// E121 can also mean that another server's WAL has failed and the change is stuck; reopen the
    /// store to resolve it.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// assert!(store.add_server("node1")?);
    /// assert!(!store.add_server("node1")?);
    /// assert_eq!(store.add_server("NODE1").unwrap_err().code(), "KV-E134");
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn add_server(&self, name: &str) -> Result<bool, Error> {
        let inner = self.enter("add_server")?;
        check_joiner(name, 1.0)?;
        Ok(inner.add(&inner.ring_lock.wait(), name, 1.0)?)
    }

    /// Like [`add_server`](KeyValueStore::add_server), but the server takes `weight` times the
    /// usual share of keys. It gets `weight` times the [configured](super::Builder::vnodes) virtual
    /// nodes, rounded and clamped to 1 to 4,096.
    ///
    /// # Errors
    /// E401: the weight is not above zero. Others as for [`add_server`](KeyValueStore::add_server).
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::builder().replicas(1).build()?;
    /// store.add_server("small")?;
    /// store.add_weighted_server("large", 2.0)?;
    /// store.set_many((0..1_000).map(|i| (format!("key{i}"), "x")))?;
    /// assert!(store.keys_for_server("large")?.len() > store.keys_for_server("small")?.len());
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn add_weighted_server(&self, name: &str, weight: f64) -> Result<bool, Error> {
        let inner = self.enter("add_weighted_server")?;
        check_joiner(name, weight)?;
        Ok(inner.add(&inner.ring_lock.wait(), name, weight)?)
    }

    /// Like [`add_server`](KeyValueStore::add_server), but it does not wait for ring changes of
    /// other threads.
    ///
    /// # Errors
    /// E301: another thread is changing the ring; nothing was changed. Others as for
    /// [`add_server`](KeyValueStore::add_server).
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// assert!(store.try_add_server("node1")?);
    /// assert!(!store.try_add_server("node1")?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn try_add_server(&self, name: &str) -> Result<bool, Error> {
        let inner = self.enter("try_add_server")?;
        check_joiner(name, 1.0)?;
        Ok(inner.add(&inner.try_ring_lock()?, name, 1.0)?)
    }

    /// Moves a server's data to the other servers, then removes it. Returns false if there is no
    /// such server. Waits for any ring change on another thread first.
    ///
    /// Concurrent reads and writes keep working. The server's files are deleted.
    ///
    /// # Errors
    /// E302: it is the last server and holds keys; nothing was changed. E120, E121: its WAL or a
    /// new owner's WAL has failed. If it was too late to roll back, reopening the store finishes
    /// the removal.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// assert_eq!(store.remove_server("node1").unwrap_err().code(), "KV-E302");
    /// store.add_server("node2")?;
    /// assert!(store.remove_server("node1")?);
    /// assert!(!store.remove_server("node1")?);
    /// assert_eq!(store.get("apple")?.as_deref(), Some(&b"red"[..]));
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn remove_server(&self, name: &str) -> Result<bool, Error> {
        let inner = self.enter("remove_server")?;
        server_existed(inner.remove(&inner.ring_lock.wait(), name))
    }

    /// Like [`remove_server`](KeyValueStore::remove_server), but it does not wait for ring changes
    /// of other threads.
    ///
    /// # Errors
    /// E301: another thread is changing the ring; nothing was changed. Others as for
    /// [`remove_server`](KeyValueStore::remove_server).
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// store.add_server("node1")?;
    /// assert!(store.try_remove_server("node1")?);
    /// assert!(!store.try_remove_server("node1")?);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn try_remove_server(&self, name: &str) -> Result<bool, Error> {
        let inner = self.enter("try_remove_server")?;
        server_existed(inner.remove(&inner.try_ring_lock()?, name))
    }

    /// Returns the servers' names, sorted. An addition or a removal shows only once it is complete.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// store.add_server("node2")?;
    /// store.add_server("node1")?;
    /// assert_eq!(store.servers(), ["node1", "node2"]);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn servers(&self) -> Vec<String> {
        let topology = self.inner().driver.topology();
        let mut names: Vec<String> =
            topology.record().members.iter().map(|member| member.name.to_string()).collect();
        names.sort_unstable();
        names
    }

    /// Returns the number of servers.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// store.add_server("node1")?;
    /// assert_eq!(store.server_count(), 1);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn server_count(&self) -> usize {
        self.inner().driver.topology().record().members.len()
    }

    /// Returns the primary server of a key: the first in its preference list.
    ///
    /// # Errors
    /// E130: the key is outside the limits. E135: there is no server.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # store.add_server("node1")?;
    /// assert_eq!(store.server_for_key("apple")?, "node1");
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn server_for_key(&self, key: impl AsRef<[u8]>) -> Result<String, Error> {
        match self.servers_for_key(key)?.into_iter().next() {
            Some(primary) => Ok(primary),
            None => Err(ClusterError::NoNodes.into()),
        }
    }

    /// Returns the servers that hold a key, in the order of its preference list.
    ///
    /// # Errors
    /// E130: the key is outside the limits. E135: there is no server.
    ///
    /// ```
    /// # let store = kvsim_core::KeyValueStore::new();
    /// # for name in ["node1", "node2", "node3", "node4"] { store.add_server(name)?; }
    /// assert_eq!(store.servers_for_key("apple")?.len(), 3);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn servers_for_key(&self, key: impl AsRef<[u8]>) -> Result<Vec<String>, Error> {
        let token = Key::new(key.as_ref())?.token();
        let topology = self.try_inner()?.driver.topology();
        let replicas = topology.replicas(token).as_slice();
        if replicas.is_empty() {
            return Err(ClusterError::NoNodes.into());
        }
        Ok(replicas
            .iter()
            .filter_map(|node| topology.name(*node))
            .map(|name| name.to_string())
            .collect())
    }

    /// Returns the progress of the current ring change, in percent, or `None` if there is none.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// assert_eq!(store.ring_change(), None);
    /// ```
    pub fn ring_change(&self) -> Option<u8> {
        let inner = self.inner();
        if inner.driver.topology().stage().is_some() { Some(inner.progress()) } else { None }
    }

    /// Removes all data and all servers, after waiting for any ring change on another thread.
    /// Concurrent calls may fail with E135.
    ///
    /// # Errors
    /// E120, E121: a server's WAL has failed, so the server may reappear when the store is
    /// reopened.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.clear()?;
    /// assert_eq!(store.server_count(), 0);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn clear(&self) -> Result<(), Error> {
        let inner = self.enter("clear")?;
        let _guard = inner.ring_lock.wait();
        let topology = inner.changeable_topology()?;
        inner.publish_empty_ring(&topology)?;
        for member in &topology.record().members {
            inner.retire(member.id, &member.name);
        }
        Ok(())
    }

    /// Removes all keys but keeps the servers, after waiting for any ring change on another thread.
    /// Concurrent writes may or may not survive; later writes do. A transaction is kept or removed
    /// as a whole.
    ///
    /// # Errors
    /// E120, E121: a server's WAL has failed.
    ///
    /// ```
    /// let store = kvsim_core::KeyValueStore::new();
    /// store.add_server("node1")?;
    /// store.set("apple", "red")?;
    /// store.clear_data()?;
    /// assert!(store.is_empty());
    /// assert_eq!(store.server_count(), 1);
    /// # Ok::<(), kvsim_core::Error>(())
    /// ```
    pub fn clear_data(&self) -> Result<(), Error> {
        let inner = self.enter("clear_data")?;
        Ok(inner.clear_data(&inner.ring_lock.wait())?)
    }
}

impl StoreInner {
    /// Creates a server and adds it to the ring. Returns false if it already exists.
    fn add(&self, _: &RingGuard, name: &str, weight: f64) -> ChangeResult<bool> {
        let topology = self.changeable_topology()?;
        if topology.find(name).is_some_and(|member| *member.name == *name) {
            return Ok(false);
        }

        let record = topology.record();
        let vnodes = weighted_vnodes(record.vnodes, weight);
        let member = node::admission(&topology, name, vnodes)
            .map_err(|rejection| rejected(rejection, &topology))?;

        // An old directory of that name is moved aside first, because a failed join deletes the
        // directory.
        self.vacate(name)?;
        let replica = self.open_joiner(&member).inspect_err(|_| self.remove_directory(name))?;
        self.admit(&topology, member, replica)?;
        Ok(true)
    }

    /// Adds a new server to the ring. If the join fails, removes the server's files when that is
    /// safe.
    pub fn admit(
        &self,
        topology: &Arc<Topology>,
        member: Member,
        replica: Replica,
    ) -> ChangeResult<()> {
        // The replica must be reachable before the change publishes a topology that names it.
        self.driver.insert(Arc::new(replica));

        if let Err(error) = self.change(topology, Change::Add(member.clone())) {
            self.retire_failed_joiner(member.id, &member.name);
            return Err(error);
        }

        // If this fails, the next recovery updates the manifest.
        self.update_manifest();
        Ok(())
    }

    fn remove(&self, _: &RingGuard, name: &str) -> ChangeResult<()> {
        let topology = self.changeable_topology()?;
        let leaver = self.member(name)?.id;
        if topology.record().members.len() == 1 {
            self.remove_last(&topology, leaver)?;
        } else {
            let change = self.check_removal(&topology, leaver)?;
            self.change(&topology, change)?;
        }
        self.retire(leaver, name);
        Ok(())
    }

    /// Returns the change that removes `leaver`, if the [rule](node::removal) allows it. All
    /// servers count as up.
    fn check_removal(&self, topology: &Topology, leaver: NodeId) -> ChangeResult<Change> {
        let leavers = BTreeSet::from([leaver]);
        let is_forced = false;
        node::removal(topology, &leavers, is_forced, &|_| MemberHealth::UP, || listing::count(self))
            .map_err(|rejection| rejected(rejection, topology))
    }

    /// Removes the last server if it has no keys.
    ///
    /// Writes are blocked meanwhile, so that no key can appear after the keys are counted. If the
    /// removal is refused, the blocked writes continue as usual. Otherwise they fail, because the
    /// ring is empty.
    fn remove_last(&self, topology: &Topology, last: NodeId) -> ChangeResult<()> {
        let _stripes = self.stripes.lock_all_exclusive();
        self.check_removal(topology, last)?;

        // A WAL that has failed could not record that its server is gone.
        self.sync()?;
        self.publish_empty_ring(topology)
    }

    pub fn clear_data(&self, _: &RingGuard) -> ChangeResult<()> {
        let topology = self.changeable_topology()?;
        if topology.record().members.is_empty() {
            return Ok(());
        }
        // A transaction's writes have different versions. If the clear's version fell between two
        // of them, only a part of the transaction would survive.
        let _no_commits = self.commits.write().unwrap_or_else(PoisonError::into_inner);
        // A new version is higher than every earlier write, so the clear covers them all.
        let version = self.driver.clock().version();
        self.change(&topology, Change::Clear(version))?;
        Ok(())
    }

    /// Makes every server adopt a topology without members. Moves no data.
    fn publish_empty_ring(&self, topology: &Topology) -> ChangeResult<()> {
        let next = Arc::new(Topology::new(TopologyRecord {
            members: Vec::new(),
            ..topology.next_record()
        }));
        self.driver.fence(&next).map_err(|node| self.aborted(node, topology))
    }

    /// Returns the member called `name`. Fails with E133 if there is none.
    pub fn member(&self, name: &str) -> Result<Member, ClusterError> {
        let topology = self.driver.topology();
        // `find` ignores case, but the caller must give the exact name.
        if let Some(member) = topology.find(name)
            && *member.name == *name
        {
            return Ok(member.clone());
        }
        let known = topology.nodes().into_iter().map(|member| member.name.to_string()).collect();
        Err(ClusterError::UnknownNode { label: name.to_owned(), known })
    }

    /// Returns the servers that `selects` accepts.
    pub fn servers_where(&self, selects: impl Fn(&Replica) -> bool) -> Vec<NodeId> {
        self.driver
            .nodes()
            .iter()
            .filter(|replica| selects(replica))
            .map(|replica| replica.id())
            .collect()
    }

    /// Returns the topology from which a change may start.
    ///
    /// The server of an aborted join stays until another WAL has recorded the abort. This call
    /// retires such a leftover server if it can, and otherwise fails. The failure ends once a WAL
    /// works again, or the store is reopened.
    pub fn changeable_topology(&self) -> ChangeResult<Arc<Topology>> {
        let topology = self.settled_topology()?;

        // Collect first: `retire` would spin forever while this thread holds the node table.
        let mut leftovers: Vec<(NodeId, Arc<str>)> = Vec::new();
        for replica in self.driver.nodes().iter() {
            let node = replica.id();
            // The name is only in the server's own topology, which dates from the failed join.
            if topology.name(node).is_none()
                && let Some(name) = replica.topology().name(node)
            {
                leftovers.push((node, Arc::clone(name)));
            }
        }
        for (node, name) in &leftovers {
            self.retire_failed_joiner(*node, name);
        }

        // If one remains, report the WAL failure that keeps it.
        let nodes = self.driver.nodes();
        let leftover = nodes.iter().find(|replica| topology.name(replica.id()).is_none());
        let Some(leftover) = leftover else { return Ok(topology) };
        match nodes.iter().find_map(|replica| replica.store().failure()) {
            Some(failure) => Err(ClusterError::Storage(failure)),
            None => Err(self.aborted(leftover.id(), &topology)),
        }
    }

    /// Finishes any change that a panic or a crash interrupted, removes the server that it leaves
    /// behind, and returns the resulting topology. The caller must hold the ring lock.
    pub fn settled_topology(&self) -> ChangeResult<Arc<Topology>> {
        let topology = self.topology();
        if topology.stage().is_some() {
            // An abort also ends the change, and restores the old ring.
            self.drive(&topology, RingChange::resume(Arc::clone(&topology), self.now()))?;
            for member in topology.nodes() {
                if self.topology().name(member.id).is_none() {
                    self.retire(member.id, &member.name);
                }
            }
        }
        Ok(self.topology())
    }

    /// Runs `change` on `topology` to completion. An abort is an error.
    pub fn change(&self, topology: &Arc<Topology>, change: Change) -> ChangeResult {
        self.complete(topology, RingChange::new(Arc::clone(topology), change, self.now()))
    }

    /// Like [`StoreInner::change`], for a [`RingChange`] that the caller has created.
    pub fn complete(&self, topology: &Topology, change: RingChange) -> ChangeResult {
        match self.drive(topology, change)? {
            ChangeOutcome::Complete(moved) => Ok(moved),
            ChangeOutcome::Aborted { silent } => Err(self.aborted(silent, topology)),
        }
    }

    /// Runs a change until it completes or aborts. An error means that it is stuck in progress.
    fn drive(&self, topology: &Topology, change: RingChange) -> ChangeResult<ChangeOutcome> {
        self.progress.store(0, Ordering::Relaxed);
        let on_progress =
            |change: &RingChange| self.progress.store(change.percent(), Ordering::Relaxed);
        self.driver.change(change, on_progress).map_err(|silent| self.aborted(silent, topology))
    }

    /// Returns the error of a change that needed the server `silent`: the failure of its WAL, or
    /// else E136.
    pub fn aborted(&self, silent: NodeId, topology: &Topology) -> ClusterError {
        let failure = self.driver.nodes().get(silent).and_then(|replica| replica.store().failure());
        match failure {
            Some(failure) => ClusterError::Storage(failure),
            None => ClusterError::ChangeAborted { label: name_in(topology, silent) },
        }
    }

    /// Removes a server whose join has failed, if another WAL has recorded the abort. Until then
    /// the other WALs name the server, so it must be there when the store is opened again.
    fn retire_failed_joiner(&self, node: NodeId, name: &str) {
        let topology = self.topology();
        // If the topology names the server, the join is stuck rather than aborted, and needs it.
        let is_aborted = topology.name(node).is_none();
        if is_aborted && self.is_synced_by_another(node, &topology) {
            self.retire(node, name);
        }
    }

    /// Returns true if a server other than `node` has synced `topology` or a newer one, or if there
    /// is no other server.
    fn is_synced_by_another(&self, node: NodeId, topology: &Topology) -> bool {
        let nodes = self.driver.nodes();
        let mut has_others = false;
        for other in nodes.iter().filter(|other| other.id() != node) {
            has_others = true;
            if other.store().epoch() >= topology.epoch() && other.store().sync().is_ok() {
                return true;
            }
        }
        !has_others
    }

    /// Removes a server that has left the topology, and its files. Waits for calls that still use
    /// it, because its directory name may be reused afterwards.
    pub fn retire(&self, node: NodeId, name: &str) {
        let Some(mut replica) = self.driver.withdraw(node) else { return };
        while let Err(in_use) = Arc::try_unwrap(replica) {
            replica = in_use;
            thread::yield_now();
        }
        self.remove_directory(name);
    }

    /// Removes a server's files, or moves them aside during recovery. If that fails, the next
    /// recovery moves them aside.
    pub fn remove_directory(&self, name: &str) {
        if !self.update_manifest() {
            return;
        }
        let _ = match &self.directory {
            Some(directory) => directory.remove_node(name),
            None => Wal::remove(&*self.disk, name),
        };
    }

    /// Records in the directory's manifest, the `FORMAT` file, whether there are servers.
    ///
    /// Returns true if a server's files may now be removed. They must stay if the last server has
    /// left but the update has failed, because the manifest may still say that there are servers.
    pub fn update_manifest(&self) -> bool {
        let has_nodes = !self.topology().nodes().is_empty();
        let Some(directory) = &self.directory else { return true };
        let is_recorded = directory.set_has_nodes(has_nodes).is_ok();
        is_recorded || has_nodes
    }
}

fn check_joiner(name: &str, weight: f64) -> Result<(), ClusterError> {
    check_name(name)?;
    // NaN fails this comparison too.
    if weight > 0.0 {
        return Ok(());
    }
    Err(ClusterError::Setting {
        setting: "weight times vnodes",
        given: 0,
        least: 1,
        most: MAX_VNODES.into(),
    })
}

/// Maps a successful removal to true, and an unknown server to false.
fn server_existed(removed: ChangeResult<()>) -> Result<bool, Error> {
    match removed {
        Ok(()) => Ok(true),
        Err(ClusterError::UnknownNode { .. }) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the error for a join or a removal that the rules refuse.
fn rejected(rejection: Rejection, topology: &Topology) -> ClusterError {
    match rejection {
        // The library says "servers".
        Rejection::RingFull => ClusterError::Setting {
            setting: "servers",
            given: MAX_NODES + 1,
            least: 0,
            most: MAX_NODES,
        },
        other => outcome::rejected(other, &|node| name_in(topology, node)),
    }
}

fn name_in(topology: &Topology, node: NodeId) -> String {
    match topology.name(node) {
        Some(name) => name.to_string(),
        None => "the new server".to_owned(),
    }
}
