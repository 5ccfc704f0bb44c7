//! Space usage in etcd: a member's database size and its quota.
//!
//! Every put adds a revision, which stays until the store is compacted. kvsim never compacts,
//! because on somebody else's cluster that would discard the old revisions of their keys too.

use std::sync::Arc;

use kvsim_sim::api::Error;

use super::call::Call;
use super::gateway::Gateway;
use super::reply::Status;
use crate::engine::adapter::{Access, Endpoint, refused};
use crate::engine::room::{Footprint, Gauge, Space};

/// How etcd uses space. The bytes `per_key` include a lease, and the tombstone that removes the key
/// again.
pub const FOOTPRINT: Footprint =
    Footprint { per_key: 256, per_client: None, keeps_revisions: true, gauge: QuotaGauge::boxed };

/// Measures the database of one member against its quota.
struct QuotaGauge {
    gateway: Gateway,
    /// The quota, cached because the metrics page is large.
    quota: Option<u64>,
}

impl QuotaGauge {
    fn boxed(access: Arc<Access>) -> Box<dyn Gauge> {
        Box::new(QuotaGauge { gateway: Gateway::new(access), quota: None })
    }

    fn quota_in_metrics(&mut self, node: &Endpoint) -> Result<u64, Error> {
        if self.quota.is_none() {
            self.quota = parse_quota(&self.gateway.metrics(node)?);
        }
        self.quota.ok_or_else(|| refused(node, "it does not report a quota"))
    }
}

impl Gauge for QuotaGauge {
    fn measure(&mut self, node: &Endpoint) -> Result<Space, Error> {
        let status: Status = self.gateway.post(node, &Call::Status {})?.body;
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

/// Returns the quota on a metrics page. Also returns `None` for a negative quota, which turns the
/// limit off: then the disk is the limit, and its size is unknown.
fn parse_quota(metrics: &str) -> Option<u64> {
    let quota =
        metrics.lines().find_map(|line| line.strip_prefix("etcd_server_quota_backend_bytes "))?;
    let quota: f64 = quota.parse().ok()?;
    if quota >= 1.0 { Some(quota as u64) } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_is_read_from_metrics() {
        let name = "etcd_server_quota_backend_bytes";
        assert_eq!(
            parse_quota(&format!("# TYPE {name} gauge\n{name} 2.147483648e+09\n")),
            Some(1 << 31)
        );
        assert_eq!(parse_quota(&format!("{name} -1\n")), None);
    }
}
