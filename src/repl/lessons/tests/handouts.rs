//! Students who take a handout as at a terminal or on the page, where it has an answer file.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::rc::Rc;

use proptest::collection::vec;
use proptest::sample::select;
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::TestRunner;
use tempfile::TempDir;

use super::super::{Chapter, built_in, grade, handout, lessons, read, read_chapters};
use super::{Keyboard, Output, exercises, offered_moves, solution_of};
use crate::command::response::Grade;
use crate::command::{CommandError, FileAccess};
use crate::repl::console::Console;
use crate::repl::course::Classroom;
use crate::repl::{OutputFormat, Printer, Repl, SessionOptions, open};

/// Each exercise of the first cluster changes what the next one needs.
const LESSON: &str = "\
# chapter: One
# question: Which?
# wrong: This
# right: That
put apple v1
# exercise: Kill a node.
# allowed: kill restart fill
# goal: nodes_down = 1
# solution: kill node1
# question: And now?
# right: Yes
# wrong: No
# continue: Two
advance 1s
# exercise: Kill another.
# goal: nodes_down = 2
# solution: kill node2
# exercise: Keep one down.
# goal: nodes_down >= 1
# solution: kill node3
# chapter: Three
# exercise: Write twice.
# goal: writes = 2
# solution: put a 1; put b 2
";

/// A folder with a handout, and the teacher's lesson.
struct Desk {
    folder: TempDir,
    lesson: Rc<[Chapter]>,
    has_page: bool,
    screen: Output,
}

impl Desk {
    fn new(lesson: &str) -> Desk {
        Desk::with(read(lesson, "", &FileAccess::Any).unwrap())
    }

    fn with(lesson: Vec<Chapter>) -> Desk {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("handout.kvsim"), handout(&lesson)).unwrap();
        Desk { folder, lesson: lesson.into(), has_page: false, screen: Output::default() }
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("ann.kvsim")
    }

    fn answers(&self) -> String {
        fs::read_to_string(self.file()).unwrap()
    }

    /// Starts a session. Dropping it is like `kill -9`, because it writes nothing more.
    fn start(&self) -> Result<Repl, CommandError> {
        let screen = || Box::new(self.screen.clone());
        let printer = Printer::to(OutputFormat::Text, screen(), screen());
        let mut repl = open::simulated(&SessionOptions::default(), printer, self.has_page).unwrap();
        repl.console.has_page = self.has_page;
        repl.classroom.is_attended = true;
        repl.classroom.answer_path = Some(self.file());
        let is_trusted = true;
        let chapters = read_chapters(&self.folder.path().join("handout.kvsim"), is_trusted)?;
        repl.classroom.file_lesson = Some(chapters.into());
        repl.in_classroom(Classroom::open_file_lesson)?;
        Ok(repl)
    }

    /// Returns the reply to a line, without its line breaks.
    fn types(&self, repl: &mut Repl, line: &str) -> String {
        let start = self.screen.text().len();
        repl.run_typed(line.as_bytes(), &mut Keyboard).unwrap();
        self.screen.text()[start..].split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[track_caller]
    fn sees(&self, repl: &mut Repl, line: &str, part: &str) {
        let reply = self.types(repl, line);
        assert!(reply.contains(part), "{reply}");
    }

    fn grade(&self) -> Grade {
        let mut console = Console::new(Printer::silent(), &SessionOptions::default());
        grade(&self.lesson, &self.file(), &mut console).unwrap()
    }

    fn solved(&self) -> Vec<bool> {
        self.grade().results.iter().map(|result| result.solved).collect()
    }

    fn choices(&self) -> String {
        self.grade().questions.iter().map(|result| result.choice.unwrap_or('-')).collect()
    }

    /// Returns the reason why the handout does not start with this file, which must stay as it is.
    fn refusal(&self, content: &str) -> String {
        fs::write(self.file(), content).unwrap();
        let error = self.start().err().expect("a refusal");
        assert_eq!(self.answers(), content);
        error.diagnostic().message
    }
}

impl Drop for Desk {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}\n{:?}", self.screen.text(), fs::read_to_string(self.file()));
        }
    }
}

const ALL: &str = "b; kill node1; a; next; kill node2; next; put a 1; put b 2";

#[test]
fn file_has_every_move_at_once() {
    let desk = Desk::new(LESSON);
    let repl = &mut desk.start().unwrap();
    assert!(desk.answers().starts_with("# answer to question 1: Which?\n\n"));
    for (line, part) in [
        ("b", "Which?\nb  # That\n"),
        ("fill 2", "node.\nfill 2\n\n"),
        ("back", "node.\n\n"),
        ("kill node3", "node.\nkill node3\n# solved\n"),
        ("lesson 1; a; leave; put a 1", "node.\nkill node3\n# solved\n"),
    ] {
        desk.types(repl, line);
        assert!(desk.answers().contains(part), "{line}");
    }
}

#[test]
fn restart_goes_on_where_the_student_was() {
    let desk = Desk::new(LESSON);
    for (line, task) in [
        ("", "task 1 of 6"),
        ("b; fill 2", "task 2 of 6"),
        ("kill node3", "task 3 of 6"),
        ("a; next; kill node2; next; put a 1", "task 6 of 6"),
        ("put b 2", "end of the handout"),
    ] {
        desk.types(&mut desk.start().unwrap(), line);
        let answers = desk.answers();
        desk.sees(&mut desk.start().unwrap(), "z", task);
        assert_eq!(desk.answers(), answers);
    }
    assert_eq!((desk.solved(), desk.choices()), (vec![true; 4], "ba".to_owned()));
}

#[test]
fn changing_a_choice_leaves_the_try_as_it_is() {
    let desk = Desk::new(LESSON);
    let repl = &mut desk.start().unwrap();
    desk.types(repl, "b; kill node1; a; next; kill node2; next; put a 1");
    desk.sees(repl, "again 3", "Question: And now?");
    desk.sees(repl, "again 1; a", "task 6 of 6");
    desk.sees(repl, "again 3; next", "Your answer is a.");
    desk.sees(repl, "put b 2", "Your answers solve 4 of 4 exercises.");
    assert_eq!((desk.solved(), desk.choices()), (vec![true; 4], "aa".to_owned()));
}

#[test]
fn retake_replaces_the_saved_try_only_if_it_is_as_good() {
    let desk = Desk::new(&LESSON.replace("nodes_down >= 1", "nodes_down = 2"));
    let repl = &mut desk.start().unwrap();
    desk.types(repl, "b; next; a; next; kill node1; kill node2");
    let saved = desk.answers();
    assert_eq!(desk.solved(), [false, true, true, false]);

    desk.sees(repl, "again 2; kill node3", "2 of 4 exercises. This solution does not count");
    assert_eq!(desk.answers(), saved);
    desk.sees(repl, "next; next; kill node2", "Your answers solve 3 of 4 exercises.");
    assert_eq!(desk.solved(), [true, true, true, false]);
}

#[test]
fn retake_counts_at_once_if_the_later_solutions_still_work() {
    for has_page in [false, true] {
        let mut desk = Desk::new(LESSON);
        desk.has_page = has_page;
        let repl = &mut desk.start().unwrap();
        desk.types(repl, "b; next; a; next; kill node1; kill node2; next");
        desk.sees(repl, "again 2; kill node1", "Your answers solve 3 of 4 exercises.");
        assert_eq!(desk.solved(), [true, true, true, false]);
    }
}

#[test]
fn skip_keeps_an_earlier_solution_that_still_works() {
    let desk = Desk::new(LESSON);
    let repl = &mut desk.start().unwrap();
    desk.types(repl, ALL);
    desk.sees(repl, "again 2; kill node3; next; next; next", "Your earlier solution stays.");
    assert!(desk.answers().contains("kill node3\n# solved"));
    desk.sees(repl, "again 2; kill node2; next; next; next", "does not work on this cluster");
    assert_eq!(desk.solved(), [true; 4]);
}

#[test]
fn retake_needs_a_task_that_can_be_reached() {
    let desk = Desk::new(LESSON);
    let repl = &mut desk.start().unwrap();
    desk.sees(repl, "again 4", "Task 4 builds on this one");
    desk.sees(repl, "again 6", "Exercise: Write twice.");
    for line in ["again 0", "again 7", "AGAIN x", "again 1 2"] {
        desk.sees(repl, line, "6 not solved Write twice. `again N` takes the number of a task");
    }
    desk.sees(repl, "lesson 1; again 1", "`again N` is for handouts.");
}

#[test]
fn other_files_are_never_replaced() {
    let desk = Desk::new(LESSON);
    let mine = "# answer to question 1: Which?\nb\n";
    for (content, problem) in [
        ("put a 1\n".to_owned(), "it names none of its tasks"),
        ("# answer to question 1: Last week?\n".to_owned(), "it names none of its tasks"),
        (format!("{mine}# answer to exercise 1: Last week.\nget a\n"), "it answers 'Last week.'"),
        (format!("{mine}# answer to exercise 9\nget a\n"), "fits no task"),
        (mine.replace("b\n", "b  # This\n"), "its text is that of choice a"),
        (mine.replace("b\n", "b  # Those\n"), "its text is 'Those'"),
        ("<!doctype html>\n".to_owned(), "it is a saved page"),
    ] {
        let message = desk.refusal(&content);
        assert!(message.contains("no homework for this") && message.contains(problem), "{message}");
    }

    // The same goes for a file that an editor changes meanwhile.
    fs::write(desk.file(), "").unwrap();
    let repl = &mut desk.start().unwrap();
    fs::write(desk.file(), "notes").unwrap();
    desk.sees(repl, "b", "(another program has changed it)");
    assert_eq!(desk.answers(), "notes");
    fs::remove_file(desk.file()).unwrap();
    desk.sees(repl, "fill 1", "Your answers are saved in");
    assert_eq!(desk.choices(), "b-");
}

#[test]
fn second_session_is_refused() {
    let desk = Desk::new(LESSON);
    let mut first = desk.start().unwrap();
    desk.types(&mut first, "b; leave");
    assert!(desk.refusal(&desk.answers()).contains("another kvsim has it open"));
    drop(first);
    drop(desk.start().unwrap());
    assert_eq!(fs::read_dir(&desk.folder).unwrap().count(), 2);
}

#[test]
fn file_has_no_more_rights_than_in_grading() {
    let desk = Desk::new(LESSON);
    let [rows, copy] = ["rows.tsv", "copy.tsv"].map(|name| desk.folder.path().join(name));
    fs::write(&rows, "pear\tloaded\n").unwrap();
    let moves = format!("load '{}'\ndump '{}'\nput pear typed\n", rows.display(), copy.display());
    let file = format!(
        "# answer to exercise 1: Kill a node.\n{moves}kill node1\n# solved\n\
         # answer to exercise 2: Kill another.\n{}",
        moves.replace("put pear typed\n", "")
    );
    fs::write(desk.file(), file).unwrap();

    let repl = &mut desk.start().unwrap();
    for line in ["get pear", "again 4; get pear", "next; next; again; get pear"] {
        desk.sees(repl, line, "(nil)");
    }
    assert!(!copy.exists());
    desk.sees(repl, &format!("again 6; load '{}'", rows.display()), "not allowed in homework");
}

#[test]
fn edited_file_keeps_its_lines_but_proves_nothing() {
    let desk = Desk::new(LESSON);
    let claim = "# Ann\n\n# answer to question 1: Which?\n# A guess\nb  # That\n\n\
                 # answer to exercise 1: Kill a node.\nfill 1\n# solved\n";
    fs::write(desk.file(), format!("\u{feff}{}", claim.replace('\n', "\r\n"))).unwrap();
    let repl = &mut desk.start().unwrap();
    desk.sees(repl, "again 0", "2 not solved Kill a node.");
    assert!(desk.answers().starts_with(claim));
    desk.sees(repl, "kill node1", "Your answers solve 1 of 4 exercises.");
}

#[test]
fn new_version_of_a_handout_takes_the_answers_along() {
    let desk = Desk::new(LESSON);
    desk.types(&mut desk.start().unwrap(), ALL);
    let newer =
        Desk::new(&format!("# chapter: New\n# question: New?\n# right: A\n# wrong: B\n{LESSON}"));
    fs::copy(desk.file(), newer.file()).unwrap();
    newer.sees(&mut newer.start().unwrap(), "again 1; b", "end of the handout");
    assert_eq!((newer.solved(), newer.choices()), (vec![true; 4], "bba".to_owned()));
}

#[test]
fn answer_file_stays_with_its_handout() {
    let desk = Desk::new(LESSON);
    let repl = &mut desk.start().unwrap();
    let path = desk.folder.path().join("handout.kvsim");
    desk.types(repl, "b; leave; put a 1");
    desk.sees(repl, &format!("save '{}' --yes", desk.file().display()), "takes your answers");

    fs::write(&path, fs::read_to_string(&path).unwrap() + "# hint: Use put.\n").unwrap();
    desk.sees(repl, &format!("lesson '{}'; kill node1", path.display()), "=> Solved.");
    assert_eq!((desk.solved()[0], desk.choices()), (true, "b-".to_owned()));
}

#[test]
fn grade_is_what_random_students_saw() {
    let mut runner = TestRunner::deterministic();
    for student in 0..30 {
        take_at_random(Desk::new(LESSON), student % 2 == 0, &mut runner);
    }
}

#[test]
#[ignore = "slow"]
fn grade_is_what_random_students_saw_in_every_lesson() {
    let mut runner = TestRunner::deterministic();
    for number in 1..=lessons().len() {
        for has_page in [false, true, false, true] {
            take_at_random(Desk::with(built_in(number).unwrap()), has_page, &mut runner);
        }
    }
}

/// Mixes right moves with wrong ones, skips, `back`, second tries, Ctrl-C and restarts.
fn take_at_random(mut desk: Desk, has_page: bool, runner: &mut TestRunner) {
    desk.has_page = has_page;
    let words = "a, a, b, next, next, back, again, again 1, again 2, again 3, again 4, advance 1s";
    let mut lines: Vec<String> = words.split(", ").map(str::to_owned).collect();
    for (_, exercise) in desk.lesson.iter().flat_map(|chapter| exercises(&chapter.steps)) {
        lines.extend(vec![solution_of(&exercise).join("; "); 3]);
        lines.extend(offered_moves(&exercise).take(3));
    }
    // The first numbers stand for a restart, and for the points at which Ctrl-C strikes.
    let actions = vec((select(lines), 0..16_u64), 10..30).new_tree(runner).unwrap().current();

    let mut repl = desk.start().unwrap();
    for (line, mishap) in actions {
        let cluster = repl.current().backend().simulator().unwrap();
        match mishap {
            0 | 1 => {
                drop(repl);
                repl = desk.start().unwrap();
            }
            2..6 => cluster.session().interrupt_after((mishap - 2).pow(4) + 1),
            _ => {}
        }
        desk.screen.0.borrow_mut().extend(format!("lesson> {line}\n").bytes());
        desk.types(&mut repl, &line);
        while repl.classroom.lesson.is_none() {
            repl.console.interrupt.set(false);
            let _ = repl.in_classroom(Classroom::open_file_lesson);
        }
    }

    let grade = desk.grade();
    let (score, choices) = last_said(&desk.screen.text());
    assert_eq!(grade.solved, score, "{grade:?}");
    assert!(grade.warnings.is_empty(), "{grade:?}");
    let graded: String = grade.questions.iter().filter_map(|result| result.choice).collect();
    assert_eq!(graded, choices.values().collect::<String>());

    let list = desk.types(&mut repl, "again 0");
    for result in grade.results {
        let row = format!("not solved {}", result.task);
        assert_eq!(result.solved, !list.contains(&row), "{row}");
    }
}

/// Returns the number of solved exercises that a screen has last named, and the last choice for the
/// number of each task. That number of exercises must never fall.
fn last_said(screen: &str) -> (usize, BTreeMap<usize, char>) {
    let (mut score, mut task, mut choices) = (0, 0, BTreeMap::new());
    for line in screen.lines() {
        let number_after = |start| line.strip_prefix(start)?.split(' ').next()?.parse().ok();
        task = number_after("[task ").unwrap_or(task);
        if let Some(count) = number_after("Your answers solve ") {
            assert!(count >= score.max(1));
            score = count;
        }
        if let Some(letter) = line.strip_prefix("Your answer is ") {
            choices.insert(task, letter.chars().next().unwrap());
        }
    }
    (score, choices)
}
