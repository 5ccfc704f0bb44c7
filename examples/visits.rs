//! Eight threads count the visits of a site and keep a session for each visitor. Sessions expire by
//! themselves. The count survives `kill -9`: start the program, kill it, and start it again.
//!
//! Run it with `cargo run --release --example visits`.

use std::path::Path;
use std::time::Duration;
use std::{env, thread};

use kvsim::{Error, KeyValueStore};

/// How long a visitor who does nothing stays logged in.
const SESSION: Duration = Duration::from_millis(500);

fn main() -> Result<(), Error> {
    run(&env::temp_dir().join("kvsim-visits"))
}

#[expect(clippy::unwrap_used, reason = "a panic of a thread ends the program")]
pub(crate) fn run(directory: &Path) -> Result<(), Error> {
    let store = KeyValueStore::builder().directory(directory).servers(["a", "b", "c"]).build()?;
    println!("{} visits before", store.increment("visits", 0)?);
    thread::scope(|scope| {
        let threads = [(); 8].map(|()| scope.spawn(|| serve(&store)));
        threads.into_iter().try_for_each(|thread| thread.join().unwrap())
    })?;
    println!("{} visits, {} sessions", store.increment("visits", 0)?, sessions(&store));
    while sessions(&store) > 0 {
        thread::yield_now();
    }
    println!("all sessions have expired");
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

fn sessions(store: &KeyValueStore) -> usize {
    store.scan_prefix("session:").count()
}
