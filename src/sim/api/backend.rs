//! The traits of a backend. [`Backend`] serves keys; each of the others is something that a backend may offer too.
//!
//! A caller asks for what it needs, such as [`Backend::faults`], and gets E147 from a backend that lacks it.

use kvsim_core::types::{Duration, Key, Levels, MAX_VALUE_CAP, Time};

use super::Error;
use super::open_transactions::OpenTransactions;
use super::report::{
    CacheReport, ChangeUnderWay, CheckReport, ClientsOptions, ClientsReport, EventReport, Explanation, FailoverReport,
    Fault, FaultReport, HealReport, HealScope, InFlightReport, LeaderReport, LogReport, MembersReport, MetricsView,
    NodeReport, OpReport, Placement, PowerLossReport, ReadReport, ReplicaCopy, RequestSender, RingPlan, RingReport,
    ServersReport, StatsReport, StatusReport, StoppedRequest,
};
use super::request::{AdminCommand, AdminResult, KeyRequest};
use super::settings::{Setting, SettingChange, SettingName};

/// A store of keys. It needs three methods: [`start`](Backend::start), [`poll`](Backend::poll) and
/// [`scan`](Backend::scan).
///
/// A request is started and then polled, so that one thread can have many in flight. A backend that blocks does all its
/// work in `start`, and keeps the reply in its `Pending`.
pub trait Backend {
    /// A request for a key that has been started.
    type Pending;

    /// Starts a get, a put, a delete, a change or a transaction. A backend that cannot run one of the last two atomically
    /// fails with E147. So does one that cannot expire a value, for a put with a TTL.
    ///
    /// # Errors
    /// Any error of the request may come here or from `poll`. [`Error::is_indeterminate`] tells whether it may have
    /// had an effect.
    fn start(&mut self, request: KeyRequest) -> Result<Self::Pending, Error>;

    /// Returns the reply to a request, once it has arrived: a read for a get, a commit for a transaction, and a write for
    /// the others.
    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<OpReport, Error>>;

    /// Returns all keys that have a value, in byte order.
    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error>;

    /// Returns the number of keys that have a value.
    fn key_count(&mut self) -> Result<Scanned<u64>, Error> {
        let Scanned { found, skipped } = self.scan()?;
        Ok(Scanned { found: found.len() as u64, skipped })
    }

    /// Starts a request, and waits for its reply.
    fn call(&mut self, request: KeyRequest) -> Result<OpReport, Error> {
        let mut pending = self.start(request)?;
        self.wait_for(&mut pending)
    }

    /// Returns the most puts that [`put_batch`](Backend::put_batch) sends at a time. At 1, it is no faster than `call`.
    fn max_batch(&mut self) -> usize {
        1
    }

    /// Carries out puts of different keys, and returns their replies in order. After one has failed, the later ones may
    /// fail without being sent, or have no reply at all.
    fn put_batch(&mut self, puts: Vec<KeyRequest>) -> Vec<Result<OpReport, Error>> {
        puts.into_iter().map(|put| self.call(put)).collect()
    }

    /// Carries out a get, and reports the value's [TTL](ReadReport::ttl) even if that takes another request.
    fn read_with_ttl(&mut self, get: KeyRequest) -> Result<ReadReport, Error> {
        Ok(self.call(get)?.into_read())
    }

    /// Waits for the reply to a request that has been started.
    fn wait_for(&mut self, pending: &mut Self::Pending) -> Result<OpReport, Error> {
        loop {
            if let Some(reply) = self.poll(pending) {
                return reply;
            }
            self.pass_time();
        }
    }

    /// Lets time pass while a request has no reply.
    fn pass_time(&mut self) {}

    /// Returns true if the user has interrupted the running command.
    fn must_stop(&mut self) -> bool {
        false
    }

    /// Returns the time by which values expire, or `None` if it is not known here.
    fn time(&mut self) -> Option<Time> {
        None
    }

    /// Returns the size of the largest value that can be put, in bytes.
    fn max_value(&mut self) -> usize {
        MAX_VALUE_CAP
    }

    /// Returns the transactions of the prompt, if the backend has transactions.
    fn open_transactions(&mut self) -> Result<&mut OpenTransactions, Error> {
        Err(unsupported("a transaction"))
    }

    /// Returns false if the backend can only keep transactions that are spoiled: those whose `begin` it has refused.
    fn runs_transactions(&mut self) -> bool {
        true
    }

    /// Returns the means to change the ring and the settings.
    fn administration(&mut self) -> Result<&mut dyn Administration, Error> {
        Err(unsupported("administration"))
    }

    /// Returns the means to see where the data is.
    fn inspection(&mut self) -> Result<&mut dyn Inspection, Error> {
        Err(unsupported("inspection"))
    }

    /// Returns the means to ask each node for its own view.
    fn node_views(&mut self) -> Result<&mut dyn NodeViews, Error> {
        Err(unsupported("the view of a node"))
    }

    /// Returns the means to ask the servers of a real store, which need not have a ring.
    fn servers(&mut self) -> Result<&mut dyn Servers, Error> {
        Err(unsupported("inspection"))
    }

    /// Returns the means to wait while clients work, on a real store.
    fn real_time(&mut self) -> Result<&mut dyn RealTime, Error> {
        Err(unsupported("waiting"))
    }

    /// Returns the means to break the cluster.
    fn faults(&mut self) -> Result<&mut dyn FaultInjection, Error> {
        Err(unsupported("fault injection"))
    }

    /// Returns the means to move virtual time, and to see every event.
    fn simulator(&mut self) -> Result<&mut dyn Simulator<Self::Pending>, Error> {
        Err(unsupported("virtual time"))
    }
}

/// The result of a look at all keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scanned<T> {
    /// The keys, or their number.
    pub found: T,
    /// The nodes that could not be asked. Keys that only they hold are missing.
    pub skipped: Vec<String>,
}

/// The commands and settings of an operator.
pub trait Administration {
    /// Runs a command to its end. During a long ring change it may call `progress` with the percent done.
    fn administer(&mut self, command: AdminCommand, progress: &mut dyn FnMut(u8)) -> Result<AdminResult, Error>;

    /// Returns what adding a node would move.
    fn addition_plan(&mut self, _label: &str, _weight: f64) -> Result<RingPlan, Error> {
        Err(unsupported("plan"))
    }

    /// Returns what removing nodes would move.
    fn removal_plan(&mut self, _labels: &[String]) -> Result<RingPlan, Error> {
        Err(unsupported("plan"))
    }

    /// Returns the number of virtual nodes of a node of weight 1.
    fn base_vnodes(&mut self) -> u16;

    /// Returns the consistency levels of requests that name none.
    fn default_levels(&mut self) -> Levels;

    /// Refuses consistency levels that the store does not have.
    fn check_levels(&mut self, _levels: Levels) -> Result<(), Error> {
        Ok(())
    }

    /// Sets the consistency levels of requests that name none.
    fn set_default_levels(&mut self, levels: Levels);
}

/// Reports on the ring, the nodes and the place of keys. They change nothing.
pub trait Inspection {
    /// Returns the ring in force.
    fn ring_report(&mut self) -> RingReport;

    /// Returns the replicas of a key.
    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error>;

    /// Returns what each replica of a key holds. It repairs nothing.
    fn replica_copies(&mut self, key: &[u8]) -> Result<Vec<ReplicaCopy>, Error>;

    /// Returns the keys that have a value on one node, in byte order.
    fn keys_on(&mut self, node: &str) -> Result<Vec<Vec<u8>>, Error>;

    /// Returns the figures of balance, caches and logs.
    fn stats_report(&mut self) -> Result<StatsReport, Error>;

    /// Returns the state of each node.
    fn node_reports(&mut self) -> Result<Vec<NodeReport>, Error> {
        Ok(self.stats_report()?.nodes)
    }

    /// Returns the state of each node, with its part of the ring and its host ID.
    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error>;

    /// Returns the ring change in progress, if the backend can tell.
    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        None
    }
}

/// The knowledge of single nodes, in a cluster whose nodes gossip and elect a leader.
pub trait NodeViews {
    /// Returns the membership view of every node, or of the node `seen_by`.
    fn members_report(&mut self, seen_by: Option<&str>) -> Result<MembersReport, Error>;

    /// Returns the leader, or the reason why there is none.
    fn leader_report(&mut self) -> Result<LeaderReport, Error>;

    /// Returns the counters of operations, messages and disks.
    fn metrics_report(&mut self) -> Result<MetricsView, Error>;
}

/// The little that every real store can tell. [`Inspection`] and [`NodeViews`] tell more of kvsim's own nodes.
pub trait Servers {
    /// Returns the names of the nodes. It asks none of them.
    fn server_names(&mut self) -> Vec<String>;

    /// Returns the address, the state and the load of each node.
    fn servers_report(&mut self) -> ServersReport;

    /// Returns the replicas of a key, with its primary first.
    fn replicas(&mut self, key: &[u8]) -> Result<Vec<String>, Error>;

    /// Returns the name of the leader.
    fn leader(&mut self) -> Result<String, Error>;
}

/// Time on a real store, which passes by itself.
pub trait RealTime {
    /// Waits, and calls `progress` with the time so far. Returns false after an interrupt.
    fn wait(&mut self, duration: Duration, progress: &mut dyn FnMut(Duration)) -> bool;

    /// Waits until the nodes that are up agree on leaders or primaries which are up too. Meanwhile `progress` gets the time
    /// so far, and its limit.
    fn wait_for_failover(&mut self, progress: &mut dyn FnMut(Duration, Duration)) -> Result<FailoverReport, Error>;

    /// Starts clients that work while the next commands run. Returns the options that they follow.
    fn start_clients(&mut self, options: ClientsOptions) -> Result<ClientsOptions, Error>;

    /// Ends the clients, and returns their report. Returns `None` if there are none.
    fn stop_clients(&mut self) -> Option<ClientsReport>;
}

/// Faults of processes, the network, clocks and disks.
pub trait FaultInjection {
    /// Ends the process of a node at once. [`AdminCommand::Restart`] starts it again.
    fn kill_node(&mut self, node: &str) -> Result<(), Error>;

    /// Kills a node, and loses what it has not synced.
    fn cut_power(&mut self, node: &str) -> Result<PowerLossReport, Error>;

    /// Turns a fault on. A fault without an effect, such as a skew of 0, turns that fault off.
    fn inject(&mut self, fault: Fault) -> Result<FaultReport, Error>;

    /// Ends the pause of a node.
    fn resume_node(&mut self, node: &str) -> Result<FaultReport, Error>;

    /// Ends all faults of a scope.
    fn heal_faults(&mut self, scope: HealScope) -> HealReport;
}

/// Virtual time, and the knowledge that only a simulator has.
pub trait Simulator<Pending> {
    /// Returns the virtual time.
    fn virtual_time(&self) -> Time;

    /// Plays the events of the next `duration`, and calls `progress` with the time after each. An interrupt stops it.
    fn advance_time(&mut self, duration: Duration, progress: &mut dyn FnMut(Time));

    /// Plays events until the trace has `count` more, and returns those.
    fn step_events(&mut self, count: u64) -> Vec<EventReport>;

    /// Names the sender of the requests that the running command has left in flight, if it has left any.
    fn set_stopped_sender(&mut self, sender: RequestSender);

    /// Describes the requests that `goto` has left in flight, and that have no answer yet.
    fn in_flight(&self) -> Vec<InFlightReport>;

    /// Takes the oldest of those requests that have ended since, with its reply.
    fn take_ended_request(&mut self) -> Option<(StoppedRequest, Result<OpReport, Error>)>;

    /// Starts clients that work while virtual time passes.
    fn start_workload(&mut self, options: ClientsOptions) -> Result<(), Error>;

    /// Lets the clients begin no further request, and plays events until they have ended or an interrupt comes. Returns
    /// false if there are none.
    fn stop_workload(&mut self) -> bool;

    /// Takes the report of the clients, if they have ended since the previous call.
    fn workload_report(&mut self) -> Option<ClientsReport>;

    /// Returns the present value of a setting.
    fn setting(&self, name: SettingName) -> Setting;

    /// Changes a setting for all nodes, including those that start later.
    fn configure(&mut self, setting: Setting) -> Result<SettingChange, Error>;

    /// Returns the hash of all events so far.
    fn trace_hash(&self) -> u64;

    /// Returns the last events, of one `node` and one `kind` if these are given.
    fn last_events(&self, limit: usize, node: Option<&str>, kind: Option<&str>) -> Result<Vec<EventReport>, Error>;

    /// Returns the state of a node's log, with its last `limit` writes, or records of `all` kinds. The node may be down.
    fn log_report(&self, node: &str, limit: usize, all: bool) -> Result<LogReport, Error>;

    /// Returns the state of a node's cache, with the `limit` values that were used last.
    fn cache_report(&self, node: &str, limit: usize) -> Result<CacheReport, Error>;

    /// Follows a request for `key` that has just been started into the caches and logs, for its explanation.
    fn trace_storage(&mut self, request: &Pending, key: Key);

    /// Checks every invariant on the present state. Returns `None` if it is interrupted. With much data, it calls
    /// `progress` with the percent done.
    fn check_invariants(&mut self, progress: &mut dyn FnMut(u8)) -> Option<CheckReport>;

    /// Returns the course of a request for `key`, which began at the time `started` and has ended with `reply`.
    fn explain_request(
        &mut self,
        request: &Pending,
        key: &[u8],
        started: Time,
        reply: Result<OpReport, Error>,
    ) -> Result<Explanation, Error>;
}

/// Returns E147 for something that a backend does not offer.
pub fn unsupported(what: &'static str) -> Error {
    Error::Unsupported { what, on: UNNAMED_BACKEND, instead: "run kvsim in your shell for a simulated cluster" }
}

/// The backend in a refusal by [`unsupported`]. A session rewords such a refusal, because it knows the command.
pub const UNNAMED_BACKEND: &str = "this cluster";
