//! Waiting for a leader, or for a ring change to finish.
//!
//! An admin command runs as a [job](super::job::AdminJob), which calls the `poll_` functions
//! between simulated events. They return `Pending` until the wait has succeeded, has timed out in
//! virtual time, or cannot succeed without the operator.

use std::collections::BTreeSet;
use std::task::{Poll, ready};

use kvsim_core::protocol::election::ELECTION_BOUND;
use kvsim_core::types::{Duration, NodeId, Time};

use crate::api::Error;
use crate::cluster::Cluster;
use crate::world::host::Host;
use crate::world::observation::ChangeOrigin;

/// The longest wait for a change: enough virtual time to copy any amount of data that fits into
/// memory.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);
/// The longest wait for a change that makes no progress while clients overload a node. It may make
/// none for as long as they run.
const OVERLOAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The longest wait for a leader: twice the time that a connected majority needs to elect one.
pub(in crate::cluster) const LEADER_TIMEOUT: Duration = ELECTION_BOUND.times(2);

/// The retry interval for a command that a node cannot accept yet: one gossip round.
const RETRY_EVERY: Duration = Duration::from_millis(100);

/// The start times of a wait's timeouts.
#[derive(Debug)]
pub(in crate::cluster) struct WaitTimer {
    /// The start of the whole wait.
    pub(in crate::cluster) since: Time,
    /// The last time at which a leader was running a change.
    last_led: Time,
    /// The highest percent done of that change, and the time at which it first got that far.
    percent: u8,
    last_progress: Time,
    /// The start of the current wait for a leader, while a job is queued.
    leaderless_since: Option<Time>,
    /// The earliest time at which to ask a node again.
    retry_at: Time,
}

impl WaitTimer {
    pub(in crate::cluster) fn new(now: Time) -> WaitTimer {
        WaitTimer {
            since: now,
            last_led: now,
            percent: 0,
            last_progress: now,
            leaderless_since: None,
            retry_at: now,
        }
    }

    /// Returns true if it is time to ask a node again, and then begins the next retry interval.
    pub(super) fn try_begin_retry(&mut self, now: Time) -> bool {
        let is_due = now >= self.retry_at;
        if is_due {
            self.retry_at = now + RETRY_EVERY;
        }
        is_due
    }
}

/// Runs events until a leader can propose. Returns E204 if none is elected, and E120 as soon as a
/// disk is full.
pub(in crate::cluster) fn await_leader(cluster: &mut Cluster) -> Result<NodeId, Error> {
    let since = cluster.world.now;
    cluster.run_until(|cluster| match cluster.world.hosts.values().find_map(Host::full_disk) {
        Some(full) => Poll::Ready(Err(full.into())),
        None => poll_leader(cluster, since),
    })
}

/// Waits for a leader that can propose. Returns E204 at once if too few voters are left for a
/// majority, and otherwise after the timeout.
fn poll_leader(cluster: &Cluster, since: Time) -> Poll<Result<NodeId, Error>> {
    let world = &cluster.world;
    match world.ready_leader() {
        Some(leader) => Poll::Ready(Ok(leader)),
        None if world.missing_voters().is_empty() && may_wait(cluster, since) => Poll::Pending,
        None => Poll::Ready(Err(cluster.changes.no_leader(world))),
    }
}

/// Waits for a leader that runs no change. Returns E301 if the running change does not end in time.
pub(super) fn poll_idle_leader(
    cluster: &mut Cluster,
    timer: &mut WaitTimer,
) -> Poll<Result<NodeId, Error>> {
    if cluster.world.hosts.is_empty() {
        return Poll::Ready(Err(Error::NoNodes));
    }

    let leaderless_since = *timer.leaderless_since.get_or_insert(cluster.world.now);
    let leader = ready!(poll_leader(cluster, leaderless_since))?;
    timer.leaderless_since = None;

    // If an earlier job's repair was lost with its leader, it is restarted and goes first.
    cluster.retry_lost_repair();
    if cluster.changes.is_idle() && cluster.world.takes_commands(leader) {
        return Poll::Ready(Ok(leader));
    }

    if may_wait(cluster, timer.since) && cluster.changes.blocked(&cluster.world).is_none() {
        Poll::Pending
    } else {
        Poll::Ready(Err(cluster.changes.busy(&cluster.world)))
    }
}

/// Waits until `leader` knows from gossip which of the `leavers` are up and which are down. The
/// leader accepts or refuses their removal by what it believes, which may be outdated.
pub(super) fn poll_gossip(
    cluster: &Cluster,
    leader: NodeId,
    leavers: &BTreeSet<NodeId>,
    since: Time,
) -> Poll<Result<(), Error>> {
    let world = &cluster.world;
    let Some(process) = world.hosts.process(leader) else { return Poll::Pending };
    let is_misjudged = |id: &NodeId| {
        let belief = process.node.view().health_of(&world.time_at(leader), *id);
        let is_up = !world.hosts.is_down(*id);
        belief.is_suspect || belief.is_up != is_up
    };
    let Some(id) = leavers.iter().copied().find(is_misjudged) else { return Poll::Ready(Ok(())) };
    if may_wait(cluster, since) {
        return Poll::Pending;
    }

    let name = world.hosts.name(id);
    if world.hosts.is_down(id) {
        Poll::Ready(Err(Error::LeavingNodeSuspect { label: name }))
    } else {
        Poll::Ready(Err(Error::LeavingNodeUnheard { label: name }))
    }
}

/// Returns true if a wait that began at the time `since` may continue.
pub(super) fn may_wait(cluster: &Cluster, since: Time) -> bool {
    // With an empty event queue nothing can change any more, and `run_until` would panic.
    cluster.world.now.since(since) <= LEADER_TIMEOUT
        && !cluster.is_interrupted()
        && cluster.world.queue.next_at().is_some()
}

/// Waits for the leader's work, until the caller finds that it `is_over`. Fails if the change is
/// blocked, has no leader, is held up by an overload or takes too long, or if the user interrupts.
///
/// After an error the change stays in progress. An interrupt does not end the wait for a clear
/// (`clear --data`), which is short.
pub(in crate::cluster) fn poll_change(
    cluster: &Cluster,
    timer: &mut WaitTimer,
    is_over: bool,
) -> Poll<Result<(), Error>> {
    let world = &cluster.world;
    if is_over {
        return Poll::Ready(Ok(()));
    }
    if let Some(error) = cluster.changes.blocked(world) {
        return Poll::Ready(Err(error));
    }

    // The wait for a leader counts from the last time that one ran a change.
    // Otherwise a long change would time out as soon as it lost its leader.
    let progress = cluster.changes.progress(world);
    let is_led = world.ready_leader().is_some() && progress.is_some();
    if is_led {
        timer.last_led = world.now;
    } else if world.now.since(timer.last_led) > LEADER_TIMEOUT || !world.missing_voters().is_empty()
    {
        return Poll::Ready(Err(cluster.changes.no_leader(world)));
    }

    let percent = progress.map_or(0, |(_, percent)| percent);
    // The percentage can fall again, when a step times out and is repeated.
    if percent > timer.percent {
        timer.percent = percent;
        timer.last_progress = world.now;
    }
    let is_held_up = world.now.since(timer.last_progress) > OVERLOAD_TIMEOUT
        && cluster.workload.is_running()
        && world.hosts.ids().any(|node| world.was_overloaded(*node, timer.last_progress));

    let is_clear = cluster.changes.running_origin().is_some_and(ChangeOrigin::is_clear);
    let is_interrupted = cluster.is_interrupted() && !is_clear;
    if is_interrupted || is_held_up || world.now.since(timer.since) > CHANGE_TIMEOUT {
        return Poll::Ready(Err(Error::ChangeUnfinished { percent }));
    }
    Poll::Pending
}
