//! Eight threads count the visits of a site and keep a session for each visitor. Sessions expire by
//! themselves. The count survives `kill -9`: start the program, kill it, and start it again.
//!
//! Run it with `cargo run --release --example visits`.

use std::path::Path;
use std::time::Duration;
use std::{env, thread};

use kvsim::{Error, KeyValueStore};

/// How long a visitor who does nothing stays logged in.
const SESSION: Duration = Duration::from_secs(30 * 60);

fn main() -> Result<(), Error> {
    run(&env::temp_dir().join("kvsim-visits"))
}

pub(crate) fn run(directory: &Path) -> Result<(), Error> {
    let store = KeyValueStore::builder().directory(directory).servers(["a", "b", "c"]).build()?;
    println!("{} visits before", visits(&store)?);

    let mut threads = Vec::new();
    for _ in 0..8 {
        // A clone is another handle on the same data.
        let store = store.clone();
        threads.push(thread::spawn(move || serve(&store)));
    }
    for thread in threads {
        thread.join().expect("the thread has panicked")?;
    }

    let sessions = store.scan_prefix("session:").count();
    println!("{} visits, {sessions} sessions", visits(&store)?);
    Ok(())
}

fn serve(store: &KeyValueStore) -> Result<(), Error> {
    for _ in 0..250 {
        let visit = store.increment("visits", 1)?;
        store.set_with_ttl(format!("session:{}", visit % 100), "logged in", SESSION)?;
        if visit % 500 == 0 {
            println!("{visit} visits");
        }
    }
    Ok(())
}

fn visits(store: &KeyValueStore) -> Result<String, Error> {
    let count = store.get("visits")?.unwrap_or(b"0".to_vec());
    Ok(String::from_utf8_lossy(&count).into_owned())
}
