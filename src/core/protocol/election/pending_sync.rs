//! Holds a voter's messages back until the hard state that they depend on is on disk.

use std::mem::discriminant;

use super::hard_state::{HardState, TopologyOrder};
use super::message::{ElectionMessage, ElectionOutbox};
use crate::types::NodeId;

/// Tracks which hard states are synced, and defers the messages that depend on them.
#[derive(Clone, Debug)]
pub struct PendingSync {
    /// The serial numbers of the last hard state passed to the driver, and of the last one synced.
    pub serial: u64,
    durable: u64,
    /// The newest accepted topology that a restart would find.
    pub newest: TopologyOrder,
    /// Deferred messages, each with the serial number that it waits for. At most one of each kind
    /// per node.
    pub deferred: Vec<(u64, NodeId, ElectionMessage)>,
}

impl PendingSync {
    /// Creates the state for a disk that has accepted `newest`.
    pub fn new(newest: TopologyOrder) -> PendingSync {
        PendingSync { serial: 0, durable: 0, newest, deferred: Vec::new() }
    }

    /// Hands `state` to the driver to be synced.
    pub fn persist(&mut self, state: &HardState, out: &mut ElectionOutbox) {
        self.serial += 1;
        out.persist = Some((self.serial, state.clone()));
    }

    /// Returns `true` if every hard state is synced.
    pub fn is_idle(&self) -> bool {
        self.durable == self.serial
    }

    /// Sends `message` once all hard states so far are synced. It replaces a waiting message of its
    /// kind to that node.
    pub fn send(&mut self, to: NodeId, message: ElectionMessage, out: &mut ElectionOutbox) {
        if self.is_idle() {
            out.messages.push((to, message));
            return;
        }

        let kind = discriminant(&message);
        self.deferred.retain(|(_, node, other)| *node != to || discriminant(other) != kind);
        self.deferred.push((self.serial, to, message));
    }

    /// Releases the messages that waited for the hard states up to `serial`. `newest` is the last
    /// one's position.
    pub fn on_durable(&mut self, serial: u64, newest: TopologyOrder, out: &mut ElectionOutbox) {
        self.durable = self.durable.max(serial.min(self.serial));
        // While a later hard state is not synced, a restart might not find `newest`.
        if self.is_idle() {
            self.newest = newest;
        }

        let released = self.deferred.extract_if(.., |(serial, ..)| *serial <= self.durable);
        out.messages.extend(released.map(|(_, to, message)| (to, message)));
    }
}
