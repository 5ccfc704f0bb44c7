//! The course as a whole: undoing moves, remembering solved lessons, and the ending.

use std::fs;
use std::path::Path;

use crate::cli::{STATE_HOME, kvsim, run, text};

const SOLVE_FIRST: &str = "lesson 1; b; removenode node1\n";

/// Returns the output of kvsim, with its state in `home`.
fn output(home: &Path, arguments: &[&str], input: &str) -> String {
    let mut command = kvsim(home);
    command.env(STATE_HOME, home).args(arguments).write_stdin(input);
    text(&command.output().unwrap().stdout)
}

fn at_prompt(home: &Path, input: &str) -> String {
    output(home, &["--interactive"], input)
}

/// Returns the numbers that a list of lessons marks as solved.
fn marked(output: &str) -> Vec<&str> {
    let (_, list) = output.split_once("Placement").unwrap();
    list.split("[x]").skip(1).filter_map(|rest| rest.split_whitespace().next()).collect()
}

#[test]
fn back_undoes_a_read_only_in_an_exercise() {
    for moves in ["get d; back", "get d; get x; back 2", "get d; get x; back 2; redo 1; back"] {
        let output = run(&format!("lesson 4; c; {moves}; get a; get d"), &[]);
        assert!(text(&output.stdout).contains("=> Solved."), "{moves}: {output:?}");
    }
    for commands in ["get a; back", "lesson 4; get a; back", "lesson 1; b; solution; get a; back"] {
        assert!(text(&run(commands, &[]).stderr).contains("nothing to undo"), "{commands}");
    }
}

#[test]
fn solved_lessons_survive_a_restart() {
    let home = tempfile::tempdir().unwrap();
    at_prompt(home.path(), SOLVE_FIRST);
    at_prompt(home.path(), &format!("lesson 2; a; config vnodes 64\n{SOLVE_FIRST}"));

    assert_eq!(marked(&at_prompt(home.path(), "lesson\n")), ["1", "2"]);
    assert_eq!(marked(&output(home.path(), &["lesson"], "")), ["1", "2"]);
    let file = fs::read_to_string(home.path().join("kvsim/solved-lessons")).unwrap();
    assert_eq!(file, "\n1\n2");
}

#[test]
fn prompt_offers_the_first_unsolved_lesson() {
    let home = tempfile::tempdir().unwrap();
    let greeting = || at_prompt(home.path(), "");
    assert!(!greeting().contains("Continue the course"));
    at_prompt(home.path(), &format!("{SOLVE_FIRST}lesson 3; a; addnode x --weight 0.1\n"));
    assert!(greeting().contains("Continue the course with `lesson 2`."));
}

#[test]
fn scripts_and_ephemeral_prompts_keep_no_progress() {
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("answer"), "removenode node1").unwrap();
    output(home.path(), &["-c", SOLVE_FIRST], "");
    output(home.path(), &[], SOLVE_FIRST);
    output(home.path(), &["--ephemeral", "--interactive"], SOLVE_FIRST);
    output(home.path(), &["lesson", "1", "--answer", "answer"], "");
    assert!(!home.path().join("kvsim").exists());

    at_prompt(home.path(), SOLVE_FIRST);
    assert!(marked(&output(home.path(), &["-c", "lesson"], "")).is_empty());
}

#[test]
fn bad_progress_file_is_harmless() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("kvsim/solved-lessons");
    fs::create_dir_all(&file).unwrap();
    assert_eq!(marked(&at_prompt(home.path(), &format!("{SOLVE_FIRST}lesson\n"))), ["1"]);

    fs::remove_dir(&file).unwrap();
    fs::write(&file, b"3\n0\n99\n\xff\0\n-1\nx").unwrap();
    at_prompt(home.path(), SOLVE_FIRST);
    assert_eq!(marked(&at_prompt(home.path(), "lesson\n")), ["1", "3"]);
}

#[test]
fn course_ends_with_what_is_left() {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("kvsim")).unwrap();
    let earlier = (1..20).filter(|number| ![3, 7].contains(number));
    let lines: Vec<String> = earlier.map(|number: u8| number.to_string()).collect();
    fs::write(home.path().join("kvsim/solved-lessons"), lines.join("\n")).unwrap();

    let output =
        at_prompt(home.path(), "lesson 20; b; config shed 500ms; advance 3s; advance 3s; next\n");
    let (_, ending) = output.split_once("The end of the course").unwrap();
    for part in ["solved 18 of 20", "Unsolved: 3, 7. Continue with `lesson 3`.", "Next, try"] {
        assert!(ending.contains(part), "{ending}");
    }
    assert!(!at_prompt(home.path(), "lesson 20; leave\n").contains("end of the course"));
}
