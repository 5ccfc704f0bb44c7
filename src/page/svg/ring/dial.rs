//! Draws the hash ring as SVG, around the origin.
//!
//! Each token has an *arc*, the range that ends at the token, in the hue of its node. If there are
//! few tokens, each also has a *bead*: a labelled disc outside the ring, joined to it by a stalk.
//! Each key is a *dot* inside the ring. Angles are in *turns*: 0 is the top, and 1 a full circle.

use std::collections::BTreeMap;
use std::f64::consts::TAU;

use console::measure_text_width;
use kvsim_core::ring::Ring;
use kvsim_core::types::{Key, Level, NodeId, Token};
use kvsim_sim::api::recording::{KeySample, MAX_NAMED_KEYS, NodeName, RingMember};
use kvsim_sim::api::summary::primary_shares;
use serde::Serialize;

use super::drawing::{Drawing, arc, hue_class, line, polar, spread, turn};
use crate::command::numbers::{grouped, percent};
use crate::page::svg::key_label;

/// A ring that is being drawn.
pub struct Dial {
    pub ring: Ring,
    /// The tokens, in ascending order.
    pub(super) tokens: Vec<(Token, NodeId)>,
    members: BTreeMap<NodeId, RingMember>,
}

/// The drawing of the ranges.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Arcs {
    pub svg: String,
    /// The part of the ring for which each node is the primary, such as `21.0%`.
    shares: Vec<(NodeName, String)>,
}

/// The keys without a quorum.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct NoQuorum {
    /// A disc for each, to lie behind its dot.
    svg: String,
    count: usize,
    /// The number of all dots, which may be only a sample of the keys.
    keys: usize,
    is_sample: bool,
}

impl Dial {
    pub fn new(members: &[RingMember], replicas: u8) -> Dial {
        let ring_members: Vec<_> = members.iter().map(|node| node.member.clone()).collect();
        let ring = Ring::from_members(&ring_members, replicas);
        let members = members.iter().map(|node| (node.member.id, node.clone())).collect();
        Dial { tokens: ring.tokens().collect(), ring, members }
    }

    /// Returns the number of nodes.
    pub(super) fn size(&self) -> usize {
        self.members.len()
    }

    pub(super) fn name(&self, node: NodeId) -> &str {
        self.members.get(&node).map_or("", |node| &node.member.name)
    }

    pub(super) fn hue(&self, node: NodeId) -> Option<u8> {
        self.members.get(&node)?.hue
    }

    pub(super) fn primary(&self, token: Token) -> Option<NodeId> {
        self.ring.owners(token).as_slice().first().copied()
    }

    /// Returns the range that ends at token `index`, in turns. The first range starts below zero.
    pub(super) fn range(&self, index: usize) -> (f64, f64) {
        let turn_of = |index: usize| turn(self.tokens[index].0);
        let from =
            if index == 0 { turn_of(self.tokens.len() - 1) - 1.0 } else { turn_of(index - 1) };
        (from, turn_of(index))
    }

    pub(super) fn has_beads(&self) -> bool {
        self.tokens.len() <= MAX_BEADS
    }

    /// Draws the ranges, and the beads if there are few tokens.
    pub fn arcs(&self) -> Arcs {
        let mut drawing = self.ranges();
        if self.has_beads() {
            let turns: Vec<_> = self.tokens.iter().map(|(token, _)| turn(*token)).collect();
            for ((token, node), place) in self.tokens.iter().zip(bead_places(&turns)) {
                // Separate adjacent ranges with a line in the background colour.
                let cut = [RADIUS - WIDTH / 2.0, RADIUS + WIDTH / 2.0]
                    .map(|radius| polar(turn(*token), radius));
                drawing.stroke("sheet", 1.5, &line(&cut));
                bead_on_stalk(
                    &mut drawing,
                    (turn(*token), place),
                    self.name(*node),
                    self.hue(*node),
                    false,
                );
            }
        } else {
            drawing.text((LEGEND_X, LEGEND_Y), "minor right dim", "an arc is a virtual node");
        }
        let shares = primary_shares(&self.ring)
            .into_iter()
            .map(|(node, share)| (self.name(node).into(), percent(share)));
        Arcs { svg: drawing.0, shares: shares.collect() }
    }

    /// Draws the arcs. Those of one node form one path, so that the page can highlight the node.
    fn ranges(&self) -> Drawing {
        let mut drawing = Drawing::default();
        // In a large cluster no node has a hue. With many tokens too, draw a plain grey circle.
        let is_grey = self.members.values().all(|member| member.hue.is_none());
        if (is_grey && self.tokens.len() > MAX_ARCS) || self.tokens.is_empty() {
            drawing.stroke("h0", WIDTH, &arc(0.0, 1.0, RADIUS));
            return drawing;
        }

        let mut paths: BTreeMap<NodeId, String> = BTreeMap::new();
        let mut add =
            |node, (from, to)| paths.entry(node).or_default().push_str(&arc(from, to, RADIUS));
        if self.tokens.len() <= MAX_ARCS {
            for (index, &(_, node)) in self.tokens.iter().enumerate() {
                add(node, self.range(index));
            }
        } else {
            // There are too many arcs, so cut the ring into equal slices, each thinner than a
            // pixel. A slice goes to the primary of its middle.
            let slice = u64::MAX / MAX_ARCS as u64;
            for first in (0..MAX_ARCS as u64).map(|nth| nth * slice) {
                let Some(node) = self.primary(Token(first + slice / 2)) else { continue };
                add(node, (turn(Token(first)), turn(Token(first + slice))));
            }
        }

        for (node, data) in paths {
            // Without hues, three shades of grey show most of the borders.
            let shade = if is_grey {
                ["h0", "h0 faint", "dim faint"][node.0 as usize % 3]
            } else {
                &hue_class(self.hue(node))
            };
            let class = format!(r#"class="stroke range {shade}""#);
            drawing.add(&format!(
                r#"<path {class} data-node="{}" stroke-width="{WIDTH}" d="{data}"/>"#,
                self.name(node)
            ));
        }
        drawing
    }

    /// Draws each key in the hue of its primary. A few keys get their names.
    pub fn dots(&self, KeySample { keys, zeros }: &KeySample) -> String {
        let mut drawing = Drawing::default();
        let has_names = keys.len() <= MAX_NAMED_KEYS;
        let mut paths: BTreeMap<Option<u8>, String> = BTreeMap::new();
        for token in keys.iter().map(Key::token) {
            let hue = self.primary(token).and_then(|node| self.hue(node));
            let data = if has_names { dot_at(token, OUTER_DOTS) } else { dot(token) };
            paths.entry(hue).or_default().push_str(&data);
        }
        for (hue, data) in paths {
            drawing.stroke(&format!("round keys {}", hue_class(hue)), dot_size(keys.len()), &data);
        }

        if has_names {
            name_keys(&mut drawing, keys.iter());
        }
        dot_legend(&mut drawing, *zeros);
        drawing.0
    }

    /// Marks the keys of which no `side` has a majority of the replicas. A side has the names of
    /// running nodes that can reach each other.
    pub fn keys_without_quorum(&self, sample: &KeySample, sides: &[Vec<&str>]) -> NoQuorum {
        let has_quorum = |token: &Token| {
            let owners = self.ring.owners(*token);
            let replicas = owners.as_slice();
            sides.iter().any(|side| {
                let present = replicas.iter().filter(|node| side.contains(&self.name(**node)));
                present.count() >= Level::Quorum.need(replicas.len())
            })
        };
        let KeySample { keys, zeros } = sample;
        let tokens: Vec<Token> = keys.iter().map(Key::token).filter(|it| !has_quorum(it)).collect();

        let has_names = keys.len() <= MAX_NAMED_KEYS;
        let place =
            |token: &Token| if has_names { dot_at(*token, OUTER_DOTS) } else { dot(*token) };
        let mut drawing = Drawing::default();
        let width = 2.2 * dot_size(keys.len());
        drawing.stroke("round fault", width, &tokens.iter().map(place).collect::<String>());
        NoQuorum { svg: drawing.0, count: tokens.len(), keys: keys.len(), is_sample: *zeros > 0 }
    }
}

/// The space that the name of a key takes.
struct PlacedName {
    radius: f64,
    /// The position of its middle, in turns.
    middle: f64,
    /// Half its length, in turns.
    half_length: f64,
}

/// Writes key names just inside their dots. A name takes the outer of two circles on which it
/// overlaps no other name, and is skipped if there is none.
fn name_keys<'a>(drawing: &mut Drawing, keys: impl Iterator<Item = &'a Key>) {
    let mut placed: Vec<PlacedName> = Vec::new();
    for key in keys {
        let name = key_label(key.bytes(), 12);
        let middle = turn(key.token());
        // Estimate 8 pixels per column and a margin, and convert half of that to turns.
        let half_length = (4.0 * measure_text_width(&name) as f64 + 4.0) / (TAU * INNER_DOTS);
        let overlaps = |other: &PlacedName| {
            // Measure the shorter way around the ring.
            let distance = 0.5 - ((middle - other.middle).abs() - 0.5).abs();
            distance < half_length + other.half_length
        };
        let is_free =
            |radius: &f64| !placed.iter().any(|other| other.radius == *radius && overlaps(other));
        let Some(radius) = [OUTER_DOTS - 14.0, OUTER_DOTS - 29.0].into_iter().find(is_free) else {
            continue;
        };
        placed.push(PlacedName { radius, middle, half_length });

        // Flip text in the lower half, where it would be upside down.
        let (angle, y) =
            if (0.25..0.75).contains(&middle) { (middle - 0.5, radius) } else { (middle, -radius) };
        drawing.add(&format!(r#"<g transform="rotate({:.1})">"#, 360.0 * angle));
        drawing.text((0.0, y), "minor centred dim", &name);
        drawing.add("</g>");
    }
}

/// Draws the legend that says how many keys a dot represents, if more than one: 2 to the power of
/// `zeros`, as in a [`KeySample`].
pub(super) fn dot_legend(drawing: &mut Drawing, zeros: u32) {
    if zeros > 0 {
        let text = format!("1 dot for {} keys", grouped(1 << zeros));
        drawing.text((-LEGEND_X, LEGEND_Y), "minor dim", &text);
    }
}

/// Returns the path data of a key's dot. The token's high bits decide the angle. One of its lower
/// bytes decides the radius, to spread the dots.
pub(super) fn dot(token: Token) -> String {
    let jitter = f64::from((token.0 >> 24) as u8);
    dot_at(token, INNER_DOTS + (OUTER_DOTS - INNER_DOTS) * jitter / 255.0)
}

/// Returns a horizontal line of zero length (`h0` in SVG), which a round line cap turns into a dot.
fn dot_at(token: Token, radius: f64) -> String {
    line(&[polar(turn(token), radius)]) + "h0"
}

pub(super) fn dot_size(dots: usize) -> f64 {
    match dots {
        ..=MAX_NAMED_KEYS => 8.0,
        _ if dots <= 300 => 5.5,
        _ => 3.6,
    }
}

/// Returns the turns of the beads for tokens at ascending `turns`. Crowded beads move apart, and
/// keep their order.
pub(super) fn bead_places(turns: &[f64]) -> Vec<f64> {
    // Cut the circle at its widest gap, and lay it out as a line that starts with token `first`.
    let count = turns.len();
    let gap_before = |index: usize| {
        let previous = (index + count - 1) % count;
        (turns[index] - turns[previous]).rem_euclid(1.0)
    };
    let Some(first) = (0..count).max_by(|&a, &b| gap_before(a).total_cmp(&gap_before(b))) else {
        return Vec::new();
    };
    let mut unrolled = turns[first..].to_vec();
    unrolled.extend(turns[..first].iter().map(|turn| turn + 1.0));

    // Spread the beads over one turn that starts in the middle of that gap. Half a bead gap at each
    // end keeps the first and the last bead apart.
    let gap = BEAD_GAP / (TAU * BEAD_ORBIT);
    let cut = (unrolled[0] + unrolled[count - 1] - 1.0) / 2.0;
    let mut places = spread(&unrolled, gap, cut + gap / 2.0, cut + 1.0 - gap / 2.0);

    // Restore the order of `turns`.
    places.rotate_right(first);
    places
}

/// Draws the bead of a token at `place`, and its stalk from the ring at `token`. Both are in turns.
pub(super) fn bead_on_stalk(
    drawing: &mut Drawing,
    (token, place): (f64, f64),
    name: &str,
    hue: Option<u8>,
    is_hollow: bool,
) {
    let edge = RADIUS + WIDTH / 2.0;
    let stalk = [polar(token, edge), polar(token, edge + 3.0), polar(place, BEAD_ORBIT - 8.0)];
    drawing.stroke(&hue_class(hue), 1.5, &line(&stalk));
    drawing.bead(polar(place, BEAD_ORBIT), name, hue, is_hollow);
}

/// The radius and the line width of the ring.
pub(super) const RADIUS: f64 = 156.0;
pub(super) const WIDTH: f64 = 16.0;
/// The radius of the circle on which the beads lie.
pub(super) const BEAD_ORBIT: f64 = 186.0;
/// The minimum distance between bead centres, so that their labels fit.
pub(super) const BEAD_GAP: f64 = 30.0;
/// With more tokens than this, there are no beads.
pub(super) const MAX_BEADS: usize = 24;
pub(super) const MAX_ARCS: usize = 2_048;
/// The radii between which the dots lie.
const INNER_DOTS: f64 = 104.0;
const OUTER_DOTS: f64 = 135.0;
/// The distance of the legends in the two bottom corners from the centre.
const LEGEND_X: f64 = 203.0;
const LEGEND_Y: f64 = 196.0;
