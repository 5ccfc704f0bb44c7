//! Parses chapters. A chapter is an ordinary script with marked comments, so `kvsim run` can run it
//! too.
//!
//! The guide describes the marks: [`demo`](crate::guide::demo), and
//! [`lessons`](crate::guide::lessons) for questions and exercises.

use kvsim_sim::api::recording::{QuizQuestion, RecordedEvent};
use kvsim_sim::cluster::ClusterConfig;

use super::ExerciseGoal;
use crate::command::cluster_flags::DEFAULT_NODES;
use crate::command::script_header::{self, ScriptHeader};
use crate::command::{FileAccess, grammar};

/// A chapter of the demo, or a lesson.
#[derive(Debug, Default)]
pub struct Chapter {
    /// The title.
    pub title: String,
    /// The heading under which the lesson is listed; may be empty.
    pub group: String,
    /// The number of a built-in lesson, counted from 1.
    pub number: Option<usize>,
    header: ScriptHeader,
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
    /// A paragraph.
    Say(String),
    /// A conclusion.
    Conclude(String),
    /// A command line, and whether its responses are hidden.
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
    /// Parses the text of `# allowed:`: names, and whole commands between backticks.
    fn parse_all(text: &str) -> Result<Vec<AllowedCommand>, String> {
        let mut allowed = Vec::new();
        for (index, part) in text.split('`').enumerate() {
            // Every second part is between backticks, and is one command with its arguments.
            let is_quoted = index % 2 == 1;
            for form in part.split(|letter| !is_quoted && matches!(letter, ' ' | ',')) {
                let mut words = form.split_whitespace();
                let Some(name) = words.next() else { continue };
                let name = grammar::find(name).ok_or(format!("there is no command '{name}'"))?.name;
                allowed
                    .push(AllowedCommand { name, arguments: words.map(str::to_owned).collect() });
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

        let is_placeholder = |word: &str| word.bytes().all(|byte| byte.is_ascii_uppercase());
        let mut pairs = self.arguments.iter().zip(arguments);
        self.arguments.len() == arguments.len()
            && pairs.all(|(wanted, given)| wanted == given || is_placeholder(wanted))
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
        // Omit specific forms if the bare name is allowed. They are only suggestions.
        let needed =
            self.allowed.iter().filter(|it| it.arguments.is_empty() || !self.allows(it.name, &[]));
        needed.map(AllowedCommand::text).collect::<Vec<_>>().join(", ")
    }

    /// Returns the commands to suggest with the task: the spelled-out forms of each allowed
    /// command, or its name if it has none.
    pub fn suggested_commands(&self) -> Vec<String> {
        let is_spelled_out =
            |name| self.allowed.iter().any(|it| it.name == name && !it.arguments.is_empty());
        let suggested =
            self.allowed.iter().filter(|it| !it.arguments.is_empty() || !is_spelled_out(it.name));
        suggested.map(AllowedCommand::text).collect()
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
        self.header.config(ClusterConfig { nodes: DEFAULT_NODES, seed, ..ClusterConfig::default() })
    }

    /// Adds a marked comment. If the line before `has_same_mark`, the text continues that line.
    fn add(&mut self, mark: &str, text: &str, has_same_mark: bool) -> Result<(), String> {
        use ChapterStep as Step;
        let append = |to: &mut String| *to = format!("{to} {text}").trim().to_owned();
        let text = text.to_owned();

        match (mark, self.steps.last_mut()) {
            // A text continues.
            ("#:" | "#=", Some(Step::Say(begun) | Step::Conclude(begun))) if has_same_mark => {
                append(begun)
            }
            ("# question:", Some(Step::Question(question))) if has_same_mark => {
                append(&mut question.text)
            }
            ("# exercise:", Some(Step::Exercise(exercise))) if has_same_mark => {
                append(&mut exercise.text)
            }

            ("# with:", _) if self.continues => {
                return Err("`# with:` cannot change the cluster of a continued chapter".to_owned());
            }
            ("# with:", _) => self.header = script_header::read(&text, &self.access)?,

            // A step begins.
            ("#:", _) => self.steps.push(Step::Say(text)),
            ("#=", _) => self.steps.push(Step::Conclude(text)),
            ("# question:", _) => {
                self.steps.push(Step::Question(QuizQuestion {
                    text,
                    correct: NOT_GIVEN,
                    ..QuizQuestion::default()
                }));
            }
            ("# exercise:", _) => {
                self.steps.push(Step::Exercise(Exercise { text, ..Exercise::default() }))
            }

            // The last question or exercise gets one of its parts.
            ("# wrong:", Some(Step::Question(question))) => question.choices.push(text),
            ("# right:", Some(Step::Question(question))) if question.correct == NOT_GIVEN => {
                question.correct = question.choices.len();
                question.choices.push(text);
            }
            ("# right:", Some(Step::Question(_))) => {
                return Err("a question can have only one right answer".to_owned());
            }
            ("# why:", Some(Step::Question(question))) => append(&mut question.why),
            ("# goal:", Some(Step::Exercise(exercise))) => {
                exercise.goals.push(ExerciseGoal::parse(&text)?)
            }
            ("# hint:", Some(Step::Exercise(exercise))) => append(&mut exercise.hint),
            ("# solution:", Some(Step::Exercise(exercise))) => exercise.solution.push(text),
            ("# allowed:", Some(Step::Exercise(exercise))) => {
                exercise.allowed.extend(AllowedCommand::parse_all(&text)?);
            }

            ("# wrong:" | "# right:" | "# why:", _) => {
                return Err(format!("`{mark}` must follow `# question:`"));
            }
            _ => return Err(format!("`{mark}` must follow `# exercise:`")),
        }
        Ok(())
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
    let count = |mark| {
        script
            .lines()
            .filter(|line| line.trim_start_matches(['\u{feff}', ' ', '\t']).starts_with(mark))
            .count()
    };
    count("# question:") + count("# exercise:") > 0 || count("# chapter:") > 1
}

/// Returns true if a command line is marked to hide its responses.
pub(crate) fn hides_answers(line: &str) -> bool {
    line.ends_with("# output hidden")
}

/// Returns the mark that a comment resembles. A misspelt goal would count as a comment, and let
/// wrong solutions pass.
fn misspelt_mark(comment: &str) -> Option<&'static str> {
    let word = comment.strip_prefix('#')?.split_once(':')?.0.trim().to_lowercase();
    // The marks `#:` and `#=` have no name that could be misspelt.
    let is_near =
        |name: &str| name.len() > 1 && strsim::osa_distance(&word, name) <= name.len() / 3;
    MARKS.into_iter().find(|mark| is_near(mark.trim_matches(['#', ' ', ':'])))
}

/// Parses a script into chapters. `name` is the default title.
///
/// # Errors
/// Returns a description of the first error, with its line number.
pub fn read(script: &str, name: &str, access: &FileAccess) -> Result<Vec<Chapter>, String> {
    let new = |title: &str, group: &str| Chapter {
        title: title.to_owned(),
        group: group.to_owned(),
        access: access.clone(),
        ..Chapter::default()
    };
    let mut chapters = Vec::new();
    let mut group = "";
    let mut chapter = new(name, group);
    let mut last_mark = None;
    let is_lesson = is_lesson(script);

    // Some editors put a byte order mark at the beginning of a file.
    for (number, line) in (1..).zip(script.trim_start_matches('\u{feff}').lines().map(str::trim)) {
        let marked = MARKS.iter().find_map(|mark| Some((*mark, line.strip_prefix(mark)?.trim())));
        let located = |problem| format!("line {number}: {problem}");
        match marked {
            Some(("# group:", name)) => group = name,
            Some(("# chapter:", title)) if chapter.steps.is_empty() => {
                // Retitle an empty chapter, such as the implicit first one.
                chapter.title = title.to_owned();
                chapter.group = group.to_owned();
                chapter.continues = false;
            }
            Some(("# chapter:", title)) => {
                chapters.push(std::mem::replace(&mut chapter, new(title, group)))
            }
            Some(("# continue:", _)) if chapter.steps.is_empty() => {
                return Err(located("`# continue:` must follow a chapter".to_owned()));
            }
            Some(("# continue:", title)) => {
                chapters.push(std::mem::replace(
                    &mut chapter,
                    Chapter { continues: true, ..new(title, group) },
                ));
            }
            Some((mark, text)) => {
                chapter.add(mark, text, last_mark == Some(mark)).map_err(located)?
            }
            None if is_lesson && let Some(mark) = misspelt_mark(line) => {
                return Err(located(format!(
                    "this comment looks like `{mark}`, but is spelled differently"
                )));
            }
            None if line.is_empty() || line.starts_with('#') => {}
            None => chapter.steps.push(ChapterStep::Type(line.to_owned(), hides_answers(line))),
        }
        last_mark = marked.map(|(mark, _)| mark);
    }

    if chapters.is_empty() && chapter.steps.is_empty() && chapter.title == name {
        return Err("it contains no commands".to_owned());
    }
    chapters.push(chapter);

    // Questions and exercises span several lines, so validate them last.
    validate(&chapters)?;
    Ok(chapters)
}

/// Checks that each question has its choices, and each exercise a goal.
fn validate(chapters: &[Chapter]) -> Result<(), String> {
    for step in chapters.iter().flat_map(|chapter| &chapter.steps) {
        match step {
            // Each choice needs a letter of its own.
            ChapterStep::Question(QuizQuestion { text, choices, correct, .. })
                if *correct == NOT_GIVEN || !(2..=26).contains(&choices.len()) =>
            {
                return Err(format!(
                    "the question '{text}' needs one `# right:` and 1 to 25 `# wrong:`"
                ));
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
const MARKS: [&str; 15] = [
    "# group:", "# chapter:", "# continue:", "# with:", "#:", "#=", "# question:", "# right:",
    "# wrong:", "# why:", "# exercise:", "# allowed:", "# goal:", "# hint:", "# solution:",
];
/// Placeholder until `# right:` is parsed.
const NOT_GIVEN: usize = usize::MAX;
