//! Checks the README and the guide against the program: transcripts, generated lists, error codes,
//! and links. `KVSIM_BLESS=1` rewrites the transcripts and the lists.

mod lists;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use kvsim::guide;
use kvsim::simulator::Invariant;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

#[test]
fn guide_explains_every_invariant() {
    let page = include_str!("../../../src/guide/testing.md");
    for invariant in Invariant::ALL.into_iter().filter(|invariant| *invariant != Invariant::Panic) {
        assert!(page.contains(&format!("`{}`", invariant.name())), "{invariant:?}");
    }
}

/// An excerpt names its file in its first line, and `// ...` stands for lines that it leaves out.
#[test]
fn excerpts_are_equal_to_the_source() {
    let page = guide::page("architecture").expect("a page");
    let blocks: Vec<&str> = page.split("```rust,ignore\n// ").skip(1).collect();
    assert!(blocks.len() >= 10, "{} excerpts", blocks.len());

    for block in blocks {
        let (block, _) = block.split_once("```").expect("the end of an excerpt");
        let (path, excerpt) = block.split_once('\n').expect("a file");
        let source = unindented(&text(&Path::new(ROOT).join(path)));
        let mut rest = source.as_str();
        for part in unindented(excerpt).split("// ...\n") {
            let found = rest.split_once(part);
            (_, rest) = found.unwrap_or_else(|| panic!("{path} no longer has:\n{part}"));
        }
    }
}

fn unindented(code: &str) -> String {
    code.lines().flat_map(|line| [line.trim_start(), "\n"]).collect()
}

#[test]
fn readme_transcripts_are_up_to_date() {
    check_page(&readme(), with_transcripts);
}

/// Some of them need a shell.
#[cfg(unix)]
#[test]
#[ignore = "slow"]
fn guide_transcripts_are_up_to_date() {
    for path in pages().into_iter().filter(|path| *path != readme()) {
        check_page(&path, with_transcripts);
    }
}

#[test]
fn lists_are_up_to_date() {
    let mut names = BTreeSet::new();
    for path in pages() {
        check_page(&path, |page| with_lists(page, &mut names));
    }
    assert_eq!(names.into_iter().collect::<Vec<_>>(), lists::NAMES, "every list, on some page");
}

/// Compares a page with what `make` makes of it, or with `KVSIM_BLESS` writes that.
fn check_page(path: &Path, make: impl FnOnce(&str) -> String) {
    // Two tests may rewrite the same page.
    static REWRITING: Mutex<()> = Mutex::new(());
    if std::env::var_os("KVSIM_BLESS").is_some() {
        let _alone = REWRITING.lock();
        return fs::write(path, make(&text(path))).expect("a page");
    }

    let page = text(path);
    let generated = make(&page);
    similar_asserts::assert_eq!(
        stored: page,
        generated: generated,
        "KVSIM_BLESS=1 regenerates {}",
        path.display()
    );
}

#[test]
fn docs_fit_size_limits() {
    assert!(text(&readme()).len() < 10_000);
    assert_eq!(guide::pages().count() + 1, pages().len(), "each page is one of the guide's");

    for path in pages().into_iter().filter(|path| *path != readme()) {
        let page = text(&path);
        // What kvsim prints itself has the width of an explanation.
        let written = page
            .split("```console")
            .map(|part| part.split_once("```\n").map_or(part, |(_, after)| after));
        let wide = written.flat_map(str::lines).find(|line| {
            // Code or a row of a table cannot be folded; a sentence can.
            let is_code =
                line.ends_with(['`', '|', '}']) || line.contains("  ") || line.contains("::");
            let limit = if is_code { 100 } else { 80 };
            line.chars().count() > limit
        });
        assert_eq!(wide, None, "{}", path.display());
    }
}

#[test]
fn every_error_code_is_explained_once() {
    let page = guide::page("errors").expect("a page");
    let begins = format!("- `{CODE}");
    let items = page.lines().filter_map(|line| line.strip_prefix(&begins));
    let mut explained: Vec<String> = items.map(|item| format!("{CODE}{}", &item[..3])).collect();
    explained.sort_unstable();
    let mut known: BTreeSet<String> = BTreeSet::new();
    for file in sources(&Path::new(ROOT).join("src")) {
        known.extend(codes(&text(&file)));
    }
    assert_eq!(
        explained,
        known.into_iter().collect::<Vec<_>>(),
        "items of the page; codes in src/"
    );
}

#[test]
fn referenced_files_exist() {
    let mut named = 0;

    for path in pages() {
        let page = text(&path);
        let folder = path.parent().expect("its folder");
        let links = page
            .split("](")
            .skip(1)
            .filter_map(|rest| rest.split_once(')'))
            .map(|(target, _)| target);
        let links =
            links.filter(|target| !target.starts_with("http")).map(|target| folder.join(target));
        let paths = page.split('`').filter(|code| {
            ["src/", "tests/", "examples/", ".ci/"].iter().any(|at| code.starts_with(at))
        });
        let paths =
            paths.filter_map(|code| code.split(' ').next()).map(|code| Path::new(ROOT).join(code));

        for file in links.chain(paths) {
            assert!(file.exists(), "{}: {}", path.display(), file.display());
            named += 1;
        }
    }

    assert!(named > 20, "{named} files");
}

#[test]
fn checked_invariants_are_documented() {
    let output = Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .args(["-c", "put a 1; check --all"])
        .output()
        .expect("the program");
    let printed = String::from_utf8(output.stdout).expect("text");
    let (_, checked) = printed.split_once("checked ").expect("what was checked");
    let words =
        checked.split(|separator: char| !separator.is_ascii_alphanumeric() && separator != '-');
    let names: BTreeSet<&str> = words.filter(|word| word.contains('-')).collect();
    assert!(names.contains("RING-1"), "{names:?}");
    let page = guide::page("testing").expect("a page");
    let unexplained: Vec<&str> =
        names.into_iter().filter(|name| !page.contains(&format!("`{name}`"))).collect();
    assert_eq!(unexplained, [""; 0]);
}

/// The page with each transcript as it is played now.
fn with_transcripts(page: &str) -> String {
    let mut parts = page.split("```console\n");
    let mut made = parts.next().unwrap_or_default().to_owned();
    // A page may use the files of its earlier transcripts.
    let folder = tempfile::tempdir().expect("a temporary directory");
    for part in parts {
        let (transcript, after) = part.split_once("```").expect("the end of a transcript");
        let played = match transcript.split_once("\nkvsim> ") {
            Some((start, _)) => session(start, transcript),
            None => {
                let commands = shell_commands(transcript).into_iter();
                commands.map(|command| in_a_shell(&command, folder.path())).collect()
            }
        };
        made.push_str(&format!("```console\n{played}```{after}"));
    }
    made
}

/// The commands of a transcript. One goes on in the next line after `\` or inside single quotes.
fn shell_commands(transcript: &str) -> Vec<String> {
    let mut commands: Vec<String> = Vec::new();
    for line in transcript.lines() {
        match commands.last_mut() {
            Some(open) if open.ends_with('\\') || open.matches('\'').count() % 2 == 1 => {
                *open += &format!("\n{line}");
            }
            _ => commands.extend(line.strip_prefix("$ ").map(str::to_owned)),
        }
    }
    commands
}

/// A line of a shell in `folder`, and what it prints.
fn in_a_shell(line: &str, folder: &Path) -> String {
    let programs =
        Path::new(env!("CARGO_BIN_EXE_kvsim")).parent().expect("its folder").display().to_string();
    let output = Command::new("sh")
        .args(["-c", &format!("exec 2>&1; {line}")])
        .env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap_or_default()))
        .env_remove("KVSIM_DATA_DIR")
        .current_dir(folder)
        .output()
        .expect("a shell");
    format!("$ {line}\n{}", String::from_utf8(output.stdout).expect("text"))
}

/// A session at the prompt that `start` begins (`$ kvsim --ephemeral`): its commands, each with
/// what it prints.
fn session(start: &str, transcript: &str) -> String {
    let flags = start.strip_prefix("$ kvsim ").expect("how the session begins");
    let mut played = format!("{start}\n");
    let commands: Vec<&str> =
        transcript.lines().filter_map(|line| line.strip_prefix("kvsim> ")).collect();

    // `clock` changes nothing, and its line separates the outputs. What the end of the session
    // prints comes after the last one.
    let script: String = commands.iter().map(|command| format!("{command}; clock; ")).collect();
    let output = Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .args(flags.split(' '))
        .args(["-c", &script])
        .output()
        .expect("the program");
    let text = String::from_utf8(output.stdout).expect("text");
    let mut lines = text.split_inclusive('\n');
    for command in commands {
        played.push_str(&format!("kvsim> {command}\n"));
        played.extend(lines.by_ref().take_while(|line| !line.contains(", and the event hash is ")));
    }
    played
}

/// The page with each list as it is made now, between `<!-- made: NAME -->` and `<!-- end -->`.
fn with_lists(page: &str, names: &mut BTreeSet<String>) -> String {
    let mut parts = page.split("<!-- made: ");
    let mut made = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_once(" -->").expect("a name");
        let (_, after) = rest.split_once("<!-- end -->").expect("the end of a list");
        let list = lists::named(name).unwrap_or_else(|| panic!("no list is called {name}"));
        made.push_str(&format!("<!-- made: {name} -->\n\n{list}\n<!-- end -->{after}"));
        names.insert(name.to_owned());
    }
    made
}

/// The codes that a text names.
fn codes(text: &str) -> impl Iterator<Item = String> {
    let numbers = text.split(CODE).skip(1).filter_map(|rest| rest.get(..3));
    numbers
        .filter(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
        .map(|number| format!("{CODE}{number}"))
}

/// The sources below a folder, without those of tests.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in files(folder) {
        match path.file_stem().and_then(|stem| stem.to_str()) {
            Some("tests") => {}
            _ if path.is_dir() => found.extend(sources(&path)),
            _ if path.extension().is_some_and(|extension| extension == "rs") => found.push(path),
            _ => {}
        }
    }
    found
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder");
    let mut paths: Vec<PathBuf> =
        entries.map(|entry| entry.expect("a readable folder").path()).collect();
    paths.sort_unstable();
    paths
}

/// The README, then the guide's.
fn pages() -> Vec<PathBuf> {
    let guide = files(&Path::new(ROOT).join("src/guide"));
    let guide = guide
        .into_iter()
        .filter(|path| path.extension().is_some_and(|extension| extension == "md"));
    std::iter::once(readme()).chain(guide).collect()
}

fn text(path: &Path) -> String {
    fs::read_to_string(path).expect("a file")
}

fn readme() -> PathBuf {
    Path::new(ROOT).join("README.md")
}

/// What every code begins with.
const CODE: &str = "KV-E";
