//! Renders `log`, `cache`, and the WAL and cache lines of `explain`.

use anstyle::Style;
use console::{Alignment, pad_str};
use kvsim_core::storage::cache::CacheStats;
use kvsim_core::storage::wal::{SYNC_INTERVAL, SyncPolicy, WalProgress};
use kvsim_core::types::{Key, Time};
use kvsim_sim::api::{
    CacheReport, CacheResult, CachedValue, LogLoss, LogRecord, LogReport, NodeState, TracedAppend,
    TracedLookup, TracedStorage,
};

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{bytes, clock, counted, grouped, timespan};
use crate::command::wrap::{clipped, widest};

/// A line of a list of records or cached values, such as `6  put apple = red  obsolete`.
struct Row {
    number: String,
    content: String,
    remark: String,
    is_dim: bool,
}

/// Renders `log`: a summary, the last records, and what a crash could lose or has lost. A record
/// is *obsolete* if compaction can free it. The output begins like this:
///
/// ```text
/// node1 has 12 records in 1 segment (757 bytes), synced through record 9.
///   6  put apple = red    obsolete
///   9  put fig = purple
///  11  put apple = green  not synced
/// ```
pub(super) fn log(out: &mut TextWriter, report: &LogReport) {
    let LogReport { node, size, progress, .. } = report;
    let synced = if report.records == 0 {
        String::new()
    } else if progress.synced == 0 {
        ", none synced".to_owned()
    } else if progress.synced >= progress.appended {
        ", all synced".to_owned()
    } else {
        format!(", synced through record {}", grouped(progress.synced))
    };
    let state = if report.state == NodeState::Down { " (down)" } else { "" };
    let segments = counted(size.segments as u64, "segment");
    out.lead(&format!(
        "{node}{state} has {} in {segments} ({}){synced}.",
        counted(report.records, "record"),
        bytes(size.bytes)
    ));

    let mut rows = Vec::new();
    for (record, is_obsolete) in &report.tail {
        let mut remarks = Vec::new();
        if *is_obsolete {
            remarks.push("obsolete");
        }
        if record.sequence() > progress.synced {
            remarks.push(durability(progress, record.sequence()));
        }
        rows.push(record_row(record, remarks.join(", ")));
    }
    write_rows(out, rows);
    if report.hidden > 0 {
        out.dim(&format!(
            "`log {node} --all` also shows {}.",
            counted(report.hidden, "internal record")
        ));
    }

    records_at_risk(out, report);
    if let Some(loss) = &report.loss {
        lost(out, loss);
    }
    if size.invalid_bytes > 0 {
        out.dim(&format!("The log ends in {} of a torn record.", bytes(size.invalid_bytes)));
    }
    if let Some(torn) = report.torn {
        out.dim(&format!(
            "Recovery truncated a torn write of {} after record {}.",
            bytes(torn.bytes),
            grouped(torn.after)
        ));
    }
    garbage(out, report);
}

/// Describes the durability of record `sequence`.
pub(super) fn durability(progress: &WalProgress, sequence: u64) -> &'static str {
    if sequence <= progress.synced {
        "synced"
    } else if sequence <= progress.written {
        "not synced"
    } else {
        "not written"
    }
}

/// Returns the kind and the content of a record: `put` and `apple = red`.
pub(super) fn record_words(record: &LogRecord) -> (&'static str, String) {
    match record {
        LogRecord::Write(_, "put", value, key, _) if value.is_empty() => {
            ("put", format!("{key} = \"\""))
        }
        LogRecord::Write(_, kind, value, key, _) if value.is_empty() => (kind, key.clone()),
        LogRecord::Write(_, kind, value, key, _) => (kind, format!("{key} = {value}")),
        LogRecord::Control(_, kind, text) => (kind, text.clone()),
    }
}

/// Formats a record, dimming control records so that writes stand out.
fn record_row(record: &LogRecord, remark: String) -> Row {
    let (kind, content) = record_words(record);
    let is_dim = matches!(record, LogRecord::Control(..));
    Row { number: grouped(record.sequence()), content: format!("{kind} {content}"), remark, is_dim }
}

/// Reports which records a crash could lose. A record is first appended in the process's memory,
/// then written to the operating system, and then synced to the disk.
fn records_at_risk(out: &mut TextWriter, report: &LogReport) {
    let WalProgress { appended, written, synced } = report.progress;
    if synced >= appended {
        return;
    }
    if report.state == NodeState::Down {
        return out.line(&format!(
            "The operating system still has {}, which a restart will sync.",
            record_range(synced, appended)
        ));
    }
    if synced < written {
        out.line(&format!("`kill --power-loss` could lose {}.", record_range(synced, appended)));
        out.dim(&match report.state {
            NodeState::Paused | NodeState::ReadOnly | NodeState::Stopped => {
                format!("{} does not sync while it is {}.", report.node, report.state.name())
            }
            _ => describe_policy(report.sync),
        });
    }
    if written < appended {
        out.line(&format!(
            "Any crash now would lose {}, which only the process has.",
            record_range(written, appended)
        ));
    }
}

/// Reports the records that the last crash has lost, and lists the last of them.
fn lost(out: &mut TextWriter, loss: &LogLoss) {
    let LogLoss { at, power_loss, after, count, records: last } = loss;
    let cause = if *power_loss { "power loss" } else { "crash" };
    let crash = format!("in the {cause} at {}", clock(*at));
    if *count == 0 {
        return out.line(&format!("No records were lost {crash}."));
    }

    let end = if last.is_empty() {
        "."
    } else if (last.len() as u64) < *count {
        ", ending in:"
    } else {
        ":"
    };
    out.line(&format!(
        "Lost {} after record {} {crash}{end}",
        counted(*count, "record"),
        grouped(*after)
    ));
    write_rows(out, last.iter().map(|record| record_row(record, "lost".to_owned())).collect());
}

/// Reports what compaction has reclaimed and can still reclaim.
fn garbage(out: &mut TextWriter, report: &LogReport) {
    let mut parts = Vec::new();
    if report.obsolete > 0 {
        let records = counted(report.obsolete, "obsolete record");
        parts.push(format!("can free {records} ({})", bytes(report.obsolete_bytes)));
    }
    // Compaction preserves sequence numbers, so each number that has no record was freed.
    let freed = report.progress.appended.saturating_sub(report.records);
    if freed > 0 {
        parts.push(format!("has freed {}", counted(freed, "record")));
    }
    if !parts.is_empty() {
        out.dim(&format!("Compaction {}.", parts.join(", and ")));
    }
}

/// Formats the record range `after + 1..=last`.
fn record_range(after: u64, last: u64) -> String {
    match last - after {
        1 => format!("record {}", grouped(last)),
        2 => format!("records {} and {}", grouped(after + 1), grouped(last)),
        _ => format!("records {} to {}", grouped(after + 1), grouped(last)),
    }
}

fn describe_policy(sync: SyncPolicy) -> String {
    let always = "`config sync always` syncs before each response.";
    match sync {
        SyncPolicy::Always => "A write is acknowledged only after its sync.".to_owned(),
        SyncPolicy::Interval => {
            format!("A sync follows within {} ms. {always}", SYNC_INTERVAL.as_micros() / 1_000)
        }
        SyncPolicy::Never => format!("No sync is scheduled. {always}"),
    }
}

/// Renders `cache`:
///
/// ```text
/// node1 caches 3 of 3 values (2 hits, 4 misses, 1 eviction).
///   1  fig = purple  most recently used
///      and 1 more
///   3  plum = blue   least recently used
/// The cache is full, so plum will be evicted next.
/// ```
pub(super) fn cache(out: &mut TextWriter, report: &CacheReport) {
    let name = &report.node;
    let CacheStats { hits, misses, evictions, entries, limit, .. } = report.stats;
    let len = entries as u64;
    let capacity = limit.capacity() as u64;
    let evictions = counted(evictions, "eviction");
    let misses = format!("{} {}", grouped(misses), if misses == 1 { "miss" } else { "misses" });
    let counts = format!("{}, {misses}, {evictions}", counted(hits, "hit"));
    out.lead(&format!(
        "{name} caches {} of {} ({counts}).",
        grouped(len),
        counted(capacity, "value")
    ));

    values(out, report);
    if len == 0 && capacity > 0 {
        out.dim("A `get` caches the value at the key's primary.");
    }
}

/// Lists the cached values, the most recently used first.
fn values(out: &mut TextWriter, CacheReport { stats, newest, oldest, .. }: &CacheReport) {
    let Some(oldest) = oldest else { return };
    let mut rows = Vec::new();
    for (index, value) in newest.iter().enumerate() {
        rows.push(value_row(value, index + 1, stats.entries));
    }

    // The oldest value is always listed, because it is the next to be evicted.
    let hidden = stats.entries.saturating_sub(rows.len());
    if hidden > 1 {
        let content = format!("and {} more", grouped(hidden as u64 - 1));
        rows.push(Row { number: String::new(), content, remark: String::new(), is_dim: true });
    }
    if hidden > 0 {
        rows.push(value_row(oldest, stats.entries, stats.entries));
    }
    write_rows(out, rows);

    if stats.entries >= stats.limit.capacity() {
        out.line(&format!("The cache is full, so {} will be evicted next.", key_word(&oldest.key)));
    }
}

/// Formats the value with this `rank` among a cache's `entries`. The newest has rank 1.
fn value_row(cached: &CachedValue, rank: usize, entries: usize) -> Row {
    let key = key_word(&cached.key);
    let content = if cached.is_expired {
        format!("{key} (expired)")
    } else if cached.value.is_empty() {
        format!("{key} = \"\"")
    } else {
        format!("{key} = {}", escape::abbreviated(&cached.value))
    };
    let remark = if rank == 1 {
        "most recently used"
    } else if rank == entries {
        "least recently used"
    } else {
        ""
    };
    Row { number: grouped(rank as u64), content, remark: remark.to_owned(), is_dim: false }
}

/// Returns a key as it can be typed, or its beginning if it is long.
fn key_word(key: &Key) -> String {
    clipped(&escape::word(key.bytes()), KEY_WIDTH)
}

/// Adds rows in three columns. The content is cut, so that the remark fits into the window.
fn write_rows(out: &mut TextWriter, rows: Vec<Row>) {
    let number_width = widest(rows.iter().map(|row| &row.number)).max(MIN_NUMBER_WIDTH);
    let remark_width = widest(rows.iter().map(|row| &row.remark));
    let available = out.style.width.saturating_sub(number_width + remark_width + GAPS_WIDTH);
    let content_width =
        widest(rows.iter().map(|row| &row.content)).min(available.max(MIN_CONTENT_WIDTH));

    for Row { number, content, remark, is_dim } in rows {
        let content = clipped(&content, content_width);
        let content = pad_str(&content, content_width, Alignment::Left, None);
        let line = format!("{number:>number_width$}  {content}  {remark}");
        let style = if is_dim { Style::new().dimmed() } else { Style::new() };
        out.spans([(style, line.trim_end().to_owned())]);
    }
}

/// Describes the cache and WAL activity of an operation that began at `started`. Ends with an empty
/// line.
pub(super) fn traced(
    out: &mut TextWriter,
    TracedStorage { sync, lookups, appends }: &TracedStorage,
    started: Time,
) {
    for TracedLookup { node, result, evicted } in lookups {
        let what = match result {
            CacheResult::Hit => "hit",
            CacheResult::Miss => "miss, so the value was read from the log and cached",
            CacheResult::Disabled => "miss, and nothing is cached because its size is 0",
            CacheResult::NoValue => "miss, and there is no value to cache",
        };
        let evicted = match evicted {
            Some(key) => format!(", which evicted {}", key_word(key)),
            None => String::new(),
        };
        out.line(&format!("{node} cache: {what}{evicted}"));
    }

    let time = |at: &Time| timespan(at.since(started));
    for TracedAppend { node, sequence, appended, written, synced } in appends {
        let progress = match (written, synced) {
            (Some(written), Some(synced)) if written < synced => {
                format!("written at {}, synced at {}", time(written), time(synced))
            }
            (_, Some(synced)) => format!("synced at {}", time(synced)),
            (Some(written), None) => format!("written at {}, not synced", time(written)),
            (None, None) => "not written".to_owned(),
        };
        out.line(&format!(
            "{node} log: record {} appended at {}, {progress}",
            grouped(*sequence),
            time(appended)
        ));
    }
    if !appends.is_empty() {
        out.dim(&describe_policy(*sync));
    }
    // Explain a sync that the policy did not ask for. A session's first put is often synced
    // together with the votes of the first election.
    if *sync != SyncPolicy::Always && appends.iter().any(|append| append.synced.is_some()) {
        out.dim("A vote or a ring change can force an earlier sync.");
    }
    if !lookups.is_empty() || !appends.is_empty() {
        out.line("");
    }
}

const MIN_NUMBER_WIDTH: usize = 3;
/// The two spaces on each side of a row's content.
const GAPS_WIDTH: usize = 4;
/// The columns that a row's content keeps in the narrowest window.
const MIN_CONTENT_WIDTH: usize = 12;
const KEY_WIDTH: usize = 40;
