//! `kvsim ui`: the driver that takes its input from the browser page.
//!
//! The [`UiServer`] runs on other threads, and queues the page's inputs. This thread owns the
//! session: it handles one input at a time, lets virtual time pass between inputs, and publishes
//! the new state after each input.
//!
//! Time passes in *ticks*, and only while a page is watching. Each tick sends a small pulse.
//! The state follows less often, because it is large and makes the page rebuild its model.

use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, Mutex, PoisonError};

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::Load;
use tempfile::TempPath;

use super::complete::{self, KnownNames};
use super::driver::{Driver, USE_TERMINAL, not_here};
use super::lessons::{self, Lesson, read_chapters};
use super::script::{self, Batch};
use super::{
    LineSource, OutputFormat, Printer, Repl, ReplError, Script, SessionOptions, SessionStatus,
    SimulationOptions,
};
use crate::command::grammar::SessionCommand;
use crate::command::{
    Command, CommandError, CommandResult, Effect, ParsedCommand, files, settings,
};
use crate::page::layers::{self, RingSettings};
use crate::page::{self, Controls, ListedLesson, LiveState, PageData};
use crate::server::http::ui::{Completion, OtherRing, PageInput, PastMoment, UiServer};
use crate::session::Session;
use crate::session::input::{LostStep, parse_typed};
use crate::session::simulation::{Branch, Simulation};

/// Serves the page on `port` of 127.0.0.1 (0 for any free port), and runs its commands until
/// Ctrl-C.
///
/// If `options` names an input file, that file runs first. Without a file or a data directory, the
/// session starts with time running, a few keys, and clients that read them.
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
    let has_page = true;
    let mut repl = super::open::simulated(&options, options.printer(), has_page)?;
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
    if let LineSource::File(path) = input {
        run_file(repl, path)?;
    }

    // From here on the page shows the responses, which it takes from the recording.
    repl.console.set_output(Printer::silent());
    repl.console.has_page = true;
    repl.remember_solved_lessons();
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
                    on_input(repl, input, panel)?;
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

/// Runs the file that the session starts with.
fn run_file(repl: &mut Repl, path: &Path) -> Result<(), ReplError> {
    // A script with questions, exercises or several chapters becomes a lesson. Only a regular file
    // is checked for that, because a pipe can be read only once.
    if path.is_file() && files::read_text(path).is_ok_and(|script| lessons::is_lesson(&script)) {
        repl.open_lesson(read_chapters(path, repl.trusts_scripts)?)?;
    } else {
        let script = Script::open(path, repl.trusts_scripts)?;
        script::run(repl, script, &mut Batch::default())?;
    }
    Ok(())
}

/// The state of the page's controls. It is also the [`Driver`] of the commands from the page.
#[derive(Default)]
struct Panel {
    /// Virtual seconds per real second, or 0 while time is paused.
    speed: f64,
    /// The message that the page shows about the last input.
    notice: Option<String>,
    /// See [`Controls::inputs`].
    inputs: u64,
    /// See [`Controls::has_only_looked`].
    has_only_looked: bool,
    /// The session as it was before the user continued from its past.
    dropped: Option<Branch>,
    /// The error of the last command, if it has failed.
    error: Option<String>,
}

impl Panel {
    /// Returns true if each statement of a line only looks at the cluster, or will not run at all.
    fn only_looks(&self, line: &[u8]) -> bool {
        parse_typed(line).all(|input| match input.parsed {
            Ok(parsed) => parsed.effect == Effect::Looks || self.allow(&parsed).is_err(),
            Err(_) => true,
        })
    }
}

impl Driver for Panel {
    fn judge(&mut self, result: &CommandResult) {
        self.error = result.as_ref().err().map(sentence_of);
    }

    fn allow(&self, parsed: &ParsedCommand) -> Result<(), CommandError> {
        let command = parsed.spec.name;
        if let Command::Session(SessionCommand::Save { .. }) = parsed.command {
            let instead = "press Save, or start with `kvsim ui --save FILE`";
            return Err(CommandError::OpensFile { command, instead });
        }
        if parsed.opens_file() {
            return Err(CommandError::OpensFile { command, instead: USE_TERMINAL });
        }
        if parsed.command.needs_terminal() {
            return Err(not_here(command, "the browser"));
        }
        Ok(())
    }

    fn note(&mut self, _: &mut Printer, text: &str) {
        self.notice = Some(format!("Note: {text}."));
    }
}

/// Returns all that the page draws: the recording and the state of the controls.
fn live_state(repl: &mut Repl, panel: &Panel) -> LiveState {
    let mut controls = Controls {
        speed: panel.speed,
        notice: panel.notice.clone(),
        inputs: panel.inputs,
        has_only_looked: panel.has_only_looked,
        solved: repl.solved_lessons.numbers().into_iter().collect(),
        keeps_data: repl.current().keeps_data(),
        ..Controls::default()
    };

    if let Some(lesson) = &repl.lesson {
        controls.lesson = Some(lesson.waits_for());
        controls.allowed = lesson.allowed();
        controls.goals = lesson.goals().into_iter().map(|goal| (goal.text, goal.is_met)).collect();
        controls.lesson_number = lesson.number();
        controls.steps_ahead = lesson.steps_ahead();
        controls.has_next_lesson = lesson.has_sequel();
        controls.offers_undo = lesson.offers_undo();
    }

    let Some(simulation) = repl.current().simulation() else { return LiveState::default() };
    let cluster = simulation.cluster();
    let config = cluster.config();
    controls.settings = Some(RingSettings::new(cluster, config.vnodes, config.replicas));
    controls.traffic = cluster.inspect().traffic();
    if let Some(Load::Rate(rate)) = cluster.inspect().workload().load() {
        controls.client_rate = Some(rate);
    }
    controls.can_undo = panel.dropped.is_some();
    controls.can_redo = simulation.can_redo();
    controls.can_go_back = simulation.count_changes() > 0;
    LiveState { recording: simulation.recording(), controls }
}

/// Handles an input of the page.
fn on_input(repl: &mut Repl, input: PageInput, panel: &mut Panel) -> io::Result<()> {
    repl.console.interrupt.set(false);
    let is_lesson = repl.lesson.is_some();
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };
    // End the `advance` that the ticks have been extending, so that the journal has it.
    simulation.stop_time();

    if !matches!(input, PageInput::Speed(_)) {
        panel.inputs += 1;
        panel.has_only_looked = false;
    }

    match input {
        // In a lesson, time passes only by a command, because a goal may depend on it.
        PageInput::Speed(_) if is_lesson => {}
        PageInput::Speed(speed) => panel.speed = speed,
        PageInput::Line { line, refused } => {
            // Earlier lines never reached the session. If they were steps of a transaction, that
            // transaction must not commit.
            if let Some(refused) = refused {
                repl.lose_input(LostStep::from_line(&refused.text, Some(refused.code)));
            }
            run_line(repl, &line, panel)?;
        }
        // Going back would drop the later commands, and looking must change nothing.
        PageInput::Continue(PastMoment { line: Some(line), .. })
            if panel.only_looks(line.as_bytes()) =>
        {
            panel.has_only_looked = true;
            run_line(repl, line.as_bytes(), panel)?;
        }
        // The user has entered a line at a past moment. Running it would discard the later writes
        // in the data directory, which requires the explicit "Continue from here" button.
        PageInput::Continue(PastMoment { line: Some(_), .. })
            if simulation.data_dir().is_some() =>
        {
            panel.notice = Some(KEEPS_DATA.to_owned());
        }
        PageInput::Continue(moment) => continue_from(repl, moment, panel)?,
        PageInput::Undo => match panel.dropped.take().map(|branch| simulation.restore(branch)) {
            Some(Ok(())) => panel.notice = Some(RESTORED.to_owned()),
            Some(Err(error)) => panel.notice = Some(sentence_of(&error)),
            None => {}
        },
        PageInput::Preview(..) => {}
    }
    Ok(())
}

/// Goes back to a moment, and runs its line there. Undo can bring back what this drops.
fn continue_from(repl: &mut Repl, moment: PastMoment, panel: &mut Panel) -> io::Result<()> {
    let place = place_of(repl);
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };
    panel.speed = 0.0;
    let present = simulation.branch();
    // After several steps back without a change, Undo returns to before the first.
    let has_changed = !simulation.can_redo();
    let summary = match simulation.continue_from(moment.commands, moment.virtual_us) {
        Ok(summary) => summary,
        // The line was meant for the past, so it must not run in the present.
        Err(error) => {
            panel.notice = Some(sentence_of(&error));
            return Ok(());
        }
    };

    let time = simulation.cluster().now();
    let earlier = panel.dropped.take().filter(|_| !has_changed);
    panel.error = None;
    if let Some(line) = moment.line {
        run_line(repl, line.as_bytes(), panel)?;
    }
    if summary.is_none() || place_of(repl) != place {
        return Ok(());
    }

    // A line that has failed at once, such as `kill node9`, is a typo too.
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };
    if panel.error.is_some() && simulation.can_redo() && simulation.cluster().now() == time {
        let error = simulation.restore(present).err();
        panel.notice = error.as_ref().map(sentence_of).or(panel.error.take());
        panel.has_only_looked = true;
        panel.dropped = earlier;
    } else {
        panel.dropped = earlier.or(Some(present));
        panel.notice = summary;
    }
    Ok(())
}

/// Returns the title of the session on the page, and the position in its lesson.
fn place_of(repl: &mut Repl) -> (Option<String>, Option<(usize, usize)>) {
    let title = repl.current().simulation().map(|simulation| simulation.title.clone());
    (title, repl.lesson.as_ref().map(Lesson::place))
}

/// Returns an error and its hint as one line.
fn sentence_of(error: &CommandError) -> String {
    let diagnostic = error.diagnostic();
    let summary = diagnostic.summary().to_string();
    match diagnostic.hint {
        Some(hint) => format!("{summary}; {hint}"),
        None => summary,
    }
}

/// Runs a command line from the page, and updates the controls.
fn run_line(repl: &mut Repl, line: &[u8], panel: &mut Panel) -> io::Result<()> {
    let place = place_of(repl);
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };
    let could_redo = simulation.can_redo();
    let old_notice = panel.notice.take();

    repl.run_typed(line, panel)?;

    // The line may have opened or left a lesson, so look the simulation up again.
    let has_moved_on = place_of(repl) != place;
    let Some(simulation) = repl.current().simulation() else { return Ok(()) };
    let can_redo = simulation.can_redo();
    // Passing time would discard the undone commands.
    if can_redo || has_moved_on {
        panel.speed = 0.0;
    }

    // Undo and its notice last until the next change.
    let is_change = !(could_redo && can_redo || panel.only_looks(line));
    if is_change || has_moved_on {
        panel.dropped = None;
    } else if panel.dropped.is_some() && panel.notice.is_none() {
        panel.notice = old_notice;
    }
    Ok(())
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

/// The first line of a new session. The page labels up to twelve keys, so a scenario can add more.
/// Clients that only read use these keys, and add none of their own.
const OPENING: &str = "fill 10; clients --rate 10 --mix 100/0";
/// One more than the replicas of a key, so that not every node has every key.
const OPENING_NODES: usize = 4;
/// Few enough for the page to draw every token with up to six nodes.
const OPENING_VNODES: u16 = 4;
const KEEPS_DATA: &str = "The command was not run, because running it in the past would drop \
                          later writes from the data directory. Press Continue from here, or go \
                          to the end of the timeline.";
const RESTORED: &str = "The dropped commands are back.";
/// The real time between two pulses.
const TICK: Duration = Duration::from_millis(100);
/// The real time between two states while time runs. An election or a failure is at most this late.
const STATE_INTERVAL: Duration = Duration::from_millis(500);
/// The virtual time between two checks of the real clock.
const SLICE: Duration = Duration::from_millis(1);
