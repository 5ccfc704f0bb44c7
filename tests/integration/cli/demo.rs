//! The demo: its output is deterministic, fits the screen, and unsupported flags are rejected.
//!
//! Its output is in `scripts/demo.snap`, and is regenerated with that of the
//! [golden scripts](super::scripts).

use std::fs;
use std::process::{Command, Output, Stdio};

use super::scripts::assert_golden;

fn kvsim(arguments: &[&str]) -> Output {
    let directory = tempfile::tempdir().expect("a directory");
    let output = Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .args(arguments)
        .current_dir(directory.path())
        .stdin(Stdio::null())
        .output()
        .expect("the program");
    let left = fs::read_dir(directory.path()).expect("the directory").count();
    assert_eq!(left, 0, "nothing is left on disk");
    output
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("text")
}

#[test]
fn output_matches_golden_file() {
    let shown = kvsim(&["--demo"]);
    assert!(shown.status.success());
    assert!(shown.stderr.is_empty());
    assert_golden("demo", &text(&shown.stdout));
}

/// Returns the text of each chapter.
fn chapters(seed: &str) -> Vec<String> {
    let all = format!("\n{}", text(&kvsim(&["--demo", "--seed", seed]).stdout));
    all.split("\n--- ").skip(1).map(str::to_owned).collect()
}

/// Counts the words of `text`. The marks and the lines of a drawn ring are no words.
fn word_count(text: &str) -> usize {
    let mut count = 0;
    let mut is_in_circle = false;
    for line in text.lines() {
        is_in_circle &= !line.starts_with("Shares of the ring");
        let is_drawn = |word: &str| word.len() == 1 || word.contains(['─', '│', '┘']);
        count += line.split_whitespace().filter(|word| !(is_in_circle && is_drawn(word))).count();
        is_in_circle |= line.ends_with("replicas per key");
    }
    count
}

/// A screen has 24 rows, and an empty line and the prompt follow each chapter. The whole demo is
/// limited to 10 chapters and 1,300 words.
#[test]
fn chapters_fit_one_screen() {
    let chapters = chapters("1");
    assert!(chapters.len() <= 10);
    assert!(word_count(&chapters.concat()) <= 1_300);
    for chapter in chapters {
        // A terminal folds the few long lines, which tell of unreachable nodes.
        let is_long = |line: &&str| line.chars().count() > 80;
        let long_lines: Vec<_> = chapter.lines().filter(is_long).collect();
        assert!(long_lines.iter().all(|line| line.contains("unreachable")), "{chapter}");
        assert!(chapter.trim_end().lines().count() + long_lines.len() <= 22, "{chapter}");
        assert!(!chapter.contains("tip:"), "{chapter}");
        assert_eq!(chapter.contains("KV-E"), chapter.contains(": A partition"), "{chapter}");
    }
}

/// The sentences of each chapter claim what these answers say.
#[test]
fn claims_hold_for_every_seed() {
    for seed in ["1", "2", "3"] {
        let chapters = chapters(seed);
        let claims: [&[&str]; 10] = [
            &["apple * 1", "1=node1", "node1  primary", "node3 46.7%"],
            &["128 virtual nodes each", "node2  primary", "node3 20.7%"],
            &["node2 (cache miss)", "node2 (cache hit)", "1 eviction", "2  peach = v1"],
            &["  put apple = v2", "node2 is up, and recovered 4 writes"],
            &["(node2 is down)", "\nv2\nThis read is stale", "\nv3\n", "Repaired node2"],
            &["KV-E201", "Stored on node2", "Conflict:  apple = left", "Hidden by: apple = right"],
            &[" was elected leader\n", " as dead\n"],
            &["Node added: node5", "Node removed: node1"],
            &["and none failed.", "p99", "had a cache hit rate of "],
            &["R + W > N"],
        ];

        for (chapter, claims) in chapters.iter().zip(claims) {
            claims.iter().for_each(|claim| {
                assert!(chapter.contains(claim), "seed {seed}: {claim} in\n{chapter}")
            });
        }
        assert!(!chapters[7].contains("needlessly"), "seed {seed}: {}", chapters[7]);
    }
}

#[test]
fn custom_script_runs_as_demo() {
    let folder = tempfile::tempdir().expect("a directory");
    let shown = |script: &str| {
        let path = folder.path().join("mine");
        fs::write(&path, script).expect("a file");
        let output = kvsim(&["run", "--demo", path.to_str().expect("text")]);
        text(&output.stdout) + &text(&output.stderr)
    };

    let story = shown(
        "# chapter: A\n#: One,\n#: two.\nput a 1  # output hidden\n# continue: B\nget a -q\n\
         # chapter: C\ncount\n",
    );

    let expected = "--- 1 of 3: A ---\nOne, two.\nkvsim> put a 1  # output hidden\n\n\
                    --- 2 of 3: B ---\nkvsim> get a -q\n1\n\n--- 3 of 3: C ---\nkvsim> count\n\
                    0 keys\n\n";
    assert_eq!(story, expected);
    assert!(shown("# nothing\n").contains("it contains no commands"));
    assert!(
        shown("# continue: A\ncount\n").contains("line 1: `# continue:` must follow a chapter")
    );
    assert!(
        shown("count\n# continue: A\n# with: --nodes 2\n")
            .contains("line 3: `# with:` cannot change")
    );
}

/// It prints the same as in `--demo`, and does not change the session's data.
#[test]
fn chapter_at_prompt_is_isolated() {
    let all = text(&kvsim(&["--demo"]).stdout);
    let script = kvsim(&["-c", "put apple mine; demo 5; get apple -q; count"]);
    assert!(script.status.success());
    let script = text(&script.stdout);
    let chapter = all.split("--- ").find(|part| part.starts_with("5 of")).expect("a fifth chapter");
    assert!(script.contains(chapter), "{script}");
    assert!(script.ends_with("mine\n1 key\n"), "{script}");
}

#[test]
fn invalid_arguments_are_rejected() {
    for flags in [
        &["--demo", "--format", "json"][..],
        &["--demo", "--nodes", "4"],
        &["--demo", "-c", "count"],
        &["--demo", "run", "-"],
        &["--demo", "--data-dir", "x"],
        &["--no-pause"],
    ] {
        let refused = kvsim(flags);
        assert_eq!(refused.status.code(), Some(2), "{flags:?}");
        assert!(refused.stdout.is_empty(), "{flags:?}");
        assert!(!refused.stderr.is_empty(), "{flags:?}");
    }

    let refused = kvsim(&["-c", "demo 11"]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(text(&refused.stderr).contains("KV-E401"), "{refused:?}");
}

/// Standard output of a script stays deterministic.
#[test]
#[ignore = "slow"]
fn benchmark_timings_go_to_stderr() {
    let measured = kvsim(&["-c", "put apple 1; benchmark 200; get apple -q; count"]);
    assert!(measured.status.success());
    let (results, asides) = (text(&measured.stdout), text(&measured.stderr));
    assert!(results.ends_with(" ms.\n1\n1 key\n"), "{results}");
    assert!(!results.contains("ops/s"), "{results}{asides}");
    assert!(asides.contains("ops/s"), "{results}{asides}");
    let json = kvsim(&["--format", "json", "-c", "benchmark 200"]);
    assert_eq!(text(&json.stdout), "{\"command\":\"benchmark\",\"ok\":true,\"ops\":200}\n");
    assert!(text(&json.stderr).contains("\"ops_per_sec\""));
}
