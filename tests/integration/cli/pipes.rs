//! Scripts in pipes: output is buffered, and a timer syncs the data directory.

use std::fs;
use std::io::{BufRead, BufReader, PipeWriter, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Output is buffered only while more input is waiting.
#[test]
fn pipe_gets_all_answers_before_the_script_waits() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.arg("--ephemeral").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let (sender, answers) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
    });

    let series = "get a -q\n".repeat(300);
    for end in ["", "# a comment\n", "\n", "get unfinished"] {
        input.write_all(format!("{series}get b -q; get c -q\n{end}").as_bytes()).unwrap();
        for _ in 0..302 {
            assert_eq!(
                answers.recv_timeout(Duration::from_secs(60)).as_deref(),
                Ok("(nil)"),
                "{end}"
            );
        }
    }
    drop(input);
    assert!(child.wait().unwrap().success());
}

#[test]
fn answers_and_errors_keep_their_order_in_one_file() {
    let folder = tempfile::tempdir().unwrap();
    let file = fs::File::create(folder.path().join("both")).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args([
        "--ephemeral",
        "-c",
        &("get a -q; ".repeat(300) + "get b --via nobody; get c -q"),
    ]);
    command.stdout(file.try_clone().unwrap()).stderr(file).status().unwrap();
    let both = fs::read_to_string(folder.path().join("both")).unwrap();
    let (before, after) = both.split_once("KV-E133").unwrap();
    assert!(before.matches("(nil)\n").count() == 300, "{both}");
    assert!(after.ends_with("(nil)\n"), "{both}");
}

/// A script notices a closed output when it flushes, so the stored keys show where that was.
#[test]
fn slow_command_or_full_buffer_flushes() {
    let large = format!("put large {}{}", "x".repeat(1_000), "; get large -q".repeat(100));
    for flushing in ["fill 1", "mput c 3 d 4", &large] {
        let folder = tempfile::tempdir().unwrap();
        let kvsim = |script: &str| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
            command.arg("--data-dir").arg(folder.path()).args(["-c", script]).stderr(Stdio::null());
            command
        };
        kvsim(&format!("put a 1; put b 2; {flushing}; put c 3"))
            .stdout(closed_pipe())
            .status()
            .unwrap();
        assert_eq!(kvsim("get b -q; get c -q").output().unwrap().stdout, b"2\n(nil)\n");
    }
}

#[test]
fn closed_output_is_reported_unless_the_data_is_in_memory() {
    let is_reported = |flags: &[&str]| {
        let folder = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
        command.args(flags).args(["-c", "put a 1; put b 2"]).current_dir(&folder);
        let output = command.stdout(closed_pipe()).output().unwrap();
        let notes = String::from_utf8(output.stderr).unwrap();
        assert!(output.status.success(), "{notes}");
        notes.contains("standard output was closed. No further command has run")
    };
    assert!(!is_reported(&["--ephemeral"]));
    assert!(is_reported(&["--data-dir", "data"]));
    #[cfg(unix)]
    assert!(is_reported(&["--engine", "kvsim", "--timeout", "10s"]));
}

/// Returns a pipe whose reader has gone.
fn closed_pipe() -> PipeWriter {
    let (_, closed) = std::io::pipe().expect("a pipe");
    // A process that another test is starting may hold the other end for a moment.
    while (&closed).write(b"?").is_ok() {}
    closed
}

/// The timer opens a log by its name, so it fails once the file is gone. The node keeps its handle,
/// and notices nothing.
#[cfg(unix)]
#[test]
fn failed_sync_of_the_timer_ends_a_script_with_bail() {
    let folder = tempfile::tempdir().unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(["--nodes", "1", "--bail", "--data-dir"]).arg(folder.path());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut input = child.stdin.take().unwrap();
    let mut answers = BufReader::new(child.stdout.take().unwrap()).lines().map_while(Result::ok);

    input.write_all(b"fill 20\ncount\n").unwrap();
    answers.find(|line| line.starts_with("20 keys")).unwrap();
    fs::remove_file(folder.path().join("node1/00000000000000000001.wal")).unwrap();
    input.write_all(b"put a 1\n").unwrap();
    // No virtual time passes, so only the timer can end this.
    let is_running = |_: &u32| {
        input.write_all(b"count\n").is_ok() && answers.any(|line| line.starts_with("21 keys"))
    };
    assert!((0..1_000_000).take_while(is_running).count() < 1_000_000);

    let output = child.wait_with_output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1), "{errors}");
    assert!(errors.contains("KV-E121"), "{errors}");
}
