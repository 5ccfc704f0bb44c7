//! Directories that the Redis server of an older kvsim has written. Each opens with all its keys, or is refused unchanged.
//!
//! Those in `old_directories` come from `kvsim serve --nodes 2 --vnodes 4` of commit 5517dc07, with `--realtime` and
//! with `--fast`. Both got these commands:
//!
//! ```text
//! SET flushed x; FLUSHALL; SET apple red; MSET ann 1 bob 2; INCR ann; SET deleted x; DEL deleted
//! SET lasting yes EX 3000000000; SET expired x PX 1; SET @db1:apple escaped
//! SELECT 1; SET apple green; SELECT 15; SET apple yellow EX 3000000000
//! ```

#![expect(clippy::unwrap_used, reason = "a test that cannot copy its files must say so")]

use std::fs;
use std::path::{Path, PathBuf};

use kvsim::KeyValueStore;
use tempfile::TempDir;

use super::directory::{image, on_directory};

/// The keys that have a value, in byte order. Redis's databases were prefixes.
const PAIRS: [(&str, &str); 7] = [
    ("@db0:@db1:apple", "escaped"),
    ("@db15:apple", "yellow"),
    ("@db1:apple", "green"),
    ("ann", "2"),
    ("apple", "red"),
    ("bob", "2"),
    ("lasting", "yes"),
];

#[test]
fn prompt_opens_realtime_directory() {
    let folder = copy_of("realtime");
    let (code, out, said) = on_directory(folder.path(), "dump keys.tsv; check", &[]);
    assert_eq!(code, Some(0), "{out}{said}");
    // A key with a TTL is quoted, and has a third column.
    let dumped = fs::read_to_string(folder.path().join("keys.tsv")).unwrap().replace('"', "");
    let pairs = Vec::from_iter(dumped.lines().map(|line| Vec::from_iter(line.trim_start().split('\t').take(2))));
    assert_eq!(pairs, PAIRS.map(|(key, value)| [key, value]));
}

#[test]
fn library_opens_fast_directory() {
    let folder = copy_of("fast");
    let store = KeyValueStore::builder().directory(folder.path().join("d")).build().unwrap();
    assert_eq!(store.len(), PAIRS.len());
    for (key, value) in PAIRS {
        assert_eq!(store.get(key).unwrap().unwrap(), value.as_bytes());
        assert_eq!(store.ttl(key).unwrap().unwrap().is_some(), ["lasting", "@db15:apple"].contains(&key), "{key}");
    }
}

#[test]
fn prompt_refuses_fast_directory_unchanged() {
    let folder = copy_of("fast");
    let before = data_files(folder.path());
    let (code, _, said) = on_directory(folder.path(), "put apple blue", &[]);
    assert_eq!(code, Some(1), "{said}");
    assert!(said.starts_with("KV-E106 ") && said.contains("hint: open it with the library"), "{said}");
    assert_eq!(data_files(folder.path()), before);
}

#[test]
fn library_refuses_realtime_directory_unchanged() {
    let folder = copy_of("realtime");
    let before = data_files(folder.path());
    let error = KeyValueStore::builder().directory(folder.path().join("d")).build().unwrap_err();
    assert!(error.code() == "KV-E106" && error.to_string().contains("holds a simulated cluster"), "{error}");
    assert_eq!(data_files(folder.path()), before);
}

/// Returns a temporary folder with a copy of an old directory, which is called `d` there.
fn copy_of(name: &str) -> TempDir {
    let original = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/integration/cli/old_directories").join(name);
    let folder = tempfile::tempdir().unwrap();
    for (path, bytes) in image(&original) {
        let copy = folder.path().join("d").join(path.strip_prefix(&original).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, bytes).unwrap();
    }
    folder
}

/// Returns all files but LOCK. Whoever looks at a directory writes its process id there.
fn data_files(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    image(folder).into_iter().filter(|(path, _)| !path.ends_with("LOCK")).collect()
}
