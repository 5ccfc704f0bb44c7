//! Runs the trials of `compare` on the simulated cluster, which must agree with the model.
//!
//! The cluster has N data centres, each with one replica and one coordinator that has no copy. A trial writes a new key
//! through a random coordinator and reads it through a random one.

use std::collections::{BTreeMap, VecDeque};

use kvsim_core::ring::{Member, Ring};
use kvsim_core::types::rng::RngStreams;
use kvsim_core::types::{Duration, Key, Level, Levels, NodeId, Time};
use kvsim_sim::api::{Error, OpReport, RequestOptions};
use kvsim_sim::cluster::delays::Delays;
use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig, TestOptions};

use crate::calculators::distribution::{Distribution, TimeCounter, share_range};
use crate::calculators::staleness::{Prediction, QUANTILES, QuorumTimes, Quorums, StalenessModel, percentiles};
use crate::calculators::testing::with_context;

#[test]
fn cluster_matches_model() {
    let (model, prediction) = predict("lnkd-disk", 10_000);
    let later = half_life(&prediction);
    let row = prediction.of(1, 1);
    let experiment = Experiment { model: &model, row, asks_all_once: true, later, trials: PART_TRIALS };
    assert_eq!(experiment.differing_figures(), [""; 0]);
}

#[test]
#[ignore = "slow"]
fn cluster_matches_model_for_every_preset() {
    for preset in Delays::PRESETS {
        let (model, prediction) = predict(preset, 50_000);
        let later = half_life(&prediction);
        for row in prediction.rows() {
            let experiment = Experiment { model: &model, row, asks_all_once: true, later, trials: 1_000 };
            assert_eq!(experiment.differing_figures(), [""; 0], "{preset}, {}", row.quorums);
        }
    }
}

/// The model sends each request once to all replicas. The comparison must notice a cluster that does not.
#[test]
fn default_reads_and_retries_differ_from_model() {
    let (model, prediction) = predict("ymmr", 50_000);
    let row = prediction.of(1, 3);
    let experiment = Experiment { model: &model, row, asks_all_once: false, later: 0.0, trials: 2_000 };
    let differing = experiment.differing_figures();
    assert!(differing.contains(&"read_p50_ms") && differing.contains(&"write_p99_ms"), "{differing:?}");
}

/// Runs the model for three replicas. Only with `--reads all` can a cluster do exactly as the model assumes.
fn predict(preset: &str, trials: u64) -> (StalenessModel, Prediction) {
    with_context(&format!("compare --reads all --preset {preset} --trials {trials}"), |context| {
        let model = StalenessModel::read(context).unwrap();
        let prediction = model.predict(3, &context.pool).unwrap();
        (model, prediction)
    })
}

/// Returns the milliseconds after which half of the stale reads of R = W = 1 have become fresh.
fn half_life(prediction: &Prediction) -> f64 {
    let fresh_after = prediction.of(1, 1).fresh_after;
    fresh_after.quantile(fresh_after.share_within(0.0).midpoint(1.0))
}

/// Trials on the simulated cluster, for one row of a prediction.
struct Experiment<'a> {
    model: &'a StalenessModel,
    row: QuorumTimes<'a>,
    /// True if the coordinators do as the model assumes.
    asks_all_once: bool,
    /// Half of the reads start at once, the others so many milliseconds after their write.
    later: f64,
    /// A multiple of [`PART_TRIALS`].
    trials: u64,
}

/// The results of trials.
struct Measurements {
    reads: TimeCounter,
    writes: TimeCounter,
    /// The number of fresh reads among those that started at once, and among the later ones.
    fresh: [u64; 2],
}

impl Experiment<'_> {
    /// Runs the trials, and names the figures that are further from the model than chance explains.
    fn differing_figures(&self) -> Vec<&'static str> {
        let (labels, keys) = self.layout();
        let mut measured = Measurements { reads: TimeCounter::new(), writes: TimeCounter::new(), fresh: [0, 0] };
        for part in 0..self.trials / PART_TRIALS {
            self.run_part(part, &labels, &keys, &mut measured);
        }

        let latencies = percentiles(&measured.reads.distribution(), &measured.writes.distribution());
        let mut figures = Vec::from(latencies.map(|(field, _, ms)| (field, ms)));
        let [at_once, later] = measured.fresh.map(|count| count as f64 / (self.trials / 2) as f64);
        figures.extend([("fresh_at_0", at_once), ("fresh_later", later)]);

        let with_ranges = figures.into_iter().zip(self.allowed_ranges());
        let outside = with_ranges.filter(|((_, value), [low, high])| !(*low..=*high).contains(value));
        outside.map(|((field, _), _)| field).collect()
    }

    /// Returns the ranges of the percentiles of reads and of writes, then those of the two shares of fresh reads.
    fn allowed_ranges(&self) -> Vec<[f64; 2]> {
        let row = self.row;
        // The model is a sample too. The variances of both add up, as for one sample of this smaller size.
        let range = |share, size: u64| share_range(share, 1.0 / (1.0 / size as f64 + 1.0 / row.trials as f64), ERRORS);
        let time_at = |times: &Distribution, share| if share < 1.0 { times.quantile(share) } else { f64::INFINITY };

        let mut ranges = Vec::new();
        for times in [row.read, row.write] {
            ranges.extend(QUANTILES.map(|share| range(share, self.trials).map(|end| time_at(times, end))));
        }
        for ms in [0.0, self.later] {
            // Each share comes from half of the trials. Overlapping quorums must never give a stale read.
            let fresh = row.fresh_after.share_within(ms);
            ranges.push(if row.quorums.overlap() { [1.0; 2] } else { range(fresh, self.trials / 2) });
        }
        ranges
    }

    /// Returns the names of N coordinators and then N replicas, and keys that have just those replicas.
    fn layout(&self) -> (Vec<String>, Vec<Key>) {
        let n = self.row.quorums.n;
        let member = |number| Member { id: NodeId(number), label: format!("node{number}").into(), vnodes: 1 };
        let mut members: Vec<_> = (1..=2 * n as u32).map(member).collect();
        let ring = Ring::of_members(&members, n as u8);

        // All keys come from one range, so they have the same replicas. In the widest range they are found soonest.
        let widest = ring.ranges().max_by_key(|(range, _)| range.last.0 - range.first.0).map(|(_, replicas)| replicas);
        members.sort_by_key(|member| widest.is_some_and(|replicas| replicas.contains(member.id)));
        let keys = (0_u64..).filter_map(|number| Key::new(number.to_string().as_bytes()).ok());
        let keys = keys.filter(|key| Some(ring.owners(key.token())) == widest).take(PART_TRIALS as usize).collect();
        (members.iter().map(|member| member.label.to_string()).collect(), keys)
    }

    /// Opens the cluster of one part, with the model's delays.
    fn open_cluster(&self, part: u64, labels: &[String]) -> Cluster {
        let Quorums { n, r, w } = self.row.quorums;
        let level = |need| Level::ALL.into_iter().find(|level| level.need(n) == need).unwrap();
        let levels = Levels { read: level(r), write: level(w) };
        let config = ClusterConfig {
            nodes: 2 * n,
            replicas: n as u8,
            vnodes: 1,
            levels,
            seed: RngStreams::new(self.model.seed).number(&format!("measure {n} {levels} {part}")),
            timeout: TIMEOUT,
            ..ClusterConfig::default()
        };
        let test_options = TestOptions { table_shards: 1, asks_all_once: self.asks_all_once, ..TestOptions::default() };
        let (mut cluster, _) = Cluster::open_with(config, test_options, Backing::Memory, Default::default()).unwrap();
        cluster.records().keep_only_counts();

        // The labels are N coordinators and then N replicas, so each data centre gets one of each.
        let centres: Vec<_> = labels.iter().map(String::as_str).zip((0..n).cycle()).collect();
        cluster.rig().set_delays(self.model.delays.clone(), &centres).unwrap();
        cluster
    }

    /// Runs a trial for each key, all at once: simulated messages do not queue.
    fn run_part(&self, part: u64, labels: &[String], keys: &[Key], measured: &mut Measurements) {
        let n = self.row.quorums.n;
        let mut cluster = self.open_cluster(part, labels);
        let mut rng = RngStreams::new(cluster.config().seed).stream("coordinators");
        let mut via =
            || RequestOptions { via: Some(labels[rng.below(n as u64) as usize].clone()), ..Default::default() };
        let later = Duration::from_micros((self.later * 1e3).round() as u64);
        // The trial of each request that has no answer yet.
        let mut open = BTreeMap::new();
        for (trial, key) in keys.iter().enumerate() {
            open.insert(cluster.start_put(key.bytes(), b"new", &via()).unwrap(), trial);
        }

        // The trials whose write is done, each with the time of its read, the earliest first.
        let mut waiting: VecDeque<(Time, usize)> = VecDeque::new();
        while !open.is_empty() || !waiting.is_empty() {
            let next_event = cluster.world_view().next_event_at().unwrap_or(Time::NEVER);
            if let Some((at, trial)) = waiting.pop_front_if(|(at, _)| *at < next_event) {
                cluster.advance_part(at);
                open.insert(cluster.start_get(keys[trial].bytes(), &via()).unwrap(), trial);
                continue;
            }

            cluster.step();
            for (id, answer) in cluster.clients().take_answers() {
                let Some(trial) = open.remove(&id) else { continue };
                match answer {
                    Ok(OpReport::Written(report)) => {
                        measured.writes.add(&[Duration::from(report.took).as_micros()]);
                        // Even trials read at once, and odd ones later.
                        match trial % 2 {
                            0 => waiting.push_front((cluster.now(), trial)),
                            _ => waiting.push_back((cluster.now().plus(later), trial)),
                        }
                        continue;
                    }
                    Ok(OpReport::Read(ref report)) => measured.reads.add(&[Duration::from(report.took).as_micros()]),
                    Ok(OpReport::Committed(_)) => unreachable!("no trial is a transaction"),
                    Err(Error::ReadTimeout { .. }) => measured.reads.add(&[TIMEOUT.as_micros()]),
                    Err(Error::WriteTimeout { .. }) => measured.writes.add(&[TIMEOUT.as_micros()]),
                    Err(error) => panic!("{error}"),
                }
                // A request that ran out of time has shown nobody a stale value.
                let is_stale = matches!(answer, Ok(OpReport::Read(report)) if report.value.is_none());
                measured.fresh[trial % 2] += u64::from(!is_stale);
            }
        }
    }
}

/// The standard errors that a figure may be off. With 72 figures for a preset, about one seed in 200 fails by chance.
const ERRORS: f64 = 4.0;
/// Trials on one cluster.
const PART_TRIALS: u64 = 500;
const TIMEOUT: Duration = Duration::from_secs(60);
