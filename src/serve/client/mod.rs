//! `kvsim client`: the prompt's commands on live nodes.
//!
//! # Promise
//! A request for a key goes to its primary, by the ring that the nodes have; where that does not answer, to the next of
//! its preference list, then to any other. A node that does not answer is named once, and asked last for a while. What is
//! asked of a key ends within twice the patience with one node, whatever the nodes do, and at once on Ctrl-C.
//!
//! # How it works
//! Any node tells the ring; tokens and owners follow from it by the nodes' own code ([`Ring`](crate::ring::Ring)). The ring is
//! asked for again every second while commands come, and at once where a node's answer does not fit it; so nodes that join
//! later are found. `--static` takes the peers for the whole ring, with one copy of each key: then nobody else can be asked.
//!
//! # Caveats
//! - A write that a node may have received before it fell silent is asked for again at the next node: a newer version of
//!   the same value. One that comes between is hidden by it.
//! - What is asked of every key (`keys`, `count`, `stats`, `removenode`) lists the tables of all nodes that answer, and takes memory for
//!   every key; meanwhile others may write.
//! - A node counts as silent after its patience, a quarter more than `--timeout`: it is told that one, and answers by then.

mod admin;
mod backend;
mod flags;
mod http;
mod key_scan;
mod keys;
mod routing_table;
mod status;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use serde_json::Value as Json;

pub use self::flags::ClientFlags;
use self::http::{HttpClient, NoResponse, NodeRequest, NodeResponse};
use self::routing_table::RoutingTable;
use crate::command::error::lines_are;
use crate::command::render::counted;
use crate::command::{Command, CommandError, ProgressFn, Response, alternative, execute};
use crate::error::{Error, unchanged};
use crate::serve::http::Identity;
use crate::types::{Levels, Time};

/// Someone who can be asked.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct NodeAddr {
    /// What the node is called.
    pub label: String,
    /// Where it listens: `host:port`.
    pub address: String,
    /// Who is to answer there; `None`: whoever does.
    pub identity: Option<Identity>,
}

impl NodeAddr {
    fn describe(&self) -> String {
        format!("node {} ({})", self.label, self.address)
    }
}

/// What a client is started with.
#[derive(Clone, Debug)]
pub struct ClientSettings {
    /// Whom it asks first.
    pub peers: Vec<NodeAddr>,
    /// Whether these are the whole ring, with one copy of each key.
    pub is_static: bool,
    /// Tokens of a peer of such a ring.
    pub vnodes: u16,
    /// How many replicas have to answer.
    pub levels: Levels,
    /// Time an operation has, at the nodes too.
    pub timeout: Time,
}

/// A client of live nodes.
#[derive(Debug)]
pub struct LiveClient {
    settings: ClientSettings,
    http: HttpClient,
    routing: RoutingTable,
    /// When the ring was asked for last.
    fetched: Time,
    /// Whether an answer did not fit the ring.
    is_stale: bool,
    /// By address: who did not answer, and until when it is asked last.
    silent: BTreeMap<String, Time>,
    /// The nodes that did not answer when keys were listed last.
    unlisted: Vec<String>,
    notes: Vec<String>,
}

impl LiveClient {
    /// A client, and what there is to say of whom it has reached. E145 where nobody answers.
    pub fn connect(settings: ClientSettings) -> Result<(LiveClient, String), Error> {
        let chart = RoutingTable::of_peers(&settings.peers, settings.vnodes);
        let mut client = LiveClient {
            http: HttpClient::new(),
            routing: chart,
            fetched: Time(0),
            is_stale: false,
            silent: BTreeMap::new(),
            unlisted: Vec::new(),
            notes: Vec::new(),
            settings,
        };
        let opening = client.open()?;
        Ok((client, opening))
    }

    /// Once this is set, what runs ends.
    pub fn set_interrupt(&mut self, interrupt: Arc<AtomicBool>) {
        self.http.set_interrupt(interrupt);
    }

    /// The names of the nodes.
    pub fn nodes(&self) -> Vec<String> {
        self.routing.labels()
    }

    /// Commands that a new user may try.
    pub fn suggestions(&self) -> &'static str {
        match self.settings.is_static {
            true => "Try: put apple 1 | get apple | where apple | nodes | help",
            false => "Try: put apple 1 | get apple | where apple | members | help",
        }
    }

    /// What there was to say since this was asked last: complete sentences.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Executes the command called `name`. What it changes, and where a refusal is the nodes' own, is theirs to say.
    pub fn execute(
        &mut self,
        name: &'static str,
        command: Command,
        progress: ProgressFn<'_>,
    ) -> Result<Response, CommandError> {
        if let Some(instead) = alternative(name) {
            return Err(CommandError::NotLive { command: name, of: "live nodes", instead });
        }
        if self.settings.is_static && NEEDS_A_CLUSTER.contains(&name) {
            let instead = "start them with --join, and the client without --static";
            return Err(CommandError::NotLive { command: name, of: "peers that do not know each other", instead });
        }
        self.refresh();
        match execute(self, command, progress) {
            // The session looks at these.
            Ok(answer @ (Response::Exit | Response::Timing { .. })) => Ok(answer),
            Ok(answer) => Ok(Response::Live(Box::new(answer))),
            Err(error) if self.http.is_interrupted() => Err(stopped(name, error)),
            Err(error) => Err(error),
        }
    }

    /// Asks all peers for the ring, takes the newest, and says whom of it can be reached.
    fn open(&mut self) -> Result<String, Error> {
        let peers = self.settings.peers.clone();
        let pages = self.pages(&peers, "/ring");
        let told: Vec<(&NodeAddr, Option<RoutingTable>)> =
            pages.iter().map(|(peer, page)| (peer, page.as_ref().and_then(RoutingTable::read))).collect();
        // Of several clusters that of the first who answers.
        let cluster = told.iter().find_map(|(_, chart)| chart.as_ref()?.cluster);
        let strangers: Vec<NodeAddr> = told
            .iter()
            .filter(|(_, chart)| chart.as_ref().is_some_and(|chart| chart.cluster != cluster))
            .map(|(peer, _)| (*peer).clone())
            .collect();
        let unheard: Vec<&NodeAddr> = pages.iter().filter(|(_, page)| page.is_none()).map(|(peer, _)| peer).collect();
        if unheard.len() == peers.len() {
            let asked = format!("{} {} not answer", addresses(&peers), if peers.len() == 1 { "does" } else { "do" });
            let remedy = "start them (kvsim node PORT), or name others with --peers".to_owned();
            return Err(Error::NoNodeAnswered { asked, remedy });
        }
        if self.settings.is_static {
            for (peer, members) in told.iter().filter_map(|(peer, chart)| Some((peer, chart.as_ref()?.members.len()))) {
                if members > 1 {
                    self.notes.push(of_a_ring(peer, members));
                }
            }
        } else {
            let of_cluster = told.into_iter().filter_map(|(_, chart)| chart).filter(|chart| chart.cluster == cluster);
            let newest = of_cluster.max_by_key(|chart| chart.epoch);
            self.routing = newest.ok_or_else(|| Error::NoNodeAnswered {
                asked: format!("nobody knows a ring of those that answer ({})", addresses(&peers)),
                remedy: "wait until they have joined, or name others with --peers".to_owned(),
            })?;
        }
        self.fetched = self.http.now();
        for peer in unheard {
            self.notes.push(format!("{} does not answer", self.name_of(peer).describe()));
        }
        let members = self.routing.contacts();
        for (peer, page) in &pages {
            if strangers.contains(peer) && !self.settings.is_static {
                self.notes.push(format!("{} is of another cluster: nothing is asked of it", peer.describe()));
            } else if page.is_some() && !members.iter().any(|member| member.address == peer.address) {
                self.notes.push(format!("{} is not of that ring: no key is asked of it", peer.describe()));
            }
        }
        Ok(self.opening(&members))
    }

    fn opening(&mut self, members: &[NodeAddr]) -> String {
        let pages = self.pages(members, "/status");
        let statuses = || pages.iter().filter_map(|(_, page)| page.as_ref());
        let reached: Vec<&str> =
            pages.iter().filter(|(_, page)| page.is_some()).map(|(node, _)| &*node.label).collect();
        let of_all = match (reached.len(), self.routing.members.len()) {
            (some, all) if some == all => String::new(),
            (some, _) => format!("{some} of "),
        };
        let nodes = counted(self.routing.members.len() as u64, "node");
        let copies = counted(u64::from(self.routing.copies), "replica");
        let start = format!("{of_all}{nodes} ({}), {copies}, wall clock", listed(&reached));
        if self.settings.is_static {
            return format!("{start}; a ring of the client's own");
        }
        let newest = statuses().max_by_key(|status| status["term"].as_u64());
        let leader = newest.and_then(|status| status["leader"].as_str());
        let leader = leader.map_or("no leader".to_owned(), |leader| format!("leader {leader}"));
        format!("{start}; epoch {}, {leader}", self.routing.epoch.0)
    }

    /// The node at that address, by the name that the ring has for it.
    fn name_of(&self, peer: &NodeAddr) -> NodeAddr {
        let known = self.routing.contacts().into_iter().find(|member| member.address == peer.address);
        known.unwrap_or_else(|| peer.clone())
    }

    /// Asks each of some nodes, at once, and takes note of who answers.
    fn ask_each(&mut self, nodes: &[NodeAddr], path: &str) -> Vec<Option<NodeResponse>> {
        let question = |node: &NodeAddr| (node.clone(), NodeRequest::get(path), self.timeout_for(node));
        let answers = self.http.ask_all(nodes.iter().map(question).collect());
        let mut heard = Vec::new();
        for (node, answer) in std::iter::zip(nodes, answers) {
            match &answer {
                Ok(_) => drop(self.silent.remove(&node.address)),
                Err(silence) => drop(self.mark_silent(node, silence)),
            }
            heard.push(answer.ok().filter(NodeResponse::is_done));
        }
        heard
    }

    /// A page of each of some nodes; none of one that does not answer with JSON.
    fn pages(&mut self, nodes: &[NodeAddr], path: &str) -> Vec<(NodeAddr, Option<Json>)> {
        let answers = self.ask_each(nodes, path).into_iter();
        let pages = answers.map(|answer| answer.map(|answer| answer.json()).filter(Json::is_object));
        std::iter::zip(nodes.iter().cloned(), pages).collect()
    }

    /// Asks for the ring, if it is time for that. Nobody is waited for long: the old ring still leads to nodes.
    fn refresh(&mut self) {
        let is_due = self.is_stale || self.http.now().since(self.fetched) >= REFRESHED_EVERY;
        if self.settings.is_static || !is_due {
            return;
        }
        let mut all = self.routing.contacts();
        let is_new = |peer: &&NodeAddr| !all.iter().any(|member| member.address == peer.address);
        let others: Vec<NodeAddr> = self.settings.peers.iter().filter(is_new).cloned().collect();
        all.extend(others);
        all.sort_by_key(|node| self.silent.contains_key(&node.address));
        for node in all.iter().take(MAX_ASKED) {
            let Ok(answer) = self.http.ask(node, NodeRequest::get("/ring"), SHORT_PATIENCE) else { continue };
            let is_newer =
                |chart: &RoutingTable| chart.cluster == self.routing.cluster && chart.epoch >= self.routing.epoch;
            if let Some(chart) = RoutingTable::read(&answer.json()).filter(is_newer) {
                self.routing = chart;
                break;
            }
        }
        self.is_stale = false;
        self.fetched = self.http.now();
    }

    /// The node of that name.
    fn find(&self, label: &str) -> Result<NodeAddr, Error> {
        let known = self.routing.contacts().into_iter().find(|node| node.label == label);
        known.ok_or_else(|| Error::UnknownNode { label: label.to_owned(), known: self.routing.labels() })
    }

    /// How long a node is waited for: one that did not answer last time not for long.
    fn timeout_for(&self, node: &NodeAddr) -> Time {
        let patience = Time(self.settings.timeout.0.saturating_add(self.settings.timeout.0 / 4));
        if self.silent.contains_key(&node.address) { patience.min(SHORT_PATIENCE) } else { patience }
    }

    /// Whether the node is to be asked last.
    fn is_silent(&self, node: &NodeAddr) -> bool {
        self.silent.get(&node.address).is_some_and(|until| self.http.now() < *until)
    }

    /// Takes note that a node did not answer, unless Ctrl-C is why. True for one that did before.
    fn mark_silent(&mut self, node: &NodeAddr, silence: &NoResponse) -> bool {
        if *silence == NoResponse::Stopped {
            return false;
        }
        self.is_stale = true;
        self.silent.insert(node.address.clone(), self.http.now().plus(SILENT_FOR)).is_none()
    }
}

/// What became of a command that Ctrl-C has ended.
fn stopped(command: &'static str, error: CommandError) -> CommandError {
    let holds = match error {
        CommandError::Load { line, .. } => format!(": {} acknowledged", lines_are(line.saturating_sub(1))),
        CommandError::Cluster(Error::WriteUnanswered { .. }) => ": what was asked may or may not be done".to_owned(),
        CommandError::Cluster(_) => unchanged(CHANGE_DATA.contains(&command)).to_owned(),
        error => return error,
    };
    CommandError::Stopped { command, holds }
}

fn of_a_ring(node: &NodeAddr, members: usize) -> String {
    format!("{} is in a ring of {members} nodes: leave --static out to ask by that", node.describe())
}

/// `127.0.0.1:8081, 127.0.0.1:8082`, the first ones.
fn addresses(nodes: &[NodeAddr]) -> String {
    listed(&nodes.iter().map(|node| &*node.address).collect::<Vec<_>>())
}

fn listed(names: &[&str]) -> String {
    let first = names.get(..NAMED_NODES.min(names.len())).unwrap_or_default().join(", ");
    match names.len().saturating_sub(NAMED_NODES) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}

/// Commands that change data.
const CHANGE_DATA: [&str; 7] = ["put", "mput", "del", "load", "clear", "removenode", "repair"];
/// Commands for nodes that know each other.
const NEEDS_A_CLUSTER: [&str; 4] = ["members", "leader", "removenode", "repair"];
/// How often the ring is asked for, while commands come.
const REFRESHED_EVERY: Time = Time::SECOND;
/// How long a node is waited for that did not answer last time, or that is only to tell the ring.
const SHORT_PATIENCE: Time = Time(250_000);
/// Nodes that are asked for the ring at one time.
const MAX_ASKED: usize = 3;
/// How long a node that did not answer is asked last.
const SILENT_FOR: Time = Time(5_000_000);
/// Nodes that are named one by one.
const NAMED_NODES: usize = 8;
