//! AV-2: the state that a cluster must reach by itself once its faults have ended, or have left it
//! a quorum.

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::ring::topology::TopologyRecord;
use kvsim_core::storage::store::Store;
use kvsim_core::types::{Entry, Invariant, Key, NodeId, TokenRange, Version, Violation};
use kvsim_sim::check::rules::{shown, shown_version};
use kvsim_sim::check::truth::believed;
use kvsim_sim::cluster::Cluster;
use kvsim_sim::cluster::view::WorldView;

/// Describes the first thing that background work has yet to do: elect a leader, end a ring change,
/// restore a node, deliver hints, make replicas equal, merge logs. It ignores the `absent` nodes,
/// and work that needs them.
pub(crate) fn unfinished_work(cluster: &Cluster, absent: &[String]) -> Option<Violation> {
    let world = &cluster.world_view();
    let present = present(world, absent);
    unfinished_tasks(cluster, absent)
        .or_else(|| present.iter().find_map(|node| difference(world, *node, &present)))
}

/// Like [`unfinished_work`], but the replicas may differ.
pub(crate) fn unfinished_tasks(cluster: &Cluster, absent: &[String]) -> Option<Violation> {
    let world = &cluster.world_view();
    let present = present(world, absent);
    if world.ring_names().is_empty() {
        // The last node has left, so there is nobody to elect.
        return None;
    }
    if !world.ready_leader().is_some_and(|leader| present.contains(&leader)) {
        return Some(Violation::new(Invariant::Av2, "the cluster", "no leader", "one"));
    }
    if world.topology.stage().is_some() || (absent.is_empty() && cluster.inspect().is_changing()) {
        return Some(Violation::new(
            Invariant::Av2,
            "the cluster",
            "an unfinished ring change",
            "none",
        ));
    }

    present.iter().find_map(|&node| {
        let (found, expected) = work_of(world, node, &present, absent)?;
        Some(Violation::new(Invariant::Av2, world.hosts.name(node), found, expected))
    })
}

fn present(world: &WorldView, absent: &[String]) -> Vec<NodeId> {
    let members = world.topology.record().members.iter();
    members
        .filter(|member| !absent.iter().any(|name| **name == *member.name))
        .map(|member| member.id)
        .collect()
}

/// Describes a running replica that lacks the newest version of a key, if that version `is_due`.
/// O(keys).
pub(crate) fn stale_replica(
    world: &WorldView,
    is_due: impl Fn(Version) -> bool,
) -> Option<Violation> {
    let mut due =
        world.hosts.newest_versions(&[]).into_iter().filter(|(_, newest)| is_due(*newest));
    due.find_map(|(key, newest)| {
        let is_stale = |node: &&NodeId| {
            let Some(replica) = world.hosts.sound_replica(**node) else { return false };
            match world.hosts.version_at(**node, &key) {
                Some(held) => held < newest,
                None => replica.knows_deleted(&key, newest).is_none(),
            }
        };
        let node = *world.topology.replicas(key.token()).as_slice().iter().find(is_stale)?;
        let subject = format!("{}: its copy of {}", world.hosts.name(node), shown(&key));
        let found = shown_version(world.hosts.version_at(node, &key));
        Some(Violation::new(Invariant::Av2, subject, found, newest))
    })
}

/// Returns true if no change or slow commit is in progress, and every node is up, settled and
/// believed alive.
pub(crate) fn is_at_rest(cluster: &Cluster) -> bool {
    let world = cluster.world_view();
    let all = || world.hosts.ids().copied();
    let is_believed = |node| {
        all().all(|observer| observer == node || world.hosts.is_believed_alive(observer, node))
    };
    let is_quiet = cluster.inspect().ring_change().is_none() && !world.has_slow_commit();
    is_quiet && all().all(|node| world.is_settled(node) && is_believed(node))
}

/// Returns true if all nodes that are up have the same view of the membership.
pub(crate) fn is_agreed(world: &WorldView) -> bool {
    let mut views = world.hosts.agents().map(|(_, agent)| believed(agent, world.monotonic()));
    views.next().is_none_or(|first| views.all(|view| view == first))
}

/// Returns true if the nodes other than `absent` are a majority of the voters and of every key's
/// replicas, in every topology that one of them may still use.
pub(crate) fn has_quorum_without(world: &WorldView, absent: &[String]) -> bool {
    let is_present = |node: &&NodeId| {
        !absent.contains(&world.hosts.name(**node)) && !world.hosts.is_down(**node)
    };
    let can_elect = |voters: &[NodeId]| {
        voters.is_empty() || 2 * voters.iter().filter(is_present).count() > voters.len()
    };
    let has_quorum = |record: &TopologyRecord| {
        // A ring with few members has fewer replicas than configured. During a change, the smaller
        // ring counts.
        let next = record.change.as_ref().map_or(usize::MAX, |(_, members)| members.len());
        let replicas = usize::from(record.replicas).min(record.members.len()).min(next);
        // In the worst case, all absent nodes are replicas of one key.
        2 * absent.len() < replicas && can_elect(&record.voters) && record.dead.is_empty()
    };

    let known = world
        .hosts
        .agents()
        .map(|(_, agent)| agent.election().committed().epoch())
        .min()
        .unwrap_or_default();
    let accepted = world
        .hosts
        .agents()
        .filter_map(|(_, agent)| agent.election().hard_state().accepted.as_ref());
    let mut open = accepted.filter(|accepted| accepted.topology.epoch() >= known);
    has_quorum(world.topology.record())
        && world.hosts.agents().all(|(_, agent)| !agent.election().has_lost_vote())
        && !may_need_departing_node(world, absent)
        // A witness may tell it at any time, and then it stops serving.
        && !world.hosts.has_unnoticed_loss()
        && open.all(|accepted| {
            has_quorum(accepted.topology.record()) && can_elect(&accepted.former)
        })
}

/// Returns true if the node that the ring change in progress would end without is `absent`, and may
/// have last copies: another node is absent or has lost data too. The change then has to wait.
fn may_need_departing_node(world: &WorldView, absent: &[String]) -> bool {
    let record = world.topology.record();
    let departing = record.leaver().map(|leaver| leaver.id).or(record.joiner());
    let has_lost_data = world.hosts.ids().any(|node| world.hosts.is_recovering(*node));
    departing.is_some_and(|node| absent.contains(&world.hosts.name(node)))
        && (absent.len() > 1 || has_lost_data)
}

/// Describes a running node that has an intent or a record of a transaction.
pub(crate) fn unfinished_transaction(world: &WorldView) -> Option<Violation> {
    world.hosts.processes().find_map(|(node, process)| {
        let (key, _) = process.replica().store().unfinished().pop_first()?;
        let found = format!("an intent or a record under {}", key.bytes().escape_ascii());
        Some(Violation::new(Invariant::Av2, world.hosts.name(node), found, "none"))
    })
}

/// Returns the found and the expected state of a node that has work left.
fn work_of(
    world: &WorldView,
    node: NodeId,
    present: &[NodeId],
    absent: &[String],
) -> Option<(&'static str, &'static str)> {
    let Some(process) = world.hosts.process(node) else { return Some(("it down", "it up")) };
    let replica = process.replica();
    // A sweep may wait for an absent node, and begin again.
    let must_end = |operation| operation != OperationId::BACKGROUND || absent.is_empty();
    if replica.topology_epoch() != world.topology.epoch() {
        Some(("it at another epoch", "the newest epoch"))
    } else if present.iter().any(|other| !world.hosts.is_believed_alive(node, *other)) {
        Some(("a live node dead in its view", "it alive"))
    } else if replica.is_recovering() && absent.is_empty() {
        Some(("it recovering", "it restored"))
    } else if replica.has_foreign_data() {
        Some(("keys that it does not own", "them handed over"))
    } else if process.node.operations().any(must_end) {
        Some(("an unfinished operation", "none"))
    } else if process.node.hints().iter().any(|(target, _)| present.contains(&target)) {
        Some(("undelivered hints", "none"))
    } else if world.slow_until(node) > Some(world.now) {
        Some(("unfinished disk I/O", "none"))
    } else if is_log_too_long(world, node, replica.store()) {
        Some(("a log that is mostly garbage", "a merged one"))
    } else {
        None
    }
}

/// Returns true if more than half of a log is garbage, apart from its youngest segments.
fn is_log_too_long(world: &WorldView, node: NodeId, store: &Store) -> bool {
    let bytes = store.stats().counters.log_bytes;
    let young = YOUNG_SEGMENTS * u64::from(world.test_options.segment_bytes);
    // The rest reads the whole store, which a short log does not need.
    if bytes <= young {
        return false;
    }

    let size = |(key, entry): (Key, Entry)| key.bytes().len() + entry.data_bytes();
    let data: usize = all_entries(store).map(|entry| size(entry) + RECORD_BYTES).sum();
    // A floor may have been written once for each range of the ring.
    let mut floors = store.floors(&[TokenRange::ALL]).len();
    if floors > 0 {
        floors += world.topology.ranges().filter(|(_, owners)| owners.contains(node)).count();
    }
    let live = (data + (floors + CONTROL_RECORDS) * RECORD_BYTES) as u64;
    bytes > young + 2 * live
}

/// Returns true if `node` has dropped this version of `key` by a floor that some clock has yet to
/// reach.
fn has_future_floor(world: &WorldView, node: NodeId, key: &Key, version: Version) -> bool {
    let floor =
        world.hosts.process(node).and_then(|process| process.replica().knows_deleted(key, version));
    floor.is_some_and(|floor| world.hosts.ids().any(|node| floor.time > world.now_at(*node)))
}

/// Returns true if `node` has purged `entry` in a repair that came before its expiry time, which
/// has passed by now. After a clock has stepped back, replicas end a TTL at different times, and
/// those that had not ended it keep the value until the next repair.
fn has_expired_since_floor(world: &WorldView, node: NodeId, key: &Key, entry: &Entry) -> bool {
    let Some(process) = world.hosts.process(node) else { return false };
    let Some(floor) = process.replica().knows_deleted(key, entry.version) else { return false };
    entry.expires.is_some_and(|expires| floor.time < expires && expires <= world.now)
}

/// Counts the values that replicas keep although [another has purged](has_expired_since_floor)
/// them.
pub(crate) fn values_to_drop(world: &WorldView) -> u64 {
    let stores = world.hosts.ids().filter_map(|node| world.hosts.store(*node));
    let is_purged = |(key, entry): &(Key, Entry)| {
        let mut replicas = world.topology.replicas(key.token()).as_slice().iter();
        replicas.any(|other| has_expired_since_floor(world, *other, key, entry))
    };
    stores.flat_map(all_entries).filter(is_purged).count() as u64
}

/// Describes an entry of `node` that differs on another replica: in version, value or expiry.
fn difference(world: &WorldView, node: NodeId, present: &[NodeId]) -> Option<Violation> {
    all_entries(world.hosts.store(node)?).find_map(|(key, entry)| {
        let held_by =
            |other: NodeId| world.hosts.store(other).and_then(|store| store.peek(&key).ok()?);
        let differs = |other: &&NodeId| match held_by(**other) {
            // Each replica turns an expired value into a tombstone in its own time.
            Some(held)
                if held.version == entry.version
                    && held.value.is_none() != entry.value.is_none() =>
            {
                held.visible(world.latest_clock()).or(entry.visible(world.latest_clock())).is_some()
            }
            Some(held) => held != entry,
            // A replica that has missed a floor from the future keeps its tombstones until that
            // time has come. A repair drops its values at once.
            None if entry.value.is_none()
                && has_future_floor(world, **other, &key, entry.version) =>
            {
                false
            }
            None if has_expired_since_floor(world, **other, &key, &entry) => false,
            // Only a repair with all nodes lets every replica drop what is deleted or has expired.
            None => entry.visible(world.now).is_some() || present.len() == world.hosts.ids().len(),
        };

        let replicas = world.topology.replicas(key.token()).as_slice().iter();
        let other =
            replicas.filter(|other| **other != node && present.contains(other)).find(differs)?;
        let found = match held_by(*other).map(|held| held.version) {
            Some(version) if version == entry.version => "another value or expiry".to_owned(),
            version => shown_version(version),
        };
        let subject = format!("{}: its copy of {}", world.hosts.name(*other), shown(&key));
        Some(Violation::new(
            Invariant::Av2,
            subject,
            found,
            format!("version {} as on {}", entry.version, world.hosts.name(node)),
        ))
    })
}

/// Returns the entries of a store; none if it cannot be read.
fn all_entries(store: &Store) -> impl Iterator<Item = (Key, Entry)> {
    store
        .entries(&[TokenRange::ALL], None, usize::MAX, usize::MAX)
        .unwrap_or_default()
        .0
        .into_iter()
}

/// The open segment and the one before it are not merged, and a third may have been closed since
/// the last maintenance.
const YOUNG_SEGMENTS: u64 = 3;
/// An upper bound on the size of a record without its key and value.
const RECORD_BYTES: usize = 128;
/// The topology, the vote and the other records about the node itself are as large as this many
/// small records.
const CONTROL_RECORDS: usize = 12;
