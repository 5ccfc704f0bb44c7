//! Lessons in the terminal, and grading. `ui.rs` plays the same solutions through the browser's
//! server.

use std::{fs, slice};

use kvsim::command::grammar::{SPECS, find as find_spec};
use kvsim::repl::lessons::{ChapterStep, Exercise, lessons};

use crate::cli::{kvsim, run, text};

/// For each lesson a right solution that is not its own, and a wrong one that comes close.
pub(crate) const SOLUTIONS: [(&str, &str); 20] = [
    ("removenode node3; back; removenode node1", "removenode node3; removenode node1"),
    ("config vnodes 32", "config vnodes 4"),
    ("addnode small --weight 0.1", "addnode node4"),
    ("get c; get a; get d", "get d; get a"),
    (
        "kill node1 --power-loss; restart node1; config sync never; config sync always",
        "kill node1; restart node1",
    ),
    ("kill node3; kill node2", "kill node2; kill node4"),
    ("put apple 1 --consistency 1", "put apple v3 --consistency quorum"),
    (
        "kill node3; put apple 2; restart node3; get apple --via node3 --consistency one",
        "kill node2; put apple 2; restart node2; get apple --via node2",
    ),
    ("repair", "get apple --via node2 --consistency one; advance 1s"),
    (
        "get apple --consistency one; get apple --consistency all; advance 1s",
        "repair; get apple --consistency one",
    ),
    ("slow node5 2x; pause node5; advance 9s", "kill node5; advance 5s"),
    ("partition node1; advance 9s", "partition node1,node2,node3 | node4,node5; advance 9s"),
    (
        "put seat bob --via node3; put seat bob --via node3 --consistency one",
        "put seat bob --via node3",
    ),
    ("addnode x --zone west; kill node1 node3 node5", "addnode x --zone b; kill zone:a"),
    ("skew node4 -100ms; put apple v2 --via node4", "skew node5 -100ms; put apple v2 --via node5"),
    ("incr visits", "put visits 8 --if 6"),
    ("explain commit; goto 20.8s; kill node2", "commit; goto 20.1s; kill node2"),
    (
        "addnode a; addnode b --weight 1.1; addnode c; addnode d; clients 60 --mix 0/100 --for 2s; \
         advance 3s",
        "addnode a; clients 60 --mix 0/100 --for 2s; advance 3s",
    ),
    (
        "clients 60 --mix 0/100 --for 2s --keys 50; advance 3s",
        "clients 60 --mix 0/100 --for 2s --keys 2; advance 3s",
    ),
    (
        "kill node1; advance 2s; restart node1; advance 5s; advance 3s",
        "config shed 30s; advance 20s",
    ),
];

/// Attempts that avoid the idea of a lesson, each with the number of that lesson.
const LAZY_SOLUTIONS: [(usize, &str); 30] = [
    (1, "kill node1"),
    (2, "addnode c; addnode d; addnode e; addnode f; addnode g"),
    (3, "config vnodes 1; addnode node4"),
    (4, "config cache-entries 9; get d"),
    (4, "get d; get a; get d"),
    (5, "put apple v1"),
    (5, "config sync always"),
    (7, "restart node1; put apple v3"),
    (8, "skew node2 -1s; get apple --via node2 --consistency one"),
    (8, "put apple 2; kill node2; put apple 3; restart node2; get apple --consistency 1"),
    (9, "put apple v3 --consistency all; explain put apple v3 --consistency all"),
    (9, "advance 2m"),
    (10, "get apple --via node2 --consistency one; advance 9s; advance 2m"),
    (11, "pause node5; advance 2500ms"),
    (12, "kill node1; advance 9s"),
    (12, "partition node1; partition node2,node3; advance 5s; heal; advance 5s; partition node1"),
    (13, "heal; put seat bob --via node3"),
    (14, "addnode node7 --zone c; kill node1; kill node2; kill node7"),
    (14, "addnode node7 --zone c; kill node2 node4 node6"),
    (15, "put apple v2 --via node3; put apple v2 --via node4"),
    (15, "put apple v2 --via node1; skew node3 -300ms; put apple v2 --via node3"),
    (16, "put visits 8"),
    (17, "commit; kill node2"),
    (17, "kill node2; commit"),
    (18, "addnode a; clients 60 --mix 100/0 --consistency one --for 2s; advance 3s"),
    (18, "clients 120 --mix 0/100 --for 2s; advance 3s"),
    (19, "clients 60 --for 1s; advance 3s"),
    (19, "addnode node10; clients 60 --mix 0/100 --for 2s --keys 1; advance 3s"),
    (20, "advance 6m"),
    (20, "clients stop; clients 1 --mix 100/0 --for 1s; advance 20s"),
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

/// Plays a lesson of one's own, with one line of input at a time.
fn typed(lesson: &str, lines: &str) -> String {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("own"), lesson).unwrap();
    fs::write(directory.path().join("typed"), format!("lesson own\n{lines}")).unwrap();
    let arguments = ["--ephemeral", "run", "--trust", "typed"];
    text(&kvsim(directory.path()).args(arguments).output().unwrap().stdout)
}

/// Returns the number of exercises in a lesson.
pub(crate) fn exercises(number: usize) -> usize {
    lessons()[number - 1].exercises()
}

/// Returns the line that answers the questions before a lesson's first exercise.
pub(crate) fn opening_answers(number: usize) -> String {
    let steps = &lessons()[number - 1].steps;
    let opening = steps.iter().take_while(|step| !matches!(step, ChapterStep::Exercise(_)));
    let questions = opening.filter(|step| matches!(step, ChapterStep::Question(_)));
    vec!["a"; questions.count()].join("; ")
}

fn builtin_exercises() -> impl Iterator<Item = Exercise> {
    lessons().into_iter().flat_map(|lesson| lesson.steps).filter_map(|step| match step {
        ChapterStep::Exercise(exercise) => Some(exercise),
        _ => None,
    })
}

/// Returns the commands of an exercise's own solution.
fn solution_commands(exercise: &Exercise) -> impl Iterator<Item = &str> {
    exercise.solution.iter().flat_map(|line| line.trim_end_matches("  # output hidden").split("; "))
}

/// Returns the line that plays a lesson to its end, with the right answers and its own solutions.
fn walkthrough(number: usize) -> String {
    let word = |step: &ChapterStep| match step {
        ChapterStep::Question(question) => ('a'..).nth(question.correct.unwrap()).map(String::from),
        ChapterStep::Exercise(_) => Some("solution".to_owned()),
        _ => None,
    };
    let words: Vec<_> = lessons()[number - 1].steps.iter().filter_map(word).collect();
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
            assert_eq!(ended, code, "{answer}: {output}");
            assert!(
                output.starts_with(&format!("Solved {solved} of {all} ")),
                "{answer}: {output}"
            );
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
            ["=> Right.", "  [ ] ", "=> Solved by", "[end of the"].map(|part| output.find(part));
        assert!(places[0].is_some(), "{output}");
        assert!(places.is_sorted(), "{output}");
        assert!(!output.contains("warning:"), "{output}");
    }
}

#[test]
#[ignore = "slow"]
fn exercises_reject_lazy_solutions() {
    for (number, answer) in LAZY_SOLUTIONS {
        let (code, output) = mark(&number.to_string(), answer);
        assert_eq!(code, 1, "{number} {answer}: {output}");
        assert!(output.starts_with("Solved 0 of "), "{number} {answer}: {output}");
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
fn checklist_fills_in_as_student_works() {
    let lesson = "# exercise: Do both.\n# goal: state of node2 = down\n\
                  # goal: writes = 2 \"two writes are acknowledged\"\n";
    let output = typed(lesson, "nodes\nget a\nget a\nget a\nkill node2\nput a 1\nput a 2\n");
    let items: Vec<_> = output.lines().filter(|line| line.starts_with("  [")).collect();
    // The lines that change no goal print no checklist.
    let expected = [
        ["  [ ] node2 is down", "  [ ] two writes are acknowledged"],
        ["  [x] node2 is down", "  [ ] two writes are acknowledged"],
        ["  [x] node2 is down", "  [ ] two writes are acknowledged (now 1)"],
        ["  [x] node2 is down", "  [x] two writes are acknowledged"],
    ];
    assert_eq!(items, expected.concat(), "{output}");
    assert!(output.contains("=> Solved."), "{output}");
    assert!(!output.contains("start over"), "{output}");
}

#[test]
fn checklist_follows_back_and_again() {
    let lesson = "# exercise: Kill two.\n# goal: state of node2 = down\n# goal: nodes_down = 2\n";
    for undo in ["back", "again"] {
        let output = typed(lesson, &format!("kill node2\n{undo}\n"));
        let (_, end) = output.split_once("[x] node2 is down").unwrap();
        assert!(end.contains("[ ] node2 is down"), "{output}");
    }
}

#[test]
fn list_marks_solved_lessons() {
    let marked = |commands: &str| {
        let output = played(&format!("{commands}; lesson"));
        let (_, list) = output.split_once("Placement").unwrap();
        let numbers = list.split("[x]").skip(1).filter_map(|rest| rest.split_whitespace().next());
        numbers.collect::<Vec<_>>().join(" ")
    };
    // `next` opens lesson 2 without a `lesson` command.
    assert_eq!(marked("lesson 1; b; removenode node1; next; b; config vnodes 32; leave"), "1 2");
    assert_eq!(marked("lesson 1; b; removenode node1; again"), "1");
    assert_eq!(marked("lesson 1; b; next"), "");
    assert_eq!(marked("lesson 1; b; solution"), "");
    assert_eq!(marked("lesson 1; b; solution; again; b; removenode node1"), "1");
    assert_eq!(marked("lesson 5; b; solution; config sync always"), "");
    assert_eq!(marked("lesson 5; b; next; config sync always"), "");
    assert!(played("lesson 1; b; removenode node1; lesson").contains("Continue with `lesson 2`."));

    let own = typed("# exercise: Write.\n# goal: writes = 1\n", "put a 1\nlesson\n");
    assert!(own.contains("=> Solved."), "{own}");
    assert!(own.contains("[ ]  1  The ring"), "{own}");
}

#[test]
fn list_groups_the_lessons() {
    let list = text(&run("lesson", &[]).stdout);
    let headings = list.lines().filter_map(|line| Some(line.split_once("[ ]")?.0.trim()));
    let groups: Vec<_> = headings.filter(|heading| !heading.is_empty()).collect();
    assert_eq!(groups, ["Placement", "Storage", "Replication", "Failures", "Concurrency", "Load"]);
    assert!(lessons().len() <= 20, "{list}");
    assert!(list.lines().all(|line| line.len() <= 40), "{list}");
}

#[test]
fn course_starts_with_the_simplest_ring() {
    let output = played("lesson 1");
    assert!(output.contains("1 virtual node each"), "{output}");
    assert!(output.contains("1 replica "), "{output}");
}

/// The page has a button only for a command that is spelled out.
#[test]
fn exercises_spell_out_their_solutions() {
    for exercise in builtin_exercises() {
        let offered = exercise.suggested_commands();
        for command in solution_commands(&exercise) {
            assert!(offered.contains(&format!("`{command}`")), "{command}: {offered:?}");
            let mut numbers = command.split(|letter: char| !letter.is_ascii_digit());
            assert!(numbers.all(|number| number.len() <= 3), "a magic number: {command}");
        }
    }
}

#[test]
fn questions_come_before_their_answers() {
    for (number, giveaway) in
        [(4, "evict"), (4, "recently"), (5, "could lose"), (7, "Read from"), (20, "storm")]
    {
        let before = played(&format!("lesson {number}"));
        let after = played(&format!("lesson {number}; next"));
        assert!(!before.contains(giveaway), "{giveaway}: {after}");
        assert!(after.contains(giveaway), "{giveaway}: {after}");
    }
}

/// The paragraphs name the nodes that hear the news in each step.
#[test]
fn gossip_lesson_spreads_news_in_steps() {
    let output = played("lesson 11; c");
    let steps = output.split("kvsim> advance 50ms\n").skip(1);
    let news: Vec<_> = steps.filter_map(|step| step.lines().next()?.split_once(" s  ")).collect();
    let nodes: Vec<_> =
        news.iter().map(|(_, it)| it.trim_end_matches(" suspected node4")).collect();
    assert_eq!(nodes, ["node1 and node6", "node3", "node2 and node5"], "{output}");
}

/// A student must not pass by always choosing one letter, or by following a cycle.
#[test]
fn right_answers_follow_no_pattern() {
    let steps = lessons().into_iter().flat_map(|lesson| lesson.steps);
    let answers: Vec<usize> = steps
        .filter_map(|step| match step {
            ChapterStep::Question(question) => question.correct,
            _ => None,
        })
        .collect();

    for choice in 0..3 {
        let count = answers.iter().filter(|answer| **answer == choice).count();
        assert!(count * 4 >= answers.len(), "{choice} in {answers:?}");
    }
    for shift in 0..3 {
        let guessed = answers.windows(2).filter(|pair| pair[1] == (pair[0] + shift) % 3).count();
        assert!(guessed * 2 <= answers.len(), "{shift} in {answers:?}");
    }
}

/// On the page, a colour stands for a node.
#[test]
fn lessons_use_no_colour_as_a_value() {
    let text = format!("{:?}", lessons());
    for word in text.split(|letter: char| !letter.is_alphabetic()) {
        assert!(!["red", "green", "blue", "yellow", "pink", "black"].contains(&word), "{word}");
    }
}

#[test]
fn lessons_name_the_ideas_that_they_show() {
    for (number, idea) in [
        (1, "One machine is not enough"),
        (8, "R + W > N"),
        (9, "eventual consistency"),
        (13, "CAP theorem"),
    ] {
        let output = played(&walkthrough(number)).replace('\n', " ");
        assert!(output.contains(idea), "{output}");
    }
}

#[test]
fn partition_lesson_overrules_a_quorum() {
    let output = played(&walkthrough(13));
    assert!(output.contains("kvsim> get seat --via node1 --consistency all\nbob\n"), "{output}");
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
            output.contains("use only `get`, `put a VALUE`, `kill node3`"),
            code == 1,
            "{output}"
        );
    }
}

#[test]
fn allowed_form_takes_its_flags_in_any_order() {
    let lesson = "# exercise: Write.\n# allowed: `put a VALUE --via node2 --consistency one`\n\
                  # goal: writes = 1\n";
    for (answer, code) in [
        ("put a 1 --consistency one --via node2", 0),
        ("put --via=node2 a --consistency one 'two words'", 0),
        ("put a 1 --consistency one --via node1", 1),
        ("put a 'x --via node2' --consistency one", 1),
    ] {
        let (ended, output) = mark(lesson, answer);
        assert_eq!(ended, code, "{answer}: {output}");
    }
}

/// The student's `goto` may stop in any phase that has intents, before the decision or after it.
#[test]
fn transfer_keeps_its_sum_wherever_the_coordinator_dies() {
    let (aborted, committed) = ("ann = 100\nbob = 100", "ann = 90\nbob = 110");
    // At 20.32 s, only the coordinator has the intents.
    for (moment, balances) in [("20.32s", aborted), ("20.5s", aborted), ("20.8s", committed)] {
        let output = played(&format!("lesson 17; c; commit; goto {moment}; kill node2"));
        let (_, end) = output.split_once("=> Solved.").unwrap();
        assert!(end.contains(balances), "{output}");
    }
}

#[test]
fn slip_in_transfer_is_no_dead_end() {
    const RIGHT: &str = "commit; goto 20.5s; kill node2";
    for slip in ["commit; kill node2", "kill node2", "put ann 50", "comit", "abort", "advance 1s"] {
        let output = played(&format!("lesson 17; c; {slip}; hint; again; {RIGHT}"));
        let output = output.replace('\n', " ");
        assert!(output.contains("or `again` to start over"), "{slip}: {output}");
        assert!(output.contains("=> Solved."), "{slip}: {output}");
    }
    assert!(played(&format!("lesson 17; c; comit; back; {RIGHT}")).contains("=> Solved."));
}

#[test]
fn error_in_an_exercise_suggests_no_refused_move() {
    let lesson = "begin; put a 1\n# exercise: Commit.\n# allowed: commit\n# goal: commits = 1\n";
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("own"), lesson).unwrap();
    let output = kvsim(folder.path()).args(["-c", "lesson own; oops; commit"]).output().unwrap();
    let notes = text(&output.stderr);
    let note = notes.lines().find(|line| line.contains("undo that step")).unwrap();
    assert!(!note.contains("abort"), "{output:?}");
    assert!(!notes.contains("`begin`"), "{notes}");

    for (line, refused) in [("put seat bob --via node3", "heal"), ("dell seat", "`del")] {
        let output = played(&format!("lesson 13; c; {line}"));
        let (_, error) = output.split_once("error[").unwrap();
        assert!(error.contains("type `hint`") && !error.contains(refused), "{error}");
    }
    assert!(played("lesson 13; c; advnce 1s").contains("`advance"));
    assert!(!played("lesson 7; b").contains("restart node1"));
}

#[test]
fn only_the_hint_offers_to_undo() {
    let lesson = "# exercise: Write.\n# goal: writes = 1\n# solution: put a 1\n";
    let offers = |moves: &str| typed(lesson, moves).matches("undo your last move").count();
    assert_eq!([offers("get a\nget b\nget c\n"), offers("hint\n")], [0, 1]);
}

#[test]
fn goal_of_the_clients_says_that_none_run() {
    let (before, after) = ("lesson 18; c", "clients 60 --mix 0/100 --for 2s");
    let ended = played(&format!("{before}; {after}; advance 3s\naddnode node4; advance 3s"));
    assert!(!ended.contains("no `advance` since"), "{ended}");
    assert!(played(before).contains("(no clients run)"));
    assert!(played(&format!("{before}; {after}")).contains("(no `advance` since"));
}

#[test]
fn lesson_that_was_left_keeps_its_place() {
    let output = played("lesson 6; a; kill node2; lesson 1; leave; lesson 6; kill node3");
    let (_, back) = output.split_once("You are back where you left off.").unwrap();
    assert!(back.contains("(now 2)") && back.contains("=> Solved."), "{output}");

    // One that has ended begins again.
    let output = played("lesson 1; b; solution; lesson 1");
    assert_eq!(output.matches("One machine is not enough").count(), 2, "{output}");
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
            let words: Vec<_> = command.split(' ').collect();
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
    assert_eq!(output.matches("is not allowed").count(), 2, "{output}");
    assert!(!output.contains("Solved"), "{output}");
    let output = played("lesson 2; a; config vnodes 64");
    assert!(output.contains("64 virtual nodes"), "{output}");
    assert!(output.contains("=> Solved."), "{output}");
}

#[test]
fn hinted_weight_solves_ring_changes() {
    let output = played("lesson 3; a; hint").replace('\n', " ");
    let hinted = output.split('`').rfind(|part| part.starts_with("addnode")).unwrap();
    assert_eq!(mark("3", hinted).0, 0, "{hinted}");
}

#[test]
fn cache_lesson_names_an_eviction_before_its_workload() {
    let output = played(&walkthrough(4));
    let places = ["c evicts x", "a = 1  least", "kvsim> clients"].map(|part| output.find(part));
    assert!(places[0].is_some(), "{output}");
    assert!(places.is_sorted(), "{output}");
    assert!(played("lesson 4; cache node1").contains("x = 5  least"));
}

#[test]
fn log_lesson_needs_a_loss_and_then_its_cure() {
    let (_, output) = mark("5", "kill node1 --power-loss; restart node1; config sync never");
    assert!(output.starts_with("Solved 1 of 2 "), "{output}");
}

#[test]
fn goals_are_plain_phrases() {
    for (goal, phrase) in [
        ("cached a on node2 = yes", "a is in the cache of node2"),
        ("stale_reads >= 1", "stale reads: at least 1"),
        ("cached a on node2 != no", "a is in the cache of node2"),
        ("sync = never", "the setting sync is never (now interval)"),
        ("nodes < 3", "nodes: below 3 (now 3)"),
        ("leader != node1", "the leader is not node1 (now node1)"),
        ("value of a on node1 = 2", "a is 2 on node1 (now 1)"),
        ("value of a on node3 = 1", "a is 1 on node3 (node3 is down)"),
        ("state of node9 = up", "node9 is up"),
    ] {
        let output = typed(&format!("put a 1; kill node3\n# exercise: x\n# goal: {goal}\n"), "");
        assert!(output.contains(&format!("  [ ] {phrase}\n")), "{output}");
    }
}

/// Time stands still at the prompt. A student who follows a hint without that step sees nothing
/// happen.
#[test]
fn hints_name_the_advance_of_their_solution() {
    for exercise in builtin_exercises() {
        if solution_commands(&exercise).any(|command| command.starts_with("advance")) {
            assert!(exercise.hint.contains("advance"), "{}", exercise.hint);
        }
    }
}

/// A clock that is seconds ahead loses no write: the later write gets a higher version.
#[test]
fn large_skew_does_not_solve_lost_write_exercise() {
    let output =
        played("lesson 15; c; skew node1 +5s; put apple v2 --via node1; put apple v2 --via node2");
    assert!(!output.contains("Solved"), "{output}");
    // Both the lesson and the second put say why.
    assert_eq!(output.matches("Cassandra").count(), 2, "{output}");
}

#[test]
fn ring_omits_keys_of_earlier_lesson() {
    let output = played("lesson 7; lesson 2");
    let (_, ring) = output.split_once("kvsim> ring\n").unwrap();
    assert!(ring.contains("node5"), "{output}");
    assert!(!ring.contains("apple"), "{output}");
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
        let goal = "nodes down: exactly 2 (now 1)";
        assert!(
            said.contains(&format!("warning: the lesson's own solution misses its goal: {goal}")),
            "{said}"
        );
    }
}

#[test]
fn lesson_is_isolated_from_session() {
    let output = played("put apple mine; lesson 7; 1; all three; lesson 6; leave; get apple; hint");
    assert!(output.contains("No, the answer is b."), "{output}");
    assert!(output.contains("left the lesson.\nmine\n"), "{output}");
    assert!(output.contains("unknown command 'hint'"), "{output}");
}

#[test]
fn lesson_setup_cannot_be_undone() {
    let output = played("lesson 8; kill node2; a; back; goto 1ms; put apple 2; again; get apple");
    for part in
        ["Your commands were undone", "returned v1\nv1\nRead from node2", "KV-E401", "KV-E142"]
    {
        assert!(output.contains(part), "{part}: {output}");
    }
}

#[test]
fn custom_exercises_are_graded_in_order() {
    const SOLVED_FIRST: &str = "Solved: Kill a node.\nSolved: Deliver a hint.\n";
    let two = "kill node2; advance 5s; put a 2; restart node2; advance 2s";
    assert_eq!(
        mark(OWN, &format!("{two}\naddnode node3\nexit")),
        (0, format!("Solved 3 of 3 exercises.\n{SOLVED_FIRST}Solved: Spread it.\n"))
    );

    let (code, output) =
        mark(OWN, &format!("{two}; save a.html; dump a.tsv; source answer; lesson 1"));
    assert_eq!(code, 1, "{output}");
    assert!(
        output.starts_with(&format!(
            "Solved 2 of 3 exercises.\n{SOLVED_FIRST}Not solved: Spread it.\n\
             Missing: largest share of the ring: at most 40% (now 5"
        )),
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
    assert!(text(&output.stdout).contains("has 1 virtual node.\n1\n"), "{output:?}");
    let recording = fs::read_to_string(folder.path().join("a.html")).unwrap();
    assert!(recording.contains("Uneven."));
    assert!(recording.contains("Make it even."));
}

#[test]
fn exercise_allows_looking_and_waiting() {
    let lesson =
        "# chapter: One\n# exercise: Kill a node.\n# allowed: kill\n# goal: nodes_down = 1\n";
    let answer = "nodes; consistency; wait failover; balance --vnodes 1; explain get a; \
                  consistency one; kill node1";
    let (code, output) = mark(lesson, answer);
    let refused = output.lines().filter_map(|line| {
        let command = line.strip_suffix(" is not allowed in this exercise")?.rsplit(' ').next()?;
        Some(command.trim_matches('`'))
    });
    assert_eq!(
        (code, refused.into_iter().collect::<Vec<_>>()),
        (0, vec!["get", "consistency"]),
        "{output}"
    );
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
        ("state of node2 = down", "kill node2"),
        ("declared node2 dead = 2", "kill node2; advance 9s"),
        (
            "conflicts = 1",
            "partition node1; put a 1 --via node1 --consistency 1; put a 2 --via node2",
        ),
        ("faults = 2", "drop 1%; slow node1 2x"),
    ] {
        let lesson = format!("advance 1s; get a\n# exercise: Do it.\n# goal: {goal}\n");
        assert_eq!([mark(&lesson, answer).0, mark(&lesson, "put a 1").0], [0, 1], "{goal}");
    }
}

#[test]
fn invalid_lesson_reports_its_error() {
    for (lesson, problem) in [
        ("put a 1\n", "the lesson has no exercise"),
        ("# exercise: x\n# goal: nodes = 3\n", "with an unmet goal"),
        (
            "# exercise: x\n# goal: nodes = 4\n# gaol: faults = 0\n",
            "line 3: this comment looks like `# goal:`",
        ),
        ("# exercise: x\n#allow: put\n", "looks like `# allowed:`"),
        ("# exercise: x\n", "needs a `# goal:`"),
        ("# exercise: x\n# goal: luck > 1\n", "line 2: there is no measure or setting 'luck'"),
        ("# exercise: x\n# goal: nodes = many\n", "'many' is not a number"),
        ("# exercise: x\n# goal: cached a on node1 > 1\n", "ends with `= yes` or `= no`"),
        ("# exercise: x\n# goal: state of node1 = ill\n", "is `up` or `down`"),
        ("# exercise: x\n# goal: leader > node1\n", "compare it with `=` or `!=`"),
        ("# exercise: x\n# goal: nodes = 4 \"four\n", "a goal is a measure"),
        ("# exercise: x\n# goal: nodes\n", "a goal is a measure"),
        ("# exercise: x\n# allowed: fly\n", "there is no command 'fly'"),
        ("# question: x\n# wrong: a\n# wrong: b\n", "needs one `# right:`"),
        ("# question: x\n# right: a\n# right: b\n", "only one right answer"),
        ("put a 1\n# hint: x\n", "must follow `# exercise:`"),
    ] {
        let (code, output) = mark(lesson, "");
        assert_eq!(code, 1, "{output}");
        assert!(output.contains(problem), "{output}");
    }
}

#[test]
#[ignore = "slow"]
fn grading_counts_only_students_commands() {
    for (number, (right, _)) in (1..).zip(SOLUTIONS) {
        for (work, code) in [(right, 0), ("solution", 1)] {
            let folder = tempfile::tempdir().unwrap();
            let answers = opening_answers(number);
            kvsim(folder.path())
                .args(["-c", &format!("lesson {number}; {answers}; {work}; save a.kvsim")])
                .output()
                .unwrap();
            let (ended, output) = mark(
                &number.to_string(),
                &fs::read_to_string(folder.path().join("a.kvsim")).unwrap(),
            );
            assert_eq!(ended, code, "{number} {work}: {output}");
            assert!(!output.contains("not allowed"), "{number} {work}: {output}");
        }
    }

    assert_eq!(mark(&"# exercise: x\n# goal: nodes = 4\n".repeat(2), "addnode node4").0, 0);
}

#[test]
fn help_and_hint_work_in_lessons() {
    let said = played("help; lesson 7; help; hint; next; hint").replace('\n', " ");
    assert_eq!(said.matches("`leave` returns to your own cluster").count(), 1, "{said}");
    for part in ["Questions have no hints", "start over.   [ ] a write is acknowledged"] {
        assert!(said.contains(part), "{part}: {said}");
    }
}

#[test]
fn leaving_says_if_the_cluster_saves_no_data() {
    let directory = tempfile::tempdir().unwrap();
    let notices = |arguments: &[&str], input: &str| {
        text(&kvsim(directory.path()).args(arguments).write_stdin(input).output().unwrap().stderr)
    };

    assert!(notices(&["lesson", "7"], "leave").contains("saves no data"));
    assert!(!notices(&[], "lesson 7; leave").contains("saves no data"));
}

#[test]
fn list_suggests_a_command_that_works() {
    let directory = tempfile::tempdir().unwrap();
    let in_shell = kvsim(directory.path()).arg("lesson").output().unwrap();
    let at_prompt = run("lesson", &[]);

    assert!(text(&in_shell.stdout).contains("Start with `kvsim lesson 1`."));
    assert!(text(&at_prompt.stdout).contains("Start with `lesson 1`."));
}
