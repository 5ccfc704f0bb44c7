//! Controls the [records](crate::record): the trace, the client history and the recording for the
//! page.

use kvsim_core::protocol::envelope::OperationId;
use kvsim_core::types::{Key, Time};

use super::observers::Observers;
use crate::api::recording::{Pulse, RecordedEvent};
use crate::api::{Error, Explanation, OpReport};
use crate::record::recorder::Recorder;
use crate::record::storage::StorageTracer;
use crate::world::World;

/// Chooses what is recorded, and adds narration. It only reads the world, so it cannot change the
/// run.
#[derive(Debug)]
pub struct Records<'a> {
    pub(super) world: &'a World,
    pub(super) observers: &'a mut Observers,
}

impl Records<'_> {
    /// Stops keeping events and latencies; the hash and the counts remain. This makes campaigns a
    /// little faster.
    pub fn keep_only_counts(&mut self) {
        self.observers.trace.keep_only_hash();
        self.observers.metrics.is_count_only = true;
    }

    /// Starts recording the client history.
    pub fn start_history(&mut self) {
        self.observers.history = super::history::SimHistory::enabled(self.world);
    }

    /// Starts recording for the page.
    pub fn start_recording(&mut self) {
        self.observers.recorder = Some(Box::new(Recorder::new(self.world)));
    }

    /// Adds a command, a response or a lesson step to the recording. `event` is called only while
    /// recording.
    pub fn narrate(&mut self, event: impl FnOnce() -> RecordedEvent) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.narrate(self.world, event());
        }
    }

    /// Replaces the event that was narrated last, and keeps its time.
    pub fn amend_narration(&mut self, event: RecordedEvent) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.amend_narration(event);
        }
    }

    /// Returns the [`Pulse`] since the last call, if the cluster is recording. The first call
    /// starts the sampling.
    pub fn take_pulse(&mut self) -> Option<Pulse> {
        Some(self.observers.recorder.as_mut()?.take_pulse(self.world))
    }

    /// Traces the cache lookups and WAL appends of a request that has just started, for its
    /// explanation.
    pub fn trace_storage(&mut self, id: OperationId, key: Key) {
        self.observers.storage = Some(Box::new(StorageTracer::new(id, key)));
    }

    /// Explains a request for `key` that began at `started` and ended with `reply`.
    pub fn explain_request(
        &mut self,
        id: OperationId,
        key: &[u8],
        started: Time,
        reply: Result<OpReport, Error>,
    ) -> Result<Explanation, Error> {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.on_explained(id);
        }
        let tracer = self.observers.storage.take_if(|tracer| tracer.operation == id);

        let mut explanation = self.observers.trace.explain(self.world, id, key, started, reply)?;
        if let Some(tracer) = tracer {
            explanation.storage = tracer.finish(self.world);
        }
        Ok(explanation)
    }
}
