//! The same cluster behind HTTP: [`serve::http`](crate::serve::http) without `/peer`.
//!
//! # Promise
//! A request goes through the event loop, as a command does: what was acknowledged to one is there for the next, whichever way
//! that comes.
//!
//! # Caveats
//! - The level is the server's: a `consistency` or a `timeout` of a request's own is refused with E401.
//! - `/status`, `/ring` and `/members` are what the prompt's commands of these names say with `--format json`.

use std::io;
use std::net::SocketAddr;

use serde_json::Value as Json;
use tokio::net::TcpListener;

use super::engine::HttpCall;
use super::error::ServeError;
use super::mailbox::{ENDED, LoopSender};
use super::prompt;
use super::server::ServerInfo;
use crate::command::render::json;
use crate::command::{CommandError, escape};
use crate::error::Error;
use crate::serve::http::{HttpLimits, HttpServer};
use crate::serve::prometheus::figure;
use crate::serve::service::{
    AdminChange, CallOptions, FoundValue, KeyListing, QuorumInfo, Service, StatusView, WriteResult,
};
use crate::sim::recording::Recording;
use crate::types::{Key, Time, Value};

/// The endpoint, and where it listens.
pub(super) struct HttpFrontend {
    endpoint: HttpServer,
    listener: TcpListener,
    address: SocketAddr,
}

impl HttpFrontend {
    /// Listens for questions to the loop behind `slot`. Nobody is answered yet.
    pub(super) async fn bind(
        address: SocketAddr,
        slot: LoopSender,
        max_value: usize,
    ) -> Result<HttpFrontend, ServeError> {
        let refused = |error: io::Error| ServeError::Address { address, why: error.to_string() };
        let listener = TcpListener::bind(address).await.map_err(refused)?;
        let address = listener.local_addr().map_err(refused)?;
        let options = HttpLimits { max_value, ..HttpLimits::default() };
        Ok(HttpFrontend { endpoint: HttpServer::new(HttpBridge { slot }, options), listener, address })
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Serves until `stop` resolves and what is under way is answered.
    pub(super) async fn serve(self, stop: impl Future<Output = ()> + Send) {
        // It fails in no way that would be known.
        let _ = self.endpoint.serve(self.listener, stop).await;
    }
}

/// The cluster, as the endpoint asks it.
#[derive(Clone)]
struct HttpBridge {
    slot: LoopSender,
}

impl HttpBridge {
    /// Carries out a statement of the prompt.
    async fn operate(&self, line: &str) -> Result<Json, Error> {
        let Some(statement) = prompt::statements(line.as_bytes()).pop_front() else { return Ok(Json::Null) };
        let statement = statement.map_err(error)?;
        let name = statement.spec.name;
        let done = self.slot.ask(|reply| HttpCall::Operate { statement, reply }).await?;
        let response = done.ok_or_else(unheard)?.map_err(error)?;
        // What was rendered is JSON.
        Ok(serde_json::from_slice(&json::render(name, &response)).unwrap_or_default())
    }
}

impl Service for HttpBridge {
    async fn get(&self, key: Key, terms: CallOptions) -> Result<(Option<FoundValue>, QuorumInfo), Error> {
        check(terms)?;
        self.slot.ask(|reply| HttpCall::Read { key, reply }).await?.ok_or(ENDED)?
    }

    async fn write(
        &self,
        key: Key,
        value: Option<Value>,
        ttl: Option<Time>,
        terms: CallOptions,
    ) -> Result<(WriteResult, QuorumInfo), Error> {
        check(terms)?;
        let written = self.slot.ask(|reply| HttpCall::Write { key, value, ttl, reply }).await?;
        written.unwrap_or_else(|| Err(unheard()))
    }

    async fn view(&self, page: StatusView) -> Result<Json, Error> {
        match page {
            StatusView::Status => self.operate("status").await,
            StatusView::Ring => self.operate("ring").await,
            StatusView::Members => self.operate("members").await,
        }
    }

    async fn snapshot(&self) -> Result<Recording, Error> {
        let events = self.slot.ask(|reply| HttpCall::Picture { reply }).await?.ok_or(ENDED)?;
        Ok(Recording::of_state("The cluster of kvsim serve".to_owned(), events))
    }

    async fn metrics(&self) -> String {
        self.slot.server().await.ok().flatten().map(|server| metrics(&server)).unwrap_or_default()
    }

    async fn is_ready(&self) -> bool {
        self.slot.server().await.ok().flatten().is_some_and(|server| server.engine.nodes_up > 0)
    }

    async fn keys(&self, after: Option<Key>, limit: usize) -> Result<(Vec<KeyListing>, bool), Error> {
        self.slot.ask(|reply| HttpCall::List { after, limit, reply }).await?.ok_or(ENDED)
    }

    async fn change(&self, change: AdminChange) -> Result<Json, Error> {
        match change {
            AdminChange::Remove { label, force } => {
                let force = if force { " --force" } else { "" };
                self.operate(&format!("removenode {}{force}", escape::word(label.as_bytes()))).await
            }
            AdminChange::Repair => self.operate("repair").await,
            AdminChange::Clear => self.operate("clear --data --yes").await,
        }
    }
}

fn error(refused: CommandError) -> Error {
    match refused {
        CommandError::Cluster(error) => error,
        other => Error::Relayed { text: other.to_string() },
    }
}

/// File descriptors that clients of HTTP take: those that are served, and those that are turned away.
pub(super) const MAX_CONNECTIONS: usize = 320;

/// What a request says for itself alone has to be nothing.
fn check(terms: CallOptions) -> Result<(), Error> {
    if terms == CallOptions::default() {
        return Ok(());
    }
    let text = "KV-E401 the level and the time of an operation are the server's; leave consistency and timeout out, or start it with --consistency";
    Err(Error::Relayed { text: text.to_owned() })
}

/// What is known of something that was begun when the loop ended.
fn unheard() -> Error {
    Error::WriteUnanswered { asked: "the server has ended before it could tell".to_owned() }
}

/// Figures in the text format of Prometheus.
fn metrics(server: &ServerInfo) -> String {
    let (figures, facts) = (&server.counters, &server.engine);
    [
        figure("nodes", "Nodes of the cluster.", facts.nodes as u64),
        figure("nodes_up", "Nodes that are up.", facts.nodes_up as u64),
        figure("keys", "Keys with a value, about: copies held by the copies of each.", facts.keys()),
        figure("log_bytes", "Bytes of all logs.", facts.log_bytes),
        figure("redis_clients", "Redis clients that are connected.", server.clients as u64),
        figure("redis_connections_total", "Redis clients that have connected.", figures.connections),
        figure("redis_connections_refused_total", "Those that were one too many.", figures.rejected),
        figure("redis_commands_total", "Requests of Redis clients.", figures.commands),
        figure("redis_errors_total", "Those answered with an error.", figures.errors),
        figure("redis_malformed_total", "Redis clients closed for what is no request.", figures.malformed),
        figure("redis_received_bytes_total", "Bytes from Redis clients.", figures.received_bytes),
        figure("redis_sent_bytes_total", "Bytes to Redis clients.", figures.sent_bytes),
    ]
    .concat()
}
