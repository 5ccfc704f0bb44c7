//! What nodes and operators want of the ring: a process joins, a node leaves. The leader sees to it, one change at a time.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::super::service;
use super::event_loop::{AwaitedChange, ChangePurpose, NodeLoop, Responder, RpcReply};
use super::words::{JoinResponse, RpcRequest};
use crate::error::{Error, outcome};
use crate::node::{Rejection, admission};
use crate::protocol::agent::ChangeId;
use crate::protocol::ring_change::{Change, ChangeOutcome, PairStats, RepairStats, TransferStats};
use crate::topology::Topology;
use crate::types::{NodeId, Time, check_label};
use crate::wire::PeerAddr;

impl NodeLoop {
    pub(super) fn on_change_ended(&mut self, change: ChangeId, ended: ChangeOutcome) {
        match ended {
            ChangeOutcome::Complete(moved) => self.answer_change(change, |engine, wish| match wish {
                ChangePurpose::Operator(wish) => Ok(engine.tell_moved(wish, &moved)),
                ChangePurpose::Join(number) => Ok(engine.admission(*number)),
            }),
            ChangeOutcome::Aborted { silent } => self.answer_change(change, |engine, wish| {
                let label = engine.name(silent);
                let is_repair = matches!(wish, ChangePurpose::Operator(service::AdminChange::Repair));
                Err(if is_repair { Error::NodeDown { label } } else { Error::ChangeAborted { label } })
            }),
        }
    }

    fn answer_change(
        &mut self,
        change: ChangeId,
        answer: impl FnOnce(&NodeLoop, &ChangePurpose) -> Result<Json, Error>,
    ) {
        if let Some(AwaitedChange { wish, reply, .. }) = self.asked.take_if(|asked| asked.change == change) {
            let _ = reply.send(answer(self, &wish).map(RpcReply::Done));
        }
    }

    /// A topology is agreed on: if it names who would join, that one may begin.
    pub(super) fn answer_joiner(&mut self, topology: &Topology) {
        let is_named = |asked: &mut AwaitedChange| matches!(asked.wish, ChangePurpose::Join(number) if topology.label(number).is_some());
        if let Some(AwaitedChange { wish: ChangePurpose::Join(number), reply, .. }) = self.asked.take_if(is_named) {
            let _ = reply.send(Ok(RpcReply::Done(self.admission(number))));
        }
    }

    /// What a change has come to, for who asked for it.
    fn tell_moved(&self, wish: &service::AdminChange, moved: &TransferStats) -> Json {
        let pair = |((from, to), pair): (&(NodeId, NodeId), &PairStats)| json!({ "from": self.name(*from), "to": self.name(*to), "keys": pair.keys, "bytes": pair.bytes });
        let pairs: Vec<Json> = moved.pairs.iter().filter(|(_, pair)| pair.keys > 0).map(pair).collect();
        let left_out: Vec<String> = moved.left_out.iter().map(|node| self.name(*node)).collect();
        let RepairStats { digests, tombstones, dropped, .. } = moved.compared;
        match wish {
            service::AdminChange::Remove { label, .. } => json!({ "removed": label, "pairs": pairs }),
            service::AdminChange::Repair => json!({
                "pairs": pairs, "left_out": left_out, "digests": digests, "tombstones": tombstones, "dropped": dropped,
            }),
            service::AdminChange::Clear => json!({ "cleared": true }),
        }
    }

    pub(super) fn on_call(&mut self, wish: RpcRequest, reply: Responder<Result<RpcReply, Error>>) {
        let until = self.now().monotonic.plus(TURN_PATIENCE);
        self.take_call(QueuedRpc { wish, reply, until });
    }

    fn take_call(&mut self, call: QueuedRpc) {
        let agent = self.node.agent();
        if !matches!(call.wish, RpcRequest::Peers) && !agent.election().is_leader() {
            let leader = agent.leader().and_then(|leader| self.addresses.get(leader));
            let elsewhere = leader.cloned().map(RpcReply::Elsewhere);
            let _ = call.reply.send(elsewhere.ok_or_else(no_leader));
            return;
        }
        let begun = match &call.wish {
            RpcRequest::Peers => {
                let _ = call.reply.send(Ok(RpcReply::Done(json!(self.addresses.book().0))));
                return;
            }
            RpcRequest::Join { label, address } => self.begin_join(label, address),
            RpcRequest::Change(wish) => {
                self.begin_wanted(wish).map(|change| (change, ChangePurpose::Operator(wish.clone())))
            }
        };
        match begun {
            // There is one change at a time, so nobody else waits.
            Ok((change, wish)) => self.asked = Some(AwaitedChange { change, wish, reply: call.reply }),
            // The leader sees to something of its own accord: that is over soon, and nobody's concern.
            Err(Error::ChangeInProgress { .. })
                if self.asked.is_none() && self.calls.len() < MAX_CALLS && self.now().monotonic < call.until =>
            {
                self.calls.push_back(call);
            }
            Err(error) => drop(call.reply.send(Err(error))),
        }
    }

    /// Those who wait for their turn ask again.
    pub(super) fn retry_calls(&mut self) {
        std::mem::take(&mut self.calls).into_iter().for_each(|call| self.take_call(call));
    }

    /// As the leader: begins to take a process into the ring. One that asks again, because it has heard no answer or has
    /// lost what it had, has to wait until that is over: what its number has promised must not be forgotten.
    fn begin_join(&mut self, label: &str, address: &str) -> Result<(ChangeId, ChangePurpose), Error> {
        check_label(label)?;
        let settled = self.node.agent().election().committed();
        let member =
            admission(settled, label, settled.record().vnodes).map_err(|rejection| self.rejected(rejection))?;
        let number = member.id;
        let change = self.begin(Change::Add(member))?;
        // Known before the others are told of it: they ask it at once.
        let (label, address, since) = (label.to_owned(), address.to_owned(), self.now().wall);
        self.learn(&[PeerAddr { node: number, label, address, since }]);
        Ok((change, ChangePurpose::Join(number)))
    }

    fn admission(&self, number: NodeId) -> Json {
        let topology = self.topology();
        let record = topology.record();
        json!(JoinResponse {
            cluster: self.cluster(),
            copies: record.copies,
            vnodes: record.vnodes,
            number: number.0,
            contact: self.me().0,
            book: self.addresses.book().0,
        })
    }

    fn begin_wanted(&mut self, wish: &service::AdminChange) -> Result<ChangeId, Error> {
        let now = self.now();
        let change = match wish {
            service::AdminChange::Remove { label, force } => {
                let leavers = BTreeSet::from([self.member(label)?]);
                self.node.removal(&now, &leavers, *force).map_err(|rejection| self.rejected(rejection))?
            }
            service::AdminChange::Repair => Change::Repair,
            service::AdminChange::Clear => Change::Clear(self.node.version(&now)),
        };
        self.begin(change)
    }

    fn member(&self, label: &str) -> Result<NodeId, Error> {
        let members = &self.node.agent().election().committed().record().members;
        let unknown = || {
            let known = members.iter().map(|member| member.label.to_string()).collect();
            Error::UnknownNode { label: label.to_owned(), known }
        };
        members.iter().find(|member| *member.label == *label).map(|member| member.id).ok_or_else(unknown)
    }

    fn begin(&mut self, change: Change) -> Result<ChangeId, Error> {
        let now = self.now();
        self.node.change_ring(&now, change).map_err(|rejection| self.rejected(rejection))
    }

    fn rejected(&self, rejection: Rejection) -> Error {
        outcome::rejected(rejection, &|node| self.name(node))
    }

    /// The change is the next leader's.
    pub(super) fn on_change_left(&mut self, change: ChangeId) {
        self.answer_change(change, |_, _| {
            let text =
                "KV-E204 the leader has stepped down: the next one resumes the change, or rolls it back; look at /ring";
            Err(Error::Relayed { text: text.to_owned() })
        });
    }
}

/// Somebody's wish that waits until the leader has nothing else in hand.
#[derive(Debug)]
pub(super) struct QueuedRpc {
    wish: RpcRequest,
    reply: Responder<Result<RpcReply, Error>>,
    until: Time,
}

/// How long a wish waits for its turn.
const TURN_PATIENCE: Time = Time(10_000_000);
/// Wishes that wait at once.
const MAX_CALLS: usize = 16;

fn no_leader() -> Error {
    let why = "nobody is elected, as far as this node knows".to_owned();
    Error::NoLeader { why, remedy: "bring back a majority of the voters, or try again in a few seconds".to_owned() }
}
