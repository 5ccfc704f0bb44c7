//! Finds the cluster of the *peers*, the addresses that the client was given, and forms one if
//! necessary, much as `cockroach init` does.
//!
//! A new node is *undecided* until it is told to found or join a cluster. The client surveys the
//! peers, takes [one step](Formation::next_step), and surveys them again:
//!
//! 1. If the peers are in different clusters, it fails.
//! 2. If a peer is silent, it founds and joins nothing, because that peer may hold the data. A
//!    port of another user counts as silent.
//! 3. If a peer is joining, it waits.
//! 4. If there is no cluster, it founds one on the lowest port.
//! 5. It tells an undecided peer to join that cluster.
//!
//! A node never changes its cluster, and all clients with the same peers choose the same founder.
//! So clients may run at the same time, and one may finish what another has begun.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvsim_core::protocol::membership::MemberState;
use kvsim_core::types::prose::{first_names, is_or_are, list};
use kvsim_core::types::{Duration, NodeId};
use kvsim_sim::api::{Diagnostic, Error, ErrorCode, NodeState};

use super::messages::{Decision, MembersPage, RingPage, StatusPage, encode};
use super::{
    LiveClient, MAX_LISTED, NodeAddr, NodeRequest, REFRESH_INTERVAL, RoutingTable, addresses,
    other_ports, unanswered,
};
use crate::quoting::shell_word;
use crate::users;

/// What a client does with the undecided peers of a cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UndecidedPeers {
    /// Tells them to found or join one, as `kvsim client` does.
    Join,
    /// Leaves them undecided, as `--connect` does.
    LeaveOut,
}

impl LiveClient {
    /// Forms the peers' cluster as far as possible, and adopts its ring. Adds notes on the nodes
    /// that have joined, and on the peers that are not used.
    ///
    /// # Errors
    /// E140 if the peers are in different clusters. E145 if the peers that respond know no ring, or
    /// if a silent peer may hold the data. E122 instead if that peer's port is another user's.
    pub(crate) fn connect(&mut self, undecided: UndecidedPeers) -> Result<(), Error> {
        let mut formation =
            Formation { undecided, newcomers: BTreeSet::new(), told: BTreeMap::new() };
        let survey = self.form_cluster(&mut formation)?;
        survey.check_silent_peers()?;

        self.routing = Arc::new(survey.newest_ring()?);
        self.refresh_at = self.http.now() + REFRESH_INTERVAL;
        self.notes.extend(formation.newcomer_notes(&survey, &self.routing));
        self.notes.extend(formation.unused_peer_notes(&survey, &self.routing));
        self.notes.extend(survey.shared_nodes_note());
        Ok(())
    }

    /// Tells an undecided `node` which cluster to be in, and waits until it is in one.
    pub(crate) fn decide(&self, node: &NodeAddr, decision: &Decision) -> Result<(), Error> {
        let body = encode(decision).to_string().into_bytes();
        let request = NodeRequest { body, ..NodeRequest::new("POST", "/init") };
        match self.http.send(node, request, JOIN_TIMEOUT) {
            Ok(response) => response.into_success().map(drop),
            Err(failure) => Err(unanswered(failure.describe(node), "check its log, and try again")),
        }
    }

    /// Takes steps until none is left, or a wait has timed out. Returns the last survey.
    #[expect(
        clippy::disallowed_methods,
        reason = "only asking again can find out when another program is ready"
    )]
    fn form_cluster(&mut self, formation: &mut Formation) -> Result<Survey, Error> {
        let mut waiting_since = self.http.now();
        loop {
            let survey = self.survey()?;
            survey.check_one_cluster()?;
            formation.observe(&survey);

            match formation.next_step(&survey) {
                Step::Wait(timeout) if self.http.now() < waiting_since + timeout => {
                    std::thread::sleep(POLL_INTERVAL.into());
                }
                Step::Wait(_) | Step::Done => return Ok(survey),
                Step::Tell(node, decision) => {
                    let failure = match self.decide(&node, &decision) {
                        Ok(()) => None,
                        // A joiner can stay out, but without its founder there is no cluster.
                        Err(error) if decision == Decision::Found => return Err(error),
                        Err(error) => Some(error.diagnostic()),
                    };
                    formation.told.insert(node.address, failure);
                    waiting_since = self.http.now();
                }
            }
        }
    }

    /// Asks all peers for their status and their ring.
    fn survey(&mut self) -> Result<Survey, Error> {
        let mut nodes = self.config.peers.clone();
        nodes.sort_by_key(|node| (node.port(), node.address.clone()));
        let statuses = self.pages::<StatusPage>(&nodes, "/status")?;
        let rings = self.pages::<RingPage>(&nodes, "/ring")?;

        let mut survey = Survey::default();
        for ((node, status), (_, ring)) in statuses.into_iter().zip(rings) {
            match (status, ring) {
                (Some(status), Some(ring)) => survey.peers.push(Peer { node, status, ring }),
                _ => survey.silent.push(node),
            }
        }

        let is_others = |node: &&NodeAddr| self.of_other_users.contains(&node.address);
        survey.of_other_users = survey.silent.iter().filter(is_others).cloned().collect();

        if survey.has_joining_peer() {
            survey.dead_members = self.dead_members(&nodes)?;
        }
        Ok(survey)
    }

    /// Returns the names of the members that any of the `nodes` has marked as dead.
    fn dead_members(&mut self, nodes: &[NodeAddr]) -> Result<BTreeSet<String>, Error> {
        let pages = self.pages::<MembersPage>(nodes, "/members")?;
        let members = pages.into_iter().filter_map(|(_, page)| page).flat_map(|page| page.members);
        let dead = members.filter(|member| member.in_ring && member.state == MemberState::Down);
        Ok(dead.map(|member| member.node).collect())
    }
}

/// What the peers say about themselves. `peers` and `silent` are sorted by port.
#[derive(Default)]
struct Survey {
    peers: Vec<Peer>,
    silent: Vec<NodeAddr>,
    /// The silent peers whose ports belong to other users.
    of_other_users: Vec<NodeAddr>,
    /// Filled only while a peer is joining, because its join may be stuck on these members.
    dead_members: BTreeSet<String>,
}

/// A peer that has responded.
struct Peer {
    node: NodeAddr,
    status: StatusPage,
    ring: RingPage,
}

impl Survey {
    /// Fails unless the peers that are in a cluster are all in the same one.
    fn check_one_cluster(&self) -> Result<(), Error> {
        let decided = || self.peers.iter().filter(|peer| peer.ring.cluster.is_some());
        // Suggest keeping the first of the largest clusters. `max_by_key` picks the last.
        let Some(kept) = decided().rev().max_by_key(|peer| peer.ring.members.len()) else {
            return Ok(());
        };
        let Some(other) = decided().find(|peer| peer.ring.cluster != kept.ring.cluster) else {
            return Ok(());
        };

        // An old directory that stayed in place would bring this hint back, and a second `load`
        // would bring back the keys that were deleted since the merge.
        let file = format!("keys-{}.tsv", other.node.port());
        let kept = &kept.node.address;
        let other = &other.node.address;
        let message = format!("{kept} and {other} are in different clusters");
        let [kept, other] = [kept, other].map(|address| shell_word(&address.to_string()));
        let hint = format!(
            "to use one, run `kvsim client --peers {kept}`; to merge them, run `kvsim client \
             --peers {other} -c \"dump {file}\" && kvsim client --peers {kept} -c \"load \
             {file}\"` (`--overwrite` replaces keys that both have); then stop the cluster of \
             {other}, move its data directories away, and start its nodes again"
        );
        Err(Error::External(Diagnostic::new(ErrorCode::SettingConflict, message).hint(hint)))
    }

    /// Fails if a peer is silent, unless the others are in a cluster of several nodes. A node on
    /// its own may be a stranger to the silent peers, and its client would miss all their keys.
    fn check_silent_peers(&self) -> Result<(), Error> {
        if self.silent.is_empty() || self.peers.iter().any(|peer| peer.ring.members.len() > 1) {
            return Ok(());
        }

        if !self.of_other_users.is_empty() {
            let message = self.other_users_problem();
            let refusal = Diagnostic::new(ErrorCode::AccessDenied, message);
            return Err(Error::External(refusal.hint(self.other_users_hint())));
        }

        let verb = if self.silent.len() == 1 { "does" } else { "do" };
        let silence = format!("{} {verb} not respond", addresses(&self.silent));
        if self.peers.is_empty() {
            let advice = "start the nodes with `kvsim node PORT`, or connect to others";
            return Err(unanswered(silence, advice));
        }
        let advice = format!(
            "start the rest with `kvsim node PORT`, or leave them out with `kvsim client --peers \
             {}`",
            self.responsive_peers()
        );
        Err(unanswered(format!("{silence}, and may hold the data"), &advice))
    }

    fn other_users_problem(&self) -> String {
        let verb = if self.of_other_users.len() == 1 { "belongs" } else { "belong" };
        format!("{} {verb} to another user", addresses(&self.of_other_users))
    }

    fn other_users_hint(&self) -> String {
        let hint = other_ports::cluster_hint();
        if self.peers.is_empty() {
            return format!("name your own nodes in `--peers`; to start some, {hint}");
        }
        // The peers that respond are this user's, and may have data.
        let own = self.responsive_peers();
        format!("to use only your own nodes, run `kvsim client --peers {own}`; or {hint}")
    }

    /// Warns of peers that serve this user although they are another's, as a teacher's may. The
    /// README's `kvsim client` reaches them by accident.
    fn shared_nodes_note(&self) -> Option<String> {
        let shared = users::of_strangers(self.peers.iter().map(|peer| &*peer.node.address));
        if shared.is_empty() {
            return None;
        }
        let shared = first_names(&shared, MAX_LISTED);
        Some(format!("another user runs {shared}, and can read and change what you store there"))
    }

    /// Returns the peers that have responded, as the value of `--peers`.
    fn responsive_peers(&self) -> String {
        self.peers.iter().map(|peer| &*peer.node.address).collect::<Vec<_>>().join(",")
    }

    fn has_joining_peer(&self) -> bool {
        self.peers.iter().any(|peer| self.is_joining(peer))
    }

    /// Returns true until the join of `peer` has ended. Other ring changes do not count, because
    /// the user may have come to end one that is stuck.
    fn is_joining(&self, peer: &Peer) -> bool {
        if peer.status.state == NodeState::Joining {
            return true;
        }
        // A new node begins to serve before its ring change has made it a member.
        let Some(id) = peer.status.number else { return false };
        let rings = || self.peers.iter().map(|peer| &peer.ring);
        let lacks_peer = |ring: &RingPage| ring.members.iter().all(|member| member.number != id);
        // The change may have been aborted after the status was read. The node then tries again.
        let is_between_attempts = peer.status.state == NodeState::Up && rings().all(lacks_peer);
        is_between_attempts || rings().any(|ring| ring.ring_change.is_some() && lacks_peer(ring))
    }

    fn newest_ring(&self) -> Result<RoutingTable, Error> {
        let rings = self.peers.iter().filter_map(|peer| RoutingTable::read(&peer.ring));
        rings.max_by_key(|ring| ring.epoch).ok_or_else(|| {
            let nodes: Vec<NodeAddr> = self.peers.iter().map(|peer| peer.node.clone()).collect();
            let peers: Vec<&str> = nodes.iter().map(|node| &*node.address).collect();
            let advice = format!(
                "if they had a cluster, they have started in the wrong directory; if they are new, \
                 run `kvsim client --peers {}`, or wait until they have joined",
                shell_word(&peers.join(","))
            );
            let tried = addresses(&nodes);
            unanswered(format!("no reachable node has joined a ring (tried {tried})"), &advice)
        })
    }
}

/// A client's progress in forming a cluster. Peers are identified by their addresses.
struct Formation {
    undecided: UndecidedPeers,
    /// The peers that were undecided or joining in any survey.
    newcomers: BTreeSet<String>,
    /// The peers that were told to found or join, each with the error if that has failed. No peer
    /// is told twice, so the steps come to an end.
    told: BTreeMap<String, Option<Diagnostic>>,
}

enum Step {
    /// Survey the peers again, but give up after this time.
    Wait(Duration),
    Tell(NodeAddr, Decision),
    Done,
}

impl Formation {
    fn observe(&mut self, survey: &Survey) {
        for peer in &survey.peers {
            if peer.status.is_undecided() || survey.is_joining(peer) {
                self.newcomers.insert(peer.node.address.clone());
            }
        }
    }

    /// Chooses the next step for peers that are in at most one cluster.
    fn next_step(&self, survey: &Survey) -> Step {
        // Another user's port will not become this one's by waiting.
        if !survey.of_other_users.is_empty() {
            return Step::Done;
        }
        if !survey.silent.is_empty() {
            return Step::Wait(START_TIMEOUT);
        }
        if survey.has_joining_peer() {
            let may_be_stuck = !survey.dead_members.is_empty();
            return Step::Wait(if may_be_stuck { STUCK_JOIN_TIMEOUT } else { JOIN_TIMEOUT });
        }

        if self.undecided == UndecidedPeers::LeaveOut {
            return Step::Done;
        }
        let mut untold = survey.peers.iter().filter(|it| !self.told.contains_key(&it.node.address));
        let Some(next) = untold.find(|peer| peer.status.is_undecided()) else { return Step::Done };

        // A node that is leaving or stopping may soon be gone, so prefer one that is up.
        let members = survey.peers.iter().filter(|peer| peer.status.cluster.is_some());
        let decision = match members.min_by_key(|peer| peer.status.state != NodeState::Up) {
            Some(Peer { node, status, .. }) => {
                Decision::Join { contact: node.address.clone(), cluster: status.cluster }
            }
            None if self.told.is_empty() => Decision::Found,
            None => return Step::Done,
        };
        Step::Tell(next.node.clone(), decision)
    }

    /// Reports the peers that have founded or joined the cluster while the client waited.
    fn newcomer_notes(&self, survey: &Survey, ring: &RoutingTable) -> Vec<String> {
        let mut notes = Vec::new();
        let mut joiners = Vec::new();
        for Peer { node, status, .. } in &survey.peers {
            let is_member = ring.members.iter().any(|member| Some(member.id) == status.number);
            if !is_member || !self.newcomers.contains(&node.address) {
                continue;
            }
            if status.number == Some(FOUNDER) {
                notes.push(format!("{} founded a new cluster", status.node));
            } else {
                joiners.push(&*status.node);
            }
        }
        if !joiners.is_empty() {
            notes.push(format!("{} joined the cluster", list(&joiners)));
        }
        notes
    }

    /// Reports each peer that is silent, or is outside the ring.
    fn unused_peer_notes(&self, survey: &Survey, ring: &RoutingTable) -> Vec<String> {
        let members = ring.nodes();
        let mut notes = Vec::new();
        if !survey.of_other_users.is_empty() {
            notes.push(survey.other_users_problem());
        }
        for peer in survey.silent.iter().filter(|peer| !survey.of_other_users.contains(peer)) {
            let member = members.iter().find(|member| member.address == peer.address);
            notes.push(format!("{} does not respond", member.unwrap_or(peer)));
        }

        let dead: Vec<&str> = survey.dead_members.iter().map(String::as_str).collect();
        for peer @ Peer { node, status, .. } in &survey.peers {
            if ring.members.iter().any(|member| Some(member.id) == status.number) {
                continue;
            }
            let why = match self.told.get(&node.address) {
                Some(Some(failure)) => format!("it could not join: {}", failure.without_code()),
                _ if survey.is_joining(peer) && !dead.is_empty() => {
                    format!(
                        "it is still joining, and {} {} down",
                        list(&dead),
                        is_or_are(dead.len())
                    )
                }
                _ if survey.is_joining(peer) => "it is still joining".to_owned(),
                _ if !status.is_undecided() => "it is not in the ring".to_owned(),
                _ if !survey.silent.is_empty() => "no node joins while a peer is silent".to_owned(),
                _ => "it is not in a cluster yet; `kvsim client` makes its peers join".to_owned(),
            };
            notes.push(format!("{node} is not used, because {why}"));
        }
        notes
    }
}

/// The ID of a cluster's first node.
pub(crate) const FOUNDER: NodeId = NodeId(1);
/// How long a client waits for silent peers, which may have been started together with it.
const START_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a client waits for one join. The leader may first have to be elected, and to abort an
/// earlier join whose node was killed.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a client waits for a join while a member is dead. The join may need that member, and
/// the user may have come to remove it.
const STUCK_JOIN_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::super::messages::tests::status;
    use super::super::parse_peer;
    use super::super::tests::ring;
    use super::*;

    #[test]
    fn silent_peer_is_tolerated_only_beside_a_cluster_of_several() {
        let members = [("a", "127.0.0.1:1"), ("b", "127.0.0.1:2")];
        for (count, is_tolerated) in [(0, false), (1, false), (2, true)] {
            let peer = Peer {
                node: parse_peer("127.0.0.1:1").unwrap(),
                status: serde_json::from_value(status()).unwrap(),
                ring: serde_json::from_str(&ring(1, &members[..count])).unwrap(),
            };
            let mut survey = Survey { peers: vec![peer], ..Survey::default() };
            assert!(survey.check_silent_peers().is_ok());
            survey.silent.push(parse_peer("127.0.0.1:3").unwrap());
            assert_eq!(survey.check_silent_peers().is_ok(), is_tolerated, "{count}");
        }
    }
}
