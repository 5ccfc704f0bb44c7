//! The verdict on a session's own history, on any cluster.

use crate::api::error::first_names;
use crate::command::numbers::counted;
use crate::command::{Response, escape};
use crate::history::{self, RecordedHistory};

/// Judges a history that ends with a read of every key. Of these reads, `unread` have failed.
pub fn judge(history: &RecordedHistory, unread: usize) -> Response {
    let verdict = history::judge(&history.operations, &mut |_| ());
    let mut notes = caveats(history);
    if unread > 0 {
        let keys = counted(unread as u64, "key");
        notes.push(format!(
            "{keys} could not be read, so the lost writes may be miscounted: end all faults, then check again"
        ));
    }
    if verdict.anomalies.stale_reads > 0 {
        notes.push("a write that was lost, and overwritten later, shows only as stale reads".to_owned());
    }
    if !verdict.violations.is_empty() {
        notes.push("the lines are those of the file that save FILE.edn writes".to_owned());
    }
    Response::Judged { verdict: Box::new(verdict), is_own: true, notes }
}

/// Returns sentences on the requests that a history lacks.
pub fn caveats(history: &RecordedHistory) -> Vec<String> {
    let mut notes = Vec::new();
    if !history.foreign_keys.is_empty() {
        let names: Vec<String> = history.foreign_keys.iter().map(|key| escape::abbreviated(key)).collect();
        let names = first_names(&names, MAX_NAMED_KEYS);
        let why = "a TTL, an incr, an --if-version, a transaction or a value that no recorded request wrote";
        notes.push(format!("left out, because they had {why}: {names}"));
    }
    if history.is_full {
        let operations = counted(history.operations.len() as u64, "operation");
        notes.push(format!("the history is full: it ends after the first {operations}"));
    }
    notes
}

const MAX_NAMED_KEYS: usize = 5;
