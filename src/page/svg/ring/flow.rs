//! Draws how many keys a ring change moves between the nodes. Each node is a *card*, and a *ribbon*
//! is an arrow whose width shows the number of keys that move from one card to another:
//!
//! ```text
//! +----------------------+
//! | node1           keys |----.
//! | [bar]      500 → 380 |     \
//! +----------------------+      | 120
//! | node2           keys |     /
//! | [bar]        0 → 120 |<---'
//! +----------------------+
//! ```
//!
//! A key counts only for its primary, the first of its replicas. Lengths are in SVG units, and
//! strings such as `"outline dim"` are CSS classes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kvsim_core::types::NodeId;

use super::drawing::{Drawing, hue_class};
use crate::command::numbers::{counted, grouped};
use crate::page::svg::short;

/// A node or, in a large cluster, a group of nodes.
pub struct Card {
    pub name: String,
    /// The number of its colour; `None` is grey.
    pub hue: Option<u8>,
    /// False for a group.
    pub is_node: bool,
    /// True if it joins or leaves.
    pub is_changed: bool,
}

/// The keys that stay and move under one way to place keys: the ring, or `hash mod N`.
pub struct Flow<'a> {
    cards: &'a [Card],
    /// The number of keys that keep their primary, by card.
    stayed: Vec<u64>,
    /// The number of keys that move, by the indices of the source and the target card. Both are the
    /// same card for a move within a group.
    ribbons: BTreeMap<(usize, usize), u64>,
}

impl<'a> Flow<'a> {
    /// Sums up `pairs`, the number of keys for each (old primary, new primary), by card. `card_of`
    /// has the index of each node's card.
    pub fn new(
        cards: &'a [Card],
        card_of: &BTreeMap<NodeId, usize>,
        pairs: &BTreeMap<(NodeId, NodeId), u64>,
    ) -> Flow<'a> {
        let mut flow = Flow { cards, stayed: vec![0; cards.len()], ribbons: BTreeMap::new() };
        for ((old, new), keys) in pairs {
            let (Some(from), Some(to)) = (card_of.get(old), card_of.get(new)) else { continue };
            if old == new {
                flow.stayed[*from] += keys;
            } else {
                *flow.ribbons.entry((*from, *to)).or_default() += keys;
            }
        }
        flow
    }

    pub fn moved(&self) -> u64 {
        self.ribbons.values().sum()
    }

    pub fn keys(&self) -> u64 {
        self.moved() + self.stayed.iter().sum::<u64>()
    }

    /// Returns the width and the height of the drawing. The width has room for the ribbons' counts.
    pub fn size(&self) -> (f64, f64) {
        (CARD_WIDTH + TIP + MAX_BULGE + 50.0, PITCH * self.cards.len() as f64 + LEGEND)
    }

    /// Returns the numbers of keys that leave a card and that reach it.
    fn traffic(&self, card: usize) -> (u64, u64) {
        let mut outgoing = 0;
        let mut incoming = 0;
        for (&(from, to), keys) in &self.ribbons {
            if from == card {
                outgoing += keys;
            }
            if to == card {
                incoming += keys;
            }
        }
        (outgoing, incoming)
    }

    /// Draws the cards and the ribbons, at a scale that fits `all` flows, so that their drawings
    /// can be compared. The counts are labelled "keys" with one replica, and otherwise "primaries".
    pub fn draw(&self, all: &[Flow], has_one_replica: bool) -> Drawing {
        // The busiest card sets the scale of the ribbons, and the fullest that of the bars.
        let mut max_traffic: u64 = 1;
        let mut max_keys: u64 = 1;
        for flow in all {
            for (card, stayed) in flow.stayed.iter().enumerate() {
                let (outgoing, incoming) = flow.traffic(card);
                max_traffic = max_traffic.max(outgoing + incoming);
                max_keys = max_keys.max(outgoing + stayed + incoming);
            }
        }

        let mut drawing = Drawing::default();
        let ribbon_scale = (CARD_HEIGHT - 8.0) / max_traffic as f64;
        self.draw_ribbons(&mut drawing, ribbon_scale);

        // The bars use the width left by the longest label, which has two counts: `500 → 380`.
        let bar_width = (CARD_WIDTH - 52.0 - 20.0 * grouped(max_keys).len() as f64).max(40.0);
        let unit = if has_one_replica { "keys" } else { "primaries" };
        for card in 0..self.cards.len() {
            self.draw_card(&mut drawing, card, bar_width / max_keys as f64, unit);
        }

        // Draw the legend for the three parts of a bar.
        let y = PITCH * self.cards.len() as f64 + LEGEND / 2.0;
        for (x, class, word) in [
            (10.0, "outline dim", "leave"),
            (90.0, "fill h0", "stay"),
            (165.0, "fill ink", "arrive"),
        ] {
            drawing.rectangle((x, y - 5.0), (16.0, 10.0), 0.0, class);
            drawing.text((x + 21.0, y), "minor dim", word);
        }
        // Say what the ribbons count, because `addnode` counts the copies on all replicas, and so
        // prints larger numbers for the same pairs of nodes.
        if !has_one_replica {
            drawing.text((CARD_WIDTH, y), "minor bold ink", "arrows count primaries");
        }
        drawing
    }

    /// Draws a card with a bar of its keys. `scale` is the bar's width per key.
    fn draw_card(&self, drawing: &mut Drawing, index: usize, scale: f64, unit: &str) {
        let Card { name, hue, is_node, is_changed } = &self.cards[index];
        let stayed = self.stayed[index];
        let (outgoing, incoming) = self.traffic(index);
        let top = middle(index) - CARD_HEIGHT / 2.0;

        if *is_node {
            drawing.add(&format!(r#"<g data-node="{name}">"#));
        } else {
            drawing.add("<g>");
        }
        let border = if *is_changed { "outline ink" } else { "outline rule" };
        drawing.rectangle((1.0, top), (CARD_WIDTH - 1.0, CARD_HEIGHT), 8.0, border);
        drawing.bead((19.0, top + 18.0), if *is_node { name } else { "" }, *hue, false);
        drawing.text((36.0, top + 18.0), "bold ink", &short(name.as_bytes(), 13));
        let counts = format!("{} → {}", grouped(stayed + outgoing), grouped(stayed + incoming));
        drawing.text((CARD_WIDTH - 9.0, top + 41.0), "bold right ink counts", &counts);
        drawing.text((CARD_WIDTH - 9.0, top + 18.0), "minor right dim", unit);

        // The bar has three parts: the keys that leave, that stay and that arrive.
        let incoming_class = format!("fill grows {}", hue_class(*hue));
        let mut x = 10.0;
        for (keys, class) in
            [(outgoing, "outline dim"), (stayed, "fill h0"), (incoming, &incoming_class)]
        {
            if keys > 0 {
                drawing.rectangle((x, top + 36.0), (keys as f64 * scale, 10.0), 0.0, class);
            }
            x += keys as f64 * scale;
        }
        drawing.add("</g>");
    }

    /// Returns where each ribbon touches its two cards. The ends at a card are stacked to reduce
    /// crossings.
    fn spans(&self, scale: f64) -> BTreeMap<(usize, usize), Span> {
        let mut spans: BTreeMap<(usize, usize), Span> = BTreeMap::new();
        for card in 0..self.cards.len() {
            let mut ends = Vec::new();
            for (&pair @ (from, to), &keys) in &self.ribbons {
                if from == card {
                    ends.push(RibbonEnd { pair, other: to, is_tip: false, keys });
                }
                if to == card {
                    ends.push(RibbonEnd { pair, other: from, is_tip: true, keys });
                }
            }
            // From top to bottom: the ribbons of the cards above, nearest first, then those of the
            // cards below, farthest first. A start precedes a tip, so A → B and B → A do not cross.
            ends.sort_by_key(|end| (end.other > card, Reverse(end.other), end.is_tip));

            // Centre the stack on the card.
            let (outgoing, incoming) = self.traffic(card);
            let mut y = middle(card) - (outgoing + incoming) as f64 * scale / 2.0;
            for RibbonEnd { pair, is_tip, keys, .. } in ends {
                let width = keys as f64 * scale;
                let span = spans.entry(pair).or_default();
                if is_tip {
                    span.end = y + width / 2.0;
                } else {
                    span.start = y + width / 2.0;
                }
                y += width;
            }
        }
        spans
    }

    /// Draws each ribbon in the hue of its receiver. Its width is its number of keys times `scale`.
    fn draw_ribbons(&self, drawing: &mut Drawing, scale: f64) {
        // The counts are added last, so that no ribbon covers them.
        let mut counts = Drawing::default();
        let max_height = PITCH * (self.cards.len() - 1).max(2) as f64;
        for (pair @ (from, to), Span { start, end }) in self.spans(scale) {
            let keys = self.ribbons[&pair];
            // Round the width to tenths, and keep a thin ribbon visible.
            let width = (keys as f64 * scale * 10.0).round().max(8.0) / 10.0;

            // A ribbon is half an ellipse to the right of the cards. A taller one bulges further.
            let height = (end - start).abs();
            let bulge = (MAX_BULGE * (height / max_height).min(1.0)).max(height.min(24.0) / 2.0);
            let edge = CARD_WIDTH;
            let x = edge + TIP;
            // SVG's sweep flag is 1 for a clockwise arc, which a downward ribbon is.
            let sweep = u8::from(end > start);
            // The path goes right from the card by the length of a tip, then along the arc.
            let data = format!(
                "M{edge} {start:.1}H{x}A{bulge:.1} {:.1} 0 0 {sweep} {x} {end:.1}",
                height / 2.0
            );

            // Draw the ribbon with its tooltip and its tip.
            let (donor, receiver) = (&self.cards[from], &self.cards[to]);
            let tooltip = format!("{} → {}: {}", donor.name, receiver.name, counted(keys, "key"));
            drawing.add(&format!(r#"<g class="{}">"#, hue_class(receiver.hue)));
            drawing.add(&format!("<title>{tooltip}</title>"));
            drawing.add(&format!(
                r#"<path class="stroke ribbon" pathLength="1" stroke-width="{width}" d="{data}"/>"#
            ));
            let half = (width / 2.0).max(2.5);
            drawing.polygon("tip", &[(edge, end), (x + 0.3, end - half), (x + 0.3, end + half)]);
            drawing.add(&travelling_dots(&data, width));
            drawing.add("</g>");

            // Show the counts only if there are few ribbons.
            if self.ribbons.len() < self.cards.len() {
                let at = (x + bulge + width / 2.0 + 3.0, (start + end) / 2.0);
                counts.text(at, "minor bold halo ink", &grouped(keys));
            }
        }
        drawing.add(&counts.0);
    }
}

/// The y-coordinates of a ribbon's start and of its tip.
#[derive(Default)]
struct Span {
    start: f64,
    end: f64,
}

/// The place where a ribbon touches a card.
struct RibbonEnd {
    /// The cards that the ribbon goes from and to.
    pair: (usize, usize),
    /// The card at the other end.
    other: usize,
    /// True where the ribbon arrives.
    is_tip: bool,
    keys: u64,
}

/// Returns the dots that the page animates along a ribbon with the path `data`. They are invisible
/// otherwise.
fn travelling_dots(data: &str, ribbon_width: f64) -> String {
    // Each dot is a dash of zero length. The path's length counts as 1, and the dots are spread
    // over 0.6 of it. The last gap, 9, is longer than the path, so the pattern shows only once.
    let dots = (ribbon_width / 1.5).ceil() as usize;
    let dashes = format!("0 {:.3} ", 0.6 / dots as f64).repeat(dots) + "0 9";
    let style = format!(r#"stroke-width="7" stroke-dasharray="{dashes}" opacity="0""#);
    format!(r#"<path class="stroke round travels" pathLength="1" {style} d="{data}"/>"#)
}

/// Returns the y-coordinate of a card's centre.
fn middle(card: usize) -> f64 {
    PITCH * (card as f64 + 0.5)
}

const CARD_WIDTH: f64 = 250.0;
const CARD_HEIGHT: f64 = 56.0;
/// The distance from one card to the next.
const PITCH: f64 = 64.0;
/// The height of the legend below the cards.
const LEGEND: f64 = 18.0;
/// The length of the tip of a ribbon.
const TIP: f64 = 10.0;
/// The distance from the cards to the middle of the longest ribbon.
const MAX_BULGE: f64 = 110.0;
