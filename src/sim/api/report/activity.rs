//! A summary of what the nodes did on their own while time passed.

use kvsim_core::protocol::hints::HintOutcome;
use kvsim_core::types::Time;

/// One line of the summary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Activity {
    /// The time of the last event that the line covers.
    pub at: Time,
    /// What happened.
    pub kind: ActivityKind,
}

/// Events of one kind, merged. Nodes appear in the order in which they joined.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ActivityKind {
    /// The failure detectors of the `observers` changed their `belief` about `nodes`.
    Detected { belief: Belief, observers: Detectors, nodes: Vec<String> },
    /// `leader` won the last of this many `elections`.
    Elected { leader: String, elections: u64 },
    /// The leader stepped down, and no node has been elected since.
    SteppedDown { leader: String },
    /// This many hints for the `targets` were delivered, or have expired.
    Hints { outcome: HintOutcome, count: u64, targets: Vec<String> },
    /// Background repair sent this many `versions` to the `targets`.
    Repaired { versions: u64, targets: Vec<String> },
}

/// What a failure detector has come to believe about a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Belief {
    /// It may have failed.
    Suspect,
    /// It has failed.
    Dead,
    /// It was suspected or dead, and is up after all.
    Up,
}

/// The nodes that changed their belief.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Detectors {
    /// Every other node that is running.
    All,
    /// These nodes.
    Named(Vec<String>),
    /// Different nodes for each subject.
    Various,
}
