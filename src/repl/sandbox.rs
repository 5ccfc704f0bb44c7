//! Subcommands that run on clusters of their own, and never touch the user's data: `kvsim demo`,
//! `kvsim lesson`, and `--save` of a campaign's seed.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use kvsim_sim::cluster::Cluster;

use super::console::Console;
use super::editor::{self, LineEditor};
use super::lessons::{self, Chapter, SolvedLessons, read_chapters};
use super::{
    LineSource, OutputFormat, Printer, ReplError, SessionOptions, SessionStatus, open, signal,
};
use crate::command::render::Gradebook;
use crate::command::{CommandError, Response, escape};
use crate::session::save::{Drawing, SaveTarget, SessionExport, is_script, not_written};

/// Runs `kvsim demo`: shows or saves the chapters of the built-in tour, or those of the script
/// file in `options`.
///
/// `only` selects one chapter, counted from 1. With `pauses`, a terminal prompts between chapters.
pub(crate) fn demo(
    only: Option<usize>,
    pauses: bool,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let chapters = if let LineSource::File(path) = &options.input {
        read_chapters(path, options.trusts_scripts)?
    } else {
        lessons::tour()
    };
    lessons::check_chapter(only, &chapters)?;
    if let Some(path) = &options.save {
        return save_chapters(select(chapters, only.map(|number| number - 1)), path, options);
    }

    let mut console =
        Console::new(Printer::standard(OutputFormat::Text, true), &SessionOptions::default());
    signal::install(&console.interrupt, None);
    // All questions share one editor, because its buffer may already hold the next answer.
    let mut editor = if pauses { LineEditor::for_questions() } else { None };
    match lessons::play_demo(
        chapters,
        only,
        options.simulation.config.seed,
        editor.as_mut(),
        &mut console,
    ) {
        Err(CommandError::Stopped { .. }) => Ok(SessionStatus::Interrupted),
        Err(CommandError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => {
            Ok(SessionStatus::Done)
        }
        Err(CommandError::Output(error)) => Err(ReplError::Demo(error)),
        Err(error) => Err(error.into()),
        Ok(()) => Ok(SessionStatus::Done),
    }
}

/// Runs `kvsim lesson`: lists the lessons, or runs or saves the one called `name`.
pub(crate) fn lesson(
    name: Option<&str>,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let Some(name) = name else {
        let solved = SolvedLessons::for_user().numbers();
        return print("lesson", &lessons::list_lessons(&solved, "kvsim lesson"), options);
    };
    let chapters = lessons::find_lesson(name, options.trusts_scripts)?;
    let takes_answers =
        |path| chapters[0].is_handout && options.is_interactive() && is_script(path);
    if let Some(path) = &options.save
        && !takes_answers(path)
    {
        return save_chapters(chapters, path, options);
    }

    // Typing `leave` ends the lesson and returns to the session's cluster. Make that a new one in
    // memory, so that the user's data stays untouched.
    let in_memory =
        SessionOptions { trusts_scripts: options.trusts_scripts, ..SessionOptions::default() };
    let has_page = false;
    let mut repl = open::simulated(&in_memory, Printer::silent(), has_page)?;
    repl.console.set_output(options.printer());
    repl.classroom.answer_path.clone_from(&options.save);
    repl.in_classroom(|it, host| it.open(chapters.into(), host))?;
    repl.run(options)
}

/// Prints the lesson `name` without its answers.
pub(crate) fn handout(name: &str, options: &SessionOptions) -> Result<SessionStatus, ReplError> {
    let chapters = lessons::find_lesson(name, options.trusts_scripts)?;
    let mut output = Printer::standard(OutputFormat::Text, false);
    output.answers.write_all(lessons::handout(&chapters).as_bytes())?;
    output.answers.flush()?;
    Ok(SessionStatus::Done)
}

/// Grades each of the `files` as an answer to the lesson `name`, and prints its grade at once. With
/// `is_csv`, the grades form a gradebook.
pub(crate) fn grade(
    name: &str,
    files: &[PathBuf],
    is_csv: bool,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let chapters: Rc<[Chapter]> = lessons::find_lesson(name, options.trusts_scripts)?.into();
    // The replay shows only its progress. The grade names the moves that were refused.
    let mut quiet = Printer::standard(OutputFormat::Text, false);
    (quiet.answers, quiet.notes) = (Box::new(io::sink()), Box::new(io::sink()));
    let mut console = Console::new(quiet, &SessionOptions::default());
    signal::install(&console.interrupt, None);

    let mut output = Printer::standard(options.format, false);
    let gradebook = Gradebook {
        exercises: chapters.iter().map(Chapter::exercises).sum(),
        questions: chapters.iter().map(Chapter::questions).sum(),
    };
    if is_csv {
        output.answers.write_all(&gradebook.header())?;
    }

    let mut are_all_solved = true;
    for file in files {
        let Ok(grade) = lessons::grade(&chapters, file, &mut console) else {
            return Ok(SessionStatus::Interrupted);
        };
        let row = gradebook.row(&grade);
        let response = Response::Marked(Box::new(grade));
        are_all_solved &= response.ok();
        if is_csv {
            output.answers.write_all(&row)?;
            continue;
        }
        if files.len() > 1 && options.format == OutputFormat::Text {
            output.heading(&escape::path(file))?;
        }
        output.answer("lesson", &response)?;
    }
    output.answers.flush()?;
    Ok(SessionStatus::from_success(are_all_solved))
}

/// Saves the run of a campaign's seed, for `cargo simulate --save`. `record` runs the seed and
/// returns its cluster. The confirmation goes to standard error.
pub fn save_seed(path: &Path, record: impl FnOnce() -> Option<Cluster>) -> Result<(), ReplError> {
    let target = SaveTarget::from_flag(path, None, editor::confirm)?;
    let cluster = record().ok_or_else(|| {
        not_written(path, "the seed's cluster does not start", "run it without `--save`")
    })?;
    let recordings =
        vec![cluster.inspect().recording(&format!("Seed {} of a campaign", cluster.config().seed))];
    let script = Err("a script cannot express the concurrent clients of a seed");
    let saved = target.write(SessionExport {
        recordings,
        script,
        drawing: Drawing::of_ring(&cluster, None),
    })?;
    Printer::standard(OutputFormat::Text, false).answer_as_note(&saved);
    Ok(())
}

/// Selects chapter `index`, with the earlier chapters that run on the same cluster. Without an
/// index, selects all chapters.
fn select(mut chapters: Vec<Chapter>, index: Option<usize>) -> Vec<Chapter> {
    let Some(index) = index else { return chapters };
    let first = lessons::first_on_cluster(&chapters, index);
    chapters.drain(first..=index).collect()
}

fn save_chapters(
    chapters: Vec<Chapter>,
    path: &Path,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    let target = SaveTarget::from_flag(path, None, editor::confirm)?;
    let mut console = Console::new(Printer::silent(), &SessionOptions::default());
    let (export, warnings) =
        lessons::export(chapters, options.simulation.config.seed, &mut console)?;
    for warning in warnings {
        Printer::standard(OutputFormat::Text, false).notice(&warning);
    }
    print("save", &target.write(export)?, options)
}

fn print(
    command: &str,
    response: &Response,
    options: &SessionOptions,
) -> Result<SessionStatus, ReplError> {
    Printer::standard(options.format, false).answer(command, response)?;
    Ok(SessionStatus::from_success(response.ok()))
}
