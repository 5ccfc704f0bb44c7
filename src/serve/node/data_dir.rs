//! A node's data directory: what it finds there when it starts, and what a new node begins with.
//!
//! | the directory | with `--join` | without |
//! |---|---|---|
//! | is missing or empty | it joins | it starts a new cluster |
//! | has a log that names the node as a member | it returns, and asks there too | it returns |
//! | has a log without the node: a join was cut off or aborted | it joins anew | it joins anew through the nodes it knows |
//! | the same, but the node was a member | it has left: refused | refused |
//!
//! The file FORMAT says whether the node was a member (`nodes: some`). That is written once its join can no longer be
//! aborted. A node that joins anew gets another number and an empty log.

use super::address_book::AddressBook;
use super::rpc::JoinResponse;
use super::{NodeError, NodeSettings};
use crate::clock::boot_id;
use crate::error::Error;
use crate::node::{Node, NodeConfig, Now};
use crate::protocol::agent::AgentOptions;
use crate::ring::Member;
use crate::storage::StorageError;
use crate::storage::directory::{ClockKind, Directory, Manifest, Note, node_uid};
use crate::storage::disk::MemoryDisk;
use crate::storage::log::{Log, LogIdentity, LogOptions};
use crate::storage::record::RecordBody;
use crate::storage::store::StoreOptions;
use crate::sync::Arc;
use crate::topology::{Topology, TopologyCache};
use crate::types::rng::RngStreams;
use crate::types::{Epoch, NodeId, Time, check_label};

/// An open data directory, and the node that it belongs to.
pub struct NodeDir {
    pub directory: Directory,
    pub settings: NodeSettings,
    pub label: Arc<str>,
    /// The node's number according to its log; `None` before it has joined.
    pub number: Option<NodeId>,
    pub has_log: bool,
    /// A sentence about damage that the recovery of the log has found.
    pub recovery_note: Option<String>,
}

impl NodeDir {
    /// Opens the directory. A new one is for the cluster that was `joined`, or else for a new cluster.
    pub fn open(settings: &NodeSettings, joined: Option<&JoinResponse>) -> Result<NodeDir, NodeError> {
        let (copies, vnodes) =
            joined.map_or((settings.config.copies, settings.config.vnodes), |it| (it.copies, it.vnodes));
        let cluster_uid =
            joined.and_then(|it| u64::from_str_radix(&it.cluster, 16).ok()).unwrap_or_else(boot_id::random);
        let fresh = Manifest { clock: ClockKind::Wall, copies, vnodes, cluster_uid };
        let (directory, labels) = match &settings.data_dir {
            Some(path) => Directory::open(path, &fresh)?,
            None => Directory::on_disk(Arc::new(MemoryDisk::new()), &fresh)?,
        };
        directory.check_flags(settings.copies, settings.vnodes)?;
        let given = settings.label();
        check_label(&given).map_err(Error::from)?;
        let label: Arc<str> = match &labels[..] {
            [] => given.into(),
            [kept] if settings.flags.id.is_none() || *kept == given => kept.as_str().into(),
            [kept, ..] => return Err(NodeError::OtherId { given, kept: kept.clone(), directory: settings.place() }),
        };
        let (settings, has_log) = (settings.clone(), Log::exists(&*directory.disk, &label)?);
        let mut dir = NodeDir { directory, settings, label, number: None, has_log, recovery_note: None };
        let topology = if has_log { dir.read_topology()? } else { None };
        dir.number = topology.as_ref().and_then(|topology| Some(topology.find(&dir.label)?.id));
        if topology.is_none_or(|topology| topology.epoch() == Epoch(0)) {
            // The node was never in a ring, or that part of its log is lost.
            dir.directory.expect_no_nodes()?;
        } else if dir.number.is_none() && dir.directory.has_nodes() {
            return Err(NodeError::HasLeft { label: dir.label.to_string(), directory: dir.settings.place() });
        }
        Ok(dir)
    }

    /// Returns the last topology in the log.
    fn read_topology(&mut self) -> Result<Option<Topology>, StorageError> {
        let (identity, mut last) = (LogIdentity { directory: self.label.to_string(), uid: self.uid() }, None);
        let (_, recovered) = Log::open(self.directory.disk.clone(), identity, self.log_options(), &mut |_, record| {
            if let RecordBody::Topology { encoded } = record.body {
                last = Some(encoded);
            }
        })?;
        // This opening cuts a damaged log, so the next one has nothing to report.
        self.recovery_note = recovered.note(&self.label);
        Ok(last.and_then(|encoded| Topology::decode(&encoded)))
    }

    /// Returns the number of the cluster.
    pub fn cluster(&self) -> u64 {
        self.directory.format.cluster_uid
    }

    fn uid(&self) -> u64 {
        node_uid(self.cluster(), &self.label, NodeId(0))
    }

    fn log_options(&self) -> LogOptions {
        let config = &self.settings.config;
        LogOptions { sync: config.sync, recover_prefix: config.recover_prefix, ..LogOptions::default() }
    }

    pub fn load_addresses(&self) -> Result<AddressBook, StorageError> {
        Ok(AddressBook::from_text(&self.directory.read_note(Note::Peers)?))
    }

    pub fn save_addresses(&self, addresses: &AddressBook) -> Result<(), StorageError> {
        self.directory.write_note(Note::Peers, &addresses.to_text())
    }

    /// Opens the node `id`, which joins through `contact`. If it `is_founder` of a cluster, that is durable on return.
    pub fn open_node(
        &self,
        id: NodeId,
        is_founder: bool,
        contact: Option<NodeId>,
        now: Now,
    ) -> Result<Node, NodeError> {
        let Manifest { copies, vnodes, .. } = self.directory.format;
        let mut record = Topology::empty(copies, vnodes).record().clone();
        if is_founder {
            (record.epoch, record.next_node, record.voters) = (Epoch(1), NodeId(id.0 + 1), vec![id]);
            record.members = vec![Member { id, label: Arc::clone(&self.label), vnodes }];
        }
        let cache_entries = self.settings.config.cache_entries;
        let config = NodeConfig {
            disk: Arc::clone(&self.directory.disk),
            id,
            label: Arc::clone(&self.label),
            uid: self.uid(),
            store: StoreOptions { log: self.log_options(), cache_entries, shards: SHARDS },
            topology: Arc::new(Topology::new(record)),
            contact,
            agent: AgentOptions { change_timeout: CHANGE_TIMEOUT, ..AgentOptions::default() },
            hints: self.settings.config.hints,
            // No term is as high as the wall clock in microseconds.
            newest_term: self.settings.is_alone.then_some(now.wall.0),
            boot: boot_id::id(),
            is_first: self.directory.is_new,
            // Every start has its own randomness.
            rng: RngStreams::new(boot_id::random()).stream(&format!("node {}", id.0)),
        };
        let (node, _) = Node::open(config, &now, &mut TopologyCache::default())?;
        if self.directory.is_new {
            self.directory.finish_creation()?;
        }
        if is_founder {
            self.directory.set_has_nodes(true)?;
        }
        Ok(node)
    }
}

/// The shards of the node's table. Only one thread uses it.
const SHARDS: usize = 16;
/// The silence after which a ring change is aborted, or goes on without that node. It is long, because the processes
/// share one machine and its disk.
const CHANGE_TIMEOUT: Time = Time(5_000_000);
