//! A socket wrapper that enforces the idle, request head and response timeouts.
//!
//! hyper has no write timeout, and its header timeout includes the idle time before the request.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hyper::rt::ReadBufCursor;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep, timeout};

use super::HttpLimits;
use super::counters::HostileKind;
use super::error::HttpError;

/// The read state of a connection, which determines its deadline.
///
/// ```text
/// Ready --read--> Idle --first byte--> Head --head complete--> Request --response--> Ready
/// ```
#[derive(Clone, Copy, Debug)]
pub enum Phase {
    /// Ready for another request. The idle timer starts at hyper's next read, after the response is
    /// sent.
    Ready,
    /// The first byte of a request is due by this time.
    Idle(Instant),
    /// The rest of the head is due by this time.
    Head(Instant),
    /// A request is being served, or the connection is closing. The handler enforces the body
    /// timeout.
    Request,
}

/// The phase, shared by a connection's stream and handler. Both run in one task, so the lock is
/// never contended.
pub struct SharedPhase(Mutex<Phase>);

impl SharedPhase {
    pub fn new() -> SharedPhase {
        SharedPhase(Mutex::new(Phase::Ready))
    }

    pub fn lock(&self) -> MutexGuard<'_, Phase> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A socket whose reads and writes fail when the client takes too long.
pub struct TimedStream<'a> {
    socket: &'a mut TcpStream,
    limits: &'a HttpLimits,
    phase: &'a SharedPhase,
    /// Holds the bytes of one read, because only unsafe code could read into hyper's buffer.
    received: Vec<u8>,
    read_timer: Pin<Box<Sleep>>,
    /// Starts when writing a response first blocks.
    write_timer: Option<Pin<Box<Sleep>>>,
    /// Set once a deadline has passed.
    pub timed_out: Option<HostileKind>,
}

impl<'a> TimedStream<'a> {
    pub fn new(
        socket: &'a mut TcpStream,
        limits: &'a HttpLimits,
        phase: &'a SharedPhase,
    ) -> TimedStream<'a> {
        TimedStream {
            socket,
            limits,
            phase,
            received: vec![0; READ_BYTES],
            read_timer: Box::pin(sleep(limits.idle)),
            write_timer: None,
            timed_out: None,
        }
    }

    fn time_out(&mut self, kind: HostileKind) -> io::Error {
        self.timed_out = Some(kind);
        io::ErrorKind::TimedOut.into()
    }
}

impl hyper::rt::Read for TimedStream<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        mut buf: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        let stream = self.get_mut();
        let mut phase = stream.phase.lock();
        if let Phase::Ready = *phase {
            *phase = Phase::Idle(Instant::now() + stream.limits.idle);
        }

        // Pass on the bytes that have arrived.
        let length = buf.remaining().min(READ_BYTES);
        let mut received = ReadBuf::new(&mut stream.received[..length]);
        if Pin::new(&mut *stream.socket).poll_read(cx, &mut received)?.is_ready() {
            buf.put_slice(received.filled());
            // Only the first bytes set the deadline, so sending a byte now and then does not extend
            // it.
            if let Phase::Idle(_) = *phase {
                *phase = Phase::Head(Instant::now() + stream.limits.head);
            }
            return Poll::Ready(Ok(()));
        }

        // There are none. Wait for them, until the deadline if this phase has one.
        let (Phase::Idle(deadline) | Phase::Head(deadline)) = *phase else { return Poll::Pending };
        if stream.read_timer.deadline() != deadline {
            stream.read_timer.as_mut().reset(deadline);
        }
        ready!(stream.read_timer.as_mut().poll(cx));
        // Between requests, hyper treats this error as a normal close.
        Poll::Ready(Err(stream.time_out(HostileKind::SlowHead)))
    }
}

impl hyper::rt::Write for TimedStream<'_> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let stream = self.get_mut();
        if let Poll::Ready(written) = Pin::new(&mut *stream.socket).poll_write_vectored(cx, parts) {
            return Poll::Ready(written);
        }

        // The write blocked. The client must read the whole response by the deadline.
        let timer = stream.write_timer.get_or_insert_with(|| Box::pin(sleep(stream.limits.answer)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(Err(stream.time_out(HostileKind::SlowReader)))
    }

    /// hyper flushes only after draining its buffer, so the next response gets a fresh deadline.
    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write_timer = None;
        Poll::Ready(Ok(()))
    }

    /// Does nothing: [`close`] follows.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Sends an error response without hyper, and closes the connection.
pub async fn reject(mut socket: TcpStream, error: &HttpError, write_timeout: Duration) {
    if let Ok(Ok(())) = timeout(write_timeout, socket.write_all(&error.encode())).await {
        close(socket).await;
    }
}

/// Performs a lingering close. Unread bytes would trigger a TCP reset, which can overtake the
/// response.
pub async fn close(mut socket: TcpStream) {
    if socket.shutdown().await.is_ok() {
        _ = timeout(LINGER, tokio::io::copy(&mut socket, &mut tokio::io::sink())).await;
    }
}

/// The read buffer size.
const READ_BYTES: usize = 16 << 10;

/// How long a lingering close discards input.
const LINGER: Duration = Duration::from_secs(1);
