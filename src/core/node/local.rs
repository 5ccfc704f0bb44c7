//! The bottom layer of a node: its replica, clock and outbox. Every other part works through these.
//!
//! For *run* and *witness*, see the [terms](crate::protocol#terms) of the protocol.

use super::commit::GroupCommit;
use super::wall_clock::ClockWatch;
use super::{Durability, NodeEvent, NodeOutput, Now, Replica};
use crate::protocol::envelope::{Body, Envelope, RequestId};
use crate::protocol::hlc::{HybridClock, MAX_AHEAD};
use crate::protocol::message::{Refusal, Reply, Request};
use crate::protocol::witness::WalClaim;
use crate::ring::topology::Topology;
use crate::types::rng::Rng;
use crate::types::{NodeId, RunId, Version};

/// A node's local resources. They never call into the layers above.
#[derive(Debug)]
pub(super) struct Local {
    pub replica: Replica,
    pub commits: GroupCommit,
    pub clock: HybridClock,
    pub clock_watch: ClockWatch,
    pub rng: Rng,
    /// See [`Node::observe`](super::Node::observe).
    pub is_observed: bool,
    /// See [`Node::set_rare_branches`](super::Node::set_rare_branches).
    pub takes_rare_branches: bool,
    /// Identifies this run of the node, from start to stop. Every outgoing message carries it.
    run: RunId,
    /// How far the WAL is synced. Every outgoing message carries it, so that witnesses can detect a
    /// rollback. It is `None` until the node has recovered its data and joined a ring.
    claim: Option<WalClaim>,
    /// The outbox: messages and events that the runtime has not taken yet.
    outputs: Vec<NodeOutput>,
}

impl Local {
    pub(super) fn new(
        now: &Now,
        run: RunId,
        replica: Replica,
        clock: HybridClock,
        rng: Rng,
    ) -> Local {
        Local {
            replica,
            commits: GroupCommit::new(),
            clock,
            clock_watch: ClockWatch::new(now),
            rng,
            is_observed: false,
            takes_rare_branches: false,
            run,
            claim: None,
            outputs: Vec::new(),
        }
    }

    pub(super) fn run(&self) -> RunId {
        self.run
    }

    pub(super) fn claim(&self) -> Option<WalClaim> {
        self.claim
    }

    pub(super) fn send(&mut self, to: NodeId, request_id: RequestId, body: Body) {
        self.outputs.push(NodeOutput::Send(Box::new(Envelope {
            from: self.replica.id(),
            run: self.run,
            wal: self.claim,
            future: self.clock.future(),
            to,
            request_id,
            body,
        })));
    }

    pub(super) fn reply(
        &mut self,
        to: NodeId,
        request_id: RequestId,
        answer: Result<Reply, Refusal>,
    ) {
        self.send(to, request_id, Body::Answer(answer));
    }

    /// Asks the node `to` to adopt this node's topology.
    pub(super) fn send_topology(&mut self, to: NodeId, request_id: RequestId) {
        let fence = Request::Fence { topology: self.replica.topology() };
        self.send(to, request_id, Body::Request(fence));
    }

    pub(super) fn emit(&mut self, event: NodeEvent) {
        self.outputs.push(NodeOutput::Event(event));
    }

    pub(super) fn output(&mut self, output: NodeOutput) {
        self.outputs.push(output);
    }

    /// Hands over the outbox in exchange for `outputs`, whose allocation is reused.
    pub(super) fn swap_outputs(&mut self, outputs: &mut Vec<NodeOutput>) {
        std::mem::swap(&mut self.outputs, outputs);
    }

    /// Refreshes the WAL position that outgoing messages report. `adopted` is the newest topology
    /// that the node has adopted.
    pub(super) fn update_claim(&mut self, adopted: &Topology) {
        // A replica has no mark while it is recovering, or its topology is unsynced.
        let Some(synced) = self.replica.mark() else { return };
        match &mut self.claim {
            Some(claim) => claim.synced = synced,
            // Claim nothing until a ring includes this node, because until then its id may be
            // reassigned to a node with a different WAL.
            None if adopted.name(self.replica.id()).is_none() => {}
            None => self.claim = Some(WalClaim { first: synced, synced }),
        }
    }

    /// Records that the WAL has lost synced records, and starts a new run.
    pub(super) fn mark_rolled_back(&mut self) {
        // With a new run id, replies to earlier requests are dropped, and the leader resends what
        // this node had confirmed.
        self.run = RunId(self.rng.next_u64());
        self.claim = None;

        // Log the rollback and request an fsync. An error can be ignored: a node with a failed WAL
        // serves nothing, and the witness reports the rollback again after a restart.
        if self.replica.mark_rolled_back().is_ok() {
            self.commits.add(Durability::Synced, None);
        }
    }

    /// Checks whether the wall clock has jumped.
    pub(super) fn watch_clock(&mut self, now: &Now) {
        self.clock_watch.check(now, &mut self.clock, self.replica.store(), &mut self.commits);
    }

    /// Issues the version up to which `clear --data` deletes all entries. It exceeds every version
    /// that the node has issued or seen, even one [from the future](crate::protocol::hlc).
    pub(super) fn clear_version(&mut self, now: &Now) -> Version {
        self.watch_clock(now);

        // Only the time matters in this call. If the wall clock has stepped back, the hybrid clock
        // notices that its last version now lies in the future.
        self.clock.observe(now.wall, Version::ZERO);

        // Go above the latest future timestamp. Add a margin, because other coordinators may have
        // just issued versions above that timestamp too.
        let above = match self.clock.future() {
            Some(time) => Version { time: time + MAX_AHEAD, ..Version::ZERO },
            None => Version::ZERO,
        };
        self.clock.next_above(now.wall, above)
    }

    /// Runs one step of the store's maintenance.
    pub(super) fn maintain(&mut self, now: &Now) {
        if self.takes_rare_branch(10) {
            self.replica.store().close_segment();
        }
        let is_ok = self.commits.maintain(now, self.replica.store());
        self.emit(NodeEvent::Maintained(is_ok));
    }

    /// Returns `true` with probability 1/`one_in` while rare branches are enabled.
    pub(super) fn takes_rare_branch(&mut self, one_in: u64) -> bool {
        self.takes_rare_branches && self.rng.below(one_in) == 0
    }
}
