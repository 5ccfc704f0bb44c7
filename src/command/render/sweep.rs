//! The results of a sweep for people: a table and plots of the means over the seeds, with their 95%
//! confidence intervals.

mod columns;
mod positions;
mod records;

use serde_json::Value;

use self::columns::Column;
use self::positions::{Position, Positions};
pub(crate) use self::records::csv;
pub(super) use self::records::json;
use super::clients::STILL_FILLING;
use crate::command::findings::{ErrorBar, Figure, FigureTable, Findings, Plot};
use crate::command::measures::{Measure, Period, Role, Unit};
use crate::command::numbers::{counted, grouped, plural};
use crate::command::settings;
use crate::command::sweep::{SweepReport, Varied};

/// Returns the table, the plots and the remarks.
pub(crate) fn findings(report: &SweepReport) -> Findings {
    let columns = shown_columns(report);
    findings_with(report, &columns, plotted(report, &columns))
}

/// Like [`findings`], for a file. Its reader may see only the plots, so they include the errors,
/// and the headline says what the points and the error bars are.
pub(crate) fn saved_findings(report: &SweepReport) -> Findings {
    let columns = shown_columns(report);
    let mut plotted = plotted(report, &columns);
    let shown = |name| columns.iter().find(|it| it.measure.name == name && it.has_data());
    if let Some(errors) = shown("error_share").or(shown("failed"))
        && plotted.iter().all(|column| column.measure.name != errors.measure.name)
    {
        plotted.push(errors);
    }
    let mut findings = findings_with(report, &columns, plotted);
    findings.remarks.retain(|remark| remark != BRACKETS);

    let names: Vec<_> = report.sweep.varied.iter().map(|varied| varied.name.as_str()).collect();
    let names = names.join(" and ");
    let mut headline = match report.sweep.seeds {
        1 => format!("The results of one seed, by {names}."),
        seeds => format!("Mean of {seeds} seeds and 95% confidence interval, by {names}."),
    };
    if report.is_partial() {
        headline = format!("{headline} {}", findings.headline);
    }
    Findings { headline, ..findings }
}

fn findings_with(report: &SweepReport, columns: &[Column], plotted: Vec<&Column>) -> Findings {
    Findings {
        headline: headline(report),
        table: Some(table(report, columns)),
        plots: plotted.into_iter().map(|column| plot(report, column)).collect(),
        remarks: remarks(report, columns),
        ..Findings::default()
    }
}

/// Returns the columns of the table.
fn shown_columns(report: &SweepReport) -> Vec<Column> {
    let mut columns = Column::all(report);
    if !report.sweep.chosen.is_empty() {
        // A measure that was added to explain the chosen ones is shown only if it does.
        columns.retain(|it| report.sweep.has_chosen(it.measure.name) || it.is_nonzero());
        return columns;
    }

    columns.retain(|column| column.measure.role != Role::Goal && column.has_data());
    columns.sort_by_key(|column| column.measure.role);
    let has_difference = columns.iter().any(Column::differs);
    let shows_latency = columns.iter().any(|it| it.measure.is_latency() && it.differs());

    let mut shown: Vec<Column> = Vec::new();
    for column in columns {
        let is_wanted = match column.measure.role {
            Role::Anomaly => column.differs() || column.is_nonzero(),
            Role::Outcome if !has_difference => true,
            // A latency is only that of the successes.
            _ if column.measure.name == "error_share" && shows_latency => column.is_nonzero(),
            _ => column.differs(),
        };
        // For example, `read_p50` repeats `p50` if there are only reads.
        let is_repeated = |other: &Column| {
            column.measure.is_latency() && other.measure.is_latency() && other.cells == column.cells
        };
        if is_wanted && !shown.iter().any(is_repeated) {
            shown.push(column);
        }
    }
    shown
}

/// Returns the columns that get a plot.
fn plotted<'a>(report: &SweepReport, columns: &'a [Column]) -> Vec<&'a Column> {
    let mut plotted: Vec<&Column> = columns.iter().filter(|column| column.has_data()).collect();
    if !report.sweep.chosen.is_empty() {
        plotted.retain(|column| report.sweep.has_chosen(column.measure.name));
        return plotted;
    }

    // Many plots would push the table off the screen, so only the most important one is drawn.
    plotted.sort_by(|a, b| b.relative_change().total_cmp(&a.relative_change()));
    plotted.sort_by_key(|column| (!column.differs(), column.measure.role));
    plotted.truncate(1);
    plotted
}

fn headline(report: &SweepReport) -> String {
    let SweepReport { sweep, is_replay, runs, .. } = report;
    if report.is_partial() {
        let planned = counted(sweep.run_count() as u64, "run");
        return format!("Stopped after {} of {planned}.", grouped(runs.len() as u64));
    }

    let subject = if *is_replay { "Replayed this session" } else { "Ran the script" };
    let noun = if sweep.varied.len() == 1 { "value" } else { "combination" };
    let values = plural(sweep.combinations().len(), noun);
    format!("{subject} with {values} and {}.", plural(sweep.seeds, "seed"))
}

/// Says what the `columns` mean, and what they cannot show.
fn remarks(report: &SweepReport, columns: &[Column]) -> Vec<String> {
    let SweepReport { sweep, runs, .. } = report;
    let mut remarks = Vec::new();
    let depends_on_seed = columns.iter().any(Column::depends_on_seed);
    if columns.is_empty() {
        remarks.push("Nothing was measured. `help measures` says what each one needs.".to_owned());
    } else if sweep.chosen.is_empty()
        && sweep.combinations().len() > 1
        && !columns.iter().any(Column::differs)
    {
        let limit = if sweep.seeds > 1 { " by more than the seeds do" } else { "" };
        remarks.push(format!("No outcome of `help measures` differs{limit}."));
    }
    remarks.extend(remarks_on_gaps(columns, runs.len()));

    if depends_on_seed {
        remarks.push(BRACKETS.to_owned());
    } else if columns.iter().any(Column::has_intervals) {
        // Error bars of length zero say nothing about chance.
        remarks.push("Every seed gave the same results.".to_owned());
    }
    if runs.iter().any(|run| run.depends_on_ring) {
        remarks.extend(ONE_RING.map(str::to_owned));
    }
    if runs.iter().any(|run| run.has_unmeasured_clients) {
        remarks.push("To be measured, clients need time after their start and warm-up.".to_owned());
    }
    if runs.iter().any(|run| run.has_uncounted_losses) {
        remarks.extend(UNCOUNTED_LOSSES.map(str::to_owned));
    }
    if columns.iter().any(|column| column.measure.name == "hit_rate") {
        remarks.extend(remark_on_filling_caches(report));
    }
    for Varied { name, setting, .. } in &sweep.varied {
        if setting.is_none() && settings::find(name).is_some() {
            remarks.push(format!("`--vary {name}` only fills `{{{name}}}`, and sets nothing."));
        }
    }
    remarks
}

/// Names the values whose hit rate describes caches that were still filling.
fn remark_on_filling_caches(SweepReport { sweep, runs, .. }: &SweepReport) -> Option<String> {
    let combinations = sweep.combinations();
    let mut filling: Vec<_> = runs.iter().filter(|run| run.has_filling_caches).collect();
    filling.dedup_by_key(|run| run.combination);
    if filling.len() == combinations.len() {
        return Some(STILL_FILLING.to_owned());
    }
    let rows: Vec<String> =
        filling.iter().map(|run| sweep.describe(&combinations[run.combination])).collect();
    let (first, others) = rows.split_first()?;
    let others = match others {
        [] => String::new(),
        [second] => format!(" and {second}"),
        _ => format!(" and {}", plural(others.len(), "more row")),
    };
    Some(format!("With {first}{others}: {STILL_FILLING}"))
}

/// Names the measures for which some of the `runs` had no data. Those may be the worst runs.
fn remarks_on_gaps(columns: &[Column], runs: usize) -> Vec<String> {
    let mut remarks = Vec::new();
    let mut lacks_reaction = false;
    for column in columns.iter().filter(|column| column.runs() < runs) {
        let Measure { name, unit, period, .. } = *column.measure;
        lacks_reaction |= unit == Unit::Micros && period == Period::Present;
        remarks.push(match runs - column.runs() {
            gaps if gaps == runs => format!("No run had data for `{name}` (see `help measures`)."),
            gaps => format!("`{name}` leaves out {} without data.", counted(gaps as u64, "run")),
        });
    }
    if lacks_reaction {
        remarks.push("A time has no data if the script ends before it is over.".to_owned());
    }
    remarks
}

fn table(report: &SweepReport, columns: &[Column]) -> FigureTable {
    let sweep = &report.sweep;
    // The names share the first column, which is repeated if a wide table is split.
    let names: Vec<_> = sweep.varied.iter().map(|varied| varied.name.as_str()).collect();

    let mut rows = Vec::new();
    for (index, values) in sweep.combinations().into_iter().enumerate() {
        let mut row = vec![Figure::words("values", &names.join(", "), &values.join(", "))];
        for column in columns {
            let text = column.text(index, sweep.seeds);
            row.push(Figure::new(column.measure.name, &column.title(), Value::Null, text));
        }
        rows.push(row);
    }
    FigureTable { field: "rows", rows }
}

fn plot(report: &SweepReport, column: &Column) -> Plot {
    let (across, others) = report.sweep.varied.split_first().expect("a sweep varies a name");
    let curve_names: Vec<String> = match others.first() {
        Some(Varied { name, values, .. }) => {
            values.iter().map(|value| format!("{name} {value}")).collect()
        }
        None => vec![column.measure.name.to_owned()],
    };
    let curve_count = curve_names.len();

    let Positions { values: positions, is_logarithmic } = Positions::new(&across.values);
    let scale = if is_logarithmic { " (logarithmic)" } else { "" };
    let mut plot = Plot {
        title: column.title(),
        x_label: format!("{}{scale}", across.name),
        x_ticks: positions.iter().map(|it| (it.place, across.values[it.index].clone())).collect(),
        ..Plot::default()
    };
    for (curve, name) in curve_names.into_iter().enumerate() {
        let mut points = Vec::new();
        for &Position { index, place: x, is_word } in &positions {
            // A line would claim that there is something between two words.
            if is_word {
                points.push((x, f64::NAN));
            }
            let cell = column.cells[index * curve_count + curve];
            points.push((x, cell.map_or(f64::NAN, |summary| column.scaled(summary.mean))));
            if let Some((low, high)) = cell.and_then(|summary| summary.interval) {
                let (low, high) = (column.scaled(low), column.scaled(high));
                plot.error_bars.push(ErrorBar { curve, x, low, high });
            }
        }
        plot.curves.push((name, points));
    }
    plot
}

const BRACKETS: &str = "In brackets is the 95% confidence interval of the mean.";
const ONE_RING: [&str; 2] = [
    "All seeds share one ring, and another would place the keys differently.",
    "`balance --rings 100` compares rings.",
];
const UNCOUNTED_LOSSES: [&str; 2] = [
    "A node is still down after a power loss.",
    "The writes that it has lost count only once it restarts.",
];
