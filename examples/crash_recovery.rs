//! Writes a thousand numbered keys, and prints each number once its write is on disk. Kill it at
//! any moment, and the next run goes on after the last number that it printed, or the one after.
//!
//! Run it with `cargo run --example crash_recovery [DIRECTORY]`.

use std::env;
use std::path::PathBuf;

use kvsim::{Error, KeyValueStore};

fn main() -> Result<(), Error> {
    let directory = match env::args_os().nth(1) {
        Some(directory) => PathBuf::from(directory),
        None => env::temp_dir().join("kvsim-crash-recovery"),
    };
    let store = KeyValueStore::builder().directory(directory).servers(["a", "b", "c"]).build()?;
    for note in store.recovery_notes() {
        println!("{note}");
    }

    let recovered = store.len();
    println!("recovered {recovered} keys");
    for number in recovered..recovered + 1_000 {
        store.set(format!("key{number}"), format!("value{number}"))?;
        println!("{number}");
    }
    Ok(())
}
