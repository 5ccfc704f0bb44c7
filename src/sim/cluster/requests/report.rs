//! Turns a coordinator's outcome into a report or an error, adding what only the simulator knows.

use kvsim_core::error::outcome::NodeFacts;
use kvsim_core::node::RestoreWait;
use kvsim_core::node::{ClientAnswer, ClientOp};
use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::protocol::operation::Outcome;
use kvsim_core::types::{Entry, NodeId, Time};

use crate::api::{Absence, Error, MissedWrite, OpReport, ReadReport, WriteReport};
use crate::check::ack_history::{AckHistory, loss_reports, write_summary};
use crate::world::World;
use crate::world::clients::PendingClient;

/// Describes a write that the coordinator `node` has acknowledged.
pub(super) fn write_report(
    world: &World,
    node: NodeId,
    answer: &ClientAnswer,
    started: Time,
) -> Result<OpReport, Error> {
    let Ok(Outcome::Stored { version, acks, newer }) = &answer.outcome else {
        unreachable!("not a write")
    };
    let replicas = answer.planned.replicas.as_slice();

    // List the replicas that a fault keeps from confirming. Any other replica may just be late.
    let mut unreachable = Vec::new();
    for &id in replicas.iter().filter(|id| !acks.contains(**id)) {
        let absence = why_silent(world, id, Some(node)).or_else(|| world.hosts.wal_absence(id));
        if let Some(absence) = absence {
            unreachable.push((world.hosts.shared_name(id), absence));
        }
    }

    let mut report = WriteReport {
        replicas: world.hosts.shared_names(replicas),
        acks: world.hosts.shared_names(acks.as_slice()),
        unreachable,
        needed: usize::from(answer.planned.needed),
        newer: *newer,
        retried_for_skew: answer.retried_for_skew,
        existed: answer.existed,
        hinted: world.hosts.shared_names(answer.hinted.as_slice()),
        took: world.now.duration_since(started),
        ..WriteReport::new(&answer.key, *version)
    };
    let read_needs = world.config.levels.read.need(replicas.len());
    report.races_reads = report.is_below_majority() || read_needs + report.needed <= replicas.len();
    report.with_effect(&answer.key, answer.effect.clone()).map(OpReport::Written)
}

/// Describes a successful read through the coordinator `node`, and has `history` check it for
/// staleness. A write conflict is reported only once, so conflicts are included only if the report
/// `is_seen` by a person.
pub(super) fn read_report(
    world: &World,
    history: &mut AckHistory,
    node: NodeId,
    answer: &ClientAnswer,
    client: &PendingClient,
    is_seen: bool,
) -> OpReport {
    let Ok(Outcome::Found { entry, acks, repaired }) = &answer.outcome else {
        unreachable!("not a read")
    };
    let key = &answer.key;
    let started = client.started;
    let entry = entry.as_ref();
    let version = entry.map(|entry| entry.version);

    let mut conflicts = Vec::new();
    if is_seen
        && answer.versions_seen > 1
        && let Some(winner) = version
    {
        conflicts = history.report_conflicts(key, winner);
    }

    let value = entry.and_then(|entry| entry.visible(world.now_at(node))).cloned();
    // The replica that sent the value comes first in `acks`. Report where it found the value,
    // unless the get was outvoted (`is_update`), because its value then comes from a later read.
    let source = match acks.as_slice().first() {
        Some(&sender) if value.is_some() && !answer.is_update => client.source_at(sender),
        _ => None,
    };

    // If the read is stale, describe the write that it should have returned. A write that was
    // recovered from a data directory has no time of acknowledgement.
    let missed = history.end_read(world, answer.operation, key, entry, started);
    let missed = missed.map(|due| {
        let write = write_summary(world, &due.write);
        let before = if due.is_recovered {
            None
        } else {
            Some(started.duration_since(due.write.acknowledged))
        };
        MissedWrite { write, before }
    });

    OpReport::Read(ReadReport {
        key: key.bytes().to_vec(),
        value,
        source,
        replicas: world.hosts.shared_names(answer.planned.replicas.as_slice()),
        acks: world.hosts.shared_names(acks.as_slice()),
        needed: usize::from(answer.planned.needed),
        version: entry.and_then(Entry::written_at),
        expires: entry.and_then(|entry| entry.expires),
        ttl: entry.and_then(|entry| entry.ttl(world.now_at(node))).map(Into::into),
        repaired: world.hosts.shared_names(repaired.as_slice()),
        missed,
        conflicts: loss_reports(world, conflicts.iter()),
        took: world.now.duration_since(started),
    })
}

/// Returns the error for an operation whose coordinator is paused or has died, at its deadline.
/// Returns `None` if the operation has ended, or its coordinator will end it.
pub(super) fn timeout_error(world: &World, id: OperationId) -> Option<Error> {
    let client = world.clients.open.get(&id)?;
    let is_paused = world.faults.is_paused(client.coordinator);
    if !is_paused
        && let Some(process) = world.hosts.process(client.coordinator)
        && process.node.owes_answer(id)
    {
        // The coordinator has resumed, and answers at the deadline itself.
        return None;
    }

    let why = if is_paused { Absence::CoordinatorPaused } else { Absence::CoordinatorDied };
    let replicas = world.topology.replicas(client.request.key.token());
    let needed = client.request.level.need(replicas.len());
    let missing = vec![(world.hosts.name(client.coordinator), why)];
    let error = match &client.request.op {
        op if !op.is_write() => Error::ReadTimeout { needed, acks: Vec::new(), missing },
        ClientOp::Transaction(_) => Error::CommitUnknown { missing },
        _ => Error::WriteTimeout { needed, acks: Vec::new(), missing },
    };
    Some(error)
}

/// Adds the simulator's knowledge of the nodes to the errors of one coordinator.
pub(super) struct CoordinatorFacts<'a> {
    pub world: &'a World,
    pub coordinator: NodeId,
}

impl NodeFacts for CoordinatorFacts<'_> {
    fn name(&self, node: NodeId) -> String {
        self.world.hosts.name(node)
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.world.hosts.is_believed_alive(self.coordinator, node)
    }

    fn why(&self, node: NodeId, known: Absence) -> Absence {
        if let Some(fault) = why_silent(self.world, node, Some(self.coordinator)) {
            return fault;
        }

        // If the nodes have no capacity limit now, the queue is not to blame: new requests bypass
        // what is left in it.
        if known != Absence::NoAnswer || self.world.config.capacity.is_none() {
            return known;
        }

        // Blame the node's queue for what it has done within the last timeout.
        let since = self.world.now - self.world.config.timeout;
        if self.world.was_overloaded(node, since) {
            Absence::Overloaded
        } else if self.world.has_shed_late_arrival(node, since) {
            Absence::Shedding
        } else {
            known
        }
    }

    fn is_recovering(&self, node: NodeId) -> bool {
        self.world.hosts.is_recovering(node)
    }

    fn restore_wait(&self, node: NodeId) -> RestoreWait {
        let world = self.world;
        let health = |id| {
            if !world.is_responsive(id) || world.network.are_partitioned(self.coordinator, id) {
                return None;
            }
            Some(world.hosts.process(id)?.replica().condition())
        };
        RestoreWait::new(&world.topology, &[node], &health)
    }
}

/// Returns the true reason why the node `id` does not answer, if a fault is to blame. A partition
/// counts only if it separates the node from the given `coordinator`.
pub(super) fn why_silent(
    world: &World,
    id: NodeId,
    coordinator: Option<NodeId>,
) -> Option<Absence> {
    if let Some(host) = world.hosts.get(id) {
        if host.process.is_none() || host.is_stopping() {
            return Some(Absence::Down);
        }
        if !host.is_serving() {
            return Some(Absence::Starting);
        }
        if world.faults.is_paused(id) {
            return Some(Absence::Paused);
        }
    }
    if let Some(coordinator) = coordinator
        && world.network.are_partitioned(coordinator, id)
    {
        return Some(Absence::PartitionedFrom(world.hosts.name(coordinator)));
    }
    None
}
