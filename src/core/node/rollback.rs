//! The node as a [`Witness`] of the others' logs, and its reaction when a witness says that its own was rolled back.

use super::{Durability, Node, NodeEvent, Now};
use crate::protocol::envelope::Envelope;
use crate::protocol::witness::{WalClaim, Witness};
use crate::types::{NodeId, RunId};

impl Node {
    /// Returns the marks that this node knows, its own among them. The runtime may save them for the next start.
    pub fn witness(&self) -> Witness {
        let mut witness = self.witness.clone();
        if let Some(claim) = self.claim {
            witness.observe(self.id(), self.run, claim.synced);
        }
        witness
    }

    /// Returns `true` if the sender has lost synced records and does not know it. Its messages are ignored.
    pub(super) fn distrusts(&self, envelope: &Envelope) -> bool {
        let is_disproved = |claim| self.witness.disproves(envelope.from, envelope.run, claim);
        envelope.from != self.id() && envelope.wal.as_ref().is_some_and(is_disproved)
    }

    /// Brings the claim in this node's messages up to date with its log.
    pub(super) fn update_claim(&mut self) {
        let Some(synced) = self.replica.mark() else { return };
        match &mut self.claim {
            Some(claim) => claim.synced = synced,
            // The number of a node that no ring has named may be given to another node, with another log.
            None if self.agent.adopted().label(self.replica.id()).is_none() => {}
            None => self.claim = Some(WalClaim { first: synced, synced }),
        }
    }

    /// Stops voting and serving, because `witness` has seen this node's log further than it is now.
    pub(super) fn on_rolled_back(&mut self, now: &Now, witness: NodeId) {
        // As a new run it drops the answers to what it has asked so far, and a leader repeats what it has confirmed.
        self.run = RunId(self.rng.next_u64());
        self.claim = None;

        // A failed log serves nothing either, and the witness tells the next run again.
        if self.replica.mark_rolled_back().is_ok() {
            self.commits.add(Durability::Synced, None);
        }
        self.with_agent(now, |agent, now, _, out| agent.on_rolled_back(now, out));
        self.report_health();
        self.emit(NodeEvent::RolledBack { witness });

        // The running tasks may have counted the answers of this node's own replica.
        self.time_out_tasks(now);
    }
}
