//! A plain connection to one server. The cluster clients of other crates retry unseen, which would spoil a history.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};

use redis_protocol::resp2::decode::decode;
pub use redis_protocol::resp2::types::OwnedFrame as Reply;

use crate::api::Error;
use crate::engine::adapter::{Access, Endpoint, Socket, denied, describe, refused, unconfirmed, unreachable};

/// A connection with one command at a time. After an error of [`Connection::send`] it must not be used again.
pub struct Connection {
    pub node: Endpoint,
    stream: Box<dyn Socket>,
}

impl Connection {
    /// Connects, and logs in if there is a password.
    pub fn open(node: &Endpoint, access: &Access) -> Result<Connection, Error> {
        let stream = connect(&node.address, access).map_err(|failure| unreachable(node, describe(&failure)))?;
        let mut connection = Connection { node: node.clone(), stream };
        if let Some(password) = &access.password {
            let login = ["AUTH", access.user.as_deref().unwrap_or("default"), password];
            // The reply is not shown, because a server that lacks the command repeats its arguments.
            if let Reply::Error(_) = connection.send(&login, false)? {
                return Err(denied(node, "it does not accept the user or the password"));
            }
        }
        Ok(connection)
    }

    /// Returns false if the server has closed the connection. A write that was sent on it would be indeterminate.
    pub fn is_open(&self) -> bool {
        let tcp = self.stream.tcp();
        let peeked = tcp.set_nonblocking(true).and_then(|()| tcp.peek(&mut [0]));
        let is_idle = peeked.is_err_and(|failure| failure.kind() == ErrorKind::WouldBlock);
        tcp.set_nonblocking(false).is_ok() && is_idle
    }

    /// Sends a command, and returns any reply.
    pub fn send(&mut self, words: &[impl AsRef<[u8]>], is_write: bool) -> Result<Reply, Error> {
        self.exchange(words).map_err(|failure| unconfirmed(&self.node, describe(&failure), is_write))
    }

    /// Sends a command that writes no key. An error reply becomes an error.
    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Reply, Error> {
        match self.send(words, false)? {
            Reply::Error(why) => Err(self.refusal(&why)),
            reply => Ok(reply),
        }
    }

    /// Like [`Connection::ask`], for a command that is answered with a text.
    pub fn text(&mut self, words: &[&str]) -> Result<String, Error> {
        match self.ask(words)? {
            Reply::BulkString(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
            _ => Err(refused(&self.node, UNEXPECTED)),
        }
    }

    /// Returns the error for an error reply. The server has not run the command.
    pub fn refusal(&self, why: &str) -> Error {
        if why.starts_with("NOAUTH") || why.starts_with("NOPERM") {
            denied(&self.node, why)
        } else {
            refused(&self.node, why)
        }
    }

    fn exchange(&mut self, words: &[impl AsRef<[u8]>]) -> io::Result<Reply> {
        let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
        for word in words.iter().map(AsRef::as_ref) {
            write!(bytes, "${}\r\n", word.len())?;
            bytes.extend_from_slice(word);
            bytes.extend_from_slice(b"\r\n");
        }
        self.stream.write_all(&bytes)?;
        self.stream.flush()?;

        bytes.clear();
        let mut chunk = [0; 16 << 10];
        while bytes.len() <= MAX_REPLY_BYTES {
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(length) => bytes.extend_from_slice(&chunk[..length]),
                // A socket with a timeout reports every signal, such as that of a resized window.
                Err(failure) if failure.kind() == ErrorKind::Interrupted => continue,
                Err(failure) => return Err(failure),
            }
            if let Some((reply, _)) = decode(&bytes).map_err(|_| io::Error::other(UNEXPECTED))? {
                return Ok(reply);
            }
        }
        Err(io::Error::other("the reply is too large"))
    }
}

/// Connects to the first of a host's addresses that accepts.
fn connect(address: &str, access: &Access) -> io::Result<Box<dyn Socket>> {
    let mut result = Err(io::Error::other("the host has no address"));
    for address in address.to_socket_addrs()? {
        result = result.or_else(|_| TcpStream::connect_timeout(&address, access.timeout()));
    }
    let stream = result?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(access.timeout()))?;
    stream.set_write_timeout(Some(access.timeout()))?;
    #[cfg(feature = "tls")]
    if access.uses_tls {
        return crate::engine::tls::secure(stream, address);
    }
    Ok(Box::new(stream))
}

pub const UNEXPECTED: &str = "the reply is not one of Valkey or Redis";
/// The limit of a reply: room for the largest value, or for a page of keys.
const MAX_REPLY_BYTES: usize = 64 << 20;
