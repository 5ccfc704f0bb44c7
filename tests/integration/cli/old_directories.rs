//! Every front end refuses a directory of an older kvsim, and changes no byte in it.

#![cfg(unix)]

use std::fs;
use std::path::Path;

use kvsim::KeyValueStore;
use tempfile::TempDir;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::directory::{image, on_directory};
use super::{kvsim, text};
use crate::processes::world::free_port;

#[test]
fn old_manifest_is_refused() {
    let root = with_data();
    let fields = "kvsim data directory\nformat: 1\nclock: virtual\ncopies: 3\nvnodes: 4\n\
                  cluster: 0000000000000007\n";
    fs::write(
        root.path().join("d/FORMAT"),
        format!("{fields}check: {:016x}\n", xxh3_64(fields.as_bytes())),
    )
    .unwrap();
    assert_refused_unchanged(root.path(), "FORMAT has an old format");
}

/// Only the last node is old. Recovery must not truncate the torn write of the first node before it
/// notices that.
#[test]
fn old_segment_is_refused() {
    let root = with_data();
    let segment = |node: &str| root.path().join("d").join(node).join("00000000000000000001.wal");
    let mut torn = fs::read(segment("node1")).unwrap();
    torn.extend(b"torn");
    fs::write(segment("node1"), torn).unwrap();

    let mut old = fs::read(segment("node3")).unwrap();
    old[8] = 3;
    let checksum = xxh3_64_with_seed(&old[..56], u64::from_le_bytes(*b"kvsimlog"));
    old[56..64].copy_from_slice(&checksum.to_le_bytes());
    fs::write(segment("node3"), old).unwrap();
    assert_refused_unchanged(root.path(), ".wal has an old format");
}

/// Returns a temporary directory that contains the data directory `d`.
fn with_data() -> TempDir {
    let root = tempfile::tempdir().unwrap();
    assert_eq!(on_directory(root.path(), "put apple red", &[]).0, Some(0));
    root
}

fn assert_refused_unchanged(root: &Path, expected: &str) {
    let before = image(root);
    let assert_error = |error: String, start: &str| {
        assert!(error.starts_with(start), "{error}");
        assert!(error.contains(expected), "{error}");
    };
    for arguments in ["-c check", "-c check --recover prefix", &format!("node {}", free_port())] {
        let mut program = kvsim(root);
        program.env("RUST_LOG", "off").args(arguments.split(' ')).args(["--data-dir", "d"]);
        let output = program.output().unwrap();
        assert_error(text(&output.stderr), "error[KV-E104]: ");
        assert_eq!(output.status.code(), Some(1));
    }
    assert_error(
        KeyValueStore::builder().directory(root.join("d")).build().unwrap_err().to_string(),
        "KV-E104 ",
    );
    assert_eq!(image(root), before);
}
