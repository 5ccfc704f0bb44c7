//! The responses of fault commands: the new state, something to try, and the command that ends the fault.

use super::{TextWriter, clock, counted, metrics, timespan};
use crate::cluster::{DiskFault, Fault, FaultReport, HealReport};
use crate::protocol::hlc::MAX_AHEAD;
use crate::types::Time;

/// Shows a fault that was injected, changed or ended.
pub(super) fn faulted(out: &mut TextWriter, report: &FaultReport) {
    if !report.is_on {
        out.lead(&ended(report));
        return out.dim("next: check");
    }
    out.lead(&effect(&report.fault));
    out.dim(&advice(report));
    if out.style.terminal && matches!(report.fault, Fault::Partition { .. } | Fault::Pause { .. }) {
        out.dim(&format!("time stands at {}; advance 5s lets the others notice", clock(report.now)));
    }
}

pub(super) fn healed(out: &mut TextWriter, report: &HealReport) {
    if report.ended.is_empty() {
        out.lead("nothing to heal: no such fault was on");
    }
    report.ended.iter().for_each(|fault| out.line(&format!("ended: {fault}")));
    metrics::lost_writes(out, &report.lost);
    if !report.ended.is_empty() {
        out.dim("next: check");
    }
}

fn effect(fault: &Fault) -> String {
    match fault {
        Fault::Partition { sides, is_one_way } => match &Vec::from_iter(sides.iter().map(|side| side.join(",")))[..] {
            [from, to] if *is_one_way => format!("nothing gets from {from} to {to}; the way back is open"),
            sides => format!("nothing gets between {}", sides.join(" and ")),
        },
        Fault::Drop { percent } => format!("{percent} % of the messages between nodes are lost"),
        Fault::Duplicate { percent } => format!("{percent} % of the messages between nodes arrive twice"),
        Fault::Latency(latency) => format!("messages take {latency} (ms)"),
        Fault::Slow { node, factor } => format!("network and disk of {node} are {factor} times slower"),
        Fault::Skew { node, us } => {
            let direction = if *us < 0 { "behind" } else { "ahead" };
            format!("the clock of {node} is {} {direction}", timespan(Time(us.unsigned_abs())))
        }
        Fault::Pause { node } => format!("{node} is paused: it is up and does nothing, messages for it wait"),
        Fault::ScheduledKill { node, at, power_loss } => {
            let dies = if *power_loss { "loses its power" } else { "dies" };
            format!("{node} {dies} when a ring change is at {}", at.name())
        }
        Fault::Disk { node, fault } => match fault {
            Some(DiskFault::Full) => format!("the disk of {node} is full: with its next write it gets read-only"),
            Some(DiskFault::Slow) => format!("the disk of {node} takes a hundred times as long"),
            Some(DiskFault::Failing) => format!("the disk of {node} fails its next sync: the node stops then"),
            None => format!("the disk of {node} is sound"),
        },
    }
}

/// Returns a command that shows the fault, and the command that ends it.
fn advice(report: &FaultReport) -> String {
    match &report.fault {
        Fault::Partition { sides, .. } => {
            let bystanders = match &report.bystanders[..] {
                [] => String::new(),
                [one] => format!("{one} talks to all; "),
                many => format!("{} talk to all; ", many.join(", ")),
            };
            let smallest = sides.iter().min_by_key(|side| side.len()).and_then(|side| side.first());
            let via = smallest.map_or(String::new(), |node| format!(" --via {node}"));
            format!("{bystanders}try put apple 1{via}; heal network ends it")
        }
        Fault::Drop { .. } => {
            "a lost message is sent again after 50 ms; try explain put apple 1; drop 0% or heal network ends it".into()
        }
        Fault::Duplicate { .. } => {
            "nothing may count twice; try put apple 1; check; duplicate 0% or heal network ends it".into()
        }
        Fault::Latency(_) => "try explain get apple; heal network brings back what it was".into(),
        Fault::Slow { node, .. } => format!(
            "one slow replica of three holds up no quorum; try put apple 1 --consistency all; slow {node} 1x or heal ends it"
        ),
        Fault::Skew { node, us } => {
            let risk = match us {
                us if us.unsigned_abs() > MAX_AHEAD.0 => {
                    "it counts TTLs by that clock, and writes of one key may take two rounds"
                }
                ..0 => "its writes can lose to earlier ones",
                _ => "its writes can hide later ones",
            };
            format!("{risk}; try put apple 1 --via {node}; skew {node} 0s or heal clock ends it")
        }
        Fault::Pause { node } => format!("try put apple 1 --via {node}; resume {node} or heal ends it"),
        Fault::ScheduledKill { .. } => "try addnode, then leader and events 20; heal calls it off".into(),
        Fault::Disk { node, .. } => format!("try put apple 1 and nodes; disk {node} ok or heal disk ends it"),
    }
}

fn ended(report: &FaultReport) -> String {
    match &report.fault {
        Fault::Pause { node } => format!("{node} goes on: {} waited", counted(report.waited, "message")),
        Fault::Drop { .. } => "no message is lost at random".to_owned(),
        Fault::Duplicate { .. } => "no message arrives twice".to_owned(),
        Fault::Slow { node, .. } => format!("{node} is as fast as the others"),
        Fault::Skew { node, .. } => format!("the clock of {node} is right"),
        Fault::Disk { node, .. } => format!("the disk of {node} is sound"),
        Fault::ScheduledKill { node, .. } => format!("{node} lives on"),
        Fault::Partition { .. } | Fault::Latency(_) => "the network is sound".to_owned(),
    }
}
