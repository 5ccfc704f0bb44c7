//! Tests nodes whose wall clock is set back.

use super::*;
use crate::protocol::hlc::MAX_AHEAD;
use crate::protocol::message::Origin;

const HOUR: Duration = Duration::from_secs(3_600);

impl Net {
    fn set_clock_back(&mut self) {
        self.beginning = self.beginning - HOUR;
    }

    fn put_for(&mut self, key: &str, ttl: Duration) {
        let op = ClientOp::Put {
            value: Some(b"1".as_slice().into()),
            expires: Some(self.now().wall + ttl),
        };
        let operation = self.begin(1, key, op, Level::All);
        assert!(matches!(self.await_answer(operation), Ok(Outcome::Stored { .. })));
    }

    fn restart_all(&mut self) {
        for NodeId(id) in self.disks.keys().copied().collect::<Vec<_>>() {
            self.kill(id);
            self.start(id, Arc::new(Topology::empty(3, 16)), None);
        }
    }
}

#[test]
fn later_write_wins_through_any_node() {
    let mut net = Net::new(5, 1);
    assert!(net.put(5, "apple", "before", Level::Quorum));
    net.set_clock_back();
    for via in [4, 3, 2, 1, 5] {
        assert!(net.put(via, "apple", &via.to_string(), Level::Quorum));
        assert_eq!(net.get(1, "apple", Level::Quorum), Some(via.to_string()));
    }
}

#[test]
fn small_step_hides_no_write() {
    let mut net = Net::new(5, 1);
    net.nodes.values_mut().for_each(Node::share_clock);
    let replicas = *net.node(1).replica().topology().replicas(Key::new("apple").unwrap().token());
    let strangers: Vec<u32> = (1..=5).filter(|id| !replicas.contains(NodeId(*id))).collect();
    assert!(net.put(strangers[0], "apple", "before", Level::Quorum));
    net.beginning = net.beginning - Duration::from_millis(300);
    assert!(net.put(strangers[1], "apple", "after", Level::Quorum));
    assert_eq!(net.get(1, "apple", Level::Quorum).as_deref(), Some("after"));
}

/// The first request after the step comes before any timer, and its node has seen no version from
/// the future.
#[test]
fn first_request_detects_clock_step() {
    let mut net = Net::new(1, 1);
    let before = net.now().wall;
    net.set_clock_back();
    net.begin_get(1, "apple", Level::One);
    assert_eq!(net.node(1).local.clock.future(), Some(before));
}

#[test]
fn first_message_detects_clock_step() {
    let mut net = Net::new(3, 1);
    net.begin_get(2, "apple", Level::All);
    let request =
        take_messages(net.node(2)).into_iter().find(|envelope| envelope.to == NodeId(1)).unwrap();
    let before = net.now().wall;
    net.set_clock_back();
    let now = net.now();
    net.node(1).receive(&now, Box::new(request));
    assert_eq!(net.node(1).local.clock.future(), Some(before));
}

/// The coordinator is not a replica of the key, so it learns the version only from its read.
#[test]
fn put_follows_earlier_read() {
    let mut net = Net::new(5, 1);
    let replicas = *net.node(1).replica().topology().replicas(Key::new("apple").unwrap().token());
    let strangers: Vec<u32> = (1..=5).filter(|id| !replicas.contains(NodeId(*id))).collect();
    let now = net.now();
    let ahead = Version { time: now.wall + Duration::from_millis(300), ..Version::ZERO };
    net.node(strangers[0]).local.clock.observe(now.wall, ahead);
    assert!(net.put(strangers[0], "apple", "before", Level::Quorum));
    assert_eq!(net.get(strangers[1], "apple", Level::Quorum).as_deref(), Some("before"));
    assert!(net.put(strangers[1], "apple", "after", Level::Quorum));
    assert_eq!(net.get(1, "apple", Level::Quorum).as_deref(), Some("after"));
}

/// The step is too small for the node to notice, but it puts the clock's last version into the
/// future.
#[test]
fn clear_after_small_step_is_above_earlier_versions() {
    let mut net = Net::new(1, 1);
    let now = net.now();
    let ahead = Version { time: now.wall + Duration::from_millis(300), ..Version::ZERO };
    net.node(1).local.clock.observe(now.wall, ahead);
    net.beginning = net.beginning - Duration::from_millis(400);
    let now = net.now();
    assert!(net.node(1).local.clear_version(&now) > ahead);
}

#[test]
fn ttl_uses_monotonic_clock() {
    let mut net = Net::new(1, 1);
    net.node(1).share_clock();
    net.put_for("over", MOMENT);
    net.put_for("long", Duration::from_secs(4));
    net.put_for("short", Duration::from_secs(2));
    net.advance(Duration::SECOND);

    net.set_clock_back();
    net.begin_get(1, "over", Level::One);
    assert_eq!(net.value(1, "over"), None);
    net.put_for("after", Duration::from_secs(5));

    let left = |net: &Net| ["short", "long", "after"].map(|key| net.value(1, key).is_some());
    net.advance(Duration::SECOND - MOMENT);
    assert_eq!(left(&net), [true, true, true]);
    net.advance(MOMENT);
    assert_eq!(left(&net), [false, true, true]);
    net.advance(Duration::from_secs(2));
    net.restart_all();
    assert_eq!(left(&net), [false, false, true]);
}

/// The WAL's newest version was written while the clock was ahead, and says nothing about the age
/// of `apple`.
#[test]
fn ttl_starts_over_after_restart() {
    let mut net = Net::new(1, 1);
    net.put_for("apple", Duration::SECOND);
    net.beginning += HOUR;
    assert!(net.put(1, "pear", "1", Level::One));
    net.set_clock_back();
    net.set_clock_back();
    net.restart_all();
    net.advance(Duration::SECOND + MAX_AHEAD - MOMENT);
    assert!(net.value(1, "apple").is_some());
    net.advance(MOMENT);
    assert_eq!(net.value(1, "apple"), None);
}

#[test]
fn clock_overshoot_does_not_shorten_ttl() {
    let mut net = Net::new(1, 1);
    net.node(1).share_clock();
    net.put_for("apple", Duration::from_secs(60));
    for beginning in [BEGINNING + HOUR, BEGINNING - Duration::from_secs(5)] {
        net.beginning = beginning;
        net.begin_get(1, "pear", Level::One);
        net.advance(Duration::SECOND);
    }
    assert!(net.value(1, "apple").is_some());
}

/// A duplicate does not restart the TTL, and a late copy of an older version changes nothing.
#[test]
fn copied_future_value_gets_deadline() {
    for is_page in [false, true] {
        let mut net = Net::new(1, 1);
        let (key, mut entry) = net.apple();
        entry.version.time += HOUR;
        entry.expires = Some(entry.version.time + Duration::SECOND);
        let older = Entry {
            version: Version { time: entry.version.time - MOMENT, ..entry.version },
            ..entry.clone()
        };

        for entry in [older.clone(), entry.clone(), entry, older] {
            let (now, epoch, key) =
                (net.now(), net.node(1).replica().topology_epoch(), key.clone());
            let request = if is_page {
                Request::Absorb { epoch, floors: Vec::new(), entries: vec![(key, entry)] }
            } else {
                Request::Put { epoch, key, entry, origin: Origin::Hint }
            };
            net.node(1).serve(&now, NodeId(1), RequestId::Agent, &request);
            net.advance(Duration::from_millis(100));
        }

        net.advance(Duration::from_millis(1_200) - MOMENT);
        assert!(net.value(1, "apple").is_some());
        net.advance(MOMENT);
        assert_eq!(net.value(1, "apple"), None);
    }
}

#[test]
fn clear_covers_remote_future_versions() {
    let mut net = Net::new(5, 1);
    net.advance(Duration::from_secs(10));
    assert!(net.put(1, "apple", "1", Level::All));
    let written = net.now().wall;
    net.set_clock_back();
    net.restart_all();
    net.advance(Duration::from_secs(5));
    let now = net.now();
    for node in net.nodes.values_mut() {
        assert!(node.local.clear_version(&now).time > written, "{:?}", node.id());
    }
}
