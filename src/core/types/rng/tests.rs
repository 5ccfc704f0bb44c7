use super::*;

/// The numbers follow from the two published algorithms. If a new version of the crate changed
/// them, every seed would produce a different run.
#[test]
fn seed_gives_fixed_numbers() {
    let mut rng = Rng::from_seed(1_234_567);
    let outputs: [u64; 4] = std::array::from_fn(|_| rng.next_u64());
    assert_eq!(
        outputs,
        [437095814655224680, 8127161015984454572, 18128670339019551454, 254746599813523466]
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
