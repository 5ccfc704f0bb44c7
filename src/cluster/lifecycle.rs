//! Processes: created, killed, started again, stopped for good.

use std::sync::Arc;

use super::data_dir::{ClusterDir, files_remain};
use super::host::Host;
use super::probes::Probe;
use super::report::RestartReport;
use super::{AdminCommand, AdminResult, Cluster, NodeId, Simulation};
use crate::error::Error;
use crate::node::{Durability, Node, NodeConfig};
use crate::ring::Member;
use crate::sim::trace::TraceEvent;
use crate::storage::StorageError;
use crate::storage::log::SyncPolicy;
use crate::storage::store::RecoveredState;
use crate::topology::{Topology, TopologyCache};
use crate::types::{Time, Version};

impl Cluster {
    /// Kills a node's process: what its log had not handed to the operating system is gone.
    pub fn kill(&mut self, label: &str) -> Result<(), Error> {
        let id = self.find(label)?;
        self.checkers.probe_crash(&self.simulation, id);
        self.lose_change_of(id);
        if !self.end_process(id) {
            return Err(Error::NodeDown { label: label.to_owned() });
        }
        self.note(TraceEvent { node: Some(id), ..self.event("kill") });
        self.end_pause(id);
        self.orphan_clients_of(id);
        Ok(())
    }

    /// Starts a killed node again, or one whose log has failed: it recovers from its log and serves, and hands over ranges it
    /// lost meanwhile.
    ///
    /// E136 when it is up; E101, E102 and others when its log is damaged or gone: it stays down.
    pub fn restart(&mut self, label: &str) -> Result<RestartReport, Error> {
        match self.carry_out(AdminCommand::Restart { label: label.to_owned() })? {
            AdminResult::Restarted(report) => Ok(report),
            _ => unreachable!("a restart ends with a report of it"),
        }
    }

    /// The process of a node that is down starts, or of one whose log has failed. It has yet to settle. Its number, the
    /// records it found, and what there is to tell.
    pub(super) fn start_again_from_log(&mut self, label: &str) -> Result<(NodeId, u64, Vec<String>), Error> {
        let id = self.find(label)?;
        let process = self.simulation.nodes.get(&id).and_then(|node| node.process.as_ref());
        if process.is_some_and(|process| process.replica().store().failure().is_some())
            && !self.simulation.faults.is_paused(id)
        {
            // It serves nobody, or only reads: to start it again is to end it first.
            self.kill(label)?;
        }
        if self.simulation.nodes.get(&id).is_some_and(|node| node.process.is_some()) {
            let label = label.to_owned();
            return Err(if self.simulation.faults.is_paused(id) {
                Error::NodePaused { label }
            } else {
                Error::NodeUp { label }
            });
        }
        let started = self.miss_if_gone(label).and_then(|missed| {
            let restored = self.start_process(id, self.nothing(), None)?;
            Ok((missed, restored))
        });
        let is_refused = matches!(&started, Err(Error::Storage(error)) if error.is_damage());
        self.checkers.on_restart(&self.simulation, id, is_refused);
        let (missed, restored) = started?;
        self.checkers.hit(Probe::TornTail, u64::from(restored.log.torn.is_some()));
        if restored.log.set_aside.is_none() && missed.is_none() {
            self.checkers.forgive_unnoticed(&mut self.simulation, id);
        }
        self.account_for_power_loss(id);
        self.note_lost_writes(&[], &[]);
        let mut notes: Vec<String> = missed.into_iter().chain(restored.log.note(label)).collect();
        self.note(TraceEvent { node: Some(id), number: restored.log.records, ..self.event("restart") });
        notes.extend(self.has_lost_vote(id).then(|| {
            format!("note: {label}: what it promised in elections is lost too. It votes no more, and others do in its place.")
        }));
        Ok((id, restored.log.records, notes))
    }

    /// Makes a node that is to join, with an empty log. It knows nobody but the one it joins through.
    pub(super) fn create_node(&mut self, member: &Member, contact: Option<NodeId>) -> Result<(), Error> {
        let serving = || self.simulation.nodes.iter().find(|(_, node)| node.is_serving()).map(|(id, _)| *id);
        let contact = contact.or_else(serving);
        self.create(member, self.nothing(), contact)
    }

    /// Makes one of the first nodes: it begins with the topology that names them all.
    pub(super) fn create_founder(&mut self, member: &Member) -> Result<(), Error> {
        self.create(member, Arc::clone(&self.simulation.topology), None)?;
        self.note(TraceEvent { node: Some(member.id), number: u64::from(member.vnodes), ..self.event("add") });
        Ok(())
    }

    fn create(&mut self, member: &Member, topology: Arc<Topology>, contact: Option<NodeId>) -> Result<(), Error> {
        self.simulation.insert_node(member);
        self.checkers.on_created(member.id);
        self.checkers.on_faults_changed(&self.simulation);
        let started = self.start_process(member.id, Arc::clone(&topology), contact).and_then(|restored| {
            if restored.log.records == 0 {
                return Ok(());
            }
            // What a node of that name left behind, because its directory could not be removed.
            self.stop_process(member.id);
            self.simulation.dir.remove(&member.label)?;
            self.start_process(member.id, topology, contact).map(|_| ())
        });
        started.map_err(|error| {
            self.simulation.nodes.remove(&member.id);
            match error {
                Error::Storage(error) => error.during_creation().into(),
                error => error,
            }
        })
    }

    /// Starts the node `id` on its disk, at `topology` if its log has no newer one.
    pub(super) fn start_process(
        &mut self,
        id: NodeId,
        topology: Arc<Topology>,
        contact: Option<NodeId>,
    ) -> Result<RecoveredState, Error> {
        // Where it is alone nobody could count a vote that it has forgotten.
        let newest_term = (self.changes.elected, self.simulation.nodes.len() == 1);
        self.open_node(id, topology, contact, newest_term, &mut TopologyCache::default())
    }

    /// As [`Cluster::start_process`]; see [`NodeConfig::newest_term`].
    pub(super) fn open_node(
        &mut self,
        id: NodeId,
        topology: Arc<Topology>,
        contact: Option<NodeId>,
        newest_term: (u64, bool),
        decoded: &mut TopologyCache,
    ) -> Result<RecoveredState, Error> {
        let Some((label, life)) = self.simulation.nodes.get(&id).map(|host| (Arc::clone(&host.label), host.generation))
        else {
            return Ok(RecoveredState::default());
        };
        let start = NodeConfig {
            disk: self.simulation.dir.disk_of(&label),
            id,
            uid: self.simulation.dir.uid(&label),
            store: ClusterDir::store_options(&self.simulation.config),
            topology,
            contact,
            agent: self.simulation.config.agents.clone(),
            hints: self.simulation.config.hints,
            newest_term,
            boot: self.simulation.dir.boot_of(&label),
            label,
            is_first: life == 0,
            rng: self.streams.stream(&format!("start {life} of node {}", id.0)),
        };
        let (mut node, restored) = Node::open(start, &self.time_at(id), decoded)?;
        node.observe();
        node.set_limits(self.simulation.config.limits);
        node.set_rare_branches(self.simulation.config.rare_branches);
        node.set_asks_all_once(self.simulation.config.asks_all_once);
        let newest = restored.newest.unwrap_or(Version::ZERO);
        self.simulation.newest =
            self.simulation.newest.max(newest).max(node.replica().topology().record().cleared_before);
        self.checkers.values.on_started(id, newest);
        self.simulation.faults.last_disruption = self.simulation.now;
        if let Some(host) = self.simulation.nodes.get_mut(&id) {
            host.start(node, self.simulation.now);
        }
        self.checkers.on_faults_changed(&self.simulation);
        self.with_node(id, |_, _| ());
        Ok(restored)
    }

    pub(super) fn stop_process(&mut self, id: NodeId) {
        self.lose_change_of(id);
        self.end_process(id);
    }

    /// The process of `id` is gone, and with it what it had in memory. Whether there was one.
    fn end_process(&mut self, id: NodeId) -> bool {
        if self.simulation.nodes.get(&id).is_some_and(|host| host.full_disk().is_some()) {
            // Its next process does not know what this one told, and may tell the same.
            self.simulation.keep_incarnation(id);
            self.checkers.on_created(id);
        }
        let process = self.simulation.nodes.get_mut(&id).and_then(|host| host.process.take());
        let is_ended = process.is_some();
        if let Some(process) = process {
            self.simulation.faults.last_disruption = self.simulation.now;
            self.clients.hints_of_gone.add(&process.node.end());
        }
        self.checkers.on_faults_changed(&self.simulation);
        is_ended
    }

    /// Nodes that are in no ring any more stop, and their files go. Returns what the operator is to know of it.
    pub(super) fn drop_strangers(&mut self) -> Vec<String> {
        let mut notes = Vec::new();
        let topology = Arc::clone(&self.simulation.topology);
        let has_nodes = !topology.nodes().is_empty();
        // Where FORMAT still says that there are nodes the last one's files stay until the next opening.
        let may_go = self.simulation.dir.note_nodes(has_nodes).is_ok() || has_nodes;
        let strangers: Vec<NodeId> =
            self.simulation.nodes.keys().copied().filter(|id| topology.label(*id).is_none()).collect();
        let may_go = may_go && (strangers.is_empty() || !has_nodes || self.is_on_a_disk(&topology));
        for id in strangers {
            self.orphan_clients_of(id);
            self.forget_faults_of(id);
            self.simulation.faults.last_disruption = self.simulation.now;
            if id >= topology.record().next_node {
                // It never was a member, so the next to join gets its number.
                self.simulation.keep_incarnation(id);
            }
            // The files are closed before they go.
            self.end_process(id);
            let Some(Host { label, .. }) = self.simulation.nodes.remove(&id) else { continue };
            // What cannot be removed is removed at the next opening, or when the name is used again.
            let removed = if may_go { self.simulation.dir.remove(&label) } else { Ok(()) };
            notes.extend(removed.err().map(|why| files_remain(&label, &why)));
            self.note(TraceEvent { node: Some(id), ..self.event("stop") });
        }
        notes
    }

    /// Notes in every log how far time has come, if that is news: a session resumes after it.
    pub(super) fn note_clock(&mut self) {
        let every = if self.simulation.is_served { SERVED_CLOCK_NOTED_EVERY } else { CLOCK_NOTED_EVERY };
        if self.simulation.now.since(self.clock_noted) < every {
            return;
        }
        self.clock_noted = self.simulation.now;
        let is_at_work = |id: &NodeId, node: &Host| node.process.is_some() && !self.simulation.faults.is_paused(*id);
        let up: Vec<NodeId> =
            self.simulation.nodes.iter().filter(|(id, node)| is_at_work(id, node)).map(|(id, _)| *id).collect();
        let time = self.simulation.now;
        for id in up {
            self.with_node(id, |node, _| node.note_clock(time));
        }
    }

    /// Syncs the host's files, unless the policy is `never`: before the prompt returns, and at a script's end. It does not
    /// count as a sync by the nodes, whose own come in virtual time: they would survive a power loss with more than
    /// they had synced.
    pub fn sync_host(&mut self) -> Result<(), Error> {
        if self.simulation.config.sync == SyncPolicy::Never {
            return Ok(());
        }
        for node in self.simulation.nodes.values().filter(|node| node.process.is_some()) {
            let Err((name, error)) = self.simulation.dir.disk_of(&node.label).sync_inner() else { continue };
            let Some(process) = &node.process else { continue };
            return Err(process.replica().store().stop(&name, &error).into());
        }
        Ok(())
    }

    /// Syncs and closes every log. Returns how many. One that had failed before is left as it is: its failure was told then.
    pub fn close(self) -> Result<usize, Error> {
        self.seal_logs()
    }

    /// Leaves the logs as [`Cluster::close`] does.
    pub(crate) fn seal_logs(&self) -> Result<usize, Error> {
        let mut closed = 0;
        let stores = self.simulation.nodes.values().filter_map(|node| Some(node.process.as_ref()?.replica().store()));
        for store in stores.filter(|store| store.failure().is_none()) {
            store.sync()?;
            // The second record says that all before it was synced: damage there is then told from a torn tail.
            for time in [self.simulation.now, self.simulation.now.plus(Time(1))] {
                // A log that fails now says so when it is synced.
                let _ = store.log_clock(time);
                match store.sync() {
                    // The log lacks these notes, and nothing that anybody asked for.
                    Err(StorageError::DiskFull { .. }) => break,
                    synced => synced?,
                }
            }
            closed += 1;
        }
        Ok(closed)
    }
}

impl Simulation {
    /// The topology of those who have not been told one.
    pub(super) fn nothing(&self) -> Arc<Topology> {
        Arc::new(Topology::empty(self.config.copies, self.config.vnodes))
    }

    pub(super) fn insert_node(&mut self, member: &Member) {
        self.labels.insert(member.id, Arc::clone(&member.label));
        self.nodes.insert(member.id, Host::new(Arc::clone(&member.label)));
    }

    /// Whether the log of a member says durably that this topology is in force: an opening would ask for the files of who is
    /// gone else. A leader's log may have it only in memory, where another had begun what it ended.
    fn is_on_a_disk(&self, topology: &Topology) -> bool {
        let members = topology.nodes().into_iter().filter_map(|member| self.nodes.get(&member.id)?.process.as_ref());
        let mut adopters =
            members.map(|process| process.replica()).filter(|replica| replica.topology().epoch() >= topology.epoch());
        adopters.any(|replica| replica.has_synced_epoch() || replica.commit(Durability::Synced).is_ok())
    }
}

/// Time is noted when it has come this far since the last note: rarely enough that notes stay a small part of a log.
const CLOCK_NOTED_EVERY: Time = Time(100_000);
/// The same where time goes on by itself and nobody may be asking for anything.
const SERVED_CLOCK_NOTED_EVERY: Time = Time(10 * Time::SECOND.0);
