//! Client connections: reading requests, writing replies in request order, and back-pressure.
//!
//! A client that does not read its replies is not read from once [`MAX_UNSENT`] bytes or [`MAX_PENDING`] requests wait. The
//! length of a value is unknown until the engine has read it, so the reads in flight are limited by the length of the client's
//! recent replies: to about [`MAX_UNSENT`] bytes, within [`MIN_READS`] and [`MAX_READS`].
//!
//! # Memory
//! A request, a transaction and a reply each have a limit in bytes. The buffers of all clients and the jobs in the engine
//! together have [`MAX_CLIENT_MEMORY`]. From half of that on, each client runs one request at a time. Beyond all of it, the
//! clients that hold the most are disconnected, as by `maxmemory-clients` in Redis.

use std::collections::VecDeque;
use std::io::{ErrorKind, Read, Write};

use bytes::{Buf, BytesMut};
use mio::net::TcpStream;

use super::engine::{RedisCall, ReplyTo};
use super::session::{ReplyMode, RespSession};
use crate::server::limits::MAX_CLIENT_MEMORY;
use crate::server::redis::resp::{MAX_REPLY_BYTES, Protocol, RequestParser, Resp};

/// All connections, by slot.
#[derive(Default)]
pub struct Connections {
    slots: Vec<Option<Connection>>,
    free: Vec<usize>,
    /// The slots that the event loop has to attend to in this turn, each once.
    pub marked: Vec<usize>,
    /// The sum of [`Connection::counted`].
    buffered: usize,
    /// The memory of the jobs in the engine, in bytes. A job may outlive its connection.
    running: usize,
}

impl Connections {
    /// Returns the slot that the next connection will get.
    pub fn next_slot(&self) -> usize {
        self.free.last().copied().unwrap_or(self.slots.len())
    }

    /// Adds a connection, and marks it.
    pub fn insert(&mut self, connection: Connection) {
        let slot = self.next_slot();
        match self.free.pop() {
            Some(_) => self.slots[slot] = Some(connection),
            None => self.slots.push(Some(connection)),
        }
        self.mark(slot);
    }

    pub fn remove(&mut self, slot: usize) -> Option<Connection> {
        let connection = self.slots[slot].take()?;
        self.free.push(slot);
        self.buffered -= connection.counted;
        Some(connection)
    }

    pub fn iter(&self) -> impl Iterator<Item = (usize, &Connection)> {
        self.slots.iter().enumerate().filter_map(|(slot, connection)| Some((slot, connection.as_ref()?)))
    }

    pub fn get(&mut self, slot: usize) -> Option<&mut Connection> {
        self.slots.get_mut(slot)?.as_mut()
    }

    /// Returns the connection that made a request, unless it has been closed since.
    pub fn find(&mut self, reply_to: ReplyTo) -> Option<&mut Connection> {
        self.get(reply_to.slot).filter(|connection| connection.session.id == reply_to.client)
    }

    /// Returns the connection in a slot that is known to be occupied, such as a marked one.
    pub fn at(&mut self, slot: usize) -> &mut Connection {
        self.get(slot).unwrap_or_else(|| unreachable!("connections are removed only at the end of a turn"))
    }

    /// Has the event loop attend to a connection before the turn ends.
    pub fn mark(&mut self, slot: usize) {
        let connection = self.at(slot);
        if !connection.is_marked {
            connection.is_marked = true;
            self.marked.push(slot);
        }
    }

    /// Has a connection closed at the end of the turn, whether or not it waits for replies.
    pub fn kill(&mut self, slot: usize) {
        self.at(slot).is_dead = true;
        self.mark(slot);
    }

    /// Counts the memory of a job that goes to the engine.
    pub fn begin_job(&mut self, reply_to: ReplyTo) {
        self.running += reply_to.bytes;
        self.at(reply_to.slot).replies.running += reply_to.bytes;
    }

    /// Frees the memory of a job. Returns its connection, if that still takes replies.
    pub fn end_job(&mut self, reply_to: ReplyTo) -> Option<&mut Connection> {
        self.running -= reply_to.bytes;
        let connection = self.find(reply_to).filter(|connection| !connection.is_dead)?;
        connection.replies.running -= reply_to.bytes;
        Some(connection)
    }

    /// Counts a connection's buffers again, and evicts clients while all hold too much. Returns the number evicted.
    pub fn enforce_memory(&mut self, slot: usize) -> u64 {
        self.recount(slot);

        let mut evicted = 0;
        while self.buffered + self.running > MAX_CLIENT_MEMORY
            && let Some((largest, connection)) = self.iter().max_by_key(|(_, connection)| connection.counted)
            && connection.counted > NEVER_EVICTED
        {
            self.at(largest).evict();
            self.kill(largest);
            self.recount(largest);
            evicted += 1;
        }

        self.at(slot).replies.is_memory_short = self.buffered + self.running > MAX_CLIENT_MEMORY / 2;
        evicted
    }

    fn recount(&mut self, slot: usize) {
        let connection = self.at(slot);
        let now = connection.buffered();
        let before = std::mem::replace(&mut connection.counted, now);
        self.buffered = self.buffered - before + now;
    }
}

/// The connection to one client.
pub struct Connection {
    pub stream: TcpStream,
    pub session: RespSession,
    pub parser: RequestParser,
    pub replies: ReplyQueue,
    pub input: InputState,
    /// The request whose reply is needed before the next request is parsed.
    pub blocked_on: Option<u64>,
    /// A request that runs once all earlier ones are answered. Later requests wait for it.
    pub deferred: Option<(ReplyTo, RedisCall)>,
    /// The connection has failed or was killed.
    pub is_dead: bool,
    /// The connection is in [`Connections::marked`].
    pub is_marked: bool,
    /// The bytes in its buffers when they were last counted.
    counted: usize,
}

/// The state of the receiving side of a connection. Readiness events are edge-triggered, so they have to be remembered.
#[derive(Default)]
pub struct InputState {
    /// The socket has nothing to read until the next event.
    pub is_drained: bool,
    /// The client has closed its side, but its last bytes may still be unread.
    pub is_closed: bool,
    /// The end of the stream has been read.
    pub is_at_end: bool,
    /// The parser may hold complete requests.
    pub has_unparsed: bool,
}

impl Connection {
    pub fn new(stream: TcpStream, session: RespSession) -> Connection {
        Connection {
            stream,
            session,
            parser: RequestParser::default(),
            replies: ReplyQueue { recent_length: FIRST_LENGTH, ..ReplyQueue::default() },
            input: InputState::default(),
            blocked_on: None,
            deferred: None,
            is_dead: false,
            is_marked: false,
            counted: 0,
        }
    }

    /// Reads at most one `buffer` from the socket, unless requests are still waiting. Returns the number of bytes.
    pub fn receive(&mut self, buffer: &mut [u8]) -> usize {
        while !self.input.is_drained && !self.input.has_unparsed && self.accepts_requests() {
            match self.stream.read(buffer) {
                Ok(length) => {
                    // On Unix a short read proves that the socket is empty. Elsewhere only `WouldBlock` re-arms the event.
                    let is_short = length < buffer.len() && !self.input.is_closed && cfg!(unix);
                    self.input.is_drained = length == 0 || is_short;
                    self.input.is_at_end |= length == 0;
                    self.input.has_unparsed = true;
                    self.parser.received().extend_from_slice(&buffer[..length]);
                    return length;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.input.is_drained = true,
                Err(_) => self.is_dead = true,
            }
        }
        0
    }

    /// Writes as many replies as the socket takes. Returns the number of bytes.
    pub fn send(&mut self) -> usize {
        let mut sent = 0;
        while !self.replies.output.is_empty() {
            match self.stream.write(&self.replies.output) {
                Ok(length) => {
                    self.replies.output.advance(length);
                    // There may be room now for replies that had to wait.
                    self.replies.encode_ready();
                    sent += length;
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => {
                    self.is_dead |= error.kind() != ErrorKind::WouldBlock;
                    return sent;
                }
            }
        }

        // Otherwise an idle connection would keep the memory of its largest reply.
        if std::mem::take(&mut self.replies.peak) > MAX_RETAINED {
            self.replies.output = BytesMut::new();
        }
        sent
    }

    /// Returns about the memory that closing the connection would free, in bytes.
    fn buffered(&self) -> usize {
        let deferred = self.deferred.as_ref().map_or(0, |(_, call)| call.size());
        let replies = self.replies.peak + self.replies.ready + self.replies.pending() * size_of::<ReplySlot>();
        self.parser.buffered() + self.session.size() + deferred + replies
    }

    /// Frees all buffers at once, since other clients may fill theirs before the turn ends.
    fn evict(&mut self) {
        // After a reply that is partly sent, the client would take the error for the rest of that reply.
        if self.replies.unsent() == 0 {
            // The connection ends even if the client does not take this.
            _ = self.stream.write(EVICTED);
        }

        self.parser = RequestParser::default();
        self.replies = ReplyQueue::default();
        self.deferred = None;
        // The ID stays, because the event loop needs it to cancel the jobs of this client.
        self.session = RespSession { id: self.session.id, ..RespSession::default() };
    }

    /// Reserves the place for the reply to a new request, and returns the request's number.
    pub fn begin_request(&mut self) -> u64 {
        self.session.begin_command();
        // Later requests may change the session before this reply is encoded, so the slot keeps its own settings.
        let protocol = self.session.protocol;
        let is_wanted = self.session.reply_mode == ReplyMode::On;
        self.replies.pending.push_back(ReplySlot { protocol, is_wanted, is_read: false, reply: None });
        self.replies.first + self.replies.pending.len() as u64 - 1
    }

    /// Applies a change of the session to the reply to the newest request. `HELLO` is answered in the protocol that it chose.
    /// `CLIENT REPLY` may suppress its own reply, but not that of an `EXEC`.
    pub fn update_newest_reply(&mut self, is_exec: bool) {
        if let Some(slot) = self.replies.pending.back_mut() {
            slot.protocol = self.session.protocol;
            if !is_exec {
                slot.is_wanted = self.session.reply_mode == ReplyMode::On;
            }
        }
    }

    /// Answers a request. Replies are sent in request order, whatever the order of these calls.
    pub fn reply(&mut self, request: u64, reply: Resp) {
        if self.blocked_on == Some(request) {
            self.blocked_on = None;
        }

        let index = request.saturating_sub(self.replies.first) as usize;
        if let Some(slot) = self.replies.pending.get_mut(index) {
            let reply = if reply.size() > MAX_REPLY_BYTES { Resp::Error(REPLY_TOO_LARGE.to_owned()) } else { reply };
            self.replies.ready += reply.size();
            slot.reply = Some(reply);
            self.replies.encode_ready();
        }
    }

    /// Returns true if the next request may be parsed.
    pub fn accepts_requests(&self) -> bool {
        let is_waiting = self.blocked_on.is_some() || self.deferred.is_some();
        self.replies.has_room() && !is_waiting && !self.session.is_closing && !self.is_dead
    }

    /// Returns true if all requests before the deferred one are answered.
    pub fn is_deferred_due(&self) -> bool {
        // The deferred request has a reply slot too.
        self.deferred.is_some() && self.replies.pending() == 1
    }

    /// Returns true if the connection can make progress without a new event.
    pub fn has_work(&self) -> bool {
        self.is_deferred_due() || (self.accepts_requests() && (self.input.has_unparsed || !self.input.is_drained))
    }

    /// Returns true if the connection can be closed.
    pub fn is_finished(&self) -> bool {
        self.is_dead || (self.session.is_closing && self.replies.pending() == 0 && self.replies.unsent() == 0)
    }
}

/// The replies that a client has not received yet.
#[derive(Default)]
pub struct ReplyQueue {
    /// The encoded replies.
    output: BytesMut,
    /// The greatest length of `output` since it was empty. Sending a part of it frees nothing.
    peak: usize,
    /// The size of the replies in `pending`, in bytes.
    ready: usize,
    /// The memory of the client's jobs in the engine, in bytes.
    running: usize,
    /// True if all clients hold over half of their memory limit. This one then runs one request at a time.
    is_memory_short: bool,
    /// The requests whose replies are not encoded yet.
    pending: VecDeque<ReplySlot>,
    /// The number of the first pending request.
    first: u64,
    /// The number of pending requests that may be answered with a value.
    reads: usize,
    /// The length of the longest recent reply to a read, in bytes. It decays by a quarter with each shorter one.
    recent_length: usize,
    was_full: bool,
}

/// The place for the reply to one request.
struct ReplySlot {
    protocol: Protocol,
    /// False if `CLIENT REPLY` suppresses the reply.
    is_wanted: bool,
    is_read: bool,
    reply: Option<Resp>,
}

impl ReplyQueue {
    /// Notes that the newest request may be answered with a value.
    pub fn expect_value(&mut self) {
        if let Some(slot) = self.pending.back_mut() {
            slot.is_read = true;
            self.reads += 1;
        }
    }

    /// Returns the number of requests whose replies are not encoded yet.
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Returns the length of the encoded replies, in bytes.
    pub fn unsent(&self) -> usize {
        self.output.len()
    }

    /// Returns true if the output is full now, and was not at the last call.
    pub fn has_filled_up(&mut self) -> bool {
        let is_full = self.unsent() >= MAX_UNSENT;
        let was_full = std::mem::replace(&mut self.was_full, is_full);
        is_full && !was_full
    }

    fn has_room(&self) -> bool {
        let max_reads = (MAX_UNSENT / self.recent_length.max(1)).clamp(MIN_READS, MAX_READS);
        let max_pending = if self.is_memory_short { 1 } else { MAX_PENDING };
        let has_bytes = self.unsent() + self.ready < MAX_UNSENT && self.running < MAX_RUNNING;
        has_bytes && self.pending() < max_pending && self.reads < max_reads
    }

    /// Encodes the replies that are next in order. It stops when the output is full, so values are copied only when needed.
    fn encode_ready(&mut self) {
        while self.unsent() < MAX_UNSENT
            && let Some(ReplySlot { protocol, is_wanted, is_read, reply: Some(reply) }) = self.pending.front()
        {
            let before = self.output.len();
            if *is_wanted {
                reply.encode(*protocol, &mut self.output);
            }
            self.ready -= reply.size();
            self.peak = self.peak.max(self.output.len());
            if *is_read {
                self.reads -= 1;
                let length = self.output.len() - before;
                let decayed = self.recent_length - self.recent_length / 4;
                self.recent_length = length.max(decayed);
            }
            self.pending.pop_front();
            self.first += 1;
        }
    }
}

/// The most bytes of unsent replies. Beyond them nothing is encoded for the client or read from it.
const MAX_UNSENT: usize = 4 << 20;
/// The most bytes of a client's requests in the engine. Beyond them nothing is read from it.
const MAX_RUNNING: usize = 4 << 20;
/// A client that holds no more bytes than this is never evicted, so an operator can always ask what is going on.
const NEVER_EVICTED: usize = 16 << 10;
/// The most requests of one client that wait for their replies.
const MAX_PENDING: usize = 10_000;
/// The number of reads that a client may always have in flight.
const MIN_READS: usize = 4;
/// The most reads that a client has in flight. If each returns 1 MiB, they take half of the memory for clients.
const MAX_READS: usize = 128;
/// The length that is assumed for a client's first reply to a read, in bytes.
const FIRST_LENGTH: usize = 1 << 20;
/// An output buffer that has held more bytes than this is freed when it is empty.
const MAX_RETAINED: usize = 64 << 10;
const EVICTED: &[u8] =
    b"-OOM client buffers exceed 256 MiB, so the largest client is disconnected; send less at once\r\n";
const REPLY_TOO_LARGE: &str = "ERR the command has run, but its reply exceeds 64 MiB; ask for less at once";
