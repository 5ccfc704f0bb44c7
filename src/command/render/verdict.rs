//! The verdict on a history: whether it is linearizable, its anomalies, and a diagram of each
//! proof.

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
    let Verdict { done, failed, indeterminate, keys, violated, undecided, .. } = verdict;
    match verdict.is_linearizable() {
        Some(true) => out.lead("The history is linearizable."),
        Some(false) => {
            out.error(&format!("The history is not linearizable{}.", which_keys(violated, *keys)))
        }
        None if undecided.is_empty() => {
            out.lead(&format!("Undecided: {}.", why_undecided(verdict)))
        }
        None => {}
    }
    if !undecided.is_empty() {
        let keys = which_keys(undecided, *keys);
        out.lead(&format!("Undecided: the search for a valid order gave up{keys}."));
        out.line(
            "hint: record a history with fewer clients per key, or in which each write has its \
             own value",
        );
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
                if key.is_some() { format!(" on key {}", shown(key)) } else { String::new() };
            out.dim(&format!(
                "The longest outage of {kind}s began at {}{place} and lasted {length}.",
                clock(*from)
            ));
        }
    }

    metrics::conflict_count(out, verdict.anomalies.conflicts.unwrap_or(0));
    let Anomalies { lost_writes, stale_reads, .. } = verdict.anomalies;
    if verdict.observations > 0 || lost_writes > 0 || stale_reads > 0 {
        anomalies(out, &verdict.anomalies, verdict.done_writes);
    }
    for proof in &verdict.violations {
        violation(out, proof);
    }
}

/// Explains an undecided verdict when the search itself did not give up.
fn why_undecided(verdict: &Verdict) -> String {
    let Omissions { inexpressible_keys, shared_keys, is_full } = &verdict.omissions;
    let left_out = (inexpressible_keys.len() + shared_keys.len()) as u64;
    let rest = if verdict.observations > 0 { ", and the rest is linearizable" } else { "" };
    match verdict {
        _ if *is_full => format!("the history is full, and lacks the last requests{rest}"),
        _ if left_out > 0 => {
            format!(
                "{} of {} could not be judged{rest}",
                grouped(left_out),
                counted(left_out + verdict.keys, "key")
            )
        }
        Verdict { keys: 0, .. } => "the history has no operations".to_owned(),
        Verdict { done: 0, .. } => "no operation succeeded".to_owned(),
        _ => "no read succeeded, so nothing shows what the store has kept".to_owned(),
    }
}

/// Returns a phrase such as ` for 2 of 10 keys (a and b)`. A history of one key needs none.
fn which_keys(some: &[Value], all: u64) -> String {
    if all == 1 {
        return String::new();
    }
    let names: Vec<String> = some.iter().map(word).collect();
    format!(
        " for {} of {} ({})",
        grouped(some.len() as u64),
        counted(all, "key"),
        first_names(&names, MAX_NAMED_KEYS)
    )
}

fn anomalies(out: &mut TextWriter, anomalies: &Anomalies, acknowledged: u64) {
    let Anomalies { stale_reads, max_staleness, lost_writes, vanished_values, unread_keys, .. } =
        *anomalies;
    let Anomalies { unchecked_writes, sole_writes, lost_sole_writes, .. } = *anomalies;
    if lost_writes > 0 {
        let writes = counted(lost_writes, "lost write");
        out.line(&format!(
            "Found {writes} (acknowledged, then discarded rather than overwritten)."
        ));
    }
    if unchecked_writes > 0 {
        let (some, all) = (grouped(unchecked_writes), counted(acknowledged, "acknowledged write"));
        out.line(&format!(
            "Could not check {some} of {all} for loss (overwritten, or never read)."
        ));
        // Write-once keys are a sample in which overwrites cannot mask a loss.
        if sole_writes > 0 {
            let (lost, all) = (grouped(lost_sole_writes), grouped(sole_writes));
            out.line(&format!(
                "Of the keys that were written only once, {lost} of {all} were lost ({}).",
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

    // A key that was not read may hide any loss.
    let kinds = [
        (lost_writes == 0 && unchecked_writes == 0, "lost writes"),
        (
            lost_writes == 0 && (1..acknowledged).contains(&unchecked_writes),
            "losses among the checked writes",
        ),
        (vanished_values == 0 && unread_keys == 0, "vanished values"),
        (stale_reads == 0, "stale reads"),
    ];
    let absent: Vec<_> =
        kinds.into_iter().filter(|(is_absent, _)| *is_absent).map(|(_, kind)| kind).collect();
    if !absent.is_empty() {
        let absent: Vec<String> = absent.iter().map(|kind| format!("no {kind}")).collect();
        out.dim(&format!("Found {}.", list(&absent)));
    }
}

/// The content of a proof diagram, shared by the terminal and the page.
pub(crate) struct ProofDiagram<'a> {
    /// The sentence that the diagram proves.
    pub claim: String,
    /// The operations to draw, sorted by start.
    pub rows: Vec<&'a RecordedOp>,
    /// Their start and end ticks, sorted and deduplicated.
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

        // Long proofs consist mostly of indeterminate writes, so drop those first.
        let mut rows: Vec<&RecordedOp> = operations.iter().rev().collect();
        rows.sort_by_key(|operation| operation.outcome == OpStatus::Indeterminate);
        rows.truncate(MAX_ROWS);
        rows.sort_by_key(|operation| (operation.start, operation.line));

        let mut ticks: Vec<u64> = rows.iter().flat_map(|it| [it.start.tick, it.end.tick]).collect();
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
    let ProofDiagram { rows: operations, ticks, .. } = proof;
    let column = |title: &str, cell: fn(&RecordedOp) -> String| -> Vec<String> {
        std::iter::once(title.to_owned()).chain(operations.iter().copied().map(cell)).collect()
    };
    let lines = column("line", |operation| operation.line.to_string());
    let clients = column("client", |operation| operation.client.to_string());
    let actions = column("operation", operation_label);
    let [line_width, client_width, action_width] = [&lines, &clients, &actions].map(widest);

    let width = out.style.width.min(TEXT_WIDTH);
    let beside = width.saturating_sub(line_width + client_width + action_width + 6);
    // In a narrow window each bar gets a line of its own.
    let fits_beside = beside >= ticks.len().max(AXIS.chars().count());
    let step = (if fits_beside { beside } else { width } / ticks.len()).clamp(1, MAX_STEP);
    let place = |tick: u64| step * proof.column(tick);

    let bar = |operation: &RecordedOp| {
        let start = place(operation.start.tick);
        let bar = match (operation.outcome, place(operation.end.tick) - start) {
            // It may take effect at any later time.
            (OpStatus::Indeterminate, _) => {
                format!("├{}", "┄".repeat(step * ticks.len() - start - 1))
            }
            (_, 0) => "│".to_owned(),
            (_, length) => format!("├{}┤", "─".repeat(length - 1)),
        };
        " ".repeat(start) + &bar
    };
    let bars = std::iter::once(AXIS.to_owned()).chain(operations.iter().copied().map(bar));
    for (row, bar) in bars.enumerate() {
        let action = pad_str(&actions[row], action_width, Alignment::Left, None);
        let label =
            format!("{:>line_width$}  {:>client_width$}  {action}", lines[row], clients[row]);
        if fits_beside {
            out.row(&format!("{label}  {bar}"));
        } else {
            out.row(label.trim_end());
            out.row(&bar);
        }
    }
}

/// Returns a label such as `write red (failed)`.
pub(crate) fn operation_label(operation: &RecordedOp) -> String {
    let action = match &operation.action {
        Action::Read(value) => format!("read {}", shown(value)),
        Action::Write(None) => "delete".to_owned(),
        Action::Write(value) => format!("write {}", shown(value)),
        Action::Initial(value) => format!("at first {}", shown(value)),
        Action::Increment { by, sum: Some(sum) } => format!("incr by {by} to {sum}"),
        Action::Increment { by, sum: None } => format!("incr by {by}"),
        Action::CompareAndSet { expected, new } => {
            format!("cas {} to {}", shown(expected), shown(new))
        }
    };
    match operation.outcome {
        OpStatus::Ok => action,
        OpStatus::Failed => action + " (failed)",
        OpStatus::Indeterminate => action + " (indeterminate)",
    }
}

fn shown(value: &Option<Value>) -> String {
    value.as_ref().map_or("(nil)".to_owned(), word)
}

fn word(value: &Value) -> String {
    escape::abbreviated(escape::word(value).as_bytes())
}

const AXIS: &str = "time →";
const MAX_NAMED_KEYS: usize = 5;
/// The most operations in a diagram, so that it fits a screen.
const MAX_ROWS: usize = 12;
/// The most columns between two moments.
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
        assert!(
            ["write 7", "read 1", "read 7", "Only 12 of them"]
                .iter()
                .all(|part| printed.contains(part)),
            "{printed}"
        );
    }
}
