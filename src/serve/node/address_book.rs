//! Where the nodes of the cluster listen, as far as this one knows: what it was told, and what its directory remembers.
//!
//! Each listing says since when it holds, so it does not matter who tells it: the latest is right. A node that comes back at another
//! address is found through any other.

use std::collections::BTreeMap;

use crate::types::{NodeId, Time, check_label};
use crate::wire::{MAX_ADDRESS_BYTES, PeerAddr, PeerList};

/// The addresses known.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct AddressBook {
    by_node: BTreeMap<NodeId, PeerAddr>,
}

impl AddressBook {
    /// Takes in what another has told. Gives the nodes of which that is news.
    pub(super) fn learn(&mut self, told: &[PeerAddr]) -> Vec<NodeId> {
        let is_news = |known: &PeerAddr, told: &PeerAddr| {
            // Of two from one moment every node takes the same.
            (known.since, &known.address) < (told.since, &told.address)
        };
        let mut news = Vec::new();
        for listing in told {
            if self.by_node.get(&listing.node).is_none_or(|known| is_news(known, listing)) {
                self.by_node.insert(listing.node, listing.clone());
                news.push(listing.node);
            }
        }
        news
    }

    /// The node that keeps this is `node`, and listens there from `now` on; later than all it has said before, however its clock
    /// was set.
    pub(super) fn settle(&mut self, node: NodeId, label: &str, address: &str, now: Time) {
        let before = self.get(node).map_or(Time(0), |known| known.since);
        let since = now.max(before.plus(Time(1)));
        self.by_node.insert(node, PeerAddr { node, label: label.to_owned(), address: address.to_owned(), since });
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&PeerAddr> {
        self.by_node.get(&node)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &PeerAddr> {
        self.by_node.values()
    }

    /// Drops who is no member any more.
    pub(super) fn retain(&mut self, is_known: impl Fn(NodeId) -> bool) {
        self.by_node.retain(|node, _| is_known(*node));
    }

    /// As it is told to others.
    pub(super) fn book(&self) -> PeerList {
        PeerList(self.iter().cloned().collect())
    }

    /// As it is kept: a line a node.
    pub(super) fn to_text(&self) -> String {
        let line = |told: &PeerAddr| format!("{} {} {} {}\n", told.node.0, told.label, told.address, told.since.0);
        self.iter().map(line).collect()
    }

    /// What was kept. A line that is none is left out: others will tell.
    pub(super) fn from_text(text: &str) -> AddressBook {
        let listing = |line: &str| {
            let mut words = line.split_whitespace();
            let (node, label, address) = (words.next()?.parse().ok()?, words.next()?, words.next()?);
            // Older versions did not write it.
            let since = Time(words.next().unwrap_or("0").parse().ok()?);
            let is_sound = check_label(label).is_ok() && address.len() <= MAX_ADDRESS_BYTES;
            let listing = PeerAddr { node: NodeId(node), label: label.to_owned(), address: address.to_owned(), since };
            is_sound.then_some((listing.node, listing))
        };
        AddressBook { by_node: text.lines().filter_map(listing).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listing(node: u32, address: &str, since: u64) -> PeerAddr {
        PeerAddr { node: NodeId(node), label: format!("n{node}"), address: address.to_owned(), since: Time(since) }
    }

    #[test]
    fn the_latest_address_is_right_whoever_tells_it() {
        let mut addresses = AddressBook::default();
        assert_eq!(addresses.learn(&[listing(1, "a:1", 5), listing(2, "a:2", 5)]), [NodeId(1), NodeId(2)]);
        assert_eq!(addresses.learn(&[listing(1, "old:1", 4), listing(3, "a:3", 1)]), [NodeId(3)]);
        assert_eq!(addresses.learn(&[listing(1, "a:1", 5), listing(2, "b:2", 6)]), [NodeId(2)]);
        assert_eq!(addresses.learn(&[listing(2, "b:2", 6)]), []);
        let known: Vec<&str> = addresses.iter().map(|listing| &*listing.address).collect();
        assert_eq!(known, ["a:1", "b:2", "a:3"]);
    }

    #[test]
    fn what_is_kept_is_read_again_and_what_is_no_line_is_left_out() {
        let mut addresses = AddressBook::default();
        addresses.learn(&[listing(1, "a:1", 0), listing(2, "a:2", 7)]);
        let text = addresses.to_text();
        assert_eq!(AddressBook::from_text(&text), addresses);
        assert_eq!(AddressBook::from_text("1 n1 a:1\n2 n2 a:2 7\n"), addresses);
        let spoiled = format!("x\n7 ../up a:7\n8 n8\n{text}");
        assert_eq!(AddressBook::from_text(&spoiled), addresses);
    }
}
