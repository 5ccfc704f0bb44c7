//! Faults that wait for one message: "kill node2 at its second `vote`", "lose exactly that `propose`". Random faults hardly ever
//! hit the few microseconds between two control messages.

use std::fmt;

use super::super::event::SimEvent;
use super::super::{Cluster, NodeId, Probe};
use crate::error::Error;
use crate::protocol::envelope::Envelope;
use crate::types::Time;

/// A fault that strikes once, at a certain message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trap {
    /// The node that sends or receives the message.
    pub node: String,
    /// The type of the message, as the trace names it: `vote`, `propose`, `fence`.
    pub message: &'static str,
    /// Which of these messages it is, counted from 1.
    pub nth: u32,
    /// What happens then.
    pub effect: TrapEffect,
}

/// What a [`Trap`] does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrapEffect {
    /// The message is lost.
    Lose,
    /// The message arrives so much later.
    Delay(Time),
    /// The node dies right after it has sent or received the message.
    Kill {
        /// Whether its power fails.
        power_loss: bool,
        /// After this time it starts again.
        down_for: Time,
    },
}

impl Cluster {
    /// Sets a trap, in place of any that waits for the same type of message at that node. E133 for an unknown node.
    pub fn set_trap(&mut self, trap: Trap) -> Result<(), Error> {
        let node = self.find(&trap.node)?;
        self.simulation.faults.traps.retain(|(at, set)| (*at, set.message) != (node, trap.message));
        self.simulation.faults.traps.push((node, trap));
        Ok(())
    }

    /// Ends the faults that [`Cluster::heal`] does not know: traps, rare branches and damaged gossip.
    pub fn end_campaign_faults(&mut self) {
        self.simulation.faults.traps.clear();
        self.simulation.config.rare_branches = false;
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            if let Some(process) = self.simulation.process_mut(node) {
                process.node.set_rare_branches(false);
            }
        }
        self.corrupt_gossip(0.0);
    }

    /// Springs the first trap that waits for a message, which is sent now and would take `delay`. Returns how long the message
    /// takes; `None` if it is lost.
    pub(in crate::cluster) fn spring_trap(&mut self, envelope: &Envelope, delay: Time) -> Option<Time> {
        let traps = &mut self.simulation.faults.traps;
        if traps.is_empty() {
            return Some(delay);
        }
        let name = envelope.name();
        let sprung = traps.iter_mut().position(|(node, trap)| {
            let is_meant = [envelope.from, envelope.to].contains(node) && trap.message == name;
            trap.nth = trap.nth.saturating_sub(is_meant.into());
            is_meant && trap.nth == 0
        });
        let Some((node, trap)) = sprung.map(|place| traps.remove(place)) else { return Some(delay) };
        self.note_fault(Some(node), "trap", 0, true);
        match trap.effect {
            TrapEffect::Lose => {
                self.checkers.hit(Probe::ChosenMessageLost, 1);
                None
            }
            TrapEffect::Delay(more) => Some(delay.plus(more)),
            TrapEffect::Kill { power_loss, down_for } => {
                let at = self.now.plus(if node == envelope.to { delay.plus(Time(1)) } else { Time(0) });
                self.queue.schedule(at, SimEvent::Crash { node, power_loss, down_for });
                Some(delay)
            }
        }
    }

    pub(in crate::cluster) fn on_crash(&mut self, node: NodeId, power_loss: bool, down_for: Time) {
        let label = self.label(node);
        let killed = if power_loss { self.power_loss(&label).map(drop) } else { self.kill(&label) };
        if killed.is_ok() {
            self.checkers.hit(Probe::CrashAtMessage, 1);
            self.queue.schedule(self.now.plus(down_for), SimEvent::Reboot { node });
        }
    }

    pub(in crate::cluster) fn on_reboot(&mut self, node: NodeId) {
        // It may have been started or removed meanwhile, and its disk may fail.
        drop(self.start_again_from_log(&self.label(node)));
    }

    /// Returns whether a trap has struck and has yet to kill or start its node.
    pub fn is_trap_pending(&self) -> bool {
        self.queue.iter().any(|event| matches!(event, SimEvent::Crash { .. } | SimEvent::Reboot { .. }))
    }
}

impl fmt::Display for Trap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Trap { node, message, nth, effect } = self;
        write!(f, "at message {nth} of type '{message}' from or to {node}: ")?;
        match effect {
            TrapEffect::Lose => write!(f, "lose it"),
            TrapEffect::Delay(time) => write!(f, "delay it by {} ms", time.0 / 1_000),
            TrapEffect::Kill { power_loss, down_for } => {
                let how = if *power_loss { " --power-loss" } else { "" };
                write!(f, "kill {node}{how}, and restart it after {} ms", down_for.0 / 1_000)
            }
        }
    }
}
