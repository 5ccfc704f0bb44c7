use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};
use proptest::prelude::*;

use super::*;
use crate::command::render::TextStyle;

fn draw(config: ClusterConfig, key: &Key, width: usize) -> (RingReport, String) {
    let (cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
    let ring = cluster.inspect().ring();
    let mut out = TextWriter::new(TextStyle { terminal: true, color: false, width });
    picture(&mut out, &ring, Some(key));
    (ring, String::from_utf8(out.into_bytes()).unwrap())
}

/// Reads the labels of a circle that has no list beside it, clockwise from the top.
fn labels_clockwise(text: &str) -> Vec<String> {
    let is_symbol = |word: &str| word == "o" || word == "*";
    let mut right = Vec::new();
    let mut left = Vec::new();
    for line in text.lines().skip_while(|line| !line.contains('>')).take(11) {
        let words: Vec<&str> = line.split_whitespace().collect();
        if is_symbol(words[words.len() - 2]) && words.len() > 2 && words[words.len() - 1] != "·" {
            right.push(words[words.len() - 1].to_owned());
        }
        if is_symbol(words[1]) && words[0] != "·" {
            left.push(words[0].to_owned());
        }
    }
    right.into_iter().chain(left.into_iter().rev()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 60,
        ..ProptestConfig::default()
    })]

    #[test]
    fn picture_fits_and_lists_the_replicas(
        nodes in 1_usize..16,
        vnodes in 1_u16..40,
        replicas in 1_u8..6,
        width in 40_usize..100,
        key in "[a-z]{1,20}",
    ) {
        let key = Key::new(key.as_bytes()).unwrap();
        let config = ClusterConfig { nodes, vnodes, replicas, ..ClusterConfig::default() };
        let (ring, text) = draw(config, &key, width);

        prop_assert!(text.lines().all(|line| line.chars().count() <= width), "{text}");
        let listed: Vec<&str> = text
            .lines()
            .filter(|line| line.ends_with("  primary") || line.ends_with("  replica"))
            .map(|line| line.split_whitespace().nth_back(1).unwrap())
            .collect();
        prop_assert_eq!(listed, ring.replicas(&key), "{}", text);
        prop_assert_eq!(text.contains("too many"), ring.tokens.len() > MAX_TOKENS);
    }

    #[test]
    fn circle_keeps_the_order_of_the_hashes(
        nodes in 1_usize..5,
        vnodes in 1_u16..5,
        key in "[a-z]{2,6}",
    ) {
        let config = ClusterConfig { nodes, vnodes, ..ClusterConfig::default() };
        let hashed = Key::new(key.as_bytes()).unwrap();
        let (ring, text) = draw(config, &hashed, 40);

        let tokens = ring.tokens.iter().map(|token| (token.token, token.replicas[0].clone()));
        let mut expected: Vec<_> = tokens.chain([(hashed.token().0, key)]).collect();
        expected.sort();
        let expected: Vec<String> = expected.into_iter().map(|(_, label)| label).collect();
        prop_assert_eq!(labels_clockwise(&text), expected, "{}", text);
    }
}
