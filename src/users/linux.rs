//! Looks up the owner of one TCP socket by netlink's `sock_diag`; see sock_diag(7). That takes
//! microseconds, whereas `/proc/net/tcp` lists every socket of the machine.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::sync::{Mutex, PoisonError};
use std::{fs, io};

use netlink_packet_core::{NLM_F_REQUEST, NetlinkHeader, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::SockDiagMessage;
use netlink_packet_sock_diag::constants::{AF_INET, IPPROTO_TCP, TCP_LISTEN, TCP_SYN_SENT};
use netlink_packet_sock_diag::inet::{
    ExtensionFlags, InetRequest, InetResponseHeader, SocketId, StateFlags,
};
use rustix::io::Errno;
use rustix::net::netlink::{SOCK_DIAG, SocketAddrNetlink};
use rustix::net::{self, AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType};

/// The kernel's table of sockets.
#[derive(Debug)]
pub struct SocketTable {
    /// The lock keeps a request and its reply together.
    netlink: Mutex<OwnedFd>,
}

impl SocketTable {
    /// Returns the table and the id of this process's user, or `None` if the table does not tell
    /// users apart. A connection of this process to itself shows that.
    pub(super) fn open() -> io::Result<Option<(SocketTable, u32)>> {
        let own_uid = rustix::process::geteuid().as_raw();
        if stands_for_several_users(own_uid) {
            return Ok(None);
        }
        let table = match connect_to_kernel() {
            Ok(netlink) => SocketTable { netlink: Mutex::new(netlink) },
            Err(error @ (Errno::MFILE | Errno::NFILE | Errno::NOBUFS | Errno::NOMEM)) => {
                return Err(error.into());
            }
            Err(_) => return Ok(None),
        };

        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        let client = TcpStream::connect(server.local_addr()?)?;
        if table.client_uid(client.local_addr()?, server.local_addr()?) != Some(own_uid) {
            return Ok(None);
        }
        Ok(Some((table, own_uid)))
    }

    /// Returns the user who has the `client`'s end of a connection to `server` open.
    pub(super) fn client_uid(&self, client: SocketAddr, server: SocketAddr) -> Option<u32> {
        let socket = self.look_up(client, server)?;
        let id = &socket.socket_id;
        // An IPv6 socket reports IPv4 addresses in their mapped form.
        let local = SocketAddr::new(id.source_address.to_canonical(), id.source_port);
        let remote = SocketAddr::new(id.destination_address.to_canonical(), id.destination_port);

        // Without such a connection, the kernel returns a listener on the client's port.
        let is_same = (local, remote) == (client, server);
        // A socket that is still connecting has taken over the port of a closed one.
        let is_connected = socket.state != TCP_SYN_SENT;
        // A closed socket has no inode, and may report root. A half-closed one keeps both.
        let is_open = socket.inode != 0;
        if is_same && is_connected && is_open { Some(socket.uid) } else { None }
    }

    /// Returns the user who listens at `address`.
    pub(super) fn listener_uid(&self, address: SocketAddr) -> Option<u32> {
        let socket = self.look_up(address, (Ipv4Addr::UNSPECIFIED, 0).into())?;
        if socket.state == TCP_LISTEN { Some(socket.uid) } else { None }
    }

    /// Returns the socket that would get a packet from `remote` to `local`, both in IPv4.
    fn look_up(&self, local: SocketAddr, remote: SocketAddr) -> Option<InetResponseHeader> {
        let request = request(local, remote);
        let mut reply = [0; MAX_REPLY_BYTES];
        let netlink = self.netlink.lock().unwrap_or_else(PoisonError::into_inner);
        // The kernel queues its one reply before `send` returns, so nothing blocks.
        net::send(&*netlink, &request, SendFlags::empty()).ok()?;
        let (length, _) = net::recv(&*netlink, &mut reply, RecvFlags::DONTWAIT).ok()?;
        drop(netlink);

        match NetlinkMessage::deserialize(&reply[..length]).ok()?.payload {
            NetlinkPayload::InnerMessage(SockDiagMessage::InetResponse(it)) => Some(it.header),
            _ => None,
        }
    }
}

/// Returns a netlink socket. Since it is connected, no process can send it a false reply.
fn connect_to_kernel() -> Result<OwnedFd, Errno> {
    let (family, flags) = (AddressFamily::NETLINK, SocketFlags::CLOEXEC);
    let netlink = net::socket_with(family, SocketType::DGRAM, flags, Some(SOCK_DIAG))?;
    net::connect(&netlink, &SocketAddrNetlink::new(0, 0))?;
    Ok(netlink)
}

/// Encodes the request for one socket.
fn request(local: SocketAddr, remote: SocketAddr) -> Vec<u8> {
    let socket_id = SocketId {
        source_address: local.ip(),
        source_port: local.port(),
        destination_address: remote.ip(),
        destination_port: remote.port(),
        interface_id: LOOPBACK_INTERFACE,
        cookie: NO_COOKIE,
    };
    let request = InetRequest {
        family: AF_INET,
        protocol: IPPROTO_TCP,
        extensions: ExtensionFlags::empty(),
        states: StateFlags::all(),
        socket_id,
    };
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST;
    let mut message = NetlinkMessage::new(header, SockDiagMessage::InetRequest(request).into());
    message.finalize();

    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    bytes
}

/// Returns true if `uid` is the overflow id, and this user namespace shows other users under it
/// too: those that it does not map.
fn stands_for_several_users(uid: u32) -> bool {
    let overflow_uid = fs::read_to_string("/proc/sys/kernel/overflowuid");
    let overflow_uid = overflow_uid.ok().and_then(|text| text.trim().parse().ok());
    if uid != overflow_uid.unwrap_or(DEFAULT_OVERFLOW_UID) {
        return false;
    }
    // A kernel without user namespaces has no such file.
    fs::read_to_string("/proc/self/uid_map")
        .is_ok_and(|map| !map.split_whitespace().eq(["0", "0", "4294967295"]))
}

/// The index of `lo` in every network namespace. With 0, a lookup would miss a socket that is bound
/// to that interface, as by `curl --interface lo`.
const LOOPBACK_INTERFACE: u32 = 1;
/// `INET_DIAG_NOCOOKIE`: any socket with the addresses will do.
const NO_COOKIE: [u8; 8] = [0xff; 8];
const DEFAULT_OVERFLOW_UID: u32 = 65_534;
/// A reply without extensions has about 130 bytes.
const MAX_REPLY_BYTES: usize = 1_024;

#[cfg(test)]
impl SocketTable {
    /// Like [`SocketTable::open`], and skips the test in a sandbox that has no table.
    pub(super) fn for_test() -> Option<(SocketTable, u32)> {
        let opened = SocketTable::open().expect("a port and a descriptor");
        if opened.is_none() {
            super::skipped::skipped("this system cannot tell who connects");
        }
        opened
    }
}

#[cfg(test)]
mod tests {
    use std::net::Shutdown;

    use super::*;

    /// A table, its own user and a server. `None` in a sandbox that has no table.
    fn setting() -> Option<(SocketTable, u32, TcpListener, SocketAddr)> {
        let (table, own_uid) = SocketTable::for_test()?;
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let address = server.local_addr().unwrap();
        Some((table, own_uid, server, address))
    }

    #[test]
    fn connection_has_an_owner_until_it_is_closed() {
        let Some((table, own_uid, server, address)) = setting() else { return };
        let client = TcpStream::connect(address).unwrap();
        let (_accepted, remote) = server.accept().unwrap();
        assert_eq!(table.client_uid(remote, address), Some(own_uid));

        client.shutdown(Shutdown::Write).unwrap();
        assert_eq!(table.client_uid(remote, address), Some(own_uid));

        drop(client);
        assert!(table.look_up(remote, address).is_some(), "the kernel still has the socket");
        // The child of another test may hold a copy of the socket, until it calls `exec`.
        assert!((0..100_000).any(|_| table.client_uid(remote, address).is_none()));
    }

    #[test]
    fn listener_does_not_pass_for_a_connection() {
        let Some((table, own_uid, _server, address)) = setting() else { return };
        let other = (Ipv4Addr::LOCALHOST, 1).into();
        assert!(table.look_up(address, other).is_some(), "the kernel returns the listener");
        assert_eq!(table.client_uid(address, other), None);
        assert_eq!(table.listener_uid(address), Some(own_uid));
    }

    #[test]
    fn connection_does_not_pass_for_a_listener() {
        let Some((table, _, _server, address)) = setting() else { return };
        let client = TcpStream::connect(address).unwrap();
        assert_eq!(table.listener_uid(client.local_addr().unwrap()), None);
    }

    #[test]
    fn mapped_address_is_recognised() {
        let Some((table, own_uid, server, address)) = setting() else { return };
        let mapped = (Ipv4Addr::LOCALHOST.to_ipv6_mapped(), address.port());
        let Ok(_client) = TcpStream::connect(mapped) else {
            return crate::users::skipped::skipped("this system has no IPv6");
        };
        let (_accepted, remote) = server.accept().unwrap();
        assert_eq!(table.client_uid(remote, address), Some(own_uid));
    }
}
