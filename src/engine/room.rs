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
//!
//! Caveats: each write is charged to every node, even if only one shard gets it. Free disk space
//! and container limits are not visible to kvsim.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex};
use std::thread;

use kvsim_core::types::Duration;
use kvsim_sim::api::{ClientsOptions, Diagnostic, Error, ErrorCode, Preset};

use super::adapter::{Access, Endpoint, Request, error, full, locked};

/// A model of how a store uses space.
pub struct Footprint {
    /// The overhead per key, in bytes.
    pub per_key: u64,
    /// The bytes per idle connection, if connections count towards the limit.
    pub per_client: Option<u64>,
    /// True if overwriting a value uses additional space.
    pub keeps_revisions: bool,
    /// Creates the gauge for one node.
    pub gauge: fn(Arc<Access>) -> Box<dyn Gauge>,
}

/// Polls the space usage of one node.
pub trait Gauge: Send {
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
    access: Arc<Access>,
    account: Arc<Mutex<Account>>,
}

impl Room {
    /// `granted` is the value of `--room`.
    pub fn new(footprint: &'static Footprint, access: Arc<Access>, granted: Option<u64>) -> Room {
        Room { access, account: Arc::new(Mutex::new(Account::new(footprint, granted))) }
    }

    /// Measures the nodes and returns a permit for a workload, or E124 if free space is
    /// insufficient or unknown.
    pub fn admit(&self, demand: Demand) -> Result<Permit, Error> {
        let footprint = locked(&self.account).footprint;
        let mut permit =
            Permit { account: Arc::clone(&self.account), is_free: false, watchers: Vec::new() };
        // Without writes, only connections could use space.
        if demand.keys == 0 && footprint.per_client.is_none() {
            return Ok(Permit { is_free: true, ..permit });
        }

        let mut gauges = Vec::new();
        let mut measurements = Vec::new();
        for node in self.access.endpoints() {
            let mut gauge = (footprint.gauge)(Arc::clone(&self.access));
            measurements.push((node.name.clone(), gauge.measure(&node)));
            gauges.push((node, gauge));
        }
        locked(&self.account).admit(measurements, demand)?;
        for (node, gauge) in gauges {
            permit.watchers.push(self.watch(node, gauge)?);
        }
        Ok(permit)
    }

    /// Polls a node until the sender is dropped. Each node has its own thread, in case it hangs.
    fn watch(&self, node: Endpoint, mut gauge: Box<dyn Gauge>) -> Result<Sender<()>, Error> {
        let (sender, receiver) = mpsc::channel();
        let account = Arc::clone(&self.account);
        let watch = move || {
            let mut last_requests = 0;
            while receiver.recv_timeout(MEASURE_EVERY.into()) == Err(RecvTimeoutError::Timeout) {
                // Skip polling while idle: finished clients keep their permit until the next
                // command.
                let requests = locked(&account).requests;
                if requests == last_requests {
                    continue;
                }
                last_requests = requests;

                // Ignore a down node: the owner may be testing a failover. Writes are still
                // charged.
                if let Ok(space) = gauge.measure(&node) {
                    locked(&account).on_measured(&node, space);
                }
            }
        };
        thread::Builder::new().spawn(watch).map_err(|failure| {
            error(
                ErrorCode::Unavailable,
                format!("cannot monitor the store's free space: {failure}"),
                "try again",
            )
        })?;
        Ok(sender)
    }
}

/// Permission to send one workload's requests. The nodes are polled until the permit is dropped.
pub struct Permit {
    account: Arc<Mutex<Account>>,
    /// True if the workload uses no space.
    is_free: bool,
    /// One for each polling thread. Nothing is sent: dropping a sender ends its thread.
    watchers: Vec<Sender<()>>,
}

impl Permit {
    /// Charges a request to the quota before it is sent. On E124, the caller must drop it and stop
    /// the workload.
    pub(crate) fn charge(&self, request: &Request) -> Result<(), Error> {
        if self.is_free {
            return Ok(());
        }
        let value_size = if request.is_write() {
            Some(request.action.value().map_or(0, |value| value.len()))
        } else {
            None
        };
        locked(&self.account).charge(request.key.bytes(), value_size)
    }
}

/// A session's used and remaining quota, in bytes.
struct Account {
    footprint: &'static Footprint,
    /// The value of `--room`.
    granted: Option<u64>,
    /// The latest measurement per node.
    spaces: BTreeMap<String, Space>,
    /// The estimate for all writes so far, plus `buffers`.
    taken: u64,
    /// The estimate for the connections of the largest workload so far.
    buffers: u64,
    /// The rest of the quota.
    left: u64,
    /// The charge so far per key hash, for stores that overwrite in place. The quota bounds its
    /// size.
    charges: HashMap<u64, u64>,
    /// The number of requests so far. The nodes are polled only while it grows.
    requests: u64,
    /// Set when a poll finds a node too full. Every charge then fails with it, until the next
    /// workload is admitted.
    stop_reason: Option<Diagnostic>,
}

impl Account {
    fn new(footprint: &'static Footprint, granted: Option<u64>) -> Account {
        Account {
            footprint,
            granted,
            spaces: BTreeMap::new(),
            taken: 0,
            buffers: 0,
            left: 0,
            charges: HashMap::new(),
            requests: 0,
            stop_reason: None,
        }
    }

    /// Computes the remaining quota from new measurements, and returns E124 unless `demand` fits.
    fn admit(
        &mut self,
        measurements: Vec<(String, Result<Space, Error>)>,
        demand: Demand,
    ) -> Result<(), Error> {
        // A connection has a buffer for the request, and one for the reply.
        let per_client = match self.footprint.per_client {
            Some(idle_bytes) => idle_bytes + 2 * demand.value_size,
            None => 0,
        };
        // Only the excess over the largest earlier workload is charged.
        let new_buffers = (demand.clients * per_client).saturating_sub(self.buffers);
        let needed = self.cost(demand.keys, demand.bytes).saturating_add(new_buffers);

        for (name, space) in measurements {
            match space {
                Ok(space) => {
                    self.spaces.insert(name, space);
                }
                // `--room` or an earlier measurement makes up for a missing one.
                Err(_) if self.granted.is_some() || self.spaces.contains_key(&name) => {}
                Err(why) => {
                    let message = format!(
                        "kvsim cannot determine the store's free space ({})",
                        why.diagnostic().message
                    );
                    return Err(Error::External(self.refusal(message, needed).unchanged()));
                }
            }
        }
        if let Some((name, _)) = self.spaces.iter().find(|(_, space)| space.has_alarm) {
            let message = format!("{name} is full ({HAS_ALARM})");
            return Err(error(
                ErrorCode::NoRoom,
                message,
                "free some space in the store, and disarm its alarm",
            ));
        }

        // The session may use the rest of its quota, but must not fill a node beyond the ceiling.
        self.left = self.quota().saturating_sub(self.taken).min(self.headroom(self.ceiling()));
        if needed > self.left {
            let message = format!(
                "this needs about {} of space, but kvsim may use only {}",
                size(needed),
                size(self.left)
            );
            return Err(Error::External(self.refusal(message, needed).unchanged()));
        }

        // Connections are charged now, and writes one by one.
        self.buffers += new_buffers;
        self.taken += new_buffers;
        self.left -= new_buffers;
        self.stop_reason = None;
        Ok(())
    }

    /// Charges a request. `value_size` is `None` for a read.
    fn charge(&mut self, key: &[u8], value_size: Option<usize>) -> Result<(), Error> {
        self.requests += 1;
        if let Some(reason) = &self.stop_reason {
            return Err(Error::External(reason.clone()));
        }
        let Some(value_size) = value_size else { return Ok(()) };

        // An overwrite in place costs only its excess over the key's earlier charge.
        let hash = xxhash_rust::xxh3::xxh3_64(key);
        let cost = self.cost(1, (key.len() + value_size) as u64);
        let growth = cost.saturating_sub(self.charges.get(&hash).copied().unwrap_or(0));
        if growth > self.left {
            let message = format!(
                "kvsim has used up its share of {}, by a conservative estimate",
                size(self.taken + self.left)
            );
            return Err(Error::External(self.refusal(message, growth)));
        }
        if growth > 0 && !self.footprint.keeps_revisions {
            self.charges.insert(hash, cost);
        }
        self.taken += growth;
        self.left -= growth;
        Ok(())
    }

    /// Records a measurement, and stops the workloads if the store is too full.
    fn on_measured(&mut self, node: &Endpoint, space: Space) {
        let before = self.spaces.insert(node.name.clone(), space);
        let reason = if space.has_alarm {
            full(node, HAS_ALARM, false).diagnostic()
        } else if before.is_some_and(|before| space.evictions > before.evictions) {
            full(node, "it has evicted keys", false).diagnostic()
        } else if self.headroom(self.ceiling()) == 0 {
            self.refusal(format!("the store is more than {}% full", self.ceiling()), 1)
        } else {
            return;
        };
        self.stop_reason.get_or_insert(reason);
    }

    /// Estimates the space for `keys` keys totalling `bytes`, doubled for allocator and page
    /// rounding.
    fn cost(&self, keys: u64, bytes: u64) -> u64 {
        keys.saturating_mul(self.footprint.per_key).saturating_add(bytes.saturating_mul(2))
    }

    /// Returns the session's total quota in bytes: `--room`, or else a tenth of the free space on
    /// the fullest node.
    fn quota(&self) -> u64 {
        self.granted.unwrap_or_else(|| (self.headroom(100) / 10).min(MAX_DEFAULT_QUOTA))
    }

    /// Returns the maximum fill level of a node, in percent.
    fn ceiling(&self) -> u64 {
        if self.granted.is_some() { GRANTED_CEILING } else { CEILING }
    }

    /// Returns the bytes left until any node reaches `percent` of its limit.
    fn headroom(&self, percent: u64) -> u64 {
        self.spaces.values().map(|space| headroom(space, percent)).min().unwrap_or(u64::MAX)
    }

    /// Returns E124 for a load that needs `needed` more bytes. The hint offers `--room` only if
    /// that would help.
    fn refusal(&self, mut message: String, needed: u64) -> Diagnostic {
        let fullest = self.spaces.iter().min_by_key(|(_, space)| headroom(space, self.ceiling()));
        if let Some((name, space)) = fullest {
            message += &format!("; {name} uses {} of {}", size(space.used), size(space.limit));
        }

        // If `--room` already grants enough, only the ceiling can be the cause.
        let is_at_ceiling =
            self.granted.is_some_and(|granted| granted.saturating_sub(self.taken) >= needed);
        let hint = if is_at_ceiling || needed > self.headroom(GRANTED_CEILING) {
            format!(
                "write less, free some space or raise the store's limit, because even `--room` \
                 stops at {GRANTED_CEILING}% of it"
            )
        } else {
            // Suggest twice the need and at least 10 MB, as far as the ceiling allows.
            let suggestion = self.taken.saturating_add(needed).saturating_mul(2).max(10_000_000);
            let available = self.taken.saturating_add(self.headroom(GRANTED_CEILING));
            let megabytes = suggestion.min(available).div_ceil(1_000_000);
            format!("if the store can spare the space, start kvsim with `--room {megabytes}MB`")
        };
        Diagnostic::new(ErrorCode::NoRoom, message).hint(hint)
    }
}

fn headroom(space: &Space, percent: u64) -> u64 {
    (space.limit / 100 * percent).saturating_sub(space.used + space.rehash_bytes)
}

fn size(bytes: u64) -> String {
    match bytes {
        0 => "nothing".to_owned(),
        1..1_000_000 => format!("{} KB", bytes.div_ceil(1_000)),
        1_000_000..1_000_000_000 => format!("{:.1} MB", bytes as f64 / 1e6),
        _ => format!("{:.1} GB", bytes as f64 / 1e9),
    }
}

/// The maximum fill level in percent: by default, and with `--room`.
const CEILING: u64 = 50;
const GRANTED_CEILING: u64 = 90;
/// The default quota needs a cap, because a server without a limit shares its machine's memory.
const MAX_DEFAULT_QUOTA: u64 = 250_000_000;
/// The bytes of a client's key with its prefix, and of the shortest value.
const CLIENT_KEY_BYTES: u64 = 48;
const MEASURE_EVERY: Duration = Duration::from_millis(100);
const HAS_ALARM: &str = "its NOSPACE alarm is active";
