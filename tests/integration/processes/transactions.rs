//! Transactions, conditional writes and plain requests on a few hot keys of real processes.
//!
//! *Registers* get values that no other request writes, and their history must have no cycle of
//! dependencies. The sum of the *accounts* must be 0 in every transaction that reads them all. The
//! *counter* must lie between the acknowledged and the attempted increments.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread;

use kvsim_campaign::dependencies::{ObservedTransaction, find_isolation_anomaly};
use kvsim_core::types::rng::Rng;
use serde_json::{Value as Json, json};

use super::load::Over;
use super::world::{self, Client, Node, SmallDisk, World, wait_until};

/// Each node is killed in turn, while it coordinates transactions.
#[test]
#[ignore = "slow"]
fn transactions_survive_killed_coordinators() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let (keys, is_over) = (HotKeys::default(), AtomicBool::new(false));
    let await_transfers = || {
        let goal = keys.transfers.load(SeqCst) + 5;
        wait_until("transfers commit", || keys.transfers.load(SeqCst) >= goal);
    };

    thread::scope(|scope| {
        for (seed, node) in (0..).zip(&nodes) {
            let (keys, is_over) = (&keys, &is_over);
            scope.spawn(move || {
                keys.work(&Client::new(), Rng::from_seed(seed), is_over, |_| Some(*node))
            });
        }
        let _over = Over(&is_over);
        for node in nodes.iter().chain(&nodes) {
            await_transfers();
            world.kill(*node);
            await_transfers();
            world.restart(*node);
        }
    });

    keys.judge(nodes[0]);
}

/// Two of three disks are full. Each error names the disks, and says truly whether its write may
/// have taken effect.
#[test]
fn full_disks_are_blamed_for_failed_writes() {
    let mut world = World::new();
    world.room = SmallDisk::mount(1).map(|_| 8);
    if world.room.is_none() {
        return;
    }
    let nodes = world.cluster(3);
    let client = Client::new();
    assert_eq!(client.put(nodes[0], "counter", "1"), 200);
    nodes[1..].iter().for_each(|node| world.disks[&node.first].fill());
    let is_indeterminate = |method, path, body: &str| {
        let (status, error) = client.ask(nodes[0], method, path, body.as_bytes()).unwrap();
        assert!(status == 507, "{method} {path}: {status} {error}");
        assert!(error.contains("free some space"), "{method} {path}: {status} {error}");
        error.contains(r#""indeterminate":true"#)
    };

    // A small record may still fit into the last block.
    let large = "x".repeat(50_000);
    assert!(is_indeterminate("PUT", "/kv/large?timeout=60s", &large));
    assert!(!is_indeterminate("POST", "/kv/counter?increment=1&timeout=60s", ""));
    let transaction =
        json!({ "put": [{ "key": "a", "value": "1" }, { "key": "b", "value": "1" }] });
    assert!(!is_indeterminate("POST", "/txn?timeout=60s", &transaction.to_string()));
    // The first node has the ballot of the increment, and no majority can write a higher one.
    assert!(!is_indeterminate("GET", "/kv/counter?consistency=all&timeout=60s", ""));

    for node in &nodes[1..] {
        world.disks[&node.first].make_room();
        world.kill(*node);
        world.restart(*node);
    }
    let read = |key| {
        let answer = || client.ask(nodes[0], "GET", &format!("/kv/{key}?consistency=all"), b"");
        world::patiently("all answer", || answer().filter(|(status, _)| *status < 500))
    };
    assert_eq!([read("large"), read("counter")], [(200, large), (200, "1".to_owned())]);
    assert_eq!([read("a").0, read("b").0], [404, 404]);
}

/// What the clients of the hot keys have seen.
#[derive(Default)]
pub(super) struct HotKeys {
    /// Counts the starts and ends of requests. A request for registers writes the number of its
    /// start.
    clock: AtomicU64,
    history: Mutex<Vec<ObservedTransaction>>,
    /// The error of each request for registers that has failed, by its number.
    errors: Mutex<BTreeMap<u64, String>>,
    transfers: AtomicU64,
    /// The sum that each read of all accounts has found.
    sums: Mutex<Vec<i64>>,
    increments: AtomicU64,
    indeterminate_increments: AtomicU64,
}

enum Ending {
    /// The body of the response; `None` for a missing key.
    Done(Option<String>),
    Failed(String),
    Indeterminate,
}

impl HotKeys {
    /// Sends random requests to the nodes that `pick` returns, until it `is_over`.
    pub(super) fn work(
        &self,
        client: &Client,
        mut rng: Rng,
        is_over: &AtomicBool,
        pick: impl Fn(&mut Rng) -> Option<Node>,
    ) {
        while !is_over.load(SeqCst) {
            let one = rng.below(KEYS);
            let other = (one + 1 + rng.below(KEYS - 1)) % KEYS;
            let is_done = pick(&mut rng).is_some_and(|node| {
                let session = Session { client, node };
                match rng.below(9) {
                    0 => self.use_registers(&session, &[one], &[]),
                    1 => self.use_registers(&session, &[], &[one]),
                    2 => self.use_registers(&session, &[one], &[one]),
                    3 => self.use_registers(&session, &[one], &[one, other]),
                    4 => self.use_registers(&session, &[one, other], &[]),
                    5 => self.increment(&session),
                    6 => self.audit(&session),
                    _ => self.transfer(&session, one, other),
                }
            });
            if !is_done {
                world::pause(10);
            }
        }
    }

    /// Reads and writes registers. A single read or write is a plain request; both on one key are a
    /// conditional write.
    fn use_registers(&self, session: &Session, reads: &[u64], writes: &[u64]) -> bool {
        let name = |key: &u64| format!("register{key}");
        let start = self.clock.fetch_add(1, SeqCst);
        let get: Vec<_> = reads.iter().map(|key| json!({ "key": name(key) })).collect();
        let put: Vec<_> = writes
            .iter()
            .map(|key| json!({ "key": name(key), "value": start.to_string() }))
            .collect();
        let ending = match (reads, writes) {
            ([key], []) => session.ask("GET", &format!("/kv/{}?", name(key)), ""),
            ([], [key]) => session.ask("PUT", &format!("/kv/{}?", name(key)), &start.to_string()),
            _ => session.commit(&json!({ "get": get, "put": put })),
        };

        let writes: BTreeMap<u64, u64> = writes.iter().map(|key| (*key, start)).collect();
        let mut observed = ObservedTransaction { writes, start, ..ObservedTransaction::default() };
        match &ending {
            Ending::Failed(error) => {
                self.errors.lock().unwrap().insert(start, error.clone());
                return false;
            }
            Ending::Indeterminate => {}
            Ending::Done(body) => {
                let found = match (reads.len(), observed.writes.len()) {
                    (0, _) => Vec::new(),
                    (1, 0) => vec![body.clone()],
                    _ => values(body.as_deref().unwrap()),
                };
                observed.reads = reads
                    .iter()
                    .zip(found)
                    .map(|(key, it)| (*key, it.map(|it| number(&it) as u64)))
                    .collect();
                observed.end = Some(self.clock.fetch_add(1, SeqCst));
            }
        }
        self.history.lock().unwrap().push(observed);
        matches!(ending, Ending::Done(_))
    }

    fn increment(&self, session: &Session) -> bool {
        match session.ask("POST", "/kv/counter?increment=1&", "") {
            Ending::Done(_) => self.increments.fetch_add(1, SeqCst),
            Ending::Indeterminate => self.indeterminate_increments.fetch_add(1, SeqCst),
            Ending::Failed(_) => return false,
        };
        true
    }

    /// Reads all accounts, and notes their sum.
    fn audit(&self, session: &Session) -> bool {
        let Some(balances) = session.read_accounts(&(0..KEYS).collect::<Vec<_>>()) else {
            return false;
        };
        self.sums
            .lock()
            .unwrap()
            .push(balances.iter().flatten().map(|balance| number(balance)).sum());
        true
    }

    fn transfer(&self, session: &Session, from: u64, to: u64) -> bool {
        let Some(balances) = session.read_accounts(&[from, to]) else { return false };
        let (mut conditions, mut puts) = (Vec::new(), Vec::new());
        for ((account, amount), balance) in [(from, -1), (to, 1)].into_iter().zip(balances) {
            let key = format!("account{account}");
            puts.push(json!({
                "key": key,
                "value": (balance.as_deref().map_or(0, number) + amount).to_string(),
            }));
            conditions.push(match balance {
                Some(balance) => json!({ "key": key, "value": balance }),
                None => json!({ "key": key, "exists": false }),
            });
        }
        let is_done =
            matches!(session.commit(&json!({ "if": conditions, "put": puts })), Ending::Done(_));
        if is_done {
            self.transfers.fetch_add(1, SeqCst);
        }
        is_done
    }

    /// Reads all keys once more, and checks everything that the clients have seen.
    pub(super) fn judge(&self, node: Node) {
        let session = Session { client: &Client::new(), node };
        wait_until("the accounts are read", || self.audit(&session));
        let all: Vec<_> = (0..KEYS).collect();
        wait_until("the registers are read", || self.use_registers(&session, &all, &[]));
        let counter = world::patiently("the counter is read", || {
            match session.ask("GET", "/kv/counter?", "") {
                Ending::Done(value) => Some(value.as_deref().map_or(0, number) as u64),
                _ => None,
            }
        });

        let (history, sums) = (self.history.lock().unwrap(), self.sums.lock().unwrap());
        let (least, unknown) =
            (self.increments.load(SeqCst), self.indeterminate_increments.load(SeqCst));
        println!(
            "{:?} transfers, {} sums, {} requests for registers",
            self.transfers,
            sums.len(),
            history.len()
        );
        assert!(self.transfers.load(SeqCst) > 0, "nothing was checked");
        assert_eq!(sums.iter().find(|sum| **sum != 0), None, "a wrong sum");
        assert!(
            (least..=least + unknown).contains(&counter),
            "{counter} after {least} and {unknown} indeterminate"
        );
        if let Some(anomaly) = find_isolation_anomaly(&history) {
            let involved: Vec<_> =
                anomaly.transactions().into_iter().map(|index| &history[index]).collect();
            let mut errors = self.errors.lock().unwrap();
            errors.retain(|number, _| {
                involved.iter().any(|it| it.reads.values().any(|read| *read == Some(*number)))
            });
            panic!(
                "{anomaly}: {involved:#?}\nfailed requests whose values they have read: {errors:#?}"
            );
        }
    }
}

struct Session<'a> {
    client: &'a Client,
    node: Node,
}

impl Session<'_> {
    /// `path` ends with `?` or `&`.
    fn ask(&self, method: &str, path: &str, body: &str) -> Ending {
        match self.client.ask(self.node, method, &format!("{path}timeout=1s"), body.as_bytes()) {
            Some((200, body)) => Ending::Done(Some(body)),
            Some((404, _)) => Ending::Done(None),
            Some((_, error)) if !error.contains(r#""indeterminate":true"#) => Ending::Failed(error),
            _ => Ending::Indeterminate,
        }
    }

    fn commit(&self, transaction: &Json) -> Ending {
        self.ask("POST", "/txn?", &transaction.to_string())
    }

    fn read_accounts(&self, accounts: &[u64]) -> Option<Vec<Option<String>>> {
        let get: Vec<_> =
            accounts.iter().map(|account| json!({ "key": format!("account{account}") })).collect();
        if let Ending::Done(Some(body)) = self.commit(&json!({ "get": get })) {
            Some(values(&body))
        } else {
            None
        }
    }
}

/// Returns the values in the response to a transaction.
fn values(body: &str) -> Vec<Option<String>> {
    let response: Json = serde_json::from_str(body).unwrap();
    response["values"]
        .as_array()
        .unwrap()
        .iter()
        .map(|found| found["value"].as_str().map(str::to_owned))
        .collect()
}

fn number(text: &str) -> i64 {
    text.parse().unwrap()
}

/// The number of registers, and of accounts.
const KEYS: u64 = 3;
