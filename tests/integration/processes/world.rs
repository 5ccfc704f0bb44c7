//! Processes, their directories, and the questions put to them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, UdpSocket};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use tempfile::TempDir;

/// A node, and where it listens.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Node {
    /// Its first port: its name, and that of its directory.
    pub(crate) first: u16,
    pub(crate) port: u16,
}

impl Node {
    /// One that is to start.
    pub(crate) fn new() -> Node {
        let port = free_port();
        Node { first: port, port }
    }

    /// The same, at another port.
    pub(crate) fn moved(self) -> Node {
        Node { port: free_port(), ..self }
    }

    pub(crate) fn address(self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub(crate) fn url(self, path: &str) -> String {
        format!("http://{}{path}", self.address())
    }
}

/// A small disk of its own. Only root may mount one, on Linux.
pub(crate) struct SmallDisk(TempDir);

impl SmallDisk {
    /// With room for so many MiB; `None` where that cannot be, which skips the test.
    pub(crate) fn mount(mebibytes: usize) -> Option<SmallDisk> {
        let disk = SmallDisk(TempDir::new().unwrap());
        let size = format!("size={mebibytes}m");
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", &size, "tmpfs"])
            .arg(disk.0.path())
            .output();
        if !mounted.is_ok_and(|mounted| mounted.status.success()) {
            crate::skipped::skipped("a small disk cannot be mounted here");
            return None;
        }
        Some(disk)
    }

    pub(crate) fn root(&self) -> &std::path::Path {
        self.0.path()
    }

    /// Where a node may have its files.
    pub(crate) fn directory(&self) -> PathBuf {
        self.0.path().join("data")
    }

    /// Nothing more can be written to it.
    pub(crate) fn fill(&self) {
        let mut filler = std::fs::File::create(self.0.path().join("filler")).unwrap();
        while filler.write_all(&[0; 4096]).is_ok() {}
    }

    pub(crate) fn make_room(&self) {
        std::fs::remove_file(self.0.path().join("filler")).unwrap();
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.0.path()).status();
    }
}

/// Links between nodes that both run. A node's processes have a group of their own, and what they
/// send to the port of another is dropped. Only root may have that done, on Linux, by `nft`.
pub(crate) struct Links {
    table: String,
    cut: BTreeSet<(Node, Node)>,
}

impl Links {
    /// `None` where they cannot be cut.
    pub(crate) fn new() -> Option<Links> {
        let links = Links { table: format!("kvsim{}", std::process::id()), cut: BTreeSet::new() };
        if links.apply() { Some(links) } else { None }
    }

    /// What `from` sends to `to` is lost from here on.
    pub(crate) fn cut(&mut self, from: Node, to: Node) {
        self.cut.insert((from, to));
        assert!(self.apply());
    }

    /// Restores the links of a node, or all.
    pub(crate) fn heal(&mut self, node: Option<Node>) {
        self.cut.retain(|(from, to)| node.is_some_and(|node| ![*from, *to].contains(&node)));
        assert!(self.apply());
    }

    fn apply(&self) -> bool {
        let table = &self.table;
        let mut rules = format!(
            "add table inet {table}; delete table inet {table}; add table inet {table}; \
             add chain inet {table} out {{ type filter hook output priority 0; }}"
        );
        for (from, to) in &self.cut {
            rules += &format!(
                "; add rule inet {table} out meta skgid {} tcp dport {} drop",
                from.first, to.port
            );
        }
        Command::new("nft").arg(rules).output().is_ok_and(|done| done.status.success())
    }
}

impl Drop for Links {
    fn drop(&mut self) {
        let _ = Command::new("nft").args(["delete", "table", "inet", &self.table]).output();
    }
}

/// The processes of a test. They end with it.
pub(crate) struct World {
    /// Whether each node has its own [group](Links).
    pub(crate) has_groups: bool,
    /// Whether a node that is new gets a disk of its own, of so many MiB.
    pub(crate) room: Option<usize>,
    /// Those disks, by the first port.
    pub(crate) disks: BTreeMap<u16, SmallDisk>,
    /// More variables in the environment of each node.
    pub(crate) environment: Vec<(&'static str, PathBuf)>,
    directory: TempDir,
    running: BTreeMap<Node, Child>,
    /// What each has printed since it was started.
    said: BTreeMap<Node, Transcript>,
}

/// Collects the standard output and the standard error of a process.
struct Transcript {
    text: Arc<Mutex<String>>,
    readers: Vec<thread::JoinHandle<()>>,
}

impl Transcript {
    fn new(child: &mut Child) -> Transcript {
        let mut transcript = Transcript { text: Arc::default(), readers: Vec::new() };
        transcript.follow(child.stdout.take());
        transcript.follow(child.stderr.take());
        transcript
    }

    fn follow(&mut self, pipe: Option<impl Read + Send + 'static>) {
        let Some(pipe) = pipe else { return };
        let text = Arc::clone(&self.text);
        self.readers.push(thread::spawn(move || {
            for line in BufReader::new(pipe).lines().map_while(Result::ok) {
                text.lock().unwrap().extend([&line, "\n"]);
            }
        }));
    }

    fn so_far(&self) -> String {
        self.text.lock().unwrap().clone()
    }

    /// Returns all the output of a process that has ended.
    fn finish(&mut self) -> String {
        for reader in self.readers.drain(..) {
            reader.join().unwrap();
        }
        self.so_far()
    }
}

impl World {
    pub(crate) fn new() -> World {
        World {
            has_groups: false,
            room: None,
            disks: BTreeMap::new(),
            environment: Vec::new(),
            directory: TempDir::new().unwrap(),
            running: BTreeMap::new(),
            said: BTreeMap::new(),
        }
    }

    pub(crate) fn directory(&self, port: u16) -> PathBuf {
        let own = self.disks.get(&port).map(SmallDisk::directory);
        own.unwrap_or_else(|| self.directory.path().join(format!("kvsim-node-{port}")))
    }

    /// So many nodes that are members and serve.
    pub(crate) fn cluster(&mut self, nodes: usize) -> Vec<Node> {
        let first = Node::new();
        self.found(first, &[]);
        let mut all = vec![first];
        while all.len() < nodes {
            all.push(self.join(first));
        }
        all.iter().for_each(|node| self.await_members(*node, nodes));
        all
    }

    /// Nodes of these names, which join in this order.
    pub(crate) fn cluster_of(&mut self, names: &[&str]) -> Vec<Node> {
        let mut all: Vec<Node> = Vec::new();
        for name in names {
            let node = Node::new();
            match all.first().map(|first| first.address()) {
                None => self.found(node, &["--id", name]),
                Some(contact) => self.start(node, &["--id", name, "--join", &contact]),
            }
            self.await_ready(node);
            all.push(node);
        }
        all.iter().for_each(|node| self.await_members(*node, names.len()));
        all
    }

    /// Starts a new node as the only member of a cluster.
    pub(crate) fn found(&mut self, node: Node, flags: &[&str]) {
        self.start(node, flags);
        self.await_ready(node);
        assert_eq!(decide(node, &"found".into()), 204);
    }

    /// Starts so many new nodes without flags. Their ports ascend.
    pub(crate) fn undecided(&mut self, count: usize) -> Vec<Node> {
        let nodes: Vec<Node> = (0..count).map(|_| Node::new()).collect();
        nodes.iter().for_each(|node| self.start(*node, &[]));
        nodes.iter().for_each(|node| self.await_ready(*node));
        nodes
    }

    pub(crate) fn join(&mut self, contact: Node) -> Node {
        let node = self.begin_join(contact);
        self.await_ready(node);
        node
    }

    pub(crate) fn begin_join(&mut self, contact: Node) -> Node {
        let node = Node::new();
        self.start(node, &["--join", &contact.address()]);
        node
    }

    /// Returns `kvsim node PORT`, without flags.
    pub(crate) fn bare_command(&self, node: Node) -> Command {
        let mut command = Command::new(assert_cmd::cargo::cargo_bin!("kvsim"));
        command.args(["node", &node.port.to_string()]).current_dir(self.directory.path());
        command.env_remove("RUST_LOG").envs(self.environment.iter().cloned());
        with_dead_proxy(&mut command);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn command(&self, node: Node, flags: &[&str]) -> Command {
        let mut command = self.bare_command(node);
        // A machine with much else to do is slow, and that is no failure.
        command.args(flags).args(["--timeout", "10s"]);
        command
    }

    pub(crate) fn start(&mut self, node: Node, flags: &[&str]) {
        if let Some(room) = self.room
            && !self.disks.contains_key(&node.first)
        {
            self.disks.insert(node.first, SmallDisk::mount(room).unwrap());
        }
        let mut command = self.command(node, flags);
        #[cfg(unix)]
        if self.has_groups {
            std::os::unix::process::CommandExt::gid(&mut command, node.first.into());
        }
        if node.first != node.port || self.disks.contains_key(&node.first) {
            command
                .args(["--id", &node.first.to_string(), "--data-dir"])
                .arg(self.directory(node.first));
        }
        self.spawn(node, command);
    }

    pub(crate) fn spawn(&mut self, node: Node, mut command: Command) {
        let mut child = command.spawn().unwrap();
        self.said.insert(node, Transcript::new(&mut child));
        self.running.insert(node, child);
    }

    /// What it has printed since it was started, once `what` is there.
    pub(crate) fn says(&self, node: Node, what: &str) -> String {
        self.until("it says so", || {
            Some(self.said[&node].so_far()).filter(|said| said.contains(what))
        })
    }

    /// Turns over a bit of its log, where these bytes stand first.
    pub(crate) fn damage(&self, node: Node, bytes: &[u8]) {
        let folder = self.directory(node.first).join(node.first.to_string());
        let path = std::fs::read_dir(folder).unwrap().next().unwrap().unwrap().path();
        let mut log = std::fs::read(&path).unwrap();
        let at = log.windows(bytes.len()).position(|window| window == bytes).unwrap();
        log[at] ^= 1;
        std::fs::write(&path, log).unwrap();
    }

    /// What a node that does not start says.
    pub(crate) fn refused(&self, port: u16, flags: &[&str]) -> String {
        let mut child = self.command(Node { first: port, port }, flags).spawn().unwrap();
        let status = patiently("it is refused", || child.try_wait().unwrap());
        assert!(!status.success());
        let mut said = String::new();
        child.stderr.take().unwrap().read_to_string(&mut said).unwrap();
        // A flag that contradicts the directory is a wrong argument.
        if said.contains("KV-E140") {
            assert_eq!(status.code(), Some(2), "{said}");
        }
        said
    }

    pub(crate) fn start_again(&mut self, node: Node) {
        self.start(node, &[]);
    }

    pub(crate) fn restart(&mut self, node: Node) {
        self.start_again(node);
        self.await_ready(node);
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self, node: Node) {
        let mut child = self.running.remove(&node).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }

    /// Tells it to end, as a service manager would.
    pub(crate) fn terminate(&mut self, node: Node) {
        self.signal(node, "TERM");
    }

    pub(crate) fn signal(&self, node: Node, signal: &str) {
        let id = self.running[&node].id().to_string();
        assert!(
            Command::new("kill").args([&format!("-{signal}"), &id]).status().unwrap().success()
        );
        if signal == "STOP" {
            // Its other threads go on serving until one of them has been scheduled to take the
            // signal.
            let state =
                || Command::new("ps").args(["-o", "stat=", "-p", &id]).output().unwrap().stdout;
            // A process that has ended by itself is a zombie until it is waited for.
            wait_until("it has stopped", || {
                matches!(state().trim_ascii_start(), [b'T' | b'Z', ..])
            });
        }
    }

    /// It ends by itself, and well.
    pub(crate) fn await_exit(&mut self, node: Node) {
        let mut child = self.running.remove(&node).unwrap();
        let status = patiently("it ends", || child.try_wait().unwrap());
        let said = self.said.get_mut(&node).unwrap().finish();
        assert!(status.success(), "{status}: {said}");
    }

    /// Those that have ended by themselves since this was last asked: how, and what they said of
    /// it.
    pub(crate) fn take_ended(&mut self) -> Vec<(Node, ExitStatus, String)> {
        let mut ended = Vec::new();
        self.running.retain(|node, child| {
            let Some(status) = child.try_wait().unwrap() else { return true };
            let said = self.said.get_mut(node).unwrap().finish();
            ended.push((*node, status, said));
            false
        });
        ended
    }

    /// Until it serves, or waits for a cluster, or at least takes writes. Outside Linux a killed
    /// node comes back recovering, and may wait for nodes that the test starts only afterwards.
    pub(crate) fn await_ready(&self, node: Node) {
        wait_until("it serves", || {
            ask(node, "GET", "/healthz", b"").is_some_and(|(status, reason)| {
                let waits = ["is not in a cluster yet", "when its machine went down"];
                status == 200 || waits.iter().any(|why| reason.contains(why))
            })
        });
    }

    /// Until the ring has so many members, and no change is under way, as this node knows.
    pub(crate) fn await_members(&self, node: Node, members: usize) {
        wait_until("the ring is whole", || {
            let Some(ring) = page(node, "ring") else { return false };
            ring["members"].as_array().map(Vec::len) == Some(members)
                && ring["ring_change"].is_null()
        });
    }

    /// Until all three members are voters, as this node knows.
    pub(crate) fn await_voters(&self, node: Node) {
        wait_until("all three vote", || {
            let Some(page) = page(node, "members") else { return false };
            page["members"]
                .as_array()
                .is_some_and(|members| members.iter().all(|member| member["voter"] == true))
        });
    }

    /// Takes a node out of the ring.
    pub(crate) fn remove(&self, through: Node, name: &str) {
        let path = format!("/members/{name}/remove");
        let removed = self.until("the ring is at rest", || done(through, &path));
        assert_eq!(removed["removed"], name, "{removed}");
    }

    /// Until no change of the ring is under way, as this node knows.
    pub(crate) fn await_rest(&self, node: Node) {
        wait_until("the ring is at rest", || {
            page(node, "ring").is_some_and(|ring| ring["ring_change"].is_null())
        });
    }

    pub(crate) fn page(&self, node: Node, name: &str) -> Json {
        patiently("it shows itself", || page(node, name))
    }

    /// Puts so many keys in turn through these nodes, and gives those that were acknowledged.
    pub(crate) fn put_all(&self, nodes: &[Node], prefix: &str, count: usize) -> Vec<String> {
        let client = Client::new();
        let keys =
            (0..count).map(|number| (nodes[number % nodes.len()], format!("{prefix}{number}")));
        keys.filter(|(node, key)| client.put(*node, key, "v") == 200).map(|(_, key)| key).collect()
    }

    pub(crate) fn until<T>(&self, what: &str, is_so: impl FnMut() -> Option<T>) -> T {
        patiently(what, is_so)
    }
}

impl Drop for World {
    fn drop(&mut self) {
        for child in self.running.values_mut() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[expect(clippy::disallowed_methods, reason = "other processes have no other way to tell")]
pub(crate) fn patiently<T>(what: &str, mut is_so: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = is_so() {
            return value;
        }
        assert!(started.elapsed() < PATIENCE, "not in time: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    patiently(what, || is_so().then_some(()));
}

#[expect(clippy::disallowed_methods, reason = "what happens meanwhile is what is tried")]
pub(crate) fn pause(milliseconds: u64) {
    thread::sleep(Duration::from_millis(milliseconds));
}

/// Names a proxy that does not answer, so that every test shows that kvsim uses none.
pub(crate) fn with_dead_proxy(command: &mut Command) {
    command.env_remove("no_proxy").env_remove("NO_PROXY");
    command
        .envs(["http_proxy", "HTTP_PROXY", "ALL_PROXY"].map(|name| (name, "http://127.0.0.1:1")));
}

/// Reserves a TCP port until this thread ends. `--engine` takes ports from 10,000 on, and the
/// system from 32,768 on.
///
/// A server holds its port only while it runs, so the UDP port of the same number keeps other test
/// programs away.
pub(crate) fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    thread_local!(static RESERVATIONS: RefCell<Vec<UdpSocket>> = RefCell::default());
    let first = 2_000 + (std::process::id() % 700) as u16 * 10;
    loop {
        let address = ("127.0.0.1", first + NEXT.fetch_add(1, Ordering::Relaxed));
        assert!(address.1 < 10_000, "no port is free");
        if !DEFAULT_PORTS.contains(&address.1)
            && let Ok(reservation) = UdpSocket::bind(address)
            && TcpListener::bind(address).is_ok()
        {
            RESERVATIONS.with_borrow_mut(|reservations| reservations.push(reservation));
            return address.1;
        }
    }
}

/// A client that keeps its connections from one request to the next.
pub(crate) struct Client {
    agent: ureq::Agent,
}

impl Client {
    pub(crate) fn new() -> Client {
        Client::with_timeout(PATIENCE)
    }

    /// One that waits so long for each step of an answer.
    pub(crate) fn with_timeout(patience: Duration) -> Client {
        // A time for the whole would cost ureq a thread for each request.
        let config = ureq::Agent::config_builder()
            .proxy(None)
            .timeout_connect(Some(patience))
            .timeout_recv_response(Some(patience))
            .timeout_recv_body(Some(patience));
        Client { agent: config.http_status_as_error(false).build().into() }
    }

    /// Status and body; `None` where nobody answers.
    pub(crate) fn ask(
        &self,
        node: Node,
        method: &str,
        path: &str,
        body: &[u8],
    ) -> Option<(u16, String)> {
        let request = ureq::http::Request::builder()
            .method(method)
            .uri(node.url(path))
            .body(body.to_vec())
            .ok()?;
        let mut answer = self.agent.run(request).ok()?;
        Some((answer.status().as_u16(), answer.body_mut().read_to_string().ok()?))
    }

    /// The status, or 0.
    pub(crate) fn put(&self, node: Node, key: &str, value: &str) -> u16 {
        self.ask(node, "PUT", &format!("/kv/{key}"), value.as_bytes())
            .map_or(0, |(status, _)| status)
    }

    pub(crate) fn get(&self, node: Node, key: &str) -> Option<String> {
        let answer = self.ask(node, "GET", &format!("/kv/{key}"), b"");
        answer.filter(|(status, _)| *status == 200).map(|(_, value)| value)
    }
}

fn ask(node: Node, method: &str, path: &str, body: &[u8]) -> Option<(u16, String)> {
    Client::new().ask(node, method, path, body)
}

pub(crate) fn is_ready(node: Node) -> bool {
    ask(node, "GET", "/healthz", b"").is_some_and(|(status, _)| status == 200)
}

/// Tells a node to found or join a cluster, as a client does. Returns the status, or 0.
pub(crate) fn decide(node: Node, decision: &Json) -> u16 {
    ask(node, "POST", "/init", decision.to_string().as_bytes()).map_or(0, |(status, _)| status)
}

pub(crate) fn put(node: Node, key: &str, value: &str) -> u16 {
    Client::new().put(node, key, value)
}

pub(crate) fn get(node: Node, key: &str) -> Option<String> {
    Client::new().get(node, key)
}

pub(crate) fn delete(node: Node, path: &str) -> (u16, String) {
    ask(node, "DELETE", path, b"").unwrap_or_default()
}

/// Posts an admin command and returns its result, or `None` if it is worth trying again: the leader
/// is busy or was deposed, as by a stall of half a second, or a repair or a clear has not heard
/// from every node.
pub(crate) fn done(node: Node, path: &str) -> Option<Json> {
    let (_, body) = ask(node, "POST", path, b"")?;
    let answer: Json = serde_json::from_str(&body).unwrap();
    let message = answer["message"].as_str().unwrap_or_default();
    let is_deposed =
        message.contains("the leader has stepped down") || message.contains("the leader changed");
    let is_unheard = message.contains("deleting all data needs every node")
        || message.contains("did not confirm the deletion of all data");
    let may_retry =
        is_deposed || is_unheard || answer["code"] == "KV-E301" || answer["left_out"].is_array();
    assert!(answer["code"].is_null() || may_retry, "{answer}");
    Some(answer).filter(|answer| answer["code"].is_null())
}

pub(crate) fn page(node: Node, name: &str) -> Option<Json> {
    let (status, body) = ask(node, "GET", &format!("/{name}"), b"")?;
    if status == 200 { serde_json::from_str(&body).ok() } else { None }
}

/// The ports that `kvsim client` uses without `--peers`.
pub(crate) const DEFAULT_PORTS: [u16; 3] = [8081, 8082, 8083];

/// How long anything may take: more than two rounds of anti-entropy, which comes once a minute.
pub(crate) const PATIENCE: Duration = Duration::from_secs(150);
