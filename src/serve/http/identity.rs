//! Who a node is. Requests to a node name whom they are for, and its answers name the node: an address is no identity, for another
//! node may listen there since.

use std::fmt;

use axum::http::{HeaderMap, HeaderName, HeaderValue};

use super::error::HttpError;
use crate::types::NodeId;

/// A node of a cluster, wherever it listens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Identity {
    /// The cluster's number.
    pub cluster: u64,
    /// The node's; `None` for any of the cluster.
    pub node: Option<NodeId>,
}

impl Identity {
    /// The one that a request or an answer names.
    pub fn from_headers(headers: &HeaderMap) -> Option<Identity> {
        let text = |name| headers.get(name)?.to_str().ok();
        let node = text(NODE).map(str::parse).transpose().ok()?;
        Some(Identity { cluster: cluster_number(text(CLUSTER)?)?, node: node.map(NodeId) })
    }

    /// The header fields that name it.
    pub fn headers(self) -> Vec<(HeaderName, HeaderValue)> {
        let cluster = HeaderValue::try_from(format!("{:016x}", self.cluster)).map(|digits| (CLUSTER, digits));
        cluster.into_iter().chain(self.node.map(|node| (NODE, node.0.into()))).collect()
    }

    /// Whether what is for `asked` is for this node.
    pub fn matches(self, asked: Identity) -> bool {
        self.cluster == asked.cluster && (asked.node.is_none() || asked.node == self.node)
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "node {} of cluster {:016x}", node.0, self.cluster),
            None => write!(f, "a node of cluster {:016x}", self.cluster),
        }
    }
}

/// Refuses a request that is for another node.
pub(super) fn check(own: Identity, headers: &HeaderMap) -> Result<(), HttpError> {
    match Identity::from_headers(headers) {
        None if headers.contains_key(CLUSTER) || headers.contains_key(NODE) => {
            let remedy = "give the cluster's number as 16 hexadecimal digits, and the node's";
            Err(HttpError::bad("kvsim-cluster and kvsim-node name no node", remedy))
        }
        Some(asked) if !own.matches(asked) => Err(HttpError::for_another(own, asked)),
        _ => Ok(()),
    }
}

/// Exactly 16 hexadecimal digits.
fn cluster_number(text: &str) -> Option<u64> {
    let is_whole = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    u64::from_str_radix(text, 16).ok().filter(|_| is_whole)
}

/// Names the cluster, by 16 hexadecimal digits.
const CLUSTER: HeaderName = HeaderName::from_static("kvsim-cluster");
/// Names the node, by its number.
const NODE: HeaderName = HeaderName::from_static("kvsim-node");
