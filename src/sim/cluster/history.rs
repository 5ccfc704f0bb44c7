//! The history of [`Backend`](crate::api::Backend) requests, simulated clients and faults.
//!
//! Recording begins with `Records::start_history`. The cluster owns the history, so going back in
//! time rewinds it too.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{NodeId, Time};

use super::world::World;
use crate::api::{Error, OpReport};
use crate::history::{HistoryRecorder, Ownership, Ticket};

#[derive(Debug, Default)]
pub(super) struct SimHistory {
    pub(super) recorder: HistoryRecorder,
    tickets: BTreeMap<OperationId, Ticket>,
    /// The coordinator that was chosen for the latest request, even if it has refused it.
    pub(super) coordinator: Option<NodeId>,
}

impl SimHistory {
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
        // A campaign records nothing, and is spared the names.
        if !self.recorder.is_full() {
            self.recorder.note_faults(world.disturbances(), world.now);
        }
    }

    /// Records the coordinator of a request, and its end if it was refused at once.
    pub(super) fn on_started(
        &mut self,
        world: &World,
        ticket: Option<Ticket>,
        via: Option<&str>,
        started: &Result<OperationId, Error>,
    ) {
        if ticket.is_some() {
            let chosen = self.coordinator.and_then(|node| world.hosts.labels().get(&node));
            // A node that is down is not chosen, even if the request names it.
            let named = || world.hosts.labels().values().find(|label| Some(&***label) == via);
            if let Some(label) = chosen.or_else(named) {
                self.recorder.note_node(ticket, label);
            }
        }
        match (started, ticket) {
            (Ok(id), Some(ticket)) => _ = self.tickets.insert(*id, ticket),
            (Err(error), _) => self.recorder.end(ticket, Err(error), world.now),
            (Ok(_), None) => {}
        }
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
