//! What runs beside the session's cluster, on scratch ones: the walkthrough and the benchmark. The data is not touched.

use std::fs;
use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;

use super::interrupt::CtrlC;
use super::script::unreadable;
use super::session::Terminal;
use super::{OutputFormat, Printer, SessionStatus, ShellError, batch, look, prompt};
use crate::bench::{self, BenchError, Workload};
use crate::cluster::Cluster;
use crate::command::{CommandError, Response, escape};
use crate::demo::{self, Chapter, DemoError, MAX_WIDTH, NextChapter};
use crate::error::Error;

/// What `kvsim demo` is to show.
#[derive(Clone, Debug)]
pub struct DemoOptions {
    /// The script; the tour without one.
    pub script: Option<PathBuf>,
    /// One chapter alone.
    pub chapter: Option<usize>,
    /// Where its randomness comes from.
    pub seed: u64,
    /// Whether it waits after each chapter, on a terminal.
    pub pauses: bool,
    /// A file to save it in, instead of showing it.
    pub save: Option<PathBuf>,
}

/// Shows the tour, or a script in its way. On a terminal it asks after each chapter what is next, elsewhere it runs through.
pub fn walkthrough(options: &DemoOptions) -> Result<SessionStatus, ShellError> {
    let chapters = match &options.script {
        Some(path) => read(path)?,
        None => demo::tour(),
    };
    if let Some(chapter) = options.chapter {
        check(chapter, &chapters)?;
    }
    if let Some(path) = &options.save {
        let wanted = (1..).zip(chapters).filter(|(number, _)| options.chapter.is_none_or(|only| only == *number));
        return batch::save_chapters(
            wanted.map(|(_, chapter)| chapter).collect(),
            options.seed,
            path,
            OutputFormat::Text,
        );
    }
    let waits = options.pauses && io::stdout().is_terminal() && io::stdin().is_terminal();
    let interrupt = CtrlC::listen(None);
    let settings = demo::DemoSettings { only: options.chapter, seed: options.seed, width: look().width };
    let mut asker = waits.then(prompt::asker_for_next);
    let mut next = || asker.as_mut().map_or(NextChapter::Forward, |ask| ask());
    match demo::run(&chapters, settings, &interrupt.flag(), &mut next, &mut io::stdout()) {
        Ok(demo::DemoStatus::Shown) => Ok(SessionStatus::Done),
        Ok(demo::DemoStatus::Stopped) => Ok(SessionStatus::Interrupted),
        Err(DemoError::Output(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(SessionStatus::Done),
        Err(error) => Err(error.into()),
    }
}

pub(super) fn read(path: &Path) -> Result<Vec<Chapter>, CommandError> {
    let name = escape::abbreviated(path.as_os_str().as_encoded_bytes());
    let text = fs::read_to_string(path).map_err(|error| unreadable(&name, &error, 0))?;
    demo::read(&text, &name).map_err(|problem| CommandError::File {
        path: name.clone(),
        problem,
        changed: "nothing is shown".to_owned(),
        remedy: "kvsim guide demo and kvsim guide lessons say how a chapter is written",
    })
}

fn check(chapter: usize, chapters: &[Chapter]) -> Result<(), Error> {
    if (1..=chapters.len()).contains(&chapter) {
        return Ok(());
    }
    Err(Error::Setting { setting: "the number of a chapter", given: chapter, least: 1, most: chapters.len() })
}

/// `demo [N]`, of the session's seed. In JSON its lines are the answer; in text they have been shown when this returns.
pub(super) fn demo(
    chapter: Option<u64>,
    cluster: &Cluster,
    output: &mut Printer,
    interrupt: &CtrlC,
    mut terminal: Option<&mut dyn Terminal>,
) -> Result<Option<Response>, CommandError> {
    let only = chapter.map(|chapter| usize::try_from(chapter).unwrap_or(usize::MAX));
    let chapters = demo::tour();
    if let Some(chapter) = only {
        check(chapter, &chapters)?;
    }
    let settings = |width| demo::DemoSettings { only, seed: cluster.config().seed, width };
    let mut next = || terminal.as_mut().map_or(NextChapter::Forward, |terminal| terminal.next_chapter());
    let (ran, response) = match output.format() {
        OutputFormat::Text => {
            let (results, width) = output.results();
            (demo::run(&chapters, settings(width), &interrupt.flag(), &mut next, results), None)
        }
        OutputFormat::Json => {
            let mut text = Vec::new();
            let ran =
                demo::run(&chapters, settings(MAX_WIDTH), &interrupt.flag(), &mut || NextChapter::Forward, &mut text);
            let lines = String::from_utf8_lossy(&text).lines().map(str::to_owned).collect();
            (ran, Some(Response::Demonstrated(lines)))
        }
    };
    match ran {
        Ok(demo::DemoStatus::Shown) => Ok(response),
        Ok(demo::DemoStatus::Stopped) => Err(stopped("demo")),
        Err(DemoError::Cluster(error)) => Err(error.into()),
        Err(DemoError::Output(error)) => Err(CommandError::Output(error)),
    }
}

/// `benchmark [OPS]`, of a cluster like the session's. In a conversation its figures are the answer; elsewhere they go
/// to standard error, since they are of the wall clock and a script's results are the same every time.
pub(super) fn benchmark(
    ops: u64,
    cluster: &Cluster,
    output: &mut Printer,
    interrupt: &CtrlC,
    is_talk: bool,
) -> Result<Response, CommandError> {
    let given = usize::try_from(ops).unwrap_or(usize::MAX);
    if !(1..=MAX_OPS).contains(&given) {
        return Err(Error::Setting { setting: "the number of operations", given, least: 1, most: MAX_OPS }.into());
    }
    let settings = settings(ops, cluster, output.format());
    let flag = interrupt.flag();
    let stop: &AtomicBool = &flag;
    let (results, asides) = output.streams();
    let mut rest = Vec::new();
    let figures: &mut dyn Write = if is_talk && settings.format == bench::Format::Text { results } else { asides };
    let ran = bench::run(&settings, stop, figures, &mut rest);
    let rest = String::from_utf8_lossy(&rest).into_owned();
    if interrupt.is_set() {
        return Err(stopped("benchmark"));
    }
    rest.lines().for_each(|line| output.note(line));
    match ran {
        Ok(_) => Ok(Response::Benchmarked { ops }),
        Err(BenchError::Store(error)) => Err(error.into()),
        Err(BenchError::Output(error)) => Err(CommandError::Output(error)),
        Err(BenchError::Scratch { directory, source }) => Err(CommandError::File {
            path: directory,
            problem: source.to_string(),
            changed: "nothing was measured".to_owned(),
            remedy: "set TMPDIR to another place",
        }),
    }
}

/// A cluster like the session's, as far as a benchmark can run on one.
fn settings(ops: u64, cluster: &Cluster, format: OutputFormat) -> bench::Settings {
    let config = cluster.config();
    let members = cluster.members().len();
    let defaults = bench::Settings::new(bench::Flags {
        results: vec![Workload::Write, Workload::Read, Workload::Simulated],
        ops,
        keys: u32::try_from(ops).unwrap_or(MAX_KEYS).min(MAX_KEYS),
        value_bytes: 100,
        threads: 2,
        in_flight: 1,
    });
    let settings = bench::Settings {
        nodes: if members == 0 { defaults.nodes } else { members },
        copies: config.copies,
        vnodes: config.vnodes,
        sync: config.sync,
        level: config.levels.write,
        seed: config.seed,
        format: if format == OutputFormat::Json { bench::Format::Json } else { bench::Format::Text },
        ..defaults
    };
    // A level that so few nodes cannot reach would measure nothing.
    if settings.validate().is_ok() { settings } else { bench::Settings { level: Default::default(), ..settings } }
}

fn stopped(command: &'static str) -> CommandError {
    CommandError::Stopped { command, holds: ": the cluster is as it was".to_owned() }
}

/// Keys of a short benchmark: loaded in a moment.
const MAX_KEYS: u32 = 10_000;
/// As of `kvsim benchmark`.
const MAX_OPS: usize = 1_000_000_000;
