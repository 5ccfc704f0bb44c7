use kvsim_sim::cluster::{Backing, Cluster, ClusterConfig};
use proptest::prelude::*;

use super::*;
use crate::command::render::TextStyle;

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None,
        cases: 60,
        ..ProptestConfig::default()
    })]

    /// The picture fits the terminal. Each replica's row shows its rank to the right of the key.
    #[test]
    fn picture_ranks_the_replicas(
        nodes in 1_usize..16,
        vnodes in 1_u16..40,
        copies in 1_u8..6,
        width in 40_usize..100,
        key in "[a-z]{1,8}",
    ) {
        let config = ClusterConfig { nodes, vnodes, replicas: copies, ..ClusterConfig::default() };
        let (cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
        let mut out = TextWriter::new(TextStyle { terminal: true, color: false, width });
        picture(&mut out, &cluster.inspect().ring(), Some(&Key::new(key.as_bytes()).unwrap()));
        let text = String::from_utf8(out.into_bytes()).unwrap();
        prop_assert!(text.lines().all(|line| line.chars().count() <= width), "{text}");
        let pointer = text
            .lines()
            .find(|line| line.trim_start().starts_with("v "))
            .unwrap()
            .find('v')
            .unwrap();
        for (replica, rank) in cluster.locate(key.as_bytes()).unwrap().replicas.iter().zip(RANKS) {
            let row = text
                .lines()
                .find(|line| line.starts_with(&format!("{replica} ")) && line.contains('|'))
                .unwrap();
            let behind_key: String = row.chars().skip(pointer).collect();
            prop_assert!(
                behind_key.split_once(rank).is_some_and(|(before, _)| before.contains('o')),
                "{text}"
            );
        }
    }
}
