//! The gossiped record of a member, and the rule that merges two records.
//!
//! A member raises its *incarnation* when it starts, or to refute a suspicion. A higher incarnation
//! supersedes a lower one. Within one incarnation, the worse state and the later heartbeat win (Das
//! et al., "SWIM", 2002, section 4.2). So nodes that exchange all their records agree, in any
//! order, and only the member itself can improve its state. A removal wins over every incarnation,
//! and is never undone (invariant MEM-4).

use serde::{Deserialize, Serialize};

use crate::types::{Epoch, NodeId, named_enum, serde_by_name};

named_enum! {
    /// The state of a member, from best to worst. Gossip encodes it by its index in this list.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
    pub enum MemberState {
        /// It is believed to be alive.
        #[default]
        Up = "up",
        /// A failure detector suspects that it is down. It still counts as a member, and may
        /// refute the suspicion.
        Suspect = "suspect",
        /// It has not refuted the suspicion in time.
        Down = "down",
        /// It has announced its shutdown.
        Left = "left",
    }
}

serde_by_name!(MemberState);

/// The problems that a member reports about its own data. The leader acts on them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct DataHealth {
    /// It has entries outside its own ranges, perhaps the only copies, and must hand them over.
    pub has_foreign_data: bool,
    /// It may have lost acknowledged writes, and must be rebuilt.
    pub recovering: bool,
    /// It has lost synced records, and with them its election state. It neither votes nor serves
    /// until it is restored.
    pub lost_vote: bool,
}

/// The gossiped record of one member. Other nodes can only make `state` worse, or set `removed`.
/// The default is the record of a member that has never been heard of.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct MemberRecord {
    /// Zero for a member that is known only by its id. Such a record is gossiped only if `removed`
    /// is set.
    pub incarnation: u64,
    pub heartbeat: u64,
    pub state: MemberState,
    pub removed: bool,
    /// The epoch of the member's topology at that heartbeat.
    pub epoch: Epoch,
    /// The health of its data at that heartbeat.
    pub condition: DataHealth,
}

impl MemberRecord {
    /// Returns `true` if the member is up or a suspect, and not removed.
    pub(crate) fn is_up(&self) -> bool {
        !self.removed && self.state <= MemberState::Suspect
    }

    /// Returns `true` if the member has left or was removed.
    pub(crate) fn has_ended(&self) -> bool {
        self.removed || self.state == MemberState::Left
    }

    /// Returns `true` if this record says anything that `other` does not.
    pub(crate) fn has_news_for(&self, other: &MemberRecord) -> bool {
        // A removal is final, whatever the incarnation.
        if other.removed {
            return false;
        }
        if self.removed {
            return true;
        }

        if self.incarnation != other.incarnation {
            return self.incarnation > other.incarnation;
        }
        self.state > other.state || self.heartbeat > other.heartbeat
    }

    /// Merges newer information from `other`. Commutative, associative and idempotent.
    pub(crate) fn merge(&mut self, other: &MemberRecord) {
        if other.incarnation > self.incarnation {
            *self = MemberRecord { removed: self.removed, ..*other };
        } else if other.incarnation == self.incarnation {
            self.state = self.state.max(other.state);
            if other.heartbeat > self.heartbeat {
                self.heartbeat = other.heartbeat;
                self.epoch = other.epoch;
                self.condition = other.condition;
            }
        }
        self.removed |= other.removed;
    }
}

/// A member's record in a message.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(into = "EncodedUpdate", try_from = "EncodedUpdate")]
pub(crate) struct MemberUpdate {
    pub node: NodeId,
    pub record: MemberRecord,
    /// True if the sender's own failure detector suspects the member. False if the sender only
    /// relays another node's suspicion.
    pub first_hand: bool,
}

/// Node, incarnation, heartbeat, epoch, and one byte. Its low four bits hold a state code: the
/// index of a [`MemberState`], [`REMOVED`], or [`FIRST_HAND`] for a first-hand suspect. The next
/// three bits hold the [`DataHealth`].
type EncodedUpdate = (NodeId, u64, u64, Epoch, u8);

/// The state codes that follow the four of [`MemberState`].
const REMOVED: u8 = 4;
const FIRST_HAND: u8 = 5;
/// The bits for the fields of [`DataHealth`].
const FOREIGN_DATA: u8 = 16;
const RECOVERING: u8 = 32;
const LOST_VOTE: u8 = 64;

impl From<MemberUpdate> for EncodedUpdate {
    fn from(MemberUpdate { node, record, first_hand }: MemberUpdate) -> EncodedUpdate {
        let mut byte = if record.removed {
            REMOVED
        } else if record.state == MemberState::Suspect && first_hand {
            FIRST_HAND
        } else {
            record.state as u8
        };

        if record.condition.has_foreign_data {
            byte |= FOREIGN_DATA;
        }
        if record.condition.recovering {
            byte |= RECOVERING;
        }
        if record.condition.lost_vote {
            byte |= LOST_VOTE;
        }
        (node, record.incarnation, record.heartbeat, record.epoch, byte)
    }
}

impl TryFrom<EncodedUpdate> for MemberUpdate {
    type Error = &'static str;

    fn try_from(
        (node, incarnation, heartbeat, epoch, byte): EncodedUpdate,
    ) -> Result<MemberUpdate, &'static str> {
        let condition = DataHealth {
            has_foreign_data: byte & FOREIGN_DATA != 0,
            recovering: byte & RECOVERING != 0,
            lost_vote: byte & LOST_VOTE != 0,
        };

        let code = byte & !(FOREIGN_DATA | RECOVERING | LOST_VOTE);
        let state = match code {
            REMOVED => MemberState::Down,
            FIRST_HAND => MemberState::Suspect,
            _ => *MemberState::ALL.get(usize::from(code)).ok_or("unknown member state")?,
        };

        let record = MemberRecord {
            incarnation,
            heartbeat,
            state,
            removed: code == REMOVED,
            epoch,
            condition,
        };
        Ok(MemberUpdate { node, record, first_hand: code == FIRST_HAND })
    }
}

#[cfg(test)]
mod tests;
