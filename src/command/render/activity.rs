//! The summary of `advance`: what the nodes did on their own.

use kvsim_core::types::prose::{first_names, list as list_of};
use kvsim_sim::api::{Activity, ActivityKind, Belief, Detectors, HintOutcome};

use super::TextWriter;
use crate::command::numbers::{clock, counted};
use crate::command::wrap::widest;

/// Writes a line for each activity, with its time in front.
pub(super) fn list(out: &mut TextWriter, activity: &[Activity]) {
    let width = widest(activity.iter().map(time));
    for line in activity {
        out.hanging(&format!("  {:>width$}  ", time(line)), &describe(&line.kind));
    }
}

/// Returns the time of a line. A line about several nodes may merge events that are far apart.
fn time(Activity { at, kind }: &Activity) -> String {
    match kind {
        ActivityKind::Detected { nodes, .. } if nodes.len() > 1 => format!("by {}", clock(*at)),
        _ => clock(*at),
    }
}

fn describe(kind: &ActivityKind) -> String {
    match kind {
        ActivityKind::Detected { belief, observers, nodes } => {
            let observers = match observers {
                Detectors::All => "all other running nodes".to_owned(),
                Detectors::Named(observers) => name_list(observers),
                Detectors::Various => "various nodes".to_owned(),
            };
            let nodes = name_list(nodes);
            match belief {
                Belief::Suspect => format!("{observers} suspected {nodes}"),
                Belief::Dead => format!("{observers} marked {nodes} as dead"),
                Belief::Up => format!("{observers} marked {nodes} as up again"),
            }
        }
        ActivityKind::Elected { leader, elections: 1 } => format!("{leader} was elected leader"),
        ActivityKind::Elected { leader, elections } => {
            format!(
                "{leader} was elected leader, in the last of {}",
                counted(*elections, "election")
            )
        }
        ActivityKind::SteppedDown { leader } => format!("{leader} stepped down as leader"),
        ActivityKind::Hints { outcome: HintOutcome::Delivered, count, targets } => {
            format!(
                "hinted handoff delivered {} to {}",
                counted(*count, "write"),
                name_list(targets)
            )
        }
        ActivityKind::Hints { count, targets, .. } => {
            format!("{} for {} expired", counted(*count, "hint"), name_list(targets))
        }
        ActivityKind::Repaired { versions, targets } => {
            format!("repair sent {} to {}", counted(*versions, "missing write"), name_list(targets))
        }
    }
}

fn name_list(names: &[String]) -> String {
    // Writing "1 more" instead of a single name would save no space.
    if names.len() == MAX_NAMES + 1 { list_of(names) } else { first_names(names, MAX_NAMES) }
}

/// The most nodes that one phrase names.
const MAX_NAMES: usize = 3;
