//! What there is to look at in a simulated cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ClusterConfig;
use super::data_dir::ClusterDir;
use super::faults::Faults;
use super::node_map::NodeMap;
use crate::error::Error;
use crate::sim::network::{Network, RandomFaults};
use crate::sim::trace::TraceEvent;
use crate::topology::Topology;
use crate::types::{NodeId, Time, Version};

/// The machines of a cluster at one moment: hosts with their disks and nodes, the network between them, and what is wrong with
/// them. The [`Cluster`](super::Cluster) plays what happens; everybody may look.
#[derive(Debug)]
pub struct Simulation {
    pub(super) config: ClusterConfig,
    pub(super) dir: ClusterDir,
    /// Virtual time.
    pub(super) now: Time,
    pub(super) network: Network,
    pub(super) nodes: NodeMap,
    /// Of every node there ever was, for the trace.
    pub(super) labels: BTreeMap<NodeId, Arc<str>>,
    /// The incarnations that disks held which are damaged since or gone. The number of a node that came to nothing is given
    /// again.
    pub(super) had_incarnations: BTreeMap<NodeId, u64>,
    /// The newest topology that is committed, as an observer of all nodes knows it. Each node has its own replica's.
    pub(super) topology: Arc<Topology>,
    pub(super) faults: Faults,
    /// The newest version that was given or found.
    pub(super) newest: Version,
    /// Whether one process is the only [entrance](super::serving).
    pub(super) is_served: bool,
}

impl Simulation {
    /// The configuration in force (copies and vnodes are the directory's).
    pub fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// Returns how long messages take now.
    pub fn latency(&self) -> &crate::sim::latency::Latency {
        self.network.latency()
    }

    /// Virtual time.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Returns the newest version that a node has given or found.
    pub fn newest_version(&self) -> Version {
        self.newest
    }

    /// Messages between nodes so far.
    pub fn messages_sent(&self) -> u64 {
        self.network.counts().sent
    }

    /// What the network did to messages at random.
    pub fn random_faults(&self) -> RandomFaults {
        self.network.random_faults()
    }

    pub(super) fn event(&self, kind: &'static str) -> TraceEvent {
        TraceEvent::new(self.now, kind)
    }

    pub(super) fn label(&self, node: NodeId) -> String {
        self.labels.get(&node).map_or_else(|| node.0.to_string(), |label| String::from(&**label))
    }

    pub(super) fn labels_of(&self, nodes: &[NodeId]) -> Vec<String> {
        nodes.iter().map(|node| self.label(*node)).collect()
    }

    /// The node that is called exactly `label`; E133 if there is none.
    pub(super) fn find(&self, label: &str) -> Result<NodeId, Error> {
        let found = self.nodes.iter().find(|(_, node)| *node.label == *label).map(|(id, _)| *id);
        found.ok_or_else(|| Error::UnknownNode { label: label.to_owned(), known: self.known_labels() })
    }

    /// `--via`: E133 for a name that is unknown or leaving, E136 for a node that is down.
    pub(super) fn named_coordinator(&self, label: &str) -> Result<NodeId, Error> {
        let id = self.find(label)?;
        match self.nodes.get(&id) {
            Some(node) if node.is_retiring => {
                Err(Error::UnknownNode { label: label.to_owned(), known: self.known_labels() })
            }
            Some(node) if node.is_serving() => Ok(id),
            _ => Err(Error::NodeDown { label: label.to_owned() }),
        }
    }

    pub(super) fn known_labels(&self) -> Vec<String> {
        let mut labels: Vec<String> = self.nodes.values().map(|node| node.label.to_string()).collect();
        labels.sort_unstable();
        labels
    }
}
