//! The prompt on a data directory, beside the library with as many keys.

use std::fs;
use std::path::Path;

use anyhow::Result;
use kvsim_core::KeyValueStore;

use crate::data::{VALUE_BYTES, write_pairs};
use crate::library::Work;
use crate::session::Session;
use crate::table::{Plan, median, print_head, print_row};

/// The seconds of one round.
struct Times {
    load: f64,
    open: f64,
    check: f64,
    join: f64,
    /// The peak memory of both sessions, in MB; `None` except on Linux.
    peak: Option<f64>,
    library_load: f64,
    library_open: f64,
}

pub fn compare(plan: &Plan, program: &Path) -> Result<()> {
    let place = tempfile::tempdir()?;
    write_pairs(&place.path().join("pairs.tsv"), plan.keys)?;
    let rounds = plan.repeat(|| measure(program, place.path(), plan.keys))?;

    print_head(
        plan,
        &format!("The prompt, {} keys of {VALUE_BYTES} bytes, three nodes; seconds", plan.keys),
    );
    let of = |time: fn(&Times) -> f64| median(rounds.iter().map(time));
    print_row("`load`", of(|times| times.load), "the library", of(|times| times.library_load));
    print_row(
        "opening again",
        of(|times| times.open),
        "the library",
        of(|times| times.library_open),
    );
    println!("| `check` | {:.1} | | | |", of(|times| times.check));
    println!("| `addnode` | {:.1} | | | |", of(|times| times.join));
    if let Some(peak) = rounds.iter().filter_map(|times| times.peak).reduce(f64::max) {
        println!("| peak memory, MB | {peak:.0} | | | |");
    }
    Ok(())
}

fn measure(program: &Path, place: &Path, keys: u64) -> Result<Times> {
    let (mut session, _) = Session::kvsim(program, place, &["--data-dir", "data"])?;
    let load = session.time("load pairs.tsv")?;
    let first_peak = session.end()?;

    let (mut session, open) = Session::kvsim(program, place, &["--data-dir", "data"])?;
    let check = session.time("check")?;
    let join = session.time("addnode node4")?;
    let peak = session.end()?.zip(first_peak).map(|(one, other)| one.max(other));
    fs::remove_dir_all(place.join("data"))?;

    let directory = tempfile::tempdir()?;
    let work = Work { keys, threads: 2 };
    let (_, puts, replayed) = work.load_and_open::<KeyValueStore>(directory.path())?;
    Ok(Times {
        load,
        open,
        check,
        join,
        peak,
        library_load: keys as f64 / puts,
        library_open: keys as f64 / replayed,
    })
}
