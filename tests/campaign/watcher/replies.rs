//! The precondition of each answer of a replica. The state before the request decides whether it
//! must be refused.
//!
//! - Any reply: the request is for this run (KV-1).
//! - Any reply but `Fenced`: the request has the replica's epoch (RING-6).
//! - A reply to `Get`, `Version`, `Prepare`, `Page` of values, `Promise`, `RaiseFloor`: the replica
//!   is not recovering (KV-3).
//! - `Stored`: the replica has lost no synced records (KV-3).
//! - `Value` or `Version` that waits for no commit: it has the version in the table, and that is in
//!   the log (KV-3).
//! - `Value` for a client's get that waits for no commit: the value is in the cache now (CACHE-1).
//! - `Fenced`: the epoch is on disk (KV-2).
//! - `Stored` that waits for no commit: it names the newer version in the table, if there is one
//!   (KV-10).
//! - Any refusal: its reason is true (AV-1).
//!
//! [`durability`](super::durability) checks the versions that `Stored`, `Absorbed` and `Done`
//! confirm, and [`transfers`](super::transfers) the content of the replies to a leader.

use kvsim_core::protocol::envelope::{Envelope, RequestId};
use kvsim_core::protocol::message::{Refusal, Reply, Request};
use kvsim_core::types::{
    CacheMode, Epoch, ErrorCode, Invariant, Key, NodeId, TokenRange, Version, Violation,
};
use kvsim_sim::check::rules::{shown, shown_version};
use kvsim_sim::cluster::view::WorldView;
use kvsim_sim::world::disk_faults::DiskFailure;

use super::Watcher;
use super::disks::epoch_on_disk;
use super::probes::Probe;

/// The request that a replica is serving, and the facts that decide its answer.
#[derive(Debug)]
pub(super) struct Serving {
    node: NodeId,
    request: (NodeId, RequestId),
    name: &'static str,
    /// The epoch of the request, and that of the replica.
    epochs: (Epoch, Epoch),
    is_for_other_run: bool,
    /// The key of a read.
    read: Option<Key>,
    fills_cache: bool,
    /// The key and the version of a put, or of a ballot.
    put: Option<(Key, Version)>,
    /// The invariant that any reply would violate, with the found and the expected value.
    objection: Option<(Invariant, String, String)>,
}

impl Serving {
    /// Returns the facts about a request that is about to be served.
    pub fn new(world: &WorldView, envelope: &Envelope, request: &Request) -> Option<Serving> {
        let node = envelope.to;
        let process = world.hosts.process(node)?;
        let replica = process.replica();
        let (asked, own) = (request.epoch(), replica.topology_epoch());
        let is_for_other_run = matches!(
            envelope.request_id,
            RequestId::Change { receiver: Some(run), .. } if run != process.node.run()
        );
        let needs_all_data = match request {
            Request::Get { .. }
            | Request::Version { .. }
            | Request::Prepare { .. }
            | Request::Promise { .. }
            | Request::RaiseFloor { .. } => true,
            Request::Page { values, .. } => *values,
            Request::Put { .. } => world.hosts.has_lost_vote(node),
            _ => false,
        };

        let objection = if is_for_other_run {
            Some((
                Invariant::Kv1,
                "a request for an earlier run".to_owned(),
                "one for this run".to_owned(),
            ))
        } else if asked != own && !matches!(request, Request::Fence { .. }) {
            Some((Invariant::Ring6, format!("epoch {}", asked.0), own.0.to_string()))
        } else if needs_all_data && replica.is_recovering() {
            Some((
                Invariant::Kv3,
                "a replica that has lost data".to_owned(),
                "a sound one".to_owned(),
            ))
        } else {
            None
        };
        let read = match request {
            Request::Get { key, .. } | Request::Version { key, .. } => Some(key.clone()),
            _ => None,
        };
        let fills_cache = matches!(request, Request::Get { cache: CacheMode::Fill, .. })
            && world.config.cache_entries > 0;
        let put = match request {
            Request::Put { key, entry, .. } => Some((key.clone(), entry.version)),
            Request::Prepare { key, ballot, .. } => Some((key.ballot(), *ballot)),
            _ => None,
        };
        let request = (envelope.from, envelope.request_id);
        Some(Serving {
            node,
            request,
            name: envelope.name(),
            epochs: (asked, own),
            is_for_other_run,
            read,
            fills_cache,
            put,
            objection,
        })
    }

    /// Checks a request that was not refused. Its reply may still wait for a commit.
    pub fn check_served(self) -> Option<Violation> {
        let (invariant, found, expected) = self.objection?;
        Some(
            Violation::new(invariant, format!("serves '{}'", self.name), found, expected)
                .by(&[self.node]),
        )
    }

    fn check_refusal(&self, world: &WorldView, refusal: &Refusal) -> Option<Violation> {
        let (asked, own) = self.epochs;
        let (is_true, reason) = match refusal {
            Refusal::Stale { topology } => (asked < topology.epoch(), "an older epoch"),
            // A log that has failed stays at its epoch, although the node knows newer topologies.
            Refusal::Behind { epoch } => (
                *epoch < asked && (*epoch == own || !world.hosts.is_readable(self.node)),
                "a newer epoch",
            ),
            Refusal::Recovering => (world.hosts.is_recovering(self.node), "lost data"),
            Refusal::Restarted => (self.is_for_other_run, "a restart"),
            // The check of the request has shown that its receiver is a replica.
            Refusal::NotReplica => (false, "a key of another node"),
            Refusal::BelowFloor { floor } => {
                (self.is_below(world, *floor), "a version at or below a floor or a promise")
            }
            // A commit can give these too, so `check_answer` looks at them.
            Refusal::ReadOnly | Refusal::Stopped => return None,
        };
        if is_true {
            return None;
        }
        let subject = format!("refuses '{}' of epoch {} at epoch {}", self.name, asked.0, own.0);
        Some(Violation::new(Invariant::Av1, subject, "no cause", reason).by(&[self.node]))
    }

    /// Returns true if this is a put at or below both the `named` floor and one that the replica
    /// has.
    fn is_below(&self, world: &WorldView, named: Version) -> bool {
        let Some((key, version)) = &self.put else { return false };
        let Some(process) = world.hosts.process(self.node) else { return false };
        let pieces = process.replica().store().floors(&[TokenRange::single(key.token())]);
        // A crash may have kept the discard of a committed clear, and taken its topology.
        let discarded =
            process.replica().store().floor(key).min(world.topology.record().cleared_before);
        let cleared = process.replica().topology().record().cleared_before.max(discarded);
        let own =
            pieces.iter().map(|piece| piece.floor.max(piece.promised)).fold(cleared, Version::max);
        *version <= own.min(named)
    }

    fn check_stored(&self, world: &WorldView, reply: &Reply) -> Option<Violation> {
        let (key, version) = self.put.as_ref()?;
        let Reply::Stored { newer, .. } = reply else { return None };
        let held = world.hosts.version_at(self.node, key).filter(|held| held > version);
        if *newer == held {
            return None;
        }
        let subject = format!("names the version that hides {version} of {}", shown(key));
        Some(
            Violation::new(Invariant::Kv10, subject, shown_version(*newer), shown_version(held))
                .by(&[self.node]),
        )
    }

    /// An empty cache gives no wrong replies, so no other check would notice it.
    fn check_cached(&self, world: &WorldView, reply: &Reply) -> Option<Violation> {
        let key = self.read.as_ref()?;
        let Reply::Value { entry: Some(entry), .. } = reply else { return None };
        if !self.fills_cache || world.hosts.store(self.node)?.cached(key) == entry.value {
            return None;
        }
        let subject = format!("answers a read of {}", shown(key));
        Some(
            Violation::new(Invariant::Cache1, subject, "a value that is not cached", "it cached")
                .by(&[self.node]),
        )
    }

    fn check_read(&self, world: &WorldView, reply: &Reply) -> Option<Violation> {
        let key = self.read.as_ref()?;
        let sent = match reply {
            Reply::Value { entry, .. } => entry.as_ref().map(|entry| entry.version),
            Reply::Version { version, .. } => *version,
            _ => return None,
        };
        let held = world.hosts.held_of(self.node, key);
        let held_version = held.map(|(version, _)| version);
        let describe = |version: Option<Version>| match version {
            Some(version) => version.to_string(),
            None => "no version".to_owned(),
        };
        let (found, expected) = match held {
            Some((version, false)) => {
                (format!("{version} only staged"), "it in the log".to_owned())
            }
            _ if sent == held_version => return None,
            _ => (describe(sent), describe(held_version)),
        };
        let subject = format!("answers a read of {}", shown(key));
        Some(Violation::new(Invariant::Kv3, subject, found, expected).by(&[self.node]))
    }
}

impl Watcher {
    /// Checks an answer that leaves a replica.
    pub(super) fn check_answer(
        &mut self,
        world: &WorldView,
        sent: &Envelope,
        answer: &Result<Reply, Refusal>,
    ) -> Option<Violation> {
        let serving = self
            .serving
            .take_if(|it| it.node == sent.from && it.request == (sent.to, sent.request_id));
        if let Some(serving) = serving {
            let wrong = match answer {
                Ok(reply) => serving
                    .check_read(world, reply)
                    .or_else(|| serving.check_stored(world, reply))
                    .or_else(|| serving.check_cached(world, reply))
                    .or_else(|| serving.check_served()),
                Err(refusal) => serving.check_refusal(world, refusal),
            };
            if wrong.is_some() {
                return wrong;
            }
        }

        match answer {
            Ok(Reply::Fenced { epoch, .. }) => self.check_fenced(world, sent.from, *epoch),
            Err(Refusal::Stopped) if fails_reads(world, sent.from) => {
                self.hit(Probe::ReadFailed, 1);
                None
            }
            Err(refusal @ (Refusal::ReadOnly | Refusal::Stopped)) => {
                check_log_refusal(world, sent.from, refusal)
            }
            _ => None,
        }
    }

    fn check_fenced(&mut self, world: &WorldView, node: NodeId, epoch: Epoch) -> Option<Violation> {
        // Reading a disk is slow, so each epoch is checked only once.
        if self.fenced.get(&node) >= Some(&epoch) {
            return None;
        }
        self.fenced.insert(node, epoch);
        let on_disk = epoch_on_disk(world, node)?;
        if on_disk >= epoch {
            return None;
        }
        let found = format!("epoch {} on its disk", on_disk.0);
        Some(Violation::new(Invariant::Kv2, "confirms a topology", found, epoch.0).by(&[node]))
    }
}

/// Returns true if reads of a node may fail although its log works.
fn fails_reads(world: &WorldView, node: NodeId) -> bool {
    let is_injected = matches!(
        world.faults.disk_failure(node),
        Some(DiskFailure::OneRead { .. } | DiskFailure::Reads)
    );
    // A full log can still be read. It keeps its first error, also if a read then finds a rotten
    // record.
    match world.hosts.wal_error(node) {
        Some(error) => {
            error.code() == ErrorCode::DiskFull
                && (is_injected || world.faults.has_rotten_record(node))
        }
        None => is_injected,
    }
}

fn check_log_refusal(world: &WorldView, node: NodeId, refusal: &Refusal) -> Option<Violation> {
    let describe = |is_full| if is_full { "a full disk" } else { "a stopped log" };
    let found = match world.hosts.wal_error(node) {
        Some(error) => describe(error.code() == ErrorCode::DiskFull),
        None => "a sound log",
    };
    let named = describe(matches!(refusal, Refusal::ReadOnly));
    if found == named {
        return None;
    }
    Some(Violation::new(Invariant::Av1, "refuses a request", found, named).by(&[node]))
}
