//! Runs the golden scripts in `../scripts/`: see [`crate::protocol::testing`].
//!
//! The script decides when rounds run, disks sync and messages arrive. In the output,
//! `n2 suspect #3` is the record of node 2 in its third incarnation.

use std::collections::{BTreeMap, VecDeque};

use goldenscript::Context;

use super::*;
use crate::protocol::testing::{Scripted, scripts};

scripts!(
    Cluster,
    "membership",
    [durable_incarnation, news_of_a_death, quiet_round, refutation, removal]
);

#[derive(goldenscript::Command)]
enum Command {
    /// Starts that many nodes, and runs them silently until all know each other and have no news.
    Cluster(u32),
    /// Starts a node that knows only `contact`, with `incarnation` in its log.
    Start {
        node: u32,
        #[arg(key)]
        contact: u32,
        #[arg(key, optional)]
        incarnation: u64,
    },
    /// Stops a node.
    Kill(u32),
    /// Syncs the incarnation that the node has asked for.
    Sync(u32),
    /// Advances the clock to the node's next round, and runs it; or `times` of them.
    Round {
        node: u32,
        #[arg(key)]
        times: Option<u32>,
    },
    /// Delivers all messages, and the answers to them.
    Deliver,
    /// Runs all nodes silently for that many milliseconds.
    Run(u64),
    /// Delivers a digest with a made-up first-hand record:
    /// `tell 2 1 about=3 state=down incarnation=1`.
    Tell {
        from: u32,
        to: u32,
        #[arg(key)]
        about: u32,
        #[arg(key)]
        state: String,
        #[arg(key)]
        incarnation: u64,
    },
    /// Makes the first node remove the second.
    Remove(u32, u32),
    /// Prints the node's view.
    View(u32),
}

#[derive(Default)]
struct Cluster {
    now: Time,
    nodes: BTreeMap<u32, Membership>,
    unsynced: BTreeMap<u32, u64>,
    in_flight: VecDeque<(u32, u32, Vec<u8>)>,
    /// Stands in for random numbers, so that a node gossips to its members in turn.
    draws: u64,
    output: Vec<String>,
}

impl Scripted for Cluster {
    type Command = Command;

    fn run(&mut self, command: Command, _: &Context) -> Vec<String> {
        match command {
            Command::Cluster(nodes) => {
                *self = Cluster::default();
                (1..=nodes).for_each(|node| self.start(node, 1, 0));
                self.run_silently(Duration::from_secs(2));
            }
            Command::Start { node, contact, incarnation } => self.start(node, contact, incarnation),
            Command::Kill(node) => _ = self.nodes.remove(&node),
            Command::Sync(node) => self.sync(node),
            Command::Round { node, times } => {
                (0..times.unwrap_or(1)).for_each(|_| self.round(node))
            }
            Command::Deliver => self.deliver(),
            Command::Run(millis) => self.run_silently(Duration::from_millis(millis)),
            Command::Tell { from, to, about, state, incarnation } => {
                let state = MemberState::ALL
                    .into_iter()
                    .find(|it| it.name() == state)
                    .expect("a member state");
                let record = MemberRecord { state, incarnation, ..MemberRecord::default() };
                let update = MemberUpdate { node: NodeId(about), record, first_hand: true };
                self.receive(
                    from,
                    to,
                    &self.nodes[&from].message(GossipKind::Digest).encode(&[update]),
                );
            }
            Command::Remove(at, node) => {
                self.act(at, |at, now, _, out| at.remove(NodeId(node), now, out))
            }
            Command::View(node) => {
                let describe = |it: MemberView| {
                    format!("n{} {} #{}", it.node.0, it.state.name(), it.incarnation)
                };
                self.output.push(
                    self.nodes[&node]
                        .view(self.now)
                        .into_iter()
                        .map(describe)
                        .collect::<Vec<_>>()
                        .join(", "),
                );
            }
        }
        std::mem::take(&mut self.output)
    }
}

impl Cluster {
    fn start(&mut self, id: u32, contact: u32, incarnation: u64) {
        let (name, known, options) =
            (format!("n{id}").into(), [(NodeId(contact), None)], MembershipOptions::default());
        self.nodes
            .insert(id, Membership::new(NodeId(id), name, incarnation, known, options, self.now));
    }

    fn sync(&mut self, id: u32) {
        let incarnation = self.unsynced.remove(&id).expect("the node has something to sync");
        self.act(id, |node, _, _, _| node.on_incarnation_durable(incarnation));
    }

    fn round(&mut self, id: u32) {
        self.now = self.now.max(self.nodes[&id].wake_at());
        self.act(id, |node, now, rng, out| node.on_time(now, rng, out));
    }

    fn deliver(&mut self) {
        while let Some((from, to, bytes)) = self.in_flight.pop_front() {
            self.receive(from, to, &bytes);
        }
    }

    fn receive(&mut self, from: u32, to: u32, bytes: &[u8]) {
        self.act(to, |node, now, _, out| node.on_gossip(now, NodeId(from), bytes, out));
    }

    fn run_silently(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some((&id, _)) =
            self.nodes.iter().find(|(_, node)| node.wake_at() == self.next_round().min(end))
        {
            self.round(id);
            self.unsynced.clone().into_keys().for_each(|id| self.sync(id));
            self.deliver();
        }
        self.now = end;
        self.output.clear();
    }

    fn next_round(&self) -> Time {
        self.nodes.values().map(Membership::wake_at).min().unwrap_or(Time::NEVER)
    }

    /// Calls a node if it is running, prints its effects, and queues them.
    fn act(
        &mut self,
        id: u32,
        call: impl FnOnce(&mut Membership, Time, &mut dyn FnMut() -> u64, &mut MembershipOutbox),
    ) {
        let (Some(node), mut out) = (self.nodes.get_mut(&id), MembershipOutbox::default()) else {
            return;
        };
        let mut rng = || {
            self.draws += 1;
            self.draws
        };
        call(node, self.now, &mut rng, &mut out);
        self.output
            .extend(out.events.iter().map(|event| format!("n{id} {}", describe_event(event))));
        if let Some(incarnation) = out.persist_incarnation {
            self.output.push(format!("n{id} persists #{incarnation}"));
            self.unsynced.insert(id, incarnation);
        }
        for (NodeId(to), bytes) in out.messages {
            self.output.push(format!("n{id} to n{to}: {}", describe_message(id, &bytes)));
            self.in_flight.push_back((id, to, bytes));
        }
    }
}

fn describe_event(event: &MembershipEvent) -> String {
    match event {
        MembershipEvent::Joined { node } => format!("sees n{} JOIN", node.0),
        MembershipEvent::Suspected { node, .. } => format!("SUSPECTS n{}", node.0),
        MembershipEvent::Refuted { node, incarnation } => {
            format!("sees n{} REFUTE with #{incarnation}", node.0)
        }
        MembershipEvent::Died { node } => format!("sees n{} DIE", node.0),
        MembershipEvent::Returned { node, incarnation } => {
            format!("sees n{} RETURN with #{incarnation}", node.0)
        }
        MembershipEvent::Left { node } => format!("sees n{} LEAVE", node.0),
        MembershipEvent::Removed { node } => format!("sees n{} REMOVED", node.0),
        MembershipEvent::Raised { incarnation } => {
            format!("RAISES its incarnation to #{incarnation}")
        }
    }
}

fn describe_message(from: u32, bytes: &[u8]) -> String {
    let describe = |MemberUpdate { node, record, .. }: &MemberUpdate| {
        format!(
            "n{} {} #{}",
            node.0,
            if record.removed { "removed" } else { record.state.name() },
            record.incarnation
        )
    };
    let mut updates = Vec::new();
    let head = Gossip::decode(NodeId(from), bytes, &mut updates).unwrap().head;
    let updates: Vec<String> = updates.iter().map(describe).collect();
    format!("{:?} of {} [{}]", head.kind, describe(&head.sender), updates.join(", "))
}
