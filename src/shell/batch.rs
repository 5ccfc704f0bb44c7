//! Runs that nobody watches: marking an answer to a lesson, and `--save` of chapters or of a campaign's seed.

use std::path::{Path, PathBuf};

use super::interrupt::CtrlC;
use super::lesson::{self, LESSON_SEED};
use super::save::{SaveTarget, SessionExport, not_written};
use super::script::{self, Lines};
use super::session::{Flow, LineContext, LineOrigin, Session};
use super::{
    LineSource, OutputFormat, Printer, SessionOptions, SessionStatus, ShellError, begin, detect_terminal,
    run_to_the_end,
};
use crate::campaign;
use crate::command::{CommandError, Response, escape};
use crate::demo::{Chapter, ChapterStep};
use crate::page::svg;

/// The arguments of `kvsim lesson`.
#[derive(Clone, Debug)]
pub struct LessonOptions {
    /// A number or a file. Without one the lessons are listed.
    pub name: Option<String>,
    /// A script to mark as the solution of the exercises.
    pub answer: Option<PathBuf>,
    /// A file to save the lesson in, instead of playing it.
    pub save: Option<PathBuf>,
    /// Text or JSON.
    pub format: OutputFormat,
}

/// Lists the lessons, or plays, marks or saves one.
pub fn lesson(options: &LessonOptions) -> Result<SessionStatus, ShellError> {
    let mut session = silent_session()?;
    let Some(name) = &options.name else { return report("lesson", Some(lesson::list()), options.format) };
    let (mut chapters, number) = lesson::find(name)?;
    if options.answer.is_none() && options.save.is_none() {
        let (output, interactive) = detect_terminal(options.format, &LineSource::Standard);
        session.output = output;
        session.open_lesson(chapters.into(), number.unwrap_or(0), LESSON_SEED)?;
        return run_to_the_end(session, &LineSource::Standard, false, interactive);
    }
    if let Some(number) = number {
        chapters = vec![chapters.swap_remove(number)];
    }
    match (&options.answer, &options.save) {
        (Some(answer), _) => mark(session, name, chapters, answer, options.format),
        (None, path) => path
            .as_ref()
            .map_or(Ok(SessionStatus::Done), |path| save_chapters(chapters, LESSON_SEED, path, options.format)),
    }
}

fn mark(
    mut session: Session,
    lesson: &str,
    chapters: Vec<Chapter>,
    answer: &Path,
    format: OutputFormat,
) -> Result<SessionStatus, ShellError> {
    let steps = chapters.iter().flat_map(|chapter| &chapter.steps);
    let exercises = steps.filter(|step| matches!(step, ChapterStep::Exercise(_))).count();
    session.open_lesson(chapters.into(), 0, LESSON_SEED)?;
    if !session.skip_to_exercise()? {
        return Err(ShellError::Script(CommandError::File {
            path: escape::abbreviated(lesson.as_bytes()),
            problem: "there is no exercise in it whose goals do not hold from the start".to_owned(),
            changed: "nothing is marked".to_owned(),
            remedy: "kvsim guide lessons says how an exercise is written",
        }));
    }
    let (lines, name) = Lines::of_file(answer)?;
    session.set_interrupt(CtrlC::listen(None));
    session.output = Printer::errors_only(format);
    if script::run(&mut session, lines, &name, LineContext::new(LineOrigin::Answer))? == Flow::Interrupted {
        return Ok(SessionStatus::Interrupted);
    }
    report("lesson", Some(session.mark(exercises)?), format)
}

pub(super) fn save_chapters(
    chapters: Vec<Chapter>,
    seed: u64,
    path: &Path,
    format: OutputFormat,
) -> Result<SessionStatus, ShellError> {
    let target = SaveTarget::of_flag(path, None)?;
    let export = silent_session()?.export_chapters(&chapters.into(), seed)?;
    report("save", export.map(|export| target.write(export)).transpose()?, format)
}

/// Plays the first seed of a campaign with a recorder, and saves it. The message about that goes to standard error.
pub fn save_seed(settings: &campaign::CampaignConfig, path: &Path) -> Result<(), ShellError> {
    let target = SaveTarget::of_flag(path, None)?;
    let cluster = campaign::record(settings)
        .ok_or_else(|| not_written(path, "the seed's cluster does not start", "play it without --save"))?;
    let recordings = vec![cluster.recording(&format!("Seed {} of a campaign", cluster.config().seed))];
    let script = Err("a seed's clients ask at the same time, which a script cannot do");
    let saved = target.write(SessionExport { recordings, script, svg: svg::ring(&cluster, None) })?;
    Printer::standard(OutputFormat::Text, false).aside_answer(&saved);
    Ok(())
}

fn silent_session() -> Result<Session, ShellError> {
    begin(&SessionOptions::default(), Printer::silent(), false)
}

fn report(command: &str, response: Option<Response>, format: OutputFormat) -> Result<SessionStatus, ShellError> {
    response.iter().try_for_each(|response| Printer::standard(format, false).answer(command, response))?;
    Ok(if response.is_none_or(|response| response.ok()) { SessionStatus::Done } else { SessionStatus::Failed })
}
