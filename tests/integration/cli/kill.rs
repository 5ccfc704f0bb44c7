//! Sends `kill -9` to the program. A killed first start leaves no partial state, a killed load
//! loses no acknowledged key, and time does not go back.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::io::{BufRead, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kvsim_core::types::rng::Rng;
use tempfile::TempDir;

use crate::cities::cities;
use crate::cli::directory::on_directory;
use crate::cli::exit::spawn;
use crate::cli::{kvsim, objects, parsed, text};

/// Every so many lines a value is large, so that a kill meets an append under way: the system
/// finishes a small write.
const LARGE_EVERY: usize = 500;
const LARGE: usize = 1 << 20;
const KILLS: usize = 5;

/// What a first start makes, in this order.
const MADE: [&str; 8] =
    ["d", "d/LOCK", "d/FORMAT.tmp", "d/node1", "d/node2", "d/node3", "d/FORMAT", "never"];

#[test]
fn expired_key_stays_expired_after_sigkill() {
    for wait in [
        "advance 3s",
        "pause node1; pause node2; pause node3; advance 3s",
        "step 2000",
        "kill node2; kill node3; get apple; get apple; get apple",
    ] {
        let killed = KilledSession::after(&format!("put apple red --ttl 2s; {wait}"));
        assert_eq!(killed.reopen().1, None, "{wait}");
    }
}

/// The last step is shorter than the time by which the saved clock leads.
#[test]
fn key_that_has_just_expired_stays_expired() {
    let killed = KilledSession::after("put apple red --ttl 10s; advance 9950ms; advance 90ms");
    assert_eq!(killed.reopen().1, None);
}

#[test]
fn skewed_timestamps_do_not_move_the_clock() {
    let skewed = "put apple red --ttl 30m; skew node3 +1h; put other 1 --via node3; advance 2s";
    assert_eq!(KilledSession::after(skewed).reopen(), (2, Some("red".to_owned())));
}

#[cfg(target_os = "linux")]
#[test]
fn clock_is_saved_on_a_full_disk() {
    let Some(disk) = crate::processes::world::SmallDisk::mount(1) else { return };
    let run = |commands: &str| {
        let mut command = kvsim(Path::new("."));
        command.arg("--data-dir").arg(disk.directory()).args(["-c", commands]);
        text(&command.output().expect("the program").stdout)
    };
    run("put apple red --ttl 5s");
    disk.fill();
    assert!(run("advance 10s; get apple -q").ends_with("(nil)\n"));
    disk.make_room();
    assert_eq!(run("get apple -q"), "(nil)\n");
}

/// Returns the output and the errors of `commands` in a session that cannot save its clock, because
/// a directory is in the way of the new file. `before` runs while it still can.
fn without_saving_the_clock(before: &str, commands: &str) -> (String, String) {
    let (folder, mut child) = session_after(before);
    fs::create_dir(folder.path().join("d/_CLOCK.tmp")).expect("a directory");
    writeln!(child.stdin.take().expect("its input"), "{commands}").expect("a line");
    let done = child.wait_with_output().expect("its end");
    (text(&done.stdout), text(&done.stderr))
}

/// A crash would set time back, and bring the key back.
#[test]
fn no_key_expires_while_the_clock_cannot_be_saved() {
    for (before, commands) in [
        ("put apple red --ttl 5s", "advance 10s; get apple"),
        ("put pear green", "advance 10s; put apple red --ttl 5ms; advance 9ms; get apple"),
        ("put apple red --ttl 5s; kill all", "advance 10s; restart all; get apple"),
    ] {
        let (output, said) = without_saving_the_clock(before, commands);
        assert!(!output.contains(r#""command":"get""#), "{commands}: {output}");
        assert!(output.contains("cannot sync the data directory (_CLOCK"), "{commands}: {said}");
    }
}

#[test]
fn keys_without_a_ttl_need_no_saved_clock() {
    let (output, said) = without_saving_the_clock("put apple red", "advance 10s; get apple");
    assert!(output.contains(r#""value":"red""#), "{output}{said}");
}

/// A wait may purge a key that expires during it, so the clock must not resume before its end.
#[test]
fn kill_during_a_wait_resumes_at_its_end() {
    let (folder, mut child) = waiting_session();
    child.kill().expect("a signal");
    child.wait().expect("its end");
    assert_eq!(KilledSession { folder }.reopen(), (1_000 * 3_600, None));
}

#[cfg(unix)]
#[test]
fn ctrl_c_during_a_wait_keeps_the_true_time() {
    let (folder, child) = waiting_session();
    assert_eq!(crate::cli::interrupt::interrupt(child).0, Some(libc::SIGINT));
    // Without the shutdown marker, the directory is as a kill right after Ctrl-C leaves it.
    fs::remove_file(folder.path().join("d/_CLOSED")).expect("a marker");
    assert_eq!(KilledSession { folder }.reopen().1.as_deref(), Some("red"));
}

/// Returns a session that has begun to wait for longer than `apple` lives.
fn waiting_session() -> (TempDir, Child) {
    let (folder, mut child) = session_after("put apple red --ttl 999h");
    let saved_clock = || fs::read(folder.path().join("d/_CLOCK")).expect("a clock");
    let before = saved_clock();
    writeln!(child.stdin.as_mut().expect("its input"), "advance 1000h").expect("a line");
    while saved_clock() == before {
        std::thread::yield_now();
    }
    (folder, child)
}

/// Returns a session on the directory `d` that has answered `commands`. The last command only marks
/// that, and never reaches the cluster, which could make it save its clock.
fn session_after(commands: &str) -> (TempDir, Child) {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let mut child = spawn(folder.path(), &["--data-dir", "d", "--format", "json"]);
    writeln!(child.stdin.as_mut().expect("its input"), "{commands}; timing off").expect("a line");
    let mut output = BufReader::new(child.stdout.as_mut().expect("its output")).lines();
    assert!(output.any(|line| parsed(&line.expect("text"))["command"] == "timing"));
    (folder, child)
}

/// The directory that a session has left when it was killed.
struct KilledSession {
    folder: TempDir,
}

impl KilledSession {
    fn after(commands: &str) -> KilledSession {
        let (folder, mut child) = session_after(commands);
        child.kill().expect("a signal");
        child.wait().expect("its end");
        KilledSession { folder }
    }

    /// Returns the seconds on the next session's clock, and its value of `apple`.
    fn reopen(&self) -> (u64, Option<String>) {
        let (code, output, said) =
            on_directory(self.folder.path(), "clock; get apple", &["--format", "json"]);
        assert_eq!(code, Some(0), "{said}");
        let replies = objects(output.as_bytes());
        let micros = replies[0]["virtual_us"].as_u64().expect("a time");
        (micros / 1_000_000, replies[1]["value"].as_str().map(str::to_owned))
    }
}

#[test]
#[ignore = "slow"]
fn first_start_is_atomic_under_sigkill() {
    let (mut anew, mut whole) = (0, 0);

    for kill in 0..3 * MADE.len() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let mut child = Command::new(env!("CARGO_BIN_EXE_kvsim"))
            .current_dir(folder.path())
            .args(["run", "-", "--data-dir", "d"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program");

        let until = folder.path().join(MADE[kill % MADE.len()]);
        let mut turns = 0;
        // The last never comes: that start has ended when it is killed.
        while !until.exists() && turns < 200_000 {
            turns += 1;
        }
        for turn in 0..(kill / MADE.len()) * 50_000 {
            std::hint::black_box(turn);
        }
        child.kill().expect("a kill");
        child.wait().expect("an end");

        let (code, out, said) = on_directory(folder.path(), "nodes; put a 1; check", &[]);
        assert_eq!(code, Some(0), "killed after {}: {out}{said}", until.display());
        assert!(said.contains("Simulating 3 nodes"), "{said}");
        *(if said.contains("3 nodes in d ") { &mut anew } else { &mut whole }) += 1;

        let (code, out, said) = on_directory(folder.path(), "get a -q", &[]);
        assert_eq!((code, out.as_str()), (Some(0), "1\n"), "{said}");
        assert!(said.contains("3 nodes, restored"), "{said}");
        assert!(said.contains("is saved in d.\n"), "{said}");
    }

    // Which of the two a kill leaves is the machine's choice; the tests of the directory end its
    // start at every step.
    eprintln!("{anew} starts begun anew, {whole} found whole");
}

#[test]
#[ignore = "slow"]
fn acknowledged_load_survives_sigkill() {
    let cities = cities();
    let cities: Vec<(&str, &str)> =
        cities.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect();
    let folder = tempfile::tempdir().expect("a temporary directory");
    write_lines(
        &folder.path().join("first.tsv"),
        cities.iter().map(|(key, value)| (*key, (*value).to_owned())),
    );
    let (code, out, said) = on_directory(folder.path(), "load first.tsv; check", &[]);
    assert_eq!(code, Some(0), "{out}{said}");

    let mut expected: BTreeMap<&str, Vec<String>> =
        cities.iter().map(|(key, value)| (*key, vec![short(value)])).collect();
    let mut torn = 0;
    let mut rng = Rng::from_seed(1);
    for kill in 0..KILLS {
        let values: Vec<(&str, String)> =
            (0..).zip(&cities).map(|(at, city)| new_value(kill, at, city)).collect();
        write_lines(&folder.path().join("next.tsv"), values.iter().cloned());
        let acknowledged =
            load_and_kill(folder.path(), rng.below(10) as usize, rng.below(3_000_000));
        for (at, (key, value)) in values.iter().enumerate() {
            let possible = expected.get_mut(key).expect("a city");
            if at < acknowledged {
                possible.clear();
            }
            possible.push(short(value));
        }
        torn += usize::from(reopen_and_compare(folder.path(), &mut expected));
    }
    // Where a kill meets an append is the machine's choice; the tests of the log tear one at every
    // byte.
    eprintln!("{torn} of {KILLS} kills met an append under way");
}

/// Loads `next.tsv` and kills the program after some of its lines were read and then some turns of
/// a loop. Returns how many lines of the file were acknowledged.
fn load_and_kill(folder: &Path, lines: usize, turns: u64) -> usize {
    let mut child = Command::new(env!("CARGO_BIN_EXE_kvsim"))
        .current_dir(folder)
        .args(["-c", "load next.tsv --overwrite"])
        .args(["--data-dir", "d", "--format", "json", "--max-value", "2MiB"])
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program");
    let notes =
        BufReader::new(child.stderr.take().expect("its notes")).lines().map_while(Result::ok);
    let mut output = notes.filter(|line| line.ends_with('}'));
    let mut acknowledged = 0;
    for line in output.by_ref().take(lines) {
        acknowledged = keys(&line);
    }
    for turn in 0..turns {
        std::hint::black_box(turn);
    }
    child.kill().expect("a kill");
    child.wait().expect("an end");
    // What it had said before it was killed counts too, up to a line it did not finish.
    for line in output {
        acknowledged = keys(&line);
    }
    acknowledged
}

fn keys(line: &str) -> usize {
    let loaded = parsed(line);
    assert_eq!(loaded["done"], false, "{line}");
    usize::try_from(loaded["lines"].as_u64().expect("a count")).expect("a small count")
}

/// Compares every key with what it may be, which is then what it is. Returns whether a torn record
/// was reported.
fn reopen_and_compare(folder: &Path, expected: &mut BTreeMap<&str, Vec<String>>) -> bool {
    let mut script = String::new();
    for key in expected.keys() {
        writeln!(script, "get {key} -q").expect("text");
    }
    script.push_str("check\n");
    fs::write(folder.join("compare.kvsim"), script).expect("a script");
    let args =
        ["run", "compare.kvsim", "--data-dir", "d", "--format", "json", "--max-value", "2MiB"];
    let output = kvsim(folder).args(args).output().expect("the program");
    let said = text(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{said}");
    let stdout = text(&output.stdout);
    let mut lines = stdout.lines();
    for (key, possible) in expected.iter_mut() {
        let found = parsed(lines.next().expect("a line a key"));
        assert_eq!(found["key"], *key);
        let value = short(found["value"].as_str().unwrap_or("(nil)"));
        assert!(possible.contains(&value), "{key} is {value}, should be one of {possible:?}");
        *possible = vec![value];
    }
    assert_eq!(
        parsed(lines.next().expect("the check"))["violations"].as_array().map(Vec::len),
        Some(0)
    );
    said.contains("dropped an incomplete")
}

fn new_value<'a>(kill: usize, at: usize, (key, value): &(&'a str, &str)) -> (&'a str, String) {
    let mut value = format!("{value} after kill {kill}");
    if at.is_multiple_of(LARGE_EVERY) {
        value.push_str(&"x".repeat(LARGE));
    }
    (key, value)
}

/// Enough of a value to know it by: how it begins, and how long it is.
fn short(value: &str) -> String {
    format!("{}.. {} bytes", value.chars().take(60).collect::<String>(), value.len())
}

fn write_lines<'a>(path: &Path, lines: impl Iterator<Item = (&'a str, String)>) {
    let text: String = lines.fold(String::new(), |mut text, (key, value)| {
        writeln!(text, "{key}\t{value}").expect("text");
        text
    });
    fs::write(path, text).expect("a file");
}
