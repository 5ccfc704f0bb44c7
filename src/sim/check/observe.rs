//! Routes each [`Observation`] of the simulated world to the checks that need it. Most handlers are
//! in the [sibling modules](super). Codes such as STAT-1 name an [`Invariant`].
//!
//! This module also counts the values that each node reads for clients, independently of the node's
//! own counter (STAT-1). A read is counted in three steps, within one event of the simulation:
//!
//! 1. `Receiving`: a node gets a client's get, and is noted as the `reader`.
//! 2. `Sent`: if the node refuses the get, it has read nothing, and the note is removed.
//! 3. `Played`: the event is over, and the `reader`, if still noted, has read one value.

use std::collections::BTreeMap;

use kvsim_core::node::{ClientOp, NodeEvent};
use kvsim_core::protocol::envelope::{Body, Envelope, OperationId};
use kvsim_core::protocol::message::{Origin, Refusal, Request};
use kvsim_core::protocol::ring_change::ChangeOutcome;
use kvsim_core::types::{CacheMode, Invariant, Violation};

use super::ack_history::WriteStart;
use super::{Checkers, HasHeld};
use crate::world::World;
use crate::world::clients::PendingClient;
use crate::world::observation::{LossCause, Observation};

/// The checkers' notes about a running node. They end with its process.
#[derive(Debug, Default)]
pub(crate) struct ProcessNotes {
    /// For each write that the node coordinates, the earlier writes of its key when it started.
    pub write_starts: BTreeMap<OperationId, Box<WriteStart>>,
    /// The value reads served. Must match the store's own counter (STAT-1).
    pub values_read: u64,
    /// The corrupt gossip messages received. Must match the number that the node dropped (MEM-5).
    pub corrupt_messages: u64,
}

impl Checkers {
    #[inline(always)]
    pub fn observe(&mut self, world: &World, observation: Observation, has_held: HasHeld) {
        match observation {
            Observation::Played => self.on_played(),

            // Messages. A refused get is not counted as a read, unless the refusal is `Stopped`:
            // then the disk has failed the read, which the store has already counted.
            Observation::Sent { envelope, .. } => {
                if let Body::Answer(Err(refusal)) = &envelope.body
                    && !matches!(refusal, Refusal::Stopped)
                {
                    self.reader = None;
                }
                if !self.reviving_puts.is_empty() {
                    self.on_reply_to_put(envelope);
                }
            }
            // A duplicated put may take effect even if its client is told that it failed.
            Observation::Duplicated(envelope) => {
                if let Body::Request(Request::Put { entry, .. }) = &envelope.body {
                    self.values.duplicated.insert(entry.version);
                }
            }
            Observation::Lost { envelope, cause: LossCause::TooLong, .. } => {
                self.on_too_long(world, envelope)
            }
            // A node ignores the content of an untrusted message, so the checks do too.
            Observation::Receiving { envelope, is_damaged, is_trusted: true, .. } => {
                self.on_receiving(world, envelope, is_damaged)
            }

            // Writes: a coordinator has chosen a version, or applied a transaction's value.
            Observation::Reported {
                node,
                event: NodeEvent::Versioned { operation, key, entry, replicas },
            } => self.on_version(world, node, *operation, key, entry, *replicas),
            Observation::Reported { event: NodeEvent::Applied(answer), .. } => {
                self.on_applied(world, answer)
            }

            // A client's operation: it is sent, the coordinator decides, the client gets the reply.
            Observation::Requested { id, client } => self.on_requested(world, id, client, has_held),
            Observation::Decided { node, answer } => self.on_decided(world, node, answer, has_held),
            Observation::Answered { id, client, .. } => {
                self.acks.anomalies.on_answered(id);
                self.on_answered(world, id, client);
            }

            // Nodes start, stop and lose data. The checks save what they need before it is gone.
            Observation::HostRemoving(node) => self.before_removal(world, node),
            Observation::ProcessStarted { node, .. } => {
                self.processes.insert(node, ProcessNotes::default());
            }
            Observation::ProcessEnding(node) => self.before_process_end(world, node),
            Observation::ProcessEnded { node, .. } => {
                self.processes.remove(&node);
                self.reviving_puts.retain(|put| put.replica != node);
            }
            Observation::Restarted { node, is_unaware, .. } => {
                self.account_for_losses(world, node, is_unaware)
            }
            Observation::Crashing { node, crash } => self.before_crash(world, node, crash),
            Observation::Damaging(node) => self.keep_incarnation(world, node),

            // Ring changes and repairs.
            Observation::TopologyChanged { before, .. } => self.on_topology_changed(world, before),
            Observation::Founded => {
                self.acks.on_epochs_reused(world.topology.epoch());
                self.last_full_repair = None;
            }
            Observation::HostRemoved(_) => self.recount_losses(world),
            Observation::ChangeEnded {
                origin,
                outcome: ChangeOutcome::Complete(moved),
                started,
                ..
            } if origin.is_repair() => {
                // Replicas must be equal only after a repair that has left out no node.
                self.last_full_repair = if moved.left_out.is_empty() {
                    Some((started, world.topology.epoch()))
                } else {
                    None
                };
            }
            _ => {}
        }
    }

    /// Notes the writes that have ended when an operation starts, to check its result against them.
    fn on_requested(
        &mut self,
        world: &World,
        id: OperationId,
        client: &PendingClient,
        has_held: HasHeld,
    ) {
        let request = &client.request;
        if self.recovers_on_demand {
            self.recover_key(world, &request.key);
        }
        self.note_bound(world, id, request, has_held);
        if let ClientOp::Get | ClientOp::Change { .. } = request.op {
            self.acks.start_read(id, &request.key);
        }

        // The start of a put is noted when it gets its version. A read-modify-write gets its
        // version only after a round trip, in which later writes may end, so note its start now.
        if let ClientOp::Change { .. } = request.op {
            let replicas = world.topology.replicas(request.key.token()).as_slice();
            let replicas = replicas.iter().copied().collect();
            self.on_write_start(world, client.coordinator, id, &request.key, replicas);
        }
    }

    /// Counts the value read of the event that has just ended, if there was one.
    fn on_played(&mut self) {
        if let Some(reader) = self.reader.take()
            && let Some(notes) = self.processes.get_mut(&reader)
        {
            notes.values_read += 1;
        }
    }

    /// Notes a message that a node is about to handle.
    fn on_receiving(&mut self, world: &World, envelope: &Envelope, is_damaged: bool) {
        match &envelope.body {
            Body::Request(Request::Put { key, entry, origin, .. }) => {
                self.on_arrival(world, envelope.to, key, entry.version);
                // A read repair only spreads a version that some replica already holds.
                if *origin != Origin::ReadRepair {
                    self.on_put(envelope, key, entry.version);
                    self.last_puts.on_put(key, world.now);
                }
            }
            Body::Request(Request::Absorb { entries, .. }) => {
                for (key, entry) in entries {
                    self.on_arrival(world, envelope.to, key, entry.version);
                }
            }
            // A prepare writes too: to the hidden key that holds the key's Paxos ballot.
            Body::Request(Request::Prepare { key, .. }) => {
                self.last_puts.on_put(&key.ballot(), world.now)
            }
            // The store counts only these gets, which come from clients, as reads.
            Body::Request(Request::Get { cache: CacheMode::Fill, .. }) => {
                self.reader = Some(envelope.to)
            }
            Body::Answer(_) => self.on_replica_answer(world, envelope),
            Body::Agent(_) if is_damaged => {
                if let Some(notes) = self.processes.get_mut(&envelope.to) {
                    notes.corrupt_messages += 1;
                }
            }
            _ => {}
        }
    }

    /// Reports a message that exceeds the size limit of a network frame. Its sender would repeat it
    /// for ever, so the cluster could not recover without an operator (AV-2).
    fn on_too_long(&mut self, world: &World, envelope: &Envelope) {
        let subject = format!("sends '{}'", envelope.name());
        let bytes = envelope.body.data_bytes();
        let limit = world.test_options.limits.frame_bytes;
        let found = format!("{bytes} bytes of keys and values");
        let expected = format!("a message within the frame limit of {limit} bytes");
        let violation = Violation::new(Invariant::Av2, subject, found, expected);
        self.report(world, [violation.by(&[envelope.from])]);
    }
}
