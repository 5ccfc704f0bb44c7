//! The HTTP server of a node, for programs and people on this machine.
//!
//! Requests and their responses:
//!
//! - `GET`, `HEAD /kv/KEY?consistency=quorum&timeout=1s&cache=peek`: 200 with the bytes of the
//!   value and its version as `ETag`; 304; 404; 412.
//! - `PUT /kv/KEY?ttl=5s&consistency=all&timeout=1s`: 200 `{"version":..}`: the body is stored as
//!   it is.
//! - `POST /kv/KEY?increment=N`: 200 `{"value":..,"version":..}`.
//! - `DELETE /kv/KEY?consistency=one&timeout=1s`: 200 `{"existed":true,"version":..}`.
//! - `GET /status`, `/ring`, `/members`: 200 with JSON.
//! - `GET /`: the page for a browser.
//! - `GET /updates`: the present state for that page, as one server-sent event.
//! - `POST /layer`: one SVG layer of that page's ring; the request body names the layer.
//! - `GET /healthz`: 200 `ok`, or 503.
//! - `GET /metrics`: 200, for Prometheus; 503 if the node is overloaded.
//! - `DELETE /members/NODE?force=true`, `POST /members/NODE/remove?force=true`: 200 with JSON.
//! - `GET /keys?after=KEY&limit=N`: 200 with JSON: a page of the keys that this node stores.
//! - `POST /repair`: 200 with a JSON report; 503 with the report and an error, if the repair has
//!   left nodes out.
//! - `POST /clear`: 200 with JSON.
//! - `POST /init`: 204 once the node is in a cluster. The body tells an undecided node to found or
//!   join one.
//! - `POST /peer/frames`, `POST /peer/join`: 204 and 200. Only for *peers*, the other nodes.
//!
//! The key is everything after `/kv/`, including slashes, with `%XX` for any byte. Errors have the
//! same JSON as at the prompt, and HTTP protocol errors have the code `KV-E401`. If a request head
//! is malformed or too long, hyper responds with a bare 400 or 431. It also sends 431, not 413, if
//! `Content-Length` is one of the two largest 64-bit numbers, which it reserves.
//!
//! A node that is in a cluster identifies itself in the `kvsim-cluster` and `kvsim-node` response
//! headers. A request addressed to another node gets 421.
//!
//! A node serves only its [`Users`]. Anybody else is a *stranger*, and gets one response: 403
//! before any body is read, unless the request is for `/healthz` or `/metrics`, which hold no keys.
//!
//! # Limits
//!
//! Each connection serves one request at a time. hyper limits the request head to
//! [`MAX_HEAD_BYTES`], and a socket wrapper enforces the timeouts in [`HttpLimits`]. A connection
//! that breaks a rule is closed after the response.
//!
//! A write or an admin command does not start if its client has closed or half-closed the
//! connection, because the client may have given up on it.
//!
//! Large request and response bodies share [`HttpLimits::memory`]. If a body does not fit, the
//! request gets 503 and has no effect.
//!
//! Any website can make a browser send requests here, but it cannot forge `Host`, `Origin` or
//! `Sec-Fetch-Site`. So `Host` must name this machine, and the other two must be same-origin,
//! except for a link to `/`. Some browsers send neither of those two, so responses also forbid
//! cross-origin embedding.
//!
//! # Caveats
//!
//! There is no encryption, and only local users can be told apart, so listen on loopback only.
//! Request bodies are buffered in memory, up to [`HttpLimits::max_value`] bytes for a value and
//! [`MAX_PEER_BODY`] from a peer. The connection is closed after a chunked body.
//!
//! Tests: `http/tests.rs`, `http/tests/hostile.rs`, `tests/integration/processes/http.rs` and
//! `tests/integration/cli/ui.rs`.

mod bulk;
mod connection;
mod counters;
mod error;
mod head;
mod identity;
mod request;
mod routes;
mod stream;
pub mod ui;

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use kvsim_core::protocol::wire::MAX_CONTENT_BYTES;
use kvsim_core::types::DEFAULT_MAX_VALUE;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};

use self::connection::Admission;
use self::counters::HttpCounters;
use super::limits::{ByteBudget, descriptors_for_connections};
use super::service::{Phase, Service};
use crate::users::Users;

/// Resource limits and timeouts for clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HttpLimits {
    /// The largest value, in bytes.
    pub max_value: usize,
    /// The memory budget for large request and response bodies, in bytes. Peers have a separate one
    /// of this size.
    pub memory: usize,
    /// The maximum number of concurrent connections. Further ones get 503.
    pub connections: usize,
    /// Extra connections reserved for peers, so that clients cannot cut the nodes off from each
    /// other.
    pub peer_connections: usize,
    /// The maximum number of connections that are from strangers, or are being sent a 503. Further
    /// ones are closed without a response.
    pub turned_away: usize,
    /// The timeout for reading a request head, from its first byte. A pipelined request also gets
    /// the `idle` time.
    pub head: Duration,
    /// The timeout for reading a request body.
    pub body: Duration,
    /// The idle timeout between requests.
    pub idle: Duration,
    /// The timeout for writing a response, counted from the first stall.
    pub answer: Duration,
    /// The grace period for running requests at shutdown.
    pub finish: Duration,
}

impl Default for HttpLimits {
    fn default() -> HttpLimits {
        HttpLimits {
            max_value: DEFAULT_MAX_VALUE,
            memory: DEFAULT_MEMORY,
            connections: 256,
            peer_connections: 64,
            turned_away: 64,
            head: Duration::from_secs(5),
            body: Duration::from_secs(10),
            idle: Duration::from_secs(30),
            answer: Duration::from_secs(10),
            finish: Duration::from_secs(5),
        }
    }
}

impl HttpLimits {
    /// Scales the connection limits down to fit the available file descriptors.
    pub(super) fn within_system(self) -> HttpLimits {
        // A connection takes up to three descriptors: its socket, a duplicate for the node's
        // thread, and a connection to the leader if the request is forwarded.
        let wanted = 3 * (self.connections + self.peer_connections) + self.turned_away;
        let available = descriptors_for_connections(wanted);
        let share = |count: usize| (count * available / wanted).max(1);
        HttpLimits {
            connections: share(self.connections),
            peer_connections: share(self.peer_connections),
            turned_away: share(self.turned_away),
            ..self
        }
    }
}

/// The HTTP server of a node or of `kvsim ui`.
#[derive(Clone, Debug)]
pub struct HttpServer {
    router: Router,
    /// The node's phase, which has its identity; `None` for `kvsim ui`.
    node: Option<watch::Receiver<Phase>>,
    /// All for `kvsim ui`, which has a token instead.
    users: Users,
    limits: HttpLimits,
    counters: Arc<HttpCounters>,
    client_memory: ByteBudget,
    /// A separate budget for other nodes, so that clients cannot cut the nodes off from each other.
    peer_memory: ByteBudget,
}

impl HttpServer {
    fn with_router(router: Router, limits: HttpLimits, counters: Arc<HttpCounters>) -> HttpServer {
        HttpServer {
            router,
            node: None,
            users: Users::All,
            limits,
            counters,
            client_memory: ByteBudget::new(limits.memory),
            peer_memory: ByteBudget::new(limits.memory),
        }
    }

    /// Returns a server for a node.
    pub fn for_node<S: Service>(node: S, users: Users, limits: HttpLimits) -> HttpServer {
        HttpServer { node: Some(node.phase()), users, ..routes::server(node, limits) }
    }

    /// Serves until `stop` resolves. Then it waits for running requests, for at most
    /// [`HttpLimits::finish`].
    ///
    /// # Errors
    ///
    /// None so far: a connection's failure ends only that connection, and a failed `accept` is
    /// retried.
    pub async fn serve(
        &self,
        listener: TcpListener,
        stop: impl Future<Output = ()> + Send,
    ) -> io::Result<()> {
        let mut reserve = PeerReserve::default();
        let mut stop = pin!(stop);
        let (stop_sender, is_stopping) = watch::channel(false);
        let mut clients = JoinSet::new();
        let mut turned_away = JoinSet::new();

        loop {
            // Reap finished tasks, so that they stop counting towards the limits.
            let accepted = tokio::select! {
                biased;
                () = &mut stop => break,
                Some(_) = clients.join_next() => continue,
                Some(_) = reserve.tasks.join_next() => continue,
                Some(_) = turned_away.join_next() => continue,
                accepted = listener.accept() => accepted,
            };
            let Ok((stream, remote)) = accepted else {
                // Out of file descriptors, or the client is gone already. An immediate retry would
                // fail again.
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };

            let serve = |stream, admission| {
                connection::serve(self.clone(), stream, admission, is_stopping.clone())
            };

            // Strangers must not use up the connections of the owner's clients and peers.
            if !self.users.admits(&stream, remote) {
                if turned_away.len() < self.limits.turned_away {
                    turned_away.spawn(serve(stream, Admission::Stranger));
                } else {
                    self.counters.lock().refused += 1;
                }
                continue;
            }

            // Within the client limit, serve the connection whether it is from a client or a peer.
            if clients.len() < self.limits.connections {
                clients.spawn(serve(stream, Admission::Client));
                continue;
            }

            // The client limit is reached, but on a node this connection may be from a peer.
            let is_node = self.node.is_some();
            if is_node && reserve.try_make_room(self.limits.peer_connections).await {
                reserve.spawn(|is_peer| serve(stream, Admission::PeerOnly(is_peer)));
                continue;
            }

            // Refuse the connection: with 503, unless too many are being sent that already.
            self.counters.lock().refused += 1;
            if turned_away.len() < self.limits.turned_away {
                turned_away.spawn(connection::turn_away(stream, self.limits));
            }
        }

        // Stop accepting, and let the running requests finish.
        drop(listener);
        _ = stop_sender.send(true);
        let all_ended = async {
            while clients.join_next().await.is_some() {}
            while reserve.tasks.join_next().await.is_some() {}
        };
        // After the timeout, dropping the `JoinSet`s aborts the requests that are still running.
        _ = tokio::time::timeout(self.limits.finish, all_ended).await;
        Ok(())
    }
}

/// The connections reserved for peers. A peer is only recognized by its first request, so
/// unidentified connections are evicted for newer ones. Otherwise idle clients could lock the peers
/// out.
#[derive(Default)]
struct PeerReserve {
    tasks: JoinSet<()>,
    /// The tasks, oldest first, each with a flag that is set by its first peer request.
    by_age: VecDeque<(AbortHandle, Arc<AtomicBool>)>,
}

impl PeerReserve {
    /// Makes room for a connection. Returns false if known peers hold all `limit` connections.
    async fn try_make_room(&mut self, limit: usize) -> bool {
        // Peers send immediately, so let new connections identify themselves before evicting one.
        tokio::task::yield_now().await;
        self.by_age.retain(|(task, _)| !task.is_finished());
        if self.by_age.len() < limit {
            return true;
        }

        let unidentified = self.by_age.iter().find(|(_, is_peer)| !is_peer.load(Ordering::Relaxed));
        let Some((oldest, _)) = unidentified else { return false };
        oldest.abort();
        // Its descriptor is free only when the task has ended.
        self.tasks.join_next().await;
        true
    }

    /// Spawns the task that `serve` returns, and passes it the flag to set for a peer.
    fn spawn<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        serve: impl FnOnce(Arc<AtomicBool>) -> F,
    ) {
        let is_peer = Arc::<AtomicBool>::default();
        let task = self.tasks.spawn(serve(Arc::clone(&is_peer)));
        self.by_age.push_back((task, is_peer));
    }
}

/// The maximum size of a request head, including its terminator.
pub const MAX_HEAD_BYTES: usize = 8 << 10;

/// The maximum number of request headers. Above 100, hyper itself rejects the head as too long.
pub const MAX_HEADERS: usize = 64;

/// The maximum size of a peer's request body: an 8 MiB batch, plus one frame of the maximum size.
pub const MAX_PEER_BODY: usize = (8 << 20) + MAX_CONTENT_BYTES;

/// The default of [`HttpLimits::memory`], in bytes.
const DEFAULT_MEMORY: usize = 256 << 20;

/// The pause after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// The headers of every response. Without them, another website could load a key's URL in a script
/// tag or a frame, and so learn whether the key exists.
const ISOLATION_HEADERS: [(&str, &str); 4] = [
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

const JSON: &str = "application/json";

#[cfg(test)]
mod tests;
