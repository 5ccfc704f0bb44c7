//! Homework: the file that `save` writes in a lesson, its grades, and the handout.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::{kvsim, text};

/// The second exercise needs the first one's node to be down.
const LESSON: &str = "\
# chapter: One
# question: Which?
# wrong: This
# right: That
# why: Because.
# exercise: Kill node1.
# goal: state of node1 = down
# solution: kill node1
# exercise: Kill another.
# goal: nodes_down = 2
# chapter: Two
# exercise: Add a node.
# goal: nodes = 4
# solution: addnode node4
";

/// A directory with a lesson in the file `lesson.kvsim`.
struct Class(TempDir);

impl Class {
    fn new(lesson: &str) -> Class {
        let class = Class(tempfile::tempdir().unwrap());
        class.write("lesson.kvsim", lesson);
        class
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.0.path().join(name), content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    /// Returns the exit code and all the output.
    fn run(&self, arguments: &[&str]) -> (i32, String) {
        let output = kvsim(self.0.path()).args(arguments).output().unwrap();
        (output.status.code().unwrap(), text(&output.stdout) + &text(&output.stderr))
    }

    /// Takes the lesson, and returns the file that `save` then writes.
    fn take(&self, lines: &str) -> String {
        let commands = format!("lesson lesson.kvsim; {lines}; save mine.kvsim --yes");
        let (_, output) = self.run(&["--ephemeral", "-c", &commands]);
        assert!(output.contains("Saved mine.kvsim"), "{output}");
        self.read("mine.kvsim")
    }

    fn grade(&self, answer: impl AsRef<[u8]>) -> (i32, String) {
        self.write("answer", answer);
        self.run(&["lesson", "lesson.kvsim", "--answer", "answer"])
    }

    /// Returns the results of the exercises, such as `Solved`.
    fn results(&self, answer: &str) -> Vec<String> {
        let (_, output) = self.grade(answer);
        let results = output.lines().filter_map(|line| Some(line.split_once(": ")?.0));
        let of_exercises = ["Solved", "Not solved", "Not reached"];
        results.filter(|result| of_exercises.contains(result)).map(str::to_owned).collect()
    }
}

/// Returns a file with these moves for the exercises.
fn answers(moves: &[&str]) -> String {
    (1..)
        .zip(moves)
        .map(|(number, line)| format!("# answer to exercise {number}\n{line}\n"))
        .collect()
}

#[test]
fn saved_file_has_each_answer_under_its_marker() {
    let class = Class::new(LESSON);
    let file =
        class.take("nodes; put x 1; a; kill node3; back; nodes; kill node1; get a; kill node2");
    let expected = "\
        # answer to question 1: Which?\na  # This\n\n\
        # answer to exercise 1: Kill node1.\nkill node1\n\n\
        # answer to exercise 2: Kill another.\nget a\nkill node2\n\n\
        # answer to exercise 3: Add a node.\n";
    assert_eq!(file, expected);

    let expected = "\
        Solved 2 of 3 exercises.\nSolved: Kill node1.\nSolved: Kill another.\n\
        Not solved: Add a node.\nMissing: nodes: exactly 4 (now 3)\n\
        Answered 0 of 1 question correctly.\nWrong (a): Which?\n";
    assert_eq!(class.grade(file), (1, expected.to_owned()));
}

#[test]
fn json_has_each_result() {
    let class = Class::new(LESSON);
    class.write("answer", format!("# answer to question 1\nB)\n{}", answers(&["kill node1"])));
    let (_, output) = class.run(&["lesson", "lesson.kvsim", "--answer", "answer", "--format=json"]);
    let result: Value = serde_json::from_str(&output).unwrap();
    assert_eq!([&result["solved"], &result["exercises"]], [1, 3]);
    let missing = ["nodes down: exactly 2 (now 1)"];
    let second =
        json!({ "task": "Kill another.", "solved": false, "reached": true, "missing": missing });
    assert_eq!(result["results"][1], second);
    assert_eq!(
        result["questions"],
        json!([{ "question": "Which?", "choice": "b", "right": true }])
    );
}

#[test]
fn each_exercise_is_graded_by_itself() {
    let class = Class::new(LESSON);
    let [solved, unsolved] = ["Solved", "Not solved"];
    for (moves, expected) in [
        // The teacher's solution stands in for a wrong or a missing one.
        (["kill node3", "kill node2", "addnode x"], [unsolved, solved, solved]),
        (["", "kill node2", "addnode x"], [unsolved, solved, solved]),
        // Neither a leftover move nor a wrong one counts for the next exercise.
        (["kill node1; kill node2", "", "addnode x"], [solved, unsolved, solved]),
        (["kill node2", "", ""], [unsolved, unsolved, unsolved]),
        (["config nodes 4; begin", "kill node2", "solution"], [unsolved, solved, unsolved]),
    ] {
        assert_eq!(class.results(&answers(&moves)), expected, "{moves:?}");
    }
}

#[test]
fn grading_goes_on_at_the_next_chapter_without_a_solution() {
    let class = Class::new(&LESSON.replace("# solution: kill node1\n", ""));
    let results = class.results(&answers(&["", "kill node1; kill node2", "addnode x"]));
    assert_eq!(results, ["Not solved", "Not reached", "Solved"]);
}

#[test]
fn saved_work_gets_the_result_that_the_student_saw() {
    let class = Class::new(LESSON);
    for (lines, solved) in [
        ("b; kill node1; kill node2; next; addnode x", 3),
        // After the last `next` and after `leave`, the lesson's work can still be saved.
        ("b; kill node1; kill node2; next; addnode x; next", 3),
        ("b; kill node1; leave", 1),
        ("b; kill node1; leave; lesson lesson.kvsim; kill node2", 2),
        ("b; solution; kill node2; next; solution", 1),
        ("b; kill node3; next; kill node2", 1),
        // A second try that fails takes nothing away.
        ("b; kill node1; kill node2; again; b; next; next", 2),
        ("b; advance 5s; goto 2s; kill node1", 1),
    ] {
        let (code, output) = class.grade(class.take(lines));
        assert!(output.starts_with(&format!("Solved {solved} of 3 ")), "{lines}: {output}");
        assert_eq!(code == 0, solved == 3, "{lines}: {output}");
    }
}

#[test]
fn two_runs_of_a_chapter_are_not_mixed() {
    let class = Class::new(
        "# exercise: Kill one.\n# goal: nodes_down = 1\n# solution: kill node2\n\
         # exercise: Restart it.\n# goal: nodes_down = 0\n",
    );
    let file = class.take("kill node1; restart node1; again; next; restart node2");
    assert_eq!(class.results(&file), ["Solved", "Solved"]);
    let file = class.take("kill node1; next; again; next; restart node2");
    assert_eq!(class.results(&file), ["Not solved", "Solved"]);
}

#[test]
fn continued_chapter_starts_over_from_the_students_solution() {
    let class = Class::new(
        "# exercise: Kill one.\n# goal: nodes_down = 1\n\
         # continue: Two\n# exercise: Kill more.\n# goal: nodes_down = 2\n",
    );
    let file = class.take("kill node1; next; next; again; kill node2");
    assert_eq!(class.results(&file), ["Solved", "Solved"]);
}

#[test]
fn file_is_graded_as_people_save_it() {
    let class = Class::new(LESSON);
    let file = class.take("b; kill node1; kill node2; next; addnode x");
    let expected = class.grade(&file);
    assert_eq!(expected.0, 0);

    let utf16 = format!("\u{feff}{file}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for variant in [
        format!("\u{feff}{}", file.replace('\n', "\r\n")).into_bytes(),
        format!("# Ann\n\n{}", file.replace("# answer to", "  #Answer  To")).into_bytes(),
        file.replace("exercise 2:", "exercise #2.").into_bytes(),
        file.replace("b  # That", "that").trim_end().into(),
        utf16,
    ] {
        assert_eq!(class.grade(variant), expected);
    }
}

#[test]
fn ambiguous_file_is_not_graded() {
    let class = Class::new(LESSON);
    for (file, problem) in [
        ("# answer to exercise 4\n", "line 1: the lesson has no exercise 4"),
        ("# answer to exercise 1\n# answer to exercise 1\n", "line 2: exercise 1 has a second"),
        ("kill node1\n# answer to exercise 1\n", "line 1 has a command before the first marker"),
        ("# answer to question 1\na\nb\n", "line 3: a question takes only one answer"),
        ("# answer to question 1\nc\n", "line 2: the answer must be a letter from a to b"),
    ] {
        let (code, output) = class.grade(file);
        let output = output.replace('\n', " ");
        assert_eq!(code, 1);
        assert!(output.contains(problem) && output.contains("nothing was graded"), "{output}");
    }
}

#[test]
fn move_that_grading_refuses_gets_a_note() {
    let class = Class::new("# exercise: Write.\n# goal: writes = 1\n");
    class.write("a.tsv", "a\t1\n");
    let (_, output) =
        class.run(&["--ephemeral", "-c", "lesson lesson.kvsim; load a.tsv; save a.kvsim"]);
    assert!(output.contains("`load a.tsv` opens a file, so grading will refuse it"), "{output}");
}

/// Runs the lines of shell in `guide lessons`, with the keys of a student who skips an exercise.
#[cfg(unix)]
#[test]
fn guide_shows_a_whole_round() {
    let guide = include_str!("../../../src/guide/lessons.md");
    let (_, rest) = guide.split_once("```sh\n").unwrap();
    let (script, _) = rest.split_once("```").unwrap();

    let class = Class::new(LESSON);
    fs::create_dir(class.0.path().join("class")).unwrap();
    class.write("keys", "a\nnext\nkill node2\nkill node3\nnext\naddnode x\nsave class/ann.kvsim\n");
    let script = format!("kvsim() {{ \"$KVSIM\" \"$@\"; }}\n{script}");
    let output = std::process::Command::new("sh")
        .args(["-c", &script])
        .current_dir(class.0.path())
        .env("KVSIM", env!("CARGO_BIN_EXE_kvsim"))
        .stdin(fs::File::open(class.0.path().join("keys")).unwrap())
        .output()
        .unwrap();

    let handout = class.read("handout.kvsim");
    for secret in ["right", "wrong", "Because", "solution"] {
        assert!(!handout.contains(secret), "{handout}");
    }
    assert!(handout.contains("# choice: This\n# choice: That\n"), "{handout}");
    let output = text(&output.stdout);
    assert!(output.contains("Your answer is a.") && !output.contains("answer is b"), "{output}");
    assert!(output.contains("class/ann.kvsim\nSolved 2 of 3 exercises.\n"), "{output}");
    assert!(output.contains("Wrong (a): Which?"), "{output}");

    // The handout alone cannot judge a choice.
    let (_, output) = class.run(&["lesson", "handout.kvsim", "--answer", "class/ann.kvsim"]);
    assert!(output.contains("Not judged (a): Which?"), "{output}");
}

#[test]
fn question_is_either_a_handout_or_not() {
    for (choices, problem) in [
        ("# choice: a\n# right: b\n", "line 3: `# choice:` cannot be mixed"),
        ("# wrong: a\n# choice: b\n", "line 3: `# choice:` cannot be mixed"),
        ("# choice: a\n", "2 to 26 `# choice:`"),
    ] {
        let (_, output) = Class::new(&format!("# question: Which?\n{choices}")).grade("");
        assert!(output.replace('\n', " ").contains(problem), "{output}");
    }
}
