//! The JSON of `log` and `cache`, and the fields of `explain` about both.

use kvsim_core::types::Time;
use kvsim_sim::api::{
    CacheReport, CachedValue, LogLoss, LogRecord, LogReport, NodeState, TracedAppend, TracedLookup,
    TracedStorage,
};
use serde_json::{Value, json};

use super::{bytes, derived, list, merge, optional};
use crate::command::render::storage::{durability, record_words};

pub(super) fn log(report: &LogReport) -> Value {
    let LogReport { size, progress, .. } = report;
    let records = list(&report.tail, |(entry, is_obsolete)| {
        let state = durability(progress, entry.sequence());
        merge([record(entry), json!({ "obsolete": is_obsolete, "state": state })])
    });
    json!({
        "node": report.node,
        "down": report.state == NodeState::Down,
        "sync": report.sync.name(),
        "total": report.records,
        "segments": size.segments,
        "log_bytes": size.bytes,
        "appended": progress.appended,
        "written": progress.written,
        "synced": progress.synced,
        "obsolete": report.obsolete,
        "obsolete_bytes": report.obsolete_bytes,
        "invalid_bytes": size.invalid_bytes,
        "cut_bytes": report.torn.map_or(0, |torn| torn.bytes),
        "records": records,
        "lost": report.loss.as_ref().map(lost),
    })
}

fn lost(loss: &LogLoss) -> Value {
    merge([derived(loss), json!({ "records": list(&loss.records, record) })])
}

fn record(record: &LogRecord) -> Value {
    let (kind, content) = record_words(record);
    let version = if let LogRecord::Write(.., version) = record { Some(version) } else { None };
    merge([
        json!({ "sequence": record.sequence(), "kind": kind, "content": content }),
        optional("version", version),
    ])
}

pub(super) fn cache(CacheReport { node, stats, newest, oldest }: &CacheReport) -> Value {
    let contents = json!({
        "capacity": stats.limit.capacity(),
        "entries": stats.entries,
        "evictions": stats.evictions,
        "newest": list(newest, cached),
        "oldest": oldest.as_ref().map(cached),
    });
    json!({ "node": node, "hits": stats.hits, "misses": stats.misses, "shards": [contents] })
}

fn cached(CachedValue { key, value, is_expired }: &CachedValue) -> Value {
    let mut object = merge([bytes("key", key.bytes()), bytes("value", value)]);
    if *is_expired {
        object["expired"] = true.into();
    }
    object
}

pub(super) fn traced(storage: &TracedStorage, started: Time) -> Value {
    let lookups = list(&storage.lookups, traced_lookup);
    let appends = list(&storage.appends, |append| traced_append(append, started));
    merge([optional("cache", lookups), optional("log", appends)])
}

fn traced_lookup(TracedLookup { node, result, evicted }: &TracedLookup) -> Value {
    let object = json!({ "node": node, "result": result.name() });
    match evicted {
        Some(key) => merge([object, bytes("evicted", key.bytes())]),
        None => object,
    }
}

/// Describes an append to the WAL. Its times count from `started`.
fn traced_append(append: &TracedAppend, started: Time) -> Value {
    json!({
        "node": append.node,
        "sequence": append.sequence,
        "appended_us": append.appended.since(started),
        "written_us": append.written.map(|at| at.since(started)),
        "synced_us": append.synced.map(|at| at.since(started)),
    })
}
