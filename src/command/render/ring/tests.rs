//! These tests read the picture as a person would, and compare it with the ring itself.

use std::collections::BTreeMap;

use kvsim_core::ring::{Member, Ring, Zone};
use kvsim_core::types::{Epoch, NodeId, Token};
use proptest::prelude::*;

use super::*;
use crate::command::render::TextStyle;

/// A ring, with its picture.
struct Drawn {
    members: Vec<Member>,
    ring: Ring,
    text: String,
}

impl Drawn {
    fn new(members: Vec<Member>, replicas: u8, key: &Key, width: usize) -> Drawn {
        let ring = Ring::from_members(&members, replicas);
        let mut out = TextWriter::new(TextStyle { terminal: true, color: false, width });
        picture(&mut out, &RingReport::new(&members, &ring, Epoch(1)), Some(key));
        Drawn { members, ring, text: String::from_utf8(out.into_bytes()).unwrap() }
    }

    fn member(&self, id: NodeId) -> &Member {
        self.members.iter().find(|member| member.id == id).unwrap()
    }

    /// Returns the name that the legend gives for each symbol. No symbol may be there twice.
    fn legend(&self) -> BTreeMap<&str, &str> {
        let mut legend = BTreeMap::new();
        for (symbol, name) in self.text.split_whitespace().filter_map(|word| word.split_once('=')) {
            assert_eq!(legend.insert(symbol, name), None, "{}", self.text);
        }
        legend
    }

    /// Returns the symbols on the circle, clockwise from the top, for a key of several letters.
    fn marks(&self) -> Vec<String> {
        let mut right = Vec::new();
        let mut left = Vec::new();
        let rows = self.text.lines().skip_while(|line| !line.contains("─>")).take(11);
        for (index, line) in rows.enumerate() {
            let circle: String = line.chars().take(circle::WIDTH).collect();
            let is_mark = |word: &&str| word.len() == 1 && *word != "*";
            let row: Vec<String> = circle.split(' ').filter(is_mark).map(str::to_owned).collect();
            let (row_left, row_right) = row.split_at(row.len() / 2);
            // Clockwise is from left to right in the upper half.
            if index < 5 {
                right.extend_from_slice(row_right);
                left.extend(row_left.iter().rev().cloned());
            } else {
                right.extend(row_right.iter().rev().cloned());
                left.extend_from_slice(row_left);
            }
        }
        right.into_iter().chain(left.into_iter().rev()).collect()
    }

    /// Returns the label of each step of a stretch that is beside the circle, with the symbol that
    /// its line leads to.
    fn steps(&self) -> Vec<(String, char)> {
        let beside = |line: &str| line.chars().skip(STRETCH_COLUMN).collect::<String>();
        let rows: Vec<String> = self.text.lines().map(beside).collect();
        let line = rows.iter().find(|row| row.ends_with("─>")).unwrap();
        let mut steps = Vec::new();
        for (label, _) in rows.iter().filter_map(|row| row.split_once('┘')) {
            let symbol = line.chars().nth(label.chars().count()).unwrap();
            steps.push((label.trim_end_matches([' ', '─']).to_owned(), symbol));
        }
        steps
    }
}

/// Up to 100 members with different weights, zones, and names that compete for the same symbols.
fn members(name: &'static str) -> impl Strategy<Value = Vec<Member>> {
    let count = prop_oneof![1_usize..8, 1_usize..100];
    (count, 1_u16..40, 1_u8..5).prop_flat_map(move |(count, vnodes, zones)| {
        let nodes = prop::collection::vec((name, (1..=vnodes, 0..zones)), count);
        nodes.prop_map(|nodes| {
            let member = |(id, (name, (vnodes, zone))): (u32, (String, (u16, u8)))| Member {
                id: NodeId(id),
                name: name.into(),
                vnodes,
                zone: Zone::new(&char::from(b'a' + zone).to_string()),
            };
            // A name that was drawn twice counts once.
            (1..).zip(BTreeMap::from_iter(nodes)).map(member).collect()
        })
    })
}

const SHORT_NAME: &str = "[abAB01][ab]{0,2}[0-9]{0,2}";

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 100,
        ..ProptestConfig::default()
    })]

    #[test]
    fn marks_show_the_owners(members in members(SHORT_NAME), key in "[a-z]{2,20}") {
        let key = Key::new(key.as_bytes()).unwrap();
        let drawn = Drawn::new(members, 3, &key, 80);

        // The points are evenly spaced, except that the key replaces the nearest one.
        let spacing = 1_u64 << 59;
        let owners = (0..32).map(|mark| {
            let point = mark * spacing;
            let offset = key.token().0.wrapping_sub(point).cast_signed();
            let is_nearest = offset.unsigned_abs() < spacing / 2;
            let point = if is_nearest { key.token() } else { Token(point) };
            &*drawn.member(drawn.ring.owners(point).as_slice()[0]).name
        });
        let legend = drawn.legend();
        let shown: Vec<&str> = drawn.marks().iter().map(|mark| legend[mark.as_str()]).collect();
        prop_assert_eq!(shown, owners.collect::<Vec<_>>(), "{}", drawn.text);
    }

    #[test]
    fn stretch_follows_the_ring_to_the_preference_list(
        members in members(SHORT_NAME),
        replicas in 1_u8..=7,
        key in "[a-z]{2,20}",
    ) {
        let key = Key::new(key.as_bytes()).unwrap();
        let drawn = Drawn::new(members, replicas, &key, 80);
        let text = &drawn.text;
        let legend = drawn.legend();

        // `None` stands for the top of the ring.
        let (after, before): (Vec<_>, Vec<_>) =
            drawn.ring.tokens().partition(|(token, _)| *token >= key.token());
        let node = |(_, id): (Token, NodeId)| Some(drawn.member(id));
        let before = before.into_iter().map(node);
        let mut clockwise = after.into_iter().map(node).chain([None]).chain(before);

        let mut chosen: Vec<&Member> = Vec::new();
        for (label, symbol) in drawn.steps() {
            let first_word = label.split(' ').next().unwrap();
            if symbol == '…' {
                let count = first_word.replace(',', "").parse().unwrap();
                prop_assert!(clockwise.by_ref().take(count).all(|node| node.is_some()), "{text}");
                continue;
            }
            let Some(node) = clockwise.next().unwrap() else {
                prop_assert_eq!(label, "the top of the ring");
                continue;
            };

            prop_assert_eq!(first_word, &*node.name, "{}", text);
            let listed = legend.get(symbol.to_string().as_str());
            prop_assert!(listed.is_none_or(|name| *name == first_word), "{text}");
            let is_chosen = chosen.iter().any(|other| other.id == node.id);
            let has_zone = chosen.iter().any(|other| other.zone == node.zone);
            match label.rsplit("  ").next().unwrap() {
                "skipped (same node)" => prop_assert!(is_chosen, "{text}"),
                "skipped (same zone)" => prop_assert!(has_zone && !is_chosen, "{text}"),
                role => {
                    prop_assert_eq!(role, if chosen.is_empty() { "primary" } else { "replica" });
                    chosen.push(node);
                }
            }
        }
        let chosen: Vec<NodeId> = chosen.iter().map(|node| node.id).collect();
        prop_assert_eq!(chosen, drawn.ring.owners(key.token()).as_slice(), "{}", text);
    }

    #[test]
    fn picture_fits_the_width(
        members in members("[a-z][a-z0-9.-]{0,62}"),
        replicas in 1_u8..=7,
        width in 0_usize..100,
        key in "(?s).{1,20}",
    ) {
        let text = Drawn::new(members, replicas, &Key::new(key.as_bytes()).unwrap(), width).text;
        // A narrower window only must not cause a panic.
        prop_assert!(text.lines().all(|line| measure_text_width(line) <= width.max(40)), "{text}");
    }

    #[test]
    fn picture_fits_one_screen(
        members in members("node[0-9]{1,3}"),
        replicas in 1_u8..=5,
        key in "[a-z]{1,20}",
    ) {
        let text = Drawn::new(members, replicas, &Key::new(key.as_bytes()).unwrap(), 80).text;
        prop_assert!(text.lines().count() <= 22, "{text}");
    }
}

#[test]
fn symbols_come_from_the_names() {
    let names = ["node1", "node2", "node10", "west-1", "alice", "anna", "bob"];
    let legend = Legend::new(names.to_vec());
    assert_eq!(names.map(|name| legend.mark(name).1), ["1", "2", "D", "E", "A", "C", "B"]);
    assert_ne!(legend.style("node1"), legend.style("node2"));
}
