//! A script as an editor saves it runs like a clean one.

use std::fs;

use crate::cli::{kvsim, text};

/// Returns both streams of a run, with `file` as `s.kvsim` and on standard input.
fn said(arguments: &[&str], file: &[u8]) -> String {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("s.kvsim"), file).unwrap();
    let output = kvsim(folder.path()).args(arguments).write_stdin(file).output().unwrap();
    text(&output.stdout) + &text(&output.stderr)
}

fn variants(clean: &str) -> Vec<Vec<u8>> {
    let mut files = Vec::new();
    for line_end in ["\n", "\r\n", "\r"] {
        let plain = clean.replace('\n', line_end);
        let marked = format!("\u{feff}{plain}");
        files.push(marked.encode_utf16().flat_map(u16::to_le_bytes).collect());
        files.extend([plain.into(), marked.into()]);
    }
    files
}

#[test]
fn encodings_and_line_ends_do_not_matter() {
    let script = "# José's test\n# with: --nodes 4\nput café 'a b'\n\nget café\nwrong\n";
    let runs: [(&[&str], &str, &str); 4] = [
        (&["run", "s.kvsim"], script, "line 6"),
        (&["run", "-"], script, "line 6"),
        (&["run", "--demo", "s.kvsim"], "#: Hello.\nput café 1\n", "PUT café"),
        (&["--latency", "file:s.kvsim", "-c", "put a 1"], "# ms\n1.5\n2\n", "PUT a"),
    ];
    for (arguments, clean, part) in runs {
        let expected = said(arguments, clean.as_bytes());
        assert!(expected.contains(part), "{expected}");
        for file in variants(clean) {
            assert_eq!(said(arguments, &file), expected, "{}", file.escape_ascii());
        }
    }
}

#[test]
fn script_that_is_not_text_stops_at_that_line() {
    let runs: [&[&str]; 3] = [&["run", "s.kvsim"], &["run", "-"], &["run", "--demo", "s.kvsim"]];
    for arguments in runs {
        let output = said(arguments, b"count\nput caf\xe9 1\nput b 2\n");
        assert!(output.contains("line 2 is not UTF-8"), "{output}");
        assert!(output.contains("save it as UTF-8") && !output.contains("PUT"), "{output}");
    }
}

#[test]
fn directives_ignore_letter_case_and_spaces() {
    let lesson = "# chapter: T\n# with: --nodes 5\nnodes\n# question: Q?\n# right: x\n# wrong: y\n";
    let runs: [&[&str]; 2] = [&["run", "s.kvsim"], &["run", "--demo", "s.kvsim"]];
    for arguments in runs {
        let expected = said(arguments, lesson.as_bytes());
        assert!(expected.contains("node5"), "{expected}");
        for variant in [
            lesson.replace("# ", "#"),
            lesson.replace("# ", "  #  ").replace(':', " :"),
            lesson.replace("with", "With").replace("question", "QUESTION"),
        ] {
            assert_eq!(said(arguments, variant.as_bytes()), expected, "{variant}");
        }
    }
}

#[test]
fn no_with_line_is_ignored_silently() {
    let script = b"# with: --nodes 5\n# with: --replicas 2\ncount\n# with: --seed 2\n";
    let from_file = said(&["run", "s.kvsim"], script);
    assert!(from_file.contains("Simulating 5 nodes in memory (2 replicas"), "{from_file}");
    for (output, lines) in [(from_file, "4"), (said(&["run", "-"], script), "124")] {
        let notes = output.lines().filter(|line| line.contains("is ignored"));
        assert_eq!(notes.map(|note| &note["note: line ".len()..][..1]).collect::<String>(), lines);
    }
}
