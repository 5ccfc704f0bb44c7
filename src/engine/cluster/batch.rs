//! Sends the batches of `load`, `fill`, `dump`, `mget` and `mput`.
//!
//! On an external etcd, Valkey or Redis cluster, kvsim is a *guest*, and protects the existing
//! values according to the [`PutMode`]. `fill` writes under the session's prefix. On every
//! store, `load` does not replace values unless it is told to.

use std::collections::BTreeSet;

use kvsim_core::node::agreed_reads::AgreedRead;
use kvsim_core::types::{Key, Level};
use kvsim_sim::api::{Error, KeyRequest, OpReport, RequestOptions, Scanned};

use super::{EngineCluster, PutMode};
use crate::engine::adapter::{Request, Scan};
use crate::engine::live::bulk::MAX_WRITE_BYTES;
use crate::engine::workload::OnFailure;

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

        let mut results = self.history.call_batch(&mut *self.client, &requests, OnFailure::Stop);
        results.extend(refusal.map(Err));
        Ok(results)
    }

    /// Sends the first of the `requests` of `mget` or `mput` as one batch. Returns their results,
    /// or none if the store or the first request does not allow that.
    pub(crate) fn send_together(
        &mut self,
        requests: &[KeyRequest],
    ) -> Vec<Result<OpReport, Error>> {
        if self.own_nodes().is_none() || self.retry.is_interrupted() {
            return Vec::new();
        }

        // A key that comes again must wait, so that its last value stays.
        let mut keys = BTreeSet::new();
        let mut bytes = 0;
        let mut batch = Vec::new();
        for request in requests.iter().take(self.client.max_batch()) {
            if bytes >= MAX_WRITE_BYTES || !keys.insert(&request.key) {
                break;
            }
            let Ok(prepared) = self.prepare_request(request) else { break };
            bytes += request.size();
            batch.push(prepared);
        }
        self.history.call_batch(&mut *self.client, &batch, OnFailure::GoOn)
    }

    /// Returns `None` unless the store is kvsim. These reads are not part of the history.
    pub(crate) fn read_agreed(
        &mut self,
        keys: &[Key],
        level: Option<Level>,
    ) -> Option<Vec<Option<AgreedRead>>> {
        let level = level.unwrap_or(self.levels.read);
        Some(self.own_nodes()?.read_agreed(keys, level))
    }

    /// Returns the level of a write, if the store is kvsim and that level is a majority. A write
    /// with a condition would raise a lower one.
    pub(crate) fn majority_level(&mut self, level: Option<Level>) -> Option<Level> {
        let level = level.unwrap_or(self.levels.write);
        if self.own_nodes()?.is_majority(level) { Some(level) } else { None }
    }

    /// Asks the nodes for their limit on values, if the store is kvsim.
    pub(crate) fn nodes_max_value(&mut self) -> Option<usize> {
        self.own_nodes()?.max_value()
    }

    /// Begins a `dump` with these `options`, or ends it.
    pub(crate) fn set_dumping(&mut self, options: Option<RequestOptions>) {
        self.client.set_dumping(options.is_some());
        self.dump_options = options;
    }

    /// Lists all keys as the running `dump` will read them, or else at the default level.
    pub(super) fn scan_all(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        self.renew_members();
        let RequestOptions { level, via, .. } = self.dump_options.clone().unwrap_or_default();
        let via = via.map(|name| self.endpoint(&name)).transpose()?;
        self.client.scan(&Scan { prefix: "", level: level.unwrap_or(self.levels.read), via })
    }

    /// Returns the reason why the running `dump` may not show the store at one moment.
    pub(crate) fn dump_doubt(&mut self, level: Option<Level>) -> Option<String> {
        self.client.dump_doubt(level.unwrap_or(self.levels.read))
    }

    /// Returns true if a put must not replace a value.
    pub(super) fn must_keep(&self) -> bool {
        self.put_mode == PutMode::KeepExisting
    }
}
