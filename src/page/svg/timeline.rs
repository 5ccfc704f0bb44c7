//! A whole history on a time axis. From top to bottom, the picture has:
//!
//! - A row for each fault, with a bar for each time that it was on.
//! - A row for each violation of linearizability, with a dot for each operation of its [`Proof`].
//! - A *lane* for each node: a histogram of the requests that were sent to it.
//! - The time axis and the legend.
//!
//! Requests are bucketed into a fixed number of columns and the rows are capped, so the image size
//! is bounded.

use std::collections::BTreeMap;

use kvsim_core::types::Duration;
use kvsim_sim::api::recording::PlotImage;
use kvsim_sim::history::{
    Action, HistoryFault, Moment, OpStatus, Proof, RecordedHistory, RecordedOp,
};

use super::{COLORS, INK, Svg, short};
use crate::command::findings::{Band, Plot};
use crate::command::numbers::{counted, grouped};
use crate::command::render::{PlotLayout, ProofDiagram};

/// Draws a history, unless it is empty.
pub fn timeline(history: &RecordedHistory, violations: &[Proof]) -> Option<PlotImage> {
    let axis = TimeAxis::new(history)?;
    let mut sheet = Sheet { body: Svg(String::new()), y: TOP };
    for (name, faults) in fault_rows(&history.faults) {
        sheet.fault(&name, &axis.spans(faults));
    }
    for violation in violations {
        sheet.proof(violation, &axis);
    }

    let lanes = lanes(history, &axis);
    let most_done = lanes.iter().flat_map(|lane| lane.done).max().unwrap_or(0);
    for lane in &lanes {
        sheet.lane(lane, most_done);
    }
    let bottom = sheet.y;
    sheet.axis(&axis);
    sheet.legend(most_done);

    let title = if history.faults.is_empty() {
        "requests over time"
    } else {
        "faults and requests over time"
    };
    let mut svg = Svg::new(RIGHT + LEFT, sheet.y, title);
    svg.text((24.0, 32.0), "bold", title);
    // The shade lies behind all rows, so that the eye can follow a fault down to the requests.
    let shade =
        axis.spans(&history.faults).into_iter().map(|(from, to)| rectangle(from, to, TOP, bottom));
    fill(&mut svg, SHADE, shade);
    svg.add(sheet.body.0.trim_end());
    Some(PlotImage { title: title.to_owned(), svg: svg.finish().into() })
}

/// Maps moments to x-coordinates by time.
struct TimeAxis {
    /// The first and the last moment, in microseconds.
    first: u64,
    last: u64,
    /// Their x-coordinates.
    left: f64,
    right: f64,
    /// The x-coordinate and the label of each tick.
    ticks: Vec<(f64, String)>,
    label: String,
}

impl TimeAxis {
    fn new(history: &RecordedHistory) -> Option<TimeAxis> {
        // Faults alone are not worth a picture.
        requests(history).next()?;
        let fault_moments =
            history.faults.iter().flat_map(|fault| [Some(fault.from), fault.to]).flatten();
        let request_moments = requests(history).flat_map(|request| [request.start, request.end]);
        let times = request_moments.chain(fault_moments).map(|moment| moment.time.0);
        let first = times.clone().min()?;
        let last = times.max()?.max(first + 1);

        // A short history late in a session would get long labels that differ only in their last
        // digits. Its labels therefore count from the second in which it begins.
        let second = Duration::SECOND.as_micros();
        let is_short_and_late = first / 1_000 > last - first;
        let seconds_before = if is_short_and_late { first / second } else { 0 };
        let label = match seconds_before {
            0 => "seconds".to_owned(),
            _ => format!("seconds after {} s", grouped(seconds_before)),
        };

        let to_seconds = |time: u64| (time - seconds_before * second) as f64 / second as f64;
        // `PlotLayout` chooses round numbers for the ticks. Give it a plot without curves, and the
        // history as its only band. It returns all positions as shares of the width.
        let bands =
            vec![Band { spans: vec![(to_seconds(first), to_seconds(last))], label: String::new() }];
        let layout = PlotLayout::new(&Plot { bands, ..Plot::default() }, MAX_AXIS_STEPS);
        let x = |share: f64| LEFT + share * (RIGHT - LEFT);
        let (left, right) = layout.bands.first()?.spans.first()?;
        let ticks =
            layout.x_ticks.iter().map(|(share, label)| (x(*share), label.clone())).collect();
        Some(TimeAxis { first, last, left: x(*left), right: x(*right), ticks, label })
    }

    /// Returns a moment's x-coordinate. A moment before the first, such as that of a key's initial
    /// value, goes at the start.
    fn x(&self, moment: Moment) -> f64 {
        let share =
            moment.time.0.saturating_sub(self.first) as f64 / (self.last - self.first) as f64;
        self.left + share * (self.right - self.left)
    }

    /// Returns the faults' horizontal spans, sorted, with overlapping ones merged.
    fn spans<'a>(&self, faults: impl IntoIterator<Item = &'a HistoryFault>) -> Vec<(f64, f64)> {
        let edges = |fault: &HistoryFault| {
            let from = self.x(fault.from);
            let to = match fault.to {
                Some(to) => self.x(to),
                None => self.right,
            };
            (from, to.max(from + MIN_WIDTH))
        };
        let mut spans: Vec<(f64, f64)> = faults.into_iter().map(edges).collect();
        spans.sort_by(|one, other| one.0.total_cmp(&other.0));

        let mut merged: Vec<(f64, f64)> = Vec::new();
        for (from, to) in spans {
            match merged.last_mut() {
                Some((_, end)) if from <= *end => *end = end.max(to),
                _ => merged.push((from, to)),
            }
        }
        merged
    }
}

/// Returns the operations that a client sent, without those that stand for keys' initial values.
fn requests(history: &RecordedHistory) -> impl Iterator<Item = &RecordedOp> + Clone {
    history.operations.iter().filter(|operation| !matches!(operation.action, Action::Initial(_)))
}

/// Groups faults into rows by name, in order of first occurrence. Any overflow shares the last row.
fn fault_rows(faults: &[HistoryFault]) -> Vec<(String, Vec<&HistoryFault>)> {
    let mut rows: Vec<(String, Vec<&HistoryFault>)> = Vec::new();
    let mut others = Vec::new();
    for fault in faults {
        match rows.iter().position(|(name, _)| *name == fault.fault) {
            Some(row) => rows[row].1.push(fault),
            None if rows.len() < MAX_FAULT_ROWS => rows.push((fault.fault.clone(), vec![fault])),
            None => others.push(fault),
        }
    }
    if !others.is_empty() {
        rows.push((counted(others.len() as u64, "other fault"), others));
    }
    rows
}

/// The requests to one node, counted by outcome and by the column in which they began.
struct Lane {
    name: String,
    done: [u64; COLUMNS],
    failed: [u64; COLUMNS],
    indeterminate: [u64; COLUMNS],
}

/// Returns a lane for each node, up to [`MAX_LANES`]. The remaining nodes share a lane, and so do
/// the requests without a node.
fn lanes(history: &RecordedHistory, axis: &TimeAxis) -> Vec<Lane> {
    // The map's key is (order, name). A node's order is the length of its name, so that node10
    // follows node9. The two shared lanes come last.
    let mut lanes: BTreeMap<(usize, &str), Lane> = BTreeMap::new();
    for operation in requests(history) {
        let (order, name) = match operation.node.as_deref() {
            Some(name) if lanes.len() < MAX_LANES || lanes.contains_key(&(name.len(), name)) => {
                (name.len(), name)
            }
            Some(_) => (usize::MAX - 1, "other nodes"),
            None => (usize::MAX, "no node"),
        };
        let lane = lanes.entry((order, name)).or_insert_with(|| Lane {
            name: short(name.as_bytes(), 30),
            done: [0; COLUMNS],
            failed: [0; COLUMNS],
            indeterminate: [0; COLUMNS],
        });

        let counts = match operation.outcome {
            OpStatus::Ok => &mut lane.done,
            OpStatus::Failed => &mut lane.failed,
            OpStatus::Indeterminate => &mut lane.indeterminate,
        };
        let column = ((axis.x(operation.start) - LEFT) / COLUMN_WIDTH) as usize;
        counts[column.min(COLUMNS - 1)] += 1;
    }
    lanes.into_values().collect()
}

/// The rows of the picture, which grow downwards.
struct Sheet {
    body: Svg,
    /// The top of the free space.
    y: f64,
}

impl Sheet {
    fn fault(&mut self, name: &str, spans: &[(f64, f64)]) {
        self.caption(spans.first().map_or(LEFT, |span| span.0), &short(name.as_bytes(), 80));
        let bars = spans.iter().map(|(from, to)| rectangle(*from, *to, self.y, self.y + 6.0));
        fill(&mut self.body, INK, bars);
        self.y += 10.0;
    }

    fn proof(&mut self, violation: &Proof, axis: &TimeAxis) {
        let starts: Vec<f64> =
            ProofDiagram::new(violation).rows.iter().map(|row| axis.x(row.start)).collect();
        let key = short(&violation.key, 40);
        self.caption(
            starts.first().copied().unwrap_or(LEFT),
            &format!("operations of the proof for key {key}"),
        );
        for x in starts {
            self.body.dot((x, self.y + 6.0), 6.0, INK);
        }
        self.y += 16.0;
    }

    /// Draws successful requests as bars, of which `most_done` gets the full height. Failed and
    /// indeterminate requests are often rare, so they get marks of a fixed size below the bars.
    fn lane(&mut self, lane: &Lane, most_done: u64) {
        let [done, failed, indeterminate] = [lane.done, lane.failed, lane.indeterminate]
            .map(|counts| grouped(counts.iter().sum::<u64>()));
        self.y += 6.0;
        self.caption(
            LEFT,
            &format!("{}: {done} done, {failed} failed, {indeterminate} indeterminate", lane.name),
        );

        let base = self.y + BAR_HEIGHT;
        let height = |count: u64| (BAR_HEIGHT * count as f64 / most_done as f64).max(MIN_WIDTH);
        fill(&mut self.body, GRID, [rectangle(LEFT, RIGHT, base, base + 1.0)]);
        self.columns(&lane.done, DONE, |count| (base - height(count), base));
        self.columns(&lane.failed, FAILED, |_| (base + 2.0, base + 8.0));
        self.columns(&lane.indeterminate, INDETERMINATE, |_| (base + 9.0, base + 15.0));
        self.y = base + 15.0;
    }

    /// Fills each non-empty column. `extent` maps its count to (top, bottom).
    fn columns(&mut self, counts: &[u64], color: &str, extent: impl Fn(u64) -> (f64, f64)) {
        let mut outlines = Vec::new();
        for (index, &count) in counts.iter().enumerate() {
            if count > 0 {
                let left = LEFT + COLUMN_WIDTH * index as f64;
                let (top, bottom) = extent(count);
                outlines.push(rectangle(left, left + COLUMN_WIDTH, top, bottom));
            }
        }
        fill(&mut self.body, color, outlines);
    }

    fn axis(&mut self, axis: &TimeAxis) {
        let y = self.y;
        let marks = axis.ticks.iter().map(|(x, _)| rectangle(x - 0.5, x + 0.5, y, y + 6.0));
        fill(&mut self.body, INK, marks.chain([rectangle(LEFT, RIGHT, y, y + 1.0)]));
        for (x, label) in &axis.ticks {
            self.body.text((*x, y + 18.0), "middle dim", label);
        }
        self.body.text((LEFT.midpoint(RIGHT), y + 40.0), "middle dim", &axis.label);
        self.y += 56.0;
    }

    fn legend(&mut self, most_done: u64) {
        let y = self.y + 12.0;
        let done = format!("done (the highest bar: {})", grouped(most_done));
        let entries = [
            (0.0, DONE, &*done),
            (290.0, FAILED, "some failed"),
            (440.0, INDETERMINATE, "some indeterminate"),
        ];
        for (indent, color, meaning) in entries {
            let x = LEFT + indent;
            fill(&mut self.body, color, [rectangle(x, x + 12.0, y - 6.0, y + 6.0)]);
            self.body.text((x + 18.0, y), "dim", meaning);
        }
        self.body.text(
            (LEFT, y + 24.0),
            "dim",
            "Requests are counted when they start. Faults are shaded.",
        );
        self.y = y + 48.0;
    }

    /// Writes a row of text that begins at `x`, or further left if it would leave the picture.
    fn caption(&mut self, x: f64, text: &str) {
        // The viewer chooses the font, so the width is an estimate.
        let width = 8.0 * text.chars().count() as f64;
        self.body.text((x.min(RIGHT - width).max(LEFT), self.y + 11.0), "", text);
        self.y += 22.0;
    }
}

/// Returns the outline of a rectangle, as a part of a path.
fn rectangle(left: f64, right: f64, top: f64, bottom: f64) -> String {
    format!("M{left:.1} {top:.1}H{right:.1}V{bottom:.1}H{left:.1}z")
}

/// Fills the `outlines` as one path.
fn fill(svg: &mut Svg, color: &str, outlines: impl IntoIterator<Item = String>) {
    let path: String = outlines.into_iter().collect();
    if !path.is_empty() {
        svg.add(&format!(r#"<path d="{path}" fill="{color}"/>"#));
    }
}

const LEFT: f64 = 36.0;
const RIGHT: f64 = 804.0;
const TOP: f64 = 54.0;
const COLUMNS: usize = 128;
const COLUMN_WIDTH: f64 = (RIGHT - LEFT) / COLUMNS as f64;
/// The ticks divide the time axis into at most this many parts.
const MAX_AXIS_STEPS: usize = 8;
const BAR_HEIGHT: f64 = 32.0;
/// The minimum fault width and bar height, to keep them visible.
const MIN_WIDTH: f64 = 2.0;
/// The maximum number of named fault rows.
const MAX_FAULT_ROWS: usize = 16;
/// The maximum number of per-node lanes.
const MAX_LANES: usize = 12;
const DONE: &str = COLORS[0];
const FAILED: &str = COLORS[5];
const INDETERMINATE: &str = COLORS[3];
const SHADE: &str = "#e8eaec";
const GRID: &str = "#8c959f";

#[cfg(test)]
mod tests;
