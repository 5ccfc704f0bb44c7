//! The machine's clock is set back by an hour under live nodes. libfaketime does that for these
//! processes alone.

#![cfg(target_os = "linux")]

use std::fs;
use std::path::PathBuf;

use tempfile::TempDir;

use super::world::{World, get, put, wait_until};

/// Returns the path of libfaketime, where Debian puts it.
fn libfaketime() -> Option<PathBuf> {
    let architectures = fs::read_dir("/usr/lib").ok()?.flatten();
    architectures
        .map(|entry| entry.path().join("faketime/libfaketimeMT.so.1"))
        .find(|path| path.exists())
}

#[test]
#[ignore = "needs libfaketime: .ci/run has it"]
fn writes_and_expiry_survive_backward_clock_step() {
    let (place, mut world) = (TempDir::new().unwrap(), World::new());
    let (offset, next) = (place.path().join("offset"), place.path().join("next"));
    // A node must never read half a file.
    let set_clock =
        |to: &str| fs::write(&next, to).and_then(|()| fs::rename(&next, &offset)).unwrap();
    set_clock("+0\n");
    world.environment = vec![
        ("LD_PRELOAD", libfaketime().unwrap_or_else(|| panic!("install the package libfaketime"))),
        ("FAKETIME_TIMESTAMP_FILE", offset.clone()),
        ("FAKETIME_NO_CACHE", "1".into()),
        ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
    ];
    let nodes = world.cluster(3);
    assert_eq!(put(nodes[0], "old", "before"), 200);
    assert_eq!(put(nodes[0], "brief?ttl=3s&consistency=all", "v"), 200);
    set_clock("-1h\n");

    let write_through_all = |round: &str| {
        for (node, key) in nodes.iter().flat_map(|node| ["old", round].map(|key| (*node, key))) {
            let value = format!("{round} {}", node.port);
            assert_eq!(put(node, key, &value), 200, "{key}");
            assert_eq!(get(nodes[1], key), Some(value), "{key}");
        }
    };
    write_through_all("running");
    assert_eq!(put(nodes[0], "later?ttl=1s", "v"), 200);
    for key in ["brief", "later"] {
        wait_until("it expires", || get(nodes[1], key).is_none());
    }
    nodes.iter().for_each(|node| world.kill(*node));
    nodes.iter().for_each(|node| world.start_again(*node));
    for node in &nodes {
        world.until("it reaches the others", || get(*node, "old?consistency=all"));
    }
    write_through_all("restarted");
}
