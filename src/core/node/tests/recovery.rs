//! Nodes that lose data while other nodes rely on them.

use super::*;
use crate::storage::disk::ReadFault;
use crate::types::TokenRange;

/// Long enough for gossip, an election and a restore.
const SETTLED: Duration = Duration::from_secs(20);

impl Net {
    /// Simulates a power loss, and restarts the node from its synced data.
    pub(super) fn lose_power(&mut self, id: u32) {
        self.kill(id);
        self.process_disks[&NodeId(id)].power_loss().unwrap();
        self.boot += 1;
        self.start(id, Arc::new(Topology::empty(3, 16)), None);
    }

    /// Stops a node, and returns a copy of its disk.
    pub(super) fn back_up(&mut self, id: u32) -> MemoryDisk {
        self.kill(id);
        self.disks[&NodeId(id)].after_kill()
    }

    /// Starts a node that is down, on `disk` in place of its own.
    pub(super) fn start_on(&mut self, id: u32, disk: MemoryDisk) {
        self.disks.insert(NodeId(id), disk);
        self.start(id, Arc::new(Topology::empty(3, 16)), None);
    }

    pub(super) fn join(&mut self, id: u32) {
        self.start(id, Arc::new(Topology::empty(3, 16)), Some(1));
        let (now, leader) = (self.now(), self.leader());
        self.node(leader).lead(&now, Change::Add(member(id)));
        self.advance(Duration::from_secs(3));
    }

    /// Runs until `is_done`. Intercepts and returns the messages that match `is_held`.
    pub(super) fn hold_until(
        &mut self,
        is_held: impl Fn(&Envelope) -> bool,
        is_done: impl Fn(&Net) -> bool,
    ) -> Vec<Envelope> {
        let (mut held, until) = (Vec::new(), self.monotonic + SETTLED);
        loop {
            self.collect();
            held.extend(
                self.under_way
                    .extract_if(.., |_, envelope| is_held(envelope))
                    .map(|(_, envelope)| envelope),
            );
            if is_done(self) {
                return held.into_iter().map(|envelope| *envelope).collect();
            }
            assert!(self.step(until), "the awaited state never comes");
        }
    }

    /// Runs until a request to `node` that matches `is_wanted` is in flight, and returns a copy.
    fn await_request(&mut self, node: u32, is_wanted: fn(&Request) -> bool) -> Envelope {
        let find = |net: &Net| {
            let mut sent = net.under_way.values().filter(|envelope| envelope.to == NodeId(node));
            sent.find(
                |envelope| matches!(&envelope.body, Body::Request(request) if is_wanted(request)),
            )
            .cloned()
        };
        self.hold_until(|_| false, |net| find(net).is_some());
        *find(self).unwrap()
    }

    pub(super) fn deliver(&mut self, envelope: Envelope) {
        let now = self.now();
        self.node(envelope.to.0).receive(&now, Box::new(envelope));
    }

    pub(super) fn is_recovering(&self, id: u32) -> bool {
        self.nodes[&NodeId(id)].replica().is_recovering()
    }
}

fn is_fence(request: &Request) -> bool {
    matches!(request, Request::Fence { .. })
}

fn is_sync(request: &Request) -> bool {
    matches!(request, Request::Sync { .. })
}

/// The new run gets a duplicate of the fence, and then the end of a restore whose pages it has
/// lost.
#[test]
fn restore_survives_second_power_loss() {
    let mut net = Net::new(3, 8);
    assert!(net.put(1, "apple", "1", Level::All));
    net.lose_power(2);
    let fence = net.await_request(2, is_fence);
    net.await_request(2, is_sync);
    net.lose_power(2);
    assert_eq!(net.value(2, "apple"), None, "the copy was not synced");
    net.deliver(fence);
    net.hold_until(|_| false, |net| !net.is_recovering(2));
    assert_eq!(net.value(2, "apple").as_deref(), Some("1"));
}

/// The copy ends with a floor that covers both keys. If the new run accepted that floor, it would
/// refuse the lost key as deleted.
#[test]
fn join_recopies_after_power_loss() {
    let mut net = Net::new(1, 8);
    // The first page is synced with the donor's promises, so only a second one can be lost.
    net.node(1).set_limits(Limits { page_keys: 1, ..Limits::DEFAULT });
    assert!(net.put(1, "apple", "1", Level::All));
    assert!(net.put(1, "pear", "1", Level::All));
    let store = net.node(1).replica().store();
    let floor = store.peek(&Key::new("pear").unwrap()).unwrap().unwrap().version;
    store.raise_floor(store.epoch(), &[TokenRange::ALL], floor).unwrap();
    let keys_on_joiner = |net: &mut Net| net.node(2).replica().store().stats().keys;

    net.start(2, Arc::new(Topology::empty(3, 16)), Some(1));
    let now = net.now();
    net.node(1).lead(&now, Change::Add(member(2)));
    net.await_request(2, is_sync);
    net.lose_power(2);
    assert_eq!(keys_on_joiner(&mut net), 1, "the second page was not synced");

    net.advance(SETTLED);
    let ChangeOutcome::Complete(joined) = &net.ended[0] else { panic!("{:?}", net.ended) };
    assert_eq!(joined.pairs[&(NodeId(1), NodeId(2))].keys, 3, "the lost key arrived twice");
    assert_eq!(keys_on_joiner(&mut net), 2);
}

/// Node 2 gets a tombstone from a repair, then loses it in a power loss. The others must not purge
/// theirs.
#[test]
fn repair_does_not_trust_lost_tombstone() {
    let mut net = Net::new(3, 8);
    assert!(net.put(1, "apple", "1", Level::All));
    net.advance(Duration::SECOND);
    let second = net.back_up(2);
    let delete = net.begin(3, "apple", ClientOp::Delete, Level::Quorum);
    assert!(matches!(net.await_answer(delete), Ok(Outcome::Stored { .. })));
    // The hint for node 2 is lost with its coordinator.
    let third = net.back_up(3);
    net.start_on(3, third);
    net.start_on(2, second);
    net.advance(Duration::from_secs(3));
    assert!(net.value(2, "apple").is_some());

    let (now, leader) = (net.now(), net.leader());
    net.node(leader).lead(&now, Change::Repair);
    net.hold_until(|_| false, |net| net.value(2, "apple").is_none());
    net.lose_power(2);
    assert!(net.value(2, "apple").is_some(), "the tombstone was not synced");
    let changes = net.ended.len();
    net.hold_until(|_| false, |net| net.ended.len() > changes);
    let apple = Key::new(&b"apple"[..]).unwrap();
    assert!(net.node(1).replica().store().peek(&apple).unwrap().is_some(), "the tombstone stays");
    net.advance(SETTLED);
    assert_eq!([1, 2, 3].map(|id| net.value(id, "apple")), [None, None, None]);
    assert!(!net.is_recovering(2));
}

/// Node 2 acknowledges a put, loses it, and is restored from nodes 1 and 3. Only then does the put
/// reach node 3. The acknowledgement of node 2 reaches the coordinator early, or as late as it can.
#[test]
fn lost_acknowledgement_does_not_count_after_restore() {
    for is_late in [false, true] {
        let mut net = Net::new(4, 8);
        let topology = net.node(1).replica().topology();
        let is_elsewhere =
            |key: &String| !topology.replicas(Key::new(key).unwrap().token()).contains(NodeId(4));
        let key = (0..).map(|number| format!("key{number}")).find(is_elsewhere).unwrap();
        let (now, put, op) = (
            net.now(),
            OperationId(1),
            ClientOp::Put { value: Some(b"1"[..].into()), expires: None },
        );
        let deadline = now.monotonic + SETTLED;

        net.node(4).request(
            &now,
            put,
            ClientRequest {
                key: Key::new(&key).unwrap(),
                op,
                level: Level::Quorum,
                cache: CacheMode::Fill,
                deadline,
            },
        );

        let is_put_to = |envelope: &Envelope, nodes: &[u32]| {
            matches!(envelope.body, Body::Request(Request::Put { .. }))
                && nodes.contains(&envelope.to.0)
        };
        let is_ack =
            |envelope: &Envelope| matches!(envelope.body, Body::Answer(Ok(Reply::Stored { .. })));
        let held = net.hold_until(
            |it| is_put_to(it, &[1, 3]) || is_ack(it),
            |net| net.value(2, &key).is_some(),
        );
        let (mut acks, puts): (Vec<_>, Vec<_>) = held.into_iter().partition(is_ack);
        assert_eq!(acks.len(), 1);

        if !is_late {
            net.deliver(acks.remove(0));
        }
        net.lose_power(2);
        net.hold_until(|it| is_put_to(it, &[1, 2, 3]), |net| !net.is_recovering(2));
        assert_eq!(net.value(2, &key), None);

        // From now on the put reaches only node 3, which is not a quorum.
        puts.into_iter().filter(|put| put.to == NodeId(3)).for_each(|put| net.deliver(put));
        net.hold_until(|it| is_put_to(it, &[1, 2]), |net| net.value(3, &key).is_some());
        acks.into_iter().for_each(|ack| net.deliver(ack));
        let later = net.monotonic + Duration::SECOND;
        net.hold_until(|it| is_put_to(it, &[1, 2]), |net| net.monotonic > later);
        assert!(
            !net.answers.contains_key(&put),
            "one copy was taken for a quorum; late: {is_late}"
        );
        assert!(matches!(net.await_answer(put), Ok(Outcome::Stored { .. })));
    }
}

/// The first node's WAL is truncated to when the node was still alone, and records that loss.
#[test]
fn rolled_back_founder_waits_for_peers() {
    let mut net = Net::new(1, 8);
    assert!(net.put(1, "apple", "old", Level::Quorum));
    let early = net.disks[&NodeId(1)].after_kill();
    net.join(2);
    net.join(3);
    assert!(net.put(2, "apple", "new", Level::All));
    let others = [2, 3].map(|id| (id, net.back_up(id)));
    net.kill(1);
    net.start_on(1, early);
    net.node(1).replica().mark_rolled_back().unwrap();
    net.node(1).replica().store().sync().unwrap();
    let damaged = net.back_up(1);
    net.start_on(1, damaged);

    net.advance(SETTLED);
    assert!(!net.node(1).agent().election().is_leader());
    assert!(!net.put(1, "plum", "alone", Level::Quorum));
    assert_eq!(net.value(1, "plum"), None);
    let get = net.begin_get(1, "apple", Level::One);
    assert!(matches!(net.await_answer(get), Ok(Outcome::Failed(_))));

    others.into_iter().for_each(|(id, disk)| net.start_on(id, disk));
    net.advance(SETTLED);
    assert_eq!(net.value(1, "apple").as_deref(), Some("new"));
    // It votes again: without it, the last node could not be elected.
    let leader = net.leader();
    net.kill(if leader == 1 { 2 } else { leader });
    net.advance(SETTLED);
    net.leader();
    assert_eq!(net.get(1, "apple", Level::Quorum).as_deref(), Some("new"));
}

/// Node 2 is the only live replica that acknowledged the new value, and is restored from an older
/// backup.
#[test]
fn rollback_to_backup_is_detected() {
    let mut net = Net::new(3, 8);
    assert!(net.put(1, "apple", "old", Level::All));
    let backup = net.back_up(2);
    net.start_on(2, backup.after_kill());
    let third = net.back_up(3);

    assert!(net.put(1, "apple", "new", Level::Quorum));
    let first = net.back_up(1);
    net.start_on(3, third);
    net.advance(Duration::SECOND);

    net.kill(2);
    net.start_on(2, backup);

    // Both reads begin before any gossip.
    for get in [2, 3].map(|via| net.begin_get(via, "apple", Level::Quorum)) {
        let answer = net.await_answer(get);
        assert!(!matches!(answer, Ok(Outcome::Found { .. })), "{answer:?}");
    }
    assert!(net.is_recovering(2));
    assert!(net.node(2).agent().election().has_lost_vote());

    net.start_on(1, first);
    net.advance(SETTLED);
    assert_eq!(net.value(2, "apple").as_deref(), Some("new"));
    assert_eq!(net.node(2).replica().condition(), Default::default());
}

/// The leader may have counted pages that the old run confirmed, but that were lost in the
/// rollback.
#[test]
fn rolled_back_node_becomes_a_new_run() {
    let mut net = Net::new(3, 8);
    let (now, old) = (net.now(), net.node(2).run());
    net.node(2).on_rolled_back(&now, NodeId(1));
    assert_ne!(net.node(2).run(), old);
}

#[test]
fn detected_rollback_survives_a_crash() {
    let mut net = Net::new(3, 8);
    let now = net.now();
    net.node(2).on_rolled_back(&now, NodeId(1));
    assert_eq!(net.node(2).begin_commit(), Some(Durability::Synced));
    net.node(2).commit(|| now);
    let disk = net.back_up(2);
    net.start_on(2, disk);
    assert!(net.is_recovering(2));
    assert!(!net.node(2).replica().store().has_lost_only_unsynced(), "taken for a power loss");
    assert!(net.node(2).agent().election().has_lost_vote());
}

/// Covers both process restarts and power losses.
#[test]
fn restart_is_not_mistaken_for_rollback() {
    let mut net = Net::new(3, 8);
    for round in 0..6 {
        // An idle node restarts exactly at the mark that its peers know. A busy one loses more
        // records in a power loss than it logs at startup.
        let puts = if round < 2 { 0 } else { 5 };
        for _ in 0..puts {
            assert!(net.put(1, "apple", "1", Level::Quorum));
        }
        if round % 2 == 0 {
            net.lose_power(2);
        } else {
            let disk = net.back_up(2);
            net.start_on(2, disk);
        }
        let until = net.monotonic + Duration::from_secs(3);
        let is_accusation = |envelope: &Envelope| matches!(envelope.body, Body::RolledBack { .. });
        assert!(net.hold_until(is_accusation, |net| net.monotonic > until).is_empty());
    }
}

#[test]
fn node_with_lost_vote_is_not_appointed() {
    let topology = Net::new(3, 1).node(1).replica().topology();
    let health = |node| MemberHealth {
        is_up: node != NodeId(3),
        has_lost_vote: node == NodeId(1),
        ..MemberHealth::UP
    };
    assert_eq!(appointment(&topology, &[NodeId(3)].into(), &health).unwrap().voters, [NodeId(2)]);
}

#[test]
fn idle_node_retries_a_failed_merge() {
    let mut net = Net::new(1, 1);
    net.process_disks[&NodeId(1)].fail_reads(ReadFault::Error);
    for _ in 0..40 {
        assert!(net.put(1, "apple", &".".repeat(SEGMENT as usize / 4), Level::One));
    }
    net.advance(Duration::SECOND);
    let log_bytes = |net: &mut Net| net.node(1).replica().store().stats().counters.log_bytes;
    let before = log_bytes(&mut net);

    net.process_disks[&NodeId(1)].fail_reads(ReadFault::None);
    net.advance(Duration::from_secs(2));
    assert!(log_bytes(&mut net) < before / 2);
}
