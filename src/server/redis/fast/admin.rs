//! Runs commands of the prompt on the embedded store, for `KVSIM` with `--fast`.
//!
//! The responses are those of the simulation as far as they can be known, with times from the wall clock. Faults and other
//! commands that need the simulation are rejected with KV-E143, and those that need a terminal with KV-E147.
//!
//! # Caveats
//! A command runs on the caller's thread, and may take long. Its writes happen between two batches of the clients, never within
//! one. They abort an `EXEC` that watches the key.

mod ring;
#[cfg(test)]
mod tests;

use std::sync::{Arc, Mutex};

use crate::api::error::reword_for_plan;
use crate::api::recording::{RecordedEvent, network_event};
use crate::api::summary::stage_name;
use crate::api::{
    AdminCommand, ChangeUnderWay, Error, NodeReport, OpReport, OperationCounts, Placement, ReadReport, ReplicaCopy,
    RequestOptions, RingPlan, RingReport, StatsReport, StatusReport, StoredKeys, WriteReport,
};
use crate::command::backend::{Backend, BackendReply, BackendRequest};
use crate::command::{Command, CommandError, ParsedCommand, Response, execute};
use crate::embedded::{KeyValueStore, TraceOptions, TracedRead};
use crate::ring::Member;
use crate::server::redis::watched_keys::WatchedKeys;
use crate::storage::StorageError;
use crate::types::clock::time::MonotonicClock;
use crate::types::{Key, Levels, NodeId, Time};

/// The embedded store as a [`Backend`] for commands.
#[derive(Clone)]
pub struct StoreBackend {
    store: KeyValueStore,
    watched_keys: WatchedKeys,
    /// Held by the admin command that runs. Its report compares the ring before and after, so no other may come between.
    admin: Arc<Mutex<()>>,
    /// Runs from the start of the present request.
    clock: MonotonicClock,
}

impl StoreBackend {
    pub fn new(store: KeyValueStore, watched_keys: WatchedKeys) -> StoreBackend {
        StoreBackend { store, watched_keys, admin: Arc::default(), clock: MonotonicClock::start() }
    }

    /// Executes a statement.
    pub fn run(&mut self, ParsedCommand { spec, command, .. }: ParsedCommand) -> Result<Response, CommandError> {
        check_available(spec.name, &command)?;
        Ok(match execute(self, command, &mut |_| Ok(()))? {
            // These are not about the cluster.
            response @ (Response::Help(_) | Response::ClearScreen) => response,
            response => Response::Live(Box::new(response)),
        })
    }

    /// Returns the events that describe the present state of the store.
    pub fn state_events(&self) -> Vec<RecordedEvent> {
        let topology = self.store.topology();
        let mut events = vec![RecordedEvent::ring(&topology), network_event(&[])];
        for Member { id, label: node, .. } in topology.nodes() {
            events.push(RecordedEvent::Node { node: node.clone(), state: self.state(id), faults: Vec::new() });
            if let Some(stats) = self.store.replica(id).map(|replica| replica.store().stats()) {
                events.push(RecordedEvent::Figures { node, keys: stats.keys, log_bytes: stats.log_bytes, hints: None });
            }
        }
        events
    }

    fn get(&self, key: &[u8], options: &RequestOptions) -> Result<BackendReply, Error> {
        let TracedRead { quorum, entry, is_visible, repaired } = self.store.traced_get(key, trace_options(options))?;
        Ok(BackendReply::Operation(OpReport::Read(ReadReport {
            key: key.to_vec(),
            version: entry.as_ref().map(|entry| entry.version),
            expires: entry.as_ref().and_then(|entry| entry.expires),
            value: entry.filter(|_| is_visible).and_then(|entry| entry.value),
            replicas: quorum.replicas,
            acks: quorum.acks,
            needed: quorum.needed,
            repaired,
            missed: None,
            lost: Vec::new(),
            took: self.clock.now(),
        })))
    }

    /// Puts a value, or deletes the key if there is none.
    fn write(&self, key: &[u8], value: Option<&[u8]>, options: &RequestOptions) -> Result<BackendReply, Error> {
        let (existed, traced) = match value {
            Some(value) => (false, self.store.traced_set(key, value, options.ttl, trace_options(options))?),
            None => self.store.traced_remove(key, trace_options(options))?,
        };
        self.watched_keys.note_writes(value.and(Key::new(key).ok().as_ref()));
        Ok(BackendReply::Operation(OpReport::Written(WriteReport {
            unreachable: Vec::new(),
            key: key.to_vec(),
            replicas: traced.quorum.replicas,
            acks: traced.quorum.acks,
            needed: traced.quorum.needed,
            version: traced.version,
            newer: traced.newer,
            existed,
            hinted: Vec::new(),
            took: self.clock.now(),
        })))
    }

    fn admin(&self, command: AdminCommand) -> Result<Response, Error> {
        let busy = |_| Error::ChangeInProgress { percent: self.store.ring_change().unwrap_or(0) };
        let _alone = self.admin.try_lock().map_err(busy)?;
        match command {
            AdminCommand::AddNode { label, weight, via } => self.add(label, weight, via.as_deref()),
            AdminCommand::RemoveNodes { labels, .. } => self.remove(&labels),
            AdminCommand::Restart { label } => Err(Error::NodeUp { label }),
            AdminCommand::Repair => self.repair(),
            AdminCommand::ClearData => {
                let keys = self.store.len() as u64;
                self.store.try_clear_data().map(|()| Response::Cleared(keys))
            }
        }
    }

    /// Returns the keys on all nodes. It takes O(keys).
    fn stored_keys(&self) -> StoredKeys {
        let mut stored = StoredKeys::default();
        for (key, holders) in self.store.key_holders() {
            stored.keys.push(key);
            holders.into_iter().for_each(|holder| *stored.copies.entry(holder).or_default() += 1);
        }
        stored
    }

    /// Returns a node's state in one word. If several apply, it is the worst.
    fn state(&self, node: NodeId) -> &'static str {
        let topology = self.store.topology();
        let failure = self.store.replica(node).and_then(|replica| replica.store().failure());
        let record = topology.record();
        let next = record.change.as_ref().map_or(&record.members, |(_, members)| members);
        let is_in = |members: &[Member]| members.iter().any(|member| member.id == node);
        match failure {
            Some(StorageError::DiskFull { .. }) => "read-only",
            Some(_) => "stopped",
            None if !is_in(&record.members) => "joining",
            None if !is_in(next) => "leaving",
            None => "up",
        }
    }

    /// Returns the name of a node that is a member, or is joining.
    fn label(&self, node: NodeId) -> String {
        self.store.topology().label(node).map_or_else(|| "a node that left".to_owned(), |label| label.to_string())
    }
}

/// The store works on the caller's thread, so a request has its result as soon as it is started.
impl Backend for StoreBackend {
    type Pending = Option<Result<BackendReply, Error>>;

    fn start(&mut self, request: BackendRequest<'_>) -> Result<Self::Pending, Error> {
        self.clock = MonotonicClock::start();
        Ok(Some(match request {
            BackendRequest::Get(key, options) => self.get(key, options),
            BackendRequest::Put(key, value, options) => self.write(key, Some(value), options),
            BackendRequest::Delete(key, options) => self.write(key, None, options),
            BackendRequest::Admin(command) => self.admin(command).map(BackendReply::Done),
        }))
    }

    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<BackendReply, Error>> {
        pending.take()
    }

    /// Nobody can interrupt a command, since its client waits for the reply.
    fn must_stop(&mut self) -> bool {
        false
    }

    fn time(&mut self) -> Option<Time> {
        Some(self.store.now())
    }

    fn max_value(&mut self) -> usize {
        self.store.max_value()
    }

    fn base_vnodes(&mut self) -> u16 {
        self.store.topology().record().vnodes
    }

    fn levels(&mut self) -> Levels {
        self.store.levels()
    }

    fn set_levels(&mut self, levels: Levels) {
        self.store.set_levels(levels);
    }

    fn key_list(&mut self, node: Option<&str>) -> Result<Vec<Vec<u8>>, Error> {
        let Some(label) = node else {
            let mut keys: Vec<Vec<u8>> = self.store.key_holders().map(|(key, _)| key.bytes().to_vec()).collect();
            keys.sort_unstable();
            return Ok(keys);
        };
        Ok(self.store.keys_for_server(label)?)
    }

    fn key_count(&mut self) -> Result<u64, Error> {
        Ok(self.store.len() as u64)
    }

    fn nodes_not_asked(&mut self) -> Vec<String> {
        Vec::new()
    }

    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        Placement::of(&Key::new(key)?, &self.store.topology())
    }

    fn replica_copies(&mut self, key: &[u8]) -> Result<Vec<ReplicaCopy>, CommandError> {
        self.placement(key)?;
        let (key, topology) = (Key::new(key).map_err(Error::from)?, self.store.topology());
        let copy = |&node: &NodeId| {
            let found = self.store.replica(node).and_then(|replica| replica.store().peek(&key).ok());
            ReplicaCopy::of(self.label(node), found, self.store.now())
        };
        Ok(topology.replicas(key.token()).as_slice().iter().map(copy).collect())
    }

    fn stats_report(&mut self) -> Result<StatsReport, Error> {
        let topology = self.store.topology();
        let report = |Member { id, label, vnodes }| {
            let replica = self.store.replica(id);
            (id, NodeReport::of(label.to_string(), self.state(id), vnodes, replica.as_deref()))
        };
        let nodes = topology.nodes().into_iter().map(report);
        Ok(StatsReport::of(nodes, &self.stored_keys(), topology.ring(), OperationCounts::default()))
    }

    fn status_reports(&mut self, _seen_by: Option<&str>) -> Result<Vec<StatusReport>, Error> {
        let (ring, nodes) = (self.ring_report(), self.stats_report()?.nodes);
        let status = |node: NodeReport| StatusReport::of(self.store.host_id(&node.id), node, &ring);
        Ok(nodes.into_iter().map(status).collect())
    }

    fn ring_report(&mut self) -> RingReport {
        let topology = self.store.topology();
        RingReport::of(&topology.nodes(), topology.ring(), topology.epoch())
    }

    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        let (topology, percent) = (self.store.topology(), self.store.ring_change()?);
        let record = topology.record();
        let (_, next) = record.change.as_ref()?;
        let labels = |these: &[Member], but: &[Member]| {
            let named = these.iter().filter(|member| !but.contains(member)).map(|member| member.label.to_string());
            named.collect::<Vec<_>>().join(", ")
        };
        let (joins, leave) = (labels(next, &record.members), labels(&record.members, next));
        let what = match (joins.is_empty(), leave.contains(", ")) {
            (false, _) => format!("{joins} joins"),
            (true, false) => format!("{leave} leaves"),
            (true, true) => format!("{leave} leave"),
        };
        Some(ChangeUnderWay { stage: stage_name(topology.stage()), percent, what })
    }

    fn addition_plan(&mut self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        self.plan(|topology| self.addition(topology, label, weight)).map_err(reword_for_plan)
    }

    fn removal_plan(&mut self, labels: &[String]) -> Result<RingPlan, Error> {
        self.plan(|topology| self.removal(topology, labels)).map_err(reword_for_plan)
    }
}

fn trace_options(options: &RequestOptions) -> TraceOptions<'_> {
    TraceOptions { level: options.level, via: options.via.as_deref() }
}

/// Rejects a command that the embedded store does not have, with a hint at what to do instead.
fn check_available(name: &'static str, command: &Command) -> Result<(), CommandError> {
    let needs_terminal = |instead| Err(CommandError::NotLive { command: name, of: "kvsim serve --fast", instead });
    let instead = match command {
        Command::History { .. } => return needs_terminal("use your client's history"),
        Command::Timing { .. } => return needs_terminal("use redis-cli --latency"),
        Command::Kill { .. } | Command::Restart { .. } | Command::Fault(_) => {
            "start kvsim serve without --fast to inject faults"
        }
        Command::Status { seen_by: Some(_) } | Command::Members { .. } | Command::Leader => {
            "use status or nodes, or kvsim serve --realtime for gossip and elections"
        }
        Command::Advance { .. }
        | Command::Step { .. }
        | Command::Clock
        | Command::GoTo { .. }
        | Command::Back { .. } => "these nodes run in real time: just wait",
        Command::ExplainPut { .. } | Command::ExplainGet { .. } | Command::Events { .. } => {
            "use kvsim serve --realtime to see messages"
        }
        Command::Metrics => "use stats, or kvsim serve --realtime for all metrics",
        Command::Check { .. } => "use repair to compare the replicas, or kvsim serve --realtime",
        Command::Clients(_) => "use redis-benchmark to run many clients",
        Command::Benchmark { .. } => "run kvsim benchmark, which starts its own clusters",
        Command::Query(_) => crate::command::availability::INSTEAD_OF_QUERY,
        Command::Demo { .. } => "run kvsim --demo",
        Command::Lesson { .. } => "run kvsim lesson to list the lessons",
        Command::Exit => "QUIT closes the connection, Ctrl-C stops the server",
        _ => return Ok(()),
    };
    Err(CommandError::NeedsTime { command: name, instead })
}
