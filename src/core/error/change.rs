//! Error hints for conditional writes and increments, which unlike plain writes cannot be retried
//! blindly.
//!
//! A conditional write is retried with the same condition, which no longer holds if the first
//! attempt took effect.
//!
//! An increment has no condition, so the client must first learn its outcome. A coordinator sends
//! an accept only after a majority has stored its ballot, and only before its deadline. A quorum
//! get that starts after the deadline therefore sees the ballot, and returns only once the
//! increment is accepted or permanently outvoted. The deadline has passed once the coordinator
//! responds, or at most one timeout after the client disconnects.
//!
//! Tests: `tests/integration/cluster/late_effects.rs` and
//! `tests/integration/processes/late_effects.rs` follow the hints.

use super::{Error, disk_remedy, first_remedy, node_remedy};
use crate::types::KeyChange;

impl Error {
    /// Replaces a hint meant for plain writes with one that is safe for `change`.
    ///
    /// A relayed error keeps its hint: it comes from a node that has done this already, or from
    /// another store.
    #[doc(hidden)]
    pub fn with_hint_for(self, change: &KeyChange) -> Error {
        let is_increment = matches!(change, KeyChange::Increment(_));
        let first = match &self {
            Error::NoQuorum { reachable, missing, remedy, .. } if *reachable <= missing.len() => {
                let hint = format!(
                    "{}: this needs a majority at every consistency level",
                    node_remedy(missing, remedy.as_deref())
                );
                return Error::Relayed(self.diagnostic().hint(hint));
            }
            Error::WriteTimeout { missing, remedy, .. } => first_remedy(missing, remedy.as_deref()),
            Error::ReplicaDisks { is_write: true, is_full, failed, remedy, .. } => {
                format!("{}, then ", disk_remedy(*is_full, failed, remedy.as_deref()))
            }
            Error::WriteUnanswered { .. } if is_increment => {
                "wait as long as --timeout, then ".to_owned()
            }
            Error::WriteUnanswered { .. } | Error::Contended { may_have_written: true } => {
                String::new()
            }
            _ => return self,
        };
        let repeat = if is_increment {
            "resolve it by a get with --consistency quorum; repeat the incr only if it was not \
             applied; if others write the key too, the value is inconclusive (kvsim guide updates)"
        } else {
            "repeat it with the same condition; if that fails, the first attempt may be the cause"
        };
        Error::Relayed(self.diagnostic().hint(format!("it can still take effect: {first}{repeat}")))
    }
}
