//! Executes the runs of a [sweep](crate::command::sweep) on all cores.
//!
//! Each thread has one cluster at a time, and keeps only its measures. The threads take the runs in
//! order, so neither the results nor the first error depend on which run ends first.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::thread;

use kvsim_core::types::Duration;
use kvsim_sim::cluster::{Cluster, ClusterConfig};

use super::CtrlC;
use crate::command::caveats::{Caveat, Caveats};
use crate::command::measures::Reading;
use crate::command::sweep::{Run, Sweep};
use crate::command::{CommandError, Milestone, ProgressFn};

/// Takes the measures of a cluster whose experiment has ended.
pub type MeasureFn<'a> = &'a mut dyn FnMut(&mut Cluster);

/// Runs an experiment for each combination and seed, and returns the runs that have finished before
/// Ctrl-C. `configs` has the configuration of each combination, with the first seed.
///
/// `experiment` gets the index of a combination and a configuration. It opens a cluster, runs its
/// commands, and passes the cluster to its last argument.
///
/// # Errors
/// The error of the first run that fails, with its values and its seed. No further run begins.
pub fn run(
    sweep: &Sweep,
    configs: &[ClusterConfig],
    interrupt: &CtrlC,
    progress: ProgressFn<'_>,
    experiment: impl Fn(usize, ClusterConfig, MeasureFn) -> Result<(), CommandError> + Sync,
) -> Result<Vec<Run>, CommandError> {
    let count = sweep.run_count();
    let next = AtomicUsize::new(0);
    let (sender, receiver) = channel();
    let mut results = BTreeMap::new();

    thread::scope(|scope| {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        for _ in 0..cores.min(count) {
            let (sender, next, experiment) = (sender.clone(), &next, &experiment);
            scope.spawn(move || {
                while let number = next.fetch_add(1, Ordering::Relaxed)
                    && number < count
                {
                    let result = run_one(sweep, configs, number, experiment);
                    // Ctrl-C may have cut this run short.
                    if interrupt.is_set() {
                        break;
                    }
                    if result.is_err() {
                        next.store(count, Ordering::Relaxed);
                    }
                    sender.send((number, result)).expect("the receiver outlives the threads");
                }
            });
        }

        drop(sender);
        progress(Milestone::Ran(0, count as u64));
        for (number, result) in receiver {
            results.insert(number, result);
            progress(Milestone::Ran(results.len() as u64, count as u64));
        }
    });

    if results.is_empty() {
        let detail = " before its first run had ended".to_owned();
        return Err(CommandError::stopped("sweep", detail));
    }
    let results: Vec<(Run, RepairPeriod)> = results.into_values().collect::<Result<_, _>>()?;
    // The script may set the period from a placeholder, so only the runs can tell if it varies.
    let periods: BTreeSet<_> = results.iter().map(|(_, period)| *period).collect();
    let finish = |(mut run, period): (Run, RepairPeriod)| {
        if period.is_some() && periods.len() > 1 {
            run.caveats.add(Caveat::RepairTiming {});
        }
        run
    };
    Ok(results.into_iter().map(finish).collect())
}

/// `None` if the nodes do not repair by themselves.
type RepairPeriod = Option<Duration>;

fn run_one(
    sweep: &Sweep,
    configs: &[ClusterConfig],
    number: usize,
    experiment: impl Fn(usize, ClusterConfig, MeasureFn) -> Result<(), CommandError>,
) -> Result<(Run, RepairPeriod), CommandError> {
    let combination = number / sweep.seeds;
    let config = &configs[combination];
    let seed = config.seed.wrapping_add((number % sweep.seeds) as u64);

    let mut run = None;
    let outcome =
        experiment(combination, ClusterConfig { seed, ..config.clone() }, &mut |cluster| {
            // The clients end as they do at the end of a script.
            cluster.finish_clients(|_| {});
            run = Some((measure(sweep, cluster, combination, seed), cluster.config().repair_every));
        });

    if let Err(error) = outcome {
        let values = sweep.describe(&sweep.combinations()[combination]);
        return Err(error.diagnostic().context(format!("with {values} and seed {seed}")).into());
    }
    Ok(run.expect("an experiment that succeeds has its cluster measured"))
}

fn measure(sweep: &Sweep, cluster: &Cluster, combination: usize, seed: u64) -> Run {
    let reading = Reading::of_whole_run(cluster);
    let results = sweep.measures().iter().map(|measure| measure.value(&reading)).collect();
    let mut caveats = Caveats::of_run(cluster);
    let ClusterConfig { replicas, capacity, .. } = *cluster.config();
    if cluster.world_view().all_nodes_ever().count() > usize::from(replicas) {
        caveats.add(Caveat::OneRing { has_capacity: capacity.is_some() });
    }
    Run { combination, seed, results, caveats }
}
