//! The embedded store as a [`Backend`]. It has no faults, no gossip and no virtual time.
//!
//! The reports are those of the simulation as far as they can be known, with times from the wall clock. A request runs
//! on the caller's thread, and an admin command may take long.

mod ring;

use super::KeyValueStore;
use crate::api::backend::unsupported;
use crate::api::error::reword_for_plan;
use crate::api::recording::{RecordedEvent, network_event};
use crate::api::summary::stage_name;
use crate::api::{
    AdminCommand, AdminResult, Administration, Backend, ChangeUnderWay, Error, Inspection, KeyRequest, NodeReport,
    OpReport, OperationCounts, Placement, ReplicaCopy, RingPlan, RingReport, Scanned, StatsReport, StatusReport,
    StoredKeys,
};
use crate::ring::Member;
use crate::storage::StorageError;
use crate::types::clock::time::MonotonicClock;
use crate::types::sync::{Arc, Mutex};
use crate::types::{Key, Levels, NodeId, Time};

/// The embedded store as a [`Backend`]. Clones share the store.
#[derive(Clone)]
pub struct StoreBackend {
    store: KeyValueStore,
    on_put: Arc<dyn Fn(&Key) + Send + Sync>,
    /// Held by the admin command that runs. Its report compares the ring before and after, so no other may come between.
    admin: Arc<Mutex<()>>,
    /// Runs from the start of the present admin command.
    clock: MonotonicClock,
}

impl StoreBackend {
    /// Returns a backend on `store`. It calls `on_put` with the key after each put that has succeeded.
    pub fn new(store: KeyValueStore, on_put: impl Fn(&Key) + Send + Sync + 'static) -> StoreBackend {
        StoreBackend { store, on_put: Arc::new(on_put), admin: Arc::default(), clock: MonotonicClock::start() }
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

    /// Returns the keys on all nodes. It takes O(keys).
    fn stored_keys(&self) -> StoredKeys {
        let mut stored = StoredKeys::default();
        for (key, holders) in self.store.key_holders() {
            stored.keys.push(key);
            for holder in holders {
                *stored.copies.entry(holder).or_default() += 1;
            }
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
    type Pending = Option<OpReport>;
    type Job = Option<AdminResult>;

    fn start(&mut self, request: KeyRequest) -> Result<Self::Pending, Error> {
        let clock = MonotonicClock::start();
        // The store consumes the request, and `on_put` needs the keys afterwards.
        let put = request.put_keys();
        let mut reply = self.store.request(request)?;
        for key in put {
            (self.on_put)(&key);
        }

        match &mut reply {
            OpReport::Read(report) => report.took = clock.now(),
            OpReport::Written(report) => report.took = clock.now(),
            OpReport::Committed(report) => report.took = clock.now(),
        }
        Ok(Some(reply))
    }

    fn poll(&mut self, pending: &mut Self::Pending) -> Option<Result<OpReport, Error>> {
        pending.take().map(Ok)
    }

    fn scan(&mut self) -> Result<Scanned<Vec<Vec<u8>>>, Error> {
        let mut found: Vec<Vec<u8>> = self.store.key_holders().map(|(key, _)| key.bytes().to_vec()).collect();
        found.sort_unstable();
        Ok(Scanned { found, skipped: Vec::new() })
    }

    fn key_count(&mut self) -> Result<Scanned<u64>, Error> {
        Ok(Scanned { found: self.store.len() as u64, skipped: Vec::new() })
    }

    fn time(&mut self) -> Option<Time> {
        Some(self.store.now())
    }

    fn max_value(&mut self) -> usize {
        self.store.max_value()
    }

    fn administration(&mut self) -> Result<&mut dyn Administration<Self::Job>, Error> {
        Ok(self)
    }

    fn inspection(&mut self) -> Result<&mut dyn Inspection, Error> {
        Ok(self)
    }
}

impl Administration<Option<AdminResult>> for StoreBackend {
    fn start_job(&mut self, command: AdminCommand) -> Result<Option<AdminResult>, Error> {
        self.clock = MonotonicClock::start();
        let busy = |_| Error::ChangeInProgress { percent: self.store.ring_change().unwrap_or(0) };
        let _alone = self.admin.try_lock().map_err(busy)?;

        Ok(Some(match command {
            AdminCommand::AddNode { label, weight, via } => self.add(label, weight, via.as_deref())?,
            AdminCommand::RemoveNodes { labels, .. } => self.remove(&labels)?,
            AdminCommand::Restart { .. } => return Err(unsupported("restart")),
            AdminCommand::Repair => self.repair()?,
            AdminCommand::ClearData => {
                let keys = self.store.len() as u64;
                self.store.try_clear_data()?;
                AdminResult::Cleared(keys)
            }
        }))
    }

    fn poll_job(&mut self, job: &mut Option<AdminResult>) -> Option<Result<AdminResult, Error>> {
        job.take().map(Ok)
    }

    fn addition_plan(&mut self, label: &str, weight: f64) -> Result<RingPlan, Error> {
        self.plan(|topology| self.addition(topology, label, weight)).map_err(reword_for_plan)
    }

    fn removal_plan(&mut self, labels: &[String]) -> Result<RingPlan, Error> {
        self.plan(|topology| self.removal(topology, labels)).map_err(reword_for_plan)
    }

    fn base_vnodes(&mut self) -> u16 {
        self.store.topology().record().vnodes
    }

    fn default_levels(&mut self) -> Levels {
        self.store.levels()
    }

    fn set_default_levels(&mut self, levels: Levels) {
        self.store.set_levels(levels);
    }
}

impl Inspection for StoreBackend {
    fn ring_report(&mut self) -> RingReport {
        let topology = self.store.topology();
        RingReport::of(&topology.nodes(), topology.ring(), topology.epoch())
    }

    fn placement(&mut self, key: &[u8]) -> Result<Placement, Error> {
        Placement::of(&Key::new(key)?, &self.store.topology())
    }

    fn replica_copies(&mut self, key: &[u8]) -> Result<Vec<ReplicaCopy>, Error> {
        // Only the errors matter: a key that has no placement has no copies to show.
        self.placement(key)?;

        let key = Key::new(key)?;
        let topology = self.store.topology();
        let copy = |&node: &NodeId| {
            let found = self.store.replica(node).and_then(|replica| replica.store().peek(&key).ok());
            ReplicaCopy::of(self.label(node), found, self.store.now())
        };
        Ok(topology.replicas(key.token()).as_slice().iter().map(copy).collect())
    }

    fn keys_on(&mut self, node: &str) -> Result<Vec<Vec<u8>>, Error> {
        Ok(self.store.keys_for_server(node)?)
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

    fn status_reports(&mut self) -> Result<Vec<StatusReport>, Error> {
        let ring = self.ring_report();
        let nodes = self.stats_report()?.nodes;
        let status = |node: NodeReport| StatusReport::of(self.store.host_id(&node.id), node, &ring);
        Ok(nodes.into_iter().map(status).collect())
    }

    fn running_change(&mut self) -> Option<ChangeUnderWay> {
        let topology = self.store.topology();
        let percent = self.store.ring_change()?;
        let record = topology.record();
        let (_, next) = record.change.as_ref()?;

        let labels = |these: &[Member], but: &[Member]| {
            let named = these.iter().filter(|member| !but.contains(member)).map(|member| member.label.to_string());
            named.collect::<Vec<_>>().join(", ")
        };
        let joining = labels(next, &record.members);
        let leaving = labels(&record.members, next);
        let what = if !joining.is_empty() {
            format!("{joining} joins")
        } else if leaving.contains(", ") {
            format!("{leaving} leave")
        } else {
            format!("{leaving} leaves")
        };
        Some(ChangeUnderWay { stage: stage_name(topology.stage()), percent, what })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_commands_do_not_overlap() {
        let first = StoreBackend::new(KeyValueStore::new(), |_| {});
        let add = || first.clone().start_job(AdminCommand::AddNode { label: "a".to_owned(), weight: 1.0, via: None });
        let running = first.admin.lock().unwrap();
        assert_eq!(add().unwrap_err().code(), "KV-E301");
        drop(running);
        assert!(add().is_ok());
    }
}
