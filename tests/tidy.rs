//! The rules on imports and files that the compiler does not know. Clippy checks clocks and the length of functions.
//!
//! The sources are read as text. That is enough, because rustfmt starts every import from this crate with `crate::`.

#![expect(clippy::expect_used, reason = "a checker that cannot read the tree must say so")]

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

/// The modules from top to bottom. Each may import only from the rows below its own.
const LAYERS: &[&[&str]] = &[
    &["lib", "main", "internals"],
    &["cli"],
    &["shell"],
    &["server", "tools"],
    &["page"],
    &["command"],
    &["cluster", "embedded", "remote"],
    &["api"],
    &["node"],
    &["protocol", "storage"],
    &["ring"],
    &["types", "guide"],
];

/// Imports that point down and are wrong all the same: the paths below `src` that must not have it, the import, and why.
const FORBIDDEN: &[(&[&str], &str, &str)] = &[
    (&["storage"], "crate::ring", "a disk knows ranges of tokens, not their owners"),
    (&["server/node"], "crate::cluster", "a live node does not depend on the simulator"),
    (CLOCKLESS, "types::clock", "time and randomness are arguments here, or runs do not repeat"),
    (THREADED, "std::sync", "take it from `types::sync`, or shuttle does not see it"),
    (THREADED, "std::thread", "take it from `types::sync`, or shuttle does not see it"),
];
const CLOCKLESS: &[&str] = &["page", "command", "cluster", "api", "node", "protocol", "storage", "ring"];
const THREADED: &[&str] = &["embedded", "node", "storage", "types/clock"];

/// The most crates that a program with the store builds, kvsim included.
const MAX_CRATES: usize = 25;

#[test]
fn imports_point_down() {
    let wrong: Vec<String> = sources("src").iter().flat_map(|(path, text)| wrong_imports(path, text)).collect();
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn wrong_imports_are_found() {
    let count = |path, text| wrong_imports(path, text).len();
    assert_eq!(count("src/node/commit.rs", "use crate::storage::Log;\n// See crate::shell."), 0);
    assert_eq!(count("src/node/commit.rs", "let cluster = crate::cluster::open();"), 1);
    assert_eq!(count("src/remote.rs", "use crate::cluster::Cluster;"), 1);
    assert_eq!(count("src/remote.rs", "use crate::{api, cluster};"), 1);
    assert_eq!(count("src/node.rs", "use std::sync::Mutex;"), 1);
    assert_eq!(count("src/node/tests.rs", "use std::sync::Mutex;"), 0);
}

/// Cargo does not look for tests by itself here, so a new file could lie in `tests` and never run.
#[test]
fn every_file_is_compiled() {
    let files = [sources("src"), sources("tests")].concat();
    let manifest = include_str!("../Cargo.toml");
    for (path, _) in files.iter().filter(|(path, _)| !path.starts_with("tests/fuzz/")) {
        let (directory, name) = path.trim_end_matches(".rs").rsplit_once('/').expect("a file in a directory");
        let roots = [format!("{directory}.rs"), format!("{directory}/main.rs"), format!("{directory}/lib.rs")];
        let mut parents = files.iter().filter(|(parent, _)| roots.contains(parent) || parent == "tests/integration.rs");
        let is_declared =
            parents.any(|(_, text)| text.contains(&format!("mod {name};")) || text.contains(&format!("/{name}.rs\"]")));
        let is_program = ["lib", "main"].contains(&name) || manifest.contains(&format!("name = \"{name}\""));
        // The mutation run copies the planted bugs into the library.
        assert!(is_declared || is_program || path == "tests/planted/bugs.rs", "no `mod` leads to {path}");
    }
}

#[test]
fn the_store_has_few_dependencies() {
    let arguments = ["tree", "--no-default-features", "--edges=normal", "--prefix=none", "--locked", "--offline"];
    let root = env!("CARGO_MANIFEST_DIR");
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root).output().expect("cargo");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).expect("text");
    let crates: BTreeSet<&str> = text.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    assert!(crates.len() <= MAX_CRATES, "{} crates, {MAX_CRATES} at most: {crates:#?}", crates.len());
}

/// Describes each import of a file that breaks a rule.
fn wrong_imports(path: &str, text: &str) -> Vec<String> {
    let inner = path.trim_start_matches("src/");
    let own = layer(first_name(inner)).unwrap_or_else(|| panic!("{path} has no place in LAYERS"));
    let mut is_test = inner.contains("test");
    let mut wrong = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        is_test |= line == "mod tests {";
        let code = line.split("//").next().unwrap_or_default();
        for module in code.split("crate::").skip(1).map(first_name) {
            // A test may not import upward either: one that needs a higher module belongs to that module.
            let is_below = layer(module).is_some_and(|other| other > own);
            if own > 0 && !is_below && module != first_name(inner) {
                wrong.push(format!("{path}:{number}: imports point down only, and name one module each"));
            }
        }
        for (places, import, why) in FORBIDDEN {
            if !is_test && code.contains(import) && places.iter().any(|place| inner.starts_with(place)) {
                wrong.push(format!("{path}:{number}: {import}: {why}"));
            }
        }
    }
    wrong
}

/// Returns the row of a module, counted from the top.
fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|row| row.contains(&module))
}

fn first_name(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Returns the path and the text of each Rust file below a directory of the package.
fn sources(directory: &str) -> Vec<(String, String)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(directory)).expect("a directory") {
        let entry = entry.expect("an entry");
        let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if entry.path().is_dir() {
            files.extend(sources(&path));
        } else if path.ends_with(".rs") {
            files.push((path, fs::read_to_string(entry.path()).expect("a source file")));
        }
    }
    files
}
