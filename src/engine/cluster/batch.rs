//! Batched puts for `load`, with protection against overwriting existing values.

use kvsim_core::types::Key;
use kvsim_sim::api::{Error, KeyRequest, OpReport};

use super::{EngineCluster, PutMode};
use crate::engine::adapter::Request;

impl EngineCluster {
    /// Implements [`Backend::put_batch`](kvsim_sim::api::Backend::put_batch). The puts share all
    /// options except TTL.
    pub(super) fn send_batch(&mut self, puts: &[KeyRequest]) -> Vec<Result<OpReport, Error>> {
        let mut requests = Vec::from_iter(puts.iter().map(|put| Request {
            ttl: put.options.ttl.map(Into::into),
            only_if_absent: self.must_keep(&put.key),
            ..Request::new(&put.key, &put.action, put.options.level.unwrap_or(self.levels.write))
        }));
        let has_via = puts.iter().any(|put| put.options.via.is_some());
        // Only `send` adds the guest's key prefix.
        let needs_prefix = self.put_mode == PutMode::Scratch && self.is_guest();
        if has_via
            || needs_prefix
            || requests.iter().any(|request| self.engine.check(request).is_err())
        {
            return self.send_each(puts);
        }

        // Truncate the batch at the first put that exceeds the quota.
        let charge = |(at, request)| Some((at, self.permit.as_ref()?.charge(request).err()?));
        let refused = requests.iter().enumerate().find_map(charge);
        requests.truncate(refused.as_ref().map_or(puts.len(), |(at, _)| *at));
        let mut results = if requests.is_empty() {
            Vec::new()
        } else {
            self.history.call_batch(&mut *self.client, &requests)
        };
        results.extend(refused.map(|(_, error)| Err(error)));
        for (put, result) in puts.iter().zip(&results) {
            if let Ok(report) = result {
                self.note_created(&put.key, report);
            }
        }
        results
    }

    /// Sends one put at a time, until one fails.
    fn send_each(&mut self, puts: &[KeyRequest]) -> Vec<Result<OpReport, Error>> {
        let mut results = Vec::new();
        for put in puts {
            results.push(self.send(put.clone(), false));
            if results.last().is_some_and(Result::is_err) {
                break;
            }
        }
        results
    }

    /// Returns true if a put must not replace the value of `key`.
    pub(super) fn must_keep(&self, key: &Key) -> bool {
        self.is_guest()
            && matches!(&self.put_mode, PutMode::KeepExisting { created } if !created.contains(key))
    }

    /// Lets later puts replace a key that a put has just created.
    pub(super) fn note_created(&mut self, key: &Key, report: &OpReport) {
        if self.must_keep(key)
            && let (PutMode::KeepExisting { created }, OpReport::Written(written)) =
                (&mut self.put_mode, report)
            && !written.existed
        {
            created.insert(key.clone());
        }
    }
}
