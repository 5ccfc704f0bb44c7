//! Renders the responses to fault commands.

use std::slice;

use kvsim_core::types::Duration;
use kvsim_core::types::prose::{first_names, list};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::api::{DiskFault, Fault, FaultReport, HealReport, WriteReport};

use super::each_node::{MAX_LISTED, MAX_NAMES};
use super::{TextWriter, metrics};
use crate::command::numbers::{counted, plural, timespan};
use crate::command::wrap::clipped;

/// Shows a fault that was injected, changed or ended.
pub(super) fn faulted(out: &mut TextWriter, report: &FaultReport) {
    let headline = if report.is_on { effect(&report.fault) } else { ended(report) };
    out.lead(&format!("{headline}."));
    if !report.bystanders.is_empty() {
        out.dim(&format!("{} can talk to all sides.", first_names(&report.bystanders, MAX_NAMES)));
    }
}

pub(super) fn healed(out: &mut TextWriter, report: &HealReport) {
    if report.ended.is_empty() {
        out.lead("There is no such fault to end.");
    }
    let faults: Vec<String> =
        report.ended.iter().map(|fault| clipped(&fault.to_string(), MAX_FAULT_COLUMNS)).collect();
    if faults.len() > MAX_LISTED {
        out.line(&format!("Ended {}, such as `{}`.", plural(faults.len(), "fault"), faults[0]));
    } else {
        for fault in faults {
            out.line(&format!("Ended `{fault}`."));
        }
    }

    match &report.conflicts[..] {
        [.., latest] if report.conflict_count > 1 => {
            let conflicts = counted(report.conflict_count, "conflict");
            out.line(&format!("There were {conflicts}, each hiding a write. This is the latest:"));
            metrics::conflicts(out, slice::from_ref(latest));
        }
        conflicts => metrics::conflicts(out, conflicts),
    }
}

/// Says if the protection against wrong clocks has saved a write.
pub(super) fn skew_retry(out: &mut TextWriter, report: &WriteReport) {
    if report.retried_for_skew {
        out.line(
            "A timestamp from the future would have hidden this write, so it was retried with a \
             higher one. Cassandra has no such rule (see `help skew`).",
        );
    }
}

/// Describes a fault that is active.
fn effect(fault: &Fault) -> String {
    match fault {
        Fault::Partition { sides, is_one_way: true } if let [from, to] = &sides[..] => format!(
            "Messages from {} to {} are lost, but the other direction works",
            first_names(from, MAX_NAMES),
            first_names(to, MAX_NAMES)
        ),
        Fault::Partition { sides, .. } => {
            let sides: Vec<String> =
                sides.iter().map(|side| format!("[{}]", names_of(side))).collect();
            format!("The network is split into {}", list(&sides))
        }
        Fault::Drop { percent } => format!("{percent}% of the messages between nodes are lost"),
        Fault::Duplicate { percent } => {
            format!("{percent}% of the messages between nodes arrive twice")
        }
        Fault::Latency(Latency::Constant { ms }) => format!("Messages now take {ms} ms"),
        Fault::Latency(latency) => format!("Message latency is now `{latency}`, in milliseconds"),
        Fault::Slow { node, factor } => {
            format!("The network and disk of {node} are {factor} times slower")
        }
        Fault::Skew { node, us } => {
            let direction = if *us < 0 { "behind" } else { "ahead" };
            format!(
                "The clock of {node} is {} {direction}",
                timespan(Duration::from_micros(us.unsigned_abs()))
            )
        }
        Fault::Pause { node } => format!("{node} is paused, so messages for it wait"),
        Fault::ScheduledKill { node, at, power_loss } => {
            let dies = if *power_loss { "lose power" } else { "die" };
            format!("{node} will {dies} when a ring change reaches the stage `{}`", at.name())
        }
        Fault::Disk { node, fault } => match fault {
            Some(DiskFault::Full) => {
                format!("The disk of {node} is full, so its next write will make it read-only")
            }
            Some(DiskFault::Slow) => format!("The disk of {node} is 100 times slower"),
            Some(DiskFault::Failing) => {
                format!("The disk of {node} will fail its next sync, which stops the node")
            }
            None => format!("The disk of {node} works again"),
        },
    }
}

/// Describes a fault that has ended.
fn ended(report: &FaultReport) -> String {
    match &report.fault {
        Fault::Pause { node } => {
            format!(
                "{node} is running again, and had {} waiting",
                counted(report.waited.unwrap_or(0), "message")
            )
        }
        Fault::Drop { .. } => "Messages are no longer lost at random".to_owned(),
        Fault::Duplicate { .. } => "Messages no longer arrive twice".to_owned(),
        Fault::Slow { node, .. } => format!("{node} is as fast as the others again"),
        Fault::Skew { node, .. } => format!("The clock of {node} is right again"),
        Fault::Disk { node, .. } => format!("The disk of {node} works again"),
        Fault::ScheduledKill { node, .. } => format!("{node} will not be killed"),
        Fault::Partition { .. } | Fault::Latency(_) => "The network works again".to_owned(),
    }
}

fn names_of(side: &[String]) -> String {
    if side.len() > MAX_LISTED { first_names(side, MAX_NAMES) } else { side.join(", ") }
}

/// A partition names every node.
const MAX_FAULT_COLUMNS: usize = 70;
