//! Gives each message, and each event that a node reports, to the checks of its preconditions.

use kvsim_core::node::NodeEvent;
use kvsim_core::protocol::agent::{AgentEvent, AgentMessage};
use kvsim_core::protocol::envelope::{Body, Envelope, RequestId};
use kvsim_core::protocol::membership::MembershipEvent::{Died, Left, Refuted, Returned};
use kvsim_core::protocol::message::Request;
use kvsim_core::types::{Invariant, NodeId, Violation};
use kvsim_sim::cluster::view::WorldView;

use super::Watcher;
use super::hints::check_capacity;
use super::replies::Serving;

impl Watcher {
    /// Checks the precondition of a message that leaves a node.
    pub fn on_send(&mut self, world: &WorldView, envelope: &Envelope) {
        if let Body::Agent(message) = &envelope.body {
            let peers = self.peers.entry(envelope.from).or_default();
            self.findings.extend(peers.on_sent(world, envelope.from, message, self.is_timer));
        }
        if matches!(envelope.request_id, RequestId::Change { .. }) {
            self.findings.extend(check_frame(envelope));
        }
        match &envelope.body {
            Body::Request(request) => {
                let found = self.check_request(world, envelope, request);
                self.findings.extend(found);
                let traffic = self.change_traffic.entry(envelope.from).or_default();
                let is_new = traffic.is_new(envelope);
                self.findings.extend(traffic.on_sent(world, envelope));
                if is_new {
                    self.check_release(world, envelope, request);
                }
                self.probe_silence(world, envelope.from, envelope.to);
                let found = self.check_operation_request(world, envelope, request);
                self.findings.extend(found);
                self.findings.extend(
                    self.hint_traffic
                        .entry(envelope.from)
                        .or_default()
                        .on_sent(world, envelope, request),
                );
            }
            Body::Answer(answer) => {
                let found = self.check_answer(world, envelope, answer);
                self.findings.extend(found);
                let found = self.check_transfer(world, envelope, answer);
                self.findings.extend(found);
            }
            Body::Agent(AgentMessage::Gossip { .. }) => {
                let found = self.check_incarnation(world, envelope.from).unwrap_or_default();
                self.findings.extend(found);
            }
            Body::Agent(AgentMessage::Election(message)) => {
                let found = self.check_promise(world, envelope, message).unwrap_or_default();
                self.findings.extend(found);
                let found = self.check_election_step(world, envelope, message);
                self.findings.extend(found);
            }
            // These are checked by their effect: `check_epoch`, and `on_rollback_noticed`.
            Body::Agent(AgentMessage::Fetch | AgentMessage::Topology(_))
            | Body::RolledBack { .. } => {}
        }
    }

    /// Checks a message that its receiver is about to trust.
    pub fn on_trusted(&mut self, world: &WorldView, envelope: &Envelope) {
        self.findings
            .extend(self.peers.entry(envelope.to).or_default().on_receiving(world, envelope));
        if let Body::Answer(answer) = &envelope.body {
            self.hint_traffic.entry(envelope.to).or_default().on_answer(world, envelope, answer);
            self.change_traffic.entry(envelope.to).or_default().on_answer(world, envelope, answer);
        }
    }

    /// Checks the precondition of an event that a node reports.
    pub fn check_event(&mut self, world: &WorldView, node: NodeId, event: &NodeEvent) {
        let finding = match event {
            NodeEvent::Agent(AgentEvent::ChangeEnded { ended, .. }) => {
                self.change_traffic.entry(node).or_default().on_ended(world, node, ended)
            }
            NodeEvent::Agent(event) => {
                if let AgentEvent::Membership(
                    Returned { node: target, .. } | Refuted { node: target, .. },
                ) = event
                {
                    self.hint_traffic.entry(node).or_default().on_return(*target);
                }
                if let AgentEvent::Membership(Died { node: target } | Left { node: target }) = event
                {
                    self.change_traffic.entry(node).or_default().on_death(*target);
                    self.probe_silence(world, node, *target);
                }
                self.peers.entry(node).or_default().on_event(world, node, event, self.is_timer)
            }
            NodeEvent::Hint { end: None, .. } => check_capacity(world, node),
            _ => None,
        };
        self.findings.extend(finding);
    }

    /// Notes the facts that decide the answer to a request.
    pub fn before_serving(&mut self, world: &WorldView, envelope: &Envelope, request: &Request) {
        self.serving = Serving::new(world, envelope, request);
        self.expect_transfer(world, envelope, request);
    }

    /// Checks the epoch of `node` after an event there; also its view and ELECT-3, if the event
    /// `involves_agent`.
    pub fn after_event(&mut self, world: &WorldView, node: NodeId, involves_agent: bool) {
        self.findings.extend(self.serving.take().and_then(Serving::check_served));
        let found = self.check_epoch(world, node);
        self.findings.extend(found);
        self.findings.extend(self.hint_traffic.entry(node).or_default().after_event(world, node));
        self.check_proposal(world, node);
        if involves_agent {
            self.check_agent(world, node);
        }
    }
}

/// AV-2: checks that a socket would carry a message of a change. Its ranges must be in order, and
/// its floors valid.
fn check_frame(envelope: &Envelope) -> Option<Violation> {
    let error = envelope.encode(&mut Vec::new()).err()?;
    let subject = format!("sends '{}'", envelope.name());
    Some(
        Violation::new(Invariant::Av2, subject, format!("an error ({error})"), "a valid frame")
            .by(&[envelope.from]),
    )
}
