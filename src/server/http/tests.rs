//! Tests the HTTP server with hand-written requests over loopback sockets.

mod bulk;
mod fake;
mod hostile;
#[path = "../../core/types/testing.rs"]
mod testing;

use kvsim_core::storage::StorageError;
use kvsim_core::types::LimitError;
use kvsim_sim::api::{Absence, Error};
use proptest::prelude::*;

use self::testing::wait_until;
use super::*;
use crate::engine::live::CLIENT_NAME;
use crate::engine::live::messages::tests as samples;
use fake::{Client, Server};

fn server() -> Server {
    Server::start(HttpLimits { max_value: 1000, ..HttpLimits::default() })
}

#[test]
fn put_get_delete_round_trip() {
    let server = server();
    let reply = server.ask("GET", "/kv/apple", "");
    assert_eq!((reply.status, reply.code()), (404, None));
    assert_eq!(reply.json()["message"], "key not found: apple");

    let put = server.ask("PUT", "/kv/apple", b"\x00red\xff");
    assert_eq!((put.status, put.json()), (200, serde_json::json!({ "version": "2.7.0" })));
    assert_eq!(put.field("etag"), "\"2.7.0\"");

    let get = server.ask("GET", "/kv/apple", "");
    assert_eq!((get.status, get.body.as_slice()), (200, &b"\x00red\xff"[..]));
    assert_eq!(get.field("content-type"), "application/octet-stream");
    assert_eq!((get.field("etag"), get.field("content-length")), ("\"2.7.0\"", "5"));

    let head = server.ask("HEAD", "/kv/apple", "");
    assert_eq!((head.status, head.field("content-length")), (200, "5"));
    assert_eq!(server.ask("PUT", "/kv/apple", "green").status, 200);
    assert_eq!(server.ask("POST", "/kv/apple", "increment=1").status, 400);
    assert_eq!(server.ask("GET", "/kv/apple", "").body, b"green");

    let deleted = server.ask("DELETE", "/kv/apple", "");
    assert_eq!(
        (deleted.status, deleted.json()),
        (200, serde_json::json!({ "version": "7.7.0", "existed": true }))
    );
    assert_eq!(server.ask("DELETE", "/kv/apple", "").json()["existed"], false);
    assert_eq!(server.ask("HEAD", "/kv/apple", "").status, 404);
}

#[test]
fn response_headers_list_replicas_and_acks() {
    let server = server();
    for (method, status) in
        [("GET", 404), ("PUT", 200), ("GET", 200), ("HEAD", 200), ("DELETE", 200)]
    {
        let reply = server.ask(method, "/kv/apple", "");
        assert_eq!(reply.status, status);
        let fields = ["kvsim-replicas", "kvsim-acks", "kvsim-needed"].map(|name| reply.field(name));
        assert_eq!(fields, ["a,b", "b", "1"], "{method}");
    }
}

#[test]
fn requests_are_counted_by_pattern() {
    let server = server();

    for (path, pattern) in [
        ("/kv/a/b", "/kv/{*key}"),
        ("/kv/", "/kv/"),
        ("/members/remove", "/members/{label}"),
        ("/members/a/remove", "/members/{label}/remove"),
        ("/members/a/b", "none"),
    ] {
        let status = server.ask("GET", path, "").status;
        assert!(
            server
                .counters
                .text()
                .contains(&format!("{{route=\"{pattern}\",status=\"{status}\"}} 1")),
            "{path}"
        );
    }
}

#[test]
fn read_errors_omit_nothing_changed_note() {
    let server = server();
    for path in ["/kv/", "/kv/%", "/kv/k?ttl=1s", "/keys?limit=0", "/nowhere", "/clear"] {
        assert!(
            !server.ask("GET", path, "").json()["message"].as_str().unwrap().contains("changed"),
            "{path}"
        );
    }
}

#[test]
fn key_listing_is_paginated() {
    let server = server();
    for key in ["a", "b", "%ff"] {
        assert_eq!(server.ask("PUT", &format!("/kv/{key}"), "").status, 200);
    }

    let (mut seen, mut after) = (Vec::new(), String::new());
    loop {
        let page = server.ask("GET", &format!("/keys?limit=1{after}"), "").json();
        let [listed] = page["keys"].as_array().unwrap().as_slice() else {
            panic!("one key: {page}")
        };
        assert_eq!((&listed["value"], listed["version"].is_string()), (&true.into(), true));
        seen.push(match listed["key"].as_str() {
            Some(key) => key.to_owned(),
            None => listed["key_base64"].to_string(),
        });
        after = match (page["next"].as_str(), page["next_base64"].as_str()) {
            (None, None) => break,
            (text, _) => format!("&after={}", text.unwrap_or("%ff")),
        };
    }

    seen.sort();
    assert_eq!(seen, ["\"/w==\"", "a", "b"]);
}

#[test]
fn plus_in_query_is_a_space() {
    let server = server();
    let call = |query: &str| {
        assert_eq!(server.ask("GET", &format!("/keys?{query}"), "").status, 200, "{query}");
        server.fake.last_call()
    };
    assert_eq!(call("after=a+b"), call("%61fter=a%20b"));
    assert_ne!(call("after=a+b"), call("after=a%2Bb"));
    assert_ne!(call("after=a+b"), call("after=a%2520b"));
}

#[test]
fn matching_etag_returns_304() {
    let server = server();
    let version = server.ask("PUT", "/kv/k", "v").field("etag").to_owned();

    for (tags, status) in [
        (version.clone(), 304),
        (format!("\"1.1.1\", W/{version}"), 304),
        ("*".to_owned(), 304),
        ("\"1.1.1\"".to_owned(), 200),
        (version.replace('"', ""), 200),
    ] {
        for method in ["GET", "HEAD"] {
            let reply =
                server.connect().ask(method, "/kv/k", &format!("If-None-Match: {tags}\r\n"), "");
            assert_eq!((reply.status, reply.field("etag")), (status, version.as_str()), "{tags}");
        }
    }

    assert_eq!(server.connect().ask("GET", "/kv/absent", "If-None-Match: *\r\n", "").status, 404);
}

#[test]
fn writes_obey_their_preconditions() {
    let server = server();
    let ask =
        |method, field: &str| server.connect().ask(method, "/kv/k", &format!("{field}\r\n"), "v");
    assert_eq!(ask("PUT", "If-Match: *").status, 412);
    let first = ask("PUT", "If-None-Match: *").field("etag").to_owned();
    assert_eq!(ask("PUT", "If-None-Match: *").json()["code"], "KV-E139");
    assert_eq!(ask("PUT", "If-Match: \"foreign\"").status, 412);

    let unsupported = [
        format!("W/{first}"),
        format!("{first}, \"1.1.1\""),
        first.replace('"', ""),
        String::new(),
    ];
    for tags in unsupported {
        assert_eq!(ask("PUT", &format!("If-Match: {tags}")).status, 400, "{tags}");
    }
    assert_eq!(ask("PUT", &format!("If-None-Match: {first}")).status, 400);

    let second = ask("PUT", &format!("If-Match: {first}")).field("etag").to_owned();
    assert_eq!(ask("DELETE", &format!("If-Match: {first}")).status, 412);
    assert_eq!(ask("DELETE", &format!("If-Match: {second}")).json()["existed"], true);
}

#[test]
fn query_parameters_are_validated_and_forwarded() {
    let server = server();

    for (method, target, call) in [
        ("GET", "/kv/k?consistency=one", "get Some(One)"),
        ("GET", "/kv/k?", "get None"),
        ("GET", "/kv/k?cache=fill", "get None"),
        ("GET", "/kv/k?timeout=2s", "get None Duration(2000000)"),
        ("PUT", "/kv/k?ttl=1.5s&consistency=ALL", "put Some(1.5s) Some(All)"),
        ("PUT", "/kv/k?ttl=%31%30ms", "put Some(10ms) None"),
        ("DELETE", "/kv/k?consistency=quorum", "delete Some(Quorum)"),
        ("DELETE", "/members/node1?force=true", "RemoveNodes { names: [\"node1\"], force: true }"),
        (
            "POST",
            "/members/node1/remove?force=false",
            "RemoveNodes { names: [\"node1\"], force: false }",
        ),
        (
            "POST",
            "/members/node1,b/remove?force=true",
            "RemoveNodes { names: [\"node1\", \"b\"], force: true }",
        ),
        ("POST", "/members/%6eode%31/remove", "RemoveNodes { names: [\"node1\"], force: false }"),
        ("POST", "/repair", "Repair"),
        ("POST", "/clear", "ClearData"),
        ("GET", "/keys", "keys None 1000"),
    ] {
        let reply = server.ask(method, target, "");
        assert!(matches!(reply.status, 200 | 404), "{target}: {reply:?}");
        assert_eq!(server.fake.last_call(), call, "{target}");
    }

    let calls = server.fake.calls.lock().unwrap().len();
    for (method, target) in [
        ("GET", "/kv/k?consistency=most"),
        ("GET", "/kv/k?consistency"),
        ("GET", "/kv/k?consistency=%ff"),
        ("GET", "/kv/k?ttl=5s"),
        ("GET", "/kv/k?timeout=0s"),
        ("GET", "/kv/k?cache=no"),
        ("GET", "/kv/k?timeout=61m"),
        ("GET", "/kv/k?consistency=one&consistency=one"),
        ("PUT", "/kv/k?ttl=0s"),
        ("PUT", "/kv/k?ttl=soon"),
        ("PUT", "/kv/k?ttl=%zz"),
        ("PUT", "/kv/k?Ttl=5s"),
        ("DELETE", "/kv/k?force=true"),
        ("DELETE", "/members/node1?force=yes"),
        ("DELETE", "/members/%ff"),
        ("GET", "/status?x=1"),
        ("GET", "/keys?limit=0"),
        ("GET", "/keys?limit=10001"),
        ("POST", "/clear?force=true"),
        ("GET", "/metrics?x=%1b[2J"),
        ("POST", "/peer/join?x=1"),
    ] {
        let reply = server.ask(method, target, "");
        assert_eq!(
            (reply.status, reply.code().as_deref()),
            (400, Some("KV-E401")),
            "{method} {target}"
        );
    }

    assert_eq!(server.ask("GET", "/keys?after=", "").code().as_deref(), Some("KV-E130"));
    assert_eq!(server.fake.calls.lock().unwrap().len(), calls, "none of it got as far as the node");
}

#[test]
fn key_is_percent_decoded_path_suffix() {
    let server = server();
    let mut written: Vec<&str> =
        vec!["a", "a%2Fb/", "/", "%2f/", "%00", "%ff%fe", "a+b", "%20", "..", "../x", "k/remove"];
    for key in &written {
        assert_eq!(server.ask("PUT", &format!("/kv/{key}"), key).status, 200, "{key}");
    }

    written.extend(["a%2fb%2F", "%61/b/", "a/b%2f"]);
    for key in written {
        let reply = server.ask("GET", &format!("/kv/{key}"), "");
        let body = String::from_utf8(reply.body).unwrap();
        let expected = if key.contains("/b") || key.contains("%2fb") { "a%2Fb/" } else { key };
        assert_eq!((reply.status, body.as_str()), (200, expected), "{key}");
    }

    for key in ["", "%", "a%", "a%2", "%zz", "%2", "%+1", "%-1", "%é"] {
        let reply = server.ask("GET", &format!("/kv/{key}"), "");
        let code = if key.is_empty() { "KV-E130" } else { "KV-E401" };
        assert_eq!((reply.status, reply.code().as_deref()), (400, Some(code)), "{key}");
    }
    assert_eq!(server.ask("PUT", &format!("/kv/{}", "k".repeat(1024)), "").status, 200);

    let reply = server.ask("PUT", &format!("/kv/{}", "k".repeat(1025)), "");
    assert_eq!((reply.status, reply.code().as_deref()), (400, Some("KV-E130")));
}

#[test]
fn metrics_of_an_overloaded_node_fail() {
    let server = server();
    server.fake.is_overloaded.send_replace(true);

    assert_eq!(server.ask("GET", "/metrics", "").status, 503);
}

#[test]
fn serves_status_health_and_metrics() {
    let server = server();
    for (path, page) in [
        ("/status", samples::status()),
        ("/ring", samples::ring()),
        ("/members", samples::members()),
    ] {
        let reply = server.ask("GET", path, "");
        assert_eq!((reply.status, reply.json()), (200, page));
    }

    let healthy = server.ask("GET", "/healthz", "");
    assert_eq!((healthy.status, healthy.body.as_slice()), (200, &b"ok\n"[..]));

    server.fake.ready.send_replace(false);
    let reply = server.ask("GET", "/healthz", "");
    assert_eq!((reply.status, reply.code().as_deref()), (503, Some("KV-E135")));

    server.ask("PUT", "/elsewhere/%1b", "");
    let metrics = server.ask("GET", "/metrics", "");
    assert_eq!(metrics.field("content-type"), "text/plain; version=0.0.4; charset=utf-8");

    let text = String::from_utf8(metrics.body).unwrap();
    let (fake, own) = text.split_once('\n').unwrap();
    assert_eq!(fake, "kvsim_fake 1");

    let requests: Vec<&str> =
        own.lines().filter(|line| line.starts_with("kvsim_http_requests")).collect();
    assert_eq!(
        requests,
        [
            "kvsim_http_requests_total{route=\"/healthz\",status=\"200\"} 1",
            "kvsim_http_requests_total{route=\"/healthz\",status=\"503\"} 1",
            "kvsim_http_requests_total{route=\"/members\",status=\"200\"} 1",
            "kvsim_http_requests_total{route=\"/ring\",status=\"200\"} 1",
            "kvsim_http_requests_total{route=\"/status\",status=\"200\"} 1",
            "kvsim_http_requests_total{route=\"none\",status=\"404\"} 1",
        ]
    );
    assert!(own.ends_with("\nkvsim_http_connections_refused_total 0\n"));
}

#[test]
fn peer_routes_validate_and_forward_requests() {
    let server = server();
    let frames = vec![7; 100_000];
    let hear = |fields: &str| server.connect().ask("POST", "/peer/frames", fields, &frames);
    assert_eq!(hear("kvsim-cluster: 0000000000000abc\r\n").status, 204);
    assert_eq!(server.fake.last_call(), "hear 100000");

    let other = server.connect().ask(
        "POST",
        "/peer/frames",
        "kvsim-cluster: 0000000000000abc\r\n",
        b"another version",
    );
    assert_eq!((other.status, other.code().as_deref()), (400, Some("KV-E401")));

    for fields in [
        "",
        "kvsim-cluster: abc\r\n",
        "kvsim-cluster: +000000000000abc\r\n",
        "kvsim-cluster: 0000000000000xyz\r\n",
        "kvsim-cluster: 0000000000000abc\r\nkvsim-node: x\r\n",
        "kvsim-node: 7\r\n",
    ] {
        let reply = hear(fields);
        assert_eq!((reply.status, reply.code().as_deref()), (400, Some("KV-E401")), "{fields}");
    }

    let reply = server.ask("POST", "/peer/join", "joiner");
    assert_eq!((reply.status, reply.body.as_slice()), (200, &b"welcome joiner"[..]));

    let reply = server.ask("POST", "/peer/join", "");
    assert_eq!((reply.status, reply.code().as_deref()), (503, Some("KV-E135")));
}

/// Another node may have taken over an address. A request can therefore name the cluster and node
/// that it expects.
#[test]
fn wrong_cluster_or_node_returns_421() {
    let server = server();
    let (cluster, node) = ("kvsim-cluster: 0000000000000abc\r\n", "kvsim-node: 7\r\n");
    for fields in [String::new(), cluster.to_owned(), format!("{cluster}{node}")] {
        let reply = server.connect().ask("PUT", "/kv/k", &fields, b"v");
        assert_eq!(reply.status, 200, "{fields}");
        assert_eq!(
            (reply.field("kvsim-cluster"), reply.field("kvsim-node")),
            ("0000000000000abc", "7")
        );
    }

    let calls = server.fake.calls.lock().unwrap().len();
    for fields in
        ["kvsim-cluster: 0000000000000abd\r\n".to_owned(), format!("{cluster}kvsim-node: 8\r\n")]
    {
        for (method, target) in
            [("PUT", "/kv/k"), ("GET", "/kv/k"), ("GET", "/nowhere"), ("POST", "/peer/frames")]
        {
            let reply = server.connect().ask(method, target, &fields, b"v");
            assert_eq!(
                (reply.status, reply.code().as_deref()),
                (421, Some("KV-E401")),
                "{method} {target} {fields}"
            );
            assert_eq!(
                (reply.field("kvsim-cluster"), reply.field("kvsim-node")),
                ("0000000000000abc", "7")
            );
        }
    }

    assert_eq!(server.fake.calls.lock().unwrap().len(), calls, "none of it got as far as the node");
}

#[test]
fn head_follows_rfc_9112() {
    let server = server();
    let packed = "PUT /kv/k HTTP/1.1\r\nHost: localhost\r\n\
                  Transfer-Encoding: gzip, chunked\r\n\r\n1\r\nv\r\n0\r\n\r\n";
    for (request, status) in [("GET /healthz HTTP/1.0\r\n\r\n", 200), (packed, 501)] {
        let mut client = server.connect();
        client.send(request);
        assert_eq!(client.reply(false).unwrap().status, status, "{request}");
    }
}

#[test]
fn undecided_node_refuses_any_cluster() {
    let server = server();
    server.fake.phase.send_replace(Phase::Undecided);
    let reply = server.connect().ask("PUT", "/kv/k", "kvsim-cluster: 0000000000000abc\r\n", b"v");
    assert_eq!(reply.status, 421);
    assert_eq!(server.fake.last_call(), "");
}

/// The leader sends its first messages before the joining node has learned its ID.
#[test]
fn joining_node_delays_peer_requests() {
    let server = server();
    server.fake.phase.send_replace(Phase::Joining);
    let idle_receivers = server.fake.phase.receiver_count();
    let mut peer = server.connect();
    let request = std::thread::spawn(move || {
        peer.ask("POST", "/peer/frames", "kvsim-cluster: 0000000000000abc\r\n", b"x").status
    });

    // The connection holds one receiver, and its waiting request another.
    wait_until("the request waits", || {
        server.fake.phase.receiver_count() >= idle_receivers + 2 || request.is_finished()
    });
    assert_eq!(server.ask("GET", "/status", "").status, 200);
    server.fake.phase.send_replace(Phase::Running(fake::IDENTITY));
    assert_eq!(request.join().unwrap(), 204);
}

#[test]
fn init_validates_its_decision() {
    let server = server();
    let join = |contact| format!(r#"{{"join": {{"contact": "{contact}", "cluster": null}}}}"#);
    for wrong in ["", "{}", r#""leave""#, &join("example.org:80")] {
        assert_eq!(server.ask("POST", "/init", wrong).status, 400, "{wrong}");
    }
    assert_eq!(server.fake.last_call(), "");

    assert_eq!(server.ask("POST", "/init", join("127.0.0.1:1")).status, 204);
    assert_eq!(server.ask("POST", "/init", r#""found""#).status, 204);
    assert_eq!(server.fake.last_call(), "Found");
}

#[test]
fn node_errors_map_to_http_statuses() {
    let server = server();
    for (method, target, status, code) in [
        ("GET", "/kv/no%20quorum", 503, "KV-E201"),
        ("DELETE", "/members/node9", 404, "KV-E133"),
        ("DELETE", "/members/busy", 409, "KV-E301"),
        ("POST", "/members/busy/remove", 409, "KV-E301"),
    ] {
        let reply = server.ask(method, target, "");
        assert_eq!((reply.status, reply.code().as_deref()), (status, Some(code)), "{target}");
    }

    let timeout = || Error::ReadTimeout { needed: 2, acks: Vec::new(), missing: Vec::new() };
    let full = StorageError::DiskFull { file: "f".to_owned() };
    let failed = StorageError::FlushFailed { file: "f".to_owned(), why: "w".to_owned() };

    for (error, status) in [
        (Error::Limit(LimitError::Value { len: 2, max: 1 }), 413),
        (Error::NodeExists { label: "n".to_owned() }, 409),
        (Error::NodeDown { label: "n".to_owned() }, 503),
        (timeout(), 504),
        (Error::Storage(full), 507),
        (Error::Storage(failed), 500),
    ] {
        assert_eq!(error::HttpError::from(error).status, status);
    }
}

#[test]
fn unknown_methods_and_paths_are_rejected() {
    let server = server();

    for (method, target, allowed) in [
        ("PATCH", "/kv/k", "GET,HEAD,PUT,POST,DELETE"),
        ("OPTIONS", "/kv/k", "GET,HEAD,PUT,POST,DELETE"),
        ("TRACE", "/kv/", "GET,HEAD,PUT,POST,DELETE"),
        ("POST", "/status", "GET,HEAD"),
        ("GET", "/members/node1", "DELETE"),
        ("GET", "/members/node1/remove", "POST"),
        ("GET", "/peer/frames", "POST"),
        ("BREW", "/healthz", "GET,HEAD"),
    ] {
        let reply = server.ask(method, target, "");
        assert_eq!(
            (reply.status, reply.code().as_deref()),
            (405, Some("KV-E401")),
            "{method} {target}"
        );
        assert_eq!(reply.field("allow"), allowed, "{method} {target}");
    }

    for target in
        ["/x", "/kv", "/status/", "//status", "/members/", "/peer", "*", "/metrics/x", "/KV/k"]
    {
        let reply = server.ask("GET", target, "");
        assert_eq!((reply.status, reply.code().as_deref()), (404, Some("KV-E401")), "{target}");
    }
}

#[test]
fn keep_alive_and_pipelining_work() {
    let server = server();
    let mut client = server.connect();
    for round in 0..50 {
        assert_eq!(client.ask("PUT", "/kv/k", "", round.to_string()).status, 200);
        assert_eq!(client.ask("GET", "/kv/k", "", "").body, round.to_string().as_bytes());
        assert_eq!(client.ask("GET", "/kv/absent", "", "").status, 404);
    }

    let put = |body: &str| {
        format!(
            "PUT /kv/k HTTP/1.1\r\nHost: [::1]:80\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
    };

    let get = "GET http://localhost/kv/k HTTP/1.1\r\nHost: LocalHost\r\n\r\n";
    client.send([&put("one"), get, "\r\n", &put("two"), get].concat());
    let bodies = [(); 4].map(|()| String::from_utf8(client.reply(false).unwrap().body).unwrap());
    assert_eq!((bodies[1].as_str(), bodies[3].as_str()), ("one", "two"));
}

/// The server closes after `Connection: close`, HTTP/1.0, an unread body or a chunked body. It does
/// not answer a pipelined request.
#[test]
fn non_reusable_connection_is_closed() {
    let server = server();
    let closing = "GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: x, Close\r\n\r\n";
    let old = "GET /healthz HTTP/1.0\r\nHost: localhost\r\nConnection: keep-alive\r\n\r\n";
    let unread = "GET /healthz HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\n";

    let chunked = "PUT /kv/k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n\
                   2\r\nab\r\n1;x=y\r\nc\r\n0\r\nt: u\r\n\r\n";
    for request in [closing, old, unread, chunked] {
        let mut client = server.connect();
        // What follows is not answered: it could be what the first one's body was to hide.
        client.send([request, "GET /status HTTP/1.1\r\nHost: localhost\r\n\r\n"].concat());
        let reply = client.reply(false).unwrap();
        assert_eq!((reply.status, reply.field("connection")), (200, "close"), "{request}");
        assert!(client.is_closed(), "{request}");
    }
    assert_eq!(server.ask("GET", "/kv/k", "").body, b"abc");
}

#[test]
fn head_is_complete_only_at_blank_line() {
    let server = server();
    let head = "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n";
    for cut in 1..head.len() {
        let mut client = server.connect();
        client.send(&head[..cut]);
        assert!(!client.hears(Duration::from_millis(2)), "{cut}");
        client.send(&head[cut..]);
        assert_eq!(client.reply(false).unwrap().status, 200, "{cut}");
    }
}

#[test]
fn expect_100_continue_is_honored() {
    let server = server();
    let mut client = server.connect();
    client.send(
        "PUT /kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\
         Expect: 100-continue\r\n\r\n",
    );
    assert!(client.hears(std::time::Duration::from_secs(10)));
    client.send("v");
    assert_eq!(client.reply(false).unwrap().status, 200);
}

#[test]
fn requests_exactly_at_limits_are_accepted() {
    let server = server();
    assert_eq!(server.ask("PUT", "/kv/k", [0; 1000]).status, 200);
    let bare = "GET /healthz HTTP/1.1\r\nHost: localhost\r\nx: \r\n\r\n";
    let long = bare.replace("x: ", &format!("x: {}", "y".repeat(MAX_HEAD_BYTES - bare.len())));
    let many = bare.replace("x: \r\n", &"x: y\r\n".repeat(MAX_HEADERS - 1));
    for head in [long, many] {
        let mut client = server.connect();
        client.send(head);
        assert_eq!(client.reply(false).unwrap().status, 200);
    }
    assert_eq!(server.counters.all_hostile(), 0);
}

/// The server stops reading a chunked body at the limit, so it cannot know the size.
#[test]
fn too_large_value_has_size_only_if_announced() {
    let server = server();
    let announced = server.ask("PUT", "/kv/k", [0; 5000]).json();
    assert!(
        announced["message"].as_str().unwrap().contains("(5000 bytes, the limit is 1000)"),
        "{announced}"
    );

    let mut client = server.connect();
    let chunks = format!("258\r\n{}\r\n", "v".repeat(600)).repeat(5);
    client.send(format!(
        "PUT /kv/k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n\
         {chunks}0\r\n\r\n"
    ));
    let chunked = client.reply(false).unwrap().json();
    assert!(
        chunked["message"].as_str().unwrap().contains("(more than the limit of 1000 bytes)"),
        "{chunked}"
    );
    for field in ["code", "hint", "indeterminate"] {
        assert_eq!(chunked[field], announced[field], "{field}");
    }
}

#[test]
fn excess_connections_get_503() {
    let server = Server::start(HttpLimits { connections: 3, ..HttpLimits::default() });
    let mut clients = [(); 3].map(|()| server.connect());
    for client in &mut clients {
        assert_eq!(client.ask("GET", "/healthz", "", "").status, 200);
    }

    for round in 1..=3 {
        let mut late = server.connect();
        let reply = late.ask("GET", "/healthz", "", "");
        assert_eq!((reply.status, reply.field("connection")), (503, "close"));
        assert_eq!(reply.code().as_deref(), Some("KV-E203"));
        assert!(late.is_closed());
        assert_eq!(server.counters.lock().refused, round);
    }
    let frames = "Kvsim-Cluster: 0000000000000abc\r\n";

    // The places of those who were turned away are free again, sooner or later.
    let node = || {
        let tries = std::iter::repeat_with(|| server.connect()).take(10_000);
        let mut tries =
            tries.map(|mut node| (node.ask("POST", "/peer/frames", frames, "").status, node));
        tries.find(|(status, _)| *status == 204).expect("clients do not keep nodes out")
    };

    let nodes: Vec<(u16, Client)> =
        (0..HttpLimits::default().peer_connections).map(|_| node()).collect();
    let told = server.connect().reply(false).unwrap();
    assert_eq!(
        told.code().as_deref(),
        Some("KV-E203"),
        "without a word when there are too many of all"
    );

    drop(nodes);
    let [first, second, third] = &mut clients;
    assert_eq!(first.ask("GET", "/healthz", "", "").status, 200);
    assert_eq!(second.ask("GET", "/healthz", "Connection: close\r\n", "").status, 200);
    assert!(second.is_closed());

    third.end();
    assert!(third.is_closed());

    for _ in 0..2 {
        // Both places are free again, sooner or later.
        let freed =
            std::iter::repeat_with(|| server.connect().ask("GET", "/healthz", "", "").status);
        assert!(freed.take(10_000).any(|status| status == 200));
    }
}

#[test]
fn idle_clients_do_not_block_peers() {
    let idle = Duration::from_secs(3_600);
    let server = Server::start(HttpLimits {
        connections: 2,
        peer_connections: 2,
        idle,
        ..HttpLimits::default()
    });
    let post = |node: &mut Client| {
        node.ask("POST", "/peer/frames", "Kvsim-Cluster: 0000000000000abc\r\n", "").status
    };
    let mut clients: Vec<Client> = (0..10).map(|_| server.connect()).collect();
    let mut node = server.connect();
    assert_eq!(post(&mut node), 204);

    clients.extend((0..10).map(|_| server.connect()));
    assert_eq!(post(&mut server.connect()), 204);
    assert_eq!(post(&mut node), 204, "a node keeps its place");
}

#[test]
fn idle_timeout_spares_busy_connections() {
    let span = Duration::from_millis(200);
    let server = Server::start(HttpLimits { idle: span, ..HttpLimits::default() });
    let mut working = server.connect();
    working.send("GET /kv/wait HTTP/1.1\r\nHost: localhost\r\n\r\n");
    let mut used = server.connect();
    assert_eq!(used.ask("GET", "/healthz", "", "").status, 200);
    assert!(used.is_closed());
    assert!(server.connect().is_closed());
    // By now the node has worked for twice as long as another may do nothing.
    assert!(!working.hears(span / 20));
    server.fake.open.send_replace(true);
    assert_eq!(working.reply(false).unwrap().status, 404);
    assert_eq!(server.counters.all_hostile(), 0, "to do nothing is no harm");
}

#[test]
fn shutdown_drains_in_flight_requests() {
    let mut server = server();
    let (mut working, mut idle) = (server.connect(), server.connect());
    let mut slow = server.connect();
    slow.send("GET /hea");
    assert_eq!(idle.ask("GET", "/healthz", "", "").status, 200);

    working.send("GET /kv/wait HTTP/1.1\r\nHost: localhost\r\n\r\n");
    wait_until("the request arrives", || server.fake.last_call().starts_with("get"));
    server.stop();
    assert!(idle.is_closed());
    assert!(slow.is_closed());
    assert!(!working.hears(Duration::from_millis(50)));

    server.fake.open.send_replace(true);
    assert_eq!(working.reply(false).unwrap().status, 404);
    assert!(working.is_closed());

    server.join();
    assert!(std::net::TcpStream::connect(("127.0.0.1", server.port)).is_err());
}

#[test]
fn shutdown_gives_up_after_timeout() {
    let mut server =
        Server::start(HttpLimits { finish: Duration::from_millis(50), ..HttpLimits::default() });
    let mut client = server.connect();
    client.send("GET /kv/wait HTTP/1.1\r\nHost: localhost\r\n\r\n");
    wait_until("the request arrives", || server.fake.last_call().starts_with("get"));
    server.stop();
    server.join();
    assert!(client.is_closed());
}

#[test]
fn handler_panic_closes_only_its_connection() {
    let server = server();
    let mut client = server.connect();
    client.send("GET /kv/panic HTTP/1.1\r\nHost: localhost\r\n\r\n");
    assert!(client.is_closed());
    assert_eq!(server.ask("GET", "/healthz", "").status, 200);
}

#[test]
fn only_loopback_hosts_are_local() {
    for host in [
        "localhost",
        "LOCALHOST",
        "127.0.0.1",
        "[::1]",
        "localhost:1",
        "127.0.0.1:65535",
        "[::1]:80",
    ] {
        assert!(head::is_local(host), "{host}");
    }

    for host in [
        "",
        ":",
        ":80",
        "::1",
        "[::1",
        "[::1]x",
        "[::1]:",
        "localhost:",
        "localhost:+80",
        "localhost:65536",
    ] {
        assert!(!head::is_local(host), "{host}");
    }

    for host in [
        "localhost.",
        "localhost:80:80",
        "a@localhost",
        "localhost/",
        "127.1",
        "0.0.0.0",
        "[::ffff:127.0.0.1]",
    ] {
        assert!(!head::is_local(host), "{host}");
    }
}

/// A server for all of a property's cases.
fn shared() -> &'static Server {
    static SHARED: std::sync::OnceLock<Server> = std::sync::OnceLock::new();
    SHARED.get_or_init(server)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Any percent-encoding of a key names the same key.
    #[test]
    fn arbitrary_keys_and_values_round_trip(
        key in prop::collection::vec(any::<(u8, bool)>(), 1..60),
        value in prop::collection::vec(any::<u8>(), 0..300),
    ) {
        let plain =
            |byte: u8| byte.is_ascii_alphanumeric() || b"-._~/+:@!$&'()*,;=".contains(&byte);
        let escaped = |(byte, is_bare): &(u8, bool)| match byte {
            byte if *is_bare && plain(*byte) => char::from(*byte).to_string(),
            byte if *is_bare => format!("%{byte:02x}"),
            byte => format!("%{byte:02X}"),
        };
        let target: String = key.iter().map(escaped).collect();
        let other: String = key.iter().map(|(byte, _)| format!("%{byte:02x}")).collect();
        let mut client = Client::to(shared().port);
        prop_assert_eq!(client.ask("PUT", &format!("/kv/{target}"), "", &value).status, 200);
        prop_assert_eq!(client.ask("GET", &format!("/kv/{other}"), "", "").body, value);
        prop_assert_eq!(client.ask("DELETE", &format!("/kv/{other}"), "", "").status, 200);
        prop_assert_eq!(client.ask("GET", &format!("/kv/{target}"), "", "").status, 404);
    }
}

#[test]
fn oversized_transaction_gets_e131() {
    let server = Server::start(HttpLimits::default());
    let length = crate::engine::live::transaction::MAX_TRANSACTION_BODY + 1;
    let chunked = format!("Transfer-Encoding: chunked\r\n\r\n{length:x}\r\n{}", " ".repeat(length));
    for rest in [format!("Content-Length: {length}\r\n\r\n"), chunked] {
        let mut client = server.connect();
        client.send(format!("POST /txn HTTP/1.1\r\nHost: localhost\r\n{rest}"));
        let reply = client.reply(false).unwrap();
        assert_eq!((reply.status, reply.code().as_deref()), (413, Some("KV-E131")));
    }
    assert_eq!(server.fake.last_call(), "");
}

#[test]
fn indeterminate_update_has_its_own_hint() {
    let server = Server::start(HttpLimits::default());
    for (method, target, fields, advice) in [
        ("POST", "/kv/timeout?increment=1", "", "GET the key with `?consistency=quorum`"),
        ("PUT", "/kv/timeout", "If-None-Match: *\r\n", "with the same condition"),
        ("DELETE", "/kv/timeout", "If-Match: *\r\n", "with the same condition"),
    ] {
        let reply = server.connect().ask(method, target, fields, "");
        let error = reply.json();
        assert_eq!(reply.status, 504, "{error}");
        assert_eq!(error["indeterminate"], true, "{error}");
        assert!(error["hint"].as_str().unwrap().contains(advice), "{error}");
    }
}

#[test]
fn hints_use_the_syntax_of_the_sender() {
    let missing = || vec![("b".to_owned(), Absence::NoAnswer)];
    let no_quorum =
        || Error::NoQuorum { is_write: true, needed: 2, reachable: 1, missing: Vec::new() };
    let silent = || Error::ReadTimeout { needed: 2, acks: Vec::new(), missing: missing() };
    let contended = || Error::Contended { may_have_written: false };
    let cases: [(&dyn Fn() -> Error, _, _); _] = [
        (&no_quorum, "`?consistency=1`", "`--consistency 1`"),
        (&silent, "`?timeout=DURATION` if", "`--timeout` if"),
        (&silent, "to another node", "`--via NODE`"),
        (&contended, "`?timeout=DURATION`", "`--timeout`"),
    ];
    let requests = [
        ("GET", "/kv/a", ""),
        ("PUT", "/kv/a", "1"),
        ("DELETE", "/kv/a", ""),
        ("POST", "/txn", r#"{"get": [{"key": "a"}]}"#),
    ];

    let server = server();
    for (error, in_url, at_prompt) in cases {
        for (method, target, body) in requests {
            for (sender, advice) in [("curl/8.14.1", in_url), (CLIENT_NAME, at_prompt)] {
                *server.fake.next_error.lock().unwrap() = Some(error());
                let field = format!("User-Agent: {sender}\r\n");
                let reply = server.connect().ask(method, target, &field, body).json();
                let hint = reply["hint"].as_str().unwrap();
                assert!(hint.contains(advice), "{sender}, {method} {target}: {hint}");
            }
        }
    }
}
