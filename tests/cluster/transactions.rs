//! Transactions of many clients at once, and of coordinators that die (KV-15).

use std::sync::Arc;

use kvsim::internals::api::{Backend, Condition, KeyAction, KeyChange, KeyRequest, KeyWrite, Simulator, Transaction};
use kvsim::internals::cluster::{Backing, Rig};
use kvsim::internals::storage::MemoryDisk;
use kvsim::internals::types::{Key, Rng};
use kvsim::simulator::{ErrorCode, RequestOptions};
use kvsim::{Cluster, Duration, Time};

use super::workload::assert_sound;
use super::{cluster_of, cluster_on, small};
use crate::campaign::plan::SeedPlan;
use crate::campaign::profile::Profile;
use crate::campaign::seed_run::play;

const ACCOUNTS: usize = 8;

fn account(index: usize) -> Key {
    Key::new(format!("account{index}")).unwrap()
}

fn request(transaction: Transaction, via: Option<&str>) -> KeyRequest {
    KeyRequest::transaction(transaction, &RequestOptions { via: via.map(str::to_owned), ..Default::default() }).unwrap()
}

fn set(balances: &[(usize, i64)]) -> Transaction {
    let write = |(index, balance): &(usize, i64)| (account(*index), KeyWrite::put(text(*balance), None));
    Transaction { writes: balances.iter().map(write).collect(), ..Transaction::default() }
}

fn text(balance: i64) -> Arc<[u8]> {
    balance.to_string().as_bytes().into()
}

fn number(value: &[u8]) -> i64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}

fn read_all() -> KeyRequest {
    request(Transaction { reads: (0..ACCOUNTS).map(account).collect(), ..Transaction::default() }, None)
}

/// Gives each account 100.
fn open_accounts(cluster: &mut Cluster) {
    cluster.call(request(set(&Vec::from_iter((0..ACCOUNTS).map(|index| (index, 100)))), None)).unwrap();
}

/// Reads the first two accounts by plain gets.
fn first_two(cluster: &mut Cluster) -> [i64; 2] {
    [0, 1].map(|index| number(&cluster.get(account(index).bytes(), &Default::default()).unwrap().value.unwrap()))
}

fn has_intents(cluster: &mut Cluster) -> bool {
    let copies = (0..ACCOUNTS).map(|index| cluster.inspection().unwrap().replica_copies(account(index).bytes()));
    copies.flat_map(Result::unwrap).any(|copy| copy.intent.is_some())
}

/// Each client reads all accounts in one transaction, and makes a transfer in the next. One node is down half of the time.
#[test]
#[ignore = "slow"]
fn sum_is_right_in_every_read() {
    let mut cluster = cluster_of(5, small(1));
    open_accounts(&mut cluster);
    let mut rng = Rng::from_seed(1);
    let mut pending = Vec::from_iter((0..4).map(|_| cluster.start(read_all()).unwrap()));
    let (mut transfers, mut is_down) = (0, false);
    while transfers < 100 {
        assert!(cluster.now() < Time(60_000_000), "only {transfers} transfers have committed");
        if transfers >= 50 && !std::mem::replace(&mut is_down, true) {
            cluster.kill("node2").unwrap();
        }
        cluster.pass_time();
        for id in &mut pending {
            let Some(answer) = cluster.poll(id) else { continue };
            let next = match answer.map(|report| report.into_committed().values) {
                Ok(values) if !values.is_empty() => {
                    let balances = Vec::from_iter(values.iter().flatten().map(|(value, _)| number(value)));
                    assert_eq!(balances.iter().sum::<i64>(), 100 * ACCOUNTS as i64, "{balances:?}");
                    let from = rng.below(ACCOUNTS as u64) as usize;
                    let to = (from + 1) % ACCOUNTS;
                    let conditions = [from, to].map(|index| (account(index), Condition::Value(text(balances[index]))));
                    let transfer = set(&[(from, balances[from] - 7), (to, balances[to] + 7)]);
                    request(Transaction { conditions: conditions.into(), ..transfer }, None)
                }
                result => {
                    transfers += u32::from(result.is_ok());
                    read_all()
                }
            };
            *id = cluster.start(next).unwrap();
        }
    }
}

/// Starts a transfer through node1, and returns the cluster after so many events. `None` if it has ended by then.
fn amid_transfer(events: u64, backing: Backing) -> Option<Cluster> {
    let mut cluster = cluster_on(3, small(1), backing);
    open_accounts(&mut cluster);
    let mut id = cluster.start(request(set(&[(0, 90), (1, 110)]), Some("node1"))).unwrap();
    cluster.step_events(events);
    cluster.poll(&mut id).is_none().then_some(cluster)
}

/// Runs `after` on a cluster that is stopped after every third event of a transfer. Checks that the balances which it
/// returns are first the old ones, and from some event on the new ones.
fn assert_all_or_nothing(after: impl Fn(Cluster, Backing) -> [i64; 2]) {
    let stopped = (0..).step_by(3).map_while(|events| {
        let backing = Backing::Disk(Arc::new(MemoryDisk::new()));
        amid_transfer(events, backing.clone()).map(|cluster| after(cluster, backing))
    });
    let mut outcomes = Vec::from_iter(stopped);
    outcomes.dedup();
    assert_eq!(outcomes, [[100, 100], [90, 110]]);
}

#[test]
fn dead_coordinator_blocks_no_reader() {
    assert_all_or_nothing(|mut cluster, _| {
        cluster.kill("node1").unwrap();
        first_two(&mut cluster)
    });
}

#[test]
fn listing_shows_no_half_commit() {
    let stopped = (0..).step_by(3).map_while(|events| {
        let mut cluster = cluster_of(3, small(1));
        cluster.put(b"account0", b"100", &RequestOptions::default()).unwrap();
        let mut rename = set(&[(1, 100)]);
        rename.writes.insert(account(0), KeyWrite::DELETE);
        let mut id = cluster.start(request(rename, Some("node1"))).unwrap();
        cluster.step_events(events);
        cluster.poll(&mut id).is_none().then_some(cluster)
    });
    let mut listings = Vec::from_iter(stopped.map(|cluster| cluster.keys(None).unwrap()));
    listings.dedup();
    assert_eq!(listings, [[b"account0"], [b"account1"]]);
}

#[test]
#[ignore = "slow"]
fn dead_coordinator_blocks_no_increment() {
    assert_all_or_nothing(|mut cluster, _| {
        cluster.kill("node1").unwrap();
        let increment = KeyAction::Change(KeyChange::Increment(1));
        cluster.call(KeyRequest::new(b"account1", increment, &RequestOptions::default()).unwrap()).unwrap();
        let [from, to] = first_two(&mut cluster);
        [from, to - 1]
    });
}

#[test]
#[ignore = "slow"]
fn replicas_finish_an_abandoned_transaction() {
    assert_all_or_nothing(|mut cluster, _| {
        cluster.kill("node1").unwrap();
        cluster.restart("node1").unwrap();
        cluster.advance_time(Duration::from_secs(25), &mut |_| {});
        assert!(!has_intents(&mut cluster));
        assert_eq!(cluster.count(), ACCOUNTS as u64, "a record is no key");
        assert_sound(&mut cluster);
        first_two(&mut cluster)
    });
}

#[test]
#[ignore = "slow"]
fn transaction_is_atomic_across_a_reopening() {
    assert_all_or_nothing(|cluster, backing| {
        drop(cluster);
        let (mut cluster, _) = Cluster::open(small(1), backing).unwrap();
        cluster.add_node("node4", 1.0).unwrap();
        first_two(&mut cluster)
    });
}

#[test]
fn oversized_transaction_sends_no_message() {
    let mut cluster = cluster_of(3, small(1));
    let before = cluster.trace_hash();
    let too_many = set(&Vec::from_iter((0..100_001).map(|index| (index, 0))));
    assert_eq!(cluster.call(request(too_many, None)).unwrap_err().code(), ErrorCode::TooLarge);
    assert_eq!((cluster.trace_hash(), cluster.count()), (before, 0));
}

#[test]
#[ignore = "slow"]
fn campaigns_with_transactions_are_clean() {
    for seed in 1..=10 {
        assert_eq!(play(&SeedPlan::draw(seed, Profile::Transactions, None, 300)).violation, None, "seed {seed}");
    }
}
