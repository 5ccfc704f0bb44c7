//! Renders the requests that `goto` left in flight.

use kvsim_core::types::Time;
use kvsim_core::types::prose::list;
use kvsim_sim::api::{InFlightReport, IntentReport};

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{counted, precise_clock};

/// Shows the virtual time to the microsecond, and the progress of each request.
pub(super) fn moment(out: &mut TextWriter, now: Time, requests: &[InFlightReport]) {
    out.line(&format!("The time is now {} s.", precise_clock(now)));
    for request in requests.iter().take(MAX_LISTED) {
        let InFlightReport { coordinator, phase, intents, .. } = request;
        let name = name(request);
        out.line(&match phase {
            _ if request.is_orphan => {
                format!(
                    "{name} is waiting for its timeout, because its coordinator {coordinator} died."
                )
            }
            Some(phase) => {
                format!("{name} is in flight on {coordinator}, in the phase \"{phase}\".")
            }
            None => format!("{name} is in flight on {coordinator}."),
        });
        if intents.iter().any(|intent| !intent.nodes.is_empty()) {
            for intent in intents.iter().take(MAX_LISTED) {
                out.dim(&places(intent));
            }
            more(out, intents.len(), "more key");
        }
    }
    more(out, requests.len(), "more request");
}

/// Lists the requests whose coordinator crashed.
pub(super) fn orphans(out: &mut TextWriter, requests: &[InFlightReport]) {
    for request in requests.iter().take(MAX_LISTED) {
        out.line(&format!(
            "It was coordinating {}, whose client now waits for its timeout.",
            name(request)
        ));
    }
    more(out, requests.len(), "more request");
}

fn name(InFlightReport { operation, key, transaction, .. }: &InFlightReport) -> String {
    transaction
        .clone()
        .unwrap_or_else(|| format!("`{} {}`", operation.name(), escape::abbreviated(key)))
}

fn places(IntentReport { key, nodes, down }: &IntentReport) -> String {
    let nodes = if nodes.is_empty() { "no node".to_owned() } else { list(nodes) };
    let unknown = if down.is_empty() {
        String::new()
    } else {
        format!(" ({} could not be asked)", list(down))
    };
    format!("The intent for {} is on {nodes}{unknown}.", escape::abbreviated(key))
}

fn more(out: &mut TextWriter, all: usize, noun: &str) {
    if all > MAX_LISTED {
        out.dim(&format!("and {}", counted((all - MAX_LISTED) as u64, noun)));
    }
}

const MAX_LISTED: usize = 3;
