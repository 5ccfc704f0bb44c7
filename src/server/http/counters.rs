//! The HTTP server's own metrics.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kvsim_core::types::named_enum;

use crate::server::prometheus::{family, metric};

named_enum! {
    /// The reason why a request was rejected, or its connection cut, before it reached the service.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum HostileKind {
        /// Reading the request head timed out.
        SlowHead = "slow_head",
        /// Reading the request body timed out.
        SlowBody = "slow_body",
        /// Writing the response timed out.
        SlowReader = "slow_reader",
        /// The head or the body is too large.
        TooLarge = "too_large",
        /// The request has too many headers.
        TooManyHeaders = "too_many_headers",
        /// The request is not HTTP, or is ambiguous.
        Malformed = "malformed",
        /// The connection closed mid-request.
        Truncated = "truncated",
        /// `Host` names another machine, as in a DNS rebinding attack.
        ForeignHost = "foreign_host",
        /// The request is cross-origin.
        ForeignOrigin = "foreign_origin",
        /// The connection is not from a user that the node serves.
        OtherUser = "other_user",
    }
}

/// The counts since the server was created.
#[derive(Debug, Default)]
pub struct HttpCounters(Mutex<HttpCounts>);

#[derive(Debug, Default)]
pub struct HttpCounts {
    /// Answered requests by route and status. A route is a pattern, so clients cannot create new
    /// ones.
    requests: BTreeMap<String, BTreeMap<u16, u64>>,
    pub hostile: BTreeMap<HostileKind, u64>,
    /// Connections turned away because there were too many.
    pub refused: u64,
}

impl HttpCounters {
    /// Locks the counters. They are always consistent, so lock poisoning is ignored.
    pub fn lock(&self) -> MutexGuard<'_, HttpCounts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a response.
    pub fn count_response(&self, route: Option<&str>, status: u16, hostile: Option<HostileKind>) {
        let route = route.unwrap_or("none");
        let mut counts = self.lock();
        // `entry` would allocate the name of the route for every response.
        match counts.requests.get_mut(route) {
            Some(by_status) => *by_status.entry(status).or_default() += 1,
            None => {
                counts.requests.insert(route.to_owned(), BTreeMap::from([(status, 1)]));
            }
        }
        if let Some(kind) = hostile {
            *counts.hostile.entry(kind).or_default() += 1;
        }
    }

    /// Returns the counters in the Prometheus text format, in a stable order.
    pub fn text(&self) -> String {
        let HttpCounts { requests, hostile, refused } = &*self.lock();

        let mut by_route = Vec::new();
        for (route, by_status) in requests {
            for (status, count) in by_status {
                by_route.push((format!(r#"{{route="{route}",status="{status}"}}"#), *count));
            }
        }

        // Every kind gets a sample, even one that has not occurred.
        let by_kind = HostileKind::ALL.map(|kind| {
            let count = hostile.get(&kind).copied().unwrap_or(0);
            (format!(r#"{{kind="{}"}}"#, kind.name()), count)
        });

        [
            family("http_requests_total", "Requests answered, by route and status.", by_route),
            family("http_hostile_requests_total", "Requests refused or cut off, by kind.", by_kind),
            metric(
                "http_connections_refused_total",
                "Connections refused because of the connection limit.",
                *refused,
            ),
        ]
        .concat()
    }
}
