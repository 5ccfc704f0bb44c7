//! The answers of a long script, which are printed in batches.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::time::Duration;

/// Answers are held back only while the next line is there already.
#[test]
fn pipe_gets_all_answers_before_the_script_waits() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.arg("--ephemeral").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().unwrap();
    let mut input = child.stdin.take().unwrap();
    let output = BufReader::new(child.stdout.take().unwrap());
    let (sender, answers) = std::sync::mpsc::channel();
    std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));

    let series = "get a -q\n".repeat(300);
    for end in ["", "# a comment\n", "\n", "get unfinished"] {
        input.write_all(format!("{series}get b -q; get c -q\n{end}").as_bytes()).unwrap();
        for _ in 0..302 {
            assert_eq!(answers.recv_timeout(Duration::from_secs(60)).as_deref(), Ok("(nil)"), "{end}");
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
    command.args(["--ephemeral", "-c", &("get a -q; ".repeat(300) + "get b --via nobody; get c -q")]);
    command.stdout(file.try_clone().unwrap()).stderr(file).status().unwrap();
    let both = fs::read_to_string(folder.path().join("both")).unwrap();
    let (before, after) = both.split_once("KV-E133").unwrap();
    assert!(before.matches("(nil)\n").count() == 300 && after.ends_with("(nil)\n"), "{both}");
}
