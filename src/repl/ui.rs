//! `kvsim ui`: the driver that takes its input from the browser page.
//!
//! The [`UiServer`] runs on other threads, and queues the page's inputs. This thread owns the
//! session: it handles one input at a time, lets virtual time pass between inputs, and publishes
//! the new state after each input.
//!
//! Time passes in *ticks*, and only while a page is watching. Each tick sends a small pulse.
//! The state follows less often, because it is large and makes the page rebuild its model.

mod panel;

use std::io::{self, Write};
use std::rc::Rc;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Key, Level, Time};
use kvsim_sim::Cluster;
use kvsim_sim::api::Load;
use tempfile::TempPath;

use self::panel::Panel;
use super::complete::{self, KnownNames};
use super::lessons::{self, Chapter, read_chapters};
use super::script::{self, Batch};
use super::{
    LineSource, OutputFormat, Printer, Repl, ReplError, Script, SessionOptions, SessionStatus,
    SimulationOptions,
};
use crate::command::caveats::Caveats;
use crate::command::{CommandError, escape, files, settings};
use crate::page::layers::{self, RingSettings};
use crate::page::{self, Controls, FileLesson, ListedLesson, LiveState, PageData};
use crate::repl::course::Classroom;
use crate::server::http::ui::{Completion, OtherRing, PageInput, UiServer};
use crate::session::simulation::Simulation;
use crate::session::{Session, save};

/// Serves the page on `port` of 127.0.0.1 (0 for any free port), and runs its commands until
/// Ctrl-C.
///
/// If `options` names an input file, that file runs first. Without a file or a data directory, the
/// session starts with time running, and a few clients at work.
pub(crate) fn run_ui(
    options: &SessionOptions,
    port: u16,
    opens_browser: bool,
) -> Result<SessionStatus, ReplError> {
    let mut options = options.clone();
    if options.directory.is_none() && !matches!(options.input, LineSource::File(_)) {
        let SimulationOptions { config, given, .. } = &mut options.simulation;
        if !given.has("nodes") {
            config.nodes = config.zones.closest_size(OPENING_NODES);
        }
        if !given.has("vnodes") {
            config.vnodes = OPENING_VNODES;
        }
        options.input = LineSource::Text(OPENING.to_owned());
    }
    let chapters = lesson_in(&options)?;
    let is_handout = chapters.as_ref().is_some_and(|chapters| chapters[0].is_handout);
    let answer_path = options.save.take_if(|path| is_handout && save::is_script(path));

    let has_page = true;
    let mut repl = super::open::simulated(&options, options.printer(), has_page)?;
    repl.classroom.is_attended = true;
    repl.classroom.answer_path = answer_path;
    repl.classroom.remember_progress(has_page);
    repl.classroom.file_lesson = chapters.map(Rc::from);
    let served = serve(&mut repl, &options.input, port, opens_browser);
    repl.console.set_output(options.printer());
    repl.end(served.map(|()| SessionStatus::Done))
}

/// Starts the server, runs the opening `input`, and then serves the page until Ctrl-C.
fn serve(
    repl: &mut Repl,
    input: &LineSource,
    port: u16,
    opens_browser: bool,
) -> Result<(), ReplError> {
    // The script's responses go to standard error: standard output has only the address.
    let script_output =
        Printer::to(OutputFormat::Text, Box::new(io::stderr()), Box::new(io::stderr()));
    let mut terminal = repl.console.set_output(script_output);
    let page = LivePage::start(repl, port).map_err(|error| ReplError::Port(port, error))?;
    if repl.classroom.file_lesson.is_some() {
        repl.in_classroom(Classroom::open_file_lesson)?;
    } else if let LineSource::File(path) = input {
        let script = Script::open(path, repl.trusts_scripts)?;
        script::run(repl, script, &mut Batch::default())?;
    }

    // From here on the page shows the responses, which it takes from the recording.
    repl.console.set_output(Printer::silent());
    repl.console.has_page = true;
    let mut panel = Panel::default();
    if let LineSource::Text(line) = input
        && line == OPENING
    {
        repl.run_typed(line.as_bytes(), &mut panel)?;
        panel.speed = 1.0;
    }
    page.publish(repl, &panel)?;

    // The page has a state to show now, so the user can open it.
    let url = page.server.url();
    writeln!(terminal.answers, "{url}")?;
    // The file is removed when this function returns, because a browser may be slow to read it.
    let redirect = if opens_browser { open_in_browser(&url).ok() } else { None };
    let hint = if redirect.is_some() {
        // A sandboxed browser may be unable to read the file.
        "If your browser does not show the page, open this address"
    } else {
        "Open this address in a browser"
    };
    terminal.notice(&format!("{hint}. Press Ctrl-C to stop."));

    page.handle_inputs(repl, &mut panel)?;
    // Like all other responses, the report of the clients does not belong on the terminal.
    repl.console.stop_clients(&mut *repl.session, &mut panel);
    Ok(())
}

/// Opens a file that redirects to `url`, and returns that file. The URL itself must not be an
/// argument of the browser, because other users could read its token in the list of processes.
fn open_in_browser(url: &str) -> io::Result<TempPath> {
    // Only its owner can read a temporary file.
    let mut file = tempfile::Builder::new().prefix("kvsim-ui-").suffix(".html").tempfile()?;
    writeln!(
        file,
        r#"<!doctype html><meta http-equiv="refresh" content="0;url={url}"><title>kvsim</title>
<a href="{url}">Open kvsim</a>"#
    )?;
    let path = file.into_temp_path();
    open::that_detached(&path)?;
    Ok(path)
}

/// The server of the page, with the names that it completes.
struct LivePage {
    server: UiServer,
    /// Shared with the server, which completes words without waiting for the session.
    names: Arc<Mutex<KnownNames>>,
}

impl LivePage {
    fn start(repl: &Repl, port: u16) -> io::Result<LivePage> {
        let names = Arc::new(Mutex::new(KnownNames::default()));
        let server_names = Arc::clone(&names);
        let complete = move |text: &str| {
            let word = complete::word_at_end(text);
            let candidates =
                word.candidates(&server_names.lock().unwrap_or_else(PoisonError::into_inner));
            Completion { word: text[word.start..].to_owned(), candidates, hint: word.hint() }
        };

        let lessons: Vec<ListedLesson> = lessons::lessons()
            .into_iter()
            .map(|lesson| ListedLesson { title: lesson.title, group: lesson.group })
            .collect();
        let stops = ["vnodes", "replicas"].map(|name| (name, settings::named(name).choices)).into();
        let html = page::html(&PageData::Live { lessons: &lessons, opening: OPENING, stops });

        let interrupt = repl.console.interrupt.flag();
        let server = UiServer::start(port, html, interrupt, Box::new(complete))?;
        Ok(LivePage { server, names })
    }

    /// Gives the server the current state of the session.
    fn publish(&self, repl: &mut Repl, panel: &Panel) -> io::Result<()> {
        repl.classroom.keep_answers(&mut repl.console)?;
        repl.console.output.sync_disk()?;
        *self.names.lock().unwrap_or_else(PoisonError::into_inner) = repl.names();
        self.server.publish(live_state(repl, panel));
        Ok(())
    }

    /// Handles the page's inputs until the server ends. Virtual time passes at each tick between
    /// them.
    fn handle_inputs(&self, repl: &mut Repl, panel: &mut Panel) -> io::Result<()> {
        let clock = MonotonicClock::start();
        let mut next_tick = Time(0);
        let mut next_state = Time(0);
        while !self.server.is_ending() {
            let until_tick = next_tick.since(clock.now());
            match self.server.inputs.recv_timeout(until_tick.into()) {
                // A preview changes nothing, so there is nothing to publish.
                Ok(PageInput::Preview(ring, reply)) => {
                    let OtherRing { vnodes, replicas, key } = ring;
                    let preview = repl.current().simulation().map(|simulation| {
                        layers::preview(simulation.cluster(), vnodes, replicas, key.as_deref())
                    });
                    // Sending fails if the page has gone.
                    let _ = reply.send(preview);
                }
                Ok(input) => {
                    self.server.begin_input();
                    panel.on_input(repl, input)?;
                    self.publish(repl, panel)?;
                }
                Err(RecvTimeoutError::Timeout) => {
                    next_tick = clock.now() + TICK;
                    let runs = panel.speed > 0.0 && self.server.is_watched();
                    if runs {
                        run_tick(repl, panel, &clock, next_tick)?;
                    }
                    // It covers the commands since the last tick too. During a pause it is dropped,
                    // because it would be outdated when time runs again.
                    let pulse = repl.current().simulation().and_then(Simulation::take_pulse);
                    if !runs {
                        continue;
                    }
                    if clock.now() >= next_state {
                        self.publish(repl, panel)?;
                        next_state = clock.now() + STATE_INTERVAL;
                    }
                    if let Some(pulse) = pulse {
                        repl.console.output.sync_disk()?;
                        self.server.publish_pulse(&pulse);
                    }
                }
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        Ok(())
    }
}

/// Returns the chapters of the file that the session starts with, if it is a lesson.
fn lesson_in(options: &SessionOptions) -> Result<Option<Vec<Chapter>>, CommandError> {
    match &options.input {
        // Only a regular file is checked, because a pipe can be read only once.
        LineSource::File(path)
            if path.is_file() && files::read_text(path).is_ok_and(|it| lessons::is_lesson(&it)) =>
        {
            read_chapters(path, options.trusts_scripts).map(Some)
        }
        _ => Ok(None),
    }
}

/// Returns all that the page draws: the recording and the state of the controls.
fn live_state(repl: &mut Repl, panel: &Panel) -> LiveState {
    let solved = repl.classroom.solved.numbers().into_iter().collect();
    let mut controls = Controls { solved, ..panel.controls() };
    if let Some(chapters) = repl.classroom.file_lesson.clone() {
        controls.file_lesson = Some(FileLesson {
            title: chapters[0].title.clone(),
            is_open: repl.classroom.lesson.as_ref().is_some_and(|lesson| lesson.plays(&chapters)),
            handout: repl.classroom.lesson_of_file().and_then(|lesson| lesson.handout()),
        });
    }
    if let Some(lesson) = &repl.classroom.lesson {
        controls.lesson = Some(lesson.waits_for());
        controls.allowed = lesson.allowed();
        controls.goals = lesson.goals().into_iter().map(|goal| (goal.text, goal.is_met)).collect();
        controls.lesson_number = lesson.number();
        controls.steps_ahead = lesson.steps_ahead();
        controls.has_next_lesson = lesson.has_sequel();
        controls.seen_step = lesson.seen_step;
    }

    let Some(simulation) = repl.current().simulation() else { return LiveState::default() };
    let cluster = simulation.cluster();
    let config = cluster.config();
    controls.settings = Some(RingSettings::new(cluster, config.vnodes, config.replicas));
    controls.traffic = cluster.inspect().traffic();
    controls.traffic_caveats = Caveats::of_traffic(cluster, &controls.traffic).sentences();
    if let Some(Load::Rate(rate)) = cluster.inspect().workload().load() {
        controls.client_rate = Some(rate);
    }
    controls.client_error =
        cluster.inspect().last_client_error().map(|error| error.diagnostic().message);
    controls.data_dir = simulation.data_dir().map(escape::path);
    controls.free_key = free_key(cluster);
    controls.can_redo = simulation.can_redo();
    controls.can_go_back = simulation.count_changes() > 0;
    controls.can_strike_last =
        simulation.data_dir().is_none() && !simulation.last_command_has_many_keys();
    LiveState { recording: simulation.recording(), controls }
}

/// Returns `apple`, or else the first of `apple2`, `apple3` and so on that has no value.
fn free_key(cluster: &Cluster) -> String {
    let mut key = "apple".to_owned();
    for number in 2_u64.. {
        if !has_value(cluster, &key) {
            break;
        }
        key = format!("apple{number}");
    }
    key
}

/// Returns true if a running replica has a value for `key`.
fn has_value(cluster: &Cluster, key: &str) -> bool {
    let newest = |key: Key| cluster.inspect().newest_value(&key, Some(Level::One));
    Key::new(key).ok().and_then(newest).flatten().is_some()
}

/// Lets the virtual time of one tick pass, or as much as the machine manages before `deadline`.
fn run_tick(
    repl: &mut Repl,
    panel: &mut Panel,
    clock: &MonotonicClock,
    deadline: Time,
) -> io::Result<()> {
    repl.console.interrupt.set(false);
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };

    // Rounded up, or time would stand still at a very low speed.
    let micros = (TICK.as_micros() as f64 * panel.speed).ceil() as u64;
    let mut remaining = Duration::from_micros(micros);
    while remaining > Duration::ZERO && clock.now() < deadline {
        let is_automatic = true;
        simulation.run_time(remaining.min(SLICE), is_automatic);
        simulation.report_finished_work();
        remaining = remaining - SLICE;
    }
    let reports = simulation.take_reports();
    repl.console.report(reports, panel)
}

/// The first line of a new session. It is slow enough to follow each request, and half of them are
/// writes. The page labels up to twelve keys, so the user can add some.
const OPENING: &str = "clients --rate 2 --keys 5";
/// One more than the replicas of a key, so that not every node has every key.
const OPENING_NODES: usize = 4;
/// Few enough for the page to draw every token with up to six nodes.
const OPENING_VNODES: u16 = 4;
/// The real time between two pulses.
const TICK: Duration = Duration::from_millis(100);
/// The real time between two states while time runs. An election or a failure is at most this late.
const STATE_INTERVAL: Duration = Duration::from_millis(500);
/// The virtual time between two checks of the real clock.
const SLICE: Duration = Duration::from_millis(1);
