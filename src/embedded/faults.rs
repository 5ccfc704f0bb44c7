//! Kills, restarts and partitions servers while the store is in use, for `kvsim serve --fast`.
//!
//! A server that is down gets no requests, but keeps its data. When it is back, it gets the topology in force, hands over
//! what it no longer owns, and is compared with the others. Until then it takes writes but answers no reads. The same
//! repair follows the end of a partition, but no server stops answering reads: it is not known to have missed anything.
//!
//! The ring can change while servers are down, if the change does not need them. It needs every server that gains keys, and
//! a majority of the owners of every range that moves; otherwise it aborts. A change that is too far along to abort is held
//! up (E301), and goes on when the servers are back.
//!
//! Caveat: faults are not stored. A store that is opened again has none.

use std::collections::BTreeSet;

use super::KeyValueStore;
use super::inline::InjectedFaults;
use crate::error::Error;
use crate::protocol::ring_change::TransferStats;
use crate::types::{NodeId, Partition};

impl KeyValueStore {
    /// Takes a server down. Calls go on at once with the others. Fails if it is unknown (E133) or down (E136).
    pub(crate) fn kill(&self, label: &str) -> Result<(), Error> {
        let inner = self.try_inner()?;
        let node = inner.member(label)?.id;
        let was_up = inner.driver.change_faults(|faults| faults.kill(node));
        if was_up { Ok(()) } else { Err(Error::NodeDown { label: label.to_owned() }) }
    }

    /// Brings a server up again and, once no ring change is under way, repairs it. Fails if it is unknown (E133) or up (E136).
    ///
    /// The inner result is that of the repair. If it failed, the server answers no reads until a later repair succeeds.
    pub(crate) fn restart(&self, label: &str) -> Result<Result<TransferStats, Error>, Error> {
        let inner = self.try_inner()?;
        let node = inner.member(label)?.id;
        let was_down = inner.driver.change_faults(|faults| faults.restart(node));
        if was_down {
            Ok(inner.repair(&inner.ring_lock.wait()))
        } else {
            Err(Error::NodeUp { label: label.to_owned() })
        }
    }

    /// Drops all messages between the `sides`; with `is_one_way`, only those from an earlier side to a later one. A server
    /// on no side reaches all. Partitions add up. Fails if a server is unknown (E133) or on two sides (E401).
    pub(crate) fn partition(&self, sides: &[Vec<String>], is_one_way: bool) -> Result<Partition, Error> {
        let inner = self.try_inner()?;
        let mut partition = Partition { sides: Vec::new(), is_one_way };
        for side in sides {
            let members = side.iter().map(|label| inner.member(label)).collect::<Result<Vec<_>, _>>()?;
            let is_placed = |node: NodeId| partition.sides.iter().any(|side: &BTreeSet<_>| side.contains(&node));
            if let Some(twice) = members.iter().find(|member| is_placed(member.id)) {
                return Err(Error::TwoSides { label: twice.label.to_string() });
            }
            partition.sides.push(members.iter().map(|member| member.id).collect());
        }
        inner.driver.change_faults(|faults| faults.part(partition.clone()));
        Ok(partition)
    }

    /// Ends all partitions and, once no ring change is under way, repairs the servers. Returns the partitions that it
    /// ended, and the error of the repair.
    pub(crate) fn heal(&self) -> (Vec<Partition>, Option<Error>) {
        let inner = self.inner();
        let ended = inner.driver.change_faults(InjectedFaults::heal);
        let error = if ended.is_empty() { None } else { inner.repair(&inner.ring_lock.wait()).err() };
        (ended, error)
    }

    /// Makes the reachable servers of every range equal. Afterwards they may drop what all know to be deleted or expired.
    /// Fails if there is no server (E135), all are down (E136), or the ring is changing (E301).
    pub(crate) fn repair(&self) -> Result<TransferStats, Error> {
        let inner = self.try_inner()?;
        inner.repair(&inner.try_ring_lock()?)
    }
}

#[cfg(test)]
mod tests;
