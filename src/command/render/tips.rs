//! Tips on what to try next, shown at the interactive prompt. They are not part of the response.

use kvsim_core::protocol::hlc::MAX_AHEAD;
use kvsim_core::types::Duration;
use kvsim_sim::api::{AdminResult, DiskFault, Fault, WriteReport};

use crate::command::numbers::duration_literal;
use crate::command::response::{NodeResult, PutResponse, Response};

/// A suggestion, which a session shows once.
#[derive(Debug)]
pub(crate) struct Tip {
    /// Tips with the same subject count as one.
    pub subject: &'static str,
    /// The suggestion. Each command in it works on the cluster as it is.
    pub text: String,
}

/// Returns the tip that goes with the response of a simulated cluster, if there is one.
pub(crate) fn tip(response: &Response) -> Option<Tip> {
    let (subject, text) = match response {
        Response::Put(PutResponse { ttl: Some(ttl), .. }) => (
            "ttl",
            format!(
                "time stands still between commands; advance {} lets the key expire",
                duration_literal(*ttl)
            ),
        ),
        Response::Put(PutResponse { report, .. }) => return of_put(report),
        Response::Admin(AdminResult::Added(report))
            if report.is_counted() && report.copies < FEW_COPIES =>
        {
            (
                "join",
                "type fill 1000 before the next addnode, to see how few of many keys move"
                    .to_owned(),
            )
        }
        Response::Admin(AdminResult::Added(report) | AdminResult::Removed(report))
            if report.new_primaries.is_some() =>
        {
            (
                "ring change",
                "virtual nodes are a node's positions on the ring that places the keys. \
                 hash mod N is a simpler way to place them, shown only for comparison. See help \
                 vnode and help hashing."
                    .to_owned(),
            )
        }
        Response::Show(stats) if stats.keys == 0 && !stats.nodes.is_empty() => {
            ("fill", "fill 1000 writes a thousand keys".to_owned())
        }
        Response::Killed { node, .. } => (
            "kill",
            format!("advance 5s gives the others time to notice; restart {node} brings it back"),
        ),
        Response::Zone { zone, results, .. } if results.iter().all(is_killed) => (
            "kill zone",
            format!("show counts the keys without a quorum; restart zone:{zone} brings it back"),
        ),
        Response::ClientsStarted { options, .. } => {
            // Allow time for the last requests to finish. `ycsb-load` has no fixed duration.
            let long_enough = if options.duration == Duration::MAX {
                Duration::from_secs(60)
            } else {
                options.duration.plus(Duration::SECOND)
            };
            (
                "clients",
                format!(
                    "they work while virtual time passes: advance {}",
                    duration_literal(long_enough)
                ),
            )
        }
        Response::Faulted(report) if report.is_on => return of_fault(&report.fault),
        _ => return None,
    };
    Some(Tip { subject, text })
}

fn is_killed(node: &NodeResult) -> bool {
    matches!(node.result, Ok(Response::Killed { .. } | Response::PowerLost { .. }))
}

/// Explains the node in brackets, and the quorum.
fn of_put(report: &WriteReport) -> Option<Tip> {
    let primary = report.replicas.first()?;
    let is_healthy =
        report.unreachable.is_empty() && report.hinted.is_empty() && report.acks.contains(primary);
    if !is_healthy || report.acks.len() >= report.replicas.len() {
        return None;
    }

    let text = format!(
        "{primary} is the first of this key's {} replicas. The put was sent to all of them, and \
         was acknowledged when {} had stored it.",
        report.replicas.len(),
        report.acks.len(),
    );
    Some(Tip { subject: "put", text })
}

/// Returns a command that shows the fault, and the command that ends it.
fn of_fault(fault: &Fault) -> Option<Tip> {
    let (subject, text) = match fault {
        Fault::Partition { sides, .. } => {
            let node = sides.iter().min_by_key(|side| side.len())?.first()?;
            ("partition", format!("try put apple red --via {node}"))
        }
        Fault::Drop { .. } => {
            ("drop", "lost messages are sent again: try explain put apple red".to_owned())
        }
        Fault::Duplicate { .. } => ("duplicate", "try explain put apple red".to_owned()),
        Fault::Latency(_) => ("latency", "try explain get apple".to_owned()),
        Fault::Slow { .. } => {
            ("slow", "try put apple red, then the same with --consistency all".to_owned())
        }
        Fault::Skew { us, .. } if us.unsigned_abs() <= MAX_AHEAD.as_micros() => {
            ("skew", "a wrong clock can lose writes: lesson 12 shows how".to_owned())
        }
        Fault::Skew { node, .. } => {
            ("large skew", format!("try put apple red --via {node}, then show apple --verbose"))
        }
        Fault::Pause { node } => ("pause", format!("try put apple red --via {node}")),
        Fault::ScheduledKill { .. } => {
            ("kill at", "add or remove a node, then try events".to_owned())
        }
        Fault::Disk { fault: Some(DiskFault::Slow), .. } => {
            ("slow disk", "try explain put apple red".to_owned())
        }
        Fault::Disk { .. } => ("disk", "try fill 100, then nodes".to_owned()),
    };
    Some(Tip { subject, text: text + "; heal ends the fault" })
}

/// With fewer copies than this, a join shows little of how they spread.
const FEW_COPIES: u64 = 100;
