//! One kept connection to another node's endpoint, over which batches are posted one after the other.
//!
//! # Why not the client that asks other things
//! A batch goes out in one write and its answer comes in one read, mostly. `ureq` writes the head apart from the body, which
//! wakes the peer twice, and sets its times anew and looks whether the connection is still there, ten system calls in all.
//!
//! # Caveats
//! Of an answer only the status is understood. After any other than 204 the connection is let go, and the next batch has a new one.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use super::super::http::Identity;

/// Who brings batches to one peer.
#[derive(Debug)]
pub(super) struct PeerConnection {
    address: String,
    /// The header fields that name whom it is for.
    identity: String,
    /// For the connection, for each write and for each read.
    patience: Duration,
    connection: Option<TcpStream>,
    /// The request that is under way; kept for its room.
    request: Vec<u8>,
}

impl PeerConnection {
    /// To `node`, which listens at `address`. There is no connection yet.
    pub(super) fn new(address: &str, node: Identity, patience: Duration) -> PeerConnection {
        let fields = node.headers().into_iter();
        let identity = fields.map(|(name, value)| format!("{name}: {}\r\n", value.as_bytes().escape_ascii())).collect();
        PeerConnection { address: address.to_owned(), identity, patience, connection: None, request: Vec::new() }
    }

    /// Brings a batch, and waits for the peer's answer, an HTTP status: 204 if it has taken it. An error leaves it open whether
    /// it has.
    pub(super) fn post(&mut self, batch: &[u8]) -> io::Result<u16> {
        let PeerConnection { address, identity, .. } = self;
        let length = batch.len();
        self.request.clear();
        write!(
            self.request,
            "POST {FRAMES_PATH} HTTP/1.1\r\nHost: {address}\r\n{identity}Content-Length: {length}\r\n\r\n"
        )?;
        self.request.extend_from_slice(batch);
        if let Some(kept) = self.connection.take() {
            match self.exchange(kept) {
                // Closed by the peer since the last batch, which shows only now. Frames that come twice do no harm.
                Err(error) if CLOSED.contains(&error.kind()) => {}
                ended => return ended,
            }
        }
        let connection = self.connect()?;
        self.exchange(connection)
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let address = self.address.to_socket_addrs()?.next().ok_or(ErrorKind::AddrNotAvailable)?;
        let connection = TcpStream::connect_timeout(&address, self.patience)?;
        connection.set_nodelay(true)?;
        connection.set_write_timeout(Some(self.patience))?;
        connection.set_read_timeout(Some(self.patience))?;
        Ok(connection)
    }

    /// Sends the request, and hears the answer. The connection is kept where it is known to be free again.
    fn exchange(&mut self, mut connection: TcpStream) -> io::Result<u16> {
        connection.write_all(&self.request)?;
        let mut answer = Vec::new();
        let mut part = [0; LONGEST_ANSWER];
        while !answer.ends_with(b"\r\n\r\n") {
            let count = connection.read(&mut part)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            answer.extend_from_slice(part.get(..count).unwrap_or_default());
            let status = answer.get(VERSION.len()..VERSION.len() + 3).and_then(|status| str::from_utf8(status).ok());
            match status.map(str::parse) {
                Some(Ok(TAKEN)) if answer.len() <= LONGEST_ANSWER => {}
                Some(Ok(status)) => return Ok(status),
                Some(Err(_)) => return Err(ErrorKind::InvalidData.into()),
                None => {}
            }
        }
        self.connection = Some(connection);
        Ok(TAKEN)
    }
}

/// Where frames are posted.
const FRAMES_PATH: &str = "/peer/frames";
/// What stands before the status of an answer.
const VERSION: &[u8] = b"HTTP/1.1 ";
/// The status of the answer to a batch that was taken. It has no body.
pub(super) const TAKEN: u16 = 204;
/// The most bytes of an answer that are waited for.
const LONGEST_ANSWER: usize = 512;
/// What a connection says that the other side has closed.
const CLOSED: [ErrorKind; 4] =
    [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset, ErrorKind::ConnectionAborted, ErrorKind::BrokenPipe];

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;
    use crate::types::NodeId;

    const NODE: Identity = Identity { cluster: 0xc1, node: Some(NodeId(3)) };
    const PATIENCE: Duration = Duration::from_secs(60);
    const ANSWER: &[u8] = b"HTTP/1.1 204 No Content\r\ndate: now\r\n\r\n";

    fn listener() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        (listener, address)
    }

    /// The next request on a connection, whose body has so many bytes: head and body.
    fn request(connection: &mut TcpStream, body: usize) -> (String, Vec<u8>) {
        let (mut head, mut byte) = (Vec::new(), [0]);
        while !head.ends_with(b"\r\n\r\n") {
            connection.read_exact(&mut byte).unwrap();
            head.push(byte[0]);
        }
        let mut bytes = vec![0; body];
        connection.read_exact(&mut bytes).unwrap();
        (String::from_utf8(head).unwrap(), bytes)
    }

    #[test]
    fn batches_go_whole_over_one_connection() {
        let (listener, address) = listener();
        let peer = thread::spawn(move || {
            let (mut connection, _) = listener.accept().unwrap();
            let requests = [3, 100_000].map(|body| {
                let request = request(&mut connection, body);
                // In parts, as it may come.
                ANSWER.chunks(7).for_each(|part| connection.write_all(part).unwrap());
                request
            });
            requests.map(|(head, body)| (head, body.len()))
        });
        let mut courier = PeerConnection::new(&address, NODE, PATIENCE);
        courier.post(b"one").unwrap();
        courier.post(&[7; 100_000]).unwrap();
        let [(first, _), (second, _)] = peer.join().unwrap();
        let head = |length| {
            format!(
                "POST /peer/frames HTTP/1.1\r\nHost: {address}\r\nkvsim-cluster: 00000000000000c1\r\nkvsim-node: 3\r\nContent-Length: {length}\r\n\r\n"
            )
        };
        assert_eq!((first, second), (head(3), head(100_000)));
    }

    #[test]
    fn a_connection_that_was_closed_or_answered_otherwise_is_replaced() {
        let (listener, address) = listener();
        let peer = thread::spawn(move || {
            let refusal: &[u8] = b"HTTP/1.1 400 Bad Request\r\ncontent-length: 2\r\n\r\nno";
            // The first is answered and closed, the second refused.
            [ANSWER, refusal, ANSWER].map(|answer| {
                let (mut connection, _) = listener.accept().unwrap();
                let (_, body) = request(&mut connection, 1);
                connection.write_all(answer).unwrap();
                body
            })
        });
        let mut courier = PeerConnection::new(&address, NODE, PATIENCE);
        assert_eq!([b"1", b"2", b"3"].map(|batch| courier.post(batch).unwrap()), [204, 400, 204]);
        assert_eq!(peer.join().unwrap(), [b"1", b"2", b"3"]);
        assert!(courier.post(b"4").is_err(), "nobody listens any more");
    }

    #[test]
    fn a_peer_that_does_not_answer_is_given_up() {
        let (listener, address) = listener();
        let mut courier = PeerConnection::new(&address, NODE, Duration::from_millis(50));
        let error = courier.post(b"1").unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
        drop(listener);
    }
}
