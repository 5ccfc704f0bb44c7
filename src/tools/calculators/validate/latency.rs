//! Published figures on latency and staleness.
//!
//! The sizes of the samples are those of the paper and of its scripts, in the repository
//! `pbailis/pbs-vldb-historical-paper-material`.

use super::Claim;
use crate::cluster::delays::Delays;
use crate::command::{CommandError, latency};
use crate::tools::calculators::QueryContext;
use crate::tools::calculators::distribution::Distribution;
use crate::tools::calculators::staleness::{Prediction, ReadStrategy, StalenessModel};

/// Table 4, for N=3: the preset, a title, the read p99.9 for each R, and the write p99.9 for each W. The table repeats
/// these figures from row to row; each is taken from its first row. LNKD-DISK has the reads of LNKD-SSD.
#[rustfmt::skip]
const TABLE: [(&str, &str, &[&str], [&str; 3]); 4] = [
    ("lnkd-ssd", "PBS, LNKD-SSD (Bailis et al. 2012, Table 4, N=3, ms)", &["0.66", "1.63", "4.14"], ["0.66", "1.63", "4.09"]),
    ("lnkd-disk", "PBS, LNKD-DISK (Bailis et al. 2012, Table 4, N=3, ms)", &[], ["10.99", "20.97", "112.65"]),
    ("ymmr", "PBS, YMMR (Bailis et al. 2012, Table 4, N=3, ms)", &["5.58", "32.6", "219.27"], ["10.83", "427.12", "1870.86"]),
    ("wan", "PBS, WAN (Bailis et al. 2012, Table 4, N=3, ms)", &["3.4", "151.3", "153.86"], ["55.12", "167.64", "241.55"]),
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
const MISPRINT: &str = "The paper and the ymmr preset use Pareto(3, 3.35) for writes. The authors' program uses 3.5, \
                        and so do the YMMR figures here.";

pub fn staleness(context: &QueryContext<'_>) -> Result<Vec<Claim>, CommandError> {
    let mut claims = Vec::new();
    // These are kept apart and come last, because only neighbouring claims of a source share a table.
    let mut fresh_claims = Vec::new();
    for (name, source, reads, writes) in TABLE {
        let prediction = predict(context, name)?;
        let misprint = if name == "ymmr" { MISPRINT } else { "" };

        for ((r, published), times) in (1..).zip(reads).zip(&prediction.reads) {
            claims.push(Claim::new(source, &format!("R={r} read p99.9"), published, p999(times)));
        }
        for ((w, published), times) in (1..).zip(writes).zip(&prediction.writes) {
            claims.push(Claim::new(source, &format!("W={w} write p99.9"), published, p999(times)).remark(misprint));
        }
        for (_, later, published) in FRESH.into_iter().filter(|(preset, ..)| *preset == name) {
            let ours = prediction.of(1, 1).fresh_after.share_within(later);
            let what = format!("{} after {later} ms", name.to_uppercase());
            let error = (ours * (1.0 - ours) / FRESH_TRIALS).sqrt();
            fresh_claims.push(Claim::new(FRESH_SOURCE, &what, published, (ours, error)).remark(misprint));
        }
    }
    claims.extend(fresh_claims);
    Ok(claims)
}

/// Runs `compare --reads all` with the delays that the authors' program has for a preset.
pub fn predict(context: &QueryContext<'_>, name: &str) -> Result<Prediction, CommandError> {
    let Some(mut delays) = Delays::preset(name) else { unreachable!("{name} is a preset") };
    if name == "ymmr" {
        delays.write = latency::read(YMMR_WRITE)?;
    }
    let model = StalenessModel {
        delays,
        name: name.to_owned(),
        reads: ReadStrategy::All,
        trials: OUR_TRIALS,
        seed: context.seed,
    };
    model.predict(3, &context.pool)
}

/// Returns the 99.9th percentile, and its standard error in the paper's sample.
fn p999(times: &Distribution) -> (f64, f64) {
    let share_error = (0.999 * 0.001 / LATENCY_TRIALS).sqrt();
    // Three standard errors of the share to each side span six of the time.
    let high = times.quantile(0.999 + 3.0 * share_error);
    let low = times.quantile(0.999 - 3.0 * share_error);
    (times.quantile(0.999), (high - low) / 6.0)
}

/// The paper's samples.
const LATENCY_TRIALS: f64 = 1e6;
const FRESH_TRIALS: f64 = 100_000.0;
/// Our error is a third of the paper's.
const OUR_TRIALS: u64 = 10_000_000;
