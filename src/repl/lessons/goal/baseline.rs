//! The state of the cluster when an exercise began. What happened before counts for no goal.

use std::collections::{BTreeMap, BTreeSet};

use kvsim_core::types::Time;
use kvsim_sim::cluster::Cluster;

use crate::command::CommandError;
use crate::command::measures::{MEASURES, Measure, Period, Reading};
use crate::session::simulation::Simulation;

#[derive(Debug)]
pub(crate) struct Baseline {
    pub(super) time: Time,
    shape: u64,
    /// The measures that are totals, by name.
    totals: BTreeMap<&'static str, Option<f64>>,
    /// Each key with the name of each of its replicas.
    copies: BTreeSet<(Vec<u8>, String)>,
}

impl Baseline {
    /// Captures the cluster's current state.
    pub(crate) fn capture(simulation: &Simulation) -> Baseline {
        Baseline::of(simulation.cluster(), simulation.shape_hash())
    }

    /// Captures the checkpoint again if the shape has changed. `config replicas 1` replays the
    /// past, so the exercise has then begun at another time, with other totals and other copies.
    pub(crate) fn follow_shape(&mut self, simulation: &Simulation) -> Result<(), CommandError> {
        let shape = simulation.shape_hash();
        if shape != self.shape {
            *self = Baseline::of(&simulation.cluster_at_checkpoint()?, shape);
        }
        Ok(())
    }

    fn of(cluster: &Cluster, shape: u64) -> Baseline {
        let totals = MEASURES.iter().filter(|measure| measure.period == Period::Session);
        let reading = Reading::of_last_advance(cluster);
        Baseline {
            time: cluster.now(),
            shape,
            totals: totals.map(|measure| (measure.name, measure.value(&reading))).collect(),
            copies: copies(cluster),
        }
    }

    /// Returns the value of a measure, without what happened before the baseline.
    pub(super) fn since(&self, measure: &Measure, cluster: &Cluster) -> Option<f64> {
        let value = measure.value(&Reading::of_last_advance(cluster))?;
        match measure.period {
            // A total can fall, because a node forgets its cache misses when it crashes.
            Period::Session => Some((value - self.totals[measure.name]?).max(0.0)),
            Period::Clients => match cluster.inspect().workload().last_advance() {
                Some(measurement) if measurement.began < self.time => None,
                _ => Some(value),
            },
            Period::Present => Some(value),
        }
    }

    /// Returns the percentage of the baseline's copies that are on another node now.
    pub(super) fn moved(&self, cluster: &Cluster) -> f64 {
        // The copies of a key that was created after the baseline are new, but have not moved.
        let keys: BTreeSet<_> = self.copies.iter().map(|(key, _)| key).collect();
        let moved =
            copies(cluster).difference(&self.copies).filter(|(key, _)| keys.contains(key)).count();
        100.0 * moved as f64 / self.copies.len().max(1) as f64
    }
}

/// Returns each key with each of its replicas.
fn copies(cluster: &Cluster) -> BTreeSet<(Vec<u8>, String)> {
    let mut copies = BTreeSet::new();
    // Avoid `Inspector::keys`, because an interrupt would leave the key list incomplete.
    let keys = cluster.world_view().stored_keys().keys;
    for key in keys.iter() {
        let Ok(placement) = cluster.locate(key.bytes()) else { continue };
        for name in placement.replicas {
            copies.insert((key.bytes().to_vec(), name));
        }
    }
    copies
}
