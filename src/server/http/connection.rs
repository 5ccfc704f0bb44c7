//! Serves one connection, a request at a time.
//!
//! Each head is read and checked here. Then a new hyper connection gets exactly the bytes of that request: the head, and as
//! much of the body as the head announces. hyper takes their end for the end of the stream, and finishes once it has written
//! the response. Its own response to a head that it cannot parse is dropped, in favour of one with an error code.

use std::convert::Infallible;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::http::header::CONNECTION;
use axum::http::{HeaderValue, Method, Request, Version};
use axum::response::{IntoResponse, Response};
use bytes::{Buf, BytesMut};
use hyper::body::{Body, Incoming};
use hyper::rt::ReadBufCursor;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::time::{Sleep, sleep, timeout};
use tower_service::Service;

use super::counters::HostileKind;
use super::error::HttpError;
use super::{HttpLimits, HttpServer, ISOLATION_HEADERS, MAX_PEER_BODY, head, identity, request, routes};

/// Serves a client. Once `stopping` is true, no further request is begun.
///
/// With `is_peer`, the client must be another node, and its first request sets the flag.
pub async fn serve(
    server: HttpServer,
    stream: TcpStream,
    is_peer: Option<Arc<AtomicBool>>,
    mut stopping: watch::Receiver<bool>,
) {
    // If this fails, small responses are only delayed.
    _ = stream.set_nodelay(true);
    let mut stream = BufferedStream { stream, unread: BytesMut::new() };

    let error = loop {
        if *stopping.borrow() {
            return;
        }
        let head = tokio::select! {
            biased;
            head = stream.next_head(&server.limits) => head,
            _ = stopping.wait_for(|is_stopping| *is_stopping) => return,
        };
        let head_length = match head {
            // This connection is reserved for other nodes.
            Ok(Some(_)) if is_peer.is_some() && !stream.unread.starts_with(b"POST /peer/") => {
                server.counters.lock().refused += 1;
                return turn_away(stream.stream, server.limits).await;
            }
            Ok(Some(length)) => length,
            Ok(None) => return,
            Err(error) => break error,
        };
        if let Some(is_peer) = &is_peer {
            is_peer.store(true, Relaxed);
        }

        let framing = BodyFraming { remaining: AtomicU64::new(head_length as u64), ..BodyFraming::default() };
        let result = exchange(&server, &mut stream, &framing).await;
        if !framing.is_parsed.load(Relaxed) {
            break HttpError::malformed("the request is not valid HTTP/1.1");
        }
        match result {
            Ok(()) if framing.keeps_alive.load(Relaxed) => {}
            // A body that ends early is an error of hyper's too, but only after the response.
            Err(error) if !error.is_incomplete_message() => return,
            _ => return stream.close().await,
        }
    };

    server.counters.count_response(None, error.status.as_u16(), error.kind);
    stream.reject(&error, server.limits.answer).await;
}

/// Tells a client that there are too many connections.
pub async fn turn_away(stream: TcpStream, HttpLimits { connections, answer, .. }: HttpLimits) {
    let why = format!("the limit of {connections} connections is reached");
    let error = HttpError::busy(&why, "try again when some have closed");
    BufferedStream { stream, unread: BytesMut::new() }.reject(&error, answer).await;
}

/// Lets hyper serve the request whose head is at the front of `stream`.
async fn exchange(server: &HttpServer, stream: &mut BufferedStream, framing: &BodyFraming) -> hyper::Result<()> {
    let service = service_fn(|request: Request<Incoming>| {
        // Not inside the future: hyper may read the body before it polls that.
        let body_length = request.body().size_hint().exact().unwrap_or(u64::MAX);
        framing.remaining.store(body_length, Relaxed);
        framing.is_parsed.store(true, Relaxed);
        respond(server, framing, request, body_length > 0)
    });
    let io = RequestStream { server, stream, framing, write_deadline: None };
    http1::Builder::new().half_close(true).serve_connection(io, service).await
}

async fn respond(
    server: &HttpServer,
    framing: &BodyFraming,
    request: Request<Incoming>,
    has_body: bool,
) -> Result<Response, Infallible> {
    let version = request.version();
    // The bytes behind a CONNECT are not for this server.
    let is_last = version != Version::HTTP_11 || request.method() == Method::CONNECT || asks_to_close(&request);
    let wants_body = matches!(*request.method(), Method::PUT | Method::POST);

    let guarded = request::guard(request.method(), request.uri(), request.headers());
    // A page of another site does not learn the node's identity.
    let identity = if guarded.is_ok() { server.identity_headers.as_slice() } else { &[] };
    let checked = guarded.and_then(|()| server.identity.map_or(Ok(()), |own| identity::check(own, request.headers())));
    let (uri, mut response) = match checked {
        Ok(()) => (Some(request.uri().clone()), call_within_memory(server, framing, request).await?),
        Err(error) => (None, error.into_response()),
    };

    response.headers_mut().extend(identity.iter().cloned());
    for (name, value) in ISOLATION_HEADERS {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    let route = uri.as_ref().and_then(|uri| routes::pattern(uri.path(), &response));
    server.counters.count_response(route, response.status().as_u16(), response.extensions().get().copied());

    // The start of the next request is certain only if there was no body, or a handler has read all of it.
    let is_read = wants_body && response.status().is_success() && framing.remaining.load(Relaxed) == 0;
    if !is_last && (is_read || !has_body) {
        framing.keeps_alive.store(true, Relaxed);
    } else {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        // Otherwise hyper would promise an HTTP/1.0 client to keep the connection.
        *response.version_mut() = version;
    }
    Ok(response)
}

/// Runs the handler of a request, if its body fits into the memory that is left. The response to a read must fit too.
async fn call_within_memory(
    server: &HttpServer,
    framing: &BodyFraming,
    request: Request<Incoming>,
) -> Result<Response, Infallible> {
    let (memory, max_body) = if request.uri().path().starts_with("/peer/") && server.identity.is_some() {
        (&server.peer_memory, MAX_PEER_BODY)
    } else {
        (&server.client_memory, server.limits.max_value)
    };
    let reserve = |bytes: usize| memory.reserve(if bytes > SMALL_BODY { bytes } else { 0 });
    let refusal =
        || HttpError::busy("other request bodies are using all available memory", "try again").into_response();

    // A chunked body may become as long as the handler allows.
    let announced = request.body().size_hint().exact().and_then(|length| usize::try_from(length).ok());
    let body_length = announced.map_or(max_body, |length| length.min(max_body));
    let Some(_body_permit) = reserve(body_length) else { return Ok(refusal()) };

    let is_read = request.method() == Method::GET;
    let response = server.router.clone().call(request).await?;
    // Only a read can still be refused now, because it has changed nothing.
    if is_read {
        let length = usize::try_from(response.body().size_hint().lower()).unwrap_or(usize::MAX);
        let Some(permit) = reserve(length) else { return Ok(refusal()) };
        _ = framing.response_memory.set(permit);
    }
    Ok(response)
}

fn asks_to_close(request: &Request<Incoming>) -> bool {
    let fields = request.headers().get_all(CONNECTION).iter();
    let mut options = fields.flat_map(|field| field.as_bytes().split(|byte| *byte == b','));
    options.any(|option| option.trim_ascii().eq_ignore_ascii_case(b"close"))
}

/// A socket with the bytes that were received but not used yet.
struct BufferedStream {
    stream: TcpStream,
    /// At most a head, and what arrived with its last part.
    unread: BytesMut,
}

impl BufferedStream {
    /// Reads until `unread` begins with a whole head, and returns its length. Returns `None` if no further request comes.
    async fn next_head(&mut self, limits: &HttpLimits) -> Result<Option<usize>, HttpError> {
        if self.unread.is_empty() && !matches!(timeout(limits.idle, self.fill()).await, Ok(Ok(1..))) {
            return Ok(None);
        }

        let rest = async {
            loop {
                // RFC 9112, section 2.2: some clients send an empty line behind a body.
                while self.unread.starts_with(b"\r\n") {
                    self.unread.advance(2);
                }
                if let Some(length) = head::length(&self.unread)? {
                    return Ok(Some(length));
                }
                if !matches!(self.fill().await, Ok(1..)) {
                    return if self.unread.is_empty() { Ok(None) } else { Err(HttpError::truncated()) };
                }
            }
        };
        let late = |_| HttpError::hostile(HostileKind::SlowHead, "timed out reading the request headers");
        timeout(limits.head, rest).await.map_err(late)?
    }

    /// Reads more bytes, and returns their number: 0 at the end of the stream. It is cancel safe.
    async fn fill(&mut self) -> io::Result<usize> {
        self.unread.reserve(READ_BYTES);
        self.stream.read_buf(&mut self.unread).await
    }

    /// Sends an error response, and closes the connection.
    async fn reject(mut self, error: &HttpError, within: Duration) {
        if let Ok(Ok(())) = timeout(within, self.stream.write_all(&error.encode())).await {
            self.close().await;
        }
    }

    /// Closes the connection, but reads on for a while. Unread bytes would make the system send a reset, which can overtake the
    /// response.
    async fn close(mut self) {
        if self.stream.shutdown().await.is_ok() {
            _ = timeout(LINGER, tokio::io::copy(&mut self.stream, &mut tokio::io::sink())).await;
        }
    }
}

/// The state that a request's stream and its handler share. They run in one task, so no memory ordering is needed.
#[derive(Default)]
struct BodyFraming {
    /// The bytes that hyper may still read: first those of the head, then those of the body. A chunked body has no limit.
    remaining: AtomicU64,
    is_parsed: AtomicBool,
    /// Another request may follow.
    keeps_alive: AtomicBool,
    /// Holds the memory of the response until it is sent.
    response_memory: OnceLock<OwnedSemaphorePermit>,
}

/// The part of a connection that belongs to one request and its response.
struct RequestStream<'a> {
    server: &'a HttpServer,
    stream: &'a mut BufferedStream,
    framing: &'a BodyFraming,
    /// Runs from the first time that the client does not take the response.
    write_deadline: Option<Pin<Box<Sleep>>>,
}

impl hyper::rt::Read for RequestStream<'_> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, mut buf: ReadBufCursor<'_>) -> Poll<io::Result<()>> {
        let allowed = usize::try_from(self.framing.remaining.load(Relaxed)).unwrap_or(usize::MAX);
        if allowed > 0 && self.stream.unread.is_empty() {
            ready!(pin!(self.stream.fill()).poll(cx))?;
        }
        let count = allowed.min(buf.remaining()).min(self.stream.unread.len());
        buf.put_slice(&self.stream.unread[..count]);
        self.stream.unread.advance(count);
        self.framing.remaining.fetch_sub(count as u64, Relaxed);
        Poll::Ready(Ok(()))
    }
}

impl hyper::rt::Write for RequestStream<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if !self.framing.is_parsed.load(Relaxed) {
            // This is hyper's own response to an invalid head. It is dropped, and `serve` sends one with an error code.
            return Poll::Ready(Ok(bytes.len()));
        }
        if let Poll::Ready(written) = Pin::new(&mut self.stream.stream).poll_write(cx, bytes) {
            return Poll::Ready(written);
        }

        // The client does not take the response. It has until the deadline to read all of it.
        let server = self.server;
        let deadline = self.write_deadline.get_or_insert_with(|| Box::pin(sleep(server.limits.answer)));
        ready!(deadline.as_mut().poll(cx));
        *server.counters.lock().hostile.entry(HostileKind::SlowReader).or_default() += 1;
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// Does nothing: the connection outlives the request.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Bodies of up to so many bytes are always allowed: the number of connections limits their sum.
const SMALL_BODY: usize = 16 << 10;

/// The room for one read, in bytes.
const READ_BYTES: usize = 16 << 10;

/// The time for which a client may go on sending after its last response.
const LINGER: Duration = Duration::from_secs(1);
