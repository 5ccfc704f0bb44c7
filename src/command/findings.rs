//! A result with a table and plots, such as that of a sweep. Text, JSON, SVG and the page are
//! all rendered from it.

use serde_json::Value;

use super::numbers;

/// A headline with optional details.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// A short summary of the result.
    pub headline: String,
    /// Top-level JSON fields, such as the inputs.
    pub fields: Vec<(&'static str, Value)>,
    /// The detailed results.
    pub table: Option<FigureTable>,
    /// Plots of the results.
    pub plots: Vec<Plot>,
    /// Notes on how to read the numbers, and where they come from.
    pub remarks: Vec<String>,
    /// True if the findings include a failed check.
    pub has_failed: bool,
}

/// A table whose rows all have the same columns. The first column identifies a row.
#[derive(Clone, Debug)]
pub struct FigureTable {
    /// The JSON field that holds the table, as a list with one object per row.
    pub field: &'static str,
    /// The rows, each with one cell per column.
    pub rows: Vec<Vec<Figure>>,
}

/// One cell of a table.
#[derive(Clone, Debug)]
pub struct Figure {
    /// The column's name in JSON.
    pub field: &'static str,
    /// The column's heading, with `\n` between its lines. If it is empty, only JSON has the column.
    pub heading: String,
    /// The value in JSON. Strings are aligned left, all else right.
    pub value: Value,
    /// The value as displayed.
    pub text: String,
}

impl Figure {
    /// Returns a cell with a JSON value and display text.
    pub(crate) fn new(
        field: &'static str,
        heading: &str,
        value: impl Into<Value>,
        text: impl Into<String>,
    ) -> Figure {
        Figure { field, heading: heading.to_owned(), value: value.into(), text: text.into() }
    }

    /// Returns a cell with a whole number.
    pub(crate) fn count(field: &'static str, heading: &str, count: u64) -> Figure {
        Figure::new(field, heading, count, numbers::grouped(count))
    }

    /// Returns a cell with words.
    pub(crate) fn words(field: &'static str, heading: &str, words: &str) -> Figure {
        Figure::new(field, heading, words, words)
    }
}

/// The most curves that a [`Plot`] can tell apart.
pub const MAX_CURVES: usize = 6;

/// A line chart. Its horizontal axis is linear, or has the given ticks.
#[derive(Clone, Debug, Default)]
pub struct Plot {
    /// Describes the vertical axis.
    pub title: String,
    /// Describes the horizontal axis.
    pub x_label: String,
    /// The ticks of the horizontal axis from left to right, each with its label. If there are any,
    /// they and each x are fractions of the axis, from 0 to 1.
    pub x_ticks: Vec<(f64, String)>,
    /// The scale of the vertical axis.
    pub y_scale: Scale,
    /// At most [`MAX_CURVES`] curves, each with its name and its (x, y) points from left to right.
    /// A y that is NaN leaves a gap.
    pub curves: Vec<(String, Vec<(f64, f64)>)>,
    /// The ranges around points of the curves.
    pub error_bars: Vec<ErrorBar>,
    /// Each takes a row above the curves.
    pub bands: Vec<Band>,
}

/// Shaded spans of the horizontal axis that share a label.
#[derive(Clone, Debug)]
pub struct Band {
    /// The start and the end of each, from left to right.
    pub spans: Vec<(f64, f64)>,
    pub label: String,
}

/// The uncertainty of a point of a curve.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct ErrorBar {
    /// The index of the curve in [`Plot::curves`].
    pub curve: usize,
    /// The x of the point.
    pub x: f64,
    /// The least y.
    pub low: f64,
    /// The greatest y.
    pub high: f64,
}

/// The scale of an axis. A logarithmic one leaves out points at or below zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Scale {
    /// Linear.
    #[default]
    Linear,
    /// Logarithmic, base 10.
    Log,
}
