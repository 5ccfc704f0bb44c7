//! The *narration* of a recording: each command and its output, as text. The *page* that plays the
//! recording in a browser shows them beside the cluster's own events.

use std::mem;

use kvsim_core::types::Key;
use kvsim_sim::api::AdminResult;
use kvsim_sim::api::recording::{AsText, RecordedEvent, ShortKey};
use kvsim_sim::cluster::Cluster;

use crate::command::findings::Findings;
use crate::command::render::{TextStyle, clients_picture, clients_with_plots, sweep, text};
use crate::command::{CommandResult, Response, escape};
use crate::page::{self, svg};
use crate::session::save::Drawing;

/// The events that show the result of one command.
#[derive(Clone, Default)]
pub struct Narration {
    pub events: Vec<RecordedEvent>,
    /// The picture that `save FILE.svg` writes from now on. `None` keeps the previous one.
    pub picture: Option<Picture>,
}

/// The picture that `save FILE.svg` writes.
#[derive(Clone)]
pub enum Picture {
    /// The ring at the time of saving, perhaps with the position of a key.
    Ring(Option<Vec<u8>>),
    /// The last join or removal.
    Movement,
    /// A finished drawing, such as the diagram of an `explain`.
    Drawn(Drawing),
}

impl Narration {
    /// Describes a result that `cluster` just returned.
    pub fn from_result(result: &CommandResult, cluster: &Cluster) -> Narration {
        let response = result.as_ref().ok();
        let mut events = Vec::new();
        events.extend(response.and_then(focus));
        events.push(answer(result, cluster));
        Narration { events, picture: response.and_then(picture) }
    }

    /// Returns the size of the events as JSON.
    pub fn bytes(&self) -> usize {
        page::json(&self.events).len()
    }
}

/// Returns the event that shows a command as it was typed.
pub fn command(text: &str) -> RecordedEvent {
    RecordedEvent::Command { text: cut(text) }
}

/// Returns the event that points the page at the key of a response. `ring` without a key clears
/// the focus.
fn focus(response: &Response) -> Option<RecordedEvent> {
    let key = match response {
        Response::Where { key, .. } | Response::KeyCopies { key, .. } => Key::new(key).ok(),
        Response::Ring { key, .. } => key.clone(),
        _ => return None,
    };
    Some(RecordedEvent::Focus { key: key.map(|key| AsText(ShortKey(key))) })
}

/// Returns the event that shows a result. The page wraps the lines itself.
fn answer(result: &CommandResult, cluster: &Cluster) -> RecordedEvent {
    let style = TextStyle { width: TRANSCRIPT_COLUMNS, ..TextStyle::default() };
    let (bytes, plots) = match result {
        Ok(Response::ClientsEnded(report)) => {
            let (text, plots) = clients_with_plots(report, style);
            (text, plots.iter().map(svg::plot).collect())
        }
        Ok(Response::Swept(report)) => {
            let mut findings = sweep::findings(report);
            let plots = mem::take(&mut findings.plots).iter().map(svg::plot).collect();
            (text::render(&Response::Findings(Box::new(findings)), style), plots)
        }
        Ok(Response::Judged { verdict, notes, .. }) => {
            let (text, pictures) =
                page::verdict_with_pictures(&cluster.inspect().history(), verdict, notes);
            (text.into_bytes(), pictures)
        }
        // The page wraps the paragraphs and lists of a help text better than a terminal can.
        Ok(help @ Response::Help(_)) => (text::render(help, TextStyle::default()), Vec::new()),
        Ok(response) => (text::render(response, style), Vec::new()),
        Err(error) => (text::error(error, None, style), Vec::new()),
    };
    let ok = result.as_ref().is_ok_and(Response::ok);
    RecordedEvent::Answer { text: cut(escape::lines(&bytes).trim_end()), ok, plots }
}

/// Returns the picture that illustrates a response, if there is one.
fn picture(response: &Response) -> Option<Picture> {
    let drawn = |subject, svg| Picture::Drawn(Drawing { subject, svg });
    Some(match response {
        Response::Show(stats) => drawn("the bars of the last `show`", svg::bars::copies(stats)),
        Response::Balance(report) => {
            drawn("the bars of the last `balance`", svg::bars::balance(report))
        }
        Response::Planned(steps) => {
            drawn("each node's copies before and after the last `plan`", svg::bars::plan(steps))
        }
        Response::Ring { key, .. } => Picture::Ring(key.as_ref().map(|key| key.bytes().to_vec())),
        Response::Where { key, .. } => Picture::Ring(Some(key.clone())),
        Response::Admin(AdminResult::Added(_) | AdminResult::Removed(_)) => Picture::Movement,
        Response::Explained { operation, key, put, explanation, .. } => {
            let svg = svg::explanation(operation.name(), key, put.as_deref(), explanation);
            drawn("the messages of the last `explain`", svg)
        }
        Response::Swept(report) => {
            let is_picture = true;
            let findings = sweep::saved_findings(report, is_picture);
            if findings.plots.is_empty() {
                return None;
            }
            drawn("the plot of the last `sweep`", svg::findings(&report.command, &findings))
        }
        Response::ClientsEnded(report) => {
            let Findings { headline, plots, remarks, .. } = clients_picture(report);
            if plots.is_empty() {
                return None;
            }
            drawn(
                "the plots of the last `clients --every`",
                svg::plots(&headline, &plots, &remarks),
            )
        }
        _ => return None,
    })
}

/// Shortens a text to [`MAX_RECORDED_BYTES`], and says how much is missing.
fn cut(text: &str) -> String {
    if text.len() <= MAX_RECORDED_BYTES {
        return text.to_owned();
    }
    let (start, rest) = text.split_at(text.floor_char_boundary(MAX_RECORDED_BYTES));
    format!("{start}\n.. and {} more bytes", rest.len())
}

/// The columns of the page's transcript, on a phone or beside the picture. A recording does not
/// depend on the window that shows it.
const TRANSCRIPT_COLUMNS: usize = 46;
/// The limit of one recorded command or answer: enough for a table of a hundred nodes.
const MAX_RECORDED_BYTES: usize = 12_000;
