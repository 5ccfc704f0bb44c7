//! Draws a join or a removal: the keys that get a new primary on the ring, compared with
//! `hash mod N`.
//!
//! The ring gets a [`Panel`], and so does `hash mod N` if it is comparable. A panel has:
//! - A *dial*: the ring, with a dot for each key of a sample.
//! - A *strip*, which illustrates why that many keys move.
//! - A *flow*: a *card* for each node, and *ribbons* for the keys that move between them.
//!
//! All drawings count primaries, not copies. Copies would hide the difference: when a fourth node
//! joins three that hold all keys, it gets three quarters of the keys under any placement.

use std::collections::BTreeMap;

use kvsim_core::types::NodeId;
use kvsim_core::types::prose::list;
use kvsim_sim::api::recording::{Movement, RingMember};
use kvsim_sim::api::summary::primary_shares;
use serde::Serialize;

use super::dial::{
    Dial, MAX_ARCS, MAX_BEADS, RADIUS, WIDTH, bead_on_stalk, bead_places, dot, dot_legend, dot_size,
};
use super::drawing::{Drawing, arc, hue_class, turn};
use super::flow::{Card, Flow};
use super::strip::{STRIP_SIZE, Strip};
use crate::command::numbers::{counted, grouped, percent};

/// The picture of a change under one placement.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Panel {
    pub title: String,
    pub subtitle: String,
    /// A sentence that explains how many keys move.
    pub reason: &'static str,
    /// The drawing of that reason, and its size. It is empty if the nodes have no hues.
    pub strip: String,
    pub strip_size: (f64, f64),
    /// The drawing of the ring.
    pub dial: String,
    /// The drawing of the nodes with the ribbons between them, and its size. It is empty if there
    /// are only a few keys.
    pub flow: String,
    pub flow_size: (f64, f64),
}

/// Draws the change on the ring, and then under `hash mod N` if the comparison is meaningful.
pub fn panels(movement: &Movement) -> Vec<Panel> {
    let change = Change::new(movement);
    let primaries = &movement.primaries;
    let (cards, card_of) = change.cards();
    let mut flows = vec![Flow::new(&cards, &card_of, &primaries.on_ring)];
    if movement.has_few_keys() {
        return vec![change.of_arcs(&flows[0])];
    }
    if movement.is_comparable {
        flows.push(Flow::new(&cards, &card_of, &primaries.by_modulo));
    }

    let mut panels = Vec::new();
    for (placement, flow) in flows.iter().enumerate() {
        let Parts { title, subtitle, reason, strip, mut dial } =
            if placement == ON_RING { change.on_ring(flow) } else { change.by_modulo(flow) };
        change.dots(&mut dial, placement);

        let share = percent(flow.moved() as f64 / flow.keys() as f64);
        dial.text((0.0, -10.0), "huge bold centred ink", &share);
        let caption = if movement.replicas == 1 { "of the keys move" } else { "get a new primary" };
        dial.text((0.0, 28.0), "centred dim", caption);

        panels.push(Panel {
            title,
            subtitle,
            reason,
            strip: strip.map(|strip| strip.draw(&change.dials).0).unwrap_or_default(),
            strip_size: STRIP_SIZE,
            dial: dial.0,
            flow: flow.draw(&flows, movement.replicas == 1).0,
            flow_size: flow.size(),
        });
    }
    panels
}

/// The parts of a panel in which the placements differ.
struct Parts {
    title: String,
    subtitle: String,
    reason: &'static str,
    strip: Option<Strip>,
    dial: Drawing,
}

/// A join or a removal that is being drawn.
struct Change<'a> {
    movement: &'a Movement,
    is_join: bool,
    /// The rings before and after.
    dials: [Dial; 2],
    /// The members of the larger of those rings, sorted by id.
    members: Vec<&'a RingMember>,
    /// The members that join or leave.
    changed: Vec<&'a RingMember>,
}

impl Change<'_> {
    fn new(movement: &Movement) -> Change<'_> {
        let Movement { before, after, .. } = movement;
        let is_join = after.len() > before.len();
        let (smaller, larger) = if is_join { (before, after) } else { (after, before) };
        let mut members: Vec<&RingMember> = larger.iter().collect();
        members.sort_by_key(|node| node.member.id);
        let changed = members.iter().copied().filter(|node| !smaller.contains(node)).collect();
        // One replica per key is enough, because only primaries are drawn.
        let dials = [before, after].map(|members| Dial::new(members, 1));
        Change { movement, is_join, dials, members, changed }
    }

    /// Returns true if the cluster has too many nodes to give each its own hue.
    fn is_large(&self) -> bool {
        self.members.iter().all(|node| node.hue.is_none())
    }

    fn has_changed(&self, node: NodeId) -> bool {
        self.changed.iter().any(|other| other.member.id == node)
    }

    /// Returns the number of a node's colour. In a large cluster, the nodes that join or leave
    /// share one hue, and all others another.
    fn hue(&self, node: NodeId) -> Option<u8> {
        let member = self.members.iter().find(|other| other.member.id == node)?;
        let shared_hue = if self.has_changed(node) { CHANGED_HUE } else { UNCHANGED_HUE };
        Some(member.hue.unwrap_or(shared_hue))
    }

    /// Returns the cards, and for each node the index of its card. A large cluster has only two
    /// cards: one for the unchanged nodes, and one for the changed ones.
    fn cards(&self) -> (Vec<Card>, BTreeMap<NodeId, usize>) {
        let groups: Vec<Vec<&RingMember>> = if self.is_large() {
            let others =
                self.members.iter().copied().filter(|node| !self.has_changed(node.member.id));
            vec![others.collect(), self.changed.clone()]
        } else {
            self.members.iter().map(|node| vec![*node]).collect()
        };

        let mut cards = Vec::new();
        let mut card_of = BTreeMap::new();
        for (index, group) in groups.iter().enumerate() {
            cards.push(self.card(group));
            card_of.extend(group.iter().map(|node| (node.member.id, index)));
        }
        (cards, card_of)
    }

    /// Returns the card of one node, or of several that are all changed or all unchanged.
    fn card(&self, group: &[&RingMember]) -> Card {
        let first = &group[0].member;
        let is_changed = self.has_changed(first.id);
        let name = match group.len() {
            1 => first.name.to_string(),
            count if is_changed => format!("{count} nodes"),
            count => format!("{count} others"),
        };
        Card { name, hue: self.hue(first.id), is_node: group.len() == 1, is_changed }
    }

    /// Returns the nodes that join or leave, and the verb for that.
    fn subject_and_verb(&self) -> (String, &'static str) {
        let names: Vec<_> = self.changed.iter().map(|node| &*node.member.name).collect();
        let subject =
            if names.len() <= 3 { list(&names) } else { format!("{} nodes", names.len()) };
        let verb =
            if self.is_join { "joins" } else { inflect(names.len() as u64, "leaves", "leave") };
        (subject, verb)
    }

    /// Draws only the dial, with the share of the ring that moves. That of a few keys is chance.
    fn of_arcs(&self, flow: &Flow) -> Panel {
        let Parts { subtitle: keys_subtitle, reason, mut dial, .. } = self.on_ring(flow);
        self.dots(&mut dial, ON_RING);
        let [old, new] = &self.dials;
        let larger = if self.is_join { new } else { old };
        let shares = primary_shares(&larger.ring).into_iter();
        let share = percent(
            shares.filter(|(node, _)| self.has_changed(*node)).map(|(_, share)| share).sum(),
        );
        dial.text((0.0, -10.0), "huge bold centred ink", &share);
        dial.text((0.0, 28.0), "centred dim", "of the ring");

        let (subject, verb) = self.subject_and_verb();
        let subtitle = match (self.movement.lost_keys, flow.keys()) {
            (0, 0) => "There are no keys to move.".to_owned(),
            (0, _) => format!("{} {}.", moved_of_all(flow), self.effect(flow)),
            _ => keys_subtitle,
        };
        Panel {
            title: format!("{subject} {verb}: {share} of the ring gets a new owner"),
            subtitle,
            reason,
            strip: String::new(),
            strip_size: STRIP_SIZE,
            dial: dial.0,
            flow: String::new(),
            flow_size: flow.size(),
        }
    }

    /// Says what happens to the keys that move.
    fn effect(&self, flow: &Flow) -> &'static str {
        if self.movement.replicas == 1 {
            inflect(flow.moved(), "moves", "move")
        } else {
            inflect(flow.moved(), "gets a new primary", "get a new primary")
        }
    }

    /// Describes the change on the ring.
    fn on_ring(&self, flow: &Flow) -> Parts {
        let (subject, verb) = self.subject_and_verb();
        let Movement { replicas, lost_keys, copies: (moved_copies, copies), .. } = *self.movement;
        let title = format!("{subject} {verb}: {} {}", moved_of_all(flow), self.effect(flow));

        let direction = if self.is_join { "to" } else { "from" };
        let mut subtitle = format!("On the ring, keys move only {direction} {subject}.");
        if lost_keys > 0 {
            let keys = counted(lost_keys, "key");
            subtitle = format!("The newest version of {keys} was lost with {subject}.");
        } else if replicas > 1 {
            subtitle +=
                &format!(" Of {}, {} moved.", counted(copies, "copy"), grouped(moved_copies));
        }

        let reason = if self.is_join {
            "A new virtual node takes over only the arc before it."
        } else {
            "Each arc of a node that leaves goes to the next node."
        };
        let strip = if self.is_large() { None } else { Strip::on_ring(&self.dials) };
        Parts { title, subtitle, reason, strip, dial: self.ranges() }
    }

    /// Describes the same change under `hash mod N`.
    fn by_modulo(&self, flow: &Flow) -> Parts {
        let Movement { before, after, .. } = self.movement;
        let [old, new] = [before.len(), after.len()];
        let mut dial = Drawing::default();
        dial.stroke("rule", 1.5, &arc(0.0, 1.0, RADIUS));
        Parts {
            title: format!("With hash mod N: {}", moved_of_all(flow)),
            subtitle: format!(
                "From mod {old} to mod {new}, keys also move between the other nodes."
            ),
            reason: "Changing N reassigns most keys.",
            strip: if self.is_large() { None } else { Strip::by_modulo([before, after]) },
            dial,
        }
    }

    /// Draws a grey ring. Each range that moves is a wide arc in the hue of its new primary, with a
    /// thin arc in the hue of its old primary on the inside.
    fn ranges(&self) -> Drawing {
        let [old, new] = &self.dials;
        let larger = if self.is_join { new } else { old };
        let mut drawing = Drawing::default();
        drawing.stroke("h0 faint", WIDTH, &arc(0.0, 1.0, RADIUS));

        // The ranges that move end at the tokens of the changed nodes. If there are very many, draw
        // only a sample.
        let mut indices = Vec::new();
        for (index, (_, node)) in larger.tokens.iter().enumerate() {
            if self.has_changed(*node) {
                indices.push(index);
            }
        }
        let step = indices.len().div_ceil(MAX_ARCS).max(1);

        // Join all arcs of one hue into one SVG path.
        let mut old_paths: BTreeMap<Option<u8>, String> = BTreeMap::new();
        let mut new_paths: BTreeMap<Option<u8>, String> = BTreeMap::new();
        for &index in indices.iter().step_by(step) {
            let (token, _) = larger.tokens[index];
            let old_hue = old.primary(token).and_then(|node| self.hue(node));
            let new_hue = new.primary(token).and_then(|node| self.hue(node));
            let (from, to) = larger.range(index);
            // Widen tiny ranges to keep them visible.
            let from = from.min(to - 0.0006);
            old_paths.entry(old_hue).or_default().push_str(&arc(from, to, RADIUS - 6.0));
            new_paths.entry(new_hue).or_default().push_str(&arc(from, to, RADIUS + 4.0));
        }
        for (hue, data) in old_paths {
            drawing.stroke(&hue_class(hue), 4.0, &data);
        }
        for (hue, data) in new_paths {
            drawing.stroke(&format!("rises {}", hue_class(hue)), WIDTH - 2.0, &data);
        }

        // Mark the tokens of the changed nodes with beads, which are hollow if the node leaves.
        if indices.len() <= MAX_BEADS {
            let tokens: Vec<_> = indices.iter().map(|index| larger.tokens[*index]).collect();
            let turns: Vec<_> = tokens.iter().map(|(token, _)| turn(*token)).collect();
            for ((token, node), place) in tokens.into_iter().zip(bead_places(&turns)) {
                let (name, hue) = (larger.name(node), self.hue(node));
                bead_on_stalk(&mut drawing, (turn(token), place), name, hue, !self.is_join);
            }
        }
        drawing
    }

    /// Draws the keys under one `placement` (see [`ON_RING`]): grey if they stay, and else in the
    /// hue of their new primary.
    fn dots(&self, drawing: &mut Drawing, placement: usize) {
        let Movement { dots, zeros, .. } = self.movement;
        let mut staying = String::new();
        // One SVG path for each pair of old and new hue.
        let mut moving: BTreeMap<[Option<u8>; 2], String> = BTreeMap::new();
        for (token, primaries) in dots {
            let (old, new) = primaries[placement];
            let path = if old == new {
                &mut staying
            } else {
                moving.entry([self.hue(old), self.hue(new)]).or_default()
            };
            path.push_str(&dot(*token));
        }

        drawing.stroke("round keys h0", dot_size(dots.len()) - 0.6, &staying);
        for ([old, new], data) in moving {
            // The enclosing group has the old hue, which the page shows until its animation ends.
            drawing.add(&format!(r#"<g class="{}">"#, hue_class(old)));
            drawing.stroke(
                &format!("round keys moves {}", hue_class(new)),
                dot_size(dots.len()) + 0.9,
                &data,
            );
            drawing.add("</g>");
        }
        dot_legend(drawing, *zeros);
        if !staying.is_empty() {
            // One line would reach the beads at the bottom of the ring.
            drawing.text((203.0, 180.0), "minor right dim", "grey keys");
            drawing.text((203.0, 196.0), "minor right dim", "keep their primary");
        }
    }
}

/// Returns the form of a verb that agrees with `count`.
fn inflect(count: u64, singular: &'static str, plural: &'static str) -> &'static str {
    if count == 1 { singular } else { plural }
}

/// Returns a text such as `25 of 100 keys`.
fn moved_of_all(flow: &Flow) -> String {
    format!("{} of {}", grouped(flow.moved()), counted(flow.keys(), "key"))
}

/// The index of the ring among the placements in [`Movement::dots`]. The other is `hash mod N`.
const ON_RING: usize = 0;
/// The two hues of a large cluster.
const CHANGED_HUE: u8 = 5;
const UNCHANGED_HUE: u8 = 1;
