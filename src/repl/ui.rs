//! `kvsim ui`: a session whose lines come from the page in the browser.

use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};
use std::{io, mem};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Time};

use super::complete::{self, KnownNames};
use super::lessons::{self, LESSON_SEED, read_chapters};
use super::session::{Flow, LineContext, LineOrigin, Session};
use super::{LineSource, OutputFormat, Printer, ReplError, Script, SessionOptions, SessionStatus};
use crate::command::files;
use crate::page::layers::{self, RingSettings};
use crate::page::{self, Controls, LiveState, PageData};
use crate::server::http::ui::{Completion, OtherRing, PageInput, PastMoment, UiServer};

/// Serves the page on `port` of 127.0.0.1 (0 for any free one), and runs its commands until Ctrl-C.
///
/// If the input of `options` is a file, that is played first. Without a file or a data directory, the session begins with
/// a few keys on a ring of few arcs.
pub(crate) fn run_ui(options: &SessionOptions, port: u16, opens_browser: bool) -> Result<SessionStatus, ReplError> {
    let mut options = options.clone();
    if options.directory.is_none() && !matches!(options.input, LineSource::File(_)) {
        options.config.vnodes = options.vnodes.unwrap_or(OPENING_VNODES);
        options.input = LineSource::Text(OPENING.to_owned());
    }
    let mut session = super::open::session(&options, options.printer())?;
    let ran = serve(&mut session, &options.input, port, opens_browser);

    // Time may still be running. Its `advance` has to be in the script before the session is saved.
    if let Some(simulated) = session.subject.simulated() {
        simulated.stop_time();
    }
    session.output = options.printer();
    session.end(ran, true)
}

fn serve(session: &mut Session, input: &LineSource, port: u16, opens_browser: bool) -> Result<Flow, ReplError> {
    // The script's answers go to standard error: standard output has only the address.
    let script_output = Printer::to(OutputFormat::Text, Box::new(io::stderr()), Box::new(io::stderr()));
    let mut terminal = mem::replace(&mut session.output, script_output);
    session.set_interrupt(session.interrupt.clone());

    let names = Arc::new(Mutex::new(KnownNames::default()));
    let known = Arc::clone(&names);
    let complete = move |text: &str| {
        let word = complete::word_at_end(text);
        let candidates = word.candidates(&known.lock().unwrap_or_else(PoisonError::into_inner));
        Completion { word: text[word.start..].to_owned(), candidates, hint: word.hint() }
    };
    let lessons: Vec<String> = lessons::lessons().into_iter().map(|lesson| lesson.title).collect();
    let html = page::html(&PageData::Live { lessons: &lessons, opening: OPENING });
    let server = UiServer::start(port, html, session.interrupt.flag(), Box::new(complete));
    let server = server.map_err(|error| ReplError::Port(port, error))?;
    // Only with --save, since a handler for SIGHUP also undoes `nohup`.
    #[cfg(unix)]
    if session.save_at_end.is_some() {
        server.end_on_hangup()?;
    }

    if let LineSource::File(path) = input {
        // A script with questions, exercises or several chapters becomes a lesson. A pipe can be read only once.
        if path.is_file() && files::read_text(path).is_ok_and(|script| lessons::is_lesson(&script)) {
            session.open_lesson(read_chapters(path, session.trusts_scripts)?.into(), 0, LESSON_SEED)?;
        } else {
            let script = Script::open(path, session.trusts_scripts)?;
            session.run_script(script, LineContext::default())?;
        }
    }
    // From here on the page shows the answers, which it takes from the recording.
    session.output = Printer::silent();
    if let LineSource::Text(line) = input {
        session.run_typed(line.as_bytes(), LineOrigin::Page)?;
    }

    let publish = |session: &mut Session, panel: &Panel| {
        *names.lock().unwrap_or_else(PoisonError::into_inner) = session.names();
        server.publish(live_state(session, panel));
    };
    let mut panel = Panel::default();
    publish(session, &panel);
    writeln!(terminal.answers, "{}", server.url())?;
    let is_open = opens_browser && open::that_detached(server.url()).is_ok();
    let hint = if is_open { "this address opens in your browser" } else { "open this address in a browser" };
    terminal.notice(&format!("{hint}; Ctrl-C ends"));

    let clock = MonotonicClock::start();
    let mut next_tick = Time(0);
    while !server.is_ending() {
        let until_tick = next_tick.since(clock.now());
        match server.inputs.recv_timeout(until_tick.into()) {
            Ok(PageInput::Preview(ring, reply)) => {
                let cluster = session.subject.simulated().map(|simulated| &simulated.cluster);
                // Sending fails if the page has gone.
                let _ =
                    reply.send(cluster.map(|it| layers::preview(it, ring.vnodes, ring.replicas, ring.key.as_deref())));
                continue;
            }
            Ok(input) => {
                server.begin_input();
                on_input(session, input, &mut panel)?;
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                next_tick = clock.now().plus(TICK);
                if panel.speed == 0.0 {
                    continue;
                }
                // Rounded up, or time would stand still at a very low speed.
                let duration = Duration::from_micros((TICK.as_micros() as f64 * panel.speed).ceil() as u64);
                run_time(session, duration, || clock.now() < next_tick)?;
            }
        }
        publish(session, &panel);
    }
    Ok(Flow::Exit)
}

/// The state of the page's controls that the session does not know.
#[derive(Default)]
struct Panel {
    /// Virtual seconds for each real second.
    speed: f64,
    notice: Option<String>,
}

fn live_state(session: &mut Session, Panel { speed, notice }: &Panel) -> LiveState {
    let lesson = session.lesson.as_ref().map(|lesson| lesson.waits_for());
    let only_previews = fixed_ring(session);
    let Some(simulated) = session.subject.simulated() else { return LiveState::default() };
    let config = simulated.cluster.config();
    let settings = Some(RingSettings::of(&simulated.cluster, config.vnodes, config.replicas));
    let can_undo = !simulated.branches.is_empty();
    let controls = Controls { speed: *speed, lesson, settings, only_previews, notice: notice.clone(), can_undo };
    LiveState { recording: simulated.cluster.recording(&simulated.title), controls }
}

/// Returns the reason why the session cannot be replayed with another ring, if there is one.
fn fixed_ring(session: &Session) -> Option<&'static str> {
    if session.lesson.is_some() {
        Some("a lesson keeps its ring")
    } else {
        session.data_dir.is_some().then_some("sliders do not change a data directory")
    }
}

/// Handles an input of the page. Going back in time stops the clock.
fn on_input(session: &mut Session, input: PageInput, panel: &mut Panel) -> Result<(), ReplError> {
    session.interrupt.set(false);
    let fixed_ring = fixed_ring(session);
    let has_directory = session.data_dir.is_some() && session.lesson.is_none();
    let Some(simulated) = session.subject.simulated() else { return Ok(()) };
    // The time that has run so far must be logged as an `advance` before the next command is.
    simulated.stop_time();

    let (notice, line) = match input {
        PageInput::Speed(speed) => {
            panel.speed = speed;
            return Ok(());
        }
        // The notice stays while it has the button that brings dropped commands back.
        PageInput::Line { line, refused } => {
            let notice = if simulated.branches.is_empty() { None } else { panel.notice.take() };
            if let Some(refused) = refused {
                session.drop_input(&refused.text, Some(refused.code));
            }
            (Ok(notice), Some(line))
        }
        // Writes on a disk are dropped only by the button that says so.
        PageInput::Continue(PastMoment { line: Some(_), .. }) if has_directory => {
            (Ok(Some(KEEPS_DATA.to_owned())), None)
        }
        PageInput::Continue(PastMoment { commands, virtual_us, line }) => {
            panel.speed = 0.0;
            (simulated.continue_from(commands, virtual_us), line.map(String::into_bytes))
        }
        PageInput::Undo => (simulated.restore_branch().map(|()| Some(RESTORED.to_owned())), None),
        PageInput::Replay(OtherRing { vnodes, replicas, .. }) if fixed_ring.is_none() => {
            let notice = format!("Replayed on a new cluster: kvsim ui --vnodes {vnodes} --replicas {replicas}");
            (simulated.replay_with(vnodes, replicas).map(|()| Some(notice)), None)
        }
        PageInput::Replay(_) | PageInput::Preview(..) => return Ok(()),
    };

    // A line that was meant for the past must not run in the present.
    let line = if notice.is_ok() { line } else { None };
    panel.notice = notice.unwrap_or_else(|error| {
        let diagnostic = error.diagnostic();
        Some(format!("{}{}", diagnostic.summary(), diagnostic.hint.map_or(String::new(), |hint| format!("; {hint}"))))
    });
    if let Some(line) = line {
        let now = |session: &mut Session| session.subject.simulated().map(|simulated| simulated.cluster.now());
        let before = now(session);
        let had_branches = session.subject.simulated().is_some_and(|simulated| !simulated.branches.is_empty());
        session.run_typed(&line, LineOrigin::Page)?;
        if now(session) < before {
            panel.speed = 0.0;
        }
        // A lesson has a cluster of its own, from which nothing was dropped.
        if had_branches && session.subject.simulated().is_some_and(|simulated| simulated.branches.is_empty()) {
            panel.notice = None;
        }
    }
    Ok(())
}

/// Lets `duration` of virtual time pass, or less if the machine is too slow for that.
fn run_time(session: &mut Session, mut duration: Duration, is_in_time: impl Fn() -> bool) -> Result<(), ReplError> {
    session.interrupt.set(false);
    let Some(simulated) = session.subject.simulated() else { return Ok(()) };
    while duration > Duration::ZERO && is_in_time() {
        simulated.run_time(duration.min(SLICE));
        duration = duration.minus(SLICE);
    }

    simulated.report_ended_requests(&mut session.output)?;
    simulated.report_ended_clients(&mut session.output)?;
    // An error can only say that the lesson was stopped, and the page shows that.
    drop(session.check_exercise());
    Ok(())
}

/// The first command of a new session. The ring names up to twelve keys, so a scenario can add one.
const OPENING: &str = "fill 10";
/// Each token gets a bead on the ring, with up to six nodes.
const OPENING_VNODES: u16 = 4;
const KEEPS_DATA: &str = "The command was not run: in the past it would drop later writes from the data directory. \
    Press Continue from here, or go to the end of the time line.";
const RESTORED: &str = "The dropped commands are back. The version that you have left is kept too.";
/// The real time between two updates while time runs.
const TICK: Duration = Duration::from_millis(100);
/// The virtual time between two checks of the real clock.
const SLICE: Duration = Duration::from_millis(1);
