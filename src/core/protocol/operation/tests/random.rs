use proptest::prelude::*;

use super::world::{Choices, Faults, World, some_rings};
use crate::types::Level;
use crate::types::rng::Rng;

fn choices(most: usize) -> impl Strategy<Value = Vec<u16>> {
    prop::collection::vec(any::<u16>(), 0..most)
}

/// Favour the levels with the strongest guarantees.
fn levels() -> impl Strategy<Value = (Level, Level)> {
    prop_oneof![
        4 => Just((Level::Quorum, Level::Quorum)),
        1 => Just((Level::One, Level::All)),
        1 => Just((Level::All, Level::One)),
        1 => Just((Level::One, Level::One)),
    ]
}

fn config(cases: u32) -> ProptestConfig {
    ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 20_000,
        ..ProptestConfig::with_cases(cases)
    }
}

proptest! {
    #![proptest_config(config(6_000))]

    /// Operations keep their quorum and deadline guarantees under any faults (KV-2 to KV-6, KV-11,
    /// MOVE-1).
    #[test]
    #[ignore = "slow"]
    fn invariants_hold_under_all_faults(
        choices in choices(900),
        rings in 0..8u8,
        (reads, writes) in levels(),
    ) {
        World::new(Choices::new(choices), Faults::All, some_rings(rings), reads, writes).run();
    }
}

proptest! {
    #![proptest_config(config(1_000))]

    /// KV-12: ring changes, stale coordinators and reordering alone fail no operation, and no
    /// operation waits for a timer.
    #[test]
    #[ignore = "slow"]
    fn operations_succeed_without_faults(
        choices in choices(600),
        rings in 0..8u8,
        (reads, writes) in levels(),
    ) {
        World::new(Choices::new(choices), Faults::None, some_rings(rings), reads, writes).run();
    }

    #[test]
    fn inline_operations_wait_only_for_timers(
        choices in choices(300),
        rings in 0..8u8,
        (reads, writes) in levels(),
    ) {
        World::new(Choices::new(choices), Faults::All, some_rings(rings), reads, writes)
            .run_inline();
    }
}

/// Checks that the random worlds reach every outcome of an operation.
#[test]
fn random_worlds_cover_every_outcome() {
    let mut met = std::collections::BTreeMap::<&str, u64>::new();
    let mut rng = Rng::from_seed(1);
    for world in 0..250 {
        let choices = (0..600).map(|_| rng.next_u64() as u16);
        let rng = Choices::new(choices.collect());
        let mut world =
            World::new(rng, Faults::All, some_rings(world % 8), Level::Quorum, Level::Quorum);
        world.run();
        world.met.into_iter().for_each(|(what, times)| *met.entry(what).or_default() += times);
    }
    let all = [
        "collected",
        "found",
        "get failed",
        "indeterminate",
        "put failed",
        "repaired",
        "replan",
        "hint",
        "new version",
        "stage",
        "stored",
    ];

    assert!(all.iter().all(|what| met.contains_key(what)), "only {met:?}");
}
