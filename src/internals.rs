//! The private modules, for `main.rs`, `tests/` and `benches/`. They may change at any time.

#![allow(missing_docs, reason = "each module has the docs of the one that it mirrors")]

#[cfg(feature = "cli")]
pub mod cli {
    pub use crate::cli::*;
}

#[cfg(feature = "cli")]
pub mod command {
    pub use crate::command::*;
}

#[cfg(feature = "cli")]
pub mod demo {
    pub use crate::shell::demo::*;
}

pub mod embedded {
    pub use crate::embedded::*;
}

#[cfg(feature = "cli")]
pub mod history {
    pub use crate::history::*;
}

pub mod node {
    pub use crate::node::*;
}

pub mod protocol {
    pub use crate::protocol::*;
}

#[cfg(feature = "cli")]
pub mod remote {
    pub use crate::remote::*;
}

#[cfg(feature = "cli")]
pub mod rig {
    pub use crate::api::recording::RecordedEvent;
    pub use crate::cluster::check::ack_history::{AckHistory, UnsyncedLoss};
    pub use crate::cluster::check::disks::written_promises;
    pub use crate::cluster::check::rules::election::{VoterPromises, check_elected};
    pub use crate::cluster::check::rules::membership::{GroundTruth, MemberBelief, MembershipChecker};
    pub use crate::cluster::check::rules::moves::wrong_step;
    pub use crate::cluster::check::rules::values::{UNWRITTEN_ENTRY, WRITTEN_ENTRY};
    pub use crate::cluster::check::rules::{
        Finding, Holds, asked, is_majority, needed, sentence, shortfall, shown, shown_version, violation,
    };
    pub use crate::cluster::check::truth::{believed, is_removed, promises_in_memory};
    pub use crate::cluster::observers::Observer;
    pub use crate::cluster::rig::Rig;
    pub use crate::cluster::view::WorldView;
    pub use crate::cluster::world::clients::PendingClient;
    pub use crate::cluster::world::event::SimEvent;
    pub use crate::cluster::world::host::HostProcess;
    pub use crate::cluster::world::observation::{ChangeKind, Crash, Observation};
}

#[cfg(feature = "cli")]
pub mod shell {
    pub use crate::shell::*;
}

pub mod storage {
    pub use crate::storage::*;
}

pub mod topology {
    pub use crate::ring::topology::*;
}

pub mod types {
    pub use crate::types::*;
}

#[cfg(feature = "cli")]
pub use crate::cluster::record::explain::EVENT_KINDS;
pub use crate::named_enum;
pub use crate::ring::naive::NaiveRing;
