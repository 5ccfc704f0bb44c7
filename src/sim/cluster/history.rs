//! The history of the requests that came through [`Backend`](crate::api::Backend), of the simulated clients, and of the faults.
//!
//! It is kept only after [`Cluster::start_history`]. It lives in the cluster, so that going back in time rewinds it too.

use std::collections::BTreeMap;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Key, NodeId};

use super::Cluster;
use super::world::World;
use crate::api::{Error, KeyAction, OpReport, RequestOptions};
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
        let ownership = if world.dir.directory.is_new { Ownership::Exclusive } else { Ownership::Inherited };
        let mut history = SimHistory { recorder: HistoryRecorder::new(MAX_BYTES, ownership), ..SimHistory::default() };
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
}

impl Cluster {
    /// Returns the history of the recorded requests.
    #[doc(hidden)]
    pub fn history(&self) -> &HistoryRecorder {
        &self.observers.history.recorder
    }

    /// Starts a request, and records it. Its answer must go to [`Cluster::record_end`].
    pub(super) fn start_recorded(
        &mut self,
        key: Key,
        action: KeyAction,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let ticket = self.observers.history.recorder.begin(&key, &action, options.ttl, self.world.now);
        // The TTL counts from the moment at which the coordinator gets the request, so the expiry is not known yet.
        let started = self.start_op(key, action.into_op(None), options);
        let history = &mut self.observers.history;
        if ticket.is_some() {
            let chosen = history.coordinator.and_then(|node| self.world.labels.get(&node));
            // A node that is down is not chosen, even if the request names it.
            let named = || self.world.labels.values().find(|label| Some(&***label) == options.via.as_deref());
            if let Some(label) = chosen.or_else(named) {
                history.recorder.note_node(ticket, label);
            }
        }
        match (&started, ticket) {
            (Ok(id), Some(ticket)) => _ = history.tickets.insert(*id, ticket),
            (Err(error), _) => history.recorder.end(ticket, Err(error), self.world.now),
            (Ok(_), None) => {}
        }
        started
    }

    pub(super) fn record_end(&mut self, id: OperationId, answer: &Result<OpReport, Error>) {
        let ticket = self.observers.history.tickets.remove(&id);
        self.observers.history.recorder.end(ticket, answer.as_ref(), self.world.now);
    }
}

/// The limit of the history: about 400,000 small operations. Every session has one, whether or not it is checked.
const MAX_BYTES: usize = 64 << 20;
