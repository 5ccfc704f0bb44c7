//! Real key-value stores behind the prompt: etcd, Valkey, Redis, and kvsim's own processes.
//!
//! An [`EngineCluster`] is a [`Backend`](kvsim_sim::api::Backend). It either starts a *local*
//! cluster, where it can inject faults, or connects to an *external* one. On external kvsim nodes
//! it acts as the *operator*; on any other external store it is a *guest* with limited rights.
//! Every request is recorded in a history, except in operator mode.
//!
//! | module | purpose |
//! |---|---|
//! | `cluster` | the backend and its traits: requests, the history, failovers, joins and removals |
//! | `workload` | background clients |
//! | `read_back` | the final read of every key, before a verdict |
//! | `room` | a guest's space quota |
//! | `local` | the nodes on this machine, and their faults |
//! | `process`, `proxy` | their processes; the proxies that cut and delay their links |
//! | `file_limit` | the limit of open files, which the proxies and `server` raise |
//! | `etcd`, `valkey`, `kvsim` | the adapters |
//! | `url`, `tls` | the URL of `--connect`; encrypted connections |
//! | `adapter` | the traits that an adapter implements |
//! | `live` | the client of kvsim's own nodes, and the messages that `server` shares with it |
//!
//! There are no hidden retries. An adapter resends a request only if it knows that the first
//! attempt had no effect.
//!
//! Caveats: local nodes share one clock, disk and CPU, and all their traffic passes through a
//! proxy.
//!
//! Tests: `tests/integration/engines.rs` runs the real stores. The unit tests need none installed.

mod adapter;
mod cluster;
mod etcd;
pub(crate) mod file_limit;
mod kvsim;
pub(crate) mod live;
mod local;
mod process;
mod proxy;
mod read_back;
mod room;
#[cfg(feature = "tls")]
mod tls;
mod url;
mod valkey;
mod workload;

use self::adapter::Engine;
pub(crate) use self::cluster::PutMode;
pub use self::cluster::{EngineCluster, EngineSettings};
pub(crate) use self::room::Demand;
use self::room::Footprint;
pub use self::url::EngineUrl;
use kvsim_core::types::named_enum;

named_enum! {
    /// A store that kvsim can start.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    pub enum EngineKind {
        /// etcd 3.4 or later.
        Etcd = "etcd",
        /// Valkey 7.2 or later, in cluster mode.
        Valkey = "valkey",
        /// Redis 7 or later, in cluster mode.
        Redis = "redis",
        /// Processes of `kvsim node`.
        Kvsim = "kvsim",
    }
}

impl EngineKind {
    fn adapter(self) -> &'static dyn Engine {
        match self {
            EngineKind::Etcd => &etcd::Etcd,
            EngineKind::Valkey => &valkey::VALKEY,
            EngineKind::Redis => &valkey::REDIS,
            EngineKind::Kvsim => &kvsim::Kvsim,
        }
    }

    /// Returns the store's space model, or `None` for kvsim's own nodes.
    fn footprint(self) -> Option<&'static Footprint> {
        match self {
            EngineKind::Etcd => Some(&etcd::FOOTPRINT),
            EngineKind::Valkey | EngineKind::Redis => Some(&valkey::FOOTPRINT),
            EngineKind::Kvsim => None,
        }
    }
}

/// Validates a session's key prefix, such as `kvsim:0123abcd:`. Only keys under such a prefix may
/// be removed.
pub(crate) fn parse_prefix(text: &str) -> Result<String, &'static str> {
    let number = text.strip_prefix("kvsim:").and_then(|rest| rest.strip_suffix(':'));
    if let Some(number) = number
        && number.len() == 8
        && number.bytes().all(|digit| digit.is_ascii_hexdigit())
    {
        Ok(text.to_owned())
    } else {
        Err("expected the prefix from the first line of a session, such as `kvsim:0123abcd:`")
    }
}
