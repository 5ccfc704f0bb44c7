//! The server of `kvsim ui`. It passes lines to a session, and the session's state to the page.
//!
//! | request | answer |
//! |---|---|
//! | `GET /` | the page |
//! | `GET /updates` | server-sent events |
//! | `POST /command`, `/speed`, `/stop` | 204 |
//! | `POST /complete` | JSON |
//!
//! Every request needs `?token=` with a secret, since other users of the machine can connect too. Pages of other origins
//! are refused as by [every server](super).

use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{future, io};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, REFERRER_POLICY};
use axum::middleware::{self, Next};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::{get, post};
use hyper::body::Frame;
use tokio::net::TcpListener;
use tokio::runtime::{self, Runtime};
use tokio::sync::{mpsc, watch};

use super::error::HttpError;
use super::{HttpLimits, HttpServer, JSON, request};
use crate::page::LiveState;
use crate::server::Termination;
use crate::types::clock::boot_id::random;

/// An input from the page.
#[derive(Debug)]
pub enum PageInput {
    /// A line for the prompt.
    Line(Vec<u8>),
    /// The virtual seconds that are to pass in each real second.
    Speed(f64),
}

/// The completions of a line.
#[derive(Debug, serde::Serialize)]
pub struct Completion {
    /// The unfinished word at the end.
    pub word: String,
    /// The words that it can become.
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
    #[cfg_attr(not(unix), expect(dead_code, reason = "the server ends when this is dropped"))]
    runtime: Runtime,
}

struct UiState {
    /// `token=` and the secret.
    query: String,
    html: Bytes,
    inputs: SyncSender<PageInput>,
    state: watch::Sender<Arc<LiveState>>,
    complete: Completer,
    interrupt: Arc<AtomicBool>,
    is_ending: AtomicBool,
}

impl UiServer {
    /// Serves `html` on 127.0.0.1. `/stop`, Ctrl-C and SIGTERM set `interrupt`.
    ///
    /// # Errors
    ///
    /// If the port is taken or not allowed.
    pub fn start(port: u16, html: String, interrupt: Arc<AtomicBool>, complete: Completer) -> io::Result<UiServer> {
        let runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port)))?;
        let termination = runtime.block_on(async { Termination::catch() })?;
        let port = listener.local_addr()?.port();

        let (sender, inputs) = sync_channel(MAX_WAITING_INPUTS);
        let shared = Arc::new(UiState {
            query: format!("token={:016x}{:016x}", random(), random()),
            html: html.into(),
            inputs: sender,
            state: watch::Sender::default(),
            complete,
            interrupt,
            is_ending: AtomicBool::new(false),
        });

        let router = Router::new()
            .route("/", get(async |ui: State<Arc<UiState>>| page(ui.html.clone())))
            .route("/updates", get(updates))
            .route("/command", post(async |ui: State<Arc<UiState>>, body| ui.send(PageInput::Line(read(body).await?))))
            .route("/speed", post(speed))
            .route("/complete", post(completions))
            .route("/stop", post(async |ui: State<Arc<UiState>>| ui.stop()))
            .layer(middleware::from_fn_with_state(Arc::clone(&shared), authorize))
            .with_state(Arc::clone(&shared));
        let server = HttpServer::with_router(router, HttpLimits::default().within_system(), Arc::default());
        runtime.spawn(async move { server.serve(listener, future::pending()).await });

        let ui = Arc::clone(&shared);
        runtime.spawn(async move {
            termination.wait().await;
            ui.end().await;
        });
        Ok(UiServer { inputs, port, shared, runtime })
    }

    /// Treats SIGHUP like Ctrl-C from now on. A terminal sends it when its window is closed.
    #[cfg(unix)]
    pub fn end_on_hangup(&self) -> io::Result<()> {
        use tokio::signal::unix::{SignalKind, signal};
        let _entered = self.runtime.enter();
        let mut hangup = signal(SignalKind::hangup())?;
        let ui = Arc::clone(&self.shared);
        self.runtime.spawn(async move {
            hangup.recv().await;
            ui.end().await;
        });
        Ok(())
    }

    /// Returns the address of the page, with the token.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}/?{}", self.port, self.shared.query)
    }

    /// Shows a state on all pages. A slow page skips states.
    pub fn publish(&self, state: LiveState) {
        self.shared.state.send_replace(Arc::new(state));
    }

    /// Returns true after a signal to end.
    pub fn is_ending(&self) -> bool {
        self.shared.is_ending.load(Ordering::Relaxed)
    }
}

impl UiState {
    async fn end(&self) {
        self.is_ending.store(true, Ordering::Relaxed);
        // The interrupt is repeated, because a line that begins just now clears the flag.
        loop {
            self.stop();
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    fn send(&self, input: PageInput) -> Result<StatusCode, HttpError> {
        let busy = |_| HttpError::busy("too many commands are queued", "wait for the running command, or stop it");
        self.inputs.try_send(input).map_err(busy)?;
        Ok(StatusCode::NO_CONTENT)
    }

    fn stop(&self) -> StatusCode {
        self.interrupt.store(true, Ordering::Relaxed);
        StatusCode::NO_CONTENT
    }
}

async fn authorize(ui: State<Arc<UiState>>, request: Request, next: Next) -> Result<Response, HttpError> {
    let query = request.uri().query().unwrap_or_default();
    // The comparison does not stop at the first difference, so its time does not tell how much of a guess is right.
    let difference = query.bytes().zip(ui.query.bytes()).fold(0, |all, (given, own)| all | (given ^ own));
    if query.len() != ui.query.len() || difference != 0 {
        let remedy = "open the full URL that kvsim ui printed";
        return Err(HttpError::usage(StatusCode::FORBIDDEN, "the token is missing or wrong", remedy));
    }
    Ok(next.run(request).await)
}

/// Answers with the page.
pub(super) fn page(html: Bytes) -> Response {
    ([(CACHE_CONTROL, "no-store"), (REFERRER_POLICY, "same-origin")], Html(html)).into_response()
}

/// Answers with server-sent events.
pub(super) fn event_stream(body: Body) -> Response {
    ([(CONTENT_TYPE, "text/event-stream"), (CACHE_CONTROL, "no-store")], body).into_response()
}

async fn updates(ui: State<Arc<UiState>>) -> Response {
    let (sender, receiver) = mpsc::channel(1);
    let mut states = ui.state.subscribe();
    // A new page gets the present state at once.
    states.mark_changed();

    tokio::spawn(async move {
        let mut known = Arc::default();
        while let Ok(permit) = sender.reserve().await {
            let event = match tokio::time::timeout(Duration::from_secs(2), states.changed()).await {
                // A comment now and then finds out that the page is closed.
                Err(_) => ":\n\n".to_owned(),
                Ok(Err(_)) => return,
                Ok(Ok(())) => {
                    let old = std::mem::replace(&mut known, Arc::clone(&states.borrow_and_update()));
                    known.update(&old)
                }
            };
            permit.send(event);
        }
    });
    event_stream(Body::new(ChannelBody(receiver)))
}

struct ChannelBody(mpsc::Receiver<String>);

impl hyper::body::Body for ChannelBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(cx).map(|text| text.map(|text| Ok(Frame::data(text.into()))))
    }
}

async fn speed(ui: State<Arc<UiState>>, body: Body) -> Result<StatusCode, HttpError> {
    let text = read(body).await?;
    match String::from_utf8_lossy(&text).parse::<f64>() {
        Ok(speed) if (0.0..=10.0).contains(&speed) => ui.send(PageInput::Speed(speed)),
        _ => Err(HttpError::bad_request("the speed is invalid", "send a number from 0 to 10")),
    }
}

async fn completions(ui: State<Arc<UiState>>, body: Body) -> Result<Response, HttpError> {
    let line = read(body).await?;
    let completion = (ui.complete)(&String::from_utf8_lossy(&line));
    Ok(([(CONTENT_TYPE, JSON)], serde_json::to_string(&completion).unwrap_or_default()).into_response())
}

async fn read(body: Body) -> Result<Vec<u8>, HttpError> {
    request::body(body, MAX_LINE_BYTES, HttpLimits::default().body).await
}

const MAX_WAITING_INPUTS: usize = 64;
const MAX_LINE_BYTES: usize = 1 << 20;
