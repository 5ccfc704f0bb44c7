//! Reports on the servers of a real store. A number that the store does not report is `None`,
//! never 0.

use kvsim_core::types::{Duration, named_enum};

use super::NodeState;

/// The servers of a real store.
#[derive(Clone, Debug)]
pub struct ServersReport {
    /// The name and the version of the store.
    pub store: String,
    /// The store's measure of [`ServerReport::bytes`], such as `memory`.
    pub size_name: &'static str,
    /// The servers.
    pub nodes: Vec<ServerReport>,
}

/// The state of one server.
#[derive(Clone, Debug)]
pub struct ServerReport {
    /// The name of the node.
    pub name: String,
    /// `HOST:PORT`
    pub address: String,
    /// Its state.
    pub state: NodeState,
    /// Its role.
    pub role: Option<Role>,
    /// The number of keys that it holds.
    pub keys: Option<u64>,
    /// The bytes that it uses for them.
    pub bytes: Option<u64>,
}

named_enum! {
    /// A node's role, in its store's terminology.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum Role {
        /// It leads all nodes.
        Leader = "leader",
        /// It follows the leader.
        Follower = "follower",
        /// It follows the leader, but does not vote.
        Learner = "learner",
        /// It takes the writes of some keys.
        Primary = "primary",
        /// It replicates a primary.
        Replica = "replica",
    }
}

/// The result of waiting for a failover on a real store.
#[derive(Clone, Debug)]
pub struct FailoverReport {
    /// The leader, or the primaries.
    pub heads: Vec<String>,
    /// True if the store has a primary for each key, and no leader.
    pub has_primaries: bool,
    /// The duration of the wait.
    pub took: Duration,
}

/// The keys that were copied when a server joined or left.
#[derive(Clone, Debug, Default)]
pub struct ServerChangeReport {
    /// The name of the node.
    pub node: String,
    /// Its address if it has joined; `None` if it has left.
    pub address: Option<String>,
    /// The total number of keys.
    pub keys: u64,
    /// The keys whose replica set changed, including those that only lost a replica.
    pub changed: u64,
    /// The new replicas of all keys together: the fewest copies that the change requires.
    pub minimum: u64,
    /// The keys that got at least one new replica. Unlike `minimum`, this counts each key once.
    pub moved: u64,
    /// For comparison, what `moved` would be if kvsim's hash ring placed the keys, with the same
    /// nodes and `replicas`.
    pub on_ring: u64,
    /// The number of replicas of a key.
    pub replicas: usize,
    /// The replicas that have joined or left with the node, if that is the primary of a shard.
    pub followers: Vec<String>,
    /// The duration of the change.
    pub took: Duration,
}
