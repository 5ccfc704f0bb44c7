//! The budget of events, for the student and in grading. A small one keeps these tests quick.

use std::fs;

use super::super::grading::{self, grade_answers};
use super::super::player::Course;
use super::super::{built_in, lessons, read};
use super::Student;
use crate::command::FileAccess;
use crate::command::response::Grade;
use crate::repl::console::Console;
use crate::repl::{Printer, SessionOptions};
use crate::session::input::parse_line;

const EXERCISE: &str = "# exercise: Stop node2.\n# goal: state of node2 = down\n";
const REFUSED: &str = "budget of 10,000 events";

/// An idle minute of three nodes takes over half of this budget.
fn course(script: &str) -> Course {
    Course { budget: 10_000, ..Course::new(read(script, "", &FileAccess::Any).unwrap()) }
}

fn grade(script: &str, answer: &str) -> Grade {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, answer).unwrap();
    let course = course(script);
    let mut console = Console::new(Printer::silent(), &SessionOptions::default());
    let graded = grading::read(&course.chapters, file.path())
        .and_then(|mut answers| grade_answers(course, &mut answers, &mut console));
    graded.unwrap().0
}

fn solved(grade: &Grade) -> Vec<bool> {
    grade.results.iter().map(|result| result.solved).collect()
}

#[test]
fn built_in_solutions_need_a_tenth_of_the_budget() {
    for number in 1..=lessons().len() {
        let course = Course::new(built_in(number).unwrap());
        Student::taking(Course { budget: course.budget / 10, ..course }).finishes();
    }
}

#[test]
fn move_beyond_the_budget_changes_nothing() {
    for (setup, line) in [
        ("", "advance 1000h"),
        ("", "goto 1000h"),
        ("", "fill 1000000"),
        ("", "clients --keys 10 --value-size 1MB"),
        ("advance 1m", "config nodes 20"),
        ("", "config vnodes 4096"),
        ("clients --rate 100000 --keys 1; config timeout 1h; pause node1 node3", "put a 1"),
    ] {
        let mut student = Student::taking(course(EXERCISE));
        student.types(setup);
        assert!(!student.output.text().contains("error"));
        let before = (student.cluster().inspect().event_hash(), student.lesson.write_homework());
        student.sees(line, REFUSED);
        assert_eq!(student.cluster().inspect().event_hash(), before.0);
        assert_eq!(student.lesson.write_homework().text, before.1.text);
    }
}

#[test]
fn any_command_can_meet_the_limit_at_any_point() {
    let script =
        format!("fill 20; clients --keys 2; kill node3; begin; put a 1; switch\n{EXERCISE}");
    for line in [
        "addnode node4",
        "removenode node3 --force",
        "restart node3; get a",
        "repair",
        "clear --data --yes",
        "incr n; mput a 1 b 2; explain get a",
        "switch t1; commit",
        "kill node1; wait failover",
        "step 100; clients stop; check --history",
    ] {
        for budget in (0..10).chain((10..400).step_by(30)) {
            let mut student = Student::taking(Course { budget, ..course(&script) });
            student.types(line);
            assert!(student.lesson.simulation.overdraft().is_none());
            assert!(!student.down().contains(&"node2".to_owned()));
            if budget == 0 {
                student.has_seen("budget of 0 events");
            }
        }
    }
}

#[test]
fn back_refunds_and_each_exercise_has_its_own_budget() {
    let script = format!("advance 10m\n{EXERCISE}# exercise: Wait.\n# goal: seconds >= 60\n");
    let mut student = Student::taking(course(&script));
    student.sees("advance 1m", "The time is now");
    student.sees("advance 1m", REFUSED);
    student.sees("back; advance 1m; kill node2", "=> Solved.");
    student.sees("advance 1m", "=> Solved.");
}

#[test]
fn refused_step_spoils_its_transaction_in_grading_too() {
    let script = "# exercise: Write.\n# goal: value of a = 1\n";
    let mut student = Student::taking(course(script));
    student.types("config timeout 1h; begin; put a 1; pause node1 node2");
    student.sees("get b", REFUSED);
    student.types("resume node1 node2; commit");
    assert!(student.is_working());
    assert_eq!(solved(&grade(script, &student.lesson.write_homework().text)), [false]);
}

#[test]
fn restarts_count_their_logs() {
    let mut student = Student::taking(course(&format!("fill 6000\n{EXERCISE}")));
    student.sees("kill node1; restart node1", "node1 is up");
    student.sees("kill node1; restart node1", REFUSED);
}

#[test]
fn student_cannot_write_a_file_that_is_too_long_to_grade() {
    let long = format!("put a {}", "x".repeat(100_000));
    for (line, count) in [("consistency one", 4_000), (&long, 2)] {
        let mut student = Student::taking(course(EXERCISE));
        for _ in 0..count {
            student.output.0.borrow_mut().clear();
            assert!(!student.types(line).contains("error"));
        }
        student.sees(line, "at most 4,000 moves, of 256 KiB");
        student.sees("back; kill node2", "=> Solved.");
        assert_eq!(solved(&grade(EXERCISE, &student.lesson.write_homework().text)), [true]);
    }
}

#[test]
fn settling_has_a_budget() {
    let mut student = Student::taking(course(&format!("{EXERCISE}# settle: 10m\n")));
    student.sees("kill node2", "must last for 600s, which takes over 10,000 events");
    assert!(student.is_working());
}

#[test]
fn grading_refuses_what_the_student_is_refused() {
    let grade = grade(
        EXERCISE,
        "advance 1m\nadvance 1m\nclients --rate 100000 --value-size 1MB\nkill node2\n",
    );
    assert_eq!(solved(&grade), [true]);
    let [refused, _] = &grade.refused[..] else { panic!("{grade:?}") };
    assert!(refused.line == 2 && refused.reason.contains(REFUSED), "{grade:?}");
}

#[test]
fn grading_gives_up_on_one_cluster_only() {
    let script = format!("{EXERCISE}advance 1m\n# chapter: Two\n{EXERCISE}");
    for (moves, is_solved) in [
        ("advance 1000h\n".repeat(20), false),
        (format!("advance 1m\n{}", "back; redo\n".repeat(20)), false),
        (format!("advance 1m\n{}", "config seed 2; config seed 3\n".repeat(20)), false),
        (format!("advance 1m\n{}", "config nodes 20\n".repeat(20)), false),
        ("nodes\n".repeat(10_000), false),
        // This makes the lesson's own `advance` costly.
        ("clients --rate 1000 --keys 1\n".to_owned(), true),
    ] {
        let answer = format!(
            "# answer to exercise 1\n{moves}kill node2\n# answer to exercise 2\nkill node2\n"
        );
        let grade = grade(&script, &answer);
        assert_eq!(solved(&grade), [is_solved, true], "{grade:?}");
        assert!(grade.warnings[0].contains("gave up on the cluster of exercise 1"), "{grade:?}");
    }
}

#[test]
fn grading_runs_no_command_that_only_looks() {
    let mut student = Student::taking(course(EXERCISE));
    let screen = student.output.text();
    for input in parse_line(b"sweep nodes 3 5; balance; check; config sync") {
        student.lesson.run_saved(input, &mut student.console).unwrap();
    }
    assert_eq!(student.output.text(), screen);

    let script = "# exercise: Write.\n# goal: value of a = 1\n";
    assert_eq!(solved(&grade(script, "begin; put a 1; nodes; commit")), [true]);
    assert_eq!(solved(&grade(script, "begin; put a 1; count; commit")), [false]);
    let script = "put a 1\n# exercise: Read.\n# goal: reads >= 1\n";
    assert_eq!(solved(&grade(script, "check --history")), [true]);
}
