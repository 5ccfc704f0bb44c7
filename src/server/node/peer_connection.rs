//! A persistent connection to another node's HTTP server, over which batches of frames are posted one after the other.
//!
//! A batch goes out in one write, and its answer mostly comes in one read. `ureq` would need ten system calls: it
//! writes the head apart from the body, which wakes the peer twice, sets its timeouts anew and probes the connection. Even over a
//! socket that avoids these calls it took about twice the processor time for a small batch. All other requests use `ureq`.
//!
//! Only the status of an answer is read. After any other than 204 the next batch gets a new connection.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::Duration;

use crate::remote::Identity;

pub struct PeerConnection {
    address: String,
    /// The head of every request, up to the length of its body.
    head: String,
    /// The limit for connecting, for each write and for each read.
    timeout: Duration,
    stream: Option<TcpStream>,
    /// The request that is being sent. The buffer is reused.
    request: Vec<u8>,
}

impl PeerConnection {
    /// Prepares a connection to `node` at `address`. The first batch opens it.
    pub fn new(address: &str, node: Identity, timeout: Duration) -> PeerConnection {
        let mut headers = String::new();
        for (name, value) in node.headers() {
            headers += &format!("{name}: {}\r\n", value.as_bytes().escape_ascii());
        }
        let head = format!("POST /peer/frames HTTP/1.1\r\nHost: {address}\r\n{headers}Content-Length: ");
        PeerConnection { address: address.to_owned(), head, timeout, stream: None, request: Vec::new() }
    }

    /// Posts a batch, and returns the HTTP status of the answer. After an error the peer may or may not have the batch.
    pub fn post(&mut self, batch: &[u8]) -> io::Result<u16> {
        self.request.clear();
        write!(self.request, "{}{}\r\n\r\n", self.head, batch.len())?;
        self.request.extend_from_slice(batch);

        if let Some(stream) = self.stream.take() {
            match self.exchange(stream) {
                // The peer has closed the connection since the last batch. Frames that arrive twice do no harm.
                Err(error) if CLOSED.contains(&error.kind()) => {}
                result => return result,
            }
        }

        let address = self.address.to_socket_addrs()?.next().ok_or(ErrorKind::AddrNotAvailable)?;
        let stream = TcpStream::connect_timeout(&address, self.timeout)?;
        stream.set_nodelay(true)?;
        stream.set_write_timeout(Some(self.timeout))?;
        stream.set_read_timeout(Some(self.timeout))?;
        self.exchange(stream)
    }

    /// Sends the request and reads the answer. Keeps the stream only if the whole answer was read.
    fn exchange(&mut self, mut stream: TcpStream) -> io::Result<u16> {
        stream.write_all(&self.request)?;

        let mut answer = Vec::new();
        let mut part = [0; MAX_ANSWER_BYTES];
        while !answer.ends_with(b"\r\n\r\n") {
            let count = stream.read(&mut part)?;
            if count == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            answer.extend_from_slice(&part[..count]);

            // The status follows `HTTP/1.1 `.
            let Some(status) = answer.get(9..12).and_then(|status| str::from_utf8(status).ok()) else { continue };
            match status.parse::<u16>() {
                Ok(ACCEPTED) if answer.len() <= MAX_ANSWER_BYTES => {}
                // The rest of this answer stays unread, so the stream cannot be used again.
                status => return status.map_err(|_| ErrorKind::InvalidData.into()),
            }
        }
        self.stream = Some(stream);
        Ok(ACCEPTED)
    }
}

/// The status for a batch that was accepted. That answer has no body.
pub const ACCEPTED: u16 = 204;
const MAX_ANSWER_BYTES: usize = 512;
/// The errors of a connection that the other side has closed.
const CLOSED: [ErrorKind; 4] =
    [ErrorKind::UnexpectedEof, ErrorKind::ConnectionReset, ErrorKind::ConnectionAborted, ErrorKind::BrokenPipe];

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread;

    use super::*;
    use crate::types::NodeId;

    const NODE: Identity = Identity { cluster: 0xc1, node: Some(NodeId(3)) };
    const TIMEOUT: Duration = Duration::from_secs(60);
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
    fn batches_reuse_one_connection() {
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
        let mut client = PeerConnection::new(&address, NODE, TIMEOUT);
        client.post(b"one").unwrap();
        client.post(&[7; 100_000]).unwrap();
        let [(first, _), (second, _)] = peer.join().unwrap();
        let head = |length| {
            format!(
                "POST /peer/frames HTTP/1.1\r\nHost: {address}\r\nkvsim-cluster: 00000000000000c1\r\nkvsim-node: 3\r\nContent-Length: {length}\r\n\r\n"
            )
        };
        assert_eq!((first, second), (head(3), head(100_000)));
    }

    #[test]
    fn reconnects_after_close_or_error_status() {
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
        let mut client = PeerConnection::new(&address, NODE, TIMEOUT);
        assert_eq!([b"1", b"2", b"3"].map(|batch| client.post(batch).unwrap()), [204, 400, 204]);
        assert_eq!(peer.join().unwrap(), [b"1", b"2", b"3"]);
        assert!(client.post(b"4").is_err(), "nobody listens any more");
    }

    #[test]
    fn silent_peer_times_out() {
        let (listener, address) = listener();
        let mut client = PeerConnection::new(&address, NODE, Duration::from_millis(50));
        let error = client.post(b"1").unwrap_err();
        assert!(matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut), "{error}");
        drop(listener);
    }
}
