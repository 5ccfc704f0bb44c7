//! A result with a table and plots, such as a benchmark curve. Text, JSON, SVG and the page are all rendered from it.

use serde_json::Value;

use super::numbers;

/// An answer with tables and plots.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// A short summary of the result.
    pub headline: String,
    /// Top-level JSON fields, such as the inputs.
    pub fields: Vec<(&'static str, Value)>,
    /// The main table comes first.
    pub tables: Vec<FigureTable>,
    /// A terminal shows the first plot, a saved file all of them.
    pub plots: Vec<Plot>,
    /// Notes on how to read the numbers, and where they come from.
    pub remarks: Vec<String>,
    /// True if the findings include a failed check.
    pub has_failed: bool,
}

/// A table whose rows all have the same columns.
#[derive(Clone, Debug, Default)]
pub struct FigureTable {
    /// Its name in JSON, where it is a list of objects. The main table is `rows`.
    pub field: &'static str,
    /// The line above the table. It may be empty.
    pub title: String,
    /// The number of leading columns that identify a row. They repeat when a wide table is split.
    pub key_columns: usize,
    /// The cells.
    pub rows: Vec<Vec<Figure>>,
}

/// One cell of a table.
#[derive(Clone, Debug)]
pub struct Figure {
    /// The column's name in JSON. If it is empty, JSON leaves the column out.
    pub field: &'static str,
    /// The column's heading, with `\n` between its lines. If it is empty, only JSON has the column.
    pub heading: &'static str,
    /// The value in JSON. Strings are aligned left, all else right.
    pub value: Value,
    /// The value as displayed.
    pub text: String,
}

impl Figure {
    /// Returns a cell with a JSON value and display text.
    pub(crate) fn new(
        field: &'static str,
        heading: &'static str,
        value: impl Into<Value>,
        text: impl Into<String>,
    ) -> Figure {
        Figure { field, heading, value: value.into(), text: text.into() }
    }

    /// Returns a cell with a whole number.
    pub(crate) fn count(field: &'static str, heading: &'static str, count: u64) -> Figure {
        Figure::new(field, heading, count, numbers::grouped(count))
    }

    /// Returns a cell with a number, shown with three significant digits.
    pub(crate) fn number(field: &'static str, heading: &'static str, number: f64) -> Figure {
        Figure::new(field, heading, number, numbers::significant(number))
    }

    /// Returns a cell with words.
    pub(crate) fn words(field: &'static str, heading: &'static str, words: &str) -> Figure {
        Figure::new(field, heading, words, words)
    }
}

/// A chart.
#[derive(Clone, Debug)]
pub enum Plot {
    /// At most eight named curves over two axes, each with its points from left to right. A point whose height is
    /// not a number leaves a gap.
    ///
    /// `title` describes the vertical axis and `x_label` the horizontal one. `scales` has the horizontal scale first.
    /// `bands` are labelled spans of the horizontal axis.
    Lines {
        title: String,
        x_label: String,
        scales: (Scale, Scale),
        curves: Vec<(String, Vec<(f64, f64)>)>,
        bands: Vec<(f64, f64, String)>,
    },
    /// Horizontal bars that start at zero, each with its label, its length and the text beside it.
    ///
    /// `limit` is a labelled line across the bars, such as a mean.
    Bars { title: String, bars: Vec<(String, f64, String)>, limit: Option<(f64, String)> },
}

impl Plot {
    /// Returns the title, which says what the plot shows.
    pub(crate) fn title(&self) -> &str {
        let (Plot::Lines { title, .. } | Plot::Bars { title, .. }) = self;
        title
    }
}

/// The scale of an axis. A logarithmic one leaves out points at or below zero.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scale {
    /// Linear.
    Linear,
    /// Logarithmic, base 10.
    Log,
    /// Logarithmic, and 1 is shown as 100 %.
    LogPercent,
}
