//! The results of a sweep. People get a table and plots with the mean and the range over the seeds,
//! and programs get one row for each run.

use serde_json::{Map, Value, json};

use crate::command::findings::{ErrorBar, Figure, FigureTable, Findings, Plot};
use crate::command::measures::{Measure, Unit};
use crate::command::numbers::{counted, grouped, plural, significant};
use crate::command::sweep::{SweepReport, Varied};

/// Returns the table, the plots and the remarks.
pub(crate) fn findings(report: &SweepReport) -> Findings {
    let sweep = &report.sweep;
    let mut columns = columns(report);
    let mut remarks = Vec::new();

    if sweep.chosen.is_empty() {
        columns.retain(Column::has_data);
        if columns.iter().any(Column::differs) {
            columns.retain(Column::differs);
        } else if !columns.is_empty() && sweep.combinations().len() > 1 {
            remarks.push("No measure differs between the rows.".to_owned());
        }
    } else {
        // A measure that was added to explain the chosen ones is shown only if it does.
        columns.retain(|column| sweep.has_chosen(column.measure.name) || column.highest() > 0.0);
    }
    remarks.extend(remarks_on_seeds(&columns));
    if columns.is_empty() {
        remarks.push("Nothing was measured. `help measures` says what each one needs.".to_owned());
    }
    for Column { measure, .. } in columns.iter().filter(|column| !column.has_data()) {
        remarks.push(format!("No run had data for `{}` (see `help measures`).", measure.name));
    }

    // Many plots would push the table off the screen.
    let mut plotted: Vec<&Column> = columns.iter().filter(|column| column.has_data()).collect();
    if sweep.chosen.is_empty() {
        plotted.sort_by(|a, b| b.relative_change().total_cmp(&a.relative_change()));
        plotted.truncate(1);
    } else {
        plotted.retain(|column| sweep.has_chosen(column.measure.name));
    }
    Findings {
        headline: headline(report),
        table: Some(table(report, &columns)),
        plots: plotted.into_iter().map(|column| plot(report, column)).collect(),
        remarks,
        ..Findings::default()
    }
}

/// Like [`findings`], for a file. Its reader has not seen the command, so the headline says what
/// the points and the error bars are.
pub(crate) fn saved_findings(report: &SweepReport) -> Findings {
    let findings = findings(report);
    let names: Vec<_> = report.sweep.varied.iter().map(|varied| varied.name.as_str()).collect();
    let seeds = plural(report.sweep.seeds, "seed");
    let mut headline = format!("Mean and range over {seeds}, by {}.", names.join(" and "));
    if report.is_partial() {
        headline = format!("{headline} {}", findings.headline);
    }
    Findings { headline, ..findings }
}

pub(super) fn json(report: &SweepReport) -> Value {
    let names = field_names(report);
    let runs: Vec<Map<String, Value>> =
        rows(report).map(|row| names.iter().cloned().zip(row).collect()).collect();
    json!({ "planned_runs": report.sweep.run_count(), "runs": runs })
}

/// Returns a header and a line for each run. A measure without data is an empty field.
pub(crate) fn csv(report: &SweepReport) -> Vec<u8> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(field_names(report)).expect("a vector takes every write");
    for row in rows(report) {
        let fields = row.into_iter().map(|value| match value {
            Value::Null => String::new(),
            Value::String(text) => text,
            number => number.to_string(),
        });
        writer.write_record(fields).expect("all rows have the same length");
    }
    writer.into_inner().expect("a vector takes every write")
}

fn field_names(report: &SweepReport) -> Vec<String> {
    let mut names: Vec<_> = report.sweep.varied.iter().map(|varied| varied.name.clone()).collect();
    names.push("seed".to_owned());
    for Measure { name, unit, .. } in report.sweep.measures() {
        names.push(format!("{name}{}", unit.suffix()));
    }
    names
}

/// Returns the values of each run, in the order of [`field_names`].
fn rows(report: &SweepReport) -> impl Iterator<Item = Vec<Value>> {
    let combinations = report.sweep.combinations();
    report.runs.iter().map(move |run| {
        let typed = combinations[run.combination].iter();
        let mut row: Vec<Value> = typed
            .map(|text| text.parse().map_or_else(|_| Value::from(*text), Value::Number))
            .collect();
        row.push(run.seed.into());
        row.extend(run.results.iter().map(|result| result.map_or(Value::Null, number)));
        row
    })
}

/// Returns a whole number without a fraction.
fn number(value: f64) -> Value {
    if value == (value as i64) as f64 { json!(value as i64) } else { json!(value) }
}

/// The results of one measure.
struct Column {
    measure: &'static Measure,
    /// One for each combination, unless none of its runs had data.
    cells: Vec<Option<Summary>>,
}

/// The values of a measure over the seeds, in the unit of its axis.
#[derive(Clone, Copy)]
struct Summary {
    mean: f64,
    low: f64,
    high: f64,
    /// The number of runs that had data.
    runs: usize,
}

fn columns(report: &SweepReport) -> Vec<Column> {
    let mut columns = Vec::new();
    for (index, measure) in report.sweep.measures().into_iter().enumerate() {
        let (_, factor) = measure.unit.axis();
        let mut values = vec![Vec::new(); report.sweep.combinations().len()];
        for run in &report.runs {
            values[run.combination].extend(run.results[index].map(|value| value * factor));
        }
        columns.push(Column { measure, cells: values.iter().map(|it| Summary::new(it)).collect() });
    }
    columns
}

impl Column {
    fn has_data(&self) -> bool {
        self.cells.iter().any(Option::is_some)
    }

    /// Returns true if the table would show different means.
    fn differs(&self) -> bool {
        let mean = |cell: &Option<Summary>| cell.map(|summary| significant(summary.mean));
        self.cells.iter().any(|cell| mean(cell) != mean(&self.cells[0]))
    }

    fn means(&self) -> impl Iterator<Item = f64> {
        self.cells.iter().flatten().map(|summary| summary.mean)
    }

    /// Returns the highest mean, or 0 without data.
    fn highest(&self) -> f64 {
        self.means().fold(0.0, f64::max)
    }

    /// Returns how far the lowest mean is below the highest, as a share from 0 to 1.
    fn relative_change(&self) -> f64 {
        let highest = self.highest();
        if highest > 0.0 { 1.0 - self.means().fold(highest, f64::min) / highest } else { 0.0 }
    }

    /// Returns the measure's name with its unit, such as `p99 (ms)`.
    fn title(&self) -> String {
        match self.measure.unit.axis() {
            ("", _) => self.measure.name.to_owned(),
            (unit, _) => format!("{} ({unit})", self.measure.name),
        }
    }
}

impl Summary {
    fn new(values: &[f64]) -> Option<Summary> {
        let low = values.iter().copied().reduce(f64::min)?;
        let high = values.iter().copied().reduce(f64::max)?;
        // Rounding errors must not put the mean of equal values beside them.
        let mean = (values.iter().sum::<f64>() / values.len() as f64).clamp(low, high);
        Some(Summary { mean, low, high, runs: values.len() })
    }

    /// Returns a text such as `2.10 (1.90 to 2.30)`.
    fn text(self, unit: Unit, seeds: usize) -> String {
        let mut details = Vec::new();
        if self.low < self.high {
            details.push(format!("{} to {}", shown(self.low, unit), shown(self.high, unit)));
        }
        if self.runs < seeds {
            details.push(plural(self.runs, "seed"));
        }

        let mean = shown(self.mean, unit);
        if details.is_empty() { mean } else { format!("{mean} ({})", details.join(", ")) }
    }
}

/// Formats a measure's value. A count of 3 is not `3.00`.
fn shown(value: f64, unit: Unit) -> String {
    if unit == Unit::Count && value.fract() == 0.0 {
        grouped(value as u64)
    } else {
        significant(value)
    }
}

fn headline(report: &SweepReport) -> String {
    let SweepReport { sweep, is_replay, runs } = report;
    if report.is_partial() {
        let planned = counted(sweep.run_count() as u64, "run");
        return format!("Stopped after {} of {planned}.", grouped(runs.len() as u64));
    }

    let subject = if *is_replay { "Replayed this session" } else { "Ran the script" };
    let noun = if sweep.varied.len() == 1 { "value" } else { "combination" };
    let values = plural(sweep.combinations().len(), noun);
    format!("{subject} with {values} and {}.", plural(sweep.seeds, "seed"))
}

/// Warns that error bars of length zero say nothing about chance.
fn remarks_on_seeds(columns: &[Column]) -> Vec<String> {
    let summaries: Vec<&Summary> = columns.iter().flat_map(|it| &it.cells).flatten().collect();
    let has_repeats = summaries.iter().any(|summary| summary.runs > 1);
    if !has_repeats || summaries.iter().any(|summary| summary.low < summary.high) {
        return Vec::new();
    }

    let mut remarks = vec!["Every seed gave the same results.".to_owned()];
    if columns.iter().any(|column| column.measure.name == "fullest") {
        remarks.push(
            "A seed does not change the ring. `balance --rings 100` compares rings.".to_owned(),
        );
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
            let text = column.cells[index]
                .map_or("-".to_owned(), |cell| cell.text(column.measure.unit, sweep.seeds));
            row.push(Figure::new(column.measure.name, &column.title(), Value::Null, text));
        }
        rows.push(row);
    }
    FigureTable { field: "rows", rows }
}

fn plot(report: &SweepReport, column: &Column) -> Plot {
    let (across, others) = report.sweep.varied.split_first().expect("a sweep varies a name");
    let curve_names: Vec<String> = match others.first() {
        Some(Varied { name, values }) => values.iter().map(|it| format!("{name} {it}")).collect(),
        None => vec![column.measure.name.to_owned()],
    };

    let mut plot = Plot {
        title: column.title(),
        x_label: across.name.clone(),
        x_names: across.values.clone(),
        curves: curve_names.into_iter().map(|name| (name, Vec::new())).collect(),
        ..Plot::default()
    };
    let curve_count = plot.curves.len();
    for (combination, cell) in column.cells.iter().enumerate() {
        let x = (combination / curve_count) as f64;
        let curve = combination % curve_count;
        let (_, points) = &mut plot.curves[curve];
        points.push((x, cell.map_or(f64::NAN, |summary| summary.mean)));
        if let Some(Summary { low, high, .. }) = *cell {
            plot.error_bars.push(ErrorBar { curve, x, low, high });
        }
    }
    plot
}
