//! Creates a cluster in a data directory, or recovers one from its WALs.
//!
//! A new cluster gets its first nodes in one step. Creation is complete once all their WALs hold
//! the first topology; an interrupted creation starts over (see
//! [`Directory`](kvsim_core::storage::directory::Directory)).
//!
//! Each WAL (*log*) holds the last topology that its node adopted, and the newest of them decides
//! which nodes the cluster has. [`recover`] takes these steps:
//!
//! 1. `scan` replays every log, and finds the newest topology.
//! 2. `check_logs` deals with the nodes whose log is missing.
//! 3. `start_recovered` starts the nodes, which then adopt that topology.
//! 4. *Leftovers* are moved aside: the directories of removed nodes and of failed joins.
//! 5. `settle_recovered` waits for a leader, which resumes any unfinished ring change. Requests
//!    need no leader, so a single command on keys waits for one only if it has such work.
//!
//! Beside the logs, the directory has small [metadata files](Note). The *shutdown marker* says
//! where each log ended at a clean close, and the *marks* say how far each log was synced.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::node::{Durability, NodeConfig, vnodes_of_weight};
use kvsim_core::protocol::election::HardState;
use kvsim_core::protocol::hlc::MAX_AHEAD;
use kvsim_core::protocol::witness::Witness;
use kvsim_core::ring::Member;
use kvsim_core::ring::Zone;
use kvsim_core::ring::topology::{Stage, Topology, TopologyCache, TopologyRecord, founding_voters};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::directory::{self, ClosedWals, IncompleteWals, Note, WalState};
use kvsim_core::storage::disk::FaultyDisk;
use kvsim_core::storage::store::{RecoveredState, Store, StoreOptions};
use kvsim_core::storage::wal::{Wal, WalIdentity, WalRecovery};
use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, MAX_NODES, NodeId, Time};
use rayon::prelude::*;

use super::Cluster;
use super::admin::settle::poll_settled;
use super::admin::wait::{WaitTimer, await_leader, poll_change};
use super::effects::Effects;
use super::lifecycle::{create_founders, hurry_election};
use crate::api::latency::Latency;
use crate::api::movement::lost_keys_note;
use crate::api::{Error, OpenReport};
use crate::world::World;
use crate::world::config::Purpose;
use crate::world::disks::{ClusterDir, files_remain};
use crate::world::observation::{Observation, Sink};

/// The result of reading all logs once.
#[derive(Debug, Default)]
struct ClusterScan {
    /// The newest topology in any log.
    newest: Option<Arc<Topology>>,
    /// The newest [appointment](kvsim_core::protocol::election#an-appointment) of new voters that a
    /// node has accepted, but not seen committed.
    appointment: Option<Arc<Topology>>,
    /// The newest term in any log.
    term: u64,
    /// The newest time of any entry or clock record in any log.
    time: Time,
    cache: TopologyCache,
    /// The [horizon](World::horizon) that the previous session saved last.
    horizon: Option<Time>,
    /// The contents of the shutdown marker.
    closed: ClosedWals,
    /// The outcome of each log's recovery, by node name.
    logs: BTreeMap<String, WalRecovery>,
    /// The stores of the logs that have any record, until their nodes start.
    stores: BTreeMap<String, (Store, RecoveredState)>,
    /// The name of a node whose log has lost data and holds no topology any more.
    emptied_log: Option<String>,
    /// Node directories that the newest topology does not name.
    leftovers: Vec<String>,
}

impl ClusterDir {
    /// Reads every log once. An incomplete log is an error, unless it is left over from a removal.
    fn scan(
        &mut self,
        names: &[String],
        options: &StoreOptions,
    ) -> Result<ClusterScan, StorageError> {
        let mut scan =
            ClusterScan { closed: self.directory.closed_wals()?, ..ClusterScan::default() };
        if let Some(text) = self.directory.read_checked_note(Note::Clock)? {
            scan.horizon = text.parse().ok().map(Time);
        }

        // Replay the log in each node directory that has one.
        let mut without_wal = Vec::new();
        let mut logs = Vec::new();
        for name in names {
            if Wal::exists(&*self.disk(), name)? {
                logs.push((self.disk_of(name), self.directory.wal_identity(name)));
            } else {
                without_wal.push(name.clone());
            }
        }

        let open = |(disk, identity): (Arc<FaultyDisk>, WalIdentity)| {
            let options = scan.closed.options_for(&identity.directory, options);
            (identity.directory.clone(), Store::open(disk, identity, options))
        };
        // Real logs are replayed side by side. A simulated disk numbers its steps, so there the
        // order must be fixed.
        let is_real = self.directory.is_locked();
        let opened: Vec<_> = if is_real {
            logs.into_par_iter().map(open).collect()
        } else {
            logs.into_iter().map(open).collect()
        };

        // A corrupt or incomplete log matters only if its node is a member, and the members are
        // known only after all logs.
        let mut incomplete = IncompleteWals::default();
        for (name, result) in opened {
            if let Err(error) = result.and_then(|(store, state)| scan.add(&name, store, state)) {
                incomplete.defer(&name, error)?;
            }
        }

        scan.choose_voters();
        let members = scan.newest.as_ref().map(|newest| newest.nodes()).unwrap_or_default();
        let members: Vec<&str> = members.iter().map(|member| &*member.name).collect();
        incomplete.refuse_needed(&members)?;

        // If no log has a topology, the cluster must be one without nodes.
        if scan.newest.is_none() {
            if let Some(name) = scan.emptied_log.take()
                && self.directory.has_nodes()
            {
                return Err(StorageError::NothingIntact { label: name });
            }
            directory::expect_empty_cluster(Some(&self.directory), &without_wal)?;
        }

        scan.leftovers =
            names.iter().filter(|name| !members.contains(&name.as_str())).cloned().collect();
        // Their files must be closed before they are moved aside.
        scan.stores.retain(|name, _| members.contains(&name.as_str()));
        Ok(scan)
    }
}

impl ClusterScan {
    /// Adds the log that `store` has just replayed. Fails if the log contradicts the shutdown
    /// marker, which means that it comes from a copy of the directory.
    fn add(&mut self, name: &str, store: Store, state: RecoveredState) -> Result<(), StorageError> {
        self.time = self.time.max(state.time);
        let hard_state = state.ballot.as_deref().and_then(HardState::decode);
        if let Some(hard_state) = &hard_state {
            self.term = self.term.max(hard_state.term);
        }

        let topology = state.topology.as_deref().and_then(|encoded| self.cache.decode(encoded));
        if let Some(topology) = &topology {
            let end = WalState::new(topology.epoch(), &topology.encode(), state.wal.last_sequence);
            self.closed.check(name, end, state.recovering)?;
            if let Some(hard_state) = &hard_state
                && let Some(appointment) = hard_state.appointment_after(topology.epoch())
                && self.appointment.as_ref().is_none_or(|old| old.epoch() <= appointment.epoch())
            {
                self.appointment = Some(Arc::clone(appointment));
            }
        } else if state.recovering {
            self.emptied_log = Some(name.to_owned());
        }

        if let Some(topology) = topology
            && self.newest.as_ref().is_none_or(|newest| newest.epoch() < topology.epoch())
        {
            self.newest = Some(topology);
        }
        self.logs.insert(name.to_owned(), state.wal.clone());
        // `check_logs` may still mark an empty log as lost. Only a store that is opened
        // afterwards sees that, so this one is not kept.
        if state.wal.records > 0 {
            self.stores.insert(name.to_owned(), (store, state));
        }
        Ok(())
    }

    /// Makes sure that the newest topology names the voters that must elect the first leader.
    fn choose_voters(&mut self) {
        let Some(newest) = &self.newest else { return };
        let record = newest.record();
        // An appointment skips many epochs, so a gap after `newest` means that no node has adopted
        // it. All nodes must start with it, or the former voters would elect a leader of their own.
        if let Some(appointment) = self.appointment.take()
            && appointment.epoch() > record.epoch.next()
        {
            self.newest = Some(appointment);
        } else if record.voters.is_empty() && !record.members.is_empty() {
            // The embedded store wrote this topology. It has no elections, and so no voters.
            let voters = founding_voters(&record.members);
            self.newest =
                Some(Arc::new(Topology::new(TopologyRecord { voters, ..newest.next_record() })));
        }
    }
}

/// Creates the first nodes of a new cluster, named `node1`, `node2` and so on.
pub(super) fn create(cluster: &mut Cluster) -> Result<(), Error> {
    let node_count = cluster.world.config.nodes;
    if node_count > MAX_NODES {
        return Err(Error::Setting {
            setting: "the number of nodes",
            given: node_count,
            least: 0,
            most: MAX_NODES,
        });
    }

    // Only these zones are named by letters. A recovered cluster may have more.
    let zone_count = cluster.world.config.zones.count();
    if !(1..=Zone::LETTERS).contains(&zone_count) {
        let most = Zone::LETTERS;
        return Err(Error::Setting { setting: "zones", given: zone_count, least: 1, most });
    }

    let vnodes = vnodes_of_weight(&cluster.world.topology, 1.0)
        .map_err(|why| cluster.world.hosts.rejected(why))?;
    let mut members = Vec::new();
    for (id, zone) in (1..).zip(cluster.world.config.zones.zones()).take(node_count) {
        members.push(Member { id: NodeId(id), name: format!("node{id}").into(), vnodes, zone });
    }
    create_founders(cluster, &members)?;
    hurry_election(cluster);

    // Write the file that counts each node's power losses. All counts are zero, but the next
    // session would take a missing file for a deleted one.
    cluster.world.dir.save_power_losses()?;
    // The directory counts as created only now that all logs hold the first topology.
    cluster.world.dir.directory.finish_creation()?;
    Ok(cluster.world.dir.directory.set_has_nodes(node_count > 0)?)
}

/// Restarts the cluster from the node directories `names`, and waits until it has settled.
pub(super) fn recover(
    cluster: &mut Cluster,
    names: &[String],
    purpose: Purpose,
    report: &mut OpenReport,
) -> Result<(), Error> {
    let mut options = cluster.world.store_options();
    options.wal.interrupt = Arc::clone(&cluster.world.ctrl_c.flag);
    let mut scan = cluster.world.dir.scan(names, &options)?;
    check_logs(&cluster.world, &scan, report)?;

    // Remove the shutdown marker before any log grows. Otherwise, after a crash, the longer log
    // would seem to come from a copy of the directory.
    cluster.world.dir.directory.forget_closed()?;
    let boot_ids =
        scan.stores.iter().filter_map(|(name, (store, _))| Some((name.as_str(), store.boot()?)));
    cluster.world.dir.load_power_losses(boot_ids, scan.closed.is_known())?;
    start_recovered(cluster, &mut scan, report)?;

    let is_quick = purpose != Purpose::Session && is_at_rest(&cluster.world);
    if is_quick {
        cluster.observers.checkers.recover_keys_on_demand();
    } else {
        cluster.observers.checkers.recover_ack_history(&cluster.world)?;
    }
    if let Some(newest) = &scan.newest {
        for member in newest.nodes() {
            adopt_durably(cluster, member.id, newest)?;
        }
        // A `clear` may have reached only some logs. All nodes have adopted it with the newest
        // topology, so tell the checkers that the data is gone.
        cluster.observers.checkers.acks.on_cleared(newest.record().cleared_before);
    }

    // Remove leftovers only now, because one of them may have been the only log with the newest
    // topology. If the last node has left, the FORMAT file must record that first. Otherwise the
    // next start would report that all logs are missing.
    let has_nodes = scan.newest.as_ref().is_some_and(|newest| !newest.nodes().is_empty());
    let is_format_updated = cluster.world.dir.directory.set_has_nodes(has_nodes).is_ok();
    if has_nodes || is_format_updated {
        for name in &scan.leftovers {
            if let Err(why) = cluster.world.dir.remove(name) {
                report.notes.push(files_remain(name, &why));
            }
        }
    }

    let Some(newest) = &scan.newest else { return Ok(()) };
    // The election finds out whether the disk is full.
    let hosts = &cluster.world.hosts;
    if is_quick && hosts.ids().all(|id| hosts.wal_error(*id).is_none()) {
        // Otherwise `await_effects` would wait for the first election.
        cluster.observers.effects = Some(Effects::default());
        return Ok(());
    }
    // A slow network may never elect a leader, so the session's latency applies only afterwards.
    let latency = cluster.world.config.latency.clone();
    if latency == Latency::NETWORK {
        return settle_recovered(cluster, newest, report);
    }
    cluster.world.set_normal_latency(Latency::NETWORK);
    settle_recovered(cluster, newest, report)?;
    cluster.world.set_normal_latency(latency);
    Ok(())
}

/// Runs a cluster that has just started at the topology `newest` until it has a leader, has ended
/// any unfinished change, and has settled.
fn settle_recovered(
    cluster: &mut Cluster,
    newest: &Arc<Topology>,
    report: &mut OpenReport,
) -> Result<(), Error> {
    let unfinished = unfinished_change(&cluster.world, newest);
    hurry_election(cluster);

    // The leader resumes the change that the topology names. If that removes the last node, no
    // leader remains.
    if !newest.nodes().is_empty() {
        match await_leader(cluster) {
            Err(Error::Storage(StorageError::DiskFull { file })) => {
                report.notes.push(become_read_only(&cluster.world, &file).to_owned());
                return Ok(());
            }
            Err(error) if !cluster.world.hosts.is_empty() => {
                // A node whose WAL has failed cannot store its vote, so name that cause.
                let hosts = &cluster.world.hosts;
                let wal_error = hosts.ids().find_map(|id| hosts.wal_error(*id));
                return Err(wal_error.map_or(error, Error::from));
            }
            _ => {}
        }
    }
    let mut timer = WaitTimer::new(cluster.world.now);
    cluster.run_until(|cluster| poll_change(cluster, &mut timer, cluster.changes.is_idle()))?;
    if let Some(topology) = unfinished {
        report.notes.extend(resumed_change_notes(cluster, &topology));
    }

    let nodes: Vec<NodeId> = cluster.world.hosts.ids().copied().collect();
    let mut timer = WaitTimer::new(cluster.world.now);
    let notes = cluster.run_until(|cluster| poll_settled(cluster, &nodes, &mut timer))?;
    report.notes.extend(notes);
    Ok(())
}

/// Returns the latest topology from `newest` on in which a ring change is in progress.
fn unfinished_change(world: &World, newest: &Arc<Topology>) -> Option<Arc<Topology>> {
    // The next leader may also commit a change that was only proposed.
    let proposals = world
        .hosts
        .agents()
        .filter_map(|(_, agent)| Some(&agent.election().uncommitted()?.topology));
    proposals
        .chain([newest])
        .filter(|topology| topology.epoch() >= newest.epoch() && topology.stage().is_some())
        .max_by_key(|topology| topology.epoch())
        .cloned()
}

/// Says how the ring change that was in progress in the recovered `topology` has ended.
fn resumed_change_notes(cluster: &mut Cluster, topology: &Topology) -> Vec<String> {
    let record = topology.record();
    let old_members = &record.members;
    let Some((_, new_members)) = &record.change else { return Vec::new() };

    // The nodes that join or leave are on only one of the two rings.
    let mut names = Vec::new();
    for member in topology.nodes() {
        if old_members.contains(&member) != new_members.contains(&member) {
            names.push(member.name);
        }
    }
    let subject = list(&names);
    let change = if new_members.len() > old_members.len() { "join" } else { "removal" };
    if cluster.world.ring_members() != new_members {
        return vec![format!("the unfinished {change} of {subject} was rolled back")];
    }

    let mut notes = vec![format!("the unfinished {change} of {subject} is now complete")];
    if !record.dead.is_empty() {
        let lost_keys = cluster.observers.checkers.write_off(&cluster.world, &record.dead);
        notes.extend(lost_keys_note(&subject, &lost_keys));
    }
    notes
}

/// Reports the log of each node that the newest topology names. A missing log is an error, or with
/// `--recover prefix` is marked as lost.
fn check_logs(world: &World, scan: &ClusterScan, report: &mut OpenReport) -> Result<(), Error> {
    let Some(newest) = &scan.newest else { return Ok(()) };
    for member in newest.nodes() {
        let name = &*member.name;
        let is_joiner = !newest.record().members.contains(&member);

        match scan.logs.get(name) {
            // Every member has logged a topology, so an empty log counts as missing. It may be
            // empty only if recovery has just set all of it aside, or if its node is still joining.
            Some(log) if log.records > 0 || log.set_aside.is_some() || is_joiner => {
                report.notes.extend(log.note(name));
                report.recovered.push((name.to_owned(), log.records));
            }
            // In the first stages a joiner needs no log. The old owners still hold all the data
            // that it may have acknowledged, and that data is copied again.
            None if is_joiner
                && matches!(newest.stage(), Some(Stage::Fencing | Stage::Copying)) =>
            {
                world.dir.directory.vacate_if_removed(name)?;
            }
            _ => report.notes.push(world.replace_log(name)?),
        }
    }
    Ok(())
}

/// Starts every node that the newest topology names.
fn start_recovered(
    cluster: &mut Cluster,
    scan: &mut ClusterScan,
    report: &mut OpenReport,
) -> Result<(), Error> {
    let Some(newest) = &scan.newest else { return Ok(()) };

    resume_clock(&mut cluster.world, scan);
    cluster.world.reopened_after = Some((scan.time, scan.term));
    cluster.world.config.replicas = newest.record().replicas;
    cluster.world.config.vnodes = newest.record().vnodes;
    cluster.world.topology = Arc::clone(newest);

    let marks = Witness::from_text(&cluster.world.dir.directory.read_note(Note::Marks)?);
    for member in newest.nodes() {
        let name = &*member.name;
        cluster.world.insert_host(&member, &mut cluster.observers);

        // A log that ends before its mark was rolled back. Give each node only its own mark to
        // check, because all marks on all nodes would take memory for every pair.
        let mut witness = marks.clone();
        witness.retain(|node| node == member.id);
        let opened = scan.stores.remove(name);
        let config = NodeConfig {
            newest_term: Some(scan.term),
            witness,
            opened,
            ..cluster.world.node_config(member.id, name)
        };

        let recovered = cluster.start_process(config, &mut scan.cache)?;
        report.notes.extend(recovered.rollback_note(name));
        cluster.observers.observe(
            &cluster.world,
            Observation::Recovered { node: member.id, log: &recovered.wal },
        );
    }
    Ok(())
}

/// Returns true if a leader would have nothing to do for the nodes that have just started.
fn is_at_rest(world: &World) -> bool {
    world.topology.stage().is_none()
        && world.hosts.ids().all(|id| world.is_settled(*id))
        && world.hosts.agents().all(|(_, agent)| agent.election().uncommitted().is_none())
}

/// Moves virtual time to just after the end of the previous session.
fn resume_clock(world: &mut World, scan: &ClusterScan) {
    // The timestamps in the logs are the last resort, because they may come from a skewed clock.
    let session_end = match scan.closed.time {
        // The close records are dated one tick later.
        Some(close_time) => close_time + Duration::from_micros(1),
        None => scan.horizon.unwrap_or(scan.time),
    };
    world.horizon = scan.horizon.unwrap_or_default();
    world.move_clock(session_end + Duration::from_micros(1));

    // A version that is newer than that end comes from a skewed clock. Moving virtual time up to it
    // would expire keys, so it is recorded as the effect of a past skew instead.
    if scan.time > session_end {
        let skew = scan.time.since(session_end);
        world.faults.highest_skew = skew.as_micros().try_into().unwrap_or(i64::MAX);
        world.faults.skew_effects_end = scan.time + MAX_AHEAD;
    }
}

/// Makes a node adopt `topology` durably. A full disk is no error, because the other nodes may
/// still serve.
fn adopt_durably(cluster: &mut Cluster, id: NodeId, topology: &Arc<Topology>) -> Result<(), Error> {
    cluster.with_node(id, |node, now| node.adopt(now, topology));
    let Some(process) = cluster.world.hosts.process(id) else { return Ok(()) };
    if process.replica().commit(Durability::Synced).is_ok() {
        return Ok(());
    }

    match cluster.world.hosts.wal_error(id) {
        Some(StorageError::DiskFull { .. }) => Ok(()),
        Some(failure) => Err(Error::Storage(failure)),
        None => Err(Error::NodeDown { label: cluster.world.hosts.name(id) }),
    }
}

/// Stops all logs after the shared disk had no room for `file`, and returns a note for the
/// operator.
///
/// Logs with a few bytes left stop too, so that no write reaches only some replicas. Reads need no
/// leader.
fn become_read_only(world: &World, file: &str) -> &'static str {
    for (_, process) in world.hosts.processes() {
        process.replica().store().stop(file, &std::io::ErrorKind::StorageFull.into());
    }
    "the disk is full, so the cluster is read-only; free some space, then start kvsim again"
}

#[cfg(test)]
mod tests;
