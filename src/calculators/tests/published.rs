//! Computes published figures again, with the code of `compare` and `balance`.
//!
//! Our figures are samples too. A figure near its tolerance may therefore fail if the random numbers change.

use std::collections::BTreeSet;

use kvsim_sim::cluster::delays::Delays;

use crate::calculators::balance::random_rings::{INTERVAL, RandomRings, quantile, spread};
use crate::calculators::distribution::Distribution;
use crate::calculators::layout::NodeLayout;
use crate::calculators::staleness::{Prediction, ReadStrategy, StalenessModel};
use crate::calculators::testing::with_seed;
use crate::command::latency;

#[test]
fn small_samples_match_published_figures() {
    assert_reproduced(&pbs_figures("lnkd-disk", 20_000));
    assert_reproduced(&jump_hash_figures(10));
}

#[test]
#[ignore = "slow"]
fn balance_reproduces_jump_hash() {
    let figures = jump_hash_figures(500);
    assert_reproduced(&figures);
    assert!(figures.iter().any(PublishedFigure::notices_five_percent), "the tolerances are too wide");
}

mod long {
    use super::*;

    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn compare_reproduces_pbs() {
        for preset in Delays::PRESETS {
            let figures = pbs_figures(preset, MANY_TRIALS);
            assert_reproduced(&figures);
            assert!(figures.iter().any(PublishedFigure::notices_five_percent), "{preset}: the tolerances are too wide");
        }
    }

    /// Table 4 of Bailis et al. also prints the time until 99.9 % of reads are fresh. `compare` gives more, and the guide
    /// says why: the authors raised t in steps, and stopped at the first step where a new sample was 99.9 % fresh.
    #[test]
    #[ignore = "long: .ci/run-long has it"]
    fn early_stop_explains_the_published_times() {
        let prediction = predict("lnkd-disk", MANY_TRIALS);
        for (r, w, printed) in [(1, 1, "45.5"), (1, 2, "43.3"), (2, 1, "13.6")] {
            let fresh_after = prediction.of(r, w).fresh_after;
            let figure = PublishedFigure::new(format!("R={r} W={w}"), printed, stepwise_search(fresh_after, 0.1));
            assert!(figure.agrees_with(figure.ours) && figure.ours < fresh_after.quantile(0.999), "{figure:?}");
        }
    }
}

#[test]
fn five_percent_deviation_fails() {
    let figure = PublishedFigure::new(String::new(), "0.63", (0.634, 0.0));
    assert!(figure.agrees_with(figure.ours) && figure.notices_five_percent());
    assert!(!figure.agrees_with(f64::NAN));
}

#[test]
fn tolerance_covers_sampling_and_rounding() {
    for (printed, standard_error, tolerance) in [("45.5", 1.0, 3.05), ("202", 0.0, 0.5), ("0.9999", 0.0, 5e-5)] {
        let figure = PublishedFigure::new(String::new(), printed, (0.0, standard_error));
        assert!((figure.tolerance() / tolerance - 1.0).abs() < 1e-9, "{printed}");
    }
}

#[track_caller]
fn assert_reproduced(figures: &[PublishedFigure]) {
    let differing = Vec::from_iter(figures.iter().filter(|figure| !figure.agrees_with(figure.ours)));
    assert!(differing.is_empty(), "{differing:#?}");

    let distinct = BTreeSet::from_iter(figures.iter().map(|figure| figure.ours.to_bits()));
    assert_eq!(distinct.len(), figures.len(), "a figure is compared twice: {figures:#?}");
}

/// A figure of a paper, beside ours.
#[derive(Debug)]
struct PublishedFigure {
    #[expect(dead_code, reason = "a failed assertion prints it")]
    what: String,
    /// With the digits that the paper prints.
    printed: &'static str,
    ours: f64,
    /// The standard error of the difference between the two.
    standard_error: f64,
}

impl PublishedFigure {
    fn new(what: String, printed: &'static str, (ours, standard_error): (f64, f64)) -> PublishedFigure {
        PublishedFigure { what, printed, ours, standard_error }
    }

    /// Returns three standard errors, plus half of the last printed digit.
    fn tolerance(&self) -> f64 {
        let decimals = self.printed.split_once('.').map_or(0, |(_, fraction)| fraction.len());
        3.0 * self.standard_error + 0.5 / libm::exp10(decimals as f64)
    }

    fn agrees_with(&self, value: f64) -> bool {
        (value - self.printed.parse::<f64>().unwrap()).abs() <= self.tolerance()
    }

    /// Returns true if our figure would fail if it were 5 % lower, and also if it were 5 % higher.
    fn notices_five_percent(&self) -> bool {
        !self.agrees_with(self.ours * 0.95) && !self.agrees_with(self.ours * 1.05)
    }
}

/// Returns the size of one sample that has the variance of these two together.
fn combined_size(one: f64, other: f64) -> f64 {
    1.0 / (1.0 / one + 1.0 / other)
}

/// Table 4 of Bailis et al., "Probabilistically Bounded Staleness" (VLDB 2012), for N=3: the preset, the read p99.9 for
/// each R, and the write p99.9 for each W, in milliseconds. The table repeats these figures from row to row; each is
/// taken from its first row. LNKD-DISK has the reads of LNKD-SSD.
const PBS_LATENCIES: [(&str, &[&str], [&str; 3]); 4] = [
    ("lnkd-ssd", &["0.66", "1.63", "4.14"], ["0.66", "1.63", "4.09"]),
    ("lnkd-disk", &[], ["10.99", "20.97", "112.65"]),
    ("ymmr", &["5.58", "32.6", "219.27"], ["10.83", "427.12", "1870.86"]),
    ("wan", &["3.4", "151.3", "153.86"], ["55.12", "167.64", "241.55"]),
];

/// Fresh reads with R = W = 1, from section 5.6: the preset, t in milliseconds, and the share.
const PBS_FRESH_READS: [(&str, f64, &str); 5] = [
    ("lnkd-ssd", 0.0, "0.974"),
    ("lnkd-disk", 0.0, "0.439"),
    ("lnkd-disk", 10.0, "0.925"),
    ("ymmr", 0.0, "0.893"),
    ("wan", 0.0, "0.33"),
];

/// The paper's samples, from its text and from its scripts in the repository
/// `pbailis/pbs-vldb-historical-paper-material`.
const PBS_LATENCY_TRIALS: f64 = 1e6;
const PBS_FRESH_TRIALS: f64 = 100_000.0;
const PBS_SEARCH_TRIALS: f64 = 50_000.0;
/// Our error is then a third of the paper's.
const MANY_TRIALS: u64 = 10_000_000;

fn pbs_figures(preset: &str, trials: u64) -> Vec<PublishedFigure> {
    let prediction = predict(preset, trials);
    let (_, reads, writes) = PBS_LATENCIES.into_iter().find(|(name, ..)| *name == preset).unwrap();

    let mut figures = Vec::new();
    let size = combined_size(PBS_LATENCY_TRIALS, trials as f64);
    for ((r, printed), times) in (1..).zip(reads).zip(&prediction.reads) {
        figures.push(PublishedFigure::new(format!("{preset}: R={r} read p99.9"), printed, p999(times, size)));
    }
    for ((w, printed), times) in (1..).zip(writes).zip(&prediction.writes) {
        figures.push(PublishedFigure::new(format!("{preset}: W={w} write p99.9"), printed, p999(times, size)));
    }

    let size = combined_size(PBS_FRESH_TRIALS, trials as f64);
    for (_, later, printed) in PBS_FRESH_READS.into_iter().filter(|(name, ..)| *name == preset) {
        let ours = prediction.of(1, 1).fresh_after.share_within(later);
        let error = (ours * (1.0 - ours) / size).sqrt();
        figures.push(PublishedFigure::new(format!("{preset}: fresh after {later} ms"), printed, (ours, error)));
    }
    figures
}

/// Runs `compare --reads all` with the delays that the authors' program has for a preset.
fn predict(preset: &str, trials: u64) -> Prediction {
    let mut delays = Delays::preset(preset).unwrap();
    if preset == "ymmr" {
        // The paper and the preset have Pareto(3, 3.35). The figures come from `Simulator.java`, which has 3.5.
        delays.write = latency::read("mix:93.9%pareto:3,3.5+6.1%exp:0.0028").unwrap();
    }
    let model = StalenessModel { delays, name: preset.to_owned(), reads: ReadStrategy::All, trials, seed: 1 };
    with_seed(1, |context| model.predict(3, &context.pool)).unwrap()
}

/// Returns the 99.9th percentile, and its standard error in a sample of `size`.
fn p999(times: &Distribution, size: f64) -> (f64, f64) {
    let share_error = (0.999 * 0.001 / size).sqrt();
    // Three standard errors of the share to each side span six of the time.
    let high = times.quantile(0.999 + 3.0 * share_error);
    let low = times.quantile(0.999 - 3.0 * share_error);
    (times.quantile(0.999), (high - low) / 6.0)
}

/// Returns the mean and the standard deviation of the t at which the authors' search stops.
fn stepwise_search(fresh_after: &Distribution, step: f64) -> (f64, f64) {
    let (mut goes_on, mut mean, mut mean_square, mut t) = (1.0, 0.0, 0.0, 0.0);
    while goes_on > 1e-12 {
        // The number of stale reads in a sample has a Poisson distribution.
        let expected = PBS_SEARCH_TRIALS * (1.0 - fresh_after.share_within(t));
        let (mut term, mut stops) = (libm::exp(-expected), 0.0);
        for stale in 0..=(PBS_SEARCH_TRIALS / 1_000.0) as u32 {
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

/// Figure 2 of Lamping and Veach, "A Fast, Minimal Memory, Consistent Hash Algorithm" (2014): the virtual nodes, the
/// standard deviation of the loads, and the interval that holds 99 % of them.
const JUMP_HASH_LOADS: [(u64, &str, [&str; 2]); 4] = [
    (1, "0.9979", ["0.005", "5.25"]),
    (10, "0.3152", ["0.37", "1.98"]),
    (100, "0.0997", ["0.76", "1.28"]),
    (1_000, "0.0316", ["0.92", "1.09"]),
];

/// The paper gives no sample size. This is the largest power of ten whose sampling error explains all twelve figures.
const JUMP_HASH_NODES: f64 = 10_000.0;

/// Draws the random rings of `balance --nodes 1000 --replicas 1`.
fn jump_hash_figures(rings: usize) -> Vec<PublishedFigure> {
    let layout = NodeLayout::numbered(1_000);
    let mut figures = Vec::new();
    for (vnodes, printed, ends) in JUMP_HASH_LOADS {
        let loads = with_seed(1, |context| RandomRings::draw(context, &layout, vnodes, 1, rings)).unwrap().loads;
        let size = combined_size(JUMP_HASH_NODES, loads.len() as f64);

        // The error of a standard deviation grows with the excess kurtosis, which is 6 / vnodes.
        let error = spread(&loads) * ((2.0 + 6.0 / vnodes as f64) / (4.0 * size)).sqrt();
        figures.push(PublishedFigure::new(format!("{vnodes} vnodes: spread"), printed, (spread(&loads), error)));

        for (printed, share) in ends.into_iter().zip(INTERVAL) {
            // The error of a quantile is how far it moves when its share moves by one standard error.
            let step = (share * (1.0 - share) / size).sqrt();
            let error = (quantile(&loads, share + step) - quantile(&loads, share - step)) / 2.0;
            let what = format!("{vnodes} vnodes: quantile {share}");
            figures.push(PublishedFigure::new(what, printed, (quantile(&loads, share), error)));
        }
    }
    figures
}
