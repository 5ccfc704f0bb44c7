use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::types::{NodeId, RangeDigest};

fn key(number: u16) -> Key {
    Key::new(number.to_be_bytes().as_slice()).unwrap()
}

fn version(time: u64) -> Version {
    Version { time: Time(time), coordinator: NodeId(1), counter: 0 }
}

fn slot(time: u64, tombstone: bool, segment: u32, offset: u32) -> Slot {
    Slot {
        version: version(time),
        expires: None,
        tombstone,
        at: Location { segment, offset, length: 10 },
        has_lineage: false,
        has_intent: false,
    }
}

/// Tokens near the ring's ends and shard boundaries, so that ranges overlap, touch and miss each
/// other.
fn token() -> impl Strategy<Value = Token> {
    let near = |to: u64| (0_u64..6).prop_map(move |by| Token(to.wrapping_add(by).wrapping_sub(3)));
    prop_oneof![near(0), near(1 << 60), near(1 << 63), any::<u64>().prop_map(Token)]
}

fn range() -> impl Strategy<Value = TokenRange> {
    let ends = (token(), token()).prop_map(|(a, b)| TokenRange { first: a.min(b), last: a.max(b) });
    prop_oneof![6 => ends, 1 => Just(TokenRange::ALL)]
}

/// Ascending and disjoint, some adjacent.
fn ranges() -> impl Strategy<Value = Vec<TokenRange>> {
    prop::collection::vec((token(), any::<bool>()), 0..8).prop_map(|mut ends| {
        ends.sort();
        ends.dedup_by_key(|(token, _)| *token);
        let taken = ends.windows(2).filter(|pair| pair[0].1);
        taken.map(|pair| TokenRange { first: pair[0].0, last: Token(pair[1].0.0 - 1) }).collect()
    })
}

#[derive(Clone, Debug)]
enum Action {
    Insert { key: u16, time: u64, expires: Option<u64>, tombstone: bool, segment: u32 },
    Remove(u16),
    Relocate(u16, bool, u32),
    Discard(TokenRange),
    Clear(TokenRange, u64),
    RaiseFloor(TokenRange, u64),
}

fn action() -> impl Strategy<Value = Action> {
    let key = 0_u16..200;
    prop_oneof![
        12 => (key.clone(), 0_u64..50, prop::option::of(0_u64..3), any::<bool>(), 0_u32..5)
            .prop_map(|(key, time, expires, tombstone, segment)| {
                Action::Insert { key, time, expires, tombstone, segment }
            }),
        2 => key.clone().prop_map(Action::Remove),
        4 => (key, any::<bool>(), 0_u32..5).prop_map(|(k, held, s)| Action::Relocate(k, held, s)),
        1 => range().prop_map(Action::Discard),
        1 => (range(), 0_u64..20).prop_map(|(r, t)| Action::Clear(r, t)),
        2 => (range(), 0_u64..50).prop_map(|(r, t)| Action::RaiseFloor(r, t)),
    ]
}

/// A naive model of the table: a map, and every floor ever raised.
struct Naive {
    slots: BTreeMap<Key, Slot>,
    floors: Vec<(TokenRange, Option<Version>)>,
    cleared: Vec<(TokenRange, Version)>,
}

impl Naive {
    fn raised(&self, token: Token) -> Version {
        let changes = self.floors.iter().filter(|(range, _)| range.contains(token));
        changes.fold(Version::ZERO, |floor, (_, change)| match change {
            Some(raised) => floor.max(*raised),
            None => Version::ZERO,
        })
    }

    fn floor(&self, token: Token) -> Version {
        self.raised(token).max(self.cleared(token))
    }

    fn cleared(&self, token: Token) -> Version {
        let cleared = self.cleared.iter().filter(|(range, _)| range.contains(token));
        cleared.fold(Version::ZERO, |floor, (_, upto)| floor.max(*upto))
    }

    /// Sums the floor's timestamp over all tokens in `range`.
    fn area(&self, range: TokenRange) -> u128 {
        let ends = self
            .floors
            .iter()
            .flat_map(|(range, _)| [u128::from(range.first.0), u128::from(range.last.0) + 1]);
        let (first, end) = (u128::from(range.first.0), u128::from(range.last.0) + 1);
        let mut cuts: Vec<u128> =
            ends.filter(|cut| (first..end).contains(cut)).chain([first, end]).collect();
        cuts.sort_unstable();
        let of_piece = |pair: &[u128]| {
            (pair[1] - pair[0]) * u128::from(self.raised(Token(pair[0] as u64)).time.0)
        };
        cuts.windows(2).map(of_piece).sum()
    }

    fn take(&mut self, range: TokenRange, upto: Version) -> Vec<Key> {
        self.slots
            .extract_if(.., |key, slot| range.contains(key.token()) && slot.version <= upto)
            .map(|(key, _)| key)
            .collect()
    }

    fn is_droppable(&self, key: &Key, slot: &Slot) -> bool {
        let floor = self.floor(key.token());
        slot.version <= floor && is_dead(slot, floor.time)
    }

    fn usage(&self) -> BTreeMap<u32, Usage> {
        let mut usage = BTreeMap::<u32, Usage>::new();
        for (key, slot) in &self.slots {
            let of = usage.entry(slot.at.segment).or_default();
            *(if self.is_droppable(key, slot) { &mut of.droppable } else { &mut of.kept }) +=
                u64::from(slot.at.length);
        }
        usage
    }
}

fn is_dead(slot: &Slot, now: Time) -> bool {
    slot.tombstone || slot.expires.is_some_and(|at| at <= now)
}

fn apply(table: &Table, naive: &mut Naive, step: u32, action: Action) {
    match action {
        Action::Insert { key: k, time, expires, tombstone, segment } => {
            let slot = Slot { expires: expires.map(Time), ..slot(time, tombstone, segment, step) };
            table.lock(key(k).token()).insert(&key(k), slot);
            naive.slots.insert(key(k), slot);
        }
        Action::Remove(k) => {
            assert_eq!(table.lock(key(k).token()).remove(&key(k)), naive.slots.remove(&key(k)));
        }
        Action::Relocate(k, held, segment) => {
            let to = Location { segment, offset: step, length: 12 };
            let from = match naive.slots.get(&key(k)) {
                Some(slot) if held => slot.at,
                _ => Location { segment: 99, offset: 0, length: 0 },
            };
            table.lock(key(k).token()).relocate(&key(k), from, to);
            naive.slots.values_mut().filter(|slot| slot.at == from).for_each(|slot| slot.at = to);
        }
        Action::Discard(range) => {
            assert_eq!(discard(table, range, Version::MAX), naive.take(range, Version::MAX));
            naive.floors.push((range, None));
        }
        Action::Clear(range, upto) => {
            assert_eq!(discard(table, range, version(upto)), naive.take(range, version(upto)));
            naive.cleared.push((range, version(upto)));
        }
        Action::RaiseFloor(range, floor) => {
            for (index, part) in table.parts(range) {
                table.lock_shard(index).raise_floor(part, version(floor));
            }
            naive.floors.push((range, Some(version(floor))));
        }
    }
}

fn discard(table: &Table, range: TokenRange, upto: Version) -> Vec<Key> {
    let dropped =
        table.parts(range).flat_map(|(index, part)| table.lock_shard(index).discard(part, upto));
    let mut keys: Vec<_> = dropped.map(|(key, _)| key).collect();
    keys.sort_unstable();
    keys
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 256,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn table_matches_model(
        shards in prop::sample::select(vec![1_usize, 2, 16]),
        actions in prop::collection::vec(action(), 0..150),
        ranges in ranges(),
        one in range(),
        after in prop::option::of(0_u16..250),
        limit in 0_usize..60,
        now in (0_u64..4).prop_map(Time),
    ) {
        let table = Table::new(shards);
        let mut naive = Naive { slots: BTreeMap::new(), floors: Vec::new(), cleared: Vec::new() };
        for (step, action) in actions.into_iter().enumerate() {
            apply(&table, &mut naive, step as u32, action);
        }
        for k in 0..200 {
            let shard = table.lock(key(k).token());
            prop_assert_eq!(shard.get(&key(k)), naive.slots.get(&key(k)).copied());
            prop_assert_eq!(shard.floor(key(k).token()), naive.floor(key(k).token()));
        }
        let knows = naive.slots.keys().any(|key| one.contains(key.token()))
            || naive
                .floors
                .iter()
                .flat_map(|(range, _)| {
                    [range.first, range.last, Token(range.last.0.wrapping_add(1))]
                })
                .chain([one.first])
                .any(|token| one.contains(token) && naive.raised(token) > Version::ZERO);
        prop_assert_eq!(
            table
                .parts(one)
                .any(|(index, part)| table.lock_shard(index).would_discard(part, Version::MAX)),
            knows
        );
        for (index, part) in table.parts(one) {
            let shard = table.lock_shard(index);
            prop_assert!(
                shard.floors.pieces(part).all(|(piece, floor)| floor == naive.raised(piece.first))
            );
            prop_assert!(
                shard.cleared.pieces(part).all(|(piece, upto)| upto == naive.cleared(piece.last))
            );
        }
        let all = table.lock_each().collect::<Vec<_>>();
        prop_assert!(all.iter().all(|shard| shard.slots.is_whole()));
        prop_assert_eq!(
            all.iter().map(|shard| shard.tombstones).sum::<u64>(),
            naive.slots.values().filter(|slot| slot.tombstone).count() as u64
        );
        prop_assert_eq!(
            all.iter().map(|shard| shard.keys()).sum::<u64>(),
            naive
                .slots
                .iter()
                .filter(|(key, slot)| !slot.tombstone && !naive.is_droppable(key, slot))
                .count() as u64
        );
        drop(all);
        prop_assert_eq!(table.usage(), naive.usage());

        let is_lasting = |(key, slot): &(&Key, &Slot)| !naive.is_droppable(key, slot);
        let sum = |ranges: &[TokenRange]| {
            let mut digest = RangeDigest::default();
            for (key, slot) in naive.slots.iter().filter(is_lasting) {
                if ranges.iter().any(|range| range.contains(key.token())) {
                    let sum = digest_of(key, slot.version);
                    digest.add(RangeDigest {
                        versions: 1,
                        tombstones: u64::from(is_dead(slot, now)),
                        ballots: u64::from(slot.tombstone && key.is_ballot()),
                        sum,
                        floors: 0,
                    });
                }
            }
            digest.floors = ranges.iter().map(|range| naive.area(*range)).sum();
            digest
        };
        prop_assert_eq!(table.digests(&[[one]], now), [sum(&[one])]);
        prop_assert_eq!(table.digests(&[[TokenRange::ALL]], now), [sum(&[TokenRange::ALL])]);
        // The groups are interleaved.
        let (even, odd): (Vec<_>, Vec<_>) =
            ranges.iter().enumerate().partition(|(index, _)| index % 2 == 0);
        let groups =
            [even, odd].map(|group| group.into_iter().map(|(_, range)| *range).collect::<Vec<_>>());
        prop_assert_eq!(table.digests(&groups, now), [sum(&groups[0]), sum(&groups[1])]);

        let after = after.map(key);
        let wanted: Vec<(Key, Slot)> = naive
            .slots
            .iter()
            .filter(is_lasting)
            .filter(|(key, _)| ranges.iter().any(|range| range.contains(key.token())))
            .filter(|(key, _)| after.as_ref().is_none_or(|after| after < key))
            .map(|(key, slot)| (key.clone(), *slot))
            .collect();
        let (page, more) = table.page(&ranges, after.as_ref(), limit);
        prop_assert_eq!(page.as_slice(), &wanted[..limit.min(wanted.len())]);
        prop_assert_eq!(more, wanted.len() > limit);
    }

    /// The floor of a token is the highest version raised since its range was last forgotten.
    #[test]
    fn floors_match_model(
        changes in prop::collection::vec((range(), prop::option::of(1_u64..5)), 0..20),
        probes in prop::collection::vec(token(), 1..20),
        within in range(),
    ) {
        let mut floors = Floors::default();
        let mut naive = Naive { slots: BTreeMap::new(), floors: Vec::new(), cleared: Vec::new() };
        for (range, change) in changes {
            let change = change.map(version);
            match change {
                Some(floor) => floors.raise(range, floor),
                None => floors.forget(range),
            }
            naive.floors.push((range, change));
        }
        for token in probes {
            prop_assert_eq!(floors.at(token), naive.raised(token));
        }
        // The pieces cover the range exactly and in order, and match the model at both ends.
        let pieces: Vec<_> = floors.pieces(within).collect();
        prop_assert_eq!(pieces.first().map(|(piece, _)| piece.first), Some(within.first));
        prop_assert_eq!(pieces.last().map(|(piece, _)| piece.last), Some(within.last));
        for pair in pieces.windows(2) {
            prop_assert_eq!(pair[0].0.last.0 + 1, pair[1].0.first.0);
            prop_assert_ne!(pair[0].1, pair[1].1, "two pieces where one would do");
        }
        for (piece, floor) in pieces {
            prop_assert_eq!(floor, naive.raised(piece.first));
            prop_assert_eq!(floor, naive.raised(piece.last));
        }
    }
}

#[test]
fn shards_partition_token_space() {
    for shards in [1, 2, 1_024] {
        let table = Table::new(shards);
        let parts: Vec<_> = table.parts(TokenRange::ALL).collect();
        assert_eq!(parts.len(), shards);
        assert_eq!((parts[0].1.first, parts[shards - 1].1.last), (Token(0), Token(u64::MAX)));
        for pair in parts.windows(2) {
            assert_eq!(pair[0].1.last.0 + 1, pair[1].1.first.0);
        }
        for (index, part) in parts {
            assert_eq!((table.index(part.first), table.index(part.last)), (index, index));
        }
    }
    assert_eq!(Table::new(0).shards.len(), 1);
    assert_eq!(Table::new(usize::MAX).shards.len(), MAX_SHARDS);
}

#[test]
fn digest_depends_on_key_and_version() {
    let mut digests: Vec<u64> = Vec::new();
    for number in 0..20 {
        for time in 0..20 {
            let base = version(time);
            let versions =
                [base, Version { coordinator: NodeId(2), ..base }, Version { counter: 1, ..base }];
            digests.extend(versions.map(|version| digest_of(&key(number), version)));
        }
    }
    let all = digests.len();
    digests.sort_unstable();
    digests.dedup();
    assert_eq!(digests.len(), all);
}
