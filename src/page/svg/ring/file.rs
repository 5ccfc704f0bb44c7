//! Standalone SVG files. Each has a white background, so it is legible wherever it is embedded.
//!
//! There are two pictures, each with a heading at the top left. Coordinates count from the top left
//! corner of the picture, or of a card.
//!
//! - [`ring`] has the ring on the left, and a column of *cards*, one for each node, on the right.
//! - [`last_movement`] has a panel for each placement, side by side. From top to bottom, a panel
//!   has the [dial, the flow and the strip](super::movement).

use kvsim_core::types::Key;
use kvsim_core::types::prose::list;
use kvsim_sim::api::recording::{
    KeySample, MarkKind, Movement, RecordedEvent, Recording, RingMember,
};
use kvsim_sim::api::zone_layout::zone_sizes;
use kvsim_sim::api::{NodeReport, NodeState};
use kvsim_sim::cluster::Cluster;

use super::dial::Dial;
use super::drawing::{Drawing, hue_class};
use super::movement::panels;
use super::walk::{self, ordinal};
use crate::command::numbers::counted;
use crate::page::svg::{Point, short, xml};

/// Draws the ring, and a card for each node. With a key, it also shows the clockwise walk to the
/// key's replicas, and the value on each of them.
pub fn ring(cluster: &Cluster, key: Option<&[u8]>) -> String {
    let world = cluster.world_view();
    let members = RingMember::all(world.ring_members(), world.ring_members());
    let dial = Dial::new(&members, cluster.config().replicas);
    // An empty ring has no walk to show.
    let key = match key {
        Some(key) if !members.is_empty() => Key::new(key).ok(),
        _ => None,
    };
    let walk = key.as_ref().map(|key| walk::draw(&dial, key));
    let replicas = match &walk {
        Some(walk) => walk.replicas.as_slice(),
        None => &[],
    };

    // With a key, the title names its replicas, and the size moves to the subtitle.
    let size = format!(
        "{}, {}",
        counted(members.len() as u64, "node"),
        counted(dial.tokens.len() as u64, "virtual node")
    );
    let rule = if zone_sizes(world.ring_members()).len() > 1 {
        "Clockwise from a key, the zones take turns to provide its replicas."
    } else {
        "A key belongs to the next different nodes clockwise."
    };
    let (title, subtitle) = match &key {
        Some(key) => {
            let names: Vec<&str> = replicas.iter().map(|(name, _)| name.as_str()).collect();
            let names = list(&names);
            (format!("{} belongs on {names}", short(key.bytes(), 20)), format!("{size}. {rule}"))
        }
        None => (size, rule.to_owned()),
    };

    let mut drawing = Drawing::default();
    heading(&mut drawing, 0.0, &title, &subtitle);
    let inspector = cluster.inspect();
    let mut sample = KeySample::new(&world.stored_keys().keys);
    sample.keys = sample.keys.iter().map(|key| inspector.shareable_key(key)).collect();
    let dots = dial.dots(&sample);
    let mut layers = dial.arcs().svg + &dots;
    if let Some(walk) = &walk {
        layers += &walk.svg;
    }
    place(&mut drawing, RING_CENTRE, 1.0, &layers);

    // Stack the cards to the right of the ring.
    let nodes = inspector.nodes();
    let most_copies = nodes.iter().map(|node| node.keys).max().unwrap_or(0).max(1);
    let mut y = 100.0;
    let mut hidden = 0;
    for RingMember { member, hue } in &members {
        let Some(node) = nodes.iter().find(|node| node.id == *member.name) else { continue };
        let rank = replicas.iter().position(|(name, _)| *name == node.id);
        if members.len() > MAX_CARDS && rank.is_none() {
            hidden += 1;
            continue;
        }

        let value = key.as_ref().and_then(|key| cluster.peek(&node.id, key.bytes()).flatten());
        let value = value.map(|value| inspector.shareable_value(value));
        // A replica has the hue that the walk gave it.
        let hue = match rank {
            Some(rank) => {
                let (_, replica_hue) = replicas[rank];
                Some(replica_hue)
            }
            None => *hue,
        };
        let mut card = card(node, hue, rank, value.as_deref(), most_copies);
        if walk.as_ref().is_some_and(|walk| walk.skipped.contains(&node.id)) {
            card.text((165.0, 18.0), "minor dim", "skipped: same zone");
        }
        place(&mut drawing, (CARDS_LEFT, y), 1.0, &card.0);
        y += CARD_HEIGHT + CARD_GAP;
    }
    if hidden > 0 {
        let noun = if replicas.is_empty() { "node" } else { "other node" };
        drawing.text(
            (CARDS_LEFT, y + 14.0),
            "dim",
            &format!("{} without a card", counted(hidden, noun)),
        );
    }
    document((840.0, f64::max(530.0, y + 20.0)), &title, &drawing)
}

/// Draws a node's card. The first row has its name, its `rank` among the key's replicas, and its
/// `value`. The second row has a bar for its copies, full at `most_copies`, and its zone.
fn card(
    node: &NodeReport,
    hue: Option<u8>,
    rank: Option<usize>,
    value: Option<&[u8]>,
    most_copies: u64,
) -> Drawing {
    let mut card = Drawing::default();
    let border = if rank.is_some() { "outline ink" } else { "outline rule" };
    card.rectangle((0.0, 0.0), (310.0, CARD_HEIGHT), 8.0, border);
    card.bead((20.0, 18.0), &node.id, hue, false);
    card.text((38.0, 18.0), "bold ink", &short(node.id.as_bytes(), 13));
    if let Some(rank) = rank {
        card.text((165.0, 18.0), "minor bold ink", &ordinal(rank));
    }
    if let Some(value) = value {
        // The value is in a pill at the right edge, which grows with the text.
        let text = short(value, 10);
        let width = 20.0 + 8.5 * text.chars().count() as f64;
        card.rectangle((302.0 - width, 7.0), (width, 22.0), 11.0, "fill ink");
        card.text((302.0 - width / 2.0, 18.0), "bold centred sheet", &text);
    }

    // The bar is shorter if the zone shares its row.
    let mut longest_bar = 170.0;
    if let Some(zone) = &node.zone {
        let name = short(zone.name().as_bytes(), 10);
        card.text((302.0, 41.0), "minor right ink", &format!("zone {name}"));
        longest_bar = 100.0;
    }
    if node.state == NodeState::Up {
        let length = longest_bar * node.keys as f64 / most_copies as f64;
        card.rectangle((10.0, 37.0), (length, 7.0), 3.5, &format!("fill {}", hue_class(hue)));
        card.text((18.0 + length, 41.0), "minor dim", &counted(node.keys, "copy"));
    } else {
        card.text((10.0, 41.0), "minor bold fault", node.state.name());
    }
    card
}

/// Draws the last join or removal of a recording, beside `hash mod N`. Returns `None` if there
/// is none, or if the cluster had only a few keys.
pub fn last_movement(recording: &Recording) -> Option<String> {
    let movement = find_last_movement(recording)?;
    if movement.has_few_keys() {
        return None;
    }
    let panels = panels(movement);

    let mut drawing = Drawing::default();
    let (_, flow_height) = panels[0].flow_size;
    let strip_top = 490.0 + flow_height;
    let height = strip_top + if panels[0].strip.is_empty() { 30.0 } else { 150.0 };
    for (nth, panel) in panels.iter().enumerate() {
        let left = PANEL_WIDTH * nth as f64;
        heading(&mut drawing, left, &panel.title, &panel.subtitle);
        place(&mut drawing, (left + PANEL_WIDTH / 2.0, 270.0), 0.9, &panel.dial);
        let (flow_width, _) = panel.flow_size;
        let flow_left = left + (PANEL_WIDTH - flow_width) / 2.0 + 15.0;
        place(&mut drawing, (flow_left, 470.0), 1.0, &panel.flow);

        drawing.text((left + PANEL_WIDTH / 2.0, strip_top), "centred ink", panel.reason);
        let (strip_width, _) = panel.strip_size;
        let strip_left = left + (PANEL_WIDTH - strip_width) / 2.0;
        place(&mut drawing, (strip_left, strip_top + 18.0), 1.0, &panel.strip);
        // A vertical line separates the panels.
        if nth > 0 {
            drawing.stroke("rule", 1.0, &format!("M{left} 24V{}", height - 24.0));
        }
    }
    Some(document((PANEL_WIDTH * panels.len() as f64, height), &panels[0].title, &drawing))
}

/// Returns the movement of the last ring change, if one was recorded for it.
fn find_last_movement(recording: &Recording) -> Option<&Movement> {
    for timed in recording.events.iter().rev() {
        match &timed.event {
            RecordedEvent::Moved { movement, .. } => return Some(movement),
            // This mark is the start of the change. Any earlier movement belongs to another one.
            RecordedEvent::Mark { kind: MarkKind::Ring, .. } => return None,
            _ => {}
        }
    }
    None
}

fn heading(drawing: &mut Drawing, left: f64, title: &str, subtitle: &str) {
    fitted_text(drawing, (left + 24.0, 34.0), "major bold ink", title, TITLE_CHARS);
    fitted_text(drawing, (left + 24.0, 60.0), "dim", subtitle, SUBTITLE_CHARS);
}

/// Writes a line, and shrinks it if it exceeds `max_chars`, because SVG does not wrap text.
fn fitted_text(drawing: &mut Drawing, at: Point, class: &str, text: &str, max_chars: f64) {
    let mut line = Drawing::default();
    line.text((0.0, 0.0), class, text);
    let scale = (max_chars / text.chars().count() as f64).min(1.0);
    place(drawing, at, scale, &line.0);
}

/// Adds `elements`, moved and scaled.
fn place(drawing: &mut Drawing, (x, y): Point, scale: f64, elements: &str) {
    drawing.add(&format!("<g transform=\"translate({x} {y}) scale({scale:.2})\">{elements}</g>\n"));
}

/// Returns the whole file for a drawing.
fn document((width, height): Point, title: &str, Drawing(elements): &Drawing) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         width=\"{width}\" role=\"img\" class=\"figure\">\n\
         <title>{}</title>\n\
         <style>\n\
         {}</style>\n\
         <rect width=\"100%\" height=\"100%\" rx=\"12\" class=\"fill sheet\"/>\n\
         {elements}</svg>\n",
        xml(title),
        // A Windows checkout may have CRLF line endings.
        include_str!("ring.css").replace('\r', "")
    )
}

/// With more nodes, only the replicas of the key get a card.
const MAX_CARDS: usize = 12;
const RING_CENTRE: Point = (250.0, 305.0);
const CARDS_LEFT: f64 = 500.0;
const CARD_HEIGHT: f64 = 54.0;
const CARD_GAP: f64 = 8.0;
const PANEL_WIDTH: f64 = 540.0;
/// The characters that fit into a heading at full size.
const TITLE_CHARS: f64 = 37.0;
const SUBTITLE_CHARS: f64 = 62.0;
