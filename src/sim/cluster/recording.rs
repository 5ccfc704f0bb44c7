//! The commands that read the [records](super::record): the trace, the metrics and the recording for the page.

use kvsim_core::types::Duration;

use super::Cluster;
use super::EventKind;
use super::record::explain::event_report;
use super::record::recorder::Recorder;
use crate::api::recording::{RecordedEvent, Recording};
use crate::api::{Error, EventReport, MetricsReport};
use crate::history::HistoryRecorder;

/// The longest virtual time that one `step` takes. Idle nodes only gossip, and the trace does not keep that.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Returns the metrics of operations, messages, repairs, hints and caches since the cluster was opened.
    #[doc(hidden)]
    pub fn metrics(&self) -> MetricsReport {
        self.observers.metrics.report(&self.world, &self.observers.checkers.acks)
    }

    /// Returns the hash of all events so far. Runs with the same seed, initial data and commands have the same hash.
    #[doc(hidden)]
    pub fn event_hash(&self) -> u64 {
        self.observers.trace.hash()
    }

    /// Stops keeping events and latencies; the hash and the counts remain. This makes campaigns a little faster.
    #[doc(hidden)]
    pub fn keep_only_counts(&mut self) {
        self.observers.trace.keep_only_hash();
        self.observers.metrics.is_count_only = true;
    }

    /// Returns the latest `limit` events, oldest first, optionally only those of one node or kind.
    #[doc(hidden)]
    pub fn last_events(&self, limit: usize, node: Option<&str>, kind: Option<&str>) -> Result<Vec<EventReport>, Error> {
        let node = node.map(|label| self.world.find(label)).transpose()?;
        let named = |name: &str| EventKind::ALL.into_iter().find(|kind| kind.name().eq_ignore_ascii_case(name));
        let kind = match kind.map(named) {
            Some(None) => return Ok(Vec::new()),
            kind => kind.flatten(),
        };
        Ok(self
            .observers
            .trace
            .latest(limit, node, kind)
            .into_iter()
            .map(|event| event_report(&self.world, event))
            .collect())
    }

    /// Runs until the trace has `count` new events, and returns them.
    ///
    /// It returns more if one step adds several, and fewer after [`STEP_TIMEOUT`] or an interrupt.
    #[doc(hidden)]
    pub fn step_events(&mut self, count: u64) -> Vec<EventReport> {
        let before = self.observers.trace.total();
        let until = self.world.now.plus(STEP_TIMEOUT);
        while self.observers.trace.total() - before < count && self.world.has_event_by(until) {
            if self.is_interrupted() || !self.step_until_stop() {
                break;
            }
        }
        self.last_events((self.observers.trace.total() - before) as usize, None, None).unwrap_or_default()
    }

    /// Starts recording the client history.
    #[doc(hidden)]
    pub fn start_history(&mut self) {
        self.observers.history = super::history::SimHistory::enabled(&self.world);
    }

    /// Returns the history of the recorded requests.
    #[doc(hidden)]
    pub fn history(&self) -> &HistoryRecorder {
        &self.observers.history.recorder
    }

    /// Starts recording for the page.
    #[doc(hidden)]
    pub fn start_recording(&mut self) {
        self.observers.recorder = Some(Box::new(Recorder::new(&self.world)));
    }

    /// Returns true after [`Cluster::start_recording`].
    #[doc(hidden)]
    pub fn is_recording(&self) -> bool {
        self.observers.recorder.is_some()
    }

    /// Returns the number of reads that have missed an acknowledged write.
    #[doc(hidden)]
    pub fn stale_reads(&self) -> u64 {
        self.observers.metrics.stale_reads
    }

    /// Returns the recording so far. It has no events unless [`Cluster::start_recording`] was called.
    #[doc(hidden)]
    pub fn recording(&self, title: &str) -> Recording {
        let empty = Recorder::default();
        let recorder = self.observers.recorder.as_deref().unwrap_or(&empty);
        recorder.recording(&self.world, title, self.event_hash())
    }

    /// Adds a command, a response or a lesson step to the recording. `event` is called only while recording.
    #[doc(hidden)]
    pub fn narrate(&mut self, event: impl FnOnce() -> RecordedEvent) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.narrate(&self.world, event());
        }
    }

    /// Replaces the event that was narrated last, and keeps its time.
    #[doc(hidden)]
    pub fn amend_narration(&mut self, event: RecordedEvent) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.amend_narration(event);
        }
    }
}
