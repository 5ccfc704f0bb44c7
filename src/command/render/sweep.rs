//! The results of a sweep for people: a table and plots of the means over the seeds, with their 95%
//! confidence intervals.

mod columns;
mod positions;
mod records;

use kvsim_core::types::prose::list;
use serde_json::Value;

use self::columns::Column;
use self::positions::{Position, Positions};
pub(crate) use self::records::csv;
pub(super) use self::records::json;
use crate::command::caveats::Caveats;
use crate::command::findings::{ErrorBar, Figure, FigureTable, Findings, Plot};
use crate::command::measures::{self, MEASURES, Measure, Period, Role, Unit};
use crate::command::numbers::{counted, grouped, plural};
use crate::command::settings;
use crate::command::sweep::{Run, Sweep, SweepReport, Varied};

/// Returns the table, the plots and the remarks.
pub(crate) fn findings(report: &SweepReport) -> Findings {
    let columns = shown_columns(report);
    findings_with(report, &columns, &plotted(report, &columns))
}

/// Like [`findings`], for a file. Its reader may see only the plots, so they include the errors,
/// and the headline says what the points and the error bars are. A picture has no table.
pub(crate) fn saved_findings(report: &SweepReport, is_picture: bool) -> Findings {
    let columns = shown_columns(report);
    let mut plotted = plotted(report, &columns);
    let shown = |name| columns.iter().find(|it| it.measure.name == name && it.has_data());
    if let Some(errors) = shown("error_share").or(shown("failed"))
        && plotted.iter().all(|column| column.measure.name != errors.measure.name)
    {
        plotted.push(errors);
    }
    let mut findings = findings_with(report, &columns, &plotted);
    if is_picture && !plotted.is_empty() {
        let columns: Vec<Column> = plotted.into_iter().cloned().collect();
        findings.remarks = remarks(report, &columns);
        findings.remarks.extend(columns.iter().filter_map(|column| how_often(report, column)));
    }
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

fn findings_with(report: &SweepReport, columns: &[Column], plotted: &[&Column]) -> Findings {
    Findings {
        headline: headline(report),
        table: Some(table(report, columns)),
        plots: plotted.iter().map(|column| plot(report, column)).collect(),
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

    columns.retain(|column| column.measure.role < Role::OnRequest && column.has_data());
    columns.retain(|it| !report.runs.iter().any(|run| run.caveats.has_few_requests(it.measure)));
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
    remarks.extend(caveats(report, columns));
    for Varied { name, setting, .. } in &sweep.varied {
        if setting.is_none() && settings::find(name).is_some() {
            remarks.push(format!("`--vary {name}` only fills `{{{name}}}`, and sets nothing."));
        }
    }
    remarks
}

/// Returns the caveats that touch the `columns`, and names their rows.
fn caveats(SweepReport { sweep, runs, .. }: &SweepReport, columns: &[Column]) -> Vec<String> {
    let mut shown: Vec<&Measure> = columns.iter().map(|column| column.measure).collect();
    if sweep.chosen.is_empty() {
        // Such a table leaves out anomalies that are zero, and so says that there were none.
        shown.extend(
            MEASURES.iter().filter(|measure| {
                measure.role == Role::Anomaly && measure.period != Period::Clients
            }),
        );
        // It also lacks what could not be measured, and should say why.
        let is_unmeasured = runs.iter().any(|run| run.caveats.has_unmeasured_clients());
        shown.extend(is_unmeasured.then(|| measures::named("goodput")));
    }
    let of_run = |run: &Run| (run.combination, run.caveats.touching(&shown));
    Caveats::sentences_by_row(&runs.iter().map(of_run).collect::<Vec<_>>(), |rows| {
        let mut names = by_one_name(sweep, rows).unwrap_or_else(|| {
            let combinations = sweep.combinations();
            rows.iter().map(|row| in_a_list(sweep, &sweep.describe(&combinations[*row]))).collect()
        });
        let others = names.split_off(names.len().min(MAX_NAMED_ROWS));
        names.extend((!others.is_empty()).then(|| format!("{} more", others.len())));
        format!("With {}", list(&names))
    })
}

/// Describes `rows` by the values of one varied name, such as `nodes 4` and `nodes 6`, if no other
/// row has those.
fn by_one_name(sweep: &Sweep, rows: &[usize]) -> Option<Vec<String>> {
    let combinations = sweep.combinations();
    sweep.varied.iter().enumerate().find_map(|(index, varied)| {
        let is_used = |value: &&String| rows.iter().any(|row| combinations[*row][index] == *value);
        let values: Vec<&String> = varied.values.iter().filter(is_used).collect();
        let rows_per_value = combinations.len() / varied.values.len();
        (values.len() * rows_per_value == rows.len())
            .then(|| values.iter().map(|value| varied.describe(value)).collect())
    })
}

/// The description of a row with two values has a comma of its own.
fn in_a_list(sweep: &Sweep, row: &str) -> String {
    if sweep.varied.len() > 1 { format!("({row})") } else { row.to_owned() }
}

/// Says for a picture what the cells of the table say: in how many runs a measure was not zero.
fn how_often(SweepReport { sweep, .. }: &SweepReport, column: &Column) -> Option<String> {
    let combinations = sweep.combinations();
    let describe = |(row, values): (usize, &Vec<&str>)| {
        Some(format!(
            "{} with {}",
            column.how_often(row)?,
            in_a_list(sweep, &sweep.describe(values))
        ))
    };
    let rows: Vec<String> = combinations.iter().enumerate().filter_map(describe).collect();
    (!rows.is_empty()).then(|| format!("`{}` was above zero {}.", column.measure.name, list(&rows)))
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
const MAX_NAMED_ROWS: usize = 6;
