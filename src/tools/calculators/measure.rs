//! `compare --measure`: the trials of the model on the simulated cluster.
//!
//! The cluster has N data centres, each with one replica and one coordinator that has no copy. A trial writes a new key through
//! a random coordinator and reads it through a random one. The trials run twice: with coordinators that do as the model assumes,
//! where the figures must agree, and with kvsim's own.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Mutex, PoisonError};

use super::distribution::{Distribution, TimeCounter, share_range};
use super::staleness::{QUANTILES, QuorumTimes, Quorums, StalenessModel, milliseconds_bar, percentiles};
use super::{Pool, QueryContext, bar_plot, table};
use crate::api::{Error, OpReport, RequestOptions};
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::command::CommandError;
use crate::command::findings::{Figure, Findings};
use crate::command::numbers::{chance, grouped, significant, timespan};
use crate::protocol::operation::{RETRY_EVERY, WIDEN_AFTER};
use crate::ring::{Member, Ring};
use crate::types::rng::RngStreams;
use crate::types::{Key, Level, Levels, MAX_COPIES, NodeId, Time};

/// Measures the rows of a prediction, and adds the results to its findings.
pub fn add(
    context: &QueryContext<'_>,
    model: &StalenessModel,
    rows: &[QuorumTimes<'_>],
    within: Option<f64>,
    findings: &mut Findings,
) -> Result<(), CommandError> {
    if rows.iter().any(|row| row.quorums.n > MAX_COPIES) {
        return context.refuse(format!("a cluster has at most {MAX_COPIES} replicas"), "remove --measure");
    }
    let slowest = rows.iter().flat_map(|row| [row.read, row.write]).map(|times| times.quantile(0.999));
    if slowest.chain(within).any(|ms| ms > MAX_MS) {
        return context.refuse("--measure supports times up to 10 s", "use shorter times or remove --measure");
    }

    // Without --within, the later read comes when half of the stalest row's stale reads have become fresh.
    let half_life = |row: &QuorumTimes<'_>| row.fresh_after.quantile(row.fresh_after.share_within(0.0).midpoint(1.0));
    let later = within.or(rows.iter().find(|row| !row.quorums.overlap()).map(half_life)).unwrap_or(0.0).min(MAX_MS);
    let trials = (model.trials / 50).next_multiple_of(PART_TRIALS);

    let title = format!("Model and simulated cluster, {} writes and reads per row:", grouped(trials));
    let mut table = table("measured", &title, 4, Vec::new());
    let mut differing = Vec::new();
    let mut bars = Vec::new();
    for row in rows {
        // A cluster takes consistency levels, and not every R and W has one.
        let Some(levels) = levels(row.quorums) else { continue };
        let run = |asks_all_once| {
            Experiment { model, n: row.quorums.n, levels, asks_all_once, later, trials }.run(&context.pool)
        };
        let cluster = run(true)?;
        let kvsim = run(false)?;

        // Only the cluster that does as the model assumes has to agree with it.
        let ranges = allowed_ranges(row, later, trials);
        let outside = outside(&cluster, &ranges);
        differing.extend(outside.iter().map(|field| format!("{field} of {}", row.quorums)));

        let predicted = summary(row.read, row.write, [0.0, later].map(|ms| row.fresh_after.share_within(ms)));
        let range_ends = |side: usize| -> Vec<MeasuredFigure> {
            predicted.iter().zip(&ranges).map(|(one, range)| MeasuredFigure { value: range[side], ..*one }).collect()
        };
        let (low, high) = (range_ends(0), range_ends(1));
        let lines = [("model", &predicted), ("low", &low), ("high", &high), ("cluster", &cluster), ("kvsim", &kvsim)];
        for (source, figures) in lines {
            table.rows.push(table_row(row.quorums, source, figures));
            if row.quorums.r == row.quorums.w && !["low", "high"].contains(&source) {
                bars.push(milliseconds_bar(format!("{} {source}", row.quorums), figures[1].value));
            }
        }
    }

    findings.has_failed = !differing.is_empty();
    if differing.is_empty() {
        findings.headline += " Under the model's assumptions, the simulated cluster agrees with the model.";
    } else {
        findings.headline += &format!(" The simulated cluster differs from the model in {}.", differing.join(", "));
    }
    let agrees = differing.is_empty().into();
    findings.fields.extend([("agrees", agrees), ("measured_trials", trials.into()), ("later_ms", later.into())]);
    findings.tables.push(table);
    findings.plots.insert(0, bar_plot("reads at p99", bars, None));
    findings.remarks.extend(remarks(later));
    Ok(())
}

/// Returns the cells of the figures from one source.
fn table_row(quorums: Quorums, source: &str, figures: &[MeasuredFigure]) -> Vec<Figure> {
    let mut cells = quorums.figures();
    // People see N, R and W only in the first row of a group. JSON keeps the values in every row.
    if source != "model" {
        for cell in &mut cells {
            cell.text.clear();
        }
    }
    cells.push(Figure::words("source", "source", source));
    cells.extend(figures.iter().map(MeasuredFigure::cell));
    cells
}

fn remarks(later: f64) -> [String; 4] {
    let widen = timespan(WIDEN_AFTER);
    let retry = timespan(RETRY_EVERY);
    [
        format!(
            "low, high: the model minus and plus {ERRORS} standard errors. later: fresh reads {later} ms after the \
             write (--within)."
        ),
        "cluster: the coordinator is not a replica and sends each request once to all N replicas, as in the model. \
         These figures must lie between low and high."
            .to_owned(),
        format!(
            "kvsim: the same cluster with kvsim's default behaviour. A read asks R replicas, and any others after \
             {widen}. A quorum read repairs stale replicas before it returns."
        ),
        format!(
            "kvsim also resends a request after {retry}, within its budget. This shortens the tail, because delays are \
             independent."
        ),
    ]
}

fn levels(Quorums { n, r, w }: Quorums) -> Option<Levels> {
    let level = |need| Level::ALL.into_iter().find(|level| level.need(n) == need);
    Some(Levels { read: level(r)?, write: level(w)? })
}

/// A percentile in milliseconds, or a share of fresh reads.
#[derive(Clone, Copy)]
pub struct MeasuredFigure {
    pub field: &'static str,
    heading: &'static str,
    pub value: f64,
}

impl MeasuredFigure {
    fn cell(&self) -> Figure {
        let text = match self.value {
            f64::INFINITY => "inf".to_owned(),
            ms if self.field.ends_with("_ms") => significant(ms),
            share => chance(share),
        };
        Figure::new(self.field, self.heading, self.value, text)
    }
}

fn summary(read: &Distribution, write: &Distribution, [at_once, later]: [f64; 2]) -> Vec<MeasuredFigure> {
    let fresh = [("fresh_at_0", "fresh\nat once", at_once), ("fresh_later", "later", later)];
    let all = percentiles(read, write).into_iter().chain(fresh);
    all.map(|(field, heading, value)| MeasuredFigure { field, heading, value }).collect()
}

/// Returns for each figure of a [`summary`] the range in which chance leaves it, given the sizes of both samples.
pub fn allowed_ranges(row: &QuorumTimes<'_>, later: f64, measured: u64) -> Vec<[f64; 2]> {
    // The model is a sample too. The variances of both add up, as for one sample of this smaller size.
    let range = |share, size: u64| share_range(share, 1.0 / (1.0 / size as f64 + 1.0 / row.trials as f64), ERRORS);
    let ends = |times: &Distribution, share| if share < 1.0 { times.quantile(share) } else { f64::INFINITY };
    let times = [row.read, row.write].map(|times| QUANTILES.map(|at| range(at, measured).map(|end| ends(times, end))));
    // Each share of fresh reads comes from half of the trials. Overlapping quorums must never give a stale read.
    let fresh =
        |ms| if row.quorums.overlap() { [1.0; 2] } else { range(row.fresh_after.share_within(ms), measured / 2) };
    times.into_iter().flatten().chain([0.0, later].map(fresh)).collect()
}

/// Returns the fields of the figures that are not in their ranges.
pub fn outside(figures: &[MeasuredFigure], ranges: &[[f64; 2]]) -> Vec<&'static str> {
    let outside = figures.iter().zip(ranges).filter(|(figure, [low, high])| !(*low..=*high).contains(&figure.value));
    outside.map(|(figure, _)| figure.field).collect()
}

/// Trials on the simulated cluster.
pub struct Experiment<'a> {
    pub model: &'a StalenessModel,
    pub n: usize,
    pub levels: Levels,
    pub asks_all_once: bool,
    /// Half of the reads start at once, the others so many milliseconds after their write.
    pub later: f64,
    /// A multiple of [`PART_TRIALS`].
    pub trials: u64,
}

impl Experiment<'_> {
    pub fn run(&self, pool: &Pool) -> Result<Vec<MeasuredFigure>, CommandError> {
        let (labels, keys) = self.layout();
        let counters = Mutex::new([TimeCounter::new(), TimeCounter::new()]);
        let label = format!("cluster, N={}, {}", self.n, self.levels);

        let parts = pool.map(&label, (self.trials / PART_TRIALS) as usize, |part| {
            let (times, fresh) = self.run_part(part, &labels, &keys)?;
            let mut counters = counters.lock().unwrap_or_else(PoisonError::into_inner);
            for (counter, times) in counters.iter_mut().zip(&times) {
                counter.add(times);
            }
            Ok(fresh)
        })?;
        let parts = parts.into_iter().collect::<Result<Vec<_>, Error>>()?;

        let fresh =
            [0, 1].map(|half| parts.iter().map(|fresh| fresh[half]).sum::<u64>() as f64 / (self.trials / 2) as f64);
        let [reads, writes] = counters.into_inner().unwrap_or_else(PoisonError::into_inner);
        Ok(summary(&reads.distribution(), &writes.distribution(), fresh))
    }

    /// Returns the names of N coordinators and then N replicas, and keys that have just those replicas.
    fn layout(&self) -> (Vec<String>, Vec<Key>) {
        let member = |number| Member { id: NodeId(number), label: format!("node{number}").into(), vnodes: 1 };
        let mut members: Vec<_> = (1..=2 * self.n as u32).map(member).collect();
        let ring = Ring::new(&members, self.n as u8);

        // All keys come from one range, so they have the same replicas. In the widest range they are found soonest.
        let widest = ring.ranges().max_by_key(|(range, _)| range.last.0 - range.first.0).map(|(_, replicas)| replicas);
        members.sort_by_key(|member| widest.is_some_and(|replicas| replicas.contains(member.id)));
        let keys = (0_u64..).filter_map(|number| Key::new(number.to_string().as_bytes()).ok());
        let keys = keys.filter(|key| Some(ring.owners(key.token())) == widest).take(PART_TRIALS as usize).collect();
        (members.iter().map(|member| member.label.to_string()).collect(), keys)
    }

    /// Runs a trial for each key, all at once: simulated messages do not queue. Returns the microseconds of the reads and the
    /// writes, and the number of fresh reads in each half.
    fn run_part(&self, part: usize, labels: &[String], keys: &[Key]) -> Result<([Vec<u64>; 2], [u64; 2]), Error> {
        let Experiment { n, levels, asks_all_once, .. } = *self;
        let seed = RngStreams::new(self.model.seed).number(&format!("measure {n} {levels} {part}"));
        let shape =
            ClusterConfig { nodes: 2 * n, replicas: n as u8, vnodes: 1, table_shards: 1, ..ClusterConfig::default() };
        let (mut cluster, _) =
            Cluster::open(ClusterConfig { levels, seed, timeout: TIMEOUT, asks_all_once, ..shape }, Backing::Memory)?;
        cluster.keep_only_counts();
        // The labels are N coordinators and then N replicas, so each data centre gets one of each.
        let centres: Vec<_> = labels.iter().map(String::as_str).zip((0..n).cycle()).collect();
        cluster.set_delays(self.model.delays.clone(), &centres)?;

        let mut rng = RngStreams::new(seed).stream("coordinators");
        let mut via =
            || RequestOptions { via: Some(labels[rng.below(n as u64) as usize].clone()), ..Default::default() };
        let later = Time((self.later * 1e3).round() as u64);
        // The trial of each request that has no answer yet.
        let mut open = BTreeMap::new();
        for (trial, key) in keys.iter().enumerate() {
            open.insert(cluster.start_put(key.bytes(), b"new", &via())?, trial);
        }

        // The trials whose write is done, each with the time of its read, the earliest first.
        let mut waiting: VecDeque<(Time, usize)> = VecDeque::new();
        let mut reads = Vec::new();
        let mut writes = Vec::new();
        let mut fresh = [0, 0];
        while !open.is_empty() || !waiting.is_empty() {
            let next_event = cluster.world().next_event_at().unwrap_or(Time::NEVER);
            if let Some((at, trial)) = waiting.pop_front_if(|(at, _)| *at < next_event) {
                cluster.advance_part(at);
                open.insert(cluster.start_get(keys[trial].bytes(), &via())?, trial);
                continue;
            }

            cluster.step();
            for (id, answer) in cluster.take_answers(|_| true) {
                let Some(trial) = open.remove(&id) else { continue };
                match answer {
                    Ok(OpReport::Written(report)) => {
                        writes.push(report.took.0);
                        // Even trials read at once, and odd ones later.
                        match trial % 2 {
                            0 => waiting.push_front((cluster.now(), trial)),
                            _ => waiting.push_back((cluster.now().plus(later), trial)),
                        }
                        continue;
                    }
                    Ok(OpReport::Read(ref report)) => reads.push(report.took.0),
                    Ok(OpReport::Committed(_)) => unreachable!("no trial is a transaction"),
                    Err(Error::ReadTimeout { .. }) => reads.push(TIMEOUT.0),
                    Err(Error::WriteTimeout { .. }) => writes.push(TIMEOUT.0),
                    Err(error) => return Err(error),
                }
                // A request that ran out of time has shown nobody a stale value.
                let is_stale = matches!(answer, Ok(OpReport::Read(report)) if report.value.is_none());
                fresh[trial % 2] += u64::from(!is_stale);
            }
        }
        Ok(([reads, writes], fresh))
    }
}

/// With 72 figures for N=3, about one run in 200 differs by chance.
const ERRORS: f64 = 4.0;
/// Trials on one cluster.
const PART_TRIALS: u64 = 500;
/// The longest p99.9 that is measured: idle virtual time costs real time too.
const MAX_MS: f64 = 10_000.0;
const TIMEOUT: Time = Time(60 * Time::SECOND.0);
