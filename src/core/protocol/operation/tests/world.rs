//! A model with one key, naive replicas, an unreliable network and a leader that changes the ring.
//! The guarantees are checked at every step. A list of numbers drives all choices, so that a
//! failing run can be shrunk.
//!
//! Epochs count in fives: the stable epoch of each ring, then the four stages towards the next.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::types::{CacheMode, Level};

mod clients;
mod leader;
mod replicas;

const START: Time = Time(1_000_000);
const STAGES: u64 = 5;
const FENCING: u64 = 1;
const COPYING: u64 = 2;
const READ_BOTH: u64 = 3;
const RETIRING: u64 = 4;
/// An operation's timeout.
const TIMEOUT: Duration = Duration::from_millis(300);

/// The faults that a run may inject.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Faults {
    /// Delay and reordering only.
    None,
    /// Loss, repetition, full and failed disks, recovery, silence, skewed clocks, floors.
    All,
}

/// The source of all random choices.
pub(super) struct Choices {
    choices: std::vec::IntoIter<u16>,
}

impl Choices {
    pub(super) fn new(choices: Vec<u16>) -> Choices {
        Choices { choices: choices.into_iter() }
    }

    /// A number below `sides`; 0 when the numbers are used up.
    fn roll(&mut self, sides: usize) -> usize {
        usize::from(self.choices.next().unwrap_or(0)) % sides.max(1)
    }

    fn is_empty(&self) -> bool {
        self.choices.as_slice().is_empty()
    }
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Mode {
    Up,
    Down,
    ReadOnly,
    Stopped,
    Recovering,
}

#[derive(Debug)]
struct Node {
    epoch: u64,
    entry: Option<Entry>,
    floor: Version,
    mode: Mode,
    /// The newest version that was discarded with a range.
    discarded: Option<Version>,
}

impl Node {
    fn discard(&mut self) {
        let dropped = self.entry.take().map(|entry| entry.version);
        self.discarded = self.discarded.max(dropped);
        self.floor = Version::ZERO;
    }

    fn lacks(&self, version: Version) -> bool {
        self.entry.as_ref().is_none_or(|held| held.version < version)
    }
}

#[derive(Clone, Debug)]
enum Body {
    Request(Request),
    Fence(u64),
    Answer(Result<Reply, Refusal>),
}

#[derive(Clone, Debug)]
struct Message {
    operation: usize,
    /// The put attempt that the message belongs to.
    round: u8,
    node: u32,
    body: Body,
}

#[derive(Debug)]
struct Running {
    machine: Operation,
    is_put: bool,
    plan: WritePlan,
    deadline: Time,
    /// The oldest version that a get may return.
    bound: Option<Version>,
    /// The replicas that acknowledged the put.
    acknowledged: BTreeSet<NodeId>,
    /// How many versions the put had before this one.
    round: u8,
    /// Whether the network duplicated the put, which makes refusals inconclusive (see the caveats).
    repeated: bool,
    outcome: Option<Outcome>,
    hinted: BTreeSet<NodeId>,
    drained: bool,
}

pub(super) struct World {
    rng: Choices,
    faults: Faults,
    rings: Vec<Vec<u32>>,
    reads: Level,
    writes: Level,
    nodes: BTreeMap<u32, Node>,
    published: u64,
    now: Time,
    network: Vec<Message>,
    running: Vec<Running>,
    /// The newest version that a put or a get has reported to a client.
    reported: Option<Version>,
    /// The newest purged tombstone. A read that finds nothing counts as having found it.
    collected: Option<Version>,
    /// Every version that a replica has applied, and those of failed puts, which none may apply
    /// (KV-6).
    applied: BTreeSet<Version>,
    forbidden: BTreeSet<Version>,
    pub(super) met: BTreeMap<&'static str, u64>,
    /// The event trace, for debugging a failure.
    story: Vec<String>,
}

impl World {
    /// `rings` are the replica sets of the key, each the outcome of one ring change.
    pub(super) fn new(
        rng: Choices,
        faults: Faults,
        rings: Vec<Vec<u32>>,
        reads: Level,
        writes: Level,
    ) -> World {
        let everyone: BTreeSet<u32> = rings.iter().flatten().copied().collect();
        let fresh = || Node {
            epoch: STAGES,
            entry: None,
            floor: Version::ZERO,
            mode: Mode::Up,
            discarded: None,
        };
        World {
            rng,
            faults,
            rings,
            reads,
            writes,
            nodes: everyone.into_iter().map(|node| (node, fresh())).collect(),
            published: STAGES,
            now: START,
            network: Vec::new(),
            running: Vec::new(),
            reported: None,
            collected: None,
            applied: BTreeSet::new(),
            forbidden: BTreeSet::new(),
            met: BTreeMap::new(),
            story: Vec::new(),
        }
    }

    /// Runs until the random choices are used up, then lets all operations finish.
    pub(super) fn run(&mut self) {
        while !self.rng.is_empty() {
            self.act();
        }
        if self.faults == Faults::None {
            self.deliver_all();
            for (index, running) in self.running.iter().enumerate() {
                let fine =
                    matches!(running.outcome, Some(Outcome::Stored { .. } | Outcome::Found { .. }));
                self.check(fine && running.drained, "KV-12: failed without a fault", index);
            }
        }
        self.pass(TIMEOUT);
        self.check_all_over("KV-11: not over by the deadline");
        self.network.clear();
        self.read_after_all();
    }

    fn act(&mut self) {
        let faulty = self.faults == Faults::All;
        match self.rng.roll(100) {
            0..=59 => self.deliver_one(false),
            60..=64 if faulty => self.deliver_one(true),
            65..=68 if faulty => self.lose_one(),
            60..=68 => self.deliver_one(false),
            69..=73 if faulty => {
                let by = Duration::from_millis(1 << self.rng.roll(7));
                self.pass(by);
            }
            69..=73 => self.deliver_all(),
            74..=79 => self.start_put(),
            80..=85 => self.start_get(),
            86..=90 => {
                let node = self.any_node();
                self.fence(node, self.published);
            }
            91..=94 => self.lead(),
            95..=96 if faulty => self.change_mode(),
            97 if faulty => self.collect(),
            _ => self.deliver_all(),
        }
    }

    fn any_node(&mut self) -> u32 {
        let index = self.rng.roll(self.nodes.len());
        *self.nodes.keys().nth(index).unwrap()
    }

    fn change_mode(&mut self) {
        let node = self.any_node();
        let modes = [Mode::Down, Mode::ReadOnly, Mode::Stopped, Mode::Recovering];
        let mode = modes.get(self.rng.roll(12)).copied().unwrap_or(Mode::Up);
        self.story.push(format!("{node} is {mode:?}"));
        self.nodes.get_mut(&node).unwrap().mode = mode;
    }

    // Plans.

    /// The sets of `epoch`, and its stage.
    fn sets(&self, epoch: u64) -> (&[u32], Option<&[u32]>, u64) {
        let ring = (epoch / STAGES - 1) as usize;
        let next = || Some(&self.rings[ring + 1][..]);
        match epoch % STAGES {
            0 => (&self.rings[ring], None, 0),
            RETIRING => (&self.rings[ring + 1], None, RETIRING),
            stage => (&self.rings[ring], next(), stage),
        }
    }

    fn is_replica(&self, node: u32, epoch: u64) -> bool {
        let (current, next, _) = self.sets(epoch);
        current.contains(&node) || next.is_some_and(|next| next.contains(&node))
    }

    fn write_plan(&self, epoch: u64) -> WritePlan {
        let (current, next, _) = self.sets(epoch);
        let at = |set: &[u32]| need(set, self.writes.need(set.len()) as u8);
        write_plan(epoch, at(current), next.map(at))
    }

    /// Rotates the preference order at random, because always reading the same replicas would hide
    /// stale ones.
    fn read_plan(&mut self, epoch: u64) -> ReadPlan {
        let turn = self.rng.roll(7);
        let (current, next, stage) = self.sets(epoch);
        let at = |set: &[u32]| {
            let mut turned = set.to_vec();
            turned.rotate_left(turn % set.len());
            need(&turned, self.reads.need(set.len()) as u8)
        };
        let majority = |set: &Need| usize::from(set.need) > set.replicas.len() / 2;
        let current = at(current);
        let next = if stage == READ_BOTH { next.map(at) } else { None };
        let blocking = majority(&current) && next.as_ref().is_none_or(majority);
        read_plan(epoch, current, next, blocking)
    }

    /// Picks a coordinator's epoch, which may be stale.
    fn some_epoch(&mut self) -> u64 {
        let lag = [0, 0, 0, 0, 1, 2, 6][self.rng.roll(7)];
        self.published.saturating_sub(lag).max(STAGES)
    }

    /// Checks that a final read, with all nodes up and nothing in flight, finds the last reported
    /// version.
    fn read_after_all(&mut self) {
        let (old, new, _) = self.sets(self.published);
        for node in old.iter().chain(new.unwrap_or_default()).copied().collect::<Vec<_>>() {
            self.nodes.get_mut(&node).unwrap().mode = Mode::Up;
            self.fence(node, self.published);
        }
        let (plan, repair) = (self.read_plan(self.published), self.write_plan(self.published));
        let machine = Operation::get(
            plan,
            repair,
            key(),
            CacheMode::Fill,
            NodeList::NONE,
            self.now,
            self.now + TIMEOUT,
        );
        self.start(machine, false, repair, self.reported);
        self.deliver_all();
        let last = self.running.last().unwrap();
        let found = matches!(last.outcome, Some(Outcome::Found { .. })) && last.drained;
        self.check(found, "not found though all are up", self.running.len() - 1);
    }

    // Checks.

    fn check(&self, holds: bool, promise: &str, index: usize) {
        if !holds {
            self.fail(promise, index);
        }
    }

    fn fail(&self, promise: &str, index: usize) -> ! {
        let running = &self.running[index];
        let bound = running.bound;
        panic!(
            "{promise}: #{index} (at least {bound:?}) in\n{}\n{:?}",
            self.story.join("\n"),
            self.nodes
        );
    }

    fn check_all_over(&self, promise: &str) {
        for (index, running) in self.running.iter().enumerate() {
            self.check(running.outcome.is_some() && running.drained, promise, index);
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.met.entry(what).or_default() += 1;
    }

    // Synchronous replies.

    /// Drives an operation against synchronous replicas, so that it waits only for timers.
    pub(super) fn run_inline(&mut self) {
        while !self.rng.is_empty() {
            match self.rng.roll(10) {
                0..=2 => {
                    let node = self.any_node();
                    self.fence(node, self.published);
                }
                3 => self.lead(),
                4 => self.change_mode_of_the_living(),
                5 => self.collect(),
                6..=7 => self.start_put(),
                _ => self.start_get(),
            }
            self.deliver_all();
            while let Some(at) = self.next_wake() {
                self.pass(at.since(self.now));
                self.deliver_all();
            }
        }
    }

    fn change_mode_of_the_living(&mut self) {
        let node = self.any_node();
        let modes = [Mode::Up, Mode::Up, Mode::ReadOnly, Mode::Stopped, Mode::Recovering];
        let mode = modes[self.rng.roll(modes.len())];
        self.story.push(format!("{node} is {mode:?}"));
        self.nodes.get_mut(&node).unwrap().mode = mode;
    }
}

impl Operation {
    /// Returns the put's current version.
    fn version_of_put(&self) -> Version {
        match self {
            Operation::Put(put) => put.write.version,
            _ => panic!("only a put has one version"),
        }
    }
}

fn describe_answer(answer: &Result<Reply, Refusal>) -> String {
    match answer {
        Ok(Reply::Value { entry, .. }) => {
            format!("value {:?}", entry.as_ref().map(|entry| entry.version.to_string()))
        }
        Ok(Reply::Version { version, .. }) => {
            format!("version {:?}", version.map(|version| version.to_string()))
        }
        Err(Refusal::Stale { topology }) => format!("stale, {:?}", topology.epoch()),
        other => format!("{other:?}"),
    }
}

/// Returns a key's replica sets in successive rings.
pub(super) fn some_rings(kind: u8) -> Vec<Vec<u32>> {
    let rings: &[&[u32]] = match kind {
        0 => &[&[1, 2, 3]],
        1 => &[&[1, 2, 3], &[2, 4, 3]],
        2 => &[&[1], &[2, 1]],
        3 => &[&[1, 2], &[1]],
        4 => &[&[1, 2, 3], &[4, 2, 3], &[1, 2, 3]],
        5 => &[&[1, 2, 3], &[4, 5, 6]],
        6 => &[&[1, 2], &[3, 1, 2], &[3, 1, 4]],
        _ => &[&[1, 2, 3, 4, 5], &[1, 6, 3, 4, 5]],
    };
    rings.iter().map(|ring| ring.to_vec()).collect()
}
