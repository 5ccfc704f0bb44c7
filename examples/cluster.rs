//! Shows a stale read in a simulated cluster, and that a quorum prevents it. Every run prints the
//! same.
//!
//! Run it with `cargo run --example cluster`.

use std::time::Duration;

use kvsim::simulator::{Error, HealScope, RequestOptions};
use kvsim::{Cluster, Level};

fn main() -> Result<(), Error> {
    let mut cluster = Cluster::builder().nodes(3).seed(7).build()?;
    cluster.put("apple", "red", &RequestOptions::default().level(Level::All))?;

    println!("node1 is cut off, and the others store green");
    cluster.partition(&[vec!["node1"], vec!["node2", "node3"]])?;
    cluster.put("apple", "green", &RequestOptions::default().via("node2"))?;
    assert_eq!(read(&mut cluster, Level::One).as_deref(), Some("red"));
    assert_eq!(read(&mut cluster, Level::Quorum), None);

    println!("the network heals");
    cluster.heal(HealScope::Network);
    cluster.advance(Duration::from_secs(1));
    assert_eq!(read(&mut cluster, Level::Quorum).as_deref(), Some("green"));
    assert!(cluster.check().violations.is_empty());
    Ok(())
}

/// Reads the key through node1, and prints the answer. Returns `None` if the read fails.
fn read(cluster: &mut Cluster, level: Level) -> Option<String> {
    match cluster.get("apple", &RequestOptions::default().via("node1").level(level)) {
        Ok(report) => {
            let value = String::from_utf8_lossy(&report.value?).into_owned();
            println!("  node1 at {level:?}: {value}");
            Some(value)
        }
        Err(error) => {
            println!("  node1 at {level:?}: {}", error.diagnostic().message);
            None
        }
    }
}
