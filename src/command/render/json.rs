//! JSON output: one object per line, with its fields in a fixed order and `command` and `ok` first.
//!
//! ```text
//! {"command":"exists","ok":true,"key":"apple","exists":false}
//! ```
//!
//! Bytes that are not UTF-8 go into `key_base64` and `value_base64`. Hashes are strings of 16
//! hexadecimal digits, because many JSON parsers round large numbers. Fields that end in `_us` are
//! microseconds.
//!
//! [`Response`] and its reports derive `Serialize`. This module adds the fields that are computed,
//! or that depend on the command or the backend. `fields` picks a function for each response. Most
//! of them build several small objects and `merge` them, in the order of the output.

mod storage;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kvsim_core::storage::store::StoreCounters;
use kvsim_core::types::{Duration, Level, Levels, Time, Version};
use kvsim_sim::api::fields::{Hex, NamedBytes};
use kvsim_sim::api::summary::saturating_sum;
use kvsim_sim::api::{
    AdminResult, CheckReport, ClientsOptions, ClientsReport, Diagnostic, Explanation, Fault,
    FaultReport, MessageEnd, MetricsReport, NodeState, OpReport, OperationKind, PlannedTraffic,
    Preload, Preset, ReadReport, RepairReport, RingChangeReport, RingPlan, StatsReport,
    StatusReport, TracedMessage, TracedPhase, WriteReport,
};
use kvsim_sim::history::{Action, Omissions, Outage, Proof, RecordedOp, Verdict};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::measured;
use super::ring_change::zone_warning;
use super::{TimeBase, findings};
use crate::command::caveats::Caveats;
use crate::command::error::CommandError;
use crate::command::escape;
use crate::command::grammar::{SPECS, Spec};
use crate::command::index;
use crate::command::index::HelpSubject;
use crate::command::measures::{MEASURES, Measure};
use crate::command::response::{
    Comparison, KeyResult, LoadReport, NodeResult, ReplayReport, Response, SettingChange,
    StoreResponse,
};
use crate::command::settings::{SettingReport, SettingValue};

/// One line of output, with the `fields` of a response or an error.
#[derive(Serialize)]
struct Line<'a, T> {
    command: Option<&'a str>,
    ok: bool,
    #[serde(flatten)]
    fields: T,
    /// The number of the script line that has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<u64>,
}

/// Returns the line for a command's response, whose durations are in `base`.
pub fn render(command: &str, response: &Response, base: TimeBase) -> Vec<u8> {
    line(&Line {
        command: Some(command),
        ok: response.ok(),
        fields: fields(response, base),
        line: None,
    })
}

/// Returns the line for a command's error. See [`failure`] for the arguments.
pub(crate) fn error(command: Option<&str>, error: &CommandError, line: Option<u64>) -> Vec<u8> {
    failure(command, &error.diagnostic(), line)
}

/// Returns the line for any error.
///
/// `command` is `None` if there was no command, or its line could not be split into words. Scripts
/// give `line_number`.
pub(crate) fn failure(
    command: Option<&str>,
    error: &Diagnostic,
    line_number: Option<u64>,
) -> Vec<u8> {
    line(&Line { command, ok: false, fields: error, line: line_number })
}

/// Returns the line for a command that has no response of its own, such as `source`.
pub(crate) fn acknowledgement(command: &str, ok: bool) -> Vec<u8> {
    line(&Line { command: Some(command), ok, fields: (), line: None })
}

/// Marks the `line` of an object that answers no command, so that a program can count the others.
pub(crate) fn unsolicited(line: &[u8]) -> Vec<u8> {
    let fields = line.strip_suffix(b"}\n").expect("the line is an object");
    [fields, br#","unsolicited":true}"#, b"\n"].concat()
}

/// Serializes `value` as one line that is safe for terminals, with its line end.
pub fn line(value: &impl Serialize) -> Vec<u8> {
    let json = serde_json::to_string(value).expect("all map keys are strings");
    (escape::json(&json) + "\n").into_bytes()
}

/// Returns the JSON of `value`'s `Serialize` implementation.
fn derived(value: impl Serialize) -> Value {
    serde_json::to_value(value).expect("a serializable value")
}

/// Returns one object with the fields of all `objects`, in order. A null adds nothing.
pub(crate) fn merge(objects: impl IntoIterator<Item = Value>) -> Value {
    let mut merged = Map::new();
    for object in objects {
        if let Value::Object(fields) = object {
            merged.extend(fields);
        }
    }
    Value::Object(merged)
}

/// Returns an object with the field `name`, or with `name_base64` if `bytes` are not UTF-8.
pub(crate) fn bytes(name: &str, bytes: &[u8]) -> Value {
    derived(NamedBytes(name, Some(bytes)))
}

/// Returns an object with the field `name`, or null if `value` is `None` or an empty list.
fn optional(name: &str, value: impl Serialize) -> Value {
    let value = derived(value);
    if value.is_null() || value.as_array().is_some_and(Vec::is_empty) {
        Value::Null
    } else {
        json!({ name: value })
    }
}

fn list<T>(items: &[T], to_json: impl FnMut(&T) -> Value) -> Value {
    items.iter().map(to_json).collect()
}

/// Returns the fields that follow `command` and `ok`. `base` names the durations: `virtual_us` in a
/// simulation, and `took_us` on nodes that run in real time.
#[expect(clippy::too_many_lines, reason = "one arm for each variant")]
fn fields(response: &Response, base: TimeBase) -> Value {
    match response {
        Response::Admin(result) => admin_result(result, base),
        Response::Planned(steps) => merge([planned(steps), caveats(&Caveats::of_plan(steps))]),
        Response::Explained { operation, key, put, explanation, failure, .. } => {
            explained(*operation, key, put, explanation, failure.as_ref())
        }
        Response::Transaction(_) | Response::Filled { .. } => {
            with_time_base(derived(response), base)
        }
        Response::Put(put) => write(&put.report, Some(&put.value), base),
        Response::Get { read, .. } => get(read, base),
        Response::Deleted(report) => delete(report, base),
        Response::DeleteMany(results) => key_results(results, |report| delete(report, base)),
        Response::Ttl(read) => time_left(read, base),
        Response::Exists(read) => {
            merge([bytes("key", &read.key), json!({ "exists": read.value.is_some() })])
        }
        Response::Part { response, .. } => {
            merge([fields(response, base), json!({ "of_stopped_command": true })])
        }
        Response::PutMany(results) => {
            key_results(results, |put| write(&put.report, Some(&put.value), base))
        }
        Response::GetMany(results) => key_results(results, |read| get(read, base)),
        Response::Loaded(load) => loaded(load, base),
        Response::NodeKeys { node, primaries, others } => merge([
            json!({ "node": node }),
            key_lists("primaries", primaries),
            key_lists("others", others),
        ]),
        Response::Store(response) => store(response),
        Response::Keys { keys, client_keys, .. } => {
            merge([key_lists("keys", keys), json!({ "client_keys": client_keys })])
        }
        Response::Nodes { nodes, network_faults, change } => merge([
            optional("ring_change", change),
            optional("network_faults", list(network_faults, |fault| fault.to_string().into())),
            json!({ "nodes": list(nodes, node_state) }),
        ]),
        Response::Show(stats) | Response::Stats(stats) => cluster_stats(stats),
        Response::Log(report) => storage::log(report),
        Response::Cache(report) => storage::cache(report),
        Response::Ring { ring, tokens: true, .. } => {
            merge([derived(ring), json!({ "tokens": ring.tokens })])
        }
        Response::Metrics(report) => metrics(report),
        Response::NodeCounters(nodes) => json!({ "nodes": nodes }),
        Response::Killed { node, .. } if base == TimeBase::Wall => json!({ "node": node }),
        Response::Stopped { node, is_clean, now } => merge([
            json!({ "node": node, "graceful": is_clean }),
            optional("virtual_us", (base == TimeBase::Virtual).then_some(now)),
        ]),
        Response::PowerLost { report, orphans, now } => {
            let loss = json!({
                "node": report.node,
                "power_loss": true,
                "unsynced_bytes": report.unsynced_bytes,
                "virtual_us": now,
            });
            merge([loss, optional("in_flight", orphans)])
        }
        Response::EachNode { zone, results, .. } => merge([
            optional("zone", zone),
            json!({ "results": list(results, |node| node_result(node, base)) }),
        ]),
        Response::Faulted(report) => merge([fault(report), virtual_time(report.now, base)]),
        Response::Travelled { direction, commands, .. } => {
            merge([json!({ direction.name(): commands }), derived(response)])
        }
        Response::ClientsStarted { options, until, preload, reading } => {
            let mut object = clients_started(options, *until, *preload);
            if reading.is_some() {
                object["trace"] = merge([derived(options.trace), derived(reading)]);
            }
            object
        }
        Response::ClientsEnded(report) => clients_ended(report, base),
        Response::Settings(settings) => merge(settings.iter().map(setting)),
        Response::Configured(change) => setting_change(change),
        Response::Replayed { change, replayed } => {
            merge([setting_change(change), derived(replayed), comparison(replayed)])
        }
        Response::Events(events) => json!({ "events": events }),
        Response::Consistency { levels: Levels { read, write }, .. } => {
            let level = if read == write { Some(read.name()) } else { None };
            json!({ "level": level, "read": read.name(), "write": write.name() })
        }
        Response::Checked { report, .. } => check(report),
        Response::Judged { verdict: judged, .. } => verdict(judged),
        Response::History(lines) => json!({ "lines": list(lines, |(_, line)| derived(line)) }),
        Response::Swept(report) => super::sweep::json(report),
        Response::Findings(findings) => findings::json(findings),
        Response::Demonstrated(lines) | Response::Emphasised(lines) => json!({ "lines": lines }),
        Response::Help(subject) | Response::HelpOnNodes(subject) => help(*subject),
        // No wildcard: a new variant that serde skips must get an arm of its own.
        Response::Where { .. }
        | Response::Count { .. }
        | Response::Balance(_)
        | Response::ClearScreen
        | Response::KeyCopies { .. }
        | Response::Members(_)
        | Response::Leader { .. }
        | Response::Ring { .. }
        | Response::Killed { .. }
        | Response::Healed(_)
        | Response::Advanced { .. }
        | Response::Stepped { .. }
        | Response::Reset { .. }
        | Response::Clock { .. }
        | Response::Timing { .. }
        | Response::Dumped { .. }
        | Response::Saved { .. }
        | Response::Marked(_)
        | Response::Benchmarked { .. }
        | Response::Exit => derived(response),
    }
}

fn admin_result(result: &AdminResult, base: TimeBase) -> Value {
    match result {
        AdminResult::Added(report) => ring_change(report, base),
        AdminResult::Removed(report) => removal(report, base),
        AdminResult::Repaired(report) => repair(report, base),
        AdminResult::Reappointed { voters, repair: report, notes } => {
            merge([repair(report, base), json!({ "appointed": voters, "notes": notes })])
        }
        AdminResult::Restarted(report) => derived(report),
        AdminResult::Cleared(keys) => json!({ "cleared": keys }),
        AdminResult::ServerChanged(report) => findings::json(&super::store::changed(report)),
        AdminResult::ServerStarted { node, answers } => {
            findings::json(&super::store::started(node, *answers))
        }
    }
}

/// Renames the `virtual_us` of a report whose duration was measured by the wall clock. The field
/// keeps its place.
fn with_time_base(report: Value, base: TimeBase) -> Value {
    let Value::Object(fields) = report else { return report };
    let mut object = Map::new();
    for (mut name, value) in fields {
        if name == TimeBase::Virtual.field() {
            name = base.field().to_owned();
        }
        object.insert(name, value);
    }
    Value::Object(object)
}

/// Returns the virtual time as a field, or null for nodes that run in real time.
fn virtual_time(now: Time, base: TimeBase) -> Value {
    match base {
        TimeBase::Virtual => json!({ "virtual_us": now }),
        TimeBase::Wall => Value::Null,
    }
}

/// Describes a put of `value`, or a delete.
fn write(report: &WriteReport, value: Option<&[u8]>, base: TimeBase) -> Value {
    let WriteReport { key, replicas, acks, needed, version, hinted, took, .. } = report;
    let version = if *version == Version::ZERO { None } else { Some(version.to_string()) };
    let quorum = json!({
        "node": report.stored_on().first(),
        "primary": replicas.first(),
        "replicas": replicas,
        "acks": acks,
        "needed": needed,
        "version": version,
        base.field(): Duration::from(*took),
    });
    merge([
        bytes("key", key),
        value_or_null(value),
        quorum,
        optional("hinted", hinted),
        skew_retry(report),
    ])
}

fn delete(report: &WriteReport, base: TimeBase) -> Value {
    merge([write(report, None, base), json!({ "existed": report.existed })])
}

/// Describes the result of `ttl`. The time is null unless the key exists and will expire.
fn time_left(read: &ReadReport, base: TimeBase) -> Value {
    let name = match base {
        TimeBase::Virtual => "ttl_virtual_us",
        TimeBase::Wall => "ttl_us",
    };
    let ttl = read.value.as_ref().and(read.ttl).map(Duration::from);
    merge([bytes("key", &read.key), json!({ "exists": read.value.is_some(), name: ttl })])
}

fn skew_retry(report: &WriteReport) -> Value {
    if report.retried_for_skew { json!({ "retried_for_skew": true }) } else { Value::Null }
}

fn get(report: &ReadReport, base: TimeBase) -> Value {
    let ReadReport { key, value, replicas, acks, needed, version, missed, conflicts, took, .. } =
        report;
    let quorum = json!({
        "node": acks.first(),
        "primary": replicas.first(),
        "replicas": replicas,
        "acks": acks,
        "needed": needed,
        "version": version.map(|version| version.to_string()),
        base.field(): Duration::from(*took),
    });
    let stale = optional("stale", missed.as_ref().map(|missed| &missed.write));
    merge([
        bytes("key", key),
        value_or_null(value.as_deref()),
        quorum,
        optional("source", report.source.map(|source| source.name())),
        stale,
        optional("conflicts", conflicts),
    ])
}

fn value_or_null(value: Option<&[u8]>) -> Value {
    derived(NamedBytes("value", value))
}

/// Describes the verdict on a history. Bytes that are not UTF-8 are shown as replacement
/// characters.
fn verdict(verdict: &Verdict) -> Value {
    let Omissions { inexpressible_keys, shared_keys, is_full } = &verdict.omissions;
    let left_out: Vec<_> = inexpressible_keys
        .iter()
        .chain(shared_keys)
        .map(|key| String::from_utf8_lossy(key))
        .collect();
    let anomalies = verdict.anomalies;
    json!({
        "linearizable": verdict.is_linearizable(),
        "done": verdict.done,
        "failed": verdict.failed,
        "indeterminate": verdict.indeterminate,
        "keys": verdict.keys,
        "violated_keys": list(&verdict.violated, lossy_text),
        "undecided_keys": list(&verdict.undecided, lossy_text),
        "conflict_count": anomalies.conflicts,
        "lost_writes": anomalies.lost_writes,
        "vanished_values": anomalies.vanished_values,
        "unread_keys": anomalies.unread_keys,
        "unchecked_writes": anomalies.unchecked_writes,
        "written_once": { "checked": anomalies.sole_writes, "lost": anomalies.lost_sole_writes },
        "left_out_keys": left_out,
        "history_is_full": is_full,
        "stale_reads": anomalies.stale_reads,
        "max_staleness_us": anomalies.max_staleness,
        "read_outage": verdict.read_outage.as_ref().map(outage),
        "write_outage": verdict.write_outage.as_ref().map(outage),
        "violations": list(&verdict.violations, violation),
    })
}

fn outage(Outage { from, length, key }: &Outage) -> Value {
    json!({ "from_us": from, "length_us": length, "key": text_or_null(key) })
}

fn violation(Proof { key, operations }: &Proof) -> Value {
    json!({ "key": lossy_text(key), "operations": list(operations, history_operation) })
}

/// Serializes an operation using the history file's field names.
fn history_operation(RecordedOp { line, client, outcome, action, .. }: &RecordedOp) -> Value {
    let value = match action {
        Action::Read(value) | Action::Write(value) | Action::Initial(value) => text_or_null(value),
        Action::Increment { by, sum } => json!([by, sum]),
        Action::CompareAndSet { expected, new } => {
            json!([text_or_null(expected), text_or_null(new)])
        }
    };
    json!({
        "line": line,
        "process": client,
        "type": outcome.event_type(),
        "f": action.function(),
        "value": value,
    })
}

fn lossy_text(text: &kvsim_core::types::Value) -> Value {
    derived(String::from_utf8_lossy(text))
}

fn text_or_null(text: &Option<kvsim_core::types::Value>) -> Value {
    derived(text.as_deref().map(String::from_utf8_lossy))
}

/// Lists the keys of a command on several. Each has its own `ok`, and its error if it failed.
fn key_results<T>(results: &[KeyResult<T>], to_json: impl Fn(&T) -> Value) -> Value {
    let results = list(results, |KeyResult { key, result }| match result {
        Ok(report) => merge([json!({ "ok": true }), to_json(report)]),
        Err(error) => merge([json!({ "ok": false }), bytes("key", key), derived(error)]),
    });
    Value::from_iter([("results", results)])
}

fn node_result(NodeResult { node, result }: &NodeResult, base: TimeBase) -> Value {
    let details = match result {
        Ok(response) => fields(response, base),
        Err(error) => derived(error),
    };
    merge([json!({ "ok": result.is_ok(), "node": node }), details])
}

/// Lists the keys that are UTF-8 under `name`, and the others, if there are any, under
/// `name_base64`.
fn key_lists(name: &str, keys: &[Vec<u8>]) -> Value {
    let mut text = Vec::new();
    let mut binary = Vec::new();
    for key in keys {
        match str::from_utf8(key) {
            Ok(key) => text.push(key),
            Err(_) => binary.push(STANDARD.encode(key)),
        }
    }
    merge([json!({ name: text }), optional(&format!("{name}_base64"), binary)])
}

/// Describes the trace of `explain`. `put` is the value of a put, and `failure` the error if the
/// operation has failed. For a transaction, `key` is its name.
fn explained(
    operation: OperationKind,
    key: &[u8],
    put: &Option<Vec<u8>>,
    trace: &Explanation,
    failure: Option<&Diagnostic>,
) -> Value {
    let subject = match operation {
        OperationKind::Transaction => {
            merge([bytes("transaction", key), json!({ "operation": operation })])
        }
        _ => {
            merge([bytes("key", key), json!({ "operation": operation }), derived(&trace.placement)])
        }
    };
    let phase = |TracedPhase { phase, started, round_trips }: &TracedPhase| {
        let started = started.since(trace.started);
        json!({ "name": phase.name(), "started_us": started, "round_trips": round_trips })
    };
    let route = json!({
        "coordinator": trace.coordinator,
        "messages": list(&trace.messages, |message| traced_message(message, trace)),
        "taken_for_dead": trace.taken_for_dead,
        "hinted": trace.hinted,
    });

    let outcome = match &trace.answer {
        Ok(OpReport::Written(report)) => {
            let WriteReport { acks, needed, version, value, .. } = report;
            let quorum = json!({ "acks": acks, "needed": needed, "version": version.to_string() });
            let value = value.as_deref().or(put.as_deref()).unwrap_or_default();
            merge([bytes("value", value), quorum, skew_retry(report)])
        }
        Ok(OpReport::Read(ReadReport { value, acks, needed, version, repaired, .. })) => {
            let version = version.map(|version| version.to_string());
            let quorum =
                json!({ "acks": acks, "needed": needed, "version": version, "repaired": repaired });
            merge([value_or_null(value.as_deref()), quorum])
        }
        Ok(OpReport::Committed(_)) => Value::Null,
        Err(_) => derived(failure),
    };

    let took = json!({ "virtual_us": trace.took });
    let storage = storage::traced(&trace.storage, trace.started);
    merge([subject, route, optional("phases", list(&trace.phases, phase)), storage, outcome, took])
}

/// Describes a message. Its times count from the start of the operation.
fn traced_message(message: &TracedMessage, trace: &Explanation) -> Value {
    let (state, end) = match message.end {
        MessageEnd::InFlight => ("on its way", None),
        MessageEnd::Arrived(at) => ("arrived", Some(at.since(trace.started))),
        MessageEnd::Lost(at) => ("lost", Some(at.since(trace.started))),
    };
    json!({
        "from": message.from,
        "to": message.to,
        "what": message.kind.name(),
        "version": message.version.map(|version| version.to_string()),
        "sent_us": message.sent.since(trace.started),
        "state": state,
        "end_us": end,
    })
}

/// Returns the same fields on every backend. Unmeasured values are null.
fn ring_change(report: &RingChangeReport, base: TimeBase) -> Value {
    let count = |number: u64| if report.is_counted() { Some(number) } else { None };
    let fair_share = if report.is_counted() { Some(report.fair_share) } else { None };
    let movement = json!({
        "node": report.nodes.join(", "),
        "tokens": count(report.tokens.into()),
        "moved_keys": count(report.moved_keys),
        "copied": count(report.copied),
        "minimum": count(report.minimum),
        "copies": count(report.copies),
        "fair_share": fair_share,
        "modulo_moved": count(report.modulo_moved),
        "between_others": report.between_others,
        "pairs": report.pairs,
        "epoch": report.epoch,
        base.field(): Duration::from(report.took),
        "new_primaries": report.new_primaries,
    });
    merge([
        movement,
        optional("zone", &report.zone),
        optional("critical_zones", &report.critical_zones),
        optional("warnings", zone_warning(report).as_slice()),
    ])
}

fn removal(report: &RingChangeReport, base: TimeBase) -> Value {
    let nodes = json!({ "nodes": report.nodes, "lost_keys": report.lost_keys });
    let lost = if report.lost_keys.is_some() {
        key_lists("lost", &report.lost)
    } else {
        json!({ "lost": null })
    };
    merge([ring_change(report, base), nodes, lost])
}

/// Describes the result of the command `load`.
fn loaded(load: &LoadReport, base: TimeBase) -> Value {
    merge([with_time_base(derived(load), base), json!({ "done": true })])
}

fn planned(steps: &[RingPlan]) -> Value {
    if let [plan] = steps {
        return ring_plan(plan);
    }
    json!({
        "steps": list(steps, ring_plan),
        "copied": saturating_sum(steps.iter().map(|step| step.change.copied)),
        "bytes": saturating_sum(steps.iter().map(RingPlan::bytes)),
    })
}

fn ring_plan(plan: &RingPlan) -> Value {
    let balance =
        |(cv, max_over_mean): (f64, f64)| json!({ "cv": cv, "max_over_mean": max_over_mean });
    // If nothing would move, there is no busiest node, and `merge` turns its null into `{}`.
    let traffic = |node: Option<PlannedTraffic>| merge([derived(node)]);
    let effects = json!({
        "members": plan.members,
        "bytes": plan.bytes(),
        "busiest_sender": traffic(plan.busiest_sender()),
        "busiest_receiver": traffic(plan.busiest_receiver()),
        "balance_before": balance(plan.balance_before),
        "balance_after": balance(plan.balance_after),
        "fullest_after": plan.fullest_after,
    });
    merge([
        json!({ "change": if plan.joins { "addnode" } else { "removenode" } }),
        ring_change(&plan.change, TimeBase::Virtual),
        effects,
    ])
}

fn repair(
    RepairReport { pairs, left_out, compared, took, .. }: &RepairReport,
    base: TimeBase,
) -> Value {
    let repaired = saturating_sum(pairs.iter().map(|pair| pair.keys));
    let groups = match base {
        TimeBase::Virtual => optional("groups", compared.groups),
        TimeBase::Wall => Value::Null,
    };
    let counts = json!({
        "digests": compared.digests,
        "tombstones_collectable": compared.tombstones,
        "dropped": compared.dropped,
        base.field(): Duration::from(*took),
    });
    merge([json!({ "repaired": repaired, "pairs": pairs, "left_out": left_out }), groups, counts])
}

fn node_state(report: &StatusReport) -> Value {
    let StatusReport { node, owns, host_id, is_leader, seen_as, load } = report;
    let faults: Vec<_> = node.faults.iter().map(Fault::to_string).collect();
    let status = json!({
        "id": node.id,
        "state": node.state,
        "tokens": node.tokens,
        "faults": faults,
        "owns": owns,
        "host_id": Hex(*host_id),
        "is_leader": is_leader,
        "seen_as": seen_as,
        "keys": if node.state == NodeState::Down { None } else { Some(node.keys) },
        "requests_per_second": load.map(|load| load.requests),
    });
    merge([status, derived(load.and_then(|load| load.queue)), optional("zone", &node.zone)])
}

/// Serializes stats, reporting null rather than 0 for nodes that are down.
fn cluster_stats(stats: &StatsReport) -> Value {
    let mut object = derived(stats);
    for (index, node) in stats.nodes.iter().enumerate() {
        if node.state != NodeState::Down {
            continue;
        }
        for unknown in ["keys"].into_iter().chain(StoreCounters::NAMES) {
            object["nodes"][index][unknown] = Value::Null;
        }
    }
    object
}

fn store(response: &StoreResponse) -> Value {
    let object = findings::json(&super::store::findings(response));
    if let StoreResponse::Where { key, .. } = response {
        merge([bytes("key", key), object])
    } else {
        object
    }
}

fn clients_started(options: &ClientsOptions, until: Time, preload: Option<Preload>) -> Value {
    let level = options.level.map(Level::name);
    let until = if until < Time::NEVER { Some(until) } else { None };
    let rest = json!({ "reads": options.reads, "level": level, "until_us": until });
    merge([json!({ "done": false }), clients_load(options), rest, optional("preload", preload)])
}

fn clients_ended(report: &ClientsReport, base: TimeBase) -> Value {
    let from_warmup = report.sample.map(|sample| sample.from_warmup);
    merge([
        json!({ "done": true }),
        clients_load(&report.options),
        with_time_base(derived(report), base),
        json!({ "goodput_per_second": report.sample.map(|sample| sample.goodput()) }),
        optional("from_warmup", from_warmup.filter(|_| report.options.warmup > Duration::ZERO)),
        caveats(&Caveats::of_report(report).touching_named(&IN_CLIENTS_REPORT)),
    ])
}

fn caveats(caveats: &Caveats) -> Value {
    json!({ "caveats": caveats.json() })
}

/// The measures that the clients' report has.
const IN_CLIENTS_REPORT: [&str; 6] =
    ["goodput", "error_share", "p99", "read_p99", "write_p99", "hit_rate"];

/// Returns an object with one field: the setting's name and unit, and its value.
fn setting(SettingReport { setting, value, .. }: &SettingReport) -> Value {
    let unit = if let SettingValue::Duration(_) = value { "_virtual_us" } else { "" };
    json!({ setting.name.replace('-', "_") + unit: value })
}

fn setting_change(SettingChange { old, new, effects }: &SettingChange) -> Value {
    merge([setting(new), json!({ "was": old, "evicted": effects.evicted })])
}

/// Returns the measures before and after a replay. The lost writes also stand apart, so that a
/// program can test one field.
fn comparison(report: &ReplayReport) -> Value {
    let pair = |before: Value, after: Value| json!({ "before": before, "after": after });
    let mut measures = json!({});
    for Comparison { measure, before, after } in &report.measures {
        measures[measure.field()] = pair(measured(*before), measured(*after));
    }
    measures["waiting"] = pair(report.before.waiting.into(), report.after.waiting.into());
    json!({
        "lost_writes": measured(report.measure("lost_writes").after),
        "measures": measures,
        "caveats": report.after.caveats.json(),
        "caveats_before": report.before.caveats.json(),
    })
}

/// Describes the load that `clients` generates.
fn clients_load(options: &ClientsOptions) -> Value {
    merge([
        derived(options.load),
        optional("workload", options.preset.map(Preset::name)),
        optional("trace_reads", options.trace.map(|trace| trace.reads)),
        optional("trace", options.trace),
    ])
}

fn metrics(report: &MetricsReport) -> Value {
    let mut object = derived(report);
    object["messages"]["late_answers"] = report.late_answers.into();
    object
}

fn fault(report: &FaultReport) -> Value {
    let mut object = derived(&report.fault);
    match report.fault {
        Fault::Partition { .. } => object["both"] = derived(&report.bystanders),
        Fault::Pause { .. } if !report.is_on => object["waited"] = report.waited.into(),
        _ => {}
    }
    object
}

fn check(report: &CheckReport) -> Value {
    let invariants = json!({
        "violations": report.violations,
        "checked": list(&report.checked, |(name, over)| json!({ "invariant": name, "over": over })),
        "unchecked": list(&report.unchecked, |(name, what)| json!({
            "invariant": name,
            "what": what,
        })),
    });
    merge([invariants, derived(report.anomalies)])
}

fn help(subject: HelpSubject) -> Value {
    match subject {
        HelpSubject::Command(spec) => command_help(spec),
        HelpSubject::Topic(topic) => {
            json!({ "names": topic.names, "text": topic.text, "example": topic.example })
        }
        HelpSubject::Setting(setting) => {
            json!({ "name": setting.name, "usage": setting.usage(), "summary": setting.help })
        }
        HelpSubject::Group(group) => {
            let specs = SPECS.iter().filter(|spec| spec.group == group);
            json!({ "commands": specs.map(command_help).collect::<Value>() })
        }
        HelpSubject::Flag(name) => {
            let uses = index::commands_with(name)
                .map(|(spec, flag)| json!({ "name": spec.name, "summary": flag.summary }));
            json!({ "flag": name, "commands": uses.collect::<Value>() })
        }
        HelpSubject::Measure(measure) => json!({ "measures": [measure_help(measure)] }),
        HelpSubject::Measures => json!({ "measures": list(MEASURES, measure_help) }),
        HelpSubject::Page(page) => json!({ "page": page.name, "summary": page.about }),
        HelpSubject::Matches(entries) => {
            let entries = entries.into_iter().flatten();
            let matches = entries.map(|it| json!({ "usage": it.usage, "summary": it.summary }));
            json!({ "matches": matches.collect::<Value>() })
        }
        HelpSubject::Basics | HelpSubject::Engine | HelpSubject::Everything => {
            json!({ "commands": list(SPECS, command_help) })
        }
    }
}

fn measure_help(measure: &Measure) -> Value {
    json!({ "name": measure.name, "unit": measure.unit.name(), "sentence": measure.sentence })
}

fn command_help(spec: &Spec) -> Value {
    json!({
        "name": spec.name,
        "usage": spec.usage(),
        "group": spec.group.name(),
        "summary": spec.summary,
        "example": spec.example,
    })
}

#[cfg(test)]
mod tests;
