//! Explores event orders among three voters, with up to two campaigns, one crash and one proposal.
//!
//! Messages arrive in any order or never, disks sync in any order, and a crash loses unsynced
//! state. Pre-votes are omitted, because safety does not depend on them. The search is
//! breadth-first, skips visited states, and is bounded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Write;

use xxhash_rust::xxh3::xxh3_64;

use super::*;

/// The state of the whole system.
#[derive(Clone)]
struct State {
    voters: Vec<Voter>,
    /// Messages in flight, with sender and receiver.
    mail: BTreeMap<String, (NodeId, NodeId, ElectionMessage)>,
    campaigns: u32,
    crashes: u32,
    proposals: u8,
    leaders: BTreeMap<u64, NodeId>,
    committed: BTreeMap<Epoch, u8>,
    /// Leaders stay silent: only elections matter.
    votes_only: bool,
}

#[derive(Clone)]
struct Voter {
    election: Election,
    disk: HardState,
    unsynced: Option<(u64, HardState)>,
}

#[derive(Clone, Debug)]
enum Choice {
    Stand(usize),
    Deliver(String),
    Sync(usize),
    Crash(usize),
    Propose(usize),
}

const NOW: Time = Time(1_000_000);
const VOTERS: usize = 3;

fn id(voter: usize) -> NodeId {
    NodeId(voter as u32 + 1)
}

fn first() -> Arc<Topology> {
    Arc::new(Topology::new(TopologyRecord {
        epoch: Epoch(1),
        next_node: NodeId(9),
        voters: (0..VOTERS).map(id).collect(),
        ..Topology::empty(3, 1).record().clone()
    }))
}

fn booted(voter: usize, ballot: HardState) -> Election {
    Election::new(id(voter), Some(ballot), first(), ElectionOptions::default(), NOW, &mut || 0)
}

/// Describes a message without its full topology.
fn brief(message: &ElectionMessage) -> String {
    match message {
        ElectionMessage::Propose { term, topology, former } => {
            format!(
                "Propose {term} {:?} {} {former:?}",
                topology.epoch(),
                topology.record().replicas
            )
        }
        other => format!("{other:?}"),
    }
}

fn brief_ballot(ballot: &HardState) -> String {
    let accepted =
        ballot.accepted.as_ref().map(|of| (of.position(), of.topology.record().replicas));
    format!("{} {:?} {accepted:?}", ballot.term, ballot.vote)
}

impl State {
    fn new() -> State {
        let voter = |voter| Voter {
            election: booted(voter, HardState::default()),
            disk: HardState::default(),
            unsynced: None,
        };
        State {
            voters: (0..VOTERS).map(voter).collect(),
            mail: BTreeMap::new(),
            campaigns: 0,
            crashes: 0,
            proposals: 0,
            leaders: BTreeMap::new(),
            committed: BTreeMap::new(),
            votes_only: false,
        }
    }

    fn fingerprint(&self) -> u64 {
        let mut text =
            format!("{} {} {} {:?}", self.campaigns, self.crashes, self.proposals, self.committed);
        for Voter { election, disk, unsynced } in &self.voters {
            let ballots =
                (brief_ballot(disk), unsynced.as_ref().map(|(_, ballot)| brief_ballot(ballot)));
            let committed = (election.committed.epoch(), election.committed.record().replicas);
            let _ = write!(text, "|{ballots:?} {} {committed:?}", brief_ballot(&election.state));
            let _ =
                write!(text, " {:?} {:?} {:?}", election.role, election.leader, deferred(election));
        }
        self.mail.keys().for_each(|message| text.push_str(message));
        xxh3_64(text.as_bytes())
    }

    fn choices(&self, limits: (u32, u32, u8)) -> Vec<Choice> {
        let mut choices: Vec<_> = self.mail.keys().cloned().map(Choice::Deliver).collect();
        for (voter, Voter { election, unsynced, .. }) in self.voters.iter().enumerate() {
            if unsynced.is_some() {
                choices.push(Choice::Sync(voter));
            } else if self.campaigns < limits.0 && !election.is_leader() {
                choices.push(Choice::Stand(voter));
            }
            if self.crashes < limits.1 {
                choices.push(Choice::Crash(voter));
            }
            if self.proposals < limits.2 && election.is_ready_to_propose() {
                choices.push(Choice::Propose(voter));
            }
        }
        choices
    }

    /// Returns the next state. An error is a violated invariant.
    fn after(&self, choice: &Choice) -> Result<State, String> {
        let mut next = self.clone();
        match choice {
            Choice::Stand(voter) => {
                next.campaigns += 1;
                next.act(*voter, |election, out| election.campaign(NOW, &mut || 0, out))
            }
            Choice::Deliver(key) => {
                let Some((from, to, message)) = next.mail.remove(key) else { return Ok(next) };
                next.act(to.0 as usize - 1, |election, out| {
                    election.on_message(NOW, from, message, &mut || 0, out)
                })
            }
            Choice::Sync(voter) => {
                let Some((serial, ballot)) = next.voters[*voter].unsynced.take() else {
                    return Ok(next);
                };
                next.voters[*voter].disk = ballot;
                next.act(*voter, |election, out| election.on_durable(NOW, serial, out))
            }
            Choice::Crash(voter) => {
                next.crashes += 1;
                let crashed = &mut next.voters[*voter];
                crashed.unsynced = None;
                crashed.election = booted(*voter, crashed.disk.clone());
                Ok(())
            }
            Choice::Propose(voter) => {
                next.proposals += 1;
                let replicas = 3 + next.proposals;
                next.act(*voter, |election, out| {
                    let mut record = election.committed().record().clone();
                    record.epoch.0 += 1;
                    record.replicas = replicas;
                    let _ = election.propose(NOW, Arc::new(Topology::new(record)), out);
                })
            }
        }?;
        Ok(next)
    }

    fn act(
        &mut self,
        voter: usize,
        step: impl FnOnce(&mut Election, &mut ElectionOutbox),
    ) -> Result<(), String> {
        let mut out = ElectionOutbox::default();
        let acting = &mut self.voters[voter];
        step(&mut acting.election, &mut out);
        acting.unsynced = out.persist.or(acting.unsynced.take());
        for (to, message) in out.messages {
            if self.votes_only
                && matches!(
                    message,
                    ElectionMessage::Heartbeat { .. } | ElectionMessage::Propose { .. }
                )
            {
                continue;
            }
            self.mail
                .insert(format!("{voter} {to:?} {}", brief(&message)), (id(voter), to, message));
        }
        for event in out.events {
            match event {
                ElectionEvent::Elected { term }
                    if *self.leaders.entry(term).or_insert(id(voter)) != id(voter) =>
                {
                    return Err(format!("two lead term {term}"));
                }
                ElectionEvent::Committed(topology) => {
                    let replicas = topology.record().replicas;
                    if *self.committed.entry(topology.epoch()).or_insert(replicas) != replicas {
                        return Err(format!("two are committed as {:?}", topology.epoch()));
                    }
                }
                ElectionEvent::Elected { .. } | ElectionEvent::Deposed { .. } => {}
            }
        }
        Ok(())
    }
}

/// Explores up to `most` states breadth-first. Returns their count, and the most leaders and
/// commits in any state.
fn explore(start: State, limits: (u32, u32, u8), most: usize) -> (usize, usize, usize) {
    let mut met = BTreeSet::from([start.fingerprint()]);
    let mut waiting = VecDeque::from([start]);
    let (mut leaders, mut commits) = (0, 0);
    while let Some(state) = waiting.pop_front() {
        for choice in state.choices(limits) {
            let next = match state.after(&choice) {
                Ok(next) => next,
                Err(broken) => panic!("{broken} by {choice:?}, with mail {:?}", state.mail.keys()),
            };
            leaders = leaders.max(next.leaders.len());
            commits = commits.max(next.committed.len());
            if met.len() < most && met.insert(next.fingerprint()) {
                waiting.push_back(next);
            }
        }
    }
    (met.len(), leaders, commits)
}

/// The first voter leads and all know it.
fn led() -> State {
    let mut state = State::new();
    let mut next = Some(Choice::Stand(0));
    while let Some(choice) = next {
        state = state.after(&choice).expect("nothing goes wrong");
        let unsynced =
            state.voters.iter().position(|voter| voter.unsynced.is_some()).map(Choice::Sync);
        next = unsynced.or_else(|| state.mail.keys().next().cloned().map(Choice::Deliver));
    }
    state.campaigns = 0;
    state
}

/// Explores every state of one campaign with a crash at any point.
#[test]
#[ignore = "slow"]
fn campaign_with_crash_is_safe() {
    let (states, leaders, _) = explore(State::new(), (1, 1, 0), MOST);
    assert!(states < MOST, "{states} states, {leaders} leaders");
    assert!(leaders == 1, "{states} states, {leaders} leaders");
}

/// Explores the event orders of two campaigns, up to the state limit.
#[test]
fn competing_campaigns_are_safe() {
    let mut start = State::new();
    start.votes_only = true;
    let (states, leaders, _) = explore(start, (2, 0, 0), MOST);
    assert!(leaders == 2, "{states} states, {leaders} leaders");
}

/// Explores the event orders of a campaign during a proposal, up to the state limit.
#[test]
#[ignore = "slow"]
fn campaign_during_proposal_is_safe() {
    let (states, leaders, commits) = explore(led(), (1, 0, 1), MOST);
    assert!((leaders, commits) == (2, 1), "{states} states, {leaders} leaders, {commits} commits");
}

/// The state limit per exploration, which takes a few seconds.
const MOST: usize = 30_000;

/// Returns the messages that wait for the disk: how old a hard state each needs, its receiver and
/// its kind.
fn deferred(election: &Election) -> Vec<(u64, NodeId, std::mem::Discriminant<ElectionMessage>)> {
    let PendingSync { last_serial, deferred, .. } = &election.sync;
    deferred
        .iter()
        .map(|held| (last_serial - held.serial, held.to, std::mem::discriminant(&held.message)))
        .collect()
}
