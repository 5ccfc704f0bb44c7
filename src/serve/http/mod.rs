//! The HTTP server of a node, or of a whole cluster in one process, for programs and people on this machine.
//!
//! | request | answer |
//! |---|---|
//! | `GET`, `HEAD /kv/KEY?consistency=quorum&timeout=1s` | 200 with the bytes of the value and its version as `ETag`; 304; 404 |
//! | `PUT`, `POST /kv/KEY?ttl=5s&consistency=all&timeout=1s` | 200 `{"version":..}`: the body is stored as it is |
//! | `DELETE /kv/KEY?consistency=one&timeout=1s` | 200 `{"existed":true,"version":..}` |
//! | `GET /status`, `/ring`, `/members` | 200 with JSON |
//! | `GET /`, `/updates` | the page for a browser; the present state, as one server-sent event |
//! | `GET /healthz` | 200 `ok`, or 503 |
//! | `GET /metrics` | 200, for Prometheus |
//! | `DELETE /members/NODE?force=true`, `POST /members/NODE/remove?force=true` | 200 with JSON |
//! | `GET /keys?after=KEY&limit=N` | 200 with JSON: a page of the node's own table |
//! | `POST /repair`, `POST /clear` | 200 with JSON |
//! | `POST /peer/frames`, `POST /peer/join` | 204, 200: from nodes alone, at a node alone |
//!
//! A key is everything behind `/kv/`, including slashes, with `%XX` for any byte. An error has the same JSON as at the prompt;
//! a mistake in HTTP itself has the code `KV-E401`.
//!
//! A node names itself in its responses, by `kvsim-cluster` and `kvsim-node`. It rejects a request that names another with 421.
//!
//! # Limits
//!
//! The requests of a connection are served one at a time. Each head is read whole and checked before hyper gets it, so the
//! limits hold to the byte, and a request that could be read in two ways is rejected. A connection that breaks a rule is closed
//! after the response.
//!
//! A web page can make a browser send requests here, but it cannot choose `Host`, `Origin` and `Sec-Fetch-Site`. `Host` must
//! name this machine, and the other two this server; only a link to `/` may come from elsewhere. For browsers that send
//! neither, every response forbids other origins to embed it.
//!
//! # Caveats
//!
//! There is neither encryption nor authentication, so listen on the loopback only. A body is held in memory until it is
//! complete: for each connection at most [`HttpLimits::max_value`] bytes, or [`MAX_PEER_BODY`] from a node. The connection is
//! closed after a chunked body.
//!
//! Tests: `tests.rs` and `tests/hostile.rs` in this folder; `tests/redis_http.rs`, `tests/cli_ui.rs`.

mod connection;
mod counters;
mod error;
mod head;
mod identity;
mod request;
mod routes;
pub mod ui;

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderName, HeaderValue};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::counters::HttpCounters;
use super::service::{PeerService, Service};
use crate::types::DEFAULT_MAX_VALUE;
use crate::wire::MAX_CONTENT_BYTES;

pub use identity::Identity;

/// The limits on what clients may take of the server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HttpLimits {
    /// The largest value, in bytes.
    pub max_value: usize,
    /// The most connections at once. More get 503, but a node allows [`PEER_CONNECTIONS`] more from other nodes.
    pub connections: usize,
    /// The time from the first byte of a head to its last.
    pub head: Duration,
    /// The time from the end of a head to the last byte of its body.
    pub body: Duration,
    /// The time that a connection may be idle before a request.
    pub idle: Duration,
    /// The time that a client has to read a response, from when it first stalls.
    pub answer: Duration,
    /// The time that running requests get to finish when the server stops.
    pub finish: Duration,
}

impl Default for HttpLimits {
    fn default() -> HttpLimits {
        HttpLimits {
            max_value: DEFAULT_MAX_VALUE,
            connections: 256,
            head: Duration::from_secs(5),
            body: Duration::from_secs(10),
            idle: Duration::from_secs(30),
            answer: Duration::from_secs(10),
            finish: Duration::from_secs(5),
        }
    }
}

/// The HTTP server of a node or of a cluster.
#[derive(Clone, Debug, Default)]
pub struct HttpServer {
    router: Router,
    /// The node's identity; `None` for a whole cluster.
    identity: Option<Identity>,
    /// The headers that name the node in its responses.
    identity_headers: Vec<(HeaderName, HeaderValue)>,
    limits: HttpLimits,
    counters: Arc<HttpCounters>,
}

impl HttpServer {
    /// Returns a server for a cluster in this process.
    pub fn new<S: Service>(service: S, limits: HttpLimits) -> HttpServer {
        routes::server(routes::for_clients(), service, limits)
    }

    /// Returns a server for a node, which also has the routes for other nodes.
    pub fn for_node<N: PeerService>(node: N, limits: HttpLimits) -> HttpServer {
        let identity = node.identity();
        let server = routes::server(routes::for_clients().merge(routes::for_peers()), node, limits);
        HttpServer { identity: Some(identity), identity_headers: identity.headers(), ..server }
    }

    /// Serves until `stop` resolves. Then it waits for running requests, for at most [`HttpLimits::finish`].
    ///
    /// # Errors
    ///
    /// None so far: a connection's failure ends only that connection, and a failed `accept` is retried.
    pub async fn serve(&self, listener: TcpListener, stop: impl Future<Output = ()> + Send) -> io::Result<()> {
        let max_connections = self.limits.connections + self.identity.map_or(0, |_| PEER_CONNECTIONS);
        let mut stop = pin!(stop);
        let (stopping, watching) = watch::channel(false);
        let (mut clients, mut turned_away) = (JoinSet::new(), JoinSet::new());
        loop {
            // Finished tasks are removed here; otherwise they would count for ever.
            let accepted = tokio::select! {
                biased;
                () = &mut stop => break,
                Some(_) = clients.join_next() => continue,
                Some(_) = turned_away.join_next() => continue,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, _)) if clients.len() < max_connections => {
                    let is_for_peers = clients.len() >= self.limits.connections;
                    clients.spawn(connection::serve(self.clone(), stream, is_for_peers, watching.clone()));
                }
                Ok((stream, _)) => {
                    self.counters.lock().refused += 1;
                    if turned_away.len() < MAX_TURNED_AWAY {
                        turned_away.spawn(connection::turn_away(stream, self.limits));
                    }
                }
                // Out of file descriptors, or the client is gone already. An immediate retry would fail again.
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
        drop(listener);
        _ = stopping.send(true);
        let all_ended = async { while clients.join_next().await.is_some() {} };
        // Dropping the set cuts off the requests that are still running.
        _ = tokio::time::timeout(self.limits.finish, all_ended).await;
        Ok(())
    }
}

/// The longest head of a request with its end, in bytes.
pub const MAX_HEAD_BYTES: usize = 8 << 10;

/// The most header fields of a request.
pub const MAX_HEADERS: usize = 64;

/// The longest body of a request between nodes, in bytes: a batch of frames of 8 MiB, and one more of the longest.
pub const MAX_PEER_BODY: usize = (8 << 20) + MAX_CONTENT_BYTES;

/// The extra connections that only other nodes may use, so that clients cannot cut the nodes off from each other.
pub const PEER_CONNECTIONS: usize = 64;

/// The most connections that are being sent a 503 at once. More are closed without a response.
const MAX_TURNED_AWAY: usize = 64;

/// The pause after a failed `accept`.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// The headers of every response. Without them, a page could tell from a script tag or a frame whether a key exists.
const ISOLATION_HEADERS: [(&str, &str); 4] = [
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

const JSON: &str = "application/json";

#[cfg(test)]
mod tests;
