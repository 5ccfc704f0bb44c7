//! Tests `kvsim serve --http`, which serves one cluster over both HTTP and the Redis protocol.

#![expect(clippy::unwrap_used, reason = "a test that cannot run the program must say so")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

/// A server of either kind. It ends with the test.
struct Server {
    child: Child,
    #[cfg_attr(not(unix), expect(dead_code, reason = "it keeps the pipe open for the server"))]
    output: BufReader<ChildStdout>,
    redis: String,
    http: String,
}

impl Server {
    fn start(mode: &str) -> Server {
        Server::with(&[mode])
    }

    #[cfg(unix)]
    fn in_directory(mode: &str, directory: &std::path::Path) -> Server {
        Server::with(&[mode, "--data-dir", directory.to_str().unwrap()])
    }

    fn with(flags: &[&str]) -> Server {
        let mut command = Command::new(assert_cmd::cargo::cargo_bin!("kvsim"));
        command.args(["serve", "--redis", "127.0.0.1:0", "--http", "127.0.0.1:0", "--nodes", "5"]).args(flags);
        let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let mut output = BufReader::new(child.stdout.take().unwrap());
        let mut line = String::new();
        while !line.contains("redis://") {
            line.clear();
            assert!(output.read_line(&mut line).unwrap() > 0, "it does not start");
        }
        let (_, urls) = line.trim().split_once("redis://").unwrap();
        let (redis, http) = urls.split_once(", http://").unwrap();
        Server { redis: redis.to_owned(), http: http.to_owned(), child, output }
    }

    fn http(&self) -> Http {
        let config = ureq::Agent::config_builder().proxy(None).timeout_recv_response(Some(PATIENCE));
        Http { agent: config.http_status_as_error(false).build().into(), url: format!("http://{}", self.http) }
    }

    fn redis(&self) -> Redis {
        let stream = TcpStream::connect(&self.redis).unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        stream.set_nodelay(true).unwrap();
        Redis { stream: BufReader::new(stream) }
    }

    fn page(&self, name: &str) -> Json {
        self.http().ask("GET", &format!("/{name}"), b"").json()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

struct Http {
    agent: ureq::Agent,
    url: String,
}

impl Http {
    fn ask(&self, method: &str, path: &str, body: &[u8]) -> Answer {
        self.ask_with(method, path, body, &[])
    }

    fn ask_with(&self, method: &str, path: &str, body: &[u8], fields: &[(&str, &str)]) -> Answer {
        let request = ureq::http::Request::builder().method(method).uri(format!("{}{path}", self.url));
        let request = fields.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let mut answer = self.agent.run(request.body(body.to_vec()).unwrap()).unwrap();
        let body = answer.body_mut().read_to_vec().unwrap();
        Answer { status: answer.status().as_u16(), fields: answer.headers().clone(), body }
    }

    fn put(&self, key: &str, value: &str) -> Answer {
        let answer = self.ask("PUT", &format!("/kv/{key}"), value.as_bytes());
        assert_eq!(answer.status, 200, "{}", answer.text());
        answer
    }

    fn get(&self, key: &str) -> Answer {
        self.ask("GET", &format!("/kv/{key}"), b"")
    }
}

#[derive(Debug)]
struct Answer {
    status: u16,
    fields: ureq::http::HeaderMap,
    body: Vec<u8>,
}

impl Answer {
    fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    fn json(&self) -> Json {
        serde_json::from_str(self.text()).unwrap()
    }

    fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

struct Redis {
    stream: BufReader<TcpStream>,
}

impl Redis {
    fn send(&mut self, words: &[&str]) {
        let mut request = format!("*{}\r\n", words.len());
        words.iter().for_each(|word| request += &format!("${}\r\n{word}\r\n", word.len()));
        self.stream.get_mut().write_all(request.as_bytes()).unwrap();
    }

    /// The reply: without its mark, of a string; `nil` if there is none.
    fn reply(&mut self) -> String {
        let mut line = String::new();
        self.stream.read_line(&mut line).unwrap();
        let line = line.trim_end();
        match line.strip_prefix('$') {
            Some("-1") => "nil".to_owned(),
            Some(length) => {
                let mut text = vec![0; length.parse::<usize>().unwrap() + 2];
                self.stream.read_exact(&mut text).unwrap();
                String::from_utf8(text).unwrap().trim_end().to_owned()
            }
            None => line.trim_start_matches(['+', ':']).to_owned(),
        }
    }

    fn ask(&mut self, words: &[&str]) -> String {
        self.send(words);
        self.reply()
    }
}

fn put_get_delete_round_trip(server: &Server) {
    let http = server.http();
    let absent = http.get("apple");
    assert_eq!((absent.status, &absent.json()["message"]), (404, &json!("key not found: apple")));
    let put = http.put("apple", "red");
    let version = put.field("etag").to_owned();
    assert_eq!(json!(version.trim_matches('"')), put.json()["version"]);
    let get = http.get("apple");
    assert_eq!((get.status, get.text(), get.field("etag")), (200, "red", version.as_str()));
    assert_eq!(http.ask("HEAD", "/kv/apple", b"").status, 200);
    assert_eq!(http.ask_with("GET", "/kv/apple", b"", &[("If-None-Match", &version)]).status, 304);
    let later = http.put("apple", "green");
    assert_ne!(later.field("etag"), version);
    assert_eq!(http.ask_with("GET", "/kv/apple", b"", &[("If-None-Match", &version)]).text(), "green");
    for existed in [true, false] {
        let deleted = http.ask("DELETE", "/kv/apple", b"");
        assert_eq!((deleted.status, &deleted.json()["existed"]), (200, &json!(existed)));
        assert_eq!(http.get("apple").status, 404);
    }
}

fn response_headers_list_replicas_and_acks(server: &Server) {
    let http = server.http();
    for answer in [http.put("k", "v"), http.get("k"), http.get("absent"), http.ask("DELETE", "/kv/k", b"")] {
        let [replicas, acks] = ["kvsim-replicas", "kvsim-acks"].map(|name| answer.field(name).split(','));
        let replicas: Vec<&str> = replicas.collect();
        assert_eq!((replicas.len(), answer.field("kvsim-needed")), (3, "2"), "{answer:?}");
        let acks: Vec<&str> = acks.collect();
        assert!(acks.len() >= 2 && acks.iter().all(|node| replicas.contains(node)), "{answer:?}");
    }
}

fn value_expires_after_ttl(server: &Server) {
    let http = server.http();
    assert_eq!(http.ask("PUT", "/kv/short?ttl=300ms", b"v").status, 200);
    assert_eq!(http.ask("PUT", "/kv/long?ttl=1h", b"v").status, 200);
    patiently("it goes", || (http.get("short").status == 404).then_some(()));
    assert_eq!(server.redis().ask(&["GET", "short"]), "nil");
    assert_eq!(http.get("long").text(), "v");
}

#[test]
fn unsupported_http_requests_are_rejected() {
    let server = Server::with(&["--fast", "--max-value", "10"]);
    let http = server.http();
    for (method, path, status) in [
        ("GET", "/kv/k?consistency=one", 400),
        ("PUT", "/kv/k?consistency=all", 400),
        ("PUT", "/kv/k?timeout=5s", 400),
        ("DELETE", "/kv/k?timeout=5s", 400),
        ("POST", "/peer/frames", 404),
        ("POST", "/peer/join", 404),
    ] {
        let answer = http.ask(method, path, b"v");
        assert_eq!((answer.status, &answer.json()["code"]), (status, &json!("KV-E401")), "{path}");
    }
    assert_eq!(http.get("k").status, 404, "nothing was changed");
    let large = http.ask("PUT", "/kv/k", b"12345678901");
    assert_eq!((large.status, &large.json()["code"]), (413, &json!("KV-E131")));
    assert_eq!(http.ask("PUT", "/kv/k", b"1234567890").status, 200);
}

#[test]
fn if_match_loses_no_update() {
    for mode in ["--fast", "--realtime"] {
        let server = Server::start(mode);
        assert_eq!(server.http().ask_with("PUT", "/kv/n", b"0", &[("If-None-Match", "*")]).status, 200);
        let increment = |http: &Http| {
            let read = http.get("n");
            let next = (read.text().parse::<u32>().unwrap() + 1).to_string();
            let tag = read.fields["etag"].to_str().unwrap();
            let status = http.ask_with("PUT", "/kv/n", next.as_bytes(), &[("If-Match", tag)]).status;
            assert!([200, 412].contains(&status), "{mode}: {status}");
            status == 200
        };
        thread::scope(|scope| {
            for http in [(); 4].map(|()| server.http()) {
                scope.spawn(move || (0..10).for_each(|_| while !increment(&http) {}));
            }
        });
        assert_eq!(server.redis().ask(&["INCR", "n"]), "41", "{mode}");
    }
}

fn transaction_checks_reads_and_writes(server: &Server) {
    let http = server.http();
    http.put("ann", "100");
    let transfer = br#"{"if": [{"key": "ann", "value": "100"}, {"key": "bob", "exists": false}],
        "get": [{"key": "ann"}], "put": [{"key": "bob", "value": "100"}], "del": [{"key": "ann"}]}"#;
    let answer = http.ask("POST", "/txn", transfer);
    assert_eq!((answer.status, &answer.json()["values"][0]["value"]), (200, &"100".into()), "{}", answer.text());
    assert_eq!([transfer, &b"{"[..]].map(|body| http.ask("POST", "/txn", body).status), [412, 400]);
    assert_eq!(http.ask("PUT", "/kv/bob?increment=-1", b"").json()["value"], "99");
    assert_eq!(["ann", "bob"].map(|key| server.redis().ask(&["GET", key])), ["nil", "99"]);
}

/// The server is killed while it works on a pipeline of commands that each write all keys.
#[cfg(unix)]
#[test]
fn mset_and_exec_are_atomic_across_kill() {
    let keys = Vec::from_iter((0..300).map(|key| format!("key{key}")));
    for mode in ["--fast", "--realtime"] {
        let directory = tempfile::tempdir().unwrap();
        let mut server = Server::in_directory(mode, directory.path());
        for round in 0..4 {
            let mut redis = server.redis();
            for value in (0..12).map(|turn| format!("{round}.{turn}")) {
                if round % 2 == 0 {
                    redis.send(&Vec::from_iter(
                        ["MSET"].into_iter().chain(keys.iter().flat_map(|key| [&**key, &value])),
                    ));
                } else {
                    redis.send(&["MULTI"]);
                    keys.iter().for_each(|key| redis.send(&["SET", key, &value]));
                    redis.send(&["EXEC"]);
                }
            }
            // The logs grow before a reply is sent.
            let log_bytes = || bytes_in(directory.path());
            let goal = log_bytes() + 20_000 * (1 + round);
            patiently("the logs grow", || (log_bytes() > goal).then_some(()));
            drop(server);

            server = Server::in_directory(mode, directory.path());
            let mut redis = server.redis();
            keys.iter().for_each(|key| redis.send(&["GET", key]));
            let values: std::collections::BTreeSet<String> = keys.iter().map(|_| redis.reply()).collect();
            assert_eq!(values.len(), 1, "{mode}, round {round}: {values:?}");
        }
    }
}

#[cfg(unix)]
fn bytes_in(path: &std::path::Path) -> u64 {
    let Ok(entries) = path.read_dir() else { return path.metadata().map_or(0, |file| file.len()) };
    entries.flatten().map(|entry| bytes_in(&entry.path())).sum()
}

fn http_and_redis_share_data(server: &Server) {
    let (http, mut redis) = (server.http(), server.redis());
    assert_eq!(redis.ask(&["SET", "a", "by redis"]), "OK");
    assert_eq!(http.get("a").text(), "by redis");
    http.put("a", "by http");
    assert_eq!(redis.ask(&["GET", "a"]), "by http");
    http.ask("DELETE", "/kv/a", b"");
    assert_eq!(redis.ask(&["GET", "a"]), "nil");
}

fn http_write_aborts_watching_transaction(server: &Server) {
    let (http, mut redis) = (server.http(), server.redis());
    for (key, is_written) in [("came-and-went", true), ("never-there", false)] {
        assert_eq!(redis.ask(&["WATCH", key]), "OK");
        if is_written {
            http.put(key, "v");
        }
        http.ask("DELETE", &format!("/kv/{key}"), b"");
        assert_eq!([["MULTI"], ["PING"]].map(|words| redis.ask(&words)), ["OK", "QUEUED"]);
        assert_eq!(redis.ask(&["EXEC"]), if is_written { "*-1" } else { "*1" });
        if !is_written {
            assert_eq!(redis.reply(), "PONG");
        }
    }
}

/// Two clients each alternate between HTTP and Redis on their own key, while other clients write other keys.
fn acknowledged_writes_are_visible_across_protocols(server: &Server) {
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        for noise in 0..2 {
            scope.spawn(move || {
                let (http, mut redis) = (server.http(), server.redis());
                while !is_over.load(Ordering::SeqCst) {
                    (0..50).for_each(|number| redis.send(&["SET", &format!("noise{noise}:{number}"), "x"]));
                    http.put(&format!("noise{noise}"), "x");
                    (0..50).for_each(|_| assert_eq!(redis.reply(), "OK"));
                }
            });
        }
        let players: Vec<_> = (0..2)
            .map(|player| {
                scope.spawn(move || {
                    let (http, mut redis) = (server.http(), server.redis());
                    let key = format!("turn{player}");
                    for round in 0..100 {
                        let (first, second) = (format!("{round} by http"), format!("{round} by redis"));
                        http.put(&key, &first);
                        assert_eq!(redis.ask(&["GET", &key]), first);
                        assert_eq!(redis.ask(&["SET", &key, &second]), "OK");
                        assert_eq!(http.get(&key).text(), second);
                    }
                })
            })
            .collect();
        let ended: Vec<_> = players.into_iter().map(|player| player.join()).collect();
        is_over.store(true, Ordering::SeqCst);
        ended.into_iter().for_each(|player| player.unwrap());
    });
}

/// The counter never decreases for a reader.
fn http_reads_see_acknowledged_increments(server: &Server) {
    let counted = &AtomicU64::new(0);
    let is_over = &AtomicBool::new(false);
    server.http().put("counter", "0");
    thread::scope(|scope| {
        let readers: Vec<_> = (0..2)
            .map(|_| {
                scope.spawn(move || {
                    let (http, mut last) = (server.http(), 0);
                    while !is_over.load(Ordering::SeqCst) {
                        let least = counted.load(Ordering::SeqCst).max(last);
                        last = http.get("counter").text().parse::<u64>().unwrap();
                        assert!(last >= least, "{last} after {least}");
                    }
                })
            })
            .collect();
        let writers: Vec<_> = (0..3)
            .map(|_| {
                scope.spawn(move || {
                    let mut redis = server.redis();
                    for _ in 0..100 {
                        let count = redis.ask(&["INCR", "counter"]).parse::<u64>().unwrap();
                        counted.fetch_max(count, Ordering::SeqCst);
                    }
                })
            })
            .collect();
        let ended: Vec<_> = writers.into_iter().map(|writer| writer.join()).collect();
        is_over.store(true, Ordering::SeqCst);
        ended.into_iter().chain(readers.into_iter().map(|reader| reader.join())).for_each(|ended| ended.unwrap());
    });
    assert_eq!(server.http().get("counter").text(), "300");
    server.http().put("counter", "1000");
    assert_eq!(server.redis().ask(&["INCR", "counter"]), "1001");
}

fn clear_deletes_all_keys(server: &Server) {
    let (http, mut redis) = (server.http(), server.redis());
    (0..25).for_each(|number| drop(redis.ask(&["SET", &format!("k{number}"), "v"])));
    let cleared = http.ask("POST", "/clear", b"");
    assert_eq!((cleared.status, &cleared.json()["cleared"]), (200, &json!(25)), "{}", cleared.text());
    assert_eq!((redis.ask(&["DBSIZE"]).as_str(), http.get("k1").status), ("0", 404));
    http.put("k1", "again");
    assert_eq!(redis.ask(&["GET", "k1"]), "again");
}

fn serves_health_metrics_and_keys(server: &Server) {
    let (http, mut redis) = (server.http(), server.redis());
    assert_eq!((http.ask("GET", "/healthz", b"").status, http.ask("GET", "/healthz", b"").text()), (200, "ok\n"));
    (0..25).for_each(|number| drop(redis.ask(&["SET", &format!("k{number}"), "v"])));
    let metrics = http.ask("GET", "/metrics", b"");
    for line in ["kvsim_nodes 5", "kvsim_nodes_up 5", "kvsim_redis_clients 1", "kvsim_redis_commands_total 25"] {
        assert!(metrics.text().lines().any(|found| found == line), "{line} in {}", metrics.text());
    }
    assert!(metrics.text().contains("kvsim_http_requests_total{route=\"/healthz\",status=\"200\"} 2"));
    let (mut keys, mut after) = (Vec::new(), String::new());
    loop {
        let page = http.ask("GET", &format!("/keys?limit=10{after}"), b"").json();
        keys.extend(page["keys"].as_array().unwrap().iter().map(|listed| listed["key"].as_str().unwrap().to_owned()));
        match page["next"].as_str() {
            Some(next) => after = format!("&after={next}"),
            None => break,
        }
    }
    keys.sort();
    let mut written: Vec<String> = (0..25).map(|number| format!("k{number}")).collect();
    written.sort();
    assert_eq!(keys, written);
}

#[cfg(unix)]
fn shutdown_drains_requests(mode: &str) {
    let directory = tempfile::TempDir::new().unwrap();
    let mut server = Server::in_directory(mode, directory.path());
    let mut under_way = TcpStream::connect(&server.http).unwrap();
    under_way.set_read_timeout(Some(PATIENCE)).unwrap();
    under_way.write_all(b"PUT /kv/late HTTP/1.1\r\nHost: localhost\r\nContent-Length: 10\r\n\r\n12345").unwrap();
    // It is looked at before one that comes later.
    assert_eq!(server.http().get("late").status, 404);
    let id = server.child.id().to_string();
    assert!(Command::new("kill").args(["-TERM", &id]).status().unwrap().success());
    patiently("it takes no more", || TcpStream::connect(&server.http).is_err().then_some(()));
    under_way.write_all(b"67890").unwrap();
    let mut answer = String::new();
    under_way.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
    let mut said = String::new();
    server.output.read_to_string(&mut said).unwrap();
    assert!(said.contains("5 logs synced"), "{said}");
    assert!(server.child.wait().unwrap().success());
    let server = Server::in_directory(mode, directory.path());
    assert_eq!(server.http().get("late").text(), "1234567890");
}

/// The load that the command started must stop too, because no other client can stop it.
#[test]
fn disconnect_cancels_running_kvsim_command() {
    let server = Server::start("--realtime");
    let mut operator = server.redis();
    operator.send(&["KVSIM", "clients", "2", "--for", "1h"]);
    let mut other = server.redis();
    let mut clients = || other.ask(&["CLIENT", "LIST"]).lines().count();
    patiently("it is at work", || (server.redis().ask(&["EXISTS", "client:7"]) == "1").then_some(()));
    patiently("who only looked has gone", || (clients() == 2).then_some(()));
    drop(operator);
    patiently("its place is free", || (clients() == 1).then_some(()));
    patiently("its load ends", || {
        let report = other.ask(&["KVSIM", "clients", "1", "--for", "1ms"]);
        report.starts_with("1 client").then_some(())
    });
}

/// The signal handlers must be installed before the server prints its address.
#[cfg(unix)]
#[test]
fn signal_right_after_startup_exits_cleanly() {
    use rustix::process::{Pid, Signal, kill_process};
    for attempt in 0..40 {
        let mut server = Server::start(if attempt % 2 == 0 { "--fast" } else { "--realtime" });
        let signal = if attempt % 4 < 2 { Signal::TERM } else { Signal::INT };
        // At once: a program that does it takes long.
        kill_process(Pid::from_child(&server.child), signal).unwrap();
        let ended = server.child.wait().unwrap();
        assert!(ended.success(), "{signal:?}: {ended}");
    }
}

/// Every test of both kinds of server.
macro_rules! of_both {
    ($($name:ident)*) => {
        mod fast {
            $(#[test] fn $name() { super::$name(&super::Server::start("--fast")); })*
        }
        mod realtime {
            $(#[test] fn $name() { super::$name(&super::Server::start("--realtime")); })*
        }
    };
}

of_both! {
    put_get_delete_round_trip
    response_headers_list_replicas_and_acks
    value_expires_after_ttl
    http_and_redis_share_data
    http_write_aborts_watching_transaction
    acknowledged_writes_are_visible_across_protocols
    http_reads_see_acknowledged_increments
    transaction_checks_reads_and_writes
    clear_deletes_all_keys
    serves_health_metrics_and_keys
    admin_routes_show_and_change_cluster
    clients_cannot_open_server_files
}

/// Also tests the hint of this error. See `tests/cli/error_hints.rs`.
#[test]
fn fast_server_limits_cache_by_bytes_unless_entries_are_given() {
    let hits = |flags: &[&str]| -> u64 {
        let server = Server::with(flags);
        let mut redis = server.redis();
        let keys = || (0..8_000).map(|number| format!("key{number}"));
        // Each of the five nodes serves more than 1,000 of these keys.
        for command in [&["SET", "KEY", "value"][..], &["GET", "KEY"], &["GET", "KEY"]] {
            keys().for_each(|key| redis.send(&[&[command[0], &key], &command[2..]].concat()));
            keys().for_each(|_| drop(redis.reply()));
        }
        let stats = redis.ask(&["KVSIM", "stats"]);
        let nodes = stats.lines().filter(|line| line.contains(" up "));
        nodes.map(|line| line.split_whitespace().nth_back(1).unwrap().replace(',', "").parse::<u64>().unwrap()).sum()
    };
    assert_eq!(hits(&["--fast"]), 8_000);
    assert_eq!(hits(&["--fast", "--cache-entries", "1000"]), 0);
}

#[test]
fn e143_members_need_realtime_server() {
    let members = Server::start("--realtime").page("members");
    assert_eq!(members["members"].as_array().unwrap().len(), 25, "each tells of each: {members}");
    let refused = Server::start("--fast").http().ask("GET", "/members", b"");
    assert_eq!((refused.status, &refused.json()["code"]), (501, &json!("KV-E143")), "{}", refused.text());
    assert!(refused.text().contains("kvsim serve --realtime"), "{}", refused.text());
}

#[test]
fn node_label_cannot_inject_commands() {
    let server = Server::start("--fast");
    for label in ["--force", "node1;%20clear%20--data%20--yes", "%22", "node1%20--force", "%23", "%0a"] {
        let refused = server.http().ask("POST", &format!("/members/{label}/remove"), b"");
        assert_eq!((refused.status, &refused.json()["code"]), (404, &json!("KV-E133")), "{label}: {}", refused.text());
    }
}

#[cfg(unix)]
#[test]
fn fast_shutdown_drains_requests() {
    shutdown_drains_requests("--fast");
}

#[cfg(unix)]
#[test]
fn realtime_shutdown_drains_requests() {
    shutdown_drains_requests("--realtime");
}

/// The command is rejected alone, among other statements, and inside a transaction.
fn clients_cannot_open_server_files(server: &Server) {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name).to_str().unwrap().to_owned();
    std::fs::write(path("pairs"), "secret\tvalue\n").unwrap();
    std::fs::write(path("delays"), "5\n").unwrap();
    let mut redis = server.redis();
    for command in
        [format!("load {}", path("pairs")), format!("dump {}", path("new")), format!("latency file:{}", path("delays"))]
    {
        let is_refused = |answer: &str| answer.contains("KV-E147") && answer.contains("opens a file on the server");
        let alone = redis.ask(&["KVSIM", &command]);
        assert!(alone.starts_with('-') && is_refused(&alone), "{alone}");
        let among_others = redis.ask(&["KVSIM", &format!("count; {command}; count")]);
        assert!(is_refused(&among_others), "{among_others}");
        assert_eq!([redis.ask(&["MULTI"]), redis.ask(&["KVSIM", &command])], ["OK", "QUEUED"]);
        assert_eq!(redis.ask(&["EXEC"]), "*1");
        let queued = redis.reply();
        assert!(is_refused(&queued), "{queued}");
    }
    assert!(!folder.path().join("new").exists());
    assert_eq!(redis.ask(&["GET", "secret"]), "nil");
}

/// The routes return the JSON of the corresponding prompt commands.
fn admin_routes_show_and_change_cluster(server: &Server) {
    let http = server.http();
    let ids = |page: &Json| -> Vec<String> {
        page.as_array().unwrap().iter().map(|node| node["id"].as_str().unwrap().to_owned()).collect()
    };
    let all = ["node1", "node2", "node3", "node4", "node5"];
    let status = server.page("status");
    assert_eq!((&status["command"], ids(&status["nodes"])), (&json!("status"), all.map(str::to_owned).to_vec()));
    assert_eq!(server.page("ring")["command"], "ring");
    http.put("k", "v");
    let repaired = http.ask("POST", "/repair", b"");
    assert_eq!((repaired.status, &repaired.json()["command"]), (200, &json!("repair")), "{}", repaired.text());
    let unknown = http.ask("POST", "/members/node9/remove", b"");
    assert_eq!((unknown.status, &unknown.json()["code"]), (404, &json!("KV-E133")), "{}", unknown.text());
    let removed = http.ask("POST", "/members/node3/remove", b"");
    assert_eq!((removed.status, &removed.json()["nodes"]), (200, &json!(["node3"])), "{}", removed.text());
    assert_eq!(ids(&server.page("status")["nodes"]), ["node1", "node2", "node4", "node5"]);
    assert_eq!(http.get("k").text(), "v");
}

#[test]
fn dead_node_is_removed_by_force() {
    let server = Server::start("--realtime");
    let (http, mut redis) = (server.http(), server.redis());
    assert_eq!(http.ask("DELETE", "/members/node3", b"").status, 200);
    assert!(!redis.ask(&["KVSIM", "kill node2"]).starts_with('-'));
    patiently("it is taken for dead", || {
        let removed = http.ask("DELETE", "/members/node2?force=true", b"");
        (removed.status == 200).then_some(())
    });
    for node in ["node4", "node5"] {
        assert!(!redis.ask(&["KVSIM", &format!("kill {node}")]).starts_with('-'));
    }
    let refused = http.ask("PUT", "/kv/k", b"w");
    let code = refused.json()["code"].as_str().unwrap().to_owned();
    assert!(matches!((refused.status, code.as_str()), (503, "KV-E201") | (504, "KV-E202")), "{}", refused.text());
}

/// If the address is in use, the server fails before it creates the data directory.
#[test]
fn bad_http_address_fails_startup() {
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let directory = tempfile::TempDir::new().unwrap();
    let path = directory.path().join("data");
    let refused = |address: &str| {
        let mut command = Command::new(assert_cmd::cargo::cargo_bin!("kvsim"));
        command.args(["serve", "--fast", "--redis", "127.0.0.1:0", "--http", address, "--data-dir"]).arg(&path);
        let output = command.output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    let (code, said) = refused(&address);
    assert!(code == Some(1) && said.starts_with("KV-E144"), "{said}");
    assert!(!path.exists());
    let (code, said) = refused("0.0.0.0:80");
    assert!(code == Some(2) && said.contains("localhost only"), "{said}");
}

#[expect(clippy::disallowed_methods, reason = "other processes have no other way to tell")]
fn patiently<T>(what: &str, mut is_so: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(value) = is_so() {
            return value;
        }
        assert!(started.elapsed() < PATIENCE, "not in time: {what}");
        thread::sleep(Duration::from_millis(20));
    }
}

/// How long anything may take.
const PATIENCE: Duration = Duration::from_secs(120);
