//! `kvsim ui`: a session whose lines come from the page in the browser.

use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io, mem};

use super::complete::{self, KnownNames};
use super::lesson::LESSON_SEED;
use super::script::{self, Lines};
use super::session::{Flow, LineContext, LineOrigin, Session};
use super::simulated::SimSession;
use super::{LineSource, OutputFormat, Printer, SessionOptions, SessionStatus, ShellError, begin, end, sandbox};
use crate::clock::time::MonotonicClock;
use crate::demo;
use crate::page::{self, LiveState, PageData};
use crate::serve::http::ui::{Completion, PageInput, UiServer};
use crate::types::Time;

/// The arguments of `kvsim ui`.
#[derive(Clone, Debug)]
pub struct UiOptions {
    /// The session. If its input is a file, that is played first.
    pub session: SessionOptions,
    /// The port on 127.0.0.1; 0 for any free one.
    pub port: u16,
    /// True to open the browser.
    pub opens_browser: bool,
}

/// Serves the page and runs its commands, until Ctrl-C.
pub fn run_ui(options: &UiOptions) -> Result<SessionStatus, ShellError> {
    let mut session = begin(&options.session, Printer::standard(options.session.format, false), false)?;
    // The script's answers go to standard error: standard output has only the address.
    let mut terminal = mem::replace(
        &mut session.output,
        Printer::to(OutputFormat::Text, Box::new(io::stderr()), Box::new(io::stderr())),
    );
    let ran = serve(&mut session, options, &mut terminal);
    session.subject.simulated().into_iter().for_each(SimSession::stop_time);
    session.output = terminal;
    end(session, ran, true)
}

fn serve(session: &mut Session, options: &UiOptions, terminal: &mut Printer) -> Result<Flow, ShellError> {
    session.set_interrupt(session.interrupt.clone());
    let names = Arc::new(Mutex::new(KnownNames::default()));
    let known = Arc::clone(&names);
    let complete = move |text: &str| {
        let place = complete::place(text);
        let candidates = place.candidates(&known.lock().unwrap_or_else(PoisonError::into_inner));
        Completion { word: text[place.start..].to_owned(), candidates, hint: place.hint() }
    };
    let lessons: Vec<String> = demo::lessons().into_iter().map(|lesson| lesson.title).collect();
    let html = page::html(&PageData::Live { lessons: &lessons });
    let server = UiServer::start(options.port, html, session.interrupt.flag(), Box::new(complete));
    let server = server.map_err(|error| ShellError::Port { port: options.port, why: error.to_string() })?;
    // Only then: a handler also undoes `nohup`.
    #[cfg(unix)]
    if session.save_at_end.is_some() {
        server.end_on_hangup()?;
    }
    play_script(session, &options.session)?;
    session.output = Printer::silent();

    let publish = |session: &mut Session, speed| {
        *names.lock().unwrap_or_else(PoisonError::into_inner) = session.names();
        let recording = session.subject.simulated().map(|simulated| simulated.cluster.recording(&simulated.title));
        let lesson = session.lesson.as_ref().map(|lesson| lesson.waits_for());
        server.publish(LiveState { recording: recording.unwrap_or_default(), speed, lesson });
    };
    publish(session, 0.0);
    writeln!(terminal.results().0, "{}", server.url())?;
    let is_open = options.opens_browser && open::that_detached(server.url()).is_ok();
    terminal.notice(if is_open {
        "this address opens in your browser; Ctrl-C ends"
    } else {
        "open this address in a browser; Ctrl-C ends"
    });

    let (clock, mut next_tick, mut speed) = (MonotonicClock::start(), Time(0), 0.0);
    while !server.is_ending() {
        match server.inputs.recv_timeout(Duration::from_micros(next_tick.since(clock.now()).0)) {
            Ok(input) => speed = on_input(session, input, speed)?,
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                next_tick = clock.now().plus(TICK);
                if speed == 0.0 {
                    continue;
                }
                run_time(session, Time((TICK.0 as f64 * speed).ceil() as u64), || clock.now() < next_tick)?;
            }
        }
        publish(session, speed);
    }
    Ok(Flow::Exit)
}

/// Plays the script. One with questions, exercises or several chapters becomes a lesson.
fn play_script(session: &mut Session, options: &SessionOptions) -> Result<(), ShellError> {
    let LineSource::File(path) = &options.input else { return Ok(()) };
    // A pipe can be read only once.
    if path.is_file() && fs::read_to_string(path).is_ok_and(|script| demo::is_lesson(&script)) {
        return Ok(session.open_lesson(sandbox::read(path)?.into(), 0, LESSON_SEED)?);
    }
    let (lines, name) = Lines::of_file(path)?;
    Ok(script::run(session, lines, &name, LineContext::new(LineOrigin::User)).map(drop)?)
}

/// Returns the speed from now on. Going back and changing the cluster stop time.
fn on_input(session: &mut Session, input: PageInput, speed: f64) -> Result<f64, ShellError> {
    session.subject.simulated().into_iter().for_each(SimSession::stop_time);
    let now = |session: &mut Session| session.subject.simulated().map(|simulated| simulated.cluster.now());
    match input {
        PageInput::Speed(speed) => Ok(speed),
        PageInput::Line(line) => {
            let before = now(session);
            session.run_typed(&line, LineContext::new(LineOrigin::Page))?;
            Ok(if now(session) < before { 0.0 } else { speed })
        }
    }
}

/// Lets `duration` of virtual time pass, or less if the machine is too slow for that.
fn run_time(session: &mut Session, mut duration: Time, is_in_time: impl Fn() -> bool) -> Result<(), ShellError> {
    session.interrupt.clear();
    while let Some(simulated) = session.subject.simulated().filter(|_| duration > Time(0) && is_in_time()) {
        simulated.run_time(duration.min(SLICE));
        duration = duration.since(SLICE);
    }
    session.subject.tell_the_rest(&mut session.output)?;
    // An error can only say that the lesson was stopped, and the page shows that.
    drop(session.check_exercise());
    Ok(())
}

/// Real time between two updates while time runs.
const TICK: Time = Time(100_000);
/// Virtual time between two looks at the real clock.
const SLICE: Time = Time(1_000);
