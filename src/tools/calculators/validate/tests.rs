use std::collections::BTreeSet;

use super::{Claim, claims, judge, latency};
use crate::tools::calculators::distribution::Distribution;
use crate::tools::calculators::testing::{ask, with_context};

fn computed(source: &str) -> Vec<Claim> {
    with_context(&format!("validate {source}"), |context| claims(context).unwrap())
}

/// Returns true if the verdict is red with the figure 5 % lower, and with it 5 % higher.
fn notices_five_percent(claim: &Claim) -> bool {
    [0.95, 1.05].iter().all(|factor| {
        let findings = judge(&[Claim { ours: claim.ours * factor, what: String::new(), ..*claim }]);
        findings.has_failed && findings.tables[0].rows[0].iter().any(|cell| cell.text.starts_with("DIFFERS"))
    })
}

#[test]
fn five_percent_deviation_fails() {
    let claim = |ours| Claim::new("a paper", "a share", "63 %", (ours, 0.0));
    assert!(!judge(&[claim(0.634)]).has_failed && notices_five_percent(&claim(0.634)));
    assert!(judge(&[claim(f64::NAN)]).has_failed);
    assert!(ask("validate nothing").is_err());
}

/// Each table must also have a figure that would fail if it were off by 5 %.
#[test]
#[ignore = "forty million trials: .ci/run runs it"]
fn published_figures_are_reproduced() {
    let claims = computed("");
    let distinct: BTreeSet<_> = claims.iter().map(|claim| claim.ours.to_bits()).collect();
    assert_eq!(distinct.len(), claims.len());
    for table in claims.chunk_by(|one, next| one.source == next.source) {
        assert!(!judge(table).has_failed && table.iter().any(notices_five_percent), "{}", table[0].source);
    }
}

/// The tolerance is three standard errors plus half a unit of the last published digit.
#[test]
fn tolerance_covers_sampling_and_rounding() {
    for (published, standard_error, tolerance) in [("45.5", 1.0, 3.05), ("202", 0.0, 0.5), ("99.99 %", 0.0, 5e-5)] {
        let claim = Claim::new("", "", published, (0.0, standard_error));
        assert!((claim.tolerance() / tolerance - 1.0).abs() < 1e-9, "{published}");
    }
}

/// Table 4 of Bailis et al. also prints the time until 99.9 % of reads are fresh. `compare` gives more, and the guide says
/// why: the authors raised t in steps, and stopped at the first step where a new sample was 99.9 % fresh.
#[test]
#[ignore = "ten million trials: .ci/run runs it"]
fn early_stop_explains_the_published_times() {
    let prediction = with_context("validate", |context| latency::predict(context, "lnkd-disk").unwrap());
    for (r, w, published) in [(1, 1, "45.5"), (1, 2, "43.3"), (2, 1, "13.6")] {
        let fresh_after = prediction.of(r, w).fresh_after;
        let claim = Claim::new("", "", published, stepwise_search(fresh_after, 0.1));
        assert!(claim.agrees() && claim.ours < fresh_after.quantile(0.999), "{published}");
    }
}

/// Returns the mean and the standard deviation of the t at which the authors' search stops.
fn stepwise_search(fresh_after: &Distribution, step: f64) -> (f64, f64) {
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

const SEARCH_TRIALS: f64 = 50_000.0;
