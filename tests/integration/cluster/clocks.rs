//! Large clock skew: clocks that jump back, run ahead, and are corrected.

use kvsim::simulator::{Error, HealScope, RequestOptions};
use kvsim::{Cluster, Level};
use kvsim_core::types::Duration;
use kvsim_sim::api::{KeyAction, KeyChange, KeyRequest};

use super::workload::assert_sound;
use super::{at, clear_unknown_to, cluster_of, fill, small};

const HOUR_US: i64 = 3_600_000_000;

fn via(name: &str, level: Level) -> RequestOptions {
    RequestOptions { via: Some(name.to_owned()), ..at(level) }
}

fn value(cluster: &mut Cluster, key: &str) -> Option<String> {
    let value = cluster.get(key.as_bytes(), &at(Level::Quorum)).unwrap().value?;
    Some(String::from_utf8(value.to_vec()).unwrap())
}

/// Writes `key` through each node in turn, and reads every write back.
fn write_through_all(cluster: &mut Cluster, key: &str) {
    for name in cluster.members().iter().rev() {
        cluster.put(key.as_bytes(), name.as_bytes(), &via(name, Level::Quorum)).unwrap();
        assert_eq!(value(cluster, key).as_ref(), Some(name), "{key}");
    }
}

/// Returns five nodes with ten keys and with floors. Their clocks are `us` microseconds ahead.
fn ahead_by(us: i64) -> Cluster {
    let mut cluster = cluster_of(5, small(1));
    cluster.rig().skew_all(us);
    fill(&mut cluster, 40);
    (10..40).for_each(|key| drop(cluster.delete(format!("key{key}"), &at(Level::All)).unwrap()));
    assert!(cluster.repair().unwrap().compared.tombstones > 0);
    cluster
}

#[test]
fn writes_succeed_after_step_back() {
    let mut cluster = ahead_by(HOUR_US);
    cluster.rig().skew_all(0);
    ["key1", "key11", "new"].into_iter().for_each(|key| write_through_all(&mut cluster, key));
    for name in cluster.members() {
        cluster.kill(&name).unwrap();
        cluster.restart(&name).unwrap();
    }
    cluster.advance(Duration::from_secs(5));
    ["key1", "key2", "newer"].into_iter().for_each(|key| write_through_all(&mut cluster, key));
    cluster.delete("key3", &at(Level::Quorum)).unwrap();
    assert_eq!(value(&mut cluster, "key3"), None);
    assert_eq!(cluster.inspect().metrics().anomalies.lost_to_skew, 0);
    assert_sound(&mut cluster);
}

#[test]
fn values_expire_after_step_back() {
    let mut cluster = ahead_by(HOUR_US);
    cluster.rig().skew_all(0);
    cluster
        .put(
            "key1",
            "brief",
            &RequestOptions { ttl: Some(Duration::SECOND.into()), ..at(Level::All) },
        )
        .unwrap();
    cluster.repair().unwrap();
    assert_eq!(value(&mut cluster, "key1").as_deref(), Some("brief"));
    cluster.advance(Duration::SECOND);
    assert_eq!(value(&mut cluster, "key1"), None);
}

fn put_for(cluster: &mut Cluster, key: &str, seconds: u64) {
    let options =
        RequestOptions { ttl: Some(Duration::from_secs(seconds).into()), ..at(Level::All) };
    cluster.put(key.as_bytes(), "brief", &options).unwrap();
}

#[test]
fn ttl_starts_over_at_a_step_back() {
    let mut cluster = ahead_by(HOUR_US);
    put_for(&mut cluster, "running", 5);
    put_for(&mut cluster, "renewed", 5);
    cluster.rig().skew_all(0);
    put_for(&mut cluster, "renewed", 10);
    cluster.advance(Duration::from_millis(4_900));
    assert!(value(&mut cluster, "running").is_some());
    cluster.advance(Duration::from_secs(2));
    assert_eq!(value(&mut cluster, "running"), None);
    assert!(value(&mut cluster, "renewed").is_some());
    assert_sound(&mut cluster);
}

#[test]
fn ttl_from_skewed_coordinator_expires() {
    let mut cluster = cluster_of(3, small(1));
    cluster.skew("node1", HOUR_US).unwrap();
    cluster
        .put(
            "apple",
            "1",
            &RequestOptions { ttl: Some(Duration::SECOND.into()), ..via("node1", Level::All) },
        )
        .unwrap();
    cluster.advance(Duration::from_secs(2));
    assert_eq!(cluster.inspect().keys(Some("node2")).unwrap().len(), 0);
    assert_sound(&mut cluster);
}

#[test]
fn ttl_survives_restart_with_earlier_clock() {
    let mut cluster = ahead_by(HOUR_US);
    put_for(&mut cluster, "before", 20);
    cluster.rig().skew_all(0);
    put_for(&mut cluster, "key1", 60);
    for name in cluster.members() {
        cluster.kill(&name).unwrap();
        cluster.restart(&name).unwrap();
    }
    assert!(value(&mut cluster, "before").is_some());

    cluster.advance(Duration::from_secs(21));
    assert_eq!(value(&mut cluster, "before"), None);
    assert!(
        value(&mut cluster, "key1").is_some(),
        "its TTL is of the new time, though its version is not"
    );
    assert_sound(&mut cluster);
}

#[test]
fn one_clock_jump_expires_nothing() {
    for us in [HOUR_US, -HOUR_US] {
        let mut cluster = cluster_of(3, small(1));
        cluster.rig().skew_all(2 * HOUR_US);
        put_for(&mut cluster, "apple", 60);
        for offset in [us, -20_000_000, 0] {
            cluster.skew("node1", 2 * HOUR_US + offset).unwrap();
            cluster.advance(Duration::from_secs(5));
        }
        assert_eq!(cluster.inspect().keys(Some("node1")).unwrap().len(), 1, "{us}");
    }
}

/// In their last 500 ms the old versions look like those of a clock that is a little ahead.
#[test]
fn catching_up_hides_no_write() {
    let mut cluster = ahead_by(2_000_000);
    cluster.rig().skew_all(0);
    cluster.advance(Duration::from_millis(1_600));
    (0..10).for_each(|key| write_through_all(&mut cluster, &format!("key{key}")));
    assert_eq!(cluster.inspect().metrics().anomalies.lost_to_skew, 0);
}

#[test]
fn read_repairs_a_version_from_the_future() {
    let mut cluster = cluster_of(3, small(1));
    cluster.rig().skew_all(HOUR_US);
    cluster.kill("node3").unwrap();
    cluster.put("apple", "1", &via("node1", Level::Quorum)).unwrap();
    cluster.kill("node1").unwrap();
    cluster.rig().skew_all(0);
    cluster.restart("node3").unwrap();
    assert_eq!(
        cluster.get("apple", &via("node3", Level::Quorum)).unwrap().repaired,
        ["node3".into()]
    );
}

#[test]
fn clear_deletes_versions_from_the_future() {
    let mut cluster = ahead_by(HOUR_US);
    cluster.rig().skew_all(0);
    cluster.clear_data().unwrap();
    assert_eq!(value(&mut cluster, "key1"), None);
    write_through_all(&mut cluster, "key1");
    assert_sound(&mut cluster);
}

#[test]
fn large_skew_affects_no_other_key() {
    let mut cluster = cluster_of(3, small(1));
    cluster.skew("node1", HOUR_US).unwrap();
    write_through_all(&mut cluster, "apple");
    write_through_all(&mut cluster, "apple");
    cluster.heal(HealScope::Clock);
    write_through_all(&mut cluster, "apple");
    for name in cluster.members() {
        assert!(
            cluster.put("pear", "1", &via(&name, Level::All)).unwrap().version.time
                <= cluster.now()
        );
    }
    assert_eq!(cluster.inspect().metrics().anomalies.lost_to_skew, 0);
    assert_sound(&mut cluster);
}

/// Cut off from the others, the node cannot know that its clock is wrong.
#[test]
fn recovered_future_version_blocks_no_write() {
    let mut cluster = cluster_of(3, small(1));
    cluster.skew("node1", HOUR_US).unwrap();
    cluster.partition(&[vec!["node1"], vec!["node2", "node3"]]).unwrap();
    cluster.put("apple", "1", &via("node1", Level::One)).unwrap();
    cluster.heal(HealScope::All);
    cluster.kill("node1").unwrap();
    cluster.restart("node1").unwrap();
    cluster.repair().unwrap();
    write_through_all(&mut cluster, "apple");
    let other = cluster.put("pear", "1", &via("node1", Level::All)).unwrap();
    assert!(other.version.time <= cluster.now());
    assert_sound(&mut cluster);
}

#[test]
fn clock_far_behind_loses_no_write() {
    let mut cluster = ahead_by(HOUR_US);
    cluster.skew("node1", 0).unwrap();
    for key in (0..10).map(|key| format!("key{key}")) {
        cluster.put(key.as_bytes(), "later", &via("node1", Level::Quorum)).unwrap();
        assert_eq!(value(&mut cluster, &key).as_deref(), Some("later"));
    }
}

/// The leader holds no copy of the key, and its own clock is behind the version.
#[test]
fn clear_covers_versions_that_the_leader_has_not_seen() {
    for ahead in [300_000, HOUR_US] {
        let mut cluster = cluster_of(5, small(1));
        cluster.advance(Duration::SECOND);
        let leader = cluster.inspect().leader().leader.unwrap();
        let mut keys = (0..100_u8).map(|key| ([key], cluster.locate([key]).unwrap().replicas));
        let (key, replicas) = keys.find(|(_, replicas)| !replicas.contains(&leader)).unwrap();

        cluster.skew(&replicas[0], ahead).unwrap();
        cluster.put(key, "old", &via(&replicas[0], Level::All)).unwrap();
        cluster.clear_data().unwrap();
        assert_eq!(cluster.get(key, &at(Level::All)).unwrap().value, None, "{ahead} us ahead");
    }
}

/// Only node3 has the version from the future, so a clear without it would miss that key.
#[test]
fn clear_needs_every_node() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 10);
    cluster.skew("node3", HOUR_US).unwrap();
    cluster.partition(&[vec!["node1", "node2"], vec!["node3"]]).unwrap();
    cluster.put("ahead", "1", &via("node3", Level::One)).unwrap();
    let error = cluster.clear_data().unwrap_err();
    let reason = "needs every node, but node3 does not respond; nothing was changed";
    assert!(error.to_string().ends_with(reason), "{error}");
    assert_eq!(cluster.inspect().count(), 11);

    cluster.heal(HealScope::Network);
    assert_eq!((cluster.clear_data().unwrap(), cluster.inspect().count()), (11, 0));
    assert_sound(&mut cluster);
}

/// The clear is far ahead of node3's clock. Had it succeeded without node3, it would delete what
/// node3 acknowledges next.
#[test]
fn write_after_a_successful_clear_is_kept() {
    let mut cluster = cluster_of(3, small(1));
    cluster.skew("node2", HOUR_US).unwrap();
    cluster.put("ahead", "1", &via("node2", Level::One)).unwrap();
    cluster.skew("node2", 0).unwrap();
    clear_unknown_to(&mut cluster, "node3");
    cluster.restart("node3").unwrap();
    cluster.clear_data().unwrap();

    cluster.partition(&[vec!["node1", "node2"], vec!["node3"]]).unwrap();
    cluster.put("later", "1", &via("node3", Level::One)).unwrap();
    cluster.heal(HealScope::All);
    cluster.advance(Duration::from_secs(10));
    assert_eq!(value(&mut cluster, "later").as_deref(), Some("1"));
    assert_sound(&mut cluster);
}

/// The next leader cannot tell the operator that nothing was changed.
#[test]
fn clear_that_loses_its_leader_is_indeterminate() {
    let mut cluster = cluster_of(3, small(1));
    fill(&mut cluster, 10);
    let leader = cluster.inspect().leader().leader.unwrap();
    clear_unknown_to(&mut cluster, &leader);
    assert_eq!(cluster.inspect().count(), 0);
}

/// node2 has a version from the future, and node3 a ballot that outvotes the put. That version is
/// no later write.
#[test]
fn outvoted_put_is_not_acknowledged_below_a_version_from_the_future() {
    let mut cluster = cluster_of(3, small(1));
    cluster.skew("node1", HOUR_US).unwrap();
    cluster.partition(&[vec!["node1", "node2"], vec!["node3"]]).unwrap();
    cluster.put("key", "1", &via("node1", Level::Quorum)).unwrap();
    cluster.kill("node1").unwrap();
    cluster.skew("node3", 1_300_000).unwrap();
    let increment = KeyAction::Change(KeyChange::Increment(1));
    let prepare = cluster
        .start(KeyRequest::new(b"key", increment, &via("node3", Level::Quorum)).unwrap())
        .unwrap();
    cluster.wait(prepare).unwrap_err();
    cluster.heal(HealScope::All);

    let error = cluster.put("key", "2", &via("node2", Level::Quorum)).unwrap_err();
    assert!(matches!(error, Error::Contended { may_have_written: true }), "{error}");
    cluster.put("key", "2", &via("node2", Level::Quorum)).unwrap();
    assert_eq!(value(&mut cluster, "key").as_deref(), Some("2"));
    assert_sound(&mut cluster);
}
