//! Scripts in pipes: the output of quick commands is buffered.

use std::fs;
use std::io::{BufRead, BufReader, PipeWriter, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::cli::directory::on_directory;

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
    for flushing in ["fill 1", "count", &large] {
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

/// Nothing is flushed before the end, so the script does not notice its closed output.
#[test]
fn quick_commands_share_a_buffer() {
    let folder = tempfile::tempdir().unwrap();
    let script = "mput a 1 b 2; mget a b; begin; put a 3; commit; where a; clock; oops; put c 3";
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.current_dir(&folder).args(["--data-dir", "d", "-c", script]);
    command.stdout(closed_pipe()).output().unwrap();
    assert_eq!(on_directory(folder.path(), "get c -q", &[]).1, "3\n");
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
