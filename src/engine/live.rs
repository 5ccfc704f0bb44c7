//! The client of kvsim's own nodes. `kvsim client`, `--connect kvsim://` and `--engine kvsim` all
//! use it.
//!
//! A request goes to the key's primary, then falls back to the rest of the preference list, then to
//! any other node. An unresponsive node is reported once and tried last for a while. One HTTP
//! request and its fallbacks take at most twice the per-node timeout, and Ctrl-C ends the wait.
//!
//! A write that a node may have received is never retried: its result is indeterminate. A second
//! put would get a newer version, and could hide another client's intervening write.
//!
//! Any node can report the ring's members, and the client computes the tokens with the nodes' own
//! [`Ring`](kvsim_core::ring::Ring). It discovers new nodes by refreshing the ring every second
//! while in use, and whenever a response contradicts it.
//!
//! Before the first request, [`discovery`] finds the cluster of the peers, or forms one.
//!
//! # Caveats
//! - `keys`, `count`, `dump` and `removenode` list all keys. This takes memory for each, and others
//!   may write meanwhile.
//! - A node counts as unresponsive after 1.25 times `--timeout`. A healthy node replies within that
//!   timeout.
//!
//! Tests: `live/tests.rs` against fake nodes; `client.rs` and `formation.rs` in
//! `tests/integration/processes` against real processes.

mod admin;
mod agreed_reads;
mod backend;
pub(crate) mod bulk;
pub(crate) mod connecting;
mod digests;
mod discovery;
mod dump_watch;
mod flags;
mod http;
pub(crate) mod identity;
mod inquiries;
mod key_scan;
mod keys;
pub(crate) mod messages;
mod movement;
pub(crate) mod other_ports;
mod routing_table;
#[cfg(test)]
mod tests;
pub(crate) mod transaction;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use serde::de::DeserializeOwned;

pub(crate) use self::discovery::{FOUNDER, UndecidedPeers};
use self::dump_watch::DumpWatch;
pub(crate) use self::flags::{ClientFlags, DEFAULT_PEERS, parse_peer};
pub(crate) use self::http::{
    CLIENT_NAME, NodeRequest, NodeResponse, peer_agent, peer_config, sender_agent, sender_name,
};
use self::http::{HttpClient, NoResponse};
pub(crate) use self::identity::{Identity, is_node_address};
use self::keys::pace::Pace;
use self::messages::StatusPage;
pub(crate) use self::movement::Baseline;
pub(crate) use self::routing_table::RoutingTable;
use kvsim_core::types::prose::first_names;
use kvsim_core::types::{Duration, NodeId, Time};
use kvsim_sim::api::Error;

/// A node's name, address and expected identity.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct NodeAddr {
    /// The name of the node.
    pub name: String,
    /// The address as `host:port`.
    pub address: String,
    /// The node expected at that address; `None` accepts any.
    pub identity: Option<Identity>,
}

impl NodeAddr {
    fn port(&self) -> u16 {
        let port = self.address.rsplit(':').next().and_then(|port| port.parse().ok());
        port.expect("addresses are validated when they are parsed")
    }
}

impl fmt::Display for NodeAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {} at {}", self.name, self.address)
    }
}

/// The settings of a [`LiveClient`].
#[derive(Clone, Debug)]
pub(crate) struct ClientSettings {
    /// The nodes to ask for the ring.
    pub peers: Vec<NodeAddr>,
    /// The coordinator's timeout for replica responses.
    pub timeout: Duration,
    /// The command that starts a node again, for hints.
    pub restart_command: &'static str,
}

/// A client of live nodes.
#[derive(Debug)]
pub(crate) struct LiveClient {
    config: ClientSettings,
    http: HttpClient,
    routing: Arc<RoutingTable>,
    /// The time of the next ring refresh; zero after a response that contradicted the ring.
    refresh_at: Time,
    /// Unresponsive addresses, each tried last until the given time. An address stays in the map,
    /// and so has a short timeout, until it responds again.
    silent: BTreeMap<String, Time>,
    /// The silent addresses at which a node of another user has refused this client.
    of_other_users: BTreeSet<String>,
    /// Addresses that returned a server error, each deprioritized until the given time.
    failing: BTreeMap<String, Time>,
    /// Nodes that have declined an agreed read, each left out of them until the given time.
    declining: BTreeMap<NodeId, Time>,
    /// Counts the reads whose level is below a majority, to rotate them over a key's replicas.
    weak_reads: usize,
    /// Set once this client or a fork has sent a write that needs less than a majority.
    has_weak_write: Arc<AtomicBool>,
    pace: Pace,
    dump_watch: DumpWatch,
    /// The last node tried by the latest key request.
    last_contact: Option<String>,
    /// Remarks for the user, kept until [`LiveClient::take_notes`].
    notes: Vec<String>,
}

impl LiveClient {
    /// Creates a client without contacting any node, so it has no ring yet.
    pub(crate) fn new(config: ClientSettings) -> LiveClient {
        LiveClient::with_routing(config, Arc::new(RoutingTable::empty()))
    }

    /// Returns another client with its own connections. It ignores Ctrl-C.
    pub(crate) fn fork(&self) -> LiveClient {
        let mut fork = LiveClient::with_routing(self.config.clone(), Arc::clone(&self.routing));
        fork.http.is_blocking = true;
        fork.has_weak_write = Arc::clone(&self.has_weak_write);
        fork
    }

    fn with_routing(config: ClientSettings, routing: Arc<RoutingTable>) -> LiveClient {
        LiveClient {
            config,
            http: HttpClient::new(),
            routing,
            refresh_at: Time::after_start(REFRESH_INTERVAL),
            silent: BTreeMap::new(),
            of_other_users: BTreeSet::new(),
            failing: BTreeMap::new(),
            declining: BTreeMap::new(),
            weak_reads: 0,
            has_weak_write: Arc::default(),
            pace: Pace::new(),
            dump_watch: DumpWatch::Off,
            last_contact: None,
            notes: Vec::new(),
        }
    }

    /// Sets the flag that stops the running command.
    pub(crate) fn set_interrupt(&mut self, interrupt: Arc<AtomicBool>) {
        self.http.interrupt = interrupt;
    }

    /// Returns the members that have an address.
    pub(crate) fn members(&self) -> Vec<NodeAddr> {
        self.routing.nodes()
    }

    /// Takes the name of the last node tried by the latest key request.
    pub(crate) fn take_last_contact(&mut self) -> Option<String> {
        self.last_contact.take()
    }

    /// Sends a request to the node at `address`. If the ring has a member there, only that member
    /// may answer.
    pub(crate) fn ask(
        &self,
        name: &str,
        address: &str,
        request: NodeRequest,
    ) -> Result<NodeResponse, Error> {
        let member = self.routing.nodes().into_iter().find(|member| member.address == address);
        let node = member.unwrap_or(NodeAddr {
            name: name.to_owned(),
            address: address.to_owned(),
            identity: None,
        });
        let response = self.http.send(&node, request, self.timeout_for(&node));
        response.map_err(|failure| unanswered(failure.describe(&node), &self.start_again("it")))
    }

    /// Replaces the ring by `routing`, and forgets which nodes have failed.
    pub(crate) fn start_over(&mut self, routing: RoutingTable) {
        self.routing = Arc::new(routing);
        self.silent.clear();
        self.failing.clear();
        self.declining.clear();
    }

    /// Returns the names of the nodes.
    pub(crate) fn nodes(&self) -> Vec<String> {
        self.routing.names()
    }

    /// Takes the user-facing notes collected since the last call.
    pub(crate) fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Returns a line such as `Connected to 2 of 3 nodes: a and b (3 replicas, leader a).`
    pub(crate) fn opening(&mut self) -> Result<String, Error> {
        let pages = self.pages::<StatusPage>(&self.routing.nodes(), "/status")?;
        let total = self.routing.members.len();
        let answers = pages.iter().filter(|(_, page)| page.is_some());
        let reached: Vec<&str> = answers.map(|(node, _)| &*node.name).collect();

        let mut nodes = counted(total, "node");
        if reached.len() != total {
            nodes = format!("{} of {nodes}", reached.len());
        }
        let replicas = counted(total.min(self.routing.replicas.into()), "replica");

        // A node in an older term may still name a leader that has been replaced.
        let newest =
            pages.iter().filter_map(|(_, page)| page.as_ref()).max_by_key(|status| status.term);
        let leadership = match newest.and_then(|status| status.leader.as_ref()) {
            Some(leader) => format!("leader {leader}"),
            None => "no leader".to_owned(),
        };
        let listing = first_names(&reached, MAX_LISTED);
        Ok(format!("Connected to {nodes}: {listing} ({replicas}, {leadership})."))
    }

    /// Refreshes the ring if due. The timeout is short, because a stale ring is still usable.
    pub(crate) fn refresh(&mut self) {
        if self.http.now() < self.refresh_at {
            return;
        }

        // Ask the members, then the other peers. Only a few are asked, so silent nodes go last.
        let members = self.routing.nodes();
        let mut nodes: Vec<&NodeAddr> = members.iter().collect();
        for peer in &self.config.peers {
            if members.iter().all(|member| member.address != peer.address) {
                nodes.push(peer);
            }
        }
        nodes.sort_by_key(|node| self.silent.contains_key(&node.address));

        for node in nodes.into_iter().take(MAX_REFRESH_ATTEMPTS) {
            let Some(ring) = self.fetch_ring(node) else { continue };
            // A peer may belong to another cluster, and a node may lag behind the client's ring.
            if ring.cluster == self.routing.cluster && ring.epoch >= self.routing.epoch {
                self.routing = Arc::new(ring);
                break;
            }
        }
        self.refresh_at = self.http.now() + REFRESH_INTERVAL;
    }

    /// Returns the ring of `node`, or `None` if it does not send a valid one in time.
    fn fetch_ring(&self, node: &NodeAddr) -> Option<RoutingTable> {
        let response =
            self.http.send(node, NodeRequest::new("GET", "/ring"), SHORT_TIMEOUT).ok()?;
        RoutingTable::read(&response.parse().ok()?)
    }

    /// Gets `path` from all `nodes` at once. Returns each node's response in order, or `None`
    /// if the node did not respond with a success.
    fn get_each(&mut self, nodes: &[NodeAddr], path: &str) -> Vec<Option<NodeResponse>> {
        let requests =
            nodes.iter().map(|node| (node, NodeRequest::new("GET", path), self.timeout_for(node)));
        let responses = self.http.send_all(requests.collect());
        for (node, response) in nodes.iter().zip(&responses) {
            self.observe(node, response.as_ref().err());
        }
        responses
            .into_iter()
            .map(|response| response.ok().filter(NodeResponse::is_success))
            .collect()
    }

    /// Fetches the JSON document (*page*) at `path` from each node. A node whose request fails gets
    /// `None`. Fails with E199 if a page is malformed.
    fn pages<T: DeserializeOwned>(
        &mut self,
        nodes: &[NodeAddr],
        path: &str,
    ) -> Result<Vec<(NodeAddr, Option<T>)>, Error> {
        let mut pages = Vec::new();
        for (node, response) in nodes.iter().zip(self.get_each(nodes, path)) {
            // A server that does not return a JSON object is not a kvsim node.
            let page = match response {
                Some(response) if response.body.starts_with(b"{") => Some(response.parse()?),
                _ => None,
            };
            pages.push((node.clone(), page));
        }
        Ok(pages)
    }

    /// Gets a page from every node. Fails with E145 if none answers.
    fn all_pages<T: DeserializeOwned>(
        &mut self,
        path: &str,
    ) -> Result<Vec<(NodeAddr, Option<T>)>, Error> {
        let nodes = self.routing.nodes();
        let pages = self.pages(&nodes, path)?;
        if pages.iter().any(|(_, page)| page.is_some()) && !self.http.is_interrupted() {
            return Ok(pages);
        }
        Err(unanswered(
            format!("no node responds (tried {})", addresses(&nodes)),
            &self.start_again("them"),
        ))
    }

    /// Returns the advice to start the nodes again. `pronoun` is `it` or `them`.
    fn start_again(&self, pronoun: &str) -> String {
        format!("start {pronoun} again with `{}`", self.config.restart_command)
    }

    /// Returns the node called `name`, or all nodes if it is `None`.
    fn select(&self, name: Option<&str>) -> Result<Vec<NodeAddr>, Error> {
        let Some(name) = name else { return Ok(self.routing.nodes()) };
        match self.routing.nodes().into_iter().find(|node| node.name == name) {
            Some(node) => Ok(vec![node]),
            None => Err(Error::UnknownNode { label: name.to_owned(), known: self.nodes() }),
        }
    }

    /// Returns the time to wait for a node's response.
    fn full_timeout(&self) -> Duration {
        // The node itself waits up to the timeout. The extra quarter lets its answer arrive.
        self.config.timeout + self.config.timeout / 4
    }

    /// Returns a node's timeout, shortened if it did not answer last time.
    fn timeout_for(&self, node: &NodeAddr) -> Duration {
        let timeout = self.full_timeout();
        if self.silent.contains_key(&node.address) { timeout.min(SHORT_TIMEOUT) } else { timeout }
    }

    /// Returns true if the node is to be asked last.
    fn is_silent(&self, node: &NodeAddr) -> bool {
        self.silent.get(&node.address).is_some_and(|until| self.http.now() < *until)
    }

    /// Records that a node has responded (`failure` is `None`), or why it has not. Returns true if
    /// the node has just become unresponsive.
    fn observe(&mut self, node: &NodeAddr, failure: Option<&NoResponse>) -> bool {
        if let Some(NoResponse::OtherUser) = failure {
            self.of_other_users.insert(node.address.clone());
        } else {
            self.of_other_users.remove(&node.address);
        }

        match failure {
            None => {
                self.silent.remove(&node.address);
                false
            }
            // Ctrl-C says nothing about the node.
            Some(NoResponse::Stopped) => false,
            Some(_) => {
                // Refresh the ring soon: the node may have left it, or moved to another address.
                self.refresh_at = Time(0);
                let until = self.http.now() + SILENT_FOR;
                self.silent.insert(node.address.clone(), until).is_none()
            }
        }
    }
}

/// Returns the error that no node has answered (E145). `asked` says which nodes were tried.
fn unanswered(asked: String, advice: &str) -> Error {
    Error::NoNodeAnswered { asked, is_write: false, advice: advice.to_owned() }
}

/// Like [`unanswered`], for a request that would have changed something.
fn undelivered(asked: String, advice: &str) -> Error {
    Error::NoNodeAnswered { asked, is_write: true, advice: advice.to_owned() }
}

/// Returns a number with its noun, such as `1 node` or `3 nodes`.
fn counted(number: usize, noun: &str) -> String {
    if number == 1 { format!("1 {noun}") } else { format!("{number} {noun}s") }
}

/// Lists the addresses of `nodes` for a message.
fn addresses(nodes: &[NodeAddr]) -> String {
    first_names(&nodes.iter().map(|node| &*node.address).collect::<Vec<_>>(), MAX_LISTED)
}

/// The ring refresh interval while the client is in use.
const REFRESH_INTERVAL: Duration = Duration::SECOND;
/// The timeout for ring refreshes and for previously unresponsive nodes.
const SHORT_TIMEOUT: Duration = Duration::from_millis(250);
/// The maximum number of nodes tried per ring refresh.
const MAX_REFRESH_ATTEMPTS: usize = 3;
/// How long an unresponsive node is tried last.
const SILENT_FOR: Duration = Duration::from_secs(5);
/// The maximum number of nodes listed in a message.
const MAX_LISTED: usize = 8;
