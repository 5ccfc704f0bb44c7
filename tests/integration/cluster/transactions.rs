//! Transactions of many clients at once, and of coordinators that die (KV-15).

use std::sync::Arc;

use kvsim::simulator::{ErrorCode, RequestOptions};
use kvsim::{Cluster, Time};
use kvsim_campaign::plan::SeedPlan;
use kvsim_campaign::profile::Profile;
use kvsim_campaign::seed_run::play;
use kvsim_core::storage::disk::MemoryDisk;
use kvsim_core::types::rng::Rng;
use kvsim_core::types::{Duration, Key};
use kvsim_sim::api::{Backend, Condition, KeyAction, KeyChange, KeyRequest, KeyWrite, Transaction};
use kvsim_sim::cluster::{Backing, ClusterConfig};

use super::hot_keys::{Load, set_latency};
use super::workload::assert_sound;
use super::{cluster_of, cluster_on, small};

const ACCOUNTS: usize = 8;

fn account(index: usize) -> Key {
    Key::new(format!("account{index}")).unwrap()
}

fn request(transaction: Transaction, via: Option<&str>) -> KeyRequest {
    KeyRequest::transaction(
        transaction,
        &RequestOptions { via: via.map(str::to_owned), ..Default::default() },
    )
    .unwrap()
}

fn set(balances: &[(usize, i64)]) -> Transaction {
    let write =
        |(index, balance): &(usize, i64)| (account(*index), KeyWrite::put(text(*balance), None));
    Transaction { writes: balances.iter().map(write).collect(), ..Transaction::default() }
}

fn text(balance: i64) -> Arc<[u8]> {
    balance.to_string().as_bytes().into()
}

fn number(value: &[u8]) -> i64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}

fn read_all() -> KeyRequest {
    request(
        Transaction { reads: (0..ACCOUNTS).map(account).collect(), ..Transaction::default() },
        None,
    )
}

/// Gives each account 100.
fn open_accounts(cluster: &mut Cluster) {
    cluster
        .call(request(set(&(0..ACCOUNTS).map(|index| (index, 100)).collect::<Vec<_>>()), None))
        .unwrap();
}

/// Reads the first two accounts by plain gets.
fn first_two(cluster: &mut Cluster) -> [i64; 2] {
    [0, 1].map(|index| {
        number(&cluster.get(account(index).bytes(), &Default::default()).unwrap().value.unwrap())
    })
}

fn has_intents(cluster: &mut Cluster) -> bool {
    let copies = (0..ACCOUNTS)
        .map(|index| cluster.inspection().unwrap().replica_copies(account(index).bytes()));
    copies.flat_map(Result::unwrap).any(|copy| copy.intent.is_some())
}

/// Each client reads all accounts in one transaction, and makes a transfer in the next. One node is
/// down half of the time.
#[test]
fn sum_is_right_in_every_read() {
    let mut cluster = cluster_of(5, small(1));
    open_accounts(&mut cluster);
    let mut rng = Rng::from_seed(1);

    let mut pending: Vec<_> = (0..4).map(|_| cluster.start(read_all()).unwrap()).collect();
    let (mut transfers, mut is_down) = (0, false);
    while transfers < 100 {
        assert!(cluster.now() < Time(60_000_000), "only {transfers} transfers have committed");
        if transfers >= 50 && !std::mem::replace(&mut is_down, true) {
            cluster.kill("node2").unwrap();
        }
        assert!(cluster.step());
        for id in &mut pending {
            let Some(answer) = cluster.clients().poll(*id) else { continue };
            let next = match answer.map(|report| report.into_committed().values) {
                Ok(values) if !values.is_empty() => {
                    let balances: Vec<_> =
                        values.iter().flatten().map(|(value, _)| number(value)).collect();
                    assert_eq!(balances.iter().sum::<i64>(), 100 * ACCOUNTS as i64, "{balances:?}");
                    let from = rng.below(ACCOUNTS as u64) as usize;
                    let to = (from + 1) % ACCOUNTS;
                    let conditions = [from, to]
                        .map(|index| (account(index), Condition::Value(text(balances[index]))));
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

/// Starts a transfer through node1, and returns the cluster after so many events. `None` if it has
/// ended by then.
fn amid_transfer(events: u64, backing: Backing) -> Option<Cluster> {
    let mut cluster = cluster_on(3, small(1), backing);
    open_accounts(&mut cluster);
    let id = cluster.start(request(set(&[(0, 90), (1, 110)]), Some("node1"))).unwrap();
    cluster.step_events(events);
    let is_running = cluster.clients().poll(id).is_none();
    if is_running { Some(cluster) } else { None }
}

/// Runs `after` on a cluster that is stopped after every third event of a transfer. Checks that the
/// balances which it returns are first the old ones, and from some event on the new ones.
fn assert_all_or_nothing(after: impl Fn(Cluster, Backing) -> [i64; 2]) {
    let stopped = (0..).step_by(3).map_while(|events| {
        let backing = Backing::Disk(Arc::new(MemoryDisk::new()));
        amid_transfer(events, backing.clone()).map(|cluster| after(cluster, backing))
    });
    let mut outcomes: Vec<_> = stopped.into_iter().collect();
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
        cluster.put("account0", "100", &RequestOptions::default()).unwrap();
        let mut rename = set(&[(1, 100)]);
        rename.writes.insert(account(0), KeyWrite::DELETE);
        let id = cluster.start(request(rename, Some("node1"))).unwrap();
        cluster.step_events(events);
        let is_running = cluster.clients().poll(id).is_none();
        if is_running { Some(cluster) } else { None }
    });
    let mut listings: Vec<_> =
        stopped.map(|cluster| cluster.inspect().keys(None).unwrap()).collect();
    listings.dedup();
    assert_eq!(listings, [[b"account0"], [b"account1"]]);
}

#[test]
fn dead_coordinator_blocks_no_increment() {
    assert_all_or_nothing(|mut cluster, _| {
        cluster.kill("node1").unwrap();
        let increment = KeyAction::Change(KeyChange::Increment(1));
        cluster
            .call(KeyRequest::new(b"account1", increment, &RequestOptions::default()).unwrap())
            .unwrap();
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
        cluster.advance_with_progress(Duration::from_secs(25), |_| {});
        assert!(!has_intents(&mut cluster));
        assert_eq!(cluster.inspect().count(), ACCOUNTS as u64, "a record is no key");
        assert_sound(&mut cluster);
        first_two(&mut cluster)
    });
}

#[test]
fn transaction_is_atomic_across_a_reopening() {
    assert_all_or_nothing(|cluster, backing| {
        drop(cluster);
        let (mut cluster, _) = Cluster::open(small(1), backing).unwrap();
        cluster.add_node("node4", 1.0).unwrap();
        first_two(&mut cluster)
    });
}

/// Returns `nodes` nodes with accounts, on a network with this latency.
fn slow_cluster(nodes: u32, latency_ms: f64, timeout: Duration) -> Cluster {
    let mut cluster = cluster_of(nodes, ClusterConfig { timeout, ..small(1) });
    open_accounts(&mut cluster);
    set_latency(&mut cluster, latency_ms);
    cluster
}

/// Returns a transfer that reads both of its accounts, and so takes all eleven round trips.
fn checked_transfer() -> KeyRequest {
    let conditions = [0, 1].map(|index| (account(index), Condition::Present)).into();
    request(Transaction { conditions, ..set(&[(0, 90), (1, 110)]) }, Some("node1"))
}

#[test]
fn commit_at_75_ms_fits_the_default_timeout() {
    let mut cluster = slow_cluster(5, 75.0, Duration::SECOND);
    for _ in 0..2 {
        cluster.call(checked_transfer()).unwrap();
    }
}

#[test]
fn readers_spare_a_slow_commit() {
    let mut cluster = slow_cluster(5, 300.0, Duration::from_secs(5));
    let id = cluster.start(checked_transfer()).unwrap();
    let mut answer = None;
    while answer.is_none() {
        cluster.start_get("account0", &RequestOptions::default()).unwrap();
        cluster.advance(Duration::from_millis(100));
        answer = cluster.clients().poll(id);
    }
    assert!(matches!(answer, Some(Ok(_))), "{answer:?}");
}

/// Each step takes longer than the time between two sweeps.
#[test]
fn sweeps_spare_a_slow_commit() {
    let mut cluster = slow_cluster(3, 2_500.0, Duration::from_secs(3_600));
    cluster.call(checked_transfer()).unwrap();
}

/// The deadline comes before the commit step, in it, or after it. No request and no sweep helps.
#[test]
fn clean_up_outlives_its_commit() {
    for (latency_ms, balances) in [(200.0, [100, 100]), (150.0, [90, 110]), (130.0, [90, 110])] {
        let mut cluster = slow_cluster(3, latency_ms, Duration::SECOND);
        drop(cluster.call(checked_transfer()));
        assert!(has_intents(&mut cluster));
        cluster.advance(Duration::from_secs(3));
        assert!(!has_intents(&mut cluster), "{latency_ms} ms");
        assert_eq!(first_two(&mut cluster), balances);
    }
}

/// Kills the coordinator of a transfer when it has placed its intents.
fn abandon_transfer(cluster: &mut Cluster) {
    cluster.start(checked_transfer()).unwrap();
    while !has_intents(cluster) {
        cluster.step();
    }
    cluster.kill("node1").unwrap();
    cluster.advance(Duration::from_secs(2));
    cluster.clients().take_answers();
}

/// No get lives long enough to read the key and the record, let alone to abort the transaction.
#[test]
fn clean_up_outlives_its_readers() {
    let mut cluster = slow_cluster(5, 200.0, Duration::SECOND);
    abandon_transfer(&mut cluster);
    let load = Load::reads(b"account0", 100);
    assert!(load.run(&mut cluster, 100) > 0);
    load.assert_plain(&mut cluster, 10);
}

#[test]
fn many_readers_share_one_clean_up() {
    let mut cluster = slow_cluster(5, 1.0, Duration::SECOND);
    abandon_transfer(&mut cluster);
    let load = Load { every: Duration::from_micros(200), ..Load::reads(b"account0", 1) };
    assert_eq!(load.run(&mut cluster, 500), 0);
    load.assert_plain(&mut cluster, 20);
}

/// All replicas sweep at once.
#[test]
fn rival_sweeps_end_on_a_slow_network() {
    for latency_ms in [150.0, 300.0] {
        let mut cluster = slow_cluster(5, latency_ms, Duration::from_secs(5));
        abandon_transfer(&mut cluster);
        cluster.advance(Duration::from_secs(30));
        assert!(!has_intents(&mut cluster), "{latency_ms} ms");
    }
}

#[test]
fn sweep_takes_few_keys_at_a_time() {
    let mut cluster = cluster_of(3, small(1));
    cluster
        .start(request(set(&(0..40).map(|index| (index, 1)).collect::<Vec<_>>()), Some("node1")))
        .unwrap();
    while !has_intents(&mut cluster) {
        cluster.step();
    }
    cluster.advance(Duration::MILLISECOND);
    cluster.kill("node1").unwrap();
    cluster.advance(Duration::from_secs(19));

    let mut most = 0;
    while has_intents(&mut cluster) {
        cluster.step();
        let tasks = cluster
            .world_view()
            .hosts
            .processes()
            .map(|(_, it)| it.node.tasks().filter(|task| !task.is_answered()).count())
            .max();
        most = most.max(tasks.unwrap());
    }
    assert!((1..=16).contains(&most), "{most}");
}

#[test]
fn oversized_transaction_sends_no_message() {
    let mut cluster = cluster_of(3, small(1));
    let before = cluster.inspect().event_hash();
    let too_many = set(&(0..100_001).map(|index| (index, 0)).collect::<Vec<_>>());
    assert_eq!(cluster.call(request(too_many, None)).unwrap_err().code(), ErrorCode::TooLarge);
    assert_eq!((cluster.inspect().event_hash(), cluster.inspect().count()), (before, 0));
}

#[test]
#[ignore = "slow"]
fn campaigns_with_transactions_are_clean() {
    for seed in 1..=10 {
        assert_eq!(
            play(&SeedPlan::draw(seed, Profile::Transactions, None, 300)).violation,
            None,
            "seed {seed}"
        );
    }
}
