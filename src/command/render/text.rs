//! Human-readable output. The first line carries the result; details are dimmed.
//!
//! ```text
//! [node1] PUT apple = red
//! Stored on node1 and node3 (node2 is down). Acknowledged after 1.2 ms.
//! ```
//!
//! [`render`] picks a function for each kind of [`Response`]. The short outputs are in this file,
//! and the longer ones in the sibling modules.

use kvsim_core::error::describe_absences;
use kvsim_core::types::prose::{is_or_are, list};
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::workload::KEY_PREFIX;
use kvsim_sim::api::{
    AdminResult, CheckReport, EventReport, InFlightReport, KeyCount, ReadReport, ValueSource,
    WriteReport,
};

use super::writer::TEXT_WIDTH;
use super::{
    TextStyle, TextWriter, TimeBase, activity, balance, clients, each_node, explain, faults,
    findings, membership, metrics, nodes, ring, ring_change, settings, show, status, storage,
    sweep, trace, transaction, verdict,
};
use crate::command::error::CommandError;
use crate::command::index::HelpSubject;
use crate::command::numbers::{
    bytes, clock, counted, counted_keys, grouped, precise_clock, timespan,
};
use crate::command::response::{DumpSize, KeyResult, LoadReport, PutResponse, Response};
use crate::command::wrap::flow;
use crate::command::{escape, help};

/// The capacity to reserve for a line of a put's output. Each line is built in a single string,
/// because a script may print a million of them.
const LINE_BYTES: usize = 160;

/// Returns the text of a simulated cluster's response.
pub fn render(response: &Response, style: TextStyle) -> Vec<u8> {
    render_with(response, style, TimeBase::Virtual)
}

/// Returns the text of a response whose durations are in `base`.
pub fn render_with(response: &Response, style: TextStyle, base: TimeBase) -> Vec<u8> {
    let mut out = TextWriter::new(style);
    out.base = base;
    write_response(&mut out, response);
    out.into_bytes()
}

/// Returns the result of the command `name` without any explanation, for another program to read.
/// A missing key gives no output. Returns `None` for a command that has no such result.
pub(crate) fn result_only(name: &str, response: &Response) -> Option<Vec<u8>> {
    let mut out = TextWriter::new(TextStyle::default());
    match response {
        Response::Get { read, .. } | Response::Ttl(read) if read.value.is_none() => {}
        Response::Get { read, .. } => out.value(read.value.as_deref()),
        Response::Ttl(read) => out.line(&time_left(read)),
        Response::Exists(read) => out.line(&read.value.is_some().to_string()),
        Response::Put(put) if name == "incr" => out.value(Some(&put.value)),
        // As in redis-cli, a missing key keeps its line. So does one that could not be read.
        Response::GetMany(reads) => {
            for KeyResult { result, .. } in reads {
                let value = result.as_ref().ok().and_then(|read| read.value.as_deref());
                out.raw(value.unwrap_or_default());
            }
        }
        Response::Count { keys, .. } => out.line(&keys.to_string()),
        Response::Keys { keys, .. } => {
            for key in keys {
                out.raw(key);
            }
        }
        _ => return None,
    }
    Some(out.into_bytes())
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
        Response::Admin(result) => administered(out, result),
        Response::Store(response) => super::findings::text(out, &super::store::findings(response)),
        Response::Show(stats) => show::cluster(out, stats),
        Response::NodeKeys { node, primaries, others } => show::node(out, node, primaries, others),
        Response::KeyCopies { key, copies, verbose } => show::key(out, key, copies, *verbose),
        Response::Stats(stats) => nodes::stats(out, stats),
        Response::Log(report) => storage::log(out, report),
        Response::Cache(report) => storage::cache(out, report),
        Response::Members(report) => membership::members(out, report),
        Response::Planned(steps) => ring_change::planned(out, steps),
        Response::Explained { operation, key, put, explanation, failure, verbose } => {
            let failure = failure.as_ref();
            explain::explained(out, *operation, key, put.as_deref(), explanation, failure, *verbose)
        }
        Response::Transaction(response) => transaction::text(out, response),
        Response::Put(response) => put(out, response),
        Response::Get { read, quiet } => get(out, read, *quiet),
        Response::Deleted(report) => deleted(out, report),
        Response::Exists(read) => exists(out, read),
        Response::Ttl(read) => ttl(out, read),
        Response::Part { operation, key, response } => {
            let request = format!("{} {}", operation.name(), escape::abbreviated(key.bytes()));
            out.line(&format!("`{request}`, a request of the stopped command, has ended:"));
            write_response(out, response);
        }
        Response::PutMany(results) => {
            let (keys, took) = key_results(out, results, mput_key);
            let mut summary = format!("Wrote {keys}{}.", indeterminate_rest(results));
            if results.iter().any(|key| key.result.is_ok()) {
                summary.extend([" ", &acknowledged(took)]);
            }
            out.dim(&summary);
        }
        Response::GetMany(results) => {
            let (keys, took) = key_results(out, results, get_line);
            out.dim(&format!("Read {keys} in {}.", timespan(took)));
        }
        Response::DeleteMany(results) => deleted_keys(out, results),
        Response::Loaded(load) => loaded(out, load),
        Response::Filled { keys, kept, took, prefix } => filled(out, *keys, *kept, *took, prefix),
        Response::Where { key, placement, verbose } => {
            ring::placement(out, key, placement, *verbose)
        }
        Response::Keys { keys, client_keys, .. } => listed_keys(out, keys, *client_keys),
        Response::Count { keys, client_keys, .. } => {
            out.line(&counted_keys(KeyCount { user: *keys, clients: *client_keys }))
        }
        Response::ClearScreen if out.style.terminal => out.clear_screen(),
        Response::Nodes { nodes, network_faults, change } => {
            status::text(out, nodes, network_faults, change.as_ref(), nodes.len())
        }
        Response::Leader { report, hint } => membership::leader(out, report, hint.as_deref()),
        Response::Ring { ring, key, tokens, verbose } => {
            ring::ring(out, ring, key.as_ref(), *tokens, *verbose)
        }
        Response::Metrics(report) => metrics::metrics(out, report),
        Response::NodeCounters(nodes) => metrics::node_counters(out, nodes),
        Response::Stopped { node, is_clean, .. } => each_node::stopped(out, node, *is_clean),
        Response::Killed { node, orphans, .. } => each_node::killed(out, node, None, orphans),
        Response::PowerLost { report, orphans, .. } => {
            each_node::killed(out, &report.node, Some(report), orphans)
        }
        // Only `kill --random 0` has no node.
        Response::EachNode { results, .. } if results.is_empty() => out.lead("Killed no node."),
        Response::EachNode { results, .. } => each_node::results(out, results, write_response),
        Response::Faulted(report) => faults::faulted(out, report),
        Response::Healed(report) => faults::healed(out, report),
        Response::Advanced { activity, clients, now, change, in_flight } => {
            activity::list(out, activity);
            if let Some(sample) = clients {
                out.line(&clients::clients_sample(sample));
            }
            moment(out, *now, in_flight);
            nodes::running_change(out, change.as_ref());
        }
        Response::Stepped { events: steps, now, in_flight } => {
            events(out, steps);
            moment(out, *now, in_flight);
        }
        Response::Reset { nodes } => {
            out.lead(&format!("Started a new cluster of {}.", counted(nodes.len() as u64, "node")));
            out.dim("The old keys, nodes and settings are gone.");
        }
        Response::Travelled { direction, commands, now, in_flight, change, .. } => {
            travelled(out, direction.name(), commands);
            moment(out, *now, in_flight);
            nodes::running_change(out, change.as_ref());
        }
        Response::ClientsStarted { options, until, preload, reading } => {
            if let Some(preload) = preload {
                clients::preloaded(out, *preload);
            }
            clients::started(out, options, *until);
            if let Some(reading) = reading {
                trace::started(out, options, reading);
            }
        }
        Response::ClientsEnded(report) => clients::ended(out, report),
        Response::Settings(all) => settings::list(out, all),
        Response::Configured(change) => settings::changed(out, change),
        Response::Replayed { change, replayed } => settings::replayed(out, change, replayed),
        Response::Clock { now, event_hash } => out.line(&format!(
            "The time is {}, and the event hash is {event_hash:016x}.",
            clock(*now)
        )),
        Response::Events(reports) => events(out, reports),
        Response::Consistency { levels, set: true, .. } => {
            out.line(&format!("Consistency is now {levels}."))
        }
        Response::Consistency { levels, set: false, .. } => {
            out.line(&format!("Consistency is {levels}."))
        }
        Response::Checked { report, lists } => checked(out, report, *lists),
        Response::Judged { verdict, .. } => verdict::text(out, verdict),
        Response::Timing { on: true } => out.line("Timing is on."),
        Response::Timing { on: false } => out.line("Timing is off."),
        Response::History(lines) => {
            rows_and_count(out, lines, "line", |(number, line)| format!("{number:>5}  {line}"))
        }
        Response::Dumped { size, client_keys, .. } => dumped(out, *size, *client_keys),
        Response::Help(subject) => help_text(out, *subject),
        Response::HelpOnNodes(subject) => help_on_nodes(out, *subject),
        Response::Balance(report) => balance::text(out, report),
        Response::Swept(report) => findings::text(out, &sweep::findings(report)),
        Response::Findings(findings) => findings::text(out, findings),
        Response::Saved { path, bytes, what, .. } => saved(out, path, *bytes, what),
        Response::Marked(grade) => super::grades::text(out, grade),
        Response::Demonstrated(lines) => demonstrated(out, lines),
        Response::Emphasised(lines) => lines.iter().for_each(|line| out.emphasised(line)),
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
        AdminResult::Reappointed { voters, repair, .. } => {
            out.lead(&format!("The cluster has a leader again, elected by {}.", list(voters)));
            ring_change::repaired(out, repair)
        }
        AdminResult::Cleared(count) => out.line(&format!("Deleted {}.", counted(*count, "key"))),
        AdminResult::Restarted(report) => each_node::restarted(out, report),
    }
}

fn no_nodes(out: &mut TextWriter) {
    out.line("The cluster has no nodes.");
    out.dim("hint: add one with `addnode node1`");
}

fn demonstrated(out: &mut TextWriter, lines: &[String]) {
    for line in lines {
        out.row(line);
    }
}

fn listed_keys(out: &mut TextWriter, keys: &[Vec<u8>], client_keys: u64) {
    for key in keys {
        out.row(&escape::word(key));
    }
    out.dim(&counted_keys(KeyCount { user: keys.len() as u64, clients: client_keys }));
}

fn dumped(out: &mut TextWriter, size: DumpSize, client_keys: u64) {
    let DumpSize { keys, ttls, missing, guarded, bytes: size, .. } = size;
    out.line(&format!("Dumped {} ({}).", counted(keys, "key"), bytes(size)));
    if client_keys > 0 {
        out.line(&format!(
            "Skipped {} under '{KEY_PREFIX}', which is reserved for `clients`.",
            counted(client_keys, "key")
        ));
    }
    if missing > 0 {
        out.line(&format!(
            "Left out {}: expired, deleted, or not replicated yet.",
            counted(missing, "key")
        ));
    }
    if guarded > 0 {
        out.line(&format!(
            "Put an apostrophe before {} that a spreadsheet would run. `load` removes it from a \
             .csv file or with `--as`, and a .jsonl file has the exact text for other programs.",
            counted(guarded, "cell")
        ));
    }
    if ttls > 0 {
        out.dim(&format!(
            "The TTL of {} will count from the time of the next `load`.",
            counted(ttls, "key")
        ));
    }
}

fn saved(out: &mut TextWriter, path: &str, size: u64, what: &str) {
    out.lead(&format!("Saved {path} ({}).", bytes(size)));
    out.dim(what);
}

/// Returns true if the response describes the nodes of a cluster that has none.
fn lists_no_nodes(response: &Response) -> bool {
    match response {
        Response::Nodes { nodes, .. } => nodes.is_empty(),
        Response::Show(stats) | Response::Stats(stats) => stats.nodes.is_empty(),
        Response::Ring { ring, .. } => ring.owners.is_empty(),
        Response::Leader { report, .. } => report.voters.is_empty(),
        _ => false,
    }
}

fn put(out: &mut TextWriter, put: &PutResponse) {
    put_line(out, put);
    put_or_delete_details(out, "Stored", &put.report);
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
    let mut line = put_or_delete_heading("PUT", report);
    line.extend([" = ", &shown]);
    let is_cut = shown.len() < value.len() || shown.len() < escape::printable(value).len();
    if is_cut {
        line.extend([" (", &bytes(value.len() as u64), ")"]);
    }
    out.line(&line);
    report.took.into()
}

fn deleted(out: &mut TextWriter, report: &WriteReport) {
    delete_line(out, report);
    put_or_delete_details(out, "Deleted", report);
}

fn deleted_keys(out: &mut TextWriter, results: &[KeyResult<WriteReport>]) {
    key_results(out, results, deleted_key);
    let deleted = results.iter().flat_map(|key| &key.result).filter(|report| report.existed);
    let keys = counted(deleted.count() as u64, "key");
    out.dim(&format!("Deleted {keys}{}.", indeterminate_rest(results)));
}

/// Returns what a count of successful writes must add if others may have taken effect too.
fn indeterminate_rest<T>(results: &[KeyResult<T>]) -> String {
    let errors = results.iter().filter_map(|key| key.result.as_ref().err());
    match errors.filter(|error| error.is_indeterminate).count() {
        0 => String::new(),
        count => format!(", and maybe {} more", grouped(count as u64)),
    }
}

/// Writes one of several keys of `del`, and returns how long its delete took.
fn deleted_key(out: &mut TextWriter, report: &WriteReport) -> Duration {
    delete_line(out, report);
    faults::skew_retry(out, report);
    report.took.into()
}

fn delete_line(out: &mut TextWriter, report: &WriteReport) {
    let remark = if report.existed {
        ""
    } else if report.key.contains(&b'*') {
        " (it was not there, and `del` takes no patterns)"
    } else {
        " (it was not there)"
    };
    out.line(&(put_or_delete_heading("DEL", report) + remark));
}

/// Returns a heading such as `[node1] PUT apple`. It names the first node in preference order that
/// is known to have stored the write.
fn put_or_delete_heading(operation: &str, report: &WriteReport) -> String {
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

/// Writes a line such as `Stored on node1 and node3 (node2 is down). Acknowledged after 1.2 ms.`
fn put_or_delete_details(out: &mut TextWriter, verb: &str, report: &WriteReport) {
    let stored_on = report.stored_on();
    // A real store may count its acknowledgements without naming them.
    let unnamed = report.needed.saturating_sub(report.acks.len());
    let mut line = String::with_capacity(LINE_BYTES);
    line.extend([verb, " on "]);
    if unnamed > 0 {
        line += &format!("{} and {unnamed} more", stored_on.join(", "));
    } else {
        line += &list(&stored_on);
    }

    // Only the simulator waits for the replicas that store the write after the response, and it
    // does not if reads may race the write.
    let knows_all_copies = unnamed == 0 && out.base == TimeBase::Virtual && !report.races_reads;
    let reasons = why_not_stored(report, &stored_on, knows_all_copies);
    if !reasons.is_empty() {
        line += &format!(" ({reasons})");
    }
    line.extend([". ", &acknowledged(report.took.into())]);

    let hinted: Vec<&str> =
        report.hinted.iter().map(|name| &**name).filter(|name| !stored_on.contains(name)).collect();
    if !hinted.is_empty() {
        line += &format!(" Kept a hint for {}.", list(&hinted));
    }
    out.dim(&line);

    if report.newer.is_some() {
        out.line("A newer version hides this write.");
    }
    faults::skew_retry(out, report);
}

/// Returns the sentence with the latency of a write. The command itself may take longer, because
/// it also waits for the other replicas.
fn acknowledged(took: Duration) -> String {
    ["Acknowledged after ", &timespan(took), "."].concat()
}

/// Says why some replicas are missing from `stored_on`. A healthy replica is mentioned only if the
/// report `knows_all_copies`, because otherwise it may have stored the write after the response.
fn why_not_stored(report: &WriteReport, stored_on: &[&str], knows_all_copies: bool) -> String {
    let mut unreachable = Vec::new();
    let mut dead = Vec::new();
    let mut unconfirmed = Vec::new();
    for name in report.replicas.iter().filter(|name| !stored_on.contains(&name.as_ref())) {
        if let Some(absence) = report.unreachable.iter().find(|(other, _)| other == name) {
            unreachable.push(absence.clone());
        } else if report.hinted.contains(name) {
            dead.push(&**name);
        } else if knows_all_copies {
            unconfirmed.push(&**name);
        }
    }

    let mut clauses = Vec::new();
    if !unreachable.is_empty() {
        clauses.push(describe_absences(&unreachable));
    }
    if !dead.is_empty() {
        clauses.push(format!("{} {} marked as dead", list(&dead), is_or_are(dead.len())));
    }
    if !unconfirmed.is_empty() {
        clauses.push(format!("no confirmation from {} yet", list(&unconfirmed)));
    }
    clauses.join(", and ")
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

fn ttl(out: &mut TextWriter, read: &ReadReport) {
    out.line(&time_left(read));
    read_details(out, read);
}

/// Returns the result of `ttl`.
fn time_left(read: &ReadReport) -> String {
    match (&read.value, read.ttl) {
        (None, _) => "(nil)".to_owned(),
        (Some(_), None) => "never expires".to_owned(),
        (Some(_), Some(ttl)) => timespan(ttl.into()),
    }
}

/// Writes one key of `mget`, and returns how long its read took.
fn get_line(out: &mut TextWriter, read: &ReadReport) -> Duration {
    let value = match &read.value {
        Some(value) => format!("= {}", escape::escaped(value)),
        None => "(nil)".to_owned(),
    };
    out.line(&format!("{} {value}", escape::word(&read.key)));
    metrics::read_anomalies(out, read);
    read.took.into()
}

/// Writes a line such as `Read from node2 (cache hit) and node1 in 1.1 ms.` The first node had the
/// value.
fn read_details(out: &mut TextWriter, read: &ReadReport) {
    metrics::read_anomalies(out, read);
    let mut from: Vec<String> = read.acks.iter().map(ToString::to_string).collect();
    if let Some(first) = from.first_mut() {
        match read.source {
            Some(ValueSource::Cache) => *first += " (cache hit)",
            Some(ValueSource::Disk) => *first += " (cache miss)",
            _ => {}
        }
    }

    let mut line = format!("Read from {} in {}.", list(&from), timespan(read.took.into()));
    if !read.repaired.is_empty() {
        line += &format!(" Repaired {}.", list(&read.repaired));
    }
    out.dim(&line);
}

/// Writes each of several keys, and returns the totals: a phrase such as `2 of 3 keys`, and the
/// time. `write_key` writes the output for one successful request, and returns its time.
fn key_results<T>(
    out: &mut TextWriter,
    results: &[KeyResult<T>],
    write_key: fn(&mut TextWriter, &T) -> Duration,
) -> (String, Duration) {
    let mut succeeded = 0;
    let mut took = Duration::ZERO;
    for KeyResult { key, result } in results {
        match result {
            Ok(report) => {
                succeeded += 1;
                took += write_key(out, report);
            }
            Err(error) => out.failure(&error.clone().context(escape::word(key))),
        }
    }

    let mut keys = counted(results.len() as u64, "key");
    if succeeded < results.len() {
        keys = format!("{} of {keys}", grouped(succeeded as u64));
    }
    (keys, took)
}

fn filled(out: &mut TextWriter, written: u64, kept: u64, took: Duration, prefix: &str) {
    let total = written + kept;
    let last = if total > 1 { format!(" to {prefix}key{total}") } else { String::new() };
    let part = if kept > 0 { format!("{} of ", grouped(written)) } else { String::new() };
    let mut line = format!("Wrote {part}{} ({prefix}key1{last}).", counted(total, "key"));
    if written > 0 {
        line += &format!(" {}", acknowledged(took));
    }
    out.line(&line);

    if kept > 0 {
        let (verb, values) = if kept == 1 { ("has", "it") } else { ("have", "them") };
        let kept = counted(kept, "key");
        out.line(&format!(
            "Kept {kept} that {verb} another value. `--overwrite` replaces {values}."
        ));
    }
}

fn loaded(out: &mut TextWriter, load: &LoadReport) {
    let keys = counted(load.keys, "key");
    out.line(&format!("Loaded {keys} ({}). {}", bytes(load.bytes), acknowledged(load.took)));
    if load.lines > load.keys {
        let repeats = grouped(load.lines - load.keys);
        let lines = counted(load.lines, "line");
        out.line(&format!("{repeats} of {lines} repeated a key, and overwrote its value."));
    }
    if load.ttls > 0 {
        out.dim(&format!("The TTL of {} counts from now.", counted(load.ttls, "key")));
    }
}

fn travelled(out: &mut TextWriter, verb: &str, commands: &[String]) {
    for command in commands.iter().take(MAX_TRAVELLED) {
        out.row(&format!("{verb}: {command}"));
    }
    if commands.len() > MAX_TRAVELLED {
        let more = commands.len() - MAX_TRAVELLED;
        out.dim(&format!("and {}", counted(more as u64, "more command")));
    }
}

/// Writes the current time, and the requests in flight if there are any.
fn moment(out: &mut TextWriter, now: Time, requests: &[InFlightReport]) {
    if requests.is_empty() {
        out.line(&format!("The time is now {}.", clock(now)))
    } else {
        super::in_flight::moment(out, now, requests)
    }
}

fn events(out: &mut TextWriter, events: &[EventReport]) {
    let width =
        events.iter().filter_map(|event| event.node.as_ref()).map(String::len).max().unwrap_or(0);
    rows_and_count(out, events, "event", |EventReport { at, node, kind, detail }| {
        let name = node.as_deref().unwrap_or("-");
        format!("{}  {name:<width$}  {kind:<9} {detail}", precise_clock(*at)).trim_end().to_owned()
    });
}

fn checked(out: &mut TextWriter, report: &CheckReport, lists_all: bool) {
    metrics::lost_writes(out, &report.anomalies);
    if report.violations.is_empty() {
        out.lead("Every checked invariant holds.");
    }
    for violation in &report.violations {
        out.error(&violation.to_string());
    }
    metrics::conflict_count(out, report.anomalies.conflicts);
    metrics::stale_reads(out, &report.anomalies);

    if lists_all {
        let counts =
            report.checked.iter().map(|(name, count)| format!("{name} {}", grouped(*count)));
        for line in flow("Checked: ", counts, ", ", out.style.width.min(TEXT_WIDTH)) {
            out.dim(&line);
        }
        out.dim("Checked only by `cargo simulate`:");
        for (name, what) in &report.unchecked {
            out.dim(&format!("  {name}: {what}"));
        }
    }
}

fn help_text(out: &mut TextWriter, subject: HelpSubject) {
    for line in help::text(subject, out.style.width) {
        out.line(&line);
    }
}

fn help_on_nodes(out: &mut TextWriter, subject: HelpSubject) {
    help_text(out, subject);
    for line in help::simulated_only(subject, out.style.width) {
        out.line(&line);
    }
}

/// Writes a row for each item, then their number.
fn rows_and_count<T>(out: &mut TextWriter, items: &[T], noun: &str, row: impl Fn(&T) -> String) {
    for item in items {
        out.row(&row(item));
    }
    out.dim(&counted(items.len() as u64, noun));
}

/// The most commands that time travel lists as undone or redone.
const MAX_TRAVELLED: usize = 10;
