//! The readers of the world's [observations](super::world::observation).

use super::check::Checkers;
use super::record::metrics::Metrics;
use super::record::recorder::Recorder;
use super::record::trace::Trace;
use super::world::World;
use super::world::observation::{Observation, Sink};
use crate::api::workload::FaultLog;

/// Passes each observation to all readers.
#[derive(Debug, Default)]
pub(super) struct Observers {
    pub checkers: Checkers,
    pub trace: Trace,
    pub metrics: Metrics,
    /// Present while the session is recorded for the page.
    pub recorder: Option<Box<Recorder>>,
    /// Present while simulated clients run whose report has intervals.
    pub faults: Option<FaultLog>,
}

impl Sink for Observers {
    // Each caller names its observation. Inlined, the readers' `match`es fold to the few calls that it needs.
    #[cfg_attr(not(debug_assertions), inline(always))]
    fn observe(&mut self, world: &World, observation: Observation) {
        self.trace.observe(world, observation);
        self.checkers.observe(world, observation);
        self.metrics.observe(world, observation);
        if let Observation::FaultChanged { .. }
        | Observation::Partitioned(_)
        | Observation::ProcessStarted { .. }
        | Observation::ProcessEnded { .. }
        | Observation::HostRemoved(_)
        | Observation::TopologyChanged { .. } = observation
            && let Some(faults) = &mut self.faults
        {
            faults.update(world.now, world.disturbances());
        }
        if let Some(recorder) = &mut self.recorder
            && !recorder.ignores(observation)
        {
            // The recorder marks the writes that the checkers have found to be lost.
            recorder.observe(world, observation, &self.checkers.acks);
        }
    }
}
