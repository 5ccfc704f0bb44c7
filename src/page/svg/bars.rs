//! One bar chart for `show`, `balance` and `plan`: a row for each node, whose bar may have several
//! parts.

use std::collections::BTreeMap;

use kvsim_sim::api::balance::BalanceReport;
use kvsim_sim::api::{NodeState, RingPlan, StatsReport};

use super::plots::{NOTE_COLUMNS, wrapped};
use super::{COLORS, Svg, short};
use crate::command::caveats::Caveats;
use crate::command::numbers::{counted, grouped};

/// The colour and the name of a part of each bar. A single part needs no name.
type Part = (&'static str, &'static str);

struct Bar<const PARTS: usize> {
    label: String,
    lengths: [f64; PARTS],
    /// The text beside the bar.
    figure: String,
}

/// Draws the copies on each node.
pub fn copies(stats: &StatsReport) -> String {
    let bars = stats.nodes.iter().map(|node| {
        // The copies on a node that is down cannot be counted.
        let is_down = node.state == NodeState::Down;
        let primaries = node.primaries.min(node.keys);
        let lengths = if is_down { [0, 0] } else { [primaries, node.keys - primaries] };
        let figure = if is_down { "down".to_owned() } else { grouped(node.keys) };
        Bar { label: node.id.clone(), lengths: lengths.map(|copies| copies as f64), figure }
    });
    let at_least = if stats.is_partial { "at least " } else { "" };
    let title = format!("The copies of {at_least}{} on each node", counted(stats.keys, "key"));
    chart(&title, [(COLORS[0], "primary copies"), (COLORS[4], "other copies")], bars.collect(), &[])
}

/// Draws the load of each node, or if there are several rings, that of their fullest nodes.
pub fn balance(report: &BalanceReport) -> String {
    let bar =
        |label: String, load: f64| Bar { label, lengths: [load], figure: format!("{load:.2}") };
    let placement = |vnodes: Option<u16>| match vnodes {
        Some(vnodes) => counted(vnodes.into(), "virtual node"),
        None => "hash mod N".to_owned(),
    };

    let (title, bars) = if report.rings > 1 {
        let rings = counted(report.rings.into(), "ring");
        let bars = report.rows.iter().map(|row| bar(placement(row.vnodes), row.fullest));
        (format!("The fullest node for its fair share, mean of {rings}"), bars.collect())
    } else {
        let row = &report.rows[report.main_row];
        let bars = report.ids.iter().zip(&row.loads).map(|(id, load)| bar(id.clone(), *load));
        let what = if report.primaries_only { "Primaries" } else { "Copies" };
        (
            format!("{what} divided by the fair share, with {}", placement(row.vnodes)),
            bars.collect(),
        )
    };
    chart(&title, [(COLORS[0], "")], bars, &[])
}

/// Draws the copies on each node before and after all `steps`.
pub fn plan(steps: &[RingPlan]) -> String {
    let mut copies: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for member in steps.iter().flat_map(|step| &step.members) {
        let (_, after) = copies.entry(&member.id).or_insert((member.copies, 0));
        *after = member.pending_copies;
    }
    let bars = copies.into_iter().map(|(name, (now, after))| {
        let kept = now.min(after);
        Bar {
            label: name.to_owned(),
            lengths: [kept, after - kept, now - kept].map(|copies| copies as f64),
            figure: format!("{} → {}", grouped(now), grouped(after)),
        }
    });
    let parts = [(COLORS[0], "stays"), (COLORS[1], "comes"), (GREY, "goes")];
    let caveats = Caveats::of_plan(steps).sentences();
    chart("The copies on each node, now and after the plan", parts, bars.collect(), &caveats)
}

fn chart<const PARTS: usize>(
    title: &str,
    parts: [Part; PARTS],
    bars: Vec<Bar<PARTS>>,
    notes: &[String],
) -> String {
    let top = if PARTS > 1 { 104.0 } else { 76.0 };
    let notes: Vec<String> = notes.iter().flat_map(|note| wrapped(note, NOTE_COLUMNS)).collect();
    let mut svg = Svg::new(WIDTH, top + ROW * (bars.len() + notes.len()) as f64 + 10.0, title);
    for (row, line) in (bars.len()..).zip(&notes) {
        svg.text((MARGIN, top + ROW * row as f64 + 4.0), "dim", line);
    }
    svg.text((MARGIN, 36.0), "large", title);
    for (nth, (color, name)) in parts.iter().enumerate().filter(|_| PARTS > 1) {
        let x = MARGIN + 160.0 * nth as f64;
        rectangle(&mut svg, (x, 68.0), THICKNESS, color);
        svg.text((x + THICKNESS + 8.0, 68.0), "dim", name);
    }

    let labels: Vec<String> = bars.iter().map(|bar| short(bar.label.as_bytes(), 24)).collect();
    let left = MARGIN + text_width(labels.iter()) + GAP;
    let room = WIDTH - MARGIN - text_width(bars.iter().map(|bar| &bar.figure)) - GAP - left;
    let longest = bars.iter().map(|bar| bar.lengths.iter().sum()).fold(f64::MIN_POSITIVE, f64::max);
    for (row, (bar, label)) in bars.iter().zip(&labels).enumerate() {
        let y = top + ROW * row as f64;
        svg.text((left - GAP, y), "end", label);
        let mut x = left;
        for (length, (color, _)) in bar.lengths.iter().zip(parts).filter(|(it, _)| **it > 0.0) {
            let width = length / longest * room;
            rectangle(&mut svg, (x, y), width, color);
            x += width;
        }
        svg.text((x + GAP, y), "dim", &bar.figure);
    }
    svg.finish()
}

/// Draws a part of a bar, given the middle of its left side.
fn rectangle(svg: &mut Svg, (x, y): (f64, f64), width: f64, color: &str) {
    let top = y - THICKNESS / 2.0;
    svg.add(&format!(
        r#"<rect x="{x:.1}" y="{top:.1}" width="{width:.1}" height="{THICKNESS}" fill="{color}"/>"#
    ));
}

/// Estimates the width of the longest text in pixels. The viewer chooses the font.
fn text_width<'a>(texts: impl Iterator<Item = &'a String>) -> f64 {
    9.0 * texts.map(|text| text.chars().count()).max().unwrap_or(0) as f64
}

/// Sizes in pixels.
const WIDTH: f64 = 820.0;
const MARGIN: f64 = 28.0;
const GAP: f64 = 10.0;
const ROW: f64 = 28.0;
const THICKNESS: f64 = 18.0;
const GREY: &str = "#c9ced6";
