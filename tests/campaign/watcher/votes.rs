//! The precondition of each message of an election, checked as it leaves.
//!
//! A broken rule of elections hurts a client only if further faults follow, which few seeds have.
//! The rule itself is broken in most seeds.
//!
//! Each step has a precondition:
//!
//! - Any message: the sender has not lost its vote (ELECT-1).
//! - `PreVoteRequest`: the sender is a voter (ELECT-3).
//! - A granted `PreVoteAnswer`: the term is new, the candidate is not behind, and no leader is
//!   heard (ELECT-3).
//! - A new term: a majority of each set of voters has granted a pre-vote (ELECT-3).
//! - `VoteRequest`: its own vote, and the topology that it names, are on disk (ELECT-1).
//! - A granted `VoteAnswer`: the vote is on disk and the only one of its term; the candidate is not
//!   behind (ELECT-1).
//! - Taking office: a majority of each set of voters has voted (ELECT-1).
//! - `Propose`: it is the only one of its term and epoch, drops no commit, and names the former
//!   voters (ELECT-1).
//! - `Progress`: the acceptance is on disk (ELECT-1).
//! - A commit, and its `Heartbeat`: a majority of the old and of the new voters has accepted it
//!   (ELECT-1).
//!
//! The [`ElectionChecker`](super::rules::election::ElectionChecker) checks the votes and
//! acceptances on disk, and counts the votes. The rest is here.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::protocol::election::{Election, ElectionMessage, TopologyOrder};
use kvsim_core::protocol::envelope::Envelope;
use kvsim_core::ring::topology::TopologyRecord;
use kvsim_core::types::{Epoch, Invariant, NodeId, Time, Violation};
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::disks::promises_on_disk;

/// The found value and the expected one.
type Mismatch = (String, String);

/// The election messages so far, as far as later ones depend on them.
#[derive(Debug, Default)]
pub(super) struct ElectionHistory {
    /// The last term in which each node has heard a leader, and the time.
    heard_leader: BTreeMap<NodeId, (u64, Time)>,
    /// The reason why the pre-vote that is being answered must be refused.
    objection: Option<Mismatch>,
    /// The voters that have granted a pre-vote, by term and candidate.
    pre_votes: BTreeMap<(u64, NodeId), BTreeSet<NodeId>>,
    /// The topology that each candidate has named, by term and candidate.
    candidates: BTreeMap<(u64, NodeId), TopologyOrder>,
    proposals: BTreeMap<TopologyOrder, TopologyRecord>,
    /// The voters that have reported each proposal as accepted.
    acceptances: BTreeMap<TopologyOrder, BTreeSet<NodeId>>,
    /// The last epoch that the leader of each term has committed.
    commits: BTreeMap<u64, Epoch>,
}

impl ElectionHistory {
    /// Returns the history for a watcher that is turned on now.
    pub fn new(world: &WorldView) -> ElectionHistory {
        let mut history = ElectionHistory::default();
        for (node, agent) in world.hosts.agents() {
            if let Some(accepted) = &agent.election().hard_state().accepted {
                history.acceptances.entry(accepted.position()).or_default().insert(node);
            }
        }
        history
    }

    /// Notes that the cluster begins anew, and may use the old terms again.
    pub fn on_founded(&mut self) {
        self.proposals.clear();
        self.commits.clear();
    }

    /// Notes that `node` has a reason to forget its leader: it campaigns, or it was restored.
    pub fn forget_leader(&mut self, node: NodeId) {
        self.heard_leader.remove(&node);
    }

    /// Notes a message that `node` is about to handle.
    pub fn on_receiving(&mut self, world: &WorldView, node: NodeId, message: &ElectionMessage) {
        match *message {
            ElectionMessage::Heartbeat { term, .. } | ElectionMessage::Propose { term, .. }
                if term >= world.hosts.term_of(node) =>
            {
                self.heard_leader.insert(node, (term, world.now));
            }
            ElectionMessage::PreVoteRequest { term, prospective, newest } => {
                self.objection = self.objection(world, node, term, prospective, newest);
            }
            _ => {}
        }
    }

    fn objection(
        &self,
        world: &WorldView,
        voter: NodeId,
        term: u64,
        prospective: u64,
        newest: TopologyOrder,
    ) -> Option<Mismatch> {
        let process = world.hosts.process(voter)?;
        let election = process.agent().election();
        let state = election.hard_state();
        if prospective <= state.term {
            return Some((format!("term {}", state.term), format!("one below {prospective}")));
        }
        if let Some(accepted) = &state.accepted
            && accepted.position() > newest
        {
            return Some(behind(newest, accepted.position()));
        }

        let timeout = world.config.agent_options().election.shortest_timeout;
        let is_recent = |at: Time| at > process.started && world.now.since(at) < timeout;
        let hears = self
            .heard_leader
            .get(&voter)
            .is_some_and(|(led, at)| *led == state.term && is_recent(*at));
        // A newer term ends that of the leader.
        if term <= state.term && (hears || election.is_leader()) {
            return Some((format!("a live leader of term {}", state.term), "none".to_owned()));
        }
        None
    }
}

impl Watcher {
    /// Checks an election message that leaves its sender.
    pub(super) fn check_election_step(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        message: &ElectionMessage,
    ) -> Option<Violation> {
        let Envelope { from, to, .. } = *sent;
        let election = world.hosts.agent(from)?.election();
        let history = &mut self.election_history;
        let wrong = |invariant: Invariant, (found, expected): Mismatch| {
            Violation::new(invariant, format!("sends '{}'", sent.name()), found, expected)
                .by(&[from])
        };
        if election.has_lost_vote() {
            return Some(wrong(
                Invariant::Elect1,
                ("a lost vote".to_owned(), "a voter that knows its promises".to_owned()),
            ));
        }

        match message {
            ElectionMessage::PreVoteRequest { .. } => {
                history.forget_leader(from);
                if voter_sets(election).any(|voters| voters.contains(&from)) {
                    return None;
                }
                Some(wrong(Invariant::Elect3, ("a non-voter".to_owned(), "a voter".to_owned())))
            }
            ElectionMessage::PreVoteAnswer { prospective, granted: true, .. } => {
                history.pre_votes.entry((*prospective, to)).or_default().insert(from);
                history.objection.take().map(|mismatch| wrong(Invariant::Elect3, mismatch))
            }
            ElectionMessage::VoteRequest { term, newest } => {
                history.candidates.insert((*term, from), *newest);
                // `check_campaign` counts the pre-votes, but sees only the campaigns that a message
                // starts.
                if *term > self.elections.first_term + 1
                    && !history.pre_votes.contains_key(&(*term, from))
                {
                    return Some(wrong(
                        Invariant::Elect3,
                        ("no pre-vote".to_owned(), "a majority".to_owned()),
                    ));
                }
                self.elections.on_acceptance(
                    from,
                    (newest.term, newest.epoch),
                    promises_on_disk(world, from)?,
                )
            }
            ElectionMessage::VoteAnswer { term, granted: true } => {
                let named = *history.candidates.get(&(*term, to))?;
                let (accepted_in, epoch) = promises_on_disk(world, from)?.accepted?;
                let accepted = TopologyOrder { term: accepted_in, epoch };
                // The winner's first proposal may arrive while the vote is being synced.
                if accepted_in < *term && accepted > named {
                    return Some(wrong(Invariant::Elect1, behind(named, accepted)));
                }
                None
            }
            ElectionMessage::Progress { newest, .. } => {
                history.acceptances.entry(*newest).or_default().insert(from);
                None
            }
            ElectionMessage::Propose { term, topology, former } => self
                .wrong_proposal(*term, topology.record(), former)
                .map(|mismatch| wrong(Invariant::Elect1, mismatch)),
            ElectionMessage::Heartbeat { term, committed: Some(epoch) } => {
                let record = election.committed().record();
                if record.epoch != *epoch {
                    return Some(wrong(
                        Invariant::Elect1,
                        (format!("epoch {} announced", epoch.0), record.epoch.0.to_string()),
                    ));
                }
                self.check_commit(world, from, *term, record)
            }
            ElectionMessage::PreVoteAnswer { granted: false, .. }
            | ElectionMessage::VoteAnswer { granted: false, .. }
            | ElectionMessage::Heartbeat { committed: None, .. } => None,
        }
    }

    fn wrong_proposal(
        &mut self,
        term: u64,
        record: &TopologyRecord,
        former: &[NodeId],
    ) -> Option<Mismatch> {
        if !self.elections.is_accountable(term) {
            return None;
        }
        let history = &mut self.election_history;
        let epoch = record.epoch;
        if history.proposals.entry(TopologyOrder { term, epoch }).or_insert_with(|| record.clone())
            != record
        {
            return Some((
                format!("two topologies of epoch {} in term {term}", epoch.0),
                "one".to_owned(),
            ));
        }

        // Raft's Leader Completeness: a leader has all that was committed in earlier terms.
        if let Some((_, &committed)) = history.commits.range(..term).next_back()
            && (epoch < committed
                || (epoch == committed && self.moves.record(epoch) != Some(record)))
        {
            let (epoch, committed) = (epoch.0, committed.0);
            return Some((
                format!("a topology of epoch {epoch}"),
                format!("the committed {committed} or a later one"),
            ));
        }

        let old = self.former_voters(record)?;
        if former == old {
            return None;
        }
        Some((format!("{} former voters", former.len()), old.len().to_string()))
    }

    /// Returns the voters that `record` replaces, unless they stay or it is committed already.
    fn former_voters(&self, record: &TopologyRecord) -> Option<&[NodeId]> {
        let before = self.moves.record(Epoch(record.epoch.0.checked_sub(1)?))?;
        if self.moves.record(record.epoch).is_some() || before.voters == record.voters {
            return None;
        }
        Some(&before.voters)
    }

    /// Checks that enough voters have accepted a topology that the `leader` of `term` takes for
    /// committed.
    pub(super) fn check_commit(
        &mut self,
        world: &WorldView,
        leader: NodeId,
        term: u64,
        record: &TopologyRecord,
    ) -> Option<Violation> {
        let epoch = record.epoch;
        if !self.elections.is_accountable(term)
            || self.election_history.commits.insert(term, epoch) == Some(epoch)
        {
            return None;
        }

        // The leader sends no message to itself.
        let has_own = promises_on_disk(world, leader)?.accepted >= Some((term, epoch));
        let reported = self.election_history.acceptances.get(&TopologyOrder { term, epoch });
        let has_accepted = |voter| {
            if voter == leader {
                has_own
            } else {
                reported.is_some_and(|voters| voters.contains(&voter))
            }
        };
        let mut sets = [Some(&record.voters[..]), self.former_voters(record)].into_iter().flatten();
        let (found, expected) =
            sets.find_map(|voters| minority(voters, "acceptances", has_accepted))?;
        let subject = format!("commits epoch {} in term {term}", epoch.0);
        Some(Violation::new(Invariant::Elect1, subject, found, expected).by(&[leader]))
    }

    /// Checks a node that a pre-vote has made a candidate.
    pub(super) fn check_campaign(
        &self,
        candidate: NodeId,
        election: &Election,
    ) -> Option<Violation> {
        let term = election.hard_state().term;
        // Pre-votes for the next term may have been in flight when the watcher was turned on.
        if term <= self.elections.first_term + 1 {
            return None;
        }

        let granted = self.election_history.pre_votes.get(&(term, candidate));
        let has_granted =
            |voter| voter == candidate || granted.is_some_and(|voters| voters.contains(&voter));
        let (found, expected) =
            voter_sets(election).find_map(|voters| minority(voters, "pre-votes", has_granted))?;
        let subject = format!("campaigns in term {term}");
        Some(Violation::new(Invariant::Elect3, subject, found, expected).by(&[candidate]))
    }
}

/// Returns the sets of voters in which a node needs a majority: two, while it does not know that
/// new voters are committed.
pub(super) fn voter_sets(election: &Election) -> impl Iterator<Item = &[NodeId]> {
    let committed = election.committed();
    let sets: [&[NodeId]; 2] = match &election.hard_state().accepted {
        Some(open) if open.topology.epoch() > committed.epoch() => {
            [&open.topology.record().voters, &open.former]
        }
        _ => [&committed.record().voters, &[]],
    };
    sets.into_iter().filter(|voters| !voters.is_empty())
}

/// Describes the lack, unless a majority of `voters` agrees.
pub(super) fn minority(
    voters: &[NodeId],
    things: &str,
    agrees: impl Fn(NodeId) -> bool,
) -> Option<Mismatch> {
    let found = voters.iter().filter(|voter| agrees(**voter)).count();
    let all = voters.len();
    if found * 2 > all {
        return None;
    }
    Some((format!("{found} of {all} {things}"), (all / 2 + 1).to_string()))
}

fn behind(named: TopologyOrder, accepted: TopologyOrder) -> Mismatch {
    let [named, accepted] =
        [named, accepted].map(|it| format!("epoch {} of term {}", it.epoch.0, it.term));
    (format!("a candidate with {named}"), format!("{accepted} or newer"))
}
