//! Keys and values for the tests that kill a process during a load.

use std::path::Path;
use std::{env, fs};

/// Returns 5,000 keys with their values.
///
/// They are the real cities of `cities.tsv` if `KVSIM_TEST_DATA` names its directory, and made-up
/// ones otherwise. So the tests run on every machine.
pub(crate) fn cities() -> Vec<(String, String)> {
    let Some(directory) = env::var_os("KVSIM_TEST_DATA") else {
        return (0..5_000)
            .map(|n| (format!("city:{n}"), format!("São Tomé {n},ST,0.33654,6.72732,{n}")))
            .collect();
    };
    let text = fs::read_to_string(Path::new(&directory).join("cities.tsv")).expect("cities.tsv");
    let rows = text.lines().filter_map(|line| line.split_once('\t'));
    let cities: Vec<_> = rows.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    assert_eq!(cities.len(), 5_000);
    cities
}
