//! The responses of a process that runs no node yet, because it is undecided or has only asked to
//! join. It has no cluster, no members and no keys.

use kvsim_core::node::NodeOutage;
use kvsim_core::ring::topology::Topology;
use kvsim_core::storage::store::StoreCounters;
use kvsim_core::types::{Epoch, Unchanged};
use kvsim_sim::api::recording::{RecordedEvent, Recording};
use kvsim_sim::api::{
    Error, KeyAction, KeyRequest, NodeState, OpReport, ReadReport, TransactionReport,
};

use super::NodeSettings;
use crate::command::Hints;
use crate::engine::live::messages::{EndedOperations, RingPage, StatusPage};
use crate::server::service::Phase;

/// What a process knows about itself before it is in a cluster.
pub struct EmptyNode {
    pub name: String,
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
            (NodeState::Up, None)
        } else {
            let outage = Hints::NODE.diagnose(&NodeOutage::Joining.into());
            (NodeState::Joining, Some(outage.without_code()))
        };
        StatusPage {
            node: self.name.clone(),
            number: None,
            address: Some(self.address.clone()),
            state,
            outage,
            cluster: None,
            epoch: Epoch(0),
            replicas: self.topology.record().replicas,
            ring_change: None,
            leader: None,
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

    /// Answers a get or a read-only transaction.
    pub fn read(request: &KeyRequest) -> Result<OpReport, Error> {
        let KeyAction::Transaction(transaction) = &request.action else {
            let key = request.key.bytes().to_vec();
            return Ok(OpReport::Read(ReadReport { key, ..ReadReport::default() }));
        };
        for (key, condition) in &transaction.conditions {
            if !condition.holds(None) {
                return Err(Error::unchanged(key, Unchanged::Condition(None)));
            }
        }
        let values = vec![None; transaction.reads.len()];
        Ok(OpReport::Committed(TransactionReport { values, ..TransactionReport::default() }))
    }
}
