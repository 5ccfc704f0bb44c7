//! Serves one connection: hyper parses each request, and this module validates it and passes it to
//! the router.
//!
//! [`serve`] runs the connection. Each request then passes through [`Client::respond`] (its user
//! must be admitted, and its *head*, the request line and headers, must be valid), [`route`] (its
//! origin and target node must be right) and [`call_within_memory`] (its body must fit the memory
//! budget).

use std::convert::Infallible;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use axum::body::{Body, Bytes};
use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method, Request, StatusCode, Version};
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use log::{Level, log};
use socket2::SockRef;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tower_service::Service;

use super::counters::HostileKind;
use super::error::HttpError;
use super::stream::{self, Phase, SharedPhase, TimedStream};
use super::{
    HttpLimits, HttpServer, ISOLATION_HEADERS, MAX_HEAD_BYTES, MAX_PEER_BODY, head, identity,
    request, routes,
};
use crate::engine::live::bulk;
use crate::engine::live::transaction::MAX_TRANSACTION_BODY;
use crate::server::service::ClientConnection;

/// The requests that a connection may send.
pub enum Admission {
    /// All.
    Client,
    /// Only those of other nodes, because the client limit is reached. The first such request sets
    /// the flag, which protects the connection from eviction.
    PeerOnly(Arc<AtomicBool>),
    /// One, for a page without keys, because it is not from a user of this server.
    Stranger,
}

/// Serves a client. No new request starts once `stopping` is true.
pub async fn serve(
    server: HttpServer,
    mut socket: TcpStream,
    admission: Admission,
    mut stopping: watch::Receiver<bool>,
) {
    let connection = match admission {
        Admission::Stranger => None,
        Admission::Client | Admission::PeerOnly(_) => {
            // Fails only when out of file descriptors. The client then sees a closed connection.
            let Ok(handle) = second_handle(&socket) else { return };
            Some(handle)
        }
    };
    // If this fails, small responses are only delayed.
    _ = socket.set_nodelay(true);
    let client = Client { server: &server, admission, connection, phase: SharedPhase::new() };
    let mut stream = TimedStream::new(&mut socket, &server.limits, &client.phase);

    // Run hyper until the connection ends, or the server stops.
    let result = {
        let service = service_fn(|request| {
            // Set this outside the future: hyper may read the body before polling it.
            *client.phase.lock() = Phase::Request;
            client.respond(request)
        });
        let mut connection = pin!(hyper_settings().serve_connection(&mut stream, service));
        let stop = async { _ = stopping.wait_for(|is_stopping| *is_stopping).await };
        tokio::select! {
            biased;
            result = &mut connection => result,
            () = stop => {
                // Finish the running request, but do not wait for the rest of a partial head.
                if !matches!(*client.phase.lock(), Phase::Head(_)) {
                    connection.as_mut().graceful_shutdown();
                    _ = connection.await;
                }
                return;
            }
        }
    };

    let timed_out = stream.timed_out;
    match result {
        Ok(()) => stream::close(socket).await,
        Err(error) => close_after_error(&server, socket, error, timed_out).await,
    }
}

/// Counts the error that ended a connection, and responds to it if hyper has not.
async fn close_after_error(
    server: &HttpServer,
    socket: TcpStream,
    error: hyper::Error,
    timed_out: Option<HostileKind>,
) {
    let rejection = match timed_out {
        // The client is not reading, so there is no use in responding.
        Some(HostileKind::SlowReader) => {
            *server.counters.lock().hostile.entry(HostileKind::SlowReader).or_default() += 1;
            return;
        }
        Some(kind) => HttpError::hostile(kind, "timed out reading the request headers"),
        None if error.is_incomplete_message() => HttpError::truncated(),
        None if error.is_parse_version_h2() => {
            HttpError::malformed("the request is not valid HTTP/1.1")
        }
        None if error.is_parse() => {
            count_invalid_head(server, &error);
            return stream::close(socket).await;
        }
        // The client is gone.
        None => return,
    };
    server.counters.count_response(None, rejection.status.as_u16(), rejection.kind);
    stream::reject(socket, &rejection, server.limits.answer).await;
}

/// Returns a duplicate handle to the socket, with which the node's thread can detect that the
/// client has disconnected.
fn second_handle(socket: &TcpStream) -> io::Result<ClientConnection> {
    let second = std::net::TcpStream::from(SockRef::from(socket).try_clone()?);
    second.set_nonblocking(true)?;
    Ok(ClientConnection::new(second))
}

/// Tells a client that there are too many connections.
pub async fn turn_away(socket: TcpStream, limits: HttpLimits) {
    stream::reject(socket, &too_many_connections(&limits), limits.answer).await;
}

fn too_many_connections(limits: &HttpLimits) -> HttpError {
    let why = format!("the limit of {} connections has been reached", limits.connections);
    HttpError::busy(&why, "try again when some have closed")
}

fn hyper_settings() -> http1::Builder {
    let mut settings = http1::Builder::new();
    // A client that has closed its sending side still gets a response: the result of a read, or an
    // error for a write.
    settings.half_close(true);
    // `TimedStream` enforces the timeouts.
    settings.header_read_timeout(None);
    settings.max_header_size(MAX_HEAD_BYTES);
    settings.max_buf_size(MAX_BUFFER_BYTES);
    // Otherwise hyper copies each body into a buffer that the connection keeps, outside the memory
    // budget.
    settings.writev(true);
    settings
}

/// Counts hyper's own response to an unparsable request head.
fn count_invalid_head(server: &HttpServer, error: &hyper::Error) {
    let (status, kind) = if error.is_parse_too_large() {
        (StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, HostileKind::TooLarge)
    } else {
        (StatusCode::BAD_REQUEST, HostileKind::Malformed)
    };
    server.counters.count_response(None, status.as_u16(), Some(kind));
}

/// The state that the requests of one connection share.
struct Client<'a> {
    server: &'a HttpServer,
    admission: Admission,
    /// `None` for a stranger, who cannot start anything that would have to be called off.
    connection: Option<ClientConnection>,
    phase: SharedPhase,
}

impl Client<'_> {
    /// Responds to a request, and decides whether the connection stays open.
    async fn respond(&self, mut request: Request<Incoming>) -> Result<Response, Infallible> {
        let version = request.version();
        if let Err(error) = self.check_user(&request).and_then(|()| head::check(&request)) {
            self.server.counters.count_response(None, error.status.as_u16(), error.kind);
            return Ok(closing(error.into_response(), version));
        }
        if !self.try_admit(&request) {
            self.server.counters.lock().refused += 1;
            return Ok(closing(too_many_connections(&self.server.limits).into_response(), version));
        }

        let body_length = request.body().size_hint().exact();
        let takes_body = matches!(*request.method(), Method::PUT | Method::POST);
        if let Some(connection) = &self.connection {
            request.extensions_mut().insert(connection.clone());
        }
        let mut response = route(self.server, request).await?;

        // An unread or chunked body could smuggle another request, so close the connection.
        let is_body_consumed = match body_length {
            Some(0) => true,
            // Only a successful PUT or POST is sure to have read its body.
            Some(_) => takes_body && response.status().is_success(),
            None => false,
        };
        let is_stranger = matches!(self.admission, Admission::Stranger);
        if !is_body_consumed || version != Version::HTTP_11 || is_stranger {
            return Ok(closing(response, version));
        }

        add_isolation_headers(&mut response);
        *self.phase.lock() = Phase::Ready;
        Ok(response)
    }

    /// Refuses a stranger, except for the pages that monitoring needs.
    fn check_user(&self, request: &Request<Incoming>) -> Result<(), HttpError> {
        let Admission::Stranger = self.admission else { return Ok(()) };
        let is_public = matches!(*request.method(), Method::GET | Method::HEAD)
            && matches!(request.uri().path(), "/healthz" | "/metrics");
        if is_public { Ok(()) } else { Err(HttpError::other_user()) }
    }

    /// Returns false if the connection is reserved for other nodes, and the request is not from
    /// one. If it is from one, marks the connection as a peer's.
    fn try_admit(&self, request: &Request<Incoming>) -> bool {
        let Admission::PeerOnly(is_peer) = &self.admission else { return true };
        let is_from_peer =
            request.method() == Method::POST && request.uri().path().starts_with("/peer/");
        if is_from_peer {
            is_peer.store(true, Relaxed);
        }
        is_from_peer
    }
}

/// Completes a response after which the connection closes. `version` is that of the request.
fn closing(mut response: Response, version: Version) -> Response {
    add_isolation_headers(&mut response);
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    // Otherwise hyper would promise an HTTP/1.0 client to keep the connection.
    *response.version_mut() = version;
    response
}

fn add_isolation_headers(response: &mut Response) {
    for (name, value) in ISOLATION_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
}

/// Runs the handler of a request, unless it is from another origin or for another node. Counts and
/// logs the response.
async fn route(server: &HttpServer, request: Request<Incoming>) -> Result<Response, Infallible> {
    let mut check = request::check_origin(request.method(), request.uri(), request.headers());
    let is_origin_allowed = check.is_ok();
    if is_origin_allowed && let Some(node) = &server.node {
        check = identity::check(node, request.headers()).await;
    }

    let method = request.method().clone();
    let uri = request.uri().clone();
    let (route, mut response) = match check {
        Ok(()) => {
            let response = call_within_memory(server, request).await?;
            (routes::pattern(uri.path(), &response), response)
        }
        Err(error) => (None, error.into_response()),
    };

    // Peers send frames all the time, so log those at a lower level. Omit the query, because it may
    // hold a user's data: the amount of an increment.
    let level = if route == Some("/peer/frames") { Level::Trace } else { Level::Debug };
    log!(level, "{method} {} {}", uri.path(), response.status().as_u16());

    // Do not reveal the node's identity to cross-origin pages.
    if is_origin_allowed
        && let Some(node) = &server.node
        && let Some(identity) = node.borrow().identity()
    {
        response.headers_mut().extend(identity.headers());
    }

    let hostile_kind = response.extensions().get::<HostileKind>().copied();
    server.counters.count_response(route, response.status().as_u16(), hostile_kind);
    Ok(response)
}

/// Runs a request's handler within the memory budget, which covers its body and the response to a
/// read.
async fn call_within_memory(
    server: &HttpServer,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    // On a node, requests from other nodes have a budget of their own.
    let path = request.uri().path();
    let (memory, max_body) = if path.starts_with("/peer/") && server.node.is_some() {
        (&server.peer_memory, MAX_PEER_BODY)
    } else if path == "/txn" {
        (&server.client_memory, MAX_TRANSACTION_BODY)
    } else if path.starts_with("/bulk/") {
        (&server.client_memory, bulk::MAX_BODY)
    } else {
        (&server.client_memory, server.limits.max_value)
    };

    // Reserve memory for the request body. A chunked one may become as long as the handler allows.
    let body_length = match request.body().size_hint().exact() {
        Some(length) => usize::try_from(length).unwrap_or(usize::MAX).min(max_body),
        None => max_body,
    };
    let reserved = if body_length > SMALL_BODY { body_length } else { 0 };
    let Some(_body_permit) = memory.reserve(reserved) else { return Ok(out_of_memory()) };

    let is_read =
        request.method() == Method::GET || [bulk::READ_PATH, bulk::INQUIRY_PATH].contains(&path);
    let response = server.router.clone().call(request).await?;

    // Reserve memory for a large response. Only a read can still be refused now, because it has
    // changed nothing.
    let length = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
    if !is_read || length <= SMALL_BODY {
        return Ok(response);
    }
    let Some(permit) = memory.reserve(length) else { return Ok(out_of_memory()) };

    // Attach the reservation to the body, so that it lasts until the body is sent.
    let (parts, body) = response.into_parts();
    // A body of known length is in memory already, so this neither waits nor copies.
    let Ok(body) = body.collect().await else {
        return Ok(StatusCode::INTERNAL_SERVER_ERROR.into_response());
    };
    let body = Bytes::from_owner(ReservedBytes { bytes: body.to_bytes(), _permit: permit });
    Ok(Response::from_parts(parts, Body::from(body)))
}

fn out_of_memory() -> Response {
    HttpError::busy("other request bodies are using all available memory", "try again")
        .into_response()
}

/// The body of a response, which keeps its part of the memory budget until hyper has sent and
/// dropped it.
struct ReservedBytes {
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Bodies up to this size bypass the memory budget, because the connection limit already bounds
/// their total.
const SMALL_BODY: usize = 16 << 10;

/// The size limit of hyper's per-connection buffer, which is outside the memory budget.
const MAX_BUFFER_BYTES: usize = 32 << 10;
