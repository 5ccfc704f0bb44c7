//! What an operator asks of the ring: nodes added and removed, all data deleted. Each goes to the elected leader, and waits
//! for one where there is none.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::report::RingChangeReport;
use super::{AdminCommand, AdminResult, Cluster, NodeId, Simulation};
use crate::error::{Error, outcome};
use crate::node::{self, MemberHealth};
use crate::protocol::ring_change::{Change, TransferStats};
use crate::ring::Member;
use crate::topology::Topology;
use crate::types::{MAX_VNODES, Time, check_label};

impl Cluster {
    /// Adds a node of weight `weight` (its tokens are `vnodes` times that) and waits until the ring has changed.
    pub fn add_node(&mut self, label: &str, weight: f64) -> Result<RingChangeReport, Error> {
        self.change_ring(AdminCommand::AddNode { label: label.to_owned(), weight, via: None })
    }

    /// Removes a node and waits until the ring has changed. `force`: the node is down, copy from the survivors.
    pub fn remove_node(&mut self, label: &str, force: bool) -> Result<RingChangeReport, Error> {
        self.remove_nodes(&[label], force)
    }

    /// Removes nodes in one change and waits for it. Several leave together by `force` only, when all are down for good:
    /// each could be needed for the other's removal.
    pub fn remove_nodes(&mut self, labels: &[impl AsRef<str>], force: bool) -> Result<RingChangeReport, Error> {
        self.change_ring(AdminCommand::RemoveNodes { labels: owned(labels), force })
    }

    /// Starts what [`Cluster::add_node`] does, without waiting.
    pub fn start_add_node(&mut self, label: &str, weight: f64) -> Result<(), Error> {
        self.set_out(AdminCommand::AddNode { label: label.to_owned(), weight, via: None })
    }

    /// Where there is no node, nobody can agree to another: the first founds the cluster anew, at once.
    pub(super) fn start_first_node(&mut self, label: &str, weight: f64) -> Result<(), Error> {
        let member = self.joiner(label, weight)?;
        let account = self.account(&Change::Add(member.clone()));
        let mut record = self.simulation.topology.record().clone();
        record.epoch = record.epoch.next();
        record.next_node = NodeId(member.id.0 + 1);
        (record.voters, record.members) = (vec![member.id], vec![member.clone()]);
        let empty = std::mem::replace(&mut self.simulation.topology, Arc::new(Topology::new(record)));
        if let Err(error) = self.create_founder(&member) {
            self.simulation.topology = empty;
            return Err(error);
        }
        let topology = Arc::clone(&self.simulation.topology);
        self.checkers.on_committed(&self.simulation, member.id, &topology);
        self.hurry_election();
        self.drop_strangers();
        let report = account.map(|account| self.report(&account, &TransferStats::default(), Vec::new(), Time(0)));
        self.changes.ended = report.map(Ok);
        Ok(())
    }

    /// The member that `label` would be; an error where it cannot join now.
    pub(super) fn joiner(&self, label: &str, weight: f64) -> Result<Member, Error> {
        check_label(label)?;
        let member = node::admission(&self.topology, label, self.vnodes(weight)?)
            .map_err(|rejection| outcome::rejected(rejection, &|node| self.label(node)))?;
        // A node that joins or has just left is no member, but it has a directory of that name.
        match self.nodes.values().find(|node| node.label.eq_ignore_ascii_case(label)) {
            Some(twin) => Err(Error::NodeExists { label: twin.label.to_string() }),
            None => self.check_no_change().map(|()| member),
        }
    }

    /// Starts what [`Cluster::remove_node`] does, without waiting.
    pub fn start_remove_node(&mut self, label: &str, force: bool) -> Result<(), Error> {
        self.set_out(AdminCommand::RemoveNodes { labels: owned(&[label]), force })
    }

    /// The change that takes the nodes called `labels` out of the ring. An error where they cannot leave now.
    pub(super) fn removal(&self, labels: &[impl AsRef<str>], forced: bool) -> Result<Change, Error> {
        let nodes = labels.iter().map(|label| self.find(label.as_ref())).collect::<Result<BTreeSet<NodeId>, _>>()?;
        self.check_no_change()?;
        if nodes.is_empty() {
            return Err(Error::NoNodes);
        }
        // An operator sees how the members are.
        let facts = |node| MemberHealth {
            is_up: !self.is_down(node),
            is_suspect: false,
            has_lost_vote: self.has_lost_vote(node),
        };
        let keys = || nodes.first().map_or(0, |last| self.live_keys(*last).len() as u64);
        node::removal(&self.topology, &nodes, forced, &facts, keys)
            .map_err(|rejection| outcome::rejected(rejection, &|node| self.label(node)))
    }

    /// Deletes all keys, everywhere, as one topology entry. Returns how many were visible.
    pub fn clear_data(&mut self) -> Result<u64, Error> {
        match self.carry_out(AdminCommand::ClearData)? {
            AdminResult::Cleared(keys) => Ok(keys),
            _ => unreachable!("what clears ends with how many keys there were"),
        }
    }

    /// Starts what [`Cluster::clear_data`] does, without waiting.
    pub fn start_clear_data(&mut self) -> Result<(), Error> {
        self.set_out(AdminCommand::ClearData)
    }

    /// How many keys are visible; an error where they cannot be deleted now.
    pub(super) fn check_clear(&self) -> Result<u64, Error> {
        self.check_no_change()?;
        // No log would know of it, and everything would come back.
        if let Some(node) = self
            .simulation
            .nodes
            .keys()
            .next()
            .filter(|_| self.simulation.nodes.values().all(|node| node.process.is_none()))
        {
            return Err(Error::NodeDown { label: self.label(*node) });
        }
        Ok(self.count())
    }

    fn change_ring(&mut self, order: AdminCommand) -> Result<RingChangeReport, Error> {
        match self.carry_out(order)? {
            AdminResult::Added(report) | AdminResult::Removed(report) => Ok(report),
            _ => unreachable!("a change of the ring ends with a report of it"),
        }
    }
}

impl Simulation {
    /// Survivors are made voters only where nothing can come between: every other dead voter goes too, for it would
    /// return with votes that count no more; and those who stay are there and reach each other, for the removal must not
    /// come to nothing.
    pub(super) fn check_survivors(&self, gone: &[NodeId]) -> Result<(), Error> {
        let members = self.topology.record().members.iter().map(|member| member.id);
        let survivors: Vec<NodeId> = members.filter(|member| !gone.contains(member)).collect();
        for survivor in survivors.iter().copied() {
            let label = self.label(survivor);
            if self.is_down(survivor) {
                let leavers = self.labels_of(&[gone, &[survivor]].concat());
                return Err(Error::ReceiverDown { label, leavers });
            }
            if self.faults.is_paused(survivor) {
                return Err(Error::NodePaused { label });
            }
            let has_stopped = matches!(self.state(survivor), "stopped" | "read-only");
            if has_stopped || survivors.iter().any(|other| self.network.is_cut(*other, survivor)) {
                return Err(Error::ChangeAborted { label });
            }
        }
        Ok(())
    }

    pub(super) fn is_down(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_none_or(|node| node.process.is_none())
    }

    /// The tokens of a node of `weight`; E401 when there are none or too many.
    pub(super) fn vnodes(&self, weight: f64) -> Result<u16, Error> {
        // What is no number becomes 0, what is too large the largest there is.
        let given = (weight * f64::from(self.config.vnodes)).round() as usize;
        let most = usize::from(MAX_VNODES);
        let setting = "weight times vnodes";
        u16::try_from(given).ok().filter(|tokens| (1..=MAX_VNODES).contains(tokens)).ok_or(Error::Setting {
            setting,
            given,
            least: 1,
            most,
        })
    }
}

fn owned(labels: &[impl AsRef<str>]) -> Vec<String> {
    labels.iter().map(|label| label.as_ref().to_owned()).collect()
}
