//! Tests the HTTP interface as curl uses it. The tests in `src/server/http` have only a fake behind
//! the routes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;

use serde_json::{Value as Json, json};

use super::world::{Node, PATIENCE, World, wait_until};

#[test]
fn etag_follows_the_value() {
    let mut world = World::new();
    let http = Http::to(world.cluster(1)[0]);
    let absent = http.get("apple");
    assert_eq!((absent.status, &absent.json()["message"]), (404, &json!("key not found: apple")));

    let put = http.put("apple", "red");
    let version = put.header("etag");
    assert_eq!(json!(version.trim_matches('"')), put.json()["version"]);
    let get = http.get("apple");
    assert_eq!((get.status, &*get.body, get.header("etag")), (200, "red", version));
    assert_eq!(http.ask_with("GET", "/kv/apple", "", &[("If-None-Match", version)]).status, 304);

    assert_ne!(http.put("apple", "green").header("etag"), version);
    assert_eq!(http.ask_with("GET", "/kv/apple", "", &[("If-None-Match", version)]).body, "green");
    for existed in [true, false] {
        let deleted = http.ask("DELETE", "/kv/apple", "");
        assert_eq!((deleted.status, &deleted.json()["existed"]), (200, &json!(existed)));
        assert_eq!(http.get("apple").status, 404);
    }
}

#[test]
fn get_honours_if_match() {
    let mut world = World::new();
    let http = Http::to(world.cluster(1)[0]);
    let put = http.put("apple", "red");
    let version = put.header("etag");
    let status = |key, tags: &str| http.ask_with("GET", key, "", &[("If-Match", tags)]).status;
    for tags in ["*", version, &format!("\"1.1.1\", {version}")] {
        assert_eq!(status("/kv/apple", tags), 200, "{tags}");
    }
    for tags in ["\"1.1.1\"", &format!("W/{version}")] {
        assert_eq!(status("/kv/apple", tags), 412, "{tags}");
    }
    assert_eq!(status("/kv/pear", "*"), 404);
}

#[test]
fn write_that_would_be_misread_is_refused() {
    let mut world = World::new();
    let http = Http::to(world.cluster(1)[0]);
    http.put("n", "41");
    let increment = http.ask("PUT", "/kv/n?increment=1", "");
    assert!(increment.status == 400 && increment.body.contains("POST"), "{increment:?}");
    let part = http.ask_with("PUT", "/kv/n", "2", &[("Content-Range", "bytes 1-1/2")]);
    assert_eq!((part.status, &*http.get("n").body), (400, "41"));
}

#[test]
fn response_headers_list_replicas_and_acks() {
    let mut world = World::new();
    let http = Http::to(world.cluster(3)[0]);
    for answer in
        [http.put("k", "v"), http.get("k"), http.get("absent"), http.ask("DELETE", "/kv/k", "")]
    {
        let [replicas, acks] =
            ["kvsim-replicas", "kvsim-acks"].map(|name| answer.header(name).split(','));
        let replicas: BTreeSet<_> = replicas.into_iter().collect();
        let acks: BTreeSet<_> = acks.into_iter().collect();
        assert_eq!((replicas.len(), answer.header("kvsim-needed")), (3, "2"), "{answer:?}");
        assert!(acks.len() >= 2, "{answer:?}");
        assert!(acks.is_subset(&replicas), "{answer:?}");
    }
}

#[test]
fn value_expires_after_ttl() {
    let mut world = World::new();
    let http = Http::to(world.cluster(1)[0]);
    http.put("short?ttl=300ms", "v");
    http.put("long?ttl=1h", "v");
    wait_until("it expires", || http.get("short").status == 404);
    assert_eq!(http.get("long").body, "v");
}

#[test]
fn max_value_limits_the_body() {
    let (mut world, node) = (World::new(), Node::new());
    world.found(node, &["--max-value", "10"]);
    let http = Http::to(node);
    let large = http.ask("PUT", "/kv/k", "12345678901");
    assert_eq!((large.status, &large.json()["code"]), (413, &json!("KV-E131")));
    assert_eq!(http.get("k").status, 404);
    http.put("k", "1234567890");
}

#[test]
fn if_match_loses_no_update() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    assert_eq!(Http::to(node).ask_with("PUT", "/kv/n", "0", &[("If-None-Match", "*")]).status, 200);

    let increment = |http: &Http| {
        let read = http.get("n");
        let next = (read.body.parse::<u32>().unwrap() + 1).to_string();
        let answer = http.ask_with("PUT", "/kv/n", &next, &[("If-Match", read.header("etag"))]);
        assert!([200, 412].contains(&answer.status), "{answer:?}");
        answer.status == 200
    };

    thread::scope(|scope| {
        for http in [node; 4].map(Http::to) {
            scope.spawn(move || (0..10).for_each(|_| while !increment(&http) {}));
        }
    });
    assert_eq!(Http::to(node).get("n").body, "40");
}

#[test]
fn reads_see_acknowledged_increments() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    let acknowledged = &AtomicU64::new(0);

    thread::scope(|scope| {
        for http in [node; 3].map(Http::to) {
            scope.spawn(move || {
                for _ in 0..20 {
                    let sum = http.ask("POST", "/kv/counter?increment=1", "").json()["value"]
                        .as_str()
                        .unwrap()
                        .parse()
                        .unwrap();
                    let least = acknowledged.fetch_max(sum, Ordering::SeqCst).max(sum);
                    let read: u64 = http.get("counter").body.parse().unwrap();
                    assert!(read >= least, "{read} after {least}");
                }
            });
        }
    });

    assert_eq!(Http::to(node).get("counter").body, "60");
}

#[test]
fn transaction_checks_reads_and_writes() {
    let mut world = World::new();
    let http = Http::to(world.cluster(1)[0]);
    http.put("ann", "100");

    let transfer = r#"{"if": [{"key": "ann", "value": "100"}, {"key": "bob", "exists": false}],
        "get": [{"key": "ann"}],
        "put": [{"key": "bob", "value": "100"}],
        "del": [{"key": "ann"}]}"#;
    let answer = http.ask("POST", "/txn", transfer);
    assert_eq!(
        (answer.status, &answer.json()["values"][0]["value"]),
        (200, &json!("100")),
        "{answer:?}"
    );
    assert_eq!([transfer, "{"].map(|body| http.ask("POST", "/txn", body).status), [412, 400]);
    assert_eq!(http.ask("POST", "/kv/bob?increment=-1", "").json()["value"], "99");
    assert_eq!((http.get("ann").status, &*http.get("bob").body), (404, "99"));
}

#[test]
fn pages_list_each_key_once() {
    let mut world = World::new();
    let node = world.cluster(1)[0];
    let mut written = world.put_all(&[node], "k", 25);

    let mut listed = Vec::new();
    let mut after = String::new();
    loop {
        let page = world.page(node, &format!("keys?limit=10{after}"));
        listed.extend(
            page["keys"]
                .as_array()
                .unwrap()
                .iter()
                .map(|entry| entry["key"].as_str().unwrap().to_owned()),
        );
        let Some(next) = page["next"].as_str() else { break };
        after = format!("&after={next}");
    }

    listed.sort();
    written.sort();
    assert_eq!((listed.len(), listed), (25, written));
}

#[test]
fn metrics_count_keys_and_requests() {
    let mut world = World::new();
    let http = Http::to(world.cluster(1)[0]);
    http.put("a", "1");
    http.put("b", "2");
    let metrics = http.ask("GET", "/metrics", "").body;
    for line in ["kvsim_keys 2", "kvsim_http_requests_total{route=\"/kv/{*key}\",status=\"200\"} 2"]
    {
        assert!(metrics.lines().any(|found| found == line), "{line} in {metrics}");
    }
}

/// The signal handlers must be installed before the node prints its address.
#[test]
fn signal_right_after_startup_exits_cleanly() {
    for signal in ["TERM", "INT"] {
        let (mut world, node) = (World::new(), Node::new());
        world.start(node, &[]);
        world.says(node, "listening on");
        world.signal(node, signal);
        world.await_exit(node);
    }
}

/// A client that sends and sees headers.
struct Http {
    agent: ureq::Agent,
    node: Node,
}

impl Http {
    fn to(node: Node) -> Http {
        let config =
            ureq::Agent::config_builder().proxy(None).timeout_recv_response(Some(PATIENCE));
        Http { agent: config.http_status_as_error(false).build().into(), node }
    }

    fn ask(&self, method: &str, path: &str, body: &str) -> Answer {
        self.ask_with(method, path, body, &[])
    }

    fn ask_with(&self, method: &str, path: &str, body: &str, headers: &[(&str, &str)]) -> Answer {
        let mut request = ureq::http::Request::builder().method(method).uri(self.node.url(path));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let mut answer = self.agent.run(request.body(body).unwrap()).unwrap();
        let body = answer.body_mut().read_to_string().unwrap();
        Answer { status: answer.status().as_u16(), headers: answer.headers().clone(), body }
    }

    #[track_caller]
    fn put(&self, key: &str, value: &str) -> Answer {
        let answer = self.ask("PUT", &format!("/kv/{key}"), value);
        assert_eq!(answer.status, 200, "{answer:?}");
        answer
    }

    fn get(&self, key: &str) -> Answer {
        self.ask("GET", &format!("/kv/{key}"), "")
    }
}

#[derive(Debug)]
struct Answer {
    status: u16,
    headers: ureq::http::HeaderMap,
    body: String,
}

impl Answer {
    fn json(&self) -> Json {
        serde_json::from_str(&self.body).unwrap()
    }

    fn header(&self, name: &str) -> &str {
        self.headers[name].to_str().unwrap()
    }
}
