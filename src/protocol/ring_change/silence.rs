//! What a ring change does about a node that does not do what is asked of it: go on without it, copy from others, wait,
//! or abort.

use std::sync::Arc;

use super::inflight::InflightRequest;
use super::{ChangeGoal, ChangePhase, RingChange, plan};
use crate::protocol::message::Request;
use crate::ring::RangeMove;
use crate::topology::Stage;
use crate::types::{NodeId, Replicas};

impl RingChange {
    /// `node` did not answer for a long time, or refused.
    pub(super) fn on_silence(&mut self, node: NodeId) {
        let newly = self.silent.insert(node);
        let receives = self.unfinished_streams().any(|index| self.streams.all[index].receiver == node);
        let donates = self.unfinished_streams().any(|index| self.streams.all[index].donor == node);
        match (&self.phase, self.topology.stage(), &self.goal) {
            (
                ChangePhase::Fence
                | ChangePhase::Publish
                | ChangePhase::Publishing
                | ChangePhase::Count
                | ChangePhase::Over(_),
                ..,
            ) => {}
            (_, None, ChangeGoal::HandOff(subject) | ChangeGoal::Restore(subject)) if *subject == node => {
                self.give_up(node)
            }
            (ChangePhase::Stream, Some(Stage::Copying), _) if receives || self.is_leaver(node) => self.abort(node),
            (ChangePhase::Stream, Some(Stage::Copying), _) if donates && newly => self.start_copying(),
            (ChangePhase::Sync, Some(Stage::Copying), _) => self.abort(node),
            (ChangePhase::Stream, None, ChangeGoal::Restore(subject)) if donates && newly => {
                self.start_restoring(*subject)
            }
            (ChangePhase::Finish, ..) => self.leave_out(node),
            (_, None, ChangeGoal::Repair) => {
                self.moved.left_out.insert(node);
                self.comparison.leave_out(node);
                self.leave_out(node);
            }
            (_, Some(Stage::Retiring), _) if self.majorities_answer() => self.leave_out(node),
            (_, None, ChangeGoal::HandOff(_)) if self.majorities_answer() => self.leave_out(node),
            (_, None, ChangeGoal::HandOff(_)) => self.give_up(node),
            _ => {}
        }
    }

    /// Returns whether the old owners are handing over for the last time. There is no way back then.
    pub(super) fn is_handing_over(&self) -> bool {
        self.topology.stage() == Some(Stage::Retiring) && matches!(self.phase, ChangePhase::Stream | ChangePhase::Sync)
    }

    /// Where the last hand-over lacks a majority, asks the nodes that were left out: one of them may be back, while the one that
    /// it waits for never returns.
    pub(super) fn probe_silent_nodes(&mut self) {
        if !self.is_handing_over() || self.majorities_answer() {
            return;
        }
        for node in self.fence_targets() {
            if self.silent.contains(&node) && self.calls.receivers().all(|asked| asked != node) {
                self.send(node, Request::Fence { topology: Arc::clone(&self.topology) }, None);
            }
        }
    }

    /// Every target of the fence has answered or is silent.
    pub(super) fn all_heard(&self) -> bool {
        self.fence_targets().iter().all(|node| self.fenced.contains(node) || self.silent.contains(node))
    }

    /// A majority of both sets of every moving range has raised its epoch, and who leaves; where nothing moves, at least
    /// one node.
    pub(super) fn fence_holds(&self) -> bool {
        if let ChangeGoal::HandOff(node) | ChangeGoal::Restore(node) = self.goal {
            return self.fenced.contains(&node);
        }
        // With nothing moving one log is enough: it tells the others when all start again. None is not: what was
        // decided would be forgotten, and files released that the logs still name.
        if self.topology.stage().is_none() && self.fenced.is_empty() {
            return self.fence_targets().is_empty();
        }
        self.short_sets().next().is_none() && self.leavers().all(|node| self.fenced.contains(&node))
    }

    /// Who leaves of its own will, while the change can still be called off: what only it has goes with it if it is not
    /// there to hand it over.
    fn leavers(&self) -> impl Iterator<Item = NodeId> {
        let record = self.topology.record();
        let next = match &record.change {
            Some((Stage::Fencing | Stage::Copying, next)) if !self.is_forced() => Some(next),
            _ => None,
        };
        let stays = move |node: NodeId| next.is_none_or(|next| next.iter().any(|member| member.id == node));
        record.members.iter().map(|member| member.id).filter(move |node| !stays(*node))
    }

    fn is_leaver(&self, node: NodeId) -> bool {
        self.leavers().any(|leaver| leaver == node)
    }

    /// A silent node without which the fence does not hold; any silent one where nothing moves.
    pub(super) fn missing_at_fence(&self) -> Option<NodeId> {
        let silent: Vec<NodeId> = self.fence_targets().into_iter().filter(|node| self.silent.contains(node)).collect();
        let is_needed = |node: &&NodeId| self.is_leaver(**node) || self.short_sets().any(|set| set.contains(**node));
        silent.iter().find(is_needed).or(silent.first()).copied()
    }

    /// The sets of owners that have no fenced majority and need one: by force the old owners do without.
    fn short_sets(&self) -> impl Iterator<Item = &Replicas> {
        let is_majority = |set: &Replicas| {
            let fenced = set.as_slice().iter().filter(|node| self.fenced.contains(node)).count();
            set.is_empty() || fenced >= plan::majority(set)
        };
        let old = self.topology.moves().iter().filter(|_| !self.is_forced()).map(|moved| &moved.old);
        let new = self.topology.moves().iter().map(|moved| &moved.new);
        old.chain(new).filter(move |set| !is_majority(set))
    }

    /// Whether more than half of the owners to whom ranges are handed over answer: between them they hold what was
    /// acknowledged, and the one that hands over may discard.
    fn majorities_answer(&self) -> bool {
        let answers = |set: &Replicas| {
            let answering = set.as_slice().iter().filter(|node| !self.silent.contains(node)).count();
            set.is_empty() || answering >= plan::majority(set)
        };
        match self.goal {
            ChangeGoal::HandOff(node) => {
                self.topology.ring().ranges().filter(|(_, owners)| !owners.contains(node)).all(|(_, set)| answers(set))
            }
            _ => self.topology.moves().iter().all(|moved: &RangeMove| answers(&moved.new)),
        }
    }

    pub(super) fn give_up(&mut self, silent: NodeId) {
        self.enter(ChangePhase::Over(super::ChangeOutcome::Aborted { silent }));
    }

    /// Goes on without `node`: withdraws its requests and ends its streams.
    fn leave_out(&mut self, node: NodeId) {
        let streams = &self.streams.all;
        let of_stream = |call: &InflightRequest| call.stream.or_else(|| call.then.as_ref()?.stream);
        let is_of_node =
            |call: &InflightRequest| call.to == node || of_stream(call).is_some_and(|s| streams[s].is_between(node));
        let withdrawn = self.calls.withdraw(is_of_node);
        self.streams.finished += withdrawn.iter().filter(|call| of_stream(call).is_some()).count();
        for stream in &mut self.streams.all[self.streams.started..] {
            if stream.is_between(node) {
                stream.end();
            }
        }
    }

    fn unfinished_streams(&self) -> impl Iterator<Item = usize> {
        self.calls.streams().chain(self.streams.started..self.streams.all.len())
    }
}
