//! The backend traits. [`Backend`] serves keys, and the other traits are optional capabilities.
//!
//! A caller asks for the capability that it needs, such as [`Backend::faults`], and gets E147 if
//! the backend lacks it. Virtual time, requests in flight, tracing and dry runs exist only in
//! the simulator, so they are plain methods of its `Cluster`.

use std::collections::BTreeMap;

use kvsim_core::types::{Duration, Levels, MAX_VALUE_CAP};

use super::Error;
use super::open_transactions::OpenTransactions;
use super::report::{
    ClientsOptions, ClientsReport, ClientsSample, FailoverReport, Fault, FaultReport, HealReport,
    HealScope, LeaderReport, MembersReport, MetricsView, NodeReport, OpReport, Placement,
    PowerLossReport, ReplicaCopy, RingReport, ServersReport, StatsReport, StatusReport,
};
use super::request::{AdminCommand, AdminResult, KeyRequest};
use super::workload::KEY_PREFIX;

/// A key-value store. Only [`call`](Backend::call) and [`scan`](Backend::scan) are required.
pub trait Backend {
    /// Sends a request, and waits for its reply.
    ///
    /// # Errors
    /// E147 if the backend cannot run the request atomically, or does not support its TTL.
    /// [`Error::is_indeterminate`] tells whether a failed request may have taken effect.
    fn call(&mut self, request: KeyRequest) -> Result<OpReport, Error>;

    /// Returns all keys that have a value, in byte order.
    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error>;

    /// Returns the number of keys that have a value.
    fn key_count(&mut self) -> Result<Scanned<KeyCount>, Error> {
        let Scanned { found, skipped, is_rebalancing, omitted } = self.scan()?;
        Ok(Scanned {
            found: KeyCount::new(found.iter().map(Vec::as_slice)),
            skipped,
            is_rebalancing,
            omitted,
        })
    }

    /// Returns the number of requests that a bulk command may have in flight.
    fn max_batch(&mut self) -> usize {
        1
    }

    /// Executes up to [`max_batch`](Backend::max_batch) requests at once, and returns their replies
    /// in order. After a failure, the remaining requests may fail without being sent, or get no
    /// reply.
    ///
    /// The requests are all puts or all gets, have distinct keys, and share all options except the
    /// TTL. A get reports the value's TTL, even if that takes another request.
    fn call_batch(&mut self, requests: Vec<KeyRequest>) -> Vec<Result<OpReport, Error>> {
        requests.into_iter().map(|request| self.call(request)).collect()
    }

    /// Makes durable what the replies so far have shown. Call it before they go into a file. A real
    /// store has done that by its own policy.
    fn sync(&mut self) -> Result<(), Error> {
        Ok(())
    }

    /// Returns true if the user has interrupted the running command.
    fn must_stop(&mut self) -> bool {
        false
    }

    /// Returns the maximum value size, in bytes.
    fn max_value(&mut self) -> usize {
        MAX_VALUE_CAP
    }

    /// Returns the session's open transactions.
    fn open_transactions(&mut self) -> Result<&mut OpenTransactions, Error> {
        Err(unsupported("a transaction"))
    }

    /// Returns false if the backend rejects `begin`. It still has open transactions then, because a
    /// failed `begin` opens one that rejects the following statements.
    fn runs_transactions(&mut self) -> bool {
        true
    }

    /// Returns the interface for ring changes and settings.
    fn administration(&mut self) -> Result<&mut dyn Administration, Error> {
        Err(unsupported("administration"))
    }

    /// Returns the interface for inspecting the ring and its nodes.
    fn inspection(&mut self) -> Result<&mut dyn Inspection, Error> {
        Err(unsupported("inspection"))
    }

    /// Returns the interface to the servers of a real store, which need not have a ring.
    fn servers(&mut self) -> Result<&mut dyn Servers, Error> {
        Err(unsupported("inspection"))
    }

    /// Returns the interface for injecting faults.
    fn faults(&mut self) -> Result<&mut dyn FaultInjection, Error> {
        Err(unsupported("fault injection"))
    }
}

/// The result of a full key scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scanned<T> {
    /// The keys, or their number.
    pub found: T,
    /// The unreachable nodes. Keys that only they hold are missing.
    pub skipped: Vec<String>,
    /// True if keys were moving between nodes during the scan, so that any key may be missing.
    pub is_rebalancing: bool,
    /// The keys of another store that kvsim cannot read, counted by their kind, such as `hash`.
    pub omitted: BTreeMap<String, u64>,
}

impl<T> Scanned<T> {
    /// Returns the result of a scan that has missed no key.
    pub fn complete(found: T) -> Scanned<T> {
        Scanned { found, skipped: Vec::new(), is_rebalancing: false, omitted: BTreeMap::new() }
    }
}

/// A number of keys, with those of the background clients apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct KeyCount {
    /// The number of the user's keys.
    pub user: u64,
    /// The number of [client keys](is_client_key).
    pub clients: u64,
}

impl KeyCount {
    /// Counts `keys`.
    pub fn new<'a>(keys: impl IntoIterator<Item = &'a [u8]>) -> KeyCount {
        let mut count = KeyCount::default();
        for key in keys {
            if is_client_key(key) {
                count.clients += 1;
            } else {
                count.user += 1;
            }
        }
        count
    }
}

/// Returns true if `key` has the prefix that is reserved for the background clients, whoever has
/// written it.
pub fn is_client_key(key: &[u8]) -> bool {
    key.starts_with(KEY_PREFIX.as_bytes())
}

/// Admin commands and settings.
pub trait Administration {
    /// Runs a command to completion. A long ring change may call `progress` with the percentage
    /// done.
    fn administer(
        &mut self,
        command: AdminCommand,
        progress: &mut dyn FnMut(u8),
    ) -> Result<AdminResult, Error>;

    /// Returns the default consistency levels.
    fn default_levels(&mut self) -> Levels;

    /// Sets the default consistency levels. Fails if the store does not support them.
    fn set_default_levels(&mut self, levels: Levels) -> Result<(), Error>;
}

/// Read-only reports on the ring, the nodes and key placement.
pub trait Inspection {
    /// Returns the current ring.
    fn ring_report(&mut self) -> RingReport;

    /// Returns the replicas of a key.
    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error>;

    /// Returns each replica's copy of a key, without read repair.
    fn replica_copies(&mut self, key: &[u8]) -> Result<Vec<ReplicaCopy>, Error>;

    /// Returns the keys that have a value on one node, in byte order.
    fn keys_on(&mut self, name: &str) -> Result<Vec<Vec<u8>>, Error>;

    /// Returns balance, cache and WAL statistics.
    fn stats_report(&mut self) -> Result<StatsReport, Error>;

    /// Returns the state of each node.
    fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        Ok(self.stats_report()?.nodes)
    }

    /// Returns the state of each node, with its role, its load and the other nodes' view of it.
    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error>;

    /// Returns the membership view of every node, or of the node `seen_by`.
    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error>;

    /// Returns the leader, or the reason why there is none.
    fn leader_report(&mut self) -> Result<LeaderReport, Error>;

    /// Returns the counters of operations, messages and disks.
    fn metrics_report(&mut self) -> Result<MetricsView, Error>;
}

/// The servers of a real store, which run in real time. kvsim's own nodes also support
/// [`Inspection`].
pub trait Servers {
    /// Returns the address, the state and the load of each node.
    fn servers_report(&mut self) -> ServersReport;

    /// Returns the replicas of a key, with its primary first.
    fn replicas(&mut self, key: &[u8]) -> Result<Vec<String>, Error>;

    /// Returns the name of the leader.
    fn leader(&mut self) -> Result<String, Error>;

    /// Waits, and calls `progress` with the time so far. Returns false after an interrupt.
    fn wait(&mut self, duration: Duration, progress: &mut dyn FnMut(Duration)) -> bool;

    /// Waits until the live nodes agree on a live leader or live primaries. Calls `progress` with
    /// the elapsed time and the timeout.
    fn wait_for_failover(
        &mut self,
        progress: &mut dyn FnMut(Duration, Duration),
    ) -> Result<FailoverReport, Error>;

    /// Starts background clients, and returns their effective options.
    fn start_clients(&mut self, options: ClientsOptions) -> Result<ClientsOptions, Error>;

    /// Returns what the clients have seen since the previous call, or `None` if none ran.
    fn take_sample(&mut self) -> Option<ClientsSample>;

    /// Stops the clients and returns their report, or `None` if there are none.
    fn stop_clients(&mut self) -> Option<ClientsReport>;
}

/// Process, network, clock and disk faults.
pub trait FaultInjection {
    /// Kills a node's process. [`AdminCommand::Restart`] starts it again.
    fn kill_node(&mut self, name: &str) -> Result<(), Error>;

    /// Stops a node as SIGTERM does, and waits until it is down. Returns false if it has not
    /// stopped cleanly, and was killed.
    fn stop_node(&mut self, name: &str) -> Result<bool, Error>;

    /// Cuts a node's power, which may lose writes that were not fsynced.
    fn cut_power(&mut self, name: &str) -> Result<PowerLossReport, Error>;

    /// Turns a fault on. A fault without an effect, such as a skew of 0, turns that fault off.
    fn inject(&mut self, fault: Fault) -> Result<FaultReport, Error>;

    /// Resumes a paused node.
    fn resume_node(&mut self, name: &str) -> Result<FaultReport, Error>;

    /// Ends all faults of a scope.
    fn heal_faults(&mut self, scope: HealScope) -> HealReport;
}

/// Returns E147 for a capability that a backend lacks. A session rewords the error, because it
/// knows the command.
pub fn unsupported(what: &'static str) -> Error {
    Error::Unsupported { what, on: "this cluster", instead: None }
}
