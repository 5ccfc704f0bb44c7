//! Keeps the other users of this machine away from a node, and from the proxies of `--engine`.
//!
//! A port on loopback is open to every user. So a server asks the operating system who owns the
//! other end of each connection, as PostgreSQL's peer and ident methods do. The owner's programs
//! then need no password.
//!
//! Caveats: only Linux can tell, and not in every sandbox. A program of the owner or of root that
//! relays connections, such as a reverse proxy, lets in whoever may use it.
//!
//! Tests: `users/linux.rs`, and `tests/integration/processes/other_users.rs` as a second user.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(all(test, target_os = "linux"))]
#[path = "../tests/integration/skipped.rs"]
mod skipped;

use std::io;
use std::net::{SocketAddr, SocketAddrV4};
use std::sync::Arc;

use tokio::net::TcpStream;

#[cfg(target_os = "linux")]
use self::linux::SocketTable;

/// The users that a server deals with.
#[derive(Clone, Debug)]
pub enum Users {
    /// All, by `--allow-other-users`.
    All,
    /// All, because this system cannot tell them apart.
    Unknown,
    /// Only those with these ids: the server's own, and root.
    Only { uids: [u32; 2], sockets: Arc<SocketTable> },
}

/// The owner of a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Listener {
    Admitted,
    Stranger,
    /// Nobody listens there any more.
    Gone,
}

impl Users {
    /// Returns the users of a server of this process.
    ///
    /// # Errors
    /// The process lacks the ports, descriptors or memory to find out whether the system can tell.
    /// Another user could bring that about, so it must not open the server to everybody.
    pub fn new(allows_others: bool) -> io::Result<Users> {
        if allows_others {
            return Ok(Users::All);
        }
        Ok(match SocketTable::open()? {
            Some((sockets, own)) => Users::Only { uids: [own, ROOT], sockets: Arc::new(sockets) },
            None => Users::Unknown,
        })
    }

    /// Returns what a server says when it starts, if it is open to users that it should refuse.
    pub fn warning(&self) -> Option<&'static str> {
        let Users::Unknown = self else { return None };
        Some("this system cannot tell who connects, so all its users can read and change the keys")
    }

    /// Returns true if the server may serve this connection, which it has accepted from `remote`.
    pub fn admits(&self, connection: &TcpStream, remote: SocketAddr) -> bool {
        let Users::Only { uids, sockets } = self else { return true };
        let Ok(local) = connection.local_addr() else { return false };
        let is_admitted = sockets.client_uid(remote, local).is_some_and(|uid| uids.contains(&uid));
        // What a stranger has sent can still be read after a reset, but the port of that connection
        // may be the owner's by now. So the lookup counts only if no reset came before it.
        is_admitted && connection.peer_addr().is_ok()
    }

    /// Returns who listens at `address`.
    pub fn listener(&self, address: SocketAddr) -> Listener {
        let Users::Only { uids, sockets } = self else { return Listener::Admitted };
        match sockets.listener_uid(address) {
            Some(uid) if uids.contains(&uid) => Listener::Admitted,
            Some(_) => Listener::Stranger,
            None => Listener::Gone,
        }
    }

    /// Returns users that do not include this process, so that a test is a stranger even as root.
    #[cfg(all(test, target_os = "linux"))]
    pub fn others() -> Option<Users> {
        let (sockets, _) = SocketTable::for_test()?;
        Some(Users::Only { uids: [u32::MAX; 2], sockets: Arc::new(sockets) })
    }
}

/// Returns those of `addresses` at which a user other than this one and root is known to listen.
pub fn of_strangers<'a>(addresses: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let Ok(users) = Users::new(false) else { return Vec::new() };
    let is_strangers = |address: &&str| match address.parse::<SocketAddrV4>() {
        Ok(address) if address.ip().is_loopback() => {
            users.listener(address.into()) == Listener::Stranger
        }
        _ => false,
    };
    addresses.into_iter().filter(is_strangers).collect()
}

/// Other systems have no table that a process may ask.
#[cfg(not(target_os = "linux"))]
#[derive(Debug)]
pub enum SocketTable {}

#[cfg(not(target_os = "linux"))]
impl SocketTable {
    fn open() -> io::Result<Option<(SocketTable, u32)>> {
        Ok(None)
    }

    fn client_uid(&self, _client: SocketAddr, _server: SocketAddr) -> Option<u32> {
        match *self {}
    }

    fn listener_uid(&self, _address: SocketAddr) -> Option<u32> {
        match *self {}
    }
}

const ROOT: u32 = 0;
