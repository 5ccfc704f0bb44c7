//! Overlaps the puts of `fill` and `load`. A simulated cluster keeps a *window* of puts in flight,
//! and a real store gets them in batches. Call [`PutWindow::put`] for each put, then
//! [`PutWindow::finish`].
//!
//! Sequential puts would take 15 minutes of virtual time for a million keys. Each put would need
//! its own commit on every replica, and the real disk would need an fsync for every 100 ms of that
//! time.

use std::collections::VecDeque;

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::Duration;
use kvsim_sim::Cluster;
use kvsim_sim::api::{Backend, Diagnostic, Error, KeyAction, KeyRequest, OpReport, RequestOptions};

use crate::command::{CommandBackend, Hints};
use crate::engine::live::bulk::MAX_WRITE_BYTES;

/// The pending puts, whose keys must differ. They count as acknowledged in the order in which they
/// were started.
#[derive(Default)]
pub(super) struct PutWindow {
    /// On a simulated cluster: the started puts, oldest first.
    in_flight: VecDeque<PendingPut>,
    /// On a real store: the puts for the next batch.
    batch: Vec<(BatchedPut, KeyRequest)>,
    /// The total value size of pending puts.
    pending_bytes: usize,
    /// The number of acknowledged puts.
    pub acknowledged: u64,
    /// The number of acknowledged puts that have a TTL.
    pub ttls: u64,
    /// The number of the last acknowledged put.
    pub last_number: u64,
    /// The total time spent waiting for acknowledged puts.
    pub took: Duration,
}

struct PendingPut {
    number: u64,
    bytes: usize,
    has_ttl: bool,
    id: OperationId,
}

/// A put, with the skipped rows that follow it. Those count only once it is acknowledged.
struct BatchedPut {
    number: u64,
    rows: Rows,
}

/// Consecutive puts or skipped rows.
struct Rows {
    count: u64,
    ttls: u64,
    last_number: u64,
}

impl Rows {
    fn one(number: u64, has_ttl: bool) -> Rows {
        Rows { count: 1, ttls: has_ttl.into(), last_number: number }
    }
}

/// The first put that failed. Later puts, up to the number `last_sent`, may have taken effect.
pub(super) struct FailedPut {
    pub number: u64,
    pub last_sent: u64,
    pub cause: Box<Diagnostic>,
}

impl PutWindow {
    /// Starts a put, and waits until the window has a free slot. After an error no put is in
    /// flight.
    ///
    /// An error names a put by its `number`: its line in `load`, or the N of `keyN` in `fill`.
    pub fn put(
        &mut self,
        backend: &mut dyn CommandBackend,
        number: u64,
        key: &[u8],
        value: &[u8],
        options: &RequestOptions,
    ) -> Result<(), FailedPut> {
        let request = match KeyRequest::new(key, KeyAction::Put(value.into()), options) {
            Ok(request) => request,
            Err(error) => return self.fail(backend, number, &error),
        };
        // A real store blocks in `call`, so only a batch makes its puts overlap.
        let Some(cluster) = backend.simulator() else {
            return self.add_to_batch(backend, number, request, value.len());
        };

        let id = match cluster.start(request) {
            Ok(id) => id,
            Err(error) => return self.fail(backend, number, &error),
        };
        let bytes = value.len();
        let has_ttl = options.ttl.is_some();
        self.pending_bytes += bytes;
        self.in_flight.push_back(PendingPut { number, bytes, has_ttl, id });

        while self.in_flight.len() >= cluster.max_batch() || self.pending_bytes >= MAX_BYTES {
            self.wait_for_oldest(cluster)?;
        }
        Ok(())
    }

    /// Counts a row that a real store has already as acknowledged. Its TTL does not begin again.
    pub fn skip(&mut self, number: u64) {
        let Some((BatchedPut { rows, .. }, _)) = self.batch.last_mut() else {
            return self.acknowledge(Rows::one(number, false), Duration::ZERO);
        };
        rows.count += 1;
        rows.last_number = number;
    }

    /// Waits for all puts. After Ctrl-C, it drops those that are not sent yet.
    pub fn finish(&mut self, backend: &mut dyn CommandBackend) -> Result<(), FailedPut> {
        let Some(cluster) = backend.simulator() else {
            return if backend.must_stop() { Ok(()) } else { self.send_batch(backend) };
        };
        while !self.in_flight.is_empty() {
            self.wait_for_oldest(cluster)?;
        }
        Ok(())
    }

    /// Returns the error for a put that could not start. Waits for the earlier puts first, and
    /// returns their error instead if one of them fails.
    fn fail(
        &mut self,
        backend: &mut dyn CommandBackend,
        number: u64,
        error: &Error,
    ) -> Result<(), FailedPut> {
        self.finish(backend)?;
        let cause = Hints::new(backend).diagnose(error).into();
        Err(FailedPut { number, last_sent: number, cause })
    }

    fn add_to_batch(
        &mut self,
        backend: &mut dyn CommandBackend,
        number: u64,
        put: KeyRequest,
        bytes: usize,
    ) -> Result<(), FailedPut> {
        // Stay within the store's limit for the size of a request.
        if self.pending_bytes + bytes > MAX_BYTES {
            self.send_batch(backend)?;
        }
        self.pending_bytes += bytes;
        let rows = Rows::one(number, put.options.ttl.is_some());
        self.batch.push((BatchedPut { number, rows }, put));

        if self.batch.len() >= backend.max_batch() {
            self.send_batch(backend)?;
        }
        Ok(())
    }

    fn send_batch(&mut self, backend: &mut dyn CommandBackend) -> Result<(), FailedPut> {
        if self.batch.is_empty() {
            return Ok(());
        }
        self.pending_bytes = 0;

        let (puts, batch): (Vec<BatchedPut>, Vec<KeyRequest>) = self.batch.drain(..).unzip();
        let replies = backend.call_batch(batch);

        // The whole batch was sent, so puts after the first failure may have taken effect too.
        let last_sent = match replies.iter().rposition(may_have_written) {
            Some(index) => puts[index].number,
            None => 0,
        };
        for (BatchedPut { number, rows }, reply) in puts.into_iter().zip(replies) {
            match reply {
                Ok(report) => {
                    let written = report.into_written();
                    // A row that the store had already keeps its TTL.
                    let ttls = if written.existed { 0 } else { rows.ttls };
                    self.acknowledge(Rows { ttls, ..rows }, written.took.into());
                }
                Err(error) => {
                    let cause = Hints::new(backend).diagnose(&error).into();
                    return Err(FailedPut { number, last_sent: last_sent.max(number), cause });
                }
            }
        }
        Ok(())
    }

    fn acknowledge(&mut self, rows: Rows, took: Duration) {
        self.took += took;
        self.acknowledged += rows.count;
        self.ttls += rows.ttls;
        self.last_number = rows.last_number;
    }

    /// Waits for the oldest put. If it fails, waits for all others too, and ignores their results.
    fn wait_for_oldest(&mut self, cluster: &mut Cluster) -> Result<(), FailedPut> {
        let Some(oldest) = self.in_flight.pop_front() else { return Ok(()) };
        self.pending_bytes -= oldest.bytes;

        let before = cluster.now();
        match cluster.wait_for(oldest.id) {
            Ok(_) => {
                // Count only the wait, not the put's latency, because the puts overlap.
                let waited = cluster.now().since(before);
                self.acknowledge(Rows::one(oldest.number, oldest.has_ttl), waited);
                Ok(())
            }
            Err(error) => {
                let number = oldest.number;
                let last_sent = match self.in_flight.back() {
                    Some(newest) => newest.number,
                    None => number,
                };

                for put in self.in_flight.drain(..) {
                    // The cluster retains each reply until it is collected.
                    drop(cluster.wait_for(put.id));
                }
                Err(FailedPut {
                    number,
                    last_sent,
                    cause: Hints::new(cluster).diagnose(&error).into(),
                })
            }
        }
    }
}

fn may_have_written(reply: &Result<OpReport, Error>) -> bool {
    match reply {
        Ok(_) => true,
        Err(error) => error.is_indeterminate(),
    }
}

/// The size of the values in flight. It bounds memory use with large values.
pub(super) const MAX_BYTES: usize = MAX_WRITE_BYTES;

#[cfg(test)]
mod tests;
