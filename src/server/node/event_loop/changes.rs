//! Handles RPCs. Joins and admin commands go to
//! [`Node::administer`](kvsim_core::node::Node::administer).
//!
//! The node makes the decisions. This module queues RPCs, redirects them to the leader, and
//! responds when a change ends.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::error::outcome::{self, NodeFacts, SilentNode};
use kvsim_core::error::{LostMajority, NoLeaderReason};
use kvsim_core::node::{Admitted, Rejection};
use kvsim_core::protocol::agent::{AgentEvent, ChangeId, LeaderTask};
use kvsim_core::protocol::ring_change::{Change, ChangeOutcome, RepairStats, TransferStats};
use kvsim_core::protocol::wire::PeerAddr;
use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, NodeId, Time};
use kvsim_sim::api::{AdminCommand, Error, PairReport};
use log::warn;
use tokio::sync::oneshot;

use super::NodeLoop;
use crate::engine::live::is_node_address;
use crate::engine::live::messages::{
    ClearReply, JoinResponse, JoinStatus, RemovalReply, RepairReply, RpcRequest, RpcResponse,
};
use crate::server::service::ClientConnection;

pub enum RpcReply {
    Done(RpcResponse),
    /// Another node is the leader, and the request must go to its address.
    Redirect(PeerAddr),
}

type RpcResponder = oneshot::Sender<Result<RpcReply, Error>>;

/// The RPCs awaiting a response.
#[derive(Default)]
pub struct PendingChanges {
    /// The RPCs with a running change. One change may start before the previous one's end event is
    /// handled.
    running: BTreeMap<ChangeId, RunningRpc>,
    /// The RPCs that wait for an election, or for the leader to finish a task of its own.
    pub queued: Vec<QueuedRpc>,
    /// The last restore that this node has begun as the leader, and the node that it is for.
    restore: Option<(ChangeId, NodeId)>,
    /// The last join that this node has begun as the leader.
    pub last_join: Option<(ChangeId, JoinStatus)>,
}

/// An RPC that has not begun.
pub struct QueuedRpc {
    request: RpcRequest,
    client: ClientConnection,
    reply: RpcResponder,
    /// The monotonic time until which it may wait.
    deadline: Time,
    /// True if the node has validated the command and deferred it.
    has_waited: bool,
}

/// An RPC whose command has begun, as `change`.
struct RunningRpc {
    command: AdminCommand,
    change: Change,
    reply: RpcResponder,
}

impl NodeLoop {
    pub fn on_rpc(&mut self, request: RpcRequest, client: ClientConnection, reply: RpcResponder) {
        let deadline = self.now().monotonic + QUEUE_TIMEOUT;
        self.try_rpc(QueuedRpc { request, client, reply, deadline, has_waited: false });
    }

    pub fn retry_rpcs(&mut self) {
        // An RPC that still has to wait is queued again.
        for rpc in std::mem::take(&mut self.changes.queued) {
            self.try_rpc(rpc);
        }
    }

    /// Answers an RPC, or passes its command to the node.
    fn try_rpc(&mut self, rpc: QueuedRpc) {
        if let Err(error) = rpc.client.check_open() {
            return drop(rpc.reply.send(Err(error)));
        }

        let answer = match &rpc.request {
            RpcRequest::Peers => Ok(RpcResponse::Peers(self.addresses.to_vec())),
            RpcRequest::Identify { label } => {
                let members = &self.node.agent().adopted().record().members;
                let member = members.iter().find(|member| *member.label == **label);
                match member {
                    Some(member) => Ok(self.join_response(member.id)),
                    None => Ok(RpcResponse::Joined(None)),
                }
            }
            RpcRequest::Join { address, .. } if !is_node_address(address) => {
                Err(Error::NoNodeAddress)
            }
            // A repeated join must wait for the first to end. The process may have lost its state,
            // including promises made under its old ID.
            RpcRequest::Join { label, .. } => {
                return self.administer(
                    AdminCommand::AddNode {
                        label: label.clone(),
                        weight: 1.0,
                        zone: None,
                        via: None,
                    },
                    rpc,
                );
            }
            RpcRequest::Change(command) => return self.administer(command.clone(), rpc),
        };
        _ = rpc.reply.send(answer.map(RpcReply::Done));
    }

    /// Begins the command of an RPC. If the node rejects it, the RPC is queued, redirected or
    /// answered.
    fn administer(&mut self, mut command: AdminCommand, rpc: QueuedRpc) {
        if rpc.has_waited && command.drop_removed(self.node.agent().election().committed()) {
            let RpcRequest::Change(asked) = &rpc.request else { return };
            return drop(
                rpc.reply.send(Ok(RpcReply::Done(self.report(asked, &TransferStats::default())))),
            );
        }

        let now = self.now();
        let changes = &self.changes;
        // The leader's own tasks end soon, so it is worth waiting for them. A forced removal may
        // end any change.
        let is_forced = matches!(command, AdminCommand::RemoveNodes { force: true, .. });
        let may_wait = (changes.running.is_empty() || is_forced)
            && changes.queued.len() < MAX_QUEUED
            && now.monotonic < rpc.deadline;
        let has_begun = is_forced && rpc.has_waited;
        let reword = |error: Error| if has_begun { error.after_giving_up() } else { error };
        // A forced removal that cannot wait for an election must not appoint voters.
        if !may_wait
            && (self.node.view().leader().is_none()
                || !self.node.view().missing_voters().is_empty())
        {
            return drop(rpc.reply.send(Err(reword(self.leaderless()))));
        }

        let admitted = self.node.administer(&now, &command);
        let has_unblocked =
            matches!(admitted, Ok(Admitted::VotersAppointed | Admitted::GaveUp { .. }));
        let is_too_early =
            matches!(admitted, Err(Rejection::Electing | Rejection::ChangeInProgress { .. }));
        if may_wait && (has_unblocked || is_too_early) {
            return self.changes.queued.push(QueuedRpc { has_waited: true, ..rpc });
        }

        match admitted.and_then(Admitted::started) {
            Ok((id, change)) => {
                if let (Change::Add(member), RpcRequest::Join { label, address }) =
                    (&change, rpc.request)
                {
                    // Peers contact the joiner as soon as they learn of it, so publish its address
                    // first.
                    self.merge_addresses(&[PeerAddr {
                        node: member.id,
                        label,
                        address,
                        since: now.wall,
                    }]);
                    self.changes.last_join =
                        Some((id, JoinStatus { number: member.id, pairs: None }));
                }
                self.changes.running.insert(id, RunningRpc { command, change, reply: rpc.reply });
            }
            Err(Rejection::NotLeader(leader)) => {
                let leader = leader.and_then(|leader| self.addresses.get(leader)).cloned();
                _ = rpc
                    .reply
                    .send(leader.map(RpcReply::Redirect).ok_or_else(|| reword(self.leaderless())));
            }
            Err(rejection) if has_unblocked => {
                _ = rpc.reply.send(Err(self.rejected(rejection).after_giving_up()))
            }
            Err(rejection) => _ = rpc.reply.send(Err(reword(self.rejected(rejection)))),
        }
    }

    /// Returns the error for an RPC while this node knows no leader.
    fn leaderless(&self) -> Error {
        let topology = self.topology();
        let missing = self.node.view().missing_voters();
        let members = topology.record().survivors(&BTreeSet::new());
        let mut down: Vec<_> =
            members.iter().map(|member| member.id).filter(|node| !self.is_alive(*node)).collect();
        down.sort_by_key(|node| !missing.contains(node));

        let names = |nodes: &mut dyn Iterator<Item = &NodeId>| {
            nodes.map(|node| self.name(*node)).collect::<Vec<_>>()
        };
        let lost = LostMajority {
            down: names(&mut down.iter()),
            without_vote: names(&mut missing.iter().filter(|node| self.is_alive(**node))),
            has_appointment: self.node.agent().election().appointment().is_some(),
        };
        if missing.is_empty() {
            return self.rejected(Rejection::Electing);
        }
        let missing = list(&names(&mut missing.iter()));
        let why = format!("{missing} cannot vote, and an election needs a majority of the voters");
        Error::NoLeader(NoLeaderReason { why, lost })
    }

    fn rejected(&self, rejection: Rejection) -> Error {
        let Rejection::ChangeInProgress { percent } = rejection else {
            return outcome::rejected(rejection, &|node| self.name(node));
        };

        let mut awaited = Vec::new();
        if let Some((_, running)) = self.node.agent().change() {
            let down = running.waits_for().into_iter().filter(|id| !self.is_alive(*id));
            awaited.extend(down.map(|id| self.name(id)));
        }
        Error::ChangeInProgress { percent, awaited }
    }

    /// Responds to the RPCs that `event` completes.
    pub fn on_agent_event(&mut self, event: AgentEvent) {
        if let AgentEvent::Committed(_) = event {
            self.update_membership();
        }
        self.log_event(&event);
        self.log_possible_loss(&event);
        self.record_join(&event);

        for (id, rpc) in std::mem::take(&mut self.changes.running) {
            if let Some(answer) = self.answer(&event, id, &rpc) {
                _ = rpc.reply.send(answer.map(RpcReply::Done));
            } else {
                self.changes.running.insert(id, rpc);
            }
        }
    }

    /// Keeps the transfers of a completed join for the status page.
    fn record_join(&mut self, event: &AgentEvent) {
        let Some((id, JoinStatus { number, .. })) = self.changes.last_join else { return };
        match event {
            AgentEvent::ChangeEnded { change, ended: ChangeOutcome::Complete(moved) }
                if *change == id =>
            {
                self.changes.last_join =
                    Some((id, JoinStatus { number, pairs: Some(self.pairs(moved)) }));
            }
            AgentEvent::ChangeEnded { change, .. } | AgentEvent::ChangeAbandoned { change, .. }
                if *change == id =>
            {
                self.changes.last_join = None;
            }
            _ => {}
        }
    }

    /// Warns that a restore had too few intact replicas, which only the leader knows.
    fn log_possible_loss(&mut self, event: &AgentEvent) {
        match (event, self.changes.restore) {
            (&AgentEvent::ChangeBegun { change, task: LeaderTask::Restore(node) }, _) => {
                self.changes.restore = Some((change, node));
            }
            (
                AgentEvent::ChangeEnded { change, ended: ChangeOutcome::Complete(moved) },
                Some((restore, node)),
            ) if *change == restore && moved.possible_loss => {
                let loss = if self.topology().has_single_copies() {
                    "no other node has a copy of its keys, so the writes that its log has lost \
                     are gone"
                } else {
                    "too few other replicas were intact, so the writes that none of them kept are \
                     gone"
                };
                warn!("{} is restored, but {loss}", self.name(node));
            }
            _ => {}
        }
    }

    /// Returns the response to the RPC for change `id`, if `event` completes it.
    fn answer(
        &self,
        event: &AgentEvent,
        id: ChangeId,
        rpc: &RunningRpc,
    ) -> Option<Result<RpcResponse, Error>> {
        match (event, &rpc.change) {
            // A joining node starts only after this answer, so the answer cannot wait for the end
            // of the change.
            (AgentEvent::Committed(topology), Change::Add(member))
                if topology.label(member.id).is_some() =>
            {
                Some(Ok(self.join_response(member.id)))
            }
            (AgentEvent::ChangeEnded { change, ended }, _) if *change == id => {
                Some(self.final_answer(ended, rpc))
            }
            (AgentEvent::ChangeAbandoned { change, .. }, Change::Clear(_)) if *change == id => {
                Some(Err(Error::ClearUnconfirmed { label: self.name(self.me()) }))
            }
            (AgentEvent::ChangeAbandoned { change, .. }, _) if *change == id => {
                Some(Err(Error::LeaderSteppedDown))
            }
            _ => None,
        }
    }

    /// Returns the answer to an RPC whose change has ended.
    fn final_answer(&self, ended: &ChangeOutcome, rpc: &RunningRpc) -> Result<RpcResponse, Error> {
        match (ended, &rpc.change) {
            (ChangeOutcome::Complete(_), Change::Add(member)) => Ok(self.join_response(member.id)),
            (ChangeOutcome::Complete(moved), change) => {
                outcome::check_confirmed(change, moved, &|node| self.name(node))?;
                Ok(self.report(&rpc.command, moved))
            }
            (ChangeOutcome::Aborted { silent }, change) => Err(self.aborted(change, *silent)),
        }
    }

    /// Returns the error for a change aborted because node `id` was silent, using its gossip state.
    fn aborted(&self, change: &Change, id: NodeId) -> Error {
        let is_alive = self.is_alive(id);
        let silent = SilentNode {
            id,
            is_down: !is_alive,
            is_heard: is_alive,
            is_recovering: is_alive && self.is_recovering(id),
            awaited: self.node.agent().awaited_by(id),
            is_overloaded: false,
            keys: if id == self.me() { self.node.replica().store().stats().keys } else { 0 },
        };
        outcome::aborted(change, &silent, &self.topology().record().members, &|node| {
            self.name(node)
        })
    }

    fn join_response(&self, number: NodeId) -> RpcResponse {
        let topology = self.topology();
        let response = JoinResponse {
            cluster: self.cluster(),
            replicas: topology.record().replicas,
            vnodes: topology.record().vnodes,
            number,
            contact: self.me(),
            book: self.addresses.to_vec(),
        };
        RpcResponse::Joined(Some(response))
    }

    /// Lists the data that each donor sent to each receiver.
    fn pairs(&self, moved: &TransferStats) -> Vec<PairReport> {
        let pairs =
            moved.pairs.iter().filter(|(_, pair)| pair.keys > 0).map(|((from, to), pair)| {
                PairReport {
                    from: self.name(*from),
                    to: self.name(*to),
                    keys: pair.keys,
                    bytes: pair.bytes,
                }
            });
        pairs.collect()
    }

    /// Returns the result of an operator's command.
    fn report(&self, command: &AdminCommand, moved: &TransferStats) -> RpcResponse {
        let pairs = self.pairs(moved);
        let left_out: Vec<String> = moved.left_out.iter().map(|node| self.name(*node)).collect();
        let RepairStats { digests, tombstones, dropped, .. } = moved.compared;

        match command {
            AdminCommand::RemoveNodes { labels, force } => {
                let notes = if *force {
                    FORCED_REMOVAL_NOTES.map(str::to_owned).into()
                } else {
                    Vec::new()
                };
                RpcResponse::Removed(RemovalReply { removed: labels.join(","), pairs, notes })
            }
            AdminCommand::Repair => RpcResponse::Repaired(RepairReply {
                pairs,
                left_out,
                digests,
                tombstones,
                dropped,
                error: None,
            }),
            AdminCommand::ClearData => RpcResponse::Cleared(ClearReply { cleared: true }),
            AdminCommand::AddNode { .. } | AdminCommand::Restart { .. } => {
                unreachable!("no RPC carries {command:?}")
            }
        }
    }
}

/// Returns the error for an RPC that has not reached a leader.
pub fn no_leader(why: &str) -> Error {
    Error::NoLeader(NoLeaderReason::new(why))
}

/// The warnings in the answer to a forced removal.
const FORCED_REMOVAL_NOTES: [&str; 2] = [
    "any writes that only the removed nodes had are lost, and no other node can list them",
    "never start a removed node again, because until it reaches a member, it may acknowledge \
     writes that are then lost",
];
/// How long an RPC may wait for an election or for the leader's own task.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_QUEUED: usize = 16;
