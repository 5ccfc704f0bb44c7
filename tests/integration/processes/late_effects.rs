//! Requests that wait in the socket of a stopped node until their clients give up.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use super::client::Talk;
use super::world::{self, Client, Node, World};

/// Waits until `node` has answered a request on `route`, whether or not its client was still there.
/// If the connection was closed before the node accepted it, it has no owner, and so the request is
/// refused before it has a route.
fn await_response(node: Node, route: &str) {
    let answers = [format!("\"{route}\""), r#"route="none",status="403""#.to_owned()];
    let metrics = || Client::new().ask(node, "GET", "/metrics", b"");
    world::patiently("the node has answered", || {
        metrics().filter(|(_, text)| answers.iter().any(|answer| text.contains(answer)))
    });
}

#[test]
fn node_begins_no_abandoned_write() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    assert_eq!(world::put(node, "ann", "100"), 200);
    let requests = [
        ("PUT /kv/ann", "1"),
        ("DELETE /kv/ann", ""),
        ("POST /kv/ann?increment=1", ""),
        ("POST /txn", r#"{"del": [{"key": "ann"}, {"key": "bob"}]}"#),
        ("POST /clear", ""),
        ("GET /kv/ann", ""),
    ];

    world.signal(node, "STOP");
    let connections = requests.map(|(line, body)| {
        let mut connection = TcpStream::connect(node.address()).unwrap();
        let length = body.len();
        write!(
            connection,
            "{line} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n{body}"
        )
        .unwrap();
        // For the node this is the same as a close, and the test still gets the response.
        connection.shutdown(Shutdown::Write).unwrap();
        connection
    });
    world.signal(node, "CONT");

    for (mut connection, (line, _)) in connections.into_iter().zip(requests) {
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        let expected = if line.starts_with("GET") {
            "\r\n\r\n100"
        } else {
            "closed its side of the connection"
        };
        assert!(response.contains(expected), "{line}: {response}");
    }
    assert_eq!(world::get(node, "ann").as_deref(), Some("100"));
}

#[test]
#[ignore = "slow"]
fn change_does_not_wait_for_stopped_leader() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    world.await_rest(nodes[0]);
    let leader = world.page(nodes[0], "status")["leader"].clone();
    let (leaders, others): (Vec<Node>, Vec<Node>) =
        nodes.iter().partition(|node| world.page(**node, "status")["node"] == leader);

    world.signal(leaders[0], "STOP");
    let (_, body) = Client::with_timeout(Duration::from_secs(60))
        .ask(others[0], "POST", "/clear", b"")
        .unwrap();
    // On a slow machine the others may have a new leader already, which refuses.
    assert!(body.contains("stopped responding") || body.contains("KV-E201"), "{body}");
}

/// The client stays, so only its own timeout closes its connections.
#[test]
#[ignore = "slow"]
fn hints_after_stopped_coordinator_apply_once() {
    let mut world = World::new();
    let nodes = world.cluster(3);
    let (stopped, other) = (nodes[2], nodes[0]);
    let mut talk = Talk::start(&nodes, &["--timeout", "2s"]);
    for line in ["mput ann 100 bob 100 visits 0", "begin", "incr ann -10", "incr bob 10"] {
        talk.ask(&format!(
            "{line}{}",
            if line == "begin" { String::new() } else { format!(" --via {}", other.port) }
        ));
    }

    world.signal(stopped, "STOP");
    // Both fail, so they have no answer.
    talk.send(&format!("commit --via {}", stopped.port));
    talk.send(&format!("incr visits --via {}", stopped.port));
    talk.ask("where ann");
    world::pause(2_000);
    let get = |key| format!("get {key} --consistency quorum --via {}", other.port);
    assert_eq!(talk.ask(&get("ann"))["value"], "100");
    assert_eq!(talk.ask(&get("visits"))["value"], "0");

    world.signal(stopped, "CONT");
    await_response(stopped, "/txn");
    await_response(stopped, "/kv/{*key}");
    assert_eq!(talk.ask(&get("ann"))["value"], "100", "the commit has come late");
    talk.ask(&format!("incr visits --via {}", other.port));
    talk.ask(&format!("commit t1 --via {}", other.port));

    let values = ["ann", "bob", "visits"].map(|key| world::get(other, key).unwrap());
    assert_eq!(values, ["90", "110", "1"]);
    let (errors, _) = talk.end();
    for hint in ["repeat it with `commit t1`", "wait as long as `--timeout`, then `get` the key"] {
        assert!(errors.contains(hint), "{errors}");
    }
}
