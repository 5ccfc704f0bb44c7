//! Creates and restarts nodes.

use std::sync::Arc;

use kvsim_core::node::{Node, NodeConfig};
use kvsim_core::ring::Member;
use kvsim_core::ring::topology::{Topology, TopologyCache, founding_voters};
use kvsim_core::storage::StorageError;
use kvsim_core::storage::store::RecoveredState;
use kvsim_core::types::NodeId;

use super::Cluster;
use crate::api::{Error, RestartReport};
use crate::world::observation::{Observation, Sink};

impl Cluster {
    /// Creates a node with an empty log. A founding node gets the cluster's first topology. A node
    /// that joins later gets an empty topology, and a member to `contact`.
    pub(crate) fn create_node(
        &mut self,
        member: &Member,
        topology: Arc<Topology>,
        contact: Option<NodeId>,
    ) -> Result<(), Error> {
        let id = member.id;
        // Move aside any directory that an earlier node of this name has left.
        self.world.dir.vacate(&member.name)?;
        self.world.insert_host(member, &mut self.observers);

        let config = NodeConfig { topology, contact, ..self.world.node_config(id, &member.name) };
        if let Err(error) = self.start_process(config, &mut TopologyCache::default()) {
            self.world.hosts.remove(id);
            return Err(match error {
                Error::Storage(error) => error.during_creation().into(),
                other => other,
            });
        }

        self.observers.observe(&self.world, Observation::Created(member));
        Ok(())
    }

    /// Starts the process of a node that is down or whose log has failed. Returns before the other
    /// nodes have noticed it.
    pub(crate) fn restart_process(&mut self, name: &str) -> Result<(NodeId, RestartReport), Error> {
        let id = self.world.hosts.find(name)?;
        if self.world.faults.is_paused(id) {
            return Err(Error::NodePaused { label: name.to_owned() });
        }
        let was_down = self.world.hosts.is_down(id);
        let has_failed_log = self.world.hosts.wal_error(id).is_some();
        if !was_down && !has_failed_log {
            return Err(Error::NodeUp { label: name.to_owned() });
        }
        if self.interrupt.poll_before_work(&self.world) {
            return Err(StorageError::Interrupted.into());
        }
        if has_failed_log {
            // A failed log stays stopped for the life of its process, so that process has to end
            // first.
            self.kill(name)?;
        }

        let (missing_log_note, recovered) =
            self.reopen(id, name, was_down).inspect_err(|error| {
                if error.is_interrupt() {
                    self.interrupt.note_stopped_work();
                } else {
                    self.observers
                        .observe(&self.world, Observation::RestartFailed { node: id, error });
                }
            })?;
        let log = recovered.wal;

        self.observers.expect_gossip();
        // The checkers need to know if the disk was damaged and the node has not noticed.
        let has_noticed_damage =
            log.set_aside.is_some() || log.lacks_end || missing_log_note.is_some();
        let is_unaware = self.world.note_restart(id, has_noticed_damage);
        self.observers
            .observe(&self.world, Observation::Restarted { node: id, log: &log, is_unaware });

        let mut notes = self.world.dir.directory.take_notes();
        notes.extend(missing_log_note);
        notes.extend(log.note(name));
        if self.world.hosts.has_lost_vote(id) {
            notes.push(format!(
                "{name} has lost synced records, so it neither votes nor serves requests until \
                 the leader has restored it"
            ));
        }
        if self.world.topology.record().dead.contains(&id) {
            notes.push(format!(
                "the forced removal of {name} continues, and will lose the keys that only it \
                 holds"
            ));
        }
        Ok((
            id,
            RestartReport {
                node: name.to_owned(),
                records: log.records,
                writes: recovered.writes,
                lost_writes: 0,
                notes,
            },
        ))
    }

    /// Starts a node from its log, or from an empty one if that is missing. Returns the note on a
    /// missing log, and the recovered state.
    fn reopen(
        &mut self,
        id: NodeId,
        name: &str,
        was_down: bool,
    ) -> Result<(Option<String>, RecoveredState), Error> {
        let missing_log_note = self.world.replace_log_if_missing(name)?;

        let mut config = self.world.node_config(id, name);
        // Act as an operator who passes `--recover alone` to the only node.
        config.is_alone = self.world.hosts.len() == 1;
        // An interrupted restart must change nothing. If the caller had to kill the old process,
        // it is too late for that, so Ctrl-C is ignored.
        if was_down {
            config.store.wal.interrupt = Arc::clone(&self.world.ctrl_c.flag);
        }

        let mut cache = TopologyCache::holding(&self.world.topology);
        let recovered = self.start_process(config, &mut cache)?;
        Ok((missing_log_note, recovered))
    }

    /// Opens a node on its disk, and carries out its first outputs.
    pub(super) fn start_process(
        &mut self,
        config: NodeConfig,
        cache: &mut TopologyCache,
    ) -> Result<RecoveredState, Error> {
        let id = config.id;
        let recovered = self.world.start_process(config, cache, &mut self.observers)?;
        self.handle_outputs(id);
        Ok(recovered)
    }
}

/// Makes the first running voter campaign at once. Nodes that start together have no leader to wait
/// for.
pub(super) fn hurry_election(cluster: &mut Cluster) {
    let voters = &cluster.world.topology.record().voters;
    if let Some(&first) = voters.iter().find(|voter| !cluster.world.hosts.is_down(**voter)) {
        cluster.with_node(first, Node::hurry);
    }
}

/// Creates nodes in an empty ring. Each starts with a topology that names them all, so no data has
/// to move.
pub(super) fn create_founders(cluster: &mut Cluster, members: &[Member]) -> Result<(), Error> {
    let Some(last) = members.last() else { return Ok(()) };

    let mut record = cluster.world.topology.record().clone();
    record.epoch = record.epoch.next();
    record.next_node = NodeId(last.id.0 + 1);
    record.voters = founding_voters(members);
    record.members = members.to_vec();

    let empty_topology =
        std::mem::replace(&mut cluster.world.topology, Arc::new(Topology::new(record)));
    for member in members {
        let topology = Arc::clone(&cluster.world.topology);
        if let Err(error) = cluster.create_node(member, topology, None) {
            // The ring must not name a node that does not exist.
            cluster.world.topology = empty_topology;
            return Err(error);
        }
    }
    Ok(())
}
