//! `compare`: latency, staleness and fault tolerance for every N, R and W.

use super::distribution::Distribution;
use super::staleness::{MAX_REPLICAS, Prediction, QuorumTimes, Quorums, StalenessModel};
use super::{QueryContext, measure};
use crate::command::CommandError;
use crate::command::findings::{Figure, FigureTable, Findings, Plot, Scale};
use crate::command::render::{chance, counted, significant};

pub fn answer(context: &QueryContext<'_>) -> Result<Findings, CommandError> {
    let query = context.query;
    let copies = context
        .cluster
        .map_or(3, |cluster| u64::from(cluster.config().copies).min(cluster.members().len() as u64).max(1));
    let replicas = query.counts("--replicas", 1..=MAX_REPLICAS as u64)?.unwrap_or(vec![copies]);
    let (within, model) = (query.milliseconds("--within")?, StalenessModel::read(context)?);
    let predictions = replicas.iter().map(|n| model.predict(*n as usize, &context.pool));
    let predictions = predictions.collect::<Result<Vec<_>, _>>()?;
    let rows: Vec<_> = predictions.iter().flat_map(Prediction::rows).collect();
    // Three is the smallest N whose majorities survive a dead node.
    let main = predictions.iter().find(|prediction| prediction.n >= 3).unwrap_or(&predictions[predictions.len() - 1]);
    let when = within.map_or("right".to_owned(), |ms| format!("{ms} ms"));
    let mut findings = Findings {
        headline: headline(main, within.unwrap_or(0.0), &when),
        fields: [model.fields(), vec![("within_ms", within.unwrap_or(0.0).into())]].concat(),
        tables: vec![FigureTable {
            field: "rows",
            title: "N replicas; a read waits for R of them, a write for W. Times in ms.".to_owned(),
            key_columns: 3,
            rows: rows.iter().map(|row| figures(row, within.unwrap_or(0.0))).collect(),
        }],
        plots: staleness_plot(&rows, model.trials).into_iter().chain([latency_plot(main)]).collect(),
        remarks: vec![
            format!("fresh: the chance that a read sees a write, {when} after its acknowledgement."),
            "stale age: half of all stale reads are out of date by more than this.".to_owned(),
            "may die: how many replicas may be dead while reads / writes still work.".to_owned(),
            model.remark(),
        ],
        has_failed: false,
    };
    if query.has("--measure") {
        measure::add(context, &model, &rows, within, &mut findings)?;
    }
    Ok(findings)
}

/// Sets the safe choice against the fastest one.
fn headline(prediction: &Prediction, within: f64, when: &str) -> String {
    let n = prediction.n;
    let (safe, fast) = (prediction.of(n - n / 2, n / 2 + 1), prediction.of(1, 1));
    let p999 = |row: &QuorumTimes<'_>| [row.read, row.write].map(|times| significant(times.quantile(0.999)));
    let ([read, write], dead) = (p999(&safe), counted((n - safe.quorums.w) as u64, "dead node"));
    let choice = format!(
        "{} is never stale and survives {dead}. With all nodes up, reads take {read} ms, writes {write} ms (p99.9).",
        safe.quorums
    );
    if n == 1 {
        return choice;
    }
    let ([read, write], stale) = (p999(&fast), chance(1.0 - fast.fresh_after.share_within(within)));
    format!(
        "{choice} R=1 W=1 takes {read} and {write} ms, and in the trials {stale} of reads {when} after a write were stale."
    )
}

fn figures(row: &QuorumTimes<'_>, within: f64) -> Vec<Figure> {
    let Quorums { n, r, w } = row.quorums;
    let age = |field, heading, share| {
        let age = row.fresh_after.age_quantile(share);
        Figure::new(field, heading, age, age.map_or("-".to_owned(), significant))
    };
    let mut figures = row.quorums.figures();
    figures.extend(
        percentiles(row.read, row.write)
            .map(|(field, heading, times, share)| Figure::number(field, heading, times.quantile(share))),
    );
    figures.extend([
        Figure::chance("fresh_at_0", "", row.fresh_after.share_within(0.0)),
        fresh(row, within),
        Figure::number("t_999_ms", "ms to\n99.9%\nfresh", row.fresh_after.quantile(0.999)),
        age("stale_age_p50_ms", "stale\nage", 0.5),
        age("stale_age_p90_ms", "", 0.9),
        Figure::count("survives_reads", "", (n - r) as u64),
        Figure::count("survives_writes", "", (n - w) as u64),
        Figure::words("", "may\ndie", &format!("{}/{}", n - r, n - w)),
    ]);
    figures
}

/// Returns the chance of a fresh read. A sample without a stale read does not prove that there is none.
pub fn fresh(row: &QuorumTimes<'_>, within: f64) -> Figure {
    let share = row.fresh_after.share_within(within);
    let text = match share {
        _ if row.quorums.overlap() => "always".to_owned(),
        // The bound has as many nines as the trials can show.
        _ if let Some((_, bound)) =
            [(30_000, ">99.99%"), (3_000, ">99.9%"), (0, ">99%")].iter().find(|(least, _)| row.trials >= *least)
            && share >= 0.9999 =>
        {
            (*bound).to_owned()
        }
        _ => chance(share),
    };
    Figure::new("fresh", "fresh", share, text)
}

/// Returns the six columns of latencies: field, heading, times and quantile.
pub fn percentiles<'a>(
    read: &'a Distribution,
    write: &'a Distribution,
) -> [(&'static str, &'static str, &'a Distribution, f64); 6] {
    [
        ("read_p50_ms", "read\np50", read, 0.5),
        ("read_p99_ms", "read\np99", read, 0.99),
        ("read_p999_ms", "read\np99.9", read, 0.999),
        ("write_p50_ms", "write\np50", write, 0.5),
        ("write_p99_ms", "write\np99", write, 0.99),
        ("write_p999_ms", "write\np99.9", write, 0.999),
    ]
}

/// Draws the choices with the smallest quorums, down to the chance that ten trials stand for.
fn staleness_plot(rows: &[QuorumTimes<'_>], trials: u64) -> Option<Plot> {
    let least = 10.0 / trials as f64;
    let mut stale: Vec<_> = rows.iter().filter(|row| 1.0 - row.fresh_after.share_within(0.0) >= least).collect();
    stale.sort_by_key(|row| row.quorums.r + row.quorums.w);
    let end =
        |row: &&QuorumTimes<'_>| row.fresh_after.quantile(0.999).max(row.fresh_after.age_quantile(0.5).unwrap_or(0.0));
    let end = 1.2 * stale.iter().map(end).reduce(f64::max)?;
    let curve = |row: &&QuorumTimes<'_>| {
        let points =
            (0..=120).map(|step| end * f64::from(step) / 120.0).map(|ms| (ms, 1.0 - row.fresh_after.share_within(ms)));
        (row.quorums.to_string(), points.take_while(|point| point.1 >= least).collect())
    };
    Some(Plot::Lines {
        title: "chance of a stale read".to_owned(),
        x_label: "ms after the write was acknowledged".to_owned(),
        scales: (Scale::Linear, Scale::LogPercent),
        curves: stale.iter().take(6).map(curve).collect(),
        marks: Vec::new(),
    })
}

fn latency_plot(prediction: &Prediction) -> Plot {
    let bar = |label, times: &Distribution| (label, times.quantile(0.999), significant(times.quantile(0.999)) + " ms");
    let reads = (1..=prediction.n).map(|r| bar(format!("read, R={r}"), prediction.of(r, 1).read));
    let writes = (1..=prediction.n).map(|w| bar(format!("write, W={w}"), prediction.of(1, w).write));
    Plot::Bars {
        title: format!("latency at p99.9, N={}", prediction.n),
        bars: reads.chain(writes).collect(),
        limit: None,
    }
}
