//! Shapes and text. A position on the ring is a *turn*: a fraction of the circle, clockwise from
//! the top.

use std::f64::consts::TAU;

use kvsim_core::types::Token;

use crate::page::svg::{Point, xml};

/// SVG elements. Colours and font sizes come from classes in `ring.css`.
#[derive(Default)]
pub struct Drawing(pub String);

impl Drawing {
    pub fn add(&mut self, elements: &str) {
        self.0.push_str(elements);
    }

    pub fn text(&mut self, (x, y): Point, class: &str, text: &str) {
        self.add(&format!(
            r#"<text x="{x:.1}" y="{y:.1}" dy=".35em" class="{class}">{}</text>"#,
            xml(text)
        ));
    }

    /// Strokes the path `data`, unless it is empty.
    pub fn stroke(&mut self, class: &str, width: f64, data: &str) {
        if !data.is_empty() {
            self.add(&format!(
                r#"<path class="stroke {class}" stroke-width="{width}" d="{data}"/>"#
            ));
        }
    }

    pub fn polygon(&mut self, class: &str, corners: &[Point]) {
        self.add(&format!(r#"<path class="fill {class}" d="{}z"/>"#, line(corners)));
    }

    pub fn circle(&mut self, (x, y): Point, radius: f64, class: &str) {
        self.add(&format!(
            r#"<circle cx="{x:.1}" cy="{y:.1}" r="{radius}" class="{class}" stroke-width="1.5"/>"#
        ));
    }

    pub fn rectangle(&mut self, (x, y): Point, (width, height): Point, radius: f64, class: &str) {
        let size = format!(r#"width="{width:.1}" height="{height:.1}" rx="{radius}""#);
        self.add(&format!(r#"<rect x="{x:.1}" y="{y:.1}" {size} class="{class}"/>"#));
    }

    /// Draws the disc that stands for a node or for one of its tokens: its hue, with its number.
    pub fn bead(&mut self, at: Point, name: &str, hue: Option<u8>, is_hollow: bool) {
        let hue = hue_class(hue);
        let (disc, ink) =
            if is_hollow { ("outline", "ink".to_owned()) } else { ("fill", format!("on-{hue}")) };
        self.circle(at, BEAD_RADIUS, &format!("{disc} {hue}"));
        let size = if initials(name).len() > 2 { "tiny" } else { "minor" };
        self.text(at, &format!("{size} bold centred {ink}"), initials(name));
    }

    /// Draws the diamond that stands for the key in focus.
    pub fn diamond(&mut self, (x, y): Point) {
        self.polygon("ink", &[(x, y - 7.0), (x + 7.0, y), (x, y + 7.0), (x - 7.0, y)]);
    }
}

/// Returns the CSS class of a hue. No hue means grey.
pub fn hue_class(hue: Option<u8>) -> String {
    format!("h{}", hue.unwrap_or(0))
}

/// Returns up to three trailing digits of a node's name, or else its first two characters.
pub fn initials(name: &str) -> &str {
    match name.bytes().rev().take(3).take_while(u8::is_ascii_digit).count() {
        0 => name.get(..2).unwrap_or(name),
        digits => &name[name.len() - digits..],
    }
}

/// Converts a token, or a distance between tokens, to turns.
pub fn turn(token: Token) -> f64 {
    token.0 as f64 / u64::MAX as f64
}

/// Returns the point at `turn` on a circle around the centre.
pub fn polar(turn: f64, radius: f64) -> Point {
    let (sin, cos) = libm::sincos(turn * TAU);
    (radius * sin, -radius * cos)
}

/// Returns the data of a path through `points`.
pub fn line(points: &[Point]) -> String {
    let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1} {y:.1}")).collect();
    format!("M{}", points.join(" "))
}

/// Returns the data of a path that goes clockwise from one turn to a larger one.
pub fn arc(from: f64, to: f64, radius: f64) -> String {
    // Draw short arcs as lines. Split long ones, because an SVG arc cannot be a full circle.
    if to - from < 0.01 {
        return line(&[polar(from, radius), polar(to, radius)]);
    }
    let parts = ((to - from) * 4.0).ceil();
    let mut data = line(&[polar(from, radius)]);
    for nth in 1..=parts as u8 {
        let (x, y) = polar(from + (to - from) * f64::from(nth) / parts, radius);
        data += &format!("A{radius} {radius} 0 0 1 {x:.1} {y:.1}");
    }
    data
}

/// Moves ascending `places` as little as possible, so that they are `gap` apart and between `low`
/// and `high`.
///
/// Subtracting the gaps reduces this to isotonic regression, so descending runs are replaced with
/// their mean (pool adjacent violators: Ayer et al., 1955).
pub fn spread(places: &[f64], gap: f64, low: f64, high: f64) -> Vec<f64> {
    // Without the gaps, the places must ascend. Merge each with the runs before it until they do.
    let mut runs: Vec<Run> = Vec::new();
    for (nth, place) in places.iter().enumerate() {
        let mut run = Run { sum: place - gap * nth as f64, length: 1 };
        while let Some(previous) = runs.pop_if(|previous| previous.mean() > run.mean()) {
            run.sum += previous.sum;
            run.length += previous.length;
        }
        runs.push(run);
    }

    // Keep each run within the bounds, and put the gaps back.
    let highest = high - gap * places.len().saturating_sub(1) as f64;
    let mut result = Vec::new();
    for run in runs {
        let mean = run.mean().min(highest).max(low);
        for _ in 0..run.length {
            result.push(mean + gap * result.len() as f64);
        }
    }
    result
}

/// Adjacent places that [`spread`] moves together.
struct Run {
    sum: f64,
    length: usize,
}

impl Run {
    fn mean(&self) -> f64 {
        self.sum / self.length as f64
    }
}

pub const BEAD_RADIUS: f64 = 11.0;
