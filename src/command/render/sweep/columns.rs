//! The results of a sweep by measure: their means over the seeds, and how sure those are.

use distrs::StudentsT;

use crate::command::measures::{Measure, Role, Unit};
use crate::command::numbers::{counted, grouped, plural, significant};
use crate::command::sweep::SweepReport;

/// The results of one measure.
#[derive(Clone)]
pub(super) struct Column {
    pub measure: &'static Measure,
    /// One for each combination, unless none of its runs had data.
    pub cells: Vec<Option<Summary>>,
}

/// The values of a measure over the seeds.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Summary {
    pub mean: f64,
    /// The 95% confidence interval of the mean, within the possible values. One run gives none.
    pub interval: Option<(f64, f64)>,
    /// How far the mean may be off by chance, for a comparison with another.
    noise: f64,
    /// The number of runs that had data.
    runs: usize,
    /// The number of those whose value was above zero.
    nonzero_runs: usize,
}

impl Column {
    /// Returns a column for each measure that the runs have taken.
    pub fn all(report: &SweepReport) -> Vec<Column> {
        let combinations = report.sweep.combinations().len();
        let mut columns = Vec::new();
        for (index, measure) in report.sweep.measures().into_iter().enumerate() {
            let mut values = vec![Vec::new(); combinations];
            for run in &report.runs {
                values[run.combination].extend(run.results[index]);
            }
            let cells = values.iter().map(|values| Summary::new(values, measure.unit)).collect();
            columns.push(Column { measure, cells });
        }
        columns
    }

    pub fn has_data(&self) -> bool {
        self.cells.iter().any(Option::is_some)
    }

    /// Returns the number of runs that had data.
    pub fn runs(&self) -> usize {
        self.cells.iter().flatten().map(|summary| summary.runs).sum()
    }

    /// Returns true if two rows differ by more than their seeds do, or only one has data. For a
    /// count of anomalies, every difference counts.
    pub fn differs(&self) -> bool {
        let Some(summaries) = self.cells.iter().copied().collect::<Option<Vec<Summary>>>() else {
            return self.has_data();
        };
        let exceeds = |a: &Summary, b: &Summary| {
            if self.measure.role == Role::Anomaly {
                return a.mean > b.mean;
            }
            a.mean - a.noise > b.mean + b.noise && self.shown(a.mean) != self.shown(b.mean)
        };
        summaries.iter().any(|a| summaries.iter().any(|b| exceeds(a, b)))
    }

    /// Returns true if some run had a value above zero.
    pub fn is_nonzero(&self) -> bool {
        self.means().any(|mean| mean > 0.0)
    }

    /// Returns true if some row has several runs.
    pub fn has_intervals(&self) -> bool {
        self.intervals().next().is_some()
    }

    /// Returns true if the seeds of some row gave different values.
    pub fn depends_on_seed(&self) -> bool {
        self.intervals().any(|(low, high)| low < high)
    }

    fn intervals(&self) -> impl Iterator<Item = (f64, f64)> {
        self.cells.iter().flatten().filter_map(|summary| summary.interval)
    }

    fn means(&self) -> impl Iterator<Item = f64> {
        self.cells.iter().flatten().map(|summary| summary.mean)
    }

    /// Returns how far the lowest mean is below the highest, as a share from 0 to 1.
    pub fn relative_change(&self) -> f64 {
        let highest = self.means().fold(0.0, f64::max);
        if highest > 0.0 { 1.0 - self.means().fold(highest, f64::min) / highest } else { 0.0 }
    }

    /// Returns the measure's name with its unit, such as `p99 (ms)`.
    pub fn title(&self) -> String {
        match self.measure.unit.axis() {
            ("", _) => self.measure.name.to_owned(),
            (unit, _) => format!("{} ({unit})", self.measure.name),
        }
    }

    /// Converts a value to the unit of the title.
    pub fn scaled(&self, value: f64) -> f64 {
        let (_, factor) = self.measure.unit.axis();
        value * factor
    }

    /// Returns a text such as `2.10 (1.90 to 2.30)`.
    pub fn text(&self, row: usize, seeds: usize) -> String {
        let Some(summary) = self.cells[row] else { return "-".to_owned() };
        let mut details = Vec::new();
        if let Some((low, high)) = summary.interval
            && low < high
        {
            details.push(format!("{} to {}", self.shown(low), self.shown(high)));
        }
        if summary.runs < seeds {
            details.push(plural(summary.runs, "seed"));
        }
        details.extend(self.how_often(row));

        let mean = self.shown(summary.mean);
        if details.is_empty() { mean } else { format!("{mean} ({})", details.join(", ")) }
    }

    /// Returns a text such as `in 3 of 20 runs`, if the column counts harm that only some runs of a
    /// row had. The same mean may stand for rare, large losses or for a small one in every run.
    pub fn how_often(&self, row: usize) -> Option<String> {
        let is_harm = self.measure.role == Role::Anomaly
            || matches!(self.measure.name, "no_copy_share" | "no_quorum_share");
        let is_mixed = |summary: &Summary| (1..summary.runs).contains(&summary.nonzero_runs);
        let Summary { runs, nonzero_runs, .. } = self.cells[row]?;
        let is_news = is_harm && nonzero_runs > 0 && self.cells.iter().flatten().any(is_mixed);
        is_news.then(|| {
            format!("in {} of {}", grouped(nonzero_runs as u64), counted(runs as u64, "run"))
        })
    }

    /// Formats a value. A count of 3 is not `3.00`.
    fn shown(&self, value: f64) -> String {
        if self.measure.unit == Unit::Count && value.fract() == 0.0 {
            grouped(value as u64)
        } else {
            significant(self.scaled(value))
        }
    }
}

impl Summary {
    fn new(values: &[f64], unit: Unit) -> Option<Summary> {
        let least = values.iter().copied().reduce(f64::min)?;
        let most = values.iter().copied().reduce(f64::max)?;
        let runs = values.len();
        let nonzero_runs = values.iter().filter(|value| **value > 0.0).count();
        // Rounding errors must not put the mean of equal values beside them.
        let mean = (values.iter().sum::<f64>() / runs as f64).clamp(least, most);
        if runs == 1 {
            return Some(Summary { mean, interval: None, noise: 0.0, runs, nonzero_runs });
        }

        let freedom = (runs - 1) as f64;
        let squares: f64 = values.iter().map(|value| (value - mean) * (value - mean)).sum();
        let deviation = (squares / freedom).sqrt();
        let half_width = StudentsT::ppf(0.975, freedom) * deviation / (runs as f64).sqrt();
        let limit = if unit == Unit::Percent { 100.0 } else { f64::MAX };
        let interval = ((mean - half_width).max(0.0), (mean + half_width).min(limit));

        // With few seeds the interval is far wider than their spread, and would hide a difference
        // that every seed shows.
        let noise = half_width.min(deviation);
        Some(Summary { mean, interval: Some(interval), noise, runs, nonzero_runs })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::measures::named;

    fn column(name: &str, rows: &[&[f64]]) -> Column {
        let measure = named(name);
        Column { measure, cells: rows.iter().map(|row| Summary::new(row, measure.unit)).collect() }
    }

    /// The expected ends are those of a table of Student's t: 2.776 for five values.
    #[test]
    fn interval_is_that_of_the_mean() {
        let text = |name, values: &[f64]| column(name, &[values]).text(0, values.len());
        assert_eq!(text("fullest", &[1.0, 2.0, 3.0, 4.0, 5.0]), "3.00 (1.04 to 4.96)");
        assert_eq!(text("fullest", &[1.0, 5.0].repeat(200)), "3.00 (2.80 to 3.20)");
        assert_eq!(text("error_share", &[10.0, 90.0]), "50.0 (0 to 100)");
        assert_eq!(text("lost_writes", &[3.0]), "3");
        assert_eq!(text("fullest", &[0.1; 3]), "0.100");
    }

    #[test]
    fn only_anomalies_differ_within_the_noise() {
        let noisy: [&[f64]; 2] = [&[0.0, 0.0, 0.0], &[0.0, 0.0, 1.0]];
        assert!(column("lost_writes", &noisy).differs());
        assert!(!column("failed", &noisy).differs());

        assert!(column("failed", &[&[10.0, 12.0], &[20.0, 22.0]]).differs(), "few seeds");
        let [low, high] = [[0.0, 10.0].repeat(500), [1.0, 11.0].repeat(500)];
        assert!(column("failed", &[&low, &high]).differs(), "many seeds");
        assert!(column("p99", &[&[1.0], &[]]).differs());
        assert!(!column("p99", &[&[], &[]]).differs());
    }
}
