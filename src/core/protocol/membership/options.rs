//! The timing of [gossip](super), and the bounds that follow from it.

use crate::protocol::detector::DetectorOptions;
use crate::types::Duration;

/// The timing of gossip and suspicion. The tests state how the fields must relate to each other.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct MembershipOptions {
    /// The time between two rounds of gossip, give or take an eighth.
    pub interval: Duration,
    /// The failure detector, which decides when a silent member becomes a suspect.
    pub detector: DetectorOptions,
    /// How long a suspect has to show that it is alive, if two nodes suspect it. If only one does,
    /// the suspect has twice as long.
    pub suspicion: Duration,
    /// A node that receives no message for this long assumes that the fault is its own, and stops
    /// gossiping its verdicts on other members.
    pub isolation: Duration,
    /// One round in this many also probes a silent or dead member, so that the sides of a healed
    /// partition meet.
    pub probe_one_in: u64,
    /// The time for which a departure or a removal is gossiped. Afterwards it is sent only to
    /// correct old gossip.
    pub forget_after: Duration,
}

impl Default for MembershipOptions {
    fn default() -> MembershipOptions {
        MembershipOptions {
            interval: Duration::from_millis(100),
            detector: DetectorOptions::default(),
            suspicion: Duration::from_millis(800),
            isolation: Duration::from_millis(500),
            probe_one_in: 4,
            forget_after: Duration::from_secs(600),
        }
    }
}

impl MembershipOptions {
    /// Returns the silence after which a member with regular heartbeats becomes a suspect: 1.84 s
    /// by default.
    pub fn conviction(&self) -> Duration {
        self.detector.conviction_after(self.detector.least_mean)
    }

    /// Returns the time from suspicion to death if no other observer agrees.
    pub(crate) fn lone_suspicion(&self) -> Duration {
        self.suspicion + self.suspicion
    }

    /// Returns how long an update takes to reach all `members` connected nodes, with high
    /// probability.
    ///
    /// An exchange informs both sides, so the number of informed nodes roughly doubles each round.
    /// Two more rounds cover the wait for the first and the last exchange (Demers et al., "Epidemic
    /// Algorithms", 1987).
    pub fn dissemination(&self, members: usize) -> Duration {
        let doublings = u64::from(members.max(1).next_power_of_two().trailing_zeros());
        self.interval * (doublings + 2)
    }

    /// Returns the time in which all connected nodes see a crashed node as dead (MEM-1): by default
    /// 3.7 s for 2 members, and 4.4 s for 100.
    ///
    /// This is the time to spread the last heartbeat, suspect the node, and wait for a refutation.
    /// It assumes that messages take less than a round, and that under 10% are lost. If the node's
    /// last heartbeats were lost or late, it is suspected up to 2.8 s later by default: see
    /// [`DetectorOptions::most_mean`].
    pub fn detection_bound(&self, members: usize) -> Duration {
        self.dissemination(members) + self.conviction() + self.lone_suspicion()
    }

    /// Returns the time in which all views agree after a partition has healed (MEM-4).
    ///
    /// First a probe must reach the other side; that may take several, because some go to nodes
    /// that really are dead. Then each node must learn that the other side has declared it dead,
    /// and its refutation must spread: two disseminations.
    pub fn healing_bound(&self, members: usize) -> Duration {
        self.interval * (self.probe_one_in * CONTACT_PROBES) + self.dissemination(members) * 2
    }
}

/// The number of probes per node after which the sides of a healed partition have very likely
/// reconnected.
const CONTACT_PROBES: u64 = 8;

#[cfg(test)]
mod tests;
