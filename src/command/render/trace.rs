//! What `clients` says about its trace.

use kvsim_core::types::prose::{first_names, list};
use kvsim_sim::api::{ClientsOptions, ClientsReport, HotKey, TraceFacts, TraceTiming};

use super::TextWriter;
use crate::command::escape;
use crate::command::numbers::{counted, grouped, percent, significant, size_literal, timespan};
use crate::command::response::TraceReading;

/// Returns a phrase such as `a trace of 900 reads and 100 writes`.
pub(super) fn mix(TraceFacts { reads, writes, deletes, .. }: TraceFacts) -> String {
    let kinds = [(reads, "read"), (writes, "write"), (deletes, "delete")].into_iter();
    let present = kinds.filter(|(count, _)| *count > 0).map(|(count, noun)| counted(count, noun));
    format!("a trace of {}", list(&present.collect::<Vec<_>>()))
}

/// Says how the trace is played, and how that differs from the log.
pub(super) fn started(out: &mut TextWriter, options: &ClientsOptions, reading: &TraceReading) {
    if let Some(facts @ TraceFacts { timing: Some(timing), .. }) = options.trace {
        let TraceTiming { span, speed, highest_rate, busiest_second, .. } = timing;
        let pace = speed.map(|speed| format!(", at {} times the log's pace", significant(speed)));
        out.line(&format!(
            "It has {} in {}{}. The busiest second has {}, from {} on.",
            counted(facts.rows(), "row"),
            timespan(span),
            pace.unwrap_or_default(),
            grouped(highest_rate),
            timespan(busiest_second)
        ));
    }

    let TraceReading { late, cut, max_value, .. } = *reading;
    if late > 0 {
        out.line(&format!("It sends {} at once.", counted(late, "late row")));
    }
    skipped(out, reading);
    if cut > 0 {
        let most = size_literal(max_value as u64);
        out.line(&format!("It cuts {} to {most}, the `max-value`.", counted(cut, "size")));
    }
    match (reading.ignores_times, reading.ignores_operations) {
        (true, true) => out.line(
            "The rows are evenly spaced reads, unless `--time`, `--op` and `--size` name more \
             columns.",
        ),
        (true, false) => out.line("The rows are evenly spaced, unless `--time` names a column."),
        (false, true) => out.line("The rows are all reads, unless `--op` names a column."),
        (false, false) => {}
    }
    if reading.has_fields {
        out.line(
            "Each whole line is a key. If spaces separate its fields, pick them with `awk`, as in \
             `kvsim guide planning`.",
        );
    }
}

fn skipped(out: &mut TextWriter, TraceReading { skipped, .. }: &TraceReading) {
    if skipped.is_empty() {
        return;
    }
    let mut words: Vec<(&String, &u64)> = skipped.iter().collect();
    words.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    let describe = |(word, count): (&String, &u64)| match word.as_str() {
        TraceReading::OTHER_WORDS => format!("{word} ({})", grouped(*count)),
        _ => format!("'{}' ({})", escape::abbreviated(word.as_bytes()), grouped(*count)),
    };
    let words: Vec<String> = words.into_iter().map(describe).collect();
    let rows = counted(skipped.values().sum(), "row");
    out.line(&format!("It skips {rows}: {}.", first_names(&words, MAX_NAMED_WORDS)));
}

pub(super) fn busiest_second(out: &mut TextWriter, report: &ClientsReport) {
    let (Some(hot), Some(timing)) = (&report.busiest_second_key, report.options.timing()) else {
        return;
    };
    let HotKey { key, share, primary } = hot;
    out.line(&format!(
        "In the busiest second, from {} on, {} of the requests were for {} (primary: {}).",
        timespan(timing.busiest_second),
        percent(*share),
        escape::abbreviated(key),
        primary.as_deref().unwrap_or("none")
    ));
}

const MAX_NAMED_WORDS: usize = 8;
