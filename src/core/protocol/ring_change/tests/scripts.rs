//! Runs the golden scripts in `../scripts/`: see [`crate::protocol::testing`].
//!
//! The script starts changes and injects faults; a [`FakeReplica`] replies for each node. Requests
//! are served in rounds, and identical exchanges in a round share a line. Plain "done" replies and
//! unanswered resends are hidden. In the output, `apple@10` is a key at version 10, `e1` an epoch,
//! and bare numbers are nodes.

use goldenscript::Context;

use super::*;
use crate::protocol::testing::{Scripted, entry, ids, list, millis, scripts, version};

scripts!(
    Driver,
    "ring_change",
    [
        clear,
        hand_off,
        join,
        join_aborted,
        new_leader,
        remove,
        repair,
        repair_floor,
        restore,
        retire_by_digests
    ]
);

#[derive(goldenscript::Command)]
enum Command {
    /// Creates a ring at e1 with one token per node: `cluster 4 replicas=3`.
    Cluster {
        nodes: u32,
        #[arg(key)]
        replicas: u8,
    },
    /// Stores a key at a version on its replicas, or `only` on one node: `put apple 10`.
    Put {
        name: String,
        time: u64,
        #[arg(key)]
        only: Option<u32>,
    },
    /// Like `put`, with a tombstone.
    Delete {
        name: String,
        time: u64,
        #[arg(key)]
        only: Option<u32>,
    },
    /// Stops a node from answering.
    Down(u32),
    /// Lets it answer again.
    Up(u32),
    /// Makes a node lose its data. It knows that, and is recovering.
    Wipe(u32),
    /// Shows what each node holds.
    Show,
    /// Starts [`Change::Add`] for the next node.
    Add,
    /// Starts [`Change::Remove`].
    Remove(u32),
    /// Starts [`Change::Clear`] up to a version.
    Clear(u64),
    /// Starts [`Change::Repair`].
    Repair,
    /// Makes the running repair halve each differing part that has more versions than this.
    HalveAbove(u64),
    /// Sets the running change's page size, in keys.
    PageKeys(usize),
    /// Reports that a node has answered the change from a new run.
    Restarted(u32),
    /// Starts [`Change::HandOff`].
    HandOff(u32),
    /// Starts [`Change::Restore`].
    Restore(u32),
    /// Starts [`RingChange::restore_online`].
    RestoreOnline(u32),
    /// Forgets the change, and resumes it from the published topology as a new leader would.
    Resume,
    /// Runs the change to its end, or `until` it is about to send a request that begins with this
    /// text.
    Run {
        #[arg(key)]
        until: Option<String>,
    },
}

#[derive(Default)]
struct Driver {
    /// The topology that was published last.
    topology: Option<Arc<Topology>>,
    replicas: BTreeMap<NodeId, FakeReplica>,
    change: Option<RingChange>,
    /// The requests of the next round, with their receivers and ids.
    round: Vec<(NodeId, u64, Request)>,
    /// The ids of the requests that have gone unanswered.
    unanswered: BTreeSet<u64>,
    /// The time since the change was started.
    now: Time,
}

impl Scripted for Driver {
    type Command = Command;

    fn run(&mut self, command: Command, _: &Context) -> Vec<String> {
        match command {
            Command::Cluster { nodes, replicas } => self.found(nodes, replicas),
            Command::Put { name, time, only } => return self.write(&name, entry(time), only),
            Command::Delete { name, time, only } => {
                return self.write(&name, Entry { value: None, ..entry(time) }, only);
            }
            Command::Down(node) => self.replica(node).is_down = true,
            Command::Up(node) => self.replica(node).is_down = false,
            Command::Wipe(node) => {
                *self.replica(node) = FakeReplica { is_recovering: true, ..FakeReplica::default() }
            }
            Command::Show => return self.show(),
            Command::Add => {
                let node = self.topology().record().next_node;
                self.replicas.insert(node, FakeReplica::default());
                self.start(Change::Add(member(node.0)));
            }
            Command::Remove(node) => self.start(Change::Remove(NodeId(node))),
            Command::Clear(time) => self.start(Change::Clear(version(time))),
            Command::Repair => self.start(Change::Repair),
            Command::HalveAbove(repair_versions) => {
                let limits = Limits { repair_versions, repair_parts: 2, ..Limits::DEFAULT };
                self.change().set_limits(limits);
            }
            Command::PageKeys(page_keys) => {
                self.change().set_limits(Limits { page_keys, ..Limits::DEFAULT });
            }
            Command::Restarted(node) => {
                self.round.clear();
                self.change().on_restart(NodeId(node));
            }
            Command::HandOff(node) => self.start(Change::HandOff(NodeId(node))),
            Command::Restore(node) => self.start(Change::Restore(NodeId(node))),
            Command::RestoreOnline(node) => {
                self.lead(RingChange::restore_online(self.topology(), NodeId(node), Time(0)));
            }
            Command::Resume => self.lead(RingChange::resume(self.topology(), Time(0))),
            Command::Run { until } => return self.drive(until.as_deref()),
        }
        Vec::new()
    }
}

impl Driver {
    fn topology(&self) -> Arc<Topology> {
        self.topology.clone().expect("a script starts with `cluster`")
    }

    fn change(&mut self) -> &mut RingChange {
        self.change.as_mut().expect("no change was started")
    }

    fn replica(&mut self, node: u32) -> &mut FakeReplica {
        self.replicas.get_mut(&NodeId(node)).expect("no such node")
    }

    fn found(&mut self, nodes: u32, replicas: u8) {
        let mut record = Topology::empty(replicas, 1).next_record();
        record.members = (1..=nodes).map(member).collect();
        record.next_node = NodeId(nodes + 1);
        self.replicas = (1..=nodes).map(|node| (NodeId(node), FakeReplica::default())).collect();
        self.topology = Some(Arc::new(Topology::new(record)));
    }

    fn write(&mut self, name: &str, entry: Entry, only: Option<u32>) -> Vec<String> {
        let (key, topology) = (Key::new(name).unwrap(), self.topology());
        let mut stored = Vec::new();
        for (&node, replica) in &mut self.replicas {
            if topology.is_replica(node, key.token()) && only.is_none_or(|only| only == node.0) {
                replica.absorb(&[(key.clone(), entry.clone())]);
                stored.push(node);
            }
        }
        vec![format!("on {}", ids(&stored))]
    }

    fn show(&self) -> Vec<String> {
        let held = |replica: &FakeReplica| describe_entries(&replica.within(&[TokenRange::ALL]));
        self.replicas
            .iter()
            .map(|(node, replica)| format!("{} has {}", node.0, held(replica)))
            .collect()
    }

    fn start(&mut self, change: Change) {
        self.lead(RingChange::new(self.topology(), change, Time(0)));
    }

    fn lead(&mut self, change: RingChange) {
        (self.change, self.now) = (Some(change), Time(0));
        self.round.clear();
        self.unanswered.clear();
    }

    /// Plays the leader. The clock advances only while nobody answers.
    fn drive(&mut self, until: Option<&str>) -> Vec<String> {
        let (mut lines, mut shown_time) = (Vec::new(), self.now);
        let is_stop = |request: &Request| {
            until.is_some_and(|text| describe_request(request).starts_with(text))
        };
        for _ in 0..1_000 {
            let step = self.change().poll();
            let is_over = matches!(step, ChangeStep::Done(_));
            let mut effects = Vec::new();
            match step {
                ChangeStep::Publish(topology) => {
                    effects.push(describe_topology(&topology));
                    self.topology = Some(topology);
                    self.change().on_published();
                }
                ChangeStep::Send { to, id, request } => self.round.push((to, id, request)),
                ChangeStep::Wait if self.round.is_empty() => {
                    let now = self.change().wake_at();
                    self.change().on_time(now, |_| true);
                    self.now = now;
                }
                ChangeStep::Wait if self.round.iter().any(|(_, _, request)| is_stop(request)) => {
                    return lines;
                }
                ChangeStep::Wait => effects = self.answer_round(),
                ChangeStep::Done(outcome) => effects.push(describe_outcome(&outcome)),
            }
            if !effects.is_empty() && shown_time < self.now {
                lines.push(format!("({} pass)", millis(Time(self.now.0 - shown_time.0))));
                shown_time = self.now;
            }
            lines.extend(effects);
            if is_over {
                return lines;
            }
        }
        panic!("the change never ends: {lines:#?}");
    }

    /// Delivers the requests of a round, and their answers.
    fn answer_round(&mut self) -> Vec<String> {
        let mut exchanges: Vec<(String, BTreeSet<u32>)> = Vec::new();
        for (to, id, request) in std::mem::take(&mut self.round) {
            let mut text = describe_request(&request);
            if !self.replica(to.0).is_down {
                let reply = self.replica(to.0).answer(to, &request);
                text.extend(describe_reply(&reply).map(|reply| format!(" → {reply}")));
                self.change().on_reply(to, id, Ok(reply));
            } else if self.unanswered.insert(id) {
                text += " → no answer";
            } else {
                continue;
            }
            match exchanges.iter_mut().find(|(other, _)| *other == text) {
                Some((_, nodes)) => nodes.extend([to.0]),
                None => exchanges.push((text, [to.0].into())),
            }
        }
        exchanges.into_iter().map(|(text, nodes)| format!("  to {}: {text}", list(nodes))).collect()
    }
}

fn member(node: u32) -> Member {
    Member::new(NodeId(node), format!("n{node}"), 1)
}

fn describe_topology(topology: &Topology) -> String {
    let ring = |members: &[Member]| list(members.iter().map(|member| member.id.0));
    let record = topology.record();
    let mut text = format!("publish e{}: ring {}", record.epoch.0, ring(&record.members));
    if let Some((stage, next)) = &record.change {
        text += &format!(" to {}, stage {stage:?}", ring(next));
    }
    if record.cleared_before > Version::ZERO {
        text += &format!(", cleared up to @{}", record.cleared_before.time.0);
    }
    text
}

fn describe_request(request: &Request) -> String {
    match request {
        Request::Fence { topology } => format!("fence e{}", topology.epoch().0),
        Request::Page { values: true, .. } => "page of values".to_owned(),
        Request::Page { .. } => "page of versions".to_owned(),
        Request::Confirm { versions, .. } => {
            format!("confirm {}", words(versions.iter().map(describe_version)))
        }
        Request::Entries { keys, .. } => format!("fetch {}", words(keys.iter().map(name))),
        Request::Absorb { entries, .. } => format!("absorb {}", describe_entries(entries)),
        Request::Floors { .. } => "floors".to_owned(),
        Request::Sync { .. } => "sync".to_owned(),
        Request::Digest { .. } => "digest".to_owned(),
        Request::Promise { version, .. } => {
            format!("promise to refuse writes up to @{}, and sync", version.time.0)
        }
        Request::RaiseFloor { version, .. } => format!("raise the floor to @{}", version.time.0),
        Request::Expire { by, .. } => format!("free what has expired by @{}", by.0),
        Request::Restored { .. } => "answer reads again".to_owned(),
        Request::Discard { .. } => "discard lost ranges".to_owned(),
        _ => format!("{request:?}"),
    }
}

fn describe_reply(reply: &Reply) -> Option<String> {
    Some(match reply {
        Reply::Fenced { condition, .. } if condition.recovering => "recovering".to_owned(),
        Reply::Fenced { condition, .. } if condition.has_foreign_data => {
            "holds keys that it does not own".to_owned()
        }
        Reply::Page { entries, .. } => describe_entries(entries),
        Reply::Versions { versions, .. } => words(versions.iter().map(describe_version)),
        Reply::Missing { keys, .. } => format!("lacks {}", words(keys.iter().map(name))),
        Reply::Digests { digests, .. } => {
            list(digests.iter().map(|it| {
                format!("keys={} tombstones={} sum={}", it.versions, it.tombstones, it.sum)
            }))
        }
        _ => return None,
    })
}

fn describe_outcome(outcome: &ChangeOutcome) -> String {
    let moved = match outcome {
        ChangeOutcome::Aborted { silent } => return format!("aborted: {} is silent", silent.0),
        ChangeOutcome::Complete(moved) => moved,
    };
    let mut parts = vec!["complete".to_owned()];
    for ((donor, receiver), pair) in &moved.pairs {
        let plural = if pair.keys == 1 { "" } else { "s" };
        parts.push(format!("{} key{plural} from {} to {}", pair.keys, donor.0, receiver.0));
    }
    parts.extend(moved.left_out.iter().map(|node| format!("{} was left out", node.0)));
    if moved.possible_loss {
        parts.push("writes may be lost".to_owned());
    }
    parts.join("; ")
}

fn describe_entries(entries: &[(Key, Entry)]) -> String {
    words(entries.iter().map(|(key, entry)| {
        let mark = if entry.value.is_none() { "(deleted)" } else { "" };
        format!("{}@{}{mark}", name(key), entry.version.time.0)
    }))
}

fn describe_version((key, version): &(Key, Version)) -> String {
    format!("{}@{}", name(key), version.time.0)
}

fn name(key: &Key) -> String {
    String::from_utf8_lossy(key.bytes()).into_owned()
}

/// Joins `items` in alphabetical order.
fn words(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<String> = items.collect();
    items.sort();
    if items.is_empty() { "nothing".to_owned() } else { items.join(" ") }
}
