//! The text of each [`Error`].

use super::outcome::APPOINTMENT_CAVEAT;
use super::{Absence, Error, describe_absences};
use crate::types::prose::{is_or_are, list};
use crate::types::{Version, escape};

/// Says what happened, without the code.
#[expect(clippy::too_many_lines, reason = "one arm for each variant")]
pub(super) fn describe(error: &Error) -> String {
    match error {
        // Nodes and zones.
        Error::UnknownNode { label, .. } => format!("there is no node named '{label}'"),
        Error::UnknownZone { zone, .. } => format!("there is no zone named '{zone}'"),
        Error::NoZones => "this cluster has no zones".to_owned(),
        Error::NodeExists { label } => format!("{label} already exists"),
        Error::NoNodes => "the cluster has no nodes".to_owned(),
        Error::NodeDown { label } => format!("{label} is down"),
        Error::NodeUp { label } => format!("{label} is already up"),
        Error::NodePaused { label } => format!("{label} is paused"),
        Error::NotPaused { label } => format!("{label} is not paused"),
        Error::TwoSides { label } => format!("{label} is on both sides of the partition"),
        Error::NodeGivenUp { label, leavers } if leavers.is_empty() => {
            format!("{label} has left the ring")
        }
        Error::NodeGivenUp { label, .. } => format!(
            "{label} is being removed by force, and must not run again because it could elect a \
             second leader or serve old data"
        ),

        // Requests.
        Error::CorruptTransaction => {
            "a key is blocked by a transaction whose record is corrupt".to_owned()
        }
        Error::NotANumber { key } => format!("the value of '{key}' is not a 64-bit integer"),
        Error::Overflow { key, number, by } => {
            format!("'{key}' is {number}, and adding {by} would overflow a 64-bit integer")
        }
        Error::ConditionFailed { key, found } => {
            let state = match found {
                // Not every store has versions.
                Some((value, Version::ZERO)) => format!("is '{}'", escape::abbreviated(value)),
                Some((value, version)) => {
                    format!("is '{}' (version {version})", escape::abbreviated(value))
                }
                None => "has no value".to_owned(),
            };
            format!("the condition does not hold: '{key}' {state}")
        }
        Error::Contended { may_have_written: true } => {
            format!("the write conflicted with newer versions of the key; {MAY_TAKE_EFFECT}")
        }
        Error::Contended { may_have_written: false } => {
            "the request timed out waiting for other updates of the key".to_owned()
        }
        Error::NoQuorum { needed, reachable, missing, .. } => {
            format!("no quorum: {}", too_few_reachable(*needed, *reachable, missing))
        }
        Error::NoMajority { of, needed, reachable, missing, .. } => {
            format!("no quorum for {of}: {}", too_few_reachable(*needed, *reachable, missing))
        }
        Error::WriteTimeout { needed, acks, missing } => {
            let shortfall = too_few_responded(*needed, acks.len(), missing);
            format!("the write timed out: {shortfall}; {MAY_TAKE_EFFECT}")
        }
        Error::ReadTimeout { needed, acks, missing } => {
            format!("the read timed out: {}", too_few_responded(*needed, acks.len(), missing))
        }
        Error::ReplicaDisks { is_write, needed, acks, missing, .. } => {
            let shortfall = too_few_responded(*needed, acks.len(), missing);
            if *is_write {
                format!("the write was not confirmed: {shortfall}; {MAY_TAKE_EFFECT}")
            } else {
                format!("the read failed: {shortfall}")
            }
        }
        Error::WriteUnanswered { asked } => {
            format!("the write was not confirmed: {asked}; {MAY_TAKE_EFFECT}")
        }
        Error::NoNodeAnswered { asked, .. } => asked.clone(),
        Error::CommitUnknown { missing } => format!(
            "the transaction may or may not have committed{}, so starting it over could apply it \
             twice",
            reasons(missing)
        ),
        Error::DiskFull { nodes } => format!("the disk is full on {}", list(nodes)),
        Error::NotServing { why } => format!("the node is not accepting requests: {why}"),
        Error::Busy { in_flight } => {
            format!("the limit of {in_flight} operations in flight has been reached")
        }

        // Ring changes that did not begin.
        Error::LeavingNodeDown { label } => {
            format!("{label} is down, so it cannot hand over its data")
        }
        Error::LeavingNodeSuspect { label } => {
            format!("{label} does not respond, but has not been marked as dead yet")
        }
        Error::LeavingNodeUp { label } => {
            format!("{label} is up, and only nodes that are down can be removed together")
        }
        Error::LeavingNodeUnheard { label } => {
            format!("the leader cannot reach {label}, so {label} cannot hand over its data")
        }
        Error::LastCopy { label, keys } => {
            let noun = if *keys == 1 { "key" } else { "keys" };
            format!("{label} is the last node and holds {keys} {noun}")
        }
        Error::NoLeader(reason) => format!("there is no leader: {}", reason.why),
        Error::NoVoterStays { staying } => {
            format!("none of the remaining nodes ({}) could vote for a leader", list(staying))
        }
        Error::NoMemberStays { label } => {
            format!("{label} is down, and a forced removal needs a member that remains")
        }
        Error::ChangeForgotten { gone } if gone.is_empty() => {
            "no log has the last ring change any more".to_owned()
        }
        Error::ChangeForgotten { gone } => {
            format!("the last ring change is known only to {}", list(gone))
        }
        Error::ChangeInProgress { percent, awaited } if awaited.is_empty() => {
            format!("another ring change is in progress ({percent}% done)")
        }
        Error::ChangeInProgress { percent, awaited } => {
            format!("another ring change ({percent}% done) is waiting for {}", list(awaited))
        }
        Error::ClearNeedsNode { label } => {
            format!("deleting all data needs every node, but {label} does not respond")
        }

        // Ring changes that are unfinished.
        Error::RemovalBegun(cause) => format!(
            "{}; the removal may have begun, so do not start its nodes again",
            describe(cause)
        ),
        Error::VotersAppointed(cause) => {
            format!("{}; new voters were appointed, so {APPOINTMENT_CAVEAT}", describe(cause))
        }
        Error::LeaderSteppedDown => {
            "the leader has stepped down, and the next one will resume the change or roll it back"
                .to_owned()
        }
        Error::ChangeUnfinished { percent } => {
            format!("the ring change is {percent}% done, and continues in the background")
        }
        Error::ChangeBlocked { nodes, percent } => {
            format!("the ring change is stuck at {percent}% because {}", describe_absences(nodes))
        }
        Error::ChangeHasNoLeader { percent, reason } => format!(
            "the ring change is stuck at {percent}% until a leader is elected: {}",
            reason.why
        ),
        Error::ClearUnconfirmed { label } => format!(
            "{label} did not confirm the deletion of all data; it may still take effect, and \
             delete later writes too"
        ),

        // Ring changes that were rolled back.
        Error::ChangeLost { leader } => {
            format!("{leader} lost its leadership, so the ring change did not take effect")
        }
        Error::ChangeAborted { label } => format!("{label} does not respond, {ROLLED_BACK}"),
        Error::ChangeOverloaded { label } => format!("{label} is overloaded, {ROLLED_BACK}"),
        Error::ReceiverDown { label, .. } => {
            format!("{label} is down too, so the ring is unchanged")
        }
        Error::ReceiverNotRestored { label } => {
            format!("{label} has lost data and has not been restored yet, {ROLLED_BACK}")
        }
        Error::ReceiverRecovering { label, awaited } => format!(
            "{label} has lost data and cannot be restored until {} {} up, {ROLLED_BACK}",
            list(awaited),
            is_or_are(awaited.len())
        ),

        // Settings and misuse.
        Error::Unsupported { what, on, .. } => format!("{what} is not available on {on}"),
        Error::Setting { setting, given, least, most } => {
            format!("{setting} must be from {least} to {most}, not {given}")
        }
        Error::Forked => "this process is a fork of the one that opened the store".to_owned(),
        Error::EmptyPath => "the directory path is empty".to_owned(),
        Error::NoNodeAddress => "the joining node's address is not on this machine".to_owned(),

        Error::Limit(_) | Error::Outage(_) | Error::Storage(_) | Error::External(_) => {
            error.diagnostic().message
        }
    }
}

fn too_few_reachable(needed: usize, reachable: usize, missing: &[(String, Absence)]) -> String {
    let verb = if reachable > 1 { "are reachable" } else { "is reachable" };
    too_few(needed, reachable, verb, missing)
}

fn too_few_responded(needed: usize, acks: usize, missing: &[(String, Absence)]) -> String {
    too_few(needed, acks, "responded", missing)
}

/// Returns a phrase such as `2 replicas are needed, but only 1 responded (node2 is down)`.
fn too_few(needed: usize, count: usize, verb: &str, missing: &[(String, Absence)]) -> String {
    let replicas = |count| if count == 1 { "replica" } else { "replicas" };
    let reasons = reasons(missing);
    if count >= needed {
        return format!("{count} {} {verb}, but {NOT_ALL_COUNT}{reasons}", replicas(count));
    }

    let few = if count == 0 { "none".to_owned() } else { format!("only {count}") };
    format!("{needed} {} {} needed, but {few} {verb}{reasons}", replicas(needed), is_or_are(needed))
}

/// Returns ` (node2 is down)`, or an empty string if no replica is missing.
fn reasons(missing: &[(String, Absence)]) -> String {
    if missing.is_empty() { String::new() } else { format!(" ({})", describe_absences(missing)) }
}

/// Explains why enough responses may still not form a quorum.
const NOT_ALL_COUNT: &str =
    "a value is still missing, an update is competing for the key, or a ring change needs more";
/// A write that survives in a hint or on a single replica can surface at any time.
const MAY_TAKE_EFFECT: &str =
    "it may still take effect, so retry only if it is safe to apply twice";
const ROLLED_BACK: &str = "so the ring change was rolled back";
