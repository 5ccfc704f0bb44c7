//! Opening a directory again: how fast its logs are read.

use std::path::Path;
use std::sync::Arc;

use super::workers::{self, Measurement};
use super::{BenchError, WorkloadRun, embedded};
use crate::error::Error;
use crate::storage::directory::{ClockKind, Directory, Manifest, node_uid};
use crate::storage::log::{Log, LogIdentity, LogOptions};
use crate::types::NodeId;

/// Writes about as many records as the run has operations, closes the store, and measures how long it takes to open.
/// Then every key must have the value written last.
pub fn measure(run: &WorkloadRun<'_>) -> Result<Measurement, BenchError> {
    let copies = run.settings.copies_held() as u64;
    let puts = run.settings.ops.div_ceil(copies);
    run.progress.begin("writing logs", puts);
    let store = embedded::open(run, None)?;
    embedded::write_rounds(&store, run, puts)?;
    if run.is_stopped() {
        store.skip_final_sync();
        return Ok(Measurement::one(0, std::time::Duration::ZERO));
    }
    drop(store);
    let records = count(&run.place, run)?;
    run.progress.begin("measuring", records);
    let begin = workers::now();
    let store = embedded::open(run, None)?;
    let mut measured = Measurement::one(records, workers::now().duration_since(begin));
    store.skip_final_sync();
    let (keys, data) = (u64::from(run.data.len()), run.data);
    // A key that there were too few records for has no value to look for.
    if puts >= keys {
        let last = |key| (puts / keys - u64::from(u64::from(key) >= puts % keys)) as u32;
        measured.failures = embedded::read_all(&store, run, |key, round| round == data.shown(last(key)))?;
    }
    Ok(measured)
}

/// The records of all logs in `path`, as a recovery meets them. Merges have dropped some of those that were written.
fn count(path: &Path, run: &WorkloadRun<'_>) -> Result<u64, Error> {
    // What it says is for a new directory, and this one is not.
    let copies = run.settings.copies;
    let fresh = Manifest { clock: ClockKind::Wall, copies, vnodes: run.settings.vnodes, cluster_uid: 0 };
    let (directory, labels) = Directory::open(path, &fresh)?;
    let mut records = 0;
    for label in labels {
        let uid = node_uid(directory.format.cluster_uid, &label, NodeId(0));
        let identity = LogIdentity { directory: label, uid };
        let (_, recovered) =
            Log::open(Arc::clone(&directory.disk) as _, identity, LogOptions::default(), &mut |_, _| {})?;
        records += recovered.records;
    }
    Ok(records)
}
