//! The event loop. In each turn its one thread reads the requests of all clients, lets the engine work, and sends the replies.
//!
//! A turn reads at most [`READ_BYTES`] from a client, so one client's flood does not hold up the others.
//!
//! The loop is on `mio`, not on tokio. A task for each client would still need one shared table of all connections, for the
//! memory limit and for `CLIENT KILL`, and a task that gathers the jobs into batches. In a model of both that only answers
//! `OK`, tokio took about 7% more processor time. Its timer also woke up to a millisecond later, and that timer would pace
//! the `realtime` engine.

mod client_commands;
mod dispatch;
mod server_commands;
mod session_commands;

use std::collections::VecDeque;
use std::io::{ErrorKind, Write};
use std::mem::take;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::time::Duration;

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token, Waker};
use tokio::sync::oneshot;

use super::ServeError;
use super::connection::{Connection, Connections};
use super::engine::{EngineStats, HttpCall, Job, RedisEngine, ReplyTo};
use super::session::RespSession;
use crate::api::Error;
use crate::server::redis::resp::Resp;
use crate::types::Time;
use crate::types::clock::time::MonotonicClock;

/// A bound socket for Redis clients. Nobody is served until [`serve`](Self::serve) gets an engine.
pub struct RespListener {
    pub address: SocketAddr,
    pub handle: LoopHandle,
    socket: TcpListener,
    poll: Poll,
    inbox: Receiver<LoopMessage>,
}

impl RespListener {
    pub fn bind(address: SocketAddr) -> Result<RespListener, ServeError> {
        let bind = || {
            let poll = Poll::new()?;
            let mut socket = TcpListener::bind(address)?;
            poll.registry().register(&mut socket, LISTENER, Interest::READABLE)?;
            let (sender, inbox) = sync_channel(MAX_MESSAGES);
            let handle = LoopHandle { waker: Arc::new(Waker::new(poll.registry(), WAKER)?), sender };
            Ok(RespListener { address: socket.local_addr()?, handle, socket, poll, inbox })
        };
        bind().map_err(|why| ServeError::Address { address, why })
    }

    /// Serves until [`LoopHandle::stop`], then shuts the engine down and returns its result.
    pub fn serve(
        self,
        engine: Box<dyn RedisEngine>,
        max_clients: usize,
        max_value: usize,
    ) -> Result<Option<usize>, ServeError> {
        let server = ServerInfo {
            address: self.address,
            max_clients,
            max_value,
            now: Time(0),
            clients: 0,
            counters: RespCounters::default(),
            engine: engine.stats(),
        };
        let mut event_loop = RespLoop {
            server,
            listener: self,
            engine,
            clock: MonotonicClock::start(),
            connections: Connections::default(),
            jobs: Vec::new(),
            http_calls: Vec::new(),
            read_buffer: vec![0; READ_BYTES],
            next_client: 1,
            half_closed: VecDeque::new(),
            retries_accept: false,
            is_stopped: false,
        };

        let mut events = Events::with_capacity(MAX_EVENTS);
        while !event_loop.is_stopped {
            event_loop.turn(&mut events)?;
        }

        // Clients see their connections close now, and need not wait for the sync.
        drop(event_loop.listener);
        drop(event_loop.connections);
        Ok(event_loop.engine.shut_down()?)
    }
}

/// A handle by which other threads reach the event loop.
#[derive(Clone)]
pub struct LoopHandle {
    waker: Arc<Waker>,
    sender: SyncSender<LoopMessage>,
}

/// A function that another thread wants run on the loop's thread.
type LoopMessage = Box<dyn FnOnce(&mut RespLoop) + Send>;

impl LoopHandle {
    /// Makes the loop take a turn.
    pub fn wake(&self) {
        // This fails only if the loop has ended.
        _ = self.waker.wake();
    }

    /// Makes the loop end after its next turn.
    pub fn stop(&self) {
        _ = self.sender.send(Box::new(|event_loop| event_loop.is_stopped = true));
        self.wake();
    }

    /// Runs `task` on the loop's thread, and waits for the result that it sends. Returns `None` if the loop ends before that.
    ///
    /// # Errors
    /// If the loop is too busy or has ended already. The task has not run.
    pub async fn run<T: Send + 'static>(
        &self,
        task: impl FnOnce(&mut RespLoop, oneshot::Sender<T>) + Send + 'static,
    ) -> Result<Option<T>, Error> {
        let (reply, result) = oneshot::channel();
        self.sender.try_send(Box::new(|event_loop| task(event_loop, reply))).map_err(|error| match error {
            TrySendError::Full(_) => Error::Busy { in_flight: MAX_MESSAGES },
            TrySendError::Disconnected(_) => ENDED,
        })?;
        self.wake();
        Ok(result.await.ok())
    }
}

/// The server's settings and figures, for `INFO`, `CONFIG` and `/metrics`.
#[derive(Clone, Debug)]
pub struct ServerInfo {
    pub address: SocketAddr,
    pub max_clients: usize,
    pub max_value: usize,
    /// The time since the start.
    pub now: Time,
    pub clients: usize,
    pub counters: RespCounters,
    pub engine: EngineStats,
}

/// The counts since the start or the last `CONFIG RESETSTAT`.
#[derive(Clone, Copy, Debug, Default)]
pub struct RespCounters {
    pub connections: u64,
    /// Connections rejected because of `--max-clients`.
    pub rejected: u64,
    /// Clients that were disconnected because all together held too much memory.
    pub evicted: u64,
    pub commands: u64,
    /// Requests answered with an error.
    pub errors: u64,
    /// Connections closed because of an invalid request.
    pub malformed: u64,
    /// The part of `malformed` that spoke HTTP.
    pub http: u64,
    /// The number of times that a client's unread replies stopped its requests.
    pub held_back: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    /// Turns in which a client needed attention.
    pub turns: u64,
}

/// The state of the running event loop.
pub struct RespLoop {
    listener: RespListener,
    engine: Box<dyn RedisEngine>,
    clock: MonotonicClock,
    server: ServerInfo,
    connections: Connections,
    /// The jobs that the engine gets next.
    jobs: Vec<Job>,
    /// The HTTP calls that the engine gets next.
    pub http_calls: Vec<HttpCall>,
    read_buffer: Vec<u8>,
    next_client: u64,
    /// The blocking requests of clients that have closed their side, with their deadlines, earliest first.
    half_closed: VecDeque<(Time, ReplyTo)>,
    /// The last `accept` failed, perhaps for lack of file descriptors. No event tells when it would succeed.
    retries_accept: bool,
    is_stopped: bool,
}

impl RespLoop {
    /// Returns the server's figures, with those of the engine brought up to date.
    pub fn server_info(&mut self) -> &ServerInfo {
        self.server.engine = self.engine.stats();
        &self.server
    }

    /// Returns how long the loop may wait for events, or `None` if there is no limit.
    fn poll_timeout(&self) -> Option<Duration> {
        let timeouts = [
            // A marked client has work left, and no event will announce it.
            if self.connections.marked.is_empty() { self.engine.idle_time() } else { Some(Duration::ZERO) },
            self.retries_accept.then_some(ACCEPT_PAUSE),
            self.half_closed.front().map(|(deadline, _)| Duration::from_micros(deadline.since(self.clock.now()).0)),
        ];
        timeouts.into_iter().flatten().min()
    }

    fn turn(&mut self, events: &mut Events) -> Result<(), ServeError> {
        let timeout = self.poll_timeout();
        match self.listener.poll.poll(events, timeout) {
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(()),
            polled => polled?,
        }
        self.server.now = self.clock.now();

        if self.retries_accept {
            self.accept();
        }
        for event in &*events {
            let Token(slot) = event.token();
            if event.token() == LISTENER {
                self.accept();
            } else if let Some(connection) = self.connections.get(slot) {
                connection.input.is_drained &= !event.is_readable();
                connection.input.is_closed |= event.is_read_closed();
                self.note_half_closed(slot);
                self.connections.mark(slot);
            }
        }
        self.expire_half_closed();

        // A sender wakes the loop after each message, so none is left behind.
        let messages: Vec<LoopMessage> = self.listener.inbox.try_iter().take(MAX_MESSAGES).collect();
        for message in messages {
            message(self);
        }

        self.read_requests();
        self.run_engine();
        self.send_replies();
        Ok(())
    }

    /// Starts the grace period of a client that has closed its side while it is blocked. The command may run for ever, and
    /// a client that is gone looks the same as one that has only shut down its sending side.
    fn note_half_closed(&mut self, slot: usize) {
        let Connection { input, blocked_on, session, .. } = self.connections.at(slot);
        if input.is_closed
            && let Some(request) = *blocked_on
        {
            let deadline = self.server.now.plus(HALF_CLOSED_GRACE);
            self.half_closed.push_back((deadline, ReplyTo { slot, client: session.id, request, bytes: 0 }));
        }
    }

    fn expire_half_closed(&mut self) {
        while let Some((_, blocked)) = self.half_closed.pop_front_if(|(deadline, _)| *deadline <= self.server.now) {
            // The request may have been answered since, or its connection closed.
            if self.connections.find(blocked).is_some_and(|connection| connection.blocked_on == Some(blocked.request)) {
                self.connections.kill(blocked.slot);
            }
        }
    }

    /// Dispatches the requests of marked clients until the turn has enough. Clients that are left out go first next time.
    fn read_requests(&mut self) {
        let count = self.connections.marked.len();
        self.server.counters.turns += u64::from(count > 0);

        let mut requests = 0;
        let mut served = 0;
        while requests < ENOUGH_REQUESTS && served < count {
            let slot = self.connections.marked[served];
            requests += self.dispatch_requests(slot);
            self.server.counters.evicted += self.connections.enforce_memory(slot);
            served += 1;
        }
        // `CLIENT KILL` and evictions may have marked more than `count`. Those stay at the end.
        self.connections.marked[..count].rotate_left(served);
    }

    fn run_engine(&mut self) {
        self.engine.work(take(&mut self.jobs), take(&mut self.http_calls), &mut |reply_to, reply| {
            let Some(connection) = self.connections.end_job(reply_to) else { return };
            self.server.counters.errors += u64::from(matches!(reply, Resp::Error(_)));
            connection.session.on_reply(reply_to.request, &reply);
            connection.reply(reply_to.request, reply);
            self.connections.mark(reply_to.slot);
            self.server.counters.evicted += self.connections.enforce_memory(reply_to.slot);
        });
    }

    /// Writes to the marked clients, and closes those that are finished. Clients with more work stay marked.
    fn send_replies(&mut self) {
        let mut marked = take(&mut self.connections.marked);
        marked.retain(|&slot| {
            let has_dispatched = self.dispatch_deferred(slot);
            let connection = self.connections.at(slot);
            self.server.counters.sent_bytes += connection.send() as u64;
            self.server.counters.held_back += u64::from(connection.replies.has_filled_up());
            self.server.counters.evicted += self.connections.enforce_memory(slot);

            let connection = self.connections.at(slot);
            if connection.is_finished() {
                self.close(slot);
                return false;
            }
            // A deferred request may have become a job, which the engine gets only in the next turn.
            connection.is_marked = has_dispatched || connection.has_work();
            connection.is_marked
        });
        // Evictions may have marked more.
        marked.append(&mut self.connections.marked);
        self.connections.marked = marked;
    }

    fn accept(&mut self) {
        // Events are edge-triggered, so the loop has to accept until no client waits.
        self.retries_accept = loop {
            match self.listener.socket.accept() {
                Ok((stream, address)) => self.open(stream, address),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => break error.kind() != ErrorKind::WouldBlock,
            }
        };
    }

    fn open(&mut self, mut stream: TcpStream, address: SocketAddr) {
        self.server.counters.connections += 1;
        // Otherwise a small reply waits for the acknowledgement of the previous one.
        _ = stream.set_nodelay(true);

        let token = Token(self.connections.next_slot());
        if self.server.clients >= self.server.max_clients {
            self.server.counters.rejected += 1;
            _ = stream.write_all(b"-ERR max number of clients reached\r\n");
        } else if self.listener.poll.registry().register(&mut stream, token, BOTH_WAYS).is_ok() {
            let session = RespSession {
                id: self.next_client,
                address: address.to_string(),
                connected: self.server.now,
                last_active: self.server.now,
                ..RespSession::default()
            };
            self.connections.insert(Connection::new(stream, session));
            self.next_client += 1;
            self.server.clients += 1;
        }
    }

    fn close(&mut self, slot: usize) {
        let Some(mut connection) = self.connections.remove(slot) else { return };
        self.engine.cancel(connection.session.id);
        // Dropping the stream closes it even if these fail.
        _ = self.listener.poll.registry().deregister(&mut connection.stream);
        _ = connection.stream.shutdown(Shutdown::Both);
        self.server.clients -= 1;
    }
}

/// The error for a request that comes after the loop has ended. It had no effect.
pub const ENDED: Error = Error::NotServing { why: "the server is shutting down" };

/// A connection's token is its slot, so the others are at the far end.
const LISTENER: Token = Token(usize::MAX);
const WAKER: Token = Token(usize::MAX - 1);
const BOTH_WAYS: Interest = Interest::READABLE.add(Interest::WRITABLE);
/// The most readiness events in one turn.
const MAX_EVENTS: usize = 1_024;
/// The most messages that wait for the loop. There are fewer HTTP connections.
const MAX_MESSAGES: usize = 1_024;
/// The time that a blocked client may take to get its reply after it has closed its side.
const HALF_CLOSED_GRACE: Time = Time::SECOND;
/// The time after which a failed `accept` is retried.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The number of requests after which a turn serves no further client. A larger batch is no cheaper, and delays the replies.
const ENOUGH_REQUESTS: usize = 512;
/// The most bytes read from a client in one turn: four times as many as in Redis, because a turn costs a write to each log.
const READ_BYTES: usize = 64 << 10;
