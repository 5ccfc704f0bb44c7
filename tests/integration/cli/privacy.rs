//! Under default settings, kvsim neither loses nor leaks the user's data.

use std::fs;
use std::path::Path;

use crate::cli::{kvsim, text};

/// Returns both streams of a run in `folder`.
fn said(folder: &Path, arguments: &[&str]) -> String {
    let output = kvsim(folder).args(arguments).output().unwrap();
    text(&output.stdout) + &text(&output.stderr)
}

#[test]
fn failed_file_command_ends_a_script_on_kept_data() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    fs::write(folder.join("old.tsv"), "").unwrap();
    fs::write(folder.join("backup.kvsim"), "dump old.tsv\n").unwrap();
    said(folder, &["put", "a", "1", "--data-dir", "d"]);

    for (command, failed) in [
        ("dump old.tsv", "dump"),
        ("dump new.tsv --wrong", "dump"),
        ("load missing.tsv", "load"),
        ("save missing/a.html", "save"),
        ("source missing.kvsim", "source"),
        ("source backup.kvsim", "dump"),
    ] {
        for separator in ["; ", "\n# Now it is safe.\n"] {
            fs::write(folder.join("s.kvsim"), [command, "del a"].join(separator)).unwrap();
            let output = said(folder, &["run", "s.kvsim", "--data-dir", "d"]);
            let notice = format!("Skipped the rest of the script, because `{failed}` has failed");
            assert!(output.contains(&notice), "{output}");
            assert_eq!(said(folder, &["get", "a", "--data-dir", "d"]), "1\n");
        }
    }

    // Nothing can be lost in memory, and other failures guard nothing.
    assert!(said(folder, &["-c", "dump old.tsv; put b 2"]).contains("PUT b"));
    assert!(said(folder, &["--data-dir", "d", "-c", "kill x; put b 2"]).contains("PUT b"));
}

#[cfg(unix)]
#[test]
fn new_directory_is_private() {
    use std::os::unix::fs::PermissionsExt;
    let folder = tempfile::tempdir().unwrap();
    said(folder.path(), &["put", "a", "1", "--data-dir", "d"]);
    assert_eq!(folder.path().join("d").metadata().unwrap().permissions().mode() & 0o777, 0o700);
}

#[test]
fn no_error_has_the_password_of_a_url() {
    let folder = tempfile::tempdir().unwrap();
    let long = format!("redis://me:secret{}@127.0.0.1:1", "x".repeat(200));
    for url in [
        "redis://me:secret@127.0.0.1:1",
        "redis://me:a secret@127.0.0.1:1",
        "redis://me:a@secret@127.0.0.1:1",
        "redis://127.0.0.1:1?password=secret",
        &long,
    ] {
        let [command, argument, file] =
            ["", "count ", "load "].map(|start| format!("{start}\"{url}\""));
        let runs: [&[&str]; 6] = [
            &[url],
            &["run", url],
            &["client", "--peers", url],
            &["-c", &command],
            &["-c", &argument],
            &["-c", &file],
        ];
        for arguments in runs {
            let output = said(folder.path(), arguments);
            assert!(output.contains("error") && !output.contains("secret"), "{output}");
        }
    }
}

#[test]
fn sweep_hands_a_spreadsheet_no_formula() {
    let folder = tempfile::tempdir().unwrap();
    let sweep = ["sweep", "--vary", "v", "=1+1", "-5", "--seeds", "1", "--format", "csv"];
    let output = said(folder.path(), &[&sweep[..], &["-c", "put a {v}"]].concat());
    assert!(output.contains("\n'=1+1,") && output.contains("\n-5,"), "{output}");
}

#[test]
fn hints_are_quoted_for_the_shell() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    for name in ["run(1).kvsim", "cost $5.kvsim", "it's;&.kvsim"] {
        for output in [
            said(folder, &["--nodes", "4", "-c", "put a 1", "--save", name]),
            said(folder, &[name]),
            said(folder, &["-c", &format!("source \"{name}\"")]),
        ] {
            let output = output.replace('\n', " ");
            let hint = output.split('`').find(|part| part.starts_with("kvsim run ")).unwrap();
            assert_eq!(hint, format!("kvsim run {}", shlex::try_quote(name).unwrap()));
        }
    }
}

/// Every old key and value has the word `hush`, except for those that the session names.
#[test]
fn no_saved_file_has_older_data() {
    let sessions = [
        "put apple red",
        "exists named; ttl named; where named",
        "put named mine; explain put other mine; ring other",
        "put named mine --if-absent; dump all.tsv; check --history",
        "put apple red; kill node1 --wipe; restart node1; repair; addnode; advance 1s",
        "begin; put named mine; put other mine; commit; put apple red",
        "put apple red; kill node1; kill node2; dump one.tsv --consistency one; exists named",
        "clients --rate 50; advance 1s; kill node2 --power-loss; restart node2; clients stop",
    ];
    // Up to twelve keys are drawn by name.
    for old_keys in [3, 100] {
        for session in sessions {
            let folder = tempfile::tempdir().unwrap();
            let folder = folder.path();
            let mut old: String = (0..old_keys).map(|n| format!("hush{n}\thush\n")).collect();
            old += "named\thush-a\nother\thush-b\n";
            fs::write(folder.join("old.tsv"), old).unwrap();
            said(folder, &["--data-dir", "d", "-c", "load old.tsv; del hush0"]);

            let files = ["s.html", "s.svg", "s.kvsim", "s.edn", "s.jsonl"];
            let saves = files.map(|file| format!("save {file}")).join("; ");
            let output = said(folder, &["--data-dir", "d", "-c", &format!("{session}; {saves}")]);
            for file in files {
                let saved = fs::read_to_string(folder.join(file));
                let saved = saved.unwrap_or_else(|_| panic!("{file}: {output}"));
                for (at, _) in saved.match_indices("hush") {
                    let text = &saved[at..at + "hush-a".len()];
                    assert!(output.contains(text), "{session}: {file} has {text}");
                }
            }
        }
    }
}

#[test]
fn page_keeps_what_the_session_wrote_or_showed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    said(folder, &["--data-dir", "d", "-c", "put old 'shown text'"]);
    said(folder, &["--data-dir", "d", "-c", "get old; put new written; save s.html"]);
    let page = fs::read_to_string(folder.join("s.html")).unwrap();
    for record in [r#""put","shown text","old""#, r#""put","written","new""#] {
        assert!(page.contains(record), "{record}");
    }
}

#[test]
fn history_has_consistent_stand_ins() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    said(folder, &["--data-dir", "d", "-c", "mput a hush b hush n 41"]);
    let commands = "exists a; exists b; incr n; put a old-value-1; save h.jsonl";
    assert!(said(folder, &["--data-dir", "d", "-c", commands]).contains("stand-ins"));

    let saved = fs::read_to_string(folder.join("h.jsonl")).unwrap();
    for (key, value) in [("a", "\"old-value-2\""), ("old-key-1", "\"old-value-2\""), ("n", "42")] {
        assert!(saved.contains(&format!(r#""key":"{key}","value":{value}"#)), "{saved}");
    }
}

#[test]
fn mistyped_backup_ends_a_script_on_kept_data() {
    let folder = tempfile::tempdir().unwrap();
    for backup in
        ["dump \"a b.tsv", "dump \"C:\\users\"", "count; dump a.tsv; get \"x", "dupm a.tsv"]
    {
        let script = format!("put a 1\n{backup}\nclear --data --yes");
        let output = said(folder.path(), &["--data-dir", "d", "-c", &script]);
        assert!(output.contains("because `dump` has failed"), "{output}");
        assert_eq!(said(folder.path(), &["count", "--data-dir", "d"]), "1\n");
    }
}

#[test]
fn saved_page_has_no_password_of_a_guess() {
    let folder = tempfile::tempdir().unwrap();
    said(folder.path(), &["-c", "connect redis://me:hunter2@127.0.0.1:1; put a 1; save p.html"]);
    let page = fs::read_to_string(folder.path().join("p.html")).unwrap();
    assert!(page.contains("redis://***@127.0.0.1:1") && !page.contains("hunter2"));
}
