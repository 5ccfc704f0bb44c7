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

use std::path::PathBuf;
use std::sync::Arc;

use kvsim_core::types::Duration;
use kvsim_sim::api::recording::{QuizQuestion, RecordedEvent};
use kvsim_sim::cluster::ClusterConfig;

use super::ExerciseGoal;
use super::exercise::{AllowedCommand, Exercise};
use super::staging::Staging;
use crate::command::settings::{self, Overrides};
use crate::command::{FileAccess, directive, script_header, units};

/// A chapter of the demo, or a lesson.
#[derive(Debug, Default)]
pub struct Chapter {
    /// The title.
    pub title: String,
    /// The heading under which the lesson is listed; may be empty.
    pub group: String,
    /// The number of a built-in lesson, counted from 1.
    pub number: Option<usize>,
    /// The whole script that the chapter is part of.
    pub(super) script: Arc<str>,
    /// The file of that script, unless it is built in.
    pub(super) path: Option<PathBuf>,
    /// True if the script has the line `# handout`, and some task.
    pub(crate) is_handout: bool,
    /// The chapter's lines of that script, without those that give an answer away.
    public_lines: String,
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

impl ChapterStep {
    /// Returns true if the page shows it as a step of its own.
    pub(super) fn is_shown(&self) -> bool {
        !matches!(self, ChapterStep::Scene(_) | ChapterStep::Type(..))
    }

    /// Returns true for a question or an exercise.
    pub(super) fn is_task(&self) -> bool {
        matches!(self, ChapterStep::Question(_) | ChapterStep::Exercise(_))
    }

    /// Returns the text of a question or an exercise, and nothing for other steps.
    pub(super) fn task_text(&self) -> &str {
        match self {
            ChapterStep::Question(question) => &question.text,
            ChapterStep::Exercise(exercise) => &exercise.text,
            _ => "",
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
                for (index, choice) in question.choices.iter().enumerate() {
                    paragraphs.push(format!("  {}) {choice}", letter(index)));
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
    let Some(correct) = question.correct else {
        return ChapterStep::Say(match choice {
            Some(choice) => format!("Your answer is {}.", letter(choice)),
            None => "You have skipped the question.".to_owned(),
        });
    };
    let answer = letter(correct);
    let with_why = |start: &str| format!("{start} {}", question.why).trim_end().to_owned();
    match choice {
        Some(choice) if choice == correct => ChapterStep::Conclude(with_why("Right.")),
        Some(_) => ChapterStep::Say(with_why(&format!("No, the answer is {answer}."))),
        None => ChapterStep::Say(with_why(&format!("The answer is {answer}."))),
    }
}

/// Returns the letter of a question's choice.
pub(super) fn letter(choice: usize) -> char {
    ('a'..='z').nth(choice).expect("`read` allows at most 26 choices")
}

/// Parses a letter, or the text of one of the choices of `question`. The question may have no
/// choice with that letter.
pub(super) fn parse_choice(text: &str, question: Option<&QuizQuestion>) -> Option<usize> {
    if let [letter @ b'a'..=b'z'] | [letter @ b'a'..=b'z', b')'] =
        text.to_ascii_lowercase().as_bytes()
    {
        return Some(usize::from(letter - b'a'));
    }
    let typed = text.trim_end_matches('.');
    let mut choices = question?.choices.iter();
    choices.position(|choice| choice.trim_end_matches('.').eq_ignore_ascii_case(typed))
}

impl Chapter {
    /// Returns the file that takes the answers to a handout, unless the user names another.
    pub(crate) fn answer_file(&self) -> Option<PathBuf> {
        let mut name = self.path.as_ref().filter(|_| self.is_handout)?.file_stem()?.to_owned();
        name.push(".answers.kvsim");
        Some(name.into())
    }

    /// Counts the exercises.
    pub fn exercises(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, ChapterStep::Exercise(_))).count()
    }

    /// Counts the questions.
    pub(crate) fn questions(&self) -> usize {
        self.steps.iter().filter(|step| matches!(step, ChapterStep::Question(_))).count()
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

/// Returns the index of the last chapter that uses the cluster of chapter `index`.
pub(super) fn last_on_cluster(chapters: &[Chapter], index: usize) -> usize {
    index + chapters[index + 1..].iter().take_while(|chapter| chapter.continues).count()
}

/// Returns the script of a lesson without its answers, for students.
pub(crate) fn handout(chapters: &[Chapter]) -> String {
    let lines: String = chapters.iter().map(|chapter| chapter.public_lines.as_str()).collect();
    format!("# {HANDOUT}\n{}\n", lines.trim())
}

pub(super) fn marks_handout(line: &str) -> bool {
    line.trim().strip_prefix('#').is_some_and(|word| word.trim().eq_ignore_ascii_case(HANDOUT))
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
    let mut chapters = read_part(script, 1, name, access, &mut Staging::default())?;
    if let [only] = chapters.as_slice()
        && only.steps.is_empty()
        && only.title == name
    {
        return Err("it contains no commands".to_owned());
    }
    let has_tasks = chapters.iter().flat_map(|chapter| &chapter.steps).any(ChapterStep::is_task);
    let is_handout = has_tasks && script.lines().any(marks_handout);
    let script: Arc<str> = script.into();
    for chapter in &mut chapters {
        chapter.is_handout = is_handout;
        chapter.script = Arc::clone(&script);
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
        is_handout: None,
        is_lesson: is_lesson(script),
    };
    for (number, line) in (first_line..).zip(script.lines()) {
        parser.read_line(line.trim()).map_err(|problem| format!("line {number}: {problem}"))?;
    }

    parser.check_last_task()?;

    let Parser { mut chapters, chapter, .. } = parser;
    chapters.push(chapter);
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
    /// Whether the last question has `# choice:` lines. `None` until it has any choice.
    is_handout: Option<bool>,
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
            match mark {
                "# right:" | "# wrong:" => self.publish(&format!("# choice: {text}")),
                "# why:" | "# solution:" | "# group:" => {}
                _ => self.publish(line),
            }
            return Ok(());
        }
        self.last_mark = None;

        if self.is_lesson
            && let Some(mark) = misspelt_mark(line)
        {
            return Err(format!("this comment looks like `{mark}`, but is spelled differently"));
        }
        if line.is_empty() || line.starts_with('#') {
            // A plain comment may be the teacher's note on the answer. It still ends a paragraph.
            self.publish("");
            return Ok(());
        }
        self.check_last_task()?;
        self.chapter.steps.push(ChapterStep::Type(line.to_owned(), hides_answers(line)));
        self.publish(line);
        Ok(())
    }

    /// Adds a line to the handout. Blank lines in a row become one.
    fn publish(&mut self, line: &str) {
        let lines = &mut self.chapter.public_lines;
        if !line.is_empty() || !lines.ends_with("\n\n") {
            lines.push_str(line);
            lines.push('\n');
        }
    }

    /// Reads a comment that consists of `mark` and `text`.
    fn read_comment(&mut self, mark: &str, text: &str) -> Result<(), String> {
        let chapter = &mut self.chapter;
        match mark {
            // The marks that begin and configure a chapter.
            "# group:" => self.group = text.to_owned(),
            "# chapter:" => self.begin_chapter(text)?,
            "# continue:" => {
                if chapter.steps.is_empty() {
                    return Err("`# continue:` must follow a chapter".to_owned());
                }
                self.begin_chapter(text)?;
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
            "#:" => self.begin_step(ChapterStep::Say(text.to_owned()))?,
            "#=" => self.begin_step(ChapterStep::Conclude(text.to_owned()))?,
            "# question:" => self.begin_step(ChapterStep::Question(QuizQuestion {
                text: text.to_owned(),
                ..QuizQuestion::default()
            }))?,
            "# exercise:" => self.begin_step(ChapterStep::Exercise(Exercise {
                text: text.to_owned(),
                ..Exercise::default()
            }))?,

            // The parts of a question.
            "# right:" | "# wrong:" | "# choice:" => self.add_choice(mark, text)?,
            "# why:" => append(&mut chapter.question_for(mark)?.why, text),

            // The parts of an exercise.
            "# goal:" => chapter.exercise_for(mark)?.goals.push(ExerciseGoal::parse(text)?),
            "# settle:" => chapter.exercise_for(mark)?.settle = Some(settle_time(text)?),
            "# hint:" => append(&mut chapter.exercise_for(mark)?.hint, text),
            "# solution:" => chapter.exercise_for(mark)?.solution.push(text.to_owned()),
            "# allowed:" => {
                chapter.exercise_for(mark)?.allowed.extend(AllowedCommand::parse_all(text)?);
            }

            _ => unreachable!("every entry of `MARKS` has an arm"),
        }
        Ok(())
    }

    /// Adds a choice to the last question. A handout's `# choice:` does not say if it is right.
    fn add_choice(&mut self, mark: &str, text: &str) -> Result<(), String> {
        let question = self.chapter.question_for(mark)?;
        let is_handout = mark == "# choice:";
        if *self.is_handout.get_or_insert(is_handout) != is_handout {
            return Err("`# choice:` cannot be mixed with `# right:` and `# wrong:`".to_owned());
        }
        if mark == "# right:" && question.correct.replace(question.choices.len()).is_some() {
            return Err("a question can have only one right answer".to_owned());
        }
        question.choices.push(text.to_owned());
        Ok(())
    }

    /// Checks the question or the exercise that the chapter ends with, once all its lines are read.
    fn check_last_task(&self) -> Result<(), String> {
        match self.chapter.steps.last() {
            Some(ChapterStep::Question(QuizQuestion { text, choices, correct, .. })) => {
                // Each choice needs a letter of its own.
                let has_valid_count = (2..=26).contains(&choices.len());
                if !has_valid_count || (correct.is_none() && self.is_handout != Some(true)) {
                    return Err(format!(
                        "the question '{text}' needs one `# right:` and 1 to 25 `# wrong:`, or 2 \
                         to 26 `# choice:`"
                    ));
                }
            }
            Some(ChapterStep::Exercise(Exercise { text, goals, .. })) if goals.is_empty() => {
                return Err(format!("the exercise '{text}' needs a `# goal:`"));
            }
            _ => {}
        }
        Ok(())
    }

    /// Adds a paragraph, a question or an exercise, after its scene if it has one.
    fn begin_step(&mut self, step: ChapterStep) -> Result<(), String> {
        self.check_last_task()?;
        self.is_handout = None;
        if let Some(scene) = self.staging.next_scene() {
            self.chapter.steps.push(ChapterStep::Scene(scene));
        }
        self.chapter.steps.push(step);
        Ok(())
    }

    /// Begins a chapter on a new cluster. If the current chapter has no steps yet, it only gets the
    /// new title, so a `# with:` before `# chapter:` still applies.
    fn begin_chapter(&mut self, title: &str) -> Result<(), String> {
        self.check_last_task()?;
        if !self.chapter.steps.is_empty() {
            let next = Chapter { access: self.chapter.access.clone(), ..Chapter::default() };
            self.chapters.push(std::mem::replace(&mut self.chapter, next));
        }
        self.chapter.title = title.to_owned();
        self.chapter.group = self.group.clone();
        self.chapter.continues = false;
        *self.staging = Staging::default();
        Ok(())
    }
}

fn settle_time(text: &str) -> Result<Duration, String> {
    // The student waits for this time after each move that meets the goals.
    const LONGEST: Duration = Duration::from_secs(600);
    match units::duration(text) {
        Some(duration) if duration <= LONGEST => Ok(duration),
        _ => Err("`# settle:` takes a duration of up to 10m, such as 5s".to_owned()),
    }
}

/// Appends another line to a text, separated by a space.
fn append(text: &mut String, line: &str) {
    *text = format!("{text} {line}").trim().to_owned();
}

const HANDOUT: &str = "handout";
#[rustfmt::skip]
const MARKS: [&str; 20] = [
    "# group:", "# chapter:", "# continue:", "# with:", "#:", "#=", "# question:", "# right:",
    "# wrong:", "# choice:", "# why:", "# exercise:", "# allowed:", "# goal:", "# hint:",
    "# settle:", "# solution:", "# scene:", "# headline:", "# clients:",
];
