//! Tips on what to try next, shown at the interactive prompt. They are not part of the response.

use kvsim_core::protocol::hlc::MAX_AHEAD;
use kvsim_core::types::Duration;
use kvsim_sim::api::workload::KEY_PREFIX;
use kvsim_sim::api::{AdminResult, DiskFault, Fault, Preset, WriteReport, is_client_key};

use crate::command::numbers::duration_literal;
use crate::command::response::{NodeResult, PutResponse, Response};

/// A suggestion. A session shows only the first tip of each subject.
#[derive(Debug)]
pub(crate) struct Tip {
    pub subject: &'static str,
    /// The suggestion. Each command in it works on the cluster as it is.
    pub text: String,
}

impl Tip {
    fn new(subject: &'static str, text: impl Into<String>) -> Tip {
        Tip { subject, text: text.into() }
    }
}

/// Returns the tip that goes with the response of a simulated cluster, if there is one.
pub(crate) fn tip(response: &Response) -> Option<Tip> {
    match response {
        Response::Put(PutResponse { report, .. }) if is_client_key(&report.key) => {
            let text = format!(
                "'{KEY_PREFIX}' is reserved for `clients`, so `keys` and `dump` skip this key"
            );
            Some(Tip::new("client key", text))
        }
        Response::Put(PutResponse { ttl: Some(ttl), .. }) => {
            let text = match quick_advance(*ttl) {
                Some(advance) => format!("run {advance} to let the key expire"),
                None => "try a short TTL and `advance` to see a key expire".to_owned(),
            };
            let text = format!("time stands still between commands, so {text}");
            Some(Tip::new("ttl", text))
        }
        Response::Put(PutResponse { report, .. }) => put_tip(report),
        Response::Admin(result) => ring_change_tip(result),
        Response::Show(stats) if stats.keys == 0 && !stats.nodes.is_empty() => {
            Some(Tip::new("fill", "`fill 1000` writes a thousand keys"))
        }
        Response::Ring { ring, tokens: false, .. } if !ring.tokens.is_empty() => {
            Some(Tip::new("ring", "each mark shows the node that owns that point of the ring"))
        }
        Response::Killed { node, .. } => {
            let text = format!(
                "`advance 10s` lets the others notice, and `restart {node}` brings it back"
            );
            Some(Tip::new("kill", text))
        }
        Response::EachNode { zone: Some(zone), results, .. } if results.iter().all(is_killed) => {
            let text = format!(
                "`show` counts the keys without a quorum, and `restart zone:{zone}` ends the outage"
            );
            Some(Tip::new("kill zone", text))
        }
        Response::ClientsStarted { options, .. } => Some(clients_tip(options.duration)),
        Response::ClientsEnded(report) if report.options.preset == Some(Preset::Counter) => {
            let text = "`help update` explains lost updates, and `--workload incr` avoids them";
            Some(Tip::new("counter", text))
        }
        // The report has `stale` only if the cluster is simulated, and `drops` only if its nodes
        // had a capacity.
        Response::ClientsEnded(report) if report.stale.is_some() && report.drops.is_none() => {
            let text = "nodes never get busy until you limit them, as with `config capacity 1000`";
            Some(Tip::new("capacity", text))
        }
        Response::Faulted(report) if report.is_on => fault_tip(&report.fault),
        _ => None,
    }
}

/// Returns the command that lets `duration` pass, unless that keeps the user waiting. Every
/// heartbeat is simulated, so a month takes minutes.
pub(crate) fn quick_advance(duration: Duration) -> Option<String> {
    let is_quick = duration <= Duration::from_secs(3_600);
    is_quick.then(|| format!("`advance {}`", duration_literal(duration)))
}

fn ring_change_tip(result: &AdminResult) -> Option<Tip> {
    match result {
        AdminResult::Added(report) if report.is_counted() && report.copies < FEW_COPIES => {
            let text = "run `fill 1000` before the next `addnode`, to see how few keys move";
            Some(Tip::new("join", text))
        }
        // The response has compared the change with hash mod N.
        AdminResult::Added(report) | AdminResult::Removed(report)
            if report.new_primaries.is_some() =>
        {
            let text =
                "`help vnode` explains virtual nodes, and `help hashing` explains hash mod N";
            Some(Tip::new("ring change", text))
        }
        _ => None,
    }
}

/// Says how far to advance time for clients that run for `duration`.
fn clients_tip(duration: Duration) -> Tip {
    // With a fixed duration, allow time for the last requests to finish.
    let wait = if duration == Duration::MAX {
        Duration::from_secs(5)
    } else {
        duration + Duration::SECOND
    };
    let wait = duration_literal(wait);
    Tip::new(
        "clients",
        format!("clients work only while time passes, so run `advance {wait}` or `watch`"),
    )
}

fn is_killed(node: &NodeResult) -> bool {
    matches!(node.result, Ok(Response::Killed { .. } | Response::PowerLost { .. }))
}

/// Explains the node in the heading `[node1] PUT apple`, and why the put did not wait for all
/// replicas. Returns `None` if it did wait for all, or if a replica had a problem.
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
            let name = sides.iter().min_by_key(|side| side.len())?.first()?;
            ("partition", format!("try `put apple red --via {name}`"))
        }
        Fault::Drop { .. } => {
            ("drop", "`explain put apple red` shows lost messages being sent again".to_owned())
        }
        Fault::Duplicate { .. } => ("duplicate", "try `explain put apple red`".to_owned()),
        Fault::Latency(_) => ("latency", "try `explain get apple`".to_owned()),
        Fault::Slow { .. } => {
            ("slow", "try `put apple red` with and without `--consistency all`".to_owned())
        }
        // Clocks follow a version that is ahead of their time only up to `MAX_AHEAD`.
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
