//! Renders the responses to fault commands.

use kvsim_core::types::Duration;
use kvsim_sim::api::{DiskFault, Fault, FaultReport, HealReport, WriteReport};

use super::{TextWriter, metrics};
use crate::command::numbers::{counted, timespan};

/// Shows a fault that was injected, changed or ended.
pub(super) fn faulted(out: &mut TextWriter, report: &FaultReport) {
    let headline = if report.is_on { effect(&report.fault) } else { ended(report) };
    out.lead(&headline);
    if !report.bystanders.is_empty() {
        out.dim(&format!("{} can talk to all sides", report.bystanders.join(", ")));
    }
}

pub(super) fn healed(out: &mut TextWriter, report: &HealReport) {
    if report.ended.is_empty() {
        out.lead("no matching faults are active");
    }
    for fault in &report.ended {
        out.line(&format!("ended: {fault}"));
    }
    metrics::conflicts(out, &report.conflicts);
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

fn effect(fault: &Fault) -> String {
    match fault {
        Fault::Partition { sides, is_one_way } => {
            let sides: Vec<String> = sides.iter().map(|side| side.join(",")).collect();
            match &sides[..] {
                [from, to] if *is_one_way => {
                    format!("messages from {from} to {to} are lost; the other direction works")
                }
                _ => format!("the network is cut between {}", sides.join(" and ")),
            }
        }
        Fault::Drop { percent } => format!("{percent} % of the messages between nodes are lost"),
        Fault::Duplicate { percent } => {
            format!("{percent} % of the messages between nodes arrive twice")
        }
        Fault::Latency(latency) => format!("messages take {latency} (ms)"),
        Fault::Slow { node, factor } => {
            format!("network and disk of {node} are {factor} times slower")
        }
        Fault::Skew { node, us } => {
            let direction = if *us < 0 { "behind" } else { "ahead" };
            format!(
                "the clock of {node} is {} {direction}",
                timespan(Duration::from_micros(us.unsigned_abs()))
            )
        }
        Fault::Pause { node } => format!("{node} is paused; messages for it wait"),
        Fault::ScheduledKill { node, at, power_loss } => {
            let dies = if *power_loss { "loses its power" } else { "dies" };
            format!("{node} {dies} when a ring change is at {}", at.name())
        }
        Fault::Disk { node, fault } => match fault {
            Some(DiskFault::Full) => {
                format!("the disk of {node} is full: its next write makes it read-only")
            }
            Some(DiskFault::Slow) => format!("the disk of {node} is 100 times slower"),
            Some(DiskFault::Failing) => {
                format!("the disk of {node} will fail its next sync, and stop the node")
            }
            None => format!("the disk of {node} works again"),
        },
    }
}

fn ended(report: &FaultReport) -> String {
    match &report.fault {
        Fault::Pause { node } => {
            format!(
                "{node} is running again; {} waited for it",
                counted(report.waited.unwrap_or(0), "message")
            )
        }
        Fault::Drop { .. } => "no message is lost at random".to_owned(),
        Fault::Duplicate { .. } => "no message arrives twice".to_owned(),
        Fault::Slow { node, .. } => format!("{node} is as fast as the others"),
        Fault::Skew { node, .. } => format!("the clock of {node} is right"),
        Fault::Disk { node, .. } => format!("the disk of {node} works again"),
        Fault::ScheduledKill { node, .. } => format!("{node} will not be killed"),
        Fault::Partition { .. } | Fault::Latency(_) => "the network works again".to_owned(),
    }
}
