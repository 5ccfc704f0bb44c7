//! The rules on imports and files that the compiler does not know. Clippy checks clocks and the
//! length of functions.
//!
//! The sources are read as text. That is enough, because rustfmt starts every import from this
//! crate with `crate::`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

/// The modules from top to bottom. Each may import only from the rows below its own. Between
/// crates, Cargo enforces that.
const LAYERS: &[&[&str]] = &[
    &["lib", "main"],
    // kvsim
    &["cli"],
    &["repl"],
    &["session"],
    &["benchmark"],
    &["server"],
    &["page"],
    &["command"],
    &["engine", "guide"],
    &["quoting", "users"],
    // kvsim-sim
    &["cluster"],
    &["record"],
    &["check"],
    &["world", "history"],
    &["api", "bounded"],
    // kvsim-core
    &["embedded"],
    &["error"],
    &["node"],
    &["protocol", "storage"],
    &["ring"],
    &["types"],
];

/// Imports that point down and are wrong all the same: the paths in a crate that must not have it,
/// the import, and why.
const FORBIDDEN: &[(&[&str], &str, &str)] = &[
    (&["storage"], "crate::ring", "a disk knows ranges of tokens, not their owners"),
    (&["repl"], "crate::engine", "the REPL reaches a real cluster only through `Session`"),
    (&["repl"], "session::real", "the REPL reaches a real cluster only through `Session`"),
    (REAL, "kvsim_sim::cluster", "real processes do not depend on the simulator"),
    (REAL, "kvsim_sim::world", "real processes do not depend on the simulator"),
    (
        &["engine", "cluster", "record", "check", "world", "history", "api"],
        "kvsim_core::embedded",
        "the backends do not depend on each other",
    ),
    (
        CLUSTER_PARTS,
        "impl Cluster {",
        "a part of the cluster would reach the other parts through it",
    ),
    (
        &["cluster.rs"],
        "pub world: World",
        "the watcher reads it through `WorldView`, and so cannot change it",
    ),
    (CLOCKLESS, "types::clock", "time and randomness are arguments here, or runs do not repeat"),
    (THREADED, "std::sync", "take it from `types::sync`, or shuttle does not see it"),
    (THREADED, "std::thread", "take it from `types::sync`, or shuttle does not see it"),
];
const REAL: &[&str] = &["server/node", "engine"];
const CLUSTER_PARTS: &[&str] = &[
    "cluster/view.rs",
    "cluster/observers.rs",
    "cluster/effects.rs",
    "cluster/history.rs",
    "cluster/replies.rs",
    "cluster/workload.rs",
    "cluster/interrupt.rs",
];
const CLOCKLESS: &[&str] = &[
    "page", "command", "cluster", "record", "check", "world", "history", "api", "error", "node",
    "protocol", "storage", "ring",
];
const THREADED: &[&str] = &["embedded", "node", "storage", "types/clock"];

/// The most crates that a program with the store builds, `kvsim-core` included.
const MAX_CRATES: usize = 27;

/// The most characters in a line, as in rustfmt.
const MAX_LINE_WIDTH: usize = 100;

/// The most lines in a file.
const MAX_FILE_LINES: usize = 1_000;

#[test]
fn imports_point_down() {
    let wrong: Vec<String> =
        sources("src").iter().flat_map(|(path, text)| wrong_imports(path, text)).collect();
    assert!(wrong.is_empty(), "\n{}\n", wrong.join("\n"));
}

#[test]
fn wrong_imports_are_found() {
    let count = |path, text| wrong_imports(path, text).len();
    assert_eq!(
        count("src/core/node/commit.rs", "use crate::storage::Log;\n// See crate::repl."),
        0
    );
    assert_eq!(count("src/core/node/commit.rs", "let store = crate::embedded::open();"), 1);
    assert_eq!(count("src/engine.rs", "use kvsim_sim::cluster::Cluster;"), 1);
    assert_eq!(count("src/engine.rs", "use crate::{command, page};"), 1);
    assert_eq!(count("src/repl/script.rs", "use crate::engine::EngineCluster;"), 1);
    assert_eq!(count("src/core/node.rs", "use std::sync::Mutex;"), 1);
    assert_eq!(count("src/core/node/tests.rs", "use std::sync::Mutex;"), 0);
}

/// A file may use the items that its parent defines. An item that the parent only passes on counts
/// as its sibling's.
#[test]
fn siblings_import_in_one_direction() {
    let cycles = sibling_cycles(&sources("src"));
    assert!(cycles.is_empty(), "these imports form cycles:\n{}\n", cycles.join("\n"));
}

#[test]
fn sibling_cycles_are_found() {
    let count = |import: &str| {
        let files = [
            ("src/m.rs", "pub use a::{A, B};\npub struct Own;"),
            ("src/m/a.rs", "use super::b::Item;"),
            ("src/m/b.rs", "use crate::m::{Own, c};"),
            ("src/m/c/part.rs", import),
        ];
        sibling_cycles(&files.map(|(path, text)| (path.to_owned(), text.to_owned()))).len()
    };
    assert_eq!(count("use crate::m::Own; // See crate::m::a."), 0);
    assert_eq!(count("mod tests {\n    use crate::m::a;\n}"), 0);
    assert_eq!(count("let item = super::super::b::item();"), 2);
    assert_eq!(count("use crate::m::a::A;"), 3);
    assert_eq!(count("use crate::m::{\n    Own,\n    B,\n};"), 3);
}

/// A test in a file that no `mod` names would never run.
#[test]
fn every_file_is_compiled() {
    let files = [sources("src"), sources("tests")].concat();

    for (path, _) in &files {
        let (directory, name) =
            path.trim_end_matches(".rs").rsplit_once('/').expect("a file in a directory");
        let roots = [
            format!("{directory}.rs"),
            format!("{directory}/main.rs"),
            format!("{directory}/lib.rs"),
        ];
        let mut parents = files
            .iter()
            .filter(|(parent, _)| roots.contains(parent) || parent == "tests/integration/main.rs");

        let is_declared = parents.any(|(_, text)| {
            text.contains(&format!("mod {name};")) || text.contains(&format!("/{name}.rs\"]"))
        });

        let is_program = ["lib", "main", "tidy"].contains(&name);
        // Only the copy that .ci/test-planted-bugs builds declares the planted bugs.
        assert!(
            is_declared || is_program || path == "tests/campaign/planted/bugs.rs",
            "no `mod` leads to {path}"
        );
    }
}

/// `cargo fmt --check` is not enough: rustfmt silently skips an expression that it cannot fit.
#[test]
fn lines_are_not_too_wide() {
    let mut wide = Vec::new();
    for (path, text) in all_sources() {
        for (number, line) in (1..).zip(text.lines()) {
            let width = line.chars().count();
            if width > MAX_LINE_WIDTH {
                wide.push(format!("{path}:{number}: {width} characters"));
            }
        }
    }

    assert!(
        wide.is_empty(),
        "these lines have more than {MAX_LINE_WIDTH} characters:\n{}\n\
         hint: wrap comments and macros by hand, continue strings with `\\`, then run `cargo fmt`",
        wide.join("\n")
    );
}

#[test]
fn files_are_not_too_long() {
    let mut long = Vec::new();
    for (path, text) in all_sources() {
        let lines = text.lines().count();
        if lines > MAX_FILE_LINES {
            long.push(format!("{path}: {lines} lines"));
        }
    }
    assert!(
        long.is_empty(),
        "these files have more than {MAX_FILE_LINES} lines:\n{}\n\
         hint: simplify the code, or move a separate concern into its own module",
        long.join("\n")
    );
}

#[test]
fn the_store_has_few_dependencies() {
    let arguments = [
        "tree",
        "--package=kvsim-core",
        "--edges=normal",
        "--prefix=none",
        "--locked",
        "--offline",
    ];

    let root = env!("CARGO_MANIFEST_DIR");
    let output =
        Command::new(env!("CARGO")).args(arguments).current_dir(root).output().expect("cargo");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let text = String::from_utf8(output.stdout).expect("text");
    let crates: BTreeSet<&str> = text.lines().map(|line| line.trim_end_matches(" (*)")).collect();
    assert!(
        crates.len() <= MAX_CRATES,
        "{} crates, {MAX_CRATES} at most: {crates:#?}",
        crates.len()
    );
}

/// Describes each import of a file that breaks a rule.
fn wrong_imports(path: &str, text: &str) -> Vec<String> {
    let inner = path_in_crate(path);
    let own = layer(first_name(inner)).unwrap_or_else(|| panic!("{path} has no place in LAYERS"));
    let mut is_test = inner.contains("test");
    let mut wrong = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        is_test |= line == "mod tests {";
        let code = line.split("//").next().unwrap_or_default();
        for module in code.split("crate::").skip(1).map(first_name) {
            // A test may not import upward either: one that needs a higher module belongs to that
            // module.
            let is_below = layer(module).is_some_and(|other| other > own);
            if own > 0 && !is_below && module != first_name(inner) {
                wrong.push(format!(
                    "{path}:{number}: imports point down only, and name one module each"
                ));
            }
        }
        for (places, import, why) in FORBIDDEN {
            if !is_test
                && code.contains(import)
                && places.iter().any(|place| inner.starts_with(place))
            {
                wrong.push(format!("{path}:{number}: {import}: {why}"));
            }
        }
    }
    wrong
}

/// Describes the imports between sibling modules that lie on a cycle, or between two cycles.
fn sibling_cycles(files: &[(String, String)]) -> Vec<String> {
    let modules: BTreeMap<String, String> = files
        .iter()
        .filter(|(path, _)| !path.contains("test"))
        .map(|(path, text)| (module_of(path), code(text)))
        .collect();

    let mut imports = BTreeSet::new();
    for (module, code) in &modules {
        // A file's imports count for its own module, and for each module that contains it.
        let mut child = module.as_str();
        let mut relative = String::new();
        while let Some((parent, _)) = child.rsplit_once("::") {
            relative.push_str("super::");
            let code = code.replace(&format!(" {relative}"), &format!(" {parent}::"));
            for name in code.split(&format!("{parent}::")).skip(1).flat_map(imported_names) {
                let mut sibling = format!("{parent}::{name}");
                if !modules.contains_key(&sibling)
                    && let Some(source) = modules.get(parent).and_then(|code| source_of(name, code))
                {
                    sibling = format!("{parent}::{source}");
                }
                if sibling != child {
                    imports.insert((child, sibling));
                }
            }
            child = parent;
        }
    }

    // An import is on no cycle if nothing leads to it, or nothing leads on from it.
    loop {
        let before = imports.clone();
        imports.retain(|(from, to)| {
            before.iter().any(|i| i.1 == *from) && before.iter().any(|i| i.0 == to)
        });
        if imports == before {
            return imports.iter().map(|(from, to)| format!("{from} imports {to}")).collect();
        }
    }
}

/// Returns `ring/topology.rs` for `src/core/ring/topology.rs`.
fn path_in_crate(path: &str) -> &str {
    ["src/core/", "src/sim/", "src/"]
        .iter()
        .find_map(|root| path.strip_prefix(root))
        .expect("a file in `src`")
}

/// Returns `crate::ring::topology` for `src/core/ring/topology.rs`.
fn module_of(path: &str) -> String {
    format!("crate::{}", path_in_crate(path).trim_end_matches(".rs").replace('/', "::"))
}

/// Returns a file without its comments and its tests.
fn code(text: &str) -> String {
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    lines.map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n")
}

/// Returns the names that the rest of a path begins with: `a` for `a::B`, and `a` and `C` for
/// `{a::B, C};`.
fn imported_names(rest: &str) -> Vec<&str> {
    let Some(list) = rest.strip_prefix('{') else { return vec![first_name(rest)] };
    let list = list.split(';').next().unwrap_or_default();
    list.split(',').map(|item| first_name(item.trim_start())).collect()
}

/// Returns the module from which `code` imports `name`: `a` for `pub use a::{B, name};`.
fn source_of<'a>(name: &str, code: &'a str) -> Option<&'a str> {
    let mut paths = code
        .split("use ")
        .skip(1)
        .filter_map(|path| path.trim_start_matches("self::").split_once("::"));
    paths.find(|(_, rest)| imported_names(rest).contains(&name)).map(|(module, _)| module)
}

/// Returns the row of a module, counted from the top.
fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|row| row.contains(&module))
}

fn first_name(text: &str) -> &str {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Returns the path and the text of each Rust file in the repository.
fn all_sources() -> Vec<(String, String)> {
    ["src", "tests", "benches", "examples"].into_iter().flat_map(sources).collect()
}

/// Returns the path and the text of each Rust file below a directory of the package.
fn sources(directory: &str) -> Vec<(String, String)> {
    let mut files = Vec::new();
    for entry in
        fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(directory)).expect("a directory")
    {
        let entry = entry.expect("an entry");
        let path = format!("{directory}/{}", entry.file_name().to_string_lossy());
        if path.ends_with("/target") || path.ends_with("/node_modules") {
            continue;
        }
        if entry.path().is_dir() {
            files.extend(sources(&path));
        } else if path.ends_with(".rs") {
            files.push((path, fs::read_to_string(entry.path()).expect("a source file")));
        }
    }
    files
}
