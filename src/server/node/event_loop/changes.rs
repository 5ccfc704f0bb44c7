//! Handles [RPCs](RpcRequest): questions about the members, which are answered at once, and the
//! requests to join, remove nodes, repair or clear the data. Each of the latter is a *change*,
//! which only the leader can run, and only one at a time.
//!
//! [`Node::administer`](kvsim_core::node::Node::administer) decides whether a change begins. This
//! module queues RPCs, redirects them to the leader, and responds when a change ends.
//!
//! ```text
//! RPC --> administer --change begins--> running --change ends--> response
//!          ^  |  +--rejected--> error, or redirect to the leader
//!    retry |  v election or other change in progress
//!         queued
//! ```
//!
//! A forced removal (`removenode --force`) may first have to *unblock* the cluster. If the voters
//! have lost their majority, it appoints new voters. If an earlier change waits for the dead nodes,
//! it makes that change *give up* on them. The RPC is then queued too, and retried until the
//! removal itself begins. A forced repair (`repair --force`) appoints voters in the same way.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::error::outcome::{self, NodeFacts, SilentNode};
use kvsim_core::error::{LostMajority, NoLeaderReason};
use kvsim_core::node::{Admitted, Rejection};
use kvsim_core::protocol::agent::{AgentEvent, ChangeId, LeaderTask};
use kvsim_core::protocol::ring_change::{Change, ChangeOutcome, RepairStats, TransferStats};
use kvsim_core::protocol::wire::PeerAddr;
use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, NodeId, Time};
use kvsim_sim::api::{AdminCommand, Diagnostic, Error, ErrorCode, PairReport};
use log::warn;
use tokio::sync::oneshot;

use super::NodeLoop;
use crate::engine::live::messages::{
    ClearReply, JoinResponse, JoinStatus, RemovalReply, RepairReply, RpcRequest, RpcResponse,
};
use crate::server::service::ClientConnection;

/// The event loop's reply to an RPC.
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
    /// The RPCs that wait for an election, or for the leader to finish a [task](LeaderTask) of its
    /// own. A forced removal may also wait for another RPC's change.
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
    /// True once the RPC has been queued. The node has then seen its command before.
    has_waited: bool,
    /// The voters that this node has appointed for a forced repair.
    appointed: Vec<NodeId>,
}

impl QueuedRpc {
    fn respond(self, result: Result<RpcReply, Error>) {
        // The client may have gone.
        _ = self.reply.send(result);
    }

    /// Responds with an error. A forced command that has waited may have unblocked the cluster
    /// meanwhile, so its error must not say that nothing was changed.
    fn fail(self, error: Error) {
        let may_have_unblocked = self.has_waited && self.is_forced_removal();
        let error = if may_have_unblocked { error.after_giving_up() } else { error };
        let error = after_appointment(error, &self.appointed);
        self.respond(Err(error));
    }

    fn is_forced_removal(&self) -> bool {
        matches!(self.request, RpcRequest::Change(AdminCommand::RemoveNodes { force: true, .. }))
    }
}

/// An RPC whose command has begun, as `change`.
struct RunningRpc {
    command: AdminCommand,
    change: Change,
    appointed: Vec<NodeId>,
    reply: RpcResponder,
}

impl NodeLoop {
    /// Handles a new RPC. Its response goes to `reply`, now or later.
    pub fn on_rpc(&mut self, request: RpcRequest, client: ClientConnection, reply: RpcResponder) {
        let deadline = self.now().monotonic + QUEUE_TIMEOUT;
        let appointed = Vec::new();
        self.try_rpc(QueuedRpc { request, client, reply, deadline, has_waited: false, appointed });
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
            return rpc.respond(Err(error));
        }

        let answer = match &rpc.request {
            RpcRequest::Peers => Ok(RpcResponse::Peers(self.addresses.to_vec())),
            RpcRequest::Identify { name } => {
                let members = &self.node.agent().adopted().record().members;
                let member = members.iter().find(|member| *member.name == **name);
                match member {
                    Some(member) => Ok(self.join_response(member.id)),
                    None => Ok(RpcResponse::Joined(None)),
                }
            }
            RpcRequest::Join { replicas, vnodes, .. }
                if let Err(conflict) = self.check_ring_flags(*replicas, *vnodes) =>
            {
                Err(conflict)
            }
            // A repeated join does not get the id of the first join, and must wait for that one to
            // end. The joining process may have lost its state in between, including the promises
            // that it made under the first id.
            RpcRequest::Join { name, .. } => {
                let name = name.clone();
                let command = AdminCommand::AddNode { name, weight: 1.0, zone: None, via: None };
                return self.administer(command, rpc);
            }
            RpcRequest::Change(command) => return self.administer(command.clone(), rpc),
        };
        rpc.respond(answer.map(RpcReply::Done));
    }

    /// Fails with E140 if a joining node's `--replicas` or `--vnodes` contradicts the cluster.
    fn check_ring_flags(&self, replicas: Option<u8>, vnodes: Option<u16>) -> Result<(), Error> {
        let topology = self.topology();
        let record = topology.record();
        let flags = [
            ("--replicas", replicas.map(u16::from), u16::from(record.replicas)),
            ("--vnodes", vnodes, record.vnodes),
        ];
        for (flag, given, actual) in flags {
            if let Some(given) = given
                && given != actual
            {
                let message =
                    format!("`{flag} {given}` contradicts the cluster, which has {actual}");
                let conflict = Diagnostic::new(ErrorCode::SettingConflict, message)
                    .hint(format!("start the node again without `{flag}`"));
                return Err(Error::External(conflict));
            }
        }
        Ok(())
    }

    /// Begins the command of an RPC. If the node rejects it, the RPC is queued, redirected or
    /// answered.
    fn administer(&mut self, mut command: AdminCommand, mut rpc: QueuedRpc) {
        // While a forced removal was queued, another change may have removed some of its nodes.
        // Drop those from `command`. If none are left, report success for the original request.
        if rpc.has_waited && command.drop_removed(self.node.agent().election().committed()) {
            let RpcRequest::Change(original) = &rpc.request else { return };
            let response = self.report(original, &TransferStats::default(), &rpc.appointed);
            return rpc.respond(Ok(RpcReply::Done(response)));
        }

        // Without a leader, a forced command may appoint voters, and must then wait for their
        // election. So an RPC that may not wait fails here, before it has changed anything.
        let now = self.now();
        let may_wait = self.may_wait(&rpc, now.monotonic);
        if !may_wait && !self.has_leader_with_majority() {
            return rpc.fail(self.no_leader_error());
        }

        let result = self.node.administer(&now, &command);
        let has_unblocked =
            matches!(result, Ok(Admitted::VotersAppointed | Admitted::GaveUp { .. }));
        if let (AdminCommand::ForceRepair, Ok(Admitted::VotersAppointed)) = (&command, &result)
            && let Some(appointment) = self.node.agent().election().appointment()
        {
            rpc.appointed.clone_from(&appointment.record().voters);
            rpc.deadline = now.monotonic + RESTORE_TIMEOUT;
        }

        match result.and_then(Admitted::started) {
            Ok((id, change)) => {
                if let Change::Add(member) = &change
                    && let RpcRequest::Join { name, address, .. } = rpc.request
                {
                    // Peers contact the joiner as soon as they learn of it, so publish its address
                    // first.
                    let joiner = PeerAddr { node: member.id, name, address, since: now.wall };
                    self.merge_addresses(&[joiner]);
                    let status =
                        JoinStatus { number: member.id, pairs: None, copied_without: Vec::new() };
                    self.changes.last_join = Some((id, status));
                }
                let QueuedRpc { appointed, reply, .. } = rpc;
                self.changes.running.insert(id, RunningRpc { command, change, appointed, reply });
            }
            // A later try may succeed. `started` also gives one of these rejections for a forced
            // removal that has just unblocked the cluster.
            Err(Rejection::Electing | Rejection::ChangeInProgress { .. }) if may_wait => {
                self.changes.queued.push(QueuedRpc { has_waited: true, ..rpc });
            }
            // The leader's answer would not tell of the appointment.
            Err(Rejection::NotLeader(Some(_))) if !rpc.appointed.is_empty() => {
                rpc.fail(no_leader("the leader changed during the request"));
            }
            Err(Rejection::NotLeader(leader)) => {
                match leader.and_then(|leader| self.addresses.get(leader)) {
                    Some(address) => rpc.respond(Ok(RpcReply::Redirect(address.clone()))),
                    None => rpc.fail(self.no_leader_error()),
                }
            }
            // The forced removal has just unblocked the cluster, but may not wait for a retry.
            Err(rejection) if has_unblocked && rpc.is_forced_removal() => {
                rpc.respond(Err(self.rejected(rejection).after_giving_up()));
            }
            Err(rejection) => rpc.fail(self.rejected(rejection)),
        }
    }

    /// Returns true if the RPC may be queued.
    ///
    /// Elections and the leader's own tasks end soon, so it is worth waiting for them, but not for
    /// another RPC's change. Only a forced removal waits for that too, because it can end a change
    /// that is stuck on dead nodes.
    fn may_wait(&self, rpc: &QueuedRpc, now: Time) -> bool {
        if !self.changes.running.is_empty() && !rpc.is_forced_removal() {
            return false;
        }
        self.changes.queued.len() < MAX_QUEUED && now < rpc.deadline
    }

    fn has_leader_with_majority(&self) -> bool {
        let view = self.node.view();
        view.leader().is_some() && view.missing_voters().is_empty()
    }

    /// Returns the error for an RPC while this node knows no leader.
    fn no_leader_error(&self) -> Error {
        let missing = self.node.view().missing_voters();
        if missing.is_empty() {
            return self.rejected(Rejection::Electing);
        }

        // The majority is lost. List the members that are down, the voters first.
        let none_removed = BTreeSet::new();
        let members = self.topology().record().survivors(&none_removed);
        let (up, mut down): (Vec<NodeId>, Vec<NodeId>) =
            members.iter().map(|member| member.id).partition(|node| self.is_alive(*node));
        down.sort_by_key(|node| !missing.contains(node));

        // Lost votes come back with an appointment, which needs a joiner too.
        let now = self.now();
        let mut without_vote = up;
        without_vote.retain(|node| self.node.view().health_of(&now, *node).has_lost_vote);
        if let Some(joiner) = self.topology().record().joiner()
            && !without_vote.is_empty()
            && !self.is_alive(joiner)
            && !down.contains(&joiner)
        {
            down.push(joiner);
        }
        let lost = LostMajority {
            down: self.node_names(down),
            without_vote: self.node_names(without_vote),
            has_appointment: self.node.agent().election().appointment().is_some(),
        };
        let voters = list(&self.node_names(missing));
        let why = format!("{voters} cannot vote, and an election needs a majority of the voters");
        Error::NoLeader(NoLeaderReason { why, lost })
    }

    fn node_names(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<String> {
        nodes.into_iter().map(|node| self.name(node)).collect()
    }

    /// Returns the error for a rejection. If a change is in progress, it names the dead nodes that
    /// the change waits for.
    fn rejected(&self, rejection: Rejection) -> Error {
        let Rejection::ChangeInProgress { percent } = rejection else {
            return outcome::rejected(rejection, &|node| self.name(node));
        };

        let mut awaited = Vec::new();
        if let Some((_, running)) = self.node.agent().change() {
            let down = running.waits_for().into_iter().filter(|id| !self.is_alive(*id));
            awaited = self.node_names(down);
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
                let answer = answer.map_err(|error| after_appointment(error, &rpc.appointed));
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
            AgentEvent::ChangeEnded { change, ended: ChangeOutcome::Complete(stats) }
                if *change == id =>
            {
                let pairs = Some(self.pairs(stats));
                let copied_without = self.node_names(stats.copied_without.iter().copied());
                self.changes.last_join = Some((id, JoinStatus { number, pairs, copied_without }));
            }
            AgentEvent::ChangeEnded { change, .. } | AgentEvent::ChangeAbandoned { change, .. }
                if *change == id =>
            {
                self.changes.last_join = None;
            }
            _ => {}
        }
    }

    /// Warns if a restore, which refills a node that has lost data, had too few intact replicas to
    /// copy from. Only the leader knows that.
    fn log_possible_loss(&mut self, event: &AgentEvent) {
        match event {
            &AgentEvent::ChangeBegun { change, task: LeaderTask::Restore(node) } => {
                self.changes.restore = Some((change, node));
            }
            AgentEvent::ChangeEnded { change, ended: ChangeOutcome::Complete(stats) } => {
                let Some((restore, node)) = self.changes.restore else { return };
                if *change != restore || !stats.possible_loss {
                    return;
                }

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
            // Answer a join as soon as a committed topology includes the joiner. The joiner starts
            // only after this answer, so the answer cannot wait for the end of the change.
            (AgentEvent::Committed(topology), Change::Add(member))
                if topology.name(member.id).is_some() =>
            {
                Some(Ok(self.join_response(member.id)))
            }
            (AgentEvent::ChangeEnded { change, ended }, _) if *change == id => {
                Some(self.final_answer(ended, rpc))
            }
            // A change is abandoned if this node stops leading before its end.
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
            (ChangeOutcome::Complete(stats), change) => {
                outcome::check_confirmed(change, stats, &|node| self.name(node))?;
                Ok(self.report(&rpc.command, stats, &rpc.appointed))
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
        let topology = self.topology();
        outcome::aborted(change, &silent, &topology.record().members, &|node| self.name(node))
    }

    /// Returns what the node `id` needs to start: the cluster's settings and the peers' addresses.
    fn join_response(&self, id: NodeId) -> RpcResponse {
        let topology = self.topology();
        let response = JoinResponse {
            cluster: self.cluster(),
            replicas: topology.record().replicas,
            vnodes: topology.record().vnodes,
            number: id,
            contact: self.me(),
            book: self.addresses.to_vec(),
        };
        RpcResponse::Joined(Some(response))
    }

    /// Lists the keys and bytes that were transferred between each pair of nodes.
    fn pairs(&self, stats: &TransferStats) -> Vec<PairReport> {
        let mut reports = Vec::new();
        for ((from, to), pair) in stats.pairs.iter().filter(|(_, pair)| pair.keys > 0) {
            reports.push(PairReport {
                from: self.name(*from),
                to: self.name(*to),
                keys: pair.keys,
                bytes: pair.bytes,
            });
        }
        reports
    }

    /// Returns the result of an operator's command.
    fn report(
        &self,
        command: &AdminCommand,
        stats: &TransferStats,
        appointed: &[NodeId],
    ) -> RpcResponse {
        let pairs = self.pairs(stats);
        let mut notes = Vec::new();
        match command {
            AdminCommand::RemoveNodes { names, force } => {
                if *force {
                    notes.extend(FORCED_REMOVAL_NOTES.map(str::to_owned));
                }
                let copied_without = self.node_names(stats.copied_without.iter().copied());
                let removed = names.join(",");
                RpcResponse::Removed(RemovalReply { removed, pairs, copied_without, notes })
            }
            AdminCommand::Repair | AdminCommand::ForceRepair => {
                if !appointed.is_empty() {
                    notes.push(outcome::APPOINTMENT_CAVEAT.to_owned());
                }
                let RepairStats { digests, tombstones, dropped, .. } = stats.compared;
                RpcResponse::Repaired(RepairReply {
                    pairs,
                    left_out: self.node_names(stats.left_out.iter().copied()),
                    digests,
                    tombstones,
                    dropped,
                    appointed: self.node_names(appointed.iter().copied()),
                    notes,
                    error: None,
                })
            }
            AdminCommand::ClearData => RpcResponse::Cleared(ClearReply { cleared: true }),
            AdminCommand::AddNode { .. } | AdminCommand::Restart { .. } => {
                unreachable!("no RPC carries {command:?}")
            }
        }
    }
}

/// Adds to the error of a forced repair that it has `appointed` voters, if there are any.
fn after_appointment(error: Error, appointed: &[NodeId]) -> Error {
    if appointed.is_empty() { error } else { Error::VotersAppointed(Box::new(error)) }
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
/// How long an RPC may wait in the queue.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a forced repair may wait after its appointment, for the election and the restores. A
/// node that has forwarded it waits longer.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);
const MAX_QUEUED: usize = 16;
