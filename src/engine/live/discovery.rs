//! Finds out whether the peers, the addresses that the client was given, form one cluster or are
//! *independent* nodes. An independent node is a cluster of its own, so the client spreads the keys
//! over such nodes itself, without replication.
//!
//! Only the peers that answer decide which case applies. If they are independent, a silent peer
//! still gets its share of the keys. Otherwise the client would store such a key on another node,
//! and no longer find it once the peer is back.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvsim_sim::api::{Diagnostic, Error, ErrorCode};

use super::messages::RingPage;
use super::{LiveClient, NodeAddr, REFRESH_INTERVAL, RoutingTable, addresses, unanswered};

impl LiveClient {
    /// Asks all peers for their rings, chooses the ring to use, and reports unusable peers.
    ///
    /// # Errors
    /// E145 if no peer answers, or none knows a ring. E140 if only some belong to a cluster.
    pub(crate) fn connect(&mut self) -> Result<(), Error> {
        let peers = self.config.peers.clone();
        let pages = self.pages::<RingPage>(&peers, "/ring")?;
        let answers: Vec<_> =
            pages.iter().filter_map(|(peer, page)| Some((peer, page.as_ref()?))).collect();
        if answers.is_empty() {
            let verb = if peers.len() == 1 { "does" } else { "do" };
            return Err(unanswered(
                format!("{} {verb} not respond", addresses(&peers)),
                "start the nodes with `kvsim node PORT`, or connect to others",
            ));
        }

        // A lone peer is used as a cluster, so that the client finds the nodes that join it later.
        if peers.len() > 1 && are_independent(&answers) {
            self.routing = Arc::new(RoutingTable::from_peers(&peers));
            self.notes.push("the nodes are independent, so there is no replication".to_owned());
            self.notes.push(format!("for replication, {}", self.join_advice()));
        } else {
            check_one_cluster(&answers)?;
            let rings = answers.iter().filter_map(|(_, page)| RoutingTable::read(page));
            let Some(newest) = rings.max_by_key(|ring| ring.epoch) else {
                return Err(unanswered(
                    format!("no reachable node has joined a ring (tried {})", addresses(&peers)),
                    "wait until they have joined, or connect to other nodes",
                ));
            };
            self.routing = Arc::new(newest);
        }
        self.refresh_at = self.http.now() + REFRESH_INTERVAL;

        self.note_unused_peers(&pages);
        Ok(())
    }

    /// Adds a note for the user on each peer that is silent (has no page), or is outside the ring.
    fn note_unused_peers(&mut self, pages: &[(NodeAddr, Option<RingPage>)]) {
        let members = self.routing.nodes();
        for (peer, page) in pages {
            let member = members.iter().find(|member| member.address == peer.address);
            if page.is_none() {
                self.notes.push(format!("{} does not respond", member.unwrap_or(peer)));
            } else if member.is_none() {
                self.notes.push(format!("{peer} is not in the ring, so it is not used"));
            }
        }
    }

    /// Returns the steps that turn independent nodes into a cluster.
    pub(super) fn join_advice(&self) -> String {
        let contact = self.responsive_peer().map_or("HOST:PORT", |peer| &peer.address);
        // An existing directory stays with the cluster that it has founded, and so do its keys.
        format!(
            "`dump` the keys, restart the other nodes with `--join {contact}` and a new \
             `--data-dir`, and `load` the keys"
        )
    }

    /// Returns the hint for a request that needs an independent node that is down.
    pub(super) fn missing_shard_advice(&self) -> String {
        let start = format!("start it with `{}`", self.config.restart_command);
        match self.responsive_peer() {
            Some(NodeAddr { address, .. }) => {
                format!("{start}, or use one node alone with `kvsim client --peers {address}`")
            }
            None => start,
        }
    }

    fn responsive_peer(&self) -> Option<&NodeAddr> {
        self.config.peers.iter().find(|peer| !self.silent.contains_key(&peer.address))
    }
}

/// Returns true if each peer is the only node of its own cluster.
fn are_independent(answers: &[(&NodeAddr, &RingPage)]) -> bool {
    // A ring with one member is not enough: a node that has just been removed still reports the
    // ring that it has left. So the cluster ids must differ too.
    let clusters: BTreeSet<u64> = answers.iter().map(|(_, page)| page.cluster.0).collect();
    clusters.len() == answers.len()
        && answers.iter().all(|(_, page)| page.members.len() == 1 && page.ring_change.is_none())
}

/// Fails unless all peers belong to the same cluster.
fn check_one_cluster(answers: &[(&NodeAddr, &RingPage)]) -> Result<(), Error> {
    // Compare with the first peer that has the largest ring. `max_by_key` alone would pick the
    // last.
    let largest = answers.iter().rev().max_by_key(|(_, page)| page.members.len());
    let Some((member, ring)) = largest else { return Ok(()) };
    let outsiders: Vec<NodeAddr> = answers
        .iter()
        .filter(|(_, page)| page.cluster != ring.cluster)
        .map(|&(peer, _)| peer.clone())
        .collect();
    if outsiders.is_empty() {
        return Ok(());
    }

    let address = &member.address;
    let message = format!("the cluster of {address} does not include {}", addresses(&outsiders));
    let hint = format!(
        "list only independent nodes, or only nodes of one cluster, as in `kvsim client --peers \
         {address}`"
    );
    Err(Error::External(Diagnostic::new(ErrorCode::SettingConflict, message).hint(hint)))
}
