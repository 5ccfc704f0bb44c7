//! Feeds a simulated cluster's client requests and faults into a [`HistoryRecorder`], so that they
//! can be checked for linearizability. The requests come from [`Backend`](crate::api::Backend)
//! calls and from simulated clients.
//!
//! For each request, the cluster calls [`HistoryRecorder::begin`], then [`SimHistory::on_started`],
//! and once there is a response [`SimHistory::on_answer`].
//!
//! Recording begins with `Records::start_history`. The cluster owns the history, so going back in
//! time rewinds it too.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{NodeId, Time};

use crate::api::{Error, OpReport};
use crate::history::{HistoryRecorder, Ownership, Ticket};
use crate::world::World;

/// The default history is off: its recorder has no room, so it counts as full.
#[derive(Debug, Default)]
pub(super) struct SimHistory {
    pub(super) recorder: HistoryRecorder,
    /// The recorder's handle for each request that is in flight.
    tickets: BTreeMap<OperationId, Ticket>,
    /// The coordinator that was chosen for the latest request, even if it has refused it.
    pub(super) coordinator: Option<NodeId>,
}

impl SimHistory {
    /// Returns a history that records. Keys in a data directory of an earlier session may already
    /// have values, so the recorder is told whether the directory is new.
    pub(super) fn enabled(world: &World) -> SimHistory {
        let ownership =
            if world.dir.directory.is_new { Ownership::Exclusive } else { Ownership::Inherited };
        let mut history = SimHistory {
            recorder: HistoryRecorder::new(MAX_BYTES, ownership),
            ..SimHistory::default()
        };
        history.note_faults(world);
        history
    }

    /// Records the faults that are on now.
    #[inline(never)]
    pub(super) fn note_faults(&mut self, world: &World) {
        // Skip formatting the faults if they would not be recorded, as in a campaign.
        if !self.recorder.is_full() {
            self.recorder.note_faults(world.disturbances(), world.now);
        }
    }

    /// Records the coordinator of a request, and its end if it was refused at once. `ticket` is
    /// `None` if the request is not recorded. `via` is the coordinator that the client asked for.
    pub(super) fn on_started(
        &mut self,
        world: &World,
        ticket: Option<Ticket>,
        via: Option<&str>,
        started: &Result<OperationId, Error>,
    ) {
        if ticket.is_some()
            && let Some(name) = self.coordinator_name(world, via)
        {
            self.recorder.note_node(ticket, name);
        }

        match started {
            Ok(id) => {
                if let Some(ticket) = ticket {
                    self.tickets.insert(*id, ticket);
                }
            }
            Err(error) => self.recorder.end(ticket, Err(error), world.now),
        }
    }

    /// Returns the name of the latest request's coordinator, or else of the node that it asked for.
    fn coordinator_name<'a>(&self, world: &'a World, via: Option<&str>) -> Option<&'a Arc<str>> {
        let names = world.hosts.names();
        if let Some(node) = self.coordinator
            && let Some(name) = names.get(&node)
        {
            return Some(name);
        }

        // A node that is down is not chosen, even if the request names it.
        let via = via?;
        names.values().find(|name| name.as_ref() == via)
    }

    pub(super) fn on_answer(
        &mut self,
        id: OperationId,
        answer: &Result<OpReport, Error>,
        now: Time,
    ) {
        self.recorder.end(self.tickets.remove(&id), answer.as_ref(), now);
    }
}

/// The limit of the history: about 400,000 small operations. Every session has one, whether or not
/// it is checked.
const MAX_BYTES: usize = 64 << 20;
