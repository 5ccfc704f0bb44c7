//! `validate`: computes published figures again, and compares.
//!
//! A figure belongs here if a command computes it. Each counts once, also where its paper repeats it.

mod latency;
mod placement;

use super::{QueryContext, bar_plot, table};
use crate::command::CommandError;
use crate::command::findings::{Figure, Findings};
use crate::command::numbers::counted;

/// A published figure and ours.
struct Claim {
    /// A short citation.
    source: &'static str,
    what: String,
    /// As it was printed: `0.3152`, `99.99 %`.
    published: &'static str,
    /// A share is a number from 0 to 1.
    ours: f64,
    /// The standard error of the published sample, or 0 if it is exact.
    standard_error: f64,
    /// Explains a bias or a misprint.
    remark: &'static str,
}

type Claims = fn(&QueryContext<'_>) -> Result<Vec<Claim>, CommandError>;

/// The publications, by the names that `validate` takes.
const SOURCES: &[(&str, Claims)] =
    &[("pbs", latency::staleness), ("jump", placement::jump_hash), ("copysets", placement::copysets)];

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    claims(context).map(|claims| judge(&claims))
}

fn claims(context: &QueryContext<'_>) -> Result<Vec<Claim>, CommandError> {
    let mut claims = Vec::new();
    for (name, compute) in SOURCES {
        // Without an argument, this holds for every source.
        if context.query.arguments.iter().all(|wanted| wanted.eq_ignore_ascii_case(name)) {
            claims.extend(compute(context)?);
        }
    }
    if claims.is_empty() {
        let names: Vec<_> = SOURCES.iter().map(|(name, _)| *name).collect();
        return context.refuse("unknown source", format!("choose one of {}", names.join(", ")));
    }
    Ok(claims)
}

fn judge(claims: &[Claim]) -> Findings {
    // Claims with the same remark share a footnote.
    let mut footnotes = Vec::new();
    for claim in claims {
        if !claim.remark.is_empty() && !footnotes.contains(&claim.remark) {
            footnotes.push(claim.remark);
        }
    }

    let mut tables = Vec::new();
    let mut bars = Vec::new();
    for group in claims.chunk_by(|one, next| one.source == next.source) {
        let title = group[0].source;
        let rows = group.iter().map(|claim| claim.figures(&footnotes)).collect();
        tables.push(table("rows", title, 1, rows));

        let short_title = title.split(" (").next().unwrap_or_default();
        let worst = group.iter().map(Claim::distance).fold(0.0, f64::max);
        bars.push((short_title.to_owned(), worst, format!("{worst:.2}")));
    }

    let mut remarks: Vec<_> = (1..).zip(footnotes).map(|(number, text)| format!("[{number}] {text}")).collect();
    remarks.push("tolerance: three standard errors of the published sample, plus its rounding error.".to_owned());
    let agreeing = claims.iter().filter(|claim| claim.agrees()).count();
    Findings {
        headline: format!("kvsim reproduces {agreeing} of {}.", counted(claims.len() as u64, "published figure")),
        fields: Vec::new(),
        tables,
        plots: vec![bar_plot("largest difference, in tolerances", bars, Some((1.0, "tolerance")))],
        remarks,
        has_failed: agreeing < claims.len(),
    }
}

impl Claim {
    fn new(source: &'static str, what: &str, published: &'static str, (ours, standard_error): (f64, f64)) -> Claim {
        Claim { source, what: what.to_owned(), published, ours, standard_error, remark: "" }
    }

    fn remark(self, remark: &'static str) -> Claim {
        Claim { remark, ..self }
    }

    /// Splits the published figure into its digits, its suffix, and the number by which the digits are divided.
    fn printed(&self) -> (&'static str, &'static str, f64) {
        match self.published.strip_suffix(" %") {
            Some(digits) => (digits, " %", 100.0),
            None => (self.published, "", 1.0),
        }
    }

    fn decimals(&self) -> usize {
        let (digits, ..) = self.printed();
        digits.split_once('.').map_or(0, |(_, fraction)| fraction.len())
    }

    fn published_value(&self) -> f64 {
        let (digits, _, scale) = self.printed();
        digits.parse().unwrap_or(f64::NAN) / scale
    }

    fn tolerance(&self) -> f64 {
        let (.., scale) = self.printed();
        // A printed figure may be off by half of its last digit.
        let rounding_error = 0.5 / scale / libm::exp10(self.decimals() as f64);
        3.0 * self.standard_error + rounding_error
    }

    /// Returns the difference between the two figures, in tolerances.
    fn distance(&self) -> f64 {
        (self.ours - self.published_value()).abs() / self.tolerance()
    }

    fn agrees(&self) -> bool {
        self.distance() <= 1.0
    }

    fn figures(&self, footnotes: &[&str]) -> Vec<Figure> {
        let (_, suffix, scale) = self.printed();
        let like_published = |name, number: f64| {
            Figure::new(name, name, number, format!("{:.*}{suffix}", self.decimals() + 1, number * scale))
        };

        let verdict = if self.agrees() { "ok" } else { "DIFFERS" };
        let footnote =
            footnotes.iter().position(|text| *text == self.remark).map_or(String::new(), |at| format!(" [{}]", at + 1));
        vec![
            Figure::words("source", "", self.source),
            Figure::words("figure", "figure", &self.what),
            Figure::new("published", "published", self.published_value(), self.published),
            like_published("ours", self.ours),
            like_published("tolerance", self.tolerance()),
            Figure::new("verdict", "verdict", verdict.to_lowercase(), format!("{verdict}{footnote}")),
            Figure::words("remark", "", self.remark),
        ]
    }
}

#[cfg(test)]
mod tests;
