//! What a node finds in its directory when it starts, and what a new one begins with.
//!
//! | the directory | with `--join` | without |
//! |---|---|---|
//! | is missing, or empty | a log that names no ring: it joins | the first node of a new cluster |
//! | has a log that names the node a member | it returns, and asks there too | it returns |
//! | has a log that names no ring, or others only: a join that was cut off, or called off | it joins anew | it joins anew through whom it knows |
//! | the same, and was a member | it has left: refused | refused |
//!
//! Whether the node was a member FORMAT says (`nodes: some`): it is noted once the ring cannot do without the node any more
//! ([`is_member`]). Until then a join may be called off, and whoever joins anew does so with another number and an empty
//! log.

use std::path::PathBuf;

use super::NodeSettings;
use super::address_book::AddressBook;
use super::error::NodeError;
use super::words::JoinResponse;
use crate::clock::boot_id;
use crate::clock::time::ProcessClock;
use crate::node::{Node, NodeConfig, Now};
use crate::protocol::agent::AgentOptions;
use crate::protocol::hints::HintOptions;
use crate::ring::Member;
use crate::storage::StorageError;
use crate::storage::directory::{ClockKind, Directory, Manifest, Note, node_uid};
use crate::storage::disk::MemoryDisk;
use crate::storage::log::{Log, LogIdentity, LogOptions};
use crate::storage::record::Body;
use crate::storage::store::StoreOptions;
use crate::sync::Arc;
use crate::topology::{Stage, Topology, TopologyCache};
use crate::types::rng::RngStreams;
use crate::types::{Epoch, NodeId, Time, check_label};

/// A directory that is open, and whose it is.
#[derive(Debug)]
pub(super) struct NodeDir {
    pub(super) directory: Directory,
    pub(super) label: Arc<str>,
    /// By its log; `None` before it has joined.
    member: Option<Member>,
    /// Whether a log was begun here.
    is_begun: bool,
    /// What its recovery has to tell.
    pub(super) note: Option<String>,
}

impl NodeDir {
    /// Whether there is a directory that was founded: it is not to be asked what it is to be.
    pub(super) fn is_founded(path: &std::path::Path) -> bool {
        path.join("FORMAT").exists()
    }

    /// Opens the directory; as `admission` says, if it is new and to join.
    pub(super) fn open(settings: &NodeSettings, admission: Option<&JoinResponse>) -> Result<NodeDir, NodeError> {
        let fresh = Manifest {
            clock: ClockKind::Wall,
            copies: admission.map_or(settings.copies.unwrap_or(COPIES), |admission| admission.copies),
            vnodes: admission.map_or(settings.vnodes.unwrap_or(VNODES), |admission| admission.vnodes),
            cluster_uid: admission.and_then(JoinResponse::cluster_uid).unwrap_or_else(boot_id::random),
        };
        let (directory, labels) = match &settings.data_dir {
            Some(path) => Directory::open(path, &fresh)?,
            None => Directory::on_disk(Arc::new(MemoryDisk::new()), &fresh)?,
        };
        directory.check_flags(settings.copies, settings.vnodes)?;
        let label = NodeDir::label(settings, &labels)?;
        let mut home = NodeDir { directory, label, member: None, is_begun: false, note: None };
        home.read(settings)?;
        if !home.is_begun {
            home.directory.expect_no_nodes()?;
        }
        Ok(home)
    }

    /// The only node that the directory has, or the one that it is to have.
    fn label(settings: &NodeSettings, found: &[String]) -> Result<Arc<str>, NodeError> {
        let given = settings.label.clone().unwrap_or_else(|| settings.port.to_string());
        check_label(&given).map_err(crate::error::Error::from)?;
        match found {
            [] => Ok(given.into()),
            [kept] if settings.label.is_none() || *kept == given => Ok(kept.as_str().into()),
            [kept, ..] => Err(NodeError::OtherId { given, kept: kept.clone(), directory: settings.place() }),
        }
    }

    /// Whose number the log says this is.
    fn read(&mut self, settings: &NodeSettings) -> Result<(), NodeError> {
        if !Log::exists(&*self.directory.disk, &self.label)? {
            return Ok(());
        }
        self.is_begun = true;
        let mut last = None;
        let log = settings.log_options();
        let (_, recovered) = Log::open(Arc::clone(&self.directory.disk), self.identity(), log, &mut |_, record| {
            if let Body::Topology { encoded } = record.body {
                last = Some(encoded);
            }
        })?;
        // A damaged log was cut by this opening, and the next one finds nothing to tell.
        self.note = recovered.note(&self.label);
        let topology = last.and_then(|encoded| Topology::decode(&encoded));
        self.member = topology.as_ref().and_then(|topology| topology.find(&self.label).cloned());
        if topology.is_none_or(|topology| topology.epoch() == Epoch(0)) {
            // What is left of the log tells of no ring: it was never in one, or that was lost.
            self.directory.expect_no_nodes()?;
        } else if self.member.is_none() && self.directory.has_nodes() {
            let (label, directory) = (self.label.to_string(), settings.place());
            return Err(NodeError::HasLeft { label, directory });
        }
        Ok(())
    }

    fn identity(&self) -> LogIdentity {
        let uid = node_uid(self.directory.format.cluster_uid, &self.label, NodeId(0));
        LogIdentity { directory: self.label.to_string(), uid }
    }

    /// Its number, if its log has one.
    pub(super) fn number(&self) -> Option<NodeId> {
        self.member.as_ref().map(|member| member.id)
    }

    /// Whether it has yet to be made anything.
    pub(super) fn is_new(&self) -> bool {
        !self.is_begun
    }

    /// Forgets what a join that came to nothing has left in the log.
    pub(super) fn begin_anew(&mut self) -> Result<(), NodeError> {
        if std::mem::take(&mut self.is_begun) {
            let removed =
                self.directory.disk.remove_dir_all(&self.label).and_then(|()| self.directory.disk.sync_dir(""));
            removed.map_err(|error| StorageError::creating(&self.label, &error))?;
        }
        Ok(())
    }

    /// Where the others were.
    pub(super) fn addresses(&self) -> Result<AddressBook, NodeError> {
        Ok(AddressBook::from_text(&self.directory.read_note(Note::Peers)?))
    }

    /// Opens the node `number`, which joins through `contact`. `founds`: it is the first of a new cluster, and durably knows it
    /// before this returns.
    pub(super) fn open_node(
        &self,
        settings: &NodeSettings,
        number: NodeId,
        founds: bool,
        contact: Option<NodeId>,
        monotonic: Time,
    ) -> Result<Node, NodeError> {
        let Manifest { copies, vnodes, .. } = self.directory.format;
        let mut record = Topology::empty(copies, vnodes).record().clone();
        if founds {
            record.epoch = Epoch(1);
            record.next_node = NodeId(number.0 + 1);
            record.members = vec![Member { id: number, label: Arc::clone(&self.label), vnodes }];
            record.voters = vec![number];
        }
        let now = Now::new(monotonic, ProcessClock::new().now());
        let start = NodeConfig {
            disk: Arc::clone(&self.directory.disk),
            id: number,
            label: Arc::clone(&self.label),
            uid: self.identity().uid,
            store: StoreOptions { log: settings.log_options(), cache_entries: settings.cache_entries, shards: SHARDS },
            topology: Arc::new(Topology::new(record)),
            contact,
            agent: AgentOptions { change_timeout: CHANGE_PATIENCE, ..AgentOptions::default() },
            hints: HintOptions::default(),
            // No term was as late as this moment.
            newest_term: (now.wall.0, false),
            boot: boot_id::id(),
            is_first: self.directory.is_new,
            // Randomness that no other start has.
            rng: RngStreams::new(boot_id::random()).stream(&format!("node {}", number.0)),
        };
        let (node, _) = Node::open(start, &now, &mut TopologyCache::default())?;
        if self.directory.is_new {
            self.directory.finish_creation()?;
        }
        if founds {
            self.directory.set_has_nodes(true)?;
        }
        Ok(node)
    }
}

impl NodeSettings {
    pub(super) fn log_options(&self) -> LogOptions {
        LogOptions { sync: self.sync, recover_prefix: self.recover_prefix, ..LogOptions::default() }
    }

    /// The data directory, for people.
    pub(super) fn place(&self) -> String {
        self.data_dir.as_ref().map_or("memory".to_owned(), |path: &PathBuf| path.display().to_string())
    }
}

/// Whether the ring of `topology` cannot do without `node` any more: the change that takes it in cannot be called off.
pub(super) fn is_member(topology: &Topology, node: NodeId) -> bool {
    let is_late = matches!(topology.stage(), Some(Stage::ReadBoth | Stage::Retiring));
    topology.record().members.iter().any(|member| member.id == node) || (is_late && topology.label(node).is_some())
}

/// Copies of each key where nobody says otherwise.
const COPIES: u8 = 3;
/// Tokens of a node where nobody says otherwise.
const VNODES: u16 = 128;
/// One thread enters.
const SHARDS: usize = 16;
/// How long a node may be silent during a ring change before it is called off or goes on without that one: processes have to
/// share a machine, and its disk.
const CHANGE_PATIENCE: Time = Time(5_000_000);
