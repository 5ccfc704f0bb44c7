//! `watch`: lets time run, and redraws a command that only looks until Ctrl-C.
//!
//! Virtual time follows the wall clock as far as the machine keeps up. The journal gets one
//! `advance` for all of it, and none of the looks. As with `advance`, the reports of background
//! work follow at the end. On a real cluster, time passes by itself.
//!
//! Like `top`, it draws each frame from the top left corner, which survives a resize. It sets no
//! mode of the terminal, so a killed or suspended program leaves nothing to restore.
//!
//! Ctrl-C is the regular end of `watch`, so the rest of the line or script still runs.

use std::io::{self, Write};
use std::{env, thread};

use console::{Term, truncate_str};
use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::ClientsSample;

use super::{OutputFormat, Printer, is_on_terminal};
use crate::command::grammar::SimulatorCommand;
use crate::command::render::TextStyle;
use crate::command::render::watch::Frame;
use crate::command::response::StoreResponse;
use crate::command::{Command, CommandResult, ParsedCommand, Response, UsageError};
use crate::session::input::Typed;
use crate::session::progress::Report;
use crate::session::{CtrlC, Session};

/// Redraws `command` until Ctrl-C. An overview also has the clients and the latest events. Adds
/// what a real cluster has reported meanwhile to `reports`.
///
/// Fails before any time has passed if the command fails at once. Later errors are drawn.
pub fn run(
    session: &mut dyn Session,
    command: ParsedCommand,
    is_overview: bool,
    output: &mut Printer,
    reports: &mut Vec<Report>,
) -> CommandResult {
    check_allowed(session, &command, output)?;
    let mut watch = Watch {
        session,
        command,
        is_overview,
        reports,
        interrupt: output.interrupt.clone(),
        clock: MonotonicClock::start(),
        simulated_until: Time(0),
        frame: Frame::default(),
    };

    let first = watch.look()?;
    watch.start();
    let drawn = watch.redraw_until_interrupt(Ok(first), output);
    let response = watch.finish();
    drawn?;
    Ok(response)
}

/// Refuses to watch where that cannot work.
fn check_allowed(
    session: &mut dyn Session,
    watched: &ParsedCommand,
    output: &Printer,
) -> Result<(), UsageError> {
    let refuse = |command, place, instead: &str| {
        Err(UsageError::NotHere { command, place, instead: instead.to_owned() })
    };
    let use_advance = "let time pass in steps instead, as in `advance 1s; nodes`";

    if output.format == OutputFormat::Json {
        return refuse("watch", "the JSON format", use_advance);
    }
    let is_dumb = env::var_os("TERM").is_some_and(|name| name == "dumb");
    if !is_on_terminal() || !output.style().terminal || is_dumb {
        return refuse("watch", "a pipe, a file or a dumb terminal", use_advance);
    }
    // Ctrl-C discards typed-ahead input, which may contain steps of the transaction.
    if session.is_in_transaction() {
        let instead = "`commit` or `abort` first, or leave it open with `switch`";
        return refuse("watch", "a transaction", instead);
    }
    // There, `check` ends the clients and reads all their keys.
    let is_check = matches!(watched.command, Command::Simulator(SimulatorCommand::Check { .. }));
    if is_check && session.simulation().is_none() {
        return refuse("watch check", "a real cluster", "use `watch`, and `check` afterwards");
    }
    Ok(())
}

struct Watch<'a> {
    session: &'a mut dyn Session,
    command: ParsedCommand,
    is_overview: bool,
    reports: &'a mut Vec<Report>,
    interrupt: CtrlC,
    clock: MonotonicClock,
    /// The time on `clock` that the simulation has caught up with.
    simulated_until: Time,
    frame: Frame,
}

impl Watch<'_> {
    fn start(&mut self) {
        // Drop what the clients saw during earlier commands.
        self.take_sample();
        if let Some(cluster) = self.session.backend().simulator() {
            cluster.session().watch_activity();
        }
    }

    fn redraw_until_interrupt(
        &mut self,
        mut result: CommandResult,
        output: &mut Printer,
    ) -> io::Result<()> {
        // Scroll the earlier output off the screen, so that it is not overwritten.
        output.answers.write_all("\n".repeat(screen_height() - 1).as_bytes())?;

        while !self.interrupt.is_set() {
            draw(&self.frame, &result, output)?;
            self.frame.speed = self.let_time_pass();
            if self.is_overview {
                let sample = self.take_sample();
                self.frame.add_sample(sample);
            }
            // A look that Ctrl-C has stopped is never drawn.
            result = self.look();
        }

        // The last frame stays, but without its status line and the echo of Ctrl-C.
        write!(output.answers, "\r{ERASE_BELOW}")
    }

    /// Returns the response of `watch`.
    fn finish(self) -> Response {
        super::signal::consume(&self.interrupt);
        if let Some(cluster) = self.session.backend().simulator() {
            cluster.session().take_activity();
        }
        match self.session.simulation() {
            Some(simulation) => {
                simulation.stop_time();
                simulation.present()
            }
            None => Response::Store(StoreResponse::Waited {
                duration: self.clock.elapsed(),
                clients: None,
            }),
        }
    }

    /// Runs the command, and brings the frame around its result up to date.
    fn look(&mut self) -> CommandResult {
        if self.is_overview
            && let Some(cluster) = self.session.backend().simulator()
        {
            self.frame.activity = cluster.session().activity();
        }
        if let Some(simulation) = self.session.simulation() {
            self.frame.now = Some(simulation.cluster().now());
            return simulation.look(self.command.command.clone());
        }

        let result = self.session.execute(Typed::default(), self.command.clone(), self.reports);
        // These notes belong to this one look. The next look repeats those that still hold.
        self.frame.notes.clear();
        for report in self.session.take_reports() {
            match report {
                Report::Note(note) => self.frame.notes.push(note),
                ended => self.reports.push(ended),
            }
        }
        result
    }

    /// Waits until the next frame is due, and lets a simulation follow the wall clock meanwhile.
    /// If that falls behind, returns the virtual seconds that it managed per real second.
    #[expect(clippy::disallowed_methods, reason = "`watch` follows the wall clock")]
    fn let_time_pass(&mut self) -> Option<f64> {
        let start = self.simulated_until;
        let deadline = self.clock.now() + FRAME_INTERVAL;
        while self.clock.now() < deadline && !self.interrupt.is_set() {
            match self.session.simulation() {
                Some(simulation) if self.simulated_until + SLICE <= self.clock.now() => {
                    let is_automatic = false;
                    simulation.run_time(SLICE, is_automatic);
                    self.simulated_until += SLICE;
                }
                _ => thread::sleep(POLL_INTERVAL.into()),
            }
        }

        let now = self.clock.now();
        if self.session.simulation().is_none() || now.since(self.simulated_until) <= MAX_LAG {
            return None;
        }
        // Give up the backlog, or time would race when the load ends.
        let simulated = self.simulated_until.since(start);
        self.simulated_until = now;
        Some(simulated.as_micros() as f64 / now.since(start).as_micros() as f64)
    }

    /// Returns what the clients have seen since the previous call, if any ran.
    fn take_sample(&mut self) -> Option<ClientsSample> {
        let backend = self.session.backend();
        match backend.simulator() {
            Some(cluster) => cluster.clients().take_sample(),
            None => backend.servers().ok()?.take_sample(),
        }
    }
}

/// Draws a frame over the previous one, in a single write so that it does not flicker.
fn draw(frame: &Frame, result: &CommandResult, output: &mut Printer) -> io::Result<()> {
    // With the cursor in the last column, erasing the rest of a line would take its last character.
    let style = output.style();
    let style = TextStyle { width: style.width.saturating_sub(1).max(1), ..style };

    let mut lines = frame.lines(result, style, output.time_base, screen_height());
    let status = lines.pop().unwrap_or_default();

    // Nothing may wrap, or the frame would scroll. That includes the echo of Ctrl-C.
    let mut screen = TOP_LEFT.to_owned();
    for line in lines {
        screen.extend([&*truncate_str(&line, style.width, "…"), ERASE_RIGHT, "\n"]);
    }
    let room = style.width.saturating_sub("^C".len()).max(1);
    screen.extend([&*truncate_str(&status, room, "…"), ERASE_BELOW]);

    output.answers.write_all(screen.as_bytes())?;
    output.answers.flush()
}

/// Returns the present number of rows, which is at least one.
fn screen_height() -> usize {
    let (rows, _) = Term::stdout().size();
    rows.into()
}

/// The real time between two frames.
const FRAME_INTERVAL: Duration = Duration::from_millis(500);
/// The longest real time for which Ctrl-C goes unnoticed while there is nothing to do.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The virtual time between two checks of the wall clock.
const SLICE: Duration = Duration::MILLISECOND;
/// How far a simulation may be behind at the end of a frame, and still catch up unnoticed.
const MAX_LAG: Duration = Duration::from_millis(100);

const TOP_LEFT: &str = "\x1b[H";
const ERASE_RIGHT: &str = "\x1b[K";
const ERASE_BELOW: &str = "\x1b[J";
