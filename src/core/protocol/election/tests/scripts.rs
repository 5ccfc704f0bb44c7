//! Runs the golden scripts in `../scripts/`: see [`crate::protocol::testing`].
//!
//! The script decides when timers fire, disks sync and messages arrive. Every election timeout is
//! the shortest, 500 ms. In the output, `n1@2` is node 1 in term 2, `e3` an epoch, and `2/e3` a
//! topology of epoch 3 proposed in term 2.

use std::collections::VecDeque;

use goldenscript::Context;

use super::*;
use crate::protocol::testing::{Scripted, ids, millis, scripts};

scripts!(
    Cluster,
    "election",
    [
        check_quorum,
        forced_topology,
        joint_consensus,
        no_voters,
        persist_before_reply,
        proposal,
        proposal_rejected,
        slow_disk,
        sole_voter,
        stale_proposal,
        stale_term,
        three_voters,
    ]
);

#[derive(goldenscript::Command)]
enum Command {
    /// Starts `nodes` nodes in epoch 1. The first `voters` of them vote; by default all.
    Cluster {
        nodes: u32,
        #[arg(key)]
        voters: Option<u32>,
    },
    /// Advances the clock to the node's next timer, and fires only that one.
    Timer(u32),
    /// Syncs the node's hard state.
    Sync(u32),
    /// Delivers the messages that are in flight now.
    Deliver,
    /// Syncs all disks and delivers all messages, until nothing is left.
    Settle,
    /// Drops all messages to and from these nodes from now on. Without nodes, ends that.
    Isolate(#[arg(optional)] Vec<u32>),
    /// Makes the node propose a topology: by default the next epoch, with the same voters.
    Propose {
        node: u32,
        #[arg(key)]
        epoch: Option<u64>,
        #[arg(key)]
        voters: Option<String>,
    },
    /// Has the node appoint these voters, as `--force` does.
    Force {
        node: u32,
        #[arg(key)]
        voters: String,
    },
    /// Tells the second node whom the first knows as the leader, as gossip does.
    Gossip(u32, u32),
    /// Delivers a made-up message: `inject 1 2 vote_request term=5`. It grants, and claims the
    /// newest topology. A pre-vote is for the receiver's next term.
    Inject {
        from: u32,
        to: u32,
        kind: String,
        #[arg(key)]
        term: u64,
    },
    /// Prints the state of every node.
    Status,
}

#[derive(Default)]
struct Cluster {
    now: Time,
    nodes: BTreeMap<u32, Election>,
    /// The last serial number that each node has handed out, while it is not synced.
    unsynced: BTreeMap<u32, u64>,
    in_flight: VecDeque<(u32, u32, ElectionMessage)>,
    isolated: Vec<u32>,
    output: Vec<String>,
}

impl Scripted for Cluster {
    type Command = Command;

    fn run(&mut self, command: Command, _: &Context) -> Vec<String> {
        match command {
            Command::Cluster { nodes, voters } => self.start(nodes, voters.unwrap_or(nodes)),
            Command::Timer(id) => {
                let at = self.nodes[&id].wake_at();
                self.now = self.now.max(if at == Time::NEVER {
                    self.now + Duration::from_secs(3_600)
                } else {
                    at
                });
                self.output.push(format!("the time is {}", millis(self.now)));
                self.act(id, |node, now, out| node.on_time(now, &mut || 0, out));
            }
            Command::Sync(id) => self.sync(id),
            Command::Deliver => self.deliver(),
            Command::Settle => {
                while !self.unsynced.is_empty() || !self.in_flight.is_empty() {
                    self.unsynced.clone().into_keys().for_each(|id| self.sync(id));
                    self.deliver();
                }
            }
            Command::Isolate(nodes) => self.isolated = nodes,
            Command::Propose { node, epoch, voters } => {
                let (topology, mut result) = (self.next_topology(node, epoch, voters), Ok(()));
                self.act(node, |node, now, out| result = node.propose(now, topology, out));
                self.output.extend(result.err().map(|reason| format!("rejected: {reason}")));
            }
            Command::Force { node, voters } => {
                let record = self.next_topology(node, None, Some(voters)).record().clone();
                let lost_up_to = TopologyOrder { term: 500, epoch: Epoch(50) };
                self.act(node, |node, now, out| {
                    node.appoint(now, record, lost_up_to, &mut || 0, out)
                })
            }
            Command::Gossip(from, to) => {
                let (term, leader) =
                    (self.nodes[&from].term(), self.nodes[&from].leader().unwrap());
                self.act(to, |node, _, out| node.learn_leader(term, leader, out));
            }
            Command::Inject { from, to, kind, term } => {
                self.receive(from, to, self.made_up(to, &kind, term))
            }
            Command::Status => self.output.extend(self.nodes.values().map(describe_node)),
        }
        std::mem::take(&mut self.output)
    }
}

impl Cluster {
    fn start(&mut self, nodes: u32, voters: u32) {
        let (epoch, next_node, voters) =
            (Epoch(1), NodeId(nodes + 1), (1..=voters).map(NodeId).collect());
        let record =
            TopologyRecord { epoch, next_node, voters, ..Topology::empty(3, 1).record().clone() };
        let (first, options) = (Arc::new(Topology::new(record)), ElectionOptions::default());
        let start = |id| {
            Election::new(
                NodeId(id),
                HardState::from_wal(None),
                first.clone(),
                options,
                Time(0),
                &mut || 0,
            )
        };
        *self = Cluster {
            nodes: (1..=nodes).map(|id| (id, start(id))).collect(),
            ..Cluster::default()
        };
    }

    fn next_topology(&self, id: u32, epoch: Option<u64>, voters: Option<String>) -> Arc<Topology> {
        let mut record = self.nodes[&id].committed().record().clone();
        record.epoch = Epoch(epoch.unwrap_or(record.epoch.0 + 1));
        if let Some(voters) = voters {
            record.voters =
                voters.split_terminator(',').map(|voter| NodeId(voter.parse().unwrap())).collect();
        }
        Arc::new(Topology::new(record))
    }

    fn made_up(&self, to: u32, kind: &str, term: u64) -> ElectionMessage {
        let newest = TopologyOrder { term: 99, epoch: Epoch(99) };
        match kind {
            "pre_vote_answer" => {
                PreVoteAnswer { term, prospective: self.nodes[&to].next_term(), granted: true }
            }
            "vote_request" => VoteRequest { term, newest },
            "vote_answer" => VoteAnswer { term, granted: true },
            "heartbeat" => Heartbeat { term, committed: Some(Epoch(9)) },
            "propose" => Propose {
                term,
                topology: self.next_topology(to, Some(9), None),
                former: Vec::new(),
            },
            "progress" => Progress { term, newest },
            _ => panic!("no such message: {kind}"),
        }
    }

    fn sync(&mut self, id: u32) {
        let serial = self.unsynced.remove(&id).expect("the node has something to sync");
        self.act(id, |node, now, out| node.on_durable(now, serial, out));
    }

    fn deliver(&mut self) {
        std::mem::take(&mut self.in_flight)
            .into_iter()
            .for_each(|(from, to, message)| self.receive(from, to, message));
    }

    fn receive(&mut self, from: u32, to: u32, message: ElectionMessage) {
        self.act(to, |node, now, out| node.on_message(now, NodeId(from), message, &mut || 0, out));
    }

    /// Calls a node, prints its effects, and queues them.
    fn act(&mut self, id: u32, call: impl FnOnce(&mut Election, Time, &mut ElectionOutbox)) {
        let (node, mut out) = (self.nodes.get_mut(&id).unwrap(), ElectionOutbox::default());
        call(node, self.now, &mut out);
        let mut effects = Vec::new();
        if let Some((serial, state)) = out.persist {
            effects.push(format!("persists {}", describe_state(&state)));
            self.unsynced.insert(id, serial);
        }
        effects.extend(out.events.iter().map(|event| match event {
            ElectionEvent::Elected { term } => format!("is ELECTED for term {term}"),
            ElectionEvent::Deposed { term } => format!("is DEPOSED from term {term}"),
            ElectionEvent::Committed(topology) => format!("COMMITS e{}", topology.epoch().0),
        }));
        for (NodeId(to), message) in out.messages {
            let is_lost = self.isolated.contains(&id) || self.isolated.contains(&to);
            assert_eq!(message.term(), node.hard_state().term);
            effects.push(format!(
                "to n{to}: {}{}",
                describe_message(&message),
                if is_lost { " (lost)" } else { "" }
            ));
            if !is_lost {
                self.in_flight.push_back((id, to, message));
            }
        }
        self.output.extend(
            effects.iter().map(|effect| format!("n{id}@{} {effect}", node.hard_state().term)),
        );
    }
}

fn describe_node(node: &Election) -> String {
    let role = match node.role {
        Role::Follower => "follower",
        Role::PreCandidate(_) => "pre-candidate",
        Role::Candidate(_) => "candidate",
        Role::Leader(_) if node.is_ready_to_propose() => "ready leader",
        Role::Leader(_) => "busy leader",
    };
    let (id, term, state, timer) =
        (node.me.0, node.term(), describe_state(node.hard_state()), millis(node.wake_at()));
    let (leader, epoch) = (describe_id(node.leader()), node.committed().epoch().0);
    let voters = ids(&node.committed().record().voters);
    format!(
        "n{id}@{term} {role} leader={leader} {state} committed=e{epoch} voters=[{voters}] \
         timer={timer}"
    )
}

fn describe_state(state: &HardState) -> String {
    let accepted = match &state.accepted {
        Some(accepted) => describe_order(accepted.position()),
        None => "none".to_owned(),
    };
    format!("term={} vote={} accepted={accepted}", state.term, describe_id(state.vote))
}

fn describe_id(node: Option<NodeId>) -> String {
    node.map_or("none".to_owned(), |node| format!("n{}", node.0))
}

fn describe_order(TopologyOrder { term, epoch }: TopologyOrder) -> String {
    format!("{term}/e{}", epoch.0)
}

fn describe_message(message: &ElectionMessage) -> String {
    let verdict = |granted: &bool| if *granted { "granted" } else { "refused" };
    match message {
        PreVoteRequest { prospective, newest, .. } => {
            format!("pre-vote for term {prospective}? newest={}", describe_order(*newest))
        }
        PreVoteAnswer { granted, .. } => format!("pre-vote {}", verdict(granted)),
        VoteRequest { newest, .. } => format!("vote? newest={}", describe_order(*newest)),
        VoteAnswer { granted, .. } => format!("vote {}", verdict(granted)),
        Heartbeat { committed: Some(epoch), .. } => format!("heartbeat committed=e{}", epoch.0),
        Heartbeat { committed: None, .. } => "heartbeat".to_owned(),
        Propose { topology, former, .. } if former.is_empty() => {
            format!("propose e{}", topology.epoch().0)
        }
        Propose { topology, former, .. } => {
            format!(
                "propose e{} voters=[{}] former=[{}]",
                topology.epoch().0,
                ids(&topology.record().voters),
                ids(former)
            )
        }
        Progress { newest, .. } => format!("progress {}", describe_order(*newest)),
    }
}
