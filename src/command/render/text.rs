//! Human-readable output. The first line carries the result; details are dimmed.
//!
//! Each line of a put's output is built in a single string, because a script may print a million of
//! them.

use std::fmt::{self, Display, Write};
use std::sync::Arc;

use kvsim_core::types::{Duration, Level, Time};
use kvsim_sim::api::{
    AdminResult, CheckReport, EventReport, InFlightReport, PowerLossReport, ReadReport, WriteReport,
};

use super::writer::TEXT_WIDTH;
use super::{
    TextStyle, TextWriter, TimeBase, balance, clients, explain, faults, findings, group_by_key,
    membership, metrics, nodes, ring, ring_change, settings, show, storage, transaction, verdict,
};
use crate::command::error::CommandError;
use crate::command::grammar::HelpSubject;
use crate::command::numbers::{bytes, clock, counted, grouped, precise_clock};
use crate::command::response::{
    DumpSize, KeyResult, LoadReport, NodeResult, PutResponse, Response,
};
use crate::command::wrap::flow;
use crate::command::{escape, help};

/// Enough for most lines of a put.
const LINE_BYTES: usize = 160;

/// Returns the text of a response.
pub fn render(response: &Response, style: TextStyle) -> Vec<u8> {
    let mut out = TextWriter::new(style);
    write_response(&mut out, response);
    out.into_bytes()
}

/// Returns the text of an error: the code and what happened, then a hint on a line of its own.
pub(crate) fn error(error: &CommandError, line: Option<u64>, style: TextStyle) -> Vec<u8> {
    let mut out = TextWriter::new(style);
    let mut diagnostic = error.diagnostic();
    if let Some(line) = line {
        diagnostic = diagnostic.context(format_args!("line {line}"));
    }
    out.failure(&diagnostic);
    out.into_bytes()
}

#[expect(clippy::too_many_lines, reason = "one arm for each variant")]
fn write_response(out: &mut TextWriter, response: &Response) {
    if lists_no_nodes(response) {
        return no_nodes(out);
    }
    match response {
        Response::Live(response) => {
            out.base = TimeBase::Wall;
            return write_response(out, response);
        }
        Response::Admin(result) => administered(out, result),
        Response::Store(response) => super::findings::text(out, &super::store::findings(response)),
        Response::Show(stats) => show::cluster(out, stats),
        Response::NodeKeys { node, primaries, others } => show::node(out, node, primaries, others),
        Response::KeyCopies { key, copies, verbose } => show::key(out, key, copies, *verbose),
        Response::Stats(stats) => nodes::stats(out, stats),
        Response::Log(report) => storage::log(out, report),
        Response::Cache(report) => storage::cache(out, report),
        Response::Members(report) => membership::members(out, report),
        Response::Planned(plan) => ring_change::planned(out, plan),
        Response::Explained { operation, key, put, explanation, verbose } => {
            explain::explained(out, *operation, key, put.as_deref(), explanation, *verbose)
        }
        Response::Transaction(response) => transaction::text(out, response),
        Response::Put(response) => put(out, response),
        Response::Get { read, quiet } => get(out, read, *quiet),
        Response::Deleted(report) => deleted(out, report),
        Response::Exists(read) => exists(out, read),
        Response::Part { operation, key, response } => {
            let request = format!("{} {}", operation.name(), escape::abbreviated(key.bytes()));
            out.line(&format!("{request}, a request of the stopped command, has ended:"));
            write_response(out, response);
        }
        Response::PutMany(results) => key_results(out, results, "written", mput_key),
        Response::GetMany(results) => key_results(out, results, "read", get_line),
        Response::Loaded(load) => loaded(out, load),
        Response::Filled { keys, took, prefix } => filled(out, *keys, *took, prefix),
        Response::Where { key, placement, verbose } => {
            ring::placement(out, key, placement, *verbose)
        }
        Response::Keys { keys, .. } => list(out, keys, "key", |key| escape::word(key)),
        Response::Count { keys, .. } => out.line(&counted(*keys, "key")),
        Response::ClearScreen if out.style.terminal => out.clear_screen(),
        Response::Nodes { nodes, change } => nodes::nodes(out, nodes, change.as_ref()),
        Response::Leader(report) => membership::leader(out, report),
        Response::Ring { ring, key, tokens, verbose } => {
            ring::ring(out, ring, key.as_ref(), *tokens, *verbose)
        }
        Response::Metrics(report) => metrics::metrics(out, report),
        Response::NodeCounters(nodes) => metrics::node_counters(out, nodes),
        Response::Killed { node, orphans, .. } => killed(out, node, None, orphans),
        Response::PowerLost { report, orphans, .. } => {
            killed(out, &report.node, Some(report), orphans)
        }
        Response::Zone { results, .. } => node_results(out, results),
        Response::Faulted(report) => faults::faulted(out, report),
        Response::Healed(report) => faults::healed(out, report),
        Response::Advanced { now, change, in_flight } => {
            moment(out, *now, in_flight);
            nodes::running_change(out, change.as_ref());
        }
        Response::Stepped { events: steps, now, in_flight } => {
            events(out, steps);
            moment(out, *now, in_flight);
        }
        Response::Reset { nodes } => {
            out.lead(&format!("started a new cluster of {}", counted(nodes.len() as u64, "node")));
            out.dim("the old keys, nodes and config changes are gone");
        }
        Response::Travelled { direction, commands, now, in_flight, change, .. } => {
            travelled(out, direction.name(), commands);
            moment(out, *now, in_flight);
            nodes::running_change(out, change.as_ref());
        }
        Response::ClientsStarted { options, until, preload } => {
            if let Some(preload) = preload {
                clients::preloaded(out, *preload);
            }
            clients::started(out, options, *until)
        }
        Response::ClientsEnded(report) => clients::ended(out, report),
        Response::Settings(all) => settings::list(out, all),
        Response::Configured(change) => settings::changed(out, change),
        Response::Replayed { change, commands, largest_share } => {
            settings::replayed(out, change, *commands, *largest_share)
        }
        Response::Clock { now, event_hash } => {
            out.line(&format!("{}, event hash {event_hash:016x}", virtual_time(*now)))
        }
        Response::Events(reports) => events(out, reports),
        Response::Consistency { levels, set: true, .. } => {
            out.line(&format!("consistency is now {levels}"))
        }
        Response::Consistency { levels, set: false, .. } => {
            out.line(&format!("consistency {levels}"))
        }
        Response::Checked { report, lists } => checked(out, report, *lists),
        Response::Judged { verdict, .. } => verdict::text(out, verdict),
        Response::Timing { on: true } => out.line("timing is on"),
        Response::Timing { on: false } => out.line("timing is off"),
        Response::History(lines) => {
            list(out, lines, "line", |(number, line)| format!("{number:>5}  {line}"))
        }
        Response::Dumped { size, .. } => dumped(out, *size),
        Response::Help(subject) => help_text(out, *subject),
        Response::Balance(report) => balance::text(out, report),
        Response::Findings(findings) => findings::text(out, findings),
        Response::Saved { path, bytes, what, .. } => saved(out, path, *bytes, what),
        Response::Marked { solved, exercises, unsolved, missing } => {
            marked(out, *solved, *exercises, unsolved, missing)
        }
        Response::Demonstrated(lines) => demonstrated(out, lines),
        Response::ClearScreen | Response::Benchmarked { .. } | Response::Exit => {}
    }
    out.notes(response.notes());
}

fn administered(out: &mut TextWriter, result: &AdminResult) {
    match result {
        AdminResult::ServerChanged(report) => {
            super::findings::text(out, &super::store::changed(report))
        }
        AdminResult::ServerStarted { node, answers } => {
            super::findings::text(out, &super::store::started(node, *answers))
        }
        AdminResult::Added(report) => ring_change::completed(out, "added", report),
        AdminResult::Removed(report) => ring_change::completed(out, "removed", report),
        AdminResult::Repaired(report) => ring_change::repaired(out, report),
        AdminResult::Cleared(count) => out.line(&format!("cleared {}", counted(*count, "key"))),
        AdminResult::Restarted(report) => restarted(out, &report.node, report.records),
    }
}

fn no_nodes(out: &mut TextWriter) {
    out.line("no nodes");
    out.dim("hint: addnode node1");
}

fn demonstrated(out: &mut TextWriter, lines: &[String]) {
    for line in lines {
        out.row(line);
    }
}

fn dumped(out: &mut TextWriter, DumpSize { keys, ttls, missing, bytes: size }: DumpSize) {
    out.line(&format!("dumped {}, {}", counted(keys, "key"), bytes(size)));
    if missing > 0 {
        out.line(&format!(
            "left out {} (expired or deleted during the dump, or not yet replicated)",
            counted(missing, "key")
        ));
    }
    if ttls > 0 {
        out.dim(&format!(
            "{} with a TTL; the time left counts again from the load",
            counted(ttls, "key")
        ));
    }
}

fn saved(out: &mut TextWriter, path: &str, size: u64, what: &str) {
    out.lead(&format!("saved {path}, {}", bytes(size)));
    out.dim(what);
}

fn marked(
    out: &mut TextWriter,
    solved: usize,
    exercises: usize,
    unsolved: &Option<String>,
    missing: &[String],
) {
    out.lead(&format!("{solved} of {} solved", counted(exercises as u64, "exercise")));
    if let Some(task) = unsolved {
        out.line(&format!("not solved: {task}"));
    }
    for goal in missing {
        out.line(&format!("missing: {goal}"));
    }
}

/// Returns true if the response describes the nodes of a cluster that has none.
fn lists_no_nodes(response: &Response) -> bool {
    match response {
        Response::Nodes { nodes, .. } => nodes.is_empty(),
        Response::Show(stats) | Response::Stats(stats) => stats.nodes.is_empty(),
        Response::Ring { ring, .. } => ring.owners.is_empty(),
        Response::Leader(report) => report.voters.is_empty(),
        _ => false,
    }
}

fn put(out: &mut TextWriter, put: &PutResponse) {
    put_line(out, put);
    write_details(out, "stored", &put.report);
}

/// Writes one key of `mput`, and returns how long its put took.
fn mput_key(out: &mut TextWriter, put: &PutResponse) -> Duration {
    let took = put_line(out, put);
    faults::skew_retry(out, &put.report);
    took
}

/// Writes the first line of a put, and returns how long the put took. A long value is cut, and its
/// size is added.
fn put_line(out: &mut TextWriter, PutResponse { value, report, .. }: &PutResponse) -> Duration {
    let shown = if value.is_empty() { "\"\"".to_owned() } else { escape::abbreviated(value) };
    let mut line = write_heading("PUT", report);
    line.extend([" = ", &shown]);
    if shown.len() < value.len() || shown.len() < escape::printable(value).len() {
        line.extend([" (", &bytes(value.len() as u64), ")"]);
    }
    out.line(&line);
    report.took.into()
}

fn deleted(out: &mut TextWriter, report: &WriteReport) {
    let mut heading = write_heading("DEL", report);
    if !report.existed {
        heading += " (it was not there)";
    }
    out.line(&heading);
    write_details(out, "deleted", report);
}

fn write_heading(operation: &str, report: &WriteReport) -> String {
    let mut heading = String::with_capacity(LINE_BYTES);
    heading.extend([
        "[",
        report.stored_on().first().unwrap_or(&"-"),
        "] ",
        operation,
        " ",
        &escape::word(&report.key),
    ]);
    heading
}

/// Writes a line such as `stored on node1 node3; node2 is down, hint kept; quorum 2; 1.2 ms
/// virtual`.
fn write_details(out: &mut TextWriter, verb: &str, report: &WriteReport) {
    let mut line = String::with_capacity(LINE_BYTES);
    let stored_on = report.stored_on();
    line.extend([verb, " on ", &stored_on.join(" ")]);
    let unnamed = report.needed.saturating_sub(report.acks.len());
    if unnamed > 0 {
        let _ = write!(line, " and {unnamed} more");
    }

    let mut faulty = Vec::new();
    for node in report.replicas.iter().filter(|node| !stored_on.contains(&node.as_ref())) {
        let is_hinted = report.hinted.contains(node);
        let why = match report.unreachable.iter().find(|(unreachable, _)| unreachable == node) {
            Some((_, why)) => why.to_string(),
            None if is_hinted => "believed to be down".to_owned(),
            // It may be one of the unnamed replicas.
            None if unnamed > 0 => continue,
            // A real coordinator replies at quorum, so a healthy replica is usually outstanding.
            None if out.base == TimeBase::Wall => continue,
            None => "not confirmed".to_owned(),
        };
        let hint = if is_hinted { ", hint kept" } else { "" };
        faulty.push(((why, hint), node.as_ref()));
    }
    for ((why, hint), nodes) in group_by_key(faulty) {
        let _ = write!(
            line,
            "; {} {} {why}{hint}",
            nodes.join(" "),
            if nodes.len() == 1 { "is" } else { "are" }
        );
    }

    let _ = write!(
        line,
        "; {}; {}",
        needed(report.needed, &report.replicas),
        out.base.timespan(report.took.into())
    );
    if report.newer.is_some() {
        line += "; a newer version hides it";
    }
    out.dim(&line);
    faults::skew_retry(out, report);
}

fn needed(needed: usize, replicas: &[Arc<str>]) -> impl Display {
    let words = if needed == Level::Quorum.need(replicas.len()) { "quorum" } else { "waited for" };
    fmt::from_fn(move |f| write!(f, "{words} {needed}"))
}

fn get(out: &mut TextWriter, read: &ReadReport, quiet: bool) {
    out.value(read.value.as_deref());
    if !quiet {
        read_details(out, read);
    }
}

fn exists(out: &mut TextWriter, read: &ReadReport) {
    out.line(&read.value.is_some().to_string());
    read_details(out, read);
}

/// Writes one key of `mget`, and returns how long its read took.
fn get_line(out: &mut TextWriter, read: &ReadReport) -> Duration {
    let value = read
        .value
        .as_ref()
        .map_or("(nil)".to_owned(), |value| format!("= {}", escape::escaped(value)));
    out.line(&format!("{} {value}", escape::word(&read.key)));
    metrics::read_anomalies(out, read);
    read.took.into()
}

/// Writes a line such as `read from node2 (cache) node1; quorum 2; 1.1 ms virtual`. The first node
/// had the value.
fn read_details(out: &mut TextWriter, read: &ReadReport) {
    metrics::read_anomalies(out, read);
    let mut from = read.acks.join(" ");
    if let (Some(first), Some(source)) = (read.acks.first(), read.source) {
        from.insert_str(first.len(), &format!(" ({})", source.name()));
    }
    let mut line = format!(
        "read from {from}; {}; {}",
        needed(read.needed, &read.replicas),
        out.base.timespan(read.took.into())
    );
    if !read.repaired.is_empty() {
        line += &format!("; repaired {}", read.repaired.join(" "));
    }
    out.dim(&line);
}

/// Writes each key of `mput` or `mget`, then the totals. `write` writes a success and returns its
/// duration.
fn key_results<T>(
    out: &mut TextWriter,
    results: &[KeyResult<T>],
    verb: &str,
    write: fn(&mut TextWriter, &T) -> Duration,
) {
    let mut succeeded = 0;
    let mut took = Duration::ZERO;
    for KeyResult { key, result } in results {
        match result {
            Ok(report) => {
                succeeded += 1;
                took = took.plus(write(out, report));
            }
            Err(error) => {
                let diagnostic = error.diagnostic();
                out.error(&format!("{}: {}", escape::word(key), diagnostic.summary()));
                out.hint(&diagnostic);
            }
        }
    }
    out.dim(&format!(
        "{succeeded} of {} {verb}; {}",
        counted(results.len() as u64, "key"),
        out.base.timespan(took)
    ));
}

fn filled(out: &mut TextWriter, keys: u64, took: Duration, prefix: &str) {
    let last = if keys > 1 { format!(" to {prefix}key{keys}") } else { String::new() };
    out.line(&format!("wrote {}: {prefix}key1{last}", counted(keys, "key")));
    out.dim(&out.base.timespan(took));
}

fn loaded(out: &mut TextWriter, load: &LoadReport) {
    out.line(&format!("loaded {}, {}", counted(load.keys, "key"), bytes(load.bytes)));
    if load.lines > load.keys {
        let (repeats, lines) = (load.lines - load.keys, counted(load.lines, "line"));
        out.line(&format!(
            "{} in {lines}: the last line of a key wins",
            counted(repeats, "repeat")
        ));
    }
    if load.ttls > 0 {
        out.dim(&format!("{} with a TTL, which counts from this load", counted(load.ttls, "line")));
    }
    if load.is_cleaned {
        out.dim(
            "note: ignored the file's Windows formatting (CRLF line ends, or a byte order mark)",
        );
    }
    if load.kept_returns > 0 {
        let values = counted(load.kept_returns, "value");
        out.line(&format!(
            "note: the file has mixed line endings: a carriage return was kept at the end of \
             {values}"
        ));
    }
    out.dim(&out.base.timespan(load.took));
}

fn killed(
    out: &mut TextWriter,
    node: &str,
    power_loss: Option<&PowerLossReport>,
    orphans: &[InFlightReport],
) {
    out.lead(&format!(
        "{node} is down{}",
        if power_loss.is_some() { ": its power failed" } else { "" }
    ));
    super::in_flight::orphans(out, orphans);
    match power_loss.map(|report| report.unsynced_bytes) {
        Some(0) if power_loss.is_some_and(|report| report.syncs_always) => {
            out.dim("its log was synced, so no confirmed write is lost")
        }
        Some(0) => out.dim(&format!(
            "its log was synced, so no confirmed write is lost, but {node} cannot know that"
        )),
        Some(size) => out.dim(&format!(
            "{} of its log were not synced, and may be lost: see log {node}",
            bytes(size)
        )),
        None => {}
    }
}

fn node_results(out: &mut TextWriter, results: &[NodeResult]) {
    for NodeResult { node, result } in results {
        match result {
            Ok(response) => write_response(out, response),
            Err(error) => out.failure(&error.diagnostic().context(format_args!("{node}"))),
        }
    }
}

fn restarted(out: &mut TextWriter, node: &str, records: u64) {
    out.lead(&format!("{node} is up: {} recovered from its log", counted(records, "record")));
}

fn travelled(out: &mut TextWriter, verb: &str, commands: &[String]) {
    for command in commands.iter().take(MAX_UNDONE) {
        out.row(&format!("{verb}: {command}"));
    }
    if let more @ 1.. = commands.len().saturating_sub(MAX_UNDONE) {
        out.dim(&format!("and {}", counted(more as u64, "more command")));
    }
}

fn moment(out: &mut TextWriter, now: Time, requests: &[InFlightReport]) {
    if requests.is_empty() {
        out.line(&virtual_time(now))
    } else {
        super::in_flight::moment(out, now, requests)
    }
}

fn events(out: &mut TextWriter, events: &[EventReport]) {
    let width =
        events.iter().filter_map(|event| event.node.as_ref()).map(String::len).max().unwrap_or(0);
    list(out, events, "event", |EventReport { at, node, kind, detail }| {
        let node = node.as_deref().unwrap_or("-");
        format!("{}  {node:<width$}  {kind:<9} {detail}", precise_clock(*at)).trim_end().to_owned()
    });
}

fn checked(out: &mut TextWriter, report: &CheckReport, lists_all: bool) {
    if report.violations.is_empty() {
        let more = if lists_all { "" } else { " (check --all also lists the unchecked ones)" };
        out.lead(&format!("every checked invariant holds{more}"));
    }
    for violation in &report.violations {
        out.error(&violation.to_string());
    }
    metrics::anomalies(out, &report.anomalies, &[], &[]);

    if lists_all {
        let counts =
            report.checked.iter().map(|(name, count)| format!("{name} {}", grouped(*count)));
        for line in flow("checked ", counts, "; ", out.style.width.min(TEXT_WIDTH)) {
            out.dim(&line);
        }
        out.dim("not checked here, only by cargo simulate:");
        for (name, what) in &report.unchecked {
            out.dim(&format!("  {name}: {what}"));
        }
    }
}

fn help_text(out: &mut TextWriter, subject: HelpSubject) {
    for line in help::text(subject, out.style.width) {
        out.line(&line);
    }
    // Live nodes lack some commands. Engine help is never wrapped in `Live`.
    if out.base == TimeBase::Wall {
        for line in help::simulated_only(subject, out.style.width) {
            out.line(&line);
        }
    }
}

/// Writes a row for each item, then their number.
fn list<T>(out: &mut TextWriter, items: &[T], noun: &str, row: impl Fn(&T) -> String) {
    for item in items {
        out.row(&row(item));
    }
    out.dim(&counted(items.len() as u64, noun));
}

fn virtual_time(now: Time) -> String {
    format!("virtual time {}", clock(now))
}

/// The most undone commands that `back` lists.
const MAX_UNDONE: usize = 10;
