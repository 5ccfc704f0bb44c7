//! A plain connection to one server. Other crates' cluster clients retry silently, which would
//! invalidate a history.
//!
//! The plain connection of the `redis` crate would replace about 60 lines here, and add 30 crates
//! to the build.

use std::io::{self, ErrorKind, Read, Write};
use std::mem;
use std::net::{TcpStream, ToSocketAddrs};

use redis_protocol::resp2::decode::decode;
pub use redis_protocol::resp2::types::OwnedFrame as Reply;

use kvsim_core::types::CacheMode;
use kvsim_sim::api::{Error, ErrorCode};

use super::rejection::Rejection;
use crate::engine::adapter::{
    Access, Endpoint, Socket, denied, describe, error, full, refused, unavailable, unconfirmed,
    unexplained, unproven, unreachable, with_hint,
};

/// A connection. After an error of [`Connection::send`] or [`Connection::pipeline`] it must not be
/// used again.
pub struct Connection {
    pub node: Endpoint,
    stream: Box<dyn Socket>,
    /// True after `CLIENT NO-TOUCH ON`.
    is_peeking: bool,
    /// True once the server has accepted a `WAIT`.
    pub may_wait: bool,
    /// True once the server has refused a transaction of reads.
    pub lacks_transactions: bool,
}

impl Connection {
    /// Connects, logs in if there is a password, and selects the database.
    ///
    /// An address that the user has named is trusted. If the store has only advertised it, another
    /// server may listen there, so the server must report the node's id.
    pub fn open(node: &Endpoint, access: &Access) -> Result<Connection, Error> {
        let stream = connect(&node.address, access)
            .map_err(|failure| unreachable(node, describe(&failure)))?;
        let mut connection = Connection {
            node: node.clone(),
            stream,
            is_peeking: false,
            may_wait: false,
            lacks_transactions: false,
        };

        // Verify the id before sending the password, unless the server reveals it only after login.
        let is_verified = node.is_named || connection.verify_id()?;
        if let Some(password) = &access.password {
            let login = ["AUTH", access.user.as_deref().unwrap_or("default"), password];
            if let Reply::Error(why) = connection.send(&login, NOT_A_WRITE)? {
                return Err(match Rejection::parse(&why) {
                    _ if !is_verified => unproven(node),
                    Rejection::Other => connection.refusal(&why),
                    // The reply is not shown, because a server that lacks AUTH repeats its
                    // arguments, including the password.
                    _ => denied(node, "it does not accept the user or the password"),
                });
            }
        }
        if !is_verified && !connection.verify_id()? {
            return Err(unproven(node));
        }

        if access.database != 0 {
            connection.select(access.database)?;
        }
        Ok(connection)
    }

    /// Switches to another database.
    fn select(&mut self, database: u32) -> Result<(), Error> {
        match self.send(&["SELECT", &database.to_string()], NOT_A_WRITE)? {
            Reply::Error(why) if Rejection::parse(&why) == Rejection::Generic => {
                let message = format!("{} has no database {database}: {why}", self.node.name);
                let hint = "correct or omit the number at the end of the URL";
                Err(error(ErrorCode::Usage, message, hint))
            }
            Reply::Error(why) => Err(self.refusal(&why)),
            _ => Ok(()),
        }
    }

    /// Returns true if the server has the expected id, or false if it reports none. Fails on a
    /// different id.
    fn verify_id(&mut self) -> Result<bool, Error> {
        match self.reported_id()? {
            Some(id) if self.node.id.as_ref() == Some(&id) => Ok(true),
            None => Ok(false),
            Some(_) => Err(unproven(&self.node)),
        }
    }

    /// Returns the server's id, or `None` if it does not reveal one.
    fn reported_id(&mut self) -> Result<Option<String>, Error> {
        // Cluster clients always have permission for CLUSTER NODES, but may lack it for CLUSTER
        // MYID.
        if let Some(nodes) = into_text(self.send(&["CLUSTER", "NODES"], NOT_A_WRITE)?) {
            for line in nodes.lines() {
                let words: Vec<&str> = line.split(' ').collect();
                if let [id, _address, flags, ..] = words[..]
                    && has_flag(flags, "myself")
                {
                    return Ok(Some(id.to_owned()));
                }
            }
            return Ok(None);
        }

        // Only a server outside a cluster is known by its replication id.
        let Some(info) = into_text(self.send(&["INFO"], NOT_A_WRITE)?) else { return Ok(None) };
        if field(&info, "cluster_enabled") == Some("1") {
            return Ok(None);
        }
        Ok(field(&info, "role").and_then(|role| replication_id(&info, role)))
    }

    /// Makes the next commands leave the eviction order of their keys alone, or update it again.
    /// Servers before Redis 7.2 cannot do that, and a user may lack the permission.
    pub fn set_cache_mode(&mut self, mode: CacheMode) -> Result<(), Error> {
        let is_peeking = mode == CacheMode::Peek;
        if mem::replace(&mut self.is_peeking, is_peeking) != is_peeking {
            self.send(&["CLIENT", "NO-TOUCH", if is_peeking { "ON" } else { "OFF" }], NOT_A_WRITE)?;
        }
        Ok(())
    }

    /// Returns false if the server has closed the connection. Checking first avoids sending a write
    /// that would get no reply, and so would count as indeterminate.
    pub fn is_open(&self) -> bool {
        // An open, idle connection has nothing to read, so a non-blocking peek would block.
        let tcp = self.stream.tcp();
        let peeked = tcp.set_nonblocking(true).and_then(|()| tcp.peek(&mut [0]));
        let is_idle = peeked.is_err_and(|failure| failure.kind() == ErrorKind::WouldBlock);
        tcp.set_nonblocking(false).is_ok() && is_idle
    }

    /// Sends a command and returns its reply, even an error reply. If no reply arrives and the
    /// command `is_write`, the error says that it may have taken effect.
    pub fn send(&mut self, words: &[impl AsRef<[u8]>], is_write: bool) -> Result<Reply, Error> {
        let mut replies = Vec::new();
        self.pipeline(&[words], is_write, &mut replies)?;
        replies.pop().ok_or_else(|| unexplained(&self.node, UNEXPECTED, is_write))
    }

    /// Sends all `commands` before waiting for a reply. On error, `replies` keeps the replies
    /// received so far.
    pub fn pipeline<W: AsRef<[u8]>>(
        &mut self,
        commands: &[impl AsRef<[W]>],
        is_write: bool,
        replies: &mut Vec<Reply>,
    ) -> Result<(), Error> {
        let result = self.exchange(commands, replies);
        // This reply is to the connection itself, and no command has run.
        if let [Reply::Error(why)] = &replies[..]
            && Rejection::parse(why) == Rejection::TooManyClients
        {
            return Err(self.refusal(why));
        }
        result.map_err(|failure| match failure.kind() {
            ErrorKind::FileTooLarge if !is_write => too_large(),
            ErrorKind::FileTooLarge | ErrorKind::InvalidData => {
                unexplained(&self.node, failure, is_write)
            }
            _ => unconfirmed(&self.node, describe(&failure), is_write),
        })
    }

    /// Sends a command that writes no key. An error reply becomes an error.
    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Reply, Error> {
        match self.send(words, NOT_A_WRITE)? {
            Reply::Error(why) => Err(self.refusal(&why)),
            reply => Ok(reply),
        }
    }

    /// Like [`Connection::ask`], for a command with a text reply.
    pub fn text(&mut self, words: &[&str]) -> Result<String, Error> {
        self.text_if_allowed(words)?.ok_or_else(|| self.forbidden(&words.join(" ")))
    }

    /// Returns the error for a `command` that the user may not run, or that the server lacks.
    pub fn forbidden(&self, command: &str) -> Error {
        let error = denied(&self.node, format!("it does not allow `{command}`"));
        with_hint(&error, format!("grant the user `+{}`", command.replace(' ', "|").to_lowercase()))
    }

    /// Like [`Connection::ask`], but returns `None` if the user may not run the command, or the
    /// server lacks it.
    pub fn ask_if_allowed(&mut self, words: &[&str]) -> Result<Option<Reply>, Error> {
        match self.send(words, NOT_A_WRITE)? {
            Reply::Error(why) if Rejection::parse(&why).is_forbidden() => Ok(None),
            Reply::Error(why) => Err(self.refusal(&why)),
            reply => Ok(Some(reply)),
        }
    }

    /// Like [`Connection::ask_if_allowed`], for a command with a text reply.
    pub fn text_if_allowed(&mut self, words: &[&str]) -> Result<Option<String>, Error> {
        match self.ask_if_allowed(words)? {
            Some(Reply::BulkString(text)) => Ok(Some(String::from_utf8_lossy(&text).into_owned())),
            Some(_) => Err(refused(&self.node, UNEXPECTED)),
            None => Ok(None),
        }
    }

    /// Returns the error for an error reply. The server has not run the command.
    pub fn refusal(&self, why: &str) -> Error {
        let node = &self.node;
        let is_indeterminate = false;
        match Rejection::parse(why) {
            Rejection::NotLoggedIn => denied(node, why),
            Rejection::NotPermitted => with_hint(
                &denied(node, why),
                "grant the user that, or log in as another with `KVSIM_USER` and `KVSIM_PASSWORD`",
            ),
            Rejection::ReadOnly => with_hint(&refused(node, why), "send writes to its primary"),
            Rejection::WrongType => with_hint(
                &refused(node, why),
                "the key holds a list, a hash or the like, so use the store's own client",
            ),
            Rejection::ClusterDown | Rejection::TooFewReplicas => unavailable(node, why),
            Rejection::PrimaryDown => with_hint(&refused(node, why), "bring its primary back"),
            Rejection::OutOfMemory => full(node, why, is_indeterminate),
            Rejection::TooManyClients => with_hint(
                &full(node, why, is_indeterminate),
                "close other connections, or raise its `maxclients`",
            ),
            Rejection::Overflow => error(
                ErrorCode::NotANumber,
                "the sum would overflow a 64-bit integer; nothing was changed",
                "add a smaller number, or `put` a new value",
            ),
            _ => refused(node, why),
        }
    }

    /// Writes `commands` as RESP arrays, and reads until each has its reply.
    fn exchange<W: AsRef<[u8]>>(
        &mut self,
        commands: &[impl AsRef<[W]>],
        replies: &mut Vec<Reply>,
    ) -> io::Result<()> {
        let mut bytes = Vec::new();
        for words in commands.iter().map(AsRef::as_ref) {
            write!(bytes, "*{}\r\n", words.len())?;
            for word in words.iter().map(AsRef::as_ref) {
                write!(bytes, "${}\r\n", word.len())?;
                bytes.extend_from_slice(word);
                bytes.extend_from_slice(b"\r\n");
            }
        }
        self.stream.write_all(&bytes)?;
        self.stream.flush()?;

        bytes.clear();
        let mut chunk = [0; 16 << 10];
        while bytes.len() <= MAX_REPLY_BYTES {
            match self.stream.read(&mut chunk) {
                Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
                Ok(length) => bytes.extend_from_slice(&chunk[..length]),
                // With a read timeout, any handled signal interrupts the read, even SIGWINCH.
                Err(failure) if failure.kind() == ErrorKind::Interrupted => continue,
                Err(failure) => return Err(failure),
            }
            while let Some((reply, length)) =
                decode(&bytes).map_err(|_| io::Error::new(ErrorKind::InvalidData, UNEXPECTED))?
            {
                replies.push(reply);
                if replies.len() >= commands.len() {
                    return Ok(());
                }
                bytes.drain(..length);
            }
        }
        Err(io::Error::new(ErrorKind::FileTooLarge, "the response is too large"))
    }
}

/// Returns the error for a read whose value is beyond [`MAX_VALUE_BYTES`].
pub fn too_large() -> Error {
    let message = format!("the value is too large: kvsim reads {} MiB", MAX_VALUE_BYTES >> 20);
    error(ErrorCode::TooLarge, message, "use the store's own client")
}

/// Returns the text of a reply, or `None` for an error or any other reply.
fn into_text(reply: Reply) -> Option<String> {
    let Reply::BulkString(bytes) = reply else { return None };
    String::from_utf8(bytes).ok()
}

/// Returns the value of a line `name:value` in a reply to `INFO`.
pub fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

/// Returns true if the `flags` of a line of `CLUSTER NODES`, such as `myself,master`, have `flag`.
pub fn has_flag(flags: &str, flag: &str) -> bool {
    flags.split(',').any(|it| it == flag)
}

/// Returns the id of the non-cluster server with `role` in the replication group that `info`
/// describes.
///
/// Replicas inherit their primary's replication id, so the role is needed to tell them apart.
pub fn replication_id(info: &str, role: &str) -> Option<String> {
    Some(format!("{role} of {}", field(info, "master_replid")?))
}

/// Connects to the first of a host's addresses that accepts.
fn connect(address: &str, access: &Access) -> io::Result<Box<dyn Socket>> {
    let mut result = Err(io::Error::other("the host has no address"));
    for address in address.to_socket_addrs()? {
        result = TcpStream::connect_timeout(&address, access.timeout());
        if result.is_ok() {
            break;
        }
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

pub const UNEXPECTED: &str = "not a valid Valkey or Redis response";
/// The `is_write` argument for a command that writes no key.
const NOT_A_WRITE: bool = false;
/// The largest value that kvsim reads. The server allows 512 MB, and keeps a copy while it replies.
pub const MAX_VALUE_BYTES: usize = 64 << 20;
/// Enough for that value with its framing, or for a page of keys.
const MAX_REPLY_BYTES: usize = MAX_VALUE_BYTES + 1024;
