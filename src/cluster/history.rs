//! The history of the requests that came through [`Backend`](crate::api::Backend), and of the simulated clients.
//!
//! It is kept only while the cluster is recorded. It lives in the cluster, so that going back in time rewinds it too.

use std::collections::BTreeMap;

use super::Cluster;
use crate::api::{Error, KeyAction, OpReport, RequestOptions};
use crate::history::{HistoryRecorder, Ownership, Ticket};
use crate::protocol::envelope::OperationId;
use crate::types::Key;

#[derive(Debug, Default)]
pub(super) struct SimHistory {
    pub(super) recorder: HistoryRecorder,
    tickets: BTreeMap<OperationId, Ticket>,
}

impl SimHistory {
    pub(super) fn enabled(has_old_values: bool) -> SimHistory {
        let ownership = Ownership { has_old_values, ..Ownership::default() };
        SimHistory { recorder: HistoryRecorder::new(MAX_BYTES, ownership), tickets: BTreeMap::new() }
    }
}

impl Cluster {
    /// Returns the history of the recorded requests.
    pub(crate) fn history(&self) -> &HistoryRecorder {
        &self.history.recorder
    }

    /// Starts a request, and records it. Its answer must go to [`Cluster::record_end`].
    pub(super) fn start_recorded(
        &mut self,
        key: Key,
        action: KeyAction,
        options: &RequestOptions,
    ) -> Result<OperationId, Error> {
        let ticket = self.history.recorder.begin(&key, &action, options.ttl, self.world.now);
        // The TTL counts from the moment at which the coordinator gets the request, so the expiry is not known yet.
        let started = self.start_op(key, action.into_op(None), options);
        match (&started, ticket) {
            (Ok(id), Some(ticket)) => _ = self.history.tickets.insert(*id, ticket),
            (Err(error), _) => self.history.recorder.end(ticket, Err(error), self.world.now),
            (Ok(_), None) => {}
        }
        started
    }

    pub(super) fn record_end(&mut self, id: OperationId, answer: &Result<OpReport, Error>) {
        let ticket = self.history.tickets.remove(&id);
        self.history.recorder.end(ticket, answer.as_ref(), self.world.now);
    }
}

/// The limit of the history: about 400,000 small operations. Every session has one, whether or not it is checked.
const MAX_BYTES: usize = 64 << 20;
