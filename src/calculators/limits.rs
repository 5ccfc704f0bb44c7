//! `compare` with limits: the choices of N, R and W that meet them, and why the others do not.

use super::distribution::{Distribution, share_range};
use super::staleness::{MAX_REPLICAS, QuorumTimes, Quorums, milliseconds_bar};
use super::{bar_plot, table};
use crate::command::findings::{Figure, Findings, Plot};
use crate::command::numbers::{chance, counted, significant};
use crate::command::{Query, UsageError};

/// The limits that were given. Times are in milliseconds.
pub struct ChoiceLimits {
    latencies: Vec<(&'static Percentile, f64)>,
    /// The largest share of stale reads, `within` after a write.
    stale: Option<f64>,
    within: f64,
    survive: usize,
}

impl ChoiceLimits {
    /// Returns `None` if no limit was given.
    pub fn read(query: &Query, within: f64, trials: u64) -> Result<Option<ChoiceLimits>, UsageError> {
        let mut latencies = Vec::new();
        for percentile in PERCENTILES {
            if let Some(ms) = query.milliseconds(percentile.flag)? {
                latencies.push((percentile, ms));
            }
        }

        let stale = query.share("--stale")?;
        // Require ten expected stale reads at the limit, allowing for rounding error.
        if stale.is_some_and(|stale| stale > 0.0 && stale * (trials as f64) < 9.999) {
            return Err(query.error("there are too few trials for this --stale", "raise --trials or use --stale 0%"));
        }

        let survive = query.count("--survive", 0..=(MAX_REPLICAS as u64 - 1) / 2)?;
        let is_given = !latencies.is_empty() || stale.is_some() || survive.is_some();
        Ok(is_given.then_some(ChoiceLimits { latencies, stale, within, survive: survive.unwrap_or(0) as usize }))
    }

    /// Returns the replica counts to try. Surviving K dead nodes takes 2K + 1 replicas.
    pub fn replicas(&self) -> Vec<u64> {
        (1..=(2 * self.survive as u64 + 1).max(5)).collect()
    }

    /// Picks the best row. The text output shows `figures` for feasible choices, and the missed limits for the rest.
    pub fn choose(&self, rows: &[QuorumTimes<'_>], figures: impl Fn(&QuorumTimes<'_>) -> Vec<Figure>) -> Findings {
        let (mut possible, mut others): (Vec<_>, Vec<_>) =
            rows.iter().copied().partition(|row| self.misses(row).is_empty());
        possible
            .sort_by(|one, other| one.quorums.n.cmp(&other.quorums.n).then(latency(one).total_cmp(&latency(other))));

        let cells = |row: &QuorumTimes<'_>| {
            let mut cells = figures(row);
            let misses = self.misses(row);
            if !misses.is_empty() {
                // Cells without a heading appear only in JSON.
                for cell in cells.iter_mut().skip(KEY_COLUMNS) {
                    cell.heading = "";
                }
            }
            cells.extend([
                Figure::new("cheapest", "", possible.first().is_some_and(|best| best.quorums == row.quorums), ""),
                Figure::new("possible", "", misses.is_empty(), ""),
                Figure::words("reason", if misses.is_empty() { "" } else { "reason" }, &misses.join(", ")),
            ]);
            cells
        };
        let mut findings = Findings::default();
        for (title, rows) in [("Possible, cheapest first. Times in ms.", &possible), ("Not possible:", &others)] {
            if !rows.is_empty() {
                findings.tables.push(table("rows", title, KEY_COLUMNS, rows.iter().map(cells).collect()));
            }
        }

        // The closest choice misses the fewest limits. This comes after the tables, which keep the order of the rows.
        others.sort_by_key(|row| self.misses(row).len());
        if let Some(best) = possible.first() {
            let read = significant(best.read.quantile(0.999));
            let write = significant(best.write.quantile(0.999));
            let caution =
                if best.quorums.survives() == 0 { " It does not survive a dead node (see --survive)." } else { "" };
            let choice = best.quorums;
            let count = possible.len();
            let all = rows.len();
            findings.headline = format!(
                "Choose {choice}.{caution} With all nodes up, reads take {read} ms and writes {write} ms (p99.9). \
                 It is the cheapest choice that meets your limits (possible: {count} of {all})."
            );
            findings.plots.push(plot("cheapest", &possible));
            findings.remarks = self.remarks(best);
        } else if let Some(near) = others.first() {
            let misses = self.misses(near).join(", ");
            findings.headline = format!("No choice meets your limits. The closest is {}: {misses}.", near.quorums);
            findings.plots.push(plot("closest", &others));
        }
        findings
    }

    /// Describes each limit that a choice violates.
    fn misses(&self, row: &QuorumTimes<'_>) -> Vec<String> {
        let mut misses = Vec::new();
        for (percentile, limit) in &self.latencies {
            let ms = percentile.times(row).quantile(percentile.share);
            if ms > *limit {
                // Rounded, a time just over its limit would look equal to it.
                let shown = if significant(ms) == significant(*limit) { ms.to_string() } else { significant(ms) };
                misses.push(format!("{} is {shown} ms", percentile.name));
            }
        }

        if let Some(limit) = self.stale {
            let stale = 1.0 - row.fresh_after.share_within(self.within);
            if stale > limit {
                let over = if chance(limit) == chance(stale) { "over " } else { "" };
                misses.push(format!("{over}{} stale", chance(stale)));
            } else if limit == 0.0 && stale == 0.0 && !row.quorums.overlap() {
                // A sample without a stale read does not prove that there is none. Only overlapping quorums do.
                misses.push("reads can be stale".to_owned());
            }
        }

        if row.quorums.survives() < self.survive {
            let Quorums { n, r, w } = row.quorums;
            let dead = counted(row.quorums.survives() as u64 + 1, "dead node");
            let risk = if n - r.max(w) < w { "fails" } else { "can lose a write" };
            misses.push(format!("{risk} with {dead}"));
        }
        misses
    }

    fn remarks(&self, best: &QuorumTimes<'_>) -> Vec<String> {
        let choice = best.quorums;
        let mut remarks = vec!["cheapest: the fewest replicas, then the lowest read p99.9 + write p99.9.".to_owned()];

        // Warn if the choice is within three standard errors of a limit.
        let at_least = |times: &Distribution, ms| share_range(times.share_within(ms), best.trials as f64, 3.0)[0];
        let is_near = |(limit, ms): &(&Percentile, f64)| at_least(limit.times(best), *ms) < limit.share;
        let may_be_stale = |stale| !choice.overlap() && at_least(best.fresh_after, self.within) < 1.0 - stale;
        if self.latencies.iter().any(is_near) || self.stale.is_some_and(may_be_stale) {
            remarks.push(format!("{choice} is within the sampling error of a limit. Raise --trials to be sure."));
        }
        remarks
    }
}

fn latency(row: &QuorumTimes<'_>) -> f64 {
    row.read.quantile(0.999) + row.write.quantile(0.999)
}

fn plot(kind: &str, rows: &[QuorumTimes<'_>]) -> Plot {
    let bars = rows.iter().take(10).map(|row| milliseconds_bar(row.quorums.to_string(), latency(row)));
    bar_plot(&format!("read p99.9 + write p99.9 of the {kind} choices"), bars.collect(), None)
}

/// A latency that can be limited.
struct Percentile {
    flag: &'static str,
    name: &'static str,
    is_read: bool,
    share: f64,
}

const PERCENTILES: &[Percentile] = &[
    Percentile { flag: "--read-p99", name: "read p99", is_read: true, share: 0.99 },
    Percentile { flag: "--read-p999", name: "read p99.9", is_read: true, share: 0.999 },
    Percentile { flag: "--write-p99", name: "write p99", is_read: false, share: 0.99 },
    Percentile { flag: "--write-p999", name: "write p99.9", is_read: false, share: 0.999 },
];

impl Percentile {
    fn times<'a>(&self, row: &QuorumTimes<'a>) -> &'a Distribution {
        if self.is_read { row.read } else { row.write }
    }
}

/// N, R and W.
const KEY_COLUMNS: usize = 3;

#[cfg(test)]
mod tests;
