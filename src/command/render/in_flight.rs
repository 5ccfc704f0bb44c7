//! Renders the requests that `goto` left in flight.

use kvsim_core::types::Time;
use kvsim_sim::api::{InFlightReport, IntentReport};

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{counted, precise_clock};

/// Shows the virtual time to the microsecond, and the progress of each request.
pub(super) fn moment(out: &mut TextWriter, now: Time, requests: &[InFlightReport]) {
    out.line(&format!("virtual time {} s", precise_clock(now)));
    for request in requests.iter().take(MAX_LISTED) {
        let InFlightReport { coordinator, phase, intents, .. } = request;
        let name = name(request);
        out.line(&match phase {
            _ if request.is_orphan => {
                format!("{name} waits for its timeout: its coordinator {coordinator} has died")
            }
            Some(phase) => {
                format!("{name} is in flight, at \"{phase}\"; its coordinator is {coordinator}")
            }
            None => format!("{name} is in flight; its coordinator is {coordinator}"),
        });
        if intents.iter().any(|intent| !intent.nodes.is_empty()) {
            intents.iter().take(MAX_LISTED).for_each(|intent| out.dim(&places(intent)));
            more(out, intents.len(), "more key");
        }
    }
    more(out, requests.len(), "more request");
}

/// Lists the requests whose coordinator crashed.
pub(super) fn orphans(out: &mut TextWriter, requests: &[InFlightReport]) {
    for request in requests.iter().take(MAX_LISTED) {
        out.line(&format!(
            "it was the coordinator of {}, whose client now waits for its timeout",
            name(request)
        ));
    }
    more(out, requests.len(), "more request");
}

fn name(InFlightReport { operation, key, transaction, .. }: &InFlightReport) -> String {
    transaction
        .clone()
        .unwrap_or_else(|| format!("{} {}", operation.name(), escape::abbreviated(key)))
}

fn places(IntentReport { key, nodes, down }: &IntentReport) -> String {
    let nodes = if nodes.is_empty() { "no node".to_owned() } else { nodes.join(" ") };
    let unknown =
        if down.is_empty() { String::new() } else { format!(" (not asked: {})", down.join(" ")) };
    format!("the intent of {} is on {nodes}{unknown}", escape::abbreviated(key))
}

fn more(out: &mut TextWriter, all: usize, noun: &str) {
    if all > MAX_LISTED {
        out.dim(&format!("and {}", counted((all - MAX_LISTED) as u64, noun)));
    }
}

const MAX_LISTED: usize = 3;
