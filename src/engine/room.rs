//! The space quota (`--room`) of kvsim as a *guest*: on somebody else's etcd, Valkey or Redis.
//! The key prefix prevents name clashes, but does not stop kvsim filling the store.
//!
//! A session uses at most 10 % of the free space on the fullest node, and nothing once a node is
//! half full, so repeated sessions cannot fill a store. `--room` sets the quota explicitly and
//! raises the ceiling to 90 %.
//!
//! 1. Before a workload, [`Room::admit`] measures the nodes, and checks that the workload's
//!    [`Demand`] fits. It returns a [`Permit`].
//! 2. [`Permit::charge`] deducts a conservative estimate before each write is sent, because the
//!    store's metrics lag.
//! 3. Meanwhile threads poll the nodes, because the store's owner writes too. If a node gets too
//!    full, the next charge fails.
//! 4. A node that joins or returns is measured before a request is routed to it.
//!
//! Caveats: each write is charged to every node, even if only one shard gets it. Free disk space
//! and container limits are not visible to kvsim.

mod account;

use std::collections::BTreeMap;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::{mem, thread};

use kvsim_core::types::Duration;
use kvsim_sim::api::{ClientsOptions, Error, ErrorCode, Preset};

use self::account::Account;
use super::adapter::{Access, Endpoint, Engine, Guard, Request, error, locked};

/// A model of how a store uses space.
pub struct Footprint {
    /// The overhead per key, in bytes.
    pub per_key: u64,
    /// The bytes per idle connection, if connections count towards the limit.
    pub per_client: Option<u64>,
    /// True if overwriting a value uses additional space.
    pub keeps_revisions: bool,
    /// True if every node gets every write, even one that is down now, and must find room for it.
    pub reaches_absent_nodes: bool,
    /// Creates the gauge for one node.
    pub gauge: fn(Arc<Access>) -> Box<dyn Gauge>,
}

/// Polls the space usage of one node.
pub trait Gauge: Send {
    /// If the node answers but cannot be measured, the error's hint says what it takes.
    fn measure(&mut self, node: &Endpoint) -> Result<Space, Error>;
}

/// A node's space usage, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Space {
    pub used: u64,
    pub limit: u64,
    /// The bytes that the next new key may allocate by resizing the store's hash table.
    pub rehash_bytes: u64,
    /// The number of keys that it has ever evicted.
    pub evictions: u64,
    /// True if the node rejects writes until an operator frees space.
    pub has_alarm: bool,
}

/// A lower bound on what a workload will write, known before it starts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Demand {
    keys: u64,
    /// The bytes of all these keys and their values.
    bytes: u64,
    /// The connections that it adds, and the size of the values on them.
    clients: u64,
    value_size: u64,
}

impl Demand {
    /// Returns the demand for `keys` puts from the prompt, whose keys and values total `bytes`.
    pub(crate) fn for_puts(keys: u64, bytes: u64) -> Demand {
        Demand { keys, bytes, ..Demand::default() }
    }

    pub(super) fn for_clients(options: &ClientsOptions, clients: usize) -> Demand {
        let (clients, value_size) = (clients as u64, options.value_size as u64);
        let keys = match options.preset {
            // A load without a time limit writes every key.
            Some(Preset::YcsbLoad) if options.duration == Duration::MAX => options.keys,
            // Any other workload may end after its first write.
            _ if options.reads < 1.0 => 1,
            _ => 0,
        };
        Demand {
            keys,
            bytes: keys.saturating_mul(value_size + CLIENT_KEY_BYTES),
            clients,
            value_size,
        }
    }
}

/// One session's space quota on an external store.
pub struct Room {
    engine: &'static dyn Engine,
    access: Arc<Access>,
    account: Arc<Mutex<Account>>,
}

impl Room {
    /// `granted` is the value of `--room`.
    pub fn new(
        engine: &'static dyn Engine,
        footprint: &'static Footprint,
        access: Arc<Access>,
        granted: Option<u64>,
    ) -> Room {
        Room { engine, access, account: Arc::new(Mutex::new(Account::new(footprint, granted))) }
    }

    /// Measures the nodes and returns a permit for a workload, or E124 if free space is
    /// insufficient or unknown.
    pub fn admit(&self, demand: Demand) -> Result<Permit, Error> {
        // Without writes, only connections could use space.
        if demand.keys == 0 && locked(&self.account).footprint.per_client.is_none() {
            return Ok(Permit(None));
        }

        let monitor = Arc::new(Monitor {
            access: Arc::clone(&self.access),
            account: Arc::clone(&self.account),
            pollers: Mutex::default(),
        });
        let nodes = self.access.endpoints();
        let mut gauges: Vec<_> = nodes.iter().map(|_| monitor.new_gauge()).collect();
        let measure = |(node, gauge): (&Endpoint, &mut Box<dyn Gauge>)| {
            (node.name.clone(), gauge.measure(node))
        };
        let measurements = nodes.iter().zip(&mut gauges).map(measure).collect();
        locked(&self.account).admit(measurements, demand)?;
        for (node, gauge) in nodes.iter().zip(gauges) {
            monitor.watch(node, gauge)?;
        }

        // A node may also join without a redirection to it: any etcd member, or a replica.
        let mut client = self.engine.client(Arc::clone(&self.access), 0);
        let shared = Arc::clone(&monitor);
        let poller = monitor.poll(LIST_EVERY, move || {
            client.renew_members();
            for node in shared.access.endpoints() {
                // The account keeps a refusal for the next charge.
                let _ = shared.clear(&node);
            }
        })?;
        Ok(Permit(Some((monitor, poller))))
    }
}

/// Permission to send one workload's requests. The nodes are polled until the permit is dropped.
/// It is empty if the workload uses no space.
pub struct Permit(Option<(Arc<Monitor>, Poller)>);

impl Permit {
    /// Charges a request to the quota before it is sent, and gives it its guard. On E124, the
    /// caller must drop it and stop the workload.
    pub(crate) fn charge(&self, request: &mut Request) -> Result<(), Error> {
        let Some((monitor, _)) = &self.0 else { return Ok(()) };
        request.guard = Some(monitor.clone());
        let value_size = if request.is_write() {
            Some(request.action.value().map_or(0, |value| value.len()))
        } else {
            None
        };
        locked(&monitor.account).charge(request.key.bytes(), value_size)
    }
}

/// Measures the nodes while a workload runs.
struct Monitor {
    access: Arc<Access>,
    account: Arc<Mutex<Account>>,
    /// Each node has its own thread, in case it hangs.
    pollers: Mutex<BTreeMap<String, Poller>>,
}

/// The handle of a polling thread. Nothing is sent: dropping it ends the thread.
type Poller = Sender<()>;

impl Monitor {
    fn new_gauge(&self) -> Box<dyn Gauge> {
        (locked(&self.account).footprint.gauge)(Arc::clone(&self.access))
    }

    /// Polls a node that has been measured, or says why kvsim goes on without that.
    fn watch(&self, node: &Endpoint, mut gauge: Box<dyn Gauge>) -> Result<(), Error> {
        if let Some(notice) = locked(&self.account).blindness(&node.name) {
            self.access.notify(notice);
            return Ok(());
        }
        if !locked(&self.account).is_cleared(&node.name) {
            return Ok(());
        }

        let (account, polled) = (Arc::clone(&self.account), node.clone());
        let poller = self.poll(MEASURE_EVERY, move || {
            // Ignore a down node: the owner may be testing a failover. Writes are still charged.
            if let Ok(space) = gauge.measure(&polled) {
                locked(&account).on_measured(&polled, space);
            }
        })?;
        locked(&self.pollers).insert(node.name.clone(), poller);
        Ok(())
    }

    /// Starts a thread that calls `act` after each `period` in which requests were sent. Finished
    /// clients keep their permit until the next command.
    fn poll(
        &self,
        period: Duration,
        mut act: impl FnMut() + Send + 'static,
    ) -> Result<Poller, Error> {
        let (sender, receiver) = mpsc::channel();
        let account = Arc::clone(&self.account);
        let run = move || {
            let mut last_requests = 0;
            while receiver.recv_timeout(period.into()) == Err(RecvTimeoutError::Timeout) {
                let requests = locked(&account).requests;
                if mem::replace(&mut last_requests, requests) != requests {
                    act();
                }
            }
        };
        thread::Builder::new().spawn(run).map_err(|failure| {
            let message = format!("cannot monitor the store's free space: {failure}");
            error(ErrorCode::Unavailable, message, "try again")
        })?;
        Ok(sender)
    }
}

impl Guard for Monitor {
    /// Measures a node that is new, or that was down when the workload began.
    fn clear(&self, node: &Endpoint) -> Result<(), Error> {
        if locked(&self.account).is_cleared(&node.name) {
            return Ok(());
        }
        let mut gauge = self.new_gauge();
        let measured = gauge.measure(node);
        locked(&self.account).add_node(&node.name, measured)?;
        self.watch(node, gauge)
    }
}

/// The bytes of a client's key with its prefix, and of the shortest value.
const CLIENT_KEY_BYTES: u64 = 48;
const MEASURE_EVERY: Duration = Duration::from_millis(100);
const LIST_EVERY: Duration = Duration::SECOND;
