//! `--connect`: an error names its true cause, and guesses none.

use std::fs;
use std::io::{self, Write};
use std::net::TcpListener;

use super::addresses::{etcd_cluster_at, replicated};
use super::connect::Server;
use super::{PATIENT, Run};
use crate::processes::world::free_port;

#[test]
fn port_for_grpc_asks_for_that_for_http() {
    let url = format!("etcd://127.0.0.1:{}", grpc_port());
    let run = Run::with(&["--connect", &url, "--timeout", PATIENT], "nodes");
    run.assert_advises("`--listen-client-http-urls`, list that port of each member");
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn members_that_advertise_grpc_are_not_called_down() {
    let [mut first, second] =
        etcd_cluster_at([free_port(), free_port()], [grpc_port(), grpc_port()], "");

    let (_, one) = first.run_as_text("nodes");
    assert!(one.contains("unproven") && one.contains("list that port of each member"), "{one}");
    first.url += &format!(",{}", second.address());
    let (_, both) = first.run_as_text("nodes");
    assert!(both.contains("2 of 2 nodes up") && !both.contains("list that port"), "{both}");
}

/// Returns a port that greets with the settings of HTTP/2, as etcd's client port does if HTTP has
/// its own.
fn grpc_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _ = stream.write_all(&[0, 0, 6, 4, 0, 0, 0, 0, 0, 0, 5, 0, 0, 64, 0]);
            let _ = io::copy(&mut stream, &mut io::sink());
        }
    });
    port
}

#[test]
#[ignore = "needs Redis and Valkey: .ci/test-engines runs it"]
fn missing_permission_is_named_before_anything_is_written() {
    let (primary, replica) = replicated("");
    for node in [&primary, &replica] {
        node.cli("ACL SETUSER writer on nopass ~* +@read +@write +info");
    }
    for command in ["put a 1", "fill 5"] {
        let run = primary.run_as("writer", &format!("{command} --consistency all"));
        assert_eq!(run.codes(), ["KV-E122"]);
        run.assert_advises("grant the user `+wait`");
    }
    assert_eq!(primary.cli("DBSIZE"), "0");

    for server in [primary, Server::start("valkey", "valkey-server --port PORT")] {
        server.cli("ACL SETUSER reader on nopass ~* +@read +@scripting");
        assert_eq!(server.run_as("reader", "put b 1 --if-absent").codes(), ["KV-E122"]);
    }
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn unknown_error_has_only_the_words_of_the_server() {
    let server = Server::start("redis", "redis-server --port PORT --rename-command EVAL hidden");
    let run = server.run("put a 1 --if-absent");
    run.assert_advises("unknown command 'EVAL'");
    assert!(!run.errors[0].to_string().contains("failover"), "{:?}", run.errors);

    server.cli("CONFIG SET min-replicas-to-write 1");
    server.run("put a 1").assert_advises("wait failover");
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn value_that_is_too_large_is_named_and_left_out() {
    let server = Server::redis();
    server.cli("MSET a 1 b 2 z 3");
    server.cli("SETRANGE large 70000000 x");

    assert_eq!(server.run("get large").codes(), ["KV-E131"]);
    let (is_ok, printed) = server.run_as_text("dump a.tsv");
    assert!(!is_ok && printed.contains("left out 'large'"), "{printed}");
    let folder = server.folder.path();
    assert_eq!(fs::read_to_string(folder.join("a.tsv")).unwrap(), "a\t1\nb\t2\nz\t3\n");

    fs::write(folder.join("b.tsv"), format!("c\t{}\n", "x".repeat(17 << 20))).unwrap();
    server.run("load b.tsv").assert_advises("; split the value");
}
