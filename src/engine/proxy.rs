//! Cuts and delays the links between nodes on this machine, without root.
//!
//! Each port of a node has a TCP proxy in front of it, and the node advertises the proxy's port.
//! All connections come from this machine, so the proxy identifies the connecting node by a *mark*:
//! a known string in the byte stream, such as the `User-Agent` of a kvsim node or the id of a
//! Valkey node. Unmarked connections belong to clients and are never cut.
//!
//! Like TCP, a cut link delays bytes rather than dropping them: they arrive once the link heals.
//! Each direction is cut independently, because the node that opened a connection may be the
//! receiver.
//!
//! A node takes every connection from the proxy for one of its owner. So the proxy checks the
//! [`Users`] itself, and closes the connection of any other.

use std::collections::BTreeSet;
use std::io;
use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use kvsim_core::types::rng::Rng;
use kvsim_sim::api::latency::Latency;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep, sleep_until};

use super::adapter::Port;
use crate::users::Users;

/// The proxies of a cluster. They run on a thread of their own.
pub struct Network {
    pub users: Users,
    runtime: Runtime,
    links: watch::Sender<Links>,
    /// Each open proxy, with the name of its node.
    proxies: Vec<(String, JoinHandle<()>)>,
}

/// The state of the links between the nodes.
#[derive(Default)]
pub struct Links {
    /// Each mark, with the name of the node that sends it.
    pub marks: Vec<(String, String)>,
    /// The cut links, as (sender, receiver).
    pub cuts: BTreeSet<(String, String)>,
    /// The delay that is added to all links.
    pub latency: Option<Latency>,
}

impl Network {
    pub fn new(users: Users) -> io::Result<Network> {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        Ok(Network { users, runtime, links: watch::Sender::default(), proxies: Vec::new() })
    }

    pub fn change(&self, change: impl FnOnce(&mut Links)) {
        self.links.send_modify(change);
    }

    pub fn is_cut(&self, from: &str, to: &str) -> bool {
        self.links.borrow().is_cut(from, to)
    }

    /// Opens the proxy in front of a port of the node `name`.
    pub fn open(&mut self, name: &str, port: Port) -> io::Result<()> {
        let listener =
            self.runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, port.advertised)))?;
        let task = self.runtime.spawn(accept(
            listener,
            self.users.clone(),
            name.into(),
            port.own,
            self.links.subscribe(),
        ));
        self.proxies.push((name.to_owned(), task));
        Ok(())
    }

    /// Closes the proxies of a node, so that connections are refused as they are by a dead process.
    pub fn close(&mut self, name: &str) {
        for (_, task) in self.proxies.extract_if(.., |(owner, _)| owner == name) {
            task.abort();
            let _ = self.runtime.block_on(task);
        }
    }
}

impl Links {
    fn is_cut(&self, from: &str, to: &str) -> bool {
        self.cuts.iter().any(|(sender, receiver)| sender == from && receiver == to)
    }

    /// Returns the node whose mark comes first. A message may name other nodes after its sender.
    fn sender_of(&self, bytes: &[u8]) -> Option<&String> {
        let head = String::from_utf8_lossy(&bytes[..bytes.len().min(MARKED_BYTES)]);
        let found = self.marks.iter().filter_map(|(mark, name)| Some((head.find(mark)?, name)));
        let (_offset, name) = found.min()?;
        Some(name)
    }
}

/// Relays each connection of the `users` to the node `name`, which listens on `port`.
async fn accept(
    listener: TcpListener,
    users: Users,
    name: Arc<str>,
    port: u16,
    links: watch::Receiver<Links>,
) {
    // Dropping the set closes the connections.
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((stream, remote)) if users.admits(&stream, remote) => {
                connections.spawn(relay(stream, Arc::clone(&name), port, links.clone()));
            }
            Ok(_) => {}
            // Probably out of file descriptors. Back off, so that other tasks can close some.
            Err(_) => sleep(Duration::from_millis(10)).await,
        }
        // Free the tasks of closed connections.
        while connections.try_join_next().is_some() {}
    }
}

/// Connects to the node `name` at `port`, and relays bytes between it and the accepted connection
/// `outer`, in both directions.
async fn relay(
    outer: TcpStream,
    name: Arc<str>,
    port: u16,
    links: watch::Receiver<Links>,
) -> io::Result<()> {
    let inner = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
    outer.set_nodelay(true)?;
    inner.set_nodelay(true)?;
    // Seed with the local port, so that connections get different delays.
    let seed = u64::from(inner.local_addr()?.port());

    let (from_peer, to_peer) = outer.into_split();
    let (from_node, to_node) = inner.into_split();
    let peer = OnceLock::new();
    let direction =
        |is_inbound| Direction { name: &name, peer: &peer, is_inbound, links: links.clone() };
    let inbound = direction(true).forward(from_peer, to_node, Rng::from_seed(seed));
    let outbound = direction(false).forward(from_node, to_peer, Rng::from_seed(!seed));
    tokio::join!(inbound, outbound);
    Ok(())
}

/// One direction of a connection.
struct Direction<'a> {
    /// The name of the node behind the proxy.
    name: &'a str,
    /// The connecting node, once its mark has been seen.
    peer: &'a OnceLock<String>,
    /// True for the bytes that go to the node behind the proxy.
    is_inbound: bool,
    links: watch::Receiver<Links>,
}

impl Direction<'_> {
    /// Copies bytes from `from` to `to`, holding each chunk back for its delay and while the link
    /// is cut. Reading and writing run concurrently, so that the delays of chunks do not add up.
    async fn forward(self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf, mut rng: Rng) {
        let (sender, mut queue) = mpsc::channel(QUEUED_CHUNKS);
        let receive = async {
            // Move the sender into this block, so that the queue closes when reading ends.
            let sender = sender;
            let mut buffer = vec![0; CHUNK_BYTES];
            while let Ok(length @ 1..) = from.read(&mut buffer).await {
                let chunk = buffer[..length].to_vec();
                let due = self.delay_of(&chunk, &mut rng).map(|delay| Instant::now() + delay);
                if sender.send((due, chunk)).await.is_err() {
                    return;
                }
            }
        };
        let deliver = async {
            while let Some((due, chunk)) = queue.recv().await {
                if let Some(due) = due {
                    sleep_until(due).await;
                }
                self.until_healed().await;
                if to.write_all(&chunk).await.is_err() {
                    queue.close();
                    return;
                }
            }
            // A cut link delays the close too.
            self.until_healed().await;
            let _ = to.shutdown().await;
        };
        tokio::join!(receive, deliver);
    }

    /// Looks for the peer's mark in a chunk, and returns the chunk's delay.
    fn delay_of(&self, chunk: &[u8], rng: &mut Rng) -> Option<Duration> {
        let links = self.links.borrow();
        if self.is_inbound
            && self.peer.get().is_none()
            && let Some(sender) = links.sender_of(chunk)
        {
            self.peer.get_or_init(|| sender.clone());
        }

        // A connection without a mark belongs to a client, and has no delay.
        match &links.latency {
            Some(latency) if self.peer.get().is_some() => Some(latency.sample(rng).into()),
            _ => None,
        }
    }

    /// Waits while this direction of the link is cut.
    async fn until_healed(&self) {
        let Some(peer) = self.peer.get() else { return };
        let (from, to) =
            if self.is_inbound { (peer.as_str(), self.name) } else { (self.name, peer.as_str()) };
        // This fails only when the network is dropped.
        let _ = self.links.clone().wait_for(|links| !links.is_cut(from, to)).await;
    }
}

/// The length of the chunk prefix searched for a mark. Nodes send a message header in one write.
const MARKED_BYTES: usize = 1_024;
const CHUNK_BYTES: usize = 16 << 10;
/// The chunks that a cut or slow link buffers (at most 16 MiB) before it blocks the sender.
const QUEUED_CHUNKS: usize = 1_024;

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    /// Returns a network with a proxy in front of node `b`, the node's listener, and the proxy's
    /// port.
    fn network() -> (Network, TcpListener, u16) {
        network_for(Users::new(false).unwrap())
    }

    fn network_for(users: Users) -> (Network, TcpListener, u16) {
        let bind = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let listener = bind();
        let mut network = Network::new(users).unwrap();
        network.change(|links| {
            links.marks = vec![("<a>".into(), "a".into()), ("<c>".into(), "c".into())]
        });
        loop {
            let advertised = bind().local_addr().unwrap().port();
            // Another test may take the port in between.
            if network
                .open("b", Port { own: listener.local_addr().unwrap().port(), advertised })
                .is_ok()
            {
                return (network, listener, advertised);
            }
        }
    }

    fn connect(listener: &TcpListener, port: u16, text: &str) -> (TcpStream, TcpStream) {
        let mut outer = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        outer.write_all(text.as_bytes()).unwrap();
        (outer, listener.accept().unwrap().0)
    }

    fn receives(stream: &mut TcpStream, text: &str, seconds: f64) -> bool {
        stream.set_read_timeout(Some(Duration::from_secs_f64(seconds))).unwrap();
        let mut bytes = vec![0; text.len()];
        stream.read_exact(&mut bytes).is_ok() && bytes == text.as_bytes()
    }

    #[test]
    fn cut_holds_one_direction_until_healed() {
        let (network, listener, port) = network();
        network.change(|links| links.cuts = [("a".into(), "b".into())].into());
        let (mut a, mut from_a) = connect(&listener, port, "<a> knows <c>");
        let (_c, mut from_c) = connect(&listener, port, "<c> knows <a>");
        let (_client, mut from_client) = connect(&listener, port, "no mark");
        assert!(receives(&mut from_c, "<c> knows <a>", 60.0));
        assert!(receives(&mut from_client, "no mark", 60.0));
        assert!(!receives(&mut from_a, "<", 0.2));

        from_a.write_all(b"back").unwrap();
        assert!(receives(&mut a, "back", 60.0));
        network.change(|links| links.cuts.clear());
        assert!(receives(&mut from_a, "<a> knows <c>", 60.0));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn stranger_does_not_reach_the_node() {
        let Some(users) = Users::others() else { return };
        let (_network, listener, port) = network_for(users);
        let mut stranger = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).unwrap();
        stranger.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        assert_eq!(stranger.read(&mut [0]).unwrap(), 0);

        listener.set_nonblocking(true).unwrap();
        assert_eq!(listener.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn cut_holds_replies_too() {
        let (network, listener, port) = network();
        network.change(|links| links.cuts = [("b".into(), "a".into())].into());
        let (mut a, mut from_a) = connect(&listener, port, "<a>");
        assert!(receives(&mut from_a, "<a>", 60.0));
        from_a.write_all(b"reply").unwrap();
        assert!(!receives(&mut a, "r", 0.2));
        network.change(|links| links.cuts.clear());
        assert!(receives(&mut a, "reply", 60.0));
    }
}
