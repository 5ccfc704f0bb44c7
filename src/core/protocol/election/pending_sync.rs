//! Holds a voter's messages back until the hard state that they depend on is on disk.
//!
//! The election does no I/O. [`PendingSync::persist`] gives each new [`HardState`] a serial number
//! and hands it to the driver, which fsyncs it and reports the number back through
//! [`PendingSync::on_durable`]. Messages that are sent in between wait here.

use std::mem::discriminant;

use super::hard_state::{HardState, TopologyOrder};
use super::message::{ElectionMessage, ElectionOutbox};
use crate::types::NodeId;

/// Tracks which hard states are synced, and defers the messages that depend on them.
#[derive(Clone, Debug)]
pub struct PendingSync {
    /// The serial number of the last hard state passed to the driver.
    pub last_serial: u64,
    /// The serial number of the last hard state that is synced.
    synced_serial: u64,
    /// The newest accepted topology that a restart would find.
    pub newest: TopologyOrder,
    /// The waiting messages, at most one of each kind per recipient.
    pub deferred: Vec<DeferredMessage>,
}

#[derive(Clone, Debug)]
pub struct DeferredMessage {
    /// The serial number of the hard state that must be synced first.
    pub serial: u64,
    pub to: NodeId,
    pub message: ElectionMessage,
}

impl PendingSync {
    /// Creates the state for a disk that has accepted `newest`.
    pub fn new(newest: TopologyOrder) -> PendingSync {
        PendingSync { last_serial: 0, synced_serial: 0, newest, deferred: Vec::new() }
    }

    /// Hands `state` to the driver to be synced.
    pub fn persist(&mut self, state: &HardState, out: &mut ElectionOutbox) {
        self.last_serial += 1;
        out.persist = Some((self.last_serial, state.clone()));
    }

    /// Returns `true` if every hard state is synced.
    pub fn is_idle(&self) -> bool {
        self.synced_serial == self.last_serial
    }

    /// Sends `message` once all hard states so far are synced. It replaces a waiting message of its
    /// kind to that node.
    pub fn send(&mut self, to: NodeId, message: ElectionMessage, out: &mut ElectionOutbox) {
        if self.is_idle() {
            out.messages.push((to, message));
            return;
        }

        let kind = discriminant(&message);
        self.deferred.retain(|other| other.to != to || discriminant(&other.message) != kind);
        self.deferred.push(DeferredMessage { serial: self.last_serial, to, message });
    }

    /// Releases the messages that waited for the hard states up to `serial`. `newest` is the
    /// newest topology that the voter has accepted in memory.
    pub fn on_durable(&mut self, serial: u64, newest: TopologyOrder, out: &mut ElectionOutbox) {
        self.synced_serial = self.synced_serial.max(serial.min(self.last_serial));
        // While a later hard state is not synced, a restart might not find `newest`.
        if self.is_idle() {
            self.newest = newest;
        }

        let released = self.deferred.extract_if(.., |waiting| waiting.serial <= self.synced_serial);
        out.messages.extend(released.map(|waiting| (waiting.to, waiting.message)));
    }
}
