//! A node that is a map, an endpoint in front of it, and a client that says exactly what it is
//! describe to.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use kvsim_core::types::{Duration, Entry, Epoch, Key, NodeId, Time, Value, Version};
use kvsim_sim::api::recording::Recording;
use kvsim_sim::api::{
    AdminCommand, Error, KeyAction, KeyRequest, OpReport, ReadReport, WriteReport,
};
use tokio::sync::{oneshot, watch};

use super::super::counters::HostileKind;
use super::super::*;
use crate::engine::live::Identity;
use crate::engine::live::bulk::{Finding, Inquiry};
use crate::engine::live::messages::{
    ClearReply, Decision, MembersPage, RemovalReply, RingPage, RpcResponse, StatusPage,
    tests as samples,
};
use crate::server::service::{ClientConnection, KeyListing};
use crate::users::Users;

pub(super) const IDENTITY: Identity = Identity { cluster: 0xabc, node: Some(NodeId(7)) };

/// A node of which everything is known.
#[derive(Clone)]
pub(super) struct Fake {
    held: Arc<Mutex<BTreeMap<Key, (Value, Version)>>>,
    /// What it was asked, one line each.
    pub(super) calls: Arc<Mutex<Vec<String>>>,
    /// The next request of a key fails with this error.
    pub(super) next_error: Arc<Mutex<Option<Error>>>,
    pub(super) ready: Arc<watch::Sender<bool>>,
    pub(super) is_overloaded: Arc<watch::Sender<bool>>,
    /// A read of the key `wait` is answered when this is true.
    pub(super) open: Arc<watch::Sender<bool>>,
    pub(super) phase: watch::Sender<Phase>,
}

impl Fake {
    pub(super) fn new() -> Fake {
        Fake {
            held: Arc::default(),
            calls: Arc::default(),
            next_error: Arc::default(),
            ready: Arc::new(watch::Sender::new(true)),
            is_overloaded: Arc::new(watch::Sender::new(false)),
            open: Arc::new(watch::Sender::new(false)),
            phase: watch::Sender::new(Phase::Running(IDENTITY)),
        }
    }

    pub(super) fn hold(&self, key: &str, value: Vec<u8>) {
        let read = (Value::from(value), version(1));
        self.held.lock().unwrap().insert(Key::new(key).unwrap(), read);
    }

    pub(super) fn last_call(&self) -> String {
        self.calls.lock().unwrap().last().cloned().unwrap_or_default()
    }

    fn note(&self, call: String) -> Version {
        let mut calls = self.calls.lock().unwrap();
        calls.push(call);
        version(calls.len() as u64)
    }
}

fn version(time: u64) -> Version {
    Version { time: Time(time), coordinator: NodeId(7), counter: Epoch(0).0 as u32 }
}

impl Service for Fake {
    async fn request(
        &self,
        KeyRequest { key, action, options }: KeyRequest,
        timeout: Option<Duration>,
        _: ClientConnection,
    ) -> Result<OpReport, Error> {
        let asked = match timeout {
            Some(timeout) => format!("{:?} {timeout:?}", options.level),
            None => format!("{:?}", options.level),
        };
        if let Some(error) = self.next_error.lock().unwrap().take() {
            return Err(error);
        }
        let replicas = vec!["a".into(), "b".into()];
        let acks = vec!["b".into()];
        let (version, existed) = match action {
            KeyAction::Get => {
                self.note(format!("get {asked}"));
                match key.bytes() {
                    b"wait" => _ = self.open.subscribe().wait_for(|is_open| *is_open).await,
                    b"no quorum" => {
                        return Err(Error::NoQuorum {
                            is_write: true,
                            needed: 2,
                            reachable: 1,
                            missing: Vec::new(),
                        });
                    }
                    b"panic" => panic!("a bug of the node"),
                    _ => {}
                }
                let (value, version) = self.held.lock().unwrap().get(&key).cloned().unzip();
                return Ok(OpReport::Read(ReadReport {
                    value,
                    version,
                    replicas,
                    acks,
                    needed: 1,
                    ..Default::default()
                }));
            }
            KeyAction::Put(value) => {
                let version = self.note(format!("put {:?} {asked}", options.ttl));
                self.held.lock().unwrap().insert(key.clone(), (value, version));
                (version, false)
            }
            KeyAction::Change(_) if key.bytes() == b"timeout" => {
                return Err(Error::WriteTimeout {
                    needed: 2,
                    acks: vec!["b".to_owned()],
                    missing: Vec::new(),
                });
            }
            KeyAction::Change(change) => {
                let mut held = self.held.lock().unwrap();
                let old = held
                    .get(&key)
                    .map(|(value, version)| Entry::new(Some(value.clone()), *version, None));
                let (value, _) = change
                    .apply(old.as_ref(), Time(0), None)
                    .map_err(|why| Error::unchanged(&key, why))?;
                let version = self.note(format!("change {asked}"));
                let existed = held.remove(&key).is_some();
                held.extend(value.map(|value| (key.clone(), (value, version))));
                (version, existed)
            }
            KeyAction::Transaction(transaction) => {
                self.note(format!("transaction {asked}"));
                let values = transaction
                    .reads
                    .iter()
                    .map(|key| self.held.lock().unwrap().get(key).cloned())
                    .collect();
                return Ok(OpReport::Committed(kvsim_sim::api::TransactionReport {
                    values,
                    ..Default::default()
                }));
            }
            KeyAction::Delete => {
                let existed = self.held.lock().unwrap().remove(&key).is_some();
                (self.note(format!("delete {asked}")), existed)
            }
        };
        Ok(OpReport::Written(WriteReport {
            replicas,
            acks,
            needed: 1,
            existed,
            ..WriteReport::new(&key, version)
        }))
    }

    async fn requests(
        &self,
        requests: Vec<KeyRequest>,
        timeout: Duration,
        client: ClientConnection,
    ) -> Result<Vec<Result<OpReport, Error>>, Error> {
        let mut results = Vec::new();
        for request in requests {
            results.push(self.request(request, Some(timeout), client.clone()).await);
        }
        Ok(results)
    }

    async fn inquire(&self, _: Inquiry) -> Result<Finding, Error> {
        self.note("inquiry".to_owned());
        Ok(Finding::Entries(None))
    }

    async fn status(&self) -> Result<StatusPage, Error> {
        Ok(serde_json::from_value(samples::status()).unwrap())
    }

    async fn ring(&self) -> Result<RingPage, Error> {
        Ok(serde_json::from_value(samples::ring()).unwrap())
    }

    async fn members(&self) -> Result<MembersPage, Error> {
        Ok(serde_json::from_value(samples::members()).unwrap())
    }

    async fn snapshot(&self) -> Result<Recording, Error> {
        Ok(Recording::default())
    }

    async fn metrics(&self) -> Result<String, Error> {
        if *self.is_overloaded.borrow() {
            return Err(Error::NotServing { why: "it is overloaded" });
        }
        Ok("kvsim_fake 1".to_owned())
    }

    async fn health(&self) -> Result<(), Error> {
        if *self.ready.borrow() { Ok(()) } else { Err(Error::NoNodes) }
    }

    async fn keys(
        &self,
        after: Option<Key>,
        limit: usize,
    ) -> Result<(Vec<KeyListing>, bool), Error> {
        self.note(format!("keys {after:?} {limit}"));
        let held = self.held.lock().unwrap();
        let mut rest =
            held.iter().filter(|(key, _)| after.as_ref().is_none_or(|after| after < key));
        let listed = |(key, read): (&Key, &(Value, Version))| KeyListing {
            key: key.clone(),
            version: read.1,
            visible: true,
            has_intent: false,
            has_ttl: false,
        };
        let page = rest.by_ref().take(limit).map(listed).collect();
        Ok((page, rest.next().is_some()))
    }

    async fn change(
        &self,
        change: AdminCommand,
        _: ClientConnection,
    ) -> Result<RpcResponse, Error> {
        self.note(format!("{change:?}"));
        let AdminCommand::RemoveNodes { names, .. } = change else {
            return Ok(RpcResponse::Cleared(ClearReply { cleared: true }));
        };
        let name = names[0].clone();
        match name.as_str() {
            "busy" => Err(Error::ChangeInProgress { percent: 3, awaited: Vec::new() }),
            "node1" => Ok(RpcResponse::Removed(RemovalReply {
                copied_without: Vec::new(),
                removed: name,
                pairs: Vec::new(),
                notes: Vec::new(),
            })),
            _ => Err(Error::UnknownNode { label: name, known: vec!["node1".to_owned()] }),
        }
    }

    async fn decide(&self, decision: Decision, _: ClientConnection) -> Result<(), Error> {
        self.note(format!("{decision:?}"));
        Ok(())
    }

    fn phase(&self) -> watch::Receiver<Phase> {
        self.phase.subscribe()
    }

    async fn receive_frames(&self, frames: Vec<u8>) -> bool {
        self.note(format!("hear {}", frames.len()));
        frames != b"another version"
    }

    async fn receive_rpc(&self, joiner: Vec<u8>, _: ClientConnection) -> Result<Vec<u8>, Error> {
        if joiner.is_empty() {
            Err(Error::NoNodes)
        } else {
            Ok([b"welcome ", joiner.as_slice()].concat())
        }
    }
}

/// An endpoint on a port of its own. It ends with the test.
pub(super) struct Server {
    pub(super) port: u16,
    pub(super) counters: Arc<HttpCounters>,
    pub(super) fake: Fake,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<io::Result<()>>>,
}

impl Server {
    pub(super) fn start(options: HttpLimits) -> Server {
        Server::start_for(Users::new(false).unwrap(), options)
    }

    pub(super) fn start_for(users: Users, options: HttpLimits) -> Server {
        let fake = Fake::new();
        let endpoint = HttpServer::for_node(fake.clone(), users, options);
        let counters = Arc::clone(&endpoint.counters);
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let port = listener.local_addr().unwrap().port();
        let (stop, stopped) = oneshot::channel::<()>();
        let thread = std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                let stopped = async { _ = stopped.await };
                endpoint.serve(TcpListener::from_std(listener).unwrap(), stopped).await
            })
        });
        Server { port, counters, fake, stop: Some(stop), thread: Some(thread) }
    }

    pub(super) fn connect(&self) -> Client {
        Client::to(self.port)
    }

    /// The answer to one request on a connection of its own.
    pub(super) fn ask(&self, method: &str, target: &str, body: impl AsRef<[u8]>) -> Reply {
        self.connect().ask(method, target, "", body)
    }

    /// Begins to stop.
    pub(super) fn stop(&mut self) {
        drop(self.stop.take());
    }

    /// Waits until it has stopped.
    pub(super) fn join(&mut self) {
        if let Some(thread) = self.thread.take() {
            thread.join().unwrap().unwrap();
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.stop();
        if !std::thread::panicking() {
            self.join();
        }
    }
}

impl HttpCounters {
    pub(super) fn hostile(&self, kind: HostileKind) -> u64 {
        self.lock().hostile.get(&kind).copied().unwrap_or(0)
    }

    pub(super) fn all_hostile(&self) -> u64 {
        self.lock().hostile.values().sum()
    }
}

pub(super) struct Client {
    stream: TcpStream,
    unread: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    /// With names in small letters.
    pub(super) fields: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

impl Reply {
    #[track_caller]
    pub(super) fn json(&self) -> serde_json::Value {
        assert_eq!(self.field("content-type"), "application/json");
        serde_json::from_slice(&self.body).unwrap()
    }

    /// The code of an error, and that it is one.
    #[track_caller]
    pub(super) fn code(&self) -> Option<String> {
        let json = self.json();
        assert_eq!(json["ok"], false);
        assert!(json["message"].is_string());
        json["code"].as_str().map(str::to_owned)
    }

    pub(super) fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }
}

impl Client {
    pub(super) fn to(port: u16) -> Client {
        let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(TIMEOUT)).unwrap();
        Client { stream, unread: Vec::new() }
    }

    /// Whoever refuses may stop reading before all is sent.
    pub(super) fn send(&mut self, bytes: impl AsRef<[u8]>) {
        _ = self.stream.write_all(bytes.as_ref());
    }

    pub(super) fn end(&mut self) {
        _ = self.stream.shutdown(Shutdown::Write);
    }

    pub(super) fn ask(
        &mut self,
        method: &str,
        target: &str,
        fields: &str,
        body: impl AsRef<[u8]>,
    ) -> Reply {
        let body = body.as_ref();
        let length = body.len();
        let head = format!(
            "{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n\
             {fields}\r\n"
        );
        self.send([head.as_bytes(), body].concat());
        self.reply(method == "HEAD").expect("an answer")
    }

    /// The next answer; `None` when the connection ends instead.
    pub(super) fn reply(&mut self, is_bodiless: bool) -> Option<Reply> {
        let end = loop {
            match self.unread.windows(4).position(|window| window == b"\r\n\r\n") {
                Some(at) => break at,
                None if !self.fill() => return None,
                None => {}
            }
        };
        let head: Vec<u8> = self.unread.drain(..end + 4).take(end).collect();
        let head = String::from_utf8(head).unwrap();
        let (first, rest) = head.split_once("\r\n").unwrap_or((&head, ""));
        let status = first.split(' ').nth(1).unwrap().parse().unwrap();
        if status == 100 {
            return self.reply(is_bodiless);
        }
        let field = |line: &str| {
            line.split_once(": ").map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned()))
        };
        let fields: BTreeMap<_, _> = rest.split("\r\n").filter_map(field).collect();
        let length = if is_bodiless {
            0
        } else {
            fields.get("content-length").map_or(0, |text| text.parse().unwrap())
        };
        while self.unread.len() < length {
            assert!(self.fill(), "an answer without its end");
        }
        Some(Reply { status, fields, body: self.unread.drain(..length).collect() })
    }

    /// Whether the other side has closed, without another word.
    pub(super) fn is_closed(&mut self) -> bool {
        self.unread.is_empty() && !self.fill() && self.unread.is_empty()
    }

    /// Whether an answer, or the end, comes within `span`.
    pub(super) fn hears(&mut self, span: std::time::Duration) -> bool {
        self.stream.set_read_timeout(Some(span)).unwrap();
        let answer = self.stream.peek(&mut [0]);
        self.stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        !answer.is_err_and(|error| {
            matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut)
        })
    }

    fn fill(&mut self) -> bool {
        let mut chunk = [0; 4096];
        match self.stream.read(&mut chunk) {
            Ok(count) => {
                self.unread.extend_from_slice(&chunk[..count]);
                count > 0
            }
            Err(error)
                if matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut) =>
            {
                panic!("neither an answer nor an end in {TIMEOUT:?}")
            }
            Err(_) => false,
        }
    }
}

/// After this nothing will come any more.
const TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);
