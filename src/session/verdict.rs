//! The verdict on a session's own history, on any cluster.

use std::sync::Arc;

use kvsim_core::types::prose::first_names;
use kvsim_sim::history::{Omissions, RecordedHistory};

use crate::command::numbers::counted;
use crate::command::{Response, escape};

/// Checks a history that ends with a read of every key. `unread` is the number of those reads that
/// failed.
pub fn judge(history: &RecordedHistory, unread: usize) -> Response {
    let verdict = history.judge();
    let mut notes = caveats(history);
    if unread > 0 {
        let keys = counted(unread as u64, "key");
        notes.push(format!(
            "{keys} could not be read at the end, which may hide lost writes and counts as a read \
             outage; end all faults, then run `check` again"
        ));
    }
    if !verdict.violations.is_empty() {
        notes.push("line numbers refer to the file that `save FILE.edn` writes".to_owned());
    }
    Response::Judged { verdict: Box::new(verdict), notes }
}

/// Describes the requests that are missing from a history.
pub fn caveats(history: &RecordedHistory) -> Vec<String> {
    let mut notes = Vec::new();
    if history.begins_late {
        notes.push("the history begins at the last `clear --data`".to_owned());
    }
    let Omissions { inexpressible_keys, shared_keys, is_full } = &history.omissions;
    notes.extend(omitted_keys(
        inexpressible_keys,
        "a TTL, a transaction, or an `--if-version` that no response had named",
    ));
    notes.extend(omitted_keys(
        shared_keys,
        "a change that may come from another program or an earlier session",
    ));
    if *is_full {
        let operations = counted(history.operations.len() as u64, "operation");
        notes.push(format!("the history is full, so it ends after the first {operations}"));
    }
    notes
}

/// Returns a note on the `keys` that the history leaves out because of `why`, if there are any.
fn omitted_keys(keys: &[Arc<[u8]>], why: &str) -> Option<String> {
    if keys.is_empty() {
        return None;
    }
    let names: Vec<String> = keys.iter().map(|key| escape::abbreviated(key)).collect();
    let names = first_names(&names, MAX_NAMED_KEYS);
    Some(format!("the history leaves out keys that had {why}: {names}"))
}

const MAX_NAMED_KEYS: usize = 5;
