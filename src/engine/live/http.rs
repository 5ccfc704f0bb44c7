//! HTTP requests from clients and nodes to a node. All use ureq, through [`NodeRequest::send`].
//!
//! [`HttpClient`] hands each request to a worker thread, so that Ctrl-C or a timeout ends the wait,
//! whatever the node does. The client then abandons its workers and closes their connections. That
//! ends the threads, and tells a slow node not to start the request.
//!
//! Until then the workers are reused, because spawning a thread per request would cost a fifth of a
//! cluster's throughput. The handoff still costs a few percent, so workload clients, which are
//! never interrupted, send on their own thread.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;

use kvsim_core::types::clock::time::MonotonicClock;
use kvsim_core::types::{Duration, Time};
use kvsim_sim::api::{Diagnostic, Error, ErrorCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use ureq::Agent;
use ureq::config::ConfigBuilder;
use ureq::http::{HeaderMap, Request};
use ureq::typestate::AgentScope;

use super::connecting::{self, OtherUser, TIMED_OUT, never_connected};
use super::messages::{BadField, ErrorReply, decode};
use super::{NodeAddr, bulk};
use crate::engine::live::Identity;
use crate::users::Users;

/// An HTTP request to a node.
#[derive(Clone)]
pub(crate) struct NodeRequest {
    pub method: &'static str,
    pub path: String,
    pub body: Vec<u8>,
    /// The name and value of a precondition header.
    pub condition: Option<(&'static str, String)>,
    /// True if the request is read-only. Only these may be retried after a node may have received
    /// them.
    pub is_repeatable: bool,
    /// Overrides the connect timeout of the ureq [`Agent`] that sends the request.
    pub connect_timeout: Option<Duration>,
    /// Overrides the agent's timeout for each later step: sending or receiving a head or a body.
    pub step_timeout: Option<Duration>,
}

impl NodeRequest {
    /// Returns a request without a body.
    pub(crate) fn new(method: &'static str, path: &str) -> NodeRequest {
        let is_repeatable = method == "GET";
        NodeRequest {
            method,
            path: path.to_owned(),
            body: Vec::new(),
            condition: None,
            is_repeatable,
            connect_timeout: None,
            step_timeout: None,
        }
    }

    /// Returns a request to one of the [`bulk`] routes.
    pub(super) fn bulk(path: &str, message: &impl Serialize) -> NodeRequest {
        let is_repeatable = path != bulk::WRITE_PATH;
        NodeRequest { body: bulk::encode(message), is_repeatable, ..NodeRequest::new("POST", path) }
    }

    /// Limits connecting to half of `wait`. If connecting times out, the client knows that nothing
    /// was sent, and still has time to try another node. This matters on Windows, which takes two
    /// seconds to refuse a connection, even on loopback.
    fn connecting_within(self, wait: Duration) -> NodeRequest {
        NodeRequest { connect_timeout: Some(wait / 2), ..self }
    }

    /// Sends the request to `address`, and waits for the response. If `node` is given, headers name
    /// it as the intended receiver. A node's refusal of this user becomes [`OtherUser`].
    pub(crate) fn send(
        &self,
        agent: &Agent,
        address: &str,
        node: Option<Identity>,
    ) -> Result<NodeResponse, ureq::Error> {
        let mut request =
            Request::builder().method(self.method).uri(format!("http://{address}{}", self.path));
        if let Some((name, value)) = &self.condition {
            request = request.header(*name, value);
        }
        if let Some(node) = node {
            for (name, value) in node.headers() {
                request = request.header(name, value);
            }
        }

        let mut request = request.body(&self.body)?;
        if let Some(timeout) = self.connect_timeout {
            request =
                agent.configure_request(request).timeout_connect(Some(timeout.into())).build();
        }
        if let Some(timeout) = self.step_timeout {
            let timeout = Some(timeout.into());
            request = agent
                .configure_request(request)
                .timeout_send_request(timeout)
                .timeout_send_body(timeout)
                .timeout_recv_response(timeout)
                .timeout_recv_body(timeout)
                .build();
        }

        let (head, mut body) = agent.run(request)?.into_parts();
        let body = body.with_config().limit(MAX_RESPONSE_BYTES).read_to_vec()?;
        let sender = format!("the node at {address}");
        let response = NodeResponse {
            sender,
            may_have_written: !self.is_repeatable,
            status: head.status.as_u16(),
            headers: head.headers,
            body,
        };
        if response.status == FORBIDDEN && response.error().code() == ErrorCode::AccessDenied {
            return Err(OtherUser.into());
        }
        Ok(response)
    }
}

pub(crate) struct NodeResponse {
    /// The node's name in error messages.
    pub sender: String,
    /// True if the request may have changed something.
    may_have_written: bool,
    pub status: u16,
    pub(super) headers: HeaderMap,
    pub body: Vec<u8>,
}

impl NodeResponse {
    /// Returns true if the response came from `node`, or if no particular node was expected.
    pub(crate) fn is_from(&self, node: Option<Identity>) -> bool {
        let Some(node) = node else { return true };
        Identity::from_headers(&self.headers).is_some_and(|sender| sender.matches(node))
    }

    pub(crate) fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Returns the response to one operation of this response's batch.
    pub(super) fn part(&self, status: u16, body: Vec<u8>) -> NodeResponse {
        let (sender, may_have_written) = (self.sender.clone(), self.may_have_written);
        NodeResponse { sender, may_have_written, status, headers: HeaderMap::new(), body }
    }

    /// Returns the response if it is successful, or else its error.
    pub(crate) fn into_success(self) -> Result<NodeResponse, Error> {
        if self.is_success() { Ok(self) } else { Err(self.error()) }
    }

    /// Parses the body as one of the [`messages`](super::messages).
    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, Error> {
        decode(&self.body).map_err(|problem| self.malformed(problem))
    }

    /// Returns the error that the response reports, in the node's words.
    pub(crate) fn error(&self) -> Error {
        match self.parse::<ErrorReply>() {
            Ok(reply) => Error::External(reply.diagnostic()),
            Err(malformed) => malformed,
        }
    }

    /// Returns E199 for a malformed response. A write may still have taken effect.
    pub(crate) fn malformed(&self, problem: BadField) -> Error {
        let NodeResponse { sender, status, .. } = self;
        let effect =
            if self.may_have_written { "the request may have taken effect, but " } else { "" };
        let message =
            format!("{effect}{sender} sent an invalid response (HTTP status {status}): {problem}");
        let error = Diagnostic::new(ErrorCode::Unknown, message)
            .hint("run the same version of kvsim on the client and all nodes");
        Error::External(Diagnostic { is_indeterminate: self.may_have_written, ..error })
    }
}

/// The reason why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum NoResponse {
    /// The request has not reached the node.
    #[error("{0}")]
    Unreached(String),
    /// The node may have received the request.
    #[error("{0}")]
    Unsure(String),
    #[error("a different node is listening at that address")]
    OtherNode,
    #[error("{OtherUser}")]
    OtherUser,
    #[error("the command was stopped")]
    Stopped,
}

impl NoResponse {
    /// Returns true if the node may have received the request, and may still execute it.
    pub fn may_have_arrived(&self) -> bool {
        matches!(self, NoResponse::Unsure(_) | NoResponse::Stopped)
    }

    /// Describes the failure for an error message.
    pub fn describe(&self, node: &NodeAddr) -> String {
        format!("{node} did not respond ({self})")
    }
}

/// Sends requests, and waits for them until a timeout or Ctrl-C.
#[derive(Debug)]
pub struct HttpClient {
    /// Replaced whenever the client abandons a request.
    workers: RefCell<Workers>,
    clock: MonotonicClock,
    pub interrupt: Arc<AtomicBool>,
    /// True if a single request runs on the caller's thread, ignoring `interrupt`.
    pub is_blocking: bool,
}

impl HttpClient {
    pub fn new() -> HttpClient {
        let workers = RefCell::new(Workers::new());
        HttpClient {
            workers,
            clock: MonotonicClock::start(),
            interrupt: Arc::default(),
            is_blocking: false,
        }
    }

    pub fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }

    /// Returns the time on a monotonic clock.
    pub fn now(&self) -> Time {
        self.clock.now()
    }

    /// Sends one request, and waits for its response.
    pub fn send(
        &self,
        node: &NodeAddr,
        request: NodeRequest,
        timeout: Duration,
    ) -> Result<NodeResponse, NoResponse> {
        if self.is_blocking {
            // ureq closes the connection after a timeout.
            let request =
                NodeRequest { step_timeout: Some(timeout), ..request.connecting_within(timeout) };
            return send_once(&self.workers.borrow().pool, node, &request);
        }
        self.send_all(vec![(node, request, timeout)]).swap_remove(0)
    }

    /// Sends requests to several nodes at once, each with its timeout. Returns the results in the
    /// order of the requests.
    pub fn send_all(
        &self,
        requests: Vec<(&NodeAddr, NodeRequest, Duration)>,
    ) -> Vec<Result<NodeResponse, NoResponse>> {
        self.send_and_decode(requests, |response| response)
    }

    /// Like [`HttpClient::send_all`], but the thread that receives a response also decodes it,
    /// while other nodes are still at work.
    pub fn send_and_decode<T: Send + 'static>(
        &self,
        requests: Vec<(&NodeAddr, NodeRequest, Duration)>,
        decode: fn(NodeResponse) -> T,
    ) -> Vec<Result<T, NoResponse>> {
        let (sender, receiver) = channel();
        let mut workers = self.workers.borrow_mut();
        let timeouts: Vec<_> = requests.iter().map(|(.., timeout)| *timeout).collect();

        for (index, (node, request, timeout)) in requests.into_iter().enumerate() {
            let sender = sender.clone();
            let node = node.clone();
            let request = request.connecting_within(timeout);
            if !self.is_interrupted() {
                workers.run(index, move |agent| {
                    let result = send_once(agent, &node, &request).map(decode);
                    // The receiver is gone after a timeout or Ctrl-C.
                    let _ = sender.send((index, result));
                });
            }
        }

        // Wait for the longest timeout among the requests that have no result yet.
        let mut results: Vec<Option<_>> = timeouts.iter().map(|_| None).collect();
        let mut waited = Duration::ZERO;
        loop {
            let pending = (0..results.len()).filter(|index| results[*index].is_none());
            let Some(timeout) = pending.map(|index| timeouts[index]).max() else { break };
            if waited >= timeout || self.is_interrupted() {
                break;
            }

            // Ctrl-C only sets a flag and does not wake this thread, so each wait is short.
            let started = self.now();
            let wait = (timeout - waited).min(INTERRUPT_CHECK);
            if let Ok((index, result)) = receiver.recv_timeout(wait.into()) {
                results[index] = Some(result);
            }
            waited += self.now().since(started).min(LONGEST_CHECK);
        }

        // Close the connections of abandoned requests before returning. Otherwise a slow node could
        // start such a request after the client's next one.
        if results.iter().any(Option::is_none) {
            let abandoned = std::mem::replace(&mut *workers, Workers::new());
            abandoned.pool.shutdown();
        }
        workers.threads.truncate(MAX_IDLE_NODES);

        let results = results.into_iter().map(|result| match result {
            Some(result) => result,
            None if self.is_interrupted() => Err(NoResponse::Stopped),
            None => Err(NoResponse::Unsure(TIMED_OUT.into())),
        });
        results.collect()
    }
}

/// The threads that send a client's requests, and their connections.
#[derive(Debug)]
struct Workers {
    /// It checks its connections before reuse, and closes idle ones before the node would.
    pool: Agent,
    /// Each thread's queue, holding at most one job. Dropping it ends the thread.
    threads: Vec<Sender<Job>>,
}

type Job = Box<dyn FnOnce(&Agent) + Send>;

impl Workers {
    fn new() -> Workers {
        let config = peer_config(WORKER_STEP_TIMEOUT)
            .user_agent(CLIENT_NAME)
            .max_idle_connections(MAX_IDLE_NODES);
        // A cluster with `--allow-other-users` may be anybody's.
        Workers { pool: connecting::agent(config, Users::All), threads: Vec::new() }
    }

    /// Hands a job to the thread with this index, and starts that thread if need be.
    fn run(&mut self, index: usize, job: impl FnOnce(&Agent) + Send + 'static) {
        while self.threads.len() <= index {
            let (queue, jobs) = channel::<Job>();
            let agent = self.pool.clone();
            thread::spawn(move || jobs.iter().for_each(|job| job(&agent)));
            self.threads.push(queue);
        }
        // Fails only if the thread panicked. The request then times out, and the threads are
        // replaced.
        let _ = self.threads[index].send(Box::new(job));
    }
}

/// Sends a request on this thread, and checks that `node` is the one that responds.
fn send_once(
    agent: &Agent,
    node: &NodeAddr,
    request: &NodeRequest,
) -> Result<NodeResponse, NoResponse> {
    match request.send(agent, &node.address, node.identity) {
        Ok(response) if response.is_from(node.identity) => {
            Ok(NodeResponse { sender: node.to_string(), ..response })
        }
        Ok(_) => Err(NoResponse::OtherNode),
        Err(error) if OtherUser::is_cause_of(&error) => Err(NoResponse::OtherUser),
        Err(error) if let Some(why) = never_connected(&error) => Err(NoResponse::Unreached(why)),
        Err(ureq::Error::Timeout(_)) => Err(NoResponse::Unsure(TIMED_OUT.into())),
        Err(error) => Err(NoResponse::Unsure(error.to_string())),
    }
}

/// Returns an HTTP client for a node's requests to the other nodes of its `users`. Each step of a
/// request may take `timeout`: connecting, and sending or receiving a head or a body.
///
/// With one timeout for the whole request, ureq would start a thread each time to look up a numeric
/// address.
pub(crate) fn peer_agent(timeout: std::time::Duration, users: &Users) -> Agent {
    connecting::agent(peer_config(timeout), users.clone())
}

/// Like [`peer_agent`], for the node at `address`. Requests carry that address, so that a proxy can
/// identify the sender.
pub(crate) fn sender_agent(timeout: std::time::Duration, users: &Users, address: &str) -> Agent {
    connecting::agent(peer_config(timeout).user_agent(sender_name(address)), users.clone())
}

/// Returns the `User-Agent` of the node at `address`.
pub(crate) fn sender_name(address: &str) -> String {
    format!("kvsim-node ({address})")
}

/// Returns the settings of [`peer_agent`].
pub(crate) fn peer_config(timeout: std::time::Duration) -> ConfigBuilder<AgentScope> {
    agent_config()
        .timeout_connect(Some(timeout))
        .timeout_send_request(Some(timeout))
        .timeout_send_body(Some(timeout))
        .timeout_recv_response(Some(timeout))
        .timeout_recv_body(Some(timeout))
}

/// Returns the settings shared by all HTTP clients. Proxy variables are ignored, because a proxy
/// could not reach this machine's loopback and must not see the data.
///
/// ureq never retries. Only the caller knows whether a retry is safe.
fn agent_config() -> ConfigBuilder<AgentScope> {
    Agent::config_builder().http_status_as_error(false).max_redirects(0).proxy(None)
}

/// The `User-Agent` of an [`HttpClient`]. It tells a node that its hints are read at a prompt.
pub(crate) const CLIENT_NAME: &str = "kvsim-client";
/// The interval at which a waiting client checks for Ctrl-C.
const INTERRUPT_CHECK: Duration = Duration::from_millis(20);
/// If one such wait takes longer, this process was suspended, which is no fault of a node.
const LONGEST_CHECK: Duration = Duration::from_millis(100);
/// A client keeps a thread and a connection for each node, up to this number.
const MAX_IDLE_NODES: usize = 32;
/// A worker's timeout for each step of a request. It is longer than the ring change timeout.
const WORKER_STEP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(130);
const FORBIDDEN: u16 = 403;
/// The maximum response size: enough for the largest value or a page of keys.
const MAX_RESPONSE_BYTES: u64 = 64 << 20;

#[cfg(test)]
mod tests {
    use std::net::TcpListener;
    use std::thread::ThreadId;

    use super::*;

    #[test]
    fn blocking_client_times_out_without_a_thread() {
        let client = HttpClient { is_blocking: true, ..HttpClient::new() };
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let node = node_at(&listener.local_addr().unwrap().to_string());
        let result =
            client.send(&node, NodeRequest::new("PUT", "/kv/k"), Duration::from_millis(50));
        assert!(matches!(result, Err(NoResponse::Unsure(why)) if why == TIMED_OUT));
        assert!(client.workers.borrow().threads.is_empty());
    }

    #[test]
    fn requests_reuse_threads() {
        let client = HttpClient::new();
        let first = sending_thread(&client);
        for (count, kept) in [(1, 1), (3, 3), (1, 3), (MAX_IDLE_NODES + 1, MAX_IDLE_NODES)] {
            assert!(are_refused(&client, count));
            assert_eq!(client.workers.borrow().threads.len(), kept);
            assert_eq!(sending_thread(&client), first);
        }
    }

    /// Closing the connections does not free a thread that is still connecting.
    #[test]
    fn stuck_thread_is_left_behind() {
        for is_stopped in [false, true] {
            let client = HttpClient::new();
            let (_never, blocked) = channel::<()>();
            client.workers.borrow_mut().run(0, move |_| _ = blocked.recv());
            client.interrupt.store(is_stopped, Ordering::Relaxed);
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let node = node_at(&listener.local_addr().unwrap().to_string());
            match client.send(&node, NodeRequest::new("PUT", "/kv/k"), Duration::from_millis(1)) {
                Err(NoResponse::Stopped) => assert!(is_stopped),
                Err(NoResponse::Unsure(_)) => assert!(!is_stopped),
                other => panic!("{:?}", other.err()),
            }

            client.interrupt.store(false, Ordering::Relaxed);
            assert!(are_refused(&client, 1));
        }
    }

    /// Sends `count` requests at once to a port at which nobody listens.
    fn are_refused(client: &HttpClient, count: usize) -> bool {
        let node = node_at("127.0.0.1:1");
        let results =
            client.send_all(vec![
                (&node, NodeRequest::new("GET", "/ring"), Duration::from_secs(20));
                count
            ]);
        results.iter().all(|result| matches!(result, Err(NoResponse::Unreached(_))))
    }

    fn sending_thread(client: &HttpClient) -> ThreadId {
        let (sender, receiver) = channel();
        client.workers.borrow_mut().run(0, move |_| sender.send(thread::current().id()).unwrap());
        receiver.recv().unwrap()
    }

    fn node_at(address: &str) -> NodeAddr {
        NodeAddr { name: "x".to_owned(), address: address.to_owned(), identity: None }
    }
}
