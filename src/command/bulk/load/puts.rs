//! Writes the rows of a `load`.

use kvsim_sim::api::RequestOptions;

use super::parsed::ParsedFile;
use super::{Load, stopped_early};
use crate::command::CommandBackend;
use crate::command::bulk::input::Pair;
use crate::command::bulk::shown_name;
use crate::command::bulk::window::{FailedPut, PutWindow};
use crate::command::error::{CommandError, keys_loaded};
use crate::command::response::{Milestone, ProgressFn};

/// Rows between progress reports.
const ROWS_PER_REPORT: u64 = 500;

/// Puts the last row of each key, unless it `is_skipped`. Stops at the first that fails, so that
/// "n keys" always means the first n.
pub(super) fn put_all(
    load: &Load<'_>,
    backend: &mut dyn CommandBackend,
    file: &ParsedFile,
    is_skipped: &[bool],
    progress: ProgressFn<'_>,
) -> Result<PutWindow, CommandError> {
    let put_error = |FailedPut { number, last_sent, cause }, keys: u64| CommandError::Load {
        path: shown_name(load.path),
        line: number,
        keys,
        last_sent,
        cause,
    };

    let total = file.keys();
    let mut puts = PutWindow::default();
    let mut next_report = ROWS_PER_REPORT;
    let mut spool_error = None;
    let mut is_skipped = is_skipped.iter();
    for row in file.last_rows() {
        let Pair { line, key, value, ttl } = match row {
            Ok(_) if backend.must_stop() => break,
            Ok(pair) => pair,
            Err(error) => {
                spool_error = Some(error);
                break;
            }
        };
        if is_skipped.next() == Some(&true) {
            puts.skip(line);
        } else {
            let options = RequestOptions { ttl: ttl.map(Into::into), ..load.options.clone() };
            puts.put(backend, line, &key, &value, &options)
                .map_err(|failed| put_error(failed, puts.acknowledged))?;
        }

        if puts.acknowledged >= next_report {
            next_report += ROWS_PER_REPORT;
            progress(Milestone::Loaded(puts.acknowledged, total));
        }
    }

    // Wait for the puts in flight even after a problem, so that the count of keys is exact.
    puts.finish(backend).map_err(|failed| put_error(failed, puts.acknowledged))?;
    match (spool_error, puts.acknowledged) {
        (Some(error), keys) => Err(load.spool_error(&error, keys)),
        (None, keys) if keys == total => Ok(puts),
        (None, 0) => Err(stopped_early()),
        (None, keys) => {
            let detail = format!(" after line {} ({})", puts.last_number, keys_loaded(keys));
            Err(CommandError::stopped("load", detail))
        }
    }
}
