//! The ring as a client knows it: the owners of a key, and their addresses.
//!
//! A node lists the members in its response to `GET /ring`. Tokens depend only on the members'
//! names and vnode counts, so the client computes the same ring as the nodes.

use std::collections::BTreeMap;

use kvsim_core::ring::topology::Stage;
use kvsim_core::ring::{Member, Ring};
use kvsim_core::types::{Epoch, Key, MAX_NODES, MAX_REPLICAS, MAX_VNODES, NodeId};
use kvsim_sim::api::Placement;

use super::NodeAddr;
use super::messages::RingPage;
use crate::engine::live::{Identity, is_node_address};

#[derive(Debug)]
pub(crate) struct RoutingTable {
    /// The id of the cluster; `None` in an [empty](RoutingTable::empty) table.
    pub cluster: Option<u64>,
    pub epoch: Epoch,
    pub replicas: u8,
    pub members: Vec<Member>,
    pub ring: Ring,
    /// The stage of the running ring change.
    pub change: Option<Stage>,
    addresses: BTreeMap<NodeId, String>,
}

impl RoutingTable {
    /// Builds the table from a response to `GET /ring`. Returns `None` if the response has no
    /// members, or exceeds the limits.
    pub fn read(page: &RingPage) -> Option<RoutingTable> {
        let RingPage { cluster, epoch, replicas, ring_change: change, .. } = *page;
        // The page comes from the network. Without the limits it could describe a ring too large to
        // build.
        let is_too_large = usize::from(replicas) > MAX_REPLICAS
            || page.members.iter().any(|member| member.vnodes > MAX_VNODES);
        if page.members.is_empty() || is_too_large {
            return None;
        }

        let mut members = Vec::new();
        let mut addresses = BTreeMap::new();
        for member in page.members.iter().take(MAX_NODES) {
            members.push(Member::new(member.number, member.node.as_str(), member.vnodes));
            // A member without a valid address stays on the ring, but gets no requests.
            if let Some(address) = &member.address
                && is_node_address(address)
            {
                addresses.insert(member.number, address.clone());
            }
        }

        let ring = Ring::from_members(&members, replicas);
        let cluster = Some(cluster?.0);
        Some(RoutingTable { cluster, epoch, replicas, members, ring, change, addresses })
    }

    /// Returns the table of a client that knows no cluster yet.
    pub(crate) fn empty() -> RoutingTable {
        RoutingTable {
            cluster: None,
            epoch: Epoch(0),
            replicas: 1,
            members: Vec::new(),
            ring: Ring::from_members(&[], 1),
            change: None,
            addresses: BTreeMap::new(),
        }
    }

    /// Returns the members whose address is known, sorted by name.
    pub(crate) fn nodes(&self) -> Vec<NodeAddr> {
        let mut nodes: Vec<NodeAddr> =
            self.members.iter().filter_map(|member| self.node(member)).collect();
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        nodes
    }

    /// Returns how to reach `member`, or `None` if its address is unknown.
    pub(crate) fn node(&self, member: &Member) -> Option<NodeAddr> {
        let identity = self.cluster.map(|cluster| Identity { cluster, node: Some(member.id) });
        Some(NodeAddr {
            name: member.name.to_string(),
            address: self.addresses.get(&member.id)?.clone(),
            identity,
        })
    }

    pub(crate) fn member(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| *member.name == *name)
    }

    /// Returns the names of the members, sorted.
    pub(crate) fn names(&self) -> Vec<String> {
        let mut names: Vec<String> =
            self.members.iter().map(|member| member.name.to_string()).collect();
        names.sort();
        names
    }

    /// Returns the preference list of a key.
    pub(crate) fn owners(&self, key: &Key) -> impl Iterator<Item = &Member> {
        let owners = self.ring.owners(key.token()).as_slice().iter();
        owners.filter_map(|owner| self.members.iter().find(|member| member.id == *owner))
    }

    /// Returns the hash, the token and the preference list of a key.
    pub(crate) fn locate(&self, key: &Key) -> Placement {
        let hash = key.token();
        let tokens = || self.ring.tokens().map(|(token, _)| token);
        let successor = tokens().find(|token| *token >= hash);
        // Past the last token, the ring wraps around to the first.
        let token = successor.or_else(|| tokens().next()).unwrap_or(hash).0;
        Placement {
            zones: Vec::new(),
            hash: hash.0,
            token,
            replicas: self.owners(key).map(|member| member.name.to_string()).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ring_page_is_validated() {
        let read = |change: fn(&mut RingPage)| {
            let mut page =
                serde_json::from_value(crate::engine::live::messages::tests::ring()).unwrap();
            change(&mut page);
            RoutingTable::read(&page)
        };

        let table = read(|_| ()).unwrap();
        assert_eq!(
            (table.epoch, table.replicas, table.names()),
            (Epoch(5), 2, vec!["a".to_owned()])
        );

        let elsewhere =
            read(|page| page.members[0].address = Some("example.org:80".into())).unwrap();
        assert_eq!((table.nodes().len(), elsewhere.nodes().len()), (1, 0));
        assert!(read(|page| page.replicas = 200).is_none());
        assert!(read(|page| page.members[0].vnodes = u16::MAX).is_none());
        assert!(read(|page| page.members.clear()).is_none());
    }
}
