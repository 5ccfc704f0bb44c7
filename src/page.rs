//! Visualisation: the browser page, its data, and SVG rendering.
//!
//! The page is written in TypeScript, in `web/`. Its build is committed as `page.html`, so that
//! building kvsim needs no Node; `.ci/test-page` builds it again, compares, and tests it in
//! Chromium.
//!
//! [`html`] embeds a [`PageData`] in that build. A saved page has all its data there. The live page
//! of `kvsim ui` then follows its session through [`LiveState::update`], and shows the present
//! through [`pulse_event`].
//!
//! The page never computes key placement. It displays SVG drawings that are made here, the
//! [`layers`]. `save FILE.svg` uses the same drawings.
//!
//! Tests: `svg/ring/tests.rs` covers the ring, `svg/plots/tests.rs` covers the plots,
//! `tests/integration/cli/save.rs` the saved files, and `tests/integration/cli/ui.rs` the live
//! page.

pub mod layers;
pub mod svg;

use std::collections::BTreeMap;

use kvsim_core::types::escape;
use kvsim_sim::api::recording::{
    PlotImage, Pulse, Recording, RecordingHeader, TimedEvent, TrafficSecond,
};
use kvsim_sim::history::{RecordedHistory, Verdict};
use serde::Serialize;

use self::layers::{Layer, RingSettings};
use crate::command::Response;
use crate::command::findings::Findings;
use crate::command::numbers::counted;
use crate::command::render::{Column, TextStyle, text};

/// The data that a page starts with.
#[derive(Debug, Serialize)]
#[serde(tag = "mode", rename_all = "lowercase")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum PageData<'a> {
    /// The page plays recordings.
    Saved {
        /// One for each chapter.
        #[cfg_attr(test, ts(type = "Array<Recording>"))]
        recordings: &'a [Recording],
        /// The drawings that they need, by name.
        layers: BTreeMap<String, Layer>,
    },
    /// The page shows a session of `kvsim ui`, and sends commands to it.
    Live {
        /// The built-in lessons.
        lessons: &'a [ListedLesson],
        /// The line that kvsim itself runs first in a new session. The page offers its scenarios
        /// as long as no other command has run.
        opening: &'a str,
        /// The values at which each of the ring's sliders stops, by the name of its setting.
        stops: BTreeMap<&'a str, &'a [&'a str]>,
    },
    /// The page shows real nodes, read-only.
    Watch,
    /// The page shows the result of a sweep, or the verdict on a history.
    Findings(&'a FindingsPage),
}

impl PageData<'_> {
    /// Returns the data of a saved page.
    pub fn saved(recordings: &[Recording]) -> PageData<'_> {
        PageData::Saved {
            recordings,
            layers: recordings.iter().flat_map(layers::for_saved_page).collect(),
        }
    }
}

/// An entry in the list of lessons.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct ListedLesson {
    pub title: String,
    pub group: String,
}

/// A result with a table and plots, ready for display.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct FindingsPage {
    /// It begins with `kvsim`, or with `kvsim>` if it was typed at the prompt.
    command: String,
    headline: String,
    /// Empty if there is no table.
    columns: Vec<Column>,
    #[cfg_attr(test, ts(type = "Array<PlotImage>"))]
    plots: Vec<PlotImage>,
    remarks: Vec<String>,
}

impl FindingsPage {
    /// Draws the plots, and escapes the text as for a terminal.
    pub fn new(command: &str, findings: &Findings) -> FindingsPage {
        let escaped = |text: &str| escape::escaped(text.as_bytes());
        FindingsPage {
            command: escaped(command),
            headline: escaped(&findings.headline),
            columns: findings.table.iter().flat_map(Column::all).collect(),
            plots: findings.plots.iter().map(svg::plot).collect(),
            remarks: findings.remarks.iter().map(|remark| escaped(remark)).collect(),
        }
    }

    /// Checks a history for linearizability. Shows the verdict, the timeline, and for each
    /// violation a picture of its *proof*: operations that no order explains.
    pub fn from_verdict(
        command: &str,
        history: &RecordedHistory,
        notes: &[String],
    ) -> FindingsPage {
        let verdict = history.judge();
        let (text, plots) = verdict_with_pictures(history, &verdict, notes);
        let mut lines = text.lines().map(str::to_owned);
        let mut headline = lines.next().unwrap_or_default();
        // Lost writes go in the headline; the other counts follow the pictures.
        if verdict.anomalies.lost_writes > 0 {
            headline =
                format!("{}. {headline}", counted(verdict.anomalies.lost_writes, "lost write"));
        }
        FindingsPage {
            command: command.to_owned(),
            headline,
            columns: Vec::new(),
            plots,
            remarks: lines.collect(),
        }
    }
}

/// Returns a verdict's text without diagrams, plus images of the timeline and the proofs.
pub fn verdict_with_pictures(
    history: &RecordedHistory,
    verdict: &Verdict,
    notes: &[String],
) -> (String, Vec<PlotImage>) {
    // The pictures replace the text diagrams of the violations.
    let summary = Box::new(Verdict { violations: Vec::new(), ..verdict.clone() });
    let text = text::render(
        &Response::Judged { verdict: summary, notes: notes.to_vec() },
        TextStyle::default(),
    );
    let timeline = svg::timeline(history, &verdict.violations);
    let pictures = timeline.into_iter().chain(verdict.violations.iter().map(svg::violation));
    (String::from_utf8_lossy(&text).into_owned(), pictures.collect())
}

/// Returns the page with `data` inside.
pub fn html(data: &PageData<'_>) -> String {
    // In JSON, `<` occurs only inside strings. Escaping it keeps a value from closing the script
    // element that holds the placeholder `KVSIM_DATA`.
    let escaped = json(data).replace('<', "\\u003c");
    include_str!("page/page.html").replacen(">KVSIM_DATA<", &format!(">{escaped}<"), 1)
}

/// The state that a live page shows.
#[derive(Debug, Default)]
pub struct LiveState {
    /// The session so far.
    pub recording: Recording,
    pub controls: Controls,
}

/// The state of the controls of `kvsim ui`.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct Controls {
    /// Virtual seconds per real second.
    pub speed: f64,
    /// The step at which an open lesson waits: `question`, `exercise`, `solved` or `end`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(type = "'question' | 'exercise' | 'solved' | 'end'", optional))]
    pub lesson: Option<&'static str>,
    /// The number of the open lesson, if it is built in.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lesson_number: Option<usize>,
    /// The number of steps of the open lesson that the recording does not have yet.
    pub steps_ahead: usize,
    /// The commands that the open exercise allows in its `# allowed:` line, each split into words.
    /// A word in capitals matches any word.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(test, ts(as = "Option<_>"))]
    pub allowed: Vec<Vec<String>>,
    /// The text of each goal of an open exercise, and whether it is met.
    pub goals: Vec<(String, bool)>,
    /// The step of the open lesson that a page has shown last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seen_step: Option<usize>,
    /// True if another lesson follows the open one.
    pub has_next_lesson: bool,
    /// The lesson of `kvsim ui FILE`, even while another is open.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file_lesson: Option<FileLesson>,
    /// The numbers of the built-in lessons that are solved.
    pub solved: Vec<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub settings: Option<RingSettings>,
    /// The data directory of the cluster on the page, which sliders and scenarios must not
    /// overwrite.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<String>,
    /// A key without a value, for the next scenario.
    pub free_key: String,
    /// The question that the last command waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub question: Option<String>,
    /// The result of the last non-command input.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice: Option<String>,
    /// True if Undo can bring back what continuing from the past has dropped.
    pub can_undo: bool,
    /// True if `redo` has commands to bring back, which passing time would discard.
    pub can_redo: bool,
    /// True if `back` has a change to undo.
    pub can_go_back: bool,
    /// True if a fault after Pause may strike within the last command.
    pub can_strike_last: bool,
    /// The number of inputs that could have changed the session. It tells the page that an update
    /// is the result of its input, and not just of passing time.
    pub inputs: u64,
    /// What became of the last of them.
    pub outcome: InputOutcome,
    /// The requests per second that the running clients send, unless they wait for responses.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_rate: Option<usize>,
    /// What the clients saw in each of the last seconds, the oldest first.
    #[cfg_attr(test, ts(type = "Array<TrafficSecond>"))]
    pub traffic: Vec<TrafficSecond>,
    /// A sentence for each reason why those numbers may mislead.
    pub traffic_caveats: Vec<String>,
    /// The last error that the clients saw.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_error: Option<String>,
}

/// The lesson that a session has started with.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct FileLesson {
    pub title: String,
    pub is_open: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub handout: Option<Handout>,
}

/// A student's work on a handout.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct Handout {
    /// The path of the answer file, if the session keeps one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// The reason why that file lacks the latest answers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The content of the file. With it, Save works even after kvsim has ended.
    pub answers: String,
    /// The name of the file that Save downloads.
    pub download: String,
    pub tasks: Vec<TaskStatus>,
    /// The number of the first task in the recording, counted from 1.
    pub first_task: usize,
}

/// A question or an exercise, and what the answer file has for it.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct TaskStatus {
    pub text: String,
    /// Such as `answered b` or `not solved`.
    pub status: String,
    pub is_done: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub choice: Option<usize>,
}

/// The place at which an input of the page has run.
#[derive(Clone, Copy, Debug, Default, Serialize)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum InputOutcome {
    #[default]
    Present,
    /// The session has continued from the moment that the input named.
    Past,
    /// It was meant for the past, and has not run.
    Refused,
}

/// A server-sent event: the page keeps its first `keep` events, and `events` replaces the rest.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct Update<'a> {
    // ts-rs cannot flatten a type of another crate, so `recording.ts` adds this one.
    #[serde(flatten)]
    #[cfg_attr(test, ts(skip))]
    header: &'a RecordingHeader,
    keep: usize,
    #[cfg_attr(test, ts(type = "Array<TimedEvent>"))]
    events: &'a [TimedEvent],
    #[serde(flatten)]
    controls: &'a Controls,
}

impl LiveState {
    /// Returns the server-sent event that brings a page from the state `shown` to this one.
    pub fn update(&self, shown: &LiveState) -> String {
        let Recording { header, events } = &self.recording;
        // Send only the events after the common prefix.
        let keep =
            events.iter().zip(&shown.recording.events).take_while(|(new, old)| new == old).count();
        let update = Update { header, keep, events: &events[keep..], controls: &self.controls };
        format!("data: {}\n\n", json(&update))
    }
}

/// Returns the server-sent event that carries a pulse.
pub fn pulse_event(pulse: &Pulse) -> String {
    format!("event: pulse\ndata: {}\n\n", json(pulse))
}

/// Returns JSON that is safe to print.
pub fn json(data: &impl Serialize) -> String {
    escape::json(&serde_json::to_string(data).expect("all map keys are strings"))
}
