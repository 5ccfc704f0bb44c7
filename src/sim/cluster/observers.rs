//! The consumers of the world's [observations](crate::world::observation).

use std::any::Any;
use std::fmt::Debug;

use kvsim_core::types::{Key, NodeId, Version, Violation};

use super::effects::Effects;
use super::history::SimHistory;
use super::view::WorldView;
use crate::api::CheckReport;
use crate::api::workload::FaultLog;
use crate::check::Checkers;
use crate::record::activity::ActivityLog;
use crate::record::detection::Detection;
use crate::record::leadership::Leadership;
use crate::record::metrics::Metrics;
use crate::record::recorder::Recorder;
use crate::record::storage::StorageTracer;
use crate::record::trace::Trace;
use crate::world::World;
use crate::world::observation::{Observation, Sink};

/// Passes each observation to all consumers.
#[derive(Debug, Default)]
pub(super) struct Observers {
    pub checkers: Checkers,
    pub trace: Trace,
    pub metrics: Metrics,
    pub detection: Detection,
    pub leadership: Leadership,
    /// Present in a session, whose commands wait for their [effects](super::effects).
    pub effects: Option<Effects>,
    /// Present while the session is recorded for the page.
    pub recorder: Option<Box<Recorder>>,
    /// Present while `explain` runs a request.
    pub storage: Option<Box<StorageTracer>>,
    /// Present while the prompt runs `advance` or `watch`.
    pub activity: Option<Box<ActivityLog>>,
    pub history: SimHistory,
    /// Present during a workload that reports per interval.
    pub faults: Option<FaultLog>,
    /// Present while a test or a campaign watches the cluster.
    pub outside: Option<Box<dyn Observer>>,
}

impl Sink for Observers {
    // Each caller passes a fixed variant of `Observation`. After inlining, the compiler reduces the
    // consumers' `match`es to the few calls that this variant needs.
    #[inline(always)]
    fn observe(&mut self, world: &World, observation: Observation) {
        // The trace, the checkers and the metrics see everything.
        self.trace.observe(world, observation);
        // Only an outside observer remembers which versions a node has held in the past.
        let has_held = |node, key: &Key, version| {
            self.outside.as_ref().is_some_and(|observer| observer.has_held(node, key, version))
        };
        self.checkers.observe(world, observation, &has_held);
        self.metrics.observe(world, observation);
        self.detection.observe(world, observation);
        self.leadership.observe(world, observation);

        // The optional observers. The first two need only a few kinds of observations.
        if let Observation::Receiving { .. } | Observation::Received(_) | Observation::Stepped =
            observation
            && let Some(tracer) = &mut self.storage
        {
            tracer.observe(world, observation);
        }
        if let Observation::Reported { .. } | Observation::ChangeEnded { .. } = observation
            && let Some(activity) = &mut self.activity
        {
            activity.observe(world, observation);
        }
        if let Some(effects) = &mut self.effects {
            effects.observe(world, observation);
        }
        if self.outside.is_some() {
            self.tell_outside(world, observation);
        }

        // These observations may change the list of faults that the history and the workload keep.
        if let Observation::FaultChanged { .. }
        | Observation::Partitioned(_)
        | Observation::ProcessStarted { .. }
        | Observation::ProcessEnded { .. }
        | Observation::HostRemoved(_)
        | Observation::TopologyChanged { .. } = observation
        {
            self.history.note_faults(world);
            if let Some(faults) = &mut self.faults {
                faults.update(world.now, world.disturbances());
            }
        }

        // The history begins anew after a clear. That is decided here, because a clear may take
        // effect long after its command has ended with an error.
        if let Observation::TopologyChanged { before, .. } = observation
            && before.record().cleared_before < world.topology.record().cleared_before
        {
            self.history.recorder.restart();
        }

        if let Some(recorder) = &mut self.recorder {
            // The recorder marks the writes that the checkers have found to be lost.
            recorder.observe(world, observation, &self.checkers.acks);
        }
    }
}

impl Observers {
    /// Makes the running command wait for gossip, because it has brought nodes or links back.
    pub fn expect_gossip(&mut self) {
        if let Some(effects) = &mut self.effects {
            effects.needs_gossip = true;
        }
    }

    /// Passes an observation to the outside observer, and keeps the violations that it finds.
    #[inline(never)]
    fn tell_outside(&mut self, world: &World, observation: Observation) {
        let Some(outside) = &mut self.outside else { return };
        let findings =
            outside.observe(&WorldView::new(world, &self.checkers, &self.metrics), observation);
        self.checkers.report(world, findings);
    }
}

/// A checker outside this crate. It must not affect the run.
pub trait Observer: Any + Debug + Send {
    /// Takes an observation that the cluster's own checkers have just seen. Returns the violations
    /// that it shows.
    ///
    /// The cluster keeps them with its own, so [`check`](super::Cluster::check) reports them even
    /// after the observer is gone.
    fn observe(&mut self, world: &WorldView, observation: Observation) -> Vec<Violation>;

    /// Adds its checks of the present state to the report of [`check`](super::Cluster::check).
    fn check(&self, world: &WorldView, report: &mut CheckReport);

    /// Returns true if `node` has ever held this version of `key`, or a newer one. A read may miss
    /// a version whose holders are being removed by force (KV-3), and a dead node cannot be asked.
    fn has_held(&self, node: NodeId, key: &Key, version: Version) -> bool;
}
