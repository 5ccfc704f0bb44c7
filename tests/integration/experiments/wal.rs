//! The price of an fsync, and what it buys.

use super::{SEEDS, Session, number};

#[test]
fn synced_writes_are_slower_and_durable() {
    for seed in SEEDS {
        for nodes in [1, 3, 5] {
            let (synced_us, survivors) = write_and_lose_power(seed, nodes, "always");
            assert_eq!(survivors, 200.0);

            for policy in ["interval", "never"] {
                let (unsynced_us, survivors) = write_and_lose_power(seed, nodes, policy);
                assert!(synced_us > 1.2 * unsynced_us, "{synced_us} and {unsynced_us} us");
                assert!(survivors < 200.0);
            }
        }
    }
}

/// Writes 200 keys and cuts the power of all nodes. Returns the median time of a write, and the
/// number of keys after the restart.
fn write_and_lose_power(seed: u64, nodes: u32, policy: &str) -> (f64, f64) {
    let kills: String = (1..=nodes).map(|node| format!("kill node{node} --power-loss; ")).collect();
    let restarts: String = (1..=nodes).map(|node| format!("restart node{node}; ")).collect();
    let commands = format!(
        "fill 200; {kills}{restarts}advance 5s; stats; \
         clients --rate 200 --mix 0/100 --for 1s; advance 2s"
    );
    let session = Session::run(seed, &format!("--nodes {nodes} --sync {policy}"), &commands);
    (session.total("p50_us"), number(&session.last("stats")["keys"]))
}
