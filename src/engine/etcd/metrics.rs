//! A member's `/metrics` page, which needs no login.
//!
//! Only that page has the quota before etcd 3.6. It also stands in for the call `Status`, which
//! some releases of 3.4, 3.5 and 3.6 answer only for root.

/// The page, in the text format of Prometheus.
pub struct Metrics(pub String);

impl Metrics {
    /// Returns `None` also for a negative quota, which turns the limit off: then the disk is the
    /// limit, and its size is unknown.
    pub fn quota(&self) -> Option<u64> {
        self.number("etcd_server_quota_backend_bytes").filter(|quota| *quota > 0)
    }

    pub fn db_size(&self) -> Option<u64> {
        self.number("etcd_mvcc_db_total_size_in_bytes")
    }

    pub fn is_leader(&self) -> bool {
        self.number("etcd_server_is_leader") == Some(1)
    }

    pub fn has_leader(&self) -> bool {
        self.number("etcd_server_has_leader") == Some(1)
    }

    pub fn is_learner(&self) -> bool {
        self.number("etcd_server_is_learner") == Some(1)
    }

    pub fn member_id(&self) -> Option<u64> {
        u64::from_str_radix(self.label("etcd_server_id", "server_id")?, 16).ok()
    }

    pub fn version(&self) -> Option<String> {
        self.label("etcd_server_version", "server_version").map(str::to_owned)
    }

    fn label(&self, name: &str, label: &str) -> Option<&str> {
        self.after(&format!("{name}{{{label}=\""))?.split('"').next()
    }

    /// A negative number counts as 0.
    fn number(&self, name: &str) -> Option<u64> {
        Some(self.after(&format!("{name} "))?.parse::<f64>().ok()? as u64)
    }

    fn after(&self, start: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.strip_prefix(start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quota_is_read_from_metrics() {
        let name = "etcd_server_quota_backend_bytes";
        let quota = |number| Metrics(format!("# TYPE {name} gauge\n{name} {number}\n")).quota();
        assert_eq!([quota("2.147483648e+09"), quota("-1")], [Some(1 << 31), None]);
    }
}
