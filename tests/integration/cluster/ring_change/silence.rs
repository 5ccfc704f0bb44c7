//! Nodes fall silent during a removal, while the leaving node has the only copy of some writes.

use super::*;

const LEAVER: NodeId = NodeId(4);

/// Writes a newer version of each of the leaver's keys to the leaver alone. Returns those keys.
fn write_only_to_leaver(world: &World) -> Vec<Key> {
    let keys: Vec<Key> =
        (0..100).map(key).filter(|key| world.held(LEAVER, key).is_some()).collect();
    assert!(!keys.is_empty());
    for key in &keys {
        world.put(LEAVER, key, 2);
    }
    keys
}

/// The other owners could supply every key, but they lack the leaver's writes at level ONE.
#[test]
fn leaver_death_during_copy_aborts_removal() {
    for nodes in [4, 6] {
        let mut world = World::with_nodes(3, nodes);
        world.write(0..100, 1);
        let keys = write_only_to_leaver(&world);
        let before = world.members();

        world.dies_at = Some((LEAVER, |request| matches!(request, Request::Page { .. })));
        assert_eq!(world.change(Change::Remove(LEAVER)), ChangeOutcome::Aborted { silent: LEAVER });
        assert_eq!(world.members(), before);
        assert!(keys.iter().all(|key| world.held(LEAVER, key) == Some(entry(2))));
    }
}

/// MOVE-3: two of the three new owners confirm the last fence, and then fall silent for a while.
#[test]
fn handover_waits_for_majority_of_new_owners() {
    // With small pages the handover begins with digests, and otherwise with streams.
    for page_keys in [10, 1_000] {
        let mut world = World::with_nodes(3, 4);
        world.write(0..100, 1);
        let mut removal =
            RingChange::new(Arc::clone(&world.topology), Change::Remove(LEAVER), world.now);
        removal.set_limits(Limits { page_keys, ..Limits::DEFAULT });

        let returns_at = world.now + SILENCE_TIMEOUT * 3;
        let mut keys = Vec::new();
        let ended = world.drive(removal, |world, stage| {
            let epoch = world.topology.epoch();
            let is_fenced = world.replicas.values().all(|it| it.topology().epoch() == epoch);
            if world.now >= returns_at {
                world.down.clear();
            } else if is_fenced && stage == Some(Stage::ReadBoth) {
                keys = write_only_to_leaver(world);
            } else if is_fenced && stage == Some(Stage::Retiring) {
                world.down.extend([NodeId(1), NodeId(2)]);
            }
        });

        assert!(matches!(ended, ChangeOutcome::Complete(_)), "{ended:?}");
        for key in &keys {
            let holders = (1..=3).filter(|&node| world.held(NodeId(node), key) == Some(entry(2)));
            assert!(holders.count() >= 2, "{key:?} was discarded before a majority had it");
        }
        assert!(world.now >= returns_at, "the handover did not wait");
    }
}
