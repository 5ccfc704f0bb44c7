//! Executes the runs of a [sweep](crate::command::sweep) on all cores.
//!
//! Each thread has one cluster at a time, and keeps only its measures. The threads take the runs in
//! order, so neither the results nor the first error depend on which run ends first.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::channel;
use std::thread;

use kvsim_sim::cluster::{Cluster, ClusterConfig};

use super::CtrlC;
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
    results.into_values().collect()
}

fn run_one(
    sweep: &Sweep,
    configs: &[ClusterConfig],
    number: usize,
    experiment: impl Fn(usize, ClusterConfig, MeasureFn) -> Result<(), CommandError>,
) -> Result<Run, CommandError> {
    let combination = number / sweep.seeds;
    let config = &configs[combination];
    let seed = config.seed.wrapping_add((number % sweep.seeds) as u64);

    let mut run = None;
    let outcome =
        experiment(combination, ClusterConfig { seed, ..config.clone() }, &mut |cluster| {
            // The clients end as they do at the end of a script.
            cluster.finish_clients(|_| {});
            run = Some(measure(sweep, cluster, combination, seed));
        });

    if let Err(error) = outcome {
        let values = sweep.describe(&sweep.combinations()[combination]);
        return Err(error.diagnostic().context(format!("with {values} and seed {seed}")).into());
    }
    Ok(run.expect("an experiment that succeeds has its cluster measured"))
}

fn measure(sweep: &Sweep, cluster: &Cluster, combination: usize, seed: u64) -> Run {
    let reading = Reading::of_whole_run(cluster);
    let nodes = cluster.world_view().all_nodes_ever().count();
    Run {
        combination,
        seed,
        results: sweep.measures().iter().map(|measure| measure.value(&reading)).collect(),
        depends_on_ring: nodes > usize::from(cluster.config().replicas),
        has_unmeasured_clients: cluster.inspect().workload().is_unmeasured(cluster.now()),
        has_uncounted_losses: cluster.inspect().has_uncounted_losses(),
        has_filling_caches: reading.has_filling_caches(),
    }
}
