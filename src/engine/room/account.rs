//! The arithmetic of a session's space quota, and its refusals.
//!
//! A node that cannot be measured is either *absent*, because it is down or out of reach, or
//! *opaque*: it answers, but does not tell its room. An opaque node needs `--room`. An absent one
//! matters only if writes [reach it](Footprint::reaches_absent_nodes) all the same.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use kvsim_sim::api::{Diagnostic, Error, ErrorCode};

use super::{Demand, Footprint, Space};
use crate::engine::adapter::{Endpoint, error, full, is_absence};

/// A session's used and remaining quota, in bytes.
pub struct Account {
    pub footprint: &'static Footprint,
    /// The value of `--room`.
    granted: Option<u64>,
    /// The latest measurement per node.
    spaces: BTreeMap<String, Space>,
    /// The nodes that writes reach, but whose limit is unknown, each with the reason.
    unmeasured: BTreeMap<String, Error>,
    /// The nodes to which the running workload may send requests.
    cleared: BTreeSet<String>,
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
    pub requests: u64,
    /// Set when a poll finds a node too full. Every charge then fails with it, until the next
    /// workload is admitted.
    stop_reason: Option<Diagnostic>,
}

impl Account {
    pub fn new(footprint: &'static Footprint, granted: Option<u64>) -> Account {
        Account {
            footprint,
            granted,
            spaces: BTreeMap::new(),
            unmeasured: BTreeMap::new(),
            cleared: BTreeSet::new(),
            taken: 0,
            buffers: 0,
            left: 0,
            charges: HashMap::new(),
            requests: 0,
            stop_reason: None,
        }
    }

    /// Computes the remaining quota from new measurements, and returns E124 unless `demand` fits.
    pub fn admit(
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

        let is_member = |name: &String| measurements.iter().any(|(member, _)| member == name);
        self.spaces.retain(|name, _| self.footprint.reaches_absent_nodes && is_member(name));
        self.unmeasured.clear();
        self.cleared.clear();
        for (name, measured) in measurements {
            self.record(&name, measured);
        }
        // A node that has gone down since it was measured will catch up with the others.
        let most_used = self.spaces.values().map(|space| space.used).max().unwrap_or(0);
        for (_, space) in self.spaces.iter_mut().filter(|(name, _)| !self.cleared.contains(*name)) {
            *space = Space { used: most_used, has_alarm: false, ..*space };
        }

        if let Some(refusal) = self.opaque_refusal(needed) {
            return Err(Error::External(refusal.unchanged()));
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
            let left =
                if self.left > 0 { format!("only {}", size(self.left)) } else { "none".into() };
            let message =
                format!("this needs about {} of space, but kvsim may use {left}", size(needed));
            return Err(Error::External(self.refusal(message, needed).unchanged()));
        }

        // Connections are charged now, and writes one by one.
        self.buffers += new_buffers;
        self.taken += new_buffers;
        self.left -= new_buffers;
        self.stop_reason = None;
        Ok(())
    }

    /// Takes in a node during a workload. Fails unless requests may go there. If the node cannot
    /// take what the session has written so far, which may move there, the workload must stop.
    pub fn add_node(&mut self, name: &str, measured: Result<Space, Error>) -> Result<(), Error> {
        let absence = measured.as_ref().err().filter(|why| is_absence(why)).cloned();
        let own_room = measured.as_ref().map_or(u64::MAX, |it| headroom(it, self.ceiling()));
        self.record(name, measured);

        let share = self.quota().min(own_room);
        self.left = self.left.min(share.saturating_sub(self.taken));
        let mut refusal = self.opaque_refusal(1);
        if refusal.is_none() && absence.is_none() && self.taken > share {
            let message = format!("the node {name} has joined or returned, with too little room");
            refusal = Some(self.refusal(message, self.taken));
        }
        if let Some(refusal) = refusal {
            self.cleared.remove(name);
            return Err(Error::External(self.stop_reason.get_or_insert(refusal).clone()));
        }
        absence.map_or(Ok(()), Err)
    }

    pub fn is_cleared(&self, name: &str) -> bool {
        self.cleared.contains(name)
    }

    /// Returns a notice if only `--room` stands between the session and the limit of a node.
    pub fn blindness(&self, name: &str) -> Option<String> {
        let why = self.granted.and(self.unmeasured.get(name))?.diagnostic().message;
        Some(format!("kvsim cannot measure the free space ({why}), so {BLIND}"))
    }

    /// Notes the outcome of a node's first measurement for a workload.
    fn record(&mut self, name: &str, measured: Result<Space, Error>) {
        if !measured.as_ref().is_err_and(is_absence) {
            self.cleared.insert(name.to_owned());
        }
        let is_unknown = self.footprint.reaches_absent_nodes && !self.spaces.contains_key(name);
        match measured {
            Ok(space) => {
                self.unmeasured.remove(name);
                self.spaces.insert(name.to_owned(), space);
            }
            Err(why) if is_unknown || !is_absence(&why) => {
                self.unmeasured.insert(name.to_owned(), why);
            }
            Err(_) => {}
        }
    }

    /// Charges a request. `value_size` is `None` for a read.
    pub fn charge(&mut self, key: &[u8], value_size: Option<usize>) -> Result<(), Error> {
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
    pub fn on_measured(&mut self, node: &Endpoint, space: Space) {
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
        let most = if self.unmeasured.is_empty() { MAX_DEFAULT_QUOTA } else { UNMEASURED_QUOTA };
        self.granted.unwrap_or_else(|| (self.headroom(100) / 10).min(most))
    }

    /// Returns the maximum fill level of a node, in percent.
    fn ceiling(&self) -> u64 {
        if self.granted.is_some() { GRANTED_CEILING } else { CEILING }
    }

    /// Returns the bytes left until any node reaches `percent` of its limit.
    fn headroom(&self, percent: u64) -> u64 {
        self.spaces.values().map(|space| headroom(space, percent)).min().unwrap_or(u64::MAX)
    }

    /// Returns E124 if a node is opaque, and `--room` does not make up for that.
    fn opaque_refusal(&self, needed: u64) -> Option<Diagnostic> {
        let is_refused = self.granted.is_none() && !self.unmeasured.values().all(is_absence);
        let message = "kvsim cannot determine the store's free space";
        if is_refused { Some(self.refusal(message.to_owned(), needed)) } else { None }
    }

    /// Returns E124 for a load that needs `needed` more bytes. The hint offers `--room` only if
    /// that would help.
    fn refusal(&self, mut message: String, needed: u64) -> Diagnostic {
        // An opaque node comes first.
        let unmeasured = self.unmeasured.values().min_by_key(|why| is_absence(why));
        let unmeasured = unmeasured.filter(|_| self.granted.is_none());
        match unmeasured {
            Some(why) if is_absence(why) => {
                message += &format!(" with a node unmeasured ({})", why.diagnostic().message);
            }
            Some(why) => message += &format!(" ({})", why.diagnostic().message),
            None => {}
        }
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
            let start = format!("start kvsim with `--room {megabytes}MB`");
            match unmeasured.map(|why| why.diagnostic().hint) {
                Some(Some(remedy)) => format!("{remedy}; or {start}, but then {BLIND}"),
                Some(None) => format!("you can {start}, but then {BLIND}"),
                None => format!("if the store can spare the space, {start}"),
            }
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
/// The default quota while the limit of an absent node is unknown. It is less than etcd accepts in
/// one request, so a member without that much room is at the mercy of any client.
const UNMEASURED_QUOTA: u64 = 1_000_000;
const BLIND: &str = "kvsim is blind, and the store may evict keys or refuse all writes";
const HAS_ALARM: &str = "its NOSPACE alarm is active";
