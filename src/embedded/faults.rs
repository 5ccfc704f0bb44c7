//! Servers broken and put right while the store is in use: for `kvsim serve --fast`.
//!
//! A server that is down is sent nothing and answers nothing, but keeps what it has. When it is back it is told the ring
//! that is in force, hands over what is no longer its own, and is compared with the others; until it has all that it missed
//! it takes writes but answers no reads. The same is done when a partition ends, but there nobody stops answering reads: who
//! was cut off is not known to have missed anything.
//!
//! While servers are down the ring can change as long as the change does not need them: one that gains keys has to be there,
//! and so has a majority of the owners of every range that moves. Else the ring is as before. A change that meets this when it
//! cannot go back any more is held up (E301), and goes on when they are back.
//!
//! Caveat: what is broken is not kept in the files. A store that is opened again begins whole.

use std::cell::Cell;
use std::collections::BTreeSet;

use super::KeyValueStore;
use super::inner::StoreInner;
use crate::embedded::inline::InjectedFaults;
use crate::error::Error;
use crate::protocol::ring_change::TransferStats;
use crate::types::{NodeId, Partition};

impl KeyValueStore {
    /// From here on the server is silent. Calls go on at once, with those that are left.
    ///
    /// E133: there is none of that name. E136: it is down.
    pub(crate) fn kill(&self, label: &str) -> Result<(), Error> {
        let shared = self.try_shared()?;
        let node = shared.member(&shared.inline.topology(), label)?.id;
        match shared.switch(|switches| switches.kill(node)) {
            true => Ok(()),
            false => Err(Error::NodeDown { label: label.to_owned() }),
        }
    }

    /// The server is up again, and is given what it missed, for which it waits until no ring change is under way. Gives what moved,
    /// or why that could not be done; then it answers no reads until [`repair`](KeyValueStore::repair) has done it, another restart or
    /// the end of a partition.
    ///
    /// E133: there is none of that name. E136: it is up.
    pub(crate) fn restart(&self, label: &str) -> Result<Result<TransferStats, Error>, Error> {
        let shared = self.try_shared()?;
        let node = shared.member(&shared.inline.topology(), label)?.id;
        if !shared.switch(|switches| switches.restart(node)) {
            return Err(Error::NodeUp { label: label.to_owned() });
        }
        Ok(shared.catch_up())
    }

    /// From here on nothing gets from any of the `sides` to another; `is_one_way`: only from an earlier one to a later. Who is on
    /// no side reaches all. Partitions add up.
    ///
    /// E133: there is no server of that name. E401: one is on two sides.
    pub(crate) fn partition(&self, sides: &[Vec<String>], is_one_way: bool) -> Result<Partition, Error> {
        let shared = self.try_shared()?;
        let topology = shared.inline.topology();
        let mut partition = Partition { sides: Vec::new(), is_one_way };
        let mut named = BTreeSet::new();
        for side in sides {
            let members = side.iter().map(|label| shared.member(&topology, label)).collect::<Result<Vec<_>, _>>()?;
            let nodes: BTreeSet<NodeId> = members.iter().map(|member| member.id).collect();
            if let Some(twice) = members.iter().find(|member| named.contains(&member.id)) {
                return Err(Error::TwoSides { label: twice.label.to_string() });
            }
            named.extend(nodes.iter().copied());
            partition.sides.push(nodes);
        }
        shared.inline.change_faults(|switches| switches.part(partition.clone()));
        Ok(partition)
    }

    /// Ends all partitions, and has the servers made equal, once no ring change is under way. Gives the partitions that there
    /// were, and why the servers could not be made equal.
    pub(crate) fn heal(&self) -> (Vec<Partition>, Option<Error>) {
        let shared = self.shared();
        let ended = shared.inline.nodes().faults().map(|switches| switches.partitions().to_vec()).unwrap_or_default();
        if ended.is_empty() {
            return (ended, None);
        }
        shared.inline.change_faults(InjectedFaults::heal);
        (ended, shared.catch_up().err())
    }

    /// Compares the servers of every range and makes them equal; those that are down, or cannot be reached, are left out.
    /// What all of them know to be deleted or expired may be dropped after it.
    ///
    /// E135: there is no server. E136: all are down. E301: the ring changes.
    pub(crate) fn repair(&self) -> Result<TransferStats, Error> {
        let shared = self.try_shared()?;
        let _alone = shared.try_ring_lock()?;
        shared.make_equal()
    }
}

impl StoreInner {
    /// Whether `change` says so of the switches as they were.
    fn switch(&self, change: impl Fn(&mut InjectedFaults) -> bool) -> bool {
        let changed = Cell::new(false);
        self.inline.change_faults(|switches| changed.set(change(switches)));
        changed.get()
    }

    fn catch_up(&self) -> Result<TransferStats, Error> {
        let _alone = self.ring_lock.wait();
        self.make_equal()
    }
}

#[cfg(test)]
mod tests;
