//! Answers RPCs. The leader runs joins and operators' commands as ring changes, one at a time.
//!
//! Only a forced removal works without a leader: the node that is asked appoints new voters, and waits for their election.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;

use super::NodeLoop;
use crate::api::error::outcome::{self, NodeFacts};
use crate::api::{Error, PairReport};
use crate::node::{Rejection, admission};
use crate::protocol::agent::{AgentEvent, ChangeId, LeaderTask};
use crate::protocol::ring_change::{Change, ChangeOutcome, RepairStats, TransferStats};
use crate::protocol::wire::PeerAddr;
use crate::remote::is_node_address;
use crate::remote::messages::{
    AdminChange, ClearReply, JoinResponse, RemovalReply, RepairReply, RpcRequest, RpcResponse,
};
use crate::server::service::ClientConnection;
use crate::types::{NodeId, Time, Version, check_label};

pub enum RpcReply {
    Done(RpcResponse),
    /// The request is for the leader, which is this other node.
    Redirect(PeerAddr),
}

type RpcResponder = oneshot::Sender<Result<RpcReply, Error>>;

/// The RPCs that wait for an answer.
#[derive(Default)]
pub struct PendingChanges {
    /// The RPCs whose ring changes have begun. The next may begin before the event that ends the last one is handled.
    running: BTreeMap<ChangeId, (ChangePurpose, RpcResponder)>,
    /// The RPCs that wait for an election, or for the leader to finish a task of its own.
    pub queued: Vec<QueuedRpc>,
    /// The last restore that this node has begun as the leader, and the node that it is for.
    restore: Option<(ChangeId, NodeId)>,
}

/// An RPC that has not begun.
pub struct QueuedRpc {
    request: RpcRequest,
    client: ClientConnection,
    reply: RpcResponder,
    /// The monotonic time until which it may wait.
    deadline: Time,
}

enum ChangePurpose {
    /// An operator's command. It is answered when the change has ended.
    Admin(AdminChange),
    /// The join of this node. It is answered once a committed topology names the node.
    Join(NodeId),
}

impl NodeLoop {
    pub fn on_rpc(&mut self, request: RpcRequest, client: ClientConnection, reply: RpcResponder) {
        let deadline = self.now().monotonic.plus(QUEUE_TIMEOUT);
        self.try_rpc(QueuedRpc { request, client, reply, deadline });
    }

    pub fn retry_rpcs(&mut self) {
        // An RPC that still has to wait is queued again.
        for rpc in std::mem::take(&mut self.changes.queued) {
            self.try_rpc(rpc);
        }
    }

    /// Answers an RPC, queues it, or begins its ring change.
    fn try_rpc(&mut self, QueuedRpc { request, client, reply, deadline }: QueuedRpc) {
        if let Err(error) = client.check_open() {
            return drop(reply.send(Err(error)));
        }

        let agent = self.node.agent();
        let changes = &self.changes;
        // Gossip may still name a leader that has lost its vote since.
        let leader = agent.leader().filter(|leader| !agent.has_lost_vote(*leader));
        // The leader's own tasks end soon, so it is worth waiting for them.
        let may_wait =
            changes.running.is_empty() && changes.queued.len() < MAX_QUEUED && self.now().monotonic < deadline;

        // The order of the arms matters: only the last two need this node to be the leader.
        let begun = match &request {
            RpcRequest::Peers => {
                _ = reply.send(Ok(RpcReply::Done(RpcResponse::Peers(self.addresses.to_vec()))));
                return;
            }
            RpcRequest::Join { address, .. } if !is_node_address(address) => Err(Error::NoNodeAddress),
            RpcRequest::Identify { label } => {
                let member = agent.adopted().record().members.iter().find(|member| *member.label == **label);
                let response = member.map_or(RpcResponse::Joined(None), |member| self.join_response(member.id));
                _ = reply.send(Ok(RpcReply::Done(response)));
                return;
            }
            RpcRequest::Change(AdminChange::Remove { labels, force: true }) if may_wait && leader.is_none() => {
                match self.appoint_voters(labels) {
                    // The removal itself waits until the new voters have elected a leader.
                    Ok(()) => self.changes.queued.push(QueuedRpc { request, client, reply, deadline }),
                    Err(error) => _ = reply.send(Err(error)),
                }
                return;
            }
            // An election is under way, or this node has just started and has not heard from the leader yet.
            _ if may_wait && leader.is_none() && self.node.missing_voters().is_empty() => {
                self.changes.queued.push(QueuedRpc { request, client, reply, deadline });
                return;
            }
            _ if !agent.election().is_leader() => {
                let leader = leader.and_then(|leader| self.addresses.get(leader)).cloned();
                _ = reply.send(leader.map(RpcReply::Redirect).ok_or_else(|| self.leaderless()));
                return;
            }
            RpcRequest::Join { label, address } => self.begin_join(label, address),
            RpcRequest::Change(command) => self.begin_admin(command),
        };

        match begun {
            Ok((change, purpose)) => {
                self.changes.running.insert(change, (purpose, reply));
            }
            Err(Error::ChangeInProgress { .. }) if may_wait => {
                self.changes.queued.push(QueuedRpc { request, client, reply, deadline })
            }
            Err(error) => _ = reply.send(Err(error)),
        }
    }

    /// Begins to add a process to the ring. If it asks a second time, it has to wait until this change has ended:
    /// it may have lost its state, and the promises made under its number must not be forgotten.
    fn begin_join(&mut self, label: &str, address: &str) -> Result<(ChangeId, ChangePurpose), Error> {
        check_label(label)?;
        let now = self.now();
        let committed = self.node.agent().election().committed();
        let member = admission(committed, label, committed.record().vnodes).map_err(|why| self.rejected(why))?;
        let node = member.id;
        let change = self.node.change_ring(&now, Change::Add(member)).map_err(|why| self.rejected(why))?;

        // The others need its address before they hear of it, since they ask it at once.
        let peer = PeerAddr { node, label: label.to_owned(), address: address.to_owned(), since: now.wall };
        self.merge_addresses(&[peer]);
        Ok((change, ChangePurpose::Join(node)))
    }

    fn begin_admin(&mut self, command: &AdminChange) -> Result<(ChangeId, ChangePurpose), Error> {
        let now = self.now();
        let change = match command {
            AdminChange::Remove { labels, force } => {
                let leavers = self.members_named(labels)?;
                self.node.removal(&now, &leavers, *force).map_err(|why| self.rejected(why))?
            }
            AdminChange::Repair => Change::Repair,
            AdminChange::Clear => Change::Clear(self.node.version(&now, Version::ZERO)),
        };
        let change = self.node.change_ring(&now, change).map_err(|why| self.rejected(why))?;
        Ok((change, ChangePurpose::Admin(command.clone())))
    }

    fn appoint_voters(&mut self, leavers: &[String]) -> Result<(), Error> {
        let now = self.now();
        let leavers = self.members_named(leavers)?;
        self.node.appoint_voters(&now, &leavers).map_err(|why| self.rejected(why))
    }

    /// Returns the members with these names: at least one.
    fn members_named(&self, labels: &[String]) -> Result<BTreeSet<NodeId>, Error> {
        let members = &self.node.agent().election().committed().record().members;
        let unknown = |label: &str| Error::UnknownNode {
            label: label.to_owned(),
            known: members.iter().map(|member| member.label.to_string()).collect(),
        };
        if labels.is_empty() {
            return Err(unknown(""));
        }

        let mut nodes = BTreeSet::new();
        for label in labels {
            let Some(member) = members.iter().find(|member| *member.label == **label) else {
                return Err(unknown(label));
            };
            nodes.insert(member.id);
        }
        Ok(nodes)
    }

    /// Returns the error for an RPC while this node knows no leader.
    fn leaderless(&self) -> Error {
        let topology = self.topology();
        let down = topology.record().members.iter().filter(|member| !self.is_alive(member.id));
        let down: Vec<&str> = down.map(|member| &*member.label).collect();
        let missing: Vec<String> = self.node.missing_voters().into_iter().map(|voter| self.name(voter)).collect();

        // A removal cannot begin while another change is in progress.
        let may_remove = topology.stage().is_none();
        let start = format!("start {} again", down.join(", "));
        let remedy = match missing.first() {
            Some(_) if !down.is_empty() && may_remove => {
                let all_down = down.join(" ");
                format!("{start}, or remove nodes that are permanently lost: removenode {all_down} --force")
            }
            Some(_) if !down.is_empty() => start,
            // These voters are up, but have lost their votes. Any forced removal appoints others.
            Some(voter) if may_remove => {
                format!("stop {voter}, run removenode {voter} --force, and let it join with a new directory")
            }
            _ => return no_leader("this node knows no leader", "try again in a few seconds"),
        };
        no_leader(&format!("{} cannot vote, and the other voters are not a majority", missing.join(", ")), &remedy)
    }

    fn rejected(&self, rejection: Rejection) -> Error {
        outcome::rejected(rejection, &|node| self.name(node))
    }

    /// Answers the RPCs that the event decides.
    pub fn on_agent_event(&mut self, event: AgentEvent) {
        if let AgentEvent::Committed(_) = event {
            self.update_membership();
        }
        self.print_possible_loss(&event);

        for (change, (purpose, reply)) in std::mem::take(&mut self.changes.running) {
            if let Some(answer) = self.answer(&event, change, &purpose) {
                _ = reply.send(answer.map(RpcReply::Done));
            } else {
                self.changes.running.insert(change, (purpose, reply));
            }
        }
    }

    /// Tells the user of a restore that had too few intact replicas. Only the leader knows that.
    fn print_possible_loss(&mut self, event: &AgentEvent) {
        match (event, self.changes.restore) {
            (&AgentEvent::ChangeBegun { change, task: LeaderTask::Restore(node) }, _) => {
                self.changes.restore = Some((change, node));
            }
            (AgentEvent::ChangeEnded { change, ended: ChangeOutcome::Complete(moved) }, Some((restore, node)))
                if *change == restore && moved.possible_loss =>
            {
                (self.dir.settings.print)(&format!(
                    "note: {} is restored, but too few other replicas were intact: writes that none of them kept are \
                     gone",
                    self.name(node)
                ));
            }
            _ => {}
        }
    }

    /// Returns the answer to the RPC whose change is `running`, if the event decides it.
    fn answer(
        &self,
        event: &AgentEvent,
        running: ChangeId,
        purpose: &ChangePurpose,
    ) -> Option<Result<RpcResponse, Error>> {
        match (event, purpose) {
            // A joining node starts only after this answer, so the answer cannot wait for the end of the change.
            (AgentEvent::Committed(topology), ChangePurpose::Join(node)) if topology.label(*node).is_some() => {
                Some(Ok(self.join_response(*node)))
            }
            (AgentEvent::ChangeEnded { change, ended }, _) if *change == running => {
                Some(self.final_answer(ended, purpose))
            }
            (AgentEvent::ChangeAbandoned { change, .. }, _) if *change == running => {
                Some(Err(Error::LeaderSteppedDown))
            }
            _ => None,
        }
    }

    /// Returns the answer to an RPC whose change has ended.
    fn final_answer(&self, ended: &ChangeOutcome, purpose: &ChangePurpose) -> Result<RpcResponse, Error> {
        match (ended, purpose) {
            (ChangeOutcome::Complete(_), ChangePurpose::Join(node)) => Ok(self.join_response(*node)),
            (ChangeOutcome::Complete(moved), ChangePurpose::Admin(command)) => Ok(self.report(command, moved)),
            (ChangeOutcome::Aborted { silent }, ChangePurpose::Admin(AdminChange::Repair)) => {
                Err(Error::NodeDown { label: self.name(*silent) })
            }
            (ChangeOutcome::Aborted { silent }, ChangePurpose::Admin(AdminChange::Remove { labels, force: true }))
                if !self.is_alive(*silent) && !labels.contains(&self.name(*silent)) =>
            {
                let label = self.name(*silent);
                let leavers = labels.iter().chain([&label]).cloned().collect();
                Err(Error::ReceiverDown { leavers, label })
            }
            (ChangeOutcome::Aborted { silent }, _) => Err(self.aborted(*silent)),
        }
    }

    /// Returns the error for a change that aborted because the node `silent` did not answer, or has lost data.
    fn aborted(&self, silent: NodeId) -> Error {
        let label = self.name(silent);
        let agent = self.node.agent();
        if !self.is_alive(silent) || !agent.is_recovering(silent) {
            return Error::ChangeAborted { label };
        }

        let awaited: Vec<String> = agent.awaited_by(silent).into_iter().map(|node| self.name(node)).collect();
        if awaited.is_empty() {
            Error::ReceiverNotRestored { label }
        } else {
            Error::ReceiverRecovering { label, awaited }
        }
    }

    fn join_response(&self, number: NodeId) -> RpcResponse {
        let topology = self.topology();
        let response = JoinResponse {
            cluster: self.cluster(),
            copies: topology.record().copies,
            vnodes: topology.record().vnodes,
            number,
            contact: self.me(),
            book: self.addresses.to_vec(),
        };
        RpcResponse::Joined(Some(response))
    }

    /// Returns the result of an operator's command.
    fn report(&self, command: &AdminChange, moved: &TransferStats) -> RpcResponse {
        let pairs = moved.pairs.iter().filter(|(_, pair)| pair.keys > 0).map(|((from, to), pair)| PairReport {
            from: self.name(*from),
            to: self.name(*to),
            keys: pair.keys,
            bytes: pair.bytes,
        });
        let pairs: Vec<PairReport> = pairs.collect();
        let left_out: Vec<String> = moved.left_out.iter().map(|node| self.name(*node)).collect();
        let RepairStats { digests, tombstones, dropped, .. } = moved.compared;

        match command {
            AdminChange::Remove { labels, force } => {
                let notes = if *force { FORCED_REMOVAL_NOTES.map(str::to_owned).into() } else { Vec::new() };
                RpcResponse::Removed(RemovalReply { removed: labels.join(","), pairs, notes })
            }
            AdminChange::Repair => {
                RpcResponse::Repaired(RepairReply { pairs, left_out, digests, tombstones, dropped, error: None })
            }
            AdminChange::Clear => RpcResponse::Cleared(ClearReply { cleared: true }),
        }
    }
}

/// Returns the error for an RPC that has not reached a leader.
pub fn no_leader(why: &str, remedy: &str) -> Error {
    Error::NoLeader { why: why.to_owned(), remedy: remedy.to_owned() }
}

/// The warnings in the answer to a forced removal.
const FORCED_REMOVAL_NOTES: [&str; 2] = [
    "writes that only a dead node still had are lost; no other node can list them",
    "never start a removed node again: until it reaches a member, it may acknowledge writes that are then lost",
];
/// The longest wait of an RPC for an election, or for the leader's own task to end.
const QUEUE_TIMEOUT: Time = Time(10_000_000);
const MAX_QUEUED: usize = 16;
