//! `--connect`: the load of a guest takes no room that the owner needs.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};

use serde_json::json;

use super::accounts::enable_auth;
use super::connect::Server;
use super::{PATIENT, Run};
use crate::cli::parsed;

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn full_cache_keeps_its_keys() {
    let settings = "--maxmemory 3mb --maxmemory-policy allkeys-lru --enable-debug-command yes";
    let server = Server::start("redis", &format!("redis-server --port PORT {settings}"));
    server.cli("DEBUG POPULATE 1000 owner 1000");
    let lines: String =
        (0..2_000).map(|number| format!("new{number}\t{}\n", "x".repeat(1_000))).collect();
    fs::write(server.folder.path().join("large.tsv"), lines).unwrap();

    let loads = "fill 50000; clients 50 --workload ycsb-c --for 1s; \
                 clients 1 --workload ycsb-load --keys 5000; load large.tsv";
    assert_eq!(server.run(&format!("benchmark; {loads}")).codes(), ["KV-E124"; 5]);
    assert_eq!(with_room(&server, "1GB", loads).codes(), ["KV-E124"; 4]);

    // The size of these is not known beforehand.
    let run = with_room(&server, "1GB", "clients 1 --keys 1000000 --value-size 10KB --for 1h");
    assert_eq!(run.last("clients")["stopped_by"]["code"], "KV-E124");
    assert_eq!(server.count(), 1_000);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn share_of_a_load_is_that_of_its_last_rows() {
    let server = Server::start("redis", "redis-server --port PORT --maxmemory 10mb");
    let lines = |keys: u32| -> String {
        (0..100).map(|number| format!("{}\t{}\n", number % keys, "x".repeat(50_000))).collect()
    };
    let mut command = crate::cli::kvsim(server.folder.path());
    let run = Run::from_command(
        command
            .args(["--connect", &server.url, "--timeout", PATIENT, "-c", "load -"])
            .write_stdin(lines(100)),
    );
    assert_eq!(run.codes(), ["KV-E124"]);
    assert_eq!(server.count(), 0);

    fs::write(server.folder.path().join("repeated.tsv"), lines(2)).unwrap();
    assert_eq!(server.run("load repeated.tsv").codes(), [""; 0]);
    assert_eq!(server.count(), 2);
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn sessions_do_not_fill_the_quota_of_etcd() {
    let server = Server::etcd("etcd", "http", "--quota-backend-bytes 4000000");
    let clients = "clients 2 --keys 1 --mix 0/100 --value-size 20KB --for 1h";
    let first = server.run(clients);
    let report = first.last("clients");
    assert_eq!(
        [&report["ok"], &report["stopped_by"]["code"]],
        [&json!(false), &json!("KV-E124")],
        "{report}"
    );

    assert!((0..50).any(|_| server.run(clients).codes() == ["KV-E124"]), "no session was refused");
    let run = server.run("put owner 1; stats; clients 1 --workload ycsb-c --for 10ms");
    assert_eq!((run.codes(), &run.last("clients")["ok"]), (vec![], &json!(true)));
    assert!(run.last("stats")["nodes"][0]["bytes"].as_u64().unwrap() < 2_400_000);
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn clients_stop_when_the_owner_fills_the_store() {
    let server = Server::start("redis", "redis-server --port PORT --maxmemory 50mb");
    let mut command = Command::new(env!("CARGO_BIN_EXE_kvsim"));
    command.args(["--connect", &server.url, "--timeout", PATIENT, "--format", "json"]);
    command.args(["-c", "clients --rate 20 --for 60s"]);
    let mut session = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut answers =
        BufReader::new(session.stdout.take().unwrap()).lines().map(|line| parsed(&line.unwrap()));
    assert_eq!(answers.next().unwrap()["done"], false);

    server.cli("SETRANGE large 30000000 x");
    let report = answers.next().unwrap();
    assert!(
        report["stopped_by"]["message"].as_str().unwrap().contains("more than 50% full"),
        "{report}"
    );
    assert_eq!(session.wait().unwrap().code(), Some(1));
}

#[test]
#[ignore = "needs Redis: .ci/test-engines runs it"]
fn e124_flag_allows_the_load() {
    let server = Server::start("redis", "redis-server --port PORT --maxmemory 10mb");
    server.cli("SETRANGE large 5000000 x");
    let refused = server.run("fill 100");
    assert_eq!(refused.codes(), ["KV-E124"]);
    let (_, advised) =
        refused.errors[0]["message"].as_str().unwrap().rsplit_once("--room ").unwrap();
    let advised = advised.trim_end_matches('`');
    assert_eq!(with_room(&server, advised, "fill 100").last("fill")["ok"], true);
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn unknown_room_needs_the_flag() {
    let server = Server::etcd("etcd", "http", "--quota-backend-bytes=-1");
    server.run("fill 5").assert_advises("cannot determine");
    assert_eq!(with_room(&server, "10MB", "fill 5").last("fill")["ok"], true);
}

#[test]
#[ignore = "needs etcd and Redis: .ci/test-engines runs it"]
fn full_store_is_called_full() {
    let redis = Server::start("redis", "redis-server --port PORT --maxmemory 1");
    for server in [redis, Server::etcd("etcd", "http", "--quota-backend-bytes 1")] {
        assert_eq!(with_room(&server, "1GB", "put a 1; fill 1").codes(), ["KV-E124"; 2]);
    }
}

#[test]
#[ignore = "needs etcd: .ci/test-engines runs it"]
fn metrics_stand_in_for_the_status_of_etcd() {
    let server = Server::etcd("etcd", "http", "--quota-backend-bytes 4000000 --bcrypt-cost 4");
    enable_auth(&server, "AA==", "AA==");
    let run = |denied: &'static [&str], flags: &[&str], commands: &str| {
        let url = format!("etcd://app:sesame@{}", relay(&server, denied));
        Run::with(&[&["--connect", &url, "--timeout", PATIENT], flags].concat(), commands)
    };

    let measured = run(&["status"], &["--room", "1GB"], "fill 5; nodes; stats; fill 20000");
    measured.assert_advises("of 4.0 MB");
    assert_eq!(measured.last("nodes")["nodes"][0]["role"], "leader");
    assert!(measured.last("stats")["nodes"][0]["bytes"].is_u64());
    assert_eq!(run(&["status"], &[], "fill 5; wait failover").codes(), [""; 0]);

    let blind = run(&["status", "metrics"], &[], "fill 5");
    blind.assert_advises("; log in as a user with the role `root`");
    blind.assert_advises("kvsim is blind");
}

/// Returns the address of a relay to `etcd` that denies the paths with these endings, as some
/// releases or a proxy do.
fn relay(etcd: &Server, denied: &'static [&str]) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, target) = (listener.local_addr().unwrap(), etcd.address().to_owned());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let lines = reader.by_ref().lines().map_while(Result::ok);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else { continue };
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            reader.read_exact(&mut body).unwrap();

            if denied.iter().any(|ending| path.ends_with(ending)) {
                let reply = r#"{"code":7,"message":"etcdserver: permission denied"}"#;
                write!(stream, "HTTP/1.1 403 -\r\nconnection: close\r\n\r\n{reply}").unwrap();
            } else if let Ok(mut etcd) = TcpStream::connect(&target) {
                write!(etcd, "{}\r\nconnection: close\r\n\r\n", head.join("\r\n")).unwrap();
                etcd.write_all(&body).unwrap();
                let _ = std::io::copy(&mut etcd, &mut stream);
            }
        }
    });
    address
}

fn with_room(server: &Server, size: &str, commands: &str) -> Run {
    Run::in_folder(
        server.folder.path(),
        &["--connect", &server.url, "--timeout", PATIENT, "--room", size],
        commands,
    )
}
