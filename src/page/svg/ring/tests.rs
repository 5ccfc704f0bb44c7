use kvsim_core::ring::Member;
use kvsim_core::types::{Key, NodeId};
use kvsim_sim::api::recording::{KeySample, RingMember};
use proptest::prelude::*;

use super::dial::{BEAD_GAP, BEAD_ORBIT, Dial, bead_places};
use super::drawing::spread;
use super::strip::Strip;
use super::walk;

fn members(nodes: impl IntoIterator<Item = (u32, u16)>) -> Vec<RingMember> {
    let member = |(id, vnodes)| Member::new(NodeId(id), format!("node{id}"), vnodes);
    let members: Vec<_> = nodes.into_iter().map(member).collect();
    RingMember::all(&members, &members)
}

fn keys(count: usize) -> Vec<Key> {
    (0..count).map(|number| Key::new(format!("key{number}")).unwrap()).collect()
}

#[test]
fn only_crowded_places_move() {
    assert_eq!(
        spread(&[0.0, 10.0, 10.0, 10.0, 30.0], 2.0, -1.0, 29.0),
        [0.0, 8.0, 10.0, 12.0, 29.0]
    );
}

#[test]
fn nodes_keep_their_hues() {
    let hues = |ids: &[u32]| {
        members(ids.iter().map(|id| (*id, 1))).iter().map(|it| it.hue).collect::<Vec<_>>()
    };
    assert_eq!(hues(&[1, 3, 9, 12]), [1, 3, 2, 4].map(Some));
    assert_eq!(hues(&(1..=9).collect::<Vec<_>>()), [None; 9]);
}

#[test]
fn larger_sample_drops_no_key_by_chance() {
    let [few, many] = [3_000, 3_500].map(|count| KeySample::new(&keys(count)));
    assert_eq!((few.zeros, many.zeros), (1, 1));
    assert!(few.keys.is_subset(&many.keys));
    assert!((1_400..1_600).contains(&few.keys.len()));
}

#[test]
fn walk_skips_nodes_that_it_has_met() {
    let dial = Dial::new(&members((1..=5).map(|id| (id, 3))), 3);
    let walk = walk::draw(&dial, &Key::new("apple").unwrap());
    assert_eq!(
        walk.replicas,
        [("node5".to_owned(), 5), ("node1".to_owned(), 1), ("node2".to_owned(), 2)]
    );

    let labels =
        walk.svg.split(['<', '>']).filter(|text| ["1st", "2nd", "3rd", "skip"].contains(text));
    assert_eq!(labels.collect::<Vec<_>>(), ["1st", "2nd", "skip", "3rd"]);
}

#[test]
fn strips_show_the_hashes_that_move() {
    let [three, four] = [3, 4].map(|nodes| members((1..=nodes).map(|id| (id, 128))));
    let rows = |strip: Option<Strip>| {
        let columns = strip.unwrap().columns;
        [0, 1].map(|row| {
            columns.iter().map(|column| column.nodes[row].0.to_string()).collect::<String>()
        })
    };

    assert_eq!(rows(Strip::by_modulo([&three, &four])), ["123123123123", "123412341234"]);

    let [before, after] =
        rows(Strip::on_ring(&[&three, &four].map(|members| Dial::new(members, 1))));
    assert_eq!(after, format!("{}4{}", &before[..1], &before[2..]));
    assert_eq!(before[1..2], before[2..3], "the new arc was a part of the next one");
}

proptest! {
    #[test]
    fn beads_never_touch(
        mut turns in prop::collection::vec(prop_oneof![0.0..1.0, 0.0..0.01, 0.99..1.0], 2..=24),
    ) {
        turns.sort_by(f64::total_cmp);
        let places = bead_places(&turns);
        let gaps: Vec<_> = (0..places.len())
                .map(|at| (places[(at + 1) % places.len()] - places[at]).rem_euclid(1.0)).collect();
        prop_assert!(
            gaps.iter().all(|gap| gap * std::f64::consts::TAU * BEAD_ORBIT > BEAD_GAP - 1e-6),
            "{gaps:?}"
        );
        prop_assert!(
            (gaps.iter().sum::<f64>() - 1.0).abs() < 1e-6,
            "the beads go around once, in their order"
        );
    }

    #[test]
    fn any_ring_gets_a_small_drawing(
        vnodes in prop::collection::vec(prop_oneof![1..4_u16, 1..600_u16], 0..12),
        replicas in 1..=7_u8,
        key in "[a-z]{1,30}",
    ) {
        let dial = Dial::new(&members((1..).zip(vnodes.iter().copied())), replicas);
        let walk = walk::draw(&dial, &Key::new(key).unwrap());
        prop_assert_eq!(walk.replicas.len(), vnodes.len().min(replicas.into()));
        let all = [dial.arcs().svg, dial.dots(&KeySample::new(&keys(12))), walk.svg].concat();
        prop_assert!(all.len() < 100_000, "{}", all.len());
        prop_assert!(!all.contains("NaN"));
        prop_assert!(!all.contains("\"inf"));
    }
}
