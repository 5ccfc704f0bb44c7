//! Tests the Redis server with hand-written requests over loopback sockets.

mod databases;
mod hostile;
mod memory;
mod outages;
mod watch;

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use super::engine::RedisEngine;
use super::event_loop::{LoopHandle, RespListener};
use super::fast::FastEngine;
use super::realtime::RealtimeEngine;
use super::{describe_size, last_line};
use crate::cluster::{Backing, Cluster, ClusterConfig};
use crate::embedded::KeyValueStore;
use crate::server::limits::descriptors_for_connections;
use crate::storage::directory::LockedDir;
use crate::types::clock::time::MonotonicClock;
use crate::types::testing::wait_until;

/// A cluster behind an endpoint, in this process. It ends with the test.
struct Served {
    address: SocketAddr,
    handle: LoopHandle,
    ended: Receiver<String>,
}

impl Served {
    /// Three nodes without delays.
    fn start(max_clients: usize) -> Served {
        Served::with(max_clients, |handle| {
            let store = KeyValueStore::new();
            for number in 1..=3 {
                store.add_server(&format!("node{number}")).unwrap();
            }
            Box::new(FastEngine::new(store, MAX_VALUE, move || handle.wake()))
        })
    }

    /// A simulated cluster of three nodes, paced by the wall clock.
    fn realtime() -> Served {
        Served::with(10, |_| {
            let config = ClusterConfig { nodes: 3, ..ClusterConfig::default() };
            let (cluster, _) = Cluster::open(config, Backing::Memory).unwrap();
            Box::new(RealtimeEngine::new(cluster, MonotonicClock::start(), MAX_VALUE))
        })
    }

    fn with(max_clients: usize, engine: fn(LoopHandle) -> Box<dyn RedisEngine>) -> Served {
        let listener = RespListener::bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let (address, handle) = (listener.address, listener.handle.clone());
        let (tell, ended) = mpsc::channel();
        thread::spawn(move || {
            let engine = engine(listener.handle.clone());
            tell.send(last_line(listener.serve(engine, max_clients, MAX_VALUE).unwrap())).unwrap();
        });
        Served { address, handle, ended }
    }

    fn client(&self) -> Client {
        let stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        Client { stream, received: Vec::new() }
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.handle.stop();
        // A loop that is stuck fails the test.
        let ended = self.ended.recv_timeout(TIMEOUT);
        assert!(thread::panicking() || ended.is_ok(), "the endpoint does not end");
    }
}

/// A client that speaks bytes.
struct Client {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Client {
    fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.stream.write_all(bytes.as_ref()).unwrap();
    }

    /// Waits for these bytes, the next ones.
    #[track_caller]
    fn expect(&mut self, bytes: &str) {
        let mut scratch = [0; 4096];
        while self.received.len() < bytes.len() && bytes.as_bytes().starts_with(&self.received) {
            match self.stream.read(&mut scratch).unwrap() {
                0 => break,
                length => self.received.extend_from_slice(&scratch[..length]),
            }
        }
        let shown = String::from_utf8_lossy(&self.received).into_owned();
        assert!(self.received.starts_with(bytes.as_bytes()), "expected {bytes:?}, got {shown:?}");
        self.received.drain(..bytes.len());
    }

    #[track_caller]
    fn ask(&mut self, request: &str, reply: &str) {
        self.send(format!("{request}\r\n"));
        self.expect(reply);
    }

    /// Commands, with a bar between two. The replies.
    fn run(&mut self, commands: &str) -> String {
        self.send(commands.split('|').map(|command| format!("{command}\r\n")).collect::<String>() + "ECHO the-end\r\n");
        let mut scratch = [0; 4096];
        while !self.received.ends_with(END) {
            let length = self.stream.read(&mut scratch).unwrap();
            assert!(length > 0, "closed after {commands}");
            self.received.extend_from_slice(&scratch[..length]);
        }
        let replies = self.received.strip_suffix(END).unwrap().to_vec();
        self.received.clear();
        String::from_utf8(replies).unwrap()
    }

    /// All that comes until the other side closes.
    fn rest(&mut self) -> Vec<u8> {
        let mut scratch = [0; 4096];
        loop {
            match self.stream.read(&mut scratch) {
                Ok(0) => return std::mem::take(&mut self.received),
                Ok(length) => self.received.extend_from_slice(&scratch[..length]),
                // Closed while there was more of ours that nobody read.
                Err(error) if error.kind() == ErrorKind::ConnectionReset => return std::mem::take(&mut self.received),
                Err(error) => panic!("not closed: {error}"),
            }
        }
    }
}

/// What is answered behind [`Client::run`].
const END: &[u8] = b"$7\r\nthe-end\r\n";
/// Far longer than anything here takes.
const TIMEOUT: Duration = Duration::from_secs(120);
/// Bytes of the largest value.
const MAX_VALUE: usize = 1 << 20;

#[test]
fn fragmented_pipeline_is_answered_in_order() {
    let served = Served::start(10);
    let mut client = served.client();
    let request = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n*2\r\n$3\r\nGET\r\n$1\r\na\r\nGET b\r\nPING\r\nGET\r\n";
    let reply = "+OK\r\n$1\r\n1\r\n$-1\r\n+PONG\r\n-ERR wrong number of arguments for 'get' command\r\n";
    client.send(request);
    client.expect(reply);
    for byte in request {
        client.send([*byte]);
    }
    client.expect(reply);
}

#[test]
fn max_clients_is_enforced() {
    // Both ends of a connection are in this process.
    assert!(
        descriptors_for_connections(2 * MANY + 10) >= 2 * MANY + 10,
        "the system has no file descriptors for this test"
    );
    let served = Served::start(MANY);
    let mut clients: Vec<Client> = (0..MANY).map(|_| served.client()).collect();
    for client in &mut clients {
        client.ask("PING", "+PONG\r\n");
    }
    let mut late = served.client();
    assert_eq!(late.rest(), b"-ERR max number of clients reached\r\n");
    for client in &mut clients {
        client.ask("PING", "+PONG\r\n");
    }
    // Who leaves makes room.
    clients.pop();
    wait_until("a new client is served", || {
        let mut next = served.client();
        next.send("PING\r\n");
        let mut first = [0; 1];
        next.stream.read(&mut first).is_ok_and(|length| length == 1) && first == *b"+"
    });
}

/// What is served unless it is said otherwise.
const MANY: usize = 1_000;

#[test]
#[expect(clippy::disallowed_methods, reason = "only time shows that nothing happens")]
fn slow_client_gets_backpressure() {
    let served = Served::start(10);
    let mut greedy = served.client();
    let text = "x".repeat(50_000);
    let (request, reply) = (format!("*2\r\n$4\r\nPING\r\n$50000\r\n{text}\r\n"), format!("$50000\r\n{text}\r\n"));
    greedy.stream.set_nonblocking(true).unwrap();
    let (mut sent, mut waited) = (0, Duration::ZERO);
    // More than the buffers of both sides hold, unless the other side goes on reading.
    while waited < Duration::from_secs(2) {
        match greedy.stream.write(&request.as_bytes()[sent % request.len()..]) {
            Ok(length) => (sent, waited) = (sent + length, Duration::ZERO),
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                thread::sleep(Duration::from_millis(10));
                waited += Duration::from_millis(10);
            }
            Err(error) => panic!("{error}"),
        }
        assert!(sent < 1 << 30, "it is read from for ever");
    }
    // Nobody else is held up, and once it reads it has all its answers.
    let mut other = served.client();
    other.ask("PING", "+PONG\r\n");
    other.send("INFO stats\r\nQUIT\r\n");
    let text = String::from_utf8(other.rest()).unwrap();
    // More than once, if the system's buffers grow meanwhile.
    assert!(!text.contains("clients_held_back:0\r\n"), "{text}");
    greedy.stream.set_nonblocking(false).unwrap();
    for _ in 0..sent / request.len() {
        greedy.expect(&reply);
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the server is asked until it has come so far")]
fn large_replies_keep_output_buffer_bounded() {
    let served = Served::start(10);
    let (mut greedy, mut other) = (served.client(), served.client());
    // No request is as long as the value that comes of them.
    let piece = "x".repeat(50_000);
    for pieces in 1..=20 {
        other.ask(&format!("APPEND big {piece}"), &format!(":{}\r\n", 50_000 * pieces));
    }
    // One whose answers were short until now has more under way.
    greedy.send("GET none\r\n".repeat(100));
    greedy.expect(&"$-1\r\n".repeat(100));
    greedy.send("GET big\r\n".repeat(1_000) + "DBSIZE\r\n");
    let asked = |other: &mut Client, request: &str| {
        other.send(format!("{request}\r\nPING end\r\n"));
        let mut text = Vec::new();
        while !text.ends_with(b"$3\r\nend\r\n") {
            let mut scratch = [0; 4096];
            let length = other.stream.read(&mut scratch).unwrap();
            text.extend_from_slice(&scratch[..length]);
        }
        String::from_utf8(text).unwrap()
    };
    wait_until("a client is held back", || {
        thread::sleep(Duration::from_millis(10));
        !asked(&mut other, "INFO stats").contains("clients_held_back:0\r\n")
    });
    let clients = asked(&mut other, "CLIENT LIST");
    let unsent = |line: &str| line.split(' ').find_map(|field| field.strip_prefix("omem=")?.parse::<usize>().ok());
    let most = clients.lines().filter_map(unsent).max().unwrap();
    assert!((1 << 20..10 << 20).contains(&most), "{clients}");
    let answer = format!("$1000000\r\n{}\r\n", "x".repeat(1_000_000));
    (0..1_000).for_each(|_| greedy.expect(&answer));
    greedy.expect(":1\r\n");
}

#[test]
fn small_commands_batch_despite_large_values() {
    let served = Served::start(10);
    let mut client = served.client();
    for pieces in 1..=5 {
        client.ask(&format!("APPEND big {}", "x".repeat(60_000)), &format!(":{}\r\n", 60_000 * pieces));
    }
    let turns = |client: &mut Client| {
        client.send("INFO stats\r\nPING\r\n");
        let mut text = String::new();
        while !text.ends_with("+PONG\r\n") {
            let mut scratch = [0; 4096];
            let length = client.stream.read(&mut scratch).unwrap();
            text += std::str::from_utf8(&scratch[..length]).unwrap();
        }
        let (_, rest) = text.split_once("eventloop_turns:").unwrap();
        rest.lines().next().unwrap().parse::<u64>().unwrap()
    };
    let before = turns(&mut client);
    client.send("SET small 1\r\n".repeat(1_000));
    client.expect(&"+OK\r\n".repeat(1_000));
    let together = turns(&mut client) - before;
    assert!(together < 50, "{together} turns");
    // Reads too, once a few answers have been short.
    client.send("GET small\r\n".repeat(1_000));
    client.expect(&"$1\r\n1\r\n".repeat(1_000));
    let reads = turns(&mut client) - before - together;
    assert!(reads < 50, "{reads} turns");
}

#[test]
fn http_like_value_is_accepted() {
    let served = Served::start(10);
    let mut client = served.client();
    client.ask("SET a HTTP/1.1", "+OK\r\n");
    client.ask("GET a", "$8\r\nHTTP/1.1\r\n");
    client.ask("APPEND a HTTP/1.1", ":16\r\n");
}

#[test]
fn info_counts_key_missing_on_one_replica() {
    let served = Served::realtime();
    let mut client = served.client();
    assert!(client.run("KVSIM kill node3").contains("node3 is down"));
    client.ask("SET a 1", "+OK\r\n");
    client.send("INFO keyspace\r\nQUIT\r\n");
    let text = String::from_utf8(client.rest()).unwrap();
    assert!(text.contains("\r\ndb0:keys=1,"), "{text}");
}

#[test]
fn pipelined_info_sees_earlier_writes() {
    let served = Served::start(10);
    let mut client = served.client();
    let text = |keys| format!("$44\r\n# Keyspace\r\ndb0:keys={keys},expires=0,avg_ttl=0\r\n\r\n");
    let info = "INFO keyspace\r\n";
    client.send(format!("SET a 1\r\n{info}{info}SET b 1\r\n{info}DEL a\r\nGET a\r\n{info}PING\r\n"));
    let (one, two) = (text(1), text(2));
    client.expect(&format!("+OK\r\n{one}{one}+OK\r\n{two}:1\r\n$-1\r\n{one}+PONG\r\n"));
}

#[test]
fn keyspace_commands_see_earlier_writes() {
    for served in [Served::start(10), Served::realtime()] {
        let mut client = served.client();
        client.send("SET a 1\r\nDBSIZE\r\nKEYS *\r\nDEL a\r\nDBSIZE\r\nMULTI\r\nSET b 1\r\nEXEC\r\nSCAN 0\r\nPING\r\n");
        client.expect("+OK\r\n:1\r\n*1\r\n$1\r\na\r\n:1\r\n:0\r\n");
        client.expect("+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n*2\r\n$1\r\n0\r\n*1\r\n$1\r\nb\r\n+PONG\r\n");
    }
}

/// The kernel raises only one event when data and EOF arrive together.
#[cfg(target_os = "linux")]
#[test]
fn eof_with_last_bytes_closes_connection() {
    use rustix::net::{SendFlags, send};
    let served = Served::start(10);
    // An end in the middle of a request, and one behind a request that wants its answer.
    for (sent, answered) in [("*1\r\n$4\r\nPI", ""), ("PING\r\n", "+PONG\r\n")] {
        let mut client = served.client();
        client.ask("PING", "+PONG\r\n");
        send(&client.stream, sent.as_bytes(), SendFlags::MORE).unwrap();
        client.stream.shutdown(Shutdown::Write).unwrap();
        assert_eq!(client.rest(), answered.as_bytes());
    }
}

/// The command and the EOF arrive together. `tests/redis/http.rs` tests an EOF that arrives later.
#[cfg(target_os = "linux")]
#[test]
fn eof_in_same_packet_cancels_command() {
    use rustix::net::{SendFlags, send};
    let served = Served::realtime();
    let mut client = served.client();
    send(&client.stream, b"KVSIM clients 2 --for 1h\r\n", SendFlags::MORE).unwrap();
    client.stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(client.rest(), b"");
}

#[test]
fn info_counts_expiring_keys() {
    let served = Served::start(10);
    let mut client = served.client();
    client.ask("MSET a 1 b 2 c 3", "+OK\r\n");
    client.ask("EXPIRE a 100", ":1\r\n");
    client.ask("SET b 2 EX 100", "+OK\r\n");
    let text = "$44\r\n# Keyspace\r\ndb0:keys=3,expires=2,avg_ttl=0\r\n\r\n";
    client.ask("INFO keyspace", text);
    client.ask("PERSIST a", ":1\r\n");
    client.ask("DEL b", ":1\r\n");
    client.ask("INFO keyspace", &text.replace("keys=3,expires=2", "keys=2,expires=0"));
}

/// A cluster of either kind with a node, which has these files.
fn engines(directory: Option<&Path>) -> [Box<dyn RedisEngine>; 2] {
    let builder = KeyValueStore::builder().vnodes(1);
    let builder = directory.iter().fold(builder, |builder, path| builder.directory(path.join("fast")));
    let store = builder.build().unwrap();
    store.add_server("node1").unwrap();
    let backing = directory.map_or(Backing::Memory, |path| Backing::Directory {
        locked: LockedDir::lock(&path.join("realtime")).unwrap(),
        replicas: None,
        vnodes: None,
        new_uid: 7,
    });
    let config = ClusterConfig { nodes: 1, ..ClusterConfig::default() };
    let (cluster, _) = Cluster::open(config, backing).unwrap();
    [Box::new(FastEngine::new(store, 1, || {})), Box::new(RealtimeEngine::new(cluster, MonotonicClock::start(), 1))]
}

#[test]
fn engine_reports_whether_on_disk() {
    let folder = tempfile::tempdir().unwrap();
    for engine in engines(None) {
        assert!(!engine.stats().is_on_disk);
    }
    for engine in engines(Some(folder.path())) {
        assert!(engine.stats().is_on_disk);
    }
}

#[test]
fn startup_and_shutdown_lines_describe_cluster() {
    let sizes = [(5, 3), (3, 3), (2, 3), (1, 3), (1, 1), (0, 3)].map(|(nodes, copies)| describe_size(nodes, copies));
    assert_eq!(
        sizes,
        [
            "5 nodes, 3 replicas",
            "3 nodes, 3 replicas",
            "2 nodes, 2 replicas (3 wanted)",
            "1 node, 1 replica (3 wanted)",
            "1 node, 1 replica",
            "0 nodes, 0 replicas (3 wanted)"
        ]
    );
    let folder = tempfile::tempdir().unwrap();
    for engine in engines(None) {
        assert_eq!(last_line(engine.shut_down().unwrap()), "stopped; the in-memory data is discarded");
    }
    for engine in engines(Some(folder.path())) {
        assert_eq!(last_line(engine.shut_down().unwrap()), "1 log synced");
    }
}

#[test]
fn half_closed_client_gets_replies() {
    let served = Served::start(10);
    let mut client = served.client();
    client.send("SET a 1\r\nGET a\r\n");
    client.stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(client.rest(), b"+OK\r\n$1\r\n1\r\n");
}
