//! `kvsim ui`: the driver that takes its input from the browser page.

use std::io;
use std::path::Path;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Time};

use super::complete::{self, KnownNames};
use super::driver::{Driver, USE_TERMINAL, not_here};
use super::input::LostStep;
use super::lessons::{self, Lesson, read_chapters};
use super::progress::NoProgress;
use super::script::{self, Batch};
use super::{
    LineSource, OutputFormat, Printer, Repl, ReplError, Script, SessionOptions, SessionStatus,
};
use crate::command::grammar::SessionCommand;
use crate::command::{Command, CommandError, ParsedCommand, files};
use crate::page::layers::{self, RingSettings};
use crate::page::{self, Controls, ListedLesson, LiveState, PageData};
use crate::server::http::ui::{Completion, OtherRing, PageInput, PastMoment, UiServer};

/// Serves the page on `port` of 127.0.0.1 (0 for any free port), and runs its commands until
/// Ctrl-C.
///
/// If `options` names an input file, that file runs first. Without a file or a data directory, the
/// session starts with a few keys and, by default, a small number of virtual nodes.
pub(crate) fn run_ui(
    options: &SessionOptions,
    port: u16,
    opens_browser: bool,
) -> Result<SessionStatus, ReplError> {
    let mut options = options.clone();
    if options.directory.is_none() && !matches!(options.input, LineSource::File(_)) {
        options.config.vnodes = options.vnodes.unwrap_or(OPENING_VNODES);
        options.input = LineSource::Text(OPENING.to_owned());
    }
    let mut repl = super::open::simulated(&options, options.printer(), true)?;
    let served = serve(&mut repl, &options.input, port, opens_browser);
    repl.console.set_output(options.printer());
    repl.end(served.map(|()| SessionStatus::Done))
}

fn serve(
    repl: &mut Repl,
    input: &LineSource,
    port: u16,
    opens_browser: bool,
) -> Result<(), ReplError> {
    // The script's answers go to standard error: standard output has only the address.
    let script_output =
        Printer::to(OutputFormat::Text, Box::new(io::stderr()), Box::new(io::stderr()));
    let mut terminal = repl.console.set_output(script_output);

    let names = Arc::new(Mutex::new(KnownNames::default()));
    let known = Arc::clone(&names);
    let complete = move |text: &str| {
        let word = complete::word_at_end(text);
        let candidates = word.candidates(&known.lock().unwrap_or_else(PoisonError::into_inner));
        Completion { word: text[word.start..].to_owned(), candidates, hint: word.hint() }
    };
    let lessons: Vec<ListedLesson> = lessons::lessons()
        .into_iter()
        .map(|lesson| ListedLesson { title: lesson.title, group: lesson.group })
        .collect();
    let html = page::html(&PageData::Live { lessons: &lessons, opening: OPENING });
    let server = UiServer::start(port, html, repl.console.interrupt.flag(), Box::new(complete));
    let server = server.map_err(|error| ReplError::Port(port, error))?;

    if let LineSource::File(path) = input {
        run_file(repl, path)?;
    }
    // From here on the page shows the answers, which it takes from the recording.
    repl.console.set_output(Printer::silent());
    let mut panel = Panel::default();
    if let LineSource::Text(line) = input {
        repl.run_typed(line.as_bytes(), &mut panel)?;
    }

    let publish = |repl: &mut Repl, panel: &Panel| {
        *names.lock().unwrap_or_else(PoisonError::into_inner) = repl.names();
        server.publish(live_state(repl, panel));
    };
    publish(repl, &panel);
    writeln!(terminal.answers, "{}", server.url())?;
    let is_open = opens_browser && open::that_detached(server.url()).is_ok();
    let hint = if is_open {
        "This address is opening in your browser"
    } else {
        "Open this address in a browser"
    };
    terminal.notice(&format!("{hint}. Press Ctrl-C to stop."));

    // Handle the page's inputs, and let virtual time pass at each tick between them.
    let clock = MonotonicClock::start();
    let mut next_tick = Time(0);
    while !server.is_ending() {
        let until_tick = next_tick.since(clock.now());
        match server.inputs.recv_timeout(until_tick.into()) {
            Ok(PageInput::Preview(ring, reply)) => {
                let cluster = repl.current().simulation().map(|simulation| simulation.cluster());
                // Sending fails if the page has gone.
                let _ = reply.send(cluster.map(|it| {
                    layers::preview(it, ring.vnodes, ring.replicas, ring.key.as_deref())
                }));
                continue;
            }
            Ok(input) => {
                server.begin_input();
                on_input(repl, input, &mut panel)?;
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                next_tick = clock.now() + TICK;
                if panel.speed == 0.0 {
                    continue;
                }
                // Rounded up, or time would stand still at a very low speed.
                let duration =
                    Duration::from_micros((TICK.as_micros() as f64 * panel.speed).ceil() as u64);
                run_time(repl, duration, &mut panel, || clock.now() < next_tick)?;
            }
        }
        publish(repl, &panel);
    }
    Ok(())
}

/// Runs the file that the session starts with.
fn run_file(repl: &mut Repl, path: &Path) -> Result<(), ReplError> {
    // A script with questions, exercises or several chapters becomes a lesson. A pipe can be read
    // only once.
    if path.is_file() && files::read_text(path).is_ok_and(|script| lessons::is_lesson(&script)) {
        repl.open_lesson(read_chapters(path, repl.trusts_scripts)?, 0)?;
    } else {
        let script = Script::open(path, repl.trusts_scripts)?;
        script::run(repl, script, &mut Batch::default())?;
    }
    Ok(())
}

/// The page as a driver, with the state of its controls.
#[derive(Default)]
struct Panel {
    /// Virtual seconds per real second.
    speed: f64,
    notice: Option<String>,
}

impl Driver for Panel {
    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        let command = parsed.spec.name;
        match parsed.command {
            Command::Session(SessionCommand::Save { .. }) => Err(CommandError::OpensFile {
                command,
                instead: "press Save, or start with `kvsim ui --save FILE`",
            }),
            _ if parsed.opens_file() => {
                Err(CommandError::OpensFile { command, instead: USE_TERMINAL })
            }
            _ if parsed.command.needs_terminal() => Err(not_here(command, "the browser")),
            _ => Ok(()),
        }
    }

    fn note(&mut self, _: &mut Printer, text: &str) {
        self.notice = Some(format!("Note: {text}."));
    }
}

fn live_state(repl: &mut Repl, Panel { speed, notice }: &Panel) -> LiveState {
    let lesson = repl.lesson.as_ref().map(|lesson| lesson.waits_for());
    let allowed = repl.lesson.as_ref().map(|lesson| lesson.allowed()).unwrap_or_default();
    let goals = repl.lesson.iter().flat_map(Lesson::goals);
    let goals = goals.map(|goal| (goal.text, goal.is_met)).collect();
    let has_next_lesson = repl.lesson.as_ref().is_some_and(Lesson::has_next_chapter);
    let solved = repl.solved_lessons.iter().copied().collect();
    let keeps_data = repl.current().keeps_data();
    let Some(simulation) = repl.current().simulation() else { return LiveState::default() };
    let config = simulation.cluster().config();
    let settings = Some(RingSettings::new(simulation.cluster(), config.vnodes, config.replicas));
    let can_undo = simulation.can_redo();
    let can_go_back = simulation.can_go_back();
    let controls = Controls {
        speed: *speed,
        lesson,
        allowed,
        goals,
        has_next_lesson,
        solved,
        settings,
        keeps_data,
        notice: notice.clone(),
        can_undo,
        can_go_back,
    };
    LiveState { recording: simulation.recording(), controls }
}

/// Handles an input of the page.
fn on_input(repl: &mut Repl, input: PageInput, panel: &mut Panel) -> io::Result<()> {
    repl.console.interrupt.set(false);
    // Lessons must check every change, so their slider sends a command instead.
    let can_replay = repl.lesson.is_none() && !repl.session.keeps_data();
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };
    simulation.stop_time();

    let (notice, line) = match input {
        PageInput::Speed(speed) => {
            panel.speed = speed;
            return Ok(());
        }
        PageInput::Line { line, refused } => {
            if let Some(refused) = refused {
                repl.lose_input(LostStep::from_line(&refused.text, Some(refused.code)));
            }
            return run_line(repl, &line, panel);
        }
        // Discarding persisted writes requires the explicit "Continue from here" button.
        PageInput::Continue(PastMoment { line: Some(_), .. })
            if simulation.data_dir().is_some() =>
        {
            (Ok(Some(KEEPS_DATA.to_owned())), None)
        }
        PageInput::Continue(PastMoment { commands, virtual_us, line }) => {
            panel.speed = 0.0;
            (simulation.continue_from(commands, virtual_us), line)
        }
        PageInput::Undo => {
            (simulation.redo(None, &mut NoProgress).map(|_| Some(RESTORED.to_owned())), None)
        }
        PageInput::Replay(OtherRing { vnodes, replicas, .. }) if can_replay => {
            let start = format!(
                "Replayed on a new cluster (`kvsim ui --vnodes {vnodes} --replicas {replicas}`)"
            );
            let notice = simulation.restart_with(vnodes, replicas).map(|mut notes| {
                notes.insert(0, start);
                Some(format!("{}.", notes.join("; ")))
            });
            (notice, None)
        }
        PageInput::Replay(_) | PageInput::Preview(..) => return Ok(()),
    };

    match notice {
        Ok(notice) => panel.notice = notice,
        Err(error) => {
            let diagnostic = error.diagnostic();
            let mut text = diagnostic.summary().to_string();
            if let Some(hint) = diagnostic.hint {
                text = format!("{text}; {hint}");
            }
            panel.notice = Some(text);
            // A line that was meant for the past must not run in the present.
            return Ok(());
        }
    }
    match line {
        Some(line) => run_line(repl, line.as_bytes(), panel),
        None => Ok(()),
    }
}

fn run_line(repl: &mut Repl, line: &[u8], panel: &mut Panel) -> io::Result<()> {
    let state = |repl: &mut Repl| match repl.current().simulation() {
        Some(simulation) => (simulation.cluster().now(), simulation.can_redo()),
        None => (Time(0), false),
    };
    let (before, could_redo) = state(repl);
    let notice = panel.notice.take();
    repl.run_typed(line, panel)?;

    let (now, can_redo) = state(repl);
    // Pause, because advancing time would discard the redo history.
    if now < before || can_redo {
        panel.speed = 0.0;
    }
    // Keep the notice while its redo button still works.
    if could_redo && can_redo {
        panel.notice = panel.notice.take().or(notice);
    }
    Ok(())
}

/// Lets `duration` of virtual time pass, or less if the machine is too slow for that.
fn run_time(
    repl: &mut Repl,
    mut duration: Duration,
    panel: &mut Panel,
    is_in_time: impl Fn() -> bool,
) -> io::Result<()> {
    repl.console.interrupt.set(false);
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };
    while duration > Duration::ZERO && is_in_time() {
        simulation.run_time(duration.min(SLICE));
        duration = duration - SLICE;
    }
    let reports = simulation.take_reports();
    repl.console.report(reports, panel)?;

    // The only expected error is an interrupted lesson, which the page already shows.
    if let Some(lesson) = &mut repl.lesson
        && lesson.check_exercise(&mut repl.console).is_err()
    {
        repl.lesson = None;
    }
    repl.record_solved_lesson();
    Ok(())
}

/// The first command of a new session. The page labels up to twelve keys, so a scenario can add
/// more.
const OPENING: &str = "fill 10";
/// Few enough for the page to draw every token with up to six nodes.
const OPENING_VNODES: u16 = 4;
const KEEPS_DATA: &str = "The command was not run, because running it in the past would drop \
                          later writes from the data directory. Press Continue from here, or go \
                          to the end of the timeline.";
const RESTORED: &str = "The dropped commands are back.";
/// The real time between two updates while time runs.
const TICK: Duration = Duration::from_millis(100);
/// The virtual time between two checks of the real clock.
const SLICE: Duration = Duration::from_millis(1);
