//! The ring as a client knows it: the owners of a key, and their addresses.
//!
//! The tokens follow from the members' labels and virtual nodes alone, so they are the same as on the nodes. In a
//! static ring the labels come from the addresses: neither the order of the peers nor their health moves a key.

use std::collections::BTreeMap;

use serde_json::Value as Json;

use super::NodeAddr;
use crate::api::Placement;
use crate::remote::{Identity, is_node_address};
use crate::ring::{Member, Ring};
use crate::types::{Epoch, Key, MAX_COPIES, MAX_NODES, MAX_VNODES, NodeId};

#[derive(Debug)]
pub struct RoutingTable {
    /// The number of the cluster; `None` for a static ring.
    pub cluster: Option<u64>,
    pub epoch: Epoch,
    pub copies: u8,
    pub members: Vec<Member>,
    pub ring: Ring,
    /// The stage of the running ring change.
    pub change: Option<String>,
    addresses: BTreeMap<NodeId, String>,
}

impl RoutingTable {
    /// Parses a node's page `/ring`. Returns `None` if it is invalid or has no members.
    pub fn read(page: &Json) -> Option<RoutingTable> {
        let copies = u8::try_from(page["copies"].as_u64()?).ok().filter(|copies| usize::from(*copies) <= MAX_COPIES)?;
        let listed = page["members"].as_array().filter(|members| !members.is_empty())?;

        let mut members = Vec::new();
        let mut addresses = BTreeMap::new();
        // The page comes from the network. Without the limits it could describe a ring too large to build.
        for member in listed.iter().take(MAX_NODES) {
            let id = NodeId(u32::try_from(member["number"].as_u64()?).ok()?);
            let vnodes = u16::try_from(member["vnodes"].as_u64()?).ok().filter(|vnodes| *vnodes <= MAX_VNODES)?;
            members.push(Member { id, label: member["node"].as_str()?.into(), vnodes });
            // A member without a valid address stays on the ring, but gets no requests.
            if let Some(address) = member["address"].as_str()
                && is_node_address(address)
            {
                addresses.insert(id, address.to_owned());
            }
        }

        let epoch = Epoch(page["epoch"].as_u64()?);
        let change = page["ring_change"].as_str().map(str::to_owned);
        let ring = Ring::new(&members, copies);
        Some(RoutingTable { cluster: Some(cluster_of(page)?), epoch, copies, members, ring, change, addresses })
    }

    /// Returns the static ring of peers that do not know each other.
    pub fn of_peers(peers: &[NodeAddr], vnodes: u16) -> RoutingTable {
        let numbered = || (1..).map(NodeId).zip(peers);
        let members: Vec<_> = numbered().map(|(id, peer)| Member { id, label: (*peer.label).into(), vnodes }).collect();
        let addresses = numbered().map(|(id, peer)| (id, peer.address.clone())).collect();
        let ring = Ring::new(&members, 1);
        RoutingTable { cluster: None, epoch: Epoch(0), copies: 1, members, ring, change: None, addresses }
    }

    /// Returns the members whose address is known, sorted by label.
    pub fn nodes(&self) -> Vec<NodeAddr> {
        let mut nodes: Vec<NodeAddr> = self.members.iter().filter_map(|member| self.node(member)).collect();
        nodes.sort_by(|one, other| one.label.cmp(&other.label));
        nodes
    }

    pub fn node(&self, member: &Member) -> Option<NodeAddr> {
        let identity = self.cluster.map(|cluster| Identity { cluster, node: Some(member.id) });
        Some(NodeAddr { label: member.label.to_string(), address: self.addresses.get(&member.id)?.clone(), identity })
    }

    pub fn member(&self, label: &str) -> Option<&Member> {
        self.members.iter().find(|member| *member.label == *label)
    }

    /// Returns the names of the members, sorted.
    pub fn labels(&self) -> Vec<String> {
        let mut labels: Vec<String> = self.members.iter().map(|member| member.label.to_string()).collect();
        labels.sort();
        labels
    }

    /// Returns the preference list of a key.
    pub fn owners(&self, key: &Key) -> impl Iterator<Item = &Member> {
        let owners = self.ring.owners(key.token()).as_slice().iter();
        owners.filter_map(|owner| self.members.iter().find(|member| member.id == *owner))
    }

    /// Returns the hash, the token and the preference list of a key.
    pub fn locate(&self, key: &Key) -> Placement {
        let hash = key.token();
        let tokens = || self.ring.tokens().map(|(token, _)| token);
        // Behind the last token, the ring wraps around to the first.
        let token = tokens().find(|token| *token >= hash).or_else(|| tokens().next()).unwrap_or(hash).0;
        Placement { hash: hash.0, token, replicas: self.owners(key).map(|member| member.label.to_string()).collect() }
    }
}

/// Returns the number of the cluster that a page names.
pub fn cluster_of(page: &Json) -> Option<u64> {
    u64::from_str_radix(page["cluster"].as_str()?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(ports: &[u16]) -> Vec<NodeAddr> {
        let peer =
            |port: &u16| NodeAddr { label: port.to_string(), address: format!("127.0.0.1:{port}"), identity: None };
        ports.iter().map(peer).collect()
    }

    #[test]
    fn peer_order_does_not_affect_placement() {
        let (one, other) = (
            RoutingTable::of_peers(&peers(&[8081, 8082, 8083]), 128),
            RoutingTable::of_peers(&peers(&[8083, 8081, 8082]), 128),
        );
        for number in 0..1_000 {
            let key = Key::new(format!("key{number}")).unwrap();
            let owner = |table: &RoutingTable| table.locate(&key).replicas;
            assert_eq!(owner(&one), owner(&other));
            assert_eq!(owner(&one).len(), 1);
        }
        assert_eq!(one.locate(&Key::new("username").unwrap()).replicas, ["8082"]);
    }

    #[test]
    fn ring_page_is_validated() {
        let page = serde_json::json!({
            "cluster": "00000000000000c1", "epoch": 5, "copies": 2, "ring_change": null,
            "members": [{ "node": "a", "number": 1, "vnodes": 8, "address": "127.0.0.1:1", "share": 1.0 }],
        });
        let table = RoutingTable::read(&page).unwrap();
        assert_eq!((table.epoch, table.copies, table.labels()), (Epoch(5), 2, vec!["a".to_owned()]));
        let mut elsewhere = page.clone();
        elsewhere["members"][0]["address"] = "example.org:80".into();
        assert_eq!((table.nodes().len(), RoutingTable::read(&elsewhere).unwrap().nodes().len()), (1, 0));
        for (field, wrong) in
            [("copies", 200.into()), ("members", Json::Array(Vec::new())), ("epoch", Json::Null), ("cluster", 5.into())]
        {
            let mut page = page.clone();
            page[field] = wrong;
            assert!(RoutingTable::read(&page).is_none(), "{field}");
        }
    }
}
