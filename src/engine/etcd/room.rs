//! Space usage in etcd: a member's database size and its quota.
//!
//! Every put adds a revision, which stays until the store is compacted. kvsim never compacts,
//! because on somebody else's cluster that would discard the old revisions of their keys too.

use std::sync::Arc;

use kvsim_core::types::Duration;
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_sim::api::{Error, ErrorCode};

use super::call::Call;
use super::gateway::Gateway;
use super::reply::Status;
use crate::engine::adapter::{Access, Endpoint, denied, error, with_hint};
use crate::engine::room::{Footprint, Gauge, Space};

/// How etcd uses space. The bytes `per_key` include a lease, and the tombstone that removes the key
/// again. A member that overruns its quota as it catches up stops the writes of the whole cluster.
pub const FOOTPRINT: Footprint = Footprint {
    per_key: 256,
    per_client: None,
    keeps_revisions: true,
    reaches_absent_nodes: true,
    gauge: QuotaGauge::boxed,
};

/// Measures the database of one member against its quota.
struct QuotaGauge {
    gateway: Gateway,
    /// The quota, cached because the metrics page is large.
    quota: Option<u64>,
    /// If the user may not ask for the status: the last size on that page, and the time since.
    size_in_metrics: Option<(u64, MonotonicClock)>,
}

impl QuotaGauge {
    fn boxed(access: Arc<Access>) -> Box<dyn Gauge> {
        Box::new(QuotaGauge { gateway: Gateway::new(access), quota: None, size_in_metrics: None })
    }

    /// Returns the member's status, or what its metrics tell of it.
    fn status(&mut self, node: &Endpoint) -> Result<Status, Error> {
        match &self.size_in_metrics {
            Some((size, age)) if age.elapsed() < METRICS_EVERY => {
                return Ok(Status { db_size: *size, ..Status::default() });
            }
            Some(_) => {}
            None => {
                if let Some(reply) = self.gateway.post_if_allowed(node, &Call::Status {})? {
                    return Ok(reply.body);
                }
            }
        }

        let metrics = self.gateway.metrics(node).ok();
        let Some(db_size) = metrics.as_ref().and_then(|metrics| metrics.db_size()) else {
            let why = "its status needs the role `root`, and its `/metrics` cannot be read";
            let hint = "log in as a user with the role `root`, or let kvsim reach `/metrics`";
            return Err(with_hint(&denied(node, why), hint));
        };
        self.quota = metrics.and_then(|metrics| metrics.quota());
        self.size_in_metrics = Some((db_size, MonotonicClock::start()));
        Ok(Status { db_size, ..Status::default() })
    }

    fn quota_in_metrics(&mut self, node: &Endpoint) -> Result<u64, Error> {
        if self.quota.is_none() {
            self.quota = self.gateway.metrics(node).ok().and_then(|metrics| metrics.quota());
        }
        self.quota.ok_or_else(|| {
            let hint = "give etcd a `--quota-backend-bytes`, and let kvsim reach its `/metrics`";
            error(ErrorCode::Unsupported, format!("{} reports no quota", node.name), hint)
        })
    }
}

impl Gauge for QuotaGauge {
    fn measure(&mut self, node: &Endpoint) -> Result<Space, Error> {
        let status = self.status(node)?;
        // Before etcd 3.6, only the metrics page has the quota.
        let limit = match u64::try_from(status.db_size_quota) {
            Ok(0) | Err(_) => self.quota_in_metrics(node)?,
            Ok(quota) => quota,
        };
        let has_alarm = status.errors.iter().any(|error| error.contains("NOSPACE"));
        // The quota applies to the whole file, including pages freed by compaction.
        Ok(Space { used: status.db_size, limit, rehash_bytes: 0, evictions: 0, has_alarm })
    }
}

/// The page has about 170 KB, which the member builds anew each time.
const METRICS_EVERY: Duration = Duration::SECOND;
