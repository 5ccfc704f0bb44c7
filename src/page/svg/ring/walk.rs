//! Draws the clockwise walk from a key to its replicas, which ends after enough distinct nodes.
//!
//! The walk is drawn along the ring (the [`Dial`]), with a *bead*, a small labelled circle, for
//! each token that it passes. On a ring with many tokens the walk is too short to see there, so it
//! is magnified in a *lens* in the centre.
//!
//! Positions and distances on the ring are in *turns*: fractions of the circle.

use std::f64::consts::TAU;

use kvsim_core::types::{Key, NodeId, Token};
use serde::Serialize;

use super::dial::{BEAD_GAP, BEAD_ORBIT, Dial, RADIUS, WIDTH, bead_on_stalk, bead_places};
use super::drawing::{BEAD_RADIUS, Drawing, arc, hue_class, line, polar, spread, turn};
use crate::command::numbers::grouped;
use crate::page::svg::short;

/// The drawing of a walk.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Walk {
    pub svg: String,
    /// The key's token, in 16 hexadecimal digits.
    hash: String,
    /// The replicas in preference order, each with its hue. In a large cluster, only replicas are
    /// coloured.
    pub replicas: Vec<(String, u8)>,
    /// The nodes that the walk passes because their zone has enough replicas.
    pub skipped: Vec<String>,
}

/// A token that the walk passes.
struct Stop {
    /// Its index among all tokens.
    index: usize,
    node: NodeId,
    /// Its distance from the key, in turns.
    distance: f64,
    /// Its zero-based replica rank; `None` if its node was already visited, or is no replica.
    rank: Option<usize>,
}

/// A walk that is being drawn.
struct Walker<'a> {
    dial: &'a Dial,
    key: &'a Key,
    replicas: &'a [NodeId],
    /// The stops that get a bead, in clockwise order.
    stops: Vec<Stop>,
    /// The length of the walk, in turns.
    length: f64,
    drawing: Drawing,
}

/// Draws the walk of `key`.
pub fn draw(dial: &Dial, key: &Key) -> Walk {
    let replicas = dial.ring.owners(key.token()).as_slice();
    let mut stops = stops(dial, key.token(), replicas);
    let length = stops.last().map_or(0.0, |last| last.distance);
    let mut skipped: Vec<String> = Vec::new();
    for stop in &stops {
        let name = dial.name(stop.node).to_owned();
        if !replicas.contains(&stop.node) && !skipped.contains(&name) {
            skipped.push(name);
        }
    }

    // Magnify a walk of less than ten degrees. If it has many stops, keep only the replicas.
    let is_magnified = length < 10.0 / 360.0 && (1..=MAX_MAGNIFIED_TOKENS).contains(&stops.len());
    let max_beads = if is_magnified { MAX_MAGNIFIED_BEADS } else { MAX_WALK_BEADS };
    if stops.len() > max_beads {
        stops.retain(|stop| stop.rank.is_some());
    }

    let mut walker = Walker { dial, key, replicas, stops, length, drawing: Drawing::default() };
    if is_magnified {
        walker.magnify();
    } else {
        walker.along_ring();
    }
    walker.drawing.diamond(polar(turn(key.token()), ARROW_RADIUS));

    let replica = |node: &NodeId| (dial.name(*node).to_owned(), walker.hue(*node).unwrap_or(0));
    let replicas = replicas.iter().map(replica).collect();
    Walk { svg: walker.drawing.0, hash: format!("{:016x}", key.token().0), replicas, skipped }
}

/// Returns the tokens clockwise from `start`, up to that of the last replica.
fn stops(dial: &Dial, start: Token, replicas: &[NodeId]) -> Vec<Stop> {
    let first = dial.tokens.partition_point(|(token, _)| *token < start);
    let mut stops = Vec::new();
    let mut found = 0;
    for index in (first..dial.tokens.len()).chain(0..first) {
        let Some(next_replica) = replicas.get(found) else { break };
        let (token, node) = dial.tokens[index];
        let mut rank = None;
        if node == *next_replica {
            rank = Some(found);
            found += 1;
        }
        stops.push(Stop {
            index,
            node,
            distance: turn(Token(token.0.wrapping_sub(start.0))),
            rank,
        });
    }
    stops
}

/// Returns `1st`, `2nd` and so on for a rank from 0.
pub(super) fn ordinal(rank: usize) -> String {
    let suffix = match rank {
        0 => "st",
        1 => "nd",
        2 => "rd",
        _ => "th",
    };
    format!("{}{suffix}", rank + 1)
}

impl Walker<'_> {
    fn hue(&self, node: NodeId) -> Option<u8> {
        if let Some(hue) = self.dial.hue(node) {
            return Some(hue);
        }
        // The nodes of a large cluster have no hues, so its replicas are coloured by rank.
        let rank = self.replicas.iter().position(|replica| *replica == node)?;
        Some(rank as u8 + 1)
    }

    /// Writes the rank of a stop, or `skip` if it has none.
    fn draw_rank(&mut self, at: (f64, f64), rank: Option<usize>) {
        match rank {
            Some(rank) => self.drawing.text(at, "minor bold centred ink", &ordinal(rank)),
            None => self.drawing.text(at, "minor centred dim", "skip"),
        }
    }

    /// Draws the walk on the ring itself.
    fn along_ring(&mut self) {
        let dial = self.dial;
        let start = turn(self.key.token());
        let stops = std::mem::take(&mut self.stops);
        // Crowded beads move apart, so a bead's place may differ from its token's. If the ring has
        // a bead for every token, the walk's beads must cover those exactly.
        let places = if dial.has_beads() {
            let turns: Vec<f64> = dial.tokens.iter().map(|(token, _)| turn(*token)).collect();
            let ring_places = bead_places(&turns);
            stops.iter().map(|stop| ring_places[stop.index]).collect()
        } else {
            let turns: Vec<f64> = stops.iter().map(|stop| start + stop.distance).collect();
            bead_places(&turns)
        };
        for (stop, place) in stops.iter().zip(places) {
            let hue = self.hue(stop.node);
            let (from, to) = dial.range(stop.index);
            self.drawing.stroke(&hue_class(hue), WIDTH, &arc(from, to, RADIUS));
            bead_on_stalk(
                &mut self.drawing,
                (to, place),
                dial.name(stop.node),
                hue,
                stop.rank.is_none(),
            );
            // A label is wider than it is high, so it moves further out at the ring's sides.
            let (x, y) = polar(place, BEAD_ORBIT + 20.0);
            self.draw_rank((x * 1.035, y), stop.rank);
        }

        // Draw the arrow from the key to its last replica.
        let end = start + self.length;
        let head_length = 9.0 / (TAU * ARROW_RADIUS);
        let head = [
            polar(end, ARROW_RADIUS),
            polar(end - head_length, ARROW_RADIUS - 4.5),
            polar(end - head_length, ARROW_RADIUS + 4.5),
        ];
        self.drawing.stroke("ink", 2.0, &arc(start, (end - head_length).max(start), ARROW_RADIUS));
        self.drawing.polygon("ink", &head);
        self.drawing.text((0.0, -8.0), "major bold centred ink", &short(self.key.bytes(), 11));
        self.drawing.text((0.0, 16.0), "minor centred dim", &self.hash_caption());
    }

    /// Returns the first four hexadecimal digits of the key's token, as in `hash 3fa9…`.
    fn hash_caption(&self) -> String {
        format!("hash {:04x}…", self.key.token().0 >> 48)
    }

    /// Draws the walk in the lens, straightened from left to right. From top to bottom, the lens
    /// has the ranks, the beads, the band of ranges, the arrow and the key.
    fn magnify(&mut self) {
        let start = turn(self.key.token());
        // The lens's units per turn. A walk may have length zero.
        let scale = (LENS_END - LENS_START) / self.length.max(1e-12);

        // Frame the walk on the ring, and connect the frame to the lens.
        let cone = [
            polar(start - 0.05, LENS_RADIUS),
            polar(start, RADIUS),
            polar(start + self.length, RADIUS),
            polar(start + 0.05, LENS_RADIUS),
        ];
        self.drawing.polygon("dim faint", &cone);
        let (from, to) = (start - 0.003, start + self.length + 0.003);
        let [inner, outer] = [RADIUS - WIDTH / 2.0 - 2.0, RADIUS + WIDTH / 2.0 + 2.0];
        let frame = [polar(from, inner), polar(from, outer), polar(to, outer), polar(to, inner)];
        self.drawing.stroke("ink", 2.0, &(line(&frame) + "z"));
        self.drawing.circle((0.0, 0.0), LENS_RADIUS, "outline ink");
        self.band(scale);

        // Tokens may be close together, so spread the beads out and tie each to its token.
        let stops = std::mem::take(&mut self.stops);
        let token_xs: Vec<f64> =
            stops.iter().map(|stop| LENS_START + stop.distance * scale).collect();
        let gap = BEAD_GAP.min(2.0 * MAX_BEAD_OFFSET / (stops.len() - 1) as f64);
        let bead_xs = spread(&token_xs, gap, -MAX_BEAD_OFFSET, MAX_BEAD_OFFSET);
        for ((stop, &token_x), x) in stops.iter().zip(&token_xs).zip(bead_xs) {
            let hue = self.hue(stop.node);
            self.drawing.stroke(
                &hue_class(hue),
                1.5,
                &line(&[(token_x, 6.0), (token_x, 2.0), (x, -22.0 + BEAD_RADIUS)]),
            );
            self.drawing.bead((x, -22.0), self.dial.name(stop.node), hue, stop.rank.is_none());
            self.draw_rank((x, -43.0), stop.rank);
        }

        // Draw the arrow from the key to its last replica, and the captions.
        self.drawing.stroke("ink", 2.0, &line(&[(LENS_START, 32.0), (LENS_END - 8.0, 32.0)]));
        self.drawing
            .polygon("ink", &[(LENS_END, 32.0), (LENS_END - 9.0, 27.5), (LENS_END - 9.0, 36.5)]);
        self.drawing.diamond((LENS_START, 32.0));
        self.drawing.text((LENS_START - 4.0, 52.0), "bold ink", &short(self.key.bytes(), 14));
        self.drawing.text((LENS_START + 8.0, 69.0), "minor dim", &self.hash_caption());
        let magnification = (scale / (TAU * RADIUS)).round() as u64;
        self.drawing.text(
            (0.0, -68.0),
            "minor centred dim",
            &format!("magnified {}×", grouped(magnification)),
        );
    }

    /// Draws the ranges that the lens shows, as a horizontal band from its left edge to its right
    /// edge. `scale` is in units per turn.
    fn band(&mut self, scale: f64) {
        let tokens = &self.dial.tokens;
        let edge = LENS_RADIUS - 3.0;
        // The band begins at the left edge of the lens, some hashes before the key.
        let hashes_before = ((LENS_START + edge) / scale * u64::MAX as f64) as u64;
        let left = Token(self.key.token().0.wrapping_sub(hashes_before));
        let first = tokens.partition_point(|(token, _)| *token < left);
        let mut from = -edge;
        // Go on past the ring's last token. If it is the only one, its range comes twice.
        for (token, node) in tokens[first..].iter().chain(tokens).take(4 * MAX_MAGNIFIED_TOKENS) {
            let x = -edge + turn(Token(token.0.wrapping_sub(left.0))) * scale;
            // A token that is not to the right of the last one has wrapped around the ring.
            let to = if x > from { x.min(edge) } else { edge };
            let hue = hue_class(self.hue(*node));
            // Leave a gap before the next range, but keep at least half of a narrow one.
            let right = f64::max(to - 1.0, (from + to) / 2.0);
            self.drawing.stroke(&hue, WIDTH, &line(&[(from, 13.0), (right, 13.0)]));
            from = to;
            if to == edge {
                break;
            }
        }
    }
}

const ARROW_RADIUS: f64 = 142.0;
const LENS_RADIUS: f64 = 97.0;
/// The x-coordinates of the key and of the last replica in the lens.
const LENS_START: f64 = -62.0;
const LENS_END: f64 = 62.0;
/// How far a bead may be to the left or right of the lens's centre.
const MAX_BEAD_OFFSET: f64 = 70.0;
/// A walk with more stops, on the ring or in the lens, has beads only for the replicas.
const MAX_WALK_BEADS: usize = 12;
const MAX_MAGNIFIED_BEADS: usize = 6;
/// Only very unequal weights make a walk longer than this. It would be a blur in the lens.
const MAX_MAGNIFIED_TOKENS: usize = 100;
