//! Real key-value stores behind the prompt: etcd, Valkey, Redis, and kvsim's own processes.
//!
//! An [`EngineCluster`] is a [`Backend`](kvsim_sim::api::Backend). Either it has started its nodes on this machine, and can
//! break them, or it is connected to nodes that somebody else runs. On those it is a guest, unless they are
//! kvsim's own: there it is the operator. It records every request in a history, except as the operator.
//!
//! | module | purpose |
//! |---|---|
//! | `cluster` | the backend and its traits: requests, the history, failovers, nodes that join and leave |
//! | `workload` | clients that work in the background |
//! | `read_back` | the last read of every key, before a verdict |
//! | `room` | the limit on the load of a guest |
//! | `local` | the nodes on this machine, and their faults |
//! | `process`, `proxy` | their processes; the proxies that cut and delay their links |
//! | `etcd`, `valkey`, `kvsim` | the adapters |
//! | `url`, `tls` | the URL of `--connect`; encrypted connections |
//! | `adapter` | the traits that an adapter implements |
//! | `live` | the client of kvsim's own nodes, and the messages that `server` shares with it |
//!
//! Nothing is retried unseen. An adapter sends a request again only if it knows that the first had no effect.
//!
//! Caveats: nodes on this machine share one clock, one disk and its cores, and all their traffic passes a proxy.
//!
//! Tests: `tests/integration/engines.rs` runs the real programs. The `tests` beside the files need none.

mod adapter;
mod cluster;
mod etcd;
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

    /// Every store on which kvsim is a guest has one.
    fn footprint(self) -> Option<&'static Footprint> {
        match self {
            EngineKind::Etcd => Some(&etcd::FOOTPRINT),
            EngineKind::Valkey | EngineKind::Redis => Some(&valkey::FOOTPRINT),
            EngineKind::Kvsim => None,
        }
    }
}

/// Checks that a text is the prefix of a session's own keys, such as `kvsim:0123abcd:`. No other keys may be removed.
pub(crate) fn parse_prefix(text: &str) -> Result<String, &'static str> {
    let number = text.strip_prefix("kvsim:").and_then(|rest| rest.strip_suffix(':'));
    if number.is_some_and(|number| number.len() == 8 && number.bytes().all(|digit| digit.is_ascii_hexdigit())) {
        Ok(text.to_owned())
    } else {
        Err("expected the prefix that a session has shown in its first line, such as kvsim:0123abcd:")
    }
}
