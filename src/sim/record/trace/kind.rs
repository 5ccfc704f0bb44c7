//! The kinds of events in the trace. Their positions are hashed, so reordering them changes the
//! hash of every seed.

use kvsim_core::types::named_enum;

named_enum! {
    /// The kind of an event, control plane first. Its position in this list feeds the event hash.
    #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
    pub enum EventKind {
        Meet = "meet",
        Suspect = "suspect",
        Refuted = "refuted",
        Dead = "dead",
        Return = "return",
        Raise = "raise",
        Left = "left",
        Removed = "removed",
        Elect = "elect",
        Depose = "depose",
        Stage = "stage",
        Change = "change",
        Open = "open",
        Add = "add",
        Remove = "remove",
        Stop = "stop",
        Kill = "kill",
        Restart = "restart",
        Fault = "fault",
        Heal = "heal",
        Start = "start",
        Phase = "phase",
        Answer = "answer",
        Replan = "replan",
        Hint = "hint",
        Send = "send",
        Deliver = "deliver",
        Local = "local",
        Drop = "drop",
        Cut = "cut",
        Duplicate = "duplicate",
        Commit = "commit",
        Upkeep = "upkeep",
    }
}

impl EventKind {
    /// Returns what the node does in such an event.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Meet => "learns of a new member",
            Self::Suspect => {
                "suspects a member: its phi has reached the limit, or another node suspects it"
            }
            Self::Refuted => "learns that a suspected member is alive",
            Self::Dead => "declares a member dead: it was suspected and stayed silent",
            Self::Return => "learns that a member declared dead is up again",
            Self::Raise => "learns that it is suspected, and raises its incarnation to refute that",
            Self::Left => "learns that a member is leaving",
            Self::Removed => "learns that a node was permanently removed",
            Self::Elect => "is elected leader for a term",
            Self::Depose => "steps down: there is a new leader, or no majority answers",
            Self::Stage => "is the first to learn that a stage of a ring change is committed",
            Self::Change => {
                "finishes or takes over a ring change or a background task, or appoints voters"
            }
            Self::Open => "recovers from its log when the cluster is opened",
            Self::Add => "is created, with the given number of tokens",
            Self::Remove => "begins to leave the ring",
            Self::Stop => "has left the ring and stops",
            Self::Kill => "is killed, or loses power",
            Self::Restart => "restarts, after reading the given number of log records",
            Self::Fault => "gets a fault (some faults affect all nodes)",
            Self::Heal => "has a fault cleared (some faults affect all nodes)",
            Self::Start => "coordinates an operation",
            Self::Phase => "begins a phase of a transaction",
            Self::Answer => "answers the client",
            Self::Replan => "replans an operation for a newer topology",
            Self::Hint => {
                "stores a hint for a replica that missed a write, or delivers or drops a hint"
            }
            Self::Send => "sends a message",
            Self::Deliver => "receives a message",
            Self::Local => "sends a message to itself",
            Self::Drop => "misses a message that was dropped",
            Self::Cut => "misses a message because of a partition",
            Self::Duplicate => "sends a message that arrives twice",
            Self::Commit => "has written or synced a batch of writes, and replies",
            Self::Upkeep => "does background work: fsync and compaction",
        }
    }

    /// Returns true for the kinds that every operation causes.
    pub(super) fn is_routine(self) -> bool {
        matches!(
            self,
            Self::Start | Self::Answer | Self::Commit | Self::Send | Self::Deliver | Self::Local
        )
    }
}
