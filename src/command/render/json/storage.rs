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
    let row = |(it, is_obsolete): &(LogRecord, bool)| {
        merge([
            record(it),
            json!({ "obsolete": is_obsolete, "state": durability(progress, it.sequence()) }),
        ])
    };
    let lost =
        |loss: &LogLoss| merge([derived(loss), json!({ "records": list(&loss.records, record) })]);
    json!({
        "node": report.node, "down": report.state == NodeState::Down, "sync": report.sync.name(),
        "total": report.records, "segments": size.segments, "log_bytes": size.bytes,
        "appended": progress.appended, "written": progress.written, "synced": progress.synced,
        "obsolete": report.obsolete, "obsolete_bytes": report.obsolete_bytes,
        "invalid_bytes": size.invalid_bytes, "cut_bytes": report.torn.map_or(0, |torn| torn.bytes),
        "records": list(&report.tail, row), "lost": report.loss.as_ref().map(lost),
    })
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
    let cached = |CachedValue { key, value, is_expired }: &CachedValue| {
        merge([
            bytes("key", key.bytes()),
            bytes("value", value),
            optional("expired", is_expired.then_some(true)),
        ])
    };
    let contents = json!({
        "capacity": stats.limit.capacity(), "entries": stats.entries, "evictions": stats.evictions,
        "newest": list(newest, cached), "oldest": oldest.as_ref().map(cached),
    });
    json!({ "node": node, "hits": stats.hits, "misses": stats.misses, "shards": [contents] })
}

pub(super) fn traced(storage: &TracedStorage, started: Time) -> Value {
    let lookup = |TracedLookup { node, result, evicted }: &TracedLookup| {
        let evicted = evicted.as_ref().map_or(Value::Null, |key| bytes("evicted", key.bytes()));
        merge([json!({ "node": node, "result": result.name() }), evicted])
    };
    let append = |TracedAppend { node, sequence, appended, written, synced }: &TracedAppend| {
        let [appended, written, synced] =
            [Some(*appended), *written, *synced].map(|at| Some(at?.since(started)));
        json!({
            "node": node,
            "sequence": sequence,
            "appended_us": appended,
            "written_us": written,
            "synced_us": synced,
        })
    };
    merge([
        optional("cache", list(&storage.lookups, lookup)),
        optional("log", list(&storage.appends, append)),
    ])
}
