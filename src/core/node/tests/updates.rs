//! Tests updates combined with power losses, floors and clears. `protocol/operation/scripts` tests
//! their rounds.

use super::*;
use crate::protocol::message::Origin;
use crate::storage::disk::ReadFault;
use crate::types::{Intent, KeyChange, Lineage, RangeFloor, TransactionId};

fn apple() -> Key {
    Key::new("apple").unwrap()
}

fn at(time: u64) -> Version {
    Version { time: BEGINNING + Duration::from_micros(time), ..Version::ZERO }
}

fn entry(text: &str, time: u64) -> Entry {
    Entry::new(Some(text.as_bytes().into()), at(time), None)
}

/// Returns a value written at `id`, as rewritten unchanged by an update at `time`.
fn rewritten(id: u64, time: u64) -> Entry {
    Entry { lineage: Some(Lineage::new(at(id))), ..entry("old", time) }
}

impl Net {
    /// Has one replica serve a request that `make` builds for its epoch.
    pub(super) fn ask(
        &mut self,
        id: u32,
        make: impl FnOnce(Epoch) -> Request,
    ) -> Result<Reply, Refusal> {
        let replica = self.node(id).replica();
        let Staged { reply, durability } =
            replica.stage(BEGINNING, &make(replica.topology_epoch()))?;
        replica.commit(durability).map(|()| reply)
    }

    fn prepare(&mut self, id: u32, time: u64) -> Result<Reply, Refusal> {
        self.ask(id, |epoch| Request::Prepare { epoch, key: apple(), ballot: at(time) })
    }

    /// Stores an entry on one replica, and returns the ballot in its reply.
    fn store(&mut self, id: u32, entry: Entry, origin: Origin) -> Result<Version, Refusal> {
        let reply = self.ask(id, |epoch| Request::Put { epoch, key: apple(), entry, origin })?;
        let Reply::Stored { ballot, .. } = reply else { panic!("{reply:?}") };
        Ok(ballot)
    }

    fn begin_increment(&mut self, via: u32) -> OperationId {
        self.begin(
            via,
            "apple",
            ClientOp::Change { change: KeyChange::Increment(1), expires: None },
            Level::Quorum,
        )
    }
}

#[test]
fn ballot_survives_a_power_loss() {
    let mut net = Net::new(3, 1);
    net.prepare(2, 20).unwrap();
    net.lose_power(2);
    assert!(net.is_recovering(2));
    assert_eq!(net.store(2, entry("late", 10), Origin::Client).unwrap(), at(20));
    assert!(matches!(net.prepare(2, 30), Err(Refusal::Recovering)));
}

#[test]
fn ballot_outlives_a_put() {
    let mut net = Net::new(1, 1);
    net.prepare(1, 20).unwrap();
    assert_eq!(
        [30, 10].map(|time| net.store(1, entry("plain", time), Origin::Client).unwrap()),
        [at(20); 2]
    );
}

#[test]
fn joining_node_copies_the_ballot() {
    let mut net = Net::new(1, 1);
    net.prepare(1, 20).unwrap();
    net.join(2);
    assert_eq!(net.store(2, entry("late", 10), Origin::Client).unwrap(), at(20));
}

#[test]
fn floor_takes_over_from_a_ballot() {
    let mut net = Net::new(1, 1);
    net.prepare(1, 20).unwrap();
    net.store(1, rewritten(5, 20), Origin::Accept).unwrap();
    net.prepare(1, 30).unwrap();
    let ranges: Arc<[TokenRange]> = [TokenRange::ALL].into();
    net.ask(1, |epoch| Request::RaiseFloor { epoch, ranges, version: at(40) }).unwrap();

    assert_eq!(net.node(1).replica().store().peek(&apple().ballot()).unwrap(), None);
    assert_eq!(
        net.store(1, entry("late", 10), Origin::Client).unwrap(),
        at(20),
        "the accepted ballot remains"
    );
    assert!(matches!(
        net.store(1, rewritten(5, 30), Origin::Accept),
        Err(Refusal::BelowFloor { .. })
    ));
    assert!(matches!(net.prepare(1, 35), Err(Refusal::BelowFloor { .. })));
}

/// An update at 20 has won against one at 10, and a plain put has followed.
#[test]
fn late_accept_gets_no_vote_below_floor() {
    let mut net = Net::new(1, 1);
    net.prepare(1, 20).unwrap();
    net.store(1, entry("plain", 30), Origin::Client).unwrap();
    let ranges: Arc<[TokenRange]> = [TokenRange::ALL].into();
    net.ask(1, |epoch| Request::RaiseFloor { epoch, ranges, version: at(40) }).unwrap();

    for origin in [Origin::Accept, Origin::ReadRepair] {
        assert!(net.store(1, rewritten(10, 10), origin).unwrap() > at(10), "{origin:?}");
    }
    assert_eq!(
        net.store(1, entry("late", 10), Origin::Client).unwrap(),
        Version::ZERO,
        "it counts as overwritten"
    );
}

#[test]
fn inherited_floor_drops_no_ballot() {
    let mut net = Net::new(1, 1);
    net.store(1, entry("deleted", 10), Origin::Client).unwrap();
    net.prepare(1, 30).unwrap();
    let store = net.node(1).replica().store();
    store
        .inherit(
            store.epoch(),
            &[RangeFloor { range: TokenRange::ALL, floor: at(20), promised: at(20) }],
        )
        .unwrap();
    assert_eq!((store.peek(&apple()).unwrap(), store.key_ballot(&apple())), (None, at(30)));
}

#[test]
fn old_ballot_takes_no_value_along() {
    let mut net = Net::new(1, 1);
    net.prepare(1, 10).unwrap();
    net.store(1, entry("new", 30), Origin::Client).unwrap();
    let store = net.node(1).replica().store();
    store
        .inherit(
            store.epoch(),
            &[RangeFloor { range: TokenRange::ALL, floor: at(20), promised: at(20) }],
        )
        .unwrap();
    assert_eq!(net.value(1, "apple").as_deref(), Some("new"));
}

/// An update has stored the value again above the clear. It reaches node 1 before the clear, and
/// node 2 after it.
#[test]
fn clear_deletes_a_rewritten_value() {
    let mut net = Net::new(3, 1);
    net.store(1, rewritten(10, 30), Origin::Accept).unwrap();
    let (now, leader) = (net.now(), net.leader());
    net.node(leader).lead(&now, Change::Clear(at(20)));
    net.advance(Duration::from_millis(100));
    net.store(2, rewritten(10, 30), Origin::ReadRepair).unwrap();
    assert_eq!([1, 2].map(|id| net.value(id, "apple")), [None, None]);
}

#[test]
fn failed_read_lets_no_value_outlive_a_clear() {
    // The clear reads the value twice.
    for good in 0..2 {
        let mut net = Net::new(1, 1);
        net.store(1, rewritten(10, 30), Origin::Accept).unwrap();
        let known = net.node(1).replica().topology();
        let mut record = known.next_record();
        record.cleared_before = at(20);
        let fence = Request::Fence { topology: Arc::new(Topology::new(record)) };

        net.process_disks[&NodeId(1)].fail_reads_after(good, ReadFault::Error);
        let first = net.node(1).replica().stage(Time(0), &fence).is_ok();
        net.process_disks[&NodeId(1)].fail_reads(ReadFault::None);
        let is_adopted = first || net.node(1).replica().stage(Time(0), &fence).is_ok();
        assert!(!is_adopted || net.value(1, "apple").is_none(), "after {good} good reads");
    }
}

#[test]
fn deadline_outlasts_a_failed_read() {
    let mut net = Net::new(1, 1);
    let ahead = net.now().wall + Duration::from_secs(3_600);
    let entry = Entry {
        version: Version { time: ahead, ..at(30) },
        expires: Some(ahead + Duration::from_millis(300)),
        ..rewritten(10, 30)
    };
    net.store(1, entry, Origin::ReadRepair).unwrap();

    // Startup sets deadlines for values with future versions.
    net.kill(1);
    net.start(1, Arc::new(Topology::empty(3, 16)), None);

    net.process_disks[&NodeId(1)].fail_reads(ReadFault::Error);
    net.advance(Duration::SECOND);
    net.process_disks[&NodeId(1)].fail_reads(ReadFault::None);
    assert!(net.value(1, "apple").is_some());

    net.advance(Duration::SECOND);
    assert_eq!(net.value(1, "apple"), None);
}

#[test]
fn expiry_keeps_the_lineage() {
    let mut net = Net::new(1, 1);
    net.store(1, Entry { expires: Some(at(40).time), ..rewritten(10, 30) }, Origin::Accept)
        .unwrap();
    net.ask(1, |epoch| Request::Expire { epoch, by: at(50).time }).unwrap();
    assert_eq!(
        net.node(1).replica().store().peek(&apple()).unwrap(),
        Some(rewritten(10, 30).without_value())
    );
}

#[test]
fn dead_coordinator_blocks_no_request() {
    let mut net = Net::new(3, 1);
    assert!(net.put(1, "apple", "5", Level::All));
    net.begin_increment(1);
    let has_prepared =
        |net: &Net| net.nodes.values().all(|it| it.replica().store().key_ballot(&apple()) > at(0));
    net.hold_until(|sent| matches!(sent.body, Body::Answer(_)), has_prepared);
    net.kill(1);
    assert_eq!(net.get(2, "apple", Level::Quorum).as_deref(), Some("5"));
    let increment = net.begin_increment(3);
    assert!(matches!(net.await_answer(increment), Ok(Outcome::Stored { .. })));
    assert_eq!(net.value(3, "apple").as_deref(), Some("6"));
}

/// The transaction may have validated already. If it could still commit, the old value would be a
/// stale read.
#[test]
fn get_aborts_a_pending_transaction() {
    let mut net = Net::new(1, 1);
    let transaction = TransactionId::new(at(20), apple().token());
    let record = Key::record(transaction);
    let pending = entry("\0", 20);
    net.ask(1, |epoch| Request::Put {
        epoch,
        key: record.clone(),
        entry: pending,
        origin: Origin::Client,
    })
    .unwrap();
    let intent = Intent { transaction, value: entry("new", 30).value, expires: None };
    let lineage = Some(Lineage::new(at(10)).with_intent(Some(intent)));
    net.store(1, Entry { lineage, ..entry("old", 30) }, Origin::Accept).unwrap();

    assert_eq!(net.get(1, "apple", Level::Quorum).as_deref(), Some("old"));
    assert_eq!(net.node(1).replica().store().peek(&record).unwrap().unwrap().value, None);
}

#[test]
fn corrupt_record_blocks_a_key_until_it_is_put() {
    let mut net = Net::new(1, 1);
    let transaction = TransactionId::new(at(20), apple().token());
    let key = Key::record(transaction);
    let corrupt = entry("corrupt", 20);
    net.ask(1, |epoch| Request::Put { epoch, key, entry: corrupt, origin: Origin::Client })
        .unwrap();
    let intent = Intent { transaction, value: entry("new", 30).value, expires: None };
    let lineage = Some(Lineage::new(at(10)).with_intent(Some(intent)));
    net.store(1, Entry { lineage, ..entry("old", 30) }, Origin::Accept).unwrap();

    // Several sweeps find the transaction, and leave it alone.
    net.advance(Duration::from_secs(40));
    let held = net.node(1).replica().store().peek(&apple()).unwrap().unwrap();
    assert!(held.intent().is_some(), "{held:?}");

    assert!(net.put(1, "apple", "1", Level::Quorum));
    assert_eq!(net.get(1, "apple", Level::Quorum).as_deref(), Some("1"));
}

#[test]
fn large_entry_slows_the_retries() {
    let prepares = |bytes: usize| {
        let mut net = Net::new(3, 1);
        assert!(net.put(1, "apple", &"1".repeat(bytes), Level::All));
        net.begin_increment(1);
        let end = net.monotonic + Duration::from_millis(900);
        let is_prepare =
            |sent: &Envelope| matches!(sent.body, Body::Request(Request::Prepare { .. }));
        net.hold_until(is_prepare, |net| net.monotonic >= end).len()
    };
    assert!(prepares(1) > 30);
    assert_eq!(prepares(8 << 20), 2);
}

#[test]
fn queued_update_ends_at_its_deadline() {
    let mut net = Net::new(3, 1);
    net.lost_percent = 100;
    let [first, second] = [(); 2].map(|()| net.begin_increment(1));
    assert!(matches!(net.await_answer(first), Ok(Outcome::Failed(_))));
    assert_eq!(net.await_answer(second), Ok(Outcome::Contended { may_have_written: false }));
    assert!(!net.node(1).coordinator.has_queued_updates());
}
