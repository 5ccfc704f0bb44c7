//! Traps: faults triggered by one chosen message or fsync.

use std::fmt;

use kvsim_core::types::Duration;

use crate::api::MessageKind;

/// A fault that strikes once, at a chosen message or fsync: "kill node2 at its second `vote`".
///
/// Random faults hardly ever hit the few microseconds between two control messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Trap {
    /// The node that sends or receives the message, or that runs the fsync.
    pub node: String,
    /// The event that the trap waits for.
    pub event: TrapEvent,
    /// The position of the event among those of its type, counted from 1.
    pub nth: u32,
    /// The fault that strikes.
    pub effect: TrapEffect,
}

/// An event that a [`Trap`] can wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrapEvent {
    /// A message of this type.
    Message(MessageKind),
    /// A commit that fsyncs the node's WAL. A kill takes effect just before the fsync completes.
    DiskSync,
}

/// The effect of a [`Trap`]. At an fsync, only `Kill` does anything.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TrapEffect {
    /// The message is lost.
    Lose,
    /// The message arrives this much later.
    Delay(Duration),
    /// The message arrives this long after its receiver has entered a later term; or else when the
    /// faults end.
    Hold(Duration),
    /// The message arrives a second time, this much later.
    Repeat(Duration),
    /// The node dies right after it has sent or received the message, or as the fsync ends.
    Kill {
        /// True if the node also loses power.
        power_loss: bool,
        /// The time until it restarts.
        down_for: Duration,
    },
}

/// The fate of a message that has passed the traps.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TrapFate {
    /// It arrives after this delay.
    Arrives(Duration),
    Lost,
    /// See [`TrapEffect::Hold`].
    Held(Duration),
}

impl fmt::Display for Trap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Trap { node: name, event, nth, effect } = self;
        match event {
            TrapEvent::DiskSync => write!(f, "just before sync {nth} of {name}: ")?,
            TrapEvent::Message(kind) => {
                write!(f, "at message {nth} of type '{}' from or to {name}: ", kind.name())?
            }
        }

        match effect {
            TrapEffect::Lose => write!(f, "lose it"),
            TrapEffect::Delay(time) => write!(f, "delay it by {} ms", time.as_micros() / 1_000),
            TrapEffect::Hold(time) => {
                write!(f, "hold it until {} us into its receiver's next term", time.as_micros())
            }
            TrapEffect::Repeat(time) => {
                write!(f, "repeat it after {} ms", time.as_micros() / 1_000)
            }
            TrapEffect::Kill { power_loss, down_for } => {
                let how = if *power_loss { " --power-loss" } else { "" };
                write!(
                    f,
                    "kill {name}{how}, and restart it after {} ms",
                    down_for.as_micros() / 1_000
                )
            }
        }
    }
}
