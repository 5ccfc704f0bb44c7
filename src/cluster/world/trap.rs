//! Traps: faults that wait for one chosen message or sync.

use std::fmt;

use crate::types::Time;

/// A fault that strikes once, at a chosen message: "kill node2 at its second `vote`".
///
/// Random faults hardly ever hit the few microseconds between two control messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trap {
    /// The node that sends or receives the message.
    pub node: String,
    /// The type of the message, as the trace names it: `vote`, `propose`, `fence`. With [`Trap::DISK_SYNC`] the trap
    /// waits for a sync of the node's log instead.
    pub message: &'static str,
    /// The position of the message among those of its type, counted from 1.
    pub nth: u32,
    /// The fault that strikes.
    pub effect: TrapEffect,
}

impl Trap {
    /// Stands for a commit that syncs. A node that such a trap kills dies just before the sync is done.
    pub const DISK_SYNC: &str = "disk sync";
}

/// The effect of a [`Trap`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrapEffect {
    /// The message is lost.
    Lose,
    /// The message arrives this much later.
    Delay(Time),
    /// The message arrives a second time, this much later.
    Repeat(Time),
    /// The node dies right after it has sent or received the message.
    Kill {
        /// True if the node also loses power.
        power_loss: bool,
        /// The time until it restarts.
        down_for: Time,
    },
}

impl fmt::Display for Trap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Trap { node, message, nth, effect } = self;
        if *message == Trap::DISK_SYNC {
            write!(f, "just before sync {nth} of {node}: ")?;
        } else {
            write!(f, "at message {nth} of type '{message}' from or to {node}: ")?;
        }

        match effect {
            TrapEffect::Lose => write!(f, "lose it"),
            TrapEffect::Delay(time) => write!(f, "delay it by {} ms", time.0 / 1_000),
            TrapEffect::Repeat(time) => write!(f, "repeat it after {} ms", time.0 / 1_000),
            TrapEffect::Kill { power_loss, down_for } => {
                let how = if *power_loss { " --power-loss" } else { "" };
                write!(f, "kill {node}{how}, and restart it after {} ms", down_for.0 / 1_000)
            }
        }
    }
}
