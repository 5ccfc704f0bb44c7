//! Data directories: persistence across sessions, and the errors when one cannot be opened.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::cli::{kvsim, objects, text};

fn temporary() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

/// Exit code, standard output and standard error of a `-c` on the directory `d`.
pub(super) fn on_directory(
    folder: &Path,
    commands: &str,
    flags: &[&str],
) -> (Option<i32>, String, String) {
    let output = kvsim(folder)
        .args(["-c", commands, "--data-dir", "d"])
        .args(flags)
        .output()
        .expect("the program");
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Every file below `folder` with its bytes.
pub(super) fn image(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            files.extend(image(&path));
        } else {
            files.push((path.clone(), fs::read(&path).expect("a file")));
        }
    }
    files.sort();
    files
}

/// A version from the future must not move the clock, or values would expire early.
#[test]
fn session_resumes_at_exit_despite_dead_nodes() {
    let skewed = "put s 1 --ttl 30m; skew node3 +1h; put o 1 --via node3; heal";
    for kills in ["kill node1", "kill node1; kill node2; kill node3"] {
        let folder = temporary();
        let session = |commands: &str| {
            let (code, output, said) = on_directory(folder.path(), commands, &["--format", "json"]);
            assert_eq!(code, Some(0), "{said}");
            objects(output.as_bytes())
        };
        session(&format!("{skewed}; {kills}; advance 2s"));

        let answers = session("clock; get s; check");
        let resumed = Duration::from_micros(answers[0]["virtual_us"].as_u64().expect("a time"));
        assert_eq!(resumed.as_secs(), 2, "{kills}");
        assert_eq!(answers[1]["value"], "1", "{kills}");
    }
}

#[test]
fn data_persists_across_sessions() {
    let folder = temporary();
    let (code, _, said) = on_directory(folder.path(), "put a 1; put b 2; addnode x; del b", &[]);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(
        said,
        "Simulating 3 nodes in d (3 replicas, quorum 2, seed 1).\nThe data is saved in d.\n"
    );

    let (code, out, said) =
        on_directory(folder.path(), "get a -q; put a 3; get b -q; nodes; check", &[]);
    assert_eq!(code, Some(0), "{out}{said}");
    assert!(said.starts_with("Simulating 4 nodes, restored with 1 key from d ("), "{said}");
    assert!(out.starts_with("1\n"), "{out}");
    assert!(out.contains("(nil)\n"), "{out}");
    assert!(out.contains("\nx "), "{out}");

    let (_, out, _) = on_directory(folder.path(), "get a -q", &[]);
    assert_eq!(out, "3\n", "the newer value wins");
}

/// Nobody reads the answers, so the script stops in the middle of its series of puts.
#[test]
fn kill_in_long_script_loses_no_answered_put() {
    let folder = temporary();
    let script: String = (0..20_000).map(|number| format!("put key{number} 1\n")).collect();
    fs::write(folder.path().join("puts"), script).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command
        .current_dir(&folder)
        .args(["run", "puts", "--data-dir", "d"])
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let mut answers = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);
    let is_put = |line: &String| line.contains(" PUT ");
    assert!(answers.by_ref().filter(is_put).nth(300).is_some());
    child.kill().unwrap();
    child.wait().unwrap();

    let answered = 301 + answers.filter(is_put).count();
    let (code, out, said) = on_directory(folder.path(), "count; check", &[]);
    let count: usize = out.split(' ').next().unwrap().replace(',', "").parse().unwrap();
    assert!(code == Some(0), "{answered} {out}{said}");
    assert!(count >= answered, "{answered} {out}{said}");
}

#[test]
fn long_script_prints_the_same_on_a_directory() {
    let folder = temporary();
    let puts: String = (0..250).map(|number| format!("put key{number} 1; ")).collect();
    let commands =
        format!("{puts}kill node1 --power-loss; restart node1; {puts}back 3; log node2; clock");
    let in_memory = kvsim(folder.path()).args(["-c", &commands]).output().unwrap();
    let (code, out, said) = on_directory(folder.path(), &commands, &[]);
    assert_eq!((code, out), (Some(0), text(&in_memory.stdout)), "{said}");
}

#[test]
fn only_prompt_has_default_directory() {
    let folder = temporary();
    let piped = |environment: &str| {
        kvsim(folder.path())
            .env("KVSIM_DATA_DIR", environment)
            .write_stdin("put a 1\n")
            .output()
            .expect("the program")
    };

    assert!(text(&piped("").stderr).contains(" nodes in ./kvsim-data ("));
    assert!(text(&piped("").stderr).contains(", restored with 1 key from ./kvsim-data ("));
    assert!(text(&piped("elsewhere").stderr).contains(" nodes in elsewhere ("));

    let scripted =
        kvsim(folder.path()).env("KVSIM_DATA_DIR", "other").args(["-c", "put a 1"]).output();
    assert!(text(&scripted.expect("the program").stderr).contains(" nodes in memory ("));

    let ephemeral = kvsim(folder.path())
        .arg("--ephemeral")
        .write_stdin("count\n")
        .output()
        .expect("the program");
    assert_eq!(text(&ephemeral.stdout), "0 keys\n");

    let mut names: Vec<_> = fs::read_dir(folder.path())
        .expect("the folder")
        .map(|entry| entry.expect("one").file_name())
        .collect();
    names.sort();
    assert_eq!(names, ["elsewhere", "kvsim-data"]);
}

#[test]
fn conflicting_flag_is_refused() {
    let folder = temporary();
    on_directory(folder.path(), "put a 1", &[]);
    let before = image(folder.path());

    for flags in [["--replicas", "2"], ["--vnodes", "64"], ["--nodes", "5"]] {
        let (code, out, said) = on_directory(folder.path(), "put a 2", &flags);
        assert_eq!((code, out.as_str()), (Some(2), ""), "{said}");
        assert!(said.starts_with("error[KV-E140]: "), "{said}");
        assert!(said.contains("\nhint: "), "{said}");
        let as_json =
            on_directory(folder.path(), "put a 2", &[&flags[..], &["--format", "json"]].concat());
        assert_eq!(objects(as_json.2.as_bytes())[0]["code"], "KV-E140");
    }

    let (code, out, _) = on_directory(
        folder.path(),
        "get a -q",
        &["--replicas", "3", "--vnodes", "128", "--nodes", "3"],
    );
    assert_eq!((code, out.as_str()), (Some(0), "1\n"), "what agrees is welcome");
    assert!(image(folder.path()).len() >= before.len());
}

#[test]
fn conflicting_flag_of_a_server_exits_with_2() {
    let folder = temporary();
    on_directory(folder.path(), "put a 1", &["--nodes", "1"]);
    let ui = ["ui", "--no-open", "--data-dir", "d", "--vnodes", "64"];
    let output = kvsim(folder.path())
        .args(ui)
        .timeout(Duration::from_secs(60))
        .output()
        .expect("the program");
    let said = text(&output.stderr);
    assert!(said.starts_with("error[KV-E140]: "), "{said}");
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn locked_directory_is_refused() {
    let folder = temporary();
    let mut first = Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .args(["run", "-", "--data-dir", "d"])
        .current_dir(folder.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("the program");
    let mut input = first.stdin.take().expect("its input");
    writeln!(input, "put a 1").expect("a line");
    let mut output = BufReader::new(first.stdout.take().expect("its output"));
    output.read_line(&mut String::new()).expect("an answer: the directory is open");

    let (code, _, said) = on_directory(folder.path(), "put a 2", &[]);
    assert_eq!(code, Some(1));
    assert!(said.starts_with("error[KV-E110]: "), "{said}");

    drop(input);
    assert!(first.wait().expect("its end").success());
    assert_eq!(on_directory(folder.path(), "get a -q", &[]).1, "1\n");
}

#[test]
fn file_as_directory_is_refused() {
    let folder = temporary();
    fs::write(folder.path().join("d"), "a file").expect("a file");
    let (code, _, said) = on_directory(folder.path(), "put a 1", &[]);
    assert_eq!(code, Some(1));
    assert!(said.starts_with("error[KV-E1"), "{said}");
    assert_eq!(fs::read(folder.path().join("d")).expect("the file"), b"a file");
}

#[cfg(target_os = "linux")]
#[test]
fn uncreatable_directory_gives_io_error() {
    let output = kvsim(Path::new("/"))
        .args(["-c", "count", "--data-dir", "/proc/x"])
        .output()
        .expect("the program");
    assert_eq!(output.status.code(), Some(1));
    let said = text(&output.stderr);
    assert!(said.starts_with("error[KV-E122]: cannot create /proc/x ("), "{said}");
}

/// The longest log below `d`.
fn log_of(folder: &Path, node: &str) -> PathBuf {
    let files = image(&folder.join("d").join(node));
    let logs = files
        .into_iter()
        .filter(|(path, _)| path.extension().is_some_and(|extension| extension == "wal"));
    logs.max_by_key(|(_, bytes)| bytes.len()).expect("a log").0
}

#[test]
fn bad_log_is_refused_unchanged() {
    type Damage = fn(&Path);

    let damage: [(&str, Damage); 3] = [
        ("KV-E101", |folder| {
            let path = log_of(folder, "node1");
            let mut bytes = fs::read(&path).expect("a log");
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(&path, bytes).expect("a damaged log");
        }),
        ("KV-E103", |folder| {
            fs::write(log_of(folder, "node1"), "no log at all, but of some length").expect("a file")
        }),
        ("KV-E105", |folder| {
            let bytes = fs::read(log_of(folder, "node1")).expect("a log");
            fs::write(log_of(folder, "node2"), bytes).expect("another node's log");
        }),
    ];
    for (code, damage) in damage {
        let folder = temporary();
        let many: String = (0..60).map(|n| format!("put key{n} value{n}\n")).collect();
        on_directory(folder.path(), &many, &["--sync", "always"]);
        on_directory(folder.path(), "put later 1", &["--sync", "always"]);
        damage(folder.path());
        let before = image(&folder.path().join("d"));

        let (exit, out, said) = on_directory(folder.path(), "put a 1", &[]);
        assert_eq!((exit, out.as_str()), (Some(1), ""), "{code}: {said}");
        assert!(said.starts_with(&format!("error[{code}]: ")), "{code}: {said}");
        assert!(said.lines().count() == 2, "{said}");
        assert!(said.contains("\nhint: "), "{said}");

        let logs = |image: Vec<(PathBuf, Vec<u8>)>| -> Vec<_> {
            image.into_iter().filter(|(path, _)| !path.ends_with("LOCK")).collect()
        };
        assert!(
            logs(image(&folder.path().join("d"))) == logs(before),
            "{code}: nothing was changed"
        );
    }
}

#[test]
fn reported_load_progress_survives_kill() {
    let folder = temporary();
    let lines: String = (0..4_000).map(|n| format!("key{n}\tvalue {n}\n")).collect();
    fs::write(folder.path().join("data.tsv"), lines).expect("a file");

    for reports in 1..=4 {
        let mut child = Command::new(env!("CARGO_BIN_EXE_kvsim"))
            .args(["-c", "load data.tsv", "--data-dir", "d", "--format", "json"])
            .current_dir(folder.path())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program");
        let mut output = BufReader::new(child.stderr.take().expect("its notes"));
        let mut line = String::new();

        // The first line describes the cluster.
        for _ in 0..=reports {
            line.clear();
            output.read_line(&mut line).expect("a report");
        }
        child.kill().expect("a program that can be killed");
        child.wait().expect("its end");

        let keys = objects(line.as_bytes())[0]["lines"].as_u64().expect("a number");
        let all: String = (0..keys).map(|n| format!("get key{n}\n")).collect();
        let (code, out, said) =
            on_directory(folder.path(), &(all + "check"), &["--format", "json"]);
        assert_eq!(code, Some(0), "{said}");
        let values = objects(out.as_bytes());
        for n in 0..keys {
            assert_eq!(
                values[n as usize]["value"],
                format!("value {n}"),
                "after {reports} reports"
            );
        }

        fs::remove_dir_all(folder.path().join("d")).expect("the directory");
    }
}

#[test]
fn wiped_node_needs_recover_flag() {
    let folder = temporary();
    on_directory(folder.path(), "mput a 1 b 2 c 3", &[]);
    let wipe = |node: &str| {
        for (path, _) in image(&folder.path().join("d").join(node)) {
            fs::remove_file(path).expect("a file");
        }
    };

    wipe("node2");
    let (code, _, said) = on_directory(folder.path(), "get a", &[]);
    assert_eq!(code, Some(1));
    assert!(said.starts_with("error[KV-E102]: "), "{said}");
    assert!(said.contains("node2"), "{said}");

    let (code, out, said) =
        on_directory(folder.path(), "get a -q; keys node2; check", &["--recover", "prefix"]);
    assert_eq!(code, Some(0), "{out}{said}");
    assert!(
        said.contains(
            "note: node2 may have lost data, so it copied what the other replicas have\n"
        ),
        "{said}"
    );
    assert!(out.starts_with("1\na\nb\nc\n"), "{out}");

    // Two of three: what only they had acknowledged is gone, and that is said.
    wipe("node1");
    wipe("node2");
    let (code, out, said) = on_directory(folder.path(), "get a -q", &["--recover", "prefix"]);
    assert_eq!((code, out.as_str()), (Some(0), "1\n"), "{said}");
    assert!(said.contains("too few other replicas are intact"), "{said}");
}

/// One node's log is replaced by a backup after a key was deleted and purged.
#[test]
fn backup_log_does_not_resurrect_key() {
    let folder = temporary();
    let (code, ..) = on_directory(folder.path(), "put a 1; put b 2", &[]);
    assert_eq!(code, Some(0));
    let log = log_of(folder.path(), "node2");
    let backup = fs::read(&log).expect("the log");
    let (_, out, said) = on_directory(folder.path(), "del a; put c 3; advance 1s; repair", &[]);
    assert!(out.contains("Purged 1 tombstone"), "{out}{said}");
    fs::write(&log, backup).expect("the backup");
    // Without its marks the directory cannot tell that the log is old. The floors must protect the
    // delete then.
    let data = log.ancestors().nth(2).expect("the data directory");
    fs::remove_file(data.join("_MARKS")).expect("the marks");

    let look = "check; get a --via node2 --consistency quorum; \
                explain get a --via node2 --consistency quorum";
    let (code, out, said) = on_directory(folder.path(), look, &[]);
    assert_eq!(code, Some(0), "{out}{said}");
    assert!(
        out.contains("(nil): node2 has a value, but another replica saw its deletion"),
        "{out}"
    );
    let (code, out, said) = on_directory(folder.path(), "repair; repair; metrics; check", &[]);
    assert_eq!(code, Some(0), "{out}{said}");
    assert!(out.starts_with("Repaired 1 version.\n"), "{out}");
    assert!(out.contains("Dropped 1 value that the other replicas had deleted.\n"), "{out}");
    assert!(out.contains("The replicas are equal, so there is nothing to repair.\n"), "{out}");
    assert!(out.contains("Repair dropped 1 value that other replicas had deleted.\n"), "{out}");
    let (_, out, _) =
        on_directory(folder.path(), "get a --via node2 --consistency one -q; repair", &[]);
    assert!(out.starts_with("(nil)\nThe replicas are equal, "), "{out}");
}

#[test]
fn clean_exit_rules_out_torn_tail() {
    let folder = temporary();
    on_directory(folder.path(), "mput a 1 b 2 c 3 d 4 e 5", &[]);
    let log = folder.path().join("d/node1/00000000000000000001.wal");
    let mut bytes = fs::read(&log).expect("a log");
    // Behind the topologies, in a record that nothing but the end of the session speaks for.
    let at = bytes.len() - 120;
    bytes[at] ^= 1;
    fs::write(&log, &bytes).expect("a file");
    let (code, _, said) = on_directory(folder.path(), "count", &[]);
    assert_eq!(code, Some(1), "{said}");
    assert!(said.starts_with("error[KV-E101]: "), "{said}");
    assert_eq!(fs::read(&log).expect("a log"), bytes);
}

#[test]
fn undo_persists_and_stops_at_session_start() {
    let folder = temporary();
    assert_eq!(on_directory(folder.path(), "put a old; put a mistake; back", &[]).0, Some(0));
    for travel in ["back; back", "undo 2", "back 2; redo 1; back"] {
        let (code, _, said) = on_directory(
            folder.path(),
            &format!("put a new; removenode node3; {travel}; check"),
            &[],
        );
        assert_eq!(code, Some(0), "{said}");
        let (_, out, said) = on_directory(folder.path(), "back; get a -q --consistency three", &[]);
        assert_eq!(out, "old\n", "{said}");
        assert!(said.contains("there is nothing to undo"), "{said}");
    }
}

/// A real disk that is full. Only root may mount one.
#[cfg(target_os = "linux")]
#[test]
fn full_disk_opens_read_only() {
    let Some(small) = crate::processes::world::SmallDisk::mount(1) else { return };
    let folder = small.root();
    let (code, _, said) = on_directory(folder, "put a 1", &[]);
    assert_eq!(code, Some(0), "{said}");
    // Until not even a small record fits.
    assert!(fs::write(folder.join("filler"), vec![0; 2 << 20]).is_err(), "the disk is small");
    while on_directory(folder, "put b 1", &[]).0 == Some(0) {}

    let before = image(&folder.join("d"));
    let (code, out, said) = on_directory(folder, "get a -q", &[]);
    assert_eq!((code, out.as_str()), (Some(0), "1\n"), "{said}");
    assert!(said.contains("note: the disk is full, so the cluster is read-only"), "{said}");
    let (code, out, said) = on_directory(folder, "put a 2; get a -q", &[]);
    assert_eq!((code, out.as_str()), (Some(1), "1\n"), "{said}");
    assert!(said.contains("error[KV-E120]: line 1: the disk is full"), "{said}");
    let logs = |files: &[(PathBuf, Vec<u8>)]| {
        files.iter().filter(|(path, _)| path.to_string_lossy().contains("node")).count()
    };
    assert_eq!(logs(&image(&folder.join("d"))), logs(&before), "no file is begun");

    fs::remove_file(folder.join("filler")).expect("room");
    let (code, out, said) = on_directory(folder, "put a 3; get a -q; check", &[]);
    assert!(code == Some(0), "{out}{said}");
    assert!(out.contains("\n3\n"), "{out}{said}");
}

#[cfg(target_os = "linux")]
#[test]
fn undo_on_full_disk_loses_nothing() {
    let Some(small) = crate::processes::world::SmallDisk::mount(1) else { return };
    let folder = temporary();
    let lines: String = (0..240).map(|key| format!("{key}\t{}\n", "x".repeat(1_000))).collect();
    fs::write(folder.path().join("in.tsv"), lines).expect("a file");
    let run = |commands| {
        kvsim(folder.path()).args(["-c", commands, "--data-dir"]).arg(small.directory()).output()
    };
    let output = run("load in.tsv; advance 1s; goto 180ms; put a 1; back").expect("the program");
    assert_eq!(text(&output.stderr).matches("KV-E142").count(), 2, "{output:?}");
    assert_eq!(text(&run("count").expect("the program").stdout), "241 keys\n");
}

#[test]
fn node_of_another_cluster_is_refused() {
    let (mine, other) = (temporary(), temporary());
    on_directory(mine.path(), "put a 1", &[]);
    // The same seed, and a newer ring that would clear the keys and remove node3.
    on_directory(other.path(), "removenode node3; clear --data --yes", &[]);
    fs::rename(mine.path().join("d/node2"), mine.path().join("node2")).expect("a move");
    fs::rename(other.path().join("d/node2"), mine.path().join("d/node2")).expect("a move");
    for flags in [&[][..], &["--recover", "prefix"]] {
        let (code, _, said) = on_directory(mine.path(), "count", flags);
        assert!(code == Some(1), "{said}");
        assert!(said.starts_with("error[KV-E105]: node2/"), "{said}");
    }
    fs::remove_dir_all(mine.path().join("d/node2")).expect("a directory");
    fs::rename(mine.path().join("node2"), mine.path().join("d/node2")).expect("a move");
    assert_eq!(on_directory(mine.path(), "get a -q --consistency three", &[]).1, "1\n");
}

#[cfg(unix)]
#[test]
fn node_of_a_diverged_copy_is_refused() {
    let clear = "clear --data --yes";

    // A newer ring, another ring of the same epoch, a longer log, and a node that only the copy
    // has.
    for (here, there, node) in [
        ("put b 2", clear, "node2"),
        (
            "clear --data --yes; put a 1; put b 2; put c 3",
            "advance 5s; clear --data --yes",
            "node2",
        ),
        ("count", "put a 2; put a 3; put a 4; del a; advance 1s; repair", "node1"),
        ("count", "addnode x; clear --data --yes", "x"),
    ] {
        let (mine, copy) = (temporary(), temporary());
        on_directory(mine.path(), "put a 1", &[]);
        assert!(
            Command::new("cp")
                .arg("-r")
                .arg(mine.path().join("d"))
                .arg(copy.path())
                .status()
                .expect("cp")
                .success()
        );

        on_directory(mine.path(), here, &[]);
        on_directory(copy.path(), there, &[]);
        let place = mine.path().join("d").join(node);
        let _ = fs::remove_dir_all(&place);
        fs::rename(copy.path().join("d").join(node), &place).expect("a move");

        let files = || {
            image(mine.path())
                .into_iter()
                .filter(|(path, _)| !path.ends_with("LOCK"))
                .collect::<Vec<_>>()
        };
        let before = files();

        for flags in [&[][..], &["--recover", "prefix"]] {
            let (code, _, said) = on_directory(mine.path(), "count", flags);
            let start = format!("error[KV-E105]: the log of {node} ");
            assert!(code == Some(1), "{there}: {said}");
            assert!(said.starts_with(&start), "{there}: {said}");
        }
        assert!(files() == before, "{there}: nothing was changed");

        fs::remove_dir_all(&place).expect("the hint");
        let (_, out, said) =
            on_directory(mine.path(), "get a -q --consistency three", &["--recover", "prefix"]);
        assert_eq!(out, "1\n", "{there}: {said}");
    }
}

#[test]
fn random_cluster_id_does_not_affect_output() {
    let commands = "put a 1; kill node2 --power-loss; restart node2; addnode x; nodes; \
                    members --as x; put b 2; back; clock";
    let (code, out, said) = on_directory(temporary().path(), commands, &[]);
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(out, text(&crate::cli::run(commands, &[]).stdout));
}

#[test]
fn recovery_moves_a_leftover_aside() {
    let folder = temporary();
    on_directory(folder.path(), "put a 1", &[]);
    let log = log_of(folder.path(), "node3");
    let bytes = fs::read(&log).expect("a log");
    on_directory(folder.path(), "removenode node3", &[]);
    fs::create_dir(folder.path().join("d/node3")).expect("removenode deletes the directory");
    fs::write(&log, &bytes).expect("a backup");

    let (code, _, said) = on_directory(folder.path(), "put b 2; back; check", &[]);
    assert_eq!(code, Some(0), "{said}");
    assert!(
        said.contains("note: the directory node3 belongs to no member, so it was moved to d"),
        "{said}"
    );
    assert_eq!(fs::read(log_of(folder.path(), "_ASIDE.node3.1")).expect("the log"), bytes);
    assert!(!folder.path().join("d/_ASIDE.node3.2").exists(), "back makes no second copy");

    let (code, _, said) = on_directory(folder.path(), "addnode node3; check", &[]);
    assert!(code == Some(0), "{said}");
    assert!(!said.contains("note:"), "{said}");
}

#[test]
fn directory_marked_as_removed_is_moved_aside() {
    let folder = temporary();
    on_directory(folder.path(), "put a 1 --consistency all", &[]);
    fs::create_dir(folder.path().join("d/other")).expect("a directory");
    for file in ["node2/REMOVED", "other/REMOVED", "other/mine"] {
        fs::write(folder.path().join("d").join(file), "").expect("a file");
    }
    let bytes = fs::read(log_of(folder.path(), "node2")).expect("a log");
    assert!(on_directory(folder.path(), "count", &[]).2.starts_with("error[KV-E102]"));

    let read = "get a -q --via node2 --consistency one";
    let (code, out, said) = on_directory(folder.path(), read, &["--recover", "prefix"]);
    assert_eq!((code, out.as_str()), (Some(0), "1\n"), "{said}");
    assert!(
        said.contains("note: the directory node2 is marked as removed, so it was moved to d"),
        "{said}"
    );
    assert_eq!(fs::read(log_of(folder.path(), "_ASIDE.node2.1")).expect("the log"), bytes);
    assert!(folder.path().join("d/_ASIDE.other.1/mine").exists());
}

#[test]
fn os_metadata_files_are_ignored() {
    let folder = temporary();
    fs::create_dir_all(folder.path().join("d/lost+found")).expect("the root of a volume");
    assert_eq!(on_directory(folder.path(), "put a 1", &[]).0, Some(0));
    for name in [".DS_Store", "._FORMAT", "desktop.ini", "node1/.DS_Store", "node3/Thumbs.db"] {
        fs::write(folder.path().join("d").join(name), "x").expect("a file");
    }
    let (code, out, said) =
        on_directory(folder.path(), "get a -q; put b 2; back; removenode node3; check", &[]);
    assert!(code == Some(0), "{out}{said}");
    assert!(out.starts_with("1\n"), "{out}{said}");
    assert!(folder.path().join("d/.DS_Store").exists());
    assert!(!folder.path().join("d/node3").exists());
}

#[test]
fn oversized_metadata_file_is_refused() {
    for name in ["_CLOCK", "_CLOSED", "_MARKS"] {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let open = || kvsim(folder.path()).args(["--data-dir", "d", "-c", "advance 1s"]).output();
        assert!(open().expect("the program").status.success());

        fs::write(folder.path().join("d").join(name), vec![0; 2 << 20]).expect("a file");
        let said = text(&open().expect("the program").stderr);
        assert!(said.contains("KV-E103") && said.contains(name), "{said}");
    }
}

#[test]
fn shape_of_an_earlier_session_changes_by_dump_and_load() {
    let folder = tempfile::tempdir().unwrap();
    on_directory(folder.path(), "put a 1", &[]);
    let (_, _, said) = on_directory(folder.path(), "config replicas 2", &[]);
    assert!(said.contains("`dump` them, and `load` them into a new directory"), "{said}");
}
