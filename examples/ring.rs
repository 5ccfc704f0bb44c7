//! Spreads keys over cache servers by consistent hashing, and counts the keys that move when a
//! server is added.
//!
//! Run it with `cargo run --example ring`.

use kvsim::Ring;

fn main() {
    let keys: Vec<String> = (0..10_000).map(|number| format!("user:{number}")).collect();
    let before = Ring::weighted([("small", 1.0), ("medium", 2.0), ("large", 4.0)]).with_replicas(2);
    println!("user:7 is on {:?}", before.replicas("user:7").collect::<Vec<_>>());

    let mut after = before.clone();
    after.add_node("new", 1.0);
    for node in after.nodes() {
        let count = |ring: &Ring| keys.iter().filter(|key| ring.primary(key) == Some(node)).count();
        println!(
            "{node:<6} is the primary of {:>4} keys, then of {:>4}",
            count(&before),
            count(&after)
        );
    }

    let moved: Vec<&String> =
        keys.iter().filter(|key| before.primary(key) != after.primary(key)).collect();
    assert!(moved.iter().all(|key| after.primary(key) == Some("new")));
    println!("{} of {} keys have moved, all to the new node", moved.len(), keys.len());
}
