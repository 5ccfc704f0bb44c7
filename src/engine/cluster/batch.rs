//! Sends the batches of `load`, `fill` and `dump`.
//!
//! On an external etcd, Valkey or Redis cluster, kvsim is a *guest*, and protects the existing
//! values according to the [`PutMode`]. `fill` writes under the session's prefix, and `load` does
//! not replace values unless it is told to.

use kvsim_core::types::Key;
use kvsim_sim::api::{Error, KeyRequest, OpReport};

use super::{EngineCluster, PutMode};
use crate::engine::adapter::Request;

impl EngineCluster {
    /// Implements [`Backend::call_batch`](kvsim_sim::api::Backend::call_batch). An outer error
    /// means that nothing was sent.
    pub(super) fn send_batch(
        &mut self,
        mut batch: Vec<KeyRequest>,
    ) -> Result<Vec<Result<OpReport, Error>>, Error> {
        if self.put_mode == PutMode::Scratch && self.is_guest() {
            self.use_prefix()?;
            for put in &mut batch {
                put.key = Key::new([self.prefix.as_bytes(), put.key.bytes()].concat())?;
            }
        }

        // The batch ends at the first request that is refused, such as a put beyond the quota.
        let mut requests = Vec::new();
        let mut refusal = None;
        for request in &batch {
            match self.prepare_request(request) {
                Ok(request) => requests.push(Request { reads_ttl: !request.is_write(), ..request }),
                Err(error) => {
                    refusal = Some(error);
                    break;
                }
            }
        }

        let mut results = self.history.call_batch(&mut *self.client, &requests);
        results.extend(refusal.map(Err));
        Ok(results)
    }

    /// Returns true if a put must not replace a value.
    pub(super) fn must_keep(&self) -> bool {
        self.is_guest() && self.put_mode == PutMode::KeepExisting
    }
}
