//! Homework: the file that `save` writes in a lesson, its grades, and the handout.

use std::fs;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::cli::{kvsim, objects, text};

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
        self.take_file("lesson.kvsim", lines)
    }

    fn take_handout(&self, lines: &str) -> String {
        self.write("handout.kvsim", self.run(&["lesson", "lesson.kvsim", "--handout"]).1);
        self.take_file("handout.kvsim", lines)
    }

    fn take_file(&self, name: &str, lines: &str) -> String {
        let commands = format!("lesson {name}; {lines}; save mine.kvsim --yes");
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
        # answer to exercise 1: Kill node1.\nkill node1\n# solved\n\n\
        # answer to exercise 2: Kill another.\nget a\nkill node2\n# solved\n\n\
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
    let second = json!({
        "task": "Kill another.", "solved": false, "reached": true, "missing": missing,
        "skipped": false, "solution_played": false,
    });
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
        // Wrong moves are undone, and the teacher's solution does not stand in for them.
        (["kill node3", "kill node2", "addnode x"], [unsolved, unsolved, solved]),
        (["", "kill node2; kill node3", "addnode x"], [unsolved, solved, solved]),
        // Neither a leftover move nor a wrong one counts for the next exercise.
        (["kill node1; kill node2", "", "addnode x"], [solved, unsolved, solved]),
        (["kill node2", "", ""], [unsolved, "Not reached", unsolved]),
        (["config nodes 4; begin", "kill 2; kill all", "solution"], [unsolved; 3]),
    ] {
        assert_eq!(class.results(&answers(&moves)), expected, "{moves:?}");
    }
}

#[test]
fn exercise_after_a_skip_is_graded_on_the_students_cluster() {
    let class = Class::new(LESSON);
    let file = class.take_handout("a; kill node3; next; kill node2; kill node3");
    assert!(file.contains("kill node3\n# skipped\n\n"), "{file}");
    assert_eq!(class.results(&file), ["Not solved", "Solved", "Not solved"]);
    assert!(class.grade(file).1.contains("The student skipped it."));

    // On the teacher's solution, this one move would be enough.
    let file = class.take_handout("a; next; kill node2");
    assert_eq!(class.results(&file), ["Not solved"; 3]);
}

#[test]
fn played_solution_is_replayed_and_named() {
    let class = Class::new(LESSON);
    for way in ["solution", "next"] {
        let file = class.take(&format!("b; {way}; kill node2"));
        assert_eq!(class.results(&file), ["Not solved", "Solved", "Not solved"]);
        assert!(class.grade(file).1.contains("The lesson played its solution."));
    }
}

#[test]
fn stricter_goal_of_the_teacher_keeps_the_students_cluster() {
    let class = Class::new(LESSON);
    let file = class.take("b; kill node1; kill node2");
    class.write("lesson.kvsim", LESSON.replace("# solution: kill node1", "# goal: reads = 1"));
    assert!(class.grade(&file).1.contains("warning: exercise 1 is marked as solved, but misses"));
    assert_eq!(class.results(&file), ["Not solved", "Solved", "Not solved"]);
}

#[test]
fn goal_that_holds_by_itself_counts_only_if_the_student_got_there() {
    let class = Class::new(
        "# exercise: Kill one.\n# goal: nodes_down = 1\n\
         # continue: Two\n# exercise: Restart it.\n# goal: nodes_down = 0\n",
    );
    assert_eq!(class.results(&class.take("get a")), ["Not solved", "Not reached"]);
    assert_eq!(class.results(&class.take("next; next")), ["Not solved", "Solved"]);

    let class = Class::new(
        "# exercise: Kill one.\n# goal: nodes_down = 1\n\
         # continue: Two\n# exercise: Keep it down.\n# goal: nodes_down > 0\n",
    );
    assert_eq!(class.results(&class.take("kill node1")), ["Solved", "Not reached"]);
    assert_eq!(class.results(&class.take("kill node1; next")), ["Solved", "Solved"]);
}

#[test]
fn handout_in_a_script_writes_only_what_save_does() {
    let class = Class::new(LESSON);
    let file = class.take_handout("a; kill node1; again 1; b");
    assert!(file.contains("b  # That") && file.contains("kill node1\n# solved"), "{file}");
    class.run(&["lesson", "handout.kvsim"]);
    assert!(!class.0.path().join("handout.answers.kvsim").exists());
}

#[test]
#[ignore = "slow"]
fn endless_wait_is_refused() {
    let (_, output) = Class::new(LESSON).grade("advance 1000h\nkill node1\n");
    let output = output.replace('\n', " ");
    assert!(output.starts_with("Solved 1 of 3"), "{output}");
    assert!(
        output.contains("line 1, `advance 1000h`") && output.contains("10,000,000"),
        "{output}"
    );
}

#[test]
fn file_that_does_not_tell_a_skip_gets_a_warning() {
    let (_, output) = Class::new(LESSON).grade(answers(&["", "kill node2"]));
    assert!(output.contains("warning: the file does not say how exercise 1 ended"), "{output}");
    assert_eq!(output.matches("warning:").count(), 1, "{output}");
}

#[test]
fn save_names_an_exercise_that_only_another_try_solved() {
    let commands = "lesson lesson.kvsim; b; next; kill node2; again; b; kill node1; save a.kvsim";
    let (_, output) = Class::new(LESSON).run(&["--ephemeral", "-c", commands]);
    assert!(output.contains("which did not solve exercise 1"), "{output}");
}

#[test]
fn answers_follow_their_tasks() {
    let class = Class::new(LESSON);
    let file = class.take("b; kill node1; kill node2; next; addnode x");
    let new = "# chapter: New\n# question: New?\n# right: Yes\n# wrong: No\n\
               # exercise: Write.\n# goal: writes = 1\n";
    class.write("lesson.kvsim", format!("{new}{LESSON}"));
    assert_eq!(class.results(&file), ["Not solved", "Solved", "Solved", "Solved"]);
    let (_, output) = class.grade(&file);
    assert!(output.ends_with("Not answered: New?\nRight (b): Which?\n"), "{output}");
}

#[test]
fn answer_that_fits_badly_gets_a_warning() {
    let class = Class::new(LESSON);
    let file = class.take("b; kill node1; kill node2; next; addnode x");
    for (lesson, warning) in [
        (
            LESSON.replace("Which?", "What?"),
            "line 1: graded as question 1 by its number, but it answers 'Which?'",
        ),
        (
            LESSON.replace("# wrong: This\n# right: That", "# right: That\n# wrong: This"),
            "line 2: graded as b, but its text is that of choice a",
        ),
        (
            LESSON.replace("# exercise: Kill another.\n# goal: nodes_down = 2\n", ""),
            "line 8: the answer to exercise 2 fits no task",
        ),
    ] {
        class.write("lesson.kvsim", lesson);
        let (code, output) = class.grade(&file);
        assert_eq!((code, output.matches("warning:").count()), (0, 1), "{output}");
        assert!(output.ends_with(&format!("warning: {warning}\n")), "{output}");
    }
}

#[test]
fn each_file_of_a_class_gets_a_result() {
    let class = Class::new(LESSON);
    class.write("007", class.take("b; kill node1; kill node2; next; addnode x"));
    class.write("=1+1", format!("# answer to question 1\na\n{}", answers(&["kil; kill node1"])));
    class.write("twice", "# answer to question 1\na\nb\n");
    let grade = |format| {
        let files = ["twice", "007", "=1+1"];
        class.run(
            &[&["lesson", "lesson.kvsim", "--format", format, "--answer"], &files[..]].concat(),
        )
    };

    let expected = "\
        file,exercise_1,exercise_2,exercise_3,question_1,solved,exercises,right,questions,\
        remarks,error\n\
        twice,,,,,,,,,,line 3: a question takes only one answer\n\
        '007,1,1,1,1,3,3,1,1,,\n\
        '=1+1,1,0,0,0,1,3,0,1,\"refused line 4, `kil`: unknown command 'kil'\",\n";
    assert_eq!(grade("csv"), (1, expected.to_owned()));

    let results = objects(grade("json").1.as_bytes());
    let column = |name: &str| results.iter().map(|it| it[name].clone()).collect::<Value>();
    assert_eq!(column("file"), json!(["twice", "007", "=1+1"]));
    assert_eq!(column("ok"), json!([false, true, false]));
    assert_eq!(results[2]["refused"][0]["command"], "kil");

    let (_, output) = grade("text");
    assert!(output.starts_with("== twice\ntwice was not graded: line 3"), "{output}");
    assert!(output.contains("== 007\nSolved 3 of 3") && output.contains("Refused: line 4, `kil`"));

    let (code, output) = class.run(&["lesson", "lesson.kvsim", "--answer", "missing", "007"]);
    assert!(code == 1 && output.contains("missing was not graded") && output.contains("Solved 3"));
}

#[test]
fn handout_gives_nothing_away() {
    let class = Class::new(
        "#: One.\n# It is b.\n#: Two.\n\n\n# Question: Which?\n  #WRONG: This\n# Right : That\n\
         # Why: Because.\n# Exercise: Kill.\n# Goal: nodes_down = 1\n# Solution: kill node1\n\
         # or else kill node2\n",
    );
    let expected = "# handout\n#: One.\n\n#: Two.\n\n# Question: Which?\n# choice: This\n\
                    # choice: That\n# Exercise: Kill.\n# Goal: nodes_down = 1\n";
    assert_eq!(class.run(&["lesson", "lesson.kvsim", "--handout"]), (0, expected.to_owned()));
    class.write("lesson.kvsim", expected);
    assert_eq!(class.run(&["lesson", "lesson.kvsim", "--handout"]).1, expected);

    let (_, second) = class.run(&["lesson", "2", "--handout"]);
    assert_eq!(second.matches("# chapter:").count(), 1, "{second}");
    assert_eq!(class.run(&["lesson", "2", "--handout", "--answer", "x"]).0, 2);
}

#[test]
fn goal_must_last_if_the_exercise_settles() {
    let lesson = "kill node3\nput a 1\n# exercise: Leave node3 without a.\n\
                  # goal: value of a on node3 = (nil)\n# goal: seconds < 4\n";
    let class = Class::new(lesson);
    assert_eq!(class.results("restart node3"), ["Solved"]);

    class.write("lesson.kvsim", format!("{lesson}# settle: 5s\n"));
    assert_eq!(class.results("restart node3"), ["Not solved"]);
    let (_, output) = class.run(&["--ephemeral", "-c", "lesson lesson.kvsim; restart node3"]);
    assert!(output.contains("(nil) on node3\" holds now, but not 5s later"), "{output}");
    assert_eq!(class.results("partition node3; restart node3"), ["Solved"]);

    class.write("lesson.kvsim", format!("{lesson}# settle: 1h\n"));
    assert!(class.grade("").1.contains("line 6: `# settle:` takes a duration of up to"));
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
        ("<!doctype html>\nkill node1\n", "it is a saved page"),
        ("# handout\nkill node1\n", "it is the handout itself"),
        ("# answer to exercise 1\n# answer to exercise 1\n", "line 2: exercise 1 has a second"),
        ("kill node1\n# answer to exercise 1\n", "line 1 has a command before the first marker"),
        ("# answer to question 1\na\nb\n", "line 3: a question takes only one answer"),
        ("# answer to question 1\nc\n", "line 2: the answer must be a letter from a to b"),
    ] {
        let (code, output) = class.grade(file);
        let output = output.replace('\n', " ");
        assert_eq!(code, 1);
        assert!(output.contains(problem) && output.contains("was not graded"), "{output}");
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
    assert!(output.ends_with("class/ann.kvsim,0,1,1,0,2,3,0,1,,\n"), "{output}");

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
