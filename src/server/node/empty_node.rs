//! The responses of a process that runs no node yet, because it is undecided or has only asked to
//! join. It has no cluster and no members, and serves no keys: it may be a member that has started
//! without its files.

use kvsim_core::node::NodeOutage;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::store::StoreCounters;
use kvsim_core::types::Epoch;
use kvsim_sim::api::recording::{RecordedEvent, Recording};
use kvsim_sim::api::{Diagnostic, Error, ErrorCode, NodeState};

use super::NodeSettings;
use crate::command::Hints;
use crate::engine::live::DEFAULT_PEERS;
use crate::engine::live::messages::{EndedOperations, RingPage, StatusPage};
use crate::quoting::shell_word;
use crate::server::service::Phase;

/// What a process knows about itself before it is in a cluster.
pub struct EmptyNode {
    name: String,
    address: String,
    /// The ring settings of the cluster that it would found.
    topology: Topology,
}

impl EmptyNode {
    /// Describes the new node that advertises `address`.
    pub fn new(settings: &NodeSettings, address: &str) -> EmptyNode {
        let topology = Topology::empty(settings.config.replicas, settings.config.vnodes);
        EmptyNode { name: settings.name(), address: address.to_owned(), topology }
    }

    pub fn status_page(&self, phase: Phase) -> StatusPage {
        let (state, outage) = if phase == Phase::Undecided {
            (NodeState::Undecided, self.refusal())
        } else {
            (NodeState::Joining, NodeOutage::Joining.into())
        };
        StatusPage {
            node: self.name.clone(),
            number: None,
            address: Some(self.address.clone()),
            state,
            outage: Some(Hints::NODE.diagnose(&outage).without_code()),
            cluster: None,
            epoch: Epoch(0),
            replicas: self.topology.record().replicas,
            ring_change: None,
            leader: None,
            lost_vote: false,
            term: 0,
            keys: 0,
            store: StoreCounters::default(),
            in_flight: 0,
            hints: 0,
            operations: EndedOperations { ok: 0, failed: 0, indeterminate: 0 },
            latencies: Vec::new(),
            last_join: None,
        }
    }

    pub fn ring_page(&self) -> RingPage {
        RingPage {
            cluster: None,
            epoch: Epoch(0),
            replicas: self.topology.record().replicas,
            ring_change: None,
            members: Vec::new(),
        }
    }

    pub fn snapshot(&self) -> Recording {
        let title = format!("Node {} is not in a cluster yet", self.name);
        Recording::from_state(title, vec![RecordedEvent::ring(&self.topology)])
    }

    /// Returns E203, with which an undecided node refuses whatever needs a cluster.
    pub fn refusal(&self) -> Error {
        let alone = format!("`kvsim client --peers {}`", shell_word(&self.address));
        let form = if DEFAULT_PEERS.split(',').any(|peer| peer == self.address) {
            format!("`kvsim client`, or {alone} if it is meant to be alone")
        } else {
            format!("{alone}, adding the addresses of any other nodes after commas")
        };
        let hint = format!(
            "if it was in one, it has started in the wrong directory, so restart it with its old \
             `--data-dir`; if it is new, run {form}"
        );
        let message = format!("node {} is not in a cluster yet", self.name);
        Error::External(Diagnostic::new(ErrorCode::Unavailable, message).hint(hint))
    }
}
