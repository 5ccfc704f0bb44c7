//! The hints for a conditional write or an increment. Unlike a plain write, these must not simply be sent again.
//!
//! A conditional write is repeated with its condition, which the first attempt has used up if it took effect.
//!
//! An increment has no condition, so its first attempt must be settled instead. A coordinator sends an accept only after
//! a majority has stored its ballot, and only before its deadline. So a get at a majority that begins after the deadline
//! meets that ballot, and answers only when the increment is accepted or outvoted for good. The deadline has
//! passed if the coordinator has answered; otherwise it is at most one timeout after the client has closed its connection.
//!
//! Tests: `tests/integration/cluster/late_effects.rs` and `tests/integration/processes/late_effects.rs` follow the hints.

use super::{Error, disk_remedy, first_remedy, node_remedy};
use crate::types::KeyChange;

impl Error {
    /// Replaces a hint that is right only for a plain write by the one for `change`.
    ///
    /// A relayed error keeps its hint: it comes from a node that has done this already, or from another store.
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
            Error::WriteUnanswered { .. } if is_increment => "wait as long as --timeout, then ".to_owned(),
            Error::WriteUnanswered { .. } | Error::Contended { may_have_written: true } => String::new(),
            _ => return self,
        };
        let repeat = if is_increment {
            "settle it by a get with --consistency quorum; repeat the incr only if that value lacks it; if others write the \
             key too, the value cannot tell (kvsim guide updates)"
        } else {
            "repeat it with the same condition; if that fails, the first attempt may be the cause"
        };
        Error::Relayed(self.diagnostic().hint(format!("it can still take effect: {first}{repeat}")))
    }
}
