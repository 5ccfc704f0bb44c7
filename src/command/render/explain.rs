//! `explain`: a sequence diagram with a lifeline for each node, and a row for each message when it
//! arrives or is lost.
//!
//! ```text
//!           node2   node1   node3
//!   0 µs      ●       │       │     put
//! 129 µs      ●       │       │     stored
//! 467 µs      ├───────┼──────►│     put (sent 0 µs)
//! 517 µs      │◄╌╌╌╌╌╌┼╌╌╌╌╌╌╌┤     stored, on its way
//! 600 µs      ├──────►│       │     put (sent 0 µs)
//! 1.5 ms      │◄──────┤       │     stored (sent 670 µs)
//! ```
//!
//! A dot is a message from a node to itself, and an arrow that ends in `x` is a lost message.

use std::sync::Arc;

use kvsim_core::protocol::transaction::Phase;
use kvsim_core::types::prose::list;
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::{
    Diagnostic, Explanation, MessageEnd, MessageKind, OpReport, OperationKind, ReadReport,
    TracedMessage, TracedPhase, WriteReport,
};

use super::{TextWriter, faults, metrics, ring, storage};
use crate::command::escape;
use crate::command::numbers::{counted, duration_literal, timespan};

/// Explains an `operation` on `key`. For a commit, `key` is the name of the transaction.
///
/// `put_value` is the value that a put writes, and `failure` is the error to show if the operation
/// has failed.
pub(super) fn explained(
    out: &mut TextWriter,
    operation: OperationKind,
    key: &[u8],
    put_value: Option<&[u8]>,
    trace: &Explanation,
    failure: Option<&Diagnostic>,
    verbose: bool,
) {
    let value = match put_value {
        Some(value) => format!(" = {}", escape::abbreviated(value)),
        None => String::new(),
    };
    out.lead(&format!("{} {}{value}", operation.name().to_uppercase(), escape::word(key)));
    if operation == OperationKind::Transaction {
        explained_commit(out, trace, failure, verbose);
    } else {
        explained_request(out, operation, trace, failure, verbose);
    }
}

/// Explains a request on a single key.
fn explained_request(
    out: &mut TextWriter,
    operation: OperationKind,
    trace: &Explanation,
    failure: Option<&Diagnostic>,
    verbose: bool,
) {
    let Explanation { placement, coordinator, messages, .. } = trace;
    let replicas = &placement.replicas;
    if verbose {
        out.line(&ring::hash_line(placement));
    }
    out.line(&format!("{coordinator} coordinates, and the key belongs on {}.", list(replicas)));

    out.line("");
    diagram(out, &participants(trace), messages, trace.started, out.style.width);
    out.line("");

    storage::traced(out, &trace.storage, trace.started);
    for name in &trace.taken_for_dead {
        out.line(&format!("{name} was not asked, because {coordinator} has marked it as dead."));
    }
    if !trace.phases.is_empty() {
        out.line("The request found a transaction's intent, and resolved that first:");
        phases(out, trace);
    } else if messages.iter().any(|message| message.kind == MessageKind::Prepare) {
        out.line(
            "An update takes 2 round trips: prepare reserves and reads the key, and accept \
             writes it.",
        );
    }
    outcome(out, trace, failure, verbose);

    // Name the replicas that got no message, except those already named above as dead.
    let mut not_asked = replicas.clone();
    not_asked.retain(|name| {
        messages.iter().all(|message| message.to != *name) && !trace.taken_for_dead.contains(name)
    });
    if !not_asked.is_empty() {
        out.dim(&format!("The coordinator did not ask {}.", list(&not_asked)));
    }
    if messages.iter().any(|message| message.end == MessageEnd::InFlight) {
        out.dim("The diagram ends at the response, when some messages were still in flight.");
    }
    suggest_midpoint(out, operation, trace);
}

/// Suggests a `goto` to the request's midpoint, since the diagram shows only relative times.
fn suggest_midpoint(out: &mut TextWriter, operation: OperationKind, trace: &Explanation) {
    let half = Duration::from_micros(trace.took.as_micros() / 2);
    if half == Duration::ZERO {
        return out.dim("It took no time, so `goto` cannot stop inside it.");
    }
    let moment = duration_literal((trace.started + half).since_start());
    out.dim(&format!(
        "`goto {moment}` goes back into this {}, {} after its start.",
        operation.name(),
        timespan(half)
    ));
}

/// Explains a commit. It has dozens of messages, so they are drawn only if `verbose`.
fn explained_commit(
    out: &mut TextWriter,
    trace: &Explanation,
    failure: Option<&Diagnostic>,
    verbose: bool,
) {
    out.line(&format!("The coordinator is {}.", trace.coordinator));
    out.line("");
    if verbose {
        diagram(out, &participants(trace), &trace.messages, trace.started, out.style.width);
        out.line("");
    }
    phases(out, trace);
    out.line("");
    outcome(out, trace, failure, verbose);

    let intent_phase = trace.phases.iter().position(|traced| traced.phase == Phase::PlaceIntents);
    if intent_phase.is_some() {
        out.dim(
            "An intent is a new value beside the old one, and the record decides whether it \
             counts.",
        );
    } else if trace.answer.is_ok() {
        out.dim("Only a transaction that writes and has several keys needs intents and a record.");
    }

    // Suggest going to the moment when all intents have just been placed, or else to the midpoint.
    if let Some(index) = intent_phase
        && let Some(next) = trace.phases.get(index + 1)
    {
        let moment = duration_literal(next.started.since_start());
        out.dim(&format!(
            "`goto {moment}` goes back into this commit, to the start of \"{}\".",
            next.phase.name()
        ));
    } else {
        suggest_midpoint(out, OperationKind::Transaction, trace);
    }
}

/// Lists the phases of a transaction. A message between two nodes counts for the phase in which it
/// was sent.
fn phases(out: &mut TextWriter, trace: &Explanation) {
    let mut rows = Vec::new();
    for (index, TracedPhase { phase, started, round_trips }) in trace.phases.iter().enumerate() {
        let end = match trace.phases.get(index + 1) {
            Some(next) => next.started,
            // The last phase includes the moment of the response.
            None => trace.started + trace.took + Duration::from_micros(1),
        };
        let messages = trace
            .messages
            .iter()
            .filter(|message| message.from != message.to && (*started..end).contains(&message.sent))
            .count();
        rows.push([
            phase.name().to_owned(),
            round_trips.to_string(),
            timespan(end.since(*started)),
            messages.to_string(),
        ]);
    }

    // The full titles need 49 columns.
    let header = if out.style.width < 49 {
        ["phase", "trips", "time", "sent"]
    } else {
        ["phase", "round trips", "time", "messages"]
    };
    out.table(header, 1, rows);
}

/// Draws `messages` across a lifeline for each of `names`, which must include every sender and
/// receiver.
///
/// Falls back to lines of text if the diagram is wider than `width`. Times count from `started`.
pub fn diagram(
    out: &mut TextWriter,
    names: &[&str],
    messages: &[TracedMessage],
    started: Time,
    width: usize,
) {
    let longest_name = names.iter().map(|name| name.chars().count()).max().unwrap_or(0);
    let column_width = (longest_name + 2).clamp(8, 14);
    let fits = TIME_WIDTH + names.len() * column_width + NOTE_WIDTH <= width;
    if fits {
        // A long name is cut one short of its column, so that two long names do not touch.
        let header: String =
            names.iter().map(|name| format!("{name:^column_width$.*}", column_width - 1)).collect();
        out.row(format!("{:TIME_WIDTH$}{header}", "").trim_end());
    }

    let ordered = TracedMessage::in_order(messages);
    for (nth, (at, message)) in ordered.iter().enumerate() {
        // A message that is lost again and again gets one row, which counts the retries.
        if ordered[..nth].iter().any(|(_, earlier)| is_same_loss(earlier, message)) {
            continue;
        }
        let mut note = note(message, started);
        let retries: Vec<_> =
            ordered[nth + 1..].iter().filter(|(_, later)| is_same_loss(message, later)).collect();
        if let Some((last, _)) = retries.last() {
            let until = timespan(last.since(started));
            note += &format!(", and {} more times until {until}", retries.len());
        }

        let time = timespan(at.since(started));
        if fits {
            out.row(&format!("{time:>9}  {}  {note}", arrow(names, message, column_width)));
        } else if message.from == message.to {
            out.line(&format!("{time:>9}  {}: {note}", message.from));
        } else {
            out.line(&format!("{time:>9}  {} -> {}: {note}", message.from, message.to));
        }
    }
}

/// Returns true if both messages were lost, and one is a retry of the other.
pub(crate) fn is_same_loss(one: &TracedMessage, other: &TracedMessage) -> bool {
    matches!((one.end, other.end), (MessageEnd::Lost(_), MessageEnd::Lost(_)))
        && (&one.from, &one.to, one.kind) == (&other.from, &other.to, other.kind)
}

/// Returns the names in a diagram: the coordinator unless it is a replica, the replicas in
/// preference order, then the rest.
pub(crate) fn participants(trace: &Explanation) -> Vec<&str> {
    let mut names: Vec<&str> = trace.placement.replicas.iter().map(String::as_str).collect();
    if !names.contains(&&*trace.coordinator) {
        names.insert(0, &trace.coordinator);
    }
    for name in trace.messages.iter().flat_map(|message| [&*message.from, &*message.to]) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Returns one row of the lifelines, with the message's arrow across them.
fn arrow(names: &[&str], message: &TracedMessage, column_width: usize) -> String {
    let from = lifeline(names, &message.from, column_width);
    let to = lifeline(names, &message.to, column_width);
    let mut row = vec![' '; names.len() * column_width];
    for at in (column_width / 2..row.len()).step_by(column_width) {
        row[at] = '│';
    }
    if from == to {
        row[from] = '●';
        return row.into_iter().collect();
    }

    // The shaft crosses the lifelines between the two nodes.
    let shaft = if message.end == MessageEnd::InFlight { '╌' } else { '─' };
    for cell in &mut row[from.min(to) + 1..from.max(to)] {
        *cell = if *cell == '│' { '┼' } else { shaft };
    }

    // The arrowhead is just before the receiver's lifeline.
    let (tail, head, head_at) =
        if from < to { ('├', '►', to - 1) } else { ('┤', '◄', to + 1) };
    row[from] = tail;
    row[head_at] = if matches!(message.end, MessageEnd::Lost(_)) { 'x' } else { head };
    row.into_iter().collect()
}

/// Returns the position of a node's lifeline, which is in the middle of its column.
fn lifeline(names: &[&str], name: &str, column_width: usize) -> usize {
    let index = names.iter().position(|known| *known == name).unwrap_or(0);
    index * column_width + column_width / 2
}

/// Returns the text beside a message's arrow.
fn note(TracedMessage { kind, sent, end, .. }: &TracedMessage, started: Time) -> String {
    let what = kind.name();
    match end {
        MessageEnd::InFlight => format!("{what}, on its way"),
        MessageEnd::Lost(_) => format!("{what}, lost"),
        MessageEnd::Arrived(at) if at == sent => what.to_string(),
        MessageEnd::Arrived(_) => format!("{what} (sent {})", timespan(sent.since(started))),
    }
}

/// Says how the operation ended.
fn outcome(out: &mut TextWriter, trace: &Explanation, failure: Option<&Diagnostic>, verbose: bool) {
    match &trace.answer {
        Ok(OpReport::Written(write)) => write_outcome(out, trace, write, verbose),
        Ok(OpReport::Read(read)) => read_outcome(out, trace, read, verbose),
        Ok(OpReport::Committed(_)) => {
            let took = timespan(trace.took);
            let round_trips = trace.phases.iter().map(|phase| phase.round_trips).sum();
            out.line(&format!(
                "Committed after {took} and {}.",
                counted(round_trips, "round trip")
            ));
        }
        Err(_) => {
            if let Some(error) = failure {
                out.failure(error);
            }
        }
    }
}

fn write_outcome(out: &mut TextWriter, trace: &Explanation, write: &WriteReport, verbose: bool) {
    faults::skew_retry(out, write);
    let replicas = write.replicas.len();
    let quorum = quorum(&write.acks, replicas, write.needed);
    out.line(&format!("Acknowledged after {} by {quorum}.", timespan(trace.took)));
    match &write.value {
        Some(value) => out.line(&format!("The value is now {}.", escape::abbreviated(value))),
        None => overlap(out, write.needed, trace.levels.read.need(replicas), replicas),
    }

    for name in &trace.hinted {
        out.line(&format!(
            "{} keeps a hint, and delivers the write when {name} is back.",
            trace.coordinator
        ));
    }
    if verbose {
        out.line(&format!("Its version is {}.", write.version));
    }
    if write.newer.is_some() {
        out.line("A newer version hides this write.");
    }
}

fn read_outcome(out: &mut TextWriter, trace: &Explanation, read: &ReadReport, verbose: bool) {
    let replicas = read.replicas.len();
    let quorum = quorum(&read.acks, replicas, read.needed);
    out.line(&format!("Answered after {} by {quorum}.", timespan(trace.took)));
    overlap(out, trace.levels.write.need(replicas), read.needed, replicas);
    metrics::read_anomalies(out, read);

    if let Some(version) = read.version {
        let value = match &read.value {
            Some(value) => escape::abbreviated(value),
            None => "deleted or expired".to_owned(),
        };
        let version = if verbose { format!(" (version {version})") } else { String::new() };
        out.line(&format!("Newest value: {value}{version}"));
    } else if let Some(name) = node_with_version(trace) {
        // A replica reported a version, yet the read returned none.
        out.line(&format!(
            "The result is (nil): {name} has a value, but another replica saw its deletion."
        ));
    } else {
        out.line("The result is (nil): none of them has the key.");
    }

    if !read.repaired.is_empty() {
        out.line(&format!("Repaired {} before answering.", list(&read.repaired)));
    }
}

/// Returns a phrase such as `node1 and node2 (2 of 3 replicas, 2 needed)`.
fn quorum(acks: &[Arc<str>], replicas: usize, needed: usize) -> String {
    format!("{} ({} of {replicas} replicas, {needed} needed)", list(acks), acks.len())
}

/// Returns a replica that reported a version to the coordinator before the read was answered.
fn node_with_version(trace: &Explanation) -> Option<&str> {
    let answered = trace.started + trace.took;
    for message in &trace.messages {
        let is_in_time = matches!(message.end, MessageEnd::Arrived(at) if at <= answered);
        let is_reply = matches!(message.kind, MessageKind::Value | MessageKind::Version)
            && message.to == trace.coordinator;
        if is_in_time && is_reply && message.version.is_some() {
            return Some(&message.from);
        }
    }
    None
}

/// Says whether a read of `r` out of `n` replicas always overlaps a write to `w` of them. Says
/// nothing for a single replica.
fn overlap(out: &mut TextWriter, w: usize, r: usize, n: usize) {
    if n <= 1 {
        return;
    }
    // A ring change or a restore that has to do without a replica preserves only majorities.
    let are_majorities = 2 * w.min(r) > n;
    if are_majorities {
        out.dim(&format!(
            "Write {w} + read {r} > {n} replicas, so every read overlaps every write."
        ));
    } else if w + r > n {
        out.dim(&format!(
            "Write {w} + read {r} > {n} replicas, so reads overlap writes until a replica changes."
        ));
    } else {
        out.dim(&format!(
            "Write {w} + read {r} <= {n} replicas, so a read can miss a write and be stale."
        ));
    }
}

/// The columns left of the diagram, for the time.
const TIME_WIDTH: usize = 11;
/// The columns right of the diagram, for the note.
const NOTE_WIDTH: usize = 30;
