//! Reads many keys in batches, for `dump` and for the check of `load`.

use kvsim_core::types::CacheMode;
use kvsim_sim::api::{Backend, KeyAction, KeyRequest, ReadReport, RequestOptions};

use super::KEYS_PER_REPORT;
use super::window::MAX_BYTES;
use crate::command::CommandError;
use crate::command::response::{Milestone, ProgressFn};

/// Reads `keys` in batches, and passes the replies to `on_read` in order.
pub(super) fn read_keys(
    backend: &mut dyn Backend,
    keys: &[Vec<u8>],
    options: &RequestOptions,
    progress: ProgressFn<'_>,
    mut on_read: impl FnMut(ReadReport) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    // Reading every key through the caches would evict the values that clients use.
    let options = RequestOptions { cache: CacheMode::Peek, ..options.clone() };
    let mut done = 0;
    let mut batch_size = 1;
    while done < keys.len() {
        if backend.must_stop() {
            return Err(CommandError::stopped("dump", ", so no file was written"));
        }

        let batch = keys[done..].iter().take(batch_size);
        let gets = batch.map(|key| KeyRequest::new(key, KeyAction::Get, &options));
        let mut bytes = 0;
        for reply in backend.call_batch(gets.collect::<Result<_, _>>()?) {
            let read = reply?.into_read();
            bytes += read.value.as_ref().map_or(0, |value| value.len());
            on_read(read)?;
            done += 1;
            if (done as u64).is_multiple_of(KEYS_PER_REPORT) {
                progress(Milestone::Dumped(done as u64, keys.len() as u64));
            }
        }

        // Size the next batch to about `MAX_BYTES`. A scan does not report the sizes of values, so
        // assume that the next ones are like these.
        let mean_bytes = (bytes / batch_size).max(1);
        batch_size = (MAX_BYTES / mean_bytes).clamp(1, backend.max_batch());
    }
    Ok(())
}
