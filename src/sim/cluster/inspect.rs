//! Read-only queries about keys, nodes and the ring. They take no virtual time.
//!
//! Most queries report the true state, which the simulator knows. But `leader` and `member_views`
//! ask each node's *agent*, which runs gossip and elections, for what it has learned. These *views*
//! may differ, and they are wrong for a while after every fault. A node that is down or paused
//! cannot be asked.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use kvsim_core::protocol::agent::Agent;
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::Stage;
use kvsim_core::ring::{Zone, has_zones};
use kvsim_core::storage::record::{Record, RecordBody};
use kvsim_core::storage::store::{ObsoleteRecords, Store};
use kvsim_core::storage::wal::{WalFollower, WalProgress};
use kvsim_core::types::prose::first_names;
use kvsim_core::types::{Key, Level, NodeId, Time, Value};

use super::change::ChangeLog;
use super::change::progress::no_leader_reason;
use super::observers::{Observer, Observers};
use super::replies::Replies;
use super::{EventKind, WorkloadState, availability, plan};
use crate::api::balance::{BalanceInput, BalanceOptions, BalanceReport};
use crate::api::recording::{Recording, RingMember, TrafficSecond};
use crate::api::summary::{copies_by_node, down_note, outage_note};
use crate::api::zone_layout::zone_sizes;
use crate::api::{
    Availability, CacheReport, CachedValue, ChangeUnderWay, Error, EventReport, Fault,
    InFlightReport, KeyCount, LeaderReport, LeaderView, LogReport, MemberState, MemberViewReport,
    MembersReport, MetricsReport, NodeReport, Obstacles, OperationKind, OperationMetrics,
    Reactions, ReplicaShortage, RingPlan, RingReport, StatsReport, StatusReport, StoredKeys,
    TracedMessage, VoterReport, WriteReport,
};
use crate::history::RecordedHistory;
use crate::record::explain::event_report;
use crate::record::recorder::Recorder;
use crate::record::recorder::logs::{describe, describe_loss};
use crate::record::recorder::own_texts::NO_TEXT;
use crate::world::World;

/// The most records or values that one answer lists.
const MAX_ROWS: usize = 5_000;

/// The most nodes that one note names.
const NAMED_NODES: usize = 3;

/// Builds the reports on a cluster. It cannot change the run.
#[derive(Debug)]
pub struct Inspector<'a> {
    pub(super) world: &'a World,
    pub(super) observers: &'a Observers,
    pub(super) changes: &'a ChangeLog,
    pub(super) replies: &'a Replies,
    pub(super) workload: &'a WorkloadState,
}

impl<'a> Inspector<'a> {
    /// Describes the requests that are still in flight because their command was stopped before the
    /// reply, oldest first.
    pub fn requests_in_flight(&self) -> Vec<InFlightReport> {
        self.replies.describe_in_flight(self.world, &self.observers.trace)
    }

    /// Returns the active faults: network faults first, then each node's.
    pub fn faults(&self) -> Vec<Fault> {
        self.world.faults()
    }

    /// Returns the current ring: each member's share, and every token. O(tokens).
    pub fn ring(&self) -> RingReport {
        self.world.ring()
    }

    /// Returns the keys with a visible value on one node, or on all nodes that are up, in byte
    /// order.
    ///
    /// # Errors
    /// The node is unknown or down, or an [interrupt](super::SessionControl::set_interrupt) has
    /// ended the listing.
    pub fn keys(&self, name: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        self.world.keys(name)
    }

    /// Returns the number of distinct keys with a visible value on the nodes that are up.
    pub fn count(&self) -> u64 {
        self.world.count()
    }

    /// Like [`Inspector::count`], with the keys of the simulated clients apart.
    pub fn key_count(&self) -> KeyCount {
        KeyCount::new(self.world.stored_keys().keys.iter().map(Key::bytes))
    }

    /// Returns the newest value of `key` on its replicas, and true if that has a TTL. Returns
    /// `Some(None)` if the key has no value, and `None` if too few replicas are up for a read at
    /// `level`, which defaults to the cluster's.
    pub fn newest_value(&self, key: &Key, level: Option<Level>) -> Option<Option<(Value, bool)>> {
        self.world.newest_value(key, level.unwrap_or(self.world.config.levels.read))
    }

    /// Returns true if a replica that is up has a value for `key`, other than `value`.
    pub fn has_other_value(&self, key: &Key, value: &[u8]) -> bool {
        self.world.has_other_value(key, value)
    }

    /// Returns `key` for a file that may be shared: a stand-in, unless the
    /// recorded session has written or named it.
    pub fn shareable_key(&self, key: &Key) -> Key {
        self.observers.recorder.as_ref().map_or_else(|| key.clone(), |it| it.own_texts.key(key))
    }

    /// Like [`Inspector::shareable_key`], for a value.
    pub fn shareable_value(&self, value: Value) -> Value {
        let is_own =
            self.observers.recorder.as_ref().is_none_or(|it| it.own_texts.has_value(&value));
        if is_own { value } else { NO_TEXT.as_bytes().into() }
    }

    /// Returns the nodes with their states, sorted by name.
    pub fn nodes(&self) -> Vec<NodeReport> {
        self.stats().nodes
    }

    /// Returns the nodes as `nodes` lists them, sorted by name. O(keys + nodes²).
    pub(super) fn status(&self) -> Result<Vec<StatusReport>, Error> {
        let world = self.world;
        let mut beliefs: BTreeMap<NodeId, BTreeMap<MemberState, usize>> = BTreeMap::new();
        for (observer, agent) in responsive_agents(world) {
            for view in agent.view(world.monotonic()) {
                if view.node != observer {
                    *beliefs.entry(view.node).or_default().entry(view.state).or_default() += 1;
                }
            }
        }

        let ring = world.ring();
        let leader = newest_leader(world);
        let mut reports = Vec::new();
        for node in stats_of(world, &world.scan_keys()?).nodes {
            let id = world.hosts.find(&node.id)?;
            reports.push(StatusReport {
                is_leader: leader == Some(id),
                seen_as: beliefs.remove(&id).unwrap_or_default(),
                load: world.recent_load(id),
                ..StatusReport::new(world.config.host_id(&node.id), node, &ring)
            });
        }
        Ok(reports)
    }

    /// Returns the names of the nodes in a zone, in the order of joining.
    ///
    /// # Errors
    /// E133 if the zone has no nodes, or the cluster no zones.
    pub fn zone(&self, zone_name: &str) -> Result<Vec<String>, Error> {
        let members = self.world.topology.nodes();
        if !has_zones(&members) {
            return Err(Error::NoZones);
        }
        let nodes: Vec<_> = members
            .iter()
            .filter(|member| member.zone.name() == zone_name)
            .map(|member| member.name.to_string())
            .collect();
        if nodes.is_empty() {
            let known = zone_sizes(&members).into_keys().map(Zone::to_string).collect();
            return Err(Error::UnknownZone { zone: zone_name.to_owned(), known });
        }
        Ok(nodes)
    }

    /// Returns balance, cache and WAL statistics. O(keys).
    pub fn stats(&self) -> StatsReport {
        stats_of(self.world, &self.world.stored_keys())
    }

    /// Counts the keys, and those that failures have made unavailable. O(keys).
    pub fn availability(&self) -> Availability {
        let listed = self.world.stored_keys().keys;
        let counts = availability::count(self.world, &self.observers.checkers.acks, &listed);
        counts.unwrap_or(Availability { keys: listed.len() as u64, ..Availability::default() })
    }

    /// Returns how the cluster has reacted to its last faults and commands.
    pub fn reactions(&self) -> Reactions {
        let Observers { detection, leadership, .. } = self.observers;
        Reactions {
            suspicion: detection.suspected_after,
            detection: detection.known_after,
            false_deaths: detection.false_deaths,
            failover: leadership.failover_took,
            ring_change: leadership.change_took,
            copies_moved: leadership.copies_moved,
        }
    }

    /// Returns the outcomes of the puts that have preloaded the keys of simulated clients.
    pub fn preload(&self) -> OperationMetrics {
        self.observers.metrics.preload.report(OperationKind::Put)
    }

    /// Returns true if a write was sent since the cluster was opened, whatever became of it.
    pub fn has_written(&self) -> bool {
        self.observers.metrics.has_written
    }

    /// Returns true if a node is down after a power loss or a disk fault. The writes that it has
    /// lost are counted only when it restarts.
    pub fn has_uncounted_losses(&self) -> bool {
        let mut crashed = self.observers.checkers.acks.crash_snapshots.keys();
        crashed.any(|node| self.world.hosts.get(*node).is_some())
    }

    /// Returns true if a fault or a node has come or gone after the clients' trace had ended.
    pub fn has_outlasted_trace(&self) -> bool {
        self.workload.trace_end().is_some_and(|end| self.world.last_disturbance() > end)
    }

    pub fn replica_shortage(&self) -> Option<ReplicaShortage> {
        self.world.replica_shortage()
    }

    /// Counts the bytes that the nodes have written to their logs, with those of compaction, but
    /// without the clients' preload.
    pub fn bytes_written(&self) -> u64 {
        let metrics = &self.observers.metrics;
        metrics.bytes_written(self.world) - metrics.preloaded_bytes
    }

    /// Returns everything that can keep a request or a ring change from succeeding.
    pub fn obstacles(&self) -> Obstacles {
        self.world.obstacles(self.workload.is_running())
    }

    /// Returns the leader, the voters, and the nodes that know the leader. If two nodes lead, the
    /// newer term wins.
    pub fn leader(&self) -> LeaderReport {
        let world = self.world;
        let leader = newest_leader(world);
        let term = match leader {
            Some(leader) => world.hosts.term_of(leader),
            // Without a leader, show the newest term, or the last leader's if no node responds.
            None => {
                let terms = responsive_agents(world).map(|(id, _)| world.hosts.term_of(id));
                terms.max().unwrap_or(world.ready_term)
            }
        };

        // Split the nodes into those that know the leader, and the others. The term must match too,
        // because one node may lead in several terms.
        let mut known_to = Vec::new();
        let mut others = Vec::new();
        for (id, agent) in responsive_agents(world) {
            if leader.is_some() && agent.leader() == leader && agent.election().term() == term {
                known_to.push(world.hosts.name(id));
            } else {
                others.push(leader_view(world, id, agent));
            }
        }

        let mut voters = Vec::new();
        for &voter in &world.topology.record().voters {
            voters.push(VoterReport { id: world.hosts.name(voter), state: world.state(voter) });
        }

        let members = world.ring_members().iter().map(|member| &member.id);
        LeaderReport {
            leader: leader.map(|id| world.hosts.name(id)),
            is_ready: leader.is_some_and(|leader| world.hosts.is_ready_to_lead(leader)),
            term,
            epoch: world.topology.epoch(),
            voters,
            critical_zone: critical_zone(world),
            lost_votes: world.hosts.names_of(members.filter(|id| world.hosts.has_lost_vote(**id))),
            known_to,
            others,
            absence: if leader.is_none() { Some(no_leader_reason(world)) } else { None },
        }
    }

    /// Returns the membership as one node sees it, or as all responsive nodes do. The rows are
    /// sorted by the member's id, then by the observer's.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down or paused.
    pub(crate) fn member_views(&self, seen_by: Option<&str>) -> Result<MembersReport, Error> {
        let world = self.world;
        let observers: Vec<_> = match seen_by {
            Some(name) => vec![find_observer(world, name)?],
            None => responsive_agents(world).collect(),
        };

        let mut rows = BTreeMap::new();
        for &(observer, agent) in &observers {
            for view in agent.view(world.monotonic()) {
                let member_name = match view.name {
                    Some(name) => name.to_string(),
                    None => world.hosts.name(view.node),
                };
                let row = MemberViewReport {
                    id: member_name,
                    state: view.state,
                    phi: view.phi,
                    incarnation: view.incarnation,
                    epoch: view.epoch,
                    as_seen_by: world.hosts.name(observer),
                };
                rows.insert((view.node, observer), row);
            }
        }

        // If all views were asked for, add a note for the nodes that could not be asked.
        let mut notes = Vec::new();
        if seen_by.is_none() {
            notes = down_note(
                &world.hosts.down_nodes(),
                "its view is not shown",
                "their views are not shown",
            );
            for (id, _) in world.hosts.processes() {
                if world.faults.is_paused(id) {
                    notes.push(format!(
                        "{} is paused, so its view is not shown",
                        world.hosts.name(id)
                    ));
                }
            }
        }
        // Also note each observer that runs but refuses requests.
        for &(id, _) in &observers {
            notes.extend(outage_note(&world.hosts.name(id), world.state(id)));
        }

        Ok(MembersReport {
            members: rows.into_values().collect(),
            leaders: observers
                .into_iter()
                .map(|(id, agent)| leader_view(world, id, agent))
                .collect(),
            seen_by: seen_by.map(str::to_owned),
            notes,
        })
    }

    /// Returns the stage and the percent done of the change in progress. The stage is `None` while
    /// the change is in none, as for a repair.
    pub fn ring_change(&self) -> Option<(Option<Stage>, u8)> {
        self.changes.progress(self.world)
    }

    /// Returns the progress and the purpose of the change in progress.
    pub fn change_under_way(&self) -> Option<ChangeUnderWay> {
        self.changes.describe(self.world)
    }

    /// Returns true if a change is in progress, or is about to be tried again.
    pub fn is_changing(&self) -> bool {
        !self.changes.is_idle()
    }

    /// Places the keys on rings with several numbers of virtual nodes. O(keys) for each ring.
    ///
    /// # Errors
    /// An [interrupt](super::SessionControl::set_interrupt) ends it.
    pub fn balance(&self, options: &BalanceOptions) -> Result<BalanceReport, Error> {
        let world = self.world;
        let input = BalanceInput {
            members: world.ring_members().to_vec(),
            vnodes: world.config.vnodes,
            replicas: world.config.replicas,
            keys: world.scan_keys()?.keys,
        };
        let report = input.measure(options, &|| world.check_interrupt())?;
        let notes = down_note(
            &world.hosts.down_nodes(),
            "keys that only it holds are not counted",
            "keys that only they hold are not counted",
        );
        Ok(BalanceReport { notes, ..report })
    }

    /// Does a dry run of `Cluster::add_node` for each name in turn, with the same errors. It reads
    /// the values that would move. O(keys) for each step.
    pub fn plan_joins(
        &self,
        names: &[impl AsRef<str>],
        weight: f64,
        zone: Option<&Zone>,
    ) -> Result<Vec<RingPlan>, Error> {
        plan::joins(self.world, self.changes, names, weight, zone)
    }

    /// Does a dry run of removing nodes: first by force those that are down, then each other one.
    pub fn plan_removals(&self, names: &[impl AsRef<str>]) -> Result<Vec<RingPlan>, Error> {
        plan::removals(self.world, self.changes, names)
    }

    /// Returns the state of a node's WAL, with its last `limit` writes. With `all`, internal
    /// records such as votes are listed too. It reads the whole WAL.
    ///
    /// # Errors
    /// E133 for an unknown node. An [interrupt](super::SessionControl::set_interrupt) ends it.
    pub fn log_report(&self, name: &str, limit: usize, all: bool) -> Result<LogReport, Error> {
        let world = self.world;
        let id = world.hosts.find(name)?;
        let Some(host) = world.hosts.get(id) else {
            return Err(Error::UnknownNode {
                label: name.to_owned(),
                known: world.hosts.members(),
            });
        };
        let limit = limit.min(MAX_ROWS);

        // Read all records on the disk, then the staged ones, which are still only in memory.
        let mut scan = LogScan { limit, shows_all: all, ..LogScan::default() };
        let mut follower = WalFollower::default();
        follower.read_each(
            &*world.dir.disk(),
            &world.dir.directory.wal_identity(&host.name),
            usize::MAX,
            &mut |record| {
                scan.add(record);
                world.check_interrupt().is_ok()
            },
        );
        world.check_interrupt()?;
        let staged = world.hosts.store(id).map(Store::staged_records).unwrap_or_default();
        let staged_count = staged.len() as u64;
        for record in staged {
            scan.add(record);
        }

        // A record is obsolete if a replay no longer needs it. This list has one item per record:
        // its length if it is obsolete, and otherwise `None`.
        let obsolete_lengths = scan.obsolete.finish();
        let mut tail = Vec::new();
        for (position, record) in &scan.tail {
            let is_obsolete = obsolete_lengths[*position].is_some();
            tail.push((describe(world, record), is_obsolete));
        }

        // The sequence number of the last record on the disk.
        let written = scan.last_sequence - staged_count;
        Ok(LogReport {
            node: name.to_owned(),
            state: world.state(id),
            sync: world.config.sync,
            size: follower.size(),
            progress: WalProgress {
                appended: scan.last_sequence,
                written,
                synced: world.dir.synced_sequence(host, &follower),
            },
            records: obsolete_lengths.len() as u64,
            obsolete: obsolete_lengths.iter().flatten().count() as u64,
            obsolete_bytes: obsolete_lengths.iter().flatten().copied().map(u64::from).sum(),
            tail,
            hidden: scan.hidden,
            // The records lost in the last crash are shown with the tail, so list half as many.
            loss: describe_loss(world, host, written, limit.div_ceil(2)),
            torn: host.torn,
        })
    }

    /// Returns the state of a node's cache, with its `limit` most recently used values.
    ///
    /// # Errors
    /// E133 for an unknown node, E136 for one that is down.
    pub fn cache_report(&self, name: &str, limit: usize) -> Result<CacheReport, Error> {
        let id = self.world.hosts.find(name)?;
        let Some(store) = self.world.hosts.store(id) else {
            return Err(Error::NodeDown { label: name.to_owned() });
        };

        let describe = |key| {
            let value = store.cached(&key)?;
            let is_expired = store.expiry(&key).is_some_and(|at| at <= self.world.now);
            Some(CachedValue { key, value, is_expired })
        };
        let newest =
            store.newest_cached(limit.min(MAX_ROWS)).into_iter().filter_map(describe).collect();
        let oldest = store.oldest_cached().and_then(describe);
        Ok(CacheReport { node: name.to_owned(), stats: store.cache_stats(), newest, oldest })
    }

    /// Adds to `report` the replicas that stored the write after it was acknowledged.
    pub fn add_late_replicas(&self, report: &mut WriteReport) {
        let Ok(key) = Key::new(&report.key) else { return };
        let hosts = &self.world.hosts;

        let mut late_replicas = Vec::new();
        for name in report.replicas.iter().filter(|name| !report.acks.contains(name)) {
            let Ok(id) = hosts.find(name) else { continue };
            let has_write = match hosts.held_of(id, &key) {
                Some((version, is_written)) if version == report.version => is_written,
                // A retried update is stored under a newer version than it reports. The entry's id
                // is still the reported version.
                _ => {
                    let entry = hosts.entry_at(id, &key).flatten();
                    entry.is_some_and(|entry| entry.id() == report.version)
                }
            };
            if has_write {
                late_replicas.push(name.clone());
            }
        }
        report.late = late_replicas;
    }

    /// Returns the metrics of operations, messages, repairs, hints and caches since the cluster was
    /// opened.
    pub fn metrics(&self) -> MetricsReport {
        self.observers.metrics.report(self.world, &self.observers.checkers.acks)
    }

    /// Returns the hash of all events so far. Runs with the same seed, initial data and commands
    /// have the same hash.
    pub fn event_hash(&self) -> u64 {
        self.observers.trace.hash()
    }

    /// Counts the messages and timers so far. A large message counts as several, and so do the
    /// building of a ring and the replay of a log.
    pub fn events_run(&self) -> u64 {
        self.world.events.count
    }

    /// Returns the latest `limit` events, oldest first, optionally only those of one node or kind.
    pub fn last_events(
        &self,
        limit: usize,
        node_name: Option<&str>,
        kind_name: Option<&str>,
    ) -> Result<Vec<EventReport>, Error> {
        let node = match node_name {
            Some(node_name) => Some(self.world.hosts.find(node_name)?),
            None => None,
        };

        let mut kind = None;
        if let Some(kind_name) = kind_name {
            kind =
                EventKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(kind_name));
            // No event is of an unknown kind.
            if kind.is_none() {
                return Ok(Vec::new());
            }
        }

        let events = self.observers.trace.latest(limit, node, kind);
        Ok(events.into_iter().map(|event| event_report(self.world, event)).collect())
    }

    /// Returns the messages of all operations on `key` that are still in the trace, in the order of
    /// sending.
    pub fn messages_about(&self, key: &[u8]) -> Vec<TracedMessage> {
        self.observers.trace.messages_about(self.world, key)
    }

    /// Returns the history of the recorded requests.
    pub fn history(&self) -> RecordedHistory {
        let mut history = self.observers.history.recorder.history();
        // The simulator's anomaly counts cover the whole session, so they do not apply to a history
        // that was restarted by `clear --data`.
        if !history.begins_late {
            history.observed = Some(self.observers.checkers.acks.anomalies.counts());
        }
        history
    }

    /// Returns what the last successful read of `key` has found, if one has begun `since`.
    #[doc(hidden)]
    pub fn last_read(&self, key: &[u8], since: Time) -> Option<Option<Value>> {
        self.observers.history.recorder.last_read(key, since)
    }

    /// Returns the keys of the recorded requests, in byte order.
    pub fn history_keys(&self) -> Vec<Vec<u8>> {
        self.observers.history.recorder.keys().iter().map(|key| key.to_vec()).collect()
    }

    /// Returns true after [`start_recording`](super::Records::start_recording).
    pub fn is_recording(&self) -> bool {
        self.observers.recorder.is_some()
    }

    /// Returns the recording so far. It has no events unless `start_recording` was called.
    pub fn recording(&self, title: &str) -> Recording {
        let empty = Recorder::default();
        let recorder = self.observers.recorder.as_deref().unwrap_or(&empty);
        recorder.recording(self.world, title, self.event_hash())
    }

    /// Returns what simulated clients saw in each of the last 30 whole seconds, the oldest first.
    /// It is empty unless `start_recording` was called.
    pub fn traffic(&self) -> Vec<TrafficSecond> {
        let Some(recorder) = &self.observers.recorder else { return Vec::new() };
        recorder.traffic.last_seconds(self.world.now)
    }

    /// Gives `members` the hues that their names have in the recording, if one is made.
    #[doc(hidden)]
    pub fn paint(&self, members: &[Member]) -> Vec<RingMember> {
        let hues = self.observers.recorder.as_ref().map(|recorder| recorder.hues());
        hues.unwrap_or_default().paint(members, members)
    }

    /// Returns the last error that the simulated clients saw, while a recording is made.
    #[doc(hidden)]
    pub fn last_client_error(&self) -> Option<&'a Error> {
        self.observers.recorder.as_ref()?.traffic.last_error.as_ref()
    }

    /// Returns the [`Observer`] that was attached from outside, such as a test's checker.
    pub fn observer(&self) -> Option<&'a dyn Observer> {
        self.observers.outside.as_deref()
    }

    /// Returns the simulated clients.
    pub fn workload(&self) -> &'a WorkloadState {
        self.workload
    }
}

/// A pass over the records of a log, for [`Inspector::log_report`].
#[derive(Default)]
struct LogScan {
    /// The most records that the tail keeps.
    limit: usize,
    /// False if the tail keeps only writes.
    shows_all: bool,
    obsolete: ObsoleteRecords,
    /// The last records, each with its position in the log.
    tail: VecDeque<(usize, Record)>,
    /// The sequence number of the last record.
    last_sequence: u64,
    /// The position of the next record.
    position: usize,
    /// The number of records that were left out because they are not writes.
    hidden: u64,
}

impl LogScan {
    fn add(&mut self, record: Record) {
        self.obsolete.push(&record.body);
        self.last_sequence = record.sequence;

        let is_write = matches!(&record.body, RecordBody::Version { key, .. } if !key.is_ballot());
        if self.shows_all || is_write {
            self.tail.push_back((self.position, record));
        } else {
            self.hidden += 1;
        }
        self.position += 1;

        if self.tail.len() > self.limit {
            self.tail.pop_front();
        }
    }
}

/// Builds the statistics of all nodes from `stored`, a scan of their keys.
pub(super) fn stats_of(world: &World, stored: &StoredKeys) -> StatsReport {
    let members = world.topology.nodes();
    let has_zones = has_zones(&members);
    let nodes = world.hosts.iter().map(|(&id, host)| {
        let member = members.iter().find(|member| member.id == id);
        let tokens = member.map_or(0, |member| member.vnodes);
        let zone = if has_zones { member.map(|member| member.zone.clone()) } else { None };
        let replica = host.process.as_ref().map(|process| process.replica());
        let report = NodeReport::new(world.hosts.name(id), world.state(id), tokens, replica);
        (id, NodeReport { zone, faults: world.faults.active_on(id, &world.hosts), ..report })
    });
    StatsReport::new(nodes, stored, world.topology.ring(), world.clients.counts())
}

/// Returns the zone with at least half of the voters, whose loss would leave no majority. Returns
/// `None` if the cluster has only one zone.
fn critical_zone(world: &World) -> Option<Zone> {
    let mut members = world.topology.nodes();
    if zone_sizes(&members).len() < 2 {
        return None;
    }
    let voters = &world.topology.record().voters;
    members.retain(|member| voters.contains(&member.id));
    let (zone, _) = zone_sizes(&members).into_iter().find(|(_, size)| 2 * size >= voters.len())?;
    Some(zone.clone())
}

/// Describes the running nodes that hold more or fewer keys than the ring assigns to them, with one
/// note per reason: `node2 lacks 3 copies, because a fault is holding up writes`.
pub(super) fn notes_on_copies(world: &World, stored: &StoredKeys) -> Vec<String> {
    if world.topology.stage().is_some() {
        return vec!["copies are still moving, because a ring change is in progress".to_owned()];
    }

    let all_replicas = usize::MAX;
    let expected_copies = copies_by_node(&stored.keys, world.topology.ring(), all_replicas);
    let mut differences_by_reason: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (id, name, _) in world.hosts.running() {
        let expected = expected_copies.get(&id).copied().unwrap_or(0);
        let actual = stored.copies.get(&id).copied().unwrap_or(0);
        let noun = if expected.abs_diff(actual) == 1 { "copy" } else { "copies" };
        let difference = match actual.cmp(&expected) {
            Ordering::Less => format!("{name} lacks {} {noun}", expected - actual),
            Ordering::Greater => format!("{name} has {} outdated {noun}", actual - expected),
            Ordering::Equal => continue,
        };
        differences_by_reason.entry(why_behind(world, id)).or_default().push(difference);
    }

    let mut notes = Vec::new();
    for (reason, differences) in differences_by_reason {
        notes.push(format!("{}, because {reason}", first_names(&differences, NAMED_NODES)));
    }
    notes
}

/// Returns the reason why a node's copies differ from those that it should have.
fn why_behind(world: &World, id: NodeId) -> &'static str {
    let sender = find_pending_sender(world, id);
    let is_cut_off = sender.is_some_and(|sender| world.network.are_partitioned(sender, id));
    if is_cut_off || !world.faults.is_unimpaired(id) || !world.hosts.is_readable(id) {
        "a fault is holding up writes"
    } else if world.hosts.is_recovering(id) {
        "the leader has not restored lost data yet"
    } else if sender.is_some() {
        "writes are still on their way (`advance` delivers them)"
    } else {
        "writes were missed and no hint is left (`repair` sends them)"
    }
}

/// Returns the first node that has an unconfirmed write or a hint for `replica`.
fn find_pending_sender(world: &World, replica: NodeId) -> Option<NodeId> {
    for (sender, process) in world.hosts.processes() {
        let has_write = process.node.tasks().any(|task| {
            !task.has_confirmed(replica)
                && task.write().is_some()
                && world.topology.is_replica(replica, task.key().token())
        });
        if has_write || process.node.hints().targets().any(|target| target == replica) {
            return Some(sender);
        }
    }
    None
}

/// Returns the agents of the nodes that are up and not paused. Only these can be asked.
fn responsive_agents(world: &World) -> impl Iterator<Item = (NodeId, &Agent)> {
    world.hosts.agents().filter(|(id, _)| !world.faults.is_paused(*id))
}

/// Returns the responsive node that believes that it leads. Among several, the newest term wins.
fn newest_leader(world: &World) -> Option<NodeId> {
    let leaders = responsive_agents(world).filter(|(_, agent)| agent.election().is_leader());
    leaders.map(|(id, _)| id).max_by_key(|id| world.hosts.term_of(*id))
}

/// Returns the node `name` with its agent, or an error if the node is unknown, down or paused.
fn find_observer<'a>(world: &'a World, name: &str) -> Result<(NodeId, &'a Agent), Error> {
    let id = world.hosts.find_running(name)?;
    responsive_agents(world)
        .find(|(other, _)| *other == id)
        .ok_or_else(|| Error::NodePaused { label: name.to_owned() })
}

fn leader_view(world: &World, id: NodeId, agent: &Agent) -> LeaderView {
    let leader = agent.leader().map(|leader| world.hosts.name(leader));
    LeaderView { node: world.hosts.name(id), leader, term: agent.election().term() }
}
