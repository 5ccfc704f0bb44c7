//! The results of a sweep for programs: one record for each run, in CSV or JSON.
//!
//! A record has the varied values, the seed, and each measure. Then come the ends of each measure's
//! confidence interval, which the runs of one combination share, and last the run's caveats.

use serde_json::{Map, Value, json};

use super::columns::Column;
use crate::command::formula;
use crate::command::render::measured;
use crate::command::sweep::SweepReport;

pub(in crate::command::render) fn json(report: &SweepReport) -> Value {
    let names = field_names(report);
    let runs: Vec<Map<String, Value>> =
        records(report).map(|record| names.iter().cloned().zip(record).collect()).collect();
    let remarks = super::findings(report).remarks;
    json!({ "planned_runs": report.sweep.run_count(), "runs": runs, "remarks": remarks })
}

/// Returns a header and a line for each run. A measure without data is an empty field.
pub(crate) fn csv(report: &SweepReport) -> Vec<u8> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    let cell = |text: String| formula::guarded(&text).unwrap_or(text);
    let header = field_names(report).into_iter().map(cell);
    writer.write_record(header).expect("a vector takes every write");
    for record in records(report) {
        let fields = record.into_iter().map(|value| match value {
            Value::Null => String::new(),
            Value::String(text) => cell(text),
            Value::Object(caveats) => caveats.keys().cloned().collect::<Vec<_>>().join(" "),
            number => number.to_string(),
        });
        writer.write_record(fields).expect("all rows have the same length");
    }
    writer.into_inner().expect("a vector takes every write")
}

fn field_names(report: &SweepReport) -> Vec<String> {
    let fields: Vec<String> = report.sweep.measures().iter().map(|it| it.field()).collect();
    let ends = fields.iter().flat_map(|it| [format!("{it}_ci_low"), format!("{it}_ci_high")]);

    let mut names: Vec<_> = report.sweep.varied.iter().map(|varied| varied.name.clone()).collect();
    names.push("seed".to_owned());
    for mut name in fields.iter().cloned().chain(ends).chain(["caveats".to_owned()]) {
        // A varied name, such as `nodes`, may be that of a measure too.
        while names.contains(&name) {
            name += "_measured";
        }
        names.push(name);
    }
    names
}

/// Returns the values of each run, in the order of [`field_names`].
fn records(report: &SweepReport) -> impl Iterator<Item = Vec<Value>> {
    let combinations = report.sweep.combinations();
    let columns = Column::all(report);
    let measures = report.sweep.measures();
    report.runs.iter().map(move |run| {
        let typed = combinations[run.combination].iter();
        let mut record: Vec<Value> = typed
            .map(|text| text.parse().map_or_else(|_| Value::from(*text), Value::Number))
            .collect();
        record.push(run.seed.into());
        record.extend(run.results.iter().copied().map(measured));
        for column in &columns {
            let interval = column.cells[run.combination].and_then(|summary| summary.interval);
            let (low, high) = interval.unzip();
            record.extend([measured(low), measured(high)]);
        }
        record.push(run.caveats.touching(&measures).json());
        record
    })
}
