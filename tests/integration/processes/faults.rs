//! Injects random faults into real processes under client load, and checks that the history is
//! linearizable.
//!
//! Nodes are killed and started again, also at other ports, stand still and go on, join and leave;
//! links between them are cut, and disks run full. The seed draws the faults and the requests; how
//! they meet is the machine's, so a seed need not find again what it found. Some values are large,
//! and at the start a node misses more of them than fit into a frame. In the end all nodes run, and
//! have to agree. Some more clients mix [transactions](super::transactions) with other requests on
//! a few hot keys.
//!
//! Caveat: only root can cut links and fill disks, and only on Linux with `nft`. Elsewhere the test
//! says that it does not.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use kvsim::Value;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_sim::history::{Action, OpStatus, RecordedOp, judge};

use super::load::Over;
use super::transactions::HotKeys;
use super::world::{self, Client, Links, Node, SmallDisk, World, wait_until};

/// `KVSIM_SECONDS` sets how long faults are injected. `KVSIM_SEED` reuses a printed seed.
#[test]
#[ignore = "slow"]
fn history_is_linearizable_under_random_faults() {
    let number = |name| std::env::var(name).ok().map(|number| number.parse::<u64>().unwrap());
    let seed = number("KVSIM_SEED").unwrap_or_else(|| RandomState::new().hash_one(0));
    let time = Duration::from_secs(number("KVSIM_SECONDS").unwrap_or(120));
    println!("KVSIM_SEED={seed}");
    let streams = RngStreams::new(seed);

    let mut world = World::new();
    let links = Links::new();
    if links.is_none() {
        crate::skipped::skipped("links cannot be cut here");
    }
    world.has_groups = links.is_some();
    world.room = SmallDisk::mount(1).map(|_| DISK_MEBIBYTES);

    let nodes = world.cluster(3);
    miss_large_values(&mut world, &nodes);
    let clients = Clients::new(&nodes);
    let mut faults = Faults::new(&mut world, links, &nodes, &clients, streams.stream("faults"));
    let hot_keys = HotKeys::default();

    let mut calls = thread::scope(|scope| {
        for rng in (0..HOT_CLIENTS).map(|client| streams.stream(&format!("hot client {client}"))) {
            let any_node = |rng: &mut Rng| pick(&clients.nodes.lock().unwrap(), rng);
            let (hot_keys, is_over) = (&hot_keys, &clients.is_over);
            scope.spawn(move || {
                hot_keys.work(&Client::with_timeout(CLIENT_PATIENCE), rng, is_over, any_node)
            });
        }
        let at_work: Vec<_> = (0..CLIENTS)
            .map(|client| streams.stream(&format!("client {client}")))
            .map(|rng| scope.spawn(|| clients.work(rng)))
            .collect();
        let over = Over(&clients.is_over);
        while clients.started.elapsed() < time {
            faults.next();
        }
        faults.mend();
        drop(over);
        at_work.into_iter().flat_map(|client| client.join().unwrap()).collect::<Vec<RecordedOp>>()
    });

    let nodes = faults.settle();
    calls.extend(clients.read_all(&nodes));
    let verdict = judge(&calls);
    println!("{} operations, {} of them answered; {:?}", calls.len(), verdict.done, faults.counts);
    for call in calls.iter().filter(|call| verdict.violated.contains(&call.key)) {
        println!("{call:?}");
    }

    assert_eq!(verdict.is_linearizable(), Some(true), "{:#?}", verdict.violations);
    hot_keys.judge(nodes[0]);
}

/// The last node misses large values, and their hints die with the coordinator. Only a repair can
/// bring them.
fn miss_large_values(world: &mut World, nodes: &[Node]) {
    let (coordinator, absent) = (nodes[0], nodes[2]);
    world.kill(absent);
    for key in 0..MISSED_VALUES {
        assert_eq!(world::put(coordinator, &format!("missed{key}"), &"v".repeat(LARGE_BYTES)), 200);
    }
    world.kill(coordinator);
    world.restart(coordinator);
    world.restart(absent);
    wait_until("a repair has brought them", || {
        if Client::new().ask(coordinator, "POST", "/repair", b"").is_none() {
            return false;
        }
        world::page(absent, "status").is_some_and(|status| status["keys"] == MISSED_VALUES)
    });
}

/// Returns the value of the write with this number. A few are padded to a large size; only early
/// ones, to spare the disks.
fn value_of(number: u64) -> String {
    let is_large = number.is_multiple_of(LARGE_EVERY) && number / LARGE_EVERY < LARGE_CALLS;
    let (digits, size) =
        (number.to_string(), if is_large { LARGE_BYTES >> (number / LARGE_EVERY % 4) } else { 0 });
    " ".repeat(size.saturating_sub(digits.len())) + &digits
}

/// Returns the number of the write whose whole value this is.
fn number_of(value: &str) -> u64 {
    let number = value.trim_start().parse().unwrap();
    assert!(value == value_of(number), "the value of write {number} has {} bytes", value.len());
    number
}

/// Returns what a history keeps of a value: its number.
fn short(number: u64) -> Value {
    number.to_string().as_bytes().into()
}

/// The clients, and what they share.
struct Clients {
    started: Instant,
    is_over: AtomicBool,
    /// Nodes that run, or stand still.
    nodes: Mutex<Vec<Node>>,
    /// Operations begun. Each write writes its number.
    begun: AtomicU64,
}

impl Clients {
    #[expect(clippy::disallowed_methods, reason = "operations on processes have no other times")]
    fn new(nodes: &[Node]) -> Clients {
        Clients {
            started: Instant::now(),
            is_over: AtomicBool::new(false),
            nodes: Mutex::new(nodes.to_vec()),
            begun: AtomicU64::new(0),
        }
    }

    /// Reads and writes until it is over: a few new keys, and old ones now and then.
    fn work(&self, mut rng: Rng) -> Vec<RecordedOp> {
        let (client, mut calls) = (Client::with_timeout(CLIENT_PATIENCE), Vec::new());
        while !self.is_over.load(Relaxed) {
            let Some(node) = pick(&self.nodes.lock().unwrap(), &mut rng) else {
                world::pause(10);
                continue;
            };
            let number = self.begun.fetch_add(1, Relaxed);
            let newest = number / CALLS_OF_A_KEY;
            let call = match rng.below(8) {
                0 => self.read(&client, node, rng.below(newest + 1)),
                1..6 => self.read(&client, node, newest + rng.below(KEYS)),
                _ => self.write(&client, node, newest + rng.below(KEYS), number),
            };
            let is_answered = call.outcome == OpStatus::Ok;
            calls.push(call);
            if !is_answered {
                // Who is refused by a node that starts would be a thousand times before it serves.
                world::pause(10);
            }
        }
        calls
    }

    fn write(&self, client: &Client, through: Node, key: u64, value: u64) -> RecordedOp {
        self.call(client, through, key, "PUT", &value_of(value), |_| {
            Action::Write(Some(short(value)))
        })
    }

    fn read(&self, client: &Client, through: Node, key: u64) -> RecordedOp {
        self.call(client, through, key, "GET", "", |value| {
            Action::Read(value.map(number_of).map(short))
        })
    }

    fn call(
        &self,
        client: &Client,
        through: Node,
        key: u64,
        method: &str,
        body: &str,
        action: impl Fn(Option<&str>) -> Action,
    ) -> RecordedOp {
        let now = || self.started.elapsed().as_micros() as u64;
        let start = now();
        let answer = client.ask(through, method, &format!("/kv/{key}?timeout=1s"), body.as_bytes());
        let (action, outcome) = match &answer {
            Some((200, value)) => (action(Some(value)), OpStatus::Ok),
            Some((404, _)) => (action(None), OpStatus::Ok),
            Some((_, error)) if crate::cli::parsed(error)["indeterminate"] == false => {
                (action(None), OpStatus::Failed)
            }
            _ => (action(None), OpStatus::Indeterminate),
        };
        let operation =
            RecordedOp::between(start, now(), key.to_string().as_bytes(), action, outcome);
        RecordedOp { node: Some(through.port.to_string().into()), ..operation }
    }

    /// Reads every key through every node.
    fn read_all(&self, nodes: &[Node]) -> Vec<RecordedOp> {
        let client = Client::new();
        let keys = 0..self.begun.load(Relaxed) / CALLS_OF_A_KEY + KEYS;
        let read = |key, node| {
            world::patiently("it is read", || {
                Some(self.read(&client, node, key)).filter(|call| call.outcome == OpStatus::Ok)
            })
        };
        keys.flat_map(|key| nodes.iter().map(move |node| (key, *node)))
            .map(|(key, node)| read(key, node))
            .collect()
    }
}

/// What is done to the nodes.
struct Faults<'a> {
    world: &'a mut World,
    nodes: BTreeMap<Node, State>,
    /// Two that suffer for a while: what goes wrong with one meets what went wrong with the other.
    victims: Vec<Node>,
    clients: &'a Clients,
    rng: Rng,
    links: Option<Links>,
    /// Whose disk is full.
    full: BTreeSet<Node>,
    /// How often each thing was done or seen.
    counts: BTreeMap<&'static str, usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum State {
    Runs,
    StandsStill,
    IsDown,
}

impl<'a> Faults<'a> {
    fn new(
        world: &'a mut World,
        links: Option<Links>,
        nodes: &[Node],
        clients: &'a Clients,
        rng: Rng,
    ) -> Faults<'a> {
        let victims = nodes[..2].to_vec();
        let nodes = nodes.iter().map(|node| (*node, State::Runs)).collect();
        Faults {
            world,
            nodes,
            victims,
            clients,
            rng,
            links,
            full: BTreeSet::new(),
            counts: BTreeMap::new(),
        }
    }

    /// Does something to a victim when the clients have begun some more operations: on a slow
    /// machine nodes start slowly too.
    fn next(&mut self) {
        let goal = self.clients.begun.load(Relaxed) + self.rng.below(CALLS_BETWEEN_FAULTS);
        while self.clients.begun.load(Relaxed) < goal {
            world::pause(1);
        }
        self.bury();
        if self.rng.below(30) == 0 {
            self.mend();
            let nodes: Vec<Node> = self.nodes.keys().copied().collect();
            self.victims =
                self.victims.iter().filter_map(|_| pick(&nodes, &mut self.rng)).collect();
        }
        let victim = pick(&self.victims, &mut self.rng);
        match victim.and_then(|victim| Some((victim, *self.nodes.get(&victim)?))) {
            Some((victim, State::Runs)) => self.disturb(victim),
            Some((victim, _)) => self.mend_one(victim),
            None => {}
        }
    }

    fn disturb(&mut self, node: Node) {
        match self.rng.below(40) {
            0 if self.nodes.len() < MAX_NODES => {
                let joiner = self.world.begin_join(node);
                self.now(joiner, State::Runs, "joins");
            }
            1 if self.nodes.len() > MIN_NODES => {
                self.tell(node, "is to leave");
                // Whatever it says: who has left ends.
                let _ = Client::with_timeout(CLIENT_PATIENCE).ask(
                    node,
                    "POST",
                    &format!("/members/{}/remove", node.first),
                    b"",
                );
            }
            2 => self.answer_late(node),
            3..8 => self.cut_links(node),
            8..10 => self.fill_disk(node),
            10..24 => {
                self.world.signal(node, "STOP");
                self.now(node, State::StandsStill, "stands still");
            }
            _ => {
                self.world.kill(node);
                self.now(node, State::IsDown, "is killed");
                // As a service manager does, mostly.
                if self.rng.below(4) > 0 {
                    self.mend_one(node);
                }
            }
        }
    }

    /// What it says to some of the others is lost, or what they say to it, or both.
    fn cut_links(&mut self, node: Node) {
        let Some(links) = &mut self.links else { return };
        let (hears, speaks) = (self.rng.below(3) > 0, self.rng.below(3) > 0);
        let others = self.nodes.keys().filter(|other| **other != node && self.rng.below(3) > 0);
        for other in others {
            if !hears {
                links.cut(*other, node);
            }
            if !speaks || hears {
                links.cut(node, *other);
            }
        }
        self.tell(node, "is cut off");
    }

    fn fill_disk(&mut self, node: Node) {
        if let Some(disk) = self.world.disks.get(&node.first)
            && self.full.insert(node)
        {
            disk.fill();
            self.tell(node, "has a full disk");
        }
    }

    /// Its log takes nothing more until it is started again.
    fn make_room(&mut self, node: Node) {
        if self.full.remove(&node) {
            self.world.disks[&node.first].make_room();
            self.tell(node, "has room again");
            // One that has left the ring has ended by itself.
            if self.nodes.get(&node).is_some_and(|state| *state != State::IsDown) {
                self.world.kill(node);
                self.now(node, State::IsDown, "is killed");
            }
        }
    }

    /// The others stand still while a node is killed twice. What they then answer is for its
    /// earlier processes, whose operations had the numbers that are open now.
    fn answer_late(&mut self, node: Node) {
        // Who has yet to join needs the others for that.
        if !world::is_ready(node) {
            return;
        }
        for other in self.in_state(State::Runs).into_iter().filter(|other| *other != node) {
            self.world.signal(other, "STOP");
            self.now(other, State::StandsStill, "stands still");
        }
        *self.clients.nodes.lock().unwrap() = vec![node];
        for _ in 0..2 {
            self.world.kill(node);
            self.world.start(node, &[]);
            self.tell(node, "is killed, and starts");
            // It may have left the ring meanwhile.
            (0..100).take_while(|_| !world::is_ready(node)).for_each(|_| world::pause(20));
            world::pause(100);
        }
        self.mend();
    }

    fn mend_one(&mut self, node: Node) {
        if let Some(links) = &mut self.links {
            links.heal(Some(node));
        }
        if self.nodes[&node] == State::StandsStill {
            self.world.signal(node, "CONT");
            return self.now(node, State::Runs, "goes on");
        }
        // One that has not joined yet would begin a cluster of its own.
        let others: Vec<Node> = self.nodes.keys().copied().filter(|other| *other != node).collect();
        let contact = pick(&others, &mut self.rng).unwrap();
        // If all moved at once, they could all lose each other's addresses. So the oldest stays
        // where it is.
        let may_move = self.nodes.keys().any(|other| other.first < node.first);
        let node = if self.rng.below(4) == 0 && may_move { self.move_away(node) } else { node };
        self.world.start(node, &["--join", &contact.address()]);
        self.now_more(node, State::Runs, "starts, and asks ", &contact.port.to_string());
    }

    /// It is to start at another port.
    fn move_away(&mut self, node: Node) -> Node {
        let moved = node.moved();
        self.tell_more(node, "moves to ", &moved.port.to_string());
        self.nodes.remove(&node);
        if self.full.remove(&node) {
            self.full.insert(moved);
        }
        self.victims
            .iter_mut()
            .filter(|victim| **victim == node)
            .for_each(|victim| *victim = moved);
        moved
    }

    fn mend(&mut self) {
        if let Some(links) = &mut self.links {
            links.heal(None);
        }
        self.full.clone().into_iter().for_each(|node| self.make_room(node));
        for node in [self.in_state(State::StandsStill), self.in_state(State::IsDown)].concat() {
            self.mend_one(node);
        }
    }

    /// Notes who has ended: it has left, or found nobody to join.
    fn bury(&mut self) {
        for (node, status, said) in self.world.take_ended() {
            assert!(
                status.success() || said.contains("\nerror[KV-E"),
                "{} ended: {status}, {said}",
                node.port
            );
            self.now_more(node, State::IsDown, "has ended: ", &format!("{status} {}", said.trim()));
            if status.success() || said.contains("\nerror[KV-E146") {
                self.nodes.remove(&node);
            }
        }
    }

    /// Until all nodes run and agree. Gives them.
    fn settle(&mut self) -> Vec<Node> {
        let until = self.clients.started.elapsed() + world::PATIENCE;
        loop {
            self.bury();
            self.mend();
            let nodes: Vec<Node> = self.nodes.keys().copied().collect();
            let Err(why) = agree(&nodes) else { return nodes };
            assert!(self.clients.started.elapsed() < until, "the nodes do not agree: {why}");
            world::pause(100);
        }
    }

    fn in_state(&self, wanted: State) -> Vec<Node> {
        self.nodes.iter().filter(|(_, state)| **state == wanted).map(|(node, _)| *node).collect()
    }

    fn now(&mut self, node: Node, state: State, what: &'static str) {
        self.now_more(node, state, what, "");
    }

    fn now_more(&mut self, node: Node, state: State, what: &'static str, more: &str) {
        self.tell_more(node, what, more);
        self.nodes.insert(node, state);
        let up = self
            .nodes
            .iter()
            .filter(|(_, state)| **state != State::IsDown)
            .map(|(node, _)| *node)
            .collect();
        *self.clients.nodes.lock().unwrap() = up;
    }

    fn tell(&mut self, node: Node, what: &'static str) {
        self.tell_more(node, what, "");
    }

    fn tell_more(&mut self, node: Node, what: &'static str, more: &str) {
        *self.counts.entry(what).or_default() += 1;
        println!(
            "{:.6} s: {} {what}{more}",
            self.clients.started.elapsed().as_secs_f64(),
            node.port
        );
    }
}

fn pick(nodes: &[Node], rng: &mut Rng) -> Option<Node> {
    nodes.get(rng.below(nodes.len() as u64) as usize).copied()
}

/// Whether these nodes are the ring, in the view of each, and every key has its copies in one
/// version.
fn agree(nodes: &[Node]) -> Result<(), String> {
    let mut held: BTreeMap<String, BTreeMap<Node, String>> = BTreeMap::new();
    for node in nodes {
        let ring =
            world::page(*node, "ring").ok_or_else(|| format!("{} shows no ring", node.port))?;
        let members = ring["members"].as_array().unwrap().iter();
        let ports: BTreeSet<u16> =
            members.map(|member| member["node"].as_str().unwrap().parse().unwrap()).collect();
        if !ring["ring_change"].is_null() || !nodes.iter().map(|node| node.first).eq(ports) {
            return Err(format!("the ring of {} is {ring}", node.port));
        }
        let mut after = Some(String::new());
        while let Some(key) = after {
            let page = world::page(*node, &format!("keys?limit=10000{key}"));
            let page = page.ok_or_else(|| format!("{} lists no keys", node.port))?;
            for listed in page["keys"].as_array().unwrap() {
                held.entry(listed["key"].to_string())
                    .or_default()
                    .insert(*node, listed["version"].to_string());
            }
            after = page["next"].as_str().map(|last| format!("&after={last}"));
        }
    }
    held.retain(|_, held| {
        let versions: BTreeSet<&String> = held.values().collect();
        versions.len() > 1 || held.len() != nodes.len().min(3)
    });
    if held.is_empty() { Ok(()) } else { Err(format!("they hold {held:#?}")) }
}

/// More than a node ever needs here.
const DISK_MEBIBYTES: usize = 192;
/// The largest value that a node takes by default.
const LARGE_BYTES: usize = 1 << 20;
/// Together they are larger than a frame.
const MISSED_VALUES: usize = 20;
/// One operation in so many has a large value if it writes, up to `LARGE_CALLS` of them: about
/// 30 MiB are written.
const LARGE_EVERY: u64 = 200;
const LARGE_CALLS: u64 = 256;
/// Clients at once.
const CLIENTS: u64 = 32;
const HOT_CLIENTS: u64 = 4;
/// How long a client waits for an answer, or for a part of it.
const CLIENT_PATIENCE: Duration = Duration::from_secs(1);
/// Keys that are written at one time.
const KEYS: u64 = 5;
/// After so many operations another key takes the place of the oldest: so each has a history that
/// can be read.
const CALLS_OF_A_KEY: u64 = 200;
/// Fewer than this.
const CALLS_BETWEEN_FAULTS: u64 = 150;
/// Members of the ring, and those that join or leave.
const MIN_NODES: usize = 3;
const MAX_NODES: usize = 5;
