use super::*;

/// The published reference outputs: a generator that drifts from them would change every golden run.
#[test]
fn generators_match_reference_vectors() {
    let mut xoshiro = Rng { state: [1, 2, 3, 4] };
    let outputs: [u64; 10] = std::array::from_fn(|_| xoshiro.next_u64());
    assert_eq!(
        outputs,
        [
            41943041,
            58720359,
            3588806011781223,
            3591011842654386,
            9228616714210784205,
            9973669472204895162,
            14011001112246962877,
            12406186145184390807,
            15849039046786891736,
            10450023813501588000,
        ]
    );
    let mut seed = 1234567;
    let outputs: [u64; 5] = std::array::from_fn(|_| split_mix(&mut seed));
    assert_eq!(
        outputs,
        [6457827717110365317, 3203168211198807973, 9817491932198370423, 4593380528125082431, 16408922859458223821]
    );
}

#[test]
fn stream_depends_on_seed_and_purpose() {
    let draw = |seed, purpose| RngStreams::new(seed).stream(purpose).next_u64();
    assert_eq!(draw(1, "network"), draw(1, "network"));
    assert_ne!(draw(1, "network"), draw(1, "disk"));
    assert_ne!(draw(1, "network"), draw(2, "network"));
}

#[test]
fn draws_are_uniform_and_in_range() {
    let mut rng = Rng::from_seed(7);
    let mut seen = [0u32; 6];
    for _ in 0..6_000 {
        seen[rng.below(6) as usize] += 1;
        let unit = rng.unit();
        assert!((0.0..1.0).contains(&unit));
    }
    assert!(seen.iter().all(|times| (850..1_150).contains(times)), "{seen:?}");
    assert_eq!(rng.below(0), 0);
    assert_eq!(rng.below(1), 0);
}
