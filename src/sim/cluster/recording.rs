//! The commands that read the [records](super::record): the trace, the metrics and the recording for the page.

use kvsim_core::types::Duration;

use super::Cluster;
use super::EventKind;
use super::record::explain::event_report;
use super::record::recorder::Recorder;
use crate::api::recording::{Activity, RecordedEvent, Recording, Transcript};
use crate::api::{Error, EventReport, MetricsReport, TracedMessage};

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
    pub(crate) fn events(
        &self,
        limit: usize,
        node: Option<&str>,
        kind: Option<&str>,
    ) -> Result<Vec<EventReport>, Error> {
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
    pub(crate) fn step_traced(&mut self, count: u64) -> Vec<EventReport> {
        let before = self.observers.trace.total();
        let until = self.world.now.plus(STEP_TIMEOUT);
        while self.observers.trace.total() - before < count && self.world.has_event_by(until) {
            if self.is_interrupted() || !self.step_until_stop() {
                break;
            }
        }
        self.events((self.observers.trace.total() - before) as usize, None, None).unwrap_or_default()
    }

    /// Returns the messages of all operations on `key` that are still in the trace, in the order of sending.
    #[doc(hidden)]
    pub fn messages_about(&self, key: &[u8]) -> Vec<TracedMessage> {
        self.observers.trace.messages_about(&self.world, key)
    }

    /// Starts to record for the page, and for the history.
    #[doc(hidden)]
    pub fn start_recording(&mut self) {
        self.observers.history = super::history::SimHistory::enabled(&self.world);
        self.observers.recorder = Some(Box::new(Recorder::new(&self.world)));
    }

    /// Tells the recorder that the next command is no plain request of a script. It samples a long series of those.
    #[doc(hidden)]
    pub fn end_series(&mut self) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.end_series();
        }
    }

    /// Records the figures and values that a long series of requests has left out.
    #[doc(hidden)]
    pub fn record_present_state(&mut self) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.catch_up(&self.world);
        }
    }

    /// Returns the recording so far. It has no events unless [`Cluster::start_recording`] was called.
    #[doc(hidden)]
    pub fn recording(&self, title: &str) -> Recording {
        let empty = Recorder::default();
        let recorder = self.observers.recorder.as_deref().unwrap_or(&empty);
        recorder.recording(&self.world, title, self.event_hash())
    }

    /// Returns the counts of everything since the recording began.
    #[doc(hidden)]
    pub fn activity(&self) -> Activity {
        self.observers.recorder.as_deref().map(Recorder::activity).unwrap_or_default()
    }

    /// Adds a command, an answer or a part of a lesson to the transcript. `event` is called only while recording.
    #[doc(hidden)]
    pub fn narrate(&mut self, event: impl FnOnce() -> RecordedEvent) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.narrate(&self.world, event());
        }
    }

    /// Replaces the last entry of the transcript, and keeps its time.
    #[doc(hidden)]
    pub fn amend_transcript(&mut self, event: RecordedEvent) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.amend_transcript(event);
        }
    }

    /// Returns the position of the last entry of the transcript.
    #[doc(hidden)]
    pub fn transcript_position(&self) -> u64 {
        self.observers.recorder.as_deref().map_or(0, Recorder::transcript_position)
    }

    /// Returns a copy of the transcript.
    #[doc(hidden)]
    pub fn transcript(&self) -> Transcript {
        self.observers.recorder.as_deref().map(Recorder::transcript).unwrap_or_default()
    }

    /// Takes the transcript of the run that this one has replayed: the entries before position `end` and up to now.
    #[doc(hidden)]
    pub fn set_transcript(&mut self, original: Transcript, end: u64) {
        if let Some(recorder) = &mut self.observers.recorder {
            recorder.set_transcript(original, end, self.world.now);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::api::RequestOptions;
    use crate::api::recording::RecordedEvent;
    use crate::cluster::{Backing, Cluster, ClusterConfig};

    /// All puts belong to one command. The last ones fail, because no quorum is left.
    #[test]
    #[ignore = "slow"]
    fn long_command_marks_only_sampled_operations() {
        let config = ClusterConfig { nodes: 3, vnodes: 4, ..ClusterConfig::default() };
        let (mut cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        cluster.start_recording();
        for number in 0..10_100_u32 {
            if number == 10_050 {
                ["node2", "node3"].iter().for_each(|node| cluster.kill(node).unwrap());
            }
            assert_eq!(cluster.put(&number.to_le_bytes(), b"1", &RequestOptions::default()).is_ok(), number < 10_050);
        }

        let recording = cluster.recording("");
        let events = || recording.events.iter().map(|timed| &timed.event);
        let has_start = |op: &u64| events().any(|event| matches!(event, RecordedEvent::Start(it) if it.op == *op));
        let marked = Vec::from_iter(events().flat_map(|event| match event {
            RecordedEvent::Mark { ops, .. } => ops.as_slice(),
            _ => &[],
        }));
        assert!(marked.len() < 50 && marked.iter().all(|op| has_start(op)), "{marked:?}");
        assert_eq!(marked.len() as u64 + recording.header.only_counted, 50);
    }
}
