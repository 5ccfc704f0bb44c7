//! The SVG layers that the page stacks to show the ring.
//!
//! The page asks for a layer by its name. `RING`, `KEYS` and `MOVED` are the `id`s of a recording's
//! `Ring`, `Keys` and `Moved` events:
//!
//! | name | shows |
//! |---|---|
//! | `arcs/RING` | the ranges of the nodes |
//! | `dots/RING/KEYS` | a sample of the keys |
//! | `walk/RING/KEY` | the path from a key to its replicas; `KEY` is its text in the recording |
//! | `moved/MOVED` | a join or a removal |
//! | `noquorum/RING/KEYS/SIDES` | the keys without a quorum, if the nodes are `a,b c`: two sides |
//!
//! A live page fetches layers on demand, from [`draw`]. A saved page has no server, so
//! [`for_saved_page`] predicts which layers it will ask for, and embeds those.

use std::collections::BTreeMap;

use kvsim_core::ring::{Member, weighted_vnodes};
use kvsim_core::types::{Key, escape};
use kvsim_sim::api::recording::{
    KeySample, Movement, NodeName, RecordedEvent, Recording, ShortKey,
};
use kvsim_sim::api::summary::copies_by_node;
use kvsim_sim::cluster::Cluster;
use serde::Serialize;

use super::svg::ring::dial::{Arcs, Dial, NoQuorum};
use super::svg::ring::movement::{self, Panel};
use super::svg::ring::walk::{self, Walk};

/// One drawing.
#[derive(Debug, Serialize)]
#[serde(untagged)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum Layer {
    Arcs(Arcs),
    Dots(Dots),
    Walk(Walk),
    Moved(Moved),
    NoQuorum(NoQuorum),
}

/// The keys on the ring.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Dots {
    svg: String,
}

/// A join or a removal, with one panel for each way of placing the keys.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Moved {
    panels: Vec<Panel>,
}

/// Draws the layer with this name. Returns `None` if the recording lacks its subject.
pub fn draw(recording: &Recording, name: &str) -> Option<Layer> {
    let parts: Vec<&str> = name.splitn(3, '/').collect();
    match parts[..] {
        ["arcs", ring] => Some(Layer::Arcs(find_dial(recording, ring)?.arcs())),
        ["dots", ring, keys] => {
            let sample = find_sample(recording, keys)?;
            Some(Layer::Dots(Dots { svg: find_dial(recording, ring)?.dots(&sample) }))
        }
        ["noquorum", ring, rest] => {
            let (keys, sides) = rest.split_once('/')?;
            let sides: Vec<_> = sides.split(' ').map(|side| side.split(',').collect()).collect();
            let sample = find_sample(recording, keys)?;
            Some(Layer::NoQuorum(find_dial(recording, ring)?.keys_without_quorum(&sample, &sides)))
        }
        ["walk", ring, text] => {
            let dial = find_dial(recording, ring)?;
            // Long keys are abbreviated, so look up the full key in the events.
            let recorded = events(recording).filter_map(key_of).find(|key| key.to_string() == text);
            let key = match recorded {
                Some(key) => key.0.clone(),
                None => typed_key(text)?,
            };
            Some(Layer::Walk(walk::draw(&dial, &key)))
        }
        ["moved", id] => {
            let panels = movement::panels(find_movement(recording, id)?);
            Some(Layer::Moved(Moved { panels }))
        }
        _ => None,
    }
}

fn events(recording: &Recording) -> impl Iterator<Item = &RecordedEvent> {
    recording.events.iter().map(|timed| &timed.event)
}

/// Returns the ring whose id is `wanted_id`, ready to be drawn.
fn find_dial(recording: &Recording, wanted_id: &str) -> Option<Dial> {
    for event in events(recording) {
        if let RecordedEvent::Ring { id, members, replicas, .. } = event
            && id == wanted_id
        {
            return Some(Dial::new(members, *replicas));
        }
    }
    None
}

/// Returns the join or the removal whose id is `wanted_id`.
fn find_movement<'a>(recording: &'a Recording, wanted_id: &str) -> Option<&'a Movement> {
    for event in events(recording) {
        if let RecordedEvent::Moved { id, movement } = event
            && id == wanted_id
        {
            return Some(movement);
        }
    }
    None
}

/// Replays the changes of the key sample, up to the one whose id is `wanted_id`.
fn find_sample(recording: &Recording, wanted_id: &str) -> Option<KeySample> {
    let mut sample = KeySample::default();
    for event in events(recording) {
        let RecordedEvent::Keys { id, change } = event else { continue };
        sample.apply(change);
        if id == wanted_id {
            return Some(sample);
        }
    }
    None
}

/// Draws the layers that a saved page needs, and returns them by name.
///
/// Each kind of layer has a budget in bytes. The layers are drawn from the end of the recording
/// backwards until the budget is spent, so a long recording may lack its early layers.
pub fn for_saved_page(recording: &Recording) -> BTreeMap<String, Layer> {
    let names = LayerNames::new(recording);
    let mut layers = BTreeMap::new();
    let names_and_budgets = [
        (names.arcs, usize::MAX),
        (names.dots, 300_000),
        (names.moved, 400_000),
        (names.shown_walks, 300_000),
        (names.other_walks, 25_000),
    ];
    for (names, budget) in names_and_budgets {
        let mut bytes = 0;
        for name in names.into_iter().rev() {
            if bytes < budget
                && !layers.contains_key(&name)
                && let Some(layer) = draw(recording, &name)
            {
                bytes += serde_json::to_vec(&layer).map_or(0, |json| json.len());
                layers.insert(name, layer);
            }
        }
    }
    layers
}

/// The names of the layers that a page may ask for, in the order of their events.
#[derive(Default)]
struct LayerNames {
    arcs: Vec<String>,
    dots: Vec<String>,
    moved: Vec<String>,
    /// The walks of the keys that playback shows.
    shown_walks: Vec<String>,
    /// The walks that a viewer may search for, most likely last.
    other_walks: Vec<String>,
}

impl LayerNames {
    fn new(recording: &Recording) -> LayerNames {
        let mut names = LayerNames::default();
        for timed in &recording.events {
            match &timed.event {
                RecordedEvent::Ring { id, .. } => names.arcs.push(format!("arcs/{id}")),
                RecordedEvent::Moved { id, .. } => names.moved.push(format!("moved/{id}")),
                _ => {}
            }
        }
        names.arcs.dedup();
        names.add_dots(recording);
        names.add_walks(recording);
        names
    }

    /// Adds the layers of dots. Skips small changes when there are many dots; the page then reuses
    /// the previous drawing.
    fn add_dots(&mut self, recording: &Recording) {
        let mut ring_id = "";
        let mut sample_id = None;
        let mut sample = KeySample::default();
        // The size of the sample in the last drawing.
        let mut drawn_keys = 0;

        for timed in &recording.events {
            let is_due = match &timed.event {
                RecordedEvent::Ring { id, .. } => {
                    let has_changed = ring_id != id;
                    ring_id = id;
                    has_changed
                }
                // Within a command, draw whenever the sample has doubled.
                RecordedEvent::Keys { id, change } => {
                    sample_id = Some(id);
                    sample.apply(change);
                    sample.keys.len() > 2 * drawn_keys
                }
                // Between commands, always draw a small sample, and a large one if it grew or
                // shrank by over 5%.
                RecordedEvent::Command { .. } | RecordedEvent::Answer { .. } => {
                    let count = sample.keys.len();
                    count <= FEW_KEYS || count.abs_diff(drawn_keys) > drawn_keys / 20
                }
                _ => false,
            };
            if is_due {
                self.dots.extend(sample_id.map(|id| format!("dots/{ring_id}/{id}")));
                drawn_keys = sample.keys.len();
            }
        }

        // The final state is always drawn.
        self.dots.extend(sample_id.map(|id| format!("dots/{ring_id}/{id}")));
    }

    /// Adds the layers of walks. During playback the page shows the walk of one key, the *focus*.
    /// This moves the focus by the same rules as `web/src/model/cluster.ts`. It goes to the key of:
    ///
    /// - a request that the user typed, unless its command sends more than [`SHOWN_REQUESTS`];
    /// - a *mark*, which is a notable moment such as a stale read;
    /// - a command that asks where a key is.
    fn add_walks(&mut self, recording: &Recording) {
        let mut ring = "";
        let mut focus = None;
        // All rings so far, and all keys that have been in focus.
        let mut rings = Vec::new();
        let mut focused_keys = Vec::new();
        // The state of the present command.
        let mut focus_before_command = None;
        let mut requests = 0;
        let mut seen_mark_kinds = Vec::new();

        for event in events(recording) {
            let key = key_of(event);
            match event {
                RecordedEvent::Ring { id, .. } => {
                    ring = id;
                    rings.push(ring);
                }
                RecordedEvent::Command { text } => {
                    focus_before_command = focus;
                    seen_mark_kinds.clear();
                    // A bulk command starts at the limit, so none of its requests gets the focus.
                    requests = if is_bulk(text) { SHOWN_REQUESTS } else { 0 };
                }
                // Only a command's first mark of each kind moves the focus, but a viewer may jump
                // to the later ones.
                RecordedEvent::Mark { kind, .. } if seen_mark_kinds.contains(kind) => {
                    self.other_walks.extend(key.map(|key| format!("walk/{ring}/{key}")));
                }
                RecordedEvent::Mark { kind, .. } => {
                    seen_mark_kinds.push(*kind);
                    focus = key.or(focus);
                }
                // A request that the user typed. After too many, the focus returns to where it was.
                RecordedEvent::Start(start) if !start.sample => {
                    requests += 1;
                    focus = if requests <= SHOWN_REQUESTS { key } else { focus_before_command };
                }
                RecordedEvent::Focus { .. } => focus = key.or(focus),
                _ => continue,
            }
            if let Some(key) = focus {
                focused_keys.push(key);
                self.shown_walks.push(format!("walk/{ring}/{key}"));
            }
        }

        // A viewer may look for a recent key on any of the rings.
        focused_keys.dedup();
        rings.dedup();
        let recent = &focused_keys[focused_keys.len().saturating_sub(FEW_KEYS)..];
        for ring in rings {
            self.other_walks.extend(recent.iter().map(|key| format!("walk/{ring}/{key}")));
        }
    }
}

/// Returns true for a command whose requests playback hides.
fn is_bulk(command: &str) -> bool {
    let word = command.split_whitespace().next().unwrap_or_default();
    ["fill", "load"].iter().any(|name| word.eq_ignore_ascii_case(name))
}

fn key_of(event: &RecordedEvent) -> Option<&ShortKey> {
    match event {
        RecordedEvent::Start(start) => Some(&start.key.0),
        RecordedEvent::Focus { key } | RecordedEvent::Mark { key, .. } => {
            key.as_ref().map(|key| &key.0)
        }
        _ => None,
    }
}

/// Parses a key with the prompt's double-quoted escapes. Quotes need no escaping.
fn typed_key(text: &str) -> Option<Key> {
    // `unquote` starts after the opening quote, and reads up to the closing one.
    let quoted = format!("{}\"", text.replace('"', "\\x22"));
    Key::new(escape::unquote(b'"', quoted.as_bytes())?.0).ok()
}

/// The values of the page's sliders. `read` and `write` are the numbers of replicas that a request
/// waits for.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct RingSettings {
    vnodes: u16,
    replicas: u8,
    read: usize,
    write: usize,
}

impl RingSettings {
    /// Returns the settings that `cluster` would have with the given `vnodes` and `replicas`.
    pub fn new(cluster: &Cluster, vnodes: u16, replicas: u8) -> RingSettings {
        let levels = cluster.config().levels;
        let replica_count = cluster.world_view().ring_members().len().min(replicas.into());
        RingSettings {
            vnodes,
            replicas,
            read: levels.read.need(replica_count),
            write: levels.write.need(replica_count),
        }
    }
}

/// The ring as it would be with other settings.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Preview {
    settings: RingSettings,
    arcs: Arcs,
    dots: String,
    walk: Option<Walk>,
    /// The number of copies that each node would hold.
    copies: Vec<(NodeName, u64)>,
}

/// Draws the keys of `cluster` on a ring with other settings. The nodes keep their weights. Takes
/// O(keys).
pub fn preview(cluster: &Cluster, vnodes: u16, replicas: u8, key: Option<&str>) -> Preview {
    let scale = f64::from(vnodes) / f64::from(cluster.config().vnodes);
    let scaled = |member: &Member| {
        let vnodes = weighted_vnodes(member.vnodes, scale);
        Member { vnodes, ..member.clone() }
    };
    let members: Vec<Member> = cluster.world_view().ring_members().iter().map(scaled).collect();
    let dial = Dial::new(&cluster.inspect().paint(&members), replicas);

    let keys = cluster.world_view().stored_keys().keys;
    let all_replicas = usize::MAX;
    let copies = copies_by_node(&keys, &dial.ring, all_replicas);
    let copies_of =
        |member: &Member| (member.name.clone(), copies.get(&member.id).copied().unwrap_or(0));
    Preview {
        settings: RingSettings::new(cluster, vnodes, replicas),
        arcs: dial.arcs(),
        dots: dial.dots(&KeySample::new(&keys)),
        walk: key.and_then(typed_key).map(|key| walk::draw(&dial, &key)),
        copies: members.iter().map(copies_of).collect(),
    }
}

/// Up to this number of keys, a saved page has a drawing of the dots after each command. It also
/// offers the walks of this many recent keys on every ring, as far as the budget allows.
const FEW_KEYS: usize = 100;
/// The number of requests of one command that playback shows.
const SHOWN_REQUESTS: usize = 3;
