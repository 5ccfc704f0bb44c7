//! Lessons in the terminal, and marking. `ui.rs` plays the same solutions through the browser's server.

#![expect(clippy::unwrap_used, reason = "a test that cannot run the program must say so")]

use std::fs;

use kvsim::internals::shell::{ChapterStep, lessons};

use crate::cli::{kvsim, run, text};

/// For each lesson a right solution that is not its own, and a wrong one that comes close.
pub(crate) const SOLUTIONS: [(&str, &str); 18] = [
    ("removenode node5; removenode node1", "removenode node2; removenode node5; removenode node1"),
    ("consistency one; put pear 1", "restart node1; put apple green"),
    ("kill node4; kill node3", "kill node4; kill node1"),
    (
        "partition node2 | node1,node3; put apple 2 --via node1; get apple --via node2 --consistency one",
        "kill node2; put apple 2; restart node2; get apple --via node2",
    ),
    (
        "partition node3 | node1,node2; put apple 1 --via node3 --consistency one; put apple 2",
        "partition node3 | node1,node2; put apple 1 --via node3; put apple 2",
    ),
    ("repair", "put apple green --consistency all; explain put apple green --consistency all; advance 1s"),
    ("get apple --consistency one; repair", "repair; get apple --consistency one"),
    ("skew node4 -100ms; put apple 2 --via node4", "skew node5 -100ms; put apple 2 --via node5"),
    ("partition node1,node2 | node3,node4,node5; advance 9s", "partition node1,node2,node3 | node4,node5; advance 9s"),
    ("addnode small --weight 0.1", "addnode node4"),
    ("partition node3; put apple 2 --via node3", "partition node3; put apple 2 --via node3 --consistency one"),
    (
        "addnode v --weight 50; addnode w --weight 50; addnode x --weight 50; addnode y --weight 50; addnode z --weight 50",
        "addnode big --weight 64",
    ),
    ("advance 1s; restart node2", "get apple; repair"),
    ("incr visits", "get visits"),
    ("begin; mput ann 50 bob 140; commit", "begin; mput ann 50 bob 140; abort"),
    ("addnode a; addnode b; clients 60 --mix 100/0; advance 2s", "addnode a; clients 200 --mix 0/100; advance 2s"),
    ("clients 60 --keys 50; advance 2s", "addnode a; addnode b; clients 60 --keys 1; advance 2s"),
    ("kill node1; advance 2s; restart node1; advance 5s", "addnode node2; advance 20s"),
];

const OWN: &str = "# chapter: One\nput a 1\n# question: Why?\n# wrong: no\n# right: yes\n\
    # exercise: Kill a node.\n# goal: nodes_down = 1\n\
    # exercise: Deliver a hint.\n# goal: hints_delivered > 0\n# goal: faults = 0\n\
    # chapter: Two\n# with: --nodes 2\n# exercise: Spread it.\n# goal: largest_share <= 40%\n";

fn mark(lesson: &str, answer: &str) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("own"), lesson).unwrap();
    fs::write(folder.path().join("answer"), answer).unwrap();
    let name = if lesson.contains('\n') { "own" } else { lesson };
    let output = kvsim(folder.path()).args(["lesson", name, "--answer", "answer"]).output().unwrap();
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2, "an answer writes no file");
    (output.status.code().unwrap(), text(&output.stdout) + &text(&output.stderr))
}

fn played(commands: &str) -> String {
    let output = run(commands, &[]);
    text(&output.stdout) + &text(&output.stderr)
}

#[test]
#[ignore = "slow"]
fn exercises_accept_only_correct_solutions() {
    assert_eq!(lessons().len(), SOLUTIONS.len());
    for (number, (right, wrong)) in (1..).zip(SOLUTIONS) {
        for (answer, code) in [(right, 0), (wrong, 1), ("nodes; solution; next", 1)] {
            let (ended, output) = mark(&number.to_string(), answer);
            assert!(
                ended == code && output.starts_with(&format!("{} of 1 exercise solved", 1 - code)),
                "{answer}: {output}"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn builtin_solutions_complete_lessons() {
    for ((number, lesson), (_, wrong)) in (1..).zip(lessons()).zip(SOLUTIONS) {
        let correct = |step: &ChapterStep| {
            if let ChapterStep::Question(question) = step { ('a'..).nth(question.correct) } else { None }
        };
        let letter = lesson.steps.iter().find_map(correct).unwrap();
        let output = played(&format!("lesson {number}; {letter}; {wrong}; hint; solution"));
        let places = ["=> Right.", "(now:", "=> Solved.", "[end of the"].map(|part| output.find(part));
        assert!(places[0].is_some() && places.is_sorted() && !output.contains("warning:"), "{output}");
    }
}

/// Time stands still at the prompt. A student who follows a hint without that step sees nothing happen.
#[test]
fn hints_name_the_advance_of_their_solution() {
    for step in lessons().iter().flat_map(|lesson| &lesson.steps) {
        if let ChapterStep::Exercise(exercise) = step
            && exercise.solution.iter().any(|line| line.contains("advance"))
        {
            assert!(exercise.hint.contains("advance"), "{}", exercise.hint);
        }
    }
}

/// A clock that is seconds ahead loses no write: the later write gets a higher version.
#[test]
fn large_skew_does_not_solve_lost_write_exercise() {
    let output = played("lesson 8; c; skew node1 +5s; put apple a --via node1; put apple b --via node2; get apple");
    assert!(output.contains("\nb\nread from") && !output.contains("Solved"), "{output}");
}

#[test]
fn ring_omits_keys_of_earlier_lesson() {
    let output = played("lesson 11; lesson 12");
    assert!(output.contains("share of the ring") && !output.contains("apple belongs"), "{output}");
}

#[test]
fn failing_builtin_solution_warns() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("own"), "# exercise: Kill.\n# goal: nodes_down = 2\n# solution: kill node1\n")
        .unwrap();
    for arguments in [&["-c", "lesson own; solution"][..], &["lesson", "own", "--save", "own.html"]] {
        let output = kvsim(folder.path()).args(arguments).output().unwrap();
        let said = (text(&output.stdout) + &text(&output.stderr)).replace('\n', " ");
        let goal = "the number of nodes that are down must be 2 (now: 1)";
        assert!(said.contains(&format!("warning: the lesson's own solution misses its goal: {goal}")), "{said}");
    }
}

#[test]
fn lesson_is_isolated_from_session() {
    let output = played("put apple mine; lesson 4; 1; none; lesson 2; leave; get apple; hint");
    assert!(output.contains("No, the answer is a.") && output.contains("own cluster.\nmine\n"), "{output}");
    assert!(output.contains("unknown command 'hint'"), "{output}");
}

#[test]
fn lesson_setup_cannot_be_undone() {
    let output = played("lesson 4; kill node2; a; back; goto 0s; put apple 2; again; get apple");
    for part in ["Your commands are undone", "began.\nred\nread from node2", "KV-E401", "KV-E142"] {
        assert!(output.contains(part), "{part}: {output}");
    }
}

#[test]
fn custom_exercises_are_graded_in_order() {
    let two = "kill node2; advance 5s; put a 2; restart node2; advance 2s";
    assert_eq!(mark(OWN, &format!("{two}\naddnode node3\nexit")), (0, "3 of 3 exercises solved\n".to_owned()));
    let (code, output) = mark(OWN, &format!("{two}; save a.html; dump a.tsv; source answer; lesson 1"));
    assert!(
        code == 1
            && output
                .starts_with("2 of 3 exercises solved\nnot solved: Spread it.\nmissing: the largest share of the ring must be at most 40% (now: 5"),
        "{output}"
    );
    assert_eq!(output.matches("is not allowed in a solution").count(), 4);
}

#[test]
fn exercise_can_change_virtual_nodes() {
    let lesson = "# chapter: One\n# with: --nodes 5 --vnodes 1\n#: Uneven.\nput a 1\n\
                  # exercise: Make it even.\n# goal: largest_share < 30%\n";
    assert_eq!(mark(lesson, "config vnodes 2\nconfig vnodes 64").0, 0);

    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("own"), lesson).unwrap();
    let commands = "lesson own; config vnodes 2; back 2; again; config vnodes; get a -q; save a.jsonl";
    let output = kvsim(folder.path()).args(["--data-dir", "data", "-c", commands]).output().unwrap();
    assert!(text(&output.stderr).contains("only 1 change"), "{output:?}");
    assert!(text(&output.stdout).contains("vnodes 1\na node has 1 virtual node\n1\n"), "{output:?}");
    let recording = fs::read_to_string(folder.path().join("a.jsonl")).unwrap();
    assert!(recording.contains("Uneven.") && recording.contains("Make it even."));
}

#[test]
fn exercise_allows_looking_and_waiting() {
    let lesson = "# chapter: One\n# exercise: Kill a node.\n# allowed: kill\n# goal: nodes_down = 1\n";
    let answer = "nodes; consistency; wait failover; balance --vnodes 1; explain get a; consistency one; kill node1";
    let (code, output) = mark(lesson, answer);
    let refused =
        output.lines().filter_map(|line| line.strip_suffix(" is not allowed in this exercise")?.rsplit(' ').next());
    assert_eq!((code, Vec::from_iter(refused)), (0, vec!["get", "consistency"]), "{output}");
}

#[test]
fn goal_measures_track_cluster_state() {
    for (goal, answer) in [
        ("reads >= 1", "get a"),
        ("failed >= 1", "kill node1; get a --consistency all"),
        ("read_repairs >= 1", "kill node2; put apple 1; restart node2; get apple"),
        ("terms >= 1", "kill node1; advance 9s"),
        ("faults = 2", "drop 1%; slow node1 2x"),
    ] {
        let lesson = format!("advance 1s; get a\n# exercise: Do it.\n# goal: {goal}\n");
        assert_eq!([mark(&lesson, answer).0, mark(&lesson, "put a 1").0], [0, 1], "{goal}");
    }
}

#[test]
fn invalid_lesson_reports_its_error() {
    for (lesson, problem) in [
        ("put a 1\n", "it has no exercise"),
        ("# exercise: x\n# goal: nodes = 3\n", "with an unmet goal"),
        ("# exercise: x\n# goal: nodes = 4\n# Goal: faults = 0\n", "line 3: this comment looks like `# goal:`"),
        ("# exercise: x\n#allow: put\n", "looks like `# allowed:`"),
        ("# exercise: x\n", "needs a `# goal:`"),
        ("# exercise: x\n# goal: luck > 1\n", "line 2: there is no measure 'luck'"),
        ("# exercise: x\n# goal: nodes = many\n", "'many' is not a number"),
        ("# exercise: x\n# goal: nodes\n", "a goal is a measure"),
        ("# exercise: x\n# allowed: fly\n", "there is no command 'fly'"),
        ("# question: x\n# wrong: a\n# wrong: b\n", "needs one `# right:`"),
        ("# question: x\n# right: a\n# right: b\n", "only one right answer"),
        ("put a 1\n# hint: x\n", "has to follow `# exercise:`"),
    ] {
        let (code, output) = mark(lesson, "");
        assert!(code == 1 && output.contains(problem), "{output}");
    }
}

#[test]
#[ignore = "slow"]
fn grading_counts_only_students_commands() {
    for (number, (right, _)) in (1..).zip(SOLUTIONS) {
        for (work, code) in [(right, 0), ("solution", 1)] {
            let folder = tempfile::tempdir().unwrap();
            kvsim(folder.path()).args(["-c", &format!("lesson {number}; a; {work}; save a.kvsim")]).output().unwrap();
            let (ended, output) =
                mark(&number.to_string(), &fs::read_to_string(folder.path().join("a.kvsim")).unwrap());
            assert!(ended == code && !output.contains("not allowed"), "{number} {work}: {output}");
        }
    }
    assert_eq!(mark(&"# exercise: x\n# goal: nodes = 4\n".repeat(2), "addnode node4").0, 0);
}

#[test]
fn help_and_hint_work_in_lessons() {
    let said = played("help; lesson 2; help; hint; next; hint").replace('\n', " ");
    assert_eq!(said.matches("leave returns to your own cluster").count(), 1, "{said}");
    for part in ["A question has no hint", "the number of acknowledged writes must be at least 1 (now: 0)"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}
