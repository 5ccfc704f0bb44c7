//! A node's data directory, whose contents decide how the node starts.
//!
//! - Missing or empty: the node joins with `--join`, and is otherwise undecided.
//! - A WAL that names the node as a member: the node returns. It also asks the node of `--join`,
//!   if given, for its peers' addresses.
//! - A WAL without the node, because a join was interrupted or aborted: the node joins again.
//!   Without `--join` it does so through the nodes it knows.
//! - A WAL without the node, which was a member: the node has left, and is refused.
//! - The WAL of a member is lost: the node is refused. With `--recover` it returns to be rebuilt.
//! - Missing, and `--recover` is given: with `--join` the node is rebuilt if the cluster has its
//!   name, or else joins. Without `--join` it is refused.
//!
//! The FORMAT file records that the node is a member (`nodes: some`) once its join can no longer be
//! aborted. A node that joins again gets a new ID and an empty WAL.

use std::fs;
use std::io::ErrorKind;
use std::sync::Arc;

use kvsim_core::node::{Node, NodeConfig, Now};
use kvsim_core::protocol::agent::AgentOptions;
use kvsim_core::protocol::election::LOST_VOTE;
use kvsim_core::protocol::witness::Witness;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Topology, TopologyCache, TopologyRecord};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{
    ClockKind, Directory, FORMAT, LockedDir, Manifest, Note, WalSummary,
};
use kvsim_core::storage::disk::MemoryDisk;
use kvsim_core::storage::wal::Wal;
use kvsim_core::types::clock::boot_id;
use kvsim_core::types::rng::RngStreams;
use kvsim_core::types::{Epoch, Limits, NodeId, check_name};
use kvsim_sim::api::Error;
use log::{info, warn};

use super::address_book::AddressBook;
use super::{NodeError, NodeSettings};
use crate::command::numbers::counted;
use crate::engine::live::messages::JoinResponse;

/// An open data directory, and the node that it belongs to.
pub struct NodeDir {
    pub directory: Directory,
    pub settings: NodeSettings,
    pub name: Arc<str>,
    /// The node's ID according to its WAL; `None` before it has joined.
    pub id: Option<NodeId>,
    pub has_wal: bool,
    /// The last topology in the WAL, or an empty one.
    topology: Topology,
    /// A note on any corruption or torn write that WAL recovery found.
    pub recovery_note: Option<String>,
}

impl NodeDir {
    /// Returns true if the node has a complete data directory. Creates none.
    ///
    /// # Errors
    /// The directory has other files, or another process is creating it. A new node reports that at
    /// once, and not only when it founds or joins a cluster.
    pub fn exists(settings: &NodeSettings) -> Result<bool, StorageError> {
        let Some(path) = &settings.data_dir else { return Ok(false) };
        if path.join(FORMAT).exists() {
            return Ok(true);
        }
        let is_empty = match fs::read_dir(path) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) => error.kind() == ErrorKind::NotFound,
        };
        if !is_empty {
            LockedDir::lock(path)?;
        }
        Ok(false)
    }

    /// Opens the directory. A new one is for the cluster that was `joined`, or else for a new
    /// cluster.
    pub fn open(
        settings: &NodeSettings,
        joined: Option<&JoinResponse>,
    ) -> Result<NodeDir, NodeError> {
        let (replicas, vnodes) = match joined {
            Some(joined) => (joined.replicas, joined.vnodes),
            None => (settings.config.replicas, settings.config.vnodes),
        };
        let joined_uid = joined.map(|joined| joined.cluster.0);
        let cluster_uid = joined_uid.unwrap_or_else(boot_id::random);
        let manifest = Manifest { clock: ClockKind::Wall, replicas, vnodes, cluster_uid };
        let (directory, stored_names) = match &settings.data_dir {
            Some(path) => Directory::open(path, &manifest)?,
            None => Directory::on_disk(Arc::new(MemoryDisk::new()), &manifest)?,
        };
        directory.check_flags(settings.replicas, settings.vnodes)?;

        let name = choose_name(settings, &stored_names)?;
        let has_wal = Wal::exists(&*directory.disk, &name)?;
        let mut dir = NodeDir {
            directory,
            settings: settings.clone(),
            name,
            id: None,
            has_wal,
            topology: Topology::empty(replicas, vnodes),
            recovery_note: None,
        };

        // A member must have a WAL. `replace_missing_wal` fails unless `--recover` is given.
        let was_member = dir.directory.has_nodes();
        if was_member && !has_wal {
            dir.directory.replace_missing_wal(&dir.name, dir.settings.config.recover_prefix)?;
            dir.has_wal = true;
        } else {
            dir.directory.vacate_if_removed(&dir.name)?;
        }

        // The WAL's last topology has the node's ID, unless the node is not in it.
        let (topology, is_rolled_back) = if dir.has_wal { dir.read_wal()? } else { (None, false) };
        dir.topology = topology.unwrap_or(dir.topology);
        dir.id = dir.topology.find(&dir.name).map(|member| member.id);
        if dir.id.is_none() && was_member {
            dir.id = Some(dir.id_from_addresses(is_rolled_back)?);
        }
        Ok(dir)
    }

    /// Finds the ID of a node that was a member, but is not in its WAL's last topology. If the WAL
    /// was rolled back to before the node joined, the saved address book may still have the ID.
    ///
    /// # Errors
    /// The node has left the ring, or neither its WAL nor the address book tells its ID.
    fn id_from_addresses(&self, is_rolled_back: bool) -> Result<NodeId, NodeError> {
        let name = self.name.to_string();
        let directory = self.settings.location();
        let topology = &self.topology;

        // Take the last entry, because an earlier node of the same name has a lower ID.
        let entry = self.load_addresses()?.0.into_values().rfind(|peer| peer.name == name);
        // IDs are assigned in order, so one at or above `next_node` is from a later join. With a
        // lower ID the node had joined already, so its absence from the topology means that it was
        // removed.
        if is_rolled_back
            && let Some(entry) = entry
            && entry.node >= topology.record().next_node
        {
            return Ok(entry.node);
        }

        if topology.epoch() == Epoch(0) {
            return Err(NodeError::NoIdentity { name, directory });
        }
        Err(NodeError::HasLeft { name, directory })
    }

    /// Turns a new directory into that of a member that lost all its files. `addresses` contains
    /// the member's ID.
    pub fn become_lost_member(self, addresses: &AddressBook) -> Result<(), StorageError> {
        Wal::mark_lost(&*self.directory.disk, &self.name)?;
        self.save_addresses(addresses)?;
        self.directory.finish_creation()?;
        self.directory.set_has_nodes(true)
    }

    /// Returns the WAL's last topology, and whether the WAL is marked as rolled back.
    fn read_wal(&mut self) -> Result<(Option<Topology>, bool), StorageError> {
        let identity = self.directory.wal_identity(&self.name);
        let options = self.settings.config.store_options().wal;
        let wal = WalSummary::read(Arc::clone(&self.directory.disk), identity, options)?;
        self.recovery_note = wal.recovery.note(&self.name);
        let is_rolled_back = wal.ballot.as_deref() == Some(LOST_VOTE);
        Ok((wal.topology.and_then(|encoded| Topology::decode(&encoded)), is_rolled_back))
    }

    /// Returns the cluster ID.
    pub fn cluster(&self) -> u64 {
        self.directory.format.cluster_uid
    }

    pub fn load_addresses(&self) -> Result<AddressBook, StorageError> {
        Ok(AddressBook::from_text(&self.directory.read_note(Note::Peers)?))
    }

    pub fn save_addresses(&self, addresses: &AddressBook) -> Result<(), StorageError> {
        self.directory.write_note(Note::Peers, &addresses.to_text())
    }

    /// Saves the *marks* of the node's [`Witness`]: how far each peer's WAL was synced. Errors are
    /// ignored, because with stale marks the node merely detects fewer rollbacks.
    pub fn save_marks(&self, node: &Node) {
        let _ = self.directory.update_note(Note::Marks, &node.witness().to_text());
    }

    /// Opens node `id`, which joins through `contact`, if given. A *founder* instead starts a new
    /// cluster as its only member, and that cluster is on disk when this returns.
    pub fn open_node(
        &self,
        id: NodeId,
        is_founder: bool,
        contact: Option<NodeId>,
        now: Now,
    ) -> Result<Node, NodeError> {
        let config = NodeConfig {
            disk: Arc::clone(&self.directory.disk),
            id,
            name: Arc::clone(&self.name),
            uid: self.directory.wal_identity(&self.name).uid,
            store: self.settings.config.store_options(),
            opened: None,
            topology: Arc::new(Topology::new(self.first_topology(id, is_founder))),
            contact,
            agent: AgentOptions::default(),
            hints: self.settings.config.hints,
            hedge: self.settings.config.hedge,
            newest_term: None,
            is_alone: self.settings.is_alone,
            witness: Witness::from_text(&self.directory.read_note(Note::Marks)?),
            boot: boot_id::id(),
            is_first: self.directory.is_new,
            // Use a fresh seed on every start.
            rng: RngStreams::new(boot_id::random()).stream(&format!("node {}", id.0)),
        };

        let (mut node, recovered) = Node::open(config, &now, &mut TopologyCache::default())?;
        node.set_limits(Limits::REAL_TIME);

        if recovered.wal.records > 0 {
            let records = counted(recovered.wal.records, "record");
            let keys = counted(node.replica().store().stats().keys, "key");
            info!("recovered {keys} from {records} of the write-ahead log");
        }
        if let Some(note) = recovered.rollback_note(&self.name) {
            warn!("{note}");
        }

        // Complete the directory only now that the WAL exists.
        if self.directory.is_new {
            self.directory.finish_creation()?;
        }
        if is_founder {
            self.directory.set_has_nodes(true)?;
        }
        Ok(node)
    }

    /// Returns the initial topology: a one-node ring for a founder, otherwise empty. A newer one in
    /// the WAL wins.
    fn first_topology(&self, id: NodeId, is_founder: bool) -> TopologyRecord {
        let Manifest { replicas, vnodes, .. } = self.directory.format;
        let empty = Topology::empty(replicas, vnodes).record().clone();
        if !is_founder {
            return empty;
        }
        let members = vec![Member::new(id, Arc::clone(&self.name), vnodes)];
        TopologyRecord {
            epoch: Epoch(1),
            next_node: NodeId(id.0 + 1),
            members,
            voters: vec![id],
            ..empty
        }
    }
}

/// Returns the node's name: that of the node in the directory, or else the one from the flags.
/// `names` are the nodes that the directory holds.
fn choose_name(settings: &NodeSettings, names: &[String]) -> Result<Arc<str>, NodeError> {
    let given = settings.name();
    check_name(&given).map_err(Error::from)?;

    let directory = settings.location();
    match names {
        [] => Ok(given.into()),
        [stored] if settings.flags.id.is_none() || *stored == given => Ok(stored.as_str().into()),
        [stored] => Err(NodeError::OtherId { given, stored: stored.clone(), directory }),
        _ => Err(NodeError::SeveralNodes { names: names.join(", "), directory }),
    }
}

#[cfg(test)]
mod tests {
    use kvsim_core::protocol::message::Request;
    use kvsim_core::types::{Duration, Time};
    use kvsim_sim::api::ClusterConfig;

    use super::*;
    use crate::server::node::NodeFlags;

    #[test]
    fn recover_alone_makes_last_member_voter() {
        let (directory, left, me) = (tempfile::tempdir().unwrap(), NodeId(1), NodeId(2));
        let start = |is_alone| {
            let (flags, data_dir) = (
                NodeFlags { port: 1, id: None, join: None, advertise: None },
                Some(directory.path().into()),
            );
            let config = ClusterConfig::default();
            let settings = NodeSettings {
                flags,
                data_dir,
                replicas: None,
                vnodes: None,
                config,
                is_alone,
                users: crate::users::Users::All,
            };
            let dir = NodeDir::open(&settings, None).unwrap();
            dir.open_node(
                me,
                dir.id.is_none(),
                None,
                Now::new(Time(0), Time::after_start(Duration::SECOND)),
            )
            .unwrap()
        };

        let node = start(false);
        let record =
            TopologyRecord { voters: vec![left], ..node.replica().topology().next_record() };
        node.replica()
            .stage(Time(0), &Request::Fence { topology: Arc::new(Topology::new(record)) })
            .unwrap();
        node.replica().mark_rolled_back().unwrap();
        node.replica().store().sync().unwrap();
        drop(node);
        assert_eq!(start(false).view().missing_voters(), [left].into());

        let node = start(true);
        assert_eq!(node.replica().topology().record().voters, [me]);

        // It has its vote again, and waits for no other node.
        assert!(matches!(
            node.outage(),
            Some(kvsim_core::node::NodeOutage::Recovering(wait)) if wait.nodes.is_empty()
        ));
    }
}
