//! Published figures on latency and staleness.
//!
//! The sizes of the samples and the steps of t are those of the paper and of its scripts, in the repository
//! `pbailis/pbs-vldb-historical-paper-material`.

use super::Claim;
use crate::answers::QueryContext;
use crate::answers::distribution::Distribution;
use crate::answers::measure::Experiment;
use crate::answers::staleness::{ReadStrategy, StalenessModel};
use crate::command::render::significant;
use crate::command::{CommandError, latency};
use crate::sim::delays::Delays;
use crate::types::{Level, Levels};

/// The rows of Table 4, as R and W. N is 3.
const QUORUMS: [(usize, usize); 6] = [(1, 1), (1, 2), (2, 1), (2, 2), (3, 1), (1, 3)];

/// Table 4: the preset, a title, the step of t, and for each row read, write and t. All times are in milliseconds.
#[rustfmt::skip]
const TABLE: [(&str, &str, f64, [&str; 6]); 4] = [
    ("lnkd-ssd", "PBS, LNKD-SSD (Bailis et al. 2012, Table 4, N=3, ms)", 0.01,
        ["0.66 0.66 1.85", "0.66 1.63 1.79", "1.63 0.65 0.00", "1.62 1.64 0.00", "4.14 0.65", "0.65 4.09"]),
    ("lnkd-disk", "PBS, LNKD-DISK (Bailis et al. 2012, Table 4, N=3, ms)", 0.1,
        ["0.66 10.99 45.5", "0.65 20.97 43.3", "1.63 10.9 13.6", "1.64 20.96 0.0", "4.12 10.89", "0.65 112.65"]),
    ("ymmr", "PBS, YMMR (Bailis et al. 2012, Table 4, N=3, ms)", 1.0,
        ["5.58 10.83 1364", "5.61 427.12 1352", "32.6 10.73 202", "33.18 428.11", "219.27 10.79", "5.63 1870.86"]),
    ("wan", "PBS, WAN (Bailis et al. 2012, Table 4, N=3, ms)", 0.1,
        ["3.4 55.12 113.0", "3.4 167.64 0.0", "151.3 56.36 30.2", "151.31 167.72", "153.86 55.19", "3.44 241.55"]),
];

/// Fresh reads with R = W = 1, from the paper's text: the preset, t in milliseconds, and the share.
const FRESH: [(&str, f64, &str); 5] = [
    ("lnkd-ssd", 0.0, "97.4 %"),
    ("lnkd-disk", 0.0, "43.9 %"),
    ("lnkd-disk", 10.0, "92.5 %"),
    ("ymmr", 0.0, "89.3 %"),
    ("wan", 0.0, "33 %"),
];

const FRESH_SOURCE: &str = "PBS, fresh reads (Bailis et al. 2012, section 5.6, N=3 R=1 W=1)";
/// The w of YMMR in the authors' `Simulator.java`.
const YMMR_WRITE: &str = "mix:93.9%pareto:3,3.5+6.1%exp:0.0028";
const MISPRINT: &str = "The paper prints Pareto(3, 3.35) for the writes of YMMR, as the preset has it. The authors' program has 3.5, and so have all YMMR figures here.";
const BIAS: &str = "t is the time until 99.9 % of reads are fresh. The printed t is too low: the authors raised t in steps, and stopped at the first step where a new sample of 50,000 trials was 99.9 % fresh. Ours is the mean result of that search; the true t stands beside it.";

pub fn staleness(context: &QueryContext<'_>) -> Result<Vec<Claim>, CommandError> {
    let (mut claims, mut fresh_claims) = (Vec::new(), Vec::new());
    for (name, source, step, rows) in TABLE {
        let Some(mut delays) = Delays::preset(name) else { unreachable!("{name} is a preset") };
        let mut misprint = "";
        if name == "ymmr" {
            (delays.write, misprint) = (latency::read(YMMR_WRITE)?, MISPRINT);
        }
        let model = StalenessModel {
            delays,
            name: name.to_owned(),
            reads: ReadStrategy::All,
            trials: OUR_TRIALS,
            seed: context.seed,
        };
        let prediction = model.predict(3, &context.pool)?;
        for ((r, w), row) in QUORUMS.into_iter().zip(rows) {
            let times = prediction.of(r, w);
            let true_t = times.fresh_after.quantile(0.999);
            let (t, remark) =
                if true_t > 0.0 { (format!("t (true: {})", significant(true_t)), BIAS) } else { ("t".to_owned(), "") };
            let ours = [
                ("read p99.9", p999(times.read), ""),
                ("write p99.9", p999(times.write), misprint),
                (&t, stepwise_search(times.fresh_after, step), remark),
            ];
            for (published, (what, ours, remark)) in row.split(' ').zip(ours) {
                claims.push(Claim::sampled(source, &format!("R={r} W={w} {what}"), published, ours).remark(remark));
            }
        }
        for (_, later, published) in FRESH.into_iter().filter(|(preset, ..)| *preset == name) {
            let ours = prediction.of(1, 1).fresh_after.share_within(later);
            let (what, error) =
                (format!("{} after {later} ms", name.to_uppercase()), (ours * (1.0 - ours) / FRESH_TRIALS).sqrt());
            let claim = Claim::sampled(FRESH_SOURCE, &what, published, (ours, error)).remark(misprint);
            fresh_claims.push(claim.clone());
            if name.starts_with("lnkd") && later == 0.0 {
                let levels = Levels::both(Level::One);
                let measured = Experiment { model: &model, n: 3, levels, asks_all_once: true, later, trials: 200_000 }
                    .run(&context.pool)?;
                let halves = measured.iter().filter(|figure| figure.field.starts_with("fresh"));
                fresh_claims.push(Claim {
                    ours: halves.map(|half| half.value / 2.0).sum(),
                    method: "cluster",
                    ..claim
                });
            }
        }
    }
    Ok([claims, fresh_claims].concat())
}

/// Returns the 99.9th percentile, and its standard error in the paper's sample.
fn p999(times: &Distribution) -> (f64, f64) {
    let error = (0.999 * 0.001 / LATENCY_TRIALS).sqrt();
    (times.quantile(0.999), (times.quantile(0.999 + 3.0 * error) - times.quantile(0.999 - 3.0 * error)) / 6.0)
}

/// Returns the mean and the standard deviation of the t at which the authors' search stops.
pub fn stepwise_search(fresh_after: &Distribution, step: f64) -> (f64, f64) {
    let (mut goes_on, mut mean, mut mean_square, mut t) = (1.0, 0.0, 0.0, 0.0);
    while goes_on > 1e-12 {
        // The number of stale reads in a sample has a Poisson distribution.
        let expected = SEARCH_TRIALS * (1.0 - fresh_after.share_within(t));
        let (mut term, mut stops) = (libm::exp(-expected), 0.0);
        for stale in 0..=(SEARCH_TRIALS / 1_000.0) as u32 {
            stops += term;
            term *= expected / f64::from(stale + 1);
        }
        mean += goes_on * stops * t;
        mean_square += goes_on * stops * t * t;
        goes_on *= 1.0 - stops;
        t += step;
    }
    (mean, f64::max(mean_square - mean * mean, 0.0).sqrt())
}

pub fn tail_at_scale() -> Vec<Claim> {
    let source = "The Tail at Scale (Dean and Barroso 2013, 100 servers, 1 % of answers slow)";
    vec![Claim::formula(source, "slow requests", "63 %", 1.0 - libm::pow(0.99, 100.0))]
}

/// The paper's samples.
const LATENCY_TRIALS: f64 = 1e6;
const SEARCH_TRIALS: f64 = 50_000.0;
const FRESH_TRIALS: f64 = 100_000.0;
/// Our error is a third of the paper's.
const OUR_TRIALS: u64 = 10_000_000;
