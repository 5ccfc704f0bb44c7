//! Draws the clockwise walk from a key to its replicas, which ends after enough distinct nodes.
//!
//! The walk is drawn along the ring (the [`Dial`]), with a *bead*, a small labelled circle, for
//! each token that it passes. On a ring with many tokens the walk is too short to see there, so it
//! is magnified in a *lens* in the centre.
//!
//! Positions and distances on the ring are in *turns*: fractions of the circle. Coordinates are in
//! pixels from its centre, and y grows downwards.

use std::f64::consts::TAU;

use kvsim_core::types::{Key, NodeId, Token};
use serde::Serialize;

use super::dial::{BEAD_GAP, BEAD_ORBIT, Dial, RADIUS, WIDTH, bead_on_stalk, bead_places};
use super::drawing::{BEAD_RADIUS, Drawing, arc, hue_class, line, polar, spread, turn};
use crate::command::numbers::grouped;
use crate::page::svg::{Point, key_label};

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
    /// The index of the replica that the walk finds here. `None` if the walk skips the token,
    /// because its node was already visited or is no replica.
    replica: Option<usize>,
}

/// A walk that is being drawn.
struct Walker<'a> {
    dial: &'a Dial,
    key: &'a Key,
    replicas: &'a [NodeId],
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
        stops.retain(|stop| stop.replica.is_some());
    }

    let mut walker = Walker { dial, key, replicas, length, drawing: Drawing::default() };
    if is_magnified {
        walker.draw_in_lens(&stops);
    } else {
        walker.draw_along_ring(&stops);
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
        let mut replica = None;
        if node == *next_replica {
            replica = Some(found);
            found += 1;
        }
        stops.push(Stop { index, node, distance: turns_between(start, token), replica });
    }
    stops
}

/// Returns the clockwise distance between two tokens.
fn turns_between(from: Token, to: Token) -> f64 {
    turn(Token(to.0.wrapping_sub(from.0)))
}

/// Returns the position that lies `turns` anticlockwise from `token`.
fn turns_before(token: Token, turns: f64) -> Token {
    Token(token.0.wrapping_sub((turns * u64::MAX as f64) as u64))
}

/// Returns `1st` for index 0, `2nd` for index 1, and so on.
pub(super) fn ordinal(index: usize) -> String {
    let suffix = match index {
        0 => "st",
        1 => "nd",
        2 => "rd",
        _ => "th",
    };
    format!("{}{suffix}", index + 1)
}

impl Walker<'_> {
    /// Draws the walk on the ring itself, with a bead for each of `stops`.
    fn draw_along_ring(&mut self, stops: &[Stop]) {
        let dial = self.dial;
        let start = turn(self.key.token());
        // Crowded beads move apart, so a bead's turn may differ from its token's. If the ring has
        // a bead for every token, the walk's beads must cover those exactly.
        let bead_turns = if dial.has_beads() {
            let turns: Vec<f64> = dial.tokens.iter().map(|(token, _)| turn(*token)).collect();
            let all_bead_turns = bead_places(&turns);
            stops.iter().map(|stop| all_bead_turns[stop.index]).collect()
        } else {
            let turns: Vec<f64> = stops.iter().map(|stop| start + stop.distance).collect();
            bead_places(&turns)
        };
        for (stop, bead_turn) in stops.iter().zip(bead_turns) {
            let (name, hue) = (dial.name(stop.node), self.hue(stop.node));
            let (range_start, token_turn) = dial.range(stop.index);
            self.drawing.stroke(&hue_class(hue), WIDTH, &arc(range_start, token_turn, RADIUS));
            let is_hollow = stop.replica.is_none();
            bead_on_stalk(&mut self.drawing, (token_turn, bead_turn), name, hue, is_hollow);
            // A label is wider than it is high, so it moves further out at the ring's sides.
            let (x, y) = polar(bead_turn, LABEL_RADIUS);
            self.draw_label((x * 1.035, y), stop);
        }

        // Draw the arrow from the key to its last replica, and name the key in the centre.
        let tip = start + self.length;
        let neck = tip - HEAD_LENGTH / (TAU * ARROW_RADIUS);
        let head = [
            polar(tip, ARROW_RADIUS),
            polar(neck, ARROW_RADIUS - HEAD_HALF_WIDTH),
            polar(neck, ARROW_RADIUS + HEAD_HALF_WIDTH),
        ];
        self.drawing.stroke("ink", 2.0, &arc(start, neck.max(start), ARROW_RADIUS));
        self.drawing.polygon("ink", &head);
        self.drawing.text((0.0, -8.0), "major bold centred ink", &key_label(self.key.bytes(), 11));
        self.drawing.text((0.0, 16.0), "minor centred dim", &self.hash_caption());
    }

    /// Draws the walk in the lens, as a straight line, with a bead for each of `stops`.
    fn draw_in_lens(&mut self, stops: &[Stop]) {
        // A walk may have length zero.
        let pixels_per_turn = (LAST_REPLICA_X - KEY_X) / self.length.max(1e-12);
        self.draw_empty_lens();
        self.draw_band(pixels_per_turn);

        // Tokens may be close together, so spread the beads out and tie each to its token.
        let token_xs: Vec<f64> =
            stops.iter().map(|stop| KEY_X + stop.distance * pixels_per_turn).collect();
        let gap = BEAD_GAP.min(2.0 * MAX_BEAD_OFFSET / (stops.len() - 1) as f64);
        let bead_xs = spread(&token_xs, gap, -MAX_BEAD_OFFSET, MAX_BEAD_OFFSET);
        for ((stop, &token_x), bead_x) in stops.iter().zip(&token_xs).zip(bead_xs) {
            let (name, hue) = (self.dial.name(stop.node), self.hue(stop.node));
            let bead_bottom = (bead_x, BEAD_Y + BEAD_RADIUS);
            let stalk = [(token_x, STALK_FOOT_Y), (token_x, STALK_BEND_Y), bead_bottom];
            self.drawing.stroke(&hue_class(hue), 1.5, &line(&stalk));
            let is_hollow = stop.replica.is_none();
            self.drawing.bead((bead_x, BEAD_Y), name, hue, is_hollow);
            self.draw_label((bead_x, LABEL_Y), stop);
        }

        // Draw the arrow from the key to its last replica. Its shaft reaches into its head.
        let (tail, tip) = ((KEY_X, ARROW_Y), (LAST_REPLICA_X, ARROW_Y));
        let neck_x = LAST_REPLICA_X - HEAD_LENGTH;
        let head = [tip, (neck_x, ARROW_Y - HEAD_HALF_WIDTH), (neck_x, ARROW_Y + HEAD_HALF_WIDTH)];
        self.drawing.stroke("ink", 2.0, &line(&[tail, (neck_x + 1.0, ARROW_Y)]));
        self.drawing.polygon("ink", &head);
        self.drawing.diamond(tail);

        self.drawing.text((KEY_X - 4.0, KEY_NAME_Y), "bold ink", &key_label(self.key.bytes(), 14));
        self.drawing.text((KEY_X + 8.0, HASH_Y), "minor dim", &self.hash_caption());
        let magnification = (pixels_per_turn / (TAU * RADIUS)).round() as u64;
        let title = format!("magnified {}×", grouped(magnification));
        self.drawing.text((0.0, TITLE_Y), "minor centred dim", &title);
    }

    /// Draws a frame around the walk on the ring, the lens's outline, and a cone that joins them.
    fn draw_empty_lens(&mut self) {
        let start = turn(self.key.token());
        let end = start + self.length;
        let (cone_half_turns, margin_turns, margin_pixels) = (0.05, 0.003, 2.0);

        let cone = [
            polar(start - cone_half_turns, LENS_RADIUS),
            polar(start, RADIUS),
            polar(end, RADIUS),
            polar(start + cone_half_turns, LENS_RADIUS),
        ];
        self.drawing.polygon("dim faint", &cone);

        let (from, to) = (start - margin_turns, end + margin_turns);
        let inner = RADIUS - WIDTH / 2.0 - margin_pixels;
        let outer = RADIUS + WIDTH / 2.0 + margin_pixels;
        let frame = [polar(from, inner), polar(from, outer), polar(to, outer), polar(to, inner)];
        self.drawing.stroke("ink", 2.0, &(line(&frame) + "z"));
        self.drawing.circle((0.0, 0.0), LENS_RADIUS, "outline ink");
    }

    /// Draws the ranges around the walk as a horizontal band across the lens.
    fn draw_band(&mut self, pixels_per_turn: f64) {
        let band_start = turns_before(self.key.token(), (KEY_X - BAND_LEFT) / pixels_per_turn);
        let tokens = &self.dial.tokens;
        let first = tokens.partition_point(|(token, _)| *token < band_start);
        // Go on past the ring's last token. If it is the only one, its range comes twice.
        let clockwise = tokens[first..].iter().chain(tokens);

        // Each range reaches from the previous token to its own.
        let mut left = BAND_LEFT;
        for (token, node) in clockwise.take(MAX_BAND_RANGES) {
            let token_x = BAND_LEFT + turns_between(band_start, *token) * pixels_per_turn;
            let has_wrapped = token_x <= left;
            let right = if has_wrapped { BAND_RIGHT } else { token_x.min(BAND_RIGHT) };
            // Leave a gap before the next range, but keep at least half of a narrow one.
            let gap_x = f64::max(right - 1.0, (left + right) / 2.0);
            let hue = hue_class(self.hue(*node));
            self.drawing.stroke(&hue, WIDTH, &line(&[(left, BAND_Y), (gap_x, BAND_Y)]));
            if right == BAND_RIGHT {
                break;
            }
            left = right;
        }
    }

    /// Labels the bead of `stop` with `1st`, `2nd` and so on, or with `skip`.
    fn draw_label(&mut self, at: Point, stop: &Stop) {
        match stop.replica {
            Some(index) => self.drawing.text(at, "minor bold centred ink", &ordinal(index)),
            None => self.drawing.text(at, "minor centred dim", "skip"),
        }
    }

    fn hue(&self, node: NodeId) -> Option<u8> {
        if let Some(hue) = self.dial.hue(node) {
            return Some(hue);
        }
        // The nodes of a large cluster have no hues, so its replicas are coloured in order.
        let index = self.replicas.iter().position(|replica| *replica == node)?;
        Some(index as u8 + 1)
    }

    /// Returns the first four hexadecimal digits of the key's token, as in `hash 3fa9…`.
    fn hash_caption(&self) -> String {
        format!("hash {:04x}…", self.key.token().0 >> 48)
    }
}

const ARROW_RADIUS: f64 = 142.0;
const LABEL_RADIUS: f64 = BEAD_ORBIT + 20.0;
const LENS_RADIUS: f64 = 97.0;
/// The size of an arrowhead.
const HEAD_LENGTH: f64 = 9.0;
const HEAD_HALF_WIDTH: f64 = 4.5;

// The lens, from top to bottom.
const TITLE_Y: f64 = -68.0;
const LABEL_Y: f64 = -43.0;
const BEAD_Y: f64 = -22.0;
const STALK_BEND_Y: f64 = 2.0;
const STALK_FOOT_Y: f64 = 6.0;
const BAND_Y: f64 = 13.0;
const ARROW_Y: f64 = 32.0;
const KEY_NAME_Y: f64 = 52.0;
const HASH_Y: f64 = 69.0;

// The lens, from left to right.
const BAND_LEFT: f64 = -BAND_RIGHT;
const KEY_X: f64 = -62.0;
const LAST_REPLICA_X: f64 = 62.0;
const BAND_RIGHT: f64 = LENS_RADIUS - 3.0;

/// How far a bead may be to the left or right of the lens's centre.
const MAX_BEAD_OFFSET: f64 = 70.0;
/// A walk with more stops, on the ring or in the lens, has beads only for the replicas.
const MAX_WALK_BEADS: usize = 12;
const MAX_MAGNIFIED_BEADS: usize = 6;
/// Only very unequal weights make a walk longer than this. It would be a blur in the lens.
const MAX_MAGNIFIED_TOKENS: usize = 100;
/// The band also shows ranges before and after the walk, so its limit is a multiple of the walk's.
const MAX_BAND_RANGES: usize = 4 * MAX_MAGNIFIED_TOKENS;
