//! The verdict on a history: whether it is linearizable, its anomalies, and a diagram of each
//! proof.
//!
//! A [`Proof`] is a set of operations on one key whose results no order can explain. Its diagram
//! has a bar for each operation:
//!
//! ```text
//! line  client  operation   time →
//!    1       1  write red   ├───┤
//!    3       2  read (nil)          ├───┤
//! ```

use console::{Alignment, pad_str};
use kvsim_core::types::Value;
use kvsim_core::types::prose::{first_names, list};
use kvsim_sim::history::{
    Action, Anomalies, Omissions, OpStatus, Outage, Proof, RecordedOp, Verdict,
};

use super::writer::TEXT_WIDTH;
use super::{TextWriter, metrics};
use crate::command::escape;
use crate::command::numbers::{clock, counted, grouped, share, timespan};
use crate::command::wrap::widest;

/// Writes a verdict.
pub(super) fn text(out: &mut TextWriter, verdict: &Verdict) {
    let Verdict { done, failed, indeterminate, keys, violated, .. } = verdict;
    match verdict.is_linearizable() {
        Some(true) => out.lead("The history is linearizable."),
        Some(false) => {
            out.error(&format!("The history is not linearizable{}.", which_keys(violated, *keys)));
            // The search may have given up on other keys.
            if !verdict.undecided.is_empty() {
                undecided(out, verdict);
            }
        }
        None => undecided(out, verdict),
    }

    let operations = counted(done + failed + indeterminate, "operation");
    let [done, failed, indeterminate] = [done, failed, indeterminate].map(|count| grouped(*count));
    out.dim(&format!(
        "{operations} on {}: {done} done, {failed} failed, {indeterminate} indeterminate",
        counted(*keys, "key")
    ));

    for (kind, outage) in [("read", &verdict.read_outage), ("write", &verdict.write_outage)] {
        if let Some(Outage { from, length, key }) = outage {
            let length = timespan(*length);
            let place =
                if key.is_some() { format!(" on key {}", word_or_nil(key)) } else { String::new() };
            out.dim(&format!(
                "The longest outage of {kind}s began at {}{place} and lasted {length}.",
                clock(*from)
            ));
        }
    }

    metrics::conflict_count(out, verdict.anomalies.conflicts.unwrap_or(0));
    let Anomalies { lost_writes, stale_reads, .. } = verdict.anomalies;
    // If no operation has revealed a value, then finding no anomalies would mean nothing.
    let has_seen_values = verdict.observations > 0;
    if has_seen_values || lost_writes > 0 || stale_reads > 0 {
        anomalies(out, &verdict.anomalies, verdict.done_writes);
    }
    for proof in &verdict.violations {
        violation(out, proof);
    }
}

/// Explains why the history, or a part of it, is undecided.
fn undecided(out: &mut TextWriter, verdict: &Verdict) {
    if !verdict.undecided.is_empty() {
        let keys = which_keys(&verdict.undecided, verdict.keys);
        out.lead(&format!("Undecided: the search for a valid order gave up{keys}."));
        out.line(
            "hint: record a history with fewer clients per key, or in which each write has its \
             own value",
        );
        return;
    }

    let Omissions { inexpressible_keys, shared_keys, is_full } = &verdict.omissions;
    let left_out = (inexpressible_keys.len() + shared_keys.len()) as u64;
    let rest = if verdict.observations > 0 { ", and the rest is linearizable" } else { "" };
    let why = if *is_full {
        format!("the history is full, and lacks the last requests{rest}")
    } else if left_out > 0 {
        let total = counted(left_out + verdict.keys, "key");
        format!("{} of {total} could not be judged{rest}", grouped(left_out))
    } else if verdict.keys == 0 {
        "the history has no operations".to_owned()
    } else if verdict.done == 0 {
        "no operation succeeded".to_owned()
    } else {
        "no read succeeded, so nothing shows what the store has kept".to_owned()
    };
    out.lead(&format!("Undecided: {why}."));
}

/// Returns a phrase such as ` for 2 of 10 keys (a and b)`. A history of one key needs none.
fn which_keys(keys: &[Value], total: u64) -> String {
    if total == 1 {
        return String::new();
    }
    let names: Vec<String> = keys.iter().map(word).collect();
    format!(
        " for {} of {} ({})",
        grouped(keys.len() as u64),
        counted(total, "key"),
        first_names(&names, MAX_NAMED_KEYS)
    )
}

/// Reports the anomalies of a history that has this many `acknowledged` writes.
fn anomalies(out: &mut TextWriter, anomalies: &Anomalies, acknowledged: u64) {
    let Anomalies { lost_writes, unchecked_writes, sole_writes, lost_sole_writes, .. } = *anomalies;
    let Anomalies { vanished_values, stale_reads, max_staleness, .. } = *anomalies;

    if lost_writes > 0 {
        let writes = counted(lost_writes, "lost write");
        out.line(&format!(
            "Found {writes} (acknowledged, then discarded rather than overwritten)."
        ));
    }
    if unchecked_writes > 0 {
        let unchecked = grouped(unchecked_writes);
        let total = counted(acknowledged, "acknowledged write");
        out.line(&format!(
            "Could not check {unchecked} of {total} for loss (overwritten, or never read)."
        ));
        // Write-once keys are a sample in which overwrites cannot mask a loss.
        if sole_writes > 0 {
            let lost = grouped(lost_sole_writes);
            let total = grouped(sole_writes);
            out.line(&format!(
                "Of the keys that were written only once, {lost} of {total} were lost ({}).",
                share(lost_sole_writes, sole_writes)
            ));
        }
    }
    if vanished_values > 0 {
        let values = counted(vanished_values, "vanished value");
        out.line(&format!(
            "Found {values} (read once, but the key's last read found an older value)."
        ));
    }
    if let Some(staleness) = max_staleness {
        let age = timespan(staleness);
        out.line(&format!(
            "Found {}, up to {age} out of date.",
            counted(stale_reads, "stale read")
        ));
    }

    absent_anomalies(out, anomalies, acknowledged);
}

/// Lists the kinds of anomaly that were looked for and not found.
fn absent_anomalies(out: &mut TextWriter, anomalies: &Anomalies, acknowledged: u64) {
    let Anomalies {
        lost_writes, unchecked_writes, vanished_values, unread_keys, stale_reads, ..
    } = *anomalies;
    let mut absent = Vec::new();
    if lost_writes == 0 && unchecked_writes == 0 {
        absent.push("no lost writes");
    } else if lost_writes == 0 && unchecked_writes < acknowledged {
        absent.push("no losses among the checked writes");
    }
    // A key that was not read may hide any loss.
    if vanished_values == 0 && unread_keys == 0 {
        absent.push("no vanished values");
    }
    if stale_reads == 0 {
        absent.push("no stale reads");
    }
    if !absent.is_empty() {
        out.dim(&format!("Found {}.", list(&absent)));
    }
}

/// The content of a proof diagram, shared by the terminal and the page.
pub(crate) struct ProofDiagram<'a> {
    /// The sentence that the diagram proves.
    pub claim: String,
    /// The operations to draw, sorted by start.
    pub rows: Vec<&'a RecordedOp>,
    /// The ticks at which they start and end, sorted and deduplicated. A tick is a position in the
    /// order of the history's events, not a time.
    pub ticks: Vec<u64>,
}

impl ProofDiagram<'_> {
    pub(crate) fn new(Proof { key, operations }: &Proof) -> ProofDiagram<'_> {
        let key = word(key);
        let claim = match operations.len() as u64 {
            1 => format!("An operation on key {key} found a value that nobody wrote."),
            count => {
                format!(
                    "No order of these {} operations on key {key} explains their results.",
                    grouped(count)
                )
            }
        };

        // Choose the rows of a long proof, which consists mostly of indeterminate writes. Prefer
        // operations with a known outcome, and then later operations (the sort is stable).
        let mut rows: Vec<&RecordedOp> = operations.iter().rev().collect();
        rows.sort_by_key(|operation| operation.outcome == OpStatus::Indeterminate);
        rows.truncate(MAX_ROWS);
        rows.sort_by_key(|operation| (operation.start, operation.line));

        let mut ticks: Vec<u64> =
            rows.iter().flat_map(|row| [row.start.tick, row.end.tick]).collect();
        ticks.sort_unstable();
        ticks.dedup();
        ProofDiagram { claim, rows, ticks }
    }

    /// Returns the zero-based column of `tick`.
    pub(crate) fn column(&self, tick: u64) -> usize {
        self.ticks.partition_point(|other| *other < tick)
    }
}

fn violation(out: &mut TextWriter, violation: &Proof) {
    let proof = ProofDiagram::new(violation);
    out.row("");
    out.lead(&proof.claim);
    diagram(out, &proof);
    if violation.operations.len() > MAX_ROWS {
        out.dim(&format!("Only {MAX_ROWS} of them are drawn. `--format json` lists all."));
    }
}

/// Draws each operation as a bar from start to end. The axis shows order, not duration.
fn diagram(out: &mut TextWriter, proof: &ProofDiagram) {
    // The first row has the titles.
    let mut lines = vec!["line".to_owned()];
    let mut clients = vec!["client".to_owned()];
    let mut actions = vec!["operation".to_owned()];
    for operation in &proof.rows {
        lines.push(operation.line.to_string());
        clients.push(operation.client.to_string());
        actions.push(operation_label(operation));
    }
    let [line_width, client_width, action_width] = [&lines, &clients, &actions].map(widest);

    let width = out.style.width.min(TEXT_WIDTH);
    // Two spaces follow each of the three columns.
    let space_beside = width.saturating_sub(line_width + client_width + action_width + 3 * 2);
    // In a narrow window each bar gets a line of its own.
    let ticks = proof.ticks.len();
    let fits_beside = space_beside >= ticks.max(AXIS.chars().count());
    let bar_width = if fits_beside { space_beside } else { width };
    let step = (bar_width / ticks).clamp(1, MAX_STEP);
    let mut bars = vec![AXIS.to_owned()];
    bars.extend(proof.rows.iter().map(|operation| bar(proof, operation, step)));

    for (row, bar) in bars.iter().enumerate() {
        let action = pad_str(&actions[row], action_width, Alignment::Left, None);
        let label =
            format!("{:>line_width$}  {:>client_width$}  {action}", lines[row], clients[row]);
        if fits_beside {
            out.row(&format!("{label}  {bar}"));
        } else {
            out.row(label.trim_end());
            out.row(bar);
        }
    }
}

/// Draws an operation on an axis whose ticks are `step` columns apart.
fn bar(proof: &ProofDiagram, operation: &RecordedOp, step: usize) -> String {
    let start = step * proof.column(operation.start.tick);
    let end = step * proof.column(operation.end.tick);
    let bar = if operation.outcome == OpStatus::Indeterminate {
        // It may take effect at any later time.
        let axis_end = step * proof.ticks.len();
        format!("├{}", "┄".repeat(axis_end - start - 1))
    } else if end == start {
        "│".to_owned()
    } else {
        format!("├{}┤", "─".repeat(end - start - 1))
    };
    " ".repeat(start) + &bar
}

/// Returns a label such as `write red (failed)`.
pub(crate) fn operation_label(operation: &RecordedOp) -> String {
    let action = match &operation.action {
        Action::Read(value) => format!("read {}", word_or_nil(value)),
        Action::Write(None) => "delete".to_owned(),
        Action::Write(value) => format!("write {}", word_or_nil(value)),
        Action::Initial(value) => format!("at first {}", word_or_nil(value)),
        Action::Increment { by, sum: Some(sum) } => format!("incr by {by} to {sum}"),
        Action::Increment { by, sum: None } => format!("incr by {by}"),
        Action::CompareAndSet { expected, new } => {
            format!("cas {} to {}", word_or_nil(expected), word_or_nil(new))
        }
    };
    match operation.outcome {
        OpStatus::Ok => action,
        OpStatus::Failed => action + " (failed)",
        OpStatus::Indeterminate => action + " (indeterminate)",
    }
}

fn word_or_nil(value: &Option<Value>) -> String {
    value.as_ref().map_or("(nil)".to_owned(), word)
}

fn word(value: &Value) -> String {
    escape::abbreviated(escape::word(value).as_bytes())
}

const AXIS: &str = "time →";
const MAX_NAMED_KEYS: usize = 5;
/// The most operations in a diagram, so that it fits a screen.
const MAX_ROWS: usize = 12;
/// The most columns between two ticks.
const MAX_STEP: usize = 4;

#[cfg(test)]
mod tests {
    use kvsim_sim::history;

    use super::*;
    use crate::command::render::TextStyle;

    /// Fourteen indeterminate writes could each explain the first read. Nothing explains the
    /// second.
    #[test]
    fn long_proof_fits_narrow_window() {
        let value = |text: &str| Some(text.as_bytes().into());
        let done =
            |start, action| RecordedOp::between(start, start + 1, b"k", action, OpStatus::Ok);
        let unanswered = |start| {
            RecordedOp::between(start, 30, b"k", Action::Write(value("1")), OpStatus::Indeterminate)
        };
        let mut operations = vec![done(0, Action::Write(value("7")))];
        operations.extend((2..16).map(unanswered));
        operations.extend([done(20, Action::Read(value("1"))), done(22, Action::Read(value("7")))]);
        let verdict = history::judge(&operations);

        let mut out = TextWriter::new(TextStyle { terminal: true, color: false, width: 40 });
        text(&mut out, &verdict);
        let printed = String::from_utf8(out.into_bytes()).unwrap();

        assert!(printed.lines().all(|line| line.chars().count() <= 40), "{printed}");
        for part in ["write 7", "read 1", "read 7", "Only 12 of them"] {
            assert!(printed.contains(part), "{printed}");
        }
    }
}
