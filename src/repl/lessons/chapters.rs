//! Parses chapters. A chapter is an ordinary script, so `kvsim run` can run it too. Its comments
//! begin with *marks*, such as `#:` or `# goal:`, which say what they are for:
//!
//! ```text
//! # chapter: The ring
//! # with: --nodes 4 --vnodes 1 --replicas 1
//! # scene: ring
//! #: A write goes straight to the key's primary.
//! put apple v1
//! # exercise: Remove one node, so that apple moves to node4.
//! # goal: primary of apple = node4
//! # solution: removenode node1
//! #= When a node leaves, its keys go to the next node clockwise.
//! ```
//!
//! The guide describes the marks: [`demo`](crate::guide::demo), and
//! [`lessons`](crate::guide::lessons) for questions and exercises.

use kvsim_sim::api::recording::{QuizQuestion, RecordedEvent};
use kvsim_sim::cluster::ClusterConfig;

use super::ExerciseGoal;
use super::staging::Staging;
use crate::command::settings::{self, Overrides};
use crate::command::{FileAccess, directive, grammar, script_header};

/// A chapter of the demo, or a lesson.
#[derive(Debug, Default)]
pub struct Chapter {
    /// The title.
    pub title: String,
    /// The heading under which the lesson is listed; may be empty.
    pub group: String,
    /// The number of a built-in lesson, counted from 1.
    pub number: Option<usize>,
    /// The flags of `# with:`.
    header: Overrides,
    /// True if the chapter reuses the previous chapter's cluster.
    pub continues: bool,
    /// The files that its commands may use.
    pub access: FileAccess,
    /// The steps, in order.
    pub steps: Vec<ChapterStep>,
}

/// A part of a chapter.
#[derive(Clone, Debug)]
pub enum ChapterStep {
    /// The [`RecordedEvent::Scene`] of the paragraph, question or exercise that follows.
    Scene(RecordedEvent),
    /// A paragraph.
    Say(String),
    /// A conclusion.
    Conclude(String),
    /// A command line that the chapter types, and true if its responses are hidden.
    Type(String, bool),
    /// A multiple-choice question.
    Question(QuizQuestion),
    /// An exercise.
    Exercise(Exercise),
}

/// A task that is solved when the cluster reaches all goals at once.
#[derive(Clone, Debug, Default)]
pub struct Exercise {
    /// The task.
    pub text: String,
    /// The commands that may change the cluster; an empty list allows all.
    pub allowed: Vec<AllowedCommand>,
    /// The goals, at least one.
    pub goals: Vec<ExerciseGoal>,
    /// A hint; may be empty.
    pub hint: String,
    /// The lines of a solution; may be empty.
    pub solution: Vec<String>,
}

/// A command that an exercise allows.
#[derive(Clone, Debug)]
pub struct AllowedCommand {
    /// The name of the command.
    pub name: &'static str,
    /// The required arguments. An uppercase word is a wildcard, and an empty list allows any
    /// arguments.
    arguments: Vec<String>,
}

impl AllowedCommand {
    /// Parses the text of `# allowed:`, such as ``get `kill node1` ``. A bare name allows any
    /// arguments, and a command between backticks allows only its own.
    fn parse_all(text: &str) -> Result<Vec<AllowedCommand>, String> {
        let mut allowed = Vec::new();
        for (index, part) in text.split('`').enumerate() {
            // Every second part is between backticks, and is one command with its arguments.
            let is_quoted = index % 2 == 1;
            let commands = if is_quoted { vec![part] } else { part.split([' ', ',']).collect() };

            for command in commands {
                let mut words = command.split_whitespace();
                let Some(name) = words.next() else { continue };
                let spec = grammar::find(name).ok_or(format!("there is no command '{name}'"))?;
                let arguments = words.map(str::to_owned).collect();
                allowed.push(AllowedCommand { name: spec.name, arguments });
            }
        }
        Ok(allowed)
    }

    fn accepts(&self, name: &str, arguments: &[&str]) -> bool {
        if self.name != name {
            return false;
        }
        if self.arguments.is_empty() {
            return true;
        }
        if self.arguments.len() != arguments.len() {
            return false;
        }

        let is_wildcard = |word: &str| word.bytes().all(|byte| byte.is_ascii_uppercase());
        let mut pairs = self.arguments.iter().zip(arguments);
        pairs.all(|(expected, actual)| expected == actual || is_wildcard(expected))
    }

    fn has_arguments(&self) -> bool {
        !self.arguments.is_empty()
    }

    /// Returns the name and the arguments.
    pub(super) fn words(&self) -> Vec<String> {
        let mut words = vec![self.name.to_owned()];
        words.extend_from_slice(&self.arguments);
        words
    }

    /// Returns the command between backticks.
    fn text(&self) -> String {
        format!("`{}`", self.words().join(" "))
    }
}

impl Exercise {
    /// Returns true if the command `name` may change the cluster with these arguments.
    pub(crate) fn allows(&self, name: &str, arguments: &[&str]) -> bool {
        self.allowed.is_empty()
            || self.allowed.iter().any(|allowed| allowed.accepts(name, arguments))
    }

    /// Returns the allowed commands, separated by commas.
    pub(crate) fn allowed_commands(&self) -> String {
        let mut texts = Vec::new();
        for command in &self.allowed {
            // If the bare name is allowed too, a form with arguments is only a suggestion.
            let is_suggestion = command.has_arguments() && self.allows(command.name, &[]);
            if !is_suggestion {
                texts.push(command.text());
            }
        }
        texts.join(", ")
    }

    /// Returns the commands to suggest with the task: each allowed command that has arguments, and
    /// each bare name that is not also listed with arguments.
    pub fn suggested_commands(&self) -> Vec<String> {
        let mut texts = Vec::new();
        for command in &self.allowed {
            let is_spelled_out =
                self.allowed.iter().any(|form| form.name == command.name && form.has_arguments());
            if command.has_arguments() || !is_spelled_out {
                texts.push(command.text());
            }
        }
        texts
    }
}

impl ChapterStep {
    /// Returns the command lines that complete the step.
    pub(crate) fn commands(&self) -> &[String] {
        match self {
            ChapterStep::Type(line, _) => std::slice::from_ref(line),
            ChapterStep::Exercise(exercise) => &exercise.solution,
            _ => &[],
        }
    }

    /// Converts the step to a recording event. Command lines have none, because they are recorded
    /// when they run.
    pub(crate) fn event(&self) -> Option<RecordedEvent> {
        Some(match self.clone() {
            ChapterStep::Scene(event) => event,
            ChapterStep::Say(text) => RecordedEvent::Say { text, conclusion: false },
            ChapterStep::Conclude(text) => RecordedEvent::Say { text, conclusion: true },
            ChapterStep::Question(question) => RecordedEvent::Question(question),
            ChapterStep::Exercise(exercise) => RecordedEvent::Exercise {
                text: exercise.text,
                hint: exercise.hint,
                solution: exercise.solution,
            },
            ChapterStep::Type(..) => return None,
        })
    }

    /// Returns the text that a terminal shows for the step.
    pub fn paragraphs(&self) -> Vec<String> {
        match self {
            ChapterStep::Scene(_) => Vec::new(),
            ChapterStep::Say(text) => vec![text.clone()],
            ChapterStep::Conclude(text) => vec![format!("=> {text}")],
            ChapterStep::Type(line, _) => vec![format!("kvsim> {line}")],
            ChapterStep::Question(question) => {
                let mut paragraphs = vec![String::new(), format!("Question: {}", question.text)];
                for (letter, choice) in ('a'..).zip(&question.choices) {
                    paragraphs.push(format!("  {letter}) {choice}"));
                }
                paragraphs
            }
            ChapterStep::Exercise(exercise) => {
                vec![String::new(), format!("Exercise: {}", exercise.text)]
            }
        }
    }
}

/// Returns the feedback on `choice`, or reveals the correct answer if there is no choice.
pub(crate) fn verdict(question: &QuizQuestion, choice: Option<usize>) -> ChapterStep {
    let letter = ('a'..).nth(question.correct).expect("`read` allows at most 26 choices");
    let with_why = |start: &str| format!("{start} {}", question.why).trim_end().to_owned();
    match choice {
        Some(choice) if choice == question.correct => ChapterStep::Conclude(with_why("Right.")),
        Some(_) => ChapterStep::Say(with_why(&format!("No, the answer is {letter}."))),
        None => ChapterStep::Say(with_why(&format!("The answer is {letter}."))),
    }
}

impl Chapter {
    /// Counts the exercises.
    pub fn exercises(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, ChapterStep::Exercise(_))).count()
    }

    /// Returns the chapter's cluster configuration. `seed` applies unless the chapter sets its own.
    pub(crate) fn config(&self, seed: u64) -> ClusterConfig {
        let defaults = ClusterConfig { seed, ..settings::defaults() };
        self.header.apply(&defaults).expect("the header was checked when it was read")
    }

    /// Appends `text` to the last paragraph, question or exercise.
    fn continue_last_step(&mut self, text: &str) {
        match self.steps.last_mut() {
            Some(ChapterStep::Say(start) | ChapterStep::Conclude(start)) => append(start, text),
            Some(ChapterStep::Question(question)) => append(&mut question.text, text),
            Some(ChapterStep::Exercise(exercise)) => append(&mut exercise.text, text),
            Some(ChapterStep::Scene(_) | ChapterStep::Type(..)) | None => {}
        }
    }

    /// Returns the question that a comment with `mark` belongs to. It must be the last step.
    fn question_for(&mut self, mark: &str) -> Result<&mut QuizQuestion, String> {
        match self.steps.last_mut() {
            Some(ChapterStep::Question(question)) => Ok(question),
            _ => Err(format!("`{mark}` must follow `# question:`")),
        }
    }

    /// Returns the exercise that a comment with `mark` belongs to. It must be the last step.
    fn exercise_for(&mut self, mark: &str) -> Result<&mut Exercise, String> {
        match self.steps.last_mut() {
            Some(ChapterStep::Exercise(exercise)) => Ok(exercise),
            _ => Err(format!("`{mark}` must follow `# exercise:`")),
        }
    }
}

/// Returns the chapters of `kvsim demo`.
pub(crate) fn tour() -> Vec<Chapter> {
    read(include_str!("tour.kvsim"), "", &FileAccess::Any).expect("the built-in tour parses")
}

/// Returns the lessons of `kvsim lesson`.
pub fn lessons() -> Vec<Chapter> {
    let mut lessons = read(include_str!("lessons.kvsim"), "", &FileAccess::Any)
        .expect("the built-in lessons parse");
    for (number, lesson) in (1..).zip(&mut lessons) {
        lesson.number = Some(number);
    }
    lessons
}

/// Returns the index of the chapter that creates the cluster used by chapter `index`.
pub(crate) fn first_on_cluster(chapters: &[Chapter], index: usize) -> usize {
    chapters[..=index].iter().rposition(|chapter| !chapter.continues).unwrap_or(0)
}

/// Returns true if a script has a question, an exercise or several chapters.
pub(crate) fn is_lesson(script: &str) -> bool {
    let count = |mark| directive::count(mark, script);
    count("# question:") > 0 || count("# exercise:") > 0 || count("# chapter:") > 1
}

/// Returns true if a command line is marked to hide its responses.
pub(crate) fn hides_answers(line: &str) -> bool {
    let comment = line.rsplit_once('#');
    comment.is_some_and(|(_, text)| text.trim().eq_ignore_ascii_case("output hidden"))
}

/// Returns the mark that a comment resembles. A misspelt goal would count as a comment, and let
/// wrong solutions pass.
fn misspelt_mark(comment: &str) -> Option<&'static str> {
    let (word, _) = comment.strip_prefix('#')?.split_once(':')?;
    let word = word.trim().to_lowercase();

    MARKS.into_iter().find(|mark| {
        let name = mark.trim_matches(['#', ' ', ':']);
        let max_typos = name.len() / 3;
        // The marks `#:` and `#=` have no name that could be misspelt.
        name.len() > 1 && strsim::osa_distance(&word, name) <= max_typos
    })
}

/// Parses a script into chapters. `name` is the default title.
///
/// # Errors
/// Returns a description of the first error, with its line number.
pub fn read(script: &str, name: &str, access: &FileAccess) -> Result<Vec<Chapter>, String> {
    let chapters = read_part(script, 1, name, access, &mut Staging::default())?;
    if let [only] = chapters.as_slice()
        && only.steps.is_empty()
        && only.title == name
    {
        return Err("it contains no commands".to_owned());
    }
    Ok(chapters)
}

/// Parses the part of a script that begins at `first_line`. `staging` carries the scene from one
/// part to the next.
pub(crate) fn read_part(
    script: &str,
    first_line: u64,
    name: &str,
    access: &FileAccess,
    staging: &mut Staging,
) -> Result<Vec<Chapter>, String> {
    let mut parser = Parser {
        chapters: Vec::new(),
        chapter: Chapter { title: name.to_owned(), access: access.clone(), ..Chapter::default() },
        group: String::new(),
        staging,
        last_mark: None,
        is_lesson: is_lesson(script),
    };
    for (number, line) in (first_line..).zip(script.lines()) {
        parser.read_line(line.trim()).map_err(|problem| format!("line {number}: {problem}"))?;
    }

    let Parser { mut chapters, chapter, .. } = parser;
    chapters.push(chapter);

    // Questions and exercises span several lines, so validate them last.
    validate(&chapters)?;
    Ok(chapters)
}

/// Builds chapters from the lines of a script.
struct Parser<'a> {
    /// The finished chapters.
    chapters: Vec<Chapter>,
    /// The chapter that is being read. The first one begins without a `# chapter:`.
    chapter: Chapter,
    /// The text of the last `# group:`, which applies to the chapters after it.
    group: String,
    staging: &'a mut Staging,
    /// The mark of the previous line, if it had one.
    last_mark: Option<&'static str>,
    /// True if a misspelt mark is an error rather than a comment.
    is_lesson: bool,
}

impl Parser<'_> {
    /// Reads a marked comment, a command line, or a line to ignore.
    fn read_line(&mut self, line: &str) -> Result<(), String> {
        let marked = |mark| Some((mark, directive::text_after(mark, line)?));
        if let Some((mark, text)) = MARKS.into_iter().find_map(marked) {
            self.read_comment(mark, text)?;
            self.last_mark = Some(mark);
            return Ok(());
        }
        self.last_mark = None;

        if self.is_lesson
            && let Some(mark) = misspelt_mark(line)
        {
            return Err(format!("this comment looks like `{mark}`, but is spelled differently"));
        }
        if !line.is_empty() && !line.starts_with('#') {
            self.chapter.steps.push(ChapterStep::Type(line.to_owned(), hides_answers(line)));
        }
        Ok(())
    }

    /// Reads a comment that consists of `mark` and `text`.
    fn read_comment(&mut self, mark: &str, text: &str) -> Result<(), String> {
        let chapter = &mut self.chapter;
        match mark {
            // The marks that begin and configure a chapter.
            "# group:" => self.group = text.to_owned(),
            "# chapter:" => self.begin_chapter(text),
            "# continue:" => {
                if chapter.steps.is_empty() {
                    return Err("`# continue:` must follow a chapter".to_owned());
                }
                self.begin_chapter(text);
                self.chapter.continues = true;
            }
            "# with:" if chapter.continues => {
                return Err("`# with:` cannot change the cluster of a continued chapter".to_owned());
            }
            "# with:" => chapter.header = script_header::read(text, &chapter.access)?,

            // The marks that describe the picture of the next step.
            "# scene:" => self.staging.set_scene(text)?,
            "# headline:" => append(self.staging.headline()?, text),
            "# clients:" => self.staging.set_clients(text)?,

            // The marks that begin a step. Adjacent lines with the same mark form one text.
            "#:" | "#=" | "# question:" | "# exercise:" if self.last_mark == Some(mark) => {
                chapter.continue_last_step(text);
            }
            "#:" => self.begin_step(ChapterStep::Say(text.to_owned())),
            "#=" => self.begin_step(ChapterStep::Conclude(text.to_owned())),
            "# question:" => self.begin_step(ChapterStep::Question(QuizQuestion {
                text: text.to_owned(),
                correct: NOT_GIVEN,
                ..QuizQuestion::default()
            })),
            "# exercise:" => self.begin_step(ChapterStep::Exercise(Exercise {
                text: text.to_owned(),
                ..Exercise::default()
            })),

            // The parts of a question.
            "# wrong:" => chapter.question_for(mark)?.choices.push(text.to_owned()),
            "# right:" => {
                let question = chapter.question_for(mark)?;
                if question.correct != NOT_GIVEN {
                    return Err("a question can have only one right answer".to_owned());
                }
                question.correct = question.choices.len();
                question.choices.push(text.to_owned());
            }
            "# why:" => append(&mut chapter.question_for(mark)?.why, text),

            // The parts of an exercise.
            "# goal:" => chapter.exercise_for(mark)?.goals.push(ExerciseGoal::parse(text)?),
            "# hint:" => append(&mut chapter.exercise_for(mark)?.hint, text),
            "# solution:" => chapter.exercise_for(mark)?.solution.push(text.to_owned()),
            "# allowed:" => {
                chapter.exercise_for(mark)?.allowed.extend(AllowedCommand::parse_all(text)?);
            }

            _ => unreachable!("every entry of `MARKS` has an arm"),
        }
        Ok(())
    }

    /// Adds a paragraph, a question or an exercise, after its scene if it has one.
    fn begin_step(&mut self, step: ChapterStep) {
        if let Some(scene) = self.staging.next_scene() {
            self.chapter.steps.push(ChapterStep::Scene(scene));
        }
        self.chapter.steps.push(step);
    }

    /// Begins a chapter on a new cluster. If the current chapter has no steps yet, it only gets the
    /// new title, so a `# with:` before `# chapter:` still applies.
    fn begin_chapter(&mut self, title: &str) {
        if !self.chapter.steps.is_empty() {
            let next = Chapter { access: self.chapter.access.clone(), ..Chapter::default() };
            self.chapters.push(std::mem::replace(&mut self.chapter, next));
        }
        self.chapter.title = title.to_owned();
        self.chapter.group = self.group.clone();
        self.chapter.continues = false;
        *self.staging = Staging::default();
    }
}

/// Appends another line to a text, separated by a space.
fn append(text: &mut String, line: &str) {
    *text = format!("{text} {line}").trim().to_owned();
}

/// Checks that each question has its choices, and each exercise a goal.
fn validate(chapters: &[Chapter]) -> Result<(), String> {
    for step in chapters.iter().flat_map(|chapter| &chapter.steps) {
        match step {
            ChapterStep::Question(QuizQuestion { text, choices, correct, .. }) => {
                // Each choice needs a letter of its own.
                let has_valid_count = (2..=26).contains(&choices.len());
                if *correct == NOT_GIVEN || !has_valid_count {
                    return Err(format!(
                        "the question '{text}' needs one `# right:` and 1 to 25 `# wrong:`"
                    ));
                }
            }
            ChapterStep::Exercise(Exercise { text, goals, .. }) if goals.is_empty() => {
                return Err(format!("the exercise '{text}' needs a `# goal:`"));
            }
            _ => {}
        }
    }
    Ok(())
}

#[rustfmt::skip]
const MARKS: [&str; 18] = [
    "# group:", "# chapter:", "# continue:", "# with:", "#:", "#=", "# question:", "# right:",
    "# wrong:", "# why:", "# exercise:", "# allowed:", "# goal:", "# hint:", "# solution:",
    "# scene:", "# headline:", "# clients:",
];
/// The `correct` index of a question until its `# right:` is parsed.
const NOT_GIVEN: usize = usize::MAX;
