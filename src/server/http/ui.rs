//! The `kvsim ui` server. It forwards input to a session, and streams the session's state to the
//! page. The session runs on another thread: it takes each input from [`UiServer::inputs`], and
//! calls [`UiServer::publish`] with the new state.
//!
//! | request | answer |
//! |---|---|
//! | `GET /` | the page |
//! | `GET /updates` | server-sent events: states, pulses, and the heartbeats `idle` and `running` |
//! | `POST /command`, `/gesture`, `/lesson`, `/confirm` | 204 |
//! | `POST /speed`, `/stop`, `/continue`, `/undo` | 204 |
//! | `POST /complete`, `/layer`, `/preview` | JSON |
//! | `POST /save` | the session as a page of its own |
//!
//! Every request needs a secret `?token=`, because other users of the machine can connect too.
//! Cross-origin requests are rejected, as on [every server](super).

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{future, io, slice};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, REFERRER_POLICY};
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::{self, Next};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use hyper::body::Frame;
use kvsim_core::types::clock::boot_id::random;
use kvsim_core::types::{ErrorCode, Time};
use kvsim_sim::api::recording::{Pulse, Recording};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio::runtime::{self, Runtime};
use tokio::sync::{mpsc, oneshot, watch};

use super::error::HttpError;
use super::{HttpLimits, HttpServer, JSON, request};
use crate::command::settings;
use crate::page::layers::{self, Preview};
use crate::page::{LiveState, PageData, html, json, pulse_event};
use crate::server::catch_termination;

/// An input from the page.
#[derive(Debug)]
pub enum PageInput {
    /// A command line, with any lines that were `refused` since the previous one. A *gesture* is a
    /// line that the page has written for one click or drag.
    Line { line: Vec<u8>, is_gesture: bool, refused: Option<RefusedLines> },
    /// Returns to the lesson of `kvsim ui FILE`, or to its task with this number. No line could
    /// open that lesson, because the page may name no file.
    FileLesson(Option<usize>),
    /// Sets the speed, in virtual seconds per real second.
    Speed(f64),
    /// Notes the student's place in a lesson.
    Seen(SeenStep),
    /// Resumes the session from an earlier point.
    Continue(PastMoment),
    /// Restores the commands that `Continue` discarded.
    Undo,
    /// Answers the open question.
    Confirm(bool),
    /// Draws the ring for different settings, without applying them.
    Preview(OtherRing, oneshot::Sender<Option<Preview>>),
}

/// Lines that did not reach the session, because its queue was full or they were incomplete. The
/// session must learn of them, or it could commit a transaction that lacks a step.
#[derive(Clone, Debug)]
pub struct RefusedLines {
    pub text: String,
    pub code: ErrorCode,
}

/// A point in a session, and optionally a line to run there.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct PastMoment {
    /// The number of commands that have begun.
    pub commands: usize,
    #[cfg_attr(test, ts(as = "u64"))]
    pub virtual_us: Time,
    pub line: Option<String>,
    /// True if the page has written the line for one click or drag.
    #[serde(default)]
    pub is_gesture: bool,
    /// True if the line is that of a fault's button. A typed line leaves the time to the user.
    #[serde(default)]
    pub is_fault: bool,
}

/// The step of a lesson that the page shows.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct SeenStep {
    /// The title of the recording. Another tab may have opened another lesson since.
    pub title: String,
    /// The number of steps before it in that recording.
    pub step: usize,
}

/// Ring settings to preview, from the page's sliders.
#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct OtherRing {
    pub vnodes: u16,
    pub replicas: u8,
    /// The key in focus.
    pub key: Option<String>,
}

/// The completions of a line.
#[derive(Debug, serde::Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Completion {
    /// The unfinished word at the end.
    pub word: String,
    /// The possible completions.
    pub candidates: Vec<String>,
    /// The arguments that are still to come.
    pub hint: Option<String>,
}

/// Completes the text before the cursor.
pub type Completer = Box<dyn Fn(&str) -> Completion + Send + Sync>;

/// A running server. It stops when it is dropped.
pub struct UiServer {
    /// The inputs of all pages, in order of arrival.
    pub inputs: Receiver<PageInput>,
    port: u16,
    shared: Arc<UiState>,
    #[expect(dead_code, reason = "the server ends when this is dropped")]
    runtime: Runtime,
}

type Ui = State<Arc<UiState>>;

/// The state that the handlers share with the session.
struct UiState {
    /// `token=` and the secret.
    query: String,
    html: Bytes,
    inputs: SyncSender<PageInput>,
    /// The lines that were refused since the last one that reached the session.
    refused: Mutex<Option<RefusedLines>>,
    published: watch::Sender<PublishedState>,
    complete: Completer,
    /// Set to stop the running command.
    interrupt: Arc<AtomicBool>,
    /// True from the start of an input until the state after it is published.
    is_running: AtomicBool,
    /// True after a termination signal.
    is_ending: AtomicBool,
}

/// The session's latest state.
#[derive(Clone, Default)]
struct PublishedState {
    /// Counts the states published so far.
    sequence: u64,
    state: Arc<LiveState>,
    /// The server-sent event of the latest pulse since that state, if any.
    pulse: Option<Arc<str>>,
}

impl UiServer {
    /// Serves `html` on 127.0.0.1. `/stop`, Ctrl-C, SIGTERM and a closed terminal set `interrupt`.
    ///
    /// # Errors
    ///
    /// If the port is taken or not allowed.
    pub fn start(
        port: u16,
        html: String,
        interrupt: Arc<AtomicBool>,
        complete: Completer,
    ) -> io::Result<UiServer> {
        let runtime =
            runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port)))?;
        let termination = runtime.block_on(async { catch_termination() })?;
        let port = listener.local_addr()?.port();

        let (sender, inputs) = sync_channel(MAX_WAITING_INPUTS);
        let shared = Arc::new(UiState {
            query: format!("token={:016x}{:016x}", random(), random()),
            html: html.into(),
            inputs: sender,
            refused: Mutex::default(),
            published: watch::Sender::default(),
            complete,
            interrupt,
            is_running: AtomicBool::new(false),
            is_ending: AtomicBool::new(false),
        });

        let limits = HttpLimits::default().within_system();
        let server = HttpServer::with_router(router(&shared), limits, Arc::default());
        runtime.spawn(async move { server.serve(listener, future::pending()).await });

        let ui = Arc::clone(&shared);
        runtime.spawn(async move {
            termination.await;
            ui.end().await;
        });
        Ok(UiServer { inputs, port, shared, runtime })
    }

    /// Returns the address of the page, with the token.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}/?{}", self.port, self.shared.query)
    }

    /// Marks an input as running, so that pages offer to stop it, until the next state is
    /// published.
    pub fn begin_input(&self) {
        self.shared.is_running.store(true, Ordering::Relaxed);
    }

    /// Shows a state on all pages. A slow page skips states.
    pub fn publish(&self, state: LiveState) {
        // Clear this first, so that every `running` event is followed by a state.
        self.shared.is_running.store(false, Ordering::Relaxed);
        self.shared.published.send_modify(|published| {
            published.sequence += 1;
            published.state = Arc::new(state);
            published.pulse = None;
        });
    }

    /// Shows a pulse on all pages. A slow page skips pulses.
    pub fn publish_pulse(&self, pulse: &Pulse) {
        let event = pulse_event(pulse).into();
        self.shared.published.send_modify(|published| published.pulse = Some(event));
    }

    /// Returns true while a page follows the session. A hidden tab closes its stream.
    pub fn is_watched(&self) -> bool {
        self.shared.published.receiver_count() > 0
    }

    /// Returns true after a termination signal.
    pub fn is_ending(&self) -> bool {
        self.shared.is_ending.load(Ordering::Relaxed)
    }
}

impl UiState {
    /// Ends the session after a termination signal. Never returns.
    async fn end(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
        // Keep interrupting, because each new command clears the flag.
        loop {
            self.stop();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Passes an input to the session, unless its queue is full.
    fn send(&self, input: PageInput) -> Result<StatusCode, HttpError> {
        if self.inputs.try_send(input).is_err() {
            let remedy = "wait for the running command, or stop it";
            return Err(HttpError::busy("too many commands are queued", remedy));
        }
        Ok(StatusCode::NO_CONTENT)
    }

    /// Passes a line to the session. If it is refused, the session learns that with the next line.
    fn send_line(
        &self,
        line: Result<Vec<u8>, HttpError>,
        is_gesture: bool,
    ) -> Result<StatusCode, HttpError> {
        let mut refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        let (error, code, mut text) = match line {
            Ok(line) => {
                let text = String::from_utf8_lossy(&line).into_owned();
                let result =
                    self.send(PageInput::Line { line, is_gesture, refused: refused.clone() });
                let Err(error) = result else {
                    *refused = None;
                    return Ok(StatusCode::NO_CONTENT);
                };
                (error, ErrorCode::Unavailable, text)
            }
            Err(error) => (error, ErrorCode::Usage, "an incomplete line".to_owned()),
        };

        // Keep the earlier refused lines too, because one of them may have begun a transaction. If
        // the text gets too long, keep its end.
        if let Some(earlier) = refused.take() {
            text = format!("{}\n{text}", earlier.text);
        }
        let start = text.ceil_char_boundary(text.len().saturating_sub(MAX_LINE_BYTES));
        *refused = Some(RefusedLines { text: text[start..].to_owned(), code });
        Err(error)
    }

    fn latest(&self) -> PublishedState {
        self.published.borrow().clone()
    }

    /// Returns the server-sent event for a page that is up to date. A page that gets none for a
    /// while knows that kvsim is suspended.
    fn heartbeat(&self) -> &'static str {
        if self.is_running.load(Ordering::Relaxed) {
            "event: running\ndata:\n\n"
        } else {
            "event: idle\ndata:\n\n"
        }
    }

    fn stop(&self) -> StatusCode {
        self.interrupt.store(true, Ordering::Relaxed);
        StatusCode::NO_CONTENT
    }
}

/// Returns the routes, all of which need the token.
fn router(state: &Arc<UiState>) -> Router {
    Router::new()
        .route("/", get(async |ui: Ui| page(ui.html.clone())))
        .route("/updates", get(updates))
        .route("/command", post(async |ui: Ui, body| ui.send_line(read(body).await, false)))
        .route("/gesture", post(async |ui: Ui, body| ui.send_line(read(body).await, true)))
        .route("/lesson", post(file_lesson))
        .route("/confirm", post(confirm))
        .route("/speed", post(speed))
        .route("/step", post(seen_step))
        .route("/continue", post(continue_from))
        .route("/undo", post(async |ui: Ui| ui.send(PageInput::Undo)))
        .route("/preview", post(preview))
        .route("/layer", post(async |ui: Ui, body| layer(&ui.latest().state.recording, body).await))
        .route("/save", post(save))
        .route("/complete", post(completions))
        .route("/stop", post(async |ui: Ui| ui.stop()))
        .layer(middleware::from_fn_with_state(Arc::clone(state), authorize))
        .with_state(Arc::clone(state))
}

/// Passes a request on only if its query is the token.
async fn authorize(ui: Ui, request: Request, next: Next) -> Result<Response, HttpError> {
    let query = request.uri().query().unwrap_or_default();
    if constant_time_eq(query, &ui.query) {
        return Ok(next.run(request).await);
    }

    // People open `/`, so respond with HTML instead of JSON.
    if request.uri().path() == "/" {
        let html = Bytes::from_static(NO_TOKEN_PAGE.as_bytes());
        return Ok((StatusCode::FORBIDDEN, page(html)).into_response());
    }
    let remedy = "open the full URL that `kvsim ui` printed";
    Err(HttpError::usage(StatusCode::FORBIDDEN, "the token is missing or wrong", remedy))
}

/// Compares without stopping at the first difference, so that timing does not leak the token.
fn constant_time_eq(left: &str, right: &str) -> bool {
    let mut difference = 0;
    for (left_byte, right_byte) in left.bytes().zip(right.bytes()) {
        difference |= left_byte ^ right_byte;
    }
    left.len() == right.len() && difference == 0
}

/// Responds with the page.
pub(super) fn page(html: Bytes) -> Response {
    ([(CACHE_CONTROL, "no-store"), (REFERRER_POLICY, "same-origin")], Html(html)).into_response()
}

/// Responds with server-sent events.
pub(super) fn event_stream(body: Body) -> Response {
    ([(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-store")], body).into_response()
}

/// Responds with the [layer](layers) of the ring picture that the body names, or with `null` if its
/// data is no longer in the recording.
pub(super) async fn layer(recording: &Recording, body: Body) -> Result<Response, HttpError> {
    let name = read(body).await?;
    let layer = layers::draw(recording, &String::from_utf8_lossy(&name));
    Ok(json_response(json(&layer)))
}

/// Responds with the session as a standalone page.
async fn save(ui: Ui) -> Result<Response, HttpError> {
    let state = ui.latest().state;
    // Rendering is slow, so keep it off the server's only worker thread.
    let render = move || html(&PageData::saved(slice::from_ref(&state.recording)));
    match tokio::task::spawn_blocking(render).await {
        Ok(html) => Ok(page(html.into())),
        Err(_) => Err(HttpError::busy("the file could not be created", "try again")),
    }
}

async fn continue_from(ui: Ui, body: Body) -> Result<StatusCode, HttpError> {
    ui.send(PageInput::Continue(parse(body).await?))
}

async fn seen_step(ui: Ui, body: Body) -> Result<StatusCode, HttpError> {
    ui.send(PageInput::Seen(parse(body).await?))
}

async fn file_lesson(ui: Ui, body: Body) -> Result<StatusCode, HttpError> {
    ui.send(PageInput::FileLesson(parse(body).await?))
}

async fn confirm(ui: Ui, body: Body) -> Result<StatusCode, HttpError> {
    ui.send(PageInput::Confirm(parse(body).await?))
}

async fn preview(ui: Ui, body: Body) -> Result<Response, HttpError> {
    let (sender, receiver) = oneshot::channel();
    ui.send(PageInput::Preview(parse_ring(body).await?, sender))?;
    let preview = receiver.await.unwrap_or(None);
    Ok(json_response(json(&preview)))
}

/// Responds with a stream of the session's states.
async fn updates(ui: Ui, headers: HeaderMap) -> Response {
    // Browsers allow only six connections per server across all tabs, so extra tabs poll instead.
    if ui.published.receiver_count() >= MAX_STREAMS {
        return single_update(&ui, &headers);
    }

    let mut states = ui.published.subscribe();
    // A new page gets the present state at once.
    states.mark_changed();

    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(stream_updates(ui, states, sender));
    event_stream(Body::new(ChannelBody(receiver)))
}

/// Responds with the whole state, unless the page has it already, and ends the stream. The browser
/// then reconnects, and names the last state that it has received.
fn single_update(ui: &UiState, headers: &HeaderMap) -> Response {
    let PublishedState { sequence, state, .. } = ui.latest();
    let is_current = headers.get("last-event-id").is_some_and(|id| *id == sequence.to_string());
    // An update relative to the empty state holds the whole state.
    let update = if is_current { "\n".to_owned() } else { state.update(&LiveState::default()) };
    event_stream(format!("retry: 300\nid: {sequence}\n{update}{}", ui.heartbeat()).into())
}

/// Sends each state as an update to the previous one, and each pulse, until the page closes.
async fn stream_updates(
    ui: Ui,
    mut states: watch::Receiver<PublishedState>,
    events: mpsc::Sender<String>,
) {
    let mut previous = Arc::<LiveState>::default();
    // Wait for room before reading the state, so that a slow page gets the latest one.
    while let Ok(permit) = events.reserve().await {
        match tokio::time::timeout(HEARTBEAT, states.changed()).await {
            Ok(Ok(())) => {
                let PublishedState { state, pulse, .. } = states.borrow_and_update().clone();
                let mut text = String::new();
                if !Arc::ptr_eq(&state, &previous) {
                    text = format!("retry: 1000\n{}", state.update(&previous));
                }
                text.extend(pulse.as_deref());
                permit.send(text);
                previous = state;
            }
            // No more states can be published.
            Ok(Err(_)) => return,
            // The state is unchanged. The heartbeat also detects a closed page.
            Err(_) => permit.send(ui.heartbeat().to_owned()),
        }
    }
}

/// A response body that streams the texts from a channel.
struct ChannelBody(mpsc::Receiver<String>);

impl hyper::body::Body for ChannelBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let text = ready!(self.0.poll_recv(cx));
        Poll::Ready(text.map(|text| Ok(Frame::data(text.into()))))
    }
}

async fn speed(ui: Ui, body: Body) -> Result<StatusCode, HttpError> {
    let text = read(body).await?;
    match String::from_utf8_lossy(&text).parse::<f64>() {
        Ok(speed) if (0.0..=10.0).contains(&speed) => ui.send(PageInput::Speed(speed)),
        _ => Err(HttpError::bad_request("the speed is invalid", "send a number from 0 to 10")),
    }
}

async fn completions(ui: Ui, body: Body) -> Result<Response, HttpError> {
    let line = read(body).await?;
    let completion = (ui.complete)(&String::from_utf8_lossy(&line));
    Ok(json_response(serde_json::to_string(&completion).expect("a completion holds only strings")))
}

fn json_response(json: String) -> Response {
    ([(CONTENT_TYPE, JSON)], json).into_response()
}

async fn parse_ring(body: Body) -> Result<OtherRing, HttpError> {
    let ring: OtherRing = parse(body).await?;
    for (name, value) in [("vnodes", ring.vnodes), ("replicas", ring.replicas.into())] {
        if settings::named(name).parse(&value.to_string()).is_err() {
            return Err(HttpError::bad_request("the ring is invalid", "reload the page"));
        }
    }
    Ok(ring)
}

async fn parse<T: DeserializeOwned>(body: Body) -> Result<T, HttpError> {
    serde_json::from_slice(&read(body).await?)
        .map_err(|_| HttpError::bad_request("the body is invalid", "reload the page"))
}

async fn read(body: Body) -> Result<Vec<u8>, HttpError> {
    request::body(body, MAX_LINE_BYTES, HttpLimits::default().body).await
}

const NO_TOKEN_PAGE: &str = "<!doctype html><html lang=en><meta name=viewport \
     content='width=device-width'><title>kvsim</title><p style='max-width:32em;margin:20vh \
     auto;padding:1em;font:1.2em/1.5 system-ui'>This URL lacks the session's token. Open the full \
     URL that <code>kvsim ui</code> printed in its terminal.";
/// The interval between heartbeats while the state is unchanged.
const HEARTBEAT: Duration = Duration::from_millis(400);
/// The maximum number of open update streams.
const MAX_STREAMS: usize = 3;
const MAX_WAITING_INPUTS: usize = 64;
const MAX_LINE_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests;
