//! Runs on clusters of their own, which never touch the user's data: the demo, `kvsim lesson`, the prompt's
//! `benchmark`, and `--save` of a campaign's seed.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;
use std::{io, mem};

use super::demo::{self, Chapter};
use super::editor::{LineEditor, next_chapter};
use super::lesson::{self, LESSON_SEED, check_range, read_chapters};
use super::save::{SaveTarget, SessionExport, not_written};
use super::script::{Script, file_name};
use super::session::{Flow, LineContext, LineOrigin, Session, Subject};
use super::simulated::SimSession;
use super::{CtrlC, LineSource, OutputFormat, Printer, SessionOptions, SessionStatus, ShellError, open};
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::command::render::TextStyle;
use crate::command::{CommandError, Response};
use crate::page::svg;
use crate::tools::benchmark::{self, BenchError};
use crate::tools::campaign::{self, CampaignConfig};

/// Runs `kvsim demo`: shows or saves the tour, or the script of `options`.
///
/// `only` selects one chapter, counted from 1. If it `pauses` on a terminal, it asks after each chapter for the next.
pub fn demo(only: Option<usize>, pauses: bool, options: &SessionOptions) -> Result<SessionStatus, ShellError> {
    let chapters = if let LineSource::File(path) = &options.input {
        read_chapters(path, options.trusts_scripts)?
    } else {
        demo::tour()
    };
    check_range(CHAPTER_NUMBER, only.unwrap_or(1), chapters.len())?;
    if let Some(path) = &options.save {
        return save_chapters(select(chapters, only.map(|number| number - 1)), path, options);
    }

    let mut session = silent_session(options)?;
    session.output = Printer::standard(OutputFormat::Text, true);
    session.set_interrupt(CtrlC::listen(None));
    // One editor serves all questions, since it may have read the next answer already.
    let mut editor = if pauses { LineEditor::for_questions() } else { None };
    match session.play_demo(&chapters.into(), only, options.config.seed, || next_chapter(editor.as_mut())) {
        Err(CommandError::Stopped { .. }) => Ok(SessionStatus::Interrupted),
        Err(CommandError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(SessionStatus::Done),
        Err(CommandError::Output(error)) => Err(ShellError::Demo(error)),
        played => Ok(played.map(|()| SessionStatus::Done)?),
    }
}

/// Runs `kvsim lesson`: lists the lessons, or plays or saves the one called `name`, or marks an `answer` to it.
pub fn lesson(
    name: Option<&str>,
    answer: Option<&Path>,
    options: &SessionOptions,
) -> Result<SessionStatus, ShellError> {
    let Some(name) = name else { return print("lesson", &lesson::list(), options) };
    let (chapters, index) = lesson::find(name, options.trusts_scripts)?;
    if let Some(path) = &options.save {
        return save_chapters(select(chapters, index), path, options);
    }

    let mut session = silent_session(options)?;
    let Some(answer) = answer else {
        session.output = options.printer();
        session.open_lesson(chapters.into(), index.unwrap_or(0), LESSON_SEED)?;
        return super::run_to_the_end(session, options);
    };

    let chapters = Rc::from(select(chapters, index));
    session.open_lesson(Rc::clone(&chapters), 0, LESSON_SEED)?;
    if !session.skip_to_exercise()? {
        let problem = "it has no exercise with an unmet goal";
        let remedy = "kvsim guide lessons describes the format";
        return Err(CommandError::file(&file_name(Path::new(name)), problem, "nothing was graded", remedy).into());
    }

    let script = Script::open(answer, options.trusts_scripts)?;
    session.set_interrupt(CtrlC::listen(None));
    // Standard output has only the verdict. The errors of the answer's commands still go to standard error.
    session.output = Printer::standard(options.format, false);
    session.output.answers = Box::new(io::sink());
    match script.run(&mut session, LineContext { origin: LineOrigin::Answer, ..LineContext::default() })? {
        Flow::Interrupted => Ok(SessionStatus::Interrupted),
        _ => print("lesson", &session.mark(&chapters)?, options),
    }
}

/// Plays the first seed of a campaign with a recorder, and saves it. The confirmation goes to standard error.
pub fn save_seed(config: &CampaignConfig, path: &Path) -> Result<(), ShellError> {
    let target = SaveTarget::of_flag(path, None)?;
    let cluster = campaign::record(config)
        .ok_or_else(|| not_written(path, "the seed's cluster does not start", "run it without --save"))?;
    let recordings = vec![cluster.recording(&format!("Seed {} of a campaign", cluster.config().seed))];
    let script = Err("a script cannot express the concurrent clients of a seed");
    let saved = target.write(SessionExport { recordings, script, svg: svg::ring(&cluster, None) })?;
    Printer::standard(OutputFormat::Text, false).answer_as_note(&saved);
    Ok(())
}

/// Returns the chapter at `index` with those before it on its cluster, or all without an index.
fn select(mut chapters: Vec<Chapter>, index: Option<usize>) -> Vec<Chapter> {
    let Some(index) = index else { return chapters };
    let first = demo::first_on_cluster(&chapters, index);
    chapters.drain(first..=index).collect()
}

fn save_chapters(chapters: Vec<Chapter>, path: &Path, options: &SessionOptions) -> Result<SessionStatus, ShellError> {
    let target = SaveTarget::of_flag(path, None)?;
    let notes = &mut Printer::standard(OutputFormat::Text, false);
    let export = silent_session(options)?.export_chapters(&chapters.into(), options.config.seed, notes)?;
    let Some(export) = export else { return Ok(SessionStatus::Done) };
    print("save", &target.write(export)?, options)
}

fn silent_session(&SessionOptions { trusts_scripts, .. }: &SessionOptions) -> Result<Session, ShellError> {
    open::session(&SessionOptions { trusts_scripts, ..SessionOptions::default() }, Printer::silent())
}

fn print(command: &str, response: &Response, options: &SessionOptions) -> Result<SessionStatus, ShellError> {
    Printer::standard(options.format, false).answer(command, response)?;
    Ok(SessionStatus::of(response.ok()))
}

/// Runs the prompt's `demo [N]` with the session's seed. It prints its lines itself, as a lesson does.
pub fn demo_command(
    chapter: Option<u64>,
    cluster: &Cluster,
    output: &mut Printer,
    interrupt: &CtrlC,
    mut editor: Option<&mut LineEditor>,
) -> Result<Response, CommandError> {
    let chapters = demo::tour();
    let only = chapter.map(|chapter| usize::try_from(chapter).unwrap_or(usize::MAX));
    check_range(CHAPTER_NUMBER, only.unwrap_or(1), chapters.len())?;

    // Each chapter brings a cluster, so the demo's session needs no nodes of its own.
    let (empty, _) = SimSession::open(ClusterConfig { nodes: 0, ..ClusterConfig::default() }, Backing::Memory)?;
    let mut session = Session::new(Subject::Simulated(empty), mem::replace(output, Printer::silent()));
    session.set_interrupt(interrupt.clone());
    let next = || next_chapter(editor.as_deref_mut());
    let played = session.play_demo(&chapters.into(), only, cluster.config().seed, next);
    // The printer goes back to the caller after an error too.
    *output = session.output;
    played.map(|()| Response::Demonstrated(Vec::new()))
}

/// Runs the prompt's `benchmark [OPS]` on a cluster like the session's.
///
/// The figures go among the answers only at a prompt in text: a script's answers must be the same every time.
pub fn benchmark(
    ops: Option<u64>,
    cluster: &Cluster,
    output: &mut Printer,
    interrupt: &CtrlC,
    is_prompt: bool,
) -> Result<Response, CommandError> {
    if let Some(ops) = ops {
        check_range("the number of operations", usize::try_from(ops).unwrap_or(usize::MAX), MAX_OPS)?;
    }

    output.end_progress();
    let settings = benchmark_settings(ops, cluster, output.format);
    let mut notes = Vec::new();
    let (style, out) = if is_prompt && output.format == OutputFormat::Text {
        (output.style(), &mut output.answers)
    } else {
        (TextStyle::default(), &mut output.notes)
    };
    let ran = benchmark::run(&settings, style, &interrupt.flag(), out, &mut notes);
    if interrupt.is_set() {
        return Err(demo::stopped("benchmark"));
    }

    for line in String::from_utf8_lossy(&notes).lines() {
        output.note(line);
    }
    ran.map(|_| Response::Benchmarked { ops }).map_err(|error| match error {
        BenchError::Store(error) => error.into(),
        BenchError::Output(error) => error.into(),
        BenchError::Scratch { directory, source } => CommandError::file(
            &directory,
            &source.to_string(),
            "nothing was measured",
            "set TMPDIR to another directory",
        ),
    })
}

/// Returns the settings of a short benchmark, as close to `cluster` as possible.
fn benchmark_settings(ops: Option<u64>, cluster: &Cluster, format: OutputFormat) -> benchmark::Settings {
    let flags =
        benchmark::Flags { workloads: vec![], all: false, ops, keys: KEYS, value_bytes: 100, threads: 2, in_flight: 1 };
    let usual = benchmark::Settings { duration: WORKLOAD_DURATION, ..benchmark::Settings::new(flags) };

    let ClusterConfig { replicas: copies, vnodes, sync, levels, seed, .. } = *cluster.config();
    let members = cluster.members().len();
    let nodes = if (1..=MAX_NODES).contains(&members) { members } else { usual.nodes };
    let format = if format == OutputFormat::Json { benchmark::Format::Json } else { benchmark::Format::Text };
    let settings = benchmark::Settings { nodes, copies, vnodes, sync, level: levels.write, seed, format, ..usual };

    // A level that so few nodes cannot reach would measure nothing.
    if settings.validate().is_ok() { settings } else { benchmark::Settings { level: Default::default(), ..settings } }
}

const CHAPTER_NUMBER: &str = "the number of a chapter";
/// The keys of the prompt's benchmark. Even a debug build loads them in a moment.
const KEYS: u32 = 1_000;
/// The embedded store adds its nodes one by one. With more than these, that would take longer than the benchmark.
const MAX_NODES: usize = 10;
/// The four workloads of the prompt's benchmark take two seconds together.
const WORKLOAD_DURATION: Duration = Duration::from_millis(500);
/// The same limit as for `kvsim benchmark --ops`.
const MAX_OPS: usize = 1_000_000_000;
