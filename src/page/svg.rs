//! The ring, `explain`, histories, proofs, bars and plots as SVG, for slides and documents.

pub mod bars;
mod history;
mod plots;
pub(super) mod ring;
mod timeline;

use kvsim_core::types::{Time, escape};
use kvsim_sim::api::workload::KEY_PREFIX;
use kvsim_sim::api::{Error, ErrorCode, Explanation, MessageEnd, OpReport, TracedMessage};

use crate::command::numbers::timespan;
use crate::command::render::{is_same_loss, participants};
pub use history::violation;
pub use plots::{findings, plot, plots};
pub use ring::file::{last_movement, ring};
pub use timeline::timeline;

/// Draws an operation's messages as a sequence diagram, with a column for each node and time
/// running down. `put` is the written value, if any.
pub fn explanation(operation: &str, key: &[u8], put: Option<&[u8]>, trace: &Explanation) -> String {
    let names = participants(trace);
    let messages = without_retries(&trace.messages);
    let rows = rows(trace, &messages);

    // In pixels: rows are 40 apart below the names, and columns 210 apart beside the times.
    let y = |row: Row| 130.0 + 40.0 * rows.partition_point(|other| *other < row) as f64;
    let x = |name: &str| {
        let column = names.iter().position(|other| *other == name).unwrap_or(0);
        290.0 + 210.0 * column as f64
    };
    let bottom = 120.0 + 40.0 * rows.len() as f64;

    // Draw a lifeline for each node, and the time of each row.
    let title = match put {
        Some(value) => format!("put {} = {}", short(key, 20), short(value, 20)),
        None => format!("{operation} {}", short(key, 40)),
    };
    let mut svg =
        Svg::new(f64::max(820.0, 270.0 + 210.0 * names.len() as f64), bottom + 70.0, &title);
    svg.text((24.0, 36.0), "large", &title);
    for name in &names {
        svg.text((x(name), 76.0), "middle bold", &short(name.as_bytes(), 20));
        svg.line((x(name), 110.0), (x(name), bottom), "#c9ced6", "");
    }
    svg.text((x(&trace.coordinator), 96.0), "middle dim", "coordinator");
    for row in &rows {
        svg.text((84.0, y(*row)), "end dim", &timespan(row.time.since(trace.started)));
    }

    // Draw each message as an arrow, or as a dot if a node sends it to itself.
    for (nth, message) in messages.iter().enumerate() {
        let from = (x(&message.from), y(Row::start_of(message)));
        let to = (x(&message.to), y(Row::end_of(message, nth, trace)));
        let color = if message.from == trace.coordinator { BLUE } else { GREEN };
        let (color, style, suffix) = match message.end {
            MessageEnd::Arrived(_) => (color, ARROW, ""),
            MessageEnd::Lost(_) => (RED, DASHED, ", lost"),
            MessageEnd::InFlight => (color, DASHED, ", on its way"),
        };
        if message.from == message.to {
            svg.dot(to, 6.0, color)
        } else {
            svg.line(from, to, color, style)
        }
        // The label goes beyond the tip of the arrow.
        let (gap, class) = if to.0 > from.0 { (12.0, "") } else { (-12.0, "end") };
        svg.text((to.0 + gap, to.1), class, &format!("{}{suffix}", message.kind.name()));
    }

    svg.text((24.0, bottom + 36.0), "bold", &outcome(trace));
    svg.finish()
}

/// A row of a sequence diagram. The rows are drawn in sorted order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Row {
    time: Time,
    /// The index of the message that ends in this row, if any. `None` sorts first.
    message: Option<usize>,
}

impl Row {
    /// Returns a row that sorts before all others with the send time of `message`.
    fn start_of(message: &TracedMessage) -> Row {
        Row { time: message.sent, message: None }
    }

    /// Returns the row in which `message` ends. A message still in flight ends with the operation.
    fn end_of(message: &TracedMessage, index: usize, trace: &Explanation) -> Row {
        let time = match message.end {
            MessageEnd::Arrived(time) | MessageEnd::Lost(time) => time,
            MessageEnd::InFlight => trace.started + trace.took,
        };
        Row { time, message: Some(index) }
    }
}

/// Returns the sorted rows of a diagram.
fn rows(trace: &Explanation, messages: &[&TracedMessage]) -> Vec<Row> {
    // Each message ends in its own row, so that the labels do not overlap.
    let mut rows = Vec::new();
    for (index, message) in messages.iter().enumerate() {
        rows.push(Row::end_of(message, index, trace));
    }

    // A message starts in the first row with its send time. Add such a row if there is none.
    for message in messages {
        if rows.iter().all(|row| row.time != message.sent) {
            rows.push(Row::start_of(message));
        }
    }
    rows.sort_unstable();
    rows
}

/// Returns the messages to draw. A message that is lost again and again is drawn once.
fn without_retries(messages: &[TracedMessage]) -> Vec<&TracedMessage> {
    let mut drawn = Vec::new();
    for (nth, message) in messages.iter().enumerate() {
        let is_retry = messages[..nth].iter().any(|earlier| is_same_loss(earlier, message));
        if !is_retry {
            drawn.push(message);
        }
    }
    drawn
}

/// Returns the line below the diagram, which says how the operation ended.
fn outcome(trace: &Explanation) -> String {
    let took = timespan(trace.took);
    let (result, acks, replicas, needed) = match &trace.answer {
        Ok(OpReport::Written(write)) => {
            ("acknowledged".to_owned(), &write.acks, &write.replicas, write.needed)
        }
        Ok(OpReport::Read(read)) => {
            let value = read.value.as_ref().map_or("(nil)".to_owned(), |value| short(value, 20));
            let stale = if read.missed.is_some() { " (stale)" } else { "" };
            (format!("returns {value}{stale}"), &read.acks, &read.replicas, read.needed)
        }
        Ok(OpReport::Committed(_)) => return format!("committed after {took}"),
        Err(error) => return format!("{} after {took}: {}", error.code(), failure(error)),
    };
    format!(
        "{result} after {took}: {} of {} replicas responded, {needed} needed",
        acks.len(),
        replicas.len()
    )
}

/// Describes an error in a few words.
fn failure(error: &Error) -> &'static str {
    match error.code() {
        ErrorCode::ConditionFailed | ErrorCode::NotANumber | ErrorCode::TooLarge => {
            "nothing was changed"
        }
        _ if error.is_indeterminate() => "it may or may not have taken effect",
        ErrorCode::Unavailable => "other requests came first",
        _ => "too few replicas responded",
    }
}

type Point = (f64, f64);

/// The text of an SVG document that is being built.
struct Svg(String);

impl Svg {
    fn new(width: f64, height: f64, title: &str) -> Svg {
        Svg(format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
             width=\"{width}\" role=\"img\">\n\
             <title>{}</title>\n\
             <style>\n\
             text {{ font-family: system-ui, sans-serif; font-size: 15px; fill: {INK} }}\n\
             .middle {{ text-anchor: middle }} .end {{ text-anchor: end }} \
             .bold {{ font-weight: 600 }}\n\
             .large {{ font-size: 22px; font-weight: 600 }} \
             .dim {{ font-size: 14px; fill: #59636e }}\n\
             </style>\n\
             <marker id=\"tip\" viewBox=\"0 0 10 10\" refX=\"10\" refY=\"5\" markerWidth=\"5\" \
             markerHeight=\"5\" orient=\"auto\">\n\
             <path d=\"M0 0L10 5L0 10z\" fill=\"{INK}\"/>\n\
             </marker>\n\
             <rect width=\"100%\" height=\"100%\" rx=\"12\" fill=\"#fff\"/>\n",
            xml(title)
        ))
    }

    fn text(&mut self, (x, y): Point, class: &str, text: &str) {
        self.add(&format!(
            r#"<text x="{x:.1}" y="{y:.1}" dy=".35em" class="{class}">{}</text>"#,
            xml(text)
        ));
    }

    fn dot(&mut self, (x, y): Point, radius: f64, color: &str) {
        self.add(&format!(
            "<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"{radius}\" fill=\"{color}\" stroke=\"#fff\" \
             stroke-width=\"2\"/>"
        ));
    }

    fn line(&mut self, (x1, y1): Point, (x2, y2): Point, color: &str, style: &str) {
        self.add(&format!(
            "<path d=\"M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}\" stroke=\"{color}\" \
             stroke-width=\"2\"{style}/>"
        ));
    }

    fn add(&mut self, element: &str) {
        self.0.extend([element, "\n"]);
    }

    fn finish(self) -> String {
        self.0 + "</svg>\n"
    }
}

/// Returns printable text of at most `max_columns` columns. A CJK character takes two.
fn short(bytes: &[u8], max_columns: usize) -> String {
    console::truncate_str(&escape::abbreviated(bytes), max_columns, "…").into_owned()
}

/// Like [`short`], for a key. The keys of clients differ only after their prefix, so it is omitted.
fn key_label(key: &[u8], max_columns: usize) -> String {
    match key.strip_prefix(KEY_PREFIX.as_bytes()) {
        Some(rest) => short(&[b"key ", rest].concat(), max_columns),
        None => short(key, max_columns),
    }
}

/// Escapes the text of an element.
fn xml(text: &str) -> String {
    // `&` comes first, or the other escapes would be escaped again. XML does not allow U+FFFE and
    // U+FFFF at all.
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace(['\u{fffe}', '\u{ffff}'], "\u{fffd}")
}

const INK: &str = "#1f2328";
/// Colours that colour-blind people can tell apart (Okabe and Ito, "Color Universal Design", 2008).
const COLORS: [&str; 7] =
    ["#0072b2", "#e69f00", "#009e73", "#cc79a7", "#56b4e9", "#d55e00", "#f0e442"];
const BLUE: &str = COLORS[0];
const GREEN: &str = COLORS[2];
const RED: &str = COLORS[5];
const ARROW: &str = r#" marker-end="url(#tip)""#;
const DASHED: &str = r#" stroke-dasharray="5 5""#;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contention_is_not_blamed_on_replicas() {
        assert_eq!(
            failure(&Error::Contended { may_have_written: false }),
            "other requests came first"
        );
        assert_eq!(
            failure(&Error::Contended { may_have_written: true }),
            "it may or may not have taken effect"
        );
    }
}
