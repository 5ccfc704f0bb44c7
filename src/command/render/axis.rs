//! Plot scales and ticks, for the terminal and for SVG. A *place* is a position along an axis, from
//! 0 to 1. A *band* is a shaded span of the horizontal axis.

use crate::command::findings::{Band, ErrorBar, Plot, Scale};
use crate::command::numbers::grouped;
use crate::command::wrap::{clipped, widest};

/// The layout of a line plot. All its numbers are places.
#[derive(Debug)]
pub(crate) struct PlotLayout {
    /// The ticks of the horizontal axis, from left to right.
    pub x_ticks: Vec<Tick>,
    /// The same for the vertical axis, from bottom to top. Both ends have a tick.
    pub y_ticks: Vec<Tick>,
    /// Each curve's legend entry and continuous segments.
    pub curves: Vec<(String, Vec<Stroke>)>,
    /// The error bars whose ends differ.
    pub error_bars: Vec<ErrorBar>,
    /// True if the points belong to given ticks, and are few enough to get a marker each.
    pub has_markers: bool,
    pub bands: Vec<Band>,
}

/// The place of a tick, and its label.
type Tick = (f64, String);

/// A polyline of (x, y) places. Points that the scales cannot show are omitted.
type Stroke = Vec<(f64, f64)>;

impl PlotLayout {
    /// Converts a plot from data values to places. Unless the horizontal axis has its own, round
    /// ticks divide it into at most `x_steps` parts. A linear vertical axis includes zero.
    pub(crate) fn new(plot: &Plot, x_steps: usize) -> PlotLayout {
        let is_visible = |bar: &&ErrorBar| {
            bar.low < bar.high
                && is_shown((bar.x, bar.low), plot.y_scale)
                && is_shown((bar.x, bar.high), plot.y_scale)
        };
        let error_bars: Vec<_> = plot.error_bars.iter().filter(is_visible).collect();

        // The axes must cover every point that they can show, the error bars and the bands.
        let mut xs = Vec::new();
        let mut ys = Vec::new();
        for &(x, y) in plot.curves.iter().flat_map(|(_, points)| points) {
            if is_shown((x, y), plot.y_scale) {
                xs.push(x);
                ys.push(y);
            } else if y.is_nan() && can_show(Scale::Linear, x) {
                // NaN marks a gap in a curve, which the horizontal axis must cover too.
                xs.push(x);
            }
        }
        ys.extend(error_bars.iter().flat_map(|bar| [bar.low, bar.high]));
        xs.extend(
            plot.bands.iter().flat_map(|band| &band.spans).flat_map(|(from, to)| [*from, *to]),
        );
        if can_show(plot.y_scale, 0.0) {
            ys.push(0.0);
        }

        let y = Axis::new(plot.y_scale, &ys, Y_STEPS);
        let (x, x_ticks) = if plot.x_ticks.is_empty() {
            let x = Axis::new(Scale::Linear, &xs, x_steps).trimmed(&xs);
            let ticks = x.labels();
            (x, ticks)
        } else {
            let x = Axis { scale: Scale::Linear, low: 0.0, high: 1.0, ticks: Vec::new() };
            (x, plot.x_ticks.clone())
        };

        let curves = plot.curves.iter().enumerate().map(|(curve, (name, points))| {
            let points: Vec<_> = points.iter().map(|(x, y)| (x + shift(plot, curve), *y)).collect();
            (name.clone(), strokes(&points, &x, &y))
        });
        let error_bars = error_bars.iter().map(|bar| ErrorBar {
            curve: bar.curve,
            x: x.place(bar.x + shift(plot, bar.curve)),
            low: y.place(bar.low),
            high: y.place(bar.high),
        });
        let bands = plot.bands.iter().map(|Band { spans, label }| Band {
            spans: spans.iter().map(|(from, to)| (x.place(*from), x.place(*to))).collect(),
            label: label.clone(),
        });
        PlotLayout {
            x_ticks,
            y_ticks: y.labels(),
            curves: curves.collect(),
            error_bars: error_bars.collect(),
            has_markers: (1..=MAX_MARKERS).contains(&plot.x_ticks.len()),
            bands: bands.collect(),
        }
    }

    /// Returns the ticks of the horizontal axis in one or two rows, in which their labels fit side
    /// by side if the axis is as long as `columns` characters. If two rows are not enough, ticks
    /// are left out. The labels are escaped, and long ones are clipped.
    pub(crate) fn x_tick_rows(&self, columns: usize) -> Vec<Vec<Tick>> {
        let distance = self.x_ticks.windows(2).map(|pair| pair[1].0 - pair[0].0).reduce(f64::min);
        let room = distance.unwrap_or(1.0) * columns as f64;
        let max_width = (room as usize).saturating_sub(LABEL_GAP).max(UNCLIPPED_LABEL);
        let ticks = self.x_ticks.iter().map(|(place, label)| (*place, clipped(label, max_width)));
        let ticks: Vec<Tick> = ticks.collect();

        let (first_row, others) = fill_row(ticks.clone(), columns, LABEL_GAP);
        let (second_row, left_out) = fill_row(others, columns, LABEL_GAP);
        if !left_out.is_empty() {
            let (row, _) = fill_row(ticks, columns, SPARSE_GAP);
            return vec![row];
        }
        if second_row.is_empty() { vec![first_row] } else { vec![first_row, second_row] }
    }
}

/// Splits `ticks` into those whose labels fit into one row, `gap` apart, and the others.
fn fill_row(ticks: Vec<Tick>, columns: usize, gap: usize) -> (Vec<Tick>, Vec<Tick>) {
    let mut free_from = f64::MIN;
    ticks.into_iter().partition(|(place, label)| {
        let centre = place * columns as f64;
        let half_width = (widest([label]) + gap) as f64 / 2.0;
        let fits = centre - half_width >= free_from;
        if fits {
            free_from = centre + half_width;
        }
        fits
    })
}

/// Returns what is added to each x of a curve. At a given tick, the curves stand side by side, so
/// that their markers and error bars do not hide each other.
fn shift(plot: &Plot, curve: usize) -> f64 {
    if plot.x_ticks.is_empty() {
        return 0.0;
    }
    let curves = plot.curves.len() as f64;
    // Together they take at most half of the way to the next tick.
    let distances = plot.x_ticks.windows(2).map(|pair| pair[1].0 - pair[0].0);
    let step = CURVE_DISTANCE.min(0.5 * distances.fold(1.0, f64::min) / curves);
    step * (curve as f64 - (curves - 1.0) / 2.0)
}

/// Places the points of a curve on the axes. A value of NaN is a gap, which ends a stroke.
fn strokes(points: &[(f64, f64)], x_axis: &Axis, y_axis: &Axis) -> Vec<Stroke> {
    let mut strokes = Vec::new();
    for part in points.split(|(_, y)| y.is_nan()) {
        let shown = part.iter().filter(|point| is_shown(**point, y_axis.scale));
        let stroke: Stroke = shown.map(|&(x, y)| (x_axis.place(x), y_axis.place(y))).collect();
        if !stroke.is_empty() {
            strokes.push(stroke);
        }
    }
    strokes
}

struct Axis {
    scale: Scale,
    /// The values at the places 0 and 1.
    low: f64,
    high: f64,
    ticks: Vec<f64>,
}

impl Axis {
    /// Returns an axis around `values` with a tick at each end.
    fn new(scale: Scale, values: &[f64], max_steps: usize) -> Axis {
        let max_steps = max_steps.max(2) as i32;
        let ticks = if scale == Scale::Log {
            log_ticks(extent(values), max_steps)
        } else {
            // Whole numbers get no ticks between them.
            let is_count = values.iter().all(|value| value.fract() == 0.0);
            let min_step = if is_count { 1.0 } else { 0.0 };
            linear_ticks(extent(values), max_steps, min_step)
        };
        let (low, high) = extent(&ticks);
        Axis { scale, low, high, ticks }
    }

    /// Ends the axis at the greatest value instead of the tick after it, if at least three ticks
    /// remain.
    fn trimmed(mut self, values: &[f64]) -> Axis {
        let (_, high) = extent(values);
        let ticks_in_range =
            self.ticks.partition_point(|tick| self.place(*tick) <= self.place(high) + SLACK);
        if ticks_in_range >= 3 {
            self.ticks.truncate(ticks_in_range);
            self.high = high;
        }
        self
    }

    /// Returns the position of `value` along the axis, from 0 to 1.
    fn place(&self, value: f64) -> f64 {
        let scaled = |value| if self.scale == Scale::Log { libm::log10(value) } else { value };
        let low = scaled(self.low);
        let high = scaled(self.high);
        ((scaled(value) - low) / (high - low)).clamp(0.0, 1.0)
    }

    fn labels(&self) -> Vec<Tick> {
        self.ticks.iter().map(|tick| (self.place(*tick), shortest(*tick))).collect()
    }
}

/// Returns multiples of a step, which is 1, 2 or 5 times a power of ten. The range 3 to 47 in at
/// most 6 steps gets the ticks 0, 10, 20, 30, 40 and 50.
fn linear_ticks((low, high): (f64, f64), max_steps: i32, min_step: f64) -> Vec<f64> {
    // Avoid an empty range: use 0 to 1 if all values are zero, or extend to zero if all are equal.
    let size = low.abs().max(high.abs());
    let (low, high) = if size < MIN_VALUE {
        (0.0, 1.0)
    } else if high - low < size * 1e-8 {
        (low.min(0.0), high.max(0.0))
    } else {
        (low, high)
    };

    // Start from the power of ten below the step that would divide the range exactly.
    let exact_step = (high - low) / f64::from(max_steps);
    let power = libm::exp10(libm::log10(exact_step).floor()).max(min_step);
    // Rounding both ends outwards adds steps, so even ten times the power may be too small.
    for factor in [1.0, 2.0, 5.0, 10.0, 20.0] {
        let step: f64 = factor * power;
        let first = (low / step + SLACK).floor() as i64;
        let last = (high / step - SLACK).ceil() as i64;
        if last - first <= i64::from(max_steps) {
            return (first..=last).map(|nth| nth as f64 * step).collect();
        }
    }
    vec![low, high]
}

/// Returns powers of ten, and 2 and 5 times each if there is room.
fn log_ticks((low, high): (f64, f64), max_steps: i32) -> Vec<f64> {
    let top = (libm::log10(high) - SLACK).ceil() as i32;
    // The axis spans at least one decade, even if all values are equal.
    let bottom = ((libm::log10(low) + SLACK).floor() as i32).min(top - 1);
    let power = |exponent: i32| libm::exp10(exponent.into());

    let decades = top - bottom;
    if 3 * decades <= max_steps {
        let decade = |exponent| [1.0, 2.0, 5.0].map(|factor| factor * power(exponent));
        return (bottom..top).flat_map(decade).chain([power(top)]).collect();
    }

    // A step spans `stride` decades. Both divisions round up, because the ticks must cover all
    // decades in at most `max_steps` steps.
    let stride = (decades - 1) / max_steps + 1;
    let steps = (decades - 1) / stride + 1;
    (0..=steps).map(|step| power(bottom + step * stride)).collect()
}

/// Formats a round number with as few digits as it needs.
fn shortest(number: f64) -> String {
    // Rounding turns 0.30000000000000004 into 0.3.
    let number = format!("{number:.11e}").parse().unwrap_or(number);
    match number {
        ..0.0 => format!("-{}", shortest(-number)),
        0.0..1e7 if number.fract() == 0.0 => grouped(number as u64),
        1e-4..1e7 => number.to_string(),
        _ => format!("{number:e}"),
    }
}

/// Returns the least and the greatest value. Without values it returns 1, which every scale shows.
fn extent(values: &[f64]) -> (f64, f64) {
    let Some((&first, others)) = values.split_first() else { return (1.0, 1.0) };
    let low = others.iter().copied().fold(first, f64::min);
    let high = others.iter().copied().fold(first, f64::max);
    (low, high)
}

fn is_shown((x, y): (f64, f64), y_scale: Scale) -> bool {
    can_show(Scale::Linear, x) && can_show(y_scale, y)
}

fn can_show(scale: Scale, value: f64) -> bool {
    match scale {
        Scale::Linear => value.abs() <= MAX_VALUE,
        Scale::Log => (MIN_VALUE..=MAX_VALUE).contains(&value),
    }
}

/// The maximum number of steps between the ticks of the vertical axis.
const Y_STEPS: usize = 6;
/// More markers would hide their curve.
const MAX_MARKERS: usize = 24;
/// The share of the horizontal axis between the points that two curves have at one tick.
const CURVE_DISTANCE: f64 = 0.014;
/// The columns between two labels of the horizontal axis.
const LABEL_GAP: usize = 1;
/// The same if some ticks are left out anyway.
const SPARSE_GAP: usize = 3;
/// A label of this many columns is never clipped. Its neighbours make room instead.
const UNCLIPPED_LABEL: usize = 16;
/// A rounding error of this size adds no tick.
const SLACK: f64 = 1e-9;
/// Larger values could overflow when rounded up to a tick.
const MAX_VALUE: f64 = 1e290;
/// Smaller magnitudes count as zero.
const MIN_VALUE: f64 = 1.0 / MAX_VALUE;

#[cfg(test)]
mod tests;
