//! Tries every short way through each built-in exercise. A goal that tests only a proxy lets some
//! way pass after which the lesson says what is not so.

mod budget;
mod handouts;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::rc::Rc;

use kvsim_sim::Cluster;

use super::player::{Course, Lesson};
use super::{ChapterStep, Exercise, built_in, lessons};
use crate::command::FileAccess;
use crate::repl::console::Console;
use crate::repl::driver::Driver;
use crate::repl::{OutputFormat, Printer, SessionOptions};
use crate::session::Session;
use crate::session::input::parse_line;

/// Checks what the steps after the exercises of lesson `number` state, at the lesson's end. It asks
/// the cluster with ordinary commands, so that it shares no code with the goals.
fn check_claims(number: usize, student: &mut Student) {
    match number {
        1 => {
            student.sees("where apple", "belongs on node4");
            assert_eq!(student.cluster().members(), ["node2", "node3", "node4"]);
        }
        2 => {
            for owner in student.cluster().inspect().ring().owners {
                assert!((0.14..0.26).contains(&owner.primary), "{owner:?}");
            }
        }
        3 => {
            let owners = student.cluster().inspect().ring().owners;
            let [old @ .., new] = owners.as_slice() else { panic!("no nodes") };
            assert!(old.len() == 3 && old.iter().all(|owner| owner.primary > new.primary));
        }
        4 => student.has_seen("a\n1\nRead from node1 (cache hit)"),
        5 => {
            student.has_seen("kvsim> get apple\nv3\n");
            assert!(!student.types("log node1").contains("v2"));
        }
        6 => {
            student.has_seen("kvsim> get apple\nv1\n");
            assert_eq!(student.down(), ["node1", "node2", "node3"]);
        }
        7 => {
            student.sees("get apple --consistency one", "v3");
            assert_eq!(student.down(), ["node1", "node3"]);
        }
        8 => student.has_seen("v1\nThis read is stale"),
        9 => assert_eq!(student.values("apple"), ["v3"; 3]),
        10 => {
            student.has_seen("v1\nThis read is stale");
            student.sees("show apple", "No replica has the key apple");
        }
        11 => {
            student.has_seen("marked node5 as dead");
            let members = student.types("members");
            let mut rows = members.lines().filter(|row| row.starts_with("node5"));
            assert!(rows.all(|row| !row.contains("dead") && !row.contains("down")), "{members}");
            assert_eq!(student.down(), ["node4"]);
            assert!(!student.output.text().contains("not paused"));
        }
        12 => {
            let report = student.cluster().inspect().leader();
            assert!(report.term > 1 && report.known_to.len() <= 4, "{report:?}");
            assert!(report.others.iter().any(|view| view.node == "node1" && view.term == 1));
            student.sees("put apple v1 --via node1 --consistency all", "unreachable from node1");
        }
        13 => student.has_seen("--consistency all\nbob\n"),
        14 => {
            assert_eq!(student.down(), ["node1", "node3", "node5"]);
            let newest = student.cluster().members().pop().unwrap();
            assert_eq!(student.cluster().inspect().keys(Some(&newest)).unwrap().len(), 1_000);
            student.sees("get key1", "value1");
        }
        15 => student.has_seen("kvsim> get apple\nv1\n"),
        16 => student.sees("get visits -q", "8"),
        17 => {
            let output = student.output.text();
            let outcomes = ["ann = 100\nbob = 100\n", "ann = 90\nbob = 110\n"];
            assert!(outcomes.iter().any(|balances| output.contains(balances)));
            assert_eq!(student.down(), ["node2"]);
        }
        18 => assert!(student.cluster().members().len() > 3),
        19 => assert!(student.cluster().inspect().count() > 1),
        20 => student.sees("advance 5s; advance 3s", "no errors"),
        _ => panic!("add the claims of lesson {number}"),
    }
}

#[test]
#[ignore = "slow"]
fn later_steps_hold_however_an_exercise_is_solved() {
    for (number, lesson) in (1..).zip(lessons()) {
        for (step, exercise) in exercises(&lesson.steps) {
            let mut solutions = 0;
            let mut sequences = vec![Vec::new()];
            while let Some(moves) = sequences.pop() {
                let mut student = Student::at(number, step);
                let is_news = student.tries(&moves);
                // Any longer sequence would repeat another one, or go on after the exercise.
                if is_news && student.is_working() && moves.len() < MAX_MOVES {
                    let longer = |next| [moves.clone(), vec![next]].concat();
                    sequences.extend(offered_moves(&exercise).map(longer));
                }

                student.tries(&solution_of(&exercise));
                if !student.is_working() {
                    solutions += 1;
                    student.finishes();
                    check_claims(number, &mut student);
                }
            }
            assert!(solutions > 1, "lesson {number}");
        }
    }
}

/// Types the solution with another key or another node, and one offered move before or after it.
#[test]
#[ignore = "slow"]
fn later_steps_hold_with_a_key_or_a_node_that_no_button_offers() {
    for (number, lesson) in (1..).zip(lessons()) {
        for (step, exercise) in exercises(&lesson.steps) {
            let nodes = Student::at(number, step).cluster().members();
            let extras = offered_moves(&exercise).map(|extra| vec![extra]);
            for extra in extras.chain([Vec::new()]) {
                for variant in variants(&solution_of(&exercise), &nodes) {
                    for moves in [[&extra[..], &variant].concat(), [&variant[..], &extra].concat()]
                    {
                        let mut student = Student::at(number, step);
                        student.tries(&moves);
                        if !student.is_working() {
                            student.finishes();
                            check_claims(number, &mut student);
                        }
                    }
                }
            }
        }
    }
}

/// Returns `solution` with each of its keys and nodes replaced in turn: a key by a new one, and a
/// node by each of the other `nodes` and a new one.
fn variants(solution: &[String], nodes: &[String]) -> Vec<Vec<String>> {
    let mut replacements = BTreeSet::new();
    for line in solution {
        let words: Vec<&str> = line.split(' ').collect();
        if let ["put" | "get" | "del" | "incr", key, ..] = words[..] {
            replacements.insert((key, "pear"));
        }
        for node in words.into_iter().filter(|word| word.starts_with("node")) {
            let others = nodes.iter().map(String::as_str).chain(["node9"]);
            replacements.extend(others.filter(|other| *other != node).map(|other| (node, other)));
        }
    }
    let replace = |(old, new)| solution.iter().map(|line| line.replace(old, new)).collect();
    replacements.into_iter().map(replace).collect()
}

#[test]
fn later_steps_hold_after_an_exercise_is_skipped() {
    for (number, lesson) in (1..).zip(lessons()) {
        for (step, exercise) in exercises(&lesson.steps) {
            let mut student = Student::at(number, step);
            student.tries(&[offered_moves(&exercise).next().unwrap()]);
            student.finishes();
            check_claims(number, &mut student);
        }
    }
}

#[test]
fn hints_of_exercises_name_only_allowed_moves() {
    for (number, lesson) in (1..).zip(lessons()) {
        for (step, _) in exercises(&lesson.steps) {
            Student::at(number, step).tries(&["hint".to_owned()]);
        }
    }
}

fn exercises(steps: &[ChapterStep]) -> Vec<(usize, Exercise)> {
    let exercise = |(index, step): (usize, &ChapterStep)| match step {
        ChapterStep::Exercise(exercise) => Some((index, exercise.clone())),
        _ => None,
    };
    steps.iter().enumerate().filter_map(exercise).collect()
}

/// Returns the commands that are complete as the exercise offers them.
fn offered_moves(exercise: &Exercise) -> impl Iterator<Item = String> {
    let offers = exercise.suggested_commands().into_iter();
    offers.map(|offer| offer.replace('`', "")).filter(|offer| {
        let is_valid = parse_line(offer.as_bytes()).all(|input| input.parsed.is_ok());
        is_valid && !offer.contains(|letter: char| letter.is_ascii_uppercase())
    })
}

fn solution_of(exercise: &Exercise) -> Vec<String> {
    let statements = exercise.solution.iter().flat_map(|line| parse_line(line.as_bytes()));
    statements.map(|input| input.typed.text).collect()
}

#[test]
fn homework_has_only_the_waiting_of_stopped_commands() {
    let script = "# exercise: Stop node2.\n# goal: state of node2 = down\n";
    let mut console = Console::new(Printer::silent(), &SessionOptions::default());
    let chapters = super::read(script, "", &FileAccess::Any).unwrap();
    let mut lesson = Lesson::open(chapters, false, &mut console).unwrap();
    for line in ["fill 5000", "advance 1000h"] {
        let simulation = &mut lesson.simulation;
        simulation.backend().simulator().unwrap().session().interrupt_after(100);
        let input = parse_line(line.as_bytes()).next().unwrap();
        assert!(lesson.run(input, &mut Keyboard, &mut console).unwrap().has_failed);
        console.interrupt.set(false);
    }

    let cluster = lesson.simulation.cluster();
    assert!(cluster.world_view().stored_keys().keys.is_empty());
    let text = lesson.write_homework().text;
    let [_, wait] = text.lines().collect::<Vec<_>>()[..] else { panic!("{text}") };
    assert!(wait.starts_with("advance ") && wait.ends_with('s'), "{text}");
}

/// A student at a terminal.
struct Student {
    lesson: Lesson,
    /// The step of the exercise that the student has come for.
    exercise: usize,
    console: Console,
    output: Output,
    /// All that the student has typed, for the message of a failure.
    typed: Vec<String>,
}

impl Student {
    fn taking(course: Course) -> Student {
        let output = Output::default();
        let printer =
            Printer::to(OutputFormat::Text, Box::new(output.clone()), Box::new(output.clone()));
        let mut console = Console::new(printer, &SessionOptions::default());
        let lesson = course.open(0, &mut console).unwrap();
        Student { exercise: lesson.step, lesson, console, output, typed: Vec::new() }
    }

    /// Opens lesson `number`, and skips ahead to a step.
    fn at(number: usize, step: usize) -> Student {
        let mut student = Student::taking(Course::new(built_in(number).unwrap()));
        student.exercise = step;
        while !student.is_working() {
            student.types("next");
        }
        student.output.0.borrow_mut().clear();
        student
    }

    /// Returns true while the lesson waits at the exercise.
    fn is_working(&self) -> bool {
        self.lesson.step == self.exercise
    }

    /// Makes moves until the exercise is solved. Returns false if the last one had no effect.
    fn tries(&mut self, moves: &[String]) -> bool {
        let mut has_effect = true;
        for line in moves {
            if !self.is_working() {
                break;
            }
            let changes = self.lesson.simulation.count_changes();
            self.output.write_all(format!("{line}\n").as_bytes()).unwrap();
            let reply = self.types(line);
            has_effect = self.lesson.simulation.count_changes() > changes;
            if self.is_working() {
                self.check_suggestions(&reply, line);
            }
        }
        has_effect
    }

    /// Checks that the exercise allows each move that a hint in the `reply` to `line` names.
    fn check_suggestions(&self, reply: &str, line: &str) {
        let start = if line == "hint" { Some(0) } else { reply.find("hint:") };
        let reply =
            reply[start.unwrap_or(reply.len())..].split_whitespace().collect::<Vec<_>>().join(" ");
        for suggestion in reply.split('`').skip(1).step_by(2) {
            let is_flag = suggestion.starts_with("--");
            let suggestion = if is_flag { &format!("{line} {suggestion}") } else { suggestion };
            for input in parse_line(suggestion.as_bytes()) {
                let is_refused = match &input.parsed {
                    Ok(parsed) => self.lesson.allow(parsed, &input.typed.text).is_err(),
                    Err(_) => input.name().is_some_and(|name| self.lesson.refuses(name)),
                };
                assert!(!is_refused, "`{suggestion}` in: {reply}");
            }
        }
    }

    /// Skips to the end of the lesson.
    fn finishes(&mut self) {
        while self.lesson.step().is_some() {
            self.types("next");
        }
        assert!(!self.output.text().contains("warning: the lesson"));
    }

    /// Runs a line, and returns the output of its last statement.
    fn types(&mut self, line: &str) -> String {
        self.typed.push(line.to_owned());
        let mut start = 0;
        for input in parse_line(line.as_bytes()) {
            start = self.output.text().len();
            if !self.lesson.try_word(&input.typed.text, &mut self.console).unwrap() {
                self.lesson.run(input, &mut Keyboard, &mut self.console).unwrap();
            }
        }
        self.output.text().split_off(start)
    }

    fn sees(&mut self, line: &str, part: &str) {
        assert!(self.types(line).contains(part), "{line}: {part}");
    }

    fn has_seen(&self, part: &str) {
        assert!(self.output.text().contains(part), "{part}");
    }

    fn cluster(&self) -> &Cluster {
        self.lesson.simulation.cluster()
    }

    fn down(&self) -> Vec<String> {
        self.cluster().world_view().hosts.down_nodes()
    }

    /// Returns the value of a key on each node.
    fn values(&self, key: &str) -> Vec<String> {
        let value_on = |name: &String| self.cluster().peek(name, key).unwrap().unwrap();
        let members = self.cluster().members();
        members.iter().map(|name| String::from_utf8_lossy(&value_on(name)).into_owned()).collect()
    }
}

/// Tells the way to a failure.
impl Drop for Student {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{:?} {:?}\n{}", self.lesson.number(), self.typed, self.output.text());
        }
    }
}

struct Keyboard;

impl Driver for Keyboard {}

/// Both streams of the terminal.
#[derive(Clone, Default)]
struct Output(Rc<RefCell<Vec<u8>>>);

impl Output {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.borrow()).into_owned()
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

const MAX_MOVES: usize = 3;
