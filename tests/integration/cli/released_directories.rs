//! Data directories that released versions of kvsim have written must open, with every key.
//!
//! `released_directories/COMMIT/WRITER-ENDING` holds their bytes. Never change one: add directories
//! when a release has a new format. The writer is the prompt (with `--zones 3` for `zones`), the
//! library, or a lone `kvsim node`. It was closed cleanly, or killed with `kill -9`.
//!
//! Each writer had 8 virtual nodes, and did the same:
//!
//! 1. It put `key0` to `key19`. It put and deleted 1,500 other keys, and waited until the first
//!    segment was compacted. So each log has a segment of version 5, and one of version 4.
//! 2. It changed `key1`, and deleted `key2`.
//! 3. It put `lasting` with a TTL of 50 years, and `brief` with one of 1 ms.
//! 4. It put `ann` and `bob` in a transaction.

#![cfg(unix)]

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use kvsim::KeyValueStore;

use super::directory::{image, on_directory};
use super::text;
use crate::processes::world::{Node, World, get, is_ready, put, wait_until};

#[test]
fn prompt_opens_its_directories() {
    for original in directories(&["prompt", "zones"], 6) {
        let folder = tempfile::tempdir().unwrap();
        copy(&original, &folder.path().join("d"));
        let run = |commands: &str| {
            let (code, output, said) = on_directory(folder.path(), commands, &[]);
            assert_eq!(code, Some(0), "{}: {output}{said}", original.display());
            output
        };

        // The second session opens what the first has upgraded.
        run("advance 1s; put new 1; del new; check");
        let (keys, values): (Vec<_>, Vec<_>) = expected().into_iter().unzip();
        let gets: String = keys.iter().map(|key| format!("get {key} -q;")).collect();
        assert_eq!(run(&gets).lines().collect::<Vec<_>>(), values, "{}", original.display());
        assert!(
            run("count").starts_with(&format!("{} keys", keys.len())),
            "{}",
            original.display()
        );
        assert!(run("ttl lasting").starts_with("1,576,79"), "{}", original.display());
    }
}

#[test]
fn library_opens_its_directories() {
    for original in directories(&["library"], 4) {
        let folder = tempfile::tempdir().unwrap();
        copy(&original, folder.path());
        for _ in 0..2 {
            let store = KeyValueStore::builder().directory(folder.path()).build().unwrap();
            let pairs = store.iter().map(Result::unwrap);
            let found: BTreeMap<_, _> =
                pairs.map(|(key, value)| (text(&key), text(&value))).collect();
            assert_eq!(found, expected(), "{}", original.display());
            assert!(store.ttl("lasting").unwrap().unwrap().is_some());
            store.set("key0", "value0").unwrap();
        }
    }
}

#[test]
#[ignore = "slow"]
fn node_opens_its_directories() {
    for original in directories(&["node"], 4) {
        let mut world = World::new();
        let node = Node::new();
        copy(&original, &world.directory(node.first));
        for _ in 0..2 {
            world.start(node, &["--id", "node1"]);
            // On another machine, a killed node first restores itself, as after a power loss.
            wait_until("it serves reads", || is_ready(node));
            for (key, value) in expected() {
                assert_eq!(get(node, &key), Some(value), "{}", original.display());
            }
            assert_eq!(["key2", "brief", "junk0"].map(|key| get(node, key)), [None, None, None]);
            assert_eq!(put(node, "key0", "value0"), 200);
            world.terminate(node);
            world.await_exit(node);
        }
    }
}

fn expected() -> BTreeMap<String, String> {
    let mut pairs: BTreeMap<_, _> =
        (0..20).map(|number| (format!("key{number}"), format!("value{number}"))).collect();
    pairs.remove("key2");
    for (key, value) in [("key1", "changed"), ("lasting", "yes"), ("ann", "70"), ("bob", "30")] {
        pairs.insert(key.to_owned(), value.to_owned());
    }
    pairs
}

/// Returns the `count` directories of these writers.
fn directories(writers: &[&str], count: usize) -> Vec<PathBuf> {
    let root =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/integration/cli/released_directories");
    let entries = |path: PathBuf| fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    let is_wanted = |path: &PathBuf| {
        let name = path.file_name().unwrap().to_string_lossy();
        writers.iter().any(|writer| name.starts_with(writer))
    };
    let found: Vec<_> = entries(root).flat_map(entries).filter(is_wanted).collect();
    assert_eq!(found.len(), count);
    found
}

fn copy(from: &Path, to: &Path) {
    for (path, bytes) in image(from) {
        let path = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }
}
