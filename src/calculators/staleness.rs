//! Monte Carlo estimates of quorum latency and staleness: the WARS model of Bailis et al. (VLDB 2012).
//!
//! A trial draws the four [`Delays`] for each of N replicas. The write completes at the W-th smallest w + a. A read
//! asks the replicas that its [`ReadStrategy`] names, and takes the first R responses. It is fresh if one of those
//! replicas had the write when the read arrived. One trial serves all R and W and every t, because it yields the
//! earliest t at which its read is fresh.

use std::sync::{Mutex, PoisonError};

use kvsim_core::protocol::operation::WIDEN_AFTER;
use kvsim_core::types::Duration;
use kvsim_core::types::rng::{Rng, RngStreams};
use kvsim_sim::api::latency::Latency;
use kvsim_sim::cluster::Cluster;
use kvsim_sim::cluster::delays::Delays;
use serde_json::Value;

use super::distribution::{Distribution, TimeCounter};
use super::{Pool, QueryContext};
use crate::command::findings::Figure;
use crate::command::numbers::{chance, counted, grouped, significant};
use crate::command::{CommandError, Query, UsageError, latency, units};

/// The number of replicas, and how many of them answer a read and a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Quorums {
    pub n: usize,
    pub r: usize,
    pub w: usize,
}

impl Quorums {
    /// Returns all choices for `n` replicas, by R and then by W.
    pub fn all(n: usize) -> impl Iterator<Item = Quorums> {
        (1..=n).flat_map(move |r| (1..=n).map(move |w| Quorums { n, r, w }))
    }

    /// Returns true if every read quorum intersects every write quorum.
    pub fn overlap(self) -> bool {
        self.r + self.w > self.n
    }

    /// Returns how many replicas may die while reads and writes work, and no acknowledged write is lost.
    pub fn survives(self) -> usize {
        // The larger quorum must stay alive, and so must one of the W replicas that have a write.
        (self.n - self.r.max(self.w)).min(self.w - 1)
    }

    pub fn figures(self) -> Vec<Figure> {
        let columns = [("n", "N", self.n), ("r", "R", self.r), ("w", "W", self.w)];
        columns.map(|(field, heading, count)| Figure::count(field, heading, count as u64)).into()
    }
}

impl std::fmt::Display for Quorums {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "N={} R={} W={}", self.n, self.r, self.w)
    }
}

/// The replicas that a read asks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReadStrategy {
    /// All N at once, as in Dynamo and in the paper.
    All,
    /// Only R.
    Needed,
    /// R at first. After this delay, every replica that has not replied, including those already asked.
    Hedge(Duration),
}

impl ReadStrategy {
    const KVSIM: ReadStrategy = ReadStrategy::Hedge(WIDEN_AFTER);

    /// Returns the strategy of the session, which follows from its `--hedge`; without a session, kvsim's default.
    fn of(cluster: Option<&Cluster>) -> ReadStrategy {
        let Some(cluster) = cluster else { return ReadStrategy::KVSIM };
        cluster.config().resends.hedge.map_or(ReadStrategy::Needed, ReadStrategy::Hedge)
    }

    /// Reads `--reads`.
    fn read(context: &QueryContext<'_>) -> Result<ReadStrategy, UsageError> {
        let given = context.query.value("--reads", "all, needed or hedge:D (hedge:10ms)", |text| match text {
            "all" => Some(ReadStrategy::All),
            "needed" => Some(ReadStrategy::Needed),
            _ => units::duration(text.strip_prefix("hedge:")?).map(ReadStrategy::Hedge),
        })?;
        Ok(given.unwrap_or(ReadStrategy::of(context.cluster)))
    }

    /// Returns the strategy as `--reads` takes it.
    fn flag(self) -> String {
        match self {
            ReadStrategy::All => "all".to_owned(),
            ReadStrategy::Needed => "needed".to_owned(),
            ReadStrategy::Hedge(after) => format!("hedge:{}ms", after.as_micros() as f64 / 1_000.0),
        }
    }

    /// Returns the strategy as a sentence for a headline.
    pub fn sentence(self, cluster: Option<&Cluster>) -> String {
        let asked = match self {
            ReadStrategy::All => "all N replicas at once".to_owned(),
            ReadStrategy::Needed => "only R replicas".to_owned(),
            ReadStrategy::Hedge(after) => {
                format!("R replicas, and all after {} ms", after.as_micros() as f64 / 1_000.0)
            }
        };
        let own = match self {
            _ if self != ReadStrategy::of(cluster) => "",
            ReadStrategy::KVSIM => ", as in kvsim",
            _ => ", as in this session",
        };
        format!("A read asks {asked}{own} (--reads {}).", self.flag())
    }
}

/// The inputs of the model.
pub struct StalenessModel {
    pub delays: Delays,
    /// The delays as they were typed.
    pub name: String,
    pub reads: ReadStrategy,
    pub trials: u64,
    pub seed: u64,
}

impl StalenessModel {
    /// Reads `--preset`, `--latency`, `--round-trips`, `--delays`, `--reads` and `--trials`.
    pub fn read(context: &QueryContext<'_>) -> Result<StalenessModel, CommandError> {
        let query = context.query;
        let presets = format!("one of {}", Delays::PRESETS.join(", "));
        let preset = query.value("--preset", &presets, |name| Delays::preset(&name.to_ascii_lowercase()))?;
        if ["--preset", "--latency", "--round-trips"].iter().filter(|flag| query.has(flag)).count() > 1 {
            return Err(query.error("--preset, --latency and --round-trips cannot be combined", "give one").into());
        }

        let (mut delays, mut name) = if let Some((delays, name)) = preset.zip(query.text("--preset")) {
            (delays, name.to_owned())
        } else if let Some(path) = query.text("--round-trips") {
            // Charge the whole round trip to the request: two independent halves would change the distribution.
            let out = read_latency(query, &format!("file:{path}"))?;
            let back = Latency::Constant { ms: 0.0 };
            let delays = Delays { write: out.clone(), read: out, ..Delays::equal(&back) };
            (delays, format!("round trips from {path}, counted entirely on the request"))
        } else if let Some(spec) = query.text("--latency") {
            (Delays::equal(&read_latency(query, spec)?), spec.to_owned())
        } else {
            let latency = context.cluster.map_or(Latency::NETWORK, |cluster| cluster.world_view().latency().clone());
            (Delays::equal(&latency), format!("the simulated network ({latency})"))
        };

        if let Some(text) = query.text("--delays") {
            let Delays { write, ack, read, response, .. } = &mut delays;
            // Delays are removed once set, which rejects duplicates.
            let mut unset = vec![("w=", write), ("a=", ack), ("r=", read), ("s=", response)];
            for word in text.split_whitespace() {
                let Some((prefix, delay)) = unset.extract_if(.., |(prefix, _)| word.starts_with(*prefix)).next() else {
                    return context.refuse(
                        "--delays takes w=, a=, r= and s=, each once",
                        "for example --delays 'w=exp:0.2 r=const:1'",
                    );
                };
                *delay = read_latency(query, &word[prefix.len()..])?;
            }
            // `--delays` cannot override the inter-datacentre delay, so keep the preset's name if it has one.
            let is_complete = unset.is_empty() && delays.remote == Duration::ZERO;
            name = if is_complete { text.to_owned() } else { format!("{text}, otherwise {name}") };
        }

        let trials = query.count("--trials", 1_000..=1_000_000_000)?.unwrap_or(1_000_000);
        Ok(StalenessModel { delays, name, reads: ReadStrategy::read(context)?, trials, seed: context.seed })
    }

    /// Returns the inputs for JSON.
    pub fn fields(&self) -> Vec<(&'static str, Value)> {
        vec![
            ("delays", self.name.as_str().into()),
            ("reads", self.reads.flag().into()),
            ("trials", self.trials.into()),
            ("seed", self.seed.into()),
        ]
    }

    /// Describes the inputs for text output.
    pub fn remark(&self) -> String {
        let name = &self.name;
        let trials = grouped(self.trials);
        let Delays { write, ack, read, response, .. } = &self.delays;
        let measured =
            |delay: &Latency| if let Latency::Measured { times, .. } = delay { Some(times.len() as u64) } else { None };
        let caution = match [write, ack, read, response].into_iter().filter_map(measured).min() {
            Some(count @ ..10_000) => {
                format!(" Warning: a file has only {}; p99.9 needs about 10,000.", counted(count, "sample"))
            }
            _ => String::new(),
        };
        format!(
            "One-way delays: {name}. Model of Bailis et al. (VLDB 2012), {trials} trials. It assumes that all nodes \
             are up, that the coordinator is not a replica, and that no request is retried apart from a hedged read. \
             In kvsim, retries and local replicas can make requests faster.{caution}"
        )
    }

    /// Runs the trials for each number of replicas.
    pub fn predict_each(&self, replicas: &[u64], pool: &Pool) -> Result<Vec<Prediction>, CommandError> {
        replicas.iter().map(|n| self.predict(*n as usize, pool)).collect()
    }

    /// Runs the trials for `n` replicas.
    pub fn predict(&self, n: usize, pool: &Pool) -> Result<Prediction, CommandError> {
        // There are N series of reads, N of writes, and one for each R and W with R + W <= N.
        let series = 2 * n + n * (n - 1) / 2;
        let counters: Vec<_> = (0..series).map(|_| Mutex::new(TimeCounter::new())).collect();
        let counter = |index: usize| counters[index].lock().unwrap_or_else(PoisonError::into_inner);

        pool.map(&format!("trials for N={n}"), self.trials.div_ceil(PART_TRIALS) as usize, |part| {
            let mut rng = RngStreams::new(self.seed).stream(&format!("staleness {n} {part}"));
            let mut times = vec![Vec::new(); series];
            let trials = PART_TRIALS.min(self.trials - part as u64 * PART_TRIALS);
            for _ in 0..trials {
                trial(self, n, &mut rng, &mut times);
            }
            for (index, times) in times.iter().enumerate() {
                counter(index).add(times);
            }
        })?;

        let mut all = (0..series).map(|index| counter(index).distribution());
        let reads = all.by_ref().take(n).collect();
        let writes = all.by_ref().take(n).collect();
        let mut fresh_after = Vec::new();
        for quorums in Quorums::all(n) {
            // Overlapping quorums have no series. Their reads are fresh at once, which is the default distribution.
            let sampled = if quorums.overlap() { None } else { all.next() };
            fresh_after.push(sampled.unwrap_or_default());
        }
        Ok(Prediction { n, trials: self.trials, reads, writes, fresh_after })
    }
}

fn read_latency(query: &Query, spec: &str) -> Result<Latency, CommandError> {
    latency::read(spec).map_err(|error| match error {
        CommandError::Usage(UsageError::BadLatency { typed, at, expected }) => {
            let hint = "for example uniform:1,3, or file:times.txt for measured times";
            query.error(format!("'{typed}' is invalid at character {at}: expected {expected}"), hint).into()
        }
        CommandError::File { path, problem, remedy, .. } => {
            CommandError::File { path, problem, changed: "nothing was computed".to_owned(), remedy }
        }
        error => error,
    })
}

/// Appends one sample in microseconds to each series: read latency per R, write latency per W, then the earliest fresh
/// t per non-overlapping (R, W).
fn trial(model: &StalenessModel, n: usize, rng: &mut Rng, series: &mut [Vec<u64>]) {
    let delays = &model.delays;
    // Each replica has a data centre of its own, and each coordinator is in a random one of these.
    let writer_centre = rng.below(n as u64) as usize;
    let reader_centre = rng.below(n as u64) as usize;

    let mut acks = [0; MAX_REPLICAS];
    let mut responses = [[None; 2]; MAX_REPLICAS];
    for replica in 0..n {
        let mut draw = |latency: &Latency, centre| {
            latency.sample(rng).as_micros() + u64::from(centre != replica) * delays.remote.as_micros()
        };
        let written = draw(&delays.write, writer_centre);
        let leaves = draw(&delays.read, reader_centre);
        acks[replica] = written + draw(&delays.ack, writer_centre);
        let first = ReadResponse { arrives: leaves + draw(&delays.response, reader_centre), leaves, written };
        // Its earliest response if it is among the first R replicas, and if it is not.
        responses[replica] = match model.reads {
            ReadStrategy::All => [Some(first); 2],
            ReadStrategy::Needed => [Some(first), None],
            ReadStrategy::Hedge(after) => {
                let leaves = after.as_micros() + draw(&delays.read, reader_centre);
                let hedged = ReadResponse { arrives: leaves + draw(&delays.response, reader_centre), leaves, written };
                [Some(if hedged.arrives < first.arrives { hedged } else { first }), Some(hedged)]
            }
        };
    }
    acks[..n].sort_unstable();

    let mut next = 2 * n;
    let mut heard = Vec::with_capacity(n);
    for r in 1..=n {
        heard.clear();
        heard.extend((0..n).filter_map(|replica| responses[replica][usize::from(replica >= r)]));
        // Break ties by departure time. Using the write's arrival would bias the result.
        heard.sort_by_key(|response| (response.arrives, response.leaves));
        series[r - 1].push(heard[r - 1].arrives);
        series[n + r - 1].push(acks[r - 1]);

        // One response with the write makes the read fresh, so the smallest lag counts.
        let lags = heard[..r].iter().map(|response| response.written.saturating_sub(response.leaves));
        let fresh_from = lags.fold(u64::MAX, u64::min);
        // Quorums with W > N - R overlap, so they need no sample.
        for done in &acks[..n - r] {
            series[next].push(fresh_from.saturating_sub(*done));
            next += 1;
        }
    }
}

/// A replica's response to a read. Times are microseconds from the start of the read, or of the write.
#[derive(Clone, Copy)]
struct ReadResponse {
    arrives: u64,
    leaves: u64,
    /// The time at which the replica has the write.
    written: u64,
}

/// The results of the trials for one N.
pub struct Prediction {
    pub n: usize,
    trials: u64,
    /// The latencies for each R, from 1.
    pub reads: Vec<Distribution>,
    /// The latencies for each W, from 1.
    pub writes: Vec<Distribution>,
    fresh_after: Vec<Distribution>,
}

impl Prediction {
    /// Returns the results for one R and W.
    pub fn of(&self, r: usize, w: usize) -> QuorumTimes<'_> {
        QuorumTimes {
            quorums: Quorums { n: self.n, r, w },
            trials: self.trials,
            read: &self.reads[r - 1],
            write: &self.writes[w - 1],
            fresh_after: &self.fresh_after[(r - 1) * self.n + w - 1],
        }
    }

    pub fn rows(&self) -> impl Iterator<Item = QuorumTimes<'_>> {
        Quorums::all(self.n).map(|Quorums { r, w, .. }| self.of(r, w))
    }
}

/// The predicted times for one N, R and W.
#[derive(Clone, Copy)]
pub struct QuorumTimes<'a> {
    pub quorums: Quorums,
    pub trials: u64,
    pub read: &'a Distribution,
    pub write: &'a Distribution,
    /// The delay from a write's acknowledgement until reads are fresh.
    pub fresh_after: &'a Distribution,
}

impl QuorumTimes<'_> {
    /// Returns the chance of a fresh read, `within` milliseconds after a write.
    ///
    /// A sample without stale reads does not prove that none can occur. In that case the text is a lower bound, with as
    /// many nines as the trial count supports.
    pub fn fresh(&self, within: f64) -> Figure {
        let share = self.fresh_after.share_within(within);
        let text = if self.quorums.overlap() {
            "always".to_owned()
        } else if share < 0.9999 {
            chance(share)
        } else {
            let bound = match self.trials {
                30_000.. => ">99.99%",
                3_000.. => ">99.9%",
                _ => ">99%",
            };
            bound.to_owned()
        };
        Figure::new("fresh", "fresh", share, text)
    }
}

/// The quantiles shown in the latency columns.
pub const QUANTILES: [f64; 3] = [0.5, 0.99, 0.999];

/// Returns the [`QUANTILES`] of reads, then those of writes: field, heading and milliseconds.
pub fn percentiles(read: &Distribution, write: &Distribution) -> [(&'static str, &'static str, f64); 6] {
    let read = QUANTILES.map(|share| read.quantile(share));
    let write = QUANTILES.map(|share| write.quantile(share));
    [
        ("read_p50_ms", "read\np50", read[0]),
        ("read_p99_ms", "read\np99", read[1]),
        ("read_p999_ms", "read\np99.9", read[2]),
        ("write_p50_ms", "write\np50", write[0]),
        ("write_p99_ms", "write\np99", write[1]),
        ("write_p999_ms", "write\np99.9", write[2]),
    ]
}

/// Returns the bar of a latency, for a plot.
pub fn milliseconds_bar(label: String, ms: f64) -> (String, f64, String) {
    (label, ms, significant(ms) + " ms")
}

/// The largest N of the paper.
pub const MAX_REPLICAS: usize = 10;
/// A few milliseconds of work.
const PART_TRIALS: u64 = 20_000;

#[cfg(test)]
mod tests;
