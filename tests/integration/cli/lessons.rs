//! Lessons in the terminal, and marking. `ui.rs` plays the same solutions through the browser's
//! server.

#![expect(clippy::unwrap_used, reason = "a test that cannot run the program must say so")]

use std::{fs, slice};

use kvsim::command::grammar::{SPECS, find as find_spec};
use kvsim::repl::lessons::{ChapterStep, lessons};

use crate::cli::{kvsim, run, text};

/// For each lesson a right solution that is not its own, and a wrong one that comes close.
pub(crate) const SOLUTIONS: [(&str, &str); 20] = [
    ("removenode node5; removenode node1", "removenode node2; removenode node5; removenode node1"),
    ("config vnodes 32", "config vnodes 4"),
    ("addnode small --weight 0.1", "addnode node4"),
    ("mget c a; get d", "get d; get a"),
    (
        "get apple; kill node1 --power-loss; restart node1; config sync never; config sync always",
        "kill node1; restart node1",
    ),
    ("consistency one; put pear 1", "restart node1; put apple green"),
    ("kill node4; kill node3", "kill node4; kill node1"),
    (
        "partition node2 | node1,node3; put apple 2 --via node1; \
         get apple --via node2 --consistency one",
        "kill node2; put apple 2; restart node2; get apple --via node2",
    ),
    (
        "partition node3 | node1,node2; put cart 1 --via node3 --consistency one; \
         put cart 2 --via node1",
        "partition node3 | node1,node2; put cart 1 --via node3; put cart 2 --via node1",
    ),
    (
        "repair",
        "put apple green --consistency all; explain put apple green --consistency all; advance 1s",
    ),
    ("get apple --consistency one; repair", "repair; get apple --consistency one"),
    ("skew node4 -100ms; put apple 2 --via node4", "skew node5 -100ms; put apple 2 --via node5"),
    (
        "partition node1,node2 | node3,node4,node5; advance 9s",
        "partition node1,node2,node3 | node4,node5; advance 9s",
    ),
    (
        "partition node3; put apple minority --consistency all",
        "partition node1; put apple minority --via node1 --consistency one",
    ),
    ("explain incr visits", "get visits"),
    ("explain commit; goto 10293ms; kill node2", "commit; goto 10288889us; kill node1"),
    (
        "addnode a; addnode b --weight 1.1; addnode c; addnode d; clients 60 --mix 0/100 --for 2s; \
         advance 3s",
        "addnode a; clients 60 --mix 0/100 --for 2s; advance 3s",
    ),
    (
        "clients 60 --mix 0/100 --for 2s --keys 50; advance 3s",
        "addnode a; addnode b; clients 60 --mix 0/100 --for 2s --keys 1; advance 3s",
    ),
    ("kill node1; advance 2s; restart node1; advance 5s", "heal; advance 20s"),
    ("addnode x --zone west; kill zone:b", "addnode x --zone b; kill zone:a"),
];

/// Attempts that avoid the idea of a lesson, each with the number of that lesson.
const LAZY_SOLUTIONS: [(usize, &str); 23] = [
    (1, "kill node1; kill node5"),
    (2, "addnode c; addnode d; addnode e; addnode f; addnode g"),
    (3, "config vnodes 1; addnode node4"),
    (4, "config cache-entries 9; get d"),
    (4, "mget a b c d; mget a d"),
    (5, "put apple red"),
    (5, "config sync always"),
    (6, "put apple green"),
    (8, "skew node2 -1s; get apple --via node2 --consistency one"),
    (
        9,
        "put apple 1 --via node1 --consistency one; put apple 2 --via node3 --consistency one; \
         advance 1s",
    ),
    (10, "advance 2m"),
    (11, "get apple --via node2 --consistency one; advance 9s; advance 2m"),
    (12, "put apple 1 --via node3; put apple 2 --via node4"),
    (13, "kill node1; advance 9s"),
    (14, "put apple minority --if nothing"),
    (15, "put visits 8"),
    (16, "commit; kill node2"),
    (16, "commit; goto 10284ms; kill node2"),
    (17, "clients 60 --mix 100/0 --consistency one --for 2s; advance 3s"),
    (18, "clients 60; advance 3s"),
    (19, "advance 6m"),
    (19, "clients stop; clients 1 --mix 100/0; advance 20s"),
    (20, "addnode node7 --zone c; kill node1; kill node2; kill node7"),
];

const OWN: &str = "# chapter: One\nput a 1\n# question: Why?\n# wrong: no\n# right: yes\n\
                   # exercise: Kill a node.\n# goal: nodes_down = 1\n# exercise: Deliver a hint.\n\
                   # goal: hints_delivered > 0\n# goal: faults = 0\n# chapter: Two\n\
                   # with: --nodes 2\n# exercise: Spread it.\n# goal: largest_share <= 40%\n";

fn mark(lesson: &str, answer: &str) -> (i32, String) {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("own"), lesson).unwrap();
    fs::write(folder.path().join("answer"), answer).unwrap();
    let name = if lesson.contains('\n') { "own" } else { lesson };
    let output =
        kvsim(folder.path()).args(["lesson", name, "--answer", "answer"]).output().unwrap();
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2, "an answer writes no file");
    (output.status.code().unwrap(), text(&output.stdout) + &text(&output.stderr))
}

fn played(commands: &str) -> String {
    let output = run(commands, &[]);
    text(&output.stdout) + &text(&output.stderr)
}

/// Returns the number of exercises in a lesson.
pub(crate) fn exercises(number: usize) -> usize {
    lessons()[number - 1]
        .steps
        .iter()
        .filter(|step| matches!(step, ChapterStep::Exercise(_)))
        .count()
}

/// Returns the line that plays a lesson to its end, with the right answers and its own solutions.
fn walkthrough(number: usize) -> String {
    let word = |step: &ChapterStep| match step {
        ChapterStep::Question(question) => ('a'..).nth(question.correct).map(String::from),
        ChapterStep::Exercise(_) => Some("solution".to_owned()),
        _ => None,
    };
    let words = Vec::from_iter(lessons()[number - 1].steps.iter().filter_map(word));
    format!("lesson {number}; {}", words.join("; "))
}

#[test]
#[ignore = "slow"]
fn exercises_accept_only_correct_solutions() {
    assert_eq!(lessons().len(), SOLUTIONS.len());
    for (number, (right, wrong)) in (1..).zip(SOLUTIONS) {
        let all = exercises(number);
        for (answer, code, solved) in
            [(right, 0, all), (wrong, 1, 0), ("nodes; solution; next", 1, 0)]
        {
            let (ended, output) = mark(&number.to_string(), answer);
            let score = format!("Solved {solved} of {all} exercise");
            assert!(ended == code && output.starts_with(&score), "{answer}: {output}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn builtin_solutions_complete_lessons() {
    for (number, (_, wrong)) in (1..).zip(SOLUTIONS) {
        let output = played(&walkthrough(number).replacen(
            "solution",
            &format!("{wrong}; hint; solution"),
            1,
        ));
        let places =
            ["=> Right.", "(now:", "=> Solved.", "[end of the"].map(|part| output.find(part));
        assert!(
            places[0].is_some() && places.is_sorted() && !output.contains("warning:"),
            "{output}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn exercises_reject_lazy_solutions() {
    for (number, answer) in LAZY_SOLUTIONS {
        let (code, output) = mark(&number.to_string(), answer);
        assert!(code == 1 && output.starts_with("Solved 0 of "), "{number} {answer}: {output}");
    }
}

/// A screen has 24 lines of 80 columns, and the prompt needs one of them.
#[test]
#[ignore = "slow"]
fn lessons_wait_after_each_screen() {
    for number in 1..=lessons().len() {
        // At a question, `solution` prints a longer reply than the right letter does.
        let waits = walkthrough(number).matches(';').count();
        let output = kvsim(tempfile::tempdir().unwrap().path())
            .args(["-c", &format!("lesson {number}{}", "; solution".repeat(waits))])
            .output()
            .unwrap();
        let output = text(&output.stdout);
        let mut rows = 0;
        for line in output.lines() {
            rows += line.chars().count().div_ceil(80).max(1);
            assert!(rows < 24, "lesson {number} at '{line}':\n{output}");
            if line.starts_with("[type ") {
                rows = 0;
            }
        }
    }
}

#[test]
fn unsolved_exercise_reports_its_goals() {
    let reports = |lines: &str| {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("own"), "# exercise: Write once.\n# goal: writes = 1\n")
            .unwrap();
        fs::write(folder.path().join("typed"), format!("lesson own\n{lines}")).unwrap();
        let output =
            kvsim(folder.path()).args(["--ephemeral", "run", "--trust", "typed"]).output().unwrap();
        text(&output.stdout).replace('\n', " ")
    };
    let overshot = reports("mput a 1 b 2\n");
    let ways_out = "If you are stuck, use back to undo the last change, or again to start over.";
    assert!(overshot.contains(&format!("must be 1 (now: 2). {ways_out}")), "{overshot}");
    let only_read = reports("get a\nget a\nget a\n");
    assert!(
        only_read.contains("use again to start over"),
        "back does not undo a read: {only_read}"
    );

    for (lines, count) in [
        ("nodes\nring\nshow\nstats\n", 0),
        ("get a\nget a\nput a 1\n", 0),
        ("kill node1\nkill node2\nkill node3\n", 1),
        ("mput a 1 b 2\nagain\nget a\n", 1),
    ] {
        assert_eq!(reports(lines).matches("Not solved yet").count(), count, "{lines}");
    }
}

#[test]
fn exercise_can_fix_the_arguments_of_a_command() {
    let lesson =
        "# exercise: Write.\n# allowed: get, `put a VALUE` `kill node3`\n# goal: writes = 1\n";
    for (answer, code) in [
        ("put a 1", 0),
        ("explain put a 2", 0),
        ("set a 3", 0),
        ("put b 1", 1),
        ("put a 1 --ttl 1s", 1),
    ] {
        let (ended, output) = mark(lesson, answer);
        assert_eq!(ended, code, "{answer}: {output}");
        assert_eq!(
            output.contains("use only get, `put a VALUE`, `kill node3`"),
            code == 1,
            "{output}"
        );
    }
}

/// The student's `goto` may stop in any phase that has intents, before the decision or after it.
#[test]
fn transfer_keeps_its_sum_wherever_the_coordinator_dies() {
    for (moment, balances) in
        [("10289ms", "ann = 100\nbob = 100"), ("10293ms", "ann = 90\nbob = 110")]
    {
        let output = played(&format!("lesson 16; c; commit; goto {moment}; kill node2"));
        let (_, end) = output.split_once("=> Solved.").unwrap();
        assert!(end.contains(balances), "{output}");
    }
}

/// After each slip the student tries the right solution. It must work, or the lesson must have
/// named a way out.
#[test]
fn slip_in_transfer_is_no_silent_dead_end() {
    const RIGHT: &str = "explain commit; goto 10288889us; kill node2";
    for slip in ["commit; kill node1", "kill node2", "put ann 50", "comit", "abort", "advance 1s"] {
        let output = played(&format!("lesson 16; c; {slip}; {RIGHT}")).replace('\n', " ");
        let (_, reaction) = output.split_once("[type commands;").unwrap();
        assert!(
            reaction.contains("=> Solved.") || reaction.contains("again to start over"),
            "{slip}: {reaction}"
        );
    }
    assert!(played(&format!("lesson 16; c; comit; commit; again; {RIGHT}")).contains("=> Solved."));
    assert!(played(&format!("lesson 16; c; comit; back; {RIGHT}")).contains("=> Solved."));
}

#[test]
fn exercise_corrects_hint_that_it_would_refuse() {
    let lesson = "begin; put a 1\n# exercise: Commit.\n# allowed: commit\n# goal: commits = 1\n";
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("own"), lesson).unwrap();
    let output = kvsim(folder.path()).args(["-c", "lesson own; oops; commit"]).output().unwrap();
    assert!(
        text(&output.stderr).contains("t1 cannot commit; undo that step with `back`"),
        "{output:?}"
    );
    assert_eq!(
        text(&output.stdout).matches("does not allow begin. To start over").count(),
        1,
        "{output:?}"
    );
}

/// A lesson once recommended a command line that kvsim refused.
#[test]
fn lessons_name_only_commands_that_exist() {
    let texts = lessons().into_iter().flat_map(|lesson| lesson.steps).flat_map(|step| match step {
        ChapterStep::Exercise(exercise) => vec![exercise.text, exercise.hint],
        ChapterStep::Question(question) => vec![question.text, question.why],
        step => step.paragraphs(),
    });
    let folder = tempfile::tempdir().unwrap();
    for text in texts {
        for command in text.split('`').skip(1).step_by(2).flat_map(|quoted| quoted.split("; ")) {
            let words = Vec::from_iter(command.split(' '));
            if words[0] == "kvsim" {
                assert!(
                    kvsim(folder.path()).args(&words[1..]).output().unwrap().status.success(),
                    "{command}"
                );
                continue;
            }
            // A flag that stands alone may belong to any command.
            let specs = if words[0].starts_with("--") {
                SPECS
            } else {
                slice::from_ref(find_spec(words[0]).unwrap())
            };
            for flag in words.iter().filter(|word| word.starts_with("--")) {
                assert!(
                    specs.iter().flat_map(|spec| spec.flags).any(|known| known.name == *flag),
                    "{command}"
                );
            }
        }
    }
}

/// The conclusion speaks of the same five nodes, so no other nodes may solve the exercise.
#[test]
fn virtual_nodes_conclusion_needs_virtual_nodes() {
    let output = played("lesson 2; a; addnode c; removenode node1; config vnodes 2");
    assert!(
        output.matches("is not allowed").count() == 2 && !output.contains("Solved"),
        "{output}"
    );
    let output = played("lesson 2; a; config vnodes 64");
    assert!(
        output.contains("5 nodes with 64 virtual nodes each") && !output.contains("0 commands"),
        "{output}"
    );
}

#[test]
fn hinted_weight_solves_ring_changes() {
    let output = played("lesson 3; a; hint").replace('\n', " ");
    assert!(output.contains("(Commands: addnode; "), "buttons are not listed: {output}");
    let hinted = output.split('`').rfind(|part| part.starts_with("addnode")).unwrap();
    assert_eq!(mark("3", hinted).0, 0, "{hinted}");
}

#[test]
fn cache_lesson_names_an_eviction_before_its_workload() {
    assert!(played("lesson 4; cache node1").contains("x will be evicted next"));
    let output = played(&walkthrough(4));
    let places = ["a will be evicted next", "c has evicted x", "kvsim> clients"]
        .map(|part| output.find(part));
    assert!(places[0].is_some() && places.is_sorted(), "{output}");
}

#[test]
fn log_lesson_needs_a_loss_and_then_its_cure() {
    let (_, output) = mark("5", "kill node1 --power-loss; restart node1; config sync never");
    assert!(output.starts_with("Solved 1 of 2 exercises."), "{output}");
}

#[test]
fn cache_goal_is_a_plain_sentence() {
    let (_, output) = mark("# exercise: Read.\n# goal: cached a on node2 = yes\n", "put a 1");
    assert!(output.contains("Missing: a must be in the cache of node2\n"), "{output}");
}

/// Time stands still at the prompt. A student who follows a hint without that step sees nothing
/// happen.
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
    let output = played(
        "lesson 12; c; skew node1 +5s; put apple a --via node1; put apple b --via node2; get apple",
    );
    assert!(output.contains("\nb\nRead from") && !output.contains("Solved"), "{output}");
    // Both the lesson and the second put say why.
    assert_eq!(output.matches("Cassandra").count(), 2, "{output}");
}

#[test]
fn ring_omits_keys_of_earlier_lesson() {
    let output = played("lesson 14; lesson 2");
    let (_, second) = output.split_once("--- Lesson 2 ").unwrap();
    assert!(second.contains("Shares of the ring") && !second.contains("apple"), "{output}");
}

#[test]
fn failing_builtin_solution_warns() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(
        folder.path().join("own"),
        "# exercise: Kill.\n# goal: nodes_down = 2\n# solution: kill node1\n",
    )
    .unwrap();
    for arguments in [&["-c", "lesson own; solution"][..], &["lesson", "own", "--save", "own.html"]]
    {
        let output = kvsim(folder.path()).args(arguments).output().unwrap();
        let said = (text(&output.stdout) + &text(&output.stderr)).replace('\n', " ");
        let goal = "the number of nodes that are down must be 2 (now: 1)";
        assert!(
            said.contains(&format!("warning: the lesson's own solution misses its goal: {goal}")),
            "{said}"
        );
    }
}

#[test]
fn lesson_is_isolated_from_session() {
    let output = played("put apple mine; lesson 8; 1; none; lesson 6; leave; get apple; hint");
    assert!(
        output.contains("No, the answer is a.") && output.contains("own cluster.\nmine\n"),
        "{output}"
    );
    assert!(output.contains("unknown command 'hint'"), "{output}");
}

#[test]
fn lesson_setup_cannot_be_undone() {
    let output = played("lesson 8; kill node2; a; back; goto 0s; put apple 2; again; get apple");
    for part in ["Your commands are undone", "began.\nred\nRead from node2", "KV-E401", "KV-E142"] {
        assert!(output.contains(part), "{part}: {output}");
    }
}

#[test]
fn custom_exercises_are_graded_in_order() {
    let two = "kill node2; advance 5s; put a 2; restart node2; advance 2s";
    assert_eq!(
        mark(OWN, &format!("{two}\naddnode node3\nexit")),
        (0, "Solved 3 of 3 exercises.\n".to_owned())
    );
    let (code, output) =
        mark(OWN, &format!("{two}; save a.html; dump a.tsv; source answer; lesson 1"));
    assert!(
        code == 1
            && output.starts_with(
                "Solved 2 of 3 exercises.\n\
                 Not solved: Spread it.\n\
                 Missing: the largest share of the ring must be at most 40% (now: 5"
            ),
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
    let commands =
        "lesson own; config vnodes 2; back 2; again; config vnodes; get a -q; save a.html";
    let output =
        kvsim(folder.path()).args(["--data-dir", "data", "-c", commands]).output().unwrap();
    assert!(text(&output.stderr).contains("has made only 1"), "{output:?}");
    assert!(
        text(&output.stdout).contains("vnodes 1\nEach node has 1 virtual node.\n1\n"),
        "{output:?}"
    );
    let recording = fs::read_to_string(folder.path().join("a.html")).unwrap();
    assert!(recording.contains("Uneven.") && recording.contains("Make it even."));
}

#[test]
fn exercise_allows_looking_and_waiting() {
    let lesson =
        "# chapter: One\n# exercise: Kill a node.\n# allowed: kill\n# goal: nodes_down = 1\n";
    let answer = "nodes; consistency; wait failover; balance --vnodes 1; explain get a; \
                  consistency one; kill node1";
    let (code, output) = mark(lesson, answer);
    let refused = output.lines().filter_map(|line| {
        line.strip_suffix(" is not allowed in this exercise")?.rsplit(' ').next()
    });
    assert_eq!((code, Vec::from_iter(refused)), (0, vec!["`get`", "`consistency`"]), "{output}");
}

#[test]
fn goal_measures_track_cluster_state() {
    for (goal, answer) in [
        ("reads >= 1", "get a"),
        ("failed >= 1", "kill node1; get a --consistency all"),
        ("read_repairs >= 1", "kill node2; put apple 1; restart node2; get apple"),
        ("seconds >= 2", "advance 2s"),
        ("cache_misses >= 1", "get b"),
        ("cached apple on node2 = yes", "put apple 1; get apple"),
        ("sync = never", "config sync never"),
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
        (
            "# exercise: x\n# goal: nodes = 4\n# Goal: faults = 0\n",
            "line 3: this comment looks like `# goal:`",
        ),
        ("# exercise: x\n#allow: put\n", "looks like `# allowed:`"),
        ("# exercise: x\n", "needs a `# goal:`"),
        ("# exercise: x\n# goal: luck > 1\n", "line 2: there is no measure 'luck'"),
        ("# exercise: x\n# goal: nodes = many\n", "'many' is not a number"),
        ("# exercise: x\n# goal: cached a on node1 > 1\n", "ends with = yes or = no"),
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
            kvsim(folder.path())
                .args(["-c", &format!("lesson {number}; a; {work}; save a.kvsim")])
                .output()
                .unwrap();
            let (ended, output) = mark(
                &number.to_string(),
                &fs::read_to_string(folder.path().join("a.kvsim")).unwrap(),
            );
            assert!(ended == code && !output.contains("not allowed"), "{number} {work}: {output}");
        }
    }
    assert_eq!(mark(&"# exercise: x\n# goal: nodes = 4\n".repeat(2), "addnode node4").0, 0);
}

#[test]
fn help_and_hint_work_in_lessons() {
    let said = played("help; lesson 6; help; hint; next; hint").replace('\n', " ");
    assert_eq!(said.matches("leave returns to your own cluster").count(), 1, "{said}");
    for part in
        ["A question has no hint", "the number of acknowledged writes must be at least 1 (now: 0)"]
    {
        assert!(said.contains(part), "{part}: {said}");
    }
}
