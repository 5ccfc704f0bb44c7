//! Node identity. Requests name their intended recipient and responses name their sender, because
//! another node may have taken over the address.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddrV4};

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use kvsim_core::types::NodeId;

/// Identifies a cluster member independently of its address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Identity {
    /// The cluster's number.
    pub cluster: u64,
    /// The node's number; `None` stands for any node of the cluster.
    pub node: Option<NodeId>,
}

impl Identity {
    /// Returns the identity that the headers name, if they name a valid one.
    pub(crate) fn from_headers(headers: &HeaderMap) -> Option<Identity> {
        let text = |name| headers.get(name)?.to_str().ok();
        // A missing header stands for any node. A malformed one must not, so it makes the identity
        // invalid.
        let node = match text(NODE) {
            Some(number) => Some(NodeId(number.parse().ok()?)),
            None => None,
        };
        Some(Identity { cluster: cluster_number(text(CLUSTER)?)?, node })
    }

    /// Returns the headers that name this identity.
    pub(crate) fn headers(self) -> Vec<(HeaderName, HeaderValue)> {
        let cluster = HeaderValue::try_from(format!("{:016x}", self.cluster))
            .expect("hexadecimal digits are a valid header value");
        let mut headers = vec![(CLUSTER, cluster)];
        if let Some(node) = self.node {
            headers.push((NODE, HeaderValue::from(node.0)));
        }
        headers
    }

    /// Returns true if a request for `recipient` is for this node.
    pub(crate) fn matches(self, recipient: Identity) -> bool {
        self.cluster == recipient.cluster
            && (recipient.node.is_none() || recipient.node == self.node)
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

/// Returns true if `address` has the form `127.0.0.1:PORT`. kvsim ignores any other address that it
/// receives.
pub(crate) fn is_node_address(address: &str) -> bool {
    address
        .parse::<SocketAddrV4>()
        .is_ok_and(|parsed| *parsed.ip() == Ipv4Addr::LOCALHOST && parsed.port() != 0)
}

/// Parses exactly 16 hexadecimal digits.
pub(super) fn cluster_number(text: &str) -> Option<u64> {
    // `from_str_radix` alone would accept fewer digits, and a plus sign.
    if text.len() != 16 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(text, 16).ok()
}

/// The cluster id, as 16 hexadecimal digits.
pub(crate) const CLUSTER: HeaderName = HeaderName::from_static("kvsim-cluster");
/// The node number.
pub(crate) const NODE: HeaderName = HeaderName::from_static("kvsim-node");
