//! Text for people. The first line carries the answer; what may be overlooked is dim.

use super::numbers::{bytes, clock, counted, grouped, percent};
use super::writer::flow;
use super::{TextWriter, TimeBase, explain, faults, membership, metrics, ownership, ring, tables};
use crate::cluster::{
    ChangeUnderWay, CheckReport, ClientsOptions, EventReport, Placement, PowerLossReport, ReadReport, RestartReport,
    WriteReport,
};
use crate::command::error::{CommandError, without_code};
use crate::command::help::HelpSubject;
use crate::command::response::{KeyResult, LoadProgress, PutResponse, Response};
use crate::command::{escape, help};
use crate::types::Time;

/// How text is to look.
#[derive(Clone, Copy, Debug)]
pub struct TextStyle {
    /// Whether a person reads it on a terminal: then values are escaped too, and hints are given.
    pub terminal: bool,
    /// Whether colour may be used.
    pub color: bool,
    /// Columns; 80 where nobody knows.
    pub width: usize,
}

/// The look of a pipe or a file.
impl Default for TextStyle {
    fn default() -> TextStyle {
        TextStyle { terminal: false, color: false, width: TEXT_WIDTH }
    }
}

/// The text of an answer.
pub fn render(response: &Response, look: TextStyle) -> Vec<u8> {
    let mut page = TextWriter::new(look);
    fill(&mut page, response, look, TimeBase::Virtual);
    page.into_bytes()
}

fn fill(page: &mut TextWriter, response: &Response, look: TextStyle, by: TimeBase) {
    match response {
        Response::Live(answer) => return fill(page, answer, look, TimeBase::Wall),
        Response::NodeAdded(report) => ring::added(page, report, look),
        Response::NodeRemoved(report) => ring::removed(page, report),
        Response::Planned(plan) => ring::planned(page, plan, look),
        Response::Removed { nodes, pairs, took } => ring::handed_over(page, nodes, pairs, *took),
        Response::Repaired(report) => ring::repaired(page, report, by),
        Response::Explained { key, put, explanation } => {
            explain::explained(page, key, put.as_deref(), explanation, look);
        }
        Response::Put(written) => put(page, written, look, by),
        Response::Get { read, quiet } => get(page, read, *quiet, look, by),
        Response::Deleted(report) => deleted(page, report, by),
        Response::Exists(read) => {
            page.line(if read.value.is_some() { "true" } else { "false" });
            read_details(page, read, by);
        }
        Response::PutMany(results) => put_many(page, results, by),
        Response::GetMany(results) => get_many(page, results, by),
        Response::Loaded(loaded) => load(page, loaded, by),
        Response::Where { key, placement } => place(page, key, placement),
        Response::Keys { keys, .. } => listed_keys(page, keys),
        Response::Count { keys, .. } => page.line(&counted(*keys, "key")),
        Response::ClearScreen if look.terminal => page.clear_screen(),
        Response::ClearScreen => {}
        Response::Cleared(count) => page.line(&format!("cleared {}", counted(*count, "key"))),
        Response::Nodes { nodes, change } => tables::nodes(page, nodes, change.as_ref(), look),
        Response::Show(stats) => tables::show(page, stats, look),
        Response::Stats(stats) => tables::stats(page, stats, look, by),
        Response::Status { nodes, seen_by, change } => {
            ownership::status(page, nodes, seen_by.as_deref(), change.as_ref(), look);
        }
        Response::Members(report) => membership::members(page, report, look),
        Response::Leader(report) => membership::leader(page, report, look),
        Response::Ring { ring, tokens } => ownership::ring(page, ring, *tokens, look),
        Response::Metrics(report) => metrics::metrics(page, report, look),
        Response::NodeCounters(nodes) => metrics::figures(page, nodes, look),
        Response::Killed { node, now } => killed(page, node, *now, look),
        Response::PowerLost { report, now } => power_lost(page, report, *now, look),
        Response::Restarted(report) => restarted(page, report, by),
        Response::Faulted(report) => faults::faulted(page, report, look),
        Response::Healed(report) => faults::healed(page, report, by),
        Response::Advanced { now, change } => advanced(page, *now, change.as_ref()),
        Response::Stepped { events, now } => stepped(page, events, *now),
        Response::WentBack { undone, now } => went_back(page, undone, *now),
        Response::ClientsStarted { options, until } => clients_started(page, options, *until),
        Response::ClientsEnded(report) => metrics::clients(page, report, look),
        Response::Clock { now, event_hash } => {
            page.line(&format!("virtual time {}, event hash {event_hash:016x}", clock(*now)));
        }
        Response::Events(events) => list(page, events),
        Response::Consistency { levels, set: true } => page.line(&format!("consistency is now {levels}")),
        Response::Consistency { levels, set: false } => page.line(&format!("consistency {levels}")),
        Response::Checked { report, lists } => checked(page, report, *lists, look),
        Response::Timing { on: true } => page.line("commands are timed from here on, by the wall clock"),
        Response::Timing { on: false } => page.line("commands are no longer timed"),
        Response::History(lines) => {
            lines.iter().for_each(|(number, line)| page.row(&format!("{number:>5}  {line}")));
            page.dim(&counted(len(lines), "line"));
        }
        Response::Dumped { keys, bytes: size } => {
            page.line(&format!("dumped {}, {}", counted(*keys, "key"), bytes(*size)))
        }
        Response::Help(about) => helped(page, *about, look, by),
        Response::Findings(findings) => super::findings::text(page, findings, look),
        Response::Saved { path, bytes: size, what, .. } => saved(page, path, *size, what),
        Response::Marked { solved, exercises, unsolved, missing } => {
            marked(page, [*solved, *exercises], unsolved.as_deref(), missing)
        }
        Response::Demonstrated(lines) => lines.iter().for_each(|line| page.row(line)),
        Response::Benchmarked { .. } | Response::Exit => {}
    }
    let notes = match response {
        // They end with the one to look at next, and have their notes before it.
        Response::Show(_) | Response::Stats(_) | Response::Members(_) => &[],
        _ => response.notes(),
    };
    self::notes(page, notes);
}

fn helped(page: &mut TextWriter, about: HelpSubject, look: TextStyle, by: TimeBase) {
    help::text(about, look.width).iter().for_each(|line| page.line(line));
    if by == TimeBase::Wall {
        help::not_live(about, look.width).iter().for_each(|line| page.line(line));
    }
}

/// The text of an error: the code and what happened, then what to do.
pub fn error(error: &CommandError, line: Option<u64>, look: TextStyle) -> Vec<u8> {
    let mut page = TextWriter::new(look);
    page.failure(&error_line(error, line));
    page.into_bytes()
}

/// An error as one line: the code, the line of the script, what happened, what changed, what to do.
pub fn error_line(error: &CommandError, line: Option<u64>) -> String {
    let text = error.to_string();
    match (error.code(), line) {
        (Some(code), Some(line)) => format!("{code} line {line}: {}", without_code(&text, Some(code))),
        (None, Some(line)) => format!("line {line}: {text}"),
        _ => text,
    }
}

fn listed_keys(page: &mut TextWriter, keys: &[Vec<u8>]) {
    keys.iter().for_each(|key| page.row(&escape::word(key)));
    page.dim(&counted(len(keys), "key"));
}

fn saved(page: &mut TextWriter, path: &str, size: u64, what: &str) {
    page.lead(&format!("saved {path}, {}", bytes(size)));
    page.dim(what);
}

fn marked(page: &mut TextWriter, [solved, exercises]: [usize; 2], unsolved: Option<&str>, missing: &[String]) {
    page.lead(&format!("{solved} of {} solved", counted(exercises as u64, "exercise")));
    unsolved.iter().for_each(|task| page.line(&format!("not solved: {task}")));
    missing.iter().for_each(|goal| page.line(&format!("missing: {goal}")));
}

fn put(page: &mut TextWriter, written: &PutResponse, look: TextStyle, by: TimeBase) {
    page.line(&put_line(&written.report, &written.value));
    write_details(page, "stored on ", &written.report, by);
    if let (true, Some((ttl, now))) = (look.terminal, written.ttl) {
        page.dim(&format!("time stands at {}; advance {} lets it expire", clock(now), duration_literal(ttl)));
    }
}

fn put_line(report: &WriteReport, value: &[u8]) -> String {
    let node = report.stored_on().first().copied().unwrap_or("-");
    format!("[{node}] PUT {} = {}", escape::word(&report.key), preview(value))
}

fn get(page: &mut TextWriter, read: &ReadReport, quiet: bool, look: TextStyle, by: TimeBase) {
    match &read.value {
        Some(value) if look.terminal => page.row(&escape::escaped(value)),
        Some(value) => page.raw(value),
        None => page.line("(nil)"),
    }
    if !quiet {
        read_details(page, read, by);
    }
}

fn deleted(page: &mut TextWriter, report: &WriteReport, by: TimeBase) {
    let absent = if report.existed { "" } else { " (it was not there)" };
    let node = report.stored_on().first().copied().unwrap_or("-");
    page.line(&format!("[{node}] DEL {}{absent}", escape::word(&report.key)));
    write_details(page, "deleted on ", report, by);
}

fn put_many(page: &mut TextWriter, results: &[KeyResult<PutResponse>], by: TimeBase) {
    for keyed in results {
        match &keyed.result {
            Ok(written) => page.line(&put_line(&written.report, &written.value)),
            Err(error) => page.failure(&format!("{}: {error}", escape::word(&keyed.key))),
        }
    }
    let took = results.iter().filter_map(|keyed| keyed.result.as_ref().ok()).map(|written| written.report.took);
    page.dim(&several(results.len(), results.iter().filter(|keyed| keyed.result.is_ok()).count(), took, "written", by));
}

fn get_many(page: &mut TextWriter, results: &[KeyResult<ReadReport>], by: TimeBase) {
    for keyed in results {
        let key = escape::word(&keyed.key);
        match &keyed.result {
            Ok(ReadReport { value: Some(value), .. }) => page.line(&format!("{key} = {}", escape::escaped(value))),
            Ok(_) => page.line(&format!("{key} (nil)")),
            Err(error) => page.failure(&format!("{key}: {error}")),
        }
        keyed.result.iter().for_each(|read| anomalies(page, read));
    }
    let took = results.iter().filter_map(|keyed| keyed.result.as_ref().ok()).map(|read| read.took);
    page.dim(&several(results.len(), results.iter().filter(|keyed| keyed.result.is_ok()).count(), took, "read", by));
}

fn several(all: usize, done: usize, took: impl Iterator<Item = Time>, verb: &str, by: TimeBase) -> String {
    let took = took.fold(Time(0), Time::plus);
    format!("{done} of {} {verb}; {}", counted(u64::try_from(all).unwrap_or(u64::MAX), "key"), by.timespan(took))
}

fn load(page: &mut TextWriter, loaded: &LoadProgress, by: TimeBase) {
    page.line(&format!("loaded {}, {}", counted(loaded.keys, "key"), bytes(loaded.bytes.0)));
    if loaded.is_cleaned {
        page.dim("note: written on Windows: its byte order mark and the carriage returns at line ends were left out");
    }
    page.dim(&by.timespan(loaded.took));
}

fn place(page: &mut TextWriter, key: &[u8], placement: &Placement) {
    page.line(&format!("{} is on {}", escape::word(key), placement.replicas.join(" ")));
    page.dim(&format!("hash {:016x}; owned by token {:016x}", placement.hash, placement.token));
}

fn killed(page: &mut TextWriter, node: &str, now: Time, look: TextStyle) {
    page.lead(&format!("{node} is down"));
    if look.terminal {
        page.dim(&stands(node, now));
    }
}

/// Nobody knows of a death yet.
fn stands(node: &str, now: Time) -> String {
    format!(
        "time stands at {}; advance 5s lets the others notice, restart {node} brings it back from its log",
        clock(now)
    )
}

fn power_lost(page: &mut TextWriter, report: &PowerLossReport, now: Time, look: TextStyle) {
    page.lead(&format!("{} is down: its power failed", report.node));
    page.dim(&match report.unsynced_bytes {
        0 => "everything in its log was synced: nothing is lost".to_owned(),
        unsynced => format!("{} of its log were not synced: some of them are gone, or all", bytes(unsynced)),
    });
    if look.terminal {
        page.dim(&stands(&report.node, now));
    }
}

fn restarted(page: &mut TextWriter, report: &RestartReport, by: TimeBase) {
    page.lead(&match by {
        TimeBase::Virtual => {
            format!("{} is up: {} recovered from its log", report.node, counted(report.records, "record"))
        }
        // Its process has never ended.
        TimeBase::Wall => {
            format!("{} is up and has received {} that it had missed", report.node, counted(report.records, "version"))
        }
    });
}

fn advanced(page: &mut TextWriter, now: Time, change: Option<&ChangeUnderWay>) {
    page.line(&format!("virtual time {}", clock(now)));
    tables::under_way(page, change);
}

fn clients_started(page: &mut TextWriter, options: &ClientsOptions, until: Time) {
    let clients = counted(u64::try_from(options.clients).unwrap_or(u64::MAX), "client");
    let level = options.level.map_or(String::new(), |level| format!(" at {}", level.name()));
    let reads = percent(options.reads);
    page.line(&format!("{clients} at work{level}, {reads} reads, until {} of virtual time", clock(until)));
    page.dim("they work while virtual time passes: try advance 1s");
}

fn stepped(page: &mut TextWriter, events: &[EventReport], now: Time) {
    list(page, events);
    page.line(&format!("virtual time {}", clock(now)));
}

fn went_back(page: &mut TextWriter, undone: &[String], now: Time) {
    undone.iter().take(SHOWN_UNDONE).for_each(|command| page.row(&format!("undone: {command}")));
    if undone.len() > SHOWN_UNDONE {
        page.dim(&format!("and {}", counted(len(undone) - SHOWN_UNDONE as u64, "more command")));
    }
    page.line(&format!("virtual time {}", clock(now)));
}

/// Commands that are named when they are taken back.
const SHOWN_UNDONE: usize = 10;

fn list(page: &mut TextWriter, events: &[EventReport]) {
    let widest = events.iter().filter_map(|event| event.node.as_ref()).map(String::len).max().unwrap_or(0);
    for event in events {
        let node = event.node.as_deref().unwrap_or("-");
        let at = format!("{}.{:06}", event.at.0 / 1_000_000, event.at.0 % 1_000_000);
        page.row(format!("{at}  {node:<widest$}  {:<9} {}", event.kind, event.detail).trim_end());
    }
    page.dim(&counted(len(events), "event"));
}

fn checked(page: &mut TextWriter, report: &CheckReport, lists: bool, look: TextStyle) {
    if report.violations.is_empty() {
        let more = if lists { "" } else { " (check --all names the unchecked ones too)" };
        page.lead(&format!("every checked invariant holds{more}"));
    }
    report.violations.iter().for_each(|violation| page.error(violation));
    if !lists {
        return;
    }
    let each: Vec<String> = report.checked.iter().map(|(name, over)| format!("{name} {}", grouped(*over))).collect();
    flow("checked ", &each, "; ", look.width.min(TEXT_WIDTH)).iter().for_each(|line| page.dim(line));
    page.dim("not checked here, only by kvsim simulate:");
    report.unchecked.iter().for_each(|(name, what)| page.dim(&format!("  {name}: {what}")));
}

/// `stored on node1 node3 (2 needed); node2 is down, hint kept; 1.2 ms virtual`.
fn write_details(page: &mut TextWriter, beginning: &str, report: &WriteReport, by: TimeBase) {
    let mut each = vec![format!("{} ({} needed)", report.stored_on().join(" "), report.needed)];
    each.extend(missing(report));
    each.push(by.timespan(report.took));
    each.extend(report.newer.map(|_| "a newer version hides it".to_owned()));
    page.dim(&(beginning.to_owned() + &each.join("; ")));
}

/// The replicas that had not confirmed it when the client was answered, those with the same reason together.
fn missing(report: &WriteReport) -> Vec<String> {
    let mut groups: Vec<(String, Vec<&str>)> = Vec::new();
    for node in report.replicas.iter().filter(|node| !report.acks.contains(node)) {
        let known = report.unreachable.iter().find(|(unreachable, _)| unreachable == node);
        let hint = if report.hinted.contains(node) { ", hint kept" } else { "" };
        let why = known.map_or("", |(_, why)| why).to_owned() + hint;
        match groups.iter_mut().find(|(reason, _)| *reason == why) {
            Some((_, nodes)) => nodes.push(node),
            None => groups.push((why, vec![node])),
        }
    }
    let told = |(why, nodes): (String, Vec<&str>)| {
        let [is, has] = if nodes.len() == 1 { ["is", "has"] } else { ["are", "have"] };
        let nodes = nodes.join(" ");
        match why.is_empty() || why.starts_with(',') {
            true => format!("{nodes} {has} not answered yet{why}"),
            false => format!("{nodes} {is} {why}"),
        }
    };
    groups.into_iter().map(told).collect()
}

/// Names the write that a stale read has missed, and the writes that were lost in a conflict which the read has settled.
fn anomalies(page: &mut TextWriter, read: &ReadReport) {
    read.missed.iter().for_each(|missed| page.line(&metrics::stale(missed)));
    metrics::lost(page, &read.lost);
}

/// `read from node2; node1 answered too (2 needed); 1.1 ms virtual`.
fn read_details(page: &mut TextWriter, read: &ReadReport, by: TimeBase) {
    anomalies(page, read);
    let needed = format!(" ({} needed)", read.needed);
    let mut each = match read.acks.as_slice() {
        [] => vec!["-".to_owned() + &needed],
        [node] => vec![node.clone() + &needed],
        [node, others @ ..] => vec![node.clone(), format!("{} answered too{needed}", others.join(" "))],
    };
    each.push(by.timespan(read.took));
    if !read.repaired.is_empty() {
        each.push(format!("written back to {}", read.repaired.join(" ")));
    }
    page.dim(&("read from ".to_owned() + &each.join("; ")));
}

/// The beginning of a value, and how long it is if that is not all of it.
fn preview(value: &[u8]) -> String {
    if value.is_empty() {
        return "\"\"".to_owned();
    }
    let shown = escape::abbreviated(value);
    if shown.len() >= escape::escaped(value).len() {
        return shown;
    }
    format!("{shown} ({})", bytes(len(value)))
}

/// A duration as it can be typed again: `90s`, `1500ms`.
pub fn duration_literal(time: Time) -> String {
    match time.0 {
        us if us.is_multiple_of(1_000_000) => format!("{}s", us / 1_000_000),
        us if us.is_multiple_of(1_000) => format!("{}ms", us / 1_000),
        us => format!("{us}us"),
    }
}

pub(super) fn notes(page: &mut TextWriter, notes: &[String]) {
    notes.iter().for_each(|note| page.dim(&with_prefix("note: ", note)));
}

/// `text` with `prefix`, unless it has it.
pub(crate) fn with_prefix(prefix: &str, text: &str) -> String {
    if text.starts_with(prefix) { text.to_owned() } else { format!("{prefix}{text}") }
}

fn len<T>(items: &[T]) -> u64 {
    u64::try_from(items.len()).unwrap_or(u64::MAX)
}

/// The width of a list in words: an ordinary terminal's.
const TEXT_WIDTH: usize = 80;
