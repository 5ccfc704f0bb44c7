//! Routing, against fake nodes that give canned responses.

mod bulk;

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::thread;

use kvsim_core::types::{Condition, Key, KeyChange, KeyWrite, Level, Transaction};
use kvsim_sim::api::{Inspection, KeyAction, KeyRequest, RequestOptions};
use serde_json::json;

use super::messages::tests::status;
use super::*;

/// What a node says to a request: `GET /kv/a?consistency=quorum` and its body. None where it breaks
/// off.
type Words = dyn Fn(&str, &[u8]) -> Option<(u16, String, String)> + Send;

/// A node that says what it is told to, and keeps what it was asked. It is whoever is asked, unless
/// its words name another.
struct Fake {
    address: String,
    asked: Arc<Mutex<Vec<String>>>,
}

impl Fake {
    /// A port first, for others have to know it.
    fn listen() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        (listener, address)
    }

    fn serve(listener: TcpListener, words: Box<Words>) -> Fake {
        Fake::serve_bytes(listener, move |request, body| {
            words(request, body).map(|(status, head, text)| (status, head, text.into_bytes()))
        })
    }

    fn serve_bytes(
        listener: TcpListener,
        words: impl Fn(&str, &[u8]) -> Option<(u16, String, Vec<u8>)> + Send + 'static,
    ) -> Fake {
        let address = listener.local_addr().unwrap().to_string();
        let asked = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&asked);
        // It ends with the tests.
        thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let mut lines = BufReader::new(stream.try_clone().unwrap());
                let (mut request, mut length, mut identity) = (String::new(), 0, String::new());
                lines.read_line(&mut request).unwrap();
                loop {
                    let mut line = String::new();
                    lines.read_line(&mut line).unwrap();
                    let line = line.trim().to_ascii_lowercase();
                    if let Some(given) = line.strip_prefix("content-length:") {
                        length = given.trim().parse().unwrap();
                    }
                    if line.starts_with("kvsim-") {
                        identity += &format!("{line}\r\n");
                    }
                    if line.is_empty() {
                        break;
                    }
                }
                let mut body = vec![0; length];
                lines.read_exact(&mut body).unwrap();
                let request =
                    request.trim_end_matches("\r\n").trim_end_matches(" HTTP/1.1").to_owned();
                kept.lock().unwrap().push(request.clone());
                let Some((status, head, said)) = words(&request, &body) else { continue };
                let length = said.len();
                let head = if head.contains("kvsim-cluster") { head } else { identity + &head };
                let text = format!(
                    "HTTP/1.1 {status} x\r\n{head}content-length: {length}\r\n\
                     connection: close\r\n\r\n"
                );
                let _ = stream.write_all(&[text.into_bytes(), said].concat());
            }
        });
        Fake { address, asked }
    }

    /// What it was asked that begins so.
    fn asked(&self, start: &str) -> Vec<String> {
        self.asked
            .lock()
            .unwrap()
            .iter()
            .filter(|request| request.starts_with(start))
            .cloned()
            .collect()
    }
}

fn contact(name: &str, address: &str) -> NodeAddr {
    NodeAddr { name: name.to_owned(), address: address.to_owned(), identity: None }
}

/// A page of the ring of nodes called so, in order.
pub(super) fn ring(epoch: u64, nodes: &[(&str, &str)]) -> String {
    let members = (1..).zip(nodes).map(|(number, (name, address))| {
        json!({
            "node": name,
            "number": number,
            "vnodes": 64,
            "address": address,
            "share": 0.0,
        })
    });
    let members: Vec<_> = members.collect();
    json!({
        "cluster": CLUSTER,
        "epoch": epoch,
        "copies": 3,
        "ring_change": null,
        "members": members,
    })
    .to_string()
}

/// The page `/status` if that is asked for, and else the `ring`.
fn page_for(request: &str, ring: &str) -> Option<(u16, String, String)> {
    Some((
        200,
        String::new(),
        if request == "GET /status" { status().to_string() } else { ring.to_owned() },
    ))
}

/// The body of an error that rules out an effect.
fn refusal(code: Option<&str>, message: &str) -> String {
    json!({
        "code": code,
        "problem": message,
        "unchanged": false,
        "hint": null,
        "indeterminate": false,
    })
    .to_string()
}

const CLUSTER: &str = "00000000000000c1";

fn client(peers: &[&str]) -> LiveClient {
    connect(peers).unwrap()
}

fn connect(peers: &[&str]) -> Result<LiveClient, Error> {
    let peers =
        peers.iter().map(|address| contact(address.rsplit_once(':').unwrap().1, address)).collect();
    let config =
        ClientSettings { peers, timeout: Duration::from_millis(400), restart_command: "start" };
    let mut client = LiveClient::new(config);
    client.connect(UndecidedPeers::Join).map(|()| client)
}

fn ok(replicas: &[&str], body: &str) -> Option<(u16, String, String)> {
    let head = format!(
        "kvsim-replicas: {}\r\nkvsim-acks: a\r\nkvsim-needed: 1\r\netag: \"7.1.2\"\r\n",
        replicas.join(",")
    );
    Some((200, head, body.to_owned()))
}

/// Two nodes: `a` answers all, `b` as it is told.
fn pair(
    of_b: impl Fn(&str) -> Option<(u16, String, String)> + Send + 'static,
) -> (LiveClient, Fake, Fake) {
    let ((a, a_at), (b, b_at)) = (Fake::listen(), Fake::listen());
    let page = ring(3, &[("a", &a_at), ("b", &b_at)]);
    let pages = move |request: &str| match request {
        "GET /ring" => Some((200, String::new(), page.clone())),
        "GET /status" => Some((200, String::new(), status().to_string())),
        _ => None,
    };
    let of_a = pages.clone();
    let a = Fake::serve(
        a,
        Box::new(move |request, _| of_a(request).or_else(|| ok(&["b", "a"], "from a"))),
    );
    let b = Fake::serve(b, Box::new(move |request, _| pages(request).or_else(|| of_b(request))));
    (client(&[&a.address, &b.address]), a, b)
}

/// A key whose primary is that node.
fn key_of(client: &LiveClient, name: &str) -> Vec<u8> {
    let keys = (0..).map(|number| format!("key {number}").into_bytes());
    let is_primary =
        |key: &Vec<u8>| client.routing.locate(&Key::new(key).unwrap()).replicas[0] == name;
    keys.take(1_000).find(is_primary).unwrap()
}

fn get(client: &mut LiveClient, key: &[u8]) -> Result<String, Error> {
    let read = client.get(&Key::new(key)?, &RequestOptions::default())?;
    Ok(String::from_utf8(read.value.unwrap_or_default().to_vec()).unwrap())
}

#[test]
fn request_goes_to_primary_with_options() {
    let (mut client, a, b) = pair(|_| ok(&["b", "a"], "from b"));
    let key = key_of(&client, "b");
    assert_eq!(get(&mut client, &key).unwrap(), "from b");

    let options = RequestOptions {
        level: Some(Level::All),
        ttl: Some(Duration::from_millis(5).into()),
        ..RequestOptions::default()
    };
    let written = client.write(&Key::new(&key).unwrap(), Some(b"v"), &options).unwrap();
    assert_eq!(written.stored_on(), ["a"], "not the node that was asked");
    assert_eq!((written.replicas, written.needed), (vec!["b".into(), "a".into()], 1));
    assert_eq!(written.version.to_string(), "7.1.2");

    let path = format!("/kv/{}?consistency=", keys::percent_encoded(&key));
    assert_eq!(b.asked("PUT"), [format!("PUT {path}all&timeout=400000us&ttl=5000us")]);
    assert_eq!(b.asked("GET /kv"), [format!("GET {path}quorum&timeout=400000us")]);
    assert!(a.asked("GET /kv").is_empty());
    assert!(client.take_notes().is_empty());
}

/// Linux ignores a connection to a listener whose queue is full. That stands in for the slow
/// refusal of Windows.
#[cfg(target_os = "linux")]
#[test]
fn write_goes_to_next_node_if_connecting_times_out() {
    let (a, a_at) = Fake::listen();
    let (b, b_at) = Fake::listen();
    let wait = Duration::from_millis(100).into();
    while std::net::TcpStream::connect_timeout(&b.local_addr().unwrap(), wait).is_ok() {}
    let page = ring(3, &[("a", &a_at), ("b", &b_at)]);
    let answer = move |request: &str, _: &[u8]| {
        if request.starts_with("PUT") { ok(&["b", "a"], "") } else { page_for(request, &page) }
    };
    let a = Fake::serve(a, Box::new(answer));

    let mut client = client(&[&a_at]);
    client.config.timeout = Duration::SECOND;
    let key = Key::new(key_of(&client, "b")).unwrap();
    for mut client in [client.fork(), client] {
        client.write(&key, Some(b"v"), &RequestOptions::default()).unwrap();
        assert_eq!(
            client.take_notes(),
            [format!("node b at {b_at} did not respond, so node a was asked")]
        );
    }
    assert_eq!(a.asked("PUT").len(), 2);
}

#[test]
fn malformed_response_names_node_and_field() {
    let (mut client, _a, b) = pair(|request| match request.split(['?', '/']).next()? {
        "GET " if request == "GET /members" => {
            Some((200, String::new(), json!({ "epoch": "3" }).to_string()))
        }
        "GET " => ok(&["b"], "v")
            .map(|(status, head, body)| (status, head.replace("kvsim-needed", "other"), body)),
        "PUT " => {
            ok(&["b"], "").map(|(status, head, body)| (status, head.replace("7.1.2", "7"), body))
        }
        _ => ok(&["b"], r#"{"version": "7.1.2"}"#),
    });
    let key = Key::new(key_of(&client, "b")).unwrap();
    let options = RequestOptions::default();

    for (error, problem, is_write) in [
        (client.members_report(Some("b")).err(), "invalid field `epoch`", false),
        (client.get(&key, &options).err(), "missing field `kvsim-needed`", false),
        (client.write(&key, Some(b"v"), &options).err(), "invalid field `etag`", true),
        (client.write(&key, None, &options).err(), "missing field `existed`", true),
        (
            client.change(&key, &KeyChange::Increment(1), &options).err(),
            "missing field `value`",
            true,
        ),
    ] {
        let error = error.expect(problem);
        let text = error.to_string();
        assert!(text.contains(&format!("node b at {}", b.address)), "{text}");
        assert!(text.contains(problem), "{text}");
        assert_eq!(
            (error.code().name(), error.is_indeterminate()),
            ("KV-E199", is_write),
            "{text}"
        );
    }
}

#[test]
fn failed_node_is_reported_once_and_deprioritized() {
    let (mut client, a, b) = pair(|_| None);
    let key = key_of(&client, "b");
    assert_eq!(get(&mut client, &key).unwrap(), "from a");
    assert_eq!(
        client.take_notes(),
        [format!("node b at {} did not respond, so node a was asked", b.address)]
    );
    assert_eq!(b.asked("GET /kv").len(), 1);
    get(&mut client, &key).unwrap();
    assert_eq!((b.asked("GET /kv").len(), a.asked("GET /kv").len()), (1, 2));
    assert!(client.take_notes().is_empty());
}

#[test]
fn node_with_wrong_identity_is_skipped() {
    for who in [
        "kvsim-cluster: 00000000000000c2\r\nkvsim-node: 2\r\n",
        "kvsim-cluster: 00000000000000c1\r\nkvsim-node: 7\r\n",
    ] {
        let (mut client, a, b) =
            pair(move |_| Some((200, who.to_owned(), "from a stranger".to_owned())));
        let key = key_of(&client, "b");

        assert_eq!(get(&mut client, &key).unwrap(), "from a");
        let note = format!(
            "node b at {} did not respond (a different node is listening at that address), so \
             node a was asked",
            b.address
        );
        assert_eq!(client.take_notes(), [note]);

        let written =
            client.write(&Key::new(&key).unwrap(), Some(b"v"), &RequestOptions::default());
        assert!(written.is_ok());
        assert_eq!(a.asked("PUT").len(), 1);
    }
}

#[test]
fn peers_must_share_one_cluster() {
    let peer = |cluster: &str, size: usize| {
        let (listener, address) = Fake::listen();
        let members = [("a", &*address), ("b", "127.0.0.1:1")];
        let page = ring(3, &members[..size]).replace(CLUSTER, &cluster.repeat(16));
        Fake::serve(listener, Box::new(move |request, _| page_for(request, &page))).address
    };
    let [single, removed] = ["1", "1"].map(|cluster| peer(cluster, 1));
    let member = peer("3", 2);
    let joiner = peer("1", 0);

    assert!(connect(&[&single, &joiner]).is_ok());
    assert!(connect(&[&single, &removed]).is_ok());
    for mixture in [[&*single, &member], [&member, &single]] {
        let error = connect(&mixture).unwrap_err();
        assert_eq!(error.code(), "KV-E140");
        let hint = error.diagnostic().hint.unwrap();
        assert!(hint.contains(&format!("--peers {member} -c \"load ")), "{hint}");
    }
}

/// A node that is shutting down replies with KV-E203.
#[test]
fn busy_node_triggers_failover() {
    let busy = refusal(Some("KV-E203"), "busy");
    let (mut client, _a, _b) = pair(move |_| Some((503, String::new(), busy.clone())));
    let key = key_of(&client, "b");
    assert_eq!(get(&mut client, &key).unwrap(), "from a");
}

#[test]
fn quorum_error_is_returned_without_failover() {
    let refusal = refusal(Some("KV-E201"), "no quorum: 2 answers needed");
    let (mut client, a, _b) = pair(move |_| Some((503, String::new(), refusal.clone())));
    let key = key_of(&client, "b");
    let error = get(&mut client, &key).unwrap_err();
    assert_eq!(
        (error.code().name(), error.to_string()),
        ("KV-E201", "KV-E201 no quorum: 2 answers needed".to_owned())
    );
    assert!(a.asked("GET /kv").is_empty());
    // The node may be cut off, so the next request tries another.
    assert_eq!(get(&mut client, &key).unwrap(), "from a");
}

#[test]
fn unexpected_replicas_trigger_ring_refresh() {
    let (mut client, a, b) = pair(|_| ok(&["c", "b", "a"], ""));
    let key = key_of(&client, "b");
    client.refresh();
    let before = a.asked("GET /ring").len() + b.asked("GET /ring").len();
    get(&mut client, &key).unwrap();
    client.refresh();
    assert_eq!(a.asked("GET /ring").len() + b.asked("GET /ring").len(), before + 1);
}

#[test]
fn only_sent_writes_are_indeterminate() {
    let (listener, at) = Fake::listen();
    let page = ring(0, &[("x", &at)]);
    let words = move |request: &str, _: &[u8]| match request {
        "GET /ring" | "GET /status" => page_for(request, &page),
        _ => None,
    };
    let fake = Fake::serve(listener, Box::new(words));
    let mut client = client(&[&fake.address]);

    let put = |client: &mut LiveClient| {
        client.write(&Key::new("k").unwrap(), Some(b"v"), &RequestOptions::default()).unwrap_err()
    };
    let error = put(&mut client);
    assert_eq!(error.code(), "KV-E202", "{error}");

    let error = get(&mut client, b"k").unwrap_err();
    assert_eq!(error.code(), "KV-E145", "{error}");

    // Nobody listens there.
    let page = serde_json::from_str(&ring(0, &[("x", "127.0.0.1:1")])).unwrap();
    client.routing = RoutingTable::read(&page).unwrap().into();
    let error = put(&mut client);
    assert_eq!(error.code(), "KV-E145", "{error}");
    assert!(error.to_string().contains("node x at 127.0.0.1:1 did not respond"), "{error}");
}

#[test]
fn unjoined_peer_is_refused() {
    let (listener, _) = Fake::listen();
    // A node with a number would count as still joining, and the client would wait for it.
    let mut status = status();
    status["number"].take();
    let answer = move |request: &str, _: &[u8]| {
        let page = if request == "GET /status" { status.to_string() } else { ring(0, &[]) };
        Some((200, String::new(), page))
    };
    let fake = Fake::serve(listener, Box::new(answer));
    let error = connect(&[&fake.address]).unwrap_err();
    assert!(error.code() == "KV-E145", "{error}");
    assert!(error.to_string().contains("no reachable node has joined a ring"), "{error}");
}

#[test]
fn ctrl_c_interrupts_pending_request() {
    let (listener, at) = Fake::listen();
    let page = ring(0, &[("x", &at)]);
    let words = move |request: &str, _: &[u8]| match request {
        "GET /ring" | "GET /status" => page_for(request, &page),
        _ => loop {
            thread::park();
        },
    };

    let fake = Fake::serve(listener, Box::new(words));
    let mut client = client(&[&fake.address]);
    client.config.timeout = Duration::from_secs(60);
    let interrupt = Arc::new(AtomicBool::new(false));
    client.set_interrupt(Arc::clone(&interrupt));
    let asked = Arc::clone(&fake.asked);
    thread::spawn(move || {
        while !asked.lock().unwrap().iter().any(|request| request.starts_with("PUT")) {
            thread::yield_now();
        }
        interrupt.store(true, std::sync::atomic::Ordering::Relaxed);
    });
    let mut put = || {
        client.write(&Key::new("k").unwrap(), Some(b"v"), &RequestOptions::default()).unwrap_err()
    };
    assert!(put().is_indeterminate());

    // What begins after that is not sent.
    assert!(!put().is_indeterminate());
    assert_eq!(fake.asked("PUT").len(), 1);
}

#[test]
fn declined_write_goes_on_only_if_it_had_no_effect() {
    for is_indeterminate in [false, true] {
        let busy = json!({
            "code": "KV-E203",
            "problem": "busy",
            "unchanged": false,
            "hint": null,
            "indeterminate": is_indeterminate,
        })
        .to_string();
        let (mut client, a, _b) = pair(move |_| Some((503, String::new(), busy.clone())));

        let written = client.write(
            &Key::new(key_of(&client, "b")).unwrap(),
            Some(b"v"),
            &RequestOptions::default(),
        );
        assert_eq!(
            (written.is_err(), a.asked("PUT").is_empty()),
            (is_indeterminate, is_indeterminate)
        );
    }
}

#[test]
fn write_avoids_silent_node_until_it_answers() {
    let (mut client, a, b) =
        pair(|request| if request.starts_with("GET") { ok(&["b", "a"], "from b") } else { None });
    let key = Key::new(key_of(&client, "b")).unwrap();
    let put = |client: &mut LiveClient| client.write(&key, Some(b"v"), &RequestOptions::default());
    assert!(put(&mut client).unwrap_err().is_indeterminate());
    // The time for which reads ask it last is over.
    client.silent.insert(b.address.clone(), Time(0));
    put(&mut client).unwrap();
    assert_eq!((a.asked("PUT").len(), b.asked("PUT").len()), (1, 1));
    assert_eq!(get(&mut client, key.bytes()).unwrap(), "from b");
}

#[test]
fn write_to_a_node_that_dies_is_indeterminate() {
    let (listener, address) = Fake::listen();
    let dying = thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        drop(listener);
        stream.read_exact(&mut [0; 3]).unwrap();
    });
    let request = NodeRequest { body: b"v".to_vec(), ..NodeRequest::new("PUT", "/kv/k") };
    let result = HttpClient::new().send(&contact("x", &address), request, Duration::from_secs(10));
    dying.join().unwrap();
    assert!(matches!(result, Err(NoResponse::Unsure(_))), "{:?}", result.err());
}

#[test]
fn oversized_commit_is_not_sent() {
    let (mut client, a, b) = pair(|_| None);
    let key = Key::new("k").unwrap();
    let write = KeyWrite::put(vec![b'v'; transaction::MAX_TRANSACTION_BODY].into(), None);
    let transaction =
        Transaction { writes: [(key.clone(), write)].into(), ..Transaction::default() };
    let error = client.commit(&key, &transaction, &RequestOptions::default()).unwrap_err();
    assert!(error.code() == "KV-E131", "{error}");
    assert!(!error.is_indeterminate(), "{error}");
    assert!(a.asked("POST").is_empty());
    assert!(b.asked("POST").is_empty());
}

#[test]
fn unanswered_write_is_not_sent_again() {
    type Request = fn(&mut LiveClient, &Key, &RequestOptions) -> Option<Error>;
    let requests: [(&str, Request); 5] = [
        ("DELETE", |client, key, options| client.write(key, None, options).err()),
        ("POST", |client, key, options| {
            client.change(key, &KeyChange::Increment(1), options).err()
        }),
        ("PUT", |client, key, options| {
            let change =
                KeyChange::Write { value: Some(b"v"[..].into()), condition: Condition::Absent };
            client.change(key, &change, options).err()
        }),
        ("POST", |client, key, options| {
            let writes = [(key.clone(), KeyWrite::DELETE)].into();
            client.commit(key, &Transaction { writes, ..Transaction::default() }, options).err()
        }),
        ("PUT", |client, key, options| client.write(key, Some(b"v"), options).err()),
    ];

    let outcomes = requests.map(|(method, send)| {
        let (mut client, a, b) = pair(|_| None);
        let key = Key::new(key_of(&client, "b")).unwrap();
        let is_indeterminate = send(&mut client, &key, &RequestOptions::default())
            .map(|error| error.is_indeterminate());
        (is_indeterminate, a.asked(method).len() + b.asked(method).len())
    });
    assert_eq!(outcomes, [(Some(true), 1); 5]);
}

#[test]
fn client_that_gives_up_closes_its_connection() {
    for is_stopped in [false, true] {
        let (listener, address) = Fake::listen();
        let client = HttpClient::new();
        let interrupt = Arc::clone(&client.interrupt);
        let node = thread::spawn(move || {
            let (stream, _) = listener.accept().unwrap();
            interrupt.store(is_stopped, std::sync::atomic::Ordering::Relaxed);
            stream.set_read_timeout(Some(std::time::Duration::from_secs(20))).unwrap();
            (&stream).read_to_end(&mut Vec::new())
        });

        let request = NodeRequest::new("PUT", "/kv/k");
        let timeout = if is_stopped { Duration::from_secs(60) } else { Duration::from_millis(100) };
        assert!(client.send(&contact("x", &address), request, timeout).is_err());
        node.join().unwrap().expect("the connection ends");
    }
}
