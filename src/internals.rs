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
    pub use crate::cluster::rig::{Rig, WorldView, violation};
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
