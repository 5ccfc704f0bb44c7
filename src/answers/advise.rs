//! `advise`: the choices of N, R and W that meet given limits, and why the others do not.

use super::distribution::{Distribution, share_range};
use super::staleness::{MAX_REPLICAS, Prediction, QuorumTimes, Quorums, StalenessModel, milliseconds_bar};
use super::{QueryContext, bar_plot, table};
use crate::command::findings::{Figure, Findings, Plot};
use crate::command::render::{chance, counted, significant};
use crate::command::{CommandError, Query, UsageError};

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    let needs = Requirements::read(context.query)?;
    let default = || (1..=(2 * needs.survive as u64 + 1).max(5)).collect();
    let replicas = context.query.counts("--replicas", 1..=MAX_REPLICAS as u64)?.unwrap_or_else(default);
    let model = StalenessModel::read(context)?;
    if needs.stale.is_some_and(|stale| stale > 0.0 && stale * (model.trials as f64) < 9.999) {
        return context.refuse("--stale is too small to judge by so few trials; raise --trials, or say --stale 0%");
    }
    let predictions = model.predict_each(&replicas, &context.pool)?;
    let (mut possible, others): (Vec<_>, Vec<_>) =
        predictions.iter().flat_map(Prediction::rows).partition(|row| needs.misses(row).is_empty());
    possible.sort_by(|one, other| one.quorums.n.cmp(&other.quorums.n).then(latency(one).total_cmp(&latency(other))));

    let mut findings = Findings { fields: model.fields(), ..Findings::default() };
    let cheapest = possible.first().map(|row| row.quorums);
    for (title, rows) in [("Possible, cheapest first. Times in ms.", &possible), ("Not possible:", &others)] {
        let rows: Vec<_> = rows.iter().map(|row| needs.figures(row, cheapest)).collect();
        findings.tables.extend((!rows.is_empty()).then(|| table("rows", title, 3, rows)));
    }
    let mut nearest = others.clone();
    nearest.sort_by_key(|row| needs.misses(row).len());
    findings.plots.push(if possible.is_empty() { plot("nearest", &nearest) } else { plot("cheapest", &possible) });
    if let Some(best) = possible.first() {
        let [read, write] = [best.read, best.write].map(|times| significant(times.quantile(0.999)));
        let Quorums { n, r, w } = best.quorums;
        let caution = if n == r.max(w) { ", if it may fail with one dead node (see --survive)" } else { "" };
        let (count, all) = (possible.len(), possible.len() + others.len());
        findings.headline = format!(
            "Choose {}{caution}. With all nodes up, reads take {read} ms, writes {write} ms (p99.9). It is the cheapest of the choices that meet your limits ({count} of {all}).",
            best.quorums
        );
        findings.remarks = needs.remarks(best);
    } else if let Some(near) = nearest.first() {
        let misses = needs.misses(near).join(", ");
        findings.headline = format!("No choice meets your limits. {} misses the fewest: {misses}.", near.quorums);
    }
    findings.remarks.push(model.remark());
    Ok(findings)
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

/// The limits that were given. Times are in milliseconds.
struct Requirements {
    latencies: Vec<(&'static Percentile, f64)>,
    /// The largest share of stale reads, `within` after a write.
    stale: Option<f64>,
    within: f64,
    survive: usize,
}

impl Requirements {
    fn read(query: &Query) -> Result<Requirements, UsageError> {
        if query.has("--within") && !query.has("--stale") {
            return Err(query.error("--within needs --stale; for example --stale 0.1% --within 10ms"));
        }
        let mut latencies = Vec::new();
        for percentile in PERCENTILES {
            latencies.extend(query.milliseconds(percentile.flag)?.map(|ms| (percentile, ms)));
        }
        if latencies.is_empty() && !query.has("--stale") && !query.has("--survive") {
            return Err(query
                .error("give at least one limit; for example --read-p999 5ms --stale 0.1% --within 10ms --survive 1"));
        }
        Ok(Requirements {
            latencies,
            stale: query.share("--stale")?,
            within: query.milliseconds("--within")?.unwrap_or(0.0),
            survive: query.count("--survive", 0..=(MAX_REPLICAS as u64 - 1) / 2)?.unwrap_or(0) as usize,
        })
    }

    /// Returns the reasons against a choice.
    fn misses(&self, row: &QuorumTimes<'_>) -> Vec<String> {
        let slow = self.latencies.iter().filter_map(|(percentile, limit)| {
            let ms = percentile.times(row).quantile(percentile.share);
            let shown = if significant(ms) == significant(*limit) { ms.to_string() } else { significant(ms) };
            (ms > *limit).then(|| format!("{} is {shown} ms", percentile.name))
        });
        let stale = match (1.0 - row.fresh_after.share_within(self.within), self.stale) {
            (0.0, Some(0.0)) if !row.quorums.overlap() => Some("reads can be stale".to_owned()),
            (stale, Some(limit)) if stale > limit => {
                let over = if chance(limit) == chance(stale) { "over " } else { "" };
                Some(format!("{over}{} stale", chance(stale)))
            }
            _ => None,
        };
        let spare = row.quorums.n - row.quorums.r.max(row.quorums.w);
        let fragile = (spare < self.survive).then(|| format!("fails with {}", counted(spare as u64 + 1, "dead node")));
        slow.chain(stale).chain(fragile).collect()
    }

    /// Returns a row. People see the figures of a possible choice, and the reasons against any other.
    fn figures(&self, row: &QuorumTimes<'_>, cheapest: Option<Quorums>) -> Vec<Figure> {
        let (misses, is_cheapest, Quorums { n, r, w }) = (self.misses(row), cheapest == Some(row.quorums), row.quorums);
        let mut figures = vec![
            Figure::number("read_p999_ms", "read\np99.9", row.read.quantile(0.999)),
            Figure::number("write_p999_ms", "write\np99.9", row.write.quantile(0.999)),
            row.fresh(self.within),
            Figure::count("survives", "dead nodes\nsurvived", (n - r.max(w)) as u64),
            Figure::new("cheapest", " ", is_cheapest, if is_cheapest { "<- cheapest" } else { "" }),
            Figure::new("possible", "", misses.is_empty(), ""),
        ];
        figures.iter_mut().filter(|_| !misses.is_empty()).for_each(|figure| figure.heading = "");
        figures.push(Figure::words("reason", if misses.is_empty() { "" } else { "reason" }, &misses.join(", ")));
        [row.quorums.figures(), figures].concat()
    }

    fn remarks(&self, best: &QuorumTimes<'_>) -> Vec<String> {
        let (choice, w) = (best.quorums, best.quorums.w);
        let mut remarks = vec![
            format!("{choice} is the cheapest: it has the fewest replicas, then the lowest sum of the two latencies."),
            format!("fresh: the chance that a read sees a write, {} ms after its acknowledgement.", self.within),
        ];
        if w <= self.survive {
            let nodes = counted(w as u64, "node");
            remarks.push(format!(
                "With W={w} a write is acknowledged when it is on {nodes}, and can be lost with {nodes}."
            ));
        }
        let at_least = |times: &Distribution, ms| share_range(times.share_within(ms), best.trials as f64, 3.0)[0];
        let is_near = |(limit, ms): &(&Percentile, f64)| at_least(limit.times(best), *ms) < limit.share;
        let may_be_stale = |stale| !choice.overlap() && at_least(best.fresh_after, self.within) < 1.0 - stale;
        if self.latencies.iter().any(is_near) || self.stale.is_some_and(may_be_stale) {
            remarks.push(format!("{choice} is within the sampling error of a limit: raise --trials to be sure."));
        }
        remarks
    }
}

#[cfg(test)]
mod tests;
