//! The addresses of the cluster's nodes, as far as this node has heard them or saved them in its directory.
//!
//! Each address carries the time since which it holds, and the latest wins. So any node may pass it on, and a node that
//! returns at another address is found through any other.

use std::collections::BTreeMap;

use crate::types::{NodeId, Time, check_label};
use crate::wire::{MAX_ADDRESS_BYTES, PeerAddr};

/// The known address of each node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AddressBook(pub BTreeMap<NodeId, PeerAddr>);

impl AddressBook {
    /// Merges addresses from another node. Returns the nodes whose address is new.
    pub fn merge(&mut self, heard: &[PeerAddr]) -> Vec<NodeId> {
        let mut changed = Vec::new();
        for peer in heard {
            // The address breaks ties, so that every node chooses the same.
            if self.get(peer.node).is_none_or(|known| (known.since, &known.address) < (peer.since, &peer.address)) {
                self.0.insert(peer.node, peer.clone());
                changed.push(peer.node);
            }
        }
        changed
    }

    /// Sets this node's own address. It wins over all earlier ones, even if the clock was set back.
    pub fn set_own(&mut self, mut own: PeerAddr) {
        own.since = own.since.max(self.get(own.node).map_or(Time(0), |known| known.since).plus(Time(1)));
        self.0.insert(own.node, own);
    }

    pub fn get(&self, node: NodeId) -> Option<&PeerAddr> {
        self.0.get(&node)
    }

    /// Returns the addresses in the order of the nodes' numbers.
    pub fn to_vec(&self) -> Vec<PeerAddr> {
        self.0.values().cloned().collect()
    }

    /// Returns the form in which the book is saved: one line a node.
    pub fn to_text(&self) -> String {
        self.0.values().map(|it| format!("{} {} {} {}\n", it.node.0, it.label, it.address, it.since.0)).collect()
    }

    /// Parses a saved book. An invalid line is skipped: the other nodes will send that address again.
    pub fn from_text(text: &str) -> AddressBook {
        let parse = |line: &str| {
            let mut words = line.split_whitespace().map(str::to_owned);
            let (node, label, address) = (NodeId(words.next()?.parse().ok()?), words.next()?, words.next()?);
            // Older versions of kvsim did not write the time.
            let since = Time(words.next().map_or(Ok(0), |since| since.parse()).ok()?);
            let is_valid = check_label(&label).is_ok() && address.len() <= MAX_ADDRESS_BYTES;
            is_valid.then_some((node, PeerAddr { node, label, address, since }))
        };
        AddressBook(text.lines().filter_map(parse).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(node: u32, address: &str, since: u64) -> PeerAddr {
        PeerAddr { node: NodeId(node), label: format!("n{node}"), address: address.to_owned(), since: Time(since) }
    }

    #[test]
    fn the_latest_address_is_right_whoever_tells_it() {
        let mut addresses = AddressBook::default();
        assert_eq!(addresses.merge(&[peer(1, "a:1", 5), peer(2, "a:2", 5)]), [NodeId(1), NodeId(2)]);
        assert_eq!(addresses.merge(&[peer(1, "old:1", 4), peer(3, "a:3", 1)]), [NodeId(3)]);
        assert_eq!(addresses.merge(&[peer(1, "a:1", 5), peer(2, "b:2", 6)]), [NodeId(2)]);
        assert_eq!(addresses.merge(&[peer(2, "b:2", 6)]), []);
        let known: Vec<&str> = addresses.0.values().map(|peer| &*peer.address).collect();
        assert_eq!(known, ["a:1", "b:2", "a:3"]);
    }

    #[test]
    fn what_is_kept_is_read_again_and_what_is_no_line_is_left_out() {
        let mut addresses = AddressBook::default();
        addresses.merge(&[peer(1, "a:1", 0), peer(2, "a:2", 7)]);
        let text = addresses.to_text();
        assert_eq!(AddressBook::from_text(&text), addresses);
        assert_eq!(AddressBook::from_text("1 n1 a:1\n2 n2 a:2 7\n"), addresses);
        let spoiled = format!("x\n7 ../up a:7\n8 n8\n{text}");
        assert_eq!(AddressBook::from_text(&spoiled), addresses);
    }
}
