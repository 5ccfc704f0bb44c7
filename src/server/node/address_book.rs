//! The peer addresses that this node has learned or loaded from its data directory.
//!
//! Each address has a timestamp, and the latest wins. Any node can therefore relay addresses, and a
//! node that restarts at a new address can be found through any peer.
//!
//! A node connects to every address in its book, so the book accepts only
//! [valid node addresses](is_node_address).

use std::collections::BTreeMap;

use kvsim_core::protocol::wire::PeerAddr;
use kvsim_core::types::{Duration, MAX_NODES, NodeId, Time, check_name};

use crate::engine::live::is_node_address;

/// The known address of each node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AddressBook(pub BTreeMap<NodeId, PeerAddr>);

impl AddressBook {
    /// Merges addresses from a peer or a file, ignoring invalid ones. Returns the nodes whose entry
    /// changed.
    pub fn merge(&mut self, peers: &[PeerAddr]) -> Vec<NodeId> {
        let mut changed = Vec::new();
        for peer in peers {
            if check_name(&peer.name).is_err() || !is_node_address(&peer.address) {
                continue;
            }
            let is_accepted = match self.get(peer.node) {
                // The newer entry wins. The address breaks ties, so that all nodes agree.
                Some(old) => (peer.since, &peer.address) > (old.since, &old.address),
                // The book is bounded, because each address costs a thread.
                None => self.0.len() < MAX_NODES,
            };
            if is_accepted {
                self.0.insert(peer.node, peer.clone());
                changed.push(peer.node);
            }
        }
        changed
    }

    /// Sets this node's own address. It wins over all earlier ones, even if the clock was set back.
    pub fn set_own(&mut self, mut address: PeerAddr) {
        let old_since = self.get(address.node).map_or(Time(0), |old| old.since);
        address.since = address.since.max(old_since + Duration::from_micros(1));
        self.0.insert(address.node, address);
    }

    pub fn get(&self, node: NodeId) -> Option<&PeerAddr> {
        self.0.get(&node)
    }

    /// Returns the addresses, sorted by node ID.
    pub fn to_vec(&self) -> Vec<PeerAddr> {
        self.0.values().cloned().collect()
    }

    /// Serializes the book, one line per node.
    pub fn to_text(&self) -> String {
        let line = |peer: &PeerAddr| {
            format!("{} {} {} {}\n", peer.node.0, peer.name, peer.address, peer.since.0)
        };
        self.0.values().map(line).collect()
    }

    /// Parses a saved book. An invalid line is skipped: the other nodes will send that address
    /// again.
    pub fn from_text(text: &str) -> AddressBook {
        let peers: Vec<PeerAddr> = text.lines().filter_map(parse_line).collect();
        let mut book = AddressBook::default();
        book.merge(&peers);
        book
    }
}

/// Parses a line of a saved book.
fn parse_line(line: &str) -> Option<PeerAddr> {
    let mut words = line.split_whitespace();
    let node = NodeId(words.next()?.parse().ok()?);
    let name = words.next()?.to_owned();
    let address = words.next()?.to_owned();
    let since = Time(words.next()?.parse().ok()?);
    Some(PeerAddr { node, name, address, since })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(node: u32, address: &str, since: u64) -> PeerAddr {
        PeerAddr {
            node: NodeId(node),
            name: format!("n{node}"),
            address: address.to_owned(),
            since: Time(since),
        }
    }

    #[test]
    fn newest_address_wins() {
        let mut addresses = AddressBook::default();
        assert_eq!(
            addresses.merge(&[peer(1, "127.0.0.1:1", 5), peer(2, "127.0.0.1:2", 5)]),
            [NodeId(1), NodeId(2)]
        );
        assert_eq!(
            addresses.merge(&[peer(1, "127.0.0.1:91", 4), peer(3, "127.0.0.1:3", 1)]),
            [NodeId(3)]
        );
        assert_eq!(
            addresses.merge(&[peer(1, "127.0.0.1:1", 5), peer(2, "127.0.0.1:92", 6)]),
            [NodeId(2)]
        );
        assert_eq!(addresses.merge(&[peer(2, "127.0.0.1:92", 6)]), []);

        let known: Vec<&str> = addresses.0.values().map(|peer| &*peer.address).collect();
        assert_eq!(known, ["127.0.0.1:1", "127.0.0.1:92", "127.0.0.1:3"]);
    }

    #[test]
    fn text_round_trips_and_skips_invalid_lines() {
        let mut addresses = AddressBook::default();
        addresses.merge(&[peer(1, "127.0.0.1:1", 0), peer(2, "127.0.0.1:2", 7)]);
        let text = addresses.to_text();
        assert_eq!(AddressBook::from_text(&text), addresses);
        let spoiled = format!("x\n7 ../up 127.0.0.1:7 0\n8 n8 127.0.0.1:8\n{text}");
        assert_eq!(AddressBook::from_text(&spoiled), addresses);
    }

    #[test]
    fn invalid_addresses_are_ignored() {
        let mut addresses = AddressBook::default();
        addresses.merge(&[peer(1, "127.0.0.1:1", 0)]);
        let before = addresses.clone();

        for wrong in [
            "",
            "10.0.0.1:80",
            "127.9.9.9:80",
            "example.org:80",
            "127.0.0.1:0",
            "127.0.0.1:1\r\nx: y",
        ] {
            assert_eq!(addresses.merge(&[peer(1, wrong, 9), peer(2, wrong, 9)]), [], "{wrong}");
        }

        addresses.merge(&[PeerAddr { name: "x\n9 y".to_owned(), ..peer(2, "127.0.0.1:2", 0) }]);
        assert_eq!(addresses, before);
        assert_eq!(AddressBook::from_text("1 n1 127.0.0.1:1 0\n2 n2 example.org:80 0\n"), before);
    }

    #[test]
    fn book_is_capped_at_max_nodes() {
        let mut addresses = AddressBook::default();
        addresses.merge(&(0..2_000).map(|node| peer(node, "127.0.0.1:1", 0)).collect::<Vec<_>>());
        assert_eq!(addresses.0.len(), MAX_NODES);
    }
}
