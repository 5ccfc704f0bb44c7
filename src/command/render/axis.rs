//! Plot scales and ticks, for the terminal and for SVG. A *place* is a position along an axis, from
//! 0 to 1. A *band* is a shaded span of the horizontal axis.

use crate::command::findings::Scale;
use crate::command::numbers::grouped;

/// The layout of a line plot. All its numbers are places.
#[derive(Debug)]
pub(crate) struct PlotLayout {
    /// The place and label of each tick of the horizontal axis, from left to right.
    pub x_ticks: Vec<(f64, String)>,
    /// The same for the vertical axis, from bottom to top. Both ends have a tick.
    pub y_ticks: Vec<(f64, String)>,
    /// Each curve's legend entry and continuous segments.
    pub curves: Vec<(String, Vec<Stroke>)>,
    /// The left place, right place and label of each band.
    pub bands: Vec<(f64, f64, String)>,
}

/// A polyline of (x, y) places. Points that the scales cannot show are omitted.
type Stroke = Vec<(f64, f64)>;

impl PlotLayout {
    /// Converts `curves` and `bands` from data values to places. Round ticks divide the horizontal
    /// axis into at most `x_steps` parts. A linear vertical axis includes zero.
    pub(crate) fn new(
        y_scale: Scale,
        curves: &[(String, Vec<(f64, f64)>)],
        bands: &[(f64, f64, String)],
        x_steps: usize,
    ) -> PlotLayout {
        // The axes must cover every point that they can show, and the bands.
        let mut xs = Vec::new();
        let mut ys = Vec::new();
        for &(x, y) in curves.iter().flat_map(|(_, points)| points) {
            if is_shown((x, y), y_scale) {
                xs.push(x);
                ys.push(y);
            } else if y.is_nan() && can_show(Scale::Linear, x) {
                // NaN marks a gap in a curve, which the horizontal axis must cover too.
                xs.push(x);
            }
        }
        for (from, to, _) in bands {
            xs.extend([*from, *to]);
        }
        if can_show(y_scale, 0.0) {
            ys.push(0.0);
        }
        let x = Axis::new(Scale::Linear, &xs, x_steps).trimmed(&xs);
        let y = Axis::new(y_scale, &ys, Y_STEPS);

        let curves = curves.iter().map(|(name, points)| (name.clone(), strokes(points, &x, &y)));
        let bands =
            bands.iter().map(|(from, to, label)| (x.place(*from), x.place(*to), label.clone()));
        PlotLayout {
            x_ticks: x.labels(),
            y_ticks: y.labels(),
            curves: curves.collect(),
            bands: bands.collect(),
        }
    }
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

    fn labels(&self) -> Vec<(f64, String)> {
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
/// A rounding error of this size adds no tick.
const SLACK: f64 = 1e-9;
/// Larger values could overflow when rounded up to a tick.
const MAX_VALUE: f64 = 1e290;
/// Smaller magnitudes count as zero.
const MIN_VALUE: f64 = 1.0 / MAX_VALUE;

#[cfg(test)]
mod tests;
