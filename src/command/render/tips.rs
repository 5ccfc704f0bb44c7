//! Tips on what to try next, shown at the interactive prompt. They are not part of the response.

use kvsim_core::protocol::hlc::MAX_AHEAD;
use kvsim_core::types::Duration;
use kvsim_sim::api::{AdminResult, DiskFault, Fault, WriteReport};

use super::ring::MAX_TOKENS;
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
                "time stands still between commands, so run `advance {}` to let the key expire",
                duration_literal(*ttl)
            ),
        ),
        Response::Put(PutResponse { report, .. }) => return put_tip(report),
        Response::Admin(AdminResult::Added(report))
            if report.is_counted() && report.copies < FEW_COPIES =>
        {
            (
                "join",
                "run `fill 1000` before the next `addnode`, to see how few keys move".to_owned(),
            )
        }
        Response::Admin(AdminResult::Added(report) | AdminResult::Removed(report))
            if report.new_primaries.is_some() =>
        {
            (
                "ring change",
                "`help vnode` explains virtual nodes, and `help hashing` explains hash mod N"
                    .to_owned(),
            )
        }
        Response::Show(stats) if stats.keys == 0 && !stats.nodes.is_empty() => {
            ("fill", "`fill 1000` writes a thousand keys".to_owned())
        }
        Response::Ring { ring, tokens: false, .. } if ring.tokens.len() > MAX_TOKENS => {
            ("ring", "to see every virtual node, start `kvsim --ephemeral --vnodes 2`".to_owned())
        }
        Response::Killed { node, .. } => (
            "kill",
            format!("`advance 10s` lets the others notice, and `restart {node}` brings it back"),
        ),
        Response::Zone { zone, results, .. } if results.iter().all(is_killed) => (
            "kill zone",
            format!(
                "`show` counts the keys without a quorum, and `restart zone:{zone}` ends the outage"
            ),
        ),
        Response::ClientsStarted { options, .. } => {
            // Allow time for the last requests to finish. `ycsb-load` has no fixed duration.
            let long_enough = if options.duration == Duration::MAX {
                Duration::from_secs(60)
            } else {
                options.duration + Duration::SECOND
            };
            (
                "clients",
                format!(
                    "clients work only while time passes, so run `advance {}`",
                    duration_literal(long_enough)
                ),
            )
        }
        // Only the clients of a simulated cluster count stale reads.
        Response::ClientsEnded(report)
            if report.stale.is_some() && report.total.busiest.is_none() =>
        {
            (
                "capacity",
                "nodes never get busy until you limit them, as with `config capacity 1000`"
                    .to_owned(),
            )
        }
        Response::Faulted(report) if report.is_on => return fault_tip(&report.fault),
        _ => return None,
    };
    Some(Tip { subject, text })
}

fn is_killed(node: &NodeResult) -> bool {
    matches!(node.result, Ok(Response::Killed { .. } | Response::PowerLost { .. }))
}

/// Explains the node in brackets, and the quorum.
fn put_tip(report: &WriteReport) -> Option<Tip> {
    let primary = report.replicas.first()?;
    let is_healthy =
        report.unreachable.is_empty() && report.hinted.is_empty() && report.acks.contains(primary);
    if !is_healthy || report.acks.len() >= report.replicas.len() {
        return None;
    }

    let text = format!(
        "{primary} is the first of this key's {} replicas, and the put was acknowledged as soon \
         as {} of them had stored it",
        report.replicas.len(),
        report.acks.len(),
    );
    Some(Tip { subject: "put", text })
}

/// Returns a command that shows the fault, and the command that ends it.
fn fault_tip(fault: &Fault) -> Option<Tip> {
    let (subject, text) = match fault {
        Fault::Partition { sides, .. } => {
            let node = sides.iter().min_by_key(|side| side.len())?.first()?;
            ("partition", format!("try `put apple red --via {node}`"))
        }
        Fault::Drop { .. } => {
            ("drop", "`explain put apple red` shows lost messages being sent again".to_owned())
        }
        Fault::Duplicate { .. } => ("duplicate", "try `explain put apple red`".to_owned()),
        Fault::Latency(_) => ("latency", "try `explain get apple`".to_owned()),
        Fault::Slow { .. } => {
            ("slow", "try `put apple red` with and without `--consistency all`".to_owned())
        }
        Fault::Skew { us, .. } if us.unsigned_abs() <= MAX_AHEAD.as_micros() => {
            ("skew", "`lesson 15` shows how a wrong clock can lose writes".to_owned())
        }
        Fault::Skew { node, .. } => {
            ("large skew", format!("try `put apple red --via {node}; show apple --verbose`"))
        }
        Fault::Pause { node } => ("pause", format!("try `put apple red --via {node}`")),
        Fault::ScheduledKill { .. } => {
            ("kill at", "add or remove a node, then try `events`".to_owned())
        }
        Fault::Disk { fault: Some(DiskFault::Slow), .. } => {
            ("slow disk", "try `explain put apple red`".to_owned())
        }
        Fault::Disk { .. } => ("disk", "try `fill 100; nodes`".to_owned()),
    };
    Some(Tip { subject, text: text + " (`heal` ends the fault)" })
}

/// With fewer copies than this, a join shows little of how they spread.
const FEW_COPIES: u64 = 100;
