//! A second user of the machine tries to use a node. Only root can act as that user, so these tests
//! are skipped for anybody else.

#![cfg(target_os = "linux")]

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Output, Stdio};
use std::{fs, thread};

use rustix::process::{Uid, geteuid};
use tempfile::TempDir;

use super::client::run;
use super::world::{self, Client, Node, PATIENCE, World, get, put};
use crate::cli::text;

/// A user other than root, with a directory and a copy of the program.
pub(crate) struct User {
    uid: u32,
    home: TempDir,
}

impl User {
    /// Returns the user `nobody`, whose id is also the overflow id of user namespaces.
    pub(crate) fn second() -> Option<User> {
        User::new(65_534)
    }

    fn new(uid: u32) -> Option<User> {
        if !geteuid().is_root() {
            crate::skipped::skipped("only root can act as another user");
            return None;
        }
        let home = TempDir::new().unwrap();
        fs::set_permissions(&home, fs::Permissions::from_mode(0o777)).unwrap();
        // If this process had the copy open, another test's child could keep it busy.
        let copied = Command::new("cp").arg(env!("CARGO_BIN_EXE_kvsim")).arg(home.path()).status();
        assert!(copied.unwrap().success());
        Some(User { uid, home })
    }

    /// Runs `act` on a thread that belongs to this user, as do the sockets that it opens.
    pub(crate) fn act<T: Send>(&self, act: impl FnOnce() -> T + Send) -> T {
        thread::scope(|scope| {
            let actor = scope.spawn(|| {
                rustix::thread::set_thread_uid(Uid::from_raw(self.uid)).unwrap();
                act()
            });
            actor.join().unwrap()
        })
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(self.home.path().join("kvsim"));
        command.args(shlex::split(arguments).unwrap()).uid(self.uid).current_dir(&self.home);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    fn run(&self, arguments: &str) -> Output {
        self.command(arguments).output().unwrap()
    }

    /// Returns the error of a command that must fail.
    #[track_caller]
    fn refused(&self, arguments: &str) -> String {
        let output = self.run(arguments);
        assert_eq!(output.status.code(), Some(1), "{arguments}: {output:?}");
        text(&output.stderr)
    }

    fn start(&self, world: &mut World, node: Node, flags: &str) {
        world.spawn(node, self.command(&format!("node {} --timeout 10s {flags}", node.port)));
        world.says(node, "listening on");
    }

    /// Sends `request`, and returns all that comes back until the connection is closed.
    fn exchange(&self, node: Node, request: &str) -> String {
        let mut connection = self.act(|| TcpStream::connect(node.address()).unwrap());
        connection.set_read_timeout(Some(PATIENCE)).unwrap();
        connection.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        response
    }
}

/// Returns the head of a request, which announces a body of this length.
fn head(line: &str, length: usize) -> String {
    format!("{line} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n")
}

#[test]
fn stranger_is_refused_on_every_route_with_keys() {
    let Some(stranger) = User::second() else { return };
    let mut world = World::new();
    let node = world.cluster(1)[0];
    assert_eq!(put(node, "grade", "A"), 200);

    let member = format!("/members/{}", node.port);
    let removal = format!("{member}/remove");
    let paths = [
        "/kv/grade",
        "/kv/grade?increment=1",
        "/kv/",
        "/",
        "/updates",
        "/layer",
        "/status",
        "/ring",
        "/members",
        &member,
        &removal,
        "/txn",
        "/keys",
        "/bulk/read",
        "/bulk/write",
        "/bulk/inquiry",
        "/repair",
        "/clear",
        "/init",
        "/peer/frames",
        "/peer/join",
        "/healthz/../kv/grade",
        "/metrics/",
        "http://localhost/kv/grade",
    ];
    let methods = ["GET", "HEAD", "PUT", "POST", "DELETE"];
    for (path, method) in paths.iter().flat_map(|path| methods.map(|method| (path, method))) {
        // The body never comes, so a node that reads it would time out.
        let response = stranger.exchange(node, &head(&format!("{method} {path}"), 1));
        assert!(response.starts_with("HTTP/1.1 403 "), "{method} {path}: {response}");
        assert!(!response.contains("kvsim-cluster"), "{response}");
        assert!(method == "HEAD" || response.contains("`--allow-other-users`"), "{response}");
    }

    // The connection of a page without keys takes no second request.
    for path in ["/healthz", "/metrics"] {
        let requests = head(&format!("GET {path}"), 0) + &head("GET /kv/grade", 0);
        let response = stranger.exchange(node, &requests);
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        assert_eq!(response.matches("HTTP/1.1 ").count(), 1, "{response}");
        assert!(!response.contains("grade"), "{response}");
    }
    assert_eq!(get(node, "grade").as_deref(), Some("A"));
}

/// The node is stopped, so it finds each socket closed, and a closed socket may report root.
#[test]
fn request_of_a_closed_socket_is_not_served() {
    let Some(stranger) = User::second() else { return };
    let mut world = World::new();
    let node = world.cluster(1)[0];

    world.signal(node, "STOP");
    // A node drops the write of a client that is gone, but further bytes hide that.
    let request = head("PUT /kv/grade", 1) + "F" + &" ".repeat(20_000);
    stranger.act(|| {
        for _ in 0..10 {
            TcpStream::connect(node.address()).unwrap().write_all(request.as_bytes()).unwrap();
        }
    });
    // The kernel forgets the owner once the close is acknowledged, which it delays.
    world::pause(300);
    world.signal(node, "CONT");

    world::wait_until("all are refused", || {
        let (_, metrics) = Client::new().ask(node, "GET", "/metrics", b"").unwrap();
        metrics.contains("{kind=\"other_user\"} 10\n")
    });
    assert_eq!(get(node, "grade"), None);
}

#[test]
fn owner_and_root_are_served_also_after_a_half_close() {
    let (Some(owner), Some(stranger)) = (User::second(), User::new(1_000)) else { return };
    let mut world = World::new();
    let node = Node::new();
    owner.start(&mut world, node, "");
    let formed = owner.run(&format!("client --peers {} -c 'put grade A'", node.address()));
    assert!(formed.status.success(), "{formed:?}");
    assert_eq!(get(node, "grade").as_deref(), Some("A"));

    world.signal(node, "STOP");
    let half_closed = [&owner, &stranger].map(|user| {
        let mut connection = user.act(|| TcpStream::connect(node.address()).unwrap());
        connection.write_all(head("GET /kv/grade", 0).as_bytes()).unwrap();
        connection.shutdown(Shutdown::Write).unwrap();
        connection
    });
    world.signal(node, "CONT");
    let statuses = half_closed.map(|it| std::io::read_to_string(it).unwrap()[9..12].to_owned());
    assert_eq!(statuses, ["200", "403"]);
}

#[test]
fn strangers_do_not_use_up_the_connections() {
    let Some(stranger) = User::second() else { return };
    let mut world = World::new();
    let node = world.cluster(1)[0];
    let connect = |_| TcpStream::connect(node.address()).unwrap();
    let _idle: Vec<_> = stranger.act(|| (0..400).map(connect).collect());
    assert_eq!(put(node, "grade", "A"), 200);
}

#[test]
fn stranger_is_shown_other_ports() {
    let Some(stranger) = User::second() else { return };
    let mut world = World::new();
    let node = world.cluster(1)[0];
    assert_eq!(put(node, "grade", "A"), 200);
    let address = node.address();

    for arguments in [
        format!("client --peers {address} -c 'clear --data --yes'"),
        format!("put grade F --connect kvsim://{address}"),
        format!("node {}", node.port),
    ] {
        let error = stranger.refused(&arguments);
        assert!(error.contains("belongs to another user"), "{error}");
        assert!(error.contains("use other ports, as in `kvsim node "), "{error}");
    }
    assert_eq!(get(node, "grade").as_deref(), Some("A"));

    // A node of the stranger's own founds nothing beside that port, and its data moves with it.
    let own = Node::new();
    stranger.start(&mut world, own, "");
    let error = stranger.refused(&format!("client --peers {address},{} -c nodes", own.address()));
    assert!(error.contains(&format!("run `kvsim client --peers {}`", own.address())), "{error}");
    assert!(stranger.run(&format!("client --peers {} -c nodes", own.address())).status.success());
    world.kill(own);
    let directory = format!("--data-dir kvsim-node-{}", own.port);
    let error = stranger.refused(&format!("node {} {directory}", node.port));
    assert!(error.contains(&format!("{directory}`")), "{error}");
}

#[test]
fn stranger_joins_only_if_both_allow_it() {
    let Some(stranger) = User::new(1_000) else { return };
    let Some(owner) = User::second() else { return };
    let mut world = World::new();
    let (private, shared, joiner) = (Node::new(), Node::new(), Node::new());
    for (node, flags) in [(private, ""), (shared, "--allow-other-users")] {
        owner.start(&mut world, node, flags);
        assert!(run(&[node], "put grade A", &[]).status.success());
    }

    for (contact, flags) in [(private, ""), (private, "--allow-other-users"), (shared, "")] {
        let arguments = format!("node {} --join {} {flags}", joiner.port, contact.address());
        let error = stranger.refused(&arguments);
        assert!(error.contains("KV-E122") && error.contains("another user"), "{error}");
        assert_eq!(world.page(contact, "ring")["members"].as_array().unwrap().len(), 1);
        assert_eq!(stranger.home.path().read_dir().unwrap().count(), 1, "only the program");
    }

    let read = stranger.run(&format!("get grade --connect kvsim://{}", shared.address()));
    assert_eq!(text(&read.stdout), "A\n");
    assert!(text(&read.stderr).contains("another user runs 127.0.0.1:"), "{read:?}");
    let taken = stranger.refused(&format!("node {}", shared.port));
    assert!(taken.contains("belongs to another user"), "{taken}");
    let own_read = owner.run(&format!("get grade --connect kvsim://{}", shared.address()));
    assert_eq!(text(&own_read.stderr), "");
    stranger.start(&mut world, joiner, &format!("--join {} --allow-other-users", shared.address()));
    world.await_members(shared, 2);
}

#[test]
fn peers_send_nothing_to_a_port_that_a_stranger_has_taken() {
    let Some(stranger) = User::second() else { return };
    let mut world = World::new();
    let nodes = world.cluster(3);
    world.kill(nodes[2]);
    let listener = stranger.act(|| TcpListener::bind(nodes[2].address()).unwrap());

    assert_eq!(put(nodes[0], "grade", "A"), 200);
    let (connection, _) = listener.accept().unwrap();
    assert_eq!(std::io::read_to_string(connection).unwrap(), "");
    world.says(nodes[0], "the port belongs to another user");
}

#[test]
fn client_goes_on_with_its_own_cluster_beside_a_strangers_port() {
    let (Some(stranger), Some(owner)) = (User::second(), User::new(1_000)) else { return };
    let mut world = World::new();
    let (first, second, taken) = (Node::new(), Node::new(), Node::new());
    [first, second].iter().for_each(|node| owner.start(&mut world, *node, ""));
    let peers = format!("client --timeout 10s --peers {},{}", first.address(), second.address());
    assert!(owner.run(&format!("{peers} -c 'put grade B'")).status.success());
    stranger.start(&mut world, taken, "");
    let output = owner.run(&format!("{peers},{} -c 'get grade -q'", taken.address()));
    assert_eq!(text(&output.stdout), "B\n");
    assert!(text(&output.stderr).contains("belongs to another user"), "{output:?}");
}

/// In a user namespace without a map, every user has the overflow id.
#[test]
fn node_that_cannot_tell_says_so_and_serves_everybody() {
    let Some(stranger) = User::second() else { return };
    let unshare = || {
        let mut command = Command::new("unshare");
        command.arg("--user").stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    };
    if !unshare().arg("true").status().is_ok_and(|status| status.success()) {
        return crate::skipped::skipped("this system has no user namespaces");
    }
    let mut world = World::new();
    let node = Node::new();
    let mut command = unshare();
    command.args([env!("CARGO_BIN_EXE_kvsim"), "node", &node.port.to_string(), "--ephemeral"]);
    world.spawn(node, command);
    world.says(node, "listening on");

    assert!(stranger.run(&format!("client --peers {} -c nodes", node.address())).status.success());
    let log = world.says(node, "founding a new cluster");
    assert_eq!(log.matches("cannot tell who connects").count(), 1, "{log}");
}
