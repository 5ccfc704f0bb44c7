//! Renders the requests that `goto` left in flight, by stopping at a time before they ended. For a
//! commit, it also shows which nodes have each *intent*, the pending write of one key.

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
        out.line(&progress(request));

        let intents = &request.intents;
        let has_placed_intent = intents.iter().any(|intent| !intent.nodes.is_empty());
        if has_placed_intent {
            for intent in intents.iter().take(MAX_LISTED) {
                out.dim(&intent_locations(intent));
            }
            count_unlisted(out, intents.len(), "more key");
        }
    }
    count_unlisted(out, requests.len(), "more request");
}

/// Lists the requests whose coordinator crashed. Follows a line that names that node, such as
/// "node2 is down."
pub(super) fn orphans(out: &mut TextWriter, requests: &[InFlightReport]) {
    for request in requests.iter().take(MAX_LISTED) {
        out.line(&format!(
            "It was coordinating {}, whose client now waits for its timeout.",
            title(request)
        ));
    }
    count_unlisted(out, requests.len(), "more request");
}

/// Says how far a request has got.
fn progress(request: &InFlightReport) -> String {
    let title = title(request);
    let coordinator = &request.coordinator;
    if request.is_orphan {
        return format!(
            "{title} is waiting for its timeout, because its coordinator {coordinator} died."
        );
    }
    match &request.phase {
        Some(phase) => format!("{title} is in flight on {coordinator}, in the phase \"{phase}\"."),
        None => format!("{title} is in flight on {coordinator}."),
    }
}

/// Returns the name of a request's transaction, or else its operation and its key.
fn title(request: &InFlightReport) -> String {
    match &request.transaction {
        Some(transaction) => transaction.clone(),
        None => format!("`{} {}`", request.operation.name(), escape::abbreviated(&request.key)),
    }
}

/// Says which nodes hold an intent.
fn intent_locations(IntentReport { key, nodes, down }: &IntentReport) -> String {
    let nodes = if nodes.is_empty() { "no node".to_owned() } else { list(nodes) };
    let unknown = if down.is_empty() {
        String::new()
    } else {
        format!(" ({} could not be asked)", list(down))
    };
    format!("The intent for {} is on {nodes}{unknown}.", escape::abbreviated(key))
}

/// Ends a list of `total` items with the number that it has left out, if any.
fn count_unlisted(out: &mut TextWriter, total: usize, noun: &str) {
    if total > MAX_LISTED {
        out.dim(&format!("and {}", counted((total - MAX_LISTED) as u64, noun)));
    }
}

const MAX_LISTED: usize = 3;
