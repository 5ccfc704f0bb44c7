//! The commands on keys from the shell: `kvsim put apple red`, `$(kvsim get apple)`.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use kvsim_core::storage::directory::LockedDir;
use tempfile::{TempDir, tempdir};

use crate::cli::{kvsim, parsed, text};

/// Runs `kvsim` with these arguments. Returns its standard output, standard error and exit code.
fn shell(directory: &Path, arguments: &[&str]) -> (String, String, i32) {
    let output = kvsim(directory).args(arguments).output().expect("the program");
    (text(&output.stdout), text(&output.stderr), output.status.code().expect("an exit code"))
}

/// Returns the standard output and the exit code of a read, which must print nothing else.
#[track_caller]
fn read(directory: &TempDir, line: &str) -> (String, i32) {
    let (output, errors, code) = shell(directory.path(), &line.split(' ').collect::<Vec<_>>());
    assert_eq!(errors, "", "{line}");
    (output, code)
}

/// Returns `kvsim` with these arguments, on the default data directory and without any output.
fn program(directory: &TempDir, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(arguments).args(["--data-dir", "kvsim-data"]).current_dir(directory.path());
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Returns a directory in which these lines have run.
fn after(lines: &[&str]) -> TempDir {
    let directory = tempdir().expect("a temporary directory");
    for line in lines {
        let (_, errors, code) = shell(directory.path(), &line.split(' ').collect::<Vec<_>>());
        assert_eq!(code, 0, "{line}: {errors}");
    }
    directory
}

#[test]
fn shell_and_prompt_share_a_cluster() {
    let directory = after(&["put apple red"]);
    let prompt = kvsim(directory.path()).write_stdin("get apple -q; put pear green").output();
    assert!(text(&prompt.expect("the program").stdout).starts_with("red\n"));
    assert_eq!(read(&directory, "get pear"), ("green\n".to_owned(), 0));
}

#[test]
fn pipe_gets_only_the_result() {
    let directory = after(&["mput user:1 ann user:2 bob n 5", "SET a -1", "del user:2 b"]);
    for (line, output, code) in [
        ("get user:1", "ann\n", 0),
        ("get a --via node3 --consistency all -q", "-1\n", 0),
        ("get user:2", "", 4),
        ("exists user:1", "true\n", 0),
        ("exists user:2", "false\n", 4),
        ("ttl n", "never expires\n", 0),
        ("ttl b", "", 4),
        ("keys user:*", "user:1\n", 0),
        ("count", "3\n", 0),
    ] {
        assert_eq!(read(&directory, line), (output.to_owned(), code), "{line}");
    }
    assert_eq!(shell(directory.path(), &["incr", "n", "-7"]).0, "-2\n");
    assert_eq!(read(&directory, "mget n b a"), ("-2\n\n-1\n".to_owned(), 4));

    let (missing, code) = read(&directory, "--format json get b");
    assert_eq!((&parsed(&missing)["ok"], code), (&true.into(), 4));
}

#[test]
fn arguments_are_taken_as_they_are() {
    let directory = after(&[]);
    for value in ["a b; del k # c", "\"it's\\n\"", "--ttl", "", "(nil)", "line\nline", "kvsim>"] {
        assert_eq!(shell(directory.path(), &["put", "--", "k", value]).2, 0, "{value}");
        assert_eq!(read(&directory, "get k"), (format!("{value}\n"), 0));
    }
    assert_eq!(shell(directory.path(), &["put", "k", "--if", "--other", "new"]).2, 1);
    assert_eq!(shell(directory.path(), &["put", "k", "new", "--if=kvsim>"]).2, 0);
}

#[cfg(unix)]
#[test]
fn value_need_not_be_text() {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    let directory = after(&[]);
    let bytes = OsStr::from_bytes(b"\xff\x1b");
    kvsim(directory.path()).arg("put").args([bytes, bytes]).assert().success();
    kvsim(directory.path()).arg("get").arg(bytes).assert().stdout(&b"\xff\x1b\n"[..]);
}

#[test]
fn flags_and_environment_choose_the_cluster() {
    let directory = after(&["--data-dir d --nodes 5 put a 1"]);
    assert_eq!(read(&directory, "get a --via node5 --data-dir d").0, "1\n");
    kvsim(directory.path()).env("KVSIM_DATA_DIR", "d").args(["get", "a"]).assert().stdout("1\n");
    assert!(!directory.path().join("kvsim-data").exists());
}

#[test]
fn read_or_mistake_creates_nothing() {
    let directory = after(&[]);
    fs::create_dir(directory.path().join("empty")).expect("a directory");
    for (line, code, message) in [
        ("get a", 4, "there is no cluster in ./kvsim-data"),
        ("get a --data-dir empty", 1, "[KV-E102]: there is no cluster in empty"),
        ("keys --data-dir typo", 1, "[KV-E102]: there is no cluster in typo"),
        ("dump backup.tsv", 1, "[KV-E102]: there is no cluster in ./kvsim-data"),
        ("dump - --data-dir typo", 1, "[KV-E102]: there is no cluster in typo"),
        ("gte a", 2, "`kvsim get KEY`"),
        ("delete a", 2, "`kvsim del KEY ..`"),
        ("kill node1", 2, "type `kill` at the prompt"),
        ("flushall", 2, "type `clear --data` at the prompt"),
        ("get a --json", 2, "`--format json`"),
        ("del a --ttl 1", 2, "see `kvsim help del`"),
        ("--raw get a", 2, "omit it"),
        ("put name Alice Johnson", 2, "quote the value"),
        ("put a 1 --ttl soon", 2, "not a duration"),
    ] {
        let arguments: Vec<&str> = line.split(' ').collect();
        let (output, errors, status) = shell(directory.path(), &arguments);
        assert_eq!((output.as_str(), status), ("", code), "{line}");
        assert!(errors.contains(message), "{line}: {errors}");
    }

    let entries = |path: &Path| fs::read_dir(path).expect("a directory").count();
    assert_eq!((entries(directory.path()), entries(&directory.path().join("empty"))), (1, 0));
}

#[test]
fn backup_script_creates_no_cluster() {
    let directory = after(&[]);
    fs::write(directory.path().join("backup"), "# Nightly.\r\n\r\ndump a.tsv\r\n").expect("a file");
    for script in [["-c", "dump a.tsv; clear --data --yes"], ["run", "backup"]] {
        let arguments = [&script[..], &["--data-dir", "typo"]].concat();
        let (_, errors, status) = shell(directory.path(), &arguments);
        assert!(status == 1 && errors.contains("there is no cluster in typo"), "{errors}");
    }
    assert_eq!(fs::read_dir(directory.path()).expect("a directory").count(), 1);
}

#[test]
fn total_of_several_writes_admits_the_indeterminate() {
    let directory = after(&[]);
    let script = "partition node1|node2|node3; mput x 1 y 2";
    let (output, _, _) = shell(directory.path(), &["-c", script]);
    assert!(output.ends_with("Wrote 0 of 2 keys, and maybe 2 more.\n"), "{output}");
}

#[test]
fn long_ttl_advises_no_advance() {
    let directory = after(&[]);
    for (ttl, is_advised) in [("1h", true), ("30d", false)] {
        let (_, notes, _) = shell(directory.path(), &["put", "a", "1", "--ttl", ttl]);
        assert_eq!(notes.contains("`advance"), is_advised, "{notes}");
    }
}

#[test]
fn ttl_says_that_time_stands_still() {
    let directory = after(&[]);
    for command in ["put", "mput"] {
        let (_, notes, _) = shell(directory.path(), &[command, "a", "1", "--ttl", "5s"]);
        assert!(notes.contains("stands still between calls"), "{notes}");
    }
    assert!(read(&directory, "ttl a").0.starts_with("4.9"));

    kvsim(directory.path()).write_stdin("advance 5s").assert().success();
    assert_eq!(read(&directory, "get a").1, 4);
}

#[test]
fn remove_does_not_take_a_node_for_a_key() {
    let directory = after(&["put node2 x"]);
    assert_eq!(shell(directory.path(), &["remove", "node2"]).2, 2);
    assert_eq!(read(&directory, "get node2").0, "x\n");
}

#[test]
fn calls_side_by_side_take_turns() {
    let directory = after(&["put n 0"]);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| kvsim(directory.path()).args(["incr", "n"]).assert().success());
        }
    });
    assert_eq!(read(&directory, "get n").0, "4\n");
}

#[test]
fn directory_with_only_a_lock_has_no_cluster() {
    let directory = after(&[]);
    fs::create_dir(directory.path().join("d")).expect("a directory");
    fs::write(directory.path().join("d/LOCK"), "1\n").expect("a file");
    for _ in 0..2 {
        kvsim(directory.path()).env("KVSIM_DATA_DIR", "d").arg("count").assert().code(1);
    }
}

#[test]
fn slow_network_does_not_keep_a_directory_closed() {
    let directory = after(&["put apple red --latency 300ms"]);
    assert_eq!(read(&directory, "get apple --latency 300ms"), ("red\n".to_owned(), 0));
    let (reply, _) = read(&directory, "get apple --latency 300ms --format json");
    assert!(parsed(&reply)["virtual_us"].as_u64() >= Some(600_000), "{reply}");
}

#[test]
fn failed_read_of_mget_keeps_its_line() {
    let directory = after(&["fill 20"]);
    let keys: Vec<String> = (1..=20).map(|number| format!("key{number}")).collect();
    let mut arguments = vec!["mget", "--timeout", "1100us"];
    arguments.extend(keys.iter().map(String::as_str));
    let (output, errors, code) = shell(directory.path(), &arguments);

    assert_eq!((output.lines().count(), code), (20, 1), "{output}");
    for (key, line) in keys.iter().zip(output.lines()) {
        let has_failed = errors.contains(&format!(" {key}: "));
        assert_eq!(line, if has_failed { String::new() } else { key.replace("key", "value") });
    }
}

/// The result is longer than a pipe holds, so it is still being written when `get` starts.
#[test]
fn reader_of_a_result_can_use_the_directory() {
    let long_key = |number: u32| format!("{number:01000}");
    let pairs: Vec<String> = (0..200).map(|number| format!("{} x", long_key(number))).collect();
    let directory = after(&[]);
    kvsim(directory.path()).write_stdin(format!("mput {}", pairs.join(" "))).assert().success();

    for command in [&["keys"][..], &["dump", "-"]] {
        let mut writer = program(&directory, command).stdout(Stdio::piped()).spawn().expect("it");
        let mut lines = BufReader::new(writer.stdout.take().expect("a pipe")).lines();
        let first = lines.next().expect("a key").expect("text");
        assert_eq!(read(&directory, &format!("get {}", &first[..1_000])).0, "x\n");
        assert_eq!(lines.count(), 199);
        assert!(writer.wait().expect("its end").success());
    }
}

/// The input is longer than a pipe holds, so `load` is reading it when `get` starts.
#[test]
fn writer_of_a_load_can_use_the_directory() {
    let directory = after(&["put a 1"]);
    let mut commands = vec![&["load", "-"][..], &["-c", "load -"]];
    if cfg!(unix) {
        commands.push(&["load", "/dev/stdin"]);
    }
    for (number, command) in commands.into_iter().enumerate() {
        let mut load = program(&directory, command).stdin(Stdio::piped()).spawn().expect("it");
        let mut input = load.stdin.take().expect("a pipe");
        writeln!(input, "long\t{}", "x".repeat(200_000)).expect("a line");
        write!(input, "copy{number}\t{}", read(&directory, "get a").0).expect("a line");
        drop(input);
        assert!(load.wait().expect("its end").success());
        assert_eq!(read(&directory, &format!("get copy{number}")).0, "1\n");
    }
}

#[test]
fn endless_bad_input_is_refused() {
    let directory = after(&[]);
    let mut load = program(&directory, &["load", "-"]).stdin(Stdio::piped()).spawn().expect("it");
    let mut input = load.stdin.take().expect("a pipe");
    let written = (0..1_000).take_while(|_| input.write_all(&b"y\n".repeat(5_000)).is_ok()).count();
    assert!(written < 1_000);
    assert_eq!(load.wait().expect("its end").code(), Some(1));
}

/// Each holder stays for less time than a call waits, but together they stay longer.
#[test]
#[ignore = "slow"]
#[expect(clippy::disallowed_methods, reason = "what happens meanwhile is what is tried")]
fn call_waits_while_the_lock_changes_hands() {
    let directory = after(&["put a 1"]);
    let path = directory.path().join("kvsim-data");
    let lock = LockedDir::lock(&path).expect("the lock");
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(read(&directory, "get a").0, "1\n"));
        for pid in 1..=14 {
            std::thread::sleep(std::time::Duration::from_millis(500));
            // Releasing the lock would let the call in, so only act as a new holder.
            if cfg!(unix) {
                fs::write(path.join("LOCK"), format!("{pid}\n")).expect("a file");
            } else {
                break;
            }
        }
        drop(lock);
    });
}

#[cfg(unix)]
#[test]
#[ignore = "slow"]
#[expect(clippy::disallowed_methods, reason = "what happens meanwhile is what is tried")]
fn call_waits_longer_for_another_call_than_for_a_page() {
    use kvsim_core::storage::directory::LockHolder;

    let directory = after(&["put a 1"]);
    let hold = |holder| {
        LockedDir::lock_as(&directory.path().join("kvsim-data"), Some(holder)).expect("the lock")
    };
    let page = hold(LockHolder::Page);
    assert!(shell(directory.path(), &["get", "a"]).1.contains("is in use by a page (process "));
    drop(page);

    let call = hold(LockHolder::Call);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(read(&directory, "get a").0, "1\n"));
        std::thread::sleep(std::time::Duration::from_secs(7));

        // A waiter may read the time of LOCK before a hand-over, and its lines afterwards.
        let path = directory.path().join("kvsim-data/LOCK");
        let lock = fs::File::options().write(true).open(path).expect("LOCK");
        let taken = lock.metadata().and_then(|file| file.modified()).expect("its time");
        lock.set_len(0).and_then(|()| lock.set_modified(taken)).expect("an empty LOCK");
        std::thread::sleep(std::time::Duration::from_secs(1));
        drop(call);
    });
}

#[cfg(unix)]
#[test]
#[ignore = "slow"]
fn cities_go_through_a_pipeline_among_readers() {
    use std::sync::atomic::{AtomicBool, Ordering};

    let directory = after(&[]);
    let rows = crate::cities::cities().into_iter().map(|(key, value)| format!("{key}\t{value}\n"));
    let mut load = kvsim(directory.path());
    load.args(["load", "-"]).write_stdin(rows.collect::<String>()).assert().success();
    let count = read(&directory, "count");

    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                assert_eq!(read(&directory, "count"), count);
            }
        });
        let script =
            r#"set -eo pipefail; for _ in {1..20}; do "$0" dump - | cat | "$0" load -; done"#;
        let mut bash = Command::new("bash");
        bash.args(["-c", script, env!("CARGO_BIN_EXE_kvsim")]).current_dir(directory.path());
        let output = bash.env_remove("KVSIM_DATA_DIR").output();
        is_done.store(true, Ordering::Relaxed);
        assert!(output.as_ref().is_ok_and(|output| output.status.success()), "{output:?}");
    });
    assert_eq!(read(&directory, "count"), count);
}

#[test]
fn dump_can_be_piped_into_load() {
    let directory = after(&["fill 3"]);
    let (dump, _, _) = shell(directory.path(), &["dump", "-"]);
    let mut load = kvsim(directory.path());
    load.args(["load", "-", "--data-dir", "copy"]).write_stdin(dump).assert().success();
    assert_eq!(read(&directory, "get key3 --data-dir copy").0, "value3\n");
}
