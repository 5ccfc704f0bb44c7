//! Illustrates why a placement moves few keys or many: a strip of hashes, with their owners before
//! and after a change.
//!
//! ```text
//! before: 3 nodes
//! |  1  | 2 |  2  |  3  |    the old primary of each column
//!         v
//! |  1  | 4 |  2  |  3  |    the new primary
//! after: 4 nodes
//! ```
//!
//! Every array of two holds the state before the change, then the state after it.

use std::collections::BTreeSet;

use kvsim_core::types::NodeId;
use kvsim_sim::api::recording::RingMember;

use super::dial::Dial;
use super::drawing::{Drawing, hue_class, initials};
use crate::command::numbers::counted;

/// A run of adjacent hashes.
pub struct Strip {
    caption: String,
    pub(super) columns: Vec<Column>,
}

/// Adjacent hashes that have the same primaries.
#[derive(Clone, Copy)]
pub(super) struct Column {
    /// Its number of hashes, in any unit.
    size: f64,
    /// The old and the new primary.
    pub(super) nodes: [NodeId; 2],
}

impl Column {
    fn moves(&self) -> bool {
        self.nodes[0] != self.nodes[1]
    }

    /// Draws a cell for the old primary above one for the new, with an arrow if they differ.
    fn draw(&self, drawing: &mut Drawing, dials: &[Dial; 2], left: f64, width: f64) {
        let middle = left + width / 2.0;
        // Leave a gap between adjacent cells.
        let size = (width - f64::min(1.0, width / 2.0), ROW_HEIGHT);
        for ((dial, node), top) in dials.iter().zip(self.nodes).zip(ROW_TOPS) {
            let hue = hue_class(dial.hue(node));
            let fill = if self.moves() { "fill" } else { "fill faint" };
            drawing.rectangle((left, top), size, 0.0, &format!("{fill} {hue}"));

            // Name the node if the text fits.
            let text = initials(dial.name(node));
            if width > 3.0 + 8.0 * text.len() as f64 {
                let ink = if self.moves() { format!("on-{hue}") } else { "ink".to_owned() };
                drawing.text(
                    (middle - 0.5, top + ROW_HEIGHT / 2.0),
                    &format!("minor bold centred {ink}"),
                    text,
                );
            }
        }

        if self.moves() {
            // The arrow is a triangle in the gap between the rows.
            let half = f64::min(4.5, width * 0.4);
            drawing.polygon("ink", &[(middle - half, 63.0), (middle + half, 63.0), (middle, 71.0)]);
        }
    }
}

impl Strip {
    /// Takes four ranges of the ring, around one that gets a new primary.
    pub fn on_ring(dials: &[Dial; 2]) -> Option<Strip> {
        // Cut the ring at the tokens of the ring that has more of them.
        let larger = dials.iter().max_by_key(|dial| dial.tokens.len())?;
        let count = larger.tokens.len();
        let mut ranges = Vec::new();
        for (index, &(token, _)) in larger.tokens.iter().enumerate() {
            let (from, to) = larger.range(index);
            let nodes = [dials[0].primary(token)?, dials[1].primary(token)?];
            ranges.push(Column { size: to - from, nodes });
        }

        // Among all parts of the ring whose second range moves, take the most legible one.
        let mut parts = Vec::new();
        for first in 0..count {
            let indices = first..first + count.min(RANGES);
            let part: Vec<Column> = indices.map(|index| ranges[index % count]).collect();
            if part.get(1).is_some_and(Column::moves) {
                parts.push(part);
            }
        }
        let columns =
            parts.into_iter().max_by(|one, other| legibility(one).total_cmp(&legibility(other)))?;
        let caption =
            if count <= RANGES { "the ring, unrolled" } else { "a part of the ring, unrolled" };
        Some(Strip { caption: caption.to_owned(), columns })
    }

    /// Takes one full period of hashes from 0, so that the share shown as moving is exact.
    pub fn by_modulo(members: [&[RingMember]; 2]) -> Option<Strip> {
        // Sort the members by name, as `MemberSet::by_modulo` does.
        let [old, new] = members.map(|members| {
            let mut members: Vec<_> = members.iter().map(|node| &node.member).collect();
            members.sort_by_key(|member| &member.name);
            members
        });
        // The period is the least common multiple of the two node counts.
        let period = (1..=old.len() * new.len())
            .find(|hash| hash % old.len() == 0 && hash % new.len() == 0)?;
        let column = |hash: usize| Column {
            size: 1.0,
            nodes: [old[hash % old.len()].id, new[hash % new.len()].id],
        };
        let caption = format!("hashes 0 to {}, and so on", period - 1);
        Some(Strip { caption, columns: (0..period).map(column).collect() })
    }

    /// Draws a row for each of the two rings. The hashes that keep their node are faint.
    pub fn draw(&self, dials: &[Dial; 2]) -> Drawing {
        let mut drawing = Drawing::default();
        drawing.text((0.0, 8.0), "minor dim", &self.caption);
        for (dial, (y, when)) in dials.iter().zip([(28.0, "before"), (106.0, "after")]) {
            drawing.text(
                (0.0, y),
                "minor bold ink",
                &format!("{when}: {}", counted(dial.size() as u64, "node")),
            );
        }

        let scale = STRIP_SIZE.0 / self.columns.iter().map(|column| column.size).sum::<f64>();
        let mut left = 0.0;
        for column in &self.columns {
            let width = column.size * scale;
            column.draw(&mut drawing, dials, left, width);
            left += width;
        }
        drawing
    }
}

/// Scores a part of the ring. The best part has one range that moves, no narrow one, and many
/// nodes.
fn legibility(columns: &[Column]) -> f64 {
    let sizes = || columns.iter().map(|column| column.size);
    let narrowest = sizes().fold(f64::MAX, f64::min) / sizes().sum::<f64>();
    let nodes: BTreeSet<_> = columns.iter().flat_map(|column| column.nodes).collect();
    let moving = columns.iter().filter(|column| column.moves()).count();
    narrowest + 0.1 * nodes.len() as f64 - moving as f64
}

/// The width and height of a strip.
pub const STRIP_SIZE: (f64, f64) = (240.0, 116.0);
const ROW_TOPS: [f64; 2] = [38.0, 74.0];
const ROW_HEIGHT: f64 = 22.0;
/// The number of ranges in a strip of the ring.
const RANGES: usize = 4;
