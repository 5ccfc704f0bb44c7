//! `kill` and `restart`, and any command on a list of nodes. Many nodes get a total and one
//! example instead of a line each.

use kvsim_core::types::prose::first_names;
use kvsim_sim::api::{AdminResult, InFlightReport, PowerLossReport, RestartReport};

use super::{TextWriter, TimeBase, in_flight};
use crate::command::Response;
use crate::command::numbers::{bytes, counted, plural};
use crate::command::response::NodeResult;

/// The most nodes or faults that each get a line.
pub(super) const MAX_LISTED: usize = 5;
/// The names that stand for a longer list.
pub(super) const MAX_NAMES: usize = 3;

/// Writes the outcome of `kill`. The `orphans` are the requests that the node was coordinating.
pub(super) fn killed(
    out: &mut TextWriter,
    name: &str,
    power_loss: Option<&PowerLossReport>,
    orphans: &[InFlightReport],
) {
    let Some(power_loss) = power_loss else {
        out.lead(&format!("{name} is down."));
        return in_flight::orphans(out, orphans);
    };

    out.lead(&format!("{name} lost power and is down."));
    in_flight::orphans(out, orphans);
    match power_loss.unsynced_bytes {
        0 if power_loss.syncs_always => {
            out.dim("Its log was synced, so no acknowledged write is lost.")
        }
        0 => out.dim(&format!(
            "Its log was synced, so no acknowledged write is lost, but {name} cannot know that."
        )),
        size => out.line(&format!(
            "{} of its log were not synced and may be lost (see `log {name}`).",
            bytes(size)
        )),
    }
}

pub(super) fn stopped(out: &mut TextWriter, name: &str, is_clean: bool) {
    out.lead(&match out.base {
        _ if is_clean => format!("{name} has stopped gracefully."),
        TimeBase::Virtual => format!("{name} is down, but could not sync and close its log."),
        TimeBase::Wall => format!("{name} was still running after SIGTERM, and was killed."),
    });
}

pub(super) fn restarted(out: &mut TextWriter, report: &RestartReport) {
    lost_writes(out, report.lost_writes);
    let node = &report.node;
    out.lead(&match report.writes {
        0 => format!("{node} is up. Its log had no writes to recover."),
        writes => format!("{node} is up, and recovered {} from its log.", counted(writes, "write")),
    });
}

fn lost_writes(out: &mut TextWriter, count: u64) {
    if count > 0 {
        let writes = counted(count, "acknowledged write");
        out.error(&format!("Lost {writes}, which no node has on disk."));
    }
}

/// Writes any response.
type Write = fn(&mut TextWriter, &Response);

pub(super) fn results(out: &mut TextWriter, results: &[NodeResult], write: Write) {
    if results.len() <= MAX_LISTED {
        return results.iter().for_each(|result| one_result(out, result, write));
    }

    let (successes, failures): (Vec<_>, Vec<_>) = results.iter().partition(|it| it.result.is_ok());
    if !successes.is_empty() {
        let responses: Vec<_> = successes.iter().flat_map(|it| &it.result).collect();
        total(out, &nodes(&successes), &responses, write);
    }
    if failures.len() > MAX_LISTED {
        out.error(&format!("It failed on {}. For example:", nodes(&failures)));
        one_result(out, failures[0], write);
    } else {
        failures.into_iter().for_each(|result| one_result(out, result, write));
    }
}

fn one_result(out: &mut TextWriter, NodeResult { node, result }: &NodeResult, write: Write) {
    match result {
        Ok(response) => write(out, response),
        Err(error) if error.message.starts_with(node) => out.failure(error),
        Err(error) => out.failure(&error.clone().context(node)),
    }
}

/// Returns a phrase such as `34 nodes (node1, node4, node7 and 31 more)`.
fn nodes(results: &[&NodeResult]) -> String {
    let names: Vec<&str> = results.iter().map(|result| result.node.as_str()).collect();
    format!("{} ({})", plural(names.len(), "node"), first_names(&names, MAX_NAMES))
}

/// Sums up the `responses` of some `nodes` to one command.
fn total(out: &mut TextWriter, nodes: &str, responses: &[&Response], write: Write) {
    let (mut orphans, mut unsynced, mut lost, mut recovered) = (0, 0, 0, 0);
    for response in responses {
        match response {
            Response::Killed { orphans: requests, .. } => orphans += requests.len(),
            Response::PowerLost { report, orphans: requests, .. } => {
                orphans += requests.len();
                unsynced += report.unsynced_bytes;
            }
            Response::Admin(AdminResult::Restarted(report)) => {
                lost += report.lost_writes;
                recovered += report.writes;
            }
            _ => {}
        }
    }

    lost_writes(out, lost);
    match responses[0] {
        Response::Killed { .. } => out.lead(&format!("Killed {nodes}.")),
        Response::Stopped { .. } => {
            out.lead(&format!("Stopped {nodes}."));
            let is_unclean =
                |it: &&&Response| matches!(it, Response::Stopped { is_clean: false, .. });
            if let count @ 1.. = responses.iter().filter(is_unclean).count() {
                out.line(&format!("{} could not stop gracefully.", plural(count, "node")));
            }
        }
        Response::PowerLost { .. } => {
            out.lead(&format!("Cut the power of {nodes}."));
            out.line(&match unsynced {
                0 => "Their logs were synced, so no acknowledged write is lost.".to_owned(),
                size => format!("{} of their logs were not synced and may be lost.", bytes(size)),
            });
        }
        Response::Admin(AdminResult::Restarted(_)) => {
            out.lead(&format!("Restarted {nodes}."));
            out.line(&format!("They recovered {} from their logs.", counted(recovered, "write")));
        }
        example => {
            out.lead(&format!("This applies to {nodes}. For example:"));
            write(out, example);
        }
    }
    if orphans > 0 {
        let requests = plural(orphans, "request");
        out.line(&format!("They were coordinating {requests}, which will time out."));
    }
}
