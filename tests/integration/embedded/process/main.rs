//! A store whose process changes its working directory and forks, and whose own directory is
//! renamed. It is a program of its own, because this concerns whole processes, and because a forked
//! child has to return from `main`.

use std::path::Path;
use std::{env, fs};

use kvsim::KeyValueStore;

fn main() {
    relative_directory_survives_chdir();
    #[cfg(unix)]
    {
        store_follows_renamed_directory();
        forks::run();
    }
}

fn open(path: &Path) -> KeyValueStore {
    KeyValueStore::builder().directory(path).build().unwrap()
}

/// Three servers and a key on each.
fn fill(store: &KeyValueStore) {
    for name in ["a", "b", "c"] {
        store.add_server(name).unwrap();
    }
    store.set("apple", "red").unwrap();
}

fn relative_directory_survives_chdir() {
    let folder = tempfile::tempdir().unwrap();
    let (here, there) = (folder.path().join("here"), folder.path().join("there"));
    for folder in [&here, &there] {
        fs::create_dir(folder).unwrap();
    }
    fill(&open(&there.join("data")));
    let before = env::current_dir().unwrap();
    env::set_current_dir(&here).unwrap();
    let store = open(Path::new("data"));
    fill(&store);
    env::set_current_dir(&there).unwrap();
    change_and_compare(store, &here.join("data"), &there.join("data"));
    env::set_current_dir(before).unwrap();
}

#[cfg(unix)]
fn store_follows_renamed_directory() {
    let folder = tempfile::tempdir().unwrap();
    let (path, renamed) = (folder.path().join("data"), folder.path().join("renamed"));
    let store = open(&path);
    fill(&store);
    fs::rename(&path, &renamed).unwrap();
    fill(&open(&path));
    change_and_compare(store, &renamed, &path);
}

/// Changes the servers of `store`, which is in `own`: those of the store in `other` stay.
fn change_and_compare(store: KeyValueStore, own: &Path, other: &Path) {
    store.remove_server("a").unwrap();
    store.add_server("d").unwrap();
    drop(store);
    for (path, servers) in [(own, ["b", "c", "d"]), (other, ["a", "b", "c"])] {
        let store = open(path);
        assert_eq!(store.servers(), servers);
        assert_eq!(store.get("apple").unwrap().as_deref(), Some(&b"red"[..]));
    }
}

#[cfg(unix)]
mod forks;
