//! The prompt in a terminal, as a person meets it: TAB, Ctrl-C, Ctrl-D, history, paste, the
//! walkthrough.

#![cfg(unix)]
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use expectrl::process::unix::WaitStatus;
use expectrl::session::OsSession;
use expectrl::{Eof, Expect, Regex, Session};

const PROMPT: &str = "kvsim> ";
const CTRL_C: &str = "\x03";
const CTRL_D: &str = "\x04";
const RIGHT: &str = "\x1b[C";
const RED: &str = "\x1b[31m";
const DIM: &str = "\x1b[2m";
/// Between two chapters of the walkthrough.
const MORE: &str = "[Enter: next, b: back, l: list, or a number; q: end] ";

/// The prompt in `folder`, which also keeps its history.
fn start(folder: &Path, arguments: &[&str]) -> OsSession {
    let mut terminal = spawn(folder, arguments);
    see(&mut terminal, PROMPT);
    terminal
}

/// The program on a terminal, its temporary files in `folder` too.
fn spawn(folder: &Path, arguments: &[&str]) -> OsSession {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(arguments);
    on_terminal(folder, command)
}

/// The prompt of a cluster in memory, on a terminal of this type and without `NO_COLOR`.
fn start_in_colour(folder: &Path, term: &str) -> OsSession {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.arg("--ephemeral").env("TERM", term);
    for name in ["NO_COLOR", "CLICOLOR", "CLICOLOR_FORCE", "CI"] {
        command.env_remove(name);
    }
    let mut terminal = in_folder(folder, command);
    see(&mut terminal, PROMPT);
    terminal
}

fn on_terminal(folder: &Path, mut command: Command) -> OsSession {
    command.env("TERM", "xterm").env("NO_COLOR", "1");
    in_folder(folder, command)
}

fn in_folder(folder: &Path, mut command: Command) -> OsSession {
    command.current_dir(folder).env_remove("KVSIM_DATA_DIR");
    command.env("XDG_STATE_HOME", folder).env("TMPDIR", folder);
    let mut terminal = Session::spawn(command).expect("a terminal");
    // Only a test that fails waits so long.
    terminal.set_expect_timeout(Some(Duration::from_secs(30)));
    terminal
}

/// Waits until `text` is on the screen, behind what was seen before. The editor draws the prompt
/// anew as one types: a prompt says that a command is done only once its answer was seen.
#[track_caller]
fn see(terminal: &mut OsSession, text: &str) {
    if let Err(error) = terminal.expect(text) {
        panic!("{text:?} does not come: {error}");
    }
}

/// What was printed until the program ended, and its exit code, or minus the signal that ended it.
fn rest_of(mut terminal: OsSession) -> (String, i32) {
    let rest = terminal.expect(Eof).expect("the end");
    let rest = String::from_utf8_lossy(rest.as_bytes()).into_owned();
    match terminal.get_process().wait().expect("its end") {
        WaitStatus::Exited(_, code) => (rest, code),
        WaitStatus::Signaled(_, signal, _) => (rest, -(signal as i32)),
        other => panic!("{other:?}"),
    }
}

/// Whether a benchmark's scratch directory is in `folder`.
fn has_scratch(folder: &Path) -> bool {
    let names =
        fs::read_dir(folder).expect("the folder").map(|entry| entry.expect("an entry").file_name());
    names.into_iter().any(|name| name.to_string_lossy().starts_with("kvsim-benchmark-"))
}

fn leave(mut terminal: OsSession) -> i32 {
    terminal.send(CTRL_D).expect("a key");
    end_of(terminal)
}

/// The exit code.
fn end_of(terminal: OsSession) -> i32 {
    rest_of(terminal).1
}

fn temporary() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

#[test]
fn first_ring_change_is_explained_once() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("fill 100; addnode node4; removenode node2; exit\r").expect("keys");
    let (output, _) = rest_of(terminal);
    assert_eq!(output.matches("tip: `help vnode` explains").count(), 1, "{output}");
}

#[test]
fn usage_error_has_no_code_on_a_terminal() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("put a; kill node9; exit\r").expect("keys");
    let (output, _) = rest_of(terminal);
    assert!(output.contains("error: `put` needs VALUE"), "{output}");
    assert!(output.contains("error[KV-E133]: "), "{output}");

    let (output, _) = rest_of(spawn(folder.path(), &["--nodes", "many"]));
    assert!(output.starts_with("error: invalid value"), "{output}");
}

#[test]
fn first_put_is_explained_once() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("put apple red; put apple green; exit\r").expect("keys");
    let (output, _) = rest_of(terminal);
    assert_eq!(
        output.matches("tip: node2 is the first of this key's 3 replicas").count(),
        1,
        "{output}"
    );
}

#[test]
fn tab_completes_commands_nodes_and_keys() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);

    terminal.send("pu\tbanana 1\r").expect("keys");
    see(&mut terminal, "PUT banana = 1");
    see(&mut terminal, PROMPT);

    terminal.send("get b\t\r").expect("keys");
    see(&mut terminal, "Read from node1 (cache miss) and node2 in ");
    see(&mut terminal, PROMPT);

    terminal.send("addn\t\t\r").expect("keys");
    see(&mut terminal, "Node added: node4");
    see(&mut terminal, PROMPT);

    terminal.send("get banana --cons\tal\t\r").expect("keys");
    see(&mut terminal, "Read from node1 (cache hit), node3 and node2 in ");
    see(&mut terminal, PROMPT);

    assert_eq!(leave(terminal), 0);
}

#[test]
fn tab_completes_settings_values_and_terms() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("config sy\tal\t\r").expect("keys");
    see(&mut terminal, "A node syncs its log before it acknowledges a write");
    terminal.send("help majo\t\r").expect("keys");
    see(&mut terminal, "A quorum is a majority");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

/// Types `keys`, and returns what the terminal has received before `text`.
#[track_caller]
fn shown_before(terminal: &mut OsSession, keys: &str, text: &str) -> String {
    terminal.send(keys).expect("keys");
    let found = terminal.expect(text).expect(text);
    String::from_utf8_lossy(found.before()).into_owned()
}

#[test]
fn unknown_command_turns_red() {
    let folder = temporary();
    let mut terminal = start_in_colour(folder.path(), "xterm");
    let shown = shown_before(&mut terminal, "count; gex", &format!("count; {RED}gex\x1b[0m"));
    assert!(!shown.contains(RED), "{shown:?}");

    // Backspace makes it the start of a command again.
    let shown = shown_before(&mut terminal, "\x7ft a\r", "(nil)");
    assert!(!shown.contains(RED), "{shown:?}");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn homework_with_a_wrong_exercise_gets_two_of_three() {
    let folder = temporary();
    let chapters = [("One", "nodes_down = 1"), ("Two", "writes = 1"), ("Three", "nodes = 4")]
        .map(|(title, goal)| format!("# chapter: {title}\n# exercise: {goal}\n# goal: {goal}\n"));
    fs::write(folder.path().join("hw.kvsim"), chapters.concat()).expect("a lesson");

    let mut terminal = spawn(folder.path(), &["lesson", "hw.kvsim"]);
    see(&mut terminal, "lesson> ");
    for (line, reply) in [
        ("kill node1", "=> Solved."),
        ("next", "Lesson 2 of 3"),
        ("get a", "(nil)"),
        ("next", "[end of the lesson"),
        ("next", "Lesson 3 of 3"),
        ("addnode node4", "`save NAME.kvsim` keeps your answers"),
        ("save mine.kvsim", "can grade"),
    ] {
        shown_before(&mut terminal, &format!("{line}\r"), reply);
        see(&mut terminal, "lesson> ");
    }
    assert_eq!(leave(terminal), 0);

    let (grades, code) =
        rest_of(spawn(folder.path(), &["lesson", "hw.kvsim", "--answer=mine.kvsim"]));
    assert!(grades.contains("Solved 2 of 3") && grades.contains("Not solved: writes"), "{grades}");
    assert_eq!(code, 1);
}

const HANDOUT: &str = "# Handout\n# question: Which?\n# choice: This\n# choice: That\n\
                       # exercise: Kill one.\n# goal: nodes_down = 1\n";

#[test]
fn handout_survives_a_kill_and_refuses_a_second_session() {
    for (arguments, name) in [
        (&["lesson", "week/hw.kvsim"][..], "hw.answers.kvsim"),
        (&["lesson", "week/hw.kvsim", "--save", "ann.kvsim"], "ann.kvsim"),
    ] {
        let folder = temporary();
        fs::create_dir(folder.path().join("week")).expect("a folder");
        fs::write(folder.path().join("week/hw.kvsim"), HANDOUT).expect("a handout");
        let mut terminal = spawn(folder.path(), arguments);
        see(&mut terminal, &format!("Your answers are saved in {name}"));
        see(&mut terminal, "lesson> ");
        shown_before(&mut terminal, "b\r", "[task 2 of 2");

        let (refusal, code) = rest_of(spawn(folder.path(), arguments));
        assert!(code == 1 && refusal.contains("another kvsim has it open"), "{refusal}");
        terminal.get_process_mut().kill(expectrl::process::unix::Signal::SIGKILL).expect("a kill");
        terminal.get_process().wait().expect("its end");

        let mut terminal = spawn(folder.path(), arguments);
        see(&mut terminal, "1  answered b    Which?");
        see(&mut terminal, "lesson> ");
        shown_before(&mut terminal, "kill node1\r", "Hand in that");
        see(&mut terminal, "lesson> ");
        assert_eq!(leave(terminal), 0);
        let (grade, code) =
            rest_of(spawn(folder.path(), &["lesson", "week/hw.kvsim", "--answer", name]));
        assert!(code == 0 && grade.contains("(b): Which?"), "{grade}");
    }
}

#[test]
fn handout_at_the_prompt_follows_its_flags() {
    for (arguments, expected) in [
        (&["--data-dir", "data"][..], &["hw.answers.kvsim"][..]),
        (&["--ephemeral"], &[]),
        (&["--ephemeral", "--save", "ann.kvsim"], &["ann.kvsim"]),
    ] {
        let folder = temporary();
        fs::write(folder.path().join("hw.kvsim"), HANDOUT).expect("a handout");
        let mut terminal = start(folder.path(), arguments);
        shown_before(&mut terminal, "lesson hw.kvsim; b; leave; put a 1\r", "Acknowledged");
        see(&mut terminal, PROMPT);
        assert_eq!(leave(terminal), 0);

        let has_choice = |name: &&str| {
            fs::read_to_string(folder.path().join(name)).is_ok_and(|it| it.contains("b  # That"))
        };
        let files: Vec<_> =
            ["hw.answers.kvsim", "ann.kvsim"].into_iter().filter(has_choice).collect();
        assert_eq!(files, expected);
    }
}

#[test]
fn handout_warns_of_a_folder_that_cannot_be_written() {
    let folder = temporary();
    fs::write(folder.path().join("hw.kvsim"), HANDOUT).expect("a handout");
    let mut terminal = spawn(folder.path(), &["lesson", "hw.kvsim", "--save", "usb/ann.kvsim"]);
    see(&mut terminal, "warning: your answers are not being saved in usb/ann.kvsim");
    see(&mut terminal, "lesson> ");
    fs::create_dir(folder.path().join("usb")).expect("a folder");
    shown_before(&mut terminal, "b\r", "Your answers are saved in usb/ann.kvsim");
    let answers = fs::read_to_string(folder.path().join("usb/ann.kvsim")).expect("the answers");
    assert!(answers.contains("b  # That"), "{answers}");
}

#[test]
fn words_of_a_lesson_are_known() {
    let folder = temporary();
    let mut terminal = start_in_colour(folder.path(), "xterm");
    shown_before(&mut terminal, "lesson 1\r", "lesson> ");
    let mut shown = shown_before(&mut terminal, "Nowhere, it stays on node1\r", "Remove one node");
    shown += &shown_before(&mut terminal, "hint\r", "Go clockwise");
    shown += &shown_before(&mut terminal, "leav\t\r", "You have left the lesson.");
    assert!(!shown.contains(RED), "{shown:?}");

    shown_before(&mut terminal, "hint\r", &format!("{RED}hint"));
    see(&mut terminal, "unknown command");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn only_right_arrow_accepts_a_suggestion() {
    let folder = temporary();
    let mut terminal = start_in_colour(folder.path(), "xterm");
    shown_before(&mut terminal, "incr visits 10\r", "PUT visits = 10");
    shown_before(&mut terminal, "incr v", &format!("incr v{DIM}isits 10"));
    shown_before(&mut terminal, &format!("{RIGHT}\r"), "PUT visits = 20");
    shown_before(&mut terminal, "incr visits", &format!("incr visits{DIM} 10"));
    shown_before(&mut terminal, "\r", "PUT visits = 21");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn unsuitable_lines_are_not_suggested() {
    let long = format!("count; put a {}", "x".repeat(300));
    for line in ["countt", "count\\nput a 1", "count; put a \x1b[2J", &long] {
        let folder = temporary();
        fs::create_dir(folder.path().join("kvsim")).expect("a directory");
        fs::write(folder.path().join("kvsim/history"), format!("#V2\n{line}\n")).expect("a file");
        let mut terminal = start_in_colour(folder.path(), "xterm");
        let shown = shown_before(&mut terminal, "count\r", "0 keys");
        assert!(!shown.contains(DIM), "{shown:?}");
        see(&mut terminal, PROMPT);
        assert_eq!(leave(terminal), 0);
    }
}

/// A suggestion would look like typed text.
#[test]
fn no_marks_or_suggestions_without_colour() {
    let folders = [temporary(), temporary()];
    let no_color = start(folders[0].path(), &["--ephemeral"]);
    for mut terminal in [no_color, start_in_colour(folders[1].path(), "dumb")] {
        shown_before(&mut terminal, "incr visits 10\r", "PUT visits = 10");
        let shown = shown_before(&mut terminal, "incr v\rgex\r", "unknown command");
        assert!(!shown.contains("its 10") && !shown.contains(RED), "{shown:?}");
        see(&mut terminal, PROMPT);
        assert_eq!(leave(terminal), 0);
    }
}

#[test]
fn long_advance_shows_progress() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("put a 1 --ttl 1000h\r").expect("keys");
    see(&mut terminal, "try a short TTL");
    see(&mut terminal, PROMPT);
    terminal.send("advance 1000h\r").expect("keys");
    see(&mut terminal, " s of 3,600,000.000 s, about ");
    // In the last column, the echo of Ctrl-C would wrap, and the bar would stay on the screen.
    let rest_of_bar = terminal.expect("\x1b[2K").expect("the next bar");
    assert!(rest_of_bar.before().ends_with(b"\r\r"), "{rest_of_bar:?}");
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, "`advance` stopped");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn help_wraps_to_terminal_width() {
    let mut command = Command::new("sh");
    // The terminal gets its default size just after the shell has started, so the shell waits for a
    // line.
    command.args([
        "-c",
        "read go; stty cols 50 rows 24; exec \"$0\" --help",
        env!("CARGO_BIN_EXE_kvsim"),
    ]);
    let directory = temporary();
    let mut terminal = on_terminal(directory.path(), command);
    terminal.send("\n").expect("a key");
    let (help, _) = rest_of(terminal);
    assert!(help.contains("--nodes"), "{help}");
    assert!(help.lines().all(|line| line.len() <= 50), "{help}");
}

#[test]
fn non_utf8_line_is_dropped() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send(b"put a caf\xe9 ; put b 2\r").expect("keys");
    see(&mut terminal, "not UTF-8");
    see(&mut terminal, PROMPT);
    terminal.send("count\r").expect("keys");
    see(&mut terminal, "0 keys");
    see(&mut terminal, PROMPT);
    terminal.send(CTRL_D).expect("a key");
    assert_eq!(end_of(terminal), 0);
}

#[test]
fn ctrl_c_clears_line_ctrl_d_exits() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--data-dir", "d"]);
    terminal.send("put a 1").expect("keys");
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, PROMPT);
    terminal.send("count\r").expect("keys");
    see(&mut terminal, "0 keys");
    see(&mut terminal, PROMPT);
    terminal.send(CTRL_D).expect("a key");
    see(&mut terminal, "The data is saved in d.");
    assert_eq!(end_of(terminal), 0);
}

/// Ctrl-C discards the rest of the line, which has the second half of the transfer.
#[test]
fn ctrl_c_spoils_the_transaction() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("begin; incr ann -10; advance 1000h; incr bob 10\r").expect("keys");
    see(&mut terminal, "PUT ann = -10");
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, "kvsim t1!> ");
    terminal.send("commit\r").expect("keys");
    see(&mut terminal, "t1 is aborted because Ctrl-C stopped");
    see(&mut terminal, "`begin; incr ann");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn ctrl_c_stops_running_command() {
    let folder = temporary();
    let lines: String = (0..100_000).map(|n| format!("key{n}\tvalue {n}\n")).collect();
    fs::write(folder.path().join("data.tsv"), lines).expect("a file");
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("load data.tsv; put after 1\r").expect("keys");

    // The bar of the puts. That of the check before them counts in steps of 2,000.
    see(&mut terminal, ",500 of 100,000");
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, "`load` stopped after line ");
    see(&mut terminal, " keys were loaded");
    see(&mut terminal, PROMPT);
    terminal.send("exists after; check\r").expect("keys");
    see(&mut terminal, "false");
    see(&mut terminal, "Every checked invariant holds");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

/// The `load` waits for a pipe that nobody has opened for writing.
#[test]
fn command_without_a_bar_shows_a_spinner() {
    let folder = temporary();
    let pipe = folder.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo").success());
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("load pipe\r").expect("keys");
    see(&mut terminal, " load: ");
    fs::write(pipe, "apple\tred\n").expect("a reader");
    see(&mut terminal, "Loaded 1 key");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn history_persists_across_sessions() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &[]);
    for (line, answer) in [
        ("put first 1\r", "PUT first = 1"),
        (" put secret 2\r", "PUT secret = 2"),
        ("history\r", "1  put first 1"),
    ] {
        terminal.send(line).expect("keys");
        see(&mut terminal, answer);
    }

    see(&mut terminal, "2  history");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);

    let mut terminal = start(folder.path(), &[]);
    terminal.send("\x1b[A\x1b[A\r").expect("keys");
    see(&mut terminal, "PUT first = 1");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);

    let kept = fs::read_to_string(folder.path().join("kvsim/history")).expect("the history");
    assert!(kept.contains("put first 1"), "{kept}");
    assert!(!kept.contains("secret"), "{kept}");
}

#[test]
fn history_survives_a_byte_that_is_not_utf8() {
    let folder = temporary();
    let file = folder.path().join("kvsim/history");
    fs::create_dir(folder.path().join("kvsim")).expect("a directory");
    fs::write(&file, b"#V2\nput caf\xe9 1\nget cafe\n").expect("a file");
    let mut terminal = start(folder.path(), &[]);
    terminal.send("history\r").expect("keys");
    see(&mut terminal, "2  get cafe");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
    assert!(fs::read_to_string(file).expect("the history").contains(" 1\nget cafe\nhistory\n"));
}

#[test]
fn unwritable_history_is_reported() {
    let folder = temporary();
    fs::create_dir_all(folder.path().join("kvsim/history")).expect("a directory in its place");
    let mut terminal = start(folder.path(), &[]);
    terminal.send("count\r").expect("keys");
    see(&mut terminal, "the command history cannot be saved");
    see(&mut terminal, "0 keys");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn ephemeral_prompt_leaves_no_file() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("put token secret\r").expect("keys");
    see(&mut terminal, "PUT token = secret");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
    assert_eq!(fs::read_dir(folder.path()).expect("the folder").count(), 0);
}

#[test]
fn dump_to_the_terminal_is_escaped() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("put a \"\\x1b[2J\"; dump -\r").expect("keys");
    see(&mut terminal, "a\t\\x1b[2J");
    see(&mut terminal, "Dumped 1 key");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn bracketed_paste_runs_each_line() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("\x1b[200~put a 1\nput b \"two\nlines\"\ncount\n\x1b[201~\r").expect("keys");
    see(&mut terminal, "PUT a = 1");
    see(&mut terminal, "PUT b = two\\nlines");
    see(&mut terminal, "2 keys");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

/// A program sends lines this way, and so does a terminal without bracketed paste.
#[test]
fn unbracketed_paste_runs_each_line() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal
        .send("put a 1\rput b \"two\rlines\"\rclear --data\ry\rput c 3\rcount\r")
        .expect("keys");
    for answer in ["PUT a = 1", "PUT b = two\\nlines", "Deleted 2 keys", "PUT c = 3", "1 key"] {
        see(&mut terminal, answer);
    }
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn pasted_transcript_runs_only_commands() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    let session = "kvsim> put a 1\n[node2] PUT a = 1\na quote (\") is not closed\n\
                   kvsim> count\n1 key\nkvsim> put b 2";
    terminal.send(format!("\x1b[200~{session}\x1b[201~\r")).expect("keys");
    see(&mut terminal, "PUT b = 2");
    see(&mut terminal, PROMPT);
    terminal.send("count\r").expect("keys");
    see(&mut terminal, "2 keys");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn typeahead_runs_after_command() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("demo 3\r").expect("keys");
    see(&mut terminal, "--- 3 of 10: ");
    terminal.send("put a 1\rcount\r").expect("keys");
    see(&mut terminal, "PUT a = 1");
    see(&mut terminal, "1 key");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

/// Covers pasted lines, lines that the editor has buffered, and lines that it has not read yet.
#[test]
fn ctrl_c_discards_queued_lines() {
    let folder = temporary();

    let mut terminal = start(folder.path(), &["--ephemeral"]);
    for lines in [
        "clock; advance 1000h\rput a 1\rput b 2\r",
        "\x1b[200~clock; advance 1000h\nput a 1\nput b 2\n\x1b[201~\r",
    ] {
        terminal.send(lines).expect("keys");
        see(&mut terminal, "event hash");
        terminal.send("put c 3\r").expect("keys");
        terminal.send(CTRL_C).expect("a key");
        // "Stopped before ..." if `advance` has not begun yet, otherwise "`advance` stopped ...".
        see(&mut terminal, "topped ");
        see(&mut terminal, PROMPT);
        terminal.send("count\r").expect("keys");
        see(&mut terminal, "0 keys");
        see(&mut terminal, PROMPT);
    }

    // A question is a part of the command that asks it.
    terminal.send("\x1b[200~clear --data\nput a 1\n\x1b[201~\r").expect("keys");
    see(&mut terminal, "[y/N] ");
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, "Stopped before the rest of the line");
    see(&mut terminal, PROMPT);
    terminal.send("history\r").expect("keys");
    see(&mut terminal, "  clock; advance 1000h");
    see(&mut terminal, PROMPT);
    terminal.send("count\r").expect("keys");
    see(&mut terminal, "0 keys");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn clear_data_requires_confirmation() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("put a 1\r").expect("keys");
    see(&mut terminal, "PUT a = 1");
    see(&mut terminal, PROMPT);

    for (answer, told, left) in [
        ("n\r", "Nothing was changed", "1 key"),
        (CTRL_C, "Nothing was changed", "1 key"),
        ("y\r", "Deleted 1 key", "0 keys"),
    ] {
        terminal.send("clear --data\r").expect("keys");
        see(&mut terminal, "[y/N] ");
        terminal.send(answer).expect("keys");
        see(&mut terminal, told);
        see(&mut terminal, PROMPT);
        terminal.send("count\r").expect("keys");
        see(&mut terminal, left);
        see(&mut terminal, PROMPT);
    }

    assert_eq!(leave(terminal), 0);
}

#[test]
fn goto_and_reset_ask_in_a_data_directory() {
    let folder = temporary();

    let mut terminal = start(folder.path(), &[]);
    for (typed, shown) in [
        ("put a 1; put b 1; put c 1; advance 1s; goto 500ms", "this also changes the data in"),
        ("goto 7ms", "Undo 4 commands? This also changes the data in ./kvsim-data. [y/N] "),
        ("n", "Nothing was changed"),
        ("goto 7ms", "[y/N] "),
        ("y", "undone: put c 1"),
        ("goto 1s", "which `redo` would bring back. Continue? [y/N] "),
        ("n", "Nothing was changed"),
        ("redo; count", "3 keys"),
        ("reset", "cannot be undone. [y/N] "),
        ("y", "Started a new cluster"),
        ("count", "0 keys"),
    ] {
        terminal.send(format!("{typed}\r")).expect("keys");
        see(&mut terminal, shown);
        if !shown.ends_with("[y/N] ") {
            see(&mut terminal, PROMPT);
        }
    }

    assert_eq!(leave(terminal), 0);
}

/// Runs the program to its end on a terminal of this width. Returns what it has printed, and its
/// exit code.
fn in_columns(folder: &Path, columns: &str, arguments: &[&str]) -> (String, i32) {
    let mut command = Command::new("sh");
    // The terminal gets a size of its own while the shell starts: it waits for that.
    let resized = format!("read -r go && stty cols {columns} && exec \"$0\" \"$@\"");
    command.args(["-c", &resized, env!("CARGO_BIN_EXE_kvsim")]).args(arguments);
    let mut terminal = on_terminal(folder, command);
    terminal.send("\r").expect("a key");
    rest_of(terminal)
}

#[test]
fn answers_fit_40_columns() {
    let commands = "config; config capacity 100; clients --rate 50 --for 1s --every 500ms; \
                    advance 2s; explain put a 1; explain get a; begin; incr b; incr c; \
                    explain commit; log node1; cache node2";
    let (text, code) = in_columns(temporary().path(), "40", &["-c", commands]);
    assert_eq!(code, 0, "{text}");
    // A spinner may have been on the line before.
    let mut lines = text.lines().filter(|line| !line.contains('\x1b'));
    assert_eq!(lines.find(|line| line.trim_end().chars().count() > 40), None);
}

#[test]
fn lesson_lists_wrap_with_an_indent() {
    let (text, _) = in_columns(temporary().path(), "40", &["-c", "lesson 2; b"]);
    let text = text.replace('\r', "");
    for wrapped in ["so are\n     the gaps", "26% of\n      the ring"] {
        assert!(text.contains(wrapped), "{text}");
    }
}

#[test]
fn script_tables_fit_terminal_width() {
    let folder = temporary();
    fs::write(folder.path().join("script"), "put a 1; metrics").expect("a file");

    for (columns, has_all) in [("40", false), ("80", true), ("200", true)] {
        for arguments in [["-c", "put a 1; metrics"], ["run", "script"]] {
            let (text, code) = in_columns(folder.path(), columns, &arguments);
            assert_eq!(code, 0, "{text}");
            let header = text.lines().find(|line| line.starts_with("op ")).unwrap_or_default();
            assert_eq!(header.trim_end().ends_with("max"), has_all, "{columns} columns: {text}");
            assert_eq!(
                text.contains("A wider window also shows"),
                !has_all,
                "{columns} columns: {text}"
            );
        }
    }
}

#[test]
fn demo_pauses_after_each_chapter() {
    let folder = temporary();

    let mut terminal = spawn(folder.path(), &["--demo"]);
    for (heading, answer) in [
        ("--- 1 of 10", "\r"),
        ("--- 2 of 10", "7\r"),
        ("--- 7 of 10", "l\r"),
        ("  9  What the clients saw", "b\r"),
    ] {
        see(&mut terminal, heading);
        see(&mut terminal, MORE);
        terminal.send(answer).expect("keys");
    }

    see(&mut terminal, "--- 6 of 10: ");
    see(&mut terminal, MORE);

    // Two answers at once.
    terminal.send("\rq\r").expect("keys");
    see(&mut terminal, "--- 7 of 10: ");
    let (rest, code) = rest_of(terminal);
    assert_eq!(code, 0);
    assert!(rest.contains("was elected leader"), "{rest}");
    assert!(!rest.contains("8 of 10"), "{rest}");
}

#[test]
fn ctrl_c_ends_demo_mid_chapter() {
    let folder = temporary();
    fs::write(folder.path().join("long"), "advance 1000h\n#= The end.\n").expect("a file");
    let mut terminal = spawn(folder.path(), &["run", "--demo", "long"]);
    see(&mut terminal, "kvsim> advance 1000h");
    terminal.send(CTRL_C).expect("a key");
    let (rest, code) = rest_of(terminal);
    assert_eq!(code, -libc::SIGINT);
    assert!(!rest.contains("The end"), "{rest}");
}

#[test]
fn demo_returns_to_prompt() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);

    terminal.send("demo 5\r").expect("keys");
    see(&mut terminal, "--- 5 of 10: ");
    see(&mut terminal, "=> Any two quorums");
    see(&mut terminal, PROMPT);

    terminal.send("demo; count\r").expect("keys");
    see(&mut terminal, MORE);
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, "Stopped before the rest of the line");
    see(&mut terminal, PROMPT);

    terminal.send("put a 1; count\r").expect("keys");
    see(&mut terminal, "1 key");
    see(&mut terminal, PROMPT);

    assert_eq!(leave(terminal), 0);
}

#[test]
fn benchmark_uses_session_node_count() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral", "--nodes", "2"]);
    terminal.send("benchmark 100\r").expect("keys");
    for part in ["cluster of 2 nodes", "2 replicas", "3/3 simulated mixed: ", "p99 µs", PROMPT] {
        see(&mut terminal, part);
    }
    // The benchmark has not written to the session's cluster.
    terminal.send("count\r").expect("keys");
    see(&mut terminal, "\n0 keys");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn ctrl_c_stops_benchmark_at_prompt() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    terminal.send("benchmark 1000000000\r").expect("keys");
    // The first bar: the benchmark is at work.
    see(&mut terminal, "write: ");
    assert!(!has_scratch(folder.path()), "it runs in memory");
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, "`benchmark` stopped; your cluster is unchanged");
    see(&mut terminal, PROMPT);
    terminal.send("put a 1; count\r").expect("keys");
    see(&mut terminal, "1 key");
    see(&mut terminal, PROMPT);
    assert_eq!(leave(terminal), 0);
}

#[test]
fn ctrl_c_stops_kvsim_benchmark() {
    let folder = temporary();
    let mut terminal = spawn(folder.path(), &["benchmark", "write", "read", "--ops", "1000000000"]);
    see(&mut terminal, "write: ");
    assert!(has_scratch(folder.path()));
    terminal.send(CTRL_C).expect("a key");
    let (rest, code) = rest_of(terminal);
    assert_eq!(code, -libc::SIGINT);
    assert!(rest.contains("Stopped after 0 of 4 workloads"), "{rest}");
    assert!(!has_scratch(folder.path()));
}

/// Ends `watch` once `text` is on the screen.
#[track_caller]
fn watch_until(terminal: &mut OsSession, text: &str) {
    see(terminal, text);
    terminal.send(CTRL_C).expect("a key");
    see(terminal, "The time is now ");
}

/// Runs `clock`, and returns the time and the event hash.
fn clock(terminal: &mut OsSession) -> String {
    terminal.send("clock\r").expect("keys");
    let found = terminal.expect(Regex(r"The time is [\d.]+ s, and the event hash is \w{16}"));
    String::from_utf8_lossy(&found.expect("the time")[0]).into_owned()
}

#[test]
fn watch_redraws_and_counts_as_one_advance() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    // These clients end during `watch`, which must not split its `advance`.
    terminal.send("clients --rate 100 --for 700ms; kill node1\r").expect("keys");
    see(&mut terminal, "node1 is down");
    let before = clock(&mut terminal);

    terminal.send("watch\r").expect("keys");
    see(&mut terminal, "\x1b[Hnode ");
    see(&mut terminal, "Ctrl-C stops");
    see(&mut terminal, "goodput");
    see(&mut terminal, "█");
    see(&mut terminal, " (leader)");
    watch_until(&mut terminal, "node2 and node3 suspected node1");
    see(&mut terminal, "indeterminate");
    see(&mut terminal, PROMPT);
    let after = clock(&mut terminal);

    terminal.send("save s.kvsim; back\r").expect("keys");
    see(&mut terminal, "undone: advance ");
    assert_eq!(clock(&mut terminal), before);
    assert_eq!(leave(terminal), 0);

    let script = fs::read_to_string(folder.path().join("s.kvsim")).expect("the script");
    assert_eq!(script.matches("\nadvance ").count(), 1, "{script}");
    assert!(!script.contains("\nnodes") && !script.contains("watch"), "{script}");
    let replay = crate::cli::kvsim(folder.path()).args(["run", "s.kvsim"]).output().expect("a run");
    assert!(crate::cli::text(&replay.stdout).contains(&after), "{script}");
}

#[test]
fn script_continues_after_watch() {
    let folder = temporary();
    let example = kvsim::command::grammar::find("watch").expect("a command").example;
    let commands = format!("{example}; put a 1 --ttl 1s; watch show a --verbose; count");
    let mut terminal = spawn(folder.path(), &["-c", &commands]);
    watch_until(&mut terminal, "goodput");
    watch_until(&mut terminal, "expired");
    let (rest, code) = rest_of(terminal);
    assert!(rest.contains(" keys"), "{rest}");
    assert_eq!(code, 0, "{rest}");
}

#[test]
fn refused_watch_changes_nothing() {
    let folder = temporary();
    let mut terminal = start(folder.path(), &["--ephemeral"]);
    let before = clock(&mut terminal);
    terminal.send("watch log node9; begin; watch\r").expect("keys");
    see(&mut terminal, "KV-E133");
    see(&mut terminal, "`watch` is not allowed in a transaction");
    see(&mut terminal, "kvsim t1> ");
    assert_eq!(clock(&mut terminal), before);
    assert_eq!(leave(terminal), 0);

    let (output, code) = rest_of(spawn(folder.path(), &["--format", "json", "-c", "watch"]));
    assert!(output.contains("not allowed in the JSON format"), "{output}");
    assert_eq!(code, 1);
}

#[test]
fn watch_polls_real_nodes() {
    let folder = temporary();
    let commands = "watch check; clients --rate 50 --for 1m; watch; clients stop";
    let mut terminal = spawn(folder.path(), &["--engine", "kvsim", "--nodes", "1", "-c", commands]);
    see(&mut terminal, "`watch check` is not allowed in a real cluster");
    see(&mut terminal, "1 of 1 node up");
    see(&mut terminal, "goodput");
    terminal.send(CTRL_C).expect("a key");
    see(&mut terminal, "Waited ");
    assert_eq!(end_of(terminal), 1);
}

#[test]
fn refusal_names_the_prompt_that_has_the_directory() {
    let folder = temporary();
    let _terminal = start(folder.path(), &["--data-dir", "d"]);
    let output = crate::cli::kvsim(folder.path()).args(["--data-dir", "d", "-c", "count"]).output();
    let said = crate::cli::text(&output.expect("the program").stderr);
    assert!(said.contains("[KV-E110]: d is in use by a prompt (process "), "{said}");
}
